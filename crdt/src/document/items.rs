//! What a delta says of each container: the containers in a table, parents by number.

use crate::ordered::BTreeMap;
use crate::plain::plain;

use super::path::{Key, Kind, PathSegment};
use crate::container::BodyPayload;
use crate::{Dot, DotRun, DotSet};

/// A container of the table. The document itself is number 0 and not listed; the first one listed is
/// number 1.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct TableEntry {
    /// The number of what it is in; lower than its own.
    pub(crate) parent: u32,
    pub(crate) segment: PathSegment,
}

/// The live part of a document's delta: what it says of each container.
///
/// The table is in the order of the containers' paths, so a container stands before those in it and
/// equal items are equal tables. Every container in it has items, or one inside of it has. Of what is typed
/// beside something the container is not named.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct DeltaPayload {
    pub(crate) table: Vec<TableEntry>,
    /// The items of containers by number, ascending; none is empty.
    pub(crate) bodies: Vec<(u32, BodyPayload)>,
    /// The dots that changes erased, by the change.
    pub(crate) erasures: Vec<(Dot, Vec<DotRun>)>,
}

impl DeltaPayload {
    /// The element that all hangs on, if its container is the one that is meant: then there is no table, and the items are
    /// those of number 0.
    pub(crate) fn beside(&self) -> Option<Dot> {
        match &self.bodies[..] {
            [(0, items)] if self.erasures.is_empty() => items.origin(),
            _ => None,
        }
    }

    /// Leaves out in which container it is, where that can be seen from what it hangs on.
    pub(crate) fn omit_path(&mut self) {
        if let [(number, items)] = &mut self.bodies[..] {
            if self.erasures.is_empty() && items.origin().is_some() {
                *number = 0;
                self.table = Vec::new();
            }
        }
    }

    /// The items of all containers.
    pub(crate) fn bodies(&self) -> impl Iterator<Item = &BodyPayload> + Clone {
        plain(self.bodies.iter().map(|(_, items)| items))
    }

    /// The elements of each list, by its number, that came back, or that containers with something alive are in: the
    /// list must know them, even deleted ones.
    pub(crate) fn wanted(&self) -> BTreeMap<u32, Vec<Dot>> {
        let mut wanted: BTreeMap<u32, Vec<Dot>> = BTreeMap::new();
        for (number, items) in &self.bodies {
            let again = items.restored_elements();
            again.for_each(|dot| wanted.entry(*number).or_default().push(dot));
        }
        let is_inside = |place: &TableEntry| matches!(place.segment.key, Key::Element(_));
        if !self.table.iter().any(is_inside) {
            return wanted;
        }
        let mut lives = vec![false; self.table.len() + 1];
        for (number, items) in &self.bodies {
            lives[*number as usize] = items.has_live();
        }
        for (at, place) in self.table.iter().enumerate().rev() {
            lives[place.parent as usize] |= lives[at + 1];
        }
        for (place, _) in self
            .table
            .iter()
            .zip(&lives[1..])
            .filter(|(_, lives)| **lives)
        {
            if let Key::Element(dot) = place.segment.key {
                if self.kind(place.parent) == Kind::List {
                    wanted.entry(place.parent).or_default().push(dot);
                }
            }
        }
        wanted
    }

    /// Whether nothing is said of a container itself.
    pub(crate) fn is_silent(&self, number: u32) -> bool {
        let found = self.bodies.binary_search_by_key(&number, |&(of, _)| of);
        found.is_err()
    }

    /// Whether all that a container is in are maps.
    pub(crate) fn is_in_maps(&self, mut number: u32) -> bool {
        while let Some(at) = number.checked_sub(1) {
            let TableEntry { parent, segment } = &self.table[at as usize];
            if matches!(segment.key, Key::Element(_)) {
                return false;
            }
            number = *parent;
        }
        true
    }

    /// What the container of this number is.
    pub(crate) fn kind(&self, number: u32) -> Kind {
        let place = (number as usize).checked_sub(1).map(|at| &self.table[at]);
        place.map_or(Kind::Map, |place| place.segment.kind)
    }

    /// The dots of all elements of sequences, alive and deleted.
    pub(super) fn element_dots(&self) -> DotSet {
        let mut dots = DotSet::new();
        for items in self.bodies() {
            items.for_each_element_run(|run| dots.insert_run(run));
        }
        dots
    }

    /// Drops what is empty, and the containers that are named for nothing then.
    pub(crate) fn tidy(&mut self) {
        self.bodies.retain(|(_, items)| !items.is_empty());
        let mut used = vec![false; self.table.len() + 1];
        for &(number, _) in &self.bodies {
            used[number as usize] = true;
        }
        for (at, place) in self.table.iter().enumerate().rev() {
            used[place.parent as usize] |= used[at + 1];
        }
        used[0] = true;
        let mut numbers = vec![0; used.len()];
        let kept = (0..used.len()).filter(|&number| used[number]);
        for (new, old) in (0..).zip(kept) {
            numbers[old] = new;
        }
        let mut at = 0;
        self.table.retain_mut(|place| {
            at += 1;
            place.parent = numbers[place.parent as usize];
            used[at]
        });
        for (number, _) in &mut self.bodies {
            *number = numbers[*number as usize];
        }
    }
}
