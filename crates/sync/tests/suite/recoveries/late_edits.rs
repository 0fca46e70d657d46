//! Tests of offline edits that another device's recovery has not seen.

use driftwood_crdt::{Doc, Edit, Expand, ReplicaId, Unit};
use driftwood_sync::{deletion, expiry};

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::{Device, assert_has_content_of, edit, expire, first_draft, revise};

/// Lets `first` recover the expired document before `late` returns. The result is their merge without the expiry.
fn recover_first(
    relay: &mut Doc,
    first: &mut Device,
    late: &mut Device,
    is_late_seen: bool,
) -> Doc {
    let mut expected = first.doc.clone();
    expected
        .merge(&late.doc.delta_since(expected.version()))
        .unwrap();
    expire(relay);
    if is_late_seen {
        late.sync(relay);
    }
    first.sync(relay);
    first.recover();
    first.sync(relay);
    expected
}

fn finish(relay: &mut Doc, late: &mut Device) {
    late.sync(relay);
    if let Some(copy) = late.copy.clone() {
        late.recover();
        assert!(expiry::is_spent(&late.doc, &copy));
        late.sync(relay);
    }
}

#[test]
fn late_removals_apply_without_a_second_recovery() {
    for is_late_seen in [false, true] {
        let (mut relay, mut nodes) = (first_draft(), Vec::new());
        revise(&mut relay);
        edit(&mut relay, |it| {
            it.text("body").insert(4, "SECRET ").unwrap();
            it.map("meta").set("key", "SECRET").unwrap();
            it.map("meta").text("note").insert(0, "Old").unwrap();
            for tag in ["quick", "cheap"] {
                it.set("tags").add(tag).unwrap();
                nodes.push(it.tree("menu").create(None, 0).unwrap());
            }
            it.tree("menu").data(nodes[0]).set("name", "Soup").unwrap();
        });
        let [mut first, mut late] = [2, 3].map(|id| Device::offline(id, &relay));
        edit(&mut late.doc, |it| {
            it.text("body").erase(4..11).unwrap();
            it.text("body").delete(15..21).unwrap();
            it.map("meta").erase("key").unwrap();
            it.map("meta").set("key", "new").unwrap();
            it.map("meta").delete("note").unwrap();
            it.set("tags").delete(&"cheap".into()).unwrap();
            it.list("steps").delete(0..1).unwrap();
            it.tree("menu").delete(nodes[0]).unwrap();
        });
        let expected = recover_first(&mut relay, &mut first, &mut late, is_late_seen);
        let mut before = relay.version().clone();
        before.merge(late.doc.version());
        late.sync(&mut relay);
        assert_eq!(relay.to_value(), expected.to_value());
        assert!(late.copy.is_none());
        // A recovery that has seen the erasures does not write their content.
        assert_eq!(relay.has_erasures_since(&before), !is_late_seen);
        assert!(!format!("{:?}", relay.whole()).contains("SECRET"));
    }
}

#[test]
fn late_typing_and_formatting_join_the_edited_recovery() {
    let mut relay = first_draft();
    revise(&mut relay);
    let [mut first, mut late] = [2, 3].map(|id| Device::offline(id, &relay));
    edit(&mut late.doc, |it| {
        let mut body = it.text("body");
        body.insert(10, "brown ").unwrap();
        body.mark(Unit::Chars, 4..15, "bold", true, Expand::After)
            .unwrap();
        body.embed(Unit::Chars, 20, "egg.png").unwrap();
        it.list("steps").insert(1, "season").unwrap();
    });
    let mut expected = recover_first(&mut relay, &mut first, &mut late, false);
    for doc in [&mut first.doc, &mut expected] {
        edit(doc, |it| it.text("body").replace(0..3, "Six").unwrap());
    }
    first.sync(&mut relay);
    finish(&mut relay, &mut late);
    assert_eq!(relay.to_value(), expected.to_value());
    assert_eq!(
        relay.text("body").segments(),
        expected.text("body").segments()
    );
}

#[test]
fn an_older_copy_deletes_nothing_that_it_has_not_seen() {
    let mut relay = first_draft();
    let mut late = Device::offline(3, &relay);
    revise(&mut relay);
    edit(&mut relay, |it| it.map("meta").set("serves", 2).unwrap());
    let mut first = Device::offline(2, &relay);
    edit(&mut late.doc, |it| it.text("body").delete(2..6).unwrap());
    let expected = recover_first(&mut relay, &mut first, &mut late, false);
    finish(&mut relay, &mut late);
    assert_eq!(relay.to_value(), expected.to_value());
}

#[test]
fn a_copy_from_between_two_expiries_deletes_nothing() {
    let mut relay = first_draft();
    let mut first = Device::offline(2, &relay);
    expire(&mut relay);
    let restored = deletion::restore(relay.version()).unwrap();
    relay.merge(&restored).unwrap();
    edit(&mut relay, |it| {
        it.map("meta").set("serves", 2).unwrap();
        it.map("meta").delete("serves").unwrap();
    });
    let mut late = Device::offline(3, &relay);
    expire(&mut relay);
    first.sync(&mut relay);
    first.recover();
    first.sync(&mut relay);
    late.sync(&mut relay);
    assert_has_content_of(&relay, &first_draft());
    let delta = expiry::recover::<Box<dyn std::error::Error>>(&late.doc, late.copy.unwrap());
    assert!(delta.unwrap().is_none());
}

#[test]
fn late_edits_are_traced_without_tombstones_or_a_removal_log() {
    for ids in [[2, 3], [3, 2]] {
        let mut relay = first_draft();
        revise(&mut relay);
        // An expiry frees the tombstones of a text in which something was erased.
        edit(&mut relay, |it| it.text("body").erase(0..4).unwrap());
        let [mut first, mut late] = ids.map(|id| Device::offline(id, &relay));
        edit(&mut late.doc, |it| {
            it.text("body").insert(17, " Fry.").unwrap();
            it.text("body").insert(10, ", beaten").unwrap();
            it.text("body").replace(0..5, "Six").unwrap();
        });
        late.doc = Doc::load(late.doc.replica(), &late.doc.save()).unwrap();
        recover_first(&mut relay, &mut first, &mut late, false);
        finish(&mut relay, &mut late);
        assert_eq!(
            relay.text("body").to_string(),
            "Six eggs, beaten. Salt. Fry."
        );
    }
}

#[test]
fn replaced_content_stays_until_its_replacement_is_recovered() {
    let mut relay = first_draft();
    let mut first = Device::offline(2, &relay);
    revise(&mut relay);
    edit(&mut relay, |it| {
        it.text("body").replace(0..3, "Six").unwrap();
    });
    let mut late = Device {
        doc: relay.clone(),
        copy: None,
    };
    edit(&mut late.doc, |it| it.map("seen").set("1", 1).unwrap());
    let expected = recover_first(&mut relay, &mut first, &mut late, false);
    late.sync(&mut relay);
    assert_has_content_of(&relay, &first_draft());
    finish(&mut relay, &mut late);
    assert_eq!(relay.to_value(), expected.to_value());
}

/// Makes random edits to a text and a list. No character or element occurs twice.
struct Typist {
    state: u64,
    next: u32,
}

impl Typist {
    fn below(&mut self, end: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(self.state >> 33).unwrap() % end
    }

    fn edit(&mut self, it: &mut Edit<'_>, count: usize) {
        for _ in 0..count {
            let (chars, elements) = (it.text("body").extent().chars, it.list("steps").len());
            let (at, index) = (self.below(chars + 1), self.below(elements + 1));
            if self.below(3) == 0 {
                it.text("body").delete(at..chars.min(at + 3)).unwrap();
                it.list("steps")
                    .delete(index..elements.min(index + 1))
                    .unwrap();
            } else {
                let word: String = (self.next..self.next + 4)
                    .filter_map(char::from_u32)
                    .collect();
                self.next += 4;
                it.text("body").insert(at, &word).unwrap();
                it.list("steps").insert(index, word).unwrap();
            }
        }
    }
}

#[test]
fn random_offline_edits_merge_as_without_the_expiry() {
    for seed in 0..300 {
        let mut typist = Typist {
            state: seed,
            next: 0x4e00,
        };
        let mut relay = Doc::new(ReplicaId::new(1));
        edit(&mut relay, |it| typist.edit(it, 20));
        let [mut first, mut late] = [2, 3].map(|id| Device::offline(id, &relay));
        if seed % 2 == 0 {
            // The author has tombstones that the other device has never downloaded.
            late.doc = relay.clone();
        }
        edit(&mut first.doc, |it| typist.edit(it, 2));
        edit(&mut late.doc, |it| typist.edit(it, 6));
        let expected = recover_first(&mut relay, &mut first, &mut late, seed % 3 == 0);
        finish(&mut relay, &mut late);
        assert_eq!(relay.to_value(), expected.to_value(), "seed {seed}");
    }
}

#[test]
fn incomplete_copies_lose_and_double_nothing() {
    for seed in 0..300 {
        let mut typist = Typist {
            state: seed,
            next: 0x4e00,
        };
        let mut relay = Doc::new(ReplicaId::new(1));
        edit(&mut relay, |it| {
            it.map("meta").set("title", "Eggs").unwrap();
        });
        let mut devices = [2, 3].map(|id| {
            let count = if id == 2 { 12 } else { typist.below(3) };
            edit(&mut relay, |it| typist.edit(it, count));
            let mut device = Device::offline(id, &relay);
            edit(&mut device.doc, |it| typist.edit(it, 4));
            if typist.below(2) == 0 {
                device.doc = Doc::load(ReplicaId::new(id), &device.doc.save()).unwrap();
            }
            device
        });
        devices.rotate_left(typist.below(2));
        let [mut first, mut late] = devices;
        let expected = recover_first(&mut relay, &mut first, &mut late, seed % 3 == 0);
        let recovered = first.doc.text("body").to_string();
        let count = typist.below(3);
        edit(&mut first.doc, |it| typist.edit(it, count));
        let edited = first.doc.text("body").to_string();
        first.sync(&mut relay);
        finish(&mut relay, &mut late);
        let mut wanted = expected.text("body").to_string();
        wanted.retain(|it| edited.contains(it) || !recovered.contains(it));
        wanted.extend(edited.chars().filter(|&it| !recovered.contains(it)));
        let result = relay.text("body").to_string();
        for letter in wanted.chars() {
            assert_eq!(result.matches(letter).count(), 1, "seed {seed}");
        }
    }
}
