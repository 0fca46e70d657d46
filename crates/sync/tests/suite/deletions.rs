//! Tests of counted deletions, and of the recovery of expired documents.

use std::error::Error;

use driftwood_crdt::{Doc, Edit, ReplicaId, Value};
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::expiry::{self, Precaution};
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

fn written(id: u64) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(id));
    let mut edit = doc.edit(1);
    edit.text("body").insert(0, "Milk").unwrap();
    edit.counter("likes").add(5).unwrap();
    edit.map("meta").set("title", "Shopping").unwrap();
    edit.commit();
    doc
}

fn delete(doc: &mut Doc, content: Content) {
    let delta = deletion::delete_with(doc.version(), content, true).unwrap();
    doc.merge(&delta).unwrap();
}

fn often_deleted() -> Doc {
    let mut doc = written(1);
    for _ in 0..100 {
        delete(&mut doc, Content::Kept);
        assert!(deletion::is_deleted(doc.version()));
        doc.merge(&deletion::restore(doc.version()).unwrap())
            .unwrap();
        assert!(!deletion::is_deleted(doc.version()));
    }
    doc
}

#[test]
fn counted_deletions_take_no_further_replica_ids_and_yield_to_unseen_edits() {
    let mut doc = often_deleted();
    assert_eq!(doc.version().len(), 11);
    let mut other = doc.clone();
    let edit = {
        let mut edit = other.edit(2);
        edit.text("body").insert(0, "!").unwrap();
        edit.commit()
    };
    delete(&mut doc, Content::Kept);
    assert!(!deletion::is_discarded(doc.version()));
    delete(&mut doc, Content::Discarded);
    assert!(deletion::is_discarded(doc.version()));
    doc.merge(&edit).unwrap();
    assert!(!deletion::is_deleted(doc.version()));
}

#[test]
fn a_counted_deletion_does_not_cancel_a_concurrent_marker() {
    for earlier in 0..12 {
        let mut here = written(1);
        for _ in 0..earlier {
            delete(&mut here, Content::Kept);
            here.merge(&deletion::restore(here.version()).unwrap())
                .unwrap();
        }
        let mut there = Doc::load(ReplicaId::new(2), &here.save()).unwrap();
        let mut edit = there.edit(2);
        edit.text("body").insert(0, "!").unwrap();
        edit.commit();
        delete(&mut there, Content::Kept);
        // A reseal adds a marker, so after seven deletions only this copy counts the next one.
        let mut resealed = here.clone();
        let reseal = deletion::reseal(here.version(), earlier).unwrap();
        resealed.merge(&reseal).unwrap();
        delete(&mut resealed, Content::Kept);
        delete(&mut here, Content::Kept);

        for other in [&here, &resealed] {
            let mut both = there.clone();
            both.merge(&other.whole()).unwrap();
            assert!(deletion::is_deleted(both.version()), "after {earlier}");
            delete(&mut both, Content::Discarded);
            assert!(deletion::is_discarded(both.version()), "after {earlier}");
            both.merge(&deletion::restore(both.version()).unwrap())
                .unwrap();
            assert!(!deletion::is_deleted(both.version()), "after {earlier}");
        }
    }
}

#[test]
fn recovery_brings_back_every_container_once_and_keeps_the_later_edits() {
    let mut deleter = written(1);
    let mut absent = Doc::load(ReplicaId::new(2), &deleter.save()).unwrap();
    let mut edit = absent.edit(2);
    edit.text("body").insert(4, " and eggs").unwrap();
    edit.counter("likes").add(2).unwrap();
    edit.commit();
    let mut expected = absent.clone();
    delete(&mut deleter, Content::Kept);
    let expired = expiry::expire(deleter.clone()).unwrap();
    assert_eq!(
        expiry::precaution(&deleter, expired.to()),
        Some(Precaution::DropCopy)
    );
    deleter.merge(&expired).unwrap();
    assert!(deleter.root().is_empty() && deletion::is_discarded(deleter.version()));

    let (copy, arriving) = (absent.clone(), deleter.delta_since(absent.version()));
    assert_eq!(
        expiry::precaution(&absent, arriving.to()),
        Some(Precaution::KeepCopy)
    );
    absent.merge(&arriving).unwrap();
    assert_eq!(absent.text("body").to_string(), " and eggs");
    for doc in [&mut absent, &mut expected] {
        let mut edit = doc.edit(3);
        edit.counter("likes").add(1).unwrap();
        edit.map("meta").set("title", "Groceries").unwrap();
        edit.commit();
    }
    let recover = |doc: &Doc| expiry::recover::<Box<dyn Error>>(doc, copy.clone()).unwrap();
    let delta = recover(&absent).unwrap();
    assert!(expiry::brings_recovery(absent.version(), delta.to()));
    assert!(!expiry::is_spent(&absent, &copy));
    absent.merge(&delta).unwrap();
    assert!(expiry::is_spent(&absent, &copy));
    assert_eq!(absent.to_value(), expected.to_value());
    assert!(recover(&absent).is_none());
}

/// Lets `edit` change the document on another device, which receives the expiry first unless it `is_offline`. A third device
/// recovers the document, before or after it gets that edit.
fn recover_around(is_offline: bool, recovers_first: bool, edit: impl FnOnce(&mut Edit<'_>)) -> Doc {
    let mut other = written(1);
    let [mut relay, mut absent] =
        [2, 3].map(|id| Doc::load(ReplicaId::new(id), &other.save()).unwrap());
    let mut late = absent.edit(9_000);
    late.map("meta").set("late", 1).unwrap();
    late.commit();
    delete(&mut relay, Content::Kept);
    relay
        .merge(&expiry::expire(relay.clone()).unwrap())
        .unwrap();
    let copy = absent.clone();
    absent.merge(&relay.whole()).unwrap();
    if !is_offline {
        other.merge(&absent.whole()).unwrap();
    }
    edit(&mut other.edit(5_000));
    other.commit_without_delta();
    if !recovers_first {
        absent.merge(&other.whole()).unwrap();
    }
    let delta = expiry::recover::<Box<dyn Error>>(&absent, copy).unwrap();
    absent.merge(&delta.unwrap()).unwrap();
    absent.merge(&other.whole()).unwrap();
    absent
}

#[test]
fn recovery_does_not_bring_back_erased_content() {
    let doc = recover_around(true, false, |edit| {
        edit.map("meta").erase("title").unwrap();
        edit.text("body").erase(0..2).unwrap();
    });
    assert_eq!(doc.map("meta").keys(), ["late"]);
    assert_eq!(doc.text("body").to_string(), "lk");
}

#[test]
fn a_write_of_a_device_that_is_still_offline_wins_against_the_recovered_value() {
    let doc = recover_around(true, true, |edit| {
        edit.map("meta").set("title", "Mine").unwrap();
    });
    let meta = doc.map("meta").to_value();
    assert_eq!(
        meta.as_map().unwrap().get("title"),
        Some(&Value::from("Mine"))
    );
}

#[test]
fn recovery_counts_what_a_replica_added_before_and_after_the_expiry() {
    for (is_offline, added) in [(false, 1), (true, 1), (false, 25), (true, 25)] {
        let doc = recover_around(is_offline, false, |edit| {
            edit.counter("likes").add(added).unwrap();
        });
        assert_eq!(doc.counter("likes").value(), 5 + i128::from(added));
    }
}

#[test]
fn clearing_a_document_removes_the_edits_that_a_deletion_hides() {
    for is_cleared_before in [false, true] {
        let [mut ada, mut ben] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        ada.edit(0)
            .map("todos")
            .map("1")
            .set("title", "Milk")
            .unwrap();
        ben.merge(&ada.edit(0).commit()).unwrap();
        ben.edit(1)
            .map("todos")
            .map("1")
            .set("note", "secret")
            .unwrap();
        ada.edit(1).map("todos").delete("1").unwrap();
        if is_cleared_before {
            deletion::clear(&mut ada, 2).unwrap();
        }
        ada.commit_without_delta();
        ada.merge(&ben.edit(1).commit()).unwrap();
        assert_eq!(ada.hidden_edits().len(), 1);

        deletion::clear_and_commit(&mut ada, 3).unwrap();
        assert!(ada.live_dots(false).is_empty(), "{is_cleared_before}");
    }
}
