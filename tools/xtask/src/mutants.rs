//! `cargo xtask mutants`: checks that the tests detect deliberate bugs.
//!
//! Each mutant in [`catalog`] is applied to a [`copy`] of the source. The tests that its file names must then fail
//! ([`named`]). If the file names none, the engine's schedules or the simulation's stories must fail ([`random`]).

mod catalog;
mod copy;
mod named;
mod random;

use self::catalog::{Mutant, Subject};
use crate::shard::Shard;
use crate::workspace::Workspace;
use anyhow::{Result, ensure};

const SCHEDULES: u64 = 10_000;
const STORIES: u64 = 5_000;

/// The options of `cargo xtask mutants`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Mutants to run, by file name without `.toml` [default: all]
    names: Vec<String>,
    /// Number of schedules after which a mutant counts as not caught
    #[arg(long, default_value_t = SCHEDULES)]
    schedules: u64,
    /// Number of the simulation's stories after which a mutant of the client core counts as not caught
    #[arg(long, default_value_t = STORIES)]
    stories: u64,
    /// List the mutants without running them
    #[arg(long)]
    list: bool,
}

/// The result of testing one build.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// `after` counts the schedules, stories or tests that ran.
    Caught {
        after: u64,
        by: String,
    },
    Passed,
    DoesNotBuild,
}

/// Tests each mutant in turn and prints the result. Fails if a mutant is not caught.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let mutants = catalog::load(workspace, &args.names)?;
    if args.list {
        for Mutant { name, breaks, .. } in &mutants {
            println!("{name:<38} {breaks}");
        }
        return Ok(());
    }
    test(workspace, &mutants, args.schedules, args.stories)
}

/// Tests one shard of all mutants with the default options.
pub(crate) fn check(workspace: &Workspace, shard: Shard) -> Result<()> {
    let mutants = catalog::load(workspace, &[])?;
    let range = shard.range(mutants.len() as u64);
    let own = &mutants[range.start as usize..range.end as usize];
    test(workspace, own, SCHEDULES, STORIES)
}

/// Checks that every mutant still applies: its `find` string must occur exactly once in its file.
pub(crate) fn check_aims(workspace: &Workspace) -> Result<()> {
    catalog::check_aims(workspace, &catalog::load(workspace, &[])?)
}

fn test(workspace: &Workspace, mutants: &[Mutant], schedules: u64, stories: u64) -> Result<()> {
    catalog::check_aims(workspace, mutants)?;
    println!("{:<38} {:<14} by", "mutant", "caught after");
    let mut escaped = Vec::new();
    let mut report = |mutant: &Mutant, verdict: Verdict| {
        if !matches!(verdict, Verdict::Caught { .. }) {
            escaped.push(mutant.name.clone());
        }
        let (after, by) = match verdict {
            Verdict::Caught { after, by } => (after.to_string(), shortened(&by)),
            Verdict::Passed => ("NOT CAUGHT".to_owned(), mutant.breaks.clone()),
            Verdict::DoesNotBuild => ("DOES NOT BUILD".to_owned(), mutant.file.clone()),
        };
        println!("{:<38} {after:<14} {by}", mutant.name);
    };
    let mut named = named::Runner::new(workspace);
    for group in mutants.chunk_by(|a, b| a.subject == b.subject) {
        match &group[0].subject {
            Subject::Engine => random::ENGINE.run(workspace, group, schedules, &mut report),
            Subject::ClientCore => random::CLIENT_CORE.run(workspace, group, stories, &mut report),
            Subject::Tests(binary) => named.run(binary, group, &mut report),
        }?;
    }
    let caught = mutants.len() - escaped.len();
    println!("\nmutants: {caught} of {} caught", mutants.len());
    ensure!(escaped.is_empty(), "not caught: {}", escaped.join(", "));
    Ok(())
}

fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 90;
    if text.chars().count() <= CHARS_MAX {
        return text.to_owned();
    }
    text.chars().take(CHARS_MAX).chain("…".chars()).collect()
}
