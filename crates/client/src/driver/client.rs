//! Executes the client core's commands on the connections and the host.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use driftwood_client_core::{Command, Core, MergeRefusal, Settings, Timer};
use driftwood_crdt::VersionVector;
use driftwood_net::connection::{Event, TokenSource};
use driftwood_net::tls::Trust;
use driftwood_sync::{Config, DocumentName, Input, Node, Scope};
use tokio::time::Instant;

use super::connections::{Connections, Incoming, at};
use super::{DialError, Host, Notice, Refusal};

/// A protocol state machine with its relay connections. It makes progress only while its owner calls [`step`](Self::step).
pub struct Client<H> {
    core: Core,
    host: H,
    connections: Connections,
    incoming: Incoming,
    /// Each document's changes that were appended to the host's log, but not flushed yet.
    unflushed: BTreeMap<DocumentName, VersionVector>,
    /// Deltas that wait for a failed append to be retried, in order.
    unstored: VecDeque<Unstored>,
}

struct Unstored {
    document: DocumentName,
    delta: Arc<[u8]>,
    to: VersionVector,
}

impl<H: Host> Client<H> {
    /// Creates a client without documents or connections.
    pub fn new(config: Config, host: H) -> Self {
        let (connections, incoming) = Connections::new(config.limits.clone());
        Self {
            core: Core::new(config, Settings::NATIVE),
            host,
            connections,
            incoming,
            unflushed: BTreeMap::new(),
            unstored: VecDeque::new(),
        }
    }

    /// Trusts these certificate authorities instead of the public roots, for later calls of [`dial`](Self::dial).
    pub fn set_trust(&mut self, trust: Trust) {
        self.connections.trust = Some(trust);
    }

    /// Sets a callback that supplies the token for relays [dialled](Self::dial) from now on. It is called
    /// before each connection attempt and, if the token is a JWT, shortly before its `exp`. A renewed
    /// token keeps the connection. If the callback fails or takes over 30 seconds, the attempt is
    /// reported as [`LinkState::Offline`](super::LinkState::Offline) and repeated.
    pub fn set_token_callback<F, E>(&mut self, callback: impl Fn() -> F + Send + Sync + 'static)
    where
        F: std::future::Future<Output = Result<String, E>> + Send + 'static,
        E: std::fmt::Display,
    {
        self.connections.tokens = Some(TokenSource::new(callback));
    }

    /// Like [`Options::plain_prefix`](crate::Options::plain_prefix). Call it before the documents are opened.
    pub fn allow_plain_prefix(&mut self, prefix: &str) {
        self.core.allow_plain(Scope::Prefix(prefix.into()));
    }

    /// Sets the delay before QUIC is retried after a fallback, for later calls of [`dial`](Self::dial). The default is
    /// five minutes.
    pub fn set_quic_pause(&mut self, pause: Duration) {
        self.connections.quic_pause = pause;
    }

    /// Connects to a relay, and reconnects with exponential backoff. Dialling a URL twice has no effect.
    ///
    /// The URL starts with `ws://`, `wss://` or `quic://`, and its path defaults to `/sync`. QUIC falls back to `wss://`.
    ///
    /// # Errors
    /// If the URL is malformed.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn dial(&mut self, url: &str) -> Result<(), DialError> {
        self.connections.dial(url)
    }

    /// Sends the queued messages, closes the connection and stops reconnecting.
    pub fn hang_up(&mut self, url: &str) {
        self.connections.hang_up(url);
    }

    /// Passes an input such as [`Input::Open`] or [`Input::Local`] to the node, and carries out its outputs.
    /// The next [`step`](Self::step) flushes, so many commits share one fsync.
    pub fn handle(&mut self, input: Input) {
        self.react(input);
        self.host.rest();
    }

    fn react(&mut self, input: Input) {
        self.update(|core| core.handle(input));
    }

    /// Calls a method of the core, and executes all commands that follow.
    fn update<R>(&mut self, method: impl FnOnce(&mut Core) -> R) -> R {
        let result = method(&mut self.core);
        while let Some(command) = self.core.poll(driftwood_net::clock::now()) {
            self.execute(command);
        }
        result
    }

    /// Flushes appended deltas, or else handles the next network or timer event. This method is cancel safe.
    pub async fn step(&mut self) {
        self.proceed().await;
        self.host.rest();
    }

    async fn proceed(&mut self) {
        if !self.unflushed.is_empty() && !self.core.awaits_write_retry() {
            self.flush();
            return;
        }
        let deadline = self
            .core
            .next_deadline()
            .map(|at| Instant::now() + (at - driftwood_net::clock::now()));

        tokio::select! {
            Some(event) = self.incoming.events.recv() => {
                self.happened(event);
                // Handle all queued events now, so that their deltas share one fsync.
                self.catch_up();
            }
            Some((url, state)) = self.incoming.states.recv() => {
                self.host.notice(Notice::Link { url, state });
            }
            () = at(deadline) => {
                // Handle queued replies first, so that their peers do not time out.
                self.catch_up();
                if self.core.take_due(Timer::WriteRetry, driftwood_net::clock::now()) {
                self.retry();
                }
                self.react(Input::Tick);
            }

        }
    }

    /// Returns the host.
    pub fn host(&self) -> &H {
        &self.host
    }

    /// Returns the host for mutation.
    pub fn host_mut(&mut self) -> &mut H {
        &mut self.host
    }

    /// Returns the protocol state, including versions and acknowledgements.
    pub fn node(&self) -> &Node {
        self.core.node()
    }

    /// Sends the queued messages for up to three seconds, closes all connections and returns the host.
    pub async fn close(mut self) -> H {
        self.flush();
        self.incoming.drain(self.connections.close()).await;
        self.host
    }

    /// Handles all queued connection events.
    fn catch_up(&mut self) {
        while let Ok(event) = self.incoming.events.try_recv() {
            self.happened(event);
        }
    }

    fn happened(&mut self, event: Event) {
        if matches!(event, Event::Up { .. }) {
            // Link states use a separate channel, and must be reported before the link's messages.
            while let Ok((url, state)) = self.incoming.states.try_recv() {
                self.host.notice(Notice::Link { url, state });
            }
        }
        let (input, permit) = self.connections.send_queues.apply(event);
        self.react(input);
        drop(permit);
    }

    fn flush(&mut self) {
        self.flush_host();
        self.update(|_| ());
    }

    /// Flushes the host, and reports the result to the core.
    fn flush_host(&mut self) {
        if self.unflushed.is_empty() {
            return;
        }
        match self.host.flush() {
            Ok(()) => {
                if self.unstored.is_empty() {
                    self.core.write_succeeded();
                }
                for (document, version) in std::mem::take(&mut self.unflushed) {
                    self.core.stored(&document, &version);
                }
            }
            Err(code) => {
                self.on_write_failure();
                for document in self.unflushed.keys().cloned() {
                    self.core.handle(Input::StoreFailed { document, code });
                }
            }
        }
    }

    fn on_write_failure(&mut self) {
        self.core.write_failed();
        self.core.plan_write_retry(driftwood_net::clock::now());
    }

    /// Retries the failed appends in order, up to the first new failure.
    fn retry(&mut self) {
        while let Some(Unstored {
            document,
            delta,
            to,
        }) = self.unstored.front()
        {
            if self.host.append(document, delta, to).is_err() {
                self.on_write_failure();
                return;
            }
            self.unflushed
                .entry(document.clone())
                .or_default()
                .merge(to);
            self.unstored.pop_front();
        }
    }

    fn append(&mut self, document: DocumentName, delta: Arc<[u8]>, to: VersionVector) {
        if self.unstored.is_empty() {
            let Err(code) = self.host.append(&document, &delta, &to) else {
                return self.unflushed.entry(document).or_default().merge(&to);
            };
            self.on_write_failure();
            self.core.handle(Input::StoreFailed {
                document: document.clone(),
                code,
            });
        }
        self.unstored.push_back(Unstored {
            document,
            delta,
            to,
        });
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Send {
                link,
                channel,
                frame,
            } => {
                if let Some(input) = self.connections.send_queues.send(link, channel, frame) {
                    self.core.handle(input);
                }
            }
            Command::Disconnect { link, code, reason } => {
                self.connections.send_queues.close(link, code, reason);
            }
            Command::Merge {
                document,
                delta,
                link,
            } => {
                if let Err(Refusal {
                    code,
                    version,
                    anchors,
                }) = self.host.merge(&document, &delta, link)
                {
                    self.core
                        .refuse(MergeRefusal { code, anchors }, Some(version));
                }
            }
            Command::Store {
                document,
                delta,
                to,
                ..
            } => self.append(document, delta, to),
            Command::Export {
                document,
                link,
                since,
                anchors,
            } => {
                // Flush first, because a host loads only durable changes. The loaded deltas can then be sent without waiting for
                // storage. If the flush fails, a document with unflushed changes gets an empty answer, and the node asks again
                // after that document's next flush. No flush follows for any other document, so it must be loaded now.
                self.flush_host();
                let deltas = if self.unflushed.contains_key(&document) {
                    Ok(Vec::new())
                } else {
                    self.host.load(&document, &since, &anchors)
                };
                if let Err(code) = deltas {
                    self.core.handle(Input::StoreFailed {
                        document: document.clone(),
                        code,
                    });
                }
                self.core.exported(
                    &document,
                    link,
                    VersionVector::new(),
                    deltas.unwrap_or_default(),
                );
            }
            Command::ReadClock => {
                let (now, system) = (driftwood_net::clock::now(), driftwood_net::clock::system());
                self.core.clock_read(now, system);
            }
            command => self.host.command(command),
        }
    }
}
