//! Encodes a delta's deletion markers as columns.

use super::replica_table::ReplicaTable;
use super::size::MARKER_SIZE;
use crate::bytes::{DecodeError, DeltaCoder, Reader, Writer};
use crate::limits::SEQ_MAX;
use crate::model::{Deleted, Dot, DotRun, Marker, Minute};

/// The minimum encoded size of a marker.
const MARKER_BYTES: usize = 4;

pub(super) fn write(out: &mut Writer, markers: &[Marker], names: &ReplicaTable) {
    out.count(markers.len(), MARKER_BYTES);
    for marker in markers {
        names.write_replica(out, marker.by.replica);
    }
    let mut seqs = DeltaCoder::from(0);
    for marker in markers {
        seqs.write(out, marker.by.seq);
    }
    let mut minutes = DeltaCoder::from(u64::from(names.base.get()));
    for marker in markers {
        minutes.write(out, u64::from(marker.minute.get()));
    }
    let mut starts = DeltaCoder::from(0);
    for marker in markers {
        match marker.deleted {
            Deleted::Elements(DotRun { start, len }) => {
                out.varint(len << 1);
                names.write_replica(out, start.replica);
                starts.write(out, start.seq);
            }
            Deleted::Named { hash, generation } => {
                out.varint(u64::from(generation) << 1 | 1);
                out.u64_le(hash);
            }
        }
    }
}

pub(super) fn read(
    input: &mut Reader<'_>,
    names: &ReplicaTable,
) -> Result<Vec<Marker>, DecodeError> {
    let mut markers = input.many(usize::MAX, "too many markers", MARKER_BYTES, |input, _| {
        input.weigh_as(0, MARKER_SIZE)?;
        let (hash, generation) = (0, 0);
        Ok(Marker {
            by: Dot::new(names.read_replica(input)?, 0),
            deleted: Deleted::Named { hash, generation },
            minute: Minute::default(),
        })
    })?;
    let mut seqs = DeltaCoder::from(0);
    for marker in &mut markers {
        marker.by.seq = seqs.read(input, 1, SEQ_MAX, "seq out of range")?;
    }
    let mut minutes = DeltaCoder::from(u64::from(names.base.get()));
    for marker in &mut markers {
        let minute = minutes.read(input, 0, u64::from(u32::MAX), "minute over 32 bits")?;
        marker.minute = Minute::new(minute as u32);
    }
    let mut starts = DeltaCoder::from(0);
    for marker in &mut markers {
        let head = input.varint()?;
        marker.deleted = if head & 1 == 0 {
            let replica = names.read_replica(input)?;
            let seq = starts.read(input, 1, SEQ_MAX, "seq out of range")?;
            let (start, len) = (Dot::new(replica, seq), head >> 1);
            if len == 0 || len > SEQ_MAX - seq + 1 {
                return Err(input.error("invalid marker"));
            }
            Deleted::Elements(DotRun { start, len })
        } else {
            let generation = u32::try_from(head >> 1).map_err(|_| input.error("invalid marker"))?;
            let hash = input.u64_le()?;
            Deleted::Named { hash, generation }
        };
    }
    if markers.is_empty() || !markers.is_sorted_by(|a, b| a < b) {
        return Err(input.error("markers out of order"));
    }
    Ok(markers)
}
