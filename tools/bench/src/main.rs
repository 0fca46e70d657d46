//! Compares Driftwood with other CRDT engines, called peers. All engines run in one process and take turns in each measurement.
//!
//! Times are medians of process CPU time, and the allocator counts memory. Each engine's content is checked against the
//! expected result, so that all do the same work.

mod contender;
mod measure;
mod op;
mod report;
mod rows;
mod suite;
mod table;
mod workload;

use anyhow::Result;
use clap::Parser;
use std::path::PathBuf;

/// Benchmarks Driftwood against other CRDT engines
#[derive(Parser)]
#[command(bin_name = "cargo xtask bench engine", max_term_width = 100)]
pub struct Args {
    /// Finish in under a minute: one trace and smaller workloads
    #[arg(long)]
    quick: bool,
    /// Run tiny generated workloads, only to check that the benchmark works
    #[arg(long)]
    smoke: bool,
    /// A folder with recorded editing traces; without it, typing is generated
    #[arg(long, value_name = "DIR")]
    traces: Option<PathBuf>,
    /// Run only the engines, workloads or measurements whose name contains this text; may be repeated
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Repeat each measurement N times for Driftwood alone, for use with a profiler
    #[arg(long, value_name = "N")]
    profile_loop: Option<usize>,
    /// The file to write the results to, after a complete run
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Run one scaling case once; the benchmark passes this when it runs itself under callgrind
    #[arg(long, hide = true, num_args = 2, value_names = ["NAME", "EDITS"])]
    be_counted: Vec<String>,
}

fn main() -> Result<()> {
    suite::run(&Args::parse())
}
