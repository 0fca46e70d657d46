//! Reverts of additions to a counter, together with other reverts, undos and additions.

use crate::docs::{doc, exchange};
use crate::testing::test;
use driftwood_crdt::{Doc, UndoManager};
use proptest::prelude::*;

struct User {
    doc: Doc,
    undo: UndoManager,
    now_ms: u64,
}

impl User {
    fn new(replica: u64) -> Self {
        Self {
            doc: doc(replica),
            undo: UndoManager::default(),
            now_ms: 0,
        }
    }

    /// Returns a time that starts a new undo step.
    fn later(&mut self) -> u64 {
        self.now_ms += 60_000;
        self.now_ms
    }

    fn value(&self) -> i128 {
        self.doc.counter("c").value()
    }

    fn add(&mut self, by: i64) {
        let now_ms = self.later();
        let mut edit = self.doc.edit_recorded(now_ms, &mut self.undo);
        edit.counter("c").add(by).unwrap();
        let _ = edit.commit();
    }

    fn revert(&mut self, old: &Doc) {
        let now_ms = self.later();
        let mut edit = self.doc.edit_recorded(now_ms, &mut self.undo);
        edit.restore(old).unwrap();
        let _ = edit.commit();
        assert_eq!(self.doc.counter("c").value(), old.counter("c").value());
    }

    fn undo(&mut self) {
        let now_ms = self.later();
        self.undo.undo(&mut self.doc, now_ms);
    }

    fn redo(&mut self) {
        let now_ms = self.later();
        self.undo.redo(&mut self.doc, now_ms);
    }
}

/// Syncs two users, and returns the value on which they agree.
fn meet(ann: &mut User, ben: &mut User) -> i128 {
    exchange(&mut ann.doc, &mut ben.doc);
    ann.doc.assert_invariants();
    assert_eq!(ann.value(), ben.value());
    ann.value()
}

/// Returns Ann, Ben and a state with the value 10, to which Ann has since added `by`. Her addition may be her first.
fn after_adding(by: i64, is_first: bool) -> (User, User, Doc) {
    let (mut ann, mut ben) = (User::new(1), User::new(2));
    if is_first { &mut ben } else { &mut ann }.add(10);
    meet(&mut ann, &mut ben);
    let old = ann.doc.clone();
    ann.add(by);
    meet(&mut ann, &mut ben);
    (ann, ben, old)
}

const ADDITIONS: [(i64, bool); 4] = [(5, false), (5, true), (-3, false), (-3, true)];

#[test]
fn two_reverts_take_an_addition_back_once() {
    for (by, is_first) in ADDITIONS {
        let (mut ann, mut ben, old) = after_adding(by, is_first);
        ann.revert(&old);
        ben.revert(&old);
        assert_eq!(meet(&mut ann, &mut ben), 10);
        ben.undo();
        assert_eq!(meet(&mut ann, &mut ben), 10 + i128::from(by));
        ben.redo();
        assert_eq!(meet(&mut ann, &mut ben), 10);
    }
}

#[test]
fn a_revert_and_an_undo_take_an_addition_back_once() {
    for ((by, is_first), is_concurrent) in ADDITIONS
        .into_iter()
        .flat_map(|it| [(it, true), (it, false)])
    {
        let (mut ann, mut ben, old) = after_adding(by, is_first);
        ben.revert(&old);
        if !is_concurrent {
            meet(&mut ann, &mut ben);
        }
        ann.undo();
        assert_eq!(meet(&mut ann, &mut ben), 10);
        ann.add(1);
        assert_eq!(meet(&mut ann, &mut ben), 11);
    }
}

#[test]
fn additions_and_their_undos_count_beside_a_revert() {
    for (by, is_first) in ADDITIONS {
        let (mut ann, mut ben, old) = after_adding(by, is_first);
        ben.revert(&old);
        ann.add(2);
        ann.add(7);
        ann.undo();
        assert_eq!(meet(&mut ann, &mut ben), 12);
    }
}

#[test]
fn of_two_concurrent_reverts_the_further_one_counts() {
    let (mut ann, mut ben, oldest) = after_adding(5, false);
    let old = ann.doc.clone();
    ann.add(3);
    meet(&mut ann, &mut ben);
    ann.revert(&old);
    ben.revert(&oldest);
    assert_eq!(meet(&mut ann, &mut ben), 10);
}

#[test]
fn two_reverts_of_a_revert_bring_the_addition_back_once() {
    let (mut ann, mut ben, old) = after_adding(5, false);
    let new = ann.doc.clone();
    ben.revert(&old);
    meet(&mut ann, &mut ben);
    ann.revert(&new);
    ben.revert(&new);
    assert_eq!(meet(&mut ann, &mut ben), 15);
}

/// Each step is a user, an action and its number.
fn check_exact_effects(steps: impl IntoIterator<Item = (bool, u8, i64)>) {
    let (mut ann, mut ben, old) = after_adding(5, false);
    let mut states = vec![old];
    for (is_ann, kind, number) in steps {
        let (user, other) = if is_ann {
            (&mut ann, &mut ben)
        } else {
            (&mut ben, &mut ann)
        };
        let before = user.value();
        match kind {
            0 | 1 => {
                user.add(number);
                assert_eq!(user.value(), before + i128::from(number));
            }
            2 => user.revert(&states[number.unsigned_abs() as usize % states.len()]),
            3 => user.undo(),
            4 => user.redo(),
            _ => _ = meet(user, other),
        }
        states.push(user.doc.clone());
    }
    meet(&mut ann, &mut ben);
}

#[test]
fn addition_after_undone_reverts_does_not_void_a_correction() {
    let kinds = [0, 0, 0, 2, 2, 0, 0, 3, 4, 0, 3, 3, 0, 0];
    let numbers = [7, 0, 1, 0, -6, -6, -6, 0, 0, -1, 0, 0, 5, 0];
    check_exact_effects(kinds.into_iter().zip(numbers).map(|it| (false, it.0, it.1)));
}

proptest! {
    #![proptest_config(crate::testing::cases(256))]

    #[test]
    fn every_revert_and_addition_has_its_exact_effect(
        steps in prop::collection::vec((any::<bool>(), 0..6u8, -9..9i64), 1..40),
    ) {
        check_exact_effects(steps);
    }
}
