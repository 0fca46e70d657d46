//! The start of a visible chunk, which says enough about the history chunk to load without it.

use crate::bytes::{DecodeError, RawReader, Reader, Writer};
use crate::limits::SEQ_MAX;
use crate::model::{Dot, DotRun, ReplicaId};

/// The summary of a history chunk.
pub(super) struct Outline {
    /// The history's charge against the decoder's memory limit.
    pub(super) weight: usize,
    /// The number of live elements.
    pub(super) living: u64,
    /// The dots of all elements as sorted ranges that do not touch. Each length fits in a `u32`.
    pub(super) ranges: Vec<DotRun>,
}

impl Outline {
    pub(super) fn write(&self, out: &mut Writer, replicas: &[ReplicaId]) {
        out.varint(self.weight as u64);
        out.varint(self.living);
        let mut rest = &self.ranges[..];
        for &replica in replicas {
            let own;
            (own, rest) = rest.split_at(rest.partition_point(|it| it.start.replica == replica));
            out.count(own.len(), 1);
            let mut free = 1;
            for range in own {
                out.varint(range.start.seq - free);
                out.varint(range.len);
                free = range.end() + 1;
            }
        }
    }

    pub(super) fn read(
        input: &mut Reader<'_>,
        replicas: &[ReplicaId],
    ) -> Result<Self, DecodeError> {
        let weight = usize::try_from(input.varint()?).map_err(|_| input.over_expanded())?;
        let living = input.varint()?;
        let (mut ranges, mut left) = (Vec::new(), living);
        for &replica in replicas {
            let count = input.unweighed_count(usize::MAX, "too many runs", 2)?;
            input.weigh_as(count, 0)?;
            let mut raw = RawReader(input.unread());
            let dots = read_ranges(&mut raw, replica, count, &mut ranges);
            left = left.saturating_sub(dots.ok_or_else(|| input.error("invalid run"))?);
            input.raw(input.remaining() - raw.0.len())?;
        }
        if left > 0 {
            return Err(input.error("text length mismatch"));
        }
        Ok(Self {
            weight,
            living,
            ranges,
        })
    }
}

/// Appends `count` ranges of one replica, and returns the number of their dots.
fn read_ranges(
    input: &mut RawReader<'_>,
    replica: ReplicaId,
    count: usize,
    ranges: &mut Vec<DotRun>,
) -> Option<u64> {
    ranges.reserve(count);
    let (mut raw, mut free, mut dots) = (*input, 1, 0);
    for _ in 0..count {
        let (seq, len) = (free + raw.short_varint()?, raw.short_varint()?);
        (free, dots) = (seq + len + 1, dots + len);
        if len == 0 || len > u32::MAX.into() || free > SEQ_MAX + 2 {
            return None;
        }
        let start = Dot::new(replica, seq);
        ranges.push(DotRun { start, len });
    }
    *input = raw;
    Some(dots)
}
