//! Repeats a replica's *late edits* in recovered content. This serves the sync crate, and is not part of the public API.
//!
//! A recovery writes expired content under new dots. Edits that the recovered copy lacked still name the old dots, so their deletions
//! have no effect and their insertions lie among tombstones. A replica that has its own copy from before the expiry can repair that,
//! because the recovery links its content to the originals.

use super::list::{ListEdit, list};
use super::text::{TextEdit, text};
use super::{Edit, NodeEdit};
use crate::causal::DotStore as _;
use crate::container::{Body, ChangeKind, ListBody, TextBody, TextPatch};
use crate::doc::Doc;
use crate::model::{
    Dot, DotRun, DotSet, EditError, Interval, Kind, Path, ReplicaId, VersionVector,
};
use crate::sequence::Visibility;
use crate::state::{DocState, ROOT};
use crate::util::ordered::BTreeMap;

/// The edits that one copy from before an expiry has, and a recovered copy lacked.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct LateEdits<'a> {
    /// The copy that has the edits.
    pub copy: &'a Doc,
    /// The replica ID of the recovered content.
    pub recovery: ReplicaId,
    /// The version of the recovered copy.
    pub base: &'a VersionVector,
    /// Whether to move insertions and marks too. Unlike a deletion, a move must not be repeated by a second replica.
    pub moves: bool,
}

impl LateEdits<'_> {
    /// Returns each of the recovered `dots` with its direct original.
    fn originals(&self, now: &DocState, dots: &DotSet) -> Vec<(Dot, Dot)> {
        let mut all = Vec::new();
        for run in dots.runs().filter(|it| it.start.replica == self.recovery) {
            for (copies, originals) in now.copies.overlapping(run) {
                let pairs = copies.dots().zip(originals[0].dots());
                all.extend(pairs.filter(|it| run.contains(it.0)));
            }
        }
        all
    }
}

/// Returns each late character of `then` that lies among tombstones in `now`, and the offset at which it belongs. The offsets ascend.
fn misplaced(
    (now, then): (&TextBody, &TextBody),
    renamed: &BTreeMap<Dot, Dot>,
    base: &VersionVector,
) -> Vec<(Dot, usize)> {
    let (mut all, mut typed, mut start) = (Vec::new(), Vec::new(), 0);
    let mut place = |typed: &mut Vec<(Dot, usize)>, start, end: Option<usize>| {
        let gap = start..end.unwrap_or(usize::MAX);
        if typed.iter().any(|it| !gap.contains(&it.1)) {
            all.extend(typed.iter().map(|it| (it.0, end.unwrap_or(start))));
        }
        typed.clear();
    };
    // The document also has the place of each late character among the edits that only the recovered copy had.
    let has_all = renamed.keys().all(|&it| now.chars.knows(it));
    let order = if has_all { now } else { then };
    for dot in order.chars.ordered_runs().flat_map(DotRun::dots) {
        let is_late = || {
            now.holders(DotRun { start: dot, len: 1 })
                .iter()
                .any(|it| !base.contains(it.0.start))
        };
        if now.chars.is_alive(dot) && then.chars.is_alive(dot) && is_late() {
            typed.extend(now.chars.offset_of(dot).map(|at| (dot, at.chars)));
        } else if let Some((before, after)) =
            renamed.get(&dot).and_then(|&it| now.chars.span_of(it))
        {
            place(&mut typed, start, Some(before.chars));
            start = after.chars;
        }
    }
    place(&mut typed, start, None);
    all
}

#[doc(hidden)]
impl Doc {
    /// Whether this document has collected only some of the characters of a text in an earlier state. Clients of 0.1.3 follow no links, and could then
    /// trace recovered characters to the wrong originals.
    pub fn has_partly_collected(&self, earlier: &Self) -> bool {
        let (now, then) = (self.inner.store(), earlier.inner.store());
        let known = now.containers.known_in(&now.containers.subtree(ROOT));
        let mut containers = then.containers.subtree(ROOT).into_iter();
        containers.any(|id| match &then.get(id).body {
            Body::Text(text) => {
                let live: DotSet = text.chars.live_runs().collect();
                !live.difference(&known).is_empty() && !live.intersection(&known).is_empty()
            }
            _ => false,
        })
    }
}

#[doc(hidden)]
impl Edit<'_> {
    /// Repeats late edits in recovered content. It writes nothing if they are in effect already. O(document).
    ///
    /// # Errors
    /// If the document cannot take another change from this replica.
    pub fn repeat(&mut self, late: LateEdits<'_>) -> Result<(), EditError> {
        let (now, copy) = (self.inner.store(), late.copy.inner.store());
        let (erased, mut kept) = (
            late.copy.erased_since(late.base),
            late.copy.live_dots(false),
        );
        // A late revival has survived the expiry, so its characters need no recovered copy.
        let (from, to) = (&VersionVector::new(), late.base);
        kept.extend(&copy.with_revived(&copy.live_in(Interval { from, to })));
        let (mut deleted, mut secret, mut sequences) = (DotSet::new(), DotSet::new(), Vec::new());
        for id in now.containers.subtree(ROOT) {
            let (body, path) = (&now.get(id).body, now.containers.address(id));
            let then = copy.containers.find_address(&path);
            let then = then.filter(|&it| copy.containers.has_live_dots(it));
            // An addition replaces a tally, which is no deletion.
            if body.kind() == Kind::Counter && then.is_some() {
                continue;
            }
            let mut renamed = BTreeMap::new();
            for (new, old) in late.originals(now, &body.known()) {
                if erased.contains(old) && !now.erased_dots().contains(new) {
                    secret.insert(new);
                } else if late.copy.version().contains(old) && !kept.contains(old) {
                    deleted.insert(new);
                }
                renamed.insert(old, new);
            }
            if let Some(then) = then.filter(|_| late.moves && body.live_len() > 0) {
                sequences.push((path, &copy.get(then).body, renamed));
            }
        }
        for (path, then, renamed) in sequences {
            match then {
                Body::Text(then) => self
                    .at_address(&path)
                    .move_late_text(renamed, then, late.base)?,
                Body::List(then) => self.at_address(&path).move_late_elements(then, late)?,
                _ => {}
            }
        }
        self.at(&Path::top()).erase_copies(secret)?;
        self.delete_dots(&deleted)
    }
}

impl NodeEdit<'_> {
    /// Rewrites misplaced characters inside the recovered text, and anchors the late marks there.
    fn move_late_text(
        &mut self,
        mut renamed: BTreeMap<Dot, Dot>,
        then: &TextBody,
        base: &VersionVector,
    ) -> Result<(), EditError> {
        let misplaced = misplaced((text(self), then), &renamed, base);
        for group in misplaced.chunk_by(|a, b| a.1 == b.1).rev() {
            let at = group[0].1;
            let content = group.iter().filter_map(|it| then.chars.content_of(it.0, 1));
            TextEdit(self.again()).insert(at, &content.collect::<String>())?;
            for (&(old, _), at) in group.iter().zip(at..) {
                renamed.insert(old, text(self).chars.dot_at(at).expect("it was inserted"));
            }
        }
        if let Some(changes) = text(self).reanchored(then, base, &renamed) {
            self.write(|body, change| {
                let Body::Text(text) = body else {
                    unreachable!("the container is a text")
                };
                text.change_marks(changes, change);
                let patches = TextPatch::of_marks(text.whole());
                Ok(((), ChangeKind::Text(patches.into())))
            })?;
        }
        self.delete_anywhere(&misplaced.iter().map(|it| it.0).collect())?;
        for (start, _) in misplaced {
            for original in self.state.copies.earliest(DotRun { start, len: 1 }) {
                (self.state.copies).link(renamed[&start], original, self.change);
            }
        }
        Ok(())
    }

    /// Moves each element that a late edit has placed before its recovered successor.
    fn move_late_elements(
        &mut self,
        then: &ListBody,
        late: LateEdits<'_>,
    ) -> Result<(), EditError> {
        let mut successor = None;
        for index in (0..then.len()).rev() {
            let (now, place) = (list(self), then.cells.dot_at(index));
            let (element, _) = then.get(index).expect("the index is in bounds");
            let Some(from) = now.by_dot(element).and(now.index_of(element)) else {
                continue;
            };
            let is_late = place.is_some_and(|it| {
                !late.base.contains(it) && now.cells.visibility_of(it) == Some(Visibility::Shown)
            });
            let to = successor.and_then(|it| now.index_of(it));
            if let Some(to) = to.filter(|&to| is_late && to < from) {
                ListEdit(self.again()).move_to(from, to)?;
                successor = Some(element);
            } else if (now.cells.dot_at(from)).is_some_and(|it| it.replica == late.recovery) {
                successor = Some(element);
            }
        }
        Ok(())
    }
}
