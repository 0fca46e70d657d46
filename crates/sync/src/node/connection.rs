//! The life of a connection: handshake, login, message dispatch, heartbeat, rate limits and closing.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::algo::rate_limit::{Balance, LOGIN_CHANGES, RateScope};
use crate::algo::timer::Alarm;
use crate::base::config::{RELAY, Role};
use crate::base::error::{Denial, ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{Channel, DocumentKey, LinkId};
use crate::base::protocol_version::{PROTOCOL_VERSION_MAX, PROTOCOL_VERSIONS, VersionMismatch};
use crate::base::rights::{Rights, Token};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::compression::decompress;
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::{Hello, Message};
use crate::protocol::output::Output;
use crate::protocol::packed::Packed;
use crate::protocol::wire::{AGENT_BYTES_MAX, WireError};
use crate::protocol::workspace::WorkspaceMessage;
use crate::relay::admission::Arrival;
use crate::relay::revocations::Revocations;
use crate::relay::{access, anti_entropy, clock, reconcile};
use crate::replication::opens::BATCH_PING;
use crate::replication::{
    acks, catch_up, fork_detection, opens, presence, sealing, transfer, uplink,
};
use crate::state::document::Document;
use crate::state::link::Link;
use crate::state::link_access::ParkedOpen;
use crate::state::liveness::CHECK_PING;

/// The `number` field of a `Ping` that is sent as a heartbeat.
const HEARTBEAT: u64 = 0;

/// The `number` field of a `Ping` that confirms a login. A relay answers only a client that it has admitted.
const LOGIN_PING: u64 = 2;

/// The `number` field of the `Ping` after a renewal that may have overtaken the answers to the previous one.
const RENEWAL_PING: u64 = 4;

/// The longest pause that a peer's `RATE_LIMITED` can impose, in milliseconds.
const PAUSE_MS_MAX: u64 = 60_000;

/// Truncates `text` to at most `max` bytes at a character boundary.
fn shorten(text: &str, max: usize) -> &str {
    let mut ends = (0..=text.len().min(max)).rev();
    ends.find_map(|end| text.get(..end)).unwrap_or_default()
}

impl Node {
    pub(super) fn connected(&mut self, link: LinkId, kind: LinkKind) {
        // A relay only connects to other relays.
        let relays = kind == LinkKind::Up && self.cx.config.role() == Role::Relay;
        let kind = if relays { LinkKind::Mesh } else { kind };
        let session = Link::new(kind, self.cx.now, &self.cx.config.limits);
        let dialled = session.dialled;
        self.cx.links.insert(link, Box::new(session));
        let hello = Hello {
            version_min: PROTOCOL_VERSIONS.0,
            version_max: PROTOCOL_VERSIONS.1,
            role: self.cx.config.role(),
            node: self.cx.config.node,
            // Never reveal the token to an unauthenticated caller.
            token: dialled.then(|| self.cx.config.token.clone()).flatten(),
            agent: shorten(&self.cx.config.agent, AGENT_BYTES_MAX).to_owned(),
        };
        self.cx.outputs.send(link, &Message::Hello(hello));
        self.cx.arm_link(link);
    }

    pub(super) fn received(&mut self, link: LinkId, bytes: &[u8]) {
        let limits = &self.cx.config.limits;
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        session.hear(self.cx.now);
        let bound = if session.is_ready() {
            limits.message_bytes
        } else {
            limits.hello_bytes
        };
        if bytes.len() > bound {
            return self.fail(link, ErrorCode::FrameTooLarge, bound as u64);
        }
        if session.is_ready() {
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
            match decompress(bytes) {
                Ok(None) => {}
                Ok(Some(plain)) => return self.on_compressed(link, &plain),
                Err(_) => return self.fail(link, ErrorCode::BadFrame, 0),
            }
            match WorkspaceMessage::decode(bytes) {
                Ok(None) => {}
                Ok(Some(message)) => return self.on_workspace(link, message, bytes.len()),
                Err(error) => return self.fail(link, ErrorCode::BadFrame, error.offset() as u64),
            }
        }
        if session.packs() {
            match Packed::decode(bytes) {
                Ok(None) => {}
                Ok(Some(message)) => return self.on_packed(link, message, bytes.len()),
                Err(error) => return self.fail(link, ErrorCode::BadFrame, error.offset() as u64),
            }
        }
        let message = match Message::decode(bytes) {
            Ok(message) => message,
            Err(WireError::Decode(error)) => {
                return self.fail(link, ErrorCode::BadFrame, error.offset() as u64);
            }
            Err(WireError::Version { max, .. }) => return self.refuse_version(link, None, max),
        };
        match (session.is_ready(), message) {
            (false, Message::Hello(hello)) if session.remote.is_none() => {
                self.on_hello(link, hello);
            }
            (false, Message::Login { token }) if session.remote.is_some() => {
                self.cx.outputs.push(Output::Login { link, token });
            }
            (false, _) => self.fail(link, ErrorCode::Unauthenticated, 0),
            (true, Message::Hello(_)) => self.fail(link, ErrorCode::BadFrame, 0),
            (true, message) => {
                if self.within_rate(link, Some(&message), bytes.len()) {
                    self.dispatch_within_budget(link, message);
                }
            }
        }
    }

    pub(super) fn fail_text(&mut self, link: LinkId) {
        if self.cx.links.contains_key(&link) {
            self.fail(link, ErrorCode::BadFrame, 0);
        }
    }

    /// Closes the link to a peer whose newest protocol version is `version`. Each side learns the other's version.
    fn refuse_version(&mut self, link: LinkId, peer: Option<Role>, version: u64) {
        let (own, code) = (self.cx.config.role(), ErrorCode::UnsupportedVersion);
        let mismatch = VersionMismatch { own, peer, version };
        if RELAY && own == Role::Relay && self.mismatches.note(self.cx.now, mismatch) {
            self.cx
                .events
                .push(Event::VersionRefused { link, mismatch });
        }
        self.cx.outputs.problem(None, Some(link), code, version);
        self.end(link, code, None, PROTOCOL_VERSION_MAX);
    }

    fn on_hello(&mut self, link: LinkId, hello: Hello) {
        if hello.version_max < PROTOCOL_VERSION_MAX {
            return self.refuse_version(link, Some(hello.role), hello.version_max);
        }
        if hello.node == self.cx.config.node {
            return self.fail(link, ErrorCode::NodeIdClash, 0);
        }
        let session = self
            .cx
            .links
            .get_mut(&link)
            .expect("the link that delivered the message exists");
        let relays = (self.cx.config.role(), hello.role) == (Role::Relay, Role::Relay);
        if session.kind == LinkKind::Down && relays {
            session.kind = LinkKind::Mesh;
        }
        let fits = match session.kind {
            LinkKind::Up => hello.role == Role::Relay,
            LinkKind::Mesh => relays && self.cx.shared.is_none(),
            LinkKind::Tab => hello.role == Role::Client,
            LinkKind::Down => true,
        };
        if !fits {
            return self.fail(link, ErrorCode::Unauthenticated, 0);
        }
        session.remote = Some(hello.node);
        session.agent = hello.agent;
        match hello.token {
            _ if !self.cx.config.is_guarded() => self.complete_handshake(link),
            Some(token) => self.cx.outputs.push(Output::Login {
                link,
                token: Token(token),
            }),
            // This relay initiated the connection. The accepting relay sends its token later, after it has
            // verified ours.
            None if session.dialled => {}
            None => self.fail(link, ErrorCode::Unauthenticated, 0),
        }
    }

    /// Marks the link as ready and starts syncing.
    fn complete_handshake(&mut self, link: LinkId) {
        if !self.admit_link(link) {
            return;
        }
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        session.admitted = true;
        if let Some(token) = self
            .cx
            .config
            .token
            .as_ref()
            .filter(|_| session.token_is_stale)
        {
            self.cx.outputs.send(
                link,
                &Message::Login {
                    token: Token(token.clone()),
                },
            );
        }
        let is_mesh = session.is_mesh();
        acks::on_link_ready(&mut self.cx, link);
        if is_mesh {
            anti_entropy::join_mesh(&mut self.cx, &self.feed, &self.purges, &self.notices, link);
            if RELAY {
                self.revocations.join(&mut self.cx, link);
            }
        } else if self.cx.config.role() == Role::Client {
            if self.cx.confirms_login && self.cx.is_uplink(link) {
                let number = LOGIN_PING;
                self.cx.outputs.send(link, &Message::Ping { number });
            }
            self.ask_for_loans(link);
            // The link may be short-lived, so open the documents with unsent changes first.
            let waits = |key: &DocumentKey| {
                self.cx
                    .documents
                    .get(*key)
                    .is_some_and(Document::has_unsaved)
            };
            let first = self.cx.documents.open().filter(waits);
            let open: Vec<DocumentKey> = first
                .chain(self.cx.documents.open().filter(|key| !waits(key)))
                .collect();
            for key in open {
                opens::queue_open(&mut self.cx, link, key);
            }
        }
        self.state_epoch(link);
        self.cx.arm_link(link);
    }

    /// Handles a control message. It is ignored unless it fits the sender's role.
    fn on_control(&mut self, link: LinkId, control: Control) {
        match control {
            Control::Status {
                about,
                right,
                bytes,
            } if self.cx.is_uplink(link) => {
                uplink::on_status(&mut self.cx, link, about, right, bytes);
            }
            Control::Warning {
                about,
                code: ErrorCode::NOT_REPLICATED,
                used,
                limit,
            } if self.cx.is_uplink(link) => {
                acks::on_copies(&mut self.cx, link, about, used < limit);
            }
            Control::Warning {
                about,
                code,
                used,
                limit,
            } if self.cx.is_uplink(link) => {
                if let Some(document) = self.cx.documents.get(about).map(|it| it.name.clone()) {
                    self.cx.events.push(Event::NearLimit {
                        document,
                        code,
                        used,
                        limit,
                    });
                }
            }
            Control::Epoch { epoch, runs } => self.on_epoch(link, epoch, &runs),
            Control::Refusal { about, to, reason } if self.cx.is_uplink(link) => {
                if let Some(document) = self.cx.documents.get(about).map(|it| it.name.clone()) {
                    self.cx.events.push(Event::Refusal {
                        document,
                        to,
                        reason,
                    });
                }
            }
            Control::Withdraw { channel, dots } if RELAY => {
                self.withdrawals.add(&mut self.cx, link, channel, &dots);
            }
            Control::Withdrawn { about, version } => self.on_withdrawn(link, about, version),
            Control::Notice {
                id,
                ttl_ms,
                payload,
            } if RELAY && self.cx.mesh.contains(&link) => {
                if let Some(message) = Revocations::message(ttl_ms, &payload) {
                    return self.revocations.receive(&mut self.cx, link, message);
                }
                self.notices.flood(
                    &mut self.cx,
                    Some(link),
                    id,
                    Duration::from_millis(ttl_ms),
                    payload,
                );
            }
            _ => {}
        }
    }

    /// Handles the content of a `Compressed` message. Every limit counts its decompressed length.
    fn on_compressed(&mut self, link: LinkId, plain: &[u8]) {
        let bound = self.cx.config.limits.message_bytes;
        if plain.len() > bound {
            return self.fail(link, ErrorCode::FrameTooLarge, bound as u64);
        }
        match WorkspaceMessage::decode(plain) {
            Ok(Some(message)) => self.on_workspace(link, message, plain.len()),
            Ok(None) | Err(_) => self.fail(link, ErrorCode::BadFrame, 0),
        }
    }

    fn on_workspace(&mut self, link: LinkId, message: WorkspaceMessage, bytes: usize) {
        if !self.within_rate(link, None, bytes) {
            return;
        }
        match (self.cx.config.role(), message) {
            (Role::Client, WorkspaceMessage::Uploaded { channel, digests }) => {
                (self.uploads).on_answer(&mut self.cx, (link, channel), digests);
            }
            (Role::Client, message) => self.workspaces.receive(&mut self.cx, link, message),
            (Role::Relay, WorkspaceMessage::Upload { channel, documents }) if RELAY => {
                self.on_upload(link, (channel, documents), bytes);
            }
            (Role::Relay, message) => match self.receive_listing(link, message) {
                Ok(()) => self.listings.resume(&mut self.cx, &self.purges, link),
                Err(code) => self.fail(link, code, 0),
            },
        }
    }

    pub(super) fn dispatch(&mut self, link: LinkId, message: Message) {
        match message {
            Message::Pong { number: BATCH_PING } => opens::batch_arrived(&mut self.cx, link),
            Message::Pong { number: CHECK_PING } => self.cx.on_check_answer(link),
            Message::Pong { number: LOGIN_PING } if self.cx.is_uplink(link) => {
                self.cx.confirms_login = false;
                self.cx.events.push(Event::LoginAccepted { link });
            }
            Message::Pong {
                number: RENEWAL_PING,
            } if self.cx.is_uplink(link) => opens::retry_refused(&mut self.cx, link),
            // `received` has already handled the handshake and the heartbeat.
            Message::Hello(_) | Message::Pong { .. } => {}
            Message::Open {
                channel,
                document,
                version,
                own,
            } => {
                self.open_within_budget(link, &document, ParkedOpen::new(channel, version, own));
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
            } => transfer::on_want(&mut self.cx, link, channel, hash, offset),
            Message::Ack {
                channel,
                level,
                version,
            } => acks::on_ack(&mut self.cx, link, channel, level, &version),
            Message::Gap { channel, version } => {
                catch_up::on_gap(&mut self.cx, link, channel, version);
            }
            Message::Error {
                code: ErrorCode::ClockAhead,
                about: None,
                value,
            } if RELAY && self.cx.config.role() == Role::Relay => {
                clock::on_client_time(&mut self.cx, link, Time::from_millis(value));
            }
            Message::Error { code, about, value } => self.on_error(link, code, about, value),
            Message::NeedSkeleton { channel, dots } => {
                catch_up::on_need_skeleton(&mut self.cx, link, channel, dots);
            }
            Message::Since { after } => {
                anti_entropy::on_since(&mut self.cx, &self.feed, link, after);
            }
            Message::Changes(changes) => {
                if let Err(code) = anti_entropy::on_changes(
                    &mut self.cx,
                    &mut self.feed,
                    &self.purges,
                    link,
                    changes,
                ) {
                    self.fail(link, code, 0);
                }
            }
            Message::Survey { from, number } => {
                reconcile::on_survey(&mut self.cx, &mut self.feed, link, from, number);
            }
            Message::Symbols(symbols) => {
                reconcile::on_symbols(&mut self.cx, &mut self.feed, link, &symbols);
            }
            Message::Unmatched {
                number,
                head,
                items,
            } => reconcile::on_unmatched(&mut self.cx, &mut self.feed, link, number, head, &items),
            Message::Marks(marks) => self.on_marks(link, marks),
            Message::Presence {
                channel,
                peer,
                count,
                state,
            } => {
                presence::on_presence(&mut self.cx, link, channel, peer, count, state);
            }
            Message::Login { token } => self.on_login(link, token),
            Message::Ping { number } => {
                if RELAY && number == CHECK_PING {
                    self.listings.push_now(&mut self.cx, &self.purges, link);
                    self.listings.announce_rows(&mut self.cx, link);
                }
                self.cx.outputs.send(link, &Message::Pong { number });
            }
        }
    }

    /// An error is never answered with an error.
    fn on_error(&mut self, link: LinkId, code: ErrorCode, about: Option<Channel>, value: u64) {
        if about.is_some_and(|key| sealing::retries_as_state(&mut self.cx, link, key, code)) {
            return;
        }
        let document = about
            .and_then(|key| self.cx.documents.get(key))
            .map(|doc| doc.name.clone());
        if let (ErrorCode::Purged, Some(name)) = (code, &document) {
            uplink::on_purged(&mut self.cx, link, name);
        }
        let error = ProtocolError {
            code,
            value,
            reporter: Reporter::Peer,
        };
        // The refusal of a document that a client has closed since must not look like an error of the whole connection.
        let is_late = about.is_some() && document.is_none() && self.cx.is_uplink(link);
        if !is_late || matches!(code, ErrorCode::RateLimited | ErrorCode::ForgedReplica) {
            self.cx.outputs.push(Output::Problem {
                document,
                link: Some(link),
                error,
            });
        }
        if code == ErrorCode::RateLimited {
            if let Some(session) = self.cx.links.get_mut(&link) {
                let pause = Duration::from_millis(value.min(PAUSE_MS_MAX));
                session.paused = Some(self.cx.now + pause);
                self.cx.events.push(Event::RetryAfter { link, wait: pause });
            }
            self.cx.arm_link(link);
        }
        let is_short_of_memory = self.cx.links.get_mut(&link).is_some_and(|session| {
            session.was_short_of_memory |= code == ErrorCode::LIMIT_MEMORY;
            session.was_short_of_memory
        });
        let Some(key) = about else { return };
        match code {
            // Another relay has purged the document. Unsubscribe for now: this relay will receive the purge
            // record, and reopens the document if the purge is lifted.
            ErrorCode::Purged if self.cx.mesh_link(link).is_some() => self.leave(link, key),
            // Retry later: the relay is short of memory, and this user's other connections may free some.
            ErrorCode::LimitDocuments if is_short_of_memory && self.cx.is_uplink(link) => {
                uplink::retry_later(&mut self.cx, link, key, code);
            }
            ErrorCode::Forbidden
            | ErrorCode::Purged
            | ErrorCode::LimitDocuments
            | ErrorCode::LimitName
            | ErrorCode::LimitReplicas
            | ErrorCode::LimitDelta
            | ErrorCode::ENCRYPTION_UNSUPPORTED
            | ErrorCode::FormatTooNew => uplink::on_refusal(&mut self.cx, link, key, code),
            ErrorCode::LIMIT_DOCUMENT_SIZE
            | ErrorCode::QUOTA_BYTES
            | ErrorCode::QUOTA_DOCUMENTS
            | ErrorCode::RULE_REFUSED
            | ErrorCode::UNDELIVERABLE
                if self.cx.is_uplink(link) =>
            {
                uplink::retry_later(&mut self.cx, link, key, code);
            }
            // The relay cannot check access right now. It sends its `Open` message again once it can.
            ErrorCode::ACCESS_UNAVAILABLE => {
                if let Some(peer) = self.cx.peer_mut(link, key) {
                    peer.synced = false;
                }
            }
            ErrorCode::DotConflict | ErrorCode::ReplicaForked | ErrorCode::ForgedReplica => {
                fork_detection::forked(&mut self.cx, key);
            }
            _ => {}
        }
    }

    pub(super) fn congested(&mut self, link: LinkId) {
        let now = self.cx.now;
        if let Some(session) = self.cx.links.get_mut(&link) {
            session.congested.get_or_insert(now);
            self.cx.arm_link(link);
        }
    }

    pub(super) fn drained(&mut self, link: LinkId) {
        if let Some(session) = self.cx.links.get_mut(&link) {
            session.congested = None;
            session.opened_unread = 0;
            self.resume(link);
        }
    }

    pub(super) fn crowded(&mut self, link: LinkId, key: DocumentKey) {
        let now = self.cx.now;
        let session = self.cx.links.get_mut(&link).filter(|_| RELAY);
        // Ignore congestion on the stream of a closed document, which has no data to delay.
        if let Some(session) = session.filter(|it| it.documents.contains(&key)) {
            session.crowded.entry(key).or_insert(now);
            self.cx.arm_link(link);
        }
    }

    pub(super) fn cleared(&mut self, link: LinkId, key: DocumentKey) {
        let session = self.cx.links.get_mut(&link).filter(|_| RELAY);
        if session.is_some_and(|it| it.crowded.remove(&key).is_some()) {
            self.cx.arm_link(link);
            transfer::resume_transfers(&mut self.cx, link);
            catch_up::start_loads(&mut self.cx, link);
        }
    }

    fn resume(&mut self, link: LinkId) {
        self.cx.arm_link(link);
        transfer::resume_transfers(&mut self.cx, link);
        catch_up::start_loads(&mut self.cx, link);
        anti_entropy::send_feed(&mut self.cx, &self.feed, link);
        opens::send_queued_opens(&mut self.cx, link);
        self.listings.resume(&mut self.cx, &self.purges, link);
    }

    /// Runs a link's due timers and rearms its alarm.
    pub(super) fn link_alarm(&mut self, link: LinkId) {
        let limits = &self.cx.config.limits;
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        // If the timer fired much too late, this node was blocked and could not read from the peer, so the timeout
        // restarts.
        let late = limits.pong_time / 50;
        if !session.is_ready() {
            let due = session.connected + limits.hello_time;
            if self.cx.now > due + late && session.extend_timeout() {
                session.connected = self.cx.now;
            } else if self.cx.now >= due {
                // A slow link says nothing about the token. Only a mesh peer can be late because it has none.
                let code = match session.kind {
                    LinkKind::Mesh => ErrorCode::Unauthenticated,
                    LinkKind::Up | LinkKind::Down | LinkKind::Tab => ErrorCode::Timeout,
                };
                return self.fail(link, code, 0);
            }
            return self.cx.arm_link(link);
        }
        if RELAY && session.expires().is_some_and(|at| self.cx.now >= at) {
            return self.fail(link, ErrorCode::Unauthenticated, Denial::Expired as u64);
        }
        let stuck = session
            .stuck_since()
            .is_some_and(|at| self.cx.now >= at + limits.congested_time);
        let due = session.pinged.map(|at| at + limits.pong_time);
        let overdue = due.filter(|&due| self.cx.now >= due);
        let was_busy =
            overdue.is_some_and(|due| self.cx.now > due + late) && session.extend_timeout();
        if stuck || overdue.is_some() && !was_busy {
            return self.fail(link, ErrorCode::Timeout, 0);
        }
        if was_busy {
            session.pinged = Some(self.cx.now);
        }
        if session.pinged.is_none() && self.cx.now >= session.ping_due(limits) {
            session.pinged = Some(self.cx.now);
            self.cx
                .outputs
                .send(link, &Message::Ping { number: HEARTBEAT });
        }
        if session.paused.is_some_and(|until| self.cx.now >= until) {
            session.paused = None;
        }
        let due = session.early.take_if(|at| RELAY && self.cx.now >= *at);
        if due.is_some() {
            for key in session.documents.clone() {
                catch_up::request_missing(&mut self.cx, key);
            }
        }
        anti_entropy::exchange_alarm(&mut self.cx, &self.feed, &self.purges, link);
        self.resume(link);
    }

    pub(super) fn within_rate(
        &mut self,
        link: LinkId,
        message: Option<&Message>,
        bytes: usize,
    ) -> bool {
        let limits = &self.cx.config.limits;
        let Some(session) = self.cx.links.get_mut(&link) else {
            return false;
        };
        if !RELAY || session.kind != LinkKind::Down {
            return true;
        }
        let mut balance = session.bucket.take(self.cx.now, 1, limits.messages);
        let principal = session.rights.as_ref().map(|rights| &rights.principal);
        let principal = principal.map(|name| RateScope::Principal(name.clone()));
        for source in session.address.iter().chain(&principal) {
            let changes = match (message, source) {
                // Charge the full cost of a token renewal only to the principal, because many users behind one
                // address may renew their tokens at the same moment.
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
            balance = balance.max(self.rate_limiter.take_unless_exhausted(
                source,
                self.cx.now,
                amount,
                limits,
            ));
        }
        match balance {
            Balance::Plenty => session.throttled_until = self.cx.now,
            Balance::Enough => {}
            Balance::Short { wait_ms } => {
                if self.cx.now >= session.throttled_until {
                    session.throttled_until =
                        self.cx.now + Duration::from_millis(wait_ms.min(PAUSE_MS_MAX));
                    let code = ErrorCode::RateLimited;
                    self.cx.outputs.problem(None, Some(link), code, wait_ms);
                    self.cx
                        .outputs
                        .send_error(link, None, (code, None, wait_ms));
                }
            }
            Balance::Exhausted { wait_ms } => {
                self.fail(link, ErrorCode::RateLimited, wait_ms);
                return false;
            }
        }
        true
    }

    /// Reports an error to the I/O layer and the peer, and closes the link.
    pub(super) fn fail(&mut self, link: LinkId, code: ErrorCode, value: u64) {
        self.cx.outputs.problem(None, Some(link), code, value);
        self.end(link, code, None, value);
    }

    /// Sends an error and closes the link.
    pub(super) fn end(
        &mut self,
        link: LinkId,
        code: ErrorCode,
        about: Option<Channel>,
        value: u64,
    ) {
        self.cx.outputs.send_error(link, None, (code, about, value));
        let close = code.close_code().unwrap_or(4400);
        self.cx.outputs.push(Output::Disconnect {
            link,
            code: close,
            reason: code,
        });
        self.disconnected(link);
    }

    pub(super) fn disconnected(&mut self, link: LinkId) {
        self.release_link(link);
        let Some(session) = self.cx.links.remove(&link) else {
            return;
        };
        self.cx.mesh.remove(&link);
        if RELAY {
            self.listings.disconnected(&mut self.cx, link);
        }
        self.cx.timers.set(Alarm::Link(link), None);
        for &key in &session.documents {
            self.remove_peer(link, key);
        }
        if session.is_mesh_primary() {
            anti_entropy::promote_standby(&mut self.cx, &self.feed, session.remote);
        }
    }

    pub(super) fn set_address(&mut self, link: LinkId, address: IpAddr) {
        if let Some(session) = self.cx.links.get_mut(&link).filter(|_| RELAY) {
            session.address = Some(RateScope::address(address));
        }
    }

    /// Charges a link's first login to the rate limit, and closes the link if the limit is exhausted. Each IP address
    /// has a separate budget for each user, and one more for refused logins, so no user can lock out another.
    fn within_login_rate(&mut self, link: LinkId, principal: Option<Arc<str>>) -> bool {
        let session = self.cx.links.get(&link).filter(|it| !it.is_ready());
        let Some(&RateScope::Address(address)) = session.and_then(|it| it.address.as_ref()) else {
            return true;
        };
        let source = RateScope::Logins(address, principal);
        let balance = self.rate_limiter.take_unless_exhausted(
            &source,
            self.cx.now,
            (LOGIN_CHANGES, 0),
            &self.cx.config.limits,
        );
        let Balance::Exhausted { wait_ms } = balance else {
            return true;
        };
        self.fail(link, ErrorCode::RateLimited, wait_ms);
        false
    }

    /// Handles a renewed token. It is ignored if authentication is off.
    fn on_login(&mut self, link: LinkId, token: Token) {
        if self.cx.config.is_guarded() {
            self.cx.outputs.push(Output::Login { link, token });
        }
    }

    pub(super) fn denied(&mut self, link: LinkId, reason: Denial) {
        if RELAY && self.cx.links.contains_key(&link) && self.within_login_rate(link, None) {
            self.fail(link, ErrorCode::Unauthenticated, reason as u64);
        }
    }

    /// Applies an accepted token. A renewal must be for the same principal.
    pub(super) fn admitted(&mut self, link: LinkId, rights: Rights) {
        if RELAY && !self.within_login_rate(link, Some(rights.principal.clone())) {
            return;
        }
        let Some(session) = self.cx.links.get_mut(&link).filter(|_| RELAY) else {
            return;
        };
        let known = session.rights.as_ref();
        let other = known.is_some_and(|known| known.principal != rights.principal);
        let expired = rights.expires.is_some_and(|at| self.cx.now >= at);
        if expired {
            return self.fail(link, ErrorCode::Unauthenticated, Denial::Expired as u64);
        }
        if other || session.is_mesh() && !rights.relay {
            return self.fail(link, ErrorCode::Unauthenticated, 0);
        }
        if let Some(before) = &session.rights {
            if (before.relay, &before.grants) != (rights.relay, &rights.grants) {
                self.listings.grants_changed(&mut self.cx, link);
            }
            self.apply_rights(link, rights);
            return self.cx.arm_link(link);
        }
        session.rights = Some(rights);
        if session.is_mesh() && !session.dialled {
            // The connecting peer has proved that it is a relay, so it may see this relay's token.
            if let Some(token) = self.cx.config.token.clone().map(Token) {
                self.cx.outputs.send(link, &Message::Login { token });
            }
        }
        self.complete_handshake(link);
    }

    /// Applies a renewed token's rights to the open documents.
    fn apply_rights(&mut self, link: LinkId, rights: Rights) {
        let names = access::open_documents(&self.cx, link);
        let Some(session) = self.cx.links.get_mut(&link) else {
            return;
        };
        let before: Vec<_> = names.iter().map(|name| session.right(name)).collect();
        session.rights = Some(rights);
        for (name, before) in names.iter().zip(before) {
            if self
                .cx
                .links
                .get(&link)
                .is_some_and(|it| it.right(name) != before)
            {
                self.access_changed(link, name, before);
            }
        }
    }

    /// Replaces this node's token, and retries the `Open` messages that were refused.
    pub(super) fn renew_token(&mut self, token: &Token) {
        self.cx.config.token = Some(token.0.clone());
        for session in self.cx.links.values_mut() {
            session.token_is_stale = session.kind == LinkKind::Up && !session.is_ready();
        }
        let up = self.cx.links.iter();
        let up =
            up.filter(|(_, session)| (session.dialled || session.is_mesh()) && session.is_ready());
        let up: Vec<(LinkId, LinkKind)> = up.map(|(&link, session)| (link, session.kind)).collect();
        for (link, kind) in up {
            let token = token.clone();
            self.cx.outputs.send(link, &Message::Login { token });
            if kind == LinkKind::Up {
                opens::retry_refused(&mut self.cx, link);
                self.retry_late_revocations(link);
            }
        }
    }

    /// The previous token may have made the relay close documents, whose errors are still on their way. They are opened again
    /// once those have arrived.
    fn retry_late_revocations(&mut self, link: LinkId) {
        let (now, patience) = (self.cx.now, self.cx.config.limits.pong_time);
        let session = self.cx.links.get_mut(&link);
        let previous = session.and_then(|it| it.renewed.replace(now));
        if previous.is_some_and(|at| now < at + patience) {
            let number = RENEWAL_PING;
            self.cx.outputs.send(link, &Message::Ping { number });
        }
    }
}
