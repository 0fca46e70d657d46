//! Joins and leaves the channel between the tabs that share a database, and handles its events.

use driftwood_client_core::driver::Removal as _;
use driftwood_client_core::driver::io::Storage as _;
use driftwood_client_core::storage::record::Format;
use driftwood_client_core::storage::removal::Removal;
use driftwood_sync::{DocumentName, KeyUse};
use js_sys::Uint8Array;

use crate::net::tabs::{self, Notice, Tabs};
use crate::platform::host;
use crate::runtime::client::inbox::Message;
use crate::runtime::client::links::Endpoint;
use crate::runtime::client::{Client, connections, encryption, key_history, offline_switch};
use crate::runtime::refused;

/// How long the names of written documents are collected before other tabs are notified.
const NOTICE_DELAY_MS: f64 = 100.0;

/// Joins the channel between the tabs, unless the client is isolated.
pub(super) fn join(client: &Client) {
    let setup = client.setup();
    if setup.isolated {
        return;
    }
    let weak = client.weak();
    // The tab takes a new random name on each join, so that messages addressed to its earlier links are ignored.
    let me = host::random_u64().to_string();
    *client.tabs.borrow_mut() = Tabs::join(
        &setup.database,
        setup.owner().as_deref(),
        me,
        move |event| {
            if let Some(client) = weak.upgrade() {
                tab_event(&client, event);
            }
        },
    );
}

/// Sends the pending notices and leaves the channel.
pub(crate) fn leave(client: &Client) {
    announce_written(client);
    if let Some(tabs) = client.tabs.take() {
        if !client.is_idle() {
            tabs.notify(&Notice::StillWriting(true));
        }
        tabs.leave();
    }
}

/// Disconnects from the other tabs until the logged deletions of stored copies are applied, so that no deleted change is sent
/// between tabs.
pub(crate) fn rejoin(client: &Client) {
    leave(client);
    client.inbox.forget_tabs();
    connections::drop_links(client, &|endpoint| endpoint.relay().is_none());
    let client = client.shell();
    host::spawn(async move {
        if let Some(store) = client.store() {
            // Every write checks for removals too.
            let _ = store.apply_removals().await;
        }
        if !client.is_suspended() && client.tabs().is_none() {
            join(&client);
            client.dial_relays();
        }
    });
}

/// Tells the other tabs shortly that a stored copy has changed.
pub(crate) fn note_written(client: &Client, name: &DocumentName) {
    if client.tabs().is_some() && client.store().is_some() {
        let (mut names, timer) = (client.written.0.borrow_mut(), &client.written.1);
        if names.is_empty() {
            timer.set(NOTICE_DELAY_MS);
        }
        names.insert(name.clone());
    }
}

pub(super) fn announce_written(client: &Client) {
    client.written.1.cancel();
    let names = client.written.0.take();
    if let Some(tabs) = client.tabs().filter(|_| !names.is_empty()) {
        let names = names.iter().map(|name| name.as_str().to_owned());
        tabs.notify(&Notice::Written(names.collect()));
    }
}

fn tab_event(client: &Client, event: tabs::Event) {
    match event {
        tabs::Event::Joined(tab) => {
            encryption::announce_rotations(client);
            key_history::publish(client, &[]);
            for document in client.documents() {
                encryption::declare(&document);
            }
            connections::connected(client, Endpoint::Tab(tab));
        }
        tabs::Event::Left(tab) => {
            let endpoint = Endpoint::Tab(tab);
            connections::drop_links(client, &|other| *other == endpoint);
            client.on_tab_left();
        }
        tabs::Event::Message(tab, bytes) => client
            .inbox
            .push(Endpoint::Tab(tab), Message::Binary(bytes)),
        tabs::Event::Notice(notice) => on_notice(client, notice),
        tabs::Event::Stored(name) => {
            if let Ok(name) = DocumentName::new(&name) {
                client.reread(&name);
            }
        }
    }
}

/// Handles the announcement that a tab has deleted stored copies.
pub(super) fn on_removal(client: &Client, removal: &Removal) {
    client.forget_copies(&|name, owner| removal.covers(name, owner));
    key_history::on_removal(&client.database(), removal);
    client.on_removal_announced(removal);
}

fn on_notice(client: &Client, notice: Notice) {
    let open = |name: &str| client.document(&DocumentName::new(name).ok()?);
    let is_encrypted = matches!(notice, Notice::EncryptedReplacement(..));
    match notice {
        Notice::Encrypted(name) => encryption::on_declared(client, &name),
        Notice::Rotation(rotation) => encryption::add_rotation(client, &rotation),
        Notice::KeyUse(text) => client.merge_key_history(KeyUse::parse(&text).as_slice(), false),
        Notice::Written(names) => names.iter().for_each(|name| client.on_copy_written(name)),
        Notice::StillWriting(_) => client.rescan_workspaces(),
        Notice::Journal(change) => {
            if let Some(document) = open(&change.document) {
                document.repeat_journal_change(&change);
            }
        }
        Notice::Replacement(name, owner, state)
        | Notice::EncryptedReplacement(name, owner, state) => {
            let document =
                open(&name).filter(|it| (it.format == Format::Encrypted) == is_encrypted);
            if let Some(it) = document.filter(|it| it.owner().as_deref() == owner.as_deref()) {
                it.set_replacement(Uint8Array::new(&state).to_vec());
            }
        }
        Notice::Removed(removal) => on_removal(client, &Removal::decode(removal.as_bytes())),
        Notice::Offline(key, is_off) => offline_switch::on_notice(client, &key, is_off),
        Notice::Refused(name) => refused::tell(client, &name, None),
    }
}
