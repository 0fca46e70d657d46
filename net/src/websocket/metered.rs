//! Charges the WebSocket library's read buffer to a link's user.
//!
//! The library allocates a frame's announced length as soon as it has read the header, and keeps that
//! buffer for the life of the connection. This wrapper sees each header first.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{ready, Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::protocol::frame::coding::OpCode;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;

use crate::connection::Outbox;

const HEADER_BYTES_MAX: usize = 14;

/// A stream that stops reading, and closes its link, when a message does not fit the user's buffers.
pub(super) struct Metered<S> {
    stream: S,
    outbox: Outbox,
    frames: FrameScanner,
    is_refused: bool,
}

/// Finds the frame headers in a byte stream.
#[derive(Default)]
struct FrameScanner {
    /// The library refuses longer frames without allocating them.
    frame_bytes_max: u64,
    header: [u8; HEADER_BYTES_MAX],
    header_len: usize,
    payload_left: u64,
    /// The length of the earlier fragments of the current message.
    fragments: u64,
    peak: u64,
}

impl FrameScanner {
    /// Updates `peak`, the most memory that any message so far has needed.
    fn scan(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.payload_left > 0 {
                let skipped = self.payload_left.min(bytes.len() as u64);
                self.payload_left -= skipped;
                bytes = &bytes[skipped as usize..];
                continue;
            }
            let known = self.header_len;
            let added = bytes.len().min(HEADER_BYTES_MAX - known);
            self.header[known..known + added].copy_from_slice(&bytes[..added]);
            let mut header = Cursor::new(&self.header[..known + added]);
            match FrameHeader::parse(&mut header) {
                Ok(Some((frame, len))) => {
                    bytes = &bytes[header.position() as usize - known..];
                    (self.header_len, self.payload_left) = (0, len);
                    if matches!(frame.opcode, OpCode::Data(_)) && len <= self.frame_bytes_max {
                        self.count(len, frame.is_final);
                    }
                }
                Ok(None) => {
                    self.header_len += added;
                    return;
                }
                // The library closes the connection for the same error.
                Err(_) => return,
            }
        }
    }

    fn count(&mut self, len: u64, is_final: bool) {
        // Fragments are copied to a second buffer, which grows by doubling.
        let is_fragment = !is_final || self.fragments > 0;
        let collected = if is_fragment { self.fragments + len } else { 0 };
        self.peak = self.peak.max(len + 2 * collected);
        self.fragments = if is_final { 0 } else { collected };
    }
}

impl<S> Metered<S> {
    pub(super) fn new(stream: S, outbox: Outbox, frame_bytes_max: usize) -> Self {
        let frames = FrameScanner {
            frame_bytes_max: frame_bytes_max as u64,
            ..FrameScanner::default()
        };
        Self {
            stream,
            outbox,
            frames,
            is_refused: false,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        if !self.is_refused {
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let peak = self.frames.peak;
            self.frames.scan(&buffer.filled()[start..]);
            if self.frames.peak == peak || self.outbox.reserve_incoming(self.frames.peak) {
                return Poll::Ready(Ok(()));
            }
            self.is_refused = true;
            buffer.set_filled(start);
        }
        // The link is closing, and its timer ends this read.
        Poll::Pending
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;
    use tokio_tungstenite::tungstenite::protocol::frame::Frame;

    use super::*;

    #[test]
    fn headers_are_found_at_every_read_size() {
        let data =
            |len, kind, is_final| Frame::message(vec![0x82; len], OpCode::Data(kind), is_final);
        let mut stream = Vec::new();
        for mut frame in [
            data(70_000, Data::Binary, true),
            data(0, Data::Binary, true),
            data(30_000, Data::Binary, false),
            Frame::ping(vec![1; 100]),
            data(20_000, Data::Continue, true),
            data(90_000, Data::Binary, true),
        ] {
            frame.header_mut().mask = Some([1, 2, 3, 4]);
            frame.format(&mut stream).expect("a vector has room");
        }
        for read_size in [1, 2, 5, 13, 4096] {
            let mut scanner = FrameScanner {
                frame_bytes_max: 1 << 20,
                ..FrameScanner::default()
            };
            stream.chunks(read_size).for_each(|read| scanner.scan(read));
            assert_eq!((scanner.peak, scanner.payload_left), (120_000, 0));
        }
    }
}
