//! Collects what the mirror has to tell the user: each action, and each problem once.

use std::collections::BTreeMap;
use std::fmt::Display;

pub(crate) enum Message {
    /// A completed action, such as `moved`, with the path that it concerns and its target.
    Action {
        action: &'static str,
        path: String,
        to: Option<String>,
    },
    Warning(String),
}

#[derive(Default)]
pub(crate) struct Log {
    /// The messages that have not been shown yet.
    pub(crate) messages: Vec<Message>,
    /// The files that cannot be read, with the reason.
    unusable: BTreeMap<String, String>,
    /// The files that could not be synced in the current pass and in the previous one.
    problems: BTreeMap<String, String>,
    previous_problems: BTreeMap<String, String>,
    /// The reason why the mirror waits.
    wait: Option<String>,
}

impl Log {
    pub(super) fn action(&mut self, action: &'static str, path: &str, to: Option<&str>) {
        self.messages.push(Message::Action {
            action,
            path: path.to_owned(),
            to: to.map(str::to_owned),
        });
    }

    pub(super) fn warn(&mut self, path: &str, warning: impl Display) {
        self.messages
            .push(Message::Warning(format!("warning: {path}: {warning}")));
    }

    pub(super) fn conflict(&mut self, path: &str, copy: &str, cause: &str) {
        self.action("conflict", path, Some(copy));
        let remark = if copy.ends_with('~') {
            "; it may hold erased text, so it does not sync"
        } else {
            ""
        };
        self.warn(
            path,
            format_args!("{cause}; compare it with {copy}, and then delete that copy{remark}"),
        );
    }

    pub(super) fn set_unusable<'a>(
        &mut self,
        files: impl Iterator<Item = (&'a String, &'a String)>,
    ) {
        let previous = std::mem::take(&mut self.unusable);
        for (path, reason) in files {
            if previous.get(path) != Some(reason) {
                self.skipped(path, reason);
            }
            self.unusable.insert(path.clone(), reason.clone());
        }
    }

    pub(super) fn set_wait(&mut self, wait: Option<String>) {
        if self.wait != wait {
            self.messages.extend(wait.clone().map(Message::Warning));
            self.wait = wait;
        }
    }

    /// Starts a pass over the notes. A problem that does not recur in it is resolved.
    pub(super) fn begin_pass(&mut self) {
        self.previous_problems = std::mem::take(&mut self.problems);
    }

    pub(super) fn problem(&mut self, path: &str, reason: impl Display) {
        let reason = format!("{reason:#}");
        if self.previous_problems.get(path) != Some(&reason)
            && self.problems.get(path) != Some(&reason)
        {
            self.skipped(path, &reason);
        }
        self.problems.insert(path.to_owned(), reason);
    }

    fn skipped(&mut self, path: &str, reason: &str) {
        self.messages
            .push(Message::Warning(format!("{path}: skipped: {reason}")));
    }

    /// Reports an error as a problem with one file, so that it does not hold up the others.
    pub(super) fn check<T>(&mut self, path: &str, result: anyhow::Result<T>) -> Option<T> {
        result.map_err(|error| self.problem(path, error)).ok()
    }

    pub(super) fn had_problem(&self, path: &str) -> bool {
        self.previous_problems.contains_key(path)
    }

    pub(crate) fn has_problems(&self) -> bool {
        !self.problems.is_empty() || !self.unusable.is_empty() || self.wait.is_some()
    }
}
