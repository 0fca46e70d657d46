//! Flooding of small opaque notices, such as revocations, between relays.
//!
//! Each relay forwards a notice once. It also replays recent notices, in order, to a relay that
//! connects, so a short partition does not lose any.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;

use crate::base::error::ErrorCode;
use crate::base::ids::LinkId;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::control::{Control, NOTICE_BYTES_MAX};
use crate::protocol::event::Event;
use crate::protocol::output::{Frame, Output};

/// How long a notice is replayed.
const REPLAY_TIME: Duration = Duration::from_secs(600);

/// How many notices are remembered. Expired ones stay, to recognise late duplicates.
const NOTICES_MAX: usize = 16_384;

/// The most recent notices, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    recent: VecDeque<Notice>,
    ids: BTreeSet<u64>,
}

#[derive(Debug)]
struct Notice {
    id: u64,
    expires: Time,
    payload: Arc<[u8]>,
}

impl Notice {
    fn encode(&self, now: Time) -> Frame {
        let ttl_ms = self.expires.since(now).as_millis() as u64;
        Control::Notice {
            id: self.id,
            ttl_ms,
            payload: Arc::clone(&self.payload),
        }
        .encode()
    }
}

impl Node {
    /// Sends `payload` to every relay that is linked, directly or not, now or within ten minutes.
    /// Each reports it once as [`Event::Notice`]. `id` must be a fresh random number.
    ///
    /// A payload above [`NOTICE_BYTES_MAX`] yields an [`Output::Problem`] instead. Relays that do not
    /// speak protocol version 3 neither receive nor forward notices.
    pub fn publish(
        &mut self,
        now: Time,
        id: u64,
        payload: &[u8],
    ) -> impl Iterator<Item = Output> + '_ {
        self.start_call(now);
        if payload.len() > NOTICE_BYTES_MAX {
            self.outbox.problem(
                None,
                None,
                ErrorCode::FrameTooLarge,
                NOTICE_BYTES_MAX as u64,
            );
        } else {
            self.flood(None, id, REPLAY_TIME, payload.into());
        }
        self.outbox.drain()
    }

    /// Records a notice and forwards it, unless it is a duplicate.
    pub(crate) fn flood(
        &mut self,
        origin: Option<LinkId>,
        id: u64,
        ttl: Duration,
        payload: Arc<[u8]>,
    ) {
        if !self.notices.ids.insert(id) {
            return;
        }
        if origin.is_some() {
            self.events.push(Event::Notice {
                payload: Arc::clone(&payload),
            });
        }
        let notice = Notice {
            id,
            expires: self.now + ttl.min(REPLAY_TIME),
            payload,
        };
        let frame = notice.encode(self.now);
        for &link in &self.mesh {
            if Some(link) != origin && self.knows_control(link) {
                self.outbox.send_frame(link, None, Arc::clone(&frame));
            }
        }
        if self.notices.recent.len() == NOTICES_MAX {
            if let Some(oldest) = self.notices.recent.pop_front() {
                self.notices.ids.remove(&oldest.id);
            }
        }
        self.notices.recent.push_back(notice);
    }

    pub(crate) fn replay_notices(&mut self, link: LinkId) {
        if !self.knows_control(link) {
            return;
        }
        for notice in self
            .notices
            .recent
            .iter()
            .filter(|it| it.expires > self.now)
        {
            self.outbox.send_frame(link, None, notice.encode(self.now));
        }
    }
}
