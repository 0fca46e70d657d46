//! The handle of a document's journal.

use driftwood_client_core::journal::{self, RevertError};
use driftwood_crdt::{Doc, JournalError, NamedVersion, VersionVector};
use driftwood_net::clock;
use driftwood_sync::DocumentName;

use super::Document;
use crate::error::{Error, Result};

/// The recorded versions of a document. The journal is stored in the data folder and is never synced.
///
/// Each local, remote or other process's change is a version, from the first call of [`Document::journal`] until the journal
/// is removed. That includes the changes while the document is closed. This value counts as a handle of the document.
///
/// Every method reads the stored journal, and costs time in proportion to its size.
///
/// ```
/// # async fn example(doc: driftwood_client::Document) -> driftwood_client::Result<()> {
/// let journal = doc.journal().await?;
/// doc.edit(|edit| edit.text("body").insert(0, "Draft"))?;
/// journal.name("first").await?;
/// doc.edit(|edit| edit.text("body").insert(5, " two"))?;
/// assert_eq!(journal.at("first").await?.text("body").to_string(), "Draft");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Journal(Document);

/// Selects a version in a [`Journal`]. Pass a `&str`, a `&VersionVector` or a `&NamedVersion` where one is expected.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum VersionRef<'a> {
    /// A label that was passed to [`Journal::name`].
    Label(&'a str),
    /// A result of [`Doc::version`] since the journal was started.
    Vector(&'a VersionVector),
}

impl<'a> From<&'a str> for VersionRef<'a> {
    fn from(label: &'a str) -> Self {
        Self::Label(label)
    }
}

impl<'a> From<&'a String> for VersionRef<'a> {
    fn from(label: &'a String) -> Self {
        Self::Label(label)
    }
}

impl<'a> From<&'a VersionVector> for VersionRef<'a> {
    fn from(version: &'a VersionVector) -> Self {
        Self::Vector(version)
    }
}

impl<'a> From<&'a NamedVersion> for VersionRef<'a> {
    fn from(named: &'a NamedVersion) -> Self {
        Self::Vector(&named.version)
    }
}

impl Document {
    /// Starts recording the document's changes, and returns its journal. A stored journal is continued.
    ///
    /// # Errors
    /// If the repo is closed, or the journal cannot be read or stored. A stored journal that is
    /// [damaged](Error::JournalDamaged), [too new](Error::JournalTooNew) or [ahead of the document](Error::JournalAhead) is
    /// left unchanged.
    pub async fn journal(&self) -> Result<Journal> {
        let name = self.name().clone();
        self.worker()
            .call(move |engine| engine.open_journal(&name))
            .await?;
        Ok(Journal(self.clone()))
    }
}

impl Journal {
    /// Names the current version, and returns once the name is durable. An existing label moves to this version.
    ///
    /// # Errors
    /// If the label exceeds 1,024 bytes, and as for [`Document::journal`].
    pub async fn name(&self, label: &str) -> Result<NamedVersion> {
        let (name, label) = (self.0.name().clone(), label.to_owned());
        let named = self.0.worker().call(move |engine| {
            engine.update_journal(&name, |journal| {
                let named = journal.name(&label, clock::system().as_millis());
                named.map_err(|error| convert(&name, error))?;
                let newest = journal.names().last();
                Ok(newest.expect("a version was just named").clone())
            })
        });
        named.await
    }

    /// Returns the named versions in the order in which they were named, including those of other processes.
    ///
    /// # Errors
    /// As for [`Document::journal`].
    pub async fn names(&self) -> Result<Vec<NamedVersion>> {
        Ok(self.load().await?.names().to_vec())
    }

    /// Returns the document as it was at a version, for reading. Content that has since been erased is missing.
    ///
    /// # Errors
    /// [`Error::NotRecorded`] if the journal does not have the version, and as for [`Document::journal`].
    pub async fn at(&self, version: impl Into<VersionRef<'_>>) -> Result<Doc> {
        let version = version.into();
        past(self.0.name(), &self.load().await?, version)
    }

    /// Restores the content of a version with one new edit, which is stored and sent like any other. No undo manager
    /// records that edit.
    ///
    /// # Errors
    /// If the edit would exceed a limit, and as for [`at`](Self::at). The document is then unchanged.
    pub async fn revert(&self, version: impl Into<VersionRef<'_>>) -> Result<()> {
        let (name, version) = (self.0.name(), version.into());
        let mut is_reverted = false;
        while !is_reverted {
            let recorded = self.load().await?;
            let past = past(name, &recorded, version)?;
            self.0.commit_in(|replica| {
                // If content was erased after the journal was read, `past` still has it and must be read again.
                if replica.doc.delta_since(recorded.version()).erases() {
                    return Ok(None);
                }
                is_reverted = true;
                match journal::revert(&mut replica.doc, &past, clock::system().as_millis()) {
                    Ok(applied) => Ok(Some(applied)),
                    Err(RevertError::Edit(error)) => Err(error.into()),
                    Err(RevertError::Merge(error)) => Err(error.into()),
                    Err(RevertError::Load(error)) => Err(Error::Damaged {
                        document: name.clone(),
                        reason: error.to_string(),
                    }),
                }
            })?;
        }
        Ok(())
    }

    /// Durably drops all versions before this one, with their names.
    ///
    /// # Errors
    /// [`Error::NotRecorded`] if no version has the label, and as for [`Document::journal`].
    pub async fn forget(&self, before: impl Into<VersionRef<'_>>) -> Result<()> {
        let name = self.0.name().clone();
        let before = match before.into() {
            VersionRef::Vector(version) => version.clone(),
            label => resolve(&name, &self.load().await?, label)?.clone(),
        };
        let forgotten = self.0.worker().call(move |engine| {
            engine.update_journal(&name, |journal| {
                let dropped = journal.compact(&before);
                dropped.map(drop).map_err(|error| convert(&name, error))
            })
        });
        forgotten.await
    }

    async fn load(&self) -> Result<driftwood_crdt::Journal> {
        let name = self.0.name().clone();
        let journal = self.0.worker().call(move |engine| engine.journal(&name));
        journal.await
    }
}

/// Returns the version vector that `version` selects.
fn resolve<'a>(
    name: &DocumentName,
    journal: &'a driftwood_crdt::Journal,
    version: VersionRef<'a>,
) -> Result<&'a VersionVector> {
    match version {
        VersionRef::Vector(version) => Ok(version),
        VersionRef::Label(label) => {
            let named = journal.names().iter().find(|it| it.label == label);
            named
                .map(|it| &it.version)
                .ok_or_else(|| Error::NotRecorded {
                    document: name.clone(),
                    label: Some(label.to_owned()),
                })
        }
    }
}

/// Rebuilds the document at a recorded version.
fn past(
    name: &DocumentName,
    journal: &driftwood_crdt::Journal,
    version: VersionRef<'_>,
) -> Result<Doc> {
    let version = resolve(name, journal, version)?;
    journal.at(version).map_err(|error| convert(name, error))
}

fn convert(name: &DocumentName, error: JournalError) -> Error {
    match error {
        JournalError::NotRecorded { .. } => Error::NotRecorded {
            document: name.clone(),
            label: None,
        },
        error => Error::Journal(error),
    }
}
