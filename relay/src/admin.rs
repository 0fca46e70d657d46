//! Maintenance requests. A running relay receives them on its admin socket and executes them. If no relay is running,
//! the command opens the data folder itself.

pub(crate) mod attachments;
pub(crate) mod backup;
pub(crate) mod drop_privileges;
pub(crate) mod histories;
pub(crate) mod inspect;
pub(crate) mod known_peers;
pub(crate) mod last_backup;
mod near_limits;
pub(crate) mod revocations;
#[cfg(unix)]
mod socket;
mod verify;
pub(crate) mod violations;

use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use driftwood_store::Store;
use serde::{Deserialize, Serialize};

use self::revocations::RevocationStore;
use crate::attachments::AttachmentStore;
use crate::builds::set_aside::Place;
use crate::builds::{Builds, sealed_log};
use crate::expiry::controls::Controls;
use crate::history::health;
use crate::history::shelf::Shelf;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Write a backup of everything that the relay stores.
    Backup,
    /// Check all documents and attachments.
    Verify,
    /// List all documents, or describe one.
    Inspect { document: Option<String> },
    /// List the names of all documents, as a JSON array.
    Names,
    /// List the documents with reserved names, each with the kind of its records, as a JSON array.
    ReservedNames,
    /// List the documents that are near the limit on replica IDs per document, or near the size limit `document_bytes`.
    NearLimits {
        document_bytes: u64,
        /// Whether the relay keeps an index of all documents in memory.
        #[serde(default)]
        has_index: bool,
    },
    /// List the histories under `prefixes` that have stopped or are near a limit, as a JSON array.
    Histories {
        prefixes: Vec<String>,
        bytes_max: u64,
    },
    /// List the documents that violate the schemas of the rules file at an absolute path, as JSON.
    Violations {
        rules: PathBuf,
        plain_prefixes: Vec<String>,
    },
    /// List the IDs of the relays that are linked to the running one, as a JSON array.
    LinkedRelays,
    /// Purge (permanently delete) a document or lift its purge, and wait up to `wait` seconds for other relays to confirm.
    Purge {
        document: String,
        lift: bool,
        wait: u64,
        #[serde(default)]
        gone: Vec<String>,
    },
}

/// Executes a maintenance request. Returns `false` if it found a problem in the data, such as a damaged document.
pub(crate) fn execute(
    request: Request,
    store: &dyn Store,
    (files, shelf): (&AttachmentStore, &Shelf),
    (revocations, notes): (RevocationStore<'_>, &Place),
    builds: &Builds,
    out: &mut dyn Write,
    stop: &AtomicBool,
) -> anyhow::Result<bool> {
    match request {
        Request::Backup => {
            let start = backup::Start {
                time_ms: driftwood_net::clock::system().as_millis(),
                is_expiry_paused: Controls::new(notes.clone()).is_paused()?,
            };
            backup::write(
                (store, builds),
                (files, shelf),
                (revocations, start),
                out,
                stop,
            )
            .map(|_| true)
        }
        Request::Verify => verify::run(store, (files, shelf), builds, out, stop),
        Request::Inspect { document } => {
            inspect::run(store, files, notes, document.as_deref(), out)
        }
        Request::Names => names(store, out),
        Request::ReservedNames => reserved_names(store, out),
        Request::NearLimits {
            document_bytes,
            has_index,
        } => near_limits::run(store, builds, document_bytes, has_index, out),
        Request::Histories {
            prefixes,
            bytes_max,
        } => {
            let findings = health::examine((store, builds, shelf), &prefixes, bytes_max)?;
            Ok(serde_json::to_writer(out, &findings).map(|()| true)?)
        }
        Request::Violations {
            rules,
            plain_prefixes,
        } => violations::run((store, builds), (&rules, &plain_prefixes), out, stop),
        Request::LinkedRelays | Request::Purge { .. } => unreachable!("the caller handles it"),
    }
}

fn names(store: &dyn Store, out: &mut dyn Write) -> anyhow::Result<bool> {
    let documents = store.documents()?;
    let names: Vec<&str> = documents.iter().map(|it| it.name.as_str()).collect();
    serde_json::to_writer(out, &names)?;
    Ok(true)
}

fn reserved_names(store: &dyn Store, out: &mut dyn Write) -> anyhow::Result<bool> {
    let mut found = Vec::new();
    for stored in store.documents()? {
        let records = sealed_log::records(store, &stored.name)?;
        found.extend(records.map(|it| (stored.name.as_str().to_owned(), it)));
    }
    serde_json::to_writer(out, &found)?;
    Ok(true)
}

#[cfg(unix)]
pub(crate) use self::socket::{AdminSocket, ask};

/// A stub for platforms without Unix sockets, where a relay has no admin socket.
#[cfg(not(unix))]
pub(crate) fn ask(
    _: &std::path::Path,
    _: &Request,
    _: &mut dyn Write,
) -> anyhow::Result<Option<bool>> {
    Ok(None)
}
