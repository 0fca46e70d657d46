//! Restored elements return to their positions. While replicas stay in sync, no undo or redo swaps two elements.

use std::collections::BTreeMap;

use crate::testing::test;
use driftwood_crdt::{Expand, Unit, Value};
use proptest::prelude::*;

use super::copies::{Copy, exchange, pair};

/// The relative order of each pair of elements when it was first seen.
#[derive(Default)]
struct Order(BTreeMap<(i64, i64), bool>);

impl Order {
    /// Records the order of `all`, and returns the first pair that was seen in the opposite order.
    fn check(&mut self, all: &[i64]) -> Option<(i64, i64)> {
        for (at, &a) in all.iter().enumerate() {
            for &b in &all[at + 1..] {
                if !*self.0.entry((a, b)).or_insert(true) {
                    return Some((a, b));
                }
                self.0.insert((b, a), false);
            }
        }
        None
    }
}

fn letters(copy: &Copy) -> Vec<i64> {
    copy.text().chars().map(|char| char as i64).collect()
}

fn elements(copy: &Copy) -> Vec<i64> {
    let values = copy.values();
    let numbers = values.iter().map(Value::as_int);
    numbers.collect::<Option<_>>().expect("all are numbers")
}

fn exchange_all(all: &mut [Copy]) {
    for _ in 0..2 {
        for other in 1..all.len() {
            let (first, rest) = all.split_at_mut(other);
            exchange(&mut first[0], &mut rest[0]);
        }
    }
}

/// The action, the replica, a position and a length.
type Step = (u8, usize, usize, u32);

/// Runs the steps and checks that no two elements swap order. Every inserted value is unique, and the replicas sync
/// after each step.
fn play(people: u64, steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut all: Vec<Copy> = (1..=people).map(Copy::new).collect();
    let mut orders = [Order::default(), Order::default()];
    let mut next = 0xE000;
    for (what, who, at, len) in steps {
        let copy = &mut all[who % people as usize];
        let (text, list) = (copy.text().chars().count(), copy.values().len());
        match what {
            0..=2 => copy.edit(|e| {
                let new = next..next + len;
                next = new.end;
                let letters = new.clone().filter_map(char::from_u32);
                let letters: String = letters.collect();
                e.text("t").insert(at % (text + 1), &letters).unwrap();
                for new in new.rev() {
                    e.list("l").insert(at % (list + 1), i64::from(new)).unwrap();
                }
            }),
            3 | 4 => copy.edit(|e| {
                let range =
                    |size: usize| at % (size + 1)..(at % (size + 1) + len as usize).min(size);
                e.text("t").delete(range(text)).unwrap();
                e.list("l").delete(range(list)).unwrap();
            }),
            5 | 6 => drop(copy.undo()),
            _ => drop(copy.redo()),
        }
        exchange_all(&mut all);
        for copy in &all {
            for (order, now) in orders.iter_mut().zip([letters(copy), elements(copy)]) {
                prop_assert_eq!(order.check(&now), None, "{:?}", now);
            }
        }
    }
    Ok(())
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec((0u8..9, 0usize..3, 0usize..12, 1u32..4), 1..24)
}

proptest! {
    #![proptest_config(crate::testing::cases(400))]

    #[test]
    fn undo_and_redo_never_reorder_elements(people in 1u64..4, steps in steps()) {
        play(people, steps)?;
    }
}

#[test]
fn adjacent_deletions_are_restored_in_order() {
    let (mut ada, mut bob) = pair(|e| {
        for item in ["d", "c", "b", "a"] {
            e.list("l").insert(0, item).unwrap();
        }
    });
    bob.edit(|e| e.list("l").delete(3..4).unwrap());
    exchange(&mut ada, &mut bob);
    ada.edit(|e| e.list("l").delete(2..3).unwrap());
    exchange(&mut ada, &mut bob);
    bob.undo().unwrap();
    exchange(&mut ada, &mut bob);
    ada.undo().unwrap();
    assert_eq!(ada.values(), ["a", "b", "c", "d"].map(Value::from));
}

#[test]
fn redo_on_two_replicas_restores_nested_inserts_in_order() {
    let (mut ada, mut bob) = pair(|e| e.text("t").insert(0, ".").unwrap());
    ada.edit(|e| e.text("t").insert(0, "Hello").unwrap());
    exchange(&mut ada, &mut bob);
    bob.edit(|e| e.text("t").insert(4, "-").unwrap());
    bob.undo().unwrap();
    exchange(&mut ada, &mut bob);
    ada.undo().unwrap();
    exchange(&mut ada, &mut bob);
    bob.redo().unwrap();
    exchange(&mut ada, &mut bob);
    ada.redo().unwrap();
    assert_eq!(ada.text(), "Hell-o.");
}

#[test]
fn undo_restores_rest_of_text_that_a_peer_partly_restored() {
    for range in [0..2, 2..3, 3..5] {
        let (mut ada, mut bob) = pair(|e| e.text("t").insert(0, "Hello").unwrap());
        ada.edit(|e| e.text("t").delete(0..5).unwrap());
        bob.edit(|e| e.text("t").delete(range).unwrap());
        exchange(&mut ada, &mut bob);
        bob.undo().unwrap();
        exchange(&mut ada, &mut bob);
        ada.undo().unwrap();
        assert_eq!(ada.text(), "Hello");
    }
}

#[test]
fn concurrent_append_stays_after_restored_text() {
    let (mut ada, mut bob) = pair(|e| e.text("t").insert(0, "Hello world").unwrap());
    ada.edit(|e| e.text("t").delete(6..11).unwrap());
    ada.undo().unwrap();
    bob.edit(|e| e.text("t").insert(11, "!").unwrap());
    exchange(&mut ada, &mut bob);
    assert_eq!(ada.text(), "Hello world!");
    bob.edit(|e| e.text("t").delete(6..12).unwrap());
    bob.undo().unwrap();
    ada.edit(|e| e.text("t").insert(12, "?").unwrap());
    exchange(&mut ada, &mut bob);
    assert_eq!(ada.text(), "Hello world!?");
}

/// A restored run must not encode a separate position for each element.
#[test]
fn restored_run_encodes_compactly() {
    let (mut ada, _) = pair(|e| (0..1_000).for_each(|n| e.list("l").push(n).unwrap()));
    ada.edit(|e| e.list("l").delete(0..1_000).unwrap());
    let version = ada.doc.version().clone();
    ada.undo().unwrap();
    let len = ada.doc.delta_since(&version).encode().len();
    assert!(len < 3_000, "{len} bytes");
}

/// Garbage collection must keep the tombstones that undo needs. Otherwise characters would be restored at the wrong position.
#[test]
fn gc_keeps_text_tombstones_that_undo_needs() {
    let (mut ada, _) = pair(|e| e.text("t").insert(0, "x").unwrap());
    ada.edit(|e| e.text("t").insert(1, "yz").unwrap());
    ada.edit(|e| e.text("t").delete(0..2).unwrap());
    ada.edit(|e| e.text("t").replace(0..1, "!").unwrap());
    assert_eq!(ada.doc.clone().collect_garbage(1, 0, &[]), 2);
    assert_eq!(ada.doc.collect_garbage(1, 0, &ada.undo.gc_roots()), 0);
    for text in ["z", "xyz"] {
        ada.undo().unwrap();
        assert_eq!(ada.text(), text);
    }
}

/// Bob deletes bold text whose mark is anchored on characters that Ada deleted. Garbage collection must keep those
/// tombstones, so that Bob's undo can restore the mark.
#[test]
fn gc_keeps_mark_anchors_that_undo_needs() {
    let (mut ada, mut bob) = pair(|e| e.text("t").insert(0, "abcd").unwrap());
    for gone in [0..1, 2..3] {
        ada.edit(|e| e.text("t").delete(gone).unwrap());
    }
    bob.edit(|e| {
        let mut text = e.text("t");
        text.mark(Unit::Chars, 0..4, "bold", 1, Expand::None)
            .unwrap();
    });
    exchange(&mut ada, &mut bob);
    let before = bob.doc.text("t").segments();
    bob.edit(|e| e.text("t").delete(0..2).unwrap());
    bob.doc.collect_garbage(1, 0, &bob.undo.gc_roots());
    bob.undo().unwrap();
    assert_eq!(bob.doc.text("t").segments(), before);
}
