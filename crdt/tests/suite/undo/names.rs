//! Restored elements and nodes keep their IDs, so that concurrent edits and references still apply to them.

use std::collections::BTreeSet;

use crate::testing::test;
use driftwood_crdt::{Dot, Expand, Unit, Value};
use proptest::prelude::*;

use super::copies::{Copy, bring, exchange, pair, seen};
use super::item;

/// Two synced replicas with a list (of maps, called cards, and one plain value) and a tree of two nodes.
fn board() -> (Copy, Copy) {
    pair(|e| {
        let mut list = e.list("l");
        for (i, title) in ["Milk", "Bread"].into_iter().enumerate() {
            let mut card = list.insert_map(i).unwrap();
            card.set("title", title).unwrap();
        }
        list.push("plain").unwrap();
        let top = e.tree("t").create(None, 0).unwrap();
        let node = e.tree("t").create(Some(top), 0).unwrap();
        e.tree("t").data(node).set("title", "Milk").unwrap();
    })
}

fn ids(copy: &Copy) -> (Vec<Dot>, Vec<Dot>) {
    (copy.doc.list("l").ids(), copy.doc.tree("t").nodes())
}

fn delete_all(copy: &mut Copy) {
    let top = copy.doc.tree("t").children(None)[0];
    copy.edit(|e| {
        e.list("l").delete(0..3).unwrap();
        assert!(e.tree("t").delete(top).unwrap());
    });
}

#[test]
fn element_ids_survive_repeated_undo_and_redo() {
    let (mut a, mut b) = board();
    let (before, names) = (seen(&a.doc), ids(&a));
    delete_all(&mut a);
    for _ in 0..3 {
        a.undo().unwrap();
        assert_eq!((seen(&a.doc), ids(&a)), (before.clone(), names.clone()));
        exchange(&mut a, &mut b);
        assert_eq!(ids(&b), names);
        a.redo().unwrap();
        assert!(a.doc.list("l").is_empty() && a.doc.tree("t").nodes().is_empty());
        exchange(&mut a, &mut b);
    }
    a.undo().unwrap();
    b.edit(|e| drop(e.list("l").delete(0..0)));
    exchange(&mut a, &mut b);
    b.edit(|e| e.list("l").delete(0..2).unwrap());
    b.undo().unwrap();
    exchange(&mut a, &mut b);
    assert_eq!((seen(&a.doc), ids(&a)), (before, names));
}

/// The replica, the action (insert, delete, move, undo, redo or sync) and two random parameters.
type Step = (usize, u8, usize, usize);

fn play(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut all = [1, 2, 3].map(Copy::new);
    for ((who, what, a, b), new) in steps.into_iter().zip(0..) {
        let copy = &mut all[who];
        let (len, nodes) = (copy.doc.list("l").len(), copy.doc.tree("t").nodes());
        let node = |at: usize| nodes.get(at % (nodes.len() + 1)).copied();
        match what {
            0 | 1 => copy.edit(|e| {
                e.list("l").insert(a % (len + 1), new).unwrap();
                let node = e.tree("t").create(node(b), 0).unwrap();
                e.tree("t").data(node).set("n", new).unwrap();
            }),
            2 => copy.edit(|e| {
                let at = a % (len + 1);
                e.list("l").delete(at..len.min(at + 1 + b % 3)).unwrap();
            }),
            3 => copy.edit(|e| {
                // The move fails if it would form a cycle.
                let _ = node(a).map(|it| e.tree("t").move_to(it, node(b), 0));
                if len > 0 {
                    e.list("l").move_to(a % len, b % len).unwrap();
                }
            }),
            4 => copy.edit(|e| _ = node(a).map(|it| e.tree("t").delete(it))),
            5 | 6 => drop(copy.undo()),
            7 => drop(copy.redo()),
            _ => {
                let [one, other] = all.get_disjoint_mut([who, (who + 1 + a % 2) % 3]).unwrap();
                exchange(one, other);
            }
        }
    }
    for (one, other) in [(0, 1), (1, 2), (0, 1)] {
        let [one, other] = all.get_disjoint_mut([one, other]).unwrap();
        exchange(one, other);
    }
    let values = all[0].values();
    let once: BTreeSet<&Value> = values.iter().collect();
    prop_assert_eq!(once.len(), values.len(), "duplicate value");
    let tree = all[0].doc.tree("t");
    let data = tree
        .nodes()
        .into_iter()
        .map(|node| tree.data(node).get("n"));
    let data: Vec<String> = data.map(|item| format!("{item:?}")).collect();
    let once: BTreeSet<&String> = data.iter().collect();
    prop_assert_eq!(once.len(), data.len(), "duplicate node");
    Ok(())
}

proptest! {
    #![proptest_config(crate::testing::cases(256))]

    /// However many replicas restore an element concurrently, it appears once.
    #[test]
    fn restored_elements_are_never_duplicated(
        steps in prop::collection::vec((0..3usize, 0..10u8, 0..8usize, 0..8usize), 0..60),
    ) {
        play(steps)?;
    }
}

/// If undo restored the element under a new ID, the concurrent write would resurrect the old element as a duplicate.
#[test]
fn concurrent_write_applies_to_restored_element() {
    let (mut a, mut b) = board();
    let names = ids(&a);
    let node = a.doc.tree("t").nodes()[1];
    delete_all(&mut a);
    a.undo().unwrap();
    b.edit(|e| {
        e.list("l").map(0).unwrap().set("due", "Monday").unwrap();
        e.tree("t").data(node).set("due", "Monday").unwrap();
        e.list("l").move_to(0, 2).unwrap();
    });
    exchange(&mut a, &mut b);
    let [milk, bread, plain] = names.0[..] else {
        panic!("there were three")
    };
    assert_eq!(ids(&a), (vec![bread, plain, milk], names.1));
    let card = a.doc.list("l").map(2);
    assert_eq!(
        [card.get("title"), card.get("due")],
        [item("Milk"), item("Monday")]
    );
    assert_eq!(a.doc.tree("t").data(node).to_value(), card.to_value());
}

#[test]
fn concurrent_restorations_give_one_element() {
    let (mut a, mut b) = board();
    let (before, names) = (seen(&a.doc), ids(&a));
    for copy in [&mut a, &mut b] {
        delete_all(copy);
        copy.undo().unwrap();
    }
    exchange(&mut a, &mut b);
    assert_eq!((seen(&a.doc), ids(&a)), (before, names));
    b.redo().unwrap();
    exchange(&mut a, &mut b);
    assert!(
        a.doc.list("l").is_empty(),
        "a redo removes both restorations"
    );
    assert!(a.redo().is_none());
}

/// An element that undo restored stays visible when its content is deleted. In contrast, a deleted element that is
/// visible only because of a concurrent write disappears with that content.
#[test]
fn element_restored_by_undo_stays_visible_when_its_content_is_deleted() {
    let (mut a, mut b) = board();
    let names = ids(&a);
    delete_all(&mut a);
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    b.edit(|e| assert!(e.list("l").map(0).unwrap().delete("title").unwrap()));
    exchange(&mut a, &mut b);
    assert_eq!(ids(&a), names);
    assert_eq!(a.values()[0], Value::Map([].into_iter().collect()));
    a.edit(|e| e.list("l").map(0).unwrap().set("title", "Eggs").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(b.doc.list("l").map(0).get("title"), item("Eggs"));
}

#[test]
fn revert_keeps_element_ids() {
    let (mut a, mut b) = board();
    let (before, names, old) = (seen(&a.doc), ids(&a), a.doc.clone());
    delete_all(&mut a);
    a.edit(|e| e.list("l").push("new").unwrap());
    b.edit(|e| e.list("l").map(1).unwrap().set("due", "Monday").unwrap());
    let _ = a.doc.revert_to(&old, 9_000).unwrap();
    a.doc.assert_invariants();
    assert_eq!((seen(&a.doc), ids(&a)), (before, names.clone()));
    exchange(&mut a, &mut b);
    assert_eq!(ids(&b), names);
    assert_eq!(b.doc.list("l").map(1).get("due"), item("Monday"));
}

/// A replica that has garbage-collected the deleted elements' tombstones receives them again when the elements are restored.
#[test]
fn restored_elements_keep_ids_after_remote_garbage_collection() {
    let (mut a, mut b) = board();
    let (before, names) = (seen(&a.doc), ids(&a));
    delete_all(&mut a);
    exchange(&mut a, &mut b);
    assert!(b.doc.collect_garbage(9_000, 0, &[]) > 0);
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    assert_eq!((seen(&b.doc), ids(&b)), (before, names));
    let held = a.undo.gc_roots();
    a.doc.collect_garbage(9_000, 0, &held);
    b.doc.collect_garbage(9_000, 0, &[]);
    b.edit(|e| e.list("l").map(0).unwrap().set("due", "Monday").unwrap());
    exchange(&mut a, &mut b);
}

#[test]
fn undo_restores_mark_next_to_text_deleted_by_a_redo() {
    let (mut a, mut b) = pair(|e| e.text("a").insert(0, "a").unwrap());
    a.edit(|e| e.text("a").delete(0..1).unwrap());
    a.undo().unwrap();
    a.redo().unwrap();
    b.edit(|e| {
        e.text("a").insert(0, "b").unwrap();
        let mut text = e.text("a");
        text.mark(Unit::Chars, 0..1, "bold", true, Expand::After)
            .unwrap();
    });
    bring(&a.doc, &mut b.doc);
    let before = b.doc.text("a").segments();
    assert_eq!(before[0].marks.len(), 1);
    b.edit(|e| e.text("a").delete(0..1).unwrap());
    b.undo().unwrap();
    assert_eq!(b.doc.text("a").segments(), before);
}
