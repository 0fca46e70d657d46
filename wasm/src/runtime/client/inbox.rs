//! Paces incoming messages. They are merged in batches of at most 8 ms with a pause between batches, so that the UI
//! stays responsive.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use crate::net::tabs::EarlyChange;
use crate::platform::host::{self, Timer};
use crate::runtime::client::links::{self, Endpoint};
use crate::runtime::client::Client;

/// The time budget of one batch.
const WORK_MS: u64 = 8;
/// The longest pause between batches.
const REST_MS: u64 = 100;

/// A queued message.
pub(crate) enum Message {
    Binary(Vec<u8>),
    /// The protocol forbids text messages.
    Text,
    Early(EarlyChange),
}

/// The queue of incoming messages, which are processed in short batches.
pub(crate) struct Inbox {
    waiting: RefCell<VecDeque<(Endpoint, Message)>>,
    /// When the last batch started, unless the inbox is idle.
    working: Cell<Option<u64>>,
    resting: Cell<bool>,
    turn: Timer,
}

impl Inbox {
    /// Creates an empty inbox. The timer must call [`turn`].
    pub(crate) fn new(turn: Timer) -> Self {
        Self {
            waiting: RefCell::default(),
            working: Cell::new(None),
            resting: Cell::new(false),
            turn,
        }
    }

    /// Drops the waiting messages of sibling tabs.
    pub(crate) fn forget_tabs(&self) {
        self.waiting
            .borrow_mut()
            .retain(|(from, _)| !matches!(from, Endpoint::Tab(_)));
    }
}

/// Queues an incoming message, and processes it at once if the inbox is idle.
pub(crate) fn arrived(client: &Client, from: Endpoint, message: Message) {
    client.inbox.waiting.borrow_mut().push_back((from, message));
    if client.inbox.working.get().is_none() || is_hidden() {
        process_batch(client);
    }
}

/// Runs after a batch of messages and the app's change listeners. Starts the next batch, after a pause if this one took too
/// long.
pub(crate) fn turn(client: &Client) {
    let inbox = &client.inbox;
    let Some(since) = inbox.working.get() else {
        return;
    };
    if inbox.waiting.borrow().is_empty() {
        inbox.working.set(None);
        return;
    }
    let worked = host::now_ms().saturating_sub(since);
    if worked > WORK_MS && !inbox.resting.replace(true) {
        inbox.turn.set(worked.min(REST_MS) as f64);
    } else {
        process_batch(client);
    }
}

fn process_batch(client: &Client) {
    let since = host::now_ms();
    client.inbox.working.set(Some(since));
    client.inbox.resting.set(false);
    // A zero timer fires after the app's change listeners have run and further messages have arrived, so their time counts
    // too.
    client.inbox.turn.set(0.0);
    // Browsers delay the timers of hidden tabs by seconds, so a hidden tab processes all messages without pausing.
    let patient = is_hidden();
    while process_next(client) {
        if !patient && host::now_ms().saturating_sub(since) > WORK_MS {
            break;
        }
    }
}

fn process_next(client: &Client) -> bool {
    let Some((from, message)) = client.inbox.waiting.borrow_mut().pop_front() else {
        return false;
    };
    links::received(client, &from, message);
    true
}

/// Processes all queued messages, before a link ends or begins.
pub(crate) fn drain(client: &Client) {
    while process_next(client) {}
}

fn is_hidden() -> bool {
    host::member(&host::global("document"), "hidden").is_truthy()
}
