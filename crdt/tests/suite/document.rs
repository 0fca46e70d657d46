//! The guarantees of a document under concurrent editing.

use crate::docs::delete_unmarked;
use crate::docs::{doc, exchange, write};
use crate::testing::test;
use driftwood_crdt::{
    Delta, Doc, EditError, Item, Kind, LoadError, MergeError, Path, ReplicaId, Value,
};

#[test]
fn concurrently_created_containers_at_one_key_merge() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 1, |e| {
        e.map("notes").map("trip").set("title", "Rome").unwrap();
    });
    write(&mut b, 2, |e| {
        e.map("notes")
            .map("trip")
            .text("body")
            .insert(0, "Pack")
            .unwrap();
    });
    exchange(&mut a, &mut b);
    let trip = a.map("notes").map_at("trip");
    assert_eq!(trip.get("title"), Some(Item::Value("Rome".into())));
    assert_eq!(trip.text_at("body").to_string(), "Pack");
}

#[test]
fn newest_container_at_a_key_wins_and_the_loser_stays_readable() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 5, |e| {
        e.map("m").text("k").insert(0, "text").unwrap();
    });
    write(&mut b, 9, |e| e.map("m").map("k").set("in", "map").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(a.map("m").get("k"), Some(Item::Container(Kind::Map)));
    assert_eq!(a.map("m").text_at("k").to_string(), "text");
    write(&mut a, 10, |e| e.map("m").set("k", "plain").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(b.map("m").get("k"), Some(Item::Value("plain".into())));
    assert_eq!(
        b.map("m").text_at("k").to_string(),
        "",
        "a write removes the entries that it observed"
    );
}

#[test]
fn conflicts_remain_until_overwritten() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 10, |e| e.map("meta").set("title", "A").unwrap());
    write(&mut b, 5, |e| e.map("meta").set("title", "B").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(b.map("meta").get("title"), Some(Item::Value("A".into())));
    assert_eq!(b.map("meta").conflicts("title").len(), 2);
    // A write replaces the values that its replica has already received, even if that replica's clock is behind.
    write(&mut b, 1, |e| e.map("meta").set("title", "C").unwrap());
    exchange(&mut a, &mut b);
    assert_eq!(a.map("meta").get("title"), Some(Item::Value("C".into())));
    assert_eq!(a.map("meta").conflicts("title").len(), 1);
}

#[test]
fn deleting_list_element_deletes_its_container() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 1, |e| {
        e.list("todos")
            .insert_map(0)
            .unwrap()
            .set("text", "Milk")
            .unwrap();
    });
    exchange(&mut a, &mut b);
    let todo = Path::root("todos", Kind::List).element(a.list("todos").ids()[0], Kind::Map);
    write(&mut b, 2, |e| e.list("todos").delete(0..1).unwrap());
    let mut edit = b.edit(3);
    let refused = driftwood_crdt::MapEdit::from(edit.at(&todo)).set("text", "Bread");
    assert_eq!(refused, Err(EditError::Deleted));
    assert!(edit.commit().is_empty());
    exchange(&mut a, &mut b);
    assert_eq!(a.list("todos").values(), []);
}

#[test]
fn deleted_node_kept_by_concurrent_write_disappears_when_that_value_is_deleted() {
    let (mut a, mut b) = (doc(1), doc(2));
    let mut edit = a.edit(1);
    let node = edit.tree("t").create(None, 0).unwrap();
    let _ = edit.commit();
    exchange(&mut a, &mut b);
    delete_unmarked(&mut a, 2, |e| assert!(e.tree("t").delete(node).unwrap()));
    write(&mut b, 3, |e| {
        e.tree("t").data(node).set("title", "Rome").unwrap();
    });
    exchange(&mut a, &mut b);
    write(&mut a, 4, |e| {
        assert!(e.tree("t").data(node).delete("title").unwrap());
        let refused = e.tree("t").data(node).set("title", "Paris");
        assert_eq!(refused, Err(EditError::Deleted));
    });
    exchange(&mut a, &mut b);
}

#[test]
fn replacement_text_is_ordered_before_concurrent_append() {
    for (first, second) in [(1, 2), (2, 1)] {
        let (mut a, mut b) = (doc(first), doc(second));
        write(&mut a, 1, |e| e.text("t").insert(0, "hello").unwrap());
        exchange(&mut a, &mut b);
        write(&mut a, 2, |e| e.text("t").replace(0..5, "bye").unwrap());
        write(&mut b, 3, |e| e.text("t").insert(5, " world").unwrap());
        exchange(&mut a, &mut b);
        assert_eq!(a.text("t").to_string(), "bye world");
    }
}

#[test]
fn delta_with_missing_predecessor_is_rejected() {
    let (mut a, mut b) = (doc(1), doc(2));
    let first = write(&mut a, 1, |e| e.text("t").insert(0, "a").unwrap());
    let second = write(&mut a, 2, |e| e.text("t").insert(1, "b").unwrap());
    let before = b.canonical();
    assert_eq!(
        b.merge(&second).unwrap_err(),
        MergeError::Gap {
            have: b.version().clone()
        }
    );
    assert_eq!(b.canonical(), before);
    b.merge(&first).unwrap();
    b.merge(&second).unwrap();
    b.merge(&second).unwrap();
    assert_eq!(b.text("t").to_string(), "ab");
}

#[test]
fn uncommitted_edit_is_included_in_the_next_commit() {
    let (mut a, mut b) = (doc(1), doc(2));
    drop(a.edit(1).text("t").insert(0, "first "));
    let delta = write(&mut a, 2, |e| e.text("t").insert(6, "second").unwrap());
    b.merge(&delta).unwrap();
    assert_eq!(b.text("t").to_string(), "first second");
}

#[test]
fn changing_replica_id_loses_nothing() {
    let (mut a, mut b) = (doc(1), doc(2));
    drop(a.edit(1).text("t").insert(0, "old"));
    let rest = a.set_replica(ReplicaId::new(3));
    let delta = write(&mut a, 2, |e| e.text("t").insert(3, " new").unwrap());
    // The first change under the new ID depends on everything seen under the old ID.
    assert_eq!(delta.from(), rest.to());
    assert!(matches!(b.merge(&delta), Err(MergeError::Gap { .. })));
    b.merge(&rest).unwrap();
    b.merge(&delta).unwrap();
    assert_eq!(b.text("t").to_string(), "old new");
    assert_eq!(
        b.version().get(ReplicaId::new(1)),
        4,
        "three characters and the creation of the text"
    );
}

#[test]
fn deleted_keys_take_no_space() {
    let mut a = doc(1);
    for n in 0..2_000 {
        let key = format!("key {n}");
        write(&mut a, n, |e| {
            e.map("m").set(&key, "value").unwrap();
            e.set("s").add(key.as_str()).unwrap();
        });
        write(&mut a, n, |e| {
            assert!(e.map("m").delete(&key).unwrap());
            assert!(e.set("s").delete(&key.as_str().into()).unwrap());
        });
    }
    let saved = a.save().len();
    assert!(saved <= 100, "{saved} bytes");
}

#[test]
fn load_detects_every_flipped_bit() {
    let mut a = doc(1);
    write(&mut a, 1, |e| {
        e.text("t").insert(0, "Hello 🌊").unwrap();
        e.map("m").set("k", 1).unwrap();
        e.list("l").push(true).unwrap();
    });
    let saved = a.save();
    for at in 0..saved.len() {
        for bit in 0..8 {
            let mut damaged = saved.clone();
            damaged[at] ^= 1 << bit;
            assert!(
                Doc::load(ReplicaId::new(2), &damaged).is_err(),
                "byte {at}, bit {bit}"
            );
        }
    }
    let mut newer = saved.clone();
    newer[4] = 9;
    assert!(matches!(
        Doc::load(ReplicaId::new(2), &newer),
        Err(LoadError::FormatTooNew {
            found: 9,
            newest: 3
        })
    ));
    assert_eq!(
        Doc::load(ReplicaId::new(2), b"hello").unwrap_err(),
        LoadError::NotADocument
    );
}

#[test]
fn corrupted_deltas_are_rejected_or_leave_a_valid_document() {
    let mut a = doc(1);
    let delta = write(&mut a, 1, |e| {
        e.text("t").insert(0, "Hello").unwrap();
        e.map("m")
            .map("n")
            .set("k", Value::List(vec![1.into(), "x".into()]))
            .unwrap();
        e.list("l").push(2.5).unwrap();
        e.set("s").add("y").unwrap();
        e.counter("c").add(-4).unwrap();
        e.text("t").delete(1..2).unwrap();
    });
    let bytes = delta.encode();
    for end in 0..bytes.len() {
        assert!(Delta::decode(&bytes[..end]).is_err(), "cut at {end}");
    }
    let mut longer = bytes.clone();
    longer.push(0);
    assert_eq!(Delta::decode(&longer).unwrap_err().offset(), bytes.len());
    for at in 0..bytes.len() {
        for byte in 0..=255 {
            let mut altered = bytes.clone();
            altered[at] = byte;
            let Ok(delta) = Delta::decode(&altered) else {
                continue;
            };
            assert_eq!(
                delta.encode(),
                altered,
                "decoded bytes must re-encode identically"
            );
            let mut b = doc(2);
            let before = b.canonical();
            if b.merge(&delta).is_err() {
                assert_eq!(b.canonical(), before);
            }
            b.assert_invariants();
        }
    }
}

#[test]
fn edits_above_size_or_depth_limits_are_rejected() {
    let mut a = doc(1);
    let long = "k".repeat(driftwood_crdt::limits::KEY_BYTES_MAX + 1);
    let mut edit = a.edit(1);
    assert!(matches!(
        edit.map("m").set(&long, 1),
        Err(EditError::Limit { .. })
    ));
    assert!(matches!(
        edit.text(&long).insert(0, "x"),
        Err(EditError::Limit { .. })
    ));
    let large = "x".repeat(driftwood_crdt::limits::VALUE_BYTES_MAX);
    assert!(matches!(
        edit.map("m").set("k", large),
        Err(EditError::Limit { .. })
    ));
    let deep = (0..70).fold(Value::Null, |inner, _| Value::List(vec![inner]));
    assert!(matches!(
        edit.map("m").set("k", deep),
        Err(EditError::Limit { .. })
    ));
    let mut path = Path::root("m", Kind::Map);
    for _ in 0..70 {
        path = path.key("m", Kind::Map);
    }
    let refused = driftwood_crdt::MapEdit::from(edit.at(&path)).set("k", 1);
    assert!(matches!(refused, Err(EditError::Limit { .. })));
    assert!(edit.commit().is_empty());
    assert!(a.version().is_empty());
}

#[test]
fn merge_returns_change_events_for_maps_and_texts() {
    let (mut a, mut b) = (doc(1), doc(2));
    write(&mut a, 1, |e| e.text("body").insert(0, "🌊 sea").unwrap());
    exchange(&mut a, &mut b);
    write(&mut a, 2, |e| {
        e.text("body").replace(2..5, "tide").unwrap();
        e.map("meta").set("title", "x").unwrap();
    });
    let changes = b.merge(&a.delta_since(b.version())).unwrap();
    let shown: Vec<String> = changes
        .iter()
        .map(|(path, change)| format!("{path} {change:?}"))
        .collect();
    assert!(shown[1].starts_with("meta Map({\"title\"})"), "{shown:?}");
    let mut units: Vec<u16> = "🌊 sea".encode_utf16().collect();
    for (_, change) in changes.iter() {
        let driftwood_crdt::ChangeKind::Text(patches) = change else {
            continue;
        };
        for patch in patches {
            let start = patch.at.utf16;
            units.splice(
                start..start + patch.deleted.utf16,
                patch.inserted.encode_utf16(),
            );
        }
    }
    assert_eq!(String::from_utf16(&units).unwrap(), "🌊 tide");
}

#[test]
fn replica_limit_rejects_new_writers() {
    let mut a = doc(1);
    let most = driftwood_crdt::limits::REPLICAS_MAX as u64;
    for id in 1..=most {
        let _ = a.set_replica(ReplicaId::new(id));
        write(&mut a, id, |e| e.counter("c").add(1).unwrap());
    }
    let _ = a.set_replica(ReplicaId::new(most + 1));
    let refused = a.edit(1).counter("c").add(1);
    assert!(
        matches!(refused, Err(EditError::Limit { max, .. }) if max == most),
        "{refused:?}"
    );
    let loaded = Doc::load(ReplicaId::new(1), &a.save()).expect("the snapshot still loads");
    assert_eq!(loaded.counter("c").value(), most.into());
}

#[test]
fn change_events_of_several_merges_can_be_combined() {
    let (mut a, mut b) = (doc(1), doc(2));
    let deltas = [
        write(&mut a, 1, |e| {
            e.map("m").map("x").map("y").set("z", 1).unwrap();
            e.list("l").insert_map(0).unwrap().set("in", 1).unwrap();
        }),
        write(&mut a, 2, |e| {
            e.map("m").map("x").set("w", 2).unwrap();
            e.text("t").insert(0, "new").unwrap();
        }),
        write(&mut a, 3, |e| {
            e.map("m").map("x").map("y").set("v", 3).unwrap();
            e.map("b").set("first", true).unwrap();
        }),
    ];
    let mut all = driftwood_crdt::Changes::default();
    for delta in &deltas {
        all.extend(b.merge(delta).unwrap());
    }
    let paths: Vec<Path> = all.iter().map(|(path, _)| path).collect();
    assert!(paths.is_sorted(), "{paths:?}");
    let element = b.list("l").ids()[0];
    let deep = Path::root("m", Kind::Map).key("x", Kind::Map);
    let expected = [
        (Path::root("b", Kind::Map), vec!["first"]),
        (
            Path::root("l", Kind::List).element(element, Kind::Map),
            vec!["in"],
        ),
        (Path::root("m", Kind::Map), vec!["x"]),
        (deep.clone(), vec!["w", "y"]),
        (deep.key("y", Kind::Map), vec!["v", "z"]),
    ];
    for (path, keys) in &expected {
        let keys = keys.iter().map(|&key| key.to_owned()).collect();
        let change = driftwood_crdt::ChangeKind::Map(keys);
        assert_eq!(all.of(path), Some(&change), "{path}");
    }
    // Besides the maps in `expected`, the list "l" and the text "t" changed.
    assert_eq!(paths.len(), expected.len() + 2);
    assert_eq!(all.of(&Path::root("m", Kind::List)), None);
    assert_eq!(all.of(&Path::top()), None);
    let mut again = driftwood_crdt::Changes::default();
    assert_ne!(again, all);
    again.extend(all.clone());
    assert_eq!(again, all);
}

/// A paste that exceeds one B-tree leaf is stored in new leaves. It must land at the right position, both locally and in a merge.
#[test]
fn paste_larger_than_a_btree_leaf_lands_at_the_given_offset() {
    let (mut ada, mut ben) = (doc(1), doc(2));
    let mut text = String::new();
    for (round, quarter) in [0, 0, 1, 2, 3, 4].into_iter().enumerate() {
        let pasted = "né🌊 words; ".repeat(20 + 7 * round);
        let at = text.chars().count() * quarter / 4;
        let byte = text.char_indices().nth(at).map_or(text.len(), |(at, _)| at);
        text.insert_str(byte, &pasted);
        let delta = write(&mut ada, 1_000 + round as u64, |edit| {
            edit.text("t").insert(at, &pasted).unwrap();
        });
        ben.merge(&delta).unwrap();
        for doc in [&ada, &ben] {
            assert_eq!(doc.text("t").to_string(), text);
            doc.assert_invariants();
        }
    }
    // Delete most of the text, which removes whole B-tree leaves.
    let len = text.chars().count();
    let delta = write(&mut ben, 2_000, |edit| {
        edit.text("t").delete(9..len - 9).unwrap();
    });
    ada.merge(&delta).unwrap();
    let chars: Vec<char> = text.chars().collect();
    let rest: String = chars[..9].iter().chain(&chars[len - 9..]).collect();
    assert_eq!(ada.text("t").to_string(), rest);
    assert_eq!(ada.canonical(), ben.canonical());
}

#[test]
fn list_child_error_distinguishes_wrong_kind_from_bad_index() {
    let mut doc = doc(1);
    let mut edit = doc.edit(0);
    let mut list = edit.list("l");
    list.push(1).unwrap();
    let (index, expected) = (0, Kind::Map);
    let refused = list.map(0).map(drop);
    assert_eq!(refused, Err(EditError::WrongKind { index, expected }));
    let (position, len) = (1, 1);
    let refused = list.map(1).map(drop);
    assert_eq!(refused, Err(EditError::OutOfBounds { position, len }));
}
