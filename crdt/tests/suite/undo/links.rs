//! Copies are linked to their originals, so that an erasure covers them and nothing is restored twice.

use std::collections::BTreeSet;

use crate::testing::test;
use driftwood_crdt::{Doc, Edit, Expand, Journal, Kind, Path, Timeline, Unit, Value};
use proptest::prelude::*;

use super::copies::{Copy, bring, exchange, pair};

fn repair(copy: &mut Copy) {
    copy.doc.edit(copy.now).repair_copies().unwrap();
    copy.doc.commit_without_delta();
    assert!(!copy.doc.needs_repair());
}

fn reload(copy: &mut Copy) {
    copy.doc = Doc::load(copy.doc.replica(), &copy.doc.save()).unwrap();
    // Undo stacks are not saved.
    copy.undo.clear();
}

/// The characters that stand for one piece of content each.
fn tokens(doc: &Doc) -> BTreeSet<char> {
    let bytes = doc.canonical();
    let all = String::from_utf8_lossy(&bytes).into_owned();
    all.chars()
        .filter(|it| ('\u{4e00}'..'\u{4f00}').contains(it))
        .collect()
}

/// Writes a token to one of the container kinds. A map key is never used twice, because its erasure also covers its earlier values.
fn write(e: &mut Edit<'_>, kind: usize, token: char) {
    let (key, text) = (u32::from(token).to_string(), token.to_string());
    match kind % 6 {
        0 => e.text("t").insert(0, &text).unwrap(),
        1 => e.map("m").set(&key, text).unwrap(),
        2 => e.map("m").map(&key).text("note").insert(0, &text).unwrap(),
        3 => e.list("l").insert(0, text).unwrap(),
        4 => e.set("s").add(text).unwrap(),
        _ => {
            let node = e.tree("n").create(None, 0).unwrap();
            e.tree("n").data(node).set("title", text).unwrap();
        }
    }
}

/// Deletes or erases the last piece of content of a kind.
fn remove(copy: &mut Copy, kind: usize, erases: bool) {
    let doc = &copy.doc;
    let (text, list) = (doc.text("t").len(), doc.list("l").len());
    let (key, node) = (doc.map("m").keys().pop(), doc.tree("n").nodes().pop());
    let value = doc.set("s").values().pop();
    copy.edit(|e| match (kind % 6, erases, key, value, node) {
        (0, true, ..) if text > 0 => e.text("t").erase(text - 1..text).unwrap(),
        (0, false, ..) => e.text("t").delete(text / 2..text).unwrap(),
        (1 | 2, true, Some(key), ..) => assert!(e.map("m").erase(&key).unwrap()),
        (1 | 2, false, Some(key), ..) => assert!(e.map("m").delete(&key).unwrap()),
        (3, true, ..) if list > 0 => e.list("l").erase(list - 1..list).unwrap(),
        (3, false, ..) => e.list("l").delete(list / 2..list).unwrap(),
        (4, true, _, Some(value), _) => assert!(e.set("s").erase(&value).unwrap()),
        (4, false, _, Some(value), _) => assert!(e.set("s").delete(&value).unwrap()),
        (5, true, .., Some(node)) => assert!(e.tree("n").erase(node).unwrap()),
        (5, false, .., Some(node)) => assert!(e.tree("n").delete(node).unwrap()),
        _ => {}
    });
}

proptest! {
    #![proptest_config(crate::testing::cases(512))]

    #[test]
    fn a_repair_removes_exactly_the_erased_content(
        kind in 0..6usize,
        steps in prop::collection::vec((0..3usize, 0..14u8, 0..3usize), 10..60),
    ) {
        let mut all = [1, 2, 3].map(Copy::new);
        for copy in &mut all {
            copy.doc.keep_tombstones(true);
        }
        let (mut pasts, mut erased) = (all.each_ref().map(|it| it.doc.clone()), BTreeSet::new());
        for ((who, what, other), token) in steps.into_iter().zip('\u{4e00}'..) {
            let (source, copy) = (all[other].doc.clone(), &mut all[who]);
            let before = tokens(&copy.doc);
            match what {
                0 | 1 => copy.edit(|e| write(e, kind + other / 2, token)),
                2 | 3 => {
                    pasts[who] = copy.doc.clone();
                    remove(copy, kind, false);
                }
                4 => {
                    remove(copy, kind, true);
                    erased.extend(before.difference(&tokens(&copy.doc)));
                }
                5 | 6 => drop(copy.undo()),
                7 => drop(copy.redo()),
                8 => copy.edit(|e| e.restore(&pasts[who]).unwrap()),
                9 => reload(copy),
                10 => drop(copy.doc.merge_encoded(&source.encode_whole())),
                _ => bring(&source, &mut copy.doc),
            }
        }
        let [a, b, c] = &mut all;
        exchange(a, b);
        exchange(b, c);
        exchange(a, b);
        let expected: BTreeSet<char> = tokens(&a.doc).difference(&erased).copied().collect();
        reload(a);
        repair(a);
        exchange(a, b);
        prop_assert_eq!(tokens(&b.doc), expected);
    }
}

#[test]
fn erasing_beside_restored_text_keeps_it_also_on_a_replica_without_the_link() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "keep this!").unwrap());
    a.edit(|e| e.text("t").delete(0..9).unwrap());
    a.undo().unwrap();
    // The canonical form has no links, as in the export of an earlier release.
    b.doc.merge_encoded(&a.doc.canonical()).unwrap();
    b.edit(|e| e.text("t").erase(9..10).unwrap());
    exchange(&mut a, &mut b);
    assert!(!a.doc.needs_repair());
    assert_eq!(a.text(), "keep this");
}

#[test]
fn a_repair_drops_the_marks_of_the_copy_and_keeps_a_later_value_at_its_key() {
    let (mut a, mut b) = pair(|e| {
        e.map("m").text("k").insert(0, "link").unwrap();
        (e.map("m")
            .text("k")
            .mark(Unit::Chars, 0..4, "link", "\u{4e00}", Expand::None))
        .unwrap();
    });
    let past = a.doc.clone();
    a.edit(|e| e.map("m").text("k").delete(0..4).unwrap());
    a.edit(|e| e.restore(&past).unwrap());
    b.edit(|e| assert!(e.map("m").erase("k").unwrap()));
    b.edit(|e| e.map("m").set("k", "removed").unwrap());
    exchange(&mut a, &mut b);
    repair(&mut b);
    assert_eq!(
        b.doc.map("m").conflicts("k")[0].value,
        Value::from("removed")
    );
    assert!(tokens(&b.doc).is_empty());
}

#[test]
fn a_second_undo_skips_what_is_back_also_after_a_whole_export() {
    let (mut a, mut b) = pair(|e| {
        e.map("m")
            .map("note")
            .text("words")
            .insert(0, "Fewer")
            .unwrap();
        e.map("m").map("note").counter("votes").add(3).unwrap();
    });
    let expected = a.doc.to_value();
    a.edit(|e| assert!(e.map("m").delete("note").unwrap()));
    b.edit(|e| assert!(e.map("m").delete("note").unwrap()));
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    reload(&mut a);
    b.doc.merge_encoded(&a.doc.encode_whole()).unwrap();
    assert!(!b.undo.can_undo_in(&b.doc));
    assert_eq!((b.undo(), b.doc.to_value()), (None, expected));
}

#[test]
fn undoing_a_revert_and_then_the_deletion_restores_the_text_once() {
    let (mut a, _) = pair(|e| e.text("t").insert(0, "abc").unwrap());
    let past = a.doc.clone();
    a.edit(|e| e.text("t").delete(0..3).unwrap());
    a.edit(|e| e.restore(&past).unwrap());
    a.undo().unwrap();
    assert_eq!(a.text(), "");
    a.undo().unwrap();
    assert_eq!(a.text(), "abc");
}

#[test]
fn an_erasure_removes_a_deleted_copy_from_journals_and_timelines() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "a \u{4e00} b").unwrap());
    let (mut journal, mut timeline) = (Journal::new(&a.doc), Timeline::default());
    let mut record = |doc: &Doc| {
        journal.catch_up(doc).unwrap();
        timeline = std::mem::take(&mut timeline)
            .record(doc.clone(), &[[0; 0]; 0], 0)
            .unwrap();
        timeline.close();
    };
    a.edit(|e| e.text("t").delete(1..4).unwrap());
    a.undo().unwrap();
    record(&a.doc);
    a.edit(|e| e.text("t").delete(0..5).unwrap());
    record(&a.doc);
    b.edit(|e| e.text("t").erase(2..3).unwrap());
    exchange(&mut a, &mut b);
    record(&a.doc);
    assert_eq!(timeline.at(0).unwrap().text("t").to_string(), "a  b");
    for version in journal.versions() {
        assert!(tokens(&journal.at(&version).unwrap()).is_empty());
    }
}

#[test]
fn a_snapshot_with_chunks_keeps_the_links() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, &"long ".repeat(20_000)).unwrap());
    a.edit(|e| e.text("t").delete(0..4).unwrap());
    a.undo().unwrap();
    let behind = a.doc.version().clone();
    a.edit(|e| e.text("t").delete(9..10).unwrap());
    b.edit(|e| assert!(e.erase(&Path::root("t", Kind::Text)).unwrap()));
    for saved in [a.doc.save(), a.doc.save_for(&behind)] {
        let mut doc = Doc::load(a.doc.replica(), &saved).unwrap();
        bring(&b.doc, &mut doc);
        doc.edit(0).repair_copies().unwrap();
        assert_eq!(doc.text("t").len(), 0);
    }
}

#[test]
fn undo_does_not_restore_a_word_that_was_replaced_after_it_came_back() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "Meet on Monday.").unwrap());
    let past = b.doc.clone();
    a.undo.clear();
    a.edit(|e| e.text("t").delete(0..15).unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.restore(&past).unwrap());
    b.edit(|e| e.text("t").delete(8..14).unwrap());
    b.edit(|e| e.text("t").insert(8, "Friday").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!((a.undo(), a.text()), (None, "Meet on Friday.".to_owned()));
}

#[test]
fn an_erasure_reaches_a_copy_after_many_rounds_of_undo_and_redo() {
    let keys = || (0..1_500).map(|it| it.to_string());
    let (mut a, mut b) = pair(|e| keys().for_each(|key| e.map("m").set(&key, "secret").unwrap()));
    b.edit(|e| keys().for_each(|key| assert!(e.map("m").delete(&key).unwrap())));
    for _ in 0..4 {
        b.undo().unwrap();
        b.redo().unwrap();
    }
    b.undo().unwrap();
    a.edit(|e| keys().for_each(|key| assert!(e.map("m").erase(&key).unwrap())));
    exchange(&mut a, &mut b);
    repair(&mut a);
    assert!(a.doc.map("m").keys().is_empty());
}

#[test]
fn a_journal_survives_an_edit_of_an_erased_text_whose_tombstones_the_document_keeps() {
    let (mut a, mut b) = pair(|e| e.text("t").insert(0, "secret").unwrap());
    a.doc.keep_tombstones(true);
    let mut journal = Journal::new(&a.doc);
    a.edit(|e| assert!(e.erase(&Path::root("t", Kind::Text)).unwrap()));
    journal.catch_up(&a.doc).unwrap();
    let mut edit = b.doc.edit(0);
    edit.text("t").insert(3, "x").unwrap();
    let concurrent = edit.commit();
    a.doc.merge(&concurrent).unwrap();
    assert!(journal.record(&concurrent).is_err());
    journal.catch_up(&a.doc).unwrap();
    assert_eq!(
        journal.at(a.doc.version()).unwrap().text("t").to_string(),
        "x"
    );
}
