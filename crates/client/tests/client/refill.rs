//! Refilling a relay that has lost its data.

use std::path::Path;

use anyhow::Result;
use driftwood_client::Options;

use crate::support::{Relay, create_notes, run};

const NOTES: usize = 300;

/// Uploads notes from the device `a`, and then gives the relay an empty data folder.
async fn emptied_relay(dir: &Path) -> Result<Relay> {
    let mut relay = Relay::start(dir).await?;
    let repo = relay.repo("a").await?;
    create_notes(&repo, NOTES)?;
    repo.synced().await?;
    repo.close().await?;
    relay.config.data = dir.join("empty");
    relay.restart().await?;
    Ok(relay)
}

#[test]
fn a_selective_repo_drops_the_acknowledgements_of_documents_that_it_does_not_sync() -> Result<()> {
    run(async |dir| {
        let relay = emptied_relay(dir).await?;
        let repo = relay
            .repo_with("a", Options::default().sync_all(false))
            .await?;
        repo.doc("notes/0").await?.synced().await?;
        repo.synced().await?;
        let storage = repo.storage().clone();
        repo.close().await?;
        let transaction = storage.transaction()?;
        assert!(transaction.acknowledged(&"notes/1".try_into()?).is_empty());
        assert!(!transaction.acknowledged(&"notes/0".try_into()?).is_empty());
        Ok(())
    })
}
