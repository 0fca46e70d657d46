//! The `Node` methods that let a client notice that a relay has lost acknowledged data.

use driftwood_crdt::VersionVector;

use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentName, LinkId};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::control::{Control, RUNS_MAX};
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::replication::{acks, opens};
use crate::state::link::Link;

/// The WebSocket close code "Service Restart", which asks a client to reconnect.
const CLOSE_RESTART: u16 = 1012;

/// Whether this is a relay's link to a client that has logged in.
fn takes_epoch(session: &Link) -> bool {
    session.kind == LinkKind::Down && session.is_ready()
}

impl Node {
    /// Sets the *epoch* that this relay states to each client. It must differ from every earlier epoch if the store may have lost
    /// acknowledged changes, and should otherwise stay the same across restarts. Relays that share a store state the same epoch.
    ///
    /// An epoch holds for a whole connection, so a change closes the links of the clients that were told the previous one.
    pub fn set_store_epoch(&mut self, now: Time, epoch: u64) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if RELAY && self.cx.store_epoch.replace(epoch) != Some(epoch) {
            self.restate_epoch(now);
        }
        self.finish_call()
    }

    /// Sets the *runs* that this relay states with its epoch: the current one, and then earlier ones of which the store has every
    /// acknowledged change. They reveal a restored disk snapshot, which keeps its epoch. Only the first [`RUNS_MAX`] are used.
    ///
    /// A change closes the clients' links, as that of the epoch does.
    pub fn set_store_runs(
        &mut self,
        now: Time,
        mut runs: Vec<u64>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        runs.truncate(RUNS_MAX);
        if RELAY && self.cx.store_runs != runs {
            self.cx.store_runs = runs;
            self.restate_epoch(now);
        }
        self.finish_call()
    }

    fn restate_epoch(&mut self, now: Time) {
        // The cached listing of a shared store may describe documents that are gone.
        self.resync(now);
        let told = self.cx.links.iter().filter(|(_, it)| takes_epoch(it));
        for link in told.map(|(&link, _)| link).collect::<Vec<LinkId>>() {
            self.cx.outputs.push(Output::Disconnect {
                link,
                code: CLOSE_RESTART,
                reason: ErrorCode::Timeout,
            });
            self.disconnected(link);
        }
    }

    /// Makes a client emit [`Event::RelayEpoch`] and [`Event::RelayVersion`].
    pub fn watch_relays(&mut self) {
        self.cx.watches_relays = true;
    }

    /// Makes a client forget the acknowledgements of an open document, because a relay may have lost those changes. What the
    /// connected relays have acknowledged on their current links still counts, and is reported again with [`Output::Saved`].
    pub fn withdraw_acks(
        &mut self,
        now: Time,
        document: &DocumentName,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        if let (Role::Client, Some(key)) = (self.cx.config.role(), self.cx.documents.key(document))
        {
            acks::withdraw(&mut self.cx, key);
        }
        self.finish_call()
    }

    /// Returns the acknowledgements that [`Self::withdraw_acks`] would keep: those of a relay, and those of a replication.
    pub fn acks_on_current_links(&self, document: &DocumentName) -> [VersionVector; 2] {
        let document = self.cx.documents.by_name(document);
        document.map_or_default(acks::on_current_links)
    }

    /// Runs when a relay accepts a document, of which it has the version `theirs`. If the relay may merely have forgotten the document's
    /// purge, the client keeps the document refused, so that it does not upload the purged content. Returns whether it does so.
    pub(super) fn upholds_purge(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        theirs: &VersionVector,
    ) -> bool {
        let cx = &mut self.cx;
        let (Some(&epoch), Some(key)) = (cx.purge_epochs.get(name), cx.documents.key(name)) else {
            return false;
        };
        let Some(session) = cx.links.get(&link).filter(|it| it.kind == LinkKind::Up) else {
            return false;
        };
        if session.epoch == Some(epoch) || !theirs.is_empty() {
            cx.purge_epochs.remove(name);
            return false;
        }
        cx.outputs.send(link, &Message::Shut { channel: key });
        self.leave(link, key);
        opens::keep_refused(&mut self.cx, link, key, ErrorCode::Purged);
        self.cx
            .outputs
            .problem(Some(name), Some(link), ErrorCode::Purged, 0);
        true
    }

    /// States a relay's epoch on a link that has become ready.
    pub(super) fn state_epoch(&mut self, link: LinkId) {
        let Some(session) = self.cx.links.get(&link) else {
            return;
        };
        if let Some(epoch) = self
            .cx
            .store_epoch
            .filter(|_| RELAY && takes_epoch(session))
        {
            let runs = self.cx.store_runs.clone();
            let frame = Control::Epoch { epoch, runs }.encode();
            self.cx.outputs.send_frame(link, None, frame);
        }
    }

    pub(super) fn on_epoch(&mut self, link: LinkId, epoch: u64, runs: &[u64]) {
        let session = self.cx.links.get_mut(&link);
        if let Some(session) = session.filter(|it| it.kind == LinkKind::Up) {
            session.epoch = Some(epoch);
        }
        if self.cx.watches_relays && self.cx.is_uplink(link) {
            // A device that has only met relays without runs has stored the bare epoch.
            let mut earlier: Vec<u64> = runs.iter().map(|run| run ^ epoch).chain([epoch]).collect();
            let epoch = earlier.remove(0);
            self.cx.events.push(Event::RelayEpoch {
                link,
                epoch,
                earlier,
            });
        }
    }
}
