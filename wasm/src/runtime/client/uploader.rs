//! Uploads the unsent changes of closed documents, by opening a few at a time in the background.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use driftwood_sync::DocumentName;
use wasm_bindgen::JsValue;

use crate::platform::error::Failure;
use crate::platform::host::{self, Timer};
use crate::runtime::client::{Client, Endpoint};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::runtime::status::State;
use crate::storage::layout;
use crate::storage::outbox_entry::Entry;
use crate::util::sorted_map::SortedMap;

/// How many documents are in memory for uploading at one time.
const BATCH: usize = 16;
/// How often the outbox is read again, for entries of other tabs and uploads that stalled.
const RESCAN_MS: f64 = 30_000.0;

type UploadListener = Box<dyn Fn(&Client)>;

thread_local! {
    /// Starts the upload of attachments, which TypeScript does.
    pub(crate) static LISTENER: RefCell<Option<UploadListener>> = const { RefCell::new(None) };
}

/// The state of a client's background upload.
pub(crate) struct Uploader {
    is_running: Cell<bool>,
    is_due: Cell<bool>,
    /// Documents that the relay refused. They are tried again with the next connection or token.
    pub(crate) refused: RefCell<SortedMap<DocumentName, ()>>,
    pub(crate) rescan: Timer,
    /// The JavaScript object through which attachments are stored and uploaded.
    pub(crate) js_client: OnceCell<JsValue>,
}

impl Uploader {
    pub(crate) fn new(rescan: Timer) -> Self {
        Self {
            is_running: Cell::new(false),
            is_due: Cell::new(false),
            refused: RefCell::default(),
            rescan,
            js_client: OnceCell::new(),
        }
    }
}

impl Client {
    pub(crate) fn may_reach_relay(&self) -> bool {
        matches!(self.connectivity().0, State::Connecting | State::Online)
    }

    /// Starts uploading if a relay is reachable. The connection stays open meanwhile, even without open documents.
    pub(crate) fn upload_outbox(&self) {
        if !self.may_reach_relay() || self.setup.borrow().isolated {
            return;
        }
        LISTENER.with_borrow(|listener| listener.as_ref().map(|listener| listener(self)));
        self.uploader.is_due.set(true);
        if self.uploader.is_running.replace(true) {
            return;
        }
        let client = self.retain();
        host::spawn(async move {
            // A client without open documents never becomes `Online`, because the relay has nothing to answer.
            let has_socket = || {
                client
                    .links
                    .borrow()
                    .values()
                    .any(|it| matches!(it, Endpoint::Relay(_)))
            };
            while client.connectivity().0 == State::Connecting && !has_socket() {
                client.activity(RESCAN_MS).await;
            }
            while client.uploader.is_due.take() {
                for batch in client.pending_uploads().await.chunks(BATCH) {
                    if client.may_reach_relay() {
                        client.upload_batch(batch).await;
                    }
                }
            }
            client.uploader.is_running.set(false);
            client.uploader.rescan.set(RESCAN_MS);
            client.release();
        });
    }

    /// The outbox entries that this client may upload.
    pub(crate) async fn outbox_entries(&self) -> Vec<(DocumentName, Entry)> {
        let setup = self.setup.borrow().clone();
        let mut entries = retained::unsent_for(&setup);
        if let Some(database) = self.store().and_then(|store| store.database()) {
            match layout::outbox(&database, setup.owner().as_deref()).await {
                Ok(stored) => entries.extend(stored),
                Err(failure) => self.report_upload("the outbox could not be read", &failure),
            }
        }
        entries.retain(|(_, entry)| {
            entry.is_for(&setup) || setup.relays.is_empty() && entry.is_local()
        });
        entries
    }

    async fn pending_uploads(&self) -> Vec<(DocumentName, Entry)> {
        let mut pending = SortedMap::new();
        for (name, entry) in self.outbox_entries().await {
            if !self.uploader.refused.borrow().contains(&name) {
                pending.insert(name, entry);
            }
        }
        pending.into_iter().collect()
    }

    async fn upload_batch(self: &Rc<Self>, batch: &[(DocumentName, Entry)]) {
        let mut opened = Vec::new();
        for (name, entry) in batch {
            // The user may have changed since the outbox was read.
            if !entry.is_for(&self.setup.borrow()) {
                continue;
            }
            if let Some(document) = self.document(name) {
                // An open document uploads by itself. The entry may be that of a tab which has closed since.
                if !document.has_outbox_entry() {
                    self.merge_stored(&document).await;
                }
                continue;
            }
            match self.load_document(name.clone(), None).await {
                Ok(document) => opened.push((document, entry)),
                Err(_) if self.document(name).is_some() => {}
                Err(failure) => self.upload_failed(name, &failure),
            }
        }
        let documents: Vec<_> = opened.iter().map(|(it, _)| it.clone()).collect();
        self.wait_for_upload(&documents, RESCAN_MS).await;
        self.put_acks();
        for (document, entry) in opened {
            if !self.has_open(&document) {
                continue;
            }
            if !document.has_unsent() {
                retained::mark_sent(&document);
            } else if let Some(failure) = document.refusal() {
                if entry.has_other_grants(&self.setup.borrow()) {
                    let name = document.name.clone();
                    self.uploader.refused.borrow_mut().insert(name, ());
                } else {
                    self.upload_failed(&document.name, &failure);
                }
            }
            self.workspaces.keep_in_memory(&document);
            self.detach(&document);
        }
        if let Some(store) = self.store().filter(|store| store.failure().is_none()) {
            store.commit_now();
        }
    }

    /// Waits until the documents are uploaded or refused, the connection is lost, or nothing moves for `stall_ms`.
    pub(crate) async fn wait_for_upload(&self, documents: &[Rc<Document>], stall_ms: f64) {
        let (mut last, mut deadline) = (Vec::new(), 0.0);
        while self.may_reach_relay() {
            let waiting = documents.iter();
            let progress: Vec<_> = waiting
                .filter(|it| self.has_open(it) && it.has_unsent() && it.refusal().is_none())
                .map(|it| self.node.borrow().sending(&it.name))
                .collect();
            if progress != last {
                (last, deadline) = (progress, host::monotonic_ms() + stall_ms);
            }
            if last.is_empty() || host::monotonic_ms() >= deadline {
                return;
            }
            self.activity(deadline - host::monotonic_ms()).await;
        }
    }

    fn upload_failed(&self, name: &DocumentName, cause: &Failure) {
        self.uploader.refused.borrow_mut().insert(name.clone(), ());
        let what = format!(
            "changes to the closed document \"{}\" remain unsent",
            name.as_str()
        );
        self.report_upload(&what, cause);
    }

    fn report_upload(&self, what: &str, cause: &Failure) {
        let message = format!("{what}: {} ({})", cause.message, cause.code);
        self.emit_all(&|| Event::Error(Failure::new("UPLOAD_FAILED", message.clone())));
    }
}
