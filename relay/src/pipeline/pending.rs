//! Writes from the HTTP API that are waiting to become durable.

use driftwood_crdt::{Dot, MergeError, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, ProtocolError, PurgeId, Reason, Reporter, Verdict};
use tokio::sync::oneshot;

/// The reply channel of a write.
pub(crate) type Answer = oneshot::Sender<Result<(), Refusal>>;

/// Why a write was not stored.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct Refusal {
    pub(crate) error: ProtocolError,
    /// Set if a rule has refused the write.
    pub(crate) reason: Option<Reason>,
}

impl Refusal {
    /// A refusal by this relay rather than by a peer.
    pub(crate) fn new(code: ErrorCode, value: u64) -> Self {
        let error = ProtocolError {
            code,
            value,
            reporter: Reporter::Here,
        };
        error.into()
    }

    /// Returns `None` if the verdict allows the write.
    pub(crate) fn of(verdict: Verdict) -> Option<Self> {
        Some(match verdict {
            Verdict::Allowed => return None,
            Verdict::Refused(reason) => Self {
                reason: Some(reason),
                ..Self::new(ErrorCode::RULE_REFUSED, 0)
            },
            Verdict::TooLarge(max) => Self::new(ErrorCode::LIMIT_DOCUMENT_SIZE, max),
            Verdict::Unmergeable(MergeError::Limit { max, .. }) => {
                Self::new(ErrorCode::LimitDelta, max)
            }
            // The write was made from a stored state that the relay has since lost.
            Verdict::Unmergeable(_) => Self::new(ErrorCode::Timeout, 0),
            Verdict::Unavailable(code) => Self::new(code, 0),
        })
    }
}

impl From<ProtocolError> for Refusal {
    fn from(error: ProtocolError) -> Self {
        let reason = None;
        Self { error, reason }
    }
}

pub(crate) fn refusal<T>(code: ErrorCode) -> Result<T, Refusal> {
    Err(Refusal::new(code, 0))
}

/// The HTTP writes that are not durable yet, each with its delta's last dot. HTTP writes to a document run one at a time,
/// so a document rarely has several.
#[derive(Default)]
pub(crate) struct PendingCommits(Vec<(DocumentName, Dot, Answer)>);

impl PendingCommits {
    pub(crate) fn wait(&mut self, document: DocumentName, last: Dot, answer: Answer) {
        self.0.push((document, last, answer));
    }

    /// Completes the writes that `version` covers.
    pub(crate) fn flushed(&mut self, document: &DocumentName, version: &VersionVector) {
        self.answer(document, &Ok(()), |last| version.contains(last));
    }

    /// Fails a document's pending writes.
    pub(crate) fn failed(&mut self, document: &DocumentName, code: ErrorCode) {
        self.answer(document, &refusal(code), |_| true);
    }

    /// Fails the pending writes whose changes are included in `version`, which was rejected.
    pub(crate) fn rejected(
        &mut self,
        document: &DocumentName,
        version: &VersionVector,
        code: ErrorCode,
    ) {
        self.answer(document, &refusal(code), |last| version.contains(last));
    }

    pub(crate) fn purged(&mut self, ids: &[PurgeId]) {
        let meant =
            |(document, ..): &mut (DocumentName, Dot, Answer)| ids.contains(&PurgeId::of(document));
        for (.., answer) in self.0.extract_if(.., meant) {
            let _ = answer.send(refusal(ErrorCode::Purged));
        }
    }

    fn answer(
        &mut self,
        document: &DocumentName,
        what: &Result<(), Refusal>,
        is_meant: impl Fn(Dot) -> bool,
    ) {
        let meant =
            |(name, last, _): &mut (DocumentName, Dot, Answer)| name == document && is_meant(*last);
        for (.., answer) in self.0.extract_if(.., meant) {
            // The caller may have disconnected.
            let _ = answer.send(what.clone());
        }
    }
}
