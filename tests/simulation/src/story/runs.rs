//! Inserts runs of related steps into a story.

use super::{Op, Step};
use crate::rng::Rng;

/// Inserts each run at a random place. A run lists operations, each with the pause that follows it.
pub(super) fn insert_runs(rng: &Rng, steps: &mut Vec<Step>, runs: Vec<Vec<(Op, u64)>>) {
    for run in runs {
        let (start, numbers) = (rng.below(steps.len() + 1), steps.len()..);
        let run = run.into_iter().zip(numbers);
        steps.splice(
            start..start,
            run.map(|((op, pause_ms), number)| Step {
                number,
                op,
                pause_ms,
            }),
        );
    }
}
