//! Implements the driver's traits in memory: the clock, the token function and the connection.

mod content;
mod storage;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{poll_fn, Future};
use std::ops::Deref;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Poll, Waker};

use driftwood_client_core::driver::{self, io, Driver, Login, Options, Setup, Tasks};
use driftwood_client_core::{Impact, Notice};
use driftwood_crdt::{EditError, MergeError};
use driftwood_sync::{
    ChangeKind, Channel, DocumentName, ErrorCode, Event, Frame, LinkId, ProtocolError, Time,
    WorkspaceEntry,
};

pub(super) use self::content::Content;
use super::disk::StoredCopy;
use super::{Effect, Host};
use crate::content::Edit;
use crate::rng::Rng;
use crate::story::Profile;

/// An error that the app gets.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    Protocol(ProtocolError),
    Disk,
    Driver(Box<driver::Error<Self>>),
}

impl From<ProtocolError> for Failure {
    fn from(error: ProtocolError) -> Self {
        Self::Protocol(error)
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

/// Collects a workspace's events for the app's index.
#[derive(Default)]
pub(super) struct Listener {
    /// The documents whose entry in the index is out of date.
    pub(super) written: RefCell<BTreeSet<DocumentName>>,
    pub(super) is_awake: Cell<bool>,
    pub(super) needs_scan: Cell<bool>,
    pub(super) has_new_listing: Cell<bool>,
    pub(super) errors: Rc<Errors>,
}

impl io::Listener<Failure> for Listener {
    fn wake(&self) {
        self.is_awake.set(true);
    }

    fn entry(&self, _: &WorkspaceEntry, _: Option<ChangeKind>) {
        self.has_new_listing.set(true);
    }

    fn written(&self, name: &str) {
        let name = DocumentName::new(name).expect("a valid name");
        self.written.borrow_mut().insert(name);
        self.wake();
    }

    fn rescan(&self) {
        self.needs_scan.set(true);
        self.wake();
    }

    fn error(&self, error: Failure, _: bool) {
        self.errors.tell(&error);
    }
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
    /// The tasks that wait for the disk, each until a true time.
    sleepers: RefCell<Vec<(u64, Waker)>>,
    /// Whether the disk answers reads at once, because a story's step needs the result.
    pub(super) is_hurried: Cell<bool>,
    /// When the running transaction ends.
    commit_due: Cell<Option<u64>>,
    is_failing: Cell<bool>,
    pub(super) link: Cell<Option<LinkId>>,
    pub(super) is_first_attempt: Cell<bool>,
    pub(super) errors: Rc<Errors>,
    /// The documents whose content could not be read for the protocol.
    pub(super) unreadable: RefCell<Vec<DocumentName>>,
    /// The running deletions and restorations, for the ledger.
    pub(super) marks: RefCell<BTreeMap<DocumentName, Edit>>,
}

impl Client {
    pub(super) fn new(host: &mut Host) -> Rc<Self> {
        let profile = host.setup.profile;
        let mut options = match profile {
            Profile::Browser => Options::BROWSER,
            Profile::Native => Options::NATIVE,
        };
        options.settings = host.settings();
        let setup = Setup {
            relays: vec!["relay".to_owned()],
            login: Some(login(host)),
            ..Setup::default()
        };
        Rc::new_cyclic(|me| Self {
            driver: Driver::new(me.clone(), host.config(), setup, options, Rc::default()),
            profile,
            host: RefCell::new(host.spare()),
            clocks: Cell::default(),
            rng: host.rng.fork(),
            tasks: Tasks::default(),
            timer: Cell::new(None),
            sleepers: RefCell::default(),
            is_hurried: Cell::new(false),
            commit_due: Cell::new(None),
            is_failing: Cell::new(false),
            link: Cell::new(None),
            is_first_attempt: Cell::new(true),
            errors: Rc::default(),
            unreadable: RefCell::default(),
            marks: RefCell::default(),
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

    /// Runs the tasks that can continue.
    pub(super) fn run_tasks(&self) {
        if self.options().works_in_turns {
            self.settle(&self.tasks);
        }
        while self.tasks.has_due() {
            self.tasks.run();
        }
    }

    /// Waits for as long as a read takes. The native client's reads block.
    pub(super) async fn wait_for_disk(&self) {
        let due = self.host().after_disk_latency();
        poll_fn(|context| {
            if self.profile == Profile::Native
                || self.is_hurried.get()
                || self.clocks.get().0 >= due
            {
                return Poll::Ready(());
            }
            self.sleepers
                .borrow_mut()
                .push((due, context.waker().clone()));
            Poll::Pending
        })
        .await;
        // A read sees the transactions that began before it.
        self.finish_commit();
    }

    /// Returns the true time at which the disk next answers.
    pub(super) fn next_disk_event(&self) -> Option<u64> {
        let sleepers = self.sleepers.borrow();
        sleepers
            .iter()
            .map(|(due, _)| *due)
            .chain(self.commit_due.get())
            .min()
    }

    /// Ends the disk operations that are due at a true time.
    pub(super) fn run_disk(&self, now: u64) {
        if self.commit_due.get().is_some_and(|due| due <= now) {
            self.finish_commit();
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
        identity: format!("{} {:?}", issued.user.name(), issued.right),
        expires: Some(issued.expires),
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
    type Handle = ();
    type Listener = Listener;

    fn create(
        &self,
        _: &Weak<Content>,
        state: driver::Document<Self>,
        copy: StoredCopy,
        handle: Option<()>,
    ) -> Content {
        Content::new(state, &copy, handle.is_some())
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
        true
    }

    async fn request_login(&self) -> Result<Option<Login>, Failure> {
        Ok(Some(login(&mut self.host())))
    }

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
                self.host().queue_again(&document, &hashes)
            }
            Notice::RelayLostData => self.host().has_lost_data = true,
            _ => {}
        }
    }

    fn on_upload_round(&self) {
        self.host().retries_files = true;
    }
}

/// The world dials, with the protocol's backoff.
impl io::Network for Client {
    fn send(&self, link: LinkId, _: Option<Channel>, frame: Frame) {
        self.host().effects.push(Effect::Send(link, Some(frame)));
    }

    fn disconnect(&self, link: LinkId, _: u16, _: ErrorCode) {
        self.is_first_attempt.set(false);
        self.host().effects.push(Effect::Send(link, None));
    }

    fn dial(&self) {}

    fn hang_up(&self) {
        if let Some(link) = self.link.take() {
            self.host().effects.push(Effect::Send(link, None));
            self.disconnected(link);
        }
    }

    fn is_first_attempt(&self) -> bool {
        self.is_first_attempt.get()
    }
}
