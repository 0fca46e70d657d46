//! Authenticates and authorizes the caller of an HTTP request.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, header};
use driftwood_sync::{DocumentName, Grant, Right, Scope, Shares};
use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;

use super::problem::Problem;
use crate::access::{Answer, Login, Target};
use crate::attachments::replication::PEER_HEADER;
use crate::auth::Need;
use crate::http::proxy::Remote;
use crate::http::{HttpState, bearer};
use crate::rules::{Claims, no_claims};

/// The longest wait for the authorization endpoint, queueing included.
const AUTHORIZE_TIMEOUT: Duration = Duration::from_secs(10);

/// The most requests that one search for a readable document sends to the authorization endpoint at a time.
const SEARCH_REQUESTS_MAX: usize = 8;

/// The caller's login; `None` when authentication is off.
pub(super) struct Caller(pub(super) Option<Login>);

impl Caller {
    pub(super) fn authenticate(
        state: &HttpState,
        remote: Remote,
        headers: &HeaderMap,
    ) -> Result<Self, Problem> {
        if !state.allows_origin(headers) {
            return Err(Problem::Origin);
        }
        if let Some(access) = &state.access {
            let login = access.login(bearer(headers), Some(remote.address));
            let login = login.map_err(Problem::Login)?;
            if let Some(request) = state.interrupter.request() {
                access.watch(&request, &login).map_err(Problem::Login)?;
            }
            return Ok(Self(Some(login)));
        }
        // Another relay may use any host name, so the `Host` check is skipped. A web page cannot forge this header,
        // because its name starts with `Sec-`.
        if headers.contains_key(PEER_HEADER) {
            return Ok(Self(None));
        }
        // The origin was checked above. A page of an allowed origin may use any host name, as it may for a WebSocket.
        if headers.contains_key(header::ORIGIN) {
            return Ok(Self(None));
        }
        // Guard against DNS rebinding: the attacker's web page then sends no `Origin` header, but `Host` has the
        // attacker's domain.
        let host = headers.get(header::HOST).and_then(|it| it.to_str().ok());
        let admits = host.is_some_and(|host| state.origins.allow_host(host));
        admits.then_some(Self(None)).ok_or(Problem::Origin)
    }

    pub(super) fn principal(&self) -> Option<&Arc<str>> {
        self.0.as_ref().map(|login| &login.rights.principal)
    }

    pub(super) fn claims(&self) -> Claims {
        let claims = self.0.as_ref().and_then(|login| login.claims.clone());
        claims.unwrap_or_else(no_claims)
    }

    /// Whether the caller has `right` on the document without a request to the authorization endpoint.
    pub(super) fn may(&self, document: &DocumentName, right: Right) -> bool {
        self.0
            .as_ref()
            .is_none_or(|login| login.rights.to(document) >= Some(right))
    }

    pub(super) async fn require(
        &self,
        state: &HttpState,
        document: &DocumentName,
        right: Right,
    ) -> Result<(), Problem> {
        self.rely_on(state, document, Need::Level(right)).await
    }

    pub(super) async fn require_history(
        &self,
        state: &HttpState,
        document: &DocumentName,
    ) -> Result<(), Problem> {
        self.rely_on(state, document, history_need(state)).await
    }

    async fn rely_on(
        &self,
        state: &HttpState,
        document: &DocumentName,
        need: Need,
    ) -> Result<(), Problem> {
        let target = Target::Document(document.as_str().into());
        // Record the dependency before querying the authorization endpoint, so that a revocation during the query also
        // applies to this request.
        record_need(state, target, need);
        let allowed = self.meets(state, document, need).await?;
        allowed.then_some(()).ok_or(Problem::Forbidden)
    }

    /// Whether the token or the authorization endpoint grants `right` on the document.
    pub(super) async fn has(
        &self,
        state: &HttpState,
        document: &DocumentName,
        right: Right,
    ) -> Result<bool, Problem> {
        self.meets(state, document, Need::Level(right)).await
    }

    pub(super) async fn has_history(
        &self,
        state: &HttpState,
        document: &DocumentName,
    ) -> Result<bool, Problem> {
        self.meets(state, document, history_need(state)).await
    }

    async fn meets(
        &self,
        state: &HttpState,
        document: &DocumentName,
        need: Need,
    ) -> Result<bool, Problem> {
        if self.0.as_ref().is_none_or(|it| it.meets(document, need)) {
            return Ok(true);
        }
        let target = Target::Document(document.as_str().into());
        let answer = self.answer(state, &target).await?;
        let meets = answer.map_or(Ok(false), |it| it.meets(need));
        meets.map_err(|_| Problem::Authorizer)
    }

    /// Returns one of `documents` that the caller may read. Those that the token or a cached answer allows are tried first,
    /// and then those whose names are closest to `near`.
    pub(super) async fn find_readable(
        &self,
        state: &HttpState,
        mut documents: Vec<DocumentName>,
        near: &DocumentName,
    ) -> Result<Option<DocumentName>, Problem> {
        let authorizer = state.access.as_ref().and_then(|it| it.authorizer.as_ref());
        documents.retain(|it| authorizer.is_some() || self.may(it, Right::Read));
        documents.sort_by_cached_key(|document| {
            let cache = authorizer.zip(self.0.as_ref());
            let is_cached = cache.is_some_and(|(it, login)| it.has_granted(login, document));
            let pairs = document.as_str().bytes().zip(near.as_str().bytes());
            let shared = pairs.take_while(|(a, b)| a == b).count();
            Reverse((self.may(document, Right::Read), is_cached, shared))
        });
        let check = |document: DocumentName| async move {
            let target = Target::Document(document.as_str().into());
            let is_readable =
                self.may(&document, Right::Read) || self.ask(state, target).await?.0.is_some();
            Ok::<_, Problem>(is_readable.then_some(document))
        };
        // The first document is nearly always readable, so it is tried alone.
        let others = documents.split_off(documents.len().min(1));
        for group in [documents, others] {
            let mut checks = stream::iter(group)
                .map(check)
                .buffer_unordered(SEARCH_REQUESTS_MAX);
            while let Some(checked) = checks.next().await {
                if let Some(document) = checked? {
                    drop(checks);
                    self.require(state, &document, Right::Read).await?;
                    return Ok(Some(document));
                }
            }
        }
        Ok(None)
    }

    /// Queries the authorization endpoint about a name prefix, and adds the granted right to the caller's rights. Returns the
    /// documents under the prefix that are shared with the caller one by one. Used for listings.
    pub(super) async fn add_prefix(
        &mut self,
        state: &HttpState,
        prefix: &str,
    ) -> Result<Option<Shares>, Problem> {
        let covers = |grant: &Grant| matches!(&grant.scope, Scope::Prefix(ours) if prefix.starts_with(&**ours));
        let matches_nothing = !prefix.is_empty() && DocumentName::new(prefix).is_err();
        if matches_nothing
            || self
                .0
                .iter()
                .any(|login| login.rights.grants.iter().any(covers))
        {
            return Ok(None);
        }
        let (right, shares) = self.ask(state, Target::Prefix(prefix.into())).await?;
        if let Some((login, right)) = self.0.as_mut().zip(right) {
            record_need(
                state,
                Target::Prefix(prefix.into()),
                Need::Level(Right::Read),
            );
            login.rights.grants.push(Grant {
                scope: Scope::Prefix(prefix.into()),
                right,
            });
        }
        Ok(shares)
    }

    async fn ask(
        &self,
        state: &HttpState,
        target: Target,
    ) -> Result<(Option<Right>, Option<Shares>), Problem> {
        let Some(answer) = self.answer(state, &target).await? else {
            return Ok((None, None));
        };
        let right = answer.decision.map_err(|_| Problem::Authorizer)?;
        Ok((right, answer.shares))
    }

    /// Returns `None` if there is no authorization endpoint.
    async fn answer(&self, state: &HttpState, target: &Target) -> Result<Option<Answer>, Problem> {
        let authorizer = state.access.as_ref().and_then(|it| it.authorizer.as_ref());
        let Some((authorizer, login)) = authorizer.zip(self.0.as_ref()) else {
            return Ok(None);
        };
        let answer = timeout(AUTHORIZE_TIMEOUT, authorizer.ask(login, target)).await;
        answer.map(Some).map_err(|_| Problem::Authorizer)
    }
}

fn history_need(state: &HttpState) -> Need {
    let default = state.api.history.settings.access;
    Need::History { default }
}

/// Records that the running request depends on `target`, so that a matching revocation interrupts it.
fn record_need(state: &HttpState, target: Target, need: Need) {
    if let Some(request) = state.interrupter.request() {
        request.needs(target, need);
    }
}
