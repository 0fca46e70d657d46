//! The authenticated HTTP requests that are running, so that a revocation can end them.

use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use driftwood_sync::DocumentName;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Access, Login, Revocation, Target, lock};
use crate::auth::{Need, TokenError};

/// The reason why a running HTTP request must be aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interruption {
    #[error("{0}")]
    Token(TokenError),
    #[error("access to the document was withdrawn")]
    Forbidden,
    #[error("an administrator disconnected this request; retry it")]
    Disconnected,
    #[error("the authorization endpoint is unavailable; retry later")]
    Unavailable,
}

/// One HTTP request, from the arrival of its headers until the last byte of its response is written.
#[derive(Default)]
pub(crate) struct RunningRequest {
    login: OnceLock<Login>,
    /// The rights that the request relies on.
    needs: Mutex<Vec<(Target, Need)>>,
    interruption: watch::Sender<Option<Interruption>>,
}

impl RunningRequest {
    /// Records that the request relies on a right.
    pub(crate) fn needs(&self, target: Target, need: Need) {
        lock(&self.needs).push((target, need));
    }

    /// Resolves with the reason when the request must be aborted, or with `None` when the request has been dropped.
    pub(crate) fn interrupted(
        &self,
    ) -> impl std::future::Future<Output = Option<Interruption>> + 'static {
        let mut receiver = self.interruption.subscribe();
        async move { *receiver.wait_for(Option::is_some).await.ok()? }
    }

    pub(super) fn login(&self) -> &Login {
        self.login
            .get()
            .expect("a request is listed together with its login")
    }

    pub(super) fn interrupt(&self, reason: Interruption) {
        if self.interruption.send_replace(Some(reason)).is_none() {
            let principal = &*self.login().rights.principal;
            tracing::info!(principal, %reason, "ended an HTTP request");
        }
    }

    /// Whether `revocation` applies to this request.
    pub(super) fn matches(&self, revocation: &Revocation) -> bool {
        let rights = &self.login().rights;
        revocation.covers_user(&rights.principal)
            && (!revocation.names_documents()
                || !rights.relay && !self.covered_needs(revocation).is_empty())
    }

    fn covered_needs(&self, revocation: &Revocation) -> Vec<(Target, Need)> {
        let mut needs = lock(&self.needs).clone();
        needs.retain(|(target, _)| match target {
            Target::Document(name) => revocation.covers_document(name),
            Target::Prefix(prefix) => revocation.overlaps(prefix),
        });
        needs
    }

    /// Queries the authorization endpoint again. Aborts this HTTP request unless the endpoint confirms the caller's right
    /// within `grace`.
    pub(super) fn recheck(
        self: &Arc<Self>,
        access: &Arc<Access>,
        revocation: &Revocation,
        grace: Duration,
    ) {
        for (target, need) in self.covered_needs(revocation) {
            let granted = match &target {
                Target::Document(name) => DocumentName::new(name).ok(),
                Target::Prefix(_) => None,
            };
            // A right that the token or an `--auth-rule` grants does not depend on the authorization endpoint, so it
            // needs no recheck.
            if granted.is_some_and(|name| self.login().meets(&name, need)) {
                continue;
            }
            // The task holds only a weak reference. If it kept a finished request alive, it could close the connection
            // during a later request.
            let (request, login, access) = (
                Arc::downgrade(self),
                self.login().clone(),
                Arc::clone(access),
            );
            tokio::spawn(async move {
                let Some(authorizer) = &access.authorizer else {
                    return;
                };
                let answer = timeout(grace, authorizer.ask(&login, &target)).await;
                let reason = match answer.map(|answer| answer.meets(need)) {
                    Ok(Ok(true)) => return,
                    Ok(Ok(false)) => Interruption::Forbidden,
                    _ => Interruption::Unavailable,
                };
                if let Some(request) = request.upgrade() {
                    request.interrupt(reason);
                }
            });
        }
    }
}

#[derive(Default)]
pub(super) struct Requests(Mutex<Vec<Weak<RunningRequest>>>);

impl Requests {
    pub(super) fn add(&self, request: &Arc<RunningRequest>, login: Login) {
        request.login.get_or_init(|| login);
        let mut all = lock(&self.0);
        // Finished requests are dropped when the list is full, which takes amortised constant time.
        if all.len() == all.capacity() {
            all.retain(|request| request.strong_count() > 0);
            let running = all.len();
            all.reserve(running);
        }
        all.push(Arc::downgrade(request));
    }

    pub(super) fn running(&self) -> Vec<Arc<RunningRequest>> {
        lock(&self.0).iter().filter_map(Weak::upgrade).collect()
    }
}
