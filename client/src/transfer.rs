//! Moves attachments between the data folder and the relay, and requests history. Its tasks run on the repo's Tokio runtime.

mod download;
mod history;
mod http;
mod upload;

use std::future::Future;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::{watch, Mutex};
use tokio::task::{JoinError, JoinSet};

pub(crate) use self::http::{Relay, Route};
use crate::error::{Error, Result};
use crate::storage::attachments::AttachmentStore;

/// The most download requests that run at one time.
const DOWNLOAD_SLOTS: usize = 4;

/// What the transfers of one repo share. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Transfers {
    store: Arc<AttachmentStore>,
    route: watch::Receiver<Route>,
    /// A file always uses the same slot, so concurrent callers do not request a part twice.
    download_slots: Arc<[Mutex<()>; DOWNLOAD_SLOTS]>,
}

impl Transfers {
    pub(crate) fn new(store: Arc<AttachmentStore>, route: watch::Receiver<Route>) -> Self {
        Self {
            store,
            route,
            download_slots: Arc::default(),
        }
    }

    /// Uses the store on a thread that may block.
    pub(crate) async fn with_store<T: Send + 'static>(
        &self,
        action: impl FnOnce(&AttachmentStore) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = Arc::clone(&self.store);
        joined(tokio::task::spawn_blocking(move || action(&store)).await)
    }
}

/// Runs a task on the repo's runtime, so that the caller can use any executor. Dropping the future cancels the task.
pub(crate) async fn run_on<T: Send + 'static>(
    runtime: &Handle,
    task: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let mut tasks = JoinSet::new();
    tasks.spawn_on(task, runtime);
    joined(tasks.join_next().await.expect("one task was spawned"))
}

/// A task is cancelled when the repo's runtime shuts down.
fn joined<T>(result: Result<Result<T>, JoinError>) -> Result<T> {
    result.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_cancelled) => Err(Error::Closed),
    })
}
