//! The stored form of an outbox entry or of a copy's origin.

use crate::account::Destination;

const FORMAT: &str = "2";

/// Encodes a destination as lines of text.
pub fn encode(entry: &Destination) -> Vec<u8> {
    [FORMAT, &entry.grants, &entry.relays, &entry.user]
        .join("\n")
        .into_bytes()
}

/// Decodes a destination, unless it is damaged.
pub fn decode(bytes: &[u8]) -> Option<Destination> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut lines = text.splitn(4, '\n').map(str::to_owned);
    lines.next().filter(|format| format == FORMAT)?;
    Some(Destination {
        grants: lines.next()?,
        relays: lines.next()?,
        user: lines.next()?,
    })
}
