//! Two-way sync between a folder and the notes. Markdown files become notes, and other files become attachments.
//!
//! Each mirrored file has a *base*: the last content that was read from it or written to it. A scan finds the user's changes
//! since the base (`scanner`, `identity`). A pass merges them into the notes (`inbound`), and then brings the files up to date
//! (`outbound`).
//!
//! 1. A file is a durable copy, and a CRDT cannot take an edit back. A change therefore stays in its file until the note is in
//!    sync with the relay, when the base, the file and the note are all known.
//! 2. If the three do not merge clearly, both versions are kept and the conflict is reported.
//! 3. A file is replaced only if its content is already in the note, and never deleted, only moved to the trash.
//! 4. Each merge and replacement is recorded before it happens, so a crash neither loses nor repeats it (`state`).
//! 5. A change can still cross another on its way to the relay, and then gets the same merge afterwards (`crossing`).
//! 6. Only edits are published: the differences between a finished file and the version that it was made from (`origin`, `checkout`).
//!
//! This module reads no clock, and reaches the disk only through [`Files`] and [`Batch`]. The `simulation` runs it in memory.

mod checkout;
mod crossing;
mod displaced;
mod files;
mod identity;
mod inbound;
mod log;
mod origin;
mod outbound;
mod refill;
mod scanner;
#[cfg(test)]
mod simulation;
mod state;
mod trash;
mod vanished;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, anyhow, ensure};
use driftwood_client::{AttachmentRef, DocumentName};

pub(crate) use self::files::{Files, hash};
pub(crate) use self::log::{Log, Message};
use self::outbound::Outbound;
use self::scanner::{SETTLE_MS, Scanner};
use self::state::State;
pub(crate) use self::state::{LOCK, has_notes, incoming_path, lock, predates_sources};
pub(crate) use self::vanished::MassDeletion;
use crate::batch::Batch;
use crate::folder::paths::{LayoutCache, are_nested, is_conflict_copy};
use crate::note;

/// The state of the relay at the start of a pass.
pub(crate) enum Relay {
    /// No relay is configured, so the local notes are all there is.
    None,
    Unreachable,
    /// The relay has just answered. These documents have all its changes, and it has all of theirs or has refused them.
    Connected(BTreeSet<DocumentName>),
}

impl Relay {
    fn is_current(&self, document: &DocumentName) -> bool {
        match self {
            Self::None => true,
            Self::Unreachable => false,
            Self::Connected(current) => current.contains(document),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TransferKind {
    /// Copies an attachment from its file into the data folder.
    Upload,
    /// Downloads an attachment to its [`incoming_path`].
    Download,
    /// Like `Upload`, but only if the relay lacks the attachment. The result holds for this [`Batch::refill_id`].
    Refill(u64),
}

/// A request to transfer an attachment.
#[derive(Clone)]
pub(crate) struct Transfer {
    pub(crate) document: DocumentName,
    pub(crate) path: String,
    pub(crate) reference: AttachmentRef,
    pub(crate) kind: TransferKind,
}

/// A document, the hash of an attachment, and the kind of its transfer.
pub(crate) type TransferKey = (DocumentName, String, TransferKind);

impl Transfer {
    pub(crate) fn key(&self) -> TransferKey {
        (
            self.document.clone(),
            self.reference.sha256().to_owned(),
            self.kind,
        )
    }
}

/// The results of finished transfers, with the reason for a failure.
pub(crate) type TransferResults = BTreeMap<TransferKey, Result<(), String>>;

/// The circumstances of one pass.
pub(crate) struct Pass<'a> {
    pub(crate) relay: &'a Relay,
    /// The documents that the relay has purged.
    pub(crate) purged: &'a BTreeSet<DocumentName>,
    pub(crate) transfers: &'a TransferResults,
    /// A name for this mirror that no other mirror has.
    pub(crate) claimant: &'a str,
    pub(crate) allows_mass_deletion: bool,
    /// Called once the pass has released the data folder, so that its changes can be uploaded while it writes files.
    pub(crate) on_stored: &'a dyn Fn(),
    pub(crate) now_ms: u64,
    pub(crate) outcome: Outcome,
}

impl Pass<'_> {
    fn check_not_purged(&self, document: &DocumentName) -> Result<()> {
        ensure!(
            !self.purged.contains(document),
            "its document was purged on the relay; copy the file to a new name, and delete it once the copy has synced (PURGED)"
        );
        Ok(())
    }

    /// Returns whether a transfer has finished, and requests it otherwise.
    fn request(&mut self, transfer: Transfer) -> Result<bool> {
        let result = self.transfers.get(&transfer.key());
        if result != Some(&Ok(())) || transfer.kind == TransferKind::Download {
            self.outcome.transfers.push(transfer);
        }
        result
            .cloned()
            .transpose()
            .map(|it| it.is_some())
            .map_err(|reason| anyhow!(reason))
    }
}

/// The result of a pass, and the requests that must be served before the next one.
#[derive(Default)]
pub(crate) struct Outcome {
    /// Whether another scan and pass should follow.
    pub(crate) has_progressed: bool,
    /// The number of files that did not fit into this batch.
    pub(crate) backlog: usize,
    /// Documents to sync, although the notebook does not list them.
    pub(crate) wanted: Vec<DocumentName>,
    pub(crate) transfers: Vec<Transfer>,
    /// The loss for which the pass was refused.
    pub(crate) mass_deletion: Option<MassDeletion>,
}

/// After any error, a mirror must be dropped and opened again. It then recovers as it would after a crash.
pub(crate) struct Mirror {
    state: State,
    scanner: Scanner,
    outbound: Outbound,
    layouts: LayoutCache,
    /// When the replaced files were last checked for late writes.
    checked_ms: u64,
    /// Whether the relay may still lack attachments that this folder has.
    is_refilling: bool,
    /// The purged documents that the user has been warned about.
    reported_purges: BTreeSet<DocumentName>,
}

impl Mirror {
    pub(crate) fn open(
        files: Box<dyn Files>,
        batch: Batch,
        log: &mut Log,
        now_ms: u64,
    ) -> Result<Self> {
        let state = State::recover(files, batch, log, now_ms)?;
        Ok(Self {
            state,
            scanner: Scanner::default(),
            outbound: Outbound::default(),
            layouts: LayoutCache::default(),
            checked_ms: 0,
            is_refilling: false,
            reported_purges: BTreeSet::new(),
        })
    }

    /// Returns the documents of the mirrored files.
    pub(crate) fn documents(&self) -> impl Iterator<Item = &DocumentName> {
        self.state.entries().keys()
    }

    /// Returns the paths that the last scan left out as hidden, temporary or ignored.
    pub(crate) fn excluded(&self) -> &[String] {
        &self.scanner.listing.excluded
    }

    /// Looks for changes in the folder. Returns whether they may let a pass update a file that it had to leave alone.
    ///
    /// `is_quiet` says that the system has announced no change since the previous scan, whose listing may then be reused.
    pub(crate) fn scan(&mut self, is_quiet: bool, log: &mut Log, now_ms: u64) -> Result<bool> {
        // The files that the previous pass replaced are checked only now, so that an editor that still had one of them open has
        // had time to finish writing.
        self.state.finish_writes(log, now_ms)?;
        if now_ms.abs_diff(self.checked_ms) >= displaced::CHECK_PERIOD_MS {
            self.checked_ms = now_ms;
            displaced::check(&self.state, log, now_ms)?;
        }
        let has_changed = self.scanner.scan(&mut self.state, is_quiet, log, now_ms)?;
        Ok(std::mem::take(&mut self.scanner.has_reverted)
            || (has_changed && (self.outbound.is_blocked || self.is_refilling)))
    }

    /// Returns whether files wait for git, whose changes the system does not announce.
    pub(crate) fn waits_for_git(&self) -> bool {
        self.scanner.is_paused
            || !self.scanner.held.is_empty()
            || !self.state.surroundings().pinned.is_empty()
    }

    /// Returns whether the last scan found a file created, changed or removed since the scan before it.
    pub(crate) fn has_new_listing(&self) -> bool {
        self.scanner.has_new_listing
    }

    /// Returns when to scan again even if nothing else happens.
    pub(crate) fn next_scan_ms(&self, now_ms: u64) -> Option<u64> {
        let check = (!self.state.writes().is_empty()).then_some(now_ms + SETTLE_MS);
        check.into_iter().chain(self.scanner.due_ms).min()
    }

    /// Returns whether the last scan found changes that are not in the notes yet.
    pub(crate) fn has_changes(&self) -> bool {
        !self.scanner.changes.is_empty()
    }

    /// Syncs one batch of files and notes. A scan must come before each call.
    pub(crate) fn sync(
        &mut self,
        mut pass: Pass<'_>,
        mut batch: Batch,
        log: &mut Log,
    ) -> Result<Outcome> {
        let Self {
            state,
            scanner,
            outbound,
            layouts,
            ..
        } = self;
        let (entries, messages) = (state.entries().len(), log.messages.len());
        if scanner.is_paused || scanner.is_losing_drive(state) {
            outbound.is_blocked = true;
            return Ok(pass.outcome);
        }
        log.begin_pass();
        // Without the list of notes, every file would look deleted.
        if log
            .check(".", batch.check_not_revoked(&note::notebook()))
            .is_none()
        {
            outbound.is_blocked = true;
            return Ok(pass.outcome);
        }
        for document in pass.purged {
            let entry = state.entries().get(document);
            if let Some(entry) = entry.filter(|_| self.reported_purges.insert(document.clone())) {
                log.warn(
                    &entry.path,
                    "its document was purged on the relay, so the file no longer syncs",
                );
            }
        }
        self.is_refilling = !refill::run(&mut pass, &batch, state, scanner, log);
        let crossed = std::mem::take(&mut outbound.crossed);
        let has_work =
            !scanner.changes.is_empty() || !state.unconfirmed().is_empty() || !crossed.is_empty();
        if has_work && pass.relay.is_current(&note::notebook()) {
            let doubtful = doubtful_deletions(&pass, state, scanner);
            pass.outcome.mass_deletion = check_losses(&pass, state, scanner, doubtful.len());
            if pass.outcome.mass_deletion.is_some() {
                return Ok(pass.outcome);
            }
            let revision = state.revision();
            for document in doubtful {
                scanner.changes.deleted.remove(&document);
                restore(document, state, log, pass.now_ms);
            }
            let changes = &scanner.changes;
            inbound::run(
                &mut pass, &mut batch, layouts, state, log, changes, &crossed,
            )?;
            pass.outcome.has_progressed |= state.revision() != revision;
        }
        let layout = layouts.get(&batch.names, state.file_system);
        let plan = outbound.plan(&mut pass, &batch, &layout, state, scanner, log);
        pass.outcome.has_progressed |= !outbound.crossed.is_subset(&crossed);
        drop(batch);
        (pass.on_stored)();
        outbound::apply(plan, state, log, pass.now_ms)?;
        state.remove_dropped()?;
        let has_acted = log.messages[messages..]
            .iter()
            .any(|it| matches!(it, Message::Action { .. }));
        pass.outcome.has_progressed |= has_acted || state.entries().len() != entries;
        if !pass.outcome.has_progressed && scanner.changes.is_empty() && scanner.due_ms.is_none() {
            for path in &outbound.obstructed {
                log.problem(path, "another file or folder is in the way; rename it");
            }
        }
        Ok(pass.outcome)
    }

    /// Deletes expired trash and unused state, and has the next scan retry the files that could not be read.
    pub(crate) fn tidy(&mut self, has_transfers: bool, now_ms: u64) -> Result<()> {
        self.scanner.retry_unusable();
        if !has_transfers {
            self.state.remove_incoming()?;
        }
        self.state.remove_unused()?;
        trash::expire(&*self.state.files, self.state.expiring_since_ms, now_ms)
    }
}

/// Returns the deleted notes that git does not track and this mirror has never edited. Other users' notes arrive untracked, so
/// `git clean` removes them, and leaves no trace.
fn doubtful_deletions(pass: &Pass<'_>, state: &State, scanner: &Scanner) -> Vec<DocumentName> {
    let (deleted, surroundings) = (&scanner.changes.deleted, state.surroundings());
    if deleted.is_empty() || pass.allows_mass_deletion {
        return Vec::new();
    }
    let Ok(Some(repo)) = state.files.git() else {
        return Vec::new();
    };
    let is_replaced =
        |path: &str| (scanner.listing.files.keys()).any(|it| it == path || are_nested(it, path));
    let is_doubtful = |document: &&DocumentName| {
        state.entries().get(*document).is_some_and(|it| {
            !it.is_author
                && !is_conflict_copy(&it.path)
                && !surroundings.guard.has_restored(&it.path, pass.now_ms)
                && checkout::is_untracked(&*repo, surroundings.home.as_ref(), &it.path)
                && !is_replaced(&it.path)
        })
    };
    deleted.iter().filter(is_doubtful).cloned().collect()
}

/// Forgets a deleted file, so that its note is written again.
fn restore(document: DocumentName, state: &mut State, log: &mut Log, now_ms: u64) {
    let (path, mut surroundings) = (
        &state.entries()[&document].path,
        state.surroundings().clone(),
    );
    log.warn(path, "it came from another device and git does not track it, so `git clean` may have removed it; the file returns. To delete it on all devices, delete it again within ten minutes");
    surroundings.guard.record_restored(path, now_ms);
    state.set_surroundings(surroundings);
    state.set(document, None);
}

fn check_git_clean(state: &State, scanner: &Scanner) -> Option<MassDeletion> {
    let (entries, deleted) = (state.entries(), scanner.changes.deleted.iter());
    let missing: BTreeSet<_> = deleted
        .filter_map(|it| Some(&*entries.get(it)?.path))
        .collect();
    if missing.is_empty() {
        return None;
    }
    let (repo, home) = (state.files.git().ok()??, state.surroundings().home.as_ref());
    let paths = entries.values().map(|it| &*it.path);
    checkout::looks_cleaned(&*repo, home, &missing, paths).then(|| MassDeletion {
        folder: String::new(),
        total: entries.len(),
        pending: missing.into_iter().map(str::to_owned).collect(),
        applied: Vec::new(),
        looks_cleaned: true,
    })
}

/// Shows the deleted and emptied files to the guard. A confirmation makes it start afresh.
/// The mirror restores the `doubtful` ones of the deleted files by itself.
fn check_losses(
    pass: &Pass<'_>,
    state: &mut State,
    scanner: &Scanner,
    doubtful: usize,
) -> Option<MassDeletion> {
    let needs_confirmation =
        |loss: &MassDeletion| !pass.allows_mass_deletion && loss.pending.len() > doubtful;
    if let Some(loss) = check_git_clean(state, scanner).filter(needs_confirmation) {
        return Some(loss);
    }
    let (mut surroundings, mounts) = (state.surroundings().clone(), &scanner.listing.mounts);
    let (guard, entries) = (&mut surroundings.guard, state.entries());
    let edited = scanner.changes.edited.iter();
    let emptied =
        edited.filter_map(|(document, saved)| (saved.metadata.length == 0).then_some(document));
    let lost = scanner.changes.deleted.iter().chain(emptied);
    let lost = lost
        .filter_map(|it| Some(&*entries.get(it)?.path))
        .collect();
    let refusal = if pass.allows_mass_deletion {
        *guard = vanished::Guard::default();
        None
    } else {
        guard.admit(
            &lost,
            entries
                .values()
                .map(|it| (&*it.path, it.metadata.is_some_and(|it| it.length == 0))),
            mounts,
            pass.now_ms,
        )
    };
    state.set_surroundings(surroundings);
    refusal
}
