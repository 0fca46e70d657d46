//! Checks that copies agree with the ledger and with each other.

use std::collections::BTreeSet;

use driftwood_crdt::{Doc, Dot, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, DocumentState, WorkspaceEntry, deletion};

use crate::content::{Edit, Shown, text};
use crate::device::{Effect, Shell};
use crate::ledger::Entry;
use crate::secrets::PLACES;
use crate::story::User;
use crate::violation::Kind;
use crate::world::World;

/// The value of `DECRYPTION_FAILED` for a log whose records are authentic.
const NOT_MERGEABLE: u64 = 2;

impl World {
    /// Records an effect that does not concern the network.
    pub(crate) fn observe(&mut self, device: usize, effect: Effect) {
        match effect {
            Effect::Changed(user, name, change) => {
                self.log(format_args!("Device({device}) changes {name}: {change:?}"));
                let shell = self.devices[device].shell();
                if change.base.is_empty() || shell.is_some_and(Shell::lacks_listing) {
                    self.monitor.on_name_reused(&name);
                }
                self.monitor.allow_unsent(device);
                self.monitor.tally.erased_copies +=
                    usize::from(matches!(change.edit, Edit::Repair));
                self.monitor.tally.guest_edits += usize::from(user == User::Guest);
                self.watch_edit(device, user, &name, change.last);
                self.note_letter(device, user, &name, &change);
                let entry = Entry {
                    user: Some(user),
                    change,
                };
                let Some(dot) = self.monitor.ledger.add(&name, entry) else {
                    return;
                };
                let mut survivors = self.published(&name);
                survivors.merge(&self.devices[device].host.disk.version(user.other(), &name));
                if survivors.contains(dot) {
                    self.report_on(Kind::DotReused, device, &name);
                }
            }
            Effect::Replacing(id, user, name, changes) => {
                self.monitor.replacing.push((id, user, name, changes));
            }
            Effect::Replayed(user, name, changes) => self.on_replayed(device, user, &name, changes),
            Effect::Reached(name, shown) => {
                if let Some(versions) = self.monitor.watches[device].journaled.get_mut(&name) {
                    versions.push(shown);
                }
            }
            Effect::Abandoned(user, name, version) => {
                for tab in self.monitor.tabs(device) {
                    let key = (tab, user, name.clone());
                    self.monitor.abandoned.insert(key, version.clone());
                }
            }
            Effect::Updated { name, was_hidden } => self.check_update(device, &name, was_hidden),
            Effect::Opening(call) => self.note_opening(device, call),
            Effect::Loaded(call, version) => self.check_loaded(device, &call, &version),
            Effect::OpenedBehind(name) => self.report_on(Kind::OpenedBehind, device, &name),
            Effect::OutOfOrder(name) => self.report_on(Kind::OutOfOrder, device, &name),
            Effect::SkippedDownload(name) => self.report_on(Kind::SkippedDownload, device, &name),
            Effect::EditedInBatch => self.monitor.tally.drafts += 1,
            Effect::MergedInBatch => self.monitor.tally.batches += 1,
            Effect::Restarted => self.monitor.tally.restarts += 1,
            Effect::Reattached => self.monitor.tally.reattachments += 1,
            Effect::KeyMissing => self.monitor.tally.missing_keys += 1,
            Effect::DecryptionFailed(name, error) => {
                // A discard without the key drops the anchors of a concurrent edit, until that edit's author replaces the log.
                let (none, held) = (VersionVector::new(), self.published(&name));
                if error.value != NOT_MERGEABLE || !deletion::was_discarded_between(&none, &held) {
                    self.report_on(Kind::UnreadableLog(error.explanation()), device, &name);
                }
            }
            Effect::Compacted => self.monitor.tally.compactions += 1,
            Effect::Erased(user, name, version, records) => {
                self.check_erased_rows(device, (user, &name), &version, &records);
            }
            Effect::Collected => self.monitor.tally.collections += 1,
            Effect::FileSaved(id) => self.check_saved_file(device, &id),
            Effect::Send(..) | Effect::SendToTab(..) | Effect::Notify(_) | Effect::Request(_) => {
                unreachable!("the world sends messages")
            }
        }
    }

    /// Checks a bulk edit. A listing can be out of date, so the edit may see a document as empty if no copy has content.
    fn check_update(&mut self, index: usize, name: &DocumentName, was_hidden: bool) {
        let host = &self.devices[index].host;
        let (stored, held) = (
            host.disk.version(host.user, name),
            self.server_of(index).holds.of(name),
        );
        let has_lost_data = self.server_of(index).held_before_loss.is_some();
        self.monitor.tally.updates += 1;
        if was_hidden && !(stored.is_empty() && (held.is_empty() || has_lost_data)) {
            self.report_on(Kind::UpdatedAsEmpty, index, name);
        }
    }

    /// Compares a copy's text with the letters that its version stands for.
    pub(super) fn wrong_content(&self, name: &DocumentName, doc: &Doc) -> Option<Kind> {
        let (text, expected) = (text(doc), self.monitor.ledger.letters(name, doc.version()));
        let is_right = text.chars().count() == expected.len()
            && text.chars().collect::<BTreeSet<_>>() == expected;
        (!is_right).then(|| Kind::WrongContent(format!("{text:?} instead of {expected:?}")))
    }

    /// Compares a version in a journal with what the document has shown. It must lack the secrets that the version `now` has erased.
    fn wrong_past(
        &self,
        name: &DocumentName,
        (shown, past): (&Shown, &Shown),
        now: &VersionVector,
    ) -> Option<Kind> {
        let ledger = &self.monitor.ledger;
        let is_right = |place: usize| {
            let erasures = ledger.erasures(name, now);
            let erasures: Vec<_> = erasures
                .filter(|it| it.erased_place() == Some(place))
                .collect();
            // An erasure also takes the earlier values of its place. The copies of a secret go once a writer has repaired them.
            let is_later = erasures.iter().any(|it| !shown.version.contains(it.last))
                || !erasures.is_empty() && ledger.may_erase_copies(name, &shown.version, now);
            let is_copy = |letter| !erasures.is_empty() && ledger.is_copied(name, letter);
            let is_erased = |letter| erasures.iter().any(|it| it.removed.contains(&letter));
            let (shown, past) = (&shown.secrets[place], &past.secrets[place]);
            past.is_subset(shown)
                && past.iter().all(|&it| !is_erased(it) || is_copy(it))
                && shown.difference(past).all(|&it| is_later || is_copy(it))
        };
        let is_right = past.text == shown.text && (0..PLACES).all(is_right);
        let difference = || format!("a journal has {past:?} instead of {shown:?}");
        (!is_right).then(|| Kind::WrongContent(difference()))
    }

    /// Checks a document that the app is about to use.
    pub(crate) fn check_opened(&mut self, index: usize, name: &DocumentName) {
        let device = &self.devices[index];
        let Some((shell, doc)) = device.shell().and_then(|it| Some((it, it.document(name)?)))
        else {
            return;
        };
        let mut found = Vec::from_iter(self.wrong_content(name, &doc));
        if let Some(journal) = shell
            .journal(name)
            .filter(|_| device.host.disk.last_fault().is_none() && shell.is_persistent(name))
            // Until the client applies a removal, the app may hold the removed copy, whose versions go with it.
            .filter(|_| !device.host.disk.has_new_removals())
        {
            let journaled = &mut self.monitor.watches[index].journaled;
            let versions = journaled.entry(name.clone()).or_default();
            // A download that was stored while the document was being read is checked once the document has it.
            let due = versions.extract_if(.., |it| doc.version().includes(&it.version));
            for shown in due.collect::<Vec<_>>() {
                found.extend(match journal.at(&shown.version) {
                    Ok(past) => self.wrong_past(name, (&shown, &Shown::of(&past)), doc.version()),
                    Err(_) => Some(Kind::JournalGap),
                });
            }
        }
        drop(doc);
        for kind in found {
            self.report_on(kind, index, name);
        }
    }

    /// Checks a document that showed this replica ID before the app edited it.
    pub(crate) fn check_edited(
        &mut self,
        index: usize,
        name: &DocumentName,
        shown: Option<ReplicaId>,
    ) {
        let doc = self.devices[index].shell().and_then(|it| it.document(name));
        if doc.map(|it| it.replica()) != shown {
            self.report_on(Kind::ReplicaIdChanged, index, name);
        }
    }

    /// Checks that a device's user has only the documents of their workspace, and only those changes of the other user that
    /// a relay has distributed.
    pub(super) fn check_accounts(&mut self, index: usize) {
        let device = &self.devices[index];
        let (host, ledger) = (&device.host, &self.monitor.ledger);
        let core = device.shell().expect("the client runs").core();
        let open = core
            .node()
            .documents()
            .filter_map(|name| Some((host.user, name, &core.progress(name)?.queued)));
        let contents = host.disk.contents();
        let stored = contents
            .copies
            .iter()
            .map(|((user, name), copy)| (*user, name, &copy.version));
        let crossed = open.chain(stored).find(|&(owner, name, version)| {
            let user = if owner == User::Guest {
                host.user
            } else {
                owner
            };
            let prefix = self.monitor.notebooks[user as usize].prefix;
            let is_foreign = |(replica, seq)| {
                // Any user can write the same marker under a shared ID.
                !deletion::only_changes_state(&[(replica, seq)].into_iter().collect())
                    && !ledger.is_author(name, Dot::new(replica, seq), user)
            };
            !version.is_empty() && !name.as_str().starts_with(prefix)
                || version.difference(&self.published(name)).any(is_foreign)
        });
        let crossed = crossed.map(|(_, name, _)| name.clone());
        drop(core);
        if let Some(name) = crossed {
            self.report_on(Kind::CrossedAccounts, index, &name);
        }
    }

    /// Checks every stored copy, on the devices and the relays.
    pub(super) fn check_copies(&mut self) {
        let names = self
            .monitor
            .notebooks
            .iter()
            .flat_map(|it| it.notes.clone());
        for name in names.collect::<BTreeSet<_>>() {
            let mut copies = Vec::new();
            for server in &self.servers {
                copies.extend(server.read(&name).map(|doc| (None, doc)));
            }
            for (index, device) in self.devices.iter().enumerate() {
                let stored = User::ALL
                    .into_iter()
                    .filter_map(|user| device.host.disk.copy(user, &name));
                copies.extend(stored.map(|copy| (Some(index), copy.load(ReplicaId::new(0)))));
            }
            for (device, doc) in &copies {
                let differs = |(_, other): &(_, Doc)| {
                    other.version() == doc.version() && other.canonical() != doc.canonical()
                };
                let difference = copies
                    .iter()
                    .any(differs)
                    .then(|| Kind::WrongContent("equal versions differ".into()));
                if let Some(kind) = self.wrong_content(&name, doc).or(difference) {
                    self.report(self.violation(kind, *device, Some(&name)));
                }
            }
        }
    }

    /// Returns whether a device's workspace lists a document, or has it in the trash.
    pub(super) fn is_listed(&self, index: usize, name: &DocumentName) -> bool {
        let device = &self.devices[index];
        device.shell().is_some_and(|shell| {
            let core = shell.core();
            let entry = core
                .node()
                .workspace_entry(device.host.notebook().prefix, name);
            entry.is_some_and(|it| {
                matches!(it.state(), DocumentState::Live | DocumentState::Deleted)
            })
        })
    }

    /// Returns whether a device's workspace lists a stored document in the wrong state.
    pub(super) fn is_listed_wrongly(&self, index: usize, name: &DocumentName) -> bool {
        let device = &self.devices[index];
        let (host, core) = (
            &device.host,
            device.shell().expect("the client runs").core(),
        );
        let version = host.disk.version(host.user, name);
        let expected = match self.monitor.ledger.is_deleted(name, &version) {
            _ if version.is_empty() || !host.setup.has_workspace => return false,
            true => DocumentState::Deleted,
            false => DocumentState::Live,
        };
        core.node()
            .workspace_entry(host.notebook().prefix, name)
            .map(WorkspaceEntry::state)
            != Some(expected)
    }
}
