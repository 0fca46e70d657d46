//! Valid encodings that reach the decoders of operation lists, heads, packed records and chunks.

use driftwood_crdt::codec::{Reader, Writer, unpacked};
use driftwood_crdt::{Doc, Edit, EditError, ReplicaId, UndoManager, Value, VersionVector};

use crate::checks::{self, LIST, PAGED, WIDE};

/// A time that the compact encoding can hold.
const NOW: u64 = 1_700_000_000_000;
/// The first bytes of a general delta with heads, without and with deletion markers.
const HEADS: u8 = 0x24;
const HEADS_AND_MARKERS: u8 = 0x25;
/// The first byte of a new replica's compact delta that overwrites concurrent values.
const OVERWRITE: u8 = 0x71;
/// The length of a snapshot's magic bytes, format and checksum.
const HEADER: usize = 9;

type Outcome<T = ()> = Result<T, EditError>;

/// A delta, or a snapshot without its header.
pub(crate) struct Sample {
    pub(crate) name: &'static str,
    pub(crate) is_snapshot: bool,
    pub(crate) bytes: Vec<u8>,
}

pub(crate) fn samples() -> Vec<Sample> {
    let all = [operations(), heads(), records(), chunks()];
    all.into_iter()
        .flat_map(|it| it.expect("all offsets are inside"))
        .collect()
}

/// `first` is the byte that selects the intended decoder.
fn delta(name: &'static str, first: u8, bytes: &[u8]) -> Sample {
    let bytes = uncompressed(bytes);
    let flags = if first == WIDE { 7 } else { 0 };
    assert_eq!(bytes[0] & !flags, first, "{name} has another form");
    Sample {
        name,
        is_snapshot: false,
        bytes,
    }
}

fn snapshot(name: &'static str, saved: &[u8]) -> Sample {
    let (mut input, mut out) = (Reader::new(&saved[HEADER..]), Writer::new());
    out.bytes(input.bytes().expect("a removal log"));
    out.raw(&uncompressed(&saved[HEADER + input.offset()..]));
    Sample {
        name,
        is_snapshot: true,
        bytes: out.into_vec(),
    }
}

/// Decompresses a delta and its chunks, because damage to compressed bytes rarely gets past the decompressor.
fn uncompressed(bytes: &[u8]) -> Vec<u8> {
    let plain = |bytes: &[u8]| unpacked(bytes).unwrap_or_else(|| bytes.to_vec());
    if bytes[0] != PAGED {
        return plain(bytes);
    }
    let (mut input, mut out) = (Reader::new(bytes), Writer::new());
    let copy = |input: &mut Reader<'_>, out: &mut Writer| {
        let number = input.varint().expect("a chunk's header");
        out.varint(number);
        number
    };
    copy(&mut input, &mut out);
    for _ in 0..copy(&mut input, &mut out) {
        copy(&mut input, &mut out);
        for _ in 0..copy(&mut input, &mut out) {
            copy(&mut input, &mut out);
        }
        out.bytes(&plain(input.bytes().expect("a chunk")));
    }
    out.raw(&plain(&bytes[input.offset()..]));
    out.into_vec()
}

fn commit(doc: &mut Doc, write: impl FnOnce(&mut Edit<'_>) -> Outcome) -> Outcome<Vec<u8>> {
    let mut edit = doc.edit(NOW);
    write(&mut edit)?;
    Ok(edit.commit_encoded())
}

fn fork(doc: &Doc, id: u64) -> Doc {
    let mut fork = doc.clone();
    let _ = fork.set_replica(ReplicaId::new(id));
    fork
}

fn pull(doc: &mut Doc, from: &Doc) {
    let merged = doc.merge_encoded(&from.encode_since(doc.version()));
    merged.expect("an export has no gap");
}

/// Lists of operations for an empty document, and for the filled one.
fn operations() -> Outcome<Vec<Sample>> {
    let created = commit(&mut Doc::new(ReplicaId::new(5)), |edit| {
        for name in ["a", "b"] {
            edit.map("shapes").map(name).set("x", 1.5)?;
            edit.map("shapes")
                .map(name)
                .set("y", Value::List(vec![2.into()]))?;
        }
        edit.list("rows")
            .insert_map(0)?
            .text("in")
            .insert(0, "né")?;
        edit.list("rows").push(1)?;
        edit.list("rows").push("two")?;
        edit.text("note").insert(0, "abc")?;
        edit.set("tags").add("new")?;
        edit.text("note").insert(1, "🌊")?;
        edit.counter("likes").add(-3)
    })?;
    let filled = checks::filled();
    let overwritten = commit(&mut fork(&filled, 2), |edit| {
        edit.map("m").set("k", "new")?;
        edit.map("m").map("x").map("y").set("z", 1)?;
        edit.counter("c").add(4)?;
        edit.set("s").add(1)
    })?;
    let typed = commit(&mut fork(&filled, 5), |edit| {
        edit.text("t").replace(6..9, "new")?;
        edit.list("l").insert(2, true)?;
        edit.text("seeded").delete(1..3)?;
        edit.set("s").delete(&Value::Int(2))?;
        edit.text("seeded").insert(0, "O")
    })?;
    Ok(vec![
        delta("operations-create", LIST, &created),
        delta("operations-overwrite", LIST, &overwritten),
        delta("operations-type", LIST, &typed),
    ])
}

/// Deltas and a snapshot that name a frontier.
fn heads() -> Outcome<Vec<Sample>> {
    let filled = checks::filled();
    let mut doc = fork(&filled, 5);
    let single = commit(&mut doc, |edit| edit.map("m").set("k", 5))?;
    let mut other = fork(&doc, 6);
    commit(&mut other, |edit| edit.text("seeded").replace(0..1, "J"))?;
    let export = other.encode_since(filled.version());
    commit(&mut other, |edit| edit.map("m").delete("x").map(drop))?;
    let mut small = Doc::new(ReplicaId::new(10));
    for id in 11..15 {
        small = fork(&small, id);
        commit(&mut small, |edit| edit.map("m").set("k", id as u32))?;
    }
    let behind = small.version().clone();
    commit(&mut small, |edit| edit.map("m").set("k", 0))?;
    Ok(vec![
        delta("heads-compact", OVERWRITE, &single),
        delta("heads-export", HEADS, &export),
        delta(
            "heads-markers",
            HEADS_AND_MARKERS,
            &other.encode_since(filled.version()),
        ),
        delta("heads-whole", HEADS, &small.encode_whole()),
        snapshot("heads-saved", &small.save_for(&behind)),
    ])
}

/// Maps of two layouts, with default values, a later write and concurrent values.
fn records() -> Outcome<Vec<Sample>> {
    let mut doc = Doc::new(ReplicaId::new(5));
    commit(&mut doc, |edit| {
        for number in 0..9 {
            let mut rows = edit.list("rows");
            let mut row = rows.insert_map(0)?;
            for key in ["y", "x", "w", if number < 6 { "h" } else { "wide" }] {
                row.set(key, number / 4)?;
            }
        }
        Ok(())
    })?;
    let mut other = fork(&doc, 6);
    commit(&mut doc, |edit| edit.list("rows").map(2)?.set("x", "moved"))?;
    commit(&mut other, |edit| {
        edit.list("rows").map(2)?.set("x", 0.5)?;
        edit.list("rows").map(5)?.set("y", "late")
    })?;
    pull(&mut doc, &other);
    let saved = doc.save();
    let loaded = Doc::load(ReplicaId::new(9), &saved).expect("a fresh snapshot loads");
    assert!(loaded.packed_count() > 0, "no record is packed");
    Ok(vec![
        delta("records", WIDE, &doc.encode_whole()),
        snapshot("records", &saved),
    ])
}

/// Chunks of a text with three authors and a revival, and of a list.
fn chunks() -> Outcome<Vec<Sample>> {
    let mut doc = Doc::new(ReplicaId::new(5));
    commit(&mut doc, |edit| {
        edit.text("t").insert(0, &"a".repeat(1_060))
    })?;
    for (id, at) in [(6, 900), (7, 40), (6, 41), (5, 0)] {
        let mut other = fork(&doc, id);
        commit(&mut other, |edit| edit.text("t").replace(at..at + 3, "né"))?;
        pull(&mut doc, &other);
    }
    let plain = doc.encode_since(&VersionVector::new());
    let mut undo = UndoManager::default();
    doc.edit_recorded(NOW + 70_000, &mut undo)
        .text("t")
        .delete(38..46)?;
    let _ = undo.undo(&mut doc, NOW + 80_000).expect("a step to undo");

    let mut list = Doc::new(ReplicaId::new(5));
    commit(&mut list, |edit| {
        (0..1_030).try_for_each(|_| edit.list("l").push(Value::Null))
    })?;
    let mut list = fork(&list, 6);
    commit(&mut list, |edit| {
        edit.list("l").delete(7..9)?;
        edit.list("l").insert(3, "new")
    })?;
    Ok(vec![
        delta("history", PAGED, &plain),
        delta(
            "history-revived",
            PAGED,
            &doc.encode_since(&VersionVector::new()),
        ),
        snapshot("history", &doc.save()),
        snapshot("history-list", &list.save()),
    ])
}
