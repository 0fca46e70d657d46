//! The compact and the compressed encodings of a delta.

use crate::docs::{doc, exchange, write};
use crate::testing::test;
use driftwood_crdt::codec::Writer;
use driftwood_crdt::{Delta, Doc, Edit, EditError, Expand, Kind, ReplicaId, Unit, VersionVector};
use proptest::prelude::*;

const NOW: u64 = 1_700_000_000_000;
const ADA: u64 = 0x9e37_79b9_7f4a_7c15;
const BEN: u64 = 0xbf58_476d_1ce4_e5b9;

fn is_compact(bytes: &[u8]) -> bool {
    bytes[0] & 0xc0 != 0
}

/// A document that has a text, a list, a map, a set and a counter.
fn base() -> Doc {
    let mut ada = doc(ADA);
    write(&mut ada, NOW, |e| {
        e.text("t").insert(0, "Hello").unwrap();
        e.list("l").push(0).unwrap();
        e.map("m").map("n").map("o").set("k", false).unwrap();
        e.set("s").add("x").unwrap();
        e.counter("c").add(1).unwrap();
    });
    ada
}

/// Encoded deltas of one edit each, which two replicas made concurrently on [`base`].
fn steps() -> Vec<(&'static str, Vec<u8>)> {
    steps_and_writers().0
}

fn steps_and_writers() -> (Vec<(&'static str, Vec<u8>)>, [Doc; 2]) {
    type Do = fn(&mut Edit<'_>) -> Result<(), EditError>;
    let edits: [(&str, Do); 21] = [
        ("a character at the end", |e| e.text("t").insert(5, "x")),
        ("another one", |e| e.text("t").insert(6, "é")),
        ("one before", |e| e.text("t").insert(1, "🌊")),
        ("a word", |e| e.text("t").insert(2, "néw words")),
        ("a character deleted", |e| e.text("t").delete(3..4)),
        ("more deleted", |e| e.text("t").delete(5..8)),
        ("replaced", |e| e.text("t").replace(0..1, "abc")),
        ("several runs deleted", |e| e.text("t").delete(1..6)),
        ("several replaced", |e| e.text("t").replace(0..4, "abcdef")),
        ("an element", |e| e.list("l").insert(1, "two")),
        ("an element deleted", |e| e.list("l").delete(0..1)),
        ("a value", |e| e.map("m").set("k", "v")),
        ("a value again", |e| e.map("m").set("k", 7)),
        ("a value far below", |e| {
            e.map("m").map("n").map("o").set("k", true)
        }),
        ("an element of a set", |e| e.set("s").add("y")),
        ("a counter", |e| e.counter("c").add(-3)),
        ("the first of a text", |e| e.text("new").insert(0, "né")),
        ("the first far below", |e| {
            e.map("a").map("b").list("c").push(1)
        }),
        ("the first in what is there", |e| {
            e.map("m").map("new").set("k", 1)
        }),
        ("the first of a set", |e| {
            e.map("m").map("n").set_at("set").add("x")
        }),
        ("the first of a counter", |e| e.map("m").counter("c").add(9)),
    ];
    let mut ada = base();
    let mut ben = doc(BEN);
    ben.merge(&ada.whole()).unwrap();
    let mut steps = Vec::new();
    for (second, writer) in [&mut ada, &mut ben].into_iter().enumerate() {
        for (at, (name, edit)) in (1..).zip(edits) {
            let delta = write(writer, NOW + at * 61_001 + second as u64, |e| {
                edit(e).unwrap();
            });
            steps.push((name, delta.encode()));
        }
    }
    (steps, [ada, ben])
}

#[test]
fn single_edits_encode_as_compact_deltas() {
    let (steps, [mut ada, mut ben]) = steps_and_writers();
    let mut reader = doc(3);
    reader.merge(&base().whole()).unwrap();
    for (name, bytes) in steps {
        assert!(is_compact(&bytes), "{name}");
        let delta = Delta::decode(&bytes).unwrap();
        assert_eq!(delta.canonical(), bytes, "{name}");
        let mut after = vec![1, 2];
        delta.encode_into(&mut after);
        assert_eq!(
            (&after[..2], &after[2..]),
            (&[1, 2][..], &bytes[..]),
            "{name}"
        );
        let merged = reader.merge(&delta);
        assert!(merged.is_ok(), "{name}: {merged:?}");
        reader.assert_invariants();
    }
    exchange(&mut ada, &mut ben);
    assert_eq!(reader.canonical(), ada.canonical());
    assert_eq!(reader.to_value(), ada.to_value());
}

#[test]
fn corrupted_compact_deltas_are_rejected_or_keep_invariants() {
    for (name, bytes) in steps() {
        for end in 0..bytes.len() {
            assert!(Delta::decode(&bytes[..end]).is_err(), "{name} cut at {end}");
        }
        let longer = [&bytes[..], &[0]].concat();
        assert!(Delta::decode(&longer).is_err(), "{name}");
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut altered = bytes.clone();
                altered[at] ^= 1 << bit;
                let Ok(delta) = Delta::decode(&altered) else {
                    continue;
                };
                let own = delta.encode();
                // A flipped bit can yield the older encoding, which also includes the container's name. Here that name is empty.
                let is_named = own == bytes && altered[at] == 0;
                assert!(own == altered || is_named, "{name}: one encoding");
                assert_eq!(Delta::decode(&own), Ok(delta.clone()), "{name}");
                let mut copy = doc(3);
                let _ = copy.merge(&delta);
                copy.assert_invariants();
            }
        }
    }
}

/// Compares two writes within one millisecond. Only the second has a nonzero timestamp counter.
#[test]
fn timestamp_counter_of_zero_is_omitted_from_the_encoding() {
    let mut ada = doc(ADA);
    write(&mut ada, NOW, |e| e.map("m").set("k", 1).unwrap());
    let [first, second] = [2, 3].map(|value| {
        let delta = write(&mut ada, NOW + 1, |e| e.map("m").set("k", value).unwrap());
        let bytes = delta.encode();
        assert!(is_compact(&bytes));
        assert_eq!(Delta::decode(&bytes).unwrap(), delta);
        bytes
    });
    assert_eq!(first.len() + 3, second.len());
}

/// An insertion with a Fugue parent omits the container's path, whoever wrote the parent. A keystroke or a paste is
/// therefore as small in a nested container as in a root container.
#[test]
fn insert_next_to_existing_element_omits_container_path() {
    let (mut ada, mut ben) = (doc(ADA), doc(BEN));
    for doc in [&mut ada, &mut ben] {
        write(doc, NOW, |e| e.map("own").set("k", 1).unwrap());
    }
    write(&mut ada, NOW, |e| {
        e.text("t").insert(0, "It").unwrap();
        let mut page = e.list("a page of notes");
        let mut block = page.insert_map(0).unwrap();
        block.text("the text of it").insert(0, "It").unwrap();
        block.list("tags").push("first").unwrap();
    });
    exchange(&mut ada, &mut ben);
    write(&mut ben, NOW, |e| e.map("own").set("k", 2).unwrap());
    exchange(&mut ada, &mut ben);
    for typed in ["s", "", &"pasted ".repeat(20)] {
        let in_block = |e: &mut Edit<'_>, end| {
            let mut page = e.list("a page of notes");
            let mut block = page.map(0).unwrap();
            if typed.is_empty() {
                block.list("tags").insert(end - 1, "more").unwrap();
            } else {
                block.text("the text of it").insert(end, typed).unwrap();
            }
        };
        let at_top = write(&mut ada, NOW, |e| e.text("t").insert(2, "s").unwrap());
        let first = write(&mut ada, NOW, |e| in_block(e, 2));
        let second = write(&mut ada, NOW, |e| in_block(e, 3));
        assert!(!has(&second.encode(), "text") && !has(&second.encode(), "tags"));
        if typed == "s" {
            assert!(second.encode().len() <= at_top.encode().len() + 1);
        }
        for delta in [at_top, first, second] {
            assert_eq!(Delta::decode(&delta.encode()).unwrap(), delta);
            ben.merge_encoded(&delta.encode()).unwrap();
        }
        assert_eq!(ben.to_value(), ada.to_value());
    }
}

fn has(bytes: &[u8], needle: &str) -> bool {
    bytes.windows(needle.len()).any(|w| w == needle.as_bytes())
}

#[test]
fn keystroke_takes_at_most_twenty_bytes() {
    let mut ada = doc(ADA);
    write(&mut ada, NOW, |e| e.text("t").insert(0, "It").unwrap());
    let mut sizes = Vec::new();
    for stroke in 0..20_000 {
        let len = ada.text("t").len();
        let now = NOW + stroke * 200;
        let delta = write(&mut ada, now, |e| match stroke % 7 {
            6 => e.text("t").delete(len - 1..len).unwrap(),
            _ if stroke % 50 == 0 => e.text("t").insert(len / 3, "x").unwrap(),
            _ => e.text("t").insert(len, "y").unwrap(),
        });
        sizes.push(delta.encode().len());
    }
    let average = sizes.iter().sum::<usize>() as f64 / sizes.len() as f64;
    assert!(average < 18.0, "{average}");
    assert!(sizes.iter().all(|&size| size <= 20));
}

/// A delta that fits the compact encoding must use it.
#[test]
fn full_encoding_of_compact_delta_is_rejected() {
    let mut out = Writer::new();
    out.raw(&[0x08 | 1 | 2]);
    out.varint(NOW / 60_000);
    out.byte(1);
    out.u64_le(ADA);
    // The delta covers sequence number 2, which removes the content written by sequence number 1.
    let rest = |len: u8| [1, 1, 1, 1, 1, 0, 1, 4, 0, 1, 2, len];
    let head = out.into_vec();
    let of = |len| Delta::decode(&[&head[..], &rest(len)].concat());
    assert_eq!(
        of(1).unwrap_err().reason(),
        "non-canonical delta: compact encoding required"
    );
    // Older versions used the full encoding for a removal of several runs, so that encoding must still decode.
    let two = [&head[..], &[1, 3, 1, 1, 1, 0, 1, 8, 0, 2, 2, 4, 1, 1]].concat();
    let delta = Delta::decode(&two).unwrap();
    let bytes = delta.encode();
    assert!(is_compact(&bytes) && bytes.len() < two.len());
    assert_eq!(Delta::decode(&bytes).unwrap(), delta);
}

/// A large text, some of it deleted, and many keys.
fn large() -> Doc {
    let mut ada = doc(ADA);
    write(&mut ada, NOW, |e| {
        let words = "the quick brown fox jumps over the lazy dog; ".repeat(60);
        e.text("t").insert(0, &words).unwrap();
        for at in 0..80_u32 {
            let place = at as usize;
            e.text("t").delete(place * 9..place * 9 + 2).unwrap();
            e.text("t").insert(place * 11, "né").unwrap();
            e.map("m").set(&format!("key {at}"), at).unwrap();
        }
    });
    ada
}

#[test]
fn large_delta_is_compressed_and_round_trips() {
    let ada = large();
    let whole = ada.whole();
    let (bytes, plain) = (whole.encode(), whole.canonical());
    assert_eq!(bytes[0], 0x11);
    assert!(
        bytes.len() * 3 < plain.len() * 2,
        "{} of {}",
        bytes.len(),
        plain.len()
    );
    assert_eq!(Delta::decode(&bytes).unwrap(), whole);
    assert_eq!(Delta::decode(&plain).unwrap(), whole);
    let saved = ada.save();
    assert!(saved.len() < plain.len());
    let loaded = Doc::load(ReplicaId::new(BEN), &saved).unwrap();
    assert_eq!(loaded.canonical(), ada.canonical());
    assert_ne!(ada.canonical()[0], 0x11);
    for end in 0..bytes.len() {
        assert!(Delta::decode(&bytes[..end]).is_err(), "cut at {end}");
    }
    for at in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[at] ^= 1 << (at % 8);
        if let Ok(delta) = Delta::decode(&altered) {
            let again = Delta::decode(&delta.encode()).unwrap();
            assert_eq!(again.canonical(), delta.canonical());
        }
    }
}

/// This text would compress beyond the ratio that the decoder accepts. The encoder must still compress it, up to that ratio.
#[test]
fn repeatedly_prepended_text_is_compressed_and_still_decodes() {
    for (letters, part) in [(6_000, 2), (100_000, 1)] {
        let mut ada = doc(ADA);
        write(&mut ada, NOW, |e| {
            (0..letters).for_each(|_| e.text("t").insert(0, "a").unwrap());
        });
        let (bytes, plain) = (ada.whole().encode(), ada.canonical());
        println!("{letters} letters: {} of {}", bytes.len(), plain.len());
        assert!(bytes.len() * part < plain.len());
        assert_eq!(Delta::decode(&bytes).unwrap(), ada.whole());
        let loaded = Doc::load(ReplicaId::new(BEN), &ada.save()).unwrap();
        assert_eq!(loaded.canonical(), plain);
    }
}

/// Writes to a container of each kind. The containers exist after the first round.
fn write_everywhere(edit: &mut Edit<'_>, round: u32) -> Result<(), EditError> {
    let mut text = edit.text("t");
    text.insert(0, "some words")?;
    text.delete(2..4)?;
    text.mark(Unit::Chars, 0..3, "bold", round, Expand::After)?;
    edit.map("m").set("same", round)?;
    edit.map("m").set(&format!("k{round}"), true)?;
    edit.list("l").push(round)?;
    edit.set("s").add(round)?;
    edit.counter("c").add(2)?;
    edit.tree("n").create(None, 0).map(drop)
}

/// Encoding straight from the document gives the same bytes as building a `Delta` and encoding that.
#[test]
fn encoding_many_containers_directly_equals_encoding_their_delta() {
    const BLOCKS: usize = 70;
    let mut docs = [doc(ADA), doc(BEN)];
    for round in 0..4 {
        let writer = &mut docs[round as usize % 2];
        let since = writer.version().clone();
        let mut edit = writer.edit(NOW + u64::from(round) * 70_000);
        write_everywhere(&mut edit, round).unwrap();
        for at in 0..BLOCKS {
            let mut page = edit.list("page");
            let mut block = page.insert_map(at).unwrap();
            block.set("kind", "p").unwrap();
            block.text("text").insert(0, "typed").unwrap();
            if at % 9 == 0 {
                block.text("text").delete(1..2).unwrap();
                block.list("tags").push(at as u32).unwrap();
            }
        }
        drop(edit);
        let mut twin = writer.clone();
        let delta = writer.edit(NOW).commit();
        assert_eq!(twin.edit(NOW).commit_encoded(), delta.encode());
        assert_eq!(
            writer.encode_since(&since),
            writer.delta_since(&since).encode()
        );
        let [ada, ben] = &mut docs;
        exchange(ada, ben);
    }
}

proptest! {
    #![proptest_config(crate::testing::cases(64))]

    #[test]
    fn deltas_round_trip(edits in prop::collection::vec((0usize..9, 0usize..40, "\\PC{1,5}"), 1..40)) {
        let (mut ada, mut ben) = (doc(ADA), doc(BEN));
        for (number, (what, at, text)) in edits.into_iter().enumerate() {
            let writer = if what % 2 == 0 { &mut ada } else { &mut ben };
            let len = writer.text("t").len();
            let delta = write(writer, NOW + number as u64 * 7_000, |e| match what {
                0..=2 => e.text("t").insert(at.min(len), &text).unwrap(),
                3 | 4 if len > 0 => e.text("t").replace(at % len..len.min(at % len + 2), &text).unwrap(),
                5 => _ = e.text("t").delete(len.min(at)..len.min(at + 3)),
                6 => e.list("l").push(text.clone()).unwrap(),
                7 => _ = e.map("m").map(&text).set("k", at as u32),
                _ => _ = e.map("m").create(&text, Kind::Set),
            });
            if delta.is_empty() {
                continue;
            }
            let bytes = delta.encode();
            prop_assert_eq!(&Delta::decode(&bytes).unwrap(), &delta);
            if at % 5 == 0 {
                ada.merge(&ben.delta_since(ada.version())).unwrap();
                ben.merge(&ada.delta_since(ben.version())).unwrap();
            }
        }
        let whole = ada.delta_since(&VersionVector::new());
        prop_assert_eq!(&Delta::decode(&whole.encode()).unwrap(), &whole);
        prop_assert_eq!(&Delta::decode(&whole.canonical()).unwrap(), &whole);
    }
}
