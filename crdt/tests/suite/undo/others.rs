//! Undo with several replicas. It restores only what the local replica removed, and removes only what it wrote.
//!
//! Each write uses a unique letter. [`Doc::canonical`] contains all live content, so even hidden writes can be traced.

use std::collections::BTreeSet;

use crate::testing::test;
use driftwood_crdt::{Doc, Dot, Edit, EditError, Item, Kind, ReplicaId, Value};
use proptest::prelude::*;

use super::copies::{Copy, bring, exchange, pair, seen};

/// The kind of edit and two position parameters.
type Write = (u8, usize, usize);

/// A replica, and the letters that it wrote and removed.
struct One {
    copy: Copy,
    wrote: BTreeSet<char>,
    removed: BTreeSet<char>,
    /// The letters whose erasure this replica has received, and that no replica has written again.
    erased: BTreeSet<char>,
}

fn letters(doc: &Doc) -> BTreeSet<char> {
    let bytes = doc.canonical();
    let texts = bytes.windows(3).filter(|bytes| bytes[0] == 0xEE);
    let texts = texts.filter_map(|bytes| std::str::from_utf8(bytes).ok());
    texts.flat_map(str::chars).collect()
}

/// Writes `new`, or removes something.
fn write(doc: &Doc, edit: &mut Edit<'_>, (what, a, b): Write, new: char) -> Result<(), EditError> {
    let key = ["a", "b"][a % 2];
    let (text, list) = (doc.text("t").len(), doc.list("l").len());
    let nodes = doc.tree("o").nodes();
    let node = |n: usize| nodes.get(n % nodes.len().max(1)).copied();
    let value = doc.set("s").values().into_iter().next();
    let is_map = |at| matches!(doc.list("l").get(at), Some(Item::Container(Kind::Map)));
    let new = String::from(new);
    match what % 18 {
        0 | 1 => edit.text("t").insert(a % (text + 1), &new),
        2 => edit.text("t").delete(a.min(text)..(a + b).min(text)),
        3 => edit.map("m").set(key, new),
        4 => edit.map("m").delete(key).map(drop),
        5 => edit.map("m").map(key).set("in", new),
        6 => edit.list("l").insert(a % (list + 1), new),
        7 => edit.list("l").insert_map(a % (list + 1))?.set(key, new),
        8 if is_map(a) => edit.list("l").map(a)?.set(key, new),
        9 => edit.list("l").delete(a.min(list)..(a + b).min(list)),
        10 if list > 0 => edit.list("l").move_to(a % list, b % list),
        11 => edit.set("s").add(new),
        12 => value.map_or(Ok(()), |value| edit.set("s").delete(&value).map(drop)),
        13 => {
            let made: Dot = edit.tree("o").create(node(a).filter(|_| b > 2), 0)?;
            edit.tree("o").data(made).set("a", new)
        }
        14 => node(a).map_or(Ok(()), |node| edit.tree("o").delete(node).map(drop)),
        15 => edit.text("t").erase(a.min(text)..(a + b).min(text)),
        16 => edit.list("l").erase(a.min(list)..(a + b).min(list)),
        17 => edit.map("m").erase(key).map(drop),
        _ => Ok(()),
    }
}

fn play(steps: Vec<(u8, usize, Write)>) -> Result<(), TestCaseError> {
    let mut all: Vec<One> = (1..=3)
        .map(|id| One {
            copy: Copy::new(id),
            wrote: BTreeSet::new(),
            removed: BTreeSet::new(),
            erased: BTreeSet::new(),
        })
        .collect();
    // Give every replica a first change. An empty replica would receive only the current state, without its history.
    all[0].copy.edit(|e| e.counter("c").add(1).unwrap());
    all[0].copy.undo.clear();
    let first = all[0].copy.doc.clone();
    all[1..]
        .iter_mut()
        .for_each(|one| bring(&first, &mut one.copy.doc));
    let mut erasures = Vec::new();
    for ((action, me, what), new) in steps.into_iter().zip('\u{E001}'..) {
        let others: Vec<Doc> = all.iter().map(|one| one.copy.doc.clone()).collect();
        let One {
            copy,
            wrote,
            removed,
            erased,
        } = &mut all[me];
        let (before, view) = (letters(&copy.doc), seen(&copy.doc));
        let has_no_overridden_moves = copy.doc.tree("o").has_no_overridden_moves();
        match action {
            0..=3 => copy.edit(|edit| drop(write(&others[me], edit, what, new))),
            4 => drop(copy.undo()),
            5 => drop(copy.redo()),
            6 => {
                if copy.undo().is_some() {
                    prop_assert!(
                        copy.redo().is_some() || seen(&copy.doc) == view,
                        "nothing to redo"
                    );
                    prop_assert!(
                        !has_no_overridden_moves || seen(&copy.doc) == view,
                        "undone and redone"
                    );
                }
            }
            _ => bring(&others[(me + 1 + what.1 % 2) % 3], &mut copy.doc),
        }
        let after = letters(&copy.doc);
        let came: BTreeSet<char> = after.difference(&before).copied().collect();
        let went: BTreeSet<char> = before.difference(&after).copied().collect();
        if (4..=6).contains(&action) {
            prop_assert!(
                came.is_subset(removed),
                "undo restored content that another replica removed: {came:?}"
            );
            prop_assert!(
                went.is_subset(wrote),
                "undo removed content that another replica wrote: {went:?}"
            );
            prop_assert!(came.is_disjoint(erased), "it was erased: {came:?}");
        }
        if action < 4 && what.0 % 18 > 14 {
            let by = copy.doc.replica();
            let seq = copy.doc.version().get(by);
            erasures.extend(went.iter().map(|&letter| (letter, Dot::new(by, seq))));
        }
        let known = erasures
            .iter()
            .filter(|(_, by)| copy.doc.version().contains(*by));
        erased.extend(known.map(|(letter, _)| letter));
        erased.retain(|letter| !after.contains(letter));
        if action < 7 {
            wrote.extend(came);
            removed.extend(went);
        }
    }
    for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 1)] {
        let from = all[from].copy.doc.clone();
        bring(&from, &mut all[to].copy.doc);
    }
    for one in &all[1..] {
        prop_assert!(one.copy.doc.canonical() == all[0].copy.doc.canonical());
        prop_assert_eq!(seen(&one.copy.doc), seen(&all[0].copy.doc));
    }
    Ok(())
}

proptest! {
    #![proptest_config(crate::testing::cases(400))]

    #[test]
    fn undo_affects_only_own_changes(
        steps in prop::collection::vec((0u8..10, 0usize..3, (any::<u8>(), 0usize..9, 0usize..4)), 1..24),
    ) {
        play(steps)?;
    }
}

/// Ada deletes several pieces of a text and Bob deletes the text between them. Ada's undos restore her pieces in order.
#[test]
fn restored_text_between_tombstones_keeps_order() {
    let (mut ada, mut bob) = pair(|e| e.text("t").insert(0, "one two three four").unwrap());
    ada.edit(|e| e.text("t").delete(0..4).unwrap());
    ada.edit(|e| e.text("t").delete(4..10).unwrap());
    exchange(&mut ada, &mut bob);
    bob.edit(|e| e.text("t").delete(0..4).unwrap());
    exchange(&mut ada, &mut bob);
    ada.undo().unwrap();
    ada.undo().unwrap();
    assert_eq!(ada.text(), "one three four");

    let (mut ada, mut bob) = pair(|e| e.text("t").insert(0, "one two three four five").unwrap());
    ada.edit(|e| e.text("t").delete(14..19).unwrap());
    exchange(&mut ada, &mut bob);
    bob.edit(|e| e.text("t").delete(8..14).unwrap());
    exchange(&mut ada, &mut bob);
    ada.edit(|e| e.text("t").delete(0..12).unwrap());
    ada.undo().unwrap();
    ada.undo().unwrap();
    assert_eq!(ada.text(), "one two four five");

    let (mut ada, mut bob) = pair(|e| {
        for letter in ["a", "b", "c", "d"] {
            e.list("l").push(letter).unwrap();
        }
    });
    ada.edit(|e| e.list("l").delete(0..1).unwrap());
    ada.edit(|e| e.list("l").delete(1..2).unwrap());
    exchange(&mut ada, &mut bob);
    bob.edit(|e| e.list("l").delete(0..1).unwrap());
    exchange(&mut ada, &mut bob);
    ada.undo().unwrap();
    ada.undo().unwrap();
    assert_eq!(ada.values(), ["a", "c", "d"].map(Value::from));
}

/// Undo must work across a change of replica ID, because a browser tab can switch to a new ID after it connects to a relay.
#[test]
fn undo_works_across_replica_id_changes() {
    let (mut a, mut b) = (Copy::new(1), Copy::new(2));
    let write = |copy: &mut Copy, text: &str| {
        copy.edit(|e| {
            e.text("body").insert(0, text).unwrap();
            e.map("m").set("k", text).unwrap();
            e.counter("n").add(1).unwrap();
            e.list("l").insert(0, text).unwrap();
        });
    };
    write(&mut a, "a");
    assert!(a.doc.set_replica(ReplicaId::new(77)).is_empty());
    write(&mut a, "b");
    exchange(&mut a, &mut b);
    let both = a.doc.to_value();
    for _ in 0..2 {
        a.undo().unwrap();
    }
    assert_eq!(a.doc.text("body").to_string(), "");
    assert_eq!(a.at("k"), None);
    assert!(a.doc.set_replica(ReplicaId::new(78)).is_empty());
    for _ in 0..2 {
        a.redo().unwrap();
    }
    assert_eq!(a.doc.to_value(), both);
    exchange(&mut a, &mut b);
    assert_eq!(b.doc.to_value(), both);
}

/// A replica that garbage-collected the deleted elements lacks the tombstones that their restoration refers to. One
/// `MissingAnchors` round trip must supply them all.
#[test]
fn undone_deletion_merges_into_garbage_collected_replica() {
    let (mut a, mut b) = pair(|e| e.list("l").push("one").unwrap());
    b.edit(|e| e.list("l").push("two").unwrap());
    b.edit(|e| _ = e.list("l").insert_child(2, Kind::Counter).unwrap());
    bring(&b.doc, &mut a.doc);
    a.edit(|e| e.list("l").delete(1..3).unwrap());
    assert!(a.doc.collect_garbage(u64::MAX, 0, &[]) > 0);
    b.edit(|e| e.list("l").delete(1..3).unwrap());
    bring(&b.doc, &mut a.doc);
    b.undo().unwrap();
    exchange(&mut a, &mut b);
    assert_eq!(a.values().len(), 3);
}

/// Two replicas concurrently move two nodes under each other, and only one move takes effect. Moving the winning node
/// elsewhere breaks the cycle, so the losing move takes effect. Undoing that last move must suppress the losing move
/// again.
#[test]
fn undo_restores_the_winner_of_two_concurrent_moves_that_form_a_cycle() {
    let (mut a, mut b) = (Copy::new(1), Copy::new(2));
    let mut nodes = Vec::new();
    a.edit(|e| nodes.extend((0..2).map(|i| e.tree("t").create(None, i).unwrap())));
    exchange(&mut a, &mut b);
    b.now = a.now + 7;
    let [one, two] = nodes[..] else {
        panic!("two were made")
    };
    a.edit(|e| e.tree("t").move_to(one, Some(two), 0).unwrap());
    b.edit(|e| e.tree("t").move_to(two, Some(one), 0).unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(a.doc.tree("t").parent(two), Some(one));
    a.edit(|e| e.tree("t").move_to(two, None, 1).unwrap());
    assert_eq!(a.doc.tree("t").parent(one), Some(two));
    a.undo().unwrap();
    assert_eq!(a.doc.tree("t").parent(two), Some(one));
    assert_eq!(a.doc.tree("t").parent(one), None);
    exchange(&mut a, &mut b);
}
