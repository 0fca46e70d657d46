//! The transport-independent side of a connection.
//!
//! A *link* is one connection as the protocol sees it. Each link gets an ID and reports [`Event`]s to the task that
//! owns the node. That task replies through the link's [`SendQueue`].

mod buffers;
mod redial;
pub(crate) mod send_queue;
mod send_queues;
#[cfg(feature = "simulation")]
mod simulation;
mod token;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use driftwood_sync::{ErrorCode, Input, Limits, LinkId, LinkKind};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

pub use self::buffers::{BufferBudget, BufferLimit, Charge};
use self::redial::RedialState;
pub use self::send_queue::{Close, GOING_AWAY, SendQueue, Transport};
pub use self::send_queues::SendQueues;
pub use self::token::{TokenSource, expiry as token_expiry, grants as token_grants};

/// The memory limit for messages that were received but not yet processed, shared by all connections.
pub(crate) const INCOMING_BYTES_MAX: usize = 16 << 20;

/// The capacity of the event queue.
const EVENTS_MAX: usize = 1024;

/// How long a closing connection may take to flush its send queue, and then how long it waits for the peer to close.
pub(crate) const CLOSE_GRACE: Duration = Duration::from_secs(2);

/// An event that a connection sends to the task that runs the sync protocol's state machine (`Node`).
pub enum Event {
    /// A link was established.
    Up {
        /// The new link.
        link: LinkId,
        /// The kind of connection, such as client to relay or relay to relay.
        kind: LinkKind,
        /// The link's send queue.
        outbox: SendQueue,
    },
    /// An input for the sync state machine (`Node`). Drop the permit after processing the input.
    Input {
        /// The input for the sync state machine (`Node`).
        input: Input,
        /// Counts the message towards the memory limit for unprocessed messages, until the permit is dropped.
        permit: Option<OwnedSemaphorePermit>,
    },
    /// A link was closed.
    Down {
        /// The closed link.
        link: LinkId,
    },
}

type CloseObserver = dyn Fn(LinkId, LinkKind, Transport, Closed) + Send + Sync;

/// Assigns an ID to each connection, and sends its events to one sync `Node`. Clones share the event queue.
#[derive(Clone)]
pub struct Links {
    pub(crate) events: mpsc::Sender<Event>,
    next: Arc<AtomicU64>,
    pub(crate) incoming: Arc<Semaphore>,
    /// The protocol limits that apply to every link.
    pub limits: Arc<Limits>,
    on_close: Option<Arc<CloseObserver>>,
    buffers: Option<BufferBudget>,
    /// The reconnect state for one relay. Set only on a clone from [`Self::for_relay`].
    pub(crate) redial: Option<Arc<RedialState>>,
}

/// Sends inputs to a sync `Node` without keeping its event queue open.
#[derive(Clone)]
pub struct WeakLinks(mpsc::WeakSender<Event>);

impl WeakLinks {
    /// Sends an input to the node, unless the node has stopped.
    pub async fn send(&self, input: Input) {
        if let Some(events) = self.0.upgrade() {
            let permit = None;
            // The receiver is gone only during shutdown.
            let _ = events.send(Event::Input { input, permit }).await;
        }
    }
}

/// How a connection ended.
#[derive(Debug, Clone, Copy)]
pub struct Closed {
    /// The connection's lifetime.
    pub duration: Duration,
    /// The close frame that this side sent, if any.
    pub close: Option<Close>,
    /// The close code that the peer sent, if any.
    pub remote_code: Option<u16>,
}

impl Closed {
    /// The result for a connection that was dropped at once, because the sync `Node` had already stopped.
    pub(crate) fn immediately() -> Self {
        Self {
            duration: Duration::ZERO,
            close: None,
            remote_code: None,
        }
    }

    /// Whether either side closed the connection with this error.
    pub(crate) fn has_code(&self, code: ErrorCode) -> bool {
        let ours = self.close.map(|close| close.code);
        code.close_code()
            .is_some_and(|code| [ours, self.remote_code].contains(&Some(code)))
    }
}

impl Links {
    /// Creates the event queue. The receiver ends when every clone has been dropped.
    pub fn new(limits: Limits) -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let links = Self {
            events,
            next: Arc::new(AtomicU64::new(1)),
            incoming: Arc::new(Semaphore::new(INCOMING_BYTES_MAX)),
            limits: Arc::new(limits),
            on_close: None,
            buffers: None,
            redial: None,
        };
        (links, receiver)
    }

    /// Calls `observer` whenever a connection ends. Affects only this `Links` and clones made after this call.
    pub fn on_close(
        &mut self,
        observer: impl Fn(LinkId, LinkKind, Transport, Closed) + Send + Sync + 'static,
    ) {
        self.on_close = Some(Arc::new(observer));
    }

    /// Counts the buffers of incoming connections towards `budget`, and closes a connection that exceeds it.
    /// Affects only this `Links` and clones made after this call.
    pub fn limit_buffers(&mut self, budget: BufferBudget) {
        self.buffers = Some(budget);
    }

    /// The send queue for a new link.
    pub(crate) fn outbox(&self, kind: LinkKind, transport: Transport) -> SendQueue {
        let outbox = SendQueue::new(self.limits.backlog_bytes, transport);
        if let Some(budget) = self.buffers.as_ref().filter(|_| kind == LinkKind::Down) {
            outbox.start_metering(budget.charge(None));
        }
        outbox
    }

    /// Returns a clone for a client's connections to one relay. Those connections renew their access tokens, and
    /// honour the retry delay that the relay requests.
    #[must_use]
    pub fn for_relay(&self, tokens: Option<TokenSource>) -> Self {
        Self {
            redial: Some(Arc::new(RedialState::new(tokens))),
            ..self.clone()
        }
    }

    /// Returns whether an attempt to reach [the relay](Self::for_relay) is in progress or has succeeded. With `skips_delay`, it
    /// first ends the backoff delay, unless the relay has asked for it.
    pub fn dial_early(&self, skips_delay: bool) -> bool {
        (self.redial.as_ref()).is_some_and(|it| it.dial_early(skips_delay))
    }

    /// Returns how often an attempt to reach [the relay](Self::for_relay) has completed a step, such as the TCP or TLS handshake.
    pub fn handshake_steps(&self) -> u32 {
        let redial = self.redial.as_ref();
        redial.map_or(0, |it| it.steps.load(std::sync::atomic::Ordering::Relaxed))
    }

    pub(crate) fn count_handshake_step(&self) {
        if let Some(redial) = &self.redial {
            (redial.steps).fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Returns a sender that does not keep the event queue open.
    pub fn downgrade(&self) -> WeakLinks {
        WeakLinks(self.events.downgrade())
    }

    /// Sends an input to the `Node` without counting it towards `INCOMING_BYTES_MAX`. Returns `None` if the node has stopped.
    pub(crate) async fn input(&self, input: Input) -> Option<()> {
        let permit = None;
        self.events.send(Event::Input { input, permit }).await.ok()
    }

    /// Reports that a link has closed.
    pub(crate) async fn end(
        &self,
        link: LinkId,
        kind: LinkKind,
        transport: Transport,
        ended: Closed,
    ) -> Closed {
        if let Some(observer) = &self.on_close {
            observer(link, kind, transport, ended);
        }
        // The receiver is gone only during shutdown.
        let _ = self.events.send(Event::Down { link }).await;
        ended
    }

    /// Reports a new link. Returns `None` if the node has stopped.
    pub(crate) async fn begin(
        &self,
        kind: LinkKind,
        address: Option<IpAddr>,
        outbox: SendQueue,
    ) -> Option<(LinkId, SendQueue)> {
        let link = LinkId(self.next.fetch_add(1, Ordering::Relaxed));
        let up = Event::Up {
            link,
            kind,
            outbox: outbox.clone(),
        };
        self.events.send(up).await.ok()?;
        if let Some(address) = address {
            self.input(Input::Address { link, address }).await;
        }
        Some((link, outbox))
    }
}
