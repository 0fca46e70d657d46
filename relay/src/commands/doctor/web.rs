//! Checks the key set, authorization, webhook and OTLP endpoints.

use std::future::Future;

use super::Findings;
use crate::access::Authorizer;
use crate::auth::Keys;
use crate::settings::{Config, Options};
use crate::telemetry::otlp::Collector;
use crate::util::http_client::Outbound;
use crate::webhook::Webhook;

/// Blocks on a future. It uses its own thread, so the caller may be inside a runtime.
pub(super) fn wait<T: Send>(future: impl Future<Output = T> + Send) -> anyhow::Result<T> {
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            anyhow::Ok(runtime.enable_all().build()?.block_on(future))
        });
        waiting
            .join()
            .map_err(|_| anyhow::anyhow!("the check panicked"))?
    })
}

/// Checks that the identity provider's key set can be fetched and has usable keys.
pub(super) fn key_set(
    keys: &Keys,
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let (set, flag) = match (
        keys.published(),
        &config.auth_keys_url,
        &options.auth_issuer,
    ) {
        (Some(set), Some(url), _) => (set, format!("--auth-keys-url {url}")),
        (Some(set), _, Some(issuer)) => (set, format!("--auth-issuer {issuer}")),
        _ => return Ok(()),
    };
    if options.auth_issuer.is_none() {
        findings.warn(
            if config.auth_audience.is_none() || options.is_audience_optional() {
                "without --auth-issuer, `iss` is not checked and `aud` is optional"
            } else {
                "without --auth-issuer, `iss` is not checked"
            },
        )?;
    }
    match wait(set.check())? {
        Ok(count) => findings.good(&format!("{flag}; usable keys: {count}")),
        Err(error) => findings.wrong(&format!(
            "{flag}: {error}; the provider's tokens will be refused"
        )),
    }
}

pub(super) fn webhook(
    config: &Config,
    outbound: &Outbound,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let Some(url) = config.webhook.as_deref() else {
        return Ok(());
    };
    let webhook = match Webhook::new(url, config.webhook_key.as_deref(), outbound) {
        Ok(webhook) => webhook,
        Err(error) => return findings.wrong(&error.to_string()),
    };
    match wait(webhook.reach())? {
        Ok(()) => findings.good(&format!("--webhook {url} can be reached")),
        Err(error) => findings.wrong(&format!(
            "--webhook {url}: {error}; notifications are queued until it responds"
        )),
    }
}

pub(super) fn collector(
    config: &Config,
    options: &Options,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let flag = config.otlp_endpoint.as_deref();
    let url = flag.unwrap_or("(from OTEL_* variables)");
    let collector = match Collector::new(flag, options) {
        Ok(Some(collector)) => collector,
        Ok(None) => return Ok(()),
        Err(error) => return findings.wrong(&error.to_string()),
    };
    match wait(collector.reach())? {
        Ok(()) => findings.good(&format!("--otlp-endpoint {url} accepts exports")),
        Err(reason) => findings.wrong(&format!(
            "--otlp-endpoint {url}: {reason}; metrics and traces will not be exported"
        )),
    }
}

pub(super) fn authorizer(
    authorizer: &Authorizer,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    match wait(authorizer.endpoint.reach())? {
        Ok(()) => findings.good("--authorize-url can be reached"),
        Err(error) => findings.wrong(&format!(
            "--authorize-url: {error}; documents that depend on it will not open"
        )),
    }
}
