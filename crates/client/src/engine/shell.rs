//! Implements the driver's traits on the data folder and Tokio.
//!
//! Storage blocks, so each of its futures is ready when it is first polled. The driver must not be called while the cache is borrowed.

mod content;
mod replacement;
mod storage;
mod vaults;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::ops::Deref;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use driftwood_client_core::driver::io::{HostEvent, WorkspaceEvent};
use driftwood_client_core::driver::{self, Driver, Follow, Login, Options, Setup, Tasks, io};
use driftwood_crdt::VersionVector;
use driftwood_net::connection::{Links, TokenSource, token_expiry, token_grants};
use driftwood_net::{clock, random};
use driftwood_sync::{
    Channel, Config, DocumentName, ErrorCode, Frame, LinkId, NodeId, Role, Scope, Time,
};
use tokio::task::JoinHandle;

use self::content::Content;
pub(super) use self::storage::Pool;
use self::vaults::Vaults;
use super::Settings;
use super::cache::{Cache, Report};
use super::uplink::Uplink;
use crate::driver::connections::{Connections, Incoming};
use crate::error::{Error, Result};
use crate::event::{Change, Subscribers, WorkspaceChange};
use crate::refused::RefusedWork;
use crate::status::Connection;
use crate::storage::Storage;

/// A document's local deltas that have gone to the protocol, with its change events up to them.
pub(super) type Commits = (DocumentName, Vec<Arc<[u8]>>, Vec<Change>);

/// A repo's driver and its environment.
pub(super) struct Shell {
    driver: Driver<Self>,
    pub(super) cache: RefCell<Cache>,
    pub(super) connections: RefCell<Connections>,
    pub(super) uplink: RefCell<Uplink>,
    pub(super) pool: RefCell<Pool>,
    pub(super) commits: RefCell<Vec<Commits>>,
    pub(super) vaults: Vaults,
    pub(super) tasks: Tasks,
    pub(super) timer: Cell<Option<Time>>,
    /// The last call of the token callback for an open connection.
    renewal: RefCell<Option<JoinHandle<()>>>,
    /// Whether the driver has been told that a write has failed, and not yet that one has succeeded.
    is_failing: Cell<bool>,
    /// Whether the folder has just passed to another relay without a probe, because of `Options::new_relay`.
    pub(super) has_moved: Cell<bool>,
}

/// Wraps a token. Its user is not read, because a data folder has only one.
pub(super) fn login(token: String) -> Login {
    Login {
        expires: token_expiry(&token),
        identity: token_grants(&token).unwrap_or_else(|| token.clone()),
        ..Login::opaque(token)
    }
}

impl Shell {
    pub(super) fn new(storage: Storage, settings: Settings, pool: Pool) -> (Rc<Self>, Incoming) {
        let mut config = Config::new(Role::Client, NodeId(random()));
        config.agent = settings.agent.unwrap_or(config.agent);
        let (mut connections, incoming) = Connections::new(config.limits.clone());
        connections.tokens = settings.token_source.map(TokenSource::without_renewal);
        connections.trust = settings.trust;
        let setup = Setup {
            // `connect` sets the address.
            relays: vec![String::new()],
            login: settings.token.map(login),
            new_relay: settings.new_relay,
            ..Setup::default()
        };
        let options = Options {
            follow: if settings.selective {
                Follow::Selected
            } else {
                Follow::All
            },
            ..Options::NATIVE
        };
        let shell = Rc::new_cyclic(|me| Self {
            driver: Driver::new(me.clone(), config, setup, options, Rc::default()),
            vaults: Vaults::new(&storage),
            cache: RefCell::new(Cache::new(storage)),
            connections: RefCell::new(connections),
            uplink: RefCell::default(),
            pool: RefCell::new(pool),
            commits: RefCell::default(),
            tasks: Tasks::default(),
            timer: Cell::new(None),
            renewal: RefCell::default(),
            is_failing: Cell::new(false),
            has_moved: Cell::new(false),
        });
        for prefix in &*shell.vaults.coverage.plain_prefixes {
            shell.allow_plain(Scope::Prefix(prefix.as_str().into()));
        }
        (shell, incoming)
    }

    /// Calls `method` if the relay is being dialled.
    fn with_relay<T: Default>(&self, method: impl FnOnce(&Links) -> T) -> T {
        let (uplink, connections) = (self.uplink.borrow(), self.connections.borrow());
        let links = uplink.url.as_ref().and_then(|it| connections.dialled(it));
        links.map_or_default(method)
    }

    fn report(&self, report: Report) {
        self.cache.borrow_mut().reports.push(report);
    }
}

impl Deref for Shell {
    type Target = Driver<Self>;

    fn deref(&self) -> &Driver<Self> {
        &self.driver
    }
}

/// The receiver of a workspace's changes.
#[derive(Default)]
pub(super) struct Listener {
    pub(super) subscribers: RefCell<Subscribers<WorkspaceChange>>,
}

impl io::Index<Shell> for Listener {
    fn tell(&self, event: WorkspaceEvent<'_, Error>) {
        if let WorkspaceEvent::Entry(entry, Some(kind)) = event {
            let document = entry.name().clone();
            (self.subscribers.borrow_mut()).send(&WorkspaceChange { document, kind });
        }
    }
}

impl io::Shell for Shell {
    type Content = Content;
    /// The app's handles [share](Driver::share) a document.
    type Handle = std::convert::Infallible;
    type Index = Listener;

    fn create(
        &self,
        _: &Weak<Content>,
        state: driver::Document<Self>,
        version: VersionVector,
        _: Option<Self::Handle>,
    ) -> Content {
        Content::new(state, version)
    }
}

impl io::Host for Shell {
    type Error = Error;

    fn now(&self) -> Time {
        clock::now()
    }

    fn system_time(&self) -> Time {
        clock::system()
    }

    fn random(&self) -> u64 {
        random()
    }

    fn set_timer(&self, due: Option<Time>) {
        self.timer.set(due);
    }

    fn spawn_task(&self, task: Pin<Box<dyn Future<Output = ()>>>) {
        self.tasks.spawn(task);
    }

    fn has_token_source(&self) -> bool {
        self.connections.borrow().tokens.is_some() && self.uplink.borrow().url.is_some()
    }

    /// The token arrives as an event of the connection.
    async fn request_login(&self) -> Result<Option<Login>> {
        let (connections, mut renewal) = (self.connections.borrow(), self.renewal.borrow_mut());
        let is_idle = renewal.as_ref().is_none_or(JoinHandle::is_finished);
        if let Some(tokens) = connections.tokens.clone().filter(|_| is_idle) {
            let links = connections.links.clone();
            *renewal = Some(tokio::spawn(async move { _ = tokens.renew(&links).await }));
        }
        drop((connections, renewal));
        // The call may fail, and must then be repeated.
        self.schedule_renewal();
        Ok(None)
    }

    fn on(&self, event: HostEvent<'_>) {
        match event {
            HostEvent::Notice(notice) => self.report(Report::Notice(notice)),
            HostEvent::UploadRound => self.report(Report::UploadRound),
            HostEvent::LeaseReplaced(forked) => self.report(Report::ReplicaChanged(forked)),
            HostEvent::Refused(_, Some(work)) => {
                self.report(Report::Refused(RefusedWork::new(work.clone())));
            }
            _ => {}
        }
    }
}

/// The connection task calls the token callback before each attempt, because it reports a failure as that attempt's reason.
impl io::Network for Shell {
    fn send(&self, link: LinkId, channel: Option<Channel>, frame: Frame) {
        if let Some(input) = self
            .connections
            .borrow_mut()
            .send_queues
            .send(link, channel, frame)
        {
            self.core_mut().handle(input);
        }
    }

    fn disconnect(&self, link: LinkId, code: u16, reason: ErrorCode) {
        self.connections
            .borrow_mut()
            .send_queues
            .close(link, code, reason);
    }

    fn dial(&self) {
        if let Some(url) = &self.uplink.borrow().url {
            let dialled = self.connections.borrow_mut().dial(url);
            dialled.expect("the URL was valid before");
        }
    }

    fn hang_up(&self) {
        self.uplink.borrow_mut().is_early = false;
        if let Some(url) = &self.uplink.borrow().url {
            self.connections.borrow_mut().hang_up(url);
        }
    }

    fn dial_early(&self, skips_delay: bool) -> bool {
        let is_dialling = self.with_relay(|it| it.dial_early(skips_delay));
        self.uplink.borrow_mut().is_early = is_dialling;
        is_dialling
    }

    fn handshake_steps(&self) -> u32 {
        self.with_relay(Links::handshake_steps)
    }

    fn is_first_attempt(&self) -> bool {
        let uplink = self.uplink.borrow();
        // The connection task reports a new connection just before the driver hears of it.
        uplink.is_early || matches!(uplink.link, Connection::Connecting | Connection::Online(_))
    }
}
