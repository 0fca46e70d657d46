//! Snapshots of many small containers. The encoding of unchanged containers is cached between saves, and must never be
//! stale.

use crate::docs::{doc, sync, write};
use driftwood_crdt::{Doc, EditError, Expand, Kind, ReplicaId, UndoManager, UndoOptions};
use driftwood_crdt::{Unit, VersionVector};
use proptest::prelude::*;

use crate::testing::test;

/// An action on a list of editor blocks. `block` selects one by its position, in thousandths of the list's length.
#[derive(Clone, Debug)]
struct Turn {
    who: usize,
    block: usize,
    what: What,
}

#[derive(Clone, Debug)]
enum What {
    Insert(String),
    Type(String),
    Delete,
    Level(i64),
    Count,
    Tag(u8),
    Mark,
    Nest,
    Remove,
    Move(usize),
    Erase,
    Undo,
    Grow,
    Exchange,
    Reclaim,
    Save,
    Send,
    Reload,
    Rename,
}

fn turns() -> impl Strategy<Value = Vec<Turn>> {
    let what = prop_oneof![
        8 => "[a-zé🌊]{0,9}".prop_map(What::Insert),
        8 => "[a-zé🌊]{1,3}".prop_map(What::Type),
        2 => Just(What::Delete),
        4 => any::<i64>().prop_map(What::Level),
        2 => Just(What::Count),
        2 => any::<u8>().prop_map(What::Tag),
        1 => Just(What::Mark),
        2 => Just(What::Nest),
        3 => Just(What::Remove),
        1 => (0..1_000usize).prop_map(What::Move),
        1 => Just(What::Erase),
        3 => Just(What::Undo),
        1 => Just(What::Grow),
        3 => Just(What::Exchange),
        1 => Just(What::Reclaim),
        9 => Just(What::Save),
        3 => Just(What::Send),
        2 => Just(What::Reload),
        1 => Just(What::Rename),
    ];
    let turn = (0..2usize, 0..1_000usize, what);
    let turn = turn.prop_map(|(who, block, what)| Turn { who, block, what });
    prop::collection::vec(turn, 0..60)
}

/// Two replicas of a list of blocks, with their undo managers.
struct Page {
    docs: [Doc; 2],
    undo: [UndoManager; 2],
    now: u64,
}

impl Page {
    fn new() -> Self {
        let undo = || UndoManager::new(UndoOptions::default());
        let mut page = Self {
            docs: [doc(1), doc(2)],
            undo: [undo(), undo()],
            now: 0,
        };
        for number in 0..12 {
            let what = What::Insert(format!("block {number}"));
            let (who, block) = (0, 999);
            page.take_turn(&Turn { who, block, what });
        }
        page
    }

    fn take_turn(&mut self, Turn { who, block, what }: &Turn) {
        self.now += 7_000;
        let (doc, undo) = (&mut self.docs[*who], &mut self.undo[*who]);
        match what {
            What::Undo => drop(undo.undo(doc, self.now)),
            What::Exchange => {
                exchange(&mut self.docs);
            }
            What::Reclaim => drop(doc.collect_garbage(self.now, 0, &undo.gc_roots())),
            What::Save => check(doc),
            What::Send => {
                let mut empty = Doc::new(ReplicaId::new(9));
                let sent = doc.encode_since(&VersionVector::new());
                empty
                    .merge_encoded(&sent)
                    .expect("the delta has no dependencies");
                assert_eq!(empty.canonical(), doc.canonical());
            }
            What::Reload => {
                *doc = Doc::load(doc.replica(), &doc.save()).expect("just saved");
                undo.clear();
            }
            What::Rename => drop(doc.set_replica(ReplicaId::new(self.now))),
            _ => {
                let written = edit(doc, undo, self.now, (*block, what));
                written.expect("the offset is in the chunk");
            }
        }
    }
}

fn edit(
    doc: &mut Doc,
    undo: &mut UndoManager,
    now: u64,
    (block, what): (usize, &What),
) -> Result<(), EditError> {
    let len = doc.list("page").len();
    let at = block * len / 1_000;
    let mut edit = doc.edit_recorded(now, undo);
    let mut page = edit.list("page");
    if let What::Insert(text) = what {
        let mut new = page.insert_map((at + 1).min(len))?;
        new.set("level", 1)?;
        return new.text("text").insert(0, text);
    }
    if len == 0 {
        return Ok(());
    }
    match what {
        What::Remove => return page.delete(at..at + 1),
        What::Move(to) => return page.move_to(at, to * len / 1_000),
        What::Erase => return page.erase(at..at + 1),
        _ => {}
    }
    let mut block = page.map(at)?;
    match what {
        What::Type(text) => block.text("text").insert(0, text),
        What::Grow => block.text("text").insert(0, &"long ".repeat(300)),
        What::Delete => {
            let end = block.text("text").extent().chars;
            block.text("text").delete(end / 2..end)
        }
        What::Mark => {
            let end = block.text("text").extent().chars;
            let mut text = block.text("text");
            text.mark(Unit::Chars, 0..end, "bold", true, Expand::After)
        }
        What::Level(level) => block.set("level", *level),
        What::Count => block.counter("seen").add(1),
        What::Tag(tag) => block.set_at("tags").add(i64::from(*tag)).map(drop),
        What::Nest => block.list("inside").insert_child(0, Kind::Map).map(drop),
        _ => Ok(()),
    }
}

fn exchange([one, other]: &mut [Doc; 2]) {
    sync(one, other);
    sync(other, one);
    assert_eq!(one.canonical(), other.canonical());
}

fn check(doc: &Doc) {
    let saved = doc.save();
    assert!(doc.save() == saved, "a second time");
    let loaded = Doc::load(ReplicaId::new(9), &saved).expect("just saved");
    #[cfg(debug_assertions)]
    loaded.assert_invariants();
    assert_eq!(loaded.canonical(), doc.canonical());
    assert_eq!(loaded.to_value(), doc.to_value());
    assert!(
        loaded.save() == saved,
        "a save without cached encodings gives the same bytes"
    );
}

proptest! {
    #![proptest_config(crate::testing::cases(192))]

    #[test]
    fn snapshot_of_many_small_containers_reflects_every_edit(turns in turns()) {
        let mut page = Page::new();
        for turn in &turns {
            page.take_turn(turn);
        }
        page.docs.iter().for_each(check);
        exchange(&mut page.docs);
        page.docs.iter().for_each(check);
    }
}

/// Clones share the encoding cache at first, but an edit to one must not affect the other.
#[test]
fn clones_have_independent_encoding_caches() {
    let mut docs = Page::new().docs;
    check(&docs[0]);
    docs[1] = docs[0].clone();
    for (doc, text) in docs.iter_mut().zip(["one", "other"]) {
        write(doc, 1, |e| {
            let mut page = e.list("page");
            let mut block = page.map(3).expect("there are twelve");
            block.text("text").insert(0, text).expect("the start");
        });
    }
    docs.iter().for_each(check);
    let shown = docs.map(|doc| doc.list("page").map(3).text_at("text").to_string());
    assert_eq!(shown, ["oneblock 3", "otherblock 3"]);
}

/// A snapshot stores every large text, list and map as separately encoded chunks. A delta uses chunks for only some of
/// them. Both encodings must also include the small containers.
#[test]
fn document_with_small_and_large_containers_round_trips() {
    let mut page = Page::new();
    let doc = &mut page.docs[0];
    write(doc, 1, |e| {
        e.text("a")
            .insert(0, &"text ".repeat(900))
            .expect("the start");
        for number in 0..3_000 {
            e.list("list").push(number).expect("the end");
            e.map("z")
                .set(&number.to_string(), number)
                .expect("a short key");
        }
        e.map("z")
            .text("in it")
            .insert(0, "short")
            .expect("the start");
    });
    for now in 2..9 {
        check(doc);
        let sent = doc.encode_since(&VersionVector::new());
        let mut empty = Doc::new(ReplicaId::new(9));
        empty
            .merge_encoded(&sent)
            .expect("the delta has no dependencies");
        assert_eq!(empty.canonical(), doc.canonical());
        write(doc, now, |e| match now {
            2 => e.text("a").insert(5, "more ").expect("inside"),
            3 => drop(e.list("list").insert_map(7).expect("inside")),
            4 => e.list("list").delete(7..8).expect("inside"),
            5 => e.map("z").set("7", 8).expect("a short key"),
            6 => e.list("list").move_to(3, 9).expect("inside"),
            _ => {
                let mut page = e.list("page");
                page.map(1).expect("there").set("level", 7).expect("short");
            }
        });
    }
}
