//! Commits, exports and merges deltas for any `DotStore`. This is the general code that the fast paths fall back to.

mod delta;

use crate::causal::{Change, ChangePosition, DotStore, RemovalLog};
use crate::limits::{self, Limit};
use crate::model::VersionVector;
use crate::model::{Dot, DotRun, DotSet, Interval, MergeError, Minute, ReplicaId, Timestamp};
pub use delta::Delta;
pub(crate) use delta::Heads;

/// A replica of a CRDT: a [`DotStore`] with its version vector and removal log.
///
/// [`Doc`](crate::Doc) wraps one for a tree of containers. A primitive CRDT can be used alone in
/// the same way:
///
/// ```
/// use driftwood_crdt::primitives::{OrSet, Replicated};
/// use driftwood_crdt::ReplicaId;
///
/// let mut here: Replicated<OrSet<&str>> = Replicated::new(ReplicaId::new(1));
/// let mut there: Replicated<OrSet<&str>> = Replicated::new(ReplicaId::new(2));
/// let (_, added) = here.edit(0, |set, change| set.add("milk", change));
/// there.merge(&added)?;
/// assert!(there.store().has(&"milk"));
/// # Ok::<(), driftwood_crdt::MergeError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Replicated<S> {
    replica: ReplicaId,
    version: VersionVector,
    store: S,
    removals: RemovalLog,
    /// The timestamp of this replica's last edit.
    stamp: Timestamp,
    /// The sequence number of the last committed local change.
    committed: u64,
    /// The frontier that the uncommitted changes depend on, apart from what this replica's earlier deltas imply.
    news: VersionVector,
    /// The remote part of the causal frontier: the entries that no other known change implies. Together with this replica's own entry,
    /// they imply the whole version. The next delta lists them, and so do later ones until a local change implies them.
    late: VersionVector,
    /// The current or latest edit, reused to avoid setup costs per keystroke.
    change: Change,
}

/// The causal state of a replica between two edits, to which a rollback returns.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaPosition {
    version: VersionVector,
    stamp: Timestamp,
    committed: u64,
    news: VersionVector,
    late: VersionVector,
    change: ChangePosition,
}

/// An upper bound on the number of dots that one edit uses. An edit may start only if this many sequence numbers remain below
/// `SEQ_MAX`.
const SEQ_ROOM: u64 = 1 << 40;

impl<S: DotStore> Replicated<S> {
    /// Creates an empty replica that writes under the ID `replica`.
    pub fn new(replica: ReplicaId) -> Self {
        Self {
            replica,
            version: VersionVector::new(),
            store: S::default(),
            removals: RemovalLog::default(),
            stamp: Timestamp::default(),
            committed: 0,
            news: VersionVector::new(),
            late: VersionVector::new(),
            change: Change::new(replica, 0, Timestamp::default()),
        }
    }

    /// Returns the replica ID used for local changes.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Switches to another replica ID, for example when another writer may be using the current
    /// one. Returns the delta of the uncommitted changes.
    pub fn set_replica(&mut self, replica: ReplicaId) -> Delta<S::Items> {
        let rest = self.commit();
        let (former, was_derived) = (self.replica, self.is_derived());
        self.replica = replica;
        self.stamp = Timestamp::default();
        self.committed = self.version.get(replica);
        // A delta omits the dependencies that its author's earlier changes imply. The former ID's last change now implies them.
        self.late.advance(former, self.version.get(former));
        if was_derived || self.is_derived() {
            self.late = self.version.clone();
        }
        self.late.drop_up_to(replica, limits::SEQ_MAX);
        rest
    }

    /// Whether other replicas may write the same dots under this replica's ID. Those dots imply no other change.
    pub(crate) fn is_derived(&self) -> bool {
        limits::DERIVED_IDS.contains(&self.replica.get())
    }

    /// Whether this replica's deltas name their heads. With two authors, a frontier would hardly be shorter than the version.
    #[inline]
    pub(crate) fn names_heads(&self) -> bool {
        self.version.len() > 2 && !self.is_derived()
    }

    /// Returns the heads of a delta that ends at the current version.
    fn heads(&self, from: &VersionVector, to: &VersionVector) -> Heads {
        let mut frontier = self.late.clone();
        frontier.advance(self.replica, self.version.get(self.replica));
        let entries = from.len() + to.iter().filter(|it| from.get(it.0) == 0).count();
        // The compact encoding can name no head but the author.
        let is_wanted = frontier.len() < entries && (to.len() > 1 || frontier == *to);
        let heads = frontier.iter().filter(|_| is_wanted);
        heads.map(|it| it.0).collect()
    }

    /// Returns the version vector of all changes that this replica has seen.
    pub fn version(&self) -> &VersionVector {
        &self.version
    }

    /// Returns the current state.
    pub fn store(&self) -> &S {
        &self.store
    }

    /// Returns the store. The caller must keep the version consistent with it.
    pub(crate) fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// Returns the store and the version, for a fast-path merge. [`Self::note_next`] must follow.
    pub(crate) fn merging(&mut self) -> (&mut S, &VersionVector) {
        (&mut self.store, &self.version)
    }

    /// Runs `edit` and returns its result with the delta to send. `now_ms` is the Unix time in
    /// milliseconds, which ranks concurrent writes.
    pub fn edit<R>(
        &mut self,
        now_ms: u64,
        edit: impl FnOnce(&mut S, &mut Change) -> R,
    ) -> (R, Delta<S::Items>) {
        self.begin(now_ms);
        let result = edit(&mut self.store, &mut self.change);
        self.end();
        (result, self.commit())
    }

    /// Begins an edit, which lasts until [`Self::end`].
    #[inline(always)]
    pub(crate) fn begin(&mut self, now_ms: u64) {
        self.stamp = self.stamp.next_or_rewind(now_ms);
        let last = self.version.get(self.replica);
        self.change.renew(self.replica, last, self.stamp);
        if last == 0 || last > limits::SEQ_MAX - SEQ_ROOM {
            self.change.full = self.full(last);
        }
    }

    /// Returns the store and the current edit.
    #[inline]
    pub(crate) fn editing(&mut self) -> (&mut S, &mut Change) {
        (&mut self.store, &mut self.change)
    }

    /// Returns the current edit.
    #[inline]
    pub(crate) fn change(&mut self) -> &mut Change {
        &mut self.change
    }

    /// Returns the limit that prevents further changes, if any.
    fn full(&self, last: u64) -> Option<Limit> {
        if last > 0 {
            return Some(Limit::Changes);
        }
        (!self.has_room_for(&[self.replica])).then_some(Limit::Replicas)
    }

    /// Whether the version can take these replica IDs, which it lacks. O(1) below the limit.
    fn has_room_for(&self, new: &[ReplicaId]) -> bool {
        let all = (self.version.iter().map(|it| it.0)).chain(new.iter().copied());
        self.version.len() + new.len() <= limits::REPLICAS_MAX
            || limits::counted_replicas(all.map(ReplicaId::get)) <= limits::REPLICAS_MAX
    }

    /// Ends the current edit.
    #[inline(always)]
    pub(crate) fn end(&mut self) {
        if !self.late.is_empty() {
            self.imply_late();
        }
        self.version.advance(self.replica, self.change.last());
        if self.change.removed_len() > 0 {
            self.log();
        }
        self.trim();
    }

    /// If the edit made a change, that change depends on all remote changes merged so far. This moves them from `late`
    /// (merged after the last local change) to `news` (merged before it).
    #[inline(never)]
    fn imply_late(&mut self) {
        if self.change.last() > self.version.get(self.replica) {
            self.news.absorb(std::mem::take(&mut self.late));
        }
    }

    #[inline(never)]
    fn log(&mut self) {
        let (log, minute) = (&mut self.removals, self.change.stamp().into());
        self.change
            .take_removals(|gone| log.push(self.replica, minute, gone.iter().copied()));
    }

    /// Evicts old removals, except uncommitted ones.
    #[inline(always)]
    fn trim(&mut self) {
        self.removals.trim(Dot::new(self.replica, self.committed));
    }

    /// Returns the delta of all uncommitted changes.
    pub(crate) fn commit(&mut self) -> Delta<S::Items> {
        let mut delta = self.commit_head();
        if !delta.is_empty() {
            delta.items = self.store.collect(delta.interval());
        }
        delta
    }

    /// Like [`Self::commit`], without the payload.
    pub(crate) fn commit_head(&mut self) -> Delta<S::Items> {
        let own = self.replica;
        let (before, last) = (self.committed, self.version.get(own));
        if before == last {
            return Delta::empty();
        }
        // The previous local delta and the frontier imply all other changes, so a keystroke needs no full version vector.
        let mut from = std::mem::take(&mut self.news);
        from.merge(&self.late);
        from.advance(own, before);
        let to: VersionVector = [(own, last)].into_iter().collect();
        self.committed = last;
        let mut head = Delta {
            items: S::Items::default(),
            from,
            to,
            heads: Heads::new(),
            removals: self.removals.between(own, before, last),
            complete: true,
        };
        self.finish_head(&mut head);
        head
    }

    fn finish_head(&self, head: &mut Delta<S::Items>) {
        head.omit_transient_removals(&self.version);
        if self.names_heads() {
            head.heads = self.heads(&head.from, &head.to);
        }
        let (from, to) = (&head.from, &head.to);
        self.store
            .add_links(Interval { from, to }, &mut head.removals);
    }

    /// Returns the uncommitted dots, if any.
    #[inline(always)]
    pub(crate) fn to_commit(&self) -> Option<DotRun> {
        let len = self.version.get(self.replica) - self.committed;
        let start = Dot::new(self.replica, self.committed + 1);
        (len > 0).then_some(DotRun { start, len })
    }

    /// Returns the remote changes that the next delta depends on, or `None` if any were merged after the last local change.
    pub(crate) fn news(&self) -> Option<&VersionVector> {
        self.late.is_empty().then_some(&self.news)
    }

    /// Whether there are uncommitted changes.
    #[inline(always)]
    pub(crate) fn has_uncommitted(&self) -> bool {
        self.version.get(self.replica) > self.committed
    }

    /// Marks all local changes as committed.
    #[inline(always)]
    pub(crate) fn set_committed(&mut self) {
        self.committed = self.version.get(self.replica);
        if !self.news.is_empty() {
            self.news = VersionVector::new();
        }
    }

    pub(crate) fn removals(&self) -> &RemovalLog {
        &self.removals
    }

    /// Restores the removal log from a snapshot. `head` is a delta that has no payload and holds the saved removals. Returns
    /// whether `head` ends at the current version.
    pub(crate) fn recall(&mut self, head: &Delta<S::Items>) -> bool {
        let mut end = head.from.clone();
        end.merge(&head.to);
        self.removals = RemovalLog::after(head.from.clone());
        self.note_removals(head, Some(&head.from), false);
        end == self.version
    }

    /// Returns the changes that a replica at version `since` lacks. O(replicas + result).
    ///
    /// If the removal log does not reach back to `since`, the delta holds the whole state. The
    /// receiver then infers deletions from the missing dots.
    pub fn delta_since(&self, since: &VersionVector) -> Delta<S::Items> {
        let mut delta = self.head_since(since);
        if !delta.to.is_empty() {
            delta.items = self.store.collect(delta.interval());
        }
        delta
    }

    /// Like [`Self::delta_since`], without the payload.
    pub(crate) fn head_since(&self, since: &VersionVector) -> Delta<S::Items> {
        if since.includes(&self.version) {
            return Delta::empty();
        }
        // A receiver with an empty version has nothing to delete, so send no removals.
        let silent = since.is_empty() && !self.removals.is_empty();
        let removals = (!silent).then(|| self.removals.since(since, &self.version));
        let (from, removals) = match removals.flatten() {
            Some(removals) => {
                let held = self
                    .version
                    .iter()
                    .map(|(r, seq)| (r, seq.min(since.get(r))));
                (held.collect(), Some(removals))
            }
            None => (VersionVector::new(), None),
        };
        let to: VersionVector = self
            .version
            .iter()
            .filter(|&(replica, seq)| seq > from.get(replica))
            .collect();
        let mut head = Delta {
            items: S::Items::default(),
            from,
            to,
            heads: Heads::new(),
            complete: removals.is_some() && self.removals.has_all_since(since),
            removals: removals.unwrap_or_default(),
        };
        self.finish_head(&mut head);
        head
    }

    /// Merges a delta atomically. Merging is idempotent, commutative and associative.
    ///
    /// # Errors
    /// [`MergeError::Gap`] if the delta depends on missing changes. Another [`MergeError`] if it
    /// conflicts with the state or exceeds a limit. The replica is then unchanged.
    pub fn merge(&mut self, delta: &Delta<S::Items>) -> Result<S::Effects, MergeError> {
        self.merge_with_effects(delta, S::Effects::default())
    }

    /// Like [`Self::merge`], with a given collector for the effects.
    pub(crate) fn merge_with_effects(
        &mut self,
        delta: &Delta<S::Items>,
        mut effects: S::Effects,
    ) -> Result<S::Effects, MergeError> {
        if let Some((plan, lists_removals)) = self.prepare(delta, &mut effects)? {
            self.store
                .join(&delta.items, plan, &self.version, &mut effects);
            self.note_seen(delta, self.own_stamp(delta), lists_removals);
        }
        Ok(effects)
    }

    /// Like [`Self::merge_with_effects`], but consumes the delta.
    pub(crate) fn merge_owned(
        &mut self,
        mut delta: Delta<S::Items>,
        mut effects: S::Effects,
    ) -> Result<S::Effects, MergeError> {
        if let Some((plan, lists_removals)) = self.prepare(&delta, &mut effects)? {
            let stamp = self.own_stamp(&delta);
            let items = std::mem::take(&mut delta.items);
            self.store.take(items, plan, &self.version, &mut effects);
            self.note_seen(&delta, stamp, lists_removals);
        }
        Ok(effects)
    }

    /// Validates a delta and applies its removals. Returns `None` if it has nothing new. The flag says that the delta is
    /// a whole state which lists every removal that it causes here.
    fn prepare(
        &mut self,
        delta: &Delta<S::Items>,
        effects: &mut S::Effects,
    ) -> Result<Option<(S::Plan, bool)>, MergeError> {
        if self.version.includes(&delta.to) {
            return Ok(None);
        }
        if !self.version.includes(&delta.from) {
            return Err(MergeError::Gap {
                have: self.version.clone(),
            });
        }
        if self.version.len() + delta.to.len() > limits::REPLICAS_MAX {
            let ids = delta.to.iter().map(|it| it.0);
            let new: Vec<_> = ids.filter(|&it| self.version.get(it) == 0).collect();
            if !new.is_empty() && !self.has_room_for(&new) {
                return Err(Limit::Replicas.merge_error());
            }
        }
        let mut removed = DotSet::new();
        for run in delta.removals.values().flat_map(|removal| &removal.runs) {
            // Reject a delta that removes a dot which neither this replica nor the delta contains. Otherwise the change with
            // that dot would be discarded when it arrives.
            let (replica, last) = (run.start.replica, run.start.seq + run.len - 1);
            if last > self.version.get(replica).max(delta.to.get(replica)) {
                return Err(MergeError::Gap {
                    have: self.version.clone(),
                });
            }
            removed.insert_run(*run);
        }
        let plan = self.store.check(&delta.items, &self.version)?;
        let missing = self.missing_from(delta);
        let is_listed = delta.from.is_empty()
            && !delta.removals.is_empty()
            && missing.difference(&removed).is_empty();
        removed.extend(&missing);
        self.store.remove(&removed, effects);
        Ok(Some((plan, is_listed)))
    }

    /// Whether `replica` is remote and fits within the replica limit.
    pub(crate) fn accepts_replica(&self, replica: ReplicaId) -> bool {
        replica != self.replica
            && (self.version.len() < limits::REPLICAS_MAX || self.version.get(replica) > 0)
    }

    /// Returns the greatest timestamp among the delta's changes that were made under this replica's ID.
    fn own_stamp(&self, delta: &Delta<S::Items>) -> Option<Timestamp> {
        if delta.to.get(self.replica) == 0 {
            return None;
        }
        S::max_stamp(&delta.items, Some(self.replica))
    }

    /// Updates the version and the removal log after a merge. `stamp` is the result of [`Self::own_stamp`] for the delta.
    fn note_seen(
        &mut self,
        delta: &Delta<S::Items>,
        stamp: Option<Timestamp>,
        lists_removals: bool,
    ) {
        let own = self.replica;
        if self.committed == self.version.get(own) {
            self.committed = self.committed.max(delta.to.get(own));
        }
        self.note_stamp(stamp);
        self.advance_frontier(delta);
        self.note_removals(delta, None, lists_removals);
        self.version.merge(&delta.to);
    }

    /// Adds a delta's new entries to the frontier, and drops the entries that its heads imply.
    fn advance_frontier(&mut self, delta: &Delta<S::Items>) {
        // Heads without a new change cannot imply one, and could leave the frontier empty.
        let is_new = |&head: &ReplicaId| delta.to.get(head) > self.version.get(head);
        let has_heads = delta.heads.iter().any(is_new);
        let is_implied = |replica| has_heads && delta.heads.binary_search(&replica).is_err();
        if has_heads {
            let end = |replica| delta.from.get(replica).max(delta.to.get(replica));
            let kept = self
                .late
                .iter()
                .filter(|it| it.1 > end(it.0) || !is_implied(it.0));
            self.late = kept.collect();
        }
        for (replica, seq) in delta.to.difference(&self.version) {
            if replica != self.replica && !is_implied(replica) {
                self.late.advance(replica, seq);
            }
        }
    }

    /// Drops from the frontier the entries that a merged operation implies.
    #[inline(never)]
    pub(crate) fn note_covered(&mut self, covered: &mut dyn Iterator<Item = (ReplicaId, u64)>) {
        for (replica, seq) in covered {
            self.late.drop_up_to(replica, seq);
        }
    }

    /// Adds to the removal log the delta's removals that are newer than `seen`, which defaults to the current version.
    fn note_removals(
        &mut self,
        delta: &Delta<S::Items>,
        seen: Option<&VersionVector>,
        lists_removals: bool,
    ) {
        let seen = seen.unwrap_or(&self.version);
        let is_overwritten = |dot| self.store.is_overwritten(dot);
        self.removals.extend(&delta.removals, seen, &is_overwritten);
        self.store.learn_links(&delta.removals, &delta.to);
        self.trim();
        if !delta.complete && lists_removals {
            let to = &delta.to.difference(&self.version).collect();
            let from = &self.version;
            self.removals.leave_gap(Interval { from, to });
        } else if !delta.complete {
            self.removals.leave_gap(delta.interval());
        }
    }

    pub(crate) fn stamp(&self) -> Timestamp {
        self.stamp
    }

    pub(crate) fn set_stamp(&mut self, stamp: Timestamp) {
        self.stamp = stamp;
    }

    /// Suspends or resumes the eviction from the removal log.
    pub(crate) fn pin_removals(&mut self, is_pinned: bool) {
        self.removals.is_pinned = is_pinned;
        self.trim();
    }

    /// O(replicas).
    pub(crate) fn position(&self) -> ReplicaPosition {
        ReplicaPosition {
            version: self.version.clone(),
            stamp: self.stamp,
            committed: self.committed,
            news: self.news.clone(),
            late: self.late.clone(),
            change: self.change.position(),
        }
    }

    /// Returns to `position`, and returns the dots since. The caller must take those out of the store.
    pub(crate) fn rewind(&mut self, position: ReplicaPosition) -> DotSet {
        let (from, mut new) = (&position.version, DotSet::new());
        for (replica, last) in self.version.difference(from) {
            let start = Dot::new(replica, from.get(replica) + 1);
            let len = last + 1 - start.seq;
            new.insert_run(DotRun { start, len });
        }
        self.removals.take_back(&new, from);
        self.change.rewind(position.change);
        (self.version, self.news, self.late) = (position.version, position.news, position.late);
        (self.stamp, self.committed) = (position.stamp, position.committed);
        new
    }

    pub(crate) fn rewind_clock(&mut self) {
        self.stamp = Timestamp::default();
    }

    /// Advances the clock to one of this replica's own timestamps.
    pub(crate) fn note_stamp(&mut self, stamp: Option<Timestamp>) {
        // Merging this replica's own changes, as on a reload, restores its clock. Remote timestamps never advance the clock.
        self.stamp = self.stamp.max(stamp.unwrap_or_default());
    }

    /// Updates the version and the removal log after a fast-path merge of one remote operation, whose last dot is `last`.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn note_next(&mut self, last: Dot, minute: Minute, removed: &[DotRun]) {
        let Dot { replica, seq } = last;
        self.late.advance(replica, seq);
        if !removed.is_empty() {
            self.note_removal(last, minute, removed, false);
        }
        self.version.advance(replica, seq);
    }

    /// Logs what one operation of a fast-path merge has removed.
    #[inline]
    pub(crate) fn note_removal(
        &mut self,
        by: Dot,
        minute: Minute,
        removed: &[DotRun],
        is_overwrite: bool,
    ) {
        self.removals.push_of(by, minute, removed, is_overwrite);
        self.trim();
    }

    /// Returns the dots that a merge of the delta would remove, if they are live.
    pub(crate) fn removed_by(&self, delta: &Delta<S::Items>) -> DotSet {
        let mut removed = self.missing_from(delta);
        for run in delta.removals.values().flat_map(|removal| &removal.runs) {
            removed.insert_run(*run);
        }
        removed
    }

    /// Returns the locally live dots that are in the delta's version range but not in its payload. The
    /// sender has deleted them.
    fn missing_from(&self, delta: &Delta<S::Items>) -> DotSet {
        let overlap: VersionVector = delta
            .to
            .iter()
            .map(|(r, seq)| (r, seq.min(self.version.get(r))))
            .collect();
        let overlap = Interval {
            from: &delta.from,
            to: &overlap,
        };
        if overlap.spans().next().is_none() {
            return DotSet::new();
        }
        let alive_there = S::dots_of(&delta.items);
        self.store.live_in(overlap).difference(&alive_there)
    }
}
