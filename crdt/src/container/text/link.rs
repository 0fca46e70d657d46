//! The links of the page format, which tie the characters of a moved line to their originals.
//!
//! `docs/internals/page-format.md` specifies them. The editor binding writes and displays them. The engine finds the
//! deletions that a move has missed, because only a merge can tell those from the deletions of the move itself. Undo and
//! erasure follow links too.

use super::{TextBody, TextPayload};
use crate::limits::SEQ_MAX;
use crate::model::{Dot, DotRun, DotSet, ReplicaId, Value, VersionVector};

/// The name of the mark that holds a link.
pub(super) const COPY: &str = "block:copy";

/// The prefix of the marks that cover deleted lines.
pub(super) const DELETED: &str = "block:deleted:";

struct Link<'a> {
    /// Each run of copies, with the dot of its first original.
    copies: Vec<(DotRun, Dot)>,
    /// The undos that brought the originals back. A replica that lacks one of them holds deletions that no longer count.
    revivals: Vec<DotRun>,
    /// Set if the last copy ends a line. It is the line's ID, or empty for a part of a line.
    line: Option<&'a str>,
}

/// Parses runs such as `1f:7+3,20+1`. A run without a replica has that of the previous one.
pub(crate) fn parse_runs(value: &Value) -> Option<Vec<DotRun>> {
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

/// Each run of copies in a text, with the dot of its first original.
pub(crate) struct Copies(Vec<(DotRun, Dot)>);

impl Copies {
    /// Returns the copies of `originals`, alive or deleted.
    pub(crate) fn of(&self, originals: &DotSet) -> DotSet {
        let mut copies = DotSet::new();
        for &(own, start) in &self.0 {
            for part in originals.parts_in(DotRun { start, ..own }) {
                copies.insert_run(part.translate(start, own.start));
            }
        }
        copies
    }

    /// Returns `dots`, their originals, and all copies of these.
    pub(crate) fn family(&self, dots: &DotSet) -> DotSet {
        let mut family = dots.clone();
        for &(own, start) in &self.0 {
            for part in dots.parts_in(own) {
                family.insert_run(part.translate(own.start, start));
            }
        }
        family.extend(&self.of(&family));
        family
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

/// Whether a mark with this name belongs to the page format.
pub(crate) fn is_of_page(name: &str) -> bool {
    name == "block" || name.starts_with("block:")
}

impl TextBody {
    /// Whether the text is a page. Its deleted characters return as copies, because the page format ranks those against the copies
    /// that moves make.
    pub(crate) fn is_page(&self) -> bool {
        ["block", "block:start", COPY]
            .iter()
            .any(|name| self.spans_named(name).next().is_some())
    }

    /// Reads the links of the live copies, and those that deletion marks keep for deleted ones.
    pub(crate) fn copies(&self, with_terminators: bool) -> Copies {
        self.copies_where(&|_| with_terminators)
    }

    /// Returns the copies of `originals`. A terminator counts only with the rest of its line, which has a new neighbour now.
    pub(crate) fn moved_copies(&self, originals: &DotSet) -> DotSet {
        let is_listed = |&(own, start): &(DotRun, Dot)| {
            let mut parts = originals.parts_in(DotRun { start, ..own });
            parts.next().is_some_and(|it| it.len == own.len)
        };
        self.copies_where(&|link| link.copies.iter().all(is_listed))
            .of(originals)
    }

    fn copies_where(&self, has_terminator: &dyn Fn(&Link<'_>) -> bool) -> Copies {
        let mut copies = Vec::new();
        for (span, register) in self.marks.iter() {
            for value in register.siblings().iter().map(|sibling| &sibling.value) {
                let kept = value.as_map().filter(|_| span.name.starts_with(DELETED));
                let kept = kept.and_then(|map| map.get("links")?.as_list());
                let own = (span.name == COPY).then_some(value);
                for value in kept.unwrap_or_default().iter().chain(own) {
                    let Some(mut link) = Link::parse(value) else {
                        continue;
                    };
                    let spared = link.line.filter(|_| !has_terminator(&link));
                    if let Some((last, _)) = spared.and(link.copies.last_mut()) {
                        last.len -= 1;
                    }
                    copies.extend(link.copies.into_iter().filter(|(run, _)| run.len > 0));
                }
            }
        }
        Copies(copies)
    }

    /// Adds to `found` the new copies in `items` whose originals this text has deleted. The copies in `pending` count as
    /// deleted. Call it before merging `items`.
    pub(crate) fn find_deleted_copies(
        &self,
        items: &TextPayload,
        seen: &VersionVector,
        pending: &DotSet,
        found: &mut DotSet,
    ) {
        let (copied, moved_unlinked) = self.survey_moves(pending);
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
                    deleted.insert_run(part.translate(start, own.start));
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

    /// Returns the originals that have a live copy outside `pending`, and the IDs of the lines that were moved without a link.
    fn survey_moves(&self, pending: &DotSet) -> (DotSet, Vec<&Value>) {
        let (mut copied, mut moved_unlinked) = (DotSet::new(), Vec::new());
        for (span, register) in self.marks.iter() {
            for value in register.siblings().iter().map(|sibling| &sibling.value) {
                if span.name == COPY {
                    for &(own, original) in Link::parse(value).iter().flat_map(|it| &it.copies) {
                        let alive: DotSet = self.chars.alive_in(own).into_iter().collect();
                        for part in alive.difference(pending).runs() {
                            copied.insert_run(part.translate(own.start, original));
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
