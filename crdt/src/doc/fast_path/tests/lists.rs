//! Transactions that travel as a list of operations.

use proptest::prelude::*;

use super::{NOW, check_merges, flips, slow_cases};
use crate::testing::test;
use crate::{ChangeKind, Changes, Delta, Doc, Edit, EditError, Item, Kind, Path, ReplicaId};

pub(super) fn is_list(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0x26)
}

/// Asserts that `short` leads from the first document to the second, in every container that either path reports.
pub(super) fn check_events((before, after): (&Doc, &Doc), short: &Changes, long: &Changes) {
    for (path, _) in short.iter().chain(long.iter()) {
        let (old, new) = (before.at(&path), after.at(&path));
        let event = (short.of(&path).cloned()).unwrap_or_else(|| ChangeKind::none(path.kind()));
        match &event {
            ChangeKind::Text(patches) => {
                let mut text: Vec<char> = old.as_text().to_string().chars().collect();
                for it in patches {
                    text.splice(
                        it.at.chars..it.at.chars + it.deleted.chars,
                        it.inserted.chars(),
                    );
                }
                assert_eq!(String::from_iter(text), new.as_text().to_string(), "{path}");
            }
            ChangeKind::List(patches) => {
                let mut items: Vec<Option<Item>> = old.as_list().iter().map(Some).collect();
                for it in patches {
                    items.splice(it.at..it.at + it.deleted, vec![None; it.inserted]);
                }
                assert_eq!(items.len(), new.as_list().len(), "{path}");
                for (kept, item) in items.into_iter().zip(new.as_list().iter()) {
                    assert!(kept.is_none_or(|kept| kept == item), "{path}");
                }
            }
            ChangeKind::Map(keys) => {
                let (old, new) = (old.as_map(), new.as_map());
                for key in old.keys().into_iter().chain(new.keys()) {
                    assert!(
                        keys.contains(&key) || old.get(&key) == new.get(&key),
                        "{path} {key}"
                    );
                }
            }
            _ => assert_eq!(short.of(&path), long.of(&path), "{path}"),
        }
    }
}

/// Makes the write that `what` selects, in one of a few records.
fn write(edit: &mut Edit<'_>, (what, which, at): (u8, usize, usize)) -> Result<(), EditError> {
    let (name, key) = (
        ["a", "b", "c", "d", "e", ""][which],
        ["x", "y", "z"][at % 3],
    );
    let mut page = edit.list("page");
    let blocks = page.len();
    match what {
        0 => {
            return page
                .insert_map(at.min(blocks))?
                .text("text")
                .insert(0, "new");
        }
        1 if blocks > 0 => return page.map(at % blocks)?.set(key, which as u32),
        2 if blocks > 0 => return page.map(at % blocks)?.text("text").insert(0, "é"),
        3 if blocks > 0 && which == 0 => return page.delete(at % blocks..at % blocks + 1),
        4 if blocks > 1 && which == 0 => return page.move_to(at % blocks, 0),
        _ => {}
    }
    let mut shapes = edit.map("shapes");
    if what == 5 && at < 3 {
        return shapes.delete(name).map(drop);
    }
    let mut shape = shapes.map(name);
    let (chars, items) = (
        shape.text("label").extent().chars,
        shape.list("points").len(),
    );
    match what {
        6 => shape.delete(key).map(drop),
        7 => shape.counter("votes").add(1),
        8 => shape.set_at("tags").add(at as u32),
        9 => shape.set_at("tags").delete(&(at as u32).into()).map(drop),
        10 => shape.list("points").insert(at.min(items), which as u32),
        11 => shape.list("points").delete(at.min(items)..items),
        12..16 => shape.text("label").insert(at.min(chars), "🌊 sea"),
        16 => shape
            .text("label")
            .delete(at.min(chars)..(at + 4).min(chars)),
        17 => shape
            .text("label")
            .replace(at.min(chars)..(at + 2).min(chars), "x"),
        _ => shape.set(key, format!("{what} {at}")),
    }
}

proptest! {
    #![proptest_config(slow_cases(40))]

    /// Four replicas commit transactions and sync at random. A reader merges each one, whole and damaged, through both paths.
    #[test]
    fn list_merges_like_its_general_delta(
        steps in prop::collection::vec(
            (0..4usize, prop::collection::vec((0..26u8, 0..6usize, 0..12usize), 1..7), 0..4u8),
            1..40,
        ),
        damage in prop::collection::vec((0..200usize, flips()), 3),
    ) {
        let mut writers = [1, 2, 3, 5].map(|id| Doc::new(ReplicaId::new(id)));
        let mut reader = Doc::new(ReplicaId::new(4));
        for (now, (who, writes, then)) in (NOW..).step_by(9_000).zip(steps) {
            for (number, what) in (0..).zip(writes) {
                write(&mut writers[who].edit(now + number / 3), what).unwrap();
            }
            let delta = writers[who].clone().edit(now).commit();
            let bytes = writers[who].edit(now).commit_encoded();
            prop_assert_eq!(Delta::decode(&bytes), Ok(delta));
            check_merges(&reader, &bytes);
            for &(at, flip) in &damage {
                let (mut damaged, at) = (bytes.clone(), at % bytes.len());
                damaged[at] ^= flip;
                for damaged in [&damaged[..], &bytes[..at]] {
                    check_merges(&reader, damaged);
                    if let Ok(delta) = Delta::decode(damaged) {
                        prop_assert_eq!(Delta::span(damaged), Ok((delta.from.clone(), delta.to.clone())));
                        prop_assert_eq!(Delta::decode(&delta.encode()), Ok(delta));
                    }
                }
            }
            reader.merge_encoded(&bytes).unwrap();
            if then > 1 {
                let news = reader.encode_since(writers[who].version());
                writers[who].merge_encoded(&news).unwrap();
            }
        }
    }
}

#[test]
fn ordinary_transactions_are_lists_and_merge_as_such() {
    type Do = fn(&mut Edit<'_>) -> Result<(), EditError>;
    fn drag(edit: &mut Edit<'_>, shapes: usize, to: f64) -> Result<(), EditError> {
        for name in (0..shapes).map(|it| format!("shape {it}")) {
            edit.map("shapes").map(&name).set("x", to)?;
            edit.map("shapes").map(&name).set("y", to)?;
        }
        Ok(())
    }
    let transactions: [Do; 6] = [
        |edit| drag(edit, 1, 1.5),
        |edit| drag(edit, 300, 2.5),
        |edit| {
            let mut page = edit.list("page");
            let mut block = page.insert_map(0)?;
            block.set("level", 1)?;
            block.text("text").insert(0, "A heading")
        },
        |edit| {
            edit.text("code").replace(0..3, "let")?;
            edit.text("code").delete(7..9)?;
            edit.text("code").insert(5, "y")
        },
        |edit| {
            edit.map("shapes").map("shape 0").delete("x")?;
            edit.counter("moves").add(1)
        },
        |edit| {
            edit.set("tags").add("red")?;
            edit.list("log").push("tagged")
        },
    ];
    let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    let mut edit = ada.edit(NOW);
    drag(&mut edit, 300, 0.5).unwrap();
    edit.text("code").insert(0, "var x = 10;").unwrap();
    let first = edit.commit_encoded();
    assert!(!is_list(&first), "many new records compress well");
    ben.merge_encoded(&first).unwrap();
    for (number, transaction) in transactions.into_iter().enumerate() {
        let mut edit = ada.edit(NOW);
        transaction(&mut edit).unwrap();
        let bytes = edit.commit_encoded();
        assert!(is_list(&bytes), "{number}");
        for len in 0..bytes.len().min(200) {
            assert!(Delta::decode(&bytes[..len]).is_err(), "{number} at {len}");
        }
        check_merges(&ben, &bytes);
        assert!(ben.merge_compact(&bytes).is_some(), "{number}");
        assert_eq!(ben.merge_compact(&bytes), None, "it is a duplicate");
    }
    assert_eq!(ada.canonical(), ben.canonical());
}

#[test]
fn content_that_a_transaction_removes_again_is_not_sent() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut edit = doc.edit(NOW);
    edit.map("form").set("pin", "secret").unwrap();
    edit.map("form").set("pin", "none").unwrap();
    edit.text("note").insert(0, "a secret").unwrap();
    edit.text("note").delete(2..8).unwrap();
    assert!(!edit.commit_encoded().windows(6).any(|it| it == b"secret"));
}

#[test]
fn list_with_an_unknown_parent_changes_nothing() {
    let mut docs = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
    docs[0].edit(NOW).text("t").insert(0, "ab").unwrap();
    docs[1].merge(&docs[0].clone().edit(NOW).commit()).unwrap();
    let [mut ada, mut ben] = docs;
    ada.commit_without_delta();
    ben.edit(NOW).text("t").delete(0..2).unwrap();
    ben.commit_without_delta();
    for week in 1..3 {
        ben.collect_garbage(NOW + week * 604_800_000, 0, &[]);
    }
    let mut edit = ada.edit(NOW);
    edit.map("m").set("k", 1).unwrap();
    edit.text("t").insert(1, "x").unwrap();
    let (bytes, before) = (edit.commit_encoded(), ben.save());
    assert!(is_list(&bytes));
    assert!(ben.merge_encoded(&bytes).is_err());
    assert_eq!(ben.save(), before);
    assert!(ben.at(&Path::root("m", Kind::Map)).as_map().is_empty());
}

#[test]
fn list_beyond_its_limits_is_refused() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut edit = doc.edit(NOW);
    edit.map("m").set("a", true).unwrap();
    edit.map("m").set("b", true).unwrap();
    let bytes = edit.commit_encoded();
    // The second operation has its flags, an unchanged path, the key and the value.
    let (first, second) = bytes[2..].split_at(bytes.len() - 8);
    let of = |ops: usize| {
        let mut head = crate::codec::Writer::new();
        head.byte(bytes[0]);
        head.varint(ops as u64);
        Delta::decode(&[&head.into_vec(), first, &second.repeat(ops - 1)].concat())
    };
    assert_eq!(of(1_024).unwrap().to.get(doc.replica()), 1_025);
    assert_eq!(of(1_025).unwrap_err().reason(), "too many operations");
    assert_eq!(of(1).unwrap_err().reason(), "invalid compact delta");
}
