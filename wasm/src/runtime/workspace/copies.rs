//! Lists, reads and describes the local copies of a workspace's documents without opening them.

use driftwood_client_core::Acks;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::driver::io::Storage as _;
use driftwood_client_core::storage::changes::Changes;
use driftwood_client_core::storage::copy::{self, StoredCopy};
use driftwood_client_core::storage::inventory;
use driftwood_client_core::storage::layout::{self, CopyId, EXPIRED};
use driftwood_client_core::storage::loading::{self, Loaded, corrupt};
use driftwood_client_core::storage::record::{self, Format, Kind};
use driftwood_client_core::storage::view::View;
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, Level};
use js_sys::{Array, Uint8Array};
use wasm_bindgen::{JsCast as _, JsValue};

use super::Workspace;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{encryption, stashing};
use crate::runtime::document::Document;
use crate::runtime::document::snapshot::write_document;
use crate::setup::Owner;
use crate::storage::stash;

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
        Ok(read(&self.load_copy(name).await?.2.doc))
    }

    async fn load_copy(&self, name: &DocumentName) -> Result<(Owner, Acks, Loaded), Failure> {
        let client = &self.client;
        let (acks, owner, mut copy) = if self.is_stored() {
            let (copy, _) = client.read_own_copy(name).await?;
            (copy.acks(), copy.owner, copy.records)
        } else {
            let copy = client.read_memory(name);
            (copy.acks(), None, copy.records)
        };
        let stashed = stashing::visible(client, self.user().as_deref());
        let own = stashed.iter().filter(|it| it.name == *name);
        (copy.records).extend(
            own.filter_map(stash::Changes::record)
                .map(|it| (it.0, it.1)),
        );
        Ok((
            owner,
            acks,
            loading::load(READER, &copy.records, &copy.version)?,
        ))
    }

    /// The names of all documents that have a snapshot from before their expiry, also outside the prefix. Names may repeat.
    pub(crate) async fn expired_names(&self) -> Result<Array, Failure> {
        let (user, names) = (self.user(), Array::new());
        self.client.commit_unless_failing();
        if self.store().is_some() {
            let query = |view: &View<'_>| inventory::with_row(view, EXPIRED, user.as_deref());
            for name in self.client.query(query).await? {
                names.push(&name.as_str().into());
            }
        }
        for (name, _) in self.client.expired.borrow().iter() {
            names.push(&name.as_str().into());
        }
        Ok(names)
    }

    /// The names of all local copies, also outside the prefix. A name is repeated if it has several copies.
    pub(crate) async fn stored_names(&self) -> Result<Array, Failure> {
        let user = self.user();
        let names = Array::new();
        if let Some(store) = self.store() {
            let takes_guest_copies = self.client.setup().takes_guest_copies();
            let query = |view: &View<'_>| {
                let owners = layout::visible_to(user.as_deref());
                let owners = owners.filter(|it| it.is_some() || takes_guest_copies);
                (owners.flat_map(|owner| copy::names(view, owner, ""))).collect::<Vec<_>>()
            };
            for name in self.client.query(query).await? {
                names.push(&name.as_str().into());
            }
            if let Some(damage) = store.database().damage() {
                self.index
                    .with(|it| it.error(Failure::from(damage).into(), false));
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

    /// Reads the current index rows of some documents; see `readIndex` in `ts/core.d.ts`.
    pub(crate) async fn read_index(&self, names: &[String]) -> Result<Array, Failure> {
        let user = self.user();
        let find = |view: &View<'_>, name: &str| {
            let name = DocumentName::new(name).ok()?;
            let (own, guest) = (
                CopyId::new(user.as_deref(), &name),
                CopyId::new(None, &name),
            );
            // No row describes two copies, which are merged when the document opens.
            let id = match user.is_some() && copy::exists(view, &guest) {
                true if copy::exists(view, &own) => return None,
                true => &guest,
                false => &own,
            };
            copy::summary(view, id, &self.prefix)
        };
        // One text and one array cross into JavaScript much faster than a pair for each document.
        let query = |view: &View<'_>| {
            let (mut text, mut versions) = (Vec::new(), Vec::new());
            for (index, name) in names.iter().enumerate() {
                if let Some((version, row)) = find(view, name) {
                    versions.extend(version);
                    let comma = if text.is_empty() { "" } else { "," };
                    text.extend(format!("{comma}[{index},{},", versions.len()).bytes());
                    text.extend(row);
                    text.push(b']');
                }
            }
            (text, versions)
        };
        let (text, versions) = match self.store() {
            Some(_) => self.client.query(query).await?,
            None => Default::default(),
        };
        let text = str::from_utf8(&text).unwrap_or_default();
        Ok(Array::of2(&text.into(), &Uint8Array::from(&*versions)))
    }

    /// Adds index rows to some changes; see `IndexWrite` in `ts/core.d.ts`. Returns their copies.
    pub(crate) fn add_rows(&self, changes: &mut Changes, writes: &Array) -> Vec<CopyId> {
        let add = |write: JsValue| {
            let write: Array = write.unchecked_into();
            let name = DocumentName::new(&write.get(0).as_string()?).ok()?;
            let id = CopyId::new(write.get(1).as_string().as_deref(), &name);
            let version = VersionVector::decode(&Uint8Array::new(&write.get(2)).to_vec()).ok()?;
            let row = write.get(3).as_string()?;
            (self.store()?).add_summary(changes, (&id, &version), (&self.prefix, row.as_bytes()));
            Some(id)
        };
        writes.iter().filter_map(add).collect()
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
        let (owner, acks, loaded) = self.load_copy(name).await?;
        encryption::check(&self.client, name, loaded.format)?;
        if let Some(mut failure) = corrupt(&loaded.damaged).map(Failure::from) {
            failure.message = format!("\"{name}\": {}", failure.message);
            self.index.with(|it| it.error(failure.into(), false));
        }
        let (id, bytes) = (
            CopyId::new(owner.as_deref(), name),
            loaded.merged.values().sum(),
        );
        let info = self.describe(&id, bytes, &loaded.doc, with_content);
        // Acknowledgements are stored late, so their absence alone proves nothing.
        let is_fragment =
            acks.relay.is_empty() && self.may_lack_download(name, loaded.doc.version());
        Ok(info.inspect(|it| it.set(5, is_fragment.into())))
    }

    /// Returns whether an open document has at most the edits that were made before its download.
    pub(crate) fn is_fragment(&self, document: &Document) -> bool {
        let is_loaded = document.progress().is_loaded;
        !is_loaded && self.may_lack_download(&document.name, document.doc.borrow().version())
    }

    fn describe_open(&self, document: &Document, with_content: bool) -> Option<Array> {
        let id = CopyId::new(document.owner().as_deref(), &document.name);
        let bytes = document.stored.borrow().bytes();
        let info = self.describe(&id, bytes, &document.doc.borrow(), with_content);
        // The workspace index describes only stored copies.
        if let Some(info) = info.as_ref().filter(|_| !document.is_persistent()) {
            info.set(1, JsValue::UNDEFINED);
        }
        info.inspect(|it| it.set(5, self.is_fragment(document).into()))
    }

    pub(super) fn describe(
        &self,
        id: &CopyId,
        bytes: usize,
        doc: &Doc,
        with_content: bool,
    ) -> Option<Array> {
        if doc.version().is_empty() {
            return None;
        }
        let content = with_content.then(|| self.index.with(|it| it.content(write_document(doc))));
        Some(Array::of5(
            &id.name.as_str().into(),
            &id.owner.as_deref().map_or(JsValue::NULL, JsValue::from),
            &Uint8Array::from(&*doc.version().encode()),
            &bytes.into(),
            &content.flatten().unwrap_or_default(),
        ))
    }
}

/// Gives the workspaces what they need of a document before it leaves memory, so that they do not have to read it again. If the
/// document is not stored, its workspace keeps it in memory.
pub(crate) fn on_closing(document: &Document) {
    let (client, name, doc) = (&document.client, &document.name, document.doc.borrow());
    if !document.is_persistent() {
        if !doc.version().is_empty() && client.workspace_for(name).is_some() {
            let owner = document.owner();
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

/// A copy that stays in memory.
pub(super) fn snapshot_copy(format: Format, doc: &Doc, acks: &Acks, owner: Owner) -> StoredCopy {
    let (snapshot, mut copy) = (doc.save_for(&acks.relay), StoredCopy::default());
    let key = record::key(
        Kind::Snapshot,
        &VersionVector::new(),
        doc.version(),
        &snapshot,
    );
    copy.owner = owner;
    copy.head.metadata = Some((acks.clone(), host::random_u64()));
    (copy.records).push((key.into(), format.encode(Kind::Snapshot, &snapshot)));
    copy
}
