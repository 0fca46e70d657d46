//! In which leaf each element is.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::OnceLock;

use super::content::Content;
use super::index::Index;
use super::Chunks;
use crate::id::{Agent, Id};
use crate::ordered;

/// The elements from a seq on, up to the next of these, are in this leaf, those of them that there are.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
struct Home {
    seq: u64,
    leaf: u32,
}

/// The leaves of one replica's elements.
#[derive(Clone, Default, Debug)]
struct Street {
    homes: Chunks<Home>,
    /// One past the greatest seq.
    end: u64,
}

/// So often an element is looked for in one leaf after the other before [`Homes`] are made, which takes about twice as long as all
/// of that. Fewer in debug builds, so that small tests have both.
const SEARCHES: u8 = if cfg!(debug_assertions) { 2 } else { 16 };

/// [`Homes`] once they are worth making: a text that is opened to merge a keystroke or two needs none.
#[derive(Default, Debug)]
pub(super) struct Finder {
    pub(super) homes: OnceLock<Homes>,
    /// How often it was done without.
    searches: AtomicU8,
}

impl Finder {
    /// The leaf in which the element is, if it is anywhere; O(log n), but for the first few times, which are O(n).
    pub(super) fn leaf_of<C: Content>(&self, index: &Index<C>, id: Id) -> Option<u32> {
        let searches = self.searches.load(Ordering::Relaxed);
        if searches == SEARCHES {
            return self.homes.get_or_init(|| Homes::of(index)).leaf_of(id);
        }
        self.searches.store(searches + 1, Ordering::Relaxed);
        let has_it = |&leaf: &u32| index.leaf(leaf).iter().any(|span| span.find(id).is_some());
        (0..index.leaf_count() as u32).find(has_it)
    }
}

impl Clone for Finder {
    fn clone(&self) -> Self {
        Self {
            homes: self.homes.clone(),
            searches: self.searches.load(Ordering::Relaxed).into(),
        }
    }
}

/// The leaf of each element, by replica and seq. Runs of elements in one leaf are one entry.
#[derive(Clone, Default, Debug)]
pub(super) struct Homes {
    streets: Vec<Street>,
}

impl Homes {
    /// Of all spans; O(n), and 32 bytes on the way for each that does not go on from the one before it.
    pub(super) fn of<C: Content>(index: &Index<C>) -> Self {
        let mut homes = Self::default();
        let mut firsts = Vec::new();
        for leaf in 0..index.leaf_count() as u32 {
            let mut end = None;
            for span in index.leaf(leaf) {
                let Id { agent, seq } = span.start();
                if end.replace(span.end()) != Some(span.start()) {
                    firsts.push((seq, leaf, agent));
                }
                let street = homes.street(agent);
                street.end = street.end.max(span.end().seq);
            }
        }
        firsts.shrink_to_fit();
        ordered::sort_bits(&mut firsts, |&(seq, ..)| seq);
        for (seq, leaf, agent) in firsts {
            let street = homes.street(agent);
            if !street.ends_in(leaf) {
                street.homes.push(Home { seq, leaf });
            }
        }
        homes
    }

    /// The leaf in which the element is, if it is anywhere; O(log n).
    pub(super) fn leaf_of(&self, id: Id) -> Option<u32> {
        let street = self.streets.get(usize::from(id.agent))?;
        let (_, home) = street.homes.last_before(|home| home.seq <= id.seq)?;
        (id.seq < street.end).then_some(home.leaf)
    }

    /// Says that these elements are in this leaf; O(log n), and what is replaced.
    #[inline]
    pub(super) fn assign(&mut self, start: Id, len: u64, leaf: u32) {
        let street = self.streets.get_mut(usize::from(start.agent));
        match street.filter(|street| street.ends_in(leaf) && start.seq >= street.end) {
            Some(street) => street.end = start.seq + len,
            None => self.assign_any(start, len, leaf),
        }
    }

    fn assign_any(&mut self, start: Id, len: u64, leaf: u32) {
        self.street(start.agent)
            .assign(start.seq, start.seq + len, leaf);
    }

    #[inline]
    fn street(&mut self, agent: Agent) -> &mut Street {
        let agent = usize::from(agent);
        if self.streets.len() <= agent {
            // Most sequences have one.
            if self.streets.is_empty() {
                self.streets.reserve_exact(agent + 1);
            }
            self.streets.resize(agent + 1, Street::default());
        }
        &mut self.streets[agent]
    }
}

impl Street {
    /// Whether the last home is in this leaf.
    #[inline]
    fn ends_in(&self, leaf: u32) -> bool {
        self.homes.last().is_some_and(|last| last.leaf == leaf)
    }

    fn assign(&mut self, start: u64, end: u64, leaf: u32) {
        if start >= self.end {
            self.end = end;
            if !self.ends_in(leaf) {
                self.homes.push(Home { seq: start, leaf });
            }
            return;
        }
        let homes = &mut self.homes;
        let mut at = homes.seek(|home| home.seq < start);
        let before = at.before().and_then(|at| homes.get(at));
        let before = before.map(|home| home.leaf);
        // Where what comes after these is, and stays.
        let mut rest = before;
        while let Some(home) = homes.get(at).filter(|home| home.seq < end) {
            rest = Some(home.leaf);
            homes.remove(at);
            at = homes.seek(|home| home.seq < start);
        }
        let goes_on = end < self.end && homes.get(at).is_none_or(|home| home.seq > end);
        self.end = self.end.max(end);
        if before != Some(leaf) {
            at = homes.insert(at, Home { seq: start, leaf }).after();
        }
        if let Some(rest) = rest.filter(|&rest| goes_on && rest != leaf) {
            let leaf = rest;
            homes.insert(at, Home { seq: end, leaf });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test;
    use crate::{ReplicaId, Replicated, Text, Unit};

    #[test]
    fn the_first_few_are_found_without_homes_and_in_the_same_leaves() {
        let mut copy = Replicated::<Text>::new(ReplicaId::new(1));
        for number in 0..200 {
            let at = number * 7 % (number + 1);
            let (typed, _) = copy.edit(0, |text, change| {
                text.insert(Unit::Chars, at / 2, "x", change)
            });
            typed.unwrap();
        }
        let index = &copy.store().index;
        assert!(index.leaf_count() > 1);
        let homes = Homes::of(index);
        for seq in 1..=201 {
            let (id, finder) = (Id { agent: 0, seq }, Finder::default());
            for turn in 0..SEARCHES + 2 {
                assert_eq!(finder.leaf_of(index, id), homes.leaf_of(id));
                assert_eq!(finder.homes.get().is_some(), turn >= SEARCHES);
            }
        }
    }
}
