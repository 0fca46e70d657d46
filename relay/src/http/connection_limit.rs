//! Limits the number of connections. All connections together must fit the process's file descriptor limit, minus a
//! reserve for the store. Non-WebSocket connections must also fit their memory budget.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::interrupt::Interrupter;

/// The number of file descriptors kept for files instead of connections. At most half of the process's limit is reserved.
const RESERVE: usize = 128;

/// The permits for new connections.
pub(crate) struct Permits {
    descriptors: Arc<Semaphore>,
    http: Arc<HttpPermits>,
}

struct HttpPermits {
    all: Arc<Semaphore>,
    /// The maximum number of HTTP connections per IP address. The limit is not per user, because an idle connection has
    /// not authenticated yet.
    address_max: usize,
    addresses: Mutex<HashMap<IpAddr, Weak<Semaphore>>>,
}

/// The permits of one connection.
pub(crate) struct ConnectionPermits {
    pub(super) descriptor: OwnedSemaphorePermit,
    /// Held until the connection closes or upgrades to a WebSocket. A WebSocket counts towards its user's memory limit instead.
    pub(super) http: HttpPermit,
}

pub(super) struct HttpPermit {
    permit: OwnedSemaphorePermit,
    source: Arc<HttpPermits>,
}

async fn take(permits: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    let permit = Arc::clone(permits).acquire_owned().await;
    permit.expect("the semaphore is never closed")
}

impl HttpPermit {
    /// Also acquires a permit from the per-address limit. While it waits for that, the connection releases its global
    /// HTTP permit.
    pub(super) async fn for_address(self, address: IpAddr) -> [OwnedSemaphorePermit; 2] {
        let own = self.source.of_address(address);
        if let Ok(permit) = Arc::clone(&own).try_acquire_owned() {
            return [permit, self.permit];
        }
        drop(self.permit);
        [take(&own).await, take(&self.source.all).await]
    }
}

impl HttpPermits {
    fn of_address(&self, address: IpAddr) -> Arc<Semaphore> {
        // One host may control a whole IPv6 /64.
        let address = match address.to_canonical() {
            IpAddr::V6(v6) => IpAddr::V6((v6.to_bits() >> 64 << 64).into()),
            v4 @ IpAddr::V4(_) => v4,
        };
        let mut addresses = self
            .addresses
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(permits) = addresses.get(&address).and_then(Weak::upgrade) {
            return permits;
        }
        if addresses.len() == addresses.capacity() {
            addresses.retain(|_, permits| permits.strong_count() > 0);
            // Reserve spare capacity, so that removing unused entries takes amortised constant time per connection.
            let remaining = addresses.len();
            addresses.reserve(remaining);
        }
        let permits = Arc::new(Semaphore::new(self.address_max));
        addresses.insert(address, Arc::downgrade(&permits));
        permits
    }
}

impl Permits {
    /// Raises the descriptor limit as far as allowed.
    pub(crate) fn new(http_connections: usize) -> Self {
        let most = raise_limit().min(Semaphore::MAX_PERMITS);
        let http = http_connections.min(most);
        Self {
            descriptors: Arc::new(Semaphore::new(most - RESERVE.min(most / 2))),
            http: Arc::new(HttpPermits {
                all: Arc::new(Semaphore::new(http)),
                address_max: (http_connections - http_connections / 4).min(most),
                addresses: Mutex::default(),
            }),
        }
    }

    /// Advice for the operator if a connection limit is reached; otherwise `None`.
    pub(crate) fn remedy(&self) -> Option<&'static str> {
        match [&self.descriptors, &self.http.all].map(|it| it.available_permits()) {
            [0, _] => Some("raise the open file limit with `ulimit -n`"),
            [_, 0] => Some("raise --memory for more concurrent HTTP connections"),
            _ => None,
        }
    }

    pub(crate) async fn acquire(&self) -> ConnectionPermits {
        ConnectionPermits {
            descriptor: take(&self.descriptors).await,
            http: HttpPermit {
                permit: take(&self.http.all).await,
                source: Arc::clone(&self.http),
            },
        }
    }
}

#[cfg(unix)]
fn raise_limit() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    // macOS refuses to raise the soft limit to the hard limit that it reports, so fall back to 10,240.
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
