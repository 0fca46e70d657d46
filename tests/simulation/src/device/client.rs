//! Implements the driver's traits in memory: the clock, the token function and the connection.

mod content;
mod index;
mod order;
mod records;
mod storage;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, poll_fn};
use std::ops::Deref;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Poll, Waker};

use driftwood_client_core::driver::io::HostEvent;
use driftwood_client_core::driver::{self, Driver, Login, Options, Setup, Tasks, io};
use driftwood_client_core::storage::store::Store;
use driftwood_client_core::storage::{backend, queries};
use driftwood_client_core::{Acks, Impact, Notice};
use driftwood_crdt::{EditError, MergeError, VersionVector};
use driftwood_sync::{
    Channel, DocumentName, ErrorCode, Event, Frame, LinkId, ProtocolError, Time, encryption,
};

use self::content::Decoded;
pub(super) use self::content::{Content, format_of};
pub(super) use self::index::Index;
use self::order::CallOrder;
use super::disk::{Connection, Lock};
use super::{Effect, Host, TabNotice};
use crate::rng::Rng;
use crate::story::Profile;
use crate::vault;

/// An error that the app gets.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    Protocol(ProtocolError),
    Disk,
    DiskFull,
    Driver(Box<driver::Error<Self>>),
}

impl From<ProtocolError> for Failure {
    fn from(error: ProtocolError) -> Self {
        Self::Protocol(error)
    }
}

impl From<backend::Error> for Failure {
    fn from(error: backend::Error) -> Self {
        match error.code {
            "STORAGE_FULL" => Self::DiskFull,
            "STORAGE_FAILED" => Self::Disk,
            _ => panic!("the storage layer fails: {}", error.message),
        }
    }
}

impl From<driver::Error<Self>> for Failure {
    fn from(error: driver::Error<Self>) -> Self {
        Self::Driver(Box::new(error))
    }
}

impl From<EditError> for Failure {
    fn from(error: EditError) -> Self {
        panic!("the document is far below every limit: {error}")
    }
}

impl From<MergeError> for Failure {
    fn from(error: MergeError) -> Self {
        panic!("a local change can be merged: {error}")
    }
}

/// The errors of each document: the last one that the core has had, and the last one that the app was told.
#[derive(Default)]
pub(super) struct Errors(
    pub(super) RefCell<BTreeMap<DocumentName, (ErrorCode, Option<ErrorCode>)>>,
);

impl Errors {
    /// Records an error event, if it names a closed document.
    fn tell(&self, failure: &Failure) {
        let Failure::Driver(error) = failure else {
            return;
        };
        if let driver::Error::UploadFailed(name, cause)
        | driver::Error::DownloadFailed(name, cause) = &**error
        {
            let mut errors = self.0.borrow_mut();
            if let Failure::Protocol(error) = cause {
                errors.insert(name.clone(), (error.code, Some(error.code)));
            } else if let Some((code, told)) = errors.get_mut(name) {
                *told = Some(*code);
            }
        }
    }
}

/// What the app loads a document for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Handle {
    Open,
    /// A bulk edit, which may not have to open it.
    Draft,
}

/// A running client: the driver and its environment.
pub(super) struct Client {
    driver: Driver<Self>,
    pub(super) profile: Profile,
    /// The device's host during a call of the client, and a spare one otherwise.
    host: RefCell<Host>,
    /// The true, the monotonic and the system time at the last call.
    clocks: Cell<(u64, Time, Time)>,
    rng: Rng,
    pub(super) tasks: Tasks,
    pub(super) timer: Cell<Option<Time>>,
    /// The tasks that sleep, each until a true time.
    sleepers: RefCell<Vec<(u64, Waker)>>,
    pub(super) connection: Rc<Connection>,
    store: RefCell<Option<Rc<Store>>>,
    /// The Rust client's cache, which has the acknowledgements that are not written yet.
    cached_acks: RefCell<BTreeMap<DocumentName, Acks>>,
    /// Whether the driver is moving a document to a replaced copy.
    is_restarting: Cell<bool>,
    pub(super) has_token_source: Cell<bool>,
    pub(super) is_dialling: Cell<bool>,
    /// Whether the client is on the channel between the tabs.
    pub(super) has_joined: Cell<bool>,
    pub(super) tab_link: Cell<Option<LinkId>>,
    /// The last background document that was closed since a copy was read, and its version.
    replaced: RefCell<Option<(DocumentName, VersionVector)>>,
    pub(super) link: Cell<Option<LinkId>>,
    pub(super) is_first_attempt: Cell<bool>,
    /// The true time at which the driver has skipped the backoff delay, until that attempt is made.
    pub(super) early_dial: Cell<Option<u64>>,
    pub(super) errors: Rc<Errors>,
    /// The documents whose content could not be read for the protocol.
    pub(super) unreadable: RefCell<Vec<DocumentName>>,
    /// The documents that the app is opening.
    pub(super) opening: RefCell<BTreeSet<DocumentName>>,
    pub(super) calls: CallOrder,
    /// The page's state that outlasts this client, such as the offline switch.
    pub(super) process: Rc<driver::Process>,
    /// The true time at which the next client starts, and its setup.
    pub(super) next: RefCell<Option<(u64, Setup)>>,
    /// Whether the driver has allowed the next connection attempt.
    pub(super) may_dial: Cell<bool>,
}

impl Client {
    /// Creates the app's client.
    pub(super) fn new(host: &mut Host) -> Rc<Self> {
        let setup = Setup {
            relays: Vec::from_iter(host.has_relay.then(|| host.relay_address())),
            login: (!host.is_guest).then(|| login(host)),
            ..Setup::default()
        };
        Self::with_setup(host, setup, Rc::default())
    }

    pub(super) fn with_setup(
        host: &mut Host,
        setup: Setup,
        process: Rc<driver::Process>,
    ) -> Rc<Self> {
        let profile = host.setup.profile;
        let mut options = match profile {
            Profile::Browser => Options::BROWSER,
            Profile::Native => Options::NATIVE,
        };
        options.settings = host.settings();
        host.disk.relays = setup.relays.join(" ");
        let folder = (profile == Profile::Native).then_some(host.user);
        let connection = host.disk.open(folder);
        Rc::new_cyclic(|me| Self {
            driver: Driver::new(me.clone(), host.config(), setup, options, process.clone()),
            profile,
            host: RefCell::new(host.spare()),
            clocks: Cell::default(),
            rng: host.rng.fork(),
            tasks: Tasks::default(),
            timer: Cell::new(None),
            sleepers: RefCell::default(),
            connection,
            store: RefCell::default(),
            cached_acks: RefCell::default(),
            is_restarting: Cell::new(false),
            has_token_source: Cell::new(!host.is_guest),
            is_dialling: Cell::new(false),
            has_joined: Cell::new(true),
            tab_link: Cell::new(None),
            replaced: RefCell::default(),
            link: Cell::new(None),
            is_first_attempt: Cell::new(true),
            early_dial: Cell::new(None),
            errors: Rc::default(),
            unreadable: RefCell::default(),
            opening: RefCell::default(),
            calls: CallOrder::default(),
            process,
            next: RefCell::default(),
            may_dial: Cell::new(false),
        })
    }

    /// Borrows the device's host. The driver must not be called meanwhile.
    pub(super) fn host(&self) -> RefMut<'_, Host> {
        self.host.borrow_mut()
    }

    pub(super) fn read_clocks(&self, host: &Host) {
        self.clocks
            .set((host.now, host.time(), Time::from_millis(host.wall_ms())));
    }

    /// Lends the client its host for a call.
    pub(super) fn with_host<R>(&self, host: &mut Host, call: impl FnOnce() -> R) -> R {
        self.read_clocks(host);
        std::mem::swap(host, &mut self.host());
        let result = call();
        std::mem::swap(host, &mut self.host());
        result
    }

    /// Gives the driver the app's keys, if its notebook is encrypted.
    pub(super) fn install_keys(&self) {
        let host = self.host();
        let (scope, keys) = (
            host.notebook().prefix,
            vault::keys(host.newest_key, host.odd_key),
        );
        drop(host);
        if encryption::is_reserved(scope) {
            self.set_cipher(scope, vault::cipher(scope, &keys, self.rng.fork()));
            let stored = self.host().disk.contents().query(queries::key_history);
            self.exchange_key_history(&stored);
        }
    }

    /// Returns the lock of the tab that downloads for the workspace.
    fn leader(&self) -> Lock {
        self.host().disk.leader().clone()
    }

    /// Runs the tasks that can continue.
    pub(super) fn run_tasks(&self) {
        self.connection.run_tasks();
        if self.options().works_in_turns {
            self.settle(&self.tasks);
        }
        while self.connection.run_tasks() || self.tasks.has_due() {
            self.tasks.run();
        }
    }

    /// Ends the next transaction at once, and runs what follows. Returns whether there was one.
    pub(super) fn hurry_disk(&self) -> bool {
        let has_replied = self.connection.reply();
        self.run_tasks();
        has_replied
    }

    /// Ends the transactions that have begun.
    pub(super) fn finish_transactions(&self) {
        for _ in 0..self.connection.running() {
            self.hurry_disk();
        }
    }

    /// Waits until a true time.
    pub(super) async fn sleep_until(&self, due: u64) {
        poll_fn(|context| {
            if self.clocks.get().0 >= due {
                return Poll::Ready(());
            }
            self.sleepers
                .borrow_mut()
                .push((due, context.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    fn post(&self, link: LinkId, frame: Option<Frame>) {
        self.host()
            .effects
            .push(if self.tab_link.get() == Some(link) {
                Effect::SendToTab(link, frame)
            } else {
                Effect::Send(link, frame)
            });
    }

    /// Leaves the channel between the tabs.
    pub(super) fn leave_tabs(&self) {
        self.has_joined.set(false);
        if let Some(link) = self.tab_link.take() {
            self.host().effects.push(Effect::SendToTab(link, None));
            self.disconnected(link);
        }
    }

    pub(super) fn notify(&self, notice: TabNotice) {
        let mut host = self.host();
        if host.has_sibling && self.has_joined.get() {
            host.effects.push(Effect::Notify(notice));
        }
    }

    /// Reports a document that has just been opened, if it lacks changes of the background document that it has replaced.
    pub(super) fn check_replacement(&self, document: &Content) {
        let is_behind = self.replaced.take().is_some_and(|(name, version)| {
            name == document.name && !document.doc.borrow().version().includes(&version)
        });
        if is_behind && document.is_persistent() {
            let effect = Effect::OpenedBehind(document.name.clone());
            self.host().effects.push(effect);
        }
    }

    /// Returns the true time at which the disk next answers, or a task wakes.
    pub(super) fn next_disk_event(&self) -> Option<u64> {
        let sleepers = self.sleepers.borrow();
        sleepers
            .iter()
            .map(|(due, _)| *due)
            .chain(self.connection.next_reply())
            .min()
    }

    /// Ends the transactions and sleeps that are due at a true time.
    pub(super) fn run_disk(&self, now: u64) {
        while self.connection.next_reply().is_some_and(|due| due <= now) {
            self.hurry_disk();
        }
        for (_, waker) in self
            .sleepers
            .borrow_mut()
            .extract_if(.., |(due, _)| *due <= now)
        {
            waker.wake();
        }
    }
}

/// Calls the app's token function. Only the browser reads the token's user, because a data folder has only one.
pub(super) fn login(host: &mut Host) -> Login {
    let issued = host.login();
    let is_browser = host.setup.profile == Profile::Browser;
    Login {
        token: String::from_utf8(issued.token).expect("a token is text"),
        user: is_browser.then(|| issued.user.name().to_owned()),
        identity: format!("{:?}", (issued.user, issued.right, issued.shares)),
        expires: Some(issued.expires),
        clock_lag: std::time::Duration::ZERO,
    }
}

impl Deref for Client {
    type Target = Driver<Self>;

    fn deref(&self) -> &Driver<Self> {
        &self.driver
    }
}

impl io::Shell for Client {
    type Content = Content;
    type Handle = Handle;
    type Index = Index;

    fn create(
        &self,
        _: &Weak<Content>,
        state: driver::Document<Self>,
        decoded: Decoded,
        _: Option<Handle>,
    ) -> Content {
        Content::new(state, decoded)
    }
}

impl io::Host for Client {
    type Error = Failure;

    fn now(&self) -> Time {
        self.clocks.get().1
    }

    fn system_time(&self) -> Time {
        self.clocks.get().2
    }

    fn random(&self) -> u64 {
        // These bits also serve as a replica ID.
        self.rng.replica().get()
    }

    fn set_timer(&self, due: Option<Time>) {
        self.timer.set(due);
    }

    fn spawn_task(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.tasks.spawn(task);
    }

    fn has_token_source(&self) -> bool {
        self.has_token_source.get()
    }

    async fn request_login(&self) -> Result<Option<Login>, Failure> {
        Ok(Some(login(&mut self.host())))
    }

    fn on(&self, event: HostEvent<'_>) {
        match event {
            HostEvent::Notice(notice) => self.on_notice(notice),
            HostEvent::UploadRound => self.host().retries_files = true,
            HostEvent::Written(name) => self.notify(TabNotice::Written(name.clone())),
            HostEvent::EditedClosed(name) => self.notify(TabNotice::Stored(name.clone())),
            HostEvent::End(next) => {
                self.leave_tabs();
                let delay = |it: &Setup| it.restart.map_or(0, |it| it.delay.as_millis() as u64);
                let now = self.host().now;
                self.next.replace(next.map(|it| (now + delay(&it), *it)));
            }
            HostEvent::UnstorableChange | HostEvent::LeaseReplaced(_) | HostEvent::Refused(..) => {}
        }
    }
}

impl Client {
    fn on_notice(&self, notice: Notice) {
        let mut errors = self.errors.0.borrow_mut();
        match notice {
            Notice::Saved { document, .. }
                if self
                    .core()
                    .status(&document)
                    .is_some_and(|it| it.unsent == 0) =>
            {
                errors.remove(&document);
            }
            Notice::Problem {
                document: Some(name),
                error,
                impact: Impact::Document,
                ..
            } => {
                match error.code {
                    ErrorCode::KEY_MISSING => self.host().effects.push(Effect::KeyMissing),
                    ErrorCode::DECRYPTION_FAILED => self
                        .host()
                        .effects
                        .push(Effect::DecryptionFailed(name.clone(), error)),
                    _ => {}
                }
                // The core does not report a retry that gets the same error.
                let is_held = self.document(&name).is_some_and(|it| !it.is_background());
                let earlier = errors.get(&name).and_then(|(_, told)| *told);
                errors.insert(
                    name,
                    (error.code, if is_held { Some(error.code) } else { earlier }),
                );
            }
            Notice::UploadAbandoned(name) => self.host().abandoned(&self.core(), &name),
            Notice::Event(Event::LateReferences { document, hashes }) => {
                self.host().queue_again(&document, &hashes);
            }
            Notice::RelayLostData => self.host().has_lost_data = true,
            _ => {}
        }
    }
}

/// The world dials, with the protocol's backoff.
impl io::Network for Client {
    fn send(&self, link: LinkId, _: Option<Channel>, frame: Frame) {
        self.post(link, Some(frame));
    }

    fn disconnect(&self, link: LinkId, _: u16, _: ErrorCode) {
        self.post(link, None);
        if self.tab_link.get() == Some(link) {
            self.tab_link.set(None);
        } else {
            self.is_first_attempt.set(false);
        }
    }

    fn dial(&self) {
        if self.options().settings.has_relay && !self.is_dialling.replace(true) {
            self.is_first_attempt.set(true);
        }
    }

    fn connect(&self, _: usize) {
        self.may_dial.set(true);
    }

    fn rejoin_tabs(&self) {
        self.leave_tabs();
        let client = self.shell();
        self.tasks.spawn(Box::pin(async move {
            let _every_write_is_fenced_too = io::Storage::apply_removals(&*client).await;
            if !client.is_suspended() {
                client.has_joined.set(true);
                client.dial_relays();
            }
        }));
    }

    fn dial_early(&self, skips_delay: bool) -> bool {
        if self.is_dialling.get() && (skips_delay || self.link.get().is_some()) {
            self.is_first_attempt.set(true);
            if self.link.get().is_none() {
                self.early_dial.set(Some(self.host().now));
            }
        }
        io::Network::is_first_attempt(self)
    }

    fn hang_up(&self) {
        self.early_dial.take();
        self.is_dialling.set(false);
        if let Some(link) = self.link.take() {
            self.host().effects.push(Effect::Send(link, None));
            self.disconnected(link);
        }
    }

    fn is_first_attempt(&self) -> bool {
        self.is_dialling.get() && self.is_first_attempt.get()
    }
}
