//! A counter that supports increments and decrements.

use crate::causal::{Change, DotStore};
use crate::limits::{Limit, COUNTER_MAX};
use crate::model::{Dot, DotRun, DotSet, EditError, Interval, MergeError, Minute, ReplicaId};
use crate::model::{Timestamp, VersionVector};
use crate::util::plain;

/// The top 24 bits of the replica ID under which a relay expires a document.
const EXPIRY_TAG: u64 = 0x00de_1e7d;

/// Both totals of a new tally start at this amount for each expiry of the document, which leaves the value unchanged. A tally that
/// began after an expiry thus differs from one that an offline replica has continued.
const GENERATION: u64 = 1 << 40;

/// Keeps the start of a tally below 1 % of [`COUNTER_MAX`].
const GENERATIONS_MAX: usize = 64;

/// Returns the amount at which both totals of a new tally start, in a document with this version. O(replicas).
pub(crate) fn tally_start(version: &VersionVector) -> u64 {
    let expiries = version.iter().filter(|it| it.0.get() >> 40 == EXPIRY_TAG);
    expiries.count().min(GENERATIONS_MAX) as u64 * GENERATION
}

/// One replica's running totals in a counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tally {
    /// The ID of the write.
    pub dot: Dot,
    /// The time of the write, to the minute.
    pub minute: Minute,
    /// The sum of the replica's increments, at most [`COUNTER_MAX`].
    pub up: u64,
    /// The sum of the replica's decrements, at most [`COUNTER_MAX`].
    pub down: u64,
}

/// A counter with one [`Tally`] per replica. Each addition replaces the author's tally.
///
/// See Shapiro et al. 2011, section 3.1. A deletion removes only the tallies it has seen. This
/// follows Baquero, Almeida and Lerche, "The problem with embedded CRDT counters and a solution",
/// `PaPoC` 2016.
///
/// ```
/// use driftwood_crdt::primitives::{PnCounter, Replicated};
/// use driftwood_crdt::ReplicaId;
/// let mut likes = Replicated::<PnCounter>::new(ReplicaId::new(1));
/// let (done, _delta) = likes.edit(0, |counter, change| counter.add(-3, change));
/// done?;
/// assert_eq!(likes.store().value(), -3);
/// # Ok::<(), driftwood_crdt::EditError>(())
/// ```
#[derive(Clone, PartialEq, Default, Debug)]
pub struct PnCounter {
    /// The running totals of each replica, sorted by replica ID. There are at most
    /// [`REPLICAS_MAX`](crate::limits::REPLICAS_MAX).
    tallies: Vec<Tally>,
}

impl PnCounter {
    /// Adds `by`, which may be negative.
    ///
    /// # Errors
    /// [`EditError::Limit`] if this replica's total would exceed [`COUNTER_MAX`].
    pub fn add(&mut self, by: i64, change: &mut Change) -> Result<Dot, EditError> {
        let old = self.tally_of(change.replica());
        let start = change.tally_start;
        let (up, down) = old.map_or((start, start), |tally| (tally.up, tally.down));
        let up = up.saturating_add(by.max(0).cast_unsigned());
        let down = down.saturating_add(by.min(0).unsigned_abs());
        if up.max(down) > COUNTER_MAX {
            return Err(Limit::Counter.edit_error());
        }
        let dot = change.dot();
        change.removed(
            dot,
            old.map(|tally| DotRun {
                start: tally.dot,
                len: 1,
            }),
        );
        let minute = change.stamp().into();
        let tally = Tally {
            dot,
            minute,
            up,
            down,
        };
        self.replace(tally);
        Ok(dot)
    }

    fn place(&self, replica: ReplicaId) -> Result<usize, usize> {
        let tallies = &self.tallies;
        tallies.binary_search_by_key(&replica, |tally| tally.dot.replica)
    }

    /// Stores a replica's running totals and returns its previous ones.
    fn replace(&mut self, tally: Tally) -> Option<Tally> {
        match self.place(tally.dot.replica) {
            Ok(place) => Some(std::mem::replace(&mut self.tallies[place], tally)),
            Err(place) => {
                // Most counters are changed by only one replica, so allocate room for just one.
                if self.tallies.is_empty() {
                    self.tallies.reserve_exact(1);
                }
                self.tallies.insert(place, tally);
                None
            }
        }
    }

    /// Returns the exact sum of all additions.
    pub fn value(&self) -> i128 {
        self.tallies
            .iter()
            .map(|tally| i128::from(tally.up) - i128::from(tally.down))
            .sum()
    }

    /// Adds the totals of an earlier state to the tallies that cannot have continued them, because a deletion has reset them since.
    pub(crate) fn add_deleted_totals(&mut self, earlier: &Self) {
        for new in &mut self.tallies {
            let old = earlier
                .tally_of(new.dot.replica)
                .filter(|it| it.dot != new.dot);
            let generation = |tally: &Tally| tally.up.min(tally.down) / GENERATION;
            // Released clients start every tally at 0, so only a total that has not grown gives their reset away.
            let has_grown = |old: &Tally| {
                new.up >= old.up && new.down >= old.down && new.up + new.down > old.up + old.down
            };
            if let Some(old) = old.filter(|it| generation(it) < generation(new) || !has_grown(it)) {
                (new.up, new.down) = (new.up + old.up, new.down + old.down);
            }
        }
    }

    /// Returns the tallies whose dots are in `dots`.
    pub(crate) fn tallies_of(&self, dots: &DotSet) -> Vec<Tally> {
        let own = |run: DotRun| {
            let tally = self.tally_of(run.start.replica);
            tally.filter(|tally| run.contains(tally.dot))
        };
        dots.runs().filter_map(own).collect()
    }

    /// Returns the tally that `dot` wrote, if it is still live.
    pub(crate) fn written(&self, dot: Dot) -> Option<&Tally> {
        let place = self.place(dot.replica).ok()?;
        Some(&self.tallies[place]).filter(|tally| tally.dot == dot)
    }

    pub(crate) fn tally_of(&self, replica: ReplicaId) -> Option<Tally> {
        let place = self.place(replica).ok()?;
        Some(self.tallies[place])
    }

    /// Replaces the local replica's increment and decrement totals.
    pub(crate) fn put(&mut self, up: u64, down: u64, change: &mut Change) -> Dot {
        let dot = change.dot();
        let tally = Tally {
            dot,
            minute: change.stamp().into(),
            up: up.min(COUNTER_MAX),
            down: down.min(COUNTER_MAX),
        };
        if let Some(old) = self.replace(tally) {
            let old = DotRun {
                start: old.dot,
                len: 1,
            };
            change.removed(dot, [old]);
        }
        dot
    }

    /// The fast path for merging one counter update: replaces its author's totals. `removed` must be the dot of the
    /// author's current totals, or `None` if the author has no totals yet. Otherwise this changes nothing and returns
    /// `None`.
    pub(crate) fn try_apply(&mut self, removed: Option<Dot>, tally: &Tally) -> Option<()> {
        let old = self.tally_of(tally.dot.replica).map(|old| old.dot);
        if old != removed {
            return None;
        }
        self.replace(*tally);
        Some(())
    }

    pub(crate) fn live_len(&self) -> usize {
        self.tallies.len()
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        plain(self.tallies.iter().map(|tally| tally.dot))
    }

    fn tallies_in<'a>(&'a self, interval: Interval<'a>) -> impl Iterator<Item = &'a Tally> + 'a {
        // Fast path: most deltas hold the changes of only one replica.
        let mut to = interval.to.iter();
        let one = to.next().filter(|_| to.next().is_none());
        let all = match one.map(|(replica, _)| self.place(replica)) {
            Some(Ok(place)) => &self.tallies[place..=place],
            Some(Err(_)) => &[],
            None => &self.tallies[..],
        };
        plain(all.iter().filter(move |tally| interval.contains(tally.dot)))
    }
}

impl DotStore for PnCounter {
    /// The running totals of each replica, sorted by replica ID.
    type Items = Vec<Tally>;
    type Effects = ();
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        self.tallies_in(interval).copied().collect()
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        self.tallies_in(interval).map(|tally| tally.dot).collect()
    }

    fn dots_of(items: &Self::Items) -> DotSet {
        items.iter().map(|tally| tally.dot).collect()
    }

    fn max_stamp(_: &Self::Items, _: Option<ReplicaId>) -> Option<Timestamp> {
        None
    }

    fn check(&self, _: &Self::Items, _: &VersionVector) -> Result<(), MergeError> {
        Ok(())
    }

    fn join(&mut self, items: &Self::Items, (): (), seen: &VersionVector, (): &mut ()) {
        for tally in items.iter().filter(|tally| !seen.contains(tally.dot)) {
            let place = self.place(tally.dot.replica).unwrap_or_else(|place| {
                self.tallies.insert(place, *tally);
                place
            });
            let newest = &mut self.tallies[place];
            if tally.dot.seq > newest.dot.seq {
                *newest = *tally;
            }
        }
    }

    fn remove(&mut self, dots: &DotSet, (): &mut ()) {
        // A tally may be replaced before the removal of its old dot arrives.
        if !self.tallies_of(dots).is_empty() {
            self.tallies.retain(|tally| !dots.contains(tally.dot));
        }
    }
}
