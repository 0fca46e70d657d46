//! `can_undo_in` and `can_redo_in` against what undo and redo then do.

use crate::testing::test;
use driftwood_crdt::{Doc, Kind, Path, UndoManager};
use proptest::prelude::*;

use super::copies::{Copy, bring, exchange, pair, seen};
use crate::support;

/// The root counter that each replica's oldest step changes. That step always has an effect, so undoing everything really inverts all
/// steps above it that are predicted to have none.
const OLDEST: &str = "oldest";

fn check_undo(doc: &Doc, manager: &UndoManager) -> Result<(), TestCaseError> {
    let mut above = manager.clone();
    above.forget(&Path::root(OLDEST, Kind::Counter));
    let (mut undone, mut expected) = (doc.clone(), doc.clone());
    if above.can_undo_in(doc) {
        prop_assert!(above.undo(&mut undone, 0).is_some());
        return Ok(());
    }
    let mut all = manager.clone();
    while all.undo(&mut undone, 0).is_some() {}
    expected.edit(0).counter(OLDEST).add(-1).unwrap();
    prop_assert_eq!(seen(&undone), seen(&expected), "a step had an effect");
    Ok(())
}

fn play(steps: Vec<(u8, usize, u8, [usize; 3])>) -> Result<(), TestCaseError> {
    let mut all = [1, 2].map(Copy::new);
    for copy in &mut all {
        copy.doc.edit(0).counter(OLDEST).add(5).unwrap();
        copy.edit(|edit| edit.counter(OLDEST).add(1).unwrap());
    }
    for (action, me, what, [a, b, c]) in steps {
        let other = all[1 - me].doc.clone();
        let Copy { doc, undo, now } = &mut all[me];
        *now += 1_000;
        let mut above = undo.clone();
        above.forget(&Path::root(OLDEST, Kind::Counter));
        match action {
            0..=2 => _ = support::edit(doc, |doc| doc.edit_recorded(*now, undo), what, a, b, c),
            3 if above.can_undo_in(doc) => _ = undo.undo(doc, *now),
            4 => prop_assert_eq!(undo.can_redo_in(doc), undo.redo(doc, *now).is_some()),
            _ => bring(&other, doc),
        }
        check_undo(doc, undo)?;
    }
    Ok(())
}

proptest! {
    #![proptest_config(crate::testing::cases(400))]

    #[test]
    fn can_undo_is_false_only_if_the_steps_change_nothing(
        steps in prop::collection::vec((0u8..8, 0usize..2, any::<u8>(), [0usize..1_000, 0usize..1_000, 0usize..1_000]), 1..40),
    ) {
        play(steps)?;
    }
}

#[test]
fn a_remote_deletion_and_its_undo_switch_can_undo() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, ".").unwrap());
    a.edit(|e| e.text("t").insert(0, "mine").unwrap());
    exchange(&mut a, &mut b);
    assert!(a.undo.can_undo_in(&a.doc));
    b.edit(|e| e.text("t").delete(0..4).unwrap());
    exchange(&mut a, &mut b);
    assert!(!a.undo.can_undo_in(&a.doc));
    b.undo().unwrap();
    exchange(&mut a, &mut b);
    assert!(a.undo.can_undo_in(&a.doc));
    a.undo().unwrap();
    assert_eq!(a.text(), ".");
}

#[test]
fn a_step_that_only_created_what_others_now_fill_cannot_be_undone() {
    let (mut a, mut b) = pair(|e| e.list("l").push(0).unwrap());
    a.edit(|e| e.map("m").create("notes", Kind::Text).unwrap());
    a.edit(|e| _ = e.list("l").insert_text(0).unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").text("notes").insert(0, "theirs").unwrap());
    b.edit(|e| e.list("l").text(0).unwrap().insert(0, "theirs").unwrap());
    exchange(&mut a, &mut b);
    assert!(!a.undo.can_undo_in(&a.doc));
    assert!(a.undo().is_none() && !a.undo.can_undo());
}
