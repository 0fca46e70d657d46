//! The Driftwood adapter, which uses only the public API. An edit takes effect immediately, and a commit returns its
//! delta.

use super::{Open, Replica, Structure, wide};
use crate::measure::Cap;
use crate::op::{Add, BlockOp, ListOp, Patch, Put, Shown};
use driftwood_crdt::{Doc, Edit, Item, ReplicaId, VersionVector};
use std::hint::black_box;
use std::marker::PhantomData;

/// A simulated clock, which advances by a fixed step per edit.
const START_MS: u64 = 1_700_000_000_000;
const STEP_MS: u64 = 200;

/// Maps an operation to Driftwood's API.
pub trait Write {
    /// Applies the operation.
    fn write(&self, edit: &mut Edit<'_>);
    /// Reads the container that the operation changes.
    fn shown(doc: &Doc) -> Shown;
}

pub struct Driftwood<O> {
    doc: Doc,
    now_ms: u64,
    of: PhantomData<O>,
}

impl<O> Driftwood<O> {
    fn of(doc: Doc) -> Self {
        Self {
            doc,
            now_ms: START_MS,
            of: PhantomData,
        }
    }

    fn edit(&mut self) -> Edit<'_> {
        self.now_ms += STEP_MS;
        self.doc.edit(self.now_ms)
    }
}

impl<O: Write> Structure<O> for Driftwood<O> {
    fn apply(&mut self, op: &O) {
        // Do not encode a delta here. As for the other engines, encoding is measured only where an update is sent.
        op.write(&mut self.edit());
    }

    fn save(&mut self) -> Vec<u8> {
        self.doc.save()
    }

    fn read(&mut self) -> Shown {
        O::shown(&self.doc)
    }
}

impl<O: Write> Replica<O> for Driftwood<O> {
    fn apply_encoded(&mut self, op: &O) -> Vec<u8> {
        let mut edit = self.edit();
        op.write(&mut edit);
        edit.commit_encoded()
    }

    fn merge(&mut self, update: &[u8]) {
        // No change events are built, because the other engines run without subscribers too.
        let merged = self.doc.merge_without_events(update);
        merged.expect("the deltas are valid and in order");
    }

    fn merge_each_with_events(&mut self, updates: &[Vec<u8>], cap: &Cap) -> usize {
        cap.each(updates, |update| {
            let changes = self.doc.merge_encoded(update);
            black_box(changes.expect("the deltas are valid and in order"));
        })
    }

    fn commit(&mut self, ops: &[O], _: &Cap) -> Option<Vec<Vec<u8>>> {
        let mut edit = self.edit();
        ops.iter().for_each(|op| op.write(&mut edit));
        Some(vec![edit.commit_encoded()])
    }

    fn apply_offline(&mut self, ops: &[O], cap: &Cap) -> Option<Vec<Vec<u8>>> {
        let before = self.doc.version().clone();
        let done = self.apply_each(ops, cap) == ops.len();
        done.then(|| vec![self.doc.encode_since(&before)])
    }

    fn full(&mut self) -> Option<Vec<u8>> {
        Some(self.doc.encode_since(&VersionVector::new()))
    }

    fn apply_together(&mut self, ops: &[O], cap: &Cap) -> Option<usize> {
        let mut edit = self.edit();
        Some(cap.each(ops, |op| op.write(&mut edit)))
    }

    /// Garbage-collects all tombstones, then saves. Driftwood keeps no history or deleted content, only tombstones for
    /// a grace period. A replica that was offline for longer must supply the tombstones that its changes refer to.
    /// Loro's shallow snapshots have a similar limit: they cannot merge changes from before their start.
    fn save_without_history(&mut self) -> Option<Vec<u8>> {
        let mut doc = self.doc.clone();
        doc.collect_garbage(self.now_ms, 0, &[]);
        Some(doc.save())
    }
}

impl<O: Write> Open<O> for Driftwood<O> {
    fn new(id: u64) -> Self {
        Self::of(Doc::new(ReplicaId::new(wide(id))))
    }

    fn load(id: u64, saved: &[u8]) -> Self {
        let doc = Doc::load_own(ReplicaId::new(wide(id)), saved);
        Self::of(doc.expect("Driftwood can load its own saved document"))
    }
}

impl Write for Patch {
    fn write(&self, edit: &mut Edit<'_>) {
        let range = self.at..self.at + self.deleted;
        let mut text = edit.text("text");
        let written = match (self.deleted, self.inserted.as_str()) {
            (0, inserted) => text.insert(self.at, inserted),
            (_, "") => text.delete(range),
            (_, inserted) => text.replace(range, inserted),
        };
        written.expect("the patch is within the text's bounds");
    }

    fn shown(doc: &Doc) -> Shown {
        Shown::Text(doc.text("text").to_string())
    }
}

/// Reads an integer value.
fn number(item: &Item) -> i64 {
    item.as_int().expect("the benchmark writes only integers")
}

impl Write for Put {
    fn write(&self, edit: &mut Edit<'_>) {
        let written = edit.map("map").set(&self.key, self.value);
        written.expect("the key and value are valid");
    }

    fn shown(doc: &Doc) -> Shown {
        let entries = doc.map("map").entries();
        Shown::map(entries.into_iter().map(|(key, item)| (key, number(&item))))
    }
}

impl Write for ListOp {
    fn write(&self, edit: &mut Edit<'_>) {
        let mut list = edit.list("list");
        let written = match *self {
            Self::Insert(index, value) => list.insert(index, value),
            Self::Delete(index) => list.delete(index..index + 1),
        };
        written.expect("the index is within the list's bounds");
    }

    fn shown(doc: &Doc) -> Shown {
        Shown::list(doc.list("list").iter().map(|item| number(&item)))
    }
}

impl Write for BlockOp {
    fn write(&self, edit: &mut Edit<'_>) {
        let mut page = edit.list("page");
        let written = match self {
            Self::Insert(index, text) => page.insert_map(*index).and_then(|mut block| {
                block.set("level", Self::LEVEL)?;
                block.set("kind", Self::KIND)?;
                block.text("text").insert(0, text)
            }),
            Self::Type(index, at, letters) => page
                .map(*index)
                .and_then(|mut block| block.text("text").insert(*at, letters)),
            Self::Level(index, level) => page
                .map(*index)
                .and_then(|mut block| block.set("level", *level)),
        };
        written.expect("the index is within the block list's bounds");
    }

    fn shown(doc: &Doc) -> Shown {
        let page = doc.list("page");
        Shown::blocks((0..page.len()).map(|index| {
            let block = page.map(index);
            let level = block.get("level").expect("every block has a level");
            (number(&level), block.text_at("text").to_string())
        }))
    }
}

impl Write for Add {
    fn write(&self, edit: &mut Edit<'_>) {
        let written = edit.counter("counter").add(self.0);
        written.expect("the counter does not overflow");
    }

    fn shown(doc: &Doc) -> Shown {
        let value = i64::try_from(doc.counter("counter").value());
        Shown::counter(value.expect("the counter does not overflow"))
    }
}
