//! Plays the requests to a history, and checks that named versions stay and erased content goes.

use std::collections::BTreeSet;

use driftwood_crdt::{Delta, Doc, Timeline, VersionVector};
use driftwood_sync::{DocumentName, deletion};

use crate::content::{referred, text};
use crate::secrets::{self, PLACES};
use crate::server::Server;
use crate::server::history::{BackedUp, Backup, ERASURE_MS, Named};
use crate::violation::Kind;
use crate::world::World;

fn holds_secret(timeline: &Timeline, letter: char) -> bool {
    let mut is_found = false;
    let scanned = timeline.scan(|bytes| is_found |= secrets::is_in(bytes, letter));
    scanned.expect("the history is intact");
    is_found
}

/// Returns the content of a document, apart from its secrets.
fn public_content(doc: &Doc) -> (String, Vec<char>, Vec<String>) {
    (text(doc), referred(doc), doc.map("data").keys())
}

impl World {
    /// Names the present version of a document on a relay.
    pub(crate) fn name_version(&mut self, relay: usize, name: &DocumentName, letter: char) {
        let (server, label) = (&mut self.servers[relay], letter.to_string());
        let Some(process) = &server.process else {
            return;
        };
        let result = process.relay.name_version(name, &label);
        let present = server.read(name).expect("the relay runs");
        let version = match result {
            Ok(version) => version,
            Err(error) => {
                let names = server.histories.names.iter();
                let mut names = names.filter(|it| it.document == *name);
                let has_reason = present.version().is_empty()
                    || deletion::is_discarded(present.version())
                    || self.monitor.setup.has_little_memory
                    // A restored backup can have a name that it need not have.
                    || server.held_before_loss.is_some()
                    || names.any(|it| it.state.version() == present.version());
                if !has_reason {
                    let kind = Kind::WrongHistory(format!("naming fails: {error}"));
                    self.report(self.violation(kind, None, Some(name)));
                }
                return;
            }
        };
        let state = match process.relay.versions(name) {
            // The document is about to get the changes that only its history has.
            Ok(all) if server.histories.were_ahead => all
                .at(all.versions().len() - 1)
                .expect("the history is intact"),
            _ => present,
        };
        server.histories.names.push(Named {
            document: name.clone(),
            id: version.id,
            label,
            state,
        });
        self.monitor.tally.names += 1;
        self.read_versions(relay, name);
    }

    /// Drops the older half of a document's versions.
    pub(crate) fn forget_versions(&mut self, relay: usize, name: &DocumentName) {
        let server = &mut self.servers[relay];
        let Some(relay) = server.process.as_ref().map(|it| &it.relay) else {
            return;
        };
        let timeline = relay.versions(name).unwrap_or_default();
        let kept = &timeline.versions()[timeline.versions().len() / 2..];
        if kept
            .first()
            .is_some_and(|it| relay.forget_versions(name, it.id).is_ok())
        {
            let kept: BTreeSet<u64> = kept.iter().map(|it| it.id).collect();
            server.histories.forget(name, &kept);
        }
    }

    /// Checks the versions that a relay serves for a document.
    pub(crate) fn read_versions(&mut self, relay: usize, name: &DocumentName) {
        let server = &self.servers[relay];
        let found = match server.process.as_ref().map(|it| it.relay.versions(name)) {
            Some(Ok(timeline)) => self.wrong_versions(server, name, &timeline),
            Some(Err(error)) => Some(Kind::WrongHistory(format!("reading fails: {error}"))),
            None => None,
        };
        if let Some(kind) = found {
            self.report(self.violation(kind, None, Some(name)));
        }
    }

    fn wrong_versions(
        &self,
        server: &Server,
        name: &DocumentName,
        timeline: &Timeline,
    ) -> Option<Kind> {
        let (ledger, held) = (&self.monitor.ledger, server.holds.of(name));
        let mut erased = ledger.erasures(name, &held).flat_map(|it| &it.removed);
        let is_kept = |&&it: &&char| !self.awaits_repair(name, it) && holds_secret(timeline, it);
        if let Some(letter) = erased.find(is_kept) {
            return Some(Kind::ErasedContentStays(format!("a version has {letter}")));
        }
        if !timeline.versions().is_empty() {
            let oldest = timeline.at(0).expect("the history is intact");
            // A later counted deletion has the same replica ID, and hides a discard that the relay may never have seen.
            let mut discards = ledger.discards(name, &held).into_iter();
            if discards.any(|it| held.get(it.replica) == it.seq && !oldest.version().contains(it)) {
                return Some(Kind::WrongHistory("a version predates a discard".into()));
            }
        }
        let mut names = server
            .histories
            .names
            .iter()
            .filter(|it| it.document == *name);
        names.find_map(|named| {
            let problem = self.wrong_named(named, timeline, &server.has_held.of(name))?;
            Some(Kind::NamedVersionChanged(format!(
                "{}: {problem}",
                named.label
            )))
        })
    }

    /// Compares a named version with its state at that time. `held` has every change that the relay has ever held.
    fn wrong_named(
        &self,
        named: &Named,
        timeline: &Timeline,
        held: &VersionVector,
    ) -> Option<String> {
        let (ledger, name, then) = (&self.monitor.ledger, &named.document, &named.state);
        let erasures = ledger.erasures(name, held);
        let erasures: Vec<_> = erasures
            .filter(|it| !then.version().contains(it.last))
            .collect();
        let versions = timeline.versions();
        let discards = ledger.discards(name, held);
        let is_discarded = discards.iter().any(|&it| !then.version().contains(it));
        let Some(index) = versions.iter().position(|it| it.id == named.id) else {
            return (!is_discarded).then(|| "it is gone".into());
        };
        if versions[index].label.as_ref() != Some(&named.label) {
            // A restored relay can record the same state again after a discard has dropped its name.
            return (!is_discarded).then(|| format!("its name is {:?}", versions[index].label));
        }
        let now = timeline.at(index).expect("the history is intact");
        let (was, is) = (public_content(then), public_content(&now));
        if was != is {
            return Some(format!("{is:?} instead of {was:?}"));
        }
        (0..PLACES).find_map(|place| {
            let (was, is) = (secrets::at(then, place), secrets::at(&now, place));
            let is_erased = erasures.iter().any(|it| it.erased_place() == Some(place))
                || ledger.may_erase_copies(name, then.version(), held)
                    && (ledger.erasures(name, held)).any(|it| it.erased_place() == Some(place));
            let is_right = was == is || is_erased && is.is_subset(&was);
            (!is_right).then(|| format!("place {place} has {is:?} instead of {was:?}"))
        })
    }

    /// Checks a backup that a relay has just finished.
    pub(crate) fn check_backup(&mut self, relay: usize, backup: &Backup) {
        if self.monitor.setup.is_encrypted {
            // It has no history, and a relay cannot remove erased content from a concurrent state.
            return self.check_sealed_backup(backup);
        }
        self.monitor.tally.live_backups += 1;
        for document in &backup.documents {
            let overdue = backup.overdue.of(&document.name);
            if let Some(kind) = self.wrong_backup(&self.servers[relay], document, &overdue) {
                self.report(self.violation(kind, None, Some(&document.name)));
            }
        }
    }

    fn wrong_backup(
        &self,
        server: &Server,
        document: &BackedUp,
        overdue: &VersionVector,
    ) -> Option<Kind> {
        let (ledger, history) = (&self.monitor.ledger, document.history.as_ref());
        let erasures: Vec<_> = ledger.erasures(&document.name, overdue).collect();
        let mut version = VersionVector::new();
        for record in &document.log {
            let delta = Delta::decode(record).expect("the log is intact");
            // A device that has not seen an erasure can upload the content again, so later records may have it.
            let earlier = erasures.iter().filter(|it| !version.contains(it.last));
            let (mut erased, bytes) = (earlier.flat_map(|it| &it.removed), delta.canonical());
            let is_kept = |&&it: &&char| {
                !self.awaits_repair(&document.name, it) && secrets::is_in(&bytes, it)
            };
            if let Some(letter) = erased.find(is_kept) {
                return Some(Kind::ErasedContentStays(format!(
                    "a backup's log has {letter}"
                )));
            }
            version.merge(delta.to());
        }
        let mut erased = erasures.iter().flat_map(|it| &it.removed);
        let is_kept = |&&it: &&char| {
            !self.awaits_repair(&document.name, it)
                && history.is_some_and(|all| holds_secret(all, it))
        };
        if let Some(letter) = erased.find(is_kept) {
            return Some(Kind::ErasedContentStays(format!(
                "a backup's history has {letter}"
            )));
        }
        let is_ahead = !version.includes(&history?.version()) && !server.histories.were_ahead;
        is_ahead.then(|| Kind::WrongHistory("a backup's history is ahead of its document".into()))
    }

    /// Checks a last backup of each relay, and then every version.
    pub(super) fn check_versions(&mut self) {
        if !self.monitor.setup.has_history {
            return;
        }
        self.wait(ERASURE_MS);
        for relay in 0..self.servers.len() {
            self.servers[relay].begin_backup(self.now, 0);
            self.wait(0);
            let notebooks = self.monitor.notebooks.iter();
            for name in notebooks
                .flat_map(|it| it.notes.clone())
                .collect::<BTreeSet<_>>()
            {
                self.read_versions(relay, &name);
            }
        }
    }
}
