//! The steps of a schedule, and their generation from a seed.

use driftwood_crdt::Kind;

use super::fork::Act;
use super::rng::Rng;
use crate::support;

/// An insertion treats tombstones differently once they are an hour old.
const LONG_PAUSE_MS: u64 = 2 * 60 * 60 * 1_000;

/// The random numbers behind one edit. They are interpreted against the current state, so a schedule stays valid when
/// shrinking removes steps.
#[derive(Clone, Debug)]
pub(crate) struct Draw {
    /// The path to a container. Each segment is an index that selects a name, and a container kind.
    pub way: Vec<(usize, Kind)>,
    pub what: usize,
    pub at: usize,
    pub len: usize,
    pub content: usize,
}

/// One step of a random schedule. Replica and delta indexes are taken modulo the number of replicas or deltas.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// A replica edits at time `now`. Uncommitted changes are sent with the next commit.
    Edit {
        who: usize,
        now: u64,
        draws: Vec<Draw>,
        commit: bool,
    },
    /// A replica receives any earlier delta, possibly late, twice or too early.
    Deliver { to: usize, which: usize },
    /// A replica receives a recent delta.
    DeliverNew { to: usize, back: usize },
    /// A replica catches up with another.
    Sync { from: usize, to: usize },
    /// A replica sends the delta that another replica needs to catch up, but the delta is not delivered yet.
    Send { from: usize, to: usize },
    /// A replica is saved and loaded, under the same ID or a new one.
    Reload { who: usize, renamed: bool },
    /// A replica switches to a new ID.
    Rename { who: usize },
    /// A replica garbage-collects the tombstones that have been unused for `grace` milliseconds.
    Reclaim { who: usize, now: u64, grace: u64 },
    /// A replica writes initial content with `Doc::seed`.
    Seed { who: usize, which: usize },
    /// A replica receives a delta with one corrupted byte.
    Damage {
        to: usize,
        which: usize,
        at: usize,
        byte: u8,
    },
    /// Throwaway clones of some replicas undo, redo and edit. The original replicas are unaffected.
    Fork {
        who: usize,
        now: u64,
        acts: Vec<Act>,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    pub seed: u64,
    pub replicas: usize,
    pub steps: Vec<Step>,
}

/// The random parameters that shape one schedule. They concentrate edits on a few containers, so that the edits conflict.
struct Habits {
    names: usize,
    roots: Vec<Kind>,
    depth: usize,
    kinds: Vec<Kind>,
    /// The clock skew between replicas.
    skew: usize,
    draws: usize,
    /// If set, replicas collect garbage often, with this grace period.
    tidy: Option<u64>,
    /// The least time between steps.
    pause_ms: u64,
    /// The number of positions at which edits start. Repeated insertions at one position use a cache.
    positions: usize,
    lengths: usize,
}

impl Schedule {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let replicas = match rng.below(8) {
            0..=2 => 2,
            3 | 4 => 3,
            5 => 4,
            _ => rng.between(5, 8),
        };
        let mut habits = Habits::new(&mut rng);
        match seed % 16 {
            6 => habits = Habits::prepending(),
            14 => habits.pause_ms = LONG_PAUSE_MS,
            _ => {}
        }
        let replicas = habits.tidy.map_or(replicas, |_| 2);
        let count = rng.between(20, 60);
        let mut clock = 1_000;
        let steps = (0..count).map(|_| {
            clock += habits.pause_ms + rng.below(3) as u64;
            // Sometimes advance the clock by up to 200 s, because lists and texts record the time of a write only to the minute.
            if rng.one_in(12) {
                clock += 1_000 * rng.between(1, 200) as u64;
            }
            step(&mut rng, &habits, clock)
        });
        let steps = steps.collect();
        Self {
            seed,
            replicas,
            steps,
        }
    }
}

impl Habits {
    /// Rare edits at the start of one text.
    fn prepending() -> Self {
        Self {
            names: 1,
            roots: vec![Kind::Text],
            depth: 1,
            kinds: Vec::new(),
            skew: 0,
            draws: 1,
            tidy: Some(100 * LONG_PAUSE_MS),
            pause_ms: LONG_PAUSE_MS,
            positions: 1,
            lengths: 2,
        }
    }

    fn new(rng: &mut Rng) -> Self {
        let some = |rng: &mut Rng, most: usize| -> Vec<Kind> {
            let count = rng.between(1, most);
            (0..count).map(|_| *rng.pick(&Kind::ALL)).collect()
        };
        let tidy = rng.one_in(5).then(|| *rng.pick(&[0, 1, 2, 4]));
        Self {
            names: if tidy.is_some() { 1 } else { rng.between(1, 3) },
            roots: match rng.below(6) {
                _ if tidy.is_some() => vec![*rng.pick(&[Kind::Text, Kind::List, Kind::Tree])],
                0 => Kind::ALL.to_vec(),
                1 => vec![Kind::Map],
                3 => vec![Kind::Text],
                4 => vec![Kind::Tree],
                2 => vec![Kind::List, Kind::Map, Kind::Text, Kind::Tree],
                _ => some(rng, 2),
            },
            depth: if tidy.is_some() { 1 } else { rng.between(1, 3) },
            kinds: if rng.one_in(2) {
                Kind::ALL.to_vec()
            } else {
                some(rng, 3)
            },
            skew: *rng.pick(&[0, 2, 40, 45_000]),
            draws: rng.between(1, 3),
            tidy,
            pause_ms: 0,
            positions: 1_000,
            lengths: 1_000,
        }
    }
}

fn step(rng: &mut Rng, habits: &Habits, clock: u64) -> Step {
    let (from, to, which) = (rng.below(840), rng.below(840), rng.below(840));
    if let Some(grace) = habits.tidy.filter(|_| rng.one_in(6)) {
        let (who, now) = (from, clock);
        return Step::Reclaim { who, now, grace };
    }
    match rng.below(100) {
        0..=46 => {
            let skew = (from % 8 * habits.skew) as u64;
            let back = if rng.one_in(8) {
                rng.below(60) as u64
            } else {
                0
            };
            Step::Edit {
                who: from,
                now: (clock + skew).saturating_sub(back),
                draws: (0..rng.between(1, habits.draws))
                    .map(|_| draw(rng, habits))
                    .collect(),
                commit: !rng.one_in(8),
            }
        }
        47 => Step::Fork {
            who: from,
            now: clock,
            acts: (0..rng.between(2, 10)).map(|_| act(rng)).collect(),
        },
        48..=57 => Step::Deliver { to, which },
        58..=69 => Step::DeliverNew {
            to,
            back: rng.below(6),
        },
        70..=83 => Step::Sync { from, to },
        84..=89 => Step::Send { from, to },
        90..=92 => Step::Reload {
            who: from,
            renamed: rng.one_in(6),
        },
        93 => Step::Rename { who: from },
        94..=97 => Step::Reclaim {
            who: from,
            now: clock,
            grace: *rng.pick(&[0, 0, 1, 20_000]),
        },
        98 => Step::Seed { who: from, which },
        _ => Step::Damage {
            to,
            which,
            at: rng.below(10_000),
            byte: rng.below(256) as u8,
        },
    }
}

fn act(rng: &mut Rng) -> Act {
    let (who, which) = (rng.below(840), rng.below(840));
    match rng.below(19) {
        16 | 17 => Act::Revert(who),
        18 => Act::Erase(who),
        0..=4 => Act::Undo(who),
        5 | 6 => Act::Redo(who),
        7..=9 => {
            let what = rng.below(256) as u8;
            Act::Edit(
                who,
                what,
                [rng.below(1_000), rng.below(1_000), rng.below(1_000)],
            )
        }
        10 => Act::Other(support::Step::Deliver(who, which)),
        11 => Act::Other(support::Step::Reload(who)),
        12 => Act::Other(support::Step::Reclaim(who)),
        _ => Act::Other(support::Step::Sync(who, which)),
    }
}

fn draw(rng: &mut Rng, habits: &Habits) -> Draw {
    let depth = rng.between(1, habits.depth);
    let way = (0..depth).map(|level| {
        let kinds = if level == 0 {
            &habits.roots
        } else {
            &habits.kinds
        };
        // Favour container kinds that can have children, except in the last segment.
        let kind = if level + 1 < depth && rng.one_in(2) {
            *rng.pick(&[Kind::Map, Kind::List, Kind::Tree])
        } else {
            *rng.pick(kinds)
        };
        (rng.below(habits.names), kind)
    });
    Draw {
        way: way.collect(),
        what: rng.below(1_000),
        at: rng.below(habits.positions),
        len: rng.below(habits.lengths),
        content: rng.below(1_000),
    }
}
