//! Compares the replayed text with the trace's final text.

use anyhow::Result;

use crate::trace::Trace;
use crate::typists::Typists;

/// How the replayed text compares with the recording's final text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Equal,
    /// All replicas agree, but order concurrent insertions differently from the recorded editor.
    OtherOrder,
    Different,
    /// The note already had text, or the replay was interrupted.
    NotCompared,
}

impl Verdict {
    /// Compares the texts, and checks that all replicas converged.
    pub(super) fn of(body: &str, trace: &Trace, typists: &mut Typists<'_>) -> Result<Self> {
        let copies_agree = typists.all_read(body)?;
        let sorted = |text: &str| {
            let mut chars: Vec<char> = text.chars().collect();
            chars.sort_unstable();
            chars
        };
        Ok(if !copies_agree {
            Self::Different
        } else if body == trace.end {
            Self::Equal
        } else if trace.concurrent && sorted(body) == sorted(&trace.end) {
            Self::OtherOrder
        } else {
            Self::Different
        })
    }

    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Equal => "the text matches the recording's final text",
            Self::OtherOrder => {
                "the replicas converged; concurrent insertions at the same position are in a different order than recorded"
            }
            Self::Different => "the text DIFFERS from the recording's final text",
            Self::NotCompared => "not compared with the recording's final text",
        }
    }

    pub(super) fn code(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::OtherOrder => "other-order",
            Self::Different => "different",
            Self::NotCompared => "not-compared",
        }
    }
}
