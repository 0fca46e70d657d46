//! What containers were saved as, until they change.

use std::sync::{Arc, Mutex, PoisonError};

use super::map_pages::MapChunks;
use super::ContainerId;
use crate::container::Chunk;

/// Pages by container, as of the last time that the document was saved.
#[derive(Default, Debug)]
pub(super) struct ChunkCache(Mutex<CachedChunks>);

#[derive(Clone, Default, Debug)]
struct CachedChunks {
    /// Those of texts and lists, which have one each.
    lone: Vec<(ContainerId, Arc<Chunk>)>,
    /// The container that was written to last, of which there is none: mostly it is the next one too.
    written: Option<ContainerId>,
    /// Those of maps tell by themselves what changed.
    maps: Vec<(ContainerId, MapChunks)>,
}

impl Clone for ChunkCache {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.with(|chunks| chunks.clone())))
    }
}

impl ChunkCache {
    fn with<T>(&self, call: impl FnOnce(&mut CachedChunks) -> T) -> T {
        // Nothing here can be half done.
        call(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn get(&self, id: ContainerId) -> Option<Arc<Chunk>> {
        self.with(|kept| {
            let mut chunks = kept.lone.iter();
            let (_, chunk) = chunks.find(|(other, _)| *other == id)?;
            Some(chunk.clone())
        })
    }

    /// Remembers the page of a container of which none is here.
    pub(super) fn add(&self, id: ContainerId, chunk: &Arc<Chunk>) {
        self.with(|kept| {
            kept.written = None;
            kept.lone.push((id, chunk.clone()));
        });
    }

    /// Looks at the pages of a map, which may be none, and changes them.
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

    /// Forgets a container.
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

    /// Notes that a container may be changed now.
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
