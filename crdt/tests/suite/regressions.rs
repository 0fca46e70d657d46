//! Minimal reproductions of bugs that the random schedules found.

use crate::docs::delete_unmarked;
use crate::docs::{doc, sync};
use crate::testing::test;
use driftwood_crdt::codec::Writer;
use driftwood_crdt::{
    ChangeKind, Delta, Doc, Edit, Expand, Item, Kind, ListPatch, Path, ReplicaId,
};
use driftwood_crdt::{
    EditError, ListEdit, MapEdit, TextEdit, TreeEdit, UndoManager, UndoOptions, Unit, Value,
};

fn write<R>(doc: &mut Doc, now: u64, edit: impl FnOnce(&mut Edit<'_>) -> R) -> R {
    let mut open = doc.edit(now);
    let result = edit(&mut open);
    let _ = open.commit();
    result
}

/// An undo manager that makes each edit its own step.
fn one_by_one() -> UndoManager {
    UndoManager::new(UndoOptions {
        group_ms: 0,
        ..UndoOptions::default()
    })
}

#[test]
fn full_state_sync_converges_after_concurrent_tree_erasure() {
    let (mut a, mut b) = (doc(1), doc(2));
    let (top, node) = write(&mut a, 1_000, |e| {
        let top = e.tree("t").create(None, 0).unwrap();
        (top, e.tree("t").create(Some(top), 0).unwrap())
    });
    sync(&a, &mut b);
    write(&mut a, 1_003, |e| {
        e.tree("t").create(Some(node), 0).unwrap()
    });
    write(&mut a, 300_000, |e| {
        e.tree("t").create(Some(top), 1).unwrap()
    });
    write(&mut b, 400_000, |e| {
        assert!(e.erase(&Path::root("t", Kind::Tree)).unwrap());
    });
    let mut a = Doc::load(a.replica(), &a.save()).unwrap();
    sync(&a, &mut b);
    sync(&b, &mut a);
    assert_eq!(a.canonical(), b.canonical());
}

#[test]
fn restored_tombstones_are_collected_again() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 0, |e| e.text("t").insert(0, "ab").unwrap());
    write(&mut a, 0, |e| e.text("t").insert(2, "c").unwrap());
    sync(&a, &mut b);
    write(&mut a, 0, |e| e.text("t").insert(3, "d").unwrap());
    write(&mut b, 0, |e| e.text("t").delete(0..3).unwrap());
    assert_eq!(b.collect_garbage(0, 0, &[]), 3);
    sync(&a, &mut b);
    write(&mut b, 0, |e| e.text("t").delete(0..1).unwrap());
    assert_eq!(
        b.collect_garbage(0, 0, &[]),
        4,
        "the restored tombstones are collected again"
    );
    write(&mut b, 0, |e| {
        assert!(e.erase(&Path::root("t", Kind::Text)).unwrap());
    });
    sync(&b, &mut a);
    assert_eq!(a.canonical(), b.canonical());
}

#[test]
fn undoing_deletion_preserves_marks() {
    let mut a = doc(1);
    let mut undo = one_by_one();
    let mut edit = a.edit_recorded(0, &mut undo);
    edit.text("t").insert(0, "🌊!").unwrap();
    edit.text("t")
        .mark(Unit::Chars, 0..1, "bold", 2, Expand::Before)
        .unwrap();
    edit.text("t").replace(0..1, "x").unwrap();
    edit.text("t").insert(2, "x").unwrap();
    let _ = edit.commit();
    let before = a.text("t").segments();
    let mut edit = a.edit_recorded(0, &mut undo);
    edit.text("t")
        .mark(Unit::Chars, 0..3, "bold", 3, Expand::Before)
        .unwrap();
    let _ = edit.commit();
    let mut edit = a.edit_recorded(0, &mut undo);
    edit.text("t").delete(1..3).unwrap();
    let _ = edit.commit();
    let _ = undo.undo(&mut a, 0).expect("the deletion");
    let _ = undo.undo(&mut a, 0).expect("the mark");
    assert_eq!(a.text("t").segments(), before);
}

#[test]
fn undo_does_not_reveal_value_that_lost_a_conflict() {
    let (mut a, mut b) = (doc(1), doc(2));
    let mut undo = UndoManager::default();
    write(&mut a, 1_000, |e| e.map("m").set("k", "value").unwrap());
    write(&mut b, 2_000, |e| {
        e.map("m").list("k").insert(0, 1).unwrap();
    });
    sync(&a, &mut b);
    sync(&b, &mut a);
    let shown = a.to_value();
    assert_eq!(a.map("m").get("k"), Some(Item::Container(Kind::List)));
    let mut edit = a.edit_recorded(3_000, &mut undo);
    edit.mix_kinds();
    edit.map("m").text("k").insert(0, "text").unwrap();
    let _ = edit.commit();
    assert_eq!(a.map("m").get("k"), Some(Item::Container(Kind::Text)));
    let _ = undo.undo(&mut a, 4_000).expect("the text");
    assert_eq!(a.map("m").conflicts("k").len(), 2, "the value is back");
    sync(&a, &mut b);
    assert_eq!((a.to_value(), b.to_value()), (shown.clone(), shown));
    let _ = undo.redo(&mut a, 5_000).expect("the text");
    assert_eq!(a.map("m").get("k"), Some(Item::Container(Kind::Text)));
}

#[test]
fn undo_keeps_concurrent_write_visible() {
    let (mut a, mut b) = (doc(1), doc(2));
    let mut undo = UndoManager::default();
    let mark = |e: &mut Edit<'_>, value: i64| {
        let mut text = e.text("t");
        text.mark(Unit::Chars, 0..1, "size", value, Expand::None)
            .unwrap();
    };
    write(&mut a, 1_000, |e| {
        e.map("m").set("k", 1).unwrap();
        e.text("t").insert(0, "x").unwrap();
        mark(e, 1);
    });
    sync(&a, &mut b);
    let mut edit = a.edit_recorded(2_000, &mut undo);
    edit.map("m").set("k", 2).unwrap();
    mark(&mut edit, 2);
    let _ = edit.commit();
    write(&mut b, 3_000, |e| {
        e.map("m").set("k", 3).unwrap();
        mark(e, 3);
    });
    sync(&b, &mut a);
    let shown = |doc: &Doc| (doc.map("m").get("k"), doc.text("t").segments());
    let before = shown(&a);
    assert_eq!(before.0, Some(Item::Value(3.into())));
    let _ = undo.undo(&mut a, 4_000).expect("both");
    assert_eq!(shown(&a), before);
    let _ = undo.redo(&mut a, 5_000).expect("both");
    assert_eq!(shown(&a), before);
    sync(&a, &mut b);
    assert_eq!(shown(&b), before);
}

#[test]
fn undo_restores_parent_and_moved_child() {
    let mut a = doc(1);
    let mut undo = one_by_one();
    let (parent, node) = write(&mut a, 10, |edit| {
        let parent = edit.tree("t").create(None, 0).unwrap();
        (parent, edit.tree("t").create(Some(parent), 0).unwrap())
    });
    let before = a.to_value();
    // The clock has gone backwards.
    let mut edit = a.edit_recorded(5, &mut undo);
    edit.tree("t").move_to(node, None, 1).unwrap();
    edit.tree("t").delete(parent).unwrap();
    let _ = edit.commit();
    let _ = undo.undo(&mut a, 5).expect("the step");
    assert_eq!(a.to_value(), before);
}

/// One undo step moves a node, and the next deletes its original parent. Hundreds of other deletions are undone between
/// the undos of these two steps.
#[test]
fn undoing_move_restores_parent_after_many_other_undos() {
    let mut a = doc(1);
    let mut undo = one_by_one();
    let (parent, node) = write(&mut a, 10, |edit| {
        edit.list("l").push("one").unwrap();
        let parent = edit.tree("t").create(None, 0).unwrap();
        (parent, edit.tree("t").create(Some(parent), 0).unwrap())
    });
    let before = a.to_value();
    let mut edit = a.edit_recorded(20, &mut undo);
    edit.tree("t").move_to(node, None, 1).unwrap();
    let _ = edit.commit();
    let mut edit = a.edit_recorded(30, &mut undo);
    edit.tree("t").delete(parent).unwrap();
    let _ = edit.commit();
    let _ = undo.undo(&mut a, 40).expect("the deletion");
    for now in 0..600 {
        let mut edit = a.edit_recorded(50 + now, &mut undo);
        edit.list("l").delete(0..1).unwrap();
        let _ = edit.commit();
        let _ = undo.undo(&mut a, 50 + now).expect("the deletion");
    }
    let _ = undo.undo(&mut a, 700).expect("the move");
    assert_eq!(a.to_value(), before);
}

#[test]
fn counter_undo_works_across_replica_id_change() {
    let mut a = doc(1);
    let mut undo = one_by_one();
    let add = |a: &mut Doc, by, undo: &mut UndoManager| {
        let mut edit = a.edit_recorded(10, undo);
        edit.counter("n").add(by).unwrap();
        let _ = edit.commit();
        a.to_value()
    };
    let mut shown = vec![a.to_value(), add(&mut a, -3, &mut undo)];
    let mut a = Doc::load(ReplicaId::new(2), &a.save()).unwrap();
    shown.push(add(&mut a, 2, &mut undo));
    shown.push(add(&mut a, -1, &mut undo));
    for _ in 0..2 {
        for before in shown.iter().rev().skip(1) {
            let _ = undo.undo(&mut a, 10).expect("a step");
            assert_eq!(a.to_value(), *before);
        }
        for after in shown.iter().skip(1) {
            let _ = undo.redo(&mut a, 10).expect("it was undone");
            assert_eq!(a.to_value(), *after);
        }
    }
}

#[test]
fn redo_repeats_deletion_of_counter_with_value_zero() {
    let (mut a, mut b) = (doc(1), doc(2));
    let mut undo = UndoManager::default();
    write(&mut b, 10, |edit| {
        edit.map("m").counter("n").add(0).unwrap();
    });
    sync(&b, &mut a);
    let mut edit = a.edit_recorded(20, &mut undo);
    assert!(edit.map("m").delete("n").unwrap());
    let _ = edit.commit();
    let deleted = a.to_value();
    let _ = undo.undo(&mut a, 30).expect("the deletion");
    assert_eq!(a.to_value(), b.to_value());
    let _ = undo.redo(&mut a, 40).expect("it was undone");
    assert_eq!(a.to_value(), deleted);
}

#[test]
fn redo_reapplies_move_that_overrode_concurrent_moves() {
    let (mut a, mut b) = (doc(1), doc(2));
    let mut undo = UndoManager::default();
    let (left, right, node) = write(&mut a, 10, |edit| {
        let mut tree = edit.tree("t");
        let [left, right] = [0, 1].map(|i| tree.create(None, i).unwrap());
        (left, right, tree.create(Some(left), 0).unwrap())
    });
    sync(&a, &mut b);
    write(&mut a, 20, |edit| {
        edit.tree("t").move_to(node, None, 2).unwrap();
    });
    write(&mut b, 30, |edit| {
        edit.tree("t").move_to(node, Some(left), 0).unwrap();
    });
    sync(&b, &mut a);
    let before = a.to_value();
    let mut edit = a.edit_recorded(40, &mut undo);
    edit.tree("t").move_to(node, Some(right), 0).unwrap();
    let _ = edit.commit();
    let after = a.to_value();
    let _ = undo.undo(&mut a, 50).expect("the move");
    assert_eq!(a.to_value(), before);
    let _ = undo.redo(&mut a, 60).expect("it was undone");
    assert_eq!(a.to_value(), after);
}

/// A crafted delta moves an unknown element, whose ID names a replica that has made no changes. The document's encoding
/// must still include that replica in its list of replica IDs.
#[test]
fn encoding_lists_referenced_replica_that_made_no_changes() {
    let mut ada = doc(7);
    write(&mut ada, 0, |e| e.list("").push(1).unwrap());
    let seen = ada.version().get(ReplicaId::new(7));
    let mut moved = Writer::new();
    // Header: full encoding, timestamps from minute 0, two replicas, and one change that follows all of Ada's.
    moved.raw(&[0x0a, 0, 2]);
    moved.u64_le(3);
    moved.u64_le(7);
    moved.raw(&[1, 1]);
    moved.varint(seen);
    moved.raw(&[1, 1, 1]);
    // Content: the list named "" with one entry, a move of element 5 of the other replica. The delta has no removals.
    moved.raw(&[2, 0, 0x11, 0, 0]);
    moved.raw(&[1, 3, 1, 1]);
    moved.varint(seen);
    moved.raw(&[0, 0, 0x30, 0, 0, 5, 0, 0, 0]);
    let mut ben = doc(8);
    sync(&ada, &mut ben);
    ben.merge(&Delta::decode(&moved.into_vec()).unwrap())
        .unwrap();
    // The document has one writer in the first round and two in the second. Both encodings must also list replica 3,
    // which only the move refers to.
    for _ in 0..2 {
        let whole = ben.canonical();
        assert!(whole.windows(8).any(|id| id == 3u64.to_le_bytes()));
        let loaded = Doc::load(ben.replica(), &ben.save()).unwrap();
        assert_eq!(loaded.canonical(), whole);
        write(&mut ben, 0, |e| e.list("").push(2).unwrap());
    }
}

#[test]
fn moved_element_that_survived_a_concurrent_delete_stays_after_a_large_merge() {
    let (mut a, mut b, mut c) = (doc(1), doc(2), doc(3));
    write(&mut a, 0, |e| {
        let mut list = e.list("l");
        list.insert_text(0).unwrap();
        list.push("last").unwrap();
    });
    sync(&a, &mut b);
    delete_unmarked(&mut b, 1, |e| e.list("l").delete(0..2).unwrap());
    write(&mut a, 1, |e| {
        let mut list = e.list("l");
        list.text(0).unwrap().insert(0, "typed").unwrap();
        list.move_to(0, 1).unwrap();
    });
    sync(&b, &mut a);
    assert_eq!(
        a.list("l").len(),
        1,
        "a concurrent write keeps the element visible"
    );
    for number in 0..80 {
        write(&mut c, 2, |e| e.list("l").insert(0, number).unwrap());
    }
    sync(&c, &mut a);
    assert_eq!(a.list("l").len(), 81);
    let mut fresh = doc(4);
    sync(&a, &mut fresh);
    assert_eq!(a.to_value(), fresh.to_value());
}

#[test]
fn element_that_survived_a_concurrent_delete_stays_visible_when_overwritten() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 0, |e| {
        let mut list = e.list("l");
        list.push("first").unwrap();
        list.insert_map(1).unwrap().set("done", false).unwrap();
    });
    sync(&a, &mut b);
    write(&mut a, 1, |e| {
        e.list("l").map(1).unwrap().set("done", true).unwrap();
    });
    delete_unmarked(&mut b, 1, |e| e.list("l").delete(1..2).unwrap());
    sync(&a, &mut b);
    sync(&b, &mut a);
    for times in [1, 2] {
        // Test one write and two writes per edit, because an edit with a single write takes a fast path.
        write(&mut a, 2, |e| {
            let mut list = e.list("l");
            let mut map = list.map(1).unwrap();
            (0..times).for_each(|time| map.set("done", times * 2 + time).unwrap());
        });
        let changes = b.merge(&a.delta_since(b.version())).unwrap();
        let kinds: Vec<&ChangeKind> = changes.iter().map(|(_, kind)| kind).collect();
        assert!(matches!(kinds[..], [ChangeKind::Map(_)]), "{kinds:?}");
    }
    write(&mut a, 3, |e| {
        let _ = e.list("l").map(1).unwrap().delete("done").unwrap();
    });
    let changes = b.merge(&a.delta_since(b.version())).unwrap();
    let list = changes.of(&Path::root("l", Kind::List)).unwrap();
    let gone = ListPatch {
        at: 1,
        deleted: 1,
        inserted: 0,
    };
    assert_eq!(list, &ChangeKind::List(vec![gone]));
    assert_eq!(b.list("l").len(), 1, "nothing is left in it");
}

#[test]
fn element_that_survived_a_concurrent_delete_can_be_emptied() {
    for kind in [Kind::List, Kind::Tree] {
        let (mut a, mut b) = (doc(1), doc(2));
        let node = write(&mut a, 0, |e| {
            let mut outer = e.list("l");
            outer.insert_child(0, kind).unwrap();
            let inner = outer.child(0, kind).unwrap();
            if kind == Kind::Tree {
                return Some(TreeEdit::from(inner).create(None, 0).unwrap());
            }
            ListEdit::from(inner).insert_map(0).unwrap();
            None
        });
        sync(&a, &mut b);
        write(&mut a, 1, |e| {
            let mut outer = e.list("l");
            let inner = outer.child(0, kind).unwrap();
            if let Some(node) = node {
                TreeEdit::from(inner).data(node).set("k", 1).unwrap();
            } else {
                let mut inner = ListEdit::from(inner);
                inner.map(0).unwrap().set("k", 1).unwrap();
            }
        });
        delete_unmarked(&mut b, 1, |e| e.list("l").delete(0..1).unwrap());
        sync(&b, &mut a);
        let mut edit = a.edit(2);
        let mut outer = edit.list("l");
        let inner = outer.child(0, kind).unwrap();
        match node {
            Some(node) => assert_eq!(TreeEdit::from(inner).delete(node), Ok(true)),
            None => assert_eq!(ListEdit::from(inner).delete(0..1), Ok(())),
        }
        let _ = edit.commit();
        assert_eq!(
            a.list("l").len(),
            0,
            "the deleted element has no live content left"
        );
        sync(&a, &mut b);
        assert_eq!(a.canonical(), b.canonical());
    }
}

#[test]
fn invalid_path_is_rejected() {
    let mut doc = doc(1);
    let node = write(&mut doc, 1_000, |e| {
        e.list("l").push(1).unwrap();
        e.text("t").insert(0, "x").unwrap();
        e.tree("tree").create(None, 0).unwrap()
    });
    let before = doc.canonical();
    for path in [
        Path::root("l", Kind::List).key("x", Kind::Map),
        Path::root("t", Kind::Text).key("x", Kind::Map),
        Path::root("tree", Kind::Tree).key("x", Kind::Map),
        Path::root("tree", Kind::Tree).element(node, Kind::Text),
    ] {
        write(&mut doc, 2_000, |e| {
            let refused = if path.segments()[1].kind == Kind::Map {
                MapEdit::from(e.at(&path)).set("k", 1)
            } else {
                TextEdit::from(e.at(&path)).insert(0, "x")
            };
            assert_eq!(refused, Err(EditError::BadPath), "{path:?}");
        });
    }
    assert!(doc.canonical() == before);
    assert!(Doc::load(ReplicaId::new(1), &doc.save()).is_ok());
}

#[test]
fn erase_past_the_end_fails_immediately() {
    let mut doc = doc(1);
    write(&mut doc, 1_000, |e| e.list("l").push(1).unwrap());
    let refused = write(&mut doc, 2_000, |e| e.list("l").erase(0..usize::MAX - 1));
    assert!(matches!(
        refused,
        Err(EditError::OutOfBounds { len: 1, .. })
    ));
}

#[test]
fn an_embed_may_be_null() {
    let mut doc = doc(1);
    write(&mut doc, 1_000, |e| {
        e.text("t").embed(Unit::Chars, 0, Value::Null).unwrap();
    });
    assert_eq!(doc.text("t").segments()[0].embed, Some(Value::Null));
}

/// The sets have enough elements to span several chunks of the index that maps each dot to its container.
#[test]
fn deletions_from_sets_with_interleaved_writes_sync_correctly() {
    let (mut doc, mut other) = (doc(1), doc(2));
    let mut edit = |change: &dyn Fn(&mut Edit<'_>)| {
        let mut edit = doc.edit(1_000);
        change(&mut edit);
        other.merge_encoded(&edit.commit_encoded()).unwrap();
        assert!(doc.canonical() == other.canonical());
    };
    edit(&|e| e.set("c").add(-1).unwrap());
    for i in 0..124 {
        let set = if i % 2 == 0 { "a" } else { "b" };
        edit(&|e| e.set(set).add(i).unwrap());
    }
    (0..4).for_each(|i| edit(&|e| e.set("c").add(i).unwrap()));
    edit(&|e| e.set("a").add(1_000).unwrap());
    edit(&|e| e.set("b").add(1_000).unwrap());
    edit(&|e| assert!(e.set("b").delete(&123.into()).unwrap()));
    edit(&|e| assert!(e.set("c").delete(&2.into()).unwrap()));
}

#[test]
fn merge_emits_change_event_when_concurrent_write_restores_a_deleted_key() {
    let (mut a, mut b) = (doc(1), doc(2));
    let milk = Path::root("todos", Kind::Map).key("milk", Kind::Map);
    write(&mut a, 0, |e| MapEdit::from(e.at(&milk)).set("done", false)).unwrap();
    sync(&a, &mut b);
    // One replica deletes the map while the other writes to it.
    delete_unmarked(&mut a, 1, |e| {
        assert!(e.map("todos").delete("milk").unwrap());
    });
    write(&mut b, 1, |e| MapEdit::from(e.at(&milk)).set("done", true)).unwrap();
    let changes = a.merge(&b.delta_since(a.version())).unwrap();
    assert!(a.map("todos").has("milk"));
    let told = changes.of(&Path::root("todos", Kind::Map));
    assert!(matches!(told, Some(ChangeKind::Map(keys)) if keys.contains("milk")));
    // The deleted key was visible only because of the concurrent write. Deleting that value hides the key again.
    write(&mut b, 2, |e| MapEdit::from(e.at(&milk)).delete("done")).unwrap();
    let changes = a.merge(&b.delta_since(a.version())).unwrap();
    assert!(!a.map("todos").has("milk"));
    let told = changes.of(&Path::root("todos", Kind::Map));
    assert!(matches!(told, Some(ChangeKind::Map(keys)) if keys.contains("milk")));
}

/// The generator of random edits must return the error of a refused edit. Otherwise the tests would skip their checks
/// for that case.
#[test]
fn random_edit_helper_returns_error_for_cyclic_move() {
    let mut doc = doc(1);
    doc.edit(0).tree("a").create(None, 0).unwrap();
    // Each of these edit kinds (`what`) tries to make the tree's only node a child of itself.
    for what in (25..=u8::MAX).step_by(28) {
        let moved = crate::support::edit(&mut doc, |doc| doc.edit(1), what, 0, 1, 1);
        assert!(moved.is_err(), "{what}");
    }
}
