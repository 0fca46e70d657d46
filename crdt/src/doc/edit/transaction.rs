//! Transactions inside one edit.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::Edit;
use crate::model::{Dot, DotRun, DotSet};
use crate::state::EventLog;

impl Edit<'_> {
    /// Runs `write`, and takes all of its writes back if it returns an error or panics. They then leave no trace in the document, the
    /// delta, the change events or the undo stack. The edit's earlier writes stay, so calls can be nested.
    ///
    /// The cost is proportional to the writes. Discard the IDs and cursors of content that a failed call created, because later
    /// writes use those IDs again.
    ///
    /// ```
    /// # use driftwood_crdt::{Doc, EditError, ReplicaId};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let mut edit = doc.edit(0);
    /// edit.text("body").insert(0, "Hello")?;
    /// let failed = edit.transact(|edit| {
    ///     edit.text("body").delete(0..5)?;
    ///     edit.text("body").insert(7, "Goodbye")
    /// });
    /// assert!(failed.is_err());
    /// let _delta = edit.commit_encoded();
    /// assert_eq!(doc.text("body").to_string(), "Hello");
    /// # Ok::<(), EditError>(())
    /// ```
    ///
    /// # Errors
    /// The error that `write` returns.
    pub fn transact<T, E>(
        &mut self,
        write: impl FnOnce(&mut Edit<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let (mut write, mut result) = (Some(write), None);
        self.transact_any(&mut |edit| {
            let write = write.take().expect("the closure is called only once");
            result.insert(write(edit)).is_ok()
        });
        result.expect("the closure has returned")
    }

    /// The non-generic part of [`Self::transact`]. `write` returns whether to keep its writes.
    fn transact_any(&mut self, write: &mut dyn FnMut(&mut Edit<'_>) -> bool) {
        let (state, change) = self.inner.editing();
        let (position, recorded) = (
            change.position(),
            state.record.as_ref().map(|it| it.writes.len()),
        );
        let first = Dot::new(change.replica(), change.last() + 1);
        let start = self.inner.open_log();
        let earlier_events = self.events.split_off();
        let outcome = catch_unwind(AssertUnwindSafe(|| write(self)));
        let events = std::mem::replace(&mut self.events, earlier_events);
        if matches!(outcome, Ok(true)) {
            self.events.append(events);
        } else {
            let (state, change) = self.inner.editing();
            let len = change.last() + 1 - first.seq;
            let new = DotSet::from_iter([DotRun { start: first, len }]);
            state.roll_back(&start, &new, &mut EventLog::silent());
            change.rewind(position);
            if let Some((record, len)) = state.record.as_mut().zip(recorded) {
                record.abort_write();
                record.writes.truncate(len);
            }
        }
        self.inner.close_log();
        if let Err(panic) = outcome {
            resume_unwind(panic);
        }
    }
}
