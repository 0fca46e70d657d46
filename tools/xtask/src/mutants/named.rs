//! Tests mutants with the ordinary Rust tests that their files name.
//!
//! The copy is built like the native tests, with the dev profile and [`native::CRATES`]. All test binaries therefore
//! share one build of their dependencies.

use super::Verdict;
use super::catalog::{Mutant, TestBinary};
use super::copy::Copy;
use crate::workspace::Workspace;
use crate::{native, tally};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Stdio;

/// The folders outside the crates from which tests include files.
const INCLUDED: [&str; 2] = ["docs", "tests/vectors"];

/// The simulation's default of 100 stories has too few with a history or with expiry.
const SIMULATION: [(&str, &str); 2] = [("DRIFTWOOD_STORIES", "1000"), ("DRIFTWOOD_SHRINK", "0")];

/// Makes a copy of the workspace on first use, and keeps it for all test binaries.
pub(super) struct Runner<'a> {
    workspace: &'a Workspace,
    copy: Option<Copy>,
}

impl<'a> Runner<'a> {
    pub(super) fn new(workspace: &'a Workspace) -> Self {
        let copy = None;
        Self { workspace, copy }
    }

    /// Checks that the mutants' tests pass without a mutant, and then tests each mutant.
    pub(super) fn run(
        &mut self,
        binary: &TestBinary,
        mutants: &[Mutant],
        report: &mut impl FnMut(&Mutant, Verdict),
    ) -> Result<()> {
        let workspace = self.workspace;
        let members = members(workspace)?;
        let copy = if let Some(copy) = &self.copy {
            copy
        } else {
            self.copy.insert(make_copy(workspace, &members)?)
        };
        for member in &members {
            let target = (*member == binary.folder).then_some(&*binary.target);
            enable_only(copy, member, target)?;
        }
        let filters: BTreeSet<_> = mutants.iter().map(|mutant| &mutant.filter).collect();
        for filter in filters {
            match test(workspace, copy, binary, filter)? {
                Verdict::Passed => {}
                Verdict::Caught { by, .. } => bail!("tests fail without any mutant: {by}"),
                Verdict::DoesNotBuild => bail!("the copy of the source does not build"),
            }
        }
        for mutant in mutants {
            let verdict = copy.with(mutant, || test(workspace, copy, binary, &mutant.filter))?;
            report(mutant, verdict);
        }
        Ok(())
    }
}

fn members(workspace: &Workspace) -> Result<Vec<String>> {
    let manifest: toml::Table = fs::read_to_string(workspace.path("Cargo.toml"))?.parse()?;
    Ok(manifest["workspace"]["members"].clone().try_into()?)
}

fn make_copy(workspace: &Workspace, members: &[String]) -> Result<Copy> {
    let folders: Vec<_> = members.iter().map(String::as_str).chain(INCLUDED).collect();
    let copy = Copy::make(workspace, "workspace", &folders)?;
    // The selection of packages includes xtask, but no test needs its program.
    let empty = "//! An empty program.\nfn main() {}\n";
    fs::write(copy.root.join("tools/xtask/src/main.rs"), empty)?;
    Ok(copy)
}

/// Makes `cargo test --tests` skip all of a crate's test binaries except `target`. Cargo's flags cannot do that, because
/// `--lib` and `--test` apply to every selected package.
fn enable_only(copy: &Copy, folder: &str, target: Option<&str>) -> Result<()> {
    let has_library = copy.root.join(folder).join("src/lib.rs").exists();
    copy.change_manifest(folder, |manifest| {
        let set = |table: &mut toml::Value, key: &str, value: bool| {
            let table = table.as_table_mut().context("expected a table")?;
            table.insert(key.to_owned(), value.into());
            anyhow::Ok(())
        };
        set(&mut manifest["package"], "autotests", false)?;
        if has_library {
            let library = manifest.entry("lib").or_insert(toml::Table::new().into());
            set(library, "test", target == Some("lib"))?;
        }
        let programs = manifest.get_mut("bin").and_then(toml::Value::as_array_mut);
        for program in programs.into_iter().flatten() {
            set(program, "test", false)?;
        }
        manifest.remove("test");
        if let Some(name) = target.filter(|&name| name != "lib") {
            manifest.extend(format!("[[test]]\nname = {name:?}").parse::<toml::Table>()?);
        }
        Ok(())
    })
}

/// Builds the test binary, and runs its tests that match `filter`.
fn test(workspace: &Workspace, copy: &Copy, binary: &TestBinary, filter: &str) -> Result<Verdict> {
    let TestBinary { folder, target } = binary;
    let mut cargo = workspace.cargo("test", &native::CRATES);
    cargo.args(["--tests", "--no-run"]);
    let built = copy.cargo(cargo.arg("--message-format=json-render-diagnostics"))?;
    if !built.status.success() {
        println!("{}", String::from_utf8_lossy(&built.stderr));
        return Ok(Verdict::DoesNotBuild);
    }
    let program = executable(&String::from_utf8_lossy(&built.stdout), folder)
        .with_context(|| format!("{folder} has no test target `{target}`"))?;
    let output = workspace
        .command(&program)
        .arg(filter)
        .current_dir(copy.root.join(folder))
        .env_remove("DRIFTWOOD_FULL_SCALE")
        .env_remove("DRIFTWOOD_KEEP_GOING")
        .envs(SIMULATION)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot start {program}"))?;
    verdict(&String::from_utf8_lossy(&output.stdout))
        .with_context(|| format!("running the tests `{filter}` of {folder}, target `{target}`"))
}

/// Finds the test binary of the crate in `folder` among Cargo's JSON messages.
fn executable(messages: &str, folder: &str) -> Option<String> {
    messages.lines().find_map(|line| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        let package = Path::new(message["manifest_path"].as_str()?).parent()?;
        let is_wanted = package.ends_with(folder) && message["profile"]["test"] == true;
        let path = message["executable"].as_str().filter(|_| is_wanted)?;
        Some(path.to_owned())
    })
}

/// Reads a test binary's output. Only a test that is reported as failed catches a mutant.
fn verdict(output: &str) -> Result<Verdict> {
    let lines: Vec<String> = output.lines().map(str::to_owned).collect();
    let has_result = lines.iter().any(|line| line.starts_with("test result: "));
    ensure!(has_result, "the tests ended without a result:\n{output}");
    let tally = tally::cargo(&lines).pop().map(|suite| suite.tally);
    let tally = tally.unwrap_or_default();
    let after = tally.passed + tally.failed;
    ensure!(after > 0, "no test ran; correct the mutant's `filter`");
    if tally.failed == 0 {
        return Ok(Verdict::Passed);
    }
    let list = lines.rsplit(|line| line == "failures:").next();
    let paths = list.into_iter().flatten();
    let paths = paths.filter_map(|line| line.strip_prefix("    "));
    let names: Vec<_> = paths.filter_map(|path| path.rsplit("::").next()).collect();
    let by = names.join(", ");
    Ok(Verdict::Caught { after, by })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_test_catches_a_mutant() {
        let failed = "failures:\n\n---- a::b stdout ----\n    at a.rs\n\nfailures:\n    a::b\n    c\n\n\
            test result: FAILED. 1 passed; 2 failed; 0 ignored; 0 measured; 9 filtered out";
        let (after, by) = (3, "b, c".to_owned());
        assert_eq!(verdict(failed).unwrap(), Verdict::Caught { after, by });
        let passed = "test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 9 filtered out";
        assert_eq!(verdict(passed).unwrap(), Verdict::Passed);
        for inconclusive in [
            "test result: ok. 0 passed; 0 failed; 0 ignored; 0 measured; 9 filtered out",
            "test result: ok. 0 passed; 0 failed; 1 ignored; 0 measured; 9 filtered out",
            "running 3 tests\ntest a::b ... ",
        ] {
            assert!(verdict(inconclusive).is_err(), "{inconclusive}");
        }
    }
}
