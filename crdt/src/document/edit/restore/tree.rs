//! Bringing back the nodes of a tree, where they were.

use crate::ordered::{BTreeMap, BTreeSet};

use super::{longest_increasing, PastContainer, LOOK_AHEAD};
use crate::container::tree::{Hierarchy, TreeBody};
use crate::container::Body;
use crate::document::edit::{NodeEdit, TreeEdit};
use crate::document::path::PathSegment;
use crate::{Dot, DotSet, EditError, Kind};

/// Taking away a place that counted can make one count that did not: then it takes another turn.
const TURNS_MAX: usize = 8;

/// The nodes that were there, and which they are now.
type NodeAliases = BTreeMap<Dot, Dot>;

impl NodeEdit<'_> {
    pub(super) fn restore_tree(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let nothing = TreeBody::default();
        let was = tree(then).unwrap_or(&nothing);
        let mut names = self.names_now(then, was);
        self.find_equal_nodes(then, was, &mut names);
        let (now, mut left) = (tree(self.now()).expect("this is a tree"), DotSet::new());
        for node in all_nodes(was.shape()) {
            if !names.contains_key(&node) {
                left.extend(&now.places_of(node));
            }
        }
        self.drop_places(&left)?;
        for _ in 0..TURNS_MAX {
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
        tree(self.now()).expect("this is a tree").shape()
    }

    /// What was brought back before, under other names, is there as well: nodes with the same data, in the same order
    /// under the same ones.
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

    /// The nodes that are there still. One that is only there for what survived in its data stays if
    /// it was so then, with the same data: it would go from sight when that is changed.
    fn names_now(&self, then: PastContainer<'_>, was: &TreeBody) -> NodeAliases {
        let now = tree(self.now()).expect("this is a tree");
        let same = |node: Dot| {
            let data = data_of(node);
            let now = self.now().child(&data).to_value();
            !was.is_alive(node) && now == then.child(&data).to_value()
        };
        let nodes = all_nodes(was.shape()).into_iter();
        let there = nodes.filter(|&node| now.is_alive(node) || now.shape().has(node) && same(node));
        there.map(|node| (node, node)).collect()
    }

    /// From the top down, so that no node is ever put under itself.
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
                        // One that is only in sight for what is in it may be among them.
                        if self.shape().has(node) {
                            index = self.index_before(next, under, Some(node));
                        }
                        let len = self.len_without(under, Some(node));
                        let made = TreeEdit(self.again()).create_as(Some(node), under, index)?;
                        names.insert(node, made);
                        index += 1;
                        // What was at the top as this was gone is under it now.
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

    /// The nodes that others are moved around.
    fn staying(
        &self,
        was: &Hierarchy,
        wanted: &[Dot],
        under: Option<Dot>,
        names: &NodeAliases,
    ) -> BTreeSet<Dot> {
        let now = tree(self.now()).expect("this is a tree");
        let here = now.shape().children(under).iter().enumerate();
        let here: BTreeMap<Dot, usize> = here.map(|(at, &node)| (node, at)).collect();
        let mut there: Vec<(Dot, usize)> = Vec::new();
        // Nodes that are deleted and kept stand at the end, and nothing can be put after them.
        let mut at_end = true;
        for node in wanted.iter().rev() {
            let found = names
                .get(node)
                .and_then(|node| Some((*node, *here.get(node)?)));
            let kept = found.is_some_and(|(node, _)| !now.has_cell(node));
            at_end &= kept;
            // It would go under what comes back.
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

    /// The index of the child `next`, or of the end, as if `node` were not there.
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

/// Every node, those above before those below.
fn all_nodes(shape: &Hierarchy) -> Vec<Dot> {
    let tops = shape.children(None).iter();
    tops.flat_map(|&top| shape.subtree(top)).collect()
}
