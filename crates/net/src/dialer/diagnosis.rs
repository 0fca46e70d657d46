//! Turns connection errors into messages that suggest a remedy.

use std::error::Error;
use std::io;

use driftwood_sync::ProtocolError;
use tokio_rustls::rustls::{CertificateError, Error as TlsError};
use tokio_tungstenite::tungstenite::Error as SocketError;

/// The HTTP status with which a server has answered the WebSocket request, if it has.
pub(super) fn status(error: &(dyn Error + Send + Sync + 'static)) -> Option<u16> {
    match error.downcast_ref()? {
        SocketError::Http(answer) => Some(answer.status().as_u16()),
        _ => None,
    }
}

pub(super) fn explain(error: &(dyn Error + Send + Sync + 'static)) -> String {
    if let Some(refusal) = error.downcast_ref::<ProtocolError>() {
        return refusal.explanation();
    }
    let tls = error.downcast_ref::<io::Error>();
    let tls = tls.and_then(|error| error.get_ref()?.downcast_ref());
    let words = match (tls, error.downcast_ref()) {
        (Some(TlsError::InvalidCertificate(problem)), _) => of_certificate(problem),
        (Some(TlsError::InvalidMessage(_)), _) => {
            Some("the server does not use TLS; use ws:// for a relay without a certificate")
        }
        (_, Some(SocketError::Protocol(_))) => Some(
            "WebSocket handshake failed; use wss:// for a relay with a certificate",
        ),
        _ if status(error) == Some(403) => Some(
            "connection refused (HTTP 403); behind a proxy, the relay needs authentication or --insecure-allow-anyone",
        ),
        _ => None,
    };
    words.map_or_else(|| error.to_string(), str::to_owned)
}

fn of_certificate(problem: &CertificateError) -> Option<&'static str> {
    match problem {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => Some(
            "the server's certificate has an untrusted issuer; pass its CA with --ca FILE (on a relay, --peer-ca FILE)",
        ),
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            Some("the server's certificate has expired, or this computer's clock is wrong")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            Some("the server's certificate is not valid yet, or this computer's clock is wrong")
        }
        CertificateError::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            Some("the server presents a CA certificate; it needs one with basicConstraints=CA:FALSE")
        }
        _ => None,
    }
}
