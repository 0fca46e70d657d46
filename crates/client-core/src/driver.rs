//! The client driver, which carries out the decisions of [`Core`] on a shell's storage, network and clock. It keeps no state of the
//! client itself, only the shell's open documents and workspaces.
//!
//! The npm package, the Rust client and the simulation all run this code. A shell implements the traits in [`io`] for one type,
//! which owns a [`Driver`] and dereferences to it. In the same way, the shell's type for an open document owns a [`Document`].
//!
//! The driver runs on one thread. An operation that waits is a future, which the shell polls; [`Tasks`] does that for a shell
//! without an executor. Anything can happen during a wait, so each operation checks afterwards that its document is still open
//! and that its user is still signed in. No `RefCell` is borrowed during a wait, or during a call of the shell that can report an
//! event.
//!
//! The three shells are the only users, so this module is not part of the crate's stable API.

#![allow(
    clippy::missing_errors_doc,
    async_fn_in_trait,
    reason = "errors are the shell's, and all futures stay on one thread"
)]

mod background;
mod batches;
mod bursts;
mod callers;
mod calls;
mod commands;
mod comparison;
mod connection;
mod correction;
mod document;
mod drafts;
mod durability;
mod encryption;
mod error;
mod hidden_edits;
mod identity;
pub mod io;
mod lifetime;
mod loading;
mod login;
mod opening;

mod outbox;
mod probe;
mod provenance;
mod recovery;
mod refused;
mod removal;
mod repair;
mod replacement;

mod retained;
mod revocation;
mod saving;
mod set_aside;

mod tasks;
mod timers;
mod verification;
mod workspace;

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{Config, DocumentName, Input, Node, Time};

use self::batches::Batches;
pub use self::calls::Call;
pub use self::document::{Document, DocumentStatus};
pub use self::durability::StorageEvent;
pub use self::error::Error;
pub use self::identity::Lease;
use self::identity::Leases;
use self::io::{Content as _, Event, HostEvent, Shell};
pub use self::refused::{RefusedWork, Selection};
pub use self::removal::{Removal, RemovalKind};
pub use self::retained::Process;
pub use self::tasks::Tasks;
pub use self::verification::Verdict;
pub(crate) use self::workspace::part_of;
pub use self::workspace::{
    Backlog, Download, DownloadResult, Editor, LoadDraft, Partial, SyncState, SyncWait, Task,
    Workspace,
};
pub use crate::account::Owner;
use crate::activity::Activity;
use crate::client::Core;
pub use crate::client::connection::State;
use crate::command::Command;
pub use crate::options::{Follow, Options};
pub use crate::origin::{has_local_changes, marks_empty_copy};
pub(crate) use crate::setup::hash_of;
pub use crate::setup::{Login, Restart, Setup, fingerprint};

/// A [`Core`], and the shell's objects that its commands act on.
pub struct Driver<S: Shell> {
    shell: Weak<S>,
    core: RefCell<Core<S::Error>>,
    options: Options,
    process: Rc<Process>,
    /// Tells this client from the process's other ones, including later ones.
    mark: Rc<()>,
    is_pumping: Cell<bool>,
    /// Whether commands have been executed since the core last advanced.
    is_behind: Cell<bool>,
    /// When the shell's timer fires.
    armed: Cell<Option<Time>>,
    /// The documents that are open, for the app or for background sync.
    documents: RefCell<BTreeMap<DocumentName, Rc<S::Content>>>,
    workspaces: RefCell<Vec<Rc<Workspace<S>>>>,
    batches: RefCell<Batches<S>>,
    leases: RefCell<Leases<S::Lock>>,
    activity: Activity,
}

impl<S: Shell> Driver<S> {
    /// Creates the driver of a shell that is being built with [`Rc::new_cyclic`]. It does nothing until [`Self::start`].
    pub fn new(
        shell: Weak<S>,
        config: Config,
        setup: Setup,
        options: Options,
        process: Rc<Process>,
    ) -> Self {
        let core = Core::with_setup(config, setup, options);
        Self {
            shell,
            options: core.options(),
            core: RefCell::new(core),
            process,
            mark: Rc::default(),
            is_pumping: Cell::new(false),
            is_behind: Cell::new(false),
            armed: Cell::new(None),
            documents: RefCell::default(),
            workspaces: RefCell::default(),
            batches: RefCell::default(),
            leases: RefCell::new(Leases::new(None)),
            activity: Activity::default(),
        }
    }

    /// Returns the shell. Holding it does not keep the client running; see [`Self::retain`].
    pub fn shell(&self) -> Rc<S> {
        self.shell.upgrade().expect("the shell owns its driver")
    }

    /// Returns a reference to the shell for a callback.
    pub fn weak(&self) -> Weak<S> {
        self.shell.clone()
    }

    /// Returns the options.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the client's storage location, relays and login, as they are now.
    pub fn setup(&self) -> Arc<Setup> {
        self.core().setup.clone()
    }

    /// Borrows the core.
    pub fn core(&self) -> Ref<'_, Core<S::Error>> {
        self.core.borrow()
    }

    /// Borrows the core for a change whose commands wait for the next [`Self::pump`].
    pub fn core_mut(&self) -> RefMut<'_, Core<S::Error>> {
        self.core.borrow_mut()
    }

    /// Borrows the protocol state.
    pub fn node(&self) -> Ref<'_, Node> {
        Ref::map(self.core(), Core::node)
    }

    /// Returns an open document.
    pub fn document(&self, name: &DocumentName) -> Option<Rc<S::Content>> {
        self.documents.borrow().get(name).cloned()
    }

    /// Returns a copy of the list of open documents, so that the caller may close them while iterating.
    pub fn documents(&self) -> Vec<Rc<S::Content>> {
        self.documents.borrow().values().cloned().collect()
    }

    /// Calls a method of the core, and executes all commands that follow.
    pub fn update<R>(&self, method: impl FnOnce(&mut Core<S::Error>) -> R) -> R {
        let result = method(&mut self.core_mut());
        self.pump();
        result
    }

    /// Passes an input to the protocol.
    pub fn input(&self, input: Input) {
        if self.core_mut().route(input) {
            self.pump();
        } else {
            self.activity.wake();
        }
    }

    /// Executes the core's commands. Unless the shell [works in turns](Options::works_in_turns), this is [`Self::advance`].
    pub fn pump(&self) {
        self.run(!self.options.works_in_turns);
    }

    /// Executes the core's commands and lets it decide on more, until none is left. Then starts the queued writes, publishes the
    /// connection state and resumes the waiting tasks.
    pub fn advance(&self) {
        self.run(true);
    }

    /// Advances the core and runs the tasks until both are idle. A shell that [works in turns](Options::works_in_turns) calls this
    /// after each batch of events.
    pub fn settle(&self, tasks: &Tasks) {
        loop {
            self.advance();
            tasks.run();
            if !self.is_behind.get() && !tasks.has_due() {
                return;
            }
        }
    }

    /// Drops the documents and workspaces without closing them, because the process ends. They refer to the shell, which could
    /// otherwise never be dropped.
    pub fn abandon(&self) {
        drop((self.documents.take(), self.workspaces.take()));
        drop(self.batches.take());
    }

    /// Returns whether a command of the core is being executed.
    pub fn is_pumping(&self) -> bool {
        self.is_pumping.get()
    }

    fn run(&self, advances: bool) {
        if self.is_pumping.replace(true) {
            // The outer call executes the new commands after the current one.
            return;
        }
        let shell = self.shell();
        loop {
            let now = shell.now();
            while let Some(command) = self.poll(&shell, now) {
                self.execute(&shell, command);
            }
            self.is_behind.set(!advances);
            if !advances {
                return self.is_pumping.set(false);
            }
            let mut core = self.core_mut();
            let is_reachable = core.is_reachable();
            core.set_reachable(is_reachable);
            if !core.advance(now) {
                break;
            }
        }
        self.is_pumping.set(false);
        shell.flush_links();
        self.review_burst(&shell);
        if self.is_suspended() {
            // A closing page may never run another task.
            self.commit_unless_failing();
            shell.on(HostEvent::UnstorableChange);
        } else if self.outdated().is_some() {
            shell.commit();
            shell.on(HostEvent::UnstorableChange);
        } else {
            shell.commit();
        }
        self.schedule_timer();
        self.publish_connectivity();
        self.hold_for_background_work();
        self.activity.wake();
    }

    fn poll(&self, shell: &S, now: Time) -> Option<Command> {
        let bypasses =
            self.sends_first() || shell.write_failure().is_some() && self.may_send_unstored();
        let mut core = self.core_mut();
        core.set_bypasses_storage(bypasses);
        core.poll(now)
    }

    /// Waits for the next storage or protocol event.
    pub async fn next_event(&self) {
        self.activity.next().await;
    }

    /// Emits an event on every open document and workspace.
    pub fn emit_all(&self, event: &Event<S::Error>) {
        for document in self.documents() {
            document.emit(event.clone());
        }
        self.emit_on_workspaces(event);
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.shell().spawn_task(Box::pin(task));
    }
}
