//! What an upload tells other replicas about its changes.

use anyhow::{Context as _, Result};
use driftwood_client::Repo;
use driftwood_client::storage::Storage;

use crate::support::{Relay, body, prepend, run};

#[test]
fn an_upload_does_not_depend_on_changes_that_arrived_after_its_edits() -> Result<()> {
    for (edits, is_open) in [(2, false), (2, true), (1, true)] {
        run(async |dir| {
            let (relay, name) = (Relay::start(dir).await?, "trip".try_into()?);
            let last_delta = |storage: &Storage| {
                let mut deltas = storage.transaction()?.deltas(&name)?;
                deltas.pop().context("the log is empty")
            };
            let online = relay.repo("a").await?;
            let theirs = online.doc("trip").await?;
            prepend(&theirs, "Boots")?;
            online.synced().await?;
            let (offline, ours) = relay.offline_copy("b").await?;
            for _ in 0..edits {
                prepend(&ours, "!")?;
            }
            offline.close().await?;
            prepend(&theirs, "Map, ")?;
            online.synced().await?;

            // The connection ended after this download and before the upload.
            let download = last_delta(online.storage())?;
            let repo = Repo::open(dir.join("b"))?;
            let mut transaction = repo.storage().transaction()?;
            transaction.append(&name, &download)?;
            transaction.commit()?;
            let doc = repo.doc("trip").await?;
            let _doc = is_open.then_some(doc);
            let mut changes = theirs.changes();
            repo.connect(&relay.url()).await?;
            repo.synced().await?;

            while body(&theirs).len() < "Map, Boots".len() + edits {
                changes.next().await;
            }
            online.synced().await?;
            let upload = last_delta(online.storage())?;
            assert!(upload != download && !upload.from().includes(download.to()));
            Ok(())
        })?;
    }
    Ok(())
}
