//! Dials and hangs up, and tells the app of the state of the connections.

use driftwood_sync::{ErrorCode, Input, LinkId, LinkKind, ProtocolError, Time};

use super::io::{Event, HostEvent, Shell};
use super::{Driver, State};
use crate::client::connection::LoginRefusal;

impl<S: Shell> Driver<S> {
    /// Reports a new link to the relay with this index, or else to a sibling tab.
    pub fn connected(&self, link: LinkId, relay: Option<usize>) {
        if let Some(relay) = relay {
            let now = self.shell().now();
            self.core_mut().on_relay_link(now);
            if self.probes_relays() {
                return self.start_probe(link, relay);
            }
        }
        let kind = self.core_mut().connection.add_link(link, relay);
        if kind == LinkKind::Tab {
            let unannounced = std::mem::take(&mut self.core_mut().storage.unannounced);
            for name in &unannounced {
                self.shell().on(HostEvent::Written(name));
            }
        }
        self.input(Input::Connected { link, kind });
    }

    /// Reports that a link has ended.
    pub fn disconnected(&self, link: LinkId) {
        let is_tab = self.core_mut().connection.remove_link(link);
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
        let before = self
            .core_mut()
            .connection
            .set_refusal(relay, refusal.clone());
        if before != refusal {
            if let Some(refusal) = refusal {
                self.emit_all(&Event::Error(refusal));
            }
            self.pump();
        }
    }

    /// Like [`Self::set_refusal`], for a shell that reports the refusal as the state of its connection and calls this only for a change.
    pub fn replace_refusal(&self, relay: usize, refusal: Option<S::Error>) {
        self.core_mut().connection.replace_refusal(relay, refusal);
        self.pump();
    }

    /// Returns why a relay or the host has refused the last attempt.
    pub fn refusal(&self) -> Option<S::Error> {
        self.core().connection.refusal().cloned()
    }

    /// Forgets the refusals, because the next attempt may succeed.
    pub fn clear_refusals(&self) {
        self.core_mut().connection.clear_refusals();
    }

    /// Returns the index of a link's relay.
    pub fn relay_of(&self, link: LinkId) -> Option<usize> {
        self.core().connection.relay_of(link)
    }

    /// Returns whether any link to a relay or a tab is open.
    pub fn has_links(&self) -> bool {
        self.core().connection.has_links()
    }

    /// Returns whether the app has switched the connections off.
    pub fn is_switched_off(&self) -> bool {
        self.core().connection.is_switched_off
    }

    pub(super) fn inherit_switch(&self) {
        if self.process.is_switched_off(&self.setup()) {
            self.core_mut().connection.is_switched_off = true;
        }
    }

    /// Undoes the offline switch after a wipe. Background work can keep a client running until the app's next `open`.
    pub(super) fn reset_switch(&self) {
        if std::mem::take(&mut self.core_mut().connection.is_switched_off) {
            self.dial_relays();
            self.publish_connectivity();
        }
    }

    /// Switches the connections to the relays off or on. Later clients of the [same account](super::Setup::is_same_account) start that way.
    pub fn set_offline(&self, is_offline: bool) {
        let was_offline =
            std::mem::replace(&mut self.core_mut().connection.is_switched_off, is_offline);
        self.process.set_switch(&self.setup(), is_offline);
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
            && !(self.core().connection.has_token_failed || self.has_relay_link())
    }

    /// Reports that a first attempt has its token and begins. The relay's silence counts from here.
    pub fn on_first_attempt(&self) {
        if self.awaits_token() {
            self.core_mut().connection.connecting_since = self.shell().now();
            self.activity.wake();
        }
    }

    /// Tries the relays at once for a call that needs one. An outage may have ended during the backoff delay.
    pub fn end_backoff(&self) {
        let from = self.core().connection.early_from;
        self.attempt_early(self.shell().now() >= from);
    }

    /// Replaces a lost connection at once, for a wait that began after `cuts_before` others. The relay may still be up.
    pub(super) fn redial_if_cut(&self, cuts_before: u32) {
        let has_token_source = self.shell().has_token_source();
        if self.core().may_redial(cuts_before, has_token_source) {
            self.attempt_early(true);
        }
    }

    fn attempt_early(&self, skips_delay: bool) {
        let may_dial = !(self.is_switched_off() || self.is_suspended());
        if may_dial
            && self.connectivity().0 == State::Offline
            && self.shell().dial_early(skips_delay)
        {
            self.core_mut().connection.on_early_attempt();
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
        self.core_mut().connection.is_reconnecting = true;
        self.hang_up();
        self.dial_relays();
        self.core_mut().connection.is_reconnecting = false;
        self.publish_connectivity();
        self.activity.wake();
    }

    /// Stops dialling, because further attempts would get the same refusal.
    pub(super) fn give_up(&self, relay: usize, refusal: S::Error) {
        self.core_mut()
            .connection
            .replace_refusal(relay, Some(refusal));
        self.hang_up();
        self.advance();
    }

    pub(super) fn hang_up(&self) {
        self.core_mut().probes.cancel();
        self.shell().hang_up();
    }

    /// Handles a relay's refusal of the token or the protocol version. Returns whether the app must hear of it.
    ///
    /// The client keeps redialling a relay of another version, because that may be replaced at any time.
    pub(super) fn on_connection_refused(&self, relay: usize, error: ProtocolError) -> bool {
        let (shell, refusal) = (self.shell(), S::Error::from(error));
        if error.code == ErrorCode::UnsupportedVersion {
            let (is_news, has_changed) =
                self.core_mut()
                    .connection
                    .refuse_version(relay, refusal, error.value);
            if has_changed {
                self.emit_all(&Event::Status);
            }
            return is_news;
        }
        let (now, has_token_source) = (shell.now(), shell.has_token_source());
        let reaction = self
            .core_mut()
            .on_login_refused((relay, error), now, has_token_source);
        match reaction {
            LoginRefusal::Ignore => return false,
            LoginRefusal::Report => {}
            LoginRefusal::GiveUp => shell.hang_up(),
        }
        self.core_mut()
            .connection
            .replace_refusal(relay, Some(refusal));
        self.emit_all(&Event::Status);
        true
    }

    /// Returns until when the token function may still end a refusal of the login, unless that time has passed.
    pub(super) fn login_retry_deadline(&self) -> Option<Time> {
        let (shell, due) = (self.shell(), self.core().connection.login_retry_deadline());
        due.filter(|&due| due > shell.now() && shell.has_token_source())
    }

    pub(super) fn has_tab_link(&self) -> bool {
        self.core().connection.has_tab_link()
    }

    pub(super) fn has_relay_link(&self) -> bool {
        self.core().connection.has_relay_link()
    }

    /// Returns the state of the connections to the relays, and the number of connected relays and tabs.
    pub fn connectivity(&self) -> (State, usize) {
        let (peers, needs_liveness) = self.core().peers();
        let liveness = needs_liveness.then(|| self.liveness());
        let is_first_attempt = || self.shell().is_first_attempt();
        (
            self.core().connection_state(liveness, &is_first_attempt),
            peers,
        )
    }

    /// Returns whether, as the app was last told, a relay is connected or the first attempt is in progress.
    pub fn may_reach_relay(&self) -> bool {
        self.core().may_reach_relay()
    }

    /// Returns whether closed documents can sync.
    pub fn is_reachable(&self) -> bool {
        self.core().is_reachable()
    }

    /// Tells the app if the connection state has changed.
    pub(super) fn publish_connectivity(&self) {
        if self.core().connection.is_reconnecting {
            return;
        }
        let shell = self.shell();
        self.core_mut().note_answers(&|| shell.has_token_source());
        let connectivity = self.connectivity();
        let Some(transition) = self
            .core_mut()
            .report_connectivity(connectivity, &|| shell.now())
        else {
            return;
        };
        if transition.has_first_attempt_failed {
            self.on_first_attempt_failed();
        }
        if connectivity.0 != State::Online {
            self.stop_following();
        }
        self.emit_all(&Event::Status);
        if transition.has_come_online {
            self.core_mut().connection.clear_login_refusals();
            self.core_mut().retry_all();
            self.advance();
        }
        self.hold_for_background_work();
    }
}
