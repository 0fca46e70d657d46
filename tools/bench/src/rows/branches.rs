//! One replica merges the commits that many authors made on branches.

use super::{Budget, Sample, prepared, sample, take_turns};
use crate::contender::Contender;
use crate::measure::Cap;
use crate::op::Patch;
use crate::table::{Column, Table, Unit};
use crate::workload::{Event, Repository};
use anyhow::{Result, ensure};
use std::collections::VecDeque;

const WITHOUT_EVENTS: &str = "h1 merge commits one by one (ms)";
const WITH_EVENTS: &str = "h2 merge commits one by one, with change events (ms)";
const SIZE: &str = "h3 all commits (bytes)";

const ROWS: [(&str, Unit); 3] = [
    (WITHOUT_EVENTS, Unit::Ms),
    (WITH_EVENTS, Unit::Ms),
    (SIZE, Unit::Bytes),
];

/// The replica number of the main branch, distinct from every author's number.
const MAIN: u64 = 5_000;

/// Returns the names of this workload's measurements.
pub fn names() -> Vec<&'static str> {
    ROWS.iter().map(|(name, _)| *name).collect()
}

/// Runs the measurements that `wanted` selects.
pub fn run(
    repository: &Repository,
    contenders: &[Contender<Patch>],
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
        recorded.push(prepared(name, || Ok(record(repository, contender, &cap)))?);
    }
    let title = repository.name.clone();
    let table = take_turns(title, columns, &rows, budget, |row, column| {
        let Some(updates) = &recorded[column] else {
            return Ok(Sample::Because("editing takes too long, or fails"));
        };
        let (row, contender) = (rows[row].0, contenders[column]);
        if row == SIZE {
            let bytes: usize = updates.iter().map(Vec::len).sum();
            return Ok(Sample::Exact(bytes as f64));
        }
        let mut main = contender
            .new_replica(MAIN)
            .expect("the contender is a CRDT");
        let (sample, ()) = sample(updates.len(), budget.cap, |cap| match row {
            WITH_EVENTS => (main.merge_each_with_events(updates, cap), ()),
            _ => (main.merge_each(updates, cap), ()),
        });
        if let Sample::Took(_) = sample {
            let (name, shown) = (contender.name, main.read());
            ensure!(shown == repository.end, "{name} shows {shown:?}");
        }
        Ok(sample)
    })?;
    Ok(Some(table))
}

/// Returns the updates in the order in which the main branch merges them, or `None` if the time runs out.
fn record(
    repository: &Repository,
    contender: &Contender<Patch>,
    cap: &Cap,
) -> Option<Vec<Vec<u8>>> {
    let mut main = contender.new_replica(MAIN)?;
    let (mut open, mut merged) = (VecDeque::new(), Vec::new());
    for event in &repository.events {
        if cap.is_over() {
            return None;
        }
        match event {
            Event::Branch { author, commits } => {
                let mut branch = contender.load_replica(1 + *author as u64, &main.save())?;
                let mut updates = Vec::new();
                for commit in commits {
                    updates.extend(branch.commit(commit, cap)?);
                }
                open.push_back(updates);
            }
            Event::Merge => {
                let updates = open.pop_front().expect("a branch is open");
                updates.iter().for_each(|update| main.merge(update));
                merged.extend(updates);
            }
        }
    }
    Some(merged)
}
