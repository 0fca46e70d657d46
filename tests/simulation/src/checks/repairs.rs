//! Checks that an erasure covers the copies of undo, redo and revert, once a writer has merged them.

use driftwood_sync::DocumentName;

use super::ending::SETTLE_MAX_MS;
use crate::secrets;
use crate::story::{Op, Use};
use crate::violation::Kind;
use crate::world::World;

impl World {
    /// Returns whether an erased secret may still have a copy.
    pub(super) fn awaits_repair(&self, name: &DocumentName, letter: char) -> bool {
        self.monitor.ledger.is_copied(name, letter) && !self.monitor.repaired.contains(name)
    }

    /// Lets the first device open each listed document with copies of erased secrets, and checks that those then leave the relays.
    pub(super) fn check_repairs(&mut self) {
        for (note, name) in self.devices[0]
            .host
            .notebook()
            .notes
            .clone()
            .iter()
            .enumerate()
        {
            let (ledger, held) = (&self.monitor.ledger, self.server_of(0).holds.of(name));
            let erased = ledger.erasures(name, &held).flat_map(|it| &it.removed);
            let erased: Vec<char> = erased.copied().collect();
            if !erased.iter().any(|&it| ledger.is_copied(name, it))
                || ledger.is_deleted(name, &held)
                || self.monitor.is_purged(name)
            {
                continue;
            }
            self.log(format_args!("END: device 0 opens {name} to repair it"));
            self.apply(Op::Note(0, note, Use::Open), ' ');
            self.wait(1_000);
            for violation in self.settle(SETTLE_MAX_MS) {
                self.report(violation);
            }
            self.monitor.repaired.insert(name.clone());
            let copies = self.servers.iter().filter_map(|it| it.read(name));
            let mut live = copies.flat_map(|it| secrets::all(&it));
            if let Some(letter) = live.find(|it| erased.contains(it)) {
                let kind = Kind::ErasedContentStays(format!("a relay has a copy of {letter}"));
                self.report(self.violation(kind, None, Some(name)));
            }
        }
    }
}
