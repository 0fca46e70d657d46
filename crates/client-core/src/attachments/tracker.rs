//! The files of one open document: who waits for them, and when their replication is polled.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_sync::Time;

use super::{Command, FileState, POLL_PAUSE, StoredFile, Verdict};

#[derive(Debug)]
struct Wait {
    number: u32,
    needs_replication: bool,
    /// The files that were below the level when the wait began, and still are.
    pending: Vec<Arc<str>>,
}

#[derive(Debug, Default)]
pub(super) struct Tracker {
    pub(super) files: Vec<StoredFile>,
    waits: Vec<Wait>,
    is_online: bool,
    are_changes_replicated: bool,
    is_checking: bool,
    /// The file that was checked last, and the time before which it is not checked again.
    pause: Option<(Arc<str>, Time)>,
}

fn is_pending(file: &StoredFile, needs_replication: bool) -> bool {
    match file.state {
        FileState::Unsent => true,
        FileState::Unreplicated => needs_replication,
        FileState::Settled => false,
    }
}

impl Tracker {
    pub(super) fn set_changes(&mut self, is_online: bool, are_replicated: bool) {
        if is_online != self.is_online {
            self.pause = None;
        }
        (self.is_online, self.are_changes_replicated) = (is_online, are_replicated);
    }

    /// Starts a wait. Returns `false` if no file is pending.
    pub(super) fn wait(&mut self, number: u32, needs_replication: bool) -> bool {
        let mut pending = Vec::new();
        for file in &self.files {
            if is_pending(file, needs_replication) {
                pending.push(Arc::clone(&file.sha256));
            }
        }
        let is_needed = !pending.is_empty();
        if is_needed {
            self.waits.push(Wait {
                number,
                needs_replication,
                pending,
            });
        }
        is_needed
    }

    pub(super) fn cancel(&mut self, number: u32) {
        self.waits.retain(|wait| wait.number != number);
    }

    /// Replaces the files, and ends the waits that this decides.
    pub(super) fn set_files<E>(&mut self, files: Vec<StoredFile>, out: &mut VecDeque<Command<E>>) {
        resolve(&mut self.waits, out, &|wait| {
            let mut is_discarded = false;
            wait.pending.retain(|sha256| {
                let file = files.iter().find(|it| it.sha256 == *sha256);
                let was_wanted = |it: &StoredFile| it.is_wanted && it.sha256 == *sha256;
                is_discarded |= file.is_none() && !self.files.iter().any(was_wanted);
                file.is_some_and(|it| is_pending(it, wait.needs_replication))
            });
            if is_discarded {
                Some(Verdict::Discarded)
            } else {
                wait.pending.is_empty().then_some(Verdict::Saved)
            }
        });
        self.files = files;
    }

    pub(super) fn refuse<E: Clone>(
        &mut self,
        sha256: &Arc<str>,
        error: &E,
        out: &mut VecDeque<Command<E>>,
    ) {
        resolve(&mut self.waits, out, &|wait| {
            let is_awaited = wait.pending.contains(sha256);
            is_awaited.then(|| Verdict::Refused(error.clone()))
        });
    }

    pub(super) fn close<E>(&mut self, out: &mut VecDeque<Command<E>>) {
        resolve(&mut self.waits, out, &|_| Some(Verdict::Closed));
    }

    /// Returns the file whose replication is to be checked next, and when.
    pub(super) fn next_check(&self) -> Option<(&Arc<str>, Time)> {
        // With a single relay, polling would never end. Replicated changes show that there is a second one.
        let is_expected =
            self.are_changes_replicated || self.waits.iter().any(|it| it.needs_replication);
        if self.is_checking || !self.is_online || !is_expected {
            return None;
        }
        let mut files = self.files.iter();
        let sha256 = &files.find(|it| it.state == FileState::Unreplicated)?.sha256;
        match &self.pause {
            Some((paused, due)) if paused == sha256 => Some((sha256, *due)),
            _ => Some((sha256, Time::default())),
        }
    }

    /// Returns the file whose check starts now.
    pub(super) fn start_check(&mut self, now: Time) -> Option<Arc<str>> {
        let (sha256, _) = self.next_check().filter(|(_, due)| *due <= now)?;
        let sha256 = Arc::clone(sha256);
        self.is_checking = true;
        Some(sha256)
    }

    pub(super) fn end_check(&mut self, now: Time, sha256: &Arc<str>) {
        self.is_checking = false;
        self.pause = Some((Arc::clone(sha256), now + POLL_PAUSE));
    }
}

/// Ends the waits for which `decide` has a verdict.
fn resolve<E>(
    waits: &mut Vec<Wait>,
    out: &mut VecDeque<Command<E>>,
    decide: &dyn Fn(&mut Wait) -> Option<Verdict<E>>,
) {
    waits.retain_mut(|wait| {
        let Some(verdict) = decide(wait) else {
            return true;
        };
        out.push_back(Command::Resolve(wait.number, verdict));
        false
    });
}
