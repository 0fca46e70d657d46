//! The state of the screen.

use std::collections::BTreeMap;
use std::fmt;

use driftwood_client::{DocumentName, PeerId};
use driftwood_crdt::Dot;

use super::draft::Draft;
use super::open_note::{Left, OpenNote};
use super::people::{People, Person};
use crate::note::notebook;

/// All that is on the screen.
#[derive(Default)]
pub(crate) struct Model {
    /// The notes, the newest first; only those that were found, while somebody looks for something.
    pub(crate) notes: Vec<Listed>,
    /// Which of them is chosen.
    pub(crate) chosen: usize,
    /// What is looked for in all notes.
    pub(crate) sought: Option<String>,
    /// The note that can be read.
    pub(crate) open: Option<OpenNote>,
    /// What is kept of notes that were open before.
    pub(super) left: BTreeMap<DocumentName, Left>,
    /// Where keys go.
    pub(crate) focus: Focus,
    /// What is asked in the last line, and what is written there; keys go there as long as it is.
    pub(crate) asked: Option<(Question, Draft)>,
    /// From which line on it is shown what can be done, while it is.
    pub(crate) helps: Option<u16>,
    /// Who else is here.
    pub(crate) people: People,
    /// Where all that the open note has is saved.
    pub(crate) saved: SavedWhere,
    /// What is wrong with the relay.
    pub(crate) link: String,
    /// Why the open note cannot be saved.
    pub(crate) trouble: Option<String>,
    /// What there is to be told, until the next key.
    pub(crate) said: Option<String>,
}

impl Model {
    /// Takes in what somebody says about themselves; nothing, when they are gone.
    pub(crate) fn heard(&mut self, document: DocumentName, peer: PeerId, said: Option<&[u8]>) {
        let here = self.people.entry(document).or_default();
        match said.and_then(Person::read) {
            Some(person) => drop(here.insert(peer, person)),
            None => drop(here.remove(&peer)),
        }
    }

    /// Who else is in a note.
    pub(super) fn others(&self, note: &DocumentName) -> impl Iterator<Item = &Person> {
        self.people.get(note).into_iter().flat_map(BTreeMap::values)
    }

    /// Who else has a note open, as they say in the notebook.
    pub(super) fn visitors<'a>(
        &'a self,
        note: &'a DocumentName,
    ) -> impl Iterator<Item = &'a Person> {
        let all = self.people.get(&notebook()).into_iter();
        let all = all.flat_map(BTreeMap::values);
        all.filter(|person| person.note.as_deref() == Some(note.as_str()))
    }
}

/// A note in the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listed {
    /// Its name.
    pub(crate) name: DocumentName,
    /// Its title, or else its name.
    pub(crate) title: String,
}

/// Where keys go.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Focus {
    /// To the list of notes.
    #[default]
    Notes,
    /// To the text of the open one.
    Text,
    /// To its to-dos.
    Todos,
}

/// What is asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Question {
    /// The title of a new note.
    New,
    /// Another title of the open one.
    Title,
    /// One more to do, and then the next.
    Todo,
    /// Other words for a to-do.
    Reword(Dot),
    /// All tags of the open note.
    Tags,
    /// Whether the open note is to go off the list.
    Unlist,
    /// What to go to in the text.
    Find,
    /// What to look for in all notes.
    Search,
}

/// Where something is saved.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum SavedWhere {
    /// Nowhere yet: for a fraction of a second, or until there is room.
    #[default]
    Nowhere,
    /// On this device.
    Here,
    /// On a relay.
    Relay,
    /// On two relays.
    Replicated,
}

impl fmt::Display for SavedWhere {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nowhere => "saving",
            Self::Here => "saved here",
            Self::Relay => "saved on the relay",
            Self::Replicated => "saved on two relays",
        })
    }
}
