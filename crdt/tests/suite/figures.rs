//! Concurrent-editing examples from the CRDT literature, with the result that each container kind must give.

use crate::docs::{doc, exchange, write};
use crate::testing::test;
use driftwood_crdt::{Doc, Edit, EditError, Expand, Item, TextRef, Unit, Value};

/// Runs `then` on two replicas with the same initial state, once for each order of their replica IDs.
fn both_ways(start: impl Fn(&mut Edit<'_>), then: impl Fn(&mut Doc, &mut Doc)) {
    for (first, second) in [(1, 2), (2, 1)] {
        let (mut a, mut b) = (doc(first), doc(second));
        write(&mut a, 1, &start);
        exchange(&mut a, &mut b);
        then(&mut a, &mut b);
    }
}

/// Renders a text with its marks, such as `bold[The ]plain`.
fn shown(text: TextRef<'_>) -> String {
    let segments = text.segments().into_iter().map(|segment| {
        let names: Vec<String> = segment
            .marks
            .iter()
            .map(|(name, value)| match value {
                Value::Bool(true) => name.clone(),
                Value::String(value) => format!("{name}={value}"),
                other => format!("{name}={other:?}"),
            })
            .collect();
        if names.is_empty() {
            segment.text
        } else {
            format!("{}[{}]", names.join("+"), segment.text)
        }
    });
    segments.collect()
}

fn mark(edit: &mut Edit<'_>, range: std::ops::Range<usize>, name: &str, value: impl Into<Value>) {
    let mut text = edit.text("t");
    text.mark(Unit::Chars, range, name, value, Expand::usual(name))
        .unwrap();
}

// Litt, Lim, Kleppmann, van Hardenberg, "Peritext", CSCW 2022, §3.

#[test]
fn peritext_1_mark_covers_concurrent_insert() {
    both_ways(
        |e| e.text("t").insert(0, "The fox jumped.").unwrap(),
        |a, b| {
            write(a, 2, |e| mark(e, 0..15, "bold", true));
            write(b, 2, |e| e.text("t").insert(4, "quick ").unwrap());
            exchange(a, b);
            assert_eq!(shown(a.text("t")), "bold[The quick fox jumped.]");
        },
    );
}

#[test]
fn peritext_2_overlapping_bold_ranges_are_joined() {
    both_ways(
        |e| e.text("t").insert(0, "The fox jumped.").unwrap(),
        |a, b| {
            write(a, 2, |e| mark(e, 0..7, "bold", true));
            write(b, 2, |e| mark(e, 4..15, "bold", true));
            exchange(a, b);
            assert_eq!(shown(a.text("t")), "bold[The fox jumped.]");
        },
    );
}

#[test]
fn peritext_3_overlapping_bold_and_italic_both_apply() {
    both_ways(
        |e| e.text("t").insert(0, "The fox jumped.").unwrap(),
        |a, b| {
            write(a, 2, |e| mark(e, 0..7, "bold", true));
            write(b, 2, |e| mark(e, 4..15, "italic", true));
            exchange(a, b);
            assert_eq!(
                shown(a.text("t")),
                "bold[The ]bold+italic[fox]italic[ jumped.]"
            );
        },
    );
}

#[test]
fn peritext_4_later_color_wins_where_marks_overlap() {
    both_ways(
        |e| e.text("t").insert(0, "The fox jumped.").unwrap(),
        |a, b| {
            write(a, 2, |e| mark(e, 0..7, "color", "red"));
            write(b, 3, |e| mark(e, 4..15, "color", "blue"));
            exchange(a, b);
            assert_eq!(shown(a.text("t")), "color=red[The ]color=blue[fox jumped.]");
        },
    );
}

#[test]
fn peritext_5_concurrent_bold_and_unbold_converge() {
    both_ways(
        |e| {
            e.text("t").insert(0, "The fox jumped.").unwrap();
            mark(e, 0..15, "bold", true);
        },
        |a, b| {
            write(a, 2, |e| {
                e.text("t").unmark(Unit::Chars, 4..15, "bold").unwrap();
            });
            write(b, 3, |e| mark(e, 0..7, "bold", true));
            exchange(a, b);
            // The edits conflict on "fox". Either result is correct if all replicas agree.
            let text = shown(a.text("t"));
            assert!(
                ["bold[The fox] jumped.", "bold[The ]fox jumped."].contains(&&*text),
                "{text}"
            );
        },
    );
}

#[test]
fn peritext_6_bold_expands_links_do_not() {
    both_ways(
        |e| {
            e.text("t").insert(0, "The fox jumped.").unwrap();
            mark(e, 4..7, "bold", true);
            mark(e, 8..14, "link", "x");
        },
        |a, b| {
            write(a, 2, |e| e.text("t").insert(7, "es").unwrap());
            write(b, 2, |e| e.text("t").insert(14, " over").unwrap());
            write(b, 3, |e| e.text("t").insert(8, "all ").unwrap());
            exchange(a, b);
            assert_eq!(
                shown(a.text("t")),
                "The bold[foxes] all link=x[jumped] over."
            );
            write(a, 4, |e| e.text("t").insert(4, "old ").unwrap());
            assert_eq!(
                shown(a.text("t")),
                "The old bold[foxes] all link=x[jumped] over."
            );
        },
    );
}

#[test]
fn peritext_7_link_does_not_expand_after_its_end_is_deleted() {
    both_ways(
        |e| {
            e.text("t").insert(0, "see here now").unwrap();
            mark(e, 4..8, "link", "x");
        },
        |a, b| {
            write(a, 2, |e| e.text("t").delete(6..8).unwrap());
            write(a, 3, |e| e.text("t").insert(6, "!").unwrap());
            exchange(a, b);
            assert_eq!(shown(b.text("t")), "see link=x[he]! now");
            write(b, 4, |e| e.text("t").delete(4..6).unwrap());
            write(b, 5, |e| e.text("t").insert(4, "there").unwrap());
            exchange(a, b);
            assert_eq!(
                shown(a.text("t")),
                "see there! now",
                "nothing is left of the link"
            );
        },
    );
}

#[test]
fn overlapping_concurrent_comments_are_both_kept() {
    both_ways(
        |e| e.text("t").insert(0, "The fox jumped.").unwrap(),
        |a, b| {
            write(a, 2, |e| mark(e, 0..7, "comment:1", "who?"));
            write(b, 2, |e| mark(e, 4..14, "comment:2", "why?"));
            exchange(a, b);
            assert_eq!(
                shown(a.text("t")),
                "comment:1=who?[The ]comment:1=who?+comment:2=why?[fox]comment:2=why?[ jumped]."
            );
        },
    );
}

#[test]
fn causally_later_mark_wins_despite_clock() {
    both_ways(
        |e| e.text("t").insert(0, "word").unwrap(),
        |a, b| {
            write(a, 1_000_000, |e| mark(e, 0..4, "color", "red"));
            exchange(a, b);
            write(b, 2, |e| mark(e, 0..2, "color", "blue"));
            exchange(a, b);
            assert_eq!(shown(a.text("t")), "color=blue[wo]color=red[rd]");
        },
    );
}

// Kleppmann, "Moving Elements in List CRDTs", PaPoC 2020.

fn items(doc: &Doc) -> String {
    let values = doc.list("l").values();
    values
        .iter()
        .map(|value| match value {
            Value::String(text) => text.clone(),
            Value::Map(map) => format!("{:?}", map.values().next()),
            other => format!("{other:?}"),
        })
        .collect()
}

fn push(edit: &mut Edit<'_>, all: &str) {
    for item in all.chars() {
        edit.list("l").push(item.to_string()).unwrap();
    }
}

#[test]
fn concurrent_moves_do_not_duplicate_element() {
    both_ways(
        |e| push(e, "ABCD"),
        |a, b| {
            write(a, 2, |e| e.list("l").move_to(0, 3).unwrap());
            write(b, 3, |e| e.list("l").move_to(0, 1).unwrap());
            exchange(a, b);
            assert_eq!(items(a), "BACD", "the later one counts");
            write(a, 1, |e| e.list("l").move_to(1, 0).unwrap());
            exchange(a, b);
            assert_eq!(
                items(b),
                "ABCD",
                "a causally later move wins despite its clock"
            );
        },
    );
}

#[test]
fn moved_element_keeps_concurrent_edit() {
    both_ways(
        |e| {
            push(e, "A");
            e.list("l")
                .insert_map(1)
                .unwrap()
                .set("text", "milk")
                .unwrap();
        },
        |a, b| {
            write(a, 2, |e| e.list("l").move_to(1, 0).unwrap());
            write(b, 3, |e| {
                e.list("l")
                    .map(1)
                    .unwrap()
                    .set("text", "phone joe")
                    .unwrap();
            });
            exchange(a, b);
            assert_eq!(a.list("l").len(), 2);
            assert_eq!(
                a.list("l").map(0).get("text"),
                Some(Item::Value("phone joe".into()))
            );
        },
    );
}

#[test]
fn deleted_element_stays_deleted_despite_concurrent_move() {
    both_ways(
        |e| push(e, "ABC"),
        |a, b| {
            write(a, 2, |e| e.list("l").delete(1..2).unwrap());
            write(b, 3, |e| e.list("l").move_to(1, 0).unwrap());
            exchange(a, b);
            assert_eq!(items(a), "AC");
        },
    );
}

// Kleppmann, Mulligan, Gomes, Beresford, "A Highly-Available Move Operation for Replicated Trees",
// TPDS 2022, figures 1 and 2.

#[test]
fn concurrent_moves_do_not_duplicate_node() {
    both_ways(
        |e| {
            for _ in 0..3 {
                e.tree("t").create(None, 0).unwrap();
            }
        },
        |a, b| {
            let [x, y, z] = a.tree("t").children(None) else {
                panic!("three")
            };
            let (x, y, z) = (*x, *y, *z);
            write(a, 2, |e| e.tree("t").move_to(x, Some(y), 0).unwrap());
            write(b, 3, |e| e.tree("t").move_to(x, Some(z), 0).unwrap());
            exchange(a, b);
            assert_eq!(a.tree("t").parent(x), Some(z), "the later one counts");
            assert_eq!(a.tree("t").children(None), [y, z]);
            assert_eq!(a.tree("t").children(Some(y)), []);
        },
    );
}

#[test]
fn concurrent_moves_form_no_cycle() {
    both_ways(
        |e| {
            let a = e.tree("t").create(None, 0).unwrap();
            let b = e.tree("t").create(None, 1).unwrap();
            e.tree("t").create(Some(a), 0).unwrap();
            e.tree("t").data(b).set("name", "B").unwrap();
        },
        |a, b| {
            let [x, y] = a.tree("t").children(None) else {
                panic!("two")
            };
            let (x, y) = (*x, *y);
            write(a, 2, |e| e.tree("t").move_to(x, Some(y), 0).unwrap());
            write(b, 3, |e| e.tree("t").move_to(y, Some(x), 0).unwrap());
            exchange(a, b);
            assert_eq!(a.tree("t").nodes().len(), 3, "nothing is lost");
            assert_eq!(a.tree("t").parent(y), Some(x), "the later one counts");
            assert_eq!(a.tree("t").parent(x), None);
            assert_eq!(
                a.tree("t").data(y).get("name"),
                Some(Item::Value("B".into()))
            );
            let refused = a.edit(4).tree("t").move_to(x, Some(y), 0);
            assert_eq!(refused, Err(EditError::Cycle));
            assert!(
                !a.tree("t").has_no_overridden_moves(),
                "x is not where it was put"
            );
            write(a, 5, |e| e.tree("t").move_to(x, None, 0).unwrap());
            assert!(a.tree("t").has_no_overridden_moves());
        },
    );
}

#[test]
fn tree_with_conflicting_moves_is_not_rebuilt_by_unrelated_edits() {
    both_ways(
        |e| (0..4).for_each(|index| _ = e.tree("t").create(None, index).unwrap()),
        |a, b| {
            let [x, y, gone, other] = a.tree("t").children(None).try_into().unwrap();
            write(a, 2, |e| e.tree("t").move_to(x, Some(y), 0).unwrap());
            write(a, 2, |e| assert!(e.tree("t").delete(gone).unwrap()));
            write(b, 3, |e| e.tree("t").move_to(y, Some(x), 0).unwrap());
            write(b, 3, |e| _ = e.tree("t").create(Some(gone), 0).unwrap());
            exchange(a, b);
            let before = a.tree("t").rebuild_count();
            write(a, 4, |e| _ = e.tree("t").create(Some(other), 0).unwrap());
            write(a, 4, |e| e.tree("t").move_to(other, Some(y), 0).unwrap());
            assert_eq!(a.tree("t").rebuild_count(), before);
            write(a, 5, |e| e.tree("t").move_to(y, None, 0).unwrap());
            assert_eq!(
                a.tree("t").parent(x),
                Some(y),
                "the suppressed move now takes effect"
            );
            assert_ne!(a.tree("t").rebuild_count(), before);
        },
    );
}

#[test]
fn causally_later_move_wins_despite_clock() {
    both_ways(
        |e| {
            let x = e.tree("t").create(None, 0).unwrap();
            e.tree("t").create(Some(x), 0).unwrap();
        },
        |a, b| {
            let x = a.tree("t").children(None)[0];
            let y = a.tree("t").children(Some(x))[0];
            write(a, 1_000_000, |e| e.tree("t").move_to(y, None, 0).unwrap());
            exchange(a, b);
            write(b, 5, |e| e.tree("t").move_to(x, Some(y), 0).unwrap());
            exchange(a, b);
            assert_eq!(a.tree("t").parent(x), Some(y));
        },
    );
}

#[test]
fn child_of_concurrently_deleted_node_survives() {
    both_ways(
        |e| {
            e.tree("t").create(None, 0).unwrap();
        },
        |a, b| {
            let x = a.tree("t").children(None)[0];
            write(a, 2, |e| assert!(e.tree("t").delete(x).unwrap()));
            let mut made = None;
            write(b, 3, |e| {
                made = Some(e.tree("t").create(Some(x), 0).unwrap());
            });
            exchange(a, b);
            let made = made.unwrap();
            assert_eq!(a.tree("t").children(None), [made]);
            assert!(
                !a.tree("t").has_no_overridden_moves(),
                "it is not where it was put"
            );
            write(a, 4, |e| e.tree("t").move_to(made, None, 0).unwrap());
            assert!(a.tree("t").has_no_overridden_moves());
        },
    );
}

// Add-wins, nested: Rinberg et al., "DSON", VLDB 2022, §2.
