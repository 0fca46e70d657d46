//! The latest deltas of small documents, which a relay pushes with their listing entries.
//!
//! This is only a cache. A subscriber fetches or opens a document whose deltas are missing here.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, VersionVector};

use crate::base::deletion;
use crate::base::ids::{DocumentName, LinkId};
use crate::protocol::workspace::{FETCH_DELTAS_MAX, UPDATE_BYTES};

/// The memory of the whole cache, and what a delta takes of it besides its bytes and its document's name.
const BYTES_MAX: usize = 2 << 20;
const OVERHEAD_BYTES: usize = 384;

/// An accepted delta.
pub(crate) struct Change<'a> {
    /// The document's version without it.
    pub(crate) before: &'a VersionVector,
    pub(crate) to: &'a VersionVector,
    pub(crate) delta: &'a Arc<[u8]>,
    pub(crate) origin: Option<LinkId>,
}

/// A delta, with the digests of its document's version before and after it.
#[derive(Debug)]
struct Step {
    before: u64,
    after: u64,
    delta: Arc<[u8]>,
    origin: Option<LinkId>,
}

#[derive(Debug, Default)]
pub(super) struct RecentDeltas {
    /// Each document's steps, without gaps.
    steps: BTreeMap<DocumentName, Vec<Step>>,
    /// The document and the memory of each added step, oldest first. The step may be gone already.
    added: VecDeque<(DocumentName, usize)>,
    bytes: usize,
}

impl RecentDeltas {
    /// Adds a plain edit. Any other delta drops the document's earlier ones, because it may erase their content.
    pub(super) fn add(&mut self, name: &DocumentName, change: &Change<'_>) {
        let Change { delta, origin, .. } = *change;
        let is_plain = delta.len() as u64 <= UPDATE_BYTES
            && !change.before.is_empty()
            && !Delta::is_erasing(delta)
            && !deletion::may_change_state(change.to);
        if !is_plain {
            return self.forget(name);
        }
        let mut version = change.before.clone();
        version.merge(change.to);
        let (before, after) = (change.before.digest(), version.digest());
        let steps = self.steps.entry(name.clone()).or_default();
        if steps.last().is_some_and(|it| it.after != before) {
            steps.clear();
        } else if steps.len() == FETCH_DELTAS_MAX {
            steps.remove(0);
        }
        let cost = OVERHEAD_BYTES + name.as_str().len() + delta.len();
        steps.push(Step {
            before,
            after,
            delta: Arc::clone(delta),
            origin,
        });
        self.added.push_back((name.clone(), cost));
        self.bytes += cost;
        while let Some((name, cost)) = self.added.pop_front_if(|_| self.bytes > BYTES_MAX) {
            self.bytes -= cost;
            match self.steps.get_mut(&name) {
                Some(steps) if steps.len() > 1 => drop(steps.remove(0)),
                _ => drop(self.steps.remove(&name)),
            }
        }
    }

    pub(super) fn forget(&mut self, name: &DocumentName) {
        self.steps.remove(name);
    }

    /// The deltas that lead from one digest to another. `None` if some are missing, or if one came from `receiver`, whose copy is
    /// then past the first digest.
    pub(super) fn between(
        &self,
        name: &DocumentName,
        (before, after): (u64, u64),
        receiver: LinkId,
    ) -> Option<Vec<Arc<[u8]>>> {
        let steps = self.steps.get(name)?;
        let steps = &steps[steps.iter().position(|it| it.before == before)?..];
        let steps = &steps[..=steps.iter().position(|it| it.after == after)?];
        let delta = |it: &Step| (it.origin != Some(receiver)).then(|| Arc::clone(&it.delta));
        steps.iter().map(delta).collect()
    }
}
