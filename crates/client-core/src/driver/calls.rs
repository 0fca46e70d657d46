//! Lets the app's calls on a workspace wait for their turns.

use std::rc::Rc;
use std::time::Duration;

use driftwood_sync::DocumentName;

use super::io::Shell;
use super::{Driver, Error, Workspace};
use crate::client::calls::Turn;

/// How often a call that waits while a function runs checks its patience.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl<S: Shell> Driver<S> {
    /// Returns the number of the last call.
    pub fn last_call(&self) -> u64 {
        self.core().calls.last
    }

    /// Returns the documents that a call has yet to change or store.
    pub fn pending_writes(&self) -> Vec<DocumentName> {
        self.core().calls.pending_writes()
    }

    /// Reports that a function of the app, which began after the call `before`, is waiting. Call the result when it has ended.
    pub fn await_function(&self, before: u64) -> impl FnOnce() + 'static {
        let client = self.shell();
        let function = self.core_mut().calls.begin_function(before, client.now());
        self.activity.wake();
        move || client.core_mut().calls.end_function(function)
    }

    pub(super) fn take_turn(&self, names: &[DocumentName], is_write: bool) -> Turn {
        let now = self.shell().now();
        self.core_mut().calls.take_turn(names, is_write, now)
    }

    /// Returns the last call for which a turn no longer waits, because a function may be waiting for the turn.
    pub(super) fn given_up_by(&self, turn: Turn) -> Option<u64> {
        self.core().calls.given_up_by(turn, self.shell().now())
    }

    /// Waits until a turn may have come.
    pub(super) async fn next_chance(&self, turn: Turn) {
        if self.core().calls.follows_function(turn) {
            let due = self.shell().now() + CHECK_INTERVAL;
            self.next_event_until(due).await;
        } else {
            self.next_event().await;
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
        let turn = workspace.client.take_turn(&names, is_write);
        workspace.state_mut().calls += 1;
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
        self.workspace
            .client
            .core()
            .calls
            .waits_for(self.turn, name, last)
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
        client.core_mut().calls.end_turn(self.turn, name);
        client.activity.wake();
    }
}

impl<S: Shell> Drop for Call<S> {
    fn drop(&mut self) {
        self.names.iter().for_each(|it| self.end_turn(it));
        let workspace = &self.workspace;
        workspace.state_mut().calls -= 1;
        workspace.client.activity.wake();
    }
}
