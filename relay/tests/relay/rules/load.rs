//! Rules with bursts, races, large documents, linked relays and a failing store.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use driftwood_crdt::{Delta, Doc, ReplicaId, Value};
use driftwood_store::Store as _;
use driftwood_sync::ErrorCode;
use serde_json::json;
use tokio::time::sleep;

use super::scene::{AUTHOR, ISSUE, RULES, Refusal, Site};
use super::scene::{edit_at, fork, issue, refused, set};
use crate::staged::Staged;
use crate::support::{Program, name, noise, soon};

/// A store that has `doc` as the issue, so that the relay must read it before its first verdict.
fn store_with(doc: &Doc) -> Arc<Staged> {
    let store = Arc::new(Staged::default());
    let appended = store.append(&name(ISSUE), &doc.encode_whole(), doc.version());
    appended.expect("appended");
    store
}

fn keystroke(doc: &mut Doc) -> Delta {
    edit_at(doc, 0, |it| it.text("body").insert(0, "x"))
}

#[tokio::test]
async fn a_burst_waits_for_the_document_and_is_never_requested_again() {
    for (length, count) in [(1, 4_096), (400_000, 200)] {
        let (site, mut doc) = (Site::new(RULES), issue("ada"));
        edit_at(&mut doc, 0, |it| {
            it.text("body").insert(0, &noise(1, length))
        });
        let store = store_with(&doc);
        let relay = site.start_on(Arc::clone(&store) as _).await;
        let ada = site.user(relay.address, "ada");
        let mut socket = ada.open_with(ISSUE, doc.version()).await;
        store.hold_loads(Some(name(ISSUE)));
        let burst: Vec<Delta> = (0..count).map(|_| keystroke(&mut doc)).collect();
        for delta in &burst {
            socket.send(delta).await;
        }
        socket.ping().await;
        let other = ada.send("teams/red/issues/2", &issue("ada").whole()).await;
        assert_eq!(other, Ok(()), "other documents do not wait");

        store.hold_loads(None);
        assert_eq!(socket.decision(&burst[count - 1]).await, Ok(()));
        let forbidden = set(&mut doc, "author", "ben");
        socket.send(&forbidden).await;
        assert_eq!(socket.decision(&forbidden).await, refused(AUTHOR));
        assert_eq!(socket.gaps, 0);
        let loads = store.loads.load(Ordering::Relaxed);
        assert!(loads < 10, "{loads} loads");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_racing_writes_that_together_break_the_schema_one_is_accepted() {
    let site = Site::new("[[documents]]\nnames = '*'\nschema = 'issue.json'");
    let schema = json!({ "properties": { "meta": { "maxProperties": 3 } } });
    site.write("issue.json", &schema.to_string());
    let relay = site.start(&[]);
    let [ada, ben] = ["ada", "ben"].map(|it| site.user(relay.address, it));
    for round in 0..6 {
        let (document, mut doc) = (format!("race/{round}"), issue("ada"));
        // A large document is judged on another thread.
        let length = [1, 300_000][round % 2];
        edit_at(&mut doc, 0, |it| {
            it.text("body").insert(0, &"x".repeat(length))
        });
        assert_eq!(ada.send(&document, &doc.whole()).await, Ok(()));
        let deltas = [(2, "a"), (3, "b")].map(|(id, key)| set(&mut fork(&doc, id), key, "x"));
        let (first, second, posted) = tokio::join!(
            ada.send(&document, &deltas[0]),
            ben.send(&document, &deltas[1]),
            ben.post(&document, "c", "x"),
        );
        let accepted = [first.is_ok(), second.is_ok(), posted.0 == 200];
        assert_eq!(accepted.iter().filter(|&&it| it).count(), 1, "{accepted:?}");
        let meta = ada.read(&document).await["meta"].take();
        assert_eq!(meta.as_object().map(serde_json::Map::len), Some(3));
    }
}

#[tokio::test]
async fn a_delta_that_repeats_changes_reaches_a_slow_reader_after_their_originals() {
    let (site, mut doc) = (Site::new(RULES), issue("ada"));
    let store = Arc::new(Staged::default());
    let relay = site.start_on(Arc::clone(&store) as _).await;
    let ada = site.user(relay.address, "ada");
    let mut writer = ada.open(ISSUE, Some(1)).await;
    assert_eq!(writer.decision_on(&doc.whole()).await, Ok(()));
    store.hold_loads(Some(name(ISSUE)));
    let mut reader = ada.open(ISSUE, None).await;
    let mut forged = issue("mallory");
    set(&mut forged, "title", "a");
    assert_eq!(writer.decision_on(&forged.whole()).await, Ok(()));
    store.hold_loads(None);

    set(&mut doc, "title", "a");
    let mut copy = Doc::new(ReplicaId::new(9));
    while copy.version() != doc.version() {
        copy.merge(&reader.next_delta().await).expect("it merges");
    }
    assert_eq!(copy.to_value(), doc.to_value());
}

#[tokio::test]
async fn a_failure_of_the_store_is_no_refusal_and_the_delta_is_requested_again() {
    let (site, mut doc) = (Site::new(RULES), issue("ada"));
    let store = store_with(&doc);
    let relay = site.start_on(Arc::clone(&store) as _).await;
    let ada = site.user(relay.address, "ada");
    let mut socket = ada.open_with(ISSUE, doc.version()).await;
    *store.damaged.lock().expect("not poisoned") = Some(name(ISSUE));
    let delta = keystroke(&mut doc);
    socket.send(&delta).await;
    let corrupt = Err(Refusal::Other(ErrorCode::StoreCorrupt));
    assert_eq!(socket.decision(&delta).await, corrupt);
    *store.damaged.lock().expect("not poisoned") = None;
    while socket.gaps == 0 {
        socket.hear().await;
    }
    socket.send(&delta).await;
    assert_eq!(socket.decision(&delta).await, Ok(()));
}

#[tokio::test]
async fn a_slow_rule_refuses_and_delays_no_other_document() {
    let rule = "[[documents]]\nnames = 'slow'\n[[documents.rule]]\non = ['create']\nmessage = 'No.'\n\
                allow = 'after.meta.items.all(a, after.meta.items.all(b, a + b >= 0))'";
    let site = Site::new(&format!("{RULES}{rule}"));
    let relay = site.start(&[]);
    let ada = site.user(relay.address, "ada");
    let with_items = |count| {
        let (mut doc, items) = (issue("ada"), (0..count).map(Value::Int).collect());
        edit_at(&mut doc, 0, |it| {
            it.map("meta").set("items", Value::List(items))
        });
        doc.whole()
    };
    let (mut socket, endless) = (ada.open("slow", None).await, with_items(1_500));
    socket.send(&endless).await;
    socket.ping().await;
    assert_eq!(ada.send(ISSUE, &with_items(0)).await, Ok(()));
    let decision = socket.decision(&endless).await;
    assert!(matches!(decision, Err(Refusal::Rule(_))), "{decision:?}");
    // This is too slow for the event loop, but within the limits.
    assert_eq!(ada.send("slow", &with_items(60)).await, Ok(()));
}

#[tokio::test]
async fn refusals_use_up_the_rate_limit() {
    let site = Site::new(RULES);
    let relay = site.start(&["--principal-changes", "10"]);
    let ben = site.user(relay.address, "ben");
    let forged = issue("ada").whole();
    let mut socket = ben.open(ISSUE, None).await;
    let mut count = 0;
    while socket.decision_on(&forged).await != Err(Refusal::Other(ErrorCode::RateLimited)) {
        count += 1;
        assert!(count < 100, "500 allowed changes would fit the burst");
    }
    let mut statuses = Vec::new();
    for _ in 0..10 {
        statuses.push(ben.post(ISSUE, "author", "ada").await.0);
    }
    assert!(
        statuses[0] == 422 && statuses.contains(&429),
        "{statuses:?}"
    );
}

#[tokio::test]
async fn a_linked_relays_changes_are_not_judged_but_count_for_later_verdicts() {
    let rule = "[[documents.rule]]\non = ['update']\nmessage = 'Locked.'\n\
                allow = '!has(before.meta.lock)'";
    let site = Site::new(&format!("{RULES}{rule}"));
    let token = site.office.peer_token("peer");
    let [key, token] = [site.office.key(), &token].map(|it| it.to_str().expect("utf-8"));
    let ruled = site.start(&["--peer-token", token]);
    let peer = format!("--peer=ws://{}", ruled.address);
    let flags = ["--auth-key", key, "--peer-token", token, &peer];
    let free = Program::start_with(&site.path("free"), "127.0.0.1:0", &flags);
    let [here, there] = [ruled.address, free.address].map(|it| site.user(it, "ada"));
    let mut doc = issue("ada");
    assert_eq!(here.send(ISSUE, &doc.whole()).await, Ok(()));
    let mut reader = here.open_with(ISSUE, doc.version()).await;
    soon("the issue is replicated", async {
        while there.read(ISSUE).await["meta"].is_null() {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    let delta = edit_at(&mut fork(&doc, 2), 9, |it| {
        it.map("meta").set("author", "ben")?;
        it.map("meta").set("lock", true)
    });
    assert_eq!(there.send(ISSUE, &delta).await, Ok(()));
    reader.next_delta().await;
    assert_eq!(
        here.send(ISSUE, &keystroke(&mut doc)).await,
        refused("Locked.")
    );
}
