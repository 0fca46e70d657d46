//! Collects change events during an edit or merge.

use super::container_tree::ContainerTree;
use super::{ContainerId, ROOT, Sight};
use crate::container::{Body, ChangeKind, Changes, EventNode, ListPatch, TextPatch, Touched};
use crate::model::Key;
use crate::sequence::Extent;
use crate::util::ChunkedVec;
use crate::util::ordered::BTreeSet;

/// The events of the current edit or merge.
#[derive(Debug)]
pub(crate) struct EventLog {
    /// The events by container ID, or `None` if events are off.
    containers: Option<ChunkedVec<(ContainerId, ChangeKind)>>,
    /// The containers that became empty during the merge and lie inside a deleted element, which must now be
    /// hidden. Hiding is deferred, because a merge usually adds a replacement for what it removes. `None` if hiding
    /// is immediate.
    pub(super) deferred_empty: Option<BTreeSet<ContainerId>>,
    /// A container whose events are discarded.
    pub(crate) omitted: ContainerId,
}

impl Default for EventLog {
    #[inline]
    fn default() -> Self {
        Self {
            containers: Some(ChunkedVec::default()),
            deferred_empty: None,
            omitted: ROOT,
        }
    }
}

impl EventLog {
    /// Creates a log that discards events.
    #[inline]
    pub(crate) fn silent() -> Self {
        Self {
            containers: None,
            deferred_empty: None,
            omitted: ROOT,
        }
    }

    /// Starts deferring visibility updates: a deleted element that loses its last live content stays visible until
    /// `DocState::flush_deferred`.
    pub(super) fn defer_empty(&mut self) {
        self.deferred_empty = Some(BTreeSet::new());
    }

    /// Whether the log discards events.
    #[inline]
    pub(crate) fn is_silent(&self) -> bool {
        self.containers.is_none()
    }

    /// Whether the log discards the events of a container.
    #[inline]
    pub(crate) fn omits(&self, id: ContainerId) -> bool {
        self.is_silent() || self.omitted == id
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.containers.as_ref().is_none_or(ChunkedVec::is_empty)
    }

    /// Returns the log so far, and leaves an empty one with the same settings.
    pub(crate) fn split_off(&mut self) -> Self {
        Self {
            containers: self.containers.as_mut().map(std::mem::take),
            deferred_empty: None,
            omitted: self.omitted,
        }
    }

    /// Adds the events of a log that continues this one.
    pub(crate) fn append(&mut self, later: Self) {
        if self.is_empty() {
            *self = later;
            return;
        }
        for (id, change) in later
            .containers
            .into_iter()
            .flat_map(ChunkedVec::into_entries)
        {
            self.add(id, change);
        }
        self.omitted = later.omitted;
    }

    pub(super) fn add(&mut self, id: ContainerId, change: ChangeKind) {
        // The root map only gains and loses root containers, which have their own events.
        let is_wanted = id != ROOT && id != self.omitted;
        let Some(containers) = self.containers.as_mut().filter(|_| is_wanted) else {
            return;
        };
        let place = containers.seek(|&(other, _)| other < id);
        match containers.get_mut(place) {
            Some((other, earlier)) if *other == id => earlier.extend(change),
            _ => _ = containers.insert(place, (id, change)),
        }
    }
}

impl ContainerTree {
    /// Handles a container inside a deleted element. If it became empty, defers hiding the element; if it has live
    /// content again, cancels that. Returns whether the caller should skip updating the ancestors.
    pub(super) fn defer_liveness(
        &self,
        id: ContainerId,
        lives: bool,
        events: &mut EventLog,
    ) -> bool {
        let Some(deferred_empty) = &mut events.deferred_empty else {
            return false;
        };
        if lives {
            return deferred_empty.remove(&id);
        }
        let key = self.get(id).segment.as_ref().map(|segment| &segment.key);
        let is_kept = matches!(key, Some(Key::Element(_))) && !self.is_linked(id);
        if is_kept {
            deferred_empty.insert(id);
        }
        is_kept
    }

    /// Records a change event, and queues the containers that the change may have made unneeded for garbage collection.
    pub(crate) fn note(&mut self, id: ContainerId, change: ChangeKind, events: &mut EventLog) {
        self.queue_gc_touched(id, &change);
        events.add(id, change);
    }

    /// Queues the containers at the changed map keys as candidates for garbage collection.
    fn queue_gc_touched(&mut self, id: ContainerId, change: &ChangeKind) {
        if let ChangeKind::Map(keys) = change {
            for key in keys {
                self.queue_gc_at(id, key);
            }
        }
    }

    /// Converts the logged events and one more event to the public `Changes`. Optimized for the case that the log is empty.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn report_with(
        &mut self,
        mut events: EventLog,
        id: ContainerId,
        change: ChangeKind,
    ) -> Changes {
        if !events.is_empty() || events.is_silent() || !self.is_plainly_shown(id) {
            events.add(id, change);
            return self.report(events);
        }
        let Some(node) = self.event_node(id, Some(change)) else {
            return Changes::default();
        };
        let mut parent = node.parent;
        if parent == ROOT {
            return Changes::of_root(node);
        }
        let mut entries = Vec::with_capacity(self.depth(id));
        entries.push(node);
        while let Some(node) = self.event_node(parent, None) {
            parent = node.parent;
            entries.push(node);
        }
        // A parent usually has a lower ID than its child, so this leaves nothing to sort.
        entries.reverse();
        Changes::new(entries)
    }

    /// Whether the container is shown, and the current edit or merge has changed no container's sight.
    #[inline(always)]
    pub(crate) fn is_plainly_shown(&self, id: ContainerId) -> bool {
        !self.has_deletions() || self.gc_candidates.is_empty() && self.get(id).sight == Sight::Shown
    }

    /// Builds a container's node in the tree of change events, or returns `None` for the document root.
    #[inline]
    fn event_node(&self, number: ContainerId, change: Option<ChangeKind>) -> Option<EventNode> {
        let container = self.get(number);
        Some(EventNode {
            parent: container.parent,
            number,
            segment: container.segment.clone()?,
            change,
        })
    }

    /// Converts the logged events to the public `Changes`, resolving container IDs to paths. Call this before
    /// `sweep` frees containers.
    pub(crate) fn report(&mut self, events: EventLog) -> Changes {
        if self.has_deletions() && !events.is_silent() {
            return self.report_by_sight(events);
        }
        self.report_all(events)
    }

    /// Reports what readers see: nothing of hidden containers, and the whole content of those that appear or disappear.
    #[inline(never)]
    fn report_by_sight(&mut self, mut events: EventLog) -> Changes {
        let changed = self.take_changed();
        let is_shown = |id: ContainerId| self.get(id).sight == Sight::Shown;
        if changed.is_empty()
            && events
                .containers
                .iter()
                .flat_map(ChunkedVec::iter)
                .all(|it| is_shown(it.0))
        {
            return self.report_all(events);
        }
        // Two generations have the same path, so the one that disappears is reported first.
        let mut logs = [(); 2].map(|()| EventLog {
            omitted: events.omitted,
            ..EventLog::default()
        });
        for (id, change) in events
            .containers
            .take()
            .into_iter()
            .flat_map(ChunkedVec::into_entries)
        {
            if is_shown(id) != changed.binary_search(&id).is_ok() {
                logs[usize::from(is_shown(id))].add(id, change);
            }
        }
        for &id in changed.iter().filter(|&&id| self.has_live_dots(id)) {
            logs[usize::from(is_shown(id))].add(id, self.whole_change(id, is_shown(id)));
            let parent = self.get(id).parent;
            if let (Key::Name(name), true) = (&self.segment_of(id).key, is_shown(parent)) {
                logs[1].add(parent, ChangeKind::Map(Touched::one(String::from(&**name))));
            }
        }
        let [mut gone, shown] = logs.map(|log| self.report_all(log));
        gone.extend(shown);
        gone
    }

    /// Returns the event of a container whose whole content appears or disappears.
    fn whole_change(&self, id: ContainerId, appears: bool) -> ChangeKind {
        match &self.get(id).body {
            Body::Map(_) => {
                ChangeKind::Map(self.seen(id).iter().map(|it| it.0.to_owned()).collect())
            }
            Body::List(list) => {
                let (deleted, inserted) = if appears {
                    (0, list.len())
                } else {
                    (list.len(), 0)
                };
                let patch = ListPatch {
                    at: 0,
                    deleted,
                    inserted,
                };
                ChangeKind::List((list.len() > 0).then_some(patch).into_iter().collect())
            }
            Body::Text(text) => {
                let at = Extent::default();
                let (deleted, inserted) = if appears {
                    (at, text.to_string())
                } else {
                    (text.extent(), String::new())
                };
                let patch = Some(TextPatch {
                    at,
                    deleted,
                    inserted,
                })
                .filter(|it| !it.is_of_marks());
                let marks =
                    (appears && !text.marks.is_empty()).then(|| TextPatch::of_marks(text.whole()));
                ChangeKind::Text(
                    patch
                        .into_iter()
                        .chain(marks.into_iter().flatten())
                        .collect(),
                )
            }
            Body::Tree(tree) => {
                let tops = tree.shape().children(None).iter();
                ChangeKind::Tree(tops.flat_map(|&top| tree.shape().subtree(top)).collect())
            }
            Body::Set(_) => ChangeKind::Set,
            Body::Counter(_) => ChangeKind::Counter,
        }
    }

    fn report_all(&self, events: EventLog) -> Changes {
        let Some(containers) = events.containers.filter(|it| !it.is_empty()) else {
            return Changes::default();
        };
        let has = |id: ContainerId| {
            let place = containers.seek(|&(other, _)| other < id);
            containers.get(place).is_some_and(|&(other, _)| other == id)
        };
        let mut above = Touched::default();
        for &(id, _) in containers.iter() {
            let mut id = self.get(id).parent;
            while id != ROOT && !has(id) && above.insert(id) {
                id = self.get(id).parent;
            }
        }
        let mut entries = Vec::with_capacity(containers.len() + above.len());
        let changed = containers.into_entries();
        let changed = changed.map(|(id, change)| (id, Some(change)));
        let all = changed.chain(above.into_iter().map(|id| (id, None)));
        entries.extend(all.filter_map(|(id, change)| self.event_node(id, change)));
        Changes::new(entries)
    }
}
