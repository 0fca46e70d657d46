//! The undo managers of a document, and the grouping of edits into steps.

use driftwood_crdt::{Changes, Cursor, Delta, Doc, EditError, Key, Path, UndoManager, UndoOptions};

/// An undo manager, and when it last recorded an edit.
#[derive(Clone, Debug)]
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
    /// Whether all edits join the open step regardless of `group_ms`.
    is_held: bool,
    /// `last_ms`, `transaction` and `extends` at each open savepoint.
    savepoints: Vec<(u64, u64, bool)>,
}

impl Recorder {
    /// Returns the manager for an edit, after ending its open step unless the edit joins that step. `transaction` is 0
    /// outside a transaction.
    #[inline]
    fn begin_edit(&mut self, now_ms: u64, transaction: u64) -> &mut UndoManager {
        let is_joined =
            std::mem::take(&mut self.extends) || transaction > 0 && self.transaction == transaction;
        if !is_joined && !self.is_held && now_ms.saturating_sub(self.last_ms) >= self.group_ms {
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
#[derive(Clone, Debug, Default)]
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
            is_held: false,
            savepoints: Vec::new(),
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

    /// Ends a manager's open step. With `is_held`, all edits until the next call form one step, however long they take.
    pub fn end_step(&mut self, number: usize, is_held: bool) {
        if let Some(Some(recorder)) = self.recorders.get_mut(number) {
            recorder.manager.stop_grouping();
            recorder.is_held = is_held;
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

    /// Restores the content of `past`, an earlier state of `doc`. Each manager records the root containers that its scopes reach, as
    /// a step of its own. `committed` receives each resulting edit.
    ///
    /// # Errors
    /// If a limit would be exceeded. The writes before that are kept.
    pub fn restore(
        &mut self,
        (doc, past): (&mut Doc, &Doc),
        now_ms: u64,
        committed: &mut dyn FnMut(Delta, Changes),
    ) -> Result<(), EditError> {
        let mut names = doc.root().keys();
        names.extend(past.root().keys());
        let recorders = self
            .recorders
            .iter_mut()
            .flatten()
            .filter(|_| !self.is_paused);
        for mut recorder in recorders.map(Some).chain([None]) {
            let scopes = recorder.as_ref().map_or_default(|it| it.scopes.clone());
            let mut edit = match &mut recorder {
                Some(recorder) => {
                    recorder.manager.stop_grouping();
                    // This time makes the next edit begin a new step too.
                    recorder.last_ms = 0;
                    doc.edit_recorded(now_ms, &mut recorder.manager).watch()
                }
                None => doc.edit(now_ms).watch(),
            };
            let mut result = Ok(());
            names.retain(|name| {
                let is_inside = |scope: &Path| {
                    scope
                        .segments()
                        .first()
                        .is_none_or(|it| it.key == Key::from(&**name))
                };
                let is_covered = scopes.is_empty() || scopes.iter().any(is_inside);
                if is_covered && result.is_ok() {
                    result = edit.restore_root(name, past);
                }
                !is_covered
            });
            let (delta, changes) = edit.commit_with_changes();
            committed(delta, changes);
            result?;
        }
        Ok(())
    }

    /// Gives each manager the part of another manager's latest step that is within its scopes.
    pub(crate) fn adopt(&mut self, record: &UndoManager) {
        let recorders = self.recorders.iter_mut().flatten();
        for recorder in recorders.filter(|_| !self.is_paused) {
            recorder.manager.adopt(record);
        }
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

    /// Call it with [`Doc::open_savepoint`].
    pub fn open_savepoint(&mut self, doc: &Doc) {
        for recorder in self.recorders.iter_mut().flatten() {
            let grouping = (recorder.last_ms, recorder.transaction, recorder.extends);
            recorder.savepoints.push(grouping);
            recorder.manager.open_savepoint(doc);
        }
    }

    /// Call it with [`Doc::release_savepoint`].
    pub fn release_savepoint(&mut self) {
        for recorder in self.recorders.iter_mut().flatten() {
            recorder.savepoints.pop();
            recorder.manager.release_savepoint();
        }
    }

    /// Gives each manager the steps that it had at the innermost savepoint. A manager that was opened since gets none.
    pub fn roll_back(&mut self) {
        for recorder in self.recorders.iter_mut().flatten() {
            let grouping = recorder.savepoints.pop().unwrap_or_default();
            (recorder.last_ms, recorder.transaction, recorder.extends) = grouping;
            recorder.manager.roll_back();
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

#[cfg(test)]
mod tests {
    use driftwood_crdt::{Kind, ReplicaId};

    use super::*;

    fn text(name: &str) -> Path {
        Path::root(name, Kind::Text)
    }

    fn scoped(scopes: &[Path]) -> UndoOptions {
        UndoOptions {
            scopes: scopes.to_vec(),
            ..UndoOptions::default()
        }
    }

    /// A document, and one manager that covers its root text `body` and groups edits for 500 ms.
    struct Editor {
        doc: Doc,
        managers: UndoManagers,
    }

    impl Editor {
        fn new() -> Self {
            let mut managers = UndoManagers::default();
            assert_eq!(managers.open(scoped(&[text("body")])), Some(0));
            Self {
                doc: Doc::new(ReplicaId::new(1)),
                managers,
            }
        }

        fn edit(&mut self, now_ms: u64) -> driftwood_crdt::Edit<'_> {
            match self.managers.manager_for(&text("body"), now_ms) {
                Some(manager) => self.doc.edit_recorded(now_ms, manager),
                None => self.doc.edit(now_ms),
            }
        }

        fn type_at(&mut self, times_ms: &[u64]) {
            for &now_ms in times_ms {
                self.edit(now_ms).text("body").insert(0, "x").unwrap();
            }
        }

        /// Undoes every step, and returns the length of the text after each.
        fn undo_all(&mut self) -> Vec<usize> {
            let (manager, mut lengths) = (self.managers.get(0).unwrap(), Vec::new());
            while manager.undo(&mut self.doc, 0).is_some() {
                lengths.push(self.doc.text("body").len());
            }
            lengths
        }
    }

    #[test]
    fn equal_nested_and_whole_document_scopes_overlap() {
        let map = Path::root("notes", Kind::Map);
        let (inner, outer) = (vec![map.key("a", Kind::Text)], vec![map]);
        for first in [&inner, &outer, &Vec::new()] {
            for second in [&inner, &outer, &Vec::new()] {
                let mut managers = UndoManagers::default();
                assert!(managers.open(scoped(first)).is_some());
                assert_eq!(managers.open(scoped(second)), None);
            }
        }
    }

    #[test]
    fn closing_a_manager_frees_its_scopes_but_not_its_number() {
        let mut managers = Editor::new().managers;
        managers.close(0);
        assert_eq!(managers.open(scoped(&[text("body")])), Some(1));
        assert!(managers.get(0).is_none() && managers.begin_edit(0, 0).is_none());
    }

    #[test]
    fn an_edit_is_recorded_only_by_the_manager_that_covers_its_path() {
        let mut editor = Editor::new();
        let title = editor.managers.open(scoped(&[text("title")])).unwrap();
        editor.type_at(&[0]);
        assert!(editor.managers.get(0).unwrap().can_undo());
        assert!(!editor.managers.get(title).unwrap().can_undo());
        assert!(editor.managers.manager_for(&text("other"), 0).is_none());
    }

    #[test]
    fn a_pause_of_the_grouping_time_starts_a_new_step() {
        let mut editor = Editor::new();
        editor.type_at(&[0, 499, 998, 1_498]);
        assert_eq!(editor.undo_all(), [3, 0]);
    }

    #[test]
    fn a_manager_chosen_by_number_groups_by_time_and_ignores_writes_outside_its_scopes() {
        let mut editor = Editor::new();
        for now_ms in [0, 499, 999] {
            let manager = editor.managers.begin_edit(0, now_ms).unwrap();
            let mut edit = editor.doc.edit_recorded(now_ms, manager);
            edit.text("body").insert(0, "x").unwrap();
            edit.text("title").insert(0, "x").unwrap();
        }
        assert_eq!(editor.undo_all(), [2, 0]);
        assert_eq!(editor.doc.text("title").len(), 3);
    }

    #[test]
    fn each_transaction_is_one_step_however_long_it_takes() {
        let mut editor = Editor::new();
        for times_ms in [[0, 5_000], [10_000, 15_000]] {
            editor.managers.set_transaction(true);
            editor.type_at(&times_ms);
            editor.managers.set_transaction(false);
        }
        assert_eq!(editor.undo_all(), [2, 0]);
    }

    #[test]
    fn extending_a_step_adds_only_the_next_edit_to_it() {
        let mut editor = Editor::new();
        editor.type_at(&[0]);
        editor.managers.extend_step(0);
        editor.type_at(&[5_000, 10_000]);
        assert_eq!(editor.undo_all(), [2, 0]);
    }

    #[test]
    fn a_held_step_takes_all_edits_until_it_is_ended() {
        let mut editor = Editor::new();
        editor.type_at(&[0]);
        editor.managers.end_step(0, true);
        editor.type_at(&[1, 5_000, 10_000]);
        editor.managers.end_step(0, false);
        editor.type_at(&[10_001, 15_000]);
        assert_eq!(editor.undo_all(), [5, 4, 1, 0]);
    }

    #[test]
    fn edits_are_not_recorded_while_recording_is_paused() {
        let mut editor = Editor::new();
        assert!(editor.managers.set_paused(true) && !editor.managers.set_paused(true));
        assert!(editor.managers.begin_edit(0, 0).is_none());
        editor.type_at(&[0]);
        assert!(editor.managers.set_paused(false));
        editor.type_at(&[1]);
        assert_eq!(editor.undo_all(), [1]);
    }

    #[test]
    fn deleted_text_is_protected_from_collection_until_the_stacks_are_cleared() {
        let mut editor = Editor::new();
        editor.type_at(&[0]);
        editor.edit(1_000).text("body").delete(0..1).unwrap();
        editor.doc.commit_without_delta();
        assert_eq!(
            editor
                .doc
                .collect_garbage(0, 0, &editor.managers.gc_roots()),
            0
        );
        editor.managers.clear();
        assert_eq!(
            editor
                .doc
                .collect_garbage(0, 0, &editor.managers.gc_roots()),
            1
        );
    }

    #[test]
    fn erased_content_is_dropped_from_the_stacks() {
        let mut editor = Editor::new();
        let mut edit = editor.doc.edit(0);
        edit.text("body").insert(0, "secret").unwrap();
        let mut remote = Doc::new(ReplicaId::new(2));
        remote.merge(&edit.commit()).unwrap();
        editor.edit(1).text("body").delete(0..6).unwrap();
        let mut edit = remote.edit(2);
        edit.text("body").erase(0..6).unwrap();
        editor.doc.merge(&edit.commit()).unwrap();

        assert!(!editor.managers.gc_roots().is_empty());
        editor.managers.forget_erased(&editor.doc);
        assert!(editor.managers.gc_roots().is_empty());
    }
}
