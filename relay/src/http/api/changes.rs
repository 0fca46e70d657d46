//! `GET /api/changes`: the latest state of each document that has changed since a cursor.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Query};
use axum::http::HeaderMap;
use axum::middleware::map_response;
use axum::routing::{MethodRouter, get};
use driftwood_store::StoreError;
use driftwood_store::catalog::{Row, State};
use driftwood_sync::{DocumentName, Right};
use serde::Deserialize;
use serde_json::Value as Json;
use tokio::time::{Instant, timeout_at};

use super::caller::Caller;
use super::problem::Problem;
use super::{Answer, PAGE, PAGE_MAX, cors, digest, document_body, json_body_response};
use crate::catalog::split_omitted;
use crate::http::HttpState;
use crate::http::proxy::Remote;
use crate::util::json::{self, ValueFormat};

/// The longest wait for a change. It is below the usual time limit of a proxy.
const WAIT_SECONDS_MAX: u64 = 50;
/// How long the last page of a request without `wait` waits for the rows of earlier changes.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChangesQuery {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    /// In seconds.
    #[serde(default)]
    wait: u64,
    limit: Option<usize>,
    #[serde(default)]
    values: ValueFormat,
}

pub(crate) fn route() -> MethodRouter {
    get(handle)
        .options(async || cors::preflight("GET, HEAD"))
        .layer(map_response(async |mut answer: Answer| {
            cors::allow_any_origin(&mut answer);
            answer
        }))
        .fallback(async || Problem::Method.answer())
}

async fn handle(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    query: Result<Query<ChangesQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Answer {
    let read = async {
        let caller = Caller::authenticate(&state, remote, &headers)?;
        let Query(query) = query.map_err(|bad| Problem::Bad(bad.body_text()))?;
        poll(&state, &caller, query).await
    };
    read.await.unwrap_or_else(|problem| problem.answer())
}

async fn poll(state: &HttpState, caller: &Caller, query: ChangesQuery) -> Result<Answer, Problem> {
    let charge = state.api.charge(caller, 0)?;
    let deadline = Instant::now() + Duration::from_secs(query.wait.min(WAIT_SECONDS_MAX));
    let limit = query.limit.unwrap_or(PAGE).clamp(1, PAGE_MAX);
    let (mut news, mut after) = (state.catalog.subscribe(), query.after);
    let (additions, mut may_catch_up) = (state.catalog.queue.additions(), query.wait == 0);
    loop {
        let is_current = state.catalog.covers(additions, Duration::ZERO).await;
        let from = after.clone();
        // Each round asks for the rights again, because a share may end during the wait.
        let mut caller = Caller(caller.0.clone());
        let shares = caller.add_prefix(state, &query.prefix).await?;
        let (catalog, prefix) = (Arc::clone(&state.catalog), query.prefix.clone());
        let read = state.api.read(caller.principal().cloned(), move |_, _| {
            let may_read = |name: &DocumentName| {
                caller.may(name, Right::Read) || shares.iter().any(|it| it.right(name).is_some())
            };
            match catalog.changes((&prefix, from.as_deref()), may_read, limit) {
                Err(StoreError::Unusable(remedy)) => Err(Problem::NoCatalog(remedy)),
                changes => changes?.ok_or(Problem::CursorGone),
            }
        });
        let changes = read.await?;
        if !(is_current || changes.has_more) && std::mem::take(&mut may_catch_up) {
            state.catalog.covers(additions, CATCH_UP_TIME).await;
            continue;
        }
        let next = changes.next.encode(&query.prefix);
        if changes.rows.is_empty()
            && Instant::now() < deadline
            && timeout_at(deadline, news.changed()).await.is_ok()
        {
            after = Some(next);
            continue;
        }
        let rows = changes.rows.iter().map(|it| change(it, query.values));
        let (rows, more) = (
            rows.collect::<Vec<_>>().join(","),
            changes.has_more || !is_current,
        );
        let text = format!("{{\"changes\":[{rows}],\"next\":\"{next}\",\"more\":{more}}}\n");
        let body = document_body::charged(text.into_bytes(), charge)?;
        return Ok(json_body_response(body, None));
    }
}

fn change(row: &Row, values: ValueFormat) -> String {
    let (state, version) = match row.state {
        State::Live => ("live", Some(digest(row.digest))),
        State::Deleted => ("deleted", Some(digest(row.digest))),
        State::Purged => ("purged", None),
    };
    let (name, version) = (Json::from(row.name.as_str()), Json::from(version));
    let mut text = format!("{{\"name\":{name},\"version\":{version},\"state\":\"{state}\"");
    // Writing to a string does not fail.
    let mut fields = row.fields.as_deref();
    if let Some((omitted, rest)) = fields.and_then(split_omitted) {
        let _ = write!(text, ",\"omitted\":{omitted}");
        fields = Some(rest);
    }
    let _ = match (fields, values) {
        (None, _) => Ok(()),
        (Some(fields), ValueFormat::Tagged) => write!(text, ",\"fields\":{fields}"),
        (Some(fields), ValueFormat::Plain) => write!(text, ",\"fields\":{}", json::untag(fields)),
    };
    text + "}"
}
