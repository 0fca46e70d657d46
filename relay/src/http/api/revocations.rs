//! `POST /api/revocations`: rechecks, disconnects or revokes users and documents.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Extension;
use axum::http::Request;
use axum::routing::{MethodRouter, post};
use driftwood_net::clock;
use tokio::time::sleep;

use super::{Answer, BODY_BYTES_MAX, Caller, Problem, json_response, request_body};
use crate::access::{Access, Action, Revocation};
use crate::auth::is_global_admin;
use crate::http::HttpState;
use crate::http::proxy::Remote;

pub(crate) fn route() -> MethodRouter {
    post(handle).fallback(async || Problem::Method.answer())
}

async fn handle(
    Extension(state): Extension<HttpState>,
    Extension(remote): Extension<Remote>,
    request: Request<Body>,
) -> Answer {
    let done = revoke(state, remote, request).await;
    done.unwrap_or_else(|problem| problem.answer())
}

async fn revoke(
    state: HttpState,
    remote: Remote,
    request: Request<Body>,
) -> Result<Answer, Problem> {
    let caller = Caller::authenticate(&state, remote, request.headers())?;
    let Some((access, login)) = state.access.zip(caller.0) else {
        return Err(Problem::Bad(
            "authentication is off, so there is no access to revoke".into(),
        ));
    };
    if !is_global_admin(&login.rights) {
        return Err(Problem::Forbidden);
    }
    let body = request_body::read(request.into_body(), BODY_BYTES_MAX).await?;
    let text =
        driftwood_net::text::decode(&body).map_err(|error| Problem::Bad(error.to_string()))?;
    let revocation = Revocation::parse(&text).map_err(Problem::Bad)?;
    if revocation.action == Action::Recheck && access.authorizer.is_none() {
        return Err(Problem::Bad(
            "`recheck` needs --authorize-url; use `revoke` to refuse a user's tokens".into(),
        ));
    }
    // A separate task saves the revocation even if the caller disconnects.
    let done = tokio::spawn(apply(access, revocation)).await;
    done.unwrap_or(Err(Problem::Busy))
}

async fn apply(access: Arc<Access>, revocation: Revocation) -> Result<Answer, Problem> {
    let action = revocation.action;
    let connections = access.revoke(revocation).await.ok_or(Problem::Busy)?;
    if action == Action::Revoke {
        let saved = tokio::task::spawn_blocking(move || access.save_denylist()).await;
        saved.map_err(|_| Problem::Busy)??;
        // `iat` counts whole seconds. Wait for the next second, so that tokens issued after the response are valid.
        sleep(Duration::from_millis(
            1_000 - clock::system().as_millis() % 1_000,
        ))
        .await;
    }
    Ok(json_response(
        &serde_json::json!({ "connections": connections }),
        None,
    ))
}
