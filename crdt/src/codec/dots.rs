//! Encodes dots without a replica table, for the records that a client keeps about refused commits.

use crate::bytes::{DecodeError, Reader, Writer};
use crate::model::{Dot, DotRun, ReplicaId};

/// The minimum encoded size of a run.
pub(crate) const RUN_BYTES: usize = 10;

pub(crate) fn read_format(input: &mut Reader<'_>, format: u8) -> Result<(), DecodeError> {
    if input.byte()? != format {
        return Err(input.error("unknown format"));
    }
    Ok(())
}

pub(crate) fn write_dot(out: &mut Writer, dot: Dot) {
    out.u64_le(dot.replica.get());
    out.varint(dot.seq);
}

/// Reads a dot whose sequence number is below `end`.
pub(crate) fn read_dot(input: &mut Reader<'_>, end: u64) -> Result<Dot, DecodeError> {
    let (replica, seq) = (input.u64_le()?, input.varint()?);
    if !(1..end).contains(&seq) {
        return Err(input.error("seq out of range"));
    }
    Ok(Dot::new(ReplicaId::new(replica), seq))
}

pub(crate) fn write_run(out: &mut Writer, run: DotRun) {
    write_dot(out, run.start);
    out.varint(run.len);
}

/// Reads a run whose sequence numbers are below `end`.
pub(crate) fn read_run(input: &mut Reader<'_>, end: u64) -> Result<DotRun, DecodeError> {
    let (start, len) = (read_dot(input, end)?, input.varint()?);
    if !(1..=end - start.seq).contains(&len) {
        return Err(input.error("seq out of range"));
    }
    Ok(DotRun { start, len })
}

pub(crate) fn write_runs(out: &mut Writer, runs: &[DotRun]) {
    out.varint(runs.len() as u64);
    for &run in runs {
        write_run(out, run);
    }
}

pub(crate) fn read_runs(input: &mut Reader<'_>, end: u64) -> Result<Vec<DotRun>, DecodeError> {
    let mut runs = Vec::new();
    for _ in 0..input.count(usize::MAX, "too many entries", RUN_BYTES)? {
        runs.push(read_run(input, end)?);
    }
    Ok(runs)
}
