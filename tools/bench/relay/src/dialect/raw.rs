//! The baseline servers' protocol: a tag byte, followed by the payload.

use super::{Dialect, Heard, Saved};
use anyhow::{Context, Result, bail};
use bytes::{Buf as _, Bytes};

/// The tag of a message that carries a change, in either direction.
pub const CHANGE: u8 = 0;
/// From the server: the client's messages up to this number (`u64`, little endian) are durable.
pub const SAVED: u8 = 1;
/// From the server: the room's history has been sent.
pub const JOINED: u8 = 2;

/// A client of one room (document) on a baseline server.
pub struct Raw {
    room: String,
}

impl Raw {
    pub fn new(room: &str) -> Self {
        Self {
            room: room.to_owned(),
        }
    }
}

impl Dialect for Raw {
    fn path(&self) -> String {
        format!("/{}", self.room)
    }

    fn join(&self, _held: &[u8]) -> Vec<Vec<u8>> {
        Vec::new()
    }

    fn change(&self, update: &[u8]) -> Vec<u8> {
        let mut message = Vec::with_capacity(1 + update.len());
        message.push(CHANGE);
        message.extend_from_slice(update);
        message
    }

    fn offer(&mut self, update: Option<&[u8]>) -> Option<Vec<u8>> {
        update.map(|update| self.change(update))
    }

    fn hear(&mut self, mut message: Bytes) -> Result<Heard> {
        let mut heard = Heard::default();
        match message.try_get_u8().context("an empty message")? {
            CHANGE => heard.change = Some(message),
            SAVED => heard.saved = Some(Saved::Messages(message.try_get_u64_le()?)),
            JOINED => (heard.asks, heard.joined) = (true, true),
            other => bail!("message {other}"),
        }
        Ok(heard)
    }
}
