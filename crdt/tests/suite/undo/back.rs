//! Undoing the latest step restores the previous state, whatever history led to that state.

use super::copies::{Copy, bring, exchange};
use crate::docs::delete_unmarked;
use crate::testing::test;
use driftwood_crdt::Edit;

fn assert_undoes(copy: &mut Copy, write: impl FnOnce(&mut Edit<'_>)) {
    let before = copy.doc.to_value();
    copy.edit(write);
    let after = copy.doc.to_value();
    assert_ne!(after, before);
    for _ in 0..2 {
        copy.undo().unwrap();
        assert_eq!(copy.doc.to_value(), before);
        copy.redo().unwrap();
        assert_eq!(copy.doc.to_value(), after);
    }
}

#[test]
fn deleting_restored_text_next_to_erased_text_can_be_undone() {
    let mut ann = Copy::new(1);
    ann.edit(|e| e.text("t").insert(0, "abc").unwrap());
    ann.edit(|e| e.text("t").delete(0..3).unwrap());
    ann.undo().unwrap();
    ann.edit(|e| e.text("t").erase(2..3).unwrap());
    assert_undoes(&mut ann, |e| e.text("t").delete(0..2).unwrap());
}

#[test]
fn undo_restores_list_whose_deleted_element_was_kept_by_a_concurrent_write() {
    let (mut ann, mut ben) = (Copy::new(1), Copy::new(2));
    ann.edit(|e| _ = e.map("m").list("l").insert_map(0).unwrap());
    bring(&ann.doc, &mut ben.doc);
    ben.edit(|e| e.map("m").list("l").delete(0..1).unwrap());
    ann.edit(|e| e.map("m").list("l").map(0).unwrap().set("n", 1).unwrap());
    bring(&ben.doc, &mut ann.doc);
    assert_undoes(&mut ann, |e| assert!(e.map("m").delete("l").unwrap()));
}

#[test]
fn revert_that_replaces_value_with_containers_can_be_undone() {
    let mut ann = Copy::new(1);
    ann.edit(|e| e.map("m").text("k").insert(0, "t").unwrap());
    ann.edit(|e| {
        e.mix_kinds();
        e.map("m").list("k").push(1).unwrap();
    });
    let old = ann.doc.clone();
    ann.edit(|e| e.map("m").set("k", "a value").unwrap());
    assert_undoes(&mut ann, |e| e.restore(&old).unwrap());
}

#[test]
fn deleting_element_restored_by_two_replicas_can_be_undone() {
    let mut copies = [Copy::new(1), Copy::new(2)];
    let [ann, ben] = &mut copies;
    ann.edit(|e| e.list("l").push("x").unwrap());
    bring(&ann.doc, &mut ben.doc);
    for copy in &mut copies {
        copy.edit(|e| e.list("l").delete(0..1).unwrap());
        copy.undo().unwrap();
    }
    let [ann, ben] = &mut copies;
    ben.edit(|e| e.list("l").insert(0, "y").unwrap());
    bring(&ben.doc, &mut ann.doc);
    assert_undoes(ann, |e| e.list("l").delete(1..2).unwrap());
}

#[test]
fn undoing_winning_move_applies_the_concurrent_move() {
    for is_tree in [false, true] {
        let (mut a, mut b) = (Copy::new(1), Copy::new(2));
        let mut nodes = Vec::new();
        for i in 0..3 {
            a.edit(|e| {
                e.list("l").push(i.to_string()).unwrap();
                nodes.push(e.tree("t").create(None, i).unwrap());
            });
        }
        exchange(&mut a, &mut b);
        a.now = b.now + 10_000;
        for (copy, to) in [(&mut a, 2), (&mut b, 1)] {
            copy.edit(|e| {
                if is_tree {
                    e.tree("t").move_to(nodes[0], None, to).unwrap();
                } else {
                    e.list("l").move_to(0, to).unwrap();
                }
            });
        }
        let [won, lost] = [&a, &b].map(|copy| copy.doc.to_value());
        exchange(&mut a, &mut b);
        for _ in 0..2 {
            assert_eq!(a.doc.to_value(), won);
            a.undo().unwrap();
            assert_eq!(a.doc.to_value(), lost);
            a.redo().unwrap();
        }
        exchange(&mut a, &mut b);
    }
}

#[test]
fn undo_restores_moved_element_that_had_survived_a_concurrent_delete() {
    let (mut a, mut b) = (Copy::new(1), Copy::new(2));
    let mut nodes = Vec::new();
    for i in 0..2 {
        a.edit(|e| {
            e.list("l").insert_map(i).unwrap();
            nodes.push(e.tree("t").create(None, i).unwrap());
        });
    }
    exchange(&mut a, &mut b);
    a.edit(|e| {
        e.list("l").map(0).unwrap().set("k", 1).unwrap();
        e.tree("t").data(nodes[0]).set("k", 1).unwrap();
    });
    delete_unmarked(&mut b.doc, 1, |e| {
        e.list("l").delete(0..1).unwrap();
        e.tree("t").delete(nodes[0]).unwrap();
    });
    exchange(&mut a, &mut b);
    a.edit(|e| {
        e.list("l").move_to(0, 1).unwrap();
        e.tree("t").move_to(nodes[0], Some(nodes[1]), 0).unwrap();
    });
    assert_undoes(&mut a, |e| e.list("l").delete(1..2).unwrap());
    assert_undoes(&mut a, |e| _ = e.tree("t").delete(nodes[0]).unwrap());
    exchange(&mut a, &mut b);
}
