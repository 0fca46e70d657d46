//! Stores a batch of remote changes to closed documents in one transaction; see [`driver::Workspace::merge_update`].
//!
//! [`driver::Workspace::merge_update`]: driftwood_client_core::driver::Workspace::merge_update

use std::cell::RefCell;
use std::future::Future;
use std::rc::Rc;

use driftwood_client_core::driver::DownloadResult;
use driftwood_crdt::{Delta, Doc};
use driftwood_sync::DocumentName;
use js_sys::{Array, Uint8Array};

use super::Workspace;
use super::copies::READER;
use crate::platform::error::Failure;
use crate::runtime::document::compaction::is_plain;
use crate::setup::Owner;
use crate::storage::database::{Operation, Queued, Rows};
use crate::storage::layout::{Key, StoredCopy, part};
use crate::storage::loading::{self, Metadata};
use crate::storage::record::{self, Kind};

/// A copy after its update.
struct Updated {
    name: DocumentName,
    /// The owner and the revision marker.
    copy: StoredCopy,
    bytes: usize,
    doc: Doc,
}

type Results = Rc<RefCell<Vec<Updated>>>;

impl Workspace {
    /// Starts the transaction of the next batch, if there is one. The future describes the updated copies, which the caller must
    /// report to `download_ended`. The batch's other documents are opened instead.
    pub(crate) fn store_updates(
        &self,
        max: usize,
        with_content: bool,
    ) -> Option<impl Future<Output = Array> + use<>> {
        let (names, owner) = self.start_updates(max);
        names.first()?;
        let (workspace, results) = (self.clone(), Results::default());
        let queued = self.begin_updates(&names, owner, results.clone());
        Some(async move {
            // An open document reports a failure of the storage, and retries its write.
            let is_stored = async { queued?.complete().await }.await.is_ok();
            let mut results = results.take().into_iter().filter(|_| is_stored).peekable();
            let infos = Array::new();
            for name in names {
                let updated = results.next_if(|it| it.name == name);
                let describe = |it: Updated| {
                    workspace.describe(&name, &it.copy, it.bytes, &it.doc, with_content)
                };
                match updated.and_then(describe) {
                    Some(info) => drop(infos.push(&info)),
                    None => workspace.download_ended(&name, DownloadResult::Superseded),
                }
            }
            infos
        })
    }

    fn begin_updates(
        &self,
        names: &[DocumentName],
        owner: Owner,
        results: Results,
    ) -> Result<Queued, Failure> {
        let mut ranges = Vec::new();
        for name in names {
            ranges.append(&mut StoredCopy::content_ranges(owner.as_deref(), name)?);
        }
        let (workspace, names) = (self.clone(), names.to_vec());
        let database = self.client.connected_store()?.database();
        Ok(database.update(&ranges, move |rows: Rows| {
            let (mut rest, mut operations, mut updated) = (&rows[..], Vec::new(), Vec::new());
            for name in &names {
                let count = (rest.iter())
                    .take_while(|(key, _)| part(key, 1) == name.as_str())
                    .count();
                let copy = StoredCopy::from_rows(owner.clone(), &rest[..count]);
                updated.extend(workspace.update_copy(name, copy, &mut operations));
                rest = &rest[count..];
            }
            results.replace(updated);
            operations
        }))
    }

    fn update_copy(
        &self,
        name: &DocumentName,
        mut copy: StoredCopy,
        operations: &mut Vec<Operation>,
    ) -> Option<Updated> {
        let (mut acks, salt) = Metadata::decode(copy.metadata.as_deref())?;
        let mut loaded = loading::load(READER, &std::mem::take(&mut copy.records)).ok()?;
        let format = loaded
            .format
            .filter(|it| *it == self.client.format_of(name))?;
        if !is_plain(&loaded) {
            return None;
        }
        let deltas = self.merge_update((name, &copy.owner), &mut loaded.doc, &mut acks)?;
        let mut put = |key: Key, bytes: &[u8]| {
            let value = Uint8Array::from(bytes).into();
            operations.push((key.to_js(copy.owner.as_deref()), Some(value)));
        };
        let mut bytes = loaded.merged.values().sum();
        for delta in deltas {
            let (from, to) = Delta::span(&delta).expect("the delta has been merged");
            let encoded = format.encode(Kind::Delta, &delta);
            copy.revision = record::key(Kind::Delta, &from, &to, &delta);
            put(
                Key::Record(name.clone(), copy.revision.as_str().into()),
                &encoded,
            );
            bytes += encoded.len();
        }
        put(Key::Revision(name.clone()), copy.revision.as_bytes());
        put(Key::Document(name.clone()), &Metadata::encode(&acks, salt));
        Some(Updated {
            name: name.clone(),
            copy,
            bytes,
            doc: loaded.doc,
        })
    }
}
