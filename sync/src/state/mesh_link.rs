//! TODO

use crate::algo::riblt::{Sketch, Symbol};
use crate::base::ids::DocumentKey;
use crate::base::time::Time;

/// How far we are with another relay.
#[derive(Debug, Default)]
pub(crate) struct AntiEntropyState {
    /// The number that we asked from, until the answer comes.
    pub(crate) asked: Option<u64>,
    /// The highest number of theirs that we knew of when we asked.
    pub(crate) seen: u64,
    /// Before the first of what differed, in the answers to the present question. The next one begins
    /// there.
    pub(crate) differed: Option<u64>,
    /// The number that they asked from, until there is room for the answer.
    pub(crate) to_answer: Option<u64>,
    /// When to ask again.
    pub(crate) due: Option<Time>,
    /// Comparing everything with what they have.
    pub(crate) survey: Option<Box<Reconciliation>>,
    pub(crate) survey_due: Option<Time>,
    /// What is yet to be taken note of, after a comparison.
    pub(crate) confirming: Option<Confirming>,
}

impl AntiEntropyState {
    /// When to look again.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let confirming = self.confirming.as_ref().map(|it| it.due);
        [self.due, self.survey_due, confirming]
            .into_iter()
            .flatten()
            .min()
    }
}

/// A comparison that we began.
#[derive(Debug, Default)]
pub(crate) struct Reconciliation {
    /// Their symbols that came, all of them taken under this number.
    pub(crate) theirs: Vec<Symbol>,
    pub(crate) number: u64,
    /// Our own ones, from when theirs first came.
    pub(crate) ours: Option<LocalSketch>,
}

#[derive(Debug)]
pub(crate) struct LocalSketch {
    pub(crate) sketch: Sketch,
    /// Which documents the items are; by ascending item.
    pub(crate) items: Vec<(u64, DocumentKey)>,
    /// The highest number that was given out then.
    pub(crate) head: u64,
}

/// Documents that were listed up to a number and not since are known to be durable on the other side. So
/// that nobody waits for many of them, they are gone through little by little.
#[derive(Debug)]
pub(crate) struct Confirming {
    pub(crate) after: u64,
    pub(crate) upto: u64,
    pub(crate) due: Time,
}
