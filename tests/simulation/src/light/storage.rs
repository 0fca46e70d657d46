//! The storage of a light client, and its end of a workspace.

use driftwood_client_core::ComparisonState;
use driftwood_client_core::driver::io::{
    self, Decoded, Found, OutboxRow, Record, StoredCopy, WorkspaceEvent,
};
use driftwood_client_core::driver::{DownloadResult, Lease, Owner, Workspace};
use driftwood_crdt::{Doc, ReplicaId};
use driftwood_sync::DocumentName;

use super::Client;
use crate::device::Failure;

pub(crate) type Copy = StoredCopy<Option<Doc>>;

impl Client {
    /// Returns the content of an open or stored document.
    pub(crate) fn content(&self, name: &DocumentName) -> Option<Doc> {
        let open = self.document(name).map(|it| it.doc.borrow().clone());
        open.or_else(|| self.copies.borrow().get(name)?.records.clone())
    }
}

impl io::Storage for Client {
    type Records = Option<Doc>;
    type Decoded = Doc;
    type Lock = ();

    fn is_connected(&self) -> bool {
        self.may_connect()
    }

    fn may_connect(&self) -> bool {
        !self.setup().memory
    }

    /// [`Client::settle`] reports the writes.
    fn commit(&self) {}

    fn commit_now(&self) {}

    fn write_failure(&self) -> Option<Failure> {
        None
    }

    fn is_idle(&self) -> bool {
        self.flushed.borrow().is_empty()
    }

    async fn find(&self, name: &DocumentName, _: Owner) -> Result<Found<Option<Doc>>, Failure> {
        let mut own = self.copies.borrow().get(name).cloned().unwrap_or_default();
        (own.exists, own.records) = (own.metadata.is_some(), self.content(name));
        Ok(Found {
            own,
            ..Found::default()
        })
    }

    fn decode(&self, replica: ReplicaId, doc: Option<Doc>) -> Result<Decoded<Doc>, Failure> {
        let content = doc.unwrap_or_else(|| Doc::new(replica));
        Ok(Decoded {
            version: content.version().clone(),
            content,
            is_damaged: false,
            // Every upload then opens its document, so there are no batches to store.
            is_plain: false,
        })
    }

    async fn read_outbox(&self, _: Owner, _: bool) -> Result<Vec<OutboxRow>, Failure> {
        let mut rows = Vec::new();
        for (name, copy) in &*self.copies.borrow() {
            rows.extend(copy.outbox.iter().map(|(_, destination)| OutboxRow {
                name: name.clone(),
                destination: destination.clone(),
            }));
        }
        Ok(rows)
    }

    async fn read_comparison(&self) -> Result<Option<ComparisonState>, Failure> {
        Ok(self.comparison.borrow().clone())
    }

    fn store_record(&self, _: Owner, record: Record<'_>) {
        if let Record::Comparison(state) = record {
            self.comparison.replace(Some(state));
        }
    }

    async fn list_copies(
        &self,
        _: &ComparisonState,
        _: bool,
    ) -> Result<Vec<DocumentName>, Failure> {
        let copies = self.copies.borrow();
        let stored = copies.iter().filter(|(_, it)| it.metadata.is_some());
        Ok(stored.map(|(name, _)| name.clone()).collect())
    }

    async fn read_listing(
        &self,
        _: &str,
        _: Owner,
    ) -> Result<Option<driftwood_client_core::driver::io::FoundListing>, Failure> {
        Ok(None)
    }

    async fn lease(&self, _: Option<ReplicaId>) -> Lease<()> {
        Lease {
            lock: Some(()),
            ..Lease::for_session(self.rng.replica())
        }
    }

    async fn retire(&self, _: ReplicaId) -> bool {
        true
    }
}

pub(crate) struct Index;

impl io::Index<Client> for Index {
    fn tell(&self, _: WorkspaceEvent<'_, Failure>) {}

    async fn update(
        &self,
        workspace: &Workspace<Client>,
        names: Option<&[DocumentName]>,
    ) -> Result<(), Failure> {
        let copies = &workspace.client.copies;
        let all = || copies.borrow().keys().cloned().collect();
        for name in names.map_or_else(all, <[_]>::to_vec) {
            let version = |it: &Copy| Some(it.records.as_ref()?.version().clone());
            let version = copies.borrow().get(&name).and_then(version);
            workspace.set_stored(&name, &version.unwrap_or_default());
        }
        Ok(())
    }

    async fn store_downloads(&self, workspace: &Workspace<Client>) -> Result<bool, Failure> {
        let client = &workspace.client;
        let mut stored = Vec::new();
        while let Some(download) = workspace.take_download() {
            let copy = Copy {
                metadata: Some((download.acks, client.rng.next())),
                records: Some(download.doc),
                ..Copy::default()
            };
            stored.push((download.name, Some((copy, download.deltas))));
        }
        let (names, owner) = workspace.start_updates(usize::MAX);
        for name in names {
            let mut copy = client
                .copies
                .borrow()
                .get(&name)
                .cloned()
                .unwrap_or_default();
            let parts = copy.records.as_mut().zip(copy.metadata.as_mut());
            let deltas = parts
                .and_then(|(doc, (acks, _))| workspace.merge_update((&name, &owner), doc, acks));
            stored.push((name, deltas.map(|it| (copy, it))));
        }
        let has_downloads = !stored.is_empty();
        for (name, download) in stored {
            let Some((copy, deltas)) = download else {
                workspace.download_ended(&name, DownloadResult::Superseded);
                continue;
            };
            let version = copy.records.as_ref().map(|it| it.version().clone());
            let deltas = deltas.into_iter().map(|it| (name.clone(), it));
            client.appended.borrow_mut().extend(deltas);
            client.copies.borrow_mut().insert(name.clone(), copy);
            workspace.download_ended(&name, DownloadResult::Stored(&version.unwrap_or_default()));
        }
        Ok(has_downloads)
    }
}
