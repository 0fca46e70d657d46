//! Watches the order in which the app's calls on a workspace take effect.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use driftwood_client_core::driver::io::Content as _;
use driftwood_crdt::VersionVector;
use driftwood_sync::DocumentName;

use super::Content;
use crate::content::Edit;
use crate::device::Effect;

#[derive(Default)]
pub(in crate::device) struct CallOrder {
    made: Cell<u64>,
    /// For each document, the last call that has changed it, and the changes that the next one must see.
    effects: RefCell<BTreeMap<DocumentName, (u64, VersionVector)>>,
    /// The running deletions and restorations.
    pub(in crate::device) marks: RefCell<BTreeMap<DocumentName, (u64, Edit)>>,
}

impl CallOrder {
    /// Numbers a call that the app is making.
    pub(in crate::device) fn next(&self) -> u64 {
        self.made.set(self.made.get() + 1);
        self.made.get()
    }

    /// Checks a call that is about to change a document.
    pub(in crate::device) fn before_effect(&self, call: u64, document: &Content) {
        let mut effects = self.effects.borrow_mut();
        let (last, version) = effects.entry(document.name.clone()).or_default();
        let is_behind = document.is_persistent() && !document.version().includes(version);
        if std::mem::replace(last, call) > call || is_behind {
            let effect = Effect::OutOfOrder(document.name.clone());
            document.client.host().effects.push(effect);
        }
    }

    /// Records the changes that later calls must see.
    pub(in crate::device) fn after_effect(&self, document: &Content) {
        let mut effects = self.effects.borrow_mut();
        if let Some((_, version)) = effects
            .get_mut(&document.name)
            .filter(|_| document.is_persistent())
        {
            version.clone_from(&document.version());
        }
    }

    /// Forgets those changes, because storage has failed, copies were removed or the user has changed.
    pub(in crate::device) fn forget_changes(&self) {
        for (_, version) in self.effects.borrow_mut().values_mut() {
            *version = VersionVector::new();
        }
    }

    /// Returns the deletion or restoration that is about to change a document.
    pub(super) fn mark(&self, document: &Content) -> Edit {
        let (call, mark) = self.marks.borrow()[&document.name];
        self.before_effect(call, document);
        mark
    }
}
