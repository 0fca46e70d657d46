//! Why a relay did not start, or stopped.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use driftwood_net::dialer::DialError;
use driftwood_net::tls::TlsError;
use driftwood_store::StoreError;

use super::{KeyError, OriginError, OtlpError, WebhookError};

/// Why a relay did not start, or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The store cannot be opened or cannot go on.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The address cannot be listened on.
    #[error("cannot listen on {listen}: {error}; {}", super::tcp::advice(error))]
    Listen {
        /// The address.
        listen: String,
        /// Why.
        error: io::Error,
    },
    /// The address cannot be listened on for QUIC.
    #[error("cannot listen on {listen} over UDP: {error}; choose another address with --quic, or `--quic off`")]
    Quic {
        /// The address.
        listen: String,
        /// Why.
        error: io::Error,
    },
    /// There is no QUIC without a certificate.
    #[error("--quic needs --tls-cert and --tls-key")]
    QuicWithoutCertificate,
    /// A peer's address is malformed.
    #[error("--peer {0}")]
    Peer(DialError),
    /// A setting is invalid.
    #[error("{flag} {problem}")]
    Setting {
        /// The setting's flag.
        flag: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// A key cannot be used.
    #[error("--auth-key {0}")]
    Key(KeyError),
    /// What may connect is no origin.
    #[error(transparent)]
    Origin(#[from] OriginError),
    /// The token for other relays cannot be read.
    #[error("--peer-token {}: {error}", .path.display())]
    PeerToken {
        /// The file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// Relays where one has to log in do not talk to each other without tokens.
    #[error(
        "--peer needs --peer-token FILE when authentication is on; create one with \
         `driftwood-relay token --key FILE --sub NAME --relay`"
    )]
    NoPeerToken,
    /// Everybody could reach it, and nobody would have to log in.
    #[error(
        "--listen {address} is reachable from other machines but authentication is off; pass --auth-issuer, or --auth-key with a key from `driftwood-relay token --new-key \
         eddsa FILE`, or --insecure-allow-anyone to give everyone full access"
    )]
    Open {
        /// Where it would have listened.
        address: SocketAddr,
    },
    /// The certificate or its key cannot be used.
    #[error("--tls-cert, --tls-key: {0}")]
    Certificate(TlsError),
    /// One of the two is not enough.
    #[error("--tls-cert and --tls-key must be given together")]
    HalfCertificate,
    /// Nobody can be told what changes.
    #[error(transparent)]
    Webhook(#[from] WebhookError),
    /// Numbers and traces cannot be sent there.
    #[error(transparent)]
    Otlp(#[from] OtlpError),
    /// What peers are believed by cannot be used.
    #[error("--peer-ca {0}")]
    PeerCa(TlsError),
    /// The threads of the store cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The task that opens the store panicked.
    #[error("opening the store failed")]
    Opening,
}
