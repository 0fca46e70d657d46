//! Instruction limits for the worst-case deltas and the fuzz corpus. The limits apply to 64 KiB of input. At that size,
//! an algorithm that is quadratic in the number of items exceeds them.

use driftwood_crdt::{Cursor, Delta, Doc, Journal, ReplicaId, VersionVector};

use crate::instructions::Counter;
use crate::shapes::{SHAPES, chain, fitting, left_of, prose, removing};
use crate::{checks, inhabited, packed, replay, sizes};

const SIZE: usize = 64 << 10;
const MILLION: u64 = 1_000_000;

/// The instruction limit for decoding or merging a delta, and for reading a document's values.
const BASIC_MAX: u64 = 300 * MILLION;
/// The instruction limit for resolving all formatting marks of a document, reloading it, or removing its content.
const BULK_MAX: u64 = 750 * MILLION;
/// The instruction limit for a call that rewrites a whole document.
const REWRITE_MAX: u64 = 2_000 * MILLION;

pub(crate) fn check(counter: &mut Counter) {
    insertions_into_long_texts(counter);
    transactions(counter);
    for size in sizes(&[SIZE]) {
        for (name, make) in SHAPES {
            let input = fitting(size, make);
            let doc = receive(counter, name, &input);
            // Also measure the same content as a full state and compressed, because a sender may choose either encoding.
            let whole = doc.encode_since(&VersionVector::new());
            for (encoding, bytes) in [("full state", whole), ("compressed", packed(&input))] {
                let what = format!("{name}, {encoding}: decode");
                let max = max_for(&input);
                let _ = counter.limit(&what, max, || Delta::decode(&bytes));
            }
            if size == SIZE {
                use_document(counter, name, &doc);
            }
        }
    }
    let bomb = packed(&vec![0; 64 << 20]);
    let decoded = counter.limit("64 MiB of zeros: decode", BASIC_MAX, || {
        Delta::decode(&bomb)
    });
    assert!(decoded.is_err());
    corpus(counter);
}

/// Measures a small transaction in a document of 30,000 records. Work in proportion to a container would exceed the limit.
fn transactions(counter: &mut Counter) {
    let (mut doc, mut nodes) = (Doc::new(ReplicaId::new(1)), Vec::new());
    let filled = doc.transact(1, |edit| {
        (0..30_000).try_for_each(|at| {
            edit.map("map").map(&at.to_string()).set("done", false)?;
            edit.list("list").insert_map(at)?.set("done", false)?;
            nodes.push(edit.tree("tree").create(nodes.get(at / 8).copied(), 0)?);
            edit.text("text").insert(at / 2, "x")
        })
    });
    filled.expect("valid writes");
    let mut run = |at: usize, fails: bool| {
        let result = doc.transact(2, |edit| {
            edit.map("map").delete(&at.to_string())?;
            edit.list("list").delete(at..at + 1)?;
            (0..40).try_for_each(|_| edit.list("list").insert(at, 1))?;
            edit.tree("tree").delete(nodes[29_000 + at])?;
            edit.text("text").replace(at..at + 2, "y")?;
            edit.text("text").insert(usize::from(fails) << 20, "z")
        });
        assert_eq!(result.is_err(), fails);
    };
    // The first calls build the containers' indexes.
    (0..20).for_each(|at| run(at, at % 2 == 0));
    counter.limit("a failed transaction", 2 * MILLION, || run(500, true));
    counter.limit("a successful transaction", 2 * MILLION, || run(600, false));
}

/// The instruction limit for decoding or merging `input`.
fn max_for(input: &[u8]) -> u64 {
    BASIC_MAX * input.len().div_ceil(SIZE) as u64
}

/// Decodes a delta, and merges it into an empty document and into one with content. Returns the document that started empty.
fn receive(counter: &mut Counter, name: &str, input: &[u8]) -> Doc {
    let max = max_for(input);
    let delta = counter.limit(&format!("{name}: decode"), max, || Delta::decode(input));
    let delta = delta.expect("a valid delta");
    let (mut empty, mut filled) = (Doc::new(ReplicaId::new(9)), inhabited());
    for (what, doc) in [("merge", &mut empty), ("merge into filled", &mut filled)] {
        let merged = counter.limit(&format!("{name}: {what}"), max, || doc.merge(&delta));
        merged.expect("no gap");
    }
    empty
}

/// Measures two merges: thousands of runs inserted just before a deep chain of runs, and thousands of runs that split
/// one long run.
fn insertions_into_long_texts(counter: &mut Counter) {
    let before = fitting(SIZE, |n| left_of(n, |_| 2));
    let within = fitting(SIZE, |n| left_of(n, |i| 3 * i));
    for (name, inputs) in [
        ("before a chain", [fitting(SIZE, chain), before]),
        ("within a run", [fitting(SIZE, prose), within]),
    ] {
        let mut doc = Doc::new(ReplicaId::new(9));
        for input in inputs {
            let delta = Delta::decode(&input).expect("a valid delta");
            let what = format!("{name}: insert");
            let merged = counter.limit(&what, BASIC_MAX, || doc.merge(&delta));
            merged.expect("the document has the parents");
        }
    }
}

/// Reads a document, reloads it, removes all its content and restores it.
fn use_document(counter: &mut Counter, name: &str, doc: &Doc) {
    let replica = ReplicaId::new(8);
    let seqs = doc.version().get(ReplicaId::new(7));
    let remove = Delta::decode(&removing(seqs)).expect("a valid delta");
    let empty = Doc::new(replica);
    let revert = |from: &Doc, to: &Doc| {
        let mut doc = from.clone();
        let _ = doc.set_replica(replica);
        doc.revert_to(to, 1).expect("within the limits");
        assert_eq!(doc.to_value(), to.to_value());
    };
    let calls: [(&str, u64, &dyn Fn()); 7] = [
        ("to_value", BASIC_MAX, &|| drop(doc.to_value())),
        ("segments", BULK_MAX, &|| drop(doc.text("").segments())),
        ("nodes", BASIC_MAX, &|| drop(doc.tree("").nodes())),
        ("save and load", BULK_MAX, &|| {
            drop(Doc::load(replica, &doc.save()).expect("a fresh snapshot loads"));
        }),
        ("remove all", BULK_MAX, &|| {
            doc.clone().merge(&remove).expect("no gap");
        }),
        ("revert to empty", REWRITE_MAX, &|| revert(doc, &empty)),
        ("revert to full", REWRITE_MAX, &|| revert(&empty, doc)),
    ];
    for (what, max, call) in calls {
        counter.limit(&format!("{name}: {what}"), max, call);
    }
}

/// Runs the engine on each fuzz target's corpus files. Most files are tiny, so each batch of files shares one instruction limit.
fn corpus(counter: &mut Counter) {
    const BATCH: usize = 32;
    let targets: [replay::Target; 7] = [
        ("delta", |bytes| drop(Delta::decode(bytes))),
        ("value", |bytes| {
            drop(Delta::decode(&checks::with_value(bytes)));
        }),
        ("version", |bytes| drop(VersionVector::decode(bytes))),
        ("cursor", |bytes| drop(Cursor::decode(bytes))),
        ("journal", |bytes| {
            drop(Journal::from_bytes(bytes));
            drop(Journal::from_bytes(&checks::sealed(checks::JOURNAL, bytes)));
        }),
        ("saved", |bytes| {
            let replica = ReplicaId::new(9);
            drop(Doc::load(replica, bytes));
            drop(Doc::load(replica, &checks::sealed(checks::SAVED, bytes)));
        }),
        ("merge", |bytes| {
            if let Ok(delta) = Delta::decode(bytes) {
                drop(Doc::new(ReplicaId::new(9)).merge(&delta));
                drop(checks::filled().merge(&delta));
            }
        }),
    ];
    for (target, call) in targets {
        for batch in replay::files(target).chunks(BATCH) {
            let what = format!("the batch from {}", batch[0].0.display());
            counter.limit(&what, BASIC_MAX, || {
                for (_, bytes) in batch {
                    call(bytes);
                }
            });
        }
    }
}
