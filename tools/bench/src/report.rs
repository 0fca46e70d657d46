//! The final summary, and the results file.

use crate::Args;
use crate::table::{Outcome, Table};
use anyhow::{Context, Result};
use std::fmt::Write;
use std::process::Command;
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use std::{fs, thread};

/// The start time of a run, and the load average at that time.
pub struct Started {
    at: Instant,
    load: Option<String>,
}

impl Started {
    /// Records the current time and load.
    pub fn now() -> Self {
        Self {
            at: Instant::now(),
            load: load(),
        }
    }
}

const NOTES: &str = "\
Times are medians of process CPU time, with the libraries alternating in one process. The allocator counts memory. Every
result is checked against the expected content. A star marks a plain data structure, which is a baseline and never the best peer.
The column *driftwood is* divides Driftwood's figure by the best peer's: below 1 Driftwood is ahead, and losses are bold.
Compare ratios within one run only. A library that exceeds a time limit loses the row, and so does Driftwood. That includes the
limit for preparing the row's input, so a library that edits slowly also loses rows for merging and loading.

The libraries retain different data:

- diamond-types, Loro and automerge keep the full history, including deleted text.
- yrs drops deleted text and keeps all IDs. cola keeps positions only, with the text in a separate rope.
- Driftwood drops deleted text and keeps tombstones. In *history dropped*, `Doc::collect_garbage` has collected the unreferenced ones.

Each library uses its default compression: LZ4 in diamond-types (text) and Loro (blocks), DEFLATE in automerge (columns), LZ4 plus
entropy coding in Driftwood, and none in yrs and cola. Loro loads lazily, so part of its *load* cost appears in
*load, merge a delta, edit*. yrs-v2 differs from yrs only in its encoding, so its local edits are not measured separately.

In the rows *with change events*, Driftwood calls `Doc::merge_encoded` and builds its change report. The other merge rows call
`Doc::merge_without_events`. The peers run without subscribers in both, although cola always computes the changed offsets.

*Save* and *encode full history* encode an unchanged document, for which Driftwood reuses cached chunks. The count below excludes them.
*Save after one more edit* is the cost in an editor. In that row yrs writes four to seven times as many bytes for a text.
";

/// Prints the summary of all tables. After a complete run, also writes the results file.
pub fn finish(args: &Args, started: &Started, tables: &[Table], growth: &str) -> Result<()> {
    let summary = summary(tables);
    print!("{summary}");
    let whole = !args.quick && !args.smoke && args.only.is_empty() && args.profile_loop.is_none();
    let Some(file) = args.results.as_ref().filter(|_| whole) else {
        return Ok(());
    };
    let mut out = format!(
        "# Results of `cargo xtask bench engine`\n\n{}\n{NOTES}\n{summary}\n",
        machine(started)
    );
    for table in tables {
        let _ = writeln!(out, "{}", table.markdown());
    }
    out.push_str(growth);
    fs::write(file, out).with_context(|| format!("cannot write {}", file.display()))?;
    println!("Written to {}", file.display());
    Ok(())
}

/// Counts the measurements in which Driftwood beats all other engines, and lists the remaining ones.
fn summary(tables: &[Table]) -> String {
    let compared: usize = tables.iter().map(Table::compared).sum();
    let behind: Vec<_> = tables.iter().map(|table| (table, table.behind())).collect();
    let count: usize = behind.iter().map(|(_, rows)| rows.len()).sum();
    let mut out = format!(
        "Ahead of the best peer in {} of {compared} rows.\n",
        compared - count
    );
    for (table, rows) in behind.iter().filter(|(_, rows)| !rows.is_empty()) {
        let title = table.title.split(" (").next().unwrap_or_default();
        let rows = rows.iter().map(|(name, outcome)| {
            let name = name.split(" (").next().unwrap_or_default();
            match outcome {
                Outcome::Ratio(holder, ratio) => format!("{name} {ratio:.2}x {holder}"),
                _ => format!("{name} over the time limit"),
            }
        });
        let _ = writeln!(
            out,
            "- Behind in {title}: {}.",
            rows.collect::<Vec<_>>().join("; ")
        );
    }
    out
}

/// Describes the machine. Host names and paths are left out, because they mean nothing to readers.
fn machine(started: &Started) -> String {
    let cores = thread::available_parallelism().map_or(0, usize::from);
    let model = field("/proc/cpuinfo", "model name", ':');
    let system = field("/etc/os-release", "PRETTY_NAME", '=');
    let [model, system] =
        [model, system].map(|found| found.unwrap_or_else(|| "unknown".to_owned()));
    let rustc = Command::new("rustc").arg("-V").output();
    let rustc = rustc.map(|said| String::from_utf8_lossy(&said.stdout).trim().to_owned());
    let load_shown = |load: &Option<String>| load.clone().unwrap_or_else(|| "unknown".to_owned());
    format!(
        "{}, {cores} cores ({model}), {system}, {}, {}. Load average {} before, {} after; took {} s.\n\nVersions: {}.\n",
        today(),
        std::env::consts::ARCH,
        rustc.unwrap_or_default(),
        load_shown(&started.load),
        load_shown(&load()),
        started.at.elapsed().as_secs(),
        versions(),
    )
}

fn field(file: &str, name: &str, separator: char) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find(|line| line.starts_with(name))?;
    let (_, value) = line.split_once(separator)?;
    Some(value.trim().trim_matches('"').to_owned())
}

fn load() -> Option<String> {
    let text = fs::read_to_string("/proc/loadavg").ok()?;
    text.split_whitespace().next().map(str::to_owned)
}

/// The versions of the other engines and the ropes, from the lock file.
fn versions() -> String {
    const NAMES: [&str; 7] = [
        "automerge",
        "cola-crdt",
        "crop",
        "diamond-types",
        "jumprope",
        "loro",
        "yrs",
    ];
    let lock = include_str!("../Cargo.lock");
    let version = |name: &str| {
        let (_, rest) = lock.split_once(&format!("name = \"{name}\"\nversion = \""))?;
        Some(format!("{name} {}", rest.split('"').next()?))
    };
    NAMES
        .into_iter()
        .filter_map(version)
        .collect::<Vec<_>>()
        .join(", ")
}

/// The date, as YYYY-MM-DD in UTC (Howard Hinnant's `civil_from_days`).
fn today() -> String {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let days = since.as_secs() / 86_400 + 719_468;
    let era = days / 146_097;
    let day_of_era = days % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * from_march + 2) / 5 + 1;
    let month = if from_march < 10 {
        from_march + 3
    } else {
        from_march - 9
    };
    let year = year_of_era + era * 400 + u64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02}")
}
