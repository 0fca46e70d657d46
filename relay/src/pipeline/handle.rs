//! Requests to the event loop from HTTP handlers, the admin socket and exporters.

use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::{Dot, VersionVector};
use driftwood_sync::{DocumentName, LinkId, Node};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::catalog_queue::{CatalogQueue, FieldsAnswer};
use super::due::Due;
use super::pending::{Answer, Refusal};
use super::purge_status::{Lift, PurgeStatus};
use crate::rules::{Claims, Rules};
use crate::telemetry::metrics::Report;

const QUEUE_CAPACITY: usize = 1024;

/// The relay counts as not ready if the event loop takes longer than this to answer a status request.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest wait for metrics. They matter most on an overloaded relay, so this exceeds a scraper's usual timeout.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest wait for a request that depends on a shared database.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(30);

const PURGE_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) enum Request {
    WithNode(Box<dyn FnOnce(&mut Node) + Send>),
    WithDocument {
        document: DocumentName,
        call: Box<dyn FnOnce(&mut Node) + Send>,
    },
    Commit {
        commit: Commit,
        answer: Answer,
    },
    Purge {
        document: DocumentName,
        what: Option<Lift>,
        answer: oneshot::Sender<Option<PurgeStatus>>,
    },
    /// The document's stored size has changed.
    Resized(DocumentName),
    /// The rules file has changed.
    Rules(Arc<Rules>),
    /// The catalog has read the fields that listings wait for.
    Fields(Vec<FieldsAnswer>),
    /// The catalog has finished the search with this link and ticket.
    Changed(LinkId, u64, Vec<DocumentName>),
    Report {
        answer: oneshot::Sender<Report>,
    },
}

/// A change that the relay makes itself, for the HTTP API or an expiry.
pub(crate) struct Commit {
    pub(crate) document: DocumentName,
    pub(crate) delta: Arc<[u8]>,
    /// The user who made the request.
    pub(crate) principal: Option<Arc<str>>,
    /// What the rules know about that user. `None` exempts the relay's own maintenance from them.
    pub(crate) claims: Option<Claims>,
    /// The delta's last dot.
    pub(crate) last: Dot,
    /// The commit fails with `GAP` if the document has advanced beyond this version.
    pub(crate) only_at: Option<VersionVector>,
    /// The version at which a [serial](driftwood_sync::serial) change was made. On a shared database, it replaces `only_at`.
    pub(crate) serial_base: Option<Box<VersionVector>>,
}

/// Sends requests to the event loop. Every method returns `None` once the relay is shutting down, and
/// while a shared database is unavailable.
#[derive(Clone)]
pub(crate) struct Handle {
    sender: mpsc::Sender<Request>,
    time_limit: Duration,
    pub(crate) due: Arc<Due>,
    pub(crate) catalog: Arc<CatalogQueue>,
}

impl Handle {
    pub(crate) fn new(uses_database: bool) -> (Self, mpsc::Receiver<Request>) {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let time_limit = if uses_database {
            DATABASE_TIMEOUT
        } else {
            Duration::MAX
        };
        let due = Arc::default();
        (
            Self {
                sender,
                time_limit,
                due,
                catalog: Arc::default(),
            },
            receiver,
        )
    }

    /// Whether other relays write to the same store.
    pub(crate) fn uses_database(&self) -> bool {
        self.time_limit == DATABASE_TIMEOUT
    }

    async fn call<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        let call = async {
            self.sender.send(request(answer)).await.ok()?;
            answered.await.ok()
        };
        timeout(self.time_limit, call).await.ok()?
    }

    /// Like [`with_node`](Self::with_node), but first waits until the document's current size, quotas and purge state
    /// are loaded.
    pub(crate) async fn with_document<T: Send + 'static>(
        &self,
        document: DocumentName,
        call: impl FnOnce(&mut Node) -> T + Send + 'static,
    ) -> Option<T> {
        self.call(|answer| Request::WithDocument {
            document,
            call: Box::new(|node| {
                if !answer.is_closed() {
                    drop(answer.send(call(node)));
                }
            }),
        })
        .await
    }

    /// Runs `call` on the event loop. It must not block or make the node produce outputs.
    pub(crate) async fn with_node<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Node) -> T + Send + 'static,
    ) -> Option<T> {
        self.call(|answer| Request::WithNode(Box::new(|node| drop(answer.send(call(node))))))
            .await
    }

    /// Applies a change and waits until it is durable or refused.
    pub(crate) async fn commit(&self, commit: Commit) -> Option<Result<(), Refusal>> {
        self.call(|answer| Request::Commit { commit, answer }).await
    }

    pub(crate) async fn set_rules(&self, rules: Arc<Rules>) {
        let _ = self.sender.send(Request::Rules(rules)).await;
    }

    /// Sends a request that has no answer.
    pub(crate) async fn send(&self, request: Request) {
        let _ = self.sender.send(request).await;
    }

    /// Reports that a document was compacted.
    pub(crate) async fn resized(&self, document: DocumentName) {
        let _ = self.sender.send(Request::Resized(document)).await;
    }

    /// Returns the event loop's current metrics, or `None` if it has stopped or does not answer in time.
    pub(crate) async fn report(&self) -> Option<Report> {
        timeout(
            REPORT_TIMEOUT,
            self.call(|answer| Request::Report { answer }),
        )
        .await
        .ok()?
    }

    /// Like [`report`](Self::report), but with the short time limit of a readiness check.
    pub(crate) async fn report_if_ready(&self) -> Option<Report> {
        timeout(READY_TIMEOUT, self.report()).await.ok()?
    }

    /// If `what` is set, purges a document or lifts its purge. Then waits up to `wait` for all relays to confirm, and
    /// returns the status. `Some(None)` means that the document was never purged.
    pub(crate) async fn purge(
        &self,
        document: DocumentName,
        mut what: Option<Lift>,
        wait: Duration,
    ) -> Option<Option<PurgeStatus>> {
        // If `wait` is so long that the deadline overflows, wait indefinitely.
        let deadline = Instant::now().checked_add(wait);
        loop {
            let (document, what) = (document.clone(), what.take());
            let status = self
                .call(|answer| Request::Purge {
                    document,
                    what,
                    answer,
                })
                .await?;
            let done = status.as_ref().is_none_or(PurgeStatus::is_done);
            if done || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Some(status);
            }
            sleep(PURGE_POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_event_loop_is_not_ready_but_still_reports_metrics() {
        let (handle, mut requests) = Handle::new(false);
        let slow_event_loop = async {
            let Some(Request::Report { answer }) = requests.recv().await else {
                panic!("expected a request for metrics");
            };
            assert_eq!(handle.report_if_ready().await, None);
            let _ = answer.send(Report::default());
        };
        let (report, ()) = tokio::join!(handle.report(), slow_event_loop);
        assert_eq!(report, Some(Report::default()));
    }
}
