//! Tracks loads and anti-entropy exchanges in progress, and records their spans when they end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use driftwood_sync::{DocumentName, LinkId, Output};

use super::{Operation, Parent, Timing, Traces};

/// The type bytes of the messages that start and end an anti-entropy exchange between relays.
const CHANGES: u8 = 0x09;
const SINCE: u8 = 0x10;
const SURVEY: u8 = 0x11;
const SYMBOLS: u8 = 0x12;
const UNMATCHED: u8 = 0x13;

/// The document loads and anti-entropy exchanges in progress, whose spans are not recorded yet.
pub(crate) struct OpenSpans {
    traces: Traces,
    loads: BTreeMap<(LinkId, DocumentName), Load>,
    asked: BTreeMap<LinkId, Instant>,
    surveys: BTreeMap<LinkId, Survey>,
}

struct Load {
    begun: Instant,
    /// Whether the peer had no earlier version of the document.
    is_first: bool,
}

struct Survey {
    begun: Instant,
    bytes: usize,
}

impl OpenSpans {
    pub(crate) fn new(traces: Traces) -> Self {
        Self {
            traces,
            loads: BTreeMap::new(),
            asked: BTreeMap::new(),
            surveys: BTreeMap::new(),
        }
    }

    /// Starts or ends spans according to an `Output` of the sync state machine (`Node`).
    pub(crate) fn output(&mut self, output: &Output) {
        if !self.traces.is_enabled() {
            return;
        }
        match output {
            Output::Load {
                link,
                document,
                since,
                ..
            } => {
                let load = Load {
                    begun: Instant::now(),
                    is_first: since.is_empty(),
                };
                self.loads.insert((*link, document.clone()), load);
            }
            Output::Send { link, frame, .. } => self.sent(*link, frame.first().copied()),
            Output::Disconnect { link, .. } => self.gone(*link),
            _ => {}
        }
    }

    fn sent(&mut self, link: LinkId, tag: Option<u8>) {
        let begun = Instant::now();
        match tag {
            Some(SINCE) => drop(self.asked.insert(link, begun)),
            Some(SURVEY) => {
                let survey = Survey { begun, bytes: 0 };
                self.surveys.entry(link).or_insert(survey);
            }
            Some(UNMATCHED) => {
                if let Some(Survey { begun, bytes }) = self.surveys.remove(&link) {
                    self.record(Operation::Survey, link, begun, bytes);
                }
            }
            _ => {}
        }
    }

    /// Updates or ends the span of an anti-entropy exchange when a message arrives from the other relay.
    pub(crate) fn received(&mut self, link: LinkId, message: &[u8]) {
        match message.first() {
            Some(&CHANGES) => {
                if let Some(begun) = self.asked.remove(&link) {
                    self.record(Operation::Gossip, link, begun, message.len());
                }
            }
            Some(&SYMBOLS) => {
                if let Some(survey) = self.surveys.get_mut(&link) {
                    survey.bytes += message.len();
                }
            }
            _ => {}
        }
    }

    fn record(&self, what: Operation, link: LinkId, begun: Instant, bytes: usize) {
        self.traces
            .record(what, Parent::Link(link), Timing::since(begun), || {
                [
                    ("driftwood.link", link.0.into()),
                    ("driftwood.bytes", bytes.into()),
                ]
            });
    }

    /// Records the span of a load that the store has answered.
    pub(crate) fn loaded(&mut self, link: LinkId, document: &DocumentName, deltas: &[Arc<[u8]>]) {
        if self.loads.is_empty() {
            return;
        }
        let Some(load) = self.loads.remove(&(link, document.clone())) else {
            return;
        };
        let timing = Timing::since(load.begun);
        self.traces
            .record(Operation::Load, Parent::Link(link), timing, || {
                let bytes: usize = deltas.iter().map(|delta| delta.len()).sum();
                [
                    ("driftwood.link", link.0.into()),
                    ("driftwood.document", document.as_str().into()),
                    ("driftwood.first", load.is_first.into()),
                    ("driftwood.deltas", deltas.len().into()),
                    ("driftwood.bytes", bytes.into()),
                ]
            });
    }

    /// Drops the unfinished anti-entropy spans of a closed connection. Its load spans are kept, because the store still
    /// completes those loads.
    pub(crate) fn gone(&mut self, link: LinkId) {
        self.asked.remove(&link);
        self.surveys.remove(&link);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftwood_crdt::VersionVector;

    #[test]
    fn anti_entropy_and_load_spans_are_recorded_on_completion() {
        let traces = Traces::enabled();
        let mut open_spans = OpenSpans::new(traces.clone());
        let [link, other] = [LinkId(1), LinkId(2)];
        let send = |link, tag: u8| Output::Send {
            link,
            channel: None,
            frame: [tag, 0].into(),
        };
        let mut noted = |act: &mut dyn FnMut(&mut OpenSpans)| -> Vec<Operation> {
            act(&mut open_spans);
            traces.take(10).into_iter().map(|span| span.what).collect()
        };
        let begun = noted(&mut |it| {
            it.output(&send(link, SINCE));
            it.received(other, &[CHANGES]);
        });
        assert_eq!(begun, [], "another link");
        let asked = noted(&mut |it| {
            it.received(link, &[CHANGES]);
            it.received(link, &[CHANGES]);
        });
        assert_eq!(asked, [Operation::Gossip], "once");
        let compared = noted(&mut |it| {
            for tag in [SURVEY, SURVEY, UNMATCHED, UNMATCHED] {
                it.output(&send(link, tag));
                it.received(link, &[SYMBOLS, 1, 2]);
            }
        });
        assert_eq!(compared, [Operation::Survey]);
        let document = DocumentName::new("trip").expect("a name");
        let read = noted(&mut |it| {
            it.output(&Output::Load {
                link,
                document: document.clone(),
                since: VersionVector::new(),
                anchors: Vec::new(),
            });
            it.gone(link);
            it.loaded(other, &document, &[]);
            it.loaded(link, &document, &[]);
        });
        assert_eq!(read, [Operation::Load], "also for a link that is gone");
        let lost = noted(&mut |it| {
            it.output(&send(link, SINCE));
            it.gone(link);
            it.received(link, &[CHANGES]);
        });
        assert_eq!(lost, []);
        assert!(open_spans.loads.is_empty() && open_spans.asked.is_empty());
    }
}
