//! Distributes outgoing messages over a QUIC connection's streams.
//!
//! The control stream has priority, and document streams are served round-robin. Each message is written completely
//! before the next one starts on any stream, so the receiver holds few partial messages.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use driftwood_sync::{Channel, Frame, Input, LinkId};
use futures_util::future::join_all;
use quinn::{Connection, SendStream, WriteError};

use super::LANES;
use crate::connection::send_queue::{Close, Next, Queued, SendQueue};
use crate::connection::{Event, Links};

/// The size up to which short messages for one stream are batched.
const GATHER_BYTES: usize = 16 << 10;

/// Messages of at least this length are written without copying.
const SHARED_BYTES_MIN: usize = 4 << 10;

/// The first byte of a `Shut` message, which closes a document's channel.
const SHUT: u8 = 0x03;

/// Assigns documents to QUIC streams.
///
/// A document has a stream to itself from its first message to its close message (`Shut`). The next document on that
/// stream is sent after that `Shut`. So if the sender has at most 256 documents open, the receiver never sees more open
/// at once, in whatever order the streams arrive. Documents beyond 256 share streams.
#[derive(Debug)]
struct Lanes {
    own: BTreeMap<Channel, u16>,
    free: Vec<u16>,
    /// Set when a document first finds no free stream. From then on, newly opened documents always share streams.
    shared: bool,
}

impl Default for Lanes {
    fn default() -> Self {
        Self {
            own: BTreeMap::new(),
            free: (0..LANES).rev().collect(),
            shared: false,
        }
    }
}

impl Lanes {
    /// Returns the index of the stream that must carry `frame`, a message for the document on `channel`.
    fn of(&mut self, channel: Channel, frame: &[u8]) -> usize {
        if let Some(&lane) = self.own.get(&channel) {
            if frame.first() == Some(&SHUT) {
                self.own.remove(&channel);
                self.free.push(lane);
            }
            return usize::from(lane);
        }
        let free = (!self.shared).then(|| self.free.pop()).flatten();
        self.shared |= free.is_none();
        match free {
            Some(lane) => {
                self.own.insert(channel, lane);
                usize::from(lane)
            }
            None => (channel % u64::from(LANES)) as usize,
        }
    }
}

/// An outgoing QUIC stream that carries document messages, and its queue.
#[derive(Default)]
struct Lane {
    stream: Option<SendStream>,
    /// Queued frames, each with the number of control messages that precede it.
    queue: VecDeque<(u64, Channel, Frame)>,
    /// The number of control messages that precede the last frame written to this stream.
    after: u64,
}

/// The streams of a connection.
struct Writer<'a> {
    connection: &'a Connection,
    control: SendStream,
    queue: VecDeque<Frame>,
    /// The number of messages queued on the control stream so far.
    given: u64,
    lanes: Vec<Lane>,
    /// The round-robin order of streams with queued frames.
    turns: VecDeque<usize>,
    assigned: Lanes,
}

impl Links {
    /// Writes queued frames until the send queue yields a close frame, and returns that frame. Returns `None` if
    /// a write fails or the node has stopped.
    pub(super) async fn write_streams(
        &self,
        link: LinkId,
        outbox: &SendQueue,
        connection: &Connection,
    ) -> Option<Close> {
        let mut writer = Writer {
            connection,
            control: connection.open_uni().await.ok()?,
            queue: VecDeque::new(),
            given: 0,
            lanes: Vec::new(),
            turns: VecDeque::new(),
            assigned: Lanes::default(),
        };
        // The control stream has priority, so that pings do not wait behind document data.
        let _ = writer.control.set_priority(1);
        loop {
            if writer.is_idle() {
                match outbox.next().await {
                    Next::Frames(frames) => writer.take(frames),
                    Next::Close(close) => {
                        writer.finish().await;
                        return Some(close);
                    }
                }
            }
            // Drain the connection's whole send queue into the per-stream queues, so that no stream waits behind
            // another's frames.
            while let Some(frames) = outbox.ready() {
                writer.take(frames);
            }
            let written = writer.write().await.ok()?;
            let drained = outbox
                .sent(written.bytes)
                .then_some(Input::Drained { link });
            let cleared = outbox.sent_on_channels(&written.documents).into_iter();
            let cleared = cleared.map(|channel| Input::Cleared { link, channel });
            for input in drained.into_iter().chain(cleared) {
                let permit = None;
                let event = Event::Input { input, permit };
                self.events.send(event).await.ok()?;
            }
        }
    }
}

impl Writer<'_> {
    fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.turns.is_empty()
    }

    fn take(&mut self, frames: Vec<Queued>) {
        for queued in frames {
            self.put(queued);
        }
    }

    /// Appends a frame to the send queue of the QUIC stream that must carry it.
    fn put(&mut self, (channel, frame): Queued) {
        let Some(channel) = channel else {
            self.given += 1;
            return self.queue.push_back(frame);
        };
        let number = self.assigned.of(channel, &frame);
        if self.lanes.len() <= number {
            self.lanes.resize_with(number + 1, Lane::default);
        }
        let lane = &mut self.lanes[number];
        if lane.queue.is_empty() {
            self.turns.push_back(number);
        }
        lane.queue.push_back((self.given, channel, frame));
    }

    /// Writes the control stream's queue, or else a batch from the next document stream.
    async fn write(&mut self) -> Result<Written, WriteError> {
        if !self.queue.is_empty() {
            let mut pieces = WriteBatch::default();
            while let Some(frame) = self.queue.pop_front() {
                pieces.varint(frame.len() as u64);
                pieces.frame(None, frame);
            }
            return pieces.write(&mut self.control).await;
        }
        let Some(number) = self.turns.pop_front() else {
            return Ok(Written::default());
        };
        let lane = &mut self.lanes[number];
        if lane.stream.is_none() {
            lane.stream = Some(self.connection.open_uni().await?);
        }
        let mut pieces = WriteBatch::default();
        while let Some((after, channel, frame)) = lane.queue.pop_front() {
            pieces.varint(frame.len() as u64);
            pieces.varint(after - lane.after);
            lane.after = after;
            pieces.frame(Some(channel), frame);
            let next = lane.queue.front().map_or(0, |(.., frame)| frame.len());
            if pieces.written.bytes + next > GATHER_BYTES {
                break;
            }
        }
        if !lane.queue.is_empty() {
            self.turns.push_back(number);
        }
        let stream = lane.stream.as_mut().expect("opened above");
        pieces.write(stream).await
    }

    /// Finishes every stream and waits for the peer's acknowledgement.
    async fn finish(&mut self) {
        let lanes = self
            .lanes
            .iter_mut()
            .filter_map(|lane| lane.stream.as_mut());
        let streams = lanes.chain([&mut self.control]);
        let arrived = streams.map(|stream| {
            // The error is ignored: a stream that is already closed need not be finished.
            let _ = stream.finish();
            stream.stopped()
        });
        join_all(arrived).await;
    }
}

/// One vectored write. Short messages are copied into one buffer, and long messages are referenced without copying.
#[derive(Default)]
struct WriteBatch {
    done: Vec<Bytes>,
    open: BytesMut,
    written: Written,
}

/// The number of message bytes sent by one write to a stream, excluding framing.
#[derive(Default)]
struct Written {
    bytes: usize,
    /// The channel and length of each document message.
    documents: Vec<(Channel, usize)>,
}

impl WriteBatch {
    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.open.extend_from_slice(&[value as u8 | 0x80]);
            value >>= 7;
        }
        self.open.extend_from_slice(&[value as u8]);
    }

    fn frame(&mut self, channel: Option<Channel>, frame: Frame) {
        let written = &mut self.written;
        written.bytes += frame.len();
        written
            .documents
            .extend(channel.map(|it| (it, frame.len())));
        if frame.len() < SHARED_BYTES_MIN {
            return self.open.extend_from_slice(&frame);
        }
        self.done.push(self.open.split().freeze());
        self.done.push(Bytes::from_owner(frame));
    }

    async fn write(mut self, stream: &mut SendStream) -> Result<Written, WriteError> {
        if !self.open.is_empty() {
            self.done.push(self.open.freeze());
        }
        stream.write_all_chunks(&mut self.done).await?;
        Ok(self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_document_keeps_its_own_stream_until_the_document_closes() {
        let mut lanes = Lanes::default();
        let max = u64::from(LANES);
        for channel in 0..max {
            assert_eq!(lanes.of(channel * 1_000, &[2]), channel as usize);
        }
        // The next document reuses the closed document's stream, so its messages arrive after the close message (`SHUT`).
        assert_eq!(lanes.of(7_000, &[SHUT, 7]), 7);
        assert_eq!(lanes.of(1, &[2]), 7);
        assert_eq!(lanes.of(1, &[4]), 7);
        assert_eq!(lanes.of(3_000, &[4]), 3);
    }

    #[test]
    fn document_keeps_its_shared_stream_after_another_stream_becomes_free() {
        let mut lanes = Lanes::default();
        let max = u64::from(LANES);
        for channel in 1..=max {
            lanes.of(channel, &[2]);
        }
        let late = max + 9;
        assert_eq!(lanes.of(late, &[2]), 9);
        assert_eq!(lanes.of(5, &[SHUT, 5]), 4);
        assert_eq!(
            lanes.of(late, &[4]),
            9,
            "the document keeps its shared stream although another is free"
        );
        assert_eq!(lanes.of(6, &[4]), 5);
    }
}
