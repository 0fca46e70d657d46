//! Lets the simulation choose the next event, which [`EventLoop::run`] leaves to Tokio.

use driftwood_net::connection::Event;
use driftwood_store::StoreError;
use driftwood_sync::{Input, Node};

use super::EventLoop;
use crate::pipeline::committer::Done;
use crate::pipeline::handle::Request;

/// A branch of [`EventLoop::run`].
pub(crate) enum Step {
    Stored(Done),
    Tick,
    Link(Event),
    Request(Request),
}

impl EventLoop {
    /// Handles one event. Fails if the store has failed.
    pub(crate) fn step(&mut self, step: Step) -> Result<(), StoreError> {
        match step {
            Step::Stored(done) => self.stored(done)?,
            Step::Tick => self.handle(Input::Tick),
            Step::Link(event) => self.on_link_event(event),
            Step::Request(request) => self.on_request(request),
        }
        self.judge_writes();
        Ok(())
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }
}
