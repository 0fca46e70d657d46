//! The catalog of a relay with its own store: [slots](super::slots) in a file, and an index without the fields in memory.
//!
//! ```text
//! first record = format (1) ‖ u64 epoch ‖ key (32) ‖ u64 head ‖ u64 horizon ‖ u64 has readers ‖ u64 webhook's number + 1
//!                ‖ 16 × (u64, u64) gaps
//! row          = str name ‖ varint number ‖ u64 digest ‖ varint state ‖ varint selection ‖ str fields
//! ```
//!
//! The file is synced before a number leaves this module. A damaged file is recreated with a new key, which invalidates all cursors.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound::{Excluded, Unbounded};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_net::clock;
use driftwood_store::Store;
use driftwood_store::catalog::{
    Header, Lookup, NUMBERS_PER_MS, PURGED_KEPT_MS, Page, Row, State, Ticket,
};
use driftwood_sync::{DocumentName, PurgeId};

use super::slots::{Medium, Slot, Slots};
use super::{Result, Table};

const FORMAT: u8 = 1;
const GAPS: usize = 16;

/// The most rows that one page examines while it holds the lock.
const EXAMINED_MAX: usize = 8_192;

/// The first record.
#[derive(Default)]
struct Preamble {
    epoch: u64,
    header: Header,
    webhook: Option<u64>,
    /// The numbers that the latest starts have skipped, without both ends. Only a process that a restored snapshot has undone can have
    /// assigned them.
    gaps: [(u64, u64); GAPS],
}

impl Preamble {
    fn encode(&self) -> Vec<u8> {
        let (mut out, header) = (Writer::new(), &self.header);
        out.byte(FORMAT);
        out.u64_le(self.epoch);
        out.raw(&header.key);
        let webhook = self.webhook.map_or(0, |it| it + 1);
        let numbers = [
            header.head,
            header.horizon,
            header.has_readers.into(),
            webhook,
        ];
        let gaps = self.gaps.into_iter().flat_map(<[u64; 2]>::from);
        numbers
            .into_iter()
            .chain(gaps)
            .for_each(|it| out.u64_le(it));
        out.into_vec()
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let (epoch, rest) = record.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let (key, rest) = rest.split_first_chunk()?;
        let mut numbers = rest.as_chunks().0.iter().map(|it| u64::from_le_bytes(*it));
        let header = Header {
            key: *key,
            head: numbers.next()?,
            horizon: numbers.next()?,
            has_readers: numbers.next()? != 0,
            checked_rules: None,
        };
        let (webhook, mut gaps) = (numbers.next()?.checked_sub(1), [(0, 0); GAPS]);
        for gap in &mut gaps {
            *gap = (numbers.next()?, numbers.next()?);
        }
        let epoch = u64::from_le_bytes(*epoch);
        Some(Self {
            epoch,
            header,
            webhook,
            gaps,
        })
    }

    fn next_number(&self) -> u64 {
        (clock::system().as_millis() * NUMBERS_PER_MS).max(self.header.head + 1)
    }
}

fn encode(row: &Row) -> Vec<u8> {
    let mut out = Writer::new();
    out.str(row.name.as_str());
    out.varint(row.number);
    out.u64_le(row.digest);
    out.varint(row.state as u64);
    out.varint(row.selection.into());
    out.str(row.fields.as_deref().unwrap_or_default());
    out.into_vec()
}

fn decode(record: &[u8]) -> Option<Row> {
    let mut input = Reader::new(record);
    Some(Row {
        name: DocumentName::new(input.str().ok()?).ok()?,
        number: input.varint().ok()?,
        digest: input.u64_le().ok()?,
        state: State::from_number(input.varint().ok()?.try_into().ok()?)?,
        selection: input.varint().ok()?.try_into().ok()?,
        fields: Some(input.str().ok()?)
            .filter(|it| !it.is_empty())
            .map(Into::into),
    })
}

/// A row without its name and fields.
#[derive(Clone, Copy)]
struct Entry {
    slot: Slot,
    number: u64,
    content: Content,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Content {
    digest: u64,
    selection: u32,
    state: State,
    has_fields: bool,
}

impl Content {
    fn of(row: &Row) -> Self {
        Self {
            digest: row.digest,
            selection: row.selection,
            state: row.state,
            has_fields: row.fields.is_some(),
        }
    }
}

#[derive(Default)]
struct Index {
    by_name: BTreeMap<DocumentName, Entry>,
    by_number: BTreeMap<u64, DocumentName>,
    purged: BTreeSet<u64>,
}

impl Index {
    fn insert(&mut self, slot: Slot, row: &Row) {
        self.remove(&row.name);
        let (number, content) = (row.number, Content::of(row));
        let entry = Entry {
            slot,
            number,
            content,
        };
        self.by_name.insert(row.name.clone(), entry);
        self.by_number.insert(number, row.name.clone());
        self.purged
            .extend((row.state == State::Purged).then_some(number));
    }

    fn remove(&mut self, name: &DocumentName) -> Option<Entry> {
        let entry = self.by_name.remove(name)?;
        self.by_number.remove(&entry.number);
        self.purged.remove(&entry.number);
        Some(entry)
    }
}

struct Inner {
    slots: Slots,
    preamble: Preamble,
    preamble_slot: Option<Slot>,
    index: Index,
    /// The number of purges since the start.
    purges: u64,
    /// Whether the rows were searched for documents that the store has lost.
    is_swept: bool,
}

impl Inner {
    /// Reads the file. One that is damaged, or has another format, is emptied.
    fn load(medium: Medium) -> io::Result<Self> {
        let (mut slots, mut index) = (Slots::new(medium), Index::default());
        let (mut first, mut outdated) = (None, Vec::new());
        let is_intact = slots.load(|slot, record| {
            if first.is_none() {
                first = Some((slot, Preamble::decode(record)?));
                return Some(());
            }
            // A crash during a row's move leaves it in two slots.
            let row = decode(record)?;
            match index.by_name.get(&row.name) {
                Some(other) if other.number > row.number => outdated.push(slot),
                other => {
                    outdated.extend(other.map(|it| it.slot));
                    index.insert(slot, &row);
                }
            }
            Some(())
        })?;
        if !is_intact {
            tracing::warn!(
                "the catalog is damaged; rebuilding it, so readers of changes start again"
            );
        }
        let (preamble_slot, preamble) = first.filter(|_| is_intact).unzip();
        if preamble.is_none() {
            slots.clear()?;
            (index, outdated) = Default::default();
        }
        outdated.into_iter().try_for_each(|it| slots.release(it))?;
        let mut preamble = preamble.unwrap_or_default();
        let highest = index.by_number.last_key_value().map_or(0, |it| *it.0);
        preamble.header.head = preamble.header.head.max(highest);
        Ok(Self {
            slots,
            preamble,
            preamble_slot,
            index,
            purges: 0,
            is_swept: false,
        })
    }

    fn save_preamble(&mut self) -> io::Result<()> {
        let record = self.preamble.encode();
        self.preamble_slot = Some(self.slots.write(self.preamble_slot, &record)?);
        self.slots.sync()
    }

    /// Returns a row. If its fields cannot be read, it has no selection, so that the caller builds them again.
    fn row(&mut self, name: &DocumentName) -> Option<Row> {
        let entry = self.index.by_name.get_mut(name)?;
        if entry.content.has_fields {
            let record = self.slots.read(entry.slot).ok();
            if let Some(row) = record.and_then(|it| decode(&it)) {
                return Some(row);
            }
            (entry.content.selection, entry.content.has_fields) = (0, false);
        }
        Some(Row {
            name: name.clone(),
            number: entry.number,
            digest: entry.content.digest,
            state: entry.content.state,
            selection: entry.content.selection,
            fields: None,
        })
    }

    fn write(&mut self, mut row: Row) -> io::Result<()> {
        row.number = self.preamble.next_number();
        let old = self.index.by_name.get(&row.name).map(|it| it.slot);
        let slot = self.slots.write(old, &encode(&row))?;
        self.index.insert(slot, &row);
        self.preamble.header.head = row.number;
        Ok(())
    }

    fn remove(&mut self, name: &DocumentName) -> io::Result<()> {
        if let Some(entry) = self.index.by_name.get(name) {
            self.slots.release(entry.slot)?;
        }
        self.index.remove(name);
        Ok(())
    }

    /// Keeps only the name of a purged document, and even that only if the catalog has a reader.
    fn purge(&mut self, name: DocumentName) -> io::Result<()> {
        if !self.preamble.header.has_readers && self.preamble.webhook.is_none() {
            return self.remove(&name);
        }
        let entry = self.index.by_name.get(&name);
        if entry.is_some_and(|it| it.content.state == State::Purged) {
            return Ok(());
        }
        self.write(Row {
            name,
            number: 0,
            digest: 0,
            state: State::Purged,
            selection: 0,
            fields: None,
        })
    }

    /// Drops the names of purged documents that are old, or that only the webhook needed.
    fn drop_purged(&mut self) -> io::Result<()> {
        let Preamble {
            header, webhook, ..
        } = &mut self.preamble;
        let mut limit = clock::system().as_millis().saturating_sub(PURGED_KEPT_MS) * NUMBERS_PER_MS;
        if !header.has_readers {
            limit = limit.max(webhook.unwrap_or(u64::MAX));
        }
        let numbers: Vec<u64> = self.index.purged.range(..=limit).copied().collect();
        let Some(&highest) = numbers.last() else {
            return Ok(());
        };
        header.horizon = header.horizon.max(highest);
        self.save_preamble()?;
        let names = numbers.iter().map(|it| self.index.by_number[it].clone());
        let names: Vec<_> = names.collect();
        names.iter().try_for_each(|it| self.remove(it))
    }
}

pub(crate) struct LocalTable(Mutex<Inner>);

impl LocalTable {
    /// Opens the catalog of a store with this epoch. It gets `new_key` if it is new, or belongs to another epoch.
    pub(crate) fn open(medium: Medium, epoch: u64, new_key: [u8; 32]) -> io::Result<Self> {
        let mut inner = Inner::load(medium)?;
        let preamble = &mut inner.preamble;
        if inner.preamble_slot.is_none() || preamble.epoch != epoch {
            (preamble.epoch, preamble.header.key) = (epoch, new_key);
            preamble.webhook = preamble.webhook.and(Some(0));
        }
        preamble.gaps.rotate_right(1);
        preamble.gaps[0] = (preamble.header.head, preamble.next_number());
        preamble.header.head = preamble.gaps[0].1;
        inner.save_preamble()?;
        Ok(Self(Mutex::new(inner)))
    }

    /// Purges a document from the catalog of a stopped relay.
    pub(crate) fn purge_in_folder(folder: &Path, id: PurgeId) -> Result<()> {
        if !Medium::exists(folder) {
            return Ok(());
        }
        Self(Mutex::new(Inner::load(Medium::in_folder(folder)?)?)).purge(&[id])
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table for LocalTable {
    fn is_shared(&self) -> bool {
        false
    }

    fn header(&self) -> Result<Header> {
        let mut inner = self.inner();
        inner.slots.sync()?;
        Ok(inner.preamble.header.clone())
    }

    fn has_lost(&self, number: u64) -> bool {
        let gaps = self.inner().preamble.gaps;
        gaps.iter().any(|it| it.0 < number && number < it.1)
    }

    fn look_up(&self, names: &[DocumentName]) -> Result<Vec<Lookup>> {
        let mut inner = self.inner();
        let lookups = names.iter().map(|name| {
            let row = inner.row(name);
            let ticket = Ticket {
                purges: inner.purges,
                head: row.as_ref().map_or(0, |it| it.number),
                stamp: 0,
            };
            let is_behind = false;
            Lookup {
                row,
                ticket,
                is_behind,
            }
        });
        Ok(lookups.collect())
    }

    /// Without room, a row that would grow is stored without fields. Each reader then builds them.
    fn put(&self, rows: &[(Row, Ticket)]) -> Result<Vec<DocumentName>> {
        let (mut inner, mut overtaken, mut has_room) = (self.inner(), Vec::new(), None);
        let mut result = Ok(());
        for (row, ticket) in rows {
            let (mut row, old) = (row.clone(), inner.index.by_name.get(&row.name).copied());
            if (ticket.purges, ticket.head) != (inner.purges, old.map_or(0, |it| it.number)) {
                overtaken.push(row.name);
                continue;
            }
            row.number = inner.preamble.header.head;
            if row.fields.is_some()
                && !*has_room.get_or_insert_with(|| inner.slots.has_room())
                && !old.is_some_and(|it| it.slot.fits(&encode(&row)))
            {
                (row.selection, row.fields) = (0, None);
            }
            if old.is_none_or(|it| it.content != Content::of(&row)) {
                // A new row that finds no space must not hold up an erasure.
                result = result.and(inner.write(row));
            }
        }
        Ok(result.map(|()| overtaken)?)
    }

    fn renumber(&self, name: &DocumentName) -> Result<()> {
        let mut inner = self.inner();
        Ok(inner.row(name).map_or(Ok(()), |it| inner.write(it))?)
    }

    fn after(&self, number: u64, prefix: &str, max: usize) -> Result<Page> {
        let mut inner = self.inner();
        inner.slots.sync()?;
        let (mut names, mut upto, mut is_last) = (Vec::new(), number, true);
        let following = inner.index.by_number.range((Excluded(number), Unbounded));
        for (examined, (&number, name)) in following.enumerate() {
            if names.len() == max || examined == EXAMINED_MAX {
                is_last = false;
                break;
            }
            names.extend(name.as_str().starts_with(prefix).then(|| name.clone()));
            upto = number;
        }
        if is_last {
            upto = upto.max(inner.preamble.header.head);
        }
        let rows = names.iter().filter_map(|it| inner.row(it)).collect();
        Ok(Page {
            rows,
            upto,
            is_last,
        })
    }

    /// O(documents), like the store's own purge.
    fn purge(&self, ids: &[PurgeId]) -> Result<()> {
        let (mut inner, ids) = (self.inner(), ids.iter().collect::<BTreeSet<_>>());
        inner.purges += 1;
        let names = inner.index.by_name.keys();
        let names = names.filter(|it| ids.contains(&PurgeId::of(it)));
        for name in names.cloned().collect::<Vec<_>>() {
            inner.purge(name)?;
        }
        Ok(inner.slots.sync()?)
    }

    /// A document without a purge record was lost to damage or a rollback. Its row returns when a client or peer uploads it.
    fn remove_missing(&self, store: &dyn Store, names: &[DocumentName]) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        let marked: BTreeSet<PurgeId> = store.marks()?.iter().map(|it| it.id).collect();
        let mut inner = self.inner();
        for name in names {
            if store
                .document(name)?
                .is_some_and(|it| !it.version.is_empty())
            {
                continue;
            }
            if marked.contains(&PurgeId::of(name)) {
                inner.purge(name.clone())?;
            } else if inner.index.by_name.contains_key(name) {
                // The row may have the highest number.
                inner.save_preamble()?;
                inner.remove(name)?;
            }
        }
        Ok(())
    }

    fn sweep(&self, store: &dyn Store) -> Result<Vec<DocumentName>> {
        let mut inner = self.inner();
        inner.drop_purged()?;
        if inner.is_swept {
            return Ok(Vec::new());
        }
        let entries = inner.index.by_name.iter();
        let entries = entries.filter(|it| it.1.content.state != State::Purged);
        let mut names: Vec<_> = entries.map(|it| it.0.clone()).collect();
        drop(inner);
        let stored = store.names("", usize::MAX)?;
        names.retain(|it| stored.binary_search(it).is_err());
        self.inner().is_swept = true;
        Ok(names)
    }

    fn add_reader(&self) -> Result<()> {
        let mut inner = self.inner();
        inner.preamble.header.has_readers = true;
        Ok(inner.save_preamble()?)
    }

    fn hold_webhook(&self, _: u64, _: Duration, delivered: u64) -> Result<Option<u64>> {
        let mut inner = self.inner();
        if inner.preamble.webhook < Some(delivered) {
            inner.preamble.webhook = Some(delivered);
            inner.save_preamble()?;
            inner.drop_purged()?;
        }
        Ok(inner.preamble.webhook)
    }
}
