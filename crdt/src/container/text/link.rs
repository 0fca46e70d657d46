//! The links of the page format, which tie the characters of a moved line to their originals.
//!
//! `docs/editors/page-model.md` specifies them. The editor binding writes and displays them. The engine only finds the
//! deletions that a move has missed, because only a merge can tell those from the deletions of the move itself.

use super::{TextBody, TextPayload};
use crate::limits::SEQ_MAX;
use crate::model::{Dot, DotRun, DotSet, ReplicaId, Value, VersionVector};

/// The name of the mark that holds a link.
const COPY: &str = "block:copy";

/// The prefix of the marks that cover deleted lines.
const DELETED: &str = "block:deleted:";

struct Link<'a> {
    /// Each run of copies, with the dot of its first original.
    copies: Vec<(DotRun, Dot)>,
    /// The undos that brought the originals back. A replica that lacks one of them holds deletions that no longer count.
    revivals: Vec<DotRun>,
    /// Set if the last copy ends a line. It is the line's ID, or empty for a part of a line.
    line: Option<&'a str>,
}

/// Parses runs such as `1f:7+3,20+1`. A run without a replica has that of the previous one.
fn parse_runs(value: &Value) -> Option<Vec<DotRun>> {
    let (mut runs, mut replica) = (Vec::new(), None);
    for mut run in value.as_str()?.split_terminator(',') {
        if let Some((id, rest)) = run.split_once(':') {
            (replica, run) = (u64::from_str_radix(id, 16).ok(), rest);
        }
        let (seq, len) = run.split_once('+')?;
        let number = |digits: &str| digits.parse().ok().filter(|n| (1..=SEQ_MAX).contains(n));
        let start = Dot::new(ReplicaId::new(replica?), number(seq)?);
        let len = number(len)?;
        runs.push(DotRun { start, len });
    }
    Some(runs)
}

impl<'a> Link<'a> {
    fn parse(value: &'a Value) -> Option<Self> {
        let [own, originals, _clock, revivals, rest @ ..] = value.as_list()? else {
            return None;
        };
        let mut own = parse_runs(own)?.into_iter();
        let (mut copies, mut run) = (Vec::new(), own.next());
        for mut original in parse_runs(originals)? {
            while original.len > 0 {
                let DotRun { start, len: left } = run?;
                let len = left.min(original.len);
                copies.push((DotRun { start, len }, original.start));
                original = after(original, len);
                run = Some(after(run?, len)).filter(|rest| rest.len > 0);
                run = run.or_else(|| own.next());
            }
        }
        run.is_none().then_some(Self {
            copies,
            revivals: parse_runs(revivals)?,
            line: rest.first().and_then(Value::as_str),
        })
    }
}

/// Returns a run without its first `skipped` dots.
fn after(run: DotRun, skipped: u64) -> DotRun {
    DotRun {
        start: run.start.plus(skipped),
        len: run.len - skipped,
    }
}

/// Given that the dot `from` corresponds to `to`, returns the run that corresponds to `part`.
fn translate(part: DotRun, from: Dot, to: Dot) -> DotRun {
    DotRun {
        start: to.plus(part.start.seq - from.seq),
        len: part.len,
    }
}

impl TextPayload {
    fn new_links<'a>(&'a self, seen: &'a VersionVector) -> impl Iterator<Item = Link<'a>> {
        let is_new = |name: &str, dot| name == COPY && !seen.contains(dot);
        (self.marks.iter())
            .filter(move |item| is_new(&item.key.name, item.sibling.dot))
            .filter_map(|item| Link::parse(&item.sibling.value))
    }

    /// Whether the payload has a link that `seen` lacks.
    pub(crate) fn has_new_links(&self, seen: &VersionVector) -> bool {
        self.new_links(seen).next().is_some()
    }
}

impl TextBody {
    /// Adds to `found` the new copies in `items` whose originals this text has deleted. Call it before merging `items`.
    pub(crate) fn find_deleted_copies(
        &self,
        items: &TextPayload,
        seen: &VersionVector,
        found: &mut DotSet,
    ) {
        let (copied, moved_unlinked) = self.survey_moves();
        for link in items.new_links(seen) {
            let is_outdated = link.revivals.iter().any(|run| !seen.contains(run.start));
            let is_moved = |id| {
                moved_unlinked
                    .iter()
                    .any(|it: &&Value| it.as_str() == Some(id))
            };
            if is_outdated || link.line.is_some_and(is_moved) {
                continue;
            }
            let (mut deleted, mut has_survivors) = (DotSet::new(), false);
            for &(own, start) in &link.copies {
                let known = (seen.get(start.replica) + 1).saturating_sub(start.seq);
                let len = known.min(own.len);
                if len == 0 || seen.contains(own.start) {
                    continue;
                }
                let originals = DotRun { start, len };
                let mut alive: DotSet = copied.parts_in(originals).collect();
                for part in self.chars.alive_in(originals) {
                    alive.insert_run(part);
                }
                has_survivors |= !alive.is_empty();
                for part in DotSet::from_iter([originals]).difference(&alive).runs() {
                    deleted.insert_run(translate(part, start, own.start));
                }
            }
            // A line that is gone as a whole may have been moved without a link. Deleting its copy could lose both.
            match link.copies.last().filter(|_| link.line.is_some()) {
                Some(&(last, _)) if has_survivors => {
                    let terminator = DotSet::from_iter([after(last, last.len - 1)]);
                    found.extend(&deleted.difference(&terminator));
                }
                Some(_) => {}
                None => found.extend(&deleted),
            }
        }
    }

    /// Returns the originals that have a live copy, and the IDs of the lines that were moved without a link.
    fn survey_moves(&self) -> (DotSet, Vec<&Value>) {
        let (mut copied, mut moved_unlinked) = (DotSet::new(), Vec::new());
        for (span, register) in self.marks.iter() {
            for value in register.siblings().iter().map(|sibling| &sibling.value) {
                if span.name == COPY {
                    for &(own, original) in Link::parse(value).iter().flat_map(|it| &it.copies) {
                        for part in self.chars.alive_in(own) {
                            copied.insert_run(translate(part, own.start, original));
                        }
                    }
                } else if let Some(map) = value.as_map().filter(|_| span.name.starts_with(DELETED))
                {
                    let is_unlinked = map.get("isMove").is_some() && map.get("keeps").is_none();
                    let ids = map.get("ids").filter(|_| is_unlinked);
                    moved_unlinked.extend(ids.and_then(Value::as_list).unwrap_or_default());
                }
            }
        }
        (copied, moved_unlinked)
    }
}
