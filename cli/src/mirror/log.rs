//! The mirror's output: one line per action, each problem once, and a progress bar for a large backlog.

use std::collections::BTreeMap;
use std::fmt::Display;

use indicatif::ProgressBar;
use serde_json::json;

use crate::output::{complain, confirm, progress_bar};

pub(super) struct Log {
    json: bool,
    problems: BTreeMap<String, String>,
    bar: Option<ProgressBar>,
}

impl Log {
    pub(super) fn new(json: bool) -> Self {
        Self {
            json,
            problems: BTreeMap::new(),
            bar: None,
        }
    }

    pub(super) fn action(&mut self, action: &str, path: &str, to: Option<&str>) {
        self.problems.remove(path);
        let target = to.map(|to| format!(" -> {to}")).unwrap_or_default();
        let print = || {
            confirm(
                self.json,
                &format!("{action} {path}{target}"),
                &json!({ "action": action, "path": path, "to": to }),
            );
        };
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    pub(super) fn problem(&mut self, path: &str, reason: impl Display) {
        let reason = format!("{reason:#}");
        if self
            .problems
            .insert(path.to_owned(), reason.clone())
            .as_ref()
            != Some(&reason)
        {
            complain(format_args!("{path}: skipped: {reason}"));
        }
    }

    /// Reports an error as a problem with one file, so that it does not hold up the others.
    pub(super) fn check<T>(&mut self, path: &str, result: anyhow::Result<T>) -> Option<T> {
        result.map_err(|error| self.problem(path, error)).ok()
    }

    pub(super) fn has_problem(&self, path: &str) -> bool {
        self.problems.contains_key(path)
    }

    pub(super) fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    pub(super) fn set_backlog(&mut self, files: usize) {
        if files == 0 {
            self.bar = None;
        } else {
            let bar = self.bar.get_or_insert_with(|| progress_bar(files, "files"));
            bar.set_position(bar.length().unwrap_or(0).saturating_sub(files as u64));
        }
    }
}
