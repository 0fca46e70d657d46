//! Applies a write request to the stored document, and commits the change.
//!
//! A relay runs a document's requests one at a time. On a shared database, a request also starts again if another relay's request has
//! overtaken it; see [`driftwood_sync::serial`].

use std::sync::Arc;

use axum::http::HeaderValue;
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId};
use driftwood_net::{clock, random};
use driftwood_store::{Store, empty_document};
use driftwood_sync::{DocumentName, ErrorCode, serial};
use tokio::time::Instant;

use super::change::Changes;
use super::etag::EntityTags;
use super::last_writes::LastWrites;
use super::{Answer, Built, Problem, TURN_TIME_MAX, change_memory, resume, tag, written};
use crate::builds::kept::State;
use crate::builds::{BUILD_FACTOR, Builds};
use crate::http::HttpState;
use crate::pipeline::handle::Commit;
use crate::rules::Claims;

/// An authorized write request.
pub(super) struct Write {
    pub(super) name: DocumentName,
    pub(super) principal: Option<Arc<str>>,
    pub(super) claims: Claims,
    /// The changes in JSON. They are decoded only after the memory for them is reserved.
    pub(super) body: String,
    pub(super) if_match: Option<EntityTags>,
    pub(super) if_none_match: Option<EntityTags>,
}

impl Write {
    /// Applies the changes and waits until they are durable.
    pub(super) async fn apply(self: Arc<Self>, state: &HttpState) -> Result<Answer, Problem> {
        let (api, is_serial) = (&state.api, state.handle.uses_database());
        let _turn = api.lock_document(&self.name).await?;
        // With history, each user writes under a replica ID of their own, so that one credit covers all their changes.
        let has_history = api.history.settings.covers(&self.name);
        let key = LastWrites::key(&self.name, self.principal.as_ref().filter(|_| has_history));
        let (before, deadline) = (api.last.get(key), Instant::now() + TURN_TIME_MAX);
        loop {
            let (request, has_rules) = (Arc::clone(&self), state.has_rules);
            let prepared = api.read(self.principal.clone(), move |store, builds| {
                request.prepare(store, builds, before, (is_serial, has_rules))
            });
            let (commit, tag) = prepared.await?;
            let Some(commit) = commit else {
                return Ok(written(api, self.name.clone(), false, tag).await);
            };
            // Forget the replica ID until the commit succeeds. A failed change may already have been forwarded to peers, so
            // the next change must not reuse its dots.
            api.last.set(key, None);
            let last = commit.last;
            let result = state.handle.commit(commit).await;
            let Err(refusal) = result.ok_or(Problem::Unconfirmed)? else {
                api.last.set(key, Some(last));
                if has_rules {
                    api.builds.kept.confirm(&self.name);
                }
                return Ok(written(api, self.name.clone(), true, tag).await);
            };
            // After these refusals no peer has the change, so its replica ID can be reused.
            if matches!(
                refusal.error.code,
                ErrorCode::Gap
                    | ErrorCode::LIMIT_DOCUMENT_SIZE
                    | ErrorCode::QUOTA_BYTES
                    | ErrorCode::RULE_REFUSED
            ) {
                api.last.set(key, before);
            }
            return Err(match refusal.error.code {
                ErrorCode::Gap if self.is_exact() || !is_serial => Problem::Changed,
                ErrorCode::Gap if Instant::now() < deadline => continue,
                ErrorCode::Gap => Problem::Busy,
                ErrorCode::Timeout => Problem::Unconfirmed,
                ErrorCode::Purged => Problem::Gone,
                _ => refusal.into(),
            });
        }
    }

    /// Whether any concurrent change fails the request's condition. Sync clients and other relays bypass the document lock, so the
    /// commit must then check the version again.
    fn is_exact(&self) -> bool {
        self.if_match.as_ref().is_some_and(|it| !it.is_wildcard())
            || (self.if_none_match.as_ref()).is_some_and(EntityTags::is_wildcard)
    }

    /// Returns the commit, unless nothing changes, and the resulting entity tag. `before` is the last dot of the previous write.
    fn prepare(
        &self,
        store: &dyn Store,
        builds: &Builds,
        before: Option<Dot>,
        (is_serial, has_rules): (bool, bool),
    ) -> Result<(Option<Commit>, HeaderValue), Problem> {
        let extra = change_memory::estimate(&self.body);
        let memory = |size: u64| size * BUILD_FACTOR + extra;
        let mut built = resume(store, builds, &self.name, &memory)?;
        let is_stored = built.doc.is_some();
        let result = self.edit(&mut built, before, is_serial);
        if has_rules && matches!(result, Ok((Some(_), _))) {
            // A client could store other content under the dots of a refused write. The kept document would then pass for the stored one.
            built.keep(builds, &self.name, State::Unconfirmed);
        } else if is_stored || result.is_ok() {
            built.keep(builds, &self.name, State::Present);
        }
        result
    }

    /// Checks the request's conditions, and applies its changes to the built document.
    fn edit(
        &self,
        built: &mut Built,
        before: Option<Dot>,
        is_serial: bool,
    ) -> Result<(Option<Commit>, HeaderValue), Problem> {
        let changes = serde_json::from_str::<Changes>(&self.body);
        let changes = changes.map_err(|error| Problem::Bad(error.to_string()))?;
        let now = built.doc.as_ref().map(Doc::version).map(tag);
        let now = now.as_ref();
        if self.if_match.as_ref().is_some_and(|it| !it.name(now))
            || self.if_none_match.as_ref().is_some_and(|it| it.name(now))
        {
            return Err(Problem::Changed);
        }
        let doc = built.doc.get_or_insert_with(empty_document);
        let only_at = self.is_exact().then(|| doc.version().clone());
        let serial_base = (is_serial && only_at.is_none()).then(|| doc.version().clone());
        // If the store lost our last change, peers may still have it, so the replica ID cannot be reused.
        let replica = match before.filter(|&last| doc.version().contains(last)) {
            Some(last) => last.replica,
            None if is_serial => serial::replica_id(doc.version(), random()),
            None => ReplicaId::new(random()),
        };
        let _nothing = doc.set_replica(replica);
        let delta = changes.apply(doc, clock::system().as_millis())?;
        let commit = (!delta.is_empty()).then(|| Commit {
            document: self.name.clone(),
            delta: delta.encode().into(),
            principal: self.principal.clone(),
            claims: Some(Arc::clone(&self.claims)),
            last: Dot::new(replica, doc.version().get(replica)),
            only_at,
            serial_base: serial_base.map(Box::new),
        });
        let tag = tag(doc.version());
        drop(delta);
        let decoded = |it: &Commit| Delta::decode_within(&it.delta, usize::MAX).ok()?;
        let added = commit.as_ref().and_then(decoded).map_or(0, |it| it.1);
        built.decoded_bytes += added as u64;
        Ok((commit, tag))
    }
}
