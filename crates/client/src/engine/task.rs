//! An operation of the driver that a handle waits for.

use std::sync::{Arc, Mutex, PoisonError};

use driftwood_client_core::driver::Tasks;

use crate::error::Result;

/// The result of a task, once it has ended. Dropping this cancels the task.
pub(crate) struct RunningTask<T = bool>(Arc<Mutex<Option<Result<T>>>>);

impl<T: 'static> RunningTask<T> {
    /// Starts a task, which receives a function that tells whether it was cancelled.
    pub(super) fn spawn(
        tasks: &Tasks,
        task: impl AsyncFnOnce(&dyn Fn() -> bool) -> Result<T> + 'static,
    ) -> Self {
        let running = Self(Arc::default());
        let slot = Arc::downgrade(&running.0);
        tasks.spawn(Box::pin(async move {
            let result = task(&|| slot.strong_count() == 0).await;
            if let Some(slot) = slot.upgrade() {
                *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(result);
            }
        }));
        running
    }

    pub(crate) fn take(&self) -> Option<Result<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
