//! What the containers of a large document were written as, some at a time: of those that did not change since, nothing is
//! looked at again.

use std::ops::Range;
use std::sync::Arc;

use super::{ContainerId, Tree};
use crate::codec::{self, Batch, BatchWriter, Listing, Part};
use crate::document::path::Step;
use crate::{limits, ordered, Delta, Interval, ReplicaId};

/// With fewer containers all are written anew; not many where everything is tested, so that small documents have batches.
const MANY: usize = if cfg!(debug_assertions) { 9 } else { 512 };
/// The most containers of a batch.
const BATCH: usize = if cfg!(debug_assertions) { 4 } else { 128 };

/// Of a container: that it may have changed since.
const CHANGED: u8 = 1;
/// That there is something in it.
const SAID: u8 = 2;
/// That it is in no batch, as it may have pages, or [has to be alone](codec::is_alone).
const ALONE: u8 = 4;

/// The containers of a table, each with the number of what it is in.
type Table<'a> = Vec<(u32, &'a Step)>;

/// The batches of a document, as of the last time that it was written.
#[derive(Clone, Default, Debug)]
pub(super) struct Batches {
    /// What is known of each container.
    states: Vec<u8>,
    /// Whoever is known by number in them.
    replicas: Vec<ReplicaId>,
    /// The containers in which something is, in the order of their paths, with their numbers in the table.
    order: Vec<(u32, ContainerId)>,
    /// How many of these each batch has; there is none of what is alone.
    parts: Vec<(usize, Option<Arc<Batch>>)>,
    /// The table, and the numbers in it of which there are only pages.
    listing: Option<(Listing, Vec<u32>)>,
}

impl Tree {
    /// Appends what [`Self::encode_anew`] does. Does nothing and says so where containers are few.
    pub(super) fn encode_in_batches(&self, head: &Delta, any: bool, out: &mut Vec<u8>) -> bool {
        if self.containers.len() < MANY {
            return false;
        }
        // Whoever else writes the document meanwhile begins anew.
        let mut batches = self.kept.take_batches();
        let is_done = batches.encode(self, head, any, out).is_some();
        if is_done {
            self.kept.keep_batches(batches);
        }
        is_done
    }

    fn state_of(&self, id: ContainerId, all: Interval<'_>) -> u8 {
        let said = self.get(id).body.said(all);
        if !said.has(1) {
            0
        } else if self.has_pages(id) || codec::is_alone(&said) {
            SAID | ALONE
        } else {
            SAID
        }
    }
}

impl Batches {
    /// Notes that a container may be changed now.
    pub(super) fn forget(&mut self, id: ContainerId) {
        if let Some(state) = self.states.get_mut(id as usize) {
            *state |= CHANGED;
        }
    }

    /// Notes that a container is gone, and that its number may be given again.
    pub(super) fn let_go(&mut self, id: ContainerId) {
        self.forget(id);
        self.listing = None;
    }

    /// `None` if the document has to be written otherwise; then nothing here may be used again.
    fn encode(&mut self, tree: &Tree, head: &Delta, any: bool, out: &mut Vec<u8>) -> Option<()> {
        let all = head.interval();
        let writer = BatchWriter::of(head);
        if self.replicas != writer.replicas() {
            // Their numbers are in all that was written; which containers have something to say stays as it is.
            self.replicas = writer.replicas().to_vec();
            self.parts.clear();
            self.listing = None;
        }
        let mut table = None;
        if self.look(tree, all) {
            self.renew(self.order.clone(), tree, &writer, all)?;
        } else {
            let (places, order) = self.tabulate(tree);
            table = Some(places);
            self.renew(order, tree, &writer, all)?;
        }
        let (mut parts, mut pages, mut silent) = (Vec::new(), Vec::new(), Vec::new());
        let mut at = 0;
        for (len, batch) in &self.parts {
            let (number, id) = self.order[at];
            at += len;
            if let Some(batch) = batch {
                parts.push(Part::Batch(batch.clone()));
                continue;
            }
            let apart = tree.pages_beside(id, any, all);
            match tree.said_beside(id, !apart.is_empty(), all) {
                Some(said) => parts.push(writer.alone(said)?),
                None => silent.push(number),
            }
            pages.extend(apart.into_iter().map(|page| (number, page)));
        }
        if pages.is_empty() && self.may_be_step(tree, all) {
            return None;
        }
        let known = self.listing.take();
        let known = known.filter(|(_, other)| table.is_none() && *other == silent);
        let listing = if let Some((listing, _)) = known {
            listing
        } else {
            let table = table.unwrap_or_else(|| self.tabulate(tree).0);
            let numbers = self.order.iter().map(|&(number, _)| number);
            let with_items = numbers.filter(|number| silent.binary_search(number).is_err());
            writer.list(&table, &with_items.collect::<Vec<_>>())?
        };
        if !pages.is_empty() {
            codec::write_pages(out, &pages, head);
        }
        writer.encode_into(&listing, &parts, out);
        self.listing = Some((listing, silent));
        Some(())
    }

    /// Finds out of what may have changed whether something is said of it. Gives whether there is as much as there was, in the
    /// same order.
    fn look(&mut self, tree: &Tree, all: Interval<'_>) -> bool {
        let mut is_same = self.listing.is_some();
        self.states.resize(tree.containers.len(), CHANGED);
        let states = (0..).zip(&mut self.states);
        for (id, state) in states.filter(|(_, state)| **state & CHANGED > 0) {
            let now = tree.state_of(id, all) | CHANGED;
            is_same &= (now ^ *state) & SAID == 0;
            *state = now;
        }
        is_same
    }

    /// The table of containers, and the order of those in which something is.
    fn tabulate<'a>(&self, tree: &'a Tree) -> (Table<'a>, Vec<(u32, ContainerId)>) {
        let states = (0..).zip(&self.states);
        let ids = states.filter(|(_, &state)| state & SAID > 0);
        let ids: Vec<ContainerId> = ids.map(|(id, _)| id).collect();
        let (table, numbers) = tree.tabulate_as(&ids, |parent, step| (parent, step));
        let order = numbers.into_iter().map(|(number, at)| (number, ids[at]));
        (table, order.collect())
    }

    /// Whether the delta may say so little that there is a shorter form.
    fn may_be_step(&self, tree: &Tree, all: Interval<'_>) -> bool {
        let mut said = self
            .order
            .iter()
            .map(|&(_, id)| tree.get(id).body.said(all));
        self.order.len() <= limits::DEPTH_MAX && !said.any(|said| said.has(2))
    }

    /// Goes over to this order, and writes what no batch has as it is.
    fn renew(
        &mut self,
        order: Vec<(u32, ContainerId)>,
        tree: &Tree,
        writer: &BatchWriter<'_>,
        all: Interval<'_>,
    ) -> Option<()> {
        let before = std::mem::replace(&mut self.order, order);
        let mut known = Vec::new();
        let mut at = 0;
        for (len, batch) in std::mem::take(&mut self.parts) {
            let own = &before[at..at + len];
            at += len;
            // Few go with their neighbours.
            let is_same =
                |&(_, id): &(u32, ContainerId)| self.states.get(id as usize) == Some(&SAID);
            if len >= BATCH / 4 && own.iter().all(is_same) {
                known.extend(batch.map(|batch| (own[0].1, own, batch)));
            }
        }
        ordered::sort_by_key(&mut known, |&(first, ..)| first);
        let (mut open, mut at) = (0, 0);
        while let Some(&(_, id)) = self.order.get(at) {
            if self.states[id as usize] & ALONE > 0 {
                self.write(open..at, tree, writer, all)?;
                self.parts.push((1, None));
                at += 1;
                open = at;
                continue;
            }
            let place = known.binary_search_by_key(&id, |&(first, ..)| first);
            let found = place.ok().map(|place| &known[place]);
            let found = found.filter(|(_, own, _)| {
                let now = self.order[at..].iter().map(|&(_, id)| id);
                let is_few = at > open && at - open < BATCH / 4;
                !is_few && now.take(own.len()).eq(own.iter().map(|&(_, id)| id))
            });
            if let Some((_, own, batch)) = found {
                self.write(open..at, tree, writer, all)?;
                self.parts.push((own.len(), Some(batch.clone())));
                at += own.len();
                open = at;
            } else {
                at += 1;
            }
        }
        self.write(open..at, tree, writer, all)?;
        self.states.iter_mut().for_each(|state| *state &= !CHANGED);
        Some(())
    }

    /// Adds batches of these containers, all of about one size.
    fn write(
        &mut self,
        range: Range<usize>,
        tree: &Tree,
        writer: &BatchWriter<'_>,
        all: Interval<'_>,
    ) -> Option<()> {
        let count = range.len().div_ceil(BATCH);
        for number in 0..count {
            let at = |number: usize| range.start + range.len() * number / count;
            let own = &self.order[at(number)..at(number + 1)];
            let said = own.iter().map(|&(_, id)| tree.get(id).body.said(all));
            let batch = writer.batch(&said.collect::<Vec<_>>())?;
            self.parts.push((own.len(), Some(Arc::new(batch))));
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Doc, VersionVector};

    const BLOCKS: usize = 30 * BATCH;

    fn page() -> Doc {
        let mut doc = Doc::new(ReplicaId::new(1));
        for number in 0..BLOCKS {
            insert(&mut doc, number);
        }
        doc
    }

    fn insert(doc: &mut Doc, at: usize) {
        let mut edit = doc.edit(1);
        let mut page = edit.list("page");
        let mut block = page.insert_map(at).expect("inside");
        let text = block.text("text").insert(0, "a block");
        text.expect("the start");
    }

    fn type_in(doc: &mut Doc, block: usize) {
        let mut edit = doc.edit(1);
        let mut page = edit.list("page");
        let mut block = page.map(block).expect("inside");
        let text = block.text("text").insert(0, "more of ");
        text.expect("the start");
    }

    /// How many batches there are once the document was saved, and how many of them were not there before.
    fn renewed(doc: &Doc) -> (usize, usize) {
        let kept = &doc.inner.store().kept;
        let batches = |batches: &Batches| -> Vec<Arc<Batch>> {
            let batches = batches.parts.iter();
            batches.filter_map(|(_, batch)| batch.clone()).collect()
        };
        let look = || {
            let now = kept.take_batches();
            let found = batches(&now);
            kept.keep_batches(now);
            found
        };
        let before = look();
        drop(doc.save());
        let now = look();
        let is_new = |batch: &&Arc<Batch>| !before.iter().any(|other| Arc::ptr_eq(batch, other));
        (now.len(), now.iter().filter(is_new).count())
    }

    #[test]
    fn only_batches_with_a_change_are_written_anew() {
        let mut doc = page();
        let (count, new) = renewed(&doc);
        assert_eq!(count, new);
        assert_eq!(renewed(&doc), (count, 0));
        type_in(&mut doc, 7);
        type_in(&mut doc, 7);
        assert_eq!(renewed(&doc), (count, 1));
        type_in(&mut doc, 7);
        assert_eq!(renewed(&doc), (count, 1), "the same again");
        drop(doc.encode_since(&VersionVector::new()));
        assert_eq!(renewed(&doc), (count, 0), "what is sent is what is saved");
        for turn in 0..4 * BATCH {
            insert(&mut doc, turn * 7 % BLOCKS);
            let (_, new) = renewed(&doc);
            assert!(new <= 4, "{new} at {turn}");
        }
        let (count, _) = renewed(&doc);
        assert!(count <= BLOCKS, "{count} batches");
    }
}
