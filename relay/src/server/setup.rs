//! Turns settings into the relay's parts. `doctor` uses the same functions, so it reports the same
//! errors as a start would.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use driftwood_net::tls::Identity;
use driftwood_sync::{Capacity, Node, NodeId};

use super::ServeError;
use super::storage::Opened;
use crate::access::{Access, Authorizer, Sessions};
use crate::attachments::{Attachments, location};
use crate::auth::{KeySet, Keys};
use crate::http::proxy::TrustedProxies;
use crate::pipeline::database::Connections;
use crate::pipeline::handle::Handle;
use crate::rules::{Rules, RulesFile};
use crate::settings::encryption::EncryptedNames;
use crate::settings::expiry::Retention;
use crate::settings::history::HistorySettings;
use crate::settings::memory::{self, Memory};
use crate::settings::{Config, Options, capacity};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::otlp::Collector;
use crate::util::http_client::Outbound;
use crate::webhook::Webhook;

const AUTHORIZE_CACHE_SECONDS: u32 = 60;

fn invalid(flag: &'static str, problem: impl Display) -> ServeError {
    ServeError::Setting {
        flag,
        problem: problem.to_string(),
    }
}

pub(crate) fn outbound(options: &Options) -> Result<Outbound, ServeError> {
    Outbound::new(options.outbound_ca.as_deref()).map_err(|error| invalid("--outbound-ca", error))
}

/// Checks the settings of a relay on a shared database.
pub(crate) fn check_shared(config: &Config) -> Result<(), ServeError> {
    if config.peers.is_empty() {
        return Ok(());
    }
    let problem = "cannot be used with --store postgres; relays on one database need no links";
    Err(invalid("--peer", problem))
}

/// Connects to the shared database, and loads the state that each relay caches in memory.
pub(super) async fn database(
    url: &str,
    options: &Options,
    node: NodeId,
    access: Option<&Access>,
) -> Result<Connections, ServeError> {
    let settings = options.database_settings();
    let connections = Connections::open(url, settings, options.bus_url.as_deref(), node).await?;
    if let Some(access) = access {
        access.use_database(&connections.database).await?;
    }
    Ok(connections)
}

pub(crate) fn proxies(options: &Options) -> Result<TrustedProxies, ServeError> {
    TrustedProxies::parse(&options.trusted_proxy).map_err(|error| invalid("--trusted-proxy", error))
}

pub(super) fn identity(config: &Config) -> Result<Option<Arc<Identity>>, ServeError> {
    match (&config.tls_cert, &config.tls_key) {
        (Some(certificate), Some(key)) => Identity::read(certificate, key)
            .map(Some)
            .map_err(ServeError::Certificate),
        (None, None) => Ok(None),
        _ => Err(ServeError::HalfCertificate),
    }
}

pub(super) fn webhook(config: &Config, outbound: &Outbound) -> Result<Option<Webhook>, ServeError> {
    let create = |url| Webhook::new(url, config.webhook_key.as_deref(), outbound);
    Ok(config.webhook.as_deref().map(create).transpose()?)
}

pub(crate) fn capacity(options: &Options) -> Result<Capacity, ServeError> {
    let bytes = capacity::document_bytes(options.max_document_bytes.as_deref())
        .map_err(|error| invalid("--max-document-bytes", error))?;
    let mut all = Capacity::default().with_document_bytes(bytes);
    for quota in &options.quota {
        all = all.with_quota(capacity::quota(quota).map_err(|error| invalid("--quota", error))?);
    }
    Ok(all)
}

pub(crate) fn encrypted_names(options: &Options) -> Result<EncryptedNames, ServeError> {
    EncryptedNames::parse(&options.plain_prefix).map_err(|error| invalid("--plain-prefix", error))
}

pub(crate) fn rules(options: &Options) -> Result<Option<(RulesFile, Rules)>, ServeError> {
    let Some(path) = &options.rules else {
        return Ok(None);
    };
    let mut file = RulesFile::new(path, encrypted_names(options)?);
    let rules = file.load().map_err(|error| invalid("--rules", error))?;
    Ok(Some((file, rules)))
}

pub(crate) fn retention(options: &Options) -> Result<Retention, ServeError> {
    Retention::parse(&options.expire, encrypted_names(options)?)
        .map_err(|error| invalid("--expire", error))
}

pub(crate) fn history(options: &Options) -> Result<HistorySettings, ServeError> {
    HistorySettings::parse(options, encrypted_names(options)?)
        .map_err(|(flag, problem)| invalid(flag, problem))
}

/// States in words when the settings make the relay delete data.
pub(crate) fn describe_periods(options: &Options) -> Result<Vec<String>, ServeError> {
    let (mut lines, history) = (retention(options)?.describe(), history(options)?);
    if !history.kept_prefixes().is_empty() {
        lines.push(format!("histories keep {}", history.schedule.describe()));
    }
    Ok(lines)
}

/// Checks that a relay with authentication has a token for the relays that it dials.
pub(crate) fn check_peer_token(config: &Config, options: &Options) -> Result<(), ServeError> {
    let dials = !config.peers.is_empty() || options.history_at.is_some();
    if dials && config.peer_token.is_none() {
        return Err(ServeError::NoPeerToken);
    }
    Ok(())
}

pub(crate) fn memory(options: &Options) -> Result<Memory, ServeError> {
    let total = capacity::memory_bytes(options.memory.as_deref(), memory::TOTAL_BYTES_MIN)
        .map_err(|error| invalid("--memory", error))?;
    let user = capacity::memory_bytes(options.user_memory.as_deref(), memory::USER_BYTES_MIN)
        .map_err(|error| invalid("--user-memory", error))?;
    Ok(Memory::new(
        total,
        user,
        capacity(options)?.document_bytes(),
    ))
}

pub(crate) fn attachment_limit(options: &Options) -> Result<u64, ServeError> {
    capacity::attachment_bytes(options.max_attachment_bytes.as_deref())
        .map_err(|error| invalid("--max-attachment-bytes", error))
}

/// Starts the attachment service. Returns `None` if the relay has neither a data folder nor a bucket.
pub(super) async fn attachments(
    options: &Options,
    data: Option<&Path>,
    opened: &Opened,
    node: &mut Node,
    handle: &Handle,
    metrics: &Arc<Metrics>,
) -> Result<Option<Arc<Attachments>>, ServeError> {
    let limit = attachment_limit(options)?;
    let recorded = match opened {
        Opened::Database(it) => it.database.attachments_url().await,
        Opened::Store(..) => Ok(None),
    };
    let recorded = recorded.map_err(|error| ServeError::Attachments(error.to_string()))?;
    let (options, data) = (options.clone(), data.map(Path::to_owned));
    let store = tokio::task::spawn_blocking(move || {
        location::open_for_serving(data.as_deref(), recorded, &options).transpose()
    });
    let Some(store) = store.await.map_err(|_panic| ServeError::Opening)? else {
        return Ok(None);
    };
    let store = store.map_err(|error| ServeError::Attachments(format!("{error:#}")))?;
    Attachments::start(store, limit, node, handle.clone(), Arc::clone(metrics))
        .await
        .map(Some)
        .map_err(|error| ServeError::Attachments(error.to_string()))
}

/// Creates the access policy and its login state. Returns `None` when authentication is off.
pub(crate) fn sessions(
    config: &Config,
    options: &Options,
    outbound: &Outbound,
    data: Option<&Path>,
) -> Result<Option<Sessions>, ServeError> {
    let rules: Result<Vec<_>, String> = options.auth_rule.iter().map(|rule| rule.parse()).collect();
    let rules = rules.map_err(|error| invalid("--auth-rule", error))?;
    let authorizer = authorizer(options, outbound)?;
    let needs_keys = "needs authentication; add --auth-issuer or --auth-key";
    match keys(config, options, outbound)? {
        Some(keys) => Access::start(keys, rules, authorizer, data)
            .map(Some)
            .map_err(|error| {
                invalid(
                    "--data",
                    format!("has an unreadable revocations.json: {error}"),
                )
            }),
        None if authorizer.is_some() => Err(invalid("--authorize-url", needs_keys)),
        None if !rules.is_empty() => Err(invalid("--auth-rule", needs_keys)),
        None => Ok(None),
    }
}

fn authorizer(options: &Options, outbound: &Outbound) -> Result<Option<Authorizer>, ServeError> {
    let Some(url) = &options.authorize_url else {
        return Ok(None);
    };
    // Refuse a URL with a password: Basic authentication needs the `Authorization` header, which already carries the
    // user's token.
    let endpoint = outbound
        .endpoint(reqwest::Method::POST, url)
        .filter(|it| !it.has_credentials());
    let endpoint = endpoint.ok_or_else(|| {
        invalid(
            "--authorize-url",
            "must be an http or https URL without a user or password",
        )
    })?;
    if endpoint.is_cleartext() {
        tracing::warn!(
            "--authorize-url receives users' tokens without TLS; use https outside a private network"
        );
    }
    let seconds = options
        .authorize_cache_seconds
        .map_or(AUTHORIZE_CACHE_SECONDS, u32::from);
    Ok(Some(Authorizer::new(
        endpoint,
        Duration::from_secs(seconds.into()),
    )))
}

fn keys(
    config: &Config,
    options: &Options,
    outbound: &Outbound,
) -> Result<Option<Keys>, ServeError> {
    let (url, issuer) = (
        config.auth_keys_url.as_deref(),
        options.auth_issuer.as_deref(),
    );
    if issuer.is_some() && config.auth_audience.is_none() {
        return Err(invalid(
            "--auth-issuer",
            "needs --auth-audience, the `aud` claim of your app's tokens",
        ));
    }
    if url.is_some() && issuer.is_none() {
        tracing::warn!(
            "--auth-keys-url without --auth-issuer accepts any issuer; providers may share keys between tenants"
        );
    }
    let set = KeySet::new(url, issuer, outbound).map_err(|error| match url {
        Some(_) => ServeError::Key(error),
        None => invalid("--auth-issuer", error),
    })?;
    let keys = Keys::read(&config.auth_keys, set).map_err(ServeError::Key)?;
    Ok(keys.map(|keys| keys.named(config.auth_audience.clone(), options.is_audience_optional())))
}

/// Configures the OTLP collector. An invalid `OTEL_*` variable is fatal only if `--otlp-endpoint` is set, because
/// hosting platforms inject such variables for other programs.
pub(super) fn collector(
    config: &Config,
    options: &Options,
) -> Result<Option<Collector>, ServeError> {
    match Collector::new(config.otlp_endpoint.as_deref(), options) {
        Err(error) if config.otlp_endpoint.is_none() => {
            tracing::error!(%error, "OTLP export is off");
            Ok(None)
        }
        collector => Ok(collector?),
    }
}
