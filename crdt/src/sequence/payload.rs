//! The runs that a delta carries for one sequence.

use std::borrow::Cow;

use super::content::Content;
use super::run::{PieceItem, Pieces, RunItem, RunLink};
use crate::model::{Dot, DotRun, Minute, ReplicaId, Side};
use crate::util::plain;

/// The runs of one sequence in a delta, in dot order.
///
/// A single run is stored directly. Several runs are stored in columns with contiguous content.
#[derive(Clone, PartialEq, Debug)]
pub struct RunItems<C>(RunLayout<C>);

#[derive(Clone, PartialEq, Debug)]
enum RunLayout<C> {
    /// At most one run, which is entirely live or entirely deleted.
    Lone(Vec<RunItem<C>>),
    /// Several runs, or one run with both live and deleted elements.
    Many(Box<RunTable<C>>),
}

/// Runs in dot order, with contiguous live content.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct RunTable<C> {
    frame: RunStructure,
    content: C,
}

/// The runs of a sequence in dot order, with the lengths of their live and deleted pieces but without content.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct RunStructure {
    heads: Vec<RunHeader>,
    pieces: Vec<Piece>,
}

/// A run's dots, Fugue parent and time. Its live and deleted pieces are stored separately.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct RunHeader {
    pub(crate) start: Dot,
    pub(crate) len: u64,
    /// The Fugue parent. Sequence number 0 means the root.
    parent: Dot,
    pub(crate) minute: Minute,
    /// The index of the run's first `Piece` (live or deleted part).
    pub(crate) piece: u32,
    /// The storage offset (in bytes for text) of the run's live content.
    pub(crate) at: u32,
    pub(crate) side: Side,
}

/// A part of a run that is entirely live or entirely deleted: its length and a liveness bit.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Piece(u64);

const NONE: Dot = Dot::new(ReplicaId::new(0), 0);

impl Piece {
    pub(crate) fn new(len: u64, is_alive: bool) -> Self {
        Self(len << 1 | u64::from(is_alive))
    }

    pub(crate) fn len(self) -> u64 {
        self.0 >> 1
    }

    pub(crate) fn is_alive(self) -> bool {
        self.0 & 1 == 1
    }

    /// Appends this part of a run to `pieces`, merging it into the last one if both are live or both are deleted.
    #[inline]
    pub(super) fn add_to(self, pieces: &mut Vec<Self>) {
        match pieces.last_mut() {
            Some(last) if last.is_alive() == self.is_alive() => last.0 += self.len() << 1,
            _ => pieces.push(self),
        }
    }
}

impl RunHeader {
    pub(crate) fn new(link: &RunLink, piece: usize, at: usize) -> Self {
        Self {
            start: link.dots.start,
            len: link.dots.len,
            parent: link.parent.unwrap_or(NONE),
            minute: link.minute,
            piece: piece as u32,
            at: at as u32,
            side: link.side,
        }
    }

    #[inline]
    pub(crate) fn parent(&self) -> Option<Dot> {
        (self.parent.seq > 0).then_some(self.parent)
    }

    pub(crate) fn set_parent(&mut self, parent: Option<Dot>, side: Side) {
        self.parent = parent.unwrap_or(NONE);
        self.side = side;
    }

    #[inline]
    pub(crate) fn dots(&self) -> DotRun {
        let &Self { start, len, .. } = self;
        DotRun { start, len }
    }

    #[inline]
    pub(crate) fn link(&self) -> RunLink {
        RunLink {
            dots: self.dots(),
            parent: self.parent(),
            side: self.side,
            minute: self.minute,
        }
    }
}

impl RunStructure {
    pub(crate) fn heads(&self) -> &[RunHeader] {
        &self.heads
    }

    #[inline]
    pub(crate) fn pieces_of(&self, run: usize) -> &[Piece] {
        let end = self.heads.get(run + 1);
        let end = end.map_or(self.pieces.len(), |next| next.piece as usize);
        &self.pieces[self.heads[run].piece as usize..end]
    }

    /// Combines the runs with their live content, without copying.
    pub(super) fn columns<'a, C: Content>(&'a self, content: &'a C) -> RunTableView<'a, C> {
        RunTableView {
            heads: Cow::Borrowed(&self.heads),
            pieces: Cow::Borrowed(&self.pieces),
            content: Cow::Borrowed(content),
            is_in_order: false,
        }
    }

    /// Sends all runs and their live content to a sink.
    pub(crate) fn give<C: Content>(&self, content: &C, sink: &mut dyn RunSink<C>) {
        let all = content.view(0..content.extent().chars);
        for (run, head) in self.heads.iter().enumerate() {
            let end = self.heads.get(run + 1);
            let end = end.map_or_else(|| C::raw_len(all), |next| next.at as usize);
            sink.run(&head.link(), self.pieces_of(run), end - head.at as usize);
        }
        sink.content(&[all]);
    }
}

impl<C: Content> RunTable<C> {
    /// Creates a table from runs, their live and deleted parts, and the live content. The length of each must fit in a `u32`,
    /// as does the length of the encoded input that they come from.
    pub(crate) fn new(heads: Vec<RunHeader>, pieces: Vec<Piece>, content: C) -> Self {
        let frame = RunStructure { heads, pieces };
        Self { frame, content }
    }

    pub(crate) fn frame(&self) -> &RunStructure {
        &self.frame
    }

    /// Returns the live content of all runs.
    pub(crate) fn content(&self) -> &C {
        &self.content
    }

    /// Calls `part` for each live or deleted part of a run's last `len` elements. Passes the part's length, and its
    /// content if it is live.
    pub(super) fn each_part<'a>(
        &'a self,
        run: usize,
        len: u64,
        mut part: impl FnMut(u64, Option<C::View<'a>>),
    ) {
        let head = &self.frame.heads[run];
        let (mut skip, mut at) = (head.len - len, head.at as usize);
        for piece in self.frame.pieces_of(run) {
            let skipped = skip.min(piece.len());
            skip -= skipped;
            if piece.is_alive() && skipped > 0 {
                at += self.content.raw_len_from(at, skipped as usize);
            }
            let len = piece.len() - skipped;
            if len == 0 {
                continue;
            }
            let view = piece.is_alive().then(|| {
                let view = self.content.view_from(at, len as usize);
                at += C::raw_len(view);
                view
            });
            part(len, view);
        }
    }

    fn item(&self, run: usize) -> RunItem<C> {
        let head = &self.frame.heads[run];
        let mut pieces = Pieces::with_capacity(self.frame.pieces_of(run).len());
        self.each_part(run, head.len, |len, view| {
            let content = view.map(C::owned);
            pieces.push(PieceItem { len, content });
        });
        RunItem {
            start: head.start,
            parent: head.parent(),
            side: head.side,
            minute: head.minute,
            pieces,
        }
    }
}

/// A borrowed [`RunTable`].
pub(crate) struct RunTableView<'a, C: Clone> {
    pub(super) heads: Cow<'a, [RunHeader]>,
    /// The live and deleted parts of all runs, concatenated.
    pub(super) pieces: Cow<'a, [Piece]>,
    /// The live content of all runs.
    pub(super) content: Cow<'a, C>,
    /// Whether `content` is in document order instead of dot order.
    pub(super) is_in_order: bool,
}

/// Receives the runs of a sequence in dot order.
pub(crate) trait RunSink<C: Content> {
    /// Receives the next run. `living` is the length of its live content in storage units (bytes for text).
    fn run(&mut self, run: &RunLink, pieces: &[Piece], living: usize);
    /// Receives the live content, after the last run.
    fn content(&mut self, views: &[C::View<'_>]);
}

/// A sink that builds a [`RunTable`].
pub(crate) struct TableBuilder<C> {
    table: RunTable<C>,
    /// The length of the live content so far, in storage units (bytes for text).
    at: usize,
}

impl<C: Content> TableBuilder<C> {
    pub(crate) fn with_capacity(runs: usize) -> Self {
        let (heads, pieces) = (Vec::with_capacity(runs), Vec::with_capacity(runs));
        Self {
            table: RunTable::new(heads, pieces, C::default()),
            at: 0,
        }
    }

    pub(crate) fn finish(self) -> RunTable<C> {
        self.table
    }
}

impl<C: Content> RunSink<C> for TableBuilder<C> {
    fn run(&mut self, run: &RunLink, pieces: &[Piece], living: usize) {
        let frame = &mut self.table.frame;
        frame
            .heads
            .push(RunHeader::new(run, frame.pieces.len(), self.at));
        frame.pieces.extend_from_slice(pieces);
        self.at += living;
    }

    fn content(&mut self, views: &[C::View<'_>]) {
        self.table.content = C::concat(views);
    }
}

impl<C> Default for RunItems<C> {
    fn default() -> Self {
        Self(RunLayout::Lone(Vec::new()))
    }
}

impl<C: Content> From<RunItem<C>> for RunItems<C> {
    fn from(run: RunItem<C>) -> Self {
        Self::from(vec![run])
    }
}

impl<C: Content> From<RunTable<C>> for RunItems<C> {
    fn from(mut table: RunTable<C>) -> Self {
        match (&table.frame.heads[..], &table.frame.pieces[..]) {
            ([], _) => Self::default(),
            ([head], [piece]) => {
                // The table has only this one piece, so all its content belongs to the piece.
                let content = std::mem::take(&mut table.content);
                let content = piece.is_alive().then_some(content);
                let len = piece.len();
                Self(RunLayout::Lone(vec![RunItem {
                    start: head.start,
                    parent: head.parent(),
                    side: head.side,
                    minute: head.minute,
                    pieces: PieceItem { len, content }.into(),
                }]))
            }
            _ => Self(RunLayout::Many(Box::new(table))),
        }
    }
}

impl<C: Content> From<Vec<RunItem<C>>> for RunItems<C> {
    fn from(runs: Vec<RunItem<C>>) -> Self {
        match &runs[..] {
            [] => Self::default(),
            [run] if run.pieces.len() == 1 => Self(RunLayout::Lone(runs)),
            _ => Self::from(table_of(&runs)),
        }
    }
}

fn table_of<C: Content>(runs: &[RunItem<C>]) -> RunTable<C> {
    let mut frame = RunStructure::default();
    let mut at = 0;
    let mut views = Vec::with_capacity(runs.len());
    for run in runs {
        let head = RunHeader::new(&run.link(), frame.pieces.len(), at);
        frame.heads.push(head);
        for piece in &run.pieces {
            let is_alive = piece.content.is_some();
            frame.pieces.push(Piece::new(piece.len, is_alive));
            if let Some(content) = &piece.content {
                let view = content.view(0..piece.len as usize);
                at += C::raw_len(view);
                views.push(view);
            }
        }
    }
    RunTable {
        frame,
        content: C::concat(&views),
    }
}

impl<C: Content> RunItems<C> {
    /// Returns the number of runs.
    pub fn len(&self) -> usize {
        match &self.0 {
            RunLayout::Lone(runs) => runs.len(),
            RunLayout::Many(table) => table.frame.heads.len(),
        }
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the only run, if there is just one and it is entirely live or entirely deleted. Otherwise the slice is empty.
    pub(crate) fn lone(&self) -> &[RunItem<C>] {
        match &self.0 {
            RunLayout::Lone(runs) => runs,
            RunLayout::Many(_) => &[],
        }
    }

    /// Returns the table if the runs are stored in columns.
    pub(crate) fn many(&self) -> Option<&RunTable<C>> {
        match &self.0 {
            RunLayout::Lone(_) => None,
            RunLayout::Many(table) => Some(table),
        }
    }

    /// Returns all runs in columns, without copying their content.
    pub(super) fn columns(&self) -> RunTableView<'_, C> {
        let runs = match &self.0 {
            RunLayout::Many(table) => return table.frame.columns(&table.content),
            RunLayout::Lone(runs) => runs,
        };
        let pieces = || runs.iter().flat_map(|run| run.pieces.iter());
        let heads = runs.iter().map(|run| RunHeader::new(&run.link(), 0, 0));
        let lens = pieces().map(|piece| Piece::new(piece.len, piece.content.is_some()));
        let mut contents = pieces().filter_map(|piece| piece.content.as_ref());
        RunTableView {
            heads: heads.collect(),
            pieces: lens.collect(),
            content: contents
                .next()
                .map_or(Cow::Owned(C::default()), Cow::Borrowed),
            is_in_order: false,
        }
    }

    /// Returns a run with a copy of its content.
    pub(crate) fn item(&self, run: usize) -> RunItem<C> {
        match &self.0 {
            RunLayout::Lone(runs) => runs[run].clone(),
            RunLayout::Many(table) => table.item(run),
        }
    }

    /// Iterates over copies of the runs.
    pub fn iter(&self) -> impl Iterator<Item = RunItem<C>> + '_ {
        plain((0..self.len()).map(|run| self.item(run)))
    }

    /// Unpacks the runs into a vector, applies `change` and packs them again.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Vec<RunItem<C>>)) {
        let mut runs: Vec<RunItem<C>> = self.iter().collect();
        change(&mut runs);
        *self = Self::from(runs);
    }

    /// Returns the dots, Fugue parent, side and time of the run at index `run`.
    pub(crate) fn link(&self, run: usize) -> RunLink {
        match &self.0 {
            RunLayout::Lone(runs) => runs[run].link(),
            RunLayout::Many(table) => table.frame.heads[run].link(),
        }
    }

    /// Returns the dots of the run that holds `dot`. O(log runs).
    pub(crate) fn run_of(&self, dot: Dot) -> Option<DotRun> {
        let heads = self.many().map_or(&[][..], |table| &table.frame.heads);
        let after = heads.partition_point(|head| head.start <= dot);
        let run = (!self.is_empty()).then(|| self.link(after.saturating_sub(1)).dots);
        run.filter(|it| it.contains(dot))
    }

    /// Iterates over the dots, Fugue parent, side and time of each run.
    pub(crate) fn links(&self) -> impl Iterator<Item = RunLink> + '_ {
        let lone = self.lone().iter().map(RunItem::link);
        let many = self.many().map_or(&[][..], |table| &table.frame.heads);
        plain(lone.chain(many.iter().map(RunHeader::link)))
    }

    /// Calls `each` with the dots of every run.
    pub(crate) fn for_each_dots(&self, mut each: impl FnMut(DotRun)) {
        match &self.0 {
            RunLayout::Lone(runs) => runs.iter().for_each(|run| each(run.dots())),
            RunLayout::Many(table) => {
                let heads = table.frame.heads.iter();
                heads.for_each(|head| each(head.dots()));
            }
        }
    }

    /// Iterates over the live and deleted parts of a run.
    fn pieces_of(&self, run: usize) -> impl Iterator<Item = Piece> + '_ {
        let lone = self.lone().get(run).into_iter();
        let lone = lone.flat_map(|run| run.pieces.iter());
        let lone = lone.map(|piece| Piece::new(piece.len, piece.content.is_some()));
        let many = self
            .many()
            .map_or(&[][..], |table| table.frame.pieces_of(run));
        lone.chain(many.iter().copied())
    }

    /// Iterates over the dots of the live elements.
    pub(crate) fn live(&self) -> impl Iterator<Item = DotRun> + '_ {
        plain(self.inserted().map(|(_, run)| run))
    }

    /// Like [`Self::live`], with the minute of insertion.
    pub(crate) fn inserted(&self) -> impl Iterator<Item = (Minute, DotRun)> + '_ {
        plain((0..self.len()).flat_map(|run| {
            let link = self.link(run);
            let mut start = link.dots.start;
            self.pieces_of(run).filter_map(move |piece| {
                let len = piece.len();
                let run = DotRun { start, len };
                start = start.plus(len);
                piece.is_alive().then_some((link.minute, run))
            })
        }))
    }

    /// Whether any element is live.
    pub(crate) fn has_live(&self) -> bool {
        match &self.0 {
            RunLayout::Lone(runs) => runs.iter().any(RunItem::has_live),
            RunLayout::Many(table) => {
                let mut pieces = table.frame.pieces.iter();
                pieces.any(|piece| piece.is_alive())
            }
        }
    }

    /// Iterates over the live content in slices.
    pub(crate) fn contents(&self) -> impl Iterator<Item = &C> + Clone {
        let lone = self.lone().iter().flat_map(|run| run.pieces.iter());
        let lone = lone.filter_map(|piece| piece.content.as_ref());
        plain(lone.chain(self.many().map(|table| &table.content)))
    }
}

/// Accumulates the pieces of the current run and the content of all runs.
pub(crate) struct RunCollector<'a, C: Content + 'a> {
    pieces: Vec<Piece>,
    /// The length of the current run's live content, in storage units (bytes for text).
    living: usize,
    views: Vec<C::View<'a>>,
}

impl<'a, C: Content + 'a> RunCollector<'a, C> {
    /// Reserves capacity for `parts` slices of content.
    pub(super) fn with_capacity(parts: usize) -> Self {
        Self {
            pieces: Vec::new(),
            living: 0,
            views: Vec::with_capacity(parts),
        }
    }

    /// Adds the next part of the current run.
    pub(super) fn push(&mut self, len: u64, is_alive: bool, view: Option<C::View<'a>>) {
        Piece::new(len, is_alive).add_to(&mut self.pieces);
        self.living += view.map_or(0, C::raw_len);
        self.views.extend(view);
    }

    /// Sends the completed run to `sink`.
    pub(super) fn close(&mut self, run: &RunLink, sink: &mut dyn RunSink<C>) {
        sink.run(run, &self.pieces, self.living);
        self.pieces.clear();
        self.living = 0;
    }

    /// Sends the content of all runs to `sink`.
    pub(super) fn finish(self, sink: &mut dyn RunSink<C>) {
        sink.content(&self.views);
    }
}
