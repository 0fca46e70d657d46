//! The Rust client as a device of the random stories and the contract suite in `relay/e2e`.
//!
//! It reads one JSON command per line and runs the commands concurrently. `stories/app.mjs` there has the same
//! commands for the npm package, and describes them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use driftwood_client::crdt::{Doc, MapEdit, Path};
use driftwood_client::{
    AttachmentRef, ChangeKind, Connection, Document, DocumentName, DownloadOptions, Error, Event,
    Level, Options, Repo, Subscription, Vault, Workspace, WorkspaceChange, generate_key,
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Mutex, watch};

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
    Removal(RemovalAction),
    #[serde(untagged)]
    Vault(VaultAction),
    #[serde(untagged)]
    Run(Action),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
#[allow(
    clippy::struct_excessive_bools,
    reason = "they are independent options"
)]
struct Login {
    folder: PathBuf,
    user: String,
    relay: String,
    token: String,
    #[serde(default)]
    keep_attachments: bool,
    #[serde(default)]
    without_workspace: bool,
    #[serde(default)]
    waits_for_list: bool,
    #[serde(default)]
    new_relay: bool,
    vault: Option<VaultSource>,
}

#[derive(Deserialize)]
struct VaultSource {
    scope: String,
    blob: Option<String>,
    passphrase: Option<String>,
}

impl VaultSource {
    fn open(self) -> driftwood_client::Result<Vault> {
        match self.blob.zip(self.passphrase) {
            Some((blob, passphrase)) => Vault::unwrap(&self.scope, &blob, &passphrase),
            None => Vault::new(&self.scope, [generate_key()]),
        }
    }
}

/// The commands that need a vault.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase")]
enum VaultAction {
    Wrap { passphrase: String },
    Share { name: String },
    SetKeys { keys: Vec<String> },
    Rotate,
    Reseal { name: String },
}

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Action {
    Stop,
    Token {
        token: String,
    },
    OfferToken {
        token: String,
    },
    Open {
        name: String,
        #[serde(default)]
        is_recorded: bool,
    },
    Close {
        name: String,
    },
    Write {
        name: String,
        text: String,
        file: Option<String>,
    },
    Glance {
        name: String,
        wait_for_download: Option<bool>,
    },
    Insert {
        name: String,
        index: usize,
        text: String,
    },
    WriteNames {
        names: Vec<String>,
    },
    Refer {
        name: String,
        key: String,
        reference: Option<AttachmentRef>,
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
    Reference {
        name: String,
        key: String,
    },
    Fetch {
        name: String,
        reference: AttachmentRef,
    },
    Download {
        name: String,
    },
    Evict {
        name: String,
    },
    Saved {
        name: String,
    },
    Replicated {
        name: String,
    },
    Synced,
    Unsent,
    Status,
    Report {
        names: Vec<String>,
    },
}

/// The commands that remove content, or look for what is left of it.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase")]
enum RemovalAction {
    NameVersion {
        name: String,
    },
    NamedVersion {
        name: String,
    },
    KeepBusy {
        name: String,
    },
    Rest,
    Reconnect,
    Recover {
        name: String,
    },
    Erase {
        name: String,
    },
    Destroy {
        name: String,
        #[serde(default, rename = "discardUnsent")]
        discards_unsent: bool,
    },
    HasFile {
        name: String,
        reference: AttachmentRef,
    },
    Stores {
        names: Vec<String>,
    },
}

/// The state of the app while one user is signed in.
struct Session {
    repo: Repo,
    relay: String,
    vault: Option<Vault>,
    notes: Option<Workspace>,
    token: watch::Sender<String>,
    open: Mutex<BTreeMap<String, Document>>,
    announced: Mutex<Announced>,
    has_storage_failed: Arc<AtomicBool>,
    is_busy: AtomicBool,
}

/// The changes that the workspace has announced.
struct Announced {
    subscription: Option<Subscription<WorkspaceChange>>,
    changes: Vec<WorkspaceChange>,
}

impl Announced {
    /// Returns the sorted names of the changes of some kinds.
    fn names(&mut self, kinds: &[ChangeKind]) -> Vec<String> {
        self.changes.extend(std::iter::from_fn(|| {
            self.subscription.as_mut()?.try_next()
        }));
        let matching = self.changes.iter().filter(|it| kinds.contains(&it.kind));
        let mut names = matching
            .map(|it| it.document.to_string())
            .collect::<Vec<_>>();
        names.sort();
        names
    }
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
            Command::Removal(action) => {
                let session = session.clone().context("send `start` first")?;
                tokio::spawn(async move { reply(id, session.run_removal(action).await) });
            }
            Command::Vault(action) => {
                let session = session.clone().context("send `start` first")?;
                tokio::spawn(async move { reply(id, session.run_vault(action).await) });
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
    let cause = match error.downcast_ref::<Error>() {
        Some(Error::Update(result)) => result.failed.first().map(|it| &it.1),
        other => other,
    };
    let code = match cause {
        Some(Error::Unsent(_)) => "UNSENT_CHANGES",
        Some(Error::Attachment(error)) => error.code(),
        Some(Error::Encryption(error)) => error.code(),
        Some(Error::Io { .. } | Error::Store { .. }) => "STORAGE_FAILED",
        Some(Error::NotFound(_)) => "OFFLINE",
        Some(Error::OutsideWorkspace { .. }) => "INVALID_ARGUMENT",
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
        let options = options.new_relay(login.new_relay);
        let vault = login.vault.map(VaultSource::open).transpose()?;
        let options = vault.iter().fold(options, Options::vault);
        let repo = Repo::open_with(login.folder.join(login.user), options)?;
        let mut events = repo.events();
        let has_storage_failed = Arc::new(AtomicBool::new(false));
        let has_failed = Arc::clone(&has_storage_failed);
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                let error = match event {
                    Event::Error { error, .. } => describe(&error.into()),
                    Event::ReplicaChanged {
                        forked: Some(name), ..
                    } => json!({ "code": "DOT_CONFLICT", "message": format!("{name} has forked") }),
                    _ => continue,
                };
                has_failed.fetch_or(error["code"] == "STORAGE_FAILED", Ordering::Relaxed);
                println!("{}", json!({ "error": error }));
            }
        });
        if login.waits_for_list {
            repo.connect(&login.relay).await?;
        }
        let notes = if login.without_workspace {
            None
        } else {
            Some(
                repo.workspace(vault.as_ref().map_or("notes/", Vault::scope))
                    .await?,
            )
        };
        if let (Some(notes), true) = (&notes, login.keep_attachments) {
            notes.keep_attachments();
        }
        let announced = Mutex::new(Announced {
            subscription: notes.as_ref().map(Workspace::changes),
            changes: Vec::new(),
        });
        repo.connect(&login.relay).await?;
        Ok(Self {
            repo,
            relay: login.relay,
            vault,
            notes,
            token,
            open: Mutex::default(),
            announced,
            has_storage_failed,
            is_busy: AtomicBool::new(true),
        })
    }

    fn notes(&self) -> Result<&Workspace> {
        self.notes.as_ref().context("the command needs a workspace")
    }

    async fn open_note(&self, name: impl AsRef<str>) -> Result<Document> {
        Ok(match &self.notes {
            Some(notes) => notes.open(name).await?,
            None => self.repo.doc(name).await?,
        })
    }

    async fn glance(&self, name: &str, waits: bool) -> Result<Value> {
        let document = match &self.notes {
            _ if waits => self.open_note(name).await?,
            Some(notes) => notes.open_local(name).await?,
            None => self.repo.local_doc(name).await?,
        };
        Ok(json!({ "text": document.read(body), "isLoaded": document.status().loaded }))
    }

    async fn insert(&self, name: &str, index: usize, text: &str) -> Result<()> {
        let update =
            (self.notes()?).update([name], |edit, _| edit.text("body").insert(index, text));
        update.await?;
        Ok(())
    }

    async fn run(&self, action: Action) -> Result<Value> {
        match action {
            Action::Stop => self.repo.close().await?,
            Action::Token { token } => {
                self.token.send_replace(token.clone());
                self.repo.set_token(token);
            }
            Action::OfferToken { token } => drop(self.token.send_replace(token)),
            Action::Open { name, is_recorded } => {
                let document = self.open_note(&name).await?;
                if is_recorded {
                    document.journal().await?;
                }
                self.open.lock().await.insert(name, document);
            }
            Action::Close { name } => drop(self.open.lock().await.remove(&name)),
            Action::Write { name, text, file } => {
                let document = self.open_note(name).await?;
                if let Some(file) = file {
                    let reference = document.attach(file).await?;
                    document.edit(|edit| edit.map("files").set(&text, reference))?;
                }
                document.edit(|edit| edit.text("body").insert(0, &text))?;
                document.saved(Level::Local).await?;
            }
            Action::Glance {
                name,
                wait_for_download,
            } => return self.glance(&name, wait_for_download != Some(false)).await,
            Action::Insert { name, index, text } => self.insert(&name, index, &text).await?,
            Action::WriteNames { names } => {
                self.notes()?
                    .update(names, |edit, name| {
                        edit.text("body").insert(0, name.as_str())
                    })
                    .await?;
            }
            Action::Refer {
                name,
                key,
                reference,
            } => {
                let document = self.open_note(name).await?;
                match reference {
                    Some(reference) => {
                        document.edit(|edit| edit.map("files").set(&key, reference))?;
                    }
                    None => document.edit(|edit| edit.map("files").delete(&key).map(drop))?,
                }
                document.saved(Level::Local).await?;
            }
            Action::Delete { name } => self.notes()?.delete(name).await?,
            Action::Discard { name } => self.notes()?.discard(name).await?,
            Action::Restore { name } => self.notes()?.restore(name).await?,
            Action::Reference { name, key } => {
                let item = self
                    .open_note(name)
                    .await?
                    .read(|doc| doc.map("files").get(&key));
                return Ok(json!(item.map(AttachmentRef::try_from).transpose()?));
            }
            Action::Fetch { name, reference } => {
                let file = self.open_note(name).await?.attachment(&reference).await?;
                return Ok(io::read_to_string(file)?.into());
            }
            Action::Download { name } => self.open_note(name).await?.synced().await?,
            Action::Evict { name } => self.open_note(name).await?.evict_attachments().await?,
            Action::Saved { name } => {
                let document = self.open_note(name).await?;
                let text = document.read(body);
                document.saved(Level::Relay).await?;
                return Ok(text.into());
            }
            Action::Replicated { name } => {
                self.open_note(name).await?.saved(Level::Replicated).await?;
            }
            Action::Synced => match &self.notes {
                Some(notes) => notes.synced().await?,
                None => self.repo.synced().await?,
            },
            Action::Unsent => {
                let files = self.repo.storage().unsent_attachments()?;
                return Ok(files.keys().map(DocumentName::as_str).collect());
            }
            Action::Status => return self.status().await,
            Action::Report { names } => return self.report(names).await,
        }
        Ok(Value::Null)
    }

    async fn run_vault(&self, action: VaultAction) -> Result<Value> {
        let vault = self.vault.as_ref().context("the command needs a vault")?;
        match action {
            VaultAction::Wrap { passphrase } => return Ok(vault.wrap(&passphrase)?.into()),
            VaultAction::Share { name } => return Ok(vault.share(name)?.into()),
            VaultAction::SetKeys { keys } => vault.set_keys(keys)?,
            VaultAction::Rotate => {
                vault.set_keys([generate_key()].into_iter().chain(vault.keys()))?;
                return Ok(vault.keys().into());
            }
            VaultAction::Reseal { name } => self.open_note(name).await?.reseal().await?,
        }
        Ok(Value::Null)
    }

    async fn run_removal(&self, action: RemovalAction) -> Result<Value> {
        match action {
            RemovalAction::NameVersion { name } => {
                self.open_note(name)
                    .await?
                    .journal()
                    .await?
                    .name("named")
                    .await?;
            }
            RemovalAction::NamedVersion { name } => {
                let journal = self.open_note(name).await?.journal().await?;
                return Ok(match journal.at("named").await {
                    Err(Error::NotRecorded { .. }) => "".into(),
                    past => body(&past?).into(),
                });
            }
            RemovalAction::KeepBusy { name } => {
                let mut codes = BTreeSet::new();
                while self.is_busy.load(Ordering::Relaxed) {
                    if let Err(error) = self.notes()?.update([&name], |_, _| Ok(())).await {
                        codes.extend(describe(&error.into())["code"].as_str().map(str::to_owned));
                    }
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                return Ok(codes.into_iter().collect());
            }
            RemovalAction::Reconnect => self.repo.connect(&self.relay).await?,
            RemovalAction::Rest => self.is_busy.store(false, Ordering::Relaxed),
            RemovalAction::Recover { name } => {
                return Ok(self.notes()?.recover(name).await?.into());
            }
            RemovalAction::Erase { name } => {
                let document = self.open_note(name).await?;
                for root in ["files", "body"] {
                    document.edit(|edit| MapEdit::from(edit.at(&Path::top())).erase(root))?;
                }
                document.saved(Level::Local).await?;
            }
            RemovalAction::Destroy {
                name,
                discards_unsent,
            } => {
                let mut transaction = self.repo.storage().transaction()?;
                for stored in transaction.documents()? {
                    if stored.name.as_str() == name && discards_unsent {
                        transaction.force_remove(&stored)?;
                    } else if stored.name.as_str() == name {
                        transaction.remove(&stored)?;
                    }
                }
                drop(transaction);
                self.open.lock().await.remove(&name);
            }
            RemovalAction::HasFile { name, reference } => {
                let (document, options) = (
                    self.open_note(name).await?,
                    DownloadOptions::default().wait(false),
                );
                return match document.attachment_with(&reference, options).await {
                    Err(Error::Attachment(error)) if error.code() == "OFFLINE" => Ok(false.into()),
                    file => Ok(file.map(|_| true)?.into()),
                };
            }
            RemovalAction::Stores { names } => return self.stores(names).await,
        }
        Ok(Value::Null)
    }

    async fn stores(&self, names: Vec<String>) -> Result<Value> {
        let (status, recoverable) = (self.repo.status().await?, self.notes()?.expired().await?);
        let files = self.repo.storage().unsent_attachments()?;
        let edited = status.documents.iter().filter(|(_, it)| it.unsent > 0);
        let unsent = edited.map(|(name, _)| name).chain(files.keys());
        let (transaction, mut copies) = (self.repo.storage().transaction()?, BTreeMap::new());
        for name in names {
            let text = body(&transaction.read(&DocumentName::new(&name)?)?);
            copies.insert(name, text);
        }
        Ok(json!({
            "copies": copies,
            "recoverable": recoverable.iter().map(DocumentName::as_str).collect::<Vec<_>>(),
            "unsent": unsent.map(DocumentName::as_str).collect::<Vec<_>>(),
        }))
    }

    async fn status(&self) -> Result<Value> {
        // The workspace's status comes first, so that the other fields are at least as recent as `isSynced`.
        let (workspace, status) = (self.notes()?.status().await?, self.repo.status().await?);
        let listed = self.notes()?.names().await?;
        let mut announced = self.announced.lock().await;
        let state = match status.connection {
            Connection::Connecting => "connecting",
            Connection::Online(_) => "online",
            Connection::Refused(_) => "refused",
            _ => "offline",
        };
        let refused = status.documents.iter().filter_map(|(name, document)| {
            Some((name.as_str(), document.error.as_ref()?.code()?.as_str()))
        });
        Ok(json!({
            "state": state,
            "isLoaded": workspace.loaded,
            "isSynced": workspace.synced,
            "listed": listed.iter().map(DocumentName::as_str).collect::<Vec<_>>(),
            "documentCount": workspace.documents,
            "storedCount": workspace.stored,
            "unsentCount": workspace.unsent,
            "refused": refused.collect::<BTreeMap<_, _>>(),
            "deleted": announced.names(&[ChangeKind::Deleted, ChangeKind::Purged, ChangeKind::Removed]),
            "restored": announced.names(&[ChangeKind::Restored]),
            "hasStorageFailed": self.has_storage_failed.load(Ordering::Relaxed),
        }))
    }

    async fn report(&self, names: Vec<String>) -> Result<Value> {
        let (status, workspace) = (self.repo.status().await?, self.notes()?.status().await?);
        let listed = self.notes()?.names().await?;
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
