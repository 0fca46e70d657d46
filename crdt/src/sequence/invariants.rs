//! What must hold between the parts of a sequence.

use super::content::Content;
use super::homes::IdIndex;
use super::{build, Sequence};
use crate::{Dot, DotStore, Interval, VersionVector};

impl<C: Content> Sequence<C> {
    /// Checks everything that must hold between the parts.
    pub fn assert_invariants(&self) {
        self.index.assert_invariants();
        self.runs.assert_invariants();
        let fresh = IdIndex::of(&self.index);
        let dot_index = self.id_index.dot_index.get().unwrap_or(&fresh);
        let mut count = 0;
        for piece in self.index.pieces() {
            let span = piece.span;
            for id in [span.start(), span.start().plus(span.len() - 1)] {
                let leaf = dot_index.leaf_of(id).expect("every element is at home");
                assert!(self.index.leaf(leaf).contains(&span));
            }
            let (_, run) = self
                .runs
                .find(span.start())
                .expect("every span is of a run");
            assert!(span.end().seq <= run.end(), "a span is of one run");
            assert!(!span.is_inner() || run.seq < span.seq(), "it begins none");
            count += span.len();
        }
        let known: u64 = self.runs.all().map(|run| run.dots.len).sum();
        assert_eq!(count, known, "every element has its place");
        self.assert_order();
    }

    /// Checks that the elements are in the order that the tree says.
    fn assert_order(&self) {
        let ends = self
            .runs
            .all()
            .map(|run| (run.dots.start.replica, run.dots.end() - 1));
        let all = Interval {
            from: &VersionVector::new(),
            to: &ends.collect(),
        };
        let items = self.collect(all);
        let built = build::build(&items.columns()).expect("all hangs together");
        let order = |sequence: &Self| -> Vec<Dot> {
            let spans = sequence.index.pieces().map(|piece| piece.span);
            spans
                .flat_map(|span| sequence.run_of_span(span).dots())
                .collect()
        };
        assert_eq!(order(self), order(&built), "the order of the tree");
    }
}
