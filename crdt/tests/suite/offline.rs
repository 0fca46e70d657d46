//! Two replicas edit offline for a long time and then merge. Such a large delta makes the engine rebuild the sequence.

use crate::testing::test;
use driftwood_crdt::{ChangeKind, Changes, Doc, Edit, ReplicaId};
use proptest::prelude::*;

/// A text edit: a position, a length to delete and an index into [`WORDS`]. Each is reduced modulo its valid range.
type Step = (usize, usize, usize);

/// The strings to insert.
const WORDS: [&str; 4] = ["", "n", "é🌊", "drift"];

/// Applies the steps and returns one encoded delta per step.
fn write(doc: &mut Doc, steps: &[Step]) -> Vec<Vec<u8>> {
    let mut last = doc.text("text").to_string().chars().count();
    let each = steps.iter().zip(0..).map(|(&(at, gone, come), number)| {
        let mut edit = doc.edit(number * 1_000);
        step(&mut edit, &mut last, at, gone, WORDS[come % WORDS.len()]);
        edit.commit().encode()
    });
    each.collect()
}

fn step(edit: &mut Edit<'_>, last: &mut usize, at: usize, gone: usize, come: &str) {
    let mut text = edit.text("text");
    let len = text.extent().chars;
    // About half of the edits continue where the previous one ended.
    let at = if at.is_multiple_of(2) {
        *last
    } else {
        at % (len + 1)
    };
    let gone = (gone % 5).min(len - at);
    text.replace(at..at + gone, come)
        .expect("the offset is in the text");
    *last = at + come.chars().count();
    // Edit the list only sometimes, so that some characters have consecutive dots.
    if gone == 0 {
        return;
    }
    let mut items = edit.list("list");
    let place = at % (items.len() + 1);
    items
        .insert(place, "item")
        .expect("the index is in the list");
    if gone > 1 {
        items
            .delete(place / 2..place / 2 + 1)
            .expect("there is one");
    }
}

/// The text and the list length that result from applying the patches of a merge.
fn shown(before: &Doc, changes: &Changes) -> (String, usize) {
    let mut units: Vec<u16> = before.text("text").to_string().encode_utf16().collect();
    let mut len = before.list("list").len();
    for (_, change) in changes.iter() {
        match change {
            ChangeKind::Text(patches) => {
                for patch in patches {
                    let start = patch.at.utf16;
                    let end = start + patch.deleted.utf16;
                    units.splice(start..end, patch.inserted.encode_utf16());
                }
            }
            ChangeKind::List(patches) => {
                for patch in patches {
                    len = len + patch.inserted - patch.deleted;
                }
            }
            _ => {}
        }
    }
    let text = String::from_utf16(&units).expect("no character is cut in two");
    (text, len)
}

proptest! {
    #![proptest_config(crate::testing::cases(64))]

    #[test]
    fn bulk_merge_equals_incremental_merge(
        base in prop::collection::vec(any::<Step>(), 0..40),
        apart in prop::array::uniform2(prop::collection::vec(any::<Step>(), 0..300)),
    ) {
        let mut docs = [1, 2].map(|id| Doc::new(ReplicaId::new(id)));
        write(&mut docs[0], &base);
        // Make the first replica's last edit before the initial sync an append, so that its offline edits can extend
        // the same run.
        let len = docs[0].text("text").to_string().chars().count();
        write(&mut docs[0], &[(len, 0, 3)]);
        let known = docs[0].delta_since(docs[1].version());
        docs[1].merge(&known).expect("no dependency is missing");
        let deltas = [0, 1].map(|who| write(&mut docs[who], &apart[who]));
        for (who, other) in [(0, 1), (1, 0)] {
            let (mut whole, mut each) = (docs[who].clone(), docs[who].clone());
            let delta = docs[other].delta_since(docs[who].version());
            let changes = whole.merge(&delta).expect("no dependency is missing");
            for delta in &deltas[other] {
                each.merge_encoded(delta).expect("no dependency is missing");
            }
            whole.assert_invariants();
            prop_assert_eq!(whole.canonical(), each.canonical());
            let (text, len) = shown(&docs[who], &changes);
            prop_assert_eq!(text, whole.text("text").to_string());
            prop_assert_eq!(len, whole.list("list").len());
        }
    }
}
