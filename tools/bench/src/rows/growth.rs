//! Measures how Driftwood's cost scales: the cost at ten times the size, divided by the cost at the base size.
//! Operations that are O(log n) give a little over 10 while the data fits in the CPU caches. Beyond that, plain
//! structures slow down too, so they are shown for comparison.

pub mod counted;
mod documents;

use crate::contender::{Contender, OURS, Op};
use crate::measure::{Cap, memory, timed};
use crate::op::{ListOp, Patch, Put};
use crate::table::{Unit, number_shown};
use crate::workload::Random;
use std::fmt::Write;
use std::time::Duration;

/// The highest acceptable cost ratio for ten times the size.
const TIMES_MAX: f64 = 12.0;

/// The time limit for one measurement. Quadratic behaviour would never finish at a million edits.
const LIMIT: Duration = Duration::from_secs(15);

/// The number of measurements at each size. The lowest result is reported, because the first run is slower and other processes
/// add noise.
const ROUNDS: usize = 3;

/// One metric at the base size and at ten times that size. A value of `None` means that the time ran out.
struct Growth {
    name: String,
    unit: Unit,
    small: Option<f64>,
    large: Option<f64>,
}

/// Runs the cases that `wanted` selects at `size` and at ten times `size`, and returns a Markdown table. `session` is a
/// typing trace.
pub fn run(size: usize, session: &[Patch], wanted: &dyn Fn(&str) -> bool) -> String {
    let mut grown = Vec::new();
    let ten = session_ten_times(session);
    compare(
        "session, ten times over",
        [session, &ten],
        wanted,
        &mut grown,
    );
    for (name, make) in KINDS_OF_TEXT {
        compare(name, [&make(size), &make(10 * size)], wanted, &mut grown);
    }
    compare(
        "map, distinct keys",
        [&puts(size), &puts(10 * size)],
        wanted,
        &mut grown,
    );
    compare(
        "list, pushes",
        [&pushes(size), &pushes(10 * size)],
        wanted,
        &mut grown,
    );
    let name = "text, one replica per edit: merge one by one";
    let cost = |peers| crowd(peers, LIMIT);
    compare_one(name, size / 100, wanted, cost, &mut grown);
    let name = "text, two replicas alternating at the end (leans right): edit, encode, merge";
    let cost = |turns| in_turn(turns, LIMIT);
    compare_one(name, size / 10, wanted, cost, &mut grown);
    for (name, cost) in documents::DOCUMENTS {
        compare_one(name, size / 100, wanted, cost, &mut grown);
    }
    if grown.is_empty() {
        return String::new();
    }
    let table = markdown(size, &grown);
    println!("{table}");
    table + "\n"
}

type MakeText = fn(usize) -> Vec<Patch>;
const KINDS_OF_TEXT: [(&str, MakeText); 4] = [
    ("text, one-character runs at random", scattered),
    ("text, always at the start (leans left)", leaning_left),
    ("text, always at the end", |size| {
        (0..size).map(|at| Patch::ascii(at, 0, "x")).collect()
    }),
    ("text, written and deleted at random", written_and_deleted),
];

/// Repeats the session ten times. Each repetition edits in front of the existing text.
fn session_ten_times(session: &[Patch]) -> Vec<Patch> {
    (0..10).flat_map(|_| session.iter().cloned()).collect()
}

fn scattered(size: usize) -> Vec<Patch> {
    let mut random = Random::new(31);
    (0..size)
        .map(|len| Patch::ascii(random.below(len + 1), 0, "x"))
        .collect()
}

fn leaning_left(size: usize) -> Vec<Patch> {
    (0..size).map(|_| Patch::ascii(0, 0, "x")).collect()
}

fn written_and_deleted(size: usize) -> Vec<Patch> {
    let mut random = Random::new(32);
    let mut len = 0;
    let edit = |_| {
        if len > 0 && random.one_in(3) {
            len -= 1;
            return Patch::ascii(random.below(len + 1), 1, "");
        }
        len += 1;
        Patch::ascii(random.below(len), 0, "x")
    };
    (0..size).map(edit).collect()
}

fn puts(size: usize) -> Vec<Put> {
    let put = |key| Put {
        key: format!("key{key}"),
        value: 1,
    };
    (0..size).map(put).collect()
}

fn pushes(size: usize) -> Vec<ListOp> {
    (0..size).map(|index| ListOp::Insert(index, 1)).collect()
}

fn ours<O: Op>() -> Contender<O> {
    let found = O::contenders()
        .into_iter()
        .find(|contender| contender.name == OURS);
    found.expect("Driftwood has every kind of container")
}

/// Measures one editing workload at the base size and at ten times that size.
fn compare<O: Op>(
    name: &str,
    both: [&[O]; 2],
    wanted: &dyn Fn(&str) -> bool,
    grown: &mut Vec<Growth>,
) {
    if !wanted(name) {
        return;
    }
    // Skip the larger size if the smaller one already times out.
    let mut kept = [costs(both[0], LIMIT), Vec::new()];
    let finished = kept[0].iter().all(|(.., number)| number.is_some());
    for _ in 0..if finished { ROUNDS } else { 0 } {
        for (kept, ops) in kept.iter_mut().zip(both) {
            keep_least(kept, costs(ops, LIMIT));
        }
    }
    let [small, large] = kept;
    for (what, unit, small) in small {
        let large = large.iter().find(|cost| cost.0 == what);
        grown.push(Growth {
            name: format!("{name}: {what}"),
            unit,
            small,
            large: large.and_then(|cost| cost.2),
        });
    }
    let all = O::contenders();
    for plain in all.iter().filter(|contender| contender.is_plain()) {
        let [small, large] = both.map(|ops| {
            least(|| {
                let mut structure = plain.structure(1);
                let (ms, done) = timed(|| structure.apply_each(ops, &Cap::of(LIMIT)));
                (done == ops.len()).then_some(ms)
            })
        });
        grown.push(Growth {
            name: format!("{name}: edit in {}*", plain.name),
            unit: Unit::Ms,
            small,
            large,
        });
    }
}

/// Updates `least` to the minimum of each metric in `least` and `next`.
fn keep_least(least: &mut Vec<Cost>, next: Vec<Cost>) {
    if least.is_empty() {
        *least = next;
        return;
    }
    for (least, (.., next)) in least.iter_mut().zip(next) {
        let both = least.2.zip(next);
        least.2 = both.map(|(least, next)| least.min(next));
    }
}

/// A metric's name, unit and value. The value is `None` if the time ran out.
type Cost = (&'static str, Unit, Option<f64>);

fn costs<O: Op>(ops: &[O], limit: Duration) -> Vec<Cost> {
    let ours = ours::<O>();
    let mut doc = ours.new_replica(1).expect("Driftwood is a CRDT contender");
    let (edit, updates) = timed(|| doc.apply_each_encoded(ops, &Cap::of(limit)));
    if updates.len() < ops.len() {
        return vec![("edit, encode", Unit::Ms, None)];
    }
    let mut other = ours.new_replica(2).expect("Driftwood is a CRDT contender");
    let (merge, merged) = timed(|| other.merge_each(&updates, &Cap::of(limit)));
    let all = merged == updates.len();
    assert!(
        !all || doc.read() == other.read(),
        "who has merged all shows the same"
    );
    // Time the save before any other full encoding, which would fill Driftwood's encoding cache. Also time it before dropping
    // `other` and `updates`, because the allocator defers the work of freeing them to later allocations.
    let (save, saved) = timed(|| doc.save());
    drop((other, updates));
    let full = doc.full().expect("Driftwood can encode its full history");
    let mut third = ours.new_replica(3).expect("Driftwood is a CRDT contender");
    let (merge_full, ()) = timed(|| third.merge(&full));
    drop(third);
    let (load, _) = timed(|| ours.load_structure(4, &saved));
    let (used, _loaded) = memory(|| ours.load_structure(4, &saved));
    // Keep these results in the order in which they were timed: the `counted` module matches instruction counts to them
    // by position.
    vec![
        ("edit, encode", Unit::Ms, Some(edit)),
        ("merge one by one", Unit::Ms, all.then_some(merge)),
        ("save", Unit::Ms, Some(save)),
        ("merge all", Unit::Ms, Some(merge_full)),
        ("load", Unit::Ms, Some(load)),
        ("saved", Unit::Bytes, Some(saved.len() as f64)),
        ("heap, loaded", Unit::Bytes, Some(used.held as f64)),
    ]
}

/// Returns the minimum over [`ROUNDS`] runs, or `None` if any of them timed out.
fn least(cost: impl Fn() -> Option<f64>) -> Option<f64> {
    let rounds: Option<Vec<f64>> = (0..ROUNDS).map(|_| cost()).collect();
    rounds?.into_iter().reduce(f64::min)
}

/// Measures a case that has a single metric, at `size` and at ten times `size`.
fn compare_one(
    name: &str,
    size: usize,
    wanted: &dyn Fn(&str) -> bool,
    cost: documents::Measure,
    grown: &mut Vec<Growth>,
) {
    if wanted(name) {
        let small = least(|| cost(size));
        let large = small.and_then(|_| least(|| cost(10 * size)));
        let name = name.to_owned();
        grown.push(Growth {
            name,
            unit: Unit::Ms,
            small,
            large,
        });
    }
}

/// Times one replica merging one edit from each of `peers` other replicas.
fn crowd(peers: usize, limit: Duration) -> Option<f64> {
    let ours = ours::<Patch>();
    let update = |number| {
        let peer = ours.new_replica(number as u64);
        peer.expect("Driftwood is a CRDT contender")
            .apply_encoded(&Patch::ascii(0, 0, "hello"))
    };
    let updates: Vec<_> = (1..=peers).map(update).collect();
    let mut all = ours.new_replica(0).expect("Driftwood is a CRDT contender");
    let (ms, merged) = timed(|| all.merge_each(&updates, &Cap::of(limit)));
    (merged == peers).then_some(ms)
}

/// Times two replicas that take turns appending a character. In the text CRDT's Fugue tree, each character becomes a separate
/// node and the right child of the previous one.
fn in_turn(size: usize, limit: Duration) -> Option<f64> {
    let ours = ours::<Patch>();
    let mut peers = [1, 2].map(|number| {
        ours.new_replica(number)
            .expect("Driftwood is a CRDT contender")
    });
    let turns: Vec<usize> = (0..size).collect();
    let (ms, made) = timed(|| {
        Cap::of(limit).each(&turns, |&at| {
            let update = peers[at % 2].apply_encoded(&Patch::ascii(at, 0, "x"));
            peers[(at + 1) % 2].merge(&update);
        })
    });
    (made == size).then_some(ms)
}

fn markdown(size: usize, grown: &[Growth]) -> String {
    let mut out = format!(
        "### growth of Driftwood's cost, from {size} edits (turns: a tenth; replicas, pieces, marks, blocks and nodes: a hundredth)\n\n"
    );
    out.push_str("Growth above 12 times is bold. That is the target for the session and for maps. The worst cases target O(log n) per edit;\ntheir remaining cost is mostly memory latency, so the next table counts instructions.\n\n");
    out.push_str("| measure | at the size | at ten times | times |\n| :- | -: | -: | -: |\n");
    for Growth {
        name,
        unit,
        small,
        large,
    } in grown
    {
        let unit_shown = if *unit == Unit::Ms { " ms" } else { " bytes" };
        let shown = |number: &Option<f64>| match number {
            Some(number) => number_shown(*number, *unit) + unit_shown,
            None => format!("not finished in {} s", LIMIT.as_secs()),
        };
        let times = match (small, large) {
            (Some(small), Some(large)) if large / small <= TIMES_MAX => {
                format!("{:.1}", large / small)
            }
            (Some(small), Some(large)) => format!("**{:.1}**", large / small),
            _ => "**too many**".to_owned(),
        };
        let _ = writeln!(
            out,
            "| {name} | {} | {} | {times} |",
            shown(small),
            shown(large)
        );
    }
    out
}
