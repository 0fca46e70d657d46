//! `cargo xtask test`: runs the checks of one tier (quick, gate or full), step by step. A failed step does not stop the others.

mod plan;
mod prerequisites;
mod record;
mod report;
mod steps;
mod turns;

use crate::workspace::Workspace;
use crate::{process, system};
use anyhow::{ensure, Result};
use plan::{Plan, Reuse};
use record::Record;
use report::Report;
use std::process::Command;
use steps::{Step, Tier, STEPS};

/// The options of `cargo xtask test`.
#[derive(clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub(crate) struct Args {
    /// Also run the steps that CI requires of every change
    #[arg(long)]
    pub(crate) gate: bool,
    /// Run every step, at full scale; takes hours
    #[arg(long)]
    full: bool,
    /// Skip the steps that passed in the previous run
    #[arg(long)]
    resume: bool,
    /// Keep the previous run's results for this commit, including failures, and run only the other steps
    #[arg(long = "continue", conflicts_with = "resume")]
    keep_results: bool,
    /// Run this step and its dependencies; repeatable
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// Run this step without its dependencies or a summary
    #[arg(long, value_name = "STEP", conflicts_with_all = ["only", "resume", "keep_results"])]
    just: Option<String>,
    /// List all steps and their tiers without running them
    #[arg(long)]
    list: bool,
}

impl Args {
    fn tier(&self) -> Tier {
        match (self.full, self.gate) {
            (true, _) => Tier::Full,
            (false, true) => Tier::Gate,
            (false, false) => Tier::Quick,
        }
    }

    fn reuse(&self) -> Reuse {
        match (self.resume, self.keep_results) {
            (true, _) => Reuse::Passed,
            (false, true) => Reuse::SameCommit,
            (false, false) => Reuse::Nothing,
        }
    }
}

/// Runs the steps and prints a summary. Fails if a step failed, now or in an earlier run whose result is reused.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    if args.list {
        for step in STEPS {
            println!("{:<14} {:<6} {}", step.name, step.tier.name(), step.about);
        }
        return Ok(());
    }
    if args.full {
        system::enable_full_scale();
    }
    if let Some(name) = &args.just {
        return just(workspace, plan::named(name)?);
    }
    let chosen = plan::choose(args.tier(), &args.only)?;
    let record = Record::of(workspace);
    let is_whole_tier = args.only.is_empty();
    if is_whole_tier && args.reuse() == Reuse::Nothing {
        record.clear()?;
    }
    let Plan { kept, pending } = Plan::new(&chosen, args.reuse(), &record);
    let mut report = Report::start(record, kept, &pending)?;
    let workspace = workspace.clone();
    turns::take(
        &pending,
        report.failures(),
        move |step, line| apart(&workspace, step, line),
        &mut report,
    );
    println!("{}", report.summary(is_whole_tier.then(|| args.tier())));
    let failures = report.failures();
    ensure!(failures.is_empty(), "{} failed", failures.join(", "));
    Ok(())
}

/// Runs a step in a child process, which keeps its output separate from that of concurrent steps. Returns whether it passed.
fn apart(workspace: &Workspace, step: &Step, line: &mut dyn FnMut(String)) -> bool {
    let mut xtask = Command::new(workspace.bin("xtask"));
    xtask.args(["test", "--just", step.name]);
    process::watch(xtask, line).unwrap_or_else(|error| {
        line(format!("Error: {error:#}"));
        false
    })
}

fn just(workspace: &Workspace, step: &Step) -> Result<()> {
    if step.ahead {
        process::give_way();
    }
    (step.run)(workspace)
}
