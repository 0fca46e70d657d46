//! Parses database URLs and opens connections.

use std::error::Error as _;
use std::fmt;
use std::future::{poll_fn, ready, Future};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::Arc;
use std::time::Duration;

use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use percent_encoding::percent_decode_str;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::{Host, TargetSessionAttrs};
use tokio_postgres::{AsyncMessage, Client, Config, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::tls::{self, Verify};
use super::{Result, StoreError, SHORT};

/// The time limit for reaching each host, unless the URL has `connect_timeout`.
const CONNECT_TIME: Duration = Duration::from_secs(3);

/// A connection to a machine that has vanished fails after about this long.
const SILENCE_TIME: Duration = Duration::from_secs(15);

/// A server's address and credentials.
#[derive(Clone)]
pub(super) struct Endpoint {
    /// One for each host. tokio-postgres would wait forever for a host that accepts TCP and then hangs.
    hosts: Vec<Config>,
    /// The index of the host that was writable last.
    primary: Arc<AtomicUsize>,
    tls: MakeRustlsConnect,
    verify: Verify,
}

pub(super) struct Connection {
    pub(super) client: Client,
    /// Set once the server has abandoned a wait for its synchronous standby.
    pub(super) was_cut_short: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The task would otherwise wait for the answers to abandoned statements.
        self.task.abort();
    }
}

impl Endpoint {
    pub(super) fn parse(url: &str) -> Result<Self> {
        Self::from_url(url.trim()).map_err(|problem| {
            StoreError::Unusable(format!(
                "invalid database URL: {problem}; expected postgres://USER:PASSWORD@HOST:PORT/DATABASE, \
                 with special characters percent-encoded"
            ))
        })
    }

    fn from_url(url: &str) -> std::result::Result<Self, String> {
        if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
            return Err("unknown scheme".into());
        }
        // tokio-postgres leaves certificate checks to its caller, and refuses their parameters.
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let (mut verify, mut roots, mut rest) = (Verify::Nothing, None, Vec::new());
        for pair in query.split('&').filter(|it| !it.is_empty()) {
            match pair.split_once('=') {
                Some(("sslmode", "verify-ca")) => verify = verify.max(Verify::Issuer),
                Some(("sslmode", "verify-full") | ("sslrootcert", "system")) => {
                    verify = Verify::IssuerAndName;
                }
                Some(("sslrootcert", file)) => {
                    roots = Some(percent_decode_str(file).decode_utf8_lossy());
                    verify = verify.max(Verify::Issuer);
                }
                _ => rest.push(pair),
            }
        }
        if rest.contains(&"sslmode=disable") {
            verify = Verify::Nothing;
        } else if verify > Verify::Nothing {
            rest.push("sslmode=require");
        }
        if verify == Verify::Issuer && roots.is_none() {
            return Err("sslmode=verify-ca needs sslrootcert".into());
        }
        let hosts = (split_hosts(base).iter())
            .map(|base| configure(&format!("{base}?{}", rest.join("&"))))
            .collect::<std::result::Result<_, _>>()?;
        let tls = tls::connector(verify, roots.as_deref())?;
        Ok(Self {
            hosts,
            primary: Arc::default(),
            tls,
            verify,
        })
    }

    pub(super) fn is_unverified(&self) -> bool {
        let is_remote = |host: &Host| {
            matches!(host, Host::Tcp(name) if name != "localhost"
                && !name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()))
        };
        let mut hosts = self.hosts.iter().flat_map(Config::get_hosts);
        self.verify == Verify::Nothing && hosts.any(is_remote)
    }

    /// Opens a connection to the writable host. It passes the payloads of its notifications to `notifications`.
    pub(super) async fn open(
        &self,
        notifications: Option<mpsc::Sender<String>>,
    ) -> std::result::Result<Connection, String> {
        let hosts = self.hosts.iter().enumerate().cycle();
        let hosts = hosts.skip(self.primary.load(Ordering::Relaxed));
        let mut problems = Vec::new();
        for (index, host) in hosts.take(self.hosts.len()) {
            // A single host gets more time, because a serverless database may have to wake up.
            let limit = host.get_connect_timeout().filter(|_| self.hosts.len() > 1);
            let limit = limit.copied().unwrap_or(SILENCE_TIME);
            match timeout(limit, self.open_host(host, notifications.clone())).await {
                Ok(Ok(connection)) => {
                    self.primary.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => problems.push(describe(&error)),
                Err(_) => problems.push(format!("no answer within {limit:?}")),
            }
        }
        Err(problems.join("; "))
    }

    async fn open_host(
        &self,
        host: &Config,
        notifications: Option<mpsc::Sender<String>>,
    ) -> std::result::Result<Connection, Error> {
        let (client, mut connection) = host.connect(self.tls.clone()).await?;
        let was_cut_short = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&was_cut_short);
        // The client receives a statement's result only after this task has handled the notices before it.
        let task = tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                match (message, &notifications) {
                    (AsyncMessage::Notice(notice), _) if notice.file() == Some("syncrep.c") => {
                        flag.store(true, Ordering::Relaxed);
                    }
                    (AsyncMessage::Notification(it), Some(sender)) => {
                        // The receiver is gone only when the connection is about to be dropped.
                        let _ = sender.send(it.payload().to_owned()).await;
                    }
                    _ => {}
                }
            }
        });
        Ok(Connection {
            client,
            was_cut_short,
            task,
        })
    }

    /// Asks the server to end a connection's statement, without waiting for it.
    pub(super) fn cancel(&self, connection: &Connection) {
        let (token, tls) = (connection.client.cancel_token(), self.tls.clone());
        tokio::spawn(async move { timeout(SHORT, token.cancel_query(tls)).await });
    }
}

/// Turns a URL without a query into one URL for each of its hosts.
fn split_hosts(url: &str) -> Vec<String> {
    let start = (url.find('@').map(|at| at + 1)).or_else(|| url.find("//").map(|at| at + 2));
    let (user, rest) = url.split_at(start.unwrap_or(0));
    let (hosts, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let urls = hosts.split(',').map(|host| format!("{user}{host}{path}"));
    urls.collect()
}

fn configure(url: &str) -> std::result::Result<Config, String> {
    let mut config: Config = url.parse().map_err(|error| describe(&error))?;
    if config.get_hosts().is_empty() {
        return Err("no host".into());
    }
    // An unescaped `@` in a password moves the rest of it into the host or the name, which messages show.
    if url
        .split('?')
        .next()
        .is_some_and(|it| it.matches('@').count() > 1)
    {
        return Err("more than one `@`".into());
    }
    config
        .target_session_attrs(TargetSessionAttrs::ReadWrite)
        .keepalives_idle(SILENCE_TIME / 3)
        .keepalives_interval(SILENCE_TIME / 3)
        .tcp_user_timeout(SILENCE_TIME);
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_TIME);
    }
    if config.get_application_name().is_none() {
        config.application_name("driftwood-relay");
    }
    Ok(config)
}

impl Manager for Endpoint {
    type Type = Connection;
    type Error = String;

    async fn create(&self) -> std::result::Result<Connection, String> {
        self.open(None).await
    }

    fn recycle(
        &self,
        connection: &mut Connection,
        _: &Metrics,
    ) -> impl Future<Output = RecycleResult<String>> + Send {
        ready(if connection.client.is_closed() {
            Err(RecycleError::message("closed"))
        } else {
            Ok(())
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = &self.hosts[0];
        if let Some(user) = first.get_user() {
            write!(f, "{user}@")?;
        }
        let hosts = self.hosts.iter().flat_map(|config| {
            let ports = config.get_ports().iter().chain([&5432]).cycle();
            config.get_hosts().iter().zip(ports)
        });
        for (index, (host, port)) in hosts.enumerate() {
            f.write_str(if index == 0 { "" } else { "," })?;
            match host {
                Host::Tcp(name) => f.write_str(name)?,
                #[cfg(unix)]
                Host::Unix(path) => write!(f, "{}", path.display())?,
            }
            write!(f, ":{port}")?;
        }
        write!(f, "/{}", first.get_dbname().unwrap_or_default())
    }
}

/// An error with its causes. The server's details are left out, because they can quote row contents.
pub(super) fn describe(error: &Error) -> String {
    if let Some(error) = error.as_db_error() {
        return format!("{} (SQLSTATE {})", error.message(), error.code().code());
    }
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
