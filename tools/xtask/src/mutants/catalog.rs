//! Reads the files `tests/mutants/*.toml`.
//!
//! Each has a `file`, a string to `find` in it exactly once, the text to `replace` it with, and the property that this
//! `breaks`. Outside `crdt` and `client-core` it also has a table `tests`, which names the tests that must catch it:
//!
//! | Key | Value |
//! |---|---|
//! | `crate` | The folder of the crate that has the tests |
//! | `target` | The name of an integration test, or `lib` for the unit tests |
//! | `filter` | A part of the tests' names, as for `cargo test` |

use crate::workspace::Workspace;
use anyhow::{Context, Result, bail, ensure};
use std::fs;
use std::path::Path;

/// A deliberate bug: a text replacement in one source file.
pub(super) struct Mutant {
    pub(super) name: String,
    pub(super) file: String,
    pub(super) find: String,
    pub(super) replace: String,
    pub(super) breaks: String,
    pub(super) subject: Subject,
    /// Selects tests within a [`Subject::Tests`]. It is empty for the other subjects.
    pub(super) filter: String,
}

/// The test binary that must catch a mutant.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Engine,
    ClientCore,
    Tests(TestBinary),
}

/// A binary of ordinary Rust tests.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TestBinary {
    pub(super) folder: String,
    pub(super) target: String,
}

/// Loads the named mutants, or all if `names` is empty. They are sorted by subject, so that a shard builds few subjects.
pub(super) fn load(workspace: &Workspace, names: &[String]) -> Result<Vec<Mutant>> {
    let mut mutants = Vec::new();
    for file in
        fs::read_dir(workspace.path("tests/mutants")).context("cannot read the mutants folder")?
    {
        let path = file?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "toml")
        {
            mutants.push(read(&path).with_context(|| format!("reading {}", path.display()))?);
        }
    }
    mutants.sort_by(|a, b| (&a.subject, &a.name).cmp(&(&b.subject, &b.name)));
    for name in names {
        let known = mutants.iter().any(|mutant| mutant.name == *name);
        ensure!(
            known,
            "there is no mutant `{name}`; `--list` prints the names"
        );
    }
    mutants.retain(|mutant| names.is_empty() || names.contains(&mutant.name));
    Ok(mutants)
}

fn read(path: &Path) -> Result<Mutant> {
    let table = toml::Value::Table(fs::read_to_string(path)?.parse()?);
    let field = |table: &toml::Value, key: &str| {
        let value = table.get(key).and_then(toml::Value::as_str);
        value
            .map(str::to_owned)
            .with_context(|| format!("`{key}` is missing"))
    };
    let file = field(&table, "file")?;
    let (subject, filter) = match table.get("tests") {
        Some(tests) => {
            let (folder, target) = (field(tests, "crate")?, field(tests, "target")?);
            let binary = TestBinary { folder, target };
            (Subject::Tests(binary), field(tests, "filter")?)
        }
        None if file.starts_with("crdt/") => (Subject::Engine, String::new()),
        None if file.starts_with("crates/client-core/") => (Subject::ClientCore, String::new()),
        None => bail!("no random test covers {file}; add the table `tests`"),
    };
    let name = path.file_stem().context("invalid file name")?;
    Ok(Mutant {
        name: name.to_string_lossy().into_owned(),
        file,
        find: field(&table, "find")?,
        replace: field(&table, "replace")?,
        breaks: field(&table, "breaks")?,
        subject,
        filter,
    })
}

/// Fails unless each mutant's `find` string occurs exactly once in its file.
pub(super) fn check_aims(workspace: &Workspace, mutants: &[Mutant]) -> Result<()> {
    let mut complaints = Vec::new();
    for mutant in mutants {
        let source = fs::read_to_string(workspace.path(&mutant.file)).unwrap_or_default();
        let found = source.matches(&mutant.find).count();
        if found != 1 {
            complaints.push(format!(
                "  tests/mutants/{}.toml: `find` matches {} {found} times; expected one match",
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
