//! Borrowed views that let the encoder read a payload from a delta or directly from the document.

use std::borrow::Cow;

use super::Body;
use super::cell::Cells;
use super::payload::BodyPayload;
use super::text::{Revival, TextBody, TextPayload};
use crate::causal::DotStore;
use crate::model::{DotRun, DotSet, Interval, MarkSpan, Minute, ReplicaId, Slot, Value};
use crate::sequence::{Chars, Content, PackedRuns, Piece, RunHeader, RunItems, RunLink, RunSink};
use crate::sequence::{RunStructure, Sequence, TableBuilder};
use crate::types::{EntryRef, LwwMap, MapItem, Record, Tally};
use crate::util::{KeyPrefix, KeyString};

/// A borrowed payload of one container.
pub(crate) enum PayloadView<'a> {
    Map {
        values: EntriesView<'a, KeyString, Value>,
        children: EntriesView<'a, (KeyString, Slot), ()>,
    },
    List(RunsView<'a, Cells>),
    Text {
        runs: RunsView<'a, Chars>,
        marks: EntriesView<'a, MarkSpan, Value>,
        revivals: Cow<'a, [Revival]>,
    },
    Set(EntriesView<'a, Value, ()>),
    Counter(Cow<'a, [Tally]>),
    Tree(RunsView<'a, Cells>),
}

/// The runs of a sequence, in order of dot.
pub(crate) enum RunsView<'a, C: Content> {
    /// At most one run, which is entirely live or entirely deleted. The content is present if it is live.
    Lone(Option<(RunLink, Option<&'a C>)>),
    /// Several runs with their live content.
    Many(&'a RunStructure, &'a C),
    Dense(&'a PackedRuns, &'a C),
    /// A whole sequence borrowed from the document, and a version interval that includes all its dots.
    Stored(&'a Sequence<C>, Interval<'a>),
    /// The runs of a sequence in an interval, and the elements that are visible although their own dots are deleted.
    Revived(&'a Sequence<C>, Interval<'a>, Box<DotSet>),
}

impl<'a, C: Content> From<&'a RunItems<C>> for RunsView<'a, C> {
    fn from(runs: &'a RunItems<C>) -> Self {
        match runs.many() {
            Some(table) => Self::Many(table.frame(), table.content()),
            None => Self::Lone(runs.lone().first().map(|run| (run.link(), run.lone()))),
        }
    }
}

impl<C: Content> From<&RunsView<'_, C>> for RunItems<C> {
    fn from(runs: &RunsView<'_, C>) -> Self {
        let mut table = TableBuilder::with_capacity(1);
        runs.give(&mut table);
        Self::from(table.finish())
    }
}

impl<C: Content> RunsView<'_, C> {
    /// Visits the dots of each run.
    pub(super) fn for_each_dots(&self, mut each: impl FnMut(DotRun)) {
        match self {
            Self::Lone(run) => run.iter().for_each(|(run, _)| each(run.dots)),
            Self::Many(runs, _) => runs.heads().iter().for_each(|head| each(head.dots())),
            Self::Dense(runs, _) => runs.each(|run| each(run.dots)),
            Self::Stored(sequence, _) | Self::Revived(sequence, ..) => {
                sequence.known_runs().for_each(each);
            }
        }
    }

    /// Whether there are at least `count` runs.
    fn has(&self, count: usize) -> bool {
        match self {
            Self::Lone(run) => run.iter().len() >= count,
            Self::Many(runs, _) => runs.heads().len() >= count,
            Self::Dense(runs, _) => runs.has(count),
            Self::Stored(sequence, _) | Self::Revived(sequence, ..) => sequence.has_runs(count),
        }
    }

    /// Returns the earliest minute of insertion.
    pub(crate) fn first_minute(&self) -> Option<Minute> {
        match self {
            Self::Lone(run) => run.map(|(run, _)| run.minute),
            Self::Many(runs, _) => runs.heads().iter().map(|head| head.minute).min(),
            Self::Dense(runs, _) => runs.first_minute(),
            Self::Stored(sequence, _) | Self::Revived(sequence, ..) => sequence.first_minute(),
        }
    }

    /// Visits at least the replicas that the runs reference and the delta's version lacks, possibly more than once.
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
                let parents = heads.iter().filter_map(RunHeader::parent);
                parents.for_each(|parent| each(parent.replica));
            }
            // A whole sequence contains every run's parent and lies in the delta's range.
            Self::Dense(..) | Self::Stored(..) | Self::Revived(..) => {}
        }
    }

    /// Visits the live content.
    pub(crate) fn for_each_content(&self, each: impl FnMut(&C)) {
        match self {
            Self::Lone(run) => run
                .and_then(|(_, content)| content)
                .into_iter()
                .for_each(each),
            Self::Many(_, content) | Self::Dense(_, content) => {
                std::iter::once(*content).for_each(each);
            }
            Self::Stored(sequence, _) | Self::Revived(sequence, ..) => {
                sequence.all_contents().for_each(each);
            }
        }
    }

    /// Passes the runs to `sink`, followed by their live content.
    pub(crate) fn give(&self, sink: &mut dyn RunSink<C>) {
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
            Self::Revived(sequence, all, revived) => sequence.give_without(*all, revived, sink),
        }
    }
}

impl<'a> From<&'a BodyPayload> for PayloadView<'a> {
    fn from(items: &'a BodyPayload) -> Self {
        match items {
            BodyPayload::Map { values, children } => Self::Map {
                values: EntriesView::Items(values),
                children: EntriesView::Items(children),
            },
            BodyPayload::List(runs) => Self::List(runs.into()),
            BodyPayload::Text(TextPayload {
                runs,
                marks,
                revivals,
            }) => Self::Text {
                revivals: Cow::Borrowed(revivals),
                runs: runs.into(),
                marks: EntriesView::Items(marks),
            },
            BodyPayload::Set(items) => Self::Set(EntriesView::Items(items)),
            BodyPayload::Counter(tallies) => Self::Counter(Cow::Borrowed(tallies)),
            BodyPayload::Tree(runs) => Self::Tree(runs.into()),
        }
    }
}

impl TextBody {
    /// Returns a view of the runs in `interval`, in which revived characters are tombstones.
    pub(super) fn runs_view<'a>(&'a self, interval: Interval<'a>) -> RunsView<'a, Chars> {
        if !self.has_revivals() {
            return RunsView::Stored(&self.chars, interval);
        }
        let live = self.chars.live_in(interval);
        let revived = live.difference(&self.without_revived(live.clone()));
        RunsView::Revived(&self.chars, interval, Box::new(revived))
    }
}

impl Body {
    /// Whether all dots of the container are known to lie in `interval`. This is checked only for maps and for short texts in
    /// packed form, which are the most common containers in documents that have many.
    pub(crate) fn is_in(&self, interval: Interval<'_>) -> bool {
        match self {
            Self::Map(map) => map.values.is_in(interval) && map.children.is_in(interval),
            Self::Text(text) => matches!(text.runs_in(interval), Some((_, true))),
            _ => false,
        }
    }

    /// Returns a view of the whole container, which must lie in `all`.
    pub(crate) fn payload<'a>(&'a self, all: Interval<'a>) -> PayloadView<'a> {
        match self {
            Self::Map(map) => PayloadView::Map {
                values: map.values.view(),
                children: EntriesView::Stored(&map.children),
            },
            Self::List(list) => PayloadView::List(RunsView::Stored(&list.cells, all)),
            Self::Text(text) => match text.runs() {
                Some(runs) => PayloadView::Text {
                    runs,
                    marks: EntriesView::Items(&[]),
                    revivals: Cow::Borrowed(&[]),
                },
                None => PayloadView::Text {
                    runs: text.runs_view(all),
                    marks: EntriesView::Stored(&text.marks),
                    revivals: Cow::Owned(text.collect_revivals(all)),
                },
            },
            Self::Set(set) => PayloadView::Set(EntriesView::Stored(set.elements())),
            Self::Counter(counter) => PayloadView::Counter(Cow::Owned(counter.collect(all))),
            Self::Tree(tree) => PayloadView::Tree(RunsView::Stored(&tree.cells, all)),
        }
    }
}

impl PayloadView<'_> {
    /// Whether the payload has at least `count` entries or runs. A text's runs and marks are counted separately.
    pub(crate) fn has(&self, count: usize) -> bool {
        match self {
            Self::Map { values, children } => values.len() + children.len() >= count,
            Self::List(runs) | Self::Tree(runs) => runs.has(count),
            // The compact encoding has no revivals, so one counts as several items.
            Self::Text {
                runs,
                marks,
                revivals,
            } => runs.has(count) || marks.len() + 2 * revivals.len() >= count,
            Self::Set(items) => items.len() >= count,
            Self::Counter(tallies) => tallies.len() >= count,
        }
    }
}

/// Entries in order of key and dot.
pub(crate) enum EntriesView<'a, K, V> {
    Items(&'a [MapItem<K, V>]),
    /// A whole map.
    Stored(&'a LwwMap<K, V>),
    /// A whole map that is packed.
    Packed(&'a Record<K, V>),
    /// The entries of one key range of a map.
    Listed(&'a [EntryRef<'a, K, V>]),
}

impl<'a, K: KeyPrefix + Clone, V> EntriesView<'a, K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Items(items) => items.len(),
            Self::Stored(map) => map.live_len(),
            Self::Packed(record) => record.len(),
            Self::Listed(entries) => entries.len(),
        }
    }

    /// Visits the entries in order.
    #[inline]
    pub(crate) fn for_each(&self, mut each: impl FnMut(EntryRef<'a, K, V>)) {
        // Dynamic dispatch keeps the WebAssembly module small.
        #[cfg(target_arch = "wasm32")]
        let each: &mut dyn FnMut(EntryRef<'a, K, V>) = &mut each;
        #[cfg(not(target_arch = "wasm32"))]
        let each = &mut each;
        self.give(each);
    }

    fn give<F: FnMut(EntryRef<'a, K, V>) + ?Sized>(&self, each: &mut F) {
        match *self {
            Self::Items(items) => items.iter().for_each(|item| each(EntryRef::from(item))),
            Self::Stored(map) => map.iter().for_each(|(key, register)| {
                let siblings = register.siblings().iter();
                siblings.for_each(|sibling| each(EntryRef::new(key, sibling)));
            }),
            Self::Packed(record) => record.entries().for_each(each),
            Self::Listed(entries) => entries.iter().for_each(|entry| each(*entry)),
        }
    }

    /// Returns the minute of the earliest entry.
    pub(crate) fn first_minute(&self) -> Option<Minute> {
        let mut first = None;
        match self {
            // WebAssembly omits this optimization to reduce code size.
            Self::Stored(map) if !cfg!(target_arch = "wasm32") => first = map.first_stamp(),
            Self::Packed(record) if !cfg!(target_arch = "wasm32") => first = record.first_stamp(),
            _ => self.for_each(|entry| {
                first = Some(first.map_or(entry.stamp, |first| entry.stamp.min(first)));
            }),
        }
        first.map(Minute::from)
    }
}
