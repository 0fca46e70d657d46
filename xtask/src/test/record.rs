//! Stores each finished step's result and output, for `--resume` and `--continue`.
//!
//! A missing or unreadable file means that the step has not run, so a damaged record never counts as a pass.

use crate::workspace::Workspace;
use crate::{process, system};
use anyhow::{Context, Result};
use serde_json::{json, Value};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// The file that holds the wall-clock time of all recorded runs, in seconds.
const ELAPSED: &str = "elapsed";

/// The recorded result of one step.
pub(super) struct Entry {
    pub(super) ok: bool,
    pub(super) took: Duration,
    pub(super) commit: String,
    pub(super) lines: Vec<String>,
}

/// A folder with one JSON file for each step.
pub(super) struct Record {
    folder: PathBuf,
    commit: String,
}

impl Record {
    /// Opens the stored results. Full-scale runs use a separate folder, so that a quick run does not discard hours of
    /// their progress.
    pub(super) fn of(workspace: &Workspace) -> Self {
        let folder = if system::is_full_scale() {
            "results-full"
        } else {
            "results"
        };
        let head = process::read(workspace.command("git").args(["rev-parse", "HEAD"]));
        let commit = head.as_deref().and_then(|hash| hash.get(..8));
        Self::new(&workspace.cache().join(folder), commit.unwrap_or("unknown"))
    }

    pub(super) fn new(folder: &Path, commit: &str) -> Self {
        Self {
            folder: folder.to_owned(),
            commit: commit.to_owned(),
        }
    }

    /// The commit under which new results are recorded.
    pub(super) fn commit(&self) -> &str {
        &self.commit
    }

    pub(super) fn clear(&self) -> Result<()> {
        removed(&self.folder, fs::remove_dir_all(&self.folder))
    }

    pub(super) fn remove(&self, step: &str) -> Result<()> {
        let file = self.file(step);
        removed(&file, fs::remove_file(&file))
    }

    pub(super) fn read(&self, step: &str) -> Option<Entry> {
        let mut entry = self.load(step)?;
        Some(Entry {
            ok: entry["ok"].as_bool()?,
            took: duration(&entry["seconds"])?,
            commit: entry["commit"].as_str()?.to_owned(),
            lines: serde_json::from_value(entry["output"].take()).ok()?,
        })
    }

    pub(super) fn write(
        &self,
        step: &str,
        ok: bool,
        took: Duration,
        lines: &[String],
    ) -> Result<()> {
        let seconds = took.as_secs_f64();
        let entry = json!({ "ok": ok, "seconds": seconds, "commit": self.commit, "output": lines });
        self.store(step, &entry)
    }

    pub(super) fn elapsed(&self) -> Duration {
        let seconds = self.load(ELAPSED);
        seconds.as_ref().and_then(duration).unwrap_or_default()
    }

    pub(super) fn set_elapsed(&self, elapsed: Duration) -> Result<()> {
        self.store(ELAPSED, &elapsed.as_secs_f64().into())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.json"))
    }

    fn load(&self, name: &str) -> Option<Value> {
        serde_json::from_slice(&fs::read(self.file(name)).ok()?).ok()
    }

    fn store(&self, name: &str, value: &Value) -> Result<()> {
        let file = self.file(name);
        fs::create_dir_all(&self.folder)
            .and_then(|()| fs::write(&file, format!("{value:#}\n")))
            .with_context(|| format!("cannot write {}", file.display()))
    }
}

fn duration(seconds: &Value) -> Option<Duration> {
    Duration::try_from_secs_f64(seconds.as_f64()?).ok()
}

fn removed(path: &Path, result: io::Result<()>) -> Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.with_context(|| format!("cannot remove {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_cleared_entry_counts_as_not_run() {
        let folder = tempfile::tempdir().unwrap();
        let record = Record::new(&folder.path().join("results"), "abc");
        record.clear().unwrap();
        for step in ["fmt", "lint"] {
            record.write(step, true, Duration::ZERO, &[]).unwrap();
        }
        fs::write(record.file("fmt"), "{ \"ok\": true,").unwrap();
        assert!(record.read("fmt").is_none());
        assert!(record.read("lint").unwrap().ok);
        record.clear().unwrap();
        assert!(record.read("lint").is_none());
    }
}
