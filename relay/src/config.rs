//! Reads a relay's settings from flags, environment variables and a TOML file, in that order of precedence.

use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use clap::{Arg, CommandFactory as _, FromArgMatches as _, Parser};
use driftwood_store::Kind;
use serde::Deserialize;

use crate::commands::{Command, ExpiryCommand};
use crate::settings::capacity::{self, Bytes};
pub use crate::settings::{Config, Options, Rates};

/// An error in reading the settings.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {}: {error}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        error: std::io::Error,
    },
    /// The file has a syntax error, an unknown key or an invalid value.
    #[error("{}: {error}", .path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The position and cause.
        error: toml::de::Error,
    },
}

/// A relay for Driftwood documents: stores changes durably and forwards them to clients and peers.
#[derive(Debug, Parser)]
#[command(
    name = "driftwood-relay",
    version,
    about,
    after_help = "Any FILE that holds a key, token or certificate may be env:NAME, to read that environment variable."
)]
pub struct Args {
    #[command(flatten, next_help_heading = "Relay settings")]
    settings: Settings,

    #[command(subcommand)]
    command: Option<AnyCommand>,
}

// Programs match on `Command` exhaustively, so it cannot get more variants.
#[derive(Debug, clap::Subcommand)]
enum AnyCommand {
    #[command(flatten)]
    Maintenance(Command),
    /// Pause or resume expiry, or stop it from waiting for a peer; the relay may be running
    #[command(subcommand)]
    Expiry(ExpiryCommand),
}

impl AnyCommand {
    fn into_command(self) -> Result<Command, ConfigError> {
        match self {
            Self::Maintenance(command) => Ok(command),
            Self::Expiry(_) => Err(invalid(
                "expiry",
                "this program lacks the command; use `driftwood-relay`".into(),
            )),
        }
    }
}

/// The values of `--store`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Backend {
    /// An append-only log with a sled index.
    Log,
    /// A redb database.
    Redb,
    /// The PostgreSQL database of --database-url.
    Postgres,
}

impl Backend {
    /// The backend of the data folder; `None` for a database.
    fn kind(self) -> Option<Kind> {
        match self {
            Self::Log => Some(Kind::Log),
            Self::Redb => Some(Kind::Redb),
            Self::Postgres => None,
        }
    }

    /// Refuses combinations of storage flags that would silently store documents in the wrong place.
    fn check(store: Option<Self>, options: &Options) -> Result<(), ConfigError> {
        let (flag, problem) = match (store, &options.database_url, &options.bus_url) {
            (Some(Self::Postgres), None, _) => ("--store postgres", "needs --database-url"),
            (_, None, Some(_)) => ("--bus-url", "needs --database-url"),
            (None | Some(Self::Postgres), ..) | (_, None, None) => return Ok(()),
            _ => (
                "--database-url",
                "needs --store postgres, not a data folder's backend",
            ),
        };
        Err(invalid(flag, problem.into()))
    }
}

#[derive(Debug, clap::Args)]
struct Settings {
    /// Address to listen on [default: 127.0.0.1:4455, or the port in $PORT]
    #[arg(
        global = true,
        long,
        value_name = "HOST:PORT",
        env = "DRIFTWOOD_LISTEN"
    )]
    listen: Option<String>,

    /// Data folder [default: ./driftwood-data]
    #[arg(global = true, long, value_name = "FOLDER", env = "DRIFTWOOD_DATA")]
    data: Option<PathBuf>,

    /// Storage backend: that of a new data folder, or a shared database [default: log]
    #[arg(global = true, long, value_name = "KIND", env = "DRIFTWOOD_STORE")]
    store: Option<Backend>,

    /// Relay to replicate with; repeatable
    #[arg(
        global = true,
        long = "peer",
        value_name = "ws[s]|quic://HOST:PORT",
        env = "DRIFTWOOD_PEER",
        value_delimiter = ','
    )]
    peers: Vec<String>,

    /// Web origin that may connect, or `*` for any; repeatable [default: localhost origins]
    #[arg(
        global = true,
        long = "allow-origin",
        value_name = "ORIGIN",
        env = "DRIFTWOOD_ALLOW_ORIGIN",
        value_delimiter = ','
    )]
    allow_origins: Vec<String>,

    /// JSON Web Key that verifies tokens (see `token --new-key`); repeatable. Without any key
    /// source, authentication is off
    #[arg(
        global = true,
        long = "auth-key",
        value_name = "FILE",
        env = "DRIFTWOOD_AUTH_KEY",
        value_delimiter = ','
    )]
    auth_keys: Vec<PathBuf>,

    /// URL of a JSON Web Key Set that verifies tokens; prefer --auth-issuer
    #[arg(
        global = true,
        long,
        value_name = "URL",
        env = "DRIFTWOOD_AUTH_KEYS_URL"
    )]
    auth_keys_url: Option<String>,

    /// Required `aud` claim; tokens without it, or for another audience, are refused
    #[arg(
        global = true,
        long,
        value_name = "NAME",
        env = "DRIFTWOOD_AUTH_AUDIENCE"
    )]
    auth_audience: Option<String>,

    /// Token that authenticates this relay to its peers (see `token --relay`)
    #[arg(global = true, long, value_name = "FILE", env = "DRIFTWOOD_PEER_TOKEN")]
    peer_token: Option<PathBuf>,

    /// TLS certificate chain (PEM); reloaded when the file changes
    #[arg(global = true, long, value_name = "FILE", env = "DRIFTWOOD_TLS_CERT")]
    tls_cert: Option<PathBuf>,

    /// TLS private key (PEM)
    #[arg(global = true, long, value_name = "FILE", env = "DRIFTWOOD_TLS_KEY")]
    tls_key: Option<PathBuf>,

    /// UDP address for QUIC, or `off` [default: same as --listen when TLS is on]
    #[arg(
        global = true,
        long,
        value_name = "HOST:PORT|off",
        env = "DRIFTWOOD_QUIC"
    )]
    quic: Option<String>,

    /// CA certificates (PEM) for wss:// and quic:// peers [default: Mozilla's roots]
    #[arg(global = true, long, value_name = "FILE", env = "DRIFTWOOD_PEER_CA")]
    peer_ca: Option<PathBuf>,

    /// URL that receives the names of changed documents, in batched POST requests
    #[arg(global = true, long, value_name = "URL", env = "DRIFTWOOD_WEBHOOK")]
    webhook: Option<String>,

    /// Webhook signing key: a JSON Web Key or a `whsec_` secret
    #[arg(
        global = true,
        long,
        value_name = "FILE",
        env = "DRIFTWOOD_WEBHOOK_KEY"
    )]
    webhook_key: Option<PathBuf>,

    /// OTLP/HTTP collector for metrics and traces [default: from the `OTEL_*` variables]
    #[arg(
        global = true,
        long,
        value_name = "URL",
        env = "DRIFTWOOD_OTLP_ENDPOINT"
    )]
    otlp_endpoint: Option<String>,

    /// Serve remote and proxied clients without authentication: anyone can list, read, change
    /// and purge every document
    #[arg(
        global = true,
        long,
        value_name = "true|false",
        env = "DRIFTWOOD_INSECURE_ALLOW_ANYONE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = BoolishValueParser::new()
    )]
    insecure_allow_anyone: Option<bool>,

    /// Rate limit per user, in changes per second; 0 disables it [default: 10000]
    #[arg(
        global = true,
        long,
        value_name = "N",
        env = "DRIFTWOOD_PRINCIPAL_CHANGES"
    )]
    principal_changes: Option<u64>,

    /// Rate limit per user, in bytes per second [default: 32 MiB]
    #[arg(
        global = true,
        long,
        value_name = "SIZE",
        env = "DRIFTWOOD_PRINCIPAL_BYTES"
    )]
    principal_bytes: Option<Bytes>,

    /// Rate limit per IP address, in changes per second [default: 50000]
    #[arg(
        global = true,
        long,
        value_name = "N",
        env = "DRIFTWOOD_ADDRESS_CHANGES"
    )]
    address_changes: Option<u64>,

    /// Rate limit per IP address, in bytes per second [default: 128 MiB]
    #[arg(
        global = true,
        long,
        value_name = "SIZE",
        env = "DRIFTWOOD_ADDRESS_BYTES"
    )]
    address_bytes: Option<Bytes>,

    #[command(flatten)]
    options: Options,

    /// TOML settings file; its keys are the flag names
    #[arg(global = true, long, value_name = "FILE", env = "DRIFTWOOD_CONFIG")]
    config: Option<PathBuf>,

    /// Print the effective settings as TOML and exit
    #[arg(long)]
    print_config: bool,

    /// Log level: error, warn, info, debug or trace [default: info]
    #[arg(global = true, long, value_name = "LEVEL", env = "DRIFTWOOD_LOG")]
    log: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    listen: Option<String>,
    data: Option<PathBuf>,
    store: Option<Backend>,
    #[serde(default)]
    peer: Vec<String>,
    #[serde(default)]
    allow_origin: Vec<String>,
    #[serde(default)]
    auth_key: Vec<PathBuf>,
    auth_keys_url: Option<String>,
    auth_audience: Option<String>,
    peer_token: Option<PathBuf>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    quic: Option<String>,
    peer_ca: Option<PathBuf>,
    webhook: Option<String>,
    webhook_key: Option<PathBuf>,
    otlp_endpoint: Option<String>,
    insecure_allow_anyone: Option<bool>,
    principal_changes: Option<u64>,
    principal_bytes: Option<Bytes>,
    address_changes: Option<u64>,
    address_bytes: Option<Bytes>,
    log: Option<String>,
    database_url: Option<String>,
    bus_url: Option<String>,
    database_connections: Option<u16>,
    database_ignore_fsync: Option<bool>,
    database_replicated_storage: Option<bool>,
    auth_issuer: Option<String>,
    auth_audience_optional: Option<bool>,
    #[serde(default)]
    auth_rule: Vec<String>,
    authorize_url: Option<String>,
    authorize_cache_seconds: Option<std::num::NonZeroU32>,
    attachments: Option<String>,
    s3_credentials: Option<String>,
    max_attachment_bytes: Option<capacity::Size>,
    max_document_bytes: Option<capacity::Size>,
    memory: Option<capacity::Size>,
    user_memory: Option<capacity::Size>,
    #[serde(default)]
    quota: Vec<String>,
    #[serde(default)]
    expire: Vec<String>,
    #[serde(default)]
    history: Vec<String>,
    history_idle: Option<String>,
    history_keep: Option<String>,
    history_access: Option<String>,
    history_at: Option<String>,
    history_drop: Option<bool>,
    #[serde(default)]
    plain_prefix: Vec<String>,
    #[serde(default)]
    trusted_proxy: Vec<String>,
    outbound_ca: Option<PathBuf>,
    rules: Option<PathBuf>,
}

impl File {
    fn read(path: &Path) -> Result<Self, ConfigError> {
        let text =
            driftwood_net::text::read_small(path).map_err(|error| ConfigError::Unreadable {
                path: path.to_owned(),
                error,
            })?;
        toml::from_str(&text).map_err(|error| ConfigError::Malformed {
            path: path.to_owned(),
            error: crate::util::syntax::toml_problem(&text, &error)
                .map_or(error, serde::de::Error::custom),
        })
    }
}

impl Args {
    /// Parses the command line and the environment, and exits on a usage error. Empty variables count as unset.
    pub fn read() -> Self {
        let is_nothing = |arg: &Arg| arg.get_env().and_then(std::env::var_os) == Some("".into());
        let command = Self::command();
        let command = command.mut_args(|arg| if is_nothing(&arg) { arg.env(None) } else { arg });
        Self::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
    }

    /// Combines the arguments with the settings file and the defaults.
    ///
    /// # Errors
    /// When the file cannot be read or has an unknown key, or a setting of [`Options`] is given,
    /// which only [`into_parts`](Self::into_parts) can return.
    pub fn into_config(self) -> Result<Config, ConfigError> {
        self.settings.into_config()
    }

    /// Whether `--print-config` was given.
    pub fn print_config(&self) -> bool {
        self.settings.print_config
    }

    /// Removes the command if it is `expiry`, which [`split`](Self::split) and [`into_parts`](Self::into_parts) refuse.
    pub fn take_expiry_command(&mut self) -> Option<ExpiryCommand> {
        match self
            .command
            .take_if(|it| matches!(it, AnyCommand::Expiry(_)))?
        {
            AnyCommand::Expiry(command) => Some(command),
            AnyCommand::Maintenance(_) => None,
        }
    }

    /// The configuration, and the command if there is one.
    ///
    /// # Errors
    /// In the same cases as [`into_config`](Self::into_config).
    pub fn split(self) -> Result<(Config, Option<Command>), ConfigError> {
        let command = self.command.map(AnyCommand::into_command).transpose()?;
        Ok((self.settings.into_config()?, command))
    }

    /// All settings, including those from `PORT` and `OTEL_*`, and the command if there is one.
    ///
    /// # Errors
    /// When the file cannot be read or has an unknown key, or `PORT` is not a port number.
    pub fn into_parts(self) -> Result<(Config, Options, Option<Command>), ConfigError> {
        let port = std::env::var("PORT").ok().filter(|port| !port.is_empty());
        let command = self.command.map(AnyCommand::into_command).transpose()?;
        // `migrate` gets its stores from `--from` and `--to`, and `token` needs none.
        let uses_store = !matches!(command, Some(Command::Migrate { .. } | Command::Token(_)));
        let (config, mut options) = self.settings.resolve(port, uses_store)?;
        options.read_otel_variables();
        Ok((config, options, command))
    }
}

/// Returns the address to listen on for the variable `PORT`.
fn address_for_port(port: &str, config: &Config, options: &Options) -> Result<String, ConfigError> {
    let port: u16 = port
        .trim()
        .parse()
        .map_err(|_| invalid("PORT", format!("`{port}` is not a port number")))?;
    // Listen on all interfaces if authentication is on or waived, because hosting platforms connect from
    // outside the container.
    let public = !config.auth_keys.is_empty()
        || config.auth_keys_url.is_some()
        || options.auth_issuer.is_some()
        || config.insecure_allow_anyone;
    Ok(format!(
        "{}:{port}",
        if public { "0.0.0.0" } else { "127.0.0.1" }
    ))
}

fn invalid(source: &str, problem: String) -> ConfigError {
    ConfigError::Malformed {
        path: source.into(),
        error: serde::de::Error::custom(problem),
    }
}

impl Settings {
    /// Returns the `Config` alone. Fails if a setting that belongs to [`Options`] was given, because dropping that
    /// setting could leave a relay without authentication.
    fn into_config(self) -> Result<Config, ConfigError> {
        let (config, options) = self.resolve(None, true)?;
        if let Some((name, _)) = options.to_toml().split_once(' ') {
            return Err(invalid(
                name,
                "this program does not support this setting; it needs Args::into_parts".into(),
            ));
        }
        Ok(config)
    }

    fn resolve(
        self,
        port: Option<String>,
        uses_store: bool,
    ) -> Result<(Config, Options), ConfigError> {
        let file = match &self.config {
            Some(path) => File::read(path)?,
            None => File::default(),
        };
        let default = Config::default();
        let listed = |mut flags: Vec<String>, file| {
            // A stray comma produces an empty value.
            flags.retain(|value| !value.is_empty());
            if flags.is_empty() { file } else { flags }
        };
        let flags = self.options;
        let options = Options {
            database_url: flags.database_url.or(file.database_url),
            bus_url: flags.bus_url.or(file.bus_url),
            database_connections: flags.database_connections.or(file.database_connections),
            database_ignore_fsync: flags.database_ignore_fsync.or(file.database_ignore_fsync),
            database_replicated_storage: flags
                .database_replicated_storage
                .or(file.database_replicated_storage),
            auth_issuer: flags.auth_issuer.or(file.auth_issuer),
            auth_audience_optional: flags.auth_audience_optional.or(file.auth_audience_optional),
            auth_rule: listed(flags.auth_rule, file.auth_rule),
            authorize_url: flags.authorize_url.or(file.authorize_url),
            authorize_cache_seconds: flags
                .authorize_cache_seconds
                .or(file.authorize_cache_seconds),
            max_document_bytes: flags
                .max_document_bytes
                .or(file.max_document_bytes.map(capacity::Size::into_text)),
            memory: flags.memory.or(file.memory.map(capacity::Size::into_text)),
            user_memory: flags
                .user_memory
                .or(file.user_memory.map(capacity::Size::into_text)),
            max_attachment_bytes: flags
                .max_attachment_bytes
                .or(file.max_attachment_bytes.map(capacity::Size::into_text)),
            attachments: flags.attachments.or(file.attachments),
            s3_credentials: flags.s3_credentials.or(file.s3_credentials),
            quota: listed(flags.quota, file.quota),
            expire: listed(flags.expire, file.expire),
            history: listed(flags.history, file.history),
            history_idle: flags.history_idle.or(file.history_idle),
            history_keep: flags.history_keep.or(file.history_keep),
            history_access: flags.history_access.or(file.history_access),
            history_at: flags.history_at.or(file.history_at),
            history_drop: flags.history_drop.or(file.history_drop),
            plain_prefix: listed(flags.plain_prefix, file.plain_prefix),
            trusted_proxy: listed(flags.trusted_proxy, file.trusted_proxy),
            rules: flags.rules.or(file.rules),
            outbound_ca: flags.outbound_ca.or(file.outbound_ca),
            test_no_peer_poll: flags.test_no_peer_poll,
            otel: flags.otel,
        };
        let store = self.store.or(file.store);
        if uses_store {
            Backend::check(store, &options)?;
        }
        let port = port.filter(|_| self.listen.is_none() && file.listen.is_none());
        let mut config = Config {
            listen: self.listen.or(file.listen).unwrap_or(default.listen),
            data: self.data.or(file.data).unwrap_or(default.data),
            store: store.and_then(Backend::kind),
            peers: listed(self.peers, file.peer),
            allow_origins: listed(self.allow_origins, file.allow_origin),
            auth_keys: if self.auth_keys.is_empty() {
                file.auth_key
            } else {
                self.auth_keys
            },
            auth_keys_url: self.auth_keys_url.or(file.auth_keys_url),
            auth_audience: self.auth_audience.or(file.auth_audience),
            peer_token: self.peer_token.or(file.peer_token),
            tls_cert: self.tls_cert.or(file.tls_cert),
            tls_key: self.tls_key.or(file.tls_key),
            quic: self.quic.or(file.quic),
            peer_ca: self.peer_ca.or(file.peer_ca),
            webhook: self.webhook.or(file.webhook),
            webhook_key: self.webhook_key.or(file.webhook_key),
            otlp_endpoint: self.otlp_endpoint.or(file.otlp_endpoint),
            insecure_allow_anyone: (self.insecure_allow_anyone)
                .or(file.insecure_allow_anyone)
                .unwrap_or(default.insecure_allow_anyone),
            rates: Rates {
                principal_changes: (self.principal_changes.or(file.principal_changes))
                    .unwrap_or(default.rates.principal_changes),
                principal_bytes: (self.principal_bytes.or(file.principal_bytes))
                    .map_or(default.rates.principal_bytes, |it| it.0),
                address_changes: (self.address_changes.or(file.address_changes))
                    .unwrap_or(default.rates.address_changes),
                address_bytes: (self.address_bytes.or(file.address_bytes))
                    .map_or(default.rates.address_bytes, |it| it.0),
            },
            log: self.log.or(file.log).unwrap_or(default.log),
        };
        if let Some(port) = port {
            config.listen = address_for_port(&port, &config, &options)?;
        }
        Ok((config, options))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(args: &[&str]) -> Result<Config, ConfigError> {
        let args = std::iter::once("driftwood-relay").chain(args.iter().copied());
        Args::try_parse_from(args)
            .expect("flags parse")
            .into_config()
    }

    #[test]
    fn no_arguments_give_the_defaults() {
        assert_eq!(config(&[]).expect("defaults"), Config::default());
    }

    #[test]
    fn command_line_flags_override_the_config_file() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("relay.toml");
        let text =
            "listen = '0.0.0.0:1'\npeer = ['ws://a', 'ws://b']\nallow-origin = ['https://x']\n";
        std::fs::write(&path, text).expect("file");
        let path = path.to_str().expect("utf-8");

        let found = config(&["--config", path, "--listen", "127.0.0.1:2", "--log", "warn"]);
        let found = found.expect("config");
        assert_eq!(found.listen, "127.0.0.1:2");
        assert_eq!(found.peers, ["ws://a", "ws://b"]);
        assert_eq!(found.allow_origins, ["https://x"]);
        assert_eq!(
            (found.data, &found.log[..]),
            (Config::default().data, "warn")
        );
    }

    #[test]
    fn printed_config_round_trips() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("relay.toml");
        let args = [
            "--peer",
            "ws://a",
            "--auth-key",
            "k",
            "--peer-token",
            "t",
            "--otlp-endpoint",
            "http://localhost:4318",
            "--address-bytes",
            "7MiB",
        ];
        let said = config(&args).expect("config");
        assert_eq!(said.rates.address_bytes, 7 << 20);
        std::fs::write(&path, said.to_toml()).expect("file");
        let read = config(&["--config", path.to_str().expect("utf-8")]);
        assert_eq!(read.expect("config"), said);
    }

    #[test]
    fn toml_error_points_out_invisible_characters_and_curly_quotes_and_code_fences() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("relay.toml");
        for (text, expected) in [
            (
                "\nlog =\u{a0}'info'",
                "line 2 has the invisible character U+00A0",
            ),
            (
                "log\u{a0}= 'info'",
                "line 1 has the invisible character U+00A0",
            ),
            ("log = “info”", "line 1 has typographic quotes"),
            (
                "```toml\nlog = 'info'\n```",
                "line 1 has a Markdown code fence",
            ),
            ("address-changes = '1\u{a0}000'", "expected u64"),
            ("address-bytes = '5M'", "`5M` is not a size such as"),
        ] {
            std::fs::write(&path, text).expect("file");
            let error = config(&["--config", path.to_str().expect("utf-8")]).expect_err(text);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    #[test]
    fn unknown_config_key_is_reported_by_name() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("relay.toml");
        std::fs::write(&path, "lisen = 'typo'\n").expect("file");
        let error = config(&["--config", path.to_str().expect("utf-8")]).expect_err("typo");
        assert!(error.to_string().contains("lisen"), "{error}");
        let error = config(&["--config", "/nowhere/relay.toml"]).expect_err("missing");
        assert!(error.to_string().contains("/nowhere/relay.toml"), "{error}");
    }
}
