//! Retyped text stays before text that another replica concurrently types after the deleted characters. It is never
//! anchored to a tombstone that a peer is likely to have dropped.

use crate::docs::{doc, exchange, sync, write};
use crate::testing::test;
use driftwood_crdt::{Doc, EditError, Expand, Kind, Path, ReplicaId, Unit, Value};
use proptest::prelude::*;

const START_MS: u64 = 1_700_000_000_000;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const GRACE_MS: u64 = 7 * DAY_MS;
const LATER_MS: u64 = START_MS + 30 * DAY_MS;
const BOTH_ORDERS: [(u64, u64); 2] = [(1, 2), (2, 1)];

fn type_at(doc: &mut Doc, now: u64, at: usize, letters: &str) {
    for (at, letter) in (at..).zip(letters.chars()) {
        write(doc, now, |e| {
            e.text("t").insert(at, &letter.to_string()).unwrap();
        });
    }
}

fn backspace(doc: &mut Doc, now: u64, caret: usize, count: usize) {
    for at in (caret - count..caret).rev() {
        write(doc, now, |e| e.text("t").delete(at..at + 1).unwrap());
    }
}

fn reload(doc: &Doc, id: u64) -> Doc {
    Doc::load(ReplicaId::new(id), &doc.save()).unwrap()
}

/// Returns two replicas that both have "Bring teh", which the first typed at `START_MS`.
fn with_typo((ada, bob): (u64, u64)) -> (Doc, Doc) {
    let (mut ada, mut bob) = (doc(ada), doc(bob));
    type_at(&mut ada, START_MS, 0, "Bring teh");
    sync(&ada, &mut bob);
    (ada, bob)
}

/// Ada corrects the typo while Bob appends " ladder". `between` runs after her deletion. Returns the merged document.
fn correct((mut ada, mut bob): (Doc, Doc), now: u64, between: impl FnOnce(&mut Doc)) -> Doc {
    backspace(&mut ada, now, 9, 2);
    between(&mut ada);
    type_at(&mut ada, now, 7, "he");
    type_at(&mut bob, now, 9, " ladder");
    exchange(&mut ada, &mut bob);
    ada
}

/// Runs the two collections that drop every unreferenced tombstone, and returns their number.
fn collect(doc: &mut Doc) -> u64 {
    assert_eq!(doc.collect_garbage(START_MS, GRACE_MS, &[]), 0);
    doc.collect_garbage(START_MS + GRACE_MS, GRACE_MS, &[])
}

/// Returns the text with each marked segment in brackets.
fn bracketed(doc: &Doc) -> String {
    let mut shown = String::new();
    for segment in doc.text("t").segments() {
        if segment.marks.is_empty() {
            shown += &segment.text;
        } else {
            shown.extend(["[", &segment.text, "]"]);
        }
    }
    shown
}

#[test]
fn correction_of_new_or_old_text_stays_before_concurrently_appended_text() {
    for ids in BOTH_ORDERS {
        for now in [START_MS, LATER_MS] {
            let merged = correct(with_typo(ids), now, |_| ());
            assert_eq!(merged.text("t").to_string(), "Bring the ladder");
        }
    }
}

#[test]
fn correction_of_new_text_stays_in_place_across_a_reload() {
    for ids in [(2, 3), (3, 2)] {
        for id in [1, ids.0, 4] {
            let merged = correct(with_typo(ids), START_MS, |ada| *ada = reload(ada, id));
            assert_eq!(merged.text("t").to_string(), "Bring the ladder");
        }
    }
}

#[test]
fn correction_stays_in_place_when_other_containers_change_in_between() {
    for ids in BOTH_ORDERS {
        let merged = correct(with_typo(ids), LATER_MS, |ada| {
            for n in 0..200 {
                write(ada, LATER_MS, |e| {
                    e.map("m").set("edited", n).unwrap();
                    e.text(&n.to_string()).insert(0, "ac").unwrap();
                    e.text(&n.to_string()).insert(1, "b").unwrap();
                });
            }
        });
        assert_eq!(merged.text("t").to_string(), "Bring the ladder");
    }
}

#[test]
fn correction_stays_in_place_in_a_document_with_an_erasure() {
    for ids in BOTH_ORDERS {
        let (mut ada, bob) = with_typo(ids);
        write(&mut ada, START_MS, |e| {
            e.map("m").set("pin", 1234).unwrap();
            assert!(e.map("m").erase("pin").unwrap());
        });
        let merged = correct((ada, bob), START_MS, |_| ());
        assert_eq!(merged.text("t").to_string(), "Bring the ladder");
    }
}

#[test]
fn correction_in_marked_text_stays_in_place_with_the_right_marks() {
    for (range, expand, expected) in [
        (0..5, Expand::None, "[Bring] the ladder"),
        (6..9, Expand::After, "Bring [the ladder]"),
        (6..9, Expand::Both, "Bring [the ladder]"),
        (6..7, Expand::None, "Bring [t]he ladder"),
        (6..7, Expand::After, "Bring [the] ladder"),
    ] {
        for ids in BOTH_ORDERS {
            for (now, is_reloaded) in [(START_MS, false), (START_MS, true), (LATER_MS, false)] {
                let (mut ada, mut bob) = with_typo(ids);
                write(&mut ada, START_MS, |e| {
                    let mut text = e.text("t");
                    text.mark(Unit::Chars, range.clone(), "m", true, expand)
                        .unwrap();
                });
                sync(&ada, &mut bob);
                let merged = correct((ada, bob), now, |ada| {
                    if is_reloaded {
                        *ada = reload(ada, 3);
                    }
                });
                assert_eq!(bracketed(&merged), expected, "{range:?} {expand:?}");
            }
        }
    }
}

/// The end of the link is on a tombstone, so both users type after that tombstone and their replica IDs decide the order.
#[test]
fn text_retyped_at_the_end_of_a_link_stays_outside_the_link() {
    for (ids, expected) in [
        ((1, 2), "Bring [t]he ladder"),
        ((2, 1), "Bring [t] ladderhe"),
    ] {
        let (mut ada, mut bob) = with_typo(ids);
        write(&mut ada, START_MS, |e| {
            let mut text = e.text("t");
            text.mark(Unit::Chars, 6..9, "link", "x", Expand::None)
                .unwrap();
        });
        sync(&ada, &mut bob);
        assert_eq!(bracketed(&correct((ada, bob), START_MS, |_| ())), expected);
    }
}

#[test]
fn replaced_list_element_stays_before_a_concurrently_pushed_element() {
    for (ada, bob) in BOTH_ORDERS {
        for now in [START_MS, LATER_MS] {
            let (mut ada, mut bob) = (doc(ada), doc(bob));
            for item in ["milk", "egs"] {
                write(&mut ada, START_MS, |e| e.list("l").push(item).unwrap());
            }
            sync(&ada, &mut bob);
            write(&mut ada, now, |e| e.list("l").delete(1..2).unwrap());
            write(&mut ada, now, |e| e.list("l").push("eggs").unwrap());
            write(&mut bob, now, |e| e.list("l").push("bread").unwrap());
            exchange(&mut ada, &mut bob);
            let items = ["milk", "eggs", "bread"].map(Value::from);
            let list = ada.at(&Path::root("l", Kind::List)).to_value();
            assert_eq!(list, Value::from(items.to_vec()));
        }
    }
}

#[test]
fn typing_next_to_old_tombstones_merges_into_a_peer_that_collected_them() {
    for is_reloaded in [false, true] {
        let (mut ada, mut bob) = with_typo((1, 2));
        backspace(&mut ada, START_MS, 9, 2);
        sync(&ada, &mut bob);
        assert_eq!(collect(&mut bob), 2);
        if is_reloaded {
            ada = reload(&ada, 3);
        }
        type_at(&mut ada, START_MS + GRACE_MS, 7, "he");
        assert!(!sync(&ada, &mut bob), "the delta needs no tombstones");
        assert_eq!(bob.text("t").to_string(), "Bring the");
    }
}

#[test]
fn correction_that_arrives_after_the_grace_period_merges_with_its_anchors() {
    let (mut ada, mut bob) = with_typo((1, 2));
    backspace(&mut ada, START_MS, 9, 2);
    sync(&ada, &mut bob);
    type_at(&mut ada, START_MS, 7, "he");
    assert_eq!(collect(&mut bob), 2);
    assert!(sync(&ada, &mut bob), "the peer asks for the tombstone");
    assert_eq!(bob.text("t").to_string(), "Bring the");
    assert_eq!(ada.canonical(), bob.canonical());
}

/// Ada drops the erased text with its tombstones. Bob keeps them, because he merges the erasure and the new text together.
#[test]
fn typing_next_to_erased_tombstones_merges_into_the_replica_that_erased_them() {
    let (mut ada, mut bob) = with_typo((1, 2));
    backspace(&mut bob, START_MS, 9, 9);
    sync(&bob, &mut ada);
    write(&mut ada, START_MS, |e| {
        assert!(e.erase(&Path::root("t", Kind::Text)).unwrap());
    });
    type_at(&mut ada, START_MS, 0, "page");
    sync(&ada, &mut bob);
    type_at(&mut bob, START_MS, 0, "New ");
    assert!(!sync(&bob, &mut ada), "the delta needs no tombstones");
    assert_eq!(ada.text("t").to_string(), "New page");
}

/// The replica ID of a seed is a hash of its content and anchors, so a change of anchors would fail with `SeedError::Changed`
/// in existing documents.
#[test]
fn seed_is_not_anchored_to_its_own_tombstones() {
    let mut doc = doc(1);
    let seeded = doc.seed("welcome", |e| -> Result<(), EditError> {
        e.text("t").insert(0, "Bring teh")?;
        e.text("t").delete(7..9)?;
        e.text("t").insert(7, "he")
    });
    assert!(seeded.unwrap().is_some());
    assert_eq!(collect(&mut doc), 2);
}

proptest! {
    #![proptest_config(crate::testing::cases(500))]

    /// Two users write a text by appending words and deleting from its end. Then one replaces the end of a prefix of the
    /// text, while the other types after that prefix.
    #[test]
    fn replacement_precedes_text_typed_after_the_replaced_characters(
        history in prop::collection::vec((0usize..2, "[a-z]{3,6}", 0usize..3), 1..6),
        (kept, count) in (prop_oneof![Just(0usize), 0usize..30], 0usize..30),
        (author, is_swapped, is_marked) in (0usize..2, any::<bool>(), any::<bool>()),
        (is_selection, session) in (any::<bool>(), 0usize..3),
    ) {
        let mut docs = if is_swapped { [doc(3), doc(2)] } else { [doc(2), doc(3)] };
        let mut text = String::new();
        for (who, word, deleted) in history {
            type_at(&mut docs[who], START_MS, text.len(), &word);
            text += &word;
            backspace(&mut docs[who], START_MS, text.len(), deleted);
            text.truncate(text.len() - deleted);
            let [one, other] = &mut docs;
            exchange(one, other);
        }
        docs.swap(0, author);
        let [mut ada, mut bob] = docs;
        if is_marked {
            write(&mut ada, START_MS, |e| {
                let mut all = e.text("t");
                all.mark(Unit::Chars, 0..text.len(), "bold", true, Expand::After).unwrap();
            });
            exchange(&mut ada, &mut bob);
        }
        let end = text.len() - kept % text.len();
        let start = end - 1 - count % end;
        let now = if session == 0 { LATER_MS } else { START_MS };
        if is_selection {
            write(&mut ada, now, |e| e.text("t").delete(start..end).unwrap());
        } else {
            backspace(&mut ada, now, end, end - start);
        }
        if session == 1 {
            ada = reload(&ada, if count % 2 == 0 { 1 } else { 4 });
        }
        type_at(&mut ada, now, start, "NEW");
        type_at(&mut bob, now, end, "123");
        exchange(&mut ada, &mut bob);
        let expected = format!("{}NEW123{}", &text[..start], &text[end..]);
        prop_assert_eq!(ada.text("t").to_string(), expected);
    }
}
