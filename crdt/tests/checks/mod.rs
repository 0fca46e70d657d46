//! Properties that must hold for any input bytes. The targets in `tests/fuzz/` call these checks with generated input, and
//! `crashes.rs` calls them with the corpus and every recorded crash.
//!
//! These checks limit memory. `bounds/work.rs` limits instructions, and the fuzzer has its own timeout.

use std::sync::OnceLock;

use driftwood_crdt::codec::{Writer, unpacked};
use driftwood_crdt::{
    Cursor, Delta, Doc, EditError, Expand, ImportError, Journal, Kind, ListEdit, MapEdit,
    MergeError, ReplicaId, SeedError, TextEdit, Unit, VersionVector,
};
use peak_alloc::PeakAlloc;

#[path = "../schedule/changes.rs"]
mod changes;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Bytes of memory that decoding may use per input byte, in addition to [`FREE`].
const DECODE_FACTOR: usize = 16;
/// Bytes of memory that decoding may use per input byte, for input above 64 KiB. The worst case is a run of alternating
/// tombstones and one-byte elements, where three input bytes take 80 bytes of memory.
const DECODE_FACTOR_LARGE: usize = 28;
/// Bytes of memory that decoding may use per byte of compressed input.
const DECODE_FACTOR_PACKED: usize = 64;
/// The first byte of a compressed delta. `BLOCK` marks the older LZ4 block format.
const PACKED: u8 = 0x11;
const BLOCK: u8 = 0x10;
/// The first byte of a delta that lists many containers. The low three bits are flags.
pub(crate) const WIDE: u8 = 0x18;
/// The first byte of a snapshot that stores texts in separate chunks.
pub(crate) const PAGED: u8 = 0x20;
/// The first byte of a list of operations.
pub(crate) const LIST: u8 = 0x26;
const SMALL: usize = 64 << 10;
/// Bytes of memory that merging may use per input byte. The worst case is many one-element containers, at 13 input
/// bytes each. Other deltas stay within [`DECODE_FACTOR`] when merged into an empty document; see `bounds.rs`.
const MERGE_FACTOR: usize = 80;
/// Bytes of memory that merging may use per byte of compressed input.
const MERGE_FACTOR_PACKED: usize = 160;
const FREE: usize = 1 << 20;
/// The magic bytes and format version of a saved document and of a journal.
pub(crate) const SAVED: &[u8] = b"DWD\x1a\x01";
/// The same for a saved document that has a field for the removal log.
pub(crate) const SAVED_WITH_LOG: &[u8] = b"DWD\x1a\x03";
pub(crate) const JOURNAL: &[u8] = b"DWJ\x1a\x01";

/// The resources that a measured call used.
pub(crate) struct Cost {
    /// The peak memory that the call allocated, in bytes.
    pub(crate) bytes: usize,
    /// The memory that is still allocated after the call.
    #[allow(dead_code, reason = "only the bounds tests read it")]
    pub(crate) kept: usize,
}

/// The memory limit for decoding and merging 64 KiB.
pub(crate) const SMALL_BYTES_MAX: usize = DECODE_FACTOR * SMALL + FREE;

pub(crate) fn measure<T>(call: impl FnOnce() -> T) -> (T, Cost) {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let result = call();
    let bytes = MEMORY.peak_usage().saturating_sub(before);
    let kept = MEMORY.current_usage().saturating_sub(before);
    (result, Cost { bytes, kept })
}

fn bounded<T>(len: usize, factor: usize, call: impl FnOnce() -> T) -> T {
    let (result, cost) = measure(call);
    let max = factor * len + FREE;
    assert!(cost.bytes <= max, "{} bytes for {len}", cost.bytes);
    result
}

/// Puts a header and a valid checksum before `bytes`.
pub(crate) fn sealed(header: &[u8], bytes: &[u8]) -> Vec<u8> {
    [header, &crc32fast::hash(bytes).to_le_bytes(), bytes].concat()
}

fn decode(bytes: &[u8]) -> Option<Delta> {
    let factor = match bytes.len() {
        _ if bytes.first() == Some(&PAGED) => MERGE_FACTOR_PACKED,
        _ if matches!(bytes.first(), Some(&(PACKED | BLOCK))) => DECODE_FACTOR_PACKED,
        ..=SMALL => DECODE_FACTOR,
        _ => DECODE_FACTOR_LARGE,
    };
    bounded(bytes.len(), factor, || Delta::decode(bytes)).ok()
}

/// Checks that re-encoding a decoded delta reproduces `bytes`. Returns whether `bytes` decode.
///
/// A few alternative encodings are allowed: compressed deltas, lists of operations, the full form of a compact delta that creates containers
/// or removes several runs, and the ordinary form of a delta that qualifies for the many-container ([`WIDE`]) form.
pub(crate) fn delta(bytes: &[u8]) -> bool {
    let Some(delta) = decode(bytes) else {
        return false;
    };
    let span = (delta.from().clone(), delta.to().clone());
    assert_eq!(Delta::span(bytes), Ok(span));
    let plain = delta.canonical();
    let is_packed = matches!(bytes[0], PACKED | BLOCK | PAGED | LIST);
    let in_full = bytes[0] & 0xc0 == 0 && plain[0] & 0xc0 != 0;
    let own = delta.encode();
    let is_wide = bytes[0] & !7 == WIDE && (own == bytes || own[0] == PACKED);
    // An older encoding is also valid: it includes the container's path even if the element's Fugue parent implies the container.
    let names_more = plain.len() <= bytes.len() && says_the_same(&plain, bytes);
    let is_own = is_packed || in_full || is_wide || names_more || plain == bytes;
    assert!(is_own, "a non-canonical encoding was accepted");
    let mut again = vec![7];
    delta.encode_into(&mut again);
    assert!(again[1..] == own && again[0] == 7);
    let again = Delta::decode(&again[1..]).expect("own delta");
    assert!(again.canonical() == plain, "re-encoding changed the delta");
    true
}

/// Whether two encodings of a delta differ only in how they identify the container. An explicit container path may also
/// add one ID to the delta's list of replicas.
fn says_the_same(plain: &[u8], bytes: &[u8]) -> bool {
    let alike = |(a, b): &(&u8, &u8)| a == b;
    let before = plain.iter().zip(bytes).take_while(alike).count();
    let ends = plain.iter().rev().zip(bytes.iter().rev());
    let after = ends.take_while(alike).count();
    before > 0 && before + after + 2 >= plain.len() || bytes.len() > plain.len() + 8
}

/// A document written by three replicas, with every container kind, deletions and conflicts.
pub(crate) fn filled() -> Doc {
    static FILLED: OnceLock<Doc> = OnceLock::new();
    FILLED.get_or_init(fill).clone()
}

fn fill() -> Doc {
    let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
    for round in 0..4 {
        for (number, doc) in docs.iter_mut().enumerate() {
            let mut edit = doc.edit(1_000 + round * 70_000 + number as u64);
            write(&mut edit, round as usize, number).expect("all offsets are inside");
            let _ = edit.commit();
        }
        exchange(&mut docs);
    }
    contest(&mut docs).expect("all replicas start with the same content");
    exchange(&mut docs);
    let [mut doc, ..] = docs;
    let seeded = doc.seed("seed", |edit| edit.text("seeded").insert(0, "Hello"));
    seeded.map_err(|_: SeedError| ()).expect("a seed");
    doc.collect_garbage(400_000, 0, &[]);
    doc.collect_garbage(500_000, 0, &[]);
    doc
}

fn exchange(docs: &mut [Doc; 3]) {
    let deltas = docs.each_ref().map(Doc::whole);
    for doc in docs {
        for delta in &deltas {
            doc.merge(delta).expect("the delta has no dependencies");
        }
    }
}

/// Makes concurrent edits: moves that form a cycle, and deletions of containers that another replica writes to.
fn contest(docs: &mut [Doc; 3]) -> Result<(), EditError> {
    let tops = docs[0].tree("n").children(None).to_vec();
    let [a, b, c] = tops[..3] else {
        unreachable!("some were made")
    };
    let list = docs[0].list("l");
    let map = (0..list.len()).find(|&at| list.map(at).has("in"));
    let map = map.expect("a map was inserted");
    let [one, two, three] = docs;
    let mut edit = one.edit(300_000);
    edit.tree("n").move_to(a, Some(b), 0)?;
    edit.tree("n").delete(c)?;
    edit.list("l").delete(map..map + 1)?;
    edit.list("l").move_to(0, 3)?;
    let _ = edit.commit();
    let mut edit = two.edit(300_001);
    edit.tree("n").move_to(b, Some(a), 0)?;
    edit.tree("n").data(c).set("kept", 1)?;
    edit.list("l").map(map)?.set("kept", 1)?;
    edit.list("l").move_to(0, 2)?;
    let _ = edit.commit();
    let mut edit = three.edit(300_002);
    edit.tree("n").move_to(c, Some(a), 0)?;
    edit.text("t")
        .mark(Unit::Chars, 0..5, "b", 2, Expand::Both)?;
    let _ = edit.commit();
    Ok(())
}

/// Builds the delta that answers a `MissingAnchors` error from a replica that has garbage-collected a Fugue parent.
pub(crate) fn answer() -> Delta {
    let [mut one, mut other] = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
    let mut edit = one.edit(0);
    edit.text("t").insert(0, "abc").expect("the start");
    other
        .merge(&edit.commit())
        .expect("the delta has no dependencies");
    let mut edit = one.edit(1);
    edit.text("t").delete(1..3).expect("three characters");
    let _ = edit.commit();
    one.collect_garbage(2, 0, &[]);
    one.collect_garbage(3, 0, &[]);
    let mut edit = other.edit(2);
    edit.text("t").insert(2, "d").expect("three characters");
    let refused = one.merge(&edit.commit());
    let Err(MergeError::MissingAnchors { anchors }) = refused else {
        panic!("expected MissingAnchors: {refused:?}");
    };
    other.delta_with_anchors(one.version(), &anchors)
}

/// One edit of every kind.
pub(crate) fn write(
    edit: &mut driftwood_crdt::Edit<'_>,
    round: usize,
    number: usize,
) -> Result<(), EditError> {
    edit.text("t").insert(round, "a né🌊")?;
    edit.text("t").delete(round + 1..round + 3)?;
    edit.text("t")
        .mark(Unit::Chars, 0..3, "b", true, Expand::After)?;
    edit.text("t").unmark(Unit::Chars, 1..2, "b")?;
    edit.text("t").embed(Unit::Chars, 1, "pic")?;
    edit.text("t").erase(2..3)?;
    edit.list("l").insert(0, round as u32)?;
    edit.list("l").insert_map(0)?.text("in").insert(0, "deep")?;
    edit.list("l").move_to(0, 1)?;
    let node = edit.tree("n").create(None, 0)?;
    let under = edit.tree("n").create(Some(node), 0)?;
    edit.tree("n").data(under).set("d", "data")?;
    edit.tree("n").move_to(under, None, 1)?;
    let gone = edit.tree("n").create(Some(node), 0)?;
    edit.tree("n").delete(gone)?;
    edit.map("m").set("secret", "s")?;
    edit.map("m").erase("secret")?;
    edit.map("m").set("k", number as u32)?;
    edit.map("m").set("gone", true)?;
    edit.map("m").delete("gone")?;
    edit.map("m").map("x").map("y").set("z", "w")?;
    edit.map("m").create("e", Kind::ALL[number])?;
    edit.set("s").add(round as u32)?;
    edit.counter("c").add([-1, 0, 1][number])
}

/// Merges `bytes` into an empty document and into one with content. Also checks that this merge commutes with the merge
/// of an unrelated delta.
pub(crate) fn merge(bytes: &[u8]) {
    let filled = filled();
    let empty = Doc::new(ReplicaId::new(9));
    let Some(delta) = decode(bytes) else {
        // An empty document has its own decoders, for chunks and packed records.
        for mut doc in [empty, filled] {
            let before = (doc.version().clone(), doc.encode_whole());
            let merge = || doc.merge_without_events(bytes);
            let merged = bounded(bytes.len(), MERGE_FACTOR_PACKED, merge);
            assert!(merged.is_err(), "bytes that do not decode were merged");
            assert!(
                (doc.version().clone(), doc.encode_whole()) == before,
                "rejected bytes changed the document"
            );
        }
        return;
    };
    merge_bytes(&empty, &delta, bytes);
    merge_bytes(&filled, &delta, bytes);
    // The limits for a compressed delta apply to its uncompressed size.
    let len = unpacked(bytes).map_or(bytes.len(), |plain| plain.len());
    merge_into(&empty, &delta, len);
    merge_into(&filled, &delta, len);
    let whole = filled.whole();
    let apart = |v: &VersionVector| {
        v.iter()
            .all(|(replica, _)| filled.version().get(replica) == 0)
    };
    if apart(delta.to()) {
        let (mut one, mut other) = (empty.clone(), empty);
        let first = one.merge(&delta).and_then(|_| one.merge(&whole));
        let second = other.merge(&whole).and_then(|_| other.merge(&delta));
        if first.is_ok() && second.is_ok() {
            assert!(one.canonical() == other.canonical(), "the order matters");
        }
    }
}

/// Checks that merging the encoded bytes has the same result as merging the decoded delta.
fn merge_bytes(doc: &Doc, delta: &Delta, bytes: &[u8]) {
    let mut copies = [doc.clone(), doc.clone(), doc.clone()];
    let [one, told, quiet] = &mut copies;
    let changes = one.merge(delta).map_err(ImportError::Merge);
    let merged = bounded(bytes.len(), MERGE_FACTOR_PACKED, || {
        told.merge_encoded(bytes)
    });
    let first = unpacked(bytes).map_or(bytes[0], |plain| plain[0]);
    match (&merged, &changes) {
        // The general path splits the same change into other patches than a list of operations or a chunk with revivals.
        (Ok(fast), Ok(general)) if fast != general && matches!(first, LIST | PAGED) => {
            let paths: Vec<_> = fast.iter().chain(general.iter()).map(|it| it.0).collect();
            changes::check(doc, told, fast, &paths);
            changes::check(doc, one, general, &paths);
        }
        _ => assert_eq!(merged, changes),
    }
    assert_eq!(quiet.merge_without_events(bytes), changes.map(drop));
    check_invariants(&copies[1]);
    let whole = copies.each_ref().map(Doc::canonical);
    assert!(
        whole[0] == whole[1] && whole[0] == whole[2],
        "merged otherwise"
    );
    if merged.is_ok() {
        let [one, told, _] = copies;
        edit_and_send(told, one);
    }
}

/// Edits a few containers under a new replica ID, which unpacks them. Returns the commit.
fn edit(doc: &mut Doc) -> Vec<u8> {
    let _ = doc.set_replica(ReplicaId::new(0x5eed));
    let containers = doc.changes_since(&VersionVector::new()).containers;
    let mut edit = doc.edit(1_800_000_000_000);
    for (path, _) in containers.iter().rev().take(12) {
        let node = edit.at(path);
        // The input may have left no room for an edit, or no element at its offset.
        let _ = match path.kind() {
            Kind::Map => MapEdit::from(node).set("x", "edited"),
            Kind::Text => TextEdit::from(node).replace(1..2, "edited"),
            Kind::List => ListEdit::from(node).insert(1, "edited"),
            _ => Ok(()),
        };
    }
    let commit = edit.commit_encoded();
    check_invariants(doc);
    commit
}

/// Checks that an equal `twin` merges an edit of `doc`. The edit's dependencies come from the frontier.
fn edit_and_send(mut doc: Doc, mut twin: Doc) {
    let commit = edit(&mut doc);
    if !commit.is_empty() {
        twin.merge_encoded(&commit)
            .expect("the twin has every dependency");
    }
    assert!(doc.canonical() == twin.canonical(), "an edit diverged");
}

fn merge_into(doc: &Doc, delta: &Delta, len: usize) {
    let before = doc.canonical();
    // Allow for the memory of the cloned document.
    let len = len + 2 * before.len();
    let (merged, changed) = bounded(len, MERGE_FACTOR, || {
        let mut doc = doc.clone();
        let changed = doc.merge(delta);
        (doc, changed.is_ok())
    });
    check_invariants(&merged);
    let after = merged.canonical();
    if !changed {
        assert!(after == before, "a rejected operation changed the document");
        assert!(
            merged.version() == doc.version(),
            "a rejected operation changed the document"
        );
        return;
    }
    let mut twice = merged.clone();
    twice
        .merge(delta)
        .expect("a delta that merged once merges again");
    assert!(twice.canonical() == after, "merging is not idempotent");
    let saved = merged.save();
    // After the header and the empty removal log, a saved document equals its encoded full state, unless it stores large texts in chunks.
    let nothing = VersionVector::new();
    let is_paged = saved[10] == PAGED;
    assert!(
        is_paged || saved[10..] == merged.whole().encode(),
        "saved otherwise"
    );
    let written = Delta::decode(&merged.encode_since(&nothing));
    assert!(
        written == Ok(merged.delta_since(&nothing)),
        "written otherwise"
    );
    let loaded = Doc::load(doc.replica(), &saved).expect("the merged document saves and loads");
    assert!(loaded.canonical() == after, "saving changed it");
    let _ = merged.to_value();
}

fn check_invariants(doc: &Doc) {
    #[cfg(debug_assertions)]
    doc.assert_invariants();
    let _ = doc;
}

/// Loads `bytes` as a saved document, both as is and behind each valid header and a checksum.
pub(crate) fn saved(bytes: &[u8]) {
    load(bytes);
    load(&sealed(SAVED, bytes));
    load(&sealed(SAVED_WITH_LOG, bytes));
}

fn load(bytes: &[u8]) {
    // The canonical form builds every text and list, also from a history that the load did not check.
    let load_own = || Doc::load_own(ReplicaId::new(9), bytes);
    let own = bounded(bytes.len(), MERGE_FACTOR_PACKED, load_own)
        .ok()
        .map(|doc| {
            check_invariants(&doc);
            let _ = doc.save();
            doc.canonical()
        });
    let load = || Doc::load(ReplicaId::new(9), bytes);
    if let Ok(doc) = bounded(bytes.len(), MERGE_FACTOR_PACKED, load) {
        check_invariants(&doc);
        assert!(own == Some(doc.canonical()), "loaded otherwise");
        let again = Doc::load(ReplicaId::new(9), &doc.save()).expect("a fresh snapshot loads");
        assert!(again.canonical() == doc.canonical(), "saving changed it");
        edit_and_send(load_own().expect("it loaded before"), again);
    } else if let Ok(mut doc) = load_own() {
        // Only the history is invalid. The content must stay editable, although the replica diverges.
        edit(&mut doc);
    }
}

/// Decodes `bytes` as the only value in a set.
pub(crate) fn value(bytes: &[u8]) {
    delta(&with_value(bytes));
}

/// A delta that puts a value in a set.
pub(crate) fn with_value(bytes: &[u8]) -> Vec<u8> {
    let mut out = Writer::new();
    // Header: full encoding, timestamps from minute 0, and one replica, from the empty version to dot 2. The content is
    // a set named "" with one element.
    out.raw(&[0x0a, 0, 1]);
    out.u64_le(7);
    out.raw(&[0, 1, 2, 2, 0, 0x13, 0, 0, 1]);
    out.raw(bytes);
    // The element has dot 1 and timestamp 0. The delta has no removals.
    out.raw(&[2, 0, 0, 0]);
    out.into_vec()
}

/// Decodes `bytes` as a version vector, within the memory limit.
pub(crate) fn version(bytes: &[u8]) {
    let read = || VersionVector::decode(bytes);
    if let Ok(version) = bounded(bytes.len(), DECODE_FACTOR, read) {
        assert!(
            version.encode() == bytes,
            "a non-canonical encoding was accepted"
        );
        assert!(version.includes(&version));
    }
}

/// Decodes a cursor and resolves it in a document that may not contain its element.
pub(crate) fn cursor(bytes: &[u8]) {
    let read = || Cursor::decode(bytes);
    if let Ok(cursor) = bounded(bytes.len(), DECODE_FACTOR, read) {
        assert!(
            cursor.encode() == bytes,
            "a non-canonical encoding was accepted"
        );
        let mut doc = filled();
        let (text, list) = (doc.text("t"), doc.list("l"));
        assert!(text.resolve(&cursor).chars <= text.len());
        assert!(list.resolve(&cursor) <= list.len());
        doc.collect_garbage(u64::MAX, 0, &[cursor]);
    }
}

/// Opens `bytes` as a journal, both as is and behind a valid header and checksum.
pub(crate) fn journal(bytes: &[u8]) {
    open_journal(bytes);
    open_journal(&sealed(JOURNAL, bytes));
}

fn open_journal(bytes: &[u8]) {
    let read = || Journal::from_bytes(bytes);
    let Ok(mut journal) = bounded(bytes.len(), DECODE_FACTOR_LARGE, read) else {
        return;
    };
    assert!(
        // A journal of an earlier format is written with the current number.
        journal.to_bytes()[JOURNAL.len()..] == bytes[JOURNAL.len()..],
        "a non-canonical encoding was accepted"
    );
    // Check at most 32 versions, because building each version replays all earlier changes.
    let versions: Vec<_> = journal.versions().take(32).collect();
    for version in &versions {
        if let Ok(doc) = journal.at(version) {
            check_invariants(&doc);
            assert!(doc.version() == version, "another version");
        }
    }
    let _ = journal.record(&filled().whole());
    let _ = journal.compact(&versions[versions.len() / 2]);
    let again = Journal::from_bytes(&journal.to_bytes());
    assert!(again.as_ref() == Ok(&journal), "saving changed it");
}
