//! Applies a write request to the stored document, and commits the change.
//!
//! A relay runs a document's requests one at a time. On a shared database, a request also starts again if another relay's request has
//! overtaken it; see [`driftwood_sync::serial`].
//!
//! A request with a [`base`] edits that version instead, and its delta is merged into the stored document like a client's. The two
//! documents are built one after the other, so it needs no more memory than other requests.

use std::sync::Arc;

use axum::http::HeaderValue;
use driftwood_crdt::{Delta, Doc, Dot, ReplicaId, VersionVector};
use driftwood_net::{clock, random};
use driftwood_store::postgres::Receipt;
use driftwood_store::{Store, empty_document};
use driftwood_sync::{DocumentName, ErrorCode};
use tokio::time::Instant;

use super::base::{self, BaseGone};
use super::change::Changes;
use super::etag::EntityTags;
use super::last_writes::LastWrites;
use super::{Answer, Built, Problem, TURN_TIME_MAX, change_memory, resume, tag, tag_of, written};
use crate::builds::kept::State;
use crate::builds::{BUILD_FACTOR, Builds};
use crate::http::HttpState;
use crate::pipeline::handle::Commit;
use crate::rules::Claims;

/// An authorized write request.
pub(super) struct Write {
    pub(super) name: DocumentName,
    /// The digest of the version that the changes refer to, unless that is the present.
    pub(super) base: Option<u64>,
    pub(super) principal: Option<Arc<str>>,
    pub(super) claims: Claims,
    /// The changes in JSON. They are decoded only after the memory for them is reserved.
    pub(super) body: String,
    pub(super) if_match: Option<EntityTags>,
    pub(super) if_none_match: Option<EntityTags>,
}

/// A request's changes as a delta.
struct Edit {
    delta: Arc<[u8]>,
    first: Dot,
    last: Dot,
    /// The digest of the edited version.
    digest: u64,
}

/// A base, and the outcome of editing it. Even an error can reveal erased content, so it waits for [`base::check`].
struct EditedBase {
    version: VersionVector,
    edit: Result<Option<Edit>, Problem>,
}

/// The commit, unless nothing changes, and the entity tag for the response.
type Prepared = (Option<Commit>, HeaderValue);

impl Write {
    /// Applies the changes and waits until they are durable.
    pub(super) async fn apply(self: Arc<Self>, state: &HttpState) -> Result<Answer, Problem> {
        let (api, is_serial) = (&state.api, state.handle.uses_database());
        let _turn = api.lock_document(&self.name).await?;
        // With history, each user writes under a replica ID of their own, so that one credit covers all their changes.
        let has_history = api.history.settings.covers(&self.name);
        let mut key = LastWrites::key(&self.name, self.principal.as_ref().filter(|_| has_history));
        // Writes against a base have replica IDs of their own.
        key.0[0] ^= 2 * u8::from(self.base.is_some());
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

    /// `before` is the last dot of the previous write.
    fn prepare(
        &self,
        store: &dyn Store,
        builds: &Builds,
        before: Option<Dot>,
        (is_serial, has_rules): (bool, bool),
    ) -> Result<Prepared, Problem> {
        let extra = change_memory::estimate(&self.body);
        let edited = match self.base {
            Some(digest) => {
                builds.base(store, (&self.name, digest, self.principal.as_ref()), extra)?
            }
            None => None,
        }
        .map(|(mut doc, _reservation)| EditedBase {
            version: doc.version().clone(),
            edit: self.edit(&mut doc, before, is_serial),
        });
        let memory = |size: u64| size * BUILD_FACTOR + extra;
        let mut built = resume(store, builds, &self.name, &memory)?;
        let is_stored = built.doc.is_some();
        let result = match self.base {
            Some(_) => self.merge_into_present(&mut built, builds, edited, is_serial),
            None => self.edit_present(&mut built, before, is_serial),
        };
        if has_rules && matches!(result, Ok((Some(_), _))) {
            // A client could store other content under the dots of a refused write. The kept document would then pass for the stored one.
            built.keep(builds, &self.name, State::Unconfirmed);
        } else if is_stored || result.is_ok() {
            built.keep(builds, &self.name, State::Present);
        }
        result
    }

    fn edit_present(
        &self,
        built: &mut Built,
        before: Option<Dot>,
        is_serial: bool,
    ) -> Result<Prepared, Problem> {
        self.check_conditions(built)?;
        let doc = built.doc.get_or_insert_with(empty_document);
        let present = doc.version().clone();
        let Some(edit) = self.edit(doc, before, is_serial)? else {
            return Ok((None, tag(&present)));
        };
        Ok(self.commit(built, edit, present, is_serial))
    }

    /// The entity tag is that of the base with the changes. One of the present would let the caller's next request overwrite
    /// edits that it has not read.
    fn merge_into_present(
        &self,
        built: &mut Built,
        builds: &Builds,
        edited: Option<EditedBase>,
        is_serial: bool,
    ) -> Result<Prepared, Problem> {
        let present = built
            .doc
            .as_ref()
            .ok_or(BaseGone::Missing)?
            .version()
            .clone();
        let request = base::request_hash(self.principal.as_ref(), &self.body);
        let receipts = builds.bases.receipts(&self.name)?;
        let is_repeated = |it: &&Receipt| it.request == request && present.contains(it.last);
        if let Some(receipt) = receipts.iter().find(is_repeated) {
            return Ok((None, tag_of(receipt.digest)));
        }
        self.check_conditions(built)?;
        let (doc, edited) = built.doc.as_mut().zip(edited).ok_or(BaseGone::Missing)?;
        base::check(&edited.version, doc, &receipts)?;
        let Some(edit) = edited.edit? else {
            return Ok((None, tag(&edited.version)));
        };
        let receipt = Receipt {
            first: edit.first,
            last: edit.last,
            request,
            digest: edit.digest,
        };
        builds.bases.add_receipt(&self.name, receipt)?;
        // A store that was rolled back and refilled by clients may lack tombstones that a held base has.
        doc.merge_without_events(&edit.delta)
            .map_err(|_| BaseGone::Missing)?;
        Ok(self.commit(built, edit, present, is_serial))
    }

    /// The conditions refer to the present, also in a request with a base.
    fn check_conditions(&self, built: &Built) -> Result<(), Problem> {
        let now = built.doc.as_ref().map(Doc::version).map(tag);
        let now = now.as_ref();
        if self.if_match.as_ref().is_some_and(|it| !it.name(now))
            || self.if_none_match.as_ref().is_some_and(|it| it.name(now))
        {
            return Err(Problem::Changed);
        }
        Ok(())
    }

    /// Applies the changes to a document. Returns `None` if nothing changes.
    fn edit(
        &self,
        doc: &mut Doc,
        before: Option<Dot>,
        is_serial: bool,
    ) -> Result<Option<Edit>, Problem> {
        let changes = serde_json::from_str::<Changes>(&self.body);
        let changes = changes.map_err(|error| Problem::Bad(error.to_string()))?;
        // A base can precede our last change. And if the store lost that change, peers may still have it. Either way, its replica ID
        // cannot be reused.
        let has_base = self.base.is_some();
        let replica = match before.filter(|&last| doc.version().contains(last)) {
            Some(last) => last.replica,
            None if is_serial || has_base => base::replica_id(doc.version(), has_base),
            None => ReplicaId::new(random()),
        };
        let first = Dot::new(replica, doc.version().get(replica) + 1);
        let _nothing = doc.set_replica(replica);
        let delta = changes.apply(doc, clock::system().as_millis())?;
        Ok((!delta.is_empty()).then(|| Edit {
            delta: delta.encode().into(),
            first,
            last: Dot::new(replica, doc.version().get(replica)),
            digest: doc.version().digest(),
        }))
    }

    /// `built` has the edit already, and `present` is its version before that.
    fn commit(
        &self,
        built: &mut Built,
        edit: Edit,
        present: VersionVector,
        is_serial: bool,
    ) -> Prepared {
        let decoded = Delta::decode_within(&edit.delta, usize::MAX).ok().flatten();
        built.decoded_bytes += decoded.map_or(0, |it| it.1) as u64;
        let (only_at, serial_base) = if self.is_exact() {
            (Some(present), None)
        } else {
            (None, is_serial.then(|| Box::new(present)))
        };
        let commit = Commit {
            document: self.name.clone(),
            delta: edit.delta,
            principal: self.principal.clone(),
            claims: Some(Arc::clone(&self.claims)),
            last: edit.last,
            only_at,
            serial_base,
        };
        (Some(commit), tag_of(edit.digest))
    }
}
