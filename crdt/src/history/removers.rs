//! Which change removed which content. A document forgets this, so a timeline keeps it.

use crate::model::{Dot, DotRun, DotSet, Minute};
use crate::replica::Delta;
use crate::util::ordered::{self, BTreeMap};

/// The change that made a difference between two versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Author {
    /// The ID of the change.
    pub dot: Dot,
    /// The minute of the change, by its writer's clock.
    pub minute: Minute,
}

impl Author {
    /// Whether one replica made both changes within one minute, or both are unknown.
    pub(super) fn is_same(a: Option<Self>, b: Option<Self>) -> bool {
        a.map(|it| (it.dot.replica, it.minute)) == b.map(|it| (it.dot.replica, it.minute))
    }
}

/// A run of removed dots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Removed {
    pub(super) run: DotRun,
    pub(super) by: Option<Author>,
    /// If `by` wrote a value that was replaced or deleted in turn, this is the last change of that chain. Otherwise it equals `by`.
    pub(super) last: Option<Author>,
}

/// Disjoint runs of removed dots, by their last dot. The first removal of a dot counts.
#[derive(Default, Debug)]
pub(super) struct Removers(BTreeMap<Dot, Removed>);

impl Removers {
    pub(super) fn add_delta(&mut self, delta: &Delta) {
        let mut removals: Vec<_> = delta.removals.iter().collect();
        ordered::sort_by_key(&mut removals, |(_, removal)| removal.minute);
        for (&dot, removal) in removals {
            let minute = removal.minute;
            let by = Some(Author { dot, minute });
            for &run in removal.split_links().0 {
                self.add(Removed { run, by, last: by });
            }
        }
    }

    pub(super) fn add_recorded<'a>(&mut self, all: impl IntoIterator<Item = &'a Removed>) {
        let known = all.into_iter().filter(|it| it.by.is_some());
        known.for_each(|it| self.add(*it));
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Removed> {
        self.0.values()
    }

    pub(super) fn has_several_replicas(&self) -> bool {
        let mut replicas = self.all().filter_map(|it| Some(it.by?.dot.replica));
        replicas
            .next()
            .is_some_and(|first| replicas.any(|it| it != first))
    }

    fn add(&mut self, removed: Removed) {
        for Removed { run, by, .. } in self.parts(removed.run) {
            if by.is_none() {
                let last_dot = run.start.plus(run.len - 1);
                self.0.insert(last_dot, Removed { run, ..removed });
            }
        }
    }

    /// Splits a run by its removers. A part whose remover is unknown has no author.
    pub(super) fn parts(&self, run: DotRun) -> Vec<Removed> {
        let part = |first: u64, end: u64, of: Option<&Removed>| Removed {
            run: DotRun {
                start: Dot::new(run.start.replica, first),
                len: end - first,
            },
            by: of.and_then(|it| it.by),
            last: of.and_then(|it| it.last),
        };
        let (mut parts, mut next) = (Vec::new(), run.start.seq);
        for (_, known) in self.0.range(run.start..) {
            let start = known.run.start;
            if start.replica != run.start.replica || start.seq >= run.end() {
                break;
            }
            let (first, end) = (start.seq.max(next), known.run.end().min(run.end()));
            parts.extend((next < first).then(|| part(next, first, None)));
            parts.push(part(first, end, Some(known)));
            next = end;
        }
        parts.extend((next < run.end()).then(|| part(next, run.end(), None)));
        parts
    }

    /// Follows a chain of replaced values to its last change. `ends` caches the result for each link.
    fn end_of_chain(&self, mut author: Author, ends: &mut BTreeMap<Dot, Author>) -> Author {
        let mut visited = Vec::new();
        loop {
            if let Some(end) = ends.get(&author.dot) {
                author = *end;
                break;
            }
            // The provisional entry ends a cycle, which only a faulty peer can produce.
            ends.insert(author.dot, author);
            visited.push(author.dot);
            let (start, len) = (author.dot, 1);
            match self.parts(DotRun { start, len })[0].last {
                Some(next) => author = next,
                None => break,
            }
        }
        for dot in visited {
            ends.insert(dot, author);
        }
        author
    }

    /// Returns the removers of `dots`. Neighbouring characters that one replica removed within one minute form one run.
    pub(super) fn of(&self, dots: &DotSet, is_text: &dyn Fn(Dot) -> bool) -> Vec<Removed> {
        let (mut all, mut ends) = (Vec::<Removed>::new(), BTreeMap::new());
        let mut was_text = false;
        for mut part in dots.runs().flat_map(|run| self.parts(run)) {
            let is_text = is_text(part.run.start);
            let continues = |it: &&mut Removed| {
                it.run.start.plus(it.run.len) == part.run.start && Author::is_same(it.by, part.by)
            };
            if let Some(previous) = all
                .last_mut()
                .filter(|_| is_text && was_text)
                .filter(continues)
            {
                previous.run.len += part.run.len;
                continue;
            }
            if !is_text {
                part.last = part.last.map(|it| self.end_of_chain(it, &mut ends));
            }
            all.push(part);
            was_text = is_text;
        }
        all
    }

    /// Returns the change that ended the chain of values which began with this dot.
    pub(super) fn last_of(&self, start: Dot, ends: &mut BTreeMap<Dot, Author>) -> Option<Author> {
        let first = self.parts(DotRun { start, len: 1 })[0].last?;
        Some(self.end_of_chain(first, ends))
    }
}
