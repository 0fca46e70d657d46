//! The undo managers of a document, and the grouping of edits into steps.

use std::cell::{Cell, RefCell, RefMut};

use driftwood_crdt::{Cursor, Path, UndoManager, UndoOptions, Undone};
use js_sys::Array;

use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::document::Document;

/// An undo manager and when it recorded last.
struct Recorder {
    manager: UndoManager,
    scopes: Vec<Path>,
    group_ms: u64,
    last_ms: u64,
    transaction: u64,
    /// Whether the next change joins the open step regardless of `group_ms`.
    extends: bool,
}

/// The undo managers of a document, by number. Each container belongs to one of them at most.
#[derive(Default)]
pub(crate) struct Undo {
    recorders: RefCell<Vec<Option<Recorder>>>,
    /// Whether a transaction is open, and its serial number.
    transaction: RefCell<(bool, u64)>,
    /// Whether nothing is recorded now.
    paused: Cell<bool>,
}

impl Recorder {
    fn covers(&self, path: &Path) -> bool {
        self.scopes.is_empty() || self.scopes.iter().any(|scope| scope.contains(path))
    }

    fn overlaps(&self, scopes: &[Path]) -> bool {
        let within =
            |path: &Path| scopes.is_empty() || scopes.iter().any(|scope| scope.contains(path));
        self.scopes.is_empty()
            || scopes.iter().any(|scope| self.covers(scope))
            || self.scopes.iter().any(within)
    }
}

impl Undo {
    pub(crate) fn set_transaction(&self, open: bool) {
        let mut transaction = self.transaction.borrow_mut();
        transaction.0 = open;
        transaction.1 += u64::from(open);
    }

    pub(crate) fn set_paused(&self, paused: bool) -> bool {
        self.paused.replace(paused) != paused
    }

    pub(crate) fn open(
        &self,
        scopes: Vec<Path>,
        group_ms: u64,
        depth: usize,
    ) -> Result<usize, Failure> {
        let mut recorders = self.recorders.borrow_mut();
        if recorders
            .iter()
            .flatten()
            .any(|recorder| recorder.overlaps(&scopes))
        {
            return Err(Failure::argument(
                "the scope overlaps that of another undo manager; close that manager first",
            ));
        }
        let manager = UndoManager::new(UndoOptions {
            scopes: scopes.clone(),
            // `manager_for` decides when a step ends.
            group_ms: u64::MAX,
            depth,
        });
        recorders.push(Some(Recorder {
            manager,
            scopes,
            group_ms,
            last_ms: 0,
            transaction: 0,
            extends: false,
        }));
        Ok(recorders.len() - 1)
    }

    pub(crate) fn close(&self, number: usize) {
        if let Some(recorder) = self.recorders.borrow_mut().get_mut(number) {
            *recorder = None;
        }
    }

    pub(crate) fn extend_step(&self, number: usize) {
        if let Some(Some(recorder)) = self.recorders.borrow_mut().get_mut(number) {
            recorder.extends = true;
        }
    }

    /// The manager that records edits at `path`, if any. Ends its current step if that is due.
    pub(crate) fn manager_for(&self, path: &Path, now_ms: u64) -> Option<RefMut<'_, UndoManager>> {
        let recorders = self.recorders.borrow_mut();
        if recorders.is_empty() || self.paused.get() {
            return None;
        }
        let found = RefMut::filter_map(recorders, |all| {
            all.iter_mut().flatten().find(|it| it.covers(path))
        });
        let mut recorder = found.ok()?;
        let (open, transaction) = *self.transaction.borrow();
        let extends = std::mem::take(&mut recorder.extends);
        let together = extends || (open && recorder.transaction == transaction);
        if !together && now_ms.saturating_sub(recorder.last_ms) >= recorder.group_ms {
            recorder.manager.stop_grouping();
        }
        recorder.last_ms = now_ms;
        recorder.transaction = if open { transaction } else { 0 };
        Some(RefMut::map(recorder, |recorder| &mut recorder.manager))
    }

    /// As [`UndoManager::gc_roots`], of all.
    pub(crate) fn gc_roots(&self) -> Vec<Cursor> {
        let recorders = self.recorders.borrow();
        let managers = recorders.iter().flatten().map(|it| &it.manager);
        managers.flat_map(UndoManager::gc_roots).collect()
    }

    /// Clears the undo and redo stacks of every manager.
    pub(crate) fn clear_all(&self) {
        for recorder in self.recorders.borrow_mut().iter_mut().flatten() {
            recorder.manager.clear();
        }
    }

    pub(crate) fn with<R>(
        &self,
        number: usize,
        act: impl FnOnce(&mut UndoManager) -> R,
    ) -> Result<R, Failure> {
        let mut recorders = self.recorders.borrow_mut();
        let recorder = recorders.get_mut(number).and_then(Option::as_mut);
        let recorder =
            recorder.ok_or_else(|| Failure::new("CLOSED", "the undo manager was closed"))?;
        Ok(act(&mut recorder.manager))
    }
}

impl Document {
    /// Has the undo managers forget what was erased.
    pub(crate) fn forget_erased(&self) {
        for recorder in self.undo.recorders.borrow_mut().iter_mut().flatten() {
            recorder.manager.forget_erased(&self.doc.borrow());
        }
    }

    /// Runs an undo or redo and returns `[data, changes]`.
    pub(crate) fn step(
        &self,
        number: usize,
        act: impl FnOnce(&mut UndoManager, &mut driftwood_crdt::Doc, u64) -> Option<Undone>,
    ) -> Result<Option<Array>, Failure> {
        self.commit();
        self.client.before_edit(self);
        let undone = self.undo.with(number, |manager| {
            act(manager, &mut self.doc.borrow_mut(), host::now_ms())
        })?;
        let Some(Undone {
            delta,
            changes,
            data,
        }) = undone
        else {
            return Ok(None);
        };
        self.submit(&delta);
        let data = String::from_utf8(data).unwrap_or_default();
        Ok(Some(Array::of2(
            &data.into(),
            &self.changes_to_js(&changes).into(),
        )))
    }
}
