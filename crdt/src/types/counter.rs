//! A counter that supports increments and decrements.

use crate::causal::{Change, DotStore};
use crate::limits::{COUNTER_MAX, Limit, SEQ_MAX};
use crate::model::{Dot, DotRun, DotSet, EditError, Interval, MergeError, Minute, ReplicaId};
use crate::model::{Timestamp, VersionVector};
use crate::util::ordered::{self, BTreeMap, BTreeSet};
use crate::util::plain;

/// The top 24 bits of the replica ID under which a relay expires a document.
const EXPIRY_TAG: u64 = 0x00de_1e7d;

/// Both totals of a new tally start at this amount for each expiry of the document, which leaves the value unchanged. A tally that
/// began after an expiry thus differs from one that an offline replica has continued.
const GENERATION: u64 = 1 << 40;

/// Keeps the start of a tally below 1 % of [`COUNTER_MAX`].
const GENERATIONS_MAX: usize = 64;

/// The original of a correction has a sequence number from here up, which no replica reaches.
const CORRECTIONS: u64 = SEQ_MAX - u32::MAX as u64;

/// Returns the sequence number for a correction that is void while its owner has the totals of this tally.
fn void_at(tally: Option<Tally>) -> u64 {
    void_at_totals(tally.map(|it| (it.up, it.down)))
}

fn void_at_totals(totals: Option<(u64, u64)>) -> u64 {
    let mix = |(up, down): (u64, u64)| {
        let start = up.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ down;
        start.wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 33
    };
    CORRECTIONS + totals.map_or(1, |it| 2 + mix(it))
}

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
    /// If the write brings a deleted tally back, that tally's ID. The totals are then those of its replica.
    /// A revert's correction has the replica whose share it corrects, with a reserved sequence number.
    pub revives: Option<Dot>,
}

impl Tally {
    /// Returns the ID of the write that first had these totals.
    pub(crate) fn original(&self) -> Dot {
        self.revives.unwrap_or(self.dot)
    }

    /// Whether this is a revert's correction of the share of its original's replica.
    pub(crate) fn is_correction(&self) -> bool {
        self.revives.is_some_and(|it| it.seq >= CORRECTIONS)
    }

    fn value(self) -> i64 {
        self.up.cast_signed() - self.down.cast_signed()
    }
}

/// The live tallies that bring deleted ones back, and the corrections.
#[derive(Clone, PartialEq, Default, Debug)]
struct Revivals {
    by_dot: BTreeMap<Dot, Tally>,
    /// The original and the dot of each.
    by_original: BTreeSet<(Dot, Dot)>,
}

impl Revivals {
    /// Iterates over the originals and dots of the entries whose originals are in a range of one replica, oldest original first.
    fn between(
        &self,
        owner: ReplicaId,
        seqs: [u64; 2],
    ) -> impl DoubleEndedIterator<Item = &(Dot, Dot)> {
        let [first, last] = seqs.map(|seq| (Dot::new(owner, seq), Dot::new(ReplicaId::new(0), 0)));
        self.by_original.range(first..last)
    }
}

/// A counter with one [`Tally`] per replica. Each addition replaces the author's tally.
///
/// See Shapiro et al. 2011, section 3.1. A deletion removes only the tallies it has seen. This
/// follows Baquero, Almeida and Lerche, "The problem with embedded CRDT counters and a solution",
/// `PaPoC` 2016.
///
/// An undo of the deletion *revives* a tally. Of the tallies and revivals of one replica, only the latest counts, so concurrent undos
/// and additions do not double the value.
///
/// A revert writes a *correction* of each replica's share. Only the largest one counts, and none that the replica has made unnecessary
/// by an undo, so concurrent reverts and undos take an addition back once.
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
    /// The revivals, if there are any.
    revivals: Option<Box<Revivals>>,
}

impl PnCounter {
    pub(crate) const EMPTY: Self = Self {
        tallies: Vec::new(),
        revivals: None,
    };

    /// Adds `by`, which may be negative.
    ///
    /// # Errors
    /// [`EditError::Limit`] if this replica's total would exceed [`COUNTER_MAX`].
    pub fn add(&mut self, by: i64, change: &mut Change) -> Result<Dot, EditError> {
        let old = self.tally_of(change.replica());
        let start = change.tally_start;
        let (up, down) = old.map_or((start, start), |tally| (tally.up, tally.down));
        let mut up = up.saturating_add(by.max(0).cast_unsigned());
        let mut down = down.saturating_add(by.min(0).unsigned_abs());
        // After an undo, an addition can reach the totals at which a correction is void. Equal steps in both totals avoid them.
        while self.revivals.is_some()
            && up.max(down) <= COUNTER_MAX
            && self.voids(change.replica(), (up, down))
        {
            (up, down) = (up + 1, down + 1);
        }
        if up.max(down) > COUNTER_MAX {
            return Err(Limit::Counter.edit_error());
        }
        Ok(self.put(up, down, change))
    }

    /// Whether a correction of the owner's share would be void at these totals.
    #[cold]
    fn voids(&self, owner: ReplicaId, totals: (u64, u64)) -> bool {
        let void = void_at_totals(Some(totals));
        (self.corrections(owner).iter()).any(|it| it.original().seq == void)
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
                self.insert(place, tally);
                None
            }
        }
    }

    fn insert(&mut self, place: usize, tally: Tally) {
        // Most counters are changed by only one replica, so allocate room for just one.
        if self.tallies.is_empty() {
            self.tallies.reserve_exact(1);
        }
        self.tallies.insert(place, tally);
    }

    /// Returns the exact sum of all additions.
    pub fn value(&self) -> i128 {
        if self.revivals.is_none() {
            return self.tallies.iter().map(|it| i128::from(it.value())).sum();
        }
        let owners = self.owners_with(self);
        owners.iter().map(|&it| i128::from(self.share(it))).sum()
    }

    /// Returns the replicas that have a share in this counter or in `other`.
    pub(crate) fn owners_with(&self, other: &Self) -> BTreeSet<ReplicaId> {
        let all = self.all().chain(other.all());
        all.map(|it| it.original().replica).collect()
    }

    /// Returns what a replica's additions contribute to the value.
    pub(crate) fn share(&self, owner: ReplicaId) -> i64 {
        let value = |it: Option<Tally>| it.map_or(0, Tally::value);
        value(self.tally_of(owner)) + value(self.correction_of(owner))
    }

    /// Returns all corrections of a replica's share.
    pub(crate) fn corrections(&self, owner: ReplicaId) -> Vec<Tally> {
        let Some(all) = &self.revivals else {
            return Vec::new();
        };
        let found = all.between(owner, [CORRECTIONS, u64::MAX]);
        found.map(|it| all.by_dot[&it.1]).collect()
    }

    /// Returns the correction that counts for a replica.
    pub(crate) fn correction_of(&self, owner: ReplicaId) -> Option<Tally> {
        let void = void_at(self.tally_of(owner));
        let all = self.corrections(owner).into_iter();
        all.filter(|it| it.original().seq != void)
            .max_by_key(|it| it.up + it.down)
    }

    /// Returns the corrections that give each replica its share of an earlier state. Write them with [`Self::revive`].
    pub(crate) fn corrections_to(&self, earlier: &Self) -> Result<Vec<Tally>, EditError> {
        let totals = |it: Option<Tally>| it.map_or((0, 0), |it| (it.up, it.down));
        let mut all = Vec::new();
        for owner in self.owners_with(earlier) {
            let by = earlier.share(owner) - self.share(owner);
            if by == 0 {
                continue;
            }
            // Each correction includes the one before it, which counts again after an undo of the revert.
            let (up, down) = totals(self.correction_of(owner));
            let up = up + by.max(0).cast_unsigned();
            let down = down + by.min(0).unsigned_abs();
            if up.max(down) > COUNTER_MAX {
                return Err(Limit::Counter.edit_error());
            }
            // Only an undo lowers totals. If an addition could reach them too, it must not void the correction.
            let target = earlier.tally_of(owner);
            let (then, now) = (totals(target), totals(self.tally_of(owner)));
            let is_undoable = then.0 < now.0 || then.1 < now.1;
            let seq = if is_undoable {
                void_at(target)
            } else {
                CORRECTIONS
            };
            all.push(Tally {
                dot: Dot::new(owner, seq),
                minute: Minute::default(),
                up,
                down,
                revives: None,
            });
        }
        Ok(all)
    }

    fn all(&self) -> impl Iterator<Item = &Tally> {
        let revivals = self.revivals.iter().flat_map(|it| it.by_dot.values());
        self.tallies.iter().chain(revivals)
    }

    /// Returns the dots that a replica's next write replaces: its tally, the revivals of its tallies, and its void corrections.
    pub(crate) fn dots_of_owner(&self, owner: ReplicaId) -> DotSet {
        let mut dots: DotSet = self.own_tally(owner).iter().map(|it| it.dot).collect();
        if let Some(all) = &self.revivals {
            let void = void_at(self.tally_of(owner));
            for seqs in [[0, CORRECTIONS], [void, void + 1]] {
                all.between(owner, seqs).for_each(|it| dots.insert(it.1));
            }
        }
        dots
    }

    /// Brings a deleted tally back under a new dot.
    pub(crate) fn revive(&mut self, tally: Tally, change: &mut Change) -> Dot {
        let dot = change.dot();
        self.add_revival(Tally {
            dot,
            minute: change.stamp().into(),
            revives: Some(tally.original()),
            ..tally
        });
        dot
    }

    fn add_revival(&mut self, tally: Tally) {
        let all = self.revivals.get_or_insert_default();
        all.by_original.insert((tally.original(), tally.dot));
        all.by_dot.insert(tally.dot, tally);
    }

    /// Adds the totals of an earlier state to the tallies that cannot have continued them, because a deletion has reset them since.
    pub(crate) fn add_deleted_totals(&mut self, earlier: &Self) {
        for new in &mut self.tallies {
            let old = earlier
                .tally_of(new.dot.replica)
                .filter(|it| it.original() < new.dot);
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
        let mut found = Vec::new();
        for run in dots.runs() {
            found.extend(
                self.own_tally(run.start.replica)
                    .filter(|it| run.contains(it.dot)),
            );
            if let Some(all) = &self.revivals {
                let inside = all.by_dot.range(run.start..run.start.plus(run.len));
                found.extend(inside.map(|it| *it.1));
            }
        }
        found
    }

    /// Returns the tally that `dot` wrote, if it is still live.
    pub(crate) fn written(&self, dot: Dot) -> Option<&Tally> {
        let own = self
            .place(dot.replica)
            .ok()
            .map(|place| &self.tallies[place]);
        own.filter(|tally| tally.dot == dot)
            .or_else(|| self.revivals.as_ref()?.by_dot.get(&dot))
    }

    /// Returns the live tally that a replica has written itself.
    pub(crate) fn own_tally(&self, replica: ReplicaId) -> Option<Tally> {
        let place = self.place(replica).ok()?;
        Some(self.tallies[place])
    }

    /// Returns the tally that counts for a replica: its own, or a revival of a later one.
    pub(crate) fn tally_of(&self, replica: ReplicaId) -> Option<Tally> {
        let own = self.own_tally(replica);
        let Some(all) = &self.revivals else {
            return own;
        };
        let latest = all.between(replica, [0, CORRECTIONS]).next_back();
        let latest = latest.filter(|it| own.is_none_or(|own| own.dot < it.0));
        latest.map(|it| all.by_dot[&it.1]).or(own)
    }

    /// Replaces the local replica's increment and decrement totals, and the revivals of its earlier ones.
    pub(crate) fn put(&mut self, up: u64, down: u64, change: &mut Change) -> Dot {
        let dot = change.dot();
        if self.revivals.is_some() {
            let old = self.dots_of_owner(dot.replica);
            change.removed(dot, old.runs());
            self.remove(&old, &mut ());
        }
        let tally = Tally {
            dot,
            minute: change.stamp().into(),
            up: up.min(COUNTER_MAX),
            down: down.min(COUNTER_MAX),
            revives: None,
        };
        if let Some(old) = self.replace(tally) {
            change.removed(
                dot,
                [DotRun {
                    start: old.dot,
                    len: 1,
                }],
            );
        }
        dot
    }

    /// The fast path for merging one counter update: replaces its author's totals. `removed` must be the dot of the
    /// author's current totals, or `None` if the author has no totals yet. Otherwise this changes nothing and returns
    /// `None`.
    pub(crate) fn try_apply(&mut self, removed: Option<Dot>, tally: &Tally) -> Option<()> {
        let old = self.own_tally(tally.dot.replica).map(|old| old.dot);
        if old != removed {
            return None;
        }
        self.replace(*tally);
        Some(())
    }

    pub(crate) fn live_len(&self) -> usize {
        self.tallies.len() + self.revivals.as_ref().map_or(0, |it| it.by_dot.len())
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        plain(self.all().map(|tally| tally.dot))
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
        let revivals = self.revivals.iter().flat_map(|it| it.by_dot.values());
        plain(
            all.iter()
                .chain(revivals)
                .filter(move |tally| interval.contains(tally.dot)),
        )
    }
}

impl DotStore for PnCounter {
    /// The tallies, sorted by dot.
    type Items = Vec<Tally>;
    type Effects = ();
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        let mut all: Vec<Tally> = self.tallies_in(interval).copied().collect();
        if self.revivals.is_some() {
            ordered::sort_by_key(&mut all, |it| it.dot);
        }
        all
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
            if tally.revives.is_some() {
                self.add_revival(*tally);
                continue;
            }
            let place = self.place(tally.dot.replica).unwrap_or_else(|place| {
                self.insert(place, *tally);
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
        let gone = self.tallies_of(dots);
        if gone.iter().any(|it| it.revives.is_none()) {
            self.tallies.retain(|tally| !dots.contains(tally.dot));
        }
        if let Some(all) = &mut self.revivals {
            for tally in gone {
                all.by_dot.remove(&tally.dot);
                all.by_original.remove(&(tally.original(), tally.dot));
            }
            self.revivals.take_if(|all| all.by_dot.is_empty());
        }
    }
}
