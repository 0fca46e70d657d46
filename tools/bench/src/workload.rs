//! The workloads: recorded or generated editing histories, with one author or several.

mod editing;
mod random;
mod repository;
mod trace;
mod typing;

use crate::contender::Op;
use crate::op::{Add, BlockOp, ListOp, Patch, Put, Shown};
pub use random::Random;
pub use repository::{Event, Repository, repository};
use std::collections::HashSet;
use std::ops::Range;
pub use trace::{Trace, read_folder};
pub use typing::type_text;

/// A sequential or concurrent editing history.
pub struct History<O> {
    /// The name of the workload.
    pub name: String,
    /// A short description.
    pub about: String,
    /// All edits.
    pub ops: Vec<O>,
    /// The authors and causal order of the edits, if the history is concurrent.
    pub session: Option<Session>,
    /// The expected final content.
    pub end: Shown,
    /// Two further edits: the first for a remote replica, the second for the local one.
    pub extra: [O; 2],
    /// The expected content after both `extra` edits.
    pub after_extra: Shown,
}

/// The order in which the authors of a concurrent history edit and merge.
pub struct Session {
    /// The number of authors.
    pub agents: usize,
    /// The authors' turns, in causal order. In a turn, one author merges remote edits and then edits locally.
    pub turns: Vec<Turn>,
}

/// One author merges remote edits, then makes local ones.
pub struct Turn {
    /// The author's index.
    pub agent: usize,
    /// The indexes of the remote edits to merge first.
    pub merges: Vec<usize>,
    /// The indexes of the author's own edits.
    pub edits: Range<usize>,
}

impl<O: Op> History<O> {
    /// Creates a single-writer history. A plain structure computes the expected content.
    pub fn alone(name: &str, about: String, ops: Vec<O>, extra: impl Fn(&Shown) -> [O; 2]) -> Self {
        let end = shown_by_plain(ops.iter());
        let extra = extra(&end);
        let after_extra = shown_by_plain(ops.iter().chain(&extra));
        Self {
            name: name.to_owned(),
            about,
            ops,
            session: None,
            end,
            extra,
            after_extra,
        }
    }
}

/// Applies edits to a plain structure and returns its content.
pub fn shown_by_plain<'a, O: Op>(ops: impl Iterator<Item = &'a O>) -> Shown {
    let contenders = O::contenders();
    let plain = contenders.iter().find(|contender| contender.is_plain());
    let mut plain = plain.expect("each kind has a plain structure").structure(0);
    ops.for_each(|op| plain.apply(op));
    plain.read()
}

/// Sets random keys of a map `ops` times, out of `keys` distinct keys.
pub fn sets_over_keys(ops: usize, keys: usize) -> History<Put> {
    let mut random = Random::new(1);
    let puts = (0..ops).map(|_| Put {
        key: format!("key{}", random.below(keys)),
        value: random.number(),
    });
    let name = format!("map: {ops} sets over {keys} keys");
    History::alone(&name, String::new(), puts.collect(), |_| two_puts())
}

/// Each key is set once.
pub fn sets_of_distinct_keys(ops: usize) -> History<Put> {
    let mut random = Random::new(2);
    let puts = (0..ops).map(|key| Put {
        key: format!("key{key}"),
        value: random.number(),
    });
    let name = format!("map: {ops} sets of distinct keys");
    History::alone(&name, String::new(), puts.collect(), |_| two_puts())
}

fn two_puts() -> [Put; 2] {
    ["key1", "key2"].map(|key| Put {
        key: key.to_owned(),
        value: 7,
    })
}

/// Appends numbers to a list.
pub fn pushes(ops: usize) -> History<ListOp> {
    let mut random = Random::new(3);
    let pushes = (0..ops).map(|index| ListOp::Insert(index, random.number()));
    let name = format!("list: {ops} pushes");
    let middle = ops / 2;
    History::alone(&name, String::new(), pushes.collect(), |_| {
        [ListOp::Insert(middle, 1), ListOp::Insert(middle / 2, 2)]
    })
}

/// Edits a list of text blocks, as a note editor does. Of every five edits, one inserts a block with a sentence at a
/// random position, one changes that block's level, and three append a character to it.
pub fn blocks(ops: usize) -> History<BlockOp> {
    let mut random = Random::new(5);
    let (mut at, mut len) = (0, 0);
    let mut write = |number: usize| match number % 5 {
        0 => {
            at = random.below(number / 5 + 1);
            len = 20 + random.below(40);
            BlockOp::Insert(at, random.word(len))
        }
        1 => BlockOp::Level(at, random.number() % 4),
        _ => {
            len += 1;
            BlockOp::Type(at, len - 1, random.word(1).into())
        }
    };
    let edits = (0..ops).map(&mut write).collect();
    let name = format!("blocks: {ops} edits of a page");
    History::alone(&name, String::new(), edits, |_| {
        [BlockOp::Level(0, 7), BlockOp::Type(0, 3, "x".into())]
    })
}

/// Increments a counter by one, `ops` times.
pub fn increments(ops: usize) -> History<Add> {
    let name = format!("counter: {ops} increments");
    History::alone(&name, String::new(), vec![Add(1); ops], |_| {
        [Add(2), Add(3)]
    })
}

/// Converts a recorded trace into a history.
pub fn from_trace(trace: Trace) -> History<Patch> {
    let about = trace.about();
    let extra = two_patches(&trace.end);
    let after_extra = shown_by_plain(
        [&Patch::ascii(0, 0, trace.end.clone())]
            .into_iter()
            .chain(&extra),
    );
    History {
        name: trace.name,
        about,
        ops: trace.patches,
        session: trace.session,
        end: Shown::Text(trace.end),
        extra,
        after_extra,
    }
}

/// A generated history of typing.
pub fn typed(name: &str, ops: usize, seed: u64) -> History<Patch> {
    generated_text(name, type_text(ops, &mut Random::new(seed)))
}

/// A generated history of larger edits.
pub fn words_lines_and_pastes(ops: usize) -> History<Patch> {
    let ops = editing::edit_text(ops, &mut Random::new(6));
    generated_text("words, lines and pastes", ops)
}

fn generated_text(name: &str, ops: Vec<Patch>) -> History<Patch> {
    let about = format!("made up, {} edits", ops.len());
    History::alone(name, about, ops, |end| match end {
        Shown::Text(end) => two_patches(end),
        Shown::Numbers { .. } => unreachable!("a text workload produces text"),
    })
}

/// Returns two one-character insertions: one in the middle of `text`, and one a third of the way in.
fn two_patches(text: &str) -> [Patch; 2] {
    let chars = text.chars().count();
    [2, 3].map(|part| {
        let at = chars / part;
        let at_byte = text
            .char_indices()
            .nth(at)
            .map_or(text.len(), |(byte, _)| byte);
        Patch {
            at,
            at_byte,
            inserted: "x".into(),
            ..Patch::default()
        }
    })
}

/// Builds the edit and merge order of a concurrent trace. Each transaction has an author, the indexes of its parent
/// transactions, and a range of edits.
pub fn session(transactions: &[(usize, Vec<usize>, Range<usize>)]) -> Session {
    let agents = transactions
        .iter()
        .map(|(agent, ..)| agent + 1)
        .max()
        .unwrap_or(0);
    let mut seen = vec![HashSet::new(); agents];
    let mut turns = Vec::new();
    for (number, (agent, parents, edits)) in transactions.iter().enumerate() {
        let mut missing = Vec::new();
        let mut unseen: Vec<usize> = parents.clone();
        while let Some(parent) = unseen.pop() {
            if seen[*agent].insert(parent) {
                missing.push(parent);
                unseen.extend(&transactions[parent].1);
            }
        }
        missing.sort_unstable();
        let merges = missing
            .iter()
            .flat_map(|&seen| transactions[seen].2.clone());
        turns.push(Turn {
            agent: *agent,
            merges: merges.collect(),
            edits: edits.clone(),
        });
        seen[*agent].insert(number);
    }
    Session { agents, turns }
}
