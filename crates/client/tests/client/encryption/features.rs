//! Workspaces, presence, journals, removals and imports in encrypted documents.

use anyhow::Result;
use driftwood_client::Level;
use driftwood_client::crdt::{Doc, MapEdit, Path, ReplicaId};

use super::{PLAN, SCOPE, code, device, download, new_vault, offline_device, until, upload};
use crate::support::{Relay, body, prepend, run};

#[test]
fn a_workspace_above_the_scope_omits_encrypted_documents() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (writer, other) = (
            device(&relay, "a", &new_vault()).await?,
            relay.repo("b").await?,
        );
        for name in [PLAN, "team/plan"] {
            upload(&writer, name, "text").await?;
        }
        for (repo, prefix) in [(&writer, ""), (&writer, "team"), (&other, "")] {
            let notes = repo.workspace(prefix).await?;
            notes.synced().await?;
            assert_eq!(notes.names().await?, ["team/plan".try_into()?]);
            assert_eq!(code(notes.open(PLAN).await), "KEY_MISSING");
        }
        Ok(())
    })
}

#[test]
fn presence_is_limited_to_3900_bytes() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let doc = device(&relay, "a", &vault).await?.doc(PLAN).await?;
        let copy = device(&relay, "b", &vault).await?.doc(PLAN).await?;
        assert_eq!(code(doc.set_presence([7; 3_901])), "LIMIT_PRESENCE");
        doc.set_presence([7; 3_900])?;
        until(async || Ok(copy.peers().await?.values().any(|it| **it == [7; 3_900]))).await
    })
}

#[test]
fn the_journal_keeps_versions_across_a_reseal() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = upload(&device(&relay, "a", &new_vault()).await?, PLAN, "draft").await?;
        let journal = doc.journal().await?;
        journal.name("first").await?;
        doc.reseal().await?;
        prepend(&doc, "second ")?;
        assert_eq!(journal.at("first").await?.text("body").to_string(), "draft");
        Ok(())
    })
}

#[test]
fn an_offline_edit_merges_after_an_erasure_or_a_discard_has_replaced_the_log() -> Result<()> {
    for discards in [false, true] {
        run(async |dir| {
            let (relay, vault) = (Relay::start(dir).await?, new_vault());
            let repo = device(&relay, "a", &vault).await?;
            let doc = upload(&repo, PLAN, &"long text ".repeat(1_000)).await?;
            download(&device(&relay, "b", &vault).await?, PLAN).await?;
            let away = offline_device(dir, "b", &vault)?;
            away.doc(PLAN)
                .await?
                .edit(|edit| edit.text("body").insert(500, "late"))?;
            if discards {
                repo.workspace(SCOPE).await?.discard(PLAN).await?;
            } else {
                doc.edit(|edit| MapEdit::from(edit.at(&Path::top())).erase("body"))?;
            }
            doc.saved(Level::Relay).await?;
            away.connect(&relay.url()).await?;
            away.synced().await?;
            until(async || Ok(body(&doc) == "late")).await?;
            let late = device(&relay, "c", &vault).await?;
            assert_eq!(download(&late, PLAN).await?, "late");
            let notes = late.workspace(SCOPE).await?;
            until(async || Ok((1..2_000).contains(&notes.status().await?.bytes))).await
        })?;
    }
    Ok(())
}

#[test]
fn an_import_without_tombstones_stores_an_edit_that_needs_them() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let mut source = Doc::new(ReplicaId::new(1));
        source.edit(0).text("body").insert(0, "kept removed")?;
        let older = source.edit(0).commit();
        source.edit(0).text("body").delete(5..12)?;
        let _ = source.edit(0).commit();
        assert_eq!(source.collect_garbage(0, 0, &[]), 7);
        let (importer, away) = (
            device(&relay, "a", &vault).await?,
            offline_device(dir, "b", &vault)?,
        );
        importer.doc(PLAN).await?.merge(source.whole())?;
        importer.synced().await?;
        let copy = away.doc(PLAN).await?;
        copy.merge(older)?;
        copy.edit(|edit| edit.text("body").insert(8, "late"))?;
        away.connect(&relay.url()).await?;
        away.synced().await?;

        assert_eq!(
            download(&device(&relay, "c", &vault).await?, PLAN).await?,
            "kept late"
        );
        until(async || {
            let stored = importer.storage().transaction()?.read(copy.name())?;
            Ok(stored.text("body").to_string() == "kept late")
        })
        .await
    })
}
