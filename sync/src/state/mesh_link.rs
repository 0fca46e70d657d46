//! The anti-entropy state of a link between relays.

use crate::algo::riblt::{Sketch, Symbol};
use crate::base::ids::DocumentKey;
use crate::base::time::Time;

/// The progress of anti-entropy with one relay.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropyState {
    /// The start of our pending feed request.
    pub(crate) asked: Option<u64>,
    /// The peer's highest known feed number when the request was sent.
    pub(crate) seen: u64,
    /// The number before the first differing entry of this poll. The next poll starts there.
    pub(crate) differed: Option<u64>,
    /// The start of the peer's pending feed request.
    pub(crate) to_answer: Option<u64>,
    /// The time of the next poll.
    pub(crate) due: Option<Time>,
    /// The running set reconciliation.
    pub(crate) survey: Option<Box<Reconciliation>>,
    pub(crate) survey_due: Option<Time>,
    /// The matching documents that are not yet marked as replicated.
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
    /// The peer's symbols, all computed at feed position `number`.
    pub(crate) theirs: Vec<Symbol>,
    pub(crate) number: u64,
    /// The local sketch, built when the first symbols arrived.
    pub(crate) ours: Option<LocalSketch>,
}

#[derive(Debug)]
pub(crate) struct LocalSketch {
    pub(crate) sketch: Sketch,
    /// The document of each item, sorted by item.
    pub(crate) items: Vec<(u64, DocumentKey)>,
    /// The local feed position at that time.
    pub(crate) head: u64,
}

/// A range of the feed that is durable on the peer. It is processed in batches to keep the node
/// responsive.
#[derive(Debug)]
pub(crate) struct Confirming {
    pub(crate) after: u64,
    pub(crate) upto: u64,
    pub(crate) due: Time,
}
