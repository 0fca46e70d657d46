//! Converts the messages on a QUIC connection's streams to events.
//!
//! A message on a document stream is not read until the control messages sent before it have been delivered. Long
//! messages share the budget [`LONG_BYTES_MAX`], which bounds the memory of partly read messages.

use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use driftwood_sync::{Input, LinkId};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use quinn::{Connection, RecvStream};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

use crate::connection::{Event, INCOMING_BYTES_MAX, Links, SendQueue};

/// Messages up to this length are exempt from the memory limit [`LONG_BYTES_MAX`], so reading them never waits for memory.
const SHORT_BYTES_MAX: usize = 1 << 10;

/// The memory limit for all partly received messages longer than `SHORT_BYTES_MAX`. It fits the largest allowed message.
const LONG_BYTES_MAX: usize = 1 << 20;

/// The most bytes in one read from a stream.
const CHUNK_BYTES: usize = 64 << 10;

/// How far the connection's control stream has been read.
#[derive(Clone, Copy)]
struct ControlStream {
    /// The number of control stream messages delivered to the sync `Node` so far.
    taken: u64,
    ended: bool,
}

enum ReadError {
    /// The connection has ended.
    Lost,
    /// Invalid framing.
    Malformed,
    /// The message exceeds the length limit.
    TooLong,
}

/// The state that all streams of a connection share.
struct Shared {
    link: LinkId,
    control: watch::Sender<ControlStream>,
    long: Semaphore,
    outbox: SendQueue,
}

impl Links {
    /// Converts messages to events until all streams have ended.
    pub(super) async fn read_streams(
        &self,
        link: LinkId,
        outbox: &SendQueue,
        connection: &Connection,
    ) {
        let (control, _) = watch::channel(ControlStream {
            taken: 0,
            ended: false,
        });
        let shared = Shared {
            link,
            control,
            long: Semaphore::new(LONG_BYTES_MAX),
            outbox: outbox.clone(),
        };
        let mut streams = FuturesUnordered::new();
        let mut is_first = true;
        let mut is_open = true;
        while is_open || !streams.is_empty() {
            tokio::select! {
                accepted = connection.accept_uni(), if is_open => match accepted {
                    Ok(stream) => {
                        let is_lane = !std::mem::take(&mut is_first);
                        streams.push(self.read_stream(&shared, stream, is_lane));
                    }
                    Err(_closed) => is_open = false,
                },
                Some(()) = streams.next() => {}
            }
        }
    }

    async fn read_stream(&self, shared: &Shared, stream: RecvStream, is_lane: bool) {
        let mut stream = Stream {
            stream,
            chunk: Bytes::new(),
        };
        let mut control = is_lane.then(|| shared.control.subscribe());
        let mut after = 0;
        loop {
            let next = self.message(shared, &mut stream, control.as_mut(), &mut after);
            let link = shared.link;
            let (input, broken) = match next.await {
                Ok(Some((bytes, _long))) => (Input::Received { link, bytes }, false),
                Ok(None) | Err(ReadError::Lost) => break,
                Err(ReadError::Malformed) => (Input::ReceivedText { link }, true),
                // Pass on an oversized dummy message. The sync `Node` rejects it by its length, without reading the content.
                Err(ReadError::TooLong) => {
                    let bytes = vec![0; self.limits.message_bytes + 1];
                    (Input::Received { link, bytes }, true)
                }
            };
            if let (Some(redial), Input::Received { bytes, .. }) = (&self.redial, &input) {
                redial.observe(bytes);
            }
            let weight = match &input {
                Input::Received { bytes, .. } => bytes.len().clamp(1, INCOMING_BYTES_MAX),
                _ => 1,
            };
            let acquired = Arc::clone(&self.incoming).acquire_many_owned(weight as u32);
            let permit = Some(acquired.await.expect("the semaphore is never closed"));
            let event = Event::Input { input, permit };
            if self.events.send(event).await.is_err() {
                break;
            }
            if broken {
                // Message boundaries are unknown after the error, so stop reading. The sync `Node` will close the connection.
                std::future::pending::<()>().await;
            }
            if !is_lane {
                shared.control.send_modify(|control| control.taken += 1);
            }
        }
        if !is_lane {
            shared.control.send_modify(|control| control.ended = true);
        }
    }

    /// Reads a stream's next message. Returns `None` at the end of the stream.
    async fn message<'a>(
        &self,
        shared: &'a Shared,
        stream: &mut Stream,
        control: Option<&mut watch::Receiver<ControlStream>>,
        after: &mut u64,
    ) -> Result<Option<(Vec<u8>, Option<SemaphorePermit<'a>>)>, ReadError> {
        if stream.has_ended().await? {
            return Ok(None);
        }
        let len = usize::try_from(stream.varint().await?).map_err(|_| ReadError::TooLong)?;
        if len > self.limits.message_bytes.min(LONG_BYTES_MAX) {
            return Err(ReadError::TooLong);
        }
        if let Some(control) = control {
            *after = after.saturating_add(stream.varint().await?);
            let is_due = |control: &ControlStream| control.taken >= *after || control.ended;
            let reached = control
                .wait_for(is_due)
                .await
                .map_err(|_| ReadError::Lost)?;
            if reached.taken < *after {
                return Err(ReadError::Lost);
            }
        }
        let mut long = None;
        if len > SHORT_BYTES_MAX {
            let acquired = shared.long.acquire_many(len as u32).await;
            long = Some(acquired.expect("the semaphore is never closed"));
            let held = (LONG_BYTES_MAX - shared.long.available_permits()) as u64;
            if !shared
                .outbox
                .reserve_incoming(u64::from(super::WINDOW_BYTES) + held)
            {
                return Err(ReadError::Lost);
            }
        }
        Ok(Some((stream.bytes(len).await?, long)))
    }
}

/// A stream with a read buffer.
struct Stream {
    stream: RecvStream,
    chunk: Bytes,
}

impl Stream {
    /// Refills the buffer. Returns `false` at the end of the stream.
    async fn fill(&mut self) -> Result<bool, ReadError> {
        if self.chunk.is_empty() {
            match self.stream.read_chunk(CHUNK_BYTES, true).await {
                Ok(Some(chunk)) => self.chunk = chunk.bytes,
                Ok(None) => return Ok(false),
                Err(quinn::ReadError::Reset(_)) => return Err(ReadError::Malformed),
                Err(_) => return Err(ReadError::Lost),
            }
        }
        Ok(true)
    }

    async fn has_ended(&mut self) -> Result<bool, ReadError> {
        Ok(!self.fill().await?)
    }

    async fn byte(&mut self) -> Result<u8, ReadError> {
        if self.fill().await? {
            Ok(self.chunk.get_u8())
        } else {
            Err(ReadError::Malformed)
        }
    }

    /// Reads a LEB128 varint. An overlong encoding is malformed.
    async fn varint(&mut self) -> Result<u64, ReadError> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte().await?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits || (byte == 0 && shift > 0) {
                return Err(ReadError::Malformed);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(ReadError::Malformed)
    }

    /// Reads `len` bytes. Allocates as data arrives, because the announced length is untrusted.
    async fn bytes(&mut self, len: usize) -> Result<Vec<u8>, ReadError> {
        let mut bytes = Vec::new();
        while bytes.len() < len {
            if !self.fill().await? {
                return Err(ReadError::Malformed);
            }
            let missing = len - bytes.len();
            let part = self.chunk.split_to(missing.min(self.chunk.len()));
            if bytes.capacity() - bytes.len() < part.len() {
                bytes.reserve_exact(missing.min(part.len().max(bytes.len())));
            }
            bytes.extend_from_slice(&part);
        }
        Ok(bytes)
    }
}
