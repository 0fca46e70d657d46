//! Connects to the relay, and passes the connection's events to the driver.

use driftwood_client_core::driver::io::Network as _;
use driftwood_net::clock;
use driftwood_net::connection::Event as LinkEvent;
use driftwood_sync::Input;
use tokio::time::Instant;

use super::shell::{Shell, login};
use super::{Engine, ready};
use crate::driver::LinkState;
use crate::driver::connections::{Incoming, at};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::status::Connection;

impl Engine {
    pub(crate) fn connect(&mut self, url: &str) -> Result<()> {
        self.shell.connections.borrow_mut().dial(url)?;
        if self.shell.uplink.borrow().url.as_deref() != Some(url) {
            self.disconnect();
            let result = ready(self.shell.set_relay(url));
            if let Err(error) = result.and_then(|()| self.withdraw_acks_if_moved()) {
                self.shell.connections.borrow_mut().hang_up(url);
                return Err(error);
            }
        }
        let mut uplink = self.shell.uplink.borrow_mut();
        uplink.url = Some(url.to_owned());
        if uplink.link == Connection::Local || self.shell.refusal().is_some() {
            uplink.link = Connection::Connecting;
        }
        self.shell.clear_refusals();
        uplink.update(None);
        Ok(())
    }

    /// Makes every document unsent after a move, because its acknowledgements are those of the previous relay.
    fn withdraw_acks_if_moved(&mut self) -> Result<()> {
        if !self.shell.has_moved.take() {
            return Ok(());
        }
        let stored = self.transaction()?.documents()?;
        for name in stored.iter().map(|it| &it.name) {
            let mut cache = self.shell.cache.borrow_mut();
            // An unreadable copy fails when it syncs, and reports no level.
            if cache.entry(name).is_ok() {
                cache.withdraw_acks(name);
            }
            drop(cache);
            self.shell.update(|core| core.distrust_acks(name));
        }
        self.documents.touch_all();
        Ok(())
    }

    pub(crate) fn disconnect(&mut self) {
        self.shell.hang_up();
        self.shell.uplink.take();
        self.shell.clear_refusals();
    }

    pub(crate) fn set_token(&mut self, token: String) {
        let url = self.shell.uplink.borrow().url.clone();
        if let Some(url) = url {
            self.connect(&url).expect("the URL was valid before");
        }
        self.shell.set_login(login(token));
    }

    pub(super) fn report_connection(&mut self) {
        let mut uplink = self.shell.uplink.borrow_mut();
        uplink.update(self.shell.refusal().as_ref());
        if self.reported_connection != uplink.state {
            self.reported_connection = uplink.state.clone();
            self.events.send(&Event::Connection(uplink.state.clone()));
        }
    }
}

/// Handles the next network or timer event. This function is cancel safe.
pub(super) async fn step(shell: &Shell, incoming: &mut Incoming) {
    let deadline = (shell.timer.get()).map(|due| Instant::now() + due.since(clock::now()));
    tokio::select! {
        Some(event) = incoming.events.recv() => {
            on_event(shell, incoming, event);
            // Handle all queued events now, so that their deltas share one fsync.
            catch_up(shell, incoming);
        }
        Some((url, state)) = incoming.states.recv() => on_state(shell, url, state),
        () = at(deadline) => {
            // Handle queued replies first, so that their peers do not time out.
            catch_up(shell, incoming);
            shell.timer.take();
            shell.on_timer();
        }
    }
}

fn catch_up(shell: &Shell, incoming: &mut Incoming) {
    while let Ok(event) = incoming.events.try_recv() {
        on_event(shell, incoming, event);
    }
}

fn on_state(shell: &Shell, url: String, state: LinkState) {
    let refusal = match state {
        LinkState::Connecting => return,
        LinkState::Online { .. } => None,
        LinkState::Offline { refusal, .. } => refusal,
    };
    let is_current = shell.uplink.borrow().url.as_ref() == Some(&url);
    // A probe's connection syncs nothing, and does not make its relay the folder's.
    let state = match state {
        LinkState::Online { .. } if shell.probes_relays() => LinkState::Connecting,
        state => state,
    };
    if shell.uplink.borrow_mut().on_link(&url, state) {
        shell.cache.borrow_mut().reached = Some(url);
    }
    let known = match shell.refusal() {
        Some(Error::Protocol(error)) if error.code.concerns_address() => Some(error),
        _ => None,
    };
    if is_current && known != refusal {
        shell.replace_refusal(0, refusal.map(Error::from));
    }
}

fn on_event(shell: &Shell, incoming: &mut Incoming, event: LinkEvent) {
    if matches!(event, LinkEvent::Up { .. }) {
        while let Ok((url, state)) = incoming.states.try_recv() {
            on_state(shell, url, state);
        }
    }
    let (input, permit) = shell.connections.borrow_mut().send_queues.apply(event);
    match input {
        Input::Connected { link, .. } => shell.connected(link, Some(0)),
        Input::Disconnected { link } => shell.disconnected(link),
        Input::Token { token } => {
            shell.on_login(Ok(Some(login(
                String::from_utf8_lossy(&token.0).into_owned(),
            ))));
        }
        input => shell.input(input),
    }
    drop(permit);
}
