//! Carries broadcasts between relays with `LISTEN` and `NOTIFY`.
//!
//! A transaction that notifies holds a server-wide lock while it commits. Notifications therefore go
//! out after the change's own commit, in batches, on a separate connection.

mod payload;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_sync::NodeId;
use driftwood_sync::shared::Broadcast;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use tokio_postgres::types::Type;

use self::payload::Outgoing;
use super::connection::{Connection, Endpoint};
use super::problem::describe;
use super::{Database, Param, Result, SHORT, StoreError, pause_after_batch};

/// An idle relay notifies at this interval. A relay reconnects if it receives no notification, not even its own, for
/// three intervals.
const HEARTBEAT: Duration = Duration::from_secs(5);

const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// An event from the notification bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BusEvent {
    /// Another relay's broadcast.
    Message(Broadcast),
    /// Broadcasts may have been lost.
    Missed,
}

/// A relay's connection to the notification bus.
pub struct Bus {
    endpoint: Endpoint,
    channel: String,
    node: NodeId,
    outgoing: Mutex<Outgoing>,
    wake: Notify,
    /// The connections from [`Bus::connect`], until [`Bus::run`] takes them.
    first: Mutex<Option<Session>>,
    is_connected: AtomicBool,
}

struct Session {
    sender: Connection,
    _listener: Connection,
    heard: mpsc::Receiver<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Bus {
    /// Connects to `url`, or else to the database itself, and checks that a notification arrives.
    ///
    /// # Errors
    /// [`StoreError::Unusable`], for example behind a pooler in transaction mode.
    pub async fn connect(
        database: &Database,
        url: Option<&str>,
        node: NodeId,
    ) -> Result<Arc<Self>> {
        let endpoint = match url {
            Some(url) => Endpoint::parse(url)?,
            None => database.pool.manager().clone(),
        };
        let sql = "select cluster from driftwood.meta";
        let cluster: String = database.query_one(sql, &[], SHORT).await?.get(0);
        let bus = Self {
            endpoint,
            channel: format!(
                "driftwood_{}",
                cluster.replace(|it: char| !it.is_ascii_alphanumeric(), "")
            ),
            node,
            outgoing: Mutex::default(),
            wake: Notify::new(),
            first: Mutex::default(),
            is_connected: AtomicBool::new(true),
        };
        let session = bus.open().await.map_err(|problem| {
            StoreError::Unusable(format!("notification bus {}: {problem}", bus.endpoint))
        })?;
        *lock(&bus.first) = Some(session);
        Ok(Arc::new(bus))
    }

    /// Queues a broadcast. It never waits.
    pub fn send(&self, message: Broadcast) {
        lock(&self.outgoing).push(message);
        self.wake.notify_one();
    }

    /// Whether the bus is currently connected to the database.
    pub fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    /// Sends the queued broadcasts now, while [`run`](Self::run) is not running.
    ///
    /// # Errors
    /// If the bus is unavailable.
    pub async fn flush(&self) -> Result<()> {
        let sent = async { self.send_batch(&self.open_connection(None).await?).await };
        sent.await.map_err(StoreError::Unavailable)
    }

    /// Sends and receives broadcasts, and reconnects after a failure. Never returns.
    pub async fn run(&self, events: mpsc::Sender<Vec<BusEvent>>) {
        let mut first = lock(&self.first).take();
        loop {
            let session = match first.take() {
                Some(session) => Ok(session),
                None => self.open().await,
            };
            let problem = match session {
                Ok(mut session) => {
                    if !self.is_connected.swap(true, Ordering::Relaxed) {
                        tracing::info!("the notification bus is connected again");
                        let _ = events.send(vec![BusEvent::Missed]).await;
                    }
                    tokio::select! {
                        problem = self.keep_sending(&session.sender) => problem,
                        problem = self.keep_receiving(&mut session.heard, &events) => problem,
                    }
                }
                Err(problem) => problem,
            };
            if self.is_connected.swap(false, Ordering::Relaxed) {
                tracing::warn!(%problem, "the notification bus is down; other relays' changes arrive by polling");
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn open_connection(
        &self,
        heard: Option<mpsc::Sender<String>>,
    ) -> std::result::Result<Connection, String> {
        let opened = timeout(2 * SHORT, self.endpoint.open(heard)).await;
        let opened = opened.map_err(|_| format!("no connection within {:?}", 2 * SHORT))?;
        opened.map_err(|failure| failure.problem)
    }

    async fn open(&self) -> std::result::Result<Session, String> {
        let (notifications, mut heard) = mpsc::channel(256);
        let listener = self.open_connection(Some(notifications)).await?;
        let listen = format!("listen \"{}\"", self.channel);
        within(SHORT, listener.client.batch_execute(&listen)).await?;
        let sender = self.open_connection(None).await?;
        // Even a pooler passes on another relay's notification if it arrives during the `LISTEN` statement.
        while heard.try_recv().is_ok() {}
        self.notify(&sender, &Outgoing::default()).await?;
        // Wait for any notification, as proof that `LISTEN` works. Discarding it is safe, because the relay reads
        // the current state from the database after connecting.
        if !timeout(HEARTBEAT, heard.recv())
            .await
            .is_ok_and(|it| it.is_some())
        {
            return Err(
                "LISTEN receives nothing, as behind PgBouncer in transaction mode; \
                 pass a direct connection with --bus-url"
                    .into(),
            );
        }
        Ok(Session {
            sender,
            _listener: listener,
            heard,
        })
    }

    async fn keep_sending(&self, connection: &Connection) -> String {
        loop {
            let pause = pause_after_batch(lock(&self.outgoing).len());
            if let Err(problem) = self.send_batch(connection).await {
                return problem;
            }
            // Even a sleep of zero waits for the timer's next millisecond.
            if !pause.is_zero() {
                sleep(pause).await;
            }
            let _ = timeout(HEARTBEAT, self.wake.notified()).await;
        }
    }

    async fn send_batch(&self, connection: &Connection) -> std::result::Result<(), String> {
        let mut batch = Batch {
            bus: self,
            messages: Some(std::mem::take(&mut *lock(&self.outgoing))),
        };
        if let Some(messages) = &batch.messages {
            self.notify(connection, messages).await?;
        }
        batch.messages = None;
        Ok(())
    }

    async fn notify(
        &self,
        connection: &Connection,
        messages: &Outgoing,
    ) -> std::result::Result<(), String> {
        // Notifications are not written to the WAL, so the commit need not wait for a disk or a standby.
        let sql =
            "select count(pg_notify($1, payload)), set_config('synchronous_commit', 'off', true)
            from unnest($2) payload";
        let params: [Param<'_>; 2] = [
            (&self.channel, Type::TEXT),
            (&messages.encode(self.node), Type::TEXT_ARRAY),
        ];
        within(SHORT, connection.client.query_typed(sql, &params))
            .await
            .map(drop)
    }

    async fn keep_receiving(
        &self,
        heard: &mut mpsc::Receiver<String>,
        events: &mpsc::Sender<Vec<BusEvent>>,
    ) -> String {
        loop {
            let payload = match timeout(3 * HEARTBEAT, heard.recv()).await {
                Ok(Some(payload)) => payload,
                Ok(None) => return "the connection has closed".into(),
                Err(_) => return format!("no notification within {:?}", 3 * HEARTBEAT),
            };
            match payload::decode(&payload) {
                Some((sender, batch)) if sender != self.node && !batch.is_empty() => {
                    // The receiver is gone only during shutdown.
                    let _ = events.send(batch).await;
                }
                Some(_) => {}
                None => tracing::warn!("ignored a notification of an unknown format"),
            }
        }
    }
}

/// A drop guard that requeues a batch of broadcasts if sending them fails or is cancelled.
struct Batch<'a> {
    bus: &'a Bus,
    messages: Option<Outgoing>,
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        if let Some(messages) = self.messages.take() {
            lock(&self.bus.outgoing).restore(messages);
        }
    }
}

async fn within<T>(
    limit: Duration,
    work: impl std::future::Future<Output = std::result::Result<T, tokio_postgres::Error>>,
) -> std::result::Result<T, String> {
    let result = timeout(limit, work).await;
    let result = result.map_err(|_| format!("no answer within {limit:?}"))?;
    result.map_err(|error| describe(&error))
}
