//! Driftwood's protocol, using the message types of `driftwood-sync`.

use super::{Dialect, Heard, Saved};
use anyhow::{Context, Result, bail};
use bytes::{Buf as _, Bytes};
use driftwood_crdt::codec::{OpHeader, Reader};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{
    Control, DocumentName, Hello, Level, Message, NodeId, PROTOCOL_VERSIONS, Role,
};
use std::cell::Cell;

/// The channel number of the client's only document.
const CHANNEL: u64 = 1;

/// The tags of the two most frequent messages. `DELTA` carries a complete delta. `NEXT` carries a delta that omits the header
/// (replica ID and coarse timestamp) of the writer's previous one. See docs/reference/protocol.md.
const DELTA: u8 = 0x04;
const NEXT: u8 = 0x15;

/// A client with one document.
pub struct Driftwood {
    document: DocumentName,
    replica: u64,
    /// The parts of a large delta received so far.
    parts: Vec<u8>,
    /// The header (the author's replica ID and a coarse timestamp) of the last delta sent. The next delta may omit an identical
    /// header.
    sent: Cell<Option<OpHeader>>,
    /// The last delta header (replica ID and coarse timestamp) received from each writer. Later deltas may omit the header and
    /// carry only the low byte of the replica ID. In this benchmark, that byte is unique among a document's writers.
    heard: Vec<OpHeader>,
}

impl Driftwood {
    pub fn new(room: &str, replica: u64) -> Self {
        Self {
            document: DocumentName::new(room).expect("room names are valid document names"),
            replica,
            parts: Vec::new(),
            sent: Cell::new(None),
            heard: Vec::new(),
        }
    }

    /// Remembers a delta's header (replica ID and coarse timestamp), because the writer's later deltas may omit it.
    fn note(&mut self, delta: &[u8]) {
        if let Some((header, _)) = OpHeader::of(delta) {
            self.heard.retain(|old| !old.has_same_prefix(header));
            self.heard.push(header);
        }
    }

    /// Restores the omitted header (replica ID and coarse timestamp) of a single-operation delta from the writer's last header.
    fn restore(&self, step: &[u8]) -> Option<Vec<u8>> {
        let seen = Reader::new(step.get(2..)?).varint().ok()?;
        let mut writers = self.heard.iter();
        writers.find_map(|header| header.restore(step, seen))
    }
}

impl Dialect for Driftwood {
    fn path(&self) -> String {
        "/sync".to_owned()
    }

    fn join(&self, held: &[u8]) -> Vec<Vec<u8>> {
        let hello = Message::Hello(Hello {
            version_min: PROTOCOL_VERSIONS.0,
            version_max: PROTOCOL_VERSIONS.1,
            role: Role::Client,
            node: NodeId(self.replica),
            token: None,
            agent: "bench".to_owned(),
        });
        let open = Message::Open {
            channel: CHANNEL,
            document: self.document.clone(),
            version: VersionVector::decode(held)
                .expect("the version was encoded by the benchmark's own document"),
            own: Some(ReplicaId::new(self.replica)),
        };
        vec![hello.encode().to_vec(), open.encode().to_vec()]
    }

    fn change(&self, update: &[u8]) -> Vec<u8> {
        // A delta may omit its header (replica ID and coarse timestamp) if the previous delta had the same one. This is safe
        // because updates are sent in order and without gaps.
        let header = OpHeader::of(update).map(|(header, _)| header);
        let goes_on = self.sent.replace(header) == header;
        match OpHeader::strip(update).filter(|_| goes_on) {
            Some(step) => [&[NEXT, CHANNEL as u8], &step[..]].concat(),
            None => [&[DELTA, CHANNEL as u8], update].concat(),
        }
    }

    fn offer(&mut self, update: Option<&[u8]>) -> Option<Vec<u8>> {
        update.map(|update| self.change(update))
    }

    fn presence(&self, client: u64, count: u64, state: &str) -> Option<Vec<u8>> {
        let presence = Message::Presence {
            channel: CHANNEL,
            peer: NodeId(client),
            count,
            state: Some(state.as_bytes().into()),
        };
        Some(presence.encode().to_vec())
    }

    fn hear(&mut self, mut message: Bytes) -> Result<Heard> {
        let mut heard = Heard::default();
        if let Some(&tag @ (DELTA | NEXT)) = message.first() {
            message.advance(1);
            while message
                .try_get_u8()
                .context("a delta without its channel")?
                >= 0x80
            {}
            if tag == NEXT {
                message = self.restore(&message).context("a step of nobody")?.into();
            } else {
                self.note(&message);
            }
            heard.change = Some(message);
            return Ok(heard);
        }
        if Control::decode(&message)?.is_some() {
            return Ok(heard);
        }
        match Message::decode(&message)? {
            Message::Open { .. } => (heard.asks, heard.joined) = (true, true),
            Message::Ack {
                level: Level::Relay,
                version,
                ..
            } => {
                let seq = version.get(ReplicaId::new(self.replica));
                heard.saved = (seq > 0).then_some(Saved::Upto(seq));
            }
            Message::Part(part) => {
                if part.offset == 0 {
                    self.parts.clear();
                }
                if part.offset == self.parts.len() as u64 {
                    self.parts.extend_from_slice(&part.bytes);
                }
                let want = Message::Want {
                    channel: CHANNEL,
                    hash: part.hash,
                    offset: self.parts.len() as u64,
                };
                heard.answers.push(want.encode().to_vec());
                if self.parts.len() as u64 == part.total {
                    heard.change = Some(std::mem::take(&mut self.parts).into());
                }
            }
            Message::Presence { .. } => heard.presence = Some(message.clone()),
            Message::Ping { number } => {
                heard
                    .answers
                    .push(Message::Pong { number }.encode().to_vec());
            }
            Message::Error { code, value, .. } => bail!("the relay says {code} ({value})"),
            Message::Gap { .. } => bail!("the relay misses what came before"),
            _ => {}
        }
        Ok(heard)
    }
}
