//! The threads that read changes and documents for peers.

use std::sync::{Arc, mpsc as blocking};
use std::thread;
use std::time::Duration;

use driftwood_crdt::codec::sealed;
use driftwood_crdt::{Dot, VersionVector};
use driftwood_store::{Store, StoreError};
use driftwood_sync::{DocumentLog, DocumentName};

use super::groups::Groups;
use super::recent::Recent;
use super::{Done, Extra, PassOn, Results, Task, failed};
use crate::builds::first_download::Download;
use crate::builds::{BuildError, Builds, Needs, merge, sealed_log};

/// The maximum bytes of deltas read at a time for one peer. The rest is read once the peer's send queue has room.
const LOAD_BYTES: usize = 128 << 10;

/// The retry delay when file descriptors run out.
const READ_AGAIN: Duration = Duration::from_millis(100);

/// The maximum bytes read for one batch of load tasks. After each batch, the thread waits until the running group commit
/// is durable, and then sends the results.
const LOADS_BYTES: usize = 4 << 20;

/// The outcome of a [`Task::Load`].
enum Found {
    Deltas(Vec<Arc<[u8]>>),
    /// See [`Done::Deferred`].
    Slow,
    /// See [`Done::LoadTooLarge`].
    TooLarge,
}

pub(super) fn load(
    (store, recent, builds): (&dyn Store, &Recent, &Builds),
    loads: &blocking::Receiver<Task>,
    groups: &Groups,
    pass_on: &PassOn,
    done: &Results,
) {
    while let Ok(first) = loads.recv() {
        let mut answers = Vec::new();
        let mut bytes_left = LOADS_BYTES;
        let mut next = Some(first);
        while let Some(task) = next {
            match read((store, recent, builds), task, groups, &mut answers) {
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
            match answer {
                Done::Purged { ids } => pass_on(ids),
                answer => drop(done.send(answer)),
            }
        }
    }
}

/// Executes one task and returns the number of bytes read.
fn read(
    (store, recent, builds): (&dyn Store, &Recent, &Builds),
    task: Task,
    groups: &Groups,
    answers: &mut Vec<Done>,
) -> Result<usize, StoreError> {
    if let Task::Purge { ids } = task {
        answers.push(Done::Purged { ids });
        return Ok(0);
    }
    if let Task::Fetch { link, documents } = task {
        // Unreadable documents are left out. The client then opens each of them individually, which reports the error.
        let documents: Vec<_> = documents
            .into_iter()
            .filter_map(|name| shorten(builds, (name.clone(), store.load(&name).ok()?)))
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
        extra,
    } = task
    else {
        return Ok(0);
    };
    let find = || {
        let download = match &extra {
            Extra::Anchors(anchors) => {
                let deltas = with_anchors((store, builds), &document, &since, anchors)?;
                return Ok(deltas.map_or(Found::TooLarge, Found::Deltas));
            }
            Extra::FirstDownload { wanted, is_quick } => {
                builds.first_download(store, &document, (&since, wanted), *is_quick)?
            }
            Extra::None => Download::Stored,
        };
        Ok(match download {
            Download::Deltas(deltas) => Found::Deltas(deltas),
            Download::Slow => Found::Slow,
            Download::Stored => Found::Deltas(match recent.since(&document, &since, LOAD_BYTES) {
                Some(deltas) => deltas,
                None => store.load_some(&document, &since, LOAD_BYTES)?,
            }),
        })
    };
    let mut found: Result<_, StoreError> = find();
    while found.as_ref().is_err_and(StoreError::is_out_of_descriptors) && !groups.have_ended() {
        thread::sleep(READ_AGAIN);
        found = find();
    }
    let deltas = match found {
        Ok(Found::Deltas(deltas)) => deltas,
        Ok(Found::Slow) => {
            answers.push(Done::Deferred(Box::new(Task::Load {
                link,
                document,
                since,
                extra: extra.slow(),
            })));
            return Ok(0);
        }
        Ok(Found::TooLarge) => {
            let document = document.clone();
            answers.push(Done::LoadTooLarge { link, document });
            Vec::new()
        }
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

/// Returns the changes after `since` as one delta, including the tombstones in `anchors` that the peer has
/// garbage-collected. This merges the whole document in memory; returns `None` if it is too large for that.
pub(crate) fn with_anchors(
    (store, builds): (&dyn Store, &Builds),
    document: &DocumentName,
    since: &VersionVector,
    anchors: &[Dot],
) -> Result<Option<Vec<Arc<[u8]>>>, StoreError> {
    let build = match builds.load(store, document, Needs::default()) {
        Ok(build) => build,
        Err(BuildError::Store(error)) => return Err(error),
        Err(BuildError::TooLarge(_) | BuildError::SetAside) => return Ok(None),
    };
    if sealed_log::is_sealed(&build.log) {
        // The relay cannot extract tombstones, but a client keeps all those of an encrypted document.
        return store.load_some(document, since, LOAD_BYTES).map(Some);
    }
    // The store's own merge records the damage of a log.
    let doc = merge(document, &build.log).or_else(|_| store.merged(document))?;
    let delta = doc.delta_with_anchors(since, anchors);
    Ok(Some(vec![delta.encode().into()]))
}

/// Prepares a log for a workspace's bulk download; see [`Builds::condense`]. Sealed records become one bundle. After `None`, the
/// client opens the document instead.
pub(crate) fn shorten(builds: &Builds, (name, deltas): DocumentLog) -> Option<DocumentLog> {
    if sealed_log::is_sealed(&deltas) {
        let (_, records) = sealed::compact(deltas.iter().map(|it| &**it)).ok()?;
        return Some((name, vec![sealed::bundle(&records).into()]));
    }
    Some((name, builds.condense(deltas)?))
}
