//! Plays the steps of a story.

use std::cell::Ref;

use driftwood_client_core::Action;
use driftwood_crdt::{Doc, ReplicaId};
use driftwood_sync::DocumentName;
use driftwood_sync::deletion::Content;

use super::World;
use crate::content::{Edit, letter, referred};
use crate::device::{Removal, Shell};
use crate::network::End;
use crate::story::{DAY_MS, DeviceEvent, Op, Profile, RelayEvent, Step, Use};
use crate::vault::OddKey;

const YEAR_MS: i64 = 365 * DAY_MS.cast_signed();

impl World {
    pub(crate) fn play(&mut self, step: &Step) {
        self.log(format_args!("STEP {step}"));
        self.apply(step.op, letter(step.number));
        self.wait(step.pause_ms);
    }

    /// Applies an operation, which inserts `letter` if it writes.
    pub(crate) fn apply(&mut self, op: Op, letter: char) {
        match op {
            Op::Note(index, note, usage) => {
                let name = self.devices[index].host.notebook().notes[note].clone();
                self.devices[index].show_page();
                self.use_note(index, &name, usage, letter);
                self.after_device(index);
            }
            Op::Visit(index, note, visit) => {
                let name = self.devices[index].host.notebook().notes[note].clone();
                self.visit(index, name, visit, letter);
            }
            Op::Device(index, event) => {
                self.disturb_device(index, event);
                self.after_device(index);
            }
            Op::Relay(index, event) => self.disturb_server(index, event),
            Op::Right(user, right) => {
                (self.monitor.has_lost_access).extend(right.is_none().then_some(user));
                for device in &mut self.devices {
                    device.host.rights[user as usize] = right;
                }
            }
            Op::Share(user, note, right) => {
                for device in &mut self.devices {
                    device.host.shares[user as usize][note] = right;
                }
            }
            Op::Quota(quota) => {
                for index in 0..self.servers.len() {
                    self.servers[index].quota = quota;
                    self.disturb_server(index, RelayEvent::PowerCut(0));
                }
            }
            Op::Hibernate => {
                (0..self.devices.len()).for_each(|index| self.excuse_unstored(index));
                for index in 0..self.servers.len() {
                    self.cut_links(End::Relay(index), false);
                }
                self.set_time(self.now + 8 * DAY_MS);
            }
        }
    }

    fn use_note(&mut self, index: usize, name: &DocumentName, usage: Use, letter: char) {
        let (device, setup) = (&mut self.devices[index], self.monitor.setup(index));
        let (action, content) = match usage {
            Use::Open => {
                self.open(index, name);
                return self.download_files(index, name);
            }
            Use::Close => return device.with(|shell, host| shell.close(host, name)),
            Use::Write(bytes) => return self.edit(index, name, Edit::Insert(letter, bytes)),
            Use::Update | Use::UpdateUpTo => {
                let mut names = device.host.notebook().notes.to_vec();
                names.retain(|it| it == name || usage == Use::UpdateUpTo && it < name);
                let edit = Edit::Insert(letter, 0);
                return device.with(|shell, host| shell.update(host, &names, edit));
            }
            Use::Destroy => {
                let removal = Removal::Destroy(device.host.owner(), name.clone());
                self.remove(index, &removal);
                return;
            }
            Use::Purge => return self.purge(setup.relay, name),
            Use::Attach | Use::Detach | Use::CopyReference => {
                return self.use_file(index, name, usage, letter);
            }
            Use::Erase => return self.edit(index, name, Edit::Erase),
            Use::WriteSecret(place, bytes) => {
                return self.edit(index, name, Edit::WriteSecret(place, letter, bytes));
            }
            Use::EraseSecret(place) => return self.edit(index, name, Edit::EraseSecret(place)),
            Use::DeleteSecret(place) => return self.edit(index, name, Edit::DeleteSecret(place)),
            Use::Undo => return self.edit(index, name, Edit::Undo),
            Use::Redo => return self.edit(index, name, Edit::Redo),
            Use::Revert => return self.edit(index, name, Edit::Revert),
            Use::Import(copy) => return self.edit(index, name, Edit::Import(copy)),
            Use::Reseal => {
                self.open(index, name);
                return self.devices[index].with(|shell, host| shell.reseal(host, name));
            }
            Use::NameVersion => return self.name_version(setup.relay, name, letter),
            Use::RestoreVersion => return self.restore_version(index, name, letter),
            Use::ReadVersions => return self.read_versions(setup.relay, name),
            Use::ForgetVersions => return self.forget_versions(setup.relay, name),
            Use::WriteWithFirstRelease if setup.profile == Profile::Native => return,
            Use::WriteWithFirstRelease => {
                return self.write_with_first_release(index, name, letter);
            }
            Use::Delete => (Action::Delete, Content::Kept),
            Use::Discard => (Action::Delete, Content::Discarded),
            Use::Restore => (Action::Restore, Content::Kept),
        };
        if setup.has_workspace {
            device.with(|shell, host| shell.act(host, name, action, content));
        }
    }

    /// Ends a browser's tabs, edits a copy with the first release, and upgrades. The first upgrade may be killed.
    fn write_with_first_release(&mut self, index: usize, name: &DocumentName, letter: char) {
        for tab in self.monitor.tabs(index) {
            self.disturb_device(tab, DeviceEvent::PowerCut(0));
            self.after_device(tab);
        }
        let device = &mut self.devices[index];
        let before = device.host.disk.version(device.host.user, name);
        device.edit_with_first_release(name, Edit::Insert(letter, 0));
        let after = device.host.disk.version(device.host.user, name);
        (self.monitor.first_release).add(name, &after.difference(&before).collect());
        self.monitor.tally.killed_migrations += usize::from(device.host.disk.interrupt_migration());
    }

    pub(super) fn document(&self, index: usize, name: &DocumentName) -> Option<Ref<'_, Doc>> {
        self.devices[index].shell()?.document(name)
    }

    pub(super) fn open(&mut self, index: usize, name: &DocumentName) {
        if self.document(index, name).is_none() {
            self.devices[index].with(|shell, host| shell.open(host, name));
        }
        self.after_device(index);
        self.check_opened(index, name);
    }

    fn edit(&mut self, index: usize, name: &DocumentName, edit: Edit) {
        let was_open = self.document(index, name).is_some();
        self.open(index, name);
        // Reading the replica ID and waiting for the relay both affect the client, so only some apps do them.
        let (is_careful, mut shown) = (index.is_multiple_of(2), None);
        self.devices[index].with(|shell, host| {
            if is_careful {
                shown = shell.show_replica(host, name);
                shell.request_ack(host, name);
            }
            shell.edit(host, name, edit);
        });
        self.after_device(index);
        if is_careful {
            self.check_edited(index, name, shown);
        }
        if !was_open {
            self.devices[index].with(|shell, host| shell.close(host, name));
        }
    }

    fn use_file(&mut self, index: usize, name: &DocumentName, usage: Use, letter: char) {
        let was_open = self.document(index, name).is_some();
        self.open(index, name);
        let own = self.document(index, name).map(|it| referred(&it));
        let edit = own.and_then(|own| match usage {
            Use::Attach => self.devices[index]
                .attach(name, letter)
                .then_some(Edit::Refer(letter)),
            Use::Detach => own.last().copied().map(Edit::Detach),
            _ => {
                let host = &self.devices[index].host;
                let copies = host
                    .notebook()
                    .notes
                    .iter()
                    .filter_map(|it| host.disk.copy(host.user, it));
                let mut letters = copies.flat_map(|it| referred(&it.load(ReplicaId::new(0))));
                letters.find(|it| !own.contains(it)).map(Edit::Refer)
            }
        });
        if let Some(edit) = edit {
            self.edit(index, name, edit);
            self.devices[index].await_file_records(name);
            self.check_reference(index, name, edit);
        }
        if !was_open {
            self.devices[index].with(|shell, host| shell.close(host, name));
        }
    }

    fn disturb_device(&mut self, index: usize, event: DeviceEvent) {
        if matches!(event, DeviceEvent::PowerCut(_) | DeviceEvent::Sleep(_)) {
            self.excuse_unstored(index);
        }
        let (now, device) = (self.now, &mut self.devices[index]);
        match event {
            DeviceEvent::SwitchUser => {
                device.show_page();
                device.switch_user();
                self.monitor.interrupted(index);
            }
            DeviceEvent::Wipe(ms) => {
                device.show_page();
                self.wipe(index, ms);
            }
            DeviceEvent::RotateKey | DeviceEvent::LearnKeys => {
                let newest = self.devices.iter().map(|it| it.host.newest_key).max();
                let device = &mut self.devices[index];
                device.host.newest_key =
                    newest.unwrap_or(0) + u8::from(event == DeviceEvent::RotateKey);
                if device.host.odd_key != OddKey::Found {
                    device.host.odd_key = OddKey::Absent;
                }
                device.with(Shell::set_keys);
            }
            DeviceEvent::ForeignKey | DeviceEvent::UnstoredKey => {
                device.host.odd_key = match event {
                    DeviceEvent::ForeignKey => OddKey::Foreign,
                    _ => OddKey::Unstored,
                };
                device.with(Shell::set_keys);
                self.monitor.has_odd_key = true;
            }
            DeviceEvent::ReopenWorkspace => {
                device.show_page();
                device.with(Shell::reopen_workspace);
            }
            DeviceEvent::Idle(ms) => {
                device.show_page();
                device.close_everything(now + ms);
                self.monitor.interrupted(index);
            }
            DeviceEvent::NoRelay | DeviceEvent::NewAddress => {
                self.leave_page(index, None);
                self.devices[index].set_relay(event == DeviceEvent::NewAddress);
            }
            DeviceEvent::Reload => self.leave_page(index, None),
            DeviceEvent::Cached(ms) => self.leave_page(index, Some(ms)),
            DeviceEvent::Offline(ms) | DeviceEvent::SilentlyOffline(ms) => {
                device.offline_until = now + ms;
                let is_silent = matches!(event, DeviceEvent::SilentlyOffline(_));
                self.cut_links(End::Device(index), is_silent);
            }
            DeviceEvent::Sleep(ms) => self.sleep(index, ms),
            DeviceEvent::PowerCut(ms) => {
                device.cut_power();
                device.down_until = now + ms;
                self.monitor.killed(index);
                if device.host.setup.profile == Profile::Native {
                    // A data folder stores acknowledgements later than content.
                    self.monitor.allow_unsent(index);
                }
            }
            DeviceEvent::Disk(fault, ms) => {
                device.host.disk.fail(fault, now + ms);
                self.monitor.interrupted(index);
                self.monitor.allow_unsent(index);
            }
            DeviceEvent::StaleTokens(ms) => device.host.stale_tokens_until = now + ms,
            DeviceEvent::Clock(skew_ms) => {
                device.host.skew_ms = skew_ms;
                device.host.set_time(now);
            }
        }
    }

    fn sleep(&mut self, index: usize, ms: u64) {
        let link = self.devices[index].link();
        // A connection that is still in its handshake has confirmed nothing that could become stale.
        let core = self.devices[index].shell().map(Shell::core);
        let is_ready = core.is_some_and(|core| core.node().links().any(|it| it.node.is_some()));
        let link = link.filter(|&link| is_ready && self.network.is_open(link));
        self.cut_links(End::Device(index), true);
        self.devices[index].is_asleep = true;
        self.wait(ms);
        self.devices[index].is_asleep = false;
        self.monitor.slept(index, link, ms);
        if self.devices[index]
            .next_wake()
            .is_some_and(|at| at <= self.now)
        {
            self.wake_device(index);
        }
    }

    fn disturb_server(&mut self, index: usize, event: RelayEvent) {
        let losses = [
            RelayEvent::Restore,
            RelayEvent::RestoreDocuments,
            RelayEvent::Wipe,
        ];
        if losses.contains(&event) {
            self.before_loss(event == RelayEvent::Wipe);
        }
        if matches!(event, RelayEvent::DiskFull(_)) {
            // The relay passes on changes that it cannot acknowledge. Only a browser stores where a change has come from.
            for device in 0..self.devices.len() {
                if self.monitor.setup(device).profile == Profile::Native {
                    self.monitor.allow_unsent(device);
                }
            }
        }
        let (now, server) = (self.now, &mut self.servers[index]);
        match event {
            RelayEvent::DiskFull(ms) => return server.full_until = now + ms,
            RelayEvent::ClockAhead(ms) => return server.clock_error = (YEAR_MS, now + ms),
            RelayEvent::ClockBehind(ms) => return server.clock_error = (-YEAR_MS, now + ms),
            RelayEvent::Backup => return server.back_up(),
            RelayEvent::LiveBackup(ms) => return server.begin_backup(now, ms),
            RelayEvent::Partition(ms) => {
                self.partitioned_until = now + ms;
                let others = self.network.links_of(End::Relay(1));
                for link in self.network.links_of(End::Relay(0)) {
                    if others.contains(&link) {
                        self.network.cut(now, link, false);
                    }
                }
                return;
            }
            RelayEvent::PowerCut(ms) => {
                server.cut_power();
                server.down_until = now + ms;
            }
            RelayEvent::Restore => server.restore(now),
            RelayEvent::RestoreDocuments => server.restore_documents(now),
            RelayEvent::Wipe => server.wipe(),
        }
        self.cut_links(End::Relay(index), false);
    }

    /// Purges a document, if the relay runs and can store that.
    fn purge(&mut self, index: usize, name: &DocumentName) {
        if self.servers[index].purge(self.now, name) {
            self.monitor.has_loss = true;
            self.on_purged(name);
            self.after_server(index);
        }
    }

    pub(crate) fn cut_links(&mut self, end: End, is_silent: bool) {
        for link in self.network.links_of(end) {
            self.network.cut(self.now, link, is_silent);
        }
    }

    /// Ends every fault, distributes the keys and signs the guests in. Rights and quotas stay as they are.
    pub(crate) fn heal(&mut self) {
        self.partitioned_until = 0;
        for server in &mut self.servers {
            (server.down_until, server.full_until) = (0, 0);
        }
        for device in &mut self.devices {
            (device.down_until, device.offline_until) = (0, 0);
            device.cached_until = device.cached_until.map(|_| 0);
            device.signed_out_until = device.signed_out_until.map(|_| 0);
            let host = &mut device.host;
            host.disk.heal();
            (host.stale_tokens_until, host.skew_ms) = (0, 0);
            host.set_time(self.now);
        }
        for index in 0..self.devices.len() {
            let own = self.devices[index].host.newest_key;
            if self.devices.iter().any(|it| it.host.newest_key > own) {
                self.apply(Op::Device(index, DeviceEvent::LearnKeys), ' ');
            }
            if !self.devices[index].host.has_relay {
                self.apply(Op::Device(index, DeviceEvent::NewAddress), ' ');
            }
            if self.devices[index].host.is_guest {
                self.apply(Op::Device(index, DeviceEvent::SwitchUser), ' ');
            }
        }
    }
}
