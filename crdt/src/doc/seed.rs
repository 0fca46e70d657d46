//! Seeds: initial content that every replica may write, but that appears only once in the merged document.

use super::edit::Edit;
use super::Doc;
use crate::container::Changes;
use crate::model::{Dot, EditError, MergeError, ReplicaId};
use crate::replica::Delta;
use crate::util::hash;

impl Doc {
    /// Writes initial content that takes effect once, however many replicas write it. Returns the
    /// delta and its events, or `None` if the seed is already present. Deleted content stays
    /// deleted.
    ///
    /// `fill` runs three times on an empty document and must be deterministic. The seed's replica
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
    /// With `follows_deletions`, the seed writes to the generations that an edit would, so its content also depends on the deletions
    /// that this document has. `fill` may then run a fourth time.
    #[doc(hidden)]
    pub fn seed_masked<E: From<SeedError>>(
        &mut self,
        name: &str,
        mask: u32,
        follows_deletions: bool,
        mut fill: impl FnMut(Doc) -> Result<Doc, E>,
    ) -> Result<Option<(Delta, Changes)>, E> {
        let draft = ReplicaId::new(hash(name.as_bytes()) & NAME_HALF);
        let (containers, mut markers) = (&self.inner.store().containers, Vec::new());
        if follows_deletions && containers.has_deletions() {
            let filled = fill(Doc::new(draft))?;
            // The markers are another replica's, so the seed's delta leaves them out.
            let by = Dot::new(ReplicaId::new(!draft.get()), 1);
            markers = containers.markers_for(&filled.inner.store().containers, by);
        }
        let mut run = |replica| -> Result<Delta, E> {
            let mut empty = Doc::new(replica);
            for &marker in &markers {
                empty.inner.store_mut().add_marker(marker);
            }
            Ok(fill(empty)?.edit(0).commit())
        };
        let written = run(draft)?;
        if run(draft)? != written {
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
        let delta = run(ReplicaId::new(replica))?;
        if self.version().includes(delta.to()) {
            return Ok(None);
        }
        let changes = self.merge(&delta).map_err(SeedError::from)?;
        Ok(Some((delta, changes)))
    }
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
