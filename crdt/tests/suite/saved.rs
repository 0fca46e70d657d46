//! Snapshots that store large texts and maps in chunks. A loaded document behaves like the original, and a corrupted
//! snapshot is either rejected or yields a valid document.

// These tests take snapshots apart with libraries that the WebAssembly build does not have.
#![cfg(not(target_arch = "wasm32"))]

use crate::docs::{assert_behaves_like_original, doc};
use driftwood_crdt::{Delta, Doc, LoadError, MergeError, ReplicaId, Side, Unit, VersionVector};
use proptest::prelude::*;

/// The offset of the first byte after the checksum and the empty removal log.
const START: usize = 10;
/// The byte at [`START`] in a snapshot that has chunks.
const PAGED: u8 = 0x20;

/// A text edit: the position in thousandths of the length, the number of characters to delete, and the text to insert.
type Stroke = (usize, usize, String);

fn strike(doc: &mut Doc, now_ms: u64, (at, deleted, inserted): &Stroke) {
    let len = doc.text("t").len();
    let start = at * len / 1_000;
    let end = (start + deleted).min(len);
    let mut edit = doc.edit(now_ms);
    edit.text("t")
        .replace(start..end, inserted)
        .expect("inside");
    let _ = edit.commit();
}

/// Generates edits that leave the text of [`written`] long enough for a chunk.
fn strokes() -> impl Strategy<Value = Vec<Stroke>> {
    prop::collection::vec((0..=1_000usize, 0..20usize, "[a-zé🌊]{0,9}"), 0..24)
}

/// Two replicas that edit a large text concurrently and sync every five edits.
fn written(strokes: &[Stroke]) -> [Doc; 2] {
    let mut docs = [doc(1), doc(2)];
    let mut edit = docs[0].edit(0);
    let prose = "It was a bright cold day in April, and the clocks were striking thirteen. ";
    edit.text("t")
        .insert(0, &prose.repeat(20))
        .expect("the start");
    edit.map("m").set("title", "1984").expect("a short key");
    let _ = edit.commit();
    let whole = docs[0].whole();
    docs[1]
        .merge(&whole)
        .expect("the delta has no dependencies");
    for (number, stroke) in strokes.iter().enumerate() {
        strike(&mut docs[number % 2], number as u64 * 40_000, stroke);
        if number % 5 == 4 {
            exchange(&mut docs);
        }
    }
    docs
}

fn exchange([one, other]: &mut [Doc; 2]) {
    one.merge(&other.whole())
        .expect("the delta has no dependencies");
    other
        .merge(&one.whole())
        .expect("the delta has no dependencies");
    assert_eq!(one.canonical(), other.canonical());
}

proptest! {
    #![proptest_config(crate::testing::cases(48))]

    #[test]
    fn loaded_text_behaves_like_the_original(
        before in strokes(),
        after in strokes(),
        looks: bool,
        is_own: bool,
    ) {
        let [mut kept, mut other] = written(&before);
        let saved = kept.save();
        prop_assert_eq!(kept.save(), saved.clone(), "a second time");
        let load = if is_own { Doc::load_own } else { Doc::load };
        let mut loaded = load(ReplicaId::new(1), &saved).expect("just saved");
        prop_assert_eq!(loaded.save(), saved, "untouched");
        prop_assert_eq!(loaded.text("t").to_string(), kept.text("t").to_string());
        prop_assert_eq!(loaded.text("t").extent(), kept.text("t").extent());
        prop_assert_eq!(loaded.text("t").segments(), kept.text("t").segments());
        prop_assert_eq!(loaded.to_value(), kept.to_value());
        if looks {
            let at = kept.text("t").len() / 2;
            let cursor = |doc: &Doc| doc.text("t").cursor(Unit::Chars, at, Side::Left).expect("inside");
            prop_assert_eq!(cursor(&loaded), cursor(&kept));
        }
        assert_behaves_like_original(&mut loaded, &mut kept, &mut other, &after, strike);
    }
}

proptest! {
    #![proptest_config(crate::testing::cases(48))]

    /// A full state that is encoded in chunks decodes to the same delta, and merges into both empty and non-empty documents.
    #[test]
    fn chunked_full_state_merges_into_empty_and_non_empty_documents(
        before in strokes(),
        after in strokes(),
    ) {
        let [mut kept, mut other] = written(&before);
        let sent = kept.encode_since(&VersionVector::new());
        prop_assert_eq!(sent[0], PAGED);
        let delta = kept.delta_since(&VersionVector::new());
        prop_assert_eq!(Delta::decode(&sent), Ok(delta.clone()));
        let (from, to) = Delta::span(&sent).expect("just written");
        prop_assert_eq!((&from, &to), (delta.from(), delta.to()));
        let changes = doc(3).merge(&delta).expect("the delta has no dependencies");
        prop_assert_eq!(doc(3).merge_encoded(&sent), Ok(changes));
        let mut there = doc(4);
        strike(&mut there, 1, &(0, 0, "there".to_owned()));
        there.merge_without_events(&sent).expect("the delta has no dependencies");
        prop_assert!(there.text("t").len() == kept.text("t").len() + 5);

        let mut empty = doc(1);
        empty.merge_without_events(&sent).expect("the delta has no dependencies");
        prop_assert_eq!(empty.version(), kept.version());
        assert_behaves_like_original(&mut empty, &mut kept, &mut other, &after, strike);
    }
}

#[test]
fn fragmented_and_highly_compressible_texts_round_trip() {
    let makes: [fn(&mut Doc); 4] = [
        // Alternating live characters and tombstones.
        |doc| {
            let mut edit = doc.edit(0);
            edit.text("t")
                .insert(0, &"ab".repeat(1_500))
                .expect("the start");
            for at in 0..1_500 {
                edit.text("t").delete(at..at + 1).expect("inside");
            }
        },
        // Prepended characters, each in a different minute.
        |doc| {
            for now in 0..1_500 {
                doc.edit(now * 60_000)
                    .text("t")
                    .insert(0, "é")
                    .expect("the start");
            }
        },
        // One repeated character, which compresses beyond the decoder's expansion limit.
        |doc| {
            let text = "a".repeat(3 << 20);
            doc.edit(0).text("t").insert(0, &text).expect("the start");
        },
        // Several highly compressible texts, and one text that is too short to get its own chunk.
        |doc| {
            for name in ["a", "b", "c"] {
                let text = "a".repeat(500_000);
                doc.edit(0)
                    .map("m")
                    .text(name)
                    .insert(0, &text)
                    .expect("the start");
            }
            doc.edit(0).text("short").insert(0, "b").expect("the start");
        },
    ];
    for make in makes {
        let mut doc = doc(1);
        make(&mut doc);
        let saved = doc.save();
        let mut loaded = Doc::load(ReplicaId::new(2), &saved).expect("just saved");
        assert!(loaded.save() == saved);
        assert_eq!(loaded.to_value(), doc.to_value());
        loaded
            .edit(0)
            .text("other")
            .insert(0, "c")
            .expect("the start");
        assert_eq!(loaded.text("other").len(), 1);
        assert!(Doc::load(ReplicaId::new(3), &loaded.save()).is_ok());
        assert!(
            Doc::load(ReplicaId::new(2), &saved)
                .expect("again")
                .canonical()
                == doc.canonical()
        );
    }
}

/// Enough keys to fill several chunks.
const KEYS: usize = if cfg!(debug_assertions) { 70 } else { 9_000 };

/// An action on a large map. The fields are the replica, the first key's position (in thousandths of all keys), and the
/// key count.
#[derive(Clone, Debug)]
enum Turn {
    Set(usize, usize, usize),
    Delete(usize, usize, usize),
    Nest(usize, usize),
    Exchange,
    Save(usize),
    Reload(usize),
}

fn turns() -> impl Strategy<Value = Vec<Turn>> {
    let place = || (0..2usize, 0..1_100usize);
    let turn = prop_oneof![
        6 => (place(), 1..4usize).prop_map(|((who, at), count)| Turn::Set(who, at, count)),
        4 => (place(), 1..30usize).prop_map(|((who, at), count)| Turn::Delete(who, at, count)),
        1 => place().prop_map(|(who, at)| Turn::Nest(who, at)),
        3 => Just(Turn::Exchange),
        4 => (0..2usize).prop_map(Turn::Save),
        2 => (0..2usize).prop_map(Turn::Reload),
    ];
    prop::collection::vec(turn, 0..40)
}

fn take_turn(docs: &mut [Doc; 2], now: u64, turn: &Turn) {
    let keys = |at: usize, count| (at * KEYS / 1_000..).take(count).map(|key| key.to_string());
    match *turn {
        Turn::Set(who, at, count) => {
            let mut edit = docs[who].edit(now);
            for key in keys(at, count) {
                edit.map("m")
                    .set(&key, now.cast_signed())
                    .expect("a short key");
            }
        }
        Turn::Delete(who, at, count) => {
            let mut edit = docs[who].edit(now);
            for key in keys(at, count) {
                edit.map("m").delete(&key).expect("a short key");
            }
        }
        Turn::Nest(who, at) => {
            let mut edit = docs[who].edit(now);
            let key = keys(at, 1).next().expect("one");
            edit.map("m")
                .text(&key)
                .insert(0, "in it")
                .expect("the start");
        }
        Turn::Exchange => exchange(docs),
        Turn::Save(who) => check_saved(&docs[who]),
        Turn::Reload(who) => {
            let replica = docs[who].replica();
            docs[who] = Doc::load(replica, &docs[who].save()).expect("just saved");
        }
    }
}

fn check_saved(doc: &Doc) {
    let saved = doc.save();
    assert!(doc.save() == saved, "a second time");
    let loaded = Doc::load(ReplicaId::new(9), &saved).expect("just saved");
    #[cfg(debug_assertions)]
    loaded.assert_invariants();
    assert!(loaded.canonical() == doc.canonical());
    assert!(loaded.save() == saved, "untouched");
    assert_eq!(loaded.to_value(), doc.to_value());
}

proptest! {
    #![proptest_config(crate::testing::cases(96))]

    #[test]
    fn map_snapshot_reflects_every_edit(turns in turns()) {
        let mut docs = [doc(1), doc(2)];
        let mut edit = docs[0].edit(0);
        for (key, value) in (0..KEYS).zip(0i64..) {
            edit.map("m").set(&key.to_string(), value).expect("a short key");
        }
        let _ = edit.commit();
        for (now, turn) in (1..).zip(&turns) {
            take_turn(&mut docs, now * 7_000, turn);
        }
        docs.iter().for_each(check_saved);
        exchange(&mut docs);
        docs.iter().for_each(check_saved);
    }
}

/// A reloaded replica's clock continues from its own latest timestamp, whichever chunk of the snapshot holds that timestamp.
#[test]
fn timestamps_keep_increasing_after_loading_large_map() {
    let mut doc = doc(1);
    for key in 0..KEYS {
        doc.edit(5_000)
            .map("m")
            .set(&key.to_string(), 1)
            .expect("a short key");
    }
    let in_the_middle = doc.edit(9_000).map("m").set("33", 2);
    in_the_middle.expect("a short key");
    let mut loaded = Doc::load(ReplicaId::new(1), &doc.save()).expect("just saved");
    loaded.edit(0).map("m").set("0", 2).expect("a short key");
    let written = &loaded.map("m").conflicts("0")[0];
    assert_eq!(written.value, 2.into());
    assert!(written.stamp.millis() >= 9_000, "{:?}", written.stamp);
}

/// Splits a snapshot with one large text into the header, the two uncompressed chunks and the rest.
fn taken_apart(saved: &[u8]) -> (Vec<u8>, [Vec<u8>; 2], Vec<u8>) {
    let mut input = driftwood_crdt::codec::Reader::new(&saved[START..]);
    assert_eq!(input.raw(2), Ok(&[PAGED, 2][..]), "two chunks");
    let chunks = [(); 2].map(|()| {
        assert_eq!(
            input.raw(2),
            Ok(&[2, 0][..]),
            "of container 2 and all replicas"
        );
        let chunk = input.bytes().expect("a chunk");
        driftwood_crdt::codec::unpacked(chunk).unwrap_or(chunk.to_vec())
    });
    let rest = input.raw(input.remaining()).expect("all that is left");
    (vec![PAGED, 2, 2, 0], chunks, rest.to_vec())
}

/// Builds a snapshot from the header of its first chunk, the chunks of that container and the rest.
fn sealed((head, chunks, rest): (&[u8], &[Vec<u8>], &[u8])) -> Vec<u8> {
    let mut out = driftwood_crdt::codec::Writer::new();
    out.raw(head);
    out.bytes(&chunks[0]);
    for chunk in &chunks[1..] {
        out.raw(&[head[2], 0]);
        out.bytes(chunk);
    }
    out.raw(rest);
    with_checksum(&out.into_vec())
}

/// Builds a snapshot with an empty removal log.
fn with_checksum(state: &[u8]) -> Vec<u8> {
    in_format(3, &[&[0], state].concat())
}

fn in_format(format: u8, content: &[u8]) -> Vec<u8> {
    let checksum = crc32fast::hash(content).to_le_bytes();
    [&b"DWD\x1a"[..], &[format], &checksum, content].concat()
}

/// Loads arbitrary bytes without checking the history, and then uses the history. Returns the state if they loaded.
fn try_own(saved: &[u8]) -> Option<Vec<u8>> {
    let mut doc = Doc::load_own(ReplicaId::new(9), saved).ok()?;
    let (value, resaved) = (doc.to_value(), doc.save());
    let again = Doc::load_own(ReplicaId::new(9), &resaved).expect("a fresh snapshot loads");
    let state = doc.canonical();
    assert_eq!(again.canonical(), state);
    #[cfg(debug_assertions)]
    doc.assert_invariants();
    let mut other = Doc::new(ReplicaId::new(8));
    other
        .merge_without_events(&doc.encode_whole())
        .expect("a valid state");
    assert_eq!(other.to_value(), value);
    strike(&mut doc, 9_000_000, &(500, 3, "new".to_owned()));
    Doc::load(ReplicaId::new(9), &doc.save()).expect("an edited text has a valid history");
    Some(state)
}

/// Loads arbitrary bytes and exercises the text. Returns whether they loaded.
fn try_it(saved: &[u8]) -> bool {
    let loaded = Doc::load(ReplicaId::new(9), saved);
    // The bytes after the header must merge as a delta if and only if the snapshot loads.
    let sent = &saved[START..];
    let mut merged = Doc::new(ReplicaId::new(9));
    assert_eq!(merged.merge_without_events(sent).is_ok(), loaded.is_ok());
    assert_eq!(Delta::decode(sent).is_ok(), loaded.is_ok());
    let own = try_own(saved);
    let Ok(mut loaded) = loaded else {
        assert!(merged.version().is_empty());
        return false;
    };
    assert_eq!(own, Some(loaded.canonical()));
    assert_eq!(merged.canonical(), loaded.canonical());
    #[cfg(debug_assertions)]
    loaded.assert_invariants();
    let again = Doc::load(ReplicaId::new(9), &loaded.save()).expect("a fresh snapshot loads");
    assert_eq!(again.canonical(), loaded.canonical());
    strike(&mut loaded, 9_000_000, &(500, 3, "new".to_owned()));
    let mut empty = doc(8);
    empty
        .merge(&loaded.whole())
        .expect("the delta has no dependencies");
    assert_eq!(empty.canonical(), loaded.canonical());
    true
}

#[test]
fn corrupted_chunk_is_rejected_or_loads_a_valid_document() {
    let strokes: Vec<Stroke> = (0..12)
        .map(|i| (i * 83 % 1_000, i % 4, "né".repeat(i)))
        .collect();
    let [mut doc, mut other] = written(&strokes);
    doc.merge(&other.whole())
        .expect("the delta has no dependencies");
    other
        .merge(&doc.whole())
        .expect("the delta has no dependencies");
    let saved = doc.save();
    let (head, page, rest) = taken_apart(&saved);
    assert!(try_it(&sealed((&head, &page, &rest))), "compressed or not");
    // Corrupt each byte of the outline and the history, but only the first few characters.
    let outline = page[0].len() - doc.text("t").to_string().len();
    let (mut sound, mut refused) = (0, 0);
    let places = (0..outline + 9).map(|at| (0, at));
    for (chunk, at) in places.chain((0..page[1].len()).map(|at| (1, at))) {
        for change in [1u8, 2, 3, 0x7f, 0x80, 0xff] {
            let mut page = page.clone();
            page[chunk][at] = page[chunk][at].wrapping_add(change);
            if try_it(&sealed((&head, &page, &rest))) {
                sound += 1;
            } else {
                refused += 1;
            }
        }
    }
    assert!(
        sound > 0 && refused > sound,
        "{sound} sound, {refused} refused"
    );
}

/// Such runs have no parent column, which makes them the shortest that a history can hold.
#[test]
fn text_that_grows_by_one_run_each_minute_round_trips() {
    let mut doc = doc(1);
    for minute in 0..1_100 {
        strike(&mut doc, minute * 60_000, &(1_000, 0, "a".to_owned()));
    }
    assert!(try_it(&doc.save()));
}

/// The example in `docs/reference/encoding.md`, and the same text in the whole chunk that earlier releases wrote.
#[test]
fn text_chunks_match_the_test_vector() {
    let mut doc = doc(1);
    let mut edit = doc.edit(0);
    edit.text("t")
        .insert(0, &"a".repeat(1_030))
        .expect("the start");
    edit.text("t").delete(2..4).expect("inside");
    edit.text("t").insert(0, "b").expect("the start");
    edit.map("m").set("k", 1).expect("a short key");
    drop(edit);
    let vector: serde_json::Value =
        serde_json::from_str(include_str!("../../../tests/vectors/text-chunks.json"))
            .expect("JSON");
    let [visible, history, whole] =
        ["visible", "history", "whole"].map(|name| crate::vectors::bytes(&vector[name]));
    let text = doc.text("t").to_string().into_bytes();
    let (_, chunks, rest) = taken_apart(&doc.save());
    assert_eq!(chunks, [[visible, text.clone()].concat(), history]);

    let released = |whole: &[u8]| sealed((&[PAGED, 1, 2, 0], &[[whole, &text].concat()], &rest));
    assert_eq!(try_own(&released(&whole)), Some(doc.canonical()));
    let changed = (0..whole.len()).flat_map(|at| [1, 2, 0x80, 0xff].map(|change| (at, change)));
    let refused = changed.filter(|&(at, change)| {
        let mut whole = whole.clone();
        whole[at] = whole[at].wrapping_add(change);
        !try_it(&released(&whole))
    });
    assert!(refused.count() > whole.len());
}

/// Damage to a compressed history is caught by the checksum. Behind a forged checksum, it leaves the text readable and editable.
#[test]
fn own_snapshot_loads_without_its_history() {
    let strokes: Vec<Stroke> = (0..600)
        .map(|i| (i * 83 % 1_000, i % 3, "né".to_owned()))
        .collect();
    let [doc, _] = written(&strokes);
    let saved = doc.save();
    let (_, chunks, rest) = pages_of(&saved);
    let history = saved.len() - rest.len() - chunks[1].len() + 4..saved.len() - rest.len();
    assert_eq!(saved[history.start], 0x11, "the history is compressed");
    let (mut seed, mut deferred) = (1_usize, 0);
    for _ in 0..150 {
        seed = seed * 48_271 % 2_147_483_647;
        let mut damaged = saved.clone();
        damaged[history.start + seed / 8 % history.len()] ^= 1 << (seed % 8);
        assert!(matches!(
            Doc::load_own(ReplicaId::new(9), &damaged),
            Err(LoadError::Damaged)
        ));
        let forged = with_checksum(&damaged[START..]);
        if let (false, Ok(own)) = (try_it(&forged), Doc::load_own(ReplicaId::new(9), &forged)) {
            assert_eq!(own.to_value(), doc.to_value());
            deferred += 1;
        }
    }
    assert!(deferred > 75, "{deferred} invalid histories were not read");
}

#[test]
fn snapshot_chunk_with_wrong_container_or_replica_or_length_is_rejected() {
    let [doc, _] = written(&[]);
    let (head, page, rest) = taken_apart(&doc.save());
    let load = |head: &[u8], page: &[Vec<u8>]| {
        let loaded = Doc::load(ReplicaId::new(9), &sealed((head, page, &rest)));
        matches!(loaded, Err(LoadError::Decode(_) | LoadError::Merge(_)))
    };
    assert!(!load(&head, &page));
    assert!(load(&[0x20, 2, 1, 0], &page), "the container is a map");
    assert!(load(&[0x20, 2, 9, 0], &page), "there is no such container");
    assert!(load(&[0x20, 2, 2, 1, 1], &page), "there is no such replica");
    assert!(load(&[0x20, 1, 2, 0], &page[..1]), "the history is missing");
    assert!(load(&[0x20, 1, 2, 0], &page[1..]), "the content is missing");
    let mut page = page;
    page[0].pop();
    assert!(
        load(&head, &page),
        "a character less than there are elements"
    );
}

/// Combines chunks from two documents that wrote the same keys in opposite orders under one replica ID. Each chunk is
/// valid alone, but together they use a dot twice.
#[test]
fn snapshot_with_same_dot_in_two_map_chunks_is_rejected() {
    let saved = [false, true].map(|is_backwards| {
        let mut doc = doc(1);
        for turn in 0..KEYS {
            let key = if is_backwards { KEYS - 1 - turn } else { turn };
            let written = doc.edit(0).map("m").set(&format!("{key:05}"), 1);
            written.expect("a short key");
        }
        doc.save()
    });
    let [(head, own, rest), (_, other, _)] = saved.each_ref().map(|saved| {
        let mut input = driftwood_crdt::codec::Reader::new(&saved[START..]);
        let head = input
            .raw(4)
            .expect("the chunk count and the first chunk's header");
        let page = input.bytes().expect("a chunk");
        let rest = input.raw(input.remaining()).expect("all that is left");
        (head, page, rest)
    });
    let load = |page: &[u8]| {
        Doc::load(ReplicaId::new(9), &sealed((head, &[page.to_vec()], rest))).map(drop)
    };
    assert_eq!(load(own), Ok(()));
    let refused = load(other);
    assert!(
        matches!(
            refused,
            Err(LoadError::Merge(MergeError::DotConflict { .. }))
        ),
        "{refused:?}"
    );
}

/// Splits the snapshot of a large map into the header, the chunks with their own headers, and the rest.
fn pages_of(saved: &[u8]) -> (&[u8], Vec<&[u8]>, &[u8]) {
    let bytes = &saved[START..];
    let mut input = driftwood_crdt::codec::Reader::new(bytes);
    let count = input.raw(1).and_then(|_| input.varint());
    let head = &bytes[..input.offset()];
    let page = |_| {
        let start = input.offset();
        input.raw(2).and_then(|_| input.bytes()).expect("a chunk");
        &bytes[start..input.offset()]
    };
    let pages = (0..count.expect("the chunk count")).map(page).collect();
    (head, pages, &bytes[input.offset()..])
}

/// Each chunk is valid alone. Loading must detect a chunk that is out of order or newer than the snapshot's version,
/// whether it is the first or the last chunk.
#[test]
fn map_chunks_out_of_order_or_newer_than_the_snapshot_are_rejected() {
    let mut doc = doc(1);
    let set = |doc: &mut Doc, key: usize| {
        let (key, value) = (format!("{key:05}"), doc.map("m").has(&format!("{key:05}")));
        let written = doc.edit(0).map("m").set(&key, value);
        written.expect("a short key");
    };
    (0..KEYS).for_each(|key| set(&mut doc, key));
    let saved = doc.save();
    let (head, pages, rest) = pages_of(&saved);
    let refusal = |pages: &[&[u8]]| {
        let saved = with_checksum(&[head, &pages.concat(), rest].concat());
        Doc::load(ReplicaId::new(9), &saved).err()
    };
    assert_eq!(refusal(&pages), None);
    for at in [0, pages.len() - 2] {
        let mut swapped = pages.clone();
        swapped.swap(at, at + 1);
        let said = refusal(&swapped).expect("refused").to_string();
        assert!(said.contains("entries out of order"), "{said}");
    }
    for (at, key) in [(0, 0), (pages.len() - 1, KEYS - 1)] {
        let mut ahead = doc.clone();
        set(&mut ahead, key);
        let later = ahead.save();
        let mut mixed = pages.clone();
        mixed[at] = pages_of(&later).1[at];
        let said = refusal(&mixed).expect("refused").to_string();
        assert!(said.contains("operation ID outside"), "{said}");
    }
}

#[test]
fn text_chunk_newer_than_snapshot_version_is_rejected() {
    let strokes = [(100, 0, "one".to_owned()), (700, 0, "other".to_owned())];
    for ahead in 0..2 {
        let mut docs = written(&strokes);
        exchange(&mut docs);
        let (head, page, rest) = taken_apart(&docs[ahead].save());
        assert!(try_it(&sealed((&head, &page, &rest))));
        strike(&mut docs[ahead], 0, &(400, 0, "x".to_owned()));
        let (_, later, _) = taken_apart(&docs[ahead].save());
        assert!(!try_it(&sealed((&head, &later, &rest))), "{ahead}");
    }
}

#[test]
fn snapshots_and_journals_have_the_newest_format_and_earlier_ones_load() {
    let mut doc = Doc::new(ReplicaId::new(1));
    let story = "A long story. ".repeat(50);
    doc.edit(0).text("t").insert(0, &story).expect("in range");
    let behind = doc.edit(0).commit().to().clone();
    doc.edit(0).text("t").delete(2..6).expect("in range");
    doc.commit_without_delta();

    let (plain, mut with_removals) = (doc.save(), doc.save_for(&behind));
    assert_eq!([plain[4], with_removals[4]], [3, 3]);
    with_removals[4] = 2;
    let [first, second] = [in_format(1, &plain[START..]), with_removals]
        .map(|it| Doc::load(ReplicaId::new(2), &it).expect("an earlier format"));
    assert_eq!(first.canonical(), doc.canonical());
    assert_eq!(second.encode_since(&behind), doc.encode_since(&behind));

    let journal = driftwood_crdt::Journal::new(&doc);
    let mut bytes = journal.to_bytes();
    assert_eq!(std::mem::replace(&mut bytes[4], 1), 2);
    assert_eq!(driftwood_crdt::Journal::from_bytes(&bytes), Ok(journal));
}
