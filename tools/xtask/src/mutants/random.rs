//! Tests mutants with the engine's schedules or the simulation's stories.

use super::Verdict;
use super::catalog::Mutant;
use super::copy::Copy;
use crate::workspace::Workspace;
use crate::{schedules, simulation};
use anyhow::{Context, Result, bail, ensure};
use std::process::Command;

/// A test that runs a given number of random cases.
pub(super) struct RandomTest {
    /// The name of the test binary.
    name: &'static str,
    /// The folders of the crates that the test needs.
    crates: &'static [&'static str],
    /// The command omits `--locked`, because Cargo must remove unused packages from the copied lock file.
    command: fn(&Workspace, u64) -> Command,
}

pub(super) const ENGINE: RandomTest = RandomTest {
    name: "schedules",
    crates: &["crdt"],
    command: |workspace, _| schedules::command(workspace, false),
};

pub(super) const CLIENT_CORE: RandomTest = RandomTest {
    name: "stories",
    crates: &[
        "crdt",
        "crates/sync",
        "crates/client-core",
        "crates/net",
        "crates/store",
        "crates/client",
        "relay",
        "tests/simulation",
    ],
    command: |workspace, runs| simulation::release_command(workspace, false, runs),
};

impl RandomTest {
    /// Tests each mutant with up to `runs` cases, and then checks that the failing cases pass without a mutant.
    pub(super) fn run(
        &self,
        workspace: &Workspace,
        mutants: &[Mutant],
        runs: u64,
        report: &mut impl FnMut(&Mutant, Verdict),
    ) -> Result<()> {
        let copy = self.copy(workspace)?;
        let mut slowest = 1;
        for mutant in mutants {
            let verdict = copy.with(mutant, || self.test(workspace, &copy, runs))?;
            if let Verdict::Caught { after, .. } = verdict {
                slowest = slowest.max(after);
            }
            report(mutant, verdict);
        }
        let name = self.name;
        match self.test(workspace, &copy, slowest)? {
            Verdict::Passed => {
                println!("without a mutant: {slowest} {name} passed");
                Ok(())
            }
            Verdict::Caught { after, by } => {
                bail!("the {name} fail without any mutant, after {after}: {by}")
            }
            Verdict::DoesNotBuild => bail!("the copy of the source does not build"),
        }
    }

    fn copy(&self, workspace: &Workspace) -> Result<Copy> {
        let copy = Copy::make(workspace, self.name, self.crates)?;
        for folder in self.crates {
            copy.change_manifest(folder, |manifest| {
                // Neither test needs dev-dependencies.
                manifest.remove("dev-dependencies");
                Ok(())
            })?;
        }
        copy.change_manifest("", |manifest| {
            let only: toml::Table = format!("members = {:?}", self.crates).parse()?;
            let workspace = manifest["workspace"]
                .as_table_mut()
                .context("no workspace")?;
            workspace.remove("default-members");
            workspace.extend(only);
            // Each mutant is built once and runs briefly, so build time dominates and optimisation is off. Debug assertions
            // catch broken invariants that a schedule's visible result may not reveal.
            let quick: toml::Table = "[release]\nopt-level = 0\ndebug-assertions = true".parse()?;
            manifest.insert("profile".to_owned(), quick.into());
            Ok(())
        })?;
        Ok(copy)
    }

    fn test(&self, workspace: &Workspace, copy: &Copy, runs: u64) -> Result<Verdict> {
        let output = copy.cargo(
            (self.command)(workspace, runs)
                .env("DRIFTWOOD_SCHEDULES", runs.to_string())
                .env("DRIFTWOOD_SHRINK", "0")
                .env_remove("DRIFTWOOD_KEEP_GOING"),
        )?;
        let said = String::from_utf8_lossy(&output.stdout);
        let lines: Vec<String> = said.lines().map(str::to_owned).collect();
        if output.status.success() {
            ensure!(schedules::closing(&lines).is_some(), "the test ran nothing");
            return Ok(Verdict::Passed);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        if !errors.contains(&format!("Running tests/{}.rs", self.name)) {
            println!("{errors}");
            return Ok(Verdict::DoesNotBuild);
        }
        let failed = schedules::closing(&lines).and_then(|line| line.split_once("FAILED after "));
        let (after, by) = failed
            .and_then(|(_, rest)| rest.split_once(": "))
            .unwrap_or(("0", "the process crashed"));
        Ok(Verdict::Caught {
            after: after.parse().context("invalid number in the result line")?,
            by: by.to_owned(),
        })
    }
}
