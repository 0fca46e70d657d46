//! Finds out what the user has done to the files, by comparing a listing with the mirror's state.
//!
//! The scanner never touches a note, so it also runs offline. It records only where each mirrored file is now.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use driftwood_client::DocumentName;

use super::checkout::{Checkout, UNTIL_RETURN, Verdict, is_recent};
use super::files::hash;
use super::identity::{File, Identity, Texts, identify};
use super::log::Log;
use super::origin::lacks_end;
use super::state::{Entry, State};
use crate::folder::git::{Head, Repository, Status};
use crate::folder::paths::{are_nested, is_conflict_copy, is_markdown};
use crate::folder::{Listing, Metadata};
use crate::markdown::{Markdown, plain_text};

/// A file is read once it has been unchanged for this long.
pub(super) const SETTLE_MS: u64 = 50;
/// The same for a file that is empty or cut off, because a slow save passes through those states.
const UNFINISHED_MS: u64 = 5_000;
/// The same for an attachment, because the relay keeps each version of one that arrives in pieces.
const ATTACHMENT_MS: u64 = 1_000;
/// Git's files are judged once its state has been unchanged for this long, because one command takes several steps.
const GIT_SETTLE_MS: u64 = 1_000;
/// Files count as deleted once no further file has disappeared for this long. Editors move a file away while saving, and the
/// guard against mass deletion must see the whole of a slow `rm -r`. A guessed rename waits as long.
const MISSING_MS: u64 = 1_000;

/// A new or changed file that is completely written.
#[derive(Clone)]
pub(super) struct Saved {
    pub(super) metadata: Metadata,
    pub(super) hash: String,
    /// The texts of the versions in git from which the file may have been made.
    pub(super) checkouts: Vec<String>,
    /// Whether the user has had git stage this version or bring it to the branch, so that it is no outdated buffer.
    pub(super) is_chosen: bool,
    /// Whether git has brought the file back, at a path that had no file.
    pub(super) is_reverted: bool,
}

/// The user's changes that are not in the notes yet.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) created: BTreeMap<String, Saved>,
    pub(super) edited: BTreeMap<DocumentName, Saved>,
    pub(super) renamed: BTreeSet<DocumentName>,
    pub(super) deleted: BTreeSet<DocumentName>,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.created.is_empty()
            && self.edited.is_empty()
            && self.renamed.is_empty()
            && self.deleted.is_empty()
    }
}

/// A file that differs from the mirror's state.
struct Observed {
    metadata: Metadata,
    since_ms: u64,
    content: Content,
    checkouts: Vec<String>,
    is_chosen: bool,
    is_reverted: bool,
}

impl Observed {
    /// Returns when to look again at a file that has not been read.
    fn next_read_ms(&self, now_ms: u64) -> Option<u64> {
        match self.content {
            Content::Unread => Some((self.since_ms + SETTLE_MS).max(now_ms + 1)),
            Content::Open => Some(self.since_ms + UNFINISHED_MS).filter(|it| now_ms < *it),
            _ => None,
        }
    }

    fn set_checkouts(&mut self, repo: &dyn Repository, path: &str, blobs: &[String]) {
        let blobs = blobs.iter().filter(|_| is_markdown(path));
        self.checkouts = blobs.filter_map(|it| plain_text(&repo.read(it)?)).collect();
    }

    /// Returns the file as a save, once `has_passed` the time for which it must stay unchanged.
    fn saved(&self, path: &str, has_passed: impl FnOnce(u64) -> bool) -> Option<Saved> {
        let Content::Read { hash, is_cut_off } = &self.content else {
            return None;
        };
        let wait_ms = if *is_cut_off || self.metadata.length == 0 {
            UNFINISHED_MS
        } else if is_markdown(path) {
            0
        } else {
            ATTACHMENT_MS
        };
        has_passed(self.since_ms + wait_ms).then(|| Saved {
            metadata: self.metadata,
            hash: hash.clone(),
            checkouts: self.checkouts.clone(),
            is_chosen: self.is_chosen,
            is_reverted: self.is_reverted,
        })
    }
}

enum Content {
    Unread,
    /// A program has the file open for writing.
    Open,
    /// The file cannot be mirrored, for this reason.
    Unusable(String),
    Read {
        hash: String,
        is_cut_off: bool,
    },
}

#[derive(Default)]
pub(super) struct Scanner {
    pub(super) listing: Listing,
    pub(super) changes: Changes,
    /// When the next scan is due, because a file has not settled yet.
    pub(super) due_ms: Option<u64>,
    /// Whether the last scan listed other files, or other metadata, than the one before it.
    pub(super) has_new_listing: bool,
    /// Whether git may be in the middle of an operation, during which no file syncs.
    pub(super) is_paused: bool,
    /// Whether a scan has found a file that git has reverted, and that a pass must write again.
    pub(super) has_reverted: bool,
    /// Git's status with whether it [`is_recent`], and since when the scans have found that.
    git: Option<(Status, bool)>,
    git_since_ms: u64,
    git_error: Option<String>,
    observed: BTreeMap<String, Observed>,
    /// The files that git has replaced or removed, and that wait for its return.
    pub(super) held: BTreeSet<String>,
    missing_since_ms: BTreeMap<DocumentName, u64>,
    /// The revision of the state that `changes` refers to.
    revision: Option<u64>,
}

impl Scanner {
    /// Returns whether a file still has the content of its last sync.
    pub(super) fn is_clean(&self, entry: &Entry) -> bool {
        entry.metadata.is_some() && self.listing.files.get(&entry.path) == entry.metadata.as_ref()
    }

    /// Returns whether a drive is gone, and the guard has yet to see that. The drive's return would hide a file written meanwhile.
    pub(super) fn is_losing_drive(&self, state: &State) -> bool {
        let is_pending = !self.missing_since_ms.is_empty() && self.changes.deleted.is_empty();
        is_pending
            && !state
                .surroundings()
                .guard
                .mounts
                .is_subset(&self.listing.mounts)
    }

    /// Returns whether a file has changed or settled since the previous scan.
    pub(super) fn scan(
        &mut self,
        state: &mut State,
        is_quiet: bool,
        log: &mut Log,
        now_ms: u64,
    ) -> Result<bool> {
        let mut has_changed = self.due_ms.is_some();
        self.has_new_listing = false;
        if !(is_quiet && self.is_listing_current(state)) {
            let listing = state.files.list()?;
            self.has_new_listing = listing.files != self.listing.files;
            has_changed |= self.has_new_listing
                || self
                    .observed
                    .values()
                    .any(|it| matches!(it.content, Content::Open))
                || listing.mounts != self.listing.mounts
                || listing.skipped != self.listing.skipped
                || listing.excluded != self.listing.excluded;
            self.listing = listing;
        }
        // Git is read after the files, so that it accounts for all that it has done to them.
        let repo = state.files.git();
        let error = repo.as_ref().err().map(|it| format!("{it:#}"));
        if let Some(error) =
            error.filter(|it| self.git_error.replace(it.clone()).as_ref() != Some(it))
        {
            log.warn(
                ".git",
                format_args!(
                    "cannot read the repository ({error}), so git's changes count as edits"
                ),
            );
        }
        let repo = repo.unwrap_or_default();
        let git = repo
            .as_ref()
            .map(|it| (it.status().clone(), is_recent(&it.status().head, now_ms)));
        if git != self.git {
            (self.git, self.git_since_ms, has_changed) = (git, now_ms, true);
        }
        if !has_changed && self.revision == Some(state.revision()) {
            return Ok(false);
        }
        (self.changes, self.due_ms) = (Changes::default(), None);
        (self.held, self.is_paused) = (BTreeSet::new(), false);
        let mut changed = self.observe(state, now_ms);
        let mut wait = None;
        if let Some(repo) = repo {
            wait = self.set_aside_checkouts(&*repo, state, &mut changed, log, now_ms)?;
        }
        log.set_wait(wait);
        if self.is_paused {
            self.missing_since_ms.clear();
        } else {
            let identities = self.identify(state, &changed, now_ms);
            self.classify(state, changed.into_iter().zip(identities), now_ms);
        }
        let mut surroundings = state.surroundings().clone();
        let mounts = &mut surroundings.guard.mounts;
        mounts.retain(|mount| {
            state
                .entries()
                .values()
                .any(|it| are_nested(mount, &it.path))
        });
        mounts.extend(self.listing.mounts.iter().cloned());
        state.set_surroundings(surroundings);

        let open = "a program has it open for writing; it syncs once that closes it".to_owned();
        let unusable = self
            .observed
            .iter()
            .filter_map(|(path, it)| match &it.content {
                Content::Unusable(reason) => Some((path, reason)),
                Content::Open if it.next_read_ms(now_ms).is_none() => Some((path, &open)),
                _ => None,
            });
        log.set_unusable(self.listing.skipped.iter().chain(unusable));
        state.save()?;
        self.revision = Some(state.revision());
        Ok(has_changed)
    }

    /// Keeps git's versions of files out of `changed` and of the new files. Returns what they wait for.
    fn set_aside_checkouts(
        &mut self,
        repo: &dyn Repository,
        state: &mut State,
        changed: &mut Vec<DocumentName>,
        log: &mut Log,
        now_ms: u64,
    ) -> Result<Option<String>> {
        let (status, mut surroundings) = (repo.status(), state.surroundings().clone());
        let settled_ms = self.git_since_ms.min(now_ms) + GIT_SETTLE_MS;
        let unsettled_ms = Some(settled_ms).filter(|it| now_ms < *it);
        if let Some(operation) = status.operation {
            (self.is_paused, self.due_ms) = (true, unsettled_ms);
            let wait = format!(
                "waiting until git has finished {operation}; your edits stay in their files"
            );
            return Ok(unsettled_ms.is_none().then_some(wait));
        }
        // Before the first sync, every file is new.
        let home = surroundings.home.clone().unwrap_or_else(|| Head {
            branch: status.head.branch.clone(),
            stash: status.head.stash.clone(),
            moved_ms: status.head.moved_ms,
            ..Head::default()
        });
        let checkout = Checkout::new(repo, &home, now_ms);
        let mut paths: BTreeMap<_, _> = self.observed.keys().map(|it| (it.clone(), None)).collect();
        paths.extend(
            changed
                .iter()
                .map(|it| (state.entries()[it].path.clone(), Some(it.clone()))),
        );
        let (mut needs_home, mut waiting) = (checkout.expects_return(), Vec::new());
        surroundings.pinned.retain(|_| checkout.expects_return());
        for (path, document) in paths {
            let (file, entry) = (
                self.observed.get_mut(&path),
                document.as_ref().map(|it| &state.entries()[it]),
            );
            let content = match file.as_ref().map(|it| &it.content) {
                Some(Content::Read { hash, .. }) if entry.is_none_or(|it| it.base != *hash) => {
                    Some(hash.clone())
                }
                None if !self.listing.files.contains_key(&path) => None,
                Some(Content::Unread) => {
                    needs_home = true;
                    continue;
                }
                _ => continue,
            };
            let verdict = checkout.judge(&path);
            needs_home |= !matches!(&verdict, Verdict::Edited(it) if it.is_empty())
                && !log.had_problem(&path);
            if document.is_some()
                && !matches!(verdict, Verdict::Held(_))
                && checkout.blocks_return(&path)
            {
                surroundings.pinned.insert(path.clone());
            }
            let is_chosen = matches!(verdict, Verdict::Staged(_)) || status.head.action != "commit";
            match (verdict, document) {
                (Verdict::Edited(blobs), _) => file
                    .into_iter()
                    .for_each(|it| it.set_checkouts(repo, &path, &blobs)),
                _ if unsettled_ms.is_some() => (self.is_paused, self.due_ms) = (true, unsettled_ms),
                (Verdict::Staged(blobs) | Verdict::Committed(blobs), _) => {
                    if let Some(file) = file {
                        file.set_checkouts(repo, &path, &blobs);
                        file.is_chosen = is_chosen;
                    }
                }
                (Verdict::Held(until), _) => {
                    waiting.push((path.clone(), until));
                    self.held.insert(path);
                }
                (Verdict::Reverted, None) => file.into_iter().for_each(|it| it.is_reverted = true),
                (Verdict::Reverted, Some(document)) => {
                    // As the base, git's version is replaced like any outdated file.
                    let mut entry = entry.cloned().filter(|_| content.is_some());
                    if let (Some(entry), Some(file), Some(content)) = (&mut entry, file, content) {
                        if is_markdown(&path) {
                            state.store_base(&state.files.read(&path)?.unwrap_or_default())?;
                            entry.succeed(&entry.clone(), now_ms);
                        }
                        (entry.base, entry.is_from_note) = (content, false);
                        (entry.id, entry.metadata) = (file.metadata.id, Some(file.metadata));
                    }
                    log.warn(&path, "git has replaced or removed it, which is no edit; the note's version returns");
                    changed.retain(|it| *it != document);
                    state.set(document, entry);
                    self.observed.remove(&path);
                    self.has_reverted = true;
                }
            }
        }
        changed.retain(|it| !self.held.contains(&state.entries()[it].path));
        if !needs_home && surroundings.home.as_ref() != Some(&status.head) {
            // The listing may not show yet what git has just done.
            self.due_ms = unsettled_ms;
            if unsettled_ms.is_none() {
                surroundings.home = Some(status.head.clone());
            }
        }
        let pinned = surroundings.pinned.iter();
        waiting.extend(pinned.map(|it| (it.clone(), UNTIL_RETURN)));
        state.set_surroundings(surroundings);
        Ok(describe_wait(&waiting))
    }

    /// Returns `false` if the listing may be outdated although no change was announced. Notifications can be late or missing, so
    /// the mirror's own writes, a missing file and the files that are known to differ do not rely on them.
    fn is_listing_current(&self, state: &State) -> bool {
        let is_unchanged =
            |(path, file): (&String, &Observed)| state.files.metadata(path) == Some(file.metadata);
        self.revision == Some(state.revision())
            && self.missing_since_ms.is_empty()
            && self.observed.iter().all(is_unchanged)
    }

    /// Returns the path that a file had before a guessed rename, if an unknown file is there again.
    fn returned_path<'a>(&self, state: &State, entry: &'a Entry) -> Option<&'a str> {
        let from = &entry.guess.as_ref()?.from;
        let is_known = || state.entries().values().any(|it| it.path == *from);
        (self.listing.files.contains_key(from) && !is_known()).then_some(from)
    }

    /// Updates `observed`, and returns the notes whose file is not as the mirror left it.
    fn observe(&mut self, state: &State, now_ms: u64) -> Vec<DocumentName> {
        let (mut clean, mut changed) = (BTreeSet::new(), Vec::new());
        let mut previous_entries = BTreeMap::new();
        let (mut written, open) = (
            BTreeSet::new(),
            LazyCell::new(|| state.files.open_for_writing()),
        );
        for (document, entry) in state.entries() {
            if self.is_clean(entry) && self.returned_path(state, entry).is_none() {
                clean.insert(entry.path.as_str());
            } else if !self.listing.hides(&entry.path) {
                changed.push(document.clone());
                previous_entries.insert(&entry.path, entry);
                // The mirror's own writes need no search for a writer.
                let is_written = entry.metadata.is_none()
                    && is_markdown(&entry.path)
                    && state.files.hash(&entry.path).ok().flatten().as_ref() == Some(&entry.base);
                written.extend(is_written.then_some(&entry.path));
            }
        }
        let mut previous = std::mem::take(&mut self.observed);
        for (path, &metadata) in &self.listing.files {
            if clean.contains(path.as_str()) {
                continue;
            }
            let is_same = |it: &Observed| it.metadata == metadata && it.since_ms <= now_ms;
            let mut file = previous.remove(path).filter(is_same).unwrap_or(Observed {
                metadata,
                since_ms: now_ms,
                // The search for writers runs while the file settles.
                content: if written.contains(path) {
                    Content::Unread
                } else {
                    Content::Open
                },
                checkouts: Vec::new(),
                is_chosen: false,
                is_reverted: false,
            });
            file.is_reverted = false;
            if matches!(file.content, Content::Open) && !open.contains(path) {
                file.content = Content::Unread;
            }
            if matches!(file.content, Content::Unread) && now_ms >= file.since_ms + SETTLE_MS {
                file.content = read(state, path, metadata, previous_entries.get(path).copied())
                    .unwrap_or_else(|error| Content::Unusable(format!("{error:#}")));
            }
            self.observed.insert(path.clone(), file);
        }
        changed
    }

    fn identify(&self, state: &State, changed: &[DocumentName], now_ms: u64) -> Vec<Identity> {
        let old = changed.iter().map(|it| &state.entries()[it]).map(|entry| {
            // The file is identified afresh, as if no scan had missed it.
            let returned = self.returned_path(state, entry);
            File {
                path: returned.unwrap_or(&entry.path),
                id: entry.id.filter(|_| returned.is_none()),
                hash: Some(&entry.base),
            }
        });
        let current = self
            .observed
            .iter()
            .filter(|it| !self.held.contains(it.0))
            .map(|(path, file)| File {
                path,
                id: file.metadata.id,
                hash: match &file.content {
                    _ if file.next_read_ms(now_ms).is_some() => None,
                    Content::Unread | Content::Open | Content::Unusable(_) => Some(""),
                    Content::Read { .. }
                        if file.metadata.length == 0 && now_ms < file.since_ms + UNFINISHED_MS =>
                    {
                        None
                    }
                    Content::Read { hash, .. } => Some(hash),
                },
            });
        let (old, current): (Vec<_>, Vec<_>) = (old.collect(), current.collect());
        identify(
            &old,
            &current,
            &StoredTexts {
                state,
                changed,
                current: &current,
            },
        )
    }

    fn classify(
        &mut self,
        state: &mut State,
        identities: impl Iterator<Item = (DocumentName, Identity)>,
        now_ms: u64,
    ) {
        let unheld = self.observed.iter().filter(|it| !self.held.contains(it.0));
        let mut unclaimed: Vec<_> = unheld.map(Some).collect();
        let (mut missing, mut away) = (BTreeMap::new(), BTreeSet::new());
        let (mut due, mut has_undecided) = (BTreeSet::from_iter(self.due_ms), false);
        let mut has_passed = |time_ms: u64| {
            if now_ms < time_ms {
                due.insert(time_ms);
            }
            now_ms >= time_ms
        };
        for (document, identity) in identities {
            let found = match identity {
                Identity::Found(index) => unclaimed[index].take(),
                Identity::Undecided => {
                    has_undecided = true;
                    None
                }
                Identity::Missing => {
                    let since_ms = self.missing_since_ms.get(&document);
                    missing.insert(
                        document.clone(),
                        since_ms.map_or(now_ms, |it| now_ms.min(*it)),
                    );
                    None
                }
            };
            let Some((path, file)) = found else {
                away.insert(document);
                continue;
            };
            let mut entry = state.entries()[&document].clone();
            if let Some(time_ms) = file.next_read_ms(now_ms) {
                // The path may be one that an editor uses only during a save.
                has_passed(time_ms);
                away.insert(document);
                continue;
            }
            entry.follow(path, file.metadata.id, now_ms);
            match &file.content {
                Content::Read { hash, .. } if *hash == entry.base => {
                    entry.metadata = Some(file.metadata);
                }
                _ => {
                    let saved = file.saved(path, &mut has_passed);
                    self.changes
                        .edited
                        .extend(saved.map(|it| (document.clone(), it)));
                }
            }
            state.set(document, Some(entry));
        }

        let latest_ms = missing.values().max();
        let are_all_accounted_for =
            latest_ms.is_none_or(|it| has_passed(it + MISSING_MS)) && !has_undecided;
        for (path, file) in unclaimed.into_iter().flatten() {
            if let Some(time_ms) = file.next_read_ms(now_ms) {
                has_passed(time_ms);
            } else if let Some(saved) = file.saved(path, &mut has_passed).filter(|_| !has_undecided)
            {
                self.changes.created.insert(path.clone(), saved);
            }
        }
        if are_all_accounted_for {
            self.changes.deleted.extend(missing.keys().cloned());
        }
        for (document, entry) in state.entries() {
            let guessed_ms = entry.guess.as_ref().map(|it| it.since_ms);
            if guessed_ms.is_some_and(|it| it <= now_ms && !has_passed(it + MISSING_MS)) {
                self.changes.edited.remove(document);
            } else if !state.file_system.is_same_name(&entry.path, &entry.name)
                && !away.contains(document)
            {
                self.changes.renamed.insert(document.clone());
            }
        }
        self.missing_since_ms = missing;
        if !are_all_accounted_for {
            self.wait_for_deletions(state);
        }
        self.due_ms = due.first().copied();
    }

    /// Holds back the files that turn a missing file into a folder, or the reverse. If both were listed together, the file would
    /// get a suffix instead of being deleted.
    fn wait_for_deletions(&mut self, state: &State) {
        let path_of = |document: &DocumentName| &state.entries()[document].path;
        let missing: Vec<_> = self.missing_since_ms.keys().map(path_of).collect();
        let is_clear = |path: &str| !missing.iter().any(|it| are_nested(path, it));
        self.changes.created.retain(|path, _| is_clear(path));
        self.changes.renamed.retain(|it| is_clear(path_of(it)));
    }

    /// Makes the next scan read the unusable files again. The cause may have been a passing one, such as a lock.
    pub(super) fn retry_unusable(&mut self) {
        for file in self.observed.values_mut() {
            if matches!(file.content, Content::Unusable(_)) {
                (file.content, self.revision) = (Content::Unread, None);
            }
        }
    }
}

/// Describes the first of these paths, with what it waits for.
fn describe_wait(waiting: &[(String, &str)]) -> Option<String> {
    let ((path, until), rest) = waiting.split_first()?;
    let others = if rest.is_empty() {
        ""
    } else {
        " and other files"
    };
    Some(format!(
        "git has changed {path}{others}, which is no edit; waiting until {until}"
    ))
}

/// Returns whether a writer may be about to append to the file of `entry`, which has this text.
fn is_cut_off(state: &State, entry: &Entry, listed: Metadata, text: &str) -> bool {
    let lacks_break = |old: String| old.ends_with('\n') && text.len() < old.len();
    if !text.ends_with('\n') && state.base_text(&entry.base).is_some_and(lacks_break) {
        return true;
    }
    // A file that was renamed into place is complete, and so is an outdated buffer that lacks only updates.
    let mut versions = [&entry.base].into_iter().chain(&entry.earlier);
    entry.metadata.is_none_or(|it| it.id == listed.id)
        && versions.all(|it| state.base_text(it).is_some_and(|old| lacks_end(&old, text)))
}

fn read(state: &State, path: &str, listed: Metadata, entry: Option<&Entry>) -> Result<Content> {
    let files = &state.files;
    let read = || -> Result<Content> {
        const GONE: &str = "the file was deleted meanwhile";
        if !is_markdown(path) {
            return Ok(Content::Read {
                hash: files.hash(path)?.context(GONE)?,
                is_cut_off: false,
            });
        }
        let bytes = files.read(path)?.context(GONE)?;
        Markdown::parse(&bytes)?;
        let (hash, text) = (hash(&bytes), plain_text(&bytes).unwrap_or_default());
        Ok(Content::Read {
            is_cut_off: entry
                .is_some_and(|it| it.base != hash && is_cut_off(state, it, listed, &text)),
            hash,
        })
    };
    let content = read();
    if files.metadata(path) == Some(listed) {
        content
    } else {
        Ok(Content::Unread)
    }
}

struct StoredTexts<'a> {
    state: &'a State,
    changed: &'a [DocumentName],
    current: &'a [File<'a>],
}

impl Texts for StoredTexts<'_> {
    fn old(&self, index: usize) -> Vec<String> {
        let entry = &self.state.entries()[&self.changed[index]];
        let bases = entry.earlier.iter().chain([&entry.base]);
        bases.filter_map(|it| self.state.base_text(it)).collect()
    }

    fn is_template(&self, index: usize) -> bool {
        let is_unchanged = |it: &DocumentName| self.changed.binary_search(it).is_err();
        self.state.is_template(&self.changed[index], is_unchanged)
    }

    fn current(&self, index: usize) -> Option<String> {
        let path = Some(self.current[index].path).filter(|it| is_markdown(it))?;
        plain_text(&self.state.files.read(path).ok()??)
    }

    fn others(&self, except: &BTreeSet<usize>) -> impl Iterator<Item = String> {
        let except: BTreeSet<_> = except.iter().map(|&it| &self.changed[it]).collect();
        // A conflict copy repeats its note's text, but does not make that text a template.
        let others = self
            .state
            .entries()
            .iter()
            .filter(move |(document, entry)| {
                !except.contains(document) && !is_conflict_copy(&entry.path)
            });
        others.filter_map(|(_, entry)| self.state.base_text(&entry.base))
    }
}
