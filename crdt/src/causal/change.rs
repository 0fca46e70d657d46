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

/// Removals, keyed by the dot of the removing change.
pub type Removals = BTreeMap<Dot, Removal>;

/// A run that a local change removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemovedRun {
    /// The seq of the change.
    pub(crate) by: u64,
    pub(crate) run: DotRun,
}

/// For so many of these the room is kept from one edit to the next.
const ROOM_MAX: usize = 64;

/// An edit in progress. Every write, including a deletion, allocates its dots from it and records
/// its removals in it.
#[derive(Clone, Debug)]
pub struct Change {
    replica: ReplicaId,
    /// The seq of the last dot that was taken.
    last: u64,
    stamp: Timestamp,
    /// The removals, in recording order.
    removals: Vec<RemovedRun>,
    /// The limit that leaves no room for more changes, and its value.
    pub(crate) full: Option<Limit>,
    /// The text marks that the current write removed, if the edit is recorded for undo.
    pub(crate) dropped_marks: Option<Vec<(MarkSpan, Sibling<Value>)>>,
    /// All that the write in the making makes alive, where it knows; else it is looked up.
    pub(crate) made: Option<DotRun>,
    /// Whether writes in a container are refused where they would take a plain value away.
    pub(crate) keeps_values: bool,
}

impl Change {
    /// An edit of `replica`, whose last change had seq `last`.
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
        }
    }

    /// Makes the next edit of one that has ended: its room is used again.
    #[inline]
    pub(crate) fn renew(&mut self, replica: ReplicaId, last: u64, stamp: Timestamp) {
        (self.replica, self.last, self.stamp) = (replica, last, stamp);
        (self.full, self.made, self.keeps_values) = (None, None, false);
    }

    /// Returns the author's replica ID.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Returns the timestamp of the edit.
    pub fn stamp(&self) -> Timestamp {
        self.stamp
    }

    /// Makes sure that another change can be named.
    ///
    /// # Errors
    /// [`EditError::Limit`] when the document has as many replicas as it may, or this one as many
    /// changes.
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
        debug_assert_eq!(by.replica, self.replica, "it is a change of this edit");
        for run in runs {
            self.removals.push(RemovedRun { by: by.seq, run });
        }
    }

    /// How many runs were said to be removed until now.
    pub(crate) fn removed_len(&self) -> usize {
        self.removals.len()
    }

    /// Returns the runs from index `len` on that changes after sequence number `last` removed.
    pub(crate) fn removed_after(&self, len: usize, last: u64) -> impl Iterator<Item = DotRun> + '_ {
        let payload = self.removals[len..].iter();
        let after = payload.filter(move |gone| gone.by > last);
        plain(after.map(|gone| gone.run))
    }

    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Hands over what was removed, in the order of the changes, and forgets it.
    #[inline]
    pub(crate) fn take_removals(&mut self, take: impl FnOnce(&[RemovedRun])) {
        let by = |gone: &RemovedRun| gone.by;
        if !self.removals.is_sorted_by_key(by) {
            ordered::sort_by_key(&mut self.removals, by);
        }
        take(&self.removals);
        self.removals.clear();
        if self.removals.capacity() > ROOM_MAX {
            self.removals = Vec::new();
        }
    }
}
