//! The routes under `/api/history`. `docs/relay/history.md` specifies them.

mod json;
mod mesh;
mod page_marks;
mod rejection;
mod restore;

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::extract::{Extension, Query};
use axum::http::{HeaderValue, Method, Request, header, request};
use driftwood_crdt::{Doc, Unit, limits};
use driftwood_net::connection::Charge;
use driftwood_store::empty_document;
use driftwood_sync::{DocumentName, Right};
use serde::Deserialize;
use serde_json::json;

use self::rejection::Rejection;
use super::caller::Caller;
use super::change::{AMBIGUOUS_OFFSETS, Offsets};
use super::problem::Problem;
use super::{Answer, request_body};
use super::{cors, document, document_body, json_body_response, json_response, open};
use crate::builds::Builds;
use crate::history::{Cut, History};
use crate::http::HttpState;
use crate::http::proxy::Remote;
use crate::util::json::{Shape, TextFormat};

const PAGE: usize = 100;
const PAGE_MAX: usize = 3_000;

/// The largest body of a request to name a version.
const NAME_BODY_BYTES_MAX: usize = 8 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    document: String,
    limit: Option<usize>,
    before: Option<String>,
    from: Option<String>,
    to: Option<String>,
    version: Option<String>,
    path: Option<String>,
    only: Option<String>,
    checksum: Option<u32>,
    #[serde(default)]
    texts: TextFormat,
    format: Option<Format>,
    unit: Option<Offsets>,
    values: Option<Tagging>,
    paths: Option<Tagging>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    Json,
    Binary,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Tagging {
    Plain,
    Tagged,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Naming {
    // The field is required, so that an empty object does not remove a name.
    #[serde(deserialize_with = "Option::deserialize")]
    label: Option<String>,
}

enum Route {
    List,
    Read(String),
    Name(String),
    Restore(String),
    Diff,
    Blame,
    Authors,
    Forget,
}

impl Route {
    fn parse(method: &Method, path: &[&str]) -> Result<Self, Rejection> {
        let (route, allowed) = match path {
            [] if method == Method::DELETE => return Ok(Self::Forget),
            [] => (Self::List, "GET, DELETE"),
            ["versions", id] => (Self::Read((*id).into()), "GET"),
            ["versions", id, "name"] => (Self::Name((*id).into()), "PUT"),
            ["versions", id, "restore"] => (Self::Restore((*id).into()), "POST, PUT"),
            ["diff"] => (Self::Diff, "GET"),
            ["blame"] => (Self::Blame, "GET"),
            ["authors"] => (Self::Authors, "GET"),
            _ => return Err(Rejection::NoRoute),
        };
        let is_allowed = allowed.split(", ").any(|it| method == it);
        is_allowed
            .then_some(route)
            .ok_or(Rejection::Method(allowed))
    }

    /// Requires the route's level and the right to the history. They may come from different grants.
    async fn authorize(
        &self,
        state: &HttpState,
        caller: &Caller,
        name: &DocumentName,
    ) -> Result<(), Rejection> {
        let right = match self {
            Self::Name(_) | Self::Restore(_) => Right::Write,
            Self::Forget => Right::Admin,
            _ => Right::Read,
        };
        match caller.require(state, name, right).await {
            Err(Problem::Forbidden) => return Err(Rejection::Forbidden(right)),
            allowed => allowed?,
        }
        match caller.require_history(state, name).await {
            Err(Problem::Forbidden) => {
                Err(Rejection::NoHistoryRight(state.api.history.settings.access))
            }
            allowed => Ok(allowed?),
        }
    }
}

/// Handles every history request, so that every response has the CORS headers.
pub(crate) async fn handle(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    request: Request<Body>,
) -> Answer {
    let (head, body) = request.into_parts();
    let routed = route(state, remote, &head, body).await;
    let mut response = routed.unwrap_or_else(Rejection::into_response);
    cors::allow_any_origin(&mut response);
    response
}

async fn route(
    state: HttpState,
    remote: Remote,
    head: &request::Parts,
    body: Body,
) -> Result<Answer, Rejection> {
    if head.method == Method::OPTIONS {
        return Ok(cors::preflight("GET, POST, PUT, DELETE"));
    }
    // Listing ends a version, so even a GET must come from an allowed origin.
    if state.hides_foreign_origin(&head.headers) {
        return Err(Problem::Origin.into());
    }
    let caller = Caller::authenticate(&state, remote, &head.headers)?;
    let path: Vec<&str> = head.uri.path().split('/').skip(3).collect();
    if path == ["peer"] && head.method == Method::POST {
        return mesh::answer_peer(&state, &caller, body).await;
    }
    let route = Route::parse(&head.method, &path)?;
    let Query(parameters) = Query::<Parameters>::try_from_uri(&head.uri)
        .map_err(|error| Problem::Bad(error.body_text()))?;
    let (name, history) = (
        document(&parameters.document)?,
        Arc::clone(&state.api.history),
    );
    let mut charge = state.api.charge(&caller, 0)?;
    if state.encrypted.contains(name.as_str()) {
        return Err(Rejection::Encrypted);
    }
    if !history.settings.covers(&name) {
        return Err(Rejection::Unsupported);
    }
    route.authorize(&state, &caller, &name).await?;
    let mut bytes_max = NAME_BODY_BYTES_MAX as u64;
    if matches!(route, Route::Restore(_)) && head.method == Method::PUT {
        let stated = body.size_hint().upper().unwrap_or(u64::MAX);
        bytes_max = stated.min(state.api.document_bytes_max);
        let resized = charge.resize(charge.bytes() + 2 * bytes_max);
        resized.map_err(Problem::from)?;
    }
    let body = request_body::read(body, usize::try_from(bytes_max).unwrap_or(usize::MAX)).await?;
    if head.method != Method::GET {
        state.api.count(
            (remote.address, caller.principal()),
            body.len(),
            &state.links.limits,
        )?;
    }
    let purge = state
        .handle
        .purge(name.clone(), None, std::time::Duration::ZERO)
        .await;
    if purge.ok_or(Problem::Busy)?.is_some_and(|it| it.purged) {
        return Err(Problem::Gone.into());
    }
    if let Some(keeper) = &history.keeper {
        keeper
            .catch_up(&history, &name, std::collections::BTreeSet::new())
            .await?;
        return mesh::forward(keeper, head, body, charge).await;
    }

    let (api, principal) = (Arc::clone(&state.api), caller.principal().cloned());
    let call = Call {
        history,
        name: name.clone(),
        parameters,
    };
    let Route::Restore(id) = route else {
        let answer = api.read(principal, move |store, builds| {
            Ok(call.answer(route, &body, charge, (store, builds)))
        });
        let answer = answer.await?;
        api.history.refill(&state.handle, &name).await;
        return answer;
    };
    let (is_prepared, checksum) = (head.method == Method::PUT, call.parameters.checksum);
    let only = call.parameters.only;
    let (limits, user) = (state.links.limits.clone(), principal.clone());
    let restore = restore::Restore {
        state,
        name,
        principal,
        claims: caller.claims(),
        id,
    };
    // A separate task completes the change even if the client disconnects.
    let task = tokio::spawn(async move {
        let _charge = charge;
        if is_prepared {
            let missing = || Problem::Bad("the query parameter `checksum` is required".into());
            restore.admit(body, checksum.ok_or_else(missing)?).await
        } else {
            let roots = restore::root_names(only.as_deref(), &body)?;
            restore.make(roots).await
        }
    });
    let result = task.await.map_err(|_| Problem::Busy)?;
    if matches!(result, Err(Rejection::Request(Problem::Rule(_)))) {
        api.count_refusal((remote.address, user.as_ref()), &limits);
    }
    result
}

/// An authorized request. Its methods block.
struct Call {
    history: Arc<History>,
    name: DocumentName,
    parameters: Parameters,
}

fn required<'a>(value: Option<&'a String>, parameter: &str) -> Result<&'a str, Problem> {
    let problem = || Problem::Bad(format!("the query parameter `{parameter}` is required"));
    value.map(String::as_str).ok_or_else(problem)
}

impl Call {
    fn answer(
        &self,
        route: Route,
        body: &[u8],
        mut charge: Charge,
        stored: (&dyn driftwood_store::Store, &Builds),
    ) -> Result<Answer, Rejection> {
        let (history, name) = (&self.history, &self.name);
        let text = match route {
            Route::List => self.list()?,
            Route::Read(id) => return self.read(&id, charge),
            Route::Name(id) => return self.name(&id, body),
            Route::Diff => self.diff(&mut charge)?,
            Route::Blame => self.blame(stored)?,
            Route::Authors => json::authors(&history.authors(name)?),
            Route::Forget => {
                let dropped =
                    history.forget(name, required(self.parameters.before.as_ref(), "before")?)?;
                return Ok(json_response(&json!({ "dropped": dropped }), None));
            }
            Route::Restore(_) => unreachable!("the caller restores"),
        };
        if text.len() > history.response_bytes_max() {
            return Err(Rejection::ResponseTooLarge(history.response_bytes_max()));
        }
        Ok(json_body_response(
            document_body::charged(text, charge)?,
            None,
        ))
    }

    /// Returns a response that has text offsets. Without `unit`, both units must give the same one.
    fn with_unit(
        &self,
        mut respond: impl FnMut(Unit) -> Result<Vec<u8>, Rejection>,
    ) -> Result<Vec<u8>, Rejection> {
        match self.parameters.unit {
            Some(Offsets::Chars) => respond(Unit::Chars),
            Some(Offsets::Utf16) => respond(Unit::Utf16),
            None => {
                // Only one response is in memory at a time.
                let hasher = RandomState::new();
                let other = hasher.hash_one(respond(Unit::Utf16)?);
                let response = respond(Unit::Chars)?;
                if hasher.hash_one(&response) != other {
                    return Err(Problem::Bad(AMBIGUOUS_OFFSETS.into()).into());
                }
                Ok(response)
            }
        }
    }

    fn list(&self) -> Result<Vec<u8>, Rejection> {
        let before = self.parameters.before.as_deref();
        let cut = match (before, self.parameters.limit) {
            (Some(_), _) => Cut::IfErased,
            // Released clients send this before a restore, which must fail if the present cannot be kept.
            (None, Some(1)) => Cut::Final,
            (None, _) => Cut::IfPossible,
        };
        let loaded = self.history.read(&self.name, cut)?;
        let end = before.map_or(Ok(loaded.timeline.versions().len()), |id| loaded.find(id))?;
        let limit = self.parameters.limit.unwrap_or(PAGE).clamp(1, PAGE_MAX);
        let authors = self.history.authors(&self.name)?;
        let versions = loaded.timeline.versions()[..end].iter().rev().take(limit);
        let versions: Vec<_> = versions.map(|it| json::version(it, &authors)).collect();
        let mut list = json!({ "versions": versions, "admitsRestores": true });
        if let Some(cause) = &loaded.stopped {
            list["stopped"] = json!(cause);
        }
        Ok(json::line(&list))
    }

    fn read(&self, id: &str, charge: Charge) -> Result<Answer, Rejection> {
        let loaded = self.history.read_kept(&self.name)?;
        let doc = loaded
            .timeline
            .at(loaded.find(id)?)
            .map_err(Rejection::damaged)?;
        if self.parameters.format != Some(Format::Binary) {
            let format = document_body::Format {
                shape: Shape {
                    texts: self.parameters.texts,
                    ..Shape::default()
                },
                bytes_max: None,
                accepts_gzip: false,
            };
            let decoded_bytes = loaded.timeline.decoded_bytes();
            let (body, headers) = document_body::of(doc, format, decoded_bytes, charge)?;
            let mut answer = json_body_response(body, None);
            answer.headers_mut().extend(headers);
            return Ok(answer);
        }
        let mut answer = json_body_response(
            document_body::charged(doc.encode_for_reading(), charge)?,
            None,
        );
        let kind = HeaderValue::from_static("application/octet-stream");
        answer.headers_mut().insert(header::CONTENT_TYPE, kind);
        Ok(answer)
    }

    fn name(&self, id: &str, body: &[u8]) -> Result<Answer, Rejection> {
        let naming = serde_json::from_slice(body);
        let Naming { label } = naming.map_err(|error| {
            Problem::Bad(format!(
                "expected a body such as {{\"label\":\"Draft\"}}: {error}"
            ))
        })?;
        if label
            .as_ref()
            .is_some_and(|it| it.is_empty() || it.len() > limits::KEY_BYTES_MAX)
        {
            let max = limits::KEY_BYTES_MAX;
            return Err(Problem::Bad(format!(
                "a label must have 1 to {max} bytes; pass null to remove a name"
            ))
            .into());
        }
        let version = self.history.name(
            &self.name,
            Some(id).filter(|it| *it != "now"),
            label.as_deref(),
        )?;
        Ok(json_response(
            &json::version(&version, &self.history.authors(&self.name)?),
            None,
        ))
    }

    fn diff(&self, charge: &mut Charge) -> Result<Vec<u8>, Rejection> {
        let loaded = self.history.read_kept(&self.name)?;
        let to = loaded.find(required(self.parameters.to.as_ref(), "to")?)?;
        let from = self
            .parameters
            .from
            .as_deref()
            .map(|id| loaded.find(id))
            .transpose()?;
        if from > Some(to) {
            return Err(Problem::Bad(
                "the version `from` is newer than the version `to`; swap them".into(),
            )
            .into());
        }
        let comparison = loaded
            .timeline
            .compare(from, to)
            .map_err(Rejection::damaged)?;
        let tags = json::Tags {
            values: self.parameters.values == Some(Tagging::Tagged),
            paths: self.parameters.paths == Some(Tagging::Tagged),
        };
        let (authors, bytes_max) = (
            self.history.authors(&self.name)?,
            self.history.response_bytes_max(),
        );
        self.with_unit(|unit| {
            json::diff(
                &comparison,
                &authors,
                (unit, tags),
                (&mut *charge, bytes_max),
            )
        })
    }

    fn blame(
        &self,
        (store, builds): (&dyn driftwood_store::Store, &Builds),
    ) -> Result<Vec<u8>, Rejection> {
        let path = required(self.parameters.path.as_ref(), "path")?;
        let blame = |doc: &Doc| {
            let text = json::text_at(doc, path)?;
            let authors = self.history.authors(&self.name)?;
            self.with_unit(|unit| Ok(json::ranges(&authors.blame(text, unit))))
        };
        let Some(id) = &self.parameters.version else {
            let built = open(store, builds, &self.name, &|_| 0)?;
            return blame(built.doc.as_ref().unwrap_or(&empty_document()));
        };
        let loaded = self.history.read_kept(&self.name)?;
        blame(
            &loaded
                .timeline
                .at(loaded.find(id)?)
                .map_err(Rejection::damaged)?,
        )
    }
}
