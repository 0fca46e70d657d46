//! Counts the WebSocket library's read buffer towards the memory limit of the connection's user.
//!
//! The library allocates a frame's announced length as soon as it has read the header, and keeps that
//! buffer for the life of the connection. This wrapper sees each header first.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::OpCode;

use crate::connection::SendQueue;

const HEADER_BYTES_MAX: usize = 14;

/// A stream wrapper that stops reading and closes the connection when an incoming message would exceed a memory limit.
pub(super) struct Metered<S> {
    stream: S,
    outbox: SendQueue,
    frames: FrameScanner,
    is_refused: bool,
}

/// Finds the frame headers in a byte stream.
#[derive(Default)]
struct FrameScanner {
    /// The maximum frame length. The WebSocket library rejects longer frames without allocating memory for them.
    frame_bytes_max: u64,
    header: [u8; HEADER_BYTES_MAX],
    header_len: usize,
    payload_left: u64,
    /// The length of the earlier fragments of the current message.
    fragments: u64,
    peak: u64,
}

impl FrameScanner {
    /// Scans received bytes for frame headers, and updates `peak`: the most memory that any message has needed so far.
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
                // Stop at an invalid header. The WebSocket library will fail on the same header and close the connection.
                Err(_) => return,
            }
        }
    }

    fn count(&mut self, len: u64, is_final: bool) {
        // The WebSocket library copies fragments to a second buffer that grows by doubling, so they count twice.
        let is_fragment = !is_final || self.fragments > 0;
        let collected = if is_fragment { self.fragments + len } else { 0 };
        self.peak = self.peak.max(len + 2 * collected);
        self.fragments = if is_final { 0 } else { collected };
    }
}

impl<S> Metered<S> {
    pub(super) fn new(stream: S, outbox: SendQueue, frame_bytes_max: usize) -> Self {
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
        // The connection is closing, so never complete this read. The close timeout cancels it.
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
    use tokio_tungstenite::tungstenite::protocol::frame::Frame;
    use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;

    use super::*;

    #[test]
    fn frame_headers_are_parsed_when_split_across_reads() {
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
            frame
                .format(&mut stream)
                .expect("writing to a vector cannot fail");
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
