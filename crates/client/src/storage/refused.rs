//! What refusals have left of each document, in `refused/` of the data folder.
//!
//! A file is named with a hash of its document's name, and is replaced atomically under the data folder's lock.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use driftwood_client_core::refused::BLOCKED;
use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::{DocumentName, PurgeId};

use super::files::{read_file, remove_file, write_file};
use super::{Storage, Transaction};
use crate::error::{Error, Result};
use crate::refused::RefusedWork;

pub(super) const FOLDER: &str = "refused";
/// The first byte of each file.
pub(super) const FORMAT: u8 = 1;
/// The length of the format and the salt.
const HEADER_BYTES: u64 = 9;

/// New encoded entries by their IDs. `None` deletes an entry.
pub(crate) type EntryChanges = BTreeMap<u64, Option<Vec<u8>>>;

/// The content of one document's file.
#[derive(Default)]
pub(crate) struct Refusals {
    /// [Salts](driftwood_client_core::identity::salted) the folder's replica IDs in this document, so that none repeats a refused dot.
    /// Each replacement of the copy changes it, and it outlasts the copy's removal.
    pub(crate) salt: u64,
    /// Whether the last replacement has removed the copy, because the user could no longer read the document.
    pub(super) is_revoked: bool,
    /// The plan of each replacement, oldest first, with the salt before it.
    pub(super) plans: Vec<(u64, Vec<u8>)>,
    pub(crate) entries: BTreeMap<u64, Vec<u8>>,
}

impl Refusals {
    /// Returns the plans that lead from the copy with this salt to the stored one.
    pub(crate) fn plans_since(&self, salt: u64) -> impl Iterator<Item = &[u8]> {
        let plans = self.plans.iter().skip_while(move |it| it.0 != salt);
        plans.map(|it| &*it.1)
    }

    pub(super) fn change(&mut self, changes: &EntryChanges) {
        for (id, entry) in changes {
            match entry {
                Some(entry) => self.entries.insert(*id, entry.clone()),
                None => self.entries.remove(id),
            };
        }
    }

    pub(super) fn write(&self, name: Option<&DocumentName>, out: &mut Writer) {
        out.byte(FORMAT);
        out.u64_le(self.salt);
        out.byte(self.is_revoked.into());
        out.str(name.map_or("", DocumentName::as_str));
        out.varint(self.plans.len() as u64);
        let plans = self.plans.iter().map(|(salt, plan)| (salt, plan));
        for (number, bytes) in plans.chain(&self.entries) {
            out.u64_le(*number);
            out.bytes(bytes);
        }
    }

    pub(super) fn read(
        input: &mut Reader<'_>,
    ) -> Result<(Option<DocumentName>, Self), DecodeError> {
        let (salt, is_revoked) = (read_salt(input)?, input.byte()? != 0);
        let name = DocumentName::new(input.str()?).ok();
        let (mut plans, mut entries) = (Vec::new(), BTreeMap::new());
        for _ in 0..input.varint()? {
            plans.push((input.u64_le()?, input.bytes()?.to_vec()));
        }
        while input.remaining() > 0 {
            entries.insert(input.u64_le()?, input.bytes()?.to_vec());
        }
        let refusals = Self {
            salt,
            is_revoked,
            plans,
            entries,
        };
        Ok((name, refusals))
    }

    /// Replaces the file. It names its document only while it has entries, because a removed document must leave no name.
    fn store(&self, name: Option<&DocumentName>, path: &Path) -> Result<()> {
        if self.salt == 0 && self.entries.is_empty() {
            return remove_file(path);
        }
        let mut out = Writer::new();
        self.write(name.filter(|_| !self.entries.is_empty()), &mut out);
        write_file(path, &out.into_vec())
    }
}

pub(super) fn check_format(input: &mut Reader<'_>) -> Result<(), DecodeError> {
    if input.byte()? != FORMAT {
        return Err(input.error("unknown format; upgrade this program"));
    }
    Ok(())
}

fn read_salt(input: &mut Reader<'_>) -> Result<u64, DecodeError> {
    check_format(input)?;
    input.u64_le()
}

impl Storage {
    /// Lists the refused work that has left its document, oldest first, without the folder's lock.
    /// [`Repo::refused`](crate::Repo::refused) also lists the work that is still [applied](RefusedWork::applied).
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn refused(&self) -> Result<Vec<RefusedWork>> {
        let describe = |(name, entry): (_, Vec<u8>)| RefusedWork::decode(name, &entry);
        let mut all = Vec::from_iter(self.refused_entries()?.into_iter().filter_map(describe));
        all.sort_by_key(|it| it.time_ms);
        Ok(all)
    }

    /// Returns the encoded entries of all documents.
    pub(crate) fn refused_entries(&self) -> Result<Vec<(DocumentName, Vec<u8>)>> {
        let mut all = Vec::new();
        for path in self.refusal_files()? {
            if let Some((Some(name), refusals)) = read_file(&path, u64::MAX, Refusals::read)? {
                all.extend(refusals.entries.into_values().map(|it| (name.clone(), it)));
            }
        }
        Ok(all)
    }

    /// Reads only a document's [salt](Refusals::salt).
    pub(crate) fn salt(&self, name: &DocumentName) -> Result<u64> {
        Ok(read_file(&self.refusals_path(name), HEADER_BYTES, read_salt)?.unwrap_or(0))
    }

    fn refusal_files(&self) -> Result<Vec<PathBuf>> {
        let folder = self.folder.join(FOLDER);
        let list = || fs::read_dir(&folder)?.map(|it| Ok(it?.path())).collect();
        let mut paths: Vec<PathBuf> = match list() {
            io::Result::Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(Error::io("read", &folder))?,
        };
        let is_hash = |name: &str| name.bytes().all(|it| it.is_ascii_hexdigit());
        paths.retain(|it| {
            it.file_name()
                .and_then(|it| it.to_str())
                .is_some_and(is_hash)
        });
        Ok(paths)
    }

    fn refusals_path(&self, name: &DocumentName) -> PathBuf {
        self.folder.join(FOLDER).join(PurgeId::of(name).to_string())
    }
}

impl Transaction {
    /// Returns whether refused work has ever left this folder's copy of a document, even if its entry is gone.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn had_refusal(&self, name: &DocumentName) -> Result<bool> {
        Ok(self.storage.salt(name)? != 0)
    }

    /// Returns whether a loss of access has removed this folder's copy of a document, and no relay has served it since.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn is_revoked(&self, name: &DocumentName) -> Result<bool> {
        Ok(self.acknowledged(name).is_empty() && self.refusals(name)?.is_revoked)
    }

    pub(crate) fn refusals(&self, name: &DocumentName) -> Result<Refusals> {
        let read = read_file(&self.storage.refusals_path(name), u64::MAX, Refusals::read)?;
        Ok(read.map_or_default(|it| it.1))
    }

    pub(super) fn write_refusals(&self, name: &DocumentName, refusals: &Refusals) -> Result<()> {
        refusals.store(Some(name), &self.storage.refusals_path(name))
    }

    /// Returns whether a document has entries that hold the only copy of some changes.
    pub(super) fn has_set_aside_work(&self, name: &DocumentName) -> Result<bool> {
        Ok(self.refusals(name)?.entries.keys().any(|id| *id != BLOCKED))
    }

    /// Deletes a document's entries, and returns its salt.
    pub(super) fn remove_entries(&self, name: &DocumentName) -> Result<u64> {
        let mut refusals = self.refusals(name).unwrap_or_else(|_| Refusals {
            // A damaged file may have had any salt.
            salt: driftwood_net::random(),
            ..Refusals::default()
        });
        refusals.entries.clear();
        refusals.is_revoked = false;
        self.write_refusals(name, &refusals).map(|()| refusals.salt)
    }

    /// Drops all plans. No other process may use the folder, because it could have an old copy in memory.
    pub(super) fn drop_plans(&self) -> Result<()> {
        for path in self.storage.refusal_files()? {
            if let Ok(Some((name, mut refusals))) = read_file(&path, u64::MAX, Refusals::read)
                && !std::mem::take(&mut refusals.plans).is_empty()
            {
                refusals.store(name.as_ref(), &path)?;
            }
        }
        Ok(())
    }
}
