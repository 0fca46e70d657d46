//! The interface that the benchmark measures, and its implementation for each engine.

#[cfg(feature = "peers")]
mod automerge;
#[cfg(feature = "peers")]
mod cola;
#[cfg(feature = "peers")]
mod diamond;
mod driftwood;
#[cfg(feature = "peers")]
mod loro;
mod plain;
mod ropes;
#[cfg(feature = "peers")]
mod yrs;

use crate::measure::Cap;
use crate::op::{Add, BlockOp, ListOp, Patch, Put, Shown};

/// Driftwood's name in the tables.
pub const OURS: &str = "driftwood";

/// A plain data structure or a CRDT replica that can be edited, saved and read.
pub trait Structure<O> {
    /// Applies one local edit in its own transaction.
    fn apply(&mut self, op: &O);

    /// Serializes the whole structure, as for a file.
    fn save(&mut self) -> Vec<u8>;

    /// Returns the current content.
    fn read(&mut self) -> Shown;

    /// Applies edits one by one until the time runs out. Returns the number applied.
    fn apply_each(&mut self, ops: &[O], cap: &Cap) -> usize {
        cap.each(ops, |op| self.apply(op))
    }
}

/// A replica of a shared document.
pub trait Replica<O>: Structure<O> {
    /// Applies one local edit and returns its encoded update.
    fn apply_encoded(&mut self, op: &O) -> Vec<u8>;

    /// Merges an update from another replica.
    fn merge(&mut self, update: &[u8]);

    /// Applies edits offline, then encodes the updates for other replicas. Returns `None` if the time runs out.
    fn apply_offline(&mut self, ops: &[O], cap: &Cap) -> Option<Vec<Vec<u8>>>;

    /// Makes edits in one transaction and encodes them. Returns `None` if the time runs out.
    fn commit(&mut self, ops: &[O], cap: &Cap) -> Option<Vec<Vec<u8>>> {
        self.apply_offline(ops, cap)
    }

    /// Encodes the full history as one update for an empty replica. Returns `None` if the engine can encode only single edits.
    fn full(&mut self) -> Option<Vec<u8>>;

    /// Applies edits in one transaction until the time runs out. Returns the number applied, or `None` if the engine
    /// has no transactions.
    fn apply_together(&mut self, _ops: &[O], _cap: &Cap) -> Option<usize> {
        None
    }

    /// Saves the document without its history, if the engine supports that.
    fn save_without_history(&mut self) -> Option<Vec<u8>> {
        None
    }

    /// Merges updates with the engine's fastest bulk method. Returns the number merged.
    fn merge_together(&mut self, updates: &[Vec<u8>], cap: &Cap) -> usize {
        self.merge_each(updates, cap)
    }

    /// Applies and encodes edits one by one until the time runs out.
    fn apply_each_encoded(&mut self, ops: &[O], cap: &Cap) -> Vec<Vec<u8>> {
        let mut updates = Vec::with_capacity(ops.len());
        cap.each(ops, |op| updates.push(self.apply_encoded(op)));
        updates
    }

    /// Merges updates one by one until the time runs out. Returns the number merged.
    fn merge_each(&mut self, updates: &[Vec<u8>], cap: &Cap) -> usize {
        cap.each(updates, |update| self.merge(update))
    }

    /// Like [`Self::merge_each`], but also produces change events if the engine's merge can return them.
    fn merge_each_with_events(&mut self, updates: &[Vec<u8>], cap: &Cap) -> usize {
        self.merge_each(updates, cap)
    }
}

/// An engine or plain structure under test, with its constructors.
pub struct Contender<O> {
    /// The contender's name in the result tables.
    pub name: &'static str,
    make: Make<O>,
    /// Whether this contender makes local edits exactly like another one (such as yrs with another encoding), so that
    /// they need not be measured again.
    pub edits_like_another: bool,
}

enum Make<O> {
    Plain {
        new: fn() -> Box<dyn Structure<O>>,
        load: fn(&[u8]) -> Box<dyn Structure<O>>,
    },
    Replica {
        new: fn(u64) -> Box<dyn Replica<O>>,
        load: fn(u64, &[u8]) -> Box<dyn Replica<O>>,
    },
}

impl<O: 'static> Contender<O> {
    fn plain<S: Plain<O> + 'static>(name: &'static str) -> Self {
        let make = Make::Plain {
            new: || Box::new(S::default()),
            load: |saved| Box::new(S::load(saved)),
        };
        Self {
            name,
            make,
            edits_like_another: false,
        }
    }

    fn replica<R: Open<O> + 'static>(name: &'static str) -> Self {
        let make = Make::Replica {
            new: |id| Box::new(R::new(id)),
            load: |id, saved| Box::new(R::load(id, saved)),
        };
        Self {
            name,
            make,
            edits_like_another: false,
        }
    }

    /// Whether this is a plain data structure, which serves as a lower bound for the CRDTs.
    pub fn is_plain(&self) -> bool {
        matches!(self.make, Make::Plain { .. })
    }

    /// Creates an empty structure. `number` determines a replica's ID.
    pub fn structure(&self, number: u64) -> Box<dyn Structure<O>> {
        match self.make {
            Make::Plain { new, .. } => new(),
            Make::Replica { new, .. } => new(id(number)),
        }
    }

    /// Loads a saved structure.
    pub fn load_structure(&self, number: u64, saved: &[u8]) -> Box<dyn Structure<O>> {
        match self.make {
            Make::Plain { load, .. } => load(saved),
            Make::Replica { load, .. } => load(id(number), saved),
        }
    }

    /// Creates an empty replica. Returns `None` for a plain structure.
    pub fn new_replica(&self, number: u64) -> Option<Box<dyn Replica<O>>> {
        match self.make {
            Make::Plain { .. } => None,
            Make::Replica { new, .. } => Some(new(id(number))),
        }
    }

    /// Loads a saved replica. Returns `None` for a plain structure.
    pub fn load_replica(&self, number: u64, saved: &[u8]) -> Option<Box<dyn Replica<O>>> {
        match self.make {
            Make::Plain { .. } => None,
            Make::Replica { load, .. } => Some(load(id(number), saved)),
        }
    }
}

/// The constructors of a plain structure.
trait Plain<O>: Structure<O> + Default {
    fn load(saved: &[u8]) -> Self;
}

/// The constructors of a replica.
trait Open<O>: Replica<O> + Sized {
    fn new(id: u64) -> Self;
    fn load(id: u64, saved: &[u8]) -> Self;
}

/// Returns a replica ID that takes as many bytes as a random one. IDs increase with `number`, because some engines
/// order concurrent insertions by ID. An ID has 53 bits, which every engine accepts; engines with 64-bit IDs extend it
/// with [`wide`].
fn id(number: u64) -> u64 {
    (1 << 52) + number * 0x1_9e37_79b9 + 0x3_51a7_c0de
}

/// Extends a 53-bit ID to 64 bits, preserving the order.
fn wide(id: u64) -> u64 {
    (id << 11) | (id & 0x7ff)
}

/// A kind of edit.
pub trait Op: Clone + Sized + 'static {
    /// The contenders that support this kind of edit, plain structures first.
    fn contenders() -> Vec<Contender<Self>>;
}

impl Op for Patch {
    fn contenders() -> Vec<Contender<Self>> {
        let mut all = vec![
            Contender::plain::<ropes::Jumprope>("jumprope"),
            Contender::plain::<ropes::JumpropeBuf>("jumprope-buf"),
            Contender::plain::<ropes::Crop>("crop"),
            Contender::replica::<driftwood::Driftwood<Self>>(OURS),
        ];
        #[cfg(feature = "peers")]
        {
            all.push(Contender::replica::<cola::Cola>("cola+crop"));
            all.push(Contender::replica::<diamond::Diamond>("diamond-types"));
        }
        all.extend(documents());
        all
    }
}

impl Op for Put {
    fn contenders() -> Vec<Contender<Self>> {
        let mut all = vec![
            Contender::plain::<plain::Map>("std"),
            Contender::replica::<driftwood::Driftwood<Self>>(OURS),
        ];
        all.extend(documents());
        all
    }
}

impl Op for ListOp {
    fn contenders() -> Vec<Contender<Self>> {
        let mut all = vec![
            Contender::plain::<plain::List>("std"),
            Contender::replica::<driftwood::Driftwood<Self>>(OURS),
        ];
        all.extend(documents());
        all
    }
}

impl Op for BlockOp {
    fn contenders() -> Vec<Contender<Self>> {
        let mut all = vec![
            Contender::plain::<plain::Blocks>("std"),
            Contender::replica::<driftwood::Driftwood<Self>>(OURS),
        ];
        all.extend(documents());
        all
    }
}

impl Op for Add {
    fn contenders() -> Vec<Contender<Self>> {
        #[cfg_attr(
            not(feature = "peers"),
            expect(unused_mut, reason = "only peers are added")
        )]
        let mut all = vec![
            Contender::plain::<plain::Counter>("std"),
            Contender::replica::<driftwood::Driftwood<Self>>(OURS),
        ];
        #[cfg(feature = "peers")]
        {
            all.push(Contender::replica::<loro::Loro<Self>>("loro"));
            all.push(Contender::replica::<automerge::Automerge<Self>>(
                "automerge",
            ));
        }
        all
    }
}

/// The third-party engines that support several container types.
#[cfg(feature = "peers")]
fn documents<O: Op + loro::Write + yrs::Write + automerge::Write>() -> Vec<Contender<O>> {
    let mut yrs_v2 = Contender::replica::<yrs::Yrs<O, true>>("yrs-v2");
    yrs_v2.edits_like_another = true;
    vec![
        Contender::replica::<loro::Loro<O>>("loro"),
        Contender::replica::<yrs::Yrs<O, false>>("yrs"),
        yrs_v2,
        Contender::replica::<automerge::Automerge<O>>("automerge"),
    ]
}

#[cfg(not(feature = "peers"))]
fn documents<O: Op>() -> Vec<Contender<O>> {
    Vec::new()
}
