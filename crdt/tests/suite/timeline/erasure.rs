//! Erased content leaves every version, and other content stays.

use driftwood_crdt::{Doc, Edit, Value, VersionVector};

use super::{Keeper, Rng, SEEDS, device};

const MARKER: &str = "n33dle";

impl Keeper {
    fn holds(&self, text: &str) -> bool {
        let mut is_found = false;
        let search =
            |bytes: &[u8]| is_found |= bytes.windows(text.len()).any(|it| it == text.as_bytes());
        self.timeline.scan(search).unwrap();
        is_found
    }

    /// Applies the erasures of the log, as a relay does when it has no room for another version.
    fn redact(&mut self) -> bool {
        let timeline = std::mem::take(&mut self.timeline);
        let (timeline, is_changed) = timeline.redact(self.doc.clone(), &self.log).unwrap();
        self.timeline = timeline;
        is_changed
    }

    fn value(&self, index: usize, key: &str) -> Option<Value> {
        let doc = self.timeline.at(index).unwrap();
        doc.map("m").get(key)?.as_value().cloned()
    }
}

/// Writes the marker into one of five places.
fn write(edit: &mut Edit<'_>, place: usize, round: usize) {
    let secret = format!("{MARKER}{round}");
    match place {
        0 => edit.map("m").set("secret", secret),
        1 => edit.set("s").add(MARKER),
        2 => edit.text("t").insert(0, &secret),
        3 => edit
            .list("l")
            .insert_map(0)
            .and_then(|mut it| it.text(MARKER).insert(0, &secret)),
        _ => edit.map("m").map("inner").map(MARKER).set("k", secret),
    }
    .unwrap();
}

fn erase(doc: &mut Doc, place: usize) {
    let (text, list) = (doc.text("t").len(), doc.list("l").len());
    let mut edit = doc.edit(0);
    match place {
        0 => edit.map("m").erase("secret").map(drop),
        1 => edit.set("s").erase(&MARKER.into()).map(drop),
        2 => edit.text("t").erase(0..text),
        3 => edit.list("l").erase(0..list),
        _ => edit.map("m").erase("inner").map(drop),
    }
    .unwrap();
}

/// Removes the marker without erasing it.
fn delete(edit: &mut Edit<'_>, place: usize) {
    match place {
        0 => edit.map("m").set("secret", "harmless"),
        1 => edit.set("s").delete(&MARKER.into()).map(drop),
        4 => edit.map("m").delete("inner").map(drop),
        _ => Ok(()),
    }
    .unwrap();
}

#[test]
fn an_erased_marker_is_in_no_version_even_if_the_eraser_was_long_offline() {
    for seed in 0..SEEDS {
        let (mut rng, mut keeper, [mut ann, mut eraser]) =
            (Rng::new(seed), Keeper::new(), [1, 2].map(device));
        let place = rng.below(5);
        let pass_time = |keeper: &mut Keeper, ann: &mut Doc, rng: &mut Rng| {
            keeper.edit(ann, |it| it.text("diary").insert(0, "day ").unwrap());
            if rng.one_in(2) {
                keeper.record(!rng.one_in(4));
            }
            if rng.one_in(4) {
                keeper.thin(rng);
            }
        };
        let is_contested = rng.one_in(2);
        for round in 0..rng.between(1, 8) {
            keeper.edit(&mut ann, |it| write(it, place, round));
            // If no version gets the last value, only the eraser can tell which values that one replaced.
            if is_contested && place < 2 {
                eraser.merge(&ann.delta_since(eraser.version())).unwrap();
            }
            pass_time(&mut keeper, &mut ann, &mut rng);
        }
        eraser.merge(&keeper.doc.whole()).unwrap();
        for round in 0..rng.below(3) {
            write(&mut eraser.edit(0), place, 100 + round);
        }
        if rng.one_in(2) && !(is_contested && place < 2) {
            // A restart forgets which values the current one has replaced, so the timeline must have seen that value.
            if place < 2 {
                keeper.receive(&eraser.encode_since(keeper.doc.version()));
            }
            eraser = Doc::load(eraser.replica(), &eraser.save()).unwrap();
        }
        erase(&mut eraser, place);
        if is_contested {
            keeper.edit(&mut ann, |it| delete(it, place));
        }
        for _ in 0..rng.below(8) {
            pass_time(&mut keeper, &mut ann, &mut rng);
        }
        keeper.receive(&eraser.encode_since(keeper.doc.version()));
        if rng.one_in(2) {
            keeper.redact();
            assert!(!keeper.holds(MARKER), "seed {seed}, place {place}");
            assert!(!keeper.redact());
            keeper.thin(&mut rng);
        }
        keeper.record(rng.one_in(2));
        for _ in 0..3 {
            assert!(!keeper.holds(MARKER), "seed {seed}, place {place}");
            let newest = keeper.timeline.versions().len() - 1;
            assert_eq!(
                keeper
                    .timeline
                    .at(newest)
                    .unwrap()
                    .to_value()
                    .as_map()
                    .unwrap()
                    .get("m"),
                keeper.doc.to_value().as_map().unwrap().get("m")
            );
            assert!(
                keeper
                    .diff(None, newest)
                    .iter()
                    .all(|it| !format!("{:?}", it.op).contains(MARKER))
            );
            pass_time(&mut keeper, &mut ann, &mut rng);
        }
    }
}

#[test]
fn an_erasure_keeps_the_old_values_of_other_keys() {
    let (mut keeper, mut ann) = (Keeper::new(), device(1));
    for (title, secret) in [("first", "s3cret1"), ("second", "s3cret2")] {
        keeper.edit(&mut ann, |it| it.map("m").set("title", "typing").unwrap());
        keeper.edit(&mut ann, |it| it.map("m").set("title", title).unwrap());
        keeper.edit(&mut ann, |it| it.map("m").set("secret", secret).unwrap());
        keeper.record(true);
    }
    keeper.edit(&mut ann, |it| assert!(it.map("m").delete("title").unwrap()));
    keeper.edit(&mut ann, |it| it.map("m").set("new", "s3cret3").unwrap());
    keeper.edit(&mut ann, |it| {
        drop((it.map("m").erase("secret"), it.map("m").erase("new")));
    });
    keeper.record(false);
    keeper.edit(&mut ann, |it| it.map("m").set("later", 1).unwrap());
    keeper.record(true);
    assert!(!keeper.holds("s3cret"));
    let title = |index| {
        keeper
            .timeline
            .at(index)
            .unwrap()
            .map("m")
            .get("title")
            .and_then(|it| it.as_value().cloned())
    };
    assert_eq!(
        [0, 1, 2].map(title),
        [Some(Value::from("first")), Some("second".into()), None]
    );
}

#[test]
fn erasing_a_tree_node_removes_its_deleted_descendants_but_not_those_that_moved_away() {
    let (mut keeper, mut ann) = (Keeper::new(), device(1));
    let mut nodes = Vec::new();
    keeper.edit(&mut ann, |it| {
        for (parent, title) in [
            (None, "s3cret"),
            (Some(0), "s3cret"),
            (Some(1), "s3cret"),
            (Some(0), "moved"),
        ] {
            let node = it
                .tree("t")
                .create(parent.map(|index| nodes[index]), 0)
                .unwrap();
            it.tree("t").data(node).set("title", title).unwrap();
            nodes.push(node);
        }
    });
    keeper.record(true);
    keeper.edit(&mut ann, |it| {
        it.tree("t").move_to(nodes[3], None, 0).unwrap();
    });
    keeper.record(true);
    for node in [nodes[1], nodes[3]] {
        keeper.edit(&mut ann, |it| assert!(it.tree("t").delete(node).unwrap()));
    }
    keeper.record(true);
    keeper.edit(&mut ann, |it| {
        assert!(it.tree("t").erase(nodes[0]).unwrap());
    });
    keeper.record(true);
    assert_eq!(
        [keeper.holds("s3cret"), keeper.holds("moved")],
        [false, true]
    );
    assert_eq!(
        keeper.timeline.at(0).unwrap().tree("t").children(None),
        [nodes[3]]
    );
}

#[test]
fn erasing_a_value_that_was_never_uploaded_keeps_what_was_deleted_meanwhile() {
    for is_whole in [false, true] {
        let (mut keeper, [mut ann, mut ben]) = (Keeper::new(), [1, 2].map(device));
        let keys = ["by ben", "by ann", "retyped"];
        keeper.edit(&mut ann, |it| {
            for key in keys {
                it.map("m").set(key, key).unwrap();
            }
        });
        keeper.record(true);
        keeper.edit(&mut ben, |it| drop(it.map("m").delete("by ben")));
        for value in 0..3 {
            keeper.edit(&mut ben, |it| it.map("m").set("retyped", value).unwrap());
        }
        let mut edit = ann.edit(0);
        edit.map("m").delete("by ann").unwrap();
        edit.map("m").set("code", MARKER).unwrap();
        edit.map("m").erase("code").unwrap();
        let upload = edit.commit_encoded();
        let whole = ann.encode_since(&VersionVector::new());
        keeper.receive(if is_whole { &whole } else { &upload });
        keeper.record(true);
        assert_eq!(
            keys.map(|key| keeper.value(0, key)),
            keys.map(|key| Some(key.into()))
        );
    }
}

#[test]
fn a_late_erasure_keeps_the_values_that_others_wrote_to_the_key_meanwhile() {
    let (mut keeper, [mut ann, mut ben]) = (Keeper::new(), [1, 2].map(device));
    for (round, value) in ["older", MARKER, "unseen", MARKER, "current"]
        .into_iter()
        .enumerate()
    {
        keeper.edit(&mut ben, |it| it.map("m").set("key", value).unwrap());
        keeper.record(true);
        if round == 1 {
            ann.merge(&keeper.doc.whole()).unwrap();
        }
    }
    ann.edit(0).map("m").erase("key").unwrap();
    keeper.receive(&ann.encode_since(keeper.doc.version()));
    keeper.record(true);
    assert_eq!(
        [0, 1, 2, 3, 4].map(|index| keeper.value(index, "key")),
        [None, None, Some("unseen"), None, Some("current")].map(|it| it.map(Value::from))
    );
}

#[test]
fn an_erasure_reaches_text_whose_tombstones_the_document_has_lost() {
    let (mut keeper, mut ann) = (Keeper::new(), device(1));
    for (index, text) in [(0, "ab"), (1, "cd")] {
        keeper.edit(&mut ann, |it| it.text("old").insert(index, text).unwrap());
        keeper.record(true);
    }
    keeper.edit(&mut ann, |it| write(it, 2, 0));
    keeper.record(true);
    keeper.edit(&mut ann, |it| it.text("old").delete(0..4).unwrap());
    erase(&mut ann, 2);
    ann.edit(0).commit();
    assert!(ann.collect_garbage(u64::MAX / 2, 0, &[]) > 0);
    keeper.doc = ann;
    assert!(keeper.redact() && !keeper.holds(MARKER));
    let old = keeper.timeline.at(1).unwrap();
    assert_eq!(old.text("old").to_string(), "acdb");
}

#[test]
fn another_replica_s_concurrent_insertion_into_an_erased_text_is_recorded() {
    let (mut keeper, [mut ann, mut ben]) = (Keeper::new(), [1, 2].map(device));
    keeper.edit(&mut ann, |it| it.text("t").insert(0, MARKER).unwrap());
    keeper.record(true);
    ben.merge(&keeper.doc.whole()).unwrap();
    let path = driftwood_crdt::Path::root("t", driftwood_crdt::Kind::Text);
    keeper.edit(&mut ann, |it| assert!(it.erase(&path).unwrap()));
    keeper.record(true);
    ben.edit(0).text("t").insert(2, "late").unwrap();
    keeper.receive(&ben.edit(0).commit_encoded());
    keeper.record(true);
    assert_eq!(keeper.timeline.at(2).unwrap().text("t").to_string(), "late");
    assert!(!keeper.holds(MARKER));
}
