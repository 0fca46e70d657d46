//! Ordinary documents of each kind, written in rounds.

use driftwood_crdt::{Edit, Expand, Unit, Value};

pub(crate) const ROUNDS: usize = 8;

/// Returns letters that hardly compress.
pub(crate) fn noise(seed: usize, len: usize) -> String {
    let mut state = seed as u64;
    let letters = (0..len).map(|_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        char::from(b'0' + (state >> 58) as u8)
    });
    letters.collect()
}

/// The numbers of the `count` items that a round adds.
fn items(round: usize, count: usize) -> std::ops::Range<usize> {
    round * count..(round + 1) * count
}

fn scattered(item: usize, len: usize) -> usize {
    item * 7_919 % (len + 1)
}

fn shape(edit: &mut Edit<'_>, item: usize) {
    let (mut shapes, id) = (edit.map("shapes"), noise(item, 36));
    let mut shape = shapes.map(&id);
    shape.set("id", &*id).unwrap();
    for key in [
        "type",
        "strokeColor",
        "backgroundColor",
        "fillStyle",
        "strokeStyle",
        "index",
    ] {
        shape.set(key, "#a5d8ff").unwrap();
    }
    for key in ["x", "y"] {
        shape.set(key, item as f64 * 1.5).unwrap();
    }
    for key in [
        "width",
        "height",
        "angle",
        "strokeWidth",
        "roughness",
        "opacity",
        "seed",
        "version",
        "roundness",
    ] {
        shape.set(key, 80).unwrap();
    }
    for key in [
        "groupIds",
        "frameId",
        "isDeleted",
        "boundElements",
        "link",
        "locked",
    ] {
        shape.set(key, false).unwrap();
    }
}

pub(crate) type Round = fn(&mut Edit<'_>, usize);

pub(crate) const WORKLOADS: &[(&str, Round)] = &[
    ("pasted text", |edit, round| {
        edit.text("t").insert(0, &noise(round, 300_000)).unwrap();
    }),
    ("repeated text", |edit, round| {
        edit.text("t")
            .insert(0, &noise(round, 300).repeat(1000))
            .unwrap();
    }),
    ("typed text", |edit, round| {
        for item in items(round, 2_000) {
            let at = scattered(item, 2 * item);
            edit.text("t").insert(at, &noise(round, 3)).unwrap();
            edit.text("t").delete(at / 2..at / 2 + 1).unwrap();
        }
    }),
    ("rich text", |edit, round| {
        for item in items(round, 1_000) {
            let (mut text, at) = (edit.text("t"), 60 * scattered(item, item));
            text.insert(at, &noise(item, 60)).unwrap();
            text.mark(Unit::Chars, at + 10..at + 20, "bold", true, Expand::After)
                .unwrap();
        }
    }),
    ("deleted text", |edit, round| {
        for item in items(round, 2_000) {
            let at = scattered(item, item);
            edit.text("t").insert(at, &noise(item, 40)).unwrap();
            edit.text("t").delete(at..at + 39).unwrap();
        }
    }),
    ("large values", |edit, round| {
        edit.map("m")
            .set(
                &round.to_string(),
                Value::Bytes(noise(round, 300_000).into()),
            )
            .unwrap();
    }),
    ("replaced value", |edit, round| {
        edit.map("m").set("k", noise(round, 200_000)).unwrap();
    }),
    ("map entries", |edit, round| {
        for item in items(round, 4_000) {
            edit.map("m").set(&item.to_string(), 1).unwrap();
        }
    }),
    ("shapes", |edit, round| {
        items(round, 250).for_each(|item| shape(edit, item));
    }),
    ("deleted shapes", |edit, round| {
        items(round, 1_000).for_each(|item| shape(edit, item));
        for item in items(round.saturating_sub(1), 1_000).filter(|it| it % 10 > 0) {
            edit.map("shapes").delete(&noise(item, 36)).unwrap();
        }
    }),
    ("wide records", |edit, round| {
        for item in items(round, 100) {
            let mut records = edit.map("records");
            let mut record = records.map(&item.to_string());
            (0..64).for_each(|key| record.set(&key.to_string(), key).unwrap());
        }
    }),
    ("table rows", |edit, round| {
        for item in items(round, 1_000) {
            let mut rows = edit.list("rows");
            let mut row = rows.insert_map(item).unwrap();
            for column in ["name", "city", "status", "amount", "due"] {
                row.set(column, noise(item, 8)).unwrap();
            }
        }
    }),
    ("nested records", |edit, _| {
        for _ in 0..500 {
            let mut list = edit.list("l");
            let mut record = list.insert_map(0).unwrap();
            record.set("done", false).unwrap();
            record.text("title").insert(0, "Milk").unwrap();
        }
    }),
    ("list of integers", |edit, round| {
        for item in items(round, 20_000) {
            edit.list("l").push(i64::try_from(item).unwrap()).unwrap();
        }
    }),
    ("list of floats", |edit, round| {
        for item in items(round, 10_000) {
            edit.list("l").push(item as f64 / 7.0).unwrap();
        }
    }),
    ("list of strings", |edit, round| {
        for item in items(round, 5_000) {
            edit.list("l").push(noise(item, 20)).unwrap();
        }
    }),
    ("shuffled list", |edit, round| {
        for item in items(round, 2_000) {
            let mut list = edit.list("l");
            list.insert(scattered(item, item), noise(item, 20)).unwrap();
            list.move_to(item / 2, item / 3).unwrap();
        }
    }),
    ("deleted rows", |edit, round| {
        for item in items(round, 2_000) {
            let mut rows = edit.list("rows");
            let at = scattered(item, rows.len());
            rows.insert_map(at)
                .unwrap()
                .set("name", noise(item, 8))
                .unwrap();
            if item % 10 > 0 {
                rows.delete(at / 2..at / 2 + 1).unwrap();
            }
        }
    }),
    ("set elements", |edit, round| {
        for item in items(round, 4_000) {
            edit.set("s").add(noise(item, 12)).unwrap();
        }
    }),
    ("tree nodes", |edit, _| {
        let mut parent = None;
        for item in 0..1_000 {
            let node = edit.tree("t").create(parent, 0).unwrap();
            edit.tree("t").data(node).set("k", 1).unwrap();
            parent = parent.or(Some(node)).filter(|_| item % 10 < 9);
        }
    }),
    ("bare tree", |edit, _| {
        let mut parent = None;
        for item in 0..3_000 {
            let node = edit.tree("t").create(parent, 0).unwrap();
            parent = parent.or(Some(node)).filter(|_| item % 10 < 9);
        }
    }),
];
