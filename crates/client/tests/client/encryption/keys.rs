//! Missing keys, rotation, sharing and passphrases.

use anyhow::Result;
use driftwood_client::crdt::codec::sealed::Sealed;
use driftwood_client::{ErrorCode, Event, Level, Repo, Vault, generate_key};
use driftwood_store::{LogStore, Store as _};

use super::{
    PLAN, SCOPE, SIBLING, code, device, download, new_vault, offline_device, refer, referred_file,
    until, upload,
};
use crate::support::{Relay, body, prepend, receive, run};

/// Adds a writing key, and returns a vault with only that key.
fn rotate(vault: &Vault) -> Result<Vault> {
    let newest = new_vault();
    vault.set_keys([newest.keys(), vault.keys()].concat())?;
    Ok(newest)
}

#[test]
fn without_its_vault_a_repo_opens_and_uploads_nothing_until_the_vault_is_added() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = offline_device(dir, "a", &vault)?;
        let doc = repo.doc(PLAN).await?;
        prepend(&doc, "offline")?;
        refer(&doc, &doc.attach("file").await?)?;
        repo.close().await?;

        let repo = relay.repo("a").await?;
        let error = repo.doc(PLAN).await.expect_err("there is no vault");
        assert_eq!(error.code(), Some(ErrorCode::KEY_MISSING));
        assert!(error.to_string().contains("plain_prefix"), "{error}");
        assert_eq!(code(repo.workspace(SCOPE).await), "KEY_MISSING");
        assert_eq!(code(repo.synced().await), "KEY_MISSING");
        assert_eq!(
            download(&device(&relay, "b", &vault).await?, PLAN).await?,
            ""
        );
        let above = repo.workspace("").await?;
        above.synced().await?;
        assert_eq!(above.status().await?.unsent, 0);

        repo.add_vault(&vault).await?;
        repo.synced().await?;
        assert!(repo.storage().unsent_attachments()?.is_empty());
        assert_eq!(
            download(&device(&relay, "c", &vault).await?, PLAN).await?,
            "offline"
        );
        Ok(())
    })
}

#[test]
fn an_outdated_device_uploads_nothing_until_it_has_the_new_key_which_suffices_after_a_reseal()
-> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let outdated = Vault::new(SCOPE, vault.keys())?;
        let doc = upload(&device(&relay, "a", &vault).await?, PLAN, "old").await?;
        download(&device(&relay, "b", &outdated).await?, PLAN).await?;
        let away = offline_device(dir, "b", &outdated)?;
        let (copy, mut events) = (away.doc(PLAN).await?, away.events());
        copy.edit(|edit| edit.text("body").insert(3, " offline"))?;
        let newest = rotate(&vault)?;
        prepend(&doc, "new ")?;
        doc.saved(Level::Relay).await?;

        away.connect(&relay.url()).await?;
        assert_eq!(code(copy.synced().await), "KEY_MISSING");
        assert_eq!(code(copy.saved(Level::Relay).await), "KEY_MISSING");
        assert_eq!(code(copy.reseal().await), "KEY_MISSING");
        receive(&mut events, |it| matches!(it, Event::Error { error, .. } if error.code() == Some(ErrorCode::KEY_MISSING))).await;
        assert_eq!(
            download(&device(&relay, "c", &vault).await?, PLAN).await?,
            "new old"
        );

        outdated.set_keys(vault.keys())?;
        copy.saved(Level::Relay).await?;
        until(async || Ok(body(&doc) == "new old offline")).await?;
        assert_eq!(
            code(download(&device(&relay, "d", &newest).await?, PLAN).await),
            "KEY_MISSING"
        );
        doc.reseal().await?;
        assert_eq!(
            download(&device(&relay, "e", &newest).await?, PLAN).await?,
            "new old offline"
        );
        Ok(())
    })
}

#[test]
fn new_keys_apply_to_the_next_edit_in_every_repo() -> Result<()> {
    run(async |dir| {
        let (mut relay, vault) = (Relay::start(dir).await?, new_vault());
        let docs = [
            upload(&device(&relay, "a", &vault).await?, PLAN, "a").await?,
            upload(&device(&relay, "b", &vault).await?, SIBLING, "b").await?,
        ];
        let mut versions = Vec::new();
        for _ in 0..15 {
            // The engines are busy with these edits while the keys change.
            docs.iter().try_for_each(|it| prepend(it, "before"))?;
            rotate(&vault)?;
            docs.iter().try_for_each(|it| prepend(it, "after"))?;
            for doc in &docs {
                doc.saved(Level::Relay).await?;
                versions.push((doc.name(), doc.read(|it| it.version().clone())));
            }
        }
        relay.stop().await?;
        let (store, mut ids) = (
            LogStore::open(&relay.config.data)?,
            std::collections::BTreeSet::new(),
        );
        for (name, version) in versions {
            let log = store.load(name)?;
            let records = log
                .iter()
                .map(|it| Sealed::read(it))
                .collect::<Result<Vec<_>, _>>()?;
            ids.insert(records[0].key_id);
            let after = records
                .iter()
                .find(|it| it.to == version)
                .expect("the edit is stored");
            assert!(
                ids.insert(after.key_id),
                "an edit was sealed under an earlier key"
            );
        }
        Ok(())
    })
}

#[test]
fn a_workspace_with_a_wrong_key_is_refused_until_it_has_the_right_one() -> Result<()> {
    run(async |dir| {
        let (relay, vault, wrong) = (Relay::start(dir).await?, new_vault(), new_vault());
        upload(&device(&relay, "a", &vault).await?, PLAN, "text").await?;
        let repo = device(&relay, "b", &wrong).await?;
        let notes = repo.workspace(SCOPE).await?;
        assert_eq!(code(notes.synced().await), "KEY_MISSING");
        repo.workspace("team").await?.synced().await?;
        wrong.set_keys(vault.keys())?;
        notes.synced().await?;
        assert_eq!(notes.status().await?.stored, 1);
        Ok(())
    })
}

#[test]
fn a_reseal_needs_encryption_and_a_relay_and_leaves_a_deleted_document_deleted() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = offline_device(dir, "a", &vault)?;
        assert_eq!(
            code(repo.doc("plain").await?.reseal().await),
            "INVALID_ARGUMENT"
        );
        assert_eq!(code(repo.doc(PLAN).await?.reseal().await), "NoRelay");
        repo.connect(&relay.url()).await?;
        upload(&repo, PLAN, "text").await?;
        let notes = repo.workspace(SCOPE).await?;
        notes.delete(PLAN).await?;
        let newest = rotate(&vault)?;
        for name in [PLAN, "team.e2ee/never written"] {
            notes.open(name).await?.reseal().await?;
        }
        let other = device(&relay, "b", &newest).await?;
        let notes = other.workspace(SCOPE).await?;
        notes.synced().await?;
        assert_eq!(notes.names().await?, []);
        assert_eq!(download(&other, PLAN).await?, "text");
        Ok(())
    })
}

#[test]
fn a_workspace_reseal_covers_discarded_documents_and_continues_after_a_failure() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        let _open = upload(&repo, PLAN, "plan").await?;
        upload(&repo, SIBLING, "sibling").await?;
        let notes = repo.workspace(SCOPE).await?;
        notes.discard(SIBLING).await?;
        notes.synced().await?;
        let stranger = device(&relay, "b", &new_vault()).await?;
        upload(&stranger, "team.e2ee/foreign", "text").await?;
        until(async || Ok(notes.names().await?.len() == 2)).await?;

        let newest = rotate(&vault)?;
        let error = notes.reseal().await.expect_err("a key is missing");
        assert_eq!(error.code(), Some(ErrorCode::KEY_MISSING));
        assert!(error.to_string().contains("team.e2ee/foreign"), "{error}");
        assert_eq!(notes.names().await?.len(), 2);
        let other = device(&relay, "c", &newest).await?;
        assert_eq!(download(&other, PLAN).await?, "plan");
        assert_eq!(download(&other, SIBLING).await?, "");
        Ok(())
    })
}

#[test]
fn set_keys_makes_a_replaced_vault_the_latest_again() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        repo.add_vault(&Vault::new(SCOPE, vault.keys())?).await?;
        let newest = rotate(&vault)?;
        upload(&repo, PLAN, "text").await?;
        let other = device(&relay, "b", &newest).await?;
        assert_eq!(download(&other, PLAN).await?, "text");
        Ok(())
    })
}

#[test]
fn shared_keys_open_their_document_and_its_files_but_no_sibling() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let owner = device(&relay, "a", &vault).await?;
        let doc = upload(&owner, PLAN, "plan").await?;
        rotate(&vault)?;
        refer(&doc, &doc.attach("file").await?)?;
        upload(&owner, SIBLING, "sibling").await?;
        owner.synced().await?;

        let keys = vault.share(PLAN)?;
        let guest = device(&relay, "b", &Vault::new(PLAN, &keys)?).await?;
        assert_eq!(code(guest.doc(SIBLING).await), "KEY_MISSING");
        assert_eq!(code(guest.workspace(PLAN).await), "KEY_MISSING");
        // The longest scope applies.
        guest
            .add_vault(&Vault::new(SCOPE, [generate_key()])?)
            .await?;
        assert_eq!(download(&guest, PLAN).await?, "plan");
        assert_eq!(
            referred_file(&upload(&guest, PLAN, "our ").await?).await?,
            "file"
        );
        until(async || Ok(body(&doc) == "our plan")).await?;
        guest.add_vault(&Vault::new(SIBLING, &keys)?).await?;
        assert_eq!(code(download(&guest, SIBLING).await), "KEY_MISSING");
        Ok(())
    })
}

#[test]
fn a_passphrase_unlocks_all_notes_on_a_new_device_and_fails_for_another_scope() -> Result<()> {
    run(async |dir| {
        let is_full_scale = std::env::var("DRIFTWOOD_FULL_SCALE").is_ok_and(|it| it == "1");
        let count = if is_full_scale { 1_000 } else { 70 };
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let notes = device(&relay, "a", &vault).await?.workspace(SCOPE).await?;
        let names = (0..count).map(|it| format!("{SCOPE}{it}"));
        let result = notes
            .update(names, |edit, name| {
                edit.text("body").insert(0, name.as_str())
            })
            .await?;
        assert_eq!(result.updated.len(), count);
        notes.synced().await?;

        let blob = vault.wrap("correct horse")?;
        assert_eq!(
            code(Vault::unwrap(SCOPE, &blob, "wrong horse")),
            "WRONG_PASSPHRASE"
        );
        assert_eq!(
            code(Vault::unwrap("other.e2ee/", &blob, "correct horse")),
            "WRONG_PASSPHRASE"
        );
        let repo = Repo::open(dir.join("b"))?;
        repo.connect(&relay.url()).await?;
        repo.add_vault(&Vault::unwrap(SCOPE, &blob, "correct horse")?)
            .await?;
        repo.workspace(SCOPE).await?.synced().await?;
        repo.close().await?;
        let transaction = repo.storage().transaction()?;
        for name in &result.updated {
            assert_eq!(
                transaction.read(name)?.text("body").to_string(),
                name.as_str()
            );
        }
        Ok(())
    })
}

#[test]
fn a_share_link_does_not_outlive_a_rotation() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        repo.add_vault(&Vault::new(PLAN, vault.share(PLAN)?)?)
            .await?;
        let newest = rotate(&vault)?;
        upload(&repo, PLAN, "after").await?;
        assert_eq!(
            download(&device(&relay, "b", &newest).await?, PLAN).await?,
            "after"
        );
        Ok(())
    })
}

#[test]
fn a_later_process_with_an_outer_or_older_vault_uploads_nothing() -> Result<()> {
    let (outer, key) = (new_vault(), generate_key());
    let inner = Vault::new(PLAN, [&key])?;
    let rotated = Vault::new(SCOPE, [vec![key], outer.keys()].concat())?;
    for vault in [&inner, &rotated] {
        run(async |dir| {
            for (vault, text) in [(&outer, ""), (vault, "secret")] {
                let repo = offline_device(dir, "a", vault)?;
                prepend(&repo.doc(PLAN).await?, text)?;
                repo.close().await?;
            }
            std::fs::write(dir.join("a/keys/.DS_Store"), "")?;
            let relay = Relay::start(dir).await?;
            let repo = device(&relay, "a", &outer).await?;
            assert_eq!(code(repo.synced().await), "KEY_MISSING");
            assert_eq!(
                download(&device(&relay, "b", &outer).await?, PLAN).await?,
                ""
            );

            repo.add_vault(vault).await?;
            repo.synced().await?;
            assert_eq!(
                download(&device(&relay, "c", &inner).await?, PLAN).await?,
                "secret"
            );
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn a_stray_document_is_discarded_without_its_key_before_a_rotation() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        upload(&repo, PLAN, "plan").await?;
        upload(&device(&relay, "b", &new_vault()).await?, SIBLING, "stray").await?;
        let (notes, before) = (repo.workspace(SCOPE).await?, vault.keys());
        until(async || Ok(notes.unreadable().await?.len() == 1)).await?;

        let (mut stored, mut progress) = (Vec::new(), Vec::new());
        let mut store = async |keys| {
            stored.push(keys);
            Ok::<(), driftwood_client::Error>(())
        };
        assert_eq!(
            code(notes.rotate(&vault, &mut store, |_, _| {}).await),
            "KEY_MISSING"
        );
        notes.discard(SIBLING).await?;
        notes.synced().await?;
        let on_progress = |done, total| progress.push((done, total));
        assert_eq!(notes.rotate(&vault, &mut store, on_progress).await?, before);
        assert_eq!(
            (stored, progress),
            (vec![vault.keys()], vec![(1, 2), (2, 2)])
        );

        let newest = Vault::new(SCOPE, &vault.keys()[..1])?;
        let other = device(&relay, "c", &newest).await?;
        assert_eq!(download(&other, PLAN).await?, "plan");
        assert_eq!(download(&other, SIBLING).await?, "");
        Ok(())
    })
}

#[test]
fn a_rotation_keeps_a_newer_list_that_arrives_while_it_stores_its_own() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        let (notes, newest) = (repo.workspace(SCOPE).await?, new_vault().keys());
        let store = async |keys| vault.set_keys([newest.clone(), keys].concat());
        assert_eq!(
            code(notes.rotate(&vault, store, |_, _| {}).await),
            "KEY_MISSING"
        );
        assert_eq!(vault.keys()[0], newest[0]);
        Ok(())
    })
}

#[test]
fn a_rotation_keeps_a_newer_list_that_a_second_vault_brings() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        let (notes, newest) = (repo.workspace(SCOPE).await?, new_vault());
        let store = async |keys| {
            let second = Vault::new(SCOPE, [newest.keys(), keys].concat())?;
            repo.add_vault(&second).await
        };
        assert_eq!(
            code(notes.rotate(&vault, store, |_, _| {}).await),
            "KEY_MISSING"
        );
        upload(&repo, PLAN, "text").await?;
        let reader = device(&relay, "b", &newest).await?;
        assert_eq!(download(&reader, PLAN).await?, "text");
        Ok(())
    })
}

#[test]
fn a_later_process_takes_a_rotation_back_and_replaces_a_change_under_a_lost_key() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        let doc = upload(&repo, PLAN, "one").await?;
        rotate(&vault)?;
        prepend(&doc, "two ")?;
        doc.saved(Level::Relay).await?;
        repo.close().await?;

        let staged = Vault::new(SCOPE, vault.keys().iter().rev())?;
        let repo = device(&relay, "a", &staged).await?;
        let doc = repo.doc(PLAN).await?;
        staged.set_keys(staged.keys())?;
        prepend(&doc, "three ")?;
        doc.saved(Level::Relay).await?;

        staged.set_keys([generate_key()])?;
        prepend(&doc, "four ")?;
        assert_eq!(code(doc.saved(Level::Relay).await), "KEY_MISSING");
        doc.reseal().await?;
        let newest = Vault::new(SCOPE, &staged.keys()[..1])?;
        let other = device(&relay, "b", &newest).await?;
        assert_eq!(download(&other, PLAN).await?, "four three two one");
        Ok(())
    })
}
