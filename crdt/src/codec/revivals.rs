//! Encodes the revivals of a text, in a delta or in a snapshot chunk.

use super::compression::WEIGHT;
use super::replica_table::ReplicaTable;
use crate::bytes::{DecodeError, Reader, Writer};
use crate::container::Revival;
use crate::limits::SEQ_MAX;
use crate::model::{Dot, DotRun, Minute};

/// The minimum encoded size of a revival.
const REVIVAL_BYTES: usize = 6;

/// Returns the charge against the decoder's memory limit for a revival: its entries in the text's table, and its content there.
fn weight(len: u64) -> usize {
    usize::try_from(len / (WEIGHT as u64 / 2)).map_or(usize::MAX, |it| it.saturating_add(12))
}

/// Writes revivals. Without `has_text`, a length takes the place of each one's characters.
pub(super) fn write(out: &mut Writer, all: &[Revival], has_text: bool, names: &ReplicaTable) {
    out.count(all.len(), REVIVAL_BYTES);
    for revival in all {
        names.write_dot(out, revival.start);
        names.write_dot(out, revival.originals.start);
        out.signed(i64::from(revival.minute.get()) - i64::from(names.base.get()));
        if has_text {
            out.str(&revival.text);
        } else {
            out.varint(revival.originals.len);
        }
        out.varint(revival.originals.start.seq - revival.whole.start.seq);
        out.varint(revival.whole.end() - revival.originals.end());
        out.weigh(weight(revival.originals.len));
    }
}

pub(super) fn read(
    input: &mut Reader<'_>,
    has_text: bool,
    names: &ReplicaTable,
) -> Result<Vec<Revival>, DecodeError> {
    let read_one = |input: &mut Reader<'_>, before: &[Revival]| {
        let (start, original) = (names.read_dot(input)?, names.read_dot(input)?);
        let minute = i64::from(names.base.get()).checked_add(input.signed()?);
        let minute = minute.and_then(|it| u32::try_from(it).ok());
        let minute = Minute::new(minute.ok_or_else(|| input.error("minute over 32 bits"))?);
        let (text, len) = if has_text {
            let text = input.str()?;
            (text, text.chars().count() as u64)
        } else {
            ("", input.varint()?)
        };
        let (left, right) = (input.varint()?, input.varint()?);
        if len == 0
            || len > SEQ_MAX + 1 - start.seq.max(original.seq)
            || left >= original.seq
            || right > SEQ_MAX + 1 - original.seq - len
        {
            return Err(input.error("invalid revival"));
        }
        if before
            .last()
            .is_some_and(|it| it.start.plus(it.originals.len) > start)
        {
            return Err(input.error("revivals out of order"));
        }
        input.weigh(weight(len))?;
        Ok(Revival {
            start,
            originals: DotRun {
                start: original,
                len,
            },
            whole: DotRun {
                start: Dot::new(original.replica, original.seq - left),
                len: left + len + right,
            },
            minute,
            text: text.to_owned(),
        })
    };
    let all = input.many(usize::MAX, "too many revivals", REVIVAL_BYTES, read_one)?;
    if all.is_empty() {
        return Err(input.error("container without items"));
    }
    Ok(all)
}
