//! Handles packed version vectors, and loans of replica IDs.

use std::sync::Arc;

use driftwood_crdt::limits::VERSION_ENTRIES_MAX;
use driftwood_crdt::{Delta, Dot, VersionVector};

use crate::algo::version_patch::Base;
use crate::algo::version_sketch::solve;
use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::protocol::packed::{Packed, PackedVersion};
use crate::relay::access;
use crate::relay::admission::Arrival;
use crate::replication::packing;
use crate::state::link_access::ParkedOpen;
use crate::state::peer::PLAIN_ENTRIES_MAX;

/// The largest decoded size of a packed delta. A sender packs at most 64 KiB besides the version vector.
const PACKED_DECODED_MAX: usize = 64 << 20;

impl Node {
    /// Makes a client without storage ask its relays for replica IDs that other processes have returned; see [`Event::Lent`].
    pub fn borrow_replica_ids(&mut self, now: Time) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.cx.borrows = true;
        for link in self.cx.client_links() {
            self.ask_for_loans(link);
        }
        self.finish_call()
    }

    /// Lets a relay lend a replica ID to another process of this user. `last` is the last change under that ID. The caller must never
    /// write under it again, and must return it only once. Without a connection to a relay, the ID stays unused.
    pub fn return_replica_id(
        &mut self,
        now: Time,
        document: DocumentName,
        last: Dot,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let mut links = self.cx.links.iter();
        if let Some((&link, _)) = links.find(|(_, it)| it.kind == LinkKind::Up && it.packs()) {
            let frame = Packed::Return(document, last).encode();
            self.cx.outputs.send_frame(link, None, frame);
        }
        self.finish_call()
    }

    /// Whether a connected relay would take a replica ID back.
    pub fn can_return_replica_ids(&self) -> bool {
        let mut links = self.cx.links.values();
        self.cx.borrows && links.any(|it| it.kind == LinkKind::Up && it.packs())
    }

    /// Whether a relay may answer a link's first download of a document with a state that lacks unreferenced tombstones.
    /// Another relay needs them all.
    pub fn accepts_collected_state(&self, link: LinkId) -> bool {
        self.cx.links.get(&link).is_some_and(|it| it.packs())
    }

    pub(super) fn ask_for_loans(&mut self, link: LinkId) {
        let session = self.cx.links.get(&link).filter(|_| self.cx.borrows);
        if session.is_some_and(|it| it.kind == LinkKind::Up && it.packs()) {
            self.cx
                .outputs
                .send_frame(link, None, Packed::Borrow.encode());
        }
    }

    pub(super) fn on_packed(&mut self, link: LinkId, message: Packed, bytes: usize) {
        if let Packed::Delta(channel, from, reduced) = message {
            return self.on_packed_delta(link, channel, &from, &reduced);
        }
        if !self.within_rate(link, None, bytes) {
            return;
        }
        let is_relay = RELAY && self.cx.config.role() == Role::Relay;
        match message {
            Packed::Open {
                channel,
                document,
                own,
                version,
                cells,
            } => {
                let mut open = ParkedOpen::new(channel, VersionVector::new(), own);
                open.packed = Some(Box::new((version, cells)));
                self.open_within_budget(link, &document, open);
            }
            Packed::Ack(channel, level, version) => {
                if let Some(version) = self.unpack(link, channel, &version) {
                    let ack = Message::Ack {
                        channel,
                        level,
                        version,
                    };
                    self.dispatch(link, ack);
                }
            }
            Packed::Gap(channel, version) => {
                if let Some(version) = self.unpack(link, channel, &version) {
                    self.dispatch_within_budget(link, Message::Gap { channel, version });
                }
            }
            Packed::Restate(key) if !is_relay => {
                let peer = self.cx.peer_mut(link, key);
                if let Some(state) = peer.and_then(|it| it.packing.as_mut()) {
                    state.restated = state.restated.saturating_add(1);
                    packing::send_open(&mut self.cx, link, key);
                }
            }
            // A relay could lend one ID twice, and then splice the sealed changes of both writers.
            Packed::Lend(key, last) if !is_relay && !self.cx.is_encrypted(key) => {
                if let Some(document) = self.cx.documents.get(key).map(|it| it.name.clone()) {
                    self.cx.events.push(Event::Lent { document, last });
                }
            }
            Packed::Borrow if is_relay => {
                if let Some(session) = self.cx.links.get_mut(&link) {
                    session.borrows = true;
                }
            }
            Packed::Return(document, last) if is_relay => {
                self.loans.take_back(&self.cx, link, document, last);
            }
            _ => {}
        }
    }

    /// Returns `None` if the base is unknown.
    fn unpack(
        &mut self,
        link: LinkId,
        channel: Channel,
        packed: &PackedVersion,
    ) -> Option<VersionVector> {
        let key = self.cx.key_of(link, channel)?;
        let base = self.cx.peer_mut(link, key)?.base()?;
        let version = (base.digest == packed.base).then(|| packed.patch.apply(&base.version()))?;
        if version.len() > VERSION_ENTRIES_MAX {
            self.fail(link, ErrorCode::BadFrame, 0);
            return None;
        }
        Some(version)
    }

    fn on_packed_delta(
        &mut self,
        link: LinkId,
        channel: Channel,
        from: &PackedVersion,
        reduced: &[u8],
    ) {
        let mut delta: Arc<[u8]> = Arc::from([]);
        if let Some(from) = self.unpack(link, channel, from) {
            let max = self.cx.memory().map_or(u64::MAX, |it| it.decoded_bytes);
            let max = max.min(PACKED_DECODED_MAX as u64) as usize;
            match Delta::decode_within(reduced, max) {
                Ok(Some((mut decoded, _))) => {
                    decoded.swap_dependencies(&from);
                    delta = decoded.encode().into();
                }
                Ok(None) => return self.fail(link, ErrorCode::FrameTooLarge, max as u64),
                Err(error) => return self.bad_delta(link, channel, &error),
            }
        }
        // The rate limits count the delta as it is stored.
        let (bytes, plain) = (delta.len(), Arc::clone(&delta));
        let message = Message::Delta { channel, delta };
        if self.within_rate(link, Some(&message), bytes) && bytes > 0 {
            self.delta_arrived(link, channel, plain, Arrival::Packed);
        }
    }

    /// Completes an authorized `Open` message. Returns the base that it sets, or `Err` if its version is unknown.
    pub(super) fn unpack_open(
        &mut self,
        link: LinkId,
        name: &DocumentName,
        open: &mut ParkedOpen,
    ) -> Result<Option<Base>, ()> {
        let is_relay = RELAY && self.cx.config.role() == Role::Relay;
        let packs = self.cx.links.get(&link).is_some_and(|it| it.packs());
        let key = self.cx.documents.key(name);
        let document = key.and_then(|key| self.cx.documents.get_mut(key));
        let Some((packed, cells)) = open.packed.take().map(|it| *it) else {
            let sets_base = !is_relay && packs && open.version.len() > PLAIN_ENTRIES_MAX;
            let document = document.filter(|_| sets_base);
            return Ok(document.map(|it| Base::new(&open.version, &mut it.base)));
        };
        let base = document.and_then(|document| {
            let state = document.peers.get(&link).and_then(|it| it.packing.as_ref());
            let known = state.into_iter().flat_map(|it| [&it.base, &it.sketched]);
            let known = known.flatten().find(|it| it.digest == packed.base).cloned();
            if known.is_some() || !is_relay {
                return known;
            }
            let solved = solve(cells, document.declared())?;
            (solved.digest() == packed.base).then(|| Base::new(&solved, &mut document.base))
        });
        if let Some(base) = base {
            open.version = packed.patch.apply(&base.version());
            if open.version.len() <= VERSION_ENTRIES_MAX {
                return Ok(Some(base));
            }
            self.fail(link, ErrorCode::BadFrame, 0);
        } else if is_relay {
            let frame = Packed::Restate(open.channel).encode();
            self.cx.outputs.send_frame(link, key, frame);
            access::forget_unless_open(&mut self.cx, link, name);
        }
        Err(())
    }
}
