//! Revivals, which bring deleted characters back under their own IDs.
//!
//! A *revival* is a run of live dots that holds content and names a run of characters, its *originals*. A character is visible while
//! its own dot or any revival of it is live, so concurrent undos show it once. Marks, cursors and concurrent typing stay attached.
//!
//! The sequence holds a revived character like a live one. This table knows that the character's own dot is deleted, so a payload
//! has its tombstone and its revivals.

use super::{TextBody, TextPayload, patches_of};
use crate::causal::{Change, DotStore};
use crate::container::TextPatch;
use crate::model::{Dot, DotRun, DotSet, Interval, Minute, ReplicaId, VersionVector};
use crate::sequence::content::part;
use crate::sequence::{Blame, Chars, Extent, Patch, Unit};
use crate::util::ordered::{self, BTreeMap, BTreeSet};

/// The greatest length of a stored piece. It bounds the cost of splitting one, and the search for those that overlap a run.
const PIECE_MAX: u64 = if cfg!(debug_assertions) { 16 } else { 256 };

/// A snapshot chunk may revive each of its characters this often on average. Each revival takes memory for its content.
pub(crate) const CHUNK_REVIVALS_MAX: u64 = 4;

/// Consecutive dots that revive consecutive characters.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Revival {
    pub(crate) start: Dot,
    pub(crate) originals: DotRun,
    /// All characters that the change revived, of which deletions may have left only `originals`.
    pub(crate) whole: DotRun,
    pub(crate) minute: Minute,
    /// The characters. A snapshot chunk omits them, because its visible content has them.
    pub(crate) text: String,
}

impl Revival {
    pub(crate) fn dots(&self) -> DotRun {
        let (start, len) = (self.start, self.originals.len);
        DotRun { start, len }
    }

    /// Returns the dots that revive some of the originals.
    pub(crate) fn dots_of(&self, originals: DotRun) -> DotRun {
        originals.translate(self.originals.start, self.start)
    }

    /// Returns the originals of some of the dots.
    fn originals_of(&self, dots: DotRun) -> DotRun {
        dots.translate(self.start, self.originals.start)
    }

    /// Returns the parts with these dots, which must ascend.
    pub(crate) fn parts(&self, dots: impl Iterator<Item = DotRun>) -> Vec<Self> {
        let (mut chars, mut next) = (self.text.chars(), self.start.seq);
        let part = |run: DotRun| {
            let skipped = run.start.seq - std::mem::replace(&mut next, run.end());
            let text = chars.by_ref().skip(skipped as usize).take(run.len as usize);
            Self {
                start: run.start,
                originals: self.originals_of(run),
                whole: self.whole,
                minute: self.minute,
                text: text.collect(),
            }
        };
        dots.map(part).collect()
    }

    /// Returns the parts whose dots are not in `dots`.
    pub(crate) fn without(&self, dots: &DotSet) -> Vec<Self> {
        self.parts(DotSet::from_iter([self.dots()]).difference(dots).runs())
    }

    fn text_of(&self, originals: DotRun) -> &str {
        let offset = |text: &str, chars: u64| {
            let found = text.char_indices().nth(chars as usize);
            found.map_or(text.len(), |it| it.0)
        };
        let skipped = originals.start.seq - self.originals.start.seq;
        let rest = part(&self.text, offset(&self.text, skipped)..);
        part(rest, ..offset(rest, originals.len))
    }
}

/// The live revivals of a text.
#[derive(Clone, Default, Debug)]
pub(super) struct Revivals {
    /// The pieces by their first dot.
    pieces: BTreeMap<Dot, Revival>,
    /// The first original and the first dot of each piece.
    by_original: BTreeSet<(Dot, Dot)>,
    /// The originals whose own dots are live too. Only a faulty peer or the target of a recovery has any.
    undeleted: DotSet,
}

/// Returns the dots that both runs have.
fn overlap(a: DotRun, b: DotRun) -> Option<DotRun> {
    let (start, end) = (a.start.max(b.start), a.end().min(b.end()));
    let len = end.saturating_sub(start.seq);
    (a.start.replica == b.start.replica && len > 0).then_some(DotRun { start, len })
}

/// Returns the first dot at which a piece that overlaps `run` can start.
fn earliest_start(run: DotRun) -> Dot {
    Dot::new(run.start.replica, run.start.seq.saturating_sub(PIECE_MAX))
}

impl Revivals {
    fn insert(&mut self, piece: Revival) {
        self.by_original
            .insert((piece.originals.start, piece.start));
        self.pieces.insert(piece.start, piece);
    }

    /// Returns the pieces that have dots in `run`, each with those dots, in order.
    fn within(&self, run: DotRun) -> Vec<(DotRun, &Revival)> {
        let before = self.pieces.range(..run.start).next_back();
        let inside = self.pieces.range(run.start..run.start.plus(run.len));
        let all = before.into_iter().chain(inside);
        all.filter_map(|(_, it)| Some((overlap(it.dots(), run)?, it)))
            .collect()
    }

    /// Returns the pieces that revive characters of `run`, each with those characters.
    fn over(&self, run: DotRun) -> Vec<(DotRun, &Revival)> {
        let any = Dot::new(ReplicaId::new(0), 0);
        let range = (earliest_start(run), any)..(run.start.plus(run.len), any);
        let all = self.by_original.range(range).map(|it| &self.pieces[&it.1]);
        all.filter_map(|it| Some((overlap(it.originals, run)?, it)))
            .collect()
    }

    /// Returns those of `chars` that have a revival.
    fn covered(&self, chars: &DotSet) -> DotSet {
        let parts = chars.runs().flat_map(|run| self.over(run));
        parts.map(|it| it.0).collect()
    }

    /// Returns the revived characters of `run` in order, each part with the piece that gives it its content.
    fn deciding(&self, run: DotRun) -> Vec<(DotRun, &Revival)> {
        let (mut all, mut taken, mut found) = (self.over(run), DotSet::new(), Vec::new());
        ordered::sort_by_key(&mut all, |it| std::cmp::Reverse(it.1.start));
        for (chars, piece) in all {
            let new = DotSet::from_iter([chars]).difference(&taken);
            let new = new.difference(&self.undeleted);
            found.extend(new.runs().map(|part| (part, piece)));
            taken.insert_run(chars);
        }
        ordered::sort_by_key(&mut found, |it| it.0.start);
        found
    }

    /// Removes the live ones of `dots`, and returns their originals.
    fn remove(&mut self, dots: &DotSet) -> DotSet {
        let (mut originals, mut starts) = (DotSet::new(), BTreeSet::new());
        for (part, piece) in dots.runs().flat_map(|run| self.within(run)) {
            originals.insert_run(piece.originals_of(part));
            starts.insert(piece.start);
        }
        for start in starts {
            let piece = self.pieces.remove(&start).expect("the piece was found");
            self.by_original.remove(&(piece.originals.start, start));
            for rest in piece.without(dots) {
                self.insert(rest);
            }
        }
        originals
    }
}

impl TextPayload {
    /// Returns the dots of the revivals whose originals are in `chars`.
    pub(crate) fn revivals_of(&self, chars: &DotSet) -> DotSet {
        let mut dots = DotSet::new();
        for revival in &self.revivals {
            for part in chars.parts_in(revival.originals) {
                dots.insert_run(revival.dots_of(part));
            }
        }
        dots
    }

    /// Drops the revivals with these dots.
    pub(crate) fn drop_revivals(&mut self, dots: &DotSet) {
        let rest = self.revivals.iter().flat_map(|it| it.without(dots));
        self.revivals = rest.collect();
    }
}

impl TextBody {
    #[inline]
    pub(crate) fn has_revivals(&self) -> bool {
        self.revivals.is_some()
    }

    /// Whether one of these characters has a revival.
    #[inline(never)]
    pub(crate) fn is_any_revived(&self, runs: &[DotRun]) -> bool {
        let all = self.revivals.as_deref();
        all.is_some_and(|all| runs.iter().any(|&run| !all.over(run).is_empty()))
    }

    /// Returns the revivals that have dots in `run`, each with those dots.
    pub(crate) fn revivals_in(&self, run: DotRun) -> Vec<(DotRun, &Revival)> {
        (self.revivals.as_deref()).map_or_else(Vec::new, |all| all.within(run))
    }

    /// Returns the live revivals among `dots`, each with the characters that it revives.
    pub(crate) fn revived_by(&self, dots: &DotSet) -> Vec<(Dot, DotRun)> {
        let parts = dots.runs().flat_map(|run| self.revivals_in(run));
        parts
            .map(|(part, it)| (part.start, it.originals_of(part)))
            .collect()
    }

    /// Returns `dots` with each live revival replaced by its original.
    pub(crate) fn to_originals(&self, dots: &DotSet) -> DotSet {
        let (mut revivals, mut all) = (DotSet::new(), DotSet::new());
        for (start, originals) in self.revived_by(dots) {
            revivals.insert_run(DotRun { start, ..originals });
            all.insert_run(originals);
        }
        all.extend(&dots.difference(&revivals));
        all
    }

    /// Returns the dots of all revivals of `chars`.
    pub(crate) fn revivals_of(&self, chars: &DotSet) -> DotSet {
        let Some(all) = &self.revivals else {
            return DotSet::new();
        };
        let parts = chars.runs().flat_map(|run| all.over(run));
        parts.map(|(part, it)| it.dots_of(part)).collect()
    }

    /// Returns those of `chars` that were revived together with one that still is. If such a character is deleted, somebody has
    /// deleted it again.
    pub(crate) fn brought_back(&self, chars: &DotSet) -> DotSet {
        let Some(all) = &self.revivals else {
            return DotSet::new();
        };
        let pieces = chars.runs().flat_map(|run| all.over(run));
        chars.intersection(&pieces.map(|it| it.1.whole).collect())
    }

    /// Returns the dots of all revivals.
    pub(crate) fn revival_dots(&self) -> impl Iterator<Item = DotRun> + '_ {
        let pieces = self.revivals.iter().flat_map(|all| all.pieces.values());
        pieces.map(Revival::dots)
    }

    /// Returns `dots` without the revived characters, which are visible although their own dots are deleted.
    pub(crate) fn without_revived(&self, dots: DotSet) -> DotSet {
        match &self.revivals {
            Some(all) => dots.difference(&all.covered(&dots).difference(&all.undeleted)),
            None => dots,
        }
    }

    /// Splits visible characters by the live dots that hold them. Returns those dots in order, with the minute of each revival.
    pub(crate) fn holders(&self, mut rest: DotRun) -> Vec<(DotRun, Option<Minute>)> {
        let mut parts = Vec::new();
        for (part, piece) in self
            .revivals
            .iter()
            .flat_map(|all| all.deciding(rest))
            .collect::<Vec<_>>()
        {
            let len = part.start.seq - rest.start.seq;
            parts.push((DotRun { len, ..rest }, None));
            parts.push((piece.dots_of(part), Some(piece.minute)));
            (rest.len, rest.start.seq) = (rest.end() - part.end(), part.end());
        }
        parts.push((rest, None));
        parts.retain(|it| it.0.len > 0);
        parts
    }

    /// Like [`Sequence::blame`](crate::sequence::Sequence::blame), but credits revived characters to the author of the revival.
    pub(crate) fn blame(&self, mut start: Extent, end: Extent) -> Vec<Blame> {
        if !self.has_revivals() {
            return self.chars.blame(start, end);
        }
        let mut parts: Vec<Blame> = Vec::new();
        while start.chars < end.chars {
            let (chars, _) = self
                .chars
                .part_at(start.chars, end.chars - start.chars)
                .expect("the range is inside");
            for (dots, minute) in self.holders(chars) {
                let end = self
                    .chars
                    .resolve(Unit::Chars, start.chars + dots.len as usize)
                    .unwrap_or(end);
                let minute = minute.or_else(|| self.chars.minute_of(dots.start));
                let (replica, minute) = (dots.start.replica, minute.unwrap_or_default());
                match parts.last_mut() {
                    Some(last) if (last.replica, last.minute) == (replica, minute) => {
                        last.end = end;
                    }
                    _ => parts.push(Blame {
                        start,
                        end,
                        replica,
                        minute,
                    }),
                }
                start = end;
            }
        }
        parts
    }

    /// Exports the revivals in `interval`. Each is as long as possible within one run of the sequence, so its last original
    /// descends from all its others.
    pub(crate) fn collect_revivals(&self, interval: Interval<'_>) -> Vec<Revival> {
        let mut all: Vec<Revival> = Vec::new();
        for (replica, first, last) in interval.spans().filter(|_| self.has_revivals()) {
            let (start, len) = (Dot::new(replica, first), last - first + 1);
            for (dots, piece) in self.revivals_in(DotRun { start, len }) {
                let runs = self.chars.runs_in(piece.originals_of(dots));
                for part in piece.parts(runs.map(|run| piece.dots_of(run))) {
                    match all.last_mut().filter(|it| self.continues(it, &part)) {
                        Some(before) => {
                            before.originals.len += part.originals.len;
                            before.text.push_str(&part.text);
                        }
                        None => all.push(part),
                    }
                }
            }
        }
        all
    }

    fn continues(&self, before: &Revival, next: &Revival) -> bool {
        let DotRun { start, len } = before.originals;
        let joined = DotRun {
            start,
            len: len + 1,
        };
        (before.start.plus(len), start.plus(len)) == (next.start, next.originals.start)
            && (before.whole, before.minute) == (next.whole, next.minute)
            && self.chars.runs_in(joined).next() == Some(joined)
    }

    /// Returns the characters that merging `items` needs at least as tombstones, together with their ancestors.
    pub(crate) fn wanted(&self, items: &TextPayload, seen: &VersionVector) -> Vec<Dot> {
        let mut wanted: Vec<Dot> = items.mark_anchors().collect();
        let is_new = |it: &&Revival| !seen.contains(it.start.plus(it.originals.len - 1));
        for revival in items.revivals.iter().filter(is_new) {
            for mut rest in self.chars.unknown_in(revival.originals) {
                // Only a faulty peer sends a revival that spans several runs.
                while rest.len > 0 {
                    let last = rest.start.plus(rest.len - 1);
                    wanted.push(last);
                    let run = items.runs.run_of(last);
                    rest.len = run.map_or(0, |it| it.start.seq.saturating_sub(rest.start.seq));
                }
            }
        }
        wanted
    }

    /// Revives tombstones with new dots of `change`. `text` has one character for each.
    pub(crate) fn revive(
        &mut self,
        originals: DotRun,
        text: String,
        change: &mut Change,
    ) -> Vec<TextPatch> {
        self.add_revival(Revival {
            start: change.dots(originals.len),
            originals,
            whole: originals,
            minute: change.stamp().into(),
            text,
        })
    }

    /// Adds a revival whose dots are not live. The sequence must know its originals.
    pub(crate) fn add_revival(&mut self, revival: Revival) -> Vec<TextPatch> {
        let mut patches = Vec::new();
        self.join_revivals(&[revival], &VersionVector::new(), &mut patches);
        patches_of(patches, None)
    }

    /// Notes that the own dots of these characters are live again.
    pub(super) fn note_undeleted(&mut self, chars: DotRun) {
        if let Some(all) = &mut self.revivals {
            let revived = all.covered(&DotSet::from_iter([chars]));
            all.undeleted.extend(&revived);
        }
    }

    /// Adds the revivals that are not in `seen`. The sequence must know their originals.
    pub(super) fn join_revivals(
        &mut self,
        revivals: &[Revival],
        seen: &VersionVector,
        patches: &mut Vec<Patch<Chars>>,
    ) {
        let (mut pieces, mut originals) = (Vec::new(), DotSet::new());
        for revival in revivals {
            let (replica, end) = (revival.start.replica, revival.dots().end());
            let first = revival.start.seq.max(seen.get(replica) + 1);
            let parts = (first..end).step_by(PIECE_MAX as usize).map(|seq| DotRun {
                start: Dot::new(replica, seq),
                len: PIECE_MAX.min(end - seq),
            });
            pieces.extend(revival.parts(parts));
        }
        if pieces.is_empty() {
            return;
        }
        for piece in &pieces {
            originals.insert_run(piece.originals);
        }
        let all = self.revivals.get_or_insert_default();
        let first_time = originals.difference(&all.covered(&originals));
        for run in first_time.runs().flat_map(|run| self.chars.alive_in(run)) {
            all.undeleted.insert_run(run);
        }
        for piece in pieces {
            all.insert(piece);
        }
        self.show(&originals, patches);
    }

    /// Adopts the revivals of a snapshot chunk, whose sequence already shows their originals.
    pub(crate) fn adopt_revivals(&mut self, revivals: &[Revival]) {
        let mut pieces = Vec::new();
        for revival in revivals {
            for (start, text) in self.chars.shown_in(revival.originals) {
                let len = text.chars().count() as u64;
                let originals = DotRun { start, len };
                pieces.push(Revival {
                    start: revival.dots_of(originals).start,
                    originals,
                    whole: revival.whole,
                    minute: revival.minute,
                    text: text.to_owned(),
                });
            }
        }
        self.join_revivals(&pieces, &VersionVector::new(), &mut Vec::new());
        if let Some(all) = &mut self.revivals {
            all.undeleted = DotSet::new();
        }
    }

    /// Returns the revivals for a snapshot chunk, or `None` if the visible content does not determine theirs.
    pub(crate) fn revivals_for_chunk(&self, all: Interval<'_>) -> Option<Vec<Revival>> {
        let (mut revivals, mut len) = (self.collect_revivals(all), 0);
        for revival in &mut revivals {
            let shown = self.chars.shown_in(revival.originals).into_iter();
            if shown.map(|it| it.1).collect::<String>() != std::mem::take(&mut revival.text) {
                return None;
            }
            len += revival.originals.len;
        }
        let is_few = len <= CHUNK_REVIVALS_MAX * self.chars.extent().chars as u64;
        let are_deleted = self.revivals.iter().all(|it| it.undeleted.is_empty());
        (is_few && are_deleted).then_some(revivals)
    }

    /// Gives the revived ones of `chars` their content. If a faulty peer makes revivals differ, the greatest dot decides.
    fn show(&mut self, chars: &DotSet, patches: &mut Vec<Patch<Chars>>) {
        let Some(all) = &self.revivals else { return };
        for (part, piece) in chars.runs().flat_map(|run| all.deciding(run)) {
            let differs = |&(start, text): &(Dot, &str)| {
                let len = text.chars().count() as u64;
                piece.text_of(DotRun { start, len }) != text
            };
            if self.chars.shown_in(part).iter().any(differs) {
                self.chars.remove_runs(&[part], patches);
            }
            let content = Chars::from(piece.text_of(part));
            self.chars.revive(part.start, &content, patches);
        }
        self.typed = 0;
    }

    /// Removes the live ones of `dots` from the revivals and the sequence.
    pub(super) fn remove_chars(&mut self, dots: &DotSet, patches: &mut Vec<Patch<Chars>>) {
        let Some(all) = &mut self.revivals else {
            return self.chars.remove(dots, patches);
        };
        let mut touched = all.remove(dots);
        touched.extend(&dots.intersection(&all.undeleted));
        let uncovered = touched.difference(&all.covered(&touched));
        let mut gone = dots.difference(&all.covered(dots));
        gone.extend(&uncovered.difference(&all.undeleted));
        all.undeleted = all.undeleted.difference(dots).difference(&uncovered);
        if all.pieces.is_empty() {
            self.revivals = None;
        }
        self.chars.remove(&gone, patches);
        self.show(&touched, patches);
    }

    /// Deletes `len` characters from `offset` on as the change `by`, with all their revivals.
    pub(super) fn delete_revived(
        &mut self,
        offset: usize,
        len: usize,
        by: Dot,
        change: &mut Change,
    ) {
        let chars = self.dots_in(Unit::Chars, offset..offset + len);
        let mut dots = self.revivals_of(&chars);
        if dots.is_empty() {
            return self.chars.delete_at(offset, len, by, change);
        }
        dots.extend(&self.without_revived(chars));
        change.note_deletion(self.chars.dot_at(offset).expect("the range is inside"));
        change.removed(by, dots.runs());
        self.remove_chars(&dots, &mut Vec::new());
    }

    #[cfg(any(test, debug_assertions))]
    pub(super) fn assert_revivals(&self) {
        if let Some(all) = &self.revivals {
            assert!(!all.pieces.is_empty() && all.pieces.len() == all.by_original.len());
            assert_eq!(all.covered(&all.undeleted), all.undeleted);
            for piece in all.pieces.values() {
                assert!(self.chars.unknown_in(piece.originals).is_empty());
                assert_eq!(
                    self.chars.dead_in(piece.originals),
                    [],
                    "an original is visible"
                );
                assert_eq!(piece.text.chars().count() as u64, piece.originals.len);
            }
        }
    }
}
