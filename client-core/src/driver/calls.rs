//! Makes the app's calls on one document take effect in the order in which they were made.
//!
//! A call that is made while a function of the app is running may come from that function, which may wait for it. It therefore does
//! not wait for the calls from before that function began.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::DocumentName;

use super::io::Shell;
use super::Workspace;

#[derive(Clone, Copy)]
struct Turn {
    call: u64,
    is_write: bool,
}

#[derive(Default)]
pub(super) struct Calls {
    last: Cell<u64>,
    turns: RefCell<BTreeMap<DocumentName, Vec<Turn>>>,
    /// Each call that is running functions of the app, and the last call that had been made when it began to.
    in_functions: RefCell<Vec<(u64, u64)>>,
}

impl Calls {
    pub(super) fn is_in_function(&self) -> bool {
        !self.in_functions.borrow().is_empty()
    }
}

/// A call on some documents of a workspace. The workspace stays open until this is dropped.
pub struct Call<S: Shell> {
    /// The workspace.
    pub workspace: Rc<Workspace<S>>,
    /// The documents, each once.
    pub names: Vec<DocumentName>,
    turn: Turn,
    /// The last call that this one does not wait for.
    skips: u64,
    functions: Cell<usize>,
}

impl<S: Shell> Call<S> {
    /// Takes the next turn for each document. Calls that only read do not wait for each other.
    pub fn new(workspace: Rc<Workspace<S>>, names: Vec<DocumentName>, is_write: bool) -> Self {
        let calls = &workspace.client.calls;
        let call = calls.last.get() + 1;
        calls.last.set(call);
        let turn = Turn { call, is_write };
        for name in &names {
            let mut turns = calls.turns.borrow_mut();
            turns.entry(name.clone()).or_default().push(turn);
        }
        let skips = calls.in_functions.borrow().last().map_or(0, |it| it.1);
        workspace.calls.set(workspace.calls.get() + 1);
        Self {
            workspace,
            names,
            turn,
            skips,
            functions: Cell::new(0),
        }
    }

    fn calls(&self) -> &Calls {
        &self.workspace.client.calls
    }

    /// Returns whether the earlier calls are done with a document.
    pub fn has_turn(&self, name: &DocumentName) -> bool {
        let precedes = |it: &Turn| {
            (self.skips + 1..self.turn.call).contains(&it.call)
                && (it.is_write || self.turn.is_write)
        };
        let turns = self.calls().turns.borrow();
        !turns.get(name).is_some_and(|it| it.iter().any(precedes))
    }

    /// Waits until the earlier calls are done with all documents.
    pub async fn turn(&self) {
        while !self.names.iter().all(|it| self.has_turn(it)) {
            self.workspace.client.next_event().await;
        }
    }

    /// Lets later calls use a document.
    pub fn end_turn(&self, name: &DocumentName) {
        let mut all = self.calls().turns.borrow_mut();
        if let Some(turns) = all.get_mut(name) {
            turns.retain(|it| it.call != self.turn.call);
            if turns.is_empty() {
                all.remove(name);
            }
        }
        self.workspace.client.activity.wake();
    }

    /// Reports that a function of the app has begun or ended.
    pub fn count_function(&self, has_begun: bool) {
        let (calls, before) = (self.calls(), self.functions.get());
        self.functions
            .set(if has_begun { before + 1 } else { before - 1 });
        let mut in_functions = calls.in_functions.borrow_mut();
        if before == 0 {
            in_functions.push((self.turn.call, calls.last.get()));
        } else if self.functions.get() == 0 {
            in_functions.retain(|it| it.0 != self.turn.call);
        }
    }
}

impl<S: Shell> Drop for Call<S> {
    fn drop(&mut self) {
        self.names.iter().for_each(|it| self.end_turn(it));
        let workspace = &self.workspace;
        (self.calls().in_functions.borrow_mut()).retain(|it| it.0 != self.turn.call);
        workspace.calls.set(workspace.calls.get() - 1);
        workspace.client.activity.wake();
    }
}
