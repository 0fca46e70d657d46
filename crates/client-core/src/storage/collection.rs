//! The row with the progress of a copy's [garbage collection](crate::gc).

use driftwood_crdt::VersionVector;
use driftwood_crdt::codec::{Reader, Writer};

use super::record::{self, Kind};
use crate::gc::Scan;

/// The stored state of garbage collection, which survives a page load. Losing it only delays collection.
#[derive(Default)]
pub struct Progress {
    /// The last scan.
    pub scan: Scan,
    /// Whether the app has ever exchanged the document's deltas itself.
    pub has_custom_transport: bool,
}

impl Progress {
    /// Encodes the row.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        // The format has a third time, which is unused.
        for time in [self.scan.scanned_ms, self.scan.attempted_ms, 0] {
            out.varint(time);
        }
        out.byte(self.has_custom_transport.into());
        self.scan.version.write(&mut out);
        out.bytes(&self.scan.ages);
        record::encode(Kind::Tombstones, &out.into_vec())
    }

    /// Decodes the row, unless it is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (Kind::Tombstones, payload) = record::decode(bytes).ok()? else {
            return None;
        };
        let mut input = Reader::new(payload);
        let (scanned_ms, attempted_ms) = (input.varint().ok()?, input.varint().ok()?);
        input.varint().ok()?;
        Some(Self {
            has_custom_transport: input.byte().ok()? != 0,
            scan: Scan {
                scanned_ms,
                attempted_ms,
                version: VersionVector::read(&mut input).ok()?,
                ages: input.bytes().ok()?.to_vec(),
            },
        })
    }
}
