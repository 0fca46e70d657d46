//! Flooding of small opaque notices, such as revocations, between relays.
//!
//! Each relay forwards a notice once. It also replays recent notices, in order, to a relay that
//! connects, so a short partition does not lose any.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeSet;

use crate::base::ids::LinkId;
use crate::base::time::Time;
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::output::Frame;
use crate::state::context::Context;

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

impl Notices {
    /// Records a notice and forwards it, unless it is a duplicate.
    pub(crate) fn flood(
        &mut self,
        cx: &mut Context,
        origin: Option<LinkId>,
        id: u64,
        ttl: Duration,
        payload: Arc<[u8]>,
    ) {
        if !self.ids.insert(id) {
            return;
        }
        if origin.is_some() {
            cx.events.push(Event::Notice {
                payload: Arc::clone(&payload),
            });
        }
        let notice = Notice {
            id,
            expires: cx.now + ttl.min(REPLAY_TIME),
            payload,
        };
        let frame = notice.encode(cx.now);
        for &link in &cx.mesh {
            if Some(link) != origin {
                cx.outputs.send_frame(link, None, Arc::clone(&frame));
            }
        }
        if self.recent.len() == NOTICES_MAX
            && let Some(oldest) = self.recent.pop_front()
        {
            self.ids.remove(&oldest.id);
        }
        self.recent.push_back(notice);
    }

    pub(crate) fn replay_notices(&self, cx: &mut Context, link: LinkId) {
        for notice in self.recent.iter().filter(|it| it.expires > cx.now) {
            cx.outputs.send_frame(link, None, notice.encode(cx.now));
        }
    }
}
