//! Outgoing connections: reconnection with backoff, and fallback from QUIC to WebSocket.

mod diagnosis;
mod tunnel;

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::time::Duration;

use driftwood_client_core::address::{self, RelayAddress};
use driftwood_sync::{Backoff, ErrorCode, LinkKind, ProtocolError};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::connection::send_queue::{Close, GOING_AWAY, Transport};
use crate::connection::{Closed, Links};
use crate::quic::{self, OutgoingConnection};
use crate::tls::Trust;
use crate::util::random;
use crate::websocket::prepare;

/// The timeout of a connection attempt.
const DIAL_TIME_MAX: Duration = Duration::from_secs(10);

/// The timeout of a QUIC attempt. It is short because blocked UDP produces no error.
const QUIC_TIME_MAX: Duration = Duration::from_secs(2);

/// The delay before QUIC is retried after a fallback to WebSocket.
pub const QUIC_RETRY_INTERVAL: Duration = Duration::from_secs(300);

/// The close frame sent on a WebSocket when a QUIC connection replaces it.
const MOVED: Close = Close {
    code: 1000,
    reason: "MOVED",
};

/// A connection that lasts this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// The retry delay after another relay rejects this relay's token or protocol version. It is long because both relays log each attempt.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);

/// An invalid relay address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The text is not a `ws://`, `wss://`, `http://`, `https://` or `quic://` URL.
    #[error("`{0}` {problem}", problem = address::MALFORMED)]
    Malformed(String),
}

/// A relay's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address(RelayAddress);

impl Address {
    /// Parses a `ws://`, `wss://`, `http://`, `https://` or `quic://` URL. Its path is the one under which a proxy serves the relay.
    ///
    /// # Errors
    /// If the text is not such a URL.
    pub fn parse(text: &str) -> Result<Self, DialError> {
        let serialize = |url: &str| reqwest::Url::parse(url).ok().map(String::from);
        let address = RelayAddress::parse(text, &serialize).map(Self);
        address.ok_or_else(|| DialError::Malformed(text.to_owned()))
    }

    /// Opens a WebSocket at the first endpoint that has one.
    async fn dial(&self, trust: Option<&Trust>, links: &Links) -> Result<Socket, Failure> {
        let (mut statuses, mut first_error) = (Vec::new(), None);
        for endpoint in self.endpoints() {
            let error = match self.dial_at(&endpoint.socket_url, trust, links).await {
                Ok(socket) => return Ok(socket),
                Err(error) => error,
            };
            statuses.push(diagnosis::status(&*error).unwrap_or(0));
            first_error.get_or_insert(error);
            if statuses.contains(&0) {
                break;
            }
        }
        let error = first_error.expect("an address has an endpoint");
        Err(address::refusal(&statuses).map_or(error, |it| Box::new(it)))
    }

    async fn dial_at(
        &self,
        url: &str,
        trust: Option<&Trust>,
        links: &Links,
    ) -> Result<Socket, Failure> {
        let stream = tunnel::connect(self).await?;
        links.count_handshake_step();
        prepare(&stream);
        let stream: Box<dyn Stream> = match trust {
            Some(trust) => Box::new(trust.connect(self.host(), stream).await?),
            None => Box::new(stream),
        };
        links.count_handshake_step();
        let config = Some(links.socket_config());
        let (socket, _response) = client_async_with_config(url, stream, config).await?;
        Ok(socket)
    }
}

impl Deref for Address {
    type Target = RelayAddress;

    fn deref(&self) -> &RelayAddress {
        &self.0
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Why a connection attempt has failed.
type Failure = Box<dyn Error + Send + Sync>;

/// A TCP or TLS stream.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

type Socket = WebSocketStream<Box<dyn Stream>>;

/// The state of an outgoing connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkState {
    /// A connection attempt is in progress.
    Connecting,
    /// Connected.
    Online {
        /// The transport in use.
        over: Transport,
    },
    /// The socket is closed, or could not be opened.
    Offline {
        /// A human-readable cause.
        reason: String,
        /// The delay before the next attempt; `None` if the dialer has given up.
        retry_in: Option<Duration>,
        /// Set if a server has answered, and has shown that the address cannot work.
        refusal: Option<ProtocolError>,
    },
}

/// Settings for [`keep_connected`].
pub struct DialOptions {
    /// The kind of link that the sync protocol sees for this connection.
    pub kind: LinkKind,
    /// The trusted certificate authorities; `None` for the public roots.
    pub trust: Option<Trust>,
    /// The delay before QUIC is retried after a fallback to WebSocket.
    pub quic_pause: Duration,
}

/// An established outgoing connection.
enum Connection {
    Socket(Box<Socket>),
    Quic(OutgoingConnection),
}

/// An address and its QUIC fallback state.
struct Route {
    address: Address,
    trust: Option<Trust>,
    /// When to try QUIC next; `None` for a WebSocket address.
    quic_at: Option<Instant>,
    quic_pause: Duration,
}

impl Route {
    fn new(address: Address, options: &DialOptions) -> Self {
        let trust = options.trust.clone();
        let trust = address
            .is_secure()
            .then(|| trust.unwrap_or_else(Trust::public));
        Self {
            quic_at: (address.is_quic() && cfg!(feature = "quic")).then(Instant::now),
            address,
            trust,
            quic_pause: options.quic_pause,
        }
    }

    /// Tries QUIC if it is due, then WebSocket.
    async fn dial(&mut self, links: &Links) -> Result<Connection, Failure> {
        if self.quic_at.is_some_and(|at| Instant::now() >= at)
            && let Ok(dialled) = self.dial_quic().await
        {
            return Ok(Connection::Quic(dialled));
        }
        // Fall back to WebSocket, but keep the next QUIC attempt due immediately: the peer may just have been starting
        // up. If QUIC fails again while the WebSocket is open, `retry_quic` delays further attempts.
        let socket = self.address.dial(self.trust.as_ref(), links).await?;
        Ok(Connection::Socket(Box::new(socket)))
    }

    async fn dial_quic(&self) -> Result<OutgoingConnection, String> {
        let trust = self
            .trust
            .as_ref()
            .expect("a QUIC route always has trusted roots");
        let dialled = quic::dial(self.address.host(), self.address.port(), trust);
        match timeout(QUIC_TIME_MAX, dialled).await {
            Ok(Ok(dialled)) => Ok(dialled),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_elapsed) => Err("connection timed out".to_owned()),
        }
    }

    fn postpone_quic(&mut self, reason: &str) {
        let (peer, retry_s) = (&self.address, self.quic_pause.as_secs());
        tracing::info!(%peer, reason, retry_s, "QUIC connection failed; falling back to WebSocket");
        self.quic_at = Some(Instant::now() + self.quic_pause);
    }

    /// Retries QUIC until it connects.
    async fn retry_quic(&mut self) -> OutgoingConnection {
        loop {
            let Some(at) = self.quic_at else {
                return std::future::pending().await;
            };
            sleep_until(at).await;
            match self.dial_quic().await {
                Ok(dialled) => return dialled,
                Err(reason) => self.postpone_quic(&reason),
            }
        }
    }

    /// Runs a link until it closes. Also returns the QUIC connection that replaces it, if any.
    async fn run(
        &mut self,
        line: Connection,
        kind: LinkKind,
        links: &Links,
        stop: impl Future<Output = Close>,
    ) -> (Closed, Option<Connection>) {
        match line {
            Connection::Quic(dialled) => (dialled.drive(links, kind, stop).await, None),
            Connection::Socket(socket) => {
                let mut found = None;
                let end = async {
                    tokio::select! {
                        close = stop => close,
                        dialled = self.retry_quic() => {
                            found = Some(Connection::Quic(dialled));
                            MOVED
                        }
                    }
                };
                let ended = links.clone().drive(*socket, kind, None, end).await;
                (ended, found)
            }
        }
    }
}

/// Why a link between two relays was refused, if it was.
fn mesh_refusal(ended: &Closed) -> Option<&'static str> {
    if ended.has_code(ErrorCode::UnsupportedVersion) {
        Some("the peer speaks another protocol version")
    } else {
        let reason = "peer authentication failed; run `driftwood-relay doctor` on both relays";
        ended.has_code(ErrorCode::Unauthenticated).then_some(reason)
    }
}

fn backoff_for(kind: LinkKind) -> Backoff {
    match kind {
        LinkKind::Mesh => Backoff::between_relays(random()),
        _ => Backoff::new(random()),
    }
}

/// Waits until `due`, or for a delay that the client can end early.
async fn wait_out(skippable: Option<impl std::future::Future<Output = ()>>, due: Instant) {
    match skippable {
        Some(delay) => delay.await,
        None => sleep_until(due).await,
    }
}

/// Connects to `address` and reconnects with backoff until `stop` holds a close frame. Calls `report` on each state
/// change.
pub async fn keep_connected(
    address: Address,
    options: DialOptions,
    links: Links,
    mut stop: watch::Receiver<Option<Close>>,
    report: impl Fn(LinkState),
) {
    let kind = options.kind;
    let mut route = Route::new(address, &options);
    let mut backoff = backoff_for(kind);
    let tokens = links.redial.as_ref().and_then(|it| it.tokens.as_ref());
    let mut expires = None;
    let mut next = None;
    let mut refused = false;
    let mut due = Instant::now();
    loop {
        let mut is_delay_imposed = false;
        let was_refused = std::mem::take(&mut refused);
        let dialled = if let Some(line) = next.take() {
            Ok(Ok(line))
        } else {
            report(LinkState::Connecting);
            let dial = async {
                if let Some(tokens) = tokens {
                    match tokens.refresh(&links).await {
                        Ok(at) => expires = at,
                        Err(error) => return Ok(Err(error.into())),
                    }
                    links.count_handshake_step();
                }
                timeout(DIAL_TIME_MAX, route.dial(&links)).await
            };
            tokio::select! {
                dialled = dial => dialled,
                _ = stopped(&mut stop) => return,
            }
        };
        let (reason, refusal) = match dialled {
            Ok(Ok(line)) => {
                let over = line.transport();
                let online = async {
                    if was_refused {
                        // The last attempt was refused. The peer accepts a connection before it checks the version and the
                        // token, so wait before reporting `Online`.
                        tokio::time::sleep(STABLE_AFTER).await;
                    }
                    report(LinkState::Online { over });
                    if let Some(tokens) = tokens {
                        tokens.keep_fresh(&links, expires).await;
                    }
                    std::future::pending().await
                };
                let (ended, better) = tokio::select! {
                    biased;
                    never = online => never,
                    ran = route.run(line, kind, &links, stopped(&mut stop)) => ran,
                };
                due = Instant::now();
                if ended.duration >= STABLE_AFTER {
                    backoff.reset();
                }
                if let (Some(redial), true) =
                    (&links.redial, ended.has_code(ErrorCode::RateLimited))
                {
                    backoff.at_least(redial.wait());
                    is_delay_imposed = true;
                }
                let ourselves = ErrorCode::NodeIdClash.as_str();
                if ended.close.is_some_and(|close| close.reason == ourselves) {
                    return report(LinkState::Offline {
                        reason: "the address points to this process itself".to_owned(),
                        retry_in: None,
                        refusal: None,
                    });
                }
                if better.is_some() {
                    next = better;
                    continue;
                }
                let cause = mesh_refusal(&ended).filter(|_| kind == LinkKind::Mesh);
                refused = cause.is_some();
                (cause.unwrap_or("the connection ended").to_owned(), None)
            }
            Ok(Err(error)) => diagnosis::explain(&*error),
            Err(_elapsed) => ("connection timed out".to_owned(), None),
        };
        let now = Instant::now();
        // An early attempt does not postpone the regular one.
        if due <= now {
            let pause_min = REFUSED_PAUSE * u32::from(refused);
            due = now + backoff.next_delay().max(pause_min);
        }
        let skippable_from = if is_delay_imposed { due } else { now };
        let skippable = (links.redial.as_ref()).map(|it| it.back_off(skippable_from, due));
        report(LinkState::Offline {
            reason,
            retry_in: Some(due - now),
            refusal,
        });
        tokio::select! {
            () = wait_out(skippable, due) => {}
            _ = stopped(&mut stop) => return,
        }
    }
}

impl Connection {
    fn transport(&self) -> Transport {
        match self {
            Self::Socket(_) => Transport::WebSocket,
            Self::Quic(_) => Transport::Quic,
        }
    }
}

async fn stopped(stop: &mut watch::Receiver<Option<Close>>) -> Close {
    match stop.wait_for(Option::is_some).await {
        Ok(close) => close.expect("`wait_for` returned a close frame"),
        // The sender of `stop` was dropped, which counts as a shutdown.
        Err(_) => GOING_AWAY,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The npm package's tests read the same file.
    #[test]
    fn addresses_match_the_test_vectors() {
        let text = include_str!("../../../tests/vectors/addresses.json");
        let vectors: serde_json::Value = serde_json::from_str(text).expect("JSON");
        for vector in vectors["valid"].as_array().expect("a list") {
            let address = Address::parse(vector["text"].as_str().expect("a text")).expect("valid");
            let sockets = address.endpoints().into_iter().map(|it| it.socket_url);
            assert_eq!(sockets.collect::<serde_json::Value>(), vector["sockets"]);
            assert_eq!(address.http_base(), vector["http"]);
        }
        for text in vectors["invalid"].as_array().expect("a list") {
            assert!(
                Address::parse(text.as_str().expect("a text")).is_err(),
                "{text}"
            );
        }
        assert!(Address::parse("ws:///sync").is_err());
    }

    #[test]
    fn all_spellings_of_an_address_are_displayed_alike() {
        let shown = |text| Address::parse(text).expect("an address").to_string();
        for text in [
            "wss://a.example/team/sync",
            "HTTPS://u:p@A.example:443/team/?key=1",
        ] {
            assert_eq!(shown(text), "wss://a.example/team/sync");
        }
        assert_eq!(shown("QUIC://a.example:4455/"), "quic://a.example:4455");
    }

    #[test]
    fn parse_extracts_host_port_and_tls() {
        for (text, host, port, secure) in [
            ("ws://localhost", "localhost", 80, false),
            ("ws://[::1]:4455", "::1", 4455, false),
            ("https://[::1]", "::1", 443, true),
            ("wss://relay.example", "relay.example", 443, true),
            ("wss://127.0.0.1:8443/team/sync", "127.0.0.1", 8443, true),
            ("quic://relay.example", "relay.example", 443, true),
            ("quic://[::1]:4455", "::1", 4455, true),
        ] {
            let address = Address::parse(text).expect("an address");
            let found = (address.host(), address.port(), address.is_secure());
            assert_eq!(found, (host, port, secure), "{text}");
        }
    }
}
