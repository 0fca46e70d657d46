//! The measurements (rows) of each workload, and the loop that alternates between contenders.

pub mod branches;
pub mod crowd;
pub mod growth;
pub mod history;
pub mod offline;
pub mod whole;

use crate::contender::OURS;
use crate::measure::{Cap, timed};
use crate::table::{Cell, Column, Table, Unit};
use anyhow::Result;
use std::panic::{self, AssertUnwindSafe};
use std::time::Duration;

/// The time limits of a run.
#[derive(Clone, Copy)]
pub struct Budget {
    /// How many times each engine is measured for each table row.
    pub rounds: usize,
    /// The time budget of one engine for one table row, in milliseconds. Once it is used up, the engine skips further rounds.
    pub row_ms: f64,
    /// The time limit for one sample.
    pub cap: Duration,
}

/// One measurement of one contender.
pub enum Sample {
    /// The CPU time taken, in milliseconds.
    Took(f64),
    /// A deterministic value, which needs only one sample.
    Exact(f64),
    /// The time ran out: the steps done, and the total steps.
    Unfinished(usize, usize),
    /// The reason why there is no number. The contender loses the row.
    Because(&'static str),
    /// The row does not apply to this contender.
    Absent,
}

/// Times `work` with a time limit. `work` returns how many of the `of` steps it completed, and its result.
pub fn sample<T>(of: usize, limit: Duration, work: impl FnOnce(&Cap) -> (usize, T)) -> (Sample, T) {
    let cap = Cap::of(limit);
    let (ms, (done, made)) = timed(|| work(&cap));
    let sample = if done < of {
        Sample::Unfinished(done, of)
    } else {
        Sample::Took(ms)
    };
    (sample, made)
}

/// The samples of one engine for one table row, over all rounds.
#[derive(Default)]
struct Turns {
    times: Vec<f64>,
    used_ms: f64,
    verdict: Option<Cell>,
}

impl Turns {
    /// Takes one round's samples. Short measurements are repeated, because a single one is too imprecise.
    fn take(&mut self, budget: &Budget, mut measure: impl FnMut() -> Result<Sample>) -> Result<()> {
        const A_TURN_MS: f64 = 20.0;
        const SAMPLES_MAX: usize = 20;
        let mut turn_ms = 0.0;
        for _ in 0..SAMPLES_MAX {
            if self.verdict.is_some() || self.used_ms > budget.row_ms || turn_ms > A_TURN_MS {
                break;
            }
            match measure()? {
                // A single call, such as a load, cannot be interrupted at the limit.
                Sample::Took(ms) if ms / 1e3 > budget.cap.as_secs_f64() => {
                    self.verdict = Some(Cell::Unfinished(budget.cap.as_secs_f64(), 1.0));
                }
                Sample::Took(ms) => {
                    self.times.push(ms);
                    self.used_ms += ms;
                    turn_ms += ms;
                }
                Sample::Exact(number) => self.verdict = Some(Cell::Number(number)),
                Sample::Unfinished(done, of) => {
                    let part = done as f64 / of as f64;
                    self.verdict = Some(Cell::Unfinished(budget.cap.as_secs_f64(), part));
                }
                Sample::Because(why) => self.verdict = Some(Cell::Because(why)),
                Sample::Absent => self.verdict = Some(Cell::Empty),
            }
        }
        Ok(())
    }

    fn cell(mut self) -> Cell {
        match self.verdict {
            Some(cell) => cell,
            None => median(&mut self.times).map_or(Cell::Empty, Cell::Number),
        }
    }
}

/// Runs `work` for the engine `name`. If a third-party engine panics or gives a wrong result, the failure is shown in
/// the result table. A failure of Driftwood ends the run.
pub fn guarded(name: &str, work: impl FnOnce() -> Result<Sample>) -> Result<Sample> {
    if name == OURS {
        return work();
    }
    match panic::catch_unwind(AssertUnwindSafe(work)) {
        Ok(Err(wrong)) => {
            eprintln!("{wrong:#}");
            Ok(Sample::Because("wrong result"))
        }
        Ok(measured) => measured,
        Err(_) => Ok(Sample::Because("panics")),
    }
}

/// Runs an engine's setup. Returns `None` if the setup of a third-party engine fails.
pub fn prepared<T>(name: &str, work: impl FnOnce() -> Result<Option<T>>) -> Result<Option<T>> {
    let mut made = None;
    guarded(name, || {
        made = work()?;
        Ok(Sample::Absent)
    })?;
    Ok(made)
}

fn median(times: &mut [f64]) -> Option<f64> {
    times.sort_by(f64::total_cmp);
    let middle = times.len() / 2;
    match times.len() {
        0 => None,
        len if len % 2 == 1 => Some(times[middle]),
        _ => Some(f64::midpoint(times[middle - 1], times[middle])),
    }
}

/// Fills a table. Each round measures every row, and each row measures every contender in turn.
pub fn take_turns(
    title: String,
    columns: Vec<Column>,
    rows: &[(&'static str, Unit)],
    budget: &Budget,
    mut measure: impl FnMut(usize, usize) -> Result<Sample>,
) -> Result<Table> {
    let mut turns: Vec<Vec<Turns>> = Vec::new();
    turns.resize_with(rows.len(), || {
        columns.iter().map(|_| Turns::default()).collect()
    });
    for _ in 0..budget.rounds {
        for (row, turns) in turns.iter_mut().enumerate() {
            for (column, turns) in turns.iter_mut().enumerate() {
                let name = columns[column].name;
                turns.take(budget, || guarded(name, || measure(row, column)))?;
            }
        }
    }
    let cells = turns
        .into_iter()
        .map(|row| row.into_iter().map(Turns::cell).collect());
    let rows = rows
        .iter()
        .zip(cells)
        .map(|(&(name, unit), cells)| (name, unit, cells));
    let mut table = Table {
        title,
        columns,
        rows: rows.collect(),
    };
    // Drop the rows that apply to no contender in this workload.
    table
        .rows
        .retain(|(_, _, cells)| cells.iter().any(|cell| *cell != Cell::Empty));
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_that_ends_after_the_time_limit_is_unfinished() -> Result<()> {
        let budget = Budget {
            rounds: 1,
            row_ms: 0.0,
            cap: Duration::from_secs(12),
        };
        for (ms, cell) in [
            (11_999.0, Cell::Number(11_999.0)),
            (12_001.0, Cell::Unfinished(12.0, 1.0)),
        ] {
            let mut turns = Turns::default();
            turns.take(&budget, || Ok(Sample::Took(ms)))?;
            assert_eq!(turns.cell(), cell);
        }
        Ok(())
    }

    #[test]
    fn median_is_the_middle_value_or_none_without_samples() {
        assert_eq!(median(&mut [3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&mut [4.0, 1.0, 2.0, 3.0]), Some(2.5));
        assert_eq!(median(&mut []), None);
    }
}
