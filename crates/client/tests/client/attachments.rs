//! Attaching, uploading, downloading and deleting files.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result};
use driftwood_client::crdt::Value;
use driftwood_client::{
    AttachmentRef, Connection, Document, DownloadOptions, Error, ErrorCode, Event, Level, Options,
    Repo, Trust,
};
use serde_json::json;
use tokio::time::timeout;

use crate::support::{Relay, prepend, receive, run};

const MIB: usize = 1 << 20;
const HASH_OF_ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

/// Content in which no two parts are equal.
fn content(size: usize) -> Vec<u8> {
    (0..size).map(|index| (index % 251) as u8).collect()
}

fn without_waiting() -> DownloadOptions {
    DownloadOptions::default().wait(false)
}

async fn read(doc: &Document, reference: &AttachmentRef) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    doc.attachment(reference).await?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns the code of an attachment error, or else a description of the result.
fn code<T>(result: driftwood_client::Result<T>) -> String {
    match result {
        Err(Error::Attachment(error)) => error.code().to_owned(),
        other => format!("{:?}", other.map(drop)),
    }
}

/// Lists the files in one section of a data folder's attachments.
fn stored(data: &Path, section: &str) -> Vec<PathBuf> {
    fn walk(path: PathBuf) -> Vec<PathBuf> {
        match fs::read_dir(&path) {
            Ok(entries) => entries.flatten().flat_map(|it| walk(it.path())).collect(),
            Err(_) => Vec::from_iter((path.is_file() && !path.ends_with("name")).then_some(path)),
        }
    }
    walk(data.join("attachments").join(section))
}

/// The transferred and total bytes of each report.
type Reports = Arc<Mutex<Vec<(u64, u64)>>>;

/// Returns options that record each report of progress.
fn recording() -> (DownloadOptions, Reports) {
    let reports = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&reports);
    let options = DownloadOptions::default().on_progress(move |it| {
        shared
            .lock()
            .expect("no panic")
            .push((it.transferred, it.total));
    });
    (options, reports)
}

async fn until_status(
    repo: &Repo,
    doc: &Document,
    matches: impl Fn(&driftwood_client::DocumentStatus) -> bool,
) {
    let mut events = repo.events();
    while !matches(&doc.status()) {
        // Not every field of the status has an event.
        let _ = timeout(Duration::from_millis(50), events.next()).await;
    }
}

#[test]
fn files_of_any_size_reach_another_device_through_their_references() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let name = "a/../b ?&é";
        let (author, reader) = (
            relay.repo("a").await?.doc(name).await?,
            relay.repo("b").await?,
        );
        let sizes = [0, 1, MIB, 2 * MIB + 1];
        for size in sizes {
            let reference = author.attach_reader(io::Cursor::new(content(size))).await?;
            author.edit(|edit| edit.map("files").set(&size.to_string(), &reference))?;
        }
        author.saved(Level::Relay).await?;
        let status = author.status();
        assert_eq!(
            (status.saved, status.unsent, status.upload),
            (Some(Level::Relay), 0, None)
        );

        let doc = reader.doc(name).await?;
        doc.synced().await?;
        for size in sizes {
            let value = doc.read(|doc| doc.map("files").get(&size.to_string()));
            let reference = AttachmentRef::try_from(value.context("a reference")?)?;
            assert!(read(&doc, &reference).await? == content(size), "{size}");
        }
        Ok(())
    })
}

#[test]
fn a_reference_is_the_plain_value_of_the_npm_package() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir.join("a"))?.doc("trip").await?;
        fs::write(dir.join("plan.txt"), "abc")?;
        let named = doc
            .attach_file(dir.join("plan.txt"))
            .await?
            .with_media_type("text/plain");
        for (reference, expected) in [
            (
                named,
                json!({ "sha256": HASH_OF_ABC, "size": 3, "type": "text/plain", "name": "plan.txt" }),
            ),
            (
                doc.attach("abc").await?,
                json!({ "sha256": HASH_OF_ABC, "size": 3, "type": "" }),
            ),
        ] {
            let value: Value = serde_json::from_value(expected.clone())?;
            assert_eq!(Value::from(&reference), value);
            assert_eq!(AttachmentRef::try_from(&value)?, reference);
            assert_eq!(serde_json::to_value(&reference)?, expected);
        }
        assert_eq!(
            stored(&dir.join("a"), "unsent").len(),
            1,
            "equal content is stored once"
        );
        Ok(())
    })
}

#[test]
fn malformed_references_are_refused() -> Result<()> {
    for bad in [
        json!(null),
        json!(HASH_OF_ABC),
        json!({ "sha256": HASH_OF_ABC }),
        json!({ "sha256": "../store", "size": 3 }),
        json!({ "sha256": HASH_OF_ABC.to_uppercase(), "size": 3 }),
        json!({ "sha256": HASH_OF_ABC, "size": -1 }),
        json!({ "sha256": HASH_OF_ABC, "size": 0.5 }),
        json!({ "sha256": HASH_OF_ABC, "size": 1_u64 << 53 }),
    ] {
        let value: Value = serde_json::from_value(bad.clone())?;
        assert_eq!(
            code(AttachmentRef::try_from(&value)),
            "INVALID_ARGUMENT",
            "{bad}"
        );
        assert!(serde_json::from_value::<AttachmentRef>(bad).is_err());
    }
    Ok(())
}

#[test]
fn a_reference_with_a_wrong_size_fails_and_leaves_nothing_behind() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        let right = doc.attach(content(MIB)).await?;
        doc.saved(Level::Relay).await?;
        for is_local in [true, false] {
            for size in [0, 5, MIB as u64 + 1, 1 << 50] {
                let wrong = AttachmentRef::new(right.sha256(), size)?;
                assert_eq!(
                    code(doc.attachment(&wrong).await),
                    "HASH_MISMATCH",
                    "{size}"
                );
            }
            assert_eq!(
                stored(&dir.join("a"), "unreplicated").len(),
                usize::from(is_local)
            );
            assert!(stored(&dir.join("a"), "partial").is_empty());
            doc.evict_attachments().await?;
        }
        assert!(read(&doc, &right).await? == content(MIB));
        Ok(())
    })
}

#[test]
fn a_file_attached_offline_uploads_after_a_restart_and_a_waiting_reader_gets_it() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = Repo::open(dir.join("a"))?;
        let doc = repo.doc("trip").await?;
        let reference = doc.attach("abc").await?;
        let status = doc.status();
        assert_eq!((status.saved, status.unsent), (Some(Level::Local), 1));
        assert_eq!(
            status.upload.map(|it| (it.transferred, it.total)),
            Some((0, 3))
        );
        assert!(matches!(doc.saved(Level::Relay).await, Err(Error::NoRelay)));
        doc.evict_attachments().await?;
        assert_eq!(read(&doc, &reference).await?, b"abc");
        assert_eq!(
            code(repo.doc("other").await?.attachment(&reference).await),
            "ATTACHMENT_MISSING"
        );
        assert_eq!(
            repo.storage().unsent_attachments()?[doc.name()],
            std::slice::from_ref(&reference)
        );
        repo.close().await?;
        assert!(matches!(doc.attach("late").await, Err(Error::Closed)));

        let reader = relay.repo("b").await?.doc("trip").await?;
        assert_eq!(
            code(reader.attachment_with(&reference, without_waiting()).await),
            "ATTACHMENT_MISSING"
        );
        let restart = async {
            let repo = Repo::open(dir.join("a"))?;
            assert_eq!(repo.workspace("tr").await?.status().await?.unsent, 1);
            repo.connect(&relay.url()).await?;
            repo.synced().await?;
            anyhow::Ok(repo.storage().unsent_attachments()?.len())
        };
        assert_eq!(
            tokio::try_join!(read(&reader, &reference), restart)?,
            (b"abc".to_vec(), 0)
        );
        Ok(())
    })
}

#[test]
fn an_upload_survives_a_relay_restart() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let doc = repo.doc("trip").await?;
        let reference = doc.attach(content(12 * MIB)).await?;
        until_status(&repo, &doc, |it| {
            it.upload.is_none_or(|it| it.transferred > 0)
        })
        .await;
        relay.restart().await?;
        doc.saved(Level::Relay).await?;
        doc.evict_attachments().await?;
        assert!(read(&doc, &reference).await? == content(12 * MIB));
        Ok(())
    })
}

#[test]
fn a_download_resumes_from_its_stored_parts_unless_they_are_damaged() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        let (bytes, total) = (content(3 * MIB), 3 * MIB as u64);
        let reference = doc.attach(bytes.clone()).await?;
        doc.saved(Level::Relay).await?;
        let complete = stored(&dir.join("a"), "unreplicated").remove(0);
        let folder = dir.join("a/attachments/partial").join(
            complete
                .parent()
                .and_then(Path::file_name)
                .context("a folder")?,
        );
        for (earlier, parts) in [
            (&bytes[..MIB], &[2, 3][..]),
            (&bytes[1..=MIB], &[2, 3, 1, 2, 3]),
        ] {
            doc.evict_attachments().await?;
            fs::create_dir_all(&folder)?;
            fs::write(
                folder.join(format!("{}-{total}", reference.sha256())),
                earlier,
            )?;
            let (options, reports) = recording();
            doc.attachment_with(&reference, options).await?;
            let expected = parts
                .iter()
                .map(|part| (part * MIB as u64, total))
                .collect::<Vec<_>>();
            assert_eq!(*reports.lock().expect("no panic"), expected);
            assert!(read(&doc, &reference).await? == bytes);
        }
        Ok(())
    })
}

#[test]
fn prefetch_waits_for_a_referenced_file_that_is_not_uploaded_yet() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (author, unsent) = relay.offline_copy("a").await?;
        let reference = unsent.attach("abc").await?;
        let doc = relay.repo("b").await?.doc("trip").await?;
        doc.edit(|edit| edit.map("files").set("photo", &reference))?;
        let early = doc.prefetch_attachments(None, without_waiting()).await;
        assert_eq!(code(early), "ATTACHMENT_MISSING");
        let url = relay.url();
        let prefetch = doc.prefetch_attachments(None, DownloadOptions::default());
        tokio::try_join!(prefetch, author.connect(&url))?;
        assert_eq!(stored(&dir.join("b"), "settled").len(), 1);
        Ok(())
    })
}

#[test]
fn prefetch_replaces_a_damaged_copy() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?.doc("trip").await?;
        author.attach("abc").await?;
        author.saved(Level::Relay).await?;
        let doc = relay.repo("b").await?.doc("trip").await?;
        doc.prefetch_attachments(None, DownloadOptions::default())
            .await?;
        let copy = stored(&dir.join("b"), "settled").remove(0);
        fs::write(&copy, "xyz")?;
        doc.prefetch_attachments(None, DownloadOptions::default())
            .await?;
        assert_eq!(fs::read(&copy)?, b"abc");
        Ok(())
    })
}

#[test]
fn prefetched_files_are_available_offline_until_they_are_discarded() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let author = relay.repo("a").await?.doc("trip").await?;
        let references = [author.attach("abc").await?, author.attach("defg").await?];
        author.saved(Level::Relay).await?;
        let repo = relay.repo("b").await?;
        let (doc, (options, reports)) = (repo.doc("trip").await?, recording());
        doc.prefetch_attachments(None, options).await?;
        assert_eq!(reports.lock().expect("no panic").last(), Some(&(7, 7)));

        let mut events = repo.events();
        repo.status().await?;
        relay.stop().await?;
        receive(&mut events, |it| {
            matches!(it, Event::Connection(Connection::Offline { .. }))
        })
        .await;
        doc.prefetch_attachments(Some(&references), without_waiting())
            .await?;
        assert_eq!(read(&doc, &references[1]).await?, b"defg");
        doc.discard_attachment(&references[0]).await?;
        assert_eq!(
            code(doc.attachment_with(&references[0], without_waiting()).await),
            "OFFLINE"
        );
        assert_eq!(
            tokio::try_join!(read(&doc, &references[0]), relay.restart())?.0,
            b"abc"
        );
        Ok(())
    })
}

#[test]
fn a_damaged_copy_is_never_returned_and_is_downloaded_again_if_a_relay_has_it() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (data, repo) = (dir.join("a"), Repo::open(dir.join("a"))?);
        let doc = repo.doc("trip").await?;
        let reference = doc.attach("abc").await?;
        fs::write(&stored(&data, "unsent")[0], "abd")?;
        assert_eq!(code(doc.attachment(&reference).await), "STORE_CORRUPT");
        repo.connect(&relay.url()).await?;
        assert_eq!(code(doc.saved(Level::Relay).await), "STORE_CORRUPT");

        doc.attach("abc").await?;
        doc.saved(Level::Relay).await?;
        for (section, damage) in [("unreplicated", "abd"), ("settled", "a")] {
            fs::write(&stored(&data, section)[0], damage)?;
            assert_eq!(read(&doc, &reference).await?, b"abc");
        }
        Ok(())
    })
}

#[test]
fn a_damaged_outbox_entry_is_reported_and_opening_its_document_repairs_it() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        Repo::open(dir.join("a"))?
            .doc("trip")
            .await?
            .attach("abc")
            .await?;
        fs::write(
            stored(&dir.join("a"), "unsent")[0].with_file_name("name"),
            "trap",
        )?;
        let repo = relay.repo("a").await?;
        assert_eq!(code(repo.synced().await), "STORE_CORRUPT");
        let _doc = repo.doc("trip").await?;
        repo.synced().await?;
        assert!(repo.storage().unsent_attachments()?.is_empty());
        Ok(())
    })
}

#[test]
fn an_unknown_format_is_left_unchanged_and_documents_stay_usable() -> Result<()> {
    run(async |dir| {
        let reference = Repo::open(dir)?.doc("trip").await?.attach("abc").await?;
        fs::write(
            dir.join("attachments/FORMAT"),
            "driftwood client attachments 2\n",
        )?;
        let doc = Repo::open(dir)?.doc("trip").await?;
        prepend(&doc, "kept")?;
        doc.saved(Level::Local).await?;
        assert_eq!(code(doc.attach("new").await), "STORAGE_FAILED");
        assert_eq!(
            code(doc.discard_attachment(&reference).await),
            "STORAGE_FAILED"
        );
        assert_eq!(stored(dir, "unsent").len(), 1);
        Ok(())
    })
}

#[test]
fn a_damaged_format_file_can_be_deleted_as_its_error_says() -> Result<()> {
    run(async |dir| {
        let (doc, path) = (
            Repo::open(dir)?.doc("trip").await?,
            dir.join("attachments/FORMAT"),
        );
        let reference = doc.attach("abc").await?;
        fs::write(&path, "driftwood client attachments 1\r\n")?;
        doc.attachment(&reference).await?;
        fs::write(&path, "")?;
        let message = doc.attachment(&reference).await.unwrap_err().to_string();
        assert!(
            message.contains("is damaged; delete that file"),
            "{message}"
        );
        fs::remove_file(&path)?;
        doc.attachment(&reference).await?;
        Ok(())
    })
}

#[test]
fn a_failed_or_crashed_copy_leaves_no_file_behind() -> Result<()> {
    run(async |dir| {
        let doc = Repo::open(dir)?.doc("trip").await?;
        assert_eq!(
            code(doc.attach_file(dir.join("missing")).await),
            "FILE_UNREADABLE"
        );
        assert_eq!(code(doc.attach_file(dir).await), "FILE_UNREADABLE");
        let write_only = File::create(dir.join("output"))?;
        let failing = io::repeat(1).take(MIB as u64).chain(write_only);
        assert_eq!(code(doc.attach_reader(failing).await), "FILE_UNREADABLE");
        assert_eq!((stored(dir, "incoming").len(), doc.status().unsent), (0, 0));

        fs::write(dir.join("attachments/incoming/crashed"), "half")?;
        Repo::open(dir)?;
        assert!(stored(dir, "incoming").is_empty());
        Ok(())
    })
}

#[test]
fn a_refused_file_is_reported_once_and_uploads_with_a_better_token() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let options = Options::default().token(relay.token("ada", "*:read")?);
        let repo = relay.repo_with("a", options).await?;
        let (mut events, doc) = (repo.events(), repo.doc("trip").await?);
        let reference = doc.attach("abc").await?;
        for _ in 0..2 {
            assert_eq!(code(doc.saved(Level::Relay).await), "FORBIDDEN");
        }
        assert_eq!(code(repo.synced().await), "FORBIDDEN");
        until_status(&repo, &doc, |it| {
            it.error.as_ref().and_then(Error::code) == Some(ErrorCode::Forbidden)
        })
        .await;
        doc.synced().await?;
        let errors = std::iter::from_fn(|| events.try_next()).filter_map(|event| match event {
            Event::Error { error, .. } => Some(error.to_string()),
            _ => None,
        });
        let errors = errors.collect::<Vec<_>>();
        assert!(
            errors.len() == 1 && errors[0].contains(reference.sha256()),
            "{errors:?}"
        );

        drop(doc);
        repo.set_token(relay.token("ada", "*:write")?);
        repo.synced().await?;
        let doc = repo.doc("trip").await?;
        doc.edit(|edit| edit.map("files").set("a", &reference))?;
        doc.saved(Level::Relay).await?;
        let token = relay.token("bob", "trip:read")?;
        let options = Options::default()
            .token_callback(move || std::future::ready(anyhow::Ok(token.clone())));
        let reader = relay.repo_with("b", options).await?.doc("trip").await?;
        assert_eq!(read(&reader, &reference).await?, b"abc");
        let options = Options::default().token(relay.token("eve", "other:write")?);
        let stranger = relay.repo_with("c", options).await?.doc("trip").await?;
        assert_eq!(code(stranger.attachment(&reference).await), "FORBIDDEN");
        Ok(())
    })
}

#[test]
fn files_above_the_size_limit_or_quota_are_refused_until_they_are_discarded() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay
            .restart_with(&[
                "--max-attachment-bytes",
                "1000",
                "--quota",
                "full:bytes=100",
            ])
            .await?;
        let repo = Repo::open(dir.join("a"))?;
        let (doc, full) = (repo.doc("trip").await?, repo.doc("full").await?);
        let (large, extra) = (doc.attach(content(1_001)).await?, full.attach("abc").await?);
        repo.connect(&relay.url()).await?;
        assert_eq!(code(doc.saved(Level::Relay).await), "LIMIT_ATTACHMENT_SIZE");
        assert!(
            full.saved(Level::Relay)
                .await
                .is_err_and(|it| it.is_over_capacity())
        );
        doc.discard_attachment(&large).await?;
        full.discard_attachment(&extra).await?;
        assert_eq!(
            (doc.status().unsent, doc.status().error.is_none()),
            (0, true)
        );

        doc.attach(content(1_000)).await?;
        repo.synced().await?;
        assert_eq!(
            code(doc.attach(content(1_001)).await),
            "LIMIT_ATTACHMENT_SIZE"
        );
        assert_eq!(
            code(doc.attach_reader(io::repeat(0)).await),
            "LIMIT_ATTACHMENT_SIZE"
        );
        Ok(())
    })
}

#[test]
fn repos_on_one_folder_share_files_and_notice_a_removal() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        relay.stop().await?;
        let (repo, sibling) = (relay.repo("a").await?, Repo::open(dir.join("a"))?);
        let (doc, other) = (repo.doc("trip").await?, sibling.doc("trip").await?);
        let kept = repo.doc("kept").await?.attach("kept").await?;
        prepend(&other, "text")?;
        other.saved(Level::Local).await?;
        let reference = other.attach("abc").await?;
        until_status(&repo, &doc, |it| it.upload.is_some()).await;
        assert_eq!(read(&doc, &reference).await?, b"abc");

        let remove = async {
            // The wait has begun once a later call is answered.
            repo.status().await?;
            let mut transaction = sibling.storage().transaction()?;
            transaction.force_remove(&transaction.documents()?[0])
        };
        let (saved, removed) = tokio::join!(biased; doc.saved(Level::Relay), remove);
        removed?;
        assert_eq!(code(saved), "DISCARDED");
        assert_eq!(
            repo.storage()
                .unsent_attachments()?
                .into_values()
                .collect::<Vec<_>>(),
            [[kept]]
        );
        Ok(())
    })
}

#[test]
fn a_selective_repo_uploads_only_the_files_of_the_documents_that_it_syncs() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        for name in ["tracked", "other"] {
            Repo::open(dir.join("a"))?
                .doc(name)
                .await?
                .attach(name)
                .await?;
        }
        let repo = relay
            .repo_with("a", Options::default().sync_all(false))
            .await?;
        repo.track(["tracked".try_into()?], Level::Relay);
        repo.synced().await?;
        assert_eq!(
            repo.storage()
                .unsent_attachments()?
                .into_keys()
                .collect::<Vec<_>>(),
            ["other".try_into()?]
        );
        Ok(())
    })
}

#[test]
fn waiting_for_replication_uploads_a_lost_file_again() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let doc = relay.repo("a").await?.doc("trip").await?;
        let reference = doc.attach("abc").await?;
        doc.saved(Level::Relay).await?;
        relay.stop().await?;
        fs::remove_dir_all(&relay.config.data)?;
        relay.restart().await?;
        let mut second = Relay::start(&dir.join("second")).await?;
        second.config.peers = vec![relay.url()];
        second.restart().await?;

        // The relay has no peer until the second one has connected.
        while let Err(error) = doc.saved(Level::Replicated).await {
            assert_eq!(error.code(), Some(ErrorCode::NOT_REPLICATED));
            tokio::task::yield_now().await;
        }
        assert_eq!(doc.status().saved, Some(Level::Replicated));
        let reader = second.repo("b").await?.doc("trip").await?;
        reader
            .attachment_with(&reference, without_waiting())
            .await?;
        Ok(())
    })
}

#[test]
fn transfers_trust_the_same_certificates_as_the_sync_connection() -> Result<()> {
    run(async |dir| {
        let mut relay = Relay::start(dir).await?;
        let (cert, key) = (dir.join("cert"), dir.join("key"));
        let signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(&cert, signed.cert.pem())?;
        fs::write(&key, signed.signing_key.serialize_pem())?;
        (relay.config.tls_cert, relay.config.tls_key) = (Some(cert.clone()), Some(key));
        relay.restart().await?;
        let mut docs = Vec::new();
        for scheme in ["wss", "quic"] {
            let repo = Repo::open_with(
                dir.join(scheme),
                Options::default().trust(Trust::from_file(&cert)?),
            )?;
            repo.connect(&format!("{scheme}://{}", relay.config.listen))
                .await?;
            docs.push(repo.doc("trip").await?);
        }
        let reference = docs[0].attach("abc").await?;
        assert_eq!(read(&docs[1], &reference).await?, b"abc");
        Ok(())
    })
}
