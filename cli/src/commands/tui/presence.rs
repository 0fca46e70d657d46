//! Publishes the user's identity, open note and selection.

use std::collections::BTreeMap;
use std::io::Write as _;

use anyhow::{Context as _, Result};
use driftwood_client::storage::Storage;
use driftwood_client::{Document, DocumentName};
use tempfile::NamedTempFile;

use crate::tui::{Identity, OpenNote, tidy};

/// Loads or generates the identity, and remembers a new display name.
pub(in crate::commands) fn identity(storage: &Storage, name: Option<&str>) -> Result<Identity> {
    let path = storage.path().join("identity.json");
    let known = driftwood_client::text::read(&path).ok();
    let known: Option<Identity> = known.and_then(|text| serde_json::from_str(&text).ok());
    let mut identity = match &known {
        Some(known) => known.clone(),
        None => {
            Identity::invent(getrandom::u64().context("the system random number generator failed")?)
        }
    };
    if let Some(name) = name.map(tidy).filter(|name| !name.is_empty()) {
        identity.name = name;
    }
    if known.as_ref() != Some(&identity) {
        let write = || -> std::io::Result<()> {
            let mut file = NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
            file.write_all(&serde_json::to_vec_pretty(&identity)?)?;
            file.persist(&path)?;
            Ok(())
        };
        // If the write fails, the identity lasts only for this run.
        let _ = write();
    }
    Ok(identity)
}

pub(super) struct Presence {
    identity: Identity,
    /// The last state published for each document.
    published: BTreeMap<DocumentName, Vec<u8>>,
}

impl Presence {
    pub(super) fn new(identity: Identity) -> Self {
        Self {
            identity,
            published: BTreeMap::new(),
        }
    }

    /// Publishes presence if it has changed: the open note's name in the note list document, and the selection in the note.
    pub(super) fn publish(
        &mut self,
        notebook: &Document,
        open: Option<(&OpenNote, &Document)>,
    ) -> Result<()> {
        let in_notebook = (
            notebook,
            self.identity.in_notebook(open.map(|(open, _)| &open.name)),
        );
        let in_note = open.map(|(open, document)| {
            (
                document,
                self.identity.in_note(open.shared_selection().as_ref()),
            )
        });
        for (document, state) in [in_notebook].into_iter().chain(in_note) {
            if self.published.get(document.name()) != Some(&state) {
                document.set_presence(&state)?;
                self.published.insert(document.name().clone(), state);
            }
        }
        Ok(())
    }

    pub(super) fn withdraw(&mut self, document: &Document) {
        self.published.remove(document.name());
        document.clear_presence();
    }
}
