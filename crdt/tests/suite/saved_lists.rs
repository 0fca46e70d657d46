//! Snapshots that store large lists of plain values in chunks. A loaded document behaves like the original.

use crate::docs::assert_behaves_like_original;
use driftwood_crdt::{Doc, Item, Kind, ReplicaId, Side, Value};
use proptest::prelude::*;

use crate::testing::test;

/// A list edit. Positions are in thousandths of the length.
#[derive(Clone, Debug)]
enum Turn {
    Insert(usize, Vec<Value>),
    Delete(usize, usize),
    Move(usize, usize),
    Nest(usize),
}

fn turns() -> impl Strategy<Value = Vec<Turn>> {
    let value = prop_oneof![
        6 => any::<i32>().prop_map(|int| Value::from(i64::from(int))),
        1 => "[a-zé]{0,20}".prop_map(Value::from),
        1 => Just(Value::Null),
    ];
    let turn = prop_oneof![
        8 => (0..=1_000usize, prop::collection::vec(value, 1..5)).prop_map(|(at, values)| Turn::Insert(at, values)),
        5 => (0..1_000usize, 1..30usize).prop_map(|(at, count)| Turn::Delete(at, count)),
        1 => (0..1_000usize, 0..1_000usize).prop_map(|(from, to)| Turn::Move(from, to)),
        1 => (0..=1_000usize).prop_map(Turn::Nest),
    ];
    prop::collection::vec(turn, 0..16)
}

fn take_turn(doc: &mut Doc, now_ms: u64, turn: &Turn) {
    let len = doc.list("l").len();
    let mut edit = doc.edit(now_ms);
    let mut list = edit.list("l");
    let done = match turn {
        Turn::Insert(at, values) => values
            .iter()
            .try_for_each(|value| list.insert(at * len / 1_000, value.clone())),
        Turn::Delete(at, count) => {
            let start = at * len / 1_000;
            list.delete(start..(start + count).min(len))
        }
        Turn::Move(from, to) => list.move_to(from * len / 1_000, to * len / 1_000),
        Turn::Nest(at) => list.insert_child(at * len / 1_000, Kind::Text).map(drop),
    };
    done.expect("inside");
    let _ = edit.commit();
}

fn check_read(loaded: &Doc, kept: &Doc) {
    let (one, other) = (loaded.list("l"), kept.list("l"));
    assert_eq!(one.len(), other.len());
    assert!(one.iter().eq(other.iter()));
    assert_eq!(one.values(), other.values());
    for at in [0, one.len() / 2, one.len()] {
        assert_eq!(one.get(at), other.get(at));
    }
    assert_eq!(loaded.to_value(), kept.to_value());
}

proptest! {
    #![proptest_config(crate::testing::cases(64))]

    #[test]
    fn loaded_list_behaves_like_the_original(
        before in turns(),
        after in turns(),
        looks: bool,
    ) {
        let mut kept = Doc::new(ReplicaId::new(1));
        let mut other = Doc::new(ReplicaId::new(2));
        let mut edit = kept.edit(0);
        for (at, value) in (0..1_200).zip(0i64..) {
            edit.list("l").insert(at / 2, value).expect("inside");
        }
        let _ = edit.commit();
        other.merge(&kept.whole()).expect("the delta has no dependencies");
        for (number, turn) in before.iter().enumerate() {
            let doc = if number % 2 == 0 { &mut kept } else { &mut other };
            take_turn(doc, number as u64 * 40_000, turn);
        }
        kept.merge(&other.whole()).expect("the delta has no dependencies");
        let saved = kept.save();
        prop_assert_eq!(kept.save(), saved.clone(), "a second time");
        let mut loaded = Doc::load(ReplicaId::new(1), &saved).expect("just saved");
        prop_assert_eq!(loaded.save(), saved, "untouched");
        check_read(&loaded, &kept);
        if looks {
            let cursor = |doc: &Doc| doc.list("l").cursor(9, Side::Left).expect("inside");
            prop_assert_eq!(cursor(&loaded), cursor(&kept));
            prop_assert_eq!(loaded.list("l").ids(), kept.list("l").ids());
        }
        assert_behaves_like_original(&mut loaded, &mut kept, &mut other, &after, take_turn);
        check_read(&loaded, &kept);
    }
}

#[test]
fn list_of_strings_round_trips() {
    let mut doc = Doc::new(ReplicaId::new(1));
    for at in 0..2_000u64 {
        let text = format!("item {at}");
        doc.edit(at).list("l").push(text).expect("the end");
    }
    let mut loaded = Doc::load(ReplicaId::new(2), &doc.save()).expect("just saved");
    check_read(&loaded, &doc);
    assert_eq!(loaded.list("l").get(7), Some(Item::Value("item 7".into())));
    loaded.edit(0).list("l").delete(0..1_999).expect("inside");
    let again = Doc::load(ReplicaId::new(2), &loaded.save()).expect("just saved");
    assert_eq!(again.list("l").values(), ["item 1999".into()]);
}
