//! An app on a light client, which counts its traffic.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use driftwood_client_core::driver::{SyncState, Workspace};
use driftwood_crdt::{Delta, Doc};
use driftwood_sync::{DocumentName, Frame, Keep, LinkId};

use crate::light::{self, Content, Index};

/// A client of a [`Site`](super::Site). Its changes travel during [`Site::sync`](super::Site::sync).
pub struct Client {
    /// The bytes of the messages that it has received.
    pub received: usize,
    /// The bytes of the messages that it has sent.
    pub sent: usize,
    pub(super) link: Option<LinkId>,
    pub(super) inner: Rc<light::Client>,
    /// The documents that the app has open.
    held: BTreeMap<DocumentName, Rc<Content>>,
    workspace: Option<Rc<Workspace<light::Client>>>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.inner.kill();
    }
}

impl Client {
    pub(super) fn new(inner: Rc<light::Client>) -> Self {
        Self {
            received: 0,
            sent: 0,
            link: None,
            inner,
            held: BTreeMap::new(),
            workspace: None,
        }
    }

    /// Keeps all documents under a prefix.
    pub fn open_workspace(&mut self, prefix: &str) {
        let workspace = Workspace::new(self.inner.retain(), prefix.to_owned(), Index);
        self.workspace = Some(workspace.clone());
        self.inner.complete(async move {
            workspace.load(false).await;
            workspace.start();
            workspace.run_loop(Keep::All);
        });
    }

    /// Opens a document for the app, unless it is open.
    pub fn open(&mut self, name: &DocumentName) {
        (self.held.entry(name.clone())).or_insert_with(|| self.inner.open_document(name));
    }

    /// Closes a synced document of a client without a workspace, and deletes its copy.
    pub fn forget(&mut self, name: &DocumentName) {
        if let Some(document) = self.held.remove(name) {
            self.inner
                .complete(async move { document.close().await.is_ok() });
        }
        self.inner.copies.borrow_mut().remove(name);
    }

    /// Returns a copy of a document.
    ///
    /// # Panics
    /// If the document is not on this device.
    pub fn doc(&self, name: &DocumentName) -> Doc {
        self.inner.content(name).expect("it is on this device")
    }

    /// Takes the deltas that the client has stored, in order.
    pub fn take_appended(&mut self) -> Vec<(DocumentName, Arc<[u8]>)> {
        self.inner.appended.take()
    }

    /// Lets `change` change an open document, and sends the delta that it returns.
    ///
    /// # Panics
    /// If the document is not open.
    pub fn edit(&mut self, name: &DocumentName, change: impl FnOnce(&mut Doc) -> Delta) {
        self.held[name].edit(change);
        self.inner.update(|core| core.request_ack(name));
    }

    pub(super) fn receive(&mut self, frame: &Frame) {
        self.received += frame.len();
        self.inner.receive(frame);
    }

    pub(super) fn is_synced(&self) -> bool {
        let is_done = |it: &Rc<Content>| it.status().synced && !it.has_unsent();
        let mut workspaces = self.workspace.iter();
        self.held.values().all(is_done)
            && workspaces.all(|it| matches!(it.sync_state(), SyncState::Synced))
    }

    /// Does the work that is due, and returns the messages to send.
    pub(super) fn run(&mut self, now_ms: u64) -> Vec<Frame> {
        self.inner.set_time(now_ms);
        if let Some(workspace) = &self.workspace {
            workspace.emit_changes();
        }
        let frames: Vec<_> = self.inner.outgoing.take().into_iter().flatten().collect();
        self.sent += frames.iter().map(|it| it.len()).sum::<usize>();
        frames
    }
}
