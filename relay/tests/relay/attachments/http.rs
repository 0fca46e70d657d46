//! Uploads and downloads on one relay: ranges, validation, rights and quotas.

use std::sync::Arc;

use driftwood_store::MemoryStore;
use reqwest::Method;

use super::{Client, File, PART, folder, json, on_disk, start, text};
use crate::login::Office;
use crate::support::{Relay, noise};

#[tokio::test]
async fn files_of_boundary_sizes_round_trip_and_are_scoped_to_their_document() {
    let data = folder();
    let (_relay, client) = start(&data, &[]);
    let document = "../a b/ü?#&+%";
    for size in [0, 1, PART - 1, PART, PART + 1, 6 * PART] {
        let file = File::new(document, size);
        assert_eq!(client.resume(&file).await["stored"], false);
        tokio::join!(client.upload(&file), client.upload(&file));
        client.assert_serves(&file).await;
        assert_eq!(
            client.resume(&file).await,
            serde_json::json!({ "stored": true, "replicated": false, "offset": size })
        );
        assert_eq!(
            client
                .download_error(&File {
                    document: "other",
                    ..file
                })
                .await,
            "ATTACHMENT_MISSING"
        );
    }
    let list = json(
        client
            .request(Method::GET, "/api/attachments")
            .query(&[("document", document)]),
    )
    .await;
    assert_eq!(list["max_bytes"], 1 << 30);
    assert_eq!(list["attachments"].as_array().map(Vec::len), Some(6));
    assert_eq!(on_disk(&data).len(), 7, "six files and the document's name");
    assert_eq!(client.metric("attachment_stored_bytes").await, 9 * PART + 1);
}

#[tokio::test]
async fn range_requests_are_served_with_headers_that_prevent_browser_rendering() {
    let data = folder();
    let (_relay, client) = start(&data, &[]);
    let file = File::new("trip", 100);
    json(
        client
            .file(Method::PUT, &file, "")
            .header("content-type", "text/html")
            .body(file.bytes.clone()),
    )
    .await;
    for (header, status, range) in [
        ("10-19", 206, 10..20),
        ("90-", 206, 90..100),
        ("-5", 206, 95..100),
        ("99-500", 206, 99..100),
        ("0-1,5-6", 200, 0..100),
    ] {
        let response = client
            .file(Method::GET, &file, "")
            .header("range", format!("bytes={header}"))
            .send()
            .await
            .expect("a response");
        assert_eq!(response.status(), status);
        let headers = response.headers();
        assert_eq!(headers["content-type"], "application/octet-stream");
        assert_eq!(headers["content-disposition"], "attachment");
        assert_eq!(headers["x-content-type-options"], "nosniff");
        assert_eq!(
            headers["content-security-policy"],
            "sandbox; default-src 'none'"
        );
        if status == 206 {
            assert_eq!(
                headers["content-range"],
                format!("bytes {}-{}/100", range.start, range.end - 1)
            );
        }
        assert_eq!(response.bytes().await.expect("a body"), file.bytes[range]);
    }
    assert_eq!(
        json(
            client
                .file(Method::GET, &file, "")
                .header("range", "bytes=100-")
        )
        .await["code"],
        "BAD_RANGE"
    );
    let head = client
        .file(Method::HEAD, &file, "")
        .send()
        .await
        .expect("a response");
    assert_eq!(head.headers()["content-length"], "100");
}

#[tokio::test]
async fn invalid_uploads_are_refused_and_leave_no_files() {
    let data = folder();
    let (_relay, client) = start(&data, &["--max-attachment-bytes=3MiB"]);
    let large = File::new("trip", 3 * PART + 1);
    for reply in [
        client.resume(&large).await,
        client.put(&large, 0, PART).await,
    ] {
        assert_eq!(reply["code"], "LIMIT_ATTACHMENT_SIZE");
        assert_eq!(reply["limit"], 3 * PART);
    }
    let file = File::new("trip", 3 * PART);
    assert_eq!(client.put(&file, 0, 10).await["code"], "BAD_REQUEST");
    assert_eq!(
        client
            .resume(&File {
                hash: "name".into(),
                ..file.clone()
            })
            .await["code"],
        "BAD_REQUEST"
    );
    let short = File::new("trip", 1);
    assert_eq!(
        json(client.file(Method::PUT, &short, "").body("too long")).await["code"],
        "BAD_REQUEST"
    );

    let wrong = File {
        bytes: large.bytes.slice(1..),
        ..file.clone()
    };
    assert_eq!(client.put(&wrong, 0, PART).await["offset"], PART);
    for offset in [1, PART + 1, 2 * PART] {
        let reply = client.put(&file, offset, offset + PART).await;
        assert_eq!(reply["code"], "OFFSET_MISMATCH");
        assert_eq!(reply["offset"], PART);
    }
    assert_eq!(
        client.put(&file, PART, 3 * PART).await["code"],
        "HASH_MISMATCH"
    );
    assert!(on_disk(&data).is_empty());
    client.upload(&file).await;
}

#[tokio::test]
async fn attachment_access_follows_the_document_permissions() {
    let (data, office) = (folder(), Office::new("hs256"));
    let (_relay, anonymous) = start(&data, &["--auth-key", text(office.key())]);
    let [writer, admin, reader, outsider] = ["trip:write", "*:admin", "trip:read", "work:write"]
        .map(|grant| anonymous.with_token(office.token(grant, &["--doc", grant])));
    let file = File::new("trip", PART + 1);
    assert_eq!(
        json(anonymous.request(Method::GET, "/api/attachments")).await["part_bytes"],
        PART
    );
    assert_eq!(reader.resume(&file).await["code"], "FORBIDDEN");
    assert_eq!(reader.put(&file, PART, PART + 1).await["code"], "FORBIDDEN");
    assert_eq!(admin.put(&file, 0, PART).await["offset"], PART);
    assert_eq!(
        writer.resume(&file).await["offset"],
        0,
        "users do not share parts"
    );
    writer.upload(&file).await;
    assert_eq!(reader.download_error(&file).await, "ATTACHMENT_MISSING");
    let change = serde_json::json!({ "changes": [{ "op": "set", "at": ["files"], "key": "a", "value": file.hash }] });
    let request = writer.request(Method::POST, "/api/documents/trip");
    let request = request.header("content-type", "application/json");
    assert_eq!(
        json(request.body(change.to_string())).await["changed"],
        true
    );
    reader.assert_serves(&file).await;
    assert_eq!(anonymous.download_error(&file).await, "UNAUTHENTICATED");
    for request in [
        outsider.file(Method::GET, &file, ""),
        outsider.file(Method::GET, &file, "/status"),
        outsider.request(Method::GET, "/api/attachments?document=trip"),
        admin.request(Method::POST, "/api/attachments/exchange"),
        admin
            .file(Method::POST, &file, "")
            .header("sec-driftwood-peer", "1"),
    ] {
        assert_eq!(json(request).await["code"], "FORBIDDEN");
    }
    for (method, status) in [(Method::OPTIONS, 204), (Method::GET, 403)] {
        let response = reader
            .file(method, &file, "")
            .header("origin", "https://other.example")
            .send()
            .await
            .expect("a response");
        assert_eq!(response.status(), status);
        assert_eq!(response.headers()["access-control-allow-origin"], "*");
    }
}

#[tokio::test]
async fn attachments_count_towards_the_document_quota_until_purged() {
    let (data, flags) = (folder(), ["--quota=team/:bytes=3MiB"]);
    let (relay, client) = start(&data, &flags);
    let (unfinished, small) = (File::new("team/a", 2 * PART), File::new("team/b", 1));
    client.upload(&File::new("team/a", PART)).await;
    assert_eq!(client.put(&unfinished, 0, PART).await["offset"], PART);
    assert_eq!(client.put(&small, 0, 1).await["code"], "QUOTA_BYTES");
    relay.kill();

    let (_relay, client) = start(&data, &flags);
    assert_eq!(client.resume(&small).await["code"], "QUOTA_BYTES");
    assert_eq!(client.resume(&unfinished).await["offset"], PART);
    let change = serde_json::json!({ "changes": [{ "op": "set", "at": ["m"], "key": "k", "value": noise(1, 5000) }] });
    let edit = || {
        client
            .request(Method::POST, "/api/documents/team/c")
            .header("content-type", "application/json")
            .body(change.to_string())
    };
    assert_eq!(edit().send().await.expect("a response").status(), 507);

    client.purge("team/a").await;
    assert!(on_disk(&data).is_empty());
    assert_eq!(client.put(&unfinished, 0, PART).await["code"], "PURGED");
    client.upload(&small).await;
    assert_eq!(json(edit()).await["changed"], true);
}

#[tokio::test]
async fn a_relay_without_a_data_folder_refuses_attachments() {
    let relay = Relay::start(Arc::new(MemoryStore::new())).await;
    let http = Client::builder().build().expect("a client");
    assert_eq!(
        json(http.get(format!("http://{}/api/attachments", relay.address))).await["code"],
        "ATTACHMENTS_UNSUPPORTED"
    );
}
