//! Bringing back the elements of a list and their order.

use crate::ordered::BTreeSet;

use super::{longest_increasing, PastContainer, LOOK_AHEAD};
use crate::container::cell::{Cell, RestoreOp};
use crate::container::list::{Element, ListBody};
use crate::container::{Body, ChangeKind, ListPatch};
use crate::document::edit::{ListEdit, NodeEdit};
use crate::document::path::PathSegment;
use crate::{Dot, DotSet, EditError, Kind, Value};

/// An element that is to be there, and whether it is.
struct TargetElement {
    then: Dot,
    cell: Cell,
    now: Option<Dot>,
    /// Whether others are to be moved, not this one.
    stays: bool,
}

impl NodeEdit<'_> {
    pub(super) fn restore_list(&mut self, then: PastContainer<'_>) -> Result<(), EditError> {
        let mut wanted = self.wanted(then);
        self.find_equal(then, &mut wanted);
        self.delete_unwanted(&wanted)?;
        let mut left = DotSet::new();
        if let Some(list) = list(self.now()) {
            for gone in wanted.iter().filter(|wanted| wanted.now.is_none()) {
                left.extend(&list.places_of(Some(gone.then)));
            }
        }
        self.drop_places(&left)?;
        let list = list(self.now());
        let places = wanted
            .iter()
            .filter_map(|wanted| list?.index_of(wanted.now?));
        let stay = longest_increasing(&places.collect::<Vec<_>>());
        let there = wanted.iter_mut().filter(|wanted| wanted.now.is_some());
        there
            .zip(stay)
            .for_each(|(wanted, stays)| wanted.stays = stays);
        self.put_in_order(&mut wanted)?;
        for wanted in wanted {
            let (Cell::Child(kind), Some(now)) = (wanted.cell, wanted.now) else {
                continue;
            };
            let key = wanted.then.into();
            self.child(now.into(), kind)
                .restore(then.child(&PathSegment { key, kind }))?;
        }
        Ok(())
    }

    fn wanted(&self, then: PastContainer<'_>) -> Vec<TargetElement> {
        let elements = |of| list(of).into_iter().flat_map(ListBody::elements);
        // If it is as it was, each is what stands in its place, whatever its name.
        let mut pairs = elements(then).zip(elements(self.now()));
        let is_same = pairs.all(|((_, then), (_, now))| kind_of(then) == kind_of(now))
            && then.to_value() == self.now().to_value();
        let mut here = elements(self.now());
        let wanted = elements(then).map(|(dot, element)| {
            let kind = kind_of(element);
            let now = if is_same {
                here.next().map(|(now, _)| now)
            } else {
                Some(dot).filter(|_| self.is_same(then, dot, kind))
            };
            TargetElement {
                then: dot,
                cell: element.to_cell(),
                now: now.filter(|&now| self.is_of(now, kind)),
                stays: false,
            }
        });
        wanted.collect()
    }

    /// What was brought back before, under another name, is there as well.
    fn find_equal(&self, then: PastContainer<'_>, wanted: &mut [TargetElement]) {
        let kept: BTreeSet<Dot> = wanted.iter().filter_map(|wanted| wanted.now).collect();
        let Some(list) = list(self.now()) else {
            return;
        };
        let others = list.elements().filter(|(dot, _)| !kept.contains(dot));
        let others: Vec<_> = others.filter(|(dot, _)| list.is_alive(*dot)).collect();
        let mut others = others.as_slice();
        for wanted in wanted.iter_mut().filter(|wanted| wanted.now.is_none()) {
            let equal = |&(dot, element): &(Dot, Element<'_>)| match (element, &wanted.cell) {
                (Element::Int(now), Cell::Value(then)) => Value::Int(now) == *then,
                (Element::Value(now), Cell::Value(then)) => now == then,
                (Element::Child(kind), Cell::Child(then_kind)) if kind == *then_kind => {
                    let segment = |key: Dot| PathSegment {
                        key: key.into(),
                        kind,
                    };
                    let was = then.child(&segment(wanted.then)).to_value();
                    self.now().child(&segment(dot)).to_value() == was
                }
                _ => false,
            };
            // Only the next few are looked at: this is to spare, not to be the shortest way.
            let found = others.iter().take(LOOK_AHEAD).position(equal);
            if let Some(found) = found {
                wanted.now = Some(others[found].0);
                others = &others[found + 1..];
            }
        }
    }

    /// Whether an element is a container of this kind, or a plain value.
    fn is_of(&self, element: Dot, kind: Option<Kind>) -> bool {
        let element = list(self.now()).and_then(|list| list.by_dot(element));
        element.map(kind_of) == Some(kind)
    }

    /// Whether the element is there and can be made what it was. One that is only shown for what
    /// survived in it cannot be changed: it would go from sight.
    fn is_same(&self, then: PastContainer<'_>, element: Dot, kind: Option<Kind>) -> bool {
        let Some(now) = list(self.now()) else {
            return false;
        };
        let there = now.index_of(element).is_some();
        let kept = |kind| {
            let key = element.into();
            let segment = PathSegment { key, kind };
            let was_kept = list(then).is_some_and(|list| list.is_kept(element));
            was_kept && self.now().child(&segment).to_value() == then.child(&segment).to_value()
        };
        there && (now.is_alive(element) || kind.is_some_and(kept))
    }

    fn delete_unwanted(&mut self, wanted: &[TargetElement]) -> Result<(), EditError> {
        let kept: BTreeSet<Dot> = wanted.iter().filter_map(|wanted| wanted.now).collect();
        let Some(list) = list(self.now()) else {
            return Ok(());
        };
        let elements = list.elements().map(|(dot, _)| kept.contains(&dot));
        let elements: Vec<bool> = elements.collect();
        let mut edit = ListEdit(self.again());
        let mut end = elements.len();
        while let Some(last) = elements[..end].iter().rposition(|keep| !keep) {
            let start = elements[..last].iter().rposition(|keep| *keep);
            let start = start.map_or(0, |keep| keep + 1);
            edit.delete(start..last + 1)?;
            end = start;
        }
        Ok(())
    }

    /// From the last to the first, each before the one that follows.
    fn put_in_order(&mut self, wanted: &mut [TargetElement]) -> Result<(), EditError> {
        let mut next: Option<Dot> = None;
        let mut end = wanted.len();
        while let Some(last) = end.checked_sub(1) {
            let place = |node: &Self, dot: Option<Dot>| {
                let list = list(node.now());
                list.map_or(0, |list| {
                    dot.and_then(|dot| list.index_of(dot)).unwrap_or(list.len())
                })
            };
            let before = place(self, next);
            match wanted[last].now {
                Some(_) if wanted[last].stays => {}
                Some(dot) => {
                    let from = place(self, Some(dot));
                    let to = if from < before { before - 1 } else { before };
                    ListEdit(self.again()).move_to(from, to)?;
                }
                None => {
                    let start = wanted[..end]
                        .iter()
                        .rposition(|wanted| wanted.now.is_some());
                    let start = start.map_or(0, |there| there + 1);
                    self.insert_all(before, &mut wanted[start..end])?;
                    end = start + 1;
                }
            }
            end -= 1;
            next = wanted[end].now;
        }
        Ok(())
    }

    fn insert_all(&mut self, at: usize, wanted: &mut [TargetElement]) -> Result<(), EditError> {
        let list = list(self.now());
        let is_known = |dot: &Dot| list.is_some_and(|list| list.cells.knows(*dot));
        for wanted in &mut *wanted {
            wanted.now = Some(wanted.then).filter(is_known);
        }
        let cells = wanted.iter().map(|wanted| {
            let cell = wanted.cell.clone();
            match wanted.now {
                Some(of) => Cell::Restore(Box::new(RestoreOp { of, cell })),
                None => cell,
            }
        });
        let cells: Vec<Cell> = cells.collect();
        let patch = ListPatch {
            at,
            deleted: 0,
            inserted: cells.len(),
        };
        self.write(|body, change| {
            let Body::List(list) = body else {
                unreachable!("this is a list")
            };
            let first = list.insert(at, cells, change);
            for (wanted, i) in wanted.iter_mut().zip(0..) {
                let new = first.plus(i);
                match wanted.now {
                    Some(of) => list.show_restored(new, of),
                    None => wanted.now = Some(new),
                }
            }
            Ok(((), ChangeKind::List(vec![patch])))
        })
    }
}

/// Of a container; a plain value has none.
fn kind_of(element: Element<'_>) -> Option<Kind> {
    match element {
        Element::Child(kind) => Some(kind),
        Element::Int(_) | Element::Value(_) => None,
    }
}

fn list(of: PastContainer<'_>) -> Option<&ListBody> {
    match of.body()? {
        Body::List(list) => Some(list),
        _ => None,
    }
}
