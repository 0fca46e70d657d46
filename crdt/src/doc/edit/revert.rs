//! Reverts a document to an earlier state by writing only the differences.
//!
//! Dots that are live in both states are untouched. Newer content is deleted, and deleted content
//! is brought back. Characters and counter tallies are revived, and list elements and tree nodes keep their IDs.
//!
//! A container that holds hidden edits returns as a copy. Reverting it in place would delete those edits, which no version shows.

mod links;

use std::ops::Range;

use super::list::ListEdit;
use super::text::{TextEdit, text};
use super::tree::TreeEdit;
use super::unordered::{CounterEdit, MapEdit, SetEdit};
use super::{Edit, NodeEdit};
use crate::container::{Body, Cell, ChangeKind, Element, Expand, Hierarchy, ListBody, ListPatch};
use crate::container::{EMBED, RestoreOp, Segment, TextBody, TextPatch, TreeBody, names_dots};
use crate::doc::Doc;
use crate::doc::read::NodeRef;
use crate::limits::Limit;
use crate::model::{Dot, DotRun, DotSet, EditError, Kind, Path, PathSegment, Slot, Value};
use crate::replica::Delta;
use crate::sequence::Unit;
use crate::sequence::content::part;
use crate::state::{ContainerId, DocState, ROOT, RecordedWrite, Visible};
use crate::types::{PnCounter, Tally};
use crate::util::ordered::{BTreeMap, BTreeSet};
use crate::util::plain;

impl Doc {
    /// Reverts the content to an earlier state of this document, such as one from a
    /// [`Journal`](crate::Journal), and returns the delta of that edit.
    ///
    /// Deleted list elements and tree nodes return under their original IDs. The call traverses
    /// both documents but writes only the differences. The root `driftwood:schema`, which holds an app's schema versions, stays as it is.
    /// So does `driftwood:yjs`, unless the earlier state lacks it.
    ///
    /// # Errors
    /// [`EditError::Limit`] if a counter would exceed its limit. Writes made before the error
    /// remain and become part of the next commit.
    pub fn revert_to(&mut self, old: &Doc, now_ms: u64) -> Result<Delta, EditError> {
        let mut edit = self.edit(now_ms);
        edit.restore(old)?;
        Ok(edit.commit())
    }
}

impl Edit<'_> {
    /// Like [`Doc::revert_to`], as part of this edit.
    ///
    /// # Errors
    /// See [`Doc::revert_to`].
    pub fn restore(&mut self, old: &Doc) -> Result<(), EditError> {
        self.restore_for(Purpose::Revert, &Path::top(), old)
    }

    /// Like [`Self::restore`], for the container at `path`. A counter that the earlier state lacks is set to 0 if its map stays,
    /// so that concurrent additions still count.
    ///
    /// # Errors
    /// See [`Doc::revert_to`]. It also fails if the container is inside a deleted list element or tree node.
    pub fn restore_at(&mut self, path: &Path, old: &Doc) -> Result<(), EditError> {
        self.restore_for(Purpose::Restore, path, old)
    }

    /// Like [`Self::restore`], but characters and list elements return at their own tombstones. The parts that several replicas bring
    /// back then keep their order.
    ///
    /// # Errors
    /// See [`Doc::revert_to`].
    #[doc(hidden)]
    pub fn recover(&mut self, old: &Doc) -> Result<(), EditError> {
        self.restore_for(Purpose::Recover, &Path::top(), old)
    }

    /// Like [`Self::restore`], for the root containers with one name.
    ///
    /// # Errors
    /// See [`Doc::revert_to`].
    pub fn restore_root(&mut self, name: &str, old: &Doc) -> Result<(), EditError> {
        self.mix_kinds();
        let then = self.past(old, Purpose::Revert);
        let mut node = self.at(&Path::top());
        let first = node.change.last();
        node.restore_key(name, then)?;
        node.link_copies(then, first);
        node.erase_restored(first)
    }

    fn restore_for(&mut self, purpose: Purpose, path: &Path, old: &Doc) -> Result<(), EditError> {
        self.mix_kinds();
        let top = self.past(old, purpose);
        let mut node = self.at(path);
        let first = node.change.last();
        let then = path.segments().iter().fold(top, PastContainer::child);
        node.restore(then)?;
        node.erase_restored(first)
    }

    fn past<'a>(&self, old: &'a Doc, purpose: Purpose) -> PastContainer<'a> {
        PastContainer {
            state: old.inner.store(),
            at: Some(ROOT),
            purpose,
            is_known: self.inner.version().includes(old.version()),
        }
    }
}

/// The root set in which clients record their schema versions. Reverting it would let outdated clients write again.
const SCHEMA_VERSIONS: &str = "driftwood:schema";

/// The root map that records what was imported from Yjs. With earlier records, the next import would bring back deleted content.
const YJS_IMPORTS: &str = "driftwood:yjs";

/// How many candidates to compare when looking for an equal element or node with a different ID.
const LOOK_AHEAD: usize = 16;

/// The method of [`Edit`] that has started the revert.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Revert,
    Restore,
    Recover,
}

/// A container in the earlier state. A missing one reads as empty.
#[derive(Clone, Copy)]
struct PastContainer<'a> {
    state: &'a DocState,
    at: Option<ContainerId>,
    purpose: Purpose,
    /// Whether the document has all changes of that state. A link must not name an unknown dot.
    is_known: bool,
}

impl<'a> PastContainer<'a> {
    /// Whether the revert leaves a root as it is. Removing all import records is safe, because that ends the imports.
    fn leaves_root(self, name: &str) -> bool {
        match name {
            SCHEMA_VERSIONS => true,
            YJS_IMPORTS => self.purpose != Purpose::Recover && self.visible_at(name).is_some(),
            _ => false,
        }
    }

    /// Whether deleted content is revived. A recovery writes copies, so that a late deletion can be repeated in them.
    fn may_revive(self) -> bool {
        self.is_known && self.purpose != Purpose::Recover
    }

    fn body(self) -> Option<&'a Body> {
        Some(&self.state.get(self.at?).body)
    }

    fn child(self, segment: &PathSegment) -> Self {
        let at = self
            .at
            .and_then(|at| self.state.containers.child(at, segment));
        Self { at, ..self }
    }

    fn visible_at(self, key: &str) -> Option<Visible<'a>> {
        self.state.containers.visible_at(self.at?, key)
    }

    /// Returns the containers at a key that paths lead to, one of each kind at most.
    fn containers_at(self, key: &str) -> Vec<(Slot, Self)> {
        let containers = &self.state.containers;
        let all = self
            .at
            .into_iter()
            .flat_map(|at| containers.standing_at(at, key));
        let all = all.filter(|&id| containers.is_current(id));
        all.map(|id| {
            (
                containers.get(id).slot(),
                Self {
                    at: Some(id),
                    ..self
                },
            )
        })
        .collect()
    }

    fn to_value(self) -> Value {
        NodeRef::at_id(self.state, self.at).to_value()
    }
}

impl NodeEdit<'_> {
    /// Reverts the container recursively. The container depth limit bounds the recursion.
    fn restore(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let first = self.change.last();
        match self.state.get(self.at).body.kind() {
            Kind::Map => self.restore_map(then),
            Kind::List => self.restore_list(then),
            Kind::Text => self.restore_text(then),
            Kind::Set => self.restore_set(then),
            Kind::Counter => self.restore_counter(then),
            Kind::Tree => self.restore_tree(then),
        }?;
        self.link_copies(then, first);
        Ok(())
    }

    /// Removes leftover moves of deleted elements or nodes that are about to be restored. Such moves were
    /// concurrent with the deletion, and would otherwise take effect again.
    fn drop_places(&mut self, places: &DotSet) -> Result<(), EditError> {
        if places.is_empty() {
            return Ok(());
        }
        self.delete_cells(places, &[])
    }

    fn now(&self) -> PastContainer<'_> {
        PastContainer {
            state: self.state,
            at: Some(self.at),
            purpose: Purpose::Revert,
            is_known: true,
        }
    }

    fn restore_map(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let seen = then.at.map_or_default(|at| then.state.containers.seen(at));
        let seen = seen.into_iter().chain(self.state.containers.seen(self.at));
        let keys: BTreeSet<String> = seen.map(|(key, _)| key.to_owned()).collect();
        keys.iter().try_for_each(|key| self.restore_key(key, then))
    }

    fn restore_key(&mut self, key: &str, then: PastContainer<'_>) -> Result<(), EditError> {
        if then.at == Some(ROOT) && then.leaves_root(key) {
            return Ok(());
        }
        let wanted = match then.visible_at(key) {
            None => return self.remove_key(key, then),
            Some(Visible::Value(value)) => {
                let same =
                    matches!(self.now().visible_at(key), Some(Visible::Value(now)) if now == value);
                return if same {
                    Ok(())
                } else if then.may_revive() && self.now().visible_at(key).is_none() {
                    self.restore_value(key, then)
                } else {
                    MapEdit(self.again()).set(key, value.clone())
                };
            }
            Some(Visible::Container(id)) => then.state.get(id).body.kind(),
        };
        let mut containers = then.containers_at(key);
        // A container returns in its own generation, where its tombstones are. One that has taken its place with equal content stays.
        for (slot, now) in self.now().containers_at(key) {
            let earlier = containers
                .iter_mut()
                .find(|it| it.0.kind == slot.kind && it.0 != slot);
            if let Some((earlier, then)) = earlier
                && (then.purpose == Purpose::Recover || then.to_value() == now.to_value())
            {
                *earlier = slot;
            }
        }
        let stays = |slot: Slot| {
            containers
                .iter()
                .any(|(it, _)| it.kind == slot.kind && it.generation >= slot.generation)
        };
        self.delete_slots(key, &|slot| !stays(slot))?;
        for &(mut slot, then) in &containers {
            let id = self.child_in(key, slot).at;
            let all = &self.state.containers;
            if all.has_live_dots(id) && !all.is_current(id) {
                let unmarked = all.first_unmarked(self.at, key, slot.kind);
                slot.generation = slot.generation.max(unmarked);
            }
            let mut child = self.child_in(key, slot);
            if !child.state.containers.is_current(child.at) {
                child.create()?;
            }
            child.restore(then)?;
            if !child.state.containers.is_standing(child.at) {
                child.create()?;
            }
        }
        self.show(key, wanted);
        Ok(())
    }

    /// Writes a deleted value with its earlier timestamp, so that a concurrent write outranks it, as after an undo.
    fn restore_value(&mut self, key: &str, then: PastContainer<'_>) -> Result<(), EditError> {
        let values = then.body().and_then(Body::as_map).map(|it| &it.values);
        let Some(old) = values.and_then(|it| it.register(key)?.winner()) else {
            return Ok(());
        };
        self.write(|body, change| {
            if let Body::Map(map) = body {
                (map.values).add(key.into(), old.value.clone(), old.stamp, change);
            }
            Ok(((), super::key_changed(key)))
        })
    }

    /// Whether a deletion hides edits inside this list element or tree node.
    fn has_hidden_edits(&self, start: Dot) -> bool {
        let containers = &self.state.containers;
        let inside = containers.children_in(self.at, DotRun { start, len: 1 });
        let is_hidden = |id| containers.has_live_dots(id) && !containers.is_current(id);
        inside.into_iter().any(|(_, id)| is_hidden(id))
    }

    /// Removes a key that the earlier map `then` lacks.
    fn remove_key(&mut self, key: &str, then: PastContainer<'_>) -> Result<(), EditError> {
        match self.now().visible_at(key) {
            None => Ok(()),
            Some(Visible::Container(id))
                if then.purpose == Purpose::Restore
                    && self.state.get(id).body.kind() == Kind::Counter =>
            {
                let nothing = PastContainer { at: None, ..then };
                self.child(key.into(), Kind::Counter)
                    .restore_counter(nothing)
            }
            Some(_) => MapEdit(self.again()).delete(key).map(drop),
        }
    }

    /// Makes the container of kind `wanted` the visible item at `key`.
    fn show(&mut self, key: &str, wanted: Kind) {
        let is_seen = |node: &Self| match node.now().visible_at(key) {
            Some(Visible::Container(id)) => node.state.get(id).body.kind() == wanted,
            _ => false,
        };
        let slots = self.now().containers_at(key).into_iter().map(|it| it.0);
        let (wanted, others): (Vec<Slot>, _) = slots.partition(|slot| slot.kind == wanted);
        // If a replica whose clock runs ahead has linked another container, the first pass is not enough. The second rewrites all
        // links, and the wanted one last.
        for pass in [wanted.clone(), [others, wanted].concat()] {
            if is_seen(self) {
                return;
            }
            for slot in pass {
                let marked = self.mark(self.at, key.into(), slot);
                self.with_record(|record, _| record.writes.extend(marked.map(RecordedWrite::from)));
            }
        }
    }

    fn restore_set(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        fn values(of: PastContainer<'_>) -> BTreeSet<Value> {
            match of.body() {
                Some(Body::Set(set)) => set.iter().cloned().collect(),
                _ => BTreeSet::new(),
            }
        }
        let (now, then) = (values(self.now()), values(then));
        let mut set = SetEdit(self.again());
        for value in now.difference(&then) {
            set.delete(value)?;
        }
        for value in then.difference(&now) {
            set.add(value.clone())?;
        }
        Ok(())
    }

    fn restore_counter(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        const NONE: &PnCounter = &PnCounter::EMPTY;
        fn counter(of: PastContainer<'_>) -> &PnCounter {
            match of.body() {
                Some(Body::Counter(counter)) => counter,
                _ => NONE,
            }
        }
        let earlier = counter(then);
        if then.may_revive() {
            let now = counter(self.now());
            let owners = earlier.owners_with(NONE).into_iter();
            let missing = owners.filter(|&it| now.tally_of(it).is_none());
            self.revive_tallies(
                &missing
                    .filter_map(|it| earlier.tally_of(it))
                    .collect::<Vec<_>>(),
            )?;
        }
        let now = counter(self.now());
        match i64::try_from(earlier.value() - now.value()) {
            Ok(0) => Ok(()),
            Ok(_) if then.may_revive() => self.revive_tallies(&now.corrections_to(earlier)?),
            Ok(by) => CounterEdit(self.again()).add(by),
            Err(_) => Err(Limit::Counter.edit_error()),
        }
    }

    fn revive_tallies(&mut self, tallies: &[Tally]) -> Result<(), EditError> {
        if tallies.is_empty() {
            return Ok(());
        }
        self.write(|body, change| {
            if let Body::Counter(counter) = body {
                for &tally in tallies {
                    counter.revive(tally, change);
                }
            }
            Ok(((), ChangeKind::Counter))
        })
    }

    /// Revives the characters of `then` that are tombstones here, unless copies or retyped text have taken their place.
    fn revive_chars(&mut self, then: &TextBody) -> Result<(), EditError> {
        let mut missing = DotSet::new();
        for (was, is) in self.differing(then).into_iter().rev() {
            let chars = then.dots_in(Unit::Chars, was.clone());
            let are_known = chars
                .runs()
                .all(|run| text(self).chars.unknown_in(run).is_empty());
            let (old, now) = self.contents(then, was, is.clone())?;
            if old != now && are_known && !chars.meets(self.state.erased_dots()) {
                missing.extend(&chars);
                TextEdit(self.again()).replace(is, "")?;
            }
        }
        for run in missing.runs() {
            let content = then
                .chars
                .shown_in(run)
                .into_iter()
                .map(|it| it.1)
                .collect();
            self.write(|body, change| {
                let Body::Text(text) = body else {
                    unreachable!("the container is a text")
                };
                Ok(((), ChangeKind::Text(text.revive(run, content, change))))
            })?;
        }
        Ok(())
    }

    fn restore_text(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let may_revive = then.may_revive();
        let (nothing, purpose) = (TextBody::default(), then.purpose);
        let then = match then.body() {
            Some(Body::Text(text)) => text,
            _ => &nothing,
        };
        let has_links = then.has_links();
        if purpose == Purpose::Recover {
            self.reinsert_at_tombstones(then, None)?;
        } else if has_links {
            // In a page, text that was typed in a moved line finds its place through its tombstone.
            let mut missing = DotSet::new();
            for (was, is) in self.differing(then).into_iter().rev() {
                let (old, now) = self.contents(then, was.clone(), is.clone())?;
                if old != now {
                    missing.extend(&then.dots_in(Unit::Chars, was));
                    TextEdit(self.again()).replace(is, "")?;
                }
            }
            self.reinsert_at_tombstones(then, Some(&missing))?;
        } else if may_revive && !then.is_page() && !text(self).is_page() {
            self.revive_chars(then)?;
        }
        self.restore_chars(then)?;
        if let Some(changes) = has_links.then(|| text(self).marks_unlike(then)).flatten() {
            self.write(|body, change| {
                let Body::Text(text) = body else {
                    unreachable!("the container is a text")
                };
                text.change_marks(changes, change);
                Ok((
                    (),
                    ChangeKind::Text(TextPatch::of_marks(text.whole()).into()),
                ))
            })?;
        }
        for (name, ranges) in self.unlike(then) {
            if !(has_links && names_dots(&name)) {
                self.restore_marks(then, &name, ranges)?;
            }
        }
        Ok(())
    }

    /// Returns the ranges between the characters that both texts have, in `then` and in this text.
    fn differing(&self, then: &TextBody) -> Vec<(Range<usize>, Range<usize>)> {
        let now = &text(self).chars;
        // The text ranges that exist in both states, as (old offset, new offset, length).
        let mut both = Vec::new();
        let mut was_at = 0;
        for (start, chars) in then.chars.shown() {
            let len = chars.chars().count();
            let piece = DotRun {
                start,
                len: len as u64,
            };
            for run in now.alive_in(piece) {
                let is_at = now.offset_of(run.start).map_or(0, |at| at.chars);
                let within = (run.start.seq - start.seq) as usize;
                both.push((was_at + within, is_at, run.len as usize));
            }
            was_at += len;
        }
        both.push((was_at, now.extent().chars, 0));
        let mut differ = Vec::new();
        let (mut was, mut is) = (0, 0);
        for (was_at, is_at, len) in both {
            if was < was_at || is < is_at {
                differ.push((was..was_at, is..is_at));
            }
            (was, is) = (was_at + len, is_at + len);
        }
        differ
    }

    fn contents(
        &self,
        then: &TextBody,
        was: Range<usize>,
        is: Range<usize>,
    ) -> Result<(String, String), EditError> {
        let (start, end) = then.chars.resolve_range(Unit::Chars, was)?;
        let old = then.chars.slice(start, end);
        let now = &text(self).chars;
        let (start, end) = now.resolve_range(Unit::Chars, is)?;
        Ok((old, now.slice(start, end)))
    }

    fn restore_chars(&mut self, then: &TextBody) -> Result<(), EditError> {
        for (was, is) in self.differing(then).into_iter().rev() {
            let (old, now) = self.contents(then, was, is.clone())?;
            // An earlier revert may have reinserted the same text under new dots, so compare the strings and
            // replace only the difference.
            let (old, at, end) = unlike(&old, &now);
            TextEdit(self.again()).replace(is.start + at..is.start + end, old)?;
        }
        Ok(())
    }

    /// Returns the ranges whose formatting marks differ from those in the earlier text `then`, each with the mark's earlier
    /// value.
    fn unlike(&self, then: &TextBody) -> MarkDiff {
        let (was, is) = (then.segments(), text(self).segments());
        let mut differences = MarkDiff::new();
        let (was, is) = (ends(&was), ends(&is));
        let (mut was_next, mut is_next, mut start) = (0, 0, 0);
        while let (Some(&(was_end, was_segment)), Some(&(is_end, is_segment))) =
            (was.get(was_next), is.get(is_next))
        {
            let end = was_end.min(is_end);
            let names = names_of(was_segment).chain(names_of(is_segment));
            for name in names.collect::<BTreeSet<&str>>() {
                let value = says(was_segment, name);
                if value != says(is_segment, name) {
                    add(&mut differences, name, (start, end), value);
                }
            }
            was_next += usize::from(was_end == end);
            is_next += usize::from(is_end == end);
            start = end;
        }
        differences
    }

    fn restore_marks(
        &mut self,
        then: &TextBody,
        name: &str,
        ranges: Vec<(usize, usize, Value)>,
    ) -> Result<(), EditError> {
        let expands = then.expands(name);
        let usual = if name == EMBED {
            Expand::None
        } else {
            Expand::usual(name)
        };
        self.write(|body, change| {
            let Body::Text(text) = body else {
                unreachable!("the container is a text")
            };
            let mut places = text.places_of(name);
            for (start, end, value) in ranges {
                let range = text.chars.resolve_range(Unit::Chars, start..end)?;
                let expand = expands.get(&(start, end)).copied().unwrap_or(usual);
                let anchors = text.anchors_of(range, expand);
                text.mark(&mut places, range, anchors, (name, value), change);
            }
            Ok((
                (),
                ChangeKind::Text(TextPatch::of_marks(text.whole()).into()),
            ))
        })
    }

    fn restore_list(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        if let Some(list) = list(then).filter(|_| then.purpose == Purpose::Recover) {
            self.reinsert_elements_at_tombstones(list)?;
        }
        let mut wanted = self.wanted(then);
        self.find_equal(then, &mut wanted);
        self.delete_unwanted(&wanted)?;
        let mut left = DotSet::new();
        if let Some(list) = list(self.now()) {
            for gone in wanted.iter().filter(|wanted| wanted.now.is_none()) {
                left.extend(&list.places_of(Some(gone.then)));
            }
        }
        self.drop_places(&left)?;
        let list = list(self.now());
        let places = wanted
            .iter()
            .filter_map(|wanted| list?.index_of(wanted.now?));
        let stay = longest_increasing(&places.collect::<Vec<_>>());
        let there = wanted.iter_mut().filter(|wanted| wanted.now.is_some());
        there
            .zip(stay)
            .for_each(|(wanted, stays)| wanted.stays = stays);
        self.put_in_order(&mut wanted)?;
        for wanted in wanted {
            let (Cell::Child(kind), Some(now)) = (wanted.cell, wanted.now) else {
                continue;
            };
            let key = wanted.then.into();
            self.child(now.into(), kind)
                .restore(then.child(&PathSegment { key, kind }))?;
        }
        Ok(())
    }

    fn wanted(&self, then: PastContainer<'_>) -> Vec<TargetElement> {
        let elements = |of| list(of).into_iter().flat_map(ListBody::elements);
        // If the content is equal, elements match by position regardless of ID.
        let mut pairs = elements(then).zip(elements(self.now()));
        let is_same = pairs.all(|((_, then), (_, now))| kind_of(then) == kind_of(now))
            && then.to_value() == self.now().to_value();
        let mut here = elements(self.now());
        let wanted = elements(then).map(|(dot, element)| {
            let kind = kind_of(element);
            let now = if is_same {
                here.next().map(|(now, _)| now)
            } else {
                self.is_same(then, dot, kind).then_some(dot)
            };
            TargetElement {
                then: dot,
                cell: element.to_cell(),
                now: now.filter(|&now| self.is_of(now, kind)),
                stays: false,
            }
        });
        wanted.collect()
    }

    /// Pairs each unmatched element of the old list with an equal current element, which may be a restored copy with a new ID.
    fn find_equal(&self, then: PastContainer<'_>, wanted: &mut [TargetElement]) {
        let kept: BTreeSet<Dot> = wanted.iter().filter_map(|wanted| wanted.now).collect();
        let Some(list) = list(self.now()) else {
            return;
        };
        let others = list.elements().filter(|(dot, _)| !kept.contains(dot));
        let others: Vec<_> = others.filter(|(dot, _)| list.is_alive(*dot)).collect();
        let mut others = others.as_slice();
        for wanted in wanted.iter_mut().filter(|wanted| wanted.now.is_none()) {
            let equal = |&(dot, element): &(Dot, Element<'_>)| match (element, &wanted.cell) {
                (Element::Int(now), Cell::Value(then)) => Value::Int(now) == *then,
                (Element::Value(now), Cell::Value(then)) => now == then,
                (Element::Child(kind), Cell::Child(then_kind)) if kind == *then_kind => {
                    let segment = |key: Dot| PathSegment {
                        key: key.into(),
                        kind,
                    };
                    let was = then.child(&segment(wanted.then)).to_value();
                    self.now().child(&segment(dot)).to_value() == was
                }
                _ => false,
            };
            // Look only a few elements ahead. The diff need not be minimal.
            let found = others.iter().take(LOOK_AHEAD).position(equal);
            if let Some(found) = found {
                wanted.now = Some(others[found].0);
                others = &others[found + 1..];
            }
        }
    }

    /// Whether the list element is a container of `kind`. If `kind` is `None`, whether it is a plain value.
    fn is_of(&self, element: Dot, kind: Option<Kind>) -> bool {
        let element = list(self.now()).and_then(|list| list.by_dot(element));
        element.map(kind_of) == Some(kind)
    }

    /// Whether the element still exists and can be reverted in place.
    ///
    /// A deleted element stays visible while it has live content, so reverting that content could hide it. Such an element
    /// qualifies only if its content already equals the earlier content.
    fn is_same(&self, then: PastContainer<'_>, element: Dot, kind: Option<Kind>) -> bool {
        let Some(now) = list(self.now()) else {
            return false;
        };
        let there = now.index_of(element).is_some();
        let kept = |kind| {
            let key = element.into();
            let segment = PathSegment { key, kind };
            let was_kept = list(then).is_some_and(|list| list.is_kept(element));
            was_kept && self.now().child(&segment).to_value() == then.child(&segment).to_value()
        };
        there && (now.is_alive(element) || kind.is_some_and(kept))
    }

    fn delete_unwanted(&mut self, wanted: &[TargetElement]) -> Result<(), EditError> {
        let kept: BTreeSet<Dot> = wanted.iter().filter_map(|wanted| wanted.now).collect();
        let Some(list) = list(self.now()) else {
            return Ok(());
        };
        let elements = list.elements().map(|(dot, _)| kept.contains(&dot));
        let elements: Vec<bool> = elements.collect();
        let mut edit = ListEdit(self.again());
        let mut end = elements.len();
        while let Some(last) = elements[..end].iter().rposition(|keep| !keep) {
            let start = elements[..last].iter().rposition(|keep| *keep);
            let start = start.map_or(0, |keep| keep + 1);
            edit.delete(start..last + 1)?;
            end = start;
        }
        Ok(())
    }

    /// Moves and inserts elements from last to first, placing each before its successor.
    fn put_in_order(&mut self, wanted: &mut [TargetElement]) -> Result<(), EditError> {
        let mut next: Option<Dot> = None;
        let mut end = wanted.len();
        while let Some(last) = end.checked_sub(1) {
            let place = |node: &Self, dot: Option<Dot>| {
                let list = list(node.now());
                list.map_or(0, |list| {
                    dot.and_then(|dot| list.index_of(dot)).unwrap_or(list.len())
                })
            };
            let before = place(self, next);
            match wanted[last].now {
                Some(_) if wanted[last].stays => {}
                Some(dot) => {
                    let from = place(self, Some(dot));
                    let to = if from < before { before - 1 } else { before };
                    ListEdit(self.again()).move_to(from, to)?;
                }
                None => {
                    let start = wanted[..end]
                        .iter()
                        .rposition(|wanted| wanted.now.is_some());
                    let start = start.map_or(0, |there| there + 1);
                    self.insert_all(before, &mut wanted[start..end])?;
                    end = start + 1;
                }
            }
            end -= 1;
            next = wanted[end].now;
        }
        Ok(())
    }

    fn insert_all(&mut self, at: usize, wanted: &mut [TargetElement]) -> Result<(), EditError> {
        let list = list(self.now());
        let is_known = |dot: &Dot| list.is_some_and(|list| list.cells.knows(*dot));
        for wanted in &mut *wanted {
            wanted.now = Some(wanted.then).filter(|it| is_known(it) && !self.has_hidden_edits(*it));
        }
        let cells = wanted.iter().map(|wanted| {
            let cell = wanted.cell.clone();
            match wanted.now {
                Some(of) => Cell::Restore(Box::new(RestoreOp { of, cell })),
                None => cell,
            }
        });
        let cells: Vec<Cell> = cells.collect();
        let patch = ListPatch {
            at,
            deleted: 0,
            inserted: cells.len(),
        };
        self.write(|body, change| {
            let Body::List(list) = body else {
                unreachable!("the container is a list")
            };
            let first = list.insert(at, cells, change);
            for (wanted, i) in wanted.iter_mut().zip(0..) {
                let new = first.plus(i);
                match wanted.now {
                    Some(of) => list.show_restored(new, of),
                    None => wanted.now = Some(new),
                }
            }
            Ok(((), ChangeKind::List(vec![patch])))
        })
    }

    fn restore_tree(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let nothing = TreeBody::default();
        let was = tree(then).unwrap_or(&nothing);
        let mut names = self.names_now(then, was);
        self.find_equal_nodes(then, was, &mut names);
        let (now, mut left) = (
            tree(self.now()).expect("the container is a tree"),
            DotSet::new(),
        );
        for node in all_nodes(was.shape()) {
            if !names.contains_key(&node) {
                left.extend(&now.places_of(node));
            }
        }
        self.drop_places(&left)?;
        for _ in 0..TREE_PASSES_MAX {
            let before = self.change.last();
            self.place_nodes(was.shape(), &mut names)?;
            self.delete_others(&names)?;
            if self.change.last() == before {
                break;
            }
        }
        for (then_node, now_node) in names {
            let data = then.child(&data_of(then_node));
            self.child(now_node.into(), Kind::Map).restore(data)?;
        }
        Ok(())
    }

    fn shape(&self) -> &Hierarchy {
        tree(self.now()).expect("the container is a tree").shape()
    }

    /// Pairs nodes of the old tree with current nodes that have another ID but equal data, parent and sibling order.
    fn find_equal_nodes(&self, then: PastContainer<'_>, was: &TreeBody, names: &mut NodeAliases) {
        let taken: BTreeSet<Dot> = names.values().copied().collect();
        let mut open = vec![None];
        while let Some(parent) = open.pop() {
            let under = parent.map(|parent: Dot| names[&parent]);
            let here = self.shape().children(under).iter();
            let others: Vec<Dot> = here.copied().filter(|node| !taken.contains(node)).collect();
            let mut others = &others[..];
            for &node in was.shape().children(parent) {
                let is_known = names.contains_key(&node);
                if !is_known {
                    let data = then.child(&data_of(node)).to_value();
                    let equal = |&now: &Dot| self.now().child(&data_of(now)).to_value() == data;
                    let Some(found) = others.iter().take(LOOK_AHEAD).position(equal) else {
                        continue;
                    };
                    names.insert(node, others[found]);
                    others = &others[found + 1..];
                }
                open.push(Some(node));
            }
        }
    }

    /// Returns the nodes of the old tree that still exist, each mapped to itself.
    ///
    /// A deleted node stays visible while it has live data, so reverting that data could hide it. Such a node is included
    /// only if it was also deleted but visible in the old tree, with equal data.
    fn names_now(&self, then: PastContainer<'_>, was: &TreeBody) -> NodeAliases {
        let now = tree(self.now()).expect("the container is a tree");
        let same = |node: Dot| {
            let data = data_of(node);
            let now = self.now().child(&data).to_value();
            !was.is_alive(node) && now == then.child(&data).to_value()
        };
        let nodes = all_nodes(was.shape()).into_iter();
        let there = nodes.filter(|&node| now.is_alive(node) || now.shape().has(node) && same(node));
        there.map(|node| (node, node)).collect()
    }

    /// Moves and restores nodes top-down, so that no node is moved into its own subtree.
    fn place_nodes(&mut self, was: &Hierarchy, names: &mut NodeAliases) -> Result<(), EditError> {
        let mut open = vec![None];
        while let Some(parent) = open.pop() {
            let wanted = was.children(parent);
            let under = parent.map(|parent| names[&parent]);
            let stays = self.staying(was, wanted, under, names);
            let mut next: Option<Dot> = None;
            let mut end = wanted.len();
            while let Some(last) = end.checked_sub(1) {
                end = if let Some(&node) = names.get(&wanted[last]) {
                    if !stays.contains(&node) {
                        let index = self.index_before(next, under, Some(node));
                        TreeEdit(self.again()).move_to(node, under, index)?;
                    }
                    last
                } else {
                    let there = |node: &Dot| names.contains_key(node);
                    let start = wanted[..last].iter().rposition(there);
                    let start = start.map_or(0, |there| there + 1);
                    let mut index = self.index_before(next, under, None);
                    for &node in &wanted[start..end] {
                        // A deleted node that still has live data is visible, so it may already be among the siblings.
                        if self.shape().has(node) {
                            index = self.index_before(next, under, Some(node));
                        }
                        let len = self.len_without(under, Some(node));
                        let again = Some(node).filter(|&it| !self.has_hidden_edits(it));
                        let made = TreeEdit(self.again()).create_as(again, under, index)?;
                        names.insert(node, made);
                        index += 1;
                        // Restoring the node moves its surviving children back under it, which can shift the sibling indexes.
                        if self.shape().children(under).len() != len + 1 {
                            index = self.index_before(next, under, None);
                        }
                    }
                    start
                };
                next = Some(names[&wanted[end]]);
            }
            open.extend(wanted.iter().copied().map(Some));
        }
        Ok(())
    }

    /// Returns the nodes that can stay in place while the others are moved around them.
    fn staying(
        &self,
        was: &Hierarchy,
        wanted: &[Dot],
        under: Option<Dot>,
        names: &NodeAliases,
    ) -> BTreeSet<Dot> {
        let now = tree(self.now()).expect("the container is a tree");
        let here = now.shape().children(under).iter().enumerate();
        let here: BTreeMap<Dot, usize> = here.map(|(at, &node)| (node, at)).collect();
        let mut there: Vec<(Dot, usize)> = Vec::new();
        // Deleted nodes that are visible only because of their data always sort last, so no node can be placed after them.
        let mut at_end = true;
        for node in wanted.iter().rev() {
            let found = names
                .get(node)
                .and_then(|node| Some((*node, *here.get(node)?)));
            let kept = found.is_some_and(|(node, _)| !now.has_cell(node));
            at_end &= kept;
            // A node whose deleted parent is about to be restored cannot stay in place, because it will move back
            // under that parent.
            let awaited = found.and_then(|(node, _)| now.shape().awaited_by(node));
            let leaves = awaited.is_some_and(|gone| was.has(gone));
            if let Some((node, at)) = found.filter(|_| (!kept || at_end) && !leaves) {
                there.push((node, at));
            }
        }
        there.reverse();
        let places: Vec<usize> = there.iter().map(|&(_, at)| at).collect();
        let stay = there.iter().zip(longest_increasing(&places));
        stay.filter(|(_, stays)| *stays)
            .map(|(&(node, _), _)| node)
            .collect()
    }

    /// Returns the index of `next` among the children of `under`, or the number of children if `next` is `None`. The child
    /// `node` is not counted.
    fn index_before(&self, next: Option<Dot>, under: Option<Dot>, node: Option<Dot>) -> usize {
        let others = self.shape().children(under).iter();
        let mut others = others.filter(|&&other| Some(other) != node);
        let found = next.and_then(|next| others.position(|&other| other == next));
        found.unwrap_or_else(|| self.len_without(under, node))
    }

    fn len_without(&self, under: Option<Dot>, node: Option<Dot>) -> usize {
        let shape = self.shape();
        let inside = node.is_some_and(|node| shape.has(node) && shape.parent(node) == under);
        shape.children(under).len() - usize::from(inside)
    }

    fn delete_others(&mut self, names: &NodeAliases) -> Result<(), EditError> {
        let wanted: BTreeSet<Dot> = names.values().copied().collect();
        let mut others = all_nodes(self.shape());
        others.retain(|node| !wanted.contains(node));
        if others.is_empty() {
            return Ok(());
        }
        TreeEdit(self.again()).delete_all(&others)
    }
}

/// Flags the members of a longest increasing subsequence. Moving only the others sorts the numbers with the
/// fewest moves. O(n log n).
pub(in crate::doc) fn longest_increasing(numbers: &[usize]) -> Vec<bool> {
    // The tail of the best subsequence of each length, and each number's predecessor.
    let mut ends: Vec<usize> = Vec::new();
    let mut before: Vec<Option<usize>> = Vec::with_capacity(numbers.len());
    for (at, &number) in numbers.iter().enumerate() {
        let len = ends.partition_point(|&end| numbers[end] < number);
        before.push(len.checked_sub(1).map(|last| ends[last]));
        match ends.get_mut(len) {
            Some(end) => *end = at,
            None => ends.push(at),
        }
    }
    let mut stay = vec![false; numbers.len()];
    let mut next = ends.last().copied();
    while let Some(at) = next {
        stay[at] = true;
        next = before[at];
    }
    stay
}

/// The marks to write, by name: start, end and value.
type MarkDiff = BTreeMap<String, Vec<(usize, usize, Value)>>;

/// Strips the common prefix and suffix. Returns the rest of `then`, and the character range that it replaces in `now`.
fn unlike<'a>(then: &'a str, now: &str) -> (&'a str, usize, usize) {
    let same = then.chars().zip(now.chars()).take_while(|(a, b)| a == b);
    let (start, bytes) = same.fold((0, 0), |(n, bytes), (c, _)| (n + 1, bytes + c.len_utf8()));
    let (then, now) = (part(then, bytes..), part(now, bytes..));
    let same = then.chars().rev().zip(now.chars().rev());
    let same = same.take_while(|(a, b)| a == b);
    let (end, bytes) = same.fold((0, 0), |(n, bytes), (c, _)| (n + 1, bytes + c.len_utf8()));
    let then = part(then, ..then.len() - bytes);
    (then, start, start + now.chars().count() - end)
}

/// Pairs each segment with its end offset.
fn ends(segments: &[Segment]) -> Vec<(usize, &Segment)> {
    let mut end = 0;
    let ends = segments.iter().map(|segment| {
        end += segment.text.chars().count();
        (end, segment)
    });
    ends.collect()
}

fn names_of(segment: &Segment) -> impl Iterator<Item = &str> {
    let embed = segment.embed.as_ref().map(|_| EMBED);
    plain(segment.marks.keys().map(String::as_str).chain(embed))
}

fn says(segment: &Segment, name: &str) -> Value {
    let value = if name == EMBED {
        segment.embed.as_ref()
    } else {
        segment.marks.get(name)
    };
    value.cloned().unwrap_or(Value::Null)
}

/// Adds a range, or extends the previous one if it is adjacent and has the same value.
fn add(differences: &mut MarkDiff, name: &str, (start, end): (usize, usize), value: Value) {
    let ranges = differences.entry(name.to_owned()).or_default();
    match ranges.last_mut() {
        // Never merge the ranges of embeds, such as images: each needs its own one-character mark.
        Some((_, last_end, last)) if *last_end == start && *last == value && name != EMBED => {
            *last_end = end;
        }
        _ => ranges.push((start, end, value)),
    }
}

/// An element of the earlier list, and its current match if any.
struct TargetElement {
    then: Dot,
    cell: Cell,
    now: Option<Dot>,
    /// Whether the element stays in place while others are moved around it.
    stays: bool,
}

/// Returns the container kind, or `None` for a plain value.
fn kind_of(element: Element<'_>) -> Option<Kind> {
    match element {
        Element::Child(kind) => Some(kind),
        Element::Int(_) | Element::Value(_) => None,
    }
}

fn list(of: PastContainer<'_>) -> Option<&ListBody> {
    match of.body()? {
        Body::List(list) => Some(list),
        _ => None,
    }
}

/// The maximum number of passes when reverting a tree. Removing a node's latest move can make an older concurrent
/// move take effect, which needs another pass.
const TREE_PASSES_MAX: usize = 8;

/// Maps earlier node IDs to current ones.
type NodeAliases = BTreeMap<Dot, Dot>;

fn tree(of: PastContainer<'_>) -> Option<&TreeBody> {
    match of.body()? {
        Body::Tree(tree) => Some(tree),
        _ => None,
    }
}

fn data_of(node: Dot) -> PathSegment {
    PathSegment {
        key: node.into(),
        kind: Kind::Map,
    }
}

/// Returns all nodes, parents first.
fn all_nodes(shape: &Hierarchy) -> Vec<Dot> {
    let tops = shape.children(None).iter();
    tops.flat_map(|&top| shape.subtree(top)).collect()
}
