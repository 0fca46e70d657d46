//! Repeats a replica's *late edits* in recovered content. This serves the sync crate, and is not part of the public API.
//!
//! A recovery writes expired content under new dots. Edits that the recovered copy lacked still name the old dots, so their deletions
//! have no effect and their insertions lie among tombstones. A replica that has its own copy from before the expiry can repair that.

mod alignment;

use self::alignment::Alignment;
use super::list::{list, ListEdit};
use super::text::{text, TextEdit};
use super::{Edit, NodeEdit};
use crate::container::{Body, ChangeKind, ListBody, TextBody, TextPatch};
use crate::doc::Doc;
use crate::model::{Dot, DotSet, EditError, Key, Kind, Path, PathSegment};
use crate::model::{ReplicaId, VersionVector};
use crate::sequence::Visibility;
use crate::state::ROOT;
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
    /// Whether `copy` has seen all recovered content. Only then is a missing value a deleted one.
    pub has_seen_all: bool,
    /// Whether to move insertions and marks too. Unlike a deletion, a move must not be repeated by a second replica.
    pub moves: bool,
}

impl LateEdits<'_> {
    /// Returns the dots that late edits have removed, as far as the copy's removal log has them.
    fn removed(&self) -> DotSet {
        let log = self.copy.inner.removals();
        let removals = log.kept_since(self.base, self.copy.version());
        let mut dots = DotSet::new();
        for removal in removals.values() {
            removal.runs.iter().for_each(|&run| dots.insert_run(run));
        }
        dots
    }

    /// Adds the recovered dots of a container whose originals the copy lacks. It leaves a text that still has content to [`Alignment`].
    fn find_removed(&self, now: &Body, path: &Path, found: &mut DotSet) {
        let (state, seen) = (self.copy.inner.store(), self.copy.version());
        let is_new = |it: &PathSegment| matches!(it.key, Key::Element(id) if !seen.contains(id));
        if path.segments().iter().any(is_new) {
            return;
        }
        let at = state.containers.find(path.segments());
        let at = at.filter(|&at| state.containers.has_live_dots(at));
        let is_old = |dot| self.base.contains(dot);
        let stays = |dot: Dot| {
            let Some(at) = at else {
                return Some(false);
            };
            Some(match (now, &state.get(at).body) {
                (Body::Map(now), Body::Map(then)) => match now.children.key_of(dot) {
                    Some(&(ref key, kind)) => {
                        let key = key.as_str().into();
                        state.containers.has_slot(at, &PathSegment { key, kind })
                    }
                    None => then.values.dots_at(now.values.key_of(dot)?).any(is_old),
                },
                (Body::Set(now), Body::Set(then)) => then.has(now.elements().key_of(dot)?),
                (Body::List(now), Body::List(then)) => {
                    let element = now.cells.cell(dot)?.about()?;
                    !seen.contains(element) || then.by_dot(element).is_some()
                }
                (Body::Tree(now), Body::Tree(then)) => {
                    let node = now.cell(dot)?.about()?;
                    !seen.contains(node) || then.shape().has(node)
                }
                _ => true,
            })
        };
        for dot in now.live().dots() {
            if dot.replica == self.recovery && stays(dot) == Some(false) {
                found.insert(dot);
            }
        }
    }
}

#[doc(hidden)]
impl Doc {
    /// Whether this document has collected only some of the characters of a text in an earlier state. [`Edit::repeat`] could then trace
    /// recovered characters to the wrong originals.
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
        let (removed, erased) = (late.removed(), late.copy.erased_since(late.base));
        let (now, copy) = (self.inner.store(), late.copy.inner.store());
        let (mut unwanted, mut sequences) = (DotSet::new(), Vec::new());
        for id in now.containers.subtree(ROOT) {
            let (body, path) = (&now.get(id).body, now.containers.path(id));
            if late.has_seen_all {
                late.find_removed(body, &path, &mut unwanted);
            }
            if matches!(body.kind(), Kind::Text | Kind::List) && body.live_len() > 0 {
                sequences.push(path);
            }
        }
        for path in sequences {
            let then = copy.containers.find(path.segments());
            match then.map(|id| &copy.get(id).body) {
                Some(Body::Text(then)) => {
                    let mut node = self.at(&path);
                    let alignment = Alignment::new(late, text(&node), then, &removed);
                    if late.moves {
                        node.move_late_text(&alignment, then, late.base)?;
                    }
                    node.remove_characters(&alignment.replacements_of(&erased), true)?;
                    node.remove_characters(&alignment.replacements_of(&removed), false)?;
                    node.remove_characters(&alignment.surplus, !erased.is_empty())?;
                }
                Some(Body::List(then)) if late.moves => {
                    self.at(&path).move_late_elements(then, late)?;
                }
                _ => {}
            }
        }
        let unwanted = self
            .inner
            .store()
            .living_of(&unwanted)
            .intersection(&unwanted);
        if !unwanted.is_empty() {
            self.delete_dots(&unwanted)?;
            // An erasure names no key, so it may have been any of these deletions.
            if !erased.is_empty() {
                self.try_erase_dots(&unwanted)?;
            }
        }
        Ok(())
    }
}

impl NodeEdit<'_> {
    fn remove_characters(&mut self, dots: &DotSet, erases: bool) -> Result<(), EditError> {
        let first = self.change.last();
        for mut run in self.state.living_of(dots).intersection(dots).runs() {
            while run.len > 0 {
                let chars = &text(self).chars;
                let at = chars.offset_of(run.start).expect("the character is live");
                let len = chars.side_by_side(run);
                TextEdit(self.again()).delete(at.chars..at.chars + len as usize)?;
                (run.start, run.len) = (run.start.plus(len), run.len - len);
            }
        }
        if erases {
            self.erased(first, dots.difference(self.state.erased_dots()))?;
        }
        Ok(())
    }

    /// Rewrites misplaced characters inside the recovered text, and anchors the late marks there.
    fn move_late_text(
        &mut self,
        alignment: &Alignment,
        then: &TextBody,
        base: &VersionVector,
    ) -> Result<(), EditError> {
        let mut renamed: BTreeMap<Dot, Dot> = alignment.pairs.iter().copied().collect();
        for group in alignment.misplaced.chunk_by(|a, b| a.1 == b.1).rev() {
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
        self.remove_characters(&alignment.misplaced.iter().map(|it| it.0).collect(), false)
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
