//! A replay leaves a refused commit out, and keeps the later commits that do not need it.

mod gaps;
mod random;
mod set_aside;

use driftwood_crdt::{Delta, Doc, Dot, Edit, Expand, Fate, Journal, Kind, Replay, Replayed};
use driftwood_crdt::{ReplicaId, SetAside, UndoManager, UndoOptions, Unit, Value, VersionVector};

use crate::docs::{doc, write};
use crate::testing::test;

/// A client with commits that the relay has not accepted yet.
struct Client {
    relay: Doc,
    old: Doc,
    undo: UndoManager,
    commits: Vec<Delta>,
}

/// The result of a replay.
struct Rebuilt {
    doc: Doc,
    replay: Replay,
    /// Whether each commit was merged.
    merged: Vec<bool>,
    aside: SetAside,
}

fn first_dot(commit: &Delta) -> Dot {
    let (replica, _) = commit.to().iter().next().unwrap();
    Dot::new(replica, commit.from().get(replica) + 1)
}

fn copy_of(relay: &Doc, id: u64) -> Doc {
    Doc::load(ReplicaId::new(id), &relay.save()).unwrap()
}

fn round_trip(delta: &Delta) -> Delta {
    let read = Delta::decode(&delta.encode()).unwrap();
    assert_eq!(read, *delta);
    read
}

/// Formats a value like JSON, without quotes.
fn show(value: &Value) -> String {
    let join = |parts: Vec<String>| parts.join(",");
    match value {
        Value::Map(map) => {
            let entries = map.iter().map(|(key, it)| format!("{key}:{}", show(it)));
            format!("{{{}}}", join(entries.collect()))
        }
        Value::List(values) => format!("[{}]", join(values.iter().map(show).collect())),
        Value::String(text) => text.clone(),
        Value::Int(number) => number.to_string(),
        other => format!("{other:?}"),
    }
}

impl Client {
    /// Starts with one accepted commit.
    fn new(accepted: impl FnOnce(&mut Edit<'_>)) -> Self {
        let (mut relay, mut old) = (doc(9), doc(1));
        relay.merge(&write(&mut old, 1, accepted)).unwrap();
        let (undo, commits) = (UndoManager::new(UndoOptions::default()), Vec::new());
        Self {
            relay,
            old,
            undo,
            commits,
        }
    }

    fn commit<R>(&mut self, change: impl FnOnce(&mut Edit<'_>) -> R) -> R {
        self.undo.stop_grouping();
        let mut edit = self.old.edit_recorded(10, &mut self.undo);
        let result = change(&mut edit);
        self.commits.push(round_trip(&edit.commit()));
        result
    }

    fn undo(&mut self) {
        self.commits
            .push(self.undo.undo(&mut self.old, 10).unwrap().delta);
    }

    /// Commits another user's edit at the relay.
    fn meanwhile(&mut self, now: u64, change: impl FnOnce(&mut Edit<'_>)) {
        let delta = write(&mut copy_of(&self.relay, 5), now, change);
        self.relay.merge(&delta).unwrap();
    }

    /// Replays without the first commit, and uploads the result.
    fn rebuild(&mut self) -> Rebuilt {
        let mut doc = copy_of(&self.relay, 2);
        let mut replay = Replay::new(doc.version(), first_dot(&self.commits[0]), 20);
        let mut merged = Vec::new();
        for commit in &self.commits {
            let replayed = replay.apply(&mut doc, commit);
            if let Replayed::Merged(delta) = &replayed {
                self.relay.merge(&round_trip(delta)).unwrap();
            }
            merged.push(replayed != Replayed::Skipped);
        }
        assert_eq!(doc.canonical(), self.relay.canonical());
        let aside = SetAside::decode(&replay.take_skipped(&doc).unwrap().encode()).unwrap();
        assert!(replay.take_skipped(&doc).is_none());
        Rebuilt {
            doc,
            replay,
            merged,
            aside,
        }
    }

    #[track_caller]
    fn assert_rebuilds(&mut self, merged: &[bool], expected: &str) -> Rebuilt {
        let rebuilt = self.rebuild();
        assert_eq!(rebuilt.merged, merged);
        assert_eq!(show(&rebuilt.doc.to_value()), expected);
        rebuilt
    }
}

impl Rebuilt {
    fn retried(&self) -> Doc {
        let (mut doc, id) = (self.doc.clone(), ReplicaId::new(3));
        let delta = self.aside.retry(&doc, id, 30).unwrap();
        assert!(delta.to().iter().all(|it| it.0 == id));
        doc.merge(&round_trip(&delta)).unwrap();
        doc
    }
}

fn set(key: &'static str, value: &'static str) -> impl FnOnce(&mut Edit<'_>) {
    move |edit| edit.map("m").set(key, value).unwrap()
}

fn delete(key: &'static str) -> impl FnOnce(&mut Edit<'_>) {
    move |edit| assert!(edit.map("m").delete(key).unwrap())
}

fn type_at(offset: usize, text: &'static str) -> impl FnOnce(&mut Edit<'_>) {
    move |edit| edit.text("t").insert(offset, text).unwrap()
}

fn add(amount: i64) -> impl FnOnce(&mut Edit<'_>) {
    move |edit| edit.counter("c").add(amount).unwrap()
}

#[test]
fn typing_is_skipped_only_if_it_is_anchored_to_skipped_text() {
    let mut client = Client::new(type_at(0, "ab"));
    for commit in [
        type_at(1, "X"),
        type_at(2, "Y"),
        type_at(4, "c"),
        type_at(5, "d"),
    ] {
        client.commit(commit);
    }
    let Rebuilt { replay, doc, .. } =
        client.assert_rebuilds(&[false, false, true, true], "{t:abcd}");
    let fates = [0, 2].map(|it| replay.fate(first_dot(&client.commits[it])));
    let moved = doc.text("t").dot_runs(2..3).unwrap()[0].start;
    assert_eq!(fates, [Fate::Skipped, Fate::Moved(moved)]);
    assert_eq!(replay.fate(Dot::new(client.old.replica(), 1)), Fate::Kept);
}

#[test]
fn a_skipped_commit_adds_no_version_entry() {
    let mut client = Client::new(set("k", "old"));
    client.commit(set("k", "bad"));
    let before = client.relay.version().clone();
    assert_eq!(*client.rebuild().doc.version(), before);
}

#[test]
fn a_later_write_replaces_what_the_skipped_one_had_replaced() {
    let nested = |edit: &mut Edit<'_>| edit.map("m").map("k").set("in", 1).unwrap();
    for is_nested in [false, true] {
        for is_deleted in [false, true] {
            let mut client = if is_nested {
                Client::new(nested)
            } else {
                Client::new(set("k", "old"))
            };
            if is_deleted {
                client.commit(delete("k"));
            } else {
                client.commit(set("k", "bad"));
            }
            client.commit(set("k", "new"));
            client.commit(delete("k"));
            client.meanwhile(2, |edit| {
                if is_nested {
                    edit.map("m").map("k").set("late", 1).unwrap();
                }
            });
            client.assert_rebuilds(&[false, true, true], "{m:{}}");
        }
    }
}

#[test]
fn a_refused_write_does_not_defeat_a_concurrent_write_or_deletion() {
    for (deletes, expected) in [(false, "{m:{k:admin,z:later}}"), (true, "{m:{z:later}}")] {
        let mut client = Client::new(set("k", "old"));
        client.commit(set("k", "bad"));
        // The undo writes the old value under a new dot.
        client.undo();
        client.commit(set("z", "later"));
        if deletes {
            client.meanwhile(2, delete("k"));
        } else {
            client.meanwhile(2, set("k", "admin"));
        }
        client.assert_rebuilds(&[false, false, true], expected);
    }
}

#[test]
fn a_write_in_a_container_that_a_skipped_commit_made_is_skipped() {
    let inside = |key| move |edit: &mut Edit<'_>| edit.map("m").map("k").set(key, 1).unwrap();
    let mut client = Client::new(set("z", "old"));
    client.commit(inside("a"));
    client.commit(inside("b"));
    client.assert_rebuilds(&[false, false], "{m:{z:old}}");

    client.meanwhile(2, inside("c"));
    client.assert_rebuilds(&[false, true], "{m:{k:{b:1,c:1},z:old}}");

    let mut client = Client::new(inside("a"));
    client.commit(delete("k"));
    client.commit(inside("b"));
    let rebuilt = client.assert_rebuilds(&[false, false], "{m:{k:{a:1}}}");
    assert_eq!(show(&rebuilt.retried().to_value()), "{m:{k:{b:1}}}");
}

#[test]
fn counters_lose_only_the_skipped_additions() {
    let mut client = Client::new(add(1));
    client.commit(add(10));
    client.commit(add(-100));
    client.commit(|edit| {
        add(1_000)(edit);
        add(1_000)(edit);
    });
    let rebuilt = client.assert_rebuilds(&[false, true, true], "{c:1901}");
    assert_eq!(show(&rebuilt.retried().to_value()), "{c:1911}");

    let mut client = Client::new(add(50));
    client.commit(add(10));
    client.undo();
    client.commit(add(3));
    let rebuilt = client.assert_rebuilds(&[false, false, true], "{c:53}");
    assert_eq!(show(&rebuilt.retried().to_value()), "{c:53}");
}

#[test]
fn node_ids_and_page_links_follow_the_new_numbers() {
    let mut client = Client::new(type_at(0, "a"));
    client.commit(set("k", "bad"));
    let node = client.commit(|edit| edit.tree("tree").create(None, 0).unwrap());
    let id = |dot: Dot| format!("{}:{}", dot.replica, dot.seq);
    client.commit(|edit| {
        edit.map("refs")
            .set(&id(node), Value::List(vec![id(node).into()]))
            .unwrap();
    });
    client.commit(type_at(1, "b"));
    let runs = |doc: &Doc| {
        let runs = [1..2, 0..1].map(|it| doc.text("t").dot_runs(it).unwrap()[0].start);
        Value::List(runs.map(|it| format!("{}+1", id(it)).into()).into())
    };
    let link = runs(&client.old);
    client.commit(|edit| {
        edit.text("t")
            .mark(Unit::Chars, 1..2, "block:copy", link, Expand::None)
            .unwrap();
    });
    let doc = client.rebuild().doc;
    let new = id(doc.tree("tree").nodes()[0]);
    assert_ne!(new, id(node));
    assert_eq!(
        show(&doc.map("refs").to_value()),
        format!("{{{new}:[{new}]}}")
    );
    assert_eq!(doc.text("t").segments()[1].marks["block:copy"], runs(&doc));
}

#[test]
fn a_marker_inside_a_moved_element_still_hides_concurrent_edits() {
    let mut client = Client::new(set("k", "old"));
    client.commit(set("k", "bad"));
    client.commit(|edit| {
        edit.list("l")
            .insert_map(0)
            .unwrap()
            .map("in")
            .set("a", 1)
            .unwrap();
    });
    client.commit(|edit| edit.list("l").map(0).unwrap().delete("in").unwrap());
    let mut doc = copy_of(&client.relay, 2);
    let mut replay = Replay::new(doc.version(), first_dot(&client.commits[0]), 20);
    for commit in &client.commits[..2] {
        replay.apply(&mut doc, commit);
    }
    let late = write(&mut copy_of(&doc, 5), 30, |edit| {
        edit.list("l")
            .map(0)
            .unwrap()
            .map("in")
            .set("b", 2)
            .unwrap();
    });
    let mut replay = Replay::decode(&replay.encode()).unwrap();
    replay.apply(&mut doc, &client.commits[2]);
    doc.merge(&late).unwrap();
    assert_eq!(show(&doc.to_value()), "{l:[{}],m:{k:old}}");
}

#[test]
fn a_refused_whole_state_is_skipped_with_all_its_replicas() {
    let mut client = Client::new(set("k", "old"));
    let tab = write(&mut copy_of(&client.old, 4), 5, type_at(0, "tab"));
    client.old.merge(&tab).unwrap();
    client.commit(set("k", "bad"));
    let (refused, whole) = (first_dot(&client.commits[0]), client.old.whole());
    client.commit(delete("k"));
    let mut doc = copy_of(&client.relay, 2);
    let mut replay = Replay::new(doc.version(), refused, 20);
    assert_eq!(replay.apply(&mut doc, &whole), Replayed::Skipped);
    assert_eq!(replay.apply(&mut doc, &tab), Replayed::Skipped);
    assert!(matches!(
        replay.apply(&mut doc, &client.old.whole()),
        Replayed::Merged(_)
    ));
    assert_eq!(show(&doc.to_value()), "{m:{}}");
    let retried = replay
        .take_skipped(&doc)
        .unwrap()
        .retry(&doc, ReplicaId::new(3), 30);
    doc.merge(&retried.unwrap()).unwrap();
    assert_eq!(show(&doc.to_value()), "{m:{k:bad},t:tab}");
}

#[test]
fn a_dependent_change_under_a_reserved_id_is_skipped() {
    let mut client = Client::new(set("k", "old"));
    client.commit(set("k", "bad"));
    let marker = VersionVector::from_iter([(ReplicaId::new(0x00de_1e7e << 40), 1)]);
    let deletion = Delta::without_content(client.old.version().clone(), marker.clone());
    client.old.merge(&deletion).unwrap();
    client.commits.push(deletion);
    client.commit(set("z", "later"));
    let rebuilt = client.assert_rebuilds(&[false, false, true], "{m:{k:old,z:later}}");
    assert!(rebuilt.aside.to().includes(&marker));
}

#[test]
fn a_dropped_tombstone_comes_from_the_old_copy() {
    let mut client = Client::new(type_at(0, "ab"));
    client.commit(set("k", "bad"));
    client.commit(type_at(2, "c"));
    client.meanwhile(2, |edit| edit.text("t").delete(0..2).unwrap());
    assert!(
        client
            .relay
            .drop_tombstones_before(u64::MAX, driftwood_crdt::DotSet::new())
    );
    let rebuilt = client.assert_rebuilds(&[false, false], "{t:}");
    assert!(show(rebuilt.aside.changes()).contains("value:c"));

    let mut doc = copy_of(&client.relay, 2);
    let mut replay = Replay::new(doc.version(), first_dot(&client.commits[0]), 20);
    for commit in &client.commits {
        if let Replayed::Merged(delta) = replay.apply_with_copy(&mut doc, commit, &client.old) {
            client.relay.merge(&round_trip(&delta)).unwrap();
        }
    }
    assert_eq!(show(&client.relay.to_value()), "{t:c}");
}

#[test]
fn the_encoding_holds_no_content_and_knows_the_covered_commits() {
    let mut client = Client::new(set("secret-key", "secret-old"));
    client.commit(set("secret-key", "secret-new"));
    client.commit(|edit| {
        edit.map("m")
            .text("secret-name")
            .insert(0, "secret")
            .unwrap();
    });
    let Rebuilt {
        mut doc, replay, ..
    } = client.rebuild();
    let bytes = replay.encode();
    assert!(
        bytes.len() < 250 && !bytes.windows(6).any(|it| it == b"secret"),
        "{bytes:?}"
    );
    let mut read = Replay::decode(&bytes).unwrap();
    let again = [0, 1].map(|it| read.apply(&mut doc, &client.commits[it]));
    assert_eq!(again, [Replayed::Skipped, Replayed::Present]);
    assert!(read.take_skipped(&doc).is_none());
    assert_eq!(read.encode(), bytes);
}

#[test]
fn a_series_of_skipped_writes_takes_constant_space() {
    let sizes = [5, 50].map(|count| {
        let mut client = Client::new(set("k", "old"));
        for step in 0..count {
            client.commit(|edit| {
                edit.map("m").map("shape").set("x", step).unwrap();
                edit.map("m").set("k", step).unwrap();
            });
        }
        client.commit(delete("k"));
        let Rebuilt { doc, replay, .. } = client.rebuild();
        assert_eq!(show(&doc.to_value()), "{m:{}}");
        replay.encode().len()
    });
    assert_eq!(sizes[0], sizes[1]);
}

#[test]
fn a_tab_passes_its_commits_through_two_replays() {
    let mut client = Client::new(type_at(0, "a"));
    let in_record =
        |key, value| move |edit: &mut Edit<'_>| edit.map("m").map("r").set(key, value).unwrap();
    client.commit(in_record("k", "bad"));
    client.commit(|edit| edit.set("s").add("bad").unwrap());
    client.commit(type_at(1, "b"));
    let mut tab = copy_of(&client.old, 4);
    let own = [
        write(&mut tab, 11, type_at(2, "c")),
        write(&mut tab, 12, in_record("z", "lost")),
    ];

    let (mut replays, mut commits, mut doc) = (Vec::new(), client.commits, doc(0));
    for id in [2, 3] {
        doc = copy_of(&client.relay, id);
        let mut replay = Replay::new(doc.version(), first_dot(&commits[0]), 20);
        commits.retain_mut(|commit| match replay.apply(&mut doc, commit) {
            Replayed::Merged(delta) => {
                *commit = delta;
                true
            }
            _ => false,
        });
        replays.push(Replay::decode(&replay.encode()).unwrap());
    }
    let [first, second] = &mut replays[..] else {
        panic!("there are two replays");
    };
    let moved = first.translate(&own[0]).unwrap();
    assert!(matches!(
        second.apply(&mut doc, &moved),
        Replayed::Merged(_)
    ));
    assert_eq!(first.translate(&own[1]), None);
    assert_eq!(show(&doc.to_value()), "{t:abc}");
    first.follow(second);
    let changes = show(first.take_skipped(&doc).unwrap().changes());
    assert_eq!(
        changes,
        "[{container:map,key:z,kind:set,path:[m,r],value:lost}]"
    );
}

#[test]
fn a_journal_keeps_the_versions_before_the_refused_commit() {
    let mut client = Client::new(set("k", "old"));
    let mut journal = Journal::new(&client.old);
    journal.name("before", 0).unwrap();
    client.commit(set("k", "secret"));
    client.commit(|edit| edit.map("m").create("z", Kind::Set).unwrap());
    for commit in &client.commits {
        journal.record(commit).unwrap();
    }
    journal.name("after", 0).unwrap();
    let Rebuilt { doc, replay, .. } = client.rebuild();
    let bytes = journal.after_replay(&replay, &doc).to_bytes();
    assert!(!bytes.windows(6).any(|it| it == b"secret"));
    let journal = Journal::from_bytes(&bytes).unwrap();
    let [named] = journal.names() else {
        panic!("one name remains");
    };
    assert_eq!(
        show(&journal.at(&named.version).unwrap().to_value()),
        "{m:{k:old}}"
    );
    assert_eq!(
        journal.at(doc.version()).unwrap().canonical(),
        doc.canonical()
    );
}
