//! Gets changes through that were made while the device's clock was ahead.
//!
//! A relay refuses such changes with `CLOCK_AHEAD` and its own time. Once the system clock agrees with that time, the client
//! says so, and the relay accepts them. The app hears of the refusal only if the clock is still wrong, or if that does not help.

use std::mem::take;
use std::time::Duration;

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, LinkId, ProtocolError, Time};

use crate::command::{Command, Notice};
use crate::problem::Impact;
use crate::session::{Call, Session};

/// The time between two readings of a clock that is ahead.
const READ_PERIOD: Duration = Duration::from_secs(2);

/// How long a relay gets to accept the changes.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// A relay that has refused changes, and has not been told the time since.
#[derive(Debug)]
struct Relay {
    link: LinkId,
    /// The relay's time in its refusal, advanced by [`READ_PERIOD`] with each reading. The protocol's time cannot measure that
    /// interval, because it jumps forward with the system clock.
    time: Time,
    /// Whether the system clock has been found ahead of this relay's.
    was_ahead: bool,
}

/// A refusal that the app has not heard of.
#[derive(Debug)]
struct Withheld {
    document: DocumentName,
    link: LinkId,
    error: ProtocolError,
    /// The changes that the document had when it was refused.
    version: VersionVector,
    report_at: Time,
}

#[derive(Debug, Default)]
pub(crate) struct ClockCheck {
    relays: Vec<Relay>,
    withheld: Vec<Withheld>,
    /// When the clock is next read.
    pub(crate) due: Option<Time>,
}

impl ClockCheck {
    /// Takes over a relay's `CLOCK_AHEAD` for an open document.
    pub(crate) fn on_refusal(
        &mut self,
        session: &Session,
        now: Time,
        (link, document): (LinkId, &DocumentName),
        error: ProtocolError,
    ) {
        let time = Time::from_millis(error.value);
        match self.relays.iter_mut().find(|it| it.link == link) {
            Some(relay) => relay.time = time,
            None => self.relays.push(Relay {
                link,
                time,
                was_ahead: false,
            }),
        }
        let is_new = self.withheld.iter().all(|it| it.document != *document);
        if let Some(progress) = session.progress(document).filter(|_| is_new) {
            self.withheld.push(Withheld {
                document: document.clone(),
                link,
                error,
                version: progress.queued.clone(),
                report_at: now + ANSWER_TIME,
            });
        }
        self.due = Some(now);
    }

    /// Returns whether the shell must read the clock now.
    pub(crate) fn start_read(&mut self, now: Time) -> bool {
        self.due.take_if(|due| now >= *due).is_some()
    }

    /// Compares the system clock with the relays' clocks. Returns whether it has just been corrected.
    pub(crate) fn on_read(&mut self, session: &mut Session, now: Time, system_time: Time) -> bool {
        let (tolerance, mut is_corrected) = (session.node.config().limits.clock_ahead, false);
        for mut relay in take(&mut self.relays) {
            if !session.has_link(relay.link) {
                continue;
            }
            if system_time > relay.time + tolerance {
                (relay.time, relay.was_ahead) = (relay.time + READ_PERIOD, true);
                self.relays.push(relay);
            } else {
                is_corrected |= relay.was_ahead;
                session.call(Call::StateTime(relay.link, system_time));
            }
        }
        for refusal in take(&mut self.withheld) {
            let progress = session.progress(&refusal.document);
            let is_unsent = progress.is_some_and(|it| !it.acks.relay.includes(&refusal.version));
            if !is_unsent || !session.has_link(refusal.link) {
                continue;
            }
            let is_ahead = self.relays.iter().any(|it| it.link == refusal.link);
            let is_sending = session.node.sending(&refusal.document).is_some();
            if is_ahead || now >= refusal.report_at && !is_sending {
                refusal.report(session);
            } else {
                self.withheld.push(refusal);
            }
        }
        let is_done = self.relays.is_empty() && self.withheld.is_empty();
        self.due = (!is_done).then(|| now + READ_PERIOD);
        is_corrected
    }
}

impl Withheld {
    fn report(self, session: &mut Session) {
        session.commands.push_back(Command::Notify(Notice::Problem {
            document: Some(self.document),
            // The core takes over only the refusals that name a link, so this one becomes the document's fault.
            link: None,
            error: self.error,
            impact: Impact::Document,
        }));
    }
}
