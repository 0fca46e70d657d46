//! A journal keeps every version, whichever deltas repeat changes and in whichever order it gets them.

use super::{NAMES, NEEDLE, View, has, view};
use crate::support;
use crate::testing::test;
use driftwood_crdt::{
    Delta, Doc, Edit, EditError, Journal, Kind, MergeError, Path, ReplicaId, VersionVector,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// The replica ID under which every device restores a deleted document.
const RESTORATIONS: ReplicaId = ReplicaId::new(99);

/// A document with its journal, its log, and its state at each version.
#[derive(Clone)]
struct Device {
    doc: Doc,
    journal: Journal,
    /// An earlier state of the journal.
    stored: Journal,
    log: Vec<Delta>,
    past: Vec<Doc>,
}

impl Device {
    fn new(id: u64) -> Self {
        let doc = Doc::new(ReplicaId::new(id));
        Self {
            journal: Journal::new(&doc),
            stored: Journal::new(&doc),
            log: Vec::new(),
            past: Vec::new(),
            doc,
        }
    }

    fn note(&mut self, delta: Delta) -> Delta {
        if !self.journal.version().includes(delta.to()) {
            if self.journal.record(&delta).is_err() {
                self.journal.catch_up(&self.doc).unwrap();
            }
            self.log.push(delta.clone());
            self.past.push(self.doc.clone());
        }
        delta
    }

    fn edit(&mut self, write: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>) -> Delta {
        let mut edit = self.doc.edit(60_000);
        edit.mix_kinds();
        write(&mut edit).unwrap();
        let delta = edit.commit();
        self.note(delta)
    }

    fn append(&mut self, name: &str, text: &str) -> Delta {
        let end = self.doc.text(name).len();
        self.edit(|edit| edit.text(name).insert(end, text))
    }

    fn erase(&mut self, name: &str, kind: Kind) -> Delta {
        self.edit(|edit| edit.erase(&Path::root(name, kind)).map(drop))
    }

    fn merge(&mut self, delta: &Delta) -> Delta {
        self.doc.merge(delta).unwrap();
        self.note(delta.clone())
    }

    /// Merges the changes that `other` has after a version of this device.
    fn download(&mut self, other: &Doc, since: &VersionVector) {
        let mut delta = other.delta_since(since);
        if let Err(MergeError::MissingAnchors { anchors }) = self.doc.merge(&delta) {
            delta = other.delta_with_anchors(since, &anchors);
        }
        self.merge(&delta);
    }

    fn restore(&mut self) -> Delta {
        let from = self.doc.version().clone();
        let to = [(RESTORATIONS, from.get(RESTORATIONS) + 1)];
        self.merge(&Delta::without_content(from, to.into_iter().collect()))
    }

    /// Extends a journal with the log, in a causal order that depends on `seed`.
    fn resume(&self, mut journal: Journal, seed: usize) -> Journal {
        let (mut waiting, mut version) = (self.log.clone(), journal.version().clone());
        let ordered = std::iter::from_fn(|| {
            let mut ready: Vec<_> = (0..waiting.len()).collect();
            ready.retain(|&it| version.includes(waiting[it].from()));
            let next = ready.get(seed / waiting.len().max(1) % ready.len().max(1))?;
            let delta = waiting.remove(*next);
            version.merge(delta.to());
            Some(delta)
        });
        journal.record_all(ordered, &self.doc).unwrap();
        assert_eq!(journal.version(), self.doc.version());
        reloaded(&journal)
    }
}

fn reloaded(journal: &Journal) -> Journal {
    let loaded = Journal::from_bytes(&journal.to_bytes()).unwrap();
    assert_eq!(loaded, *journal);
    loaded
}

fn at(journal: &Journal, doc: &Doc) -> Doc {
    let past = journal.at(doc.version()).unwrap();
    past.assert_invariants();
    assert_eq!(past.version(), doc.version());
    past
}

/// The content of the containers that hold no secrets.
fn public(doc: &Doc) -> View {
    View {
        value: driftwood_crdt::Value::Null,
        ..view(doc)
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Erasing {
    Nothing,
    Secrets,
    Anything,
}

type Row = (u8, u8, usize, usize, usize);

/// Three devices edit, restore, erase and exchange overlapping deltas, and then sync.
fn play(rows: &[Row], erasing: Erasing) -> [Device; 3] {
    let mut devices = [1, 2, 3].map(Device::new);
    for &(kind, what, who, a, b) in rows {
        let (other, device) = (devices[a % 3].doc.clone(), &mut devices[who % 3]);
        match kind {
            0..=5 => {
                let delta = support::edit(&mut device.doc, |it| it.edit(1), what, a, b, who / 3);
                let delta = delta.unwrap_or_else(|_| device.doc.edit(1).commit());
                device.note(delta);
            }
            6..=8 => {
                let since = device.past.iter().rev().nth(b % 6).map(Doc::version);
                device.download(&other, &since.cloned().unwrap_or_default());
            }
            9 if device.doc.clone().merge(&other.whole()).is_ok() => {
                device.merge(&other.whole());
            }
            10 => drop(device.restore()),
            11 => device.stored = device.journal.clone(),
            12 => drop(device.append("diary", NEEDLE)),
            13 => drop(device.edit(|it| it.map("vault").map("pin").set(NAMES[b % 3], NEEDLE))),
            14 | 15 if erasing == Erasing::Anything => {
                device.erase(NAMES[a % 3], Kind::ALL[b % 6]);
            }
            14 if erasing == Erasing::Secrets => drop(device.erase("diary", Kind::Text)),
            15 if erasing == Erasing::Secrets => {
                device.edit(|it| it.map("vault").erase("pin").map(drop));
            }
            _ => {}
        }
    }
    for index in 0..5 {
        let (other, device) = (
            devices[index % 3].doc.clone(),
            &mut devices[(index + 1) % 3],
        );
        device.download(&other, &device.doc.version().clone());
        if index == 1 && erasing == Erasing::Secrets {
            device.append("diary", NEEDLE);
            device.edit(|it| it.map("vault").map("pin").set("a", NEEDLE));
            device.erase("diary", Kind::Text);
            device.edit(|it| it.map("vault").erase("pin").map(drop));
        }
    }
    devices
}

fn rows() -> impl Strategy<Value = Vec<Row>> {
    let row = (0u8..16, any::<u8>(), 0usize..60, 0usize..60, 0usize..60);
    prop::collection::vec(row, 1..50)
}

fn check(rows: &[Row], seed: usize, erasing: Erasing) {
    let devices = play(rows, erasing);
    let (device, other) = (&devices[seed % 3], &devices[(seed + 1) % 3]);
    let new = Journal::new(&Doc::new(ReplicaId::new(0)));
    let resumed = device.resume(new, seed);
    assert_eq!(device.resume(resumed.clone(), seed / 7), resumed);
    let mut merged = device.journal.clone();
    merged.merge(&other.journal, &device.doc).unwrap();
    let own = [
        reloaded(&device.journal),
        resumed,
        device.resume(device.stored.clone(), seed),
        reloaded(&merged),
    ];
    for journal in &own {
        assert!(at(journal, &device.doc).canonical() == device.doc.canonical());
        for doc in &device.past {
            let past = at(journal, doc);
            match erasing {
                Erasing::Nothing => assert_eq!(view(&past), view(doc)),
                Erasing::Secrets => assert_eq!(public(&past), public(doc)),
                Erasing::Anything => {}
            }
        }
        if erasing == Erasing::Secrets {
            assert!(!has(&journal.to_bytes(), NEEDLE));
        }
    }
    for doc in &other.past {
        let past = at(&merged, doc);
        match erasing {
            Erasing::Nothing => assert_eq!(view(&past), view(doc)),
            Erasing::Secrets => assert!(!has(&past.whole().canonical(), NEEDLE)),
            Erasing::Anything => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..crate::testing::cases(40) })]

    #[test]
    fn versions_survive_restorations_and_merged_copies(rows in rows(), seed in 0usize..1 << 30) {
        check(&rows, seed, Erasing::Nothing);
    }

    #[test]
    fn versions_lose_only_the_erased_content(rows in rows(), seed in 0usize..1 << 30) {
        check(&rows, seed, Erasing::Secrets);
    }

    #[test]
    fn versions_load_after_any_erasure(rows in rows(), seed in 0usize..1 << 30) {
        check(&rows, seed, Erasing::Anything);
    }
}

fn text_at(journal: &Journal, doc: &Doc, name: &str) -> String {
    at(journal, doc).text(name).to_string()
}

#[test]
fn concurrent_restorations_with_one_dot_both_keep_their_versions() {
    let [mut ann, mut ben] = [1, 2].map(Device::new);
    let mut journal = ann.journal.clone();
    let log = [
        ben.append("a", "ben"),
        ben.restore(),
        ann.append("a", "ann"),
        ann.restore(),
    ];
    let restored = ann.doc.clone();
    ann.merge(&log[0]);
    journal.record_all(log.into_iter(), &ann.doc).unwrap();
    assert_eq!(text_at(&reloaded(&journal), &restored, "a"), "ann");
    assert_eq!(text_at(&journal, &ben.doc, "a"), "ben");
    assert_eq!(journal.versions().count(), 4);
}

#[test]
fn a_delta_that_repeats_erased_content_keeps_its_version_without_it() {
    let [mut ann, mut ben] = [1, 2].map(Device::new);
    ben.merge(&ann.edit(|it| it.map("vault").set("pin", NEEDLE)));
    ben.append("a", "ben");
    ann.edit(|it| it.map("vault").set("pin", "later"));
    ann.edit(|it| it.map("vault").erase("pin").map(drop));
    ann.append("a", "ann");
    ann.merge(&ben.doc.whole());
    assert_eq!(text_at(&ann.journal, &ben.doc, "a"), "ben");
    assert!(!has(&ann.journal.to_bytes(), NEEDLE) && !has(&ann.journal.to_bytes(), "pin"));
}

#[test]
fn an_earlier_value_that_arrives_after_the_erasure_of_its_key_is_not_recorded() {
    let [mut ann, mut ben] = [1, 2].map(Device::new);
    ben.append("a", "ben");
    ben.edit(|it| it.map("vault").map("pin").set("digits", NEEDLE));
    let early = ben.doc.clone();
    ben.edit(|it| it.map("vault").set("pin", "later"));
    ann.merge(&ben.doc.whole());
    ann.edit(|it| it.map("vault").erase("pin").map(drop));
    ann.journal.merge(&ben.journal, &ann.doc).unwrap();
    assert_eq!(text_at(&ann.journal, &early, "a"), "ben");
    for word in [NEEDLE, "later", "digits"] {
        assert!(!has(&ann.journal.to_bytes(), word), "{word}");
    }
}

#[test]
fn edits_of_an_erased_text_keep_their_versions() {
    let [mut ann, mut ben] = [1, 2].map(Device::new);
    ann.doc.keep_tombstones(true);
    ann.merge(&ben.append("diary", NEEDLE));
    ann.erase("diary", Kind::Text);
    let stored = ann.journal.clone();
    ann.merge(&ben.append("diary", "one"));
    let first = ann.doc.clone();
    ann.merge(&ben.append("diary", " two"));
    for journal in [ann.resume(stored, 0), reloaded(&ann.journal)] {
        assert_eq!(text_at(&journal, &first, "diary"), "one");
        assert_eq!(text_at(&journal, &ann.doc, "diary"), "one two");
        assert!(!has(&journal.to_bytes(), NEEDLE));
    }
}

#[test]
fn a_delta_next_to_a_tombstone_from_before_the_journal_keeps_its_version() {
    let [mut ann, mut ben] = [1, 2].map(Device::new);
    ann.merge(&ben.append("a", "old"));
    ann.edit(|it| it.text("a").delete(0..3));
    let mut collected = ann.doc.clone();
    assert_eq!(collected.collect_garbage(120_000, 0, &[]), 3);
    ann.journal = Journal::new(&collected);
    ann.merge(&ben.append("a", "new"));
    let first = ann.doc.clone();
    ann.merge(&ben.append("a", "er"));
    assert_eq!(text_at(&reloaded(&ann.journal), &first, "a"), "new");
    ann.journal.compact(first.version()).unwrap();
    assert_eq!(text_at(&reloaded(&ann.journal), &ann.doc, "a"), "newer");
}

#[test]
fn whole_copies_add_only_their_differences() {
    let [mut ann, mut ben] = [1, 2].map(Device::new);
    let noise = (0..4_000u32).map(|it| char::from(b'!' + (it * it % 8_191 % 90) as u8));
    ben.append("a", &noise.collect::<String>());
    ann.merge(&ben.doc.whole());
    let (before, mut copies) = (ann.journal.len_bytes(), Vec::new());
    for round in 0..20 {
        ben.edit(|it| it.text("a").replace(round..round + 1, " "));
        ann.append("b", "x");
        ann.merge(&ben.doc.whole());
        copies.push(ben.doc.clone());
    }
    assert!(ann.journal.len_bytes() < before + 20 * 150);
    for copy in &copies {
        assert_eq!(text_at(&ann.journal, copy, "a"), copy.text("a").to_string());
    }
    assert_eq!(ann.resume(ann.journal.clone(), 0), ann.journal);
}

#[test]
fn a_merged_journal_brings_its_versions_and_names_also_from_before_the_base() {
    let [mut disk, mut memory] = [1, 2].map(Device::new);
    disk.append("a", "disk");
    disk.journal = Journal::new(&disk.doc);
    for (device, label) in [(&mut disk, "stored"), (&mut memory, "draft")] {
        device.append("b", label);
        device.journal.name(label, 0).unwrap();
    }
    memory.append("b", " two");
    disk.merge(&memory.doc.whole());
    disk.journal.merge(&memory.journal, &disk.doc).unwrap();
    let journal = reloaded(&disk.journal);
    let names = journal.names().iter();
    let texts = names.map(|it| journal.at(&it.version).unwrap().text("b").to_string());
    assert_eq!(texts.collect::<Vec<_>>(), ["stored", "draft"]);
}

#[test]
fn forgotten_versions_do_not_return_from_the_log() {
    let mut ann = Device::new(1);
    for word in ["one", "two", "three"] {
        ann.append("a", word);
    }
    ann.journal.compact(ann.past[1].version()).unwrap();
    let journal = ann.resume(ann.journal.clone(), 0);
    assert_eq!(journal, ann.journal);
    for forgotten in [&VersionVector::new(), ann.past[0].version()] {
        assert!(journal.at(forgotten).is_err());
    }
}
