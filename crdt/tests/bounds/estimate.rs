//! Compares the decoded size of ordinary documents, and the memory that a relay reserves for them, with the heap.

use driftwood_crdt::{Delta, Doc, ReplicaId};

use crate::checks;
use crate::content::{ROUNDS, WORKLOADS};

/// The buffers of the compressor that do not grow with the input.
const FIXED_BYTES: usize = 256 << 10;

pub(crate) fn build(state: &[u8]) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc.merge_without_events(state).unwrap();
    doc
}

/// Like [`build`], without packed records. A document that is not empty takes none.
fn build_unpacked(state: &[u8]) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc.edit(0).counter("").add(1).unwrap();
    doc.merge_without_events(state).unwrap();
    doc
}

pub(crate) fn decoded_size_is_close_to_the_heap() {
    let mut off = Vec::new();
    for &(name, write) in WORKLOADS {
        let mut doc = Doc::new(ReplicaId::new(1));
        for round in 0..ROUNDS {
            let mut edit = doc.edit(0);
            write(&mut edit, round);
            let _ = edit.commit();
        }
        let state = doc.encode_whole();
        let size = Delta::decode_within(&state, usize::MAX).unwrap().unwrap().1;
        // The decoded size counts records as unpacked, because any write can unpack them.
        let packed_peak = checks::measure(|| build(&state).encode_whole()).1.bytes;
        let build = if build(&state).packed_count() > 0 {
            build_unpacked
        } else {
            build
        };
        let heap = checks::measure(|| build(&state)).1.kept;
        let peak = checks::measure(|| build(&state).encode_whole()).1.bytes;
        // A relay reserves this much for a checkpoint.
        let reserved = 2 * (size + state.len());
        let (of_heap, of_peak) = (size as f64 / heap as f64, reserved as f64 / peak as f64);
        println!(
            "{name:17} stored {:>7}, decoded {size:>7}, heap {heap:>7} (x{of_heap:.2}), reserved {reserved:>8}, peak {peak:>8} (x{of_peak:.2})",
            state.len()
        );
        let is_covered = peak.max(packed_peak) <= reserved + FIXED_BYTES;
        let is_close = (0.5..=2.0).contains(&of_heap) && is_covered && of_peak <= 2.25;
        off.extend((!is_close).then_some(name));
    }
    assert!(off.is_empty(), "{off:?}");
}
