//! The client: the core, store, replica ID lease and links that documents with the same [`Setup`] share.

pub(crate) mod account;
pub(crate) mod background;
pub(crate) mod driver;
pub(crate) mod early_changes;
pub(crate) mod eviction;
pub(crate) mod inbox;
pub(crate) mod links;
pub(crate) mod opening;
pub(crate) mod page_lifecycle;
pub(crate) mod recovery;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};

use driftwood_client_core::Core;
use driftwood_sync::{Config, DocumentName, Input, LinkId, NodeId, Role, Time};
use js_sys::{Function, Promise};
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

use crate::net::socket::Socket;
use crate::net::tabs::Tabs;
use crate::platform::error::Failure;
use crate::platform::host::{self, Listener, Timer};
use crate::runtime::client::driver::Clock;
use crate::runtime::client::early_changes::Guard;
use crate::runtime::client::inbox::Inbox;
use crate::runtime::client::recovery::Recovery;
use crate::runtime::document::events::Event;
use crate::runtime::document::Document;
use crate::runtime::retained;
use crate::runtime::status::State;
use crate::runtime::workspace::Workspaces;
use crate::setup::Setup;
use crate::storage::replica_pool::{self, Lease};
use crate::storage::store::Store;
use crate::util::sorted_map::SortedMap;

thread_local! {
    static CLIENTS: RefCell<Vec<Rc<Client>>> = const { RefCell::new(Vec::new()) };
}

/// The other end of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    /// A relay, identified by its index in the client's list of relay addresses.
    Relay(usize),
    /// A sibling tab.
    Tab(String),
}

/// The sync state, storage and connections that all documents opened with the same options share.
pub(crate) struct Client {
    pub(crate) setup: RefCell<Setup>,
    pub(crate) core: RefCell<Core>,
    pub(crate) documents: RefCell<SortedMap<DocumentName, Rc<Document>>>,
    pub(crate) pumping: Cell<bool>,
    pub(crate) clock: Clock,
    pub(crate) deadline: Cell<Option<Time>>,
    pub(crate) timer: Timer,
    pub(crate) links: RefCell<SortedMap<LinkId, Endpoint>>,
    pub(crate) next_link: Cell<u64>,
    pub(crate) sockets: RefCell<Vec<Rc<Socket>>>,
    pub(crate) traffic: RefCell<links::Traffic>,
    pub(crate) inbox: Inbox,
    /// Whether the app has switched the relay connections off.
    pub(crate) offline: Cell<bool>,
    pub(crate) tabs: RefCell<Option<Rc<Tabs>>>,
    pub(crate) store: RefCell<Option<Rc<Store>>>,
    /// Why the store could not be opened.
    pub(crate) store_failure: RefCell<Option<Failure>>,
    pub(crate) lease: RefCell<Option<Lease>>,
    pub(crate) guards: RefCell<Vec<Rc<Guard>>>,
    /// Whether the page is suspended after a `pagehide` event; see [`crate::runtime::client::page_lifecycle`].
    pub(crate) suspended: Cell<bool>,
    /// The connection state that the documents last reported.
    pub(crate) reported: Cell<Option<(State, usize)>>,
    /// The number of holds on the client, such as documents that are open or being opened. At 0 the client shuts down.
    holders: Cell<usize>,
    /// Whether the client has shut down, because its last hold was released.
    pub(crate) ended: Cell<bool>,
    /// The timer that stores relay acknowledgements in batches.
    pub(crate) acks: Timer,
    /// Whether the client is being kept running for background uploads or downloads.
    works_in_background: Cell<bool>,
    /// The JavaScript object through which attachments are stored and uploaded.
    pub(crate) js_handle: OnceCell<JsValue>,
    pub(crate) workspaces: Workspaces,
    /// The app's function that supplies a new token. It returns a promise of a `Login`.
    pub(crate) token_provider: RefCell<Option<Function>>,
    pub(crate) recovery: Recovery,
    /// The `resolve` functions of the promises that wait for the next storage or protocol event.
    pub(crate) waiting: RefCell<Vec<Function>>,
    pub(crate) listeners: RefCell<Vec<Listener>>,
    ready: RefCell<Option<Promise>>,
    me: Weak<Client>,
}

impl Client {
    /// Finds or starts the client for a setup. The caller must [`release`](Self::release) it.
    pub(crate) async fn get(setup: Setup) -> Result<Rc<Self>, Failure> {
        let shared = CLIENTS.with_borrow(|clients| {
            let mut clients = clients.iter().filter(|_| !setup.isolated);
            clients
                .find(|it| it.setup.borrow().shares_client_with(&setup))
                .cloned()
        });
        let client = shared.unwrap_or_else(|| {
            let client = Self::new(setup.clone());
            if !setup.isolated {
                CLIENTS.with_borrow_mut(|clients| clients.push(client.clone()));
            }
            client
        });
        if let Some(login) = setup.login {
            client.offer_login(login);
        }
        client.holders.set(client.holders.get() + 1);
        let ready = client
            .ready
            .borrow_mut()
            .get_or_insert_with(|| {
                let client = client.clone();
                host::promise(async move {
                    client.start().await?;
                    Ok(JsValue::UNDEFINED)
                })
            })
            .clone();
        match JsFuture::from(ready).await {
            Ok(_) => Ok(client),
            Err(error) => {
                client.end();
                Err(Failure::from_js(&error))
            }
        }
    }

    fn new(setup: Setup) -> Rc<Self> {
        let mut config = Config::new(Role::Client, NodeId(host::random_u64()));
        config.token = setup
            .login
            .as_ref()
            .map(|login| login.token.clone().into_bytes());
        config.agent = String::from(concat!("driftwood-sync/", env!("CARGO_PKG_VERSION")));
        // Lift the limit on documents per connection: only this app's other tabs can open documents on this client.
        config.limits.documents = usize::MAX;
        Rc::new_cyclic(|me: &Weak<Self>| {
            let callback = |run: fn(Rc<Self>)| {
                let me = me.clone();
                move || {
                    if let Some(client) = me.upgrade() {
                        run(client);
                    }
                }
            };
            Self {
                core: RefCell::new(Core::new(config, setup.settings())),
                setup: RefCell::new(setup),
                documents: RefCell::default(),
                pumping: Cell::new(false),
                clock: Clock::default(),
                deadline: Cell::new(None),
                timer: Timer::new(callback(|client| {
                    client.deadline.set(None);
                    client.input(Input::Tick);
                })),
                links: RefCell::default(),
                next_link: Cell::new(1),
                sockets: RefCell::default(),
                traffic: RefCell::default(),
                inbox: Inbox::new(callback(|client| client.inbox_turn())),
                offline: Cell::new(false),
                tabs: RefCell::default(),
                store: RefCell::default(),
                store_failure: RefCell::default(),
                lease: RefCell::default(),
                guards: RefCell::default(),
                suspended: Cell::new(false),
                reported: Cell::new(None),
                holders: Cell::new(0),
                ended: Cell::new(false),
                acks: Timer::new(callback(|client| client.put_acks())),
                works_in_background: Cell::new(false),
                js_handle: OnceCell::new(),
                workspaces: Workspaces::new(Timer::new(callback(|client| {
                    client.announce_written();
                }))),
                token_provider: RefCell::default(),
                recovery: Recovery::new(Timer::new(callback(Self::recover))),
                waiting: RefCell::default(),
                listeners: RefCell::default(),
                ready: RefCell::default(),
                me: me.clone(),
            }
        })
    }

    async fn start(self: &Rc<Self>) -> Result<(), Failure> {
        // Connect first, so that the relay's handshake runs while storage is being opened.
        self.make_sockets();
        self.dial();
        let memory = self.setup.borrow().memory;
        if !memory {
            match self.connect_store(0.0).await {
                Ok(_) => self.remember_user(),
                Err(failure) if failure.code == "FORMAT_TOO_NEW" => return Err(failure),
                // A wrong path or a damaged folder must not look like an empty document.
                Err(failure) if self.setup.borrow().adapter.is_some() => return Err(failure),
                Err(failure) => *self.store_failure.borrow_mut() = Some(failure),
            }
        }
        let lease = match self.store().and_then(|store| store.database()) {
            Some(database) => replica_pool::lease(&database, None).await,
            None => Lease::for_session(),
        };
        *self.lease.borrow_mut() = Some(lease);
        self.watch_page();
        self.join_tabs();
        Ok(())
    }

    fn make_sockets(&self) {
        let setup = self.setup.borrow();
        let sockets = setup.relays.iter().enumerate().map(|(index, url)| {
            let weak = self.me.clone();
            let database = (!setup.isolated).then(|| setup.database());
            Socket::new(url, database, move |event| {
                if let Some(client) = weak.upgrade() {
                    client.socket_event(index, event);
                }
            })
        });
        *self.sockets.borrow_mut() = sockets.collect();
    }

    /// The clients that work on a database.
    pub(crate) fn of_database(database: &str) -> Vec<Rc<Self>> {
        let mut clients = CLIENTS.with_borrow(Clone::clone);
        clients.retain(|client| client.setup.borrow().database() == database);
        clients
    }

    pub(crate) fn join_tabs(&self) {
        let setup = self.setup.borrow().clone();
        if setup.isolated {
            return;
        }
        let weak = self.me.clone();
        // The tab takes a new random name on each join, so that messages addressed to its earlier links are ignored.
        let me = host::random_u64().to_string();
        *self.tabs.borrow_mut() = Tabs::join(
            &setup.database(),
            setup.owner().as_deref(),
            me,
            move |event| {
                if let Some(client) = weak.upgrade() {
                    client.tab_event(event);
                }
            },
        );
        for document in self.all_documents() {
            self.declare_owner(&document);
        }
    }

    /// Connects to the relays, unless the client is offline or suspended.
    pub(crate) fn dial(&self) {
        if !self.offline.get() && !self.suspended.get() {
            self.sockets.borrow().iter().for_each(Socket::start);
        }
    }

    /// Disconnects from the relays.
    pub(crate) fn disconnect_relays(&self) {
        self.sockets
            .borrow()
            .iter()
            .for_each(|socket| socket.stop());
        self.drop_links(&|endpoint| matches!(endpoint, Endpoint::Relay(_)));
        self.publish_connectivity();
        self.wake();
    }

    pub(crate) fn set_offline(&self, off: bool) {
        self.offline.set(off);
        if off {
            self.disconnect_relays();
        } else {
            self.dial();
            self.publish_connectivity();
        }
    }

    pub(crate) fn leave_tabs(&self) {
        self.announce_written();
        self.close_guards(&|_| true);
        if let Some(tabs) = self.tabs.take() {
            tabs.leave();
        }
    }

    /// Emits an event on every open document and workspace.
    pub(crate) fn emit_all(&self, event: &dyn Fn() -> Event) {
        for document in self.all_documents() {
            document.emit(event());
        }
        self.workspaces.emit(&event());
    }

    /// A copy of the list of open documents, so that the caller may close them while iterating.
    pub(crate) fn all_documents(&self) -> Vec<Rc<Document>> {
        self.documents.borrow().values().cloned().collect()
    }

    /// The persistent store, or `None` if storage is disabled or not available yet.
    pub(crate) fn store(&self) -> Option<Rc<Store>> {
        self.store.borrow().clone()
    }

    pub(crate) fn weak(&self) -> Weak<Self> {
        self.me.clone()
    }

    pub(crate) fn shared(&self) -> Rc<Self> {
        self.me.upgrade().expect("a client lives in an Rc")
    }

    /// Keeps the client running until [`Self::release`].
    pub(crate) fn retain(&self) -> Rc<Self> {
        self.holders.set(self.holders.get() + 1);
        self.shared()
    }

    /// Waits for the next storage or protocol event, for at most `ms` milliseconds.
    pub(crate) async fn activity(&self, ms: f64) {
        let client = self.shared();
        let timeout = Timer::new(move || client.wake());
        timeout.set(ms);
        self.next_activity().await;
    }

    pub(crate) fn wake(&self) {
        for resolve in self.waiting.take() {
            let _ = resolve.call0(&JsValue::UNDEFINED);
        }
    }

    /// Drops one hold on the client. The last one shuts it down.
    pub(crate) fn release(self: &Rc<Self>) {
        self.holders.set(self.holders.get() - 1);
        if self.holders.get() == 0 {
            self.end();
        }
    }

    /// Closes all links and cancels all timers.
    fn end(self: &Rc<Self>) {
        CLIENTS.with(|clients| {
            clients
                .borrow_mut()
                .retain(|client| !Rc::ptr_eq(client, self));
        });
        self.ended.set(true);
        self.listeners.borrow_mut().clear();
        self.disconnect_relays();
        self.leave_tabs();
        self.timer.cancel();
        self.acks.cancel();
        self.recovery.timer.cancel();
        if let Some((name, _)) = retained::unsent_for(&self.setup.borrow()).first() {
            // All documents are closed, so this warning cannot be an event and goes to the console.
            host::warn(&format!(
                "driftwood-sync: \"{}\" was closed with unsent changes that exist only in memory; open it again and wait until it is saved",
                name.as_str()
            ));
        }
        self.suspended.set(true);
        self.settle_suspension();
    }
}
