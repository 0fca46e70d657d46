//! Checks what relays free, what visitors get, and that expired documents can be recovered.

use std::collections::BTreeSet;
use std::error::Error;

use driftwood_client_core::Action;
use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_relay::simulation::sha256;
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::{DocumentName, expiry};

use crate::content::{self, Change, Edit, referred, text};
use crate::ledger::Entry;
use crate::server::{ATTACHMENTS_MS, DELETED_MS, Sweep};
use crate::story::{DAY_MS, User};
use crate::violation::Kind;
use crate::world::World;

/// The top 24 bits of the replica ID of an expiry.
const EXPIRY_TAG: u64 = 0x00de_1e7d;

/// The time that a change may take from one relay's disk to the other's, or a broken link to be noticed.
const TRANSIT_MAX_MS: u64 = 2_000;

impl World {
    /// Checks that something which a relay frees at a document's `version` has been out of use for its whole period, on all relays.
    fn check_period(
        &mut self,
        index: usize,
        (name, version): (&DocumentName, &VersionVector),
        since: Option<u64>,
        period_ms: u64,
    ) {
        let age = since.map_or(0, |it| self.now - it);
        if age < period_ms {
            self.report(self.violation(Kind::FreedEarly(age), None, Some(name)));
        }
        // The second relay has the first one as its `--peer`.
        let is_known = index > 0 || self.servers[index].ages.knows_peer;
        let peer = self.servers.get(1 - index).filter(|_| is_known);
        let theirs = peer.and_then(|it| it.ages.version_at(name, self.now - TRANSIT_MAX_MS));
        if theirs.is_some_and(|it| !version.includes(it)) {
            self.report(self.violation(Kind::FreedUnheard, None, Some(name)));
        }
    }

    /// Records the changes that a relay's expiry task has made, and checks that it has freed nothing in use.
    pub(crate) fn check_sweep(&mut self, index: usize, sweep: Sweep) {
        for (name, before, after) in sweep.changes {
            self.log(format_args!("Relay({index}) frees {name}: {after:?}"));
            let mut raised = after.difference(&before).map(|(replica, _)| replica);
            let writer = raised.find(|it| it.get() >> 40 == EXPIRY_TAG);
            drop(raised);
            if writer.is_some() && !deletion::is_discarded(&before) {
                let since = self.servers[index].ages.version_since(&name, &before);
                self.check_period(index, (&name, &before), since, DELETED_MS);
            }
            let ledger = &mut self.monitor.ledger;
            let is_allowed = ledger.is_deleted(&name, &before)
                && (writer.is_none() || self.monitor.setup.expires);
            let removed = ledger.letters(&name, &before).into_iter().collect();
            let edits = (Edit::Expire, Edit::Mark(Action::Delete, Content::Discarded));
            self.monitor.tally.expiries += usize::from(writer.is_some());
            let writer = writer.unwrap_or(ReplicaId::new(0));
            for change in content::changes(edits, writer, (before, &after), removed) {
                ledger.add(&name, Entry { user: None, change });
            }
            if !is_allowed {
                self.report(self.violation(Kind::FreedInUse, None, Some(&name)));
            }
        }
        for id in sweep.freed {
            self.log(format_args!("Relay({index}) frees {id:?}"));
            let doc = self.servers[index]
                .read(&id.document)
                .expect("the relay runs");
            let is_it = |letter| sha256(&content::file(letter)) == *id.sha256;
            if referred(&doc).into_iter().any(is_it) {
                self.report(self.violation(Kind::FreedInUse, None, Some(&id.document)));
            }
            let since = self.servers[index].ages.unused_since(&id);
            let period_ms = [DAY_MS, ATTACHMENTS_MS][usize::from(self.monitor.setup.expires)];
            self.check_period(index, (&id.document, doc.version()), since, period_ms);
            self.monitor.tally.freed_files += 1;
            for device in 0..self.devices.len() {
                if self.monitor.setup(device).relay == index {
                    for key in User::ALL.map(|user| (device, user, id.clone())) {
                        let reference = self.monitor.references.get(&key);
                        let is_late = reference.is_some_and(|it| !doc.version().contains(*it));
                        self.monitor.freed.insert(key, is_late);
                    }
                }
            }
            self.end_exemptions();
        }
    }

    /// Records a visitor's edit. Nothing excuses the reuse of a dot.
    pub(crate) fn check_visitors_edit(&mut self, user: User, name: &DocumentName, change: Change) {
        self.log(format_args!("a visitor changes {name}: {change:?}"));
        self.monitor.tally.loans += usize::from(change.base.get(change.last.replica) > 0);
        if change.base.is_empty() {
            self.monitor.on_name_reused(name);
        }
        let user = Some(user);
        if self
            .monitor
            .ledger
            .add(name, Entry { user, change })
            .is_some()
        {
            self.report(self.violation(Kind::DotReused, None, Some(name)));
        }
    }

    /// Checks the document that a visitor has just downloaded from a relay.
    pub(crate) fn check_download(&mut self, relay: usize, name: &DocumentName, doc: &Doc) {
        if let Some(kind) = self.wrong_content(name, doc) {
            self.report(self.violation(kind, None, Some(name)));
        }
        let full = self.servers[relay].read(name);
        let is_lean = full.is_some_and(|full| {
            let mut doc = doc.clone();
            full.version() == doc.version() && doc.restore_tombstones(&full.whole()) == Ok(true)
        });
        self.monitor.tally.lean_downloads += usize::from(is_lean);
    }

    /// Checks that each copy from before an expiry brings back its letters, and keeps the later ones.
    pub(super) fn check_recoveries(&mut self) {
        let mut wrong = Vec::new();
        for (index, device) in self.devices.iter().enumerate() {
            for ((_, name), stored) in &device.host.disk.contents().copies {
                let Some(saved) = &stored.expired else {
                    continue;
                };
                let mut doc = stored.load(ReplicaId::new(1));
                let copy = Doc::load(doc.replica(), saved).expect("a stored snapshot loads");
                let expected: BTreeSet<_> = (text(&copy) + &text(&doc)).chars().collect();
                let result = expiry::recover::<Box<dyn Error>>(&doc, copy);
                let merged = match result {
                    Ok(None) => continue,
                    Ok(Some(delta)) => doc.merge(&delta).map_err(Into::into),
                    Err(error) => Err(error),
                };
                self.monitor.tally.recoveries += 1;
                let mut letters: Vec<_> = text(&doc).chars().collect();
                letters.sort_unstable();
                if merged.is_err() || !letters.iter().eq(&expected) {
                    let what = format!("{letters:?} instead of {expected:?}, {:?}", merged.err());
                    wrong.push((Kind::NotRecovered(what), index, name.clone()));
                }
            }
        }
        for (kind, index, name) in wrong {
            self.report_on(kind, index, &name);
        }
    }
}
