//! Errors that prevent a relay from starting or force it to stop.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use driftwood_net::dialer::DialError;
use driftwood_net::tls::TlsError;
use driftwood_store::StoreError;

use super::{KeyError, OriginError, OtlpError, WebhookError};

/// An error from starting or running a relay.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The store cannot be opened or has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The TCP address cannot be bound.
    #[error("cannot listen on {listen}: {error}; {}", super::tcp::advice(error))]
    Listen {
        /// The address.
        listen: String,
        /// The underlying error.
        error: io::Error,
    },
    /// The UDP address for QUIC cannot be bound.
    #[error(
        "cannot listen on {listen} over UDP: {error}; choose another address with --quic, or `--quic off`"
    )]
    Quic {
        /// The address.
        listen: String,
        /// The underlying error.
        error: io::Error,
    },
    /// QUIC was requested without a certificate.
    #[error("--quic needs --tls-cert and --tls-key")]
    QuicWithoutCertificate,
    /// A peer's address is malformed.
    #[error("--peer {0}")]
    Peer(DialError),
    /// The attachment storage cannot be used.
    #[error("{0}")]
    Attachments(String),
    /// A setting is invalid.
    #[error("{flag} {problem}")]
    Setting {
        /// The setting's flag.
        flag: &'static str,
        /// A description of the problem.
        problem: String,
    },
    /// A token verification key is invalid.
    #[error("--auth-key {0}")]
    Key(KeyError),
    /// An allowed origin is malformed.
    #[error(transparent)]
    Origin(#[from] OriginError),
    /// The token for other relays cannot be read.
    #[error("--peer-token {}: {error}", .path.display())]
    PeerToken {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// Authentication is on and peers are configured, but there is no peer token.
    #[error(
        "--peer needs --peer-token FILE when authentication is on; create one with \
         `driftwood-relay token --key FILE --sub NAME --relay`"
    )]
    NoPeerToken,
    /// The address is reachable from other machines, but authentication is off.
    #[error(
        "--listen {address} is reachable from other machines but authentication is off; pass --auth-issuer, or --auth-key with a key from `driftwood-relay token --new-key \
         eddsa FILE`, or --insecure-allow-anyone to give everyone full access"
    )]
    Open {
        /// The non-loopback address.
        address: SocketAddr,
    },
    /// The certificate or its key cannot be used.
    #[error("--tls-cert, --tls-key: {0}")]
    Certificate(TlsError),
    /// Only one of the certificate and its key was given.
    #[error("--tls-cert and --tls-key must be given together")]
    HalfCertificate,
    /// The webhook settings are invalid.
    #[error(transparent)]
    Webhook(#[from] WebhookError),
    /// The OTLP settings are invalid.
    #[error(transparent)]
    Otlp(#[from] OtlpError),
    /// The CA file for peers is invalid.
    #[error("--peer-ca {0}")]
    PeerCa(TlsError),
    /// The threads of the store cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The task that opens the store panicked.
    #[error("opening the store failed")]
    Opening,
}
