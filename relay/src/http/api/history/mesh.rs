//! The history routes in a mesh: the keeper answers other relays, and they forward their clients' requests to it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{header, request};
use bytes::Bytes;
use driftwood_net::connection::Charge;
use driftwood_sync::Credit;
use futures_util::stream;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Answer, Caller, Problem, Rejection, document, json_response, request_body};
use crate::expiry::content::outside_history;
use crate::history::keeper::{Keeper, PeerReply, PeerRequest};
use crate::http::HttpState;
use crate::http::api::BODY_BYTES_MAX;

/// How long the keeper waits for changes that the asking relay has.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
const CATCH_UP_POLL: Duration = Duration::from_millis(20);

/// Sends a client's request to the keeper with that client's token, and streams the response.
pub(super) async fn forward(
    keeper: &Keeper,
    head: &request::Parts,
    body: Bytes,
    charge: Charge,
) -> Result<Answer, Rejection> {
    let route = head.uri.path_and_query().map_or("", |it| it.as_str());
    let mut request = keeper
        .request(head.method.clone(), route)
        .header(header::CONTENT_LENGTH, body.len())
        .body(body);
    if let Some(token) = head.headers.get(header::AUTHORIZATION) {
        request = request.header(header::AUTHORIZATION, token);
    }
    let response = request.send().await.map_err(Keeper::unreachable)?;
    let mut answer = Answer::default();
    *answer.status_mut() = response.status();
    for name in [
        header::CONTENT_TYPE,
        header::CONTENT_LENGTH,
        header::CACHE_CONTROL,
        header::RETRY_AFTER,
    ] {
        if let Some(value) = response.headers().get(&name) {
            answer.headers_mut().insert(name, value.clone());
        }
    }
    *answer.body_mut() = Body::from_stream(stream::try_unfold(
        (response, charge),
        async |(mut response, charge)| {
            let chunk = response.chunk().await;
            chunk.map(|chunk| chunk.map(|it| (it, (response, charge))))
        },
    ));
    Ok(answer)
}

/// Answers `POST /api/history/peer`.
pub(super) async fn answer_peer(
    state: &HttpState,
    caller: &Caller,
    body: Body,
) -> Result<Answer, Rejection> {
    if caller.0.as_ref().is_some_and(|login| !login.rights.relay) {
        return Err(Problem::Forbidden.into());
    }
    let request = serde_json::from_slice(&request_body::read(body, BODY_BYTES_MAX).await?);
    let request: PeerRequest = request.map_err(|error| Problem::Bad(error.to_string()))?;
    let (api, principal) = (&state.api, caller.principal().cloned());
    let history = Arc::clone(&api.history);
    if history.settings.kept_prefixes().is_empty() {
        return Err(Rejection::Unsupported);
    }
    let mut credits = Vec::new();
    for (name, texts) in &request.credits {
        let name = document(name)?;
        if history.keeps(&name) {
            credits.push((
                name,
                texts.iter().filter_map(|it| Credit::decode(it)).collect(),
            ));
        }
    }
    let mut awaited = None;
    if let Some((name, version)) = &request.awaited {
        let version = PeerRequest::awaited_version(version);
        let (name, version) = (
            document(name)?,
            Arc::new(version.ok_or_else(|| Problem::Bad("invalid version".into()))?),
        );
        if !history.keeps(&name) {
            return Err(Rejection::Unsupported);
        }
        let deadline = Instant::now() + CATCH_UP_TIME;
        loop {
            let (name, version) = (name.clone(), Arc::clone(&version));
            let has = move |store: &dyn driftwood_store::Store, _: &_| {
                Ok(store.version(&name)?.unwrap_or_default().includes(&version))
            };
            if api.read(principal.clone(), has).await? {
                break;
            }
            if Instant::now() >= deadline {
                return Err(Problem::Busy.into());
            }
            sleep(CATCH_UP_POLL).await;
        }
        awaited = Some(name);
    }
    let reply = move || -> Result<PeerReply, Rejection> {
        let unreferenced = awaited.map(|name| outside_history(&history, &name, request.files));
        Ok(PeerReply {
            missing: history.add_credits(credits)?,
            unreferenced: unreferenced.transpose()?.unwrap_or_default(),
        })
    };
    Ok(json_response(
        &json!(api.read(principal, |_, _| Ok(reply())).await??),
        None,
    ))
}
