//! Replays the seed corpus and every recorded crash of this crate's fuzz targets, and runs the targets on damaged samples.

// These tests read files.
#![cfg(not(target_arch = "wasm32"))]

use std::sync::{Mutex, PoisonError};

use driftwood_crdt::{Delta, Doc, Edit, EditError, Expand, Journal, ReplicaId, Side, Unit, Value};

#[allow(dead_code)]
mod checks;
mod damage;
mod replay;
#[allow(dead_code)]
#[path = "schedule/rng.rs"]
mod rng;

use replay::{Target, put};

const TARGETS: [Target; 7] = [
    ("delta", |bytes| _ = checks::delta(bytes)),
    ("merge", checks::merge),
    ("saved", checks::saved),
    ("value", checks::value),
    ("version", checks::version),
    ("cursor", checks::cursor),
    ("journal", checks::journal),
];

/// The checks measure the memory of the whole process, so only one test may run them at a time.
static MEASURING: Mutex<()> = Mutex::new(());

#[test]
fn fuzz_corpus_and_past_crash_inputs_pass_all_checks() {
    let _alone = MEASURING.lock().unwrap_or_else(PoisonError::into_inner);
    replay::all(&TARGETS);
}

/// `DRIFTWOOD_DAMAGE=FIRST..END` selects other seeds. Each seed damages each sample once.
#[test]
fn damaged_samples_pass_all_checks() {
    let _alone = MEASURING.lock().unwrap_or_else(PoisonError::into_inner);
    let seeds = std::env::var("DRIFTWOOD_DAMAGE").map_or(0..100, |range| {
        let (first, end) = range.split_once("..").expect("FIRST..END");
        first.parse().expect("a number")..end.parse().expect("a number")
    });
    damage::run(seeds);
}

/// The `value` fuzz target wraps its input in a delta. If that delta were invalid, the input would never reach the value decoder.
#[test]
fn fuzz_target_for_values_wraps_its_input_in_a_valid_delta() {
    for value in [&[0, 0][..], &[5, 3, b'a', b'b', b'c']] {
        let bytes = checks::with_value(value);
        assert!(checks::delta(&bytes), "{:?}", Delta::decode(&bytes));
    }
}

/// Writes the seed corpus: deltas for every kind of edit, on a filled and on an empty document.
#[test]
#[ignore = "writes tests/fuzz/corpus"]
fn write_seeds_to_fuzz_corpus() {
    let filled = checks::filled();
    let mut doc = filled.clone();
    let id = ReplicaId::new(5);
    let _ = doc.set_replica(id);
    let mut deltas = vec![("whole", filled.whole())];
    for (name, round) in [("first", 0), ("second", 1)] {
        let mut edit = doc.edit(5_000 + round);
        checks::write(&mut edit, round as usize, 1).expect("all offsets are inside");
        deltas.push((name, edit.commit()));
    }
    let mut alone = Doc::new(id);
    let mut edit = alone.edit(7);
    checks::write(&mut edit, 0, 2).expect("all offsets are inside");
    deltas.push(("alone", edit.commit()));
    for delta in edits(&mut doc) {
        let name = deltas.len().to_string();
        deltas.push((name.leak(), delta));
    }
    deltas.push(("both", doc.delta_since(filled.version())));
    deltas.push(("answer", checks::answer()));
    put("journal", "edits", &journal(&mut doc));
    for (name, offset, side) in [("start", 0, Side::Left), ("inside", 2, Side::Right)] {
        let text = doc.text("t");
        let cursor = text.cursor(Unit::Chars, offset, side).expect("inside");
        put("cursor", name, &cursor.encode());
    }
    for (name, delta) in deltas {
        put("delta", name, &delta.encode());
        put("merge", name, &delta.encode());
    }
    for (number, bytes) in golden().enumerate() {
        let name = format!("vector-{number}");
        let targets = match bytes.first() {
            Some(b'D') => &["saved"][..],
            _ => &["delta", "merge"],
        };
        for target in targets {
            put(target, &name, &bytes);
        }
    }
    put("saved", "filled", &filled.save());
    put("saved", "content", &alone.whole().encode());
    put("version", "filled", &filled.version().encode());
    put("value", "string", &[5, 3, b'a', b'b', b'c']);
    put(
        "value",
        "map",
        &[8, 2, 1, b'a', 0, 2, 1, b'b', 7, 2, 3, 4, 6, 1, 255],
    );
    put("value", "float", &[4, 0, 0, 0, 0, 0, 0, 0xf0, 0x3f]);
}

/// Writes the seeds with lists of operations, heads, packed records and chunks.
#[test]
#[ignore = "writes tests/fuzz/corpus"]
fn write_samples_to_fuzz_corpus() {
    for sample in damage::samples() {
        let targets = if sample.is_snapshot {
            &["saved"][..]
        } else {
            &["delta", "merge"]
        };
        for target in targets {
            put(target, sample.name, &sample.bytes);
        }
    }
}

/// The hex-encoded deltas and saved documents in the test vectors.
fn golden() -> impl Iterator<Item = Vec<u8>> {
    let now = include_str!("../../tests/vectors/data-v1.json").split('"');
    let now = now.chain(include_str!("../../tests/vectors/data-v2.json").split('"'));
    let before = include_str!("../../tests/vectors/data-v1-in-full.json").split('"');
    let named = include_str!("../../tests/vectors/data-v1-named.json").split('"');
    let strings = now.chain(before).chain(named);
    strings.filter_map(|string| {
        let byte = |at: usize| u8::from_str_radix(string.get(at..at + 2)?, 16).ok();
        let bytes = (0..string.len()).step_by(2).map(byte);
        bytes.collect::<Option<Vec<u8>>>().filter(|b| b.len() > 3)
    })
}

/// The body of a journal that records [`edits`] and one named version.
fn journal(doc: &mut Doc) -> Vec<u8> {
    let mut journal = Journal::new(doc);
    for (number, delta) in edits(doc).iter().enumerate() {
        journal.record(delta).expect("in order");
        if number == 3 {
            journal.name("named", 9_000).expect("a short label");
        }
    }
    // Skip the journal's 9-byte header: magic bytes, format version and checksum.
    journal.to_bytes()[9..].to_vec()
}

/// One delta per kind of edit.
fn edits(doc: &mut Doc) -> Vec<Delta> {
    type One = fn(&mut Edit<'_>) -> Result<(), EditError>;
    let edits: [One; 14] = [
        |edit| edit.text("t").insert(3, "y\u{1f30a}"),
        |edit| edit.text("t").delete(0..5),
        |edit| edit.list("l").delete(0..2),
        |edit| edit.list("l").insert_map(1)?.set("a", 1.5),
        |edit| edit.map("m").delete("x").map(drop),
        |edit| {
            edit.map("m")
                .set("k", Value::List(vec![Value::Null, "x".into()]))
        },
        |edit| edit.set("s").delete(&Value::Int(1)).map(drop),
        |edit| edit.counter("c").add(-5),
        |edit| edit.list("l").move_to(0, 1),
        |edit| edit.tree("n").create(None, 0).map(drop),
        |edit| {
            let node = edit.tree("n").create(None, 0)?;
            edit.tree("n").move_to(node, None, 1)
        },
        |edit| {
            edit.text("t")
                .mark(Unit::Chars, 1..3, "i", "x", Expand::None)
        },
        |edit| edit.text("t").embed(Unit::Chars, 2, 7),
        |edit| edit.text("t").erase(0..2),
    ];
    let now = 9_000;
    let one = |one: One| {
        let mut edit = doc.edit(now);
        one(&mut edit).expect("the document has it");
        edit.commit()
    };
    edits.map(one).into()
}
