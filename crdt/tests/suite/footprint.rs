//! `Doc::merge_traced` reports every place that a delta changes, and no other.

use driftwood_crdt::{Delta, Doc, Edit, Footprint, ItemRef, Key, Kind, MapRef, Value};

use crate::docs::{doc, sync, write};
use crate::rng::Rng;
use crate::testing::test;
use crate::users::User;

fn path(text: &str) -> Vec<Key> {
    text.split('.').map(Key::from).collect()
}

#[track_caller]
fn assert_paths(relay: &mut Doc, delta: &Delta, expected: &[&str]) -> Footprint {
    let footprint = relay.merge_traced(delta).unwrap();
    let expected: Vec<_> = expected.iter().map(|it| path(it)).collect();
    assert_eq!(footprint.paths, expected);
    footprint
}

/// Returns a relay and two clients that share an issue.
fn issue() -> [Doc; 3] {
    let mut docs = [doc(9), doc(1), doc(2)];
    let first = write(&mut doc(3), 1, |edit| {
        edit.map("meta").set("author", "ada").unwrap();
        edit.map("meta").map("due").set("day", 1).unwrap();
        edit.text("body").insert(0, "Hello").unwrap();
    });
    for doc in &mut docs {
        doc.merge(&first).unwrap();
    }
    docs
}

fn set(key: &'static str, value: &'static str) -> impl FnOnce(&mut Edit<'_>) {
    move |edit| edit.map("meta").set(key, value).unwrap()
}

#[test]
fn a_first_write_does_not_report_the_maps_that_it_creates() {
    let mut relay = doc(9);
    let first = write(&mut doc(1), 1, set("author", "ada"));
    assert_paths(&mut relay, &first, &["meta.author"]);
    let concurrent = write(&mut doc(2), 2, set("title", "Trip"));
    assert_paths(&mut relay, &concurrent, &["meta.title"]);
    let empty = write(&mut doc(3), 3, |edit| {
        edit.map("meta").create("due", Kind::Map).unwrap();
    });
    assert_paths(&mut relay, &empty, &["meta.due"]);
}

#[test]
fn an_equal_rewrite_is_reported() {
    let [mut relay, mut ada, _] = issue();
    write(&mut ada, 2, set("author", "eve"));
    write(&mut ada, 3, set("author", "ada"));
    let batch = ada.delta_since(relay.version());
    assert_paths(&mut relay, &batch, &["meta.author"]);
}

#[test]
fn a_losing_value_is_reported_when_it_comes_and_goes() {
    let [mut relay, mut ada, mut ben] = issue();
    let winner = write(&mut ada, 9, set("title", "new"));
    assert_eq!(
        assert_paths(&mut relay, &winner, &["meta.title"]).outvoted,
        []
    );
    let loser = write(&mut ben, 2, set("title", "old"));
    let outvoted = assert_paths(&mut relay, &loser, &["meta.title"]).outvoted;
    assert_eq!(outvoted, [(path("meta.title"), "old".into())]);
    let removal = write(&mut ben, 3, |edit| drop(edit.map("meta").delete("title")));
    assert_paths(&mut relay, &removal, &["meta.title"]);
}

#[test]
fn a_losing_container_is_outvoted_with_its_whole_value() {
    let [mut relay, mut ada, mut ben] = issue();
    relay
        .merge(&write(&mut ada, 9, set("title", "new")))
        .unwrap();
    for (text, whole) in [("b", "b"), ("a", "ab")] {
        let typed = write(&mut ben, 2, |edit| {
            edit.map("meta").text("title").insert(0, text).unwrap();
        });
        let outvoted = assert_paths(&mut relay, &typed, &["meta.title"]).outvoted;
        assert_eq!(outvoted, [(path("meta.title"), whole.into())]);
    }
}

#[test]
fn an_edit_in_a_deleted_container_is_reported() {
    let [mut relay, mut ada, mut ben] = issue();
    let deletion = write(&mut ada, 2, |edit| drop(edit.map("meta").delete("due")));
    assert_paths(&mut relay, &deletion, &["meta.due", "meta.due.day"]);
    let late = write(&mut ben, 3, |edit| {
        edit.map("meta").map("due").set("hour", 8).unwrap();
    });
    assert_eq!(
        assert_paths(&mut relay, &late, &["meta.due.hour"]).outvoted,
        []
    );
    let anew = write(&mut ada, 4, |edit| {
        edit.map("meta").map("due").set("day", 2).unwrap();
    });
    assert_paths(&mut relay, &anew, &["meta.due.day"]);
}

#[test]
fn a_repeated_deletion_of_an_element_reports_only_its_list() {
    let [mut relay, mut ada, mut ben] = issue();
    let tasks = write(&mut ada, 2, |edit| {
        for _ in 0..3 {
            edit.list("tasks").insert_child(0, Kind::Map).unwrap();
        }
    });
    ben.merge(&tasks).unwrap();
    assert_paths(&mut relay, &tasks, &["tasks"]);
    for (doc, range) in [(&mut ada, 1..2), (&mut ben, 0..3)] {
        let deletion = write(doc, 3, |edit| edit.list("tasks").delete(range).unwrap());
        assert_paths(&mut relay, &deletion, &["tasks"]);
    }
}

#[test]
fn a_whole_state_reports_only_its_news() {
    let [mut relay, mut ada, _] = issue();
    assert_paths(&mut relay, &ada.whole(), &[]);
    write(&mut ada, 2, |edit| drop(edit.map("meta").delete("author")));
    assert_paths(&mut relay, &ada.whole(), &["meta.author"]);
    write(&mut ada, 3, |edit| edit.text("body").erase(0..1).unwrap());
    assert_paths(&mut relay, &ada.whole(), &["body"]);
}

/// Asserts that each difference between two items lies at or below one of `paths`.
fn assert_covered(paths: &[Vec<Key>], at: &[Key], items: [Option<ItemRef<'_>>; 2]) {
    if paths.iter().any(|it| at.starts_with(it)) {
        return;
    }
    let below = |key: Key, items| assert_covered(paths, &[at, &[key]].concat(), items);
    let nodes = items.map(|item| match item {
        Some(ItemRef::Container(node, kind)) => Some((node, kind)),
        _ => None,
    });
    let is_map = |side: usize| nodes[side].map_or(items[side].is_none(), |it| it.1 == Kind::Map);
    match nodes {
        _ if is_map(0) && is_map(1) => {
            let maps = nodes.map(|it| it.map(|it| it.0.as_map()));
            for key in maps.iter().flatten().flat_map(MapRef::keys) {
                below(key.as_str().into(), maps.map(|it| it?.item(&key)));
            }
            let is_explained = paths.iter().any(|it| it.starts_with(at));
            assert!(
                is_explained || items[0].is_some() == items[1].is_some(),
                "{at:?}"
            );
        }
        [Some((old, Kind::List)), Some((new, Kind::List))] => {
            let lists = [old.as_list(), new.as_list()];
            assert_eq!(lists[0].ids(), lists[1].ids(), "{at:?} {paths:?}");
            for (index, id) in lists[0].ids().into_iter().enumerate() {
                below(id.into(), lists.map(|it| it.item(index)));
            }
        }
        [Some((old, Kind::Tree)), Some((new, Kind::Tree))] => {
            let trees = [old.as_tree(), new.as_tree()];
            assert_eq!(trees[0].nodes(), trees[1].nodes(), "{at:?} {paths:?}");
            for id in trees[0].nodes() {
                assert_eq!(trees[0].parent(id), trees[1].parent(id));
                let data = trees.map(|it| ItemRef::Container(it.data(id).into(), Kind::Map));
                below(id.into(), data.map(Some));
            }
        }
        [Some((old, Kind::Text)), Some((new, Kind::Text))] => {
            assert_eq!(old.as_text().segments(), new.as_text().segments());
        }
        _ => {
            let [old, new]: [Option<Value>; 2] = items.map(|it| Some(it?.to_value()));
            assert_eq!(old, new, "{at:?} is not in {paths:?}");
        }
    }
}

#[test]
fn every_difference_lies_under_a_reported_path() {
    for seed in 0..16 {
        let (rng, mut relay) = (&mut Rng::new(seed), doc(9));
        let mut users = [1, 2, 3].map(User::new);
        relay.keep_tombstones(true);
        let protected = write(&mut doc(8), 0, |edit| {
            edit.map("a").map("locked").set("by", "admin").unwrap();
            edit.text("notes").insert(0, "Mine").unwrap();
        });
        relay.merge(&protected).unwrap();
        for now in (0..60).map(|it| it * 20_011) {
            let user = &mut users[rng.below(3)];
            user.act(rng, now);
            if rng.one_in(2) {
                continue;
            }
            let delta = match rng.below(4) {
                0 => user.doc.whole(),
                _ => user.doc.delta_since(relay.version()),
            };
            let (before, mut twin) = (relay.clone(), relay.clone());
            let paths = relay.merge_traced(&delta).unwrap().paths;
            twin.merge(&delta).unwrap();
            assert_eq!(relay.canonical(), twin.canonical());
            assert!(paths.is_sorted_by(|a, b| a < b));
            for kind in Kind::ALL {
                for name in ["a", "b"] {
                    let root = [&before, &relay].map(|it| it.root().child(name, kind));
                    let [old, new] = root.map(|it| ItemRef::Container(it, kind).to_value());
                    let is_reported = paths.iter().any(|it| it[0] == name.into());
                    assert!(old == new || is_reported, "seed {seed}");
                }
            }
            let roots = [&before, &relay].map(|it| ItemRef::Container(it.root().into(), Kind::Map));
            assert_covered(&paths, &[], roots.map(Some));
            for unrelated in [path("notes"), path("a.locked")] {
                assert!(
                    !paths.iter().any(|it| it.starts_with(&unrelated)),
                    "seed {seed}"
                );
            }
            if rng.one_in(2) {
                sync(&relay, &mut user.doc);
            }
        }
    }
}

#[test]
fn edits_of_other_keys_never_touch_a_protected_key() {
    for seed in 0..40 {
        let (rng, mut relay) = (&mut Rng::new(seed), doc(9));
        let mut users = [1, 2, 3].map(User::new);
        relay.keep_tombstones(true);
        let mut has_undone = false;
        for now in 0..40 {
            let User { doc, undo } = &mut users[rng.below(3)];
            undo.stop_grouping();
            let (key, what) = (*rng.pick(&["title", "due"]), rng.below(6));
            let mut edit = doc.edit_recorded(now, undo);
            let mut meta = edit.map("meta");
            match what {
                0 => drop(meta.set(key, now as u32)),
                1 => drop(meta.delete(key)),
                2 => drop(meta.map(key).set("day", now as u32)),
                3 => drop(meta.text(key).insert(0, "x")),
                4 => drop(meta.erase(key)),
                _ => {}
            }
            drop(edit.commit());
            if what == 5 {
                undo.undo(doc, now);
            }
            let delta = doc.delta_since(relay.version());
            let paths = relay.merge_traced(&delta).unwrap().paths;
            // An undo can remove the link to the map, and a later edit add it, without changing anything inside.
            has_undone |= what == 5;
            let is_only_link = has_undone && paths == [path("meta")];
            for changed in paths.iter().filter(|_| !is_only_link) {
                let is_own = ["meta.title", "meta.due"].map(|it| changed.starts_with(&path(it)));
                assert!(is_own.contains(&true), "seed {seed}: {changed:?}");
            }
            if rng.one_in(2) {
                sync(&relay, doc);
            }
        }
    }
}
