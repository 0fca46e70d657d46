//! A device: a machine, and a third shell around the client core.
//!
//! The shell has two profiles. Each calls the core as one of the real shells does, and must change when that one changes.

mod browser;
mod disk;
mod files;
mod host;
mod native;

use driftwood_client_core::attachments::FileId;
use driftwood_client_core::{Action, Core};
use driftwood_crdt::{Doc, Journal, ReplicaId, VersionVector};
use driftwood_relay::simulation::{sha256, FileResponse};
use driftwood_sync::deletion::Content;
use driftwood_sync::{Backoff, DocumentName, ErrorCode, Frame, Input, Level, LinkId};

use self::browser::Browser;
use self::disk::Write;
pub(crate) use self::files::{Code, Files, LocalFile, Request};
pub(crate) use self::host::{Effect, Host};
use self::native::Native;
use crate::content::{self, Edit};
use crate::dialler::Dialler;
use crate::rng::Rng;
use crate::story::{DeviceSetup, Profile, Setup};

/// A running client.
pub(crate) trait Shell {
    fn core(&self) -> &Core;

    /// Passes an input to the protocol.
    fn input(&mut self, host: &mut Host, input: Input);

    /// Asks the app for a token, which precedes each connection attempt.
    fn renew_token(&mut self, host: &mut Host);

    /// Reports the result of a connection attempt.
    fn dialled(&mut self, host: &mut Host, link: Option<LinkId>);

    fn disconnected(&mut self, host: &mut Host, link: LinkId);

    /// Returns whether the connection's state allows requests about attachments.
    fn can_transfer(&self) -> bool;

    /// Returns the true time of the shell's next timer. The core has its own.
    fn next_timer(&self) -> Option<u64>;

    fn run_timers(&mut self, host: &mut Host);

    /// Continues as the user of `host`. Returns `false` if that takes a new client.
    fn switch_user(&mut self, host: &mut Host) -> bool;

    /// Opens a document for the app, unless it is open.
    fn open(&mut self, host: &mut Host, name: &DocumentName);

    fn close(&mut self, host: &mut Host, name: &DocumentName);

    /// Returns the replica ID that an open document shows to the app.
    fn show_replica(&mut self, _: &mut Host, name: &DocumentName) -> Option<ReplicaId> {
        self.document(name).map(Doc::replica)
    }

    /// Starts the app's wait until a relay has saved an open document.
    fn request_ack(&mut self, host: &mut Host, name: &DocumentName);

    /// Edits a document, if the app has it open.
    fn edit(&mut self, host: &mut Host, name: &DocumentName, edit: Edit);

    /// Deletes or restores a document of the workspace.
    fn act(&mut self, host: &mut Host, name: &DocumentName, action: Action, content: Content);

    /// Returns a document that the app has open.
    fn document(&self, name: &DocumentName) -> Option<&Doc>;

    fn journal(&self, name: &DocumentName) -> Option<&Journal>;

    /// Returns the changes for which the app's `saved()` or status would confirm this level.
    fn saved(&self, host: &Host, name: &DocumentName, level: Level) -> VersionVector;

    /// Returns the result of the app's `unsent()`.
    fn unsent(&self, host: &Host) -> Vec<DocumentName>;

    /// Returns whether the app's `synced()` for all documents would succeed, or `None` if it has no such call.
    fn is_synced(&self, host: &Host) -> Option<bool>;

    /// Returns whether the client reports a refused login to the app.
    fn is_login_refused(&self) -> bool;

    /// Returns the error that tells the app why a document does not sync.
    fn refusal(&self, host: &Host, name: &DocumentName) -> Option<ErrorCode>;
}

pub(crate) struct Process {
    pub(crate) shell: Box<dyn Shell>,
    pub(crate) dialler: Dialler,
    pub(crate) files: Files,
}

pub(crate) struct Device {
    pub(crate) host: Host,
    pub(crate) process: Option<Process>,
    pub(crate) down_until: u64,
    pub(crate) offline_until: u64,
    pub(crate) is_asleep: bool,
}

impl Device {
    pub(crate) fn new(world: &Setup, setup: DeviceSetup, rng: Rng) -> Self {
        Self {
            host: Host::new(world, setup, rng),
            process: None,
            down_until: 0,
            offline_until: 0,
            is_asleep: false,
        }
    }

    pub(crate) fn shell(&self) -> Option<&dyn Shell> {
        Some(&*self.process.as_ref()?.shell)
    }

    pub(crate) fn link(&self) -> Option<LinkId> {
        self.process.as_ref()?.dialler.link
    }

    /// Calls the client, if it runs.
    pub(crate) fn with(&mut self, call: impl FnOnce(&mut dyn Shell, &mut Host)) {
        if let Some(process) = &mut self.process {
            call(&mut *process.shell, &mut self.host);
        }
    }

    /// Lets the attachment queue react to the last event.
    pub(crate) fn drive_files(&mut self) {
        if let Some(Process { shell, files, .. }) = &mut self.process {
            files.drive(&mut self.host, &**shell);
        }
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
    pub(crate) fn respond(&mut self, request: Request, response: Option<FileResponse>) {
        if let Some(process) = &mut self.process {
            process.files.respond(&self.host, request, response);
        }
    }

    fn start(&mut self) {
        let host = &mut self.host;
        host.reset_clock();
        let shell: Box<dyn Shell> = match host.setup.profile {
            Profile::Browser => Box::new(Browser::start(host)),
            Profile::Native => Box::new(Native::start(host)),
        };
        let dialler = Dialler::new(Backoff::new(host.rng.next()), host.now);
        self.process = Some(Process {
            shell,
            dialler,
            files: Files::default(),
        });
    }

    /// Ends the client at once. The transaction that was under way may have completed.
    pub(crate) fn cut_power(&mut self) {
        let host = &mut self.host;
        if let Some(link) = self.process.take().and_then(|process| process.dialler.link) {
            host.effects.push(Effect::Send(link, None));
        }
        if host.rng.one_in(3) {
            host.disk.commit(host.now);
        }
        host.disk.cut_power();
    }

    pub(crate) fn switch_user(&mut self) {
        let Some(process) = &mut self.process else {
            return;
        };
        let host = &mut self.host;
        if let Some(link) = process.dialler.link {
            host.effects.push(Effect::Send(link, None));
            process.shell.disconnected(host, link);
        }
        process.dialler = Dialler::new(Backoff::new(host.rng.next()), host.now);
        process.files = Files::default();
        host.user = host.user.other();
        if !process.shell.switch_user(host) {
            host.disk.commit(host.now);
            self.cut_power();
        }
    }

    /// Stores an edit as the first release of the npm package does: without an outbox entry. The client must not be running.
    pub(crate) fn edit_with_first_release(&mut self, name: &DocumentName, edit: Edit) {
        let host = &mut self.host;
        let copy = host.disk.copy(host.user, name).cloned().unwrap_or_default();
        if let Some(delta) = host.edit(name, &mut copy.load(host.rng.replica()), edit) {
            let write = Write::Delta(delta.encode().into(), delta.to().clone());
            host.disk.put(host.user, name, write);
            let is_stored = host.disk.commit(host.now).is_some();
            host.disk.cut_power();
            if is_stored {
                host.disk.mark_first_release(host.user, name);
            }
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

    fn core_deadline(&self) -> Option<u64> {
        let deadline = self.shell()?.core().next_deadline()?;
        Some(self.host.true_time(deadline))
    }

    pub(crate) fn next_wake(&self) -> Option<u64> {
        if self.is_asleep {
            return None;
        }
        let Some(Process {
            shell,
            dialler,
            files,
        }) = &self.process
        else {
            return Some(self.down_until);
        };
        let all = [
            self.core_deadline(),
            shell.next_timer(),
            dialler.due,
            files.next_wake(&self.host),
        ];
        all.into_iter().flatten().min()
    }

    /// Does the work that is due, except dialling.
    pub(crate) fn wake(&mut self) {
        if self.process.is_none() {
            return self.start();
        }
        if self.core_deadline().is_some_and(|due| due <= self.host.now) {
            self.with(|shell, host| shell.input(host, Input::Tick));
        }
        self.with(|shell, host| shell.run_timers(host));
    }
}

/// Returns whether a timer is due, and then clears it.
fn fires(timer: &mut Option<u64>, now: u64) -> bool {
    timer.take_if(|due| *due <= now).is_some()
}
