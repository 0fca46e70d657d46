//! Stores a workspace's downloads in batches, without opening the documents.
//!
//! The wrapper takes the documents one by one and summarizes them. Their content and their index rows then share one commit.

use driftwood_client_core::driver::DownloadResult;
use driftwood_client_core::storage::changes::Rewrite;
use driftwood_client_core::storage::downloads;
use driftwood_client_core::storage::layout::CopyId;
use js_sys::Array;

use super::Workspace;
use super::copies::snapshot_copy;
use crate::platform::error::Failure;
use crate::platform::host;

impl Workspace {
    fn begin_downloads(&self) -> u64 {
        let begin = || {
            (
                self.store().map_or(0, |it| it.removals_seen()),
                host::random_u64(),
            )
        };
        self.index
            .downloads
            .borrow_mut()
            .start
            .get_or_insert_with(begin)
            .1
    }

    /// Reads up to `max` closed copies for which changes have arrived, unless there are none.
    pub(crate) fn read_outdated(&self, max: usize) -> Option<impl Future<Output = ()> + use<>> {
        let ((names, owner), workspace) = (self.start_updates(max), self.clone());
        let store = names.first().map(|_| self.client.connected_store())?;
        Some(async move {
            let read =
                async { Ok::<_, Failure>(store?.read_all(&names, owner.as_deref(), false).await?) };
            let mut copies = read.await.unwrap_or_default().into_iter();
            let all: Vec<_> = names.into_iter().map(|it| (it, copies.next())).collect();
            workspace.begin_downloads();
            (workspace.index.downloads.borrow_mut().copies).extend(all.into_iter().rev());
        })
    }

    /// Adds the next download to the batch, and describes its copy. The caller must report it to `download_ended`.
    pub(crate) fn take_into_batch(&self, with_content: bool) -> Option<Array> {
        let (client, batch) = (&self.client, &self.index.downloads);
        loop {
            let Some((name, copy)) = batch.borrow_mut().copies.pop() else {
                break;
            };
            let mut changes = batch.borrow_mut().changes.take();
            let merged = copy.and_then(|it| {
                let id = CopyId::new(it.owner.as_deref(), &name);
                Some((downloads::update(self, &mut changes, &id, it)?, id))
            });
            batch.borrow_mut().changes = changes;
            if let Some(((doc, bytes), id)) = merged {
                batch.borrow_mut().has_updates = true;
                return self.describe(&id, bytes, &doc, with_content);
            }
            self.download_ended(&name, DownloadResult::Superseded);
        }
        let download = self.take_download()?;
        let id = CopyId::new(client.setup().owner().as_deref(), &download.name);
        let (format, seed) = (client.format_of(&id.name), self.begin_downloads());
        let bytes = if self.is_persistent() {
            downloads::add(
                batch.borrow_mut().changes.copy(&id),
                format,
                &download,
                seed,
            )
        } else {
            let copy = snapshot_copy(format, &download.doc, &download.acks, id.owner.clone());
            let bytes = copy.records[0].1.len();
            (client.memory_copies.borrow_mut()).insert(id.name.clone(), Box::new(copy));
            bytes
        };
        self.describe(&id, bytes, &download.doc, with_content)
    }

    /// Ends the batch. The future stores those of its copies that have one of these index rows.
    pub(crate) fn write_batch(
        &self,
        rows: &Array,
    ) -> impl Future<Output = Result<(), Failure>> + use<> {
        let mut batch = self.index.downloads.borrow_mut();
        let (mut changes, has_updates) =
            (batch.changes.take(), std::mem::take(&mut batch.has_updates));
        let removals_seen = batch.start.unwrap_or_default().0;
        if batch.copies.is_empty() {
            batch.start = None;
        }
        drop(batch);
        let kept = self.add_rows(&mut changes, rows);
        changes.retain(&kept);
        if !has_updates && changes.fills_bucket() {
            changes.rewrite = Rewrite::Buckets;
        }
        let store = self.store().filter(|_| !changes.is_empty());
        let written = store.map(|it| it.write_unqueued(changes, removals_seen));
        async move {
            if let Some(written) = written {
                written.await?;
            }
            Ok(())
        }
    }
}
