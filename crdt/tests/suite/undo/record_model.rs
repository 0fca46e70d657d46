//! Compares records with a naive model, while three replicas create, fill, delete, restore and erase them.
//!
//! The schedules' model cannot follow an undo after a merge. This one can, because it knows only which parts a record has.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;

use driftwood_crdt::{Doc, Dot, Edit, Kind, MapEdit, Path};

use super::copies::{Copy, bring};
use crate::testing::test;
use crate::transactions::Random;

const NAMES: [&str; 2] = ["trip", "party"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Record {
    /// A map key, and its generation.
    Named(&'static str, u32),
    Element(Dot),
    Node(Dot),
}

impl Record {
    fn path(self) -> Path {
        match self {
            Self::Named(name, _) => Path::root("map", Kind::Map).key(name, Kind::Map),
            Self::Element(id) => Path::root("list", Kind::List).element(id, Kind::Map),
            Self::Node(id) => Path::root("tree", Kind::Tree).element(id, Kind::Map),
        }
    }

    /// Whether both are the same record, or generations of one key.
    fn shares_place(self, other: Self) -> bool {
        self.path() == other.path()
    }
}

/// A part of a record. The first number is that of the step which wrote it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Part {
    /// The map entry, list element or tree node itself.
    Entry(u32),
    Field(u32),
    Char(u32),
    /// A replica's running total.
    Tally(u32, usize, i128),
}

type Item = (Record, Part);

/// The fields, the sorted characters and the count of a record.
type Content = (BTreeSet<String>, Vec<char>, i128);

/// What a replica knows. A *holder* is the step that wrote or restored an item.
#[derive(Clone, Default)]
struct Known {
    holders: BTreeSet<(Item, u32)>,
    removed: BTreeSet<(Item, u32)>,
    deleted: BTreeSet<Record>,
    erased: BTreeSet<Item>,
}

impl Known {
    fn live(&self) -> impl Iterator<Item = (Item, u32)> + '_ {
        let live = self.holders.difference(&self.removed).copied();
        live.filter(|it| !self.erased.contains(&it.0))
    }

    /// Returns the records with a live entry. Of several at one key, the last one shows.
    fn standing(&self) -> BTreeSet<Record> {
        let entries = self.live().filter(|it| matches!(it.0.1, Part::Entry(_)));
        entries.map(|it| it.0.0).collect()
    }

    fn shown(&self) -> BTreeMap<Path, Record> {
        self.standing().iter().map(|it| (it.path(), *it)).collect()
    }

    fn totals(&self, record: Record) -> BTreeMap<usize, i128> {
        let tally = |((of, part), _)| match part {
            Part::Tally(_, owner, total) if of == record => Some((owner, total)),
            _ => None,
        };
        self.live().filter_map(tally).collect()
    }

    fn content(&self, record: Record) -> Content {
        let parts = self.live().filter(|it| it.0.0 == record);
        let mut content = Content::default();
        for part in parts.map(|it| it.0.1).collect::<BTreeSet<_>>() {
            match part {
                Part::Field(step) => _ = content.0.insert(step.to_string()),
                Part::Char(step) => content.1.push(letter(step)),
                Part::Entry(_) | Part::Tally(..) => {}
            }
        }
        content.2 = self.totals(record).values().sum();
        content
    }

    /// Removes the live holders of the items that `goes` selects, and returns those items.
    fn remove(&mut self, goes: impl Fn(Item) -> bool) -> BTreeSet<Item> {
        let gone: Vec<_> = self.live().filter(|it| goes(it.0)).collect();
        self.removed.extend(&gone);
        gone.into_iter().map(|it| it.0).collect()
    }
}

fn letter(step: u32) -> char {
    char::from_u32(0x100 + step).unwrap()
}

fn shown_in(doc: &Doc) -> BTreeMap<Path, Content> {
    let named = NAMES
        .into_iter()
        .filter(|it| doc.map("map").get(it).is_some());
    let records = (named.map(|it| Record::Named(it, 0)))
        .chain(doc.list("list").ids().into_iter().map(Record::Element))
        .chain(doc.tree("tree").nodes().into_iter().map(Record::Node));
    let content = |path: Path| {
        let map = doc.at(&path).as_map();
        let keys = map.keys().into_iter();
        let fields = keys.filter(|it| it.parse::<u32>().is_ok()).collect();
        let mut chars: Vec<char> = map.text_at("body").to_string().chars().collect();
        chars.sort_unstable();
        let count = map.counter_at("votes").value();
        (path, (fields, chars, count))
    };
    records.map(|it| content(it.path())).collect()
}

fn delete(edit: &mut Edit<'_>, record: Record, elements: &[Dot]) {
    match record {
        Record::Named(name, _) => _ = edit.map("map").delete(name).unwrap(),
        Record::Node(id) => _ = edit.tree("tree").delete(id).unwrap(),
        Record::Element(id) => {
            let at = elements.iter().position(|it| *it == id).unwrap();
            edit.list("list").delete(at..at + 1).unwrap();
        }
    }
}

/// A deletion that can be undone: its record, the items that it removed, and what its replica knew then.
type Deletion = (Record, BTreeSet<Item>, BTreeSet<(Item, u32)>);

struct Peer {
    copy: Copy,
    known: Known,
    deletions: Vec<Deletion>,
}

impl Peer {
    fn create(&mut self, random: &mut Random, step: u32) -> Record {
        let (name, mut edit) = (NAMES[random.below(2)], self.copy.doc.edit(self.copy.now));
        let record = match random.below(4) {
            0 => Record::Element(edit.list("list").insert_child(0, Kind::Map).unwrap()),
            1 => Record::Node(edit.tree("tree").create(None, 0).unwrap()),
            _ => {
                let first = Record::Named(name, 0);
                if let Some(&shown) = self.known.shown().get(&first.path()) {
                    return shown;
                }
                edit.map("map").create(name, Kind::Map).unwrap();
                let deleted = &self.known.deleted;
                let is_deleted = |it: &u32| deleted.contains(&Record::Named(name, *it));
                Record::Named(name, (0..step).rfind(is_deleted).map_or(0, |it| it + 1))
            }
        };
        (self.known.holders).insert(((record, Part::Entry(step)), step));
        record
    }

    fn write(&mut self, record: Record, what: usize, (who, step): (usize, u32)) {
        let mut edit = self.copy.doc.edit(self.copy.now);
        let mut map = MapEdit::from(edit.at(&record.path()));
        let part = match what % 3 {
            0 => map.set(&step.to_string(), 1).map(|()| Part::Field(step)),
            1 => {
                let mut body = map.text("body");
                let at = what % (body.extent().chars + 1);
                (body.insert(at, &letter(step).to_string())).map(|()| Part::Char(step))
            }
            _ => {
                let total = self.known.totals(record).get(&who).map_or(1, |it| it + 1);
                let is_own = |part| matches!(part, Part::Tally(_, owner, _) if owner == who);
                self.known.remove(|it| it.0 == record && is_own(it.1));
                (map.counter("votes").add(1)).map(|()| Part::Tally(step, who, total))
            }
        };
        self.known.holders.insert(((record, part.unwrap()), step));
    }

    fn delete(&mut self, record: Record, erases: bool) {
        let mut doomed = self.known.standing();
        doomed.retain(|it| it.shares_place(record));
        let items = self.known.remove(|it| doomed.contains(&it.0));
        self.known.deleted.extend(doomed);
        if erases {
            self.known.erased.extend(items);
            let mut edit = self.copy.doc.edit(self.copy.now);
            return assert!(edit.erase(&record.path()).unwrap());
        }
        let elements = self.copy.doc.list("list").ids();
        self.copy.edit(|edit| delete(edit, record, &elements));
        (self.deletions).push((record, items, self.known.holders.clone()));
    }

    /// Undoes the last deletion. The model does not predict the undo if the record's place has been filled since, or if some of
    /// its items are erased, so then this replica forgets its deletions.
    fn undo(&mut self, step: u32) {
        let Some((record, items, holders)) = self.deletions.pop() else {
            return;
        };
        let mut new = self.known.holders.difference(&holders);
        let is_refilled =
            new.any(|((of, part), _)| of.shares_place(record) && matches!(part, Part::Entry(_)));
        if is_refilled || !items.is_disjoint(&self.known.erased) {
            self.deletions.clear();
            return self.copy.undo.clear();
        }
        self.copy.undo().expect("the undo has an effect");
        (self.known.holders).extend(items.into_iter().map(|it| (it, step)));
    }

    fn act(&mut self, random: &mut Random, (who, step): (usize, u32)) {
        self.copy.now += 1_000;
        let shown: Vec<Record> = self.known.shown().into_values().collect();
        match (random.below(20), random.pick(&shown)) {
            (0..=4, _) if !self.deletions.is_empty() => self.undo(step),
            (5, _) | (_, None) => {
                let record = self.create(random, step);
                self.write(record, random.below(99), (who, step));
            }
            (6..=9, Some(record)) => self.delete(record, false),
            (10, Some(record)) if !self.known.deleted.iter().any(|it| it.shares_place(record)) => {
                self.delete(record, true);
            }
            (_, Some(record)) => self.write(record, random.below(99), (who, step)),
        }
        self.copy.doc.commit_without_delta();
    }

    fn fail_transaction(&mut self, random: &mut Random, (who, step): (usize, u32)) {
        let (known, deletions) = (self.known.clone(), self.deletions.clone());
        let undo = self.copy.undo.clone();
        self.copy.doc.open_savepoint();
        for offset in 1..4 {
            self.act(random, (who, step + offset));
            self.check();
        }
        self.copy.doc.roll_back().unwrap();
        (self.known, self.deletions, self.copy.undo) = (known, deletions, undo);
    }

    fn hear(&mut self, doc: &Doc, known: &Known) {
        bring(doc, &mut self.copy.doc);
        if self.copy.doc.needs_repair() {
            self.copy.doc.edit(self.copy.now).repair_copies().unwrap();
        }
        self.known.holders.extend(&known.holders);
        self.known.removed.extend(&known.removed);
        self.known.deleted.extend(&known.deleted);
        self.known.erased.extend(&known.erased);
    }

    fn check(&self) {
        let (found, expected) = (shown_in(&self.copy.doc), self.known.shown());
        assert!(found.keys().eq(expected.keys()), "{found:?} {expected:?}");
        for (path, record) in expected {
            let content = self.known.content(record);
            if self.known.erased.iter().any(|it| it.0 == record) {
                // Somebody else has created the same key. Until that arrives, a repair removes the edits that the erasure hides.
                let (fields, chars, _) = &found[&path];
                assert!(matches!(record, Record::Named(..)) && fields.is_subset(&content.0));
                assert!(chars.iter().all(|it| content.1.contains(it)));
            } else {
                assert_eq!(found[&path], content, "{record:?}");
            }
        }
    }
}

fn check_history(seed: u64) {
    let random = &mut Random(seed);
    let mut peers = [1, 2, 3].map(|id| Peer {
        copy: Copy::new(id),
        known: Known::default(),
        deletions: Vec::new(),
    });
    let hear = |peers: &mut [Peer; 3], to: usize, from: usize| {
        let (doc, known) = (peers[from].copy.doc.clone(), peers[from].known.clone());
        peers[to].hear(&doc, &known);
    };
    for step in (0..200).step_by(4).take(10 + random.below(40)) {
        let who = random.below(3);
        let Copy { doc, undo, now } = &mut peers[who].copy;
        match random.below(20) {
            0 => _ = doc.collect_garbage(*now, 0, &undo.gc_roots()),
            1 => {
                *doc = Doc::load(doc.replica(), &doc.save()).unwrap();
                undo.clear();
                peers[who].deletions.clear();
            }
            2 => peers[who].fail_transaction(random, (who, step)),
            3..=8 => hear(&mut peers, who, (who + 1 + random.below(2)) % 3),
            _ => peers[who].act(random, (who, step)),
        }
        peers[who].check();
    }
    for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 1), (0, 2), (1, 0)] {
        hear(&mut peers, to, from);
    }
    for peer in &peers {
        peer.check();
        assert!(peer.copy.doc.canonical() == peers[0].copy.doc.canonical());
    }
}

#[test]
fn records_match_a_naive_model_and_never_show_in_part() {
    let is_full = std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some();
    let cases = match (cfg!(target_arch = "wasm32"), is_full) {
        (true, _) => 50,
        (false, false) => 2_000,
        (false, true) => 100_000,
    };
    let fails = |&seed: &u64| catch_unwind(|| check_history(seed)).is_err();
    let failed: Vec<u64> = (0..cases).filter(fails).take(8).collect();
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}
