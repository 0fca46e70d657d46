//! Sends large version vectors between a client and its relay as patches.
//!
//! Each `Open` message of the relay sets the *base* of a document on a link: the one that it refers to if it is packed, and otherwise
//! its own version if that is large. A client's first `Open` carries a sketch of its version, which the relay then takes as the base.
//! A message with an unknown base has crossed an `Open` of the relay, which makes it unnecessary.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};

use crate::algo::version_patch::{Base, Patch};
use crate::algo::version_sketch::sketch;
use crate::base::config::{RELAY, Role};
use crate::base::ids::{DocumentKey, LinkId};
use crate::protocol::message::Message;
use crate::protocol::output::{Frame, Level};
use crate::protocol::packed::{Packed, PackedVersion};
use crate::state::context::Context;
use crate::state::peer::{PLAIN_ENTRIES_MAX, Peer};

/// The cells of a first sketch, which take 1.3 KB and yield about 60 entries. Each `Restate` message multiplies them by eight.
const FIRST_CELLS: usize = 96;

/// Sends this node's `Open` message.
pub(crate) fn send_open(cx: &mut Context, link: LinkId, key: DocumentKey) {
    let packs = cx.links.get(&link).is_some_and(|it| it.packs());
    let Some(document) = cx.documents.get_mut(key) else {
        return;
    };
    let (name, version, own) = (
        document.name.clone(),
        document.declared().clone(),
        document.own,
    );
    let is_large = packs && version.len() > PLAIN_ENTRIES_MAX;
    let (mut packed, mut cells) = (None, Vec::new());
    if let Some(peer) = document.peers.get_mut(&link) {
        peer.is_shut = false;
        if RELAY && cx.config.role() == Role::Relay {
            packed = peer.pack(&version);
            if packed.is_none() {
                peer.set_base(is_large.then(|| Base::new(&version, &mut document.base)));
            }
        } else if is_large {
            let packing = peer.packing.get_or_insert_default();
            let count = FIRST_CELLS << (3 * packing.restated.min(3));
            if packing.base.is_some() {
                packed = (packing.restated == 0)
                    .then(|| peer.pack(&version))
                    .flatten();
            } else if count < version.len() / 2 {
                let base = (packing.sketched)
                    .get_or_insert_with(|| Base::new(&version, &mut document.base));
                let sketched = base.version();
                cells = sketch(&sketched, count);
                packed = Some(PackedVersion {
                    base: base.digest,
                    patch: Patch::between(&sketched, &version),
                });
            }
        }
    }
    let (channel, document) = (key, name);
    let frame = match packed {
        Some(version) => Packed::Open {
            channel,
            document,
            own,
            version,
            cells,
        }
        .encode(),
        None => Message::Open {
            channel,
            document,
            version,
            own,
        }
        .encode(),
    };
    cx.outputs.send_frame(link, Some(key), frame);
}

pub(crate) fn ack(
    peer: &Peer,
    channel: DocumentKey,
    level: Level,
    version: VersionVector,
) -> Frame {
    match peer.pack(&version) {
        Some(version) => Packed::Ack(channel, level, version).encode(),
        None => Message::Ack {
            channel,
            level,
            version,
        }
        .encode(),
    }
}

/// A delta that is sent to one or more peers. It is encoded without its dependencies at most once.
pub(crate) struct Outgoing<'a> {
    bytes: &'a [u8],
    from: &'a VersionVector,
    /// The most bytes in one message.
    bytes_max: usize,
    reduced: Option<Arc<[u8]>>,
}

impl<'a> Outgoing<'a> {
    pub(crate) fn new(bytes: &'a [u8], from: &'a VersionVector, bytes_max: usize) -> Self {
        Self {
            bytes,
            from,
            bytes_max,
            reduced: None,
        }
    }

    /// Returns the packed message, unless packing does not help.
    #[inline]
    pub(crate) fn pack(&mut self, peer: &Peer, channel: DocumentKey) -> Option<Frame> {
        // A version entry takes at most 20 bytes in a delta.
        let is_small =
            || Delta::uncompressed_len(self.bytes) <= self.bytes_max + 20 * self.from.len();
        if self.from.len() <= PLAIN_ENTRIES_MAX || !is_small() {
            return None;
        }
        let version = peer.pack(self.from)?;
        if self.reduced.is_none() {
            let mut delta = Delta::decode(self.bytes).ok()?;
            delta.swap_dependencies(&VersionVector::new());
            self.reduced = Some(delta.encode().into());
        }
        let frame = Packed::Delta(channel, version, self.reduced.clone()?).encode();
        (frame.len() <= self.bytes_max).then_some(frame)
    }
}
