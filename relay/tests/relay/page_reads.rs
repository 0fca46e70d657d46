//! Reading a document over HTTP as a web page does: across origins, compressed, and with a size limit.

use std::io::Read as _;
use std::sync::Arc;

use anyhow::Result;
use driftwood_crdt::{Doc, ReplicaId};
use driftwood_relay::config::Config;
use driftwood_store::{MemoryStore, Store as _};
use flate2::read::GzDecoder;
use reqwest::{Method, RequestBuilder};

use crate::login::Office;
use crate::support::{Relay, http_client, name};

const PAGE: &str = "https://notes.example";

/// Starts a relay that allows [`PAGE`] and stores `text` in the document `trip`.
async fn start(config: Config, text: &str) -> Result<Relay> {
    let mut doc = Doc::new(ReplicaId::new(1));
    doc.edit(0).text("body").insert(0, text)?;
    let store = MemoryStore::new();
    store.append(&name("trip"), &doc.encode_whole(), doc.version())?;
    let config = Config {
        listen: "127.0.0.1:0".into(),
        allow_origins: vec![PAGE.into()],
        ..config
    };
    Ok(Relay::start_with(&config, Arc::new(store)).await)
}

fn request(relay: &Relay, method: Method, path: &str) -> RequestBuilder {
    let url = format!("http://{}/api/documents/{path}", relay.address);
    http_client()
        .build()
        .expect("a client")
        .request(method, url)
}

#[tokio::test]
async fn a_page_can_read_a_document_and_every_refusal() -> Result<()> {
    let office = Office::new("eddsa");
    let relay = start(office.config(), "Boots").await?;
    let token = office.token("ada", &["--doc", "trip:read", "--doc", "new:read"]);
    for (path, origin, token, status, text) in [
        ("trip", PAGE, &*token, 200, "Boots"),
        ("trip", "https://other.example", &token, 403, "origin"),
        ("trip", PAGE, "invalid", 401, "token"),
        ("plans", PAGE, &token, 403, "token"),
        ("new", PAGE, &token, 404, "no such document"),
        ("trip?max=many", PAGE, &token, 400, "max"),
        ("trip?max=3", PAGE, &token, 413, "`max`"),
        ("plans?max=3", PAGE, &token, 403, "token"),
    ] {
        let read = request(&relay, Method::GET, path).header("origin", origin);
        let response = read.bearer_auth(token).send().await?;
        assert_eq!(response.status(), status, "{path}");
        assert_eq!(response.headers()["access-control-allow-origin"], "*");
        let body = response.text().await?;
        assert!(body.contains(text), "{body}");
    }
    Ok(())
}

#[tokio::test]
async fn the_preflight_admits_a_read_with_a_token_but_no_write() -> Result<()> {
    // This relay refuses proxied requests. A page learns that only if the preflight succeeds.
    let relay = start(Config::default(), "Boots").await?;
    let preflight = |method| {
        request(&relay, Method::OPTIONS, "trip")
            .header("origin", PAGE)
            .header("x-forwarded-for", "192.0.2.1")
            .header("access-control-request-method", method)
            .send()
    };
    let response = preflight("GET").await?;
    assert_eq!(response.status(), 204);
    let headers = response.headers();
    assert_eq!(headers["access-control-allow-origin"], "*");
    assert_eq!(headers["access-control-allow-headers"], "authorization, *");
    for method in ["POST", "DELETE"] {
        assert_eq!(preflight(method).await?.status(), 403);
    }
    Ok(())
}

#[tokio::test]
async fn on_a_relay_for_anyone_only_an_allowed_page_may_use_any_host_name() -> Result<()> {
    let config = Config {
        insecure_allow_anyone: true,
        ..Config::default()
    };
    let relay = start(config, "Boots").await?;
    let read = || request(&relay, Method::GET, "trip").header("host", "relay.example");
    assert_eq!(read().send().await?.status(), 403);
    for (origin, status) in [(PAGE, 200), ("http://relay.example", 403)] {
        let response = read().header("origin", origin).send().await?;
        assert_eq!(response.status(), status);
    }
    Ok(())
}

#[tokio::test]
async fn buffered_and_streamed_documents_are_compressed_on_request() -> Result<()> {
    // A control character takes six bytes of JSON, so the second document is too large to buffer.
    for (text, is_streamed) in [
        ("Boots, ".repeat(1000), false),
        ("\u{1}".repeat(1_200_000), true),
    ] {
        let relay = start(Config::default(), &text).await?;
        let read = || request(&relay, Method::GET, "trip");
        let plain = read().send().await?;
        let packed = read().header("accept-encoding", "gzip, br").send().await?;
        assert!(!plain.headers().contains_key("content-encoding"));
        assert_eq!(packed.headers()["content-encoding"], "gzip");
        assert_eq!(packed.headers()["vary"], "accept-encoding");
        assert_eq!(packed.headers()["etag"], plain.headers()["etag"]);
        assert_eq!(packed.content_length().is_none(), is_streamed);
        let (plain, packed) = (plain.bytes().await?, packed.bytes().await?);
        assert!(packed.len() < plain.len() / 10);
        let mut unpacked = Vec::new();
        GzDecoder::new(&*packed).read_to_end(&mut unpacked)?;
        assert!(unpacked == plain);
    }
    Ok(())
}

#[tokio::test]
async fn max_limits_the_uncompressed_json_in_the_requested_format() -> Result<()> {
    let relay = start(Config::default(), &"Boots, ".repeat(1000)).await?;
    for texts in ["plain", "delta"] {
        let path = format!("trip?texts={texts}");
        let whole = request(&relay, Method::GET, &path).send().await?;
        let len = whole.bytes().await?.len();
        for (max, status) in [(len, 200), (len - 1, 413), (0, 413)] {
            let read = request(&relay, Method::GET, &format!("{path}&max={max}"));
            let response = read.header("accept-encoding", "gzip").send().await?;
            assert_eq!(response.status(), status, "{texts}, {max}");
        }
    }
    Ok(())
}
