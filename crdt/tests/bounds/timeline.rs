//! The peak memory of operations on a timeline, from which a relay derives its limit on histories.

use driftwood_crdt::{Delta, Doc, ReplicaId, Timeline};

use crate::checks;
use crate::content::{ROUNDS, WORKLOADS};
use crate::estimate::build;

/// A relay reserves this multiple of the decoded size of a history or its document, whichever is larger.
const FACTOR: f64 = 3.0;

/// The tables of the compressor, which do not grow with the input.
const FIXED_BYTES: usize = 1 << 20;

fn size(delta: &[u8]) -> u64 {
    Delta::decode_within(delta, usize::MAX).unwrap().unwrap().1 as u64
}

pub(crate) fn operations_fit_their_reservations() {
    let mut over = Vec::new();
    for &(name, write) in WORKLOADS {
        let (mut doc, mut timeline) = (Doc::new(ReplicaId::new(1)), Timeline::default());
        let mut peaks = [0.0_f64; 4];
        for round in 0..ROUNDS {
            let before = doc.encode_whole();
            // With a second deleter, a recording also looks for restored content.
            let mut other = Doc::new(ReplicaId::new(2 + round as u64));
            other.merge(&doc.whole()).unwrap();
            let mut edit = other.edit(0);
            edit.map("meta").set("secret", "a").unwrap();
            let first = edit.commit_encoded();
            doc.merge_encoded(&first).unwrap();
            let mut edit = doc.edit(0);
            write(&mut edit, round);
            edit.map("meta").erase("secret").unwrap();
            edit.map("meta").set("secret", "b").unwrap();
            let log = [first, edit.commit_encoded()];

            let (state, stored) = (doc.encode_whole(), timeline.to_bytes());
            // A relay measures the document's log: its last checkpoint, and the deltas since.
            let document = size(&before) + size(&log[0]) + size(&log[1]);
            let larger = timeline.decoded_bytes().max(document);
            let read = |bytes: &[u8]| Timeline::from_bytes(bytes).unwrap();
            let (_, redact) = checks::measure(|| read(&stored).redact(build(&state), &log));
            let (recorded, record) = checks::measure(|| {
                let timeline = read(&stored).record(build(&state), &log, 0).unwrap();
                timeline.to_bytes()
            });
            timeline = read(&recorded);
            timeline.close();
            let (alone, newest) = (timeline.decoded_bytes(), timeline.versions().len() - 1);
            let (_, thin) = checks::measure(|| read(&recorded).retain(&vec![false; newest]));
            let (_, compare) =
                checks::measure(|| read(&recorded).compare(newest.checked_sub(1), newest));
            let costs = [
                (record, larger),
                (redact, larger),
                (thin, alone),
                (compare, alone),
            ];
            for (peak, (cost, base)) in peaks.iter_mut().zip(costs) {
                *peak = peak.max(cost.bytes.saturating_sub(FIXED_BYTES) as f64 / base as f64);
            }
        }
        let [record, redact, thin, compare] = peaks;
        println!(
            "{name:17} history {:>8}, stored {:>7}: record x{record:.1}, redact x{redact:.1}, thin x{thin:.1}, compare x{compare:.1}",
            timeline.decoded_bytes(),
            timeline.to_bytes().len(),
        );
        over.extend(peaks.iter().any(|&it| it > FACTOR).then_some(name));
    }
    assert!(over.is_empty(), "{over:?}");
}
