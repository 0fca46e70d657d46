//! Decodes the plain values of small maps into packed records.
//!
//! Maps with the same keys have the same bytes in the column of keys. Those bytes are decoded once, into a layout, and
//! afterwards only compared. The decoder accepts the same input as [`entries::read`], and charges the same weight.

use std::sync::Arc;

use super::entries::{self, ENTRY_BYTES};

use super::replica_table::ReplicaTable;
use super::value;
use crate::bytes::{Column, DecodeError, Reader};
use crate::container::MapRecord;
use crate::model::Value;
use crate::types::{Layout, RECORD_KEYS_MAX, Record, Unpacked};
use crate::util::KeyString;

/// A map with fewer keys is smaller unpacked. Lower in debug builds, so that small tests have records.
const KEYS_MIN: usize = if cfg!(debug_assertions) { 2 } else { 4 };
/// The number of layouts that one delta can have. Maps with other keys are not packed.
const LAYOUTS_MAX: usize = 1_024;
/// The greatest encoded length of a default value. A default stays in memory while any record has the layout.
const DEFAULT_BYTES_MAX: usize = 32;
const _: () = assert!(RECORD_KEYS_MAX < 0x80, "the count must fit in one byte");

/// One set of keys that the delta has listed.
struct KeySet<'a> {
    /// The encoded keys, and their charge against the reader's budget.
    bytes: &'a [u8],
    weight: usize,
    /// The last order of the fields by dot; see [`Record::pack`]. It has one index for each key.
    order: Vec<u8>,
    layout: Layout<KeyString, Value>,
    /// The type code and the encoded content of each key's default. It is empty until the first record is read.
    defaults: Vec<Option<(u8, &'a [u8])>>,
}

/// Reads the records of one delta with shared columns.
#[derive(Default)]
pub(super) struct RecordReader<'a> {
    /// Sorted by the number of keys, then by their bytes.
    sets: Vec<KeySet<'a>>,
    /// The current record's entries.
    items: Vec<Unpacked<Value>>,
}

impl<'a> RecordReader<'a> {
    /// Reads the plain values of a map. Returns `None`, and consumes nothing, unless they form a record.
    pub(super) fn read(
        &mut self,
        input: &mut Reader<'a>,
        names: &ReplicaTable,
    ) -> Result<Option<MapRecord>, DecodeError> {
        let Some(at) = self.find_keys(input) else {
            return Ok(None);
        };
        let (set, items) = (&mut self.sets[at], &mut self.items);
        let count = entries::read_count(input, ENTRY_BYTES)?;
        input.switch_to(Column::Keys);
        input.raw(set.bytes.len())?;
        input.weigh(set.weight)?;
        items.resize_with(count, || entries::blank((), names));
        entries::read_writes(input, names, items)?;
        set.read_values(input, items)?;
        Ok(Some(Record::pack(&set.layout, items, &mut set.order)))
    }

    /// Returns the index in `sets` of the next map's keys, and adds them if they are new.
    fn find_keys(&mut self, input: &mut Reader<'a>) -> Option<usize> {
        input.switch_to(Column::Counts);
        let count = usize::from(*input.unread().first()?);
        if !(KEYS_MIN..=RECORD_KEYS_MAX).contains(&count) {
            return None;
        }
        input.switch_to(Column::Keys);
        let keys = input.unread();
        // Of two encodings with the same number of keys, neither is a prefix of the other. The bytes that follow the keys
        // therefore do not affect the order.
        let found = self.sets.binary_search_by(|set| {
            let next = keys.get(..set.bytes.len()).unwrap_or(keys);
            (set.order.len(), set.bytes).cmp(&(count, next))
        });
        match found {
            Ok(at) => Some(at),
            Err(_) if self.sets.len() == LAYOUTS_MAX => None,
            Err(at) => {
                self.sets.insert(at, KeySet::read(keys, count)?);
                Some(at)
            }
        }
    }
}

impl<'a> KeySet<'a> {
    /// Decodes `count` keys from the start of `bytes`. Returns `None` if they are invalid, or if one has concurrent values.
    fn read(bytes: &'a [u8], count: usize) -> Option<Self> {
        let mut input = Reader::new(bytes);
        let mut keys: Vec<(KeyString, Value)> = Vec::with_capacity(count);
        let mut order = Vec::with_capacity(count);
        for at in 0..count as u8 {
            let last = keys.last().map(|(key, _)| key);
            let key = entries::read_key(&mut input, last).ok()?;
            if last >= Some(&key) {
                return None;
            }
            keys.push((key, Value::Null));
            order.push(at);
        }
        Some(Self {
            bytes: &bytes[..input.offset()],
            weight: input.weight(),
            order,
            layout: Arc::new(keys),
            defaults: Vec::new(),
        })
    }

    /// Reads the values of `items`, and skips those that equal their default. The first record supplies the defaults.
    fn read_values(
        &mut self,
        input: &mut Reader<'a>,
        items: &mut [Unpacked<Value>],
    ) -> Result<(), DecodeError> {
        input.switch_to(Column::Codes);
        let codes = input.raw(items.len())?;
        input.switch_to(Column::Contents);
        for (at, (&code, item)) in codes.iter().zip(items).enumerate() {
            let rest = input.unread();
            // A value's content ends itself, so a matching prefix is the whole value.
            if let Some(&Some((default, content))) = self.defaults.get(at)
                && default == code
                && content.len() <= rest.len()
                && content.iter().zip(rest).all(|(a, b)| a == b)
            {
                input.raw(content.len())?;
                continue;
            }
            let value = value::read_sized(input, code)?;
            if at == self.defaults.len() {
                let content = &rest[..rest.len() - input.remaining()];
                let is_small = content.len() <= DEFAULT_BYTES_MAX
                    && !matches!(value, Value::List(_) | Value::Map(_));
                let layout = Arc::get_mut(&mut self.layout).filter(|_| is_small);
                self.defaults
                    .push(layout.is_some().then_some((code, content)));
                if let Some(layout) = layout {
                    layout[at].1 = value;
                    continue;
                }
            }
            item.sibling.value = Some(value);
        }
        Ok(())
    }
}
