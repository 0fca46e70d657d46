//! A short text that is merged in one piece is stored packed ("frozen"): only its runs and visible content. It is
//! unpacked ("hydrated") when it first needs its editing index. Packed and unpacked texts must behave identically.

use crate::testing::test;
use driftwood_crdt::{
    ChangeKind, Changes, ChangesSince, Delta, Difference, Doc, Edit, EditError, Expand, Path,
    ReplicaId, Segment, TextPatch, Undone, Unit,
};
use driftwood_crdt::{UndoManager, UndoOptions, VersionVector};
use proptest::prelude::*;

/// A random step: the replica, the action and three parameters, each reduced modulo its valid range.
type Step = (usize, u8, usize, usize, usize);

fn word(number: usize) -> String {
    match number % 8 {
        0 => "x".to_owned(),
        1 => "né".to_owned(),
        2 => "🌊!".to_owned(),
        3..=5 => "the quick brown fox jumps over the lazy dog".to_owned(),
        6 => "over the wavés ".repeat(4),
        _ => "a page ".repeat(number % 400),
    }
}

/// Two copies of one replica. In the second copy, every text is forced to build its editing index.
struct Twice {
    docs: [Doc; 2],
    undo: [UndoManager; 2],
    /// Earlier versions of the document.
    past: Vec<VersionVector>,
    now: u64,
}

impl Twice {
    fn new(id: u64) -> Self {
        let undo = || {
            UndoManager::new(UndoOptions {
                group_ms: 0,
                ..UndoOptions::default()
            })
        };
        Self {
            docs: [id, id].map(|id| Doc::new(ReplicaId::new(id))),
            undo: [undo(), undo()],
            past: vec![VersionVector::new()],
            now: 0,
        }
    }

    /// Runs `act` on both copies and compares them.
    fn both<R: PartialEq + std::fmt::Debug>(
        &mut self,
        mut act: impl FnMut(&mut Doc, &mut UndoManager, u64) -> R,
    ) -> R {
        self.now += 25_000;
        let [one, other] = &mut self.docs;
        let [undo, other_undo] = &mut self.undo;
        let result = act(one, undo, self.now);
        assert_eq!(act(other, other_undo, self.now), result);
        self.compare();
        result
    }

    fn compare(&mut self) {
        let [one, other] = &mut self.docs;
        drop(one.edit(self.now));
        build_all(other, self.now);
        let [one, other] = &self.docs;
        assert_eq!(one.version(), other.version());
        assert_eq!(one.to_value(), other.to_value());
        assert_eq!(shown(one), shown(other));
        assert!(one.canonical() == other.canonical());
        assert!(one.save() == other.save());
        assert!(one.encode_whole() == other.encode_whole());
        assert_eq!(one.live_len(), other.live_len());
        for since in &self.past {
            assert_eq!(one.delta_since(since), other.delta_since(since));
            assert!(one.encode_since(since) == other.encode_since(since));
            assert_eq!(news(one, since), news(other, since));
        }
        // Check a clone, because the check builds each text's editing index, which this copy must not get.
        #[cfg(debug_assertions)]
        one.clone().assert_invariants();
        if self.past.last() != Some(one.version()) {
            self.past.push(one.version().clone());
        }
    }
}

/// Forces every text to build its editing index, by attempting an out-of-bounds insertion.
fn build_all(doc: &mut Doc, now: u64) {
    let blocks = doc.list("page").len();
    let full: Vec<usize> = (0..blocks)
        .filter(|&block| !doc.list("page").map(block).text_at("text").is_empty())
        .collect();
    let has_title = !doc.text("title").is_empty();
    let mut edit = doc.edit(now);
    for block in full {
        let mut page = edit.list("page");
        let mut map = page.map(block).expect("all are maps");
        assert!(map.text("text").insert(usize::MAX / 2, "no").is_err());
    }
    if has_title {
        assert!(edit.text("title").insert(usize::MAX / 2, "no").is_err());
    }
    drop(edit);
}

/// The changes since a version, with adjacent insertions joined. How they are split depends on the storage layout.
fn news(doc: &Doc, since: &VersionVector) -> ChangesSince {
    let mut news = doc.changes_since(since);
    for (_, differences) in &mut news.containers {
        let mut joined: Vec<Difference> = Vec::new();
        for difference in differences.drain(..) {
            match (joined.last_mut(), &difference) {
                (
                    Some(Difference::TextInserted {
                        start,
                        text,
                        by,
                        minute,
                    }),
                    Difference::TextInserted {
                        start: next,
                        text: more,
                        by: other,
                        minute: then,
                    },
                ) if (&*by, &*minute) == (other, then)
                    && start.chars + text.chars().count() == next.chars =>
                {
                    text.push_str(more);
                }
                _ => joined.push(difference),
            }
        }
        *differences = joined;
    }
    news
}

type Events = Vec<(Path, ChangeKind)>;

/// The change events, with adjacent text patches joined. How they are split depends on the storage layout.
fn events(changes: &Changes) -> Events {
    let joined = |change: &ChangeKind| match change {
        ChangeKind::Text(patches) => ChangeKind::Text(join_patches(patches)),
        other => other.clone(),
    };
    let events = changes.iter().map(|(path, change)| (path, joined(change)));
    events.collect()
}

fn join_patches(patches: &[TextPatch]) -> Vec<TextPatch> {
    let continues = |last: &TextPatch, next: &TextPatch| {
        !last.is_of_marks()
            && !next.is_of_marks()
            && next.at.chars == last.at.chars + last.inserted.chars().count()
            && next.at.utf16 == last.at.utf16 + last.inserted.encode_utf16().count()
    };
    let mut joined: Vec<TextPatch> = Vec::new();
    for patch in patches {
        match joined.last_mut() {
            Some(last) if continues(last, patch) => {
                last.deleted.chars += patch.deleted.chars;
                last.deleted.utf16 += patch.deleted.utf16;
                last.inserted.push_str(&patch.inserted);
            }
            _ => joined.push(patch.clone()),
        }
    }
    joined
}

fn undone(undone: Option<Undone>) -> Option<(Delta, Events)> {
    undone.map(|Undone { delta, changes, .. }| (delta, events(&changes)))
}

fn shown(doc: &Doc) -> Vec<(usize, Vec<Segment>)> {
    let page = doc.list("page");
    let blocks = (0..page.len()).map(|block| page.map(block).text_at("text"));
    let all = blocks.chain([doc.text("title")]);
    all.map(|text| (text.len_utf16(), text.segments()))
        .collect()
}

fn write(edit: &mut Edit<'_>, what: u8, (a, b, c): (usize, usize, usize)) -> Result<(), EditError> {
    let mut page = edit.list("page");
    let len = page.len();
    if len == 0 || what < 4 {
        let mut block = page.insert_map(a % (len + 1))?;
        block.set("level", b as u32)?;
        return block.text("text").insert(0, &word(c));
    }
    if what == 4 {
        return page.delete(a % len..a % len + 1);
    }
    if what == 5 {
        return page.map(a % len)?.erase("text").map(drop);
    }
    let mut block = page.map(a % len)?;
    let mut text = match a % 5 {
        0 => edit.text("title"),
        _ => block.text("text"),
    };
    let len = text.extent().chars;
    let start = b % (len + 1);
    let end = (start + c % 9).min(len);
    match what {
        6 | 7 => text.insert(start, &word(c)),
        8 => text.delete(start..end),
        9 => text.delete(0..len),
        10 => text.replace(start..end, &word(c)),
        11 => text.mark(Unit::Chars, start..end, "bold", true, Expand::After),
        12 => text.embed(Unit::Chars, start, c as u32),
        13 => text.erase(start..end),
        _ => {
            // Type one character at a time.
            text.insert(start, "n")?;
            text.insert(start + 1, "o")
        }
    }
}

fn merged(doc: &mut Doc, delta: &Delta, is_encoded: bool) -> Option<Events> {
    if is_encoded {
        return doc.merge_encoded(&delta.encode()).ok().as_ref().map(events);
    }
    doc.merge(delta).ok().as_ref().map(events)
}

fn step(world: &mut [Twice], deltas: &mut Vec<Delta>, &(who, what, a, b, c): &Step) {
    let (who, other) = (who % world.len(), a % world.len());
    let theirs = world[other].docs[0].clone();
    let twice = &mut world[who];
    match what % 25 {
        what @ 0..=14 => {
            let made = twice.both(|doc, undo, now| {
                let mut edit = match c % 3 {
                    0 => doc.edit(now),
                    1 => doc.edit(now).watch(),
                    _ => doc.edit_recorded(now, undo),
                };
                let written = write(&mut edit, what, (a, b, c));
                if b.is_multiple_of(4) {
                    let bytes = edit.commit_encoded();
                    let delta = (!bytes.is_empty()).then(|| Delta::decode(&bytes));
                    let delta = delta.map(|delta| delta.expect("own delta"));
                    return (written, delta, Events::new());
                }
                let (delta, changes) = edit.commit_with_changes();
                (written, Some(delta), events(&changes))
            });
            deltas.extend(made.1);
        }
        15..=17 => {
            let delta = theirs.delta_since(twice.docs[0].version());
            twice.both(|doc, _, _| merged(doc, &delta, b % 2 == 0));
        }
        18 => {
            // A full state, which mostly repeats known changes.
            let whole = theirs.whole();
            twice.both(|doc, _, _| merged(doc, &whole, b % 2 == 0));
        }
        19 | 20 if !deltas.is_empty() => {
            let delta = &deltas[b % deltas.len()];
            twice.both(|doc, _, _| merged(doc, delta, c % 2 == 0));
        }
        21 => {
            twice.both(|doc, _, _| {
                let saved = doc.save();
                *doc = Doc::load(doc.replica(), &saved).expect("own save");
                saved
            });
        }
        22 => {
            let undone = twice.both(|doc, undo, now| undone(undo.undo(doc, now)));
            deltas.extend(undone.map(|(delta, ..)| delta));
        }
        23 => {
            let redone = twice.both(|doc, undo, now| undone(undo.redo(doc, now)));
            deltas.extend(redone.map(|(delta, ..)| delta));
        }
        _ => _ = twice.both(|doc, _, now| doc.collect_garbage(now, 0, &[])),
    }
}

fn play(steps: &[Step]) {
    let mut world = [1, 2, 3].map(Twice::new);
    let mut deltas = Vec::new();
    for one in steps {
        step(&mut world, &mut deltas, one);
    }
}

/// A redo emits one patch per stored piece of the restored text. Texts with and without an editing index store
/// different pieces, so their patches match only after adjacent ones are joined.
#[test]
fn redo_of_long_insertion_emits_same_patches_for_packed_and_unpacked_text() {
    play(&[
        (1, 0, 0, 0, 0),
        (1, 0, 20, 0, 2386),
        (2, 11, 3, 1, 436),
        (2, 16, 10, 2, 2208),
        (2, 7, 14, 11, 1679),
        (2, 22, 0, 0, 0),
        (2, 23, 0, 0, 0),
    ]);
}

/// A redo that restores a list element with its text must emit equivalent patches whether or not the text has an editing index.
#[test]
fn redo_of_list_element_emits_same_patches_for_packed_and_unpacked_text() {
    play(&[
        (0, 6, 130, 696, 1068),
        (0, 3, 636, 585, 1070),
        (0, 14, 202, 145, 1074),
        (0, 22, 0, 0, 0),
        (0, 2, 17, 1102, 733),
        (0, 23, 0, 0, 0),
        (0, 22, 0, 0, 0),
        (0, 23, 0, 0, 0),
    ]);
}

proptest! {
    #![proptest_config(crate::testing::cases(100))]

    #[test]
    fn packed_text_behaves_like_unpacked_text(
        steps in prop::collection::vec(any::<(usize, u8, usize, usize, usize)>(), 1..40)
    ) {
        play(&steps);
    }
}
