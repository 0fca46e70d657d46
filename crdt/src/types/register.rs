//! A multi-value register.

use crate::causal::{Change, DotStore, Sibling};
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, DotSet, Interval, MergeError, ReplicaId, Timestamp};

/// A multi-value register. A write removes the values it has seen. Concurrent values are all kept,
/// and the greatest (timestamp, replica) wins on read.
///
/// Dropping losers during a merge would make the state depend on merge order. See Shapiro,
/// Preguiça, Baquero and Zawirski, "A comprehensive study of Convergent and Commutative Replicated
/// Data Types", 2011, section 3.2.2.
///
/// ```
/// use driftwood_crdt::primitives::{MvRegister, Replicated};
/// use driftwood_crdt::ReplicaId;
/// let mut here = Replicated::<MvRegister<&str>>::new(ReplicaId::new(1));
/// let mut there = Replicated::<MvRegister<&str>>::new(ReplicaId::new(2));
/// let (_, a) = here.edit(1, |title, change| title.set("Trip", change));
/// let (_, b) = there.edit(2, |title, change| title.set("Journey", change));
/// here.merge(&b)?;
/// there.merge(&a)?;
/// assert_eq!(here.store().get(), Some(&"Journey"));
/// assert_eq!(here.store(), there.store());
/// assert_eq!(here.store().siblings().len(), 2);
/// # Ok::<(), driftwood_crdt::MergeError>(())
/// ```
#[derive(Clone, Debug)]
pub struct MvRegister<V> {
    siblings: Siblings<V>,
}

/// Siblings in dot order. A single one is stored inline.
#[derive(Clone, Debug)]
enum Siblings<V> {
    One(Sibling<V>),
    /// Zero siblings, or more than one.
    Many(Vec<Sibling<V>>),
}

impl<V: PartialEq> PartialEq for MvRegister<V> {
    fn eq(&self, other: &Self) -> bool {
        self.siblings() == other.siblings()
    }
}

impl<V> Default for MvRegister<V> {
    fn default() -> Self {
        Self {
            siblings: Siblings::Many(Vec::new()),
        }
    }
}

impl<V> From<Sibling<V>> for MvRegister<V> {
    fn from(one: Sibling<V>) -> Self {
        let siblings = Siblings::One(one);
        Self { siblings }
    }
}

impl<V> MvRegister<V> {
    /// Replaces all values and returns the dot of the write.
    pub fn set(&mut self, value: V, change: &mut Change) -> Dot {
        let dot = change.dot();
        let stamp = change.stamp();
        change.removed(dot, self.runs());
        self.siblings = Siblings::One(Sibling { dot, stamp, value });
        dot
    }

    /// Returns the winning value.
    pub fn get(&self) -> Option<&V> {
        self.winner().map(|winner| &winner.value)
    }

    /// Returns the winning sibling.
    pub fn winner(&self) -> Option<&Sibling<V>> {
        self.siblings().iter().max_by_key(|sibling| sibling.rank())
    }

    /// Returns all concurrent values in dot order.
    pub fn siblings(&self) -> &[Sibling<V>] {
        match &self.siblings {
            Siblings::One(one) => std::slice::from_ref(one),
            Siblings::Many(many) => many,
        }
    }

    /// Returns `true` if it is empty.
    pub fn is_empty(&self) -> bool {
        self.siblings().is_empty()
    }

    /// Takes all siblings and leaves the register empty.
    fn take(&mut self) -> Vec<Sibling<V>> {
        match std::mem::take(self).siblings {
            Siblings::One(one) => {
                // Most conflicts involve two values.
                let mut both = Vec::with_capacity(2);
                both.push(one);
                both
            }
            Siblings::Many(many) => many,
        }
    }

    /// Iterates over the dots of the siblings, each as a run of length one.
    pub(crate) fn runs(&self) -> impl Iterator<Item = DotRun> + '_ {
        let dots = self.siblings().iter().map(|sibling| sibling.dot);
        dots.map(|start| DotRun { start, len: 1 })
    }

    /// Whether a sibling has this dot.
    pub(crate) fn has(&self, dot: Dot) -> bool {
        self.siblings().iter().any(|sibling| sibling.dot == dot)
    }

    /// Adds a sibling that another replica wrote.
    pub(crate) fn insert(&mut self, sibling: Sibling<V>) {
        if self.is_empty() {
            self.siblings = Siblings::One(sibling);
            return;
        }
        let mut siblings = self.take();
        // Siblings usually arrive in dot order.
        let is_last = siblings.last().is_none_or(|last| last.dot < sibling.dot);
        let place = if is_last {
            Err(siblings.len())
        } else {
            siblings.binary_search_by_key(&sibling.dot, |s| s.dot)
        };
        if let Err(place) = place {
            siblings.insert(place, sibling);
        }
        self.siblings = Siblings::Many(siblings);
    }

    /// Removes a sibling and returns whether it was present.
    pub(crate) fn remove_dot(&mut self, dot: Dot) -> bool {
        let before = self.siblings().len();
        self.retain(|s| s.dot != dot);
        before > self.siblings().len()
    }

    /// Removes the siblings that have one of these dots.
    pub(crate) fn remove_all(&mut self, dots: &DotSet) {
        self.retain(|s| !dots.contains(s.dot));
    }

    fn retain(&mut self, mut keeps: impl FnMut(&Sibling<V>) -> bool) {
        match &mut self.siblings {
            Siblings::One(one) if keeps(one) => {}
            Siblings::One(_) => *self = Self::default(),
            Siblings::Many(many) => {
                many.retain(keeps);
                if let [_] = many[..] {
                    let one = many.pop();
                    self.siblings = one.map(Siblings::One).expect("the collection is not empty");
                }
            }
        }
    }
}

impl<V: Clone + PartialEq + std::fmt::Debug> DotStore for MvRegister<V> {
    type Items = Vec<Sibling<V>>;
    type Effects = ();
    type Plan = ();

    fn collect(&self, interval: Interval<'_>) -> Self::Items {
        self.siblings()
            .iter()
            .filter(|s| interval.contains(s.dot))
            .cloned()
            .collect()
    }

    fn live_in(&self, interval: Interval<'_>) -> DotSet {
        self.siblings()
            .iter()
            .map(|s| s.dot)
            .filter(|&dot| interval.contains(dot))
            .collect()
    }

    fn dots_of(items: &Self::Items) -> DotSet {
        items.iter().map(|s| s.dot).collect()
    }

    fn max_stamp(items: &Self::Items, of: Option<ReplicaId>) -> Option<Timestamp> {
        let items = items
            .iter()
            .filter(|s| of.is_none_or(|of| s.dot.replica == of));
        items.map(|s| s.stamp).max()
    }

    fn check(&self, _: &Self::Items, _: &VersionVector) -> Result<(), MergeError> {
        Ok(())
    }

    fn join(&mut self, items: &Self::Items, (): (), seen: &VersionVector, (): &mut ()) {
        for sibling in items.iter().filter(|s| !seen.contains(s.dot)) {
            self.insert(sibling.clone());
        }
    }

    fn remove(&mut self, dots: &DotSet, (): &mut ()) {
        self.remove_all(dots);
    }
}
