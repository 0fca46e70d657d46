//! Runs the downloads of open workspaces. The protocol node decides what to download.

mod deletion;
mod knowledge;
mod outcome;
mod updates;

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;

use driftwood_sync::{
    DocumentName, DocumentState, DocumentUpdate, FetchedDocument, Interest, Keep, Listing, Node,
    WorkspaceEntry,
};

pub(crate) use self::deletion::discard_unread;
pub use self::deletion::{Action, Deletion, Readiness};
pub use self::knowledge::{Knowledge, Purpose};
pub use self::outcome::Outcome;
use self::updates::Updates;
use crate::scheduler::Scheduler;
use crate::session::{Call, Session};

#[derive(Debug)]
struct Workspace {
    prefix: Arc<str>,
    /// Whether this client downloads. Of several tabs on one database, only one does.
    is_leading: bool,
    /// Whether the shell merges fetched documents into closed copies.
    takes_updates: bool,
}

impl Workspace {
    fn covers(&self, node: &Node, name: &DocumentName) -> bool {
        node.workspace_covers(&self.prefix, name.as_str())
    }

    fn entry<'a>(&self, session: &'a Session, name: &DocumentName) -> Option<&'a WorkspaceEntry> {
        session.node.workspace_entry(&self.prefix, name)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Workspaces {
    open: Vec<Workspace>,
    /// The documents that the node wants synced, and that have not been passed to the scheduler.
    pub(crate) to_refresh: Vec<DocumentName>,
    /// Those that wait until the leading tab has updated their copy, or until this tab leads.
    left_to_leader: Vec<DocumentName>,
    /// The documents that arrived whole, until the shell takes them.
    fetched: VecDeque<FetchedDocument>,
    pub(crate) updates: Updates,
    /// Whether the relay may have started or stopped serving a workspace.
    pub(crate) has_changed: bool,
}

impl Workspaces {
    pub(crate) fn open(
        &mut self,
        session: &mut Session,
        prefix: &str,
        interest: Interest,
        is_leading: bool,
        listing: Listing,
    ) {
        let prefix = Arc::<str>::from(prefix);
        self.open.retain(|it| it.prefix != prefix);
        session.call(Call::OpenWorkspace(Arc::clone(&prefix), interest, listing));
        self.open.push(Workspace {
            prefix,
            is_leading,
            takes_updates: false,
        });
        self.has_changed = true;
    }

    pub(crate) fn set_takes_updates(&mut self, session: &mut Session, prefix: &str, takes: bool) {
        for workspace in self.open.iter_mut().filter(|it| &*it.prefix == prefix) {
            workspace.takes_updates = takes;
            session.call(Call::FetchUpdates(Arc::clone(&workspace.prefix), takes));
            if takes {
                // The listing may have arrived before this tab was elected. Its jobs can now run in batches.
                let names =
                    (self.left_to_leader).extract_if(.., |it| workspace.covers(&session.node, it));
                let call = Call::RequeueJobs(names.collect());
                session.call(call);
            }
        }
    }

    pub(crate) fn on_fetched(&mut self, session: &Session, documents: Vec<FetchedDocument>) {
        for document in documents {
            if self.takes_update(session, &document.name) {
                self.updates.add(DocumentUpdate {
                    name: document.name,
                    digest: document.version.digest(),
                    deltas: document.deltas,
                });
            } else {
                self.fetched.push_back(document);
            }
        }
    }

    pub(crate) fn on_pushed(&mut self, session: &Session, documents: Vec<DocumentUpdate>) {
        for document in documents {
            if self.takes_update(session, &document.name) {
                self.updates.add(document);
            } else {
                self.to_refresh.push(document.name);
            }
        }
    }

    fn takes_update(&self, session: &Session, name: &DocumentName) -> bool {
        self.open.iter().any(|it| {
            it.takes_updates && (it.entry(session, name)).is_some_and(WorkspaceEntry::is_stored)
        })
    }

    /// Gives a document an ordinary exchange, in place of its fetched state.
    pub(crate) fn refresh(&mut self, name: DocumentName) {
        self.updates.take(&name);
        self.to_refresh.push(name);
    }

    /// Does that for all fetched documents.
    pub(crate) fn refresh_fetched(&mut self) {
        while let Some(document) = self.fetched.pop_front() {
            self.to_refresh.push(document.name);
        }
        self.to_refresh.append(&mut self.updates.remove(&|_| true));
    }

    pub(crate) fn close(&mut self, session: &mut Session, scheduler: &mut Scheduler, prefix: &str) {
        self.open.retain(|it| &*it.prefix != prefix);
        session.call(Call::CloseWorkspace(prefix.into()));
        let is_wanted =
            |node: &Node, name: &DocumentName| self.open.iter().any(|it| it.covers(node, name));
        self.fetched
            .retain(|document| is_wanted(&session.node, &document.name));
        self.updates.remove(&|name| !is_wanted(&session.node, name));
        scheduler.cancel_refreshes(session, &is_wanted);
        self.has_changed = true;
    }

    /// Takes a fetched document under a prefix that can be stored as a new copy. Other ones get an ordinary exchange.
    pub(crate) fn take_fetched(
        &mut self,
        session: &Session,
        prefix: &str,
    ) -> Option<FetchedDocument> {
        loop {
            let index = self
                .fetched
                .iter()
                .position(|it| session.node.workspace_covers(prefix, it.name.as_str()))?;
            let document = self.fetched.remove(index)?;
            let entry = self
                .open
                .iter()
                .find_map(|it| it.entry(session, &document.name));
            if !entry.is_some_and(WorkspaceEntry::is_stored)
                && session.progress(&document.name).is_none()
            {
                return Some(document);
            }
            self.to_refresh.push(document.name);
        }
    }

    pub(crate) fn has_downloads(&self) -> bool {
        !self.fetched.is_empty() || !self.updates.is_empty()
    }

    /// Returns whether a workspace still waits for the relay's listing.
    pub(crate) fn is_listing(&self, session: &Session) -> bool {
        self.open.iter().any(|it| {
            let status = session.node.workspace_status(&it.prefix);
            status.is_some_and(|it| !it.listed && it.error.is_none())
        })
    }

    /// Returns a document's entry in the first workspace that has one, and whether that workspace's listing is current.
    pub(crate) fn find<'a>(
        &self,
        session: &'a Session,
        name: &DocumentName,
    ) -> Option<(&'a WorkspaceEntry, bool)> {
        self.open.iter().find_map(|it| {
            let entry = it.entry(session, name)?;
            Some((entry, session.node.workspace_status(&it.prefix)?.listed))
        })
    }

    /// Returns whether a workspace has found that the user may not read a stored document.
    pub(crate) fn is_forbidden(&self, session: &Session, name: &DocumentName) -> bool {
        let found = self.find(session, name);
        found.is_some_and(|(entry, _)| entry.state() == DocumentState::Forbidden)
            || session.revoked.contains(name)
    }

    pub(crate) fn advance(&mut self, session: &mut Session, scheduler: &mut Scheduler) {
        if take(&mut self.has_changed) {
            let status = |prefix| session.node.workspace_status(prefix);
            let served = self
                .open
                .iter()
                .filter(|it| status(&it.prefix).is_some_and(|it| it.listed || it.error.is_none()));
            let served = served.map(|it| Arc::clone(&it.prefix)).collect();
            scheduler.set_subscribed(session, served);
        }
        let mut names = take(&mut self.left_to_leader);
        names.append(&mut self.to_refresh);
        for name in names {
            let is_stale = |it: &Workspace| {
                it.entry(session, &name)
                    .is_some_and(|entry| entry.is_stale(Keep::All))
            };
            // Only opening an unlisted copy shows whether the user has lost access. Each tab needs that answer for its own list.
            let is_ours = |it: &Workspace| {
                let is_unlisted = it.entry(session, &name).is_some_and(|it| !it.is_listed());
                it.covers(&session.node, &name) && (it.is_leading || is_unlisted)
            };
            if !self.open.iter().any(is_stale) {
                session.call(Call::JobDone(name, true));
            } else if self.open.iter().any(is_ours) {
                scheduler.refresh(session, &name);
            } else {
                self.left_to_leader.push(name);
            }
        }
    }
}
