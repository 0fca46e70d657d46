//! A short record of an element's ancestors, which places it after its tombstone has been collected.

use super::{Content, Sequence};
use crate::model::{Anchor, Dot, DotRun, Side};

/// One run on the way from an element to the root of the Fugue tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub(crate) struct Descent {
    /// The number of the run's elements before the one that the way enters it at.
    pub(crate) before: u64,
    /// The parent of the run, and the side of it on which the run lies.
    pub(crate) parent: Option<Dot>,
    pub(crate) side: Side,
}

/// The nearest runs above an element, starting with its own.
pub(crate) type Ancestry = [Option<Descent>; 3];

impl<C: Content> Sequence<C> {
    pub(crate) fn ancestry_of(&self, mut element: Option<Dot>) -> Ancestry {
        Ancestry::default().map(|_| {
            let (seq, run) = (element?.seq, self.runs.around(element?)?);
            element = run.parent;
            Some(Descent {
                before: seq - run.dots.start.seq,
                parent: run.parent,
                side: run.side,
            })
        })
    }

    /// Returns the edge of the nearest known ancestor of an unknown element.
    pub(crate) fn nearest_ancestor(&self, mut element: Dot, ancestry: Ancestry) -> Option<Anchor> {
        for descent in ancestry.into_iter().flatten() {
            let len = descent.before.min(element.seq - 1);
            let start = Dot::new(element.replica, element.seq - len);
            let unknown = self
                .unknown_in(DotRun {
                    start,
                    len: len + 1,
                })
                .pop()?;
            if unknown.start != start {
                let at = Some(Dot::new(start.replica, unknown.start.seq - 1));
                let side = Side::Right;
                return Some(Anchor { at, side });
            }
            let (at, side) = (descent.parent, descent.side);
            match at {
                Some(parent) if self.knows(parent) => return Some(Anchor { at, side }),
                Some(parent) => element = parent,
                None => {
                    return Some(Anchor {
                        at,
                        side: Side::Left,
                    });
                }
            }
        }
        None
    }
}
