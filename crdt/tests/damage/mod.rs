//! Runs the fuzz targets' checks on valid encodings with seeded random damage. This needs no instrumented build.

mod samples;

use std::ops::Range;
use std::panic::catch_unwind;

use driftwood_crdt::{Delta, Doc, ReplicaId};

use crate::checks;
use crate::rng::Rng;
pub(crate) use samples::{Sample, samples};

/// Numbers at the edges of the decoders' limits, which replace a byte as a varint.
const EDGES: [u64; 9] = [
    0x80,
    1_025,
    1 << 16,
    1 << 24,
    (1 << 32) - 1,
    1 << 32,
    (1 << 53) - 1,
    1 << 62,
    u64::MAX,
];

/// Checks each sample intact, and then damaged once for each seed.
pub(crate) fn run(seeds: Range<u64>) {
    let mut failed = Vec::new();
    for sample in samples() {
        assert!(
            is_accepted(&sample, &sample.bytes),
            "{} is invalid",
            sample.name
        );
        check(&sample, &sample.bytes);
        let mut accepted = 0;
        for seed in seeds.clone() {
            let bytes = damaged(&sample.bytes, &mut Rng::new(seed));
            let checked = catch_unwind(|| {
                check(&sample, &bytes);
                is_accepted(&sample, &bytes)
            });
            if let Ok(is_valid) = checked {
                accepted += usize::from(is_valid);
            } else {
                println!("{} failed with seed {seed}: {bytes:02x?}", sample.name);
                failed.push((sample.name, seed));
            }
        }
        println!(
            "{}: {} bytes, {accepted} damaged copies decode",
            sample.name,
            sample.bytes.len()
        );
    }
    assert!(
        failed.is_empty(),
        "samples and seeds that failed: {failed:?}"
    );
}

fn check(sample: &Sample, bytes: &[u8]) {
    if sample.is_snapshot {
        checks::saved(bytes);
    } else {
        checks::delta(bytes);
        checks::merge(bytes);
    }
}

fn is_accepted(sample: &Sample, bytes: &[u8]) -> bool {
    if sample.is_snapshot {
        let saved = checks::sealed(checks::SAVED_WITH_LOG, bytes);
        Doc::load(ReplicaId::new(9), &saved).is_ok()
    } else {
        Delta::decode(bytes).is_ok()
    }
}

/// Returns a copy with one to three faults.
fn damaged(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..*rng.pick(&[1, 1, 2, 3]) {
        if bytes.is_empty() {
            break;
        }
        let (at, other) = (position(&bytes, rng), position(&bytes, rng));
        let end = bytes.len().min(at + rng.between(1, 12));
        match rng.below(16) {
            0..=2 => bytes[at] ^= 1 << rng.below(8),
            3..=4 => bytes[at] = bytes[at].wrapping_add(*rng.pick(&[1, 2, 254, 255])),
            5..=6 => bytes[at] = rng.below(8) as u8,
            7 => bytes[at] = rng.next() as u8,
            8 => bytes[at] = bytes[other],
            9 => bytes.swap(at, other),
            10 => drop(bytes.splice(at..=at, edge(rng))),
            // Overwriting keeps the lengths of the enclosing columns valid.
            11 => bytes[at..]
                .iter_mut()
                .zip(edge(rng))
                .for_each(|(old, new)| *old = new),
            12 => drop(bytes.drain(at..end)),
            13 => drop(bytes.splice(other..other, bytes[at..end].to_vec())),
            14 => bytes.insert(at, rng.below(8) as u8),
            _ => bytes.truncate(at),
        }
    }
    bytes
}

/// Picks an offset, and avoids the repetitive filler that makes a container large enough for a chunk.
fn position(bytes: &[u8], rng: &mut Rng) -> usize {
    let is_filler = |at: usize| {
        bytes[at.saturating_sub(4)..]
            .iter()
            .take(9)
            .all(|&it| it == bytes[at])
    };
    let mut at = rng.below(bytes.len());
    for _ in 0..50 {
        if is_filler(at) {
            at = rng.below(bytes.len());
        }
    }
    at
}

fn edge(rng: &mut Rng) -> Vec<u8> {
    let mut out = driftwood_crdt::codec::Writer::new();
    out.varint(*rng.pick(&EDGES));
    out.into_vec()
}
