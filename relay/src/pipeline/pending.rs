//! Changes that were made here and wait to be on disk.

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, MarkId, ProtocolError, Reporter};
use tokio::sync::oneshot;

/// Who waits.
pub(crate) type Answer = oneshot::Sender<Result<(), ProtocolError>>;

/// The answer for an error that has no value.
pub(crate) fn refusal(code: ErrorCode) -> Result<(), ProtocolError> {
    Err(ProtocolError {
        code,
        value: 0,
        reporter: Reporter::Here,
    })
}

/// The changes, each with its last dot: one of a document at a time, as requests that change the same are carried out
/// one after the other.
#[derive(Default)]
pub(crate) struct PendingCommits(Vec<(DocumentName, Dot, Answer)>);

impl PendingCommits {
    pub(crate) fn wait(&mut self, document: DocumentName, last: Dot, answer: Answer) {
        self.0.push((document, last, answer));
    }

    /// So much of a document is on disk.
    pub(crate) fn flushed(&mut self, document: &DocumentName, version: &VersionVector) {
        self.answer(document, Ok(()), |last| version.contains(last));
    }

    /// Nothing more of a document could be stored.
    pub(crate) fn failed(&mut self, document: &DocumentName, code: ErrorCode) {
        self.answer(document, refusal(code), |_| true);
    }

    /// These were purged.
    pub(crate) fn purged(&mut self, ids: &[MarkId]) {
        let meant =
            |(document, ..): &mut (DocumentName, Dot, Answer)| ids.contains(&MarkId::of(document));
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
            // Whoever asked may have gone.
            let _ = answer.send(what);
        }
    }
}
