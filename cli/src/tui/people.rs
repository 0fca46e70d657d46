//! The presence format, shared with the web demo.
//!
//! Presence in the notebook (the document that lists the notes) holds the name of the user's open note. Presence in a
//! note holds the user's selection.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use driftwood_client::{DocumentName, PeerId};
use driftwood_crdt::Cursor;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The local user, as peers see them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// A random ID that all of one user's windows share.
    pub(crate) person: String,
    pub(crate) name: String,
    /// `#rrggbb`.
    pub(crate) colour: String,
}

/// A peer's presence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Person {
    pub(crate) name: String,
    /// Red, green and blue.
    pub(crate) colour: [u8; 3],
    /// The name of the peer's open note. It is set only in presence for the notebook, the document that lists the notes.
    pub(crate) note: Option<String>,
    /// The selection's anchor and head.
    pub(crate) cursor: Option<[Cursor; 2]>,
}

/// The peers in each document.
pub(crate) type People = BTreeMap<DocumentName, BTreeMap<PeerId, Person>>;

const NAME_MAX: usize = 40;
const PLAIN_COLOUR: [u8; 3] = [0x5f, 0x67, 0x6a];
/// Each colour contrasts with white text, and with light and dark backgrounds.
const COLOURS: [&str; 8] = [
    "#c0492b", "#a86200", "#5d7a1f", "#1f7f4c", "#0f7d86", "#3a6fc4", "#7a5bc7", "#b8458f",
];
const MOODS: [&str; 8] = [
    "Amber", "Bold", "Calm", "Early", "Gentle", "Merry", "Quiet", "Swift",
];
const ANIMALS: [&str; 8] = [
    "Curlew", "Gannet", "Heron", "Kelpie", "Otter", "Petrel", "Plover", "Seal",
];

impl Identity {
    /// Generates a pseudonym, so that no real name is shared by default.
    pub(crate) fn invent(random: u64) -> Self {
        let pick = |from: &[&str; 8], byte: usize| {
            let at = usize::from(random.to_le_bytes()[byte]) % from.len();
            from[at].to_owned()
        };
        Self {
            person: format!("{random:016x}"),
            name: format!("{} {}", pick(&MOODS, 0), pick(&ANIMALS, 1)),
            colour: pick(&COLOURS, 2),
        }
    }

    /// Encodes the presence that tells peers which note this user has open.
    pub(crate) fn in_notebook(&self, note: Option<&DocumentName>) -> Vec<u8> {
        self.saying("note", json!(note.map(DocumentName::as_str)))
    }

    /// Encodes the presence that shows this user's selection in a note.
    pub(crate) fn in_note(&self, cursor: Option<&[Cursor; 2]>) -> Vec<u8> {
        let text = |cursor: &Cursor| BASE64_STANDARD.encode(cursor.encode());
        let cursor =
            cursor.map(|[anchor, head]| json!({ "anchor": text(anchor), "head": text(head) }));
        self.saying("cursor", json!(cursor))
    }

    fn saying(&self, key: &str, value: Value) -> Vec<u8> {
        let mut said = json!(self);
        said[key] = value;
        said.to_string().into_bytes()
    }
}

/// Limits a display name to one short line.
pub(crate) fn tidy(name: &str) -> String {
    let words: Vec<&str> = name.split_whitespace().collect();
    words.join(" ").chars().take(NAME_MAX).collect()
}

impl Person {
    /// Parses untrusted presence data.
    pub(crate) fn read(said: &[u8]) -> Option<Self> {
        let said: Value = serde_json::from_slice(said).ok()?;
        let text = |key: &str| said[key].as_str();
        let name = tidy(text("name")?);
        let cursor = |key: &str| {
            let bytes = BASE64_STANDARD.decode(said["cursor"][key].as_str()?).ok()?;
            Cursor::decode(&bytes).ok()
        };
        (!name.is_empty()).then(|| Self {
            name,
            colour: text("colour").and_then(colour).unwrap_or(PLAIN_COLOUR),
            note: text("note").map(str::to_owned),
            cursor: cursor("anchor").and_then(|anchor| Some([anchor, cursor("head")?])),
        })
    }
}

fn colour(text: &str) -> Option<[u8; 3]> {
    let digits = text.strip_prefix('#').filter(|digits| digits.len() == 6)?;
    let number = u32::from_str_radix(digits, 16).ok()?;
    let [_, red, green, blue] = number.to_be_bytes();
    Some([red, green, blue])
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::{Doc, ReplicaId, Side, Unit};

    use super::*;

    #[test]
    fn presence_round_trips() {
        let doc = Doc::new(ReplicaId::new(1));
        let cursor = doc
            .text("body")
            .cursor(Unit::Chars, 0, Side::Left)
            .expect("the start");
        let identity = Identity::invent(0);
        let person = Person::read(&identity.in_note(Some(&[cursor, cursor]))).expect("a person");
        assert_eq!(person.name, "Amber Curlew");
        assert_eq!(person.colour, [0xc0, 0x49, 0x2b]);
        assert_eq!(person.cursor, Some([cursor, cursor]));
        let note = DocumentName::new("trip").expect("a name");
        let person = Person::read(&identity.in_notebook(Some(&note))).expect("a person");
        assert_eq!(person.note.as_deref(), Some("trip"));
    }

    /// The input was captured from a browser.
    #[test]
    fn web_demo_presence_parses() {
        let said = r##"{"person":"x","name":" Quiet\n Heron ","colour":"#0F7D86","cursor":{"anchor":"AAA=","head":"AAA="}}"##;
        let person = Person::read(said.as_bytes()).expect("a person");
        assert_eq!(person.name, "Quiet Heron");
        assert_eq!(person.colour, [0x0f, 0x7d, 0x86]);
        assert!(person.cursor.is_some());
    }

    #[test]
    fn malformed_presence_is_tolerated() {
        for said in ["", "null", "[]", "{}", r#"{"name":3}"#, r#"{"name":"  "}"#] {
            assert_eq!(Person::read(said.as_bytes()), None, "{said}");
        }
        let odd = r##"{"name":"A","colour":"#é1234","note":{},"cursor":{"anchor":"!","head":[]}}"##;
        let person = Person::read(odd.as_bytes()).expect("a person");
        assert_eq!((person.colour, person.cursor), (PLAIN_COLOUR, None));
    }
}
