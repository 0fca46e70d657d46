//! A deliberately simple reference model of a document, against which the engine is tested.
//!
//! The [`History`] lists the operations of all replicas. Each operation has one dot, says what it created, and names
//! the operations that it observed and removed. A replica is the set of operations that it knows, and merging is set
//! union. Every read recomputes the state from that set ([`View`]). The model has no deltas, intervals, removal log,
//! runs or indexes.
//!
//! A new kind of container needs: a variant of [`What`] and its arm in [`History::home`], or one of
//! [`Holds`] if it is a sequence, an arm in [`View::value`], and its edits.

mod edit;
mod order;
mod read;
mod text;
mod tree;

use std::collections::BTreeMap;

use driftwood_crdt::{Kind, Value};

pub(crate) use edit::{Edit, Refused};
pub(crate) use read::View;

/// An operation's index in the history.
pub(crate) type OpId = usize;
/// A container's index in [`History::names`].
pub(crate) type Place = usize;

/// The document itself: a map of the root containers.
pub(crate) const TOP: Place = 0;

/// The `seq`-th change of `replica`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Dot {
    pub replica: u64,
    pub seq: u64,
}

/// A hybrid logical clock timestamp: milliseconds and a counter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Timestamp {
    pub millis: u64,
    pub counter: u16,
}

impl Timestamp {
    /// The next timestamp: `now` if the clock has advanced, otherwise this timestamp with a higher counter.
    pub(crate) fn next(self, now: u64) -> Self {
        if now > self.millis {
            Self {
                millis: now,
                counter: 0,
            }
        } else {
            Self {
                counter: self.counter + 1,
                ..self
            }
        }
    }
}

/// The key under which a container is stored in its parent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Key {
    Name(String),
    Element(OpId),
}

/// A container's identity: its parent, its key in the parent, its kind, and how often that name was deleted before.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Name {
    pub parent: Place,
    pub key: Key,
    pub kind: Kind,
    pub generation: u32,
}

/// What an element of a list, text or tree holds.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Holds {
    Char(char),
    Value(Value),
    Child(Kind),
    /// A tree node, and the parent under which it was created.
    Node {
        under: Option<OpId>,
    },
    /// A move: the new position of the list element or tree node `of`.
    Place {
        of: OpId,
        under: Option<OpId>,
    },
    /// A new position for a deleted list element that its content keeps visible. Any move outranks it.
    Again(OpId),
}

/// The start or end of a formatting mark: directly before or after a character.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Anchor {
    /// The anchor's character. `None` means the start of the text, or its end if `after` is set.
    pub at: Option<OpId>,
    pub after: bool,
}

/// A formatting mark on a range of a text.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Mark {
    pub name: String,
    pub start: Anchor,
    pub end: Anchor,
    pub level: u32,
    pub value: Value,
}

/// What an operation created.
#[derive(Clone, Debug)]
pub(crate) enum What {
    Nothing,
    Value(Place, String, Value),
    /// Records in the parent that this container exists. It is unrelated to formatting marks.
    Mark(Place),
    Element {
        place: Place,
        /// The Fugue parent. `None` is the root of the sequence.
        parent: Option<OpId>,
        right: bool,
        holds: Holds,
    },
    Member(Place, Value),
    /// A formatting mark on a text.
    Format(Place, Mark),
    /// One replica's total increments and decrements since the counter was last removed.
    Tally {
        place: Place,
        up: u64,
        down: u64,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hidden {
    /// A container in a map, and the earlier generations of its name.
    Container(Place),
    Element(OpId),
}

#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub dot: Dot,
    pub stamp: Timestamp,
    pub what: What,
    /// The live operations that this one removed.
    pub removes: Vec<OpId>,
    /// The containers, list elements and tree nodes whose concurrent edits this deletion hides.
    pub hides: Vec<Hidden>,
    /// The operations that the replica had already applied when it made this one.
    pub seen: OpSet,
}

/// The operations of all replicas, and the identities of all containers.
pub(crate) struct History {
    pub ops: Vec<Op>,
    pub names: Vec<Name>,
    pub children: Vec<Vec<Place>>,
    /// The left and right children of every element across all replicas, in dot order.
    kids: Vec<[Vec<OpId>; 2]>,
    /// The children of each sequence's root.
    roots: Vec<Vec<OpId>>,
}

impl History {
    pub(crate) fn new() -> Self {
        let top = Name {
            parent: TOP,
            key: Key::Name(String::new()),
            kind: Kind::Map,
            generation: 0,
        };
        Self {
            ops: Vec::new(),
            names: vec![top],
            children: vec![Vec::new()],
            kids: Vec::new(),
            roots: vec![Vec::new()],
        }
    }

    /// Appends an operation and links it into the Fugue tree.
    fn push(&mut self, op: Op) -> OpId {
        let id = self.ops.len();
        self.kids.push([Vec::new(), Vec::new()]);
        if let What::Element {
            place,
            parent,
            right,
            ..
        } = op.what
        {
            let siblings = match parent {
                Some(parent) => &mut self.kids[parent][usize::from(right)],
                None => &mut self.roots[place],
            };
            let before = |&other: &OpId| self.ops[other].dot < op.dot;
            siblings.insert(siblings.partition_point(before), id);
        }
        self.ops.push(op);
        id
    }

    /// Repeats a seed's operations under another replica ID. Only those that create or write to the map or set `from` have an effect,
    /// which they have on `to`.
    pub(crate) fn supplement(
        &mut self,
        originals: &[OpId],
        replica: u64,
        from: Place,
        to: Place,
    ) -> Vec<OpId> {
        let mut seen = OpSet::default();
        for &op in originals {
            let mut op = self.ops[op].clone();
            op.what = match op.what {
                What::Mark(place) if place == from => What::Mark(to),
                What::Value(place, key, value) if place == from => What::Value(to, key, value),
                _ => What::Nothing,
            };
            (op.dot.replica, op.removes, op.seen) = (replica, Vec::new(), seen.clone());
            seen.insert(self.push(op));
        }
        seen.iter().collect()
    }

    /// The highest timestamp of `replica` among `ops`. Characters, list elements and counter totals carry no timestamp.
    pub(crate) fn last_stamp(&self, ops: impl Iterator<Item = OpId>, replica: u64) -> Timestamp {
        let own = ops.map(|op| &self.ops[op]).filter(|op| {
            let bears = match &op.what {
                What::Value(..) | What::Mark(_) | What::Member(..) | What::Format(..) => true,
                What::Element { holds, .. } => matches!(holds, Holds::Place { .. }),
                What::Nothing | What::Tally { .. } => false,
            };
            bears && op.dot.replica == replica
        });
        own.map(|op| op.stamp).max().unwrap_or_default()
    }

    /// Returns the index of a container in generation 0, and assigns one on first use.
    pub(crate) fn place(&mut self, parent: Place, key: Key, kind: Kind) -> Place {
        let generation = 0;
        self.place_of(Name {
            parent,
            key,
            kind,
            generation,
        })
    }

    fn place_of(&mut self, name: Name) -> Place {
        let (parent, mut children) = (name.parent, self.children[name.parent].iter());
        if let Some(&place) = children.find(|&&child| self.names[child] == name) {
            return place;
        }
        let place = self.names.len();
        self.names.push(name);
        self.children.push(Vec::new());
        self.roots.push(Vec::new());
        self.children[parent].push(place);
        place
    }

    pub(crate) fn find(&self, parent: Place, key: &Key, kind: Kind) -> Option<Place> {
        let mut children = self.children[parent].iter().copied();
        children.find(|&child| self.names[child].key == *key && self.names[child].kind == kind)
    }

    /// The container and its ancestors, without the root.
    pub(crate) fn upwards(&self, place: Place) -> Vec<Place> {
        let mut way = Vec::new();
        let mut at = place;
        while at != TOP {
            way.push(at);
            at = self.names[at].parent;
        }
        way
    }

    /// The container in which an operation created something.
    pub(crate) fn home(&self, op: OpId) -> Option<Place> {
        match &self.ops[op].what {
            What::Nothing => None,
            What::Value(place, ..)
            | What::Element { place, .. }
            | What::Member(place, _)
            | What::Format(place, _)
            | What::Tally { place, .. } => Some(*place),
            What::Mark(child) => Some(self.names[*child].parent),
        }
    }
}

/// A model replica: its ID and the set of operations that it has applied.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub id: u64,
    pub known: OpSet,
    /// The operations that have been removed by an operation that this replica has applied.
    gone: OpSet,
    pub stamp: Timestamp,
    /// The first element that the last deletion in a text or list removed, and the time of that deletion.
    pub last_deletion: Option<(OpId, Timestamp)>,
    /// Whether the replica's document contains an erasure.
    pub has_erasures: bool,
}

impl Replica {
    pub(crate) fn new(id: u64) -> Self {
        Self {
            id,
            known: OpSet::default(),
            gone: OpSet::default(),
            stamp: Timestamp::default(),
            last_deletion: None,
            has_erasures: false,
        }
    }

    pub(crate) fn learn(&mut self, history: &History, op: OpId) {
        self.known.insert(op);
        for &gone in &history.ops[op].removes {
            self.gone.insert(gone);
        }
    }

    /// The live operations: those that this replica has applied and has not seen removed.
    pub(crate) fn living(&self) -> OpSet {
        self.known.without(&self.gone)
    }

    /// The version vector of the operations that this replica has applied.
    pub(crate) fn version(&self, history: &History) -> BTreeMap<u64, u64> {
        let mut version = BTreeMap::new();
        for op in self.known.iter() {
            let Dot { replica, seq } = history.ops[op].dot;
            let highest = version.entry(replica).or_insert(seq);
            *highest = seq.max(*highest);
        }
        version
    }

    /// The number of operations made under the current replica ID.
    pub(crate) fn seq(&self, history: &History) -> u64 {
        let own = |op: &OpId| history.ops[*op].dot.replica == self.id;
        self.known.iter().filter(own).count() as u64
    }
}

/// A set of operations.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct OpSet {
    bits: Vec<u64>,
}

impl OpSet {
    pub(crate) fn insert(&mut self, op: OpId) {
        if self.bits.len() <= op / 64 {
            self.bits.resize(op / 64 + 1, 0);
        }
        self.bits[op / 64] |= 1 << (op % 64);
    }

    fn without(&self, other: &OpSet) -> Self {
        let gone = other.bits.iter().copied().chain(std::iter::repeat(0));
        let bits = self.bits.iter().zip(gone).map(|(a, b)| a & !b);
        Self {
            bits: bits.collect(),
        }
    }

    pub(crate) fn contains(&self, op: OpId) -> bool {
        let bits = self.bits.get(op / 64).copied().unwrap_or(0);
        bits >> (op % 64) & 1 == 1
    }

    pub(crate) fn includes(&self, other: &OpSet) -> bool {
        let mine = self.bits.iter().copied().chain(std::iter::repeat(0));
        other.bits.iter().zip(mine).all(|(b, a)| b & !a == 0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = OpId> + '_ {
        self.bits.iter().enumerate().flat_map(|(word, &bits)| {
            let mut left = bits;
            std::iter::from_fn(move || {
                let bit = (left != 0).then(|| left.trailing_zeros() as usize)?;
                left &= left - 1;
                Some(word * 64 + bit)
            })
        })
    }
}
