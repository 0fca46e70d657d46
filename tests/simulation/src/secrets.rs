//! The content that stories erase.
//!
//! A secret is a string with the letter of its step. A document has several *places* for secrets, and each is erased as a whole.

use std::collections::BTreeSet;

use driftwood_crdt::{Delta, Doc, Kind, Path, UndoManager, UndoOptions, Value};

use crate::rng::Rng;

/// The places are the keys of one map, whose value each write replaces, and then a text that grows.
const KEYS: [&str; 2] = ["pin", "code"];
pub(crate) const PLACES: usize = KEYS.len() + 1;

/// The place of the secrets that form a text, so that they have tombstones.
pub(crate) const TEXT: usize = KEYS.len();

const FITS: &str = "the document is far below every limit";

/// No other content has this character.
const SIGN: char = '§';

/// The edits of the secrets in an open document. They can be undone, and the other edits cannot.
pub(crate) struct Editor {
    undo: UndoManager,
    /// The document before the last deletion. It keeps what has been erased since.
    past: Option<Doc>,
}

impl Default for Editor {
    fn default() -> Self {
        let options = UndoOptions {
            group_ms: 0,
            ..UndoOptions::default()
        };
        Self {
            undo: UndoManager::new(options),
            past: None,
        }
    }
}

impl Editor {
    /// Writes a secret, followed by this many bytes that do not compress well.
    pub(crate) fn write(
        &mut self,
        doc: &mut Doc,
        now_ms: u64,
        secret: (usize, char, usize),
        rng: &Rng,
    ) -> Delta {
        let (place, letter, bytes) = secret;
        let noise = (0..bytes).map(|_| char::from(b'!' + rng.below(94) as u8));
        let content: String = [SIGN, letter].into_iter().chain(noise).collect();
        let mut edit = doc.edit_recorded(now_ms, &mut self.undo);
        match KEYS.get(place) {
            Some(key) => edit.map("secrets").set(key, content.as_str()).expect(FITS),
            None => edit.text("diary").insert(0, &content).expect(FITS),
        }
        edit.commit()
    }

    /// Deletes the secrets at a place.
    pub(crate) fn delete(&mut self, doc: &mut Doc, now_ms: u64, place: usize) -> Delta {
        self.past = Some(doc.clone());
        let len = doc.text("diary").len();
        let mut edit = doc.edit_recorded(now_ms, &mut self.undo);
        match KEYS.get(place) {
            Some(key) => edit.map("secrets").delete(key).map(drop).expect(FITS),
            None => edit.text("diary").delete(0..len).expect(FITS),
        }
        edit.commit()
    }

    pub(crate) fn undo(&mut self, doc: &mut Doc, now_ms: u64) -> Option<Delta> {
        Some(self.undo.undo(doc, now_ms)?.delta)
    }

    pub(crate) fn redo(&mut self, doc: &mut Doc, now_ms: u64) -> Option<Delta> {
        Some(self.undo.redo(doc, now_ms)?.delta)
    }

    /// Reverts all places to their state before the last deletion.
    pub(crate) fn revert(&mut self, doc: &mut Doc, now_ms: u64) -> Option<Delta> {
        let past = self.past.as_ref()?;
        let mut edit = doc.edit_recorded(now_ms, &mut self.undo);
        for root in ["secrets", "diary"] {
            edit.restore_root(root, past).expect(FITS);
        }
        Some(edit.commit())
    }
}

/// Erases a place.
pub(crate) fn erase(doc: &mut Doc, now_ms: u64, place: usize) -> Delta {
    let mut edit = doc.edit(now_ms);
    match KEYS.get(place) {
        Some(key) => edit.map("secrets").erase(key).expect(FITS),
        None => edit.erase(&Path::root("diary", Kind::Text)).expect(FITS),
    };
    edit.commit()
}

/// Returns the letters of the secrets at all places.
pub(crate) fn all(doc: &Doc) -> BTreeSet<char> {
    (0..PLACES).flat_map(|place| at(doc, place)).collect()
}

/// Returns the letters of the secrets at a place, including concurrent values of a key.
pub(crate) fn at(doc: &Doc, place: usize) -> BTreeSet<char> {
    let mut content = String::new();
    match KEYS.get(place) {
        Some(key) => {
            for sibling in doc.map("secrets").conflicts(key) {
                if let Value::String(text) = &sibling.value {
                    content += text;
                }
            }
        }
        None => content = doc.text("diary").to_string(),
    }
    let parts = content.split(SIGN).skip(1);
    parts.filter_map(|it| it.chars().next()).collect()
}

/// Whether the uncompressed bytes of a delta hold a secret.
pub(crate) fn is_in(bytes: &[u8], letter: char) -> bool {
    String::from_utf8_lossy(bytes).contains(&format!("{SIGN}{letter}"))
}
