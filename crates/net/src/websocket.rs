//! The WebSocket transport, for both accepted and outgoing connections.

mod batch;
mod metered;
mod multiplex;
mod when_woken;

use std::future::Future;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use driftwood_sync::{Input, LinkId, LinkKind};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use self::batch::Batch;
use self::metered::Metered;
use self::multiplex::Sublinks;
use self::when_woken::when_woken;
use crate::connection::send_queue::{Close, Next, SendQueue, Transport};
use crate::connection::{CLOSE_GRACE, Closed, Event, INCOMING_BYTES_MAX, Links};

/// A relay appends this to the `agent` field of its `Hello` message to announce that clients may multiplex several
/// logical connections over one WebSocket.
pub const MULTIPLEX_SUFFIX: &str = " multiplex/1";

/// A relay puts this before [`MULTIPLEX_SUFFIX`] to announce that a WebSocket frame may hold several messages.
pub const BATCH_SUFFIX: &str = " batch/1";

/// How far the WebSocket library's size limit exceeds the protocol's, so that a slightly oversized message reaches
/// the sync `Node`, which reports the error.
const SLACK_BYTES: usize = 4 << 10;

/// The initial read buffer of each connection. The library's default is 128 KiB.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// The size of the buffer in which outgoing frames are batched.
const WRITE_BUFFER_BYTES: usize = 64 << 10;

/// Caps unsent data in the kernel, which would otherwise buffer up to 4 MiB per connection.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// Disables Nagle's algorithm and limits the kernel's send buffer. Errors are ignored, because they mean that the
/// socket is closed.
pub fn prepare(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
}

impl Links {
    /// WebSocket message and buffer sizes that match the protocol limits.
    pub fn socket_config(&self) -> WebSocketConfig {
        let message_bytes = self.limits.message_bytes + SLACK_BYTES;
        WebSocketConfig::default()
            .max_message_size(Some(message_bytes))
            .max_frame_size(Some(message_bytes))
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(WRITE_BUFFER_BYTES)
            .max_write_buffer_size(WRITE_BUFFER_BYTES + 2 * message_bytes)
    }

    /// Starts the WebSocket protocol on a connection that a server has upgraded, and returns the future that runs its
    /// link. Incoming messages count towards the memory limit set by [`limit_buffers`](Self::limit_buffers), which they
    /// do not with [`drive`](Self::drive).
    pub async fn accept<S>(
        self,
        stream: S,
        address: IpAddr,
        stop: impl Future<Output = Close>,
    ) -> impl Future<Output = Closed>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let outbox = self.outbox(LinkKind::Down, Transport::WebSocket);
        let frame_bytes = self.limits.message_bytes + SLACK_BYTES;
        let stream = Metered::new(stream, outbox.clone(), frame_bytes);
        let config = Some(self.socket_config());
        let socket = WebSocketStream::from_raw_socket(stream, Role::Server, config).await;
        self.run(socket, outbox, LinkKind::Down, Some(address), stop)
    }

    /// Runs a link until either side closes it, or until `stop` yields a close frame.
    pub fn drive<S>(
        self,
        socket: WebSocketStream<S>,
        kind: LinkKind,
        address: Option<IpAddr>,
        stop: impl Future<Output = Close>,
    ) -> impl Future<Output = Closed>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let outbox = self.outbox(kind, Transport::WebSocket);
        self.run(socket, outbox, kind, address, stop)
    }

    // An `async fn` would store its arguments twice, and the socket dominates a connection's memory.
    #[allow(clippy::manual_async_fn)]
    fn run<S>(
        self,
        socket: WebSocketStream<S>,
        outbox: SendQueue,
        kind: LinkKind,
        address: Option<IpAddr>,
        stop: impl Future<Output = Close>,
    ) -> impl Future<Output = Closed>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let started = Instant::now();
        let (mut sink, mut stream) = socket.split();
        async move {
            let Some((link, outbox)) = self.begin(kind, address, outbox).await else {
                return Closed::immediately();
            };

            let sublinks = Sublinks::default();
            // A client shows that it understands batches by sending one.
            let batches = AtomicBool::new(false);
            let (close, remote_code) = {
                let listening = pin!(async {
                    let closing = async {
                        let close = outbox.closing().await;
                        tokio::time::sleep(CLOSE_GRACE).await;
                        close
                    };
                    let stopped = async {
                        outbox.close(stop.await);
                        std::future::pending().await
                    };
                    tokio::select! {
                        code = self.read(link, kind, address, &sublinks, &batches, &mut stream) => (None, code),
                        late = closing => (Some(late), None),
                        never = stopped => never,
                    }
                });
                // Most wake-ups are for the writer, and each attempt to read makes the library clear its read buffer.
                tokio::select! {
                    ended = when_woken(listening) => ended,
                    sent = self.write(link, &outbox, &sublinks, &batches, &mut sink) => (sent, None),
                }
            };
            // Boxed, to keep the future of an open connection small.
            Box::pin(sublinks.end_all(&self)).await;
            if let Some(ending) = shut_down_halves(sink, stream, close.is_some()) {
                ending.await;
            }
            let ended = Closed {
                duration: started.elapsed(),
                close,
                remote_code,
            };
            self.end(link, kind, Transport::WebSocket, ended).await
        }
    }

    /// Converts received messages to events until the peer closes. Returns its close code.
    async fn read<S>(
        &self,
        link: LinkId,
        kind: LinkKind,
        address: Option<IpAddr>,
        sublinks: &Sublinks,
        batches: &AtomicBool,
        stream: &mut SplitStream<WebSocketStream<S>>,
    ) -> Option<u16>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut batch: Option<Batch> = None;
        loop {
            let mut permit = None;
            let mut lost = false;
            let message = if let Some(bytes) = batch.as_mut().and_then(Batch::next) {
                Some(Ok(Message::Binary(bytes)))
            } else {
                batch = None;
                stream.next().await
            };
            let input = match message {
                Some(Ok(Message::Binary(bytes))) => {
                    let is_client_frame = kind == LinkKind::Down && batch.is_none();
                    if let Some(received) = Batch::parse(&bytes).filter(|_| is_client_frame) {
                        batches.store(true, Ordering::Relaxed);
                        batch = Some(received);
                        continue;
                    }
                    if let Some(redial) = &self.redial {
                        redial.observe(&bytes);
                    }
                    let routed = if is_client_frame {
                        sublinks.route(self, link, address, bytes).await
                    } else {
                        Some((link, bytes))
                    };
                    let Some((link, bytes)) = routed else {
                        continue;
                    };
                    let weight = bytes.len().clamp(1, INCOMING_BYTES_MAX) as u32;
                    let incoming = Arc::clone(&self.incoming);
                    let acquired = incoming.acquire_many_owned(weight).await;
                    permit = Some(acquired.expect("the semaphore is never closed"));
                    Input::Received {
                        link,
                        bytes: bytes.into(),
                    }
                }
                Some(Ok(Message::Text(_))) => Input::ReceivedText { link },
                Some(Err(Error::Protocol(ProtocolError::ResetWithoutClosingHandshake))) => {
                    return None;
                }
                // Report an invalid frame as `ReceivedText`, because the sync `Node` treats text messages as protocol violations.
                Some(Err(Error::Utf8(_) | Error::Protocol(_))) => {
                    lost = true;
                    Input::ReceivedText { link }
                }
                Some(Err(Error::Capacity(_))) => {
                    lost = true;
                    // Pass on an oversized dummy message. The sync `Node` rejects it by its length, without reading the content.
                    Input::Received {
                        link,
                        bytes: vec![0; self.limits.message_bytes + 1],
                    }
                }
                // The library answers pings and close frames by itself.
                Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => continue,
                Some(Ok(Message::Close(frame))) => return frame.map(|frame| frame.code.into()),
                Some(Err(_)) | None => return None,
            };
            let event = Event::Input { input, permit };
            self.events.send(event).await.ok()?;
            if lost {
                // Message boundaries are unknown after the error, so stop reading. The sync `Node` will close the connection.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Writes queued frames until the link is closed or the socket fails.
    async fn write<S>(
        &self,
        link: LinkId,
        outbox: &SendQueue,
        sublinks: &Sublinks,
        batches: &AtomicBool,
        sink: &mut SplitSink<WebSocketStream<S>, Message>,
    ) -> Option<Close>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        loop {
            let next = tokio::select! {
                next = outbox.next() => next,
                ready = sublinks.next() => {
                    Box::pin(sublinks.write(self, sink, ready)).await?;
                    continue;
                }
            };
            match next {
                Next::Frames(frames) => {
                    let bytes = frames.iter().map(|(_, frame)| frame.len()).sum();
                    for frame in batch::frames(frames, batches.load(Ordering::Relaxed)) {
                        sink.feed(Message::Binary(frame)).await.ok()?;
                    }
                    sink.flush().await.ok()?;
                    if outbox.sent(bytes) {
                        self.input(Input::Drained { link }).await?;
                    }
                }
                Next::Close(close) => {
                    let frame = CloseFrame {
                        code: CloseCode::from(close.code),
                        reason: close.reason.into(),
                    };
                    // A write error is ignored, because the socket is closing anyway.
                    let _ = sink.send(Message::Close(Some(frame))).await;
                    return Some(close);
                }
            }
        }
    }
}

/// Reunites the halves of a split socket, and returns a future that closes it gracefully with [`end`].
fn shut_down_halves<S>(
    sink: SplitSink<WebSocketStream<S>, Message>,
    stream: SplitStream<WebSocketStream<S>>,
    sent_close: bool,
) -> Option<Pin<Box<impl Future<Output = ()>>>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let socket = sink.reunite(stream).ok()?;
    Some(Box::pin(end(socket, sent_close)))
}

/// Closes a socket gracefully. Dropping it with unread data would reset the connection, and the peer could lose the
/// last frames.
async fn end<S>(mut socket: WebSocketStream<S>, sent_close: bool)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let farewell = async {
        if !sent_close {
            // Flushes the reply to the peer's close frame.
            let _ = socket.close(None).await;
        }
        let raw = socket.get_mut();
        let _ = raw.shutdown().await;
        let mut rest = [0; 1024];
        while matches!(raw.read(&mut rest).await, Ok(read) if read > 0) {}
    };
    let _ = timeout(CLOSE_GRACE, farewell).await;
}
