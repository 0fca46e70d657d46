//! A loss of access removes a document from the data folder, and keeps its unsent work.

use std::path::Path;

use anyhow::Result;
use driftwood_client::{DocumentName, ErrorCode, Event, Level, Options, Repo};

use crate::support::{Relay, body, prepend, receive, run};

/// Returns whether any file under a folder has a text.
fn holds(path: &Path, text: &str) -> Result<bool> {
    if path.is_file() {
        let bytes = std::fs::read(path)?;
        return Ok(bytes.windows(text.len()).any(|it| it == text.as_bytes()));
    }
    let mut entries = std::fs::read_dir(path)?;
    entries.try_fold(false, |has, it| Ok(has || holds(&it?.path(), text)?))
}

#[test]
fn revoked_copy_leaves_the_folder_and_its_unsent_work_can_be_retried() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let (wide, narrow) = (
            relay.token("ben", "*:write")?,
            relay.token("ben", "help:read")?,
        );
        let repo = relay
            .repo_with("b", Options::default().token(&wide))
            .await?;
        let doc = repo.doc("trip").await?;
        doc.journal().await?;
        prepend(&doc, "Secret")?;
        doc.attach("Old map").await?;
        doc.saved(Level::Relay).await?;

        repo.disconnect();
        repo.set_token(&narrow);
        prepend(&doc, "Draft ")?;
        let file = doc.attach("New map").await?;
        doc.edit(|edit| edit.map("files").set("map", &file))?;
        let mut events = repo.events();
        repo.connect(&relay.url()).await?;
        receive(
            &mut events,
            |it| matches!(it, Event::Refused(it) if !it.applied),
        )
        .await;
        assert_eq!(body(&doc), "");
        let error = repo.refused().await?[0].retry().await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::Forbidden));
        drop(doc);
        repo.close().await?;

        let folder = dir.join("b");
        let kept = ["Secret", "Old map", "Draft", "New map"].map(|it| holds(&folder, it).ok());
        assert_eq!(kept, [false, false, true, true].map(Some));
        let repo = Repo::open_with(&folder, Options::default().token(&wide))?;
        let name = DocumentName::new("trip")?;
        assert!(repo.storage().transaction()?.is_revoked(&name)?);

        repo.connect(&relay.url()).await?;
        repo.refused().await?[0].retry().await?;
        repo.synced().await?;
        assert!(!repo.storage().transaction()?.is_revoked(&name)?);
        let reader = relay
            .repo_with("c", Options::default().token(&wide))
            .await?;
        let doc = reader.doc("trip").await?;
        assert_eq!(body(&doc), "Draft Secret");
        assert!(doc.relay_has_attachment(&file).await?);
        Ok(())
    })
}

#[test]
fn waits_end_when_a_revocation_removes_a_copy_without_unsent_work() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let options = Options::default().token(&relay.token("ben", "*:write")?);
        let repo = relay.repo_with("b", options).await?;
        let doc = repo.doc("trip").await?;
        prepend(&doc, "Secret")?;
        doc.saved(Level::Relay).await?;

        let (stored, uploaded) = (doc.saved(Level::Local), doc.saved(Level::Relay));
        let mut events = repo.events();
        repo.set_token(&relay.token("ben", "help:read")?);
        receive(&mut events, |_| body(&doc).is_empty()).await;
        stored.await?;
        assert_eq!(
            uploaded.await.unwrap_err().code(),
            Some(ErrorCode::Forbidden)
        );
        Ok(())
    })
}
