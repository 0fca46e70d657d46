//! Gives the three-way merge to edits that have crossed on their way to the relay.
//!
//! A mirror merges into a note that is in sync, but the result reaches the relay later. The CRDT combines it with concurrent edits
//! character by character, which can yield a value that nobody typed. The note's log still has each side: a delta lists the
//! changes that it depends on, so replaying a part of the log restores any author's version and the common base.
//!
//! Each edit by a mirror is a *save*, and also sets the register [`SAVED_BY`]. A mirror resolves every crossing that it knows before
//! it saves. Only the saves that no later save has seen can therefore be unresolved, and those are the register's concurrent values.
//! The [`Resolution`] depends only on the log, so all mirrors compute the same one. Storing it is a save too, so two repairs that
//! cross are resolved in turn. Edits by other clients that cross only each other stay as the CRDT has merged them.

use std::cmp::Reverse;

use anyhow::Result;
use driftwood_client::DocumentName;
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};
use serde::{Deserialize, Serialize};

use crate::batch::Batch;
use crate::markdown::{self, Markdown};
use crate::note::{FILE, SAVED_BY};

/// A change that is stored, but that the relay may not have yet.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Unconfirmed {
    pub(super) path: String,
    /// The hash of the file that was merged or deleted. It is empty for a repair.
    pub(super) base: String,
    /// `None` if the file was deleted.
    pub(super) edit: Option<Receipt>,
}

/// Identifies a save in its note's log.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The note's encoded version right after the save.
    after: Vec<u8>,
    /// The replica that saved. Format 2 of the state lacks it, and its edits did not set [`SAVED_BY`].
    #[serde(default)]
    replica: Option<u64>,
}

impl Receipt {
    /// Returns whether the note has changed since the save, and the log cannot tell which of those changes crossed it.
    pub(super) fn is_untraceable(&self, doc: &Doc, log: &[Delta]) -> bool {
        let Ok(after) = VersionVector::decode(&self.after) else {
            return true;
        };
        let replica = self.replica.map(ReplicaId::new);
        let save = || replica.and_then(|it| Save::find(log, Dot::new(it, after.get(it))));
        *doc.version() != after && doc.version().includes(&after) && save().is_none()
    }
}

/// Makes `file` the content of a note, as a save by the mirror `name`.
pub(super) fn save(doc: &mut Doc, file: &Markdown, name: &str, now_ms: u64) -> Result<Receipt> {
    let current = Markdown::of(doc);
    file.write(&mut doc.edit(now_ms), &current)?;
    doc.edit(now_ms).map(FILE).set(SAVED_BY, name)?;
    Ok(Receipt {
        after: doc.version().encode(),
        replica: Some(doc.replica().get()),
    })
}

/// Returns whether the mirror `name` made one of the saves that may be unresolved.
pub(super) fn is_saved_by(doc: &Doc, name: &str) -> bool {
    let saves = doc.map(FILE).conflicts(SAVED_BY);
    saves.iter().any(|it| it.value.as_str() == Some(name))
}

/// The three-way merge of crossed edits.
#[derive(Debug, PartialEq)]
pub(super) struct Resolution {
    pub(super) content: Vec<u8>,
    /// The versions of the file that conflict with `content`.
    pub(super) rejected: Vec<Vec<u8>>,
}

impl Resolution {
    /// Returns `None` if no edits have crossed, or if the note already has their three-way merge.
    pub(super) fn of(batch: &Batch, document: &DocumentName, doc: &Doc) -> Result<Option<Self>> {
        Ok(if doc.map(FILE).has(SAVED_BY) {
            Self::from_log(doc, &batch.log(document)?)
        } else {
            None
        })
    }

    fn from_log(doc: &Doc, log: &[Delta]) -> Option<Self> {
        let dots = doc.map(FILE).conflicts(SAVED_BY).into_iter();
        let mut saves: Vec<_> = dots.filter_map(|it| Save::find(log, it.dot)).collect();
        match &saves[..] {
            [] => return None,
            [only] if version_without(log, [only]) == only.before => return None,
            _ => {}
        }
        // An earlier save wins a conflict. Saves that other clients have built on come first, and then those that knew the most.
        let size = |version: &VersionVector| version.ahead_of(&VersionVector::new());
        saves.sort_by_cached_key(|it| {
            let independent =
                size(&version_without(log, [it])) + size(&it.after) - size(&it.before);
            (independent, Reverse(size(&it.before)), it.dot)
        });
        let mut version = version_without(log, &saves);
        let (mut content, mut rejected) = (render_at(log, &version)?, Vec::new());
        for (index, save) in saves.iter().enumerate() {
            version.merge(&save.after);
            let (base, ours) = (render_at(log, &save.before)?, render_at(log, &save.after)?);
            let combined = render_at(log, &version)?;
            // Lines that both sides added in one place can stay in the order that the CRDT gave them.
            let merged = markdown::merge(&base, &content, &ours).filter(|it| *it == combined);
            let merged = merged.or_else(|| markdown::merge(&base, &ours, &content));
            // Other clients saw the CRDT's result. If their later edits fit only that, it stays.
            version = version_without(log, &saves[index + 1..]);
            let later = render_at(log, &version)?;
            let rebased = markdown::merge(&combined, merged.as_ref().unwrap_or(&content), &later);
            if merged.is_none() || rebased.is_none() {
                rejected.push(ours);
            }
            if rebased.is_none() && content != base {
                rejected.push(content);
            }
            content = rebased.unwrap_or(later);
        }
        (!rejected.is_empty() || content != Markdown::of(doc).render())
            .then_some(Self { content, rejected })
    }
}

/// A save, with the versions of the note that its author had before and after it.
struct Save {
    dot: Dot,
    before: VersionVector,
    after: VersionVector,
}

impl Save {
    /// Returns `None` if a checkpoint has merged the save, or a change that it depends on, with later changes.
    fn find(log: &[Delta], dot: Dot) -> Option<Self> {
        let index = log.iter().position(|it| it.to().contains(dot))?;
        let delta = Some(&log[index]).filter(|it| it.to().len() == 1 && !it.from().is_empty())?;
        // A delta may omit the dependencies that those of its author's earlier deltas imply.
        let (mut before, mut recorded) = (delta.from().clone(), VersionVector::new());
        for earlier in log[..index].iter().rev() {
            if before.includes(earlier.to()) {
                before.merge(earlier.from());
                recorded.merge(earlier.to());
            }
        }
        let mut after = before.clone();
        after.merge(delta.to());
        (recorded == before).then_some(Self { dot, before, after })
    }
}

/// Returns the latest version that has none of these saves, and no change that depends on one.
fn version_without<'a>(
    log: &[Delta],
    saves: impl IntoIterator<Item = &'a Save> + Copy,
) -> VersionVector {
    let mut version = VersionVector::new();
    for delta in log {
        if version.includes(delta.from())
            && !saves.into_iter().any(|it| delta.to().contains(it.dot))
        {
            version.merge(delta.to());
        }
    }
    version
}

/// Returns the note's file at an earlier version, or `None` if the log's deltas do not add up to that version.
fn render_at(log: &[Delta], version: &VersionVector) -> Option<Vec<u8>> {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    for delta in log.iter().filter(|it| version.includes(it.to())) {
        doc.merge(delta).ok()?;
    }
    (doc.version() == version).then(|| Markdown::of(&doc).render())
}

#[cfg(test)]
mod tests;
