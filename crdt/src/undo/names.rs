//! What came again under which other name, and what else undo needs to find again.

use crate::ordered::{BTreeMap, BTreeSet};

use crate::{Doc, Dot, DotRun, DotSet, Key, Path, PathSegment, VersionVector};

/// So many names are never looked through for those of no use.
const NAMES_MIN: usize = if cfg!(debug_assertions) { 4 } else { 256 };

/// For each dot that came again: the dot that brought it back, which may be gone again too.
#[derive(Clone, Default, Debug)]
pub(crate) struct Aliases {
    runs: BTreeMap<Dot, AliasRun>,
    /// The elements of lists that came again as others: as a rule they keep their names, but only one that is known here can.
    elements: BTreeMap<Dot, Dot>,
    /// What has come again and was not told yet: the first of each run, and what it was.
    news: Vec<(Dot, DotRun)>,
    /// Up to here, what the document remembers to have come again is known.
    pub(super) seen: VersionVector,
    /// How many names there were when all of that was last learned, or those of no use were dropped.
    then: usize,
}

/// So many neighbours that came again as neighbours.
#[derive(Clone, Copy, Debug)]
struct AliasRun {
    len: u64,
    now: Dot,
}

impl Aliases {
    /// Notes that `old` came again as `new`.
    pub(crate) fn add(&mut self, old: Dot, new: Dot) {
        match self.news.last_mut() {
            Some((start, run)) if run.start.plus(run.len) == old && start.plus(run.len) == new => {
                run.len += 1;
            }
            _ => self.news.push((new, DotRun { start: old, len: 1 })),
        }
        self.link(old, new);
    }

    /// Learns what came again since this was last asked, as far as the document remembers it.
    pub(crate) fn learn_from(&mut self, doc: &Doc) {
        let seen = std::mem::replace(&mut self.seen, doc.version().clone());
        doc.for_each_restored(&seen, |old, new| self.learn(old, new));
        if seen.is_empty() {
            self.then = self.len();
        }
    }

    /// Notes that an element came again as another one.
    pub(crate) fn add_element(&mut self, old: Dot, new: Dot) {
        self.elements.insert(old, new);
    }

    /// What an element is called now.
    pub(crate) fn element(&self, element: Dot) -> Dot {
        let mut element = element;
        while let Some(&now) = self.elements.get(&element) {
            element = now;
        }
        element
    }

    /// Learns what came again by the undo of somebody else: what was mine is still that.
    fn learn(&mut self, old: DotRun, new: Dot) {
        if self.has(old.start) && self.has(old.start.plus(old.len - 1)) {
            return;
        }
        for (i, dot) in (0..).zip(old.dots()) {
            let new = new.plus(i);
            // What is known already may have come again since; and whoever lies may say that two came again as each other.
            if !self.has(dot) && self.now(new) != dot {
                self.link(dot, new);
            }
        }
    }

    fn link(&mut self, old: Dot, now: Dot) {
        let before = self.runs.range(..=old).next_back();
        if let Some((&start, &run)) = before {
            if [start, run.now].map(|dot| dot.plus(run.len)) == [old, now] {
                let len = run.len + 1;
                self.runs.insert(start, AliasRun { len, ..run });
                return;
            }
        }
        let len = 1;
        self.runs.insert(old, AliasRun { len, now });
    }

    /// What the dot was called next, as far as is remembered.
    fn next(&self, dot: Dot) -> Option<Dot> {
        let (&start, &AliasRun { len, now }) = self.runs.range(..=dot).next_back()?;
        let within = dot.seq.wrapping_sub(start.seq);
        let run = DotRun { start, len };
        run.contains(dot).then(|| now.plus(within))
    }

    /// Whether the dot came again.
    pub(crate) fn has(&self, dot: Dot) -> bool {
        self.next(dot).is_some()
    }

    /// What the dot is called now.
    pub(crate) fn now(&self, dot: Dot) -> Dot {
        let mut dot = dot;
        while let Some(next) = self.next(dot) {
            dot = next;
        }
        dot
    }

    pub(crate) fn dots(&self, dots: &DotSet) -> DotSet {
        dots.dots().map(|dot| self.now(dot)).collect()
    }

    pub(crate) fn path(&self, path: &Path) -> Path {
        let steps = path.segments().iter().map(|step| match step.key {
            Key::Element(dot) => PathSegment {
                key: Key::Element(self.element(dot)),
                kind: step.kind,
            },
            Key::Name(_) => step.clone(),
        });
        Path::from_segments(steps.collect())
    }

    pub(crate) fn take_news(&mut self) -> Vec<(Dot, DotRun)> {
        std::mem::take(&mut self.news)
    }

    fn len(&self) -> usize {
        self.runs.len()
    }

    /// Whether it is worth a look which of them are of use.
    pub(crate) fn are_many(&self) -> bool {
        self.len() > 2 * self.then + NAMES_MIN
    }

    /// Keeps only what these dots are called now, and elements. What else the document remembers is learned again when it is
    /// needed.
    pub(crate) fn keep(&mut self, dots: &BTreeSet<Dot>) {
        let mut kept = Self::default();
        for &dot in dots {
            if self.has(dot) && !kept.has(dot) {
                kept.link(dot, self.now(dot));
            }
        }
        kept.elements = std::mem::take(&mut self.elements);
        kept.then = kept.len();
        *self = kept;
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test;
    use crate::ReplicaId;

    #[test]
    fn nothing_comes_again_as_itself_in_the_end() {
        let dot = |replica| Dot::new(ReplicaId::new(replica), 5);
        let mut names = Aliases::default();
        for (old, new) in [(1, 2), (2, 3), (3, 1), (4, 4)] {
            let start = dot(old);
            names.learn(DotRun { start, len: 2 }, dot(new));
        }
        assert_eq!(
            [1, 2, 3, 4].map(|it| names.now(dot(it))),
            [3, 3, 3, 4].map(dot)
        );
    }
}
