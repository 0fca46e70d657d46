//! A WebSocket to one relay, with jittered reconnection backoff and backpressure events.
//!
//! In a browser, `ts/shared-socket/` stands in for the WebSocket, so that sibling tabs share one connection.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use driftwood_client_core::address::Endpoint;
use driftwood_client_core::code;
use driftwood_sync::Backoff;
use js_sys::{ArrayBuffer, Function, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::{BinaryType, MessageEvent, WebSocket};

use super::probe;
use crate::platform::error::{Failure, describe};
use crate::platform::host::{self, Listener, Timer};
use crate::setup;

thread_local! {
    /// The function that opens a relay connection shared by all tabs: `openSharedSocket` in `ts/shared-socket/socket.ts`.
    pub(crate) static SHARED_OPENER: RefCell<Option<Function>> = const { RefCell::new(None) };
}

/// The timeout of a connection attempt.
const DIAL_MS: f64 = 10_000.0;
/// A connection that lasts this long resets the backoff. Receiving a message is not enough, since it may be a refusal.
const HELD_MS: u64 = 5_000;
/// The polling interval for the send buffer. WebSocket has no drain event.
const DRAIN_MS: f64 = 50.0;
/// The send buffer size above which the link counts as congested.
const BACKLOG_BYTES: u32 = 256 << 10;

/// An event that a [`Socket`] reports to its owner.
pub(crate) enum Event {
    /// The connection was established.
    Open,
    /// A binary message arrived.
    Message(Vec<u8>),
    /// A text message arrived, which the protocol forbids.
    Text,
    /// More than 256 KiB are waiting in the send buffer.
    Congested,
    /// The send buffer has emptied after a congestion.
    Drained,
    /// An established connection was lost. The socket reconnects automatically.
    Closed,
    /// A connection attempt failed. The socket retries automatically.
    Failed,
    /// Why the last attempt failed, if the browser blocks the address or a server has refused the attempt.
    Explained(Option<Failure>),
    /// A connection attempt is due. The socket's owner calls [`Socket::connect`] once it has a token for that attempt.
    Dialling,
}

struct Connection {
    socket: WebSocket,
    open: bool,
    /// When the connection was established, in Unix milliseconds.
    since: u64,
    congested: bool,
    /// Whether a server may have answered the failed attempt. `None` until the attempt fails.
    was_answered: Option<bool>,
    /// Whether a probe had reached the relay before this attempt began.
    follows_probe: bool,
    _listeners: [Listener; 4],
}

/// A connection to one relay. It reconnects automatically until it is stopped.
pub(crate) struct Socket {
    endpoints: Vec<Endpoint>,
    /// The index of the endpoint that the current or next attempt uses, and how many others the attempt has tried.
    endpoint: Cell<usize>,
    endpoints_tried: Cell<usize>,
    /// The name of the database whose tabs share this connection, or `None` if the connection is not shared.
    database: Option<String>,
    connection: RefCell<Option<Connection>>,
    backoff: RefCell<Backoff>,
    /// Whether a new token has already skipped the backoff delay, and no connection has been stable since.
    retried: Cell<bool>,
    /// Whether the socket was started, and should therefore keep trying to connect.
    wanted: Cell<bool>,
    /// Whether a connection attempt has failed, or a connection was lost, since the socket was started or dialled early.
    failed: Cell<bool>,
    /// Whether the current attempt has skipped the backoff delay for a call of the app.
    is_early: Cell<bool>,
    /// When the backoff delay ends, on the clock of [`host::monotonic_ms`].
    due_ms: Cell<f64>,
    is_probing: Cell<bool>,
    /// Whether the last probe has reached the relay, and no connection has opened since.
    has_probe_reached: Cell<bool>,
    /// The earliest time for the next connection attempt, as the relay has requested. It uses the clock of
    /// [`host::monotonic_ms`].
    not_before_ms: Cell<f64>,
    /// Fires for the next attempt, or when the current attempt times out.
    dial: Timer,
    drain: Timer,
    emit: Box<dyn Fn(Event)>,
}

impl Socket {
    /// Creates a socket for `url`. It does not connect until [`Self::start`] is called.
    pub(crate) fn new(
        url: &str,
        database: Option<String>,
        emit: impl Fn(Event) + 'static,
    ) -> Rc<Self> {
        Rc::new_cyclic(|weak: &Weak<Self>| {
            let (dialler, drainer) = (weak.clone(), weak.clone());
            Self {
                endpoints: setup::endpoints(url).expect("the setup has checked the address"),
                endpoint: Cell::new(0),
                endpoints_tried: Cell::new(0),
                database,
                connection: RefCell::new(None),
                backoff: RefCell::new(Backoff::new(host::random_u64())),
                retried: Cell::new(false),
                wanted: Cell::new(false),
                failed: Cell::new(false),
                is_early: Cell::new(false),
                due_ms: Cell::new(0.0),
                is_probing: Cell::new(false),
                has_probe_reached: Cell::new(false),
                not_before_ms: Cell::new(0.0),
                dial: Timer::new(move || {
                    if let Some(socket) = dialler.upgrade() {
                        socket.dial_timer();
                    }
                }),
                drain: Timer::new(move || {
                    if let Some(socket) = drainer.upgrade() {
                        socket.poll_backlog();
                    }
                }),
                emit: Box::new(emit),
            }
        })
    }

    fn url(&self) -> &str {
        &self.endpoints[self.endpoint.get()].socket_url
    }

    /// Whether the connection is established.
    fn is_open(&self) -> bool {
        self.connection
            .borrow()
            .as_ref()
            .is_some_and(|connection| connection.open)
    }

    /// Whether the socket is started, and no attempt or connection has failed yet.
    pub(crate) fn is_first_attempt(&self) -> bool {
        self.wanted.get() && !self.failed.get()
    }

    /// Whether a first attempt waits for [`Self::connect`].
    pub(crate) fn is_attempt_due(&self) -> bool {
        self.is_first_attempt() && self.connection.borrow().is_none()
    }

    /// Connects, and reconnects after every failure until [`Self::stop`] is called.
    pub(crate) fn start(self: &Rc<Self>) {
        if !self.wanted.replace(true) {
            self.failed.set(false);
            self.dial_now();
        }
    }

    /// Disconnects without reconnecting.
    pub(crate) fn stop(&self) {
        self.wanted.set(false);
        self.is_early.set(false);
        self.has_probe_reached.set(false);
        self.endpoints_tried.set(0);
        self.dial.cancel();
        self.close_connection(None);
    }

    /// Skips the backoff delay, because the network is back.
    pub(crate) fn reconnect_now(self: &Rc<Self>) {
        if self.wanted.get() && self.connection.borrow().is_none() {
            self.backoff.borrow_mut().reset();
            self.dial_now();
        }
    }

    /// Skips the backoff delay for a new token, but only once. Otherwise repeatedly refused tokens would cause a
    /// reconnect storm.
    pub(crate) fn retry(self: &Rc<Self>) {
        if self.connection.borrow().is_none() && !self.retried.replace(true) {
            self.reconnect_now();
        }
    }

    /// See [`Network::dial_early`](driftwood_client_core::driver::io::Network::dial_early).
    pub(crate) fn dial_early(self: &Rc<Self>, skips_delay: bool) {
        if self.connection.borrow().is_some() {
            return self.failed.set(false);
        }
        let is_allowed = skips_delay && host::monotonic_ms() >= self.not_before_ms.get();
        if self.wanted.get() && is_allowed && self.failed.take() {
            self.is_early.set(true);
            self.dial_now();
        }
    }

    /// Drops the connection without waiting for a timeout, because the browser went offline. If the relay is still reachable, as
    /// on localhost, the next attempt reconnects.
    pub(crate) fn drop_connection(self: &Rc<Self>) {
        if self.connection.borrow().is_some() {
            self.closed();
        }
    }

    /// Closes the current connection with a code and reason for the relay, and reconnects after the backoff delay.
    pub(crate) fn disconnect(self: &Rc<Self>, code: u16, reason: &str) {
        self.close_connection(Some((code, reason)));
        self.dial_later();
    }

    /// Delays the next attempt, as the relay has asked.
    pub(crate) fn wait_at_least(&self, wait: Duration) {
        self.backoff.borrow_mut().at_least(wait);
        self.not_before_ms
            .set(host::monotonic_ms() + wait.as_millis() as f64);
    }

    /// Sends one message.
    pub(crate) fn send(&self, frame: &[u8]) {
        let congested = {
            let mut connection = self.connection.borrow_mut();
            let Some(connection) = connection.as_mut().filter(|connection| connection.open) else {
                return;
            };
            // `send` throws only while the socket is connecting. A closing socket discards the frame, and then emits `close`.
            // The socket gets a copy, because workerd and the shared socket read it after the module has reused its memory.
            let _ = connection.socket.send_with_js_u8_array(&frame.into());
            let over = connection.socket.buffered_amount() > BACKLOG_BYTES;
            over && !std::mem::replace(&mut connection.congested, over)
        };
        if congested {
            self.drain.set(DRAIN_MS);
            (self.emit)(Event::Congested);
        }
    }

    fn poll_backlog(&self) {
        let drained = {
            let mut connection = self.connection.borrow_mut();
            let Some(connection) = connection.as_mut() else {
                return;
            };
            connection.socket.buffered_amount() == 0
                && std::mem::replace(&mut connection.congested, false)
        };
        if drained {
            (self.emit)(Event::Drained);
        } else {
            self.drain.set(DRAIN_MS);
        }
    }

    fn dial_timer(self: &Rc<Self>) {
        if self.connection.borrow().is_some() {
            // The connection attempt has failed or timed out.
            self.closed();
        } else {
            self.dial_now();
        }
    }

    fn dial_later(&self) {
        self.failed.set(true);
        let (now_ms, was_early) = (host::monotonic_ms(), self.is_early.take());
        if self.wanted.get() {
            // An early attempt does not postpone the regular one.
            let mut delay_ms = self.due_ms.get() - now_ms;
            if !was_early || delay_ms <= 0.0 {
                delay_ms = self.backoff.borrow_mut().next_delay().as_millis() as f64;
            }
            self.due_ms.set(now_ms + delay_ms);
            self.dial.set(delay_ms);
        }
    }

    fn dial_now(self: &Rc<Self>) {
        let wait_ms = self.not_before_ms.get() - host::monotonic_ms();
        if wait_ms > 0.0 {
            self.dial.set(wait_ms);
        } else {
            (self.emit)(Event::Dialling);
        }
    }

    /// Makes a connection attempt, unless one is in progress or the socket is stopped.
    pub(crate) fn connect(self: &Rc<Self>) {
        if !self.wanted.get() || self.connection.borrow().is_some() {
            return;
        }

        let socket = match self.open_socket() {
            Ok(socket) => socket,
            Err(error) => return self.constructor_threw(&error),
        };
        socket.set_binary_type(BinaryType::Arraybuffer);
        let listen = |event, handle: fn(&Rc<Self>, &JsValue)| {
            let weak = Rc::downgrade(self);
            let this_one = socket.clone();
            Listener::new(&socket, event, move |event| {
                let Some(link) = weak.upgrade() else { return };
                // Ignore events of earlier connections.
                let current = link
                    .connection
                    .borrow()
                    .as_ref()
                    .is_some_and(|connection| connection.socket == this_one);
                if current {
                    handle(&link, &event);
                }
            })
        };
        let listeners = [
            listen("open", |link, _| link.opened()),
            listen("message", Self::message),
            listen("error", |link, event| link.on_error(event)),
            listen("close", Self::on_close),
        ];
        // The `ws` package ends the Node process on an unhandled `error` event, even after `close()`. This no-op listener is
        // therefore never removed.
        let ignore = host::global("Object");
        let _ = socket.add_event_listener_with_callback("error", ignore.unchecked_ref());
        *self.connection.borrow_mut() = Some(Connection {
            socket,
            open: false,
            since: 0,
            congested: false,
            was_answered: None,
            follows_probe: self.has_probe_reached.get(),
            _listeners: listeners,
        });
        self.dial.set(DIAL_MS);
    }

    fn open_socket(&self) -> Result<WebSocket, JsValue> {
        let opener = SHARED_OPENER.with_borrow(Clone::clone);
        if let (Some(open), Some(database)) = (opener, &self.database) {
            let shared = open.call2(&JsValue::UNDEFINED, &self.url().into(), &database.into())?;
            if shared.is_object() {
                return Ok(shared.unchecked_into());
            }
        }
        WebSocket::new(self.url())
    }

    fn constructor_threw(&self, error: &JsValue) {
        self.close_connection(None);
        self.dial_later();
        (self.emit)(Event::Explained(blocked(self.url(), error)));
    }

    /// Ends a failed attempt, because Node's own `WebSocket` may emit no `close` event for it.
    fn on_error(&self, event: &JsValue) {
        // The `ws` package reports a network failure as an error with a code, such as `ECONNREFUSED`.
        let error = host::member(event, "error");
        let is_outage =
            host::member(&error, "code").is_string() && probe::tls_fault(&error).is_none();
        if let Some(attempt) = self.connection.borrow_mut().as_mut().filter(|it| !it.open) {
            attempt.was_answered = Some(!is_outage);
            self.dial.set(0.0);
        }
    }

    /// Handles a `close` event. For a connection shared between tabs, the event has extra properties that describe the failure.
    fn on_close(self: &Rc<Self>, event: &JsValue) {
        let thrown = host::member(event, "thrown");
        if !thrown.is_undefined() {
            self.constructor_threw(&thrown);
        } else if host::member(event, "isHandover").is_truthy() {
            if self.is_open() {
                self.failed.set(false);
            }
            self.dial.cancel();
            self.close_connection(None);
            (self.emit)(Event::Closed);
            self.dial_now();
        } else {
            if let Some(connection) = self.connection.borrow_mut().as_mut() {
                connection.was_answered.get_or_insert(true);
            }
            self.closed();
        }
    }

    fn opened(self: &Rc<Self>) {
        self.dial.cancel();
        self.due_ms.set(0.0);
        self.has_probe_reached.set(false);
        self.endpoints_tried.set(0);
        if let Some(connection) = self.connection.borrow_mut().as_mut() {
            connection.open = true;
            connection.since = host::now_ms();
        }
        (self.emit)(Event::Open);
    }

    fn message(self: &Rc<Self>, event: &JsValue) {
        let data = event.unchecked_ref::<MessageEvent>().data();
        if let Some(buffer) = data.dyn_ref::<ArrayBuffer>() {
            (self.emit)(Event::Message(Uint8Array::new(buffer).to_vec()));
        } else {
            (self.emit)(Event::Text);
        }
    }

    fn closed(self: &Rc<Self>) {
        let facts = |it: &Connection| (it.open, it.was_answered == Some(true), it.follows_probe);
        let facts = self.connection.borrow().as_ref().map(facts);
        let (was_open, was_answered, follows_probe) = facts.unwrap_or_default();
        self.close_connection(None);
        let tried = self.endpoints_tried.take() + 1;
        if !was_open && (was_answered || tried > 1) {
            self.endpoint
                .set((self.endpoint.get() + 1) % self.endpoints.len());
            if tried < self.endpoints.len() {
                self.endpoints_tried.set(tried);
                return self.connect();
            }
        }
        self.dial_later();
        (self.emit)(if was_open {
            Event::Closed
        } else {
            Event::Failed
        });
        if !was_open && !self.is_probing.replace(true) {
            host::spawn(self.clone().explain(was_answered, follows_probe));
        }
    }

    /// Reports why an attempt has failed.
    async fn explain(self: Rc<Self>, was_answered: bool, follows_probe: bool) {
        let mut refusal = None;
        if was_answered && self.wanted.get() {
            refusal = probe::refusal(&self.endpoints).await;
        }
        self.is_probing.set(false);
        if self.wanted.get() && !self.is_open() {
            // A proxy is at fault only if the relay was reachable both before and after the attempt.
            let has_reached = (refusal.as_ref()).is_some_and(|it| it.code == code::UPGRADE_BLOCKED);
            self.has_probe_reached.set(has_reached);
            (self.emit)(Event::Explained(
                refusal.filter(|_| follows_probe || !has_reached),
            ));
        }
    }

    /// Closes the connection and drops it without waiting for its `close` event, which can take minutes on a dead network.
    fn close_connection(&self, reason: Option<(u16, &str)>) {
        self.drain.cancel();
        let Some(connection) = self.connection.borrow_mut().take() else {
            return;
        };
        if connection.open && host::now_ms().saturating_sub(connection.since) >= HELD_MS {
            self.retried.set(false);
            self.backoff.borrow_mut().reset();
        }
        let said = reason.is_some_and(|(code, reason)| {
            connection
                .socket
                .close_with_code_and_reason(code, reason)
                .is_ok()
        });
        if !said {
            // There is no close code, or the browser rejected it: scripts may send only 1000 and 3000 to 4999.
            let _ = connection.socket.close();
        }
    }
}

/// Explains why the `WebSocket` constructor threw. Returns `None` if there is no such constructor, because `open` reports that.
fn blocked(url: &str, error: &JsValue) -> Option<Failure> {
    host::global("WebSocket").is_function().then(|| {
        let cause = describe(error);
        let message = format!("the browser blocked the connection to {url}; an https:// page needs a wss:// address ({cause})");
        Failure::new(code::CONNECTION_BLOCKED, message)
    })
}
