//! Writes from the HTTP API that are waiting to become durable.

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, ProtocolError, PurgeId, Reporter};
use tokio::sync::oneshot;

/// The reply channel of a write.
pub(crate) type Answer = oneshot::Sender<Result<(), ProtocolError>>;

/// Returns a `ProtocolError` with this code, attributed to this relay rather than to a peer.
pub(crate) fn refusal<T>(code: ErrorCode) -> Result<T, ProtocolError> {
    Err(ProtocolError {
        code,
        value: 0,
        reporter: Reporter::Here,
    })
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
        self.answer(document, Ok(()), |last| version.contains(last));
    }

    /// Fails a document's pending writes.
    pub(crate) fn failed(&mut self, document: &DocumentName, code: ErrorCode) {
        self.answer(document, refusal(code), |_| true);
    }

    /// Fails the pending writes whose changes are included in `version`, which was rejected.
    pub(crate) fn rejected(
        &mut self,
        document: &DocumentName,
        version: &VersionVector,
        code: ErrorCode,
    ) {
        self.answer(document, refusal(code), |last| version.contains(last));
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
        what: Result<(), ProtocolError>,
        is_meant: impl Fn(Dot) -> bool,
    ) {
        let meant =
            |(name, last, _): &mut (DocumentName, Dot, Answer)| name == document && is_meant(*last);
        for (.., answer) in self.0.extract_if(.., meant) {
            // The caller may have disconnected.
            let _ = answer.send(what);
        }
    }
}
