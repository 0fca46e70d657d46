//! The client: the core, store, replica ID lease and links that documents with the same [`Setup`] share.
//!
//! Each part of [`Client`] keeps its state private. Work that involves several parts is a plain function, whose parameters show
//! what it touches. A function that takes the whole client, or a document, may also run the core's commands or start a task.

pub(crate) mod account;
pub(crate) mod activity;
pub(crate) mod background;
pub(crate) mod commands;
pub(crate) mod comparison;
pub(crate) mod documents;
pub(crate) mod driver;
pub(crate) mod durability;
pub(crate) mod early_changes;
mod erasures;
pub(crate) mod eviction;
pub(crate) mod inbox;
pub(crate) mod lifetime;
pub(crate) mod links;
pub(crate) mod opening;
pub(crate) mod page_lifecycle;
pub(crate) mod recovery;
pub(crate) mod siblings;
pub(crate) mod stashing;
pub(crate) mod storage;

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use driftwood_client_core::Core;
use driftwood_sync::{DocumentName, Input};

use crate::platform::host::Timer;
use crate::runtime::client::account::TokenProvider;
use crate::runtime::client::activity::Activity;
use crate::runtime::client::documents::Documents;
use crate::runtime::client::driver::Driver;
use crate::runtime::client::inbox::Inbox;
use crate::runtime::client::lifetime::Lifetime;
use crate::runtime::client::links::Links;
use crate::runtime::client::recovery::Recovery;
use crate::runtime::client::siblings::Siblings;
use crate::runtime::client::stashing::Stashed;
use crate::runtime::client::storage::Storage;
use crate::runtime::workspace::{self, Workspaces};
use crate::setup::Setup;
use crate::util::sorted_map::SortedMap;

/// The sync state, storage and connections that all documents opened with the same options share.
pub(crate) struct Client {
    pub(crate) setup: RefCell<Setup>,
    pub(crate) driver: Driver,
    pub(crate) documents: Documents,
    pub(crate) workspaces: Workspaces,
    pub(crate) storage: Storage,
    pub(crate) links: Links,
    pub(crate) siblings: Siblings,
    stashed: Stashed,
    inbox: Inbox,
    token_provider: TokenProvider,
    pub(crate) activity: Activity,
    pub(crate) lifetime: Lifetime,
    /// The documents that were closed without being stored. Their replica IDs go back to the relay when the client ends.
    pub(crate) closed_in_memory: RefCell<SortedMap<DocumentName, ()>>,
}

impl Client {
    /// Creates a client that is not started yet; see [`lifetime::find_or_start`].
    fn new(setup: Setup) -> Rc<Self> {
        Rc::new_cyclic(|me: &Weak<Self>| {
            let timer = |run: fn(&Self)| {
                let me = me.clone();
                Timer::new(move || {
                    if let Some(client) = me.upgrade() {
                        run(&client);
                    }
                })
            };
            Self {
                driver: Driver::new(&setup, timer(driver::on_timer)),
                documents: Documents::new(timer(|client| {
                    documents::put_acks(&client.documents, &client.storage);
                })),
                workspaces: Workspaces::new(timer(|client| {
                    workspace::announce_written(&client.workspaces, &client.siblings);
                })),
                storage: Storage::new(Recovery::new(timer(recovery::recover))),
                links: Links::new(&setup, me),
                siblings: Siblings::default(),
                stashed: Stashed::default(),
                inbox: Inbox::new(timer(inbox::turn)),
                token_provider: TokenProvider::default(),
                activity: Activity::default(),
                lifetime: Lifetime::new(me.clone()),
                closed_in_memory: RefCell::default(),
                setup: RefCell::new(setup),
            }
        })
    }

    /// Calls a method of the core, and executes all commands that follow.
    pub(crate) fn update<R>(&self, method: impl FnOnce(&mut Core) -> R) -> R {
        let result = method(&mut self.driver.core_mut());
        driver::pump(self);
        result
    }

    /// Passes an input to the protocol.
    pub(crate) fn input(&self, input: Input) {
        self.update(|core| core.handle(input));
    }
}
