//! The cola adapter. cola tracks only positions, so a crop rope holds the text. Updates are serialised with bincode, as
//! cola's authors do.

use super::{Open, Replica, Structure};
use crate::measure::Cap;
use crate::op::{Patch, Shown};
use cola::{Deletion, EncodedReplica, Insertion};
use serde::{Deserialize, Serialize};

const OWN: &str = "the engine can decode its own output";

pub struct Cola {
    positions: cola::Replica,
    text: crop::Rope,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Deleted(Deletion),
    Inserted(Insertion, String),
    Replaced(Deletion, Insertion, String),
}

impl Cola {
    fn delete(&mut self, op: &Patch) -> Deletion {
        let range = op.at_byte..op.at_byte + op.deleted_bytes;
        self.text.delete(range.clone());
        self.positions.deleted(range)
    }

    fn insert(&mut self, op: &Patch) -> Insertion {
        self.text.insert(op.at_byte, &op.inserted);
        self.positions.inserted(op.at_byte, op.inserted.len())
    }

    fn edit(&mut self, op: &Patch) -> (Option<Deletion>, Option<Insertion>) {
        let deletion = (op.deleted > 0).then(|| self.delete(op));
        let insertion = (!op.inserted.is_empty()).then(|| self.insert(op));
        (deletion, insertion)
    }

    fn merge_deletion(&mut self, deletion: &Deletion) {
        for range in self
            .positions
            .integrate_deletion(deletion)
            .into_iter()
            .rev()
        {
            self.text.delete(range);
        }
    }

    fn merge_insertion(&mut self, insertion: &Insertion, text: &str) {
        if let Some(at) = self.positions.integrate_insertion(insertion) {
            self.text.insert(at, text);
        }
    }
}

impl Structure<Patch> for Cola {
    fn apply(&mut self, op: &Patch) {
        drop(self.edit(op));
    }

    fn save(&mut self) -> Vec<u8> {
        bincode::serialize(&(self.positions.encode(), self.text.to_string()))
            .expect("bincode can serialize cola's types")
    }

    fn read(&mut self) -> Shown {
        Shown::Text(self.text.to_string())
    }
}

impl Replica<Patch> for Cola {
    fn apply_encoded(&mut self, op: &Patch) -> Vec<u8> {
        let text = || op.inserted.to_string();
        let message = match self.edit(op) {
            (Some(deletion), None) => Message::Deleted(deletion),
            (None, Some(insertion)) => Message::Inserted(insertion, text()),
            (Some(deletion), Some(insertion)) => Message::Replaced(deletion, insertion, text()),
            (None, None) => return Vec::new(),
        };
        bincode::serialize(&message).expect("bincode can serialize cola's types")
    }

    fn merge(&mut self, update: &[u8]) {
        if update.is_empty() {
            return;
        }
        match bincode::deserialize(update).expect(OWN) {
            Message::Deleted(deletion) => self.merge_deletion(&deletion),
            Message::Inserted(insertion, text) => self.merge_insertion(&insertion, &text),
            Message::Replaced(deletion, insertion, text) => {
                self.merge_deletion(&deletion);
                self.merge_insertion(&insertion, &text);
            }
        }
    }

    /// cola cannot compute a delta between versions, so the update of every edit is kept.
    fn apply_offline(&mut self, ops: &[Patch], cap: &Cap) -> Option<Vec<Vec<u8>>> {
        let updates = self.apply_each_encoded(ops, cap);
        (updates.len() == ops.len()).then_some(updates)
    }

    fn full(&mut self) -> Option<Vec<u8>> {
        None
    }
}

impl Open<Patch> for Cola {
    fn new(id: u64) -> Self {
        Self {
            // The initial empty text counts as an insertion, which must have the same author in all replicas.
            positions: cola::Replica::new(1, 0).fork(id),
            text: crop::Rope::new(),
        }
    }

    fn load(id: u64, saved: &[u8]) -> Self {
        let (positions, text): (EncodedReplica, String) = bincode::deserialize(saved).expect(OWN);
        Self {
            positions: cola::Replica::decode(id, &positions).expect(OWN),
            text: crop::Rope::from(text),
        }
    }
}
