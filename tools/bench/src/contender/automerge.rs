//! The automerge adapter. Saved documents are compressed with DEFLATE. All replicas start from the same initial change
//! that creates the container, because containers created concurrently would be distinct.

use super::{Open, Replica, Structure};
use crate::measure::Cap;
use crate::op::{Add, BlockOp, ListOp, Patch, Put, Shown};
use automerge::transaction::Transactable;
use automerge::{
    ActorId, AutoCommit, ObjId, ObjType, ROOT, ReadDoc, ScalarValue, ScalarValueRef, ValueRef,
};
use std::marker::PhantomData;

const OWN: &str = "the engine can decode its own output";
const FITS: &str = "the edit is valid for the document";

/// Maps an operation to automerge's API.
pub trait Write {
    fn create(doc: &mut AutoCommit);
    fn find(doc: &AutoCommit) -> ObjId;
    fn write(&self, doc: &mut AutoCommit, at: &ObjId);
    fn shown(doc: &AutoCommit, at: &ObjId) -> Shown;
}

pub struct Automerge<O> {
    doc: AutoCommit,
    at: ObjId,
    of: PhantomData<O>,
}

impl<O: Write> Automerge<O> {
    fn of(mut doc: AutoCommit, id: u64) -> Self {
        doc.set_actor(actor(id));
        let at = O::find(&doc);
        Self {
            doc,
            at,
            of: PhantomData,
        }
    }
}

/// Returns a 16-byte actor ID, the size of automerge's random ones.
fn actor(id: u64) -> ActorId {
    let low = id.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ActorId::from(((u128::from(id) << 64) | u128::from(low)).to_be_bytes())
}

impl<O: Write> Structure<O> for Automerge<O> {
    fn apply(&mut self, op: &O) {
        op.write(&mut self.doc, &self.at);
        self.doc.commit();
    }

    fn save(&mut self) -> Vec<u8> {
        self.doc.save()
    }

    fn read(&mut self) -> Shown {
        O::shown(&self.doc, &self.at)
    }
}

impl<O: Write> Replica<O> for Automerge<O> {
    fn apply_encoded(&mut self, op: &O) -> Vec<u8> {
        self.apply(op);
        let change = self.doc.get_last_local_change();
        change.map_or_else(Vec::new, |change| change.raw_bytes().to_vec())
    }

    fn merge(&mut self, update: &[u8]) {
        self.doc.load_incremental(update).expect(OWN);
    }

    fn merge_together(&mut self, updates: &[Vec<u8>], _cap: &Cap) -> usize {
        self.doc.load_incremental(&updates.concat()).expect(OWN);
        updates.len()
    }

    fn apply_offline(&mut self, ops: &[O], cap: &Cap) -> Option<Vec<Vec<u8>>> {
        let before = self.doc.get_heads();
        let done = self.apply_each(ops, cap) == ops.len();
        done.then(|| vec![self.doc.save_after(&before)])
    }

    fn full(&mut self) -> Option<Vec<u8>> {
        Some(self.doc.save())
    }

    fn apply_together(&mut self, ops: &[O], cap: &Cap) -> Option<usize> {
        let done = cap.each(ops, |op| op.write(&mut self.doc, &self.at));
        self.doc.commit();
        Some(done)
    }
}

impl<O: Write> Open<O> for Automerge<O> {
    fn new(id: u64) -> Self {
        let mut doc = AutoCommit::new();
        doc.set_actor(actor(0));
        O::create(&mut doc);
        doc.commit();
        Self::of(doc, id)
    }

    fn load(id: u64, saved: &[u8]) -> Self {
        Self::of(AutoCommit::load(saved).expect(OWN), id)
    }
}

fn named(doc: &AutoCommit, name: &str) -> ObjId {
    let (_, found) = doc
        .get(ROOT, name)
        .expect(FITS)
        .expect("the benchmark created this entry earlier");
    found
}

fn number(value: &ValueRef<'_>) -> i64 {
    match value {
        ValueRef::Scalar(ScalarValueRef::Int(number)) => *number,
        other => panic!("unexpected value {other:?}: the benchmark writes only integers"),
    }
}

impl Write for Patch {
    fn create(doc: &mut AutoCommit) {
        doc.put_object(ROOT, "text", ObjType::Text).expect(FITS);
    }

    fn find(doc: &AutoCommit) -> ObjId {
        named(doc, "text")
    }

    fn write(&self, doc: &mut AutoCommit, at: &ObjId) {
        let deleted = isize::try_from(self.deleted).expect(FITS);
        doc.splice_text(at, self.at, deleted, &self.inserted)
            .expect(FITS);
    }

    fn shown(doc: &AutoCommit, at: &ObjId) -> Shown {
        Shown::Text(doc.text(at).expect(FITS))
    }
}

impl Write for Put {
    /// Creates nothing, because the document's root is already a map.
    fn create(_doc: &mut AutoCommit) {}

    fn find(_doc: &AutoCommit) -> ObjId {
        ROOT
    }

    fn write(&self, doc: &mut AutoCommit, at: &ObjId) {
        doc.put(at, self.key.as_str(), self.value).expect(FITS);
    }

    fn shown(doc: &AutoCommit, at: &ObjId) -> Shown {
        Shown::map(
            doc.map_range(at, ..)
                .map(|item| (item.key.into_owned(), number(&item.value))),
        )
    }
}

impl Write for ListOp {
    fn create(doc: &mut AutoCommit) {
        doc.put_object(ROOT, "list", ObjType::List).expect(FITS);
    }

    fn find(doc: &AutoCommit) -> ObjId {
        named(doc, "list")
    }

    fn write(&self, doc: &mut AutoCommit, at: &ObjId) {
        match *self {
            Self::Insert(index, value) => doc.insert(at, index, value),
            Self::Delete(index) => doc.delete(at, index),
        }
        .expect(FITS);
    }

    fn shown(doc: &AutoCommit, at: &ObjId) -> Shown {
        Shown::list(doc.list_range(at, ..).map(|item| number(&item.value)))
    }
}

fn child<P: Into<automerge::Prop>>(doc: &AutoCommit, at: &ObjId, prop: P) -> ObjId {
    let (_, found) = doc
        .get(at, prop)
        .expect(FITS)
        .expect("the benchmark created this entry earlier");
    found
}

impl Write for BlockOp {
    fn create(doc: &mut AutoCommit) {
        doc.put_object(ROOT, "page", ObjType::List).expect(FITS);
    }

    fn find(doc: &AutoCommit) -> ObjId {
        named(doc, "page")
    }

    fn write(&self, doc: &mut AutoCommit, page: &ObjId) {
        match self {
            Self::Insert(index, text) => {
                let block = doc.insert_object(page, *index, ObjType::Map).expect(FITS);
                doc.put(&block, "level", Self::LEVEL).expect(FITS);
                doc.put(&block, "kind", Self::KIND).expect(FITS);
                let written = doc.put_object(&block, "text", ObjType::Text);
                doc.splice_text(&written.expect(FITS), 0, 0, text)
            }
            Self::Type(index, at, letters) => {
                let text = child(doc, &child(doc, page, *index), "text");
                doc.splice_text(&text, *at, 0, letters)
            }
            Self::Level(index, level) => {
                let block = child(doc, page, *index);
                doc.put(&block, "level", *level)
            }
        }
        .expect(FITS);
    }

    fn shown(doc: &AutoCommit, page: &ObjId) -> Shown {
        Shown::blocks((0..doc.length(page)).map(|index| {
            let block = child(doc, page, index);
            let (level, _) = doc
                .get(&block, "level")
                .expect(FITS)
                .expect("every block has a level");
            let text = doc.text(child(doc, &block, "text")).expect(FITS);
            (level.as_i64().unwrap_or_default(), text)
        }))
    }
}

impl Write for Add {
    fn create(doc: &mut AutoCommit) {
        doc.put(ROOT, "counter", ScalarValue::counter(0))
            .expect(FITS);
    }

    fn find(_doc: &AutoCommit) -> ObjId {
        ROOT
    }

    fn write(&self, doc: &mut AutoCommit, at: &ObjId) {
        doc.increment(at, "counter", self.0).expect(FITS);
    }

    fn shown(doc: &AutoCommit, at: &ObjId) -> Shown {
        let (value, _) = doc
            .get(at, "counter")
            .expect(FITS)
            .expect("the benchmark created this entry earlier");
        Shown::counter(value.as_i64().unwrap_or_default())
    }
}
