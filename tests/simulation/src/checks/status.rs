//! Checks after each event of a device that its status is true.

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, Level};

use crate::device::Shell;
use crate::story::{DiskFault, Profile};
use crate::violation::{Claim, Kind, Lack};
use crate::world::World;

/// After this long on a connection, a client must know what the relay has lost. Until then, it may rely on earlier answers.
const HEARD_AFTER_MS: u64 = 5_000;

/// A client that could not read its copies compares them with the relay again within this time.
const COMPARED_AFTER_MS: u64 = 6_000;

/// The longest wait for the acknowledgement of changes that the relay holds. It is many round trips.
const ACKNOWLEDGEMENT_MAX_MS: u64 = 1_000;

/// The time after which a browser stores an acknowledgement.
const ACKS_DELAY_MS: u64 = 1_000;

impl World {
    pub(crate) fn check_status(&mut self, index: usize) {
        self.end_exemptions();
        self.check_evictions(index);
        let device = &self.devices[index];
        let disk = &device.host.disk;
        // A client gets over the fault only with its next attempt to open the storage or to write.
        let is_behind = device.shell().is_some_and(Shell::lacks_storage)
            || disk.last_fault() == Some(DiskFault::Broken) && !disk.is_idle();
        if disk.is_broken(self.now) || is_behind {
            self.monitor.watches[index].compares_at = self.now + COMPARED_AFTER_MS;
        }
        let Some(shell) = device.shell() else {
            return;
        };
        // Only the tab whose write has failed knows that the relay may have lost that write.
        let sibling = self.monitor.sibling(index);
        if let Some(sibling) = sibling.filter(|_| shell.has_failed_write()) {
            self.monitor.watches[sibling].compares_at = self.now + COMPARED_AFTER_MS;
        }
        let (unsent, is_synced) = (shell.unsent(&device.host), shell.is_synced(&device.host));
        let names = device.host.notebook().notes.clone();
        let mut found = Vec::new();
        for name in &names {
            let claims = [
                (Claim::NotUnsent, !unsent.contains(name)),
                // A purged document can never sync, so it must not make every later call fail.
                (
                    Claim::Synced,
                    is_synced == Some(true) && !self.monitor.is_purged(name),
                ),
            ];
            let kinds = self.false_claims(index, shell, name, claims);
            found.extend(kinds.into_iter().map(|kind| (kind, name)));
        }
        // A first comparison may doubt the first download. Its outbox entry lasts until the acknowledgement is stored.
        let confirmed_after = ACKNOWLEDGEMENT_MAX_MS + ACKS_DELAY_MS;
        let is_confirming = self.now < self.monitor.watches[index].connected_at + confirmed_after;
        if !is_confirming
            && !self.monitor.has_loss
            && !self.monitor.may_have_unsent.contains(&index)
        {
            let shown = shell.shown_as_unsent(&device.host);
            let listed = names.iter().filter(|it| shown.contains(it));
            found.extend(listed.map(|name| (Kind::UnsentWithoutEdit, name)));
        }
        for (kind, name) in found {
            self.report_on(kind, index, name);
        }
        for name in &names {
            self.check_acknowledgement(index, name);
        }
        self.check_accounts(index);
        self.check_removals(index);
        self.check_purges(index);
        self.note_stored_letters(index);
    }

    fn is_connected(&self, index: usize) -> bool {
        let link = self.devices[index].link();
        link.is_some_and(|link| self.network.is_open(link))
    }

    /// `claims` are those about the whole stored copy, and whether the client makes them.
    fn false_claims(
        &self,
        index: usize,
        shell: &Shell,
        name: &DocumentName,
        claims: [(Claim, bool); 2],
    ) -> Vec<Kind> {
        let (host, watch) = (&self.devices[index].host, &self.monitor.watches[index]);
        let has_heard = self.is_connected(index) && self.now >= watch.connected_at + HEARD_AFTER_MS;
        let server = self.server_of(index);
        let is_purged = self.monitor.is_purged(name);
        let held = if has_heard && !is_purged {
            &server.holds
        } else {
            &server.has_held
        }
        .of(name);
        let (stored, mut found) = (host.disk.version(host.user, name), Vec::new());
        // A tab learns of a removal with its next read.
        if host.disk.has_new_removals() {
            return found;
        }
        let mut local = stored.clone();
        if self.monitor.setup.is_partial && !host.disk.is_idle() {
            // A tab that had no link to the evicting one is storing its open document again. A relay has those changes.
            local.merge(&self.published(name));
        }
        if !local.includes(&shell.saved(host, name, Level::Local)) {
            found.push(Kind::NotStored);
        }
        let saved = shell.saved(host, name, Level::Relay);
        let is_owed = !self.is_abandoned(index, name);
        let made = claims
            .into_iter()
            .filter(|(_, is_made)| *is_made && is_owed);
        // The status reads no storage, and so shows what the tab knows. `check_sibling_wait` holds the call `synced()` to the disk.
        let known = host
            .has_sibling
            .then(|| host.disk.known_version(host.user, name));
        let made = made.map(|(claim, _)| match (claim, &known) {
            (Claim::Synced, Some(known)) => (claim, known),
            _ => (claim, &stored),
        });
        // A sibling's edit ends the abandonment of an upload for `synced()` only once this tab has that edit.
        let abandoned = self
            .monitor
            .abandoned
            .get(&(index, host.user, name.clone()));
        let made = made.filter(|&(_, version)| {
            *version == stored || !abandoned.is_some_and(|it| it.includes(version))
        });
        for (claim, version) in made.chain([(Claim::Saved(Level::Relay), &saved)]) {
            let is_uncompared = claim != Claim::Synced && self.now < watch.compares_at;
            // Only a comparison finds the edits that were made under another address, once the copy has had a download.
            let has_moved = is_uncompared && claim == Claim::NotUnsent && host.address > 0;
            if !(has_moved
                || held.includes(version)
                || is_uncompared && server.has_held.of(name).includes(version))
            {
                found.push(Kind::FalseClaim(claim, self.lack(index, name, version)));
            }
        }
        let replicated = shell.saved(host, name, Level::Replicated);
        let holders = self
            .servers
            .iter()
            .filter(|it| it.has_held.of(name).includes(&replicated));
        if !replicated.is_empty() && holders.count() < 2 {
            let lack = Lack::NeverReceived;
            found.push(Kind::FalseClaim(Claim::Saved(Level::Replicated), lack));
        }
        let at_connection = watch.held_at_connection.of(name);
        let was_deleted = || {
            let ledger = &self.monitor.ledger;
            ledger.was_deleted_between(name, &at_connection, &server.has_held.of(name))
        };
        let document = shell.document(name);
        // A browser keeps working while its disk fails, so a download counts once it is queued.
        let downloaded = match host.setup.profile {
            Profile::Browser if host.disk.last_fault().is_some() || shell.has_failed_write() => {
                host.disk.queued_version(host.user, name)
            }
            _ => stored.clone(),
        };
        let present = match &document {
            Some(doc) => shell.core().node().is_synced(name).then(|| doc.version()),
            // A workspace lists a deleted document without downloading it.
            None if stored.is_empty() && was_deleted() => None,
            None if self.may_lack(index, name) => None,
            // The tab has not heard that its sibling has begun a copy.
            None if host.is_partial && known.as_ref().is_some_and(VersionVector::is_empty) => None,
            None => (host.setup.has_workspace && claims.contains(&(Claim::Synced, true)))
                .then_some(&downloaded),
        };
        // A workspace that consists of shares is synced without the other documents.
        let is_readable = !is_purged && (document.is_some() || !host.is_left_out(name));
        if present.is_some_and(|it| !it.includes(&at_connection)) && is_readable {
            found.push(Kind::SyncedTooEarly);
        }
        let is_stale = watch.stale_link.is_some() && watch.stale_link == self.devices[index].link();
        let is_synced = shell.core().status(name).is_some_and(|it| it.synced);
        if is_stale && (is_synced || claims.contains(&(Claim::Synced, true))) {
            found.push(Kind::SyncedAfterSleep);
        }
        found.extend(self.false_file_claims(index, name, has_heard));
        found
    }

    /// Returns the changes of an open document that the relay holds and has not acknowledged on a working connection.
    fn unacknowledged(&self, index: usize, name: &DocumentName) -> Option<VersionVector> {
        let device = &self.devices[index];
        let shell = device.shell().filter(|_| self.is_connected(index))?;
        let (document, core) = (shell.document(name)?, shell.core());
        let version = document.version();
        let is_due = core.node().is_synced(name)
            && core.progress(name)?.fault.is_none()
            && core.progress(name)?.local.includes(version)
            && self.server_of(index).holds.of(name).includes(version);
        let saved = shell.saved(&device.host, name, Level::Relay);
        (is_due && !saved.includes(version)).then(|| version.difference(&saved).collect())
    }

    fn check_acknowledgement(&mut self, index: usize, name: &DocumentName) {
        let (now, current) = (self.now, self.unacknowledged(index, name));
        let is_open = self.devices[index]
            .shell()
            .is_some_and(|it| it.document(name).is_some());
        let is_waiting = is_open && self.is_connected(index);
        let waits = &mut self.monitor.watches[index].unacknowledged;
        let before = waits.remove(name).filter(|_| is_waiting);
        if let Some(current) = current {
            let is_same = |(_, changes): &&(u64, VersionVector)| *changes == current;
            let since = before
                .as_ref()
                .filter(is_same)
                .map_or(now, |(since, _)| *since);
            waits.insert(name.clone(), (since, current));
        }
        if before.is_some_and(|(since, _)| now > since + ACKNOWLEDGEMENT_MAX_MS) {
            self.report_on(Kind::SlowAcknowledgement, index, name);
        }
    }
}
