//! Finds who finally removed content that was deleted, brought back, and deleted again.
//!
//! Undo and restore write the content again under new dots. The first removal of the old dots would then name a user whose deletion
//! has been reversed. A copy is recognised by its place: a map key, a set value, the ID of an element, or a position in a text.

use super::JournalError;
use super::redact::paths;
use super::removers::{Author, Removed, Removers};
use crate::container::{Body, BodyPayload, TextBody, TextPayload};
use crate::doc::Doc;
use crate::model::{Dot, DotRun, DotSet, Path, Value};
use crate::replica::Delta;
use crate::util::ordered::BTreeMap;

/// A place in a container that keeps its identity when it is written again.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Key(String),
    Value(Value),
    Element(Dot),
}

/// Passes each slot of a payload to `visit`, with the dot of its content.
fn visit_slots(body: &BodyPayload, visit: &mut dyn FnMut(Slot, Dot)) {
    match body {
        BodyPayload::Map { values, children } => {
            let values = values.iter().map(|it| (&it.key, it.sibling.dot));
            let children = children.iter().map(|it| (&it.key.0, it.sibling.dot));
            for (key, dot) in values.chain(children) {
                visit(Slot::Key(String::from(key)), dot);
            }
        }
        BodyPayload::Set(items) => {
            for item in &**items {
                visit(Slot::Value(item.key.clone()), item.sibling.dot);
            }
        }
        BodyPayload::List(runs) | BodyPayload::Tree(runs) => {
            for (dot, cell) in runs.living().filter(|(_, cell)| cell.place().is_none()) {
                visit(Slot::Element(cell.about().unwrap_or(dot)), dot);
            }
        }
        BodyPayload::Text(_) | BodyPayload::Counter(_) => {}
    }
}

/// The live pieces of a text's payload, each with its first dot.
fn texts(body: &BodyPayload) -> Vec<(Dot, String)> {
    let BodyPayload::Text(text) = body else {
        return Vec::new();
    };
    let mut all = Vec::new();
    for run in text.runs.iter() {
        let mut start = run.start;
        for piece in run.pieces {
            all.extend(piece.content.map(|it| (start, it.into_string())));
            start = start.plus(piece.len);
        }
    }
    all
}

fn text_at<'a>(doc: &'a Doc, path: &Path) -> Option<&'a TextBody> {
    let state = doc.inner.store();
    match &state.get(state.containers.find(path.segments())?).body {
        Body::Text(text) => Some(text),
        _ => None,
    }
}

/// Neighbouring characters that one replica removed within one minute.
struct Deletion {
    text: String,
    runs: Vec<DotRun>,
    by: Option<Author>,
}

/// The content of the older version that the newer one lacks.
#[derive(Default)]
struct Lost {
    slots: BTreeMap<Slot, Vec<Dot>>,
    /// The deletions in a text, by their offset in the newer version.
    gaps: BTreeMap<usize, Vec<Deletion>>,
}

impl Lost {
    fn of(body: &BodyPayload, texts: Option<[&TextBody; 2]>, removers: &Removers) -> Self {
        let mut lost = Self::default();
        visit_slots(body, &mut |slot, start| {
            if removers.parts(DotRun { start, len: 1 })[0].by.is_some() {
                lost.slots.entry(slot).or_default().push(start);
            }
        });
        let Some([old, new]) = texts else {
            return lost;
        };
        for (start, text) in old.chars.shown() {
            let (mut chars, len) = (text.chars(), text.chars().count() as u64);
            for Removed { run, by, .. } in removers.parts(DotRun { start, len }) {
                let text: String = chars.by_ref().take(run.len as usize).collect();
                let Some((offset, _)) = by.and_then(|_| new.chars.span_of(run.start)) else {
                    continue;
                };
                let gap = lost.gaps.entry(offset.chars).or_default();
                match gap.last_mut() {
                    Some(previous) if Author::is_same(previous.by, by) => {
                        previous.text.push_str(&text);
                        previous.runs.push(run);
                    }
                    _ => gap.push(Deletion {
                        text,
                        runs: vec![run],
                        by,
                    }),
                }
            }
        }
        lost
    }
}

/// Links the deletions with which an inserted text begins to their copies in it.
fn link_text(
    gap: &[Deletion],
    (mut copy, mut text): (Dot, &str),
    gone: &DotSet,
    links: &mut Vec<(DotRun, Dot)>,
) {
    let is_next =
        |it: &Deletion, text: &str| text.starts_with(&it.text) && gone.contains(it.runs[0].start);
    let Some(first) = gap.iter().position(|it| is_next(it, text)) else {
        return;
    };
    for deletion in &gap[first..] {
        if !is_next(deletion, text) {
            break;
        }
        text = &text[deletion.text.len()..];
        for &run in &deletion.runs {
            links.push((run, copy));
            copy = copy.plus(run.len);
        }
    }
}

/// Links the dots that hold characters in `old` to the new revivals of those characters.
fn link_revivals(
    text: &TextPayload,
    old: &TextBody,
    is_new: &dyn Fn(Dot) -> bool,
    links: &mut Vec<(DotRun, Dot)>,
) {
    for revival in text.revivals.iter().filter(|it| is_new(it.start)) {
        for chars in old.chars.alive_in(revival.originals) {
            let mut copy = revival.dots_of(chars).start;
            for (dots, _) in old.holders(chars) {
                links.push((dots, copy));
                copy = copy.plus(dots.len);
            }
        }
    }
}

/// Returns `removers`, with the content of `old` credited to whoever removed its last copy.
///
/// `steps` yields the deltas that lead from `old` to `new`, each with the dots that it removes. They are decoded only if several
/// replicas have removed content.
pub(super) fn follow(
    removers: Removers,
    (old, new): (&Doc, &Doc),
    steps: impl Iterator<Item = Result<(Delta, DotSet), JournalError>>,
) -> Result<Removers, JournalError> {
    if !removers.has_several_replicas() {
        return Ok(removers);
    }
    let (whole, mut lost) = (old.whole(), BTreeMap::new());
    let old_paths = paths(&whole.items);
    for (number, body) in whole.items.bodies {
        let path = &old_paths[number as usize];
        let texts = text_at(old, path).zip(text_at(new, path));
        let here = Lost::of(&body, texts.map(Into::into), &removers);
        if !here.slots.is_empty() || !here.gaps.is_empty() {
            lost.insert(path.clone(), here);
        }
    }
    drop(old_paths);

    let (mut gone, mut links, mut text_links) = (DotSet::new(), Vec::new(), Vec::new());
    for step in steps {
        let (delta, removed) = step?;
        gone.extend(&removed);
        // The path cannot be found if the delta's container has been erased.
        let Ok(delta) = new.with_explicit_path(delta) else {
            continue;
        };
        let (paths, is_new) = (paths(&delta.items), |dot| !old.version().contains(dot));
        for (number, body) in &delta.items.bodies {
            let path = &paths[*number as usize];
            if let (BodyPayload::Text(text), Some(old)) = (body, text_at(old, path)) {
                link_revivals(text, old, &is_new, &mut text_links);
            }
            let Some(lost) = lost.get(path) else {
                continue;
            };
            visit_slots(body, &mut |slot, copy| {
                let originals = lost.slots.get(&slot).into_iter().flatten();
                links.extend(
                    originals
                        .filter(|&&it| is_new(copy) && gone.contains(it))
                        .map(|&it| (it, copy)),
                );
            });
            for (copy, text) in texts(body).into_iter().filter(|it| is_new(it.0)) {
                let offset = text_at(new, path).and_then(|it| it.chars.span_of(copy));
                if let Some(gap) = offset.and_then(|it| lost.gaps.get(&it.0.chars)) {
                    link_text(gap, (copy, &text), &gone, &mut text_links);
                }
            }
        }
    }

    // The first entry for a dot counts, so the last copies come first.
    let mut result = Removers::default();
    for &(start, copy) in links.iter().rev() {
        let [original, copy] =
            [start, copy].map(|start| removers.parts(DotRun { start, len: 1 })[0]);
        result.add_recorded(
            copy.last
                .map(|it| Removed {
                    last: Some(it),
                    ..original
                })
                .as_ref(),
        );
    }
    for &(DotRun { start, len }, copy) in text_links.iter().rev() {
        for part in removers.parts(DotRun { start: copy, len }) {
            let start = start.plus(part.run.start.seq - copy.seq);
            result.add_recorded([&Removed {
                run: DotRun { start, ..part.run },
                ..part
            }]);
        }
    }
    result.add_recorded(removers.all());
    Ok(result)
}
