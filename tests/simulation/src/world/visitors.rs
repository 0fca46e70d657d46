//! Connects visitors to their relays.

use std::mem::take;

use driftwood_sync::DocumentName;

use super::World;
use crate::network::End;
use crate::story::Visit;
use crate::visitor::{Deed, Visitor};

impl World {
    /// Starts a visitor with the user and the relay of a device, if that relay runs.
    pub(super) fn visit(&mut self, device: usize, name: DocumentName, visit: Visit, letter: char) {
        let (host, index) = (&self.devices[device].host, self.visitors.len());
        let (user, relay) = (host.user, host.setup.relay);
        let Some(link) = self.dial(End::Visitor(index), relay) else {
            return;
        };
        let (visit, rng) = ((visit, self.now), self.rng.fork());
        let visitor = Visitor::start((user, name, letter), (relay, link), visit, rng);
        self.visitors.push(visitor);
        self.after_visitor(index);
    }

    pub(super) fn after_visitor(&mut self, index: usize) {
        let visitor = &mut self.visitors[index];
        let (user, name) = (visitor.user, visitor.name.clone());
        let (relay, link) = (visitor.relay, visitor.link);
        for deed in take(&mut visitor.deeds) {
            match deed {
                Deed::Send(frame) => self
                    .network
                    .send(self.now, link, End::Visitor(index), frame),
                Deed::Downloaded(doc) => self.check_download(relay, &name, &doc),
                Deed::Changed(change) => self.check_visitors_edit(user, &name, change),
            }
        }
    }

    /// Waits until all visitors have ended, and their last messages have arrived.
    pub(crate) fn wait_for_visitors(&mut self) {
        if let Some(last) = self.visitors.iter().filter_map(|it| it.deadline).max() {
            self.wait(last.saturating_sub(self.now) + 100);
        }
    }
}
