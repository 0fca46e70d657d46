//! The HTTP API for backends and scripts: list, read, change and purge documents as JSON. Web pages can read a document.
//!
//! Changes use a random replica ID per process and document, so a dot
//! is never reused after data loss or a purge. A change is answered once it is durable.

mod apply;
pub(crate) mod attachments;
mod base;
mod caller;
mod change;
mod change_memory;
pub(crate) mod changes;
mod cors;
mod document_body;
mod etag;
mod gzip;
pub(crate) mod history;
mod last_writes;
mod problem;
mod request_body;
pub(crate) mod revocations;

use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{Extension, Path, Query};
use axum::http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use axum::middleware::map_response;
use axum::routing::{MethodRouter, get};
use driftwood_crdt::{Doc, VersionVector};
use driftwood_net::clock;
use driftwood_net::connection::{BufferBudget, Charge};
use driftwood_store::postgres::HeldState;
use driftwood_store::{Store, StoreError, Stored, empty_document};
use driftwood_sync::{DocumentName, Limits, RateLimiter, Right, deletion};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio::time::timeout;

use self::apply::Write;
use self::caller::Caller;
use self::document_body::Format;
use self::etag::EntityTags;
use self::last_writes::LastWrites;
use self::problem::Problem;
use super::HttpState;
use super::proxy::Remote;
use crate::builds::bases::HOLD_TIME_MAX;
use crate::builds::kept::{Merged, State};
use crate::builds::{BUILD_FACTOR, Builds, Needs, Reservation, sealed_log};
use crate::history::History;
use crate::pipeline::event_loop::Budgets;
use crate::pipeline::purge_status::Lift;
use crate::settings::memory::HTTP_CONNECTION_BYTES;
use crate::util::json::{Shape, TextFormat, TreeFormat};
use crate::util::keyed_lock::KeyedLock;
use crate::util::{duration, merge};

/// The largest body of a request.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The maximum number of concurrent store requests. One user may run at most `USER_TURNS` of them.
const READERS_MAX: usize = 4;
const USER_TURNS: usize = 2;

/// A write that a rule refuses counts as this many more towards the rate limits.
const REFUSAL_CHANGES: u64 = 100;

/// How long a request waits for a document lock or a store access slot before it fails with 503.
const TURN_TIME_MAX: Duration = Duration::from_secs(10);

/// How long a purge request waits for other relays to confirm.
const PURGE_TIME_MAX: Duration = Duration::from_secs(5);

/// The default page size of a listing.
const PAGE: usize = 1_000;

const PAGE_MAX: usize = 10_000;

/// The [`LastWrites`] cache holds one document per this many bytes of `--memory`. That is more documents
/// than a relay with its own store can hold, so only a relay on a shared database evicts any.
const MEMORY_PER_LAST_WRITE: u64 = 2 << 10;

type Answer = Response<Body>;

/// State shared by all API requests.
pub(crate) struct Api {
    store: Arc<dyn Store>,
    pub(crate) history: Arc<History>,
    document_bytes_max: u64,
    last: LastWrites,
    readers: Arc<Semaphore>,
    turns: KeyedLock<(Option<Arc<str>>, usize)>,
    builds: Arc<Builds>,
    buffers: BufferBudget,
    /// Serializes the writes to each document, because each needs the previous one's last dot.
    writers: KeyedLock<DocumentName>,
    meters: std::sync::Mutex<RateLimiter>,
}

/// The routes of `/api/documents`.
pub(crate) fn list_route() -> MethodRouter {
    get(list).fallback(async || Problem::Method.answer())
}

/// The routes of `/api/documents/NAME`.
pub(crate) fn document_route() -> MethodRouter {
    get(read)
        .options(preflight)
        .layer(map_response(async |mut answer: Answer| {
            cors::allow_any_origin(&mut answer);
            answer
        }))
        .post(write)
        .delete(purge)
        .fallback(async || Problem::Method.answer())
}

/// Lets a web page send a token with a read. The preflight of a write is refused, because a browser would send a `POST`
/// even if the list of allowed methods lacked it.
async fn preflight(headers: HeaderMap) -> Answer {
    match headers.get(header::ACCESS_CONTROL_REQUEST_METHOD) {
        Some(method) if method != "GET" && method != "HEAD" => Problem::PageWrite.answer(),
        _ => cors::preflight("GET, HEAD"),
    }
}

/// A web page may read the status, which tells its client that the relay's address has a wrong path.
pub(crate) async fn not_found() -> Answer {
    let mut answer = Problem::NoRoute.answer();
    cors::allow_any_origin(&mut answer);
    answer
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    deleted: Deleted,
}

/// Whether a request covers the documents that a workspace has deleted.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Deleted {
    #[default]
    Hide,
    Show,
}

impl Deleted {
    fn hides(self, version: &VersionVector) -> bool {
        self == Self::Hide && deletion::is_deleted(version)
    }
}

impl ListQuery {
    /// The first `max` documents that match the query and that `may_read` accepts. Seeks to the start of the range, and
    /// stops at its end.
    fn documents(
        &self,
        store: &dyn Store,
        may_read: impl Fn(&DocumentName) -> bool,
        max: usize,
    ) -> Result<Vec<Stored>, StoreError> {
        // Appending a zero byte to a name gives the smallest name that sorts after it.
        let behind = |name: &str| format!("{name}\0");
        let mut from = self.after.as_deref().map_or_default(behind);
        from = from.max(self.prefix.clone());
        let mut found = Vec::new();
        while found.len() < max {
            let mut names = store.names(&from, max)?;
            let Some(last) = names.last() else {
                break;
            };
            let is_end = !last.as_str().starts_with(&self.prefix);
            from = behind(last.as_str());
            names.retain(|it| it.as_str().starts_with(&self.prefix) && may_read(it));
            // `describe` omits any document that was purged after the names were listed.
            let described = store.describe(&names)?.into_iter();
            found.extend(described.filter(|it| !self.deleted.hides(&it.version)));
            if is_end {
                break;
            }
        }
        found.truncate(max);
        Ok(found)
    }
}

async fn list(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    page: Result<Query<ListQuery>, axum::extract::rejection::QueryRejection>,
    headers: HeaderMap,
) -> Answer {
    let listed = async {
        let mut caller = Caller::authenticate(&state, remote, &headers)?;
        let Query(page) = page.map_err(|bad| Problem::Bad(bad.body_text()))?;
        let charge = state.api.charge(&caller, 0)?;
        let shares = caller.add_prefix(&state, &page.prefix).await?;
        let api = Arc::clone(&state.api);
        let limit = page.limit.unwrap_or(PAGE).clamp(1, PAGE_MAX);
        let read = api.read(caller.principal().cloned(), move |store, _| {
            let may_read = |name: &DocumentName| {
                caller.may(name, Right::Read) || shares.iter().any(|it| it.right(name).is_some())
            };
            let mut found = page.documents(store, may_read, limit + 1)?;
            let more = found.len() > limit;
            found.truncate(limit);
            let next = found.last().filter(|_| more).map(|it| it.name.as_str());
            let documents: Vec<_> = found.iter().map(entry).collect();
            let text = format!("{}\n", json!({ "documents": documents, "next": next }));
            let body = document_body::charged(text.into_bytes(), charge)?;
            Ok(json_body_response(body, None))
        });
        read.await
    };
    listed
        .await
        .unwrap_or_else(|problem: Problem| problem.answer())
}

fn entry(stored: &Stored) -> serde_json::Value {
    json!({
        "name": stored.name.as_str(),
        "version": digest(stored.version.digest()),
        "bytes": stored.bytes,
        "damaged": stored.damaged,
        "deleted": deletion::is_deleted(&stored.version),
    })
}

/// The query of a read. Unknown parameters are ignored, because released relays ignore the whole query.
#[derive(Debug, Deserialize)]
struct ReadQuery {
    #[serde(default)]
    texts: TextFormat,
    #[serde(default)]
    trees: TreeFormat,
    #[serde(default)]
    deleted: Deleted,
    /// The most bytes of JSON that the caller accepts, before compression.
    max: Option<u64>,
    /// How long the version must stay available as the base of a write.
    hold: Option<String>,
}

fn hold_time(text: &str) -> Result<Duration, Problem> {
    let time = duration::parse(text).filter(|it| !it.is_zero() && *it <= HOLD_TIME_MAX);
    time.ok_or_else(|| Problem::Bad("`hold` must be a time from 1s to 1h, such as 10m".into()))
}

/// An authorized read of a document.
struct Read {
    name: DocumentName,
    principal: Option<Arc<str>>,
    format: Format,
    deleted: Deleted,
    if_none_match: Option<EntityTags>,
    hold: Option<Duration>,
}

impl Read {
    /// Blocks.
    fn answer(
        &self,
        store: &dyn Store,
        builds: &Builds,
        charge: Charge,
    ) -> Result<Answer, Problem> {
        let version = store.version(&self.name)?.filter(|it| !it.is_empty());
        let version = version.ok_or(Problem::Unknown)?;
        if self.deleted.hides(&version) {
            return Err(Problem::Deleted);
        }
        if let Some(answer) = self.not_modified(&version).filter(|_| self.hold.is_none()) {
            return Ok(answer);
        }
        let ticket = self.hold.map(|_| builds.bases.ticket(&self.name));
        let hold = self.hold.zip(ticket.transpose()?);
        let memory = |size: u64| hold.map_or(0, |_| size * (BUILD_FACTOR + 1));
        let built = open(store, builds, &self.name, &memory)?;
        let (doc, decoded_bytes) = (built.doc.ok_or(Problem::Unknown)?, built.decoded_bytes);
        // The deletion may have arrived during the wait for memory.
        if self.deleted.hides(doc.version()) {
            return Err(Problem::Deleted);
        }
        let digest = doc.version().digest();
        let hold = hold.map(|it| (it, Arc::from(doc.encode_whole())));
        let answer = if let Some(answer) = self.not_modified(doc.version()) {
            answer
        } else {
            let (body, headers) = document_body::of(doc, self.format, decoded_bytes, charge)?;
            let mut answer = json_body_response(body, Some(tag_of(digest)));
            answer.headers_mut().extend(headers);
            answer
        };
        if let Some(((time, ticket), bytes)) = hold {
            let state = HeldState {
                bytes,
                decoded_bytes,
            };
            let base = (&self.name, digest, self.principal.as_ref());
            builds.bases.hold(base, state, time, ticket)??;
        }
        Ok(answer)
    }

    /// Returns the response for a caller that has this version already.
    fn not_modified(&self, version: &VersionVector) -> Option<Answer> {
        let now = tag(version);
        self.if_none_match.as_ref()?.name(Some(&now)).then(|| {
            let mut answer = Response::new(Body::empty());
            *answer.status_mut() = StatusCode::NOT_MODIFIED;
            answer.headers_mut().insert(header::ETAG, now);
            answer
        })
    }
}

async fn read(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    Path(name): Path<String>,
    query: Result<Query<ReadQuery>, axum::extract::rejection::QueryRejection>,
    headers: HeaderMap,
) -> Answer {
    let read = async {
        let caller = Caller::authenticate(&state, remote, &headers)?;
        let name = document(&name)?;
        let Query(ReadQuery {
            texts,
            trees,
            deleted,
            max,
            hold,
        }) = query.map_err(|bad| Problem::Bad(bad.body_text()))?;
        let format = Format {
            shape: Shape {
                texts,
                trees,
                ..Shape::default()
            },
            bytes_max: max,
            accepts_gzip: gzip::is_accepted(&headers),
        };
        let charge = state.api.charge(&caller, 0)?;
        caller.require(&state, &name, Right::Read).await?;
        require_plain(&state, &name)?;
        let request = Read {
            name: name.clone(),
            principal: caller.principal().cloned(),
            format,
            deleted,
            if_none_match: EntityTags::read(&headers, &header::IF_NONE_MATCH),
            hold: hold.as_deref().map(hold_time).transpose()?,
        };
        if request.hold.is_some() {
            let who = (remote.address, caller.principal());
            state.api.count(who, 0, &state.links.limits)?;
        }
        let read = state
            .api
            .read(request.principal.clone(), move |store, builds| {
                request.answer(store, builds, charge)
            });
        match read.await {
            Err(Problem::Unknown) => {
                let asked = state.handle.purge(name, None, Duration::ZERO).await;
                let purged = asked.flatten().is_some_and(|known| known.purged);
                Err(if purged {
                    Problem::Gone
                } else {
                    Problem::Unknown
                })
            }
            read => read,
        }
    };
    read.await
        .unwrap_or_else(|problem: Problem| problem.answer())
}

async fn write(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    Path(name): Path<String>,
    request: Request<Body>,
) -> Answer {
    let (head, body) = request.into_parts();
    let written = async {
        let caller = Caller::authenticate(&state, remote, &head.headers)?;
        let name = document(&name)?;
        let stated = body.size_hint().upper().unwrap_or(u64::MAX);
        let charge = state
            .api
            .charge(&caller, 2 * stated.min(BODY_BYTES_MAX as u64))?;
        caller.require(&state, &name, Right::Write).await?;
        require_plain(&state, &name)?;
        let kind = head.headers.get(header::CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok()?.split(';').next());
        if kind.map(str::trim) != Some("application/json") {
            return Err(Problem::Type);
        }
        let body = request_body::read(body, BODY_BYTES_MAX).await?;
        let principal = caller.principal();
        state
            .api
            .count((remote.address, principal), body.len(), &state.links.limits)?;
        let body =
            driftwood_net::text::decode(&body).map_err(|error| Problem::Bad(error.to_string()))?;
        let request = Arc::new(Write {
            name,
            base: base::of_request(&body)?,
            principal: principal.cloned(),
            claims: caller.claims(),
            body: body.to_string(),
            if_match: EntityTags::read(&head.headers, &header::IF_MATCH),
            if_none_match: EntityTags::read(&head.headers, &header::IF_NONE_MATCH),
        });
        // A separate task completes the change even if the client disconnects.
        let task = tokio::spawn(async move {
            let (_charge, principal) = (charge, request.principal.clone());
            let result = request.apply(&state).await;
            if matches!(result, Err(Problem::Rule(_))) {
                let who = (remote.address, principal.as_ref());
                state.api.count_refusal(who, &state.links.limits);
            }
            result
        });
        task.await.map_err(|_| Problem::Busy)?
    };
    written
        .await
        .unwrap_or_else(|problem: Problem| problem.answer())
}

/// Purges a document and reports which relays have confirmed.
async fn purge(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Answer {
    let purged = async {
        let caller = Caller::authenticate(&state, remote, &headers)?;
        let name = document(&name)?;
        let _charge = state.api.charge(&caller, 0)?;
        caller.require(&state, &name, Right::Admin).await?;
        // A purge also erases edits that this relay has not seen, so no version can guard it.
        if headers.contains_key(header::IF_MATCH) || headers.contains_key(header::IF_NONE_MATCH) {
            let why = "a purge cannot be conditional; remove `If-Match` and `If-None-Match`";
            return Err(Problem::Bad(why.into()));
        }
        let purge = state.handle.purge(name, Some(Lift(false)), PURGE_TIME_MAX);
        let purge = purge.await.flatten().ok_or(Problem::Busy)?;
        let mut answer = json_response(&purge.to_json(), None);
        if !purge.is_done() {
            *answer.status_mut() = StatusCode::ACCEPTED;
        }
        Ok(answer)
    };
    purged
        .await
        .unwrap_or_else(|problem: Problem| problem.answer())
}

/// The response to a write that is durable, or has changed nothing.
async fn written(api: &Api, name: DocumentName, changed: bool, tag: HeaderValue) -> Answer {
    let mut body = json!({ "changed": changed });
    // The change is stored, so a failure to measure the document must not fail the request.
    let store = api.store();
    if let Ok(Ok(Some(stored))) = tokio::task::spawn_blocking(move || store.document(&name)).await {
        let warnings = crate::util::limit_warnings::near_limits(&stored, api.document_bytes_max);
        if !warnings.is_empty() {
            body["warnings"] = json!(warnings);
        }
    }
    json_response(&body, Some(tag))
}

impl Api {
    pub(crate) fn new(
        store: Arc<dyn Store>,
        document_bytes_max: u64,
        budgets: &Budgets,
        history: Arc<History>,
    ) -> Self {
        Self {
            store,
            history,
            document_bytes_max,
            last: LastWrites::new((budgets.builds.memory() / MEMORY_PER_LAST_WRITE) as usize),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            turns: KeyedLock::default(),
            builds: Arc::clone(&budgets.builds),
            buffers: budgets.buffers.clone(),
            writers: KeyedLock::default(),
            meters: std::sync::Mutex::default(),
        }
    }

    pub(crate) fn builds(&self) -> Arc<Builds> {
        Arc::clone(&self.builds)
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.store)
    }

    /// Applies the rate limits.
    fn count(
        &self,
        who: (IpAddr, Option<&Arc<str>>),
        bytes: usize,
        limits: &Limits,
    ) -> Result<(), Problem> {
        // A panic cannot leave the data half updated, so poisoning is ignored.
        let mut meters = self.meters.lock().unwrap_or_else(PoisonError::into_inner);
        let admitted = meters.admit(who, (1, bytes as u64), clock::now(), limits);
        admitted.map_err(Problem::RateLimited)
    }

    /// Charges a refused write to the rate limits, because the relay must then build its document again.
    fn count_refusal(&self, who: (IpAddr, Option<&Arc<str>>), limits: &Limits) {
        let burst = (limits.principal.changes.burst).min(limits.address.changes.burst);
        let mut meters = self.meters.lock().unwrap_or_else(PoisonError::into_inner);
        let amount = (REFUSAL_CHANGES.min(burst / 4), 0);
        let _already_limited = meters.admit(who, amount, clock::now(), limits);
    }

    async fn lock_document(&self, document: &DocumentName) -> Result<OwnedMutexGuard<()>, Problem> {
        let turn = timeout(TURN_TIME_MAX, self.writers.lock(document.clone())).await;
        turn.map_err(|_| Problem::Busy)
    }

    /// Counts `bytes` of buffers towards the caller's memory limit. Requests from other relays are exempt.
    fn charge(&self, caller: &Caller, bytes: u64) -> Result<Charge, Problem> {
        let mut charge = self.buffers.charge(caller.principal());
        if !caller.0.as_ref().is_some_and(|login| login.rights.relay) {
            charge.resize(HTTP_CONNECTION_BYTES + bytes)?;
        }
        Ok(charge)
    }

    /// Runs blocking work on the store, within the per-user and total concurrency limits.
    async fn read<R: Send + 'static>(
        &self,
        user: Option<Arc<str>>,
        work: impl FnOnce(&dyn Store, &Builds) -> Result<R, Problem> + Send + 'static,
    ) -> Result<R, Problem> {
        let turns = async {
            let own = (0..USER_TURNS).map(|turn| Box::pin(self.turns.lock((user.clone(), turn))));
            // Take the first of the user's slots that becomes free. The remaining futures are dropped at once, so that
            // they do not acquire a second slot.
            let own = futures_util::future::select_all(own).await.0;
            (own, Arc::clone(&self.readers).acquire_owned().await)
        };
        let turns = timeout(TURN_TIME_MAX, turns).await;
        let turns = turns.map_err(|_| Problem::BuildQueue)?;
        let (store, builds) = (self.store(), Arc::clone(&self.builds));
        let done = tokio::task::spawn_blocking(move || {
            let _turns = turns;
            work(&*store, &builds)
        });
        done.await.map_err(|_| Problem::Busy)?
    }
}

fn document(name: &str) -> Result<DocumentName, Problem> {
    DocumentName::new(name).map_err(|error| Problem::Bad(error.to_string()))
}

fn require_plain(state: &HttpState, name: &DocumentName) -> Result<(), Problem> {
    if state.encrypted.contains(name.as_str()) {
        return Err(Problem::Encrypted);
    }
    Ok(())
}

/// A document merged in memory, with the memory reservation that covers it.
struct Built {
    /// `None` if the document is unknown.
    doc: Option<Doc>,
    decoded_bytes: u64,
    reservation: Reservation,
}

impl Built {
    /// Keeps the document for the next write.
    fn keep(self, builds: &Builds, name: &DocumentName, state: State) {
        if let Some(doc) = self.doc {
            let decoded_bytes = self.decoded_bytes;
            builds.keep_as(name, state, Merged { doc, decoded_bytes }, self.reservation);
        }
    }
}

/// Merges a stored document in memory. See [`Needs::memory`].
fn open(
    store: &dyn Store,
    builds: &Builds,
    name: &DocumentName,
    memory: &dyn Fn(u64) -> u64,
) -> Result<Built, Problem> {
    let needs = Needs {
        memory,
        ..Needs::default()
    };
    build(store, builds, name, needs)
}

/// Like [`open`], for a caller that keeps the document afterwards.
fn resume(
    store: &dyn Store,
    builds: &Builds,
    name: &DocumentName,
    memory: &dyn Fn(u64) -> u64,
) -> Result<Built, Problem> {
    if let Some((kept, reservation)) = builds.resume(store, name, memory)? {
        return Ok(Built {
            doc: Some(kept.doc),
            decoded_bytes: kept.decoded_bytes,
            reservation,
        });
    }
    let needs = Needs {
        memory,
        exact: true,
        delta: None,
    };
    build(store, builds, name, needs)
}

fn build(
    store: &dyn Store,
    builds: &Builds,
    name: &DocumentName,
    needs: Needs<'_>,
) -> Result<Built, Problem> {
    let build = builds.load(store, name, needs)?;
    if sealed_log::is_sealed(&build.log) {
        return Err(Problem::NotPlain);
    }
    let mut doc = None;
    for delta in build.log {
        merge(doc.get_or_insert_with(empty_document), &delta).map_err(Problem::Damaged)?;
    }
    Ok(Built {
        doc,
        decoded_bytes: build.size.merged,
        reservation: build.reservation,
    })
}

fn digest(digest: u64) -> String {
    format!("{digest:016x}")
}

fn tag(version: &VersionVector) -> HeaderValue {
    tag_of(version.digest())
}

fn tag_of(version_digest: u64) -> HeaderValue {
    let tag = format!("\"{}\"", digest(version_digest));
    HeaderValue::from_str(&tag).expect("an ETag is a valid header value")
}

fn json_response(body: &serde_json::Value, tag: Option<HeaderValue>) -> Answer {
    json_body_response(format!("{body}\n").into(), tag)
}

fn json_body_response(body: Body, tag: Option<HeaderValue>) -> Answer {
    let mut answer = Response::new(body);
    let headers = answer.headers_mut();
    let kind = HeaderValue::from_static("application/json");
    headers.insert(header::CONTENT_TYPE, kind);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(tag) = tag {
        headers.insert(header::ETAG, tag);
    }
    answer
}
