//! Drives the client core: reports events to it, polls its commands in order, and runs its timer.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::sync::Arc;

use driftwood_client_core::{Command, Core};
use driftwood_sync::{Config, DocumentName, Input, Liveness, Node, NodeId, Role, Time};

use crate::platform::host::{self, Timer};
use crate::runtime::client::stashing;
use crate::runtime::client::{
    commands, durability, early_changes, lifetime, page_lifecycle, Client,
};
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::{status, workspace};
use crate::setup::Setup;

/// A clock that never runs backwards. It holds the last time that it returned, and the host's monotonic time at that moment.
#[derive(Default)]
struct Clock(Cell<(f64, f64)>);

impl Clock {
    /// Returns the time for the protocol, which never decreases. After the system clock is set back, this clock runs an eighth
    /// slower until the two agree.
    #[allow(clippy::cast_sign_loss, reason = "the time is never negative")]
    fn now(&self) -> Time {
        let (last, before) = self.0.get();
        let moment = host::monotonic_ms();
        let now = (host::now_ms() as f64).max(last + (moment - before) * 0.875);
        self.0.set((now, moment));
        Time::from_millis(now as u64)
    }
}

/// The client core, with the clock and the timer that run it.
pub(crate) struct Driver {
    core: RefCell<Core>,
    /// Whether [`pump`] is running.
    pumping: Cell<bool>,
    clock: Clock,
    /// When the timer fires.
    deadline: Cell<Option<Time>>,
    timer: Timer,
}

impl Driver {
    /// Creates the core for a setup. The timer must call [`on_timer`].
    pub(super) fn new(setup: &Setup, timer: Timer) -> Self {
        let mut config = Config::new(Role::Client, NodeId(host::random_u64()));
        config.token = setup
            .login
            .as_ref()
            .map(|login| login.token.clone().into_bytes());
        config.agent = String::from(concat!("driftwood-sync/", env!("CARGO_PKG_VERSION")));
        // Lift the limit on documents per connection: only this app's other tabs can open documents on this client.
        config.limits.documents = usize::MAX;
        Self {
            core: RefCell::new(Core::new(config, setup.settings())),
            pumping: Cell::new(false),
            clock: Clock::default(),
            deadline: Cell::new(None),
            timer,
        }
    }

    pub(crate) fn core(&self) -> Ref<'_, Core> {
        self.core.borrow()
    }

    /// Borrows the core for a change. The resulting commands wait for the next [`pump`]; [`Client::update`] executes them at once.
    pub(crate) fn core_mut(&self) -> RefMut<'_, Core> {
        self.core.borrow_mut()
    }

    pub(crate) fn node(&self) -> Ref<'_, Node> {
        Ref::map(self.core(), Core::node)
    }

    /// The time for the protocol, which never decreases.
    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// Whether a command of the core is being executed.
    pub(super) fn is_pumping(&self) -> bool {
        self.pumping.get()
    }

    /// Whether the timer should have fired by now.
    pub(super) fn is_overdue(&self) -> bool {
        self.deadline.get().is_some_and(|due| due <= self.now())
    }

    /// How far the relay connections can be relied on now. A check that is due starts in the next task, because the caller may be
    /// in the middle of a transaction. The timer may not have counted the time that the device has slept.
    pub(crate) fn liveness(&self) -> Liveness {
        let liveness = self.node().liveness(self.now());
        if liveness > self.core().liveness() && self.deadline.take().is_some() {
            self.timer.set(0.0);
        }
        liveness
    }

    pub(super) fn cancel_timer(&self) {
        self.timer.cancel();
    }

    fn set_timer(&self, has_ended: bool) {
        let next = self.core().next_deadline().filter(|_| !has_ended);
        if next == self.deadline.replace(next) {
            return;
        }
        match next {
            Some(next) => self.timer.set(next.since(self.now()).as_millis() as f64),
            None => self.timer.cancel(),
        }
    }
}

/// Runs the core's timers.
pub(super) fn on_timer(client: &Client) {
    client.driver.deadline.set(None);
    client.input(Input::Tick);
}

/// Executes the core's commands until none is left.
pub(crate) fn pump(client: &Client) {
    if client.driver.pumping.replace(true) {
        // A re-entrant call. The outer loop executes the new commands after the current one.
        return;
    }
    loop {
        let now = client.driver.now();
        while let Some(command) = poll(client, now) {
            commands::execute(client, command);
        }
        let mut core = client.driver.core_mut();
        core.set_reachable(client.links.is_reachable());
        if !core.advance(now) {
            break;
        }
    }
    client.driver.pumping.set(false);
    if let Some(tabs) = client.siblings.channel() {
        tabs.flush();
    }
    if let Some(store) = client.storage.store() {
        if client.lifetime.is_suspended() && store.failure().is_none() {
            // A closing page may never run another task.
            store.commit_now();
        } else {
            store.commit();
        }
    }
    if client.lifetime.is_suspended() && !client.lifetime.has_ended() {
        stashing::save(client);
    }
    client.driver.set_timer(client.lifetime.has_ended());
    status::publish_connectivity(client);
    lifetime::hold_for_background_work(client);
    client.activity.wake();
}

fn poll(client: &Client, now: Time) -> Option<Command> {
    let is_failing = client
        .storage
        .store()
        .is_some_and(|store| store.failure().is_some());
    let mut core = client.driver.core_mut();
    core.set_bypasses_storage(
        is_failing && durability::has_retired_all(&client.storage, &client.siblings),
    );
    core.poll(now)
}

/// Submits an encoded local delta to be stored and then sent.
pub(crate) fn submit(client: &Client, document: &DocumentName, delta: Arc<[u8]>) {
    early_changes::send_early(
        &client.setup,
        &client.storage,
        &client.siblings,
        &client.links,
        document,
        &delta,
    );
    client.input(Input::Local {
        document: document.clone(),
        delta,
    });
    if client.lifetime.is_suspended() {
        page_lifecycle::hand_over_to_tabs(&client.setup, &client.documents, document);
    }
}

/// Whether a local delta need not be encoded, because there is no store and no link.
pub(crate) fn can_skip_encoding(document: &Document) -> bool {
    !document.persistent.get() && document.client.links.is_empty()
}

/// Reports the version of a document whose deltas are not encoded.
pub(crate) fn advance_version(document: &Document) {
    let client = &document.client;
    client
        .driver
        .core_mut()
        .applied(&document.name, document.doc.borrow().version());
    document.emit(Event::Status);
    workspace::note_written(
        &client.workspaces,
        &client.siblings,
        &client.storage,
        &document.name,
    );
    pump(client);
}
