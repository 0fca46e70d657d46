//! The content that stories erase.
//!
//! A secret is a string with the letter of its step. A document has several *places* for secrets, and each is erased as a whole.

use std::collections::BTreeSet;

use driftwood_crdt::{Delta, Doc, Kind, Path, Value};

use crate::rng::Rng;

/// The places are the keys of one map, whose value each write replaces, and then a text that grows.
const KEYS: [&str; 2] = ["pin", "code"];
pub(crate) const PLACES: usize = KEYS.len() + 1;

const FITS: &str = "the document is far below every limit";

/// No other content has this character.
const SIGN: char = '§';

/// Writes a secret, followed by this many bytes that do not compress well.
pub(crate) fn write(doc: &mut Doc, now_ms: u64, secret: (usize, char, usize), rng: &Rng) -> Delta {
    let (place, letter, bytes) = secret;
    let noise = (0..bytes).map(|_| char::from(b'!' + rng.below(94) as u8));
    let (content, mut edit): (String, _) = (
        [SIGN, letter].into_iter().chain(noise).collect(),
        doc.edit(now_ms),
    );
    match KEYS.get(place) {
        Some(key) => edit.map("secrets").set(key, content.as_str()).expect(FITS),
        None => edit.text("diary").insert(0, &content).expect(FITS),
    }
    edit.commit()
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
