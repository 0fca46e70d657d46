//! The task that owns the sync state machine (`Node`). It feeds the node one event at a time, and executes the
//! resulting outputs before the next event.

mod access;
mod copies;
mod judge;
mod listings;
mod shared;
mod sizes;
#[cfg(feature = "simulation")]
pub(crate) mod stepping;
mod writes;

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_net::connection::{BufferBudget, Event, SendQueues};
use driftwood_store::StoreError;
use driftwood_sync::{
    Capacity, DocumentName, ErrorCode, Event as NodeEvent, Input, Level, LinkKind, Node, Output,
    deletion,
};
use futures_util::future::Either;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use self::judge::Judge;
pub(crate) use self::shared::Shared;
use self::shared::Waiting;
use self::sizes::SizeQueries;
use super::catalog_queue::{CatalogQueue, FieldsQuestion, Search};
use super::committer::{Committer, Done, Extra, Task, Trial};
use super::due::Due;
use super::edits::Edits;
use super::handle::Request;
use super::pending::PendingCommits;
use super::purge_status::{Lift, PeerStates, PurgeStatus};
use crate::access::{Resource, Sessions};
use crate::builds::Builds;
use crate::builds::first_download::{QUICK_BYTES_MAX, may_be_new};
use crate::telemetry::metrics::{Metrics, ReplicationLag, Report};
use crate::telemetry::traces::OpenSpans;

const LAST_BROADCAST_TIME: Duration = Duration::from_secs(1);

/// The number of entries that the reused buffer of `Node` outputs keeps allocated between events.
const OUTPUTS_KEPT: usize = 1024;

/// Where a relay keeps its documents.
pub(crate) enum Storage {
    Own(Committer),
    Shared(Box<Shared>),
}

impl Storage {
    fn shared(&mut self) -> Option<&mut Shared> {
        match self {
            Self::Own(_) => None,
            Self::Shared(shared) => Some(shared),
        }
    }

    /// Closes the storage. With a local store, waits for its threads to exit. With a shared database, notifies the
    /// other relays of the last commits.
    pub(crate) async fn close(self) {
        match self {
            Self::Own(committer) => {
                if tokio::task::spawn_blocking(|| committer.join())
                    .await
                    .is_err()
                {
                    tracing::error!("storage threads did not shut down cleanly");
                }
            }
            Self::Shared(shared) => {
                // If this fails, the other relays find the commits at their next poll.
                let _ = timeout(
                    LAST_BROADCAST_TIME,
                    shared.executor.connections().bus.flush(),
                )
                .await;
            }
        }
    }
}

/// The memory budgets that the sync state machine (`Node`) does not enforce itself.
pub(crate) struct Budgets {
    pub(crate) builds: Arc<Builds>,
    pub(crate) buffers: BufferBudget,
    /// Reading from connections pauses while this many bytes wait for the store.
    pub(crate) unstored_bytes: usize,
}

/// The sync state machine (`Node`) with its connections and its store.
pub(crate) struct EventLoop {
    node: Node,
    links: SendQueues,
    storage: Storage,
    budgets: Budgets,
    /// The logins of all connections; `None` when authentication is off.
    sessions: Option<Sessions>,
    /// `None` without `--rules`.
    judge: Option<Box<Judge>>,
    metrics: Arc<Metrics>,
    unreplicated: ReplicationLag,
    open_spans: OpenSpans,
    commits: PendingCommits,
    sizes: SizeQueries,
    catalog: Arc<CatalogQueue>,
    due: Arc<Due>,
    /// The queue of the history task; `None` without `--history`.
    edits: Option<Arc<Edits>>,
    peer_states: PeerStates,
    unstored_bytes: usize,
    /// A buffer for the node's outputs, reused between events.
    outputs: Vec<Output>,
}

impl EventLoop {
    pub(crate) fn new(
        mut node: Node,
        storage: Storage,
        budgets: Budgets,
        sessions: Option<Sessions>,
        metrics: Arc<Metrics>,
        (catalog, due): (Arc<CatalogQueue>, Arc<Due>),
        peer_states: PeerStates,
    ) -> Self {
        if node.capacity().is_none() {
            node.set_capacity(Capacity::default());
        }
        node.check_anchors();
        Self {
            node,
            links: SendQueues::default(),
            storage,
            budgets,
            sessions,
            judge: None,
            open_spans: OpenSpans::new(metrics.traces().clone()),
            metrics,
            unreplicated: ReplicationLag::default(),
            commits: PendingCommits::default(),
            sizes: SizeQueries::default(),
            catalog,
            due,
            edits: None,
            peer_states,
            unstored_bytes: 0,
            outputs: Vec::new(),
        }
    }

    /// Starts recording authors, and reporting edits to the history task.
    pub(crate) fn keep_history(&mut self, edits: &Arc<Edits>) {
        let prefixes = edits.prefixes();
        self.edits = (!prefixes.is_empty()).then(|| Arc::clone(edits));
        self.node.record_authors(prefixes);
    }

    /// Starts counting replication lag, even if the configured peers never connect.
    pub(crate) fn expect_relays(&mut self) {
        self.unreplicated.expect_relays();
    }

    /// Serves until the store fails, and returns its error. Cancel safe.
    pub(crate) async fn run(
        &mut self,
        events: &mut mpsc::Receiver<Event>,
        mut requests: mpsc::Receiver<Request>,
        done: &mut mpsc::UnboundedReceiver<Done>,
    ) -> StoreError {
        let mut tick = pin!(sleep_until(Instant::now()));
        let mut armed = None;
        loop {
            self.judge_writes();
            self.pump();
            let has_room = self.unstored_bytes() < self.budgets.unstored_bytes;
            let deadline = self.node.next_deadline();
            if let Some(at) = deadline.filter(|_| deadline != armed) {
                tick.as_mut()
                    .reset(Instant::now() + (at - driftwood_net::clock::now()));
            }
            armed = deadline;
            let result = tokio::select! {
                biased;
                Some(done) = done.recv() => self.stored(done),
                () = &mut tick, if armed.is_some() => {
                    armed = None;
                    self.handle(Input::Tick);
                    Ok(())
                }
                Some(update) = async { self.sessions.as_mut()?.next().await } => {
                    self.update_access(|sessions, node| sessions.apply(node, update));
                    Ok(())
                }
                Some(events) = async { self.storage.shared()?.next_broadcasts().await } => {
                    self.on_broadcasts(events);
                    Ok(())
                }
                Some(next) = receive(events, &mut requests), if has_room => {
                    match next {
                        Either::Left(event) => self.on_link_event(event),
                        Either::Right(request) => self.on_request(request),
                    }
                    Ok(())
                }
            };
            if let Err(broken) = result {
                return broken;
            }
        }
    }

    /// Closes the task queue. Queued tasks still complete.
    pub(crate) fn finish(&mut self) {
        if let Storage::Own(committer) = &mut self.storage {
            committer.finish();
        }
    }

    /// Handles the remaining storage results at shutdown, until the store's threads exit or the shared database has
    /// committed every accepted delta.
    pub(crate) async fn settle(
        &mut self,
        done: &mut mpsc::UnboundedReceiver<Done>,
    ) -> Result<(), StoreError> {
        while self.storage.shared().is_none() || self.node.queued_bytes() > 0 {
            self.pump();
            let Some(done) = done.recv().await else {
                break;
            };
            self.stored(done)?;
        }
        Ok(())
    }

    pub(crate) fn into_storage(self) -> Storage {
        self.storage
    }

    fn pump(&mut self) {
        if let Some(shared) = self.storage.shared() {
            shared.pump(&mut self.node, &self.due);
        }
    }

    fn unstored_bytes(&self) -> usize {
        self.unstored_bytes + self.node.queued_bytes()
    }

    /// Passes a task to the store. With a shared database, the only tasks are reads, size checks of writes (`Task::Try`) and verdicts.
    fn ask(&mut self, task: Task) {
        match (&mut self.storage, task) {
            (Storage::Own(committer), task) => committer.ask(task),
            (
                Storage::Shared(shared),
                Task::Load {
                    link,
                    document,
                    since,
                    extra,
                },
            ) => {
                let upto = self.node.saved(&document, Level::Relay);
                shared.executor.load((link, document), (since, upto), extra);
            }
            (Storage::Shared(shared), Task::Fetch { link, documents }) => {
                shared.executor.fetch(link, documents);
            }
            (Storage::Shared(shared), Task::Try(trial)) => {
                shared.refresh(
                    &mut self.node,
                    &trial.document.clone(),
                    Waiting::Trial(trial),
                );
            }
            (Storage::Shared(shared), Task::Judge(job)) if job.question.is_some() => {
                shared.executor.judge(job);
            }
            (Storage::Shared(shared), Task::Judge(job)) => {
                shared.refresh(&mut self.node, &job.document.clone(), Waiting::Judge(job));
            }
            (Storage::Shared(_), _) => unreachable!("writes to a shared database do not use Task"),
        }
    }

    fn on_request(&mut self, request: Request) {
        // Send errors are ignored: they mean that the requester has stopped waiting. If a request is dropped unanswered,
        // the requester gets `None`.
        match (self.storage.shared(), request) {
            (_, Request::Report { answer }) => drop(answer.send(self.report())),
            (_, Request::Rules(rules)) => self.set_rules(rules),
            (_, Request::Fields(answers)) => self.on_fields(answers),
            (_, Request::Changed(link, ticket, names)) => self.on_changed(link, ticket, names),
            (_, Request::WithNode(call)) | (None, Request::WithDocument { call, .. }) => {
                call(&mut self.node);
            }
            (None, Request::Resized(document)) => self.query_sizes(vec![document], None),
            (Some(_), Request::Resized(_)) => {}
            (None, Request::Commit { commit, answer }) => self.commit(commit, answer, None),
            (
                None,
                Request::Purge {
                    document,
                    what,
                    answer,
                },
            ) => drop(answer.send(self.purge(&document, what))),
            (Some(shared), _) if !shared.is_available() => {}
            (Some(shared), Request::WithDocument { document, call }) => {
                shared.refresh(&mut self.node, &document, Waiting::Call(call));
            }
            (Some(shared), Request::Commit { commit, answer }) => {
                let document = commit.document.clone();
                shared.refresh(&mut self.node, &document, Waiting::Commit(commit, answer));
            }
            (
                Some(shared),
                Request::Purge {
                    document,
                    what,
                    answer,
                },
            ) => shared.executor.purge(document, what, answer),
        }
    }

    fn on_link_event(&mut self, event: Event) {
        let (input, permit) = self.links.apply(event);
        match &input {
            Input::Received { link, bytes } => {
                self.metrics.received(bytes);
                self.open_spans.received(*link, bytes);
            }
            Input::Connected { link, .. } => tracing::debug!(link = link.0, "link up"),
            Input::Address { link, address } => {
                if let Some(sessions) = &mut self.sessions {
                    sessions.connected(*link, *address);
                }
            }
            Input::Disconnected { link } => {
                self.open_spans.gone(*link);
                self.catalog.forget_link(*link);
                if let Some(sessions) = &mut self.sessions {
                    sessions.disconnected(*link);
                }
                tracing::debug!(link = link.0, "link down");
            }
            _ => {}
        }
        self.handle(input);
        drop(permit);
    }

    fn stored(&mut self, done: Done) -> Result<(), StoreError> {
        match done {
            Done::Flushed {
                versions,
                bytes,
                taken,
            } => {
                self.unstored_bytes -= bytes;
                for (document, version) in versions {
                    self.committed(&document, &version);
                    let flushed = self.unreplicated.is_meshed();
                    let flushed = flushed.then(|| (document.clone(), version.clone()));
                    self.handle(Input::Flushed { document, version });
                    if let Some((document, version)) = flushed {
                        let missing = self.node.unsaved(&document, Level::Replicated, &version);
                        let metrics = &self.metrics;
                        self.unreplicated.flushed(&document, &missing, metrics);
                    }
                }
                for moment in taken {
                    self.metrics.acknowledged(moment);
                }
            }
            Done::Deleted { documents } => self.catalog.add_all(&documents),
            Done::Lost { document } => {
                self.commits.failed(&document, ErrorCode::StoreCorrupt);
                self.handle(Input::Lost { document });
            }
            Done::Failed { document, code } => {
                self.commits.failed(&document, code);
                self.query_sizes(vec![document.clone()], None);
                self.handle(Input::StoreFailed { document, code });
            }
            Done::Loaded {
                link,
                document,
                deltas,
            } => {
                self.open_spans.loaded(link, &document, &deltas);
                self.handle(Input::Loaded {
                    link,
                    document,
                    deltas,
                });
            }
            Done::Fetched { link, documents } => {
                self.outputs.extend(self.node.documents_read(
                    driftwood_net::clock::now(),
                    link,
                    documents,
                ));
                self.drain();
            }
            Done::LoadTooLarge { link, document } => {
                let now = driftwood_net::clock::now();
                self.outputs
                    .extend(self.node.load_too_large(now, link, &document));
                self.drain();
            }
            Done::Deferred(task) => self.ask(*task),
            Done::Purged { ids } => self.handle(Input::Purged { ids }),
            Done::Checkpointed { document } => self.query_sizes(vec![document], None),
            Done::Tried(trial) => self.update_sizes(trial),
            Done::Judged(judged) => self.on_judged(*judged),
            Done::Database(answer) => self.on_database(answer),
            Done::Sizes { sizes, trial } => {
                for (document, bytes) in sizes {
                    self.sizes.answered(&mut self.node, document, bytes);
                }
                if let Some(trial) = trial {
                    self.finish_trial(*trial);
                }
            }
            Done::Broken(error) => return Err(error),
        }
        Ok(())
    }

    /// Reports durable changes to the tasks that wait for them.
    fn committed(&mut self, document: &DocumentName, version: &VersionVector) {
        self.commits.flushed(document, version);
        self.catalog.add(document);
        if let Some(edits) = &self.edits {
            edits.on_committed(document);
        }
        if deletion::may_change_state(version) {
            self.due.add(document);
        }
    }

    fn handle(&mut self, input: Input) {
        self.outputs
            .extend(self.node.handle(driftwood_net::clock::now(), input));
        self.drain();
    }

    /// Executes the pending outputs and events of the sync `Node`, and any further ones that they cause.
    fn drain(&mut self) {
        let mut inputs = VecDeque::new();
        let mut events = Vec::new();
        loop {
            events.extend(self.node.events());
            let mut outputs = std::mem::take(&mut self.outputs);
            for output in outputs.drain(..) {
                inputs.extend(self.execute(output));
            }
            // Refusing a login queues further outputs, so process those first.
            if !self.outputs.is_empty() {
                continue;
            }
            outputs.shrink_to(OUTPUTS_KEPT);
            self.outputs = outputs;
            let Some(input) = inputs.pop_front() else {
                break;
            };
            self.outputs
                .extend(self.node.handle(driftwood_net::clock::now(), input));
        }
        for event in events {
            self.node_event(event);
        }
        if self.node.has_callers() {
            self.due.announce_callers();
        }
    }

    fn node_event(&mut self, event: NodeEvent) {
        match event {
            NodeEvent::Measure { document, delta } => {
                let growth = self.node.held_growth(&document).unwrap_or_default();
                self.start_trial(document, delta, growth, None);
            }
            NodeEvent::AccessRequest { link, document } => {
                if let Some(sessions) = &mut self.sessions {
                    sessions.opened(&self.node, link, Resource::Document(document));
                }
            }
            NodeEvent::WorkspaceAccessRequest { link, prefix } => {
                if let Some(sessions) = &mut self.sessions {
                    sessions.opened(&self.node, link, Resource::Workspace(prefix));
                }
            }
            NodeEvent::Read { link, documents } => {
                self.ask(Task::Fetch { link, documents });
            }
            NodeEvent::ReadFields {
                link,
                ticket,
                documents,
            } => self.catalog.ask(FieldsQuestion {
                link,
                ticket,
                documents,
            }),
            NodeEvent::FindChanged {
                link,
                ticket,
                after,
                documents,
            } => self.search(Search {
                link,
                ticket,
                after,
                documents,
            }),
            NodeEvent::CheckAnchors { document, delta } => self.check_anchors(document, delta),
            NodeEvent::Notice { payload } => {
                self.update_access(|sessions, node| sessions.notice(node, &payload));
            }
            NodeEvent::Revocations { entries } => {
                self.update_access(|sessions, _| sessions.merge(&entries));
            }
            NodeEvent::NearLimit {
                document,
                code,
                used,
                limit,
            } => {
                tracing::warn!(document = document.as_str(), %code, used, limit, "document is near a limit");
            }
            NodeEvent::VersionRefused { link, mismatch } => {
                tracing::warn!(link = link.0, code = %ErrorCode::UnsupportedVersion, "{mismatch}");
            }
            event => self.shared_event(event),
        }
    }

    fn query_sizes(&mut self, documents: Vec<DocumentName>, trial: Option<Box<Trial>>) {
        for document in &documents {
            self.sizes.asked(&self.node, document);
        }
        self.ask(Task::Sizes { documents, trial });
    }

    /// Returns the document's purge status. If `what` is set, first purges the document or lifts its purge.
    fn purge(&mut self, document: &DocumentName, what: Option<Lift>) -> Option<PurgeStatus> {
        if let Some(Lift(lift)) = what {
            tracing::info!(document = document.as_str(), lift, "purge requested");
            let document = document.clone();
            self.handle(Input::Purge { document, lift });
        }
        let mark = self.node.purge_record(document)?;
        Some(PurgeStatus::of(
            &self.node,
            mark,
            &self.links,
            &self.peer_states,
        ))
    }

    /// The current gauges, for metrics and status requests.
    pub(crate) fn report(&self) -> Report {
        let links = self.node.links();
        let (relays, clients): (Vec<_>, Vec<_>) =
            links.partition(|link| link.kind == LinkKind::Mesh);
        let (backlog_bytes, congested) = self.links.backlog();
        let (near_replica_limit, near_size_limit) = self.node.documents_near_limits();
        Report {
            near_replica_limit,
            near_size_limit,
            documents: self.node.document_count(),
            clients: clients.len(),
            relays: relays.len(),
            over_quic: self.links.over_quic(),
            backlog_bytes,
            congested,
            unstored_bytes: self.unstored_bytes(),
            database: match &self.storage {
                Storage::Own(_) => None,
                Storage::Shared(shared) => Some(shared.report()),
            },
            set_aside: self.budgets.builds.set_aside.count(),
            histories_stopped: self.budgets.builds.stopped_histories.count(),
            histories_deleted: self.budgets.builds.stopped_histories.deletions(),
            history_failures: self.budgets.builds.stopped_histories.failures(),
            build_bytes: self.budgets.builds.reserved(),
            buffer_bytes: self.budgets.buffers.used(),
            gossip_lag: self.unreplicated.lag(),
        }
    }

    /// Executes an output. Returns an input that the node must receive immediately, if any.
    fn execute(&mut self, output: Output) -> Option<Input> {
        self.metrics.output(&output);
        self.open_spans.output(&output);
        match output {
            Output::Send {
                link,
                channel,
                frame,
            } => return self.links.send(link, channel, frame),
            Output::Login { link, token } => return self.login(link, &token),
            Output::Bind {
                document,
                replica,
                principal,
            } => {
                if let Some(edits) = &self.edits {
                    edits.on_bound(&document, &principal);
                }
                self.ask(Task::Bind {
                    document,
                    replica,
                    principal,
                });
            }
            Output::Mark { mark } => self.ask(Task::PurgeRecord { mark }),
            Output::Purge { ids } => {
                self.commits.purged(&ids);
                self.unreplicated.forget(&ids);
                self.judge.iter_mut().for_each(|it| it.copies.forget(&ids));
                self.ask(Task::Purge { ids });
            }
            Output::Store {
                document,
                delta,
                from,
                to,
                origin,
            } => {
                let compaction = self.compaction_after(&document, delta.len() as u64, origin);
                self.unstored_bytes += delta.len();
                self.due.search(&document, &delta);
                if let Some(judge) = &mut self.judge {
                    judge.copies.note(&document, &delta, origin.map(|_| &to));
                }
                self.ask(Task::Append {
                    document,
                    delta,
                    from,
                    to,
                    taken: std::time::Instant::now(),
                });
                if let Some(task) = compaction {
                    self.ask(task);
                }
            }
            Output::Load {
                link,
                document,
                since,
                anchors,
            } => {
                let is_reader = self.node.accepts_collected_state(link)
                    && !self.node.is_encrypted(document.as_str());
                let version = self.node.version(&document);
                let extra = match version.filter(|it| is_reader && may_be_new(&since, it)) {
                    _ if !anchors.is_empty() => Extra::Anchors(anchors),
                    Some(version) => Extra::FirstDownload {
                        wanted: version.clone(),
                        is_quick: !since.is_empty() || self.node.size(&document) <= QUICK_BYTES_MAX,
                    },
                    None => Extra::None,
                };
                self.ask(Task::Load {
                    link,
                    document,
                    since,
                    extra,
                });
            }
            Output::Disconnect { link, code, reason } => {
                tracing::info!(link = link.0, code, %reason, "disconnecting");
                self.links.close(link, code, reason);
            }
            // `NodeEvent::VersionRefused` names the outdated side.
            Output::Problem { error, .. } if error.code == ErrorCode::UnsupportedVersion => {}
            Output::Problem {
                document,
                link,
                error,
            } => {
                let document = document.as_ref().map(AsRef::<str>::as_ref);
                tracing::info!(document, link = link.map(|link| link.0), %error, "problem");
            }
            Output::Saved {
                document, version, ..
            } => {
                let metrics = &self.metrics;
                self.unreplicated.replicated(&document, &version, metrics);
            }
            // These outputs only concern clients.
            Output::Presence { .. } | Output::Synced { .. } | Output::Forked { .. } => {}
        }
        None
    }
}

/// The next link event or request, chosen fairly so that neither queue starves the other.
async fn receive(
    events: &mut mpsc::Receiver<Event>,
    requests: &mut mpsc::Receiver<Request>,
) -> Option<Either<Event, Request>> {
    tokio::select! {
        Some(event) = events.recv() => Some(Either::Left(event)),
        Some(request) = requests.recv() => Some(Either::Right(request)),
        else => None,
    }
}
