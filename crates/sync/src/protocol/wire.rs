//! The message encoding that docs/reference/protocol.md specifies.
//!
//! A message is a tag followed by its fields, and has exactly one encoding. Decoding never panics,
//! allocates only for the bytes present, and rejects trailing bytes.

mod mesh;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, Dot, ReplicaId, VersionVector};
use thiserror::Error;

use crate::base::config::Role;
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName, NodeId};
use crate::base::protocol_version::PROTOCOL_VERSION_MAX;
use crate::base::rights::Token;
use crate::protocol::message::{Hello, Message, Part};
use crate::protocol::output::{Frame, Level};

const HELLO: u8 = 0x01;
const OPEN: u8 = 0x02;
const SHUT: u8 = 0x03;
const DELTA: u8 = 0x04;
const ACK: u8 = 0x05;
const GAP: u8 = 0x06;
const ERROR: u8 = 0x07;
const NEED_SKELETON: u8 = 0x08;
const PRESENCE: u8 = 0x0a;
const PING: u8 = 0x0b;
const PONG: u8 = 0x0c;
const PART: u8 = 0x0d;
const WANT: u8 = 0x0e;
const LOGIN: u8 = 0x0f;
const NEXT: u8 = 0x15;

/// The longest agent string, in bytes.
pub(crate) const AGENT_BYTES_MAX: usize = 128;

/// The error of [`Message::decode`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WireError {
    /// The message is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// A `Hello` has only later protocol versions than this node's. Its other fields were not decoded.
    #[error("no common protocol version; the peer supports {min} to {max}")]
    Version {
        /// The peer's oldest version.
        min: u64,
        /// The peer's newest version.
        max: u64,
    },
}

impl Message {
    /// Encodes the message as one frame.
    pub fn encode(&self) -> Frame {
        let mut out = Writer::new();
        match self {
            Self::Hello(hello) => write_hello(hello, &mut out),
            Self::Open {
                channel,
                document,
                version,
                own,
            } => {
                out.byte(OPEN);
                out.varint(*channel);
                out.str(document.as_str());
                version.write(&mut out);
                write_option(own.as_ref(), &mut out, |own, out| out.u64_le(own.get()));
            }
            Self::Shut { channel } => {
                out.byte(SHUT);
                out.varint(*channel);
            }
            Self::Delta { channel, delta } => write_delta(DELTA, *channel, delta, &mut out),
            Self::Next { channel, step } => write_delta(NEXT, *channel, step, &mut out),
            Self::Part(part) => write_part(part, &mut out),
            Self::Want {
                channel,
                hash,
                offset,
            } => {
                out.byte(WANT);
                out.varint(*channel);
                out.u64_le(*hash);
                out.varint(*offset);
            }
            Self::Ack {
                channel,
                level,
                version,
            } => {
                out.byte(ACK);
                out.varint(*channel);
                out.byte(level_byte(*level));
                version.write(&mut out);
            }
            Self::Gap { channel, version } => {
                out.byte(GAP);
                out.varint(*channel);
                version.write(&mut out);
            }
            Self::Error { code, about, value } => {
                out.byte(ERROR);
                out.varint(u64::from(code.to_u16()));
                write_option(about.as_ref(), &mut out, |&channel, out| {
                    out.varint(channel);
                });
                out.varint(*value);
            }
            Self::NeedSkeleton { channel, dots } => {
                out.byte(NEED_SKELETON);
                out.varint(*channel);
                write_dots(dots, &mut out);
            }
            Self::Since { .. }
            | Self::Changes(_)
            | Self::Survey { .. }
            | Self::Symbols(_)
            | Self::Unmatched { .. }
            | Self::Marks(_) => mesh::write(self, &mut out),
            Self::Presence {
                channel,
                peer,
                count,
                state,
            } => {
                out.byte(PRESENCE);
                out.varint(*channel);
                out.u64_le(peer.0);
                out.varint(*count);
                write_option(state.as_ref(), &mut out, |state, out| out.bytes(state));
            }
            Self::Login { token } => {
                out.byte(LOGIN);
                out.bytes(&token.0);
            }
            Self::Ping { number } => {
                out.byte(PING);
                out.varint(*number);
            }
            Self::Pong { number } => {
                out.byte(PONG);
                out.varint(*number);
            }
        }
        out.into_vec().into()
    }

    /// Decodes one frame. The payload of a [`Message::Delta`] or [`Message::Next`] is not validated.
    ///
    /// # Errors
    /// If the frame is malformed, or is a `Hello` of a later protocol version.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut input = Reader::new(bytes);
        let tag = input.byte()?;
        if tag == HELLO {
            return read_hello(&mut input).map(Self::Hello);
        }
        let message = read_fields(tag, &mut input)?;
        input.finish()?;
        Ok(message)
    }
}

fn read_fields(tag: u8, input: &mut Reader<'_>) -> Result<Message, DecodeError> {
    Ok(match tag {
        OPEN => Message::Open {
            channel: input.varint()?,
            document: read_name(input)?,
            version: VersionVector::read(input)?,
            own: read_option(input, |input| Ok(ReplicaId::new(input.u64_le()?)))?,
        },
        SHUT => Message::Shut {
            channel: input.varint()?,
        },
        DELTA => Message::Delta {
            channel: input.varint()?,
            delta: input.raw(input.remaining())?.into(),
        },
        NEXT => Message::Next {
            channel: input.varint()?,
            step: input.raw(input.remaining())?.into(),
        },
        PART => Message::Part(read_part(input)?),
        WANT => Message::Want {
            channel: input.varint()?,
            hash: input.u64_le()?,
            offset: input.varint()?,
        },
        ACK => Message::Ack {
            channel: input.varint()?,
            level: read_level(input)?,
            version: VersionVector::read(input)?,
        },
        GAP => Message::Gap {
            channel: input.varint()?,
            version: VersionVector::read(input)?,
        },
        ERROR => Message::Error {
            code: read_code(input)?,
            about: read_option(input, Reader::varint)?,
            value: input.varint()?,
        },
        NEED_SKELETON => Message::NeedSkeleton {
            channel: input.varint()?,
            dots: read_dots(input)?,
        },
        PRESENCE => Message::Presence {
            channel: input.varint()?,
            peer: NodeId(input.u64_le()?),
            count: input.varint()?,
            state: read_option(input, |input| input.bytes().map(Into::into))?,
        },
        LOGIN => Message::Login {
            token: Token(input.bytes()?.to_vec()),
        },
        PING => Message::Ping {
            number: input.varint()?,
        },
        PONG => Message::Pong {
            number: input.varint()?,
        },
        _ => return mesh::read(tag, input),
    })
}

fn write_delta(tag: u8, channel: Channel, bytes: &[u8], out: &mut Writer) {
    out.byte(tag);
    out.varint(channel);
    out.raw(bytes);
}

fn write_part(part: &Part, out: &mut Writer) {
    out.byte(PART);
    out.varint(part.channel);
    out.u64_le(part.hash);
    out.varint(part.total);
    out.varint(part.offset);
    out.raw(&part.bytes);
}

fn read_part(input: &mut Reader<'_>) -> Result<Part, DecodeError> {
    let channel = input.varint()?;
    let hash = input.u64_le()?;
    let total = input.varint()?;
    let offset = input.varint()?;
    let bytes = input.raw(input.remaining())?;
    let end = offset.checked_add(bytes.len() as u64);
    if bytes.is_empty() || end.is_none_or(|end| end > total) {
        return Err(input.error("part is empty or exceeds its total"));
    }
    Ok(Part {
        channel,
        hash,
        total,
        offset,
        bytes: bytes.into(),
    })
}

fn write_hello(hello: &Hello, out: &mut Writer) {
    out.byte(HELLO);
    out.varint(hello.version_min);
    out.varint(hello.version_max);
    out.byte(match hello.role {
        Role::Client => 0,
        Role::Relay => 1,
    });
    out.u64_le(hello.node.0);
    write_option(hello.token.as_ref(), out, |token, out| out.bytes(token));
    out.str(&hello.agent);
}

/// Checks the version range first, because it determines the layout of the other fields.
fn read_hello(input: &mut Reader<'_>) -> Result<Hello, WireError> {
    let version_min = input.varint()?;
    let version_max = input.varint()?;
    if version_min > version_max {
        return Err(input.error("versions out of order").into());
    }
    if version_min > PROTOCOL_VERSION_MAX {
        return Err(WireError::Version {
            min: version_min,
            max: version_max,
        });
    }
    let role = match input.byte()? {
        0 => Role::Client,
        1 => Role::Relay,
        _ => return Err(input.error("unknown role").into()),
    };
    let node = NodeId(input.u64_le()?);
    let token = read_option(input, |input| input.bytes().map(<[u8]>::to_vec))?;
    let agent = input.str()?;
    if agent.len() > AGENT_BYTES_MAX {
        return Err(input.error("agent too long").into());
    }
    input.finish()?;
    Ok(Hello {
        version_min,
        version_max,
        role,
        node,
        token,
        agent: agent.to_owned(),
    })
}

pub(crate) fn write_dots(dots: &[Dot], out: &mut Writer) {
    out.varint(dots.len() as u64);
    for dot in dots {
        out.u64_le(dot.replica.get());
        out.varint(dot.seq);
    }
}

pub(crate) fn read_dots(input: &mut Reader<'_>) -> Result<Vec<Dot>, DecodeError> {
    let count = input.count(usize::MAX, "dots", 9)?;
    let mut dots = Vec::with_capacity(count);
    for _ in 0..count {
        dots.push(Dot {
            replica: ReplicaId::new(input.u64_le()?),
            seq: input.seq()?,
        });
    }
    Ok(dots)
}

pub(crate) fn read_name(input: &mut Reader<'_>) -> Result<DocumentName, DecodeError> {
    let name = input.str()?;
    DocumentName::new(name).map_err(|_| input.error("document name must be 1 to 256 bytes"))
}

const fn level_byte(level: Level) -> u8 {
    match level {
        Level::Local => 0,
        Level::Relay => 1,
        Level::Replicated => 2,
    }
}

pub(super) fn read_level(input: &mut Reader<'_>) -> Result<Level, DecodeError> {
    match input.byte()? {
        0 => Ok(Level::Local),
        1 => Ok(Level::Relay),
        2 => Ok(Level::Replicated),
        _ => Err(input.error("unknown level")),
    }
}

pub(crate) fn read_code(input: &mut Reader<'_>) -> Result<ErrorCode, DecodeError> {
    let number = input.varint()?;
    u16::try_from(number)
        .map(ErrorCode::from_u16)
        .map_err(|_| input.error("error code over 16 bits"))
}

pub(super) fn write_option<T>(
    value: Option<&T>,
    out: &mut Writer,
    write: impl FnOnce(&T, &mut Writer),
) {
    out.byte(u8::from(value.is_some()));
    if let Some(value) = value {
        write(value, out);
    }
}

pub(super) fn read_option<'a, T>(
    input: &mut Reader<'a>,
    read: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    match input.byte()? {
        0 => Ok(None),
        1 => read(input).map(Some),
        _ => Err(input.error("invalid option flag")),
    }
}
