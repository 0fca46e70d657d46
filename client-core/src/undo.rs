//! The undo managers of a document, and the grouping of edits into steps.

use driftwood_crdt::{Cursor, Doc, Path, UndoManager, UndoOptions};

/// An undo manager, and when it last recorded an edit.
#[derive(Debug)]
struct Recorder {
    manager: UndoManager,
    /// The containers that the manager covers. Empty for the whole document.
    scopes: Vec<Path>,
    group_ms: u64,
    last_ms: u64,
    /// The transaction of the last edit, or 0.
    transaction: u64,
    /// Whether the next edit joins the open step regardless of `group_ms`.
    extends: bool,
}

impl Recorder {
    /// Returns the manager for an edit, after ending its open step unless the edit joins that step. `transaction` is 0
    /// outside a transaction.
    #[inline]
    fn begin_edit(&mut self, now_ms: u64, transaction: u64) -> &mut UndoManager {
        let is_joined =
            std::mem::take(&mut self.extends) || transaction > 0 && self.transaction == transaction;
        if !is_joined && now_ms.saturating_sub(self.last_ms) >= self.group_ms {
            self.manager.stop_grouping();
        }
        (self.last_ms, self.transaction) = (now_ms, transaction);
        &mut self.manager
    }

    fn covers(&self, path: &Path) -> bool {
        covers(&self.scopes, path)
    }

    fn overlaps(&self, scopes: &[Path]) -> bool {
        self.scopes.is_empty()
            || scopes.iter().any(|scope| self.covers(scope))
            || self.scopes.iter().any(|own| covers(scopes, own))
    }
}

fn covers(scopes: &[Path], path: &Path) -> bool {
    scopes.is_empty() || scopes.iter().any(|scope| scope.contains(path))
}

/// The undo managers of a document, by number. Each container belongs to at most one of them.
#[derive(Debug, Default)]
pub struct UndoManagers {
    recorders: Vec<Option<Recorder>>,
    /// The number of transactions so far.
    transactions: u64,
    is_in_transaction: bool,
    is_paused: bool,
}

impl UndoManagers {
    /// Adds a manager and returns its number. Returns `None` if its scopes overlap those of another manager.
    pub fn open(&mut self, options: UndoOptions) -> Option<usize> {
        if self
            .all()
            .any(|recorder| recorder.overlaps(&options.scopes))
        {
            return None;
        }
        self.recorders.push(Some(Recorder {
            scopes: options.scopes.clone(),
            group_ms: options.group_ms,
            // `Recorder::begin_edit` decides when a step ends.
            manager: UndoManager::new(UndoOptions {
                group_ms: u64::MAX,
                ..options
            }),
            last_ms: 0,
            transaction: 0,
            extends: false,
        }));
        Some(self.recorders.len() - 1)
    }

    /// Removes a manager.
    pub fn close(&mut self, number: usize) {
        if let Some(recorder) = self.recorders.get_mut(number) {
            *recorder = None;
        }
    }

    /// Returns a manager, unless it was closed.
    pub fn get(&mut self, number: usize) -> Option<&mut UndoManager> {
        Some(&mut self.recorders.get_mut(number)?.as_mut()?.manager)
    }

    /// Begins or ends a transaction, whose edits form one step.
    pub fn set_transaction(&mut self, is_open: bool) {
        self.is_in_transaction = is_open;
        self.transactions += u64::from(is_open);
    }

    /// Pauses or resumes recording in all managers. Returns whether the setting has changed.
    pub fn set_paused(&mut self, is_paused: bool) -> bool {
        std::mem::replace(&mut self.is_paused, is_paused) != is_paused
    }

    /// Makes a manager's next edit join its open step, however late it comes.
    pub fn extend_step(&mut self, number: usize) {
        if let Some(Some(recorder)) = self.recorders.get_mut(number) {
            recorder.extends = true;
        }
    }

    /// Returns the manager that records an edit at `path`, if any. Ends its open step if that is due.
    #[inline]
    pub fn manager_for(&mut self, path: &Path, now_ms: u64) -> Option<&mut UndoManager> {
        if self.is_paused {
            return None;
        }
        let transaction = self.transaction();
        let recorder = self
            .recorders
            .iter_mut()
            .flatten()
            .find(|it| it.covers(path))?;
        Some(recorder.begin_edit(now_ms, transaction))
    }

    /// Like [`Self::manager_for`], for an edit whose paths are not known beforehand. The caller names the manager, which
    /// records only the writes within its scopes. Returns `None` if that manager was closed or recording is paused.
    pub fn begin_edit(&mut self, number: usize, now_ms: u64) -> Option<&mut UndoManager> {
        if self.is_paused {
            return None;
        }
        let transaction = self.transaction();
        let recorder = self.recorders.get_mut(number)?.as_mut()?;
        Some(recorder.begin_edit(now_ms, transaction))
    }

    /// Returns the number of the open transaction, or 0 if there is none.
    fn transaction(&self) -> u64 {
        if self.is_in_transaction {
            self.transactions
        } else {
            0
        }
    }

    /// Returns the elements whose tombstones the managers need.
    pub fn gc_roots(&self) -> Vec<Cursor> {
        self.all().flat_map(|it| it.manager.gc_roots()).collect()
    }

    /// Clears the undo and redo stacks of every manager.
    pub fn clear(&mut self) {
        for recorder in self.recorders.iter_mut().flatten() {
            recorder.manager.clear();
        }
    }

    /// Removes erased content from every manager.
    pub fn forget_erased(&mut self, doc: &Doc) {
        for recorder in self.recorders.iter_mut().flatten() {
            recorder.manager.forget_erased(doc);
        }
    }

    fn all(&self) -> impl Iterator<Item = &Recorder> {
        self.recorders.iter().flatten()
    }
}
