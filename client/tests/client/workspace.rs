//! Listing, downloading and deleting the documents under a prefix.

use anyhow::Result;
use driftwood_client::{
    ChangeKind, Connection, Error, ErrorCode, Keep, Level, Options, Repo, Workspace,
};

use crate::support::{body, create_notes, prepend, receive, run, Relay};

async fn names(workspace: &Workspace) -> Result<Vec<String>> {
    Ok(workspace
        .names()
        .await?
        .iter()
        .map(ToString::to_string)
        .collect())
}

#[test]
fn a_new_device_gets_every_document_for_offline_use() -> Result<()> {
    let count = if std::env::var_os("DRIFTWOOD_FULL_SCALE").is_some() {
        10_000
    } else {
        300
    };
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?;
        let notes = author.workspace("notes/").await?;
        create_notes(&author, count)?;
        prepend(&author.doc("other").await?, "outside")?;
        author.synced().await?;
        relay
            .repo("b")
            .await?
            .workspace("notes/")
            .await?
            .synced()
            .await?;

        let repo = Repo::open(dir.join("b"))?;
        let copy = repo.workspace("notes/").await?;
        let status = copy.status().await?;
        assert_eq!(
            (status.documents, status.stored, status.unsent),
            (count, count, 0)
        );
        assert_eq!(body(&copy.open("notes/299").await?), "notes/299");
        assert!(matches!(
            copy.open("other").await,
            Err(Error::OutsideWorkspace { .. })
        ));

        prepend(&notes.open("notes/7").await?, "new ")?;
        notes.synced().await?;
        relay.restart().await?;
        repo.connect(&relay.url()).await?;
        copy.synced().await?;
        let stored = repo.storage().transaction()?.read(&"notes/7".try_into()?)?;
        assert_eq!(stored.text("body").to_string(), "new notes/7");
        Ok(())
    })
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
fn a_deletion_reaches_other_devices_unless_an_offline_edit_restores_the_document() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (a, b) = (relay.repo("a").await?, relay.repo("b").await?);
        create_notes(&a, 3)?;
        a.synced().await?;
        let (here, there) = (a.workspace("notes/").await?, b.workspace("notes/").await?);
        there.synced().await?;
        b.close().await?;
        prepend(
            &Repo::open(dir.join("b"))?.doc("notes/0").await?,
            "offline ",
        )?;

        here.delete("notes/0").await?;
        here.delete("notes/1").await?;
        here.discard("notes/2").await?;
        here.synced().await?;
        assert!(names(&here).await?.is_empty());

        let mut changes = here.changes();
        let there = relay.repo("b").await?.workspace("notes/").await?;
        receive(&mut changes, |it| it.kind == ChangeKind::Restored).await;
        for workspace in [&there, &here] {
            workspace.synced().await?;
            assert_eq!(names(workspace).await?, ["notes/0"]);
            assert_eq!(body(&workspace.open("notes/0").await?), "offline notes/0");
            assert_eq!(body(&workspace.open("notes/2").await?), "");
        }
        there.restore("notes/1").await?;
        receive(&mut changes, |it| it.kind == ChangeKind::Restored).await;
        assert_eq!(body(&here.open("notes/1").await?), "notes/1");
        Ok(())
    })
}

#[test]
fn token_grants_limit_which_documents_can_be_listed_and_deleted() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let login = async |user, grant| {
            relay
                .repo_with(user, Options::default().token(relay.token(user, grant)?))
                .await
        };
        let (writer, reader) = (
            login("ada", "*:write").await?,
            login("bo", "notes/1:read").await?,
        );
        writer.track(create_notes(&writer, 2)?, Level::Relay);
        writer.synced().await?;
        let notes = reader.workspace("notes/").await?;
        notes.synced().await?;
        assert_eq!(names(&notes).await?, ["notes/1"]);
        for refused in [
            notes.delete("notes/1").await,
            reader.workspace("other/").await?.synced().await,
        ] {
            assert_eq!(
                refused.map_err(|it| it.code()),
                Err(Some(ErrorCode::Forbidden))
            );
        }

        let mut changes = notes.changes();
        writer.workspace("notes/").await?.delete("notes/1").await?;
        receive(&mut changes, |it| it.kind == ChangeKind::Deleted).await;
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
