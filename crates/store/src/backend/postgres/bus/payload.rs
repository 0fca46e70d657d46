//! Coalesces broadcasts, and encodes them as notification payloads.
//!
//! ```text
//! payload = base64(1 ‖ sender (8) ‖ entries)
//! entry   = 0 ‖ str document ‖ varint head
//!         | 1 ‖ str document ‖ peer (8) ‖ varint count ‖ (0 | 1 ‖ bytes state)
//!         | 2 ‖ str document                     joined
//!         | 3 ‖ bytes notice
//!         | 4                                    the sender has dropped broadcasts
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use driftwood_crdt::codec::{Reader, Writer};
use driftwood_sync::shared::Broadcast;
use driftwood_sync::{DocumentName, NodeId};

use super::BusEvent;

const VERSION: u8 = 1;
const CHANGED: u8 = 0;
const PRESENCE: u8 = 1;
const JOINED: u8 = 2;
const NOTICE: u8 = 3;
const DROPPED: u8 = 4;

/// The maximum payload size before base64 encoding. PostgreSQL requires a `NOTIFY` payload to be shorter than 8,000 characters.
const PAYLOAD_BYTES_MAX: usize = 5_990;

/// The maximum number of broadcasts queued while the bus is slow or down.
const WAITING_MAX: usize = 1 << 14;

/// The queue of unsent broadcasts. A new broadcast replaces a queued one of the same kind for the same document and peer.
#[derive(Default)]
pub(super) struct Outgoing {
    latest: BTreeMap<(u8, DocumentName, NodeId), Broadcast>,
    notices: Vec<Arc<[u8]>>,
    has_dropped: bool,
}

impl Outgoing {
    pub(super) fn len(&self) -> usize {
        self.latest.len() + self.notices.len()
    }

    pub(super) fn push(&mut self, mut message: Broadcast) {
        if self.len() >= WAITING_MAX {
            self.has_dropped = true;
            self.latest.clear();
            self.notices.truncate(WAITING_MAX / 2);
        }
        let key = match &message {
            Broadcast::Changed { document, .. } => (CHANGED, document.clone(), NodeId(0)),
            Broadcast::Presence { document, peer, .. } => (PRESENCE, document.clone(), *peer),
            Broadcast::Joined { document } => (JOINED, document.clone(), NodeId(0)),
            Broadcast::Notice { payload } => return self.notices.push(Arc::clone(payload)),
        };
        if let (Broadcast::Changed { head, .. }, Some(Broadcast::Changed { head: earlier, .. })) =
            (&mut message, self.latest.get(&key))
        {
            *head = (*head).max(*earlier);
        }
        self.latest.insert(key, message);
    }

    /// Requeues the `Broadcast::Notice` messages of a batch that could not be sent. The batch's other broadcasts
    /// are only reported as dropped, because receivers can recover from losing them.
    pub(super) fn restore(&mut self, mut failed: Self) {
        failed.notices.append(&mut self.notices);
        self.notices = failed.notices;
        self.has_dropped |= failed.has_dropped || !failed.latest.is_empty();
    }

    /// Encodes the queued broadcasts as `NOTIFY` payloads. Always returns at least one, so that an empty batch
    /// serves as a heartbeat.
    pub(super) fn encode(&self, sender: NodeId) -> Vec<String> {
        let notices = self.notices.iter().cloned();
        let notices = notices.map(|payload| entry(&Broadcast::Notice { payload }));
        let dropped = self.has_dropped.then(|| vec![DROPPED]);
        let header = [&[VERSION][..], &sender.0.to_le_bytes()].concat();
        let (mut payloads, mut current) = (Vec::new(), header.clone());
        for entry in notices
            .chain(dropped)
            .chain(self.latest.values().map(entry))
        {
            if current.len() + entry.len() > PAYLOAD_BYTES_MAX {
                payloads.push(BASE64_STANDARD.encode(&current));
                current.truncate(header.len());
            }
            current.extend(entry);
        }
        payloads.push(BASE64_STANDARD.encode(current));
        payloads
    }
}

fn entry(message: &Broadcast) -> Vec<u8> {
    let mut out = Writer::new();
    match message {
        Broadcast::Changed { document, head } => {
            out.byte(CHANGED);
            out.str(document.as_str());
            out.varint(*head);
        }
        Broadcast::Presence {
            document,
            peer,
            count,
            state,
        } => {
            out.byte(PRESENCE);
            out.str(document.as_str());
            out.u64_le(peer.0);
            out.varint(*count);
            out.byte(state.is_some().into());
            if let Some(state) = state {
                out.bytes(state);
            }
        }
        Broadcast::Joined { document } => {
            out.byte(JOINED);
            out.str(document.as_str());
        }
        Broadcast::Notice { payload } => {
            out.byte(NOTICE);
            out.bytes(payload);
        }
    }
    out.into_vec()
}

/// Decodes a `NOTIFY` payload into its sender and events. Returns `None` if it is malformed or has another format version.
pub(super) fn decode(payload: &str) -> Option<(NodeId, Vec<BusEvent>)> {
    let bytes = BASE64_STANDARD.decode(payload).ok()?;
    let mut input = Reader::new(bytes.strip_prefix(&[VERSION])?);
    let (sender, mut events) = (NodeId(input.u64_le().ok()?), Vec::new());
    while input.remaining() > 0 {
        events.push(read_entry(&mut input)?);
    }
    Some((sender, events))
}

fn read_entry(input: &mut Reader<'_>) -> Option<BusEvent> {
    let name = |input: &mut Reader<'_>| DocumentName::new(input.str().ok()?).ok();
    Some(BusEvent::Message(match input.byte().ok()? {
        CHANGED => Broadcast::Changed {
            document: name(input)?,
            head: input.varint().ok()?,
        },
        PRESENCE => Broadcast::Presence {
            document: name(input)?,
            peer: NodeId(input.u64_le().ok()?),
            count: input.varint().ok()?,
            state: match input.byte().ok()? {
                0 => None,
                _ => Some(input.bytes().ok()?.into()),
            },
        },
        JOINED => Broadcast::Joined {
            document: name(input)?,
        },
        NOTICE => Broadcast::Notice {
            payload: input.bytes().ok()?.into(),
        },
        DROPPED => return Some(BusEvent::Missed),
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use driftwood_sync::{Limits, NAME_BYTES_MAX, NOTICE_BYTES_MAX};

    use super::*;

    fn round_trip(outgoing: &Outgoing) -> Vec<BusEvent> {
        let payloads = outgoing.encode(NodeId(7));
        assert!(payloads.iter().all(|payload| payload.len() < 8_000));
        let decoded = payloads.iter().map(|it| decode(it).expect("a payload"));
        decoded.flat_map(|(_, events)| events).collect()
    }

    #[test]
    fn maximum_size_broadcasts_fit_in_notify_payloads() {
        let document = DocumentName::new(&"n".repeat(NAME_BYTES_MAX)).expect("a name");
        let presence = |peer, state| Broadcast::Presence {
            document: document.clone(),
            peer: NodeId(peer),
            count: u64::MAX,
            state,
        };
        let state: Arc<[u8]> = vec![1; Limits::default().presence_bytes].into();
        let messages = [
            Broadcast::Notice {
                payload: vec![2; NOTICE_BYTES_MAX].into(),
            },
            presence(1, Some(Arc::clone(&state))),
            presence(2, Some(state)),
            presence(3, None),
            Broadcast::Joined {
                document: document.clone(),
            },
        ];
        let mut outgoing = Outgoing::default();
        for message in &messages {
            outgoing.push(message.clone());
        }
        assert_eq!(round_trip(&outgoing), messages.map(BusEvent::Message));
    }

    #[test]
    fn coalesced_broadcasts_keep_the_highest_log_position_and_are_reported_as_missed_if_unsent() {
        let changed = |head| Broadcast::Changed {
            document: DocumentName::new("notes").expect("a name"),
            head,
        };
        let mut first = Outgoing::default();
        for head in [4, u64::MAX, 1] {
            first.push(changed(head));
        }
        assert_eq!(round_trip(&first), [BusEvent::Message(changed(u64::MAX))]);
        let mut next = Outgoing::default();
        next.restore(first);
        assert_eq!(round_trip(&next), [BusEvent::Missed]);
    }
}
