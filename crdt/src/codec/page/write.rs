//! A page, written.

use super::{ChunkContent, CHUNK, PIECE_BYTES, RUN_BYTES};
use crate::codec::names::DeltaCoder;
use crate::codec::runs::{place, LEFT};
use crate::codec::varint::Writer;
use crate::container::Chunk;
use crate::{Dot, DotRun, ReplicaId, Sequence};

/// The page of a sequence; `None` if it has a run too long for one.
pub(crate) fn write_chunk<C: ChunkContent>(sequence: &Sequence<C>) -> Option<Chunk> {
    let owners: Vec<(ReplicaId, usize)> = sequence.run_counts().collect();
    let replicas: Vec<ReplicaId> = owners.iter().map(|&(replica, _)| replica).collect();
    let runs = owners.iter().map(|&(_, count)| count).sum();
    let base = sequence.first_minute().unwrap_or_default().get().into();

    // Room for the bytes that a run mostly takes in each of them.
    let mut columns =
        [0, 1, 2, 1, 1, 1, 2].map(|each| Writer::after(Vec::with_capacity(each * runs)));
    let [counts, shapes, lens, gaps, places, minutes, parents] = &mut columns;
    for &(_, count) in &owners {
        counts.varint(count as u64);
    }
    let (mut pieces, mut is_too_long) = (0, false);
    // Where the last run ends.
    let mut free = Dot::new(ReplicaId::new(0), 1);
    let mut minute = DeltaCoder::from(base);
    sequence.each_run(|run, its| {
        let DotRun { start, len } = run.dots;
        is_too_long |= u32::try_from(len).is_err();
        pieces += its.len();
        let is_alive = its.first().is_some_and(|piece| piece.is_alive());
        shapes.varint((its.len() as u64) << 1 | u64::from(is_alive));
        for piece in its {
            lens.varint(piece.len());
        }
        gaps.varint(
            start.seq
                - if free.replica == start.replica {
                    free.seq
                } else {
                    1
                },
        );
        free = start.plus(len);
        let place = place(start, run.parent, run.side);
        places.byte(place);
        minute.write(minutes, run.minute.get().into());
        let Some(parent) = run.parent.filter(|_| place >= LEFT) else {
            return;
        };
        if replicas.len() > 1 {
            let number = replicas.binary_search(&parent.replica);
            parents.varint(number.expect("what hangs on what is all there") as u64);
        }
        parents.varint(if parent.replica == start.replica {
            start.seq - parent.seq
        } else {
            parent.seq
        });
    });

    // Most characters are one byte, and the counts are a few.
    let size = columns.iter().map(Writer::len).sum::<usize>() + sequence.extent().chars;
    let mut out = Writer::after(Vec::with_capacity(size + size / 16 + 64));
    out.byte(CHUNK);
    out.varint(base);
    out.count(runs, RUN_BYTES);
    out.count(pieces, 1);
    out.weigh(pieces.saturating_mul(PIECE_BYTES - 1));
    for column in columns {
        out.bytes(&column.into_vec());
    }
    C::write(&mut out, sequence);
    out.weigh(replicas.len());
    let weight = out.weight();
    (!is_too_long).then(|| Chunk::of(replicas, out.into_vec(), weight))
}
