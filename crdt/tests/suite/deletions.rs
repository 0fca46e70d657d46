//! A deletion wins over concurrent edits inside what it deleted.

use driftwood_crdt::{
    Doc, Edit, EditError, Expand, Kind, MapEdit, Path, ReplicaId, UndoManager, Unit, Value,
};

use crate::docs::{delete_unmarked, doc, exchange, write};
use crate::testing::test;

const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1_000;

/// Creates a record in a map, a list or a tree, and returns its path.
fn record(doc: &mut Doc, holder: Kind) -> Path {
    let (mut edit, root) = (doc.edit(1), Path::root("all", holder));
    let path = match holder {
        Kind::Map => root.key("trip", Kind::Map),
        Kind::List => root.element(
            edit.list("all").insert_child(0, Kind::Map).unwrap(),
            Kind::Map,
        ),
        _ => root.element(edit.tree("all").create(None, 0).unwrap(), Kind::Map),
    };
    let mut trip = MapEdit::from(edit.at(&path));
    trip.set("title", "Rome").unwrap();
    trip.text("body").insert(0, "Pack").unwrap();
    trip.set_at("tags").add("hot").unwrap();
    path
}

fn delete(edit: &mut Edit<'_>, record: &Path) {
    match (record.segments()[0].kind, &record.segments()[1].key) {
        (Kind::Tree, driftwood_crdt::Key::Element(node)) => {
            assert!(edit.tree("all").delete(*node).unwrap());
        }
        (Kind::List, _) => edit.list("all").delete(0..1).unwrap(),
        _ => assert!(edit.map("all").delete("trip").unwrap()),
    }
}

fn change(edit: &mut Edit<'_>, record: &Path) {
    let mut trip = MapEdit::from(edit.at(record));
    trip.set("done", true).unwrap();
    trip.text("body").insert(4, " light").unwrap();
    trip.set_at("tags").add("cheap").unwrap();
    trip.map("cost").set("train", 40).unwrap();
}

fn is_gone(doc: &Doc) -> bool {
    doc.map("all").is_empty() && doc.list("all").is_empty() && doc.tree("all").nodes().is_empty()
}

/// Returns two replicas after the first has deleted a record while the second changed it.
fn crossed(holder: Kind, undo: &mut UndoManager) -> (Doc, Doc, Path, Value) {
    let (mut ada, mut ben) = (doc(1), doc(2));
    let path = record(&mut ada, holder);
    exchange(&mut ada, &mut ben);
    delete(&mut ada.edit_recorded(2, undo), &path);
    ada.commit_without_delta();
    write(&mut ben, 3, |e| change(e, &path));
    let edited = ben.to_value();
    exchange(&mut ada, &mut ben);
    (ada, ben, path, edited)
}

const HOLDERS: [Kind; 3] = [Kind::Map, Kind::List, Kind::Tree];

#[test]
fn deletion_hides_concurrent_edits_until_it_is_undone() {
    for holder in HOLDERS {
        let mut undo = UndoManager::default();
        let (mut ada, mut ben, path, edited) = crossed(holder, &mut undo);
        let loaded = Doc::load(ReplicaId::new(3), &ben.save()).unwrap();
        assert!(is_gone(&ada) && is_gone(&ben) && is_gone(&loaded));
        assert!(loaded.at(&path).as_map().is_empty());
        for _ in 0..2 {
            let _ = undo.undo(&mut ada, 4).unwrap();
            exchange(&mut ada, &mut ben);
            assert_eq!(
                (ada.to_value(), ben.to_value()),
                (edited.clone(), edited.clone())
            );
            let _ = undo.redo(&mut ada, 5).unwrap();
            exchange(&mut ada, &mut ben);
            assert!(is_gone(&ada) && is_gone(&ben));
        }
    }
}

#[test]
fn only_a_replica_that_showed_the_edit_reports_it_as_newly_hidden() {
    for holder in HOLDERS {
        let (mut ada, mut ben, path, _) = crossed(holder, &mut UndoManager::default());
        let [hidden] = &ben.take_newly_hidden()[..] else {
            panic!("one record was deleted")
        };
        assert_eq!(
            (&hidden.path, &hidden.authors[..]),
            (&path, &[ben.replica()][..])
        );
        let body = hidden.content.as_map().and_then(|it| it.get("body"));
        assert_eq!(body, Some(&" light".into()));
        assert!(ben.take_newly_hidden().is_empty() && ada.take_newly_hidden().is_empty());
        assert_eq!(ada.hidden_edits(), std::slice::from_ref(hidden));
    }
}

#[test]
fn hidden_edits_are_removed_after_a_week() {
    for holder in HOLDERS {
        let (mut ada, mut ben, ..) = crossed(holder, &mut UndoManager::default());
        assert!(!ada.has_old_hidden_edits(WEEK_MS - 1));
        assert!(write(&mut ada, WEEK_MS - 1, |e| e.repair_copies().unwrap()).is_empty());
        assert!(ada.has_old_hidden_edits(WEEK_MS + 60_000));
        write(&mut ada, WEEK_MS + 60_000, |e| e.repair_copies().unwrap());
        exchange(&mut ada, &mut ben);
        assert!(ben.hidden_edits().is_empty() && is_gone(&ben));
    }
}

#[test]
fn revert_brings_a_record_back_and_leaves_its_hidden_edits_listed() {
    for holder in HOLDERS {
        let mut before = doc(1);
        let old = record(&mut before, holder);
        let (mut ada, mut ben, ..) = crossed(holder, &mut UndoManager::default());
        let contents = |doc: &Doc| -> Vec<Value> {
            doc.hidden_edits()
                .into_iter()
                .map(|it| it.content)
                .collect()
        };
        let hidden = contents(&ben);
        ada.revert_to(&before, 5).unwrap();
        exchange(&mut ada, &mut ben);
        let content = |doc: &Doc, path: &Path| doc.at(path).to_value();
        let node = ben.tree("all").nodes().first().copied();
        let path = match ben.list("all").id(0).or(node) {
            Some(id) => Path::root("all", holder).element(id, Kind::Map),
            None => old.clone(),
        };
        assert_eq!(content(&ben, &path), content(&before, &old));
        assert_eq!((hidden.len(), contents(&ben)), (1, hidden));
    }
}

#[test]
fn concurrent_write_outranks_a_value_that_a_revert_brings_back() {
    let (mut ada, mut ben) = (doc(1), doc(2));
    let path = record(&mut ada, Kind::Map);
    exchange(&mut ada, &mut ben);
    let before = ada.clone();
    write(&mut ben, 2, |e| {
        e.map("all").map("trip").set("title", "Oslo").unwrap();
    });
    write(&mut ada, 3, |e| delete(e, &path));
    ada.revert_to(&before, 4).unwrap();
    let expected = ben.to_value();
    exchange(&mut ada, &mut ben);
    assert_eq!(ada.to_value(), expected);
}

#[test]
fn undo_keeps_a_deleted_record_as_a_conflict_if_its_key_has_a_new_one() {
    let (mut ada, mut ben, mut undo) = (doc(1), doc(2), UndoManager::default());
    let path = record(&mut ada, Kind::Map);
    let old = ada.at(&path).to_value();
    delete(&mut ada.edit_recorded(2, &mut undo), &path);
    exchange(&mut ada, &mut ben);
    write(&mut ben, 3, |e| {
        e.map("all").map("trip").set("done", true).unwrap();
    });
    exchange(&mut ada, &mut ben);
    assert!(undo.undo(&mut ada, 4).is_some());
    assert_eq!(ada.to_value(), ben.to_value());
    assert!(
        ada.map("all")
            .conflicts("trip")
            .iter()
            .any(|it| it.value == old)
    );
}

#[test]
fn undoing_the_creation_of_an_element_hides_concurrent_edits() {
    let (mut ada, mut ben, mut undo) = (doc(1), doc(2), UndoManager::default());
    ada.edit_recorded(1, &mut undo)
        .list("all")
        .insert_map(0)
        .unwrap()
        .set("title", "Rome")
        .unwrap();
    exchange(&mut ada, &mut ben);
    let _ = undo.undo(&mut ada, 2).unwrap();
    write(&mut ben, 2, |e| {
        e.list("all").map(0).unwrap().set("done", true).unwrap();
    });
    exchange(&mut ada, &mut ben);
    assert!(is_gone(&ben));
    let _ = undo.redo(&mut ada, 3).unwrap();
    assert_eq!(ada.list("all").map(0).keys(), ["done", "title"]);
}

#[test]
fn records_that_two_replicas_create_under_a_deleted_key_are_one_and_start_empty() {
    let (mut ada, mut ben, ..) = crossed(Kind::Map, &mut UndoManager::default());
    write(&mut ada, 4, |e| {
        e.map("all").map("trip").set("title", "Oslo").unwrap();
    });
    write(&mut ben, 4, |e| {
        e.map("all")
            .map("trip")
            .text("body")
            .insert(0, "Ski")
            .unwrap();
    });
    exchange(&mut ada, &mut ben);
    let trip = ada.map("all").map_at("trip");
    assert_eq!(trip.keys(), ["body", "title"]);
    assert_eq!(trip.text_at("body").to_string(), "Ski");
}

#[test]
fn record_that_a_new_one_outranks_is_a_conflict() {
    let mut undo = UndoManager::default();
    let (mut ada, mut ben, ..) = crossed(Kind::Map, &mut undo);
    let _ = undo.undo(&mut ada, 9).unwrap();
    let old = ada.map("all").map_at("trip").to_value();
    write(&mut ben, 4, |e| {
        e.map("all").map("trip").set("title", "Oslo").unwrap();
    });
    let new = ben.map("all").map_at("trip").to_value();
    exchange(&mut ada, &mut ben);
    assert_eq!(ada.map("all").map_at("trip").to_value(), new);
    let conflicts = ada.map("all").conflicts("trip").into_iter();
    let conflicts: Vec<_> = conflicts.map(|it| (it.kind, it.value)).collect();
    assert_eq!(conflicts, [(Some(Kind::Map), old), (Some(Kind::Map), new)]);
}

#[test]
fn remains_of_a_deletion_without_a_marker_show_until_they_are_deleted() {
    for holder in HOLDERS {
        let (mut ada, mut ben, mut undo) = (doc(1), doc(2), UndoManager::default());
        let path = record(&mut ada, holder);
        exchange(&mut ada, &mut ben);
        delete_unmarked(&mut ada, 2, |e| delete(e, &path));
        write(&mut ben, 3, |e| change(e, &path));
        exchange(&mut ada, &mut ben);
        assert_eq!(
            ada.at(&path).as_map().keys(),
            ["body", "cost", "done", "tags"]
        );
        let remains = ada.to_value();
        delete(&mut ada.edit_recorded(4, &mut undo), &path);
        assert!(is_gone(&ada));
        let _ = undo.undo(&mut ada, 5).unwrap();
        assert_eq!(ada.to_value(), remains);
    }
}

#[test]
fn deleted_key_is_not_in_the_saved_document() {
    let mut ada = doc(1);
    record(&mut ada, Kind::Map);
    write(&mut ada, 2, |e| {
        assert!(e.map("all").erase("trip").unwrap());
    });
    assert!(!ada.canonical().windows(4).any(|it| it == b"trip"));
}

#[test]
fn second_kind_at_a_key_is_refused() {
    let mut ada = doc(1);
    record(&mut ada, Kind::Map);
    let (before, mut edit) = (ada.canonical(), ada.edit(2));
    let refusal = |key: &str, expected, found| {
        Err(EditError::OtherKind {
            key: key.into(),
            expected,
            found,
        })
    };
    assert_eq!(
        edit.list("all").push(1),
        refusal("all", Kind::List, Kind::Map)
    );
    let nested = edit.map("all").map("trip").map("body").counter("n").add(1);
    assert_eq!(nested, refusal("body", Kind::Map, Kind::Text));
    assert!(nested.is_err_and(|it| it.to_string().starts_with("key \"body\" holds a Text")));
    drop(edit);
    assert_eq!(ada.canonical(), before);
}

#[test]
fn equal_writes_are_no_changes_unless_they_resolve_a_conflict() {
    let (mut ada, mut ben) = (doc(1), doc(2));
    let all = |e: &mut Edit<'_>| {
        e.map("m").set("k", 1).unwrap();
        e.set("s").add(1).unwrap();
        e.counter("c").add(0).unwrap();
        e.text("t")
            .mark(Unit::Chars, 0..3, "bold", true, Expand::After)
            .unwrap();
        e.text("t")
            .mark(Unit::Chars, 1..2, "bold", true, Expand::After)
            .unwrap();
    };
    write(&mut ada, 1, |e| e.text("t").insert(0, "abc").unwrap());
    assert!(!write(&mut ada, 1, all).is_empty());
    assert!(write(&mut ada, 2, all).is_empty());
    write(&mut ben, 0, |e| e.map("m").set("k", 2).unwrap());
    exchange(&mut ada, &mut ben);
    write(&mut ada, 3, all);
    assert_eq!(ada.map("m").conflicts("k").len(), 1);
}

/// Seeds a root text, and the texts `all/a/body` and `all/b/body`. Returns whether the seed was new.
fn seed(doc: &mut Doc) -> bool {
    let mut peer = doc.clone();
    let seeded = doc.seed("start", |edit| {
        edit.text("title").insert(0, "Trip")?;
        edit.map("all").set("count", 2)?;
        edit.map("all").map("a").text("body").insert(0, "A")?;
        edit.map("all").map("b").text("body").insert(0, "B")
    });
    seeded.unwrap().is_some_and(|(delta, _)| {
        peer.merge_encoded(&delta.encode()).unwrap();
        assert_eq!(peer.canonical(), doc.canonical());
        true
    })
}

fn seeded_texts(doc: &Doc) -> [String; 3] {
    let body = |key| doc.map("all").map_at(key).text_at("body").to_string();
    [doc.text("title").to_string(), body("a"), body("b")]
}

fn create_and_delete(doc: &mut Doc, key: &str) {
    write(doc, 1, |e| {
        e.map("all").map(key).text("body").insert(0, "old").unwrap();
    });
    write(doc, 2, |e| assert!(e.map("all").delete(key).unwrap()));
}

#[test]
fn new_seed_under_a_deleted_key_shows_without_the_hidden_edits() {
    let (mut ada, mut ben) = (doc(1), doc(2));
    write(&mut ada, 1, |e| e.map("all").map("a").set("x", 1).unwrap());
    exchange(&mut ada, &mut ben);
    write(&mut ada, 2, |e| assert!(e.map("all").delete("a").unwrap()));
    write(&mut ben, 3, |e| e.map("all").map("a").set("y", 1).unwrap());
    exchange(&mut ada, &mut ben);
    assert!(seed(&mut ada));
    assert_eq!(seeded_texts(&ada), ["Trip", "A", "B"]);
    assert_eq!(ada.map("all").map_at("a").keys(), ["body"]);

    write(&mut ada, 4, |e| assert!(e.map("all").delete("a").unwrap()));
    assert!(!seed(&mut ada));
    assert_eq!(ada.map("all").keys(), ["b", "count"]);
}

#[test]
fn new_seed_joins_containers_that_were_created_again() {
    let mut ada = doc(1);
    create_and_delete(&mut ada, "a");
    write(&mut ada, 3, |e| {
        e.map("all").map("a").text("body").insert(0, "x").unwrap();
        e.map("all").map("a").set("done", true).unwrap();
    });
    write(&mut ada, 4, |e| {
        assert!(e.map("all").map("a").delete("body").unwrap());
    });
    assert!(seed(&mut ada) && !seed(&mut ada));
    assert_eq!(seeded_texts(&ada), ["Trip", "A", "B"]);
    assert_eq!(ada.map("all").map_at("a").keys(), ["body", "done"]);
}

#[test]
fn seed_shows_once_if_replicas_know_different_deletions() {
    let mut docs = [doc(1), doc(2), doc(3)];
    let [ada, ben, _] = &mut docs;
    create_and_delete(ada, "a");
    exchange(ada, ben);
    create_and_delete(ben, "b");
    assert!(docs.iter_mut().all(seed));
    let [ada, ben, cy] = &mut docs;
    exchange(ada, ben);
    exchange(ben, cy);
    exchange(ada, cy);
    for doc in &mut docs {
        assert!(!seed(doc));
        assert_eq!(seeded_texts(doc), ["Trip", "A", "B"]);
    }
}
