//! The HTTP server: routing, health checks, metrics and the WebSocket upgrade at `/sync`.

pub(crate) mod api;
pub(crate) mod connection_limit;
mod interrupt;
pub(crate) mod origin;
pub(crate) mod proxy;

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{Extension, State};
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::routing::{any, get};
use driftwood_net::connection::{GOING_AWAY, Links};
use driftwood_net::tls::Acceptor;
use driftwood_net::websocket::prepare;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use self::api::Api;
use self::api::attachments::AttachmentApi;
use self::connection_limit::{ConnectionPermits, LimitedStream};
use self::interrupt::Interrupter;
use self::origin::Origins;
use self::proxy::{Remote, TrustedProxies};
use crate::access::Access;
use crate::auth;
use crate::catalog::Catalog;
use crate::pipeline::handle::Handle;
use crate::settings::encryption::EncryptedNames;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::traces::{Operation, Parent, Timing};

/// The timeout for a TLS handshake, and also the timeout for receiving a request's headers.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5);

/// The time after which a non-WebSocket connection is closed gracefully. The client then has this long again to read the
/// last response, because an unread response holds memory.
const USE_TIME: Duration = Duration::from_secs(120);

/// How long a trusted proxy's connection may stay idle. The proxy must be the one to close it, or a
/// request can race with the relay's close and fail with 502. Load balancers keep connections for 60 to 600 s.
const PROXY_IDLE_TIME: Duration = Duration::from_secs(620);

/// The maximum size of a request line and its headers.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// Counts the attachment bytes transferred on a connection. A transfer that is making progress keeps the connection open
/// beyond its normal lifetime, [`USE_TIME`].
#[derive(Clone, Default)]
struct Progress(Arc<AtomicUsize>);

impl Progress {
    fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether at least 64 KiB were transferred since the last call.
    fn has_advanced(&self) -> bool {
        self.0.swap(0, Ordering::Relaxed) >= 64 << 10
    }
}

/// State shared by all requests.
#[derive(Clone)]
pub(crate) struct HttpState {
    pub(crate) links: Links,
    pub(crate) handle: Handle,
    pub(crate) origins: Arc<Origins>,
    pub(crate) proxies: Arc<TrustedProxies>,
    pub(crate) encrypted: Arc<EncryptedNames>,
    /// Whether `--rules` is set.
    pub(crate) has_rules: bool,
    /// Whether `--insecure-allow-anyone` is set.
    pub(crate) allow_anyone: bool,
    pub(crate) access: Option<Arc<Access>>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) api: Arc<Api>,
    pub(crate) catalog: Arc<Catalog>,
    /// The state of the attachment routes; `None` if the relay has neither a data folder nor a bucket.
    pub(crate) attachments: Option<Arc<AttachmentApi>>,
    /// The TLS acceptor; `None` without TLS.
    pub(crate) acceptor: Option<Acceptor>,
    /// Becomes true when the relay shuts down.
    pub(crate) ending: watch::Receiver<bool>,
    /// Aborts a running request when its user's access is revoked. Each connection has its own interrupter.
    pub(crate) interrupter: Arc<Interrupter>,
}

impl HttpState {
    /// Whether a request has an allowed origin, or none.
    pub(crate) fn allows_origin(&self, headers: &HeaderMap) -> bool {
        let Some(origin) = headers.get(header::ORIGIN) else {
            return true;
        };
        let admits = origin.to_str().is_ok_and(|it| self.origins.allow(it));
        if !admits {
            tracing::info!(?origin, "origin not allowed; see --allow-origin");
        }
        admits
    }

    /// Whether a browser has sent the request for a page of another origin without naming it, as it does for an image or a link.
    pub(crate) fn hides_foreign_origin(&self, headers: &HeaderMap) -> bool {
        let is = |name, value| headers.get(name).is_some_and(|it| it == value);
        (is("sec-fetch-site", "cross-site") || is("sec-fetch-site", "same-site"))
            && !is("sec-fetch-mode", "cors")
            && *self.origins != Origins::Any
    }

    /// Builds the routes that all connections share. Each request must carry its connection's [`HttpState`] and
    /// [`Progress`], and the client's [`Remote`], as extensions.
    pub(crate) fn routes(&self) -> Router {
        let mut router = Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(ready))
            .route("/metrics", get(metrics))
            .route("/sync", any(sync))
            .route("/api/documents", api::list_route())
            .route("/api/documents/{*name}", api::document_route())
            .route("/api/changes", api::changes::route())
            .route("/api/revocations", api::revocations::route())
            .route("/api/attachments", any(api::attachments::handle))
            .route("/api/attachments/{*rest}", any(api::attachments::handle))
            .route("/api/history", any(api::history::handle))
            .route("/api/history/{*rest}", any(api::history::handle))
            .fallback(api::not_found);
        if self.access.is_some() {
            router = router.layer(from_fn(interrupt::supervise));
        } else if !self.allow_anyone {
            router = router.layer(from_fn(refuse_forwarded));
        }
        if self.metrics.traces().is_enabled() {
            router = router.layer(from_fn_with_state(Arc::clone(&self.metrics), trace_request));
        }
        // Without this call, axum would turn the handlers into services for each request.
        router.with_state(())
    }

    /// Serves one accepted connection to its end.
    pub(crate) async fn serve(
        mut self,
        routes: Router,
        stream: TcpStream,
        permits: ConnectionPermits,
        address: IpAddr,
    ) {
        prepare(&stream);
        self.interrupter = Arc::default();
        let stream = LimitedStream::new(
            stream,
            permits.descriptor,
            Arc::downgrade(&self.interrupter),
        );
        // A trusted proxy's connections need no permit: the proxy keeps idle connections open for minutes, and limits
        // their number itself.
        let _http = match (!self.proxies.contains(address)).then_some(permits.http) {
            Some(permit) => tokio::select! {
                permits = permit.for_address(address) => Some(permits),
                _ = self.ending.wait_for(|ending| *ending) => return,
            },
            None => None,
        };
        // Boxing keeps this future small while the connection waits for a permit.
        Box::pin(self.serve_admitted(routes, stream, address)).await;
    }

    async fn serve_admitted(self, routes: Router, stream: LimitedStream, address: IpAddr) {
        let Some(acceptor) = self.acceptor.clone() else {
            return self.serve_on(routes, stream, address).await;
        };
        let mut ending = self.ending.clone();
        let accepted = tokio::select! {
            accepted = timeout(HEAD_TIME_MAX, acceptor.accept(stream)) => accepted,
            _ = ending.wait_for(|ending| *ending) => return,
        };
        match accepted {
            Ok(Ok(stream)) => self.serve_on(routes, stream, address).await,
            Ok(Err(error)) => tracing::debug!(%error, "TLS handshake failed"),
            Err(_elapsed) => tracing::debug!("TLS handshake timed out"),
        }
    }

    async fn serve_on<S>(self, routes: Router, stream: S, address: IpAddr)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let mut ending = self.ending.clone();
        let progress = Progress::default();
        let interrupter = Arc::clone(&self.interrupter);
        let (head_time, use_time) = if self.proxies.contains(address) {
            (PROXY_IDLE_TIME, Duration::MAX)
        } else {
            (HEAD_TIME_MAX, USE_TIME)
        };
        let (routes, transferred) = (TowerToHyperService::new(routes), progress.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            let remote = self.proxies.remote(address, request.headers());
            let extensions = request.extensions_mut();
            extensions.insert(remote);
            extensions.insert(self.clone());
            extensions.insert(transferred.clone());
            routes.call(request)
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(head_time)
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let served = async {
            let mut connection = pin!(connection);
            let mut served = timeout(use_time, connection.as_mut()).await;
            if served.is_err() {
                connection.as_mut().graceful_shutdown();
                served = timeout(USE_TIME, connection.as_mut()).await;
            }
            while served.is_err() && progress.has_advanced() {
                served = timeout(USE_TIME, connection.as_mut()).await;
            }
            if let Ok(Err(error)) = served {
                tracing::debug!(%error, "http connection failed");
            }
        };
        tokio::select! {
            () = served => {}
            () = interrupter.reset() => {}
            _ = ending.wait_for(|ending| *ending) => {}
        }
    }
}

/// Refuses requests that came through a proxy. This is the default if authentication is off.
async fn refuse_forwarded(
    Extension(remote): Extension<Remote>,
    request: Request<Body>,
    next: Next,
) -> Response<Body> {
    // Health checks and CORS preflights are never refused. After a refused preflight, the browser would hide the real
    // error from the web app.
    let is_probe = matches!(request.uri().path(), "/healthz" | "/readyz")
        || (request.method() == Method::OPTIONS
            && [
                "/api/attachments",
                "/api/changes",
                "/api/documents/",
                "/api/history",
            ]
            .iter()
            .any(|it| request.uri().path().starts_with(it)));
    if remote.forwarded && !is_probe {
        let message = "forwarded request refused because authentication is off; connect to localhost directly, or start the relay with --auth-issuer, --auth-key or --insecure-allow-anyone";
        tracing::warn!(address = %remote.address, "{message}");
        return public_error(StatusCode::FORBIDDEN, "REMOTE_REFUSED", message);
    }
    next.run(request).await
}

/// Records a tracing span for each request except health checks. The span has the route pattern instead of the path,
/// because paths contain document names.
async fn trace_request(
    State(metrics): State<Arc<Metrics>>,
    request: Request<Body>,
    next: Next,
) -> Response<Body> {
    let route = match request.uri().path() {
        "/healthz" | "/readyz" | "/metrics" => return next.run(request).await,
        "/sync" => "/sync",
        "/api/revocations" => "/api/revocations",
        "/api/changes" => "/api/changes",
        "/api/documents" => "/api/documents",
        path if path.starts_with("/api/documents/") => "/api/documents/{name}",
        path if path.starts_with("/api/attachments") => "/api/attachments",
        path if path.starts_with("/api/history") => "/api/history",
        _ => "",
    };
    // Clients can send arbitrary methods, so all unlisted ones are recorded as `_OTHER`.
    let methods = [
        Method::GET,
        Method::HEAD,
        Method::POST,
        Method::PUT,
        Method::DELETE,
        Method::OPTIONS,
    ];
    let method = methods.iter().find(|method| *method == request.method());
    let method = method.map_or("_OTHER", Method::as_str);
    let begun = Instant::now();
    let response = next.run(request).await;
    let status = response.status();
    let timing = Timing::since(begun).failed(status.is_server_error());
    metrics
        .traces()
        .record(Operation::Request, Parent::Root, timing, || {
            [
                ("http.request.method", method.into()),
                ("http.route", route.into()),
                (
                    "http.response.status_code",
                    u64::from(status.as_u16()).into(),
                ),
            ]
        });
    response
}

/// Handles `/readyz`. The relay is ready if the data folder exists, its disk has space, and the event loop responds.
async fn ready(Extension(state): Extension<HttpState>) -> Response<Body> {
    if let Err(gone) = state.api.store().check_place() {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, format!("{gone}\n"));
    }
    let disk = state.metrics.health.readings().disk;
    if disk.is_some_and(|it| it.is_full) {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "the disk is full\n");
    }
    match state.handle.report_if_ready().await {
        Some(report) if report.database.is_some_and(|it| !it.is_available) => refuse(
            StatusCode::SERVICE_UNAVAILABLE,
            "the database is unavailable\n",
        ),
        Some(_) => Response::new(Body::from("ok\n")),
        None => refuse(StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    }
}

async fn metrics(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    request: Request<Body>,
) -> Response<Body> {
    if let Some(access) = state.access.as_deref().filter(|_| !remote.is_local())
        && let Some(refusal) = refuse_unless_admin(access, remote, request.headers())
    {
        return refusal;
    }
    let Some(report) = state.handle.report().await else {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "not ready\n");
    };
    let mut response = Response::new(Body::from(state.metrics.text(&report)));
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Returns a 401 response with the reason, unless the request's token has `admin` on every document.
fn refuse_unless_admin(
    access: &Access,
    remote: Remote,
    headers: &HeaderMap,
) -> Option<Response<Body>> {
    let reason = match access.login(bearer(headers), Some(remote.address)) {
        Ok(login) if auth::is_global_admin(&login.rights) => return None,
        Ok(_) => {
            let reason = "token needs `admin` on every document";
            tracing::info!(address = %remote.address, reason, "refused a token");
            reason.to_owned()
        }
        Err(error) => error.to_string(),
    };
    let mut response = public_error(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", &reason);
    response
        .headers_mut()
        .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    Some(response)
}

/// The token in a request's `Authorization` header.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&[u8]> {
    let value = headers.get(header::AUTHORIZATION)?;
    let (scheme, token) = value.as_bytes().split_at_checked(b"Bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(token)
}

/// Checks a WebSocket handshake (RFC 6455 §4.2.1), answers it, and runs the sync connection in its own task.
async fn sync(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    mut request: Request<Body>,
) -> Response<Body> {
    let headers = request.headers();
    if !state.allows_origin(headers) {
        let message = "origin not allowed; see --allow-origin";
        return public_error(StatusCode::FORBIDDEN, "ORIGIN_REFUSED", message);
    }
    if request.method() != Method::GET
        || !lists(headers, &header::CONNECTION, "upgrade")
        || !lists(headers, &header::UPGRADE, "websocket")
    {
        let mut response = public_error(
            StatusCode::UPGRADE_REQUIRED,
            "UPGRADE_REQUIRED",
            "this is a WebSocket endpoint",
        );
        response
            .headers_mut()
            .insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        return response;
    }
    if headers
        .get(header::SEC_WEBSOCKET_VERSION)
        .is_none_or(|version| version != "13")
    {
        let mut response = refuse(StatusCode::BAD_REQUEST, "WebSocket version 13 is needed\n");
        let version = HeaderValue::from_static("13");
        response
            .headers_mut()
            .insert(header::SEC_WEBSOCKET_VERSION, version);
        return response;
    }
    let Some(key) = headers.get(header::SEC_WEBSOCKET_KEY) else {
        return refuse(StatusCode::BAD_REQUEST, "Sec-WebSocket-Key is missing\n");
    };
    let accept = HeaderValue::from_str(&derive_accept_key(key.as_bytes()))
        .expect("base64 is allowed in headers");
    let Some(upgrade) = request.extensions_mut().remove::<OnUpgrade>() else {
        return refuse(
            StatusCode::UPGRADE_REQUIRED,
            "this connection cannot be upgraded\n",
        );
    };
    tokio::spawn(link(state.links, state.ending, upgrade, remote.address));

    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    response
}

/// Completes the WebSocket upgrade and runs the sync connection in a new, smaller task, which saves memory on idle
/// connections.
async fn link(
    links: Links,
    mut ending: watch::Receiver<bool>,
    upgrade: OnUpgrade,
    address: IpAddr,
) {
    let upgraded = match upgrade.await {
        Ok(upgraded) => TokioIo::new(upgraded),
        Err(error) => {
            tracing::debug!(%error, "WebSocket upgrade failed");
            return;
        }
    };
    let stop = Box::pin(async move {
        // An error means that the server was dropped, which also closes the link.
        let _ = ending.wait_for(|ending| *ending).await;
        GOING_AWAY
    });
    tokio::spawn(links.accept(upgraded, address, stop).await);
}

/// A JSON error that a web page of any origin may read. Browsers hide the status of a failed WebSocket upgrade, so the
/// client repeats the request as a plain GET to learn the cause.
fn public_error(status: StatusCode, code: &str, message: &str) -> Response<Body> {
    let body = serde_json::json!({ "code": code, "error": message });
    let mut response = refuse(status, format!("{body}\n"));
    for (name, value) in [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

fn refuse(status: StatusCode, why: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(why.into());
    *response.status_mut() = status;
    response
}

/// Whether a comma-separated header contains `token`, ignoring case.
fn lists(headers: &HeaderMap, name: &header::HeaderName, token: &str) -> bool {
    headers
        .get_all(name)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .any(|item| item.trim().eq_ignore_ascii_case(token))
}
