//! Refilling a relay that has lost its data.

use std::path::Path;

use anyhow::Result;
use driftwood_client::{Options, Repo};

use crate::support::{body, create_notes, run, Relay};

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

async fn assert_refilled(relay: &Relay) -> Result<()> {
    let reader = relay.repo("reader").await?;
    let notes = reader.workspace("notes/").await?;
    notes.synced().await?;
    assert_eq!(notes.status().await?.stored, NOTES);
    assert_eq!(body(&notes.open("notes/299").await?), "notes/299");
    Ok(())
}

#[test]
fn a_repo_refills_an_emptied_relay_before_it_reports_being_synced() -> Result<()> {
    run(async |dir| {
        let relay = emptied_relay(dir).await?;
        relay.repo("a").await?.synced().await?;
        assert_refilled(&relay).await
    })
}

#[test]
fn a_workspace_refills_an_emptied_relay_before_it_reports_being_synced() -> Result<()> {
    run(async |dir| {
        let relay = emptied_relay(dir).await?;
        let repo = Repo::open(dir.join("a"))?;
        let notes = repo.workspace("notes/").await?;
        repo.connect(&relay.url()).await?;
        notes.synced().await?;
        assert_refilled(&relay).await
    })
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
