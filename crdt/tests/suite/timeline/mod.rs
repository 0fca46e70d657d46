//! A timeline reproduces each version, and the differences between any two with their authors, however it is thinned.

mod erasure;
mod patch;
#[allow(dead_code, reason = "schedules need more of it")]
#[path = "../../schedule/rng.rs"]
mod rng;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use driftwood_crdt::{Author, Delta, Doc, Dot, DotRun, Edit, Kind, PathStep, ReplicaId, Timeline};
use driftwood_crdt::{Unit, Value, VersionOp, VersionVector};

use self::patch::Patched;
use self::rng::Rng;
use crate::support::{Step, World};

const SEEDS: u64 = 500;
const NAMES: [&str; 3] = ["a", "b", "c"];

/// A relay's state: a document, the deltas since the last recording, and the timeline.
struct Keeper {
    doc: Doc,
    log: Vec<Vec<u8>>,
    timeline: Timeline,
    newest: Option<Doc>,
}

struct Change {
    path: Vec<PathStep>,
    container: Kind,
    op: VersionOp,
    author: Option<Author>,
}

impl Keeper {
    fn new() -> Self {
        let mut doc = Doc::new(ReplicaId::new(0));
        doc.keep_tombstones(true);
        let (log, timeline, newest) = Default::default();
        Self {
            doc,
            log,
            timeline,
            newest,
        }
    }

    fn receive(&mut self, delta: &[u8]) {
        self.doc.merge_encoded(delta).unwrap();
        self.log.push(delta.to_vec());
    }

    /// Makes an edit on a device that is up to date, and uploads it.
    fn edit(&mut self, device: &mut Doc, change: impl FnOnce(&mut Edit<'_>)) {
        device
            .merge(&self.doc.delta_since(device.version()))
            .unwrap();
        let mut edit = device.edit(60_000);
        change(&mut edit);
        self.receive(&edit.commit_encoded());
    }

    fn record(&mut self, is_final: bool) {
        let (timeline, log) = (
            std::mem::take(&mut self.timeline),
            std::mem::take(&mut self.log),
        );
        let (mut appended, newest) = (timeline.clone(), self.newest.take());
        let recorded = timeline.record(self.doc.clone(), &log, 0).unwrap();
        if appended.can_append(&self.doc) {
            self.newest = Some(appended.append((newest, &self.doc), &log, 0).unwrap());
            assert_eq!(appended, recorded);
        }
        self.timeline = Timeline::from_bytes(&recorded.to_bytes()).unwrap();
        assert_eq!(self.timeline, recorded);
        if is_final {
            self.timeline.close();
        }
    }

    fn retain(&mut self, keep: &[bool]) {
        self.newest = None;
        self.timeline = std::mem::take(&mut self.timeline).retain(keep).unwrap();
    }

    fn thin(&mut self, rng: &mut Rng) {
        let keep: Vec<bool> = self
            .timeline
            .versions()
            .iter()
            .map(|_| !rng.one_in(3))
            .collect();
        self.retain(&keep);
    }

    fn diff(&self, from: Option<usize>, to: usize) -> Vec<Change> {
        let mut all = Vec::new();
        let _ = self
            .timeline
            .compare(from, to)
            .unwrap()
            .for_each(Unit::Chars, &mut |it| {
                let (path, container, op, author) =
                    (it.path.to_vec(), it.container, it.op, it.author);
                all.push(Change {
                    path,
                    container,
                    op,
                    author,
                });
                ControlFlow::Continue(())
            });
        all
    }

    /// The replica ID of each difference's author.
    fn authors(&self, from: usize, to: usize) -> Vec<Option<u64>> {
        let changes = self.diff(Some(from), to).into_iter();
        changes
            .map(|it| it.author.map(|it| it.dot.replica.get()))
            .collect()
    }
}

fn device(id: u64) -> Doc {
    Doc::new(ReplicaId::new(id))
}

/// The characters of a root text, with their dots.
fn characters(doc: &Doc, name: &str) -> Vec<(Dot, char)> {
    let mut all = Vec::new();
    doc.text(name).for_each_run(&mut |start, text, _| {
        let len = text.chars().count() as u64;
        all.extend(DotRun { start, len }.dots().zip(text.chars()));
    });
    all
}

/// The expected results, collected from every single delta.
#[derive(Default)]
struct Truth {
    /// The canonical bytes of each recorded state, by its ID.
    states: BTreeMap<u64, Vec<u8>>,
    /// The root name that each change was made under.
    roots: BTreeMap<Dot, &'static str>,
    /// The replica whose delta made each character of a root text disappear.
    deleters: BTreeMap<Dot, ReplicaId>,
}

fn play(seed: u64) -> (Keeper, Truth) {
    let (mut rng, mut world) = (Rng::new(seed), World::new(3));
    let (mut keeper, mut truth) = (Keeper::new(), Truth::default());
    // Few kinds of edit in one story make conflicts likely.
    let mut kinds: Vec<u8> = (0..rng.between(3, 20))
        .map(|_| rng.below(28) as u8)
        .collect();
    // Each pair creates content, and then formats or moves it.
    kinds.extend(rng.pick(&[[0, 22], [11, 20], [24, 25], [6, 7]]).repeat(3));
    let names = rng.between(1, 3);
    for _ in 0..60 {
        let (who, name, before) = (rng.below(3), rng.below(names), world.deltas.len());
        world.step(&Step::Edit(
            who,
            *rng.pick(&kinds),
            name,
            rng.below(99),
            rng.below(99),
        ));
        for bytes in &world.deltas[before..] {
            let (from, to) = Delta::span(bytes).unwrap();
            let replica = world.docs[who].replica();
            let dots = (from.get(replica) + 1..=to.get(replica)).map(|seq| Dot::new(replica, seq));
            truth.roots.extend(dots.map(|dot| (dot, NAMES[name])));
            let old: BTreeSet<_> = characters(&keeper.doc, NAMES[name]).into_iter().collect();
            keeper.receive(bytes);
            let new = characters(&keeper.doc, NAMES[name]).into_iter().collect();
            truth
                .deleters
                .extend(old.difference(&new).map(|it| (it.0, replica)));
        }
        if rng.one_in(2) {
            world.step(&Step::Sync(rng.below(3), rng.below(3)));
        }
        if rng.one_in(5) {
            keeper.record(!rng.one_in(3));
            truth
                .states
                .insert(keeper.doc.version().digest(), keeper.doc.canonical());
        }
        if rng.one_in(25) {
            keeper.thin(&mut rng);
        }
    }
    (keeper, truth)
}

/// Checks each character that the differences insert into a root text, or remove from it.
fn check_text_authors(name: &str, (old, new): (&Doc, &Doc), changes: &[Change], truth: &Truth) {
    let (mut text, target) = (characters(old, name), characters(new, name));
    for change in changes
        .iter()
        .filter(|it| it.container == Kind::Text && it.path == [PathStep::Key(name.into())])
    {
        let replica = change.author.unwrap().dot.replica;
        match &change.op {
            VersionOp::Insert {
                start,
                value: Value::String(value),
            } => {
                let inserted = &target[*start..][..value.chars().count()];
                assert!(inserted.iter().all(|it| it.0.replica == replica));
                text.splice(start..start, inserted.iter().copied());
            }
            VersionOp::Remove {
                start,
                removed: Value::String(removed),
            } => {
                let mut removed = text.drain(*start..start + removed.chars().count());
                assert!(removed.all(|it| truth.deleters[&it.0] == replica));
            }
            _ => {}
        }
    }
}

#[test]
fn every_version_and_difference_is_right_after_random_edits_and_thinning() {
    let mut seen = BTreeSet::new();
    let is_full_scale = std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some();
    for seed in 0..if is_full_scale { SEEDS } else { SEEDS / 4 } {
        println!("seed {seed}");
        let (keeper, truth) = play(seed);
        let (versions, mut rng) = (keeper.timeline.versions(), Rng::new(!seed));
        for (to, version) in versions.iter().enumerate() {
            let new = keeper.timeline.at(to).unwrap();
            assert!(new.canonical() == truth.states[&version.id]);
            let mut read = device(9);
            read.merge_encoded(&new.encode_for_reading()).unwrap();
            assert!(read.canonical() == new.canonical());

            let from = rng.below(to + 1).checked_sub(1);
            let old = from.map_or_else(|| device(0), |it| keeper.timeline.at(it).unwrap());
            let (changes, mut patched) = (keeper.diff(from, to), Patched::of(&old));
            for change in &changes {
                patched.apply(change);
                let author = change
                    .author
                    .unwrap_or_else(|| panic!("{:?} has no author", change.op));
                let ((Some(PathStep::Key(root)), _)
                | (_, VersionOp::Set { key: root, .. } | VersionOp::Delete { key: root, .. })) =
                    (change.path.first(), &change.op)
                else {
                    unreachable!("the top is a map")
                };
                assert_eq!(truth.roots[&author.dot], root);
                assert!(new.version().contains(author.dot), "{:?}", change.op);
                seen.insert(format!(
                    "{:?} {:?}",
                    change.container,
                    std::mem::discriminant(&change.op)
                ));
            }
            patched.assert_is(&new);
            for name in NAMES {
                let is_shown = |doc: &Doc| {
                    doc.root().get(name) == Some(driftwood_crdt::Item::Container(Kind::Text))
                };
                if is_shown(&old) && is_shown(&new) {
                    check_text_authors(name, (&old, &new), &changes, &truth);
                }
            }
        }
    }
    assert_eq!(seen.len(), 16, "{seen:#?}");
}

#[test]
fn a_version_from_the_future_does_not_date_the_later_ones() {
    let (mut doc, mut timeline) = (device(1), Timeline::default());
    for time_ms in [2_000, 1_000, 9_000_000_000, 3_000] {
        doc.edit(0).counter("edits").add(1).unwrap();
        let log = [doc.edit(0).commit_encoded()];
        timeline = timeline.record(doc.clone(), &log, time_ms).unwrap();
        timeline.close();
    }
    let times: Vec<u64> = timeline.versions().iter().map(|it| it.time_ms).collect();
    assert_eq!(times, [2_000, 2_000, 9_000_000_000, 3_000]);
}

#[test]
fn a_deleted_key_names_the_deleter_and_not_an_earlier_overwriter() {
    let (mut keeper, [mut ann, mut ben, mut cy]) = (Keeper::new(), [1, 2, 3].map(device));
    keeper.edit(&mut ann, |it| it.map("m").set("k", 1).unwrap());
    keeper.record(true);
    keeper.edit(&mut ben, |it| it.map("m").set("k", 2).unwrap());
    keeper.record(true);
    keeper.edit(&mut ben, |it| it.map("m").set("k", 3).unwrap());
    keeper.edit(&mut cy, |it| assert!(it.map("m").delete("k").unwrap()));
    keeper.record(true);
    assert_eq!([keeper.authors(0, 2), keeper.authors(1, 2)], [[Some(3)]; 2]);
    keeper.retain(&[true, false]);
    assert_eq!(keeper.authors(0, 1), [Some(3)]);
}

#[test]
fn moves_marks_and_deletions_of_every_kind_name_their_own_author() {
    let (mut keeper, mut devices) = (Keeper::new(), [1, 2, 3, 4, 5, 6, 7, 8].map(device));
    let mut nodes = Vec::new();
    keeper.edit(&mut devices[0], |it| {
        for value in 0..4 {
            it.list("list").push(value).unwrap();
            nodes.push(it.tree("tree").create(None, 0).unwrap());
        }
        it.set("set").add(1).unwrap();
        it.text("text").insert(0, "abc").unwrap();
    });
    keeper.record(true);
    let edits: [&dyn Fn(&mut Edit<'_>); 7] = [
        &|it| it.list("list").delete(3..4).unwrap(),
        &|it| it.list("list").move_to(0, 1).unwrap(),
        &|it| assert!(it.set("set").delete(&1.into()).unwrap()),
        &|it| {
            it.text("text")
                .mark(
                    Unit::Chars,
                    0..2,
                    "bold",
                    true,
                    driftwood_crdt::Expand::None,
                )
                .unwrap();
        },
        &|it| {
            it.tree("tree")
                .move_to(nodes[0], Some(nodes[1]), 0)
                .unwrap();
        },
        &|it| assert!(it.tree("tree").delete(nodes[2]).unwrap()),
        &|it| it.counter("count").add(1).unwrap(),
    ];
    for (device, edit) in devices[1..].iter_mut().zip(edits) {
        keeper.edit(device, edit);
    }
    keeper.record(true);
    assert_eq!(
        keeper.authors(0, 1),
        [8, 8, 3, 2, 3, 4, 5, 6, 7, 6].map(Some)
    );
}

#[test]
fn a_deletion_that_arrives_in_a_whole_state_has_no_author() {
    let (mut keeper, mut ann) = (Keeper::new(), device(1));
    keeper.edit(&mut ann, |it| it.text("t").insert(0, "abc").unwrap());
    keeper.record(true);
    ann.edit(0).text("t").delete(0..1).unwrap();
    keeper.receive(&ann.encode_since(&VersionVector::new()));
    keeper.record(true);
    assert_eq!(keeper.authors(0, 1), [None]);
    assert_eq!(keeper.timeline.at(1).unwrap().text("t").to_string(), "bc");
}

#[test]
fn a_restored_version_does_not_differ_from_the_original() {
    let (mut keeper, mut ann) = (Keeper::new(), device(1));
    keeper.edit(&mut ann, |it| it.text("t").insert(0, "one two").unwrap());
    keeper.record(true);
    keeper.edit(&mut ann, |it| it.text("t").delete(1..5).unwrap());
    let old = keeper.timeline.at(0).unwrap();
    keeper.edit(&mut ann, |it| it.restore(&old).unwrap());
    keeper.record(true);
    assert_eq!(keeper.authors(0, 1), []);
}

#[test]
fn content_that_is_restored_and_deleted_again_names_the_last_deleter() {
    let delete_all = |it: &mut Edit<'_>, node| {
        it.text("text").delete(1..6).unwrap();
        it.list("list").delete(0..1).unwrap();
        assert!(it.map("map").delete("key").unwrap());
        assert!(it.set("set").delete(&1.into()).unwrap());
        assert!(it.tree("tree").delete(node).unwrap());
    };
    // Each bit decides whether a version ends after the first deletion, and after the restoration.
    for cuts in 0..4 {
        let (mut keeper, [mut ann, mut ben, mut cy]) = (Keeper::new(), [1, 2, 3].map(device));
        let mut node = None;
        keeper.edit(&mut ann, |it| {
            it.text("text").insert(0, "(hello)").unwrap();
            it.list("list").push("item").unwrap();
            it.map("map").set("key", 1).unwrap();
            it.set("set").add(1).unwrap();
            node = Some(it.tree("tree").create(None, 0).unwrap());
        });
        keeper.record(true);
        let old = keeper.timeline.at(0).unwrap();
        keeper.edit(&mut ben, |it| delete_all(it, node.unwrap()));
        keeper.record(cuts & 1 != 0);
        keeper.edit(&mut ann, |it| it.restore(&old).unwrap());
        keeper.record(cuts & 2 != 0);
        keeper.edit(&mut cy, |it| delete_all(it, node.unwrap()));
        keeper.record(true);
        let last = keeper.timeline.versions().len() - 1;
        // If no later version shows the content again, the first deletion stands.
        let expected = [Some(if cuts == 1 { 2 } else { 3 }); 5];
        assert_eq!(keeper.authors(0, last), expected, "{cuts}");
        keeper.retain(&[true, false, false]);
        assert_eq!(keeper.authors(0, 1), expected, "{cuts}");
    }
}

#[test]
fn other_text_that_is_typed_and_deleted_at_a_deletion_does_not_take_it_over() {
    let (mut keeper, [mut ann, mut ben, mut cy]) = (Keeper::new(), [1, 2, 3].map(device));
    keeper.edit(&mut ann, |it| it.text("t").insert(0, "(hello)").unwrap());
    keeper.record(true);
    keeper.edit(&mut ben, |it| it.text("t").delete(1..6).unwrap());
    keeper.edit(&mut cy, |it| it.text("t").insert(1, "hell").unwrap());
    keeper.edit(&mut cy, |it| it.text("t").insert(0, "hello").unwrap());
    keeper.edit(&mut cy, |it| it.text("t").delete(6..10).unwrap());
    keeper.edit(&mut cy, |it| it.text("t").delete(0..5).unwrap());
    keeper.record(true);
    assert_eq!(keeper.authors(0, 1), [Some(2)]);
}

#[test]
fn text_that_is_retyped_with_other_marks_is_a_removal_and_an_insertion() {
    let (mut keeper, [mut ann, mut ben]) = (Keeper::new(), [1, 2].map(device));
    keeper.edit(&mut ann, |it| {
        it.text("t").insert(0, "see docs now").unwrap();
        it.text("t")
            .mark(Unit::Chars, 4..8, "link", "u", driftwood_crdt::Expand::None)
            .unwrap();
    });
    keeper.record(true);
    let old = keeper.timeline.at(0).unwrap();
    keeper.edit(&mut ann, |it| it.text("t").delete(4..8).unwrap());
    keeper.edit(&mut ben, |it| it.text("t").insert(4, "docs").unwrap());
    keeper.record(true);
    assert_eq!(keeper.authors(0, 1), [Some(1), Some(2)]);
    keeper.edit(&mut ann, |it| it.restore(&old).unwrap());
    keeper.record(true);
    assert_eq!(keeper.authors(0, 2), []);
}

#[test]
fn a_restore_keeps_the_schema_versions() {
    let (mut keeper, mut ann) = (Keeper::new(), device(1));
    keeper.edit(&mut ann, |it| it.set("driftwood:schema").add(1).unwrap());
    let old = keeper.doc.clone();
    keeper.edit(&mut ann, |it| it.set("driftwood:schema").add(2).unwrap());
    keeper.edit(&mut ann, |it| it.restore(&old).unwrap());
    assert_eq!(keeper.doc.set("driftwood:schema").len(), 2);
}

#[test]
fn a_document_that_has_lost_changes_continues_its_timeline() {
    let (mut keeper, [mut ann, mut ben]) = (Keeper::new(), [1, 2].map(device));
    keeper.edit(&mut ann, |it| it.text("t").insert(0, "a").unwrap());
    let backup = keeper.doc.clone();
    keeper.edit(&mut ann, |it| it.text("t").insert(1, "lost").unwrap());
    keeper.record(true);
    keeper.doc = backup;
    keeper.edit(&mut ben, |it| it.text("t").insert(0, "b").unwrap());
    keeper.record(true);
    assert_eq!(
        keeper.timeline.at(1).unwrap().text("t").to_string(),
        "balost"
    );
}
