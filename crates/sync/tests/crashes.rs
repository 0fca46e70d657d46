//! Replays the seeds of this crate's fuzz targets, and every failing input that they have found.

// These tests need a file system.
#![cfg(not(target_arch = "wasm32"))]

mod checks;
#[path = "../../../crdt/tests/instructions/mod.rs"]
mod instructions;
#[path = "../../../crdt/tests/replay/mod.rs"]
mod replay;

use replay::{Target, put};

const TARGETS: [Target; 2] = [("message", checks::message), ("parts", checks::parts)];

#[test]
fn fuzz_corpus_passes_all_checks() {
    replay::all(&TARGETS);
}

/// The instruction limit applies to each corpus file separately, in a debug build.
#[test]
#[ignore = "needs valgrind"]
fn corpus_stays_within_instruction_limit_needs_valgrind() {
    const INSTRUCTIONS_MAX: u64 = 100_000_000;
    instructions::counted(|counter| {
        for (target, check) in TARGETS {
            for (path, bytes) in replay::files(target) {
                let what = path.display().to_string();
                counter.limit(&what, INSTRUCTIONS_MAX, || check(&bytes));
            }
        }
    });
}

/// Writes the fuzzers' seed corpus: the messages from the test vectors, and a delta split into `Part` messages.
#[test]
#[ignore = "writes tests/fuzz/corpus"]
fn write_seeds_to_fuzz_corpus() {
    let golden = concat!(
        include_str!("../../../tests/vectors/messages-v1.txt"),
        include_str!("../../../tests/vectors/messages-v2.txt"),
    );
    let mut raw = Vec::new();
    for line in golden.lines().filter(|line| !line.starts_with('#')) {
        let (name, hex) = line.split_once(' ').expect("a name, then its bytes");
        let bytes: Vec<u8> = (0..hex.len() / 2)
            .map(|at| u8::from_str_radix(&hex[at * 2..at * 2 + 2], 16).expect("hex"))
            .collect();
        put("message", name, &bytes);
        raw.extend([0, bytes.len() as u8]);
        raw.extend(bytes);
    }
    put("parts", "messages", &raw);
    let whole: Vec<u8> = (0..=255).step_by(8).flat_map(|from| [1, from, 8]).collect();
    put("parts", "whole", &[&whole[..], &[4]].concat());
    let broken: Vec<u8> = [
        &whole[..30],
        &[2, 0x81, 0, 8, 3, 200, 9, 0, 255],
        &whole[..],
    ]
    .concat();
    put("parts", "broken", &broken);
}
