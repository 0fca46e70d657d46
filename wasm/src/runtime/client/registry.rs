//! Creates clients, and shares them between the documents of a page or process.

use std::cell::{OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use driftwood_client_core::Core;
use driftwood_client_core::driver::{Driver, Options, Process, Verdict};
use driftwood_client_core::storage::database::Freshness;
use driftwood_client_core::storage::inventory;
use driftwood_sync::{Config, NodeId, Role};
use js_sys::WeakSet;
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;

use crate::net::socket::Socket;
use crate::platform::error::Failure;
use crate::platform::host::{self, Clock, Timer};
use crate::runtime::client::inbox::Inbox;
use crate::runtime::client::links::Links;
use crate::runtime::client::{
    Client, connections, offline_switch, page_lifecycle, restarts, siblings, stashing, tokens,
};
use crate::setup::{Login, Selection, Setup, has_adapter};

thread_local! {
    static CLIENTS: RefCell<Vec<Rc<Client>>> = const { RefCell::new(Vec::new()) };
    static PROCESS: Rc<Process> = Rc::default();
}

/// What this page or process remembers of its closed documents.
pub(crate) fn process() -> Rc<Process> {
    PROCESS.with(Rc::clone)
}

fn create(setup: &Setup) -> Rc<Client> {
    let mut config = Config::new(Role::Client, NodeId(host::random_u64()));
    config.agent = String::from(concat!("driftwood-sync/", env!("CARGO_PKG_VERSION")));
    // Only this app's other tabs can open documents on this client.
    config.limits.documents = usize::MAX;
    let options = Options {
        needs_storage_to_start: has_adapter(setup),
        ..Options::BROWSER
    };
    Rc::new_cyclic(|me: &Weak<Client>| {
        let timer = |run: fn(&Client)| {
            let me = me.clone();
            Timer::new(move || me.upgrade().iter().for_each(|client| run(client)))
        };
        let sockets = setup.relays.iter().enumerate().map(|(index, url)| {
            let me = me.clone();
            let database = (!setup.isolated).then(|| setup.database.clone());
            Socket::new(url, database, move |event| {
                if let Some(client) = me.upgrade() {
                    connections::on_socket_event(&client, index, event);
                }
            })
        });
        let receiver = me.clone();
        let deliver = move |from: &_, message| {
            if let Some(client) = receiver.upgrade() {
                connections::received(&client, from, message);
            }
        };
        Client {
            driver: Driver::new(me.clone(), config, setup.clone(), options, process()),
            clock: Clock::default(),
            timer: timer(|client| client.on_timer()),
            store: RefCell::default(),
            is_in_view: false.into(),
            stores_first: crate::setup::has_adapter(setup).into(),
            stashed: RefCell::default(),
            memory_copies: RefCell::default(),
            expired: RefCell::default(),
            ciphers: RefCell::default(),
            rotations: js_sys::Array::new(),
            links: Links::new(sockets.collect()),
            inbox: Inbox::new(timer(|client| client.inbox.turn()), Box::new(deliver)),
            tabs: RefCell::default(),
            written: (RefCell::default(), timer(siblings::announce_written)),
            token_source: RefCell::default(),
            known_providers: WeakSet::new(),
            ready: RefCell::default(),
            listeners: RefCell::default(),
            js_handle: OnceCell::new(),
        }
    })
}

/// Finds the running client for some options. Tokens with the same identity share a client. Without a token, a token function gets
/// the client that it was last used with, because another function may return other grants.
fn select(
    clients: &[Rc<Client>],
    Selection {
        setup, provider, ..
    }: &Selection,
) -> Option<Rc<Client>> {
    let mut selected = None;
    for client in clients.iter().rev() {
        let own = client.setup();
        let shares_route = own.database == setup.database
            && own.namespace == setup.namespace
            && own.relays == setup.relays
            && own.memory == setup.memory
            && own.scope == setup.scope;
        if !shares_route || setup.isolated || own.restart.or(setup.restart).is_some() {
            continue;
        }
        let lacks_login = own.lacks_login() || setup.lacks_login();
        let has_identity = !lacks_login && own.identity() == setup.identity();
        if client.known_providers.has(provider.unchecked_ref()) && (lacks_login || has_identity) {
            return Some(client.clone());
        }
        if has_identity {
            selected = Some(client);
        }
    }
    selected.cloned()
}

/// Finds or starts the client for some options. The caller must [release](Driver::release) it.
///
/// `configure` runs before a new client reads its storage or connects.
pub(crate) async fn find_or_start(
    selection: Selection,
    configure: &dyn Fn(&Client),
) -> Result<Rc<Client>, Failure> {
    let shared = CLIENTS.with_borrow(|clients| select(clients, &selection));
    let client = shared.unwrap_or_else(|| {
        let client = create(&selection.setup);
        if !selection.setup.isolated {
            restarts::cancel(&|it| it.is_same_account(&selection.setup));
            CLIENTS.with_borrow_mut(|clients| clients.push(client.clone()));
        }
        client
    });
    if !selection.provider.is_undefined() {
        client
            .known_providers
            .add(selection.provider.unchecked_ref());
    }
    if selection.setup.new_relay {
        client.allow_new_relay();
    }
    tokens::adopt_login(&client, selection);
    let starting = client.retain();
    configure(&client);
    let promise = (client.ready.borrow_mut())
        .get_or_insert_with(|| host::promise(start(starting)))
        .clone();
    match JsFuture::from(promise).await {
        Ok(_) => Ok(client),
        Err(error) => Err(Failure::from_js(&error)),
    }
}

/// Shows a token to the relays of `setup`, over a connection of its own.
pub(crate) async fn verify(mut setup: Setup, login: Login, patience: Duration) -> Verdict<Failure> {
    setup.isolated = true;
    let client = create(&setup);
    client.retain();
    let verdict = client.verify(login, patience).await;
    client.release();
    verdict
}

async fn start(client: Rc<Client>) -> Result<JsValue, Failure> {
    offline_switch::start_with(&client, &process(), client.start()).await?;
    client
        .listeners
        .replace(page_lifecycle::watch_page(&client));
    siblings::join(&client);
    // Another tab may have stashed changes since the store connected, before the listeners existed.
    stashing::take_over(&client, Vec::new());
    host::spawn(finish_erasures(client));
    Ok(JsValue::UNDEFINED)
}

/// Compacts the closed documents whose tab ended before it had rewritten their records. After a failure the marker stays for the
/// next client.
async fn finish_erasures(client: Rc<Client>) {
    let (Some(store), owner) = (client.store(), client.setup().owner()) else {
        return;
    };
    let names = store
        .read(Freshness::Own, |view| {
            inventory::erased(view, owner.as_deref())
        })
        .await;
    drop(store);
    for name in names.into_iter().flatten() {
        if !client.has_ended() && client.document(&name).is_none() {
            client.maintain(&name, &|it| it.note_erasure()).await;
        }
    }
}

/// Forgets a client that has shut down, and plans the one that must follow it.
pub(crate) fn remove(client: &Client, next: Option<Setup>) {
    CLIENTS.with_borrow_mut(|all| all.retain(|it| !std::ptr::eq(Rc::as_ptr(it), client)));
    client.listeners.borrow_mut().clear();
    siblings::leave(client);
    if let Some(setup) = next {
        restarts::plan(client, setup, restart);
    }
    let setup = client.setup();
    let unsent = process().unsent_for(&setup);
    if let Some((name, _)) = unsent
        .first()
        .filter(|_| setup.restart.is_none() && !setup.isolated)
    {
        // All documents are closed, so this warning cannot be an event and goes to the console.
        host::warn(&format!(
            "driftwood-sync: \"{name}\" was closed with unsent changes that exist only in memory; open it again and wait until it is saved"
        ));
    }
}

/// The clients that work on a database.
pub(crate) fn clients_of(database: &str) -> Vec<Rc<Client>> {
    let mut clients = CLIENTS.with_borrow(Clone::clone);
    clients.retain(|client| client.setup().database == database);
    clients
}

/// Switches the connections of a client's account off or on.
pub(crate) fn set_offline(client: &Client, is_off: bool, remember: bool) {
    offline_switch::set(client, &clients_of(&client.database()), is_off, remember);
}

/// Makes every client check its connections.
pub(crate) fn check_links() {
    for client in CLIENTS.with_borrow(Clone::clone) {
        client.update(Core::check_links);
    }
}

fn restart(planned: Rc<restarts::Planned>) {
    host::spawn(async move {
        let configure = |client: &Client| planned.configure(client);
        match find_or_start(planned.setup.clone().into(), &configure).await {
            Ok(client) => {
                client.upload_outbox().await;
                client.release();
            }
            Err(failure) => host::warn(&format!(
                "driftwood-sync: unsent changes stay in the outbox until a document is opened: {}",
                failure.message
            )),
        }
    });
}
