//! The attachments of encrypted documents.

use anyhow::Result;
use driftwood_client::crdt::Value;
use driftwood_client::{AttachmentRef, DownloadOptions, Error, Event, Level, Options, Repo};
use serde_json::json;

use super::secrecy::Recorder;
use super::{
    PLAN, SCOPE, SIBLING, code, device, download, new_vault, offline_device, refer, referred_file,
};
use crate::support::{Relay, receive, run};

#[test]
fn each_attached_file_has_its_own_key_which_its_reference_keeps() -> Result<()> {
    run(async |dir| {
        let doc = offline_device(dir, "a", &new_vault())?.doc(PLAN).await?;
        let content = "0123456789".repeat(7_000);
        std::fs::write(dir.join("file"), &content)?;
        let first = doc.attach_file(dir.join("file")).await?;
        let second = doc
            .attach_reader(std::io::Cursor::new(content.clone()))
            .await?;
        assert_eq!([first.size(), second.size()], [1 + 70_000 + 2 * 16; 2]);
        assert_ne!(first.sha256(), second.sha256());
        refer(&doc, &second)?;
        assert_eq!(referred_file(&doc).await?, content);

        let key = first.key().expect("the file is sealed");
        assert!(!format!("{first:?}").contains(&key[..43]));
        assert_eq!(code(second.clone().with_key(&key)), "INVALID_ARGUMENT");
        let key = [&key[..43], &second.sha256()[..16]].concat();
        assert_eq!(
            code(doc.attachment(&second.with_key(&key)?).await),
            "DECRYPTION_FAILED"
        );
        assert_eq!(AttachmentRef::try_from(&Value::from(&first))?, first);
        let mut json = serde_json::to_value(&first)?;
        assert_eq!(
            serde_json::from_value::<AttachmentRef>(json.clone())?,
            first
        );
        for other_use in [json!("row-7"), json!(7), json!(null)] {
            json["key"] = other_use;
            assert_eq!(
                serde_json::from_value::<AttachmentRef>(json.clone())?.key(),
                None
            );
        }
        assert_eq!(code(first.with_key("row-7")), "INVALID_ARGUMENT");
        Ok(())
    })
}

#[test]
fn a_sealed_file_follows_its_reference_and_is_kept_for_offline_use() -> Result<()> {
    run(async |dir| {
        let (relay, vault) = (Relay::start(dir).await?, new_vault());
        let repo = device(&relay, "a", &vault).await?;
        let file = repo.doc(PLAN).await?.attach("content").await?;
        let key = file.key().expect("the file is sealed");
        let source = format!(
            "attachment:{}?size={}&type=&key={key}",
            file.sha256(),
            file.size()
        );
        repo.doc(SIBLING)
            .await?
            .edit(|edit| edit.map("picture").set("src", source.as_str()))?;
        refer(&repo.doc("published").await?, &file)?;
        repo.synced().await?;

        let reader = relay.repo("b").await?;
        download(&reader, "published").await?;
        assert_eq!(
            referred_file(&reader.doc("published").await?).await?,
            "content"
        );
        let notes = device(&relay, "c", &vault).await?.workspace(SCOPE).await?;
        notes.keep_attachments();
        notes.synced().await?;
        drop(notes);
        let offline = offline_device(dir, "c", &vault)?.doc(SIBLING).await?;
        assert_eq!(
            std::io::read_to_string(offline.attachment(&file).await?)?,
            "content"
        );
        Ok(())
    })
}

#[test]
fn a_reference_without_a_key_brings_neither_its_file_nor_its_hash_to_the_relay() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let recorder = Recorder::start(&relay).await?;
        let local = Repo::open(dir.join("a"))?
            .doc("local")
            .await?
            .attach("private")
            .await?;
        let repo = Repo::open_with(
            dir.join("a"),
            Options::default().vault(&new_vault()).sync_all(false),
        )?;
        repo.connect(&recorder.url).await?;
        let (notes, mut events) = (repo.workspace(SCOPE).await?, repo.events());
        notes.keep_attachments();
        let doc = notes.open(PLAN).await?;
        for file in [local, AttachmentRef::new("ab".repeat(32), 7)?] {
            refer(&doc, &file)?;
            receive(&mut events, |it| matches!(it, Event::Error { error: Error::Attachment(error), .. } if error.code() == "ATTACHMENT_MISSING")).await;
            assert_eq!(code(doc.attachment(&file).await), "ATTACHMENT_MISSING");
            doc.prefetch_attachments(None, DownloadOptions::default())
                .await?;
            notes.synced().await?;
            assert!(!recorder.has_seen(file.sha256()) && !recorder.has_seen("private"));
        }
        Ok(())
    })
}

#[test]
fn a_file_that_was_attached_while_the_document_was_plain_is_not_uploaded() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let recorder = Recorder::start(&relay).await?;
        let repo = Repo::open_with(dir.join("a"), Options::default().plain_prefix(SCOPE))?;
        let file = repo.doc(PLAN).await?.attach("private").await?;
        repo.close().await?;
        let repo = offline_device(dir, "a", &new_vault())?;
        let doc = repo.doc(PLAN).await?;
        repo.connect(&recorder.url).await?;
        assert_eq!(code(doc.saved(Level::Relay).await), "ATTACHMENT_MISSING");
        doc.discard_attachment(&file).await?;
        doc.saved(Level::Relay).await?;
        assert!(!recorder.has_seen(file.sha256()) && !recorder.has_seen("private"));
        Ok(())
    })
}

#[test]
fn a_stale_key_does_not_upload_a_plain_file_that_starts_like_a_sealed_one() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let recorder = Recorder::start(&relay).await?;
        let local = Repo::open(dir.join("a"))?
            .doc("local")
            .await?
            .attach("\x01private")
            .await?;
        let options = Options::default().vault(&new_vault()).sync_all(false);
        let repo = Repo::open_with(dir.join("a"), options)?;
        repo.connect(&recorder.url).await?;
        let (doc, mut events) = (repo.doc(PLAN).await?, repo.events());
        let key = doc
            .attach("other")
            .await?
            .key()
            .expect("the file is sealed");
        let source = format!(
            "attachment:{}?size={}&key={key}",
            local.sha256(),
            local.size()
        );
        doc.edit(|edit| edit.map("m").set("picture", source.as_str()))?;
        receive(&mut events, |it| matches!(it, Event::Error { error: Error::Attachment(error), .. } if error.code() == "ATTACHMENT_MISSING")).await;
        doc.saved(Level::Relay).await?;
        assert!(!recorder.has_seen(local.sha256()) && !recorder.has_seen("private"));
        Ok(())
    })
}
