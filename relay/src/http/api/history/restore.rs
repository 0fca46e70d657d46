//! The routes that restore a version. With `POST` the relay makes the edit, and with `PUT` the client has made it.
//!
//! Either edit is stored only if it has seen every earlier restore and erasure; see [`driftwood_sync::restore`]. One relay decides that
//! under the document's lock. In a mesh that is the keeper, and on a shared database the commit is [`serial`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use driftwood_crdt::{Delta, Dot, Kind, Path, Timestamp, VersionVector};
use driftwood_net::{clock, random};
use driftwood_store::{Store, empty_document};
use driftwood_sync::restore::{self, Admission};
use driftwood_sync::{DocumentName, ErrorCode, serial};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Answer, Problem, Rejection, json_response, open};
use crate::builds::{BUILD_FACTOR, Builds};
use crate::http::HttpState;
use crate::http::api::last_writes::LastWrites;
use crate::http::api::{tag, written};
use crate::pipeline::handle::Commit;
use crate::rules::Claims;
use crate::util::merge;

/// The memory of a restore, as a multiple of a decoded size. It applies to the larger of the two states, and again to the content
/// that the edit brings back.
const RESTORE_FACTOR: u64 = 3;

/// How long a restore waits for the changes that it reverts, and retries a commit that other relays overtake.
const ADMISSION_TIME: Duration = Duration::from_secs(10);
const ADMISSION_POLL: Duration = Duration::from_millis(10);

/// An authorized request to restore the version `id`.
pub(super) struct Restore {
    pub(super) state: HttpState,
    pub(super) name: DocumentName,
    pub(super) principal: Option<Arc<str>>,
    pub(super) claims: Claims,
    pub(super) id: String,
}

/// Parses the parameter `only`: the names of root containers, as a JSON array. It may also be a field of a JSON body.
pub(super) fn root_names(only: Option<&str>, body: &[u8]) -> Result<Vec<String>, Problem> {
    let body = serde_json::from_slice::<serde_json::Value>(body).unwrap_or_default();
    let field = body.get("only").map(ToString::to_string);
    let Some(only) = only.or(field.as_deref()) else {
        return Ok(Vec::new());
    };
    let names = serde_json::from_str::<Vec<String>>(only).ok();
    names.filter(|it| !it.is_empty()).ok_or_else(|| {
        Problem::Bad("`only` must be a JSON array of root names, such as [\"body\"]".into())
    })
}

fn decoded_size(bytes: &[u8], max: u64) -> Option<u64> {
    let decoded = Delta::decode_within(bytes, usize::try_from(max).unwrap_or(usize::MAX));
    Some(decoded.ok()??.1 as u64)
}

fn invalid(cause: impl std::fmt::Display) -> Problem {
    Problem::Bad(format!("the version cannot be restored: {cause}"))
}

impl Restore {
    /// Restores the root containers with these names, or all.
    pub(super) async fn make(self, roots: Vec<String>) -> Result<Answer, Rejection> {
        let (api, roots) = (&self.state.api, Arc::<[String]>::from(roots));
        let _turn = api.lock_document(&self.name).await?;
        // A caller's restores share a replica ID, which differs from that of their other writes.
        let mut key = LastWrites::key(&self.name, self.principal.as_ref());
        key.0[0] ^= 1;
        let deadline = Instant::now() + ADMISSION_TIME;
        loop {
            let reverted = self.revert(Arc::clone(&roots), api.last.get(key));
            let (delta, version, checksum) = reverted.await?;
            let last = restore::last_dot(&delta);
            if let Some(last) = last {
                // A failed change may have been forwarded, so its dots must not be reused.
                api.last.set(key, None);
                let bytes = delta.encode().into();
                match self.store(&delta, bytes, last, checksum, true).await {
                    Err(Rejection::Overtaken) if Instant::now() < deadline => continue,
                    result => result?,
                }
                api.last.set(key, Some(last));
            }
            return Ok(written(api, self.name.clone(), last.is_some(), tag(&version)).await);
        }
    }

    /// Returns the edit, the resulting version and the past state's checksum. `before` is the last dot of the caller's previous restore.
    async fn revert(
        &self,
        roots: Arc<[String]>,
        before: Option<Dot>,
    ) -> Result<(Delta, VersionVector, u32), Rejection> {
        let (api, name, id) = (&self.state.api, self.name.clone(), self.id.clone());
        let history = Arc::clone(&api.history);
        let revert = move |store: &dyn Store, builds: &Builds| {
            let (state, history_size) = history.state_at(&name, &id)?;
            let measuring = builds.reserve(history_size * BUILD_FACTOR);
            let past_size = decoded_size(&state, u64::MAX).unwrap_or(0);
            drop(measuring);
            // Only content that the history has beyond the document can return.
            let size = builds.decoded_size(store, &name).map_err(Problem::from)?;
            let returning = past_size.min(history_size.saturating_sub(size));
            let memory = |size: u64| (size.max(past_size) + returning) * RESTORE_FACTOR;
            let built = open(store, builds, &name, &memory)?;
            let (mut doc, mut past) = (built.doc.unwrap_or_else(empty_document), empty_document());
            merge(&mut past, &state).map_err(Problem::Damaged)?;
            let mut only = Vec::new();
            for root in roots.iter() {
                if !doc.root().has(root) && !past.root().has(root) {
                    return Err(invalid(format_args!("the document has no root `{root}`")).into());
                }
                only.extend(Kind::ALL.map(|kind| Path::root(root, kind)));
            }
            // If the store has lost the previous restore, peers may still have it.
            let before = before.filter(|&last| doc.version().contains(last));
            let replica = before.map_or_else(|| restore::replica_id(random()), |it| it.replica);
            let author = (replica, clock::system().as_millis());
            let delta = restore::edit((&mut doc, &past), &only, author, None).map_err(invalid)?;
            Ok::<_, Rejection>((delta, doc.version().clone(), restore::checksum(&state)))
        };
        let principal = self.principal.clone();
        api.read(principal, move |store, builds| Ok(revert(store, builds)))
            .await?
    }

    /// Stores the edit that a client has made from a state with this checksum. Sending it again changes nothing.
    pub(super) async fn admit(self, bytes: Bytes, checksum: u32) -> Result<Answer, Rejection> {
        let (api, bytes) = (&self.state.api, Arc::<[u8]>::from(&*bytes));
        let (from, to) = Delta::span(&bytes).map_err(invalid)?;
        let span = Delta::without_content(from, to);
        // A new replica ID has no owner, so the edit cannot forge another user's changes.
        let last = restore::last_dot(&span).filter(|it| span.from().get(it.replica) == 0);
        let last = last.ok_or_else(|| invalid("the edit is not under a new ID for restores"))?;
        if self.wait_for_base(&span).await?.is_some() {
            self.check(Arc::clone(&bytes)).await?;
            let _turn = api.lock_document(&self.name).await?;
            self.store(&span, bytes, last, checksum, false).await?;
        }
        Ok(json_response(&json!({ "changed": true }), None))
    }

    /// Refuses an edit that the document cannot merge, or that the sync protocol would refuse for its timestamps.
    async fn check(&self, bytes: Arc<[u8]>) -> Result<(), Problem> {
        let latest_ms = (clock::system() + self.state.links.limits.clock_ahead).as_millis();
        let name = self.name.clone();
        let check = move |store: &dyn Store, builds: &Builds| {
            let size = decoded_size(&bytes, builds.decoded_max());
            let size = size.ok_or_else(|| invalid("the edit is malformed or too large"))?;
            let memory = |stored| stored * BUILD_FACTOR + size * RESTORE_FACTOR;
            let built = open(store, builds, &name, &memory)?;
            let delta = Delta::decode(&bytes).map_err(invalid)?;
            if delta.max_stamp().map_or(0, Timestamp::millis) > latest_ms {
                return Err(invalid("the edit is dated too far in the future"));
            }
            let mut doc = built.doc.unwrap_or_else(empty_document);
            doc.merge(&delta).map(drop).map_err(invalid)
        };
        self.state.api.read(self.principal.clone(), check).await
    }

    /// Waits until the relay has the changes that the edit reverts. Returns the version at which the edit is admitted, or `None` if it
    /// is stored already.
    async fn wait_for_base(&self, edit: &Delta) -> Result<Option<VersionVector>, Rejection> {
        let deadline = Instant::now() + ADMISSION_TIME;
        loop {
            let name = self.name.clone();
            let read = move |store: &dyn Store, _: &Builds| Ok(store.version(&name)?);
            let version = self.state.api.read(self.principal.clone(), read).await?;
            let version = version.unwrap_or_default();
            match restore::admission(&version, edit) {
                Admission::Admitted => return Ok(Some(version)),
                Admission::Stored => return Ok(None),
                Admission::Overtaken => return Err(Rejection::Overtaken),
                Admission::Early if Instant::now() >= deadline => return Err(Problem::Busy.into()),
                Admission::Early => sleep(ADMISSION_POLL).await,
            }
        }
    }

    /// Keeps the present as a version, and commits the edit. The caller holds the document's lock. The relay's own edit
    /// must also have seen every write over HTTP.
    async fn store(
        &self,
        edit: &Delta,
        bytes: Arc<[u8]>,
        last: Dot,
        checksum: u32,
        is_own: bool,
    ) -> Result<(), Rejection> {
        let (api, handle) = (&self.state.api, &self.state.handle);
        let (history, name, id) = (Arc::clone(&api.history), self.name.clone(), self.id.clone());
        let span = Delta::without_content(edit.from().clone(), edit.to().clone());
        let admit = move |_: &dyn Store, _: &Builds| {
            Ok(history.admit_restore(&name, (&id, checksum), &span))
        };
        match api.read(self.principal.clone(), admit).await?? {
            Admission::Early => return Err(Problem::Busy.into()),
            Admission::Overtaken => return Err(Rejection::Overtaken),
            Admission::Admitted | Admission::Stored => {}
        }
        let deadline = Instant::now() + ADMISSION_TIME;
        while let Some(version) = self.wait_for_base(edit).await? {
            if is_own && serial::is_between(edit.from(), &version) {
                return Err(Rejection::Overtaken);
            }
            let commit = Commit {
                document: self.name.clone(),
                delta: Arc::clone(&bytes),
                principal: self.principal.clone(),
                claims: Some(Arc::clone(&self.claims)),
                last,
                only_at: None,
                serial_base: handle.uses_database().then(|| Box::new(version)),
            };
            let Err(refusal) = handle.commit(commit).await.ok_or(Problem::Unconfirmed)? else {
                break;
            };
            match refusal.error.code {
                ErrorCode::Gap if Instant::now() < deadline => sleep(ADMISSION_POLL).await,
                ErrorCode::Gap => return Err(Problem::Busy.into()),
                ErrorCode::Timeout => return Err(Problem::Unconfirmed.into()),
                ErrorCode::Purged => return Err(Problem::Gone.into()),
                _ => return Err(Problem::from(refusal).into()),
            }
        }
        Ok(())
    }
}
