//! The settings that are not in [`Config`](super::Config). Adding a field to `Config` would break programs that build it with a
//! struct literal.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use driftwood_store::postgres::DatabaseSettings;
use serde::Serialize;

/// Further settings of a relay. Start from [`Options::default`] and assign fields.
///
/// Each field takes the same values as its command-line flag.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, clap::Args)]
#[serde(rename_all = "kebab-case")]
#[command(about = None, long_about = None)]
#[non_exhaustive]
pub struct Options {
    /// PostgreSQL database that all relays share, instead of a data folder; implies --store postgres
    #[arg(
        global = true,
        long,
        value_name = "URL",
        env = "DRIFTWOOD_DATABASE_URL",
        hide_env_values = true
    )]
    #[serde(skip_serializing)]
    pub database_url: Option<String>,

    /// Direct PostgreSQL connection for notifications, if --database-url leads to a pooler [default: --database-url]
    #[arg(
        global = true,
        long,
        value_name = "URL",
        env = "DRIFTWOOD_BUS_URL",
        hide_env_values = true
    )]
    #[serde(skip_serializing)]
    pub bus_url: Option<String>,

    /// Most connections that this relay opens to PostgreSQL, at least 3 [default: 12]
    #[arg(
        global = true,
        long,
        value_name = "N",
        env = "DRIFTWOOD_DATABASE_CONNECTIONS"
    )]
    pub database_connections: Option<u16>,

    /// Accept `fsync = off`, because the database's storage makes commits durable in another way
    #[arg(
        global = true,
        long,
        value_name = "true|false",
        env = "DRIFTWOOD_DATABASE_IGNORE_FSYNC",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    pub database_ignore_fsync: Option<bool>,

    /// Count each commit as `replicated`, because the database's storage replicates it synchronously
    #[arg(
        global = true,
        long,
        value_name = "true|false",
        env = "DRIFTWOOD_DATABASE_REPLICATED_STORAGE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    pub database_replicated_storage: Option<bool>,

    /// Accept tokens from this OIDC issuer: discovers its keys and requires `iss` and `aud`
    #[arg(global = true, long, value_name = "URL", env = "DRIFTWOOD_AUTH_ISSUER")]
    pub auth_issuer: Option<String>,

    /// Accept tokens without `aud` although --auth-audience is set, except those of --auth-issuer
    #[arg(
        global = true,
        long,
        value_name = "true|false",
        env = "DRIFTWOOD_AUTH_AUDIENCE_OPTIONAL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    pub auth_audience_optional: Option<bool>,

    /// Grant a right to every authenticated user, such as `users/{sub}/*:write`; repeatable
    #[arg(
        global = true,
        long,
        value_name = "PATTERN:RIGHT",
        env = "DRIFTWOOD_AUTH_RULE",
        value_delimiter = ','
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub auth_rule: Vec<String>,

    /// Your app's endpoint that decides what a user may do with a document
    #[arg(
        global = true,
        long,
        value_name = "URL",
        env = "DRIFTWOOD_AUTHORIZE_URL"
    )]
    pub authorize_url: Option<String>,

    /// How long answers of --authorize-url are cached [default: 60]
    #[arg(
        global = true,
        long,
        value_name = "N",
        env = "DRIFTWOOD_AUTHORIZE_CACHE_SECONDS"
    )]
    pub authorize_cache_seconds: Option<std::num::NonZeroU32>,

    /// TOML file with the schemas and rules that each write must pass; it is reloaded when it changes
    #[arg(global = true, long, value_name = "FILE", env = "DRIFTWOOD_RULES")]
    pub rules: Option<PathBuf>,

    /// Largest stored size of one document, up to 512 MiB [default: 48 MiB]
    #[arg(
        global = true,
        long,
        value_name = "SIZE",
        env = "DRIFTWOOD_MAX_DOCUMENT_BYTES"
    )]
    pub max_document_bytes: Option<String>,

    /// Memory that the relay may use; it sets every limit on what clients can make the relay allocate [default: the
    /// container's or the machine's]
    #[arg(global = true, long, value_name = "SIZE", env = "DRIFTWOOD_MEMORY")]
    pub memory: Option<String>,

    /// Memory that one user may hold in each of connection state, buffers, uploads and downloads [default: a
    /// sixteenth of --memory, up to 256 MiB]
    #[arg(
        global = true,
        long,
        value_name = "SIZE",
        env = "DRIFTWOOD_USER_MEMORY"
    )]
    pub user_memory: Option<String>,

    /// Keep attachments in S3-compatible storage, configured by the `AWS_*` variables [default: the data folder]
    #[arg(
        global = true,
        long,
        value_name = "s3://BUCKET[/PREFIX]",
        env = "DRIFTWOOD_ATTACHMENTS"
    )]
    pub attachments: Option<String>,

    /// Source of the bucket's credentials: environment, web-identity, container or instance [default: environment]
    #[arg(
        global = true,
        long,
        value_name = "SOURCE",
        env = "DRIFTWOOD_S3_CREDENTIALS"
    )]
    pub s3_credentials: Option<String>,

    /// Largest attachment that clients may upload [default: 1 GiB]
    #[arg(
        global = true,
        long,
        value_name = "SIZE",
        env = "DRIFTWOOD_MAX_ATTACHMENT_BYTES"
    )]
    pub max_attachment_bytes: Option<String>,

    /// Storage quota for a prefix, such as `users/*/:bytes=100MiB,documents=500`; repeatable
    #[arg(
        global = true,
        long,
        value_name = "PREFIX:LIMITS",
        env = "DRIFTWOOD_QUOTA",
        value_delimiter = ';'
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quota: Vec<String>,

    /// Frees deleted documents and unused attachments under a prefix, as in `notes/:deleted=30d,attachments=90d`; repeatable
    #[arg(
        global = true,
        long,
        value_name = "PREFIX:PERIODS",
        env = "DRIFTWOOD_EXPIRE",
        value_delimiter = ';'
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expire: Vec<String>,
    /// Keep the versions and authors of the documents under this prefix, or of all with `*`; repeatable
    #[arg(
        global = true,
        long,
        value_name = "PREFIX",
        env = "DRIFTWOOD_HISTORY",
        value_delimiter = ';'
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<String>,
    /// The pause in editing that ends a version [default: 1m]
    #[arg(
        global = true,
        long,
        value_name = "TIME",
        env = "DRIFTWOOD_HISTORY_IDLE"
    )]
    pub history_idle: Option<String>,
    /// Which versions stay up to which age [default: all=1d,1h=7d,1d=90d,7d=365d,30d=forever]
    #[arg(
        global = true,
        long,
        value_name = "SCHEDULE",
        env = "DRIFTWOOD_HISTORY_KEEP"
    )]
    pub history_keep: Option<String>,
    /// The least right that includes the history, for grants without a `history` flag: read, write or admin [default: write]
    #[arg(
        global = true,
        long,
        value_name = "RIGHT",
        env = "DRIFTWOOD_HISTORY_ACCESS"
    )]
    pub history_access: Option<String>,
    /// The relay of a mesh that keeps the history, if it is not this one
    #[arg(global = true, long, value_name = "URL", env = "DRIFTWOOD_HISTORY_AT")]
    pub history_at: Option<String>,
    /// Delete the stored history of documents that no --history covers
    #[arg(
        global = true,
        long,
        value_name = "true|false",
        env = "DRIFTWOOD_HISTORY_DROP",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    pub history_drop: Option<bool>,

    /// Treat the documents under this prefix as unencrypted, although their names contain `.e2ee/`; repeatable
    #[arg(
        global = true,
        long,
        value_name = "PREFIX",
        env = "DRIFTWOOD_PLAIN_PREFIX",
        value_delimiter = ';'
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub plain_prefix: Vec<String>,

    /// Address or CIDR network of a reverse proxy whose X-Forwarded-For is trusted; repeatable
    #[arg(
        global = true,
        long,
        value_name = "NETWORK",
        env = "DRIFTWOOD_TRUSTED_PROXY",
        value_delimiter = ','
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_proxy: Vec<String>,

    /// Additional CA certificates (PEM) for key set, authorization, webhook and OTLP requests
    #[arg(
        global = true,
        long,
        value_name = "FILE",
        env = "DRIFTWOOD_OUTBOUND_CA"
    )]
    pub outbound_ca: Option<PathBuf>,

    /// For tests, and not a stable flag: do not poll linked relays periodically, so that the poll cannot hide a missed exchange
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub(crate) test_no_peer_poll: bool,

    #[arg(skip)]
    #[serde(skip)]
    pub(crate) otel: OtelVariables,
}

impl Options {
    pub(crate) fn is_audience_optional(&self) -> bool {
        self.auth_audience_optional == Some(true)
    }

    /// These settings as lines of a `--config` file.
    pub fn to_toml(&self) -> String {
        let urls = [
            ("database-url", &self.database_url),
            ("bus-url", &self.bus_url),
        ];
        let mut text = toml::to_string(self).expect("settings are strings, numbers and lists");
        for (key, _) in urls.iter().filter(|(_, url)| url.is_some()) {
            text.extend(["# ", key, " is not shown, because it may hold a password\n"]);
        }
        text
    }

    pub(crate) fn database_settings(&self) -> DatabaseSettings {
        let mut settings = DatabaseSettings::default();
        settings.connections_max = self
            .database_connections
            .unwrap_or(settings.connections_max);
        settings.ignore_fsync = self.database_ignore_fsync == Some(true);
        settings.replicated_storage = self.database_replicated_storage == Some(true);
        settings
    }

    /// Applies the process's `OTEL_*` environment variables.
    pub fn read_otel_variables(&mut self) {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            let (name, value) = (name.to_str()?, value.to_str()?.trim());
            (name.starts_with("OTEL_") && !value.is_empty()).then(|| (name.into(), value.into()))
        });
        self.otel = OtelVariables(variables.collect());
    }
}

/// The `OTEL_*` environment variables. `Debug` omits their values, which may hold API keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct OtelVariables(pub(crate) BTreeMap<String, String>);

impl fmt::Debug for OtelVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
