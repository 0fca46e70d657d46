//! Maps note names to documents.
//!
//! A note's name is normally its document's name, without the prefix. A rename records another name in the notebook and keeps the document,
//! so concurrent edits and history survive. A typed name also matches in another Unicode normalization form, but an
//! exact match wins.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;

use anyhow::{Result, bail};
use driftwood_client::DocumentName;
use driftwood_client::storage::{Storage, Transaction};
use driftwood_crdt::Doc;
use driftwood_sync::deletion;
use unicode_normalization::UnicodeNormalization as _;

use crate::note::{self, notebook};
use crate::prefix;

/// A note on the command line. It displays as the note's name and dereferences to its document's name.
#[derive(Clone, Debug)]
pub(crate) struct NoteName {
    name: String,
    pub(crate) document: DocumentName,
}

impl NoteName {
    pub(crate) fn as_str(&self) -> &str {
        &self.name
    }
}

impl From<DocumentName> for NoteName {
    fn from(document: DocumentName) -> Self {
        Self {
            name: prefix::strip(&document).to_owned(),
            document,
        }
    }
}

impl Deref for NoteName {
    type Target = DocumentName;

    fn deref(&self) -> &DocumentName {
        &self.document
    }
}

impl fmt::Display for NoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// The note names in the notebook, the document that lists the notes.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Names {
    /// The unique name of each listed note.
    pub(crate) listed: BTreeMap<DocumentName, String>,
    /// The path of each listed attachment.
    pub(crate) attachments: BTreeMap<DocumentName, String>,
    /// The names that the notebook stores explicitly, for renamed or deleted notes.
    pub(crate) recorded: BTreeMap<DocumentName, String>,
}

impl Names {
    /// A workspace's deletion is recorded in the document and not in the notebook. Such a document counts as unlisted.
    pub(crate) fn of(notebook: &Doc, is_deleted: impl Fn(&DocumentName) -> bool) -> Self {
        let recorded = note::recorded_names(notebook);
        let mut documents = note::listed(notebook).into_keys().collect::<Vec<_>>();
        documents.retain(|it| !is_deleted(it));
        // Concurrent renames can give two notes the same name, and the later note in this order then gets a suffix such as
        // `~2`. The order is the same on every device. Notes that were not renamed come first, so they keep their names.
        documents.sort_by_key(|document| recorded.contains_key(document));
        let (mut listed, mut taken) = (BTreeMap::new(), BTreeSet::new());
        for document in documents {
            let wanted = recorded
                .get(&document)
                .map_or(prefix::strip(&document), String::as_str);
            let name = first_free(wanted, |name| taken.insert(name.to_owned()));
            listed.insert(document, name);
        }
        let attachments = note::listed_attachments(notebook)
            .filter(|it| !is_deleted(it))
            .filter_map(|document| Some((document.clone(), recorded.get(&document)?.clone())));
        Self {
            listed,
            attachments: attachments.collect(),
            recorded,
        }
    }

    /// Returns whether a note or an attachment is listed.
    pub(crate) fn contains(&self, document: &DocumentName) -> bool {
        self.listed.contains_key(document) || self.attachments.contains_key(document)
    }

    pub(crate) fn load(transaction: &Transaction) -> Result<Self> {
        let is_deleted = |it: &DocumentName| {
            transaction
                .version(it)
                .is_ok_and(|it| deletion::is_deleted(&it))
        };
        Ok(Self::of(&transaction.read(&notebook())?, is_deleted))
    }

    /// Treats a damaged notebook as empty, so that it does not block access to the notes.
    pub(crate) fn read(transaction: &Transaction) -> Self {
        Self::load(transaction).unwrap_or_default()
    }

    pub(crate) fn name<'a>(&'a self, document: &'a DocumentName) -> &'a str {
        self.listed
            .get(document)
            .or_else(|| self.attachments.get(document))
            .map_or(prefix::strip(document), String::as_str)
    }

    /// Finds the listed note with this name.
    pub(crate) fn find(&self, name: &str) -> Option<&DocumentName> {
        self.listed
            .iter()
            .find(|(_, listed)| listed.nfc().eq(name.nfc()))
            .map(|(document, _)| document)
    }

    /// Chooses the document name for a new note: `name`, or a numbered variant if that is reserved or has been used.
    pub(crate) fn allocate(
        &self,
        name: &str,
        mut is_unused: impl FnMut(&DocumentName) -> bool,
    ) -> DocumentName {
        let mut is_free = |name: &str| {
            DocumentName::new(name).is_ok_and(|it| {
                note::is_markdown(&it)
                    && !self.listed.contains_key(&it)
                    && !self.recorded.contains_key(&it)
                    && is_unused(&it)
            })
        };
        let name = format!("{}{name}", prefix::get());
        let free = if is_free(&name) {
            name
        } else {
            first_free(shorten(&name), is_free)
        };
        DocumentName::new(&free).expect("the name was validated when it was chosen")
    }
}

/// Returns the first acceptable name among `name`, `name~2`, `name~3` and so on.
pub(crate) fn first_free(name: &str, mut accept: impl FnMut(&str) -> bool) -> String {
    let numbered = (2..u64::MAX).map(|number| format!("{name}~{number}"));
    std::iter::once(name.to_owned())
        .chain(numbered)
        .find(|name| accept(name))
        .expect("only finitely many names are taken")
}

/// Cuts a name to 200 bytes, which leaves room for a suffix in a document name or a file name.
pub(crate) fn shorten(name: &str) -> &str {
    (0..=200)
        .rev()
        .find_map(|end| name.get(..end))
        .unwrap_or_default()
}

/// Derives a name from a title: "Trip to Skye!" becomes `trip-to-skye`.
pub(crate) fn slug(title: &str) -> String {
    let title = title.to_lowercase();
    let words =
        unicode_segmentation::UnicodeSegmentation::unicode_words(&*title).collect::<Vec<_>>();
    let joined: String = words
        .join("-")
        .nfc()
        .filter(|c| matches!(c, '-' | '.') || !c.is_ascii_punctuation())
        .take(48)
        .collect();
    match joined.trim_matches(['-', '.']) {
        "" => "untitled".to_owned(),
        slug => slug.to_owned(),
    }
}

/// Refuses a name that is unsuitable for a new or renamed note.
pub(crate) fn check_new(name: &str) -> Result<()> {
    if name.chars().any(char::is_control) || name.trim() != name {
        bail!("a name must not contain control characters, or leading or trailing whitespace");
    }
    Ok(())
}

/// Resolves note names from the command line to documents. It searches the note list first, then the names of stored
/// documents, then deleted notes.
pub(crate) fn resolve(storage: &Storage, typed: &mut [NoteName]) -> Result<()> {
    if typed.is_empty() {
        return Ok(());
    }
    let transaction = storage.transaction()?;
    let names = Names::read(&transaction);
    let stored = transaction.documents()?.into_iter().flat_map(|it| {
        // Messages about a damaged document give its full name.
        [prefix::strip(&it.name), it.name.as_str()].map(|name| (it.name.clone(), name.to_owned()))
    });
    let known = names
        .listed
        .into_iter()
        .chain(stored)
        .chain(names.recorded)
        .collect::<Vec<_>>();
    for note in typed.iter_mut().filter(|note| note.document != notebook()) {
        let exact = known.iter().find(|(_, name)| *name == note.name);
        if let Some(found) = exact.or_else(|| {
            known
                .iter()
                .find(|(_, name)| name.nfc().eq(note.name.nfc()))
        }) {
            (note.document, note.name) = found.clone();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn slugs_keep_the_words_of_a_title() {
        let slugs = ["Trip to Skye!", "../Zoë's café", "?!"].map(super::slug);
        assert_eq!(slugs, ["trip-to-skye", "zoës-café", "untitled"]);
    }
}
