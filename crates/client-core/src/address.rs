//! Parses a relay's address into its WebSocket and HTTP URLs, and diagnoses a failed WebSocket upgrade.
//!
//! The URL syntax is that of the WHATWG URL Standard, and each shell supplies its platform's implementation. The npm package
//! therefore contains no IDNA tables.

use std::fmt;

use driftwood_sync::{ErrorCode, ProtocolError, Reporter};

/// The path of a relay's WebSocket, below the path under which a proxy serves the relay.
const SYNC: &str = "/sync";

/// The end of the message for a text that is no address. It follows the quoted text.
pub const MALFORMED: &str =
    "is not an address such as ws://localhost:4455 or https://relay.example/team";

/// A relay's address. It is displayed without credentials and query, in one form for all its spellings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayAddress {
    is_secure: bool,
    is_quic: bool,
    /// The user and password with their `@`, or nothing.
    credentials: String,
    /// The host, and the port unless it is the default.
    authority: String,
    path: String,
    /// The query with its `?`, or nothing.
    query: String,
}

impl RelayAddress {
    /// Parses a `ws://`, `wss://`, `http://`, `https://` or `quic://` URL. `serialize` returns the standard form of a valid URL.
    pub fn parse(text: &str, serialize: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let (scheme, rest) = text.trim_ascii().split_once(':')?;
        let (is_secure, is_quic) = match &*scheme.to_ascii_lowercase() {
            // The standard would take the path for the missing host.
            _ if rest.starts_with("///") => return None,
            "ws" | "http" => (false, false),
            "wss" | "https" => (true, false),
            "quic" => (true, true),
            _ => return None,
        };
        let url = serialize(&[if is_secure { "wss:" } else { "ws:" }, rest].concat())?;
        let (rest, _fragment) = split_before(url.split_once('/')?.1.strip_prefix('/')?, '#');
        let (rest, query) = split_before(rest, '?');
        let (rest, path) = split_before(rest, '/');
        let (credentials, authority) = rest.split_at(rest.find('@').map_or(0, |at| at + 1));
        Some(Self {
            is_secure,
            is_quic,
            credentials: credentials.to_owned(),
            authority: authority.to_owned(),
            path: path.to_owned(),
            query: query.to_owned(),
        })
    }

    /// Whether connections use TLS.
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// Whether a client that has QUIC tries it before a WebSocket.
    pub fn is_quic(&self) -> bool {
        self.is_quic
    }

    /// The host name or IP address, without brackets.
    pub fn host(&self) -> &str {
        self.host_and_port().0.trim_matches(['[', ']'])
    }

    /// The TCP and UDP port.
    pub fn port(&self) -> u16 {
        let default = if self.is_secure { 443 } else { 80 };
        self.host_and_port().1.unwrap_or(default)
    }

    fn host_and_port(&self) -> (&str, Option<u16>) {
        let parts = self.authority.rsplit_once(':');
        let parts = parts.and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
        parts.unwrap_or((&self.authority, None))
    }

    /// The path under which the relay is served, without a trailing slash.
    fn prefix(&self) -> &str {
        let path = self.path.trim_end_matches('/');
        match path.split_at_checked(path.len().saturating_sub(SYNC.len())) {
            Some((prefix, end)) if end.eq_ignore_ascii_case(SYNC) => prefix,
            _ => path,
        }
    }

    fn url(&self, scheme: &str, credentials: &str, rest: &str) -> String {
        let separator = if self.is_secure { "s://" } else { "://" };
        [scheme, separator, credentials, &self.authority, rest].concat()
    }

    /// The URL under which the relay serves its HTTP routes, without a trailing slash.
    pub fn http_base(&self) -> String {
        self.url("http", "", self.prefix())
    }

    /// The places where the WebSocket may be, in the order in which to try them. The second is the path as it was typed,
    /// because a proxy can map any one path to the relay's `/sync`.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        let endpoint = |path: &str| {
            let rest = [path, &self.query].concat();
            Endpoint {
                socket_url: self.url("ws", &self.credentials, &rest),
                http_url: self.url("http", "", &rest),
            }
        };
        let usual = [self.prefix(), SYNC].concat();
        let mut endpoints = vec![endpoint(&usual)];
        if self.path != "/" && self.path != usual {
            endpoints.push(endpoint(&self.path));
        }
        endpoints
    }
}

impl fmt::Display for RelayAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_quic {
            write!(f, "quic://{}{}", self.authority, self.prefix())
        } else {
            write!(f, "{}{SYNC}", self.url("ws", "", self.prefix()))
        }
    }
}

/// A place where a relay's WebSocket may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The URL of the WebSocket.
    pub socket_url: String,
    /// The same place for a plain request, which shows the status that a browser's WebSocket hides.
    pub http_url: String,
}

fn split_before(text: &str, separator: char) -> (&str, &str) {
    text.split_at(text.find(separator).unwrap_or(text.len()))
}

/// Why a server that answers has no TLS connection with the client. It is the value of [`ErrorCode::TLS_FAILED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsFault {
    /// The certificate has a fault that no other variant names.
    Invalid = 0,
    /// No trusted authority has signed the certificate.
    Untrusted = 1,
    /// The certificate has expired, or is not valid yet.
    OutOfDate = 2,
    /// The certificate does not list the address's host.
    OtherHost = 3,
    /// The certificate is that of an authority.
    Authority = 4,
    /// The address asks for TLS, and the server has none.
    ServerIsPlain = 5,
    /// The address asks for plain HTTP, and the server's answer is none.
    ServerIsSecure = 6,
}

impl From<TlsFault> for ProtocolError {
    fn from(fault: TlsFault) -> Self {
        Self {
            code: ErrorCode::TLS_FAILED,
            value: fault as u64,
            reporter: Reporter::Here,
        }
    }
}

/// Returns why an address cannot work, given the HTTP status of each endpoint, or 0 for one that has not answered.
///
/// Returns `None` for what an outage also causes: a proxy's 502, a temporary redirect to a login page, or no answer.
pub fn refusal(statuses: &[u16]) -> Option<ProtocolError> {
    let is_no_relay = |status: &u16| matches!(status, 200..=299 | 301 | 308 | 404 | 405 | 410);
    let (code, value) = if statuses.contains(&426) {
        (ErrorCode::UPGRADE_BLOCKED, 0)
    } else if statuses.iter().all(is_no_relay) {
        (ErrorCode::WRONG_ADDRESS, (*statuses.first()?).into())
    } else {
        return None;
    };
    let reporter = Reporter::Here;
    Some(ProtocolError {
        code,
        value,
        reporter,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_that_no_outage_causes_is_a_refusal() {
        let code = |statuses: &[u16]| refusal(statuses).map(|it| it.code);
        for statuses in [&[404][..], &[200], &[404, 301]] {
            assert_eq!(code(statuses), Some(ErrorCode::WRONG_ADDRESS));
        }
        for statuses in [&[426][..], &[404, 426], &[426, 0]] {
            assert_eq!(code(statuses), Some(ErrorCode::UPGRADE_BLOCKED));
        }
        for statuses in [
            &[][..],
            &[0],
            &[302],
            &[429],
            &[503],
            &[502, 301],
            &[404, 0],
        ] {
            assert_eq!(code(statuses), None, "{statuses:?}");
        }
    }
}
