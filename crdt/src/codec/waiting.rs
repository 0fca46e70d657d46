//! Since when deleted elements have been of no use: for each time, a set of dots.

use super::varint::{DecodeError, Reader, Writer};
use crate::{limits, Dot, DotRun, DotSet, ReplicaId};

/// The fewest bytes of a time with its set, and of a run.
const BYTES: usize = 2;

pub(super) fn write(out: &mut Writer, waiting: &[(u64, DotSet)]) {
    out.varint(waiting.len() as u64);
    for (since_ms, dots) in waiting {
        out.varint(*since_ms);
        out.varint(dots.run_count() as u64);
        let mut end: Option<Dot> = None;
        for DotRun { start, len } in dots.runs() {
            // Runs of one replica do not touch.
            if let Some(end) = end.filter(|end| end.replica == start.replica) {
                out.varint(start.seq - end.seq);
            } else {
                out.varint(0);
                out.u64_le(start.replica.get());
                out.varint(start.seq);
            }
            out.varint(len);
            end = Some(start.plus(len));
        }
    }
}

pub(super) fn read(input: &mut Reader<'_>) -> Result<Vec<(u64, DotSet)>, DecodeError> {
    let mut waiting = Vec::new();
    for _ in 0..input.count(usize::MAX, "too many dots", BYTES)? {
        let (since_ms, mut dots) = (input.varint()?, DotSet::new());
        let mut end = Dot::new(ReplicaId::new(0), 0);
        for _ in 0..input.count(usize::MAX, "too many dots", BYTES)? {
            let start = match input.varint()? {
                0 => Dot::new(ReplicaId::new(input.u64_le()?), input.seq()?),
                step => end.plus(step.min(limits::SEQ_MAX)),
            };
            let len = input.seq()?;
            if start <= end || start.seq + len - 1 > limits::SEQ_MAX {
                return Err(input.error("impossible dots"));
            }
            dots.insert_run(DotRun { start, len });
            end = start.plus(len);
        }
        if dots.is_empty() {
            return Err(input.error("impossible dots"));
        }
        waiting.push((since_ms, dots));
    }
    Ok(waiting)
}
