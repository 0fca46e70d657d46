//! Parses database URLs as libpq does.
//!
//! Each parameter is honoured, ignored because it cannot affect the relay, or refused by name. An unknown
//! one is refused, since it may ask for a protection that the relay would not give.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};

use super::problem::describe;
use super::tls::{TlsSettings, Verify};

/// The time limit for reaching each host, unless the URL has `connect_timeout`.
const CONNECT_TIME: Duration = Duration::from_secs(3);

/// Default URL parameters. The TCP settings make a connection to an unreachable machine fail after about 15 seconds.
const DEFAULTS: &str = "keepalives_idle=5&keepalives_interval=5&tcp_user_timeout=15000&application_name=driftwood-relay";

/// Parameters that tokio-postgres implements.
const PASSED: &[&str] = &[
    "application_name",
    "channel_binding",
    "connect_timeout",
    "dbname",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "load_balance_hosts",
    "options",
    "password",
    "sslnegotiation",
    "tcp_user_timeout",
    "user",
];

const IGNORED: &[&str] = &[
    // libpq parameters for features that the relay never uses.
    "client_encoding",
    "gssdelegation",
    "gsslib",
    "krbsrvname",
    "max_protocol_version",
    "sslcompression",
    "sslkeylogfile",
    // Schema selection has no effect, because the relay's SQL statements use schema-qualified names.
    "currentSchema",
    "schema",
    "search_path",
    // Parameters that hosting providers add, or that configure the pools and statement caches of other drivers.
    "connection_limit",
    "default_query_exec_mode",
    "max_connection_lifetime",
    "max_idle_connection_lifetime",
    "pgbouncer",
    "pool",
    "pool_max_conns",
    "pool_min_conns",
    "pool_mode",
    "pool_timeout",
    "prepareThreshold",
    "prepared_statements",
    "socket_timeout",
    "statement_cache_size",
    "supa",
    "uselibpqcompat",
    "workaround",
];

/// A parsed URL.
pub(super) struct DatabaseUrl {
    /// One config per host, so that each attempt can time out. tokio-postgres would wait forever for a host that
    /// accepts TCP and then hangs.
    pub(super) hosts: Vec<Config>,
    pub(super) tls: TlsSettings,
    /// Whether `verify-full` applies because the URL names a remote host and no TLS mode.
    pub(super) verifies_by_default: bool,
}

impl DatabaseUrl {
    /// Parses a `postgres://` URL. Errors never quote the password.
    pub(super) fn parse(url: &str) -> Result<Self, String> {
        let scheme = ["postgres://", "postgresql://"];
        let rest = scheme.iter().find_map(|it| url.strip_prefix(it));
        let rest = rest.ok_or("unknown scheme")?;
        let (base, query) = rest.split_once('?').unwrap_or((rest, ""));
        // With an unescaped `@` or `?`, the rest of a password would be parsed as a host or parameter, which error
        // messages quote.
        if base.matches('@').count() > 1 {
            return Err("more than one `@`".into());
        }
        let may_be_password = base.contains(':') && !base.contains('@') && query.contains('@');
        let authority = config(base)?;
        let parameters = Parameters::parse(query).map_err(|problem| {
            if may_be_password {
                "an invalid parameter, or a `?` in the password".into()
            } else {
                problem
            }
        })?;

        let (user, address) = base.split_at(base.find('@').map_or(0, |at| at + 1));
        let path = address.find('/').map_or("", |at| &address[at..]);
        let mut common = config(&format!(
            "{user}{path}?{DEFAULTS}&{}",
            parameters.passed.join("&")
        ))?;
        common
            .ssl_mode(parameters.mode)
            .target_session_attrs(TargetSessionAttrs::ReadWrite);
        if common.get_connect_timeout().is_none() {
            common.connect_timeout(CONNECT_TIME);
        }
        let overrides = config(&format!("?{}", parameters.addresses.join("&")))?;
        let (mut hosts, mut tls) = (
            for_each_host(&common, &authority, &overrides)?,
            parameters.tls,
        );
        let verifies_by_default = !parameters.names_mode && hosts.iter().any(is_remote);
        if verifies_by_default {
            tls.verify = Verify::IssuerAndName;
            for host in &mut hosts {
                host.ssl_mode(SslMode::Require);
            }
        }
        Ok(Self {
            hosts,
            tls,
            verifies_by_default,
        })
    }
}

/// Whether the connection to a host crosses a network.
pub(super) fn is_remote(config: &Config) -> bool {
    match (config.get_hostaddrs(), config.get_hosts()) {
        ([address], _) => !address.is_loopback(),
        (_, [Host::Tcp(name)]) => {
            name != "localhost"
                && !name
                    .parse::<std::net::IpAddr>()
                    .is_ok_and(|ip| ip.is_loopback())
        }
        _ => false,
    }
}

/// Parses the part of a URL after `postgres://` with tokio-postgres.
fn config(rest: &str) -> Result<Config, String> {
    let parsed = format!("postgres://{rest}").parse();
    parsed.map_err(|error| describe(&error))
}

/// Returns one copy of the `common` settings per host. The query parameters `host` and `port` override the host and port before
/// the URL's path.
fn for_each_host(
    common: &Config,
    authority: &Config,
    overrides: &Config,
) -> Result<Vec<Config>, String> {
    let addresses = overrides.get_hostaddrs();
    let unnamed: Vec<_> = addresses
        .iter()
        .map(|it| Host::Tcp(it.to_string()))
        .collect();
    let hosts = [overrides.get_hosts(), authority.get_hosts(), &unnamed];
    let hosts = hosts.into_iter().find(|it| !it.is_empty());
    let hosts = hosts.ok_or("no host")?;
    let ports = [overrides.get_ports(), authority.get_ports()];
    let ports = ports.into_iter().find(|it| !it.is_empty());
    let ports = ports.unwrap_or(&[5432]);
    if ports.len() != 1 && ports.len() != hosts.len() {
        return Err("`port` must have one value, or one for each host".into());
    }
    if !addresses.is_empty() && addresses.len() != hosts.len() {
        return Err("`hostaddr` must have one value for each host".into());
    }
    let configs = hosts.iter().enumerate().map(|(index, host)| {
        let mut config = common.clone();
        match host {
            Host::Tcp(name) => config.host(name),
            #[cfg(unix)]
            Host::Unix(path) => config.host_path(path),
        };
        config.port(ports[index % ports.len()]);
        if let Some(&address) = addresses.get(index) {
            config.hostaddr(address);
        }
        config
    });
    Ok(configs.collect())
}

/// A URL's query parameters, grouped by the code that handles them.
struct Parameters {
    /// The `name=value` pairs to pass to tokio-postgres. If a name repeats, the last value wins.
    passed: Vec<String>,
    /// The `name=value` pairs for `host`, `hostaddr` and `port`. Comma-separated lists are split into one pair per value.
    addresses: Vec<String>,
    mode: SslMode,
    /// Whether a parameter has chosen how TLS is used.
    names_mode: bool,
    tls: TlsSettings,
}

impl Parameters {
    fn parse(query: &str) -> Result<Self, String> {
        let mut this = Self {
            passed: Vec::new(),
            addresses: Vec::new(),
            mode: SslMode::Prefer,
            names_mode: false,
            tls: TlsSettings::default(),
        };
        for pair in query.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = pair.split_once('=').ok_or("a parameter has no `=`")?;
            // Escape `@`, because tokio-postgres treats any `@` in a URL as the end of the user name.
            this.add(&decode(name), &value.replace('@', "%40"))?;
        }
        if this.mode == SslMode::Disable {
            this.tls.verify = Verify::Nothing;
        } else if this.tls.verify > Verify::Nothing {
            this.mode = SslMode::Require;
        }
        if this.tls.verify == Verify::Issuer && this.tls.roots.is_none() {
            return Err("sslmode=verify-ca needs sslrootcert".into());
        }
        Ok(this)
    }

    fn add(&mut self, name: &str, encoded: &str) -> Result<(), String> {
        let value = decode(encoded);
        self.names_mode |=
            ["sslmode", "sslrootcert", "sslaccept", "ssl", "requiressl"].contains(&name);
        match (name, &*value) {
            _ if PASSED.contains(&name) => self.passed.push(format!("{name}={encoded}")),
            ("keepalives_count", _) => self.passed.push(format!("keepalives_retries={encoded}")),
            ("fallback_application_name", _) => {
                self.passed.insert(0, format!("application_name={encoded}"));
            }
            ("host" | "hostaddr" | "port", _) => {
                let list = encoded.replace("%2C", ",").replace("%2c", ",");
                let pairs = list.split(',').map(|it| format!("{name}={it}"));
                self.addresses.extend(pairs);
            }

            ("sslmode", "disable") => self.mode = SslMode::Disable,
            ("sslmode", "allow" | "prefer") => self.mode = SslMode::Prefer,
            ("sslmode", "require" | "no-verify") | ("ssl" | "requiressl", "true" | "1") => {
                self.mode = SslMode::Require;
            }
            ("sslmode", "verify-ca") => self.require(Verify::Issuer),
            ("sslmode", "verify-full") | ("sslaccept", "strict") => {
                self.require(Verify::IssuerAndName);
            }
            ("sslrootcert", "system") => self.tls.verify = Verify::IssuerAndName,
            ("sslrootcert", file) => {
                self.tls.roots = Some(file.into());
                self.tls.verify = self.tls.verify.max(Verify::Issuer);
            }
            ("sslsni", "0" | "1") => self.tls.omits_sni = value == "0",
            ("ssl_min_protocol_version", "TLSv1.3") => self.tls.refuses_tls12 = true,
            ("ssl_max_protocol_version", "TLSv1.2") => self.tls.refuses_tls13 = true,

            // These values are accepted without effect, because they permit the relay's normal behaviour.
            ("gssencmode", "disable" | "prefer")
            | ("min_protocol_version", "3.0")
            | ("replication", "0" | "false" | "no" | "off")
            | ("ssl" | "requiressl", "0" | "false")
            | ("ssl_max_protocol_version", "TLSv1.3")
            | ("ssl_min_protocol_version", "TLSv1" | "TLSv1.1" | "TLSv1.2")
            | ("sslaccept", "accept_invalid_certs")
            | ("sslcertmode", "allow" | "disable")
            | ("target_session_attrs", "any" | "prefer-standby" | "primary" | "read-write") => {}
            _ if IGNORED.contains(&name) => {}
            ("target_session_attrs", "read-only" | "standby") => {
                tracing::warn!(
                    "ignoring target_session_attrs={value} in the database URL; a relay uses the writable host"
                );
            }
            _ => return Err(format!("parameter `{name}` {}", refusal(name))),
        }
        Ok(())
    }

    /// Requires TLS with at least this level of verification. A later `sslmode` cannot lower the level, except by
    /// turning TLS off.
    fn require(&mut self, verify: Verify) {
        self.mode = SslMode::Require;
        self.tls.verify = self.tls.verify.max(verify);
    }
}

fn decode(encoded: &str) -> std::borrow::Cow<'_, str> {
    percent_decode_str(encoded).decode_utf8_lossy()
}

/// Why a parameter, or its value, is refused.
fn refusal(name: &str) -> &'static str {
    match name {
        "sslmode" => "must be disable, allow, prefer, require, verify-ca or verify-full",
        "ssl" | "requiressl" | "sslaccept" => "has an unknown value; use sslmode instead",
        "sslsni" => "must be 0 or 1",
        "ssl_min_protocol_version" | "ssl_max_protocol_version" => "must be TLSv1.2 or TLSv1.3",
        "min_protocol_version" => "must be 3.0",
        "target_session_attrs" => "must be read-write, primary or any",
        "sslcert" | "sslcertmode" | "sslidentity" | "sslkey" | "sslpassword" => {
            "asks for a client certificate, which is not supported; log in with a password"
        }
        "sslcrl" | "sslcrldir" => "asks for revocation lists, which are not supported; remove it",
        "gssencmode" => "asks for GSSAPI encryption, which is not supported; use sslmode instead",
        "require_auth" | "requirepeer" => {
            "cannot be enforced; authenticate the server with sslmode=verify-full or channel_binding=require"
        }
        "passfile" | "service" | "servicefile" => {
            "needs libpq's files, which the relay does not read; put their settings in the URL"
        }
        "scram_client_key"
        | "scram_server_key"
        | "oauth_client_id"
        | "oauth_client_secret"
        | "oauth_issuer"
        | "oauth_scope" => "is not supported; log in with a password",
        "replication" => "asks for a replication connection, which a relay cannot use; remove it",
        _ => "is unknown; correct or remove it",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<DatabaseUrl, String> {
        DatabaseUrl::parse(&format!("postgres://ada:hunter2@localhost/app?{query}"))
    }

    #[test]
    fn a_remote_host_is_verified_unless_the_url_names_a_mode() {
        use {SslMode::*, Verify::*};
        for (rest, mode, verify) in [
            ("db.example/app", Require, IssuerAndName),
            ("localhost,192.0.2.1/app", Require, IssuerAndName),
            ("localhost/app?hostaddr=192.0.2.1", Require, IssuerAndName),
            ("db.example/app?sslmode=prefer", Prefer, Nothing),
            ("db.example/app?sslmode=require", Require, Nothing),
            ("db.example/app?sslmode=disable", Disable, Nothing),
            ("127.0.0.1/app", Prefer, Nothing),
        ] {
            let url = DatabaseUrl::parse(&format!("postgres://{rest}")).unwrap();
            let found = (url.hosts[0].get_ssl_mode(), url.tls.verify);
            assert_eq!(found, (mode, verify), "{rest}");
        }
    }

    #[test]
    fn tls_is_at_least_as_strict_as_in_libpq() {
        use {SslMode::*, Verify::*};
        for (query, mode, verify) in [
            ("", Prefer, Nothing),
            ("sslmode=allow", Prefer, Nothing),
            ("ssl=true", Require, Nothing),
            ("requiressl=1", Require, Nothing),
            ("sslmode=no-verify", Require, Nothing),
            ("sslmode=require&ssl=false", Require, Nothing),
            ("sslmode=allow&sslrootcert=ca", Require, Issuer),
            ("sslrootcert=system", Require, IssuerAndName),
            ("sslaccept=strict", Require, IssuerAndName),
            ("ssl%6Dode=verify%2Dfull", Require, IssuerAndName),
            ("sslmode=verify-full&ssl=true", Require, IssuerAndName),
            (
                "sslmode=verify-full&sslaccept=accept_invalid_certs",
                Require,
                IssuerAndName,
            ),
            (
                "sslmode=disable&sslmode=verify-full",
                Require,
                IssuerAndName,
            ),
            ("sslmode=verify-full&sslmode=disable", Disable, Nothing),
            ("sslmode=disable&sslrootcert=ca", Disable, Nothing),
        ] {
            let url = parse(query).unwrap();
            let found = (url.hosts[0].get_ssl_mode(), url.tls.verify);
            assert_eq!(found, (mode, verify), "{query}");
        }
    }

    #[test]
    fn unsupported_security_parameters_are_refused_by_name() {
        for query in [
            "gssencmode=require",
            "min_protocol_version=3.2",
            "passfile=f",
            "replication=database",
            "require_auth=scram-sha-256",
            "requirepeer=postgres",
            "service=s",
            "ssl=verify",
            "ssl_max_protocol_version=TLSv1.1",
            "sslcert=f",
            "sslcertmode=require",
            "sslcrl=f",
            "sslmod=verify-full",
            "sslmode=",
            "sslmode=verify_full",
            "sslpassword=hunter2",
            "channel_binding=always",
        ] {
            let problem = parse(query).err().expect(query);
            let name = query.split('=').next().unwrap();
            assert!(problem.contains(&format!("`{name}`")), "{problem}");
            assert!(!problem.contains("hunter2"), "{problem}");
        }
    }

    #[test]
    fn errors_do_not_leak_an_unescaped_password() {
        for password in ["1?hunter2=x", "a?hunter2=x", "a?hunter2", "a@hunter2"] {
            let url = format!("postgres://ada:{password}@localhost/app");
            let problem = DatabaseUrl::parse(&url).err().expect(password);
            assert!(!problem.contains("hunter2"), "{problem}");
        }
    }

    #[test]
    fn query_parameters_override_the_url_host_and_port() {
        let addresses = |url: &str| -> Result<Vec<_>, String> {
            let hosts = DatabaseUrl::parse(url)?.hosts.into_iter();
            Ok(hosts
                .map(|it| (it.get_hosts().to_vec(), it.get_ports().to_vec()))
                .collect())
        };
        for (url, same) in [
            ("postgres://a/app?port=7", "postgres://a:7"),
            ("postgres://a:7/app?host=b,c", "postgres://b:7,c:7"),
            ("postgres:///app?host=b%2Cc&port=7,8", "postgres://b:7,c:8"),
            ("postgres://?host=b&host=c", "postgres://b,c"),
            ("postgres://a/app?host=/run/db", "postgres://%2Frun%2Fdb"),
            ("postgres:///app?hostaddr=::1", "postgres://[::1]"),
            ("postgres://a/app?user=ada@example", "postgres://a"),
        ] {
            assert_eq!(addresses(url).unwrap(), addresses(same).unwrap(), "{url}");
        }
        for url in [
            "postgres:///app",
            "postgres://a?port=7,8",
            "postgres://a,b?hostaddr=::1",
        ] {
            assert!(addresses(url).is_err(), "{url}");
        }
    }

    #[test]
    fn query_parameters_override_default_connection_settings() {
        let config = |query| parse(query).unwrap().hosts.remove(0);
        let default = config("");
        assert_eq!(default.get_keepalives_idle(), Duration::from_secs(5));
        assert_eq!(
            default.get_tcp_user_timeout(),
            Some(&Duration::from_secs(15))
        );
        let own = config(
            "keepalives_idle=9&keepalives_count=4&application_name=a&fallback_application_name=b",
        );
        assert_eq!(own.get_keepalives_idle(), Duration::from_secs(9));
        assert_eq!(own.get_keepalives_retries(), Some(4));
        assert_eq!(own.get_application_name(), Some("a"));
    }
}
