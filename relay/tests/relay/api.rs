//! The HTTP document API, as used by a script without a CRDT library.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use clap::Parser as _;
use driftwood_crdt::{Expand, Kind, Unit};
use driftwood_relay::config::{Args, Config, Rates};
use driftwood_store::{MemoryStore, Store};
use driftwood_sync::PurgeId;
use serde_json::{Value, json};

use crate::login::Office;
use crate::loopback::http;
use crate::staged::Staged;
use crate::store_contract::append;
use crate::support::{Author, Guest, Relay, name, soon, until};

/// An HTTP response. `tag` is its `ETag`.
struct Answer {
    status: u16,
    tag: String,
    body: Value,
}

async fn ask(relay: &Relay, method: &str, path: &str, headers: &[&str], body: &str) -> Answer {
    let headers = headers
        .iter()
        .flat_map(|line| [line, "\r\n"])
        .collect::<String>();
    let len = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {len}\r\n{headers}\r\n{body}"
    );
    let text = http(relay.address, &request).await;
    let (head, body) = text.split_once("\r\n\r\n").expect("HTTP headers");
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: "));
    Answer {
        status: head[9..12].parse().expect("a status"),
        tag: tag.unwrap_or_default().to_owned(),
        body: serde_json::from_str(body).unwrap_or_default(),
    }
}

const JSON: &str = "Content-Type: application/json";

async fn post(relay: &Relay, document: &str, headers: &[&str], changes: Value) -> Answer {
    let headers = [&[JSON], headers].concat();
    let body = json!({ "changes": changes }).to_string();
    ask(relay, "POST", &path(document), &headers, &body).await
}

async fn get(relay: &Relay, document: &str, headers: &[&str]) -> Answer {
    ask(relay, "GET", &path(document), headers, "").await
}

fn path(document: &str) -> String {
    format!("/api/documents/{document}")
}

fn insert(text: &str) -> Value {
    json!([{ "op": "text", "at": ["body"], "index": 0, "insert": text }])
}

#[tokio::test]
async fn posted_changes_are_stored_broadcast_and_readable() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let mut ann = Guest::at(relay.address, 1, "notes/trip");
    ann.write("notes/trip", "by Ann");
    until("saved", [&mut ann], |[ann]| {
        ann.saved("notes/trip", driftwood_sync::Level::Relay)
    })
    .await;

    let posted = post(
        &relay,
        "notes/trip",
        &[],
        json!([
            { "op": "text", "at": ["body"], "index": 0, "insert": "Boots, 👢! " },
            { "op": "text", "at": ["body"], "index": 7, "delete": 1, "unit": "chars" },
            { "op": "set", "at": ["meta"], "key": "days", "value": 3 },
            { "op": "set", "at": ["meta", "where"], "key": "hut", "value": { "beds": [1, 2.5, null] } },
            { "op": "set", "at": ["meta"], "key": "gone", "value": true },
            { "op": "delete", "at": ["meta"], "key": "gone" },
            { "op": "list", "at": ["items"], "index": 0, "insert": ["a", "b", "c"] },
            { "op": "list", "at": ["items"], "index": 1, "delete": 1, "insert": ["B"] },
            { "op": "add", "at": ["tags"], "value": "snow" },
            { "op": "add", "at": ["tags"], "value": "ice" },
            { "op": "remove", "at": ["tags"], "value": "ice" },
            { "op": "count", "at": ["likes"], "by": 2 },
            { "op": "count", "at": ["likes"], "by": -1 },
            { "op": "assign", "at": ["todos"], "kind": "list", "value": [{ "text": "pack" }] },
        ]),
    )
    .await;
    assert_eq!(
        (posted.status, &posted.body["changed"]),
        (200, &json!(true))
    );
    until("Ann sees it", [&mut ann], |[ann]| {
        ann.body("notes/trip") == "Boots, ! by Ann"
    })
    .await;
    let read = get(&relay, "notes/trip", &[]).await;
    assert_eq!((read.status, &read.tag), (200, &posted.tag));
    let expected = json!({
        "body": "Boots, ! by Ann",
        "meta": { "days": 3, "where": { "hut": { "beds": [1, 2.5, null] } } },
        "items": ["a", "B", "c"],
        "tags": ["snow"],
        "likes": 1,
        "todos": [{ "text": "pack" }],
    });
    assert_eq!(read.body, expected);

    // A second request builds on the first, and can edit inside a list element.
    let change =
        json!([{ "op": "assign", "at": ["todos", 0, "done"], "kind": "counter", "value": 5 }]);
    let posted = post(&relay, "notes/trip", &[], change).await;
    assert_eq!(posted.status, 200, "{}", posted.body);
    let read = get(&relay, "notes/trip", &[]).await;
    assert_eq!(read.body["todos"], json!([{ "text": "pack", "done": 5 }]));
    // Assigning the current value is not a change.
    let same =
        json!([{ "op": "assign", "at": ["body"], "kind": "text", "value": "Boots, ! by Ann" }]);
    let again = post(&relay, "notes/trip", &[], same).await;
    assert_eq!(
        (again.status, &again.body["changed"], &again.tag),
        (200, &json!(false), &read.tag)
    );

    let known = format!("If-None-Match: {}", read.tag);
    assert_eq!(get(&relay, "notes/trip", &[&known]).await.status, 304);
    let seen = format!("If-Match: {}", read.tag);
    assert_eq!(
        post(&relay, "notes/trip", &[&seen], insert("first. "))
            .await
            .status,
        200
    );
    assert_eq!(
        post(&relay, "notes/trip", &[&seen], insert("second. "))
            .await
            .status,
        412
    );
    assert_eq!(
        get(&relay, "notes/trip", &[&known]).await.body["body"],
        "first. Boots, ! by Ann"
    );

    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn texts_are_returned_with_their_marks_on_request() -> anyhow::Result<()> {
    let mut author = Author::new(1);
    let mut edit = author.doc.edit(1_700_000_000_000);
    let mut body = edit.text("body");
    body.insert(0, "Pack 👢 boots")?;
    // These two marks overlap, and are returned as one insertion.
    body.mark(Unit::Chars, 0..3, "bold", true, Expand::None)?;
    body.mark(Unit::Chars, 2..6, "bold", true, Expand::None)?;
    body.mark(Unit::Chars, 5..6, "link", "/boots", Expand::None)?;
    let picture = driftwood_relay::json::to_value(&json!({ "image": "a.png" }));
    body.embed(Unit::Chars, 7, picture)?;
    edit.map("meta").set("title", "Trip")?;
    edit.map("meta").create("empty", Kind::Text)?;
    let parent = edit.tree("notes").create(None, 0)?;
    let mut notes = edit.tree("notes");
    let mut data = notes.data(parent);
    let mut note = data.text("note");
    note.insert(0, "Hut")?;
    note.mark(Unit::Chars, 0..3, "italic", true, Expand::None)?;
    let store = Arc::new(MemoryStore::new());
    append(&*store, "trip", &edit.commit());
    let relay = Relay::start(store).await;

    let marked = get(&relay, "trip?texts=delta", &[]).await;
    let hut = json!([{ "insert": "Hut", "attributes": { "italic": true } }]);
    let expected = json!({
        "body": [
            { "insert": "Pack ", "attributes": { "bold": true } },
            { "insert": "👢", "attributes": { "bold": true, "link": "/boots" } },
            { "insert": " " },
            { "insert": { "image": "a.png" } },
            { "insert": "boots" },
        ],
        "meta": { "title": "Trip", "empty": [] },
        "notes": [{ "data": { "note": hut } }],
    });
    assert_eq!((marked.status, &marked.body), (200, &expected));
    for document in ["trip", "trip?texts=plain", "trip?unrelated=1"] {
        let plain = get(&relay, document, &[]).await;
        assert_eq!(plain.body["body"], "Pack 👢 \u{fffc}boots", "{document}");
        assert_eq!(plain.tag, marked.tag);
    }
    let unknown = get(&relay, "trip?texts=html", &[]).await;
    assert_eq!(unknown.status, 400);
    assert!(unknown.body["error"].to_string().contains("`delta`"));
    relay.stop().await.expect("a clean shutdown");
    Ok(())
}

#[tokio::test]
async fn a_read_is_refused_if_repeated_marks_would_make_it_huge() -> anyhow::Result<()> {
    let mut author = Author::new(1);
    let mut edit = author.doc.edit(1_700_000_000_000);
    let mut body = edit.text("body");
    body.insert(0, &"ab".repeat(1_000))?;
    let comment = "x".repeat(100_000);
    body.mark(Unit::Chars, 0..2_000, "comment", &*comment, Expand::None)?;
    for start in (0..2_000).step_by(2) {
        let end = start + 1;
        body.mark(Unit::Chars, start..end, "bold", true, Expand::None)?;
    }
    let store = Arc::new(MemoryStore::new());
    append(&*store, "trip", &edit.commit());
    let relay = Relay::start(store).await;

    let marked = get(&relay, "trip?texts=delta", &[]).await;
    assert_eq!(marked.status, 507);
    assert!(marked.body["error"].to_string().contains("texts=delta"));
    assert_eq!(get(&relay, "trip", &[]).await.status, 200);
    relay.stop().await.expect("a clean shutdown");
    Ok(())
}

#[tokio::test]
async fn writes_after_a_purge_use_a_new_replica_id() {
    let store = Arc::new(MemoryStore::new());
    let relay = Relay::start(store.clone()).await;
    let version = || store.version(&name("trip")).expect("read").expect("there");
    for text in ["old", "er"] {
        assert_eq!(post(&relay, "trip", &[], insert(text)).await.status, 200);
    }
    let before = version();
    assert_eq!(
        before.len(),
        1,
        "the relay keeps one replica ID until a purge"
    );
    store
        .purge(&[PurgeId::of(&name("trip"))].into())
        .expect("purged");
    assert_eq!(post(&relay, "trip", &[], insert("new")).await.status, 200);
    assert!(
        version()
            .iter()
            .all(|(replica, _)| before.get(replica) == 0)
    );
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn documents_are_created_and_listed() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    for name in ["notes/trip", "notes/new", "a"] {
        assert_eq!(post(&relay, name, &[], insert("hello")).await.status, 200);
    }
    let read = get(&relay, "notes/new", &[]).await;
    assert_eq!(read.body, json!({ "body": "hello" }));
    let listed = ask(
        &relay,
        "GET",
        "/api/documents?prefix=notes/&limit=1",
        &[],
        "",
    )
    .await;
    assert_eq!(
        (&listed.body["documents"][0]["name"], &listed.body["next"]),
        (&json!("notes/new"), &json!("notes/new"))
    );
    let listed = ask(&relay, "GET", "/api/documents?after=notes%2Fnew", &[], "").await;
    assert_eq!(
        (&listed.body["documents"][0]["name"], &listed.body["next"]),
        (&json!("notes/trip"), &Value::Null)
    );
    relay.stop().await.expect("a clean shutdown");
}

/// Listing one page must not read the metadata of all documents.
#[tokio::test]
async fn paginated_listing_does_not_scan_all_documents() {
    let store = Arc::new(Staged::default());
    let mut author = Author::new(1);
    for number in 0..200 {
        append(&*store, &format!("notes/{number:03}"), &author.write("x"));
    }
    append(&*store, "plans", &author.write("x"));
    let relay = Relay::start(Arc::clone(&store) as Arc<dyn Store>).await;
    // The catalog's first pass looks at every document, and ends with this one.
    let feed = ask(&relay, "GET", "/api/changes?prefix=plans&wait=50", &[], "")
        .await
        .body;
    assert_eq!(feed["changes"][0]["name"], "plans");
    store.told.store(0, Ordering::Relaxed);
    let mut next = "notes/117".to_owned();
    for first in ["notes/118", "notes/121"] {
        let page = format!("/api/documents?prefix=notes/&limit=3&after={next}");
        let page = ask(&relay, "GET", &page, &[], "").await.body;
        assert_eq!(page["documents"][0]["name"], first);
        assert_eq!(page["documents"].as_array().map(Vec::len), Some(3));
        next = page["next"].as_str().expect("a next page").to_owned();
    }
    let looked_at = store.told.load(Ordering::Relaxed);
    assert!(looked_at < 20, "{looked_at}");
    let last = "/api/documents?prefix=notes/&after=notes/197";
    let last = ask(&relay, "GET", last, &[], "").await.body;
    assert_eq!(last["documents"].as_array().map(Vec::len), Some(2));
    assert_eq!(last["next"], Value::Null);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn concurrent_posts_are_all_applied() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let posts = (0..20).map(|number| {
        let change = json!([
            { "op": "count", "at": ["sum"], "by": number },
            { "op": "add", "at": ["all"], "value": number },
        ]);
        post(&relay, "counted", &[], change)
    });
    for answer in futures_util::future::join_all(posts).await {
        assert_eq!(answer.status, 200, "{}", answer.body);
    }
    let read = get(&relay, "counted", &[]).await.body;
    assert_eq!(read["sum"], 190);
    assert_eq!(read["all"].as_array().map(Vec::len), Some(20));
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_slow_write_does_not_block_other_documents() {
    let store = Arc::new(Staged::default());
    let relay = Relay::start(Arc::clone(&store) as Arc<dyn Store>).await;
    store.hold_loads(Some(name("slow")));
    let slow = async {
        let answer = post(&relay, "slow", &[], insert("at last")).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
    };
    let others = async {
        soon("the slow request starts loading", async {
            while store.loads.load(Ordering::Relaxed) == 0 {
                tokio::task::yield_now().await;
            }
        })
        .await;
        let answer = post(&relay, "other", &[], insert("at once")).await;
        store.hold_loads(None);
        assert_eq!(answer.status, 200, "{}", answer.body);
    };
    tokio::join!(slow, others);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn writes_are_rate_limited_per_user_or_address() {
    let office = Office::new("hs256");
    let config = Config {
        rates: Rates {
            principal_bytes: 100,
            ..Rates::default()
        },
        ..office.config()
    };
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    let bearer = |who| {
        let token = office.token(who, &["--doc", "*:write"]);
        format!("Authorization: Bearer {token}")
    };
    let (ada, bob) = (bearer("ada"), bearer("bob"));
    let long = "x".repeat(100_000);
    assert_eq!(post(&relay, "a", &[&ada], insert(&long)).await.status, 200);
    let refused = post(&relay, "b", &[&ada], insert("more")).await;
    let said = refused.body["error"].as_str().unwrap_or_default();
    assert!(refused.status == 429 && said.contains("retry in"), "{said}");
    assert_eq!(post(&relay, "b", &[&bob], insert("b")).await.status, 200);
    assert_eq!(get(&relay, "b", &[&ada]).await.body["body"], "b");
    relay.stop().await.expect("a clean shutdown");

    // Without authentication, the limit applies per IP address.
    let config = Config {
        listen: "127.0.0.1:0".into(),
        rates: Rates {
            address_bytes: 100,
            ..Rates::default()
        },
        ..Config::default()
    };
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    assert_eq!(post(&relay, "a", &[], insert(&long)).await.status, 200);
    let here = path("a");
    let body = r#"{"changes":[]}"#;
    let request = format!(
        "POST {here} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{JSON}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let refused = http(relay.address, &request).await;
    let wait = refused
        .lines()
        .find_map(|line| line.strip_prefix("retry-after: "));
    let wait = wait.and_then(|wait| wait.parse::<u64>().ok());
    assert!(wait.is_some_and(|wait| wait > 100), "{refused}");
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn failed_requests_return_an_error_and_change_nothing() {
    let store = Arc::new(Staged::default());
    let relay = Relay::start(Arc::clone(&store) as Arc<dyn Store>).await;
    let made = post(&relay, "trip", &[], insert("boots")).await;
    assert_eq!(made.status, 200);
    for (status, why, changes) in [
        (
            422,
            "past the end",
            json!([{ "op": "set", "at": ["m"], "key": "k", "value": 1 }, { "op": "text", "at": ["body"], "index": 9 }]),
        ),
        (
            422,
            "past the end",
            json!([{ "op": "list", "at": ["l"], "index": 3, "insert": [1] }]),
        ),
        (
            422,
            "not a Map",
            json!([{ "op": "list", "at": ["l"], "index": 0, "insert": [1] }, { "op": "set", "at": ["l", 0], "key": "k", "value": 1 }]),
        ),
        (
            422,
            "limit",
            json!([{ "op": "set", "at": ["m"], "key": "k".repeat(9_000), "value": 1 }]),
        ),
        (400, "unknown variant", json!([{ "op": "explode" }])),
        (
            400,
            "unknown field",
            json!([{ "op": "count", "at": ["c"], "by": 1, "times": 2 }]),
        ),
        (
            400,
            "must start with the name",
            json!([{ "op": "count", "at": [], "by": 1 }]),
        ),
        (
            400,
            "key (text) or an index",
            json!([{ "op": "count", "at": ["c", 1.5], "by": 1 }]),
        ),
    ] {
        let number = changes.as_array().expect("a list").len() - 1;
        let answer = post(&relay, "trip", &[], changes).await;
        let said = answer.body["error"].as_str().unwrap_or_default();
        assert!(
            answer.status == status && said.contains(why),
            "{status} {why}: {said}"
        );
        if status == 422 {
            assert_eq!(answer.body["change"], number, "{said}");
        }
    }
    let long = "x".repeat(2 << 20);
    assert_eq!(post(&relay, "trip", &[], insert(&long)).await.status, 413);
    let here = path("trip");
    assert_eq!(
        ask(&relay, "POST", &here, &["Content-Type: text/plain"], "{}")
            .await
            .status,
        415
    );
    assert_eq!(ask(&relay, "POST", &here, &[], "{}").await.status, 415);
    assert_eq!(ask(&relay, "POST", &here, &[JSON], "{").await.status, 400);
    assert_eq!(get(&relay, "nowhere", &[]).await.status, 404);
    assert_eq!(get(&relay, &"n".repeat(5_000), &[]).await.status, 400);
    assert_eq!(
        ask(&relay, "GET", "/api/documents?limit=many", &[], "")
            .await
            .status,
        400
    );
    store.full.store(true, Ordering::Relaxed);
    let full = post(&relay, "trip", &[], insert("more ")).await;
    assert_eq!(
        (full.status, full.body["error"].as_str()),
        (507, Some("not stored: STORAGE_FULL: storage is full"))
    );
    store.full.store(false, Ordering::Relaxed);
    let read = get(&relay, "trip", &[]).await;
    assert_eq!(
        (read.body, &read.tag),
        (json!({ "body": "boots" }), &made.tag)
    );
    assert_eq!(post(&relay, "trip", &[], insert("more ")).await.status, 200);
    assert_eq!(
        get(&relay, "trip", &[]).await.body,
        json!({ "body": "more boots" })
    );
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn unknown_routes_return_404_and_wrong_methods_405() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let here = path("trip");
    for (status, method, path, why) in [
        (404, "GET", "/api/nope", "route not found"),
        (404, "GET", "/api/documents/", "route not found"),
        (405, "PUT", &here[..], "`Allow` header"),
        (405, "DELETE", "/api/documents", "`Allow` header"),
    ] {
        let answer = ask(&relay, method, path, &[], "").await;
        let said = answer.body["error"].as_str().unwrap_or_default();
        assert!(
            answer.status == status && said.contains(why),
            "{method} {path}: {said}"
        );
    }
    let put = format!("PUT {here} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    let put = http(relay.address, &put).await;
    assert!(put.contains("allow: GET,HEAD,OPTIONS,POST,DELETE"), "{put}");
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_conditional_purge_is_refused_and_keeps_the_document() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let stale = post(&relay, "trip", &[], insert("boots")).await.tag;
    post(&relay, "trip", &[], insert("more ")).await;
    for condition in [&format!("If-Match: {stale}"), "If-None-Match: *"] {
        let answer = ask(&relay, "DELETE", &path("trip"), &[condition], "").await;
        assert_eq!(answer.status, 400, "{condition}");
    }
    let kept = get(&relay, "trip", &[]).await;
    assert_eq!(kept.body, json!({ "body": "more boots" }));
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn if_match_wildcard_requires_an_existing_document() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    for (seen, status) in [
        (&["If-Match: *"][..], 412),
        (&[], 200),
        (&["If-Match: *"], 200),
    ] {
        let posted = post(&relay, "trip", seen, insert("boots ")).await;
        assert_eq!(posted.status, status, "{seen:?}");
    }
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn conditional_headers_accept_weak_etags_lists_and_wildcards() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    // `If-None-Match: *` creates the document only if it does not exist.
    for status in [200, 412] {
        let posted = post(&relay, "trip", &["If-None-Match: *"], insert("boots")).await;
        assert_eq!(posted.status, status);
    }
    let tag = get(&relay, "trip", &[]).await.tag;
    for (known, status) in [
        (format!("W/{tag}"), 304),
        (format!("\"0\", W/{tag}"), 304),
        ("*".into(), 304),
        ("W/\"0\", \"1\"".into(), 200),
    ] {
        let read = get(&relay, "trip", &[&format!("If-None-Match: {known}")]).await;
        assert_eq!(read.status, status, "{known}");
    }
    let any = get(&relay, "nowhere", &["If-None-Match: *"]).await;
    assert_eq!(any.status, 404);
    let seen = format!("If-Match: \"0\", {tag}");
    let posted = post(&relay, "trip", &[&seen], insert("new ")).await;
    assert_eq!(posted.status, 200);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn an_edit_of_the_wrong_container_type_is_refused() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let made = json!([
        { "op": "set", "at": ["meta"], "key": "title", "value": "Trip" },
        { "op": "set", "at": ["meta"], "key": "days", "value": 3 },
        { "op": "list", "at": ["items"], "index": 0, "insert": ["boots"] },
        { "op": "text", "at": ["notes", "monday"], "index": 0, "insert": "rain" },
    ]);
    assert_eq!(post(&relay, "trip", &[], made).await.status, 200);
    let before = get(&relay, "trip", &[]).await;

    for (at, why) in [
        (
            json!(["meta", "title"]),
            "meta/title: this is a plain value",
        ),
        (json!(["meta"]), "meta: this is a Map, not a Text"),
        (json!(["items", 0]), "items/0: this is a plain value"),
        (json!(["notes", 0]), "notes: this is a Map, not a List"),
        (
            json!(["notes", "monday", "am"]),
            "notes/monday: this is a Text, not a Map",
        ),
    ] {
        let change = json!([
            { "op": "count", "at": ["likes"], "by": 1 },
            { "op": "text", "at": at, "index": 0, "insert": "My " },
        ]);
        let refused = post(&relay, "trip", &[], change).await;
        let said = refused.body["error"].as_str().unwrap_or_default();
        assert!(refused.status == 422 && said.contains(why), "{at}: {said}");
        assert_eq!(refused.body["change"], 1);
    }
    let after = get(&relay, "trip", &[]).await;
    assert_eq!((after.body, after.tag), (before.body, before.tag));

    // A map key can hold a text container once its plain value is deleted, even if one request does both.
    let change = json!([
        { "op": "delete", "at": ["meta"], "key": "title" },
        { "op": "text", "at": ["meta", "title"], "index": 0, "insert": "My trip" },
    ]);
    assert_eq!(post(&relay, "trip", &[], change).await.status, 200);
    let read = get(&relay, "trip", &[]).await;
    assert_eq!(read.body["meta"], json!({ "title": "My trip", "days": 3 }));
    assert!(read.body.get("likes").is_none(), "{}", read.body);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn foreign_origins_and_hosts_are_refused() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let made = post(&relay, "trip", &[], insert("boots")).await;
    assert_eq!(made.status, 200);
    // A foreign `Origin` is refused, and so is a foreign `Host` (DNS rebinding).
    assert_eq!(
        get(&relay, "trip", &["Origin: https://evil.example"])
            .await
            .status,
        403
    );
    let rebound =
        "GET /api/documents/trip HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n";
    assert!(
        http(relay.address, rebound)
            .await
            .starts_with("HTTP/1.1 403")
    );
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn the_host_header_is_still_checked_when_allowed_origins_are_set() {
    let config = Config {
        listen: "127.0.0.1:0".into(),
        allow_origins: vec!["https://notes.example".into()],
        ..Config::default()
    };
    let relay = Relay::start_with(&config, Arc::new(MemoryStore::new())).await;
    assert_eq!(post(&relay, "trip", &[], insert("boots")).await.status, 200);
    let rebound =
        "GET /api/documents/trip HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n";
    let answer = http(relay.address, rebound).await;
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn token_rights_restrict_reads_writes_and_listings() {
    let office = Office::new("eddsa");
    let relay = Relay::start_with(&office.config(), Arc::new(MemoryStore::new())).await;
    let bearer = |doc: &[&str]| {
        let docs = doc.iter().flat_map(|doc| ["--doc", doc]);
        let args: Vec<&str> = docs.collect();
        format!("Authorization: Bearer {}", office.token("ada", &args))
    };
    let writer = bearer(&["*:write"]);
    assert_eq!(
        post(&relay, "notes/trip", &[&writer], insert("a"))
            .await
            .status,
        200
    );
    assert_eq!(
        post(&relay, "plans", &[&writer], insert("b")).await.status,
        200
    );

    for headers in [&[][..], &["Authorization: Bearer sesame"]] {
        assert_eq!(get(&relay, "plans", headers).await.status, 401);
        assert_eq!(
            post(&relay, "plans", headers, insert("c")).await.status,
            401
        );
        assert_eq!(
            ask(&relay, "GET", "/api/documents", headers, "")
                .await
                .status,
            401
        );
    }
    let reader = bearer(&["notes/*:read"]);
    assert_eq!(
        get(&relay, "notes/trip", &[&reader]).await.body,
        json!({ "body": "a" })
    );
    assert_eq!(get(&relay, "plans", &[&reader]).await.status, 403);
    assert_eq!(
        post(&relay, "notes/trip", &[&reader], insert("c"))
            .await
            .status,
        403
    );
    let listed = ask(&relay, "GET", "/api/documents", &[&reader], "")
        .await
        .body;
    let names: Vec<_> = listed["documents"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| &it["name"])
        .collect();
    assert_eq!(names, [&json!("notes/trip")]);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn an_overlong_path_is_refused() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let at = |steps| json!([{ "op": "count", "at": vec!["a"; steps], "by": 1 }]);
    assert_eq!(post(&relay, "trip", &[], at(100_000)).await.status, 400);
    assert_eq!(post(&relay, "trip", &[], at(64)).await.status, 200);
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_float_round_trips_exactly() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let number = 945.270_695_553_922_3;
    let set = json!([{ "op": "set", "at": ["m"], "key": "k", "value": number }]);
    assert_eq!(post(&relay, "trip", &[], set).await.status, 200);
    let read = get(&relay, "trip", &[]).await;
    assert_eq!(read.body, json!({ "m": { "k": number } }));
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn if_match_detects_a_client_change_that_is_not_yet_stored() {
    let store = Arc::new(Staged::default());
    let relay = Relay::start(Arc::clone(&store) as Arc<dyn Store>).await;
    let [mut ann, mut bob] = [1, 2].map(|replica| Guest::at(relay.address, replica, "trip"));
    ann.write("trip", "a");
    until("both are connected", [&mut ann, &mut bob], |[ann, bob]| {
        ann.saved("trip", driftwood_sync::Level::Relay) && bob.body("trip") == "a"
    })
    .await;
    let flushes = store.flushes.load(Ordering::Relaxed);
    store.hold_flushes();
    for body in ["ab", "abc"] {
        ann.write("trip", &body[body.len() - 1..]);
        until("Bob sees it", [&mut ann, &mut bob], |[_, bob]| {
            bob.body("trip") == body
        })
        .await;
        soon("a flush is blocked", async {
            while store.flushes.load(Ordering::Relaxed) == flushes {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
    let read = get(&relay, "trip", &[]).await;
    let seen = format!("If-Match: {}", read.tag);
    let posted = post(&relay, "trip", &[&seen], insert("x")).await;
    store.release_flushes();
    assert_eq!((&read.body["body"], posted.status), (&json!("ab"), 412));
    relay.stop().await.expect("a clean shutdown");
}

#[tokio::test]
async fn a_body_with_a_byte_order_mark_is_accepted() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let body = json!({ "changes": insert("a") }).to_string();
    let body = format!("\u{feff}{body}\r\n");
    let answer = ask(&relay, "POST", &path("n"), &[JSON], &body).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert_eq!(get(&relay, "n", &[]).await.body, json!({ "body": "a" }));
}

#[tokio::test]
async fn assign_keeps_omitted_keys_and_replace_deletes_them() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let newer =
        json!({ "title": "a", "due": 1, "at": { "x": 1, "y": 1 }, "rows": [{ "id": 1, "n": 1 }] });
    let form = json!({ "title": null, "at": { "x": 2 }, "rows": [{ "id": 2 }, { "id": 1 }] });
    let merged = json!({ "title": null, "due": 1, "at": { "x": 2, "y": 1 }, "rows": [{ "id": 2 }, { "id": 1, "n": 1 }] });
    for (op, value, changed, expected) in [
        ("assign", &newer, true, &newer),
        ("assign", &form, true, &merged),
        ("assign", &form, false, &merged),
        ("replace", &form, true, &form),
    ] {
        let changes = json!([{ "op": op, "at": ["task"], "kind": "map", "value": value }]);
        let posted = post(&relay, "n", &[], changes).await;
        assert_eq!(posted.body["changed"], changed, "{}", posted.body);
        assert_eq!(get(&relay, "n", &[]).await.body["task"], *expected);
    }
}

#[tokio::test]
async fn assign_takes_a_text_beyond_the_limit_of_a_value() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let [first, second] = ["winter ", "summer "].map(|word| word.repeat(90_000));
    let assign =
        |at, kind, value| json!([{ "op": "assign", "at": at, "kind": kind, "value": value }]);
    for (changes, status, expected) in [
        (
            assign(json!(["book", "body"]), "text", json!(first)),
            200,
            &first,
        ),
        (
            assign(json!(["book"]), "map", json!({ "body": second })),
            200,
            &second,
        ),
        (
            assign(json!(["book"]), "map", json!({ "title": first })),
            422,
            &second,
        ),
    ] {
        assert_eq!(post(&relay, "book", &[], changes).await.status, status);
        let read = get(&relay, "book", &[]).await.body;
        assert_eq!(read, json!({ "book": { "body": expected } }));
    }
}

#[tokio::test]
async fn a_refused_write_leaves_no_trace_in_later_ones() {
    let config = Config::default();
    let mut options = driftwood_relay::config::Options::default();
    options.max_document_bytes = Some("64KiB".into());
    let relay = Relay::start_with_options(&config, &options, Arc::new(MemoryStore::new())).await;
    let mut random = vec![0; 150_000];
    getrandom::fill(&mut random).expect("random bytes");
    let large: String = random.iter().map(|it| char::from(b'0' + it % 64)).collect();
    let half_valid = json!([insert("x")[0], { "op": "text", "at": ["body"], "index": 99 }]);
    for (changes, status) in [
        (insert("a"), 200),
        (insert(&large), 507),
        (insert("b"), 200),
        (half_valid, 422),
        (insert("c"), 200),
    ] {
        assert_eq!(post(&relay, "trip", &[], changes).await.status, status);
    }
    assert_eq!(get(&relay, "trip", &[]).await.body["body"], "cba");
}

/// Counts the loads of the log, because a write that needs none does no work that depends on the document's size.
#[tokio::test]
async fn a_write_does_not_load_a_document_of_any_admitted_size() {
    let store = Arc::new(Staged::default());
    let args = Args::parse_from(["driftwood-relay", "--memory", "64MiB"]);
    let (config, options) = (Config::default(), args.into_parts().expect("valid").1);
    let listen = "127.0.0.1:0".into();
    let config = Config { listen, ..config };
    let relay = Relay::start_with_options(&config, &options, store.clone()).await;
    let set =
        |key: &str, value: Value| json!({ "op": "set", "at": ["m"], "key": key, "value": value });
    let write = async |changes: Value| post(&relay, "board", &[], changes).await.status;
    let refused = json!({ "op": "text", "at": ["body"], "index": 9, "insert": "x" });

    // Each step adds 0.8 MB to the decoded size, whose limit is 12 MiB.
    for step in 0..15 {
        let ballast = set(&format!("ballast {step}"), "x".repeat(400_000).into());
        assert_eq!(write(json!([ballast])).await, 200, "step {step}");
        assert_eq!(write(json!([set("n", (-1).into())])).await, 200);
        let loads = store.loads.load(Ordering::Relaxed);
        for number in 0..3 {
            assert_eq!(write(json!([set("n", number.into())])).await, 200);
            assert_eq!(write(json!([{ "op": "unknown" }])).await, 400);
            assert_eq!(write(json!([refused])).await, 422);
            let outdated = post(&relay, "board", &["If-Match: \"0\""], json!([])).await;
            assert_eq!(outdated.status, 412);
        }
        assert_eq!(store.loads.load(Ordering::Relaxed), loads, "step {step}");
    }

    assert_eq!(write(json!([set("half", 1.into()), refused])).await, 422);
    assert_eq!(write(json!([set("n", 7.into())])).await, 200);
    let stored = store.merged(&name("board")).expect("a valid log");
    assert!(stored.map("m").get("half").is_none());
    let ballast = set("beyond", "x".repeat(400_000).into());
    assert_eq!(write(json!([ballast])).await, 507, "the limit was near");
}
