//! The client side of each server's protocol.

mod driftwood;
mod raw;
mod yjs;

use anyhow::Result;
use bytes::Bytes;

pub use driftwood::Driftwood;
pub use raw::{CHANGE as RAW_CHANGE, JOINED as RAW_JOINED, Raw, SAVED as RAW_SAVED};
pub use yjs::{Flavour as YjsFlavour, Yjs};

/// An encoded change.
#[derive(Clone)]
pub struct Update {
    /// The change in the CRDT library's encoding.
    pub bytes: Bytes,
    /// The author's sequence number after this change.
    pub upto: u64,
}

/// A decoded server message.
#[derive(Default)]
pub struct Heard {
    /// A change to the document.
    pub change: Option<Bytes>,
    /// A message that carries presence states.
    pub presence: Option<Bytes>,
    /// An acknowledgement of this client's updates.
    pub saved: Option<Saved>,
    /// Whether the server asks for the changes that it lacks.
    pub asks: bool,
    /// Whether the initial sync is complete.
    pub joined: bool,
    /// The replies to send.
    pub answers: Vec<Vec<u8>>,
}

/// A cumulative acknowledgement.
#[derive(Clone, Copy)]
pub enum Saved {
    /// Acknowledges this many messages.
    Messages(u64),
    /// Acknowledges all changes up to this [`Update::upto`].
    Upto(u64),
}

/// One client's side of a protocol.
pub trait Dialect {
    /// The URL path of the WebSocket.
    fn path(&self) -> String;

    /// Returns the messages that a client sends to open the document. `held` is the client's encoded version vector.
    fn join(&self, held: &[u8]) -> Vec<Vec<u8>>;

    /// Encodes a change as a message.
    fn change(&self, update: &[u8]) -> Vec<u8>;

    /// The reply when the server asks for the changes that it lacks, if a reply is needed. `update` is `None` if there
    /// are no such changes.
    fn offer(&mut self, update: Option<&[u8]>) -> Option<Vec<u8>>;

    /// The message that sets this client's presence to the JSON `state`, if the protocol has one. `count` must increase.
    fn presence(&self, _client: u64, _count: u64, _state: &str) -> Option<Vec<u8>> {
        None
    }

    /// Decodes a server message.
    fn hear(&mut self, message: Bytes) -> Result<Heard>;
}
