//! The entries of one workspace, with running totals and the changes that the I/O layer has not taken.

use driftwood_crdt::ordered::{BTreeMap, BTreeSet};

use crate::base::error::ProtocolError;
use crate::base::ids::DocumentName;
use crate::workspace::entry::{DocumentState, WorkspaceChange, WorkspaceEntry};

/// Counts and progress of a workspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkspaceStatus {
    /// The number of live documents.
    pub documents: usize,
    /// The number of live documents that this device stores.
    pub stored: usize,
    /// The total size of the live documents on the relay.
    pub bytes: u64,
    /// The part of `bytes` that belongs to documents stored on this device.
    pub stored_bytes: u64,
    /// The number of live documents that are [kept](crate::Node::keep_workspace_documents), and that this device lacks.
    pub lacking: usize,
    /// The number of queued and running downloads.
    pub pending: usize,
    /// The number of downloads that failed and wait for a retry.
    pub failed: usize,
    /// Whether a relay is connected and its listing has arrived.
    pub listed: bool,
    /// Whether the relay has announced newer rows, which have not all arrived.
    pub awaits_rows: bool,
    /// Why the connected relay provides no listing.
    pub error: Option<ProtocolError>,
    /// A hash of what the local copies do not show: the names without a copy, fields, purges and missing rights. While it stays the same,
    /// an outdated stored listing costs only some traffic.
    pub outline: u64,
}

impl WorkspaceStatus {
    /// Whether the listing and all downloads are complete. Uploads are not considered.
    pub fn is_synced(&self) -> bool {
        self.listed && !self.awaits_rows && self.pending == 0 && self.failed == 0
    }

    /// Adds an entry to the totals (`sign` 1) or subtracts it (-1). Sizes come from the relay, so the totals use
    /// wrapping arithmetic.
    fn count(&mut self, entry: &WorkspaceEntry, is_kept: bool, sign: isize) {
        self.outline ^= entry.outline();
        if entry.state() != DocumentState::Live {
            return;
        }
        let bytes = if sign > 0 {
            entry.bytes()
        } else {
            entry.bytes().wrapping_neg()
        };
        self.documents = self.documents.wrapping_add_signed(sign);
        self.bytes = self.bytes.wrapping_add(bytes);
        if entry.is_stored() {
            self.stored = self.stored.wrapping_add_signed(sign);
            self.stored_bytes = self.stored_bytes.wrapping_add(bytes);
        } else if is_kept {
            self.lacking = self.lacking.wrapping_add_signed(sign);
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    entries: BTreeMap<DocumentName, WorkspaceEntry>,
    /// The previous value of each entry that has changed since the I/O layer last took the changes.
    previous: BTreeMap<DocumentName, WorkspaceEntry>,
    kept: BTreeSet<DocumentName>,
    totals: WorkspaceStatus,
}

impl Index {
    /// Adds a persisted entry without reporting a change.
    pub(super) fn load(&mut self, mut entry: WorkspaceEntry) {
        entry.note_versions();
        let is_kept = self.is_kept(entry.name());
        self.totals.count(&entry, is_kept, 1);
        if let Some(duplicate) = self.entries.insert(entry.name().clone(), entry) {
            self.totals.count(&duplicate, is_kept, -1);
        }
    }

    pub(crate) fn is_kept(&self, name: &DocumentName) -> bool {
        self.kept.contains(name)
    }

    /// Returns whether that has changed.
    pub(super) fn set_kept(&mut self, name: &DocumentName, is_kept: bool) -> bool {
        let has_changed = if is_kept {
            self.kept.insert(name.clone())
        } else {
            self.kept.remove(name)
        };
        if let Some(entry) = self.entries.get(name).filter(|_| has_changed) {
            self.totals.count(entry, !is_kept, -1);
            self.totals.count(entry, is_kept, 1);
        }
        has_changed
    }

    pub(crate) fn get(&self, name: &DocumentName) -> Option<&WorkspaceEntry> {
        self.entries.get(name)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &WorkspaceEntry> {
        self.entries.values()
    }

    pub(super) fn totals(&self) -> WorkspaceStatus {
        self.totals
    }

    /// Edits or creates an entry, and returns whether it changed.
    pub(super) fn update(
        &mut self,
        name: &DocumentName,
        edit: &dyn Fn(&mut WorkspaceEntry),
    ) -> bool {
        let before = self
            .get(name)
            .cloned()
            .unwrap_or_else(|| WorkspaceEntry::new(name.clone()));
        let mut entry = before.clone();
        edit(&mut entry);
        if entry == before {
            return false;
        }
        self.load(entry);
        if !self.previous.contains_key(name) {
            self.previous.insert(name.clone(), before);
        }
        true
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.previous.is_empty()
    }

    pub(crate) fn take_changes(&mut self) -> Vec<WorkspaceChange> {
        let mut changes = Vec::new();
        for before in std::mem::take(&mut self.previous).values() {
            let Some(entry) = self.get(before.name()).cloned() else {
                continue;
            };
            if entry.state() == DocumentState::Absent {
                self.entries.remove(entry.name());
            }
            changes.push(WorkspaceChange {
                kind: entry.change_since(before),
                entry,
            });
        }
        changes
    }
}
