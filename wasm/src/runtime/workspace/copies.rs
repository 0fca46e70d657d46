//! Lists, reads and creates the local copies of a workspace's documents without opening them.

use driftwood_client_core::Acks;
use driftwood_client_core::driver::Download;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::driver::io::Storage as _;
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Level, deletion};
use js_sys::{Array, Uint8Array};
use wasm_bindgen::JsValue;

use super::Workspace;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{encryption, stashing};
use crate::runtime::document::Document;
use crate::runtime::document::snapshot::write_document;
use crate::setup::Owner;
use crate::storage::database::Rows;
use crate::storage::layout::{self, Key, StoredCopy};
use crate::storage::loading::{self, Metadata, corrupt};
use crate::storage::record::{self, Format, Kind};
use crate::storage::stash::Changes;

/// The replica ID of documents that are only read.
pub(super) const READER: ReplicaId = ReplicaId::new(0);

impl Workspace {
    /// Applies `read` to the content of a local copy.
    pub(crate) async fn read_with<T>(
        &self,
        name: &DocumentName,
        read: fn(&Doc) -> T,
    ) -> Result<T, Failure> {
        if let Some(document) = self.client.document(name) {
            return Ok(read(&document.doc.borrow()));
        }
        let copy = self.read_copy(name).await?;
        Ok(read(&loading::load(READER, &copy.records)?.doc))
    }

    async fn read_copy(&self, name: &DocumentName) -> Result<StoredCopy, Failure> {
        let client = &self.client;
        let (owner, mut copy) = if self.is_stored() {
            let (copy, _) = client.read_own_copy(name).await?;
            (copy.owner, copy.records)
        } else {
            (None, client.read_memory(name).records)
        };
        let stashed = stashing::visible(client, self.user.borrow().as_deref());
        let own = stashed.iter().filter(|it| it.name == *name);
        copy.records.extend(own.filter_map(Changes::record));
        Ok(StoredCopy {
            owner,
            revision: copy.revision,
            records: copy.records,
            ..StoredCopy::default()
        })
    }

    /// The names of all documents that have a snapshot from before their expiry, also outside the prefix. Names may repeat.
    pub(crate) async fn expired_names(&self) -> Result<Array, Failure> {
        let (user, names) = (self.user.borrow().clone(), Array::new());
        self.client.commit_unless_failing();
        if let Some(store) = self.store() {
            for name in layout::expired(&store.database(), user.as_deref()).await? {
                names.push(&name.into());
            }
        }
        for (name, _) in self.client.expired.borrow().iter() {
            names.push(&name.as_str().into());
        }
        Ok(names)
    }

    /// The names of all local copies, also outside the prefix. A name is repeated if it has several copies.
    pub(crate) async fn stored_names(&self) -> Result<Array, Failure> {
        let user = self.user.borrow().clone();
        let names = Array::new();
        if let Some(store) = self.store() {
            let database = store.database();
            let takes_guest_copies = self.client.setup.borrow().takes_guest_copies();
            let owners = layout::visible_to(user.as_deref());
            let owners = owners.filter(|it| it.is_some() || takes_guest_copies);
            for name in layout::names_of(layout::DOCUMENTS, &database, owners.collect()).await? {
                names.push(&name.into());
            }
        }
        for (name, _) in self.client.memory_copies.borrow().iter() {
            names.push(&name.as_str().into());
        }
        for changes in stashing::visible(&self.client, user.as_deref()) {
            names.push(&changes.name.as_str().into());
        }
        for document in self.client.documents() {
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
        if let Some(document) = self.client.document(name) {
            document.commit();
            return Ok(self.describe_open(&document, with_content));
        }
        let copy = self.read_copy(name).await?;
        let loaded = loading::load(READER, &copy.records)?;
        encryption::check(&self.client, name, loaded.format)?;
        if let Some(mut failure) = corrupt(&loaded.damaged) {
            failure.message = format!("\"{name}\": {}", failure.message);
            self.index.with(|it| it.error(failure.into(), false));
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

    pub(super) fn describe(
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
        let content = with_content.then(|| self.index.with(|it| it.content(write_document(doc))));
        let fields: [JsValue; 7] = [
            name.as_str().into(),
            layout::index_key(copy.owner.as_deref(), name, &self.prefix),
            copy.revision.as_str().into(),
            Uint8Array::from(&*doc.version().encode()).into(),
            bytes.into(),
            content.flatten().unwrap_or_default(),
            (doc.has_erasures() || deletion::is_deleted(doc.version())).into(),
        ];
        Some(fields.iter().collect())
    }

    /// Describes the next downloaded document, and appends the `[key, value]` pairs that store it to `writes`.
    pub(crate) fn take_fetched(&self, with_content: bool, writes: &Array) -> Option<Array> {
        let Download {
            name, doc, acks, ..
        } = self.take_download()?;
        let copy = snapshot_copy(
            self.client.format_of(&name),
            &doc,
            &acks,
            self.client.setup.borrow().owner(),
        );
        let (key, snapshot) = copy.records.first()?;
        let info = self.describe(&name, &copy, snapshot.len(), &doc, with_content);
        if self.is_persistent() {
            for (key, bytes) in [
                (Key::Document(name.clone()), copy.metadata.as_ref()?),
                (Key::Record(name, key.clone()), snapshot),
            ] {
                writes.push(&Array::of2(
                    &key.to_js(copy.owner.as_deref()),
                    &Uint8Array::from(&**bytes),
                ));
            }
        } else {
            let mut copies = self.client.memory_copies.borrow_mut();
            copies.insert(name, Box::new(copy));
        }
        info
    }
}

/// Gives the workspaces what they need of a document before it leaves memory, so that they do not have to read it again. If the
/// document is not stored, its workspace keeps it in memory.
pub(crate) fn on_closing(document: &Document) {
    let (client, name, doc) = (&document.client, &document.name, document.doc.borrow());
    if !document.persistent.get() {
        if !doc.version().is_empty() && client.workspace_for(name).is_some() {
            let owner = document.owner.borrow().clone();
            let copy = Box::new(snapshot_copy(
                document.format,
                &doc,
                &document.progress().acks,
                owner,
            ));
            client.memory_copies.borrow_mut().insert(name.clone(), copy);
            client.on_copy_written(name.as_str());
        }
    } else if document.unsaved(Level::Local) == 0 {
        describe_to_workspaces(document);
    }
}

/// Describes a stored document to each workspace whose index it has outdated.
pub(crate) fn describe_to_workspaces(document: &Document) {
    let workspaces = document.client.workspaces().into_iter();
    for workspace in workspaces
        .filter(|it| it.is_dirty(&document.name))
        .map(Workspace)
    {
        workspace.index.with(|sink| {
            let copy = workspace.describe_open(document, sink.needs_content());
            copy.map(|it| sink.closing(it, document.is_draft()))
        });
    }
}

fn snapshot_copy(format: Format, doc: &Doc, acks: &Acks, owner: Owner) -> StoredCopy {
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
        records: vec![(key.into(), format.encode(Kind::Snapshot, &snapshot))],
        ..StoredCopy::default()
    }
}
