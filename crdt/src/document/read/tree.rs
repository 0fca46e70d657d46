//! Reading a tree.

use super::{MapRef, NodeRef};
use crate::container::tree::TreeBody;
use crate::container::Body;
use crate::document::path::Kind;
use crate::{Dot, Value, ValueMap};

/// A tree, for reading.
#[derive(Clone, Copy, Debug)]
pub struct TreeRef<'a>(pub(super) NodeRef<'a>);

impl<'a> TreeRef<'a> {
    fn tree(&self) -> Option<&'a TreeBody> {
        match self.0.body()? {
            Body::Tree(tree) => Some(tree),
            _ => None,
        }
    }

    /// The nodes under one, or at the top, in order; O(1), after a merge O(n log n) once.
    pub fn children(&self, under: Option<Dot>) -> &'a [Dot] {
        self.tree().map_or(&[], |tree| tree.shape().children(under))
    }

    /// What a node is under; `None` at the top, and for a node that is not there.
    pub fn parent(&self, node: Dot) -> Option<Dot> {
        self.tree()?.shape().parent(node)
    }

    /// Whether the node is in the tree.
    pub fn has(&self, node: Dot) -> bool {
        self.tree().is_some_and(|tree| tree.shape().has(node))
    }

    /// Whether each node is where it was put last. It is not if somebody else deleted what it was put under, or if concurrent
    /// moves would have closed a cycle. Then a change may also move nodes that [`ChangeKind::Tree`](crate::ChangeKind) does not name.
    pub fn has_no_overridden_moves(&self) -> bool {
        self.tree()
            .is_none_or(|tree| tree.shape().has_no_overridden_moves())
    }

    /// A number that is another one after each change that may have moved nodes which it does not name. It means nothing to
    /// another copy.
    pub fn rebuild_count(&self) -> u32 {
        self.tree().map_or(0, |tree| tree.rebuild_count)
    }

    /// The data of a node.
    pub fn data(&self, node: Dot) -> MapRef<'a> {
        MapRef(self.0.child(node.into(), Kind::Map))
    }

    /// A node and all under it, parents first; of the top, all nodes.
    pub fn nodes(&self) -> Vec<Dot> {
        let tops = self.children(None).iter();
        let shape = self.tree().map(TreeBody::shape);
        tops.flat_map(|&node| shape.map(|shape| shape.subtree(node)).unwrap_or_default())
            .collect()
    }

    /// The nodes as a plain value: a list of maps with `data` and, in the same form, `children`.
    /// Trees may be deeper than values: what is deeper than
    /// [`DEPTH_MAX`](crate::limits::DEPTH_MAX) comes as nodes of that depth.
    pub fn to_value(&self) -> Value {
        let mut order: Vec<(Dot, usize)> = Vec::new();
        let mut open: Vec<(Dot, usize)> = Vec::new();
        open.extend(self.children(None).iter().rev().map(|&node| (node, 0)));
        while let Some((node, depth)) = open.pop() {
            order.push((node, depth));
            let below = (depth + 1).min(crate::limits::DEPTH_MAX / 2);
            open.extend(
                self.children(Some(node))
                    .iter()
                    .rev()
                    .map(|&child| (child, below)),
            );
        }
        // From the last to the first: whoever comes later and is deeper is a child of the next that
        // is less deep.
        let mut waiting: Vec<(usize, Value)> = Vec::new();
        for (node, depth) in order.into_iter().rev() {
            let mut children = Vec::new();
            while waiting.last().is_some_and(|(below, _)| *below > depth) {
                children.extend(waiting.pop().map(|(_, child)| child));
            }
            let mut value = ValueMap::new();
            value.insert("data".to_owned(), self.data(node).to_value());
            if !children.is_empty() {
                value.insert("children".to_owned(), Value::List(children));
            }
            waiting.push((depth, Value::Map(value)));
        }
        Value::List(waiting.into_iter().rev().map(|(_, value)| value).collect())
    }
}
