//! Reproduces the marks of a page's earlier state exactly.
//!
//! In a page with moves, a reader's result depends on more than the formatting of live characters: links name dots, and a mark
//! on a moved line's tombstones is displayed on its copy. A revert gives characters new dots, so it must translate both.

use super::TextBody;
use super::link::{COPY, DELETED, parse_runs};
use crate::causal::{Change, Sibling};
use crate::model::{Anchor, Dot, DotRun, MarkSpan, Side, Value, VersionVector};
use crate::util::ordered::{BTreeMap, BTreeSet};

/// The index of a link's copies, and of its revivals.
const COPIES: usize = 0;
const REVIVALS: usize = 3;

/// How many runs a list may gain. Forged links could otherwise grow to many times the document's size.
const NEW_RUNS_MAX: usize = 64;

/// The spans to clear, and the marks to add.
pub(crate) struct MarkChanges {
    unwanted: BTreeSet<MarkSpan>,
    wanted: BTreeMap<MarkSpan, Vec<Sibling<Value>>>,
}

/// The characters that have other dots in a text than in an earlier one with the same content, sorted by the earlier dots.
struct Renamed(Vec<(DotRun, Dot)>);

impl Renamed {
    fn new(then: &TextBody, now: &TextBody) -> Self {
        let (mut renamed, mut at) = (BTreeMap::new(), 0);
        let end = then.chars.extent().chars;
        while let Some((old, _)) = (at < end)
            .then(|| then.chars.part_at(at, end - at))
            .flatten()
        {
            let Some((new, _)) = now.chars.part_at(at, old.len as usize) else {
                break;
            };
            if new.start != old.start {
                renamed.insert(old.start, new);
            }
            at += new.len as usize;
        }
        let entry = |(&start, new): (&Dot, &DotRun)| (DotRun { start, ..*new }, new.start);
        Self(renamed.iter().map(entry).collect())
    }

    /// Returns the current dots of the longest start of `run` that is still a run.
    fn first_part(&self, run: DotRun) -> DotRun {
        let next = self.0.partition_point(|(old, _)| old.start <= run.start);
        if let Some(&(old, new)) = self.0[..next].last().filter(|it| it.0.contains(run.start)) {
            let skipped = run.start.seq - old.start.seq;
            let (start, len) = (new.plus(skipped), run.len.min(old.len - skipped));
            return DotRun { start, len };
        }
        let following = self.0.get(next).filter(|it| run.contains(it.0.start));
        let len = following.map_or(run.len, |(old, _)| old.start.seq - run.start.seq);
        DotRun { len, ..run }
    }

    /// Translates a list of runs. If that changes it, returns the result and the last new dot of each replica.
    fn runs(&self, list: &Value) -> Option<(Value, Vec<Dot>)> {
        let (mut text, mut newest) = (String::new(), Vec::<Dot>::new());
        let runs = parse_runs(list)?;
        let mut room = runs.len() + NEW_RUNS_MAX;
        for mut rest in runs {
            while rest.len > 0 {
                room = room.checked_sub(1)?;
                let part = self.first_part(rest);
                push_run(&mut text, part);
                if part.start != rest.start {
                    match newest
                        .iter_mut()
                        .find(|it| it.replica == part.start.replica)
                    {
                        Some(dot) => *dot = part.start.max(*dot),
                        None => newest.push(part.start),
                    }
                }
                (rest.start, rest.len) = (rest.start.plus(part.len), rest.len - part.len);
            }
        }
        (!newest.is_empty()).then_some((Value::String(text), newest))
    }

    fn value(&self, name: &str, old: &Value) -> Value {
        let mut value = old.clone();
        match &mut value {
            Value::List(link) if name == COPY && link.len() > REVIVALS => {
                if let Some((copies, newest)) = self.runs(&link[COPIES]) {
                    link[COPIES] = copies;
                    // As after an undo, other replicas must not repeat their deletions in these copies.
                    if let Value::String(revivals) = &mut link[REVIVALS] {
                        for start in newest {
                            push_run(revivals, DotRun { start, len: 1 });
                        }
                    }
                }
            }
            Value::Map(deletion) if name.starts_with(DELETED) => {
                if let Some((keeps, _)) = deletion.get("keeps").and_then(|it| self.runs(it)) {
                    deletion.insert("keeps".into(), keeps);
                }
            }
            _ => return value,
        }
        value.check().map_or_else(|_| old.clone(), |()| value)
    }
}

/// Appends a run to a list that [`parse_runs`] reads.
pub(crate) fn push_run(list: &mut String, DotRun { start, len }: DotRun) {
    if !list.is_empty() {
        list.push(',');
    }
    push_dot(list, start);
    list.push('+');
    list.push_str(&len.to_string());
}

/// Appends a dot in the form of a tree node's ID.
pub(crate) fn push_dot(text: &mut String, dot: Dot) {
    for digit in (0..16).rev() {
        let digit = (dot.replica.get() >> (4 * digit)) & 0xf;
        text.extend(char::from_digit(digit as u32, 16));
    }
    text.push(':');
    text.push_str(&dot.seq.to_string());
}

/// Returns whether the values of the marks with this name hold dots.
pub(crate) fn names_dots(name: &str) -> bool {
    name == COPY || name.starts_with(DELETED)
}

impl TextBody {
    /// Returns whether the text is a page in which something was moved.
    pub(crate) fn has_links(&self) -> bool {
        self.spans_named(COPY).next().is_some()
    }

    /// Compares the marks with those of `then`, which has the same characters. Returns `None` if they are the same.
    pub(crate) fn marks_unlike(&self, then: &Self) -> Option<MarkChanges> {
        let renamed = Renamed::new(then, self);
        // If a tombstone has been collected, the nearest character inside the mark takes its place.
        let anchor = |anchor: Anchor, inside: Side| {
            let at = anchor
                .at
                .map(|start| renamed.first_part(DotRun { start, len: 1 }).start);
            if at.is_none_or(|dot| self.chars.knows(dot)) {
                return Some(Anchor { at, ..anchor });
            }
            Some(self.anchor_at(then.resolve(anchor)?.chars, inside))
        };
        let mut wanted: BTreeMap<MarkSpan, Vec<Sibling<Value>>> = BTreeMap::new();
        for (span, register) in then.marks.iter() {
            let ends = (
                anchor(span.start, Side::Right),
                anchor(span.end, Side::Left),
            );
            let (Some(start), Some(end)) = ends else {
                continue;
            };
            let key = MarkSpan {
                start,
                end,
                ..span.clone()
            };
            for sibling in register.siblings() {
                let value = renamed.value(&span.name, &sibling.value);
                let siblings = wanted.entry(key.clone()).or_default();
                siblings.push(Sibling { value, ..*sibling });
            }
        }
        let mut unwanted = BTreeSet::new();
        for (span, register) in self.marks.iter() {
            let now = register.siblings();
            let is_there = |it: &Sibling<Value>| now.iter().any(|other| other.value == it.value);
            if (wanted.get(span)).is_some_and(|it| it.len() == now.len() && it.iter().all(is_there))
            {
                wanted.remove(span);
            } else {
                unwanted.insert(span.clone());
            }
        }
        (!(unwanted.is_empty() && wanted.is_empty())).then_some(MarkChanges { unwanted, wanted })
    }

    /// Returns the changes that anchor marks to `renamed` characters. They cover the marks that `then` has too, and `base` lacks.
    pub(crate) fn reanchored(
        &self,
        then: &Self,
        base: &VersionVector,
        renamed: &BTreeMap<Dot, Dot>,
    ) -> Option<MarkChanges> {
        let (mut unwanted, mut wanted) = (BTreeSet::new(), BTreeMap::new());
        let is_late = |it: &Sibling<Value>| !base.contains(it.dot) && then.marks.has_dot(it.dot);
        for (span, register) in self.marks.iter() {
            let mut new = span.clone();
            for anchor in [&mut new.start, &mut new.end] {
                anchor.at = anchor.at.map(|dot| *renamed.get(&dot).unwrap_or(&dot));
            }
            if new != *span && !names_dots(&span.name) && register.siblings().iter().any(is_late) {
                unwanted.insert(span.clone());
                wanted.insert(new, register.siblings().to_vec());
            }
        }
        (!unwanted.is_empty()).then_some(MarkChanges { unwanted, wanted })
    }

    pub(crate) fn change_marks(&mut self, changes: MarkChanges, change: &mut Change) {
        let MarkChanges { unwanted, wanted } = changes;
        if !unwanted.is_empty() {
            let by = change.dot();
            self.drop_marks(unwanted, by, change);
        }
        for (span, siblings) in &wanted {
            for sibling in siblings {
                self.put_mark(span, sibling.value.clone(), sibling.stamp, change);
            }
        }
        self.typed = 0;
    }
}

impl TextBody {
    /// Returns each run of an earlier text with the same content whose characters have other dots here, and the first of those dots.
    pub(crate) fn renamed_since(&self, then: &Self) -> Vec<(DotRun, Dot)> {
        Renamed::new(then, self).0
    }
}
