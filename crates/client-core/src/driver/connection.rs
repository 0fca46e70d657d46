//! The state of the connections to the relays, and the policy for refused logins.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use driftwood_sync::{Denial, ErrorCode, Input, LinkId, LinkKind, Liveness, ProtocolError, Time};

use super::Driver;
use super::io::{Event, HostEvent, Shell};

/// How long after a refused login the token function gets to supply a valid token, before the relay counts as unreachable.
const LOGIN_RETRY_TIME: Duration = Duration::from_secs(5);

/// How long going offline rules out an [early attempt](Driver::end_backoff), and how long the failure of such an attempt does.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);
const EARLY_FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// How many lost connections one wait [replaces at once](Driver::redial_if_cut).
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

struct Relay<E> {
    link: Option<LinkId>,
    /// Whether the relay has shown on this link that it accepts the login.
    has_accepted: bool,
    refusal: Option<E>,
    /// The relay's protocol version, if the app has been told that it differs from this client's.
    refused_version: Option<u64>,
}

pub(super) struct Connection<E> {
    relays: RefCell<Vec<Relay<E>>>,
    /// The open links, to relays and to tabs.
    links: RefCell<Vec<LinkId>>,
    /// Whether the app has switched the connections off.
    is_switched_off: Cell<bool>,
    /// Whether the links are being replaced. The moment between them is not reported, because `Offline` would end the app's waits.
    is_reconnecting: Cell<bool>,
    /// Whether to ignore the next refused login, which may concern the token that was just replaced. A relay also ends the
    /// connection if the new token is for another user.
    pub(super) tolerates_refusal: Cell<bool>,
    /// Whether the last call of the token function has failed.
    pub(super) has_token_failed: Cell<bool>,
    /// When a login was first refused, since a relay last accepted one.
    refused_since: Cell<Option<Time>>,
    /// When the state last became [`State::Connecting`], or that attempt received its token or opened its link.
    pub(super) connecting_since: Cell<Time>,
    /// Whether the current attempt is an [early](Driver::end_backoff) one, and from when the next may be.
    is_early: Cell<bool>,
    early_from: Cell<Time>,
    /// The number of links to relays that have ended, and whether no link or early attempt has followed the last one.
    pub(super) cuts: Cell<u32>,
    is_cut: Cell<bool>,
    /// The state and the number of peers that the app was last told.
    reported: Cell<Option<(State, usize)>>,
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
            relays: RefCell::new((0..relays).map(relay).collect()),
            links: RefCell::default(),
            is_switched_off: Cell::new(false),
            is_reconnecting: Cell::new(false),
            tolerates_refusal: Cell::new(false),
            has_token_failed: Cell::new(false),
            refused_since: Cell::new(None),
            connecting_since: Cell::default(),
            is_early: Cell::new(false),
            early_from: Cell::default(),
            cuts: Cell::new(0),
            is_cut: Cell::new(false),
            reported: Cell::new(None),
        }
    }
}

impl<S: Shell> Driver<S> {
    /// Reports a new link to the relay with this index, or else to a sibling tab.
    pub fn connected(&self, link: LinkId, relay: Option<usize>) {
        if relay.is_some() {
            self.connection.is_cut.set(false);
            self.connection.connecting_since.set(self.shell().now());
            self.answers.hear();
        }
        if let Some(relay) = relay.filter(|_| self.probes_relays()) {
            return self.start_probe(link, relay);
        }
        self.connection.links.borrow_mut().push(link);
        let mut kind = LinkKind::Tab;
        if let Some(index) = relay {
            let relay = &mut self.connection.relays.borrow_mut()[index];
            (relay.link, relay.has_accepted, kind) = (Some(link), false, LinkKind::Up);
        } else {
            for name in &self.storage.unannounced.take() {
                self.shell().on(HostEvent::Written(name));
            }
        }
        self.input(Input::Connected { link, kind });
    }

    /// Reports that a link has ended.
    pub fn disconnected(&self, link: LinkId) {
        let is_tab =
            self.connection.links.borrow().contains(&link) && self.relay_of(link).is_none();
        self.connection.links.borrow_mut().retain(|it| *it != link);
        for relay in &mut *self.connection.relays.borrow_mut() {
            relay.link.take_if(|it| *it == link);
        }
        if !is_tab {
            let cuts = &self.connection.cuts;
            cuts.set(cuts.get().wrapping_add(1));
            self.connection.is_cut.set(true);
        }
        self.input(Input::Disconnected { link });
        self.review_rights();
        if is_tab && !self.is_suspended() {
            // The tab may have ended between a write and its notice.
            self.rescan_workspaces();
        }
    }

    /// Reports that a sibling tab has left, perhaps before it could upload its changes.
    pub fn on_tab_left(&self) {
        for document in self.documents() {
            self.update(|core| core.release_deferred(&document.name));
        }
    }

    /// Reports what a failed attempt has shown: why the relay or the host refuses connections, or that nothing is known to.
    pub fn set_refusal(&self, relay: usize, refusal: Option<S::Error>)
    where
        S::Error: PartialEq,
    {
        let mut relays = self.connection.relays.borrow_mut();
        let before = std::mem::replace(&mut relays[relay].refusal, refusal.clone());
        relays[relay].refused_version.take_if(|_| refusal.is_some());
        drop(relays);
        if before != refusal {
            if let Some(refusal) = refusal {
                self.emit_all(&Event::Error(refusal));
            }
            self.pump();
        }
    }

    /// Like [`Self::set_refusal`], for a shell that reports the refusal as the state of its connection and calls this only for a change.
    pub fn replace_refusal(&self, relay: usize, refusal: Option<S::Error>) {
        let mut relays = self.connection.relays.borrow_mut();
        (relays[relay].refusal, relays[relay].refused_version) = (refusal, None);
        drop(relays);
        self.pump();
    }

    /// Returns why a relay or the host has refused the last attempt.
    pub fn refusal(&self) -> Option<S::Error> {
        let relays = self.connection.relays.borrow();
        relays.iter().find_map(|it| it.refusal.clone())
    }

    /// Forgets the refusals, because the next attempt may succeed.
    pub fn clear_refusals(&self) {
        for relay in &mut *self.connection.relays.borrow_mut() {
            (relay.refusal, relay.refused_version) = (None, None);
        }
    }

    /// Forgets the refusals, except those of the protocol version. Only the refusing relay can end one, by accepting a connection.
    pub(super) fn clear_login_refusals(&self) {
        for relay in &mut *self.connection.relays.borrow_mut() {
            relay.refusal.take_if(|_| relay.refused_version.is_none());
        }
    }

    /// Returns the index of a link's relay.
    pub fn relay_of(&self, link: LinkId) -> Option<usize> {
        let relays = self.connection.relays.borrow();
        relays.iter().position(|it| it.link == Some(link))
    }

    pub(super) fn has_all_relay_links(&self) -> bool {
        let relays = self.connection.relays.borrow();
        !relays.is_empty() && relays.iter().all(|it| it.link.is_some())
    }

    /// Returns whether any link to a relay or a tab is open.
    pub fn has_links(&self) -> bool {
        !self.connection.links.borrow().is_empty()
    }

    /// Returns whether the app has switched the connections off.
    pub fn is_switched_off(&self) -> bool {
        self.connection.is_switched_off.get()
    }

    pub(super) fn inherit_switch(&self) {
        if self.process.is_switched_off(&self.setup.borrow()) {
            self.connection.is_switched_off.set(true);
        }
    }

    /// Undoes the offline switch after a wipe. Background work can keep a client running until the app's next `open`.
    pub(super) fn reset_switch(&self) {
        if self.connection.is_switched_off.take() {
            self.dial_relays();
            self.publish_connectivity();
        }
    }

    /// Switches the connections to the relays off or on. Later clients of the [same account](super::Setup::is_same_account) start that way.
    pub fn set_offline(&self, is_offline: bool) {
        let was_offline = self.connection.is_switched_off.replace(is_offline);
        self.process.set_switch(&self.setup.borrow(), is_offline);
        if is_offline {
            self.disconnect_relays();
        } else {
            self.dial_relays();
            self.publish_connectivity();
            if was_offline {
                // Unsent changes and files keep the client running, even if the app closes its last document at once.
                let client = self.retain();
                client.on(HostEvent::UploadRound);
                self.spawn(async move {
                    client.upload_outbox().await;
                    client.release();
                });
            }
        }
        // Without a network, the switch changes nothing else in the status.
        if was_offline != is_offline {
            self.emit_all(&Event::Status);
        }
    }

    /// Connects to the relays, unless the client is switched off or suspended.
    pub fn dial_relays(&self) {
        if !self.is_switched_off() && !self.is_suspended() {
            self.shell().dial();
        }
    }

    /// Returns whether the relays have not been asked yet, because the token function is running. A function that has failed before
    /// does not count, so that the app's calls wait only once for its timeout.
    pub(super) fn awaits_token(&self) -> bool {
        self.shell().is_attempt_due()
            && !(self.connection.has_token_failed.get() || self.has_relay_link())
    }

    /// Reports that a first attempt has its token and begins. The relay's silence counts from here.
    pub fn on_first_attempt(&self) {
        if self.awaits_token() {
            self.connection.connecting_since.set(self.shell().now());
            self.activity.wake();
        }
    }

    /// Tries the relays at once for a call that needs one. An outage may have ended during the backoff delay.
    pub fn end_backoff(&self) {
        self.attempt_early(self.shell().now() >= self.connection.early_from.get());
    }

    /// Replaces a lost connection at once, for a wait that began after `cuts_before` others. The relay may still be up.
    pub(super) fn redial_if_cut(&self, cuts_before: u32) {
        let cuts = self.connection.cuts.get().wrapping_sub(cuts_before);
        // A relay also ends the connection of a client that has no token to show.
        if self.connection.is_cut.get() && cuts <= REDIALS_MAX && !self.lacks_token() {
            self.attempt_early(true);
        }
    }

    fn attempt_early(&self, skips_delay: bool) {
        let may_dial = !(self.is_switched_off() || self.is_suspended());
        if may_dial
            && self.connectivity().0 == State::Offline
            && self.shell().dial_early(skips_delay)
        {
            self.connection.is_early.set(true);
            self.connection.is_cut.set(false);
            self.publish_connectivity();
        }
    }

    pub(super) fn disconnect_relays(&self) {
        self.clear_refusals();
        self.hang_up();
        self.publish_connectivity();
        self.activity.wake();
    }

    /// Replaces the links to the relays, because they must go to [probes](super::probe) or need to no longer.
    pub(super) fn reconnect(&self) {
        self.clear_refusals();
        self.connection.is_reconnecting.set(true);
        self.hang_up();
        self.dial_relays();
        self.connection.is_reconnecting.set(false);
        self.publish_connectivity();
        self.activity.wake();
    }

    /// Stops dialling, because further attempts would get the same refusal.
    pub(super) fn give_up(&self, relay: usize, refusal: S::Error) {
        let mut relays = self.connection.relays.borrow_mut();
        (relays[relay].refusal, relays[relay].refused_version) = (Some(refusal), None);
        drop(relays);
        self.hang_up();
        self.advance();
    }

    pub(super) fn hang_up(&self) {
        self.probes.cancel();
        self.shell().hang_up();
    }

    /// Handles a relay's refusal of the token or the protocol version. Returns whether the app must hear of it.
    pub(super) fn on_connection_refused(&self, relay: usize, error: ProtocolError) -> bool {
        match error.code {
            ErrorCode::UnsupportedVersion => self.on_version_refused(relay, error),
            _ => self.on_login_refused(relay, error),
        }
    }

    /// Handles a relay of another protocol version. Returns whether the app must hear of it, which is once until the relay changes.
    /// The client keeps redialling, because the relay may be replaced at any time.
    fn on_version_refused(&self, relay: usize, error: ProtocolError) -> bool {
        let mut relays = self.connection.relays.borrow_mut();
        let was_refused = relays[relay].refusal.replace(error.into()).is_some();
        let is_news = relays[relay].refused_version.replace(error.value) != Some(error.value);
        drop(relays);
        if is_news || !was_refused {
            self.emit_all(&Event::Status);
        }
        is_news
    }

    /// Handles a relay's refusal of the token. Returns whether the app must hear of it.
    fn on_login_refused(&self, relay: usize, error: ProtocolError) -> bool {
        let shell = self.shell();
        // The relay checks the token only after it has accepted the protocol version.
        self.connection.relays.borrow_mut()[relay].refused_version = None;
        self.note_answers();
        if self.lacks_token() {
            // The app has heard of the function's failure. It must not take an outage of its token route for a sign-out.
            self.connection.relays.borrow_mut()[relay].refusal = None;
            return false;
        }
        let since = &self.connection.refused_since;
        since.set(since.get().or(Some(shell.now())));
        if self.options.confirms_refusals {
            if self.connection.tolerates_refusal.take() {
                return false;
            }
            let may_recover =
                shell.has_token_source() || error.denial() == Some(Denial::UnknownKey);
            if !may_recover {
                shell.hang_up();
            }
        }
        self.connection.relays.borrow_mut()[relay].refusal = Some(error.into());
        self.emit_all(&Event::Status);
        true
    }

    /// Returns whether the app has a token function that has not supplied a current token.
    fn lacks_token(&self) -> bool {
        let setup = self.setup.borrow();
        let has_none = setup.login.is_none() && self.unverified.borrow().is_none();
        self.connection.has_token_failed.get()
            || has_none && (setup.expects_login || self.shell().has_token_source())
    }

    pub(super) fn on_login_accepted(&self, link: LinkId) {
        let mut relays = self.connection.relays.borrow_mut();
        let Some(relay) = relays.iter_mut().find(|it| it.link == Some(link)) else {
            return;
        };
        if !std::mem::replace(&mut relay.has_accepted, true) {
            (relay.refusal, relay.refused_version) = (None, None);
            self.connection.refused_since.take();
            if self.shell().has_token_source() {
                self.connection.tolerates_refusal.set(true);
            }
        }
    }

    /// Returns until when the token function may still end a refusal of the login, unless that time has passed.
    pub(super) fn login_retry_deadline(&self) -> Option<Time> {
        let (shell, since) = (self.shell(), self.connection.refused_since.get()?);
        Some(since + LOGIN_RETRY_TIME)
            .filter(|&due| due > shell.now() && shell.has_token_source() && !self.is_switched_off())
    }

    /// A relay that has answered a request has accepted the login.
    fn note_answers(&self) {
        for link in self.node().links().filter(|link| link.answered) {
            self.on_login_accepted(link.link);
        }
    }

    /// Returns whether a relay has opened a link, and has not answered a request on it yet.
    pub(super) fn is_in_handshake(&self) -> bool {
        let relays = self.connection.relays.borrow();
        !self.probes.is_empty() || (relays.iter()).any(|it| it.link.is_some() && !it.has_accepted)
    }

    pub(super) fn has_tab_link(&self) -> bool {
        let links = self.connection.links.borrow();
        links.iter().any(|&link| self.relay_of(link).is_none())
    }

    pub(super) fn has_relay_link(&self) -> bool {
        let relays = self.connection.relays.borrow();
        relays.iter().any(|it| it.link.is_some())
    }

    /// Returns the state of the connections to the relays, and the number of connected relays and tabs.
    pub fn connectivity(&self) -> (State, usize) {
        let (mut peers, mut has_answered) = (0, false);
        for link in self.node().links().filter(|link| link.node.is_some()) {
            peers += 1;
            has_answered |= link.kind == LinkKind::Up && link.answered;
        }
        let is_eager = self.options.is_online_when_connected;
        let state = if self.connection.relays.borrow().is_empty() {
            State::Local
        } else if has_answered && !is_eager {
            match self.liveness() {
                Liveness::Stale => State::Connecting,
                _ => State::Online,
            }
        } else if self.refusal().is_some() {
            State::Refused
        } else if is_eager && self.has_relay_link() {
            State::Online
        } else if self.shell().is_first_attempt() {
            State::Connecting
        } else {
            State::Offline
        };
        (state, peers)
    }

    /// Returns whether, as the app was last told, a relay is connected or the first attempt is in progress.
    pub fn may_reach_relay(&self) -> bool {
        let reported = self.connection.reported.get();
        matches!(reported, Some((State::Connecting | State::Online, _)))
            && !self.setup.borrow().isolated
    }

    /// Returns whether closed documents can sync. A client without open documents may never become [`State::Online`], because
    /// the relay has nothing to answer.
    pub fn is_reachable(&self) -> bool {
        // Such a client also stays offline after it has reconnected, so it normally ends and leaves the outbox to a successor.
        let has_reconnected = self.lifetime.volatile_uploads.get() > 0
            && matches!(self.connection.reported.get(), Some((State::Offline, _)));
        (self.may_reach_relay() || has_reconnected) && self.has_relay_link()
    }

    /// Tells the app if the connection state has changed.
    pub(super) fn publish_connectivity(&self) {
        if self.connection.is_reconnecting.get() {
            return;
        }
        self.note_answers();
        let connectivity = self.connectivity();
        let before = self.connection.reported.replace(Some(connectivity));
        if before == Some(connectivity) {
            return;
        }
        if connectivity.0 == State::Connecting && before.is_none_or(|it| it.0 != State::Connecting)
        {
            self.connection.connecting_since.set(self.shell().now());
            self.answers.hear();
        }
        let was_early = connectivity.0 != State::Connecting && self.connection.is_early.take();
        if connectivity.0 == State::Offline && before.is_none_or(|it| it.0 != State::Offline) {
            let pause = if was_early {
                EARLY_FAILURE_PAUSE
            } else {
                FAILURE_PAUSE
            };
            self.connection.early_from.set(self.shell().now() + pause);
        }
        if connectivity.0 == State::Offline && before.is_none_or(|it| it.0 == State::Connecting) {
            self.on_first_attempt_failed();
        }
        if connectivity.0 != State::Online {
            self.stop_following();
        }
        self.emit_all(&Event::Status);
        if connectivity.0 == State::Online && before.is_none_or(|it| it.0 != State::Online) {
            self.clear_login_refusals();
            self.core_mut().retry_all();
            self.advance();
        }
        self.hold_for_background_work();
    }
}
