//! Operations on sets of dots, for the recovery of expired documents in the sync crate. They are not part of the public API.

use super::NodeEdit;
use super::text::text;
use crate::causal::DotStore as _;
use crate::container::{Body, Cell, ChangeKind, ListBody, RestoreOp, TextBody, TextPatch};
use crate::doc::Doc;
use crate::model::{DotRun, DotSet, EditError, Kind};
use crate::sequence::{Extent, RestorePoint};
use crate::state::{EventLog, ROOT};

#[doc(hidden)]
impl Doc {
    /// Returns the live dots of all containers, or of the counters. O(document).
    pub fn live_dots(&self, only_counters: bool) -> DotSet {
        let (state, mut dots) = (self.inner.store(), DotSet::new());
        for id in state.containers.subtree(ROOT) {
            let body = &state.get(id).body;
            if !only_counters || body.kind() == Kind::Counter {
                dots.extend(&body.live());
            }
        }
        dots
    }

    /// Returns the live dots of an earlier state that this document has deleted, and has brought back under other dots. A counter's
    /// tallies do not count, because one copy adds up several. O(document) if it has copies or revivals.
    pub fn copied_from(&self, earlier: &Self) -> DotSet {
        let (now, then) = (self.inner.store(), earlier.inner.store());
        if now.copies.is_empty() && !now.has_revivals() {
            return DotSet::new();
        }
        let live = self.live_dots(false);
        let mut back = now.copies.with_originals(&now.with_revived(&live));
        back.extend(&then.copies.copies_of(&back));
        back.extend(&then.revivals_of(&back));
        let lost = earlier.live_dots(false).difference(&live);
        (lost.intersection(&back)).difference(&earlier.live_dots(true))
    }

    /// Removes dots without a change. The result is no state of any replica, and serves only as the target of [`Edit::recover`].
    pub fn drop_dots(&mut self, dots: &DotSet) {
        let state = self.inner.store_mut();
        state.remove(dots, &mut EventLog::silent());
        state.sweep();
    }
}

impl NodeEdit<'_> {
    /// As [`Self::reinsert_at_tombstones`], for the elements of a list that were never moved.
    pub(super) fn reinsert_elements_at_tombstones(
        &mut self,
        then: &ListBody,
    ) -> Result<(), EditError> {
        let mut before = None;
        for (of, element) in then.elements() {
            let Body::List(now) = &self.state.get(self.at).body else {
                unreachable!("the container is a list")
            };
            let is_lost = then.is_alive(of) && !now.is_alive(of) && now.cells.knows(of);
            if is_lost && then.places_of(Some(of)).is_empty() {
                let cell = element.to_cell();
                let cell = Cell::Restore(Box::new(RestoreOp { of, cell }));
                self.write(|body, change| {
                    let Body::List(list) = body else {
                        unreachable!("the container is a list")
                    };
                    let patches =
                        list.restore_element(RestorePoint::at(of), &cell, &mut before, change);
                    Ok(((), ChangeKind::List(patches)))
                })?;
            }
        }
        Ok(())
    }

    /// Reinserts the characters of `then` whose tombstones this text has, each before its tombstone. `only` selects some of them.
    pub(super) fn reinsert_at_tombstones(
        &mut self,
        then: &TextBody,
        only: Option<&DotSet>,
    ) -> Result<(), EditError> {
        let mut before = None;
        for (start, chars) in then.chars.shown() {
            let len = chars.chars().count() as u64;
            for mut dead in text(self).chars.dead_in(DotRun { start, len }) {
                if only.is_some_and(|it| !it.contains(dead.start)) {
                    continue;
                }
                while dead.len > 0 {
                    let (dot, len) = (dead.start, text(self).chars.side_by_side(dead));
                    let content = then.chars.shown_in(DotRun { start: dot, len });
                    let content: String = content.into_iter().map(|it| it.1).collect();
                    self.write(|body, change| {
                        let Body::Text(text) = body else {
                            unreachable!("the container is a text")
                        };
                        let chars = content.as_str().into();
                        let new = text.chars.restore_element(
                            RestorePoint::at(dot),
                            chars,
                            &mut before,
                            change,
                        );
                        let patch = TextPatch {
                            at: text.chars.offset_of(new).unwrap_or_default(),
                            deleted: Extent::default(),
                            inserted: content,
                        };
                        Ok(((), ChangeKind::Text(vec![patch])))
                    })?;
                    (dead.start, dead.len) = (dot.plus(len), dead.len - len);
                }
            }
        }
        Ok(())
    }
}
