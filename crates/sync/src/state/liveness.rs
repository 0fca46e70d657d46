//! Checks a client's connections after a pause, such as a suspended process or a sleeping laptop.
//!
//! A connection can die unnoticed during the pause, and messages from before its end may still be buffered. Only the answer to
//! a new `Ping` shows that it works. That answer also follows the changes that the relay has sent meanwhile.

use std::collections::VecDeque;

use crate::base::config::Role;
use crate::base::ids::LinkId;
use crate::base::time::Time;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::state::context::Context;
use crate::state::link::Link;

/// The `number` field of a `Ping` that checks a connection.
pub(crate) const CHECK_PING: u64 = 3;

/// How far a client can rely on its connections to relays. See [`Node::liveness`](crate::Node::liveness).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// No connection awaits a check.
    #[default]
    Confirmed,
    /// A connection awaits a check after a pause that a throttled tab has too. A wait for "synced" must last until the check
    /// ends, but a status need not change.
    Checking,
    /// A connection awaits a check after a pause that a working one would have interrupted. Nothing counts as synced.
    Stale,
}

/// The check of one connection.
#[derive(Debug, Default)]
pub(crate) struct Check {
    liveness: Liveness,
    /// Only the last answer counts, because earlier ones may have been sent before a further pause.
    unanswered: u32,
}

/// The most probes that are on their way on one connection. Further ones wait for an answer, and then share a `Ping`.
const PROBES_MAX: usize = 16;

/// The probes of one connection; see [`Node::probe`](crate::Node::probe).
#[derive(Debug, Default)]
pub(crate) struct Probes {
    /// For each unanswered [`CHECK_PING`], the first probe that it stands for, or `None` if it belongs to a [`Check`].
    sent: VecDeque<Option<u64>>,
    /// The first probe that has yet to be sent.
    waiting: Option<u64>,
}

impl Probes {
    fn first_unanswered(&self) -> Option<u64> {
        self.sent.iter().flatten().next().copied().or(self.waiting)
    }
}

fn needs_checks(link: &Link) -> bool {
    link.kind == LinkKind::Up && link.is_ready()
}

impl Context {
    pub(crate) fn liveness(&self, now: Time) -> Liveness {
        let mut liveness = Liveness::Confirmed;
        for link in self.links.values().filter(|link| needs_checks(link)) {
            liveness = liveness.max(link.check.liveness).max(self.after_pause(now));
        }
        liveness
    }

    /// Judges the time since the last call. A connected client runs at least once per `ping_time`. If its timers are throttled,
    /// the relay's ping still makes it run after twice that time.
    fn after_pause(&self, now: Time) -> Liveness {
        let millis = |duration: std::time::Duration| duration.as_millis() as u64;
        let limits = &self.config.limits;
        let (interval, timeout) = (millis(limits.ping_time), millis(limits.pong_time));
        let pause = now.as_millis().saturating_sub(self.now.as_millis());
        if pause <= interval.saturating_add(timeout / 5) {
            Liveness::Confirmed
        } else if pause / 2 <= interval.saturating_add(timeout / 4) {
            Liveness::Checking
        } else {
            Liveness::Stale
        }
    }

    /// Advances the clock. A client that has paused, or that `may_have_slept`, checks its connections.
    pub(crate) fn advance_clock(&mut self, now: Time, may_have_slept: bool) {
        let mut liveness = self.after_pause(now);
        self.now = self.now.max(now);
        if may_have_slept {
            liveness = liveness.max(Liveness::Checking);
        }
        if liveness == Liveness::Confirmed || self.config.role() != Role::Client {
            return;
        }
        for id in self.client_links() {
            let Some(link) = self.links.get_mut(&id).filter(|link| needs_checks(link)) else {
                continue;
            };
            link.check.liveness = link.check.liveness.max(liveness);
            link.check.unanswered += 1;
            link.probes.sent.push_back(None);
            link.pinged.get_or_insert(self.now);
            self.outputs.send(id, &Message::Ping { number: CHECK_PING });
            self.events.push(Event::Liveness);
            self.arm_link(id);
        }
    }

    pub(crate) fn probe(&mut self, number: u64) {
        self.last_probe = number;
        for id in self.client_links() {
            if let Some(link) = self.links.get_mut(&id).filter(|link| needs_checks(link)) {
                link.probes.waiting.get_or_insert(number);
                self.send_probe(id);
            }
        }
    }

    fn send_probe(&mut self, id: LinkId) {
        let link = self.links.get_mut(&id);
        let Some(link) = link.filter(|it| it.probes.sent.len() < PROBES_MAX) else {
            return;
        };
        if let Some(first) = link.probes.waiting.take() {
            link.probes.sent.push_back(Some(first));
            link.pinged.get_or_insert(self.now);
            self.outputs.send(id, &Message::Ping { number: CHECK_PING });
            self.arm_link(id);
        }
    }

    pub(crate) fn is_probe_answered(&self, number: u64) -> bool {
        let mut unanswered = (self.links.values()).filter_map(|it| it.probes.first_unanswered());
        number <= self.last_probe && unanswered.all(|first| first > number)
    }

    pub(crate) fn has_answered_probe(&self, link: LinkId, number: u64) -> bool {
        let link = self.links.get(&link).filter(|it| needs_checks(it));
        let unanswered = link.map(|it| it.probes.first_unanswered());
        number <= self.last_probe && unanswered.is_some_and(|it| it.is_none_or(|it| it > number))
    }

    pub(crate) fn on_check_answer(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        if link.probes.sent.pop_front().flatten().is_some() {
            self.events.push(Event::Liveness);
        } else if link.check.unanswered > 1 {
            link.check.unanswered -= 1;
        } else if std::mem::take(&mut link.check).unanswered == 1 {
            self.events.push(Event::Liveness);
        }
        self.send_probe(id);
    }
}
