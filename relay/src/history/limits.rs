//! The limits on a history's size, and the memory that a cut reserves. `docs/relay/history.md` states them.
//!
//! `--memory` never drops a version, because a mistaken value would destroy data. A history that outgrows it *stops*: it keeps its
//! versions, and gets no new ones.

use std::sync::Arc;

use driftwood_crdt::{Delta, Doc};
use driftwood_store::Store;
use driftwood_sync::DocumentName;

use super::Loaded;
use super::error::{HistoryError, Limit, Result};
pub(super) use crate::builds::merge;
use crate::builds::{BuildError, Builds, Needs, Reservation};

/// The peak memory of an operation, as a multiple of the decoded size of the history or its document, whichever is larger.
/// `crdt/tests/bounds/timeline.rs` checks this factor.
const MEMORY_FACTOR: u64 = 3;

const UNNAMED_MAX: usize = 2_000;

/// A replaced version is exempt from the size limit for this long, so that a restore can be reversed.
const REPLACED_MS: u64 = 86_400_000;

/// The peak memory of an operation on a history and a document of these decoded sizes.
pub(super) fn memory(history_bytes: u64, document_bytes: u64) -> u64 {
    history_bytes.max(document_bytes) * MEMORY_FACTOR
}

/// The limit on the decoded size of a history.
pub(super) fn decoded_max(builds: &Builds) -> u64 {
    builds.budget() / MEMORY_FACTOR
}

pub(super) fn check_memory(builds: &Builds, used: u64) -> Result<()> {
    let max = decoded_max(builds);
    (used <= max)
        .then_some(())
        .ok_or(HistoryError::Stopped(Limit::Memory { used, max }))
}

/// Reserves the memory for an operation on a history of this decoded size, without a cut.
pub(super) fn reserve(builds: &Builds, history_bytes: u64) -> Result<Reservation> {
    check_memory(builds, history_bytes)?;
    Ok(builds.reserve(memory(history_bytes, 0)))
}

/// A document's log, with the memory for recording it in a history.
pub(super) struct Source {
    pub(super) log: Vec<Arc<[u8]>>,
    /// The merged log, if the log itself is too large for a cut.
    pub(super) state: Option<Arc<[u8]>>,
    /// The document, if an earlier build has kept it. `log` is then empty.
    pub(super) kept: Option<Doc>,
    pub(super) decoded_bytes: u64,
    pub(super) reservation: Reservation,
}

impl Source {
    pub(super) fn empty(reservation: Reservation) -> Self {
        Self {
            log: Vec::new(),
            state: None,
            kept: None,
            decoded_bytes: 0,
            reservation,
        }
    }

    pub(super) fn load(
        (store, builds): (&dyn Store, &Builds),
        name: &DocumentName,
        history_bytes: u64,
    ) -> Result<Self> {
        check_memory(builds, history_bytes)?;
        let needs = Needs {
            memory: &|size| memory(history_bytes, size),
            exact: true,
            delta: None,
        };
        if let Some((kept, reservation)) = builds.resume(store, name, needs.memory)? {
            return Ok(Self {
                kept: Some(kept.doc),
                decoded_bytes: kept.decoded_bytes,
                ..Self::empty(reservation)
            });
        }
        match builds.load(store, name, needs) {
            Ok(build) => Ok(Self {
                log: build.log,
                decoded_bytes: build.size.merged,
                ..Self::empty(build.reservation)
            }),
            Err(BuildError::TooLarge(_)) => Self::load_merged((store, builds), name, history_bytes),
            Err(error) => Err(error.into()),
        }
    }

    /// Merges the log first, so that overwritten content does not count towards the limit.
    pub(super) fn load_merged(
        (store, builds): (&dyn Store, &Builds),
        name: &DocumentName,
        history_bytes: u64,
    ) -> Result<Self> {
        let build = builds.load(store, name, Needs::default())?;
        let state = merge(name, &build.log)?.encode_whole();
        let decoded = Delta::decode_within(&state, usize::MAX).ok().flatten();
        let decoded_bytes = decoded.map_or(build.size.merged, |(_, size)| size as u64);
        check_memory(builds, history_bytes.max(decoded_bytes))?;
        drop(build.reservation);
        Ok(Self {
            log: build.log,
            state: Some(state.into()),
            kept: None,
            decoded_bytes,
            reservation: builds.reserve(memory(history_bytes, decoded_bytes) + build.size.merged),
        })
    }
}

/// Drops unnamed versions until the history is within its limits on versions and stored bytes, and returns whether it is.
pub(super) fn fit(loaded: &mut Loaded, bytes_max: u64, now_ms: u64) -> Result<bool> {
    loop {
        let (mut unnamed, timeline) = (loaded.unnamed(), &loaded.timeline);
        if unnamed.len() < UNNAMED_MAX {
            if timeline.decoded_bytes() <= bytes_max
                || timeline.to_bytes().len() as u64 <= bytes_max
            {
                return Ok(true);
            }
            let replaced_ms = |index: usize| timeline.versions()[index + 1].time_ms;
            unnamed.retain(|&it| now_ms.saturating_sub(replaced_ms(it)) >= REPLACED_MS);
            if unnamed.is_empty() {
                return Ok(false);
            }
        }
        // Every second version of the older half goes, and the oldest one last.
        let mut keep = vec![true; timeline.versions().len()];
        let older = unnamed
            .iter()
            .take(unnamed.len() / 2 + 1)
            .skip(usize::from(unnamed.len() > 1));
        older.step_by(2).for_each(|&index| keep[index] = false);
        loaded.retain(&keep)?;
    }
}

/// Like [`fit`], for a history that has just been extended. Fails if the new version cannot be kept.
pub(super) fn admit(
    loaded: &mut Loaded,
    builds: &Builds,
    bytes_max: u64,
    now_ms: u64,
) -> Result<()> {
    if !fit(loaded, bytes_max, now_ms)? {
        return Err(HistoryError::Stopped(Limit::Stored { max: bytes_max }));
    }
    check_memory(builds, loaded.timeline.decoded_bytes())
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::ReplicaId;

    use super::*;

    #[test]
    fn the_size_limit_spares_named_versions_and_those_replaced_within_a_day() {
        let (mut doc, mut loaded) = (Doc::new(ReplicaId::new(1)), Loaded::default());
        let times = [0, 1, 2, 3, 2 * REPLACED_MS, 2 * REPLACED_MS + 1];
        for time in times {
            let mut edit = doc.edit(time);
            edit.map("m").set("k", time.to_string()).unwrap();
            let log = [edit.commit_encoded()];
            loaded.timeline = loaded.timeline.record(doc.clone(), &log, time).unwrap();
            loaded.timeline.close();
        }
        loaded.timeline.set_label(1, Some("Draft".into()));
        assert!(fit(&mut loaded, 1 << 20, times[5]).unwrap());
        assert_eq!(loaded.times(), times);
        assert!(!fit(&mut loaded, 1, times[5]).unwrap());
        assert_eq!(loaded.times(), [1, 3, times[4], times[5]]);
    }
}
