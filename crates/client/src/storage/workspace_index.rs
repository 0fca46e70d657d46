//! The stored list of each workspace's documents, which makes their names available offline.
//!
//! It is only a cache: a lost, damaged or outdated file costs traffic, never data.

use std::io::{self, Write as _};
use std::path::PathBuf;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_store::make_folder;
use driftwood_sync::{DocumentName, Listing, PurgeId, WorkspaceEntry};
use tempfile::NamedTempFile;

use super::Storage;
use crate::error::{Error, Result};

const FOLDER: &str = "workspaces";
const FORMAT: u8 = 1;

impl Storage {
    pub(crate) fn read_index(&self, prefix: &str) -> Option<Listing> {
        let bytes = std::fs::read(self.index_path(prefix)).ok()?;
        let mut input = Reader::new(bytes.strip_prefix(&[FORMAT])?);
        let entries = (0..input.varint().ok()?).map(|_| {
            let name = DocumentName::new(std::str::from_utf8(input.bytes().ok()?).ok()?).ok()?;
            WorkspaceEntry::decode(name, input.bytes().ok()?).ok()
        });
        Some(Listing {
            entries: entries.collect::<Option<_>>()?,
            cursor: input.bytes().unwrap_or_default().to_vec(),
            selection: None,
        })
    }

    pub(crate) fn write_index(
        &self,
        prefix: &str,
        entries: &[&WorkspaceEntry],
        cursor: &[u8],
    ) -> Result<()> {
        let mut out = Writer::new();
        out.byte(FORMAT);
        out.varint(entries.len() as u64);
        for entry in entries {
            out.bytes(entry.name().as_str().as_bytes());
            out.bytes(&entry.encode());
        }
        out.bytes(cursor);
        let (folder, path) = (self.folder.join(FOLDER), self.index_path(prefix));
        let write = || -> io::Result<()> {
            make_folder(&folder)?;
            let mut file = NamedTempFile::new_in(&folder)?;
            file.write_all(&out.into_vec())?;
            file.persist(&path)?;
            Ok(())
        };
        write().map_err(Error::io("write", &path))
    }

    fn index_path(&self, prefix: &str) -> PathBuf {
        let file = DocumentName::new(prefix)
            .map_or_else(|_empty| "all".to_owned(), |it| PurgeId::of(&it).to_string());
        self.folder.join(FOLDER).join(file)
    }
}
