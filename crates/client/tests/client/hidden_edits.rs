//! Edits that a concurrent deletion hides.

use anyhow::Result;
use driftwood_client::{Event, Level};

use crate::support::{Relay, prepend, receive, run};

#[test]
fn the_author_of_a_hidden_edit_is_told_once_although_the_document_is_closed() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let ada = relay.repo("ada").await?;
        let mut ada_events = ada.events();
        let trip = ada.doc("trip").await?;
        trip.edit(|edit| edit.map("todos").map("1").set("title", "Milk"))?;
        trip.saved(Level::Relay).await?;
        let (bob, copy) = relay.offline_copy("bob").await?;
        copy.edit(|edit| edit.map("todos").map("1").set("done", true))?;
        bob.close().await?;
        trip.edit(|edit| edit.map("todos").delete("1"))?;
        trip.saved(Level::Relay).await?;
        let mut changes = trip.changes();

        for expected in [&["todos/1"][..], &[]] {
            let bob = driftwood_client::Repo::open(dir.join("bob"))?;
            let mut events = bob.events();
            bob.connect(&relay.url()).await?;
            bob.synced().await?;
            prepend(&bob.doc("trip").await?, "x")?;
            bob.synced().await?;
            bob.close().await?;
            let mut paths = Vec::new();
            while let Some(event) = events.try_next() {
                if let Event::EditHidden { document, edit } = event {
                    let done = edit.content.as_map().and_then(|it| it.get("done"));
                    assert_eq!((&document, done), (trip.name(), Some(&true.into())));
                    paths.push(edit.path.to_string());
                }
            }
            assert_eq!(paths, expected);
        }
        receive(&mut changes, |_| {
            trip.read(|doc| doc.hidden_edits().len() == 1)
        })
        .await;
        while let Some(event) = ada_events.try_next() {
            assert!(!matches!(event, Event::EditHidden { .. }));
        }
        Ok(())
    })
}
