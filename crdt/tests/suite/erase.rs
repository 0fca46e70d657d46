//! Once a replica has merged an erasure, none of its encodings contains the erased content, and replicas still converge.

use std::ops::RangeInclusive;

use crate::docs::doc;
use crate::support::{Step, World};
use crate::testing::test;
use driftwood_crdt::codec::Writer;
use driftwood_crdt::limits::{Limit, REPLICAS_MAX};
use driftwood_crdt::{Delta, Doc, Expand, Kind, MergeError, Path, ReplicaId, Unit, VersionVector};
use driftwood_crdt::{Dot, DotSet, Edit, EditError, ImportError};
use proptest::prelude::*;

const NEEDLE: &str = "n33dle";

fn has(bytes: &[u8], needle: &str) -> bool {
    bytes.windows(needle.len()).any(|w| w == needle.as_bytes())
}

/// Every version vector from the empty one up to the document's.
fn versions(doc: &Doc) -> Vec<VersionVector> {
    let mut versions = vec![VersionVector::new()];
    for (replica, last) in doc.version().iter() {
        let before = versions.clone();
        versions = (0..=last)
            .flat_map(|seq| {
                before.iter().map(move |version| {
                    let mut version = version.clone();
                    version.advance(replica, seq);
                    version
                })
            })
            .collect();
    }
    versions
}

/// Asserts that `needle` is in no encoding of the document and not in its debug output.
fn assert_clean(doc: &Doc, needle: &str) {
    doc.assert_invariants();
    assert!(!has(&doc.save(), needle), "saved");
    assert!(!has(&doc.canonical(), needle), "canonical");
    for version in versions(doc) {
        let delta = doc.delta_since(&version).encode();
        assert!(!has(&delta, needle), "since {version:?}");
    }
    assert!(!format!("{doc:?}").contains(needle), "in memory");
}

#[test]
fn repeated_erase_deltas_stay_small() {
    let mut doc = doc(1);
    for _ in 0..100 {
        let mut edit = doc.edit(1);
        edit.list("l").push("a message").unwrap();
        let end = edit.text("t").extent().chars;
        edit.text("t").insert(end, "a line").unwrap();
        let _ = edit.commit();
    }
    for _ in 0..99 {
        let mut edit = doc.edit(2);
        edit.list("l").erase(0..1).unwrap();
        edit.text("t").erase(0..6).unwrap();
        let len = edit.commit_encoded().len();
        assert!(len < 80, "{len}");
    }
}

fn exchange(a: &mut Doc, b: &mut Doc) {
    for _ in 0..2 {
        bring(a, b);
        bring(b, a);
    }
    assert_eq!(a.version(), b.version());
    assert_eq!(a.canonical(), b.canonical());
    assert_eq!(a.to_value(), b.to_value());
}

/// Syncs as a peer does: sends a delta, and falls back to the full state on `MissingAnchors`.
fn bring(from: &Doc, to: &mut Doc) {
    let delta = from.delta_since(to.version());
    let delta = Delta::decode(&delta.encode()).expect("own delta");
    match to.merge(&delta) {
        Err(MergeError::MissingAnchors { .. }) => {
            to.merge(&from.whole()).expect("everything can be merged");
        }
        other => drop(other.expect("the delta starts at the receiver's version")),
    }
}

type Fill = fn(&mut Doc);
type Erase = fn(&mut Doc);

/// Each case has a name, a function that writes the marker string `NEEDLE`, and a function that erases it.
const CASES: [(&str, Fill, Erase); 9] = [
    (
        "a root text",
        |doc| {
            let mut edit = doc.edit(1);
            edit.text(NEEDLE).insert(0, NEEDLE).unwrap();
            edit.text(NEEDLE).delete(1..2).unwrap();
            edit.commit();
        },
        |doc| {
            let path = Path::root(NEEDLE, Kind::Text);
            assert!(doc.edit(2).erase(&path).unwrap());
        },
    ),
    (
        "a part of a text",
        |doc| {
            let mut edit = doc.edit(1);
            edit.text("t").insert(0, "before n33dle after").unwrap();
            edit.text("t")
                .mark(Unit::Chars, 7..13, "comment", NEEDLE, Expand::None)
                .unwrap();
            edit.commit();
        },
        |doc| doc.edit(2).text("t").erase(7..13).unwrap(),
    ),
    (
        "a key and its value",
        |doc| doc.edit(1).map("m").set(NEEDLE, NEEDLE).unwrap(),
        |doc| assert!(doc.edit(2).map("m").erase(NEEDLE).unwrap()),
    ),
    (
        "containers at a key",
        |doc| {
            let mut edit = doc.edit(1);
            let mut map = edit.map("m");
            map.map(NEEDLE).text(NEEDLE).insert(0, NEEDLE).unwrap();
            map.map(NEEDLE).list("l").push(NEEDLE).unwrap();
            map.map(NEEDLE).create("n33dle2", Kind::Set).unwrap();
            edit.commit();
        },
        |doc| assert!(doc.edit(2).map("m").erase(NEEDLE).unwrap()),
    ),
    (
        "a key that was deleted",
        |doc| {
            doc.edit(1).map("m").text(NEEDLE).insert(0, NEEDLE).unwrap();
            doc.edit(1).map("m").delete(NEEDLE).unwrap();
        },
        |doc| assert!(doc.edit(2).map("m").erase(NEEDLE).unwrap()),
    ),
    (
        "elements of a list",
        |doc| {
            let mut edit = doc.edit(1);
            edit.list("l").push(1).unwrap();
            edit.list("l").push(NEEDLE).unwrap();
            edit.list("l")
                .insert_map(1)
                .unwrap()
                .text(NEEDLE)
                .insert(0, "x")
                .unwrap();
            edit.list("l").push(2).unwrap();
            edit.commit();
        },
        |doc| doc.edit(2).list("l").erase(1..3).unwrap(),
    ),
    (
        "an element of a list by its path",
        |doc| {
            let mut edit = doc.edit(1);
            edit.list("l").push(1).unwrap();
            edit.list("l")
                .insert_map(0)
                .unwrap()
                .set(NEEDLE, NEEDLE)
                .unwrap();
            edit.commit();
        },
        |doc| {
            let element = doc.list("l").id(0).unwrap();
            let path = Path::root("l", Kind::List).element(element, Kind::Map);
            assert!(doc.edit(2).erase(&path).unwrap());
        },
    ),
    (
        "a value of a set",
        |doc| doc.edit(1).set("s").add(NEEDLE).unwrap(),
        |doc| assert!(doc.edit(2).set("s").erase(&NEEDLE.into()).unwrap()),
    ),
    (
        "a node of a tree",
        |doc| {
            let mut edit = doc.edit(1);
            let mut tree = edit.tree("tree");
            let top = tree.create(None, 0).unwrap();
            let below = tree.create(Some(top), 0).unwrap();
            tree.data(below).text(NEEDLE).insert(0, NEEDLE).unwrap();
            edit.commit();
        },
        |doc| {
            let top = doc.tree("tree").children(None)[0];
            assert!(doc.edit(2).tree("tree").erase(top).unwrap());
        },
    ),
];

#[test]
fn erased_content_appears_in_no_encoding() {
    for (name, fill, erase) in CASES {
        let mut here = doc(1);
        here.edit(0).map("m").set("other", 1).unwrap();
        fill(&mut here);
        assert!(
            has(&here.save(), NEEDLE) || name.contains("deleted"),
            "{name}"
        );
        let mut there = doc(2);
        bring(&here, &mut there);
        let mut behind = there.clone();
        let mut whole = there.clone();
        there.edit(1).map("m").set("more", 2).unwrap();

        erase(&mut here);
        assert_clean(&here, NEEDLE);
        exchange(&mut here, &mut there);
        assert_clean(&there, NEEDLE);
        // A full state also conveys the erasure.
        whole.merge(&there.whole()).unwrap();
        assert_clean(&whole, NEEDLE);
        assert_eq!(whole.canonical(), here.canonical(), "{name}");
        // A delta from a freshly loaded replica also conveys the erasure.
        let loaded = Doc::load(ReplicaId::new(3), &here.save()).unwrap();
        assert_eq!(loaded.canonical(), here.canonical());
        behind.merge(&loaded.delta_since(behind.version())).unwrap();
        assert_clean(&behind, NEEDLE);
        assert_eq!(behind.canonical(), here.canonical(), "{name}");
    }
}

#[test]
fn erasure_still_syncs_after_thousands_of_later_removals() {
    for (name, fill, erase) in CASES {
        let (mut here, mut there) = (doc(1), doc(2));
        fill(&mut here);
        bring(&here, &mut there);
        erase(&mut here);
        // Overflow the log of recent removals. Consecutive writes never remove consecutive dots, so each takes its own log entry.
        for i in 0..9_000 {
            let mut edit = here.edit(3);
            let key = (i * i % 1_009 % 37).to_string();
            edit.map("churn").set(&key, i).unwrap();
            let _ = edit.commit();
        }
        let delta = here.delta_since(there.version());
        assert!(delta.from().is_empty(), "the whole state");
        exchange(&mut here, &mut there);
        assert!(!has(&there.save(), NEEDLE), "{name}");
        assert!(!format!("{there:?}").contains(NEEDLE), "{name}");
    }
}

#[test]
fn concurrent_write_in_an_erased_container_is_hidden_and_then_erased() {
    let (mut here, mut there) = (doc(1), doc(2));
    here.edit(0).map("m").text("k").insert(0, "secret").unwrap();
    exchange(&mut here, &mut there);
    here.edit(1).map("m").erase("k").unwrap();
    there.edit(1).map("m").text("k").insert(3, "!").unwrap();
    exchange(&mut here, &mut there);
    assert!(here.map("m").is_empty() && there.map("m").is_empty());
    assert!(there.newly_needs_repair());
    there.edit(3).repair_copies().unwrap();
    exchange(&mut here, &mut there);
    assert_eq!((here.container_count(), there.container_count()), (2, 2));
}

#[test]
fn erasing_nothing_is_a_no_op() {
    let mut doc = doc(1);
    let mut edit = doc.edit(0);
    edit.map("m").set("k", 1).unwrap();
    edit.commit();
    let version = doc.version().clone();
    let mut edit = doc.edit(1);
    assert!(!edit.map("m").erase("other").unwrap());
    assert!(!edit.erase(&Path::root("x", Kind::List)).unwrap());
    assert!(!edit.set("s").erase(&1.into()).unwrap());
    assert!(edit.commit().is_empty());
    assert_eq!(*doc.version(), version);
    assert_eq!(doc.container_count(), 2);
}

#[test]
fn deleted_containers_leave_only_their_markers() {
    let mut doc = doc(1);
    doc.edit(0).map("m").set("stays", 1).unwrap();
    let mut other = Doc::new(ReplicaId::new(2));
    let empty = doc.save().len();
    for i in 0..20_000 {
        let key = format!("key {i}");
        let mut edit = doc.edit(i);
        edit.map("m").map(&key).set("a", "b").unwrap();
        edit.map("m").map(&key).create("c", Kind::Set).unwrap();
        let made = edit.commit();
        let mut edit = doc.edit(i);
        edit.map("m").delete(&key).unwrap();
        let deleted = edit.commit();
        if i % 10 == 0 {
            bring(&doc, &mut other);
        } else {
            other.merge(&made).unwrap();
            other.merge(&deleted).unwrap();
        }
    }
    println!(
        "{} containers, {} bytes beyond {empty}",
        doc.container_count(),
        doc.save().len() - empty
    );
    assert_eq!((doc.container_count(), other.container_count()), (2, 2));
    assert!(doc.save().len() < empty + 20_000 * 12);
    assert_eq!(other.canonical(), doc.canonical());

    // A deleted text keeps its tombstones, which concurrent edits may refer to. An erased text does not.
    let mut doc = Doc::new(ReplicaId::new(1));
    for i in 0..5_000 {
        let mut edit = doc.edit(i);
        edit.map("m")
            .text(&format!("key {i}"))
            .insert(0, "x")
            .unwrap();
        edit.map("m").erase(&format!("key {i}")).unwrap();
    }
    println!(
        "{} containers, {} bytes",
        doc.container_count(),
        doc.save().len()
    );
    assert_eq!(doc.container_count(), 2);
    // Opening a container without writing to it creates nothing.
    doc.edit(0).map("never").map("written").map("to");
    assert_eq!(doc.container_count(), 2);
}

#[test]
fn corrupted_erase_deltas_are_rejected_or_keep_invariants() {
    let mut here = doc(1);
    here.edit(0).map("m").set("k", 1).unwrap();
    here.edit(0).map("m").set("l", 1).unwrap();
    let before = here.version().clone();
    let mut edit = here.edit(1);
    edit.map("m").erase("l").unwrap();
    let delta = edit.commit();
    let bytes = delta.encode();
    assert_eq!(Delta::decode(&bytes).unwrap(), delta);
    for len in 0..bytes.len() {
        assert!(Delta::decode(&bytes[..len]).is_err());
    }
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut bytes = bytes.clone();
            bytes[at] ^= 1 << bit;
            if let Ok(delta) = Delta::decode(&bytes) {
                assert_eq!(delta.encode(), bytes, "one encoding");
                let mut copy = doc(2);
                copy.merge(&here.whole()).unwrap();
                let _ = copy.merge(&delta);
                let mut copy = doc(2);
                let _ = copy.merge(&delta);
                copy.assert_invariants();
            }
        }
    }
    assert_ne!(*here.version(), before);
}

/// Accepting an erasure of dots that do not exist yet would make journals redact future changes.
#[test]
fn erasure_of_unknown_dots_is_refused() {
    // A delta with dots 1 and 2 of replica 7. It has no content, and dot 2 erases `len` dots from `start` on.
    let erasing = |start: u8, len: u8| {
        let rest = [0, 1, 2, 1, 0, 0, 1, 2, 1, start, len];
        [&[0x0c, 1][..], &7_u64.to_le_bytes(), &rest].concat()
    };
    let mut filled = doc(1);
    filled.edit(0).map("m").set("k", 1).unwrap();
    for mut doc in [doc(1), filled] {
        let (before, have) = (doc.canonical(), doc.version().clone());
        let gap = MergeError::Gap { have };
        for bytes in [erasing(3, 1), erasing(1, 3)] {
            assert_eq!(doc.merge(&Delta::decode(&bytes).unwrap()), Err(gap.clone()));
            let gap = ImportError::Merge(gap.clone());
            assert_eq!(doc.merge_encoded(&bytes), Err(gap.clone()));
            assert_eq!(doc.merge_without_events(&bytes), Err(gap));
            assert_eq!(doc.canonical(), before);
        }
        doc.merge_encoded(&erasing(1, 1)).unwrap();
        assert_eq!(doc.version().get(ReplicaId::new(7)), 2);
    }
}

/// An encoded delta that has no content and advances the version of each of `replicas` by one.
fn changes_by(replicas: RangeInclusive<u64>) -> Vec<u8> {
    let count = replicas.clone().count() as u64;
    let mut out = Writer::new();
    out.byte(0x08);
    out.varint(count);
    replicas.for_each(|id| out.u64_le(id));
    // The range goes from the empty version to sequence number 1 of each replica.
    out.byte(0);
    out.varint(count);
    for index in 0..count {
        out.varint(index);
        out.byte(1);
    }
    // Only the root container, and no removals.
    out.raw(&[1, 0, 0]);
    out.into_vec()
}

/// Erasing content that is already deleted still takes a dot, so the erasing replica counts against the limit on replicas.
#[test]
fn erase_by_new_replica_fails_at_the_replica_limit() {
    type Erase<'a> = &'a dyn Fn(&mut Edit<'_>) -> Result<bool, EditError>;
    let mut doc = doc(1);
    let mut edit = doc.edit(0);
    edit.text("t").insert(0, "abc").unwrap();
    edit.text("t").delete(1..2).unwrap();
    edit.map("m").text("k").insert(0, "gone").unwrap();
    edit.map("m").delete("k").unwrap();
    edit.list("l").push(1).unwrap();
    let mut list = edit.list("l");
    list.insert_map(1)
        .unwrap()
        .text("t")
        .insert(0, "x")
        .unwrap();
    drop(edit);
    let element = doc.list("l").id(1).unwrap();
    let mut edit = doc.edit(0);
    edit.list("l").delete(1..2).unwrap();
    let node = edit.tree("n").create(None, 0).unwrap();
    edit.tree("n").create(None, 0).unwrap();
    edit.tree("n").delete(node).unwrap();
    let _ = edit.commit();
    let dots: DotSet = [Dot::new(ReplicaId::new(1), 2)].into_iter().collect();
    let most = REPLICAS_MAX as u64;
    doc.merge_without_events(&changes_by(2..=most)).unwrap();
    let slot = Path::root("m", Kind::Map).key("k", Kind::Text);
    let element = Path::root("l", Kind::List).element(element, Kind::Map);
    let erasures: [(&str, Erase<'_>); 7] = [
        ("dots", &|e| e.try_erase_dots(&dots)),
        ("text", &|e| e.text("t").erase(1..1).map(|()| true)),
        ("list", &|e| e.list("l").erase(1..1).map(|()| true)),
        ("key", &|e| e.map("m").erase("k")),
        ("container", &|e| e.erase(&slot)),
        ("element", &|e| e.erase(&element)),
        ("node", &|e| e.tree("n").erase(node)),
    ];
    let mut known = doc.clone();
    let _ = known.set_replica(ReplicaId::new(most));
    let _ = doc.set_replica(ReplicaId::new(most + 1));
    for (what, erase) in erasures {
        let refused = erase(&mut doc.edit(2)).map_err(|error| error.exceeded());
        assert_eq!(refused, Err(Some(Limit::Replicas)), "{what}");
        assert_eq!(erase(&mut known.clone().edit(2)), Ok(true), "{what}");
    }
    assert!(!doc.edit(2).erase_dots(&dots));
    assert_eq!(doc.version().len(), REPLICAS_MAX);
    assert!(known.edit(2).erase_dots(&dots));
    Doc::load(ReplicaId::new(1), &doc.save()).unwrap();
}

/// Erases something chosen by the random parameters.
fn erase_some(world: &mut World, who: usize, what: usize, a: usize, b: usize) {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    let (name, key) = (NAMES[a % 3], NAMES[b % 3]);
    let count = world.docs.len();
    let doc = &mut world.docs[who % count];
    let (text, list) = (doc.text(name).len(), doc.list(name).len());
    let nodes = doc.tree(name).nodes();
    let mut edit = doc.edit(5_000_000);
    edit.mix_kinds();
    let done = match what % 6 {
        0 => edit.erase(&Path::root(name, Kind::ALL[b % 6])).map(drop),
        1 => edit.map(name).erase(key).map(drop),
        2 => edit.text(name).erase(b.min(text)..(b + 4).min(text)),
        3 => edit.list(name).erase(b.min(list)..(b + 2).min(list)),
        4 => edit.set(name).erase(&"x".into()).map(drop),
        _ => match nodes.first() {
            Some(&node) => edit.tree(name).erase(node).map(drop),
            None => Ok(()),
        },
    };
    done.expect("existing content can be erased");
    let delta = edit.commit();
    if !delta.is_empty() {
        world.deltas.push(delta.encode());
    }
    world.docs[who % count].assert_invariants();
}

proptest! {
    #![proptest_config(crate::testing::cases(400))]

    #[test]
    fn replicas_converge_with_erasures(
        replicas in 2usize..4,
        steps in prop::collection::vec((0u8..8, any::<u8>(), 0usize..60, 0usize..60, 0usize..60), 1..60),
    ) {
        let mut world = World::new(replicas);
        for (kind, what, who, a, b) in steps {
            match kind {
                0..=3 => world.step(&Step::Edit(who, what, a, b, who / 3)),
                4 | 5 => erase_some(&mut world, who, usize::from(what), a, b),
                6 => {
                    let (from, to) = (who % replicas, a % replicas);
                    if from != to {
                        let from = world.docs[from].clone();
                        bring(&from, &mut world.docs[to]);
                    }
                }
                _ => {
                    let bytes = world.deltas.get(a % world.deltas.len().max(1)).cloned();
                    if let Some(bytes) = bytes {
                        let delta = Delta::decode(&bytes).unwrap();
                        let _ = world.docs[who % replicas].merge(&delta);
                    }
                }
            }
            world.docs.iter().for_each(Doc::assert_invariants);
        }
        for _ in 0..2 {
            for i in 0..replicas {
                let from = world.docs[i].clone();
                bring(&from, &mut world.docs[(i + 1) % replicas]);
            }
        }
        world.assert_equal_where_versions_are();
        let last = world.docs[0].version().clone();
        prop_assert!(world.docs.iter().all(|doc| *doc.version() == last));
    }
}
