//! Makes the app's calls on one document take effect in the order in which they were made.
//!
//! An asynchronous function of the app may await a later call, which must then not wait for it. No host tells where a call comes from.
//! A call therefore passes those from before such a function if the function has made it at once, or if it only reads. Any other
//! call keeps its place, and fails if the function holds it up for [`PATIENCE`].

use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, Time};

const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(crate) struct Turn {
    call: u64,
    is_write: bool,
    made: Time,
}

/// An asynchronous function of the app that has not ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Function {
    /// The last call before it began, and before its first wait.
    before: u64,
    own: u64,
    began: Time,
}

#[derive(Default)]
pub(crate) struct Calls {
    /// The number of the last call.
    pub(crate) last: u64,
    turns: BTreeMap<DocumentName, Vec<Turn>>,
    functions: Vec<Function>,
}

impl Calls {
    /// Takes the next turn for each document.
    pub(crate) fn take_turn(&mut self, names: &[DocumentName], is_write: bool, made: Time) -> Turn {
        self.last += 1;
        let call = self.last;
        let turn = Turn {
            call,
            is_write,
            made,
        };
        for name in names {
            self.turns.entry(name.clone()).or_default().push(turn);
        }
        turn
    }

    /// Lets later calls use a document.
    pub(crate) fn end_turn(&mut self, turn: Turn, name: &DocumentName) {
        if let Some(turns) = self.turns.get_mut(name) {
            turns.retain(|it| it.call != turn.call);
            if turns.is_empty() {
                self.turns.remove(name);
            }
        }
    }

    /// Records that a function of the app, which began after the call `before`, is waiting.
    pub(crate) fn begin_function(&mut self, before: u64, began: Time) -> Function {
        let own = self.last;
        let function = Function { before, own, began };
        self.functions.push(function);
        function
    }

    pub(crate) fn end_function(&mut self, function: Function) {
        if let Some(index) = self.functions.iter().position(|it| *it == function) {
            self.functions.remove(index);
        }
    }

    /// Returns the documents that a call has yet to change or store.
    pub(crate) fn pending_writes(&self) -> Vec<DocumentName> {
        let written = (self.turns.iter()).filter(|(_, turns)| turns.iter().any(|it| it.is_write));
        written.map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether one of the calls up to `last` precedes a turn on a document.
    pub(crate) fn waits_for(&self, turn: Turn, name: &DocumentName, last: u64) -> bool {
        let precedes = |it: &Turn| {
            it.call < turn.call
                && it.call <= last
                && (it.is_write || turn.is_write)
                && Some(it.call) > self.passed_by(turn)
        };
        self.turns
            .get(name)
            .is_some_and(|it| it.iter().any(precedes))
    }

    /// Returns the last call that a turn passes, because it only reads or a function has made it.
    pub(crate) fn passed_by(&self, turn: Turn) -> Option<u64> {
        self.last_call_before(turn, &|it| !turn.is_write || turn.call <= it.own)
    }

    /// Returns the last call for which a turn no longer waits, because a function may be waiting for the turn.
    pub(crate) fn given_up_by(&self, turn: Turn, now: Time) -> Option<u64> {
        self.last_call_before(turn, &|it| it.began.max(turn.made) + PATIENCE <= now)
    }

    /// Returns whether a function from before a turn is still running.
    pub(crate) fn follows_function(&self, turn: Turn) -> bool {
        self.last_call_before(turn, &|_| true).is_some()
    }

    /// Returns the last call before any of the selected functions that were running when a turn was taken.
    fn last_call_before(&self, turn: Turn, selects: &dyn Fn(&Function) -> bool) -> Option<u64> {
        let earlier = self.functions.iter().filter(|it| it.before < turn.call);
        earlier.filter(|it| selects(it)).map(|it| it.before).max()
    }
}
