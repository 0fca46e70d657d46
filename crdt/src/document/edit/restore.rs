//! Making a document what an older state of it was, by as little as it takes.
//!
//! What is alive in both states stays untouched: it is told by its dots. What came since then is
//! deleted; what went is written again, under new dots, at its place. Elements and nodes keep their names.

mod list;
mod text;
mod tree;

use crate::limits::Limit;
use crate::ordered::BTreeSet;
use crate::undo::write::RecordedWrite;

use super::{CounterEdit, Edit, MapEdit, NodeEdit, SetEdit};
use crate::container::Body;
use crate::document::path::{Kind, Path, PathSegment};
use crate::document::read::NodeRef;
use crate::document::tree::{ContainerId, DocState, Visible, ROOT};
use crate::{Delta, Doc, DotSet, EditError, Value};

impl Doc {
    /// Makes the content equal to that of an older state of this document, from a
    /// [`Journal`](crate::Journal) or a copy, as one new change; gives the delta to send. Elements of
    /// lists and nodes of trees that had been deleted come back under the names that they had. Costs a walk over
    /// both; only what differs takes dots.
    ///
    /// # Errors
    /// [`EditError::Limit`] where a counter's sum would go too far. What was brought back before that
    /// stays, and its delta comes with the next commit.
    pub fn revert_to(&mut self, old: &Doc, now_ms: u64) -> Result<Delta, EditError> {
        let mut edit = self.edit(now_ms);
        edit.restore(old)?;
        Ok(edit.commit())
    }
}

impl Edit<'_> {
    /// As [`Doc::revert_to`], as a part of an edit.
    ///
    /// # Errors
    /// As [`Doc::revert_to`].
    pub fn restore(&mut self, old: &Doc) -> Result<(), EditError> {
        let then = PastContainer {
            state: old.inner.store(),
            at: Some(ROOT),
        };
        self.at(&Path::top()).restore(then)
    }
}

/// How far to look for an equal element or node under another name.
const LOOK_AHEAD: usize = 16;

/// A container as it was; one that was not there was empty.
#[derive(Clone, Copy)]
struct PastContainer<'a> {
    state: &'a DocState,
    at: Option<ContainerId>,
}

impl<'a> PastContainer<'a> {
    fn body(self) -> Option<&'a Body> {
        Some(&self.state.get(self.at?).body)
    }

    fn child(self, segment: &PathSegment) -> Self {
        let at = self
            .at
            .and_then(|at| self.state.containers.child(at, segment));
        Self { at, ..self }
    }

    fn visible_at(self, key: &str) -> Option<Visible<'a>> {
        self.state.containers.visible_at(self.at?, key)
    }

    fn has(self, segment: &PathSegment) -> bool {
        self.at
            .is_some_and(|at| self.state.containers.has_slot(at, segment))
    }

    fn to_value(self) -> Value {
        NodeRef::at_id(self.state, self.at).to_value()
    }
}

impl NodeEdit<'_> {
    /// As deep as containers may be.
    fn restore(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        match self.state.get(self.at).body.kind() {
            Kind::Map => self.restore_map(then),
            Kind::List => self.restore_list(then),
            Kind::Text => self.restore_text(then),
            Kind::Set => self.restore_set(then),
            Kind::Counter => self.restore_counter(then),
            Kind::Tree => self.restore_tree(then),
        }
    }

    /// Removes the places of deleted elements or nodes that are to come back. Whoever moved them meanwhile left these, and they
    /// would count again.
    fn drop_places(&mut self, places: &DotSet) -> Result<(), EditError> {
        if places.is_empty() {
            return Ok(());
        }
        self.delete_cells(places, Vec::new(), Vec::new(), |body| body.remove(places))
    }

    fn now(&self) -> PastContainer<'_> {
        PastContainer {
            state: self.state,
            at: Some(self.at),
        }
    }

    fn restore_map(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let seen = then
            .at
            .map(|at| then.state.containers.seen(at))
            .unwrap_or_default();
        let seen = seen.into_iter().chain(self.state.containers.seen(self.at));
        let keys: BTreeSet<String> = seen.map(|(key, _)| key.to_owned()).collect();
        keys.iter().try_for_each(|key| self.restore_key(key, then))
    }

    fn restore_key(&mut self, key: &str, then: PastContainer<'_>) -> Result<(), EditError> {
        let wanted = match then.visible_at(key) {
            None => {
                let there = self.now().visible_at(key).is_some();
                return if there {
                    MapEdit(self.again()).delete(key).map(drop)
                } else {
                    Ok(())
                };
            }
            Some(Visible::Value(value)) => {
                let same =
                    matches!(self.now().visible_at(key), Some(Visible::Value(now)) if now == value);
                return if same {
                    Ok(())
                } else {
                    MapEdit(self.again()).set(key, value.clone())
                };
            }
            Some(Visible::Container(id)) => then.state.get(id).body.kind(),
        };
        for kind in Kind::ALL {
            let segment = PathSegment {
                key: key.into(),
                kind,
            };
            if then.has(&segment) {
                self.child(key.into(), kind).restore(then.child(&segment))?;
                if !self.now().has(&segment) {
                    MapEdit(self.again()).create(key, kind)?;
                }
            } else if self.now().has(&segment) {
                self.delete_slot(key, kind)?;
            }
        }
        self.show(key, wanted);
        Ok(())
    }

    /// Makes sure that of all that is at a key the container of this kind is seen.
    fn show(&mut self, key: &str, wanted: Kind) {
        let steps = Kind::ALL.map(|kind| PathSegment {
            key: key.into(),
            kind,
        });
        let (wanted, others): (Vec<PathSegment>, _) = steps
            .into_iter()
            .partition(|segment| segment.kind == wanted);
        let is_seen = |node: &Self| match node.now().visible_at(key) {
            Some(Visible::Container(id)) => node.state.get(id).segment.as_ref() == wanted.first(),
            _ => false,
        };
        if is_seen(self) {
            return;
        }
        for segment in &wanted {
            self.relink(segment.clone());
        }
        if is_seen(self) {
            return;
        }
        // Another one has a stamp from a clock that is ahead: all get new ones, this one the last.
        let marked = others.into_iter().filter(|segment| self.now().has(segment));
        let marked: Vec<PathSegment> = marked.collect();
        for segment in marked.into_iter().chain(wanted) {
            self.relink(segment);
        }
    }

    fn relink(&mut self, segment: PathSegment) {
        let marked = self.mark(self.at, segment);
        self.with_record(|record, _| record.writes.extend(marked.map(RecordedWrite::from)));
    }

    fn restore_set(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        fn values(of: PastContainer<'_>) -> BTreeSet<Value> {
            match of.body() {
                Some(Body::Set(set)) => set.iter().cloned().collect(),
                _ => BTreeSet::new(),
            }
        }
        let (now, then) = (values(self.now()), values(then));
        let mut set = SetEdit(self.again());
        for value in now.difference(&then) {
            set.delete(value)?;
        }
        for value in then.difference(&now) {
            set.add(value.clone())?;
        }
        Ok(())
    }

    fn restore_counter(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let sum = |of: PastContainer<'_>| match of.body() {
            Some(Body::Counter(counter)) => counter.value(),
            _ => 0,
        };
        match i64::try_from(sum(then) - sum(self.now())) {
            Ok(0) => Ok(()),
            Ok(by) => CounterEdit(self.again()).add(by),
            Err(_) => Err(Limit::Counter.edit_error()),
        }
    }
}

/// Which of the numbers to leave where they are, so that the fewest are to be moved to bring them in
/// rising order; O(n log n).
fn longest_increasing(numbers: &[usize]) -> Vec<bool> {
    // The last of the best chain of each length, and what comes before each number in its chain.
    let mut ends: Vec<usize> = Vec::new();
    let mut before: Vec<Option<usize>> = Vec::with_capacity(numbers.len());
    for (at, &number) in numbers.iter().enumerate() {
        let len = ends.partition_point(|&end| numbers[end] < number);
        before.push(len.checked_sub(1).map(|last| ends[last]));
        match ends.get_mut(len) {
            Some(end) => *end = at,
            None => ends.push(at),
        }
    }
    let mut stay = vec![false; numbers.len()];
    let mut next = ends.last().copied();
    while let Some(at) = next {
        stay[at] = true;
        next = before[at];
    }
    stay
}
