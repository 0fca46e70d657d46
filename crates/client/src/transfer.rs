//! The requests to the relay's HTTP routes, and the app's calls that transfer attachments. Its tasks run on the repo's Tokio runtime.

mod calls;
mod history;
mod http;

use std::future::Future;
use std::sync::Arc;

use driftwood_client_core::transfers::{Answer, Task, Ticket};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};

pub(crate) use self::http::{Relay, Route};
use crate::error::{Error, Result};
use crate::storage::attachments::AttachmentStore;

/// A message to the engine, which runs the core's transfers.
pub(crate) enum Message {
    /// Starts a task. Dropping the receiver cancels it.
    Start(Task, mpsc::UnboundedSender<Update>),
    Complete(Ticket, Result<Answer>),
}

/// News of a task.
pub(crate) enum Update {
    Progressed(u64),
    Finished(Result<Answer>),
}

/// What the transfers of one repo share. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Transfers {
    pub(crate) store: Arc<AttachmentStore>,
    pub(crate) route: watch::Receiver<Route>,
    pub(crate) engine: mpsc::UnboundedSender<Message>,
}

impl Transfers {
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
