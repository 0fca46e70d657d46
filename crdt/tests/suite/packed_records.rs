//! An empty document takes the small maps of its first delta as packed records. Packed and unpacked maps must behave identically.

use crate::testing::test;
use driftwood_crdt::{
    Changes, Delta, Doc, Edit, EditError, ImportError, ItemRef, Kind, MapEdit, MapRef, ReplicaId,
    UndoManager, UndoOptions, Undone, Value, VersionVector, codec,
};
use proptest::prelude::*;

const KEYS: [&str; 7] = ["type", "y", "x", "größe", "stroke", "strokeWidth", "label"];

/// A random step: the replica, the action and three parameters, each reduced modulo its valid range.
type Step = (usize, u8, usize, usize, usize);

fn value(number: usize) -> Value {
    match number % 9 {
        0 => Value::Null,
        1 => true.into(),
        2 => "solid".into(),
        3 => "long ".repeat(9).into(),
        4 => Value::List(vec![1.into(), "né".into()]),
        5 => (-0.0).into(),
        6 => 0.0.into(),
        _ => ((number % 300) as u32).into(),
    }
}

/// Writes the fields of a record, in one of three layouts and two orders.
fn fill(record: &mut MapEdit<'_>, number: usize) -> Result<(), EditError> {
    let mut keys = KEYS[..4 + number % 3].to_vec();
    keys.rotate_left(number / 3 % 2);
    for (at, key) in keys.into_iter().enumerate() {
        record.set(key, value(at + number % 4 * (at % 2)))?;
    }
    Ok(())
}

/// Four records each in a map, a list and a tree. One also has a text, and one has a timestamp for each field.
fn board() -> Result<Doc, EditError> {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut edit = doc.edit(60_000);
    for number in 0..4 {
        fill(&mut edit.map("shapes").map(&format!("s{number}")), number)?;
        fill(&mut edit.list("rows").insert_map(0)?, number + 4)?;
        let node = edit.tree("nodes").create(None, 0)?;
        fill(&mut edit.tree("nodes").data(node), number + 8)?;
    }
    edit.map("shapes").map("s0").text("note").insert(0, "Hi")?;
    drop(edit);
    for key in KEYS {
        doc.edit(60_000).map("shapes").map("s4").set(key, 1)?;
    }
    doc.commit_without_delta();
    Ok(doc)
}

const RECORDS: usize = 13;

/// Reads a map and its descendants in every way that leaves records packed.
fn read(map: MapRef<'_>, out: &mut Vec<String>) {
    let found = KEYS.map(|key| (map.has(key), map.get(key)));
    let all = (map.len(), map.is_empty(), map.keys(), map.entries());
    out.push(format!("{found:?} {all:?}"));
    for (_, item) in map.items() {
        match item {
            ItemRef::Container(node, Kind::Map) => read(node.as_map(), out),
            ItemRef::Container(node, Kind::List) => {
                let list = node.as_list();
                (0..list.len()).for_each(|at| read(list.map(at), out));
            }
            other => out.push(format!("{:?}", other.to_value())),
        }
    }
}

fn reads(doc: &Doc) -> Vec<String> {
    let mut out = Vec::new();
    read(doc.root(), &mut out);
    out
}

/// Merges `bytes` into two empty documents: with packing, and as a decoded delta, which has no records.
fn opened(id: ReplicaId, bytes: &[u8]) -> Option<[Doc; 2]> {
    let [mut packed, mut general] = [id, id].map(Doc::new);
    let delta = Delta::decode(bytes).map_err(ImportError::from);
    let expected = delta.and_then(|delta| Ok(general.merge(&delta)?));
    assert_eq!(packed.merge_encoded(bytes), expected);
    assert_eq!(packed.version(), general.version());
    assert_eq!(general.packed_count(), 0);
    expected.is_ok().then_some([packed, general])
}

fn assert_same([packed, general]: &[Doc; 2], past: &[VersionVector]) {
    assert_eq!(packed.version(), general.version());
    assert_eq!(packed.to_value(), general.to_value());
    assert_eq!(reads(packed), reads(general));
    assert_eq!(packed.live_len(), general.live_len());
    assert_eq!(packed.container_count(), general.container_count());
    assert_eq!(packed.hidden_edits(), general.hidden_edits());
    assert!(packed.canonical() == general.canonical());
    assert!(packed.save() == general.save());
    assert!(packed.encode_whole() == general.encode_whole());
    for since in past {
        assert_eq!(packed.delta_since(since), general.delta_since(since));
        assert!(packed.encode_since(since) == general.encode_since(since));
        assert_eq!(packed.changes_since(since), general.changes_since(since));
    }
    #[cfg(debug_assertions)]
    packed.assert_invariants();
}

/// Two copies of one replica, of which only the first has records.
struct Twice {
    docs: [Doc; 2],
    undo: [UndoManager; 2],
    past: Vec<VersionVector>,
    now: u64,
}

impl Twice {
    fn new(id: u64, board: &[u8]) -> Self {
        let options = UndoOptions {
            group_ms: 0,
            ..UndoOptions::default()
        };
        let docs = opened(ReplicaId::new(id), board).expect("a valid board");
        assert_eq!(docs[0].packed_count(), RECORDS);
        let middle = [(ReplicaId::new(1), 30)].into_iter().collect();
        Self {
            docs,
            undo: [options.clone(), options].map(UndoManager::new),
            past: vec![VersionVector::new(), middle],
            now: 0,
        }
    }

    /// Runs `act` on both copies and compares them.
    fn both<R: PartialEq + std::fmt::Debug>(
        &mut self,
        mut act: impl FnMut(&mut Doc, &mut UndoManager, u64) -> R,
    ) {
        self.now += 25_000;
        let ([packed, general], [undo, other_undo]) = (&mut self.docs, &mut self.undo);
        assert_eq!(
            act(packed, undo, self.now),
            act(general, other_undo, self.now)
        );
        assert_same(&self.docs, &self.past);
        self.past.truncate(3);
        self.past.push(self.docs[0].version().clone());
    }
}

fn change(record: &mut MapEdit<'_>, what: u8, b: usize, c: usize) -> Result<(), EditError> {
    let key = KEYS[b % KEYS.len()];
    match what {
        0..=2 => record.set(key, value(c)),
        3 => record.delete(key).map(drop),
        4 => record.erase(key).map(drop),
        5 => record.text(key).insert(0, "a"),
        6 => record.text("note").insert(0, "b"),
        _ => fill(record, c),
    }
}

fn write(
    doc: &Doc,
    what: u8,
    (a, b, c): (usize, usize, usize),
) -> impl Fn(&mut Edit<'_>) -> Result<(), EditError> + use<> {
    let (name, row) = (format!("s{}", a / 3 % 6), a / 3 % 4);
    let node = doc.tree("nodes").nodes().get(row).copied();
    move |edit| match (a % 3, node, what) {
        (0, _, 8) => edit.list("rows").delete(row..row + 1),
        (0, _, 9) => fill(&mut edit.list("rows").insert_map(row)?, c),
        (0, ..) => change(&mut edit.list("rows").map(row)?, what, b, c),
        (1, Some(node), 8 | 9) => edit.tree("nodes").delete(node).map(drop),
        (1, Some(node), _) => change(&mut edit.tree("nodes").data(node), what, b, c),
        (.., 8) => edit.map("shapes").delete(&name).map(drop),
        (.., 9) => edit.map("shapes").erase(&name).map(drop),
        _ => change(&mut edit.map("shapes").map(&name), what, b, c),
    }
}

fn undone(undone: Option<Undone>) -> Option<(Delta, Changes)> {
    undone.map(|it| (it.delta, it.changes))
}

fn step(world: &mut [Twice], &(who, what, a, b, c): &Step) {
    let theirs = world[a % world.len()].docs[0].clone();
    let twice = &mut world[who % world.len()];
    match what % 22 {
        what @ 0..=9 => twice.both(|doc, undo, now| {
            let write = write(doc, what, (a, b, c));
            let mut edit = doc.edit_recorded(now, undo).watch();
            (write(&mut edit), edit.commit_with_changes())
        }),
        10 | 11 => twice.both(|doc, _, now| {
            let write = write(doc, (c % 10) as u8, (a, b, c / 10));

            doc.edit(now)
                .transact(|edit| write(edit).and(Err::<(), _>(EditError::BadPath)))
        }),
        12..=14 => {
            let news = theirs.encode_since(twice.docs[0].version());
            twice.both(|doc, _, _| doc.merge_encoded(&news));
        }
        15 => twice.both(|doc, _, _| doc.merge(&theirs.whole())),
        16 | 17 => {
            let whole = twice.docs[0].encode_whole();
            twice.docs = opened(twice.docs[0].replica(), &whole).expect("its own state");
            twice.both(|doc, _, _| {
                let loaded = Doc::load(doc.replica(), &doc.save()).expect("its own snapshot");
                assert!(loaded.canonical() == doc.canonical());
            });
        }
        18 | 19 => twice.both(|doc, undo, now| undone(undo.undo(doc, now))),
        20 => twice.both(|doc, undo, now| undone(undo.redo(doc, now))),
        _ => twice.both(|doc, _, now| doc.collect_garbage(now, 0, &[])),
    }
}

proptest! {
    #![proptest_config(crate::testing::cases(64))]

    #[test]
    fn packed_record_behaves_like_unpacked_map(steps in prop::collection::vec(any::<Step>(), 1..40)) {
        let board = board().unwrap().encode_whole();
        let mut world = [1, 2, 3].map(|id| Twice::new(id, &board));
        for one in &steps {
            step(&mut world, one);
        }
    }
}

#[test]
fn only_a_write_unpacks_a_record() {
    let original = board().unwrap();
    let mut doc = Doc::load(ReplicaId::new(2), &original.save()).unwrap();
    assert_eq!(doc.packed_count(), RECORDS);
    assert_same(&[doc.clone(), original.clone()], &[]);
    assert_eq!(reads(&doc), reads(&original));
    assert!(doc.save() == original.save());
    assert_eq!(doc.whole(), original.whole());
    doc.changes_since(&VersionVector::new());
    doc.collect_garbage(u64::MAX, 0, &[]);

    let mut other = original;
    other.edit(70_000).counter("visits").add(1).unwrap();
    doc.merge(&other.whole()).unwrap();
    let mut edit = doc.edit(80_000);
    edit.map("shapes")
        .map("s0")
        .text("note")
        .insert(0, "Oh. ")
        .unwrap();
    drop(edit);
    assert_eq!(doc.packed_count(), RECORDS);

    doc.edit(90_000)
        .map("shapes")
        .map("s1")
        .set("x", 7)
        .unwrap();
    assert_eq!(doc.packed_count(), RECORDS - 1);
    let reopened = Doc::load(ReplicaId::new(3), &doc.save()).unwrap();
    assert_eq!(
        reopened.packed_count(),
        RECORDS,
        "a later write is packed too"
    );
}

#[test]
fn damaged_records_get_the_result_of_the_general_decoder() {
    let mut doc = Doc::load(ReplicaId::new(2), &board().unwrap().save()).unwrap();
    doc.edit(200_000)
        .map("shapes")
        .map("s1")
        .set("x", 7)
        .unwrap();
    let whole = doc.encode_whole();
    let plain = codec::unpacked(&whole).unwrap_or(whole);
    let mut seed = 1_u64;
    let mut below = |limit: usize| {
        seed = seed * 48_271 % 2_147_483_647;
        seed as usize % limit
    };
    let (mut sound, mut refused) = (0, 0);
    for _ in 0..4_000 {
        let mut bytes = plain.clone();
        for _ in 0..=below(2) {
            let (at, other) = (below(bytes.len()), below(bytes.len()));
            match below(8) {
                0 => _ = bytes.remove(at),
                1 => bytes.swap(at, other),
                2 => bytes[at] = below(256) as u8,
                _ => bytes[at] ^= 1 << below(3),
            }
        }
        if let Some(docs) = opened(ReplicaId::new(9), &bytes) {
            assert_same(&docs, &[]);
            sound += usize::from(docs[0].packed_count() > 0);
        } else {
            refused += 1;
        }
    }
    assert!(
        sound > 100 && refused > 100,
        "{sound} sound, {refused} refused"
    );
}
