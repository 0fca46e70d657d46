//! Workspace options that only the Rust tests cover. `relay/e2e/contract` tests what both clients share.

use anyhow::Result;
use driftwood_client::{ChangeKind, Connection, Error, Keep, Level, Options, Repo, Workspace};

use crate::support::{Relay, body, create_notes, prepend, receive, run};

async fn names(workspace: &Workspace) -> Result<Vec<String>> {
    Ok(workspace
        .names()
        .await?
        .iter()
        .map(ToString::to_string)
        .collect())
}

#[test]
fn keep_opened_mode_lists_all_names_but_updates_only_stored_documents() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (author, repo) = (relay.repo("a").await?, relay.repo("b").await?);
        create_notes(&author, 2)?;
        author.synced().await?;
        let notes = repo.workspace_with("notes/", Keep::Opened).await?;
        notes.open("notes/0").await?.synced().await?;
        notes.synced().await?;
        let mut changes = notes.changes();
        prepend(&author.doc("notes/0").await?, "new ")?;
        receive(&mut changes, |it| it.kind == ChangeKind::Changed).await;
        notes.synced().await?;
        repo.close().await?;

        let notes = Repo::open(dir.join("b"))?.workspace("notes/").await?;
        assert_eq!(names(&notes).await?, ["notes/0", "notes/1"]);
        assert_eq!(notes.status().await?.stored, 1);
        assert_eq!(body(&notes.open("notes/0").await?), "new notes/0");
        assert!(matches!(
            notes.delete("notes/1").await,
            Err(Error::NotFound(_))
        ));
        Ok(())
    })
}

#[test]
fn stored_documents_open_and_are_deleted_while_the_token_callback_hangs() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let options = Options::default().token_callback(std::future::pending::<Result<String>>);
        let repo = relay.repo_with("a", options).await?;
        let notes = repo.workspace("notes/").await?;
        let note = notes.open("notes/a").await?;
        prepend(&note, "Boots")?;
        note.saved(Level::Local).await?;
        notes.delete("notes/a").await?;
        assert!(names(&notes).await?.is_empty());
        // The state would be `Offline` if the deletion had waited for the callback's timeout.
        assert_eq!(repo.status().await?.connection, Connection::Connecting);
        Ok(())
    })
}
