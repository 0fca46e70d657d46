//! Runs the protocol node for the open documents.
//!
//! The node requires that all of its outputs are executed before its next call. Calls are therefore queued, and a shell
//! may report events while it executes a command.

mod deferral;
mod discarded;
mod late_references;
mod outputs;
mod sending;
mod withdrawal;

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{Dot, ReplicaId, VersionVector};
use driftwood_sync::encryption::Cipher;
use driftwood_sync::{
    Config, DocumentName, DocumentUpload, ErrorCode, Event, Input, Interest, LinkId, LinkKind,
    Listing, Liveness, Node, Output, Time,
};

use self::deferral::Deferred;
use self::outputs::Arrival;
use self::sending::Export;
use crate::command::Command;
use crate::progress::{Fault, LocalCopy, Progress};
use crate::settings::Settings;
use crate::status::Status;

/// A queued call of one of the node's methods.
#[derive(Debug)]
pub(crate) enum Call {
    Input(Input),
    RequestAck(DocumentName),
    OpenWorkspace(Arc<str>, Interest, Listing),
    KeepDocuments(Arc<str>, Vec<(DocumentName, bool)>),
    FetchUpdates(Arc<str>, bool),
    CloseWorkspace(Arc<str>),
    WorkspaceStored(DocumentName, VersionVector),
    WorkspaceEdited(DocumentName, VersionVector),
    Upload(u64, Vec<DocumentUpload>),
    JobDone(DocumentName, bool),
    RequeueJobs(Vec<DocumentName>),
    WithdrawAcks(DocumentName),
    Withdraw(DocumentName, Vec<Dot>),
    DownloadAgain(DocumentName),
    ResumeUpload(DocumentName, Option<ErrorCode>),
    StateTime(LinkId, Time),
    CheckLinks,
    Probe(u64),
    NoteRelayed(DocumentName, VersionVector),
    Relist(bool),
    ForgetRights(Arc<str>),
    BorrowIds,
    ReturnId(DocumentName, Dot),
    SetCipher(Arc<str>, Arc<dyn Cipher>),
    SetOverwrites(DocumentName, bool),
    ExpectWorkspaces(Vec<Arc<str>>),
}

#[derive(Debug, Default)]
struct Document {
    progress: Progress,
    deferred: Deferred,
    exports: Vec<Export>,
    /// The acknowledged version when the document was opened on the newest link to a relay. The relay must still have it.
    expected: VersionVector,
    /// The acknowledgements of a stored copy that had further changes, until a relay has stated its version.
    unreported_since: Option<VersionVector>,
    /// The changes that count as received from a relay, until one has stated its version.
    received: VersionVector,
}

#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Session {
    pub(crate) node: Node,
    pub(crate) settings: Settings,
    /// The time of the last call of the node.
    now: Time,
    documents: BTreeMap<DocumentName, Box<Document>>,
    /// The documents whose status may have changed since the scheduler last looked.
    pub(crate) changed: BTreeSet<DocumentName>,
    /// The documents with a relay's refusal. It can end without an output of the node, if another device uploads the same changes.
    pub(crate) refused: BTreeSet<DocumentName>,
    /// The documents whose copy was removed for lack of access, until a relay grants that again.
    pub(crate) revoked: BTreeSet<DocumentName>,
    /// Whether a relay may have gained room under a quota since the scheduler last looked.
    pub(crate) has_made_room: bool,
    /// Whether the empty prefix stands for all stored documents, and not only for those of a workspace.
    pub(crate) has_root_queries: bool,
    /// Whether the driver sets aside the changes that [leave their document](crate::problem::leaves_document).
    pub(crate) sets_aside: bool,
    /// Whether the token has changed since the connections were last confirmed.
    pub(crate) awaits_rights: bool,
    /// The number of [probes](Node::probe) that have been requested.
    pub(crate) probes: u64,
    links: Vec<(LinkId, LinkKind)>,
    /// Whether changes may be sent before they are stored.
    bypasses_storage: bool,
    deferral_due: Option<Time>,
    calls: VecDeque<Call>,
    events: VecDeque<Event>,
    outputs: VecDeque<Output>,
    /// The delta of the last [`Command::Merge`], until the shell refuses it or polls again.
    merging: Option<Arrival>,
    /// The commands of the scheduler and the other policies.
    pub(crate) commands: VecDeque<Command>,
}

impl Session {
    pub(crate) fn new(config: Config, settings: Settings) -> Self {
        let mut node = Node::new(config);
        node.watch_relays();
        Self {
            node,
            settings,
            now: Time::default(),
            documents: BTreeMap::default(),
            changed: BTreeSet::default(),
            refused: BTreeSet::new(),
            revoked: BTreeSet::new(),
            has_made_room: false,
            has_root_queries: false,
            sets_aside: false,
            awaits_rights: false,
            probes: 0,
            links: Vec::new(),
            bypasses_storage: false,
            deferral_due: None,
            calls: VecDeque::new(),
            events: VecDeque::new(),
            outputs: VecDeque::new(),
            merging: None,
            commands: VecDeque::new(),
        }
    }

    pub(crate) fn call(&mut self, call: Call) {
        self.calls.push_back(call);
    }

    pub(crate) fn input(&mut self, input: Input) {
        self.call(Call::Input(input));
    }

    /// Returns whether the next poll has anything to do.
    pub(crate) fn has_work(&self) -> bool {
        !(self.calls.is_empty() && self.commands.is_empty())
    }

    /// Returns whether more is queued than the new versions of a few documents.
    pub(crate) fn has_backlog(&self) -> bool {
        const REPORTS_MAX: usize = 8;
        let is_report = |call: &Call| matches!(call, Call::Input(Input::Flushed { .. }));
        !(self.commands.is_empty()
            && self.calls.len() <= REPORTS_MAX
            && self.calls.iter().all(is_report))
    }

    pub(crate) fn poll(&mut self, now: Time) -> Option<Command> {
        loop {
            let command = if let Some(arrival) = self.merging.take() {
                self.store(arrival)
            } else if let Some(event) = self.events.pop_front() {
                Some(self.on_event(event))
            } else if let Some(output) = self.outputs.pop_front() {
                self.on_output(output)
            } else if let Some(call) = self.calls.pop_front() {
                self.call_node(now, call);
                None
            } else {
                return self.commands.pop_front();
            };
            if command.is_some() {
                return command;
            }
        }
    }

    fn call_node(&mut self, now: Time, call: Call) {
        self.now = now;
        match call {
            Call::Input(Input::Connected { link, kind }) => self.add_link(link, kind),
            Call::Input(Input::Disconnected { link }) => self.remove_link(link),
            _ => {}
        }
        let (node, outputs) = (&mut self.node, &mut self.outputs);
        let mut keep = |new: &mut dyn Iterator<Item = Output>| outputs.extend(new);
        match call {
            Call::Input(input) => keep(&mut node.handle(now, input)),
            Call::RequestAck(name) => keep(&mut node.request_ack(now, &name)),
            Call::OpenWorkspace(prefix, interest, stored) => {
                keep(&mut node.open_workspace(now, &prefix, interest, stored));
            }
            Call::KeepDocuments(prefix, choices) => {
                keep(&mut node.keep_workspace_documents(now, &prefix, &choices));
            }
            Call::FetchUpdates(prefix, fetches) => {
                keep(&mut node.fetch_workspace_updates(now, &prefix, fetches));
            }
            Call::CloseWorkspace(prefix) => keep(&mut node.close_workspace(now, &prefix)),
            Call::WorkspaceStored(name, version) => {
                keep(&mut node.workspace_stored(now, &name, &version));
            }
            Call::WorkspaceEdited(name, version) => {
                keep(&mut node.workspace_edited(now, &name, &version));
            }
            Call::Upload(ticket, documents) => keep(&mut node.upload(now, ticket, documents)),
            Call::JobDone(name, is_ok) => keep(&mut node.workspace_job_done(now, &name, is_ok)),
            Call::RequeueJobs(names) => keep(&mut node.requeue_workspace_jobs(now, &names)),
            Call::WithdrawAcks(name) => keep(&mut node.withdraw_acks(now, &name)),
            Call::Withdraw(name, dots) => keep(&mut node.withdraw(now, &name, &dots)),
            Call::DownloadAgain(name) => keep(&mut node.download_again(now, &name)),
            Call::ResumeUpload(name, code) => keep(&mut node.resume_upload(now, &name, code)),
            Call::StateTime(link, time) => keep(&mut node.state_time(now, link, time)),
            Call::SetCipher(scope, cipher) => keep(&mut node.set_cipher(now, &scope, cipher)),
            Call::SetOverwrites(name, is_set) => keep(&mut node.set_overwrites(now, &name, is_set)),
            Call::ExpectWorkspaces(prefixes) => keep(&mut node.expect_workspaces(now, prefixes)),
            Call::CheckLinks => keep(&mut node.check_links(now)),
            Call::Probe(number) => keep(&mut node.probe(now, number)),
            Call::NoteRelayed(name, version) => keep(&mut node.note_relayed(now, &name, &version)),
            Call::Relist(all) => keep(&mut node.relist_workspaces(now, all)),
            Call::ForgetRights(prefix) => keep(&mut node.forget_workspace_rights(now, &prefix)),
            Call::BorrowIds => keep(&mut node.borrow_replica_ids(now)),
            Call::ReturnId(name, last) => keep(&mut node.return_replica_id(now, name, last)),
        }
        self.events.extend(self.node.events());
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        earliest(self.node.next_deadline(), self.deferral_due)
    }

    /// The state of the connections at the last call of the node.
    pub(crate) fn liveness(&self) -> Liveness {
        self.node.liveness(self.now)
    }

    pub(crate) fn advance(&mut self, now: Time) {
        // A shell's timer may not count the time that the device has slept.
        if self.node.liveness(now) > self.liveness() {
            self.input(Input::Tick);
        }
        self.awaits_rights &= self.liveness() != Liveness::Confirmed;
        self.advance_deferral(now);
        for name in std::mem::take(&mut self.refused) {
            self.clear_fault_if_recovered(&name);
            if self.node.is_refused(&name) {
                self.refused.insert(name);
            }
        }
    }

    fn add_link(&mut self, link: LinkId, kind: LinkKind) {
        // Errors from an earlier connection are forgotten. The relay repeats those that still apply.
        if kind == LinkKind::Up && self.links.iter().all(|(_, kind)| *kind != LinkKind::Up) {
            for name in self.names() {
                if let Some(progress) = self.update(&name) {
                    progress
                        .fault
                        .take_if(|fault| matches!(fault, Fault::Protocol(_)));
                }
            }
        }
        if kind == LinkKind::Up {
            for document in self.documents.values_mut() {
                document.expected.clone_from(&document.progress.acks.relay);
            }
        }
        self.links.push((link, kind));
    }

    fn remove_link(&mut self, link: LinkId) {
        if self.link_kind(link).is_none() {
            return;
        }
        self.links.retain(|(other, _)| *other != link);
        for (name, document) in &mut self.documents {
            document.exports.retain(|export| export.link != link);
            self.changed.insert(name.clone());
        }
    }

    pub(crate) fn has_link(&self, link: LinkId) -> bool {
        self.link_kind(link).is_some()
    }

    fn link_kind(&self, link: LinkId) -> Option<LinkKind> {
        self.links
            .iter()
            .find(|(other, _)| *other == link)
            .map(|(_, kind)| *kind)
    }

    /// Returns whether a query about a prefix includes a document. A workspace above a vault omits the encrypted ones.
    pub(crate) fn covers(&self, prefix: &str, name: &DocumentName) -> bool {
        self.has_root_queries && prefix.is_empty()
            || self.node.workspace_covers(prefix, name.as_str())
    }

    /// Returns the names of the open documents.
    pub(crate) fn names(&self) -> Vec<DocumentName> {
        self.documents.keys().cloned().collect()
    }

    pub(crate) fn progress(&self, name: &DocumentName) -> Option<&Progress> {
        Some(&self.documents.get(name)?.progress)
    }

    /// Returns an open document's progress for mutation, and marks the document as changed.
    pub(crate) fn update(&mut self, name: &DocumentName) -> Option<&mut Progress> {
        let document = self.documents.get_mut(name)?;
        self.changed.insert(name.clone());
        Some(&mut document.progress)
    }

    pub(crate) fn status(&self, name: &DocumentName) -> Option<Status> {
        Some(Status::of(&self.node, name, self.progress(name)?))
    }

    /// `is_received` is whether the copy's unacknowledged changes have all come from a relay.
    pub(crate) fn open(
        &mut self,
        name: &DocumentName,
        (copy, is_received): (&LocalCopy, bool),
        own: Option<ReplicaId>,
    ) {
        if (self.progress(name)).is_some_and(|it| !it.queued.includes(&copy.version)) {
            self.reconsider_upload(name);
        }
        let document = self.documents.entry(name.clone()).or_default();
        (document.progress).include(copy, self.settings.has_relay && !is_received);
        if is_received {
            document.received.merge(&copy.version);
        }
        document.expected.merge(&copy.acks.relay);
        if !copy.is_volatile && !copy.acks.relay.includes(&copy.version) {
            (document.unreported_since).get_or_insert_with(|| copy.acks.relay.clone());
        }
        self.announce(name, own);
        // A workspace's bulk download has no origin, so only its acknowledgements show that it came from a relay.
        let mut relayed = copy.version.clone();
        if !is_received {
            let acknowledged =
                |(replica, seq): (_, u64)| (replica, seq.min(copy.acks.relay.get(replica)));
            relayed = copy.version.iter().map(acknowledged).collect();
        }
        if !relayed.is_empty() {
            self.call(Call::NoteRelayed(name.clone(), relayed));
        }
    }

    /// Gives the node a document's sendable version and replica ID.
    pub(crate) fn announce(&mut self, name: &DocumentName, own: Option<ReplicaId>) {
        if let Some(progress) = self.update(name) {
            let version = if progress.is_volatile {
                &progress.queued
            } else {
                &progress.local
            };
            let (document, version) = (name.clone(), version.clone());
            self.input(Input::Open {
                document,
                version,
                own,
            });
        }
    }

    pub(crate) fn close(&mut self, name: &DocumentName) -> Option<Progress> {
        self.changed.remove(name);
        self.input(Input::Shut {
            document: name.clone(),
        });
        Some(self.documents.remove(name)?.progress)
    }

    /// Records that the changes up to `version` need uploading. Returns `false` if they do not.
    pub(crate) fn mark_unsent(&mut self, name: &DocumentName, version: &VersionVector) -> bool {
        let has_relay = self.settings.has_relay;
        let progress = self
            .update(name)
            .filter(|it| has_relay && !it.acks.relay.includes(version));
        let Some(progress) = progress else {
            return false;
        };
        progress.to_upload.merge(version);
        // Another tab may have added content to a discarded document whose upload this one has abandoned.
        if !progress.queued.includes(version) {
            self.reconsider_upload(name);
        }
        true
    }
}

/// Returns the earlier of two optional deadlines.
pub(crate) fn earliest(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    a.zip(b).map(|(a, b)| a.min(b)).or(a).or(b)
}
