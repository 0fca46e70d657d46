//! Attributed differences between an earlier version and the current state.

use super::Doc;
use super::read::{Item, NodeRef};
use crate::causal::{DotStore, Removal};
use crate::container::{Body, DeletedItem, Element, LazyText, MapBody, MoveOp, RunsView};
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, DotSet, Interval, Minute, Path, ReplicaId, Timestamp, Value};
use crate::sequence::Extent;
use crate::state::{ContainerId, DocState, ROOT};
use crate::types::MapItem;
use crate::util::ordered;
use crate::util::ordered::BTreeMap;

/// The net changes since a version. Content that was added and removed again is not listed.
#[derive(Clone, PartialEq, Debug)]
pub struct ChangesSince {
    /// Whether all deletions are listed. Deletion details are cached in memory for a limited time,
    /// and an erasure clears that cache.
    pub complete: bool,
    /// The changed containers, in path order.
    pub containers: Vec<(Path, Vec<Difference>)>,
}

impl Doc {
    /// Lists the changes since `since`, with their authors and times. `since` must be a version
    /// that this replica has held. O(replicas + changes · log n).
    ///
    /// ```
    /// use driftwood_crdt::{Difference, Doc, ReplicaId};
    /// let (mut ann, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// let mut edit = ann.edit(60_000);
    /// edit.text("body").insert(0, "Pack the tent")?;
    /// ben.merge(&edit.commit())?;
    /// let left = ann.version().clone(); // Ann closes her laptop
    ///
    /// let mut edit = ben.edit(120_000);
    /// edit.text("body").insert(9, "big ")?;
    /// ann.merge(&edit.commit())?;
    /// let news = ann.changes_since(&left);
    /// let (path, what) = &news.containers[0];
    /// assert_eq!(path.to_string(), "body");
    /// assert!(matches!(&what[0], Difference::TextInserted { text, by, .. }
    ///     if text == "big " && *by == ben.replica()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn changes_since(&self, since: &VersionVector) -> ChangesSince {
        let mut removals = self.inner.removals().deletions_since(since, self.version());
        for removal in removals.iter_mut().flat_map(BTreeMap::values_mut) {
            removal.runs.truncate(removal.split_links().0.len());
        }
        let state = self.inner.store();
        let interval = Interval {
            from: since,
            to: self.version(),
        };
        let mut found: BTreeMap<ContainerId, Vec<Difference>> = BTreeMap::new();
        for id in state.containers_in(interval) {
            let differences = state.new_in(id, interval);
            found.entry(id).or_default().extend(differences);
        }
        let mut counted = DotSet::new();
        for (by, removal) in removals.iter().flatten() {
            state.gone_by((*by, removal), since, &mut counted, &mut found);
        }
        let are_traced = self.gone_after_writes(removals.iter().flatten(), since, &mut found);
        for (&id, differences) in &mut found {
            match &state.get(id).body {
                Body::Text(text) if text.has_revivals() => {
                    revived_in_text(text, interval, &counted, differences);
                }
                _ => {}
            }
        }
        found.remove(&ROOT);
        let mut containers: Vec<(Path, Vec<Difference>)> = found
            .into_iter()
            .filter(|(id, differences)| !differences.is_empty() && state.shows_changes_of(*id))
            .map(|(id, differences)| (state.containers.path(id), differences))
            .collect();
        ordered::sort_by(&mut containers, |(a, _), (b, _)| a.cmp(b));
        let is_forgotten = |run: &DotRun| {
            state
                .recent_deletes
                .forgotten
                .is_some_and(|dot| run.contains(dot))
        };
        let mut gone = removals
            .iter()
            .flatten()
            .flat_map(|(_, removal)| &removal.runs);
        ChangesSince {
            complete: removals.is_some()
                && are_traced
                && since.includes(&self.recalled)
                && !gone.any(is_forgotten),
            containers,
        }
    }

    /// Reports items that existed at `since`, were then overwritten, and were finally deleted. They need a separate pass,
    /// because the deletion's removal record lists only the dot of the overwriting value.
    ///
    /// Returns `false` if the removal log has evicted an overwrite that would tell whether a deleted item existed at `since`.
    fn gone_after_writes<'a>(
        &self,
        removals: impl Iterator<Item = (&'a Dot, &'a Removal)>,
        since: &VersionVector,
        found: &mut BTreeMap<ContainerId, Vec<Difference>>,
    ) -> bool {
        let (state, floor) = (self.inner.store(), self.inner.removals().floor());
        let mut are_traced = true;
        let runs = removals.flat_map(|(by, removal)| {
            removal
                .runs
                .iter()
                .map(move |run| (by, removal.minute, run))
        });
        for (by, minute, run) in runs {
            for (start, id, what) in state.recent_deletes.of(*run) {
                let was_there = |dot| since.contains(dot);
                if was_there(start) {
                    continue;
                }
                let former = self.inner.with_aliases(&[DotRun { start, len: 1 }]);
                let gone = || state.gone_name(id, what, by.replica, minute);
                if former.dots().any(was_there) {
                    tell(gone(), found.entry(id).or_default());
                } else if former.dots().any(|dot| floor.contains(dot)) {
                    are_traced &= gone().is_none() || !state.shows_changes_of(id);
                }
            }
        }
        are_traced
    }
}

/// Adds a difference unless it is already listed. A key with several concurrent values is reported once.
fn tell(gone: Option<Difference>, of_container: &mut Vec<Difference>) {
    if gone
        .as_ref()
        .is_some_and(|gone| !of_container.contains(gone))
    {
        of_container.extend(gone);
    }
}

impl DocState {
    /// Whether no deletion hides the container. The changes of one that is empty, and whose path leads to nothing, count too.
    fn shows_changes_of(&self, id: ContainerId) -> bool {
        let containers = &self.containers;
        let is_replaced = || containers.find(containers.path(id).segments()).is_some();
        !containers.is_hidden(id) || !containers.has_live_dots(id) && !is_replaced()
    }

    /// Lists the new live content of a container.
    fn new_in(&self, id: ContainerId, interval: Interval<'_>) -> Vec<Difference> {
        match &self.get(id).body {
            Body::Map(map) => self.new_keys(id, map, interval),
            Body::Text(text) => new_in_text(text, interval),
            Body::Set(set) => {
                let new = set.collect(interval).into_iter();
                let new = new.map(|MapItem { key, sibling }| Difference::Added {
                    value: key,
                    by: sibling.dot.replica,
                    stamp: sibling.stamp,
                });
                new.collect()
            }
            Body::Counter(counter) => {
                let new = counter.collect(interval).into_iter();
                let new = new.map(|tally| Difference::Counted {
                    by: tally.dot.replica,
                    minute: tally.minute,
                });
                new.collect()
            }
            Body::List(list) => {
                let cells = list.cells.collect(interval);
                let new = cells.inserted_cells();
                let new = new.filter_map(|(minute, (dot, cell))| {
                    let by = dot.replica;
                    if let Some(moved) = cell.place() {
                        return Some(Difference::Moved {
                            index: list.cells.offset_of(dot)?.chars,
                            by,
                            stamp: moved.stamp,
                        });
                    }
                    Some(Difference::Inserted {
                        index: list.index_of(cell.about().unwrap_or(dot))?,
                        item: Element::of(cell)?.into(),
                        by,
                        minute,
                    })
                });
                new.collect()
            }
            Body::Tree(tree) => {
                let cells = tree.cells.collect(interval);
                let new = cells.inserted_cells();
                let new = new.filter_map(|(minute, (dot, cell))| {
                    let by = dot.replica;
                    let node = cell.about().unwrap_or(dot);
                    if let Some(&MoveOp { stamp, .. }) = cell.place() {
                        let is_present = tree.shape().has(node);
                        return is_present.then_some(Difference::NodeMoved { node, by, stamp });
                    }
                    Some(Difference::NodeCreated { node, by, minute })
                });
                new.collect()
            }
        }
    }

    fn new_keys(&self, id: ContainerId, map: &MapBody, interval: Interval<'_>) -> Vec<Difference> {
        let shown = |key: &str, item: &Item| {
            let node = NodeRef::at_id(self, Some(id));
            node.as_map().get(key).as_ref() == Some(item)
        };
        let values = map.values.collect(interval).into_iter();
        let values = values.map(|MapItem { key, sibling }| {
            (key, Item::Value(sibling.value), sibling.dot, sibling.stamp)
        });
        let children = map.children.collect(interval).into_iter();
        let children = children.map(
            |MapItem {
                 key: (key, slot),
                 sibling,
             }| { (key, Item::Container(slot.kind), sibling.dot, sibling.stamp) },
        );
        let new = values.chain(children);
        new.map(|(key, item, dot, stamp)| Difference::Set {
            shown: shown(&key, &item),
            key: String::from(&key),
            item,
            by: dot.replica,
            stamp,
        })
        .collect()
    }

    /// Adds the content that existed at `since` and that the change `by` removed.
    fn gone_by(
        &self,
        (by, removal): (Dot, &Removal),
        since: &VersionVector,
        counted: &mut DotSet,
        found: &mut BTreeMap<ContainerId, Vec<Difference>>,
    ) {
        // If the change `by` created an element, it is an undo: its removal record lists the old IDs of the
        // elements that it restored.
        let is_restore = self.is_element(by);
        let (by, minute) = (by.replica, removal.minute);
        for run in &removal.runs {
            let seen = since.get(run.start.replica);
            let Some(len) = (seen + 1).checked_sub(run.start.seq).filter(|&len| len > 0) else {
                continue;
            };
            let run = DotRun {
                len: run.len.min(len),
                ..*run
            };
            let mut event = DotSet::new();
            for (dot, id, what) in self.recent_deletes.of(run) {
                event.insert(dot);
                if let DeletedItem::Revival(originals) = *what {
                    let new = DotSet::from_iter([originals]).difference(counted);
                    counted.extend(&new);
                    let gone = new
                        .runs()
                        .flat_map(|run| self.gone_elements(id, run, by, minute));
                    found.entry(id).or_default().extend(gone);
                    continue;
                }
                if let DeletedItem::Moved(start) = *what {
                    // The deleted element had been moved, and `start` is the dot of that move. If the move already existed at
                    // `since`, its own removal is reported as the deletion. Report the deletion here only for a newer move.
                    let list = NodeRef::at_id(self, Some(id)).as_list();
                    if !since.contains(start) && list.index_of(dot).is_none() {
                        let gone = self.gone_elements(id, DotRun { start, len: 1 }, by, minute);
                        found.entry(id).or_default().extend(gone);
                    }
                    continue;
                }
                let gone = self.gone_name(id, what, by, minute);
                tell(gone, found.entry(id).or_default());
                debug_assert!(
                    run.contains(dot),
                    "the cache returns only dots of the requested run"
                );
            }
            if is_restore {
                continue;
            }
            // Several replicas may have deleted the same element. Report it once.
            let rest: DotSet = [run].into_iter().collect();
            let rest = rest.difference(&event).difference(counted);
            counted.extend(&rest);
            for (part, id) in rest.runs().flat_map(|run| self.dot_index.of(run)) {
                let gone = self.gone_elements(id, part, by, minute);
                found.entry(id).or_default().extend(gone);
            }
        }
    }

    fn gone_name(
        &self,
        id: ContainerId,
        what: &DeletedItem,
        by: ReplicaId,
        minute: Minute,
    ) -> Option<Difference> {
        let node = NodeRef::at_id(self, Some(id));
        match what {
            DeletedItem::Key(key) if !node.as_map().has(key) => Some(Difference::Deleted {
                key: key.clone(),
                by,
                minute,
            }),
            DeletedItem::Element(value) if !node.as_set().has(value) => {
                Some(Difference::TakenOut {
                    value: value.clone(),
                    by,
                    minute,
                })
            }
            DeletedItem::Node(gone) if !node.as_tree().has(*gone) => {
                Some(Difference::NodeDeleted {
                    node: *gone,
                    by,
                    minute,
                })
            }
            _ => None,
        }
    }

    /// Reports the deleted elements of `run`, with one `Difference` per position in the current sequence, or one per tree node.
    fn gone_elements(
        &self,
        id: ContainerId,
        run: DotRun,
        by: ReplicaId,
        minute: Minute,
    ) -> Vec<Difference> {
        let mut gone: Vec<Difference> = Vec::new();
        let mut add = |at: Option<Extent>, len: u64| {
            let Some(at) = at else { return };
            match gone.last_mut() {
                Some(Difference::Removed {
                    at: last, count, ..
                }) if *last == at => *count += len,
                _ => gone.push(Difference::Removed {
                    at,
                    count: len,
                    by,
                    minute,
                }),
            }
        };
        match &self.get(id).body {
            Body::Text(text) => {
                for part in text.chars.dead_in(run) {
                    add(text.chars.span_of(part.start).map(|(at, _)| at), part.len);
                }
            }
            Body::List(list) => {
                for part in list.cells.dead_in(run) {
                    add(list.cells.span_of(part.start).map(|(at, _)| at), part.len);
                }
            }
            Body::Tree(tree) => {
                let dead = tree.cells.dead_in(run).into_iter().flat_map(DotRun::dots);
                let dead = dead.filter(|&node| !tree.shape().has(node));
                return dead
                    .map(|node| Difference::NodeDeleted { node, by, minute })
                    .collect();
            }
            Body::Map(_) | Body::Set(_) | Body::Counter(_) => {}
        }
        gone
    }
}

/// Lists the older characters that the revivals in `interval` have brought back. Those in `deleted` were visible at its start.
fn revived_in_text(
    text: &LazyText,
    interval: Interval<'_>,
    deleted: &DotSet,
    differences: &mut Vec<Difference>,
) {
    let (mut listed, count) = (text.chars.live_in(interval), differences.len());
    let (from, to) = (&VersionVector::new(), interval.from);
    for older in text.collect_revivals(Interval { from, to }) {
        listed.insert_run(older.originals);
    }
    for revival in text.collect_revivals(interval) {
        let new = DotSet::from_iter([revival.originals]).difference(&listed);
        listed.extend(&new);
        for (start, piece) in new
            .difference(deleted)
            .runs()
            .flat_map(|run| text.chars.shown_in(run))
        {
            differences.push(Difference::TextInserted {
                start: text.chars.offset_of(start).unwrap_or_default(),
                text: piece.to_owned(),
                by: revival.start.replica,
                minute: revival.minute,
            });
        }
    }
    if differences.len() > count {
        ordered::sort_by_key(differences, |difference| match difference {
            Difference::TextInserted { start, .. } => (false, *start),
            _ => (true, Extent::default()),
        });
    }
}

fn new_in_text(text: &LazyText, interval: Interval<'_>) -> Vec<Difference> {
    match text.runs_in(interval) {
        Some((_, false)) => return Vec::new(),
        Some((RunsView::Lone(Some((run, Some(chars)))), true)) => {
            return vec![Difference::TextInserted {
                start: Extent::default(),
                text: chars.as_str().to_owned(),
                by: run.dots.start.replica,
                minute: run.minute,
            }];
        }
        _ => {}
    }
    let mut new = Vec::new();
    for run in text.chars.live_in(interval).runs() {
        for (start, piece) in text.chars.shown_in(run) {
            let at = text.chars.offset_of(start);
            let minute = text.chars.minute_of(start);
            let (at, minute) = at
                .zip(minute)
                .expect("a visible element has an offset and a time");
            new.push(Difference::TextInserted {
                start: at,
                text: piece.to_owned(),
                by: start.replica,
                minute,
            });
        }
    }
    ordered::sort_by_key(&mut new, |difference| match difference {
        Difference::TextInserted { start, .. } => *start,
        _ => Extent::default(),
    });
    let mut marks = text.marks.iter().filter(|(_, register)| {
        let mut siblings = register.siblings().iter();
        siblings.any(|sibling| interval.contains(sibling.dot))
    });
    for mark in text.placed_marks(&mut marks) {
        let (_, stamp, dot) = mark.rank;
        if interval.contains(dot) {
            new.push(Difference::Marked {
                start: mark.start,
                end: mark.end,
                name: mark.name.to_owned(),
                value: mark.value.clone(),
                by: dot.replica,
                stamp,
            });
        }
    }
    new
}

impl ChangesSince {
    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.containers.is_empty()
    }

    /// Returns the differences in one container.
    pub fn of(&self, path: &Path) -> &[Difference] {
        let place = self
            .containers
            .binary_search_by(|(other, _)| other.cmp(path));
        place.map_or(&[], |place| self.containers[place].1.as_slice())
    }
}

/// One change in a container. Offsets and indexes refer to the current state.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum Difference {
    /// A map key was written.
    Set {
        /// The key.
        key: String,
        /// The written value.
        item: Item,
        /// Whether the value is visible. If not, it lost to a concurrent write.
        shown: bool,
        /// The author.
        by: ReplicaId,
        /// The time of the change.
        stamp: Timestamp,
    },
    /// A map key was deleted and is still absent.
    Deleted {
        /// The key.
        key: String,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
    /// Text was inserted and still exists.
    TextInserted {
        /// The start offset.
        start: Extent,
        /// The inserted text.
        text: String,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
    /// Characters or list elements that existed at the earlier version were deleted.
    Removed {
        /// The current offset at which the deleted characters or elements used to be.
        at: Extent,
        /// The number of characters or elements.
        count: u64,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
    /// A text range was marked, or unmarked if the value is [`Value::Null`].
    Marked {
        /// The start offset.
        start: Extent,
        /// The end offset, exclusive.
        end: Extent,
        /// The name of the mark.
        name: String,
        /// The value of the mark.
        value: Value,
        /// The author.
        by: ReplicaId,
        /// The time of the change.
        stamp: Timestamp,
    },
    /// A list element was inserted and still exists.
    Inserted {
        /// The index of the element.
        index: usize,
        /// The element.
        item: Item,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
    /// A list element was moved.
    Moved {
        /// The index of the element.
        index: usize,
        /// The author.
        by: ReplicaId,
        /// The time of the change.
        stamp: Timestamp,
    },
    /// A set element was added or re-added.
    Added {
        /// The element.
        value: Value,
        /// The author.
        by: ReplicaId,
        /// The time of the change.
        stamp: Timestamp,
    },
    /// A set element was removed and is still absent.
    TakenOut {
        /// The element.
        value: Value,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
    /// A replica changed a counter.
    Counted {
        /// The author.
        by: ReplicaId,
        /// The minute of the author's latest change to the counter.
        minute: Minute,
    },
    /// A tree node was created and still exists.
    NodeCreated {
        /// The ID of the node.
        node: Dot,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
    /// A tree node was moved.
    NodeMoved {
        /// The ID of the node.
        node: Dot,
        /// The author.
        by: ReplicaId,
        /// The time of the change.
        stamp: Timestamp,
    },
    /// A tree node was deleted.
    NodeDeleted {
        /// The ID of the node.
        node: Dot,
        /// The author.
        by: ReplicaId,
        /// The minute of the change.
        minute: Minute,
    },
}
