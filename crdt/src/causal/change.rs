//! The context of a local edit: dot allocation, a timestamp and a list of removals.

use super::Sibling;
use crate::limits::Limit;
use crate::model::{Dot, DotRun, EditError, MarkSpan, Minute, ReplicaId, Timestamp, Value};
use crate::util::ordered::BTreeMap;
use crate::util::{ordered, plain};

/// The dots that one change removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Removal {
    /// The minute of the change.
    pub minute: Minute,
    /// The removed dots, which were live on the author's replica.
    pub runs: Vec<DotRun>,
}

impl Removal {
    /// Separates the runs that the change removed from those at the end which it lists twice, to link a copy to its originals.
    pub(crate) fn split_links(&self) -> (&[DotRun], &[DotRun]) {
        let pairs = self.runs.rchunks_exact(2).take_while(|it| it[0] == it[1]);
        self.runs.split_at(self.runs.len() - 2 * pairs.count())
    }
}

/// Removals, keyed by the dot of the removing change.
pub type Removals = BTreeMap<Dot, Removal>;

/// A range of dots that a local change removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemovedRun {
    /// The sequence number of the removing change.
    pub(crate) by: u64,
    pub(crate) run: DotRun,
    /// Whether the run is a map value that the change overwrote. If in doubt, it is `false`.
    pub(crate) is_overwrite: bool,
}

/// The largest capacity of the `removals` buffer that is reused for the next edit.
const KEPT_CAPACITY_MAX: usize = 64;

/// An edit in progress. Every write, including a deletion, allocates its dots from it and records
/// its removals in it.
#[derive(Clone, Debug)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent options of an edit"
)]
pub struct Change {
    replica: ReplicaId,
    /// The sequence number of the last allocated dot.
    last: u64,
    stamp: Timestamp,
    /// The removals, in recording order.
    removals: Vec<RemovedRun>,
    /// The limit that prevents further changes, if one is reached.
    pub(crate) full: Option<Limit>,
    /// The text marks that the current write removed, if the edit is recorded for undo or a transaction is open.
    pub(crate) dropped_marks: Option<Vec<(MarkSpan, Sibling<Value>)>>,
    /// The live dots that the current write created, if the write sets this field. If it is `None`, the caller
    /// searches the container for them.
    pub(crate) made: Option<DotRun>,
    /// Whether to refuse a write whose container, or an ancestor of it, would replace a plain
    /// value.
    pub(crate) keeps_values: bool,
    /// Whether a write may create a container beside one of another kind, as a revert to such a state must.
    pub(crate) mixes_kinds: bool,
    /// See [`Edit::defer_copies`](crate::Edit::defer_copies).
    pub(crate) defers_copies: bool,
    /// The first element that this replica's last deletion in a text or list removed, and the minute of that deletion. It
    /// outlasts the edit, so that the next insertion there can be anchored to the tombstone.
    pub(crate) last_deletion: Option<(Dot, Minute)>,
    /// Whether the document contained an erasure when the edit began.
    pub(crate) has_erasures: bool,
    /// The amount at which both totals of a new counter tally start.
    pub(crate) tally_start: u64,
    /// The length of the version from which `tally_start` was computed.
    pub(crate) replicas_seen: usize,
}

/// The progress of an edit, to which a rollback returns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangePosition {
    last: u64,
    removals: usize,
    last_deletion: Option<(Dot, Minute)>,
    tally_start: u64,
    replicas_seen: usize,
}

impl Change {
    pub(crate) fn position(&self) -> ChangePosition {
        ChangePosition {
            last: self.last,
            removals: self.removals.len(),
            last_deletion: self.last_deletion,
            tally_start: self.tally_start,
            replicas_seen: self.replicas_seen,
        }
    }

    /// Frees the dots and forgets the removals since `position`.
    pub(crate) fn rewind(&mut self, position: ChangePosition) {
        (self.last, self.last_deletion) = (position.last, position.last_deletion);
        (self.tally_start, self.replicas_seen) = (position.tally_start, position.replicas_seen);
        self.removals.truncate(position.removals);
        self.made = None;
    }

    /// Starts an edit by `replica`, whose last change had sequence number `last`.
    pub(crate) fn new(replica: ReplicaId, last: u64, stamp: Timestamp) -> Self {
        Self {
            replica,
            last,
            stamp,
            removals: Vec::new(),
            full: None,
            dropped_marks: None,
            made: None,
            keeps_values: false,
            mixes_kinds: false,
            defers_copies: false,
            last_deletion: None,
            has_erasures: false,
            tally_start: 0,
            replicas_seen: 0,
        }
    }

    /// Resets a finished edit for the next one, keeping its allocations.
    #[inline]
    pub(crate) fn renew(&mut self, replica: ReplicaId, last: u64, stamp: Timestamp) {
        (self.replica, self.last, self.stamp) = (replica, last, stamp);
        (self.full, self.made, self.keeps_values) = (None, None, false);
        (self.defers_copies, self.mixes_kinds) = (false, false);
    }

    /// Remembers `first` as the start of this replica's last deletion.
    #[inline]
    pub(crate) fn note_deletion(&mut self, first: Dot) {
        self.last_deletion = Some((first, self.stamp.into()));
    }

    /// Returns the author's replica ID.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Returns the timestamp of the edit.
    pub fn stamp(&self) -> Timestamp {
        self.stamp
    }

    /// Checks that another dot can be allocated.
    ///
    /// # Errors
    /// [`EditError::Limit`] if the document has reached the replica limit, or this replica has
    /// reached the change limit.
    pub(crate) fn check_room(&self) -> Result<(), EditError> {
        self.full
            .map_or(Ok(()), |limit| Err(Limit::edit_error(limit)))
    }

    /// Allocates the next dot.
    pub fn dot(&mut self) -> Dot {
        self.dots(1)
    }

    /// Allocates `len` consecutive dots and returns the first.
    pub fn dots(&mut self, len: u64) -> Dot {
        let first = Dot::new(self.replica, self.last + 1);
        self.last += len;
        first
    }

    /// Records that the change `by` removed `runs`.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub fn removed(&mut self, by: Dot, runs: impl IntoIterator<Item = DotRun>) {
        debug_assert_eq!(
            by.replica, self.replica,
            "the removing change belongs to this edit"
        );
        for run in runs {
            self.removals.push(RemovedRun {
                by: by.seq,
                run,
                is_overwrite: false,
            });
        }
    }

    /// Marks what the latest change, `by`, has removed so far as overwritten map values.
    #[inline]
    pub(crate) fn mark_overwritten(&mut self, by: Dot) {
        for gone in self
            .removals
            .iter_mut()
            .rev()
            .take_while(|it| it.by == by.seq)
        {
            gone.is_overwrite = true;
        }
    }

    /// Returns the number of removed runs recorded so far.
    pub(crate) fn removed_len(&self) -> usize {
        self.removals.len()
    }

    /// Returns the runs of dots removed by changes after sequence number `last`. Skips the first `len` recorded runs.
    pub(crate) fn removed_after(&self, len: usize, last: u64) -> impl Iterator<Item = DotRun> + '_ {
        let payload = self.removals[len..].iter();
        let after = payload.filter(move |gone| gone.by > last);
        plain(after.map(|gone| gone.run))
    }

    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Passes the removals to `take`, sorted by removing change, and clears them.
    #[inline]
    pub(crate) fn take_removals(&mut self, take: impl FnOnce(&[RemovedRun])) {
        let by = |gone: &RemovedRun| gone.by;
        if !self.removals.is_sorted_by_key(by) {
            ordered::sort_by_key(&mut self.removals, by);
        }
        take(&self.removals);
        self.removals.clear();
        if self.removals.capacity() > KEPT_CAPACITY_MAX {
            self.removals = Vec::new();
        }
    }
}
