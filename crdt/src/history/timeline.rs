//! A coarse history with one delta for each version, as a relay keeps it.

mod encoding;
mod erasure;

use super::compare::Comparison;
use super::removers::{Removed, Removers};
use super::{JournalError, restorations};
use crate::causal::{DotStore as _, Removal};
use crate::container::Body;
use crate::doc::Doc;
use crate::model::{Dot, DotRun, DotSet, Interval, MergeError, Minute, ReplicaId, VersionVector};
use crate::replica::Delta;
use crate::state::EventLog;

/// A version takes its predecessor's time if that is at most this much later. A greater step back means that a clock was wrong, and one
/// date in the future must not become the date of all later versions.
const SKEW_MAX_MS: u64 = 600_000;

/// The versions of a document, oldest first.
///
/// Unlike a [`Journal`](crate::Journal), it stores only the net change between two versions, with the author of each deletion.
/// Versions can be dropped without affecting the others. Recording an [erasure](crate::Edit::erase) removes the erased content
/// from every version.
///
/// ```
/// use driftwood_crdt::{Doc, ReplicaId, Timeline};
/// let (mut doc, mut timeline) = (Doc::new(ReplicaId::new(1)), Timeline::default());
/// for (time_ms, text) in [(1_000, "draft"), (2_000, "final ")] {
///     doc.edit(time_ms).text("body").insert(0, text)?;
///     let delta = doc.edit(time_ms).commit_encoded();
///     timeline = timeline.record(doc.clone(), &[delta], time_ms)?;
///     timeline.close();
/// }
/// assert_eq!(timeline.at(0)?.text("body").to_string(), "draft");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Timeline {
    versions: Vec<TimelineVersion>,
    /// Whether the next recording replaces the newest version.
    is_open: bool,
}

/// One version of a [`Timeline`].
#[derive(Clone, PartialEq, Debug)]
pub struct TimelineVersion {
    /// The digest of the version vector.
    pub id: u64,
    /// The time that was recorded with the version, in Unix milliseconds.
    pub time_ms: u64,
    /// The version's name, if it has one.
    pub label: Option<String>,
    /// The IDs of the changes since the previous version.
    changes: Vec<DotRun>,
    /// An encoded delta with the surviving content of those changes. Its only removals are the links of copies.
    content: Vec<u8>,
    decoded_bytes: u64,
    /// The content of the previous version that this one lacks.
    removed: Vec<Removed>,
}

impl TimelineVersion {
    /// Returns the IDs of the changes since the previous version, as one run for each replica.
    pub fn changes(&self) -> &[DotRun] {
        &self.changes
    }

    fn delta(&self) -> Result<Delta, JournalError> {
        decode(&self.content).map(|(delta, _)| delta)
    }

    /// Returns the version's content, and the dots that it removes.
    fn step(&self) -> Result<(Delta, DotSet), JournalError> {
        Ok((
            self.delta()?,
            self.removed.iter().map(|it| it.run).collect(),
        ))
    }

    /// Advances `doc` from the previous version to this one.
    fn apply(&self, doc: &mut Doc) -> Result<(), JournalError> {
        Ok(merge(doc, self.delta()?, &self.removed)?)
    }

    /// Returns the version that leads from `older` to `newer`, and advances `older` by it.
    fn between(older: &mut Doc, newer: &Doc, removers: &Removers) -> Result<Self, JournalError> {
        let (before, empty) = (older.version().clone(), VersionVector::new());
        let (old, new) = (older.inner.store(), newer.inner.store());
        let all = Interval {
            from: &empty,
            to: &before,
        };
        let is_text = |dot| matches!(old.body_of_dot(dot), Some(Body::Text(_)));
        let removed = removers.of(&old.live_in(all).difference(&new.live_in(all)), &is_text);

        let to: VersionVector = newer.version().difference(&before).collect();
        let from = to.iter().map(|(replica, _)| (replica, before.get(replica)));
        let mut delta = Delta::empty();
        delta.from = from.filter(|&(_, seq)| seq > 0).collect();
        (delta.to, delta.complete) = (to, false);
        let changes = delta
            .interval()
            .spans()
            .map(|(replica, first, last)| DotRun {
                start: Dot::new(replica, first),
                len: last + 1 - first,
            });
        let changes = changes.collect();
        let (from, to) = (&delta.from, &delta.to);
        new.add_links(Interval { from, to }, &mut delta.removals);

        // `older` may lack tombstones that the new content refers to, because they were erased or collected.
        let mut anchors = Vec::new();
        loop {
            delta.items = new.collect_with(delta.interval(), &anchors);
            let content = delta.encode();
            delta.items = Delta::empty().items;
            let (decoded, decoded_bytes) = decode(&content)?;
            match merge(older, decoded, &removed) {
                Ok(()) => {
                    return Ok(Self {
                        id: newer.version().digest(),
                        time_ms: 0,
                        label: None,
                        changes,
                        content,
                        decoded_bytes,
                        removed,
                    });
                }
                Err(MergeError::MissingAnchors { anchors: more })
                    if more.iter().any(|it| anchors.binary_search(it).is_err()) =>
                {
                    // A delta repeats only tombstones that precede it, and these may be those of any replica.
                    delta.from.clone_from(&before);
                    anchors.extend(more);
                    anchors.sort_unstable();
                    anchors.dedup();
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn decode(bytes: &[u8]) -> Result<(Delta, u64), JournalError> {
    let (delta, size) = Delta::decode_within(bytes, usize::MAX)?.ok_or(JournalError::Damaged)?;
    Ok((delta, size as u64))
}

/// Like [`TimelineVersion::step`], for a delta of the log.
fn step(bytes: &[u8]) -> Result<(Delta, DotSet), JournalError> {
    let (delta, _) = decode(bytes)?;
    let removed = delta
        .removals
        .values()
        .flat_map(|it| it.split_links().0)
        .copied()
        .collect();
    Ok((delta, removed))
}

fn merge(doc: &mut Doc, mut delta: Delta, removed: &[Removed]) -> Result<(), MergeError> {
    // A merge needs only the removed dots, so one change stands in for all the removing ones.
    let by = delta.to.iter().next().filter(|_| !removed.is_empty());
    if let Some((replica, seq)) = by {
        let (minute, runs) = (Minute::default(), Vec::new());
        let removal = delta.removals.entry(Dot::new(replica, seq));
        let runs = &mut removal.or_insert(Removal { minute, runs }).runs;
        runs.splice(..0, removed.iter().map(|it| it.run));
    }
    doc.take(delta, EventLog::silent()).map(drop)
}

/// Creates a document to apply versions to. Later versions may refer to tombstones that an erasure would otherwise drop.
fn empty_document() -> Doc {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    doc
}

fn replay(versions: &[TimelineVersion]) -> Result<Doc, JournalError> {
    let mut doc = empty_document();
    versions.iter().try_for_each(|it| it.apply(&mut doc))?;
    Ok(doc)
}

/// Returns who removed what in the `versions` that lead from one document to the other.
fn removers_of(versions: &[TimelineVersion], docs: (&Doc, &Doc)) -> Result<Removers, JournalError> {
    let mut removers = Removers::default();
    removers.add_recorded(versions.iter().flat_map(|it| &it.removed));
    restorations::follow(removers, docs, versions.iter().map(TimelineVersion::step))
}

impl Timeline {
    /// Returns the versions, oldest first.
    pub fn versions(&self) -> &[TimelineVersion] {
        &self.versions
    }

    /// Returns the version vector of the newest version.
    pub fn version(&self) -> VersionVector {
        let mut version = VersionVector::new();
        for run in self.versions.iter().flat_map(|it| &it.changes) {
            version.advance(run.start.replica, run.end() - 1);
        }
        version
    }

    /// Whether the next call of [`Self::record`] replaces the newest version.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Makes the newest version final.
    pub fn close(&mut self) {
        self.is_open = false;
    }

    /// Names the version at `index`, or removes its name.
    pub fn set_label(&mut self, index: usize, label: Option<String>) {
        self.is_open &= index + 1 < self.versions.len();
        self.versions[index].label = label;
    }

    /// Returns the memory that the versions take when they are all decoded.
    pub fn decoded_bytes(&self) -> u64 {
        let size = |it: &TimelineVersion| {
            it.decoded_bytes + (it.content.len() + size_of_val(&it.removed[..])) as u64
        };
        self.versions.iter().map(size).sum()
    }

    /// Records the state of `doc` as the newest version, unless it has no new changes. That version stays open until
    /// [`Self::close`]. O(document + timeline).
    ///
    /// `log` holds the encoded deltas since [`Self::version`]. They tell who deleted what. If some are missing, those deletions
    /// have no author.
    ///
    /// # Errors
    /// If the timeline is damaged, or conflicts with the document.
    pub fn record(
        mut self,
        mut doc: Doc,
        log: &[impl AsRef<[u8]>],
        time_ms: u64,
    ) -> Result<Self, JournalError> {
        let before = self.version();
        if before.includes(doc.version()) {
            return Ok(self);
        }
        if !doc.version().includes(&before) {
            // The document's store has lost changes that the timeline has.
            doc.merge(&replay(&self.versions)?.whole())?;
        }
        // An erased container consists of tombstones, but its path may hold an erased key.
        doc.keep_tombstones(false);

        let replaced = self.is_open.then(|| self.versions.pop()).flatten();
        let mut tip = replay(&self.versions)?;
        self.push((&mut tip, &doc), replaced.as_ref(), log, time_ms)?;
        drop(doc);

        let unrecorded = replaced.iter().map(|it| &*it.content);
        let unrecorded: Vec<&[u8]> = unrecorded.chain(log.iter().map(AsRef::as_ref)).collect();
        erasure::redact(&mut self.versions, tip, &before, &unrecorded)?;
        Ok(self)
    }

    /// Whether [`Self::append`] can record `doc`: the newest version is final, and `doc` is ahead of it and has no erasure.
    pub fn can_append(&self, doc: &Doc) -> bool {
        let before = self.version();
        !self.is_open
            && !doc.has_erasures()
            && doc.version().includes(&before)
            && *doc.version() != before
    }

    /// Like [`Self::record`], but it decodes no earlier version if it gets `newest`. That is the result of the previous call, which
    /// is valid until versions are recorded, dropped or redacted in another way.
    ///
    /// # Errors
    /// As [`Self::record`].
    ///
    /// # Panics
    /// Unless [`Self::can_append`].
    pub fn append(
        &mut self,
        (newest, doc): (Option<Doc>, &Doc),
        log: &[impl AsRef<[u8]>],
        time_ms: u64,
    ) -> Result<Doc, JournalError> {
        assert!(self.can_append(doc), "the document cannot be appended");
        let newest = newest.filter(|it| *it.version() == self.version());
        let mut tip = newest.map_or_else(|| replay(&self.versions), Ok)?;
        self.push((&mut tip, doc), None, log, time_ms)?;
        Ok(tip)
    }

    /// Adds the open version that leads from `tip` to `doc`, and advances `tip` by it.
    fn push(
        &mut self,
        (tip, doc): (&mut Doc, &Doc),
        replaced: Option<&TimelineVersion>,
        log: &[impl AsRef<[u8]>],
        time_ms: u64,
    ) -> Result<(), JournalError> {
        let mut removers = Removers::default();
        removers.add_recorded(replaced.iter().flat_map(|it| &it.removed));
        for bytes in log {
            removers.add_delta(&decode(bytes.as_ref())?.0);
        }
        let steps = replaced.into_iter().map(TimelineVersion::step);
        let steps = steps.chain(log.iter().map(|it| step(it.as_ref())));
        let removers = restorations::follow(removers, (tip, doc), steps)?;
        let previous_ms = self.versions.last().map_or(0, |it| it.time_ms);
        let is_skew = previous_ms.saturating_sub(time_ms) <= SKEW_MAX_MS;
        self.versions.push(TimelineVersion {
            time_ms: time_ms.max(if is_skew { previous_ms } else { 0 }),
            ..TimelineVersion::between(tip, doc, &removers)?
        });
        self.is_open = true;
        Ok(())
    }

    /// Removes from every version the content that `doc` has erased since [`Self::version`], without recording a version. This
    /// needs less memory than [`Self::record`], which takes the same arguments. Also returns whether a version has changed.
    ///
    /// # Errors
    /// If the timeline is damaged.
    pub fn redact(
        mut self,
        doc: Doc,
        log: &[impl AsRef<[u8]>],
    ) -> Result<(Self, bool), JournalError> {
        let since = self.version();
        let unrecorded: Vec<&[u8]> = log.iter().map(AsRef::as_ref).collect();
        let is_changed = erasure::redact(&mut self.versions, doc, &since, &unrecorded)?;
        Ok((self, is_changed))
    }

    /// Drops each version whose flag in `keep` is `false`, except the newest. Its changes become part of the next version.
    /// O(timeline).
    ///
    /// # Errors
    /// If the timeline is damaged.
    pub fn retain(mut self, keep: &[bool]) -> Result<Self, JournalError> {
        let count = self.versions.len();
        let is_kept = |index: usize| index + 1 == count || keep.get(index) != Some(&false);
        let Some(first) = (0..count).find(|&index| !is_kept(index)) else {
            return Ok(self);
        };
        let rest = self.versions.split_off(first);
        let mut newer = replay(&self.versions)?;
        let (mut older, mut merged) = (newer.clone(), Vec::new());
        for (index, version) in (first..).zip(rest) {
            version.apply(&mut newer)?;
            // A version whose predecessor stays is unchanged, unless it refers to tombstones that were just dropped.
            if is_kept(index) && merged.is_empty() && version.apply(&mut older).is_ok() {
                self.versions.push(version);
                continue;
            }
            let (time_ms, label) = (version.time_ms, version.label.clone());
            merged.push(version);
            if is_kept(index) {
                let removers = removers_of(&std::mem::take(&mut merged), (&older, &newer))?;
                self.versions.push(TimelineVersion {
                    time_ms,
                    label,
                    ..TimelineVersion::between(&mut older, &newer, &removers)?
                });
            }
        }
        Ok(self)
    }

    /// Rebuilds the version at `index`, for reading or for [`Doc::revert_to`]. O(timeline).
    ///
    /// # Errors
    /// If the timeline is damaged.
    pub fn at(&self, index: usize) -> Result<Doc, JournalError> {
        let mut doc = replay(&self.versions[..=index])?;
        doc.keep_tombstones(false);
        Ok(doc)
    }

    /// Prepares the differences between the versions at two indexes. `from` must not exceed `to`; `None` is an empty document.
    ///
    /// # Errors
    /// If the timeline is damaged.
    pub fn compare(&self, from: Option<usize>, to: usize) -> Result<Comparison, JournalError> {
        let (earlier, between) = self.versions[..=to].split_at(from.map_or(0, |it| it + 1));
        let old = replay(earlier)?;
        let mut new = old.clone();
        between.iter().try_for_each(|it| it.apply(&mut new))?;
        let removers = removers_of(between, (&old, &new))?;
        Ok(Comparison { old, new, removers })
    }

    /// Passes the uncompressed content of each version to `visit`, so that a caller can search all versions for a string.
    ///
    /// # Errors
    /// If the timeline is damaged.
    pub fn scan(&self, mut visit: impl FnMut(&[u8])) -> Result<(), JournalError> {
        for version in &self.versions {
            visit(&version.delta()?.canonical());
        }
        Ok(())
    }

    /// Passes the document at each version to `visit`, oldest first, while that returns `true`. Unlike [`Self::scan`], this shows
    /// a text in one piece, however it was typed. O(timeline).
    ///
    /// # Errors
    /// If the timeline is damaged.
    pub fn visit_states(&self, mut visit: impl FnMut(&Doc) -> bool) -> Result<(), JournalError> {
        let mut doc = empty_document();
        for version in &self.versions {
            version.apply(&mut doc)?;
            if !visit(&doc) {
                break;
            }
        }
        Ok(())
    }
}
