//! Two-way sync between a folder of Markdown files and the local notes.
//!
//! Each mirrored file has a *base*: the last content that was read from it or written to it. A step first merges each
//! file's changes since its base into the note (`inbound`), then brings the files up to date (`outbound`).
//!
//! 1. A file is replaced only if its content is already in the note. Otherwise it is kept as a conflict copy.
//! 2. A file is never deleted, only moved to the trash.
//! 3. Each merge and replacement is recorded before it happens, so a crash neither loses nor repeats it (`state`).

mod inbound;
mod log;
mod outbound;
mod scanner;
mod state;

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::{ensure, Result};
use driftwood_client::storage::{Revision, Storage};

use self::log::Log;
use self::outbound::Outbound;
use self::scanner::Scanner;
use self::state::State;
use crate::batch::Batch;
use crate::folder::Folder;

/// How often files with a problem are tried again although nothing has changed.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

pub(crate) struct Mirror {
    storage: Storage,
    folder: Folder,
    /// The in-memory sync state, or `None` after `step` failed. The next `step` then recovers as it would after a crash.
    session: Option<Session>,
    log: Log,
    _lock: File,
}

struct Session {
    state: State,
    scanner: Scanner,
    outbound: Outbound,
    /// The revision of the note store that the files were last updated from.
    revision: Option<Revision>,
    retried: Instant,
}

impl Mirror {
    pub(crate) fn open(storage: &Storage, folder: Folder, json: bool) -> Result<Self> {
        // Refuse a data folder inside the mirrored folder, because its draft files would be imported as notes.
        if let Ok(inner) = storage.path().canonicalize()?.strip_prefix(&folder.root) {
            let is_hidden = inner
                .iter()
                .any(|name| name.to_string_lossy().starts_with('.'));
            ensure!(
                is_hidden,
                "the data folder is inside the mirrored folder; choose another with --data"
            );
        }
        let mut mirror = Self {
            _lock: state::lock(&folder)?,
            storage: storage.clone(),
            folder,
            session: None,
            log: Log::new(json),
        };
        mirror.session = Some(mirror.recover()?);
        Ok(mirror)
    }

    fn recover(&mut self) -> Result<Session> {
        let state = State::recover(&self.folder, &self.storage.transaction()?, &mut self.log)?;
        Ok(Session {
            state,
            scanner: Scanner::default(),
            outbound: Outbound::default(),
            revision: None,
            retried: Instant::now(),
        })
    }

    /// Fails if the folder has disappeared, which must not count as the deletion of every note.
    pub(crate) fn check_folder(&self) -> Result<()> {
        ensure!(
            self.folder.root.join(state::LOCK).exists(),
            "{} or its .driftwood folder was moved, deleted or unmounted; the notes are unchanged",
            self.folder.root.display()
        );
        Ok(())
    }

    pub(crate) fn has_problems(&self) -> bool {
        self.log.has_problems()
    }

    /// Scans the folder and handles one batch of changes. Returns whether more work may be waiting.
    pub(crate) fn step(&mut self) -> Result<bool> {
        let mut session = self.session.take().map_or_else(|| self.recover(), Ok)?;
        let is_busy = self.advance(&mut session)?;
        self.session = Some(session);
        Ok(is_busy)
    }

    fn advance(&mut self, session: &mut Session) -> Result<bool> {
        let Session {
            state,
            scanner,
            outbound,
            revision,
            retried,
        } = session;
        // Check the files that the previous step replaced. The check is delayed by one step, so that an editor that still had
        // one of them open has had time to finish writing.
        state.finish_writes(&mut self.log)?;
        let is_stale = *revision != Some(self.storage.revision())
            || (self.has_problems() && retried.elapsed() > RETRY_PERIOD);
        if is_stale {
            scanner.retry_rejected();
            *retried = Instant::now();
        }
        let listing = self.folder.list()?;
        self.check_folder()?;
        for (path, reason) in &listing.skipped {
            self.log.problem(path, reason);
        }
        let changes = scanner.update(listing, &state.entries);
        if !is_stale
            && !changes.has_freed_path
            && changes.written.is_empty()
            && changes.missing.is_empty()
        {
            self.log.set_backlog(0);
            return Ok(changes.is_unsettled);
        }

        let mut batch = Batch::begin(&self.storage)?;
        let unread = inbound::run(&mut batch, state, scanner, &mut self.log, changes)?;
        let plan = outbound.plan(&batch, state, scanner, &mut self.log);
        *revision = (plan.postponed == 0).then(|| self.storage.revision());
        drop(batch);
        self.log.set_backlog(unread + plan.postponed);
        outbound::apply(plan, state, scanner, &mut self.log)?;
        Ok(true)
    }
}
