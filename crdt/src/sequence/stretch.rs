//! Stretches of a leaf that go together.

use super::runs::RunStore;
use super::span::{Span, Visibility};
use super::SPAN_MAX;
use crate::id::{Agents, LocalId};
use crate::DotRun;

/// Shown elements of one leaf, beside each other but for deleted ones: from one of a span on, so many.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeafSlice {
    pub(super) slot: usize,
    pub(super) within: u64,
    pub(super) len: u64,
}

/// What is shown of a leaf from an element on, up to its end or to what lives and is not shown.
pub(super) fn shown_from(
    leaf: &[Span],
    slot: usize,
    within: u64,
) -> impl Iterator<Item = Span> + '_ {
    let first = leaf[slot].from(within);
    let is_plain = |span: Span| matches!(span.visibility(), Visibility::Shown | Visibility::Dead);
    let after = leaf[slot + 1..].iter().copied();
    let after = after.take_while(move |&span| is_plain(first) && is_plain(span));
    std::iter::once(first).chain(after.filter(|span| span.visibility() == Visibility::Shown))
}

/// Runs that are to be removed, in order and apart from each other.
#[derive(Debug)]
pub(super) struct DeleteSet<'a> {
    runs: &'a [DotRun],
    /// How much of each is gone.
    gone: Vec<u64>,
}

impl<'a> DeleteSet<'a> {
    pub(super) fn new(runs: &'a [DotRun]) -> Self {
        let gone = vec![0; runs.len()];
        Self { runs, gone }
    }

    /// Whether nothing is left of a run.
    pub(super) fn is_gone(&self, at: usize) -> bool {
        self.gone[at] == self.runs[at].len
    }

    /// Which of the runs has an element.
    pub(super) fn find(&self, id: LocalId, agents: &Agents) -> Option<usize> {
        let dot = agents.dot(id);
        let after = self.runs.partition_point(|run| run.start <= dot);
        let at = after.checked_sub(1)?;
        self.runs[at].contains(dot).then_some(at)
    }

    /// What of the runs is shown in a leaf right before and after an element of theirs, which is gone then.
    pub(super) fn take_around(
        &mut self,
        leaf: &[Span],
        (mut slot, mut within): (usize, u64),
        agents: &Agents,
    ) -> LeafSlice {
        for (before, span) in leaf[..slot].iter().enumerate().rev() {
            match span.visibility() {
                Visibility::Dead => continue,
                Visibility::Shown if within == 0 => {}
                _ => break,
            }
            let Some(at) = self.find(span.last(), agents) else {
                break;
            };
            slot = before;
            within = self.runs[at].start.seq.saturating_sub(span.seq());
        }
        let mut len = 0;
        for part in shown_from(leaf, slot, within) {
            let Some(at) = self.find(part.start(), agents) else {
                break;
            };
            let count = part.len().min(self.runs[at].end() - part.seq());
            self.gone[at] += count;
            len += count;
            if count < part.len() {
                break;
            }
        }
        LeafSlice { slot, within, len }
    }
}

impl RunStore {
    /// Whether one span could be the rest of the other, and both together are not too long.
    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(super) fn continues(&mut self, before: Span, span: Span) -> bool {
        let max = if span.visibility() == Visibility::Dead {
            Span::LEN_MAX
        } else {
            SPAN_MAX
        };
        before.end() == span.start()
            && before.visibility() == span.visibility()
            && before.len() + span.len() <= max
            && (span.is_inner() || !self.begins(span.start()))
    }

    /// Whether a run begins with an element.
    #[inline(never)]
    fn begins(&mut self, id: LocalId) -> bool {
        self.seek(id).is_some_and(|run| run.seq == id.seq)
    }
}
