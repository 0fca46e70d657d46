//! Tests undo and redo on a "fork": throwaway clones of some replicas.
//!
//! The engine chooses the IDs of restored content, so the model cannot track a fork. The model can still predict each
//! undo of a replica that has merged nothing since the undone edits. For every replica, the fork checks that undo
//! preserves other replicas' content and that all replicas converge.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_crdt::{
    Doc, Dot, Item, Kind, Path, ReplicaId, UndoManager, UndoOptions, Unit, Value, limits,
};

use super::calls::path_of;
use super::world::World;
use crate::model::{History, Key, Name, Replica, TOP, View, What};
use crate::support;

/// The maximum number of replicas that are cloned for an undo test. More replicas would need more steps to produce conflicts.
const REPLICAS_MAX: usize = 3;

/// One step of an undo test on cloned replicas. Replica indexes are taken modulo the number of replicas.
#[derive(Clone, Debug)]
pub(crate) enum Act {
    Undo(usize),
    Redo(usize),
    /// An undoable edit: the replica, the kind of edit, and three random parameters.
    Edit(usize, u8, [usize; 3]),
    /// Reverts a replica to the state in which the fork began.
    Revert(usize),
    /// Erases the first root container of a replica.
    Erase(usize),
    Other(support::Step),
}

/// A replica's undo state.
#[derive(Clone)]
pub(super) struct Undo {
    pub(super) manager: UndoManager,
    /// The model's state before each undo step since the last merge.
    pub(super) past: Vec<Replica>,
    /// The replica IDs used since the undo manager was created.
    pub(super) own: Vec<ReplicaId>,
    /// The elements and nodes that undo restored, whoever created them. A redo may delete them again.
    back: BTreeSet<Dot>,
}

impl Undo {
    pub(super) fn new(own: ReplicaId) -> Self {
        let manager = UndoManager::new(UndoOptions {
            group_ms: 0,
            depth: 1_000,
            ..UndoOptions::default()
        });
        let own = vec![own];
        Self {
            manager,
            past: Vec::new(),
            own,
            back: BTreeSet::new(),
        }
    }
}

struct Fork {
    world: support::World,
    undos: Vec<Option<Undo>>,
    /// For each text and replica ID, the highest character count attributed to that ID after any of its undos. Undo
    /// restores characters under the undoing replica's ID, so this bounds how many of them the original author's undo
    /// may remove.
    typed_again: BTreeMap<(usize, ReplicaId), usize>,
    paths: Vec<Path>,
    /// The documents when the fork began.
    starts: Vec<Doc>,
    now: u64,
}

impl World {
    /// Runs `acts` on clones of `who` and the replicas after it, then discards the clones.
    pub(super) fn fork(&mut self, who: usize, now: u64, acts: &[Act]) {
        let count = self.peers.len();
        let chosen: Vec<usize> = (who..who + count.min(REPLICAS_MAX))
            .map(|i| i % count)
            .collect();
        let named = |place: &usize| {
            let mut way = self.history.upwards(*place).into_iter();
            way.all(|place| matches!(self.history.names[place].key, Key::Name(_)))
        };
        let paths = (1..self.history.names.len()).filter(named);
        let mut fork = Fork {
            paths: paths.map(|place| path_of(&self.history, place)).collect(),
            typed_again: BTreeMap::new(),
            starts: chosen.iter().map(|&i| self.peers[i].doc.clone()).collect(),
            undos: chosen.iter().map(|&i| self.peers[i].undo.clone()).collect(),
            world: support::World::going_on(
                chosen.iter().map(|&i| self.peers[i].doc.clone()),
                self.sent.iter().map(|sent| sent.bytes.clone()),
                now,
            ),
            now,
        };
        let name = self.name(who);
        self.tell(|| format!("what if {name:?} undid: {acts:?}"));
        self.undo_all(who, &mut fork);
        for act in acts {
            fork.act(act);
        }
        fork.world.settle();
        if fork.world.docs[0].needs_repair() {
            let mut edit = fork.world.docs[0].edit(fork.now);
            edit.repair_copies().expect("no limit is near");
            let delta = edit.commit();
            fork.send(&delta);
            assert!(!fork.world.docs[0].needs_repair(), "one repair is enough");
            fork.world.settle();
        }
    }

    /// Undoes and redoes every step whose result the model can predict.
    fn undo_all(&self, who: usize, fork: &mut Fork) {
        let peer = &self.peers[who];
        let Some(Undo { past, .. }) = &peer.undo else {
            return;
        };
        let states: Vec<&Replica> = past.iter().chain([&peer.model]).collect();
        let unclear = states.iter().rposition(|state| {
            !is_plain(&self.history, state) || self.reclaimed && has_kept(&self.history, state)
        });
        let states = &states[unclear.map_or(0, |last| last + 1)..];
        for state in states.iter().rev().skip(1) {
            assert!(fork.undo(0, true), "there is no step to undo");
            self.check_fork(&fork.world.docs[0], state, "undone");
        }
        for state in states.iter().skip(1) {
            assert!(fork.undo(0, false), "what was undone cannot be redone");
            self.check_fork(&fork.world.docs[0], state, "redone");
        }
    }

    /// Compares a cloned document with the state of the model replica `known`.
    fn check_fork(&self, doc: &Doc, known: &Replica, what: &str) {
        let view = View::of(&self.history, known);
        let (shown, expected) = (doc.to_value(), view.value(TOP));
        assert!(
            shown == expected,
            "{what}, it shows something else than before\n    {shown:?}, not\n    {expected:?}"
        );
        for place in 1..self.history.names.len() {
            let name = &self.history.names[place];
            if name.kind != Kind::Text || name.parent != TOP {
                continue;
            }
            let found = doc.at(&path_of(&self.history, place));
            let segments = found.as_text().segments().into_iter();
            let segments: Vec<_> = segments.map(|s| (s.text, s.embed, s.marks)).collect();
            assert_eq!(segments, view.segments(place), "{what}, the marks");
        }
    }
}

impl Fork {
    fn act(&mut self, act: &Act) {
        let count = self.world.docs.len();
        self.now += 10_007;
        match *act {
            Act::Undo(who) => drop(self.undo(who % count, true)),
            Act::Redo(who) => drop(self.undo(who % count, false)),
            Act::Edit(who, what, [a, b, c]) => {
                let (now, doc) = (self.now, &mut self.world.docs[who % count]);
                let Some(undo) = &mut self.undos[who % count] else {
                    return;
                };
                let undo = &mut undo.manager;
                let delta = support::edit(doc, |doc| doc.edit_recorded(now, undo), what, a, b, c);
                self.world.deltas.extend(delta.map(|delta| delta.encode()));
            }
            Act::Revert(who) => {
                let (doc, start) = (&mut self.world.docs[who % count], &self.starts[who % count]);
                // The revert fails only at the limit of a counter.
                let is_done = doc.edit(self.now).restore(start).is_ok();
                let delta = doc.edit(self.now).commit();
                if is_done && !doc.has_erasures() {
                    assert_eq!(doc.to_value(), start.to_value(), "reverted");
                }
                self.send(&delta);
            }
            Act::Erase(who) => {
                let mut edit = self.world.docs[who % count].edit(self.now);
                if let Some(path) = self.paths.first() {
                    edit.erase(path).expect("no limit is near");
                }
                let delta = edit.commit();
                self.send(&delta);
            }
            Act::Other(ref step) => self.world.step(step),
        }
    }

    fn send(&mut self, delta: &driftwood_crdt::Delta) {
        (self.world.deltas).extend((!delta.is_empty()).then(|| delta.encode()));
    }

    /// Undoes or redoes one step. Returns `false` if there was no step to undo or redo.
    fn undo(&mut self, who: usize, is_undo: bool) -> bool {
        let doc = &mut self.world.docs[who];
        let Some(undo) = &mut self.undos[who] else {
            return false;
        };
        let Undo {
            manager, own, back, ..
        } = undo;
        let (before, version) = (doc.clone(), doc.version().clone());
        let done = if is_undo {
            manager.undo(doc, self.now)
        } else {
            manager.redo(doc, self.now)
        };
        let (there, mut typed) = written(&before, &self.paths, own, true);
        // A deletion that is redone wins like the first one.
        let hidden = if is_undo {
            Vec::new()
        } else {
            doc.hidden_edits()
        };
        let stays = |path: &Path| !hidden.iter().any(|it| it.path.contains(path));
        typed.retain(|&(path, _), _| stays(&self.paths[path]));
        let paths: Vec<Path> = self.paths.iter().filter(|it| stays(it)).cloned().collect();
        let mut theirs = written(&before, &paths, own, false).0;
        theirs.retain(|dot| !back.contains(dot));
        let after = written(doc, &self.paths, own, true);
        assert!(
            theirs.is_subset(&after.0),
            "an undo removed another replica's content"
        );
        back.extend(after.0.difference(&there));
        let count = |all: &BTreeMap<_, usize>, key| all.get(key).copied().unwrap_or_default();
        for (key, &before) in &typed {
            let left = count(&after.1, key) + count(&self.typed_again, key);
            let is_own = own.contains(&key.1);
            assert!(
                is_own || left >= before,
                "an undo removed another replica's characters"
            );
        }
        for (key, now) in after.1 {
            if own.contains(&key.1) {
                let most = self.typed_again.entry(key).or_default();
                *most = now.max(*most);
            }
        }
        assert_eq!(
            done.as_ref().is_some_and(|it| !it.delta.is_empty()),
            *doc.version() != version,
            "the version must change exactly when an undo has a delta"
        );
        let Some(done) = done else { return false };
        self.send(&done.delta);
        true
    }
}

/// Whether the state is simple enough for the model to predict an undo: no map key has conflicting entries (timestamps
/// would decide which is visible), and no counter would overflow if its increments were redone.
fn is_plain(history: &History, known: &Replica) -> bool {
    let mut keys = BTreeSet::new();
    known.living().iter().all(|op| match &history.ops[op].what {
        What::Value(map, key, _) => keys.insert((*map, key.as_str())),
        What::Mark(child) => match &history.names[*child] {
            Name {
                parent,
                key: Key::Name(key),
                ..
            } => keys.insert((*parent, key.as_str())),
            _ => true,
        },
        What::Tally { up, .. } => *up < limits::COUNTER_MAX / 2,
        _ => true,
    })
}

/// Whether a deleted list element or tree node still has live content. Once that content is deleted too, garbage
/// collection can drop the element, and undo cannot restore the content.
fn has_kept(history: &History, known: &Replica) -> bool {
    let living = known.living();
    let is_kept = |place: usize| match history.names[place].key {
        Key::Element(element) => !living.contains(element),
        Key::Name(_) => false,
    };
    let mut homes = living.iter().filter_map(|op| history.home(op));
    homes.any(|home| history.upwards(home).into_iter().any(is_kept))
}

/// The result of [`written`]: the dots of the elements, nodes and values that other replicas wrote, and the number of
/// characters for each text and replica.
///
/// Unless its `full` argument is set, [`written`] omits elements and nodes that have content. Such an element may
/// already be deleted, and then disappears together with its content.
type Written = (BTreeSet<Dot>, BTreeMap<(usize, ReplicaId), usize>);

fn written(doc: &Doc, paths: &[Path], own: &[ReplicaId], full: bool) -> Written {
    let (mut dots, mut chars) = Written::default();
    for (number, path) in paths.iter().enumerate() {
        let found = doc.at(path);
        match path.kind() {
            Kind::List => {
                let list = found.as_list();
                let holds = |&(i, _): &(usize, Dot)| match list.get(i) {
                    Some(Item::Container(kind)) => list.child(i, kind).to_value() != empty(kind),
                    _ => false,
                };
                let ids = list.ids().into_iter().enumerate();
                dots.extend(ids.filter(|id| full || !holds(id)).map(|(_, id)| id));
            }
            Kind::Tree => {
                let tree = found.as_tree();
                let counts = |node: &Dot| full || tree.data(*node).is_empty();
                dots.extend(tree.nodes().into_iter().filter(counts));
            }
            Kind::Map => {
                let map = found.as_map();
                let values = ["a", "b", "ü"].map(|key| map.conflicts(key)).into_iter();
                let values = values.flatten().filter(|it| it.kind.is_none());
                dots.extend(values.map(|sibling| sibling.dot));
            }
            Kind::Text => {
                let text = found.as_text();
                let all = text.blame(Unit::Chars, 0..text.extent().chars);
                for part in all.expect("the range covers exactly the text") {
                    let count = part.end.chars - part.start.chars;
                    *chars.entry((number, part.replica)).or_default() += count;
                }
            }
            Kind::Set | Kind::Counter => {}
        }
    }
    dots.retain(|dot| !own.contains(&dot.replica));
    (dots, chars)
}

/// The value of an empty container.
fn empty(kind: Kind) -> Value {
    Doc::new(ReplicaId::new(1))
        .at(&Path::root("x", kind))
        .to_value()
}
