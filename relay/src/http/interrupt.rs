//! Ends a running request when its caller loses access.
//!
//! If the response has not begun, the request gets an error response. Once the response has begun, the connection is
//! reset instead: the server does not poll a body whose reader has stalled, and a normal close would still deliver the
//! socket's buffer.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll};

use axum::body::Body;
use axum::extract::Extension;
use axum::http::{HeaderValue, Request, Response, StatusCode, header};
use axum::middleware::Next;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::Notify;

use super::{HttpState, public_error};
use crate::access::{Interruption, RunningRequest};

/// A response up to this size is written to the socket at once. Only a larger one is cut off if its caller loses access.
const SMALL_RESPONSE_BYTES: u64 = 16 << 10;

/// The state that the requests of one connection share. HTTP/1 runs one handler at a time.
#[derive(Default)]
pub(crate) struct Interrupter {
    request: Mutex<Weak<RunningRequest>>,
    is_reset: AtomicBool,
    on_reset: Notify,
}

impl Interrupter {
    /// The request whose handler is running.
    pub(super) fn request(&self) -> Option<Arc<RunningRequest>> {
        self.request
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .upgrade()
    }

    /// Resolves when the connection must be dropped.
    pub(super) async fn reset(&self) {
        self.on_reset.notified().await;
    }

    pub(super) fn is_reset(&self) -> bool {
        self.is_reset.load(Ordering::Acquire)
    }
}

/// Runs a request, and then watches its response until the last byte is written.
pub(super) async fn supervise(
    Extension(HttpState { interrupter, .. }): Extension<HttpState>,
    request: Request<Body>,
    next: Next,
) -> Response<Body> {
    let running = Arc::<RunningRequest>::default();
    *interrupter
        .request
        .lock()
        .unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&running);
    let is_repeatable =
        request.method().is_safe() || request.uri().path().starts_with("/api/attachments");
    let receiving = Arc::new(());
    let request = request.map(|body| Holding::body(body, Arc::clone(&receiving), false));
    let mut handler = pin!(next.run(request));
    let response = tokio::select! {
        biased;
        Some(reason) = running.interrupted() => {
            if is_repeatable || Arc::strong_count(&receiving) > 1 {
                return refusal(reason);
            }
            // Let the handler finish. The request's body has arrived, so its change may already be stored and an error
            // response could be wrong.
            handler.await
        }
        response = &mut handler => response,
    };
    if response
        .body()
        .size_hint()
        .upper()
        .is_some_and(|bytes| bytes <= SMALL_RESPONSE_BYTES)
    {
        return response;
    }
    let lost_access = running.interrupted();
    tokio::spawn(async move {
        if lost_access.await.is_some() {
            interrupter.is_reset.store(true, Ordering::Release);
            interrupter.on_reset.notify_one();
        }
    });
    response.map(|body| Holding::body(body, running, true))
}

fn refusal(reason: Interruption) -> Response<Body> {
    let (status, code) = match reason {
        Interruption::Token(_) => (StatusCode::UNAUTHORIZED, "UNAUTHENTICATED"),
        Interruption::Forbidden => (StatusCode::FORBIDDEN, "FORBIDDEN"),
        Interruption::Disconnected | Interruption::Unavailable => {
            (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE")
        }
    };
    let mut response = public_error(status, code, &reason.to_string());
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// An HTTP response body that keeps `held` alive until the body is dropped.
struct Holding<T> {
    body: Body,
    held: Arc<T>,
    /// Whether each chunk of the body also keeps `held` alive. This matters because the HTTP server drops a body before
    /// its last chunk is written to the socket.
    by_chunks: bool,
}

impl<T: Send + Sync + 'static> Holding<T> {
    fn body(body: Body, held: Arc<T>, by_chunks: bool) -> Body {
        Body::new(Self {
            body,
            held,
            by_chunks,
        })
    }
}

struct HoldingChunk<T> {
    bytes: Bytes,
    _held: Arc<T>,
}

impl<T> AsRef<[u8]> for HoldingChunk<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<T: Send + Sync + 'static> HttpBody for Holding<T> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if !self.by_chunks {
            return polled;
        }
        let hold = |bytes| {
            Bytes::from_owner(HoldingChunk {
                bytes,
                _held: Arc::clone(&self.held),
            })
        };
        polled.map_ok(|frame| frame.map_data(hold))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
