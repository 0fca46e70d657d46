//! Which dots are in a container.

use super::cell::Cells;
use super::{Body, LazyText};
use crate::document::DeletedItem;
use crate::{Dot, DotRun, DotSet, DotStore, Interval, Sequence};

impl Body {
    /// The dots that are alive.
    pub(crate) fn live(&self) -> DotSet {
        let runs = match self {
            Self::Map(map) => {
                let mut runs = map.values.dot_runs();
                runs.extend(map.children.dot_runs());
                runs
            }
            Self::List(list) => list.cells.live_runs().collect(),
            Self::Tree(tree) => tree.cells.live_runs().collect(),
            Self::Text(text) => {
                let mut runs = text.marks.dot_runs();
                runs.extend(text.chars.live_runs());
                runs
            }
            Self::Set(set) => set.elements().dot_runs(),
            Self::Counter(counter) => return counter.dots().collect(),
        };
        runs.into_iter().collect()
    }

    /// How many dots are alive.
    pub(crate) fn live_len(&self) -> usize {
        match self {
            Self::Map(map) => map.values.live_len() + map.children.live_len(),
            Self::List(list) => list.live_len(),
            Self::Text(text) => text.live_len(),
            Self::Set(set) => set.live_len(),
            Self::Counter(counter) => counter.live_len(),
            Self::Tree(tree) => tree.live_len(),
        }
    }

    pub(crate) fn live_in(&self, interval: Interval<'_>) -> DotSet {
        match self {
            Self::Map(map) => {
                let mut live = map.values.live_in(interval);
                live.extend(&map.children.live_in(interval));
                live
            }
            Self::List(list) => list.cells.live_in(interval),
            Self::Text(text) => text.live_in(interval),
            Self::Tree(tree) => tree.cells.live_in(interval),
            Self::Set(set) => set.live_in(interval),
            Self::Counter(counter) => counter.live_in(interval),
        }
    }

    /// Those of the dots that are alive.
    pub(crate) fn alive_of(&self, dots: &DotSet) -> DotSet {
        let of =
            |is_alive: &dyn Fn(Dot) -> bool| dots.dots().filter(|&dot| is_alive(dot)).collect();
        match self {
            Self::Map(map) => of(&|dot| map.values.has_dot(dot) || map.children.has_dot(dot)),
            Self::List(list) => alive_cells(&list.cells, dots),
            Self::Tree(tree) => alive_cells(&tree.cells, dots),
            Self::Text(text) => {
                let mut alive = of(&|dot| text.marks.has_dot(dot));
                let runs = dots.runs().flat_map(|run| text.chars.alive_in(run));
                runs.for_each(|run| alive.insert_run(run));
                alive
            }
            Self::Set(set) => of(&|dot| set.elements().has_dot(dot)),
            Self::Counter(counter) => of(&|dot| counter.written(dot).is_some()),
        }
    }

    /// The dots that name something, alive or not.
    pub(crate) fn known(&self) -> DotSet {
        let mut known = match self {
            Self::List(list) => list.cells.known_runs().collect(),
            Self::Tree(tree) => tree.cells.known_runs().collect(),
            Self::Text(text) => text.chars.known_runs().collect(),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => return self.live(),
        };
        if let Self::Text(text) = self {
            for run in text.marks.dot_runs() {
                DotSet::insert_run(&mut known, run);
            }
        }
        known
    }

    /// Whether nothing has a name here, neither alive nor as the skeleton of a sequence.
    pub(crate) fn is_bare(&self) -> bool {
        let tombstones = match self {
            Self::List(list) => list.cells.known_runs().next(),
            Self::Tree(tree) => tree.cells.known_runs().next(),
            Self::Text(LazyText::Frozen(_)) => return false,
            Self::Text(text) => text.chars.known_runs().next(),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => None,
        };
        tombstones.is_none() && self.live_len() == 0
    }

    /// The parts of a run of deleted dots that name nothing here any more: in sequences deleted dots
    /// stay, as others hang on them.
    pub(crate) fn forgotten_in(&self, run: DotRun) -> Vec<DotRun> {
        match self {
            Self::List(list) => list.cells.unknown_in(run),
            Self::Text(text) => text.chars.unknown_in(run),
            Self::Tree(tree) => tree.cells.unknown_in(run),
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => vec![run],
        }
    }

    /// Whether all that is deleted here goes on naming something: in a sequence, but for its marks.
    pub(crate) fn keeps_deleted_ids(&self) -> bool {
        match self {
            // A text that is not built has none.
            Self::Text(LazyText::Built(text)) => text.marks.is_empty(),
            Self::List(_) | Self::Tree(_) | Self::Text(_) => true,
            Self::Map(_) | Self::Set(_) | Self::Counter(_) => false,
        }
    }

    /// Whether deleted dots stay as the skeleton that others hang on.
    pub(crate) fn is_sequence(&self) -> bool {
        matches!(self, Self::List(_) | Self::Text(_) | Self::Tree(_))
    }

    /// What the living ones of the dots stand for, where that leaves nothing behind, or something else than they are.
    pub(crate) fn names_of(&self, dots: &DotSet) -> Vec<(Dot, DeletedItem)> {
        match self {
            Self::Map(map) => {
                let children = map.children.named(dots).map(|(dot, (key, _))| (dot, key));
                let names = map.values.named(dots).chain(children);
                let names = names.map(|(dot, key)| (dot, DeletedItem::Key(key.into())));
                names.collect()
            }
            Self::Set(set) => {
                let elements = set.named(dots);
                elements
                    .map(|(dot, value)| (dot, DeletedItem::Element(value.clone())))
                    .collect()
            }
            Self::List(list) => list
                .hidden_of(dots)
                .map(|dot| (dot, list.deleted_item(dot)))
                .collect(),
            Self::Tree(tree) => tree.others_of(dots).collect(),
            Self::Text(_) | Self::Counter(_) => Vec::new(),
        }
    }

    /// The first of these dots that is a mark of this text.
    pub(crate) fn mark_in(&self, run: DotRun) -> Option<Dot> {
        match self {
            Self::Text(LazyText::Built(text)) => text.marks.first_in(run),
            _ => None,
        }
    }
}

fn alive_cells(cells: &Sequence<Cells>, dots: &DotSet) -> DotSet {
    dots.runs().flat_map(|run| cells.alive_in(run)).collect()
}
