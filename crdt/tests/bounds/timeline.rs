//! The peak memory of operations on a timeline, from which a relay derives its limit on histories.

use driftwood_crdt::{Delta, Doc, Edit, ReplicaId, Timeline};

use crate::checks;

/// A relay reserves this multiple of the decoded sizes of a history and its document.
const FACTOR: f64 = 7.0;

/// The tables of the compressor, which do not grow with the input.
const FIXED_BYTES: usize = 1 << 20;

const ROUNDS: u64 = 8;

/// Returns letters that hardly compress.
fn noise(seed: u64, len: usize) -> String {
    let mut state = seed;
    let letters = (0..len).map(|_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        char::from(b'0' + (state >> 58) as u8)
    });
    letters.collect()
}

type Round = fn(&mut Edit<'_>, u64);

const WORKLOADS: [(&str, Round); 6] = [
    ("pasted text", |edit, round| {
        edit.text("t").insert(0, &noise(round, 300_000)).unwrap();
    }),
    ("typed text", |edit, round| {
        for step in 0..2_000 {
            let len = round as usize * 4_000 + step * 2;
            let at = (step * 7_919) % (len + 1);
            edit.text("t").insert(at, &noise(round, 3)).unwrap();
            edit.text("t").delete(at / 2..at / 2 + 1).unwrap();
        }
    }),
    ("replaced value", |edit, round| {
        edit.map("m").set("k", noise(round, 200_000)).unwrap();
    }),
    ("map entries", |edit, round| {
        for key in 0..2_000 {
            edit.map("m").set(&format!("{round} {key}"), 1).unwrap();
        }
    }),
    ("records", |edit, _| {
        for _ in 0..500 {
            let mut list = edit.list("l");
            let mut record = list.insert_map(0).unwrap();
            record.set("done", false).unwrap();
            record.text("title").insert(0, "Milk").unwrap();
        }
    }),
    ("tree nodes", |edit, _| {
        for _ in 0..1_000 {
            let node = edit.tree("t").create(None, 0).unwrap();
            edit.tree("t").data(node).set("k", 1).unwrap();
        }
    }),
];

fn build(state: &[u8]) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc.merge_without_events(state).unwrap();
    doc
}

pub(crate) fn operations_fit_their_reservations() {
    let mut over = Vec::new();
    for (name, write) in WORKLOADS {
        let (mut doc, mut timeline) = (Doc::new(ReplicaId::new(1)), Timeline::default());
        let mut peaks = [0.0_f64; 4];
        for round in 0..ROUNDS {
            // With a second deleter, a recording also looks for restored content.
            let mut other = Doc::new(ReplicaId::new(2 + round));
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
            let document = Delta::decode_within(&state, usize::MAX).unwrap().unwrap().1 as u64;
            let both = timeline.decoded_bytes() + document;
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
                (record, both),
                (redact, both),
                (thin, alone),
                (compare, alone),
            ];
            for (peak, (cost, size)) in peaks.iter_mut().zip(costs) {
                *peak = peak.max(cost.bytes.saturating_sub(FIXED_BYTES) as f64 / size as f64);
            }
        }
        let [record, redact, thin, compare] = peaks;
        println!(
            "{name:15} history {:>8}, stored {:>7}: record x{record:.1}, redact x{redact:.1}, thin x{thin:.1}, compare x{compare:.1}",
            timeline.decoded_bytes(),
            timeline.to_bytes().len(),
        );
        over.extend(peaks.iter().any(|&it| it > FACTOR).then_some(name));
    }
    assert!(over.is_empty(), "{over:?}");
}
