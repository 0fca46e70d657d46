//! Plain documents with reserved names, and programs without keys.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use driftwood_client::crdt::{Doc, Dot, ReplicaId, VersionVector};
use driftwood_client::driver::{Client, Host, Notice, Refusal};
use driftwood_client::storage::Storage;
use driftwood_client::{DocumentName, ErrorCode, Level, Options, Repo};
use driftwood_sync::{Config, Input, LinkId, NodeId, Role};

use super::secrecy::Recorder;
use super::{PLAN, SCOPE, SIBLING, code, device, download, new_vault, offline_device, upload};
use crate::support::{Relay, prepend, run};

async fn plain_relay(dir: &Path) -> Result<Relay> {
    let mut relay = Relay::start(dir).await?;
    relay.restart_with(&["--plain-prefix", SCOPE]).await?;
    Ok(relay)
}

fn plain() -> Options {
    Options::default().plain_prefix(SCOPE)
}

fn store(storage: &Storage, name: &str, text: &str) -> driftwood_client::Result<()> {
    let (mut transaction, name) = (storage.transaction()?, DocumentName::new(name)?);
    let lease = transaction.lease()?;
    let mut doc = transaction.load(&name, &lease)?;
    let mut edit = doc.edit(0);
    edit.text("body").insert(0, text)?;
    transaction.append(&name, &edit.commit())?;
    transaction.commit()
}

#[test]
fn an_encrypted_copy_is_stored_only_with_its_vault() -> Result<()> {
    run(async |dir| {
        let vault = new_vault();
        assert_eq!(
            code(store(&Storage::open(dir.join("c"))?, PLAN, "text")),
            "KEY_MISSING"
        );
        let importer = offline_device(dir, "c", &vault)?;
        store(importer.storage(), PLAN, "text")?;
        Ok(())
    })
}

#[test]
fn a_plain_prefix_syncs_a_reserved_name_which_a_device_with_a_vault_refuses() -> Result<()> {
    run(async |dir| {
        let relay = plain_relay(dir).await?;
        let writer = relay.repo_with("a", plain()).await?;
        let doc = upload(&writer, PLAN, "text").await?;
        assert!(!doc.is_encrypted());
        assert_eq!(doc.attach("file").await?.key(), None);
        let reader = relay.repo_with("b", plain()).await?;
        for prefix in ["", SCOPE] {
            let notes = reader.workspace(prefix).await?;
            notes.synced().await?;
            assert_eq!(
                notes.names().await?,
                [notes.open(PLAN).await?.name().clone()]
            );
        }
        assert_eq!(download(&reader, PLAN).await?, "text");
        let keyed = relay.repo_with("c", plain().vault(&new_vault())).await?;
        assert_eq!(code(download(&keyed, PLAN).await), "DECRYPTION_FAILED");
        Ok(())
    })
}

#[test]
fn a_plain_prefix_never_uploads_a_copy_that_was_stored_as_encrypted() -> Result<()> {
    run(async |dir| {
        let (relay, folder) = (plain_relay(dir).await?, dir.join("a"));
        let recorder = Recorder::start(&relay).await?;
        store(
            &Storage::open(&folder)?.with_plain_prefix(SCOPE),
            SIBLING,
            "legacy",
        )?;
        // A release without encryption writes no markers.
        std::fs::remove_dir_all(folder.join("plain"))?;
        let running = Repo::open_with(&folder, plain())?;
        running.connect(&recorder.url).await?;
        let _open = running.doc(PLAN).await?;
        running.synced().await?;

        let keyed = offline_device(dir, "a", &new_vault())?;
        assert_eq!(code(keyed.doc(SIBLING).await), "DECRYPTION_FAILED");
        for name in [PLAN, "team.e2ee/new"] {
            prepend(&keyed.doc(name).await?, "private")?;
        }
        keyed.close().await?;
        store(&Storage::open(&folder)?, SIBLING, "edited ")?;
        for repo in [running, Repo::open_with(&folder, plain())?] {
            repo.connect(&recorder.url).await?;
            assert_eq!(code(repo.synced().await), "KEY_MISSING");
            assert_eq!(code(repo.doc("team.e2ee/new").await), "KEY_MISSING");
            repo.doc(SIBLING).await?.saved(Level::Relay).await?;
        }
        assert!(recorder.has_seen("edited ") && !recorder.has_seen("private"));
        Ok(())
    })
}

#[test]
fn a_vault_never_seals_a_copy_that_was_stored_as_plain() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = Repo::open_with(dir.join("a"), plain())?;
        let doc = repo.doc(PLAN).await?;
        prepend(&doc, "forged")?;
        assert_eq!(code(repo.add_vault(&vault).await), "DECRYPTION_FAILED");
        assert!(!doc.is_encrypted());
        repo.close().await?;

        let keyed = offline_device(dir, "a", &vault)?;
        let recorder = Recorder::start(&relay).await?;
        keyed.connect(&recorder.url).await?;
        upload(&keyed, SIBLING, "text").await?;
        assert_eq!(code(keyed.synced().await), "DECRYPTION_FAILED");
        assert_eq!(code(keyed.doc(PLAN).await), "DECRYPTION_FAILED");
        assert!(!recorder.has_seen("forged"));
        assert_eq!(
            download(&device(&relay, "b", &vault).await?, PLAN).await?,
            ""
        );
        Ok(())
    })
}

/// One stored document, and the first problem that was reported.
struct Stored(Doc, Option<ErrorCode>);

impl Host for Stored {
    fn merge(&mut self, _: &DocumentName, _: &Arc<[u8]>, _: LinkId) -> Result<(), Refusal> {
        unreachable!("the relay has no other changes")
    }

    fn append(
        &mut self,
        _: &DocumentName,
        _: &Arc<[u8]>,
        _: &VersionVector,
    ) -> Result<(), ErrorCode> {
        unreachable!("there are no new changes")
    }

    fn flush(&mut self) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn load(
        &mut self,
        _: &DocumentName,
        since: &VersionVector,
        _: &[Dot],
    ) -> Result<Vec<Arc<[u8]>>, ErrorCode> {
        Ok(vec![self.0.delta_since(since).encode().into()])
    }

    fn notice(&mut self, notice: Notice) {
        if let Notice::Problem { error, .. } = notice {
            self.1.get_or_insert(error.code);
        }
    }
}

#[test]
fn the_low_level_client_uploads_a_reserved_name_only_with_the_setting() -> Result<()> {
    run(async |dir| {
        let (relay, name) = (plain_relay(dir).await?, DocumentName::new(PLAN)?);
        let recorder = Recorder::start(&relay).await?;
        for is_plain in [false, true] {
            let mut doc = Doc::new(ReplicaId::new(1));
            doc.edit(0).text("body").insert(0, "private")?;
            let version = doc.edit(0).commit().to().clone();
            let mut client = Client::new(Config::new(Role::Client, NodeId(1)), Stored(doc, None));
            if is_plain {
                client.allow_plain_prefix(SCOPE);
            }
            client.handle(Input::Open {
                document: name.clone(),
                version,
                own: None,
            });
            client.dial(&recorder.url)?;
            while client.host().1.is_none() && client.node().saved(&name, Level::Relay).is_empty() {
                client.step().await;
            }
            assert_eq!(
                client.close().await.1,
                (!is_plain).then_some(ErrorCode::KEY_MISSING)
            );
            assert_eq!(recorder.has_seen("private"), is_plain);
        }
        Ok(())
    })
}
