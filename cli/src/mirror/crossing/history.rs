//! Reads earlier versions of a note from its log, as far as the log still has them.

use std::collections::{BTreeMap, BTreeSet};

use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};

use super::record::Head;
use crate::markdown::Markdown;

/// A note's deltas in causal order. A catch-up or a checkpoint may have combined any of them.
#[derive(Clone, Copy)]
pub(super) struct History<'a>(pub(super) &'a [Delta]);

/// Edits by apps that know the same edits by mirrors. They are merged as one, because a browser stores each keystroke.
pub(super) struct Group {
    /// The indexes of the edits in the log.
    members: BTreeSet<usize>,
    /// The version that the apps had after these edits.
    pub(super) after: VersionVector,
    /// The version with these edits, and all others that know no further edit by a mirror.
    pub(super) with_peers: VersionVector,
}

impl History<'_> {
    /// Returns `None` if the deltas do not add up to this version.
    pub(super) fn doc_at(self, version: &VersionVector) -> Option<Doc> {
        let mut doc = empty_note();
        for delta in self.0.iter().filter(|it| version.includes(it.to())) {
            if doc.version().includes(delta.from()) {
                doc.merge(delta).ok()?;
            } else {
                // An upload can list changes as dependencies that arrived only after the edit.
                let mut delta = delta.clone();
                delta.set_dependencies(doc.version());
                doc.merge(&delta).ok()?;
            }
        }
        (doc.version() == version).then_some(doc)
    }

    pub(super) fn text_at(self, version: &VersionVector) -> Option<Vec<u8>> {
        Some(Markdown::of(&self.doc_at(version)?).render())
    }

    /// Returns the version that the sender of the first delta with this dot had.
    pub(super) fn first_with(self, dot: Dot) -> Option<VersionVector> {
        let delta = self.0.iter().find(|it| it.to().contains(dot))?;
        Some(self.with_dependencies(delta.to().clone()))
    }

    /// Returns whether a change outside `version` was made without knowing `dot`.
    pub(super) fn has_crossed(self, dot: Dot, version: &VersionVector) -> bool {
        !version.includes(&self.without([dot]))
    }

    /// Groups the changes outside `covered`. A group comes after those that know less.
    pub(super) fn groups(self, covered: &VersionVector) -> Option<Vec<Group>> {
        let (mut doc, mut dots) = (empty_note(), BTreeSet::new());
        for delta in self.0 {
            doc.merge(delta).ok()?;
            dots.extend(Head::all(&doc).iter().map(|it| it.dot));
        }
        let edits: Vec<_> = dots.iter().map(|&it| (it, self.without([it]))).collect();
        let mut groups: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (index, delta) in self.0.iter().enumerate() {
            if !covered.includes(delta.to()) {
                let unknown = edits.iter().filter(|it| it.1.includes(delta.to()));
                let unknown: Vec<_> = unknown.map(|it| it.0).collect();
                let key = (edits.len() - unknown.len(), unknown);
                groups.entry(key).or_default().insert(index);
            }
        }
        let groups = groups.into_iter().map(|((_, unknown), members)| Group {
            after: self.with_dependencies(sum(members.iter().map(|&it| &self.0[it]))),
            with_peers: self.without(unknown),
            members,
        });
        Some(groups.collect())
    }

    /// Takes a group's edits out of a version.
    pub(super) fn before(self, group: &Group, version: &VersionVector) -> VersionVector {
        let deltas = self.0.iter().enumerate();
        let rest =
            deltas.filter(|(at, it)| version.includes(it.to()) && !group.members.contains(at));
        sum(rest.map(|it| it.1))
    }

    /// Completes a version, because a delta may omit the dependencies that those of its author's earlier deltas imply.
    fn with_dependencies(self, mut version: VersionVector) -> VersionVector {
        for delta in self.0.iter().rev() {
            if version.includes(delta.to()) {
                version.merge(delta.from());
            }
        }
        version
    }

    /// Returns the latest version that has none of these dots, and no change that depends on one.
    fn without(self, dots: impl IntoIterator<Item = Dot>) -> VersionVector {
        let (dots, mut version) = (Vec::from_iter(dots), VersionVector::new());
        for delta in self.0 {
            if version.includes(delta.from()) && !dots.iter().any(|it| delta.to().contains(*it)) {
                version.merge(delta.to());
            }
        }
        version
    }
}

/// Returns the changes that both versions have.
pub(super) fn common(a: &VersionVector, b: &VersionVector) -> VersionVector {
    let entries = a.iter().map(|(id, seq)| (id, seq.min(b.get(id))));
    entries.filter(|it| it.1 > 0).collect()
}

fn sum<'a>(deltas: impl Iterator<Item = &'a Delta>) -> VersionVector {
    let mut version = VersionVector::new();
    deltas.for_each(|it| version.merge(it.to()));
    version
}

fn empty_note() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc
}
