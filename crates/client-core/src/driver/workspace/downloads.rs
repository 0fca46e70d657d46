//! Turns the documents that a workspace has downloaded in bulk into local copies.
//!
//! The shell takes some, writes them in one transaction together with their index entries, and reports the result of each.

use std::sync::Arc;

use driftwood_crdt::{Doc, ReplicaId, VersionVector};
use driftwood_sync::{DocumentName, FETCH_DELTAS_MAX, FetchedDocument, Level};

use super::Workspace;
use crate::driver::io::Shell;
use crate::progress::{Acks, LocalCopy};

/// A downloaded document that has no local copy.
pub struct Download {
    /// The name.
    pub name: DocumentName,
    /// The content, with all of its tombstones. It must not be edited.
    pub doc: Doc,
    /// The deltas that it consists of, in order.
    pub deltas: Vec<Arc<[u8]>>,
    /// The acknowledgements to store with it.
    pub acks: Acks,
}

/// What has become of a [`Download`].
#[derive(Clone, Copy, Debug)]
pub enum DownloadResult<'a> {
    /// It is stored, and has this version.
    Stored(&'a VersionVector),
    /// The local copy was created or removed meanwhile. The document is opened and synced instead.
    Superseded,
    /// It could not be stored, and is downloaded again later.
    Failed,
}

fn acks_of(version: &VersionVector) -> Acks {
    let mut acks = Acks::default();
    acks.add(Level::Relay, version);
    acks
}

fn decode(fetched: &FetchedDocument) -> Option<Doc> {
    let mut doc = Doc::new(ReplicaId::new(0));
    doc.keep_tombstones(true);
    for delta in &fetched.deltas {
        doc.merge_without_events(delta).ok()?;
    }
    (!doc.version().is_empty() && *doc.version() == fetched.version).then_some(doc)
}

impl<S: Shell> Workspace<S> {
    /// Takes the next download. One that cannot become a new copy is opened and synced instead.
    pub fn take_download(&self) -> Option<Download> {
        loop {
            let fetched = self.client.update(|core| core.take_fetched(&self.prefix))?;
            let Some(doc) = decode(&fetched) else {
                self.download_ended(&fetched.name, DownloadResult::Superseded);
                continue;
            };
            // A relay cannot merge the keystrokes of an encrypted document.
            let deltas = if fetched.deltas.len() > FETCH_DELTAS_MAX {
                vec![doc.encode_whole().into()]
            } else {
                fetched.deltas
            };
            return Some(Download {
                acks: acks_of(doc.version()),
                name: fetched.name,
                doc,
                deltas,
            });
        }
    }

    /// Reports the result of storing a download.
    pub fn download_ended(&self, name: &DocumentName, result: DownloadResult<'_>) {
        let client = &self.client;
        match result {
            DownloadResult::Stored(version) => {
                client.core_mut().set_stored(name, version);
                if client.follows(name) {
                    let copy = LocalCopy {
                        version: version.clone(),
                        acks: acks_of(version),
                        is_volatile: false,
                    };
                    client.follow_if_selected(name, &copy);
                    client.core_mut().copy_changed(name, &copy);
                }
                client.core_mut().fetch_done(name, true);
            }
            DownloadResult::Superseded => client.core_mut().refresh(name.clone()),
            DownloadResult::Failed => client.core_mut().fetch_done(name, false),
        }
        client.pump();
    }
}
