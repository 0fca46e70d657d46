//! Local edits. Each edit becomes operations with one dot each.

use std::ops::Range;

use driftwood_crdt::{Kind, Value, limits};

use super::{
    Dot, Hidden, History, Holds, Key, Name, Op, OpId, Place, Replica, TOP, Timestamp, View, What,
};

/// The error for an invalid edit, which changed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Refused;

pub(super) type Done = Result<(), Refused>;

/// An edit by one replica. All its operations share one timestamp.
pub(crate) struct Edit<'w> {
    pub(super) history: &'w mut History,
    replica: &'w mut Replica,
}

impl<'w> Edit<'w> {
    pub(crate) fn new(history: &'w mut History, replica: &'w mut Replica, now: u64) -> Self {
        replica.stamp = replica.stamp.next(now);
        Self { history, replica }
    }

    /// Continues the previous edit, with the same timestamp.
    pub(crate) fn again(history: &'w mut History, replica: &'w mut Replica) -> Self {
        Self { history, replica }
    }

    pub(crate) fn view(&self) -> View<'_> {
        View::of(self.history, self.replica)
    }

    /// The shared operation history, through which callers look up or assign container indexes.
    pub(crate) fn history(&mut self) -> &mut History {
        self.history
    }

    /// The container that a name leads to.
    pub(crate) fn named(&mut self, parent: Place, name: String, kind: Kind) -> Place {
        let key = Key::Name(name);
        let generation = self.view().generation(parent, &key, kind);
        self.history.place_of(Name {
            parent,
            key,
            kind,
            generation,
        })
    }

    /// Records an operation under the next dot.
    pub(super) fn note(&mut self, what: What, removes: Vec<OpId>) -> OpId {
        let dot = Dot {
            replica: self.replica.id,
            seq: self.replica.seq(self.history) + 1,
        };
        let op = self.history.push(Op {
            dot,
            stamp: self.replica.stamp,
            what,
            removes,
            hides: Vec::new(),
            seen: self.replica.known.clone(),
        });
        self.replica.learn(self.history, op);
        op
    }

    /// Extends the set of operations that the newly recorded `op` removes.
    pub(super) fn also_removes(&mut self, op: OpId, removed: Vec<OpId>) {
        self.history.ops[op].removes.extend(removed);
        self.replica.learn(self.history, op);
    }

    pub(super) fn check_writable(&self, place: Place) -> Done {
        self.view().is_writable(place).then_some(()).ok_or(Refused)
    }

    /// Records that a container exists (a `What::Mark` operation), and does the same for each ancestor that has no such
    /// record. A new record replaces the plain values at the container's key.
    pub(super) fn mark(&mut self, place: Place) {
        for place in self.history.upwards(place) {
            let name = self.history.names[place].clone();
            let Key::Name(key) = name.key else { continue };
            let view = self.view();
            if view.marks(place).next().is_none() {
                let replaced = view.siblings(name.parent, &key);
                self.note(What::Mark(place), replaced);
            }
        }
    }

    /// Records an operation that removes the `values` and the `containers` at a map key. It hides the latter unless they are roots.
    fn remove_entries(&mut self, what: What, mut values: Vec<OpId>, containers: Vec<Place>) {
        for &place in &containers {
            if self.view().marks(place).next().is_none() {
                self.note(What::Mark(place), Vec::new());
            }
            values.extend(self.view().marks(place));
        }
        values.extend(self.view().all_in(containers.clone()));
        let op = self.note(what, values);
        let nested = containers
            .into_iter()
            .filter(|&it| self.history.names[it].parent != TOP);
        self.history.ops[op].hides = nested.map(Hidden::Container).collect();
    }

    /// Records an operation that removes list elements or tree nodes, and hides those that hold containers.
    pub(super) fn remove_elements(&mut self, place: Place, elements: &[OpId]) {
        let view = self.view();
        let removed = elements
            .iter()
            .flat_map(|&it| view.all_of(place, it))
            .collect();
        let holders = elements
            .iter()
            .filter(|&&it| !matches!(view.holds(it), Holds::Value(_)));
        let hides = holders.map(|&it| Hidden::Element(it)).collect();
        let op = self.note(What::Nothing, removed);
        self.history.ops[op].hides = hides;
        self.mark(place);
    }

    pub(crate) fn set(&mut self, map: Place, key: &str, value: Value) -> Done {
        self.check_writable(map)?;
        if key.len() > limits::KEY_BYTES_MAX || depth(&value) > limits::DEPTH_MAX {
            return Err(Refused);
        }
        let (values, containers) = (
            self.view().siblings(map, key),
            self.view().standing(map, key),
        );
        let is_equal =
            |op: OpId| matches!(&self.history.ops[op].what, What::Value(.., old) if *old == value);
        if containers.is_empty() && matches!(values[..], [only] if is_equal(only)) {
            return Ok(());
        }
        self.remove_entries(What::Value(map, key.to_owned(), value), values, containers);
        self.mark(map);
        Ok(())
    }

    pub(crate) fn delete(&mut self, map: Place, key: &str) -> Done {
        self.check_writable(map)?;
        if self.view().seen(map, key).is_some() {
            let (values, containers) = (
                self.view().siblings(map, key),
                self.view().standing(map, key),
            );
            self.remove_entries(What::Nothing, values, containers);
            self.mark(map);
        }
        Ok(())
    }

    pub(crate) fn create(&mut self, place: Place) -> Done {
        self.check_writable(place)?;
        self.mark(place);
        Ok(())
    }

    /// Records the empty operation with which the engine announces an erasure.
    pub(crate) fn erased(&mut self) {
        self.note(What::Nothing, Vec::new());
    }

    /// Deletes the hidden edits in the containers at a key, as an erasure of that key does.
    pub(crate) fn delete_hidden(&mut self, parent: Place, key: &Key, kind: Option<Kind>) {
        let view = self.view();
        let mut all = view.at_key(parent, key);
        all.retain(|&it| kind.is_none_or(|kind| self.history.names[it].kind == kind));
        let removed = view.all_in(all);
        if !removed.is_empty() {
            self.note(What::Nothing, removed);
        }
    }

    /// Deletes a container from a map, and keeps anything else at the same key.
    pub(crate) fn delete_container(&mut self, place: Place) -> Done {
        let Name {
            parent: map,
            key: Key::Name(key),
            kind,
            ..
        } = self.history.names[place].clone()
        else {
            unreachable!("the container is in a map")
        };
        let mut containers = self.view().standing(map, &key);
        containers.retain(|&it| self.history.names[it].kind == kind);
        if containers.is_empty() {
            return Ok(());
        }
        self.check_writable(map)?;
        self.remove_entries(What::Nothing, Vec::new(), containers);
        self.mark(map);
        Ok(())
    }

    /// Deletes a list element or a tree node by ID.
    pub(crate) fn delete_element(&mut self, place: Place, element: OpId) -> Done {
        if self.history.names[place].kind == Kind::Tree {
            return self.delete_node(place, element);
        }
        let elements = self.view().elements(place);
        match elements.iter().position(|e| e.op == element) {
            Some(index) => self.delete_range(place, index..index + 1),
            None => Ok(()),
        }
    }

    pub(crate) fn insert(&mut self, list: Place, index: usize, holds: Holds) -> Done {
        self.check_writable(list)?;
        let (left, right) = self.around(list, index)?;
        self.insert_all(list, left, right, vec![holds]);
        self.mark(list);
        Ok(())
    }

    /// The operations that hold the positions of the list elements before and after `index`.
    fn around(&self, list: Place, index: usize) -> Result<(Option<OpId>, Option<OpId>), Refused> {
        let cells: Vec<OpId> = self.view().elements(list).iter().map(|e| e.cell).collect();
        if index > cells.len() {
            return Err(Refused);
        }
        let left = index.checked_sub(1).map(|before| cells[before]);
        Ok((left, cells.get(index).copied()))
    }

    /// Inserts consecutive elements and returns the first.
    pub(super) fn insert_all(
        &mut self,
        place: Place,
        left: Option<OpId>,
        right: Option<OpId>,
        all: Vec<Holds>,
    ) -> Option<OpId> {
        let order = self.view().walk(place);
        let is_tree = self.history.names[place].kind == Kind::Tree;
        let recent = self.recent_between(&order, left, right);
        let right = recent.filter(|_| !is_tree).or(right);
        let (mut parent, mut right) = self.history.anchor(&order, left, right);
        let mut first = None;
        for holds in all {
            let element = What::Element {
                place,
                parent,
                right,
                holds,
            };
            // The next element is the right child of this one.
            (parent, right) = (Some(self.note(element, Vec::new())), true);
            first = first.or(parent);
        }
        first
    }

    /// The first tombstone between `left` and `right` that was inserted within an hour, or that this replica's last
    /// deletion made within an hour. Initial content, which is written at time 0, uses no such tombstone.
    fn recent_between(
        &self,
        order: &[OpId],
        left: Option<OpId>,
        right: Option<OpId>,
    ) -> Option<OpId> {
        let replica = &*self.replica;
        let minute = |stamp: Timestamp| stamp.millis / 60_000;
        let is_recent = |stamp| minute(stamp).abs_diff(minute(replica.stamp)) <= 60;
        let deleted = replica.last_deletion.filter(|&(_, at)| is_recent(at));
        let start = order.iter().position(|&op| Some(op) == left);
        let after = order[start.map_or(0, |at| at + 1)..].iter().copied();
        let found = after.take_while(|&op| Some(op) != right).find(|&op| {
            let is_new = !replica.has_erasures && is_recent(self.history.ops[op].stamp);
            is_new || deleted.is_some_and(|(first, _)| first == op)
        });
        found.filter(|_| replica.stamp.millis > 0)
    }

    /// Remembers `first` as the start of this replica's last deletion.
    pub(super) fn note_deletion(&mut self, first: OpId) {
        self.replica.last_deletion = Some((first, self.replica.stamp));
    }

    pub(crate) fn delete_range(&mut self, list: Place, range: Range<usize>) -> Done {
        let view = self.view();
        let elements = view.elements(list);
        if range.start > range.end || range.end > elements.len() {
            return Err(Refused);
        }
        if range.is_empty() {
            return Ok(());
        }
        let first = elements[range.start].cell;
        let elements: Vec<OpId> = elements[range.clone()].iter().map(|it| it.op).collect();
        self.check_writable(list)?;
        for (&element, index) in elements.iter().zip(range) {
            if !self.view().living.contains(element) {
                let (left, right) = self.around(list, index)?;
                self.insert_all(list, left, right, vec![Holds::Again(element)]);
            }
        }
        self.note_deletion(first);
        self.remove_elements(list, &elements);
        Ok(())
    }

    pub(crate) fn move_element(&mut self, list: Place, from: usize, to: usize) -> Done {
        let view = self.view();
        let elements = view.elements(list);
        if from.max(to) >= elements.len() {
            return Err(Refused);
        }
        let of = elements[from].op;
        let seen = view.places_of(list, of);
        self.check_writable(list)?;
        if from == to {
            return Ok(());
        }
        let (left, right) = self.around(list, if to > from { to + 1 } else { to })?;
        let holds = Holds::Place { of, under: None };
        let place = self.insert_all(list, left, right, vec![holds]);
        self.also_removes(place.expect("one was inserted"), seen);
        self.mark(list);
        Ok(())
    }

    fn members(&self, set: Place, value: &Value) -> Vec<OpId> {
        let view = self.view();
        let here = view.inside(set);
        here.filter(|(_, what)| matches!(what, What::Member(_, v) if v == value))
            .map(|(op, _)| op)
            .collect()
    }

    pub(crate) fn add(&mut self, set: Place, value: Value) -> Done {
        self.check_writable(set)?;
        if self.members(set, &value).is_empty() {
            self.note(What::Member(set, value), Vec::new());
            self.mark(set);
        }
        Ok(())
    }

    pub(crate) fn remove(&mut self, set: Place, value: &Value) -> Done {
        let removed = self.members(set, value);
        if !removed.is_empty() {
            self.check_writable(set)?;
            self.note(What::Nothing, removed);
            self.mark(set);
        }
        Ok(())
    }

    pub(crate) fn count(&mut self, counter: Place, by: i64) -> Done {
        self.check_writable(counter)?;
        let view = self.view();
        let exists = |it: Place| {
            view.alive[it]
                || view.marks(it).next().is_some()
                || matches!(self.history.names[it].key, Key::Element(_))
        };
        if by == 0 && self.history.upwards(counter).into_iter().all(exists) {
            return Ok(());
        }
        let own = view
            .inside(counter)
            .find(|&(op, _)| self.history.ops[op].dot.replica == self.replica.id);
        let (mut up, mut down) = match own {
            Some((_, &What::Tally { up, down, .. })) => (up, down),
            _ => (0, 0),
        };
        let replaced: Vec<OpId> = own.map(|(op, _)| op).into_iter().collect();
        if by > 0 {
            up += by.unsigned_abs();
        } else {
            down += by.unsigned_abs();
        }
        if up.max(down) > limits::COUNTER_MAX {
            return Err(Refused);
        }
        let tally = What::Tally {
            place: counter,
            up,
            down,
        };
        self.note(tally, replaced);
        self.mark(counter);
        Ok(())
    }
}

/// The nesting depth of lists and maps in a value.
pub(super) fn depth(value: &Value) -> usize {
    match value {
        Value::List(values) => 1 + values.iter().map(depth).max().unwrap_or(0),
        Value::Map(values) => 1 + values.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
