//! Seeds: initial content that every replica may write, but that appears only once in the merged document.
//!
//! A seed is the same delta on every replica, so it writes to generation 0 of each container. Where a key was deleted, a *supplement*
//! repeats that container's part in the current generation. Each supplement has its own replica ID, so that no content doubles if
//! two replicas know different deletions.

use super::Doc;
use super::edit::Edit;
use crate::container::{BodyPayload, Changes};
use crate::model::{
    Deleted, Dot, EditError, Key, Marker, MergeError, Path, PathSegment, ReplicaId,
};
use crate::replica::Delta;
use crate::state::ROOT;
use crate::util::hash;

impl Doc {
    /// Writes initial content that takes effect once, however many replicas write it. Returns the
    /// delta and its events, or `None` if the seed is already present. Deleted seed content stays
    /// deleted. Under a key that was deleted earlier, a new seed writes where an edit would.
    ///
    /// `fill` runs at least three times on an empty document and must be deterministic. The seed's replica
    /// ID derives from its name and content. Its time is zero, so it loses to concurrent writes.
    ///
    /// ```
    /// use driftwood_crdt::{Doc, ReplicaId};
    /// let (mut ann, mut ben) = (Doc::new(ReplicaId::new(1)), Doc::new(ReplicaId::new(2)));
    /// for doc in [&mut ann, &mut ben] {
    ///     doc.seed("welcome", |edit| edit.text("body").insert(0, "Hello"))?;
    /// }
    /// ann.merge(&ben.delta_since(ann.version()))?;
    /// assert_eq!(ann.text("body").to_string(), "Hello");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`SeedError::Changed`] if a different seed has this name, [`SeedError::NotTheSame`] if
    /// `fill` is not deterministic, or the error of `fill`. The document is then unchanged.
    pub fn seed<E: Into<SeedError>>(
        &mut self,
        name: &str,
        fill: impl Fn(&mut Edit<'_>) -> Result<(), E>,
    ) -> Result<Option<(Delta, Changes)>, SeedError> {
        self.seed_by(name, |mut doc| {
            fill(&mut doc.edit(0)).map_err(Into::into)?;
            Ok(doc)
        })
    }

    /// Like [`Self::seed`], for language bindings that cannot hold a borrowed [`Edit`]. `fill` receives an empty document,
    /// edits it at time 0 without committing, and returns it.
    ///
    /// # Errors
    /// See [`Self::seed`].
    pub fn seed_by<E: From<SeedError>>(
        &mut self,
        name: &str,
        fill: impl FnMut(Doc) -> Result<Doc, E>,
    ) -> Result<Option<(Delta, Changes)>, E> {
        self.seed_masked(name, 0, false, fill)
    }

    /// Like [`Self::seed_by`], but XORs `mask` into the hash of the content. If the name and the mask are derived from the content
    /// under a key, the replica ID reveals nothing.
    ///
    /// With `follows_deletions`, the seed needs no supplement, because it writes to the generations that an edit would. Its content
    /// then also depends on the deletions that this document has.
    #[doc(hidden)]
    pub fn seed_masked<E: From<SeedError>>(
        &mut self,
        name: &str,
        mask: u32,
        follows_deletions: bool,
        mut fill: impl FnMut(Doc) -> Result<Doc, E>,
    ) -> Result<Option<(Delta, Changes)>, E> {
        let draft = ReplicaId::new(hash(name.as_bytes()) & NAME_HALF);
        // The markers are another replica's, so the seed's delta leaves them out.
        let by = Dot::new(ReplicaId::new(!draft.get()), 1);
        let mut renewed = Vec::new();
        if self.inner.store().containers.has_deletions() {
            let filled = fill(Doc::new(draft))?;
            let (drafted, state) = (&filled.inner.store().containers, self.inner.store_mut());
            for path in drafted.subtree(ROOT).into_iter().map(|id| drafted.path(id)) {
                let marker = state.containers.marker_for(path.segments(), by);
                renewed.extend(marker.map(|it| (path, it)));
            }
            state.sweep();
        }
        let followed = renewed.drain(..if follows_deletions { renewed.len() } else { 0 });
        let markers: Vec<Marker> = followed.map(|it| it.1).collect();
        let mut run = |replica, markers: &[Marker]| -> Result<Delta, E> {
            let mut empty = Doc::new(replica);
            for &marker in markers {
                empty.inner.store_mut().add_marker(marker);
            }
            Ok(fill(empty)?.edit(0).commit())
        };
        let written = run(draft, &markers)?;
        if run(draft, &markers)? != written {
            return Err(SeedError::NotTheSame.into());
        }
        if written.is_empty() {
            return Ok(None);
        }
        let replica = draft.get() | (hash(&written.canonical()) ^ u64::from(mask)) & !NAME_HALF;
        let other = |id: u64| id & NAME_HALF == draft.get() && id != replica;
        if self.version().iter().any(|(id, _)| other(id.get())) {
            return Err(SeedError::Changed.into());
        }
        let mut delta = run(ReplicaId::new(replica), &markers)?;
        if self.version().includes(delta.to()) {
            return Ok(None);
        }
        if !renewed.is_empty() {
            let mut all = Doc::new(draft);
            all.merge(&delta).map_err(SeedError::from)?;
            for (path, _) in &renewed {
                let is_above = |it: &&(Path, Marker)| path.segments().starts_with(it.0.segments());
                let markers: Vec<Marker> = renewed.iter().filter(is_above).map(|it| it.1).collect();
                let mut supplement = run(supplement_id(replica, &markers), &markers)?;
                keep_only(&mut supplement, path.segments());
                all.merge(&supplement).map_err(SeedError::from)?;
            }
            delta = all.whole();
        }
        let changes = self.merge(&delta).map_err(SeedError::from)?;
        Ok(Some((delta, changes)))
    }
}

/// Derives a supplement's replica ID from its seed's, and from the markers of its container and that container's ancestors.
fn supplement_id(seed: u64, markers: &[Marker]) -> ReplicaId {
    let mut id = seed;
    for marker in markers {
        if let Deleted::Named {
            hash: name,
            generation,
        } = marker.deleted
        {
            id = hash(
                [id, name, generation.into()]
                    .map(u64::to_le_bytes)
                    .as_flattened(),
            );
        }
    }
    ReplicaId::new(id)
}

/// Reduces a delta to one container's link and content. Its other dots then count as deleted.
fn keep_only(delta: &mut Delta, path: &[PathSegment]) {
    // For each container, the part of `path` that is left below it, unless it lies beside that path.
    let mut rests = vec![Some(path)];
    for entry in &delta.items.table {
        rests.push(match rests[entry.parent as usize] {
            Some([next, rest @ ..]) => (*next == entry.segment).then_some(rest),
            inside_or_beside => inside_or_beside,
        });
    }
    (delta.items.bodies).retain_mut(|(number, body)| match (rests[*number as usize], body) {
        (Some([]), _) => true,
        (
            Some(
                [
                    PathSegment {
                        key: Key::Name(name),
                        kind,
                    },
                ],
            ),
            BodyPayload::Map { values, children },
        ) => {
            values.clear();
            children.retain(|link| *link.key.0 == **name && link.key.1.kind == *kind);
            !children.is_empty()
        }
        _ => false,
    });
    delta.items.erasures.clear();
    delta.items.markers.clear();
    delta.removals.clear();
    delta.complete = false;
}

/// A seed's replica ID has a hash of the seed's name in its high 32 bits and a hash of its content in the low 32 bits. This
/// mask selects the name hash.
///
/// Ordinary replica IDs are random, so they rarely match a given name hash: in about 1 of 130,000 documents that have 32,768
/// replicas each.
const NAME_HALF: u64 = 0xffff_ffff_0000_0000;

/// An error from [`Doc::seed`]. The document is unchanged.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SeedError {
    /// A seed with this name but different content already exists.
    #[error("this document was seeded differently under this name; give the new seed a new name")]
    Changed,
    /// The seed is not deterministic.
    #[error("a seed must be deterministic: do not use clocks or random numbers")]
    NotTheSame,
    /// One of the seed's writes failed.
    #[error(transparent)]
    Edit(#[from] EditError),
    /// A Rust type could not be written.
    #[cfg(feature = "serde")]
    #[error(transparent)]
    Assign(#[from] super::serde::AssignError),
    /// The seed would exceed a limit of the document.
    #[error(transparent)]
    Merge(#[from] MergeError),
}
