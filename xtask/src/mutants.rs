//! `cargo xtask mutants`: checks that the random tests detect deliberate bugs.
//!
//! Each `mutants/*.toml` names a file, a string that occurs in it exactly once, its replacement, and the property that this
//! breaks. The replacement is applied to a copy of the source. The simulation must then fail if the file is in the client
//! core, and the engine's schedules otherwise.

use crate::workspace::Workspace;
use crate::{schedules, simulation};
use anyhow::{bail, ensure, Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

const SCHEDULES: u64 = 10_000;
const STORIES: u64 = 5_000;

/// The options of `cargo xtask mutants`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Mutants to run, by file name [default: all]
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

/// A deliberate bug: a text replacement in one source file.
struct Mutant {
    name: String,
    file: String,
    find: String,
    replace: String,
    breaks: String,
}

impl Mutant {
    fn subject(&self) -> Subject {
        if self.file.starts_with("client-core/") {
            Subject::ClientCore
        } else {
            Subject::Engine
        }
    }
}

/// A crate that has mutants. It determines the test that must catch them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    Engine,
    ClientCore,
}

impl Subject {
    /// Returns the name of the test binary.
    fn test(self) -> &'static str {
        match self {
            Self::Engine => "schedules",
            Self::ClientCore => "stories",
        }
    }

    /// Returns the folders of the crates that the test needs.
    fn crates(self) -> &'static [&'static str] {
        match self {
            Self::Engine => &["crdt"],
            Self::ClientCore => &[
                "crdt",
                "sync",
                "client-core",
                "net",
                "store",
                "client",
                "relay",
                "simulation",
            ],
        }
    }
}

/// The result of running the test against one build.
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
    let mut escaped = Vec::new();
    println!("{:<28} {:<14} by", "mutant", "caught after");
    for (subject, runs) in [
        (Subject::Engine, args.schedules),
        (Subject::ClientCore, args.stories),
    ] {
        let own: Vec<_> = mutants
            .iter()
            .filter(|it| it.subject() == subject)
            .collect();
        if !own.is_empty() {
            escaped.extend(run_all(
                workspace,
                &Copy::make(workspace, subject)?,
                &own,
                runs,
            )?);
        }
    }
    let caught = mutants.len() - escaped.len();
    println!("\nmutants: {caught} of {} caught", mutants.len());
    ensure!(escaped.is_empty(), "not caught: {}", escaped.join(", "));
    Ok(())
}

/// Tests the mutants of one subject with up to `runs` schedules or stories. Returns the names of those that were not caught.
fn run_all(
    workspace: &Workspace,
    copy: &Copy,
    mutants: &[&Mutant],
    runs: u64,
) -> Result<Vec<String>> {
    let mut escaped = Vec::new();
    let mut slowest = 1;
    for mutant in mutants {
        let (after, by) = match copy.with(workspace, mutant, runs)? {
            Verdict::Caught { after, by } => {
                slowest = slowest.max(after);
                (after.to_string(), by)
            }
            missed => {
                escaped.push(mutant.name.clone());
                match missed {
                    Verdict::DoesNotBuild => ("DOES NOT BUILD".to_owned(), mutant.file.clone()),
                    _ => ("NOT CAUGHT".to_owned(), mutant.breaks.clone()),
                }
            }
        };
        println!("{:<28} {after:<14} {by}", mutant.name);
    }
    copy.passes_without(workspace, slowest)?;
    Ok(escaped)
}

/// Runs all mutants with the default options.
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let args = Args {
        names: Vec::new(),
        schedules: SCHEDULES,
        stories: STORIES,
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

/// A copy of a subject and its test, as a separate workspace in Cargo's target folder.
struct Copy {
    subject: Subject,
    root: PathBuf,
    target: PathBuf,
}

impl Copy {
    fn make(workspace: &Workspace, subject: Subject) -> Result<Self> {
        let folder = workspace.cache().join("mutants");
        let copy = Self {
            subject,
            root: folder.join(subject.test()),
            target: folder.join("target"),
        };
        if copy.root.exists() {
            fs::remove_dir_all(&copy.root).context("removing the last copy of the source")?;
        }
        for name in subject.crates() {
            copy_folder(&workspace.path(name), &copy.root.join(name))?;
            copy.write_manifest(&format!("{name}/Cargo.toml"), workspace, |manifest| {
                // Neither test needs dev-dependencies.
                manifest.remove("dev-dependencies");
                Ok(())
            })?;
        }
        fs::copy(workspace.path("Cargo.lock"), copy.root.join("Cargo.lock"))?;
        copy.write_manifest("Cargo.toml", workspace, |manifest| {
            let only: toml::Table = format!("members = {:?}", subject.crates()).parse()?;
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

    /// Applies one mutant, runs the test and restores the file.
    fn with(&self, workspace: &Workspace, mutant: &Mutant, runs: u64) -> Result<Verdict> {
        let file = self.root.join(&mutant.file);
        let source =
            fs::read_to_string(&file).with_context(|| format!("reading {}", mutant.file))?;
        fs::write(&file, source.replacen(&mutant.find, &mutant.replace, 1))?;
        let verdict = self.test(workspace, runs);
        fs::write(&file, source)?;
        verdict
    }

    /// Checks that the unmodified source passes. Otherwise a failure would not show that a mutant was caught.
    fn passes_without(&self, workspace: &Workspace, runs: u64) -> Result<()> {
        let test = self.subject.test();
        match self.test(workspace, runs)? {
            Verdict::Passed => {
                println!("without a mutant: {runs} {test} passed");
                Ok(())
            }
            Verdict::Caught { after, by } => {
                bail!("the {test} fail without any mutant, after {after}: {by}")
            }
            Verdict::DoesNotBuild => bail!("the copy of the source does not build"),
        }
    }

    fn test(&self, workspace: &Workspace, runs: u64) -> Result<Verdict> {
        // No `--locked`: Cargo must remove unused packages from the copied lock file.
        let mut command = match self.subject {
            Subject::Engine => schedules::command(workspace, false),
            Subject::ClientCore => simulation::release_command(workspace, false, runs),
        };
        let output = command
            .current_dir(&self.root)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("DRIFTWOOD_SCHEDULES", runs.to_string())
            .env("DRIFTWOOD_SHRINK", "0")
            .stdin(Stdio::null())
            .output()
            .context("cannot start cargo")?;
        let said = String::from_utf8_lossy(&output.stdout);
        let lines: Vec<String> = said.lines().map(str::to_owned).collect();
        if output.status.success() {
            ensure!(schedules::closing(&lines).is_some(), "the test ran nothing");
            return Ok(Verdict::Passed);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        if !errors.contains(&format!("Running tests/{}.rs", self.subject.test())) {
            println!("{errors}");
            return Ok(Verdict::DoesNotBuild);
        }
        let failed = schedules::closing(&lines).and_then(|line| line.split_once("FAILED after "));
        let (after, by) = failed
            .and_then(|(_, rest)| rest.split_once(": "))
            .unwrap_or(("0", "the process crashed"));
        Ok(Verdict::Caught {
            after: after.parse().context("invalid number in the result line")?,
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
        if entry.file_name() == "node_modules" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
