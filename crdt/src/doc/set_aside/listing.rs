//! Lists the steps that lead from an earlier version to the state of a document.

use super::step::{Step, Verb, id_of};
use crate::causal::DotStore as _;
use crate::container::{Body, Cell, DeletedItem, Element, ListBody, MapBody, TextBody, TreeBody};
use crate::doc::{Doc, NodeRef};
use crate::model::{Anchor, Dot, DotRun, DotSet, Interval, Key, Kind, Side, Value, VersionVector};
use crate::state::{Container, ContainerId, DocState, ROOT, Visible};
use crate::types::PnCounter;
use crate::util::ordered;

struct Listing<'a> {
    state: &'a DocState,
    interval: Interval<'a>,
    /// Whether the document is a real copy. Otherwise it holds skipped commits, whose hidden content counts too.
    is_copy: bool,
    /// The container of the next steps.
    at: ContainerId,
    /// A new dot, for the steps that have none of their own.
    last: Dot,
    steps: Vec<Step>,
}

/// Lists the content after `since`, and the removal of the dots in `removed`. The characters in `returned` were deleted and
/// revived again.
pub(super) fn steps(
    doc: &Doc,
    since: &VersionVector,
    [removed, returned]: [&DotSet; 2],
    is_copy: bool,
) -> Vec<Step> {
    let (state, from, to) = (doc.inner.store(), since, doc.version());
    let Some((replica, seq)) = to.difference(from).last() else {
        return Vec::new();
    };
    let mut listing = Listing {
        state,
        interval: Interval { from, to },
        is_copy,
        at: 0,
        last: Dot::new(replica, seq),
        steps: Vec::new(),
    };
    removed.runs().for_each(|run| listing.removals(run));
    for id in state.containers_in(listing.interval) {
        listing.at = id;
        match &state.get(id).body {
            _ if listing.is_left_out(id) => {}
            Body::Map(map) => listing.map(map),
            Body::List(list) => listing.list(list),
            Body::Text(text) => listing.text(text, returned),
            Body::Tree(tree) => listing.tree(tree),
            Body::Counter(counter) => listing.counter(counter),
            Body::Set(set) => {
                for item in set.collect(listing.interval) {
                    listing.push_copy(Verb::Insert, item.sibling.dot).value = item.key;
                }
            }
        }
    }
    // A container precedes its content, and each insertion follows its left neighbour.
    let place = |it: &Step| match it.path.kind() {
        Kind::Text | Kind::List if it.verb != Verb::Format => {
            (it.range[0], it.verb != Verb::Remove)
        }
        _ => (u64::MAX, true),
    };
    let mut steps = listing.steps;
    ordered::sort_by(&mut steps, |a, b| {
        a.path.cmp(&b.path).then(place(a).cmp(&place(b)))
    });
    // A key may have had several values.
    steps.dedup_by(|a, b| {
        (a.verb, b.verb) == (Verb::Delete, Verb::Delete) && a.text == b.text && a.path == b.path
    });
    steps
}

impl Listing<'_> {
    /// Whether the item that a map shows at a key is final. A skipped write that loses to an accepted one still counts.
    fn is_settled(&self, map: ContainerId, key: &str) -> bool {
        let containers = &self.state.containers;
        let dot =
            containers
                .map_body(map)
                .and_then(|body| match containers.visible_at(map, key)? {
                    Visible::Value(_) => Some(body.values.winner(key)?.dot),
                    Visible::Container(id) => {
                        Some(body.mark(key, containers.get(id).slot())?.winner()?.dot)
                    }
                });
        self.is_copy || dot.is_some_and(|it| self.interval.contains(it))
    }

    /// Whether a container's content is no part of the work, because the work's own state does not show it.
    fn is_left_out(&self, mut id: ContainerId) -> bool {
        let containers = &self.state.containers;
        if self.is_copy && containers.is_hidden(id) {
            return true;
        }
        // Roots of different kinds are unrelated.
        while let Container {
            parent,
            segment: Some(segment),
            ..
        } = containers.get(id)
            && *parent != ROOT
        {
            if let Key::Name(key) = &segment.key
                && matches!(containers.visible_at(*parent, key), Some(it) if !matches!(it, Visible::Container(it) if it == id))
                && self.is_settled(*parent, key)
            {
                return true;
            }
            id = *parent;
        }
        false
    }

    fn push(&mut self, verb: Verb, by: Dot, dots: DotRun) -> &mut Step {
        let mut shown = Vec::new();
        for container in self.state.containers.ancestors(self.at) {
            let parent = &self.state.get(container.parent).body;
            shown.extend(
                container
                    .segment
                    .as_ref()
                    .map(|it| match (&it.key, parent) {
                        (Key::Name(name), _) => Value::from(&**name),
                        (Key::Element(dot), Body::List(list)) => Value::Int(
                            list.edge_of(*dot, Side::Left).unwrap_or(0).cast_signed() as i64,
                        ),
                        (Key::Element(dot), _) => id_of(*dot),
                    }),
            );
        }
        shown.reverse();
        self.steps.push_mut(Step {
            path: self.state.containers.path(self.at),
            shown: Value::List(shown),
            verb,
            by,
            dots,
            text: String::new(),
            value: Value::Null,
            child: None,
            anchors: [Anchor::after(None); 2],
            range: [0; 2],
        })
    }

    /// Adds the step for a write that may be a copy. An erasure of its original then reaches it.
    fn push_copy(&mut self, verb: Verb, dot: Dot) -> &mut Step {
        let original = self.state.copies.earliest(DotRun::of(dot))[0];
        self.push(verb, dot, original)
    }

    fn push_removal(&mut self, dots: DotRun, offset: Option<usize>) {
        self.push(Verb::Remove, self.last, dots).range = [offset.unwrap_or(0) as u64; 2];
    }

    fn removals(&mut self, run: DotRun) {
        let (state, mut parts) = (self.state, self.state.dot_index.of(run));
        for (dot, id, what) in state.recent_deletes.of(run) {
            self.at = id;
            match what {
                _ if !state.containers.is_present(id) => {}
                DeletedItem::Key(key) if state.containers.visible_at(id, key).is_none() => {
                    self.push(Verb::Delete, self.last, DotRun::of(dot))
                        .text
                        .clone_from(key);
                }
                DeletedItem::Element(value)
                    if !NodeRef::at_id(state, Some(id)).as_set().has(value) =>
                {
                    self.push_removal(DotRun::of(dot), None);
                }
                &DeletedItem::Revival(originals) => parts.push((originals, id)),
                _ => {}
            }
        }
        for (part, id) in parts {
            self.at = id;
            match &state.get(id).body {
                _ if !state.containers.is_present(id) => {}
                Body::Text(text) => {
                    for dead in text.chars.dead_in(part) {
                        self.push_removal(
                            dead,
                            text.chars.span_of(dead.start).map(|it| it.0.utf16),
                        );
                    }
                }
                Body::List(list) => {
                    for dot in part.dots().filter(|&it| !list.is_alive(it)) {
                        self.push_removal(DotRun::of(dot), list.edge_of(dot, Side::Left));
                    }
                }
                Body::Tree(tree) => {
                    for dot in part.dots().filter(|&it| !tree.is_alive(it)) {
                        self.push_removal(DotRun::of(dot), None);
                    }
                }
                _ => {}
            }
        }
    }

    fn map(&mut self, map: &MapBody) {
        let containers = &self.state.containers;
        for link in map.children.collect(self.interval) {
            let (key, slot) = &link.key;
            let is_older = map
                .children
                .dots_at(&link.key)
                .any(|it| it < link.sibling.dot || !self.interval.contains(it));
            let child = containers.child_in(self.at, key.as_str().into(), *slot);
            if !is_older && !child.is_some_and(|it| self.is_left_out(it)) {
                let step = self.push_copy(Verb::Set, link.sibling.dot);
                (step.text, step.child) = (key.into(), Some(slot.kind));
            }
        }
        let values = map.values.collect(self.interval);
        for siblings in values.chunk_by(|a, b| a.key == b.key) {
            let mut best = &siblings[0];
            for item in siblings {
                best = if item.sibling.rank() > best.sibling.rank() {
                    item
                } else {
                    best
                };
            }
            let shown = containers.visible_at(self.at, &best.key);
            if matches!(shown, Some(Visible::Value(_))) || !self.is_settled(self.at, &best.key) {
                let step = self.push_copy(Verb::Set, best.sibling.dot);
                (step.text, step.value) = ((&best.key).into(), best.sibling.value.clone());
            }
        }
    }

    fn list(&mut self, list: &ListBody) {
        for dot in list.cells.live_in(self.interval).dots() {
            let Some(cell) = list.cells.cell(dot) else {
                continue;
            };
            let id = cell.about().unwrap_or(dot);
            let Some(index) = list.index_of(id) else {
                continue;
            };
            // A new element is inserted where its moves have put it.
            let is_new = list.dots_of_elements([id].into_iter()).dots().any(|it| {
                self.interval.contains(it)
                    && list.cells.cell(it).is_some_and(|it| it.place().is_none())
            });
            let (verb, value, child) = match Element::of(cell).map(Element::to_cell) {
                Some(Cell::Value(value)) => (Verb::Insert, value, None),
                Some(Cell::Child(kind)) => (Verb::Insert, Value::Null, Some(kind)),
                _ if is_new => continue,
                _ => (Verb::Move, Value::Null, None),
            };
            let step = self.push(verb, dot, DotRun::of(id));
            (step.value, step.child, step.range) = (value, child, [index as u64; 2]);
            step.anchors[0] =
                Anchor::after(index.checked_sub(1).and_then(|it| Some(list.get(it)?.0)));
        }
    }

    fn tree(&mut self, tree: &TreeBody) {
        let (mut created, mut moved) = (DotSet::new(), DotSet::new());
        for dot in tree.cells.live_in(self.interval).dots() {
            match tree.cell(dot) {
                Some(Cell::Place(place)) => moved.insert(place.of),
                cell => created.insert(cell.and_then(Cell::about).unwrap_or(dot)),
            }
        }
        let mut open = vec![None];
        while let Some(parent) = open.pop() {
            let mut left = None;
            for (index, &node) in (0..).zip(tree.shape().children(parent)) {
                if created.contains(node) || moved.contains(node) {
                    let verb = if created.contains(node) {
                        Verb::Insert
                    } else {
                        Verb::Move
                    };
                    let cell = tree
                        .shape()
                        .cell_of(node)
                        .filter(|&it| self.interval.contains(it));
                    let step = self.push(verb, cell.unwrap_or(self.last), DotRun::of(node));
                    (step.anchors, step.range) = ([left, parent].map(Anchor::after), [index; 2]);
                }
                left = Some(node);
                open.push(left);
            }
        }
    }

    fn text(&mut self, text: &TextBody, returned: &DotSet) {
        let mut new = text.chars.live_in(self.interval);
        for revival in text.collect_revivals(self.interval) {
            new.insert_run(revival.originals);
        }
        for run in new.difference(returned).runs() {
            for (start, chars) in text.chars.shown_in(run) {
                let offset = text.chars.offset_of(start).unwrap_or_default();
                let len = chars.chars().count() as u64;
                let last = Some(start.plus(len - 1)).filter(|&it| self.interval.contains(it));
                let step = self.push(
                    Verb::Insert,
                    last.unwrap_or(self.last),
                    DotRun { start, len },
                );
                step.text = chars.into();
                step.anchors[0] = text.anchor_at(offset.chars, Side::Left);
                let end = offset.utf16 + chars.encode_utf16().count();
                step.range = [offset.utf16 as u64, end as u64];
            }
        }
        let mut marks = text.marks.collect(self.interval);
        ordered::sort_by_key(&mut marks, |it| (it.key.level, it.sibling.rank()));
        for mark in marks {
            let range = text.resolve(mark.key.start).zip(text.resolve(mark.key.end));
            if let Some(range) = range.filter(|it| it.0 < it.1) {
                let step = self.push_copy(Verb::Format, mark.sibling.dot);
                // The mark may be anchored to tombstones that no other document has.
                step.anchors = text.anchors_of(range, mark.key.expand()).into();
                (step.text, step.value) = (mark.key.name, mark.sibling.value);
                step.range = [range.0.utf16 as u64, range.1.utf16 as u64];
            }
        }
    }

    fn counter(&mut self, counter: &PnCounter) {
        let (mut sum, mut owners) = (0i64, DotSet::new());
        let tallies = counter.collect(self.interval);
        for tally in &tallies {
            sum = sum.saturating_add(tally.up.cast_signed() - tally.down.cast_signed());
            let owner = Dot::new(tally.original().replica, 1);
            if self.is_copy && !owners.contains(owner) {
                owners.insert(owner);
                let (share, is_all) = (counter.share(owner.replica), self.interval.contains(owner));
                let step = self.push(Verb::Reach, tally.dot, DotRun::of(tally.original()));
                step.range = [share.max(0).unsigned_abs(), share.min(0).unsigned_abs()];
                step.value = if is_all { share.into() } else { Value::Null };
            }
        }
        if let Some(last) = tallies.last().filter(|_| !self.is_copy && sum != 0) {
            self.push(Verb::Add, last.dot, DotRun::of(last.dot)).value = sum.into();
        }
    }
}
