//! Makes the app's calls on one document take effect in the order in which they were made.
//!
//! An asynchronous function of the app may await a later call, which must then not wait for it. No host tells where a call comes from.
//! A call therefore passes those from before such a function if the function has made it at once, or if it only reads. Any other
//! call keeps its place, and fails if the function holds it up for [`PATIENCE`].

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, Time};

use super::io::Shell;
use super::{Driver, Error, Workspace};

const PATIENCE: Duration = Duration::from_secs(10);
/// How often a call that waits while a function runs checks its patience.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) struct Turn {
    call: u64,
    is_write: bool,
    made: Time,
}

/// An asynchronous function of the app that has not ended.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Function {
    /// The last call before it began, and before its first wait.
    before: u64,
    own: u64,
    began: Time,
}

#[derive(Default)]
pub(super) struct Calls {
    last: Cell<u64>,
    turns: RefCell<BTreeMap<DocumentName, Vec<Turn>>>,
    functions: RefCell<Vec<Function>>,
}

impl<S: Shell> Driver<S> {
    /// Returns the number of the last call.
    pub fn last_call(&self) -> u64 {
        self.calls.last.get()
    }

    /// Returns the documents that a call has yet to change or store.
    pub fn pending_writes(&self) -> Vec<DocumentName> {
        let turns = self.calls.turns.borrow();
        let written = (turns.iter()).filter(|(_, turns)| turns.iter().any(|it| it.is_write));
        written.map(|(name, _)| name.clone()).collect()
    }

    /// Reports that a function of the app, which began after the call `before`, is waiting. Call the result when it has ended.
    pub fn await_function(&self, before: u64) -> impl FnOnce() + 'static {
        let (client, own) = (self.shell(), self.last_call());
        let function = Function {
            before,
            own,
            began: client.now(),
        };
        self.calls.functions.borrow_mut().push(function);
        self.activity.wake();
        move || {
            let mut functions = client.calls.functions.borrow_mut();
            if let Some(index) = functions.iter().position(|it| *it == function) {
                functions.remove(index);
            }
        }
    }

    pub(super) fn next_turn(&self, is_write: bool) -> Turn {
        let call = self.last_call() + 1;
        self.calls.last.set(call);
        Turn {
            call,
            is_write,
            made: self.shell().now(),
        }
    }

    /// Returns the last call that a turn passes, because it only reads or a function has made it.
    pub(super) fn passed_by(&self, turn: Turn) -> Option<u64> {
        self.last_call_before(turn, &|it| !turn.is_write || turn.call <= it.own)
    }

    /// Returns the last call for which a turn no longer waits, because a function may be waiting for the turn.
    pub(super) fn given_up_by(&self, turn: Turn) -> Option<u64> {
        let now = self.shell().now();
        self.last_call_before(turn, &|it| it.began.max(turn.made) + PATIENCE <= now)
    }

    /// Returns the last call before any of the selected functions that were running when a turn was taken.
    fn last_call_before(&self, turn: Turn, selects: &dyn Fn(&Function) -> bool) -> Option<u64> {
        let functions = self.calls.functions.borrow();
        let earlier = functions.iter().filter(|it| it.before < turn.call);
        earlier.filter(|it| selects(it)).map(|it| it.before).max()
    }

    /// Waits until a turn may have come.
    pub(super) async fn next_chance(&self, turn: Turn) {
        if self.last_call_before(turn, &|_| true).is_none() {
            self.next_event().await;
        } else {
            let due = self.shell().now() + CHECK_INTERVAL;
            self.next_event_until(due).await;
        }
    }
}

/// A call on some documents of a workspace. The workspace stays open until this is dropped.
pub struct Call<S: Shell> {
    /// The workspace.
    pub workspace: Rc<Workspace<S>>,
    /// The documents, each once.
    pub names: Vec<DocumentName>,
    pub(super) turn: Turn,
}

impl<S: Shell> Call<S> {
    /// Takes the next turn for each document. Calls that only read do not wait for each other.
    pub fn new(workspace: Rc<Workspace<S>>, names: Vec<DocumentName>, is_write: bool) -> Self {
        let turn = workspace.client.next_turn(is_write);
        for name in &names {
            let mut turns = workspace.client.calls.turns.borrow_mut();
            turns.entry(name.clone()).or_default().push(turn);
        }
        workspace.calls.set(workspace.calls.get() + 1);
        Self {
            workspace,
            names,
            turn,
        }
    }

    /// Returns whether the earlier calls are done with a document.
    pub fn has_turn(&self, name: &DocumentName) -> bool {
        !self.waits_for(name, u64::MAX)
    }

    /// Fails if a function of the app has held up the call on a document for too long.
    pub(super) fn check_patience(&self, name: &DocumentName) -> Result<(), S::Error> {
        match self.workspace.client.given_up_by(self.turn) {
            Some(last) if self.waits_for(name, last) => Err(Error::Blocked(name.clone()).into()),
            _ => Ok(()),
        }
    }

    /// Returns whether one of the calls up to `last` precedes this one on a document.
    fn waits_for(&self, name: &DocumentName, last: u64) -> bool {
        let client = &self.workspace.client;
        let precedes = |it: &Turn| {
            it.call < self.turn.call
                && it.call <= last
                && (it.is_write || self.turn.is_write)
                && Some(it.call) > client.passed_by(self.turn)
        };
        let turns = client.calls.turns.borrow();
        turns.get(name).is_some_and(|it| it.iter().any(precedes))
    }

    /// Waits until the earlier calls are done with all documents.
    pub async fn turn(&self) -> Result<(), S::Error> {
        while !self.names.iter().all(|it| self.has_turn(it)) {
            (self.names.iter()).try_for_each(|it| self.check_patience(it))?;
            self.workspace.client.next_chance(self.turn).await;
        }
        Ok(())
    }

    /// Lets later calls use a document.
    pub fn end_turn(&self, name: &DocumentName) {
        let client = &self.workspace.client;
        let mut all = client.calls.turns.borrow_mut();
        if let Some(turns) = all.get_mut(name) {
            turns.retain(|it| it.call != self.turn.call);
            if turns.is_empty() {
                all.remove(name);
            }
        }
        client.activity.wake();
    }
}

impl<S: Shell> Drop for Call<S> {
    fn drop(&mut self) {
        self.names.iter().for_each(|it| self.end_turn(it));
        let workspace = &self.workspace;
        workspace.calls.set(workspace.calls.get() - 1);
        workspace.client.activity.wake();
    }
}
