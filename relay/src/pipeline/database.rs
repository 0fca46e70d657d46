//! Executes the sync node's storage requests on a PostgreSQL database that several relays share.
//!
//! Writes and reads are batched separately (see `Lane`). Requests that arrive while a batch is running share the next
//! SQL statement. A failure is never fatal: the node issues the same requests again.

mod checkpoints;
mod health;

use std::sync::Arc;
use std::time::{Duration, Instant};

use driftwood_crdt::VersionVector;
use driftwood_net::clock;
use driftwood_store::StoreError;
use driftwood_store::postgres::{Bus, BusEvent, Database, DatabaseSettings, PostgresStore};
use driftwood_sync::shared::{Broadcast, Exchange, Outcome};
use driftwood_sync::{DocumentName, LinkId, NodeId, PurgeId, Scope, Summary, Time};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use self::checkpoints::Checkpoints;
pub(crate) use self::health::Health;
use super::committer::{self, Done, Extra, Trial};
use super::judging::Job;
use super::purge_status::{Lift, PurgeStatus};
use crate::builds::Builds;
use crate::builds::first_download::Download;
use crate::telemetry::metrics::Metrics;

/// The pause before a failed database request is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The pause before a document with corrupt rows is retried.
const CORRUPT_PAUSE: Duration = Duration::from_secs(10);

/// The minimum time between two queries that list documents.
const LISTING_PAUSE: Duration = Duration::from_millis(20);

/// How often to check whether the database was rolled back by a restore or a failover.
const ROLLBACK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum number of concurrent document loads, so that pool connections remain for the batched reads and writes.
const LOADS_MAX: usize = 3;

/// The maximum number of concurrent small [`Job`]s. Large ones run one at a time.
const SMALL_JOBS_MAX: usize = 2;

/// The maximum bytes of deltas read at a time for one peer. The rest is read once the peer's send queue has room.
const LOAD_BYTES: usize = 256 << 10;

/// The warning for a database that is reached over a network without a certificate check.
pub(crate) const UNVERIFIED: &str = "the database's certificate is not verified; outside a private network, \
    add sslmode=verify-full to --database-url, and sslrootcert=FILE if the provider has its own CA";

/// Deletes the attachments of purged documents. Blocks.
pub(crate) type PurgeAttachments = Arc<dyn Fn(&[PurgeId]) -> std::io::Result<()> + Send + Sync>;

/// A queue of batched database requests. Writes and reads have separate queues, so that a read never waits for a flush.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    Writes,
    Reads,
}

/// A result for the event loop.
pub(crate) enum Answer {
    /// The outcome of each document's request, or `None` if it failed. If the requests were a batch from the write queue
    /// or the read queue, `Lane` identifies that queue.
    Exchanged(Option<Lane>, Vec<(DocumentName, Option<Outcome>)>),
    /// The minimum interval between batches has passed, so this `Lane` (writes or reads) may start another batch.
    Rested(Lane),
    Listed(Option<Vec<(DocumentName, Summary)>>),
    /// A rollback of the database was detected at this time.
    RolledBack(Time),
    /// The database has this new epoch, because it was rolled back or replaced.
    Epoch(u64),
    /// The database's server has this new [run](super::runs).
    Run(u64),
    /// This relay has purged a document or lifted its purge.
    Purged(DocumentName),
}

/// A relay's open connections to the shared database and its notification bus.
pub(crate) struct Connections {
    pub(crate) database: Database,
    pub(crate) store: Arc<PostgresStore>,
    pub(crate) bus: Arc<Bus>,
    pub(crate) health: Health,
    /// The last rollback that had been detected at start-up.
    pub(crate) rollback: Option<Time>,
    /// The database's epoch at start-up, if it could be read.
    pub(crate) epoch: Option<u64>,
    /// The server's run at start-up, if it could be read.
    pub(crate) run: Option<u64>,
}

impl Connections {
    pub(crate) async fn open(
        url: &str,
        settings: DatabaseSettings,
        bus_url: Option<&str>,
        node: NodeId,
    ) -> Result<Self, StoreError> {
        let database = Database::connect_with(url, settings).await?;
        database.migrate().await?;
        let bus = Bus::connect(&database, bus_url, node).await?;
        if database.is_unverified() {
            tracing::warn!("{UNVERIFIED}");
        }
        if !settings.replicated_storage && !database.has_synchronous_standby().await? {
            tracing::info!(
                "the database has no synchronous standby, so the level `replicated` is refused; if its storage is replicated, pass --database-replicated-storage"
            );
        }
        // Errors are ignored here, because the periodic rollback check repeats these queries and reports failures.
        let _ = database.track_identity().await;
        Ok(Self {
            rollback: database.detect_rollback().await.ok().flatten(),
            epoch: database.epoch().await.ok().flatten(),
            run: database.server_run().await.ok(),
            store: Arc::new(PostgresStore::new(database.clone(), Handle::current())),
            database,
            bus,
            health: Health::default(),
        })
    }
}

/// Runs each database request in its own Tokio task. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Executor(Arc<Inner>);

struct Inner {
    connections: Connections,
    builds: Arc<Builds>,
    checkpoints: Checkpoints,
    metrics: Arc<Metrics>,
    purge_attachments: PurgeAttachments,
    loads: Semaphore,
    /// Each kind of slow work has its own semaphore, so that it does not delay ordinary loads and writes.
    tombstones: Semaphore,
    measurements: Semaphore,
    trials: Semaphore,
    /// Indexed by [`Job::is_large`].
    jobs: [Semaphore; 2],
    done: mpsc::UnboundedSender<Done>,
}

impl Executor {
    pub(crate) fn new(
        connections: Connections,
        builds: Arc<Builds>,
        metrics: Arc<Metrics>,
        purge_attachments: PurgeAttachments,
    ) -> (Self, mpsc::UnboundedReceiver<Done>) {
        let (done, results) = mpsc::unbounded_channel();
        let inner = Inner {
            connections,
            builds,
            checkpoints: Checkpoints::default(),
            metrics,
            purge_attachments,
            loads: Semaphore::new(LOADS_MAX),
            tombstones: Semaphore::new(1),
            measurements: Semaphore::new(1),
            trials: Semaphore::new(1),
            jobs: [SMALL_JOBS_MAX, 1].map(Semaphore::new),
            done,
        };
        (Self(Arc::new(inner)), results)
    }

    pub(crate) fn connections(&self) -> &Connections {
        &self.0.connections
    }

    /// Starts the background tasks, and returns the receiver for bus events from other relays.
    pub(crate) fn start(&self, tasks: &mut JoinSet<()>) -> mpsc::Receiver<Vec<BusEvent>> {
        let (events, heard) = mpsc::channel(64);
        let [bus, health, checkpoints] = [(); 3].map(|()| Arc::clone(&self.0));
        tasks.spawn(async move { bus.connections.bus.run(events).await });
        tasks.spawn(async move {
            let Connections {
                database, health, ..
            } = &health.connections;
            health.watch(database).await;
        });
        tasks.spawn(async move {
            let (connections, builds) = (&checkpoints.connections, &checkpoints.builds);
            checkpoints.checkpoints.run(connections, builds).await;
        });
        tasks.spawn(self.clone().watch_for_rollbacks());
        heard
    }

    /// Periodically checks whether the database was rolled back, and notifies the event loop if so. Never returns.
    async fn watch_for_rollbacks(self) {
        let database = &self.connections().database;
        while self
            .or_pause(database.track_identity().await)
            .await
            .is_none()
        {}
        let (mut known, mut known_epoch) = (self.connections().rollback, self.connections().epoch);
        let mut known_run = self.connections().run;
        loop {
            let detected = self.or_pause(database.detect_rollback().await).await;
            if let Some(time) = detected.flatten().filter(|&it| known < Some(it)) {
                known = Some(time);
                self.answer(Answer::RolledBack(time));
            }
            // A database that has lost its identifying row was emptied, which counts as epoch 0.
            let epoch = self.or_pause(database.epoch().await).await;
            let epoch = epoch.map(Option::unwrap_or_default);
            if let Some(epoch) = epoch.filter(|&it| known_epoch.replace(it) != Some(it)) {
                self.answer(Answer::Epoch(epoch));
            }
            let run = self.or_pause(database.server_run().await).await;
            if let Some(run) = run.filter(|&it| known_run.replace(it) != Some(it)) {
                self.answer(Answer::Run(run));
            }
            sleep(ROLLBACK_CHECK_INTERVAL).await;
        }
    }

    /// Executes a batch of per-document requests. After `pause`, unless it is zero, notifies the event loop that `lane`
    /// may start its next batch.
    pub(crate) fn exchange(&self, lane: Lane, batch: Vec<Exchange>, pause: Duration) {
        if !pause.is_zero() {
            let timer = self.clone();
            tokio::spawn(async move {
                sleep(pause).await;
                timer.answer(Answer::Rested(lane));
            });
        }
        let this = self.clone();
        tokio::spawn(async move {
            let outcomes = this.run_batch(lane, batch).await;
            this.answer(Answer::Exchanged(Some(lane), outcomes));
        });
    }

    async fn run_batch(
        &self,
        lane: Lane,
        batch: Vec<Exchange>,
    ) -> Vec<(DocumentName, Option<Outcome>)> {
        let (connections, metrics) = (self.connections(), &self.0.metrics.database);
        let started = Instant::now();
        let results = connections.database.exchange(&batch).await;
        if let Lane::Writes = lane {
            connections.health.wrote(results.as_ref().err());
            metrics.write_seconds.observe(started.elapsed());
        } else {
            metrics.read_seconds.observe(started.elapsed());
        }
        let names = batch.into_iter().map(|it| it.document);
        let Some(results) = self.or_pause(results).await else {
            return names.map(|name| (name, None)).collect();
        };
        let mut outcomes = Vec::with_capacity(results.len());
        for (name, result) in names.zip(results) {
            if result.is_due {
                self.0.checkpoints.request(&name);
            }
            match result.outcome {
                Ok(outcome) => {
                    metrics.records.inc_by(outcome.appended.into());
                    outcomes.push((name, Some(outcome)));
                }
                Err(error) => self.suspend(name, &error),
            }
        }
        outcomes
    }

    /// Delays the retry of a corrupt or unwritable document without blocking other documents.
    fn suspend(&self, document: DocumentName, error: &StoreError) {
        if matches!(error, StoreError::Corrupt { .. }) {
            tracing::error!(document = document.as_str(), %error, "cannot serve a document; restore its rows, or purge it and lift the purge");
        } else {
            tracing::error!(document = document.as_str(), %error, "cannot store a change");
        }
        let this = self.clone();
        tokio::spawn(async move {
            sleep(CORRUPT_PAUSE).await;
            this.answer(Answer::Exchanged(None, vec![(document, None)]));
        });
    }

    pub(crate) fn list(&self, scopes: Vec<Scope>) {
        let this = self.clone();
        tokio::spawn(async move {
            sleep(LISTING_PAUSE).await;
            let listed = this.connections().database.list(&scopes).await;
            this.answer(Answer::Listed(this.or_pause(listed).await));
        });
    }

    /// Reads the deltas that a subscriber lacks, from `since` to `upto`. After a failure, the `Node` repeats the request.
    pub(crate) fn load(
        &self,
        (link, document): (LinkId, DocumentName),
        (since, upto): (VersionVector, VersionVector),
        extra: Extra,
    ) {
        let this = self.clone();
        tokio::spawn(async move {
            let turns = if extra.is_slow() {
                &this.0.tombstones
            } else {
                &this.0.loads
            };
            let mut turn = turns.acquire().await.ok();
            let (inner, name) = (Arc::clone(&this.0), document.clone());
            let deltas = async {
                let download = match extra {
                    Extra::None => Download::Stored,
                    Extra::FirstDownload { wanted, is_quick } => {
                        let request = Arc::new((name, since.clone(), wanted));
                        let ask = |is_quick| {
                            let (inner, request) = (Arc::clone(&inner), Arc::clone(&request));
                            blocking(move || {
                                let (store, (name, since, wanted)) =
                                    (&*inner.connections.store, &*request);
                                (inner.builds).first_download(
                                    store,
                                    name,
                                    (since, wanted),
                                    is_quick,
                                )
                            })
                        };
                        match ask(is_quick).await? {
                            Download::Slow => {
                                drop(turn.take());
                                turn = this.0.tombstones.acquire().await.ok();
                                ask(false).await?
                            }
                            download => download,
                        }
                    }
                    Extra::Anchors(anchors) => {
                        let read = move || {
                            let (store, builds) = (&*inner.connections.store, &*inner.builds);
                            committer::with_anchors((store, builds), &name, &since, &anchors)
                        };
                        return blocking(read).await;
                    }
                };
                if let Download::Deltas(deltas) = download {
                    return Ok(Some(deltas));
                }
                let database = &this.connections().database;
                let deltas = database.load(&document, &since, Some(&upto), LOAD_BYTES);
                deltas.await.map(Some)
            };
            let deltas = this.or_pause(deltas.await).await;
            drop(turn);
            if matches!(deltas, Some(None)) {
                let document = document.clone();
                this.send(Done::LoadTooLarge { link, document });
            }
            let deltas = deltas.flatten().unwrap_or_default();
            this.send(Done::Loaded {
                link,
                document,
                deltas,
            });
        });
    }

    /// Reads whole documents for a workspace download. The client opens individually any document that is missing from
    /// the result.
    pub(crate) fn fetch(&self, link: LinkId, documents: Vec<DocumentName>) {
        let this = self.clone();
        tokio::spawn(async move {
            let _turn = this.0.loads.acquire().await;
            let logs = async {
                let logs = this.connections().database.load_many(&documents).await?;
                let builds = Arc::clone(&this.0.builds);
                let shorten = move |log| committer::shorten(&builds, log);
                blocking(|| Ok(logs.into_iter().filter_map(shorten).collect())).await
            };
            let documents = this.or_pause(logs.await).await.unwrap_or_default();
            this.send(Done::Fetched { link, documents });
        });
    }

    /// Measures how much the write in `trial` would grow its document. If measuring requires merging the write, first
    /// compacts that document and the documents whose names start with `prefix`.
    pub(crate) fn measure(&self, mut trial: Box<Trial>, prefix: Option<Box<str>>) {
        let this = self.clone();
        tokio::spawn(async move {
            let turns = if trial.merges {
                &this.0.trials
            } else {
                &this.0.measurements
            };
            let _turn = turns.acquire().await;
            if let Some(prefix) = prefix.filter(|_| trial.merges) {
                let names = this.connections().database.compactable(&prefix).await;
                trial.compact = this.or_pause(names).await.unwrap_or_default();
            }
            if trial.merges && !trial.compact.contains(&trial.document) {
                trial.compact.push(trial.document.clone());
            }
            let inner = Arc::clone(&this.0);
            let run = move || {
                let (store, done) = (&*inner.connections.store, &inner.done);
                committer::run_trial((store, &inner.builds), trial, done, &|| done.is_closed());
            };
            if spawn_blocking(run).await.is_err() {
                this.send(Done::Broken(StoreError::Engine(
                    "a trial merge panicked".into(),
                )));
            }
        });
    }

    pub(crate) fn judge(&self, job: Box<Job>) {
        let this = self.clone();
        tokio::spawn(async move {
            let _turn = this.0.jobs[usize::from(job.is_large)].acquire().await;
            let inner = Arc::clone(&this.0);
            let judged = blocking(move || Ok(job.run(&*inner.connections.store, &inner.builds)));
            this.send(judged.await.map_or_else(Done::Broken, Done::Judged));
        });
    }

    /// Sends the document's purge status to `answer`. If `what` is set, first purges the document or lifts its purge. On
    /// failure, drops `answer`.
    pub(crate) fn purge(
        &self,
        document: DocumentName,
        what: Option<Lift>,
        answer: oneshot::Sender<Option<PurgeStatus>>,
    ) {
        let this = self.clone();
        tokio::spawn(async move {
            let record = async {
                let database = &this.connections().database;
                let Some(Lift(lift)) = what else {
                    return database.purge_record(&document).await;
                };
                let result = database.purge(&document, lift, clock::system()).await?;
                this.connections().bus.send(purged(&document));
                let id = PurgeId::of(&document);
                this.answer(Answer::Purged(document));
                if !lift {
                    let remove = Arc::clone(&this.0.purge_attachments);
                    blocking(move || Ok(remove(&[id])?)).await?;
                }
                Ok(result.record)
            };
            if let Some(record) = this.or_pause(record.await).await {
                let _ = answer.send(record.as_ref().map(PurgeStatus::in_database));
            }
        });
    }

    /// Counts and logs a failure, and then pauses, so that retries do not spin.
    async fn or_pause<T>(&self, result: Result<T, StoreError>) -> Option<T> {
        let error = match result {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        self.0.metrics.database.errors.inc();
        // Do not log each failure during an outage: the health check has already logged it.
        if self.connections().health.is_available() {
            tracing::warn!(%error, "a database request failed");
        }
        sleep(RETRY_PAUSE).await;
        None
    }

    fn answer(&self, answer: Answer) {
        self.send(Done::Database(answer));
    }

    fn send(&self, done: Done) {
        // The receiver is gone only during shutdown.
        let _ = self.0.done.send(done);
    }
}

/// Returns the notification that makes relays reread a document after it was purged or its purge was lifted.
pub(crate) fn purged(document: &DocumentName) -> Broadcast {
    Broadcast::Changed {
        document: document.clone(),
        head: u64::MAX,
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let result = spawn_blocking(work).await;
    result.map_err(|error| StoreError::Engine(error.to_string()))?
}
