//! The redb schema and its transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, PurgeId, PurgeRecord};
use redb::{
    Builder, Database, ReadableDatabase as _, ReadableTable as _, ReadableTableMetadata as _,
    TableDefinition, WriteTransaction,
};

use crate::base::error::StoreError;
use crate::base::files::open_to_sync;
use crate::base::seal::{seal, unseal};
use crate::checkpoint::StoredDelta;
use crate::store::Owner;

const NAMES: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("names");
const HEADS: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("heads");
const STATES: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("states");
const RECORDS: TableDefinition<'_, (u32, u64), &[u8]> = TableDefinition::new("records");
const OWNERS: TableDefinition<'_, (u32, u64), &[u8]> = TableDefinition::new("owners");
const MARKS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("marks");
/// The documents purged since the file was last rewritten.
const GONE: TableDefinition<'_, u32, ()> = TableDefinition::new("gone");

/// The size of redb's page cache, reduced from redb's default of a gigabyte.
const CACHE_BYTES: usize = 64 << 20;

/// The positions, sizes and version of a document's log.
#[derive(Debug, Clone, Default)]
pub(super) struct Head {
    pub(super) version: VersionVector,
    /// The number of the newest record; 0 if there is none.
    pub(super) last: u64,
    /// The number of the last record in the checkpoint; 0 if there is no checkpoint.
    pub(super) state: u64,
    pub(super) state_bytes: u64,
    /// The size of the records after the checkpoint.
    pub(super) bytes: u64,
    /// The number of the newest record that erases content; 0 if there is none.
    pub(super) erasing: u64,
}

/// A checkpoint, and the range of records that it replaces.
pub(super) struct Merged {
    pub(super) old: u64,
    pub(super) upto: u64,
    pub(super) state: StoredDelta,
}

impl Head {
    fn write(&self) -> Vec<u8> {
        let mut out = Writer::new();
        for number in [self.last, self.state, self.state_bytes, self.bytes] {
            out.varint(number);
        }
        self.version.write(&mut out);
        if self.erasing > self.state {
            out.varint(self.erasing);
        }
        out.into_vec()
    }

    fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(bytes);
        let head = Self {
            last: input.varint()?,
            state: input.varint()?,
            state_bytes: input.varint()?,
            bytes: input.varint()?,
            version: VersionVector::read(&mut input)?,
            erasing: match input.remaining() {
                0 => 0,
                _ => input.varint()?,
            },
        };
        input.finish()?;
        Ok(head)
    }
}

/// Builds the key bytes that are included in a value's checksum, so that a value stored under the wrong key is detected.
fn key(table: u8, document: u32, number: u64) -> [u8; 13] {
    let mut key = [table; 13];
    key[1..5].copy_from_slice(&document.to_be_bytes());
    key[5..].copy_from_slice(&number.to_be_bytes());
    key
}

fn write_piece(key: &[u8], piece: &StoredDelta) -> Vec<u8> {
    let mut out = Writer::new();
    piece.to.write(&mut out);
    out.raw(&piece.bytes);
    seal(key, &out.into_vec())
}

fn read_piece(key: &[u8], value: &[u8]) -> Result<StoredDelta, &'static str> {
    let body = unseal(key, value).map_err(|_| "a record's checksum does not match")?;
    let mut input = Reader::new(body);
    let read = |input: &mut Reader<'_>| -> Result<StoredDelta, DecodeError> {
        Ok(StoredDelta {
            to: VersionVector::read(input)?,
            bytes: input.raw(input.remaining())?.into(),
        })
    };
    read(&mut input).map_err(|_| "a record's header does not decode")
}

/// Converts a redb error.
fn engine(error: impl Into<redb::Error>) -> StoreError {
    match error.into() {
        redb::Error::Io(error) => StoreError::Io(error),
        other => StoreError::Engine(other.to_string()),
    }
}

/// Copies a table to another database.
fn copy<K: redb::Key + 'static>(
    from: &redb::ReadTransaction,
    to: &WriteTransaction,
    table: TableDefinition<'_, K, &'static [u8]>,
) -> Result<(), StoreError> {
    let from = from.open_table(table).map_err(engine)?;
    let mut to = to.open_table(table).map_err(engine)?;
    for pair in from.iter().map_err(engine)? {
        let (key, value) = pair.map_err(engine)?;
        to.insert(key.value(), value.value()).map_err(engine)?;
    }
    Ok(())
}

/// The open database.
pub(super) struct Tables {
    database: Database,
}

impl Tables {
    pub(super) fn open(path: &Path) -> Result<Self, StoreError> {
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES);
        if !path.exists() {
            // Create the file under a temporary name. A power loss during creation leaves a database that cannot be
            // opened.
            let new = path.with_extension("new");
            let _ = std::fs::remove_file(&new);
            drop(Self::of(builder.create(&new).map_err(engine)?)?);
            open_to_sync(&new)?.sync_all()?;
            std::fs::rename(&new, path)?;
        }
        Self::of(builder.create(path).map_err(engine)?)
    }

    /// Copies the database to a new file and replaces the old one, which drops deleted data from free pages. The
    /// caller must block writes. O(store).
    pub(super) fn rewrite(&self, path: &Path) -> Result<Self, StoreError> {
        let new = path.with_extension("new");
        let _ = std::fs::remove_file(&new);
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES);
        let tables = Self::of(builder.create(&new).map_err(engine)?)?;
        let view = self.database.begin_read().map_err(engine)?;
        let change = tables.database.begin_write().map_err(engine)?;
        copy(&view, &change, NAMES)?;
        copy(&view, &change, HEADS)?;
        copy(&view, &change, STATES)?;
        copy(&view, &change, RECORDS)?;
        copy(&view, &change, OWNERS)?;
        copy(&view, &change, MARKS)?;
        change.commit().map_err(engine)?;
        open_to_sync(&new)?.sync_all()?;
        std::fs::rename(&new, path)?;
        let folder = path.parent().unwrap_or(Path::new("."));
        crate::base::files::sync_folder(folder)?;
        Ok(tables)
    }

    /// Whether a document has been purged since the file was last rewritten.
    pub(super) fn needs_rewrite(&self) -> Result<bool, StoreError> {
        let view = self.database.begin_read().map_err(engine)?;
        let gone = view.open_table(GONE).map_err(engine)?;
        Ok(!gone.is_empty().map_err(engine)?)
    }

    /// Returns all valid purge records. Corrupt ones are skipped; other relays send them again.
    pub(super) fn marks(&self) -> Result<BTreeMap<PurgeId, PurgeRecord>, StoreError> {
        let view = self.database.begin_read().map_err(engine)?;
        let mut marks = BTreeMap::new();
        let table = view.open_table(MARKS).map_err(engine)?;
        for pair in table.iter().map_err(engine)? {
            let (id, value) = pair.map_err(engine)?;
            let mark = unseal(id.value(), value.value()).ok();
            if let Some(mark) = mark.and_then(|mark| PurgeRecord::decode(mark).ok()) {
                marks.insert(mark.id, mark);
            } else {
                tracing::error!("dropped a damaged purge record");
            }
        }
        Ok(marks)
    }

    pub(super) fn of(database: Database) -> Result<Self, StoreError> {
        let change = database.begin_write().map_err(engine)?;
        change.open_table(NAMES).map_err(engine)?;
        change.open_table(HEADS).map_err(engine)?;
        change.open_table(STATES).map_err(engine)?;
        change.open_table(RECORDS).map_err(engine)?;
        change.open_table(OWNERS).map_err(engine)?;
        change.open_table(MARKS).map_err(engine)?;
        change.open_table(GONE).map_err(engine)?;
        change.commit().map_err(engine)?;
        Ok(Self { database })
    }

    /// Returns each document's number, name and metadata (`Head`). The metadata is `None` if it is corrupt.
    pub(super) fn documents(&self) -> Result<Vec<(u32, DocumentName, Option<Head>)>, StoreError> {
        let view = self.database.begin_read().map_err(engine)?;
        let heads = view.open_table(HEADS).map_err(engine)?;
        let mut documents = Vec::new();
        for pair in view
            .open_table(NAMES)
            .map_err(engine)?
            .iter()
            .map_err(engine)?
        {
            let (number, name) = pair.map_err(engine)?;
            let number = number.value();
            let name = unseal(&key(0, number, 0), name.value()).ok();
            let name = name.and_then(|name| std::str::from_utf8(name).ok());
            let Some(name) = name.and_then(|name| DocumentName::new(name).ok()) else {
                tracing::error!(number, "document name is damaged; skipping its log");
                continue;
            };
            let head = heads.get(number).map_err(engine)?;
            let head = head.and_then(|value| {
                let body = unseal(&key(1, number, 0), value.value()).ok()?;
                Head::read(body).ok()
            });
            documents.push((number, name, head));
        }
        Ok(documents)
    }

    pub(super) fn owners(
        &self,
        names: &BTreeMap<u32, DocumentName>,
    ) -> Result<BTreeSet<Owner>, StoreError> {
        let view = self.database.begin_read().map_err(engine)?;
        let mut owners = BTreeSet::new();
        for pair in view
            .open_table(OWNERS)
            .map_err(engine)?
            .iter()
            .map_err(engine)?
        {
            let (at, value) = pair.map_err(engine)?;
            let (document, replica) = at.value();
            let principal = unseal(&key(4, document, replica), value.value()).ok();
            let principal = principal.and_then(|it| std::str::from_utf8(it).ok());
            let (Some(principal), Some(name)) = (principal, names.get(&document)) else {
                // Without this corrupt record, the replica ID has no owner. It will be bound to the next user who
                // writes under it.
                tracing::warn!("dropped a damaged replica ownership record");
                continue;
            };
            owners.insert(Owner {
                document: name.clone(),
                replica: ReplicaId::new(replica),
                principal: principal.into(),
            });
        }
        Ok(owners)
    }

    /// Returns a document's checkpoint, if any, and the records after it up to `last`. The inner error means
    /// corruption.
    #[allow(clippy::type_complexity)]
    pub(super) fn pieces(
        &self,
        document: u32,
        last: u64,
    ) -> Result<Result<Vec<StoredDelta>, &'static str>, StoreError> {
        let view = self.database.begin_read().map_err(engine)?;
        let mut pieces = Vec::new();
        let states = view.open_table(STATES).map_err(engine)?;
        let mut at = 0;
        if let Some(value) = states.get(document).map_err(engine)? {
            let Some((upto, value)) = value.value().split_first_chunk() else {
                return Ok(Err("a checkpoint is damaged"));
            };
            at = u64::from_be_bytes(*upto);
            match read_piece(&key(2, document, at), value) {
                Ok(piece) => pieces.push(piece),
                Err(reason) => return Ok(Err(reason)),
            }
        }
        let records = view.open_table(RECORDS).map_err(engine)?;
        let first = at + 1;
        // A checkpoint written after the caller read `last` may cover records beyond `last`.
        let last = last.max(at);
        for pair in (records.range((document, first)..=(document, last))).map_err(engine)? {
            let (place, value) = pair.map_err(engine)?;
            at += 1;
            if place.value().1 != at {
                return Ok(Err("a record is missing"));
            }
            match read_piece(&key(3, document, at), value.value()) {
                Ok(piece) => pieces.push(piece),
                Err(reason) => return Ok(Err(reason)),
            }
        }
        Ok(if at == last {
            Ok(pieces)
        } else {
            Err("a record is missing")
        })
    }

    pub(super) fn change(&self) -> Result<Transaction, StoreError> {
        Ok(Transaction(self.database.begin_write().map_err(engine)?))
    }
}

/// A write transaction. It is durable once committed.
pub(super) struct Transaction(WriteTransaction);

impl Transaction {
    pub(super) fn document(
        &mut self,
        document: u32,
        name: &DocumentName,
        head: &Head,
    ) -> Result<(), StoreError> {
        let mut names = self.0.open_table(NAMES).map_err(engine)?;
        if names.get(document).map_err(engine)?.is_none() {
            let value = seal(&key(0, document, 0), name.as_str().as_bytes());
            names.insert(document, &value[..]).map_err(engine)?;
        }
        let mut heads = self.0.open_table(HEADS).map_err(engine)?;
        let value = seal(&key(1, document, 0), &head.write());
        heads.insert(document, &value[..]).map_err(engine)?;
        Ok(())
    }

    pub(super) fn record(
        &mut self,
        document: u32,
        at: u64,
        piece: &StoredDelta,
    ) -> Result<(), StoreError> {
        let mut records = self.0.open_table(RECORDS).map_err(engine)?;
        let value = write_piece(&key(3, document, at), piece);
        records.insert((document, at), &value[..]).map_err(engine)?;
        Ok(())
    }

    /// Stores a checkpoint and deletes the records that it replaces.
    pub(super) fn state(&mut self, document: u32, merged: &Merged) -> Result<(), StoreError> {
        let mut states = self.0.open_table(STATES).map_err(engine)?;
        let mut value = merged.upto.to_be_bytes().to_vec();
        value.extend(write_piece(&key(2, document, merged.upto), &merged.state));
        states.insert(document, &value[..]).map_err(engine)?;
        let mut records = self.0.open_table(RECORDS).map_err(engine)?;
        let replaced = (document, merged.old)..=(document, merged.upto);
        records.retain_in(replaced, |_, _| false).map_err(engine)?;
        Ok(())
    }

    pub(super) fn owner(&mut self, document: u32, owner: &Owner) -> Result<(), StoreError> {
        let mut owners = self.0.open_table(OWNERS).map_err(engine)?;
        let replica = owner.replica.get();
        let value = seal(&key(4, document, replica), owner.principal.as_bytes());
        owners
            .insert((document, replica), &value[..])
            .map_err(engine)?;
        Ok(())
    }

    pub(super) fn mark(&mut self, mark: &PurgeRecord) -> Result<(), StoreError> {
        let mut marks = self.0.open_table(MARKS).map_err(engine)?;
        let value = seal(&mark.id.0, &mark.encode());
        marks.insert(&mark.id.0[..], &value[..]).map_err(engine)?;
        Ok(())
    }

    /// Deletes a document from every table, and marks the file for a rewrite.
    pub(super) fn purge(&mut self, document: u32) -> Result<(), StoreError> {
        let mut names = self.0.open_table(NAMES).map_err(engine)?;
        names.remove(document).map_err(engine)?;
        let mut heads = self.0.open_table(HEADS).map_err(engine)?;
        heads.remove(document).map_err(engine)?;
        let mut states = self.0.open_table(STATES).map_err(engine)?;
        states.remove(document).map_err(engine)?;
        let all = (document, 0)..=(document, u64::MAX);
        let mut records = self.0.open_table(RECORDS).map_err(engine)?;
        (records.retain_in(all.clone(), |_, _| false)).map_err(engine)?;
        let mut owners = self.0.open_table(OWNERS).map_err(engine)?;
        owners.retain_in(all, |_, _| false).map_err(engine)?;
        let mut gone = self.0.open_table(GONE).map_err(engine)?;
        gone.insert(document, ()).map_err(engine)?;
        Ok(())
    }

    pub(super) fn commit(self) -> Result<(), StoreError> {
        self.0.commit().map_err(engine)
    }
}
