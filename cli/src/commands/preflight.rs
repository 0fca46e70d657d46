//! What a command checks before its repo connects, because an upload cannot be taken back.
//!
//! The repo itself refuses a relay that is unrelated to the data folder's. The other checks read the relay through a temporary data
//! folder, which has nothing to upload. If the relay is the usual one and no imported note awaits its first upload, there is nothing to check.

use std::fmt;
use std::fs::{File, TryLockError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use driftwood_client::storage::{Storage, Stored, Transaction};
use driftwood_client::{Connection, Document, DocumentName, Error, ErrorCode, Event, Repo};
use driftwood_crdt::Doc;

use crate::access::Access;
use crate::batch::Batch;
use crate::folder::paths::{self, to_name};
use crate::markdown::{Markdown, has_same_text};
use crate::output::complain;
use crate::problem::describe;
use crate::source::{self, Choice};
use crate::{mirror, note, prefix};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const DOWNLOADS_MAX: usize = 100;
/// A file in the data folder, on which each running mirror holds a shared lock.
const RELAY_LOCK: &str = "mirror.lock";

/// The relay did not answer, so it is unknown whether it may have the notes.
#[derive(Debug)]
pub(crate) struct Unreachable(String);

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unreachable {}

/// Refuses a relay that has never had the notes, and sets aside imported notes that would be joined with the relay's.
///
/// `choice` is that of a mirrored folder, which also must not get the notes of another.
pub(super) async fn run(
    storage: &Storage,
    access: &Access,
    url: &str,
    choice: Option<&Choice>,
) -> Result<()> {
    let (last, is_new, imports) = {
        let store = storage.transaction()?;
        let stored = store.documents()?;
        let last = store.last_relay().filter(|_| !stored.is_empty());
        let last = last.map(str::to_owned);
        let imports = stored.into_iter().filter(|it| is_unsent_import(&store, it));
        (
            last,
            store.last_relay() != Some(url),
            imports.collect::<Vec<_>>(),
        )
    };
    let moves_data = last.as_ref().is_some_and(|it| it != url);
    // A folder's files are notes too, even if its data folder is new.
    let of_files = choice.and_then(|it| it.previous.clone());
    let previous = last.into_iter().chain(of_files).find(|it| it != url);
    let rivals = is_new.then(|| source::rivals(storage.path(), choice.is_some()));
    let rivals = rivals.unwrap_or_default();
    // Earlier releases let a folder move to an empty relay without a confirmation.
    let allows_empty = choice.is_some_and(|it| it.is_upgrade);
    if previous.is_none() && imports.is_empty() && rivals.is_empty() {
        return Ok(());
    }
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let repo = Repo::open_with(folder.path(), access.options()?)?;
    let check = async {
        let notebook = download_notebook(&repo, url).await?;
        if let Ok(theirs) = &notebook {
            for (root, data) in &rivals {
                let known = Storage::open(data)?.transaction()?.read(&note::notebook());
                ensure!(
                    !known.is_ok_and(|it| have_common_note(&it, theirs)),
                    source::sharing_error(root)
                );
            }
        }
        if let Some(previous) = previous {
            let is_allowed = access.new_relay
                || allows_empty && notebook.as_ref().is_ok_and(|it| it.version().is_empty());
            if let Err(Absence::Silent(reason)) = &notebook {
                bail!(unreachable(url, reason, &previous));
            } else if moves_data {
                move_data(storage, access, is_allowed, url, &previous).await?;
            } else {
                let ours = storage.transaction()?.read(&note::notebook());
                let both = ours.as_ref().ok().zip(notebook.as_ref().ok());
                let has_notes = both.is_some_and(|(ours, theirs)| have_common_note(ours, theirs));
                ensure!(is_allowed || has_notes, unrelated(url, &previous));
            }
            if is_allowed && !access.new_relay {
                complain(format_args!(
                    "warning: these notes were last synced with {previous}, and now go to {url}"
                ));
            }
        }
        match notebook {
            Ok(notebook) => separate_imports(storage, &repo, &notebook, imports).await,
            // The command reports the cause when it connects.
            Err(_) => Ok(()),
        }
    };
    let result = check.await;
    repo.close().await?;
    result
}

/// Keeps other commands from moving the notes to another relay, until the result is dropped.
pub(super) fn pin_relay(storage: &Storage) -> Result<File> {
    let file = File::create(storage.path().join(RELAY_LOCK))?;
    file.lock_shared().context("cannot lock the data folder")?;
    Ok(file)
}

/// Connects the data folder without syncing a note, so that the repo accepts the relay as the folder's or refuses it.
async fn move_data(
    storage: &Storage,
    access: &Access,
    is_allowed: bool,
    url: &str,
    previous: &str,
) -> Result<()> {
    let lock = File::create(storage.path().join(RELAY_LOCK))?;
    ensure!(
        !is_allowed || !matches!(lock.try_lock(), Err(TryLockError::WouldBlock)),
        "a running `driftwood mirror` syncs these notes with {previous}; nothing was sent. Stop it, and run this command again"
    );
    let repo = Repo::open_with(storage.path(), access.options()?.new_relay(is_allowed))?;
    let mut events = repo.events();
    let verdict = async {
        repo.connect(url).await?;
        loop {
            match events.next().await.context("the repo has closed")? {
                Event::Connection(Connection::Online(_)) => return Ok(()),
                Event::Connection(Connection::Offline { reason, .. }) => {
                    bail!(unreachable(url, &reason, previous))
                }
                Event::Connection(Connection::Refused(error)) if error.code.concerns_address() => {
                    bail!(unreachable(url, &error.explanation(), previous))
                }
                Event::Connection(Connection::Refused(error)) => {
                    ensure!(
                        error.code != ErrorCode::UNRELATED_RELAY,
                        unrelated(url, previous)
                    );
                    bail!(
                        "{url} does not tell whether it has these notes, which belong to {previous}: {}; nothing was sent. Pass --new-relay to send all of them there",
                        describe(&Error::Protocol(error))
                    )
                }
                _ => {}
            }
        }
    };
    let result = verdict.await;
    repo.close().await?;
    result
}

fn unrelated(url: &str, previous: &str) -> String {
    format!(
        "these notes belong to {previous}, and {url} is not known to have them; nothing was sent. Check --relay and DRIFTWOOD_RELAY, or pass --new-relay to send all of them there"
    )
}

fn unreachable(url: &str, reason: &str, previous: &str) -> Unreachable {
    Unreachable(format!(
        "cannot reach the relay {url}: {reason}; nothing was sent, and the notes still belong to {previous}"
    ))
}

/// Why a relay's notebook is not available.
enum Absence {
    Refused,
    Silent(String),
}

async fn download_notebook(repo: &Repo, url: &str) -> Result<Result<Doc, Absence>> {
    let (mut events, notebook) = (repo.events(), repo.local_doc(note::notebook()).await?);
    let connected = repo.connect(url).await;
    connected.context("cannot connect to the relay")?;
    let offline = async {
        while let Some(event) = events.next().await {
            if let Event::Connection(Connection::Offline { reason, .. }) = event {
                return reason;
            }
        }
        std::future::pending().await
    };
    Ok(tokio::select! {
        result = download(&notebook) => match result {
            Some(Err(Error::Protocol(error))) if error.code.concerns_address() => {
                Err(Absence::Silent(describe(&Error::Protocol(error))))
            }
            Some(result) => result.map_err(|_| Absence::Refused),
            None => Err(Absence::Silent("it did not answer".into())),
        },
        reason = offline => Err(Absence::Silent(reason)),
    })
}

/// Returns `None` if the relay does not answer in time.
async fn download(document: &Document) -> Option<Result<Doc, Error>> {
    let synced = tokio::time::timeout(ANSWER_TIMEOUT, document.synced()).await;
    Some(synced.ok()?.map(|()| document.read(Doc::clone)))
}

/// A note of one name and creation time shows that the relay has had this notebook, at any address or through a peer.
fn have_common_note(ours: &Doc, theirs: &Doc) -> bool {
    let theirs = note::listed(theirs);
    let mut ours = note::listed(ours).into_iter();
    ours.any(|(document, created_ms)| created_ms > 0 && theirs.get(&document) == Some(&created_ms))
}

fn is_unsent_import(store: &Transaction, stored: &Stored) -> bool {
    note::is_markdown(&stored.name)
        && store.acknowledged(&stored.name).is_empty()
        && (store.read(&stored.name)).is_ok_and(|it| Markdown::is_from_file(&it))
}

/// A note that was imported offline may have taken the document of another device's note. Merging the two would join their texts.
async fn separate_imports(
    storage: &Storage,
    repo: &Repo,
    notebook: &Doc,
    mut imports: Vec<Stored>,
) -> Result<()> {
    let (listed, recorded) = (note::listed(notebook), note::recorded_names(notebook));
    imports.retain(|it| listed.contains_key(&it.name) || recorded.contains_key(&it.name));
    for chunk in imports.chunks(DOWNLOADS_MAX) {
        let mut documents = Vec::new();
        for stored in chunk {
            documents.push(repo.local_doc(&stored.name).await?);
        }
        for (stored, document) in chunk.iter().zip(documents) {
            let Some(theirs) = download(&document).await else {
                bail!(Unreachable(
                    "the relay has stopped answering; your changes are saved locally, sync again later".into()
                ));
            };
            let Ok(theirs) = theirs else { continue };
            let mut replicas = theirs.version().iter();
            if !theirs.version().is_empty() && replicas.all(|(it, _)| stored.version.get(it) == 0) {
                let name = recorded.get(&stored.name).map(String::as_str);
                let name = name.unwrap_or(prefix::strip(&stored.name));
                let name = listed.contains_key(&stored.name).then_some(name);
                give_way(storage, &stored.name, &theirs, name)?;
            }
        }
    }
    Ok(())
}

/// Moves a local note out of its document, which `theirs` has on the relay. That note is listed as `their_name`, if at all.
fn give_way(
    storage: &Storage,
    document: &DocumentName,
    theirs: &Doc,
    their_name: Option<&str>,
) -> Result<()> {
    let mut batch = Batch::begin(storage)?;
    let ours = batch.load(document)?;
    let text = Markdown::of(&ours).render();
    if let Some(mut name) = batch.names.listed.get(document).cloned() {
        let is_taken = their_name == Some(name.as_str());
        let is_equal =
            has_same_text(&text, &Markdown::of(theirs).render()) && note::todos(&ours).is_empty();
        if !(is_taken && is_equal) {
            if is_taken {
                let is_free = |it: &str| batch.names.find(to_name(it)).is_none();
                let copy = paths::conflict_copy(&format!("{name}.md"), is_free);
                complain(format_args!(
                    "warning: the relay has a different note `{name}`, so yours is now `{}`",
                    to_name(&copy)
                ));
                to_name(&copy).clone_into(&mut name);
            }
            let copy = batch.allocate(&format!(
                "{}~{}",
                crate::names::shorten(prefix::strip(document)),
                &mirror::hash(&text)[..12]
            ));
            batch.copy(&copy, &ours);
            batch.list_as(&copy, &name)?;
        }
    }
    batch.withdraw(document)?;
    batch.store()?;
    drop(batch);
    let mut store = storage.transaction()?;
    let mut stored = store.documents()?.into_iter();
    // Another command may have edited the note meanwhile.
    if let Some(stored) = stored.find(|it| it.name == *document && it.version == *ours.version()) {
        store.force_remove(&stored)?;
    }
    Ok(())
}
