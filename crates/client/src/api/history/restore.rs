//! Restores a version through the relay, which stores one restore at a time.

use std::time::{Duration, Instant};

use driftwood_client_core::code;
use driftwood_client_core::restore::Restore;
use driftwood_crdt::{Path, VersionVector};
use driftwood_net::{clock, random};
use driftwood_sync::restore::checksum;
use reqwest::Method;
use serde::Deserialize;

use super::{History, decode_state, route_of};
use crate::api::Document;
use crate::error::{Error, Result};

/// How long to wait for changes that the relay has.
const ARRIVAL_TIME: Duration = Duration::from_secs(30);
const ARRIVAL_POLL: Duration = Duration::from_millis(10);

#[derive(Deserialize)]
struct Listing {
    #[serde(default, rename = "admitsRestores")]
    admits_restores: bool,
}

/// Marks a restore as this document's own, until it is dropped.
struct Pending<'a>(&'a Document, VersionVector);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let mut replica = self.0.replica();
        replica.restoring.retain(|&id| self.1.get(id) == 0);
    }
}

#[allow(
    clippy::missing_errors_doc,
    reason = "the type documents the errors of all its methods"
)]
impl History {
    /// Restores the content of a version with a local edit, which the document's undo managers record. The relay stores one restore
    /// at a time, and keeps the replaced content as a version. Edits that are made during the call stay.
    pub async fn restore(&self, id: &str) -> Result<()> {
        while !self.try_restore(id, &[]).await? {}
        Ok(())
    }

    /// As [`Self::restore`], for the containers at these paths and everything in them.
    pub async fn restore_only(&self, id: &str, containers: &[Path]) -> Result<()> {
        while !containers.is_empty() && !self.try_restore(id, containers).await? {}
        Ok(())
    }

    /// Returns `false` if an erasure has changed the version, or the document has merged another restore that came first.
    async fn try_restore(&self, id: &str, only: &[Path]) -> Result<bool> {
        // Content that was just erased here must have left the version.
        self.saved().await?;
        let state = self.state(id).await?;
        let past = decode_state(&state)?;
        // A document that lacks a part of the version would get that part twice.
        self.wait_until(|version| version.includes(past.version()))
            .await?;
        // Edits that arrive from now on are concurrent with the restore, and so survive it.
        let mut prepared = None;
        self.0.commit_in(|replica| {
            let now_ms = clock::system().as_millis();
            prepared = Restore::prepare((&replica.doc, &past), only, random(), now_ms)?;
            let ids = prepared.iter().flat_map(|it| it.delta().to().iter());
            replica.restoring.extend(ids.map(|it| it.0));
            Ok(None)
        })?;
        let ids = prepared.as_ref().map(|it| it.delta().to().clone());
        let _pending = Pending(&self.0, ids.unwrap_or_default());
        // Listing ends the current version.
        self.saved().await?;
        let (list, query) = ((Method::GET, String::new()), vec![("limit", "1".into())]);
        let listing: Listing = self.json(list, query, Vec::new()).await?;
        let Some(restore) = prepared else {
            return Ok(true);
        };
        if self.0.read(|doc| restore.is_overtaken(doc.version())) {
            return Ok(false);
        }
        if listing.admits_restores && !self.admit(id, &restore, &state).await? {
            if self.state(id).await? == state {
                self.wait_until(|version| restore.is_overtaken(version))
                    .await?;
            }
            return Ok(false);
        }
        self.0.commit_in(|replica| {
            let mut applied = None;
            if !restore.is_in(replica.doc.version()) {
                applied = Some((restore.delta().clone(), replica.doc.merge(restore.delta())?));
            }
            restore.record_in(&mut replica.undo);
            Ok(applied)
        })?;
        Ok(true)
    }

    /// Asks the relay to store a restore of `state`. Returns `false` if another one or an erasure came first.
    async fn admit(&self, id: &str, restore: &Restore, state: &[u8]) -> Result<bool> {
        let route = (Method::PUT, route_of(id)? + "/restore");
        let query = vec![("checksum", checksum(state).to_string())];
        let stored = self.request(route, query, restore.delta().encode());
        match stored.await {
            Err(Error::History(error)) if error.code() == code::RESTORE_OVERTAKEN => Ok(false),
            // An older relay in front of the keeper, or a proxy, does not take the request. The edit then syncs like any other.
            Err(Error::History(error))
                if [code::BAD_REQUEST, code::HISTORY_UNSUPPORTED].contains(&error.code()) =>
            {
                Ok(true)
            }
            Err(error) => Err(error),
            Ok(_) => {
                // In a mesh, an upload that overtakes the keeper's copy would make the author look doubtful. If that copy does not
                // arrive, the caller applies its own.
                let _ = self.wait_until(|version| restore.is_in(version)).await;
                Ok(true)
            }
        }
    }

    /// Waits until the relay has sent the changes that make the document's version pass a test.
    async fn wait_until(&self, test: impl Fn(&VersionVector) -> bool) -> Result<()> {
        let deadline = Instant::now() + ARRIVAL_TIME;
        while !self.0.read(|doc| test(doc.version())) {
            if Instant::now() >= deadline {
                let problem =
                    "the history has changes that have not reached this device; retry later";
                return Err(Error::history(code::UNAVAILABLE, problem));
            }
            // The caller's executor may have no timer.
            let pause = self.0.transfer(|transfers, _| async move {
                tokio::time::sleep(ARRIVAL_POLL).await;
                transfers.online().await
            });
            pause.await?;
        }
        Ok(())
    }
}
