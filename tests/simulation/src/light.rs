//! A client on the driver whose storage, if it has any, answers at once and never fails. Its owner carries its messages.

mod content;
mod storage;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Deref;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_client_core::ComparisonState;
use driftwood_client_core::driver::io::{self, HostEvent};
use driftwood_client_core::driver::{Document, Driver, Login, Options, Setup, StorageEvent, Tasks};
use driftwood_crdt::{Doc, VersionVector};
use driftwood_sync::{
    Channel, Config, DocumentName, ErrorCode, Frame, Input, LinkId, NodeId, Role, Time,
};

pub(crate) use self::content::Content;
pub(crate) use self::storage::{Copy, Index};
use crate::device::Failure;
use crate::rng::Rng;

pub(crate) struct Client {
    driver: Driver<Self>,
    rng: Rng,
    now: Cell<Time>,
    tasks: Tasks,
    link: Cell<Option<LinkId>>,
    /// The messages to send. `None` closes the connection.
    pub(crate) outgoing: RefCell<Vec<Option<Frame>>>,
    pub(crate) copies: RefCell<BTreeMap<DocumentName, Copy>>,
    /// The deltas that were stored, in order.
    pub(crate) appended: RefCell<Vec<(DocumentName, Arc<[u8]>)>>,
    /// The stored versions that the driver has yet to hear of.
    flushed: RefCell<Vec<(DocumentName, VersionVector)>>,
    comparison: RefCell<Option<ComparisonState>>,
}

impl Client {
    /// Starts a client, which runs until it is [released](Driver::release).
    pub(crate) fn start(token: String, has_storage: bool, now_ms: u64, rng: Rng) -> Rc<Self> {
        let config = Config::new(Role::Client, NodeId(rng.next()));
        let setup = Setup {
            relays: vec!["relay".to_owned()],
            login: Some(Login::opaque(token)),
            memory: !has_storage,
            ..Setup::default()
        };
        let client = Rc::new_cyclic(|me| Self {
            driver: Driver::new(me.clone(), config, setup, Options::BROWSER, Rc::default()),
            rng,
            now: Cell::new(Time::from_millis(now_ms)),
            tasks: Tasks::default(),
            link: Cell::new(None),
            outgoing: RefCell::default(),
            copies: RefCell::default(),
            appended: RefCell::default(),
            flushed: RefCell::default(),
            comparison: RefCell::default(),
        });
        let held = client.retain();
        let started = client.complete(async move { held.driver.start().await });
        started.expect("the client starts");
        client
    }

    /// Runs an operation that waits for nothing but the storage.
    pub(crate) fn complete<T: 'static>(&self, operation: impl Future<Output = T> + 'static) -> T {
        let result = Rc::new(Cell::new(None));
        let slot = result.clone();
        (self.tasks).spawn(Box::pin(async move { slot.set(Some(operation.await)) }));
        self.settle();
        result.take().expect("the operation has ended")
    }

    /// Opens a document for the app.
    pub(crate) fn open_document(&self, name: &DocumentName) -> Rc<Content> {
        let (client, name) = (self.retain(), name.clone());
        let opened = self.complete(async move { client.open(name, Some(())).await });
        opened.expect("the document opens")
    }

    /// Sets the clock, and does the work that is due.
    pub(crate) fn set_time(&self, now_ms: u64) {
        self.now.set(Time::from_millis(now_ms));
        self.run_overdue_timer();
        self.settle();
    }

    /// Reports a new connection, or with `None` the end of the present one.
    pub(crate) fn set_link(&self, link: Option<LinkId>) {
        if let Some(previous) = self.link.replace(link) {
            self.disconnected(previous);
        }
        if let Some(link) = link {
            self.connected(link, Some(0));
        }
        self.settle();
    }

    pub(crate) fn receive(&self, frame: &Frame) {
        if let Some(link) = self.link.get() {
            let bytes = frame.to_vec();
            self.input(Input::Received { link, bytes });
            self.settle();
        }
    }

    /// Runs the tasks, and reports their writes as durable.
    pub(crate) fn settle(&self) {
        while self.tasks.has_due() || !self.flushed.borrow().is_empty() {
            self.tasks.run();
            let versions = self.flushed.take();
            if !versions.is_empty() {
                self.on_storage_event(StorageEvent::Flushed(versions));
            }
        }
    }

    /// Drops everything that refers to the client, because its process ends.
    pub(crate) fn kill(&self) {
        self.tasks.clear();
        self.abandon();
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
    type Index = Index;

    fn create(&self, _: &Weak<Content>, state: Document<Self>, doc: Doc, _: Option<()>) -> Content {
        let doc = RefCell::new(doc);
        Content { state, doc }
    }
}

impl io::Host for Client {
    type Error = Failure;

    fn now(&self) -> Time {
        self.now.get()
    }

    fn system_time(&self) -> Time {
        self.now.get()
    }

    fn random(&self) -> u64 {
        // These bits also serve as a replica ID.
        self.rng.replica().get()
    }

    /// [`Client::set_time`] runs the timer.
    fn set_timer(&self, _: Option<Time>) {}

    fn spawn_task(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.tasks.spawn(task);
    }

    fn has_token_source(&self) -> bool {
        false
    }

    async fn request_login(&self) -> Result<Option<Login>, Failure> {
        Ok(None)
    }

    fn on(&self, _: HostEvent<'_>) {}
}

/// The owner decides when the client is connected.
impl io::Network for Client {
    fn send(&self, _: LinkId, _: Option<Channel>, frame: Frame) {
        self.outgoing.borrow_mut().push(Some(frame));
    }

    fn disconnect(&self, _: LinkId, _: u16, _: ErrorCode) {
        self.link.set(None);
        self.outgoing.borrow_mut().push(None);
    }

    fn dial(&self) {}

    fn dial_early(&self, _: bool) -> bool {
        false
    }

    fn hang_up(&self) {
        if let Some(link) = self.link.take() {
            self.outgoing.borrow_mut().push(None);
            self.disconnected(link);
        }
    }

    fn is_first_attempt(&self) -> bool {
        self.link.get().is_some()
    }
}
