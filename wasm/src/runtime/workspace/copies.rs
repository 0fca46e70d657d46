//! Lists, reads and creates the local copies of a workspace's documents without opening them.

use driftwood_client_core::attachments::{references, References};
use driftwood_client_core::Acks;
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, FetchedDocument, Level};
use js_sys::{Array, Uint8Array};
use wasm_bindgen::JsValue;

use super::{Workspace, Workspaces};
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::opening::corrupt;
use crate::runtime::client::{account, stashing};
use crate::runtime::document::snapshot::write_document;
use crate::runtime::document::Document;
use crate::setup::Owner;
use crate::storage::database::Rows;
use crate::storage::layout::{self, Key, StoredCopy};
use crate::storage::loading::{self, Metadata};
use crate::storage::record::{self, Kind};
use crate::storage::stash::Changes;

/// The replica ID of documents that are only read.
const READER: ReplicaId = ReplicaId::new(0);

impl Workspace {
    /// The attachment references in a local copy.
    pub(crate) async fn references(&self, name: &DocumentName) -> Result<References, Failure> {
        if let Some(document) = self.client.documents.get(name) {
            return Ok(references(&document.doc.borrow()));
        }
        let copy = self.read_copy(name).await?;
        Ok(references(&loading::load(READER, &copy.records)?.doc))
    }

    async fn read_copy(&self, name: &DocumentName) -> Result<StoredCopy, Failure> {
        let client = &self.client;
        let mut copy = match self.store() {
            Some(store) => account::read_copy(&client.setup, &store, name).await?.0,
            None => client.workspaces.memory_copy(name, None),
        };
        let stashed = stashing::visible(client, self.user.borrow().as_deref());
        let own = stashed.iter().filter(|it| it.name == *name);
        copy.records.extend(own.filter_map(Changes::record));
        Ok(copy)
    }

    /// The names of all local copies, also outside the prefix. A name is repeated if it has several copies.
    pub(crate) async fn stored_names(&self) -> Result<Array, Failure> {
        let user = self.user.borrow().clone();
        let names = Array::new();
        if let Some(store) = self.store() {
            for name in layout::list(&store.database(), user.as_deref()).await? {
                names.push(&name.into());
            }
        }
        for (name, _) in self.client.workspaces.memory_copies.borrow().iter() {
            names.push(&name.as_str().into());
        }
        for changes in stashing::visible(&self.client, user.as_deref()) {
            names.push(&changes.name.as_str().into());
        }
        for document in self.client.documents.all() {
            names.push(&document.name.as_str().into());
        }
        Ok(names)
    }

    /// Reads the stored index entries of some documents, and the revision markers that show whether those entries are current.
    /// `bounds` holds pairs of a first and a last document name.
    pub(crate) async fn read_index(&self, bounds: &[String]) -> Result<Rows, Failure> {
        let Some(store) = self.store() else {
            return Ok(Rows::new());
        };
        let ranges = layout::index_ranges(self.user.borrow().as_deref(), &self.prefix, bounds)?;
        store.database().read(&ranges).await
    }

    /// Describes the local copy of a document, if there is one; see `CopyInfo` in `ts/core.d.ts`.
    pub(crate) async fn inspect(
        &self,
        name: &DocumentName,
        with_content: bool,
    ) -> Result<Option<Array>, Failure> {
        if let Some(document) = self.client.documents.get(name) {
            document.commit();
            return Ok(self.describe_open(&document, with_content));
        }
        let copy = self.read_copy(name).await?;
        let loaded = loading::load(READER, &copy.records)?;
        if let Some(mut failure) = corrupt(&loaded.damaged) {
            failure.message = format!("\"{name}\": {}", failure.message);
            self.sink.error(failure.into(), false);
        }
        Ok(self.describe(
            name,
            &copy,
            loaded.merged.values().sum(),
            &loaded.doc,
            with_content,
        ))
    }

    fn describe_open(&self, document: &Document, with_content: bool) -> Option<Array> {
        let stored = document.stored.borrow();
        let copy = StoredCopy {
            owner: document.owner.borrow().clone(),
            revision: stored.revision.clone(),
            ..StoredCopy::default()
        };
        let info = self.describe(
            &document.name,
            &copy,
            stored.records.values().sum(),
            &document.doc.borrow(),
            with_content,
        );
        // The workspace index describes only stored copies, so a document that exists only in memory gets no revision.
        if let Some(info) = info.as_ref().filter(|_| !document.persistent.get()) {
            info.set(1, JsValue::UNDEFINED);
        }
        info
    }

    fn describe(
        &self,
        name: &DocumentName,
        copy: &StoredCopy,
        bytes: usize,
        doc: &Doc,
        with_content: bool,
    ) -> Option<Array> {
        if doc.version().is_empty() {
            return None;
        }
        let content = with_content.then(|| self.sink.content(write_document(doc)));
        let fields: [JsValue; 6] = [
            name.as_str().into(),
            layout::index_key(copy.owner.as_deref(), name, &self.prefix),
            copy.revision.as_str().into(),
            Uint8Array::from(&*doc.version().encode()).into(),
            bytes.into(),
            content.unwrap_or_default(),
        ];
        Some(fields.iter().collect())
    }

    /// Describes the next downloaded document, and appends the `[key, value]` pairs that store it to `writes`.
    ///
    /// A download that cannot become a new copy turns into a refresh job.
    pub(crate) fn take_fetched(&self, with_content: bool, writes: &Array) -> Option<Array> {
        loop {
            let fetched = self.client.update(|core| core.take_fetched(&self.prefix))?;
            match self.create_copy(&fetched, with_content, writes) {
                None => self.client.update(|core| core.refresh(fetched.name)),
                info => return info,
            }
        }
    }

    fn create_copy(
        &self,
        fetched: &FetchedDocument,
        with_content: bool,
        writes: &Array,
    ) -> Option<Array> {
        let name = &fetched.name;
        let mut doc = Doc::new(READER);
        doc.keep_tombstones(true);
        for delta in &fetched.deltas {
            doc.merge_without_events(delta).ok()?;
        }
        let acks = Acks {
            relay: doc.version().clone(),
            ..Acks::default()
        };
        let copy = snapshot_copy(&doc, &acks, self.client.setup.borrow().owner());
        let (key, snapshot) = copy.records.first()?;
        let info = self.describe(name, &copy, snapshot.len(), &doc, with_content)?;
        if self.persistent.get() {
            for (key, bytes) in [
                (Key::Document(name.clone()), copy.metadata.as_ref()?),
                (Key::Record(name.clone(), key.clone()), snapshot),
            ] {
                writes.push(&Array::of2(
                    &key.to_js(copy.owner.as_deref()),
                    &Uint8Array::from(&**bytes),
                ));
            }
        } else {
            self.client
                .workspaces
                .memory_copies
                .borrow_mut()
                .insert(name.clone(), Box::new(copy));
        }
        Some(info)
    }

    /// Whether an edit is still being written, and storage is working.
    pub(crate) fn is_storing(&self) -> bool {
        self.store().is_some_and(|store| store.failure().is_none())
            && self.client.documents.all().iter().any(|it| {
                self.covers(&it.name) && it.persistent.get() && it.unsaved(Level::Local) > 0
            })
    }
}

impl Workspaces {
    /// The copy that a workspace keeps in memory, or an empty one.
    pub(crate) fn memory_copy(&self, name: &DocumentName, owner: Owner) -> StoredCopy {
        let copy = self.memory_copies.borrow().get(name).cloned();
        StoredCopy {
            owner,
            ..*copy.unwrap_or_default()
        }
    }

    /// Gives the workspaces what they need of a document before it leaves memory, so that they do not have to read it again.
    pub(crate) fn on_closing(&self, document: &Document) {
        self.keep_in_memory(document);
        if !document.persistent.get() || document.unsaved(Level::Local) > 0 {
            return;
        }
        for workspace in self.all() {
            let needs = workspace.sink.needs_copy(document.name.as_str());
            if let Some(copy) = needs.and_then(|it| workspace.describe_open(document, it)) {
                workspace.sink.closing(copy);
            }
        }
    }

    /// Keeps a closing document in memory if it belongs to a workspace and is not stored.
    fn keep_in_memory(&self, document: &Document) {
        let doc = document.doc.borrow();
        if !document.persistent.get()
            && !doc.version().is_empty()
            && self.worker_for(&document.name).is_some()
        {
            let copy = snapshot_copy(
                &doc,
                &document.progress().acks,
                document.owner.borrow().clone(),
            );
            self.memory_copies
                .borrow_mut()
                .insert(document.name.clone(), Box::new(copy));
            self.on_written(document.name.as_str());
        }
    }

    /// Switches to storage that has become available. Unsent changes reach it through [`crate::runtime::retained`].
    pub(crate) fn on_storage_recovered(&self) {
        self.memory_copies.take();
        self.rescan();
    }
}

fn snapshot_copy(doc: &Doc, acks: &Acks, owner: Owner) -> StoredCopy {
    let snapshot = doc.save_for(&acks.relay);
    let key = record::key(
        Kind::Snapshot,
        &VersionVector::new(),
        doc.version(),
        &snapshot,
    );
    StoredCopy {
        owner,
        metadata: Some(Metadata::encode(acks, host::random_u64())),
        records: vec![(key.into(), record::encode(Kind::Snapshot, &snapshot))],
        ..StoredCopy::default()
    }
}
