//! Enforcement of a relay's [`Capacity`].
//!
//! A document's size is the number of bytes stored for it. A delta that fits at its full length is accepted at
//! once. Otherwise its real effect is unknown, because it may delete content or repeat what is stored, and the log
//! may hold deleted content. The node then holds the delta while the I/O layer compacts the log and test-merges
//! it. Deltas from other relays count but are never refused: they have been acknowledged already.
//!
//! The limit on the decoded size works in the same way. It uses an upper estimate, which only a measurement can lower.

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, VersionVector};

use crate::base::capacity::{Capacity, Gauge, Usage, is_near_limit};
use crate::base::config::{RELAY, Role};
use crate::base::deletion;
use crate::base::error::{ErrorCode, ProtocolError, Reporter};
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::memory::{Growth, User, counted_bytes};
use crate::protocol::control::Control;
use crate::protocol::input::LinkKind;
use crate::relay::index_budget::{self, IndexBudget};
use crate::state::context::Context;
use crate::state::document::Size;

/// Tombstones take space, so pure deletions may exceed a limit: by an eighth of the document's size,
/// and at least by this many bytes.
const OVERDRAFT_BYTES_MIN: u64 = 64 << 10;

/// A delta that is held back until the I/O layer reports its effect on the document's size through `Node::measured`.
#[derive(Debug)]
pub(crate) struct HeldDelta {
    pub(crate) link: LinkId,
    pub(crate) key: DocumentKey,
    pub(crate) delta: Arc<[u8]>,
    /// The links that sent further deltas for the document while this one was held back. Those deltas were dropped, and
    /// must be requested again.
    pub(crate) waiting: Vec<LinkId>,
    growth: Growth,
    user: User,
}

#[derive(Debug, Default)]
pub(crate) struct Admission {
    usage: Option<Usage>,
    held: BTreeMap<DocumentName, HeldDelta>,
    held_bytes: usize,
    held_by_user: BTreeMap<User, u64>,
    index: Option<IndexBudget>,
}

/// How a delta arrived.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Arrival {
    /// The delta arrived in one message.
    Whole,
    /// The delta was reassembled from parts, which other messages may have overtaken.
    InParts,
    /// The delta arrived in one packed message, which does not affect header compression.
    Packed,
    /// The delta arrived sealed, and this client has decrypted it.
    Sealed,
    /// The delta arrived earlier, and was held back until the I/O layer had found all of its anchors.
    Checked,
    /// The delta arrived earlier, and was held back until the I/O layer had measured how much it grows the document.
    Measured(Growth),
}

impl Admission {
    pub(crate) fn set_attachment_bytes(&mut self, cx: &Context, name: &DocumentName, bytes: u64) {
        if let Some(usage) = &mut self.usage {
            usage.attach(name, cx.charge(name).counted, bytes);
        }
    }

    /// The error code and the limit of a quota that would be exceeded if the document grew by `growth` bytes.
    pub(crate) fn exceeded_quota(
        &self,
        cx: &Context,
        name: &DocumentName,
        growth: u64,
    ) -> Option<(ErrorCode, u64)> {
        let mut exceeded = self.usage.as_ref()?.exceeded(name, cx.charge(name), growth);
        exceeded
            .find(|it| it.prefix.is_some())
            .map(|it| (it.code, it.limit))
    }

    /// Takes the delta that was held back while the I/O layer measured its size.
    pub(crate) fn release(&mut self, document: &DocumentName) -> Option<HeldDelta> {
        let held = self.held.remove(document)?;
        self.held_bytes -= held.delta.len();
        let left = self.held_by_user.remove(&held.user).unwrap_or(0) - held.delta.len() as u64;
        if left > 0 {
            self.held_by_user.insert(held.user.clone(), left);
        }
        Some(held)
    }

    pub(crate) fn held_peer(&self, document: &DocumentName) -> Option<(LinkId, DocumentKey)> {
        self.held.get(document).map(|it| (it.link, it.key))
    }

    pub(crate) fn held_growth(&self, document: &DocumentName) -> Option<Growth> {
        Some(self.held.get(document)?.growth)
    }

    pub(crate) fn held_bytes_of(&self, user: &User) -> u64 {
        self.held_by_user.get(user).copied().unwrap_or(0)
    }

    pub(crate) fn set_index_limit(&mut self, bytes: u64) {
        self.index = Some(IndexBudget::new(bytes));
    }

    pub(crate) fn index(&mut self) -> Option<&mut IndexBudget> {
        self.index.as_mut()
    }

    /// The error code and the value of the first limit that would be exceeded if the document grew by `growth`.
    pub(crate) fn exceeded(
        &self,
        cx: &Context,
        name: &DocumentName,
        growth: Growth,
    ) -> Option<(ErrorCode, u64)> {
        let size = cx.documents.by_name(name).map(|it| &it.size);
        if let Some(gauge) = self
            .usage
            .as_ref()?
            .exceeded(name, cx.charge(name), growth.bytes)
            .next()
        {
            return Some((gauge.code, gauge.limit));
        }
        let max = cx.memory()?.decoded_bytes;
        let decoded = size.map_or(0, Size::decoded_bytes);
        let is_over =
            growth.decoded_bytes > 0 && decoded.saturating_add(growth.decoded_bytes) > max;
        is_over.then_some((ErrorCode::LIMIT_DOCUMENT_SIZE, max))
    }

    /// Like [`Self::admit`], but also checks the memory limit of the document index. Charges the user for an
    /// admitted write.
    pub(crate) fn admit_write(
        &mut self,
        cx: &mut Context,
        document: &DocumentName,
        delta: &Delta,
        growth: Growth,
        user: &User,
    ) -> Result<(), ProtocolError> {
        let entries = index_budget::growth(cx, cx.documents.by_name(document), delta.to());
        if self
            .index()
            .is_some_and(|it| !it.has_room(cx, user, entries))
        {
            return Err(ProtocolError {
                code: ErrorCode::QUOTA_DOCUMENTS,
                value: self.index.as_ref().map_or(0, IndexBudget::documents),
                reporter: Reporter::Here,
            });
        }
        self.admit(cx, document, delta, growth)?;
        if let Some(index) = self.index() {
            index.charge(user, entries);
        }
        Ok(())
    }

    /// Counts the decoded size and the new replica IDs of a delta that is about to be accepted.
    pub(crate) fn count_decoded(
        &mut self,
        cx: &mut Context,
        key: DocumentKey,
        to: &VersionVector,
        bytes: u64,
    ) {
        let Some(index) = self.index.as_mut().filter(|_| RELAY) else {
            return;
        };
        let is_new = cx
            .documents
            .get(key)
            .is_some_and(|it| it.version.is_empty());
        index.grow(index_budget::growth(cx, cx.documents.get(key), to), is_new);
        if let Some(document) = cx.documents.get_mut(key) {
            let decoded = &mut document.size.decoded;
            if document.version.is_empty() {
                decoded.measured = Some((0, decoded.counter));
            }
            decoded.counter += bytes;
        }
    }

    pub(crate) fn set_capacity(&mut self, cx: &Context, capacity: Capacity) {
        let mut usage = Usage::new(capacity, cx.is_shared());
        if let Some(earlier) = &self.usage {
            usage.inherit_attachments(earlier);
        }
        for document in cx.documents.all() {
            usage.resize(&document.name, 0, document.size.charge().counted);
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
        growth: Growth,
    ) -> Result<(), ProtocolError> {
        let exceeded = self.exceeded(cx, document, growth);
        let decoded_max = cx.memory().map_or(u64::MAX, |it| it.decoded_bytes);
        let mut absent = Size::default();
        let known = cx
            .documents
            .key(document)
            .and_then(|key| cx.documents.get_mut(key));
        let before = known.as_ref().filter(|_| exceeded.is_some());
        let before = before.map(|it| it.version.clone());
        let size = known.map_or(&mut absent, |it| &mut it.size);
        let Some((code, value)) = exceeded else {
            if growth.bytes > 0 {
                (size.overdraft, size.decoded.overdraft) = (0, 0);
            }
            return Ok(());
        };
        let overdraft = size.overdraft.saturating_add(growth.bytes);
        let decoded_overdraft = size.decoded.overdraft.saturating_add(growth.decoded_bytes);
        let mut after = before.unwrap_or_default();
        let reseals = deletion::reseals(&delta.to().difference(&after).collect());
        after.merge(delta.to());
        let revives = size.is_discarded && !deletion::is_discarded(&after);
        // Of a sealed delta, the relay can tell only whether it deletes or reseals the whole document.
        let may_overdraw = if cx.keyring.is_encrypted(document.as_str()) {
            reseals || deletion::is_deleted(&after)
        } else {
            !delta.adds_content()
        };
        if size.bytes > 0
            && !revives
            && overdraft <= OVERDRAFT_BYTES_MIN.max(size.bytes / 8)
            && decoded_overdraft <= decoded_max.max(size.known_decoded_bytes().unwrap_or(0)) / 8
            && may_overdraw
        {
            (size.overdraft, size.decoded.overdraft) = (overdraft, decoded_overdraft);
            return Ok(());
        }
        Err(ProtocolError {
            code,
            value,
            reporter: Reporter::Here,
        })
    }

    pub(crate) fn take_compactable(
        &self,
        cx: &mut Context,
        document: &DocumentName,
        growth: u64,
    ) -> Vec<DocumentName> {
        let size = cx.charge(document);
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
        let decoded_max = cx.memory().map_or(u64::MAX, |it| it.decoded_bytes);
        cx.documents.all().fold((0, 0), |(replicas, size), it| {
            let decoded = it.size.known_decoded_bytes().unwrap_or(0);
            (
                replicas + usize::from(is_near_limit(it.version.len() as u64, replicas_max)),
                size + usize::from(
                    is_near_limit(it.size.bytes, bytes_max) || is_near_limit(decoded, decoded_max),
                ),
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
        let before = document.size.charge();
        document.size.bytes = bytes(before.stored);
        if let Some(usage) = &mut self.usage {
            let after = document.size.charge().counted;
            usage.resize(&document.name, before.counted, after);
        }
    }

    /// Takes a document that has become discarded out of its quotas, with its attachments, or counts a revived one again. O(replicas).
    pub(crate) fn recount(&mut self, cx: &mut Context, key: DocumentKey) {
        let document = cx.documents.get_mut(key);
        let Some(document) = document.filter(|_| cx.config.role() == Role::Relay) else {
            return;
        };
        let (name, size) = (&document.name, &mut document.size);
        let (before, is_discarded) = (size.charge(), deletion::is_discarded(&document.version));
        size.is_encrypted = cx.keyring.is_encrypted(name.as_str());
        let has_changed = std::mem::replace(&mut size.is_discarded, is_discarded) != is_discarded;
        if let Some(usage) = self.usage.as_mut().filter(|_| has_changed) {
            usage.resize(name, before.counted, size.charge().counted);
            if is_discarded {
                usage.attach(name, 0, 0);
            }
        }
    }

    /// Counts a stored delta, and warns its sender if a limit is near.
    pub(crate) fn count_stored(
        &mut self,
        cx: &mut Context,
        key: DocumentKey,
        delta: &[u8],
        origin: Option<LinkId>,
    ) {
        if cx.config.role() != Role::Relay {
            return;
        }
        self.resize(cx, key, |size| size + counted_bytes(delta));
        let memory = cx.memory();
        let Some(document) = cx.documents.get_mut(key) else {
            return;
        };
        document.size.compacted = false;
        let (Some(link), Some(usage)) = (origin, &self.usage) else {
            return;
        };
        let session = cx.links.get(&link).filter(|it| it.kind == LinkKind::Down);
        let Some(peer) = session.and_then(|_| document.peers.get_mut(&link)) else {
            return;
        };
        let warned = std::mem::take(&mut peer.warned);
        let decoded = document.size.known_decoded_bytes().zip(memory);
        let decoded = decoded.map(|(used, limits)| Gauge {
            code: ErrorCode::LIMIT_DOCUMENT_SIZE,
            used,
            limit: limits.decoded_bytes,
            prefix: None,
        });
        let gauges = usage
            .gauges(&document.name, document.size.bytes)
            .chain(decoded);
        for gauge in gauges.filter(|it| is_near_limit(it.used, it.limit)) {
            let bit = 1 << (gauge.code.to_u16() - ErrorCode::LIMIT_DOCUMENT_SIZE.to_u16());
            let is_new = (warned | peer.warned) & bit == 0;
            peer.warned |= bit;
            if let Some(about) = peer.their_channel.filter(|_| is_new) {
                let warning = Control::Warning {
                    about,
                    code: gauge.code,
                    used: gauge.used,
                    limit: gauge.limit,
                };
                cx.outputs.send_frame(link, Some(key), warning.encode());
            }
        }
    }

    /// If the I/O layer is still computing how much an earlier delta grows this document, notes that `link` must be
    /// asked for its delta again afterwards.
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

    /// Whether the I/O layer should compute the document's actual decoded size before a delta is accepted, even though
    /// the delta fits. This keeps a warning about the decoded size limit from being based on an outdated estimate.
    pub(crate) fn wants_measurement(
        &self,
        cx: &Context,
        name: &DocumentName,
        growth: Growth,
    ) -> bool {
        let document = cx.memory().zip(cx.documents.by_name(name));
        document.is_some_and(|(limits, it)| {
            it.size
                .needs_measurement(growth.decoded_bytes, limits.decoded_bytes)
        }) && !self.held.contains_key(name)
            && self.can_hold(cx)
    }

    pub(crate) fn can_hold(&self, cx: &Context) -> bool {
        self.held_bytes <= cx.config.limits.assembly_bytes
    }

    /// Holds back a delta until the I/O layer has merged it into a copy of the document.
    pub(crate) fn hold(
        &mut self,
        cx: &Context,
        (link, key): (LinkId, DocumentKey),
        document: DocumentName,
        (delta, growth): (&Arc<[u8]>, Growth),
    ) {
        let user = cx.user(link).flatten();
        self.held_bytes += delta.len();
        *self.held_by_user.entry(user.clone()).or_default() += delta.len() as u64;
        let held = HeldDelta {
            link,
            key,
            delta: Arc::clone(delta),
            waiting: Vec::new(),
            growth,
            user,
        };
        self.held.insert(document, held);
    }

    /// The longest delta that is accepted on a link. A client may upload a whole document at once, up to the document
    /// size limit or the document's stored size, whichever is larger. The relay's limit on the decoded size caps this.
    pub(crate) fn incoming_bytes_max(
        &self,
        cx: &Context,
        link: LinkId,
        name: &DocumentName,
    ) -> u64 {
        let limits = &cx.config.limits;
        match cx.links.get(&link) {
            Some(session) if !RELAY || session.kind != LinkKind::Down => {
                limits.large_delta_bytes() as u64
            }
            _ => {
                let document = self
                    .capacity()
                    .map_or(0, |it| it.document_bytes().max(cx.size(name)));
                let decoded_max = cx.memory().map_or(u64::MAX, |it| it.decoded_bytes);
                document.max(limits.delta_bytes as u64).min(decoded_max)
            }
        }
    }
}
