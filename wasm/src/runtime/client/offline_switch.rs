//! Shares the switch of `offline()` between a device's tabs, because each tab uploads the edits of all others.
//!
//! While the switch is off, `localStorage` has an entry for the database and its relays, which a client reads before it dials.
//! The entry either outlasts the tab that made it, or names a Web Lock of that tab, so that a crash ends it too.

use std::cell::RefCell;

use wasm_bindgen::JsValue;

use crate::net::tabs::{self, Notice};
use crate::platform::host::{self, Listener};
use crate::platform::local_storage;
use crate::platform::locks::{self, LockResult};
use crate::runtime::client::{Client, registry};
use crate::setup::Setup;

const REMEMBERED: &str = "remembered";

/// An entry that this tab has made.
struct Owned {
    key: String,
    value: String,
    is_stored: bool,
    lock: LockResult,
    _on_leaving: Option<Listener>,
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
        let is_it = |it: &&Owned| it.key == key && !it.is_stored;
        OWNED.with_borrow(|all| Some(all.iter().find(is_it)?.value.clone()))
    })
}

fn disown(prefix: &str) {
    OWNED.with_borrow_mut(|all| all.retain(|it| !it.key.starts_with(prefix)));
}

/// Switches the connections of a client's account off or on, in this tab and in all others.
pub(crate) fn set(client: &Client, is_off: bool, remember: bool) {
    let setup = client.setup.borrow().clone();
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
    for client in registry::clients_of(&setup.database) {
        let other = client.setup.borrow().clone();
        if other.is_same_account(&setup) || key.is_some() && key_of(&other) == key {
            client.set_offline(is_off);
        }
    }
}

/// Makes the entry. Returns whether it outlasts this tab.
fn store(database: &str, key: &str, remember: bool) -> bool {
    if local_storage::get(key).is_some_and(|it| it == REMEMBERED)
        || remember && local_storage::set(key, REMEMBERED)
    {
        disown(key);
        return true;
    }
    let value = format!("{key}:{}", host::random_u64());
    let leaving = (database.to_owned(), key.to_owned(), value.clone());
    let on_leaving = Listener::global("pagehide", move |_| {
        let (database, key, value) = leaving.clone();
        end(&database, &key, &value);
    });
    let is_stored = local_storage::set(key, &value);
    disown(key);
    OWNED.with_borrow_mut(|all| {
        all.push(Owned {
            key: key.into(),
            value: value.clone(),
            is_stored,
            lock: LockResult::Unsupported,
            _on_leaving: on_leaving,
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
    false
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

/// Lets a client start as the other tabs are.
pub(super) async fn inherit(client: &Client) {
    let setup = client.setup.borrow().clone();
    let Some(key) = key_of(&setup).filter(|_| local_storage::exists()) else {
        return;
    };
    if let Some(value) = local_storage::get(&key).filter(|it| it != REMEMBERED)
        && OWNED.with_borrow(|all| all.iter().all(|it| it.value != value))
        && let LockResult::Held(_lock) = locks::try_lock(&value).await
    {
        end(&setup.database, &key, &value);
    }
    if entry(&key).is_some() {
        client.set_offline(true);
    } else {
        // Another tab may have ended the switch since this tab's last client.
        registry::process().set_switch(&client.setup.borrow(), false);
    }
}

/// Catches up with the entry, after a time in which the client got no notices.
pub(super) fn follow(client: &Client) {
    let key = key_of(&client.setup.borrow()).filter(|_| local_storage::exists());
    if let Some(key) = key {
        apply(client, entry(&key).is_some());
    }
}

pub(super) fn on_storage_event(client: &Client, event: &JsValue) {
    let key = host::member(event, "key").as_string();
    if key.is_some() && key == key_of(&client.setup.borrow()) {
        follow(client);
    }
}

pub(super) fn on_notice(client: &Client, key: &str, is_off: bool) {
    if key_of(&client.setup.borrow()).is_some_and(|it| it == key) {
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
