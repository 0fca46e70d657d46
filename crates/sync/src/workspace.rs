//! The client's side of workspaces: an index of the documents under a prefix, and their downloads.
//!
//! All workspaces follow one relay at a time. A listing never causes a local copy to be dropped, because
//! the relay may be lagging or may have lost data.

pub(crate) mod downloads;
pub(crate) mod entry;
pub(crate) mod index;
mod locks;
pub(crate) mod subscription;
pub(crate) mod uploads;

use std::sync::Arc;

use driftwood_crdt::VersionVector;

use crate::algo::timer::Alarm;
use crate::base::deletion;
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentName, LinkId};

use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::output::Output;
use crate::protocol::workspace::{Summary, WorkspaceMessage};
use crate::replication::uplink;
use crate::state::context::Context;
use crate::state::document::Document;
use crate::workspace::entry::{DocumentState, WorkspaceEntry};
use crate::workspace::subscription::{Interest, Listing, Workspace};

/// Whether a document's stored content precedes a deletion that is still being downloaded or stored.
fn awaits_deletion(document: &Document) -> bool {
    let durable = &document.durable;
    let targets = document.peers.values().filter_map(|it| it.target.as_ref());
    let mut coming = targets.chain([&document.version]);
    !durable.is_empty()
        && !deletion::is_deleted(durable)
        && coming.any(|it| deletion::is_deleted(it) && it.includes(durable))
}

/// A client's open workspaces.
#[derive(Debug, Default)]
pub(crate) struct Workspaces {
    open: Vec<Workspace>,
    /// The encrypted prefixes whose workspaces are still reading the storage, and will then try their keys.
    pub(crate) loading: Vec<Arc<str>>,
    /// The relay that provides the listings.
    link: Option<LinkId>,
    last_request: u64,
}

impl Workspaces {
    pub(crate) fn get(&self, prefix: &str) -> Option<&Workspace> {
        self.open.iter().find(|it| &*it.prefix == prefix)
    }

    pub(crate) fn get_mut(&mut self, prefix: &str) -> Option<&mut Workspace> {
        self.open.iter_mut().find(|it| &*it.prefix == prefix)
    }

    fn containing<'a>(
        &'a mut self,
        cx: &'a Context,
        name: &'a DocumentName,
    ) -> impl Iterator<Item = &'a mut Workspace> {
        self.open.iter_mut().filter(|it| it.contains(cx, name))
    }

    pub(crate) fn open(
        &mut self,
        cx: &mut Context,
        prefix: &str,
        interest: Interest,
        stored: Listing,
    ) {
        if let Some(workspace) = self.get_mut(prefix) {
            for entry in &stored.entries {
                workspace.recall_purge(cx, entry);
            }
            return workspace.set_interest(interest);
        }
        let mut workspace = Workspace::new(cx, prefix, interest, stored);
        for entry in workspace.index.entries() {
            if let Some(epoch) = entry.purge_epoch {
                cx.purge_epochs.insert(entry.name().clone(), epoch);
            }
        }
        workspace.reset(None);
        for document in cx.documents.all() {
            if document.open && workspace.contains(cx, &document.name) {
                workspace.set_stored(&document.name, &document.durable);
            }
        }
        self.open.push(workspace);
    }

    pub(crate) fn close(&mut self, cx: &mut Context, prefix: &str) {
        let Some(position) = self.open.iter().position(|it| &*it.prefix == prefix) else {
            return;
        };
        let request = self.open.remove(position).request;
        if let Some(link) = self.link {
            cx.outputs
                .send_workspace(link, &WorkspaceMessage::Unsubscribe { request });
        }
        self.open.iter_mut().for_each(Workspace::retry_over_limit);
        cx.keyring.needs_review = true;
    }

    pub(crate) fn set_stored(
        &mut self,
        cx: &Context,
        name: &DocumentName,
        version: &VersionVector,
    ) {
        for workspace in self.containing(cx, name) {
            workspace.set_closed(cx.now, name, version);
        }
    }

    pub(crate) fn set_edited(
        &mut self,
        cx: &Context,
        name: &DocumentName,
        version: &VersionVector,
    ) {
        for workspace in self.containing(cx, name) {
            workspace.set_stored(name, version);
        }
    }

    /// Copies the durable version of an open document to the indexes.
    pub(crate) fn document_saved(&mut self, cx: &Context, name: &DocumentName) {
        for workspace in self.containing(cx, name) {
            if let Some(document) = cx.documents.by_name(name).filter(|it| it.open) {
                // A copy that cannot be read opens empty. Its purge must not be forgotten.
                let keeps_purge = document.durable.is_empty() && workspace.lists_as_purged(name);
                let state = workspace.index.get(name).map(WorkspaceEntry::state);
                let stays_deleted =
                    state == Some(DocumentState::Deleted) && awaits_deletion(document);
                if !(keeps_purge || stays_deleted) {
                    workspace.set_stored(name, &document.durable);
                }
                // The relay may have refused the document before it had a copy, and does not repeat that refusal.
                if uplink::is_purged(cx, name) && !workspace.lists_as_purged(name) {
                    let epoch = cx.purge_epochs.get(name).copied();
                    workspace.on_open_result(name, Some(ErrorCode::Purged), epoch);
                } else if uplink::is_forbidden(cx, name) && workspace.is_stale(name) {
                    workspace.on_open_result(name, Some(ErrorCode::Forbidden), None);
                }
            }
        }
    }

    pub(crate) fn lists_as_purged(&self, name: &DocumentName) -> bool {
        self.open.iter().any(|it| it.lists_as_purged(name))
    }

    pub(crate) fn relist(&mut self, all: bool) {
        self.open.iter_mut().for_each(|it| it.relist(all));
    }

    pub(crate) fn document_closed(&mut self, cx: &mut Context, name: &DocumentName) {
        cx.keyring.needs_review |= cx.keyring.locks.contains_key(name);
        for workspace in self.containing(cx, name) {
            workspace.downloads.unblock(name);
            workspace.changed = true;
        }
    }

    pub(crate) fn job_done(&mut self, cx: &Context, name: &DocumentName, ok: bool) {
        // The lock reports this failure, and a discard or a key ends it at once.
        let is_locked = cx
            .keyring
            .locks
            .get(name)
            .is_some_and(|it| it.key.is_some());
        for workspace in self.containing(cx, name) {
            workspace.job_done(cx.now, name, ok || is_locked);
        }
    }

    pub(crate) fn requeue_job(&mut self, cx: &Context, name: &DocumentName) {
        for workspace in self.containing(cx, name) {
            workspace.requeue_job(name);
        }
    }

    pub(crate) fn receive(&mut self, cx: &mut Context, link: LinkId, message: WorkspaceMessage) {
        let (WorkspaceMessage::Listing { request, .. }
        | WorkspaceMessage::Documents { request, .. }) = message
        else {
            return;
        };
        let workspace = self.open.iter_mut().find(|it| it.request == request);
        let Some(workspace) = workspace.filter(|_| self.link == Some(link)) else {
            return;
        };
        if let Some(session) = cx.links.get_mut(&link) {
            session.has_listed = true;
        }
        match message {
            WorkspaceMessage::Listing {
                status,
                stale,
                entries,
                deltas,
                cursor,
                checksum,
                rows,
                ..
            } => {
                for (name, summary) in &entries {
                    let is_stored = || {
                        workspace
                            .index
                            .get(name)
                            .is_some_and(WorkspaceEntry::is_stored)
                    };
                    if *summary == Summary::Purged && is_stored() {
                        uplink::on_purged(cx, link, name);
                    }
                }
                let updates = workspace.updates_in(&entries, deltas);
                workspace.on_listing(cx, status, &stale, (&entries, rows), (cursor, checksum));
                workspace.start_updates(cx, updates);
            }
            WorkspaceMessage::Documents { documents, .. } => {
                workspace
                    .downloads
                    .receive(cx, (link, &workspace.index), documents);
            }
            _ => {}
        }
    }

    /// Chooses the relay, and starts each workspace's due requests and downloads. Runs at the end of every call into the
    /// node.
    pub(crate) fn advance(&mut self, cx: &mut Context) {
        if self.open.is_empty() {
            self.review_locks(cx);
            return self.review_trials(cx);
        }
        self.choose_relay(cx);
        self.observe_opens(cx);
        self.review_locks(cx);
        let link = self
            .link
            .filter(|link| cx.links.get(link).is_some_and(|it| !it.is_busy()));
        for workspace in &mut self.open {
            workspace.advance(cx, link, &mut self.last_request);
        }
        self.review_trials(cx);
        let retry = self.open.iter().filter_map(|it| it.retry_at(cx.now)).min();
        cx.timers.set(Alarm::Downloads, retry);
    }

    fn choose_relay(&mut self, cx: &Context) {
        if self.link.is_some_and(|link| cx.links.contains_key(&link)) {
            return;
        }
        let mut links = cx.links.iter();
        let link = links.find(|(_, it)| it.kind == LinkKind::Up && it.is_ready());
        let link = link.map(|(&link, _)| link);
        if link != self.link {
            self.link = link;
            for workspace in &mut self.open {
                workspace.reset(None);
            }
        }
    }

    /// Scans the outputs and events of the current call to record which documents a relay has accepted or refused.
    fn observe_opens(&mut self, cx: &Context) {
        let mut record = |name: &DocumentName, link: LinkId, refusal| {
            for workspace in self.containing(cx, name).filter(|_| cx.is_uplink(link)) {
                workspace.on_open_result(name, refusal, cx.purge_epochs.get(name).copied());
            }
        };
        // A revocation takes two messages, and a listing without the document may arrive between them.
        let is_refusal = |name, code| {
            code == ErrorCode::Purged
                || code == ErrorCode::Forbidden && uplink::is_forbidden(cx, name)
        };
        for output in cx.outputs.pending() {
            match output {
                Output::Synced { document, link } => record(document, *link, None),
                Output::Problem {
                    document: Some(document),
                    link: Some(link),
                    error,
                } if is_refusal(document, error.code) => record(document, *link, Some(error.code)),
                _ => {}
            }
        }
        for event in &cx.events {
            if let Event::Access {
                document,
                link,
                right: None,
            } = event
            {
                record(document, *link, Some(ErrorCode::Forbidden));
            }
        }
    }
}
