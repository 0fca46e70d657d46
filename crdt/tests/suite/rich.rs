//! Rich text: marks, embeds and `apply_delta`.

use crate::docs::{doc, exchange};
use crate::testing::test;
use driftwood_crdt::{
    ChangeKind, Changes, DeltaOp, Doc, EditError, Expand, Marks, Segment, Unit, Value,
};
use proptest::prelude::*;

fn marks(pairs: &[(&str, Value)]) -> Marks {
    let owned = pairs
        .iter()
        .map(|(name, v)| ((*name).to_owned(), v.clone()));
    owned.collect()
}

fn bold() -> Marks {
    marks(&[("bold", Value::Bool(true))])
}

fn plain(text: &str) -> Segment {
    Segment {
        text: text.to_owned(),
        embed: None,
        marks: Marks::new(),
    }
}

fn insert(text: &str, marks: Marks) -> DeltaOp {
    DeltaOp::Insert(text.to_owned(), marks)
}

fn retain(len: usize) -> DeltaOp {
    DeltaOp::Retain(len, Marks::new())
}

fn apply(doc: &mut Doc, unit: Unit, ops: &[DeltaOp]) {
    doc.edit(1).text("t").apply_delta(unit, ops).unwrap();
}

#[test]
fn number_of_visible_marks_per_character_is_limited() {
    let mut doc = doc(1);
    let mut edit = doc.edit(1);
    edit.text("t").insert(0, "abc").unwrap();
    let max = driftwood_crdt::limits::MARKS_SHOWN_MAX;
    let name = |number: usize| format!("{number:04}");
    for number in 0..max + 5 {
        let (name, value) = (name(number), number as u32);
        let mut text = edit.text("t");
        text.mark(Unit::Chars, 0..3, &name, value, Expand::None)
            .unwrap();
    }
    // Removing a mark makes room for the next one.
    edit.text("t").unmark(Unit::Chars, 1..2, &name(0)).unwrap();
    let _ = edit.commit();
    let segments = doc.text("t").segments();
    let shown = |segment: &Segment| segment.marks.keys().cloned().collect::<Vec<_>>();
    let names = |range: std::ops::Range<usize>| range.map(name).collect::<Vec<_>>();
    assert_eq!(segments.len(), 3);
    assert_eq!(shown(&segments[0]), names(0..max));
    assert_eq!(shown(&segments[1]), names(1..max + 1));
    assert_eq!(shown(&segments[2]), names(0..max));
}

#[test]
fn inserted_text_gets_only_the_requested_marks() {
    let mut doc = doc(1);
    apply(&mut doc, Unit::Chars, &[insert("bold", bold())]);
    apply(
        &mut doc,
        Unit::Chars,
        &[
            retain(2),
            insert("-", Marks::new()),
            retain(2),
            insert(" not", Marks::new()),
        ],
    );
    let segments = doc.text("t").segments();
    let expected = [
        Segment {
            marks: bold(),
            ..plain("bo")
        },
        plain("-"),
        Segment {
            marks: bold(),
            ..plain("ld")
        },
        plain(" not"),
    ];
    assert_eq!(segments, expected);
    // A plain `insert` inherits the marks at its position.
    doc.edit(2).text("t").insert(9, "!").unwrap();
    assert_eq!(doc.text("t").segments()[3], plain(" not!"));
}

#[test]
fn adjacent_equal_marks_are_stored_once() {
    let italic = marks(&[("italic", Value::Bool(true))]);
    let both: Marks = bold().into_iter().chain(italic.clone()).collect();
    let ops = [
        insert("To ", Marks::new()),
        insert("be", bold()),
        insert(" or ", Marks::new()),
        insert("not", both),
        insert(" to", italic),
        insert(" be", Marks::new()),
    ];
    let mut doc = doc(1);
    apply(&mut doc, Unit::Utf16, &ops);
    // The live operations are the characters, the record of the text's creation, two bold marks and one italic mark.
    assert_eq!(doc.live_len(), "To be or not to be".len() + 1 + 3);
    // No existing mark reaches the end of the text, so this insertion needs only one new mark.
    apply(&mut doc, Unit::Utf16, &[retain(18), insert("?", bold())]);
    assert_eq!(doc.live_len(), "To be or not to be?".len() + 1 + 4);
    let shown = doc.text("t").segments();
    assert_eq!(shown.len(), ops.len() + 1);
}

#[test]
fn retain_op_can_add_or_change_or_remove_formatting() {
    let mut doc = doc(1);
    let link = |to: &str| marks(&[("link", to.into())]);
    apply(&mut doc, Unit::Chars, &[insert("see here", link("a"))]);
    let gone = marks(&[("link", Value::Null), ("bold", Value::Bool(true))]);
    apply(
        &mut doc,
        Unit::Chars,
        &[DeltaOp::Retain(4, gone), DeltaOp::Retain(2, link("b"))],
    );
    let expected = [
        Segment {
            marks: bold(),
            ..plain("see ")
        },
        Segment {
            marks: link("b"),
            ..plain("he")
        },
        Segment {
            marks: link("a"),
            ..plain("re")
        },
    ];
    assert_eq!(doc.text("t").segments(), expected);
}

#[test]
fn heading_format_does_not_expand_to_the_next_line() {
    let mut doc = doc(1);
    let header = marks(&[("header", Value::Int(1))]);
    apply(
        &mut doc,
        Unit::Chars,
        &[insert("Tides", Marks::new()), insert("\n", header)],
    );
    let marked = doc.live_len();
    // Insert a plain line after the heading. If the "header" formatting mark expanded to this line, the insertion would
    // need an extra mark to clear it.
    apply(
        &mut doc,
        Unit::Chars,
        &[retain(6), insert("ebb\n", Marks::new())],
    );
    assert_eq!(doc.live_len(), marked + 4);
    doc.edit(3)
        .text("t")
        .insert(6, "the ")
        .expect("the offset is in the text");
    assert_eq!(doc.text("t").segments()[2..], [plain("the ebb\n")]);
}

#[test]
fn embeds_keep_their_marks() {
    let mut doc = doc(1);
    let image = Value::Map([("image".to_owned(), "x.png".into())].into_iter().collect());
    let ops = [
        insert("a😀", Marks::new()),
        DeltaOp::Embed(image.clone(), bold()),
        insert("b", Marks::new()),
    ];
    apply(&mut doc, Unit::Utf16, &ops);
    let embed = Segment {
        text: "\u{fffc}".to_owned(),
        embed: Some(image),
        marks: bold(),
    };
    assert_eq!(doc.text("t").segments(), [plain("a😀"), embed, plain("b")]);
    apply(&mut doc, Unit::Utf16, &[retain(3), DeltaOp::Delete(1)]);
    assert_eq!(doc.text("t").segments(), [plain("a😀b")]);
}

#[test]
fn apply_delta_with_an_invalid_op_fails_and_changes_nothing() {
    let mut doc = doc(1);
    apply(&mut doc, Unit::Chars, &[insert("a😀b", Marks::new())]);
    let before = doc.canonical();
    let long_name = "n".repeat(driftwood_crdt::limits::KEY_BYTES_MAX + 1);
    let bad = [
        (
            retain(5),
            EditError::OutOfBounds {
                position: 5,
                len: 4,
            },
        ),
        (DeltaOp::Delete(2), EditError::SplitsCharacter { offset: 2 }),
        (
            DeltaOp::Retain(1, marks(&[("", Value::Bool(true))])),
            EditError::BadMark,
        ),
    ];
    for (op, error) in bad {
        let ops = [insert("x", bold()), op, DeltaOp::Delete(1)];
        let mut edit = doc.edit(2);
        let refused = edit.text("t").apply_delta(Unit::Utf16, &ops).unwrap_err();
        assert_eq!((refused.op, refused.error), (1, error));
        drop(edit);
        assert_eq!(doc.canonical(), before);
    }
    let ops = [insert("x", marks(&[(&long_name, Value::Bool(true))]))];
    let refused = doc.edit(2).text("t").apply_delta(Unit::Chars, &ops);
    assert!(matches!(
        refused.unwrap_err().error,
        EditError::Limit { .. }
    ));
    let huge = [retain(1), retain(usize::MAX)];
    let refused = doc.edit(2).text("t").apply_delta(Unit::Chars, &huge);
    assert_eq!(refused.unwrap_err().op, 1);
    assert_eq!(doc.canonical(), before);
}

/// A text as one entry per character: the character, its embedded value and its marks.
type Model = Vec<(char, Option<Value>, Marks)>;

fn run(model: &mut Model, ops: &[DeltaOp]) {
    let set = |marks: &Marks| -> Marks {
        let set = marks.iter().filter(|(_, value)| **value != Value::Null);
        set.map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    };
    let mut at = 0;
    for op in ops {
        match op {
            DeltaOp::Retain(len, changed) => {
                for (_, _, marks) in &mut model[at..at + len] {
                    marks.extend(changed.clone());
                    *marks = set(marks);
                }
                at += len;
            }
            DeltaOp::Insert(text, marks) => {
                for c in text.chars() {
                    model.insert(at, (c, None, set(marks)));
                    at += 1;
                }
            }
            DeltaOp::Embed(value, marks) => {
                model.insert(at, ('\u{fffc}', Some(value.clone()), set(marks)));
                at += 1;
            }
            DeltaOp::Delete(len) => drop(model.drain(at..at + len)),
        }
    }
}

fn flat(segments: Vec<Segment>) -> Model {
    let each = |segment: Segment| {
        let Segment { text, embed, marks } = segment;
        let chars: Vec<char> = text.chars().collect();
        chars
            .into_iter()
            .map(move |c| (c, embed.clone(), marks.clone()))
    };
    segments.into_iter().flat_map(each).collect()
}

fn any_marks() -> impl Strategy<Value = Marks> {
    let name = prop::sample::select(vec!["bold", "link", "colour"]);
    let value = prop::sample::select(vec![Value::Null, Value::Bool(true), "x".into()]);
    let marks = prop::collection::btree_map(name.prop_map(str::to_owned), value, 0..3);
    marks.prop_map(Marks::from_iter)
}

fn any_op() -> impl Strategy<Value = DeltaOp> {
    prop_oneof![
        (0..6usize, any_marks()).prop_map(|(len, marks)| DeltaOp::Retain(len, marks)),
        ("[a-c😀]{0,3}", any_marks()).prop_map(|(text, marks)| DeltaOp::Insert(text, marks)),
        (0..4i64, any_marks()).prop_map(|(id, marks)| DeltaOp::Embed(id.into(), marks)),
        (0..4usize).prop_map(DeltaOp::Delete),
    ]
}

/// Clamps operations to a text of length `left`.
fn fitted(ops: Vec<DeltaOp>, mut left: usize) -> Vec<DeltaOp> {
    let mut fit = |len: usize| {
        let len = len.min(left);
        left -= len;
        len
    };
    let ops = ops.into_iter().map(|op| match op {
        DeltaOp::Retain(len, marks) => DeltaOp::Retain(fit(len), marks),
        DeltaOp::Delete(len) => DeltaOp::Delete(fit(len)),
        op => op,
    });
    ops.collect()
}

proptest! {
    #![proptest_config(crate::testing::cases(256))]

    #[test]
    fn apply_delta_matches_the_model(
        steps in prop::collection::vec(prop::collection::vec(any_op(), 0..6), 1..12),
    ) {
        let (mut doc, mut other, mut model) = (doc(1), doc(2), Model::new());
        // Start with a mark that was not made by `apply_delta` and expands at both ends.
        let mut edit = doc.edit(1);
        edit.text("t").insert(0, "abcdef").unwrap();
        let colour = Expand::Both;
        edit.text("t").mark(Unit::Chars, 2..4, "colour", "x", colour).unwrap();
        drop(edit);
        model.extend(flat(doc.text("t").segments()));
        for ops in steps {
            let ops = fitted(ops, model.len());
            apply(&mut doc, Unit::Chars, &ops);
            run(&mut model, &ops);
            prop_assert_eq!(&flat(doc.text("t").segments()), &model);
            let part = model.len() / 4..model.len() / 4 * 3;
            let found = doc.text("t").segments_in(Unit::Chars, part.clone()).unwrap();
            prop_assert_eq!(&flat(found), &model[part]);
            doc.assert_invariants();
            other.merge(&doc.delta_since(other.version())).unwrap();
            prop_assert_eq!(other.canonical(), doc.canonical());
        }
        prop_assert_eq!(flat(other.text("t").segments()), model);
    }

    #[test]
    fn merge_reports_ranges_with_changed_marks(
        steps in prop::collection::vec((0usize..2, 0u8..4, 0usize..20, any_op()), 1..40),
    ) {
        let mut docs = [doc(1), doc(2)];
        for (who, way, at, op) in steps {
            let ops = fitted(vec![retain(at), op], docs[who].text("t").len());
            let mut edit = docs[who].edit(1);
            edit.text("t").apply_delta(Unit::Chars, &ops).unwrap();
            let bytes = edit.commit_encoded();
            let missed = docs[who].delta_since(docs[1 - who].version());
            let reader = &mut docs[1 - who];
            let before = flat(reader.text("t").segments());
            let changes = match way {
                0 => continue,
                1 => reader.merge(&missed).unwrap(),
                _ => reader.merge_encoded(&bytes).unwrap_or_default(),
            };
            let (now, len) = (flat(reader.text("t").segments()), reader.text("t").len());
            let kept = unchanged(before, &changes);
            prop_assert_eq!(kept.len(), len);
            for (kept, now) in kept.iter().zip(&now) {
                prop_assert!(kept.as_ref().is_none_or(|kept| kept == now));
            }
            let part = at.min(len) / 2..at.min(len);
            let found = reader.text("t").segments_in(Unit::Chars, part.clone()).unwrap();
            prop_assert_eq!(&flat(found), &now[part]);
        }
    }
}

/// Applies patches to `before`. Inserted characters, and those whose marks may have changed, become `None`.
fn unchanged<T>(before: Vec<T>, changes: &Changes) -> Vec<Option<T>> {
    let mut all: Vec<_> = before.into_iter().map(Some).collect();
    for (_, change) in changes.iter() {
        let ChangeKind::Text(patches) = change else {
            continue;
        };
        let mut patches = patches.iter();
        while let Some(patch) = patches.next() {
            let at = patch.at.chars;
            if patch.is_of_marks() {
                let end = patches.next().filter(|end| end.is_of_marks()).unwrap();
                all[at..end.at.chars].fill_with(|| None);
            } else {
                let new = patch.inserted.chars().map(|_| None);
                all.splice(at..at + patch.deleted.chars, new);
            }
        }
    }
    all
}

#[test]
fn typing_at_the_end_of_a_concurrently_added_link_does_not_extend_it() {
    let [mut ann, mut ben] = [doc(1), doc(2)];
    apply(&mut ann, Unit::Chars, &[insert("abc", bold())]);
    exchange(&mut ann, &mut ben);
    let mut edit = ben.edit(1);
    let mut text = edit.text("t");
    text.mark(Unit::Chars, 0..2, "link", "x", Expand::None)
        .unwrap();
    let link = edit.commit();
    ann.edit(1).text("t").delete(1..2).unwrap();
    ann.edit(1).text("t").insert(1, "1").unwrap();
    ann.merge(&link).unwrap();
    ann.edit(1).text("t").insert(2, "2").unwrap();
    let (typed, _, marks) = flat(ann.text("t").segments()).remove(2);
    assert_eq!((typed, marks), ('2', bold()));
}

/// Two replicas mark the same ranges with different `Expand` settings. A revert restores the first mark's setting,
/// however many marks there are.
#[test]
fn revert_restores_the_expand_setting_of_marks() {
    const MARKS: usize = 12;
    let [mut ann, mut ben] = [doc(1), doc(2)];
    let mut edit = ann.edit(0);
    edit.text("t").insert(0, &"abcd".repeat(MARKS)).unwrap();
    ben.merge(&edit.commit()).unwrap();
    let mark = |doc: &mut Doc, expand| {
        let mut edit = doc.edit(1);
        for at in 0..MARKS {
            let range = at * 4 + 1..at * 4 + 3;
            let mut text = edit.text("t");
            text.mark(Unit::Chars, range, "b", true, expand).unwrap();
        }
        edit.commit()
    };
    mark(&mut ann, Expand::Both);
    ann.merge(&mark(&mut ben, Expand::None)).unwrap();
    let then = ann.clone();
    let mut edit = ann.edit(2);
    edit.text("t")
        .unmark(Unit::Chars, 0..MARKS * 4, "b")
        .unwrap();
    drop(edit);
    ann.revert_to(&then, 3).unwrap();
    for at in (0..MARKS).rev() {
        ann.edit(4).text("t").insert(at * 4 + 3, "x").unwrap();
    }
    for segment in ann.text("t").segments() {
        let is_marked = segment.text == "bcx";
        assert_eq!(segment.marks.contains_key("b"), is_marked, "{segment:?}");
    }
}
