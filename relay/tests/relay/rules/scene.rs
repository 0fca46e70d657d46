//! A relay with rules, and writers that send whatever delta a test gives them.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use driftwood_crdt::{Delta, Doc, Edit, EditError, ReplicaId, VersionVector};
use driftwood_relay::config::Options;
use driftwood_store::Store;
use driftwood_sync::{Control, DocumentUpload, ErrorCode, Message, Part, Reason, WorkspaceMessage};
use reqwest::Method;
use ring::hmac;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::hostile::{Hostile, frame, long, open, read_frame};
use crate::login::Office;
use crate::support::{Program, Relay, http_client, name, soon};

pub(super) const ISSUE: &str = "teams/red/issues/1";
pub(super) const OWN_NAME: &str = "Create issues under your own name.";
pub(super) const AUTHOR: &str = "The author cannot change.";
pub(super) const LEAD: &str = "Only a lead can delete or restore issues.";

pub(super) const RULES: &str = r#"
[[documents]]
names = "teams/{team}/issues/*"
schema = "issue.json"

[[documents.rule]]
on = ["create"]
allow = "after.meta.author == claims.sub"
message = "Create issues under your own name."

[[documents.rule]]
on = ["update"]
allow = "!touches('meta.author')"
message = "The author cannot change."

[[documents.rule]]
on = ["delete", "restore"]
allow = "name.team in claims.leads"
message = "Only a lead can delete or restore issues."
"#;

pub(super) fn schema(states: &[&str]) -> String {
    let meta = json!({
        "type": "object",
        "required": ["author"],
        "properties": { "author": { "type": "string" }, "state": { "enum": states } },
    });
    json!({ "required": ["meta"], "properties": { "meta": meta, "body": { "type": "string" } } })
        .to_string()
}

/// A folder with a key, the rules and their schema.
pub(super) struct Site {
    pub(super) office: Office,
}

impl Site {
    pub(super) fn new(rules: &str) -> Self {
        let office = Office::new("hs256");
        let site = Self { office };
        site.write("rules.toml", rules);
        site.write("issue.json", &schema(&["open", "done"]));
        site
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.office.folder.path().join(file)
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).expect("written");
    }

    /// The relay program with the site's data folder, key and rules.
    pub(super) fn command(&self, more: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_driftwood-relay"));
        command.args(["--listen", "127.0.0.1:0"]).args(more);
        command.arg("--data").arg(self.path("data"));
        command.arg("--auth-key").arg(self.office.key());
        command.arg("--rules").arg(self.path("rules.toml"));
        command
    }

    pub(super) fn start(&self, more: &[&str]) -> Program {
        let log = fs::File::create(self.path("log")).expect("created");
        Program::spawn(self.command(more).stderr(log))
    }

    pub(super) async fn start_on(&self, store: Arc<dyn Store>) -> Relay {
        let mut options = Options::default();
        options.rules = Some(self.path("rules.toml"));
        Relay::start_with_options(&self.office.config(), &options, store).await
    }

    /// A user who may write everywhere. Lea leads the team `red`.
    pub(super) fn user(&self, relay: SocketAddr, sub: &str) -> User {
        let leads: &[&str] = if sub == "lea" { &["red"] } else { &[] };
        let docs = json!([{ "prefix": "", "right": "write" }]);
        let claims = json!({ "sub": sub, "exp": u32::MAX, "docs": docs, "leads": leads });
        let key: Value = serde_json::from_slice(&fs::read(self.office.key()).expect("read"))
            .expect("a JSON Web Key");
        let secret = URL_SAFE_NO_PAD.decode(key["k"].as_str().expect("a secret"));
        let key = hmac::Key::new(hmac::HMAC_SHA256, &secret.expect("base64url"));
        let parts = [json!({ "alg": "HS256" }), claims];
        let signed = parts
            .map(|it| URL_SAFE_NO_PAD.encode(it.to_string()))
            .join(".");
        let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
        let token = format!("{signed}.{signature}");
        User { relay, token }
    }
}

pub(super) struct User {
    relay: SocketAddr,
    token: String,
}

impl User {
    pub(super) async fn request(&self, method: Method, path: &str, body: Vec<u8>) -> (u16, Value) {
        let client = http_client().no_proxy().build().expect("a client");
        let request = client.request(method, format!("http://{}/api/{path}", self.relay));
        let request = (request.bearer_auth(&self.token)).header("content-type", "application/json");
        let response = soon("a response", request.body(body).send()).await;
        let response = response.expect("a response");
        let status = response.status().as_u16();
        let body = response.bytes().await.expect("a body");
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    pub(super) async fn get(&self, path: &str) -> (u16, Value) {
        self.request(Method::GET, path, Vec::new()).await
    }

    pub(super) async fn read(&self, document: &str) -> Value {
        self.get(&format!("documents/{document}")).await.1
    }

    /// Sets a key of `meta` over HTTP.
    pub(super) async fn post(&self, document: &str, key: &str, value: &str) -> (u16, Value) {
        let changes =
            json!({ "changes": [{ "op": "set", "at": ["meta"], "key": key, "value": value }] });
        let path = format!("documents/{document}");
        (self.request(Method::POST, &path, changes.to_string().into())).await
    }

    pub(super) async fn connect(&self) -> Socket {
        let hostile = Hostile::inside(self.relay, Ipv4Addr::LOCALHOST, &self.token).await;
        Socket {
            stream: hostile.into_stream(),
            acknowledged: VersionVector::new(),
            gaps: 0,
        }
    }

    /// Opens a document on a new connection.
    pub(super) async fn open(&self, document: &str, own: Option<u64>) -> Socket {
        self.open_as(open(1, document, own)).await
    }

    /// Like [`Self::open`], for a client that has a copy and so needs no download.
    pub(super) async fn open_with(&self, document: &str, version: &VersionVector) -> Socket {
        self.open_as(Message::Open {
            channel: 1,
            document: name(document),
            version: version.clone(),
            own: None,
        })
        .await
    }

    async fn open_as(&self, open: Message) -> Socket {
        let mut socket = self.connect().await;
        socket.say(&open.encode()).await;
        while !matches!(socket.hear().await, Heard::Open) {}
        socket
    }

    /// Sends one delta on a new connection, and returns the relay's decision.
    pub(super) async fn send(&self, document: &str, delta: &Delta) -> Result<(), Refusal> {
        self.open(document, None).await.decision_on(delta).await
    }

    /// Like [`Self::send`], but in two parts.
    pub(super) async fn send_in_parts(&self, document: &str, delta: &Delta) -> Result<(), Refusal> {
        let (mut socket, bytes) = (self.open(document, None).await, delta.encode());
        let fnv1a = |hash: u64, &byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, fnv1a);
        for range in [0..4, 4..bytes.len()] {
            let part = Part {
                channel: 1,
                hash,
                total: bytes.len() as u64,
                offset: range.start as u64,
                bytes: bytes[range].into(),
            };
            socket.say(&Message::Part(part).encode()).await;
        }
        socket.decision(delta).await
    }

    /// Sends one `Upload` message, and returns for each document whether it was stored.
    pub(super) async fn upload(&self, documents: &[(&str, &Delta)]) -> Vec<bool> {
        let documents = documents.iter().map(|(document, delta)| DocumentUpload {
            name: name(document),
            since: delta.from().clone(),
            own: None,
            delta: delta.encode().into(),
        });
        let (channel, documents) = (1, documents.collect());
        let mut socket = self.connect().await;
        (socket.say(&WorkspaceMessage::Upload { channel, documents }.encode())).await;
        loop {
            if let Heard::Uploaded(digests) = socket.hear().await {
                return digests.iter().map(Option::is_some).collect();
            }
        }
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Refusal {
    Rule(String),
    Other(ErrorCode),
}

pub(super) fn refused(message: &str) -> Result<(), Refusal> {
    Err(Refusal::Rule(message.to_owned()))
}

pub(super) enum Heard {
    Open,
    Delta(Arc<[u8]>),
    Reason(Reason),
    Error(ErrorCode),
    Uploaded(Vec<Option<u64>>),
    Pong,
    Other,
}

pub(super) struct Socket {
    stream: TcpStream,
    acknowledged: VersionVector,
    /// How often the relay has asked for changes again.
    pub(super) gaps: usize,
}

impl Socket {
    pub(super) async fn say(&mut self, message: &[u8]) {
        let frame = frame(0x82, &long(message.len() as u64), message);
        self.stream.write_all(&frame).await.expect("connected");
    }

    pub(super) async fn send(&mut self, delta: &Delta) {
        let (channel, delta) = (1, delta.encode().into());
        self.say(&Message::Delta { channel, delta }.encode()).await;
    }

    /// Waits until the relay has received all earlier messages, and asserts that it has refused none yet.
    pub(super) async fn ping(&mut self) {
        self.say(&Message::Ping { number: 77 }.encode()).await;
        loop {
            match self.hear().await {
                Heard::Pong => return,
                Heard::Error(code) => panic!("{code} came before the pong"),
                _ => {}
            }
        }
    }

    pub(super) async fn hear(&mut self) -> Heard {
        let frame = soon("a message", read_frame(&mut self.stream)).await;
        let (_, bytes) = frame.expect("still connected");
        match Control::decode(&bytes).expect("a valid message") {
            Some(Control::Refusal { reason, .. }) => return Heard::Reason(reason),
            Some(_) => return Heard::Other,
            None => {}
        }
        if let Ok(Some(WorkspaceMessage::Uploaded { digests, .. })) =
            WorkspaceMessage::decode(&bytes)
        {
            return Heard::Uploaded(digests);
        }
        match Message::decode(&bytes).expect("a valid message") {
            Message::Open { .. } => return Heard::Open,
            Message::Pong { .. } => return Heard::Pong,
            Message::Error { code, .. } => return Heard::Error(code),
            Message::Delta { delta, .. } => {
                return Heard::Delta(delta);
            }
            Message::Ack { version, .. } => self.acknowledged.merge(&version),
            Message::Gap { .. } => self.gaps += 1,
            _ => {}
        }
        Heard::Other
    }

    pub(super) async fn next_delta(&mut self) -> Delta {
        loop {
            if let Heard::Delta(delta) = self.hear().await {
                return Delta::decode(&delta).expect("a delta");
            }
        }
    }

    pub(super) async fn decision_on(&mut self, delta: &Delta) -> Result<(), Refusal> {
        self.send(delta).await;
        self.decision(delta).await
    }

    pub(super) async fn decision(&mut self, delta: &Delta) -> Result<(), Refusal> {
        let (mut message, news) = (None, delta.to().difference(delta.from()).collect());
        assert!(!delta.is_empty(), "the edit has changed nothing");
        while !self.acknowledged.includes(&news) {
            match self.hear().await {
                Heard::Reason(reason) => message = Some(reason.message),
                Heard::Error(ErrorCode::RULE_REFUSED) => {
                    return refused(&message.expect("the reason comes first"));
                }
                Heard::Error(code) => return Err(Refusal::Other(code)),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns a copy of `doc` that writes under another ID.
pub(super) fn fork(doc: &Doc, replica: u64) -> Doc {
    let mut copy = Doc::new(ReplicaId::new(replica));
    copy.merge(&doc.whole()).expect("a whole state");
    copy
}

pub(super) fn edit_at(
    doc: &mut Doc,
    second: u64,
    change: impl FnOnce(&mut Edit<'_>) -> Result<(), EditError>,
) -> Delta {
    let mut edit = doc.edit(1_700_000_000_000 + second * 1_000);
    change(&mut edit).expect("a valid edit");
    edit.commit()
}

pub(super) fn set(doc: &mut Doc, key: &str, value: &str) -> Delta {
    edit_at(doc, 0, |it| it.map("meta").set(key, value))
}

/// An open issue, written under the replica ID 1.
pub(super) fn issue(author: &str) -> Doc {
    let mut doc = Doc::new(ReplicaId::new(1));
    set(&mut doc, "author", author);
    set(&mut doc, "state", "open");
    doc
}
