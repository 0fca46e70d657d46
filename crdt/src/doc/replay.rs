//! Replays the commits of a copy on the relay's state, without a commit that the relay has refused.
//!
//! A replica's dots are contiguous, so the commits after the refused one move to new replica IDs. A moved dot keeps its
//! sequence number. A skipped dot keeps its old ID, which no document then has, and leaves a hole under the new one.

mod encoding;
mod gaps;
mod losses;
mod renumber;
mod tallies;
mod trim;

use super::Doc;
use super::set_aside::{SetAside, SkippedWork};
use crate::limits::DERIVED_IDS;
use crate::model::{
    Dot, DotRun, DotSet, Interval, MergeError, ReplicaId, Timestamp, VersionVector,
};
use crate::replica::Delta;
use crate::state::EventLog;
use crate::util::mix;
use gaps::Gaps;
pub(super) use gaps::{Filling, edit_cells};
use losses::Losses;
pub(super) use renumber::Renumbering;
use tallies::Tallies;
pub(super) use trim::dots_between;

/// Rebuilds a copy of a document without a refused commit, and keeps the later commits that do not need it.
///
/// Start from the relay's state, under a replica ID that has not been used. Pass each commit of the old copy to
/// [`Self::apply`], and upload the merged deltas in that order.
///
/// ```
/// use driftwood_crdt::{Doc, Dot, Replay, Replayed, ReplicaId};
/// let mut old = Doc::new(ReplicaId::new(1));
/// old.edit(1).map("meta").set("author", "ada")?;
/// let mut doc = Doc::new(ReplicaId::new(2));
/// doc.merge(&old.edit(1).commit())?; // accepted
///
/// let first = Dot::new(old.replica(), old.version().get(old.replica()) + 1);
/// old.edit(2).map("meta").set("author", "eve")?;
/// let refused = old.edit(2).commit();
/// old.edit(3).map("meta").set("title", "Trip")?;
/// let later = old.edit(3).commit();
///
/// let mut replay = Replay::new(doc.version(), first, 4);
/// assert_eq!(replay.apply(&mut doc, &refused), Replayed::Skipped);
/// assert!(matches!(replay.apply(&mut doc, &later), Replayed::Merged(_)));
/// assert_eq!(doc.map("meta").get("author").unwrap().as_str(), Some("ada"));
/// assert!(doc.map("meta").has("title"));
/// assert!(replay.take_skipped(&doc).is_some());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Replay {
    refused: Dot,
    now_ms: u64,
    /// The version of the result. A replica's first moved or skipped dot follows its entry here.
    version: VersionVector,
    /// The last moved or skipped dot of each replica that has one, under its old ID.
    covered: VersionVector,
    skipped: DotSet,
    gaps: Gaps,
    losses: Losses,
    tallies: Tallies,
    /// The content of the skipped commits. It is never encoded.
    work: SkippedWork,
}

/// The result of replaying one commit.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant, reason = "most commits are merged")]
pub enum Replayed {
    /// The delta as it was merged. It is valid on top of the earlier ones.
    Merged(Delta),
    /// The document already had the commit, under its old or its new dots.
    Present,
    /// The commit is left out; see [`Replay::take_skipped`].
    Skipped,
}

/// What a replay has done with a dot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The dot is unchanged, or belongs to no commit that the replay has covered.
    Kept,
    /// The change has this dot now.
    Moved(Dot),
    /// The change is left out.
    Skipped,
}

impl Replay {
    /// Starts a replay. `base` is the version of the relay's state, and `refused` the first refused dot.
    ///
    /// The relay's state must have every change that the old copy has received from the relay. Otherwise another user's change
    /// could be skipped or moved.
    pub fn new(base: &VersionVector, refused: Dot, now_ms: u64) -> Self {
        Self {
            refused,
            now_ms,
            version: base.clone(),
            covered: VersionVector::new(),
            skipped: DotSet::new(),
            gaps: Gaps::default(),
            losses: Losses::default(),
            tallies: Tallies::default(),
            work: SkippedWork::default(),
        }
    }

    /// Returns the first refused dot.
    pub fn refused(&self) -> Dot {
        self.refused
    }

    /// Returns the time at which the replay started, in Unix milliseconds.
    pub fn time_ms(&self) -> u64 {
        self.now_ms
    }

    /// Replays one commit of the old copy. Call it for each commit, in causal order. `doc` starts as the relay's state.
    ///
    /// A commit that does not depend on the refused dot is merged unchanged. Any other is renumbered and merged, unless it
    /// needs a skipped commit, has new dots of several replicas or of a derived ID, or does not merge.
    pub fn apply(&mut self, doc: &mut Doc, commit: &Delta) -> Replayed {
        self.replay(Some(doc), commit, None)
    }

    /// Like [`Self::apply`]. The old copy supplies a tombstone that `doc` has dropped, or a path that the commit omits.
    pub fn apply_with_copy(&mut self, doc: &mut Doc, commit: &Delta, old: &Doc) -> Replayed {
        self.replay(Some(doc), commit, Some(old))
    }

    /// Like [`Self::apply`], without merging, so that the result can pass through a later replay. Returns `None` if the commit is
    /// skipped, and an empty delta if the replay has already moved it.
    pub fn translate(&mut self, commit: &Delta) -> Option<Delta> {
        match self.replay(None, commit, None) {
            Replayed::Merged(delta) => Some(delta),
            Replayed::Present => Some(Delta::empty()),
            Replayed::Skipped => None,
        }
    }

    /// Returns what has become of a dot of the old copy.
    pub fn fate(&self, dot: Dot) -> Fate {
        match self.first_part(DotRun::of(dot)).start {
            new if new != dot => Fate::Moved(new),
            _ if self.skipped.contains(dot) => Fate::Skipped,
            _ => Fate::Kept,
        }
    }

    /// Whether a version of the old copy includes the refused dot, or a moved or skipped one.
    pub fn affects(&self, version: &VersionVector) -> bool {
        let mut entries = self.covered.iter().map(|it| it.0);
        entries.any(|replica| version.get(replica) > self.version.get(replica))
            || version.contains(self.refused) && !self.version.contains(self.refused)
    }

    /// Takes the commits that were skipped since the last call. `doc` is the document after the replay. O(document) if there
    /// are any.
    pub fn take_skipped(&mut self, doc: &Doc) -> Option<SetAside> {
        std::mem::take(&mut self.work).set_aside(doc, None)
    }

    /// Like [`Self::take_skipped`]. The old copy supplies the tombstones that `doc` has dropped, without which an insertion may lose its container.
    pub fn take_skipped_with_copy(&mut self, doc: &Doc, old: &Doc) -> Option<SetAside> {
        std::mem::take(&mut self.work).set_aside(doc, Some(old))
    }

    /// Renumbers the skipped commits for a later replay. Call it before [`Self::take_skipped`] with that replay's document.
    pub fn follow(&mut self, later: &Self) {
        self.work.renumber(&|run| later.first_part(run));
    }

    /// Returns the new dots of the longest start of `run` that has a single fate.
    pub(super) fn first_part(&self, run: DotRun) -> DotRun {
        let Dot { replica, seq } = run.start;
        let (kept, covered) = (self.version.get(replica), self.covered.get(replica));
        let up_to = |end: u64| DotRun {
            len: run.len.min(end - seq),
            ..run
        };
        if seq > covered {
            return run;
        }
        if seq <= kept {
            return up_to(kept + 1);
        }
        match self.skipped.parts_in(run).next() {
            Some(part) if part.start == run.start => part,
            next => DotRun {
                start: Dot::new(self.new_id(replica), seq),
                ..up_to(next.map_or(covered + 1, |it| it.start.seq))
            },
        }
    }

    /// Derives the ID under which a replica's commits continue. The encoding specifies this.
    fn new_id(&self, old: ReplicaId) -> ReplicaId {
        let refused = mix(mix(self.refused.replica.get()) ^ self.refused.seq);
        let id = mix(refused ^ old.get());
        ReplicaId::new(if DERIVED_IDS.contains(&id) { !id } else { id })
    }

    fn replay(&mut self, mut doc: Option<&mut Doc>, commit: &Delta, old: Option<&Doc>) -> Replayed {
        if let Some(have) = doc.as_deref().map(Doc::version) {
            for (replica, seq) in commit.to.iter() {
                if self.covered.get(replica) == 0 {
                    self.version.advance(replica, seq.min(have.get(replica)));
                }
            }
            if have.includes(&commit.to) {
                return Replayed::Present;
            }
        }
        let depends = self.affects(&commit.from) || self.affects(&commit.to);
        if !depends && let Some(merged) = self.merge(doc.as_deref_mut(), commit.clone(), old) {
            return merged;
        }
        let floor = |replica| self.version.get(replica).max(self.covered.get(replica));
        let (news, absent) = trim::after(commit, &floor);
        let new = dots_between(&news.from, &news.to);
        let Some(first) = new.runs().next() else {
            let is_skipped = dots_between(&commit.from, &commit.to).meets(&self.skipped);
            return if is_skipped {
                Replayed::Skipped
            } else {
                Replayed::Present
            };
        };
        self.covered.merge(&news.to);
        self.work.note_erasures(commit, &self.skipped);
        // Several replicas may write the dots of a derived ID, and a delta of several replicas may hold other users' changes.
        let author = first.start.replica;
        let can_move = depends
            && news.to.len() == 1
            && commit.from.get(author) < first.start.seq
            && !first.contains(self.refused)
            && !DERIVED_IDS.contains(&author.get());
        if can_move
            && let Some(merged) = self.move_commit(commit, &news, &absent, doc.as_deref_mut(), old)
        {
            return merged;
        }
        self.skipped.extend(&new);
        self.skip(&news, &absent, doc.as_deref());
        Replayed::Skipped
    }

    /// Renumbers and merges `news`, which is the new part of a commit. Returns `None` if it must be skipped.
    fn move_commit(
        &mut self,
        commit: &Delta,
        news: &Delta,
        absent: &DotSet,
        doc: Option<&mut Doc>,
        old: Option<&Doc>,
    ) -> Option<Replayed> {
        let (filled, fillings) = self.gaps.fill(news, old);
        let (mut delta, absent, is_free) = self.renumbered(&filled, absent, doc.as_deref());
        let (author, last) = news.to.iter().next()?;
        let last = Dot::new(self.new_id(author), last);
        let is_trimmed = commit.to.len() > 1 || commit.from.get(author) < news.from.get(author);
        self.move_span(&mut delta, commit, last, is_trimmed);
        let minute = Timestamp::new(self.now_ms, 0).into();
        for run in absent.runs() {
            losses::add_removal(&mut delta, last, run, minute);
        }
        let mut tallies = self.tallies.clone();
        if !is_free || !tallies.adjust(self, &mut delta, doc.as_deref()) {
            return None;
        }
        let settled = self.losses.hand_over(&mut delta, &self.skipped, minute);
        let merged = self.merge(doc, delta, old)?;
        self.losses.settle(&settled);
        self.tallies = tallies;
        for mut filling in fillings {
            self.gaps.close(filling);
            filling.neighbour = self.first_part(DotRun::of(filling.neighbour)).start;
            self.work.place_beside(filling);
        }
        Some(merged)
    }

    /// Renumbers a commit, and those of the `absent` dots that it has removed itself. Also returns whether it needs no skipped commit.
    fn renumbered(
        &mut self,
        news: &Delta,
        absent: &DotSet,
        doc: Option<&Doc>,
    ) -> (Delta, DotSet, bool) {
        let (mut delta, part) = (news.clone(), |run| self.first_part(run));
        let mut numbers = Renumbering::new(&part);
        numbers.delta(&mut delta);
        let mut absent = numbers.set(absent).difference(&self.losses.lost);
        if let Some(doc) = doc.filter(|_| !absent.is_empty()) {
            let mut there = doc.inner.store().holders(&absent);
            there.extend(&self.skipped);
            absent = absent.intersection(&there);
        }
        let is_free = !numbers.is_torn
            && !numbers.named.meets(&self.skipped)
            && !self.losses.are_revived_by(&delta, &numbers.revived)
            && !self.losses.are_needed_by(&delta);
        let renamed = numbers.renamed;
        self.losses.rename_markers(&mut delta, &renamed);
        (delta, absent, is_free)
    }

    /// Gives a renumbered commit its versions. `last` is its last new dot.
    fn move_span(&self, delta: &mut Delta, commit: &Delta, last: Dot, is_trimmed: bool) {
        // A commit omits the dependencies that its frontier implies, which a skipped commit no longer does.
        let mut needs_all = is_trimmed || self.version.get(last.replica) == 0;
        (delta.from, delta.to) = Default::default();
        for (mut replica, mut seq) in commit.from.iter() {
            if self.covered.get(replica) > 0 && seq > self.version.get(replica) {
                needs_all |= self.skipped.contains(Dot::new(replica, seq));
                replica = self.new_id(replica);
                seq = seq.min(self.version.get(replica));
            }
            delta.from.advance(replica, seq);
        }
        if needs_all {
            delta.from.merge(&self.version);
        }
        delta.to.advance(last.replica, last.seq);
    }

    /// Adds a delta to the result. Returns `None` if it does not merge.
    fn merge(
        &mut self,
        doc: Option<&mut Doc>,
        mut delta: Delta,
        old: Option<&Doc>,
    ) -> Option<Replayed> {
        let is_present = doc
            .as_ref()
            .is_some_and(|it| it.version().includes(&delta.to));
        if let Some(doc) = doc.filter(|_| !is_present) {
            match doc.merge_with_effects(&delta, EventLog::silent()) {
                Ok(_) => {}
                Err(MergeError::MissingAnchors { anchors }) => {
                    let before = doc.version().clone();
                    let anchors = restore_anchors(doc, old?, &delta, anchors)?;
                    doc.merge_with_effects(&delta, EventLog::silent()).ok()?;
                    delta = doc.delta_with_anchors(&before, &anchors);
                }
                Err(_) => return None,
            }
        }
        for (replica, seq) in delta.to.iter() {
            if self.covered.get(replica) == 0 {
                self.version.advance(replica, seq);
            }
        }
        Some(if is_present {
            Replayed::Present
        } else {
            Replayed::Merged(delta)
        })
    }

    /// Records what later commits need to know about a skipped one, and keeps its content.
    fn skip(&mut self, news: &Delta, absent: &DotSet, doc: Option<&Doc>) {
        let (mut delta, mut removed, _) = self.renumbered(news, absent, doc);
        removed.extend(&losses::removed_by(&delta));
        self.gaps.add(news);
        let mut tallies = std::mem::take(&mut self.tallies);
        let continued = tallies.skip(self, &mut delta, &removed, doc);
        self.tallies = tallies;
        let mut gone = removed.clone();
        for it in &continued {
            gone.subtract_run(DotRun::of(it.1));
        }
        gone.extend(&self.losses.replaced_by(&gone));
        self.losses.add(&delta, &removed, &self.skipped, doc);
        for (tally, earlier) in continued {
            self.losses.replace(tally, DotRun::of(earlier));
        }
        self.work.push(delta, &gone);
    }
}

/// Takes from the old copy the tombstones that a delta needs, including the `missing` ones. Returns their dots.
pub(super) fn restore_anchors(
    doc: &mut Doc,
    old: &Doc,
    delta: &Delta,
    missing: Vec<Dot>,
) -> Option<Vec<Dot>> {
    let mut anchors = missing;
    anchors.extend(delta.anchors());
    anchors.retain(|&it| doc.version().contains(it));
    let (mut tombstones, from) = (Delta::empty(), old.version());
    let nothing = Interval {
        from,
        to: &tombstones.to,
    };
    tombstones.items = old.inner.store().collect_with(nothing, &anchors);
    doc.restore_tombstones(&tombstones).ok()?;
    Some(anchors)
}
