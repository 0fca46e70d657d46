//! The order of lists, texts and trees: a full traversal of the Fugue tree, including tombstones.

use super::{History, OpId, OpSet, Place, What};

impl History {
    /// The elements of a sequence that are in `known`, in document order and including tombstones. If `known` contains
    /// an element, it also contains the element's Fugue parent.
    pub(super) fn walk(&self, known: &OpSet, place: Place) -> Vec<OpId> {
        let mut order = Vec::new();
        // A stack of pending work: `true` enters a subtree, `false` visits its element.
        let mut open: Vec<(OpId, bool)> = Vec::new();
        let enter = |kids: &[OpId], open: &mut Vec<(OpId, bool)>| {
            let kids = kids.iter().rev().filter(|&&kid| known.contains(kid));
            open.extend(kids.map(|&kid| (kid, true)));
        };
        enter(&self.roots[place], &mut open);
        while let Some((op, whole)) = open.pop() {
            if whole {
                enter(&self.kids[op][1], &mut open);
                open.push((op, false));
                enter(&self.kids[op][0], &mut open);
            } else {
                order.push(op);
            }
        }
        order
    }

    /// The Fugue parent of a new element between `left` and `right`, and whether the element is a right child. Only the
    /// two neighbours and their ancestors are considered. `order` is the whole sequence.
    pub(super) fn anchor(
        &self,
        order: &[OpId],
        left: Option<OpId>,
        right: Option<OpId>,
    ) -> (Option<OpId>, bool) {
        let mut needed = OpSet::default();
        for end in [left, right] {
            let mut next = end;
            while let Some(op) = next.filter(|&op| !needed.contains(op)) {
                needed.insert(op);
                next = self.parent_of(op);
            }
        }
        let mut after = order.iter().copied().filter(|&op| needed.contains(op));
        let next = match left {
            None => after.next(),
            Some(left) if self.kids[left][1].iter().any(|&kid| needed.contains(kid)) => {
                after.by_ref().find(|&op| op == left);
                after.next()
            }
            Some(_) => None,
        };
        next.map_or((left, true), |next| (Some(next), false))
    }

    fn parent_of(&self, op: OpId) -> Option<OpId> {
        match self.ops[op].what {
            What::Element { parent, .. } => parent,
            _ => None,
        }
    }
}
