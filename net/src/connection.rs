//! Links, whatever they run over: each gets a number, and what happens on it becomes an event for the task that owns the node.

pub(crate) mod outbox;
mod outboxes;
mod redial;
mod token;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use driftwood_sync::{ErrorCode, Input, Limits, LinkId, LinkKind};
use tokio::sync::{mpsc, OwnedSemaphorePermit, Semaphore};

pub use self::outbox::{Close, Outbox, Transport, GOING_AWAY};
pub use self::outboxes::Outboxes;
use self::redial::RedialState;
pub use self::token::TokenSource;

/// Messages that came in and were not handled yet may hold so many bytes, of all links together.
pub(crate) const INCOMING_BYTES_MAX: usize = 16 << 20;

/// As many events wait to be handled at most.
const EVENTS_MAX: usize = 1024;

/// A link that is to be closed has this long to send what is queued, and then the other side to say
/// goodbye.
pub(crate) const CLOSE_GRACE: Duration = Duration::from_secs(2);

/// What connections tell the task that owns the node.
pub enum Event {
    /// A link came up, and this is its queue.
    Up {
        /// The new link.
        link: LinkId,
        /// Its role.
        kind: LinkKind,
        /// Its send queue.
        outbox: Outbox,
    },
    /// Something for the node. The permit is to be dropped when it has been handled.
    Input {
        /// The input for the node.
        input: Input,
        /// Its share of the receive budget.
        permit: Option<OwnedSemaphorePermit>,
    },
    /// The link is gone.
    Down {
        /// The closed link.
        link: LinkId,
    },
}

type CloseObserver = dyn Fn(LinkId, LinkKind, Transport, Closed) + Send + Sync;

/// The connections' side of a node: numbers links and carries their events.
#[derive(Clone)]
pub struct Links {
    pub(crate) events: mpsc::Sender<Event>,
    next: Arc<AtomicU64>,
    pub(crate) incoming: Arc<Semaphore>,
    /// The protocol limits that apply to every link.
    pub limits: Arc<Limits>,
    on_close: Option<Arc<CloseObserver>>,
    /// Set on the copy that one of a client's relay addresses uses.
    pub(crate) redial: Option<Arc<RedialState>>,
}

/// A way to tell the node something while it runs.
#[derive(Clone)]
pub struct WeakLinks(mpsc::WeakSender<Event>);

impl WeakLinks {
    /// Sends an input to the node, unless the node has stopped.
    pub async fn send(&self, input: Input) {
        if let Some(events) = self.0.upgrade() {
            let permit = None;
            // Nobody listens any more when the node is being shut down.
            let _ = events.send(Event::Input { input, permit }).await;
        }
    }
}

/// How a connection went.
#[derive(Debug, Clone, Copy)]
pub struct Closed {
    /// How long it was up.
    pub duration: Duration,
    /// How this side closed it, if it did.
    pub close: Option<Close>,
    /// The code that the other side closed it with, if it did.
    pub remote_code: Option<u16>,
}

impl Closed {
    /// The node was gone already.
    pub(crate) fn immediately() -> Self {
        Self {
            duration: Duration::ZERO,
            close: None,
            remote_code: None,
        }
    }

    /// Whether one of the two sides closed it for this.
    pub(crate) fn has_code(&self, code: ErrorCode) -> bool {
        let ours = self.close.map(|close| close.code);
        code.close_code()
            .is_some_and(|code| [ours, self.remote_code].contains(&Some(code)))
    }
}

impl Links {
    /// Links whose events come out of the receiver.
    pub fn new(limits: Limits) -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let links = Self {
            events,
            next: Arc::new(AtomicU64::new(1)),
            incoming: Arc::new(Semaphore::new(INCOMING_BYTES_MAX)),
            limits: Arc::new(limits),
            on_close: None,
            redial: None,
        };
        (links, receiver)
    }

    /// Calls `observer` whenever a link ends. Applies to clones made afterwards.
    pub fn on_close(
        &mut self,
        observer: impl Fn(LinkId, LinkKind, Transport, Closed) + Send + Sync + 'static,
    ) {
        self.on_close = Some(Arc::new(observer));
    }

    /// A clone for a client's connections to one relay. It renews tokens and honours the relay's retry delay.
    #[must_use]
    pub fn for_relay(&self, tokens: Option<TokenSource>) -> Self {
        Self {
            redial: Some(Arc::new(RedialState::new(tokens))),
            ..self.clone()
        }
    }

    /// The same without keeping the node's task from ending.
    pub fn downgrade(&self) -> WeakLinks {
        WeakLinks(self.events.downgrade())
    }

    /// Tells of a link that has ended.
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
        // Nobody listens any more when the node itself is being shut down.
        let _ = self.events.send(Event::Down { link }).await;
        ended
    }

    /// Tells of a link that came up; none if nobody listens any more.
    pub(crate) async fn begin(
        &self,
        kind: LinkKind,
        address: Option<IpAddr>,
        transport: Transport,
    ) -> Option<(LinkId, Outbox)> {
        let link = LinkId(self.next.fetch_add(1, Ordering::Relaxed));
        let outbox = Outbox::new(self.limits.backlog_bytes, transport);
        let up = Event::Up {
            link,
            kind,
            outbox: outbox.clone(),
        };
        self.events.send(up).await.ok()?;
        if let Some(address) = address {
            let input = Input::Address { link, address };
            let permit = None;
            let _ = self.events.send(Event::Input { input, permit }).await;
        }
        Some((link, outbox))
    }
}
