//! Handles writes from the HTTP API, and the size checks (`Trial`) of any write that is near a limit.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_net::clock;
use driftwood_sync::{
    AnchorCheck, DocumentName, ErrorCode, Growth, Input, LinkId, LinkKind, counted_bytes,
};

use super::EventLoop;
use super::judge::{HttpWrite, Write};
use super::shared::Waiting;
use crate::pipeline::committer::{Task, Trial};
use crate::pipeline::handle::Commit;
use crate::pipeline::pending::{Answer, Refusal, refusal};

impl EventLoop {
    pub(super) fn start_trial(
        &mut self,
        document: DocumentName,
        delta: Arc<[u8]>,
        growth: Growth,
        request: Option<(Commit, Answer)>,
    ) {
        self.queue_trial(Box::new(Trial {
            merges: !self.node.fits(
                &document,
                Growth {
                    decoded_bytes: 0,
                    ..growth
                },
            ),
            growth,
            request,
            ..Trial::new(document, delta)
        }));
    }

    pub(super) fn check_anchors(&mut self, document: DocumentName, delta: Arc<[u8]>) {
        self.ask(Task::Try(Box::new(Trial {
            anchors: Some(AnchorCheck::Failed),
            ..Trial::new(document, delta)
        })));
    }

    /// Returns the compaction that must follow a delta of `bytes`, if a linked relay has added much to a large log.
    ///
    /// A client's write near the limit compacts the log in its trial. A linked relay's delta has no trial, so repeated or
    /// overwritten content could make the log too large to build before its next checkpoint.
    pub(super) fn compaction_after(
        &self,
        document: &DocumentName,
        bytes: u64,
        origin: Option<LinkId>,
    ) -> Option<Task> {
        let max = self.budgets.builds.decoded_max();
        // The minimum length keeps the work proportional to the bytes received.
        if bytes < max / 16 || self.node.size(document) <= bytes.max(max / 4) {
            return None;
        }
        let sender = self.node.links().find(|it| Some(it.link) == origin)?;
        (sender.kind == LinkKind::Mesh).then(|| {
            Task::Try(Box::new(Trial {
                merges: true,
                compact: vec![document.clone()],
                only_compacts: true,
                ..Trial::new(document.clone(), Arc::from([]))
            }))
        })
    }

    fn queue_trial(&mut self, mut trial: Box<Trial>) {
        if trial.merges {
            trial.compact = self
                .node
                .take_compactable(&trial.document, trial.growth.bytes);
        }
        trial.decoded_counter = self.node.decoded_counter(&trial.document);
        self.ask(Task::Try(trial));
    }

    /// Refreshes the tracked sizes of the documents that were compacted to make room for a write. Then finishes that
    /// write's size check (`trial`).
    pub(super) fn update_sizes(&mut self, mut trial: Box<Trial>) {
        if let Some(result) = trial.anchors {
            let outputs = self
                .node
                .anchors_checked(clock::now(), &trial.document, result);
            self.outputs.extend(outputs);
            self.drain();
        } else if let Some(shared) = self.storage.shared() {
            let document = trial.document.clone();
            self.node.recheck_quotas(&document, trial.growth.bytes);
            shared.refresh(&mut self.node, &document, Waiting::Tried(trial));
        } else {
            self.query_sizes(std::mem::take(&mut trial.compact), Some(trial));
        }
    }

    pub(super) fn finish_trial(&mut self, mut trial: Trial) {
        if let Some(bytes) = trial.decoded_bytes {
            self.node
                .set_decoded_size(&trial.document, bytes, trial.decoded_counter);
        }
        if !trial.merges && !self.node.fits(&trial.document, trial.growth) {
            trial.merges = true;
            return self.queue_trial(Box::new(trial));
        }
        if let Some((commit, answer)) = trial.request {
            return self.commit(commit, answer, Some(trial.growth));
        }
        let outputs = self
            .node
            .measured_growth(clock::now(), &trial.document, trial.growth);
        self.outputs.extend(outputs);
        self.drain();
    }

    /// Checks an HTTP write against the document's purge state and version. Returns the decoded delta and its full size.
    fn decode_commit(&self, commit: &Commit) -> Result<(Delta, Growth), Refusal> {
        if self.node.is_purged(&commit.document) {
            return refusal(ErrorCode::Purged);
        }
        if self.node.is_encrypted(commit.document.as_str()) {
            // Clients would refuse the document after a plain delta.
            return refusal(ErrorCode::KEY_MISSING);
        }
        let versions = commit
            .only_at
            .as_ref()
            .zip(self.node.version(&commit.document));
        if versions.is_some_and(|(expected, current)| !expected.includes(current)) {
            return refusal(ErrorCode::Gap);
        }
        let max = self.budgets.builds.decoded_max();
        match Delta::decode_within(&commit.delta, usize::try_from(max).unwrap_or(usize::MAX)) {
            Ok(Some((delta, decoded))) => {
                let (bytes, decoded_bytes) = (counted_bytes(&commit.delta), decoded as u64);
                Ok((
                    delta,
                    Growth {
                        bytes,
                        decoded_bytes,
                    },
                ))
            }
            Ok(None) => Err(Refusal::new(ErrorCode::LIMIT_DOCUMENT_SIZE, max)),
            Err(_) => refusal(ErrorCode::BadFrame),
        }
    }

    /// Stores an HTTP write, and answers once it is durable or refused. `measured` is the document's growth, if a trial
    /// merge has already measured it.
    pub(super) fn commit(&mut self, commit: Commit, answer: Answer, measured: Option<Growth>) {
        let is_ruled = (self.judge.as_ref()).is_some_and(|it| it.covers(&commit.document));
        if !is_ruled || commit.claims.is_none() {
            return self.store_commit(commit, answer, measured);
        }
        let decoded_bytes = match self.decode_commit(&commit) {
            Ok((_, growth)) => growth.decoded_bytes,
            Err(error) => return refuse(answer, error),
        };
        let document = commit.document.clone();
        let write = HttpWrite {
            commit,
            answer,
            decoded_bytes,
            measured,
        };
        if let Some(judge) = &mut self.judge {
            judge.add(document, Write::Http(Box::new(write)));
        }
    }

    /// Like [`Self::commit`], for a write that the rules allow at the document's present version.
    pub(super) fn store_commit(
        &mut self,
        commit: Commit,
        answer: Answer,
        measured: Option<Growth>,
    ) {
        let (document, bytes) = (commit.document.clone(), Arc::clone(&commit.delta));
        let (delta, full) = match self.decode_commit(&commit) {
            Ok(decoded) => decoded,
            Err(error) => return refuse(answer, error),
        };
        let growth = measured.unwrap_or(full);
        if let Err(error) = self
            .node
            .admit_write(&document, &delta, growth, &commit.principal)
        {
            let is_about_bytes = matches!(
                error.code,
                ErrorCode::LIMIT_DOCUMENT_SIZE | ErrorCode::QUOTA_BYTES
            );
            if is_about_bytes && measured.is_none() {
                return self.start_trial(document, bytes, full, Some((commit, answer)));
            }
            return refuse(answer, error.into());
        }
        self.commits.wait(document.clone(), commit.last, answer);
        self.node.set_local_user(commit.principal);
        if self.storage.shared().is_some() {
            let (node, outputs, now) = (&mut self.node, &mut self.outputs, clock::now());
            match commit.serial_base {
                Some(base) => outputs.extend(node.commit_serial(now, &document, &delta, *base)),
                None => outputs.extend(node.commit(now, &document, &delta, commit.only_at)),
            }
            return self.drain();
        }
        drop(delta);
        if self.node.version(&document).is_none() {
            self.handle(Input::Open {
                document: document.clone(),
                version: VersionVector::new(),
                own: None,
            });
        }
        self.handle(Input::Local {
            document,
            delta: bytes,
        });
    }
}

fn refuse(answer: Answer, error: Refusal) {
    // The request may have timed out.
    let _ = answer.send(Err(error));
}
