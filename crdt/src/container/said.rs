//! What is to be written of a container, wherever it lies: in a delta or in the store.

use std::borrow::Cow;

use super::cell::Cells;
use super::text::{Span, TextItems};
use super::{Body, BodyItems, Entries};
use crate::counter::Tally;
use crate::name::Name;
use crate::sequence::content::{Chars, Content};
use crate::sequence::dense::Dense;
use crate::sequence::link::RunLink;
use crate::sequence::table::{Frame, Head, Piece, Sink, TableBuilder};
use crate::sequence::RunItems;
use crate::{DotRun, DotStore, Interval, Kind, Minute, ReplicaId, Sequence, Value};

/// What a delta says of a container, without a copy of what it says it of.
pub(crate) enum Said<'a> {
    Map {
        values: Entries<'a, Name, Value>,
        children: Entries<'a, (Name, Kind), ()>,
    },
    List(Runs<'a, Cells>),
    Text {
        runs: Runs<'a, Chars>,
        marks: Entries<'a, Span, Value>,
    },
    Set(Entries<'a, Value, ()>),
    Counter(Cow<'a, [Tally]>),
    Tree(Runs<'a, Cells>),
}

/// The runs of a sequence, in order of dot.
pub(crate) enum Runs<'a, C: Content> {
    /// At most one, of one piece, and what that holds if it is alive.
    Lone(Option<(RunLink, Option<&'a C>)>),
    /// With what is alive of them.
    Many(&'a Frame, &'a C),
    Dense(&'a Dense, &'a C),
    /// All of a sequence that is in the interval, which is all.
    Stored(&'a Sequence<C>, Interval<'a>),
}

impl<'a, C: Content> From<&'a RunItems<C>> for Runs<'a, C> {
    fn from(runs: &'a RunItems<C>) -> Self {
        match runs.many() {
            Some(table) => Self::Many(table.frame(), table.content()),
            None => Self::Lone(runs.lone().first().map(|run| (run.link(), run.lone()))),
        }
    }
}

impl<C: Content> From<&Runs<'_, C>> for RunItems<C> {
    fn from(runs: &Runs<'_, C>) -> Self {
        let mut table = TableBuilder::with_capacity(1);
        runs.give(&mut table);
        Self::from(table.finish())
    }
}

impl<C: Content> Runs<'_, C> {
    /// Calls back with the dots of each.
    pub(super) fn for_each_dots(&self, mut each: impl FnMut(DotRun)) {
        match self {
            Self::Lone(run) => run.iter().for_each(|(run, _)| each(run.dots)),
            Self::Many(runs, _) => runs.heads().iter().for_each(|head| each(head.dots())),
            Self::Dense(runs, _) => runs.each(|run| each(run.dots)),
            Self::Stored(sequence, _) => sequence.known_runs().for_each(each),
        }
    }

    /// Whether there are so many at least.
    fn has(&self, count: usize) -> bool {
        match self {
            Self::Lone(run) => run.iter().len() >= count,
            Self::Many(runs, _) => runs.heads().len() >= count,
            Self::Dense(runs, _) => runs.has(count),
            Self::Stored(sequence, _) => sequence.has_runs(count),
        }
    }

    /// When the first was inserted.
    pub(crate) fn first_minute(&self) -> Option<Minute> {
        match self {
            Self::Lone(run) => run.map(|(run, _)| run.minute),
            Self::Many(runs, _) => runs.heads().iter().map(|head| head.minute).min(),
            Self::Dense(runs, _) => {
                let mut first: Option<Minute> = None;
                runs.each(|run| {
                    first = Some(first.map_or(run.minute, |first| first.min(run.minute)));
                });
                first
            }
            Self::Stored(sequence, _) => sequence.first_minute(),
        }
    }

    /// Calls back with all replicas that they name, more than once.
    pub(crate) fn for_each_replica(&self, mut each: impl FnMut(ReplicaId)) {
        match self {
            Self::Lone(run) => {
                let dots = run.iter();
                let dots = dots.flat_map(|(run, _)| [Some(run.dots.start), run.parent]);
                dots.flatten().for_each(|dot| each(dot.replica));
            }
            Self::Many(runs, _) => {
                let heads = runs.heads();
                for head in heads {
                    each(head.start.replica);
                }
                let parents = heads.iter().filter_map(Head::parent);
                parents.for_each(|parent| each(parent.replica));
            }
            // What hangs on what is all there.
            Self::Dense(runs, _) => runs.each(|run| each(run.dots.start.replica)),
            Self::Stored(sequence, _) => sequence.replicas().for_each(each),
        }
    }

    /// Calls back with all that is alive.
    pub(crate) fn for_each_content(&self, each: impl FnMut(&C)) {
        match self {
            Self::Lone(run) => run
                .and_then(|(_, content)| content)
                .into_iter()
                .for_each(each),
            Self::Many(_, content) | Self::Dense(_, content) => {
                std::iter::once(*content).for_each(each);
            }
            Self::Stored(sequence, _) => sequence.all_contents().for_each(each),
        }
    }

    /// Gives them out.
    pub(crate) fn give(&self, sink: &mut dyn Sink<C>) {
        match self {
            Self::Lone(None) => sink.content(&[]),
            Self::Lone(Some((run, content))) => {
                let len = run.dots.len;
                sink.run(run, &[Piece::new(len, content.is_some())], 0);
                let view = content.map(|all| all.view(0..len as usize));
                sink.content(view.as_slice());
            }
            Self::Many(runs, content) => runs.give(*content, sink),
            Self::Dense(runs, content) => runs.give(*content, sink),
            Self::Stored(sequence, all) => sequence.give(*all, sink),
        }
    }
}

impl<'a> From<&'a BodyItems> for Said<'a> {
    fn from(items: &'a BodyItems) -> Self {
        match items {
            BodyItems::Map { values, children } => Self::Map {
                values: Entries::Items(values),
                children: Entries::Items(children),
            },
            BodyItems::List(runs) => Self::List(runs.into()),
            BodyItems::Text(TextItems { runs, marks }) => Self::Text {
                runs: runs.into(),
                marks: Entries::Items(marks),
            },
            BodyItems::Set(items) => Self::Set(Entries::Items(items)),
            BodyItems::Counter(tallies) => Self::Counter(Cow::Borrowed(tallies)),
            BodyItems::Tree(runs) => Self::Tree(runs.into()),
        }
    }
}

impl Body {
    /// Whether all of it is surely in an interval. Where containers are many they are maps and short texts, and only of those
    /// it is found out.
    pub(crate) fn is_in(&self, interval: Interval<'_>) -> bool {
        match self {
            Self::Map(map) => map.values.is_in(interval) && map.children.is_in(interval),
            Self::Text(text) => matches!(text.runs_in(interval), Some((_, true))),
            _ => false,
        }
    }

    /// All of it.
    pub(crate) fn said<'a>(&'a self, all: Interval<'a>) -> Said<'a> {
        match self {
            Self::Map(map) => Said::Map {
                values: Entries::Stored(&map.values),
                children: Entries::Stored(&map.children),
            },
            Self::List(list) => Said::List(Runs::Stored(&list.cells, all)),
            Self::Text(text) => match text.runs() {
                Some(runs) => Said::Text {
                    runs,
                    marks: Entries::Items(&[]),
                },
                None => Said::Text {
                    runs: Runs::Stored(&text.chars, all),
                    marks: Entries::Stored(&text.marks),
                },
            },
            Self::Set(set) => Said::Set(Entries::Stored(set.elements())),
            Self::Counter(counter) => Said::Counter(Cow::Owned(counter.collect(all))),
            Self::Tree(tree) => Said::Tree(Runs::Stored(&tree.cells, all)),
        }
    }
}

impl Said<'_> {
    /// Whether it says so many things at least.
    pub(crate) fn has(&self, count: usize) -> bool {
        match self {
            Self::Map { values, children } => values.len() + children.len() >= count,
            Self::List(runs) | Self::Tree(runs) => runs.has(count),
            Self::Text { runs, marks } => runs.has(count) || marks.len() >= count,
            Self::Set(items) => items.len() >= count,
            Self::Counter(tallies) => tallies.len() >= count,
        }
    }
}
