//! The blocking part of a verdict: it builds the judge's copy of a document, and judges the writes that are too slow for the event loop.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Delta, Value, VersionVector};
use driftwood_net::clock::monotonic;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, ErrorCode, Reason, Verdict};

use crate::builds::kept::{Merged, State};
use crate::builds::{BUILD_FACTOR, BuildError, Builds, Needs, Reservation, merge};
use crate::rules::{Budget, Claims, Objection, Plan};

/// The event loop keeps the copy of a document up to this decoded size.
pub(crate) const SMALL_BYTES_MAX: u64 = 512 << 10;

/// A copy is built anew if the changes that it lacks have a larger decoded size.
pub(crate) const NEWS_BYTES_MAX: u64 = 256 << 10;

/// The memory of the views before and after a change, as a multiple of the document's decoded size.
const VIEW_FACTOR: u64 = 2;

/// An evaluation that takes longer refuses its change.
const TIME_MAX: Duration = Duration::from_secs(2);

/// The judge's copy of a document.
#[derive(Default)]
pub(crate) enum Replica {
    #[default]
    None,
    Small(Box<Small>),
    /// The copy is among the [kept](crate::builds::kept) documents, unless a build has evicted it.
    Kept,
}

pub(crate) struct Small {
    pub(crate) merged: Merged,
    /// See [`Plan::judge`].
    pub(crate) view: Option<Value>,
}

impl Replica {
    pub(crate) fn small(merged: Merged) -> Self {
        Self::Small(Box::new(Small { merged, view: None }))
    }
}

/// A write with all that its verdict depends on, except the document.
pub(crate) struct Question {
    pub(crate) plan: Arc<Plan>,
    pub(crate) delta: Arc<[u8]>,
    pub(crate) decoded_bytes: u64,
    pub(crate) claims: Claims,
}

/// The result of [`Question::answer`].
pub(crate) enum Finding {
    /// The write, which raises the version to `to`, is allowed. The copy has it now.
    Allowed {
        to: VersionVector,
    },
    Objection(Objection),
}

impl Question {
    pub(crate) fn answer(&self, copy: &mut Small, budget: Budget) -> Finding {
        let delta = Delta::decode(&self.delta).expect("the event loop has decoded the delta");
        let state = (&mut copy.merged.doc, &mut copy.view);
        if let Err(objection) = self.plan.judge(state, (&delta, &self.claims), budget) {
            return Finding::Objection(objection);
        }
        copy.merged.decoded_bytes += self.decoded_bytes;
        let to = delta.to().clone();
        Finding::Allowed { to }
    }
}

impl Finding {
    /// Whether the copy has a change that the relay will not store.
    pub(crate) fn spoils_copy(&self) -> bool {
        matches!(self, Self::Objection(it) if !matches!(it, Objection::Unmergeable(_)))
    }

    pub(crate) fn into_verdict(self, builds: &Builds) -> Verdict {
        match self {
            Self::Allowed { .. } => Verdict::Allowed,
            Self::Objection(Objection::Refused(reason)) => Verdict::Refused(reason),
            Self::Objection(Objection::Unmergeable(error)) => Verdict::Unmergeable(error),
            Self::Objection(Objection::Slow) => Verdict::Refused(Reason {
                message: "The rules take too long to check this change.".to_owned(),
                paths: Vec::new(),
            }),
            Self::Objection(Objection::Large) => Verdict::TooLarge(builds.decoded_max()),
        }
    }
}

/// Work for one document. The event loop runs one job of a document at a time.
pub(crate) struct Job {
    pub(crate) document: DocumentName,
    pub(crate) copy: Replica,
    /// The copy's decoded size when it was last measured.
    pub(crate) measured_bytes: u64,
    /// The accepted deltas that the copy lacks.
    pub(crate) news: Vec<Arc<[u8]>>,
    /// The accepted version, which the copy must reach.
    pub(crate) version: VersionVector,
    /// `None` if the job only builds the copy. It must then run after the accepted deltas are stored.
    pub(crate) question: Option<Question>,
    /// Large jobs have their own queue, so that they do not delay small ones.
    pub(crate) is_large: bool,
}

/// The result of a [`Job`].
pub(crate) struct Judged {
    pub(crate) document: DocumentName,
    pub(crate) copy: Replica,
    pub(crate) measured_bytes: u64,
    pub(crate) outcome: Outcome,
}

pub(crate) enum Outcome {
    /// There is no finding yet, so the write must be examined again.
    Open,
    /// The finding for the document at the version `base`, and the time that it took.
    Found {
        finding: Finding,
        base: VersionVector,
        took: Duration,
    },
    /// The relay cannot build the document.
    Failed(Verdict),
}

impl Job {
    /// Blocks.
    pub(crate) fn run(mut self, store: &dyn Store, builds: &Builds) -> Box<Judged> {
        let (copy, outcome) = match self.build(store, builds) {
            Ok(Some((merged, reservation))) => self.judge(merged, reservation, builds),
            Ok(None) if self.question.is_some() => (Replica::None, Outcome::Open),
            Ok(None) => failed(Verdict::Unavailable(ErrorCode::Timeout)),
            Err(BuildError::Store(error)) => {
                let document = self.document.as_str();
                tracing::warn!(document, %error, "cannot read a document to judge a change");
                failed(Verdict::Unavailable(
                    error.code().unwrap_or(ErrorCode::Timeout),
                ))
            }
            Err(BuildError::TooLarge(_) | BuildError::SetAside) => {
                failed(Verdict::TooLarge(builds.decoded_max()))
            }
        };
        Box::new(Judged {
            document: self.document,
            copy,
            measured_bytes: self.measured_bytes,
            outcome,
        })
    }

    /// Returns the document at the accepted version or a later one; `None` if the store does not have that version yet.
    fn build(
        &mut self,
        store: &dyn Store,
        builds: &Builds,
    ) -> Result<Option<(Merged, Reservation)>, BuildError> {
        let (name, question) = (&self.document, self.question.as_ref());
        let memory = |size: u64| (size * (BUILD_FACTOR + VIEW_FACTOR)).min(builds.budget());
        let added = question.map_or(0, |it| it.decoded_bytes) + NEWS_BYTES_MAX;
        // The sum counts repeated content twice, so only a new measurement can show that a write is too large.
        let need = |size| (size + added <= builds.merged_max()).then(|| memory(size + added));
        let resumed = match std::mem::take(&mut self.copy) {
            Replica::None => None,
            Replica::Small(it) => {
                need(it.merged.decoded_bytes).map(|bytes| (it.merged, builds.reserve(bytes)))
            }
            Replica::Kept => builds.take_kept(name, State::Judged, need),
        };
        drop(builds.kept.take(name, State::Judged));
        if let Some((merged, reservation)) = resumed
            && let Some(merged) = merged.catch_up(&self.news, NEWS_BYTES_MAX)
            && merged.doc.version().includes(&self.version)
        {
            return Ok(Some((merged, reservation)));
        }
        let needs = Needs {
            delta: question.map(|it| &*it.delta),
            memory: &memory,
            exact: true,
        };
        let build = builds.load(store, name, needs)?;
        let merged = Merged {
            doc: merge(name, &build.log)?,
            decoded_bytes: build.size.log.min(build.size.merged),
        };
        self.measured_bytes = merged.decoded_bytes;
        let is_complete = merged.doc.version().includes(&self.version);
        Ok(is_complete.then_some((merged, build.reservation)))
    }

    fn judge(
        &mut self,
        merged: Merged,
        reservation: Reservation,
        builds: &Builds,
    ) -> (Replica, Outcome) {
        let (mut copy, mut outcome) = (Small { merged, view: None }, Outcome::Open);
        if let Some(question) = &self.question {
            let budget = Budget {
                time: TIME_MAX,
                json_bytes: builds.decoded_max(),
            };
            let (base, started) = (copy.merged.doc.version().clone(), monotonic());
            let finding = question.answer(&mut copy, budget);
            let (is_spoilt, took) = (finding.spoils_copy(), monotonic().saturating_sub(started));
            outcome = Outcome::Found {
                finding,
                base,
                took,
            };
            if is_spoilt {
                return (Replica::None, outcome);
            }
        }
        let merged = &mut copy.merged;
        // The sum of many small deltas far exceeds the size of their result.
        if merged.decoded_bytes > SMALL_BYTES_MAX.max(2 * self.measured_bytes) {
            let state = Delta::decode_within(&merged.doc.encode_whole(), usize::MAX);
            merged.decoded_bytes =
                (state.ok().flatten()).map_or(merged.decoded_bytes, |(_, size)| size as u64);
            self.measured_bytes = merged.decoded_bytes;
        }
        if merged.decoded_bytes <= SMALL_BYTES_MAX {
            return (Replica::Small(Box::new(copy)), outcome);
        }
        builds.keep_as(&self.document, State::Judged, copy.merged, reservation);
        (Replica::Kept, outcome)
    }
}

fn failed(verdict: Verdict) -> (Replica, Outcome) {
    (Replica::None, Outcome::Failed(verdict))
}
