//! Removes erased content from the versions of a timeline. Only one version is decoded at a time.
//!
//! An erasure lists dots. A map key's earlier values are found through the key of such a dot, or of a value that it replaced. If the
//! timeline knows neither, it removes only the listed dots, because a guess could destroy the values of another key.

use super::{TimelineVersion, decode, replay};
use crate::causal::DotStore as _;
use crate::container::{BodyPayload, Cell, TableEntry};
use crate::doc::Doc;
use crate::history::JournalError;
use crate::history::redact::{Redaction, paths};
use crate::model::{Dot, DotSet, Interval, Path, Value, VersionVector};
use crate::replica::Delta;
use crate::util::ordered::BTreeMap;

/// Applies the erasures that `now` has made after the version `since` to all `versions`. `unrecorded` holds the encoded deltas after
/// `since`. Returns whether a version has changed.
pub(super) fn redact(
    versions: &mut [TimelineVersion],
    mut now: Doc,
    since: &VersionVector,
    unrecorded: &[&[u8]],
) -> Result<bool, JournalError> {
    let (from, to) = (since, now.version());
    let erasures = now.inner.store().erased(Interval { from, to });
    if erasures.is_empty() {
        return Ok(false);
    }
    let mut dots: DotSet = erasures.into_iter().flat_map(|(_, runs)| runs).collect();
    dots.extend(&now.deleted_copies_of_erased());

    let replaced = replaced_by(&dots, versions, unrecorded)?;
    let (mut omitted, mut nodes) = (OmittedPaths::default(), Nodes::default());
    let mut rebuilt = None;
    for (index, version) in versions.iter().enumerate() {
        let delta = version.delta()?;
        if omitted.resolve(index, &delta, &now).is_err() {
            // The document has lost the anchor, for example because a client refilled the relay.
            let all = rebuilt.take().map_or_else(|| replay(versions), Ok)?;
            omitted.resolve(index, &delta, &all)?;
            rebuilt = Some(all);
        }
        add_values(&mut dots, &delta, &replaced);
        nodes.look_at(&delta);
    }
    drop(rebuilt);
    for bytes in unrecorded.iter().filter(|_| !replaced.is_empty()) {
        add_values(&mut dots, &decode(bytes)?.0, &replaced);
    }
    nodes.add_deleted_descendants(&mut dots, &now);

    let mut redaction = Redaction::of(dots.clone(), now.inner.store().erased_dots().clone());
    let mut later = LaterValues::default();
    for (index, version) in versions.iter().enumerate() {
        let delta = omitted.restore(index, version.delta()?);
        redaction.look_at(&delta);
        later.look_at(&delta, &dots);
    }
    for bytes in unrecorded {
        let (delta, _) = decode(bytes)?;
        redaction.look_at(&delta);
        later.look_at(&delta, &dots);
    }
    now.keep_tombstones(false);
    redaction.spare(&now);
    redaction.spare_dots(&later.dots());
    drop((now, later));

    let mut is_changed = false;
    for (index, version) in versions.iter_mut().enumerate() {
        let mut delta = omitted.restore(index, version.delta()?);
        if redaction.redact(&mut delta) {
            delta.items.omit_path();
            version.content = delta.encode();
            drop(delta);
            version.decoded_bytes = decode(&version.content)?.1;
            is_changed = true;
        }
    }
    Ok(is_changed)
}

/// Returns the content that one of the changes in `dots` has replaced.
fn replaced_by(
    dots: &DotSet,
    versions: &[TimelineVersion],
    unrecorded: &[&[u8]],
) -> Result<DotSet, JournalError> {
    let removed = versions.iter().flat_map(|it| &it.removed);
    let removed = removed.filter(|it| {
        let mut authors = it.by.into_iter().chain(it.last);
        authors.any(|author| dots.contains(author.dot))
    });
    let mut replaced: DotSet = removed.map(|it| it.run).collect();
    // A version names only the first of several concurrent removers.
    for bytes in unrecorded {
        let (delta, _) = decode(bytes)?;
        for (_, removal) in delta.removals.iter().filter(|it| dots.contains(*it.0)) {
            replaced.extend(&removal.split_links().0.iter().copied().collect());
        }
    }
    Ok(replaced)
}

/// Adds to `dots` those `candidates` that are map values or set elements in `delta`.
fn add_values(dots: &mut DotSet, delta: &Delta, candidates: &DotSet) {
    for (_, body) in &delta.items.bodies {
        let all: Vec<Dot> = match body {
            BodyPayload::Map { values, .. } => values.iter().map(|it| it.sibling.dot).collect(),
            BodyPayload::Set(items) => items.iter().map(|it| it.sibling.dot).collect(),
            _ => continue,
        };
        let found = all.into_iter().filter(|&it| candidates.contains(it));
        found.for_each(|it| dots.insert(it));
    }
}

/// The container table and container index of each version that omits its path, by the version's index.
#[derive(Default)]
struct OmittedPaths(BTreeMap<usize, (Vec<TableEntry>, u32)>);

impl OmittedPaths {
    /// Looks up the path of a version in a document that has its anchor.
    fn resolve(&mut self, index: usize, delta: &Delta, doc: &Doc) -> Result<(), JournalError> {
        if let Some(items) = doc.inner.store().with_explicit_path(&delta.items)? {
            self.0.insert(index, (items.table, items.bodies[0].0));
        }
        Ok(())
    }

    fn restore(&self, index: usize, mut delta: Delta) -> Delta {
        if let Some((table, number)) = self.0.get(&index) {
            delta.items.table.clone_from(table);
            delta.items.bodies[0].0 = *number;
        }
        delta
    }
}

/// Finds the values that were written to an erased map key after its last erased value. The eraser had not seen them.
#[derive(Default)]
struct LaterValues {
    /// For each erased key, its last erased value and the dots of the different values after it.
    keys: BTreeMap<(Path, String), (Value, Vec<Dot>)>,
    /// The erased values so far. A whole state in the log repeats them.
    seen: DotSet,
}

impl LaterValues {
    /// Must be called with the deltas in order.
    fn look_at(&mut self, delta: &Delta, erased: &DotSet) {
        let paths = paths(&delta.items);
        for (number, body) in &delta.items.bodies {
            let BodyPayload::Map { values, .. } = body else {
                continue;
            };
            let place = |key: &str| (paths[*number as usize].clone(), key.to_owned());
            let (gone, rest): (Vec<_>, Vec<_>) = values
                .iter()
                .partition(|it| erased.contains(it.sibling.dot));
            for item in rest.into_iter().filter(|_| !self.seen.is_empty()) {
                let (dot, value) = (item.sibling.dot, &item.sibling.value);
                if let Some((last, later)) = self.keys.get_mut(&place(item.key.as_str())) {
                    later.extend((last != value).then_some(dot));
                }
            }
            for item in gone {
                let (dot, value) = (item.sibling.dot, &item.sibling.value);
                if !self.seen.contains(dot) {
                    self.seen.insert(dot);
                    self.keys
                        .insert(place(item.key.as_str()), (value.clone(), Vec::new()));
                }
            }
        }
    }

    fn dots(&self) -> DotSet {
        self.keys.values().flat_map(|it| &it.1).copied().collect()
    }
}

/// The last parent and all dots of each tree node.
#[derive(Default)]
struct Nodes(BTreeMap<Dot, (Option<Dot>, Vec<Dot>)>);

impl Nodes {
    fn look_at(&mut self, delta: &Delta) {
        for (_, body) in &delta.items.bodies {
            if let BodyPayload::Tree(runs) = body {
                for (dot, cell) in runs.living() {
                    let (parent, own) = self.0.entry(cell.about().unwrap_or(dot)).or_default();
                    *parent = cell.other().and_then(Cell::under);
                    own.push(dot);
                }
            }
        }
    }

    /// Adds to `dots` the nodes that were deleted from under an erased node. An erasure lists only the nodes that were still there.
    fn add_deleted_descendants(self, dots: &mut DotSet, now: &Doc) {
        let nodes = self.0;
        let (from, to) = (&VersionVector::new(), now.version());
        let alive = now.inner.store().live_in(Interval { from, to });
        let mut children: BTreeMap<Dot, Vec<Dot>> = BTreeMap::new();
        for (&node, (parent, own)) in &nodes {
            if let Some(parent) = parent.filter(|_| !own.iter().any(|&it| alive.contains(it))) {
                children.entry(parent).or_default().push(node);
            }
        }
        let mut open: Vec<Dot> = children
            .keys()
            .copied()
            .filter(|&it| dots.contains(it))
            .collect();
        while let Some(parent) = open.pop() {
            for node in children.remove(&parent).unwrap_or_default() {
                dots.insert(node);
                nodes[&node].1.iter().for_each(|&it| dots.insert(it));
                open.push(node);
            }
        }
    }
}
