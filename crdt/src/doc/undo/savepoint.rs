//! Keeps the edits of a transaction out of the undo stack until the transaction succeeds.
//!
//! Recording an edit clears the redo stack and may drop the oldest step, so it is deferred. Only a call that needs the stacks inside a
//! transaction copies them.

use super::UndoManager;
use crate::doc::Doc;
use crate::state::RecordedWrite;

/// The open savepoints of a manager, and the edits that it has not recorded yet.
#[derive(Clone, Default, Debug)]
pub(super) struct Savepoints {
    open: Vec<Savepoint>,
    deferred: Vec<DeferredEdit>,
}

#[derive(Clone, Debug)]
struct Savepoint {
    /// The number of deferred edits at the savepoint.
    deferred: usize,
    open: Option<u64>,
    /// The manager before its stacks first changed.
    backup: Option<Box<UndoManager>>,
}

/// An edit, with the manager's `open` and `data` at its time.
#[derive(Clone, Debug)]
struct DeferredEdit {
    writes: Vec<RecordedWrite>,
    now_ms: u64,
    open: Option<u64>,
    data: Vec<u8>,
}

impl UndoManager {
    /// Call it with [`Doc::open_savepoint`].
    #[doc(hidden)]
    pub fn open_savepoint(&mut self, doc: &Doc) {
        if !self.has_savepoint() {
            self.learn_erased(doc);
        }
        self.savepoints.open.push(Savepoint {
            deferred: self.savepoints.deferred.len(),
            open: self.open,
            backup: None,
        });
    }

    /// Call it with [`Doc::release_savepoint`].
    #[doc(hidden)]
    pub fn release_savepoint(&mut self) {
        self.savepoints.open.pop();
        if !self.has_savepoint() {
            self.record_deferred();
        }
    }

    /// Call it with [`Doc::roll_back`]. A manager that is younger than the savepoint is cleared.
    #[doc(hidden)]
    pub fn roll_back(&mut self) {
        let Some(savepoint) = self.savepoints.open.pop() else {
            let (options, data) = (self.options.clone(), std::mem::take(&mut self.data));
            *self = Self::new(options);
            return self.attach(data);
        };
        if let Some(mut backup) = savepoint.backup {
            backup.savepoints.open = std::mem::take(&mut self.savepoints.open);
            backup.data = std::mem::take(&mut self.data);
            *self = *backup;
        }
        self.savepoints.deferred.truncate(savepoint.deferred);
        self.open = savepoint.open;
    }

    pub(crate) fn has_savepoint(&self) -> bool {
        !self.savepoints.open.is_empty()
    }

    pub(super) fn defer(&mut self, writes: Vec<RecordedWrite>, now_ms: u64) {
        self.savepoints.deferred.push(DeferredEdit {
            writes,
            now_ms,
            open: self.open.replace(now_ms),
            data: self.data.clone(),
        });
    }

    /// Brings the stacks up to date, and lets the caller change them. O(steps) the first time in a savepoint.
    pub(super) fn prepare_stacks(&mut self) {
        let mut open = std::mem::take(&mut self.savepoints.open);
        for savepoint in &mut open {
            (savepoint.backup).get_or_insert_with(|| Box::new(self.clone()));
        }
        self.record_deferred();
        self.savepoints.open = open;
    }

    fn record_deferred(&mut self) {
        let (open, data) = (self.open, std::mem::take(&mut self.data));
        for edit in std::mem::take(&mut self.savepoints.deferred) {
            (self.open, self.data) = (edit.open, edit.data);
            self.add_to_step(edit.writes, edit.now_ms);
        }
        (self.open, self.data) = (open, data);
    }
}
