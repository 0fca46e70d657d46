//! The nodes under one, in order, in one piece that grows at both ends.

use crate::Dot;

/// Inserting and removing moves what is before the place or what is after it, whichever is less: many put what is new first. In a
/// browser, where what is loaded counts more than what is computed, always the latter.
#[derive(Clone, Default, Debug)]
pub(super) struct ChildList {
    /// Behind some room.
    nodes: Vec<Dot>,
    room: usize,
}

impl ChildList {
    pub(super) fn as_slice(&self) -> &[Dot] {
        &self.nodes[self.room..]
    }

    pub(super) fn push(&mut self, node: Dot) {
        self.nodes.push(node);
    }

    pub(super) fn insert(&mut self, index: usize, node: Dot) {
        let len = self.as_slice().len();
        if index >= len.div_ceil(2) {
            return self.nodes.insert(self.room + index, node);
        }
        if self.room == 0 {
            // As much as there is, so that this is seldom.
            self.nodes.extend_from_within(..);
            self.room = len;
        }
        self.room -= 1;
        let first = self.room;
        self.nodes.copy_within(first + 1..=first + index, first);
        self.nodes[first + index] = node;
    }

    pub(super) fn remove(&mut self, index: usize) {
        let first = self.room;
        if index >= self.as_slice().len() / 2 {
            self.nodes.remove(first + index);
            return;
        }
        self.nodes.copy_within(first..first + index, first + 1);
        self.room += 1;
        // What many were under may never have as many again.
        if self.room > 2 * self.as_slice().len() + ROOM {
            self.nodes.drain(..self.room);
            self.nodes.shrink_to_fit();
            self.room = 0;
        }
    }
}

/// Room that is never given back.
const ROOM: usize = if cfg!(debug_assertions) { 4 } else { 64 };

impl Extend<Dot> for ChildList {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, nodes: I) {
        self.nodes.extend(nodes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test;
    use crate::ReplicaId;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::testing::cases(256))]

        #[test]
        fn are_a_vector(steps in prop::collection::vec((any::<prop::sample::Index>(), 0..3u8), 0..200)) {
            let (mut siblings, mut model) = (ChildList::default(), Vec::new());
            for (seq, (at, what)) in (1..).zip(steps) {
                let node = Dot::new(ReplicaId::new(1), seq);
                // Mostly at one of the ends.
                let at = at.index(3 * model.len() + 1).saturating_sub(model.len()).min(model.len());
                if what > 0 {
                    siblings.insert(at, node);
                    model.insert(at, node);
                } else if at < model.len() {
                    siblings.remove(at);
                    model.remove(at);
                }
                prop_assert_eq!(siblings.as_slice(), &model);
                prop_assert!(siblings.nodes.len() <= 4 * model.len() + 2 * ROOM);
            }
        }
    }
}
