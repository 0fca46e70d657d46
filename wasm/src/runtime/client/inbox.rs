//! Paces incoming messages. They are merged in batches of at most 8 ms with a pause between batches, so that the UI
//! stays responsive.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use crate::platform::host::{self, Timer};
use crate::runtime::client::links::Endpoint;

/// The time budget of one batch.
const WORK_MS: u64 = 8;

/// The longest pause between batches.
const REST_MS: u64 = 100;

/// A queued message.
pub(crate) enum Message {
    Binary(Vec<u8>),
    /// The protocol forbids text messages.
    Text,
}

impl Message {
    fn is_ack(&self) -> bool {
        use driftwood_sync::Message as Frame;
        matches!(self, Self::Binary(bytes) if bytes.len() <= 64 && matches!(Frame::decode(bytes), Ok(Frame::Ack { .. })))
    }
}

type Deliver = Box<dyn Fn(&Endpoint, Message)>;

/// The queue of incoming messages, which are processed in short batches.
pub(crate) struct Inbox {
    waiting: RefCell<VecDeque<(Endpoint, Message)>>,
    /// When the last batch started, unless the inbox is idle.
    working: Cell<Option<u64>>,
    resting: Cell<bool>,
    last_arrival: Cell<u64>,
    turn: Timer,
    deliver: Deliver,
}

impl Inbox {
    /// Creates an empty inbox. The timer must call [`Self::turn`].
    pub(super) fn new(turn: Timer, deliver: Deliver) -> Self {
        Self {
            waiting: RefCell::default(),
            working: Cell::new(None),
            resting: Cell::new(false),
            last_arrival: Cell::new(0),
            turn,
            deliver,
        }
    }

    /// Drops the waiting messages of sibling tabs.
    pub(super) fn forget_tabs(&self) {
        self.waiting
            .borrow_mut()
            .retain(|(from, _)| from.relay().is_some());
    }

    /// Queues an incoming message, and processes it at once if the inbox is idle.
    pub(super) fn push(&self, from: Endpoint, message: Message) {
        let (now, is_idle) = (host::now_ms(), self.working.get().is_none());
        let is_alone = now.abs_diff(self.last_arrival.replace(now)) > WORK_MS;
        // Each keystroke gets an acknowledgement, which costs less than the timer that would measure it.
        let is_cheap = is_idle && is_alone && message.is_ack();
        self.waiting.borrow_mut().push_back((from, message));
        if is_cheap {
            self.process_next();
        } else if is_idle || is_hidden() {
            self.process_batch();
        }
    }

    /// Runs after a batch of messages and the app's change listeners. Starts the next batch, after a pause if this one took too
    /// long.
    pub(super) fn turn(&self) {
        let Some(since) = self.working.get() else {
            return;
        };
        if self.waiting.borrow().is_empty() {
            return self.working.set(None);
        }
        let worked = host::now_ms().saturating_sub(since);
        if worked > WORK_MS && !self.resting.replace(true) {
            self.turn.set(worked.min(REST_MS) as f64);
        } else {
            self.process_batch();
        }
    }

    fn process_batch(&self) {
        let since = host::now_ms();
        self.working.set(Some(since));
        self.resting.set(false);
        // A zero timer fires after the app's change listeners have run and further messages have arrived, so their time counts
        // too.
        self.turn.set(0.0);
        // Browsers delay the timers of hidden tabs by seconds, so a hidden tab processes all messages without pausing.
        let patient = is_hidden();
        while self.process_next() {
            if !patient && host::now_ms().saturating_sub(since) > WORK_MS {
                break;
            }
        }
    }

    fn process_next(&self) -> bool {
        let next = self.waiting.borrow_mut().pop_front();
        next.map(|(from, message)| (self.deliver)(&from, message))
            .is_some()
    }

    /// Processes all queued messages, before a link ends or begins.
    pub(super) fn drain(&self) {
        while self.process_next() {}
    }
}

fn is_hidden() -> bool {
    host::member(&host::global("document"), "hidden").is_truthy()
}
