//! The differences of a text: its characters, and then its marks.

use std::cell::LazyCell;
use std::collections::BinaryHeap;
use std::ops::{ControlFlow, Range};

use super::{Side, VersionOp, Walk};
use crate::container::{Body, TextBody};
use crate::history::removers::Author;
use crate::model::{DotRun, Kind, Minute, Value};
use crate::sequence::Unit;
use crate::util::ordered::{self, BTreeMap};

/// Visible characters with consecutive dots.
#[derive(Clone, Copy)]
struct Piece<'a> {
    dots: DotRun,
    text: &'a str,
    /// Whether the other version has them too.
    is_shared: bool,
    /// The minute of the revival, if `dots` are those of a revival.
    revived: Option<Minute>,
}

impl Piece<'_> {
    /// Splits off the first `len` characters.
    fn take(&mut self, len: u64) -> Self {
        let end = self.text.char_indices().nth(len as usize);
        let (text, rest) = self.text.split_at(end.map_or(self.text.len(), |it| it.0));
        let dots = DotRun { len, ..self.dots };
        self.dots = DotRun {
            start: dots.start.plus(len),
            len: self.dots.len - len,
        };
        self.text = rest;
        Self {
            dots,
            text,
            ..*self
        }
    }
}

/// Returns the pieces of `text`, last first.
fn pieces<'a>(text: &'a TextBody, other: &TextBody) -> Vec<Piece<'a>> {
    let mut all = Vec::new();
    for (start, text) in text.chars.shown() {
        let len = text.chars().count() as u64;
        let mut rest = Piece {
            dots: DotRun { start, len },
            text,
            is_shared: false,
            revived: None,
        };
        for shared in other.chars.alive_in(rest.dots) {
            all.push(rest.take(shared.start.seq - rest.dots.start.seq));
            let is_shared = true;
            all.push(Piece {
                is_shared,
                ..rest.take(shared.len)
            });
        }
        all.push(rest);
    }
    all.retain(|it| it.dots.len > 0);
    all.reverse();
    all
}

/// Removes the pieces before the next shared one. Revived characters get the dots of their revivals, which name who brought
/// them back and who removed them again.
fn take_unshared<'a>(pieces: &mut Vec<Piece<'a>>, text: &TextBody) -> Vec<Piece<'a>> {
    let mut all = Vec::new();
    while let Some(mut piece) = pieces.pop_if(|it| !it.is_shared) {
        for (dots, revived) in text.holders(piece.dots) {
            all.push(Piece {
                dots,
                revived,
                ..piece.take(dots.len)
            });
        }
    }
    all
}

/// Joins neighbouring texts of one author.
fn grouped<'a>(
    parts: impl Iterator<Item = (&'a str, Option<Author>)>,
) -> Vec<(String, Option<Author>)> {
    let mut all: Vec<(String, Option<Author>)> = Vec::new();
    for (text, author) in parts {
        match all.last_mut() {
            Some(last) if Author::is_same(last.1, author) => last.0.push_str(text),
            _ => all.push((text.to_owned(), author)),
        }
    }
    all
}

/// A range that both versions have. `starts` holds its offset in the old text, in the new text, and in the shared text alone.
struct Shared {
    starts: [usize; 3],
    len: usize,
}

/// The mark that decides one name's value in a range of the shared text.
struct Winner<'a> {
    range: Range<usize>,
    value: &'a Value,
    author: Author,
}

/// Returns the winning marks of each name in order. `side` is 0 for the old text and 1 for the new.
fn winners<'a>(
    text: &'a TextBody,
    shared: &[Shared],
    side: usize,
) -> BTreeMap<&'a str, Vec<Winner<'a>>> {
    let to_shared = |offset: usize| {
        let before = &shared[..shared.partition_point(|it| it.starts[side] <= offset)];
        before
            .last()
            .map_or(0, |it| it.starts[2] + it.len.min(offset - it.starts[side]))
    };
    let mut marks = text.placed_marks(&mut text.marks.iter());
    ordered::sort_by_key(&mut marks, |it| (it.name, it.start.chars));
    let mut all: BTreeMap<&str, Vec<Winner<'a>>> = BTreeMap::new();
    for marks in marks.chunk_by(|a, b| a.name == b.name) {
        let (mut open, mut next, mut at) = (BinaryHeap::new(), 0, 0);
        loop {
            while marks.get(next).is_some_and(|it| it.start.chars <= at) {
                open.push((marks[next].rank, next));
                next += 1;
            }
            while open
                .peek()
                .is_some_and(|&(_, it)| marks[it].end.chars <= at)
            {
                open.pop();
            }
            let top = open.peek().map(|&(_, it)| &marks[it]);
            let ends = [
                top.map(|it| it.end.chars),
                marks.get(next).map(|it| it.start.chars),
            ];
            let Some(end) = ends.into_iter().flatten().min() else {
                break;
            };
            let range = to_shared(at)..to_shared(end);
            if let Some(mark) = top.filter(|_| !range.is_empty()) {
                let (dot, minute) = (mark.rank.2, mark.rank.1.into());
                let (value, author) = (mark.value, Author { dot, minute });
                let of_name = all.entry(mark.name).or_default();
                match of_name.last_mut() {
                    Some(last) if last.author == author && last.range.end == range.start => {
                        last.range.end = range.end;
                    }
                    _ => of_name.push(Winner {
                        range,
                        value,
                        author,
                    }),
                }
            }
            at = end;
        }
    }
    all
}

fn winner_at<'a, 'b>(winners: &'b [Winner<'a>], offset: usize) -> Option<&'b Winner<'a>> {
    let found = winners.get(winners.partition_point(|it| it.range.end <= offset));
    found.filter(|it| it.range.contains(&offset))
}

/// Returns the winning marks of a whole text, with its own offsets.
fn all_winners(text: &TextBody) -> BTreeMap<&str, Vec<Winner<'_>>> {
    let (starts, len) = ([0; 3], text.chars.extent().chars);
    winners(text, &[Shared { starts, len }], 0)
}

/// Returns the marks of `len` characters, with offsets from `start`. Equal formatting gives equal results.
fn marks_in<'a>(
    winners: &BTreeMap<&'a str, Vec<Winner<'a>>>,
    start: usize,
    len: usize,
) -> Vec<(&'a str, &'a Value, Range<usize>)> {
    let mut all: Vec<(&str, &Value, Range<usize>)> = Vec::new();
    for (&name, winners) in winners {
        let later = &winners[winners.partition_point(|it| it.range.end <= start)..];
        let inside = later.iter().take_while(|it| it.range.start < start + len);
        for Winner { range, value, .. } in inside.filter(|it| *it.value != Value::Null) {
            let range = range.start.saturating_sub(start)..len.min(range.end - start);
            match all.last_mut() {
                Some(last) if (last.0, last.1, last.2.end) == (name, value, range.start) => {
                    last.2.end = range.end;
                }
                _ => all.push((name, value, range)),
            }
        }
    }
    all
}

impl<'a> Walk<'a, '_> {
    fn len(&self, text: &str) -> usize {
        match self.unit {
            Unit::Utf16 => text.encode_utf16().count(),
            Unit::Chars => text.chars().count(),
        }
    }

    pub(super) fn text(&mut self, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        let empty = TextBody::default();
        let [old, new]: [&TextBody; 2] = [old, new].map(|side| match side.body() {
            Some(Body::Text(text)) => text,
            _ => &empty,
        });
        let (mut was, mut is) = (pieces(old, new), pieces(new, old));
        let (mut shared, mut starts, mut start) = (Vec::<Shared>::new(), [0; 3], 0);
        let mut share = |starts: &mut [usize; 3], len: usize| {
            match shared.last_mut() {
                Some(last) if last.starts.map(|it| it + last.len) == *starts => last.len += len,
                _ => shared.push(Shared {
                    starts: *starts,
                    len,
                }),
            }
            *starts = starts.map(|it| it + len);
        };
        let marks = LazyCell::new(|| [old, new].map(all_winners));
        loop {
            let (removed, inserted) = (take_unshared(&mut was, old), take_unshared(&mut is, new));
            let [gone, added] =
                [&removed, &inserted].map(|it| it.iter().map(|it| it.text).collect::<String>());
            let len = added.chars().count();
            let marks = |side: usize| marks_in(&marks[side], starts[side], len);
            if gone == added && (len == 0 || marks(0) == marks(1)) {
                // A copy has the same text under new dots.
                share(&mut starts, len);
            } else {
                self.replacement(start, removed, &inserted, &|piece| {
                    let dot = piece.dots.start;
                    let minute = piece.revived.or_else(|| new.chars.minute_of(dot))?;
                    Some(Author { dot, minute })
                })?;
                starts[0] += gone.chars().count();
                starts[1] += len;
            }
            start += self.len(&added);
            let (Some(a), Some(b)) = (was.last_mut(), is.last_mut()) else {
                break;
            };
            let len = a.dots.len.min(b.dots.len);
            a.take(len);
            start += self.len(b.take(len).text);
            share(&mut starts, len as usize);
            was.pop_if(|it| it.dots.len == 0);
            is.pop_if(|it| it.dots.len == 0);
        }
        shared.retain(|it| it.len > 0);
        self.formats(old, new, &shared)
    }

    fn replacement(
        &mut self,
        mut start: usize,
        removed: Vec<Piece<'_>>,
        inserted: &[Piece<'_>],
        writer: &dyn Fn(&Piece<'_>) -> Option<Author>,
    ) -> ControlFlow<()> {
        let removers = &self.versions.removers;
        let removed = removed.into_iter().flat_map(|mut piece| {
            let parts = removers.parts(piece.dots).into_iter();
            parts.map(move |it| (piece.take(it.run.len).text, it.by))
        });
        for (text, author) in grouped(removed) {
            let removed = Value::String(text);
            self.emit(Kind::Text, VersionOp::Remove { start, removed }, author)?;
        }
        for (text, author) in grouped(inserted.iter().map(|it| (it.text, writer(it)))) {
            let (len, value) = (self.len(&text), Value::String(text));
            self.emit(Kind::Text, VersionOp::Insert { start, value }, author)?;
            start += len;
        }
        ControlFlow::Continue(())
    }

    fn formats(&mut self, old: &TextBody, new: &TextBody, shared: &[Shared]) -> ControlFlow<()> {
        let sides = [winners(old, shared, 0), winners(new, shared, 1)];
        let mut names: Vec<&str> = sides.iter().flat_map(|it| it.keys().copied()).collect();
        names.sort_unstable();
        names.dedup();
        let unit = self.unit;
        let offset = |chars| match new.chars.resolve(Unit::Chars, chars) {
            Ok(extent) if unit == Unit::Utf16 => extent.utf16,
            _ => chars,
        };
        for name in names {
            let [was, is] = sides
                .each_ref()
                .map(|it| it.get(name).map_or(&[][..], Vec::as_slice));
            let mut cuts: Vec<usize> = was
                .iter()
                .chain(is)
                .flat_map(|it| [it.range.start, it.range.end])
                .collect();
            cuts.sort_unstable();
            cuts.dedup();
            for (&from, &to) in cuts.iter().zip(&cuts[1..]) {
                let (was, is) = (winner_at(was, from), winner_at(is, from));
                let [removed, value] = [was, is].map(|it| it.map_or(&Value::Null, |it| it.value));
                if removed == value {
                    continue;
                }
                let writer = is.map(|it| it.author).filter(|it| self.is_new(it.dot));
                let author = writer.or_else(|| self.last_remover(was?.author.dot));
                let parts = &shared[shared.partition_point(|it| it.starts[2] + it.len <= from)..];
                for part in parts.iter().take_while(|it| it.starts[2] < to) {
                    let in_new = |at: usize| {
                        offset(part.starts[1] + part.len.min(at.saturating_sub(part.starts[2])))
                    };
                    let op = VersionOp::Format {
                        range: in_new(from)..in_new(to),
                        name: name.to_owned(),
                        value: value.clone(),
                        removed: removed.clone(),
                    };
                    self.emit(Kind::Text, op, author)?;
                }
            }
        }
        ControlFlow::Continue(())
    }
}
