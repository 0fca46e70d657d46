//! `driftwood sync`: exchanges changes with a relay until both sides have everything.

mod progress;
mod summary;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use driftwood_client::storage::Storage;
use driftwood_client::{
    Connection, Error, ErrorCode, Event, Level, RefusedWork, Repo, Subscription,
};
use serde_json::json;

use self::progress::{Progress, work_done};
use self::summary::{State, Summary};
use super::Outcome;
use crate::access::Access;
use crate::names::{Names, NoteName};
use crate::output::{complain, progress_bar, stdout};
use crate::problem::{explain, refusal, warning};

const POLL_PERIOD: Duration = Duration::from_millis(10);
const REFUSAL_POLL_PERIOD: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    /// The notes to sync. An empty slice means all documents.
    pub(super) names: &'a [NoteName],
    pub(super) relay: &'a str,
    pub(super) wait: Level,
    /// The sync fails after this long without progress.
    pub(super) timeout: Duration,
}

/// The result of a sync.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Report {
    relay: String,
    wait: Level,
    progress: Progress,
    names: Names,
    reached: bool,
    /// The latest connection problem.
    problem: Option<String>,
    /// Whether the sync has stopped waiting, because the relay is unreachable or refused the connection.
    gave_up: bool,
    refused: bool,
    /// Whether the relay has stated that it cannot replicate.
    cannot_replicate: bool,
}

pub(super) async fn run(
    storage: &Storage,
    access: &Access,
    options: Options<'_>,
) -> Result<Report> {
    let first = exchange(storage, access, options).await?;
    if !first.cannot_replicate {
        return Ok(first);
    }
    // The one relay still gets all changes.
    let wait = Level::Relay;
    let mut report = exchange(storage, access, Options { wait, ..options }).await?;
    if report.progress.pending() == 0 {
        (report.cannot_replicate, report.problem) = (true, first.problem);
    }
    for (name, summary) in &mut report.progress.documents {
        let earlier = first.progress.documents.get(name);
        summary.received += earlier.map_or(0, |it| it.received);
        summary.sent = summary.sent.max(earlier.map_or(0, |it| it.sent));
        if summary.state == State::Done && earlier.is_none_or(|it| it.state != State::Done) {
            summary.state = State::Pending;
        }
    }
    Ok(report)
}

/// Resolves when the relay states that it cannot replicate the changes that wait for that.
async fn replication_refusal(repo: &Repo) -> String {
    loop {
        match repo.synced().await {
            Err(Error::Protocol(error)) if error.code == ErrorCode::NOT_REPLICATED => {
                return explain(error);
            }
            _ => tokio::time::sleep(REFUSAL_POLL_PERIOD).await,
        }
    }
}

async fn exchange(storage: &Storage, access: &Access, options: Options<'_>) -> Result<Report> {
    let repo = Repo::with_storage(storage.clone(), access.options()?)?;
    let mut events = repo.events();
    let mut report = Report {
        relay: options.relay.to_owned(),
        wait: options.wait,
        progress: Progress::start(&repo, options.names, options.wait)?,
        names: Names::default(),
        reached: false,
        problem: None,
        gave_up: false,
        refused: false,
        cannot_replicate: false,
    };
    repo.connect(options.relay)
        .await
        .context("cannot connect to the relay")?;

    let bar = progress_bar(0, "documents");
    // Only a sync state that has not been seen before counts as progress. Otherwise repeated reconnects would keep resetting
    // the timeout.
    let (mut milestones, mut advanced) = (BTreeSet::new(), Instant::now());
    let (mut replication, mut cause) = (std::pin::pin!(replication_refusal(&repo)), None);
    loop {
        let status = repo.status().await?;
        report.read_events(&mut events)?;
        report.progress.update(&repo, &status)?;
        let (pending, total) = (report.progress.pending(), report.progress.documents.len());
        bar.set_length(total as u64);
        bar.set_position((total - pending) as u64);
        if pending == 0 || report.gave_up {
            break;
        }
        if milestones.insert((report.reached, pending, work_done(&status))) {
            advanced = Instant::now();
        } else if advanced.elapsed() >= options.timeout {
            report.problem.get_or_insert_with(|| "no answer".into());
            break;
        }
        // `Repo::status` costs O(documents), so poll less often when there are many documents.
        tokio::select! {
            () = tokio::time::sleep(POLL_PERIOD * (1 + total as u32 / 200)) => {}
            reason = &mut replication, if options.wait == Level::Replicated => {
                cause = Some(reason);
                break;
            }
        }
    }
    drop(bar);
    repo.close().await?;
    report.read_events(&mut events)?;
    if cause.is_some() {
        (report.cannot_replicate, report.problem) = (true, cause);
    }
    report.progress.finish();
    report.names = Names::read(&storage.transaction()?);
    Ok(report)
}

/// Syncs on behalf of another command, and prints only the problems.
pub(super) async fn quietly(
    storage: &Storage,
    access: &Access,
    relay: &str,
    names: &[NoteName],
) -> Result<Outcome> {
    let options = Options {
        names,
        relay,
        wait: Level::Relay,
        timeout: Duration::from_secs(30),
    };
    let report = run(storage, access, options).await?;
    for (name, summary) in report.summaries().filter(|(_, it)| it.is_failure()) {
        complain(format_args!("{name}: {}", summary.describe()));
    }
    report.print_connection_problem();
    Ok(report.outcome())
}

impl Report {
    fn summaries(&self) -> impl Iterator<Item = (&str, &Summary)> {
        self.progress
            .documents
            .iter()
            .map(|(document, summary)| (self.names.name(document), summary))
    }

    fn read_events(&mut self, events: &mut Subscription<Event>) -> Result<()> {
        while let Some(event) = events.try_next() {
            match event {
                Event::Connection(Connection::Online(_)) => {
                    (self.reached, self.problem) = (true, None);
                }
                Event::Connection(Connection::Offline { reason, retry_in }) => {
                    // Wait for a reconnect only if this sync has already reached the relay and the client will retry.
                    self.gave_up |= !self.reached || retry_in.is_none();
                    self.problem = Some(reason);
                }
                Event::Connection(Connection::Refused(error)) => {
                    (self.refused, self.gave_up) = (true, true);
                    self.problem = Some(explain(error));
                }
                Event::Error {
                    document: None,
                    error,
                } => match error {
                    Error::Protocol(error) => self.problem = Some(explain(error)),
                    error => return Err(error.into()),
                },
                event => warning(&event).into_iter().for_each(complain),
            }
        }
        Ok(())
    }

    /// Makes the documents fail from which this work was set aside.
    pub(super) fn add_refusals(&mut self, work: &[RefusedWork]) {
        for it in work {
            // Another process may have uploaded a document that this sync does not cover.
            let Some(summary) = self.progress.documents.get_mut(&it.name) else {
                continue;
            };
            summary.state = State::Failed(match &summary.state {
                State::Failed(earlier) => format!("{earlier}; {}", refusal(it)),
                State::Pending => {
                    // The exit code must still show that the rest is unconfirmed.
                    complain(format_args!(
                        "{}: {}",
                        self.names.name(&it.name),
                        refusal(it)
                    ));
                    continue;
                }
                _ => refusal(it),
            });
        }
    }

    pub(super) fn outcome(&self) -> Outcome {
        if self.progress.pending() > 0 {
            Outcome::NotConfirmed
        } else if self.progress.documents.values().any(Summary::is_failure) {
            Outcome::Failed
        } else {
            Outcome::Done
        }
    }

    pub(super) fn print(&self, as_json: bool) -> Result<()> {
        let (is_done, documents) = (self.progress.pending() == 0, self.summaries());
        let mut out = stdout();
        let printed = if as_json {
            let documents: Vec<_> = documents
                .map(|(name, summary)| summary.to_json(name))
                .collect();
            out.pretty_json(&json!({
                "relay": self.relay,
                "reached": self.reached,
                "done": is_done,
                "trouble": if is_done { None } else { self.problem.as_deref() },
                "documents": documents,
            }))
        } else {
            let mut shown = documents.filter(|(_, summary)| self.reached || summary.is_failure());
            shown.try_for_each(|(name, summary)| {
                out.line(format_args!("{name}: {}", summary.describe()))
            })
        };
        self.print_connection_problem();
        // Ignore a closed output pipe, so that the exit code still reflects the result of the sync.
        match printed {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn print_connection_problem(&self) {
        if self.progress.pending() == 0 {
            return;
        }
        let (relay, reason) = (
            &self.relay,
            self.problem.as_deref().unwrap_or("it did not answer"),
        );
        let problem = match self.wait {
            _ if self.refused => format!("cannot sync with {relay}: {reason}"),
            _ if self.cannot_replicate => format!("{relay} cannot confirm replication: {reason}"),
            _ if !self.reached => format!("cannot reach the relay {relay}: {reason}"),
            Level::Replicated => {
                format!("{relay} has not confirmed replication to two relays ({reason})")
            }
            _ => format!("{relay} has not confirmed all changes ({reason})"),
        };
        let advice = if self.refused || self.cannot_replicate {
            ""
        } else {
            ", sync again later"
        };
        complain(format_args!(
            "{problem}; your changes are saved locally{advice}"
        ));
    }
}
