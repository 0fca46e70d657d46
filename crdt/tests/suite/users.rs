//! Users who make seeded random edits of every container kind, including undos and erasures.

use driftwood_crdt::{Delta, Doc, UndoManager, UndoOptions};

use crate::docs::{doc, write};
use crate::rng::Rng;
use crate::support;

pub(crate) struct User {
    pub doc: Doc,
    pub undo: UndoManager,
}

impl User {
    pub(crate) fn new(id: u64) -> Self {
        let (doc, undo) = (doc(id), UndoManager::new(UndoOptions::default()));
        Self { doc, undo }
    }

    /// Commits one random edit. Returns its delta after a round trip through the encoding, unless it is empty.
    pub(crate) fn act(&mut self, rng: &mut Rng, now: u64) -> Option<Delta> {
        let Self { doc, undo } = self;
        let (name, key) = (*rng.pick(&["a", "b"]), *rng.pick(&["a", "b", "c"]));
        let delta = match rng.below(24) {
            0..=2 => undo.undo(doc, now)?.delta,
            3 => undo.redo(doc, now)?.delta,
            4 => write(doc, now, |edit| drop(edit.map(name).erase(key))),
            5 => write(doc, now, |edit| drop(edit.text(name).erase(0..1))),
            _ => {
                undo.stop_grouping();
                let (what, a) = (rng.below(28) as u8, rng.below(2));
                let (b, c) = (rng.below(1_000), rng.below(1_000));
                support::edit(doc, |doc| doc.edit_recorded(now, undo), what, a, b, c).ok()?
            }
        };
        (!delta.is_empty()).then(|| Delta::decode(&delta.encode()).unwrap())
    }
}
