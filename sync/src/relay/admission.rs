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
use crate::base::time::Time;
use crate::node::ingest::Arrival;
use crate::node::Node;
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::protocol::output::Output;

/// Tombstones take space, so pure deletions may exceed a limit: by an eighth of the document's size,
/// and at least by this many bytes.
const OVERDRAFT_BYTES_MIN: u64 = 64 << 10;

/// The storage that one document uses.
#[derive(Debug, Default)]
pub(crate) struct Size {
    bytes: u64,
    /// Bytes of deletions accepted beyond a limit since a write last fitted.
    overdraft: u64,
    /// Whether nothing was stored since [`Node::take_compactable`] returned the document.
    compacted: bool,
}

/// A delta that waits for [`Node::measured`].
#[derive(Debug)]
struct HeldDelta {
    link: LinkId,
    key: DocumentKey,
    delta: Arc<[u8]>,
    /// Links whose deltas were dropped meanwhile and must be requested again.
    waiting: Vec<LinkId>,
}

#[derive(Debug, Default)]
pub(crate) struct Admission {
    usage: Option<Usage>,
    held: BTreeMap<DocumentName, HeldDelta>,
    held_bytes: usize,
}

impl Node {
    /// Limits what clients may store on this relay. Without this call there is no limit. The shell
    /// must report stored sizes with [`Node::set_size`] and answer [`Event::Measure`]. O(documents).
    pub fn set_capacity(&mut self, capacity: Capacity) {
        let mut usage = Usage::new(capacity);
        for document in self.documents.all() {
            usage.resize(&document.name, 0, document.size.bytes);
        }
        self.admission.usage = Some(usage);
    }

    /// The limits given to [`Node::set_capacity`].
    pub fn capacity(&self) -> Option<&Capacity> {
        Some(&self.admission.usage.as_ref()?.capacity)
    }

    /// A document's stored size on a relay: the last [`Node::set_size`] plus the deltas stored since.
    pub fn size(&self, document: &DocumentName) -> u64 {
        self.documents
            .by_name(document)
            .map_or(0, |it| it.size.bytes)
    }

    /// Corrects a document's stored size, at start-up and after compaction.
    pub fn set_size(&mut self, document: &DocumentName, bytes: u64) {
        if let Some(key) = self.documents.key(document) {
            self.resize(key, |_| bytes);
        }
    }

    /// Checks a write that the relay makes itself, before [`Input::Local`](crate::Input::Local).
    /// `growth` is the delta's length, or its measured effect on the compacted document.
    ///
    /// # Errors
    /// The limit that the write would exceed.
    pub fn admit(
        &mut self,
        document: &DocumentName,
        delta: &Delta,
        growth: u64,
    ) -> Result<(), ProtocolError> {
        let Some(usage) = &self.admission.usage else {
            return Ok(());
        };
        let mut absent = Size::default();
        let known = self
            .documents
            .key(document)
            .and_then(|key| self.documents.get_mut(key));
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

    /// The documents to compact before a write of `growth` bytes to `document` is measured: those that
    /// count towards an exceeded limit and have changed since this method last returned them.
    pub fn take_compactable(&mut self, document: &DocumentName, growth: u64) -> Vec<DocumentName> {
        let size = self.size(document);
        let exceeded = self
            .admission
            .usage
            .iter()
            .flat_map(|it| it.exceeded(document, size, growth));
        let widest = exceeded.filter_map(|gauge| gauge.prefix).min();
        let keys: Vec<DocumentKey> = match widest {
            Some(prefix) => self.documents.with_prefix(prefix).collect(),
            None => self.documents.key(document).into_iter().collect(),
        };
        let take = |key| {
            let document = self.documents.get_mut(key).filter(|it| it.size.bytes > 0)?;
            (!std::mem::replace(&mut document.size.compacted, true)).then(|| document.name.clone())
        };
        keys.into_iter().filter_map(take).collect()
    }

    /// Answers [`Event::Measure`]: merging the delta would grow the compacted document by `growth`
    /// bytes. A shell that cannot tell passes the delta's length.
    pub fn measured(
        &mut self,
        now: Time,
        document: &DocumentName,
        growth: u64,
    ) -> impl Iterator<Item = Output> + '_ {
        self.start_call(now);
        if let Some(HeldDelta {
            link,
            key,
            delta,
            waiting,
        }) = self.admission.held.remove(document)
        {
            self.admission.held_bytes -= delta.len();
            if let Some(channel) = self.peer_mut(link, key).and_then(|it| it.their_channel) {
                // Every check runs again: access and versions may have changed meanwhile.
                self.delta_arrived(link, channel, delta, Arrival::Measured { growth });
            }
            if let Some(key) = self.documents.key(document) {
                for link in waiting {
                    if self.peer_mut(link, key).is_some() {
                        self.send_gap(link, key);
                    }
                }
            }
        }
        self.outbox.drain()
    }

    /// How many documents have reached 75 % of the replica limit, and of the size limit. O(documents).
    pub fn documents_near_limits(&self) -> (usize, usize) {
        let replicas_max = self.config.limits.replicas as u64;
        let bytes_max = self.capacity().map_or(u64::MAX, Capacity::document_bytes);
        self.documents.all().fold((0, 0), |(replicas, size), it| {
            (
                replicas + usize::from(is_near_limit(it.version.len() as u64, replicas_max)),
                size + usize::from(is_near_limit(it.size.bytes, bytes_max)),
            )
        })
    }

    pub(crate) fn resize(&mut self, key: DocumentKey, bytes: impl FnOnce(u64) -> u64) {
        let Some(document) = self.documents.get_mut(key).filter(|_| RELAY) else {
            return;
        };
        let before = document.size.bytes;
        document.size.bytes = bytes(before);
        if let Some(usage) = &mut self.admission.usage {
            usage.resize(&document.name, before, document.size.bytes);
        }
    }

    /// Counts a stored delta, and warns its sender if a limit is near.
    pub(crate) fn count_stored(&mut self, key: DocumentKey, bytes: usize, origin: Option<LinkId>) {
        if self.config.role() != Role::Relay {
            return;
        }
        self.resize(key, |size| size + bytes as u64);
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        document.size.compacted = false;
        let (Some(link), Some(usage)) = (origin, &self.admission.usage) else {
            return;
        };
        let session = self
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
                self.outbox.send_frame(link, Some(key), warning.encode());
            }
        }
    }

    /// If a delta of this document is being measured, arranges to ask `link` again afterwards.
    pub(crate) fn wait_for_measurement(&mut self, link: LinkId, key: DocumentKey) -> bool {
        let document = self.documents.get(key).filter(|_| RELAY);
        let Some(held) = document.and_then(|it| self.admission.held.get_mut(&it.name)) else {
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
        link: LinkId,
        key: DocumentKey,
        (delta, bytes): (&Delta, &Arc<[u8]>),
        came: Arrival,
    ) -> bool {
        let document = self
            .documents
            .get(key)
            .filter(|_| RELAY && !self.mesh.contains(&link));
        let Some(name) = document.map(|it| it.name.clone()) else {
            return true;
        };
        let measured = match came {
            Arrival::Measured { growth } => Some(growth),
            Arrival::Whole | Arrival::InParts => None,
        };
        let Err(error) = self.admit(&name, delta, measured.unwrap_or(bytes.len() as u64)) else {
            return true;
        };
        let is_overloaded = self.admission.held_bytes > self.config.limits.assembly_bytes;
        if measured.is_some() || error.code == ErrorCode::QUOTA_DOCUMENTS || is_overloaded {
            self.reject_for_now(link, key, error.code, error.value);
        } else if !self.wait_for_measurement(link, key) {
            self.admission.held_bytes += bytes.len();
            let held = HeldDelta {
                link,
                key,
                delta: Arc::clone(bytes),
                waiting: Vec::new(),
            };
            self.admission.held.insert(name.clone(), held);
            self.events.push(Event::Measure {
                document: name,
                delta: Arc::clone(bytes),
            });
        }
        false
    }

    /// Sends an error that the client may retry by repeating its Open. Older clients ignore unknown
    /// codes, so they get `LIMIT_DELTA`, which they treat as a refusal.
    pub(crate) fn reject_for_now(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        code: ErrorCode,
        limit: u64,
    ) {
        let now = self.now;
        if let Some(peer) = self.peer_mut(link, key) {
            peer.owes_gap = true;
            // Deltas in flight depend on the refused one. Reporting that gap would only fetch it again.
            peer.gap = Some(now);
        }
        let code = if self.knows_control(link) {
            code
        } else {
            ErrorCode::LimitDelta
        };
        self.reject(link, key, code, limit);
    }
}
