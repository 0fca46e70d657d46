//! Rewrites the dots in a delta or a value.

use std::sync::Arc;

use crate::causal::Removals;
use crate::container::{BodyPayload, Cell, Cells, DeltaPayload, TableEntry, TextPayload};
use crate::container::{names_dots, parse_runs, push_dot, push_run};
use crate::model::{Deleted, Dot, DotRun, DotSet, Key, Marker, ReplicaId, Value};
use crate::replica::Delta;
use crate::sequence::{Content, RunItems};
use crate::types::MapItem;
use crate::util::{KeyString, ordered};

/// One pass over some content.
pub(in crate::doc) struct Renumbering<'a> {
    /// Returns the new dots of the longest start of a run that stays a run.
    part: &'a dyn Fn(DotRun) -> DotRun,
    /// The new dots that the content is anchored to or refers to.
    pub(super) named: DotSet,
    /// Those of them that it brings back.
    pub(super) revived: DotSet,
    /// The old and the new hash of each linked container whose address has changed.
    pub(super) renamed: Vec<[u64; 2]>,
    /// Whether the originals of a copy are no run any more, which a link cannot express.
    pub(super) is_torn: bool,
}

impl<'a> Renumbering<'a> {
    pub(in crate::doc) fn new(part: &'a dyn Fn(DotRun) -> DotRun) -> Self {
        Self {
            part,
            named: DotSet::new(),
            revived: DotSet::new(),
            renamed: Vec::new(),
            is_torn: false,
        }
    }

    fn parts(&self, mut rest: DotRun) -> Vec<DotRun> {
        let mut parts = Vec::new();
        while rest.len > 0 {
            let part = (self.part)(rest);
            (rest.start, rest.len) = (rest.start.plus(part.len), rest.len - part.len);
            parts.push(part);
        }
        parts
    }

    pub(in crate::doc) fn set(&self, dots: &DotSet) -> DotSet {
        let mut new = DotSet::new();
        for run in dots.runs() {
            for part in self.parts(run) {
                new.insert_run(part);
            }
        }
        new
    }

    /// Renumbers the dot of a change.
    fn own(&self, dot: &mut Dot) {
        *dot = (self.part)(DotRun::of(*dot)).start;
    }

    /// Renumbers a reference.
    pub(in crate::doc) fn dot(&mut self, dot: Option<&mut Dot>) {
        if let Some(dot) = dot {
            self.own(dot);
            self.named.insert(*dot);
        }
    }

    /// Returns the new form of a string that is the ID of a tree node or list element, if that changes.
    pub(in crate::doc) fn id(&mut self, text: &str) -> Option<String> {
        let (replica, seq) = text.split_at_checked(16)?;
        let seq = seq.strip_prefix(':')?.parse().ok();
        let seq = seq.filter(|it| (1..=crate::limits::SEQ_MAX).contains(it))?;
        let old = Dot::new(ReplicaId::new(u64::from_str_radix(replica, 16).ok()?), seq);
        let (mut new, mut text) = (old, String::new());
        self.dot(Some(&mut new));
        push_dot(&mut text, new);
        (new != old).then_some(text)
    }

    pub(in crate::doc) fn key(&mut self, key: &mut Key) {
        match key {
            Key::Element(dot) => self.dot(Some(dot)),
            Key::Name(name) => {
                if let Some(new) = self.id(name) {
                    *name = Arc::from(new.as_str());
                }
            }
        }
    }

    fn name(&mut self, name: &mut KeyString) {
        if let Some(new) = self.id(name) {
            *name = new.as_str().into();
        }
    }

    /// Renumbers the IDs in a value. With `has_runs`, it also renumbers the lists of runs that the links of a page hold.
    pub(in crate::doc) fn value(&mut self, value: &mut Value, has_runs: bool) {
        let runs = has_runs.then(|| parse_runs(value)).flatten();
        match value {
            Value::String(text) => {
                let (mut new, mut is_changed) = (String::new(), false);
                for run in runs.unwrap_or_default() {
                    for part in self.parts(run) {
                        is_changed |= part != run;
                        self.named.insert_run(part);
                        push_run(&mut new, part);
                    }
                }
                if let Some(new) = is_changed.then_some(new).or_else(|| self.id(text)) {
                    *text = new;
                }
            }
            Value::List(values) => values.iter_mut().for_each(|it| self.value(it, has_runs)),
            Value::Map(map) => {
                for (key, mut value) in std::mem::take(map) {
                    self.value(&mut value, has_runs);
                    map.insert(self.id(&key).unwrap_or(key), value);
                }
            }
            _ => {}
        }
    }

    /// Renumbers a delta, apart from its versions and the hashes in its markers. Its own dots must keep their order.
    pub(in crate::doc) fn delta(&mut self, delta: &mut Delta) {
        let items = &mut delta.items;
        let old_table = items.table.clone();
        for entry in &mut items.table {
            self.key(&mut entry.segment.key);
        }
        for (number, body) in &mut items.bodies {
            self.body(body, *number, [&old_table, &items.table]);
        }
        if items.table != old_table {
            sort_table(items);
        }
        for (by, runs) in &mut items.erasures {
            self.own(by);
            *runs = self.set(&runs.iter().copied().collect()).runs().collect();
        }
        for mut marker in std::mem::take(&mut items.markers) {
            self.own(&mut marker.by);
            let Deleted::Elements(run) = marker.deleted else {
                items.markers.push(marker);
                continue;
            };
            for part in self.parts(run) {
                let deleted = Deleted::Elements(part);
                items.markers.push(Marker { deleted, ..marker });
            }
        }
        let mut removals = Removals::new();
        for (mut by, mut removal) in std::mem::take(&mut delta.removals) {
            let (removed, links) = removal.split_links();
            let mut runs = Vec::new();
            for &run in removed {
                runs.extend(self.parts(run));
            }
            for &run in links {
                let part = (self.part)(run);
                self.is_torn |= part.len < run.len;
                self.named.insert_run(part);
                runs.push(part);
            }
            removal.runs = runs;
            self.own(&mut by);
            removals.insert(by, removal);
        }
        delta.removals = removals;
    }

    fn body(&mut self, body: &mut BodyPayload, number: u32, tables: [&[TableEntry]; 2]) {
        match body {
            BodyPayload::Map { values, children } => {
                for MapItem { key, sibling } in values.iter_mut() {
                    self.name(key);
                    self.own(&mut sibling.dot);
                    self.value(&mut sibling.value, false);
                }
                for MapItem { key, sibling } in children.iter_mut() {
                    let old = TableEntry::name_hash(tables[0], number, &key.0, key.1.kind);
                    self.name(&mut key.0);
                    self.own(&mut sibling.dot);
                    let new = TableEntry::name_hash(tables[1], number, &key.0, key.1.kind);
                    self.renamed.extend((new != old).then_some([old, new]));
                }
                sort_items(values);
                sort_items(children);
            }
            BodyPayload::Set(items) => {
                for MapItem { key, sibling } in items.iter_mut() {
                    self.value(key, false);
                    self.own(&mut sibling.dot);
                }
                sort_items(items);
            }
            BodyPayload::Counter(tallies) => {
                for tally in tallies {
                    self.own(&mut tally.dot);
                    self.dot(tally.revives.as_mut());
                    tally.revives.inspect(|&it| self.revived.insert(it));
                }
            }
            BodyPayload::List(runs) | BodyPayload::Tree(runs) => {
                self.runs(runs, &|numbers, cells| {
                    if let Cells::Any(cells) = cells {
                        for cell in cells {
                            numbers.cell(cell);
                        }
                    }
                });
            }
            BodyPayload::Text(text) => self.text(text),
        }
    }

    fn runs<C: Content>(&mut self, runs: &mut RunItems<C>, content: &dyn Fn(&mut Self, &mut C)) {
        let mut new = Vec::new();
        for mut run in runs.iter() {
            self.own(&mut run.start);
            self.dot(run.parent.as_mut());
            for piece in run.pieces.iter_mut().filter_map(|it| it.content.as_mut()) {
                content(self, piece);
            }
            new.push(run);
        }
        *runs = new.into();
    }

    fn cell(&mut self, cell: &mut Cell) {
        match cell {
            Cell::Value(value) => self.value(value, false),
            Cell::Child(_) => {}
            Cell::Node { under } => self.dot(under.as_mut()),
            Cell::Place(moved) => {
                self.dot(Some(&mut moved.of));
                self.dot(moved.under.as_mut());
            }
            Cell::Restore(again) => {
                self.dot(Some(&mut again.of));
                self.revived.insert(again.of);
                self.cell(&mut again.cell);
            }
        }
    }

    fn text(&mut self, text: &mut TextPayload) {
        self.runs(&mut text.runs, &|_, _| {});
        for MapItem { key, sibling } in &mut text.marks {
            self.dot(key.start.at.as_mut());
            self.dot(key.end.at.as_mut());
            self.own(&mut sibling.dot);
            self.value(&mut sibling.value, names_dots(&key.name));
        }
        sort_items(&mut text.marks);
        let mut revivals = Vec::new();
        for revival in &text.revivals {
            let (mut start, whole) = (revival.start, (self.part)(revival.whole));
            for originals in self.parts(revival.originals) {
                let len = originals.len;
                let others = DotSet::from_iter([revival.dots()])
                    .difference(&DotSet::from_iter([DotRun { start, len }]));
                for mut part in revival.without(&others) {
                    self.own(&mut part.start);
                    part.originals = originals;
                    part.whole = if whole.len == part.whole.len {
                        whole
                    } else {
                        originals
                    };
                    revivals.push(part);
                }
                self.named.insert_run(originals);
                self.revived.insert_run(originals);
                start = start.plus(len);
            }
        }
        text.revivals = revivals.into();
    }
}

/// Sorts entries by key. Those of one key are already in dot order.
fn sort_items<K: Ord, V>(items: &mut [MapItem<K, V>]) {
    ordered::sort_by(items, |a, b| a.key.cmp(&b.key));
}

/// Puts the containers back in path order.
fn sort_table(items: &mut DeltaPayload) {
    let table = std::mem::take(&mut items.table);
    let mut paths: Vec<Vec<u32>> = vec![Vec::new()];
    for (number, entry) in (1..).zip(&table) {
        paths.push([&paths[entry.parent as usize][..], &[number]].concat());
    }
    let entry = |number: u32| &table[number as usize - 1];
    let name = |&number: &u32| (&entry(number).segment, entry(number).generation);
    let path = |number: u32| paths[number as usize].iter().map(name);
    let mut order: Vec<u32> = (1..=table.len() as u32).collect();
    ordered::sort_by(&mut order, |&a, &b| path(a).cmp(path(b)));
    let mut numbers = vec![0; paths.len()];
    for old in order {
        let mut entry = entry(old).clone();
        entry.parent = numbers[entry.parent as usize];
        items.table.push(entry);
        numbers[old as usize] = items.table.len() as u32;
    }
    for (number, _) in &mut items.bodies {
        *number = numbers[*number as usize];
    }
    ordered::sort_by_key(&mut items.bodies, |it| it.0);
}
