//! The stored form of a [`Replay`], which holds dots, hashes and counter totals, and no other content.

use super::Replay;
use super::gaps::{Gap, RUNS_MAX};
use super::losses::VIRTUAL_END;
use super::tallies::{Chain, UNKNOWN};
use crate::bytes::{DecodeError, Reader, Writer};
use crate::codec::dots::{RUN_BYTES, read_dot, read_format, read_run, read_runs};
use crate::codec::dots::{write_dot, write_run, write_runs};
use crate::limits::SEQ_MAX;
use crate::model::{Side, VersionVector};

const FORMAT: u8 = 1;

impl Replay {
    /// Encodes the replay without its skipped content, so that another tab can continue it with its own later commits.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.byte(FORMAT);
        write_dot(&mut out, self.refused);
        out.varint(self.now_ms);
        self.version.write(&mut out);
        self.covered.write(&mut out);
        for dots in [&self.skipped, &self.losses.lost, &self.losses.created] {
            write_runs(&mut out, &dots.runs().collect::<Vec<_>>());
        }
        out.varint(self.losses.replaced.len() as u64);
        for (&by, runs) in &self.losses.replaced {
            write_dot(&mut out, by);
            write_runs(&mut out, runs);
        }
        out.varint(self.tallies.0.len() as u64);
        for chain in &self.tallies.0 {
            out.u64_le(chain.hash);
            write_dot(&mut out, chain.last);
            for &total in [chain.seen, chain.kept].as_flattened() {
                out.varint(total);
            }
        }
        out.varint(self.gaps.0.len() as u64);
        for &(cells, gap) in &self.gaps.0 {
            write_run(&mut out, cells);
            write_dot(&mut out, gap.top);
            out.byte(u8::from(gap.side == Side::Right) | u8::from(gap.parent.is_some()) << 1);
            gap.parent.inspect(|&it| write_dot(&mut out, it));
        }
        out.into_vec()
    }

    /// Decodes the output of [`Self::encode`]. The input length bounds time and memory.
    ///
    /// # Errors
    /// If the bytes are malformed or use a newer format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let input = &mut Reader::new(bytes);
        read_format(input, FORMAT)?;
        let (refused, now_ms) = (read_dot(input, SEQ_MAX + 1)?, input.varint()?);
        let mut replay = Self::new(&VersionVector::read(input)?, refused, now_ms);
        replay.covered = VersionVector::read(input)?;
        let losses = &mut replay.losses;
        for dots in [&mut replay.skipped, &mut losses.lost, &mut losses.created] {
            *dots = read_runs(input, VIRTUAL_END)?.into_iter().collect();
        }
        for _ in 0..input.count(usize::MAX, "too many entries", RUN_BYTES)? {
            let by = read_dot(input, VIRTUAL_END)?;
            losses.replaced.insert(by, read_runs(input, VIRTUAL_END)?);
        }
        for _ in 0..input.count(usize::MAX, "too many entries", RUN_BYTES)? {
            let (hash, last) = (input.u64_le()?, read_dot(input, SEQ_MAX + 1)?);
            let mut totals = [[0; 2]; 2];
            for total in totals.as_flattened_mut() {
                *total = input.varint()?.min(UNKNOWN);
            }
            let [seen, kept] = totals;
            replay.tallies.0.push(Chain {
                hash,
                last,
                seen,
                kept,
            });
        }
        for _ in 0..input.count(RUNS_MAX, "too many entries", RUN_BYTES)? {
            let (cells, top) = (read_run(input, SEQ_MAX + 1)?, read_dot(input, SEQ_MAX + 1)?);
            let flags = input.byte()?;
            let side = if flags & 1 == 0 {
                Side::Left
            } else {
                Side::Right
            };
            let parent = (flags & 2 != 0)
                .then(|| read_dot(input, SEQ_MAX + 1))
                .transpose()?;
            replay.gaps.0.push_back((cells, Gap { top, parent, side }));
        }
        input.finish()?;
        Ok(replay)
    }
}
