//! Starts, runs and shuts down a relay.

mod error;
mod listeners;
mod monitor;
mod peers;
pub(crate) mod rules;
pub(crate) mod setup;
mod size_review;
mod storage;
mod tcp;

use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use driftwood_net::connection::{Event, GOING_AWAY, Links};
use driftwood_net::tls::Identity;
use driftwood_net::websocket::{BATCH_SUFFIX, MULTIPLEX_SUFFIX};
use driftwood_net::{quic, random};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{Capacity, MemoryLimits, Node, NodeId, RelayId, Role};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch as signal};
use tokio::task::JoinSet;
use tokio::time::timeout;

pub use self::error::ServeError;
use self::listeners::{Listeners, local};
use self::monitor::Monitor;
use self::peers::Peers;
use self::storage::{Place, Writer};
use crate::access::{Access, Sessions};
use crate::attachments::replication::Replicator;
pub use crate::auth::KeyError;
use crate::catalog::task::ANSWERING_TASKS;
use crate::expiry::Sweeper;
use crate::http::HttpState;
use crate::http::api::Api;
use crate::http::api::attachments::AttachmentApi;
use crate::http::connection_limit::Permits;
pub use crate::http::origin::OriginError;
use crate::http::origin::Origins;
use crate::pipeline::committer::Done;
use crate::pipeline::event_loop::{Budgets, EventLoop};
use crate::pipeline::handle::{Handle, Request};
use crate::pipeline::purge_status::PeerStates;
use crate::pipeline::rollback;
use crate::pipeline::siblings::Announcement;
use crate::settings::{Config, Options};
use crate::telemetry::metrics::Metrics;
pub use crate::telemetry::otlp::OtlpError;
use crate::telemetry::otlp::{Collector, Exporter, ReportSource};
use crate::telemetry::traces::Traces;
use crate::util::file_watch::{folder_removed, watch};
use crate::webhook::Webhook;
pub use crate::webhook::WebhookError;

/// The time that connections get to close during shutdown.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

/// The time that QUIC gets to send its close packets during shutdown, and a database to learn of it.
const GOODBYE_TIME_MAX: Duration = Duration::from_millis(500);

/// The pause after a failed accept, which usually means a lack of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The interval between warnings about the connection limit.
const FULL_AGAIN: Duration = Duration::from_secs(60);

/// After start-up, connections wait up to this long for the identity provider's keys instead of being refused.
const KEY_SET_WAIT_MAX: Duration = Duration::from_secs(3);

/// A relay with bound sockets. It handles connections once [`serve`](Server::serve) is awaited.
pub struct Server {
    listeners: Listeners,
    permits: Permits,
    budgets: Budgets,
    http: HttpState,
    /// Tells connections that the relay is shutting down.
    end: signal::Sender<bool>,
    peers: Peers,
    identity: Option<Arc<Identity>>,
    events: mpsc::Receiver<Event>,
    requests: mpsc::Receiver<Request>,
    writer: Writer,
    sessions: Option<Sessions>,
    rules: Option<rules::Loaded>,
    webhook: Option<Webhook>,
    sweeper: Sweeper,
    monitor: Option<Monitor>,
    exporter: Option<Exporter>,
    #[cfg(unix)]
    admin_socket: Option<crate::admin::AdminSocket>,
    done: mpsc::UnboundedReceiver<Done>,
    node: Node,
    folder: Option<PathBuf>,
}

/// Runs a relay on the store in `config.data` until `shutdown` resolves.
///
/// # Errors
/// When it cannot start, or when the store fails.
pub async fn run(config: &Config, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
    Server::bind(config).await?.serve(shutdown).await
}

/// The value for Tokio's `max_blocking_threads` that suits the relay's memory. Without it, a burst of attachment
/// requests can start 512 threads, each with its own stack.
///
/// # Errors
/// If a size in `options` is invalid.
pub fn blocking_threads(options: &Options) -> Result<usize, ServeError> {
    Ok(setup::memory(options)?.blocking_threads())
}

/// The memory that the relay may use, in bytes: `--memory` or its default.
///
/// # Errors
/// If a memory or size setting is invalid.
pub fn memory_bytes(options: &Options) -> Result<u64, ServeError> {
    Ok(setup::memory(options)?.total)
}

impl Server {
    /// Opens the store in `config.data` and binds the sockets.
    ///
    /// # Errors
    /// When the store cannot be opened, the address is taken or a peer's address is malformed.
    pub async fn bind(config: &Config) -> Result<Self, ServeError> {
        Self::bind_with_options(config, &Options::default(), None).await
    }

    /// Like [`bind`](Self::bind), with further settings. If `store` is given, the relay has no data folder, as with
    /// [`bind_with`](Self::bind_with). Otherwise [`Options::database_url`], if set, replaces the data folder.
    ///
    /// # Errors
    /// In the same cases as [`bind`](Self::bind), and when an option is invalid.
    pub async fn bind_with_options(
        config: &Config,
        options: &Options,
        store: Option<Arc<dyn Store>>,
    ) -> Result<Self, ServeError> {
        for line in setup::describe_periods(options)? {
            tracing::info!("{line}");
        }
        if let Some(store) = store {
            let place = Place::Store(store, None);
            return Self::bind_as(config, options, place, RelayId(random())).await;
        }
        if let Some(url) = &options.database_url {
            setup::check_shared(config)?;
            return Self::bind_as(config, options, Place::Database(url), RelayId(random())).await;
        }
        let (data, kind) = (config.data.clone(), config.store);
        let store = tokio::task::spawn_blocking(move || driftwood_store::open(&data, kind))
            .await
            .map_err(|_panic| ServeError::Opening)??;
        let store: Arc<dyn Store> = store.into();
        let relay = driftwood_store::relay_id(&config.data);
        let relay = relay.map_err(|error| StoreError::Io(error).in_folder(&config.data))?;
        let place = Place::Store(Arc::clone(&store), Some(&config.data));
        let server = Self::bind_as(config, options, place, relay).await?;
        #[cfg(unix)]
        let server = Self {
            admin_socket: server.http.attachments.as_ref().and_then(|api| {
                let files = api.replicator.attachments.store.clone();
                crate::admin::AdminSocket::open(
                    &config.data,
                    store,
                    files,
                    server.http.handle.clone(),
                    Arc::clone(&server.budgets.builds),
                )
            }),
            ..server
        };
        Ok(server)
    }

    /// Like [`bind`](Self::bind), with the caller's store. The relay then has no data folder, and therefore no
    /// attachments, admin socket or persistent revocations.
    ///
    /// # Errors
    /// When the store cannot be read, the address is taken or a peer's address is malformed.
    pub async fn bind_with(config: &Config, store: Arc<dyn Store>) -> Result<Self, ServeError> {
        Self::bind_with_options(config, &Options::default(), Some(store)).await
    }

    async fn bind_as(
        config: &Config,
        options: &Options,
        place: Place<'_>,
        relay: RelayId,
    ) -> Result<Self, ServeError> {
        let data = place.folder();
        let peers = Peers::new(config)?;
        let origins = Arc::new(Origins::new(&config.allow_origins)?);
        let proxies = Arc::new(setup::proxies(options)?);
        let retention = setup::retention(options)?;
        let history = peers.history(options, relay)?;
        let outbound = setup::outbound(options)?;
        let sessions = setup::sessions(config, options, &outbound, data)?;
        let rules = rules::Loaded::read(options, sessions.is_some())?;
        let collector = setup::collector(config, options)?;
        let has_traces = collector.as_ref().is_some_and(Collector::wants_traces);
        let traces = has_traces.then(Traces::enabled).unwrap_or_default();
        let metrics = Arc::new(Metrics::traced(traces.clone()));
        let (token, identity) = (peers.token()?, setup::identity(config)?);
        let webhook = setup::webhook(config, &outbound)?;
        let listeners = listen(config, options, identity.as_ref(), sessions.is_some()).await?;

        let settings = node_settings(config, options, relay, token, sessions.is_some());
        let (mut links, events) = Links::new(settings.limits.clone());
        links.on_close(move |link, kind, transport, ended| {
            traces.connection(link, kind, transport, ended);
        });
        let memory = setup::memory(options)?;
        let buffers = memory.buffers(sessions.is_some());
        links.limit_buffers(buffers.clone());
        let (handle, requests) = Handle::new(matches!(place, Place::Database(_)));
        let report = report_source(handle.clone());
        let exporter = collector.map(|it| Exporter::new(it, relay, Arc::clone(&metrics), report));
        let (mut node, encrypted) = (Node::new(settings), setup::encrypted_names(options)?);
        encrypted.apply_to(&mut node);
        let capacity = setup::capacity(options)?;
        let document_bytes = capacity.document_bytes();
        limit_node(&mut node, options, capacity, memory.limits);
        let access = sessions.as_ref().map(|it| Arc::clone(&it.access));
        // The future is boxed. Otherwise its deeply nested type would exceed rustc's recursion limit in programs that
        // embed the relay.
        let opened = Box::pin(place.open(options, &mut node, access.as_deref())).await?;
        peers::recall(data, config, &mut node);
        let budgets = opened.budgets(data, &memory, buffers).await?;
        let history = opened
            .history(data, &budgets.builds, history, document_bytes)
            .await?;
        let api = Api::new(opened.store(), document_bytes, &budgets, history.clone());
        let attachments = setup::attachments(options, data, &opened, &mut node, &handle, &metrics);
        let attachments = Box::pin(attachments).await?;
        let parts = opened.expiry(data, &budgets.builds, history).await?;
        let monitor = opened.monitor(data, &metrics, Announcement::new(relay, options));
        let (users, has_webhook) = ((&mut node, &budgets, &handle), webhook.is_some());
        let catalog = opened.catalog(data, options, users, has_webhook).await?;
        let files = attachments.clone();
        let purged = (files.clone(), Arc::clone(&catalog));
        let (writer, done) = Box::pin(opened.start(options, &parts, &metrics, purged)).await?;
        let sweeper = Sweeper::new(parts, retention, handle.clone(), files, &metrics);
        tracing::info!(address = %listeners.address, %relay, documents = node.document_count(), peers = config.peers.len(), memory_mib = memory.total >> 20, "listening");
        let attachments =
            attachments.map(|it| Replicator::new(it, access.clone(), config.peer_token.clone()));
        let (end, ending) = signal::channel(false);
        let http = HttpState {
            links,
            handle,
            origins,
            proxies,
            encrypted: Arc::new(encrypted),
            has_rules: rules.is_some(),
            allow_anyone: config.insecure_allow_anyone,
            access,
            metrics,
            api: Arc::new(api),
            catalog,
            attachments: attachments.map(|it| Arc::new(AttachmentApi::new(Arc::new(it)))),
            acceptor: identity.as_ref().map(Identity::acceptor),
            ending,
            interrupter: Arc::default(),
        };
        Ok(Self {
            listeners,
            permits: Permits::new(memory.http_connections()),
            budgets,
            http,
            end,
            peers,
            identity,
            events,
            requests,
            writer,
            sessions,
            rules,
            webhook,
            sweeper,
            monitor,
            exporter,
            #[cfg(unix)]
            admin_socket: None,
            done,
            node,
            folder: data.map(Path::to_owned),
        })
    }

    /// Whether the relay serves TLS.
    pub fn is_secure(&self) -> bool {
        self.identity.is_some()
    }

    /// The bound TCP address.
    pub fn address(&self) -> SocketAddr {
        self.listeners.address
    }

    /// The bound UDP address, if QUIC is enabled.
    pub fn quic_address(&self) -> Option<SocketAddr> {
        self.listeners.quic.as_ref().and_then(local)
    }

    /// Serves until `shutdown` resolves. It then makes received changes durable, flushes each connection and closes
    /// it with code 1001.
    ///
    /// # Errors
    /// If the store fails. Only durable changes have been acknowledged.
    pub async fn serve(self, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
        // The future has over 16 KB, which would otherwise be part of each caller's.
        Box::pin(self.serve_until(shutdown)).await
    }

    async fn serve_until(self, shutdown: impl Future<Output = ()>) -> Result<(), ServeError> {
        let (stop_dialling, stopped) = signal::channel(None);
        let (http, end) = (self.http, self.end);
        let peer_states = PeerStates::default();
        let catalog = Arc::clone(&http.catalog);
        let mut tasks = JoinSet::new();
        let mut event_loop = EventLoop::new(
            self.node,
            self.writer.into_storage(&mut tasks),
            self.budgets,
            self.sessions,
            Arc::clone(&http.metrics),
            (Arc::clone(&catalog.queue), Arc::clone(&http.handle.due)),
            peer_states.clone(),
        );
        if !self.peers.is_empty() {
            event_loop.expect_relays();
        }
        if let Some(loaded) = self.rules {
            event_loop.set_rules(Arc::clone(&loaded.rules));
            tasks.spawn(loaded.follow(http.handle.clone()));
        }
        event_loop.keep_history(&http.api.history.edits);
        if !http.api.history.settings.prefixes.is_empty() {
            tasks.spawn(Arc::clone(&http.api.history).run(http.handle.clone()));
        }
        let (mut events, mut done) = (self.events, self.done);

        let store = http.api.store();
        tasks.spawn(size_review::run(
            http.handle.clone(),
            Arc::clone(&store),
            http.api.builds(),
        ));
        let goodbyes = self.listeners.quic.clone();
        if let Some(endpoint) = self.listeners.quic {
            let ending = http.ending.clone();
            tasks.spawn(quic::accept(endpoint, http.links.clone(), ending));
        }
        #[cfg(unix)]
        if let Some(admin_socket) = self.admin_socket {
            tasks.spawn(admin_socket.serve());
        }
        follow_catalog(&mut tasks, &http, self.webhook);
        // The exporter outlives the other tasks, so that it can report the shutdown.
        let exporter = self.exporter.map(Exporter::start);
        let replicator = http.attachments.as_ref().map(|api| &api.replicator);
        if let Some(replicator) = replicator {
            tasks.spawn(Arc::clone(&replicator.attachments).sweep());
        }
        self.peers
            .connect(&mut tasks, &http.links, replicator, &peer_states, &stopped);
        // The peers must be registered first.
        tasks.spawn(self.sweeper.waiting_for(peer_states).run());
        let withdrawal = self.monitor.as_ref().and_then(Monitor::withdrawal);
        if let Some(monitor) = self.monitor {
            tasks.spawn(monitor.run());
        }
        follow_keys(&mut tasks, http.access.clone(), self.identity);
        // From here on, only listeners and connections hold senders of the event channel, so it closes once they have all
        // ended.
        tasks.spawn(accept(self.listeners.listener, self.permits, http));

        let served = tokio::select! {
            broken = event_loop.run(&mut events, self.requests, &mut done) => Err(broken),
            gone = folder_removed(&*store) => Err(gone),
            () = shutdown => Ok(()),
        };
        let served = served.map_err(|broken| log_fatal(&*store, broken));
        tracing::info!("closing connections");
        event_loop.finish();
        let drained = async {
            if served.is_ok() {
                // Acknowledge the changes that were already received.
                event_loop.settle(&mut done).await?;
            }
            let _ = end.send(true);
            let _ = stop_dialling.send(Some(GOING_AWAY));
            while events.recv().await.is_some() {}
            Ok(())
        };
        let drained = timeout(DRAIN_TIME_MAX, drained).await.unwrap_or(Ok(()));
        tasks.shutdown().await;
        let _ = timeout(GOODBYE_TIME_MAX, catalog.finish()).await;
        if let Some(withdraw) = withdrawal {
            let _ = timeout(GOODBYE_TIME_MAX, tokio::task::spawn_blocking(withdraw)).await;
        }
        if let Some(exporter) = exporter {
            exporter.finish(event_loop.report()).await;
        }
        if let Some(endpoint) = goodbyes {
            let _ = timeout(GOODBYE_TIME_MAX, endpoint.wait_idle()).await;
        }
        if let Some(folder) = self.folder.filter(|_| served.is_ok()) {
            // Refresh the folder's `identity` file. A copy of the folder that was made while the relay ran then has an
            // outdated file, so restoring that copy is detected as a rollback.
            let _already_logged = rollback::check_folder(&folder);
            crate::pipeline::runs::end(&folder);
        }
        // Drop this reference first. Closing the store blocks, so the last reference must be dropped on one of the
        // store's threads.
        drop(store);
        event_loop.into_storage().close().await;
        served.and(drained).map_err(ServeError::Store)
    }
}

/// Binds the sockets, and checks the settings that depend on whether authentication is on.
async fn listen(
    config: &Config,
    options: &Options,
    identity: Option<&Arc<Identity>>,
    has_tokens: bool,
) -> Result<Listeners, ServeError> {
    if has_tokens {
        setup::check_peer_token(config, options)?;
    }
    let listeners = Listeners::open(config, identity).await?;
    if !has_tokens {
        check_exposure(config, &listeners)?;
    }
    Ok(listeners)
}

/// Without authentication, a non-loopback address needs `--insecure-allow-anyone`.
fn check_exposure(config: &Config, listeners: &Listeners) -> Result<(), ServeError> {
    let addresses = [
        Some(listeners.address),
        listeners.quic.as_ref().and_then(local),
    ];
    for address in addresses
        .into_iter()
        .flatten()
        .filter(|it| !it.ip().is_loopback())
    {
        if !config.insecure_allow_anyone {
            return Err(ServeError::Open { address });
        }
        tracing::warn!(%address, "authentication is off: anyone who can connect has full access");
    }
    Ok(())
}

fn report_source(handle: Handle) -> ReportSource {
    Box::new(move || {
        let handle = handle.clone();
        Box::pin(async move { handle.report().await })
    })
}

/// Keeps the catalog up to date, and starts its readers.
fn follow_catalog(tasks: &mut JoinSet<()>, http: &HttpState, webhook: Option<Webhook>) {
    let catalog = || Arc::clone(&http.catalog);
    tasks.spawn(catalog().serve_cursors(http.handle.clone(), http.catalog.subscribe()));
    tasks.spawn(catalog().follow_changes());
    for _ in 0..ANSWERING_TASKS {
        tasks.spawn(catalog().answer_questions(http.handle.clone()));
    }
    if let Some(webhook) = webhook {
        tasks.spawn(webhook.run(catalog(), Arc::clone(&http.metrics)));
    }
}

/// Reloads token keys, shared revocations and the certificate when they change.
fn follow_keys(
    tasks: &mut JoinSet<()>,
    access: Option<Arc<Access>>,
    identity: Option<Arc<Identity>>,
) {
    if let Some(access) = access {
        tasks.spawn(Arc::clone(&access).follow_database());
        tasks.spawn(access.follow_keys());
    }
    if let Some(identity) = identity {
        let files = identity.files();
        tasks.spawn(watch(files, async move || identity.reload()));
    }
}

/// Accepts connections until shutdown. At the connection limit, new ones wait in the listen backlog.
async fn accept(listener: TcpListener, permits: Permits, state: HttpState) {
    let mut ending = state.ending.clone();
    if let Some(set) = state.access.as_ref().and_then(|it| it.keys.published()) {
        let _ = timeout(KEY_SET_WAIT_MAX, set.first_attempt()).await;
    }
    let routes = state.routes();
    let mut said: Option<Instant> = None;
    loop {
        if let Some(remedy) = permits.remedy()
            && said.is_none_or(|at| at.elapsed() > FULL_AGAIN)
        {
            tracing::warn!("connection limit reached; {remedy}");
            said = Some(Instant::now());
        }
        let next = async {
            let permits = permits.acquire().await;
            listener.accept().await.map(|it| (it, permits))
        };
        let accepted = tokio::select! {
            accepted = next => accepted,
            _ = ending.wait_for(|ending| *ending) => return,
        };
        match accepted {
            Ok(((stream, address), permit)) => {
                tokio::spawn(
                    state
                        .clone()
                        .serve(routes.clone(), stream, permit, address.ip()),
                );
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn log_fatal(store: &dyn Store, broken: StoreError) -> StoreError {
    // If the data folder was deleted, report that instead: it is the root cause of any other store error.
    let error = store.check_place().err().unwrap_or(broken);
    tracing::error!(%error, "fatal storage error; no further writes are acknowledged");
    error
}

fn limit_node(node: &mut Node, options: &Options, capacity: Capacity, memory: MemoryLimits) {
    node.set_capacity(capacity);
    node.set_memory_limits(memory);
    if options.authorize_url.is_some() {
        node.defer_opens();
    }
}

fn node_settings(
    config: &Config,
    options: &Options,
    relay: RelayId,
    token: Option<Vec<u8>>,
    guarded: bool,
) -> driftwood_sync::Config {
    let mut limits = config.rates.limits();
    if options.test_no_peer_poll {
        // No test runs until the hourly reconciliation.
        limits.audit_time = limits.survey_time;
    }
    driftwood_sync::Config {
        token,
        guarded,
        secret: [random(), random()],
        relay,
        limits,
        agent: format!(
            "driftwood-relay/{}{BATCH_SUFFIX}{MULTIPLEX_SUFFIX}",
            env!("CARGO_PKG_VERSION")
        ),
        ..driftwood_sync::Config::new(Role::Relay, NodeId(random()))
    }
}
