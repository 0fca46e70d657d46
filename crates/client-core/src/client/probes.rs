//! The links on which the client questions a relay before it syncs with it.

use driftwood_sync::{Input, LinkId};

/// The links that probes have, each with its unread inputs.
#[derive(Default)]
pub(crate) struct Probes(Vec<(LinkId, Vec<Input>)>);

impl Probes {
    pub(crate) fn add(&mut self, link: LinkId) {
        self.0.push((link, Vec::new()));
    }

    /// Returns whether a probe still had the link.
    pub(crate) fn remove(&mut self, link: LinkId) -> bool {
        let index = self.0.iter().position(|it| it.0 == link);
        index.map(|it| self.0.remove(it)).is_some()
    }

    /// Ends all probes, whatever their relays have answered.
    pub(crate) fn cancel(&mut self) {
        self.0.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes an input if it concerns a probe's link, and otherwise returns it.
    pub(super) fn intercept(&mut self, input: Input) -> Option<Input> {
        let (Input::Received { link, .. }
        | Input::ReceivedText { link }
        | Input::Disconnected { link }) = &input
        else {
            return Some(input);
        };
        match self.0.iter_mut().find(|it| it.0 == *link) {
            Some((_, inputs)) => inputs.push(input),
            None => return Some(input),
        }
        None
    }

    /// Returns `None` if the probe was cancelled.
    pub(crate) fn take_inputs(&mut self, link: LinkId) -> Option<Vec<Input>> {
        let (_, inputs) = self.0.iter_mut().find(|it| it.0 == link)?;
        Some(std::mem::take(inputs))
    }
}
