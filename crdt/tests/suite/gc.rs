//! Garbage collection frees tombstones without breaking cursors, marks or later merges.

use crate::docs::{doc, sync, write};
use crate::testing::test;
use driftwood_crdt::{Cursor, Doc, Expand, Kind, MergeError, Path, Side, Unit};

#[test]
fn gc_shrinks_snapshot_after_many_inserts_and_deletes() {
    let mut doc = doc(1);
    let report = |what: &str, doc: &mut Doc| {
        let before = doc.save().len();
        doc.collect_garbage(0, 0, &[]);
        let after = doc.save().len();
        println!(
            "5,000 x create and delete a {what}: saved in {before} bytes, {after} after reclaiming"
        );
        // Each deleted tree node leaves a marker. These are regular, and compress well.
        let limit = if what == "tree node" { 500 } else { 100 };
        assert!(after <= limit, "{what}: {after} bytes");
        doc.assert_invariants();
    };
    for n in 0..5_000 {
        let key = format!("key {n}");
        write(&mut doc, n, |e| e.map("m").set(&key, "value").unwrap());
        write(&mut doc, n, |e| assert!(e.map("m").delete(&key).unwrap()));
    }
    report("key", &mut doc);
    for n in 0..5_000 {
        let value = format!("element {n}");
        write(&mut doc, n, |e| e.set("s").add(value.as_str()).unwrap());
        write(&mut doc, n, |e| {
            assert!(e.set("s").delete(&value.as_str().into()).unwrap());
        });
    }
    report("set element", &mut doc);
    for n in 0..5_000 {
        write(&mut doc, n, |e| e.list("l").push(n as u32).unwrap());
        write(&mut doc, n, |e| e.list("l").delete(0..1).unwrap());
    }
    report("list item", &mut doc);
    for n in 0..5_000 {
        let mut node = None;
        write(&mut doc, n, |e| {
            node = Some(e.tree("t").create(None, 0).unwrap());
        });
        write(&mut doc, n, |e| {
            assert!(e.tree("t").delete(node.unwrap()).unwrap());
        });
    }
    report("tree node", &mut doc);
}

#[test]
fn gc_frees_a_million_deleted_characters() {
    let mut doc = doc(1);
    let line =
        "The tide comes in, the tide goes out, and driftwood stays on the beach. ".repeat(14);
    let line: String = line.chars().take(1_000).collect();
    // Insert 1,000 characters at a time at scattered positions. Every fourth round deletes the last two thirds.
    for n in 0..1_000_usize {
        let len = doc.text("t").len();
        write(&mut doc, n as u64 * 10_000, |e| {
            e.text("t").insert(n * 7_919 % (len + 1), &line).unwrap();
        });
        if n % 4 == 3 {
            let len = doc.text("t").len();
            write(&mut doc, n as u64 * 10_000, |e| {
                e.text("t").delete(len / 3..len).unwrap();
            });
        }
    }
    let len = doc.text("t").len();
    write(&mut doc, 20_000_000, |e| {
        e.text("t").delete(0..len).unwrap();
    });
    let before = doc.save().len();
    let dropped = doc.collect_garbage(0, 0, &[]);
    let after = doc.save().len();
    println!(
        "1,000,000 characters typed and deleted: saved in {before} bytes, {after} after reclaiming"
    );
    assert_eq!(dropped, 1_000_000);
    assert!(after < 1_000, "{after} bytes");
}

#[test]
fn collection_waits_for_grace_period() {
    let mut doc = doc(1);
    write(&mut doc, 0, |e| {
        e.text("t").insert(0, "old and new").unwrap();
    });
    write(&mut doc, 1, |e| e.text("t").delete(3..7).unwrap());
    assert_eq!(
        doc.collect_garbage(1_000, 500, &[]),
        0,
        "the grace period only starts now"
    );
    assert_eq!(doc.collect_garbage(1_499, 500, &[]), 0);
    write(&mut doc, 2, |e| e.text("t").delete(0..3).unwrap());
    assert_eq!(
        doc.collect_garbage(1_500, 500, &[]),
        0,
        "the letters before hang on nothing, those after on them"
    );
    write(&mut doc, 3, |e| e.text("t").delete(0..4).unwrap());
    assert_eq!(doc.collect_garbage(1_600, 500, &[]), 0);
    assert_eq!(doc.collect_garbage(2_100, 500, &[]), 11);
}

#[test]
fn cursors_and_marks_survive_collection() {
    let mut doc = doc(1);
    write(&mut doc, 0, |e| {
        e.text("t").insert(0, "one two three").unwrap();
    });
    write(&mut doc, 0, |e| e.text("t").insert(13, " four").unwrap());
    let cursor = doc.text("t").cursor(Unit::Chars, 16, Side::Left).unwrap();
    let cursor = Cursor::decode(&cursor.encode()).unwrap();
    write(&mut doc, 1, |e| {
        let mut text = e.text("t");
        text.mark(Unit::Chars, 4..13, "link", "x", Expand::None)
            .unwrap();
        text.delete(8..18).unwrap();
    });
    let dropped = doc.collect_garbage(0, 0, &[cursor]);
    assert_eq!(dropped, 2, "what comes after the cursor's letter");
    assert_eq!(doc.text("t").resolve(&cursor).chars, 8);
    write(&mut doc, 2, |e| e.text("t").insert(8, "!").unwrap());
    let marked: Vec<_> = doc
        .text("t")
        .segments()
        .into_iter()
        .map(|s| (s.text, s.marks.len()))
        .collect();
    assert_eq!(
        marked,
        [("one ".into(), 0), ("two ".into(), 1), ("!".into(), 0)]
    );
    doc.collect_garbage(0, 0, &[]);
    assert_eq!(
        doc.text("t").resolve(&cursor).chars,
        9,
        "the cursor resolves near its original position"
    );
}

#[test]
fn offline_replica_merges_after_many_collections() {
    let (mut home, mut away) = (doc(1), doc(2));
    write(&mut home, 0, |e| {
        e.text("t").insert(0, "in the beginning").unwrap();
        e.list("l").insert_map(0).unwrap().set("n", 0).unwrap();
        e.tree("tree").create(None, 0).unwrap();
        e.map("m").set("k", "old").unwrap();
    });
    sync(&home, &mut away);
    // These edits depend on characters, a list item and a node that `home` will garbage-collect.
    write(&mut away, 1, |e| {
        e.text("t").insert(6, " very").unwrap();
        e.list("l").map(0).unwrap().set("n", "away").unwrap();
        e.map("m").map("k2").set("own", true).unwrap();
    });
    let node = away.tree("tree").nodes()[0];
    write(&mut away, 2, |e| {
        e.tree("tree").data(node).set("name", "away").unwrap();
        e.tree("tree").create(Some(node), 0).unwrap();
    });
    for round in 0..100 {
        write(&mut home, 10 + round, |e| {
            let len = e.text("t").extent().chars;
            e.text("t").delete(0..len).unwrap();
            e.text("t").insert(0, &format!("round {round}")).unwrap();
            let len = e.list("l").len();
            e.list("l").delete(0..len).unwrap();
            e.list("l").push(round as u32).unwrap();
            e.map("m").delete("k").unwrap();
            e.map("m").set("k", round as u32).unwrap();
        });
        let nodes = home.tree("tree").nodes();
        write(&mut home, 10 + round, |e| {
            for node in nodes {
                e.tree("tree").delete(node).unwrap();
            }
            e.tree("tree").create(None, 0).unwrap();
        });
        home.collect_garbage(round, 0, &[]);
    }
    assert!(
        sync(&away, &mut home),
        "the offline edits need garbage-collected tombstones"
    );
    sync(&home, &mut away);
    assert_eq!(home.version(), away.version());
    assert_eq!(home.canonical(), away.canonical());
    home.assert_invariants();
    away.assert_invariants();
    let text = home.text("t").to_string();
    assert!(
        text.contains(" very") && text.contains("round 99"),
        "{text}"
    );
    assert_eq!(
        text.len(),
        " very".len() + "round 99".len(),
        "nothing else came back: {text}"
    );
    assert_eq!(home.list("l").len(), 1, "the last round's item");
    let hidden = home.hidden_edits().remove(0).content;
    assert_eq!(
        hidden.as_map().and_then(|it| it.get("n")),
        Some(&"away".into())
    );
    assert_eq!(home.map("m").map_at("k2").len(), 1);
    assert_eq!(
        home.map("m").get("k"),
        Some(driftwood_crdt::Item::Value(99.into()))
    );
    let tree = home.tree("tree");
    assert_eq!(
        tree.nodes().len(),
        2,
        "the last round's, and the child of a deleted one"
    );
    assert!(!tree.has(node) && tree.children(None).len() == 2);
    assert_eq!(
        home.root().get("t"),
        Some(driftwood_crdt::Item::Container(Kind::Text))
    );
}

/// The answer to the first `MissingAnchors` error must supply all missing tombstones. Otherwise the receiver would
/// alternate forever between requesting the list element and requesting its text.
#[test]
fn insert_into_erased_list_element_merges_after_one_retry() {
    let (mut here, mut there) = (doc(1), doc(2));
    write(&mut here, 1, |e| {
        let mut page = e.list("page");
        page.insert_text(0).unwrap().insert(0, "a").unwrap();
    });
    sync(&here, &mut there);
    write(&mut there, 2, |e| {
        assert!(e.erase(&Path::root("page", Kind::List)).unwrap());
    });
    write(&mut here, 2, |e| {
        let mut page = e.list("page");
        page.text(0).unwrap().insert(1, "b").unwrap();
    });
    let since = there.version().clone();
    let Err(MergeError::MissingAnchors { anchors }) = there.merge(&here.delta_since(&since)) else {
        panic!("expected MissingAnchors for the erased block");
    };
    let delta = here.delta_with_anchors(&since, &anchors);
    there.merge(&delta).expect("the delta includes its anchors");
    assert_eq!(there.list("page").len(), 1);
}

#[test]
fn cursor_stays_in_its_gap_after_its_tombstone_is_collected() {
    // The deletion takes the whole inserted run, or only its end.
    for (deleted, gap) in [(7..15, 7), (9..15, 9)] {
        let mut doc = doc(1);
        for (at, words) in [(0, "First. Third."), (7, "Second. ")] {
            write(&mut doc, 0, |e| {
                e.text("t").insert(at, words).unwrap();
                for (at, letter) in (at..).zip(words.chars()) {
                    e.list("l").insert(at, letter.to_string()).unwrap();
                }
            });
        }
        let in_text = doc.text("t").cursor(Unit::Chars, 12, Side::Left).unwrap();
        let in_list = doc.list("l").cursor(12, Side::Left).unwrap();
        let [in_text, in_list] = [in_text, in_list].map(|it| Cursor::decode(&it.encode()).unwrap());
        write(&mut doc, 0, |e| {
            e.text("t").delete(deleted.clone()).unwrap();
            e.list("l").delete(deleted.clone()).unwrap();
            e.text("t").insert(0, "!").unwrap();
            e.list("l").insert(0, "!").unwrap();
        });
        assert_eq!(doc.collect_garbage(0, 0, &[]), 2 * deleted.len() as u64);
        assert_eq!(doc.text("t").resolve(&in_text).chars, gap + 1);
        assert_eq!(doc.list("l").resolve(&in_list), gap + 1);
    }
}
