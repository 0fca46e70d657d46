//! Tests of several devices that recover one expired document.

mod late_edits;

use std::error::Error;

use driftwood_crdt::{Doc, Edit, Kind, MapEdit, Path, ReplicaId};
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::expiry::{self, Precaution};

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

/// A document, and its copy from before the expiry.
struct Device {
    doc: Doc,
    copy: Option<Doc>,
}

impl Device {
    /// Downloads a document, and edits it offline.
    fn offline(id: u64, relay: &Doc) -> Self {
        let mut doc = Doc::load(ReplicaId::new(id), &relay.save()).unwrap();
        edit(&mut doc, |it| {
            it.map("seen").set(&id.to_string(), 1).unwrap();
            it.map("seen").set(&id.to_string(), 2).unwrap();
        });
        Self { doc, copy: None }
    }

    /// Exchanges changes with the relay, as a client does.
    fn sync(&mut self, relay: &mut Doc) {
        let arriving = relay.delta_since(self.doc.version());
        match expiry::precaution(&self.doc, arriving.to()) {
            Some(Precaution::KeepCopy) => {
                self.copy =
                    Some(Doc::load(self.doc.replica(), &expiry::snapshot(&self.doc)).unwrap());
            }
            Some(Precaution::DropCopy) => self.copy = None,
            None => {}
        }
        let brings_recovery = expiry::brings_recovery(self.doc.version(), arriving.to());
        self.doc.merge(&arriving).unwrap();
        if brings_recovery {
            if let Some(delta) = expiry::remove_duplicates(&self.doc) {
                self.doc.merge(&delta).unwrap();
            }
            let copy = self.copy.as_ref();
            if let Some(delta) = copy.and_then(|it| expiry::repeat_removals(&self.doc, it)) {
                self.doc.merge(&delta).unwrap();
            }
            self.copy.take_if(|copy| expiry::is_spent(&self.doc, copy));
        }
        relay.merge(&self.doc.delta_since(relay.version())).unwrap();
        relay.assert_invariants();
    }

    fn recover(&mut self) {
        self.recover_with(None);
    }

    fn recover_with(&mut self, offline_ms: Option<u64>) {
        let copy = self.copy.take().unwrap();
        let delta = expiry::recover_with::<Box<dyn Error>>(&self.doc, copy, offline_ms);
        self.doc.merge(&delta.unwrap().unwrap()).unwrap();
    }
}

fn edit(doc: &mut Doc, change: impl FnOnce(&mut Edit<'_>)) {
    change(&mut doc.edit(1_000));
    doc.commit_without_delta();
}

fn first_draft() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(1));
    edit(&mut doc, |it| {
        it.text("body").insert(0, "Two eggs.").unwrap();
        it.counter("likes").add(3).unwrap();
        it.list("steps").push("whisk").unwrap();
        it.map("meta").set("title", "Eggs").unwrap();
    });
    doc
}

fn revise(doc: &mut Doc) {
    edit(doc, |it| {
        it.text("body").insert(4, "large ").unwrap();
        it.text("body").insert(15, " Salt.").unwrap();
        it.counter("likes").add(4).unwrap();
        it.list("steps").push("fry").unwrap();
        it.map("meta").set("title", "Omelette").unwrap();
    });
}

fn expire(relay: &mut Doc) {
    let deleted = deletion::delete(relay.version()).unwrap();
    relay.merge(&deleted).unwrap();
    let expired = expiry::expire(relay.clone()).unwrap();
    relay.merge(&expired).unwrap();
}

#[track_caller]
fn assert_has_content_of(doc: &Doc, expected: &Doc) {
    for root in ["body", "likes", "steps", "meta"] {
        let value = |doc: &Doc| doc.to_value().as_map().unwrap().get(root).cloned();
        assert_eq!(value(doc), value(expected), "{root}");
    }
}

/// Discards the document as a user does. Earlier deletions make it a counted discard.
fn discard(doc: &mut Doc, earlier_deletions: usize) {
    for _ in 0..earlier_deletions {
        for action in [deletion::delete, deletion::restore] {
            doc.merge(&action(doc.version()).unwrap()).unwrap();
        }
    }
    deletion::clear(doc, 2_000).unwrap();
    doc.commit_without_delta();
    let markers = deletion::delete_with(doc.version(), Content::Discarded, true);
    doc.merge(&markers.unwrap()).unwrap();
}

#[test]
fn a_discard_after_an_expiry_leaves_nothing_to_recover() {
    for (earlier_deletions, meets_expiry_first) in [(0, false), (0, true), (8, false), (8, true)] {
        let mut relay = first_draft();
        let [mut first, mut late] = [2, 3].map(|id| Device::offline(id, &relay));
        let copy = late.doc.clone();
        expire(&mut relay);
        if meets_expiry_first {
            late.sync(&mut relay.clone());
            assert!(late.copy.is_some());
        }
        first.sync(&mut relay);
        discard(&mut first.doc, earlier_deletions);
        first.sync(&mut relay);
        late.sync(&mut relay);
        assert!(!deletion::is_deleted(late.doc.version()));
        assert!(late.copy.is_none() && expiry::is_spent(&late.doc, &copy));
    }
}

#[test]
fn only_a_copy_from_after_a_discard_is_recovered_however_often_it_expires() {
    for earlier_deletions in [0, 8] {
        let mut relay = first_draft();
        let mut older = Device::offline(2, &relay);
        discard(&mut relay, earlier_deletions);
        edit(&mut relay, |it| it.text("body").insert(0, "Tea").unwrap());
        let mut newer = Device::offline(3, &relay);
        expire(&mut relay);
        older.sync(&mut relay);
        assert!(older.copy.is_none());
        expire(&mut relay);
        newer.sync(&mut relay);
        newer.recover();
        assert_eq!(newer.doc.text("body").to_string(), "Tea");
    }
}

#[test]
fn concurrent_recoveries_leave_the_newest_copy_once() {
    for (ids, is_revised) in [[2, 3, 4], [4, 2, 3], [7, 6, 5]]
        .into_iter()
        .flat_map(|ids| [(ids, false), (ids, true)])
    {
        let mut relay = first_draft();
        let mut devices = vec![Device::offline(ids[0], &relay)];
        if is_revised {
            revise(&mut relay);
        }
        devices.extend([ids[1], ids[2]].map(|id| Device::offline(id, &relay)));
        let expected = relay.clone();
        expire(&mut relay);
        for device in &mut devices {
            device.sync(&mut relay);
        }
        devices.iter_mut().for_each(Device::recover);
        for index in [0, 1, 2, 0, 1] {
            devices[index].sync(&mut relay);
        }
        for device in &devices {
            assert_has_content_of(&device.doc, &expected);
            assert_eq!(device.doc.map("seen").len(), 3);
            assert!(expiry::remove_duplicates(&device.doc).is_none());
        }
    }
}

#[test]
fn a_late_offline_recovery_undoes_no_edit_of_the_first_one() {
    const NOW_MS: u64 = 1_800_000_255_000;
    for (id, first_ms) in (2..20).flat_map(|id| [(id, None), (id, Some(NOW_MS))]) {
        let mut relay = first_draft();
        let [mut first, mut late] = [id, 100].map(|id| Device::offline(id, &relay));
        expire(&mut relay);
        first.sync(&mut relay);
        late.sync(&mut relay);
        first.recover_with(first_ms);
        edit(&mut first.doc, |it| {
            it.text("body").insert(4, "large ").unwrap();
            it.text("body").delete(0..4).unwrap();
            it.map("meta").erase("title").unwrap();
        });
        first.sync(&mut relay);
        let expected = relay.clone();
        late.recover_with(Some(NOW_MS + 1_000));
        late.sync(&mut relay);
        first.sync(&mut relay);
        assert_eq!(relay.text("body").to_string(), "large eggs.");
        assert!(relay.map("meta").keys().is_empty());
        assert_has_content_of(&first.doc, &expected);
    }
}

#[test]
fn a_late_offline_recovery_from_a_newer_copy_deletes_nothing_of_the_first_one() {
    let mut relay = first_draft();
    let mut first = Device::offline(2, &relay);
    revise(&mut relay);
    let mut late = Device::offline(3, &relay);
    expire(&mut relay);
    first.sync(&mut relay);
    late.sync(&mut relay);
    first.recover();
    first.sync(&mut relay);
    late.recover_with(Some(0));
    late.sync(&mut relay);
    assert!(expiry::duplicates(relay.version()).is_empty());
    assert!(relay.text("body").to_string().contains("Salt."));
}

#[test]
fn a_newer_copy_adds_only_what_the_recovered_one_lacked_and_keeps_later_edits() {
    for meets_expiry_first in [false, true] {
        let mut relay = first_draft();
        let mut older = Device::offline(2, &relay);
        revise(&mut relay);
        let (mut newer, mut expected) = (Device::offline(3, &relay), relay.clone());
        expire(&mut relay);
        if meets_expiry_first {
            newer.sync(&mut relay);
        }
        older.sync(&mut relay);
        older.recover();
        for doc in [&mut older.doc, &mut expected] {
            edit(doc, |it| {
                it.text("body").replace(0..3, "Six").unwrap();
                it.counter("likes").add(10).unwrap();
            });
        }
        older.sync(&mut relay);
        newer.sync(&mut relay);
        newer.recover();
        newer.sync(&mut relay);
        older.sync(&mut relay);
        assert_eq!(relay.text("body").to_string(), "Six large eggs. Salt.");
        assert_has_content_of(&relay, &expected);
    }
}

#[test]
fn an_older_or_equal_copy_is_removed_after_a_recovery() {
    for meets_expiry_first in [false, true] {
        let mut relay = first_draft();
        let older = Device::offline(2, &relay);
        revise(&mut relay);
        edit(&mut relay, |it| it.text("body").delete(0..4).unwrap());
        let mut others = [older, Device::offline(3, &relay)];
        let mut newer = Device::offline(4, &relay);
        expire(&mut relay);
        for other in others.iter_mut().filter(|_| meets_expiry_first) {
            other.sync(&mut relay);
            assert!(other.copy.is_some());
        }
        newer.sync(&mut relay);
        newer.recover();
        newer.sync(&mut relay);
        for other in &mut others {
            other.sync(&mut relay);
            assert!(other.copy.is_none());
        }
    }
}

#[test]
fn removing_a_duplicate_keeps_an_offline_edit_inside_an_expired_element() {
    for (ids, is_moved) in [
        ([2, 3], false),
        ([3, 2], false),
        ([2, 3], true),
        ([3, 2], true),
    ] {
        let (mut relay, mut card) = (first_draft(), Path::root("steps", Kind::List));
        edit(&mut relay, |it| {
            card = card.element(
                it.list("steps").insert_child(1, Kind::Map).unwrap(),
                Kind::Map,
            );
            MapEdit::from(it.at(&card)).set("name", "serve").unwrap();
            if is_moved {
                it.list("steps").move_to(1, 0).unwrap();
            }
        });
        let mut devices = ids.map(|id| Device::offline(id, &relay));
        edit(&mut devices[1].doc, |it| {
            MapEdit::from(it.at(&card)).set("note", "hot").unwrap();
        });
        expire(&mut relay);
        for device in &mut devices {
            device.sync(&mut relay.clone());
            device.recover();
        }
        for index in [0, 1, 0] {
            devices[index].sync(&mut relay);
        }
        assert_eq!(relay.at(&card).as_map().keys(), ["name", "note"]);
        assert_eq!(relay.text("body").to_string(), "Two eggs.");
    }
}

#[test]
fn a_concurrent_recovery_stays_if_it_holds_content_that_the_other_lacks() {
    let (mut relay, mut devices) = (first_draft(), Vec::new());
    let base = relay.save();
    for (id, word) in [(2, "Butter"), (3, "Chives")] {
        let mut doc = Doc::load(ReplicaId::new(id), &base).unwrap();
        edit(&mut doc, |it| it.text("body").insert(0, word).unwrap());
        relay.merge(&doc.whole()).unwrap();
        devices.push(Device::offline(id + 10, &doc));
    }
    expire(&mut relay);
    for device in &mut devices {
        device.sync(&mut relay);
    }
    devices.iter_mut().for_each(Device::recover);
    for device in &mut devices {
        device.sync(&mut relay);
    }
    let body = relay.text("body").to_string();
    assert!(body.contains("Butter") && body.contains("Chives"), "{body}");
}
