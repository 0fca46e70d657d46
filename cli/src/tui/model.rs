//! The state of the screen.

use std::collections::BTreeMap;
use std::fmt;

use driftwood_client::{DocumentName, PeerId};
use driftwood_crdt::Dot;

use super::draft::Draft;
use super::open_note::{Left, OpenNote};
use super::people::{People, Person};
use crate::note::notebook;

#[derive(Default)]
pub(crate) struct Model {
    /// The listed notes or the search results, newest first.
    pub(crate) notes: Vec<Listed>,
    /// The index of the selected note.
    pub(crate) selected: usize,
    /// The current search across all notes.
    pub(crate) query: Option<String>,
    pub(crate) open: Option<OpenNote>,
    /// The editor state of previously opened notes.
    pub(super) left: BTreeMap<DocumentName, Left>,
    pub(crate) focus: Focus,
    /// The open prompt and its input. It receives all keys.
    pub(crate) prompt_input: Option<(Prompt, Draft)>,
    /// The scroll position of the help screen, while it is open.
    pub(crate) help_scroll: Option<u16>,
    pub(crate) people: People,
    /// The open note's durability level.
    pub(crate) saved: SaveState,
    /// The connection problem, or an empty string.
    pub(crate) link: String,
    /// Why the open note cannot be saved.
    pub(crate) trouble: Option<String>,
    /// A message that is shown until the next key.
    pub(crate) message: Option<String>,
}

impl Model {
    /// Updates a peer's presence. `None` removes the peer.
    pub(crate) fn set_peer(&mut self, document: DocumentName, peer: PeerId, said: Option<&[u8]>) {
        let here = self.people.entry(document).or_default();
        match said.and_then(Person::read) {
            Some(person) => drop(here.insert(peer, person)),
            None => drop(here.remove(&peer)),
        }
    }

    /// Returns the peers that have this note open.
    pub(super) fn others(&self, note: &DocumentName) -> impl Iterator<Item = &Person> {
        self.people.get(note).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the peers that are viewing this note, according to their presence in the notebook (the list of notes).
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
    pub(crate) name: DocumentName,
    /// The note's title, or its name if it has no title.
    pub(crate) title: String,
}

/// The pane that receives keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum Focus {
    #[default]
    Notes,
    Text,
    Todos,
}

/// The kinds of prompt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Prompt {
    /// Asks for the title of a new note.
    New,
    /// Edits the open note's title.
    Title,
    /// Asks for a new to-do's text. After each to-do, the prompt reopens for the next one.
    Todo,
    /// Edits the text of the to-do with this ID.
    Reword(Dot),
    /// Edits the tags of the open note.
    Tags,
    /// Asks for confirmation before removing the open note from the note list.
    Unlist,
    /// A search in the open note.
    Find,
    /// A search across all notes.
    Search,
}

/// The state of the save indicator.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) enum SaveState {
    /// Not on disk yet.
    #[default]
    Nowhere,
    /// Saved on this device only.
    Here,
    /// Saved on one relay.
    Relay,
    /// Saved on two relays.
    Replicated,
}

impl fmt::Display for SaveState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nowhere => "saving",
            Self::Here => "saved here",
            Self::Relay => "saved on the relay",
            Self::Replicated => "saved on two relays",
        })
    }
}
