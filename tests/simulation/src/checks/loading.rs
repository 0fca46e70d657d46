//! Checks that a document which `open` reports as loaded has all that its relay had when the call was made.

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Time};

use crate::violation::Kind;
use crate::world::World;

impl World {
    /// Notes what the relay has when an app opens a document of which its device has no content.
    pub(super) fn note_opening(&mut self, index: usize, (name, time): (DocumentName, Time)) {
        let mut held = self.server_of(index).holds.of(&name);
        let host = &self.devices[index].host;
        let stored = host.disk.version(host.user, &name);
        if !stored.is_empty() {
            // The device has content that it cannot read yet. As any stored copy, that counts as loaded once it is read.
            let both = held.iter().map(|(id, seq)| (id, seq.min(stored.get(id))));
            held = both.collect();
        }
        let link = self.devices[index].link();
        (self.monitor.watches[index].opening).insert((name, time), (link, held));
    }

    /// Checks the version with which that call has resolved.
    pub(super) fn check_loaded(
        &mut self,
        index: usize,
        call @ (name, _): &(DocumentName, Time),
        version: &VersionVector,
    ) {
        let watch = &mut self.monitor.watches[index];
        let Some((link, mut due)) = watch.opening.remove(call) else {
            return;
        };
        if link != self.devices[index].link() {
            // The relay may have lost data between the two connections.
            let kept = watch.held_at_connection.of(name);
            due = (due.iter().map(|(id, seq)| (id, seq.min(kept.get(id))))).collect();
        }
        self.monitor.tally.first_downloads += usize::from(!due.is_empty());
        if !version.includes(&due) {
            self.report_on(Kind::LoadedTooEarly, index, name);
        }
    }
}
