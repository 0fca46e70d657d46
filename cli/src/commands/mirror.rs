//! `driftwood mirror`: connects a [`Mirror`] to the folder, the relay and the clock.

mod link;
mod transfers;
mod watcher;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use driftwood_client::storage::Storage;
use indicatif::ProgressBar;
use serde_json::json;
use tokio::time::sleep;

use self::link::Link;
use self::transfers::Transfers;
use self::watcher::Watcher;
use super::transfer::report_excluded;
use super::{Outcome, Unreachable, interrupted, now_ms, preflight, sync};
use crate::access::{Access, TOKEN_POLL_PERIOD};
use crate::batch::Batch;
use crate::folder::Folder;
use crate::mirror::{self, Files as _, Log, MassDeletion, Message, Mirror, Pass, Relay};
use crate::output::{complain, confirm, progress_bar, tell};
use crate::source::Choice;

/// The shortest pause between two steps. It lets the repo and other commands use the data folder.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The pause after an error, and the longest pause while the relay has not caught up.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How often files with a problem are tried again although nothing has changed.
const PROBLEM_PERIOD: Duration = Duration::from_secs(10);
/// How often git is read while files wait for it.
const GIT_PERIOD: Duration = Duration::from_millis(250);
/// How many files a message names.
const NAMED_MAX: usize = 10;
const TIDY_PERIOD: Duration = Duration::from_secs(300);
/// `--once` stops waiting for the relay after this long without news.
const ONCE_TIMEOUT: Duration = Duration::from_secs(30);

#[allow(clippy::struct_excessive_bools)]
pub(super) struct Options {
    pub(super) relay: Option<String>,
    pub(super) once: bool,
    pub(super) allow_mass_deletion: bool,
    pub(super) poll: bool,
    pub(super) json: bool,
}

pub(super) async fn run(
    storage: &Storage,
    root: &Path,
    choice: &Choice,
    access: &Access,
    options: Options,
) -> Result<Outcome> {
    let folder = choice.folder().clone();
    // Refuse a data folder inside the mirrored folder, because its files would be mirrored.
    if let Ok(inner) = choice
        .main_data()
        .canonicalize()?
        .strip_prefix(&folder.root)
    {
        let is_hidden = inner
            .iter()
            .any(|name| name.to_string_lossy().starts_with('.'));
        ensure!(
            is_hidden,
            "the data folder is inside the mirrored folder; choose another with --data"
        );
    }
    let _lock = mirror::lock(&folder)?;
    confirm_source(storage, root, choice, access, &options).await?;
    let _relay_lock = preflight::pin_relay(storage)?;
    // One save takes several transactions, by the mirror and by its repo.
    let kept_open = storage.clone().with_log_kept_open();
    let storage = if options.once { storage } else { &kept_open };
    let mut log = Log::default();
    let mirror = Mirror::open(
        Box::new(folder.clone()),
        Batch::begin(storage)?,
        &mut log,
        now_ms(),
    )?;
    let mut link = Link::open(storage, access, options.relay.clone(), !options.once).await?;
    link.track(mirror.documents().cloned());
    let mut session = Session {
        storage,
        unsaved: Some(choice),
        claimant: claimant(storage, &folder),
        watcher: if options.once || options.poll {
            Watcher::default()
        } else {
            Watcher::start(&folder.root)
        },
        transfers: Transfers::new(link.repo.clone(), folder.clone()),
        mirror: Some(mirror),
        is_pass_due: true,
        mass_deletion: None,
        passed: Instant::now(),
        tidied: None,
        bar: None,
        folder,
        link,
        log,
        options,
    };
    let result = if session.options.once {
        session.run_once().await
    } else {
        session.follow(root, access).await.map(|()| true)
    };
    let Session {
        link,
        transfers,
        log,
        options,
        ..
    } = session;
    drop(transfers);
    link.repo.close().await?;
    drop(link);
    let is_complete = result?;
    let synced = match &options.relay {
        Some(relay) if options.once => sync::quietly(storage, access, relay, &[]).await?,
        _ => Outcome::Done,
    };
    Ok(if options.once && log.has_problems() {
        Outcome::Failed
    } else if synced == Outcome::Done && !is_complete {
        complain(
            "the relay answered too late to bring the folder up to date; run the mirror again",
        );
        Outcome::NotConfirmed
    } else {
        synced
    })
}

/// Checks that the relay may have the folder's notes, and records the folder's source.
async fn confirm_source(
    storage: &Storage,
    root: &Path,
    choice: &Choice,
    access: &Access,
    options: &Options,
) -> Result<()> {
    if let Some(relay) = &options.relay {
        // A service may start before the network does.
        let mut has_waited = false;
        while let Err(error) = preflight::run(storage, access, relay, Some(choice)).await {
            if options.once || !error.is::<Unreachable>() {
                return Err(error);
            }
            if !std::mem::replace(&mut has_waited, true) {
                complain(format_args!("{error}; trying again"));
            }
            sleep(RETRY_PAUSE).await;
        }
    }
    choice.save(false)?;
    if options.once && options.relay.is_none() {
        tell("this folder has no relay, so its notes stay on this computer");
    }
    if choice.is_separated {
        tell(format_args!(
            "the notes of {0} are kept apart from other notes; pass `--folder {0}` to use them in other commands",
            root.display()
        ));
    }
    Ok(())
}

/// Derives a name for this mirror that lasts across runs, and that a copy of the folder does not share.
fn claimant(storage: &Storage, folder: &Folder) -> String {
    let created = |path: &Path| path.metadata().and_then(|it| it.created()).ok();
    let facts = [storage.path(), &folder.root].map(|it| (it, created(it)));
    // Without birth times, two computers with the same paths could not be told apart, so the name lasts for one run.
    let run = facts
        .iter()
        .any(|(_, it)| it.is_none())
        .then(getrandom::u64);
    mirror::hash(format!("{facts:?} {run:?}").as_bytes())[..16].to_owned()
}

struct Session<'a> {
    storage: &'a Storage,
    /// The folder's source, until its relay has answered.
    unsaved: Option<&'a Choice>,
    folder: Folder,
    options: Options,
    claimant: String,
    /// `None` after an error. The next step then recovers as it would after a crash.
    mirror: Option<Mirror>,
    link: Link,
    transfers: Transfers,
    watcher: Watcher,
    log: Log,
    is_pass_due: bool,
    mass_deletion: Option<MassDeletion>,
    passed: Instant,
    tidied: Option<Instant>,
    bar: Option<ProgressBar>,
}

impl Session<'_> {
    /// Returns `false` if it has given up waiting for the relay.
    async fn run_once(&mut self) -> Result<bool> {
        let mut active = Instant::now();
        loop {
            self.check_folder()?;
            let pause = self.step().await?;
            self.check_mass_deletion()?;
            let has_timer = self
                .mirror
                .as_ref()
                .is_some_and(|it| it.next_scan_ms(now_ms()).is_some());
            if self.is_pass_due || has_timer || self.transfers.is_busy() {
                active = Instant::now();
            } else if !self.link.is_catching_up() || active.elapsed() > ONCE_TIMEOUT {
                break;
            }
            if self.wait(pause).await {
                active = Instant::now();
            }
        }
        let Some(mirror) = &mut self.mirror else {
            return Ok(false);
        };
        if mirror.has_changes() && !self.link.accepts_changes() {
            complain(
                "the changes in the folder stay in their files, and will be merged when the relay is reachable",
            );
        }
        mirror.tidy(false, now_ms())?;
        Ok(self.link.accepts_changes() && !self.link.is_catching_up())
    }

    async fn follow(&mut self, root: &Path, access: &Access) -> Result<()> {
        let (mut token_file, repo) = (access.token_file()?, self.link.repo.clone());
        let mode = self
            .options
            .relay
            .as_ref()
            .map_or("without a relay".to_owned(), |relay| {
                format!("through {relay}")
            });
        tell(format_args!(
            "mirroring {} {mode}; press Ctrl-C to stop",
            root.display()
        ));
        let reload_token = async {
            loop {
                sleep(TOKEN_POLL_PERIOD).await;
                token_file.reload(&repo);
            }
        };
        tokio::select! {
            biased;
            () = interrupted() => Ok(()),
            result = self.step_forever() => result,
            result = reload_token => result,
        }
    }

    async fn step_forever(&mut self) -> Result<()> {
        let mut last_error = String::new();
        loop {
            self.check_folder()?;
            match self.step().await {
                Ok(pause) => {
                    last_error.clear();
                    self.check_mass_deletion()?;
                    self.wait(pause).await;
                }
                Err(error) => {
                    self.check_folder()?;
                    if std::mem::replace(&mut last_error, format!("{error:#}")) != last_error {
                        complain(format_args!("{last_error}; trying again"));
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Fails if the folder has disappeared, which must not count as the deletion of every note.
    fn check_folder(&self) -> Result<()> {
        ensure!(
            self.folder.metadata(mirror::LOCK).is_some(),
            "{} or its .driftwood folder was moved, deleted or unmounted; the notes are unchanged",
            self.folder.root.display()
        );
        Ok(())
    }

    fn check_mass_deletion(&self) -> Result<()> {
        let Some(loss) = &self.mass_deletion else {
            return Ok(());
        };
        let name = |paths: &[String]| {
            let rest = if paths.len() > NAMED_MAX {
                " and others"
            } else {
                ""
            };
            paths[..paths.len().min(NAMED_MAX)].join(", ") + rest
        };
        if !loss.applied.is_empty() {
            complain(format_args!(
                "the deletion of {} has synced; to undo it, put the files back, or run `driftwood set NAME listed yes`",
                name(&loss.applied)
            ));
        }
        let cause = if loss.looks_cleaned {
            "Git does not track those files, so `git clean` may have removed them"
        } else {
            "If a drive is missing, mount it and run again"
        };
        bail!(
            "{} of {} files in {} are gone or empty; the notes of {} are unchanged. {cause}. To apply this on all devices, run again with --allow-mass-deletion. To get deleted files back, delete {} and run again",
            loss.pending.len() + loss.applied.len(),
            loss.total,
            self.folder.root.join(&loss.folder).display(),
            name(&loss.pending),
            self.folder.root.join(".driftwood/state.json").display()
        )
    }

    /// Waits for a reason to take another step, at most for `pause`. Returns whether the relay had news.
    async fn wait(&mut self, pause: Duration) -> bool {
        if self.is_pass_due {
            sleep(pause).await;
            return false;
        }
        let has_news = tokio::select! {
            () = self.link.changed() => true,
            () = self.transfers.changed() => true,
            () = self.watcher.changed() => false,
            () = sleep(pause) => false,
        };
        self.is_pass_due |= has_news;
        sleep(PAUSE_MIN).await;
        has_news
    }

    /// Scans the folder, and runs a pass if there may be work. Returns the longest pause before the next step.
    async fn step(&mut self) -> Result<Duration> {
        let result = self.advance().await;
        self.print_messages();
        result
    }

    async fn advance(&mut self) -> Result<Duration> {
        let mut mirror = if let Some(mirror) = self.mirror.take() {
            mirror
        } else {
            self.is_pass_due = true;
            self.watcher.forget_listing();
            Mirror::open(
                Box::new(self.folder.clone()),
                Batch::begin(self.storage)?,
                &mut self.log,
                now_ms(),
            )?
        };
        self.is_pass_due |= self.link.has_changed() | self.transfers.has_changed();
        if let Some(choice) = self.unsaved.filter(|_| self.link.is_online()) {
            choice.save(true)?;
            self.unsaved = None;
            if let Some(relay) =
                (self.options.relay.as_ref()).filter(|it| choice.previous.as_ref() != Some(it))
            {
                tell(format_args!(
                    "{} now syncs with {relay}",
                    self.folder.root.display()
                ));
            }
        }
        self.watcher.scan(Instant::now(), |is_quiet| {
            self.is_pass_due |= mirror.scan(is_quiet, &mut self.log, now_ms())?;
            Ok(mirror.has_new_listing())
        })?;
        let mut pause = self.watcher.pause();
        self.check_folder()?;
        if self.tidied.is_none() {
            report_excluded(mirror.excluded());
        }
        if self.tidied.is_none_or(|it| it.elapsed() > TIDY_PERIOD) {
            mirror.tidy(self.transfers.is_busy(), now_ms())?;
            self.tidied = Some(Instant::now());
        }
        // The confirmation covers only the files that were gone when the mirror started.
        self.options.allow_mass_deletion &=
            mirror.has_changes() || mirror.next_scan_ms(now_ms()).is_some();

        let is_retry = (self.link.is_catching_up() && self.passed.elapsed() >= RETRY_PAUSE)
            || (self.log.has_problems() && self.passed.elapsed() >= PROBLEM_PERIOD);
        if self.is_pass_due || is_retry || (mirror.has_changes() && self.link.accepts_changes()) {
            let began = Instant::now();
            if self.pass(&mut mirror).await? {
                // A backlog must not keep the data folder locked most of the time.
                pause = PAUSE_MIN.max(began.elapsed() / 2).min(RETRY_PAUSE);
            }
        }
        if self.link.is_catching_up() {
            pause = pause.min(RETRY_PAUSE);
        }
        if mirror.waits_for_git() {
            pause = pause.min(GIT_PERIOD);
        }
        if let Some(due_ms) = mirror.next_scan_ms(now_ms()).filter(|_| !self.is_pass_due) {
            pause = pause.min(Duration::from_millis(due_ms.saturating_sub(now_ms())));
        }
        self.mirror = Some(mirror);
        Ok(pause)
    }

    /// Returns whether the pass made progress.
    async fn pass(&mut self, mirror: &mut Mirror) -> Result<bool> {
        let relay = self.link.view(mirror.has_changes()).await?;
        let pass = Pass {
            relay: &relay,
            purged: &self.link.purged,
            transfers: &self.transfers.results,
            claimant: &self.claimant,
            allows_mass_deletion: self.options.allow_mass_deletion,
            on_stored: &|| self.link.repo.refresh(),
            now_ms: now_ms(),
            outcome: mirror::Outcome::default(),
        };
        let outcome = mirror.sync(pass, Batch::begin(self.storage)?, &mut self.log)?;
        let transferred = outcome.transfers.iter().map(|it| it.document.clone());
        let has_new = self
            .link
            .track(outcome.wanted.into_iter().chain(transferred));
        self.transfers
            .request(outcome.transfers, !matches!(relay, Relay::Unreachable));
        self.set_backlog(outcome.backlog);
        self.mass_deletion = outcome.mass_deletion;
        (self.is_pass_due, self.passed) = (outcome.has_progressed || has_new, Instant::now());
        Ok(self.is_pass_due)
    }

    fn set_backlog(&mut self, files: usize) {
        if files == 0 {
            self.bar = None;
        } else {
            let bar = self.bar.get_or_insert_with(|| progress_bar(files, "files"));
            bar.set_position(bar.length().unwrap_or(0).saturating_sub(files as u64));
        }
    }

    fn print_messages(&mut self) {
        for message in self.log.messages.drain(..) {
            match message {
                Message::Warning(warning) => complain(warning),
                Message::Action { action, path, to } => {
                    let target = to.as_ref().map_or_default(|to| format!(" -> {to}"));
                    let facts = json!({ "action": action, "path": path, "to": to });
                    let print = || {
                        confirm(
                            self.options.json,
                            &format!("{action} {path}{target}"),
                            &facts,
                        );
                    };
                    match &self.bar {
                        Some(bar) => bar.suspend(print),
                        None => print(),
                    }
                }
            }
        }
    }
}
