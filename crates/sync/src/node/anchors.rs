//! Holds back the deltas whose anchors a relay's log may lack; see [`crate::relay::anchors`].

use std::sync::Arc;

use driftwood_crdt::{Delta, Dot, DotSet};

use crate::base::config::RELAY;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::memory::Growth;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::output::Output;
use crate::relay::admission::Arrival;
use crate::replication::catch_up;

/// The answer to [`Event::CheckAnchors`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum AnchorCheck {
    /// The delta can be merged. Before that, the document has these elements in its texts, lists and trees, including tombstones.
    Present(DotSet),
    /// The delta refers to these elements, which the document lacks.
    Missing(Vec<Dot>),
    /// The check has failed for a reason that may pass. The delta is accepted.
    Failed,
    /// The document is too large to merge. Its deltas are accepted without further checks.
    Impossible,
}

impl Node {
    /// Makes this relay verify the deltas of documents that it has received from a copy with collected tombstones. The I/O layer must then
    /// answer [`Event::CheckAnchors`], and store [`Output::Bind`] even without authentication.
    pub fn check_anchors(&mut self) {
        self.anchors.is_enabled = true;
    }

    /// Answers [`Event::CheckAnchors`].
    pub fn anchors_checked(
        &mut self,
        now: Time,
        document: &DocumentName,
        result: AnchorCheck,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let mut came = Some(Arrival::Checked);
        match (self.admission.held_peer(document), result) {
            (Some((link, key)), AnchorCheck::Missing(dots)) => {
                came = None;
                // Nothing else would make the peer send the delta again, so the request is not rate-limited.
                self.cx.clear_gap(link, key);
                catch_up::request_tombstones(&mut self.cx, link, key, dots);
            }
            (Some((_, key)), AnchorCheck::Present(all)) => self.anchors.learn(key, Some(all)),
            (Some((_, key)), AnchorCheck::Impossible) => self.anchors.learn(key, None),
            _ => {}
        }
        self.release_held(document, came);
        self.finish_call()
    }

    /// Examines a change that the relay makes itself. A whole state, such as one from a history, may lack tombstones.
    pub(super) fn note_own_state(&mut self, name: &DocumentName, delta: &Delta) {
        let key = self.cx.documents.key(name);
        if let Some(key) = key.filter(|_| RELAY && delta.from().is_empty()) {
            self.anchors.note(&mut self.cx, key, delta);
        }
    }

    /// Whether a peer's delta is known to merge with the log. On `false`, it was held back or will be requested again.
    pub(super) fn has_anchors(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        (delta, bytes): (&Delta, &Arc<[u8]>),
        came: Arrival,
    ) -> bool {
        let is_checked = !RELAY || matches!(came, Arrival::Checked | Arrival::Measured(_));
        if is_checked || !self.anchors.needs_check(&self.cx, key, delta) {
            return true;
        }
        let Some(document) = self.cx.documents.get(key).map(|it| it.name.clone()) else {
            return true;
        };
        if self.admission.wait_for_measurement(&self.cx, link, key) {
            return false;
        }
        if self.admission.can_hold(&self.cx)
            && self.has_upload_room(link, &document, bytes.len() as u64)
        {
            let held = (bytes, Growth::default());
            self.admission
                .hold(&self.cx, (link, key), document.clone(), held);
            let delta = Arc::clone(bytes);
            self.cx.events.push(Event::CheckAnchors { document, delta });
        } else {
            self.reassembly.wait(link, key);
        }
        false
    }
}
