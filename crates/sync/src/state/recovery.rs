//! A relay's evidence that its store has lost changes to a document.
//!
//! The evidence consists of [`Note`]s. A note is stored as the binding of an unused replica ID, with the
//! note's text in place of a principal. Every store and backup therefore keeps it, the relays on a shared
//! store read it in order with the deltas, and an older relay ignores it.

use std::sync::Arc;

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};
use driftwood_crdt::{ReplicaId, VersionVector};

use crate::base::time::Time;

/// The prefix of every note's text. Notes are stored in place of a replica ID's owner, so a user whose name has this prefix
/// is never stored as an owner.
pub(crate) const NOTE_PREFIX: &str = "\0note ";

/// One stored piece of evidence about changes that the store has lost from a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    /// At this time, a relay found that the store had lost log records that the relay had read earlier.
    Rollback(Time),
    /// The store has caught up with the client that uses this replica ID: after the rollback at the given time, it had all
    /// of that client's changes.
    Complete(ReplicaId, Time),
    /// The owner of this replica ID has its own changes up to this sequence number, but the relay refused their upload.
    Written(ReplicaId, u64),
    /// The relay refused an upload because it contained changes of this replica ID that the store lacked, and the uploader
    /// does not own the ID.
    Awaited(ReplicaId),
    /// The store has received changes from a copy that may have collected their tombstones.
    Collected,
}

impl Note {
    pub(crate) fn encode(self) -> Arc<str> {
        let (kind, replica, number) = match self {
            Self::Rollback(time) => ("rollback", 0, time.as_millis()),
            Self::Complete(replica, time) => ("complete", replica.get(), time.as_millis()),
            Self::Written(replica, seq) => ("written", replica.get(), seq),
            Self::Awaited(replica) => ("awaited", replica.get(), 0),
            Self::Collected => ("collected", 0, 0),
        };
        format!("{NOTE_PREFIX}{kind} {replica} {number}").into()
    }

    /// Parses a note's text. Returns `None` for an ordinary principal name, and for a kind of note that this
    /// version does not know.
    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix(NOTE_PREFIX)?.split(' ');
        let kind = words.next()?;
        let replica = ReplicaId::new(words.next()?.parse().ok()?);
        let number = words.next()?.parse().ok()?;
        match kind {
            "rollback" => Some(Self::Rollback(Time::from_millis(number))),
            "complete" => Some(Self::Complete(replica, Time::from_millis(number))),
            "written" => Some(Self::Written(replica, number)),
            "awaited" => Some(Self::Awaited(replica)),
            "collected" => Some(Self::Collected),
            _ => None,
        }
    }

    /// Whether the note records a client's claim that the store lacks certain changes. Such a claim holds only until the
    /// store has those changes.
    pub(crate) fn is_testimony(self) -> bool {
        matches!(self, Self::Written(..) | Self::Awaited(_))
    }
}

/// The combined content of a document's stored notes.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) rollback: Option<Time>,
    pub(crate) complete: BTreeMap<ReplicaId, Time>,
    pub(crate) written: VersionVector,
    pub(crate) awaited: BTreeSet<ReplicaId>,
    pub(crate) lacks_tombstones: bool,
    /// How many of the notes are based on a client's claim of lost changes.
    pub(crate) testimony_count: usize,
}

impl Notes {
    pub(crate) fn add(&mut self, note: Note) {
        self.testimony_count += usize::from(note.is_testimony());
        match note {
            Note::Rollback(time) => self.rollback = self.rollback.max(Some(time)),
            Note::Complete(replica, time) => {
                let known = self.complete.entry(replica).or_insert(time);
                *known = time.max(*known);
            }
            Note::Written(replica, seq) => {
                self.written.advance(replica, seq);
            }
            Note::Awaited(replica) => {
                self.awaited.insert(replica);
            }
            Note::Collected => self.lacks_tombstones = true,
        }
    }

    /// Whether the store was shown to have all changes under an ID after this rollback.
    pub(crate) fn is_complete(&self, replica: ReplicaId, rollback: Time) -> bool {
        self.complete.get(&replica) >= Some(&rollback)
    }
}

/// The changes that a refused client claims to have beyond the store's version.
#[derive(Debug)]
pub(crate) struct Testimony {
    /// The claimed version entries for the replica IDs of the client's own user.
    pub(crate) own: VersionVector,
    /// The claimed version entries for other users' replica IDs.
    pub(crate) others: VersionVector,
}

/// The evidence that the store has lost changes to one document.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    pub(crate) notes: Notes,
    /// Whether this relay has found that the store lost log records, and has not yet stored a `Note` about the loss.
    pub(crate) has_lost_records: bool,
    /// Whether this relay has accepted a delta that calls for `Note::Collected`.
    pub(crate) lacks_tombstones: bool,
    /// For each principal, its clients' claim that the store has lost changes, until that claim is stored as `Note`s.
    pub(crate) testimony: BTreeMap<Arc<str>, Testimony>,
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    /// Notes are stored, so their text must not change.
    #[test]
    fn recovery_notes_have_a_stable_text_encoding() {
        let (replica, time) = (ReplicaId::new(7), Time::from_millis(1_500));
        for (note, text) in [
            (Note::Rollback(time), "\0note rollback 0 1500"),
            (Note::Complete(replica, time), "\0note complete 7 1500"),
            (Note::Written(replica, 9), "\0note written 7 9"),
            (Note::Awaited(replica), "\0note awaited 7 0"),
            (Note::Collected, "\0note collected 0 0"),
        ] {
            assert_eq!((&*note.encode(), Note::decode(text)), (text, Some(note)));
        }
        for text in ["note written 7 9", "\0note written 7", "\0note other 7 9"] {
            assert_eq!(Note::decode(text), None);
        }
    }
}
