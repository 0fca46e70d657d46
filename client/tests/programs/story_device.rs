//! The Rust client as a device of the randomised test in `relay/e2e/stories`.
//!
//! It reads one JSON command per line and runs the commands concurrently. `app.mjs` in that folder has the same
//! commands for the npm package, and describes them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use driftwood_client::crdt::Doc;
use driftwood_client::{
    AttachmentRef, Document, DocumentName, Error, Event, Level, Options, Repo, Workspace,
};
use serde::Deserialize;
use serde_json::{json, Value};
use tokio::sync::{watch, Mutex};

#[derive(Deserialize)]
struct Request {
    id: u64,
    #[serde(flatten)]
    command: Command,
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase")]
enum Command {
    Start(Login),
    #[serde(untagged)]
    Run(Action),
}

#[derive(Deserialize)]
struct Login {
    folder: PathBuf,
    user: String,
    relay: String,
    token: String,
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase")]
enum Action {
    Stop,
    Token {
        token: String,
    },
    Open {
        name: String,
    },
    Close {
        name: String,
    },
    Write {
        name: String,
        text: String,
        file: Option<String>,
    },
    Delete {
        name: String,
    },
    Discard {
        name: String,
    },
    Restore {
        name: String,
    },
    Fetch {
        name: String,
        reference: AttachmentRef,
    },
    Saved {
        name: String,
    },
    Synced,
    Report {
        names: Vec<String>,
    },
}

/// The state of the app while one user is signed in.
struct Session {
    repo: Repo,
    notes: Workspace,
    token: watch::Sender<String>,
    open: Mutex<BTreeMap<String, Document>>,
}

/// The main thread blocks on standard input, so the commands run on a worker thread.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<()> {
    let mut session = None;
    for line in io::stdin().lines() {
        let Request { id, command } = serde_json::from_str(&line?)?;
        match command {
            Command::Start(login) => {
                session = Some(Arc::new(Session::start(login).await?));
                reply(id, Ok(Value::Null));
            }
            Command::Run(action) => {
                let session = session.clone().context("send `start` first")?;
                tokio::spawn(async move { reply(id, session.run(action).await) });
            }
        }
    }
    Ok(())
}

fn reply(id: u64, result: Result<Value>) {
    let line = match result {
        Ok(value) => json!({ "id": id, "value": value }),
        Err(error) => json!({ "id": id, "error": describe(&error) }),
    };
    println!("{line}");
}

/// Gives an error the code that the npm package has for the same cause.
fn describe(error: &anyhow::Error) -> Value {
    let code = match error.downcast_ref::<Error>() {
        Some(Error::Attachment(error)) => error.code(),
        Some(Error::Io { .. } | Error::Store { .. }) => "STORAGE_FAILED",
        Some(Error::NotFound(_)) => "OFFLINE",
        Some(Error::Closed) => "CLOSED",
        other => other
            .and_then(Error::code)
            .map_or("INTERNAL", |code| code.as_str()),
    };
    json!({ "code": code, "message": error.to_string() })
}

fn body(doc: &Doc) -> String {
    doc.text("body").to_string()
}

impl Session {
    async fn start(login: Login) -> Result<Self> {
        let (token, latest) = watch::channel(login.token);
        let options = Options::default().token_callback(move || {
            std::future::ready(Ok::<_, Infallible>(latest.borrow().clone()))
        });
        let repo = Repo::open_with(login.folder.join(login.user), options)?;
        let mut events = repo.events();
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                let error = match event {
                    Event::Error { error, .. } => describe(&error.into()),
                    Event::ReplicaChanged {
                        forked: Some(name), ..
                    } => json!({ "code": "DOT_CONFLICT", "message": format!("{name} has forked") }),
                    _ => continue,
                };
                println!("{}", json!({ "error": error }));
            }
        });
        let notes = repo.workspace("notes/").await?;
        repo.connect(&login.relay).await?;
        Ok(Self {
            repo,
            notes,
            token,
            open: Mutex::default(),
        })
    }

    async fn run(&self, action: Action) -> Result<Value> {
        match action {
            Action::Stop => self.repo.close().await?,
            Action::Token { token } => {
                self.token.send_replace(token.clone());
                self.repo.set_token(token);
            }
            Action::Open { name } => {
                let document = self.notes.open(&name).await?;
                self.open.lock().await.insert(name, document);
            }
            Action::Close { name } => drop(self.open.lock().await.remove(&name)),
            Action::Write { name, text, file } => {
                let document = self.notes.open(name).await?;
                if let Some(file) = file {
                    let reference = document.attach(file).await?;
                    document.edit(|edit| edit.map("files").set(&text, reference))?;
                }
                document.edit(|edit| edit.text("body").insert(0, &text))?;
                document.saved(Level::Local).await?;
            }
            Action::Delete { name } => self.notes.delete(name).await?,
            Action::Discard { name } => self.notes.discard(name).await?,
            Action::Restore { name } => self.notes.restore(name).await?,
            Action::Fetch { name, reference } => {
                let file = self.notes.open(name).await?.attachment(&reference).await?;
                return Ok(io::read_to_string(file)?.into());
            }
            Action::Saved { name } => {
                let document = self.notes.open(name).await?;
                let text = document.read(body);
                document.saved(Level::Relay).await?;
                return Ok(text.into());
            }
            Action::Synced => self.notes.synced().await?,
            Action::Report { names } => return self.report(names).await,
        }
        Ok(Value::Null)
    }

    async fn report(&self, names: Vec<String>) -> Result<Value> {
        let (status, workspace) = (self.repo.status().await?, self.notes.status().await?);
        let listed = self.notes.names().await?;
        let mut open = BTreeMap::new();
        for (name, document) in self.open.lock().await.iter() {
            open.insert(name.clone(), document.read(body));
        }
        let is_saved = |name: &DocumentName| {
            let saved = status.documents.get(name).and_then(|it| it.saved);
            saved >= Some(Level::Relay)
        };
        let (mut stored, mut saved) = (BTreeMap::new(), Vec::new());
        let transaction = self.repo.storage().transaction()?;
        for name in names {
            let document = DocumentName::new(&name)?;
            if is_saved(&document) {
                saved.push(name.clone());
            }
            stored.insert(name, body(&transaction.read(&document)?));
        }
        Ok(json!({
            "listed": listed.iter().map(DocumentName::as_str).collect::<Vec<_>>(),
            "stored": stored,
            "open": open,
            "saved": saved,
            "unsentCount": workspace.unsent,
            "isSynced": workspace.synced,
            "detail": format!("{:?} {workspace:?}", status.connection),
        }))
    }
}
