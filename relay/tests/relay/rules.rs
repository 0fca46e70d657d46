//! Write rules: no way in and no disguise gets a forbidden change into a document.

mod files;
mod load;
mod scene;

use std::fs;

use driftwood_crdt::{Delta, Doc, ReplicaId, UndoManager, UndoOptions, VersionVector};
use driftwood_sync::{ErrorCode, deletion, restore};
use reqwest::Method;
use serde_json::json;
use tokio::net::TcpListener;

use self::scene::{AUTHOR, ISSUE, LEAD, OWN_NAME, RULES, Refusal, Site};
use self::scene::{edit_at, fork, issue, refused, set};
use crate::support::copy_folder;
use crate::webhook;

const STATE: &str = r#"meta.state is invalid: the value is not one of "open" or "done"."#;

fn deletion_of(doc: &Doc) -> Delta {
    deletion::delete(doc.version()).expect("it is not deleted")
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|it| it == text.as_bytes())
}

#[tokio::test]
async fn violations_are_refused_on_every_way_in_and_leave_no_trace() {
    const OTHER: &str = "teams/red/issues/2";
    let (site, hooks) = (Site::new(RULES), TcpListener::bind("127.0.0.1:0").await);
    let hooks = hooks.expect("a free port");
    let url = format!("http://{}/", hooks.local_addr().expect("bound"));
    let key = site.office.key().to_str().expect("utf-8");
    let relay = site.start(&["--history", "*", "--webhook", &url, "--webhook-key", key]);
    let [ada, ben] = ["ada", "ben"].map(|it| site.user(relay.address, it));
    let mut doc = issue("ada");
    assert_eq!(ada.send(ISSUE, &doc.whole()).await, Ok(()));
    webhook::next(&hooks, "200 OK").await;
    let mut reader = ada.open(ISSUE, None).await;

    let violations = [
        (OTHER, issue("mallory").whole(), OWN_NAME),
        (ISSUE, set(&mut fork(&doc, 2), "author", "mallory"), AUTHOR),
        (ISSUE, deletion_of(&doc), LEAD),
        (ISSUE, set(&mut fork(&doc, 2), "state", "mallory"), STATE),
    ];
    for (document, delta, message) in &violations {
        assert_eq!(ben.send(document, delta).await, refused(message));
        assert_eq!(ben.send_in_parts(document, delta).await, refused(message));
        assert_eq!(ben.upload(&[(document, delta)]).await, [false]);
    }
    for (document, key, message) in [
        (OTHER, "author", OWN_NAME),
        (ISSUE, "author", AUTHOR),
        (ISSUE, "state", STATE),
    ] {
        let paths = [format!("meta.{key}")];
        let body = json!({ "code": "RULE_REFUSED", "error": message, "paths": paths });
        assert_eq!(ben.post(document, key, "mallory").await, (422, body));
    }

    let (own, forged) = (issue("ben").whole(), issue("mallory").whole());
    let uploads = [(OTHER, &forged), ("teams/red/issues/3", &own)];
    assert_eq!(ben.upload(&uploads).await, [false, true]);
    let told = webhook::next(&hooks, "200 OK").await.json();
    assert_eq!(told["documents"], json!([{ "name": "teams/red/issues/3" }]));

    let last = set(&mut doc, "title", "permitted");
    assert_eq!(ben.send(ISSUE, &last).await, Ok(()));
    let mut copy = Doc::new(ReplicaId::new(9));
    while !copy.version().includes(doc.version()) {
        copy.merge(&reader.next_delta().await).expect("it merges");
    }
    assert_eq!(copy.version(), doc.version());
    let listed = ada.get("documents?deleted=show").await.1["documents"].take();
    assert_eq!(listed.as_array().map(Vec::len), Some(2), "{listed}");
    let version = format!("{:016x}", doc.version().digest());
    assert_eq!(listed[0]["version"], version);
    let history = ada.get(&format!("history?document={ISSUE}")).await.1;
    for version in history["versions"].as_array().expect("versions") {
        let id = version["id"].as_str().expect("an ID");
        let path = format!("history/versions/{id}?document={ISSUE}");
        let meta = ada.get(&path).await.1["meta"].take();
        assert_eq!([&meta["author"], &meta["state"]], ["ada", "open"]);
    }
    let backup = site.path("backup");
    let made = site.command(&["backup"]).arg(&backup).output();
    assert!(made.expect("it runs").status.success());
    let backup = fs::read(backup).expect("read");
    assert!(contains(&backup, "permitted") && !contains(&backup, "mallory"));
    assert!(!contains(
        &fs::read(site.path("log")).expect("read"),
        "mallory"
    ));
}

#[tokio::test]
async fn a_forbidden_change_cannot_hide_in_another() {
    let site = Site::new(RULES);
    let relay = site.start(&[]);
    let [ada, ben, lea] = ["ada", "ben", "lea"].map(|it| site.user(relay.address, it));
    let first = issue("ada");
    let mut doc = first.clone();
    edit_at(&mut doc, 60, |it| it.map("meta").set("state", "done"));
    assert_eq!(ada.send(ISSUE, &doc.whole()).await, Ok(()));

    let mut batch = fork(&doc, 2);
    for (key, value) in [("title", "a"), ("author", "ben"), ("title", "b")] {
        set(&mut batch, key, value);
    }
    let (mut undone, mut undo) = (fork(&doc, 2), UndoManager::new(UndoOptions::default()));
    let mut edit = undone.edit_recorded(1_700_000_100_000, &mut undo);
    edit.map("meta").set("author", "ben").expect("valid");
    edit.commit();
    assert!(undo.undo(&mut undone, 1_700_000_101_000).is_some());
    let mut rewritten = fork(&doc, 2);
    for author in ["ben", "ada"] {
        set(&mut rewritten, "author", author);
    }
    let removal = edit_at(&mut fork(&doc, 2), 0, |it| {
        it.map("meta").delete("author").map(drop)
    });
    let mut without_author = fork(&doc, 2);
    without_author.merge(&removal).expect("it merges");
    let reserved = set(&mut fork(&doc, 0x00de_1e7d << 40), "author", "ben");
    for (what, delta) in [
        ("a batch", batch.delta_since(doc.version())),
        ("a whole state", batch.whole()),
        ("a removal", removal),
        ("a removal in a whole state", without_author.whole()),
        ("an equal value", rewritten.delta_since(doc.version())),
        ("an undo", undone.delta_since(doc.version())),
        ("the ID of an expiry", reserved),
    ] {
        assert_eq!(ben.send(ISSUE, &delta).await, refused(AUTHOR), "{what}");
    }

    // This write is older than `done`, and has not seen it.
    let loser = set(&mut fork(&first, 2), "state", "lost");
    let mut merged = doc.clone();
    merged.merge(&loser).expect("it merges");
    assert_eq!(merged.to_value(), doc.to_value());
    assert_eq!(ben.send(ISSUE, &loser).await, refused(STATE));

    batch.merge(&deletion_of(&batch)).expect("it merges");
    let in_deletion = batch.delta_since(doc.version());
    assert_eq!(lea.send(ISSUE, &in_deletion).await, refused(AUTHOR));

    // The marker would delete the document after Ada's next edit.
    let mut future = doc.clone();
    set(&mut future, "title", "next");
    let planted = Delta::without_content(doc.version().clone(), deletion_of(&future).to().clone());
    assert_eq!(ben.send(ISSUE, &planted).await, refused(LEAD));

    let meta = json!({ "author": "ada", "state": "done" });
    assert_eq!(ada.read(ISSUE).await["meta"], meta);
}

#[tokio::test]
async fn a_refused_http_write_stays_out_of_the_history_when_a_client_takes_its_dots() {
    let site = Site::new(RULES);
    let relay = site.start(&["--history", "*"]);
    let ada = site.user(relay.address, "ada");
    let mut reader = ada.open(ISSUE, None).await;
    assert_eq!(ada.post(ISSUE, "author", "ada").await.0, 200);
    let first = reader.next_delta().await;
    assert_eq!(ada.post(ISSUE, "author", "mallory").await.0, 422);

    let (replica, _) = first.to().iter().next().expect("the relay's replica ID");
    let mut doc = Doc::new(ReplicaId::new(2));
    doc.merge(&first).expect("it merges");
    let _nothing_uncommitted = doc.set_replica(replica);
    assert_eq!(ada.send(ISSUE, &set(&mut doc, "title", "a")).await, Ok(()));
    let history = ada.get(&format!("history?document={ISSUE}")).await.1;
    let id = history["versions"][0]["id"].as_str().expect("a version");
    let newest = ada
        .get(&format!("history/versions/{id}?document={ISSUE}"))
        .await;
    assert_eq!(newest.1["meta"], json!({ "author": "ada", "title": "a" }));
}

#[tokio::test]
async fn any_revival_is_a_restore_and_any_first_change_a_creation() {
    let site = Site::new(RULES);
    let relay = site.start(&[]);
    let [ada, ben, lea] = ["ada", "ben", "lea"].map(|it| site.user(relay.address, it));
    let entry: VersionVector = [(ReplicaId::new(7), 1)].into_iter().collect();
    let empty = Delta::without_content(VersionVector::new(), entry);
    assert_eq!(ben.send(ISSUE, &empty).await, refused(OWN_NAME));

    let mut doc = issue("ada");
    assert_eq!(ada.send(ISSUE, &doc.whole()).await, Ok(()));
    let (edit, deletion) = (set(&mut fork(&doc, 2), "title", "a"), deletion_of(&doc));
    assert_eq!(lea.send(ISSUE, &deletion).await, Ok(()));
    doc.merge(&deletion).expect("it merges");
    let restoration = deletion::restore(doc.version()).expect("it is deleted");
    for revival in [&restoration, &edit, &empty] {
        assert_eq!(ben.send(ISSUE, revival).await, refused(LEAD));
    }
    assert_eq!(ben.post(ISSUE, "title", "a").await.1["error"], LEAD);
    assert_eq!(lea.send(ISSUE, &restoration).await, Ok(()));
    doc.merge(&restoration).expect("it merges");

    // A discard removes the author, and is still only a deletion.
    let mut gone = fork(&doc, 3);
    deletion::clear_and_commit(&mut gone, 1_700_000_100_000).expect("valid");
    let markers = deletion::delete_with(gone.version(), deletion::Content::Discarded, false);
    gone.merge(&markers.expect("markers")).expect("it merges");
    let discard = gone.delta_since(doc.version());
    assert_eq!(ben.send(ISSUE, &discard).await, refused(LEAD));
    assert_eq!(lea.send(ISSUE, &discard).await, Ok(()));
    assert_eq!(lea.post(ISSUE, "author", "ada").await.1["error"], OWN_NAME);
    assert_eq!(lea.post(ISSUE, "author", "lea").await.0, 200);
}

#[tokio::test]
async fn a_restore_of_a_version_is_judged() {
    let rule = "[[documents.rule]]\non = ['update']\nmessage = 'Stay done.'\n\
                allow = \"before.meta.state != 'done' || after.meta.state == 'done'\"";
    let site = Site::new(&format!("{RULES}{rule}"));
    let relay = site.start(&["--history", "*"]);
    let ada = site.user(relay.address, "ada");
    let (past, query) = (issue("ada"), format!("?document={ISSUE}"));
    assert_eq!(ada.send(ISSUE, &past.whole()).await, Ok(()));
    let history = ada.get(&format!("history{query}")).await.1;
    let id = history["versions"][0]["id"].as_str().expect("a version");
    let mut doc = past.clone();
    assert_eq!(
        ada.send(ISSUE, &set(&mut doc, "state", "done")).await,
        Ok(())
    );

    let author = (restore::replica_id(1 << 40), 1_700_000_100_000);
    let edit = restore::edit((&mut doc, &past), &[], author, None).expect("valid");
    let checksum = restore::checksum(&past.encode_for_reading());
    let path = format!("history/versions/{id}/restore{query}");
    let body = json!({ "code": "RULE_REFUSED", "error": "Stay done.", "paths": ["meta.state"] });
    for (method, path, edit) in [
        (Method::POST, path.clone(), Vec::new()),
        (
            Method::PUT,
            format!("{path}&checksum={checksum}"),
            edit.encode(),
        ),
    ] {
        assert_eq!(ada.request(method, &path, edit).await, (422, body.clone()));
    }
    assert_eq!(ada.read(ISSUE).await["meta"]["state"], "done");
}

#[tokio::test]
async fn a_refused_write_never_defeats_a_concurrent_write_or_deletion() {
    let site = Site::new(RULES);
    let relay = site.start(&[]);
    let [ada, ben, lea] = ["ada", "ben", "lea"].map(|it| site.user(relay.address, it));
    let mut doc = issue("ada");
    assert_eq!(ada.send(ISSUE, &doc.whole()).await, Ok(()));
    // Its later timestamp would win against Ada's write.
    let late = edit_at(&mut fork(&doc, 2), 600, |it| {
        it.map("meta").set("state", "x")
    });
    let concurrent = set(&mut doc, "state", "done");
    assert_eq!(ben.send(ISSUE, &late).await, refused(STATE));
    assert_eq!(ada.send(ISSUE, &concurrent).await, Ok(()));
    assert_eq!(ben.send(ISSUE, &late).await, refused(STATE));
    assert_eq!(ada.read(ISSUE).await["meta"]["state"], "done");

    assert_eq!(lea.send(ISSUE, &deletion_of(&doc)).await, Ok(()));
    assert_eq!(lea.send(ISSUE, &late).await, refused(STATE));
    assert_eq!(ada.get(&format!("documents/{ISSUE}")).await.0, 404);
}

#[cfg(unix)]
#[tokio::test]
async fn after_a_rollback_another_users_change_needs_the_uploaders_claims() {
    let rules = "[[documents]]\nnames = '*'\n[[documents.rule]]\non = ['update']\nmessage = 'No.'\n\
                 allow = \"!touches('meta.state') || claims.sub == 'ada'\"";
    let (site, mut doc) = (Site::new(rules), issue("ada"));
    let relay = site.start(&[]);
    let mut socket = site.user(relay.address, "ada").open(ISSUE, Some(1)).await;
    socket.send(&doc.whole()).await;
    assert_eq!(socket.decision(&doc.whole()).await, Ok(()));
    drop(socket);
    relay.signal("TERM").await;
    copy_folder(&site.path("data"), &site.path("copy"));
    fs::remove_dir_all(site.path("data")).expect("removed");
    fs::rename(site.path("copy"), site.path("data")).expect("renamed");

    let relay = site.start(&[]);
    let [ada, ben] = ["ada", "ben"].map(|it| site.user(relay.address, it));
    assert_eq!(ben.send(ISSUE, &set(&mut doc, "title", "a")).await, Ok(()));
    let lost = set(&mut doc, "state", "done");
    // The code makes Ben's client keep the change, which its author may still upload.
    let forbidden = Err(Refusal::Other(ErrorCode::Forbidden));
    assert_eq!(ben.send(ISSUE, &lost).await, forbidden);
    assert_eq!(ada.read(ISSUE).await["meta"]["state"], "open");
    assert_eq!(ada.send(ISSUE, &lost).await, Ok(()));
}
