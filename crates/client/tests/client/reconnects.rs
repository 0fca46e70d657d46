//! A repo's status and waits while its connection changes.

use std::time::Duration;

use anyhow::Result;
use driftwood_client::{Connection, Event, Level, Options, Repo};
use futures_util::FutureExt as _;

use crate::support::{Relay, body, create_notes, prepend, receive, run};

#[test]
fn a_first_download_skips_the_backoff_delay() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?;
        create_notes(&author, 1)?;
        author.synced().await?;
        author.close().await?;
        relay.stop().await?;

        let repo = Repo::open(dir.join("b"))?;
        let mut events = repo.events();
        repo.connect(&relay.url()).await?;
        receive(&mut events, |it| {
            matches!(it, Event::Connection(Connection::Offline { retry_in, .. })
                if *retry_in >= Some(Duration::from_secs(1)))
        })
        .await;
        relay.restart().await?;
        let note = repo.doc("notes/0").await?;
        assert_eq!(body(&note), "notes/0");
        Ok(())
    })
}

#[test]
fn after_a_move_nothing_is_saved_until_the_new_relay_has_it() -> Result<()> {
    run(async |dir| {
        let (old, mut new) = (
            Relay::start(dir).await?,
            Relay::start(&dir.join("new")).await?,
        );
        let repo = old.repo("a").await?;
        create_notes(&repo, 2)?;
        prepend(&repo.doc("trip").await?, "Boots")?;
        repo.synced().await?;
        repo.close().await?;
        new.stop().await?;

        let repo = Repo::open_with(dir.join("a"), Options::default().new_relay(true))?;
        let early = repo.doc("trip").await?;
        repo.connect(&new.url()).await?;
        let late = repo.doc("notes/0").await?;
        let mut saves = [&early, &late].map(|it| Box::pin(it.saved(Level::Relay)));
        for save in &mut saves {
            assert!(save.now_or_never().is_none());
        }
        let documents = repo.status().await?.documents;
        assert_eq!(documents.len(), 3);
        for (name, status) in documents {
            assert!(status.saved < Some(Level::Relay), "{name}: {status:?}");
            assert!(status.unsent > 0, "{name}: {status:?}");
        }
        for save in &mut saves {
            assert!(save.now_or_never().is_none());
        }

        new.restart().await?;
        for save in saves {
            save.await?;
        }
        let reader = new.repo("b").await?;
        assert_eq!(body(&reader.doc("trip").await?), "Boots");
        repo.synced().await?;
        assert_eq!(body(&reader.doc("notes/1").await?), "notes/1");
        Ok(())
    })
}
