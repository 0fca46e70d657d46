//! Shares the switch of `offline()` between a device's tabs, because each tab uploads the edits of all others.
//!
//! While the switch is off, `localStorage` has an entry for the database and its relays, which a client reads before it dials.
//! The entry either outlasts the tab that made it, or names a Web Lock of that tab, so that a crash ends it too.
//! Workers have no `localStorage`. They look for such a lock instead, and hold one in place of an entry.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_client_core::driver::Process;
use wasm_bindgen::JsValue;

use crate::net::tabs::{self, Notice};
use crate::platform::host::{self, Listener};
use crate::platform::local_storage;
use crate::platform::locks::{self, LockResult};
use crate::runtime::client::Client;
use crate::setup::Setup;

const REMEMBERED: &str = "remembered";

/// A lock by which this tab shows that the switch is off.
struct Owned {
    key: String,
    value: String,
    lock: LockResult,
    _listeners: [Option<Listener>; 2],
}

thread_local! {
    static OWNED: RefCell<Vec<Owned>> = const { RefCell::new(Vec::new()) };
}

fn key_prefix(database: &str) -> String {
    format!("driftwood-offline:{}:", host::fingerprint(&[database]))
}

/// Returns the key of the entry, unless the client shares nothing with other tabs.
fn key_of(setup: &Setup) -> Option<String> {
    let relays = host::fingerprint(&[&setup.relays.join(" ")]);
    (!setup.isolated && setup.scope.is_none() && host::global("indexedDB").is_object())
        .then(|| format!("{}{relays}", key_prefix(&setup.database)))
}

/// Returns the entry. This tab's own counts even if the browser has refused to store it.
fn entry(key: &str) -> Option<String> {
    local_storage::get(key).or_else(|| {
        let is_it = |it: &&Owned| it.value.starts_with(&unstored_prefix(key));
        OWNED.with_borrow(|all| Some(all.iter().find(is_it)?.value.clone()))
    })
}

fn disown(prefix: &str) {
    OWNED.with_borrow_mut(|all| all.retain(|it| !it.key.starts_with(prefix)));
}

/// Switches the connections of a client's account off or on, in all other tabs and among this tab's `clients`.
pub(super) fn set(client: &Client, clients: &[Rc<Client>], is_off: bool, remember: bool) {
    let setup = client.setup();
    let key = key_of(&setup);
    let is_remembered = key.as_deref().is_some_and(|key| {
        // The notice precedes this tab's next edit, which a `storage` event may not.
        tabs::broadcast(&setup.database, &Notice::Offline(key.into(), is_off));
        if is_off {
            store(&setup.database, key, remember)
        } else {
            disown(key);
            local_storage::remove(key);
            false
        }
    });
    if is_off && remember && !is_remembered {
        host::warn(
            "driftwood-sync: offline() cannot remember the switch, because localStorage is unavailable",
        );
    }
    for client in clients {
        let other = client.setup();
        if other.is_same_account(&setup) || key.is_some() && key_of(&other) == key {
            client.set_offline(is_off);
        }
    }
}

/// Makes the entry. Returns whether it outlasts this tab.
fn store(database: &str, key: &str, remember: bool) -> bool {
    let is_remembered = is_remembered(key) || remember && local_storage::set(key, REMEMBERED);
    let value = lock_name(key);
    if is_remembered || local_storage::set(key, &value) {
        own(database, key, value);
    } else {
        own(database, key, lock_name(&unstored_prefix(key)));
    }
    is_remembered
}

fn is_remembered(key: &str) -> bool {
    local_storage::get(key).is_some_and(|it| it == REMEMBERED)
}

fn lock_name(prefix: &str) -> String {
    format!("{prefix}:{}", host::random_u64())
}

/// Returns the name prefix of a lock that replaces an entry.
fn unstored_prefix(key: &str) -> String {
    format!("{key}:unstored")
}

/// Holds the lock `value` until the switch ends or this tab leaves. That does not depend on a running client.
fn own(database: &str, key: &str, value: String) {
    let (database, own_key, own_value) = (database.to_owned(), key.to_owned(), value.clone());
    let on_leaving = Listener::global("pagehide", move |_| end(&database, &own_key, &own_value));
    let own_key = key.to_owned();
    let on_storage = Listener::global("storage", move |_| {
        if entry(&own_key).is_none() {
            disown(&own_key);
        }
    });
    disown(key);
    OWNED.with_borrow_mut(|all| {
        all.push(Owned {
            key: key.into(),
            value: value.clone(),
            lock: LockResult::Unsupported,
            _listeners: [on_leaving, on_storage],
        });
    });
    host::spawn(async move {
        let lock = locks::try_lock(&value).await;
        OWNED.with_borrow_mut(|all| {
            if let Some(owned) = all.iter_mut().find(|it| it.value == value) {
                owned.lock = lock;
            }
        });
    });
}

/// Removes the entry of a tab that has left, unless another has replaced it.
fn end(database: &str, key: &str, value: &str) {
    let is_current = entry(key).is_some_and(|it| it == value);
    OWNED.with_borrow_mut(|all| all.retain(|it| it.value != value));
    if is_current {
        local_storage::remove(key);
        tabs::broadcast(database, &Notice::Offline(key.into(), false));
    }
}

/// Runs `start`, which dials, with the switch as the other tabs and workers have it.
pub(super) async fn start_with<T>(
    client: &Client,
    process: &Process,
    start: impl Future<Output = T>,
) -> T {
    let setup = client.setup();
    let Some(key) = key_of(&setup) else {
        return start.await;
    };
    if let Some(value) = local_storage::get(&key).filter(|it| it != REMEMBERED)
        && OWNED.with_borrow(|all| all.iter().all(|it| it.value != value))
        && let LockResult::Held(_lock) = locks::try_lock(&value).await
    {
        end(&setup.database, &key, &value);
    }
    let had_entry = entry(&key).is_some();
    if had_entry {
        follow(client);
    } else {
        // Another tab may have ended the switch since this tab's last client.
        process.set_switch(&client.setup(), false);
        inherit_from_locks(client, &key);
    }
    let result = start.await;
    if had_entry != entry(&key).is_some() {
        follow(client);
    }
    result
}

/// The client does not wait for the answer. An upload first needs the storage and a relay's reply, which take longer.
fn inherit_from_locks(client: &Client, key: &str) {
    let prefix = if local_storage::exists() {
        unstored_prefix(key)
    } else {
        key.to_owned()
    };
    let client = client.weak();
    host::spawn(async move {
        if locks::is_any_held(&prefix).await
            && let Some(client) = client.upgrade().filter(|it| !it.has_ended())
        {
            apply(&client, true);
        }
    });
}

/// Catches up with the entry.
pub(super) fn follow(client: &Client) {
    let Some(key) = key_of(&client.setup()) else {
        return;
    };
    let is_owned = OWNED.with_borrow(|all| all.iter().any(|it| it.key == key));
    if !is_owned && is_remembered(&key) {
        own(&client.database(), &key, lock_name(&key));
    }
    apply(client, entry(&key).is_some());
}

pub(super) fn on_storage_event(client: &Client, event: &JsValue) {
    let key = host::member(event, "key").as_string();
    if key.is_some() && key == key_of(&client.setup()) {
        follow(client);
    }
}

pub(super) fn on_notice(client: &Client, key: &str, is_off: bool) {
    if key_of(&client.setup()).is_some_and(|it| it == key) {
        if !is_off {
            disown(key);
        }
        apply(client, is_off);
    }
}

fn apply(client: &Client, is_off: bool) {
    if client.is_switched_off() != is_off {
        client.set_offline(is_off);
    }
}

/// Removes the entries of a database that was wiped.
pub(super) fn on_wipe(database: &str) {
    let prefix = key_prefix(database);
    disown(&prefix);
    for (key, _) in local_storage::entries(&prefix) {
        local_storage::remove(&key);
    }
}
