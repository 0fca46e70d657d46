//! A replica merges the whole state of another replica, as one update.
//!
//! Unlike the rows of an editing history, these do not include reading the result.

use super::{Budget, Sample, prepared, sample, take_turns};
use crate::contender::{Contender, Op};
use crate::measure::Cap;
use crate::table::{Column, Table, Unit};
use crate::workload::History;
use anyhow::{Result, ensure};

const WITHOUT_EVENTS: &str = "i1 merge whole state into empty (ms)";
const WITH_EVENTS: &str = "i2 merge whole state into empty, with change events (ms)";
const INTO_HALF: &str = "i3 merge whole state into a replica that has half (ms)";

const ROWS: [(&str, Unit); 3] = [
    (WITHOUT_EVENTS, Unit::Ms),
    (WITH_EVENTS, Unit::Ms),
    (INTO_HALF, Unit::Ms),
];

/// One engine's whole state after half of the edits, and after all of them.
struct States {
    half: Vec<u8>,
    all: Vec<u8>,
}

/// Returns the names of this workload's measurements.
pub fn names() -> Vec<&'static str> {
    ROWS.iter().map(|(name, _)| *name).collect()
}

/// Runs the measurements that `wanted` selects. `history` must have a single author.
pub fn run<O: Op>(
    history: &History<O>,
    contenders: &[Contender<O>],
    wanted: &dyn Fn(&str) -> bool,
    budget: &Budget,
) -> Result<Option<Table>> {
    let rows: Vec<_> = ROWS.into_iter().filter(|(name, _)| wanted(name)).collect();
    let contenders: Vec<_> = contenders.iter().filter(|c| !c.is_plain()).collect();
    if rows.is_empty() || contenders.is_empty() {
        return Ok(None);
    }
    let (mut columns, mut recorded) = (Vec::new(), Vec::new());
    for contender in &contenders {
        let (name, is_plain) = (contender.name, false);
        columns.push(Column { name, is_plain });
        let cap = Cap::of(3 * budget.cap);
        recorded.push(prepared(name, || Ok(record(history, contender, &cap)))?);
    }
    let title = history.name.clone();
    let table = take_turns(title, columns, &rows, budget, |row, column| {
        let Some(States { half, all }) = &recorded[column] else {
            return Ok(Sample::Because("editing takes too long, or fails"));
        };
        let (row, contender) = (rows[row].0, contenders[column]);
        let mut receiver = contender.new_replica(2).expect("the contender is a CRDT");
        if row == INTO_HALF {
            receiver.merge(half);
            // Force a lazily loaded document to decode now, so that only the second merge is timed.
            drop(receiver.read());
        }
        let updates = std::slice::from_ref(all);
        let (sample, ()) = sample(1, budget.cap, |cap| match row {
            WITH_EVENTS => (receiver.merge_each_with_events(updates, cap), ()),
            _ => (receiver.merge_each(updates, cap), ()),
        });
        let (name, shown) = (contender.name, receiver.read());
        ensure!(shown == history.end, "{name} shows {shown:?}");
        Ok(sample)
    })?;
    Ok(Some(table))
}

/// Makes the edits and encodes both states. Returns `None` if the time runs out, or if the engine cannot encode its state.
fn record<O: Op>(history: &History<O>, contender: &Contender<O>, cap: &Cap) -> Option<States> {
    let mut sender = contender.new_replica(1)?;
    let mut state_after = |ops: &[O]| {
        let is_done = sender.apply_each(ops, cap) == ops.len();
        is_done.then(|| sender.full())?
    };
    let (first, second) = history.ops.split_at(history.ops.len() / 2);
    Some(States {
        half: state_after(first)?,
        all: state_after(second)?,
    })
}
