//! Traces recovered characters to their originals in another copy from before the expiry.

use super::LateEdits;
use crate::container::TextBody;
use crate::model::{Dot, DotRun, DotSet};
use crate::util::ordered::BTreeSet;

/// The traced part of a text. The rest stays as it is.
#[derive(Default)]
pub(super) struct Alignment {
    /// Each original, and the character that replaces it.
    pub(super) pairs: Vec<(Dot, Dot)>,
    /// Each misplaced late character, and the offset at which it belongs. The offsets ascend.
    pub(super) misplaced: Vec<(Dot, usize)>,
    /// Recovered characters that the copy has removed, and whose originals are unknown.
    pub(super) surplus: DotSet,
}

fn characters(text: &TextBody) -> Vec<(Dot, char)> {
    let mut all = Vec::new();
    for (start, chars) in text.chars.shown() {
        all.extend((0..).map(|i| start.plus(i)).zip(chars.chars()));
    }
    all
}

fn offset(text: &TextBody, dot: Dot) -> usize {
    text.chars
        .span_of(dot)
        .expect("the text has the dot")
        .0
        .chars
}

impl Alignment {
    /// `then` is the text in the copy, and `removed` has the dots that its late edits have removed.
    pub(super) fn new(
        late: LateEdits<'_>,
        now: &TextBody,
        then: &TextBody,
        removed: &DotSet,
    ) -> Self {
        let (mut recovered, copy) = (characters(now), characters(then));
        recovered.retain(|it| it.0.replica == late.recovery);
        let mut found = Self::by_tombstones(late, now, then, removed);
        if !found.pairs.iter().any(|it| then.chars.is_alive(it.0)) {
            // Without tombstones, a recovery writes the text at an arbitrary place, where it can match deleted text by its length alone.
            let old = copy.iter().filter(|it| late.base.contains(it.0));
            let old: BTreeSet<char> = old.map(|it| it.1).collect();
            if recovered.iter().any(|it| old.contains(&it.1)) {
                found = Self::default();
            }
        }
        let traced = found.pairs.iter().filter(|it| now.chars.is_alive(it.1));
        if late.has_seen_all && traced.count() < recovered.len() {
            return Self::by_content(late, now, &recovered, &copy).unwrap_or(found);
        }
        found
    }

    /// A recovery writes the characters of adjacent tombstones as one *chain*, directly before them. The nth character of a chain
    /// therefore replaces the nth tombstone after it that was live in the recovered copy.
    ///
    /// Tombstones and entries of the removal log may be missing, so a chain counts only if its length and its characters match.
    fn by_tombstones(
        late: LateEdits<'_>,
        now: &TextBody,
        then: &TextBody,
        removed: &DotSet,
    ) -> Self {
        let (mut all, mut found) = (Self::default(), Self::default());
        let (mut chain, mut is_equal) = (Vec::new(), true);
        for dot in now.chars.ordered_runs().flat_map(DotRun::dots) {
            if dot.replica == late.recovery {
                if !found.pairs.is_empty() {
                    (chain, found, is_equal) = (Vec::new(), Self::default(), true);
                }
                chain.push(dot);
                continue;
            }
            let Some(&new) = chain.get(found.pairs.len()) else {
                continue;
            };
            let (is_live, was_live) = (now.chars.is_alive(dot), then.chars.is_alive(dot));
            if !late.base.contains(dot) {
                if is_live && was_live {
                    found.misplaced.push((dot, offset(now, new)));
                }
            } else if was_live || removed.contains(dot) || !late.copy.version().contains(dot) {
                is_equal &= !is_live;
                if was_live && now.chars.is_alive(new) {
                    is_equal &= then.chars.content_of(dot, 1) == now.chars.content_of(new, 1);
                }
                found.pairs.push((dot, new));
                if is_equal && found.pairs.len() == chain.len() {
                    all.pairs.append(&mut found.pairs);
                    all.misplaced.append(&mut found.misplaced);
                    chain.clear();
                }
            }
        }
        all
    }

    /// Searches the recovered characters for each run of the copy in turn. It fails if another user has deleted one of those.
    fn by_content(
        late: LateEdits<'_>,
        now: &TextBody,
        mut rest: &[(Dot, char)],
        copy: &[(Dot, char)],
    ) -> Option<Self> {
        let (mut found, mut typed, mut start) = (Self::default(), Vec::new(), 0);
        let is_old = |dot| late.base.contains(dot) && !now.chars.is_alive(dot);
        let mut place = |typed: &mut Vec<Dot>, start, end| {
            if typed
                .iter()
                .any(|&it| !(start..end).contains(&offset(now, it)))
            {
                found.misplaced.extend(typed.iter().map(|&it| (it, start)));
            }
            typed.clear();
        };
        found.surplus = rest.iter().map(|it| it.0).collect();
        for run in copy.chunk_by(|a, b| a.0.plus(1) == b.0 && is_old(a.0) == is_old(b.0)) {
            if !is_old(run[0].0) {
                let dots = run.iter().map(|it| it.0);
                typed.extend(dots.filter(|&it| !late.base.contains(it) && now.chars.is_alive(it)));
                continue;
            }
            let is_equal = |new: &[(Dot, char)]| new.iter().zip(run).all(|(a, b)| a.1 == b.1);
            let skipped = rest.windows(run.len()).position(is_equal)?;
            let (new, after) = rest[skipped..].split_at(run.len());
            place(&mut typed, start, offset(now, new[0].0));
            found
                .pairs
                .extend(run.iter().zip(new).map(|(a, b)| (a.0, b.0)));
            (start, rest) = (offset(now, new.last()?.0) + 1, after);
        }
        place(&mut typed, start, usize::MAX);
        found.surplus = found
            .surplus
            .difference(&found.pairs.iter().map(|it| it.1).collect());
        Some(found)
    }

    pub(super) fn replacements_of(&self, originals: &DotSet) -> DotSet {
        let pairs = self.pairs.iter().filter(|it| originals.contains(it.0));
        pairs.map(|it| it.1).collect()
    }
}
