//! The thread that reads changes and documents for peers.

use std::sync::{mpsc as blocking, Arc};
use std::thread;
use std::time::Duration;

use driftwood_crdt::{Dot, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentLog, DocumentName, MarkId, FETCH_DELTAS_MAX};

use super::groups::Groups;
use super::recent::Recent;
use super::{failed, Done, Results, Task};

/// The bytes read for one load. The node requests the rest when the link has room.
const LOAD_BYTES: usize = 128 << 10;

/// The retry delay when file descriptors run out.
const READ_AGAIN: Duration = Duration::from_millis(100);

/// The most bytes read before waiting for the running commit.
const LOADS_BYTES: usize = 4 << 20;

pub(super) fn load(
    (store, recent): (&dyn Store, &Recent),
    loads: &blocking::Receiver<Task>,
    groups: &Groups,
    scrubs: &blocking::Sender<Vec<MarkId>>,
    done: &Results,
) {
    while let Ok(first) = loads.recv() {
        let mut answers = Vec::new();
        let mut bytes_left = LOADS_BYTES;
        let mut next = Some(first);
        while let Some(task) = next {
            match read((store, recent), task, groups, &mut answers) {
                Ok(bytes) => bytes_left = bytes_left.saturating_sub(bytes),
                Err(error) => {
                    let _ = done.send(Done::Broken(error));
                    return;
                }
            }
            next = if bytes_left > 0 {
                loads.try_recv().ok()
            } else {
                None
            };
        }
        if !groups.wait() {
            return;
        }
        for answer in answers {
            let _ = match answer {
                Done::Purged { ids } => scrubs.send(ids).map_err(drop),
                answer => done.send(answer).map_err(drop),
            };
        }
    }
}

/// Executes one task and returns the number of bytes read.
fn read(
    (store, recent): (&dyn Store, &Recent),
    task: Task,
    groups: &Groups,
    answers: &mut Vec<Done>,
) -> Result<usize, StoreError> {
    if let Task::Purge { ids } = task {
        answers.push(Done::Purged { ids });
        return Ok(0);
    }
    if let Task::Fetch { link, documents } = task {
        // The client opens a document that is left out, and that load reports the error.
        let documents: Vec<_> = documents
            .into_iter()
            .filter_map(|name| shorten((name.clone(), store.load(&name).ok()?)))
            .collect();
        let bytes = documents
            .iter()
            .flat_map(|(_, deltas)| deltas)
            .map(|delta| delta.len())
            .sum();
        answers.push(Done::Fetched { link, documents });
        return Ok(bytes);
    }
    let Task::Load {
        link,
        document,
        since,
        anchors,
    } = task
    else {
        return Ok(0);
    };
    let find = || {
        if !anchors.is_empty() {
            return with_anchors(store, &document, &since, &anchors);
        }
        match recent.since(&document, &since, LOAD_BYTES) {
            Some(deltas) => Ok(deltas),
            None => store.load_some(&document, &since, LOAD_BYTES),
        }
    };
    let mut found = find();
    while found.as_ref().is_err_and(StoreError::is_out_of_descriptors) && !groups.have_ended() {
        thread::sleep(READ_AGAIN);
        found = find();
    }
    let deltas = match found {
        Ok(deltas) => deltas,
        Err(error) => {
            let code = error.code().ok_or(error)?;
            answers.push(failed(store, recent, document.clone(), code));
            Vec::new()
        }
    };
    let bytes = deltas.iter().map(|delta| delta.len()).sum();
    answers.push(Done::Loaded {
        link,
        document,
        deltas,
    });
    Ok(bytes)
}

/// The missing changes as one delta, with the tombstones that the peer has collected. Reads the whole
/// document.
pub(crate) fn with_anchors(
    store: &dyn Store,
    document: &DocumentName,
    since: &VersionVector,
    anchors: &[Dot],
) -> Result<Vec<Arc<[u8]>>, StoreError> {
    let doc = store.merged(document)?;
    Ok(vec![doc.delta_with_anchors(since, anchors).encode().into()])
}

/// Merges a long log, so that the client stores few records. `None` if it cannot be merged.
pub(crate) fn shorten((name, mut deltas): DocumentLog) -> Option<DocumentLog> {
    if deltas.len() > FETCH_DELTAS_MAX {
        let mut doc = driftwood_store::empty_document();
        for delta in &deltas {
            doc.merge_without_events(delta).ok()?;
        }
        deltas = vec![doc.encode_whole().into()];
    }
    Some((name, deltas))
}
