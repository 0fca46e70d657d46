//! A low-level QUIC client that gives tests control of each message and stream.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use driftwood_sync::Message;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{
    ClientConfig, Connection, ConnectionError, Endpoint, RecvStream, SendStream, TransportConfig,
    VarInt,
};
use tokio::sync::mpsc;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{self, RootCertStore};

use crate::hostile::{decode, hello};
use crate::support::soon;

pub(crate) const PROTOCOL: &[u8] = b"driftwood/1";

/// The receive window: how much the relay can send while this client does not read.
const WINDOW_BYTES: u32 = 384 << 10;

/// A QUIC connection with its control stream, `common`, which carries the messages that belong to no document.
pub(crate) struct Stranger {
    pub(crate) connection: Connection,
    pub(crate) common: SendStream,
    _endpoint: Endpoint,
}

/// Encodes a varint as specified in docs/reference/protocol.md.
pub(crate) fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

/// Connects with `protocol` as the ALPN name.
pub(crate) async fn dial(
    ca: &Path,
    relay: SocketAddr,
    protocol: &[u8],
) -> Result<(Endpoint, Connection), ConnectionError> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(ca).expect("a certificate");
    roots.add(ca).expect("a certificate");
    #[expect(deprecated, reason = "ring is the cryptography of every other part")]
    let provider = Arc::new(ring::default_provider());
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.to_vec()];
    let config = QuicClientConfig::try_from(config).expect("ring has QUIC's initial cipher suite");
    let endpoint = Endpoint::client("127.0.0.1:0".parse().expect("an address")).expect("a socket");
    let mut config = ClientConfig::new(Arc::new(config));
    let mut transport = TransportConfig::default();
    let window = VarInt::from_u32(WINDOW_BYTES);
    transport.stream_receive_window(window);
    transport.receive_window(window);
    config.transport_config(Arc::new(transport));
    let connecting = endpoint.connect_with(config, relay, "localhost");
    let connection = soon("a handshake", connecting.expect("a valid server name")).await?;
    Ok((endpoint, connection))
}

impl Stranger {
    /// Connects and sends nothing.
    pub(crate) async fn silent(ca: &Path, relay: SocketAddr) -> Self {
        let (endpoint, connection) = dial(ca, relay, PROTOCOL).await.expect("connected");
        let common = connection.open_uni().await.expect("a first stream");
        Self {
            connection,
            common,
            _endpoint: endpoint,
        }
    }

    /// Connects and sends `Hello`.
    pub(crate) async fn greeted(ca: &Path, relay: SocketAddr) -> Self {
        let mut stranger = Self::silent(ca, relay).await;
        stranger.say(&hello(None)).await;
        stranger
    }

    /// Sends a message on the connection's control stream.
    pub(crate) async fn say(&mut self, message: &Message) {
        let message = message.encode();
        let bytes = [&varint(message.len() as u64)[..], &message].concat();
        self.common.write_all(&bytes).await.expect("written");
    }

    /// Opens a lane, which is a stream for document messages.
    pub(crate) async fn lane(&self) -> SendStream {
        soon("another stream", self.connection.open_uni())
            .await
            .expect("the connection is up")
    }

    /// Waits until the relay closes the connection. Returns the close code and reason.
    pub(crate) async fn refused(&self) -> (u64, String) {
        match soon("the connection closes", self.connection.closed()).await {
            ConnectionError::ApplicationClosed(close) => {
                let reason = String::from_utf8_lossy(&close.reason).into_owned();
                (close.error_code.into_inner(), reason)
            }
            other => panic!("{other}"),
        }
    }

    /// Starts reading all streams. The channel yields each message, except control messages, with its stream's index, in arrival order.
    pub(crate) fn read(&self) -> mpsc::UnboundedReceiver<(usize, Message)> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let connection = self.connection.clone();
        tokio::spawn(async move {
            let mut number = 0;
            while let Ok(stream) = connection.accept_uni().await {
                tokio::spawn(read(stream, number, sender.clone()));
                number += 1;
            }
        });
        receiver
    }
}

/// Frames a message for a document stream: its length, the number of further control-stream messages that the relay
/// must process first, and the message.
pub(crate) fn framed(message: &Message, after: u64) -> Vec<u8> {
    let message = message.encode();
    [&varint(message.len() as u64)[..], &varint(after), &message].concat()
}

async fn number(stream: &mut RecvStream) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let mut byte = [0];
        stream.read_exact(&mut byte).await.ok()?;
        value |= u64::from(byte[0] & 0x7f) << shift;
        if byte[0] & 0x80 == 0 {
            break;
        }
    }
    Some(value)
}

async fn read(
    mut stream: RecvStream,
    lane: usize,
    sender: mpsc::UnboundedSender<(usize, Message)>,
) {
    while let Some(len) = number(&mut stream).await {
        if lane > 0 {
            number(&mut stream).await.expect("the waits field");
        }
        let mut bytes = vec![0; len as usize];
        stream
            .read_exact(&mut bytes)
            .await
            .expect("a whole message");
        if decode(&bytes).is_some_and(|message| sender.send((lane, message)).is_err()) {
            return;
        }
    }
}
