//! Joins and leaves the channel between the tabs that share a database, and handles its events.

use std::cell::RefCell;
use std::rc::Rc;

use driftwood_sync::DocumentName;

use crate::net::tabs::{self, Notice, Tabs};
use crate::platform::host;
use crate::runtime::client::early_changes::{self, Guards};
use crate::runtime::client::inbox::{self, Message};
use crate::runtime::client::links::{self, Endpoint};
use crate::runtime::client::{account, durability, eviction, Client};
use crate::runtime::workspace;

/// A client's connection to its sibling tabs.
#[derive(Default)]
pub(crate) struct Siblings {
    channel: RefCell<Option<Rc<Tabs>>>,
    guards: Guards,
}

impl Siblings {
    /// The channel between the tabs, while this client has joined it.
    pub(crate) fn channel(&self) -> Option<Rc<Tabs>> {
        self.channel.borrow().clone()
    }

    pub(super) fn guards(&self) -> &Guards {
        &self.guards
    }
}

/// Joins the channel between the tabs, unless the client is isolated.
pub(crate) fn join(client: &Client) {
    let setup = client.setup.borrow().clone();
    if setup.isolated {
        return;
    }
    let weak = client.lifetime.weak();
    // The tab takes a new random name on each join, so that messages addressed to its earlier links are ignored.
    let me = host::random_u64().to_string();
    *client.siblings.channel.borrow_mut() = Tabs::join(
        &setup.database(),
        setup.owner().as_deref(),
        me,
        move |event| {
            if let Some(client) = weak.upgrade() {
                tab_event(&client, event);
            }
        },
    );
    for document in client.documents.all() {
        account::declare_owner(&document);
    }
}

/// Sends the pending notices, closes the guards and leaves the channel.
pub(crate) fn leave(client: &Client) {
    workspace::announce_written(&client.workspaces, &client.siblings);
    early_changes::close_guards(client, &|_| true);
    if let Some(tabs) = client.siblings.channel.take() {
        tabs.leave();
    }
}

/// Disconnects from the other tabs until the logged deletions of stored copies are applied, so that no deleted change is sent
/// between tabs.
pub(crate) fn rejoin(client: &Client) {
    leave(client);
    client.inbox.forget_tabs();
    links::drop_links(client, &|endpoint| matches!(endpoint, Endpoint::Tab(_)));
    let client = client.lifetime.shared();
    host::spawn(async move {
        if let Some(store) = client.storage.store() {
            store.check_removals().await;
        }
        if !client.lifetime.is_suspended() && client.siblings.channel().is_none() {
            join(&client);
            links::dial(&client.links, &client.lifetime);
        }
    });
}

/// Handles an event on the channel between tabs.
fn tab_event(client: &Client, event: tabs::Event) {
    match event {
        tabs::Event::Joined(tab) => links::connected(client, Endpoint::Tab(tab)),
        tabs::Event::Left(tab) => {
            let endpoint = Endpoint::Tab(tab);
            links::drop_links(client, &|other| *other == endpoint);
            // The tab may have left before it could upload its changes.
            for document in client.documents.all() {
                client.update(|core| core.release_deferred(&document.name));
            }
        }
        tabs::Event::Message(tab, bytes) => {
            inbox::arrived(client, Endpoint::Tab(tab), Message::Binary(bytes));
        }
        tabs::Event::Early(tab, change) => {
            inbox::arrived(client, Endpoint::Tab(tab), Message::Early(change));
        }
        tabs::Event::Challenged(tab, challenge) => {
            early_changes::answer_challenge(&client.storage, &client.siblings, &tab, challenge);
        }
        tabs::Event::Confirmed(challenge) => client.siblings.guards.confirm(challenge),
        tabs::Event::Notice(notice) => on_notice(client, notice),
        tabs::Event::Stored(name) => on_stored(client, &name),
    }
}

/// Rereads a document that a closing tab has stored without sending its changes.
pub(super) fn on_stored(client: &Client, name: &str) {
    client.workspaces.on_written(name);
    let name = DocumentName::new(name).ok();
    if let Some(document) = name.and_then(|name| client.documents.get(&name)) {
        durability::spawn_merge_stored(document);
    }
}

fn on_notice(client: &Client, notice: Notice) {
    let tokenless_copy = |name: &str| {
        let document = client.documents.get(&DocumentName::new(name).ok()?);
        document.filter(|_| client.setup.borrow().user().is_none())
    };
    match notice {
        Notice::Written(names) => {
            for name in names {
                client.workspaces.on_written(&name);
            }
        }
        Notice::Journal(change) => {
            let name = DocumentName::new(&change.document).ok();
            if let Some(document) = name.and_then(|name| client.documents.get(&name)) {
                document.repeat_journal_change(&change);
            }
        }
        Notice::Removed(removal) => eviction::removal_announced(client, &removal),
        Notice::Owner(name, owner) => {
            if let Some(document) = tokenless_copy(&name) {
                account::reconcile(&document, owner.map(Rc::from));
            }
        }
        Notice::AskOwner(name) => {
            if let Some(it) = tokenless_copy(&name).filter(|it| it.owner.borrow().is_some()) {
                account::declare_owner(&it);
            }
        }
    }
}
