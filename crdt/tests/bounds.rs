//! Memory and instruction limits for worst-case deltas, which are expensive to process relative to their size.

// These tests replace the global allocator and start a process.
#![cfg(not(target_arch = "wasm32"))]

use driftwood_crdt::codec::{DECODED_PER_BYTE_MAX, exceeds_decoded_size};
use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};

#[allow(dead_code)]
#[path = "checks/mod.rs"]
mod checks;
#[path = "bounds/content.rs"]
mod content;
#[path = "bounds/estimate.rs"]
mod estimate;
mod instructions;
#[allow(dead_code)]
mod replay;
#[path = "bounds/shapes.rs"]
mod shapes;
#[path = "bounds/timeline.rs"]
mod timeline;
#[path = "bounds/work.rs"]
mod work;

use shapes::{SHAPES, fitting, varint};

/// The input sizes to try. `DRIFTWOOD_FULL_SCALE=1` adds 400 KiB.
fn sizes(default: &[usize]) -> impl Iterator<Item = usize> + '_ {
    let is_full = std::env::var("DRIFTWOOD_FULL_SCALE").is_ok_and(|value| value == "1");
    default.iter().copied().chain(is_full.then_some(400 << 10))
}

/// A document with content in each kind of container. Merging into it cannot take the shortcut for empty documents.
fn inhabited() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(5));
    let mut edit = doc.edit(0);
    edit.mix_kinds();
    edit.text("").insert(0, "ab").expect("a valid offset");
    edit.list("").push(1).expect("within the limits");
    edit.tree("").create(None, 0).expect("a valid offset");
    edit.map("").set("k", 1).expect("a short key");
    edit.set("").add(1).expect("a small value");
    edit.counter("").add(1).expect("a small number");
    let _ = edit.commit();
    doc
}

/// Prints the memory that each worst-case delta takes. The limits are in the `checks` module. This is a single test,
/// because memory is measured for the whole process. With debug assertions, sequences use smaller nodes and take more
/// memory.
#[test]
#[cfg_attr(
    debug_assertions,
    ignore = "the limits apply to builds without debug assertions"
)]
fn hostile_deltas_stay_in_bounds() {
    decoded_size_bounds_memory();
    estimate::decoded_size_is_close_to_the_heap();
    timeline::operations_fit_their_reservations();
    compressed_deltas_stay_in_bounds();
    for bytes in sizes(&[64 << 10]) {
        for (name, make) in SHAPES {
            let input = fitting(bytes, make);
            let (delta, decode) = checks::measure(|| Delta::decode(&input));
            let delta = delta.unwrap_or_else(|error| panic!("{name}: {error}"));
            let mut doc = Doc::new(ReplicaId::new(9));
            let (merged, merge) = checks::measure(|| doc.merge(&delta));
            merged.unwrap_or_else(|error| panic!("{name}: {error}"));
            let ratio = |bytes: usize| bytes as f64 / input.len() as f64;
            let mut filled = inhabited();
            let (merged, second) = checks::measure(|| filled.merge(&delta));
            merged.unwrap_or_else(|error| panic!("{name}: {error}"));
            drop(filled);
            println!(
                "{name:23} {:>7} bytes: decode x{:.1}, merge x{:.1}, merge into filled x{:.1}",
                input.len(),
                ratio(decode.bytes),
                ratio(merge.bytes),
                ratio(second.bytes),
            );
            if bytes <= 64 << 10 {
                // Deltas with many containers are exempt from the memory limit: a container and its change event take
                // far more memory than the container's encoding. The delta named "marks" is exempt because each of its
                // map entries creates an empty text.
                let containers = name.starts_with("small")
                    || ["deep containers", "marks", "ways down"].contains(&name);
                let most = checks::SMALL_BYTES_MAX;
                assert!(containers || merge.bytes <= most, "{name}: {}", merge.bytes);
            }
            let sent = doc.encode_since(&VersionVector::new());
            drop((doc, delta));
            assert!(checks::delta(&sent), "{name}");
            if sent[0] == checks::PAGED {
                println!("    {} bytes as a chunked snapshot", sent.len());
                checks::merge(&sent);
            }
            if bytes <= 64 << 10 {
                checks::merge(&input);
                checks::saved(&input);
            }
            checks::delta(&input);
        }
    }
}

#[test]
#[ignore = "needs valgrind and a release build"]
fn hostile_deltas_stay_within_instruction_limits() {
    instructions::counted(work::check);
}

/// Compresses an encoded delta into an LZ4 block, even if the encoder would not.
fn packed(plain: &[u8]) -> Vec<u8> {
    let block = lz4_flex::block::compress(plain);
    [&[0x10], &varint(plain.len() as u64)[..], &block].concat()
}

/// A compressed delta either stays within the memory limit for its compressed size, or is refused.
fn compressed_deltas_stay_in_bounds() {
    let mut refused = 0;
    for bytes in sizes(&[2 << 10, 64 << 10]) {
        for (name, make) in SHAPES {
            let plain = fitting(bytes, make);
            let delta = Delta::decode(&plain).expect("a valid delta");
            assert!(delta.canonical() == plain, "{name}");
            let own = delta.encode();
            assert!(own.len() <= plain.len(), "{name}");
            assert!(
                Delta::decode(&own).is_ok_and(|same| same == delta),
                "{name}"
            );
            assert!(checks::delta(&own), "{name}");
            let bomb = packed(&plain);
            println!("{name}: {} compressed to {}", plain.len(), bomb.len());
            let decoded = checks::delta(&bomb);
            if decoded {
                let mut doc = Doc::new(ReplicaId::new(9));
                let (merged, merge) = checks::measure(|| doc.merge(&delta));
                merged.unwrap_or_else(|error| panic!("{name}: {error}"));
                let free = merge.bytes.saturating_sub(1 << 20);
                println!(
                    "    merging takes 1 MiB and x{:.1}",
                    free as f64 / bomb.len() as f64
                );
                checks::merge(&bomb);
            }
            // If the decoder accepts this LZ4-compressed delta, the encoder's own output must be no larger, apart from
            // its header.
            let framing = 16;
            assert!(!decoded || own.len() <= bomb.len() + framing, "{name}");
            refused += usize::from(!decoded);
        }
    }
    assert!(refused > 0, "no shape exceeded the expansion limit");
    let zeros = packed(&vec![0; 64 << 20]);
    assert!(!checks::delta(&zeros));
    assert!(!checks::delta(&packed(&zeros)));
}

/// Writes a small instance of each worst-case delta to the fuzzer's seed corpus.
#[test]
#[ignore = "writes tests/fuzz/corpus"]
fn write_seeds_to_fuzz_corpus() {
    let fuzz = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus");
    for (name, make) in SHAPES {
        let name = name.replace(' ', "-");
        let wide = Delta::decode(&make(9)).expect("a valid delta").encode();
        let is_wide = wide[0] & !7 == checks::WIDE;
        let wide = is_wide.then(|| (format!("{name}-wide"), wide));
        for (name, bytes) in wide.into_iter().chain([(name, make(3))]) {
            for target in ["delta", "merge", "saved"] {
                let file = fuzz.join(target).join(&name);
                std::fs::write(file, &bytes).expect("the corpus folder is writable");
            }
        }
    }
}

/// Checks that building a document and encoding it again fits into the memory that a relay reserves: twice the
/// delta's decoded size.
fn decoded_size_bounds_memory() {
    let mut text = Doc::new(ReplicaId::new(1));
    let prose = "All work and no play. ".repeat(100_000);
    text.edit(0).text("t").insert(0, &prose).expect("the start");
    let chunked = text.encode_since(&VersionVector::new());
    let shapes = SHAPES.map(|(name, make)| (name, fitting(256 << 10, make)));
    let texts = [("text", text.encode_whole()), ("chunked text", chunked)];
    let mut over = Vec::new();
    for (name, input) in shapes.into_iter().chain(texts) {
        let within = |max| Delta::decode_within(&input, max).expect("a valid delta");
        let (size, decode) = checks::measure(|| within(usize::MAX).expect("no limit").1);
        let plain = Delta::uncompressed_len(&input);
        assert!(
            (2 * plain..=DECODED_PER_BYTE_MAX * plain).contains(&size),
            "{name}"
        );
        assert!(
            within(size).is_some() && within(size - 1).is_none(),
            "{name}"
        );
        let exceeds = |max| exceeds_decoded_size(&input, max);
        assert!(exceeds(size - 1) && !exceeds(size), "{name}");
        let (refused, refusal) = checks::measure(|| within(size / 10).is_none());
        assert!(refused && refusal.bytes <= size / 4, "{name}");
        let (_, build) = checks::measure(|| {
            let mut doc = Doc::new(ReplicaId::new(9));
            doc.merge_without_events(&input).expect("a valid delta");
            doc.encode_whole()
        });
        let [decode, build] = [decode, build].map(|cost| cost.bytes as f64 / size as f64);
        println!("{name:23} decoded size {size:>9}: decoding x{decode:.1}, building x{build:.1}");
        // The margin is for the counting allocator, which copies a growing buffer where the system remaps it.
        over.extend((decode.max(build) > 2.25).then_some(name));
    }
    assert!(over.is_empty(), "{over:?}");
}
