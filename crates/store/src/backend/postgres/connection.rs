//! Opens connections to a database. If the URL lists several hosts, finds the one that accepts writes.

use std::fmt;
use std::future::{Future, poll_fn, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::Host;
use tokio_postgres::{AsyncMessage, Client, Config, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::problem::describe_connecting;
use super::tls::{self, Verify};
use super::url::{DatabaseUrl, is_remote};
use super::{Result, SHORT, StoreError};

/// The connection timeout if the database URL lists only one host.
const SINGLE_HOST_TIME: Duration = Duration::from_secs(15);

/// The hosts, credentials and TLS settings for connecting to a database.
#[derive(Clone)]
pub(super) struct Endpoint {
    hosts: Vec<Config>,
    /// The index in `hosts` of the host that most recently accepted writes.
    primary: Arc<AtomicUsize>,
    tls: MakeRustlsConnect,
    verify: Verify,
    verifies_by_default: bool,
}

/// The reason why connecting failed for every host.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
pub(super) struct ConnectFailure {
    pub(super) problem: String,
    /// Whether a server answered with an error, as it does at its connection limit.
    pub(super) was_refused: bool,
}

pub(super) struct Connection {
    pub(super) client: Client,
    /// Set once the server has abandoned a wait for its synchronous standby.
    pub(super) was_cut_short: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // Abort the connection's task, which would otherwise keep waiting for the results of abandoned statements.
        self.task.abort();
    }
}

impl Endpoint {
    pub(super) fn parse(url: &str) -> Result<Self> {
        let url = DatabaseUrl::parse(url.trim()).map_err(|problem| {
            StoreError::Unusable(format!(
                "invalid database URL: {problem}; expected postgres://USER:PASSWORD@HOST:PORT/DATABASE, \
                 with special characters percent-encoded"
            ))
        })?;
        let tls = tls::connector(&url.tls)
            .map_err(|problem| StoreError::Unusable(format!("invalid database URL: {problem}")))?;
        Ok(Self {
            hosts: url.hosts,
            primary: Arc::default(),
            tls,
            verify: url.tls.verify,
            verifies_by_default: url.verifies_by_default,
        })
    }

    pub(super) fn is_unverified(&self) -> bool {
        self.verify == Verify::Nothing && self.hosts.iter().any(is_remote)
    }

    /// Opens a connection to the host that accepts writes. `NOTIFY` payloads received on it are sent to `notifications`.
    pub(super) async fn open(
        &self,
        notifications: Option<mpsc::Sender<String>>,
    ) -> std::result::Result<Connection, ConnectFailure> {
        let hosts = self.hosts.iter().enumerate().cycle();
        let hosts = hosts.skip(self.primary.load(Ordering::Relaxed));
        let (mut problems, mut was_refused) = (Vec::new(), false);
        for (index, host) in hosts.take(self.hosts.len()) {
            // A single host gets more time, because a serverless database may have to wake up.
            let limit = host.get_connect_timeout().filter(|_| self.hosts.len() > 1);
            let limit = limit.copied().unwrap_or(SINGLE_HOST_TIME);
            match timeout(limit, self.open_host(host, notifications.clone())).await {
                Ok(Ok(connection)) => {
                    self.primary.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => {
                    was_refused |= error.as_db_error().is_some();
                    problems.push(describe_connecting(&error, host));
                }
                Err(_) => problems.push(format!("no answer within {limit:?}")),
            }
        }
        let concerns_tls = |it: &String| it.contains("TLS") || it.contains("certificate");
        if self.verifies_by_default && problems.iter().any(concerns_tls) {
            problems.push("a remote host needs a valid certificate by default, so add sslrootcert=FILE to the URL, or sslmode=prefer on a private network".into());
        }
        Err(ConnectFailure {
            problem: problems.join("; "),
            was_refused,
        })
    }

    async fn open_host(
        &self,
        host: &Config,
        notifications: Option<mpsc::Sender<String>>,
    ) -> std::result::Result<Connection, Error> {
        let (client, mut connection) = host.connect(self.tls.clone()).await?;
        let was_cut_short = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&was_cut_short);
        // This task drives the connection. It handles server notices in order, so a statement's warnings are
        // recorded before the client receives its result.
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

impl Manager for Endpoint {
    type Type = Connection;
    type Error = ConnectFailure;

    async fn create(&self) -> std::result::Result<Connection, ConnectFailure> {
        self.open(None).await
    }

    fn recycle(
        &self,
        connection: &mut Connection,
        _: &Metrics,
    ) -> impl Future<Output = RecycleResult<ConnectFailure>> + Send {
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
