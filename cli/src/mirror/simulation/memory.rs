//! A folder and a document store in memory. Both stop accepting writes when their process is killed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::{Context as _, Result, ensure};
use driftwood_client::DocumentName;
use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};

use super::tools::Git;
use crate::batch::Store;
use crate::folder::git::Repository;
use crate::folder::paths::folders_of;
use crate::folder::{FileId, Listing, Metadata};
use crate::mirror::{Files, hash};

/// The number of writes that a process may still make, if it is about to be killed.
#[derive(Clone, Default)]
pub(super) struct Lifetime(pub(super) Rc<Cell<Option<u32>>>);

impl Lifetime {
    fn spend(&self) -> Result<()> {
        ensure!(!self.has_ended(), "killed");
        self.0.set(self.0.get().map(|it| it - 1));
        Ok(())
    }

    pub(super) fn has_ended(&self) -> bool {
        self.0.get() == Some(0)
    }
}

#[derive(Clone)]
pub(super) struct Node {
    pub(super) bytes: Vec<u8>,
    pub(super) inode: u64,
    pub(super) stamp: u64,
    /// Identifies the file as its user sees it. Unlike the inode, it survives a replacement by an editor or by the mirror.
    pub(super) lineage: u64,
}

#[derive(Default)]
pub(super) struct Disk {
    pub(super) nodes: BTreeMap<String, Node>,
    /// The files that are open for writing.
    pub(super) open: BTreeSet<String>,
    pub(super) mounts: BTreeSet<String>,
    pub(super) git: Option<Git>,
    counter: u64,
}

impl Disk {
    /// Writes a file in place, or through a new inode.
    pub(super) fn write(&mut self, path: &str, bytes: &[u8], in_place: bool) {
        self.counter += 1;
        let old = self.nodes.get(path);
        let node = Node {
            bytes: bytes.to_vec(),
            inode: old.filter(|_| in_place).map_or(self.counter, |it| it.inode),
            stamp: self.counter,
            lineage: old.map_or(self.counter, |it| it.lineage),
        };
        self.nodes.insert(path.to_owned(), node);
    }

    /// Returns whether a file can be created, because nothing has its path and none of its folders is a file.
    pub(super) fn has_room(&self, path: &str) -> bool {
        !self.nodes.contains_key(path)
            && !self.is_folder(path)
            && folders_of(path).all(|it| !self.nodes.contains_key(it))
    }

    /// A folder exists while it has a file.
    fn is_folder(&self, path: &str) -> bool {
        let folder = format!("{path}/");
        let next = self.nodes.range(folder.clone()..).next();
        next.is_some_and(|(it, _)| it.starts_with(&folder))
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        ensure!(self.has_room(to), "something is in the way of {to}");
        let node = self.nodes.remove(from).context("no such file")?;
        self.counter += 1;
        self.nodes.insert(
            to.to_owned(),
            Node {
                stamp: self.counter,
                ..node
            },
        );
        Ok(())
    }

    pub(super) fn swap(&mut self, a: &str, b: &str) -> Result<()> {
        ensure!(self.nodes.contains_key(b), "no such file");
        self.rename(a, ".swap")?;
        self.rename(b, a)?;
        self.rename(".swap", b)
    }

    pub(super) fn text(&self, path: &str) -> String {
        String::from_utf8_lossy(&self.nodes[path].bytes).into_owned()
    }

    pub(super) fn visible(&self) -> impl Iterator<Item = &String> {
        self.nodes.keys().filter(|it| !it.starts_with('.'))
    }
}

#[derive(Clone, Default)]
pub(super) struct MemoryFolder {
    pub(super) disk: Rc<RefCell<Disk>>,
    pub(super) lifetime: Lifetime,
    /// Whether the file system lacks birth times, as on Windows.
    pub(super) lacks_ids: bool,
}

impl Files for MemoryFolder {
    fn list(&self) -> Result<Listing> {
        let (disk, mut listing) = (self.disk.borrow(), Listing::default());
        let files = disk
            .visible()
            .filter_map(|it| Some((it.clone(), self.metadata(it)?)));
        listing.files.extend(files);
        listing.mounts.clone_from(&disk.mounts);
        Ok(listing)
    }

    fn open_for_writing(&self) -> BTreeSet<String> {
        self.disk.borrow().open.clone()
    }

    fn git(&self) -> Result<Option<Box<dyn Repository>>> {
        let disk = self.disk.borrow();
        Ok(disk.git.clone().map(|mut git| {
            git.stamps = (disk.visible().map(|it| (it.clone(), disk.nodes[it].stamp))).collect();
            Box::new(git) as _
        }))
    }

    fn metadata(&self, path: &str) -> Option<Metadata> {
        let disk = self.disk.borrow();
        if disk.is_folder(path) {
            return Some(Metadata {
                id: None,
                length: 0,
                stamp: 0,
            });
        }
        disk.nodes.get(path).map(|it| Metadata {
            id: (!self.lacks_ids).then_some(FileId {
                inode: it.inode,
                born_ns: 1,
            }),
            length: it.bytes.len() as u64,
            stamp: it.stamp,
        })
    }

    fn children(&self, path: &str) -> Vec<String> {
        let disk = self.disk.borrow();
        let names = disk
            .nodes
            .keys()
            .filter_map(|it| it.strip_prefix(path)?.split('/').nth(1));
        let names: BTreeSet<_> = names.collect();
        names.into_iter().map(str::to_owned).collect()
    }

    fn read(&self, path: &str) -> Result<Option<Vec<u8>>> {
        Ok(self
            .disk
            .borrow()
            .nodes
            .get(path)
            .map(|it| it.bytes.clone()))
    }

    fn read_all(&self, path: &str) -> Result<Option<Vec<u8>>> {
        self.read(path)
    }

    fn hash(&self, path: &str) -> Result<Option<String>> {
        Ok(self.read(path)?.map(|it| hash(&it)))
    }

    fn create_parents(&self, _: &str) -> Result<()> {
        Ok(())
    }

    fn write(&self, path: &str, bytes: &[u8]) -> Result<()> {
        self.lifetime.spend()?;
        let mut disk = self.disk.borrow_mut();
        ensure!(
            disk.nodes.contains_key(path) || disk.has_room(path),
            "something is in the way of {path}"
        );
        disk.write(path, bytes, false);
        Ok(())
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        self.write(to, &self.read(from)?.context("no such file")?)
    }

    fn relocate(&self, from: &str, to: &str) -> Result<()> {
        self.lifetime.spend()?;
        self.disk.borrow_mut().rename(from, to)
    }

    fn install(&self, staged: &str, target: &str) -> Result<()> {
        self.relocate(staged, target)
    }

    fn exchange(&self, staged: &str, target: &str) -> Result<()> {
        self.lifetime.spend()?;
        let mut disk = self.disk.borrow_mut();
        disk.swap(staged, target)?;
        let lineage =
            std::mem::take(&mut disk.nodes.get_mut(staged).context("no such file")?.lineage);
        disk.nodes.get_mut(target).context("no such file")?.lineage = lineage;
        Ok(())
    }

    fn remove(&self, path: &str) -> Result<()> {
        self.lifetime.spend()?;
        self.disk
            .borrow_mut()
            .nodes
            .retain(|it, _| !std::path::Path::new(it).starts_with(path));
        Ok(())
    }

    fn sync_parents(&self, _: &[&str]) -> Result<()> {
        Ok(())
    }
}

/// The deltas of each document, on a device or on the relay.
#[derive(Default)]
pub(super) struct Logs(pub(super) BTreeMap<DocumentName, (VersionVector, Vec<Delta>)>);

impl Logs {
    pub(super) fn version(&self, document: &DocumentName) -> VersionVector {
        self.0.get(document).map_or_default(|it| it.0.clone())
    }

    pub(super) fn append(&mut self, document: &DocumentName, delta: &Delta) {
        let (version, deltas) = self.0.entry(document.clone()).or_default();
        if !version.includes(delta.to()) {
            version.merge(delta.to());
            deltas.push(delta.clone());
        }
    }

    /// Adds what each document lacks in one delta, as a catch-up does.
    pub(super) fn receive_combined(&mut self, store: &MemoryStore) -> Result<()> {
        for (document, (version, _)) in &store.logs.borrow().0 {
            let since = self.version(document);
            if !since.includes(version) {
                self.append(document, &store.load(document)?.delta_since(&since));
            }
        }
        Ok(())
    }

    pub(super) fn receive(&mut self, other: &Self) {
        for (document, (version, deltas)) in &other.0 {
            if !self.version(document).includes(version) {
                for delta in deltas {
                    self.append(document, delta);
                }
            }
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct MemoryStore {
    pub(super) logs: Rc<RefCell<Logs>>,
    pub(super) lifetime: Lifetime,
    pub(super) replica: u64,
    /// Whether the next process needs another replica ID.
    pub(super) is_replica_retired: Rc<Cell<bool>>,
    /// Each document as it was last loaded, with the number of its deltas. Replaying whole logs would take a quarter of a story's time.
    pub(super) loaded: Rc<RefCell<BTreeMap<DocumentName, (Doc, usize)>>>,
}

impl MemoryStore {
    /// Replaces the deltas of each document with a checkpoint, except for the last `tail`.
    pub(super) fn compact(&self, tail: usize) -> Result<()> {
        self.loaded.borrow_mut().clear();
        for (_, deltas) in self.logs.borrow_mut().0.values_mut() {
            let mut doc = Doc::new(ReplicaId::new(0));
            doc.keep_tombstones(true);
            for delta in deltas.drain(..deltas.len().saturating_sub(tail).max(1)) {
                doc.merge(&delta)?;
            }
            deltas.insert(0, doc.whole());
        }
        Ok(())
    }
}

impl Store for MemoryStore {
    fn version(&self, document: &DocumentName) -> Result<VersionVector> {
        Ok(self.logs.borrow().version(document))
    }

    fn load(&self, document: &DocumentName) -> Result<Doc> {
        let (logs, mut loaded) = (self.logs.borrow(), self.loaded.borrow_mut());
        let (doc, merged) = loaded
            .entry(document.clone())
            .or_insert_with(|| (Doc::new(ReplicaId::new(0)), 0));
        doc.keep_tombstones(true);
        let deltas = logs.0.get(document).map_or(&[][..], |it| &it.1[*merged..]);
        for delta in deltas {
            doc.merge(delta)?;
            *merged += 1;
        }
        let mut doc = doc.clone();
        doc.set_replica(ReplicaId::new(self.replica));
        Ok(doc)
    }

    fn deltas(&self, document: &DocumentName) -> Result<Vec<Delta>> {
        let logs = self.logs.borrow();
        Ok(logs.0.get(document).map_or(Vec::new(), |it| it.1.clone()))
    }

    fn append(&mut self, document: &DocumentName, delta: &Delta) -> Result<()> {
        self.lifetime.spend()?;
        self.logs.borrow_mut().append(document, delta);
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    fn set_replica_reusable(&mut self, reusable: bool) -> Result<()> {
        self.lifetime.spend()?;
        self.is_replica_retired.set(!reusable);
        Ok(())
    }
}
