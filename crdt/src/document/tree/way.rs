//! The way from a container up to the top: whether it can be written to, and what has yet to say that it is there.

use super::{check_key, Container, ContainerId, ContainerTree};
use crate::container::list::Element;
use crate::container::Body;
use crate::document::path::{Key, Kind, Step};
use crate::limits::Limit;
use crate::{limits, EditError};

/// A container and some of what it is in. All above them is known to be in order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    from: ContainerId,
    /// How many containers are on it.
    len: usize,
    /// How many there are up to the top.
    depth: usize,
}

impl ContainerTree {
    /// Whether a container can be written to, and is marked as there all the way up.
    pub(crate) fn is_ready(&self, id: ContainerId) -> bool {
        self.ready == Some(id)
    }

    /// Notes that a container was just written to, and marked.
    pub(crate) fn set_ready(&mut self, id: ContainerId) {
        self.ready = Some(id);
    }

    /// The way up from a container, as far as it is not that of the one that is [ready](Self::is_ready): who fills a block of
    /// a page goes from one container to the next. It holds until something else is written than that container. O(depth).
    pub(crate) fn way_from(&self, from: ContainerId) -> Way {
        let mut way = self.whole_way(from);
        let Some(ready) = self.ready else { return way };
        let mut ends = [(way.depth, from), (self.depth(ready), ready)];
        while ends[0] != ends[1] {
            let (depth, id) = &mut ends[usize::from(ends[0].0 < ends[1].0)];
            (*depth, *id) = (*depth - 1, self.get(*id).parent);
        }
        way.len -= ends[0].0;
        way
    }

    /// All the way up.
    pub(crate) fn whole_way(&self, from: ContainerId) -> Way {
        let depth = self.depth(from);
        let len = depth;
        Way { from, len, depth }
    }

    /// The steps of a way, from below, each with the container in which it is taken.
    fn steps(&self, Way { from, len, .. }: Way) -> impl Iterator<Item = (ContainerId, &Step)> {
        let containers = self.ancestors(from).take(len);
        containers.filter_map(|Container { parent, step, .. }| Some((*parent, step.as_ref()?)))
    }

    /// Makes sure that the container at the start of a way can be written to.
    pub(crate) fn check_writable(&self, way: Way) -> Result<(), EditError> {
        if way.depth > limits::DEPTH_MAX {
            return Err(Limit::ContainerDepth.edit_error());
        }
        for (parent, Step { key, kind }) in self.steps(way) {
            match (key, &self.get(parent).body) {
                (Key::Name(name), Body::Map(_)) => check_key(name)?,
                (Key::Name(_), _) => return Err(EditError::BadPath),
                (Key::Element(dot), Body::List(list)) => match list.by_dot(*dot) {
                    Some(Element::Child(child)) if child == *kind => {}
                    _ => return Err(EditError::Deleted),
                },
                (Key::Element(_), Body::Tree(_)) if *kind != Kind::Map => {
                    return Err(EditError::BadPath);
                }
                (Key::Element(node), Body::Tree(tree)) if tree.shape().has(*node) => {}
                (Key::Element(_), _) => return Err(EditError::Deleted),
            }
        }
        Ok(())
    }

    /// The steps of a way of which the map in which they are taken does not say yet that a container is there.
    pub(crate) fn unmarked(&self, way: Way) -> Vec<(ContainerId, Step)> {
        let mut unmarked = Vec::new();
        for (parent, step) in self.steps(way) {
            if let (Key::Name(name), Some(map)) = (&step.key, self.map_body(parent)) {
                if map.mark(name, step.kind).is_none() {
                    unmarked.push((parent, step.clone()));
                }
            }
        }
        unmarked
    }

    /// Whether one of those is at a key that has a plain value.
    pub(crate) fn hides_value(&self, way: Way) -> bool {
        self.steps(way).any(|(parent, Step { key, kind })| {
            let (Key::Name(name), Some(map)) = (key, self.map_body(parent)) else {
                return false;
            };
            map.values.register(&**name).is_some() && map.mark(name, *kind).is_none()
        })
    }

    /// Whether a reader finds the container: it and all that it is in are marked as there, or hold
    /// something.
    pub(crate) fn is_there(&self, id: ContainerId) -> bool {
        self.ancestors(id).all(|container| {
            let Some(Step {
                key: Key::Name(name),
                kind,
            }) = &container.step
            else {
                return true;
            };
            let map = self.map_body(container.parent);
            map.is_none_or(|map| container.live > 0 || map.mark(name, *kind).is_some())
        })
    }

    /// Whether all elements and nodes that the container is in are known here, deleted ones too: if something is written in it, it is
    /// shown where it was.
    pub(crate) fn is_known(&self, id: ContainerId) -> bool {
        self.ancestors(id).all(|container| {
            let key = container.step.as_ref().map(|step| &step.key);
            match (key, &self.get(container.parent).body) {
                (Some(Key::Element(dot)), Body::List(list)) => list.cells.knows(*dot),
                (Some(Key::Element(dot)), Body::Tree(tree)) => tree.cells.knows(*dot),
                _ => true,
            }
        })
    }
}
