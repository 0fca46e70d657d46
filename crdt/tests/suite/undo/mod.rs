//! Undo and redo: what they restore, and what they leave alone.

mod back;
mod copies;
mod effect;
mod erased;
mod laws;
mod links;
mod names;
mod order;
mod others;
mod record_model;
mod records;
mod revivals;

use crate::docs::delete_unmarked;
use std::collections::BTreeSet;

use crate::testing::test;
use copies::{Copy, exchange, pair, seen};
use driftwood_crdt::{Doc, Edit, Expand, Item, Kind, Path, ReplicaId, UndoManager, UndoOptions};
use driftwood_crdt::{Undone, Unit, Value};

#[allow(clippy::unnecessary_wraps, reason = "it is what a key gives")]
fn item(value: impl Into<Value>) -> Option<Item> {
    Some(Item::Value(value.into()))
}

#[test]
fn undo_restores_previous_value_or_removes_new_key() {
    let mut a = Copy::new(1);
    a.edit(|e| e.map("m").set("k", 1).unwrap());
    a.edit(|e| e.map("m").set("k", 2).unwrap());
    a.edit(|e| assert!(e.map("m").delete("k").unwrap()));
    let states = [None, item(1), item(2), None];
    for state in states[..3].iter().rev() {
        a.undo().unwrap();
        assert_eq!(a.at("k"), *state);
    }
    assert!(a.undo().is_none());
    for state in &states[1..] {
        a.redo().unwrap();
        assert_eq!(a.at("k"), *state);
    }
    assert!(a.redo().is_none());
}

#[test]
fn undo_restores_container_with_content() {
    let mut a = Copy::new(1);
    a.edit(|e| {
        let mut map = e.map("m");
        let mut trip = map.map("trip");
        trip.text("body").insert(0, "Pack").unwrap();
        trip.list("days")
            .insert_map(0)
            .unwrap()
            .set("to", "Rome")
            .unwrap();
        trip.counter("nights").add(3).unwrap();
        trip.set_at("tags").add("x").unwrap();
        let node = trip.tree("plan").create(None, 0).unwrap();
        trip.tree("plan").data(node).set("n", 1).unwrap();
    });
    let before = a.doc.to_value();
    a.edit(|e| e.map("m").set("trip", "plain").unwrap());
    a.undo().unwrap();
    assert_eq!(a.doc.to_value(), before);
    a.redo().unwrap();
    assert_eq!(a.at("trip"), item("plain"));
    assert_eq!(
        a.doc.map("m").map_at("trip").to_value(),
        Value::Map([].into_iter().collect())
    );
}

/// The first example in Stewen & Kleppmann's paper on undo in replicated registers. In Driftwood, undo keeps the remote write.
#[test]
fn undo_keeps_remote_overwrite() {
    let (mut a, mut b) = pair(|e| e.map("m").set("k", "black").unwrap());
    a.edit(|e| e.map("m").set("k", "red").unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").set("k", "green").unwrap());
    exchange(&mut a, &mut b);
    assert!(a.undo().is_none(), "nothing of mine is left");
    assert_eq!(a.at("k"), item("green"));
    b.undo().unwrap();
    assert_eq!(
        b.at("k"),
        item("red"),
        "undo restores the previous value, whichever replica wrote it"
    );
}

#[test]
fn redo_keeps_remote_overwrite() {
    let (mut a, mut b) = pair(|e| e.map("m").set("k", "black").unwrap());
    a.edit(|e| e.map("m").set("k", "red").unwrap());
    a.undo().unwrap();
    assert_eq!(a.at("k"), item("black"));
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").set("k", "green").unwrap());
    exchange(&mut a, &mut b);
    assert!(a.redo().is_none());
    assert_eq!(a.at("k"), item("green"));
}

#[test]
fn undoing_own_write_keeps_the_conflicting_remote_value() {
    let (mut a, mut b) = pair(|e| e.map("m").set("k", 0).unwrap());
    a.edit(|e| e.map("m").set("k", "mine").unwrap());
    b.edit(|e| e.map("m").set("k", "theirs").unwrap());
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    let values = b.doc.map("m").conflicts("k");
    let values: BTreeSet<Value> = values.into_iter().map(|sibling| sibling.value).collect();
    assert_eq!(
        values,
        BTreeSet::from([Value::from(0), Value::from("theirs")])
    );
}

#[test]
fn undoing_key_deletion_keeps_a_later_remote_write() {
    let (mut a, mut b) = pair(|e| e.map("m").set("k", 0).unwrap());
    a.edit(|e| assert!(e.map("m").delete("k").unwrap()));
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").set("k", 1).unwrap());
    exchange(&mut a, &mut b);
    assert!(a.undo().is_none());
    assert_eq!(a.at("k"), item(1));
}

#[test]
fn undo_keeps_remote_text_inside_own_text() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "<>").unwrap());
    a.edit(|e| e.text("t").insert(1, "mine").unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.text("t").replace(2..3, "THEIRS").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(a.text(), "<mTHEIRSne>");
    a.undo().unwrap();
    assert_eq!(a.text(), "<THEIRS>");
    a.redo().unwrap();
    assert_eq!(
        a.text(),
        "<mTHEIRSne>",
        "remotely deleted characters stay deleted"
    );
    exchange(&mut a, &mut b);
}

#[test]
fn undo_restores_text_in_place() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "abcdef").unwrap());
    a.edit(|e| e.text("t").delete(2..4).unwrap());
    b.edit(|e| e.text("t").insert(3, "-").unwrap());
    b.edit(|e| e.text("t").delete(1..3).unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(a.text(), "a-ef");
    a.undo().unwrap();
    assert_eq!(
        a.text(),
        "ac-def",
        "c is restored although another replica also deleted it"
    );
    exchange(&mut a, &mut b);
    a.redo().unwrap();
    assert_eq!(a.text(), "a-ef");
    a.undo().unwrap();
    assert_eq!(a.text(), "ac-def", "once");
    exchange(&mut a, &mut b);
}

#[test]
fn undo_restores_text_with_marks() {
    let (mut a, mut b) = pair(|e| {
        e.text("t").insert(0, "see the link").unwrap();
        e.text("t")
            .mark(Unit::Chars, 8..12, "link", "/", Expand::None)
            .unwrap();
        e.text("t")
            .mark(Unit::Chars, 0..10, "bold", true, Expand::After)
            .unwrap();
        e.text("t").embed(Unit::Chars, 3, "img").unwrap();
    });
    let before = seen(&a.doc);
    let segments = a.doc.text("t").segments();
    for range in [9..13, 0..13, 3..4, 11..13, 2..11] {
        a.edit(|e| e.text("t").delete(range).unwrap());
        a.undo().unwrap();
        assert_eq!(a.doc.text("t").segments(), segments);
        assert_eq!(seen(&a.doc), before);
    }
    exchange(&mut a, &mut b);
    assert_eq!(b.doc.text("t").segments(), segments);
}

#[test]
fn undoing_mark_restores_previous_mark() {
    let mark = |color: &'static str, range| {
        move |e: &mut Edit<'_>| {
            let mut text = e.text("t");
            text.mark(Unit::Chars, range, "color", color, Expand::None)
                .unwrap();
        }
    };
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "abcd").unwrap());
    let colors = |copy: &Copy| {
        let segments = copy.doc.text("t").segments().into_iter();
        let colors = segments.map(|s| (s.text, s.marks.get("color").cloned()));
        colors.collect::<Vec<_>>()
    };
    a.edit(mark("red", 0..4));
    let red = colors(&a);
    a.edit(mark("blue", 0..4));
    a.undo().unwrap();
    assert_eq!(colors(&a), red);
    a.redo().unwrap();
    exchange(&mut a, &mut b);
    b.edit(mark("green", 1..2));
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    let expected = [("a", "red"), ("b", "green"), ("cd", "red")];
    let expected = expected.map(|(text, color)| (text.to_owned(), Some(Value::from(color))));
    assert_eq!(colors(&a), expected);
    exchange(&mut a, &mut b);
    b.edit(mark("black", 0..4));
    exchange(&mut a, &mut b);
    assert!(
        a.undo().is_none(),
        "the remote mark overrides the local one"
    );
}

#[test]
fn undo_restores_elements_with_content() {
    let (mut a, mut b) = pair(|e| {
        (0..4).for_each(|i| e.list("l").push(i).unwrap());
        e.list("l")
            .insert_map(2)
            .unwrap()
            .text("in")
            .insert(0, "deep")
            .unwrap();
    });
    let before = a.values();
    a.edit(|e| e.list("l").delete(1..4).unwrap());
    b.edit(|e| e.list("l").push(9).unwrap());
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(a.values()[..5], before[..]);
    // An edit inside an element can still be undone after the element was deleted and restored.
    a.edit(|e| {
        e.list("l")
            .map(2)
            .unwrap()
            .text("in")
            .insert(4, "er")
            .unwrap();
    });
    a.edit(|e| e.list("l").delete(2..3).unwrap());
    a.undo().unwrap();
    a.undo().unwrap();
    assert_eq!(a.values()[..5], before[..]);
    exchange(&mut a, &mut b);
}

#[test]
fn undo_reverses_move_unless_another_replica_moved_the_element_later() {
    let (mut a, mut b) = pair(|e| {
        for v in ["x", "y", "z"] {
            e.list("l").push(v).unwrap();
        }
    });
    let before = a.values();
    a.edit(|e| e.list("l").move_to(0, 2).unwrap());
    a.edit(|e| e.list("l").move_to(2, 1).unwrap());
    b.edit(|e| e.list("l").insert(0, "w").unwrap());
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    a.undo().unwrap();
    assert_eq!(a.values()[1..], before[..]);
    a.redo().unwrap();
    assert_eq!(a.values(), ["w", "y", "z", "x"].map(Value::from));
    exchange(&mut a, &mut b);
    b.edit(|e| e.list("l").move_to(3, 0).unwrap());
    exchange(&mut a, &mut b);
    assert!(a.undo().is_none());
    assert_eq!(a.values(), ["x", "w", "y", "z"].map(Value::from));
}

#[test]
fn tree_edits_undo_and_redo() {
    let mut a = Copy::new(1);
    let (mut root, mut leaf) = (None, None);
    a.edit(|e| root = Some(e.tree("t").create(None, 0).unwrap()));
    a.edit(|e| {
        leaf = Some(e.tree("t").create(root, 0).unwrap());
        e.tree("t").data(leaf.unwrap()).set("n", 1).unwrap();
    });
    a.edit(|e| e.tree("t").move_to(leaf.unwrap(), None, 0).unwrap());
    a.edit(|e| e.tree("t").move_to(root.unwrap(), leaf, 0).unwrap());
    a.edit(|e| assert!(e.tree("t").delete(leaf.unwrap()).unwrap()));
    let mut states = vec![a.doc.tree("t").to_value()];
    while a.undo().is_some() {
        states.push(a.doc.tree("t").to_value());
    }
    assert_eq!(states.len(), 6);
    assert_eq!(states[5], Value::List(Vec::new()));
    for state in states[..5].iter().rev() {
        a.redo().unwrap();
        assert_eq!(a.doc.tree("t").to_value(), *state);
    }
}

/// A node is created under a parent and moved away, and the parent is then deleted. Undo and redo must reproduce each state.
#[test]
fn moved_node_survives_repeated_undo_and_redo_of_its_original_parent() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut undo = UndoManager::default();
    let mut states = vec![seen(&doc)];
    let mut edit = doc.edit_recorded(1_000, &mut undo);
    let mut tree = edit.tree("t");
    let above = tree.create(None, 0).unwrap();
    let node = tree.create(Some(above), 0).unwrap();
    tree.move_to(node, None, 0).unwrap();
    let _ = edit.commit();
    states.push(seen(&doc));
    let mut edit = doc.edit_recorded(9_000, &mut undo);
    assert!(edit.tree("t").delete(above).unwrap());
    let _ = edit.commit();
    states.push(seen(&doc));
    let mut at = 2;
    for next in [1, 0, 1, 2, 1, 0, 1, 2, 1, 0] {
        let done = if next < at {
            undo.undo(&mut doc, 9_000)
        } else {
            undo.redo(&mut doc, 9_000)
        };
        assert!(done.is_some());
        assert_eq!(seen(&doc), states[next], "state {next}");
        at = next;
    }
}

#[test]
fn undoing_node_creation_keeps_remotely_added_children() {
    let (mut a, mut b) = pair(|_| ());
    a.edit(|e| assert!(e.tree("t").create(None, 0).is_ok()));
    exchange(&mut a, &mut b);
    let node = a.doc.tree("t").nodes()[0];
    let mut theirs = None;
    b.edit(|e| theirs = Some(e.tree("t").create(Some(node), 0).unwrap()));
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(a.doc.tree("t").nodes(), [theirs.unwrap()]);
    exchange(&mut a, &mut b);
}

#[test]
fn undo_reverses_only_own_set_and_counter_edits() {
    let (mut a, mut b) = pair(|e| {
        e.set("s").add("there").unwrap();
        e.counter("c").add(10).unwrap();
    });
    a.edit(|e| e.set("s").add("new").unwrap());
    a.edit(|e| e.set("s").add("there").unwrap());
    a.edit(|e| assert!(e.set("s").delete(&"there".into()).unwrap()));
    a.edit(|e| e.counter("c").add(5).unwrap());
    a.edit(|e| e.counter("c").add(-2).unwrap());
    b.edit(|e| e.counter("c").add(100).unwrap());
    exchange(&mut a, &mut b);
    let sum = |copy: &Copy| copy.doc.counter("c").value();
    let has = |copy: &Copy, value: &str| copy.doc.set("s").has(&value.into());
    assert_eq!(sum(&a), 113);
    a.undo().unwrap();
    a.undo().unwrap();
    assert_eq!(sum(&a), 110);
    a.redo().unwrap();
    assert_eq!(sum(&a), 115);
    a.undo().unwrap();
    a.undo().unwrap();
    assert!(has(&a, "there") && has(&a, "new"));
    a.undo().unwrap();
    assert!(has(&a, "there") && !has(&a, "new"));
    exchange(&mut a, &mut b);
}

#[test]
fn undoing_increment_keeps_later_increments() {
    let mut a = Copy::new(1);
    a.edit(|e| e.counter("c").add(5).unwrap());
    let mut edit = a.doc.edit(5_000);
    edit.counter("c").add(1).unwrap();
    let _ = edit.commit();
    a.undo().unwrap();
    assert_eq!(a.doc.counter("c").value(), 1);
    a.redo().unwrap();
    assert_eq!(a.doc.counter("c").value(), 6);
}

#[test]
fn undoing_container_creation_keeps_remote_content() {
    let (mut a, mut b) = pair(|_| ());
    a.edit(|e| e.map("m").map("trip").set("mine", 1).unwrap());
    a.edit(|e| e.list("l").insert_map(0).unwrap().set("mine", 1).unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").map("trip").set("theirs", 2).unwrap());
    b.edit(|e| e.list("l").map(0).unwrap().set("theirs", 2).unwrap());
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    a.undo().unwrap();
    assert_eq!(a.doc.map("m").map_at("trip").keys(), ["theirs"]);
    assert_eq!(a.doc.list("l").map(0).keys(), ["theirs"]);
    exchange(&mut a, &mut b);
}

#[test]
fn undo_skips_remotely_deleted_containers() {
    let (mut a, mut b) = pair(|e| {
        e.list("l")
            .insert_text(0)
            .unwrap()
            .insert(0, "abc")
            .unwrap();
        e.map("m").text("k").insert(0, "abc").unwrap();
    });
    a.edit(|e| e.list("l").text(0).unwrap().delete(0..1).unwrap());
    a.edit(|e| e.map("m").text("k").delete(0..1).unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.list("l").delete(0..1).unwrap());
    b.edit(|e| assert!(e.map("m").delete("k").unwrap()));
    exchange(&mut a, &mut b);
    assert!(a.undo().is_none());
    assert!(a.values().is_empty());
    assert_eq!(a.at("k"), None);
}

#[test]
fn edits_close_in_time_form_one_undo_step() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut undo = UndoManager::default();
    let typed = |doc: &mut Doc, now, undo: &mut UndoManager| {
        let at = doc.text("t").len();
        // An edit is recorded even if it is dropped without a commit.
        drop(doc.edit_recorded(now, undo).text("t").insert(at, "x"));
    };
    for now in [0, 400, 800, 1_300, 1_400] {
        typed(&mut doc, now, &mut undo);
    }
    undo.stop_grouping();
    typed(&mut doc, 1_401, &mut undo);
    let mut lens = Vec::new();
    while undo.undo(&mut doc, 2_000).is_some() {
        lens.push(doc.text("t").len());
    }
    assert_eq!(lens, [5, 3, 0]);
    assert!(undo.can_redo() && !undo.can_undo());
    undo.clear_redo();
    assert!(!undo.can_redo());
}

#[test]
fn undo_respects_depth_limit_and_scopes_and_returns_attached_data() {
    let scope = Path::root("m", Kind::Map).key("in", Kind::Text);
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut undo = UndoManager::new(UndoOptions {
        scopes: vec![scope.clone()],
        group_ms: 0,
        depth: 2,
    });
    for n in 0..4u8 {
        undo.attach(vec![n]);
        let mut edit = doc.edit_recorded(u64::from(n), &mut undo);
        edit.text("t").insert(0, "out").unwrap();
        edit.map("m").text("in").insert(0, "i").unwrap();
        let _ = edit.commit();
    }
    undo.attach(vec![9]);
    let data = |undone: Option<Undone>| undone.map(|undone| undone.data);
    assert_eq!(data(undo.undo(&mut doc, 9)), Some(vec![3]));
    assert_eq!(data(undo.undo(&mut doc, 9)), Some(vec![2]));
    assert_eq!(data(undo.undo(&mut doc, 9)), None);
    assert_eq!(doc.map("m").text_at("in").to_string(), "ii");
    assert_eq!(doc.text("t").len(), 12);
    assert_eq!(data(undo.redo(&mut doc, 9)), Some(vec![3]));
    assert_eq!(data(undo.redo(&mut doc, 9)), Some(vec![9]));
    undo.forget(&Path::root("m", Kind::Map));
    assert!(!undo.can_undo() && !undo.can_redo());
}

#[test]
fn forgetting_a_path_removes_its_content_from_undo_history() {
    let mut a = Copy::new(1);
    a.edit(|e| e.list("l").insert_map(0).unwrap().set("secret", 1).unwrap());
    a.edit(|e| e.text("t").insert(0, "public").unwrap());
    a.edit(|e| e.list("l").delete(0..1).unwrap());
    a.undo().unwrap();
    let inside = Path::root("l", Kind::List).element(a.doc.list("l").id(0).unwrap(), Kind::Map);
    a.undo.forget(&inside);
    assert!(!a.undo.can_redo());
    assert!(!format!("{:?}", a.undo).contains("secret"));
    a.undo().unwrap();
    assert!(a.undo().is_none());
}

#[test]
fn undo_skips_remotely_erased_content() {
    let secret = |doc: &Doc| format!("{:?}", doc.to_value()).contains("SECRET");
    let make = |e: &mut Edit<'_>| {
        e.text("t").insert(0, "a SECRET b").unwrap();
        e.map("m").set("k", "SECRET").unwrap();
        e.map("m").text("note").insert(0, "SECRET").unwrap();
        e.list("l")
            .insert_map(0)
            .unwrap()
            .set("a", "SECRET")
            .unwrap();
        e.set("s").add("SECRET").unwrap();
        let node = e.tree("o").create(None, 0).unwrap();
        e.tree("o").data(node).set("a", "SECRET").unwrap();
    };
    let (mut a, mut b) = pair(make);
    let node = a.doc.tree("o").children(None)[0];
    a.edit(|e| {
        e.text("t").delete(0..10).unwrap();
        e.map("m").set("k", 1).unwrap();
        e.map("m").delete("note").unwrap();
        e.list("l").delete(0..1).unwrap();
        e.set("s").delete(&"SECRET".into()).unwrap();
        e.tree("o").delete(node).unwrap();
    });
    b.edit(|e| {
        e.text("t").erase(2..8).unwrap();
        e.map("m").erase("k").unwrap();
        e.map("m").erase("note").unwrap();
        e.list("l").erase(0..1).unwrap();
        e.set("s").erase(&"SECRET".into()).unwrap();
        e.tree("o").erase(node).unwrap();
    });
    exchange(&mut a, &mut b);
    assert!(!secret(&a.doc));
    a.undo().unwrap();
    assert!(!secret(&a.doc), "{:?}", a.doc.to_value());
    assert_eq!(
        a.doc.text("t").to_string(),
        "a  b",
        "the rest is there again"
    );
    a.redo().unwrap();
    a.undo().unwrap();
    assert!(!secret(&a.doc));
    a.undo.forget_erased(&a.doc);
    assert!(!format!("{:?}", a.undo).contains("SECRET"));
}

#[test]
fn redo_restores_text_whose_preceding_text_was_undone_remotely() {
    for nested in [false, true] {
        let (mut a, mut b) = pair(|_| {});
        let write = |e: &mut Edit<'_>, at, text| {
            if nested {
                e.map("m").text("t").insert(at, text).unwrap();
            } else {
                e.text("t").insert(at, text).unwrap();
            }
        };
        a.edit(|e| write(e, 0, "Hi "));
        exchange(&mut a, &mut b);
        b.edit(|e| write(e, 3, "Ben"));
        a.undo().unwrap();
        exchange(&mut a, &mut b);
        let before = b.doc.to_value();
        b.undo().unwrap();
        assert_ne!(b.doc.to_value(), before);
        b.redo().unwrap();
        assert_eq!(b.doc.to_value(), before);
    }
}

#[test]
fn write_in_deleted_element_can_be_undone_and_redone() {
    let (mut a, mut b) = pair(|e| {
        e.list("l").insert_map(0).unwrap();
    });
    a.edit(|e| e.list("l").map(0).unwrap().set("note", "mine").unwrap());
    delete_unmarked(&mut b.doc, 1, |e| e.list("l").delete(0..1).unwrap());
    exchange(&mut a, &mut b);
    let before = a.doc.to_value();
    assert_eq!(
        a.doc.list("l").len(),
        1,
        "the deleted element stays visible for its content"
    );
    a.undo().unwrap();
    assert_eq!(a.doc.list("l").len(), 0);
    a.redo().unwrap();
    assert_eq!(a.doc.to_value(), before);
    exchange(&mut a, &mut b);
    assert_eq!(b.doc.to_value(), before);
}

#[test]
fn undo_restores_element_that_had_survived_a_concurrent_delete() {
    type Delete = fn(&mut Edit<'_>);
    let deletions: [Delete; 3] = [
        |e| e.list("l").delete(0..1).unwrap(),
        |e| e.list("l").delete(0..2).unwrap(),
        |e| assert!(e.list("l").map(0).unwrap().delete("note").unwrap()),
    ];
    for delete in deletions {
        let (mut a, mut b) = pair(|e| {
            e.list("l").insert_map(0).unwrap();
            e.list("l").insert_map(1).unwrap();
            e.tree("t").create(None, 0).unwrap();
        });
        let node = a.doc.tree("t").children(None)[0];
        a.edit(|e| {
            e.list("l").map(0).unwrap().set("note", "mine").unwrap();
            e.tree("t").data(node).set("note", "mine").unwrap();
        });
        delete_unmarked(&mut b.doc, 1, |e| {
            e.list("l").delete(0..1).unwrap();
            e.tree("t").delete(node).unwrap();
        });
        exchange(&mut a, &mut b);
        let before = a.doc.to_value();
        a.edit(delete);
        assert_ne!(a.doc.to_value(), before);
        a.undo().unwrap();
        assert_eq!(a.doc.to_value(), before);
        a.edit(|e| assert!(e.tree("t").delete(node).unwrap()));
        a.edit(|e| e.text("other").insert(0, "x").unwrap());
        a.undo().unwrap();
        a.undo().unwrap();
        assert_eq!(a.doc.to_value(), before);
    }
}

#[test]
fn undo_does_not_restore_erased_counter() {
    let mut a = Copy::new(1);
    a.edit(|e| e.counter("c").add(100).unwrap());
    a.edit(|e| {
        assert!(e.erase(&Path::root("c", Kind::Counter)).unwrap());
        e.counter("c").add(7).unwrap();
    });
    a.undo().unwrap();
    assert_eq!(a.doc.counter("c").value(), 0);
    a.redo().unwrap();
    assert_eq!(a.doc.counter("c").value(), 7);
}

#[test]
fn undoing_a_revert_restores_the_previous_container_at_a_key() {
    let mut a = Copy::new(1);
    a.edit(|e| e.map("m").list("k").push("old").unwrap());
    let old = a.doc.clone();
    a.edit(|e| {
        e.mix_kinds();
        e.map("m").text("k").insert(0, "new").unwrap();
    });
    let before = a.doc.to_value();
    a.edit(|e| e.restore(&old).unwrap());
    assert_eq!(a.doc.to_value(), old.to_value());
    a.undo().unwrap();
    assert_eq!(a.doc.to_value(), before);
}

#[test]
fn restored_text_keeps_marks_anchored_on_deleted_characters() {
    let mut a = Copy::new(1);
    a.edit(|e| {
        let mut list = e.list("blocks");
        let mut block = list.insert_map(0).unwrap();
        let mut text = block.text("body");
        text.insert(0, "Oh, Hello world").unwrap();
        text.mark(Unit::Chars, 4..9, "bold", true, Expand::Both)
            .unwrap();
        text.delete(9..15).unwrap();
        text.delete(0..4).unwrap();
    });
    let segments = |doc: &Doc| doc.list("blocks").map(0).text_at("body").segments();
    let before = segments(&a.doc);
    assert_eq!(before.len(), 1);
    a.edit(|e| e.list("blocks").delete(0..1).unwrap());
    a.undo().unwrap();
    assert_eq!(segments(&a.doc), before);
}

#[test]
fn restored_element_merges_with_concurrent_write() {
    let (mut a, mut b) = pair(|e| {
        e.list("l")
            .insert_map(0)
            .unwrap()
            .set("title", "Milk")
            .unwrap();
        let top = e.tree("t").create(None, 0).unwrap();
        let node = e.tree("t").create(Some(top), 0).unwrap();
        e.tree("t").data(node).set("title", "Milk").unwrap();
    });
    let top = a.doc.tree("t").children(None)[0];
    let node = a.doc.tree("t").children(Some(top))[0];
    a.edit(|e| {
        e.list("l").delete(0..1).unwrap();
        e.tree("t").delete(node).unwrap();
    });
    b.edit(|e| {
        e.list("l").map(0).unwrap().set("due", "Monday").unwrap();
        e.tree("t").data(node).set("due", "Monday").unwrap();
    });
    exchange(&mut a, &mut b);
    let merged = a.doc.to_value();
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    for doc in [&a.doc, &b.doc] {
        assert_eq!(doc.list("l").len(), 1);
        let both = doc.list("l").map(0);
        assert_eq!(
            (both.get("title"), both.get("due")),
            (item("Milk"), item("Monday"))
        );
        assert_eq!(doc.tree("t").children(Some(top)), [node]);
        assert_eq!(doc.tree("t").data(node).to_value(), both.to_value());
    }
    a.redo().unwrap();
    assert_eq!(a.doc.to_value(), merged);
}

#[test]
fn content_deleted_by_two_replicas_is_restored_once_when_both_undo() {
    let (mut a, mut b) = pair(|e| {
        e.text("t").insert(0, "abc").unwrap();
        (0..3).for_each(|i| e.list("l").push(i).unwrap());
        e.tree("o").create(None, 0).unwrap();
    });
    let before = seen(&a.doc);
    let node = a.doc.tree("o").children(None)[0];
    for copy in [&mut a, &mut b] {
        copy.edit(|e| {
            e.text("t").delete(0..3).unwrap();
            e.list("l").delete(0..3).unwrap();
            e.tree("o").delete(node).unwrap();
        });
    }
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    assert_eq!(seen(&b.doc), before);
    assert!(b.undo().is_none(), "it is there again");
    assert_eq!(seen(&b.doc), before);
}

/// Another replica deletes an edit and restores it. The author's undo must still revert that edit, not skip to an earlier one.
#[test]
fn own_edit_can_be_undone_after_remote_delete_and_restore() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "<>").unwrap());
    a.edit(|e| e.text("t").insert(1, "first").unwrap());
    a.edit(|e| e.text("t").insert(6, " second").unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.text("t").delete(0..14).unwrap());
    b.undo().unwrap();
    exchange(&mut a, &mut b);
    assert_eq!(a.text(), "<first second>");
    a.undo().unwrap();
    assert_eq!(a.text(), "<first>");
    a.redo().unwrap();
    assert_eq!(a.text(), "<first second>");
    exchange(&mut a, &mut b);
    b.redo().unwrap();
    assert_eq!(
        b.text(),
        "",
        "redo deletes the text again, whichever replica restored it"
    );
}

#[test]
fn redoing_node_creation_reattaches_children_added_by_another_replica() {
    let (mut a, mut b) = pair(|_| ());
    a.edit(|e| drop(e.tree("t").create(None, 0)));
    exchange(&mut a, &mut b);
    let node = a.doc.tree("t").nodes()[0];
    b.edit(|e| {
        let theirs = e.tree("t").create(Some(node), 0).unwrap();
        e.tree("t").data(theirs).set("n", 1).unwrap();
    });
    exchange(&mut a, &mut b);
    let before = seen(&a.doc);
    for _ in 0..3 {
        a.undo().unwrap();
        assert_eq!(a.doc.tree("t").nodes().len(), 1);
        a.redo().unwrap();
        assert_eq!(seen(&a.doc), before);
    }
    exchange(&mut a, &mut b);
}

/// The last undo step created a list and added an element, which another replica has since replaced. Undoing that step
/// would change nothing visible, so undo reverts the step before it.
#[test]
fn undo_takes_a_step_with_no_visible_effect_by_itself() {
    let (mut a, mut b) = pair(|_| ());
    a.edit(|e| e.text("t").insert(0, "typed").unwrap());
    a.edit(|e| e.list("l").push("mine").unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| {
        e.list("l").delete(0..1).unwrap();
        e.list("l").push("theirs").unwrap();
    });
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(a.text(), "typed");
    a.undo().unwrap();
    assert_eq!(a.text(), "");
    assert_eq!(a.values(), ["theirs"].map(Value::from));
    a.redo().unwrap();
    assert_eq!(a.text(), "typed");
    exchange(&mut a, &mut b);
}
