//! The fast path for reading and writing a text keystroke in the compact encoding. For any other input it returns
//! `None`, and the general codec takes over.

use super::{CHARACTER, COMPACT, CONTENT, COVERED, EPOCH, FIRST, flags_of, is_compact, place};
use super::{IMPLICIT_PATH, MINUTES, NOTHING, OTHERS, PLACE, REMOVED, SEQUENCE, TEXT};
use crate::bytes::{RawReader, varint_word};
use crate::codec::compression::PLAIN_MAX;
use crate::codec::delta::KEYSTROKE_BYTES;
use crate::codec::removals::DOT_RUN_BYTES;
use crate::codec::runs;
use crate::codec::runs::{LEFT, NEXT, TOP};
use crate::limits;
use crate::model::{Dot, DotRun, Minute, ReplicaId, VersionVector};
use crate::sequence::{Chars, NewRun, RunLink, content};

/// The largest number that this fast path writes. Larger numbers fall back to the encoder of `OpList`.
const NUMBER_MAX: u64 = (1 << 28) - 1;

/// An operation that inserts text next to an existing element, deletes, or both.
pub(crate) struct Keystroke<'a, 'r> {
    /// The operation's last dot.
    pub(crate) last: Dot,
    pub(crate) minute: Minute,
    pub(crate) removed: &'r [DotRun],
    pub(crate) new: Option<NewRun<'a, Chars>>,
    /// The encoded dependencies that the keystroke implies.
    pub(crate) covered: &'a [u8],
}

/// Storage for removed runs. A single run needs no allocation.
#[derive(Default)]
pub(crate) struct RemovalBuffer {
    one: Option<DotRun>,
    several: Vec<DotRun>,
}

impl<'a, 'r> Keystroke<'a, 'r> {
    /// Reads a keystroke if it is its author's next change after `version`, and `version` already has a change by that
    /// author. [`Delta::decode`](crate::Delta::decode) accepts every input that this accepts, with the same result.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    pub(crate) fn read(
        bytes: &'a [u8],
        version: &VersionVector,
        room: &'r mut RemovalBuffer,
    ) -> Option<Self> {
        let mut input = RawReader(bytes);
        let [first] = input.raw()?;
        let (flags, is_several) = flags_of(Some(first).filter(|&first| is_compact(first))?);
        let is_deletion = flags & (REMOVED | CONTENT) == REMOVED | NOTHING;
        if flags & FIRST != 0 || flags & TEXT == 0 && !is_deletion {
            return None;
        }
        let seen = read_seen(&mut input)?;
        if seen.seq == 0 || version.get(seen.replica) != seen.seq {
            return None;
        }
        let mut names = KeystrokeContext {
            seen,
            others: &[],
            unused: 0,
        };
        let mut covered = &[][..];
        if flags & OTHERS != 0 {
            let rest = input.0.strip_prefix(&[COVERED]);
            input.0 = rest.unwrap_or(input.0);
            (names, input) = KeystrokeContext::read(seen, input, version)?;
            if rest.is_some() {
                covered = names.others;
                dependencies(covered).find(|it| it.1 > 0)?;
            }
        }
        let [a, b, c] = input.raw()?;
        let minute = Minute::new(EPOCH + u32::from_le_bytes([a, b, c, 0]));
        let (mut last, mut removed, mut new) = (seen, &[][..], None);
        if flags & REMOVED != 0 {
            let (replica, code) = (names.replica(&mut input)?, input.varint()?);
            let start = names.dot(replica, code >> 1)?;
            let len = if code & 1 == 0 {
                1
            } else {
                input.varint()? + 2
            };
            if !version.contains(start.plus(len - 1)) {
                return None;
            }
            removed = std::slice::from_ref(room.one.insert(DotRun { start, len }));
            if is_several {
                (room.several, names, input) = names.read_several(removed[0], input, version)?;
                removed = &room.several;
            }
            last.seq += 1;
        }
        if !is_deletion {
            let place = flags & PLACE;
            if input.raw()? != [IMPLICIT_PATH as u8] || place == TOP {
                return None;
            }
            let parent = if place == NEXT {
                Some(seen)
            } else {
                let replica = names.replica(&mut input)?;
                let parent = names.dot(replica, input.varint()?);
                Some(parent.filter(|&parent| place == LEFT || parent != seen)?)
            };
            let is_one = flags & SEQUENCE == CHARACTER;
            if !is_one && input.varint()? != input.0.len() as u64 {
                return None;
            }
            let content = text(std::mem::take(&mut input.0))?;
            let extent = content::extent(content);
            let (start, len) = (seen.plus(1), extent.chars as u64);
            if len == 0 || is_one != (len == 1) {
                return None;
            }
            let link = RunLink {
                dots: DotRun { start, len },
                parent,
                side: runs::side(place),
                minute,
            };
            new = Some(NewRun {
                link,
                content,
                extent,
            });
            last.seq += len;
        }
        let is_whole = input.0.is_empty() && names.unused == 0 && last.seq <= limits::SEQ_MAX;
        is_whole.then_some(Self {
            last,
            minute,
            removed,
            new,
            covered,
        })
    }

    /// Iterates over the dependencies that the keystroke implies.
    pub(crate) fn covered(&self) -> impl Iterator<Item = (ReplicaId, u64)> + 'a {
        dependencies(self.covered)
    }

    /// Appends the keystroke. `seen` is the author's previous sequence number. The author must have merged no
    /// remote changes since its previous delta.
    ///
    /// Returns `None` and appends nothing if the keystroke references another replica, removes several runs
    /// or exceeds a limit of this encoder.
    #[inline(always)]
    pub(crate) fn write(&self, seen: u64, out: &mut Vec<u8>) -> Option<()> {
        let text = self.new.as_ref().map_or("", |typed| typed.content);
        let start = out.len();
        // Leave a delta above `PLAIN_MAX` to the general encoder, which may compress it.
        let len = self.write_head(seen, room(out));
        let len = len.filter(|len| len + text.len() <= PLAIN_MAX);
        out.truncate(start + len.unwrap_or(0));
        len?;
        match text.as_bytes() {
            [] => {}
            [letter] => out.push(*letter),
            more => out.extend_from_slice(more),
        }
        Some(())
    }

    /// A faster [`Self::write`] for one ASCII character typed directly after the author's previous insertion.
    #[inline(always)]
    pub(crate) fn write_letter(
        seen: Dot,
        minute: Minute,
        letter: u8,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let start = out.len();
        let Some(mut head) = HeaderWriter::signed(room(out), seen, minute) else {
            out.truncate(start);
            return None;
        };
        head.put(u32::from(letter) << 8 | IMPLICIT_PATH as u32, 2);
        let len = head.finish(NEXT | CHARACTER);
        out.truncate(start + len);
        Some(())
    }

    /// Writes everything except the text and returns the number of bytes.
    #[inline(always)]
    fn write_head(&self, seen: u64, room: &mut [u8; KEYSTROKE_BYTES]) -> Option<usize> {
        let own = self.last.replica;
        // The distance from `seen` back to one of the author's dots.
        let back = |dot: Dot| seen.checked_sub(dot.seq).filter(|_| dot.replica == own);
        let mut head = HeaderWriter::signed(room, Dot::new(own, seen), self.minute)?;
        let mut flags = 0;
        if !self.removed.is_empty() {
            let [run] = self.removed else { return None };
            flags |= REMOVED;
            head.varint(back(run.start)? << 1 | u64::from(run.len > 1))?;
            if run.len > 1 {
                head.varint(run.len - 2)?;
            }
        }
        if let Some(NewRun { link, content, .. }) = &self.new {
            let place = place(link);
            head.put(IMPLICIT_PATH as u32, 1);
            if place != NEXT {
                head.varint(back(link.parent?)?)?;
            }
            flags |= place | if link.dots.len == 1 { CHARACTER } else { TEXT };
            if link.dots.len > 1 {
                head.varint(content.len() as u64)?;
            }
        }
        Some(head.finish(flags))
    }
}

/// Decodes UTF-8. A single ASCII character is looked up in a table, which is faster than validating it.
#[cfg_attr(not(target_arch = "wasm32"), inline(always))]
fn text(bytes: &[u8]) -> Option<&str> {
    const BYTES: [u8; 128] = {
        let (mut all, mut byte) = ([0; 128], 0);
        while byte < 128 {
            all[byte as usize] = byte;
            byte += 1;
        }
        all
    };
    const ASCII: Result<&str, std::str::Utf8Error> = std::str::from_utf8(&BYTES);
    match *bytes {
        [letter] => ASCII.ok()?.get(usize::from(letter)..)?.get(..1),
        _ => std::str::from_utf8(bytes).ok(),
    }
}

/// The replicas that a keystroke references.
struct KeystrokeContext<'a> {
    /// The author's previous dot.
    seen: Dot,
    /// The encoded dependency list.
    others: &'a [u8],
    /// One bit per replica in the dependency list, set until the delta uses that entry. A delta with an unused entry is not
    /// canonical.
    unused: u64,
}

impl<'a> KeystrokeContext<'a> {
    /// Reads the dependency list, which `version` must cover. Also returns the remaining input.
    fn read(
        seen: Dot,
        mut input: RawReader<'a>,
        version: &VersionVector,
    ) -> Option<(Self, RawReader<'a>)> {
        let count = input
            .varint()
            .filter(|count| (1..=u64::BITS.into()).contains(count))?;
        let (list, mut unused, mut before) = (input.0, 0, None);
        for number in 0..count {
            let other = read_seen(&mut input)?;
            let is_next = before < Some(other.replica) && other.replica != seen.replica;
            if !is_next || !version.contains(other) {
                return None;
            }
            before = Some(other.replica);
            unused |= u64::from(other.seq == 0) << number;
        }
        let others = &list[..list.len() - input.0.len()];
        Some((
            Self {
                seen,
                others,
                unused,
            },
            input,
        ))
    }

    /// Reads the removed runs that follow `first`. `version` must include all their dots.
    fn read_several(
        mut self,
        first: DotRun,
        mut input: RawReader<'a>,
        version: &VersionVector,
    ) -> Option<(Vec<DotRun>, Self, RawReader<'a>)> {
        let more = usize::try_from(input.varint()?).ok()?;
        if more == 0 || more > input.0.len() / DOT_RUN_BYTES {
            return None;
        }
        let mut runs = Vec::with_capacity(1 + more);
        runs.push(first);
        for _ in 0..more {
            let replica = self.replica(&mut input)?;
            let (start, len) = (self.dot(replica, input.varint()?)?, input.varint()?);
            if !version.contains(start.plus(len.checked_sub(1)?)) {
                return None;
            }
            runs.push(DotRun { start, len });
        }
        Some((runs, self, input))
    }

    /// Reads the replica of the next dot.
    #[cfg_attr(not(target_arch = "wasm32"), inline(always))]
    fn replica(&mut self, input: &mut RawReader<'_>) -> Option<ReplicaId> {
        let (mut named, mut others) = (self.seen, RawReader(self.others));
        if !self.others.is_empty() {
            let [number] = input.raw()?;
            for _ in 0..number {
                named = read_seen(&mut others)?;
            }
            if number > 0 {
                self.unused &= !(1 << (number - 1));
            }
        }
        Some(named.replica)
    }

    /// Decodes a dot. For the author's dots, `seq` is a distance back from the previous dot.
    #[inline]
    fn dot(&self, replica: ReplicaId, mut seq: u64) -> Option<Dot> {
        if replica == self.seen.replica {
            seq = self.seen.seq.checked_sub(seq)?;
        }
        (1..=limits::SEQ_MAX)
            .contains(&seq)
            .then(|| Dot::new(replica, seq))
    }
}

/// Iterates over an encoded dependency list.
fn dependencies(list: &[u8]) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
    let mut input = RawReader(list);
    std::iter::from_fn(move || read_seen(&mut input).map(|it| (it.replica, it.seq)))
}

/// Reads a replica ID and the last sequence number seen from it.
#[cfg_attr(not(target_arch = "wasm32"), inline(always))]
fn read_seen(input: &mut RawReader<'_>) -> Option<Dot> {
    let replica = ReplicaId::new(u64::from_le_bytes(input.raw()?));
    Some(Dot::new(replica, input.varint()?))
}

/// Appends zeroed bytes to `out` and returns them as the buffer for a [`HeaderWriter`].
#[inline(always)]
fn room(out: &mut Vec<u8>) -> &mut [u8; KEYSTROKE_BYTES] {
    out.extend_from_slice(&[0; KEYSTROKE_BYTES]);
    out.last_chunk_mut().expect("the bytes were just appended")
}

/// Writes a keystroke's header in place. It takes at most 33 bytes.
struct HeaderWriter<'a> {
    bytes: &'a mut [u8; KEYSTROKE_BYTES],
    len: usize,
}

impl<'a> HeaderWriter<'a> {
    /// Starts a header with the author, the previous sequence number and the minute.
    #[inline(always)]
    fn signed(bytes: &'a mut [u8; KEYSTROKE_BYTES], seen: Dot, minute: Minute) -> Option<Self> {
        let minute = minute.get().checked_sub(EPOCH)?;
        // A replica's first change must set the `FIRST` flag and use its layout, which this encoder does not support.
        if minute >= MINUTES || seen.seq == 0 {
            return None;
        }
        let mut head = Self { bytes, len: 1 };
        head.put(seen.replica.get() as u32, 4);
        head.put((seen.replica.get() >> 32) as u32, 4);
        head.varint(seen.seq)?;
        head.put(minute, 3);
        Some(head)
    }

    /// Appends the lowest `len` bytes of `word`. It always stores all four bytes, which avoids a loop.
    #[inline(always)]
    fn put(&mut self, word: u32, len: usize) {
        let room = self
            .bytes
            .get_mut(self.len..)
            .and_then(<[u8]>::first_chunk_mut);
        *room.expect("the header fits the buffer") = word.to_le_bytes();
        self.len += len;
    }

    #[inline(always)]
    fn varint(&mut self, number: u64) -> Option<()> {
        let (word, len) = varint_word(number as u32);
        self.put(word, len);
        (number <= NUMBER_MAX).then_some(())
    }

    /// Writes the flags byte and returns the header's length.
    #[inline(always)]
    fn finish(self, flags: u8) -> usize {
        self.bytes[0] = COMPACT | flags;
        self.len
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::Delta;
    use crate::testing::test;

    #[test]
    fn keystroke_with_large_numbers_either_round_trips_or_is_not_encoded() {
        let (own, minute) = (
            ReplicaId::new(0x0123_4567_89ab_cdef),
            Minute::new(EPOCH + 9),
        );
        for seen in (1..40).flat_map(|bits| [(1 << bits) - 1, 1 << bits]) {
            let all = [DotRun {
                start: Dot::new(own, 1),
                len: seen,
            }];
            let last = Dot::new(own, seen + 1);
            let deletion = Keystroke {
                last,
                minute,
                removed: &all,
                new: None,
                covered: &[],
            };
            let read = |written: Option<()>, bytes: &[u8]| {
                assert_eq!((bytes[0], bytes.len() > 1), (7, written.is_some()));
                written.map(|()| Delta::decode(&bytes[1..]).unwrap())
            };
            let (mut typed, mut deleted) = (vec![7], vec![7]);
            let written = Keystroke::write_letter(Dot::new(own, seen), minute, b'x', &mut typed);
            let end = read(written, &typed).map(|delta| delta.to.get(own));
            assert_eq!(end, (seen <= NUMBER_MAX).then_some(last.seq));
            match read(deletion.write(seen, &mut deleted), &deleted) {
                Some(delta) => assert_eq!(delta.removals.get(&last).unwrap().runs, all),
                None => assert!(seen > NUMBER_MAX / 2),
            }
        }
    }
}
