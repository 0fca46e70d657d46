//! Turns connection errors into messages that suggest a remedy.

use std::error::Error;
use std::io;

use driftwood_client_core::address::TlsFault;
use driftwood_sync::ProtocolError;
use tokio_rustls::rustls::{CertificateError, Error as TlsError};
use tokio_tungstenite::tungstenite::error::{
    Error as SocketError, ProtocolError as HandshakeError,
};

/// The HTTP status with which a server has answered the WebSocket request, if it has.
pub(super) fn status(error: &(dyn Error + Send + Sync + 'static)) -> Option<u16> {
    match error.downcast_ref()? {
        SocketError::Http(answer) => Some(answer.status().as_u16()),
        _ => None,
    }
}

/// Returns the reason for a failed attempt, and the refusal if no outage can have caused it.
pub(super) fn explain(
    error: &(dyn Error + Send + Sync + 'static),
) -> (String, Option<ProtocolError>) {
    let fault = tls_fault(error);
    let refusal = fault.map(Into::into).or(error.downcast_ref().copied());
    let reason = match refusal.as_ref().map(ProtocolError::explanation) {
        Some(reason) if matches!(fault, Some(TlsFault::Invalid | TlsFault::OtherHost)) => {
            format!("{reason} ({error})")
        }
        Some(reason) => reason,
        None if status(error) == Some(403) => {
            "connection refused (HTTP 403); behind a proxy, the relay needs authentication or --insecure-allow-anyone".to_owned()
        }
        // Some TLS servers hang up on a plain request, as a port forwarder does while the relay is down.
        None if matches!(error.downcast_ref(), Some(SocketError::Protocol(_))) => {
            "WebSocket handshake failed; use wss:// for a relay with a certificate".to_owned()
        }
        None => error.to_string(),
    };
    (reason, refusal)
}

fn tls_fault(error: &(dyn Error + Send + Sync + 'static)) -> Option<TlsFault> {
    use CertificateError as Problem;
    if let Some(SocketError::Protocol(HandshakeError::HttparseError(_))) = error.downcast_ref() {
        return Some(TlsFault::ServerIsSecure);
    }
    let cause = error.downcast_ref::<io::Error>()?.get_ref()?;
    let problem = match cause.downcast_ref()? {
        TlsError::InvalidCertificate(problem) => problem,
        TlsError::InvalidMessage(_) => return Some(TlsFault::ServerIsPlain),
        _ => return None,
    };
    Some(match problem {
        Problem::UnknownIssuer | Problem::BadSignature => TlsFault::Untrusted,
        Problem::Expired
        | Problem::ExpiredContext { .. }
        | Problem::NotValidYet
        | Problem::NotValidYetContext { .. } => TlsFault::OutOfDate,
        Problem::NotValidForName | Problem::NotValidForNameContext { .. } => TlsFault::OtherHost,
        Problem::Other(it) if format!("{it:?}").contains("CaUsedAsEndEntity") => {
            TlsFault::Authority
        }
        _ => TlsFault::Invalid,
    })
}
