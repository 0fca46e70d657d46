//! The differences of lists and trees, whose elements can move.

use std::borrow::Cow;
use std::iter::successors;
use std::ops::ControlFlow;

use super::{Entry, PathStep, Side, VersionOp, Walk};
use crate::container::{Body, Cells, Element, ListBody, TreeBody};
use crate::history::removers::Author;
use crate::model::{Dot, DotSet, Kind, Value};
use crate::sequence::Sequence;
use crate::util::ordered::{BTreeMap, BTreeSet};

/// Decides which elements of the newer version have kept their order. Each item is an element's old index, with whether a move or
/// restore has affected it. Unaffected elements are preferred, so that a move is reported for the element that was moved.
fn stays(elements: &[Option<(usize, bool)>]) -> Vec<bool> {
    let (mut stays, mut least) = (vec![false; elements.len()], 0);
    for (stays, element) in stays.iter_mut().zip(elements) {
        if let Some((index, false)) = element.filter(|it| it.0 >= least) {
            (*stays, least) = (true, index + 1);
        }
    }
    let mut limit = usize::MAX;
    let mut limits = vec![limit; elements.len()];
    for (at, element) in elements.iter().enumerate().rev() {
        limit = element.filter(|_| stays[at]).map_or(limit, |it| it.0);
        limits[at] = limit;
    }
    least = 0;
    for (at, element) in elements.iter().enumerate() {
        if let Some((index, _)) = element.filter(|it| (least..=limits[at]).contains(&it.0)) {
            (stays[at], least) = (true, index + 1);
        }
    }
    stays
}

/// Neighbouring list elements of one author, which are reported together.
struct Batch {
    start: usize,
    values: Vec<Value>,
    author: Option<Author>,
}

/// A list element, with its value unless it holds a container.
struct ListItem<'a> {
    id: Dot,
    value: Result<Cow<'a, Value>, Kind>,
}

impl<'a> ListItem<'a> {
    fn all(list: &'a ListBody) -> Vec<Self> {
        let item = |(id, element)| Self {
            id,
            value: match element {
                Element::Int(int) => Ok(Cow::Owned(Value::Int(int))),
                Element::Value(value) => Ok(Cow::Borrowed(value)),
                Element::Child(kind) => Err(kind),
            },
        };
        list.elements().map(item).collect()
    }

    fn entry<'b>(&'b self, list: Side<'b>) -> Entry<'b> {
        match &self.value {
            Ok(value) => Entry::Value(value),
            Err(kind) => Entry::Container(list.inside(self.id, *kind), *kind),
        }
    }
}

/// The nodes of a tree, parents first, each with its parent and its index among its siblings.
fn nodes(tree: &TreeBody) -> Vec<(Dot, Option<Dot>, usize)> {
    let (mut all, mut parents) = (Vec::new(), vec![None]);
    while let Some(parent) = parents.pop() {
        for (index, &node) in tree.shape().children(parent).iter().enumerate() {
            all.push((node, parent, index));
            parents.push(Some(node));
        }
    }
    all
}

impl<'a> Walk<'a, '_> {
    /// The change among an element's `dots` that created or restored it, or the new one that moved it.
    fn writer(&self, cells: &Sequence<Cells>, dots: &DotSet, is_move: bool) -> Option<Author> {
        // An old element appears when its container does, which another kind of container at the same key may have hidden.
        let new = dots.dots().filter(|&dot| !is_move || self.is_new(dot));
        let rank = |&dot: &Dot| {
            let stamp = cells.cell(dot).and_then(|it| Some(it.place()?.stamp));
            (stamp.is_some() == is_move, self.is_new(dot), stamp, dot)
        };
        let dot = new.max_by_key(rank)?;
        let minute = cells.minute_of(dot)?;
        Some(Author { dot, minute })
    }

    /// The author of a move, which may also consist of removing an earlier move.
    fn mover(&mut self, cells: &Sequence<Cells>, was: &DotSet, is: &DotSet) -> Option<Author> {
        let writer = self.writer(cells, is, true);
        writer.or_else(|| self.remover(&was.difference(is), None))
    }

    /// The author of a node's move. A node also moves when its parent is deleted or restored, or when an ancestor's move forms a cycle.
    fn node_mover(&mut self, [old, new]: [&TreeBody; 2], node: Dot) -> Option<Author> {
        let ancestors =
            [old, new].map(|tree| successors(Some(node), move |&it| tree.shape().parent(it)));
        ancestors.into_iter().flatten().find_map(|it| {
            self.mover(
                &new.cells,
                &old.dots_of_nodes(&[it]),
                &new.dots_of_nodes(&[it]),
            )
        })
    }

    fn flush(&mut self, batch: &mut Option<Batch>, is_insertion: bool) -> ControlFlow<()> {
        let Some(Batch {
            start,
            values,
            author,
        }) = batch.take()
        else {
            return ControlFlow::Continue(());
        };
        let value = Value::List(values);
        let op = if is_insertion {
            VersionOp::Insert { start, value }
        } else {
            VersionOp::Remove {
                start,
                removed: value,
            }
        };
        self.emit(Kind::List, op, author)
    }

    fn extend(
        &mut self,
        batch: &mut Option<Batch>,
        (start, value, author): (usize, Value, Option<Author>),
        is_insertion: bool,
    ) -> ControlFlow<()> {
        if batch
            .as_ref()
            .is_some_and(|it| !Author::is_same(it.author, author))
        {
            self.flush(batch, is_insertion)?;
        }
        let values = Vec::new();
        batch
            .get_or_insert(Batch {
                start,
                values,
                author,
            })
            .values
            .push(value);
        ControlFlow::Continue(())
    }

    pub(super) fn list(&mut self, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        let empty = ListBody::default();
        let [old_list, new_list]: [&ListBody; 2] = [old, new].map(|side| match side.body() {
            Some(Body::List(list)) => list,
            _ => &empty,
        });
        let (was, is) = (ListItem::all(old_list), ListItem::all(new_list));
        let dots = |list: &ListBody, id| list.dots_of_elements(std::iter::once(id));
        let old_index: BTreeMap<Dot, usize> = was.iter().map(|it| it.id).zip(0..).collect();
        let sources = is.iter().map(|item| {
            let index = *old_index
                .get(&item.id)
                .filter(|&&it| was[it].value == item.value)?;
            Some((index, dots(old_list, item.id) != dots(new_list, item.id)))
        });
        let sources: Vec<Option<(usize, bool)>> = sources.collect();
        let stays = stays(&sources);
        let mut fates = vec![None; was.len()];
        for (source, &stays) in sources.iter().zip(&stays) {
            source.inspect(|&(index, _)| fates[index] = Some(stays));
        }

        let (mut batch, mut start) = (None, 0);
        for (item @ &ListItem { id, .. }, fate) in was.iter().zip(fates) {
            let Some(stays) = fate else {
                let entry = item.entry(old);
                let author = self.remover(&dots(old_list, id), Some(entry));
                self.extend(&mut batch, (start, entry.to_value(), author), false)?;
                continue;
            };
            self.flush(&mut batch, false)?;
            if stays {
                start += 1;
            } else {
                let author = self.mover(&new_list.cells, &dots(old_list, id), &dots(new_list, id));
                self.emit(
                    Kind::List,
                    VersionOp::MoveFrom {
                        id,
                        start: Some(start),
                    },
                    author,
                )?;
            }
        }
        self.flush(&mut batch, false)?;

        for (start, item @ &ListItem { id, .. }) in is.iter().enumerate() {
            if sources[start].is_none() {
                let author = self
                    .writer(&new_list.cells, &dots(new_list, id), false)
                    .or_else(|| {
                        let kind = *item.value.as_ref().err()?;
                        self.reviver(Entry::Container(new.inside(id, kind), kind))
                    });
                self.extend(
                    &mut batch,
                    (start, item.entry(new).initial_value(), author),
                    true,
                )?;
                continue;
            }
            self.flush(&mut batch, true)?;
            if !stays[start] {
                let author = self.mover(&new_list.cells, &dots(old_list, id), &dots(new_list, id));
                self.emit(
                    Kind::List,
                    VersionOp::MoveTo {
                        id,
                        parent: None,
                        start,
                    },
                    author,
                )?;
            }
        }
        self.flush(&mut batch, true)?;

        for (index, item) in is.iter().enumerate() {
            if let Err(kind) = item.value {
                let list = old.with(sources[index].and(old.at));
                let (was, is) = (list.inside(item.id, kind), new.inside(item.id, kind));
                self.descend(PathStep::Index(index), kind, was, is)?;
            }
        }
        ControlFlow::Continue(())
    }

    pub(super) fn tree(&mut self, old: Side<'a>, new: Side<'a>) -> ControlFlow<()> {
        let empty = TreeBody::default();
        let [old_tree, new_tree]: [&TreeBody; 2] = [old, new].map(|side| match side.body() {
            Some(Body::Tree(tree)) => tree,
            _ => &empty,
        });
        let (was, is) = (nodes(old_tree), nodes(new_tree));
        let dots = |tree: &TreeBody, id| tree.dots_of_nodes(&[id]);
        let old_places = was.iter().map(|&(id, parent, index)| (id, (parent, index)));
        let old_places: BTreeMap<Dot, (Option<Dot>, usize)> = old_places.collect();
        let mut moved = BTreeSet::new();
        for siblings in is.chunk_by(|a, b| a.1 == b.1) {
            let sources = siblings.iter().map(|&(id, parent, _)| {
                let &(_, index) = old_places.get(&id).filter(|it| it.0 == parent)?;
                Some((index, dots(old_tree, id) != dots(new_tree, id)))
            });
            for (&(id, ..), stays) in siblings.iter().zip(stays(&sources.collect::<Vec<_>>())) {
                if !stays && old_places.contains_key(&id) {
                    moved.insert(id);
                    let author = self.node_mover([old_tree, new_tree], id);
                    self.emit(Kind::Tree, VersionOp::MoveFrom { id, start: None }, author)?;
                }
            }
        }
        for &(id, ..) in was.iter().rev().filter(|it| !new_tree.shape().has(it.0)) {
            let data = Entry::Container(old.inside(id, Kind::Map), Kind::Map);
            let author = self.remover(&dots(old_tree, id), Some(data));
            let removed = data.to_value();
            self.emit(Kind::Tree, VersionOp::RemoveNode { id, removed }, author)?;
        }
        for &(id, parent, start) in &is {
            if moved.contains(&id) {
                let author = self.node_mover([old_tree, new_tree], id);
                self.emit(Kind::Tree, VersionOp::MoveTo { id, parent, start }, author)?;
            } else if !old_places.contains_key(&id) {
                let data = Entry::Container(new.inside(id, Kind::Map), Kind::Map);
                let writer = self.writer(&new_tree.cells, &dots(new_tree, id), false);
                let author = writer.or_else(|| self.reviver(data));
                self.emit(
                    Kind::Tree,
                    VersionOp::InsertNode { id, parent, start },
                    author,
                )?;
            }
        }
        for &(id, ..) in &is {
            let tree = old.with(old_places.get(&id).and(old.at));
            let (was, is) = (tree.inside(id, Kind::Map), new.inside(id, Kind::Map));
            self.descend(PathStep::Node(id), Kind::Map, was, is)?;
        }
        ControlFlow::Continue(())
    }
}
