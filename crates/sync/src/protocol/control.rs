//! The control messages, and their encoding.

use std::sync::Arc;

use driftwood_crdt::DecodeError;
use driftwood_crdt::codec::{Reader, Writer};

use crate::base::config::RELAY;
use crate::base::error::ErrorCode;
use crate::base::ids::Channel;
use crate::base::rights::Right;
use crate::protocol::output::Frame;
use crate::protocol::wire::read_code;

/// The largest payload of a [`Control::Notice`], in bytes.
pub const NOTICE_BYTES_MAX: usize = 4 << 10;

/// The most runs in a [`Control::Epoch`].
pub const RUNS_MAX: usize = 16;

const STATUS: u8 = 0x16;
const WARNING: u8 = 0x17;
const NOTICE: u8 = 0x18;
const EPOCH: u8 = 0x1e;

/// Access levels by their byte on the wire.
const RIGHTS: [Option<Right>; 4] = [
    None,
    Some(Right::Read),
    Some(Right::Write),
    Some(Right::Admin),
];

/// A message that only a relay sends.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Control {
    /// A client's access to a document, and the document's size.
    Status {
        /// The receiver's channel for the document.
        about: Channel,
        /// The access level; `None` means no access.
        right: Option<Right>,
        /// The stored size in bytes; 0 without access.
        bytes: u64,
    },
    /// A document has reached 75 % of a limit. If `code` is [`ErrorCode::NOT_REPLICATED`], the message instead
    /// means that the relay's store keeps `used` durable copies, and the replicated level needs `limit`. With the
    /// largest channel number, that holds for all documents.
    Warning {
        /// The receiver's channel for the document.
        about: Channel,
        /// The error that exceeding the limit would cause.
        code: ErrorCode,
        /// The amount in use.
        used: u64,
        /// The limit.
        limit: u64,
    },
    /// An opaque payload that is flooded to all linked relays.
    Notice {
        /// A random number that identifies duplicates.
        id: u64,
        /// For how many more milliseconds the notice is replayed to relays that connect.
        ttl_ms: u64,
        /// The notice's content, at most [`NOTICE_BYTES_MAX`] bytes.
        payload: Arc<[u8]>,
    },
    /// The epoch of the relay's store; see [`Node::set_store_epoch`](crate::Node::set_store_epoch).
    Epoch {
        /// An opaque number that changes when the store may have lost acknowledged data.
        epoch: u64,
        /// See [`Node::set_store_runs`](crate::Node::set_store_runs).
        runs: Vec<u64>,
    },
}

impl Control {
    /// Encodes the message as one frame.
    pub fn encode(&self) -> Frame {
        let mut out = Writer::new();
        match self {
            Self::Status {
                about,
                right,
                bytes,
            } => {
                out.byte(STATUS);
                out.varint(*about);
                out.byte(RIGHTS.partition_point(|lower| lower < right) as u8);
                out.varint(*bytes);
            }
            Self::Warning {
                about,
                code,
                used,
                limit,
            } => {
                out.byte(WARNING);
                for number in [*about, code.to_u16().into(), *used, *limit] {
                    out.varint(number);
                }
            }
            Self::Notice {
                id,
                ttl_ms,
                payload,
            } => {
                out.byte(NOTICE);
                out.u64_le(*id);
                out.varint(*ttl_ms);
                out.bytes(payload);
            }
            Self::Epoch { epoch, runs } => {
                out.byte(EPOCH);
                out.u64_le(*epoch);
                for &run in runs {
                    out.u64_le(run);
                }
            }
        }
        out.into_vec().into()
    }

    /// Decodes one frame. Returns `None` if its tag is not that of a control message.
    ///
    /// # Errors
    /// If the frame is empty or a malformed control message.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        let mut input = Reader::new(bytes);
        let control = match input.byte()? {
            STATUS => Self::Status {
                about: input.varint()?,
                right: *RIGHTS
                    .get(usize::from(input.byte()?))
                    .ok_or_else(|| input.error("unknown access level"))?,
                bytes: input.varint()?,
            },
            WARNING => Self::Warning {
                about: input.varint()?,
                code: read_code(&mut input)?,
                used: input.varint()?,
                limit: input.varint()?,
            },
            NOTICE if RELAY => {
                let (id, ttl_ms, payload) = (input.u64_le()?, input.varint()?, input.bytes()?);
                if payload.len() > NOTICE_BYTES_MAX {
                    return Err(input.error("notice exceeds 4 KiB"));
                }
                Self::Notice {
                    id,
                    ttl_ms,
                    payload: payload.into(),
                }
            }
            EPOCH => {
                let (epoch, mut runs) = (input.u64_le()?, Vec::new());
                while input.remaining() > 0 && runs.len() < RUNS_MAX {
                    runs.push(input.u64_le()?);
                }
                Self::Epoch { epoch, runs }
            }
            _ => return Ok(None),
        };
        input.finish()?;
        Ok(Some(control))
    }
}
