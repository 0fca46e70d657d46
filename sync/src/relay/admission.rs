//! Enforcement of a relay's [`Capacity`].
//!
//! A document's size is the number of bytes stored for it. A delta that fits at its full length is
//! accepted at once. Otherwise its real effect is unknown, because it may delete content or repeat
//! what is stored, and the log may hold deleted content. The node then holds the delta while the
//! shell compacts the log and test-merges it. Deltas from other relays count but are never refused:
//! they have been acknowledged already.

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::Delta;

use crate::base::capacity::{is_near_limit, Capacity, Usage};
use crate::base::config::{Role, RELAY};
use crate::base::error::{ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::state::context::Context;
use crate::state::document::Size;

/// Tombstones take space, so pure deletions may exceed a limit: by an eighth of the document's size,
/// and at least by this many bytes.
const OVERDRAFT_BYTES_MIN: u64 = 64 << 10;

/// A delta that waits for `Node::measured`.
#[derive(Debug)]
pub(crate) struct HeldDelta {
    pub(crate) link: LinkId,
    pub(crate) key: DocumentKey,
    pub(crate) delta: Arc<[u8]>,
    /// Links whose deltas were dropped meanwhile and must be requested again.
    pub(crate) waiting: Vec<LinkId>,
}

#[derive(Debug, Default)]
pub(crate) struct Admission {
    usage: Option<Usage>,
    held: BTreeMap<DocumentName, HeldDelta>,
    held_bytes: usize,
}

/// How a delta arrived.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Arrival {
    /// In one message.
    Whole,
    /// Reassembled from parts, which other messages may have overtaken.
    InParts,
    /// From a sibling tab, outside the link's message order.
    Early,
    /// Earlier, and was held until the shell had measured how many bytes it adds.
    Measured { growth: u64 },
}

impl Admission {
    pub(crate) fn set_attachment_bytes(&mut self, cx: &Context, name: &DocumentName, bytes: u64) {
        if let Some(usage) = &mut self.usage {
            usage.attach(name, cx.size(name), bytes);
        }
    }

    /// The code and limit of a quota that `growth` more bytes would exceed.
    pub(crate) fn exceeded_quota(
        &self,
        cx: &Context,
        name: &DocumentName,
        growth: u64,
    ) -> Option<(ErrorCode, u64)> {
        let mut exceeded = self.usage.as_ref()?.exceeded(name, cx.size(name), growth);
        exceeded
            .find(|it| it.prefix.is_some())
            .map(|it| (it.code, it.limit))
    }

    /// Takes the delta that was held for measurement.
    pub(crate) fn release(&mut self, document: &DocumentName) -> Option<HeldDelta> {
        let held = self.held.remove(document)?;
        self.held_bytes -= held.delta.len();
        Some(held)
    }

    pub(crate) fn set_capacity(&mut self, cx: &Context, capacity: Capacity) {
        let mut usage = Usage::new(capacity, cx.is_shared());
        if let Some(earlier) = &self.usage {
            usage.inherit_attachments(earlier);
        }
        for document in cx.documents.all() {
            usage.resize(&document.name, 0, document.size.bytes);
        }
        self.usage = Some(usage);
    }

    pub(crate) fn usage_mut(&mut self) -> Option<&mut Usage> {
        self.usage.as_mut()
    }

    pub(crate) fn capacity(&self) -> Option<&Capacity> {
        Some(&self.usage.as_ref()?.capacity)
    }

    pub(crate) fn admit(
        &self,
        cx: &mut Context,
        document: &DocumentName,
        delta: &Delta,
        growth: u64,
    ) -> Result<(), ProtocolError> {
        let Some(usage) = &self.usage else {
            return Ok(());
        };
        let mut absent = Size::default();
        let known = cx
            .documents
            .key(document)
            .and_then(|key| cx.documents.get_mut(key));
        let size = known.map_or(&mut absent, |it| &mut it.size);
        let Some(gauge) = usage.exceeded(document, size.bytes, growth).next() else {
            if growth > 0 {
                size.overdraft = 0;
            }
            return Ok(());
        };
        let overdraft = size.overdraft.saturating_add(growth);
        if size.bytes > 0
            && overdraft <= OVERDRAFT_BYTES_MIN.max(size.bytes / 8)
            && !delta.adds_content()
        {
            size.overdraft = overdraft;
            return Ok(());
        }
        Err(ProtocolError {
            code: gauge.code,
            value: gauge.limit,
            reporter: Reporter::Here,
        })
    }

    pub(crate) fn take_compactable(
        &self,
        cx: &mut Context,
        document: &DocumentName,
        growth: u64,
    ) -> Vec<DocumentName> {
        let size = cx.size(document);
        let exceeded = self
            .usage
            .iter()
            .flat_map(|it| it.exceeded(document, size, growth));
        let widest = exceeded.filter_map(|gauge| gauge.prefix).min();
        let keys: Vec<DocumentKey> = match widest {
            Some(prefix) => cx.documents.with_prefix(prefix).collect(),
            None => cx.documents.key(document).into_iter().collect(),
        };
        let take = |key| {
            let document = cx.documents.get_mut(key).filter(|it| it.size.bytes > 0)?;
            (!std::mem::replace(&mut document.size.compacted, true)).then(|| document.name.clone())
        };
        keys.into_iter().filter_map(take).collect()
    }

    pub(crate) fn documents_near_limits(&self, cx: &Context) -> (usize, usize) {
        let replicas_max = cx.config.limits.replicas as u64;
        let bytes_max = self.capacity().map_or(u64::MAX, Capacity::document_bytes);
        cx.documents.all().fold((0, 0), |(replicas, size), it| {
            (
                replicas + usize::from(is_near_limit(it.version.len() as u64, replicas_max)),
                size + usize::from(is_near_limit(it.size.bytes, bytes_max)),
            )
        })
    }

    pub(crate) fn resize(
        &mut self,
        cx: &mut Context,
        key: DocumentKey,
        bytes: impl FnOnce(u64) -> u64,
    ) {
        let Some(document) = cx.documents.get_mut(key).filter(|_| RELAY) else {
            return;
        };
        let before = document.size.bytes;
        document.size.bytes = bytes(before);
        if let Some(usage) = &mut self.usage {
            usage.resize(&document.name, before, document.size.bytes);
        }
    }

    /// Counts a stored delta, and warns its sender if a limit is near.
    pub(crate) fn count_stored(
        &mut self,
        cx: &mut Context,
        key: DocumentKey,
        bytes: usize,
        origin: Option<LinkId>,
    ) {
        if cx.config.role() != Role::Relay {
            return;
        }
        self.resize(cx, key, |size| size + bytes as u64);
        let Some(document) = cx.documents.get_mut(key) else {
            return;
        };
        document.size.compacted = false;
        let (Some(link), Some(usage)) = (origin, &self.usage) else {
            return;
        };
        let session = cx
            .links
            .get(&link)
            .filter(|it| it.kind == LinkKind::Down && it.knows_control());
        let Some(peer) = session.and_then(|_| document.peers.get_mut(&link)) else {
            return;
        };
        let warned = std::mem::take(&mut peer.warned);
        let gauges = usage.gauges(&document.name, document.size.bytes);
        for gauge in gauges.filter(|it| is_near_limit(it.used, it.limit)) {
            let bit = 1 << (gauge.code.to_u16() - ErrorCode::LIMIT_DOCUMENT_SIZE.to_u16());
            peer.warned |= bit;
            if let Some(about) = peer.their_channel.filter(|_| warned & bit == 0) {
                let warning = Control::Warning {
                    about,
                    code: gauge.code,
                    used: gauge.used,
                    limit: gauge.limit,
                };
                cx.outbox.send_frame(link, Some(key), warning.encode());
            }
        }
    }

    /// If a delta of this document is being measured, arranges to ask `link` again afterwards.
    pub(crate) fn wait_for_measurement(
        &mut self,
        cx: &Context,
        link: LinkId,
        key: DocumentKey,
    ) -> bool {
        let document = cx.documents.get(key).filter(|_| RELAY);
        let Some(held) = document.and_then(|it| self.held.get_mut(&it.name)) else {
            return false;
        };
        if !held.waiting.contains(&link) {
            held.waiting.push(link);
        }
        true
    }

    /// Whether a peer's delta may be stored now. If not, it has been refused, held or postponed.
    pub(crate) fn has_room(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        key: DocumentKey,
        (delta, bytes): (&Delta, &Arc<[u8]>),
        came: Arrival,
    ) -> bool {
        let document = cx
            .documents
            .get(key)
            .filter(|_| RELAY && !cx.mesh.contains(&link));
        let Some(name) = document.map(|it| it.name.clone()) else {
            return true;
        };
        let measured = match came {
            Arrival::Measured { growth } => Some(growth),
            Arrival::Whole | Arrival::InParts | Arrival::Early => None,
        };
        let Err(error) = self.admit(cx, &name, delta, measured.unwrap_or(bytes.len() as u64))
        else {
            return true;
        };
        let is_overloaded = self.held_bytes > cx.config.limits.assembly_bytes;
        if measured.is_some() || error.code == ErrorCode::QUOTA_DOCUMENTS || is_overloaded {
            cx.reject_for_now(link, key, error.code, error.value);
        } else if !self.wait_for_measurement(cx, link, key) {
            self.held_bytes += bytes.len();
            let held = HeldDelta {
                link,
                key,
                delta: Arc::clone(bytes),
                waiting: Vec::new(),
            };
            self.held.insert(name.clone(), held);
            cx.events.push(Event::Measure {
                document: name,
                delta: Arc::clone(bytes),
            });
        }
        false
    }

    /// The longest delta that is accepted on a link. A client may always upload a whole document that is
    /// within the size limit or no larger than the stored one.
    pub(crate) fn incoming_bytes_max(
        &self,
        cx: &Context,
        link: LinkId,
        name: &DocumentName,
    ) -> u64 {
        let limits = &cx.config.limits;
        match cx.links.get(&link) {
            Some(session) if !RELAY || session.kind != LinkKind::Down => {
                session.delta_bytes(limits) as u64
            }
            _ => {
                let document = self
                    .capacity()
                    .map_or(0, |it| it.document_bytes().max(cx.size(name)));
                document.max(limits.delta_bytes as u64)
            }
        }
    }
}
