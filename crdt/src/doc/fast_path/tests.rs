//! Holds the fast paths against the general ones.

mod lists;

use crate::ReplicaId;
use crate::state::EventLog;
use crate::testing::test;
use crate::{ChangeKind, Changes, Delta, Doc, Edit, EditError, ImportError, MergeError};
use proptest::prelude::*;

const NOW: u64 = 1_700_000_000_000;

/// [`Doc::merge`] through the general path.
fn merge_general(doc: &mut Doc, delta: &Delta) -> Result<Changes, MergeError> {
    doc.merge_with_effects(delta, EventLog::default())
}

/// [`Doc::merge_encoded`] through the general path.
fn merge_bytes_general(doc: &mut Doc, bytes: &[u8]) -> Result<Changes, ImportError> {
    Ok(merge_general(doc, &Delta::decode(bytes)?)?)
}

/// Asserts that merging `bytes` through the fast paths and through the general path gives the same result and state.
fn check_merges(doc: &Doc, bytes: &[u8]) {
    let mut doc = doc.clone();
    if bytes.len() % 2 == 1 {
        // Leave a local edit uncommitted. Its delta must not depend on the changes that are merged after it.
        let mut edit = doc.edit(NOW);
        edit.text("t")
            .insert(0, "own")
            .expect("offset 0 is in bounds");
    }
    let [mut long, mut event, mut silent] = [doc.clone(), doc.clone(), doc.clone()];
    let merged = merge_bytes_general(&mut long, bytes);
    match (event.merge_encoded(bytes), &merged) {
        // A list reports its operations in their order, while the general path reports all removals first.
        (Ok(short), Ok(long)) if lists::is_list(bytes) => {
            lists::check_events((&doc, &event), &short, long);
        }
        (short, long) => assert_eq!(&short, long),
    }
    assert_eq!(silent.merge_without_events(bytes), merged.map(drop));
    for mut short in [event, silent] {
        short.assert_invariants();
        assert_eq!(short.save(), long.save());
        assert_eq!(short.version(), long.version());
        let news = |copy: &Doc| copy.delta_since(doc.version());
        assert_eq!(news(&short), news(&long));
        let next = |doc: &mut Doc| {
            let mut edit = doc.edit(NOW);
            // A damaged delta may have created another kind under that name.
            edit.mix_kinds();
            edit.text("t")
                .insert(0, "mine")
                .expect("offset 0 is in bounds");
            edit.commit()
        };
        let mut long = long.clone();
        assert_eq!(short.edit(NOW).commit(), long.edit(NOW).commit());
        for _ in 0..2 {
            assert_eq!(next(&mut short), next(&mut long));
        }
    }
}

/// Makes the edit that the code `what` selects. Most codes edit the root text `t`.
fn write(edit: &mut Edit<'_>, (what, at, len): (u8, usize, usize)) {
    let name = if what % 24 == 15 { "u" } else { "t" };
    let mut text = edit.text(name);
    let all = text.extent().chars;
    let start = at.min(all);
    let end = (start + len).min(all);
    let end_of_text = all.saturating_sub(at % 3);
    match what % 24 {
        0..4 => text.insert(end_of_text, "x"),
        4 => text.insert(start, "é🌊"),
        5 => text.insert(start, &"words and ".repeat(1 + at % 2 * 2)),
        6 => text.insert(0, "y"),
        7 => text.delete(end_of_text.saturating_sub(1)..end_of_text),
        8 => text.delete(start..end),
        9 => text.replace(start..end, "new"),
        10 => text.mark(
            crate::Unit::Chars,
            start..end,
            "bold",
            true,
            crate::Expand::After,
        ),
        11 => edit.map("m").set("k", len > 2),
        12 => edit.map("m").text("t").insert(0, "deep"),
        13 => edit.list("l").insert(0, "one"),
        16 => edit.list("l").push(len as u32),
        17 => edit.set("s").add(at as u32 % 3),
        18 => edit.counter("c").add(if len > 2 { 2 } else { -1 }),
        19 => edit.map("m").delete("k").map(drop),
        20..24 => write_block(edit, (what, at, len)),
        14 => text
            .insert(start, "gone")
            .and_then(|()| text.delete(start..start + 4)),
        _ => text.insert(start, "z"),
    }
    .expect("the edit is in bounds");
}

/// Makes an edit in a nested container.
fn write_block(edit: &mut Edit<'_>, (what, at, len): (u8, usize, usize)) -> Result<(), EditError> {
    let mut chunk = edit.list("page");
    let blocks = chunk.len();
    if blocks == 0 || what % 24 == 20 {
        return chunk.insert_map(at.min(blocks))?.set("level", 0);
    }
    if len == 5 {
        let at = at % blocks;
        return chunk.delete(at..at + 1);
    }
    let mut block = chunk.map(at % blocks)?;
    match what % 24 {
        21 => block.set("level", len as u32),
        22 => block.text("text").insert(0, "first"),
        _ => {
            let mut text = block.text("text");
            let end = text.extent().chars;
            text.insert(end, "x")
        }
    }
}

/// Generates XOR masks that corrupt a byte. It favours small changes, which are the most likely to still decode.
fn flips() -> impl Strategy<Value = u8> {
    prop_oneof![any::<u8>(), 1..8u8, (0..8u8).prop_map(|bit| 1 << bit)]
}

/// A case of these tests takes up to a second without optimisation, so they run a quarter of their cases below full scale.
fn slow_cases(full: u32) -> ProptestConfig {
    let is_full_scale = std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some();
    crate::testing::cases(if is_full_scale { full } else { full / 4 })
}

proptest! {
    #![proptest_config(slow_cases(64))]

    /// Two replicas edit and sync at random. The fast paths must match the general ones.
    #[test]
    fn fast_and_general_paths_give_same_results_for_random_edits(
        steps in prop::collection::vec((0..2usize, any::<u8>(), 0..40usize, 0..6usize, 0..9u8), 1..60),
        damage in prop::collection::vec((0..40usize, flips()), 4),
    ) {
        let new = |id| Doc::new(ReplicaId::new(id));
        let (mut writers, mut unsent) = ([new(1), new(2)], [Vec::new(), Vec::new()]);
        let (mut short, mut long) = (new(3), new(3));
        for (i, (who, what, at, len, then)) in steps.into_iter().enumerate() {
            let now = NOW + i as u64 * 7_000;
            // Collecting events forces the general path.
            let mut watched = writers[who].clone();
            let mut edit = watched.edit(now).watch();
            write(&mut edit, (what, at, len));
            drop(edit);
            let mut edit = writers[who].edit(now);
            write(&mut edit, (what, at, len));
            drop(edit);
            prop_assert_eq!(watched.save(), writers[who].save());
            writers[who].assert_invariants();
            if then == 0 {
                // Leave the edit uncommitted, so that the next delta includes it.
                continue;
            }
            let mut twin = writers[who].clone();
            let delta = writers[who].edit(now).commit();
            let bytes = twin.edit(now).commit_encoded();
            prop_assert_eq!(Delta::decode(&bytes), Ok(delta.clone()));
            prop_assert!(lists::is_list(&bytes) || bytes == delta.encode());
            prop_assert_eq!(twin.edit(now).commit(), writers[who].edit(now).commit());
            prop_assert_eq!(&delta, &watched.edit(now).commit());
            unsent[1 - who].push(delta.clone());
            check_merges(&short, &bytes);
            for &(at, byte) in &damage {
                let mut bytes = bytes.clone();
                let at = at % bytes.len();
                bytes[at] ^= byte;
                check_merges(&short, &bytes);
                check_merges(&short, &bytes[..at]);
            }
            let (a, b) = (short.merge(&delta), merge_general(&mut long, &delta));
            prop_assert_eq!(a, b);
            prop_assert_eq!(short.save(), long.save());
            prop_assert_eq!(short.version(), long.version());
            prop_assert_eq!(short.merge(&delta), merge_general(&mut long, &delta));
            short.assert_invariants();
            if then < 3 {
                for delta in std::mem::take(&mut unsent[who]) {
                    writers[who].merge(&delta).expect("deltas arrive in order");
                }
                writers[who].assert_invariants();
            }
        }
        let mine = |doc: &mut Doc| {
            doc.edit(NOW).text("t").insert(0, "mine").expect("offset 0 is in bounds");
            (doc.edit(NOW).commit(), doc.delta_since(&crate::VersionVector::new()))
        };
        prop_assert_eq!(mine(&mut short), mine(&mut long));
    }
}

/// Replaces, drops or inserts a byte at each position of each kind of encoded keystroke. Whenever the keystroke
/// decoder accepts the result, the general decoder must agree.
#[test]
fn fast_and_general_decoders_agree_on_corrupt_keystrokes() {
    let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
    let mut reader = Doc::new(ReplicaId::new(4));
    let firsts = [
        (0, 0..0, "ebb and flow"),
        (1, 4..4, "tide "),
        (2, 6..6, "sea"),
    ];
    let keystrokes = [
        (2, 9..9, "s"),
        (2, 7..7, "é🌊"),
        (2, 7..8, ""),
        (2, 6..9, "x"),
        (2, 1..1, "y"),
        (0, 2..4, ""),
        (1, 1..12, "new"),
        (1, 2..6, ""),
    ];
    for (number, (who, range, text)) in firsts.into_iter().chain(keystrokes).enumerate() {
        let mut edit = docs[who].edit(NOW);
        edit.text("t").replace(range, text).unwrap();
        let bytes = edit.commit_encoded();
        let is_taken = |bytes: &[u8]| reader.clone().merge_keystroke(bytes, |_| false).is_some();
        assert_eq!(is_taken(&bytes), number >= docs.len(), "{number}");
        for at in 0..=bytes.len() {
            let (before, rest) = bytes.split_at(at);
            let after = rest.get(1..).unwrap_or_default();
            let with = |byte| [rest, after].map(|rest| [before, &[byte], rest].concat());
            let damaged = (0..=u8::MAX)
                .flat_map(with)
                .chain([[before, after].concat()]);
            for bytes in damaged.filter(|bytes| is_taken(bytes)) {
                let [mut short, mut long] = [reader.clone(), reader.clone()];
                assert_eq!(
                    short.merge_encoded(&bytes),
                    merge_bytes_general(&mut long, &bytes),
                    "{bytes:x?}"
                );
                let news = |copy: &Doc| copy.delta_since(reader.version());
                assert_eq!(news(&short), news(&long), "{bytes:x?}");
            }
        }
        for doc in docs.iter_mut().chain([&mut reader]) {
            doc.merge_without_events(&bytes).unwrap();
        }
    }
}

/// Flips each bit of each kind of encoded single operation. Whenever the fast path accepts the result, the
/// general path must agree.
#[test]
fn fast_and_general_merges_agree_on_corrupt_single_operations() {
    type Do = fn(&mut Edit<'_>, i64) -> Result<(), EditError>;
    let changes: [Do; 7] = [
        |edit, n| edit.map("m").set("k", format!("new {n}")),
        |edit, n| edit.map("m").set("other", n),
        |edit, n| edit.list("page").map(0)?.set("level", n),
        |edit, _| edit.list("page").push(4),
        |edit, n| edit.set("s").add(n),
        |edit, _| edit.counter("c").add(-5),
        |edit, _| edit.text("t").insert(0, "né"),
    ];
    let mut docs = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
    let mut edit = docs[0].edit(NOW);
    edit.list("page")
        .insert_map(0)
        .unwrap()
        .set("a", 0)
        .unwrap();
    for change in changes {
        change(&mut edit, -1).unwrap();
    }
    let start = edit.commit();
    for doc in &mut docs {
        doc.merge(&start).unwrap();
    }
    // Replica 1 writes twice in a row to cover deltas with few dependencies. A delta omits those that its author's
    // previous delta listed, so in the second round it references another replica only to overwrite that replica's value.
    let turns = [1, 1, 0]
        .into_iter()
        .flat_map(|who| changes.map(|change| (who, change)));
    for (number, (who, change)) in turns.enumerate() {
        let mut edit = docs[who].edit(NOW);
        change(&mut edit, i64::try_from(number).unwrap()).unwrap();
        let bytes = edit.commit_encoded();
        let reader = &docs[2];
        assert!(reader.clone().merge_compact(&bytes).is_some(), "{number}");
        check_merges(reader, &bytes);
        for bit in 0..8 * bytes.len() {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            if reader.clone().merge_compact(&bytes).is_some() {
                check_merges(reader, &bytes);
            }
        }
        for doc in &mut docs {
            doc.merge_without_events(&bytes).unwrap();
            assert_eq!(
                doc.merge_compact(&bytes),
                None,
                "a duplicate does not take the fast path"
            );
        }
    }
}

proptest! {
    #![proptest_config(crate::testing::cases(64))]

    /// Three replicas write, delete and replace the keys of two maps concurrently, several in each delta.
    #[test]
    fn writes_to_one_map_merge_like_any_other_delta(
        steps in prop::collection::vec((0..3usize, 0..2usize, prop::collection::vec(0..16u8, 2..4), 0..3u8), 1..40),
        damage in (0..80usize, flips()),
    ) {
        let mut writers = [1, 2, 3].map(|id| Doc::new(ReplicaId::new(id)));
        let mut reader = Doc::new(ReplicaId::new(4));
        for (who, shape, writes, then) in steps {
            let (mut edit, shape) = (writers[who].edit(NOW), ["a", "b"][shape]);
            for what in writes {
                let (mut shapes, key) = (edit.map("shapes"), ["x", "y", "z"][usize::from(what % 3)]);
                match what {
                    12 => shapes.delete(shape).map(drop),
                    13 => shapes.map(shape).delete(key).map(drop),
                    14 => shapes.map(shape).text(key).insert(0, "t"),
                    _ => shapes.map(shape).set(key, u32::from(what)),
                }
                .unwrap();
            }
            let mut bytes = edit.commit_encoded();
            check_merges(&reader, &bytes);
            let before = reader.clone();
            reader.merge_encoded(&bytes).unwrap();
            if let Some(byte) = bytes.get_mut(damage.0) {
                *byte ^= damage.1;
                check_merges(&before, &bytes);
            }
            if then > 0 {
                let news = reader.encode_since(writers[who].version());
                writers[who].merge_encoded(&news).unwrap();
            }
        }
    }
}

/// A second writer that uses the same replica ID can create a character with the dot of an existing formatting mark.
#[test]
fn character_with_same_dot_as_formatting_mark_is_rejected() {
    let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    ada.edit(NOW).text("t").insert(0, "Hello").unwrap();
    let before = ada.edit(NOW).commit();
    let mut thief = ada.clone();
    let mut edit = ada.edit(NOW);
    let mut text = edit.text("t");
    text.mark(crate::Unit::Chars, 1..4, "bold", true, crate::Expand::After)
        .unwrap();
    drop(edit);
    let mark = ada.edit(NOW).commit();
    thief.edit(NOW).text("t").insert(2, "xyz").unwrap();
    let stolen = thief.edit(NOW).commit();
    let whole = thief.delta_since(&crate::VersionVector::new());
    ben.merge(&before).unwrap();
    ben.merge(&mark).unwrap();
    let dot = crate::Dot::new(ReplicaId::new(1), mark.to().get(ReplicaId::new(1)));
    for delta in [stolen, whole] {
        let was = ben.save();
        assert_eq!(ben.merge(&delta), Err(MergeError::DotConflict { dot }));
        let merged = ben.merge_encoded(&delta.encode());
        assert_eq!(merged, Err(MergeError::DotConflict { dot }.into()));
        assert_eq!(ben.save(), was);
        ben.assert_invariants();
    }
}

#[test]
fn keystrokes_take_the_fast_path() {
    let (mut ada, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    ada.edit(NOW).text("t").insert(0, "Hello").unwrap();
    ben.merge(&ada.edit(NOW).commit()).unwrap();
    for what in [0, 4, 5, 6, 7, 8, 9, 7, 7, 0] {
        // Choose an offset at which the deleted characters have consecutive dots, as the fast path requires.
        let at = if matches!(what, 8 | 9) { 7 } else { 2 };
        let mut edit = ada.edit(NOW);
        write(&mut edit, (what, at, 2));
        drop(edit);
        let mut out = vec![7];
        assert!(ada.clone().inner.commit_fast(&mut out), "{what}");
        let mut same = vec![7];
        ada.clone().commit_into(&mut same);
        assert_eq!(same, out, "{what}");
        let delta = ada.edit(NOW).commit();
        assert_eq!(out[1..], delta.encode(), "{what}");
        ada.commit_into(&mut same);
        assert_eq!(same, out, "a second commit appends nothing");
        let changes = ben.clone().merge(&delta).ok();
        let told_long = ben.clone().merge_keystroke(&out[1..], |_| false);
        assert_eq!(told_long, changes, "{what}");
        let mut patch = None;
        let rest = ben.clone().merge_keystroke(&out[1..], |keystroke| {
            assert!(keystroke.is_in(&keystroke.path()));
            patch = Some((
                keystroke.path(),
                keystroke.at,
                keystroke.deleted,
                keystroke.inserted.len(),
            ));
            true
        });
        if let Some((path, at, deleted, inserted)) = patch {
            let Some(ChangeKind::Text(event)) = changes.as_ref().and_then(|all| all.of(&path))
            else {
                panic!("it is told of another container")
            };
            assert_eq!(event[0].at, at, "{what}");
            assert_eq!(event[0].deleted, deleted, "{what}");
            assert_eq!(
                event.last().map(|last| last.inserted.len()),
                Some(inserted),
                "{what}"
            );
            assert_eq!(rest, Some(Changes::default()), "{what}");
        } else {
            assert_eq!(rest, changes, "{what}");
        }
        assert!(ben.apply_op(&delta).is_some(), "{what}");
        assert!(
            ben.apply_op(&delta).is_none(),
            "a duplicate does not take the fast path"
        );
        assert_eq!(ada.canonical(), ben.canonical());
    }
}

/// Several replicas create the same container concurrently.
#[test]
fn creating_a_container_takes_the_fast_path() {
    type Do = fn(&mut Edit<'_>);
    let firsts: [Do; 5] = [
        |edit| edit.text("t").insert(0, "né").unwrap(),
        |edit| edit.map("m").map("n").list("l").push(1).unwrap(),
        |edit| edit.map("m").set("k", "v").unwrap(),
        |edit| edit.set("s").add(1).unwrap(),
        |edit| edit.map("m").counter("c").add(2).unwrap(),
    ];
    for (number, first) in firsts.into_iter().enumerate() {
        let (mut short, mut long) = (Doc::new(ReplicaId::new(8)), Doc::new(ReplicaId::new(9)));
        for id in 1..5 {
            let mut doc = Doc::new(ReplicaId::new(id));
            let mut edit = doc.edit(NOW + id * 7_000);
            first(&mut edit);
            drop(edit);
            let mut out = Vec::new();
            assert!(doc.clone().inner.commit_fast(&mut out), "{number}");
            let delta = doc.edit(NOW).commit();
            assert_eq!(out, delta.encode(), "{number}");
            let changes = merge_general(&mut long, &delta).unwrap();
            assert_eq!(short.apply_op(&delta), Some(changes), "{number}");
            assert_eq!(short.save(), long.save(), "{number}");
            short.assert_invariants();
        }
    }
}
