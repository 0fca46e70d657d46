//! The background tasks that keep the rows up to date, and that answer the event loop's questions.

use std::sync::Arc;
use std::time::Duration;

use driftwood_net::clock::monotonic;
use driftwood_store::StoreError;
use driftwood_sync::DocumentName;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{Catalog, Failed, PAGE_ROWS, Result, listings};
use crate::pipeline::handle::{Handle, Request};
use crate::rules::Rules;

/// How long changes are collected before a step, and the least pause after it. A busy document is built twice a second.
const GATHER_TIME: Duration = Duration::from_millis(100);
const PAUSE_MIN: Duration = Duration::from_millis(400);

/// The pause is this multiple of the time that the changed rows took, so that they cost at most a tenth of one core.
const REST_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The time that one step spends on a pass over all documents.
const PASS_TIME: Duration = Duration::from_millis(400);

const IDLE_TIME_MAX: Duration = Duration::from_hours(1);

pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The number of tasks that answer questions. With two, the build of a large document does not stop every listing.
pub(crate) const ANSWERING_TASKS: u32 = 2;

/// One for each of those, and one each for the steps, the searches and the webhook.
pub(super) const CALLS_MAX: u32 = ANSWERING_TASKS + 3;

/// The catalog's key and head.
type News = watch::Receiver<([u8; 32], u64)>;

/// The state of the pass that checks every row, at start-up and after a change of the rules or the epoch.
#[derive(Clone, Default)]
pub(crate) struct Pass {
    /// The key and the checksum of the rules for which the pass began.
    reason: Option<([u8; 32], u32)>,
    /// The name at which it continues.
    from: Option<String>,
}

impl Catalog {
    /// Updates the changed rows, and continues the pass. Returns the time that the former took. Blocks.
    pub(crate) fn step(&self, pass: &mut Pass) -> Result<Duration> {
        let additions = self.queue.additions();
        let (rules, mut changed) = (self.queue.rules(), self.queue.take_changed());
        let begun = monotonic();
        let swept = self.table.sweep(&*self.store).map(|it| changed.extend(it));
        let (changed, mut result): (Vec<_>, _) = (changed.into_iter().collect(), swept);
        for names in changed.chunks(PAGE_ROWS) {
            // A database's sweep finds the rows again, and its queue would grow without a limit.
            if result.is_err() && self.table.is_shared() {
                break;
            }
            let refreshed = self.refresh(&rules, names, Failed::Skip);
            if refreshed.is_err() {
                self.queue.add_all(names);
            }
            result = result.and(refreshed);
        }
        let took = monotonic().saturating_sub(begun);
        let header = self.table.header()?;
        let news = (header.key, header.head);
        (self.news).send_if_modified(|it| std::mem::replace(it, news) != news);
        result?;
        let checksum = rules.summaries_checksum();
        if pass.reason.replace((header.key, checksum)) != Some((header.key, checksum)) {
            pass.from = (header.checked_rules != Some(checksum)).then(String::new);
        }
        if pass.from.is_some() {
            self.covered.send_replace(None);
        }
        self.continue_pass(&rules, pass)?;
        (self.covered).send_replace(pass.from.is_none().then_some(additions));
        Ok(took)
    }

    /// Returns whether the rows cover so many of the queue's additions, after waiting for that at most this long.
    pub(crate) async fn covers(&self, additions: u64, patience: Duration) -> bool {
        let mut covered = self.covered.subscribe();
        let wait = covered.wait_for(|it| *it >= Some(additions));
        timeout(patience, wait).await.is_ok()
    }

    fn continue_pass(&self, rules: &Rules, pass: &mut Pass) -> Result<()> {
        let deadline = monotonic() + PASS_TIME;
        while let Some(from) = pass.from.as_ref().filter(|_| monotonic() < deadline) {
            // The next step continues, or announces the new rows.
            self.queue.on_change.notify_one();
            let names: Vec<DocumentName> = self.store.names(from, PAGE_ROWS)?;
            self.refresh(rules, &names, Failed::Retry)?;
            if names.is_empty() {
                self.table.set_checked_rules(rules.summaries_checksum())?;
            }
            pass.from = names.last().map(|it| format!("{it}\0"));
        }
        Ok(())
    }

    /// Returns a receiver that is notified when there may be new rows.
    pub(crate) fn subscribe(&self) -> News {
        self.news.subscribe()
    }

    /// Runs `call` on a blocking thread.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        call: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = Arc::clone(&self.running).acquire_owned().await;
        let this = Arc::clone(self);
        let result = spawn_blocking(move || {
            let result = call(&this);
            drop((this, permit));
            result
        });
        (result.await).map_err(|error| StoreError::Engine(error.to_string()))?
    }

    /// Waits for the blocking calls of cancelled tasks, which need the runtime and hold the store.
    pub(crate) async fn finish(self: Arc<Self>) {
        let _idle = self.running.acquire_many(CALLS_MAX).await;
    }

    /// Takes a step after each change. Never returns.
    pub(crate) async fn follow_changes(self: Arc<Self>) {
        let (mut pass, mut problem) = (Pass::default(), None);
        loop {
            let mut next = pass.clone();
            let step = self.blocking(move |it| it.step(&mut next).map(|took| (took, next)));
            match step.await {
                Ok((took, next)) => {
                    (pass, problem) = (next, None);
                    sleep((took * REST_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
                    // Other relays' changes show only in the next step.
                    if !self.table.is_shared() {
                        let _ = timeout(IDLE_TIME_MAX, self.queue.on_change.notified()).await;
                    }
                    sleep(GATHER_TIME).await;
                }
                Err(error) => {
                    if problem.replace(error.to_string()) != problem {
                        tracing::warn!(%error, "cannot update the catalog, so the change feed and webhooks wait; retrying");
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Keeps the node's head up to date, and runs the searches for its listings' cursors. Never returns.
    pub(crate) async fn serve_cursors(self: Arc<Self>, handle: Handle, mut news: News) {
        loop {
            tokio::select! {
                Ok(()) = news.changed() => {
                    let head = *news.borrow();
                    handle.with_node(move |node| listings::set_head(node, head)).await;
                }
                () = self.queue.on_search.notified() => {
                    while let Some(search) = self.queue.take_search() {
                        let (link, ticket) = (search.link, search.ticket);
                        // After a failure, the listing's checksum makes the client send a longer sketch.
                        let names = self.blocking(move |it| it.find_changed(&search)).await;
                        handle.send(Request::Changed(link, ticket, names.unwrap_or_default())).await;
                    }
                }
            }
        }
    }

    /// Answers the event loop's questions. Never returns.
    pub(crate) async fn answer_questions(self: Arc<Self>, handle: Handle) {
        loop {
            let questions: Arc<[_]> = self.queue.take_questions().into();
            if questions.is_empty() {
                self.queue.on_question.notified().await;
                continue;
            }
            if self.queue.has_questions() {
                self.queue.on_question.notify_one();
            }
            let asked = Arc::clone(&questions);
            match self.blocking(move |it| it.answer(&asked)).await {
                Ok(answers) => handle.send(Request::Fields(answers)).await,
                Err(error) => {
                    tracing::debug!(%error, "cannot read fields; retrying");
                    sleep(RETRY_PAUSE).await;
                    questions.iter().for_each(|it| self.queue.ask(it.clone()));
                }
            }
        }
    }
}
