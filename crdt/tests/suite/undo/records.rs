//! Undoing the creation of a record removes the later values of its fields. What other replicas have added stays.

use crate::docs::delete_unmarked;
use crate::testing::test;
use driftwood_crdt::{Doc, Edit, Kind, MapEdit, Value};

use super::copies::{Copy, exchange, pair, seen};

/// Opens the one map in the root container of this kind. With `is_new`, creates it.
fn with_shape(copy: &mut Copy, kind: Kind, is_new: bool, write: fn(&mut MapEdit<'_>)) {
    let node = copy.doc.tree("t").nodes().first().copied();
    copy.edit(|e| match kind {
        Kind::Map => write(&mut e.map("m").map("shape")),
        Kind::List if is_new => write(&mut e.list("l").insert_map(0).unwrap()),
        Kind::List => write(&mut e.list("l").map(0).unwrap()),
        _ => {
            let node = node.unwrap_or_else(|| e.tree("t").create(None, 0).unwrap());
            write(&mut e.tree("t").data(node));
        }
    });
}

fn create(shape: &mut MapEdit<'_>) {
    shape.set("type", "box").unwrap();
    shape.set("x", 0).unwrap();
    shape.text("label").insert(0, "mine").unwrap();
}

fn count(doc: &Doc) -> usize {
    doc.map("m").len() + doc.list("l").len() + doc.tree("t").nodes().len()
}

#[test]
fn undoing_a_creation_removes_its_fields_and_keeps_additions_and_redo_restores_it() {
    type Change = fn(&mut MapEdit<'_>);
    let changes: [(Change, Change); 4] = [
        (|shape| shape.set("x", 50).unwrap(), |_| ()),
        (
            |shape| shape.set("colour", "red").unwrap(),
            |rest| rest.set("colour", "red").unwrap(),
        ),
        (
            |shape| shape.text("label").insert(4, "theirs").unwrap(),
            |rest| rest.text("label").insert(0, "theirs").unwrap(),
        ),
        (
            |shape| shape.map("style").set("width", 2).unwrap(),
            |rest| rest.map("style").set("width", 2).unwrap(),
        ),
    ];
    for kind in [Kind::Map, Kind::List, Kind::Tree] {
        for (index, (change, rest)) in changes.into_iter().enumerate() {
            let (mut a, mut b) = pair(|_| ());
            with_shape(&mut a, kind, true, create);
            exchange(&mut a, &mut b);
            with_shape(&mut b, kind, false, change);
            exchange(&mut a, &mut b);
            let (expected, mut left) = (seen(&a.doc), Copy::new(3));
            with_shape(&mut left, kind, true, rest);
            for _ in 0..2 {
                a.undo().unwrap();
                exchange(&mut a, &mut b);
                assert_eq!(count(&b.doc), usize::from(index > 0), "{kind:?}");
                if index > 0 {
                    assert_eq!(shape(&b.doc, kind), shape(&left.doc, kind));
                }
                a.redo().unwrap();
                exchange(&mut a, &mut b);
                assert_eq!(seen(&b.doc), expected, "{kind:?}");
            }
        }
    }
}

fn shape(doc: &Doc, kind: Kind) -> Value {
    match kind {
        Kind::Map => doc.map("m").map_at("shape").to_value(),
        Kind::List => doc.list("l").child(0, Kind::Map).to_value(),
        _ => doc.tree("t").data(doc.tree("t").nodes()[0]).to_value(),
    }
}

#[test]
fn redoing_a_deletion_removes_a_record_that_another_replica_changed() {
    let (mut a, mut b) = pair(|e| create(&mut e.map("m").map("shape")));
    a.edit(|e| assert!(e.map("m").delete("shape").unwrap()));
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    with_shape(&mut b, Kind::Map, false, |it| it.set("x", 50).unwrap());
    exchange(&mut a, &mut b);
    let moved = seen(&a.doc);
    a.redo().unwrap();
    assert_eq!(count(&a.doc), 0);
    a.undo().unwrap();
    assert_eq!(seen(&a.doc), moved);
}

#[test]
fn undoing_a_creation_keeps_a_record_that_another_replica_created_too() {
    let (mut a, mut b) = pair(|_| ());
    with_shape(&mut a, Kind::Map, true, create);
    with_shape(&mut b, Kind::Map, true, create);
    let theirs = seen(&b.doc);
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(seen(&a.doc), theirs);
}

/// Sets keys of the nested map `m.all`.
fn fill(keys: &[&str], value: &Value) -> impl FnOnce(&mut Edit<'_>) {
    let (keys, value) = (keys.join(" "), value.clone());
    move |e| {
        for key in keys.split(' ') {
            e.map("m").map("all").set(key, value.clone()).unwrap();
        }
    }
}

#[test]
fn undoing_the_first_write_to_a_collection_keeps_the_entries_of_others() {
    let (scalar, object) = (Value::from(true), Value::List(vec![1.into()]));
    let cases: [(&[&str], &[&str], &Value); 4] = [
        (&["a", "b"], &["x", "y"], &scalar),
        (&["a"], &["x"], &scalar),
        (&["a", "b"], &["x", "y", "z"], &scalar),
        (&["a", "b"], &["x"], &object),
    ];
    for (mine, theirs, value) in cases {
        let (mut a, mut b) = pair(|_| ());
        a.edit(fill(mine, value));
        exchange(&mut a, &mut b);
        b.edit(fill(theirs, value));
        exchange(&mut a, &mut b);
        a.undo().unwrap();
        assert_eq!(a.doc.map("m").map_at("all").keys(), theirs);
    }
}

#[test]
fn undoing_the_first_records_of_a_nested_collection_keeps_those_of_others() {
    let (mut a, mut b) = pair(|_| ());
    a.edit(|e| {
        create(&mut e.map("m").map("all").map("a"));
        create(&mut e.map("m").map("all").map("b"));
    });
    exchange(&mut a, &mut b);
    b.edit(|e| create(&mut e.map("m").map("all").map("theirs")));
    b.edit(|e| e.map("m").map("all").map("a").set("x", 50).unwrap());
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(a.doc.map("m").map_at("all").keys(), ["theirs"]);
}

#[test]
fn undoing_a_creation_removes_a_change_from_a_replica_whose_clock_is_behind() {
    let (mut a, mut b) = pair(|_| ());
    a.now += 60_000;
    a.edit(|e| create(&mut e.map("m").map("shape")));
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").map("shape").set("x", 50).unwrap());
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(count(&a.doc), 0);
}

#[test]
fn undoing_a_creation_keeps_a_collection_inside_it_that_others_have_filled() {
    let (mut a, mut b) = pair(|_| ());
    a.edit(|e| {
        e.map("m").map("page").set("name", "First").unwrap();
        e.map("m").map("page").create("shapes", Kind::Map).unwrap();
    });
    exchange(&mut a, &mut b);
    b.edit(|e| create(&mut e.map("m").map("page").map("shapes").map("theirs")));
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    let page = a.doc.map("m").map_at("page");
    assert_eq!(page.map_at("shapes").keys(), ["theirs"]);
}

#[test]
fn undoing_writes_to_a_map_that_survived_a_deletion_keeps_its_older_entries() {
    let value = Value::from(1);
    let (mut a, mut b) = pair(fill(&["old"], &value));
    delete_unmarked(&mut a.doc, 1, |e| {
        assert!(e.map("m").delete("all").unwrap());
    });
    b.edit(fill(&["theirs"], &value));
    exchange(&mut a, &mut b);
    a.edit(fill(&["a", "b"], &value));
    a.undo().unwrap();
    a.redo().unwrap();
    a.undo().unwrap();
    assert_eq!(a.doc.map("m").map_at("all").keys(), ["theirs"]);
}

#[test]
fn undoing_a_creation_keeps_additions_after_an_undone_deletion() {
    let (mut ada, mut ben) = (Copy::new(1), Copy::new(2));
    with_shape(&mut ada, Kind::Map, true, create);
    exchange(&mut ada, &mut ben);
    with_shape(&mut ben, Kind::Map, false, |shape| {
        shape.set("x", 50).unwrap();
        shape.set("colour", "red").unwrap();
    });
    exchange(&mut ada, &mut ben);
    let whole = seen(&ada.doc);
    ada.edit(|e| assert!(e.map("m").delete("shape").unwrap()));
    ada.undo().unwrap();
    ada.undo().unwrap();
    exchange(&mut ada, &mut ben);
    assert_eq!(ben.doc.map("m").map_at("shape").keys(), ["colour"]);
    ada.redo().unwrap();
    assert_eq!(seen(&ada.doc), whole);
    ada.redo().unwrap();
    assert_eq!(count(&ada.doc), 0);
}

#[test]
fn record_that_another_replica_has_restored_too_goes_whole() {
    for kind in [Kind::Map, Kind::List, Kind::Tree] {
        let (mut ada, mut ben) = (Copy::new(1), Copy::new(2));
        with_shape(&mut ada, kind, true, create);
        exchange(&mut ada, &mut ben);
        let (whole, node) = (seen(&ada.doc), ada.doc.tree("t").nodes().first().copied());
        for copy in [&mut ada, &mut ben] {
            copy.edit(|e| match (kind, node) {
                (_, Some(node)) => assert!(e.tree("t").delete(node).unwrap()),
                (Kind::List, _) => e.list("l").delete(0..1).unwrap(),
                _ => assert!(e.map("m").delete("shape").unwrap()),
            });
            copy.undo().unwrap();
        }
        exchange(&mut ada, &mut ben);
        ben.redo().unwrap();
        assert_eq!(count(&ben.doc), 0, "{kind:?}");
        ben.undo().unwrap();
        assert_eq!(seen(&ben.doc), whole, "{kind:?}");
        ada.undo().unwrap();
        assert_eq!(count(&ada.doc), 0, "{kind:?}");
    }
}
