//! How much of a log a checkpoint merges.

use super::StoredDelta;
use super::catch_up::CatchUp;
use crate::checkpoint;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compaction {
    /// Keeps the newest records and catch-up deltas, so that a lagging reader downloads little.
    Routine,
    /// Keeps only the current state, so that deleted content no longer counts towards a limit.
    Full,
}

impl Compaction {
    /// How many of the newest deltas stay unmerged.
    pub(crate) fn tail<'a>(self, deltas: impl DoubleEndedIterator<Item = &'a [u8]>) -> usize {
        match self {
            Self::Routine => checkpoint::tail(deltas),
            Self::Full => 0,
        }
    }

    pub(crate) fn merge<'a>(
        self,
        log: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<StoredDelta, &'static str> {
        let mut piece = checkpoint::merge(log)?;
        if self.shrinks(Some(&piece)) {
            piece.bytes = CatchUp::read(&piece.bytes).delta.into();
        }
        Ok(piece)
    }

    /// Whether this kind of compaction would shrink `checkpoint` even without new records, by dropping its catch-up deltas.
    pub(crate) fn shrinks(self, checkpoint: Option<&StoredDelta>) -> bool {
        self == Self::Full
            && checkpoint.is_some_and(|it| CatchUp::read(&it.bytes).delta.len() < it.bytes.len())
    }
}
