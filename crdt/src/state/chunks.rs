//! Selects the large containers that a snapshot stores as separately encoded chunks, and loads such chunks.

use std::sync::Arc;

use super::chunk_cache::{KEYS_MAX, MapChunks};
use super::events::EventLog;
use super::export::Tabulated;
use super::{Container, ContainerId, DocState};
use crate::codec;
use crate::codec::{ChunkBody, FullDelta, LoadedChunk};
use crate::container::{Body, CellsView, ChangeKind, Chunk, EntriesView, LazyList, LazyText};
use crate::container::{CHUNK_MIN, MapValues, PayloadView, TableEntry, TextPatch};
use crate::model::{DotRun, Interval, Key, MergeError, Value, VersionVector};
use crate::replica::Delta;
use crate::sequence::Extent;
use crate::types::LwwMap;
use crate::util::KeyString;

/// Whether snapshots store large lists and maps as separate chunks. To reduce code size, WebAssembly builds do not write them.
const WRITES_ALL: bool = !cfg!(target_arch = "wasm32");

/// The parts of a snapshot: the container table, the content stored inline, and the separately encoded chunks.
type SnapshotParts<'a> = (Tabulated<PayloadView<'a>>, Vec<(u32, Arc<Chunk>)>);

impl DocState {
    /// Appends the encoding of the whole state. Large texts are written as separate, lazily decoded chunks. If
    /// `all_kinds` is set, so are large lists and maps. The format has no chunks beside removals.
    pub(crate) fn encode_chunked(&self, head: Delta, all_kinds: bool, out: &mut Vec<u8>) {
        let chunked = (head.removals.is_empty()).then(|| self.chunked(head.interval(), all_kinds));
        let Some(((table, bodies), chunks)) = chunked.flatten() else {
            return self.encode_with(head, out);
        };
        let rest = FullDelta {
            head: &head,
            table: &table,
            bodies,
        };
        codec::write_chunks(out, &chunks, rest.head);
        rest.encode_into(out);
    }

    /// Splits the state into inline content and separately encoded chunks, or returns `None` if no container is
    /// stored as chunks.
    fn chunked<'a>(&'a self, all: Interval<'a>, all_kinds: bool) -> Option<SnapshotParts<'a>> {
        let ids = || 0..self.containers.arena.len() as ContainerId;
        if !ids().any(|id| self.may_have_chunks(all_kinds, id)) {
            return None;
        }
        let (mut found, mut chunked) = (Vec::new(), Vec::new());
        for id in ids() {
            let chunks = self.chunks_if_any(id, all_kinds, all);
            if !chunks.is_empty() || self.get(id).body.payload(all).has(1) {
                found.push(id);
                chunked.push(chunks);
            }
        }
        let (table, numbers) = self.tabulate(&found);
        let (mut bodies, mut chunks) = (Vec::new(), Vec::new());
        for (number, at) in numbers {
            let payload = self.unchunked_payload(found[at], !chunked[at].is_empty(), all);
            bodies.extend(payload.map(|payload| (number, payload)));
            chunks.extend(chunked[at].drain(..).map(|chunk| (number, chunk)));
        }
        (!chunks.is_empty()).then_some(((table, bodies), chunks))
    }

    /// Like [`Self::has_chunks`], restricted to texts unless `all_kinds` is set.
    fn may_have_chunks(&self, all_kinds: bool, id: ContainerId) -> bool {
        (all_kinds || matches!(self.get(id).body, Body::Text(_))) && self.has_chunks(id)
    }

    /// Returns the chunks of a container.
    fn chunks_if_any(
        &self,
        id: ContainerId,
        all_kinds: bool,
        all: Interval<'_>,
    ) -> Vec<Arc<Chunk>> {
        if self.may_have_chunks(all_kinds, id) {
            self.chunks_of(id, all)
        } else {
            Vec::new()
        }
    }

    /// Returns the part of a container's payload that its chunks do not hold.
    fn unchunked_payload<'a>(
        &'a self,
        id: ContainerId,
        has_chunks: bool,
        all: Interval<'a>,
    ) -> Option<PayloadView<'a>> {
        let payload = match &self.get(id).body {
            body if !has_chunks => body.payload(all),
            Body::Map(map) => PayloadView::Map {
                values: EntriesView::Items(&[]),
                children: EntriesView::Stored(&map.children),
            },
            _ => return None,
        };
        payload.has(1).then_some(payload)
    }

    /// Whether a snapshot stores this container as separate chunks. It must be large and simple, and all its
    /// ancestors must be maps, because content inside a list or tree affects the visibility of elements.
    fn has_chunks(&self, id: ContainerId) -> bool {
        let container = self.get(id);
        // The live count rules out most containers without the cache miss of reading their bodies.
        if container.live < CHUNK_MIN.min(KEYS_MAX) {
            return false;
        }
        let is_large = match &container.body {
            Body::Text(text) => {
                text.extent().chars >= CHUNK_MIN
                    && (text.chunk().is_some() || text.marks.is_empty())
            }
            Body::List(list) => {
                WRITES_ALL
                    && list.len() >= CHUNK_MIN
                    && container.children.is_empty()
                    && (list.chunk().is_some() || list.is_plain())
            }
            Body::Map(map) => WRITES_ALL && MapChunks::has_some(&map.values),
            _ => false,
        };
        let in_maps = |container: &Container| {
            let segment = container.segment.as_ref();
            segment.is_none_or(|segment| matches!(segment.key, Key::Name(_)))
        };
        is_large && self.containers.ancestors(id).all(in_maps)
    }

    fn chunks_of(&self, id: ContainerId, all: Interval<'_>) -> Vec<Arc<Chunk>> {
        match &self.get(id).body {
            Body::Text(text) => {
                let known = text.chunk().cloned();
                let write = || codec::write_chunk(&text.chars, &text.revivals_for_chunk(all)?);
                self.chunk_of(id, known, write)
            }
            Body::List(list) if WRITES_ALL => {
                let known = list.chunk().cloned();
                let is_plain = || list.cells.contents().all(CellsView::are_values);
                let write = || codec::write_chunk(&list.cells, &[]);
                self.chunk_of(id, known, || is_plain().then(write).flatten())
            }
            Body::Map(map) if WRITES_ALL => {
                let renew = |chunks: &mut MapChunks| chunks.renew(&map.values, all.to);
                self.chunk_cache.of_map(id, renew)
            }
            _ => Vec::new(),
        }
    }

    /// Returns the encoded chunk of a text or list. Reuses the chunk that it was loaded from, or a cached one, if possible.
    fn chunk_of(
        &self,
        id: ContainerId,
        known: Option<Arc<Chunk>>,
        write: impl FnOnce() -> Option<Chunk>,
    ) -> Vec<Arc<Chunk>> {
        let chunk = known.or_else(|| self.chunk_cache.get(id));
        let chunk = chunk.or_else(|| {
            let chunk = Arc::new(write()?);
            self.chunk_cache.add(id, &chunk);
            Some(chunk)
        });
        chunk.into_iter().collect()
    }

    /// Loads chunks into texts, lists and maps that have no elements or values yet. `table` holds
    /// their paths.
    pub(crate) fn load_chunks(
        &mut self,
        table: &[TableEntry],
        chunks: Vec<LoadedChunk>,
        version: &VersionVector,
        events: &mut EventLog,
    ) -> Result<(), MergeError> {
        let mut settled = Vec::with_capacity(chunks.len());
        for LoadedChunk { container, chunked } in chunks {
            let mut steps = Vec::new();
            let mut number = container;
            while let Some(at) = number.checked_sub(1) {
                steps.push(&table[at as usize]);
                number = table[at as usize].parent;
            }
            let id = steps.iter().rfold(super::ROOT, |id, step| {
                (self.containers).ensure_segment(id, &step.segment, step.generation)
            });
            let (known, live) = match chunked {
                ChunkBody::Text(chunk, chars, known) => {
                    if !events.is_silent() {
                        let patch = TextPatch {
                            at: Extent::default(),
                            deleted: Extent::default(),
                            inserted: chars.as_str().to_owned(),
                        };
                        self.containers
                            .note(id, ChangeKind::Text(vec![patch]), events);
                    }
                    let text = LazyText::loaded(chunk, chars, codec::build_chunk);
                    let live = text.live_len();
                    *self.body_mut(id) = Body::Text(text);
                    (known, live)
                }
                ChunkBody::List(chunk, cells, known) => {
                    let list = LazyList::loaded(chunk, cells, codec::build_chunk);
                    let live = list.live_len();
                    *self.body_mut(id) = Body::List(list);
                    (known, live)
                }
                ChunkBody::Map(read) => {
                    self.take_values(id, read.map, MapChunks::loaded(read.chunks, version))
                }
            };
            settled.push((id, known));
            self.count(id, (live, 0), events);
        }
        if settled.is_empty() {
            return Ok(());
        }
        let twice = self.dot_index.insert_all(|settle| {
            for (id, known) in &settled {
                settle(known, *id);
            }
        });
        if let Some(dot) = twice {
            return Err(MergeError::DotConflict { dot });
        }
        let erased: Vec<DotRun> = self.erased_dots().runs().collect();
        self.drop_revivals_of(&erased, events);
        Ok(())
    }

    /// Loads the values of a map that has none yet. Returns their dots and their count.
    fn take_values(
        &mut self,
        id: ContainerId,
        values: LwwMap<KeyString, Value>,
        kept: MapChunks,
    ) -> (Vec<DotRun>, usize) {
        if WRITES_ALL {
            self.chunk_cache.of_map(id, |chunks| *chunks = kept);
        }
        let (runs, live) = (values.dot_runs(), values.live_len());
        if let Body::Map(map) = self.body_mut(id) {
            map.values = MapValues::Table(values);
        }
        (runs, live)
    }
}
