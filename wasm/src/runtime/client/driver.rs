//! Drives the client core: reports events to it, and executes its commands in order.

use std::cell::{Cell, Ref};
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::{Command, Core, Notice};
use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Input, Level, LinkId, Node, Time};
use js_sys::Uint8Array;
use wasm_bindgen::JsValue;

use crate::platform::host;
use crate::runtime::client::{background, Client, Endpoint};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::status::State;
use crate::storage::record::Kind;
use crate::storage::replica_pool::{self, Lease};

/// How long relay acknowledgements are collected before they are stored in one batch.
const ACKS_MS: f64 = 1_000.0;

/// A clock that never runs backwards. It holds the last time that it returned, and the host's monotonic time at that moment.
#[derive(Default)]
pub(crate) struct Clock(Cell<(f64, f64)>);

impl Clock {
    /// Returns the time for the protocol, which never decreases. After the system clock is set back, this clock runs an eighth
    /// slower until the two agree.
    #[allow(clippy::cast_sign_loss, reason = "the time is never negative")]
    pub(crate) fn now(&self) -> Time {
        let (last, before) = self.0.get();
        let moment = host::monotonic_ms();
        let now = (host::now_ms() as f64).max(last + (moment - before) * 0.875);
        self.0.set((now, moment));
        Time::from_millis(now as u64)
    }
}

impl Client {
    pub(crate) fn node(&self) -> Ref<'_, Node> {
        Ref::map(self.core.borrow(), Core::node)
    }

    /// Calls a method of the core, and executes all commands that follow.
    pub(crate) fn update<R>(&self, method: impl FnOnce(&mut Core) -> R) -> R {
        let result = method(&mut self.core.borrow_mut());
        self.pump();
        result
    }

    /// Passes an input to the protocol.
    pub(crate) fn input(&self, input: Input) {
        self.update(|core| core.handle(input));
    }

    fn pump(&self) {
        if self.pumping.replace(true) {
            // A re-entrant call. The outer loop executes the new commands after the current one.
            return;
        }
        loop {
            let now = self.clock.now();
            while let Some(command) = self.poll(now) {
                self.execute(command);
            }
            let mut core = self.core.borrow_mut();
            core.set_reachable(self.is_reachable());
            if !core.advance(now) {
                break;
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
        self.hold_for_background_work();
        self.wake();
    }

    fn poll(&self, now: Time) -> Option<Command> {
        let is_failing = self.store().is_some_and(|store| store.failure().is_some());
        let mut core = self.core.borrow_mut();
        core.set_bypasses_storage(is_failing && self.has_retired_all());
        core.poll(now)
    }

    /// Whether closed documents can sync. A client without open documents never becomes `Online`, because the relay has
    /// nothing to answer.
    fn is_reachable(&self) -> bool {
        let is_relay = |endpoint: &Endpoint| matches!(endpoint, Endpoint::Relay(_));
        self.may_reach_relay() && self.link(&is_relay).is_some()
    }

    /// Whether, in the last state reported to the documents, a relay was connected or the first attempt was still in progress.
    pub(crate) fn may_reach_relay(&self) -> bool {
        matches!(
            self.reported.get(),
            Some((State::Connecting | State::Online, _))
        ) && !self.setup.borrow().isolated
    }

    /// Keeps the connection open for background work, even without open documents.
    pub(crate) fn hold_for_background_work(&self) {
        let is_needed =
            !self.ended.get() && self.may_reach_relay() && self.core.borrow().has_background_work();
        if self.works_in_background.replace(is_needed) == is_needed {
            return;
        }
        if is_needed {
            self.retain();
        } else {
            let client = self.shared();
            host::spawn(async move { client.release() });
        }
    }

    fn set_timer(&self) {
        let next = self
            .core
            .borrow()
            .next_deadline()
            .filter(|_| !self.ended.get());
        if next == self.deadline.replace(next) {
            return;
        }
        match next {
            Some(next) => self
                .timer
                .set(next.since(self.clock.now()).as_millis() as f64),
            None => self.timer.cancel(),
        }
    }

    /// Submits an encoded local delta to be stored and then sent.
    pub(crate) fn submit(&self, document: &DocumentName, delta: Arc<[u8]>) {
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

    /// Reports the version of a document whose deltas are not encoded.
    pub(crate) fn advance_version(&self, document: &Document) {
        self.core
            .borrow_mut()
            .applied(&document.name, document.doc.borrow().version());
        document.emit(Event::Status);
        self.note_written(&document.name);
        self.pump();
    }

    fn execute(&self, command: Command) {
        match command {
            Command::Send { link, frame, .. } => self.send(link, &frame),
            Command::Disconnect { link, code, reason } => self.disconnect(link, code, reason),
            Command::Merge {
                document, delta, ..
            } => {
                let document = self
                    .document(&document)
                    .filter(|it| !it.merge_keystroke(&delta));
                if let Some(Err(error)) = document.map(|it| it.merge_bytes(&delta)) {
                    self.core.borrow_mut().refuse(error.into(), None);
                }
            }
            Command::Store {
                document,
                delta,
                from,
                to,
                is_unsent,
            } => {
                let Some(document) = self.document(&document) else {
                    return;
                };
                document.emit(Event::Status);
                if document.persistent.get() {
                    document.put(Kind::Delta, &from, &to, &delta);
                }
                if is_unsent {
                    document.put_outbox_entry();
                }
                if self.core.borrow().sends_unstored(&document.name) {
                    self.note_written(&document.name);
                }
            }
            Command::Export {
                document,
                link,
                since,
                anchors,
            } => self.export(&document, link, &since, &anchors),
            Command::ReadOutbox => background::read_outbox(self),
            Command::Load { document, goal } => background::load(self, document, goal),
            Command::Unload { document, goal } => background::unload(self, &document, goal),
            Command::RenewToken => {
                let client = self.shared();
                host::spawn(async move { client.renew_token().await });
            }
            Command::Notify(notice) => self.notify(notice),
        }
    }

    fn notify(&self, notice: Notice) {
        match notice {
            // Local durability needs no event here, because `flushed` has already reported it.
            Notice::Saved {
                level: Level::Local,
                ..
            }
            | Notice::Status(_) => {}
            Notice::Saved { document, .. } => {
                let Some(document) = self.document(&document) else {
                    return;
                };
                if document.persistent.get() && !document.acks_due.replace(true) {
                    self.acks.set(ACKS_MS);
                }
                document.emit(Event::Status);
                self.workspaces.wake();
            }
            Notice::Presence {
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
            Notice::Synced { document, link } => {
                let Some(document) = self.document(&document) else {
                    return;
                };
                if self.socket_of(link).is_some() {
                    document.forget_damaged();
                    document.verify_leased_id();
                }
                document.emit(Event::Status);
            }
            Notice::Forked { document, replica } => {
                if let Some(document) = self.document(&document) {
                    document.use_private_id();
                    self.retire(document.salted(replica));
                }
            }
            Notice::Problem {
                document,
                link,
                error,
                impact,
            } => self.problem(document, link, error, impact),
            Notice::UploadFailed(name, error) => {
                background::upload_failed(self, &name, &error.into());
            }
            Notice::DownloadFailed(name, error) => {
                self.workspaces.download_failed(&name, &error.into());
            }
            Notice::Workspace => self.workspaces.wake(),
            Notice::Event(event) => self.node_event(event),
        }
    }

    pub(crate) fn document(&self, name: &DocumentName) -> Option<Rc<Document>> {
        self.documents.borrow().get(name).cloned()
    }

    fn export(&self, name: &DocumentName, link: LinkId, since: &VersionVector, anchors: &[Dot]) {
        let Some(document) = self.document(name) else {
            return;
        };
        document.commit();
        let doc = document.doc.borrow();
        let missing = doc.delta_with_anchors(since, anchors);
        let deltas = Vec::from_iter((!missing.is_empty()).then(|| missing.encode().into()));
        self.core
            .borrow_mut()
            .exported(name, link, doc.version().clone(), deltas);
    }

    /// Whether every replica ID under which this tab holds unstored changes is unavailable to later sessions. Those changes can
    /// then be sent without being stored.
    fn has_retired_all(&self) -> bool {
        let lease = self.lease.borrow();
        lease.as_ref().is_some_and(Lease::is_for_session) && self.guarded_ids().is_empty()
    }

    /// Handles a version that the store has made durable.
    pub(crate) fn flushed(&self, name: &DocumentName, version: &VersionVector) {
        self.note_written(name);
        // A background document can close before the changes that it received are stored.
        let Some(document) = self.document(name) else {
            return;
        };
        let mut version = version.clone();
        {
            let doc = document.doc.borrow();
            if !doc.version().includes(&version) {
                // The document was closed while these changes could not be stored, and was opened again without them.
                let held =
                    |(replica, seq): (_, u64)| (replica, seq.min(doc.version().get(replica)));
                version = version.iter().map(held).collect();
                Self::spawn_merge_stored(document.clone());
            }
        }
        self.core.borrow_mut().stored(name, &version);
        document.emit(Event::Status);
        self.pump();
        document.schedule_compaction();
    }

    /// Removes a replica ID from the pool, because another writer has used it or storage is failing. Changes under that ID may
    /// then be sent without being stored.
    pub(crate) fn retire(&self, replica: ReplicaId) {
        let Some(database) = self.store().and_then(|store| store.database()) else {
            return;
        };
        let client = self.weak();
        host::spawn(async move {
            // A failure can be ignored: if the ID stays in the pool, its next holder detects the same problem.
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
        self.pump();
    }
}
