//! The uploads of open and closed documents: their order, their retries and the reporting of their failures.

use std::collections::VecDeque;
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::Time;

use super::{Attempt, Command, Ending, Failure, FileId, Retry};
use crate::code;

const RUNNING_MAX: u32 = 2;

/// What is known about an unsent file.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Upload<E> {
    /// Whether it waits for a slot, runs, or pauses before a retry.
    pub(super) is_queued: bool,
    /// Whether the latest reading of storage has listed it.
    pub(super) is_listed: bool,
    /// Whether a retry was requested while it was queued, perhaps because there is a new token.
    is_due_again: bool,
    has_other_grants: bool,
    /// The failed attempts since the last progress.
    failures: u32,
    pub(super) sent: u64,
    /// The code of the last reported failure, so that retries do not repeat it.
    pub(super) reported: Option<Arc<str>>,
    /// Why the last attempt was refused, until another is due.
    pub(super) refusal: Option<E>,
}

#[derive(Debug)]
pub(super) struct Uploads<E> {
    pub(super) all: BTreeMap<FileId, Upload<E>>,
    pub(super) is_reachable: bool,
    /// The uploads that wait for a slot, in order.
    ready: VecDeque<FileId>,
    /// The uploads that pause before a retry, with the end of the pause.
    paused: Vec<(Time, FileId)>,
    running: u32,
}

impl<E: Clone> Uploads<E> {
    pub(super) fn new() -> Self {
        Self {
            all: BTreeMap::new(),
            is_reachable: false,
            ready: VecDeque::new(),
            paused: Vec::new(),
            running: 0,
        }
    }

    /// Records an unsent file, and queues its upload if a relay is reachable.
    pub(super) fn request(
        &mut self,
        file: FileId,
        has_other_grants: bool,
        out: &mut VecDeque<Command<E>>,
    ) {
        let upload = self.all.entry(file.clone()).or_insert(Upload {
            is_queued: false,
            is_listed: true,
            is_due_again: false,
            has_other_grants,
            failures: 0,
            sent: 0,
            reported: None,
            refusal: None,
        });
        upload.is_listed = true;
        if self.is_reachable && !upload.is_queued {
            (upload.is_queued, upload.is_due_again) = (true, false);
            (upload.failures, upload.refusal) = (0, None);
            upload.has_other_grants = has_other_grants;
            self.ready.push_back(file.clone());
            out.push_back(Command::Queued(file));
        }
    }

    /// Records an unsent file that is known already, without queuing it. Returns `false` if it is new.
    pub(super) fn relist(&mut self, file: &FileId) -> bool {
        self.all
            .get_mut(file)
            .map(|it| it.is_listed = true)
            .is_some()
    }

    /// Marks the selected files as unlisted, before storage's list of them is passed to [`Self::request`].
    pub(super) fn unlist(&mut self, is_selected: &dyn Fn(&FileId) -> bool) {
        for (file, upload) in &mut self.all {
            upload.is_listed &= !is_selected(file);
        }
    }

    /// Forgets the unlisted files. A queued one stays until its attempt finds that it is gone.
    pub(super) fn prune(&mut self) {
        self.all.retain(|_, it| it.is_listed || it.is_queued);
    }

    pub(super) fn retry_all(&mut self) {
        for (due, _) in &mut self.paused {
            *due = Time::default();
        }
        for upload in self.all.values_mut() {
            (upload.is_due_again, upload.refusal) = (true, None);
        }
    }

    pub(super) fn progressed(&mut self, file: &FileId, sent: u64) {
        if let Some(upload) = self.all.get_mut(file) {
            if sent > upload.sent {
                upload.failures = 0;
            }
            upload.sent = sent;
        }
    }

    /// Ends an attempt. Returns the error if the file was refused.
    pub(super) fn attempted(
        &mut self,
        now: Time,
        file: &FileId,
        attempt: Attempt<E>,
        is_open: bool,
        out: &mut VecDeque<Command<E>>,
    ) -> Option<E> {
        let upload = self.all.get_mut(file)?;
        self.running -= 1;
        let Failure { code, retry, error } = match attempt {
            Attempt::Failed(failure) if self.is_reachable => failure,
            Attempt::Done => {
                (upload.is_queued, upload.is_listed, upload.reported) = (false, false, None);
                // An open document's progress must not fall back before its files are listed again.
                if !is_open {
                    self.all.remove(file);
                }
                out.push_back(Command::Ended(file.clone(), Ending::Done));
                return None;
            }
            _ => {
                self.end(file, Ending::Interrupted, out);
                return None;
            }
        };
        if let Some(delay) = retry.delay(upload.failures) {
            upload.failures += 1;
            self.paused.push((now + delay, file.clone()));
            return None;
        }
        let refusal = (retry == Retry::Never).then(|| error.clone());
        upload.refusal.clone_from(&refusal);
        let is_expected = !is_open && upload.has_other_grants && &*code == code::FORBIDDEN;
        if !is_expected && upload.reported.as_ref() != Some(&code) {
            upload.reported = Some(code);
            out.push_back(Command::Report(file.clone(), error));
        }
        self.end(file, Ending::Failed, out);
        refusal
    }

    /// Takes an unfinished upload out of the queue.
    fn end(&mut self, file: &FileId, ending: Ending, out: &mut VecDeque<Command<E>>) {
        out.push_back(Command::Ended(file.clone(), ending));
        let Some(upload) = self.all.get_mut(file) else {
            return;
        };
        upload.is_queued = false;
        if upload.is_due_again && self.is_reachable {
            out.push_back(Command::ReadOutbox);
        }
        if !upload.is_listed {
            self.all.remove(file);
        }
    }

    /// Ends the pauses that are over, and fills the free slots.
    pub(super) fn advance(&mut self, now: Time, out: &mut VecDeque<Command<E>>) {
        self.paused.retain(|(due, file)| {
            if *due <= now {
                self.ready.push_back(file.clone());
            }
            *due > now
        });
        while self.running < RUNNING_MAX {
            let Some(file) = self.ready.pop_front() else {
                break;
            };
            if self.is_reachable {
                self.running += 1;
                out.push_back(Command::Upload(file));
            } else {
                self.end(&file, Ending::Interrupted, out);
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.paused.iter().map(|(due, _)| *due).min()
    }
}
