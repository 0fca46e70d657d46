//! The state of the connections to the relays, and the policy for refused logins.

use std::time::Duration;

use driftwood_sync::{Denial, Input, LinkId, LinkKind, Liveness, ProtocolError, Time};

use super::Core;
use crate::setup::Login;

/// How long after a refused login the token function gets to supply a valid token, before the relay counts as unreachable.
const LOGIN_RETRY_TIME: Duration = Duration::from_secs(5);

/// How long going offline rules out an early attempt, which skips the reconnect backoff, and how long the failure of such an attempt does.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);
const EARLY_FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// How many lost connections one wait replaces at once.
const REDIALS_MAX: u32 = 3;

/// The state of a client's connections to its relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// No relay is configured.
    Local,
    /// The first attempt or one that a call waits for is in progress, or the connection is being checked after a sleep.
    Connecting,
    /// A relay is connected.
    Online,
    /// No relay can be reached.
    Offline,
    /// A relay or the host has refused the last attempt.
    Refused,
}

/// The effect on the client of a change of the [`State`] or of the number of peers.
#[derive(Clone, Copy)]
pub(crate) struct Transition {
    pub(crate) has_first_attempt_failed: bool,
    pub(crate) has_come_online: bool,
}

/// The client's response to a refused login.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoginRefusal {
    /// It says nothing about the present token.
    Ignore,
    Report,
    /// No token function can end it, so the client also stops dialling.
    GiveUp,
}

struct Relay<E> {
    link: Option<LinkId>,
    /// Whether the relay has shown on this link that it accepts the login.
    has_accepted: bool,
    refusal: Option<E>,
    /// The relay's protocol version, if the app has been told that it differs from this client's.
    refused_version: Option<u64>,
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Connection<E> {
    relays: Vec<Relay<E>>,
    /// The open links, to relays and to tabs.
    links: Vec<LinkId>,
    /// Whether the app has switched the connections off.
    pub(crate) is_switched_off: bool,
    /// Whether the links are being replaced. The moment between them is not reported, because `Offline` would end the app's waits.
    pub(crate) is_reconnecting: bool,
    /// Whether to ignore the next refused login, which may concern the token that was just replaced. A relay also ends the
    /// connection if the new token is for another user.
    pub(crate) tolerates_refusal: bool,
    /// Whether the last call of the token function has failed.
    pub(crate) has_token_failed: bool,
    /// The login that the client uses once a relay has accepted it.
    pub(crate) unverified: Option<Login>,
    /// When a login was first refused, since a relay last accepted one.
    refused_since: Option<Time>,
    /// When the state last became [`State::Connecting`], or that attempt received its token or opened its link.
    pub(crate) connecting_since: Time,
    /// Whether the current attempt is an early one, and from when the next may be.
    is_early: bool,
    pub(crate) early_from: Time,
    /// The number of links to relays that have ended, and whether no link or early attempt has followed the last one.
    pub(crate) cuts: u32,
    is_cut: bool,
    /// The state and the number of peers that the app was last told.
    reported: Option<(State, usize)>,
}

impl<E> Connection<E> {
    pub(super) fn new(relays: usize) -> Self {
        let relay = |_| Relay {
            link: None,
            has_accepted: false,
            refusal: None,
            refused_version: None,
        };
        Self {
            relays: (0..relays).map(relay).collect(),
            links: Vec::new(),
            is_switched_off: false,
            is_reconnecting: false,
            tolerates_refusal: false,
            has_token_failed: false,
            unverified: None,
            refused_since: None,
            connecting_since: Time::default(),
            is_early: false,
            early_from: Time::default(),
            cuts: 0,
            is_cut: false,
            reported: None,
        }
    }

    /// Records a link to the relay with this index, or else to a sibling tab.
    pub(crate) fn add_link(&mut self, link: LinkId, relay: Option<usize>) -> LinkKind {
        self.links.push(link);
        let Some(relay) = relay.map(|it| &mut self.relays[it]) else {
            return LinkKind::Tab;
        };
        (relay.link, relay.has_accepted) = (Some(link), false);
        LinkKind::Up
    }

    /// Returns whether the link has led to a sibling tab.
    pub(crate) fn remove_link(&mut self, link: LinkId) -> bool {
        let is_tab = self.links.contains(&link) && self.relay_of(link).is_none();
        self.links.retain(|it| *it != link);
        for relay in &mut self.relays {
            relay.link.take_if(|it| *it == link);
        }
        if !is_tab {
            (self.cuts, self.is_cut) = (self.cuts.wrapping_add(1), true);
        }
        is_tab
    }

    pub(crate) fn on_early_attempt(&mut self) {
        (self.is_early, self.is_cut) = (true, false);
    }

    pub(crate) fn relay_of(&self, link: LinkId) -> Option<usize> {
        self.relays.iter().position(|it| it.link == Some(link))
    }

    pub(crate) fn has_links(&self) -> bool {
        !self.links.is_empty()
    }

    pub(crate) fn has_tab_link(&self) -> bool {
        self.links.iter().any(|&link| self.relay_of(link).is_none())
    }

    pub(crate) fn has_relay_link(&self) -> bool {
        self.relays.iter().any(|it| it.link.is_some())
    }

    pub(super) fn has_all_relay_links(&self) -> bool {
        !self.relays.is_empty() && self.relays.iter().all(|it| it.link.is_some())
    }

    /// Returns why a relay or the host has refused the last attempt.
    pub(crate) fn refusal(&self) -> Option<&E> {
        self.relays.iter().find_map(|it| it.refusal.as_ref())
    }

    /// Records what a failed attempt has shown, and returns the previous refusal. An attempt that has shown nothing does not make
    /// the relay's protocol version news again.
    pub(crate) fn set_refusal(&mut self, relay: usize, refusal: Option<E>) -> Option<E> {
        let relay = &mut self.relays[relay];
        relay.refused_version.take_if(|_| refusal.is_some());
        std::mem::replace(&mut relay.refusal, refusal)
    }

    /// Forgets all that a relay has refused, in favour of this refusal.
    pub(crate) fn replace_refusal(&mut self, relay: usize, refusal: Option<E>) {
        let relay = &mut self.relays[relay];
        (relay.refusal, relay.refused_version) = (refusal, None);
    }

    /// Records that a relay has another protocol version. Returns whether that is news for the app, and whether the status has changed.
    pub(crate) fn refuse_version(
        &mut self,
        relay: usize,
        refusal: E,
        version: u64,
    ) -> (bool, bool) {
        let relay = &mut self.relays[relay];
        let was_refused = relay.refusal.replace(refusal).is_some();
        let is_news = relay.refused_version.replace(version) != Some(version);
        (is_news, is_news || !was_refused)
    }

    /// Forgets the refusals, because the next attempt may succeed.
    pub(crate) fn clear_refusals(&mut self) {
        for relay in &mut self.relays {
            (relay.refusal, relay.refused_version) = (None, None);
        }
    }

    /// Forgets the refusals, except those of the protocol version. Only the refusing relay can end one, by accepting a connection.
    pub(crate) fn clear_login_refusals(&mut self) {
        for relay in &mut self.relays {
            relay.refusal.take_if(|_| relay.refused_version.is_none());
        }
    }

    pub(crate) fn on_login_accepted(&mut self, link: LinkId, has_token_source: &dyn Fn() -> bool) {
        let found = self.relays.iter_mut().find(|it| it.link == Some(link));
        if let Some(relay) = found.filter(|it| !it.has_accepted) {
            (relay.has_accepted, relay.refusal, relay.refused_version) = (true, None, None);
            self.refused_since = None;
            self.tolerates_refusal |= has_token_source();
        }
    }

    /// Returns until when a token function may end the refusal of the login.
    pub(crate) fn login_retry_deadline(&self) -> Option<Time> {
        let since = self.refused_since.filter(|_| !self.is_switched_off)?;
        Some(since + LOGIN_RETRY_TIME)
    }
}

impl<E> Core<E> {
    /// Reports that a link to a relay has opened, for the protocol or for a probe.
    pub(crate) fn on_relay_link(&mut self, now: Time) {
        (self.connection.is_cut, self.connection.connecting_since) = (false, now);
        self.answers.hear();
    }

    /// Passes an input to the probe that has its link, or else to the protocol. Returns whether the protocol has got it.
    pub(crate) fn route(&mut self, input: Input) -> bool {
        if let Input::Received { link, .. } = input
            && (self.connection.relay_of(link).is_some() || !self.probes.is_empty())
        {
            self.answers.hear();
        }
        let input = self.probes.intercept(input);
        input.map(|it| self.handle(it)).is_some()
    }

    /// Returns whether a wait that began after `cuts_before` lost connections replaces the next one at once. The relay may still be up.
    pub(crate) fn may_redial(&self, cuts_before: u32, has_token_source: bool) -> bool {
        let cuts = self.connection.cuts.wrapping_sub(cuts_before);
        // A relay also ends the connection of a client that has no token to show.
        self.connection.is_cut && cuts <= REDIALS_MAX && !self.lacks_token(has_token_source)
    }

    /// Returns whether the app has a token function that has not supplied a current token.
    fn lacks_token(&self, has_token_source: bool) -> bool {
        let has_none = self.setup.login.is_none() && self.connection.unverified.is_none();
        self.connection.has_token_failed
            || has_none && (self.setup.expects_login || has_token_source)
    }

    /// Handles a relay's refusal of the token. The caller records a refusal that is not ignored, after it has hung up.
    pub(crate) fn on_login_refused(
        &mut self,
        (relay, error): (usize, ProtocolError),
        now: Time,
        has_token_source: bool,
    ) -> LoginRefusal {
        // The relay checks the token only after it has accepted the protocol version.
        self.connection.relays[relay].refused_version = None;
        self.note_answers(&|| has_token_source);
        if self.lacks_token(has_token_source) {
            // The app has heard of the function's failure. It must not take an outage of its token route for a sign-out.
            self.connection.relays[relay].refusal = None;
            return LoginRefusal::Ignore;
        }
        self.connection.refused_since.get_or_insert(now);
        if !self.options.confirms_refusals {
            LoginRefusal::Report
        } else if std::mem::take(&mut self.connection.tolerates_refusal) {
            LoginRefusal::Ignore
        } else if has_token_source || error.denial() == Some(Denial::UnknownKey) {
            LoginRefusal::Report
        } else {
            LoginRefusal::GiveUp
        }
    }

    /// A relay that has answered a request has accepted the login.
    pub(crate) fn note_answers(&mut self, has_token_source: &dyn Fn() -> bool) {
        for link in self.session.node.links().filter(|link| link.answered) {
            self.connection
                .on_login_accepted(link.link, has_token_source);
        }
    }

    /// Returns whether a relay has opened a link, and has not answered a request on it yet.
    pub(super) fn is_in_handshake(&self) -> bool {
        let is_unanswered = |it: &Relay<E>| it.link.is_some() && !it.has_accepted;
        !self.probes.is_empty() || self.connection.relays.iter().any(is_unanswered)
    }

    /// Returns the number of connected relays and tabs, and whether the state depends on the [`Liveness`] of a relay that has answered.
    pub(crate) fn peers(&self) -> (usize, bool) {
        let (mut peers, mut has_answered) = (0, false);
        for link in self.node().links().filter(|link| link.node.is_some()) {
            peers += 1;
            has_answered |= link.kind == LinkKind::Up && link.answered;
        }
        (
            peers,
            has_answered && !self.options.is_online_when_connected,
        )
    }

    /// Returns the state of the connections. `liveness` is given if [`Self::peers`] asks for it.
    pub(crate) fn connection_state(
        &self,
        liveness: Option<Liveness>,
        is_first_attempt: &dyn Fn() -> bool,
    ) -> State {
        let connection = &self.connection;
        match liveness {
            _ if connection.relays.is_empty() => State::Local,
            Some(Liveness::Stale) => State::Connecting,
            Some(_) => State::Online,
            None if connection.refusal().is_some() => State::Refused,
            None if self.options.is_online_when_connected && connection.has_relay_link() => {
                State::Online
            }
            None if is_first_attempt() => State::Connecting,
            None => State::Offline,
        }
    }

    /// Returns whether, as the app was last told, a relay is connected or the first attempt is in progress.
    pub(crate) fn may_reach_relay(&self) -> bool {
        let reported = self.connection.reported;
        matches!(reported, Some((State::Connecting | State::Online, _))) && !self.setup.isolated
    }

    /// Returns whether closed documents can sync. A client without open documents may never become [`State::Online`], because
    /// the relay has nothing to answer.
    pub(crate) fn is_reachable(&self) -> bool {
        // Such a client also stays offline after it has reconnected, so it normally ends and leaves the outbox to a successor.
        let has_reconnected = self.lifetime.volatile_uploads > 0
            && matches!(self.connection.reported, Some((State::Offline, _)));
        (self.may_reach_relay() || has_reconnected) && self.connection.has_relay_link()
    }

    /// Records the state and the number of peers that the app is about to be told. Returns `None` if it knows them.
    pub(crate) fn report_connectivity(
        &mut self,
        (state, peers): (State, usize),
        now: &dyn Fn() -> Time,
    ) -> Option<Transition> {
        let connection = &mut self.connection;
        let before = connection.reported.replace((state, peers));
        if before == Some((state, peers)) {
            return None;
        }
        let before = before.map(|it| it.0);
        let has_become = |it| state == it && before != Some(it);
        if has_become(State::Connecting) {
            connection.connecting_since = now();
            self.answers.hear();
        }
        let was_early = state != State::Connecting && std::mem::take(&mut connection.is_early);
        if has_become(State::Offline) {
            let pause = if was_early {
                EARLY_FAILURE_PAUSE
            } else {
                FAILURE_PAUSE
            };
            connection.early_from = now() + pause;
        }
        Some(Transition {
            has_first_attempt_failed: state == State::Offline
                && before.is_none_or(|it| it == State::Connecting),
            has_come_online: has_become(State::Online),
        })
    }

    /// Returns when the token expires by this device's clock.
    pub(crate) fn token_expiry(&self) -> Option<Time> {
        let login = self.setup.login.as_ref()?;
        Some(Time::default() + login.expires?.since(Time::default() + login.clock_lag))
    }
}
