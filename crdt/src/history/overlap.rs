//! Shortens a delta that repeats recorded changes, such as a whole copy.
//!
//! The delta becomes the difference from the newest recorded version that it includes. Every replica that has merged the delta has
//! that version too, so no version is lost. The difference from the journal's newest version would lose the concurrent ones.

use super::redact::{Redaction, paths, paths_with};
use super::tombstones::TombstonePool;
use super::{Journal, JournalError, dots_in, joined, reach};
use crate::causal::{DotStore as _, Removal};
use crate::container::BodyPayload;
use crate::doc::Doc;
use crate::model::{Dot, DotSet, Interval, MergeError, Minute, VersionVector};
use crate::replica::Delta;
use crate::state::DocState;
use crate::util::ordered::BTreeSet;

/// Whether the delta's range includes changes of this version.
fn overlaps(delta: &Delta, version: &VersionVector) -> bool {
    let mut raised = delta.to.iter();
    raised.any(|(replica, seq)| delta.from.get(replica) < seq.min(version.get(replica)))
}

impl Journal {
    /// Returns the delta to record in place of `delta`. If that is a difference, also returns the state to which it leads.
    /// The erasures of the first `redacted` entries have been applied.
    pub(super) fn without_repeats(
        &self,
        delta: &Delta,
        redacted: usize,
    ) -> Result<(Delta, Option<Doc>), JournalError> {
        if !overlaps(delta, &self.version) {
            return Ok((delta.clone(), None));
        }
        let shortened = self.difference(delta)?;
        let (mut delta, state) =
            shortened.map_or_else(|| (delta.clone(), None), |(a, b)| (a, Some(b)));
        if !self.erased.is_empty() && overlaps(&delta, &self.version) {
            self.drop_erased(&mut delta, state.as_ref(), redacted)?;
        }
        Ok((delta, state))
    }

    /// Returns the difference that `delta` makes to the newest recorded version within it, and the resulting state.
    fn difference(&self, delta: &Delta) -> Result<Option<(Delta, Doc)>, JournalError> {
        let limit = joined(&delta.from, &delta.to);
        let (from, entries) = reach(&self.entries, VersionVector::new(), &limit);
        let to: VersionVector = limit.difference(&from).collect();
        let first = to
            .iter()
            .next()
            .map(|(replica, seq)| Dot::new(replica, seq));
        let Some(first) = first.filter(|_| from.includes(&delta.from) && overlaps(delta, &from))
        else {
            return Ok(None);
        };
        let Ok(mut state) = self.replay(&mut entries.into_iter()) else {
            return Ok(None);
        };
        let older = Interval {
            from: &VersionVector::new(),
            to: &from,
        };
        let live = state.inner.store().live_in(older);
        match TombstonePool::of(self).merge(&mut state, delta) {
            Err(MergeError::MissingAnchors { .. } | MergeError::Gap { .. }) => return Ok(None),
            merged => merged?,
        }
        let removed = live.difference(&state.inner.store().live_in(older));
        let mut removals = delta.removals.clone();
        removals.retain(|&by, _| !from.contains(by));
        let listed = removals.values().flat_map(|it| &it.runs).copied().collect();
        let unlisted = removed.difference(&listed);
        if !unlisted.is_empty() {
            // A whole copy does not say which change removed a dot. A merge needs only the dots, so one change stands in.
            let (minute, runs) = (Minute::default(), Vec::new());
            let removal = removals.entry(first).or_insert(Removal { minute, runs });
            removal.runs.splice(..0, unlisted.runs());
        }
        let interval = Interval {
            from: &from,
            to: &to,
        };
        let items = state.inner.store().collect(interval);
        let difference = Delta {
            from,
            to,
            items,
            removals,
            complete: false,
            ..Delta::empty()
        };
        let is_valid = Delta::decode(&difference.encode()).is_ok();
        Ok(is_valid.then_some((difference, state)))
    }

    /// Removes from a delta the recorded content that an erasure may have covered.
    ///
    /// An erasure does not list a key's earlier values, and the journal has forgotten the erased keys. So this removes all content that
    /// no entry holds, if it was recorded before an erasure.
    fn drop_erased(
        &self,
        delta: &mut Delta,
        state: Option<&Doc>,
        redacted: usize,
    ) -> Result<(), JournalError> {
        let tip = self.tip()?;
        let (mut held, mut known_paths) = (DotSet::new(), BTreeSet::new());
        let (mut version, mut erased_at) = (VersionVector::new(), VersionVector::new());
        for recorded in &self.with_explicit_path(&tip)?[..redacted] {
            held.extend(&DocState::dots_of(&recorded.items));
            known_paths.extend(paths(&recorded.items));
            let erases = (recorded.items.erasures.iter()).any(|(by, _)| !version.contains(*by));
            version.merge(&recorded.to);
            if erases {
                erased_at.clone_from(&version);
            }
        }
        if erased_at.is_empty() {
            return Ok(());
        }
        let with_path = |doc: &Doc| doc.with_explicit_path(delta.clone());
        let named = with_path(state.unwrap_or(&tip));
        if let Ok(named) = named.or_else(|_| with_path(TombstonePool::of(self).doc())) {
            *delta = named;
        }
        let doubtful = dots_in(&erased_at).difference(&held);
        let certain = dots_in(&delta.to).difference(&doubtful);
        let live = DocState::dots_of(&delta.items);
        let mut redaction = Redaction::of(live.intersection(&doubtful), DotSet::new());
        redaction.spare_dots(&certain);
        redaction.spare_paths(paths(&delta.items));
        redaction.redact(delta);

        // The path of an erased container may hold an erased key.
        known_paths.extend(paths_with(&delta.items, &certain));
        let paths = paths(&delta.items);
        for (number, body) in &mut delta.items.bodies {
            if !known_paths.contains(&paths[*number as usize]) {
                *body = BodyPayload::none(body.kind());
            }
        }
        delta.items.tidy();
        delta.items.omit_path();
        Ok(())
    }
}
