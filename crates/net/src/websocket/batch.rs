//! Packs small messages into one WebSocket frame, because a browser pays more for a frame than for the message in it.
//!
//! The node sees only the single messages. docs/reference/protocol.md specifies the frame.

use bytes::{Buf as _, Bytes};
use driftwood_sync::{Channel, Frame};

const BATCH: u8 = 0x83;
const LENGTH_BYTES: usize = size_of::<u16>();
const BATCH_BYTES_MAX: usize = 32 << 10;
/// A larger message is sent in a frame of its own, which saves copying it.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// The messages of a received batch.
pub(super) struct Batch(Bytes);

impl Batch {
    /// Returns `None` unless the frame is a valid batch. The sync `Node` rejects an invalid one as an unknown message.
    pub(super) fn parse(frame: &Bytes) -> Option<Self> {
        if frame.first() != Some(&BATCH) || !(2..=BATCH_BYTES_MAX).contains(&frame.len()) {
            return None;
        }
        let mut rest = Self(frame.slice(1..));
        while rest.next().is_some() {}
        rest.0.is_empty().then(|| Self(frame.slice(1..)))
    }
}

impl Iterator for Batch {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let (length, rest) = self.0.split_first_chunk()?;
        let length = usize::from(u16::from_le_bytes(*length));
        if !(1..=rest.len()).contains(&length) {
            return None;
        }
        self.0.advance(LENGTH_BYTES);
        Some(self.0.split_to(length))
    }
}

/// Returns the frames for some messages. With `batches`, consecutive small messages share a frame.
pub(super) fn frames(
    messages: impl IntoIterator<Item = (Option<Channel>, Frame)>,
    batches: bool,
) -> impl Iterator<Item = Bytes> {
    let mut messages = messages.into_iter().map(|(_, it)| it).peekable();
    let is_small = |message: &Frame| message.len() <= MESSAGE_BYTES_MAX;
    std::iter::from_fn(move || {
        let first = messages.next()?;
        if !(batches && is_small(&first) && messages.peek().is_some_and(is_small)) {
            return Some(Bytes::from_owner(first));
        }
        let (mut frame, mut next) = (vec![BATCH], Some(first));
        while let Some(message) = next {
            frame.extend((message.len() as u16).to_le_bytes());
            frame.extend_from_slice(&message);
            let room = BATCH_BYTES_MAX - frame.len();
            next = messages.next_if(|it| is_small(it) && LENGTH_BYTES + it.len() <= room);
        }
        Some(frame.into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_keep_all_messages_in_order_and_leave_large_ones_alone() {
        let sizes = [1, 2, 5_000, 3, 5_000].into_iter().chain([4_096; 9]);
        let messages: Vec<Vec<u8>> = sizes.zip(1..).map(|(size, tag)| vec![tag; size]).collect();
        let pack = |batches| frames(messages.iter().map(|it| (None, it.clone().into())), batches);
        assert_eq!(pack(false).collect::<Vec<_>>(), messages);
        assert_eq!(pack(true).count(), 6);
        let unpack = |frame| Batch::parse(&frame).map_or_else(|| vec![frame], Vec::from_iter);
        assert_eq!(pack(true).flat_map(unpack).collect::<Vec<_>>(), messages);
    }

    #[test]
    fn empty_truncated_and_oversized_batches_are_invalid() {
        let oversized = [&[BATCH, 0, 0x80][..], &vec![1; 0x8000]].concat();
        let invalid: [&[u8]; 5] = [
            &[BATCH],
            &[BATCH, 0, 0],
            &[BATCH, 2, 0, 1],
            &[BATCH, 1, 0, 1, 1],
            &oversized,
        ];
        for frame in invalid {
            assert!(Batch::parse(&Bytes::copy_from_slice(frame)).is_none());
        }
    }
}
