//! Flow control for a client's Opens, so that thousands of documents stay within a relay's rate limits.
//!
//! The client sends a Ping after each batch of Opens and keeps at most two batches in flight. It waits
//! for the Pong, not for the answers to the Opens, because a relay may defer those.

use std::collections::VecDeque;

use crate::base::ids::{DocumentKey, LinkId};
use crate::node::Node;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;

const BATCH_OPENS: usize = 256;

/// The number of the Ping that ends a batch.
pub(crate) const BATCH_PING: u64 = 1;

#[derive(Debug, Default)]
pub(crate) struct OpenWindow {
    in_flight: usize,
    waiting: VecDeque<DocumentKey>,
}

impl Node {
    /// Sends a client's Open as soon as the link's window allows.
    pub(crate) fn queue_open(&mut self, link: LinkId, key: DocumentKey) {
        match self.links.get_mut(&link) {
            Some(session) if session.kind == LinkKind::Up => {
                session.opens.get_or_insert_default().waiting.push_back(key);
                self.send_queued_opens(link);
            }
            _ => self.introduce(link, key),
        }
    }

    pub(crate) fn batch_arrived(&mut self, link: LinkId) {
        if let Some(window) = self.links.get_mut(&link).and_then(|it| it.opens.as_mut()) {
            window.in_flight = window.in_flight.saturating_sub(BATCH_OPENS);
            self.send_queued_opens(link);
        }
    }

    pub(crate) fn send_queued_opens(&mut self, link: LinkId) {
        loop {
            let session = self.links.get_mut(&link).filter(|it| it.paused.is_none());
            let window = session.and_then(|it| it.opens.as_mut());
            let Some(window) = window.filter(|it| it.in_flight < 2 * BATCH_OPENS) else {
                return;
            };
            let Some(key) = window.waiting.pop_front() else {
                return;
            };
            window.in_flight += 1;
            let ends_batch = window.in_flight % BATCH_OPENS == 0;
            self.introduce(link, key);
            if ends_batch {
                self.outbox
                    .send(link, &Message::Ping { number: BATCH_PING });
            }
        }
    }
}
