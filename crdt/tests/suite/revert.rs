//! Reverting lists and trees after deletions that were concurrent with moves and insertions.

use crate::docs::{doc, exchange, write};
use crate::testing::test;
use driftwood_crdt::{Doc, Dot, Edit, UndoManager, Value};
use proptest::prelude::*;

fn seen(doc: &Doc) -> (Vec<Value>, Value) {
    (doc.list("l").values(), doc.tree("t").to_value())
}

/// Reverts to `old`, undoes that, and reverts again.
fn assert_reverts(doc: &mut Doc, old: &Doc) {
    let mut undo = UndoManager::default();
    let mut edit = doc.edit_recorded(9_000, &mut undo);
    edit.restore(old).unwrap();
    let _ = edit.commit();
    doc.assert_invariants();
    assert_eq!(seen(doc), seen(old));
    undo.undo(doc, 9_001);
    doc.assert_invariants();
    doc.revert_to(old, 9_002).unwrap();
    assert_eq!(seen(doc), seen(old));
}

fn node(edit: &mut Edit<'_>, under: Option<Dot>, index: usize, name: i64) {
    let node = edit.tree("t").create(under, index).unwrap();
    edit.tree("t").data(node).set("name", name).unwrap();
}

/// Starts with two elements and two nodes. Two replicas edit them concurrently, and the first then reverts.
fn after(mine: impl Fn(&mut Edit<'_>, [Dot; 2]), theirs: impl Fn(&mut Edit<'_>, [Dot; 2])) {
    let (mut ann, mut ben) = (doc(1), doc(2));
    write(&mut ann, 1, |edit| {
        for (index, name) in [(0, 10), (1, 11)] {
            edit.list("l").push(name).unwrap();
            node(edit, None, index, name);
        }
    });
    exchange(&mut ann, &mut ben);
    let old = ann.clone();
    let nodes = old.tree("t").children(None).try_into().unwrap();
    write(&mut ann, 2, |edit| mine(edit, nodes));
    write(&mut ben, 3, |edit| theirs(edit, nodes));
    exchange(&mut ann, &mut ben);
    assert_reverts(&mut ann, &old);
    exchange(&mut ann, &mut ben);
}

#[test]
fn revert_restores_deleted_and_moved_element() {
    after(
        |edit, _| edit.list("l").delete(0..1).unwrap(),
        |edit, _| edit.list("l").move_to(0, 1).unwrap(),
    );
}

#[test]
fn revert_restores_deleted_and_moved_node() {
    after(
        |edit, [_, y]| assert!(edit.tree("t").delete(y).unwrap()),
        |edit, [x, y]| edit.tree("t").move_to(y, Some(x), 0).unwrap(),
    );
}

#[test]
fn revert_restores_node_with_concurrent_child() {
    after(
        |edit, nodes| assert!(nodes.iter().all(|&x| edit.tree("t").delete(x).unwrap())),
        |edit, [x, _]| node(edit, Some(x), 0, 12),
    );
}

#[test]
fn revert_distinguishes_text_container_from_equal_string() {
    let mut doc = doc(1);
    write(&mut doc, 1, |edit| {
        let mut list = edit.list("l");
        list.insert_text(0).unwrap().insert(0, "x").unwrap();
        list.push("x").unwrap();
        list.push("x").unwrap();
    });
    let old = doc.clone();
    write(&mut doc, 2, |edit| edit.list("l").move_to(0, 2).unwrap());
    assert_reverts(&mut doc, &old);
    assert_eq!(doc.list("l").ids(), old.list("l").ids());
}

/// A random edit of the list or the tree. Invalid edits are skipped.
fn act(doc: &mut Doc, now: u32, what: u8, (a, b): (usize, usize)) {
    let (nodes, len) = (doc.tree("t").nodes(), doc.list("l").len());
    let [x, y] = [a, b].map(|at| nodes.get(at % (nodes.len() + 1)).copied());
    let (from, to) = (a % (len + 1), b % (len + 1));
    write(doc, now.into(), |edit| match (what, x) {
        (0, _) => edit.list("l").insert(from, now).unwrap(),
        (1, _) => drop(edit.list("l").insert_map(from).unwrap().set("k", now)),
        (2, _) => drop(edit.list("l").delete(from..from + 1)),
        (3, _) => drop(edit.list("l").move_to(from, to)),
        (4, _) => drop(edit.list("l").map(from).map(|mut map| map.set("k", now))),
        (5, Some(x)) => drop(edit.tree("t").delete(x)),
        (6 | 7, Some(x)) => drop(edit.tree("t").move_to(x, y, a % 2)),
        (8, Some(x)) => edit.tree("t").data(x).set("k", now).unwrap(),
        _ => node(edit, y, 0, now.into()),
    });
}

proptest! {
    #![proptest_config(crate::testing::cases(256))]

    #[test]
    fn concurrent_edits_can_be_reverted(
        steps in prop::collection::vec((0usize..2, 0u8..14, 0usize..60, 0usize..60), 10..70),
    ) {
        let (mut docs, mut olds) = ([doc(1), doc(2)], Vec::new());
        for (now, (who, what, a, b)) in (0..).zip(steps) {
            match what {
                12 => {
                    let [ann, ben] = &mut docs;
                    exchange(ann, ben);
                    olds.push(ann.clone());
                }
                13 if !olds.is_empty() => assert_reverts(&mut docs[who], &olds[a % olds.len()]),
                _ => act(&mut docs[who], now, what, (a, b)),
            }
            docs[who].assert_invariants();
        }
    }
}
