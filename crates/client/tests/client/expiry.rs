//! Documents that a relay expires, and files that must not reach it.

use std::fs;

use anyhow::Result;
use driftwood_client::{Error, Event, Level, Repo};

use crate::support::{Relay, body, prepend, receive, run};

#[test]
fn an_offline_edit_returns_after_an_expiry_and_recover_brings_back_the_rest() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--expire", ":deleted=1s"]).await?;
        let ada = relay.repo("ada").await?;
        let (all, trip) = (ada.workspace("").await?, ada.doc("trip").await?);
        prepend(&trip, "Milk and bread")?;
        trip.saved(Level::Relay).await?;
        let (bob, copy) = relay.offline_copy("bob").await?;
        copy.edit(|edit| edit.text("body").insert(4, ", eggs"))?;
        let mut changes = trip.changes();
        all.delete("trip").await?;
        receive(&mut changes, |_| body(&trip).is_empty()).await;

        let mut events = bob.events();
        bob.connect(&relay.url()).await?;
        receive(&mut events, |it| matches!(it, Event::Expired(_))).await;
        receive(&mut changes, |_| body(&trip) == ", eggs").await;
        assert!(!all.recover("trip").await?);
        bob.close().await?;

        let bob = relay.repo("bob").await?;
        let notes = bob.workspace("").await?;
        assert_eq!(notes.expired().await?, [trip.name().clone()]);
        let file = fs::read_dir(dir.join("bob/expired"))?
            .next()
            .unwrap()?
            .path();
        let bytes = fs::read(&file)?;
        fs::write(&file, &bytes[1..])?;
        assert!(matches!(
            notes.recover("trip").await,
            Err(Error::Damaged { .. })
        ));
        fs::write(&file, bytes)?;
        assert!(notes.recover("trip").await?);
        receive(&mut changes, |_| body(&trip) == "Milk, eggs and bread").await;
        assert!(notes.expired().await?.is_empty() && !notes.recover("trip").await?);
        Ok(())
    })
}

#[test]
fn two_devices_that_recover_offline_end_with_the_content_once() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--expire", ":deleted=1s"]).await?;
        let ada = relay.repo("ada").await?;
        let trip = ada.doc("trip").await?;
        prepend(&trip, "Milk")?;
        trip.saved(Level::Relay).await?;
        let others = [
            relay.offline_copy("bob").await?,
            relay.offline_copy("cy").await?,
        ];
        let mut changes = trip.changes();
        ada.workspace("").await?.delete("trip").await?;
        receive(&mut changes, |_| body(&trip).is_empty()).await;
        ada.close().await?;

        for (repo, copy) in &others {
            copy.edit(|edit| edit.counter("visits").add(1))?;
            repo.connect(&relay.url()).await?;
            copy.synced().await?;
            repo.disconnect();
        }
        for (repo, copy) in &others {
            assert!(repo.workspace("").await?.recover("trip").await?);
            assert_eq!(body(copy), "Milk");
        }
        for (repo, _) in &others {
            repo.connect(&relay.url()).await?;
            repo.synced().await?;
        }
        let (_dee, doc) = relay.offline_copy("dee").await?;
        assert_eq!(body(&doc), "Milk");
        Ok(())
    })
}

#[test]
fn offline_edits_join_the_recovery_of_another_device() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.restart_with(&["--expire", ":deleted=1s"]).await?;
        let ada = relay.repo("ada").await?;
        let trip = ada.doc("trip").await?;
        prepend(&trip, "Pay 10 euros. PIN 1234")?;
        trip.saved(Level::Relay).await?;
        let (bob, first) = relay.offline_copy("bob").await?;
        let (cy, late) = relay.offline_copy("cy").await?;
        first.edit(|edit| edit.counter("visits").add(1))?;
        late.edit(|edit| edit.text("body").erase(13..22))?;
        late.edit(|edit| edit.text("body").insert(6, "00"))?;
        let mut changes = trip.changes();
        ada.workspace("").await?.delete("trip").await?;
        receive(&mut changes, |_| body(&trip).is_empty()).await;

        bob.connect(&relay.url()).await?;
        first.synced().await?;
        assert!(bob.workspace("").await?.recover("trip").await?);
        receive(&mut changes, |_| body(&trip).contains("PIN")).await;
        cy.connect(&relay.url()).await?;
        receive(&mut changes, |_| !body(&trip).contains("PIN")).await;
        let notes = cy.workspace("").await?;
        assert!(notes.recover("trip").await?);
        receive(&mut changes, |_| body(&trip) == "Pay 1000 euros.").await;
        assert!(notes.expired().await?.is_empty());
        Ok(())
    })
}

#[test]
fn a_new_device_downloads_a_deleted_document_only_when_it_restores_it() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let ada = relay.repo("ada").await?;
        prepend(&ada.doc("trip").await?, "Milk")?;
        ada.workspace("").await?.delete("trip").await?;
        ada.synced().await?;

        let bob = relay.repo("bob").await?;
        let notes = bob.workspace("").await?;
        notes.synced().await?;
        assert_eq!(notes.status().await?.stored, 0);
        notes.restore("trip").await?;
        assert_eq!(body(&notes.open("trip").await?), "Milk");
        assert_eq!(notes.names().await?.len(), 1);
        Ok(())
    })
}

#[test]
fn erasing_a_reference_or_discarding_its_document_cancels_the_upload() -> Result<()> {
    run(async |dir| {
        let repo = Repo::open(dir.join("ada"))?;
        let notes = repo.workspace("").await?;
        for name in ["erase", "delete", "discard"] {
            let doc = repo.doc(name).await?;
            let file = doc.attach(name.as_bytes().to_vec()).await?;
            doc.edit(|edit| edit.map("files").set("photo", &file))?;
            doc.saved(Level::Local).await?;
            match name {
                "erase" => drop(doc.edit(|edit| edit.map("files").erase("photo"))?),
                "delete" => drop(doc.edit(|edit| edit.map("files").delete("photo"))?),
                _ => notes.discard(name).await?,
            }
        }
        repo.close().await?;
        let unsent = repo.storage().unsent_attachments()?;
        assert_eq!(
            unsent.keys().map(ToString::to_string).collect::<Vec<_>>(),
            ["delete"]
        );
        Ok(())
    })
}
