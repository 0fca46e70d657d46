//! Starts a client, shares it between documents, and shuts it down when its last hold is released.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};

use driftwood_client_core::Core;
use js_sys::Promise;
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::host::{self, Listener};
use crate::runtime::client::{
    account, erasures, links, page_lifecycle, siblings, stashing, storage, Client,
};
use crate::runtime::{identity, retained};
use crate::setup::Setup;
use crate::storage::replica_pool::{self, Lease};

thread_local! {
    static CLIENTS: RefCell<Vec<Rc<Client>>> = const { RefCell::new(Vec::new()) };
}

/// Whether a client is running, and what keeps it running.
#[derive(Default)]
pub(crate) struct Lifetime {
    client: Weak<Client>,
    /// Settles when the client has started.
    ready: RefCell<Option<Promise>>,
    /// The number of holds on the client, such as documents that are open or being opened. At 0 the client shuts down.
    holders: Cell<usize>,
    /// Whether background uploads or downloads have one of the holds.
    works_in_background: Cell<bool>,
    suspended: Cell<bool>,
    ended: Cell<bool>,
    /// The listeners for page lifecycle and network events.
    listeners: RefCell<Vec<Listener>>,
    js_handle: OnceCell<JsValue>,
}

impl Lifetime {
    pub(super) fn new(client: Weak<Client>) -> Self {
        Self {
            client,
            ..Self::default()
        }
    }

    /// A reference to the client for a callback.
    pub(crate) fn weak(&self) -> Weak<Client> {
        self.client.clone()
    }

    /// A reference to the client for a task. It does not keep the client running.
    pub(crate) fn shared(&self) -> Rc<Client> {
        self.client.upgrade().expect("a client lives in an Rc")
    }

    /// The JavaScript object through which attachments are stored and uploaded.
    pub(crate) fn js_handle(&self) -> &OnceCell<JsValue> {
        &self.js_handle
    }

    /// Keeps the client running until [`Self::release`].
    pub(crate) fn retain(&self) -> Rc<Client> {
        self.holders.set(self.holders.get() + 1);
        self.shared()
    }

    /// Drops one hold on the client. The last one shuts it down.
    pub(crate) fn release(&self) {
        self.holders.set(self.holders.get() - 1);
        if self.holders.get() == 0 {
            end(&self.shared());
        }
    }

    /// Waits until the client has opened its storage, or has failed to.
    pub(super) async fn started(&self) {
        let ready = self.ready.borrow().clone();
        if let Some(ready) = ready {
            let _reported_by_open = JsFuture::from(ready).await;
        }
    }

    /// Whether the client has shut down.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Whether the page is suspended after a `pagehide` event, or the client has shut down; see [`page_lifecycle`].
    pub(super) fn is_suspended(&self) -> bool {
        self.suspended.get()
    }

    /// Suspends or resumes the client. Returns whether it was suspended before.
    pub(super) fn set_suspended(&self, is_suspended: bool) -> bool {
        self.suspended.replace(is_suspended)
    }
}

/// Finds or starts the client for a setup. The caller must [release](Lifetime::release) it.
pub(crate) async fn find_or_start(setup: Setup) -> Result<Rc<Client>, Failure> {
    let shared = CLIENTS
        .with_borrow(|clients| account::select_client(clients, &setup).filter(|_| !setup.isolated));
    let client = shared.unwrap_or_else(|| {
        let client = Client::new(setup.clone());
        if !setup.isolated {
            CLIENTS.with_borrow_mut(|clients| clients.push(client.clone()));
        }
        client
    });
    account::adopt_login(&client, setup);
    client.lifetime.retain();
    let ready = client
        .lifetime
        .ready
        .borrow_mut()
        .get_or_insert_with(|| {
            let client = client.clone();
            host::promise(async move {
                start(&client).await?;
                Ok(JsValue::UNDEFINED)
            })
        })
        .clone();
    match JsFuture::from(ready).await {
        Ok(_) => Ok(client),
        Err(error) => {
            end(&client);
            Err(Failure::from_js(&error))
        }
    }
}

async fn start(client: &Client) -> Result<(), Failure> {
    // Connect first, so that the relay's handshake runs while storage is being opened.
    links::dial(&client.links, &client.lifetime);
    let memory = client.setup.borrow().memory;
    if !memory {
        match storage::connect(client, 0.0).await {
            Ok(_) => account::remember_user(client),
            Err(failure) if failure.code == "FORMAT_TOO_NEW" => return Err(failure),
            // A wrong path or a damaged folder must not look like an empty document.
            Err(failure) if client.setup.borrow().adapter.is_some() => return Err(failure),
            Err(failure) => client.storage.set_open_failure(failure),
        }
    }
    let lease = if let Some(database) = client.storage.database() {
        replica_pool::lease(&database, None).await
    } else {
        client.update(Core::borrow_replica_ids);
        Lease::for_session()
    };
    client.storage.set_lease(Some(lease));
    client
        .lifetime
        .listeners
        .replace(page_lifecycle::watch_page(client));
    siblings::join(client);
    // Another tab may have stashed changes since the store connected, before the listeners existed.
    stashing::take_over(client, Vec::new());
    erasures::finish(client);
    Ok(())
}

/// The clients that work on a database.
pub(crate) fn clients_of(database: &str) -> Vec<Rc<Client>> {
    let mut clients = CLIENTS.with_borrow(Clone::clone);
    clients.retain(|client| client.setup.borrow().database() == database);
    clients
}

/// Makes every client check its connections.
pub(crate) fn check_links() {
    for client in CLIENTS.with_borrow(Clone::clone) {
        client.update(Core::check_links);
    }
}

/// Keeps the connection open for background work, even without open documents.
pub(crate) fn hold_for_background_work(client: &Client) {
    let is_needed = !client.lifetime.has_ended()
        && client.links.may_reach_relay()
        && client.driver.core().has_background_work();
    if client.lifetime.works_in_background.replace(is_needed) == is_needed {
        return;
    }
    if is_needed {
        client.lifetime.retain();
    } else {
        let client = client.lifetime.shared();
        host::spawn(async move { client.lifetime.release() });
    }
}

/// Closes all links and cancels all timers.
fn end(client: &Client) {
    CLIENTS.with(|clients| {
        clients
            .borrow_mut()
            .retain(|other| !std::ptr::eq(Rc::as_ptr(other), client));
    });
    client.lifetime.ended.set(true);
    client.lifetime.listeners.borrow_mut().clear();
    identity::return_ids(client);
    links::disconnect_relays(client);
    siblings::leave(client);
    client.driver.cancel_timer();
    client.documents.cancel_acks();
    client.storage.recovery().cancel();
    if let Some((name, _)) = retained::unsent_for(&client.setup.borrow()).first() {
        // All documents are closed, so this warning cannot be an event and goes to the console.
        host::warn(&format!(
            "driftwood-sync: \"{}\" was closed with unsent changes that exist only in memory; open it again and wait until it is saved",
            name.as_str()
        ));
    }
    retained::end_scope(&client.setup.borrow());
    client.lifetime.set_suspended(true);
    page_lifecycle::settle_suspension(&client.lifetime, &client.storage);
}
