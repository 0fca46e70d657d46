//! Why a relay did not start, or stopped.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::{KeyError, OriginError, OtlpError, WebhookError};
use crate::peers::DialError;
use crate::store::StoreError;
use crate::tls::TlsError;

/// Why a relay did not start, or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The store cannot be opened or cannot go on.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The address cannot be listened on.
    #[error("cannot listen on {listen}: {error}; {}", crate::listen::advice(error))]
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
        "--peer needs --peer-token FILE where there is an --auth-key; make one with \
         `driftwood-relay token --key FILE --sub NAME --relay`"
    )]
    NoPeerToken,
    /// Everybody could reach it, and nobody would have to log in.
    #[error(
        "--listen {address} can be reached from other machines, and without --auth-key FILE whoever \
         reaches it may read and change everything; make a key with `driftwood-relay token --new-key \
         eddsa FILE`, or give --insecure-allow-anyone if that is what you want"
    )]
    Open {
        /// Where it would have listened.
        address: SocketAddr,
    },
    /// The certificate or its key cannot be used.
    #[error("--tls-cert, --tls-key: {0}")]
    Certificate(TlsError),
    /// One of the two is not enough.
    #[error("--tls-cert and --tls-key go together")]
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
