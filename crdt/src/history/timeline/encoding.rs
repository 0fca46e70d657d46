//! The bytes of a timeline. They have no header or checksum, which the caller's file format must add.
//!
//! ```text
//! timeline = is open (1) ‖ varint n ‖ n × u64 replica ID ‖ varint n ‖ n × version
//! version  = u64 ID ‖ varint time ‖ (0 | 1 ‖ str label) ‖ varint n ‖ n × run ‖ bytes delta ‖ varint decoded size
//!            ‖ varint n ‖ n × (run ‖ (0 | 1 ‖ author | 2 ‖ author ‖ author))
//! run      = dot ‖ varint length
//! author   = dot ‖ signed minutes since the previous author
//! dot      = varint index of the replica ID ‖ varint sequence number
//! ```

use super::{Timeline, TimelineVersion};
use crate::bytes::{DecodeError, Reader, Writer};
use crate::history::JournalError;
use crate::history::removers::{Author, Removed};
use crate::model::{Dot, DotRun, Minute, ReplicaId};
use crate::util::ordered::BTreeMap;

#[derive(Default)]
struct Encoder {
    out: Writer,
    replicas: Vec<ReplicaId>,
    indexes: BTreeMap<ReplicaId, u64>,
    minute: u32,
}

impl Encoder {
    fn dot(&mut self, dot: Dot) {
        let next = self.replicas.len() as u64;
        let index = *self.indexes.entry(dot.replica).or_insert(next);
        self.replicas.extend((index == next).then_some(dot.replica));
        self.out.varint(index);
        self.out.varint(dot.seq);
    }

    fn run(&mut self, run: DotRun) {
        self.dot(run.start);
        self.out.varint(run.len);
    }

    fn author(&mut self, Author { dot, minute }: Author) {
        self.dot(dot);
        let previous = std::mem::replace(&mut self.minute, minute.get());
        self.out
            .signed(i64::from(minute.get()) - i64::from(previous));
    }

    fn version(&mut self, version: &TimelineVersion) {
        self.out.u64_le(version.id);
        self.out.varint(version.time_ms);
        self.out.byte(version.label.is_some().into());
        if let Some(label) = &version.label {
            self.out.str(label);
        }
        self.out.varint(version.changes.len() as u64);
        version.changes.iter().for_each(|&run| self.run(run));
        self.out.bytes(&version.content);
        self.out.varint(version.decoded_bytes);
        self.out.varint(version.removed.len() as u64);
        for removed in &version.removed {
            self.run(removed.run);
            let authors = [
                removed.by,
                removed.last.filter(|_| removed.last != removed.by),
            ];
            self.out.byte(authors.iter().flatten().count() as u8);
            authors.into_iter().flatten().for_each(|it| self.author(it));
        }
    }
}

struct Decoder {
    replicas: Vec<ReplicaId>,
    minute: u32,
}

impl Decoder {
    fn dot(&self, input: &mut Reader<'_>) -> Result<Dot, DecodeError> {
        let index = usize::try_from(input.varint()?).ok();
        let replica = index.and_then(|it| self.replicas.get(it));
        let replica = replica.ok_or_else(|| input.error("unknown replica"))?;
        Ok(Dot::new(*replica, input.seq()?))
    }

    fn run(&self, input: &mut Reader<'_>) -> Result<DotRun, DecodeError> {
        let (start, len) = (self.dot(input)?, input.seq()?);
        if start.seq == 0 || len == 0 {
            return Err(input.error("empty run"));
        }
        Ok(DotRun { start, len })
    }

    fn author(&mut self, input: &mut Reader<'_>) -> Result<Author, DecodeError> {
        let dot = self.dot(input)?;
        let minute = input.signed()?.saturating_add(self.minute.into());
        self.minute = u32::try_from(minute).map_err(|_| input.error("minute over 32 bits"))?;
        let minute = Minute::new(self.minute);
        Ok(Author { dot, minute })
    }

    fn removed(&mut self, input: &mut Reader<'_>) -> Result<Removed, DecodeError> {
        let (run, count) = (self.run(input)?, input.byte()?);
        let by = (count > 0).then(|| self.author(input)).transpose()?;
        let last = (count > 1).then(|| self.author(input)).transpose()?.or(by);
        Ok(Removed { run, by, last })
    }

    fn version(&mut self, input: &mut Reader<'_>) -> Result<TimelineVersion, DecodeError> {
        Ok(TimelineVersion {
            id: input.u64_le()?,
            time_ms: input.varint()?,
            label: match input.byte()? {
                0 => None,
                _ => Some(input.str()?.to_owned()),
            },
            changes: input.many(usize::MAX, "too many runs", 3, |input, _| self.run(input))?,
            content: input.bytes()?.to_vec(),
            decoded_bytes: input.varint()?,
            removed: input.many(usize::MAX, "too many runs", 4, |input, _| {
                self.removed(input)
            })?,
        })
    }
}

impl Timeline {
    /// Encodes the timeline.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut encoder = Encoder::default();
        encoder.out.varint(self.versions.len() as u64);
        self.versions.iter().for_each(|it| encoder.version(it));
        let mut out = Writer::new();
        out.byte(self.is_open.into());
        out.varint(encoder.replicas.len() as u64);
        encoder.replicas.iter().for_each(|it| out.u64_le(it.get()));
        out.raw(&encoder.out.into_vec());
        out.into_vec()
    }

    /// Decodes the output of [`Self::to_bytes`]. The versions' content is decoded only when it is used.
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, JournalError> {
        let mut input = Reader::new(bytes);
        let is_open = input.byte()? != 0;
        let replicas = input.many(usize::MAX, "too many replicas", 8, |input, _| {
            input.u64_le().map(ReplicaId::new)
        })?;
        let mut decoder = Decoder {
            replicas,
            minute: 0,
        };
        let versions = input.many(usize::MAX, "too many versions", 14, |input, _| {
            decoder.version(input)
        })?;
        input.finish()?;
        Ok(Self { versions, is_open })
    }
}
