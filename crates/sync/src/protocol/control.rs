//! The control messages, and their encoding.

use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, Dot, VersionVector};

use crate::base::config::RELAY;
use crate::base::error::{ErrorCode, Reason};
use crate::base::ids::Channel;
use crate::base::rights::Right;
use crate::protocol::output::Frame;
use crate::protocol::wire::{read_code, read_dots, write_dots};

/// The largest payload of a [`Control::Notice`], in bytes.
pub const NOTICE_BYTES_MAX: usize = 4 << 10;

/// The most runs in a [`Control::Epoch`].
pub const RUNS_MAX: usize = 16;

/// The most paths in a [`Control::Refusal`].
pub(crate) const PATHS_MAX: usize = 64;

const STATUS: u8 = 0x16;
const WARNING: u8 = 0x17;
const NOTICE: u8 = 0x18;
const EPOCH: u8 = 0x1e;
const REFUSAL: u8 = 0x2b;
const WITHDRAW: u8 = 0x2c;
const WITHDRAWN: u8 = 0x2d;

/// Access levels by their byte on the wire.
const RIGHTS: [Option<Right>; 4] = [
    None,
    Some(Right::Read),
    Some(Right::Write),
    Some(Right::Admin),
];

/// A message about access, limits and refusals. Only a relay sends these, except for [`Control::Withdraw`].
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
    /// The reason for the [`ErrorCode::RULE_REFUSED`] that follows.
    Refusal {
        /// The receiver's channel for the document.
        about: Channel,
        /// The version entries that the refused delta would have raised.
        to: VersionVector,
        /// The rule's objection.
        reason: Reason,
    },
    /// A client gives up a commit. See [`Node::withdraw`](crate::Node::withdraw).
    Withdraw {
        /// The sender's channel for the document.
        channel: Channel,
        /// The commit's first dot under each of its replica IDs.
        dots: Vec<Dot>,
    },
    /// Answers [`Control::Withdraw`].
    Withdrawn {
        /// The receiver's channel for the document.
        about: Channel,
        /// The relay's version.
        version: VersionVector,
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
            Self::Refusal { about, to, reason } => {
                out.byte(REFUSAL);
                out.varint(*about);
                to.write(&mut out);
                for text in std::iter::once(&reason.message).chain(&reason.paths) {
                    out.str(text);
                }
            }
            Self::Withdraw { channel, dots } => {
                out.byte(WITHDRAW);
                out.varint(*channel);
                write_dots(dots, &mut out);
            }
            Self::Withdrawn { about, version } => {
                out.byte(WITHDRAWN);
                out.varint(*about);
                version.write(&mut out);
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
            REFUSAL => {
                let (about, to) = (input.varint()?, VersionVector::read(&mut input)?);
                let (message, mut paths) = (input.str()?.to_owned(), Vec::new());
                while input.remaining() > 0 && paths.len() < PATHS_MAX {
                    paths.push(input.str()?.to_owned());
                }
                let reason = Reason { message, paths };
                Self::Refusal { about, to, reason }
            }
            WITHDRAW if RELAY => Self::Withdraw {
                channel: input.varint()?,
                dots: read_dots(&mut input)?,
            },
            WITHDRAWN => Self::Withdrawn {
                about: input.varint()?,
                version: VersionVector::read(&mut input)?,
            },
            _ => return Ok(None),
        };
        input.finish()?;
        Ok(Some(control))
    }
}
