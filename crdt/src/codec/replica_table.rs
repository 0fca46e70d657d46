//! A delta's replica table and base time. Dots are encoded with an index into the table, and times as offsets from the base.

use crate::bytes::{Column, ColumnWriter, DecodeError, Reader, Writer};
use crate::limits;
use crate::model::{Dot, Minute, ReplicaId, Timestamp};

/// The replicas that a delta references, and the base minute to which its times are relative.
#[derive(Debug)]
pub(crate) struct ReplicaTable {
    pub(super) replicas: Vec<ReplicaId>,
    pub(super) base: Minute,
}

impl ReplicaTable {
    /// Whether the table has several replicas. With only one, replica indexes are omitted.
    pub(crate) fn many(&self) -> bool {
        self.replicas.len() > 1
    }

    /// Returns the index of a replica.
    pub(crate) fn number(&self, replica: ReplicaId) -> u64 {
        let number = self.replicas.binary_search(&replica);
        number.expect("the table has every replica of the delta") as u64
    }

    /// Returns the replica at an index.
    pub(super) fn replica(
        &self,
        number: u64,
        input: &Reader<'_>,
    ) -> Result<ReplicaId, DecodeError> {
        let replica = usize::try_from(number)
            .ok()
            .and_then(|number| self.replicas.get(number));
        replica
            .copied()
            .ok_or_else(|| input.error("unknown replica"))
    }

    pub(super) fn write_replica(&self, out: &mut Writer, replica: ReplicaId) {
        if self.many() {
            out.varint(self.number(replica));
        }
    }

    #[cfg_attr(not(target_arch = "wasm32"), inline)]
    pub(super) fn read_replica(&self, input: &mut Reader<'_>) -> Result<ReplicaId, DecodeError> {
        let number = if self.many() { input.varint()? } else { 0 };
        self.replica(number, input)
    }

    pub(super) fn write_dot(&self, out: &mut Writer, dot: Dot) {
        self.write_replica(out, dot.replica);
        out.varint(dot.seq);
    }

    pub(super) fn read_dot(&self, input: &mut Reader<'_>) -> Result<Dot, DecodeError> {
        Ok(Dot::new(self.read_replica(input)?, input.seq()?))
    }

    /// Like [`Self::write_dot`], but writes the replica and the sequence number to separate columns. Use it for a field
    /// that usually occurs once per container.
    pub(super) fn write_lone_dot(&self, columns: &mut ColumnWriter, dot: Dot) {
        self.write_replica(columns.at(Column::Replicas), dot.replica);
        columns.count_from(Column::Seqs, 0, dot.seq);
    }

    pub(super) fn read_lone_dot(&self, input: &mut Reader<'_>) -> Result<Dot, DecodeError> {
        input.switch_to(Column::Replicas);
        let replica = self.read_replica(input)?;
        let seq = input.counted_from(Column::Seqs, 0, limits::SEQ_MAX, "seq out of range")?;
        if seq == 0 {
            return Err(input.error("seq out of range"));
        }
        Ok(Dot::new(replica, seq))
    }

    pub(super) fn write_stamp(&self, out: &mut Writer, stamp: Timestamp) {
        out.varint(stamp.millis() - self.base.millis());
        out.varint(u64::from(stamp.counter()));
    }

    pub(super) fn read_stamp(&self, input: &mut Reader<'_>) -> Result<Timestamp, DecodeError> {
        let millis = self.base.millis().checked_add(input.varint()?);
        let millis = millis.filter(|&millis| millis <= Timestamp::MILLIS_MAX);
        let millis = millis.ok_or_else(|| input.error("timestamp over 64 bits"))?;
        Ok(Timestamp::new(millis, read_counter(input)?))
    }
}

/// Reads the counter of a timestamp.
pub(super) fn read_counter(input: &mut Reader<'_>) -> Result<u16, DecodeError> {
    let counter = u16::try_from(input.varint()?);
    counter.map_err(|_| input.error("timestamp over 64 bits"))
}
