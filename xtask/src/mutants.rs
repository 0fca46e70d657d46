//! `cargo xtask mutants`: checks that the random schedules detect known bugs in the engine.
//!
//! Each `mutants/*.toml` names a file, a string that occurs in it exactly once, its replacement, and the property that this
//! breaks. The replacement is applied to a copy of the crate, and the schedules must then fail.

use crate::schedules;
use crate::workspace::Workspace;
use anyhow::{bail, ensure, Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

const SCHEDULES: u64 = 10_000;

/// The options of `cargo xtask mutants`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Mutants to run, by file name [default: all]
    names: Vec<String>,
    /// Number of schedules after which a mutant counts as not caught
    #[arg(long, default_value_t = SCHEDULES)]
    schedules: u64,
    /// List the mutants without running them
    #[arg(long)]
    list: bool,
}

/// A deliberate bug: a text replacement in one source file of the engine.
struct Mutant {
    name: String,
    file: String,
    find: String,
    replace: String,
    breaks: String,
}

/// The result of running the schedules against one build of the engine.
enum Verdict {
    Caught { after: u64, by: String },
    Passed,
    DoesNotBuild,
}

/// Tests each mutant in turn and prints the result. Fails if a mutant is not caught.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let mutants = load(workspace, &args.names)?;
    if args.list {
        for Mutant { name, breaks, .. } in &mutants {
            println!("{name:<28} {breaks}");
        }
        return Ok(());
    }
    check_aim(workspace, &mutants)?;
    let copy = Copy::make(workspace)?;
    let mut escaped = Vec::new();
    let mut slowest = 1;
    println!("{:<28} {:<14} by", "mutant", "caught after");
    for mutant in &mutants {
        let (after, by) = match copy.with(workspace, mutant, args.schedules)? {
            Verdict::Caught { after, by } => {
                slowest = slowest.max(after);
                (after.to_string(), by)
            }
            missed => {
                escaped.push(mutant.name.as_str());
                match missed {
                    Verdict::DoesNotBuild => ("DOES NOT BUILD".to_owned(), mutant.file.clone()),
                    _ => ("NOT CAUGHT".to_owned(), mutant.breaks.clone()),
                }
            }
        };
        println!("{:<28} {after:<14} {by}", mutant.name);
    }
    let caught = mutants.len() - escaped.len();
    println!("\nmutants: {caught} of {} caught", mutants.len());
    ensure!(escaped.is_empty(), "not caught: {}", escaped.join(", "));
    copy.passes_without(workspace, slowest)
}

/// Runs all mutants with the default options.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let args = Args {
        names: Vec::new(),
        schedules: SCHEDULES,
        list: false,
    };
    run(workspace, &args)
}

/// Loads the named mutants, or all if `names` is empty, sorted by name.
fn load(workspace: &Workspace, names: &[String]) -> Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    for file in fs::read_dir(workspace.path("mutants")).context("cannot read the mutants folder")? {
        let path = file?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "toml")
        {
            mutants.push(read(&path).with_context(|| format!("reading {}", path.display()))?);
        }
    }
    mutants.sort_by(|a, b| a.name.cmp(&b.name));
    for name in names {
        let known = mutants.iter().any(|mutant| mutant.name == *name);
        ensure!(known, "mutants/{name}.toml does not exist");
    }
    mutants.retain(|mutant| names.is_empty() || names.contains(&mutant.name));
    Ok(mutants)
}

fn read(path: &Path) -> Result<Mutant> {
    let table: toml::Table = fs::read_to_string(path)?.parse()?;
    let field = |key: &str| {
        let value = table.get(key).and_then(toml::Value::as_str);
        value
            .map(str::to_owned)
            .with_context(|| format!("`{key}` is missing"))
    };
    let name = path.file_stem().context("invalid file name")?;
    Ok(Mutant {
        name: name.to_string_lossy().into_owned(),
        file: field("file")?,
        find: field("find")?,
        replace: field("replace")?,
        breaks: field("breaks")?,
    })
}

/// Checks that every mutant still applies: its `find` string must occur exactly once in its file.
pub(crate) fn check_aims(workspace: &Workspace) -> Result<()> {
    check_aim(workspace, &load(workspace, &[])?)
}

/// Fails unless each mutant's `find` string occurs exactly once in its file.
fn check_aim(workspace: &Workspace, mutants: &[Mutant]) -> Result<()> {
    let mut complaints = Vec::new();
    for mutant in mutants {
        let source = fs::read_to_string(workspace.path(&mutant.file)).unwrap_or_default();
        let found = source.matches(&mutant.find).count();
        if found != 1 {
            complaints.push(format!(
                "  mutants/{}.toml: `find` matches {} {found} times; expected one match",
                mutant.name, mutant.file
            ));
        }
    }
    ensure!(
        complaints.is_empty(),
        "the source has changed; update these mutants:\n{}",
        complaints.join("\n")
    );
    Ok(())
}

/// A copy of the engine and its tests, as a separate workspace in Cargo's target folder.
struct Copy {
    root: PathBuf,
    target: PathBuf,
}

impl Copy {
    fn make(workspace: &Workspace) -> Result<Self> {
        let folder = workspace.cache().join("mutants");
        let copy = Self {
            root: folder.join("copy"),
            target: folder.join("target"),
        };
        if copy.root.exists() {
            fs::remove_dir_all(&copy.root).context("removing the last copy of the engine")?;
        }
        let from = workspace.path("crdt");
        copy_folder(&from.join("src"), &copy.root.join("crdt/src"))?;
        copy_folder(&from.join("tests"), &copy.root.join("crdt/tests"))?;
        fs::copy(workspace.path("Cargo.lock"), copy.root.join("Cargo.lock"))?;
        fs::copy(from.join("README.md"), copy.root.join("crdt/README.md"))?;
        copy.write_manifest("Cargo.toml", workspace, |manifest| {
            let only: toml::Table = "members = [\"crdt\"]".parse()?;
            let workspace = manifest["workspace"]
                .as_table_mut()
                .context("no workspace")?;
            workspace.remove("default-members");
            workspace.extend(only);
            // Each mutant is built once and runs briefly, so build time dominates and optimisation is off. Debug assertions
            // catch broken invariants that a schedule's visible result may not reveal.
            let quick = "[release]\nincremental = true\nopt-level = 0\ndebug-assertions = true";
            let quick: toml::Table = quick.parse()?;
            manifest.insert("profile".to_owned(), quick.into());
            Ok(())
        })?;
        copy.write_manifest("crdt/Cargo.toml", workspace, |manifest| {
            // The schedules test needs no dev-dependencies.
            manifest.remove("dev-dependencies");
            Ok(())
        })?;
        Ok(copy)
    }

    fn write_manifest(
        &self,
        name: &str,
        workspace: &Workspace,
        change: impl FnOnce(&mut toml::Table) -> Result<()>,
    ) -> Result<()> {
        let mut manifest: toml::Table = fs::read_to_string(workspace.path(name))?.parse()?;
        change(&mut manifest).with_context(|| format!("changing the copy of {name}"))?;
        fs::write(self.root.join(name), manifest.to_string())?;
        Ok(())
    }

    /// Applies one mutant, runs the schedules and restores the file.
    fn with(&self, workspace: &Workspace, mutant: &Mutant, schedules: u64) -> Result<Verdict> {
        let file = self.root.join(&mutant.file);
        let source =
            fs::read_to_string(&file).with_context(|| format!("reading {}", mutant.file))?;
        fs::write(&file, source.replacen(&mutant.find, &mutant.replace, 1))?;
        let verdict = self.test(workspace, schedules);
        fs::write(&file, source)?;
        verdict
    }

    /// Checks that the unmodified engine passes. Otherwise a failure would not show that a mutant was caught.
    fn passes_without(&self, workspace: &Workspace, schedules: u64) -> Result<()> {
        match self.test(workspace, schedules)? {
            Verdict::Passed => {
                println!("unmodified engine: {schedules} schedules passed");
                Ok(())
            }
            Verdict::Caught { after, by } => {
                bail!("the engine fails without any mutant, after {after}: {by}")
            }
            Verdict::DoesNotBuild => bail!("the copy of the engine does not build"),
        }
    }

    fn test(&self, workspace: &Workspace, schedules: u64) -> Result<Verdict> {
        // No `--locked`: Cargo must remove unused packages from the copied lock file.
        let mut command = schedules::command(workspace, false);
        let output = command
            .current_dir(&self.root)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("DRIFTWOOD_SCHEDULES", schedules.to_string())
            .env("DRIFTWOOD_SHRINK", "0")
            .stdin(Stdio::null())
            .output()
            .context("cannot start cargo")?;
        let said = String::from_utf8_lossy(&output.stdout);
        let lines: Vec<String> = said.lines().map(str::to_owned).collect();
        if output.status.success() {
            ensure!(schedules::closing(&lines).is_some(), "no schedule was run");
            return Ok(Verdict::Passed);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        if !errors.contains("Running tests/schedules.rs") {
            println!("{errors}");
            return Ok(Verdict::DoesNotBuild);
        }
        let failed = schedules::closing(&lines).and_then(|line| line.split_once("FAILED after "));
        let (after, by) = failed
            .and_then(|(_, rest)| rest.split_once(": "))
            .unwrap_or(("0", "the process crashed"));
        Ok(Verdict::Caught {
            after: after.parse().context("invalid schedule number")?,
            by: shortened(by),
        })
    }
}

fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 90;
    if text.chars().count() <= CHARS_MAX {
        return text.to_owned();
    }
    text.chars().take(CHARS_MAX).chain("…".chars()).collect()
}

fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).with_context(|| format!("creating {}", to.display()))?;
    for entry in fs::read_dir(from).with_context(|| format!("reading {}", from.display()))? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
