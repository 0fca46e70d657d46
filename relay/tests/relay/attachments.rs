//! Attachments, against real relay processes. This file has the HTTP client that the tests share.

mod http;
mod maintenance;
mod replication;
mod s3;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use tempfile::TempDir;

use crate::operation::metric;
use crate::support::{Program, noise, soon};

const PART: usize = 1 << 20;

#[derive(Clone)]
struct File {
    document: &'static str,
    hash: String,
    bytes: Bytes,
}

impl File {
    fn new(document: &'static str, size: usize) -> Self {
        // The pattern's length is prime, so no two upload parts have the same content.
        let pattern = noise(size as u32, 10_007);
        let bytes = Bytes::from(pattern.repeat(size.div_ceil(pattern.len()))).slice(..size);
        Self {
            document,
            hash: sha256(&bytes),
            bytes,
        }
    }
}

fn sha256(bytes: &[u8]) -> String {
    let mut hex = String::new();
    for byte in ring::digest::digest(&ring::digest::SHA256, bytes).as_ref() {
        write!(hex, "{byte:02x}").expect("written");
    }
    hex
}

#[derive(Clone)]
struct Client {
    http: reqwest::Client,
    base: String,
    token: String,
}

impl Client {
    fn new(relay: &Program) -> Self {
        Self {
            http: Self::builder().build().expect("a client"),
            base: format!("http://{}", relay.address),
            token: String::new(),
        }
    }

    fn builder() -> reqwest::ClientBuilder {
        crate::support::http_client()
            .no_proxy()
            .pool_max_idle_per_host(0)
    }

    fn with_token(&self, token: String) -> Self {
        Self {
            token,
            ..self.clone()
        }
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http
            .request(method, format!("{}{path}", self.base))
            .bearer_auth(&self.token)
    }

    fn file(&self, method: Method, file: &File, suffix: &str) -> RequestBuilder {
        self.request(method, &format!("/api/attachments/{}{suffix}", file.hash))
            .query(&[
                ("document", file.document),
                ("size", &file.bytes.len().to_string()),
            ])
    }

    async fn resume(&self, file: &File) -> Value {
        json(self.file(Method::POST, file, "")).await
    }

    async fn put(&self, file: &File, start: usize, end: usize) -> Value {
        json(
            self.file(Method::PUT, file, "")
                .header("upload-offset", start)
                .body(file.bytes.slice(start..end)),
        )
        .await
    }

    async fn upload(&self, file: &File) {
        let status = self.put(file, 0, file.bytes.len()).await;
        assert_eq!(status["stored"], true, "{status}");
    }

    async fn wait(&self, file: &File, level: &str) {
        let suffix = format!("/status?wait={level}");
        eventually(level, async || {
            json(self.file(Method::GET, file, &suffix)).await[level] == true
        })
        .await;
    }

    async fn assert_serves(&self, file: &File) {
        let response = self
            .file(Method::GET, file, "")
            .send()
            .await
            .expect("a response");
        assert_eq!(response.status(), 200);
        assert_eq!(sha256(&response.bytes().await.expect("a body")), file.hash);
    }

    async fn download_error(&self, file: &File) -> Value {
        json(self.file(Method::GET, file, "")).await["code"].take()
    }

    async fn metric(&self, name: &str) -> usize {
        let response = self
            .request(Method::GET, "/metrics")
            .send()
            .await
            .expect("a response");
        let value = metric(
            &response.text().await.expect("a body"),
            &format!("driftwood_{name}"),
        );
        value.to_string().parse().expect("a whole number")
    }

    async fn purge(&self, document: &str) {
        let path = format!("/api/documents/{document}");
        eventually("purged", async || {
            json(self.request(Method::DELETE, &path)).await["done"] == true
        })
        .await;
    }
}

async fn json(request: RequestBuilder) -> Value {
    let response = soon("a response", request.send())
        .await
        .expect("a response");
    serde_json::from_slice(&response.bytes().await.expect("a body")).expect("JSON")
}

async fn eventually(what: &str, condition: impl AsyncFn() -> bool) {
    soon(what, async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

fn folder() -> TempDir {
    TempDir::new().expect("temporary folder")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn start(data: &TempDir, flags: &[&str]) -> (Program, Client) {
    let relay = Program::start_with(data.path(), "127.0.0.1:0", flags);
    let client = Client::new(&relay);
    (relay, client)
}

/// Every file in a data folder's attachment store.
fn on_disk(data: &TempDir) -> Vec<PathBuf> {
    let (mut pending, mut files) = (vec![data.path().join("attachments")], Vec::new());
    while let Some(path) = pending.pop() {
        match std::fs::read_dir(&path) {
            Ok(entries) => pending.extend(entries.map(|entry| entry.expect("readable").path())),
            Err(_) => files.push(path),
        }
    }
    files
}

fn path_of(data: &TempDir, file: &File) -> PathBuf {
    on_disk(data)
        .into_iter()
        .find(|path| path.ends_with(&file.hash))
        .expect("stored")
}
