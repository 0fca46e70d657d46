//! `driftwood replay`: replays an editing trace into a note.
//!
//! Each edit is a separate commit and message. The replay pauses when the disk or the relay falls behind.

mod verdict;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use driftwood_client::storage::Storage;
use driftwood_client::{
    Connection, Document, DocumentName, ErrorCode, Event, Level, Repo, Subscription,
};
use driftwood_crdt::{Doc, ReplicaId};
use serde_json::json;
use tokio::time::sleep;

use self::verdict::Verdict;
use super::{Outcome, check_is_note, count, interrupted, now_ms};
use crate::access::Access;
use crate::args::Rate;
use crate::note::{self, BODY};
use crate::output::{complain, confirm, progress_bar};
use crate::problem::{describe, warning};
use crate::trace::Trace;
use crate::typists::Typists;

const POLL_PERIOD: Duration = Duration::from_millis(5);

/// After this many commits, the replay waits until they are on disk.
const GROUP_COMMITS: usize = 2_048;

/// The default commit rate while connected to a relay. It is below the relay's sustained limit of 10,000 messages per second.
const LIVE_COMMITS_PER_SECOND: f64 = 8_000.0;

/// The replay pauses while more than this many changes are waiting for the relay's acknowledgement.
const UNCONFIRMED_MAX: u64 = 32_768;

/// How long to wait for an unresponsive relay.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Options {
    pub(super) trace: PathBuf,
    pub(super) name: DocumentName,
    pub(super) relay: Option<String>,
    pub(super) rate: Option<Rate>,
    pub(super) batch: usize,
    pub(super) access: Access,
    pub(super) json: bool,
}

struct Replay {
    note: Document,
    notebook: Document,
    events: Subscription<Event>,
    connection: Connection,
    /// The documents to upload: the note and the note list. A document is removed when the relay refuses it.
    accepted: Vec<Document>,
}

pub(super) async fn run(storage: &Storage, options: Options) -> Result<Outcome> {
    check_is_note(&options.name)?;
    let trace = Trace::read(&options.trace)?;
    if let Some(relay) = &options.relay {
        super::preflight::run(storage, &options.access, relay, None).await?;
    }
    let replicas = new_ids(trace.writers)?;
    let repo = Repo::with_storage(
        storage.clone(),
        options.access.options()?.replica(replicas[0]),
    )?;
    let events = repo.events();
    let (note, notebook) = (
        repo.doc(&options.name).await?,
        repo.doc(note::notebook()).await?,
    );
    let mut replay = Replay {
        accepted: vec![note.clone(), notebook.clone()],
        note,
        notebook,
        events,
        connection: Connection::Local,
    };
    if let Some(relay) = &options.relay {
        repo.connect(relay).await?;
        replay.download(relay).await;
    }

    let base = replay.note.read(Doc::clone);
    let mut typists = Typists::new(&trace, &base, &replicas, options.batch);
    let began = Instant::now();
    let mut typing_time = None;
    let work = async {
        replay.type_all(&mut typists, &trace, &options).await?;
        typing_time = Some(began.elapsed());
        replay.drain_to(0).await
    };
    let interrupted = tokio::select! {
        biased;
        () = interrupted() => true,
        result = work => result.map(|()| false)?,
    };
    let seconds = typing_time.unwrap_or_else(|| began.elapsed()).as_secs_f64();
    repo.close().await?;
    let confirmed = options
        .relay
        .is_some()
        .then(|| replay.note.status().unsent + replay.unconfirmed() == 0);
    let body = replay.note.read(|doc| doc.text(BODY).to_string());

    let verdict = if interrupted || !base.text(BODY).is_empty() {
        Verdict::NotCompared
    } else {
        Verdict::of(&body, &trace, &mut typists)?
    };
    report(&options, typists.patches(), seconds, verdict, confirmed);
    Ok(match (interrupted, verdict, confirmed) {
        (true, ..) => Outcome::Interrupted,
        (_, Verdict::Different, _) => Outcome::Failed,
        (_, _, Some(false)) => Outcome::NotConfirmed,
        _ => Outcome::Done,
    })
}

/// Generates random replica IDs in ascending order, so that concurrent insertions are ordered by writer index. This
/// device's existing IDs are not reused, because the relay may have bound them to another user.
fn new_ids(writers: usize) -> Result<Vec<ReplicaId>> {
    let ids = (0..writers).map(|_| getrandom::u64().map(ReplicaId::new));
    let ids: Result<Vec<_>, _> = ids.collect();
    let mut ids = ids.context("the system random number generator failed")?;
    ids.sort();
    Ok(ids)
}

impl Replay {
    /// Waits until the note has been downloaded, unless the relay is unreachable or refuses the request.
    async fn download(&mut self, relay: &str) {
        let began = Instant::now();
        while !self.note.status().is_settled(Level::Local) {
            if began.elapsed() > TIMEOUT {
                complain(format_args!(
                    "the relay did not send the note within {TIMEOUT:?}; continuing with the local copy"
                ));
                break;
            }
            self.read_events();
            let reason = match &self.connection {
                Connection::Offline { reason, .. } => reason.clone(),
                Connection::Refused(error) => crate::problem::explain(*error),
                _ => {
                    sleep(POLL_PERIOD).await;
                    continue;
                }
            };
            return complain(format_args!(
                "cannot reach the relay {relay}: {reason}; continuing offline"
            ));
        }
        self.read_events();
    }

    fn read_events(&mut self) {
        while let Some(event) = self.events.try_next() {
            match event {
                Event::Connection(connection) => self.connection = connection,
                Event::Error {
                    document: Some(name),
                    error,
                } => {
                    let is_final = error.is_over_capacity()
                        || matches!(error.code(), Some(ErrorCode::Forbidden | ErrorCode::Purged));
                    if let Some(index) = self
                        .accepted
                        .iter()
                        .position(|it| is_final && *it.name() == name)
                    {
                        self.accepted.remove(index);
                        complain(format_args!("{name}: skipped: {}", describe(&error)));
                    }
                }
                event => warning(&event).into_iter().for_each(complain),
            }
        }
    }

    fn is_online(&self) -> bool {
        matches!(self.connection, Connection::Online(_))
    }

    async fn type_all(
        &mut self,
        typists: &mut Typists<'_>,
        trace: &Trace,
        options: &Options,
    ) -> Result<()> {
        let bar = progress_bar(trace.patches(), "edits");
        let rate = options.rate.map(|Rate(edits)| edits / options.batch as f64);
        let began = Instant::now();
        let mut commits = 0;
        while let Some(delta) = typists.commit(now_ms())? {
            self.note.merge(delta)?;
            // Add the note to the note list only once it has content.
            if commits == 0 && !self.notebook.read(note::listed).contains_key(&options.name) {
                self.notebook
                    .edit(|edit| note::list(edit, &options.name, now_ms()))?;
            }
            commits += 1;
            bar.set_position(typists.patches() as u64);
            if commits % GROUP_COMMITS == 0 {
                self.drain_to(UNCONFIRMED_MAX).await?;
            }
            let pace = rate.or(self.is_online().then_some(LIVE_COMMITS_PER_SECOND));
            let pause = pace.map(|pace| due(commits, pace).saturating_sub(began.elapsed()));
            // Timers are too coarse for thousands of edits per second. Skip short pauses; the rate still holds on average.
            if let Some(pause) = pause.filter(|&pause| pause > Duration::from_millis(1)) {
                sleep(pause).await;
                self.read_events();
            }
        }
        Ok(self.note.saved(Level::Local).await?)
    }

    fn unconfirmed(&self) -> u64 {
        self.accepted.iter().map(|it| it.status().unsent).sum()
    }

    /// Waits until all edits are on disk and, while the relay responds, until at most `backlog` are unacknowledged.
    async fn drain_to(&mut self, backlog: u64) -> Result<()> {
        self.note.saved(Level::Local).await?;
        let (mut least, mut advanced) = (u64::MAX, Instant::now());
        loop {
            self.read_events();
            let unconfirmed = self.unconfirmed();
            if unconfirmed < least {
                (least, advanced) = (unconfirmed, Instant::now());
            }
            if unconfirmed <= backlog || !self.is_online() {
                return Ok(());
            }
            if advanced.elapsed() > TIMEOUT {
                complain(format_args!(
                    "the relay acknowledged nothing for {TIMEOUT:?}; continuing without it"
                ));
                return Ok(());
            }
            sleep(POLL_PERIOD).await;
        }
    }
}

/// Returns how long this many commits take at `per_second`, saturating on overflow.
fn due(commits: usize, per_second: f64) -> Duration {
    Duration::try_from_secs_f64(commits as f64 / per_second).unwrap_or(Duration::MAX)
}

fn report(
    options: &Options,
    typed: usize,
    seconds: f64,
    verdict: Verdict,
    confirmed: Option<bool>,
) {
    let name = &options.name;
    let rate = typed as f64 / seconds.max(0.001);
    let edits = count(typed as u64, "edit");
    let facts = json!({
        "name": name.as_str(),
        "edits": typed,
        "seconds": seconds,
        "text": verdict.code(),
        "confirmed": confirmed,
    });
    let words = format!("{name}: typed {edits} in {seconds:.1} s ({rate:.0} per second)");
    confirm(options.json, &words, &facts);
    if !options.json {
        confirm(false, &format!("{name}: {}", verdict.words()), &facts);
        if confirmed == Some(true) {
            confirm(
                false,
                &format!("{name}: all changes are on the relay"),
                &facts,
            );
        }
    }
    if confirmed == Some(false) {
        complain(format_args!(
            "the relay has not acknowledged all changes; they are saved locally, and `driftwood sync {name}` uploads them"
        ));
    }
}
