//! Does the work of `wasm/src/runtime/client/comparison.rs`.

use driftwood_sync::DocumentName;

use super::Browser;
use crate::device::Host;

/// A read that the core has asked for.
#[derive(Clone, Copy)]
pub(super) enum Read {
    State,
    Copies,
}

impl Browser {
    pub(super) fn complete_comparison_read(&mut self, host: &mut Host, read: Read) {
        let user = self.login.user;
        match read {
            Read::State => {
                let state = host.disk.comparisons.get(&user).cloned();
                self.core.comparison_read(state);
            }
            Read::Copies => {
                let is_complete = !self.is_failing();
                let names = host.disk.names(user);
                let mut copies = names.iter().filter_map(|name| host.disk.copy(user, name));
                if copies.any(|copy| copy.is_from_first_release) {
                    self.core.open_all_copies();
                }
                self.core.copies_listed(names, is_complete);
            }
        }
        self.pump(host);
    }

    pub(super) fn store_withdrawal(&mut self, host: &mut Host, name: &DocumentName) {
        let destination = self.destination();
        let Some(document) = self.documents.get_mut(name) else {
            return;
        };
        document.has_new_acks = true;
        document.store_acks(host, &self.core);
        if self.core.progress(name).is_some_and(|it| it.unsent() > 0) {
            document.store_outbox_entry(host, destination);
        }
    }

    /// Returns the documents that `unsent()` lists besides the outbox.
    pub(super) fn unconfirmed(&self, host: &Host) -> Vec<DocumentName> {
        let user = self.login.user;
        let state = host.disk.comparisons.get(&user);
        let mut names = host.disk.names(user);
        names.retain(|name| {
            let copy = host.disk.copy(user, name).expect("it is listed");
            copy.is_from_first_release && !copy.acks.relay.includes(&copy.version)
                || state.is_some_and(|it| it.is_pending(name))
                || self.core.doubted().any(|it| it == name)
        });
        names
    }

    /// Opens the documents that the first release stored and no relay has acknowledged, as the manual tells an app to. They may
    /// have been meant to stay on the device, so the client does not upload them by itself.
    pub(super) fn open_first_release_drafts(&mut self, host: &mut Host) {
        for name in host.disk.names(self.login.user) {
            let copy = host
                .disk
                .copy(self.login.user, &name)
                .expect("it is listed");
            if copy.is_from_first_release && copy.acks.relay.is_empty() {
                self.load(host, &name, false);
                self.detach(host, &name);
            }
        }
    }
}
