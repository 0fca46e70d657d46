//! The Yjs sync protocol, in the variants of y-websocket, Hocuspocus and y-sweet.

use super::{Dialect, Heard, Saved};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf as _, Bytes};

const SYNC: u64 = 0;
const AWARENESS: u64 = 1;
const AUTH: u64 = 2;
const SYNC_STATUS: u64 = 8;

const STEP_1: u64 = 0;
const STEP_2: u64 = 1;
const UPDATE: u64 = 2;

/// The state vector of an empty document, and an empty update.
const EMPTY: &[u8] = &[0];
const NOTHING: &[u8] = &[0, 0];

/// A variant of the protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Flavour {
    /// y-websocket: the unmodified protocol.
    Plain,
    /// Hocuspocus: each message starts with the document's name.
    Named,
    /// y-sweet: uses its own URL paths.
    Sweet,
}

/// A client of a document.
pub struct Yjs {
    flavour: Flavour,
    room: String,
    /// `saved` counts the acknowledgements received. `offered` counts the sync step 2 replies sent, which the server
    /// acknowledges as if they were updates.
    saved: u64,
    offered: u64,
}

impl Yjs {
    pub fn new(flavour: Flavour, room: &str) -> Self {
        Self {
            flavour,
            room: room.to_owned(),
            saved: 0,
            offered: 0,
        }
    }

    fn message(&self, kinds: &[u64], body: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(body.len() + self.room.len() + 16);
        if self.flavour == Flavour::Named {
            write_bytes(&mut out, self.room.as_bytes());
        }
        for &kind in kinds {
            write_number(&mut out, kind);
        }
        write_bytes(&mut out, body);
        out
    }
}

impl Dialect for Yjs {
    fn path(&self) -> String {
        let room = &self.room;
        match self.flavour {
            Flavour::Plain | Flavour::Named => format!("/{room}"),
            Flavour::Sweet => format!("/d/{room}/ws/{room}"),
        }
    }

    fn join(&self, held: &[u8]) -> Vec<Vec<u8>> {
        let held = if held.is_empty() { EMPTY } else { held };
        let mut messages = Vec::new();
        if self.flavour == Flavour::Named {
            messages.push(self.message(&[AUTH, 0], b"token"));
        }
        messages.push(self.message(&[SYNC, STEP_1], held));
        messages
    }

    fn change(&self, update: &[u8]) -> Vec<u8> {
        self.message(&[SYNC, UPDATE], update)
    }

    fn offer(&mut self, update: Option<&[u8]>) -> Option<Vec<u8>> {
        self.offered += 1;
        Some(self.message(&[SYNC, STEP_2], update.unwrap_or(NOTHING)))
    }

    fn presence(&self, client: u64, count: u64, state: &str) -> Option<Vec<u8>> {
        let mut update = Vec::new();
        // An awareness update starts with the number of clients in it.
        for number in [1, client, count] {
            write_number(&mut update, number);
        }
        write_bytes(&mut update, state.as_bytes());
        Some(self.message(&[AWARENESS], &update))
    }

    fn hear(&mut self, mut message: Bytes) -> Result<Heard> {
        let mut heard = Heard::default();
        if self.flavour == Flavour::Named {
            let name = read_bytes(&mut message)?;
            ensure!(name == self.room.as_bytes(), "a message for another room");
        }
        match read_number(&mut message)? {
            SYNC => match read_number(&mut message)? {
                STEP_1 => heard.asks = true,
                STEP_2 => {
                    heard.joined = true;
                    heard.change = Some(read_bytes(&mut message)?);
                }
                UPDATE => heard.change = Some(read_bytes(&mut message)?),
                other => bail!("sync message {other}"),
            },
            AUTH => ensure!(read_number(&mut message)? == 2, "not let in"),
            SYNC_STATUS => {
                ensure!(read_number(&mut message)? == 1, "an update was not taken");
                self.saved += 1;
                let updates = self.saved.saturating_sub(self.offered);
                heard.saved = (updates > 0).then_some(Saved::Messages(updates));
            }
            AWARENESS => heard.presence = Some(message),
            _ => {}
        }
        Ok(heard)
    }
}

fn write_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn read_number(input: &mut Bytes) -> Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = input.try_get_u8().context("a message that ends early")?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    bail!("a number that is too long")
}

fn read_bytes(input: &mut Bytes) -> Result<Bytes> {
    let length = read_number(input)? as usize;
    ensure!(length <= input.len(), "a message that ends early");
    Ok(input.split_to(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_in_every_protocol_variant() {
        for flavour in [Flavour::Plain, Flavour::Named, Flavour::Sweet] {
            let mut yjs = Yjs::new(flavour, "room");
            let update = vec![7; 300];
            let heard = yjs.hear(yjs.change(&update).into()).expect("well-formed");
            assert_eq!(heard.change.as_deref(), Some(&update[..]));
            let first = yjs.join(&[]).pop().expect("a sync request");
            assert!(yjs.hear(first.into()).expect("well-formed").asks);
            assert!(yjs.hear(vec![0x80].into()).is_err());
        }
    }
}
