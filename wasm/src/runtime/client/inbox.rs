//! Paces incoming messages. They are merged in batches of at most 8 ms with a pause between batches, so that the UI
//! stays responsive.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use crate::net::tabs::EarlyChange;
use crate::platform::host::{self, Timer};
use crate::runtime::client::{Client, Endpoint};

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
    /// Creates an empty inbox. The timer callback `turn` must call [`Client::inbox_turn`].
    pub(crate) fn new(turn: impl FnMut() + 'static) -> Self {
        Self {
            waiting: RefCell::default(),
            working: Cell::new(None),
            resting: Cell::new(false),
            turn: Timer::new(turn),
        }
    }

    /// Drops the waiting messages of sibling tabs.
    pub(crate) fn forget_tabs(&self) {
        self.waiting
            .borrow_mut()
            .retain(|(from, _)| !matches!(from, Endpoint::Tab(_)));
    }
}

impl Client {
    /// Queues an incoming message, and processes it at once if the inbox is idle.
    pub(crate) fn arrived(&self, from: Endpoint, message: Message) {
        self.inbox.waiting.borrow_mut().push_back((from, message));
        if self.inbox.working.get().is_none() || is_hidden() {
            self.process_batch();
        }
    }

    /// Runs after a batch of messages and the app's change listeners. Starts the next batch, after a pause if this one took too
    /// long.
    pub(crate) fn inbox_turn(&self) {
        let inbox = &self.inbox;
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
            self.process_batch();
        }
    }

    fn process_batch(&self) {
        let since = host::now_ms();
        self.inbox.working.set(Some(since));
        self.inbox.resting.set(false);
        // A zero timer fires after the app's change listeners have run and further messages have arrived, so their time counts
        // too.
        self.inbox.turn.set(0.0);
        // Browsers delay the timers of hidden tabs by seconds, so a hidden tab processes all messages without pausing.
        let patient = is_hidden();
        while self.process_next() {
            if !patient && host::now_ms().saturating_sub(since) > WORK_MS {
                break;
            }
        }
    }

    fn process_next(&self) -> bool {
        let Some((from, message)) = self.inbox.waiting.borrow_mut().pop_front() else {
            return false;
        };
        self.received(&from, message);
        true
    }

    /// Processes all queued messages, before a link ends or begins.
    pub(crate) fn drain_inbox(&self) {
        while self.process_next() {}
    }
}

fn is_hidden() -> bool {
    host::member(&host::global("document"), "hidden").is_truthy()
}
