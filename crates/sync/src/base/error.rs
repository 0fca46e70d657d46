//! Protocol errors. They carry a code and a number, never content or tokens.

use std::fmt;

use thiserror::Error;

use crate::base::config::Role;
use crate::base::protocol_version::VersionMismatch;

macro_rules! codes {
    (
        $($(#[$doc:meta])+ $variant:ident = $number:literal, $name:literal;)+
        @constants
        $($(#[$constant_doc:meta])+ $constant:ident = $constant_number:literal;)+
    ) => {
        /// The kind of an error, with a stable wire number and a stable name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ErrorCode {
            $($(#[$doc])+ $variant,)+
            /// Any other code. The associated constants name the known ones.
            Other(u16),
        }

        impl ErrorCode {
            $($(#[$constant_doc])+ pub const $constant: Self = Self::Other($constant_number);)+

            /// Every code this version knows.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+ $(Self::$constant,)+];

            /// The number on the wire.
            pub const fn to_u16(self) -> u16 {
                match self {
                    $(Self::$variant => $number,)+
                    Self::Other(number) => number,
                }
            }

            /// The code with this wire number.
            pub const fn from_u16(number: u16) -> Self {
                match number {
                    $($number => Self::$variant,)+
                    other => Self::Other(other),
                }
            }

            /// The stable name, such as `BAD_FRAME`.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                    $(Self::$constant => stringify!($constant),)+
                    Self::Other(_) => "OTHER",
                }
            }
        }
    };
}

codes! {
    /// The handshake was missing, or the login was refused or has ended.
    Unauthenticated = 1, "UNAUTHENTICATED";
    /// There is no common protocol version; the value is the peer's newest version.
    UnsupportedVersion = 2, "UNSUPPORTED_VERSION";
    /// A message is malformed; the value is the offset of the first invalid byte.
    BadFrame = 3, "BAD_FRAME";
    /// A message is too long; the value is the limit.
    FrameTooLarge = 4, "FRAME_TOO_LARGE";
    /// The user lacks permission for the document or the change.
    Forbidden = 5, "FORBIDDEN";
    /// A delta depends on changes that the receiver lacks.
    Gap = 6, "GAP";
    /// A delta references a garbage-collected element.
    NeedSkeleton = 7, "NEED_SKELETON";
    /// Two different changes share a dot, because a replica ID was reused.
    DotConflict = 8, "DOT_CONFLICT";
    /// The replica ID belongs to another principal.
    ForgedReplica = 9, "FORGED_REPLICA";
    /// A peer has more changes from a client's replica than the client itself.
    ReplicaForked = 10, "REPLICA_FORKED";
    /// A timestamp is too far in the future; the value is the relay's time in milliseconds.
    ClockAhead = 11, "CLOCK_AHEAD";
    /// Too many messages; the value is how many milliseconds to wait.
    RateLimited = 12, "RATE_LIMITED";
    /// Storage is full.
    StorageFull = 13, "STORAGE_FULL";
    /// The stored document is corrupt.
    StoreCorrupt = 14, "STORE_CORRUPT";
    /// The data was written by a newer version.
    FormatTooNew = 15, "FORMAT_TOO_NEW";
    /// A node connected to itself, or two nodes share an ID.
    NodeIdClash = 16, "NODE_ID_CLASH";
    /// The peer was silent, or stopped reading, for too long.
    Timeout = 17, "TIMEOUT";
    /// The document was permanently deleted.
    Purged = 18, "PURGED";
    /// Containers or values are nested too deeply.
    LimitDepth = 32, "LIMIT_DEPTH";
    /// A key is too long.
    LimitKey = 33, "LIMIT_KEY";
    /// A value is too large.
    LimitValue = 34, "LIMIT_VALUE";
    /// A counter is out of range.
    LimitCounter = 35, "LIMIT_COUNTER";
    /// Too many concurrent values of one key.
    LimitSiblings = 36, "LIMIT_SIBLINGS";
    /// A sequence number is out of range.
    LimitSeq = 37, "LIMIT_SEQ";
    /// Too many replicas in one document.
    LimitReplicas = 38, "LIMIT_REPLICAS";
    /// Too many documents on one connection.
    LimitDocuments = 39, "LIMIT_DOCUMENTS";
    /// A document name is empty or too long.
    LimitName = 40, "LIMIT_NAME";
    /// A presence state is too large.
    LimitPresence = 41, "LIMIT_PRESENCE";
    /// A delta is too large, or exceeds a limit that has no code of its own.
    LimitDelta = 42, "LIMIT_DELTA";
    @constants
    /// The relay cannot send the document; the value is the exceeded limit in bytes, or 0 if its copy is corrupt.
    UNDELIVERABLE = 19;
    /// The relay cannot check access to the document now. It resumes syncing the document when it can.
    ACCESS_UNAVAILABLE = 20;
    /// The relay's shared store has no synchronous standby, so no change can be acknowledged as replicated.
    NOT_REPLICATED = 22;
    /// The client has no key for an encrypted document, or for one of its records.
    KEY_MISSING = 23;
    /// A record of an encrypted document is altered or foreign (value 0), is plain (1), or cannot be merged (2).
    DECRYPTION_FAILED = 24;
    /// The relay takes the document for a plain (value 1) or an encrypted one (2).
    ENCRYPTION_UNSUPPORTED = 25;
    /// The client's documents belong to another relay, with which this one shares no history.
    UNRELATED_RELAY = 26;
    /// A server answers at the address, but has no relay at that path; the value is the HTTP status.
    WRONG_ADDRESS = 27;
    /// The relay is reachable over HTTP, but a proxy does not pass the WebSocket upgrade on.
    UPGRADE_BLOCKED = 28;
    /// The server's certificate is invalid (value 0), has an untrusted issuer (1), is out of date (2), is for another host (3) or
    /// is a CA's (4). Or the address has the wrong scheme, because the server lacks TLS (5) or needs it (6).
    TLS_FAILED = 29;
    /// A change breaks one of the relay's rules. A [`Reason`] comes with it.
    RULE_REFUSED = 30;
    /// A write would exceed the document size limit; the value is the limit in bytes.
    LIMIT_DOCUMENT_SIZE = 43;
    /// A write would exceed a quota on stored bytes; the value is the quota.
    QUOTA_BYTES = 44;
    /// A write would exceed a quota on the number of documents; the value is the quota.
    QUOTA_DOCUMENTS = 45;
    /// Too many workspaces on one connection; the value is the limit.
    LIMIT_WORKSPACES = 46;
    /// The user, or all users together, hold too much of the relay's memory; the value is the limit in bytes.
    LIMIT_MEMORY = 47;
}

impl ErrorCode {
    /// Whether a client has failed to seal or read an encrypted document. It tries again when its keys change.
    pub const fn depends_on_keys(self) -> bool {
        matches!(self, Self::KEY_MISSING | Self::DECRYPTION_FAILED)
    }

    /// Whether a client cannot open a connection at the relay's address, although a server answers there. It keeps trying.
    pub const fn concerns_address(self) -> bool {
        matches!(
            self,
            Self::WRONG_ADDRESS | Self::UPGRADE_BLOCKED | Self::TLS_FAILED
        )
    }

    /// The WebSocket close code, if this error closes the connection.
    pub const fn close_code(self) -> Option<u16> {
        match self {
            Self::BadFrame => Some(4400),
            Self::Unauthenticated => Some(4401),
            Self::ForgedReplica | Self::NodeIdClash => Some(4403),
            Self::UnsupportedVersion => Some(4406),
            Self::Timeout => Some(4408),
            Self::RateLimited => Some(4429),
            Self::FrameTooLarge => Some(1009),
            _ => None,
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Other(number) if !Self::ALL.contains(self) => write!(f, "OTHER({number})"),
            known => f.write_str(known.as_str()),
        }
    }
}

/// The side that detected the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reporter {
    /// This node detected the error.
    Here,
    /// The peer detected the error and sent an `Error` message.
    Peer,
}

/// An error on a link or a document. [`explanation`](Self::explanation) gives a message for users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub struct ProtocolError {
    /// The kind of error.
    pub code: ErrorCode,
    /// An offset, limit, delay or time, depending on the code; otherwise 0.
    pub value: u64,
    /// The side that detected the error.
    pub reporter: Reporter,
}

/// Why a relay's rules refuse a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reason {
    /// The rule's message, for users.
    pub message: String,
    /// The places in the document that the rule objects to, such as `meta.author`.
    pub paths: Vec<String>,
}

/// Why a relay refused or ended a login: the value of `UNAUTHENTICATED` and `FORBIDDEN`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Denial {
    /// The relay gave no reason, or one that this version does not know.
    Unspecified = 0,
    /// The token has expired.
    Expired = 1,
    /// Access was revoked.
    Revoked = 2,
    /// The key that signed the token was removed.
    KeyRemoved = 3,
    /// The relay does not know the signing key. A retry may succeed after the relay has refreshed its key set.
    UnknownKey = 4,
}

impl ProtocolError {
    /// Whether this client holds back an upload, because it cannot read another document.
    #[doc(hidden)]
    pub fn is_held(&self) -> bool {
        (self.code, self.value) == (ErrorCode::KEY_MISSING, 2)
    }

    /// The reason for `UNAUTHENTICATED` or `FORBIDDEN`; `None` for other codes.
    pub fn denial(&self) -> Option<Denial> {
        let reason = match self.value {
            1 => Denial::Expired,
            2 => Denial::Revoked,
            3 => Denial::KeyRemoved,
            4 => Denial::UnknownKey,
            _ => Denial::Unspecified,
        };
        matches!(self.code, ErrorCode::Unauthenticated | ErrorCode::Forbidden).then_some(reason)
    }

    /// A message for users that names the problem and, where there is one, the limit and the remedy.
    pub fn explanation(&self) -> String {
        let template = self.template();
        match template.split_once('#') {
            Some((before, after)) => format!("{before}{}{after}", self.value),
            None => template.into(),
        }
    }

    /// The explanation, with `#` in place of the value.
    #[expect(clippy::too_many_lines, reason = "one arm for each code")]
    fn template(&self) -> &'static str {
        match self.denial() {
            Some(Denial::Expired) => return "the token has expired; sign in again",
            Some(Denial::Revoked) => return "access was revoked",
            Some(Denial::KeyRemoved) => return "the token's signing key was removed; sign in again",
            Some(Denial::UnknownKey) => return "the relay does not know the token's signing key",
            Some(Denial::Unspecified) | None => {}
        }
        match self.code {
            ErrorCode::Unauthenticated => "the token is missing or invalid",
            ErrorCode::UnsupportedVersion => {
                let (own, peer, version) = (Role::Client, Some(Role::Relay), self.value);
                VersionMismatch { own, peer, version }.template()
            }
            ErrorCode::BadFrame => "malformed message at byte #",
            ErrorCode::FrameTooLarge => "a message exceeds the limit of # bytes",
            ErrorCode::Forbidden => {
                "permission denied for this document or change; check the token and the relay's --auth-rule"
            }
            ErrorCode::Gap => "a delta depends on missing changes",
            ErrorCode::NeedSkeleton => "a delta references garbage-collected elements",
            ErrorCode::DotConflict | ErrorCode::ReplicaForked => {
                "a replica ID was reused; continue with a new ID"
            }
            ErrorCode::ForgedReplica => "the replica ID belongs to another user",
            ErrorCode::ClockAhead => {
                "a change is dated too far in the future; check the device's clock"
            }
            ErrorCode::RateLimited => "rate limit exceeded; retry in # ms",
            ErrorCode::StorageFull => "storage is full",
            ErrorCode::StoreCorrupt => "the stored document is corrupt",
            ErrorCode::FormatTooNew => "the data was written by a newer version; upgrade Driftwood",
            ErrorCode::NodeIdClash => "two nodes have the same ID",
            ErrorCode::Timeout => "the connection timed out",
            ErrorCode::Purged => "the document was permanently deleted",
            ErrorCode::LimitDepth => "containers or values are nested too deeply",
            ErrorCode::LimitKey => "a key is too long",
            ErrorCode::LimitValue => "a value is too large",
            ErrorCode::LimitCounter => "a counter is out of range",
            ErrorCode::LimitSiblings => "a key has too many concurrent values",
            ErrorCode::LimitSeq => "a sequence number is out of range",
            ErrorCode::LimitReplicas if self.value == 0 => {
                "the document has too many replica IDs; copy its content into a new document"
            }
            ErrorCode::LimitReplicas => {
                "the document has reached the limit of # replica IDs; write from an existing replica, or copy the content into a new document"
            }
            ErrorCode::LimitDocuments => {
                "this connection can open no more documents (its limit is now #); close some, here or on the user's other connections"
            }
            ErrorCode::LimitName => "a document name must be 1 to 256 bytes",
            ErrorCode::LimitPresence => "presence exceeds the limit of # bytes",
            ErrorCode::LimitDelta => "a delta exceeds a size limit (#), as sent or after decoding",
            ErrorCode::UNDELIVERABLE if self.value == 0 => {
                "the relay's copy of the document is corrupt; open it on a device that has a copy, or restore a backup"
            }
            ErrorCode::UNDELIVERABLE => {
                "the document exceeds the # bytes that the relay can deliver; delete content from a device that has it"
            }
            ErrorCode::ACCESS_UNAVAILABLE => {
                "the relay cannot reach its authorization service; syncing resumes when it can"
            }
            ErrorCode::LIMIT_DOCUMENT_SIZE => {
                "the change exceeds the document size limit of # bytes, stored or decoded; delete content, and if that does not help, raise the relay's --max-document-bytes or --memory"
            }
            ErrorCode::QUOTA_BYTES => {
                "the change exceeds the storage quota of # bytes; delete content, or raise the relay's --quota"
            }
            ErrorCode::QUOTA_DOCUMENTS => {
                "a quota or the relay's memory allows no more than # documents; discard this one, purge a document, or raise the relay's --quota or --memory"
            }
            ErrorCode::UNRELATED_RELAY => {
                "the stored documents belong to another relay, so nothing was sent; check the address, or confirm the new relay"
            }
            ErrorCode::WRONG_ADDRESS => {
                "no relay at this path (HTTP #); check the relay's address, and the routes of its proxy"
            }
            ErrorCode::UPGRADE_BLOCKED => {
                "the relay is reachable, but a proxy does not pass the WebSocket upgrade on; make it forward the Upgrade and Connection headers"
            }
            ErrorCode::TLS_FAILED => match self.value {
                1 => {
                    "the server's certificate has an untrusted issuer; pass its CA with --ca, a relay's --peer-ca, or NODE_EXTRA_CA_CERTS"
                }
                2 => {
                    "the server's certificate has expired or is not valid yet; renew it, or check this device's clock"
                }
                3 => "the server's certificate is for another host; use a name that it lists",
                4 => {
                    "the server presents a CA certificate; it needs one with basicConstraints=CA:FALSE"
                }
                5 => "the server does not use TLS; use ws:// for a relay without a certificate",
                6 => {
                    "the server does not speak plain HTTP; use wss:// for a relay with a certificate"
                }
                _ => "the server's certificate is invalid; replace it",
            },
            ErrorCode::RULE_REFUSED => "the relay's rules do not allow this change",
            ErrorCode::NOT_REPLICATED => {
                "the relay has no peer, or its database has no synchronous standby; add one, or wait for the level `relay`"
            }
            ErrorCode::LIMIT_WORKSPACES => {
                "the limit of # workspaces per connection is reached; close one, or use a shorter prefix"
            }
            ErrorCode::LIMIT_MEMORY => {
                "the user's share of the relay's memory, or the total for all users, is full (# bytes); close connections or documents, or raise the relay's --user-memory or --memory"
            }
            ErrorCode::KEY_MISSING if self.value == 1 => {
                "this device has used a newer key or a longer scope for the document; pass that scope's current vault"
            }
            ErrorCode::KEY_MISSING if self.value == 2 => {
                "the vault lacks the key of another document, so its own may be outdated; add that key, or reseal or discard that document"
            }
            ErrorCode::KEY_MISSING => {
                "the document needs a key that the vault does not have; add that key"
            }
            ErrorCode::DECRYPTION_FAILED => match self.value {
                0 => "the relay sent a record that is altered or from another document",
                1 => {
                    "the relay's copy of the document is not encrypted; if that is intended, use the option `plain`"
                }
                _ => {
                    "the relay's copy of the document cannot be merged; reseal it on a device that has all changes"
                }
            },
            ErrorCode::ENCRYPTION_UNSUPPORTED => match self.value {
                1 => "the relay's --plain-prefix covers this encrypted document",
                _ => "a plain document with this name needs the relay's --plain-prefix",
            },
            ErrorCode::Other(_) => "unknown error code; the peer may run a newer version",
        }
    }
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.code.fmt(f)?;
        if self.value != 0 {
            write!(f, " ({})", self.value)?;
        }
        match self.reporter {
            Reporter::Here => Ok(()),
            Reporter::Peer => f.write_str(", reported by the peer"),
        }
    }
}
