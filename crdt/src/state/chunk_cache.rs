//! Caches the snapshot chunks of large containers until they change.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use super::ContainerId;
use crate::codec;
use crate::container::{Chunk, MapChunk, MapValues};
use crate::model::{Interval, Value, VersionVector};
use crate::types::LwwMap;
use crate::util::KeyString;

/// The chunks of the last snapshot, by container.
#[derive(Default, Debug)]
pub(super) struct ChunkCache(Mutex<CachedChunks>);

#[derive(Clone, Default, Debug)]
struct CachedChunks {
    /// The cached encodings of texts and lists. Each of these containers is encoded as a single chunk.
    lone: Vec<(ContainerId, Arc<Chunk>)>,
    /// The most recently invalidated container. It has no cached chunk, so further writes to it can skip the invalidation.
    written: Option<ContainerId>,
    /// The chunks of maps. They detect changes by version, so they need no invalidation.
    maps: Vec<(ContainerId, MapChunks)>,
}

impl Clone for ChunkCache {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.with(|chunks| chunks.clone())))
    }
}

impl ChunkCache {
    fn with<T>(&self, call: impl FnOnce(&mut CachedChunks) -> T) -> T {
        // A panic cannot leave the cache inconsistent, so poisoning is ignored.
        call(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn get(&self, id: ContainerId) -> Option<Arc<Chunk>> {
        self.with(|kept| {
            let mut chunks = kept.lone.iter();
            let (_, chunk) = chunks.find(|(other, _)| *other == id)?;
            Some(chunk.clone())
        })
    }

    /// Caches the chunk of a container that has none.
    pub(super) fn add(&self, id: ContainerId, chunk: &Arc<Chunk>) {
        self.with(|kept| {
            kept.written = None;
            kept.lone.push((id, chunk.clone()));
        });
    }

    /// Gives mutable access to a map's chunks.
    pub(super) fn of_map<T>(&self, id: ContainerId, call: impl FnOnce(&mut MapChunks) -> T) -> T {
        self.with(|kept| {
            let place = kept.maps.iter().position(|(other, _)| *other == id);
            let place = place.unwrap_or_else(|| {
                kept.maps.push((id, MapChunks::default()));
                kept.maps.len() - 1
            });
            call(&mut kept.maps[place].1)
        })
    }

    /// Drops all chunks of a container that is being freed.
    pub(super) fn release(&mut self, id: ContainerId) {
        self.invalidate(id);
        self.with(|kept| kept.maps.retain(|(other, _)| *other != id));
    }

    /// Whether [`Self::invalidate`] has nothing to do.
    #[inline]
    pub(super) fn is_invalidated(&mut self, id: ContainerId) -> bool {
        let kept = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        kept.written == Some(id)
    }

    /// Drops the chunk of a text or list that is about to change.
    pub(super) fn invalidate(&mut self, id: ContainerId) {
        let kept = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if kept.written != Some(id) {
            kept.invalidate(id);
        }
    }
}

impl CachedChunks {
    #[inline(never)]
    fn invalidate(&mut self, id: ContainerId) {
        self.lone.retain(|(other, _)| *other != id);
        self.written = Some(id);
    }
}

/// The maximum number of keys per chunk. Small in debug builds, for test coverage.
pub(super) const KEYS_MAX: usize = if cfg!(debug_assertions) { 12 } else { 2_048 };

/// The chunks of a map, in key order.
#[derive(Clone, Default, Debug)]
pub(super) struct MapChunks {
    /// The version at which the chunks were encoded.
    version: VersionVector,
    chunks: Vec<MapChunk>,
}

impl MapChunks {
    /// Whether a map is large enough to be stored as chunks.
    pub(super) fn has_some(map: &MapValues) -> bool {
        map.len() > KEYS_MAX
    }

    /// Caches the chunks from which a map was loaded at `version`.
    pub(super) fn loaded(chunks: Vec<MapChunk>, version: &VersionVector) -> Self {
        let version = version.clone();
        Self { version, chunks }
    }

    /// Re-encodes the changed chunks and returns all of them. A chunk is unchanged if its key range
    /// has no new dot and the same number of values.
    pub(super) fn renew(
        &mut self,
        map: &LwwMap<KeyString, Value>,
        version: &VersionVector,
    ) -> Vec<Arc<Chunk>> {
        if self.version != *version {
            self.write_changed(map, version);
            self.version = version.clone();
        }
        self.chunks
            .iter()
            .map(|chunk| chunk.chunk.clone())
            .collect()
    }

    fn write_changed(&mut self, map: &LwwMap<KeyString, Value>, version: &VersionVector) {
        let before = std::mem::take(&mut self.chunks);
        if before.is_empty() {
            // No chunks are cached, so encode all keys. Searching for changed keys would needlessly build the map's dot index.
            return self.write(map, 0..map.len());
        }
        let mut is_new = vec![false; before.len()];
        let since = Interval {
            from: &self.version,
            to: version,
        };
        for key in map.written_in(since) {
            let after = before.partition_point(|chunk| chunk.first <= *key);
            is_new[after.saturating_sub(1)] = true;
        }
        let starts = before.iter().skip(1);
        let starts = starts.map(|chunk| map.count_before(&chunk.first));
        let mut ends: Vec<usize> = starts.collect();
        ends.push(map.len());
        // The range of changed keys that still have to be encoded. It grows until the next unchanged chunk.
        let mut open = 0..0;
        for ((chunk, is_new), end) in before.into_iter().zip(is_new).zip(&ends) {
            let keys = open.end..*end;
            let is_same = !is_new
                && keys.len() == chunk.keys
                && (chunk.values == chunk.keys
                    || map.entries_in(keys.clone()).count() == chunk.values);
            // Reuse an unchanged chunk. The exception is a chunk that follows just a few changed keys: it is re-encoded
            // together with those keys, so that they do not form a tiny chunk.
            if is_same && (open.is_empty() || open.len() >= KEYS_MAX / 4) {
                self.write(map, open);
                self.chunks.push(chunk);
                open = *end..*end;
            } else {
                open.end = *end;
            }
        }
        open.end = map.len();
        self.write(map, open);
    }

    /// Encodes a key range as chunks of similar size.
    fn write(&mut self, map: &LwwMap<KeyString, Value>, keys: Range<usize>) {
        let count = keys.len().div_ceil(KEYS_MAX);
        for number in 0..count {
            let at = |number: usize| keys.start + keys.len() * number / count;
            let keys = at(number)..at(number + 1);
            let entries: Vec<_> = map.entries_in(keys.clone()).collect();
            self.chunks
                .push(codec::write_map_chunk(keys.len(), &entries));
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::ReplicaId;
    use crate::primitives::Replicated;

    type Values = Replicated<LwwMap<KeyString, Value>>;

    const KEYS: usize = 20 * KEYS_MAX;

    fn set(map: &mut Values, key: usize) {
        map.edit(1, |map, change| {
            map.set(format!("{key:09}").into(), Value::Int(1), change);
        });
    }

    fn delete(map: &mut Values, key: usize) {
        map.edit(1, |map, change| {
            assert!(map.delete(format!("{key:09}").as_str(), change));
        });
    }

    /// Updates the cached chunks. Returns their total number and how many were encoded again.
    fn renewed(chunks: &mut MapChunks, map: &Values) -> (usize, usize) {
        let before: Vec<_> = chunks
            .chunks
            .iter()
            .map(|chunk| chunk.chunk.clone())
            .collect();
        let now = chunks.renew(map.store(), map.version());
        let is_new = |chunk: &&Arc<Chunk>| !before.iter().any(|other| Arc::ptr_eq(chunk, other));
        (now.len(), now.iter().filter(is_new).count())
    }

    #[test]
    fn only_changed_chunks_are_reencoded() {
        let mut map = Values::new(ReplicaId::new(1));
        (0..KEYS).for_each(|key| set(&mut map, 2 * key));
        let mut chunks = MapChunks::default();
        assert_eq!(renewed(&mut chunks, &map), (20, 20));
        assert_eq!(renewed(&mut chunks, &map), (20, 0));
        set(&mut map, KEYS);
        assert_eq!(
            renewed(&mut chunks, &map),
            (20, 1),
            "an existing key is overwritten"
        );
        delete(&mut map, KEYS);
        assert_eq!(renewed(&mut chunks, &map), (20, 1), "a key is deleted");
        delete(&mut map, 0);
        set(&mut map, 1);
        assert_eq!(
            renewed(&mut chunks, &map),
            (20, 1),
            "a key is replaced by another"
        );
        set(&mut map, 2 * KEYS);
        assert_eq!(
            renewed(&mut chunks, &map),
            (21, 2),
            "the last chunk overflows"
        );
        (0..KEYS / 2)
            .filter(|key| key % KEYS != 0 && 2 * key != KEYS)
            .for_each(|key| delete(&mut map, 2 * key));
        let (count, new) = renewed(&mut chunks, &map);
        assert!(count <= 12 && new <= 2, "{new} of {count}");
        assert!(chunks.chunks.iter().all(|chunk| chunk.keys <= KEYS_MAX));
    }
}
