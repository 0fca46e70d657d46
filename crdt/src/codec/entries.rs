//! Encodes keyed entries as columns of keys, replicas, sequence numbers, times and values.

use super::replica_table::{ReplicaTable, read_counter};
use super::size;
use crate::bytes::{Column, ColumnWriter, DecodeError, Reader, Writer};
use crate::causal::Sibling;
use crate::container::EntriesView;
use crate::limits::{self, Limit};
use crate::model::{Dot, ReplicaId, Timestamp};
use crate::types::MapItem;
use crate::util::{KeyPrefix, KeyString, key};

/// The minimum encoded size of an entry: two bytes for the key, and one each for sequence number, time and counter.
pub(super) const ENTRY_BYTES: usize = 5;

/// The minimum encoded size of a formatting mark: two bytes for the value, and one each for name, both anchors, level,
/// sequence number, time and counter.
pub(super) const MARK_BYTES: usize = 9;

/// The maximum prefix shared with the previous key. It bounds the memory that one input byte can allocate.
const SHARED_MAX: usize = 64;

const _: () = assert!(
    SHARED_MAX < 0x80,
    "the shared prefix length must fit in one byte"
);

/// The decoder's memory limit is charged one unit of weight per this many bytes copied from the previous key.
const SHARED_WEIGHT: usize = 24;

/// Writes a key as the length of the prefix shared with the previous key, followed by the suffix.
pub(super) fn write_key(out: &mut Writer, before: Option<&KeyString>, key: &KeyString) {
    let before = before.map_or(&[][..], |before| before.as_bytes());
    let shared = count_shared(before, key.as_bytes());
    out.weigh(shared / SHARED_WEIGHT);
    match key.as_bytes()[shared..] {
        // Fast path: sequentially numbered keys mostly differ only in the last byte.
        [last] => out.raw(&[shared as u8, 1, last]),
        ref rest => {
            out.varint(shared as u64);
            out.bytes(rest);
        }
    }
}

/// Returns the length of the common prefix, up to [`SHARED_MAX`].
fn count_shared(a: &[u8], b: &[u8]) -> usize {
    if let (Some(&a), Some(&b)) = (a.first_chunk(), b.first_chunk()) {
        let differ = u64::from_le_bytes(a) ^ u64::from_le_bytes(b);
        if differ != 0 {
            return differ.trailing_zeros() as usize / 8;
        }
    }
    let pairs = a.iter().zip(b).take(SHARED_MAX);
    pairs.take_while(|(a, b)| a == b).count()
}

pub(super) fn read_key(
    input: &mut Reader<'_>,
    before: Option<&KeyString>,
) -> Result<KeyString, DecodeError> {
    let (name, before) = (before, before.map_or(&[][..], |before| before.as_bytes()));
    let shared = input.varint()?;
    let most = before.len().min(SHARED_MAX);
    if shared > most as u64 {
        return Err(input.error("invalid key"));
    }
    let shared = shared as usize;
    input.weigh(shared / SHARED_WEIGHT)?;
    let rest = input.bytes()?;
    // The canonical encoding shares the longest possible prefix.
    if shared < most && rest.first() == Some(&before[shared]) {
        return Err(input.error("non-canonical key encoding"));
    }
    if shared + rest.len() > limits::KEY_BYTES_MAX {
        return Err(input.exceeds(Limit::KeyBytes));
    }
    if let Some(key) = name.and_then(|name| key::with_suffix(name, shared, rest)) {
        return Ok(key);
    }
    let (mut short, mut long) = ([0; SHARED_MAX], Vec::new());
    let key = short.get_mut(..shared + rest.len()).unwrap_or_else(|| {
        long.resize(shared + rest.len(), 0);
        &mut long
    });
    key[..shared].copy_from_slice(&before[..shared]);
    key[shared..].copy_from_slice(rest);
    let key = std::str::from_utf8(key).map_err(|_| input.error("text is not UTF-8"));
    key.map(KeyString::from)
}

/// Writes entries as columns. `key` writes a key given the previous one, and `value` writes to the value
/// columns. All columns are filled in one pass, because a large map's entries are scattered in memory.
pub(crate) fn write<K: KeyPrefix + Clone, V>(
    out: &mut Writer,
    columns: &mut ColumnWriter,
    entries: &EntriesView<'_, K, V>,
    (names, bytes_each): (&ReplicaTable, usize),
    mut key: impl FnMut(&mut Writer, Option<&K>, &K),
    value: impl Fn(&mut ColumnWriter, &V),
) {
    columns.at(Column::Counts).count(entries.len(), bytes_each);
    let mut before = None;
    entries.for_each(|entry| {
        let (last, stamp) = (before.replace(entry.key), entry.stamp);
        key(columns.at(Column::Keys), last, entry.key);
        names.write_replica(columns.at(Column::Replicas), entry.dot.replica);
        columns.step(Column::Seqs, 0, entry.dot.seq);
        columns.step(Column::Times, names.base.millis(), stamp.millis());
        columns
            .at(Column::Counters)
            .varint(u64::from(stamp.counter()));
        value(columns, entry.value);
    });
    columns.end_part(out);
}

/// Reads entries. `key` reads a key given the previous one, and `values` reads the value columns.
pub(crate) fn read<'a, K: Ord, V: Default>(
    input: &mut Reader<'a>,
    names: &ReplicaTable,
    bytes_each: usize,
    mut key: impl FnMut(&mut Reader<'a>, Option<&K>) -> Result<K, DecodeError>,
    values: impl FnOnce(&mut Reader<'a>, &mut [MapItem<K, V>]) -> Result<(), DecodeError>,
) -> Result<Vec<MapItem<K, V>>, DecodeError> {
    let count = read_count(input, bytes_each)?;
    if count == 0 {
        return Ok(Vec::new());
    }
    input.switch_to(Column::Keys);
    let mut items = input.each(count, bytes_each, |input, before: &[MapItem<K, V>]| {
        Ok(blank(
            key(input, before.last().map(|item| &item.key))?,
            names,
        ))
    })?;
    read_writes(input, names, &mut items)?;
    values(input, &mut items)?;
    check_order(input, &items)?;
    Ok(items)
}

/// Reads the number of entries, and charges them to the reader's budget.
#[cfg_attr(not(target_arch = "wasm32"), inline)]
pub(super) fn read_count(input: &mut Reader<'_>, bytes_each: usize) -> Result<usize, DecodeError> {
    input.switch_to(Column::Counts);
    let count = input.unweighed_count(usize::MAX, "too many entries", bytes_each)?;
    let weight = count * bytes_each;
    input.weigh_as(weight, size::of_entries(count, weight))?;
    Ok(count)
}

/// Returns an entry for [`read_writes`] to fill in. It has the first replica, because a delta with only one omits that column.
pub(super) fn blank<K, V: Default>(key: K, names: &ReplicaTable) -> MapItem<K, V> {
    let replica = names.replicas.first().copied();
    let sibling = Sibling {
        dot: Dot::new(replica.unwrap_or(ReplicaId::new(0)), 0),
        stamp: Timestamp::default(),
        value: V::default(),
    };
    MapItem { key, sibling }
}

/// Reads the dots and timestamps of `items`.
pub(super) fn read_writes<K, V>(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
    items: &mut [MapItem<K, V>],
) -> Result<(), DecodeError> {
    if names.replicas.len() != 1 {
        input.switch_to(Column::Replicas);
        for item in &mut *items {
            item.sibling.dot.replica = names.read_replica(input)?;
        }
    }
    let mut seqs = input.switch_to_deltas(Column::Seqs, 0);
    for item in &mut *items {
        item.sibling.dot.seq = seqs.read(input, 1, limits::SEQ_MAX, "seq out of range")?;
    }
    input.end_deltas(seqs);
    let mut times = input.switch_to_deltas(Column::Times, names.base.millis());
    for item in &mut *items {
        let millis = times.read(input, 0, Timestamp::MILLIS_MAX, "timestamp over 64 bits")?;
        item.sibling.stamp = Timestamp::new(millis, 0);
    }
    input.end_deltas(times);
    input.switch_to(Column::Counters);
    for item in items {
        item.sibling.stamp = Timestamp::new(item.sibling.stamp.millis(), read_counter(input)?);
    }
    Ok(())
}

fn check_order<K: Ord, V>(input: &Reader<'_>, items: &[MapItem<K, V>]) -> Result<(), DecodeError> {
    let mut siblings = 1;
    for pair in items.windows(2) {
        let [last, next] = pair else { continue };
        let order = last.key.cmp(&next.key);
        if order.then(last.sibling.dot.cmp(&next.sibling.dot)).is_ge() {
            return Err(input.error("entries out of order"));
        }
        siblings = if order.is_eq() { siblings + 1 } else { 1 };
        if siblings > limits::SIBLINGS_MAX {
            return Err(input.exceeds(Limit::Siblings));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        /// Covers keys that diverge inside a character, and lengths around the inline capacity. A key with a
        /// corrupted last byte must decode to exactly those bytes, or be rejected as invalid UTF-8.
        #[test]
        fn prefix_compressed_keys_round_trip(
            both in "[aéè]{0,11}", ends in ["[abéè]{0,4}", "[abéè]{0,4}"], last in any::<u8>(),
        ) {
            let [before, key] = ends.map(|end| KeyString::from(format!("{both}{end}").as_str()));
            let mut out = Writer::new();
            write_key(&mut out, Some(&before), &key);
            let mut bytes = out.into_vec();
            let read = |bytes: &[u8]| read_key(&mut Reader::new(bytes), Some(&before)).ok();
            prop_assert_eq!(read(&bytes), Some(key.clone()));
            // Corrupt the last byte only if the key's suffix has at least two bytes. The length of the prefix shared with the
            // previous key then stays the same.
            if bytes.len() > 3 {
                let mut expected = key.as_bytes().to_vec();
                for bytes in [&mut bytes, &mut expected] {
                    *bytes.last_mut().unwrap() = last;
                }
                prop_assert_eq!(read(&bytes), std::str::from_utf8(&expected).ok().map(KeyString::from));
            }
        }
    }
}
