//! Editing many documents of a workspace with one call.

use anyhow::{Result, bail};
use driftwood_client::{Error, Keep, Repo};

use crate::support::{Relay, body, create_notes, run};

#[test]
fn update_edits_each_document_once_and_reports_progress_and_failures() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?;
        let notes = author.workspace("notes/").await?;
        create_notes(&author, 150)?;
        let mut names: Vec<String> = (0..150).map(|it| format!("notes/{it}")).collect();
        names.extend(["notes/0".into(), "other".into()]);

        // Spawning the update shows that its future is `Send`.
        let workspace = notes.clone();
        let (result, progress) = tokio::spawn(async move {
            let mut progress = Vec::new();
            let result = workspace
                .update_with(
                    names,
                    |edit, name| {
                        let index = if name.as_str() == "notes/7" { 999 } else { 0 };
                        edit.text("body").insert(index, "new ")
                    },
                    |it| progress.push((it.done, it.total)),
                )
                .await;
            (result, progress)
        })
        .await?;
        let Err(Error::Update(result)) = result else {
            bail!("the update did not fail: {result:?}");
        };
        assert!(progress.into_iter().eq((1..=151).map(|done| (done, 151))));
        assert_eq!(result.updated.len(), 149);
        assert!(matches!(
            &result.failed[..],
            [(name, Error::Edit(_)), (_, Error::OutsideWorkspace { .. })] if name == "notes/7"
        ));

        notes.synced().await?;
        let reader = relay.repo("b").await?;
        let copy = reader.workspace("notes/").await?;
        copy.synced().await?;
        for name in &result.updated {
            assert_eq!(body(&copy.open(name).await?), format!("new {name}"));
        }
        Ok(())
    })
}

#[test]
fn update_downloads_a_document_before_the_listing_has_arrived() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?;
        let originals = author.workspace("notes/").await?;
        create_notes(&author, 2)?;
        originals.delete("notes/1").await?;
        originals.synced().await?;

        let repo = relay.repo("b").await?;
        let notes = repo.workspace_with("notes/", Keep::Opened).await?;
        // The index is valid only in the downloaded texts.
        let result = notes
            .update(["notes/0", "notes/1"], |edit, _| {
                edit.text("body").insert(7, "!")
            })
            .await?;
        assert_eq!(result.updated.len(), 2);
        Ok(())
    })
}

#[test]
fn update_downloads_a_missing_document_or_fails_offline() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?;
        let originals = author.workspace("notes/").await?;
        create_notes(&author, 2)?;
        originals.synced().await?;

        let online = relay.repo("b").await?;
        let notes = online.workspace_with("notes/", Keep::Opened).await?;
        notes.synced().await?;
        // The index is valid only in the downloaded text.
        let result = notes
            .update(["notes/0"], |edit, _| edit.text("body").insert(7, "!"))
            .await?;
        assert_eq!(result.updated.len(), 1);
        online.close().await?;

        let offline = Repo::open(dir.join("b"))?;
        let notes = offline.workspace_with("notes/", Keep::Opened).await?;
        let result = notes
            .update(["notes/0", "notes/1"], |edit, _| {
                edit.text("body").insert(0, "?")
            })
            .await;
        let Err(Error::Update(result)) = result else {
            bail!("the update did not fail: {result:?}");
        };
        assert!(matches!(result.failed[..], [(_, Error::NotFound(_))]));
        assert_eq!(body(&notes.open("notes/0").await?), "?notes/0!");
        Ok(())
    })
}
