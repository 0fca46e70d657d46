//! Header compression for compact deltas.
//!
//! Both ends of a link keep the same table of recent writers for each document and direction. A delta
//! that continues an entry travels as [`Message::Next`], without its header. A receiver without a
//! matching entry reports a gap.

use driftwood_crdt::VersionVector;
use driftwood_crdt::codec::OpHeader;

use crate::base::ids::DocumentKey;
use crate::protocol::message::Message;
use crate::protocol::output::Frame;

/// The table size, which the protocol fixes.
const WRITERS_MAX: usize = 16;

/// The last delta of each recent writer, oldest first.
#[derive(Debug, Default)]
pub(crate) struct HeaderTable(Vec<LastWrite>);

/// The header and sequence number range of a writer's last delta in the compact encoding.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastWrite {
    header: OpHeader,
    /// The replica's sequence number before the delta. `last` is its sequence number after the delta.
    seen: u64,
    last: u64,
}

impl LastWrite {
    /// The entry for a delta that ends at `to`; `None` unless it is compact.
    pub(crate) fn of(delta: &[u8], to: &VersionVector) -> Option<Self> {
        let (header, seen) = OpHeader::of(delta)?;
        let last = to.get(header.replica());
        Some(Self { header, seen, last })
    }
}

impl HeaderTable {
    /// Records a delta, and returns whether its header can be omitted.
    pub(crate) fn note(&mut self, step: LastWrite) -> bool {
        let mut continues = false;
        self.0.retain(|old| {
            continues |= (old.header, old.last) == (step.header, step.seen);
            // Drop an old entry with the same sequence number and header prefix as the new one. Otherwise the next
            // headerless delta would match both entries.
            let is_alike = old.last == step.last && old.header.has_same_prefix(step.header);
            !is_alike && old.header.replica() != step.header.replica()
        });
        if self.0.len() == WRITERS_MAX {
            self.0.remove(0);
        }
        // Grow the table by only one entry, because most documents have one active writer.
        self.0.reserve_exact(1);
        self.0.push(step);
        continues
    }

    /// Restores an omitted header; `None` if no entry matches.
    pub(crate) fn restore(&self, headerless: &[u8]) -> Option<Vec<u8>> {
        let mut steps = self.0.iter().rev();
        steps.find_map(|step| step.header.restore(headerless, step.last))
    }
}

/// Encodes a compact delta without its header.
pub(crate) fn next(channel: DocumentKey, step: &[u8]) -> Frame {
    let step = OpHeader::strip(step).expect("a compact delta has a header");
    let step = step.into();
    Message::Next { channel, step }.encode()
}
