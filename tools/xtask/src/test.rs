//! `cargo xtask test`: runs the checks of one tier (quick, gate or full), step by step. A failed step does not stop the others.

mod failures;
mod parts;
mod plan;
mod prerequisites;
mod report;
mod runners;
mod steps;
mod turns;

use crate::shard::Shard;
use crate::workspace::Workspace;
use crate::{process, shard, system};
use anyhow::{Result, ensure};
use report::Report;
use std::ops::RangeInclusive;
use std::process::Command;
use steps::{Lane, STEPS, Step, Tier};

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
    /// Run the gate without the tests of the quick tier
    #[arg(long, conflicts_with_all = ["full", "part"])]
    skip_quick: bool,
    /// Run one part of the full tier
    #[arg(long, value_name = "PART", conflicts_with_all = ["only", "gate"])]
    part: Option<String>,
    /// Run this step and its dependencies; repeatable
    #[arg(long, value_name = "STEP", conflicts_with = "skip_quick")]
    only: Vec<String>,
    /// Run this step without its dependencies or a summary
    #[arg(long, value_name = "STEP", conflicts_with_all = ["only", "part"])]
    just: Option<String>,
    /// List the selected steps and their tiers without running them [default: all steps]
    #[arg(long, conflicts_with = "just")]
    list: bool,
    /// Print the names of the full tier's parts as a JSON array
    #[arg(long)]
    list_parts: bool,
}

impl Args {
    fn tier(&self) -> Tier {
        match (self.full, self.gate || self.skip_quick) {
            (true, _) => Tier::Full,
            (false, true) => Tier::Gate,
            (false, false) => Tier::Quick,
        }
    }

    fn tiers(&self) -> RangeInclusive<Tier> {
        let lowest = if self.skip_quick {
            Tier::Gate
        } else {
            Tier::Quick
        };
        lowest..=self.tier()
    }
}

/// Runs the steps and prints a summary. Fails if a step failed.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    if args.list_parts {
        let names = parts::all().map(|part| part.name);
        println!("{}", names.collect::<serde_json::Value>());
        return Ok(());
    }
    if args.full || args.part.is_some() {
        system::enable_full_scale();
    }
    if let Some(name) = &args.just {
        return just(workspace, plan::named(name)?);
    }
    let part = args.part.as_deref().map(parts::named).transpose()?;
    let (steps, tier) = match &part {
        Some(part) => (plan::of_steps(part.steps)?, None),
        None if args.only.is_empty() => (plan::of_tiers(&args.tiers()), Some(args.tier())),
        None => (plan::of_steps(&args.only)?, None),
    };
    if args.list {
        let is_default = tier == Some(Tier::Quick);
        for step in if is_default {
            STEPS.iter().collect()
        } else {
            steps
        } {
            println!("{:<14} {:<6} {}", step.name, step.tier.name(), step.about);
        }
        return Ok(());
    }
    // Always set the variable, so that an inherited value cannot shrink a run.
    let shard = part.map_or(Shard::WHOLE, |part| part.shard);
    system::set_variable(shard::VARIABLE, &shard.to_string());
    if shard != Shard::WHOLE {
        println!("This part runs share {shard} of its step's work.");
    }
    let mut report = Report::start(steps.len());
    let workspace = workspace.clone();
    let perform = move |step: &Step, line: &mut dyn FnMut(String)| apart(&workspace, step, line);
    turns::take(&steps, perform, &mut report);
    println!("{}", report.summary(tier));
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
    if step.lane != Lane::Main && !step.is_urgent {
        process::give_way();
    }
    (step.run)(workspace)
}
