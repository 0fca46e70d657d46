//! Limits connections to the process's file descriptor limit, minus a reserve for the store, and plain HTTP
//! connections to their memory budget.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::interrupt::Interrupter;

/// Descriptors reserved for files, up to half of the limit.
const RESERVE: usize = 128;

/// The permits for new connections.
pub(crate) struct Permits {
    descriptors: Arc<Semaphore>,
    http: Arc<Semaphore>,
}

/// The permits of one connection.
pub(crate) struct ConnectionPermits {
    pub(super) descriptor: OwnedSemaphorePermit,
    /// Held until the connection closes or becomes a WebSocket, whose memory counts towards its user.
    pub(super) http: OwnedSemaphorePermit,
}

impl Permits {
    /// Raises the descriptor limit as far as allowed.
    pub(crate) fn new(http_connections: usize) -> Self {
        let most = raise_limit().min(Semaphore::MAX_PERMITS);
        Self {
            descriptors: Arc::new(Semaphore::new(most - RESERVE.min(most / 2))),
            http: Arc::new(Semaphore::new(http_connections.min(most))),
        }
    }

    /// Advice for the operator if a connection limit is reached; otherwise `None`.
    pub(crate) fn remedy(&self) -> Option<&'static str> {
        match [&self.descriptors, &self.http].map(|it| it.available_permits()) {
            [0, _] => Some("raise the open file limit with `ulimit -n`"),
            [_, 0] => Some("raise --memory for more concurrent HTTP connections"),
            _ => None,
        }
    }

    pub(crate) async fn acquire(&self) -> ConnectionPermits {
        let take = async |permits: &Arc<Semaphore>| {
            let permit = Arc::clone(permits).acquire_owned().await;
            permit.expect("the semaphore is never closed")
        };
        ConnectionPermits {
            descriptor: take(&self.descriptors).await,
            http: take(&self.http).await,
        }
    }
}

#[cfg(unix)]
fn raise_limit() -> usize {
    use rustix::process::{getrlimit, setrlimit, Resource, Rlimit};
    let limit = getrlimit(Resource::Nofile);
    // macOS refuses its own hard limit.
    for current in [limit.maximum, Some(10_240)] {
        let raised = Rlimit { current, ..limit };
        let more = current.is_none_or(|new| limit.current.is_some_and(|old| old < new));
        if more && setrlimit(Resource::Nofile, raised).is_ok() {
            break;
        }
    }
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| {
        usize::try_from(limit).unwrap_or(usize::MAX)
    })
}

#[cfg(not(unix))]
fn raise_limit() -> usize {
    usize::MAX
}

/// A connection that holds its permit until it is dropped.
pub(crate) struct LimitedStream {
    stream: TcpStream,
    _permit: OwnedSemaphorePermit,
    interrupter: Weak<Interrupter>,
}

impl LimitedStream {
    pub(crate) fn new(
        stream: TcpStream,
        permit: OwnedSemaphorePermit,
        interrupter: Weak<Interrupter>,
    ) -> Self {
        Self {
            stream,
            _permit: permit,
            interrupter,
        }
    }
}

impl Drop for LimitedStream {
    fn drop(&mut self) {
        if self.interrupter.upgrade().is_some_and(|it| it.is_reset()) {
            // Discards unsent bytes. If this fails, the connection still closes normally.
            let _ = socket2::SockRef::from(&self.stream).set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for LimitedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
