//! Turns change events into the changes that observers get; see `ObservedChange` in `ts/observe-types.ts`.
//!
//! A container's own changes precede those inside it, so every path is valid once the earlier changes are applied. A key or
//! element that is written with its whole value gets no further changes.

use driftwood_crdt::{ChangeKind, Doc, Dot, ItemRef, Key, Kind, ListRef, MapRef, ordered};
use driftwood_crdt::{NodeRef, Path, PathSegment, TextPatch, Touched, TreeRef};

use super::splices::Splices;
use crate::platform::convert;
use crate::runtime::document::snapshot::{Snapshot, Tag};

/// The events of a container and its descendants, sorted by path.
type Events<'a> = &'a [(Path, ChangeKind)];

/// The type of a change. Its number precedes the path and the other fields, in the order in which `ts/observers.ts` reads them.
#[derive(Clone, Copy)]
enum Type {
    End,
    Set,
    Delete,
    Splice,
    Text,
    Marks,
    Move,
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Key(&'a str),
    Index(usize),
    Node(Dot),
}

pub(super) struct ChangeWriter<'a, 's, 'h> {
    out: &'s mut Snapshot<'h>,
    /// The path from the observed container to the current one.
    path: Vec<Step<'a>>,
}

impl<'a, 's, 'h> ChangeWriter<'a, 's, 'h> {
    /// Writes the list of the changes that `write` adds.
    pub(super) fn list(out: &'s mut Snapshot<'h>, write: impl FnOnce(&mut Self)) {
        let path = Vec::new();
        let mut writer = Self { out, path };
        write(&mut writer);
        writer.out.count(Type::End as usize);
    }

    /// `roots` holds the sorted root containers before and after the events.
    pub(super) fn document(
        &mut self,
        doc: &Doc,
        roots: [&'a Vec<(String, Kind)>; 2],
        events: Events<'a>,
    ) {
        let mut names = Vec::new();
        if roots[0] != roots[1] {
            for (these, others) in [(roots[0], roots[1]), (roots[1], roots[0])] {
                let missing = (these.iter()).filter(|root| others.binary_search(root).is_err());
                names.extend(missing.map(|(name, _)| name.as_str()));
            }
        }
        self.map(doc.root(), names, 0, events);
    }

    pub(super) fn container(&mut self, node: NodeRef<'_>, path: &Path, events: Events<'a>) {
        self.any((node, path.kind()), path.segments().len(), events);
    }

    /// Writes the changes of a container whose path has `depth` segments.
    fn any(&mut self, (node, kind): (NodeRef<'_>, Kind), depth: usize, events: Events<'a>) {
        let own = events.iter();
        let own = own.take_while(|it| it.0.segments().len() == depth).count();
        let (own, inside) = events.split_at(own);
        let (mut keys, mut splices) = (Vec::new(), Splices::default());
        let (mut patches, mut nodes) = (Vec::new(), Touched::default());
        for (_, event) in own {
            match event {
                ChangeKind::Map(more) => keys.extend(more.iter().map(String::as_str)),
                ChangeKind::List(more) => more.iter().for_each(|&patch| splices.add(patch)),
                ChangeKind::Text(more) => patches.extend(more),
                ChangeKind::Tree(more) => nodes.extend(more.iter().copied()),
                ChangeKind::Set | ChangeKind::Counter => {}
            }
        }
        match kind {
            Kind::Map => self.map(node.as_map(), keys, depth, inside),
            Kind::List => self.sequence(node.as_list(), &splices, depth, inside),
            Kind::Text => self.text(&patches),
            Kind::Tree => self.tree(node.as_tree(), &nodes, depth, inside),
            Kind::Set | Kind::Counter => self.set(Some(ItemRef::Container(node, kind))),
        }
    }

    fn map(&mut self, map: MapRef<'_>, mut keys: Vec<&'a str>, depth: usize, inside: Events<'a>) {
        ordered::sort(&mut keys);
        keys.dedup();
        for key in &keys {
            self.path.push(Step::Key(key));
            self.set(map.item(key));
            self.path.pop();
        }
        self.children(depth, inside, &|key| match key {
            Key::Name(name) if keys.binary_search(&&**name).is_err() => {
                Some((Step::Key(name), map.item(name)?))
            }
            _ => None,
        });
    }

    fn sequence(&mut self, list: ListRef<'_>, splices: &Splices, depth: usize, inside: Events<'a>) {
        for splice in splices.all() {
            self.begin(Type::Splice);
            self.out.count(splice.at);
            self.out.count(splice.deleted);
            self.out.word(Tag::List, splice.inserted);
            for index in splice.at..splice.at + splice.inserted {
                let item = list.item(index);
                self.value(item.expect("a splice inserts elements of the final list"));
            }
        }
        self.children(depth, inside, &|key| {
            let Key::Element(element) = key else {
                return None;
            };
            let index = list.index_of(*element).filter(|&it| !splices.inserts(it))?;
            Some((Step::Index(index), list.item(index)?))
        });
    }

    fn text(&mut self, patches: &[&TextPatch]) {
        // The range of the final text that covers all patches.
        let mut start = patches.first().map_or(0, |patch| patch.at.utf16);
        let mut end = start;
        for patch in patches {
            let (at, deleted) = (patch.at.utf16, patch.deleted.utf16);
            start = start.min(at);
            end = end.max(at + deleted) - deleted + patch.inserted.encode_utf16().count();
            if !patch.is_of_marks() {
                self.begin(Type::Text);
                self.out.count(at);
                self.out.count(deleted);
                self.out.string(&patch.inserted);
            }
        }
        if patches.iter().any(|patch| patch.is_of_marks()) {
            self.begin(Type::Marks);
            self.out.count(start);
            self.out.count(end);
        }
    }

    /// Moves come parents first and in sibling order, so each refers only to nodes that are in place. Deletions come last,
    /// once the surviving children have moved out.
    fn tree(&mut self, tree: TreeRef<'_>, nodes: &Touched<Dot>, depth: usize, inside: Events<'a>) {
        let present = nodes.iter().filter(|&&node| tree.has(node));
        let parents: Touched<Dot> = present.filter_map(|&node| tree.parent(node)).collect();
        let mut parents: Vec<Dot> = parents.iter().copied().collect();
        ordered::sort_bits(&mut parents, |&parent| {
            std::iter::successors(Some(parent), |&node| tree.parent(node)).count() as u64
        });
        let has_top = (nodes.iter()).any(|&node| tree.has(node) && tree.parent(node).is_none());
        let top = has_top.then_some(None);
        for parent in top.into_iter().chain(parents.into_iter().map(Some)) {
            let mut after = None;
            for &node in tree.children(parent) {
                if nodes.contains(&node) {
                    self.path.push(Step::Node(node));
                    self.begin(Type::Move);
                    self.node(parent);
                    self.node(after);
                    self.path.pop();
                }
                after = Some(node);
            }
        }
        for &node in nodes.iter().filter(|&&node| !tree.has(node)) {
            self.path.push(Step::Node(node));
            self.set(None);
            self.path.pop();
        }
        self.children(depth, inside, &|key| match *key {
            Key::Element(node) if tree.has(node) => {
                let data = ItemRef::Container(tree.data(node).into(), Kind::Map);
                Some((Step::Node(node), data))
            }
            _ => None,
        });
    }

    /// Writes the changes inside the children of a container. `find` returns the item that a key shows, unless it is gone or
    /// was written whole.
    fn children<'d>(
        &mut self,
        depth: usize,
        mut events: Events<'a>,
        find: &dyn Fn(&'a Key) -> Option<(Step<'a>, ItemRef<'d>)>,
    ) {
        while let Some((path, _)) = events.first() {
            let segment @ PathSegment { key, kind } = &path.segments()[depth];
            let is_own = |it: &&(Path, ChangeKind)| it.0.segments()[depth] == *segment;
            let (own, rest) = events.split_at(1 + events[1..].iter().take_while(is_own).count());
            events = rest;
            match find(key) {
                Some((step, ItemRef::Container(node, shown))) if shown == *kind => {
                    self.path.push(step);
                    self.any((node, shown), depth + 1, own);
                    self.path.pop();
                }
                _ => {}
            }
        }
    }

    /// Writes that the current path shows this item, or nothing.
    fn set(&mut self, item: Option<ItemRef<'_>>) {
        let Some(item) = item else {
            return self.begin(Type::Delete);
        };
        self.begin(Type::Set);
        self.value(item);
    }

    /// Begins a change at the current path. The caller writes its other fields.
    fn begin(&mut self, kind: Type) {
        self.out.word(Tag::Int, kind as usize);
        self.out.word(Tag::List, self.path.len());
        for step in &self.path {
            match *step {
                Step::Key(key) => self.out.string(key),
                Step::Index(index) => self.out.count(index),
                Step::Node(node) => self.out.string(&convert::format_dot(node)),
            }
        }
    }

    fn value(&mut self, item: ItemRef<'_>) {
        self.out.item(item, &|| None);
    }

    fn node(&mut self, node: Option<Dot>) {
        match node {
            Some(node) => self.out.string(&convert::format_dot(node)),
            None => self.out.word(Tag::Null, 0),
        }
    }
}
