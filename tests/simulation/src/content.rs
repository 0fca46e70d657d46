//! The content of the simulated documents.
//!
//! Every write inserts a letter that no other write uses, so a document's text shows which changes it has.

use std::collections::BTreeSet;

use driftwood_client_core::Action;
use driftwood_client_core::attachments::reference_key;
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, Value, VersionVector};
use driftwood_relay::simulation::sha256;
use driftwood_sync::deletion::{self, Content};

use crate::rng::Rng;
use crate::secrets;

/// A change that a user makes to a document.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Edit {
    /// Inserts a letter, and this many bytes that do not compress well.
    Insert(char, usize),
    /// Removes a letter, if there is one.
    Erase,
    /// Writes the secret with this letter at a place, with this many further bytes.
    WriteSecret(usize, char, usize),
    /// Erases the secrets at a place, if there are any.
    EraseSecret(usize),
    DeleteSecret(usize),
    /// Undoes the last edit of a secret.
    Undo,
    Redo,
    /// Brings the secrets back to their state before the last [`Self::DeleteSecret`].
    Revert,
    /// The driver erases the copies of erased secrets.
    Repair,
    /// Adds a reference to the file with this letter.
    Refer(char),
    /// Removes the reference to the file with this letter.
    Detach(char),
    /// Deletes or restores the document.
    Mark(Action, Content),
    /// Merges a result of [`imported`].
    Import(usize),
    Reseal,
    /// The part of a discard that removes the content of a log without reading it.
    ClearUnread,
    /// The part of a discard that removes all content.
    Clear,
    /// The part of a relay's expiry that removes all content.
    Expire,
}

/// What an [`Edit`] did under one replica ID.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) edit: Edit,
    /// The version that was edited.
    pub(crate) base: VersionVector,
    pub(crate) last: Dot,
    /// The letters that it removed from the text, or those of the secrets that it erased.
    pub(crate) removed: Vec<char>,
    /// The letters of the secrets that it may have written again.
    pub(crate) copied: Vec<char>,
}

impl Change {
    /// Returns the letter that it inserts.
    pub(crate) fn letter(&self) -> Option<char> {
        match self.edit {
            Edit::Insert(letter, _) => Some(letter),
            _ => None,
        }
    }

    pub(crate) fn erased_place(&self) -> Option<usize> {
        match self.edit {
            Edit::EraseSecret(place) => Some(place),
            _ => None,
        }
    }
}

/// What a document has shown at a version.
#[derive(Clone, Debug)]
pub(crate) struct Shown {
    pub(crate) version: VersionVector,
    pub(crate) text: String,
    pub(crate) secrets: [BTreeSet<char>; secrets::PLACES],
}

impl Shown {
    pub(crate) fn of(doc: &Doc) -> Self {
        Self {
            version: doc.version().clone(),
            text: text(doc),
            secrets: std::array::from_fn(|place| secrets::at(doc, place)),
        }
    }
}

/// Returns the letter of a story's step. It takes one UTF-16 code unit.
pub(crate) fn letter(step: usize) -> char {
    char::from_u32(u32::from('A') + step as u32).expect("stories are short")
}

/// Returns the content of the file with this letter.
pub(crate) fn file(letter: char) -> Vec<u8> {
    letter.to_string().into_bytes()
}

/// Returns the letters of the files that a document refers to.
pub(crate) fn referred(doc: &Doc) -> Vec<char> {
    doc.map("files").keys().concat().chars().collect()
}

pub(crate) fn text(doc: &Doc) -> String {
    doc.text("body").to_string()
}

/// The number of copies that [`imported`] offers.
pub(crate) const IMPORTS: usize = 3;

/// Returns a copy of a plain document from outside the story. Copy 1 has deleted the first letter of copy 0 and dropped its
/// tombstone. Copy 2 has instead inserted a letter that is anchored to it, as a secret in that text would be.
pub(crate) fn imported(copy: usize) -> Delta {
    const FITS: &str = "the offsets are valid";
    let mut doc = Doc::new(ReplicaId::new(1));
    for letter in ["c", "b"] {
        doc.edit(0).text("diary").insert(0, letter).expect(FITS);
    }
    let _part_of_the_state = doc.set_replica(ReplicaId::new(1 + copy as u64));
    match copy {
        0 => {}
        1 => doc.edit(0).text("diary").delete(0..1).expect(FITS),
        _ => doc.edit(0).text("diary").insert(0, "a").expect(FITS),
    }
    Delta::decode(&doc.encode_for_reading()).expect("it was just encoded")
}

/// Applies and commits an edit, unless it changes nothing.
pub(crate) fn apply(
    (doc, editor): (&mut Doc, &mut secrets::Editor),
    edit: Edit,
    now_ms: u64,
    rng: &Rng,
) -> Option<(Delta, Vec<Change>)> {
    const FITS: &str = "the document is far below every limit";
    let (base, before) = (doc.version().clone(), text(doc));
    let length = before.chars().count();
    let mut removed = Vec::new();
    let delta = match edit {
        Edit::Insert(letter, bytes) => {
            let (mut edits, letter) = (doc.edit(now_ms), letter.to_string());
            let offset = rng.below(length + 1);
            edits
                .text("body")
                .insert_utf16(offset, &letter)
                .expect(FITS);
            if bytes > 0 {
                let noise = (0..bytes).map(|_| char::from(b'!' + rng.below(94) as u8));
                let noise: String = noise.collect();
                edits.map("data").set(&letter, noise.as_str()).expect(FITS);
            }
            edits.commit()
        }
        Edit::Erase if length == 0 => return None,
        Edit::Erase => {
            let (mut edits, offset) = (doc.edit(now_ms), rng.below(length));
            edits
                .text("body")
                .delete_utf16(offset..offset + 1)
                .expect(FITS);
            edits.commit()
        }
        Edit::WriteSecret(place, letter, bytes) => {
            editor.write(doc, now_ms, (place, letter, bytes), rng)
        }
        Edit::DeleteSecret(place) => editor.delete(doc, now_ms, place),
        Edit::Undo => editor.undo(doc, now_ms)?,
        Edit::Redo => editor.redo(doc, now_ms)?,
        Edit::Revert => editor.revert(doc, now_ms)?,
        Edit::EraseSecret(place) => {
            removed.extend(Some(secrets::at(doc, place)).filter(|it| !it.is_empty())?);
            secrets::erase(doc, now_ms, place)
        }
        Edit::Refer(letter) => {
            let (mut edits, content) = (doc.edit(now_ms), file(letter));
            let fields = [
                ("sha256", Value::String(sha256(&content))),
                ("size", Value::Int(content.len().try_into().expect(FITS))),
                ("type", Value::String(String::new())),
                // An encrypted document needs a key. The shells seal the files, which is not simulated.
                (
                    "key",
                    Value::String(reference_key(&"A".repeat(43), &sha256(&content))),
                ),
            ];
            let fields = fields.into_iter().map(|(key, it)| (key.to_owned(), it));
            edits
                .map("files")
                .set(&letter.to_string(), Value::Map(fields.collect()))
                .expect(FITS);
            edits.commit()
        }
        Edit::Detach(letter) => {
            let mut edits = doc.edit(now_ms);
            edits.map("files").delete(&letter.to_string()).expect(FITS);
            edits.commit()
        }
        Edit::Import(copy) => {
            let delta = imported(copy);
            doc.merge(&delta).expect("a whole state has its anchors");
            delta
        }
        Edit::Reseal
        | Edit::Repair
        | Edit::Mark(..)
        | Edit::Clear
        | Edit::ClearUnread
        | Edit::Expire => {
            unreachable!("the driver or a relay makes them")
        }
    };
    let after = text(doc);
    removed.extend(before.chars().filter(|it| !after.contains(*it)));
    let mut changes = changes((edit, edit), doc.replica(), (base, doc.version()), removed);
    if let (Edit::Undo | Edit::Redo | Edit::Revert, [change]) = (edit, &mut changes[..]) {
        let bytes = delta.canonical();
        change.copied.extend(secrets::all(doc));
        change.copied.retain(|&it| secrets::is_in(&bytes, it));
    }
    (!changes.is_empty()).then_some((delta, changes))
}

/// Merges a deletion or a restoration. `unread` is the version of an unreadable log, which a discard covers.
pub(crate) fn mark(
    doc: &mut Doc,
    mark: Edit,
    delta: &Delta,
    unread: Option<&VersionVector>,
) -> Vec<Change> {
    let (mut base, before) = (doc.version().clone(), text(doc));
    doc.merge(delta)
        .expect("the delta starts from this version");
    unread.inspect(|it| base.merge(it));
    let after = text(doc);
    let removed: Vec<_> = before.chars().filter(|it| !after.contains(*it)).collect();
    let mut all = changes(
        (
            if let Edit::Repair = mark {
                mark
            } else {
                Edit::Clear
            },
            mark,
        ),
        doc.replica(),
        (base, doc.version()),
        removed,
    );
    for change in all
        .iter_mut()
        .filter(|_| delta.from().is_empty() && !matches!(mark, Edit::Reseal))
    {
        let marker = VersionVector::from_iter([(change.last.replica, change.last.seq)]);
        if deletion::reseals(&marker) {
            change.edit = Edit::ClearUnread;
        }
    }
    all
}

/// Merges a commit that the driver has written again, and describes it. It may stand for several edits.
pub(crate) fn replayed(doc: &mut Doc, delta: &Delta) -> Vec<Change> {
    let (base, before) = (doc.version().clone(), text(doc));
    doc.merge(delta).expect("a replayed commit has its anchors");
    let (after, mut all) = (text(doc), Vec::new());
    let removed: Vec<_> = before.chars().filter(|it| !after.contains(*it)).collect();
    let mut edits = vec![Edit::Erase];
    edits.extend(
        after
            .chars()
            .filter(|it| !before.contains(*it))
            .map(|it| Edit::Insert(it, 0)),
    );
    for (replica, seq) in doc.version().difference(&base) {
        let last = Dot::new(replica, seq);
        let change = |edit, base: &VersionVector| Change {
            edit,
            base: base.clone(),
            last,
            removed: removed.clone(),
            copied: Vec::new(),
        };
        if !deletion::only_changes_state(&VersionVector::from_iter([(replica, seq)])) {
            all.extend(edits.iter().map(|it| change(*it, &base)));
        } else if deletion::is_deleted(doc.version()) {
            all.push(change(
                Edit::Mark(Action::Delete, Content::Kept),
                doc.version(),
            ));
        } else if deletion::is_deleted(&base) {
            all.push(change(Edit::Mark(Action::Restore, Content::Kept), &base));
        }
    }
    all
}

/// Describes the step between two versions: first the edit under the ID `writer`, if there is one, and then the markers.
pub(crate) fn changes(
    (edit, mark): (Edit, Edit),
    writer: ReplicaId,
    (mut base, after): (VersionVector, &VersionVector),
    removed: Vec<char>,
) -> Vec<Change> {
    let (mut all, last) = (Vec::new(), Dot::new(writer, after.get(writer)));
    if base.get(writer) < last.seq {
        all.push(Change {
            edit,
            base: base.clone(),
            last,
            removed,
            copied: Vec::new(),
        });
        base.advance(writer, last.seq);
    }
    all.extend(after.difference(&base).map(|(replica, seq)| Change {
        edit: mark,
        base: base.clone(),
        last: Dot::new(replica, seq),
        removed: Vec::new(),
        copied: Vec::new(),
    }));
    all
}
