//! Checks that nothing is stuck or lost once the faults have stopped.
//!
//! A right or a quota may still refuse an upload. Such a refusal is true if a new connection gets it too. Afterwards the
//! rights and quotas are lifted, and every change must arrive everywhere.

use std::mem::discriminant;

use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, ErrorCode, Right, deletion};

use crate::content::text;
use crate::network::End;
use crate::story::{DeviceEvent, NOTES, Op, Profile, User};
use crate::violation::{Kind, Violation};
use crate::world::World;

/// The time that the system gets to settle. It covers a workspace's longest delay between two retries.
pub(super) const SETTLE_MAX_MS: u64 = 400_000;

/// How long refusals are watched. It covers a dead connection's timeout, the longest backoff, and two
/// rounds of the outbox.
const WATCH_MS: u64 = 100_000;

/// The time for new connections, and for one upload of each refused document.
const RECONNECT_MS: u64 = 20_000;

/// Returns the error if a right or a quota refuses the upload.
fn refusal(violation: &Violation) -> Option<ErrorCode> {
    const LASTING: [ErrorCode; 3] = [
        ErrorCode::Forbidden,
        ErrorCode::QUOTA_BYTES,
        ErrorCode::QUOTA_DOCUMENTS,
    ];
    match violation.kind {
        Kind::NotUploaded(_, code) => code.filter(|code| LASTING.contains(code)),
        Kind::FileNotUploaded(_, ref code) => LASTING
            .into_iter()
            .find(|it| Some(it.as_str()) == code.as_deref()),
        _ => None,
    }
}

impl World {
    /// Ends the faults, and checks the result.
    pub(crate) fn finish(&mut self) {
        self.log(format_args!("END of the faults"));
        let healed_at = self.now;
        self.heal();
        self.check_lost_key();
        self.wait_for_visitors();
        let hosts = self.devices.iter().map(|it| &it.host);
        let shared =
            hosts.filter(|it| it.right().is_none() && it.shares[it.user as usize] != [None; NOTES]);
        self.monitor.tally.shares += shared.count();
        let (refused, stuck): (Vec<_>, _) = self
            .settle(SETTLE_MAX_MS)
            .into_iter()
            .partition(|it| refusal(it).is_some());
        self.settle_ms = self.now - healed_at;
        let (blocked, stuck): (Vec<_>, _) =
            stuck.into_iter().partition(|it| self.is_blocked_refill(it));
        for violation in stuck {
            self.report(violation);
        }
        if !blocked.is_empty() {
            // Only the app can give such changes up, so the copies stay apart.
            self.check_refused_work();
            return self.check_rules();
        }
        if !refused.is_empty() {
            self.check_refusals(refused);
        }
        let has_other_users_changes = |&index: &usize| {
            let (host, holds) = (&self.devices[index].host, &self.server_of(index).holds);
            let contents = host.disk.contents();
            let mut copies = contents.copies.iter();
            let has_files = host.disk.files.keys().any(|(user, id)| {
                *user != host.user && !self.server_of(index).files.holds.contains(id)
            });
            has_files
                || copies.any(|((user, name), copy)| {
                    *user != host.user
                        && !holds.of(name).includes(&copy.version)
                        && !self.monitor.is_purged(name)
                })
        };
        let switching: Vec<_> = (0..self.devices.len())
            .filter(has_other_users_changes)
            .collect();
        let is_restricted = self.servers[0].quota.is_some()
            || self.devices[0].host.rights != [Some(Right::Write); 2];
        if is_restricted {
            self.log(format_args!("END of the restrictions"));
            for op in User::ALL.map(|user| Op::Right(user, Some(Right::Write))) {
                self.apply(op, ' ');
            }
            self.apply(Op::Quota(None), ' ');
            self.settle(SETTLE_MAX_MS)
                .into_iter()
                .for_each(|it| self.report(it));
        }
        if !switching.is_empty() {
            self.log(format_args!("END: users with unsent changes sign in again"));
            for index in switching {
                self.apply(Op::Device(index, DeviceEvent::SwitchUser), ' ');
            }
            self.settle(SETTLE_MAX_MS)
                .into_iter()
                .for_each(|it| self.report(it));
        }
        self.check_refused_work();
        if self.monitor.setup.has_rules {
            self.check_rules();
        } else {
            // These expect the relay to accept their edits.
            self.check_busy_wait();
            self.check_sibling_wait();
            self.check_idle_upload();
        }
        self.check_repairs();
        self.check_downloads();
        self.check_copies();
        self.check_recoveries();
        self.check_versions();
        self.check_histories();
        self.check_reseal();
        for disk in self.devices.iter().map(|it| &it.host.disk) {
            self.monitor.tally.folded_disks += usize::from(disk.has_buckets());
            self.monitor.tally.false_failures += disk.false_failures();
        }
    }

    /// Returns whether a rule refuses changes that the relay once held, and the device lists them as blocked.
    fn is_blocked_refill(&self, violation: &Violation) -> bool {
        let (Kind::NotUploaded(_, Some(ErrorCode::RULE_REFUSED)), Some((index, _)), Some(name)) =
            (&violation.kind, violation.device, &violation.document)
        else {
            return false;
        };
        let (host, server) = (&self.devices[index].host, self.server_of(index));
        let stored = host.disk.version(host.user, name);
        let (holds, has_held) = (server.holds.of(name), server.has_held.of(name));
        let is_lost =
            |(replica, seq): (_, u64)| seq.min(has_held.get(replica)) > holds.get(replica);
        stored.iter().any(is_lost) && host.disk.contents().is_blocked(host.user, name)
    }

    /// Waits until no work remains, or the time is up. Returns what remains.
    pub(super) fn settle(&mut self, max_ms: u64) -> Vec<Violation> {
        let (start, mut pause) = (self.now, 500);
        let (mut watched_since, mut freed) = (start, self.freed_count());
        loop {
            self.wait(pause.min(start + max_ms - self.now));
            let (remaining, waited) = (self.remaining(), self.now - start);
            if remaining.is_empty() {
                return remaining;
            }
            let is_refusal = |it: &Violation| refusal(it).is_some();
            // Expiry makes room in a quota, which a client only finds out at its next retry.
            if freed != self.freed_count() {
                (watched_since, freed) = (self.now, self.freed_count());
            }
            let is_watched = self.now - watched_since >= WATCH_MS;
            if waited == max_ms || is_watched && remaining.iter().all(is_refusal) {
                // A periodic retry hides its document's error while it runs, so it gets the time to end.
                if !remaining.iter().all(is_refusal) {
                    self.wait(1_500);
                }
                return self.remaining();
            }
            pause = (pause * 2).min(16_000);
        }
    }

    /// The number of documents and files that the relays have freed.
    fn freed_count(&self) -> usize {
        self.monitor.tally.expiries + self.monitor.tally.freed_files
    }

    fn check_refusals(&mut self, refused: Vec<Violation>) {
        self.log(format_args!("END: the devices reconnect"));
        let abandoned = self.monitor.abandoned.keys();
        let abandoned: Vec<_> = abandoned
            .map(|(index, _, name)| (*index, name.clone()))
            .filter(|(index, name)| self.is_abandoned(*index, name))
            .collect();
        for index in 0..self.devices.len() {
            self.cut_links(End::Device(index), false);
        }
        let freed = self.freed_count();
        let remaining = self.settle(RECONNECT_MS);
        let has_new_room = self.freed_count() > freed;
        for violation in refused {
            let (Some(code), Some((index, _)), Some(name)) =
                (refusal(&violation), violation.device, &violation.document)
            else {
                unreachable!("a refusal has a code, a device and a document");
            };
            let is_same = |other: &Violation| {
                discriminant(&other.kind) == discriminant(&violation.kind)
                    && other.document.as_ref() == Some(name)
                    && other.device.is_some_and(|(other, _)| other == index)
            };
            if has_new_room && code != ErrorCode::Forbidden && !remaining.iter().any(is_same) {
                continue;
            }
            let is_file = matches!(violation.kind, Kind::FileNotUploaded(..));
            let kind = if is_file && remaining.iter().any(is_same) {
                continue;
            } else if is_file {
                Kind::StaleFileRefusal(code)
            } else if !remaining.iter().any(is_same) {
                // On reconnecting, another device offers its abandoned deletion, which can make this upload smaller.
                if abandoned
                    .iter()
                    .any(|(other, document)| *other != index && document == name)
                {
                    continue;
                }
                // A retry on the same connection can be a few bytes longer than a first upload, because a discard drops anchors.
                let held = self.server_of(index).holds.of(name);
                if code == ErrorCode::QUOTA_BYTES
                    && self.monitor.setup.is_encrypted
                    && deletion::was_discarded_between(&VersionVector::new(), &held)
                {
                    continue;
                }
                Kind::StaleRefusal(code)
            } else if code != ErrorCode::Forbidden && self.is_discarded_and_new(index, name) {
                Kind::RefusedAfterDiscard(code)
            } else {
                continue;
            };
            self.report(Violation { kind, ..violation });
        }
    }

    fn is_discarded_and_new(&self, index: usize, name: &DocumentName) -> bool {
        self.is_discarded(index, name) && self.server_of(index).holds.of(name).is_empty()
    }

    pub(super) fn is_discarded(&self, index: usize, name: &DocumentName) -> bool {
        let host = &self.devices[index].host;
        host.disk.copy(host.user, name).is_some_and(|copy| {
            let doc = copy.load(ReplicaId::new(0));
            self.monitor.ledger.is_deleted(name, &copy.version)
                && text(&doc).is_empty()
                && doc.root().is_empty()
        })
    }

    /// Returns the violations that there would be if nothing more happened.
    fn remaining(&self) -> Vec<Violation> {
        let mut all = Vec::new();
        for index in 0..self.devices.len() {
            let (device, before) = (&self.devices[index], all.len());
            let (host, shell) = (
                &device.host,
                device.shell().expect("the client has started"),
            );
            let unsent = shell.unsent(host);
            // Only the tab that was refused the discard abandons the upload. Its sibling keeps its own refusal.
            let stays_refused = |name| {
                host.has_sibling
                    && self.is_abandoned(index, name)
                    && shell.refusal(host, name).is_some()
            };
            for name in &host.notebook().notes {
                if self.monitor.is_purged(name) {
                    let kind = self.remaining_of_purged(index, name);
                    all.extend(kind.map(|kind| self.violation(kind, Some(index), Some(name))));
                    continue;
                }
                let kind = self.remaining_of(index, name);
                // Without access, a client cannot learn that the relay has its changes.
                let is_listed =
                    unsent.contains(name) && host.right_to(name).is_some() && !stays_refused(name);
                let kind = kind.or(is_listed.then_some(Kind::NeverSynced));
                let kinds = kind.into_iter().chain(self.remaining_files(index, name));
                all.extend(kinds.map(|kind| self.violation(kind, Some(index), Some(name))));
            }
            let mut notes = host.notebook().notes.iter();
            let must_sync = all.len() == before
                && host.right().is_some()
                && !notes.any(|name| self.may_stay_unsent(index, name) || stays_refused(name));
            if must_sync && shell.is_synced(host) == Some(false) {
                let failed = host.notebook().notes.iter().find(|name| {
                    shell
                        .core()
                        .status(name)
                        .is_some_and(|it| it.fault.is_some())
                });
                let kind = match failed {
                    _ if shell.is_login_refused() => Kind::LingeringLoginRefusal,
                    Some(_) => Kind::LingeringError,
                    None => Kind::NeverSynced,
                };
                all.push(self.violation(kind, Some(index), failed));
            }
        }
        for name in self.monitor.notebooks.iter().flat_map(|it| &it.notes) {
            if self
                .servers
                .iter()
                .any(|it| it.holds.of(name) != self.servers[0].holds.of(name))
            {
                all.push(self.violation(Kind::NotReplicated, None, Some(name)));
            }
        }
        all
    }

    fn remaining_of(&self, index: usize, name: &DocumentName) -> Option<Kind> {
        let (host, shell) = (&self.devices[index].host, self.devices[index].shell()?);
        let (stored, held) = (
            host.disk.version(host.user, name),
            self.server_of(index).holds.of(name),
        );
        let open = shell.document(name).map(|it| it.version().clone());
        let is_followed = host.setup.profile == Profile::Native && !stored.is_empty();
        let may_read = host.right_to(name).is_some();
        let is_held = host.setup.has_workspace && !self.may_lack(index, name);
        let downloads = may_read && (is_held || open.is_some() || is_followed);
        if open
            .as_ref()
            .is_some_and(|version| !stored.includes(version))
        {
            Some(Kind::NotStored)
        } else if self.keeps_revoked_copy(index, name) {
            Some(Kind::RevokedCopyStays)
        } else if self.is_abandoned(index, name) && (held.is_empty() || !downloads) {
            None
        } else if !held.includes(&stored) {
            Some(Kind::NotUploaded(
                self.lack(index, name, &stored),
                shell.refusal(host, name),
            ))
        } else if stored.is_empty() && open.is_none() && self.monitor.ledger.is_deleted(name, &held)
        {
            // A workspace lists a deleted document without downloading it.
            None
        } else if downloads && !open.as_ref().unwrap_or(&stored).includes(&held) {
            Some(Kind::NotDownloaded)
        } else if !may_read && self.is_listed(index, name) {
            Some(Kind::RevokedButListed)
        } else {
            (downloads && self.is_listed_wrongly(index, name))
                .then_some(Kind::WrongListing)
                .or_else(|| self.remaining_of_row(index, name))
        }
    }
}
