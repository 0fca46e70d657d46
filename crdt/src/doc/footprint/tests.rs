//! Deltas that no edit produces, but that the decoder accepts.

use super::*;
use crate::causal::Removal;
use crate::model::{Kind, Marker, Minute, ReplicaId};
use crate::testing::test;
use crate::{Edit, MapEdit, Path};

const EVE: ReplicaId = ReplicaId::new(7);

/// Returns a document with a nested map, and a list with one map.
fn issue() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut edit = doc.edit(0);
    edit.map("meta").map("owner").set("id", "ada").unwrap();
    edit.list("tasks")
        .insert_map(0)
        .unwrap()
        .set("n", 1)
        .unwrap();
    drop(edit.commit());
    doc
}

/// Returns Eve's delta for an edit of `doc`.
fn edited(doc: &Doc, write: impl FnOnce(&mut Edit<'_>)) -> Delta {
    let mut copy = Doc::load(EVE, &doc.save()).unwrap();
    let mut edit = copy.edit(0);
    write(&mut edit);
    edit.commit()
}

/// Returns Eve's first change, without content.
fn blank(doc: &Doc) -> Delta {
    let mut delta = Delta::empty();
    delta.from = doc.version().clone();
    delta.to.advance(EVE, 1);
    delta
}

fn marking(doc: &Doc, deleted: Deleted) -> Delta {
    let (mut delta, by, minute) = (blank(doc), Dot::new(EVE, 1), Minute::default());
    delta.items.markers.push(Marker {
        by,
        deleted,
        minute,
    });
    delta
}

fn owner_id(doc: &Doc) -> Dot {
    Dot::new(doc.replica(), 1)
}

#[track_caller]
fn assert_paths(doc: &mut Doc, delta: &Delta, expected: &[&[&str]]) {
    let delta = Delta::decode(&delta.encode()).unwrap();
    let keys = |path: &&[&str]| path.iter().map(|&it| Key::from(it)).collect();
    let expected: Vec<Vec<Key>> = expected.iter().map(keys).collect();
    assert_eq!(doc.merge_traced(&delta).unwrap().paths, expected);
}

#[test]
fn a_lone_marker_reports_its_target() {
    let mut doc = issue();
    let mut named = edited(&doc, |edit| drop(edit.map("meta").delete("owner")));
    named.removals.clear();
    assert_paths(&mut doc.clone(), &named, &[&["meta", "owner"]]);
    let element = Deleted::Elements(DotRun::of(doc.list("tasks").id(0).unwrap()));
    assert_paths(&mut doc.clone(), &marking(&doc, element), &[&["tasks"]]);
    let future = marking(
        &doc,
        Deleted::Elements(DotRun::of(Dot::new(doc.replica(), 99))),
    );
    assert_paths(&mut doc, &future, &[&[]]);
}

#[test]
fn a_link_to_a_later_generation_reports_its_key() {
    for key in ["owner", "unused"] {
        let mut doc = issue();
        let mut delta = edited(&Doc::new(EVE), |edit| {
            edit.map("meta").map(key).set("note", 1).unwrap();
        });
        delta.items.table[1].generation = 5;
        let BodyPayload::Map { children, .. } = &mut delta.items.bodies[1].1 else {
            panic!("the second container is a map");
        };
        children[0].key.1.generation = 5;
        assert_paths(&mut doc, &delta, &[&["meta", key], &["meta", key, "note"]]);
    }
}

#[test]
fn a_write_that_makes_a_tree_node_appear_reports_the_tree() {
    let mut doc = issue();
    let mut node = None;
    let mut delta = edited(&doc, |edit| {
        node = edit.tree("outline").create(None, 0).ok();
        edit.tree("outline")
            .data(node.unwrap())
            .set("n", 1)
            .unwrap();
    });
    delta.items.bodies.drain(..2);
    let paths = doc.merge_traced(&delta).unwrap().paths;
    assert_eq!(doc.tree("outline").nodes(), [node.unwrap()]);
    assert_eq!(paths[0], [Key::from("outline")]);
}

#[test]
fn an_unlinked_container_that_displaces_another_reports_its_key() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut first = edited(&doc, |edit| edit.map("meta").set("n", 1).unwrap());
    first.items.bodies.remove(0);
    assert_paths(&mut doc, &first, &[&["meta", "n"]]);
    let mut other = Doc::new(ReplicaId::new(2));
    let mut edit = other.edit(0);
    let node = edit.tree("meta").create(None, 0).unwrap();
    MapEdit::from(edit.at(&Path::root("meta", Kind::Tree).element(node, Kind::Map)))
        .set("n", 2)
        .unwrap();
    let mut second = edit.commit();
    second.items.bodies.drain(..2);
    assert_eq!(
        doc.merge_traced(&second).unwrap().paths[0],
        [Key::from("meta")]
    );
}

#[test]
fn an_erasure_or_link_that_names_live_content_reports_it() {
    let doc = issue();
    let mut erasure = blank(&doc);
    erasure
        .items
        .erasures
        .push((Dot::new(EVE, 1), vec![DotRun::of(owner_id(&doc))]));
    assert_paths(&mut doc.clone(), &erasure, &[&["meta", "owner", "id"]]);

    let mut link = doc.whole();
    link.to.advance(EVE, 1);
    let (minute, runs) = (Minute::default(), vec![DotRun::of(Dot::new(EVE, 1)); 2]);
    link.removals
        .insert(owner_id(&doc), Removal { minute, runs });
    assert_paths(&mut doc.clone(), &link, &[&["meta", "owner", "id"]]);
}
