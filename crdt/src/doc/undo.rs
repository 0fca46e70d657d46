//! Local undo and redo.
//!
//! An undo is a new change that inverts one of this replica's changes, so peers need no special
//! support. This follows Stewen and Kleppmann, "Undo and Redo Support for Replicated Registers",
//! `PaPoC` 2024, except that undo never overwrites another replica's later write. It removes such a
//! write only at a key that the step wrote in a map which it created.
//!
//! Characters and counter tallies are revived, so concurrent undos bring them back once. Other restored
//! content gets new dots, and [`Aliases`] maps old dots to new ones for older steps. Map
//! values and marks keep their original timestamp, capped at the current time, so they rank as
//! before. List elements and tree nodes keep their IDs, so concurrent edits inside them survive and
//! concurrent restores do not duplicate them.

mod savepoint;

use super::Doc;
use super::cursor::Cursor;
use super::edit::effect;
use crate::container::Changes;
use crate::model::{Address, Dot, DotRun, DotSet, Key, Kind, Path, PathSegment, VersionVector};
use crate::replica::Delta;
use crate::state::{DocState, RecordedWrite};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// Configuration of an [`UndoManager`].
#[derive(Clone, PartialEq, Debug)]
pub struct UndoOptions {
    /// Records only changes in these containers and their descendants, or all changes if empty.
    /// Creating a container counts as a change to its parent.
    pub scopes: Vec<Path>,
    /// Changes less than this many milliseconds apart form one step.
    pub group_ms: u64,
    /// The maximum number of steps. The oldest are dropped first.
    pub depth: usize,
}

impl Default for UndoOptions {
    fn default() -> Self {
        Self {
            scopes: Vec::new(),
            group_ms: 500,
            depth: 100,
        }
    }
}

/// The result of an undo or redo.
#[derive(Clone, PartialEq, Debug)]
#[must_use = "the delta is to be sent"]
pub struct Undone {
    /// The delta to send to other replicas.
    pub delta: Delta,
    /// The change events.
    pub changes: Changes,
    /// The data that was [attached](UndoManager::attach) before the step.
    pub data: Vec<u8>,
}

/// A group of writes that is undone together.
#[derive(Clone, Default, Debug)]
struct UndoStep {
    writes: Vec<RecordedWrite>,
    data: Vec<u8>,
    /// For a step that had no effect: the [`Aliases::revision`] at that time, and the indexes of the writes that may get one.
    candidates: Option<(u64, Vec<usize>)>,
}

impl UndoStep {
    /// Whether inverting the step would change the document. An app may ask after every change, so overwritten writes are
    /// examined only once.
    fn has_effect(&mut self, doc: &Doc, names: &Aliases, erased: &DotSet) -> bool {
        if !self.would_write(doc, names, erased) {
            return false;
        }
        let unwanted = self.unwanted(doc.inner.store(), names);
        unwanted.is_empty() || self.clone().would_write(doc, names, &unwanted)
    }

    /// Returns the removed content that must not be restored, because it has a live copy or its original is erased.
    fn unwanted(&self, state: &DocState, names: &Aliases) -> DotSet {
        let (copies, mut lost) = (&state.copies, DotSet::new());
        if copies.is_empty() {
            return lost;
        }
        let parts = || self.writes.iter().flat_map(|write| &write.parts);
        parts().for_each(|part| part.lost.add_own_dots(&mut lost));
        let originals = copies.with_originals(&lost);
        let all = copies.copies_of(&originals);
        let mut live = state.alive(&all);
        if !live.is_empty() {
            // The inverse removes the copies that the step itself wrote.
            let made = parts().flat_map(|part| part.made.dots());
            let made: DotSet = made.map(|dot| names.now(dot)).collect();
            live = live.difference(&made);
            // If part of a restored run is live, its deleted parts are not restored again either.
            let others = all.difference(&made).difference(&lost);
            live = (others
                .runs()
                .filter(|&run| live.parts_in(run).next().is_some()))
            .collect();
        }
        let mut unwanted = copies.with_originals(&live);
        unwanted.extend(&originals.intersection(state.covering_erasures()));
        unwanted.extend(&copies.copies_of(&unwanted));
        unwanted.intersection(&lost)
    }

    fn would_write(&mut self, doc: &Doc, names: &Aliases, erased: &DotSet) -> bool {
        let (state, writes) = (doc.inner.store(), &mut self.writes);
        let all = 0..writes.len();
        let mut check = |index: usize| {
            if !erased.is_empty() {
                writes[index].forget(erased);
            }
            effect::has_effect(state, doc.replica(), &writes[index], names)
        };
        if let Some((_, some)) = (self.candidates.as_ref()).filter(|it| it.0 == names.revision) {
            return some.iter().rev().any(|&index| check(index));
        }
        if all.clone().rev().any(check) {
            return true;
        }
        let some = all.filter(|&index| !effect::is_overwritten(state, &writes[index], names));
        self.candidates = Some((names.revision, some.collect()));
        false
    }

    /// Adds a write to the step. Repeated writes to one map key are coalesced, so that dragging an object does not
    /// store and undo one write per frame.
    fn add(&mut self, write: RecordedWrite, setters: &mut BTreeMap<Dot, usize>) {
        self.candidates = None;
        let Some(dot) = write.set() else {
            return self.writes.push(write);
        };
        let earlier = write.replaced().and_then(|old| {
            let index = setters.remove(&old)?;
            (self.writes.get(index)?.set() == Some(old)).then_some(index)
        });
        setters.insert(dot, earlier.unwrap_or(self.writes.len()));
        match earlier {
            Some(index) => self.writes[index].parts[0].made = [dot].into_iter().collect(),
            None => self.writes.push(write),
        }
    }

    /// Drops erased content.
    fn forget(&mut self, erased: &DotSet) {
        if !erased.is_empty() {
            self.writes
                .iter_mut()
                .for_each(|write| write.forget(erased));
        }
    }
}

/// Undo and redo stacks for the local edits made with [`Doc::edit_recorded`].
///
/// ```
/// use driftwood_crdt::{Doc, ReplicaId, UndoManager};
/// let (mut here, mut there) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
/// let mut undo = UndoManager::default();
///
/// let mut edit = here.edit_recorded(0, &mut undo);
/// edit.text("body").insert(0, "Hello")?;
/// there.merge(&edit.commit())?;
///
/// let mut edit = there.edit(1);
/// edit.text("body").insert(5, " world")?;
/// here.merge(&edit.commit())?;
///
/// let undone = undo.undo(&mut here, 2).expect("there is a step");
/// assert_eq!(here.text("body").to_string(), " world"); // remote edits are preserved
/// there.merge(&undone.delta)?;
/// let _ = undo.redo(&mut here, 3).expect("it was undone");
/// assert_eq!(here.text("body").to_string(), "Hello world");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default, Debug)]
pub struct UndoManager {
    options: UndoOptions,
    undo: Vec<UndoStep>,
    redo: Vec<UndoStep>,
    names: Aliases,
    data: Vec<u8>,
    /// The erased dots known to this manager. For content that undo restored, this can include both the old and the new dot.
    erased: DotSet,
    /// The version up to which `erased` is complete.
    erased_by: VersionVector,
    /// The time of the last recorded change, or `None` if the next change must start a new undo step.
    open: Option<u64>,
    /// For each map value written in the latest undo step: its dot, and the index of that write within the step.
    setters: BTreeMap<Dot, usize>,
    savepoints: savepoint::Savepoints,
}

impl UndoManager {
    /// Creates a manager with empty stacks.
    pub fn new(options: UndoOptions) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }

    /// Attaches application data, such as a selection, to the following steps. Undoing a step
    /// returns its data.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, ReplicaId, UndoManager};
    /// let mut doc = Doc::new(ReplicaId::new(1));
    /// let mut undo = UndoManager::default();
    /// undo.attach(b"at 0".to_vec());
    /// let mut edit = doc.edit_recorded(0, &mut undo);
    /// edit.text("body").insert(0, "Hello")?;
    /// let _ = edit.commit();
    /// undo.attach(b"at 5".to_vec());
    /// let undone = undo.undo(&mut doc, 1).expect("there is a step");
    /// assert_eq!(undone.data, b"at 0");
    /// let redone = undo.redo(&mut doc, 2).expect("it was undone");
    /// assert_eq!(redone.data, b"at 5");
    /// # Ok::<(), driftwood_crdt::EditError>(())
    /// ```
    pub fn attach(&mut self, data: Vec<u8>) {
        self.data = data;
    }

    /// Undoes the latest step, or returns `None` if no step has an effect. A step that later changes have left without an effect
    /// gives an empty delta, so that one call never takes back an earlier step by surprise. Later writes by other
    /// replicas are preserved, with one exception. If the step created a nested map, the plain values at
    /// the keys that it wrote there go too, whoever wrote them last. Redo restores them.
    ///
    /// The cost is proportional to the step, plus the removals logged since the previous call.
    pub fn undo(&mut self, doc: &mut Doc, now_ms: u64) -> Option<Undone> {
        self.reverse(doc, now_ms, true)
    }

    /// Redoes the last undone step, or returns `None`. Recording a change clears the redo stack.
    pub fn redo(&mut self, doc: &mut Doc, now_ms: u64) -> Option<Undone> {
        self.reverse(doc, now_ms, false)
    }

    /// Returns `true` if [`Self::undo`] would change the document, now or at a later call. The cost is proportional to the
    /// steps that later changes have left without an effect.
    pub fn can_undo_in(&mut self, doc: &Doc) -> bool {
        self.has_effect(doc, |all| (&mut all.undo, &mut all.redo))
    }

    /// Returns `true` if [`Self::redo`] would change the document.
    pub fn can_redo_in(&mut self, doc: &Doc) -> bool {
        self.has_effect(doc, |all| (&mut all.redo, &mut all.undo))
    }

    /// Returns `true` if the undo stack has a step. Remote changes may have made it a no-op; see [`Self::can_undo_in`].
    pub fn can_undo(&self) -> bool {
        self.undo.iter().rev().any(|step| !step.writes.is_empty())
    }

    /// Returns `true` if the redo stack has a step.
    pub fn can_redo(&self) -> bool {
        self.redo.iter().rev().any(|step| !step.writes.is_empty())
    }

    /// Returns cursors on the tombstones that the steps need. Pass them to
    /// [`Doc::collect_garbage`], or undo may restore content at a different position. O(steps).
    pub fn gc_roots(&self) -> Vec<Cursor> {
        let steps = self.undo.iter().chain(&self.redo);
        let lost = steps.flat_map(|step| step.writes.iter().flat_map(RecordedWrite::lost_dots));
        let all = lost.flat_map(|dot| [dot, self.names.now(dot)]);
        all.map(Cursor::beside).collect()
    }

    /// Clears both stacks. Call this after replacing the document with an earlier state.
    pub fn clear(&mut self) {
        self.prepare_stacks();
        self.undo.clear();
        self.clear_redo();
        self.open = None;
    }

    /// Clears the redo stack.
    pub fn clear_redo(&mut self) {
        self.redo.clear();
        self.tidy();
    }

    /// Makes the next change start a new step.
    pub fn stop_grouping(&mut self) {
        self.open = None;
    }

    /// Frees erased content from the stacks. Undo never restores erased content, even without this
    /// call. Values deleted earlier at the same key remain restorable; see [`Self::forget`].
    pub fn forget_erased(&mut self, doc: &Doc) {
        self.learn_erased(doc);
        let steps = self.undo.iter_mut().chain(&mut self.redo);
        steps.for_each(|step| step.forget(&self.erased));
    }

    /// Adds the document's new erasures to `self.erased`. If undo restored erased content under a new dot, the new dot also
    /// counts as erased, unless it is still live.
    pub(crate) fn learn_erased(&mut self, doc: &Doc) {
        if !doc.has_erasures() {
            return;
        }
        let new = doc.erased_since(&self.erased_by).difference(&self.erased);
        self.erased_by.clone_from(doc.version());
        let again = new.dots().filter(|&dot| self.names.has(dot));
        let again = again.map(|dot| self.names.now(dot));
        let again: DotSet = again.filter(|&dot| !doc.is_alive(dot)).collect();
        self.erased.extend(&new);
        self.erased.extend(&again);
    }

    /// Drops all steps that involve a container or its descendants.
    pub fn forget(&mut self, container: &Path) {
        let names = &self.names;
        let now = names.path(container);
        let holds = |write: &RecordedWrite| {
            write
                .parts
                .iter()
                .any(|part| container.contains(&part.at) || now.contains(&names.path(&part.at)))
        };
        let keep = |step: &UndoStep| !step.writes.iter().any(holds);
        self.undo.retain(keep);
        self.redo.retain(keep);
        self.open = None;
        self.tidy();
    }

    /// Adds the latest step of another manager as a step of its own, within this manager's scopes. The document must have merged
    /// that edit.
    pub fn adopt(&mut self, other: &Self) {
        if let Some(step) = other.undo.last() {
            self.stop_grouping();
            self.remember(step.writes.clone(), 0);
            self.stop_grouping();
        }
    }

    /// Adds an edit's writes to the latest undo step if they can be grouped with it, and otherwise starts a new step.
    pub(crate) fn remember(&mut self, mut writes: Vec<RecordedWrite>, now_ms: u64) {
        if !self.options.scopes.is_empty() {
            let scopes = self.options.scopes.iter().map(|path| self.names.path(path));
            let scopes: Vec<Path> = scopes.collect();
            writes.retain(|write| {
                let at = write.parts.first().map(|part| self.names.path(&part.at));
                at.is_some_and(|at| scopes.iter().any(|scope| scope.contains(&at)))
            });
        }
        writes.retain(|write| write.parts.iter().any(|part| !part.is_empty()));
        if writes.is_empty() {
            return;
        }
        if self.has_savepoint() {
            return self.defer(writes, now_ms);
        }
        self.add_to_step(writes, now_ms);
    }

    fn add_to_step(&mut self, writes: Vec<RecordedWrite>, now_ms: u64) {
        self.redo.clear();
        let near = |last: u64| now_ms.saturating_sub(last) < self.options.group_ms;
        let grouped = self.open.replace(now_ms).is_some_and(near);
        if !grouped || self.undo.is_empty() {
            self.setters.clear();
            self.undo.push(UndoStep {
                writes: Vec::with_capacity(writes.len()),
                data: self.data.clone(),
                candidates: None,
            });
        }
        if let Some(step) = self.undo.last_mut() {
            for write in writes {
                step.add(write, &mut self.setters);
            }
        }
        self.drop_oldest();
        self.tidy();
    }

    /// Empties the oldest step if the stack is too deep. Emptied steps are removed in batches, once they
    /// outnumber the others, so that an edit does not shift the whole stack.
    fn drop_oldest(&mut self) {
        let over = self.undo.len().saturating_sub(self.options.depth);
        if let Some(oldest) = over.checked_sub(1) {
            self.undo[oldest] = UndoStep::default();
        }
        if over > self.options.depth {
            self.undo.drain(..over);
        }
    }

    /// Whether inverting any step of a stack would change the document.
    fn has_effect(&mut self, doc: &Doc, steps: Stacks) -> bool {
        self.prepare_stacks();
        if steps(self).0.is_empty() {
            return false;
        }
        self.names.learn_from(doc);
        self.learn_erased(doc);
        let mut stack = std::mem::take(steps(self).0);
        let mut newest_first = stack.iter_mut().rev();
        let has_effect = newest_first.any(|step| step.has_effect(doc, &self.names, &self.erased));
        *steps(self).0 = stack;
        has_effect
    }

    /// Inverts the latest step of one stack, and pushes the inverse onto the other stack.
    fn reverse(&mut self, doc: &mut Doc, now_ms: u64, is_undo: bool) -> Option<Undone> {
        let steps: Stacks = if is_undo {
            |all| (&mut all.undo, &mut all.redo)
        } else {
            |all| (&mut all.redo, &mut all.undo)
        };
        self.open = None;
        if !self.has_effect(doc, steps) {
            steps(self).0.clear();
            self.tidy();
            return None;
        }
        let mut step = steps(self).0.pop()?;
        let mut edit = doc.edit(now_ms).watch();
        step.forget(&self.erased);
        step.forget(&step.unwanted(edit.state(), &self.names));
        let is_seen = (step.writes.iter().rev()).any(|it| edit.has_effect(it, &self.names));
        // A redo that removes a restored entry repeats a deletion, which wins like the first one.
        let parts = step.writes.iter().flat_map(|write| &write.parts);
        let entries = parts.filter(|it| is_undo && it.at.kind() == Kind::Map);
        let entries = entries.flat_map(|it| it.made.dots());
        let restored = entries.filter(|&dot| self.names.has(dot));
        let restored: DotSet = restored.map(|dot| self.names.now(dot)).collect();
        let mut writes = Vec::new();
        for write in step.writes.iter().rev() {
            writes.extend(edit.reverse(write, &mut self.names));
        }
        if is_seen && !writes.is_empty() {
            let fragments = edit.remove_fragments(&step.writes, &writes, (&self.names, &restored));
            writes.extend(fragments);
        }
        edit.mark_removed(&writes);
        // An empty inverse is a step too, so that a redo after an undo never takes another one.
        let back = UndoStep {
            writes,
            data: std::mem::replace(&mut self.data, step.data.clone()),
            candidates: None,
        };
        steps(self).1.push(back);
        edit.record_restored(self.names.take_news());
        let (delta, changes) = edit.commit_with_changes();
        self.tidy();
        Some(Undone {
            delta,
            changes,
            data: step.data,
        })
    }

    /// Drops the old-to-new dot mappings that no undo or redo step references, once enough have accumulated.
    fn tidy(&mut self) {
        if self.undo.is_empty() && self.redo.is_empty() {
            self.names.clear();
        } else if self.names.are_many() {
            let steps = self.undo.iter().chain(&self.redo);
            let dots = steps.flat_map(|step| step.writes.iter().flat_map(RecordedWrite::dots));
            self.names.keep(&dots.collect());
        }
    }
}

/// Selects the stack to take steps from, and the stack for their inverses.
type Stacks = fn(&mut UndoManager) -> (&mut Vec<UndoStep>, &mut Vec<UndoStep>);

/// Unused old-to-new dot mappings are pruned only if `Aliases` holds more than this many mappings.
const ALIASES_PRUNE_MIN: usize = if cfg!(debug_assertions) { 4 } else { 256 };

/// Maps each restored dot to the dot that replaced it.
#[derive(Clone, Default, Debug)]
pub(crate) struct Aliases {
    runs: BTreeMap<Dot, AliasRun>,
    /// The list elements that were restored under a new ID. That happens only if the list no longer knows the old ID.
    elements: BTreeMap<Dot, Dot>,
    /// The restorations not yet written to the removal log, as (first new dot, original dots).
    news: Vec<(Dot, DotRun)>,
    /// The version up to which restorations were read from the document's removal log.
    pub(super) seen: VersionVector,
    /// The number of mappings after the last pruning or full read of the removal log. The next pruning is due when that
    /// number has more than doubled.
    then: usize,
    /// Changes whenever a mapping is added or a character is revived.
    revision: u64,
}

/// A mapping from a range of consecutive deleted dots to the consecutive dots that restored them.
#[derive(Clone, Copy, Debug)]
struct AliasRun {
    len: u64,
    now: Dot,
}

impl Aliases {
    /// Records that `old` was restored as `new`.
    pub(crate) fn add(&mut self, old: Dot, new: Dot) {
        match self.news.last_mut() {
            Some((start, run)) if run.start.plus(run.len) == old && start.plus(run.len) == new => {
                run.len += 1;
            }
            _ => self.news.push((new, DotRun { start: old, len: 1 })),
        }
        self.link(old, new);
    }

    /// Reads the restorations that the document's removal log gained since the last call.
    pub(crate) fn learn_from(&mut self, doc: &Doc) {
        let seen = std::mem::replace(&mut self.seen, doc.version().clone());
        doc.for_each_restored(&seen, |old, new| self.learn(old, new));
        self.revision += u64::from(doc.has_revivals_since(&seen));
        if seen.is_empty() {
            self.then = self.len();
        }
    }

    /// Records that a list element was restored under a new ID.
    pub(crate) fn add_element(&mut self, old: Dot, new: Dot) {
        self.elements.insert(old, new);
    }

    /// Returns the current ID of a list element, following any restorations under a new ID.
    pub(crate) fn element(&self, element: Dot) -> Dot {
        let mut element = element;
        while let Some(&now) = self.elements.get(&element) {
            element = now;
        }
        element
    }

    /// Records that another replica restored `old` as the dots from `new` on, so that local undo steps apply to the new dots.
    fn learn(&mut self, old: DotRun, new: Dot) {
        if self.has(old.start) && self.has(old.start.plus(old.len - 1)) {
            return;
        }
        for (i, dot) in (0..).zip(old.dots()) {
            let new = new.plus(i);
            // Skip a dot that already has a mapping, and a mapping that would form a cycle, which a hostile peer could send.
            if !self.has(dot) && self.now(new) != dot {
                self.link(dot, new);
            }
        }
    }

    fn link(&mut self, old: Dot, now: Dot) {
        self.revision += 1;
        let before = self.runs.range(..=old).next_back();
        if let Some((&start, &run)) = before
            && [start, run.now].map(|dot| dot.plus(run.len)) == [old, now]
        {
            let len = run.len + 1;
            self.runs.insert(start, AliasRun { len, ..run });
            return;
        }
        let len = 1;
        self.runs.insert(old, AliasRun { len, now });
    }

    /// Returns the dot's direct replacement, if known.
    fn next(&self, dot: Dot) -> Option<Dot> {
        let (&start, &AliasRun { len, now }) = self.runs.range(..=dot).next_back()?;
        let within = dot.seq.wrapping_sub(start.seq);
        let run = DotRun { start, len };
        run.contains(dot).then(|| now.plus(within))
    }

    /// Whether the dot was restored.
    pub(crate) fn has(&self, dot: Dot) -> bool {
        self.next(dot).is_some()
    }

    /// Returns the latest replacement of `dot`, or `dot` itself if it was never restored.
    pub(crate) fn now(&self, dot: Dot) -> Dot {
        let mut dot = dot;
        while let Some(next) = self.next(dot) {
            dot = next;
        }
        dot
    }

    pub(crate) fn dots(&self, dots: &DotSet) -> DotSet {
        dots.dots().map(|dot| self.now(dot)).collect()
    }

    pub(crate) fn path(&self, path: &Path) -> Path {
        let steps = path.segments().iter().map(|step| match step.key {
            Key::Element(dot) => PathSegment {
                key: Key::Element(self.element(dot)),
                kind: step.kind,
            },
            Key::Name(_) => step.clone(),
        });
        Path::from_segments(steps.collect())
    }

    pub(crate) fn address(&self, address: &Address) -> Address {
        address.with_path(self.path(address))
    }

    pub(crate) fn take_news(&mut self) -> Vec<(Dot, DotRun)> {
        std::mem::take(&mut self.news)
    }

    fn len(&self) -> usize {
        self.runs.len()
    }

    /// Whether the table has grown enough to be worth pruning.
    pub(crate) fn are_many(&self) -> bool {
        self.len() > 2 * self.then + ALIASES_PRUNE_MIN
    }

    /// Drops most mappings. Keeps those of list elements, and one from each of `dots` to its latest replacement. Dropped
    /// mappings are read from the removal log again when needed.
    pub(crate) fn keep(&mut self, dots: &BTreeSet<Dot>) {
        let mut kept = Self::default();
        for &dot in dots {
            if self.has(dot) && !kept.has(dot) {
                kept.link(dot, self.now(dot));
            }
        }
        kept.elements = std::mem::take(&mut self.elements);
        (kept.then, kept.revision) = (kept.len(), self.revision);
        *self = kept;
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::test;
    use crate::{ReplicaId, UndoManager, UndoOptions};

    /// Dropping one step at a time would shift the whole undo stack on each edit.
    #[test]
    fn oldest_undo_steps_are_dropped_in_batches_when_stack_is_full() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut undo = UndoManager::new(UndoOptions {
            depth: 10,
            group_ms: 0,
            ..UndoOptions::default()
        });
        let (mut moved, mut len) = (0, 0);
        for n in 0..100 {
            let mut edit = doc.edit_recorded(n, &mut undo);
            edit.counter("c")
                .add(1)
                .expect("the total is within the limit");
            drop(edit);
            moved += usize::from(undo.undo.len() <= len);
            len = undo.undo.len();
        }
        assert!(moved <= 10, "moved {moved} times");
        let undone = (0..100).take_while(|_| undo.undo(&mut doc, 1_000).is_some());
        assert_eq!(undone.count(), 10);
        assert!(!undo.can_undo());
    }

    #[test]
    fn repeated_writes_to_a_map_key_are_coalesced() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut undo = UndoManager::default();
        doc.edit(0)
            .map("shape")
            .set("x", -1)
            .expect("the key is within the limit");
        let before = doc.to_value();
        for frame in 0..600u32 {
            let mut edit = doc.edit_recorded(16 * u64::from(frame), &mut undo);
            for key in ["x", "y"] {
                edit.map("shape")
                    .set(key, frame)
                    .expect("the key is within the limit");
            }
        }
        let after = doc.to_value();
        assert_eq!(undo.undo[0].writes.len(), 2);
        assert!(undo.undo(&mut doc, 10_000).is_some());
        assert_eq!(doc.to_value(), before);
        assert!(undo.redo(&mut doc, 10_001).is_some());
        assert_eq!(doc.to_value(), after);
    }

    /// Without remembering the read position, each undo would scan the whole removal log and all undo steps.
    #[test]
    fn undo_does_not_rescan_old_removal_log_entries() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut undo = UndoManager::default();
        let mut edit = doc.edit(0);
        let mut list = edit.list("l");
        (0..100).for_each(|at| list.insert(at, "a").expect("the index is in bounds"));
        drop(edit);
        // Delete every other element, so that restoring them needs a separate old-to-new dot mapping for each.
        let mut edit = doc.edit_recorded(0, &mut undo);
        let mut list = edit.list("l");
        (0..50).for_each(|at| list.delete(at..at + 1).expect("the range is in bounds"));
        drop(edit);
        assert!(undo.undo(&mut doc, 1_000).is_some());
        let mut came = 0;
        for at in 2..10 {
            let mut edit = doc.edit_recorded(1_000 * at, &mut undo);
            edit.map("m")
                .set("k", 1)
                .expect("the key is within the limit");
            drop(edit);
            came = 0;
            doc.for_each_restored(&undo.names.seen, |_, _| came += 1);
            assert!(undo.undo(&mut doc, 1_000 * at).is_some());
        }
        assert_eq!(came, 0, "no restoration is read twice");
    }

    #[test]
    fn overwritten_writes_are_examined_only_once() {
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut undo = UndoManager::default();
        let fill = |mut edit: crate::Edit<'_>, value: i64| {
            for key in ["a", "b", "c"] {
                edit.map("m").set(key, value).expect("the key is short");
            }
        };
        fill(doc.edit(0), 0);
        fill(doc.edit_recorded(1, &mut undo), 1);
        fill(doc.edit(2), 2);
        assert!(!undo.can_undo_in(&doc));
        assert_eq!(undo.undo[0].candidates, Some((0, Vec::new())));
    }

    #[test]
    fn cyclic_mapping_from_deleted_to_restored_ids_is_ignored() {
        let dot = |replica| Dot::new(ReplicaId::new(replica), 5);
        let mut names = Aliases::default();
        for (old, new) in [(1, 2), (2, 3), (3, 1), (4, 4)] {
            let start = dot(old);
            names.learn(DotRun { start, len: 2 }, dot(new));
        }
        assert_eq!(
            [1, 2, 3, 4].map(|it| names.now(dot(it))),
            [3, 3, 3, 4].map(dot)
        );
    }
}
