//! Judges the writes to documents with rules, from sync clients and over HTTP, one at a time for each document.
//!
//! A small write to a small document is judged at once, on its [copy](super::copies). Anything else becomes a [`Job`] for
//! another thread, whose finding counts only if the document has not changed meanwhile.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_net::clock::{self, monotonic};
use driftwood_sync::{
    DocumentName, ErrorCode, Growth, HeldWrite, Reason, RuledNames as _, Verdict,
};

use super::EventLoop;
use super::copies::{Copies, Entry};
use super::shared::Waiting;
use crate::pipeline::committer::Task;
use crate::pipeline::handle::Commit;
use crate::pipeline::judging::{Finding, Job, Judged, Outcome, Question, Replica, SMALL_BYTES_MAX};
use crate::pipeline::pending::{Answer, Refusal, refusal};
use crate::rules::{Budget, Objection, Rules, no_claims};

/// What the event loop spends on one verdict. After this time, it also leaves the remaining writes of an event to other threads.
const QUICK: Budget = Budget {
    time: Duration::from_millis(2),
    json_bytes: 1 << 20,
};

/// The event loop judges a delta up to this decoded size.
const QUICK_DELTA_BYTES_MAX: u64 = 64 << 10;

pub(super) struct Judge {
    rules: Arc<Rules>,
    pub(super) copies: Copies,
    /// The documents whose first waiting write can be examined.
    ready: VecDeque<DocumentName>,
}

/// A write that waits for its verdict.
pub(super) enum Write {
    Sync(HeldWrite),
    Http(Box<HttpWrite>),
}

pub(super) struct HttpWrite {
    pub(super) commit: Commit,
    pub(super) answer: Answer,
    pub(super) decoded_bytes: u64,
    /// The document's growth, if a trial has measured it.
    pub(super) measured: Option<Growth>,
}

impl Judge {
    pub(super) fn covers(&self, document: &DocumentName) -> bool {
        self.rules.covers(document)
    }

    pub(super) fn add(&mut self, document: DocumentName, write: Write) {
        let waiting = &mut self.copies.entry(&document).waiting;
        waiting.push_back(write);
        if waiting.len() == 1 {
            self.ready.push_back(document);
        }
    }
}

impl EventLoop {
    /// Starts judging writes, or replaces the rules. Writes that have no verdict yet get the new rules.
    pub(crate) fn set_rules(&mut self, rules: Arc<Rules>) {
        self.select_fields(&rules);
        self.node.set_ruled_names(Arc::clone(&rules) as _);
        if let Some(sessions) = &self.sessions {
            sessions.access.keep_claims();
        }
        if let Some(judge) = &mut self.judge {
            judge.copies.forget_plans();
            judge.rules = rules;
            return;
        }
        self.judge = Some(Box::new(Judge {
            rules,
            copies: Copies::new(self.budgets.builds.memory() / 16),
            ready: VecDeque::new(),
        }));
    }

    /// Examines the writes that wait for a verdict. It runs after each event.
    pub(super) fn judge_writes(&mut self) {
        let mut started = None;
        while let Some(judge) = &mut self.judge {
            while let Some(write) = self.node.take_held_write() {
                judge.add(write.document.clone(), Write::Sync(write));
            }
            let Some(document) = judge.ready.pop_front() else {
                return started.map_or((), |now| judge.copies.trim(now));
            };
            let now = monotonic();
            self.examine(&document, now < *started.get_or_insert(now) + QUICK.time);
        }
    }

    /// Judges a document's first waiting write, or starts a job for it.
    fn examine(&mut self, name: &DocumentName, has_time: bool) {
        let Some(judge) = &mut self.judge else { return };
        let (entry, version) = (judge.copies.entry(name), self.node.version(name));
        let (delta, decoded_bytes, claims) = match entry.waiting.front() {
            Some(Write::Sync(it)) if self.node.awaits_verdict(it) => {
                let claims = self.sessions.as_ref().and_then(|all| all.claims(it.link));
                (&it.delta, it.decoded_bytes, claims)
            }
            // A shared database stops tracking an idle document.
            Some(Write::Http(it))
                if !it.answer.is_closed()
                    && (version.is_some() || self.storage.shared().is_none()) =>
            {
                (&it.commit.delta, it.decoded_bytes, it.commit.claims.clone())
            }
            _ => return self.conclude(name, None),
        };
        if entry.plan.is_none() {
            entry.plan = judge.rules.plan(name).map(Arc::new);
        }
        let Some(plan) = entry.plan.clone() else {
            entry.drop_copy();
            return self.conclude(name, Some(Verdict::Allowed));
        };
        if self.node.is_encrypted(name.as_str()) {
            let message = "This document is encrypted, so the relay cannot check its rules.";
            let (message, paths) = (message.to_owned(), Vec::new());
            return self.conclude(name, Some(Verdict::Refused(Reason { message, paths })));
        }
        let question = Question {
            plan,
            delta: Arc::clone(delta),
            decoded_bytes,
            claims: claims.unwrap_or_else(no_claims),
        };
        let empty = VersionVector::new();
        let version = version.unwrap_or(&empty);
        entry.prepare(self.node.lineage(name), version);
        if let Replica::Small(copy) = &mut entry.copy
            && (has_time && !entry.is_slow && decoded_bytes <= QUICK_DELTA_BYTES_MAX)
            && copy.merged.decoded_bytes <= SMALL_BYTES_MAX
        {
            let started = monotonic();
            let finding = question.answer(copy, QUICK);
            let is_open = matches!(
                finding,
                Finding::Objection(Objection::Slow | Objection::Large)
            );
            entry.is_slow = is_open || monotonic() > started + QUICK.time;
            if finding.spoils_copy() {
                entry.drop_copy();
            }
            if is_open {
                return judge.ready.push_back(name.clone());
            }
            return self.conclude_with(name, finding);
        }
        let is_large = self.node.size(name).max(decoded_bytes) > SMALL_BYTES_MAX
            || entry.is_slow
            || matches!(entry.copy, Replica::Kept);
        let job = Job {
            document: name.clone(),
            // A long build comes first and alone, or other relays' changes could outdate every finding.
            question: (!matches!(entry.copy, Replica::None)).then_some(question),
            measured_bytes: entry.measured_bytes,
            news: entry.start_job(),
            copy: std::mem::take(&mut entry.copy),
            version: version.clone(),
            is_large,
        };
        self.ask(Task::Judge(Box::new(job)));
    }

    pub(super) fn on_judged(&mut self, judged: Judged) {
        let Some(judge) = &mut self.judge else { return };
        let (name, entry) = (&judged.document, judge.copies.entry(&judged.document));
        entry.measured_bytes = judged.measured_bytes;
        let is_valid = entry.finish_job(judged.copy, self.node.lineage(name));
        let is_wanted = match entry.waiting.front() {
            Some(Write::Sync(it)) => self.node.awaits_verdict(it),
            Some(Write::Http(it)) => !it.answer.is_closed(),
            None => false,
        };
        match judged.outcome {
            Outcome::Failed(verdict) if is_valid => return self.conclude(name, Some(verdict)),
            Outcome::Found {
                finding,
                base,
                took,
            } => {
                entry.is_slow = took > QUICK.time;
                // A refusal stands, because the write might have arrived before the other change.
                let is_outdated = matches!(finding, Finding::Allowed { .. })
                    && entry.is_overtaken(base, self.node.version(name));
                if is_valid && is_wanted && entry.plan.is_some() && !is_outdated {
                    return self.conclude_with(name, finding);
                }
                entry.drop_copy();
            }
            Outcome::Open | Outcome::Failed(_) => {}
        }
        judge.ready.push_back(judged.document);
    }

    /// Ends the first waiting write. The copy stays only if it has nothing that the node has not accepted.
    fn conclude_with(&mut self, name: &DocumentName, finding: Finding) {
        let Finding::Allowed { to } = finding else {
            return self.conclude(name, Some(finding.into_verdict(&self.budgets.builds)));
        };
        let has_write = |this: &Self| this.node.version(name).is_some_and(|it| it.includes(&to));
        let is_new = !has_write(self);
        self.conclude(name, Some(Verdict::Allowed));
        let is_accepted = is_new && has_write(self);
        if let Some(judge) = &mut self.judge {
            let entry = judge.copies.entry(name);
            entry.lineage = self.node.lineage(name);
            if !is_accepted {
                entry.drop_copy();
            }
        }
    }

    /// Whether a client has taken some dots of an HTTP write, whose replica ID has no owner. The verdict has not seen that part.
    fn reuses_dots(&self, commit: &Commit) -> bool {
        let (replica, version) = (commit.last.replica, self.node.version(&commit.document));
        let both = version.zip(Delta::span(&commit.delta).ok());
        both.is_some_and(|(version, (from, _))| version.get(replica) > from.get(replica))
    }

    /// Passes the verdict to the first waiting write. `None` means that the write cannot be judged in its present form.
    fn conclude(&mut self, name: &DocumentName, verdict: Option<Verdict>) {
        let Some(judge) = &mut self.judge else { return };
        let Entry { waiting, .. } = judge.copies.entry(name);
        let Some(write) = waiting.pop_front() else {
            return;
        };
        if !waiting.is_empty() {
            judge.ready.push_back(name.clone());
        }
        judge.copies.concluding = Some(Arc::clone(match &write {
            Write::Sync(it) => &it.delta,
            Write::Http(it) => &it.commit.delta,
        }));
        match (write, verdict) {
            (Write::Sync(write), verdict) => {
                let outputs = self.node.judged(clock::now(), &write, verdict);
                self.outputs.extend(outputs);
                self.drain();
            }
            (Write::Http(it), Some(verdict)) => match Refusal::of(verdict) {
                None if self.reuses_dots(&it.commit) => {
                    drop(it.answer.send(refusal(ErrorCode::Gap)));
                }
                None => self.store_commit(it.commit, it.answer, it.measured),
                Some(refusal) => drop(it.answer.send(Err(refusal))),
            },
            (Write::Http(it), None) => {
                if let Some(shared) = self.storage.shared() {
                    shared.refresh(&mut self.node, name, Waiting::Commit(it.commit, it.answer));
                }
            }
        }
        if let Some(judge) = &mut self.judge {
            judge.copies.concluding = None;
        }
    }
}
