//! Counts instructions per edit at three sizes. Unlike times, the counts are deterministic and independent of CPU
//! caches. If an edit is O(log n), each tenfold increase in size adds about the same number of instructions.
//!
//! The benchmark runs itself under callgrind, which dumps its count whenever [`timed`](crate::measure::timed) reads the
//! clock.

use super::{Cost, costs, crowd, in_turn, leaning_left, puts, scattered};
use crate::measure::CLOCK;
use crate::table::{Unit, number_shown};
use anyhow::{Context, Result, ensure};
use std::fmt::Write;
use std::io::ErrorKind;
use std::process::{self, Command};
use std::time::Duration;
use std::{env, fs, thread};

/// No time limit, because everything is fifty times slower under callgrind.
const LIMIT: Duration = Duration::MAX;

/// A benchmark case: its name, a divisor that reduces its workload size, and the function that runs it.
type Case = (&'static str, usize, fn(usize) -> Vec<Cost>);

const CASES: [Case; 5] = [
    ("text, one-character runs at random", 1, |size| {
        costs(&scattered(size), LIMIT)
    }),
    ("text, always at the start (leans left)", 1, |size| {
        costs(&leaning_left(size), LIMIT)
    }),
    (
        "text, two replicas alternating at the end (leans right)",
        10,
        |size| vec![("edit, encode, merge", Unit::Ms, in_turn(size, LIMIT))],
    ),
    ("text, one replica per edit", 100, |size| {
        vec![("merge one by one", Unit::Ms, crowd(size, LIMIT))]
    }),
    ("map, distinct keys", 1, |size| costs(&puts(size), LIMIT)),
];

/// A metric's name, and its instructions per edit at each workload size.
type Row = (String, Vec<f64>);

/// Counts the cases that `wanted` selects, from a tenth of `size` to ten times `size`, and returns a Markdown table.
///
/// # Errors
/// If valgrind is installed but fails.
pub fn run(size: usize, wanted: &dyn Fn(&str) -> bool) -> Result<String> {
    let cases = CASES.iter().filter(|(name, ..)| wanted(name));
    // CPU load does not affect instruction counts, so all cases run in parallel.
    let all: Result<Option<String>> = thread::scope(|scope| {
        let counting = cases.map(|case| scope.spawn(move || rows_of(case, size)));
        let counting: Vec<_> = counting.collect();
        let counted = counting.into_iter().map(thread::ScopedJoinHandle::join);
        counted
            .map(|rows| rows.expect("the thread only waits for valgrind and does not panic"))
            .collect()
    });
    Ok(match all? {
        None => "Instructions were not counted: install valgrind for that.\n".to_owned(),
        Some(rows) if rows.is_empty() => rows,
        Some(rows) => format!("{HEAD}{rows}"),
    })
}

/// Returns a case's table rows, or `None` if valgrind is not installed.
fn rows_of(&(name, fewer, _): &Case, size: usize) -> Result<Option<String>> {
    let most = 10 * size / fewer;
    let mut rows: Vec<Row> = Vec::new();
    for edits in [most / 100, most / 10, most].map(|edits| edits.max(1)) {
        let Some(counts) = count(name, edits)? else {
            return Ok(None);
        };
        rows.resize(counts.len(), Row::default());
        for (row, (what, count)) in rows.iter_mut().zip(counts) {
            row.0 = what;
            row.1.push(count as f64 / edits as f64);
        }
    }
    let shown = |number| number_shown(number, Unit::Bytes);
    let mut out = String::new();
    for (what, counts) in rows {
        let times = 10.0 * counts[2] / counts[1];
        let all: Vec<String> = counts.into_iter().map(shown).collect();
        let (most, all) = (shown(most as f64), all.join(" | "));
        let _ = writeln!(out, "| {name}: {what} | {most} | {all} | {times:.1} |");
    }
    Ok(Some(out))
}

const HEAD: &str = "\
### instructions per edit, as the size grows

Counted by callgrind, allocations included. *Times* is the total for n edits divided by the total for n / 10.

| measure | n | of n / 100 | of n / 10 | of n | times |
| :- | -: | -: | -: | -: | -: |
";

/// Runs one case and prints the names of its timed sections, in order. This is the process that callgrind observes.
///
/// # Errors
/// If there is no such case.
pub fn be_counted(name: &str, edits: usize) -> Result<()> {
    let case = CASES.iter().find(|(other, ..)| *other == name);
    let (.., measure) = case.context("unknown benchmark name")?;
    for (what, unit, _) in measure(edits) {
        if unit == Unit::Ms {
            println!("{what}");
        }
    }
    Ok(())
}

/// Returns the instruction count of each timed section of a case, or `None` if valgrind is not installed.
fn count(name: &str, edits: usize) -> Result<Option<Vec<(String, u64)>>> {
    let case = name.replace(|other: char| !other.is_alphabetic(), "");
    let file = env::temp_dir().join(format!("driftwood-bench-{}-{case}", process::id()));
    let ran = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--combine-dumps=yes"])
        .arg(format!("--dump-before={CLOCK}"))
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(env::current_exe()?)
        .args(["--be-counted", name, &edits.to_string()])
        .output();
    let ran = match ran {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        ran => ran.context("cannot start valgrind")?,
    };
    let dumps = fs::read(&file);
    let _ = fs::remove_file(&file);
    let complaint = String::from_utf8_lossy(&ran.stderr);
    ensure!(ran.status.success(), "valgrind failed: {complaint}");
    let counts = timed_parts(&String::from_utf8_lossy(&dumps?))?;
    let names = String::from_utf8(ran.stdout)?;
    let (said, found) = (names.lines().count(), counts.len());
    ensure!(said == found, "{said} were timed, and {found} counted");
    Ok(Some(names.lines().map(str::to_owned).zip(counts).collect()))
}

/// Returns the totals of every second callgrind dump. The other dumps cover the code outside the timed sections.
fn timed_parts(dumps: &str) -> Result<Vec<u64>> {
    let totals = dumps
        .lines()
        .filter_map(|line| line.strip_prefix("totals: "));
    let timed = totals.skip(1).step_by(2).map(str::parse);
    Ok(timed.collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instruction_counts_cover_only_the_timed_sections() {
        let part = |total| format!("part: 1\nsummary: 5\nfn=main\n0 {total}\ntotals: {total}\n");
        let dumps = [900, 11, 800, 22, 700].map(part).concat();
        assert_eq!(timed_parts(&dumps).unwrap(), [11, 22]);
        assert!(timed_parts("totals: 1\ntotals: many").is_err());
    }
}
