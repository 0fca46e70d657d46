//! Runs put together out of their parts, on the way to a [`RunSink`].

use super::content::Content;
use super::link::RunLink;
use super::table::{Piece, RunSink};

/// What is alive and deleted of the present run, and what all of them hold so far.
pub(super) struct RunCollector<'a, C: Content + 'a> {
    pieces: Vec<Piece>,
    /// How much of the run is alive, as [`Content::view_from`] counts.
    living: usize,
    views: Vec<C::View<'a>>,
}

impl<'a, C: Content + 'a> RunCollector<'a, C> {
    /// For so many parts with content.
    pub(super) fn with_capacity(parts: usize) -> Self {
        Self {
            pieces: Vec::new(),
            living: 0,
            views: Vec::with_capacity(parts),
        }
    }

    /// The next part of the run.
    pub(super) fn push(&mut self, len: u64, is_alive: bool, view: Option<C::View<'a>>) {
        Piece::new(len, is_alive).add_to(&mut self.pieces);
        self.living += view.map_or(0, C::raw_len);
        self.views.extend(view);
    }

    /// Gives out the run, of which all parts came.
    pub(super) fn close(&mut self, run: &RunLink, sink: &mut dyn RunSink<C>) {
        sink.run(run, &self.pieces, self.living);
        self.pieces.clear();
        self.living = 0;
    }

    /// Gives out what the runs hold.
    pub(super) fn finish(self, sink: &mut dyn RunSink<C>) {
        sink.content(&self.views);
    }
}
