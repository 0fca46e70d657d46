//! Checks that `synced()` settles while users keep writing, and that it has then done what was due when it was called. Also checks
//! that an app which waits for nothing uploads its outbox.

use driftwood_crdt::VersionVector;

use super::ending::SETTLE_MAX_MS;
use crate::network::End;
use crate::story::{DeviceEvent, Op, Profile, Use};
use crate::violation::{Claim, Kind};
use crate::world::World;

/// The pause between two keystrokes. It is shorter than most round trips.
const KEYSTROKE_MS: u64 = 40;
/// The wait must end within this many keystrokes on a working connection.
const KEYSTROKES_MAX: u32 = 150;
/// After this long, each client has noticed a dead connection, and each relay has repeated a failed write.
const RECOVERY_MS: u64 = 30_000;
/// No step of a story has a later letter.
const FIRST_LETTER: u32 = 0x1000;
const IDLE_LETTER: char = '\u{2100}';
const SIBLING_LETTER: char = '\u{2101}';
/// The longest time from the return of the network until an app without open documents has uploaded its outbox.
const IDLE_UPLOAD_MS: u64 = 40_000;

impl World {
    /// Plays this at the end of one story in eight, if it has a browser with a workspace and another device on the same documents.
    pub(super) fn check_busy_wait(&mut self) {
        let hosts: Vec<_> = self.devices.iter().map(|it| &it.host).collect();
        let waits = |&it: &usize| {
            hosts[it].setup.has_workspace && hosts[it].setup.profile == Profile::Browser
        };
        let Some(waiter) = (0..hosts.len()).find(waits) else {
            return;
        };
        let mut notes = hosts[waiter].notebook().notes.to_vec();
        let is_colleague = |&it: &usize| it != waiter && hosts[it].notebook().notes[..] == notes;
        let writer = (0..hosts.len()).rfind(is_colleague);
        let is_plain = self.monitor.violations.is_empty() && self.monitor.purges.is_empty();
        let Some(writer) = writer.filter(|_| is_plain && self.rng.one_in(8)) else {
            return;
        };
        self.wait(RECOVERY_MS);
        self.log(format_args!(
            "END: device {waiter} waits while device {writer} writes"
        ));
        let mut letters = (FIRST_LETTER..).filter_map(char::from_u32);
        let mut write = |world: &mut Self, device, note, usage| {
            let letter = letters.next().expect("there are enough");
            world.apply(Op::Note(device, note, usage), letter);
        };
        write(self, writer, 0, Use::Open);
        write(self, writer, 1, Use::Write(0));
        write(self, waiter, 2, Use::Update);
        self.wait(self.rng.within(0..=200));
        let reconnects = self.rng.one_in(2);
        if reconnects {
            self.cut_links(End::Device(waiter), false);
        }
        let due: Vec<_> = notes
            .iter()
            .map(|it| self.both_versions(waiter, it))
            .collect();
        let link = self.devices[waiter].link().filter(|_| reconnects);
        while self.devices[waiter]
            .link()
            .is_none_or(|it| Some(it) == link)
        {
            self.wait(KEYSTROKE_MS);
        }
        let mut result = None;
        self.devices[waiter].with(|shell, host| result = shell.wait_until_synced(host));
        let (result, types_too) = (result.expect("it has a workspace"), self.rng.one_in(2));
        // On a new connection, the status must catch up as the wait does.
        let reads_status = reconnects && !types_too;
        let mut is_following = false;
        for _ in (0..KEYSTROKES_MAX).take_while(|_| result().is_none()) {
            if reads_status {
                self.devices[waiter].with(|shell, host| is_following = shell.is_following(host));
            }
            if is_following {
                break;
            }
            write(self, writer, 0, Use::Write(0));
            if types_too {
                write(self, waiter, 3, Use::Write(0));
            }
            self.wait(KEYSTROKE_MS);
        }
        let result = || result().or(is_following.then_some(true));
        if result().is_none() {
            self.report(self.violation(Kind::EndlessWait, Some(waiter), None));
        }
        notes.retain(|_| result() == Some(true));
        let device = &self.devices[waiter];
        let is_busy = device.shell().and_then(|it| it.is_synced(&device.host)) == Some(false);
        self.monitor.tally.busy_waits += usize::from(is_busy && !notes.is_empty());
        for (name, (stored, held)) in notes.iter().zip(due) {
            let (stored_now, held_now) = self.both_versions(waiter, name);
            let is_hidden = stored_now.is_empty() && self.monitor.ledger.is_deleted(name, &held)
                || self.may_lack(waiter, name) && self.row_covers(waiter, name, &held);
            if !held_now.includes(&stored) && !self.is_abandoned(waiter, name) {
                let kind = Kind::FalseClaim(Claim::Synced, self.lack(waiter, name, &stored));
                self.report_on(kind, waiter, name);
            } else if !stored_now.includes(&held) && !is_hidden {
                self.report_on(Kind::SyncedTooEarly, waiter, name);
            }
        }
        for violation in self.settle(SETTLE_MAX_MS) {
            self.report(violation);
        }
    }

    /// Plays this at the end of a story with two tabs: one stores an edit that it cannot upload, and the other calls `synced()`.
    pub(super) fn check_sibling_wait(&mut self) {
        let is_plain = self.monitor.violations.is_empty() && self.monitor.purges.is_empty();
        let tabs = (0..self.devices.len()).find_map(|waiter| {
            let writer = self.monitor.sibling(waiter)?;
            (self.devices[waiter].host.setup.has_workspace).then_some((waiter, writer))
        });
        let Some((waiter, writer)) = tabs.filter(|_| is_plain && self.rng.one_in(2)) else {
            return;
        };
        self.wait(RECOVERY_MS);
        self.log(format_args!(
            "END: device {waiter} waits for an edit of its sibling {writer}"
        ));
        let name = self.devices[waiter].host.notebook().notes[0].clone();
        let usage = [Use::Open, Use::Close][usize::from(self.rng.one_in(2))];
        self.apply(Op::Note(waiter, 0, usage), ' ');
        self.apply(Op::Device(writer, DeviceEvent::Offline(RECOVERY_MS)), ' ');
        self.wait(1_000);
        let before = self.both_versions(waiter, &name).0;
        self.apply(Op::Note(writer, 0, Use::Write(0)), SIBLING_LETTER);
        for _ in 0..1_000 {
            if self.both_versions(waiter, &name).0 != before {
                break;
            }
            self.wait(1);
        }
        let (stored, mut result) = (self.both_versions(waiter, &name).0, None);
        self.devices[waiter].with(|shell, host| result = shell.wait_until_synced(host));
        let result = result.expect("it has a workspace");
        for _ in (0..RECOVERY_MS / 5).take_while(|_| result().is_none()) {
            self.wait(5);
        }
        let held = self.both_versions(waiter, &name).1;
        if result() == Some(true) && !held.includes(&stored) && !self.is_abandoned(waiter, &name) {
            let kind = Kind::FalseClaim(Claim::Synced, self.lack(waiter, &name, &stored));
            self.report_on(kind, waiter, &name);
        }
        self.heal();
        for violation in self.settle(SETTLE_MAX_MS) {
            self.report(violation);
        }
    }

    /// Plays this at the end of one story in eight: a browser's app edits offline, closes everything, and stays that way.
    pub(super) fn check_idle_upload(&mut self) {
        let is_browser = |&it: &usize| self.monitor.setup(it).profile == Profile::Browser;
        let is_plain = self.monitor.violations.is_empty() && self.monitor.purges.is_empty();
        let index = (0..self.devices.len()).find(is_browser);
        let Some(index) = index.filter(|_| is_plain && self.rng.one_in(8)) else {
            return;
        };
        self.log(format_args!("END: device {index} closes everything"));
        let offline_ms = self.rng.within(1_000..=90_000);
        self.apply(Op::Device(index, DeviceEvent::Offline(offline_ms)), ' ');
        self.wait(self.rng.within(0..=500));
        self.apply(Op::Note(index, 0, Use::Write(0)), IDLE_LETTER);
        self.apply(Op::Device(index, DeviceEvent::Idle(2 * SETTLE_MAX_MS)), ' ');
        self.wait(offline_ms + IDLE_UPLOAD_MS);
        let name = self.devices[index].host.notebook().notes[0].clone();
        let (stored, held) = self.both_versions(index, &name);
        if !held.includes(&stored) {
            let kind = Kind::NotUploaded(self.lack(index, &name, &stored), None);
            self.report_on(kind, index, &name);
        }
        self.heal();
        for violation in self.settle(SETTLE_MAX_MS) {
            self.report(violation);
        }
    }

    /// Returns a document's versions on a device's disk and on its relay.
    fn both_versions(
        &self,
        index: usize,
        name: &driftwood_sync::DocumentName,
    ) -> (VersionVector, VersionVector) {
        let host = &self.devices[index].host;
        (
            host.disk.version(host.user, name),
            self.server_of(index).holds.of(name),
        )
    }
}
