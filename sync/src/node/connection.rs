//! One link: the hello, the heartbeat, how much it may carry, and how it ends.

use std::time::Duration;

use crate::algo::rate_limit::{Balance, RateScope, LOGIN_CHANGES};
use crate::algo::timer::Alarm;
use crate::base::config::{Role, RELAY};
use crate::base::error::{Denial, ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{Channel, DocumentKey, LinkId};
use crate::base::rights::Token;
use crate::node::ingest::Arrival;
use crate::node::Node;
use crate::protocol::control::{Control, PROTOCOL_VERSION_MAX};
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::{Hello, Message, PROTOCOL_VERSIONS};
use crate::protocol::output::Output;
use crate::protocol::wire::{WireError, AGENT_BYTES_MAX};
use crate::replication::pacing::BATCH_PING;
use crate::state::document::Document;
use crate::state::link::Link;

/// The number of a heartbeat's ping.
const HEARTBEAT: u64 = 0;

/// The longest pause that a peer's `RATE_LIMITED` is obeyed for, in milliseconds.
const PAUSE_MS_MAX: u64 = 60_000;

impl Node {
    pub(crate) fn connected(&mut self, link: LinkId, kind: LinkKind) {
        // Whoever a relay dials is a relay.
        let relays = kind == LinkKind::Up && self.config.role() == Role::Relay;
        let kind = if relays { LinkKind::Mesh } else { kind };
        let session = Link::new(kind, self.now, &self.config.limits);
        let dialled = session.dialled;
        self.links.insert(link, Box::new(session));
        let hello = Hello {
            version_min: PROTOCOL_VERSIONS.0,
            version_max: PROTOCOL_VERSION_MAX,
            role: self.config.role(),
            node: self.config.node,
            // Whoever dials us is a stranger until they have logged in.
            token: dialled.then(|| self.config.token.clone()).flatten(),
            agent: shorten(&self.config.agent, AGENT_BYTES_MAX).to_owned(),
        };
        self.outbox.send(link, &Message::Hello(hello));
        self.arm_link(link);
    }

    pub(crate) fn received(&mut self, link: LinkId, bytes: &[u8]) {
        let limits = &self.config.limits;
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        session.heard = self.now;
        session.pinged = None;
        let bound = if session.is_ready() {
            limits.message_bytes
        } else {
            limits.hello_bytes
        };
        if bytes.len() > bound {
            return self.fail(link, ErrorCode::FrameTooLarge, bound as u64);
        }
        if session.is_ready() && session.knows_control() {
            match Control::decode(bytes) {
                Ok(None) => {}
                Ok(Some(control)) => {
                    if self.within_rate(link, None, bytes.len()) {
                        self.on_control(link, control);
                    }
                    return;
                }
                Err(error) => return self.fail(link, ErrorCode::BadFrame, error.offset() as u64),
            }
        }
        let message = match Message::decode(bytes) {
            Ok(message) => message,
            Err(WireError::Decode(error)) => {
                return self.fail(link, ErrorCode::BadFrame, error.offset() as u64)
            }
            Err(WireError::Version { .. }) => {
                return self.fail(link, ErrorCode::UnsupportedVersion, PROTOCOL_VERSION_MAX)
            }
        };
        match (session.is_ready(), message) {
            (false, Message::Hello(hello)) if session.remote.is_none() => self.greeted(link, hello),
            (false, Message::Login { token }) if session.remote.is_some() => {
                self.outbox.push(Output::Login { link, token });
            }
            (false, _) => self.fail(link, ErrorCode::Unauthenticated, 0),
            (true, Message::Hello(_)) => self.fail(link, ErrorCode::BadFrame, 0),
            (true, message) => {
                if self.within_rate(link, Some(&message), bytes.len()) {
                    self.dispatch(link, message);
                }
            }
        }
    }

    pub(crate) fn fail_text(&mut self, link: LinkId) {
        if self.links.contains_key(&link) {
            self.fail(link, ErrorCode::BadFrame, 0);
        }
    }

    fn greeted(&mut self, link: LinkId, hello: Hello) {
        if hello.node == self.config.node {
            return self.fail(link, ErrorCode::NodeIdClash, 0);
        }
        let session = self
            .links
            .get_mut(&link)
            .expect("the message came on this link");
        let relays = (self.config.role(), hello.role) == (Role::Relay, Role::Relay);
        if session.kind == LinkKind::Down && relays {
            session.kind = LinkKind::Mesh;
        }
        let fits = match session.kind {
            LinkKind::Up => hello.role == Role::Relay,
            LinkKind::Mesh => relays,
            LinkKind::Tab => hello.role == Role::Client,
            LinkKind::Down => true,
        };
        if !fits {
            return self.fail(link, ErrorCode::Unauthenticated, 0);
        }
        session.remote = Some(hello.node);
        session.version = hello.version_max;
        session.agent = hello.agent;
        match hello.token {
            _ if !self.config.is_guarded() => self.welcome(link),
            Some(token) => self.outbox.push(Output::Login {
                link,
                token: Token(token),
            }),
            // A relay that was dialled logs in when it knows who we are.
            None if session.dialled => {}
            None => self.fail(link, ErrorCode::Unauthenticated, 0),
        }
    }

    /// They may come in.
    pub(crate) fn welcome(&mut self, link: LinkId) {
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        session.admitted = true;
        if let Some(token) = self
            .config
            .token
            .as_ref()
            .filter(|_| session.token_is_stale)
        {
            self.outbox.send(
                link,
                &Message::Login {
                    token: Token(token.clone()),
                },
            );
        }
        if session.is_mesh() {
            self.join_mesh(link);
        } else if self.config.role() == Role::Client {
            // The link may not last for all of them: first come those in which something waits that was written here.
            let waits =
                |key: &DocumentKey| self.documents.get(*key).is_some_and(Document::has_unsaved);
            let first = self.documents.open().filter(waits);
            let open: Vec<DocumentKey> = first
                .chain(self.documents.open().filter(|key| !waits(key)))
                .collect();
            for key in open {
                self.queue_open(link, key);
            }
        }
        self.arm_link(link);
    }

    /// Control messages are only believed when they come from a relay.
    fn on_control(&mut self, link: LinkId, control: Control) {
        match control {
            Control::Status {
                about,
                right,
                bytes,
            } if self.is_uplink(link) => self.on_status(link, about, right, bytes),
            Control::Warning {
                about,
                code,
                used,
                limit,
            } if self.is_uplink(link) => {
                if let Some(document) = self.documents.get(about).map(|it| it.name.clone()) {
                    self.events.push(Event::NearLimit {
                        document,
                        code,
                        used,
                        limit,
                    });
                }
            }
            Control::Notice {
                id,
                ttl_ms,
                payload,
            } if RELAY && self.mesh.contains(&link) => {
                self.flood(Some(link), id, Duration::from_millis(ttl_ms), payload);
            }
            _ => {}
        }
    }

    fn dispatch(&mut self, link: LinkId, message: Message) {
        match message {
            Message::Pong { number: BATCH_PING } => self.batch_arrived(link),
            // The one was answered before, as only the first message may be one; of the other one it
            // is enough that it came.
            Message::Hello(_) | Message::Pong { .. } => {}
            Message::Open {
                channel,
                document,
                version,
                own,
            } => {
                self.on_open(link, channel, &document, version, own);
            }
            Message::Shut { channel } => self.on_shut(link, channel),
            Message::Delta { channel, delta } => {
                self.delta_arrived(link, channel, delta, Arrival::Whole);
            }
            Message::Next { channel, step } => self.on_next(link, channel, &step),
            Message::Part(part) => self.on_part(link, &part),
            Message::Want {
                channel,
                hash,
                offset,
            } => self.on_want(link, channel, hash, offset),
            Message::Ack {
                channel,
                level,
                version,
            } => self.on_ack(link, channel, level, &version),
            Message::Gap { channel, version } => self.on_gap(link, channel, version),
            Message::Error { code, about, value } => self.on_error(link, code, about, value),
            Message::NeedSkeleton { channel, dots } => {
                self.on_need_skeleton(link, channel, dots);
            }
            Message::Since { after } => self.on_since(link, after),
            Message::Changes(changes) => self.on_changes(link, changes),
            Message::Survey { from, number } => self.on_survey(link, from, number),
            Message::Symbols(symbols) => self.on_symbols(link, &symbols),
            Message::Unmatched {
                number,
                head,
                items,
            } => self.on_unmatched(link, number, head, &items),
            Message::Marks(marks) => self.on_marks(link, marks),
            Message::Presence {
                channel,
                peer,
                count,
                state,
            } => {
                self.on_presence(link, channel, peer, count, state);
            }
            Message::Login { token } => self.on_login(link, token),
            Message::Ping { number } => self.outbox.send(link, &Message::Pong { number }),
        }
    }

    /// An error is never answered with an error.
    fn on_error(&mut self, link: LinkId, code: ErrorCode, about: Option<Channel>, value: u64) {
        let document = about
            .and_then(|key| self.documents.get(key))
            .map(|doc| doc.name.clone());
        let error = ProtocolError {
            code,
            value,
            reporter: Reporter::Peer,
        };
        self.outbox.push(Output::Problem {
            document,
            link: Some(link),
            error,
        });
        if code == ErrorCode::RateLimited {
            if let Some(session) = self.links.get_mut(&link) {
                let pause = Duration::from_millis(value.min(PAUSE_MS_MAX));
                session.paused = Some(self.now + pause);
                self.events.push(Event::RetryAfter { link, wait: pause });
            }
            self.arm_link(link);
        }
        let Some(key) = about else { return };
        match code {
            // Another relay learns of it when it takes the mark, and asks again when that is lifted.
            ErrorCode::Purged if self.mesh_link(link).is_some() => self.leave(link, key),
            ErrorCode::Forbidden
            | ErrorCode::Purged
            | ErrorCode::LimitDocuments
            | ErrorCode::LimitName
            | ErrorCode::LimitReplicas
            | ErrorCode::LimitDelta
            | ErrorCode::FormatTooNew => self.refused_there(link, key, code),
            ErrorCode::LIMIT_DOCUMENT_SIZE
            | ErrorCode::QUOTA_BYTES
            | ErrorCode::QUOTA_DOCUMENTS
            | ErrorCode::UNDELIVERABLE
                if self.is_uplink(link) =>
            {
                self.retry_later(link, key, code);
            }
            // The relay repeats its Open when it has a decision.
            ErrorCode::ACCESS_UNAVAILABLE => {
                if let Some(peer) = self.peer_mut(link, key) {
                    peer.synced = false;
                }
            }
            ErrorCode::DotConflict | ErrorCode::ReplicaForked | ErrorCode::ForgedReplica => {
                self.forked(key);
            }
            _ => {}
        }
    }

    pub(crate) fn congested(&mut self, link: LinkId) {
        let now = self.now;
        if let Some(session) = self.links.get_mut(&link) {
            session.congested.get_or_insert(now);
            self.arm_link(link);
        }
    }

    pub(crate) fn drained(&mut self, link: LinkId) {
        if let Some(session) = self.links.get_mut(&link) {
            session.congested = None;
            session.opened_unread = 0;
            self.resume(link);
        }
    }

    pub(crate) fn crowded(&mut self, link: LinkId, key: DocumentKey) {
        let now = self.now;
        let session = self.links.get_mut(&link).filter(|_| RELAY);
        // One that is no longer there has nothing that could wait.
        if let Some(session) = session.filter(|it| it.documents.contains(key)) {
            session.crowded.entry(key).or_insert(now);
            self.arm_link(link);
        }
    }

    pub(crate) fn cleared(&mut self, link: LinkId, key: DocumentKey) {
        let session = self.links.get_mut(&link).filter(|_| RELAY);
        if session.is_some_and(|it| it.crowded.remove(&key).is_some()) {
            self.arm_link(link);
            self.resume_transfers(link);
            self.pump(link);
        }
    }

    fn resume(&mut self, link: LinkId) {
        self.arm_link(link);
        self.resume_transfers(link);
        self.pump(link);
        self.answer_since(link);
        self.send_queued_opens(link);
    }

    /// What is due on a link, and when to look again.
    pub(crate) fn link_alarm(&mut self, link: LinkId) {
        let limits = &self.config.limits;
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        // Who comes late to its own alarm was busy, and did not hear what was said meanwhile: the answer gets its time anew.
        let late = limits.pong_time / 50;
        if !session.is_ready() {
            let due = session.connected + limits.hello_time;
            if self.now > due + late {
                session.connected = self.now;
            } else if self.now >= due {
                // Whom we called is slow, and no stranger.
                let code = match session.kind {
                    LinkKind::Up | LinkKind::Tab => ErrorCode::Timeout,
                    _ => ErrorCode::Unauthenticated,
                };
                return self.fail(link, code, 0);
            }
            return self.arm_link(link);
        }
        if RELAY && session.expires().is_some_and(|at| self.now >= at) {
            return self.fail(link, ErrorCode::Unauthenticated, Denial::Expired as u64);
        }
        let stuck = session
            .stuck_since()
            .is_some_and(|at| self.now >= at + limits.congested_time);
        let due = session.pinged.map(|at| at + limits.pong_time);
        let overdue = due.filter(|&due| self.now >= due);
        let was_busy = overdue.is_some_and(|due| self.now > due + late);
        if stuck || overdue.is_some() && !was_busy {
            return self.fail(link, ErrorCode::Timeout, 0);
        }
        if was_busy {
            session.pinged = Some(self.now);
        }
        if session.pinged.is_none() && self.now >= session.ping_due(limits) {
            session.pinged = Some(self.now);
            self.outbox.send(link, &Message::Ping { number: HEARTBEAT });
        }
        if session.paused.is_some_and(|until| self.now >= until) {
            session.paused = None;
        }
        let due = session.early.take_if(|at| RELAY && self.now >= *at);
        if due.is_some() {
            for key in session.documents.clone().keys() {
                self.ask_again(key);
            }
        }
        self.exchange_alarm(link);
        self.resume(link);
    }

    pub(crate) fn arm_link(&mut self, link: LinkId) {
        let deadline = self
            .links
            .get(&link)
            .map(|session| session.deadline(&self.config.limits));
        self.timers.set(Alarm::Link(link), deadline);
    }

    fn within_rate(&mut self, link: LinkId, message: Option<&Message>, bytes: usize) -> bool {
        let limits = &self.config.limits;
        let Some(session) = self.links.get_mut(&link) else {
            return false;
        };
        if !RELAY || session.kind != LinkKind::Down {
            return true;
        }
        let mut balance = session.bucket.take(self.now, 1, limits.messages);
        let principal = session.rights.as_ref().map(|rights| &rights.principal);
        let principal = principal.map(|name| RateScope::Principal(name.clone()));
        for source in session.address.iter().chain(&principal) {
            let changes = match (message, source) {
                // Many users behind one address may renew their tokens at the same moment.
                (Some(Message::Login { .. }), RateScope::Principal(_)) => LOGIN_CHANGES,
                (
                    Some(
                        Message::Delta { .. }
                        | Message::Next { .. }
                        | Message::Part(_)
                        | Message::Login { .. },
                    ),
                    _,
                ) => 1,
                _ => 0,
            };
            let amount = (changes, bytes as u64);
            balance = balance.max(
                self.meters
                    .take_unless_broke(source, self.now, amount, limits),
            );
        }
        match balance {
            Balance::Plenty => session.throttled_until = self.now,
            Balance::Enough => {}
            Balance::Short { wait_ms } => {
                if self.now >= session.throttled_until {
                    session.throttled_until =
                        self.now + Duration::from_millis(wait_ms.min(PAUSE_MS_MAX));
                    let code = ErrorCode::RateLimited;
                    self.outbox.problem(None, Some(link), code, wait_ms);
                    self.outbox.send_error(link, None, (code, None, wait_ms));
                }
            }
            Balance::Exhausted { wait_ms } => {
                self.fail(link, ErrorCode::RateLimited, wait_ms);
                return false;
            }
        }
        true
    }

    /// Says what is wrong and ends the link.
    pub(crate) fn fail(&mut self, link: LinkId, code: ErrorCode, value: u64) {
        self.outbox.problem(None, Some(link), code, value);
        self.end(link, code, None, value);
    }

    /// The last words on a link.
    pub(crate) fn end(
        &mut self,
        link: LinkId,
        code: ErrorCode,
        about: Option<Channel>,
        value: u64,
    ) {
        self.outbox.send_error(link, None, (code, about, value));
        let close = code.close_code().unwrap_or(4400);
        self.outbox.push(Output::Disconnect {
            link,
            code: close,
            reason: code,
        });
        self.disconnected(link);
    }

    pub(crate) fn disconnected(&mut self, link: LinkId) {
        let Some(session) = self.links.remove(&link) else {
            return;
        };
        self.mesh.remove(&link);
        self.timers.set(Alarm::Link(link), None);
        for key in session.documents.keys() {
            self.remove_party(link, key);
        }
        if session.is_mesh_primary() {
            self.promote_spare(session.remote);
        }
    }
}

/// At most the first `max` bytes of `text`, whole characters.
fn shorten(text: &str, max: usize) -> &str {
    let mut ends = (0..=text.len().min(max)).rev();
    ends.find_map(|end| text.get(..end)).unwrap_or_default()
}
