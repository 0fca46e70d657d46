//! The way from a container up to the top: whether it can be written to, and what has yet to say that it is there.

use super::{check_key, Container, ContainerId, ContainerTree};
use crate::container::list::Element;
use crate::container::Body;
use crate::document::path::{Key, Kind, PathSegment};
use crate::limits::Limit;
use crate::{limits, EditError};

/// A container and some of what it is in. All above them is known to be in order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ancestors {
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
    pub(crate) fn unchecked_ancestors(&self, from: ContainerId) -> Ancestors {
        let mut chain = self.all_ancestors(from);
        let Some(ready) = self.ready else {
            return chain;
        };
        let mut ends = [(chain.depth, from), (self.depth(ready), ready)];
        while ends[0] != ends[1] {
            let (depth, id) = &mut ends[usize::from(ends[0].0 < ends[1].0)];
            (*depth, *id) = (*depth - 1, self.get(*id).parent);
        }
        chain.len -= ends[0].0;
        chain
    }

    /// All the way up.
    pub(crate) fn all_ancestors(&self, from: ContainerId) -> Ancestors {
        let depth = self.depth(from);
        let len = depth;
        Ancestors { from, len, depth }
    }

    /// The steps of a way, from below, each with the container in which it is taken.
    fn segments(
        &self,
        Ancestors { from, len, .. }: Ancestors,
    ) -> impl Iterator<Item = (ContainerId, &PathSegment)> {
        let containers = self.ancestors(from).take(len);
        containers.filter_map(
            |Container {
                 parent, segment, ..
             }| Some((*parent, segment.as_ref()?)),
        )
    }

    /// Makes sure that the container at the start of a way can be written to.
    pub(crate) fn check_writable(&self, chain: Ancestors) -> Result<(), EditError> {
        if chain.depth > limits::DEPTH_MAX {
            return Err(Limit::ContainerDepth.edit_error());
        }
        for (parent, PathSegment { key, kind }) in self.segments(chain) {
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
    pub(crate) fn unmarked(&self, chain: Ancestors) -> Vec<(ContainerId, PathSegment)> {
        let mut unmarked = Vec::new();
        for (parent, segment) in self.segments(chain) {
            if let (Key::Name(name), Some(map)) = (&segment.key, self.map_body(parent)) {
                if map.mark(name, segment.kind).is_none() {
                    unmarked.push((parent, segment.clone()));
                }
            }
        }
        unmarked
    }

    /// Whether one of those is at a key that has a plain value.
    pub(crate) fn hides_value(&self, chain: Ancestors) -> bool {
        self.segments(chain)
            .any(|(parent, PathSegment { key, kind })| {
                let (Key::Name(name), Some(map)) = (key, self.map_body(parent)) else {
                    return false;
                };
                map.values.register(&**name).is_some() && map.mark(name, *kind).is_none()
            })
    }

    /// Whether a reader finds the container: it and all that it is in are marked as there, or hold
    /// something.
    pub(crate) fn is_present(&self, id: ContainerId) -> bool {
        self.ancestors(id).all(|container| {
            let Some(PathSegment {
                key: Key::Name(name),
                kind,
            }) = &container.segment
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
            let key = container.segment.as_ref().map(|segment| &segment.key);
            match (key, &self.get(container.parent).body) {
                (Some(Key::Element(dot)), Body::List(list)) => list.cells.knows(*dot),
                (Some(Key::Element(dot)), Body::Tree(tree)) => tree.cells.knows(*dot),
                _ => true,
            }
        })
    }
}
