//! Runs the steps of each upload (such as writing a part) in order, in tasks that outlive their HTTP requests.
//!
//! A request can be dropped while its step runs. The upload's next request then waits for that step, and receives its
//! error. Otherwise a client would keep repeating an upload whose parts cannot be assembled, and never see why.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{OwnedMutexGuard, oneshot};

use super::{AttachmentError, Result, Status, Upload};
use crate::util::keyed_lock::KeyedLock;

const FAILURES_MAX: usize = 256;
const FAILURE_LIFETIME: Duration = Duration::from_mins(5);

#[derive(Default)]
pub(super) struct Steps {
    locks: KeyedLock<Upload>,
    /// Upload failures that have not been reported to any request yet, oldest first.
    failures: Mutex<VecDeque<(Upload, Instant, AttachmentError)>>,
}

/// A lock on one upload, held while one operation on it (such as writing a part) runs.
pub(super) struct Step {
    steps: Arc<Steps>,
    upload: Upload,
    _lock: OwnedMutexGuard<()>,
}

impl Steps {
    /// Waits until the upload's current step (such as writing a part) has finished, and locks the upload for the next
    /// step. If an earlier step failed and no request received the error, returns that error, unless `starts_over` is
    /// set.
    pub(super) async fn next(self: &Arc<Self>, upload: &Upload, starts_over: bool) -> Result<Step> {
        let lock = self.locks.lock(upload.clone()).await;
        let mut failures = self.failures();
        failures.retain(|(_, time, _)| time.elapsed() < FAILURE_LIFETIME);
        let index = failures.iter().position(|(failed, ..)| failed == upload);
        match index.and_then(|index| failures.remove(index)) {
            Some((.., error)) if !starts_over => Err(error),
            _ => Ok(Step {
                steps: Arc::clone(self),
                upload: upload.clone(),
                _lock: lock,
            }),
        }
    }

    fn failures(&self) -> MutexGuard<'_, VecDeque<(Upload, Instant, AttachmentError)>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Step {
    /// Runs `work` to completion, even if the returned future is dropped.
    pub(super) async fn run(
        self,
        work: impl Future<Output = Result<Status>> + Send + 'static,
    ) -> Result<Status> {
        let (sender, receiver) = oneshot::channel();
        let task = tokio::spawn(async move {
            if let Err(Err(error)) = sender.send(work.await) {
                self.keep(error);
            }
        });
        task.await?;
        receiver.await.unwrap_or(Err(AttachmentError::Unavailable))
    }

    /// Saves the error of a cancelled request, so that the upload's next request returns it. Only hash mismatches and
    /// storage errors are saved; the next request would detect any other error itself.
    fn keep(&self, error: AttachmentError) {
        match &error {
            AttachmentError::HashMismatch => {}
            AttachmentError::Storage(error) => tracing::error!(%error, "attachment storage failed"),
            _ => return,
        }
        let mut failures = self.steps.failures();
        if failures.len() == FAILURES_MAX {
            failures.pop_front();
        }
        failures.push_back((self.upload.clone(), Instant::now(), error));
    }
}
