//! Drives the protocol node: feeds it inputs and executes its outputs in order.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_crdt::{Delta, Dot, ImportError, MergeError, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Input, Level, LinkId, Node, Output, Time};
use js_sys::Uint8Array;
use wasm_bindgen::JsValue;

use crate::platform::error::refusal_code;
use crate::platform::host;
use crate::runtime::client::{Client, Endpoint};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::storage::record::Kind;
use crate::storage::replica_pool::{self, Lease};

/// A peer's catch-up request; see [`Output::Load`].
pub(crate) struct Load {
    document: DocumentName,
    link: LinkId,
    since: VersionVector,
    anchors: Vec<Dot>,
    /// The answer, which waits for this version to be durable.
    answer: Option<(VersionVector, Vec<Arc<[u8]>>)>,
}

impl Load {
    pub(crate) fn is_of(&self, document: &DocumentName) -> bool {
        self.document == *document
    }
}

/// How long acknowledgements of relays wait to be stored together.
const ACKS_MS: f64 = 1_000.0;

/// The last time given to the node, and the monotonic time at that moment.
#[derive(Default)]
pub(crate) struct Clock(Cell<(f64, f64)>);

impl Clock {
    /// The node's monotonic time. After the system clock is set back, this runs an eighth slower until the two agree.
    #[allow(clippy::cast_sign_loss, reason = "it begins at 0")]
    pub(crate) fn now(&self) -> Time {
        let (last, before) = self.0.get();
        let moment = host::monotonic_ms();
        let now = (host::now_ms() as f64).max(last + (moment - before) * 0.875);
        self.0.set((now, moment));
        Time::from_millis(now as u64)
    }
}

impl Client {
    /// Feeds an input to the node and executes the outputs.
    pub(crate) fn input(&self, input: Input) {
        if let Input::Flushed { document, .. } = &input {
            self.note_written(document);
        }
        self.inputs.borrow_mut().push(input);
        self.pump();
    }

    /// As [`Self::input`], for the node's other methods. It must not be called while outputs are being executed.
    pub(crate) fn call_node(&self, call: &mut dyn FnMut(&mut Node, Time) -> Vec<Output>) {
        let outputs = call(&mut self.node.borrow_mut(), self.clock.now());
        self.pumping.set(true);
        self.dispatch(outputs);
        self.pumping.set(false);
        self.pump();
    }

    fn dispatch(&self, outputs: Vec<Output>) {
        let events: Vec<_> = self.node.borrow_mut().events().collect();
        for event in events {
            self.node_event(event);
        }
        for output in outputs {
            self.execute(output);
        }
    }

    fn pump(&self) {
        if self.pumping.replace(true) {
            // A re-entrant call. The outer loop handles this input after the current outputs.
            return;
        }
        loop {
            let inputs = self.inputs.take();
            if inputs.is_empty() {
                break;
            }
            for input in inputs {
                let outputs: Vec<Output> = self
                    .node
                    .borrow_mut()
                    .handle(self.clock.now(), input)
                    .collect();
                self.dispatch(outputs);
            }
        }
        self.pumping.set(false);
        if let Some(tabs) = &*self.tabs.borrow() {
            tabs.flush();
        }
        if let Some(store) = self.store() {
            if self.suspended.get() && store.failure().is_none() {
                // A closing page may never run another task.
                store.commit_now();
            } else {
                store.commit();
            }
        }
        self.set_timer();
        self.publish_connectivity();
        self.wake();
    }

    fn set_timer(&self) {
        let next = self.node.borrow().next_deadline();
        if next == self.deadline.get() {
            return;
        }
        self.deadline.set(next);
        match next {
            Some(next) => {
                let left = next
                    .as_millis()
                    .saturating_sub(self.clock.now().as_millis());
                self.timer.set(left as f64);
            }
            None => self.timer.cancel(),
        }
    }

    /// Submits a local delta to be stored and then sent.
    pub(crate) fn submit(&self, document: &DocumentName, delta: &Delta) {
        if delta.is_empty() {
            return;
        }
        self.submit_encoded(document, delta.encode().into());
    }

    /// As [`Self::submit`], for an encoded delta.
    pub(crate) fn submit_encoded(&self, document: &DocumentName, delta: Arc<[u8]>) {
        self.send_early(document, &delta);
        self.input(Input::Local {
            document: document.clone(),
            delta,
        });
        if self.suspended.get() {
            self.hand_over_to_tabs(document);
        }
    }

    /// Whether a local delta need not be encoded, because there is no store and no link.
    pub(crate) fn can_skip_encoding(&self, document: &Document) -> bool {
        !document.persistent.get() && self.links.borrow().is_empty()
    }

    /// Reports the version of such a document to the node. Peers that connect later request the changes.
    pub(crate) fn advance_version(&self, document: &Document) {
        let version = document.doc.borrow().version().clone();
        document.saved.borrow_mut().queued.merge(&version);
        document.mark_unsent(&version);
        document.emit(Event::Status);
        let document = document.name.clone();
        self.input(Input::Flushed { document, version });
    }

    fn execute(&self, output: Output) {
        match output {
            Output::Send { link, frame, .. } => self.send(link, &frame),
            Output::Store {
                document,
                delta,
                from,
                to,
                origin,
            } => {
                self.store_delta(&document, &delta, &from, &to, origin);
            }
            Output::Load {
                link,
                document,
                since,
                anchors,
            } => {
                self.loads.borrow_mut().push(Load {
                    document,
                    link,
                    since,
                    anchors,
                    answer: None,
                });
                self.answer_loads();
            }
            Output::Disconnect { link, code, reason } => self.disconnect(link, code, reason),
            Output::Saved {
                document,
                level,
                version,
            } => self.saved(&document, level, &version),
            Output::Presence {
                document,
                peer,
                state,
            } => {
                if let Some(document) = self.document(&document) {
                    let state =
                        state.map_or(JsValue::UNDEFINED, |state| Uint8Array::from(&*state).into());
                    document.emit(Event::Presence(peer.to_string(), state));
                }
            }
            Output::Synced { document, link } => {
                let from_relay = matches!(self.links.borrow().get(&link), Some(Endpoint::Relay(_)));
                if let Some(document) = self.document(&document) {
                    if from_relay {
                        document.sync.borrow_mut().is_loaded = true;
                        document.forget_damaged();
                        self.verify_leased_id(&document);
                    }
                    document.emit(Event::Status);
                }
            }
            Output::Forked { document, replica } => {
                if let Some(document) = self.document(&document) {
                    self.switch_to_private_id(&document);
                    self.retire(document.salted(replica));
                }
            }
            // Only relays produce these outputs.
            Output::Login { .. }
            | Output::Bind { .. }
            | Output::Mark { .. }
            | Output::Purge { .. } => {}
            Output::Problem {
                document,
                link,
                error,
            } => self.problem(document, link, error),
        }
    }

    pub(crate) fn document(&self, name: &DocumentName) -> Option<Rc<Document>> {
        self.documents.borrow().get(name).cloned()
    }

    /// Stores a delta, after merging it if it came from a peer.
    fn store_delta(
        &self,
        name: &DocumentName,
        bytes: &[u8],
        from: &VersionVector,
        to: &VersionVector,
        origin: Option<LinkId>,
    ) {
        let Some(document) = self.document(name) else {
            return;
        };
        // A local change is in the document already.
        if origin.is_some() && !document.merge_keystroke(bytes) {
            if let Err((code, anchors)) = document.merge_bytes(bytes).map_err(refusal) {
                let version = document.saved.borrow().queued.clone();
                let document = name.clone();
                self.input(Input::Refused {
                    document,
                    link: origin,
                    code,
                    version,
                    anchors,
                });
                return;
            }
        }
        document.saved.borrow_mut().queued.merge(to);
        document.emit(Event::Status);
        if document.persistent.get() {
            document.put(Kind::Delta, from, to, bytes);
        }
        if origin.and_then(|link| self.socket_of(link)).is_none() {
            document.mark_unsent(to);
            match origin {
                Some(_) => self.defer(&document, from, to),
                // A local change must not wait behind a sibling's.
                None => self.release_deferred(&document),
            }
        }
        if self.sends_unstored(&document) {
            self.allow_sending(&document, to);
        }
    }

    /// Whether changes are sent without being stored: there is no store, or it is failing and no dot can be reused.
    pub(crate) fn sends_unstored(&self, document: &Document) -> bool {
        let fails = self.store().is_none_or(|store| store.failure().is_some());
        !document.persistent.get() || fails && self.has_retired_all()
    }

    /// Whether no later session can use an ID under which this tab holds unstored changes.
    fn has_retired_all(&self) -> bool {
        let lease = self.lease.borrow();
        lease.as_ref().is_some_and(Lease::is_for_session) && self.guarded_ids().is_empty()
    }

    /// Handles a version that the store has made durable.
    pub(crate) fn flushed(&self, name: &DocumentName, version: &VersionVector) {
        let Some(document) = self.document(name) else {
            // A background document can close before the changes that it received are stored.
            return self.note_written(name);
        };
        let mut version = version.clone();
        {
            let doc = document.doc.borrow();
            if !doc.version().includes(&version) {
                // It was closed when this could not be stored, and opened again without it.
                let held =
                    |(replica, seq): (_, u64)| (replica, seq.min(doc.version().get(replica)));
                version = version.iter().map(held).collect();
                Self::spawn_merge_stored(document.clone());
            }
        }
        document.saved.borrow_mut().local.merge(&version);
        document.emit(Event::Status);
        self.allow_sending(&document, &version);
        self.answer_loads();
        document.schedule_compaction();
    }

    /// Answers catch-up requests once the answer is durable. Otherwise the next holder of the replica ID could reuse
    /// dots that were already sent. The answer is fixed on request, because a busy document may never be durable as a
    /// whole.
    fn answer_loads(&self) {
        let loads = self.loads.take();
        for mut load in loads {
            let is_linked = self.links.borrow().contains(&load.link);
            let Some(document) = self.document(&load.document).filter(|_| is_linked) else {
                continue;
            };
            document.commit();
            let (version, deltas) = load.answer.take().unwrap_or_else(|| {
                let doc = document.doc.borrow();
                let missing = doc.delta_with_anchors(&load.since, &load.anchors);
                let deltas = (!missing.is_empty()).then(|| missing.encode().into());
                (doc.version().clone(), deltas.into_iter().collect())
            });
            if !self.sends_unstored(&document) && !document.is_version_saved(Level::Local, &version)
            {
                load.answer = Some((version, deltas));
                self.loads.borrow_mut().push(load);
                continue;
            }
            self.input(Input::Loaded {
                link: load.link,
                document: load.document,
                deltas,
            });
        }
    }

    fn saved(&self, name: &DocumentName, level: Level, version: &VersionVector) {
        let Some(document) = self.document(name) else {
            return;
        };
        {
            let mut saved = document.saved.borrow_mut();
            match level {
                // The store has said so already; and without one nothing is saved here.
                Level::Local => return,
                Level::Relay => saved.acks.relay.merge(version),
                Level::Replicated => saved.acks.replicated.merge(version),
            }
        }
        if document.persistent.get() && !document.acks_due.replace(true) {
            self.acks.set(ACKS_MS);
        }
        document.emit(Event::Status);
    }

    /// Removes a replica ID from the pool, because it forked or the store is failing. Its changes may then be sent
    /// unstored.
    pub(crate) fn retire(&self, replica: ReplicaId) {
        let Some(database) = self.store().and_then(|store| store.database()) else {
            return;
        };
        let client = self.weak();
        host::spawn(async move {
            // If it stays in the pool, the next to use it learns the same.
            let is_out = replica_pool::retire(&database, replica).await.is_ok();
            if let Some(client) = client.upgrade().filter(|_| is_out) {
                client.retired(replica);
            }
        });
    }

    pub(crate) fn retired(&self, replica: ReplicaId) {
        match &mut *self.lease.borrow_mut() {
            Some(lease) if lease.replica == replica => lease.retired(),
            _ => self.retire_guards(replica),
        }
        if !self.has_retired_all() {
            return;
        }
        for document in self.all_documents() {
            let version = document.saved.borrow().queued.clone();
            let document = document.name.clone();
            self.input(Input::Flushed { document, version });
        }
        self.answer_loads();
    }
}

/// The error code for a refused delta, and the missing parents that it references.
fn refusal(error: ImportError) -> (ErrorCode, Vec<Dot>) {
    match error {
        ImportError::Merge(MergeError::MissingAnchors { anchors }) => {
            (ErrorCode::NeedSkeleton, anchors)
        }
        ImportError::Merge(error) => (refusal_code(&error), Vec::new()),
        _ => (ErrorCode::BadFrame, Vec::new()),
    }
}
