//! A device: a machine, and an app that runs the driver with the options of the npm package or of the Rust client.

mod app;
mod client;
mod disk;
mod files;
mod host;

use driftwood_client_core::attachments::FileId;
use driftwood_relay::simulation::{FileResponse, sha256};
use driftwood_sync::{Backoff, DocumentName, Frame, Input, LinkId};

pub(crate) use self::app::Shell;
pub(crate) use self::client::Failure;
use self::client::format_of;
pub(crate) use self::disk::Removal;
pub(crate) use self::files::{Code, Files, LocalFile, Request};
pub(crate) use self::host::{Effect, Host, TabNotice};
use crate::content::{self, Edit};
use crate::dialler::Dialler;
use crate::rng::Rng;
use crate::secrets::Editor;
use crate::story::{DeviceSetup, Profile, Setup};

pub(crate) struct Process {
    pub(crate) shell: Shell,
    pub(crate) dialler: Dialler,
    pub(crate) files: Files,
}

pub(crate) struct Device {
    pub(crate) host: Host,
    pub(crate) process: Option<Process>,
    pub(crate) down_until: u64,
    pub(crate) offline_until: u64,
    pub(crate) is_asleep: bool,
    /// Until when the page is in the back/forward cache.
    pub(crate) cached_until: Option<u64>,
    /// When an app that has wiped its storage, or has closed everything, loads its page again.
    pub(crate) signed_out_until: Option<u64>,
    /// Whether it has only closed everything.
    is_idle: bool,
}

impl Device {
    pub(crate) fn new(world: &Setup, setup: DeviceSetup, rng: Rng) -> Self {
        Self {
            host: Host::new(world, setup, rng),
            process: None,
            down_until: 0,
            offline_until: 0,
            is_asleep: false,
            cached_until: None,
            signed_out_until: None,
            is_idle: false,
        }
    }

    pub(crate) fn shell(&self) -> Option<&Shell> {
        Some(&self.process.as_ref()?.shell)
    }

    pub(crate) fn link(&self) -> Option<LinkId> {
        self.process.as_ref()?.dialler.link
    }

    /// Calls the client, if it runs.
    pub(crate) fn with(&mut self, call: impl FnOnce(&mut Shell, &mut Host)) {
        if let Some(process) = &mut self.process {
            call(&mut process.shell, &mut self.host);
        }
    }

    /// Lets the attachment queue react to the last event.
    pub(crate) fn drive_files(&mut self) {
        if let Some(Process { shell, files, .. }) = &mut self.process {
            files.drive(&mut self.host, shell);
        }
    }

    /// Lets the app await the records of a document's files, as `saved("local")` does.
    pub(crate) fn await_file_records(&mut self, name: &DocumentName) {
        if let Some(process) = &mut self.process {
            process.files.await_records(&mut self.host, name);
        }
        self.drive_files();
    }

    /// Attaches a file with this letter to an open document. Returns whether it was stored.
    pub(crate) fn attach(&mut self, name: &DocumentName, letter: char) -> bool {
        let content = content::file(letter);
        let id = FileId {
            document: name.clone(),
            sha256: sha256(&content).into(),
        };
        let process = self.process.as_mut();
        process.is_some_and(|it| it.files.attach(&mut self.host, id, content))
    }

    /// Sends the response to an attachment request, or with `None` the news that the request has failed.
    pub(crate) fn respond(&mut self, request: &Request, response: Option<FileResponse>) {
        if let Some(process) = &mut self.process {
            process.files.respond(&self.host, request, response);
        }
    }

    fn start(&mut self) {
        let host = &mut self.host;
        host.reset_clock();
        let shell = Shell::start(host);
        let dialler = Dialler::new(Backoff::new(host.rng.next()), host.now);
        self.process = Some(Process {
            shell,
            dialler,
            files: Files::new(host),
        });
    }

    /// Ends the client at once. Some of its running transactions may still commit.
    pub(crate) fn cut_power(&mut self) {
        let survivors = self.host.rng.pick(&[0, 0, 0, 0, 1, 2]);
        self.end_client(survivors);
    }

    fn end_client(&mut self, survivors: usize) {
        let host = &mut self.host;
        host.disk.close(survivors);
        if let Some(Process { shell, dialler, .. }) = self.process.take() {
            let (relay, tab) = (dialler.link, shell.tab_link());
            host.effects.extend(relay.map(|it| Effect::Send(it, None)));
            host.effects
                .extend(tab.map(|it| Effect::SendToTab(it, None)));
        }
        (self.cached_until, self.signed_out_until) = (None, None);
    }

    /// Leaves the page, which the browser either keeps until a time or loads again.
    pub(crate) fn leave_page(&mut self, cached_until: Option<u64>) {
        if self.process.is_none() {
            return;
        }
        self.with(Shell::suspend);
        self.cached_until = cached_until;
        if cached_until.is_none() {
            // A bulk edit can reach a document after `pagehide`. That change ends with the page, so no journal has it.
            self.host
                .effects
                .retain(|it| !matches!(it, Effect::Reached(..)));
            self.end_client(0);
        }
    }

    /// Returns to a page in the back/forward cache.
    pub(crate) fn show_page(&mut self) {
        if self.cached_until.take().is_some() {
            self.with(Shell::resume);
        }
    }

    /// Removes stored copies. Returns `false` if that fails, or the app does not run.
    pub(crate) fn remove(&mut self, removal: &Removal) -> bool {
        let host = &self.host;
        let is_running = self.shell().is_some_and(|it| !it.is_signed_out);
        let may_try = is_running && !host.disk.is_broken(host.now);
        let Some(entry) = may_try.then(|| host.disk.remove(removal)).flatten() else {
            return false;
        };
        self.with(|shell, host| shell.announce_removal(host, &entry));
        true
    }

    /// Keeps the app from opening anything until a time.
    pub(crate) fn sign_out(&mut self, until: u64) {
        self.is_idle = false;
        match &mut self.process {
            Some(process) => {
                (process.shell.is_signed_out, self.signed_out_until) = (true, Some(until));
            }
            None => self.down_until = self.down_until.max(until),
        }
    }

    pub(crate) fn is_signed_out(&self) -> bool {
        self.signed_out_until.is_some() && !self.is_idle
    }

    /// Makes a browser's app close its documents and its workspace, and open nothing until a time.
    pub(crate) fn close_everything(&mut self, until: u64) {
        let is_running = self.shell().is_some_and(|it| !it.is_signed_out);
        if is_running && self.host.setup.profile == Profile::Browser {
            self.with(Shell::close_everything);
            self.sign_out(until);
            self.is_idle = true;
        }
    }

    /// Gives the next page of a browser's app a new address for its relay, or none. Listings and comparisons belong to an address.
    pub(crate) fn set_relay(&mut self, has_relay: bool) {
        let host = &mut self.host;
        if host.setup.profile == Profile::Browser {
            (host.has_relay, host.address) = (has_relay, host.address + 1);
        }
    }

    pub(crate) fn switch_user(&mut self) {
        let was_guest = std::mem::take(&mut self.host.is_guest);
        let Some(process) = &mut self.process else {
            return;
        };
        let host = &mut self.host;
        if let Some(link) = process.dialler.link {
            host.effects.push(Effect::Send(link, None));
            process.shell.disconnected(host, link);
        }
        process.dialler = Dialler::new(Backoff::new(host.rng.next()), host.now);
        if was_guest {
            return process.shell.sign_in(host);
        }
        process.files = Files::new(host);
        host.user = host.user.other();
        if !process.shell.switch_user(host) {
            process.shell.commit_before_exit(host);
            self.end_client(usize::MAX);
        }
    }

    /// Stores an edit as the first release of the npm package does: without an outbox entry. No tab may be running.
    pub(crate) fn edit_with_first_release(&mut self, name: &DocumentName, edit: Edit) {
        let host = &mut self.host;
        let copy = host.disk.copy(host.user, name).unwrap_or_default();
        let mut doc = copy.load(host.rng.replica());
        let delta = host.edit(name, (&mut doc, &mut Editor::default()), edit);
        if let Some(delta) = delta.filter(|_| host.disk.fault(host.now).is_none()) {
            (host.disk).write_with_first_release((host.user, name), format_of(name), &delta);
        }
    }

    /// Delivers a message, or with `None` the end of the connection.
    pub(crate) fn receive(&mut self, link: LinkId, frame: Option<&Frame>) {
        let process = self.process.as_mut();
        let Some(process) = process.filter(|it| it.dialler.link == Some(link)) else {
            return;
        };
        if let Some(frame) = frame {
            let bytes = frame.to_vec();
            process
                .shell
                .input(&mut self.host, Input::Received { link, bytes });
        } else {
            process.dialler.retry(self.host.now);
            process.shell.disconnected(&mut self.host, link);
        }
    }

    pub(crate) fn next_wake(&self) -> Option<u64> {
        if self.is_asleep {
            return None;
        }
        let Some(Process { shell, files, .. }) = &self.process else {
            return Some(self.down_until);
        };
        let all = [
            shell.next_timer(&self.host),
            self.next_dial(),
            self.cached_until,
            self.signed_out_until,
            shell.next_restart().filter(|_| self.cached_until.is_none()),
            files.next_wake(&self.host),
        ];
        all.into_iter().flatten().min()
    }

    /// Returns when the client next dials its relay.
    pub(crate) fn next_dial(&self) -> Option<u64> {
        let process = self.process.as_ref()?;
        let due = process
            .dialler
            .due
            .filter(|_| process.shell.is_dialling())?;
        let early = process.shell.early_dial().map(|it| it.max(self.host.now));
        Some(early.map_or(due, |it| it.min(due)))
    }

    /// Does the work that is due, except dialling.
    pub(crate) fn wake(&mut self) {
        if self.process.is_none() {
            return self.start();
        }
        let now = self.host.now;
        if self.signed_out_until.is_some_and(|it| it <= now) {
            return self.leave_page(None);
        }
        if self.cached_until.is_some_and(|it| it <= now) {
            self.show_page();
        }
        self.with(Shell::run_timers);
        let process = self
            .process
            .as_mut()
            .filter(|_| self.cached_until.is_none());
        if let Some(process) = process
            && process.shell.restart(&mut self.host)
        {
            process.dialler = Dialler::new(Backoff::new(self.host.rng.next()), now);
        }
    }
}
