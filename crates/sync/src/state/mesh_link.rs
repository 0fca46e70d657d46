//! The anti-entropy state of a link between relays.

use crate::algo::riblt::{Sketch, Symbol};
use crate::base::ids::DocumentKey;
use crate::base::time::Time;

/// The progress of anti-entropy with one relay.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropyState {
    /// While this relay's request for the peer's change feed is unanswered, the feed position after which it requested
    /// entries.
    pub(crate) asked: Option<u64>,
    /// The latest known position of the peer's change feed when our request was sent.
    pub(crate) seen: u64,
    /// The change feed position just before the first document that differed in this poll. The next poll starts there.
    pub(crate) differed: Option<u64>,
    /// The peer's feed position that a reconciliation has reached, if that position is only valid on this link. The next
    /// poll starts there.
    pub(crate) reconciled: Option<u64>,
    /// While the peer's request for this relay's change feed is unanswered, the feed position after which it requested
    /// entries.
    pub(crate) to_answer: Option<u64>,
    /// Whether a poll or a set reconciliation has ended on this link.
    pub(crate) is_compared: bool,
    /// The time of the next poll.
    pub(crate) due: Option<Time>,
    /// The running set reconciliation.
    pub(crate) survey: Option<Box<Reconciliation>>,
    pub(crate) survey_due: Option<Time>,
    /// The documents that reconciliation found to be equal on both relays, and that are not yet marked as replicated.
    pub(crate) confirming: Option<Confirming>,
}

impl AntiEntropyState {
    /// The earliest timer.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let confirming = self.confirming.as_ref().map(|it| it.due);
        [self.due, self.survey_due, confirming]
            .into_iter()
            .flatten()
            .min()
    }
}

/// A set reconciliation that this relay initiated.
#[derive(Debug, Default)]
pub(crate) struct Reconciliation {
    /// The set reconciliation symbols received from the peer, all computed at position `number` of its change feed.
    pub(crate) theirs: Vec<Symbol>,
    pub(crate) number: u64,
    /// The set reconciliation sketch of this relay's documents, built when the peer's first symbols arrived.
    pub(crate) ours: Option<LocalSketch>,
}

#[derive(Debug)]
pub(crate) struct LocalSketch {
    pub(crate) sketch: Sketch,
    /// Each document's hash in the sketch, with the document's key, sorted by hash.
    pub(crate) items: Vec<(u64, DocumentKey)>,
    /// The latest position of this relay's change feed when the sketch was built.
    pub(crate) head: u64,
}

/// A range of this relay's change feed whose documents are durable on the peer. It is processed in batches to keep
/// the node responsive.
#[derive(Debug)]
pub(crate) struct Confirming {
    pub(crate) after: u64,
    pub(crate) upto: u64,
    pub(crate) due: Time,
}
