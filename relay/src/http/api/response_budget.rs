//! Bounds the memory of responses that clients have not read yet.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The part of each response that is free, so that small ones always succeed.
const SMALL: usize = 64 << 10;

#[derive(Clone)]
pub(super) struct ResponseBudget {
    room: Arc<Semaphore>,
    bytes_max: usize,
}

/// A body that returns its share of the budget when dropped.
struct BudgetedBody {
    text: String,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BudgetedBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl ResponseBudget {
    pub(super) fn new(bytes_max: usize) -> Self {
        let room = Arc::new(Semaphore::new(bytes_max));
        Self { room, bytes_max }
    }

    /// Returns `None` if the budget is exhausted. A body larger than the budget takes all of it.
    pub(super) fn hold(&self, text: String) -> Option<Bytes> {
        let bytes = u32::try_from(text.len().saturating_sub(SMALL).min(self.bytes_max)).ok()?;
        let room = Arc::clone(&self.room).try_acquire_many_owned(bytes).ok()?;
        Some(Bytes::from_owner(BudgetedBody { text, _room: room }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_comes_back_with_the_last_piece_of_an_answer() {
        let response_budget = ResponseBudget::new(10);
        let hold = |len| response_budget.hold("x".repeat(SMALL + len));
        let end = hold(8).expect("there is room").slice(7..);
        assert!(hold(3).is_none() && hold(2).is_some());
        drop(end);
        let all = hold(99).expect("it goes by itself");
        assert!(hold(1).is_none() && hold(0).is_some());
        assert_eq!(all.len(), SMALL + 99);
    }
}
