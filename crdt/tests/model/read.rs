//! The visible state of a model replica, computed from the operations that it has applied.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_crdt::{Kind, Value};

use super::{Dot, Hidden, History, Holds, Key, Op, OpId, OpSet, Place, Replica, Timestamp, What};

/// The state computed from a set of operations.
pub(crate) struct View<'h> {
    pub(super) history: &'h History,
    known: &'h OpSet,
    /// The live operations: those that the replica has applied and has not seen removed.
    pub(super) living: OpSet,
    /// The live operations, sorted by container.
    inside: Vec<(Place, OpId)>,
    /// For each container, whether it or a descendant holds a live operation.
    pub(super) alive: Vec<bool>,
    /// What the known deletions hide.
    hidden: Vec<Hidden>,
}

/// A visible element.
#[derive(Clone, Copy)]
pub(crate) struct Element<'h> {
    /// The element's ID: the operation that created it.
    pub(crate) op: OpId,
    /// The operation that determines the position: `op`, or the winning move.
    pub(crate) cell: OpId,
    pub(crate) holds: &'h Holds,
}

/// The visible entry at a map key: a plain value or a container.
pub(crate) enum Seen<'h> {
    Value(&'h Value),
    Container(Place),
}

impl<'h> View<'h> {
    pub(crate) fn of(history: &'h History, replica: &'h Replica) -> Self {
        let living = replica.living();
        let mut inside = Vec::new();
        let mut alive = vec![false; history.names.len()];
        for op in living.iter() {
            let Some(mut home) = history.home(op) else {
                continue;
            };
            inside.push((home, op));
            while !std::mem::replace(&mut alive[home], true) {
                home = history.names[home].parent;
            }
        }
        inside.sort_unstable();
        Self {
            history,
            known: &replica.known,
            living,
            inside,
            alive,
            hidden: (replica.known.iter())
                .flat_map(|op| history.ops[op].hides.clone())
                .collect(),
        }
    }

    pub(super) fn op(&self, op: OpId) -> &'h Op {
        &self.history.ops[op]
    }

    /// The live operations of a container.
    pub(super) fn inside(&self, place: Place) -> impl Iterator<Item = (OpId, &'h What)> + '_ {
        let first = self.inside.partition_point(|&(home, _)| home < place);
        let inside = self.inside[first..].iter();
        inside
            .take_while(move |&&(home, _)| home == place)
            .map(|&(_, op)| (op, &self.op(op).what))
    }

    /// The number of live operations, excluding those that only remove.
    pub(crate) fn live_len(&self) -> usize {
        self.inside.len()
    }

    /// The sort key by which last-writer-wins orders conflicting operations.
    pub(super) fn rank(&self, op: OpId) -> (Timestamp, Dot) {
        (self.op(op).stamp, self.op(op).dot)
    }

    /// The elements of a sequence that the replica has received, in document order and including tombstones.
    pub(super) fn walk(&self, place: Place) -> Vec<OpId> {
        self.history.walk(self.known, place)
    }

    pub(super) fn holds(&self, element: OpId) -> &'h Holds {
        match &self.op(element).what {
            What::Element { holds, .. } => holds,
            _ => unreachable!("a sequence contains only elements"),
        }
    }

    /// The plain values at a key, in order of dot.
    pub(crate) fn siblings(&self, map: Place, key: &str) -> Vec<OpId> {
        let here = self.inside(map);
        let mut siblings: Vec<OpId> = here
            .filter(|(_, what)| matches!(what, What::Value(_, k, _) if k == key))
            .map(|(op, _)| op)
            .collect();
        siblings.sort_by_key(|&op| self.op(op).dot);
        siblings
    }

    /// The live operations that record the container's existence in its parent.
    pub(super) fn marks(&self, container: Place) -> impl Iterator<Item = OpId> + '_ {
        self.inside(self.history.names[container].parent)
            .filter(move |(_, what)| matches!(what, What::Mark(c) if *c == container))
            .map(|(op, _)| op)
    }

    /// The containers at a key, of any kind.
    pub(super) fn at_key(&self, parent: Place, key: &Key) -> Vec<Place> {
        let children = self.history.children[parent].iter().copied();
        children
            .filter(|&child| self.history.names[child].key == *key)
            .collect()
    }

    /// The generation that a name leads to: the latest whose creation is live, or else the one after the latest deleted one.
    pub(super) fn generation(&self, map: Place, key: &Key, kind: Kind) -> u32 {
        let names = &self.history.names;
        let mut all = self.at_key(map, key);
        all.retain(|&place| names[place].kind == kind);
        let created = all.iter().filter(|&&it| self.marks(it).next().is_some());
        let deleted = (all.iter()).filter(|&&it| self.hidden.contains(&Hidden::Container(it)));
        let next = deleted.map(|&it| names[it].generation + 1).max();
        created
            .map(|&it| names[it].generation)
            .max()
            .or(next)
            .unwrap_or(0)
    }

    /// Whether a container's key leads to it.
    fn is_current(&self, place: Place) -> bool {
        let name = &self.history.names[place];
        match name.key {
            Key::Name(_) => self.generation(name.parent, &name.key, name.kind) == name.generation,
            Key::Element(op) => {
                self.living.contains(op) || !self.hidden.contains(&Hidden::Element(op))
            }
        }
    }

    /// Whether a container's path leads to it.
    pub(crate) fn is_reachable(&self, place: Place) -> bool {
        let way = self.history.upwards(place);
        way.into_iter().all(|it| self.is_current(it))
    }

    /// The containers at a map key whose creation is live, or that have content which no deletion hides.
    pub(crate) fn standing(&self, map: Place, key: &str) -> Vec<Place> {
        let mut all = self.at_key(map, &Key::Name(key.to_owned()));
        all.retain(|&it| self.marks(it).next().is_some() || self.alive[it] && self.is_current(it));
        all
    }

    /// The newest entry at a map key. A container that was removed, and survives only through concurrently written
    /// content, loses to every other entry. Among such containers, the highest `Kind` wins.
    pub(crate) fn seen(&self, map: Place, key: &str) -> Option<Seen<'h>> {
        let rank = |op: OpId| self.rank(op);
        let values = self.siblings(map, key).into_iter();
        let value = values.max_by_key(|&op| rank(op));
        let containers = self.standing(map, key).into_iter();
        let newest = containers
            .map(|place| (self.marks(place).map(rank).max(), place))
            .filter(|&(_, place)| self.is_current(place))
            .max_by_key(|&(mark, place)| (mark, self.history.names[place].kind));
        let value = value.map(|op| match &self.op(op).what {
            What::Value(_, _, value) => (rank(op), value),
            _ => unreachable!("it is one of the values"),
        });
        match (value, newest) {
            (Some((rank, value)), Some((mark, _))) if Some(rank) > mark => Some(Seen::Value(value)),
            (_, Some((_, place))) => Some(Seen::Container(place)),
            (value, None) => value.map(|(_, value)| Seen::Value(value)),
        }
    }

    /// The visible keys of a map.
    pub(crate) fn keys(&self, map: Place) -> BTreeSet<&'h str> {
        let history = self.history;
        let name = |place: Place| match &history.names[place].key {
            Key::Name(name) => Some(name.as_str()),
            Key::Element(_) => None,
        };
        let here = self.inside(map).filter_map(|(_, what)| match what {
            What::Value(_, key, _) => Some(key.as_str()),
            What::Mark(child) => name(*child),
            _ => None,
        });
        let children = history.children[map].iter().copied();
        let survivors = children.filter(|&child| self.alive[child] && self.is_current(child));
        here.chain(survivors.filter_map(name)).collect()
    }

    /// Whether the container of an element or node has live content that no deletion hides.
    pub(super) fn lives_inside(&self, place: Place, element: OpId) -> bool {
        let children = self.history.children[place].iter();
        let mut inside =
            children.filter(|&&child| self.history.names[child].key == Key::Element(element));
        inside.any(|&child| self.alive[child]) && !self.hidden.contains(&Hidden::Element(element))
    }

    /// The live moves of an element or node.
    pub(super) fn places_of(&self, place: Place, element: OpId) -> Vec<OpId> {
        let here = self.inside(place);
        here.filter(|(_, what)| matches!(what, What::Element { holds: Holds::Place { of, .. } | Holds::Again(of), .. } if *of == element))
            .map(|(op, _)| op)
            .collect()
    }

    /// The visible elements of a list or text, in order. An element is visible if it is live or has live content. It
    /// appears once, at the position of its latest move.
    pub(crate) fn elements(&self, place: Place) -> Vec<Element<'h>> {
        let order = self.walk(place);
        let mut places: BTreeMap<OpId, OpId> = BTreeMap::new();
        for &cell in order.iter().filter(|&&cell| self.living.contains(cell)) {
            if let Holds::Place { of, .. } | Holds::Again(of) = self.holds(cell) {
                let last = places.entry(*of).or_insert(cell);
                let rank =
                    |&it: &OpId| (matches!(self.holds(it), Holds::Place { .. }), self.rank(it));
                *last = std::cmp::max_by_key(*last, cell, rank);
            }
        }
        let shown = order.into_iter().filter_map(|cell| {
            let op = match self.holds(cell) {
                Holds::Place { of, .. } | Holds::Again(of) => *of,
                _ => cell,
            };
            let here = places.get(&op).copied().unwrap_or(op) == cell;
            let there = self.living.contains(op) || self.lives_inside(place, op);
            (here && there).then(|| Element {
                op,
                cell,
                holds: self.holds(op),
            })
        });
        shown.collect()
    }

    /// A container and its content as a plain value.
    pub(crate) fn value(&self, place: Place) -> Value {
        match self.history.names[place].kind {
            Kind::Map => {
                let keys = self.keys(place).into_iter();
                let seen = keys.filter_map(|key| {
                    let value = match self.seen(place, key)? {
                        Seen::Value(value) => value.clone(),
                        Seen::Container(child) => self.value(child),
                    };
                    Some((key.to_owned(), value))
                });
                Value::Map(seen.collect())
            }
            Kind::List => {
                let elements = self.elements(place).into_iter();
                let values = elements.map(|Element { op, holds, .. }| match holds {
                    Holds::Value(value) => value.clone(),
                    Holds::Child(kind) => self
                        .history
                        .find(place, &Key::Element(op), *kind)
                        .map_or_else(|| empty(*kind), |child| self.value(child)),
                    _ => unreachable!("a list holds neither characters nor nodes"),
                });
                Value::List(values.collect())
            }
            Kind::Text => Value::String(self.text(place)),
            Kind::Tree => self.tree(place).value(self, place),
            Kind::Set => {
                let members: BTreeSet<Value> = self
                    .inside(place)
                    .filter_map(|(_, what)| match what {
                        What::Member(_, value) => Some(value.clone()),
                        _ => None,
                    })
                    .collect();
                Value::List(members.into_iter().collect())
            }
            Kind::Counter => {
                let tallies = self.inside(place).map(|(_, what)| match what {
                    What::Tally { up, down, .. } => up.cast_signed() - down.cast_signed(),
                    _ => 0,
                });
                Value::Int(tallies.sum())
            }
        }
    }

    pub(crate) fn text(&self, place: Place) -> String {
        let elements = self.elements(place).into_iter();
        elements
            .filter_map(|element| match element.holds {
                Holds::Char(c) => Some(*c),
                _ => None,
            })
            .collect()
    }

    /// Whether a container is writable: every element on its path is visible, every key is within the limit, and none holds
    /// only containers of other kinds.
    pub(super) fn is_writable(&self, place: Place) -> bool {
        self.history.upwards(place).into_iter().all(|place| {
            let name = &self.history.names[place];
            match name.key {
                Key::Name(ref key) => {
                    let standing = self.standing(name.parent, key);
                    key.len() <= driftwood_crdt::limits::KEY_BYTES_MAX
                        && (standing.is_empty() || standing.contains(&place))
                }
                Key::Element(op) => self.living.contains(op) || self.lives_inside(name.parent, op),
            }
        })
    }

    /// The live operations in the containers at a key and in their descendants, plus the operations that record those
    /// containers' existence.
    pub(super) fn all_at(&self, parent: Place, key: &Key) -> Vec<OpId> {
        let at_key = self.at_key(parent, key);
        let marks = at_key.iter().flat_map(|&place| self.marks(place));
        let mut all: Vec<OpId> = marks.collect();
        all.extend(self.all_in(at_key));
        all
    }

    /// The live operations in these containers and their descendants.
    pub(super) fn all_in(&self, mut open: Vec<Place>) -> Vec<OpId> {
        let mut all = Vec::new();
        while let Some(place) = open.pop() {
            all.extend(self.inside(place).map(|(op, _)| op));
            open.extend(&self.history.children[place]);
        }
        all
    }

    /// The live operations of an element or node: the element itself, its moves and its content.
    pub(super) fn all_of(&self, place: Place, element: OpId) -> Vec<OpId> {
        let mut all = self.all_at(place, &Key::Element(element));
        all.extend(self.places_of(place, element));
        if self.living.contains(element) {
            all.push(element);
        }
        all
    }
}

/// The value of an empty container.
pub(crate) fn empty(kind: Kind) -> Value {
    match kind {
        Kind::Map => Value::Map(BTreeMap::new().into()),
        Kind::List | Kind::Set | Kind::Tree => Value::List(Vec::new()),
        Kind::Text => Value::String(String::new()),
        Kind::Counter => Value::Int(0),
    }
}
