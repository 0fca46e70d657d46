//! A failed transaction leaves no trace: the replica then behaves like a twin that never ran it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use driftwood_crdt::{
    ChangeKind, Changes, Delta, Doc, Dot, Edit, EditError, Expand, Item, Kind, Path,
};
use driftwood_crdt::{CounterEdit, ListEdit, MapEdit, MergeError, SetEdit, TextEdit, TreeEdit};
use driftwood_crdt::{ReplicaId, UndoManager, UndoOptions, Undone, Unit, Value, VersionVector};

use crate::testing::test;

const NAMES: [&str; 3] = ["a", "b", "c"];
const WORDS: [&str; 5] = [
    "x",
    "né",
    "🌊!",
    "drift",
    "a line that is longer than a span\n",
];

/// The `SplitMix64` generator.
#[derive(Clone)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ z >> 31) % bound.max(1) as u64) as usize
    }

    pub(crate) fn pick<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        all.get(self.below(all.len())).copied()
    }
}

/// A write. Its offsets are taken modulo the lengths at its time.
#[derive(Clone, Debug)]
struct Write {
    path: Path,
    nodes: [Option<Dot>; 2],
    numbers: [usize; 4],
}

impl Write {
    /// Chooses a write below one of the roots of these kinds.
    fn new(doc: &Doc, kinds: &[Kind], random: &mut Random) -> Self {
        let mut kind = random.pick(kinds).unwrap();
        let mut path = Path::root(&format!("{kind:?}"), kind);
        let node = |path: &Path, random: &mut Random| random.pick(&doc.at(path).as_tree().nodes());
        while random.below(5) < 3 {
            path = match kind {
                Kind::Map => {
                    let name = random.below(NAMES.len());
                    kind = match doc.at(&path).as_map().get(NAMES[name]) {
                        Some(Item::Container(kind)) => kind,
                        _ => random.pick(&Kind::ALL).unwrap(),
                    };
                    path.key(NAMES[name], kind)
                }
                Kind::List => {
                    let list = doc.at(&path).as_list();
                    let index = random.below(list.len());
                    let Some(Item::Container(inner)) = list.get(index) else {
                        break;
                    };
                    kind = inner;
                    path.element(list.id(index).unwrap(), kind)
                }
                Kind::Tree => {
                    let Some(node) = node(&path, random) else {
                        break;
                    };
                    kind = Kind::Map;
                    path.element(node, kind)
                }
                _ => break,
            };
        }
        let nodes = [(); 2].map(|()| (kind == Kind::Tree).then(|| node(&path, random))?);
        let numbers = [(); 4].map(|()| random.below(1_000));
        Self {
            path,
            nodes,
            numbers,
        }
    }

    fn apply(&self, edit: &mut Edit<'_>) -> Result<(), EditError> {
        let [what, a, b, c] = self.numbers;
        if what < 15 {
            return edit.erase(&self.path).map(drop);
        }
        let (node, name, word) = (edit.at(&self.path), NAMES[a % 3], WORDS[c % 5]);
        let range = |len: usize, most: usize| a % (len + 1)..len.min(a % (len + 1) + 1 + b % most);
        match self.path.kind() {
            Kind::Map => match (what % 20, MapEdit::from(node)) {
                (0, mut map) => map.erase(name).map(drop),
                (1..=6, mut map) => map.delete(name).map(drop),
                (7..=9, mut map) => map.create(name, Kind::ALL[b % 6]),
                (_, mut map) => map.set(name, WORDS[b % 5]),
            },
            Kind::List => {
                let mut list = ListEdit::from(node);
                let (len, at) = (list.len(), a % (list.len() + 1));
                match what % 20 {
                    0 => list.erase(range(len, 3)),
                    1..=4 => list.delete(range(len, 3)),
                    5..=8 => list.move_to(a % len.max(1), b % len.max(1)),
                    9..=13 => list.insert_child(at, Kind::ALL[b % 6]).map(drop),
                    14 => (0..20).try_for_each(|number| list.insert(at, number)),
                    _ => list.insert(at, word),
                }
            }
            Kind::Text => {
                let mut text = TextEdit::from(node);
                let len = text.extent().chars;
                let expand = [Expand::None, Expand::After, Expand::Both][c % 3];
                match what % 20 {
                    0 => text.erase(range(len, 4)),
                    1..=3 => text.delete(range(len, 2)),
                    4 => text.delete(range(len, 80)),
                    5 | 6 => text.replace(range(len, 9), word),
                    7..=9 => text.mark(Unit::Chars, range(len, 9), name, word, expand),
                    10 => text.unmark(Unit::Chars, range(len, 30), name),
                    11 => text.embed(Unit::Chars, a % (len + 1), word),
                    12..=14 => text.insert(len, word),
                    _ => text.insert(a % (len + 1), word),
                }
            }
            Kind::Set => match (what % 10, SetEdit::from(node)) {
                (0, mut set) => set.erase(&word.into()).map(drop),
                (1..=4, mut set) => set.delete(&word.into()).map(drop),
                (_, mut set) => set.add(word),
            },
            Kind::Counter => CounterEdit::from(node).add([-2, 0, 1, 5][a % 4]),
            Kind::Tree => {
                let under = self.nodes[1].filter(|_| b % 3 > 0);
                match (what % 20, self.nodes[0], TreeEdit::from(node)) {
                    (0, Some(node), mut tree) => tree.erase(node).map(drop),
                    (1..=4, Some(node), mut tree) => tree.delete(node).map(drop),
                    (5..=10, Some(node), mut tree) => tree.move_to(node, under, c % 2),
                    (_, _, mut tree) => tree.create(under, 0).map(drop),
                }
            }
        }
    }
}

/// A part of one edit.
#[derive(Clone, Debug)]
enum Part {
    Write(Write),
    Transaction { parts: Vec<Part>, fails: bool },
}

/// Applies the parts. Without `runs_failing`, it skips the transactions that fail and opens no other.
fn apply_parts(edit: &mut Edit<'_>, parts: &[Part], runs_failing: bool) {
    for part in parts {
        match part {
            Part::Write(write) => _ = write.apply(edit),
            Part::Transaction { parts, fails } if runs_failing => {
                let result = edit.transact(|edit| {
                    apply_parts(edit, parts, true);
                    (!fails).then_some(()).ok_or(())
                });
                assert_eq!(result.is_err(), *fails);
            }
            Part::Transaction { fails: true, .. } => {}
            Part::Transaction { parts, .. } => apply_parts(edit, parts, false),
        }
    }
}

/// The events and the encoded delta of a change.
type Outcome = (Vec<(Path, ChangeKind)>, Vec<u8>);

/// Sorts events and joins adjacent insertions, because their order and their pieces depend on the layout in memory.
fn normalized(changes: &Changes) -> Vec<(Path, ChangeKind)> {
    let mut events: Vec<_> = changes.iter().map(|(at, it)| (at, it.clone())).collect();
    events.sort_by(|a, b| a.0.cmp(&b.0));
    for (_, event) in &mut events {
        if let ChangeKind::Text(patches) = event {
            // How reformatted ranges are merged depends on the nesting of transactions.
            patches.retain(|patch| !patch.is_of_marks());
        }
        match event {
            ChangeKind::Text(patches) => patches.dedup_by(|next, last| {
                let (len, at) = (
                    last.inserted.chars().count(),
                    next.at.chars.wrapping_sub(last.at.chars),
                );
                let joins = at == len || at < len && next.deleted.chars == 0;
                if joins {
                    let byte = last.inserted.chars().take(at).map(char::len_utf8).sum();
                    last.deleted += next.deleted;
                    last.inserted.insert_str(byte, &next.inserted);
                }
                joins
            }),
            ChangeKind::List(patches) => patches.dedup_by(|next, last| {
                let joins = next.at == last.at + last.inserted;
                if joins {
                    last.deleted += next.deleted;
                    last.inserted += next.inserted;
                }
                joins
            }),
            _ => {}
        }
    }
    events
}

#[derive(Clone)]
struct Replica {
    doc: Doc,
    undo: UndoManager,
    now_ms: u64,
    /// The kinds of the roots that this case edits. With few of them, its writes meet more often.
    kinds: Vec<Kind>,
    compares_events: bool,
    keeps_tombstones: bool,
}

impl Replica {
    fn new(id: u64, kinds: &[Kind]) -> Self {
        Self {
            doc: Doc::new(ReplicaId::new(id)),
            undo: UndoManager::new(UndoOptions {
                depth: 6,
                ..UndoOptions::default()
            }),
            now_ms: 1_700_000_000_000,
            kinds: kinds.to_vec(),
            compares_events: false,
            keeps_tombstones: false,
        }
    }

    fn parts(&self, random: &mut Random, depth: usize) -> Vec<Part> {
        let parts = (0..=random.below(5)).map(|_| {
            if depth > 0 && random.below(3) == 0 {
                let (parts, fails) = (self.parts(random, depth - 1), random.below(3) > 0);
                return Part::Transaction { parts, fails };
            }
            Part::Write(Write::new(&self.doc, &self.kinds, random))
        });
        parts.collect()
    }

    /// Makes one edit, and returns its events and its delta if it has asked for them.
    fn edit(&mut self, parts: &[Part], mode: usize, runs_failing: bool) -> Outcome {
        self.now_ms += [1, 1, 700, 70_000][mode % 4];
        let mut edit = match mode / 4 % 3 {
            0 => self.doc.edit(self.now_ms),
            _ => self.doc.edit_recorded(self.now_ms, &mut self.undo),
        };
        if (mode / 12).is_multiple_of(2) {
            edit = edit.watch();
        }
        apply_parts(&mut edit, parts, runs_failing);
        let (changes, mut bytes) = (edit.into_changes(), Vec::new());
        if !(mode / 24).is_multiple_of(3) {
            self.doc.commit_into(&mut bytes);
        }
        self.outcome(&changes, bytes)
    }

    /// Makes a random edit, undo or redo, and returns its events and its delta.
    fn act(&mut self, random: &mut Random) -> Outcome {
        let undone = match random.below(12) {
            0 | 1 => self.undo.undo(&mut self.doc, self.now_ms),
            2 => self.undo.redo(&mut self.doc, self.now_ms),
            _ => {
                let mut parts = self.parts(random, 0);
                parts.truncate(1 + random.below(2) * 4);
                return self.edit(&parts, random.below(72), false);
            }
        };
        self.outcome_of(undone).unwrap_or_default()
    }

    fn outcome(&self, changes: &Changes, bytes: Vec<u8>) -> Outcome {
        let events = self.compares_events.then(|| normalized(changes));
        (events.unwrap_or_default(), bytes)
    }

    fn outcome_of(&self, undone: Option<Undone>) -> Option<Outcome> {
        undone.map(|it| self.outcome(&it.changes, it.delta.encode()))
    }

    fn undo_last(&mut self) -> Option<Outcome> {
        let undone = self.undo.undo(&mut self.doc, self.now_ms);
        self.outcome_of(undone)
    }

    fn pull(&mut self, other: &Self) -> Outcome {
        let delta = other.doc.delta_since(self.doc.version());
        let mut merged = self.doc.merge(&delta);
        if let Err(MergeError::MissingAnchors { anchors }) = &merged {
            let delta = other.doc.delta_with_anchors(self.doc.version(), anchors);
            merged = self.doc.merge(&delta);
        }
        self.outcome(&merged.unwrap(), Vec::new())
    }

    /// Acts inside a savepoint, and ends it.
    fn run_savepoint(&mut self, peer: &Self, random: &mut Random, depth: usize, fails: bool) {
        let now_ms = self.now_ms;
        self.doc.open_savepoint();
        self.undo.open_savepoint(&self.doc);
        for _ in 0..=random.below(4) {
            match random.below(14) {
                0 | 1 if depth > 0 => {
                    let (before, fails) = (self.doc.canonical(), random.below(2) == 0);
                    self.run_savepoint(peer, random, depth - 1, fails);
                    assert!(
                        !fails || self.doc.canonical() == before,
                        "a nested rollback"
                    );
                }
                2 => _ = self.pull(peer),
                3 => _ = self.doc.save(),
                4 => {
                    _ = self
                        .doc
                        .seed("seed", |it| it.text("Text").insert(0, "seed"));
                }
                _ => _ = self.act(random),
            }
        }
        if fails {
            self.doc.roll_back().unwrap();
            self.undo.roll_back();
            self.now_ms = now_ms;
        } else {
            assert!(self.doc.release_savepoint());
            self.undo.release_savepoint();
        }
    }

    fn assert_same(&mut self, twin: &mut Self, since: &VersionVector) {
        #[cfg(debug_assertions)]
        self.doc.assert_invariants();
        let (doc, other) = (&self.doc, &twin.doc);
        assert_eq!(doc.to_value(), other.to_value());
        assert_eq!(doc.version(), other.version());
        assert!(doc.canonical() == other.canonical(), "the canonical form");
        let [differences, expected] = [doc, other].map(|it| {
            // The pieces in which inserted text is listed depend on its layout in memory.
            let mut all = it.changes_since(since);
            all.containers.retain(|(path, _)| path.kind() != Kind::Text);
            all
        });
        // Both list tombstones. When a replica drops those of an erased container is its own affair.
        if self.keeps_tombstones {
            assert_eq!(doc.delta_since(since), other.delta_since(since));
            assert_eq!(differences, expected);
        }
        assert_eq!(doc.needs_repair(), other.needs_repair());
        let [hidden, expected] = [doc, other].map(|it| {
            let mut all = it.hidden_edits();
            all.sort_by_key(|edit| format!("{edit:?}"));
            all
        });
        assert_eq!(hidden, expected);
        let loaded = Doc::load(doc.replica(), &doc.save()).unwrap();
        assert!(loaded.canonical() == other.canonical(), "the snapshot");
    }
}

/// Builds a history with concurrent edits, and then runs `failures` failed transactions, each followed by further edits.
fn check_history(seed: u64, failures: usize) {
    let random = &mut Random(seed);
    let kinds: Vec<Kind> = (0..=random.below(3))
        .map(|_| random.pick(&Kind::ALL).unwrap())
        .collect();
    let (mut here, mut peer) = (
        Replica::new(2, &kinds),
        Replica::new(1 + seed % 2 * 2, &kinds),
    );
    here.keeps_tombstones = !seed.is_multiple_of(3);
    here.doc.keep_tombstones(here.keeps_tombstones);
    // Before a document's first deletion marker, even a rolled back one, events include the containers that come and go within one edit.
    here.compares_events = !seed.is_multiple_of(5);
    if here.compares_events {
        let mut edit = here.doc.edit(here.now_ms);
        edit.map("first").create("deleted", Kind::Map).unwrap();
        edit.map("first").delete("deleted").unwrap();
    }
    for _ in 0..random.below(16) {
        match random.below(8) {
            0 => _ = here.pull(&peer),
            1 => _ = peer.pull(&here),
            2..=4 => _ = peer.act(random),
            _ => _ = here.act(random),
        }
    }
    let mut twin = here.clone();
    for _ in 0..failures {
        let since = peer.doc.version().clone();
        if random.below(2) == 0 {
            here.run_savepoint(&peer, random, 2, true);
        } else {
            let mut parts = here.parts(random, 2);
            let failing = Part::Transaction {
                parts: here.parts(random, 2),
                fails: true,
            };
            parts.insert(random.below(parts.len() + 1), failing);
            let mode = random.below(72);
            assert_eq!(
                here.edit(&parts, mode, true),
                twin.edit(&parts, mode, false)
            );
        }
        here.assert_same(&mut twin, &since);
        for _ in 0..2 {
            let mut same = random.clone();
            assert_eq!(here.act(random), twin.act(&mut same), "the next change");
        }
        match random.below(4) {
            0 => assert_eq!(here.pull(&peer), twin.pull(&peer)),
            1 => _ = peer.pull(&here),
            _ => _ = peer.act(random),
        }
    }
    loop {
        let [undone, expected] = [&mut here, &mut twin].map(Replica::undo_last);
        assert_eq!(undone, expected, "the undo stack");
        if undone.is_none() {
            break;
        }
    }
    peer.pull(&here);
    here.pull(&peer);
    assert!(here.doc.canonical() == peer.doc.canonical(), "convergence");
}

#[test]
fn a_replica_behaves_as_if_its_failed_transactions_had_never_run() {
    const FAILURES_PER_HISTORY: usize = 5;
    let is_full = std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some();
    let cases = match (cfg!(target_arch = "wasm32"), is_full) {
        (true, _) => 100,
        (false, false) => 3_000,
        (false, true) => 100_000,
    };
    let seeds = 0..(cases / FAILURES_PER_HISTORY) as u64;
    let fails = |&seed: &u64| catch_unwind(|| check_history(seed, FAILURES_PER_HISTORY)).is_err();
    let failed: Vec<u64> = seeds.filter(fails).take(8).collect();
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

fn filled(records: usize) -> (Doc, Delta) {
    let mut doc = Doc::new(ReplicaId::new(1));
    let fill = |edit: &mut Edit<'_>| {
        (0..records).try_for_each(|at| {
            edit.map("map").map(&at.to_string()).set("title", "Milk")?;
            edit.list("list").insert_map(at)?.set("title", "Milk")?;
            edit.text("text").insert(at / 2, "x")
        })
    };
    let ((), delta) = doc.transact(1, fill).unwrap();
    (doc, delta)
}

fn scramble(edit: &mut Edit<'_>) -> Result<(), EditError> {
    edit.map("map").delete("1")?;
    edit.list("list").delete(1..3)?;
    edit.list("list").push(Value::Null)?;
    edit.text("text").replace(1..3, "y")
}

#[test]
fn a_failed_transaction_frees_its_containers_and_leaves_the_clock_alone() {
    let (mut doc, _) = filled(5);
    let mut twin = doc.clone();
    let failed = doc.transact(9, |edit| {
        scramble(edit)?;
        edit.map("new").list("inner").push(1)?;
        edit.list("list").insert(99, 1)
    });
    assert!(matches!(failed, Err(EditError::OutOfBounds { .. })));
    assert_eq!(doc.container_count(), twin.container_count());
    let write = |edit: &mut Edit<'_>| edit.map("map").set("k", 1);
    assert_eq!(doc.transact(2, write), twin.transact(2, write));
}

#[cfg(not(target_arch = "wasm32"))]
#[test]
fn a_panic_rolls_the_transaction_back() {
    let (mut doc, _) = filled(5);
    let before = doc.canonical();
    let write = |edit: &mut Edit<'_>| -> Result<(), EditError> {
        scramble(edit)?;
        panic!("the app has a bug");
    };
    assert!(catch_unwind(AssertUnwindSafe(|| doc.transact(2, write))).is_err());
    assert!(doc.canonical() == before && !doc.has_uncommitted());
}

#[test]
fn a_failed_transaction_evicts_no_earlier_deletion() {
    let (mut doc, first) = filled(5_000);
    doc.transact(2, scramble).unwrap();
    let (delta, differences) = (doc.delta_since(first.to()), doc.changes_since(first.to()));
    doc.open_savepoint();
    for at in (2..5_000).rev() {
        let mut edit = doc.edit(3);
        edit.map("map").delete(&at.to_string()).unwrap();
        let _held = edit.commit_encoded();
    }
    doc.roll_back().unwrap();
    assert_eq!(doc.delta_since(first.to()), delta);
    assert_eq!(doc.changes_since(first.to()), differences);
}

#[test]
fn edits_inside_savepoints_can_share_one_timestamp() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let mut values = 0..;
    let mut write = |doc: &mut Doc, now_ms| {
        doc.share_timestamp();
        doc.edit(now_ms)
            .map("m")
            .set("k", values.next().unwrap())
            .unwrap();
        let stamp = doc.map("m").conflicts("k")[0].stamp;
        (stamp.millis(), stamp.counter())
    };
    // The first transaction starts a new millisecond, and the second finds the clock behind.
    for (now_ms, counter) in [(50, 0), (40, 3)] {
        doc.open_savepoint();
        assert_eq!(write(&mut doc, now_ms), (50, counter));
        doc.open_savepoint();
        assert_eq!(write(&mut doc, now_ms), (50, counter));
        doc.roll_back().unwrap();
        assert_eq!(write(&mut doc, now_ms), (50, counter));
        doc.release_savepoint();
        assert_eq!(write(&mut doc, now_ms), (50, counter + 1));
        assert_eq!(write(&mut doc, now_ms), (50, counter + 2));
    }
}
