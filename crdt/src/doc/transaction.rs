//! Transactions, which keep all of their writes or none.
//!
//! [`Edit::transact`] covers a part of one edit. A *savepoint* covers any number of edits, commits and calls of [`Doc::merge`], for a
//! binding whose transactions consist of separate calls.

use super::{Doc, Edit};
use crate::container::Changes;
use crate::model::Timestamp;
use crate::replica::{Delta, ReplicaPosition, Replicated};
use crate::state::{DocState, EventLog, LogPosition};

/// The state of a document at the start of a transaction.
#[derive(Clone, Debug)]
pub(super) struct Savepoint(ReplicaPosition, LogPosition, Timestamp);

impl Doc {
    /// Runs `write` as one edit, and returns its result with the delta to send. If `write` returns an error or panics, the document
    /// is unchanged. See [`Edit::transact`], which also works with undo and change events.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, EditError, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let ((), delta) = doc.transact(0, |edit| edit.list("backlog").push("Renew the passports"))?;
    /// let _bytes_to_send = delta.encode();
    ///
    /// let moved = doc.transact(1, |edit| {
    ///     edit.list("backlog").delete(0..1)?;
    ///     edit.list("today").insert(3, "Renew the passports")
    /// });
    /// assert!(matches!(moved, Err(EditError::OutOfBounds { .. })));
    /// assert_eq!(doc.list("backlog").len(), 1);
    /// # Ok::<(), EditError>(())
    /// ```
    ///
    /// # Errors
    /// The error that `write` returns.
    pub fn transact<T, E>(
        &mut self,
        now_ms: u64,
        write: impl FnOnce(&mut Edit<'_>) -> Result<T, E>,
    ) -> Result<(T, Delta), E> {
        let stamp = self.inner.stamp();
        let mut edit = self.edit(now_ms);
        match edit.transact(write) {
            Ok(result) => Ok((result, edit.commit())),
            Err(error) => {
                drop(edit);
                self.inner.set_stamp(stamp);
                Err(error)
            }
        }
    }

    /// Opens a savepoint inside those that are open. Until it ends, no delta may leave the process, and the only way to merge is
    /// [`Self::merge`]. O(replicas).
    #[doc(hidden)]
    pub fn open_savepoint(&mut self) {
        let savepoint = Savepoint(
            self.inner.position(),
            self.inner.open_log(),
            self.inner.stamp(),
        );
        self.savepoints.push(savepoint);
    }

    /// Gives the next edit the timestamp of the previous one, if both are inside the open savepoints and have the same `now_ms`. A
    /// binding calls this before each write, so that its transaction has one timestamp, like an [`Edit`].
    #[doc(hidden)]
    #[inline]
    pub fn share_timestamp(&mut self) {
        let stamp = self.inner.stamp();
        if self.savepoints.first().is_some_and(|it| it.2 != stamp) {
            // The next edit advances the clock by one tick.
            (self.inner).set_stamp(Timestamp::from_bits(stamp.get().saturating_sub(1)));
        }
    }

    /// Returns the number of open savepoints.
    #[doc(hidden)]
    pub fn savepoints(&self) -> usize {
        self.savepoints.len()
    }

    /// Ends the innermost savepoint, and keeps the changes since. Returns `false` if none is open.
    #[doc(hidden)]
    pub fn release_savepoint(&mut self) -> bool {
        let is_open = self.savepoints.pop().is_some();
        if is_open {
            self.inner.close_log();
            self.inner.store_mut().sweep();
        }
        is_open
    }

    /// Ends the innermost savepoint, and takes back the changes since. Returns the events that update a view which has followed
    /// those changes, or `None` if no savepoint is open.
    #[doc(hidden)]
    pub fn roll_back(&mut self) -> Option<Changes> {
        let Savepoint(position, start, _) = self.savepoints.pop()?;
        let (new, mut events) = (self.inner.rewind(position), EventLog::default());
        self.inner.store_mut().roll_back(&start, &new, &mut events);
        self.inner.close_log();
        let changes = self.finish_merge(events);
        self.inner.store_mut().finish_rollback(start);
        Some(changes)
    }
}

impl Replicated<DocState> {
    /// Makes the writes log what they remove, until the matching call of [`Self::close_log`].
    pub(super) fn open_log(&mut self) -> LogPosition {
        self.change().dropped_marks.get_or_insert_default();
        self.pin_removals(true);
        self.store_mut().open_log()
    }

    pub(super) fn close_log(&mut self) {
        let (state, change) = self.editing();
        state.close_log();
        if state.rollback.is_none() {
            change.dropped_marks.take_if(|_| state.record.is_none());
            self.pin_removals(false);
        }
    }
}
