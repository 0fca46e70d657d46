//! Takes skipped additions out of the running totals of later ones.
//!
//! A moved tally replaces its author's tally under the old ID, as the original did, so only the skipped amounts need a correction.

use super::{Replay, losses};
use crate::container::{Body, BodyPayload, DeltaPayload, TableEntry};
use crate::doc::Doc;
use crate::limits::COUNTER_MAX;
use crate::model::{Dot, DotSet, Kind, ReplicaId};
use crate::replica::Delta;
use crate::types::{PnCounter, Tally};

/// The totals of a chain whose start is unknown. No tally can continue them.
pub(super) const UNKNOWN: u64 = COUNTER_MAX + 1;

/// One replica's tallies in one counter, from its first skipped addition on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chain {
    /// The hash of the counter's address and the replica's new ID.
    pub(super) hash: u64,
    /// The dot of the latest tally.
    pub(super) last: Dot,
    /// Its increments and decrements in the old copy.
    pub(super) seen: [u64; 2],
    /// The increments and decrements without the skipped ones.
    pub(super) kept: [u64; 2],
}

#[derive(Clone, Default, Debug)]
pub(super) struct Tallies(pub(super) Vec<Chain>);

/// Returns the document's counter for each container index of a payload.
fn counters<'a>(doc: Option<&'a Doc>, items: &DeltaPayload) -> Vec<Option<&'a PnCounter>> {
    let mut counters = vec![None; items.table.len() + 1];
    if let Some(state) = doc.map(|it| it.inner.store()) {
        for (counter, id) in counters.iter_mut().zip(state.listed_containers(items)) {
            if let Some(Body::Counter(found)) = id.map(|id| &state.get(id).body) {
                *counter = Some(&**found);
            }
        }
    }
    counters
}

/// Returns the ID under which the replica that a tally counts for continues.
fn owner(replay: &Replay, tally: &Tally) -> ReplicaId {
    match tally.original().replica {
        old if replay.covered.get(old) > 0 => replay.new_id(old),
        other => other,
    }
}

fn hash(table: &[TableEntry], counter: u32, owner: ReplicaId) -> u64 {
    TableEntry::name_hash(table, counter, "", Kind::Counter) ^ owner.get()
}

impl Tallies {
    /// Returns the chain that a tally continues.
    fn chain(&mut self, hash: u64, tally: &Tally, removed: &DotSet) -> Option<&mut Chain> {
        let continues = |last| removed.contains(last) || tally.revives == Some(last);
        self.0
            .iter_mut()
            .find(|it| it.hash == hash && continues(it.last))
    }

    /// Recomputes the tallies of a moved commit. Returns `false` if one of them needs a skipped commit.
    pub(super) fn adjust(&mut self, replay: &Replay, delta: &mut Delta, doc: Option<&Doc>) -> bool {
        let (removed, counters) = (losses::removed_by(delta), counters(doc, &delta.items));
        for (number, body) in &mut delta.items.bodies {
            let BodyPayload::Counter(tallies) = body else {
                continue;
            };
            for tally in tallies {
                let owner = owner(replay, tally);
                if let Some(chain) =
                    self.chain(hash(&delta.items.table, *number, owner), tally, &removed)
                {
                    // Only an undo lowers a total, and it may take back a skipped addition.
                    let seen = [tally.up, tally.down];
                    for (side, total) in [&mut tally.up, &mut tally.down].into_iter().enumerate() {
                        let added = total.checked_sub(chain.seen[side]).unwrap_or(UNKNOWN);
                        *total = chain.kept[side] + added;
                    }
                    (chain.last, chain.seen, chain.kept) =
                        (tally.dot, seen, [tally.up, tally.down]);
                    if tally.up.max(tally.down) > COUNTER_MAX {
                        return false;
                    }
                } else if tally.revives.is_none() {
                    // The tally starts anew after a skipped deletion, and would overwrite the deleted one.
                    let there = counters[*number as usize].and_then(|it| it.own_tally(owner));
                    if there.is_some_and(|it| it.dot < tally.dot && !removed.contains(it.dot)) {
                        return false;
                    }
                } else if tally.is_correction() && owner != tally.original().replica {
                    return false;
                }
            }
        }
        true
    }

    /// Records the tallies of a skipped commit, and reduces each to its own addition. Returns their dots, each with the dot of the
    /// tally that it continues.
    pub(super) fn skip(
        &mut self,
        replay: &Replay,
        delta: &mut Delta,
        removed: &DotSet,
        doc: Option<&Doc>,
    ) -> Vec<(Dot, Dot)> {
        let (counters, mut continued) = (counters(doc, &delta.items), Vec::new());
        for (number, body) in &mut delta.items.bodies {
            let BodyPayload::Counter(tallies) = body else {
                continue;
            };
            for tally in tallies.iter_mut().filter(|it| !it.is_correction()) {
                let (owner, seen) = (owner(replay, tally), [tally.up, tally.down]);
                let hash = hash(&delta.items.table, *number, owner);
                let (mut before, mut kept) = ([0; 2], [0; 2]);
                if tally.revives.is_none() {
                    // After an earlier replay, the tally that this one continues has an older ID.
                    let there =
                        counters[*number as usize].map_or_default(|it| it.tallies_of(removed));
                    let is_own = |it: &&Tally| {
                        let of = it.original().replica;
                        !it.is_correction()
                            && (there.len() == 1 || of == owner || of == tally.dot.replica)
                    };
                    if let Some(chain) = self.chain(hash, tally, removed) {
                        (before, kept) = (chain.seen, chain.kept);
                        continued.push((tally.dot, chain.last));
                    } else if let Some(earlier) = there.iter().find(is_own) {
                        (before, kept) = ([earlier.up, earlier.down], [earlier.up, earlier.down]);
                        continued.push((tally.dot, earlier.dot));
                    } else if let Some(removal) =
                        delta.removals.get(&tally.dot).filter(|_| doc.is_none())
                    {
                        (before, kept) = (seen, [UNKNOWN; 2]);
                        continued.extend(removal.runs.first().map(|it| (tally.dot, it.start)));
                    }
                }
                let last = tally.dot;
                self.0.retain(|it| it.hash != hash);
                self.0.push(Chain {
                    hash,
                    last,
                    seen,
                    kept,
                });
                // As revivals, the additions of one replica do not replace each other.
                (tally.up, tally.down) = (tally.up + before[1], tally.down + before[0]);
                tally.revives = Some(tally.dot);
            }
        }
        continued
    }
}
