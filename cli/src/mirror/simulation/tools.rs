//! Programs that change a folder without editing it: git, slow writers, and the unmounting of a drive.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use self::Action::{Checkout, CheckoutAndEdit, Merge, Reset, Stash};
use super::Story;
use super::memory::Disk;
use crate::folder::git::{Head, Indexed, Repository, Status};
use crate::folder::paths::{are_nested, is_conflict_copy, is_markdown};

#[derive(Clone, Copy, PartialEq)]
enum Action {
    Checkout,
    CheckoutAndEdit,
    Reset,
    Merge,
    Stash,
}

/// The text of each file, which is also the ID of its blob.
type Tree = BTreeMap<String, String>;

/// A repository whose commits are numbered, and are all on the branch `main`.
#[derive(Clone, Default)]
pub(super) struct Git {
    status: Status,
    commits: Vec<Tree>,
    stash: Tree,
    /// The blob and the stamp of each file.
    index: BTreeMap<String, (String, u64)>,
    /// The stamps that the files have now.
    pub(super) stamps: BTreeMap<String, u64>,
}

impl Repository for Git {
    fn status(&self) -> &Status {
        &self.status
    }

    fn merge_base(&self, commit: &str) -> Option<String> {
        let [a, b] = [commit, &self.status.head.commit].map(|it| it.parse::<usize>().ok());
        Some(a?.min(b?).to_string())
    }

    fn is_ahead(&self, branch: &str) -> bool {
        branch == "main" && self.status.head.commit != (self.commits.len() - 1).to_string()
    }

    fn arrival(&self, _: &Head) -> Option<String> {
        let head = &self.status.head;
        (head.action != "commit").then(|| head.commit.clone())
    }

    fn blob(&self, revision: &str, path: &str) -> Option<String> {
        let tree = match revision {
            "main" => self.commits.last()?,
            "stash" => &self.stash,
            _ => self.commits.get(revision.parse::<usize>().ok()?)?,
        };
        tree.get(path).cloned()
    }

    fn read(&self, blob: &str) -> Option<Vec<u8>> {
        Some(blob.into())
    }

    fn is_tracked(&self, path: &str) -> bool {
        self.index.contains_key(path)
    }

    fn indexed(&self, path: &str) -> Indexed {
        let entry = self.index.get(path);
        if entry.map(|it| &it.1) == self.stamps.get(path) {
            Indexed::Matches(entry.map(|it| it.0.clone()))
        } else {
            Indexed::Differs
        }
    }
}

fn tree(disk: &Disk) -> Tree {
    (disk.visible().map(|it| (it.clone(), disk.text(it)))).collect()
}

fn check_out(disk: &mut Disk, tree: &Tree) {
    (disk.nodes).retain(|path, _| path.starts_with('.') || tree.contains_key(path));
    for (path, text) in tree {
        if disk
            .nodes
            .get(path)
            .is_none_or(|it| it.bytes != text.as_bytes())
        {
            disk.nodes.remove(path);
            disk.write(path, text.as_bytes(), false);
        }
    }
}

impl Story {
    /// Moves `HEAD` to a commit that has the folder's files.
    fn move_head(&mut self, at: usize, action: &str, branch: &str, commit: usize) {
        self.trace
            .push(format!("{at} runs git {action} to {branch} {commit}"));
        let mut disk = self.computers[at].folder.disk.borrow_mut();
        let index = tree(&disk).into_iter();
        let index = index
            .map(|(path, text)| (path.clone(), (text, disk.nodes[&path].stamp)))
            .collect();
        let git = disk.git.get_or_insert_default();
        git.index = index;
        let head = &mut git.status.head;
        (head.action, head.branch) = (action.to_owned(), branch.to_owned());
        (head.commit, head.moved_ms) = (commit.to_string(), self.computers[at].now_ms);
    }

    fn commit(&mut self, at: usize) -> usize {
        let mut disk = self.computers[at].folder.disk.borrow_mut();
        let files = tree(&disk);
        let commits = &mut disk.git.get_or_insert_default().commits;
        commits.push(files);
        let number = commits.len() - 1;
        drop(disk);
        self.move_head(at, "commit", "main", number);
        number
    }

    /// Runs one mirror and the live client for a few steps. No user touches that folder.
    fn let_time_pass(&mut self, at: usize) -> Result<()> {
        for _ in 0..self.random.usize(..6) {
            if self.random.u8(..3) == 0 {
                self.use_live_client()?;
            }
            self.step(at, false)?;
        }
        Ok(())
    }

    /// Runs one mirror until it has published its user's edits, which git would otherwise discard.
    pub(super) fn publish(&mut self, at: usize) -> Result<()> {
        self.computers[at].is_online = true;
        for _ in 0..30 {
            if !self.step(at, false)? {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn use_tools(&mut self, at: usize) -> Result<()> {
        self.finish_slow_save(at);
        let disk = self.computers[at].folder.disk.clone();
        let last = disk.borrow().git.as_ref().map(|it| it.commits.len() - 1);
        match (self.random.u8(..8), last) {
            (0, _) => self.write_in_pieces(at),
            (1, _) => self.unmount(at),
            (2, _) | (_, None) => {
                self.commit(at);
                Ok(())
            }
            (number, Some(last)) => {
                let actions = [Checkout, CheckoutAndEdit, Reset, Merge, Stash];
                self.leave_and_return(at, actions[usize::from(number) - 3], last)
            }
        }
    }

    fn leave_and_return(&mut self, at: usize, action: Action, last: usize) -> Result<()> {
        let disk = self.computers[at].folder.disk.clone();
        let with_git =
            |change: &dyn Fn(&mut Git)| disk.borrow_mut().git.iter_mut().for_each(change);
        self.editors[at].buffer = None;
        self.publish(at)?;
        let files = tree(&disk.borrow());
        let (target, tip) = match action {
            Checkout | CheckoutAndEdit => (self.random.usize(..=last), self.commit(at)),
            _ => (last, last),
        };
        let mut old = Tree::new();
        old.extend(
            disk.borrow()
                .git
                .iter()
                .flat_map(|it| it.commits[target].clone()),
        );
        if action == Merge {
            for text in old.values_mut() {
                text.insert_str(0, "<<<<<<< HEAD\n");
            }
            with_git(&|git| git.status.operation = Some("a merge"));
        }
        check_out(&mut disk.borrow_mut(), &old);
        self.checked_out = old.values().cloned().collect();
        match action {
            Checkout | CheckoutAndEdit => self.move_head(at, "checkout", "old", target),
            Merge => self.trace.push(format!("{at} starts a merge")),
            _ => self.move_head(at, "reset", "main", target),
        }
        // The user deletes the files that only git has, before they become new notes.
        let remove_extras = || {
            disk.borrow_mut().nodes.retain(|path, node| {
                files.contains_key(path)
                    || old.get(path).is_none_or(|it| it.as_bytes() != node.bytes)
            });
        };
        if action == Reset {
            remove_extras();
        }
        if action == Stash {
            with_git(&|git| (git.stash, git.status.head.stash) = (files.clone(), "stash".into()));
        }
        let shared = old
            .keys()
            .filter(|it| is_markdown(it) && !is_conflict_copy(it) && files.contains_key(*it));
        let shared: Vec<_> = shared.collect();
        if let Some(path) = self
            .random
            .choice(shared)
            .filter(|_| action == CheckoutAndEdit)
        {
            let edited = self.lines.add(&old[path], &mut self.random);
            self.save(at, path, &edited);
            self.publish(at)?;
        }
        self.let_time_pass(at)?;
        // Git refuses to return if the mirror has changed a file that it would replace. The mirror then gives up waiting.
        let mut now = tree(&disk.borrow());
        let paths = old.keys().chain(files.keys());
        let paths: Vec<_> = paths.filter(|it| old.get(*it) != files.get(*it)).collect();
        let has_room = now.keys().all(|a| {
            files
                .keys()
                .all(|b| !are_nested(a, b) || old.contains_key(a))
        });
        if action != Reset && has_room && paths.iter().all(|it| now.get(*it) == old.get(*it)) {
            now.retain(|path, _| !paths.contains(&path));
            now.extend(
                paths
                    .iter()
                    .filter_map(|&it| Some((it.clone(), files.get(it)?.clone()))),
            );
            check_out(&mut disk.borrow_mut(), &now);
            with_git(&|git| (git.status.operation, git.status.head.stash) = (None, String::new()));
            self.trace.push(format!("{at} returns"));
            if target != tip {
                self.move_head(at, "checkout", "main", tip);
            }
        } else {
            remove_extras();
            self.computers[at].now_ms += 11 * 60 * 1_000;
        }
        self.publish(at)?;
        self.checked_out.clear();
        // The next event starts from a clean work tree on the main branch.
        with_git(&|git| git.status.head.stash.clear());
        self.commit(at);
        self.publish(at)
    }

    /// Rewrites a file through one descriptor, with a pause after its first line.
    fn write_in_pieces(&mut self, at: usize) -> Result<()> {
        let Some(path) = self.existing_path(at) else {
            return Ok(());
        };
        self.trace.push(format!("{at} rewrites {path} in pieces"));
        let disk = self.computers[at].folder.disk.clone();
        let text = disk.borrow().text(&path);
        disk.borrow_mut().open.insert(path.clone());
        let first = text.split_inclusive('\n').next().unwrap_or_default();
        disk.borrow_mut().write(&path, first.as_bytes(), true);
        let reported = self.computers[at].actions.len();
        self.let_time_pass(at)?;
        let actions = &self.computers[at].actions[reported..];
        ensure!(
            actions
                .iter()
                .all(|it| it.1 != path || !["imported", "merged", "wrote"].contains(&it.0)),
            "{path} was used while it was open"
        );
        disk.borrow_mut().write(&path, text.as_bytes(), true);
        disk.borrow_mut().open.clear();
        Ok(())
    }

    /// Makes the subfolder `sub` a drive, and takes it away for a while.
    fn unmount(&mut self, at: usize) -> Result<()> {
        let disk = self.computers[at].folder.disk.clone();
        self.publish(at)?;
        let mut drive = disk.borrow().nodes.clone();
        drive.retain(|path, _| path.starts_with("sub/"));
        if drive.is_empty() {
            return Ok(());
        }
        self.trace.push(format!("{at} unmounts sub"));
        self.computers[at].folder.lifetime.0.set(None);
        disk.borrow_mut().mounts.insert("sub".into());
        self.computers[at].scan()?;
        self.computers[at].is_guarded = true;
        disk.borrow_mut().mounts.clear();
        disk.borrow_mut()
            .nodes
            .retain(|path, _| !path.starts_with("sub/"));
        self.let_time_pass(at)?;
        disk.borrow_mut()
            .nodes
            .retain(|path, _| !path.starts_with("sub/"));
        disk.borrow_mut().nodes.extend(drive);
        self.computers[at].is_guarded = false;
        Ok(())
    }
}
