//! The messages for packed version vectors, and for loans of replica IDs.

use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{DecodeError, Dot, ReplicaId};

use crate::algo::version_patch::Patch;
use crate::algo::version_sketch::Cell;
use crate::base::config::RELAY;
use crate::base::ids::{Channel, DocumentName};
use crate::protocol::output::{Frame, Level};
use crate::protocol::wire::{read_level, read_name, read_option, write_option};

/// The most cells in a sketch.
pub(crate) const CELLS_MAX: usize = 8_192;

const OPEN: u8 = 0x1f;
const ACK: u8 = 0x20;
const GAP: u8 = 0x21;
const DELTA: u8 = 0x22;
const RESTATE: u8 = 0x23;
const BORROW: u8 = 0x24;
const LEND: u8 = 0x25;
const RETURN: u8 = 0x26;

/// A version vector, as a patch to the base with this digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PackedVersion {
    pub(crate) base: u64,
    pub(crate) patch: Patch,
}

/// A message between a client and a relay. The first four stand for the [`Message`](crate::Message) of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Packed {
    Open {
        channel: Channel,
        document: DocumentName,
        own: Option<ReplicaId>,
        version: PackedVersion,
        /// A sketch of the base, unless the receiver knows it.
        cells: Vec<Cell>,
    },
    Ack(Channel, Level, PackedVersion),
    Gap(Channel, PackedVersion),
    /// The version is the delta's start. The delta itself depends only on the replicas that it advances.
    Delta(Channel, PackedVersion, Arc<[u8]>),
    /// The relay cannot unpack the `Open` message on this channel of the receiver.
    Restate(Channel),
    /// The client has no storage, and wants a replica ID for each document that it opens.
    Borrow,
    /// The receiver may write after this dot, in the document on its channel.
    Lend(Channel, Dot),
    /// The sender will not write after this dot.
    Return(DocumentName, Dot),
}

impl Packed {
    pub(crate) fn encode(&self) -> Frame {
        let mut out = Writer::new();
        match self {
            Self::Open {
                channel,
                document,
                own,
                version,
                cells,
            } => {
                write_head(OPEN, *channel, version, &mut out);
                out.str(document.as_str());
                write_option(own.as_ref(), &mut out, |own, out| out.u64_le(own.get()));
                out.varint(cells.len() as u64);
                for cell in cells {
                    cell.write(&mut out);
                }
            }
            Self::Ack(channel, level, version) => {
                write_head(ACK, *channel, version, &mut out);
                out.byte(*level as u8);
            }
            Self::Gap(channel, version) => write_head(GAP, *channel, version, &mut out),
            Self::Delta(channel, version, delta) => {
                write_head(DELTA, *channel, version, &mut out);
                out.raw(delta);
            }
            Self::Restate(about) => {
                out.byte(RESTATE);
                out.varint(*about);
            }
            Self::Borrow => out.byte(BORROW),
            Self::Lend(about, last) => {
                out.byte(LEND);
                out.varint(*about);
                write_dot(*last, &mut out);
            }
            Self::Return(document, last) => {
                out.byte(RETURN);
                out.str(document.as_str());
                write_dot(*last, &mut out);
            }
        }
        out.into_vec().into()
    }

    /// Decodes one frame. Returns `None` if it has another tag.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        let input = &mut Reader::new(bytes);
        let message = match input.byte()? {
            tag @ OPEN..=DELTA => {
                let channel = input.varint()?;
                let version = PackedVersion {
                    base: input.u64_le()?,
                    patch: Patch::read(input)?,
                };
                match tag {
                    OPEN => Self::Open {
                        channel,
                        version,
                        document: read_name(input)?,
                        own: read_option(input, |input| Ok(ReplicaId::new(input.u64_le()?)))?,
                        cells: read_cells(input)?,
                    },
                    ACK => Self::Ack(channel, read_level(input)?, version),
                    GAP => Self::Gap(channel, version),
                    _ => Self::Delta(channel, version, input.raw(input.remaining())?.into()),
                }
            }
            RESTATE => Self::Restate(input.varint()?),
            BORROW => Self::Borrow,
            LEND => Self::Lend(input.varint()?, read_dot(input)?),
            RETURN if RELAY => Self::Return(read_name(input)?, read_dot(input)?),
            _ => return Ok(None),
        };
        input.finish()?;
        Ok(Some(message))
    }
}

fn write_head(tag: u8, channel: Channel, version: &PackedVersion, out: &mut Writer) {
    out.byte(tag);
    out.varint(channel);
    out.u64_le(version.base);
    version.patch.write(out);
}

fn write_dot(dot: Dot, out: &mut Writer) {
    out.u64_le(dot.replica.get());
    out.varint(dot.seq);
}

fn read_dot(input: &mut Reader<'_>) -> Result<Dot, DecodeError> {
    Ok(Dot::new(ReplicaId::new(input.u64_le()?), input.seq()?))
}

fn read_cells(input: &mut Reader<'_>) -> Result<Vec<Cell>, DecodeError> {
    // Only a relay receives sketches.
    let count = input.count(if RELAY { CELLS_MAX } else { 0 }, "cells", 13)?;
    let count = if RELAY { count } else { 0 };
    (0..count).map(|_| Cell::read(input)).collect()
}

#[cfg(test)]
mod tests {
    use driftwood_crdt::VersionVector;

    use super::*;
    use crate::algo::version_sketch::sketch;
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    fn examples() -> Vec<Packed> {
        let vector = |entries: &[(u64, u64)]| -> VersionVector {
            let entries = entries.iter();
            entries
                .map(|&(id, seq)| (ReplicaId::new(id), seq))
                .collect()
        };
        let base = vector(&[(1, 5), (2, 7)]);
        let version = PackedVersion {
            base: base.digest(),
            patch: Patch::between(&base, &vector(&[(2, 6), (3, 1)])),
        };
        let (name, last) = (DocumentName::new("trip"), Dot::new(ReplicaId::new(2), 7));
        let document = name.expect("the name is valid");
        vec![
            Packed::Open {
                channel: 3,
                document: document.clone(),
                own: Some(ReplicaId::new(3)),
                version: version.clone(),
                cells: sketch(&base, 3),
            },
            Packed::Ack(3, Level::Replicated, version.clone()),
            Packed::Gap(3, version.clone()),
            Packed::Delta(3, version, [0xaa, 0xbb].into()),
            Packed::Restate(3),
            Packed::Borrow,
            Packed::Lend(3, last),
            Packed::Return(document, last),
        ]
    }

    #[test]
    fn messages_match_the_test_vectors() {
        let lines = include_str!("../../../../tests/vectors/messages-v6.txt").lines();
        let expected: Vec<_> = lines
            .skip(1)
            .filter_map(|it| it.rsplit(' ').next())
            .collect();
        let hex = |it: &Packed| it.encode().iter().map(|it| format!("{it:02x}")).collect();
        let found: Vec<Vec<String>> = examples().iter().map(hex).collect();
        assert_eq!(
            found.iter().map(|it| it.concat()).collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn messages_round_trip_and_truncations_are_rejected() {
        for message in examples() {
            let frame = message.encode();
            let payload = usize::from(matches!(message, Packed::Delta(..))) * 2;
            for end in 0..frame.len() - payload {
                assert!(Packed::decode(&frame[..end]).is_err(), "{message:?}");
            }
            assert_eq!(Packed::decode(&frame), Ok(Some(message)));
        }
    }
}
