//! No replica's undo restores erased content.

use crate::testing::test;
use driftwood_crdt::{Dot, Edit, Journal, ReplicaId};

use super::copies::{Copy, exchange, pair};

/// An edit in a test case. The `Dot` argument is the ID of the tree's first node.
type Write = fn(&mut Edit<'_>, Dot);

/// Each case has a name and the edits that create, delete and erase the content.
const CASES: [(&str, Write, Write, Write); 8] = [
    (
        "a value",
        |e, _| e.map("m").set("k", "SECRET").unwrap(),
        |e, _| assert!(e.map("m").delete("k").unwrap()),
        |e, _| assert!(e.map("m").erase("k").unwrap()),
    ),
    (
        "a value that was replaced",
        |e, _| e.map("m").set("k", "SECRET").unwrap(),
        |e, _| e.map("m").set("k", 1).unwrap(),
        |e, _| assert!(e.map("m").erase("k").unwrap()),
    ),
    (
        "a text at a key",
        |e, _| e.map("m").text("k").insert(0, "SECRET").unwrap(),
        |e, _| assert!(e.map("m").delete("k").unwrap()),
        |e, _| assert!(e.map("m").erase("k").unwrap()),
    ),
    (
        "a map at a key",
        |e, _| e.map("m").map("k").set("v", "SECRET").unwrap(),
        |e, _| assert!(e.map("m").delete("k").unwrap()),
        |e, _| assert!(e.map("m").erase("k").unwrap()),
    ),
    (
        "an item of a set",
        |e, _| e.set("s").add("SECRET").unwrap(),
        |e, _| assert!(e.set("s").delete(&"SECRET".into()).unwrap()),
        |e, _| assert!(e.set("s").erase(&"SECRET".into()).unwrap()),
    ),
    (
        "a part of a text",
        |e, _| e.text("t").insert(0, "a SECRET b").unwrap(),
        |e, _| e.text("t").delete(1..9).unwrap(),
        |e, _| e.text("t").erase(3..7).unwrap(),
    ),
    (
        "elements",
        |e, _| {
            e.list("l").push("other").unwrap();
            e.list("l").push("SECRET").unwrap();
            let mut list = e.list("l");
            list.insert_map(2).unwrap().set("v", "SECRET").unwrap();
            e.list("l").push("other").unwrap();
        },
        |e, _| e.list("l").delete(0..4).unwrap(),
        |e, _| e.list("l").erase(1..3).unwrap(),
    ),
    (
        "a node",
        |e, _| {
            let node = e.tree("o").create(None, 0).unwrap();
            e.tree("o").data(node).set("v", "SECRET").unwrap();
        },
        |e, node| assert!(e.tree("o").delete(node).unwrap()),
        |e, node| assert!(e.tree("o").erase(node).unwrap()),
    ),
];

fn edit(copy: &mut Copy, write: Write) {
    let node = copy.doc.tree("o").children(None).first().copied();
    let node = node.unwrap_or(Dot::new(ReplicaId::new(0), 1));
    copy.edit(|e| write(e, node));
}

/// Which replica erases the content, after two replicas have deleted it and one of them has restored it.
#[derive(Clone, Copy, PartialEq, Debug)]
enum By {
    /// The replica that restored the content erases it, before the other deleting replica has received the restoration.
    Owner,
    /// A third replica, which received the content before it was deleted, erases it.
    Third,
    /// A third replica erases the content. It first syncs after both deleting replicas have the restored content.
    Newcomer,
}

/// Two replicas delete the content and one restores it. After an erasure, an undo on the second replica must not restore it.
#[test]
fn restored_then_erased_content_stays_erased() {
    for (name, make, delete, erase) in CASES {
        for by in [By::Owner, By::Third, By::Newcomer] {
            let nobody = Dot::new(ReplicaId::new(0), 1);
            let (mut a, mut b) = pair(|e| make(e, nobody));
            let mut c = Copy::new(3);
            if by == By::Third {
                exchange(&mut a, &mut c);
            }
            edit(&mut a, delete);
            edit(&mut b, delete);
            exchange(&mut a, &mut b);
            // Restore it twice, because each restoration uses new dots.
            a.undo().unwrap();
            a.redo().unwrap();
            a.undo().unwrap();
            if by == By::Newcomer {
                exchange(&mut a, &mut b);
            }
            exchange(&mut a, &mut c);
            let eraser = if by == By::Owner { &mut a } else { &mut c };
            edit(eraser, erase);
            exchange(eraser, &mut b);
            let _ = b.undo();
            let value = format!("{:?}", b.doc.to_value());
            assert!(!value.contains("ECRE"), "{name}, {by:?}: {value}");
            exchange(eraser, &mut b);
            b.undo.forget_erased(&b.doc);
            let kept = format!("{:?}", b.undo);
            assert!(!kept.contains("ECRE"), "{name}, {by:?}: {kept}");
        }
    }
}

/// One replica deletes, undoes and redoes, while the other erases. A further undo restores nothing.
#[test]
fn erase_wins_over_concurrent_undo_and_redo() {
    for (name, make, delete, erase) in CASES {
        let nobody = Dot::new(ReplicaId::new(0), 1);
        let (mut a, mut b) = pair(|e| make(e, nobody));
        edit(&mut a, delete);
        a.undo().unwrap();
        a.redo().unwrap();
        edit(&mut b, erase);
        exchange(&mut a, &mut b);
        let _ = a.undo();
        let value = format!("{:?}", a.doc.to_value());
        assert!(!value.contains("ECRE"), "{name}: {value}");
    }
}

/// Erasing restored content also removes the original from journals, and nothing else.
#[test]
fn erasing_restored_content_removes_original_from_journals() {
    for (name, make, delete, erase) in CASES {
        let nobody = Dot::new(ReplicaId::new(0), 1);
        let (mut a, _) = pair(|e| make(e, nobody));
        let mut journal = Journal::new(&a.doc);
        edit(&mut a, delete);
        journal.catch_up(&a.doc).unwrap();
        a.undo().unwrap();
        journal.catch_up(&a.doc).unwrap();
        edit(&mut a, erase);
        journal.catch_up(&a.doc).unwrap();
        let first = journal.versions().next().unwrap();
        let then = format!("{:?}", journal.at(&first).unwrap().to_value());
        assert!(!then.contains("ECRE"), "{name}: {then}");
        if name == "a part of a text" {
            assert!(then.contains("a ST b"), "{then}");
        }
    }
}

/// Here `revert_to`, not undo, restores the element. Erasing the restored element must still cover the original.
#[test]
fn reverted_then_erased_content_stays_erased() {
    let (mut a, mut b) = pair(|e| {
        e.list("l").push("secret").unwrap();
        assert!(e.tree("t").create(None, 0).is_ok());
    });
    let (old, node) = (b.doc.clone(), b.doc.tree("t").nodes()[0]);
    a.edit(|e| {
        e.list("l").delete(0..1).unwrap();
        assert!(e.tree("t").delete(node).unwrap());
    });
    exchange(&mut a, &mut b);
    let _ = b.doc.revert_to(&old, 9_000).unwrap();
    assert_eq!(b.doc.to_value(), old.to_value());
    b.edit(|e| {
        e.list("l").erase(0..1).unwrap();
        assert!(e.tree("t").erase(node).unwrap());
    });
    exchange(&mut a, &mut b);
    a.undo();
    assert!(a.doc.list("l").is_empty() && a.doc.tree("t").nodes().is_empty());
}

/// Erasing an empty range still erases the tombstones at that position. Here one of them was left by the deletion of an
/// element that undo has since restored. The restored element must not be erased.
#[test]
fn restored_element_survives_erasure_of_adjacent_range() {
    let (mut a, mut b) = pair(|e| e.list("l").insert_map(0).unwrap().set("n", 1).unwrap());
    let before = a.doc.to_value();
    a.edit(|e| e.list("l").delete(0..1).unwrap());
    a.undo().unwrap();
    a.edit(|e| e.list("l").erase(1..1).unwrap());
    a.edit(|e| e.list("l").delete(0..1).unwrap());
    a.undo().unwrap();
    assert_eq!(a.doc.to_value(), before);
    exchange(&mut a, &mut b);
}
