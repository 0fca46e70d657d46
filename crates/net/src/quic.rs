//! The QUIC transport. It carries the same messages as WebSocket, with a stream per document to avoid head-of-line
//! blocking.
//!
//! `docs/reference/protocol.md` specifies framing and ordering. A connection's memory is bounded regardless of the
//! peer's behaviour.

mod reader;
mod writer;

use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use driftwood_sync::LinkKind;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
pub use quinn::Endpoint;
use quinn::{
    ClientConfig, Connection, ConnectionError, EndpointConfig, Incoming, ServerConfig,
    TokioRuntime, TransportConfig, VarInt,
};
use quinn_proto::HashedConnectionIdGenerator;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::connection::send_queue::{Close, GOING_AWAY, Transport};
use crate::connection::{CLOSE_GRACE, Closed, Links};
use crate::tls::{Identity, ResetKeys, TlsError, Trust};

/// The maximum number of document streams per direction, in addition to the control stream.
const LANES: u16 = 256;

/// The receive window of all streams together. It must exceed the send window, [`UNACKNOWLEDGED_BYTES_MAX`].
/// Otherwise messages that wait for a partly received message could fill the window and deadlock the connection.
const WINDOW_BYTES: u32 = 384 << 10;

/// The send window.
const UNACKNOWLEDGED_BYTES_MAX: u64 = 256 << 10;

/// The QUIC idle timeout. The sync protocol's heartbeat interval is shorter, so a healthy connection never times out.
const IDLE_TIME_MAX: Duration = Duration::from_secs(45);

/// How long a handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// Limits on connection attempts that have not been accepted yet.
const INCOMING_MAX: usize = 256;
const INCOMING_BYTES_MAX: u64 = 16 << 10;

/// The delay between attempts when a host name has several addresses.
const NEXT_ADDRESS_PAUSE: Duration = Duration::from_millis(250);

/// The close reason for a peer that stops one of our send streams, which the protocol forbids.
const STREAM_STOPPED: Close = Close {
    code: 4400,
    reason: "BAD_FRAME",
};

/// The time allowed for sending the close packet.
const GOODBYE_TIME_MAX: Duration = Duration::from_millis(500);

fn transport() -> Arc<TransportConfig> {
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(u32::from(LANES) + 1))
        .stream_receive_window(VarInt::from_u32(WINDOW_BYTES))
        .receive_window(VarInt::from_u32(WINDOW_BYTES))
        .send_window(UNACKNOWLEDGED_BYTES_MAX)
        .datagram_receive_buffer_size(None)
        .max_idle_timeout(IDLE_TIME_MAX.try_into().ok());
    Arc::new(config)
}

/// Creates a server endpoint on a bound UDP socket.
///
/// # Errors
/// If the socket or the private key cannot be used.
pub fn listen(identity: &Arc<Identity>, socket: UdpSocket) -> Result<Endpoint, ListenError> {
    let mut config = ServerConfig::with_crypto(Arc::new(identity.quic()));
    config
        .transport_config(transport())
        .max_incoming(INCOMING_MAX)
        .incoming_buffer_size(INCOMING_BYTES_MAX)
        .incoming_buffer_size_total(INCOMING_BYTES_MAX * INCOMING_MAX as u64);
    let ResetKeys { reset_key, id_key } = identity.reset_keys()?;
    let mut endpoint = EndpointConfig::new(Arc::new(reset_key));
    endpoint.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(id_key)));
    let runtime = Arc::new(TokioRuntime);
    Ok(Endpoint::new(endpoint, Some(config), socket, runtime)?)
}

/// An error from [`listen`].
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The UDP socket cannot be used.
    #[error(transparent)]
    Socket(#[from] io::Error),
    /// The private key cannot be read.
    #[error(transparent)]
    Key(#[from] TlsError),
}

/// Accepts connections until `ending` becomes true, and runs each in its own task.
pub async fn accept(endpoint: Endpoint, links: Links, mut ending: watch::Receiver<bool>) {
    loop {
        let incoming = tokio::select! {
            incoming = endpoint.accept() => incoming,
            _ = ending.wait_for(|ending| *ending) => None,
        };
        let Some(incoming) = incoming else {
            break;
        };
        if incoming.remote_address_validated() {
            tokio::spawn(serve(incoming, links.clone(), ending.clone()));
        } else {
            // A stateless retry validates the address, which prevents spoofing and amplification.
            let _ = incoming.retry();
        }
    }
    endpoint.set_server_config(None);
}

async fn serve(incoming: Incoming, links: Links, mut ending: watch::Receiver<bool>) {
    let handshake = async { incoming.accept()?.await };
    let accepted = tokio::select! {
        accepted = timeout(HANDSHAKE_TIME_MAX, handshake) => accepted,
        _ = ending.wait_for(|ending| *ending) => return,
    };
    let connection = match accepted {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return tracing::debug!(%error, "QUIC handshake failed"),
        Err(_elapsed) => return tracing::debug!("QUIC handshake timed out"),
    };
    let address = connection.remote_address().ip();
    let stop = async move {
        // An error means that the server was dropped.
        let _ = ending.wait_for(|ending| *ending).await;
        GOING_AWAY
    };
    links
        .drive_quic(&connection, LinkKind::Down, Some(address), stop)
        .await;
}

/// An outgoing connection and its UDP endpoint.
pub(crate) struct OutgoingConnection {
    connection: Connection,
    endpoint: Endpoint,
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Connects to the first of the host's addresses that answers.
pub(crate) async fn dial(
    host: &str,
    port: u16,
    trust: &Trust,
) -> Result<OutgoingConnection, Failure> {
    let addresses = tokio::net::lookup_host((host, port)).await?;
    let mut attempts: FuturesUnordered<_> = (0..)
        .zip(addresses)
        .map(|(place, address)| async move {
            sleep(NEXT_ADDRESS_PAUSE * place).await;
            connect(address, host, trust).await
        })
        .collect();
    let mut failure: Failure = "the host name did not resolve".into();
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(dialled) => return Ok(dialled),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn connect(
    address: SocketAddr,
    host: &str,
    trust: &Trust,
) -> Result<OutgoingConnection, Failure> {
    let any: IpAddr = if address.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let endpoint = Endpoint::client((any, 0).into())?;
    let mut config = ClientConfig::new(trust.quic());
    config.transport_config(transport());
    let connection = endpoint.connect_with(config, address, host)?.await?;
    Ok(OutgoingConnection {
        connection,
        endpoint,
    })
}

impl OutgoingConnection {
    /// Runs the link until either side closes it, or until `stop` yields a close frame.
    pub(crate) async fn drive(
        &self,
        links: &Links,
        kind: LinkKind,
        stop: impl Future<Output = Close>,
    ) -> Closed {
        let ended = links.drive_quic(&self.connection, kind, None, stop).await;
        // Wait until the close packet is sent, because it would be lost if the process exited first.
        let _ = timeout(GOODBYE_TIME_MAX, self.endpoint.wait_idle()).await;
        ended
    }
}

/// Closes the connection with this code and reason. Does nothing if it is already closed.
fn close_with(connection: &Connection, close: Close) {
    let code = VarInt::from_u32(close.code.into());
    connection.close(code, close.reason.as_bytes());
}

impl Links {
    /// Runs the link until either side closes it, or until `stop` yields a close frame.
    async fn drive_quic(
        &self,
        connection: &Connection,
        kind: LinkKind,
        address: Option<IpAddr>,
        stop: impl Future<Output = Close>,
    ) -> Closed {
        let started = Instant::now();
        let outbox = self.outbox(kind, Transport::Quic);
        // Reserve memory for the whole receive window up front, because the peer can fill it at any time.
        outbox.reserve_incoming(WINDOW_BYTES.into());
        let Some((link, outbox)) = self.begin(kind, address, outbox).await else {
            return Closed::immediately();
        };
        let mut close = None;
        {
            let closing = async {
                let close = outbox.closing().await;
                sleep(CLOSE_GRACE).await;
                close
            };
            let stopped = async {
                outbox.close(stop.await);
                std::future::pending::<()>().await;
            };
            let write = async {
                if let Some(close) = self.write_streams(link, &outbox, connection).await {
                    return close;
                }
                // Writing failed, because the connection was lost or the peer stopped a stream. Close the
                // connection, but keep waiting so that the reader can deliver the messages already received.
                close_with(connection, STREAM_STOPPED);
                std::future::pending().await
            };
            tokio::select! {
                () = self.read_streams(link, &outbox, connection) => {}
                sent = write => close = Some(sent),
                late = closing => close = Some(late),
                () = stopped => {}
            }
        }
        let remote_code = match connection.close_reason() {
            Some(ConnectionError::ApplicationClosed(theirs)) => {
                u16::try_from(theirs.error_code.into_inner()).ok()
            }
            _ => None,
        };
        close_with(connection, close.unwrap_or(GOING_AWAY));
        let ended = Closed {
            duration: started.elapsed(),
            close,
            remote_code,
        };
        self.end(link, kind, Transport::Quic, ended).await
    }
}
