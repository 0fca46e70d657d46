//! Undo and revert bring characters and counter tallies back once, under their own IDs.

use std::collections::{BTreeMap, BTreeSet};

use super::copies::{Copy, exchange};
use crate::testing::test;
use driftwood_crdt::{
    Cursor, Delta, Difference, Doc, Dot, Edit, Expand, Journal, Kind, MergeError,
};
use driftwood_crdt::{Path, ReplicaId, Side, Unit, VersionVector};
use proptest::prelude::*;

/// Two replicas that share what `write` has written.
fn sharing(write: impl FnOnce(&mut Edit<'_>)) -> (Copy, Copy) {
    let (mut a, mut b) = (Copy::new(1), Copy::new(2));
    a.edit(write);
    exchange(&mut a, &mut b);
    (a, b)
}

fn with_text(text: &str) -> (Copy, Copy) {
    sharing(|e| e.text("t").insert(0, text).unwrap())
}

fn delete(copy: &mut Copy, range: std::ops::Range<usize>) {
    copy.edit(|e| e.text("t").delete(range).unwrap());
}

fn with_card() -> (Copy, Copy) {
    sharing(|e| {
        e.map("m").map("a").counter("n").add(5).unwrap();
        e.map("m").map("a").text("t").insert(0, "Ferry").unwrap();
    })
}

fn delete_card(copy: &mut Copy) {
    copy.edit(|e| assert!(e.map("m").delete("a").unwrap()));
}

fn add(copy: &mut Copy, by: i64) {
    copy.edit(|e| e.map("m").map("a").counter("n").add(by).unwrap());
}

fn card(doc: &Doc) -> (i128, String) {
    let card = Path::root("m", Kind::Map).key("a", Kind::Map);
    let points = doc.at(&card.key("n", Kind::Counter)).as_counter().value();
    let text = doc.at(&card.key("t", Kind::Text)).as_text().to_string();
    (points, text)
}

fn reloaded(doc: &Doc) -> [Doc; 2] {
    let mut imported = Doc::new(ReplicaId::new(9));
    imported
        .merge_encoded(&doc.encode_since(&VersionVector::new()))
        .unwrap();
    [Doc::load(ReplicaId::new(9), &doc.save()).unwrap(), imported]
}

#[test]
fn concurrent_undos_bring_a_record_back_once() {
    let (mut a, mut b) = with_card();
    for copy in [&mut a, &mut b] {
        delete_card(copy);
        copy.undo().unwrap();
    }
    exchange(&mut a, &mut b);
    for doc in reloaded(&b.doc).iter().chain([&a.doc]) {
        assert_eq!(card(doc), (5, "Ferry".to_owned()));
    }
    a.redo().unwrap();
    a.undo().unwrap();
    add(&mut a, 1);
    add(&mut b, 10);
    exchange(&mut a, &mut b);
    assert_eq!(card(&b.doc), (16, "Ferry".to_owned()));
}

#[test]
fn concurrent_reverts_bring_a_record_back_once() {
    let (mut a, mut b) = with_card();
    let before = a.doc.clone();
    delete_card(&mut a);
    exchange(&mut a, &mut b);
    for copy in [&mut a, &mut b] {
        copy.edit(|e| e.restore(&before).unwrap());
    }
    exchange(&mut a, &mut b);
    assert_eq!(card(&b.doc), (5, "Ferry".to_owned()));
}

#[test]
fn addition_counts_once_beside_an_undone_deletion() {
    let (mut a, mut b) = with_card();
    delete_card(&mut b);
    b.undo().unwrap();
    add(&mut a, 1);
    exchange(&mut a, &mut b);
    assert_eq!(card(&b.doc).0, 6);
    a.undo().unwrap();
    exchange(&mut a, &mut b);
    assert_eq!(card(&b.doc).0, 5);
    a.undo().unwrap();
    assert_eq!(card(&a.doc), (0, String::new()));
}

#[test]
fn concurrent_typing_and_formatting_stay_in_revived_text() {
    let (mut a, mut b) = with_text("Do not take the ferry.");
    delete(&mut a, 0..22);
    a.undo().unwrap();
    b.edit(|e| e.text("t").insert(16, "early ").unwrap());
    b.edit(|e| {
        e.text("t")
            .mark(Unit::Chars, 3..6, "bold", true, Expand::None)
            .unwrap();
    });
    exchange(&mut a, &mut b);
    let parts: Vec<_> = a
        .doc
        .text("t")
        .segments()
        .into_iter()
        .map(|it| it.text)
        .collect();
    assert_eq!(parts, ["Do ", "not", " take the early ferry."]);
    delete(&mut b, 0..3);
    b.undo().unwrap();
    let authors = b.doc.text("t").blame(Unit::Chars, 0..16).unwrap();
    let authors: Vec<_> = authors
        .iter()
        .map(|it| (it.replica.get(), it.end.chars))
        .collect();
    assert_eq!(authors, [(2, 3), (1, 16)]);
}

#[test]
fn cursor_stays_on_revived_text_in_any_copy() {
    let (mut a, _) = with_text("Pack the tent and book the ferry.");
    let cursor = a.doc.text("t").cursor(Unit::Chars, 13, Side::Left).unwrap();
    let cursor = Cursor::decode(&cursor.encode()).unwrap();
    delete(&mut a, 0..33);
    a.undo().unwrap();
    a.edit(|e| e.text("t").insert(0, "> ").unwrap());
    for doc in reloaded(&a.doc) {
        assert_eq!(doc.text("t").resolve(&cursor).chars, 15);
    }
}

#[test]
fn cursor_follows_the_restored_text_of_a_page_in_any_copy() {
    let (mut a, _) = sharing(|e| {
        let mut page = e.text("t");
        page.insert(0, "Pack the tent.\n").unwrap();
        page.mark(Unit::Chars, 14..15, "block", "paragraph", Expand::None)
            .unwrap();
    });
    let cursor = a.doc.text("t").cursor(Unit::Chars, 9, Side::Left).unwrap();
    delete(&mut a, 0..13);
    a.undo().unwrap();
    for doc in reloaded(&a.doc) {
        assert_eq!(doc.text("t").resolve(&doc.follow_cursor(cursor)).chars, 9);
    }
}

#[test]
fn large_text_with_revivals_is_saved_as_a_chunk() {
    let (mut a, mut b) = with_text(&"Pack the ténts. ".repeat(200));
    for copy in [&mut a, &mut b] {
        delete(copy, 100..900);
        copy.undo().unwrap();
    }
    exchange(&mut a, &mut b);
    assert_eq!(a.doc.encode_since(&VersionVector::new())[0], 0x20);
    let version = a.doc.version().clone();
    let copies = reloaded(&a.doc);
    assert_eq!(copies[0].save(), a.doc.save());
    delete(&mut a, 50..150);
    for mut doc in copies {
        doc.merge_encoded(&a.doc.encode_since(&version)).unwrap();
        doc.assert_invariants();
        assert_eq!(doc.canonical(), a.doc.canonical());
    }
}

#[test]
fn revival_of_erased_text_shows_nowhere_and_leaves_the_journal() {
    for is_erasure_first in [false, true] {
        let (mut a, mut b) = with_text("code 4471 here");
        let (mut reader, version) = (a.doc.clone(), a.doc.version().clone());
        let mut journal = Journal::new(&reader);
        delete(&mut a, 0..14);
        a.undo().unwrap();
        b.edit(|e| e.text("t").erase(5..9).unwrap());
        let mut deltas = [&a, &b].map(|it| it.doc.delta_since(&version));
        deltas.rotate_left(is_erasure_first.into());
        for delta in &deltas {
            reader.merge(delta).unwrap();
            journal.record(delta).unwrap();
        }
        assert_eq!(reader.text("t").to_string(), "code  here");
        reader.set_replica(ReplicaId::new(3));
        reader.edit(0).repair_copies().unwrap();
        journal.catch_up(&reader).unwrap();
        assert!(!reader.needs_repair());
        assert!(!journal.to_bytes().windows(4).any(|it| it == b"4471"));
    }
}

#[test]
fn changes_since_lists_only_the_net_effect_of_revivals() {
    let (mut a, mut b) = with_text("Hello world");
    let mut versions = vec![a.doc.version().clone()];
    delete(&mut b, 5..11);
    versions.push(b.doc.version().clone());
    b.undo().unwrap();
    versions.push(b.doc.version().clone());
    let since = |doc: &Doc, at: usize| {
        let all = doc.changes_since(&versions[at]);
        let describe = |it: &Difference| match it {
            Difference::TextInserted { text, by, .. } => format!("{}+{text}", by.get()),
            Difference::Removed { count, by, .. } => format!("{}-{count}", by.get()),
            other => format!("{other:?}"),
        };
        all.of(&Path::root("t", Kind::Text))
            .iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join(",")
    };
    assert_eq!([0, 1, 2].map(|at| since(&b.doc, at)), ["", "2+ world", ""]);
    exchange(&mut a, &mut b);
    b.redo().unwrap();
    assert_eq!([0, 1, 2].map(|at| since(&b.doc, at)), ["2-6", "", "2-6"]);
}

#[test]
fn one_undo_takes_one_step_even_without_effect() {
    let (mut a, mut b) = sharing(|e| e.map("m").set("type", "box").unwrap());
    a.edit(|e| e.map("m").set("x", 10).unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").set("x", 50).unwrap());
    exchange(&mut a, &mut b);
    assert!(a.undo.undo(&mut a.doc, 0).unwrap().delta.is_empty());
    assert_eq!(
        (a.at("type"), a.at("x")),
        (super::item("box"), super::item(50))
    );
    a.undo().unwrap();
    assert_eq!(a.at("type"), None);
}

#[test]
fn undo_follows_a_value_that_another_replica_has_restored() {
    let (mut a, mut b) = sharing(|e| e.map("m").set("x", 0).unwrap());
    a.edit(|e| e.map("m").set("x", 10).unwrap());
    exchange(&mut a, &mut b);
    b.edit(|e| e.map("m").set("x", 50).unwrap());
    b.undo().unwrap();
    b.redo().unwrap();
    b.undo().unwrap();
    exchange(&mut a, &mut b);
    a.undo().unwrap();
    assert_eq!(a.at("x"), super::item(0));
}

#[test]
fn erasure_spares_the_deletions_beside_it_except_for_a_typo() {
    let (mut b, mut a) = with_text("Door:  The key is in the shed.");
    a.edit(|e| e.text("t").insert(6, "44712").unwrap());
    delete(&mut a, 10..11);
    exchange(&mut a, &mut b);
    delete(&mut b, 10..34);
    exchange(&mut a, &mut b);
    a.doc.edit(a.now).text("t").erase(6..10).unwrap();
    exchange(&mut a, &mut b);
    b.undo().unwrap();
    assert_eq!(b.text(), "Door:  The key is in the shed.");
    assert!(a.undo().is_none());
}

/// Returns a replica that has typed `text` under ID 1, and a delta in which `reviver` revives it. The delta lacks the deletion.
fn forged(text: &str, reviver: u64) -> (Doc, Delta) {
    let (a, mut b) = (with_text(text).0, Copy::new(50));
    b.doc
        .merge(&a.doc.delta_since(&VersionVector::new()))
        .unwrap();
    delete(&mut b, 0..text.chars().count());
    b.doc.set_replica(ReplicaId::new(reviver));
    let mut delta = b.undo.undo(&mut b.doc, 0).unwrap().delta;
    delta.set_dependencies(a.doc.version());
    (a.doc, delta)
}

#[test]
fn forged_revivals_converge_in_any_order() {
    let (doc, first) = forged("abcd", 3);
    let mut deleter = doc.clone();
    deleter.set_replica(ReplicaId::new(7));
    deleter.edit(0).text("t").delete(1..3).unwrap();
    let deltas = [first, forged("wxyé", 4).1, deleter.edit(0).commit()];
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        let mut doc = doc.clone();
        for at in order {
            doc.merge_encoded(&deltas[at].encode()).unwrap();
            doc.assert_invariants();
        }
        for doc in reloaded(&doc).iter().chain([&doc]) {
            assert_eq!(doc.text("t").to_string(), "axyd");
        }
    }
}

#[test]
fn damaged_revivals_are_refused_or_merge_consistently() {
    let (mut a, b) = with_card();
    a.edit(|e| e.map("m").map("a").text("t").insert(2, "é").unwrap());
    delete_card(&mut a);
    a.undo().unwrap();
    let bytes = a.doc.delta_since(b.doc.version()).canonical();
    for (at, step) in (0..bytes.len()).flat_map(|at| [1, 2, 5, 255].map(|it| (at, it))) {
        let (mut damaged, mut doc) = (bytes.clone(), b.doc.clone());
        damaged[at] = damaged[at].wrapping_add(step);
        if doc.merge_encoded(&damaged).is_ok() {
            doc.assert_invariants();
            for copy in reloaded(&doc) {
                assert_eq!(
                    (copy.canonical(), card(&copy)),
                    (doc.canonical(), card(&doc))
                );
            }
        }
    }
}

/// What a replica knows in the naive model. A *holder* is an insertion or a revival of one character, which is unique.
#[derive(Clone, Default)]
struct Known {
    holders: BTreeSet<(char, usize)>,
    removed: BTreeSet<(char, usize)>,
    erased: BTreeSet<char>,
}

impl Known {
    fn visible(&self) -> BTreeSet<char> {
        let live = self.holders.difference(&self.removed).map(|it| it.0);
        live.filter(|it| !self.erased.contains(it)).collect()
    }

    fn remove(&mut self, chars: &[char]) {
        self.removed
            .extend(self.holders.iter().filter(|it| chars.contains(&it.0)));
    }

    /// Returns the characters that inverting a step changes.
    fn affected(&self, (has_added, chars): &Step) -> Vec<char> {
        let visible = self.visible();
        let is_affected =
            |it: &char| visible.contains(it) == *has_added && !self.erased.contains(it);
        chars.iter().copied().filter(is_affected).collect()
    }
}

/// Whether a step has made characters visible or has removed them, and those characters.
type Step = (bool, Vec<char>);

struct Peer {
    copy: Copy,
    known: Known,
    /// The undo stack and the redo stack.
    stacks: [Vec<Step>; 2],
}

impl Peer {
    fn invert(&mut self, stack: usize, holder: usize) {
        let Copy { doc, undo, now } = &mut self.copy;
        let done = if stack == 0 {
            undo.undo(doc, *now)
        } else {
            undo.redo(doc, *now)
        };
        // The engine leaves a character deleted if it can tell that a user has deleted its revival.
        let now: BTreeSet<char> = self.copy.text().chars().collect();
        let was_revived = |it: char| self.known.holders.iter().filter(|h| h.0 == it).count() > 1;
        let affected = |step: &Step| {
            let mut chars = self.known.affected(step);
            chars.retain(|it| step.0 || now.contains(it) || !was_revived(*it));
            chars
        };
        let steps = &mut self.stacks[stack];
        if done.is_none() {
            assert!(steps.iter().all(|it| affected(it).is_empty()));
            return steps.clear();
        }
        assert!(steps.iter().any(|it| !self.known.affected(it).is_empty()));
        let step = steps.pop().unwrap();
        let chars = affected(&step);
        if step.0 {
            self.known.remove(&chars);
        } else {
            self.known
                .holders
                .extend(chars.iter().map(|&it| (it, holder)));
        }
        self.stacks[1 - stack].extend((!chars.is_empty()).then_some((!step.0, chars)));
    }

    fn record(&mut self, step: Step) {
        self.stacks[0].push(step);
        self.stacks[1].clear();
    }

    fn hear(&mut self, doc: &Doc, known: &Known) {
        let since = self.copy.doc.version().clone();
        let delta = Delta::decode(&doc.encode_since(&since)).unwrap();
        if let Err(MergeError::MissingAnchors { anchors }) = self.copy.doc.merge(&delta) {
            self.copy
                .doc
                .merge_encoded(&doc.delta_with_anchors(&since, &anchors).encode())
                .unwrap();
        }
        self.known.holders.extend(&known.holders);
        self.known.removed.extend(&known.removed);
        self.known.erased.extend(&known.erased);
    }

    /// Erases one character, and with it a single tombstone of the same author on either side.
    fn erase(&mut self, at: usize, names: &BTreeMap<Dot, char>) {
        let text = self.copy.doc.text("t");
        let dot = text.dot_runs(at..at + 1).unwrap()[0].start;
        for side in [0, 1] {
            let gap = text
                .gap_runs(at + side)
                .unwrap()
                .into_iter()
                .flat_map(driftwood_crdt::DotRun::dots);
            let mut gap: Vec<Dot> = gap.collect();
            if side == 0 {
                gap.reverse();
            }
            let own = gap
                .iter()
                .take_while(|it| it.replica == dot.replica)
                .count();
            self.known.erased.extend((own == 1).then(|| names[&gap[0]]));
        }
        self.known.erased.insert(names[&dot]);
        self.copy
            .doc
            .edit(self.copy.now)
            .text("t")
            .erase(at..at + 1)
            .unwrap();
    }
}

fn check_history(acts: &[(u8, usize, usize, usize)]) {
    let mut peers = [1, 2, 3].map(|id| Peer {
        copy: Copy::new(id),
        known: Known::default(),
        stacks: Default::default(),
    });
    // An erased text without any content would drop its tombstones.
    peers[0].copy.doc.edit(0).text("t").insert(0, "$").unwrap();
    let first = peers[0].copy.doc.clone();
    for peer in &mut peers {
        peer.hear(&first, &Known::default());
    }
    let (mut names, mut before) = (BTreeMap::new(), BTreeSet::new());
    let mut unused = '\u{100}'..'\u{d000}';
    for (holder, &(act, who, a, b)) in acts.iter().enumerate() {
        let (other, known) = (peers[a % 3].copy.doc.clone(), peers[a % 3].known.clone());
        let peer = &mut peers[who];
        let mut text: Vec<char> = peer.copy.text().chars().collect();
        text.pop();
        let at = a % (text.len() + 1);
        let end = text.len().min(at + b);
        match act {
            0..=2 => {
                let chars: Vec<char> = unused.by_ref().take(b).collect();
                peer.copy
                    .edit(|e| e.text("t").insert(at, &String::from_iter(&chars)).unwrap());
                let runs = peer.copy.doc.text("t").dot_runs(at..at + b).unwrap();
                names.extend(
                    runs.into_iter()
                        .flat_map(driftwood_crdt::DotRun::dots)
                        .zip(chars.clone()),
                );
                peer.known
                    .holders
                    .extend(chars.iter().map(|&it| (it, holder)));
                peer.record((true, chars));
            }
            3..=6 if at < end => {
                delete(&mut peer.copy, at..end);
                peer.known.remove(&text[at..end]);
                peer.record((false, text[at..end].to_vec()));
            }
            7..=12 => peer.invert(usize::from(act > 10), holder),
            13..=16 => peer.hear(&other, &known),
            17 if at < end => peer.erase(at, &names),
            18 => {
                _ = peer
                    .copy
                    .doc
                    .collect_garbage(0, 0, &peer.copy.undo.gc_roots());
            }
            _ => peer.copy.doc = Doc::load(peer.copy.doc.replica(), &peer.copy.doc.save()).unwrap(),
        }
        peer.copy.doc.assert_invariants();
        let mut text: Vec<char> = peer.copy.text().chars().collect();
        for pair in text.windows(2) {
            assert!(
                !before.contains(&(pair[1], pair[0])),
                "characters keep their order"
            );
            before.insert((pair[0], pair[1]));
        }
        assert_eq!(text.pop(), Some('$'));
        text.sort_unstable();
        assert_eq!(text, Vec::from_iter(peer.known.visible()));
    }
    for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
        let (doc, known) = (peers[from].copy.doc.clone(), peers[from].known.clone());
        peers[to].hear(&doc, &known);
    }
    for peer in &peers {
        assert_eq!(peer.copy.doc.canonical(), peers[0].copy.doc.canonical());
        assert_eq!(
            peer.copy.text().chars().count(),
            peer.known.visible().len() + 1
        );
    }
}

proptest! {
    #![proptest_config(crate::testing::cases(100))]

    #[test]
    fn text_matches_a_naive_model_of_revivals(
        acts in prop::collection::vec((0..20u8, 0..3usize, 0..999usize, 1..30usize), 1..60),
    ) {
        check_history(&acts);
    }
}
