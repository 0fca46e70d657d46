//! Scaling benchmarks beyond plain text: rich-text formatting, lists, trees, counters and nested maps.

use super::LIMIT;
use crate::measure::{Cap, timed};
use driftwood_crdt::{DeltaOp, Doc, Edit, EditError, Expand, Marks, ReplicaId, Unit};

/// Runs a case at a size and returns its milliseconds, or `None` if the time ran out.
pub(super) type Measure = fn(usize) -> Option<f64>;

/// The cases and their names.
pub(super) const DOCUMENTS: [(&str, Measure); 8] = [
    ("text, formatted pieces: merged at once", |pieces| {
        Some(formatted(pieces))
    }),
    ("text: marks set one by one", marked),
    ("list of maps: written, deleted one by one", blocks),
    ("list, newest first: written, some deleted at once", news),
    ("tree: nodes created, deleted one by one", nodes),
    ("tree: nodes created, always as first child", first_nodes),
    ("counter with one author per edit: increment", counted),
    ("map of maps: emptiness check", asked),
];

fn doc() -> Doc {
    Doc::new(ReplicaId::new(1))
}

fn formatted(pieces: usize) -> f64 {
    let bold = || Marks::from([("bold".to_owned(), true.into())]);
    let piece = |at| match at % 2 {
        0 => DeltaOp::Insert("some words ".to_owned(), Marks::new()),
        _ => DeltaOp::Insert("bold".to_owned(), bold()),
    };
    let ops: Vec<DeltaOp> = (0..pieces).map(piece).collect();
    let mut doc = doc();
    let (ms, done) = timed(|| doc.edit(0).text("t").apply_delta(Unit::Chars, &ops));
    done.expect("insert operations are always valid");
    assert_eq!(doc.text("t").segments().len(), pieces);
    ms
}

/// Calls `write` `times` times, each in its own edit. Returns the milliseconds, or `None` if the time ran out.
fn each(
    doc: &mut Doc,
    times: usize,
    mut write: impl FnMut(&mut Edit<'_>, usize) -> Result<(), EditError>,
) -> Option<f64> {
    let all: Vec<usize> = (0..times).collect();
    let (ms, done) = timed(|| {
        Cap::of(LIMIT).each(&all, |&at| {
            write(&mut doc.edit(0), at).expect("the edited or requested item exists");
        })
    });
    (done == times).then_some(ms)
}

fn marked(marks: usize) -> Option<f64> {
    let mut doc = doc();
    let text = "some words ".repeat(marks);
    doc.edit(0).text("t").insert(0, &text).ok()?;
    each(&mut doc, marks, |edit, at| {
        let word = 11 * at..11 * at + 4;
        let mut text = edit.text("t");
        text.mark(Unit::Chars, word, "bold", true, Expand::After)
    })
}

fn blocks(count: usize) -> Option<f64> {
    let mut doc = doc();
    let written = each(&mut doc, count, |edit, at| {
        let mut page = edit.list("page");
        let mut block = page.insert_map(at)?;
        block.set("kind", "p")?;
        block.text("text").insert(0, "some words")
    })?;
    let deleted = each(&mut doc, count, |edit, _| edit.list("page").delete(0..1))?;
    Some(written + deleted)
}

fn news(count: usize) -> Option<f64> {
    let mut doc = doc();
    let written = each(&mut doc, count, |edit, at| {
        let mut list = edit.list("news");
        list.insert(0, at as u32)?;
        match at % 3 {
            1 => list.delete(0..1),
            _ => Ok(()),
        }
    });
    assert_eq!(doc.list("news").len(), count - (count + 1) / 3);
    written
}

fn first_nodes(count: usize) -> Option<f64> {
    let mut doc = doc();
    let made = each(&mut doc, count, |edit, _| {
        edit.tree("tree").create(None, 0).map(drop)
    });
    assert_eq!(doc.tree("tree").children(None).len(), count);
    made
}

fn nodes(count: usize) -> Option<f64> {
    let (mut doc, mut all) = (doc(), Vec::new());
    let made = each(&mut doc, count, |edit, at| {
        all.push(edit.tree("tree").create(None, at)?);
        Ok(())
    })?;
    let deleted = each(&mut doc, count, |edit, at| {
        edit.tree("tree").delete(all[at]).map(drop)
    })?;
    assert!(doc.tree("tree").children(None).is_empty());
    Some(made + deleted)
}

fn counted(authors: usize) -> Option<f64> {
    let mut doc = doc();
    for author in 0..authors {
        let mut other = Doc::new(ReplicaId::new(2 + author as u64));
        let mut edit = other.edit(0);
        edit.counter("likes").add(1).ok()?;
        doc.merge(&edit.commit()).ok()?;
    }
    let added = each(&mut doc, authors, |edit, _| edit.counter("likes").add(1))?;
    assert_eq!(doc.counter("likes").value(), 2 * authors as i128);
    Some(added)
}

fn asked(maps: usize) -> Option<f64> {
    let mut doc = doc();
    let mut edit = doc.edit(0);
    for at in 0..maps {
        edit.map("maps").map(&at.to_string()).set("k", 1).ok()?;
    }
    drop(edit);
    let (ms, empty) = timed(|| (0..maps).any(|_| doc.map("maps").is_empty()));
    assert!(!empty);
    Some(ms)
}
