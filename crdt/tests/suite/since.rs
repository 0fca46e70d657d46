//! Tests of `changes_since`, `blame`, and initial content written with `Doc::seed`.

use crate::testing::test;
use driftwood_crdt::{
    Difference, Doc, Edit, EditError, Expand, Item, Kind, Minute, Path, ReplicaId, SeedError,
    UndoManager, Unit, VersionVector,
};

const ANN: ReplicaId = ReplicaId::new(1);
const BEN: ReplicaId = ReplicaId::new(2);

fn write(doc: &mut Doc, minute: u64, edit: impl FnOnce(&mut Edit<'_>)) {
    let mut open = doc.edit(minute * 60_000);
    edit(&mut open);
    let _ = open.commit();
}

fn sync(from: &Doc, to: &mut Doc) {
    to.merge(&from.delta_since(to.version())).unwrap();
}

#[test]
fn concurrent_deletions_are_reported_once() {
    let (mut ann, mut ben) = (Doc::new(ANN), Doc::new(BEN));
    write(&mut ann, 1, |e| e.text("t").insert(0, "ab").unwrap());
    sync(&ann, &mut ben);
    let left = ann.version().clone();
    for doc in [&mut ann, &mut ben] {
        write(doc, 2, |e| e.text("t").delete(0..1).unwrap());
    }
    sync(&ben, &mut ann);
    let news = ann.changes_since(&left);
    assert_eq!(news.of(&Path::root("t", Kind::Text)).len(), 1, "{news:?}");
}

#[test]
fn changes_since_covers_every_container_kind() {
    let (mut ann, mut ben) = (Doc::new(ANN), Doc::new(BEN));
    write(&mut ann, 1, |e| {
        e.text("body").insert(0, "Pack the tent").unwrap();
        e.map("meta").set("title", "Trip").unwrap();
        e.map("meta").set("draft", true).unwrap();
        e.list("todo").push("rope").unwrap();
        e.list("todo").push("map").unwrap();
        e.list("todo").push("tea").unwrap();
        e.set("tags").add("hot").unwrap();
        e.counter("likes").add(1).unwrap();
    });
    let mut made = None;
    write(&mut ann, 1, |e| {
        made = Some(e.tree("tree").create(None, 0).unwrap());
    });
    sync(&ann, &mut ben);
    let away = ann.version().clone();
    assert!(ann.changes_since(&away).is_empty());

    write(&mut ben, 2, |e| {
        e.text("body").insert(9, "big ").unwrap();
        e.text("body").delete(0..5).unwrap();
        e.map("meta").set("title", "Journey").unwrap();
        e.map("meta").delete("draft").unwrap();
        e.list("todo").delete(1..2).unwrap();
        e.list("todo").move_to(1, 0).unwrap();
        e.list("todo").push("stove").unwrap();
        e.set("tags").delete(&"hot".into()).unwrap();
        e.set("tags").add("cold").unwrap();
        e.counter("likes").add(5).unwrap();
        e.tree("tree").delete(made.unwrap()).unwrap();
    });
    write(&mut ben, 3, |e| {
        e.text("body")
            .mark(Unit::Chars, 0..3, "bold", true, Expand::After)
            .unwrap();
        // Content that is both written and deleted after `away` is not reported.
        e.map("meta").set("passing", 1).unwrap();
        e.map("meta").delete("passing").unwrap();
        e.text("body").insert(0, "gone").unwrap();
        e.text("body").delete(0..4).unwrap();
    });
    sync(&ben, &mut ann);

    let news = ann.changes_since(&away);
    assert!(news.complete);
    let of = |name: &str, kind| format!("{:?}", news.of(&Path::root(name, kind)));
    assert_eq!(
        of("body", Kind::Text),
        "[TextInserted { start: Extent { chars: 4, utf16: 4 }, text: \"big \", by: r2, minute: Minute(2) }, \
         Marked { start: Extent { chars: 0, utf16: 0 }, end: Extent { chars: 3, utf16: 3 }, name: \"bold\", \
         value: Bool(true), by: r2, stamp: 180000+0 }, \
         Removed { at: Extent { chars: 0, utf16: 0 }, count: 5, by: r2, minute: Minute(2) }]"
    );
    let meta = news.of(&Path::root("meta", Kind::Map));
    assert_eq!(meta.len(), 2, "{meta:?}");
    assert!(
        matches!(&meta[0], Difference::Set { key, item: Item::Value(value), shown: true, by: BEN, .. }
        if key == "title" && *value == "Journey".into())
    );
    assert!(
        matches!(&meta[1], Difference::Deleted { key, by: BEN, minute } if key == "draft" && *minute == Minute::new(2))
    );
    let todo = news.of(&Path::root("todo", Kind::List));
    assert_eq!(todo.len(), 3, "{todo:?}");
    assert!(matches!(
        todo[0],
        Difference::Moved {
            index: 0,
            by: BEN,
            ..
        }
    ));
    assert!(
        matches!(&todo[1], Difference::Inserted { index: 2, item: Item::Value(v), .. } if *v == "stove".into())
    );
    assert!(matches!(
        todo[2],
        Difference::Removed {
            count: 1,
            by: BEN,
            ..
        }
    ));
    let tags = news.of(&Path::root("tags", Kind::Set));
    assert!(
        matches!(&tags[0], Difference::Added { value, by: BEN, .. } if *value == "cold".into())
    );
    assert!(
        matches!(&tags[1], Difference::TakenOut { value, by: BEN, .. } if *value == "hot".into())
    );
    let likes = news.of(&Path::root("likes", Kind::Counter));
    assert!(matches!(likes, [Difference::Counted { by: BEN, .. }]));
    let tree = news.of(&Path::root("tree", Kind::Tree));
    assert!(matches!(tree, [Difference::NodeDeleted { node, by: BEN, .. }] if Some(*node) == made));

    // A snapshot omits the log of recent removals, so `changes_since` on a loaded document is marked incomplete.
    let loaded = Doc::load(ANN, &ann.save()).unwrap();
    assert!(!loaded.changes_since(&away).complete);
}

/// The key is overwritten and then deleted after the version passed to `changes_since`. The deletion must be reported,
/// although the value that it removed did not exist at that version.
#[test]
fn overwritten_then_deleted_key_is_reported() {
    let mut ann = Doc::new(ANN);
    write(&mut ann, 1, |e| {
        e.map("m").set("old", 1).unwrap();
        e.map("m").set("stays", 1).unwrap();
    });
    let before = ann.version().clone();
    write(&mut ann, 2, |e| {
        e.map("m").set("old", 2).unwrap();
        e.map("m").set("passing", 1).unwrap();
    });
    write(&mut ann, 3, |e| {
        e.map("m").delete("old").unwrap();
        e.map("m").delete("passing").unwrap();
    });
    let news = ann.changes_since(&before);
    assert!(news.complete);
    let gone = news.of(&Path::root("m", Kind::Map));
    assert!(
        matches!(gone, [Difference::Deleted { key, by: ANN, minute }] if key == "old" && *minute == Minute::new(3)),
        "{gone:?}"
    );
}

/// If a list element is moved and then deleted, `changes_since` reports the deletion at the element's new position.
#[test]
fn moved_then_deleted_element_is_reported() {
    let mut ann = Doc::new(ANN);
    write(&mut ann, 1, |e| {
        for item in ["rope", "map", "tea"] {
            e.list("todo").push(item).unwrap();
        }
    });
    let before = ann.version().clone();
    write(&mut ann, 2, |e| e.list("todo").move_to(0, 2).unwrap());
    write(&mut ann, 3, |e| e.list("todo").delete(2..3).unwrap());
    let news = ann.changes_since(&before);
    assert!(news.complete);
    let gone = news.of(&Path::root("todo", Kind::List));
    assert!(
        matches!(gone, [Difference::Removed { at, count: 1, by: ANN, .. }] if at.chars == 2),
        "{gone:?}"
    );
}

/// A delta omits values that were both written and removed within its version range. A peer that received some of those
/// values gets a full state instead.
#[test]
fn delta_omits_values_overwritten_within_its_range() {
    let (mut ann, mut ben) = (Doc::new(ANN), Doc::new(BEN));
    let mut cat = Doc::new(ReplicaId::new(3));
    write(&mut ann, 1, |e| {
        for key in ["a", "b", "c"] {
            e.map("m").set(key, -1).unwrap();
        }
        e.map("m").set("old", 0).unwrap();
    });
    sync(&ann, &mut ben);
    let away = ben.version().clone();
    for minute in 0..300_u32 {
        if minute == 100 {
            sync(&ann, &mut cat);
        }
        let key = ["a", "b", "c"][minute as usize % 3];
        write(&mut ann, minute.into(), |e| {
            e.map("m").set(key, minute).unwrap();
        });
    }
    write(&mut ann, 300, |e| _ = e.map("m").delete("old").unwrap());
    let bytes = ann.encode_since(&away);
    assert!(bytes.len() < 120, "{}", bytes.len());
    ben.merge(&driftwood_crdt::Delta::decode(&bytes).unwrap())
        .unwrap();
    assert_eq!(ben.canonical(), ann.canonical());

    // Ben can report every deletion of content that existed at the version `away`.
    let news = ben.changes_since(&away);
    assert!(news.complete);
    let gone = |what: &&Difference| matches!(what, Difference::Deleted { key, by: ANN, .. } if key == "old");
    let meta = news.of(&Path::root("m", Kind::Map));
    assert_eq!(meta.iter().filter(gone).count(), 1, "{meta:?}");

    // Ben's delta omitted the overwritten values that Cat received, so Ben cannot list all changes since Cat's version.
    assert!(!ben.changes_since(cat.version()).complete);
    sync(&ben, &mut cat);
    assert_eq!(cat.canonical(), ann.canonical());
}

#[test]
fn blame_reports_author_and_minute() {
    let (mut ann, mut ben) = (Doc::new(ANN), Doc::new(BEN));
    write(&mut ann, 1, |e| e.text("t").insert(0, "one three").unwrap());
    write(&mut ann, 7, |e| e.text("t").insert(9, " four").unwrap());
    sync(&ann, &mut ben);
    write(&mut ben, 9, |e| e.text("t").insert(4, "🌊 two ").unwrap());
    let blame = ben.text("t").blame(Unit::Utf16, 2..18).unwrap();
    let shown: Vec<_> = blame
        .iter()
        .map(|b| (b.start.utf16, b.end.utf16, b.replica.get(), b.minute.get()))
        .collect();
    assert_eq!(
        shown,
        [(2, 4, 1, 1), (4, 11, 2, 9), (11, 16, 1, 1), (16, 18, 1, 7)]
    );
    assert!(
        ben.text("t").blame(Unit::Utf16, 0..5).is_err(),
        "inside of a character"
    );
    assert_eq!(ben.text("t").blame(Unit::Utf16, 3..3).unwrap(), []);
    let loaded = Doc::load(ReplicaId::new(3), &ben.save()).unwrap();
    assert_eq!(loaded.text("t").blame(Unit::Utf16, 2..18).unwrap(), blame);
}

fn defaults(edit: &mut Edit<'_>) -> Result<(), EditError> {
    edit.text("body").insert(0, "Hello")?;
    edit.text("body")
        .mark(Unit::Chars, 0..5, "bold", true, Expand::After)?;
    edit.list("todo").insert_map(0)?.set("text", "Milk")?;
    edit.counter("likes").add(3)?;
    edit.set("tags").add("new")?;
    let node = edit.tree("tree").create(None, 0)?;
    edit.tree("tree").data(node).set("name", "top")?;
    edit.map("meta").map("deep").set("k", 1)
}

#[test]
fn seeding_initial_content_is_idempotent() {
    let mut docs: Vec<Doc> = (1..=10).map(|id| Doc::new(ReplicaId::new(id))).collect();
    for doc in &mut docs {
        assert!(doc.seed("defaults", defaults).unwrap().is_some());
        assert!(doc.seed("defaults", defaults).unwrap().is_none());
    }
    let one = docs[0].to_value();
    for i in 1..10 {
        let (first, rest) = docs.split_at_mut(1);
        sync(&rest[i - 1], &mut first[0]);
    }
    assert_eq!(docs[0].to_value(), one);
    assert_eq!(docs[0].version().len(), 1);

    // Writing the initial content again restores no deleted content, and user edits win over the initial content.
    write(&mut docs[0], 1, |e| {
        e.text("body").delete(0..5).unwrap();
        e.map("meta").map("deep").set("k", 2).unwrap();
    });
    assert!(docs[0].seed("defaults", defaults).unwrap().is_none());
    let (first, rest) = docs.split_at_mut(1);
    sync(&first[0], &mut rest[0]);
    assert_eq!(rest[0].text("body").to_string(), "");
    assert_eq!(
        rest[0].map("meta").map_at("deep").get("k"),
        Some(Item::Value(2.into()))
    );
}

#[test]
fn reseeding_with_different_initial_content_fails() {
    let mut doc = Doc::new(ANN);
    doc.seed("defaults", defaults).unwrap();
    let before = doc.canonical();
    let changed = doc.seed("defaults", |e| e.text("body").insert(0, "Hi"));
    assert_eq!(changed, Err(SeedError::Changed));
    let mut count = std::cell::Cell::new(0);
    let unsteady = doc.seed("other", |e| {
        count.set(count.get() + 1);
        e.map("m").set("n", count.get())
    });
    assert_eq!(unsteady, Err(SeedError::NotTheSame));
    let refused = doc.seed("third", |e| e.text("body").insert(9, "x"));
    assert!(matches!(
        refused,
        Err(SeedError::Edit(EditError::OutOfBounds { .. }))
    ));
    assert!(count.get_mut() > &mut 0);
    assert_eq!(doc.canonical(), before);
    assert!(
        doc.seed("defaults 2", |e| e.text("body").insert(0, "Hi"))
            .unwrap()
            .is_some()
    );
    assert_eq!(doc.seed("empty", |_| Ok::<_, EditError>(())), Ok(None));
}

/// An element and its move or restoration must not be reported as two deletions.
#[test]
fn deletion_of_moved_or_restored_element_is_reported_once() {
    let (mut ann, mut undo) = (Doc::new(ANN), UndoManager::default());
    let mut edit = ann.edit(1_000);
    (0..4).for_each(|i| edit.list("l").push(i).unwrap());
    let moved = edit.tree("t").create(None, 0).unwrap();
    let back = edit.tree("t").create(None, 1).unwrap();
    edit.list("l").move_to(0, 3).unwrap();
    edit.tree("t").move_to(moved, None, 1).unwrap();
    drop(edit);
    let mut edit = ann.edit_recorded(2_000, &mut undo);
    edit.list("l").delete(1..2).unwrap();
    assert!(edit.tree("t").delete(back).unwrap());
    drop(edit);
    assert!(undo.undo(&mut ann, 3_000).is_some());
    let left = ann.version().clone();
    let mut edit = ann.edit(4_000);
    edit.list("l").delete(3..4).unwrap();
    edit.list("l").delete(1..2).unwrap();
    assert!(edit.tree("t").delete(moved).unwrap());
    assert!(edit.tree("t").delete(back).unwrap());
    drop(edit);
    let news = ann.changes_since(&left);
    let list = news.of(&Path::root("l", Kind::List)).iter();
    let gone: Vec<_> = list
        .map(|it| match it {
            Difference::Removed { at, count, .. } => (at.chars, *count),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(gone, [(2, 1), (1, 1)]);
    let tree = news.of(&Path::root("t", Kind::Tree)).iter();
    let gone: Vec<_> = tree
        .map(|it| match it {
            Difference::NodeDeleted { node, .. } => *node,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(gone, [moved, back]);
}

#[test]
fn deleting_the_only_key_of_a_map_in_a_list_is_reported() {
    let (mut ann, mut ben) = (Doc::new(ANN), Doc::new(BEN));
    write(&mut ann, 1, |e| {
        e.list("l").insert_map(0).unwrap().set("k", 1).unwrap();
    });
    sync(&ann, &mut ben);
    let before = ann.version().clone();
    write(&mut ann, 2, |e| {
        e.list("l").map(0).unwrap().delete("k").unwrap();
    });
    sync(&ann, &mut ben);
    for doc in [&ann, &ben] {
        let news = doc.changes_since(&before);
        let [(_, gone)] = &news.containers[..] else {
            panic!("{news:?}")
        };
        assert!(matches!(&gone[..], [Difference::Deleted { key, .. }] if key == "k"));
    }
    // The map that is now empty must not affect the encoding: a reloaded document has the same bytes.
    let loaded = Doc::load(BEN, &ann.save()).unwrap();
    assert_eq!(loaded.canonical(), ann.canonical());
    assert_eq!(loaded.save(), ann.save());
}

#[test]
fn delta_stays_incremental_after_many_backspaces() {
    let [mut ann, mut ben, mut cem] = [ANN, BEN, ReplicaId::new(3)].map(Doc::new);
    write(&mut ann, 0, |e| {
        e.text("t").insert(0, &"word ".repeat(2_000)).unwrap();
    });
    sync(&ann, &mut cem);
    write(&mut ann, 0, |e| e.text("t").insert(0, "x").unwrap());
    sync(&ann, &mut ben);
    write(&mut ann, 0, |e| {
        e.text("t").insert(0, &"y".repeat(40)).unwrap();
    });
    for at in (0..40).rev() {
        write(&mut ann, 0, |e| e.text("t").delete(at..at + 1).unwrap());
    }
    sync(&ann, &mut cem);
    assert_eq!(cem.delta_since(ben.version()).from(), ben.version());
}

#[test]
fn changes_since_is_incomplete_after_mass_deletion_or_erasure() {
    for (count, erases) in [(5_000, false), (2, true)] {
        let mut ann = Doc::new(ANN);
        let keys = || (0..count).map(|number| format!("{number:04}"));
        write(&mut ann, 0, |e| {
            keys().for_each(|key| e.map("m").set(&key, 1).unwrap());
        });
        write(&mut ann, 0, |e| e.map("m").set("secret", 1).unwrap());
        let before = ann.version().clone();
        write(&mut ann, 1, |e| {
            keys().for_each(|key| assert!(e.map("m").delete(&key).unwrap()));
        });
        write(&mut ann, 1, |e| {
            assert!(!erases || e.map("m").erase("secret").unwrap());
        });
        assert!(!ann.changes_since(&before).complete);
        assert!(ann.changes_since(ann.version()).complete);
    }
}

#[test]
fn changes_since_is_incomplete_for_keys_deleted_before_reload() {
    let mut ann = Doc::new(ANN);
    write(&mut ann, 0, |e| e.map("m").set("k", 1).unwrap());
    let before = ann.version().clone();
    write(&mut ann, 1, |e| assert!(e.map("m").delete("k").unwrap()));
    let loaded = Doc::load(BEN, &ann.save_for(&before)).unwrap();
    assert!(loaded.remembers_removals_since(&before));
    assert!(!loaded.changes_since(&before).complete);
    assert!(loaded.changes_since(loaded.version()).complete);
}

#[test]
fn overwritten_values_do_not_evict_a_deletion() {
    let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    let drag = |doc: &mut Doc, to: u32| {
        let mut edit = doc.edit(1_700_000_000_000);
        for shape in 0..100 {
            edit.map("shapes")
                .map(&shape.to_string())
                .set("x", to)
                .unwrap();
        }
    };
    drag(&mut ada, 0);
    ada.edit(0).map("shapes").set("gone", true).unwrap();
    ben.merge(&ada.edit(0).commit()).unwrap();
    let left = ben.version().clone();
    ada.edit(0).map("shapes").delete("gone").unwrap();
    let (mut as_lists, mut as_deltas) = (ben.clone(), ben);
    for frame in 1..50 {
        drag(&mut ada, frame);
        let bytes = ada.edit(0).commit_encoded();
        as_lists.merge_encoded(&bytes).unwrap();
        as_deltas
            .merge(&driftwood_crdt::Delta::decode(&bytes).unwrap())
            .unwrap();
    }
    for doc in [ada, as_lists, as_deltas] {
        let changes = doc.changes_since(&left);
        let all = changes.containers.iter().flat_map(|it| &it.1);
        let deleted: Vec<_> = all
            .filter(|it| matches!(it, Difference::Deleted { .. }))
            .collect();
        assert!(changes.complete);
        assert!(matches!(deleted[..], [Difference::Deleted { key, .. }] if key == "gone"));
    }
}

/// Ann's document, and readers that merge her commits through the fast path and through the general path.
struct Board {
    docs: [Doc; 3],
    /// The state of the generator that picks the keys to overwrite.
    random: u32,
}

impl Board {
    fn new() -> Self {
        let docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
        let mut board = Self { docs, random: 1 };
        board.write(|edit| {
            edit.text("t").insert(0, &"ab".repeat(6_000))?;
            edit.list("l").push("gone")?;
            edit.map("m").set("gone", 0)?;
            edit.map("m").map("shape").set("x", 0)?;
            (0..97).try_for_each(|key| edit.map("cells").set(&key.to_string(), 0))
        });
        board
    }

    fn write(&mut self, write: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>) {
        let [ann, fast, general] = &mut self.docs;
        let mut edit = ann.edit(1_700_000_000_000);
        write(&mut edit).unwrap();
        let bytes = edit.commit_encoded();
        fast.merge_encoded(&bytes).unwrap();
        let delta = driftwood_crdt::Delta::decode(&bytes).unwrap();
        general.merge(&delta).unwrap();
    }

    /// Overwrites about `count` values, in an order that gives nearly each its own entry in the removal log.
    fn scatter(&mut self, count: u32) {
        for _ in 0..count / 2 {
            self.random = self
                .random
                .wrapping_mul(1_664_525)
                .wrapping_add(1_013_904_223);
            let value = self.random >> 8;
            let keys = [value % 50, 50 + value % 47];
            self.write(|edit| {
                keys.iter()
                    .try_for_each(|key| edit.map("cells").set(&key.to_string(), value))
            });
        }
    }

    /// Returns `complete`, the deleted keys and the number of removed elements, on which all replicas must agree.
    fn deletions(&self, since: &VersionVector) -> (bool, Vec<String>, u64) {
        let [ann, fast, general] = self.docs.each_ref().map(|doc| {
            let changes = doc.changes_since(since);
            let (mut keys, mut removed) = (Vec::new(), 0);
            for difference in changes.containers.into_iter().flat_map(|it| it.1) {
                match difference {
                    Difference::Deleted { key, by: ANN, .. } => keys.push(key),
                    Difference::Removed { count, by: ANN, .. } => removed += count,
                    _ => {}
                }
            }
            (changes.complete, keys, removed)
        });
        assert_eq!((&ann, &ann), (&fast, &general));
        ann
    }

    fn version(&self) -> VersionVector {
        self.docs[0].version().clone()
    }
}

#[test]
fn scattered_overwrites_do_not_evict_deletions() {
    let mut board = Board::new();
    let left = board.version();
    board.write(|edit| edit.map("m").delete("gone").map(drop));
    board.write(|edit| edit.map("m").map("shape").set("x", 1));
    board.write(|edit| edit.text("t").delete(1..4));
    let later = board.version();
    board.write(|edit| edit.list("l").delete(0..1));
    board.scatter(10_000);
    board.write(|edit| edit.map("m").delete("shape").map(drop));
    assert!(
        !board
            .docs
            .iter()
            .any(|doc| doc.remembers_removals_since(&later))
    );
    assert_eq!(
        board.deletions(&left),
        (true, vec!["gone".into(), "shape".into()], 4)
    );
    assert_eq!(board.deletions(&later), (true, vec!["shape".into()], 1));
}

#[test]
fn deletions_among_overwrites_are_evicted_only_by_other_deletions() {
    let mut board = Board::new();
    let mut versions = Vec::new();
    for round in 0..5 {
        versions.push(board.version());
        for at in 0..1_000 {
            let at = round * 1_000 + at;
            board.write(|edit| edit.text("t").delete(at..at + 1));
        }
        board.scatter(2_000);
    }
    assert!(!board.deletions(&versions[0]).0);
    assert_eq!(board.deletions(&versions[1]), (true, Vec::new(), 4_000));
}

/// Only the evicted overwrite could tell whether the key existed at the earlier version.
#[test]
fn deletion_after_an_evicted_overwrite_is_incomplete() {
    let mut board = Board::new();
    let left = board.version();
    board.write(|edit| edit.map("m").set("gone", 1));
    let later = board.version();
    board.scatter(5_000);
    board.write(|edit| edit.map("m").delete("gone").map(drop));
    assert!(!board.deletions(&left).0);
    assert_eq!(board.deletions(&later), (true, vec!["gone".into()], 0));
}

impl Board {
    /// Makes an edit, and then undoes, redoes and undoes it.
    fn write_and_undo(&mut self, write: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>) {
        let ([ann, fast, general], mut undo) = (&mut self.docs, UndoManager::default());
        let now_ms = 1_700_000_000_000;
        let mut edit = ann.edit_recorded(now_ms, &mut undo);
        write(&mut edit).unwrap();
        let mut deltas = vec![edit.commit()];
        for step in [UndoManager::undo, UndoManager::redo, UndoManager::undo] {
            deltas.push(step(&mut undo, ann, now_ms).unwrap().delta);
        }
        for delta in deltas {
            fast.merge_encoded(&delta.encode()).unwrap();
            general.merge(&delta).unwrap();
        }
    }
}

#[test]
fn undone_overwrites_do_not_evict_deletions() {
    let mut board = Board::new();
    let drag = |edit: &mut Edit<'_>, x: i32| {
        (0..2_000).try_for_each(|it| edit.map("shapes").map(&it.to_string()).set("x", x))
    };
    board.write(|edit| drag(edit, 0));
    let left = board.version();
    board.write(|edit| edit.map("m").delete("gone").map(drop));
    for x in 1..4 {
        board.write_and_undo(|edit| drag(edit, x));
    }
    assert_eq!(board.deletions(&left), (true, vec!["gone".into()], 0));
}

#[test]
fn an_undone_key_is_a_deletion_also_beside_a_restored_value() {
    let (mut ann, mut ben, mut undo) = (Doc::new(ANN), Doc::new(BEN), UndoManager::default());
    let mut edit = ann.edit(1_000);
    edit.map("a").set("x", 1).unwrap();
    edit.map("b").set("y", 1).unwrap();
    ben.merge(&edit.commit()).unwrap();
    let mut edit = ann.edit_recorded(2_000, &mut undo);
    edit.map("b").set("x", 2).unwrap();
    edit.map("a").delete("x").unwrap();
    ben.merge(&edit.commit()).unwrap();
    let left = ann.version().clone();
    ben.merge(&undo.undo(&mut ann, 3_000).unwrap().delta)
        .unwrap();
    for doc in [ann, ben] {
        let differences = doc
            .changes_since(&left)
            .containers
            .into_iter()
            .flat_map(|it| it.1);
        let deleted: Vec<_> = differences
            .filter(|it| matches!(it, Difference::Deleted { .. }))
            .collect();
        assert!(matches!(&deleted[..], [Difference::Deleted { key, .. }] if key == "x"));
    }
}
