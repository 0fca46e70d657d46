//! Reads the git repository that contains a folder. Nothing here writes to it.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::Result;
use gix::index::entry::{Stat, stat};
use gix::state::InProgress;
use serde::{Deserialize, Serialize};

/// What git has checked out. A name is empty if it does not exist.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) branch: String,
    pub(crate) commit: String,
    /// The latest stash.
    pub(crate) stash: String,
    /// The first word of the latest reflog entry, such as `commit`, `checkout` or `reset`.
    pub(crate) action: String,
    /// When one of the other fields last changed.
    pub(crate) moved_ms: u64,
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Status {
    pub(crate) head: Head,
    /// The operation that git has begun and not finished.
    pub(crate) operation: Option<&'static str>,
    pub(crate) index_ms: u64,
}

/// How a file relates to git's index.
pub(crate) enum Indexed {
    /// The file has been written or deleted since git last wrote or read it.
    Differs,
    Unmerged,
    /// The file is this blob, or is in neither the folder nor the index.
    Matches(Option<String>),
}

/// A repository. Paths are relative to the folder. The simulation implements it in memory.
pub(crate) trait Repository {
    fn status(&self) -> &Status;
    /// Returns the latest common ancestor of a commit and `HEAD`.
    fn merge_base(&self, commit: &str) -> Option<String>;
    /// Returns whether a branch has commits that `HEAD` lacks.
    fn is_ahead(&self, branch: &str) -> bool;
    /// Returns where git's last move other than a commit has ended, or `None` if it has only committed since `HEAD` was `earlier`.
    fn arrival(&self, earlier: &Head) -> Option<String>;
    /// Returns the ID of a file's blob in a revision.
    fn blob(&self, revision: &str, path: &str) -> Option<String>;
    fn read(&self, blob: &str) -> Option<Vec<u8>>;
    fn indexed(&self, path: &str) -> Indexed;
    /// Returns whether the index has a file.
    fn is_tracked(&self, path: &str) -> bool;
}

struct Git {
    repo: gix::Repository,
    status: Status,
    root: PathBuf,
    /// The folder's path within the work tree.
    prefix: PathBuf,
    index: OnceCell<Option<gix::index::File>>,
}

pub(crate) fn open(root: &Path) -> Result<Option<Box<dyn Repository>>> {
    let Some(top) = root.ancestors().find(|it| it.join(".git").exists()) else {
        return Ok(None);
    };
    let repo = gix::open_opts(top, gix::open::Options::isolated())?;
    // Git releases its lock before it moves `HEAD`, so the lock is read first.
    let operation = match repo.state() {
        Some(InProgress::Merge) => Some("a merge"),
        Some(InProgress::Bisect) => Some("a bisection"),
        Some(InProgress::CherryPick | InProgress::CherryPickSequence) => Some("a cherry-pick"),
        Some(InProgress::Revert | InProgress::RevertSequence) => Some("a revert"),
        Some(InProgress::ApplyMailbox) => Some("applying patches"),
        Some(_) => Some("a rebase"),
        None => (repo.git_dir().join("index.lock").exists())
            .then_some("the command that holds its index.lock"),
    };
    let head = head_of(&repo)?;
    Ok(Some(Box::new(Git {
        status: Status {
            head,
            operation,
            index_ms: modified_ms(&repo.index_path()),
        },
        root: root.to_owned(),
        prefix: root.strip_prefix(top)?.to_owned(),
        index: OnceCell::new(),
        repo,
    })))
}

fn modified_ms(path: &Path) -> u64 {
    let time = path.metadata().and_then(|it| it.modified()).ok();
    let time = time.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    time.map_or(0, |it| it.as_millis() as u64)
}

fn head_of(repo: &gix::Repository) -> Result<Head> {
    let head = repo.head()?;
    let mut log = head.log_iter();
    let entry = log.rev()?.and_then(|mut it| it.next()?.ok());
    let stash = repo.try_find_reference("refs/stash")?;
    let moves = [
        repo.git_dir().join("HEAD"),
        repo.git_dir().join("logs/HEAD"),
        repo.common_dir().join("refs/stash"),
    ];
    Ok(Head {
        branch: (head.referent_name().map_or_default(ToString::to_string)),
        commit: head.id().map_or_default(|it| it.to_string()),
        stash: (stash.and_then(|it| Some(it.try_id()?.to_string()))).unwrap_or_default(),
        action: entry.as_ref().map_or_default(action),
        moved_ms: moves.iter().map(|it| modified_ms(it)).max().unwrap_or(0),
    })
}

fn action(entry: &gix::refs::log::Line) -> String {
    let message = entry.message.to_string();
    message
        .chars()
        .take_while(char::is_ascii_lowercase)
        .collect()
}

impl Git {
    fn in_work_tree(&self, path: &str) -> String {
        let path = self.prefix.join(path);
        path.to_string_lossy()
            .replace(std::path::MAIN_SEPARATOR, "/")
    }

    fn entry(&self, path: &str) -> Option<&gix::index::Entry> {
        let index = self.index.get_or_init(|| self.repo.open_index().ok());
        let index = index.as_ref()?;
        let range = index.entry_range(self.in_work_tree(path).as_str().into())?;
        Some(index.entry(range.start))
    }
}

impl Repository for Git {
    fn status(&self) -> &Status {
        &self.status
    }

    fn merge_base(&self, commit: &str) -> Option<String> {
        let [a, b] = [commit, &self.status.head.commit].map(|it| it.parse::<gix::ObjectId>().ok());
        Some(self.repo.merge_base(a?, b?).ok()??.to_string())
    }

    fn is_ahead(&self, branch: &str) -> bool {
        let branch = self.repo.try_find_reference(branch).ok().flatten();
        let tip = branch.and_then(|it| Some(it.try_id()?.to_string()));
        tip.is_some_and(|tip| self.merge_base(&tip).as_ref() != Some(&tip))
    }

    fn arrival(&self, earlier: &Head) -> Option<String> {
        let head = self.repo.head().ok();
        let mut log = head.as_ref().map(gix::Head::log_iter);
        let entries = log.as_mut().and_then(|it| it.rev().ok()?);
        for entry in entries.into_iter().flatten().map_while(Result::ok) {
            let (commit, action) = (entry.new_oid.to_string(), action(&entry));
            if commit == earlier.commit
                && action == earlier.action
                && entry.signature.time.seconds <= (earlier.moved_ms / 1_000).cast_signed()
            {
                return None;
            } else if action != "commit" {
                return Some(commit);
            }
        }
        Some(self.status.head.commit.clone())
    }

    fn blob(&self, revision: &str, path: &str) -> Option<String> {
        let revision = Some(revision).filter(|it| !it.is_empty())?;
        let spec = format!("{revision}:{}", self.in_work_tree(path));
        Some(self.repo.rev_parse_single(&*spec).ok()?.to_string())
    }

    fn read(&self, blob: &str) -> Option<Vec<u8>> {
        let id: gix::ObjectId = blob.parse().ok()?;
        Some(self.repo.find_object(id).ok()?.detach().data)
    }

    fn is_tracked(&self, path: &str) -> bool {
        self.entry(path).is_some()
    }

    fn indexed(&self, path: &str) -> Indexed {
        let file = gix::index::fs::Metadata::from_path_no_follow(&self.root.join(path));
        let options = stat::Options {
            use_nsec: true,
            ..stat::Options::default()
        };
        match (
            self.entry(path),
            file.ok().and_then(|it| Stat::from_fs(&it).ok()),
        ) {
            (Some(entry), _) if entry.stage_raw() != 0 => Indexed::Unmerged,
            (Some(entry), Some(file)) if entry.stat.matches(&file, options) => {
                Indexed::Matches(Some(entry.id.to_string()))
            }
            (None, None) => Indexed::Matches(None),
            _ => Indexed::Differs,
        }
    }
}
