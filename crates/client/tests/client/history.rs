//! The history on a real relay.

use anyhow::Result;
use driftwood_client::crdt::{Kind, Path, PathStep, UndoOptions, Value, VersionOp};
use driftwood_client::{Document, Error, Level, Options, Repo};

use crate::support::{Relay, body, prepend, run};

async fn start(dir: &std::path::Path) -> Result<Relay> {
    let mut relay = Relay::with_auth(dir).await?;
    relay.restart_with(&["--history", "trip"]).await?;
    Ok(relay)
}

async fn device(relay: &Relay, user: &str, right: &str) -> Result<(Repo, Document)> {
    let options = Options::default().token(relay.token(user, &format!("*:{right}"))?);
    let repo = relay.repo_with(user, options).await?;
    let doc = repo.doc("trip").await?;
    doc.synced().await?;
    Ok((repo, doc))
}

fn code<T>(result: driftwood_client::Result<T>) -> String {
    match result {
        Err(Error::History(error)) => error.code().to_owned(),
        Err(error) => error.to_string(),
        Ok(_) => "success".into(),
    }
}

#[test]
fn a_new_device_lists_reads_compares_and_restores_versions() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let (_ada, adas) = device(&relay, "ada", "write").await?;
        prepend(&adas, "🌊 Pack the tent")?;
        let draft = adas.history().name(Some("Draft"), None).await?;
        let (_bob, bobs) = device(&relay, "bob", "write").await?;
        bobs.edit(|it| it.text("body").replace(11..15, "map"))?;
        bobs.saved(Level::Relay).await?;

        let (_cy, doc) = device(&relay, "cy", "write").await?;
        let history = doc.history();
        let versions = history.list(10, None).await?;
        assert_eq!(
            (&versions[0].users[..], versions[0].verified, &versions[1..]),
            (&["bob".to_owned()][..], true, &[draft.clone()][..])
        );
        assert_eq!(
            history.list(10, Some(&versions[0].id)).await?,
            versions[1..]
        );
        assert_eq!(
            history.read(&draft.id).await?.text("body").to_string(),
            "🌊 Pack the tent"
        );
        let changes = history.diff(Some(&draft.id), &versions[0].id).await?;
        let changes: Vec<_> = changes
            .into_iter()
            .map(|it| (it.op, it.user, it.verified))
            .collect();
        let (removed, value) = ("tent".into(), "map".into());
        let ops = [
            VersionOp::Remove { start: 11, removed },
            VersionOp::Insert { start: 11, value },
        ];
        assert_eq!(changes, ops.map(|op| (op, Some("bob".to_owned()), true)));
        let blame = history.blame(&Path::root("body", Kind::Text)).await?;
        let blame: Vec<_> = blame
            .iter()
            .map(|it| (it.range.clone(), it.user.as_deref()))
            .collect();
        assert_eq!(blame, [(0..11, Some("ada")), (11..14, Some("bob"))]);

        let undo = doc.undo_manager(UndoOptions::default())?;
        history.restore(&draft.id).await?;
        assert_eq!(body(&doc), "🌊 Pack the tent");
        undo.undo()?;
        assert_eq!(body(&doc), "🌊 Pack the map");

        doc.edit(|edit| edit.text("body").insert(0, "Recent "))?;
        history.restore(&draft.id).await?;
        doc.saved(driftwood_client::Level::Relay).await?;
        let replaced = history.read(&history.list(2, None).await?[1].id).await?;
        assert_eq!(replaced.text("body").to_string(), "Recent 🌊 Pack the map");
        Ok(())
    })
}

#[test]
fn concurrent_restores_of_one_container_happen_once_and_keep_the_others() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let (_ada, adas) = device(&relay, "ada", "write").await?;
        prepend(&adas, "Pier")?;
        let draft = adas.history().name(Some("Draft"), None).await?;
        adas.edit(|it| it.text("body").replace(0..4, "Oops"))?;
        adas.edit(|it| it.list("comments").push("Why?"))?;
        adas.saved(Level::Relay).await?;
        let (_bob, bobs) = device(&relay, "bob", "write").await?;

        let (only, histories) = (
            [Path::root("body", Kind::Text)],
            [&adas, &bobs].map(Document::history),
        );
        let [first, second] = histories
            .each_ref()
            .map(|it| it.restore_only(&draft.id, &only));
        tokio::try_join!(first, second)?;
        tokio::try_join!(adas.saved(Level::Relay), bobs.saved(Level::Relay))?;
        let (_cy, doc) = device(&relay, "cy", "write").await?;
        assert_eq!(body(&doc), "Pier");
        assert_eq!(doc.read(|doc| doc.list("comments").len()), 1);
        Ok(())
    })
}

#[test]
fn differences_keep_values_and_paths_that_json_cannot_express() -> Result<()> {
    run(async |dir| {
        let relay = start(dir).await?;
        let (_ada, doc) = device(&relay, "ada", "write").await?;
        let lookalike = Value::Map([("$bytes".to_owned(), "AA==".into())].into_iter().collect());
        let value = Value::List(vec![
            Value::Bytes(vec![0, 255]),
            i64::MAX.into(),
            1.0.into(),
            f64::NEG_INFINITY.into(),
            lookalike,
        ]);
        let node = doc.edit(|it| {
            let node = it.tree("t").create(None, 0)?;
            it.tree("t")
                .data(node)
                .set("k", value.clone())
                .map(|()| node)
        })?;
        let version = doc.history().name(Some("v"), None).await?;
        let last = doc.history().diff(None, &version.id).await?.pop().unwrap();
        assert_eq!(last.path, [PathStep::Key("t".into()), PathStep::Node(node)]);
        assert_eq!(
            last.op,
            VersionOp::Set {
                key: "k".into(),
                value,
                removed: None
            }
        );
        Ok(())
    })
}

#[test]
fn each_refusal_has_its_own_code() -> Result<()> {
    run(async |dir| {
        let mut relay = start(dir).await?;
        let (ada, doc) = device(&relay, "ada", "write").await?;
        let (history, mut ids) = (doc.history(), Vec::new());
        for label in ["one", "two"] {
            prepend(&doc, label)?;
            ids.push(history.name(Some(label), None).await?.id);
        }
        assert_eq!(
            code(history.read("0123456789abcdef").await),
            "UNKNOWN_VERSION"
        );
        assert_eq!(code(history.read("../authors").await), "UNKNOWN_VERSION");
        assert_eq!(
            code(history.diff(Some(&ids[1]), &ids[0]).await),
            "BAD_REQUEST"
        );
        assert_eq!(code(history.forget(&ids[1]).await), "HISTORY_FORBIDDEN");
        assert_eq!(
            code(ada.doc("other").await?.history().list(1, None).await),
            "HISTORY_UNSUPPORTED"
        );
        let (_reader, readers) = device(&relay, "reader", "read").await?;
        assert_eq!(
            code(readers.history().list(1, None).await),
            "HISTORY_FORBIDDEN"
        );
        let (_admin, admins) = device(&relay, "admin", "admin").await?;
        assert_eq!(admins.history().forget(&ids[1]).await?, 1);
        assert_eq!(code(history.read(&ids[0]).await), "UNKNOWN_VERSION");
        assert_eq!(history.name(None, Some(&ids[1])).await?.label, None);

        relay.stop().await?;
        prepend(&doc, "offline")?;
        assert_eq!(code(history.name(Some("three"), None).await), "OFFLINE");
        Ok(())
    })
}
