//! A replica must not adopt another replica's clock, or assume that a peer has causal context that it lacks.

use crate::docs::{doc, write};
use crate::testing::test;
use driftwood_crdt::{Doc, Item, MergeError};

#[test]
fn syncing_uncommitted_edit_keeps_causal_dependencies_of_later_deltas() {
    let (mut a, mut b, mut c) = (doc(1), doc(2), doc(3));
    drop(a.edit(1).text("t").insert(0, "a"));
    b.merge(&a.delta_since(b.version())).unwrap();
    write(&mut c, 1, |e| e.text("t").insert(0, "c").unwrap());
    a.merge(&c.delta_since(a.version())).unwrap();
    drop(a.edit(2).commit());
    let delta = write(&mut a, 3, |e| e.text("t").insert(2, "!").unwrap());
    // Replica `b` has all earlier changes of `a`, but lacks the change of `c` that this delta depends on.
    let refused = b.merge(&delta).unwrap_err();
    assert!(matches!(refused, MergeError::Gap { .. }), "{refused}");
}

#[test]
fn merge_does_not_advance_local_clock_to_remote_timestamps() {
    let (mut a, mut b) = (doc(1), doc(2));
    b.merge(&write(&mut a, 1_000, |e| {
        e.map("m").set("k", "a").unwrap();
    }))
    .unwrap();
    // b's clock is far ahead.
    write(&mut b, 9_000_000, |e| e.map("m").set("l", "b").unwrap());
    // A reload clears the removal log, so the next delta is a full state that includes a's own changes.
    let b = Doc::load(b.replica(), &b.save()).unwrap();
    a.merge(&b.delta_since(a.version())).unwrap();
    let delta = write(&mut a, 1_001, |e| e.map("m").set("k", "c").unwrap());
    assert_eq!(delta.max_stamp().unwrap().millis(), 1_001);
}

#[test]
fn reloaded_replica_does_not_advance_its_clock_to_remote_timestamps() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 1_000, |e| e.map("m").set("k", "a").unwrap());
    let ahead = write(&mut b, 9_000_000, |e| e.map("m").set("l", "b").unwrap());
    a.merge(&ahead).unwrap();
    let mut a = Doc::load(a.replica(), &a.save()).unwrap();
    let delta = write(&mut a, 1_001, |e| e.map("m").set("k", "c").unwrap());
    assert_eq!(delta.max_stamp().unwrap().millis(), 1_001);
}

#[test]
fn replica_follows_a_corrected_clock_but_not_a_small_step_back_or_a_reset() {
    const DAY_MS: u64 = 86_400_000;
    const NOW_MS: u64 = 1_800_000_000_000;
    let ahead = NOW_MS + 30 * DAY_MS;
    for (clock, expected) in [(NOW_MS, NOW_MS), (ahead - DAY_MS, ahead), (1_000, ahead)] {
        let mut a = doc(1);
        write(&mut a, ahead, |e| e.map("m").set("k", "old").unwrap());
        let mut b = Doc::load(doc(2).replica(), &a.save()).unwrap();
        let mut a = Doc::load(a.replica(), &a.save()).unwrap();
        let delta = write(&mut a, clock, |e| e.map("m").set("k", "new").unwrap());
        assert_eq!(delta.max_stamp().unwrap().millis(), expected);
        b.merge(&delta).unwrap();
        assert_eq!(b.map("m").get("k"), Some(Item::Value("new".into())));
    }
}
