//! Snapshot chunks for large maps. Each holds a range of keys, so a save re-encodes only the
//! changed ranges.

use std::sync::Arc;

use super::replica_table::ReplicaTable;
use super::size::SizeLimit;
use super::{compression, payload};
use crate::bytes::{ColumnWriter, DecodeError, Reader, Writer};
use crate::causal::Sibling;
use crate::container::{Chunk, EntriesView, MapChunk};
use crate::model::{Minute, ReplicaId, Timestamp, Value, VersionVector};
use crate::types::{EntryRef, LwwMap, MapItem};
use crate::util::ordered::BTreeMap;
use crate::util::{KeyString, ordered};

/// The first byte of an uncompressed chunk.
const CHUNK: u8 = 0;

/// Encodes a non-empty range of keys as a chunk.
pub(crate) fn write_map_chunk(keys: usize, entries: &[EntryRef<'_, KeyString, Value>]) -> MapChunk {
    let (first, values) = (entries[0].key.clone(), entries.len());
    let mut replicas: Vec<ReplicaId> = entries.iter().map(|entry| entry.dot.replica).collect();
    // Adjacent entries mostly have the same author, so deduplicating first leaves little to sort.
    replicas.dedup();
    ordered::sort(&mut replicas);
    replicas.dedup();
    replicas.shrink_to_fit();
    let base = entries.iter().map(|entry| entry.stamp).min();
    let base = base.map_or_default(Minute::from);
    let names = ReplicaTable { replicas, base };
    let mut out = Writer::new();
    out.byte(CHUNK);
    out.varint(base.get().into());
    let all = EntriesView::Listed(entries);
    payload::write_values(&mut out, &mut ColumnWriter::default(), &all, &names);
    out.weigh(names.replicas.len());
    let weight = out.weight();
    let chunk = Chunk::of(names.replicas, out.into_vec(), weight);
    MapChunk {
        first,
        keys,
        values,
        chunk: Arc::new(chunk),
    }
}

/// A map that is being assembled from its chunks.
#[derive(Default)]
pub(crate) struct LoadedMap {
    pub(crate) chunks: Vec<MapChunk>,
    pub(crate) map: LwwMap<KeyString, Value>,
    last_key: Option<KeyString>,
    /// The greatest timestamp of each replica.
    stamps: BTreeMap<ReplicaId, Timestamp>,
}

impl LoadedMap {
    /// Reads the next chunk. Returns the memory that it needs on top of the decoder's limit per compressed byte (see
    /// [`Chunk::excess`]), and whether `version` covers its dots.
    pub(crate) fn read(
        &mut self,
        replicas: Vec<ReplicaId>,
        bytes: &[u8],
        version: &VersionVector,
        limit: &mut SizeLimit,
    ) -> Result<(usize, bool), DecodeError> {
        let (chunk, values) = read(replicas, bytes, limit)?;
        if self.last_key.as_ref() >= Some(&chunk.first) {
            return Err(Reader::new(bytes).error("entries out of order"));
        }
        self.last_key = values.last().map(|item| item.key.clone());
        let mut all_inside = true;
        for of_one in values.chunk_by(|a, b| a.sibling.dot.replica == b.sibling.dot.replica) {
            let Sibling { dot, stamp, .. } = of_one[0].sibling;
            let siblings = of_one.iter().map(|item| &item.sibling);
            let (seq, stamp) = siblings.fold((dot.seq, stamp), |(seq, stamp), next| {
                (seq.max(next.dot.seq), stamp.max(next.stamp))
            });
            all_inside &= seq <= version.get(dot.replica);
            let greatest = self.stamps.entry(dot.replica).or_default();
            *greatest = stamp.max(*greatest);
        }
        self.map.append(values);
        let excess = chunk.chunk.excess();
        self.chunks.push(chunk);
        Ok((excess, all_inside))
    }

    /// Returns the greatest timestamp of a replica.
    pub(super) fn max_stamp(&self, of: ReplicaId) -> Option<Timestamp> {
        self.stamps.get(&of).copied()
    }
}

/// Decodes a chunk and its entries.
fn read(
    replicas: Vec<ReplicaId>,
    bytes: &[u8],
    limit: &mut SizeLimit,
) -> Result<(MapChunk, Vec<MapItem<KeyString, Value>>), DecodeError> {
    let (plain, limits) = limit.open(bytes)?;
    let mut input = Reader::within(&plain, limits);
    input.weigh(replicas.len())?;
    if input.byte()? != CHUNK {
        return Err(input.error("unknown format"));
    }
    let base = u32::try_from(input.varint()?);
    let base = base.map_err(|_| input.error("minute over 32 bits"))?;
    let base = Minute::new(base);
    let names = ReplicaTable { replicas, base };
    let values = payload::read_values_of(&mut input, &names)?;
    input.finish()?;
    let first = values.first().map(|item| item.key.clone());
    let first = first.ok_or_else(|| input.error("no values"))?;
    let cost = compression::cost(plain.len(), input.weight());
    limit.close(&input, 0);
    let chunk = Chunk::new(names.replicas, bytes.to_vec(), cost);
    let chunk = MapChunk {
        first,
        keys: values.chunk_by(|a, b| a.key == b.key).count(),
        values: values.len(),
        chunk: Arc::new(chunk),
    };
    Ok((chunk, values))
}
