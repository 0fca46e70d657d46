//! An element or node does not depend on a skipped neighbour.

use driftwood_crdt::{Doc, Edit, Replay, Replayed, Value};

use super::{Client, copy_of, first_dot, round_trip, set, show};
use crate::rng::Rng;
use crate::testing::test;

fn insert(index: usize, text: &'static str) -> impl FnOnce(&mut Edit<'_>) {
    move |edit| {
        let mut list = edit.list("l");
        list.insert_map(index).unwrap().set("t", text).unwrap();
    }
}

#[test]
fn an_element_takes_the_place_of_a_skipped_neighbour() {
    for (index, retried) in [(2, "a bad ok z"), (1, "a ok bad z")] {
        let mut client = Client::new(|edit| {
            insert(0, "a")(edit);
            insert(1, "z")(edit);
        });
        client.commit(insert(1, "bad"));
        client.commit(set("k", "between"));
        client.commit(insert(index, "ok"));
        let rebuilt = client.assert_rebuilds(
            &[false, true, true],
            "{l:[{t:a},{t:ok},{t:z}],m:{k:between}}",
        );
        let shown = show(&Value::List(rebuilt.retried().list("l").values()));
        assert_eq!(shown, format!("[{{t:{}}}]", retried.replace(' ', "},{t:")));
    }
}

#[test]
fn a_write_inside_a_skipped_element_or_below_a_skipped_node_is_skipped() {
    let mut client = Client::new(set("k", "old"));
    let node = client.commit(|edit| {
        insert(0, "bad")(edit);
        edit.tree("o").create(None, 0).unwrap()
    });
    client.commit(|edit| edit.list("l").map(0).unwrap().set("n", 1).unwrap());
    client.commit(|edit| edit.tree("o").create(Some(node), 0).unwrap());
    client.commit(|edit| edit.tree("o").create(None, 1).unwrap());
    let rebuilt = client.rebuild();
    assert_eq!(rebuilt.merged, [false, false, false, true]);
    assert_eq!(rebuilt.doc.tree("o").nodes().len(), 1);
    assert_eq!(rebuilt.retried().tree("o").nodes().len(), 3);
}

#[test]
fn the_first_items_of_a_list_set_or_root_map_do_not_depend_on_each_other() {
    let mut client = Client::new(set("k", "old"));
    for text in ["bad", "ok"] {
        client.commit(|edit| {
            insert(usize::from(text == "ok"), text)(edit);
            edit.map("m").set_at("tags").add(text).unwrap();
            edit.map("n").map(text).set("done", 1).unwrap();
        });
    }
    let rebuilt = client.assert_rebuilds(
        &[false, true],
        "{l:[{t:ok}],m:{k:old,tags:[ok]},n:{ok:{done:1}}}",
    );
    assert_eq!(rebuilt.retried().to_value(), client.old.to_value());
}

#[test]
fn a_list_that_replaces_a_value_stays_with_its_skipped_commit() {
    let mut client = Client::new(set("k", "old"));
    client.commit(|edit| {
        edit.map("m").delete("k").unwrap();
        edit.map("m").list("k").push(1).unwrap();
    });
    client.commit(|edit| edit.map("m").list("k").insert_map(1).map(drop).unwrap());
    client.assert_rebuilds(&[false, false], "{m:{k:old}}");
}

#[test]
fn repeated_replays_keep_the_order_of_random_insertions() {
    let numbers =
        |doc: &Doc| Vec::from_iter(doc.list("l").values().iter().filter_map(Value::as_int));
    for seed in 0..200 {
        let (mut rng, mut client) = (Rng::new(seed), Client::new(set("k", "old")));
        let only_appends = seed % 2 == 0;
        for number in 0..12 {
            let index = if only_appends {
                number
            } else {
                rng.below(number + 1)
            };
            client.commit(|edit| {
                edit.list("l")
                    .insert(index, i64::try_from(number).unwrap())
                    .unwrap();
            });
        }
        let (mut old, mut commits, mut refusals) = (client.old.clone(), client.commits, 0);
        while !commits.is_empty() {
            if !rng.one_in(3) {
                client.relay.merge(&commits.remove(0)).unwrap();
                continue;
            }
            refusals += 1;
            let mut doc = copy_of(&client.relay, 100 + refusals);
            let mut replay = Replay::new(doc.version(), first_dot(&commits[0]), 20);
            for commit in std::mem::take(&mut commits) {
                replay = Replay::decode(&replay.encode()).unwrap();
                if let Replayed::Merged(delta) = replay.apply_with_copy(&mut doc, &commit, &old) {
                    commits.push(round_trip(&delta));
                }
            }
            old = doc;
        }
        let (accepted, mut typed) = (numbers(&client.relay), numbers(&client.old));
        typed.retain(|it| accepted.contains(it));
        assert_eq!(accepted, typed, "seed {seed}");
        assert!(
            !only_appends || accepted.len() as u64 == 12 - refusals,
            "seed {seed}"
        );
    }
}
