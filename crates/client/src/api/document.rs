//! The handle of an open document.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, MutexGuard};

use driftwood_crdt::{Changes, Delta, Doc, Edit, EditError};
use driftwood_net::clock;
use driftwood_sync::encryption::PRESENCE_BYTES_MAX;
use driftwood_sync::{DocumentName, ErrorCode, Level, Limits, PeerId, ProtocolError, Reporter};

use super::RefusedEntry;
use crate::engine::worker::Worker;
use crate::engine::{Engine, Listed};
use crate::error::{Error, Result};
use crate::event::{Change, Origin, Subscribers, Subscription, authors};
use crate::replica::{Replica, SharedReplica, Unconfirmed};
use crate::status::DocumentStatus;

/// An open document. All handles of one name share the same content, which stays in memory until the last is dropped.
///
/// The closures of [`read`](Self::read) and [`edit`](Self::edit) run under the document's lock. Keep them short, and
/// do not use a handle of the same document inside them.
#[derive(Clone)]
pub struct Document {
    registration: Arc<Registration>,
    pub(super) replica: SharedReplica,
}

/// Releases the document on drop, even if opening it was cancelled.
struct Registration {
    name: DocumentName,
    worker: Arc<Worker>,
}

impl Registration {
    fn send(&self, action: impl FnOnce(&mut Engine, &DocumentName) + Send + 'static) {
        let name = self.name.clone();
        self.worker.send(move |engine| action(engine, &name));
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.send(Engine::release);
    }
}

/// Whether opening a document or a workspace that this device lacks waits for the relay.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    ForDownload,
    Never,
}

impl Document {
    pub(super) async fn open(worker: &Arc<Worker>, name: DocumentName, wait: Wait) -> Result<Self> {
        worker
            .coverage_for(name.as_str())
            .await?
            .check_document(&name)?;
        let registration = Arc::new(Registration {
            name: name.clone(),
            worker: Arc::clone(worker),
        });
        let (replica, download) = worker
            .call(move |engine| {
                let replica = engine.acquire(&name)?;
                let download = (wait == Wait::ForDownload).then(|| engine.start_download(&name));
                Ok((replica, download.flatten()))
            })
            .await?;
        // The end of the engine's batch of work publishes the document's initial status.
        worker.finish(download).await?;
        Ok(Self {
            registration,
            replica,
        })
    }

    /// Returns the document's name.
    pub fn name(&self) -> &DocumentName {
        &self.registration.name
    }

    /// Returns whether the document is encrypted under the keys of a [`Vault`](crate::Vault).
    pub fn is_encrypted(&self) -> bool {
        self.worker().coverage.is_encrypted(self.name())
    }

    pub(super) fn worker(&self) -> &Arc<Worker> {
        &self.registration.worker
    }

    /// Takes the document's lock.
    pub(super) fn replica(&self) -> MutexGuard<'_, Replica> {
        self.replica.lock_for_app()
    }

    /// Reads the current content.
    pub fn read<T>(&self, read: impl FnOnce(&Doc) -> T) -> T {
        read(&self.replica().doc)
    }

    /// Edits the document. The edit is visible at once, and is stored and sent as one delta in the background.
    ///
    /// To make an edit that can be undone, use [`UndoManager::edit`](crate::UndoManager::edit).
    ///
    /// # Errors
    /// If the repo is closed or the closure fails. A failure or a panic takes back all of the closure's writes.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError>) -> Result<T> {
        let mut result = Err(Error::Closed);
        self.commit_with(|doc| {
            let mut pending = doc.edit(clock::system().as_millis()).watch();
            result = pending.transact(edit).map_err(Error::from);
            Ok(Some(pending.commit_with_changes()))
        })?;
        result
    }

    /// Merges a delta from another copy of the document, then stores and sends it like an edit.
    ///
    /// Use it for imports, seeds, or an editor with its own [`Doc`]. A clone of the content has the
    /// same replica ID: edit either the clone or the handle, never both. After [`Event::ReplicaChanged`](crate::Event::ReplicaChanged),
    /// give the clone the content's new ID. After a change with [`Origin::Refusal`], make a new clone.
    ///
    /// # Errors
    /// If the repo is closed or the delta cannot be merged. The document is then unchanged.
    pub fn merge(&self, delta: Delta) -> Result<()> {
        self.commit_with(|doc| {
            let is_new = !doc.version().includes(delta.to());
            let changes = doc.merge(&delta)?;
            Ok(is_new.then_some((delta, changes)))
        })
    }

    /// Runs a closure under the lock, and queues the delta that it applied.
    pub(super) fn commit_with(
        &self,
        apply: impl FnOnce(&mut Doc) -> Result<Option<(Delta, Changes)>>,
    ) -> Result<()> {
        self.commit_in(|replica| apply(&mut replica.doc))
    }

    /// Like [`commit_with`](Self::commit_with), for a closure that also needs the state beside the content.
    pub(super) fn commit_in(
        &self,
        apply: impl FnOnce(&mut Replica) -> Result<Option<(Delta, Changes)>>,
    ) -> Result<()> {
        let mut replica = self.replica();
        if replica.closed {
            return Err(Error::Closed);
        }
        let was_empty = replica.outbox.is_empty();
        let applied = apply(&mut replica)?;
        if let Some((delta, changes)) = applied.filter(|(delta, _)| !delta.is_empty()) {
            replica.queue(&delta);
            let authors = authors(delta.from(), delta.to());
            replica.changes.push(Change {
                document: self.name().clone(),
                origin: Origin::Local,
                authors,
                changes,
            });
            if was_empty {
                self.registration.send(Engine::collect_commits);
            }
        }
        Ok(())
    }

    /// Waits until the content at the time of this call, and the attachments so far, are durable at `level`.
    ///
    /// The relay levels need an acknowledgement since the document was opened, so they stay pending while offline.
    /// [`Level::Replicated`] needs a second, linked relay, or a database with a synchronous standby. Without either, the call fails
    /// with `NOT_REPLICATED`.
    ///
    /// # Errors
    /// At the relay levels, [`Error::Refused`] if an edit since the previous such call has left the document. A call without new edits
    /// fails if any of the content leaves while it waits.
    ///
    /// Also if storage fails, or if the level needs a relay and there is none or it refuses. The edits and
    /// attachments are kept.
    pub fn saved(&self, level: Level) -> impl Future<Output = Result<()>> + Send + '_ {
        let (name, mut replica) = (self.name().clone(), self.replica());
        let mut version = replica.doc.version().clone();
        let own = match level {
            Level::Local => Unconfirmed::default(),
            _ => std::mem::take(&mut replica.unconfirmed),
        };
        drop(replica);
        async move {
            if level > Level::Local {
                let name = name.clone();
                self.worker().send(move |engine| engine.request_ack(&name));
            }
            let changes = self.worker().wait_until(move |engine| {
                engine.follow_refusals(&name, level, &mut version, &own)?;
                engine.is_saved(&name, level, &version)
            });
            // The removal of a document also discards its files, and that error comes first.
            let changes = async {
                match changes.await {
                    removed @ Err(Error::NotFound(_)) => Ok(removed),
                    other => other.map(Ok),
                }
            };
            tokio::try_join!(changes, self.attachments_saved(level))?.0
        }
    }

    /// Waits until the document has all changes that the relay holds now, which takes at least one round trip.
    /// It stays pending while offline.
    ///
    /// # Errors
    /// If there is no relay, or it refuses the login or the document.
    pub async fn synced(&self) -> Result<()> {
        let (name, probe) = (self.name().clone(), self.worker().ask_relay().await?);
        self.worker()
            .wait_until(move |engine| engine.is_downloaded(&name, probe))
            .await
    }

    /// Uploads the whole document under its vault's first key, and waits until the relay has it. It stays pending while offline.
    ///
    /// The relay then replaces its log with that upload, after which the document no longer needs the older keys. A deleted
    /// document stays deleted. Attachments keep their own keys. If this device has all of the relay's changes, it need not be able to
    /// read the relay's log.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the document is not encrypted. Also if storage fails, there is no relay, or the document is refused.
    pub async fn reseal(&self) -> Result<()> {
        let name = self.name().clone();
        let running = self
            .worker()
            .call(move |engine| engine.start_reseal(&name))
            .await?;
        let name = self.name().clone();
        self.worker()
            .wait_until(move |engine| {
                running
                    .take()
                    .unwrap_or_else(|| engine.check_upload(&name).map(|()| false))
            })
            .await
    }

    /// Like [`Repo::refused`](crate::Repo::refused), for this document.
    ///
    /// # Errors
    /// If the data folder cannot be read.
    pub async fn refused(&self) -> Result<Vec<RefusedEntry>> {
        RefusedEntry::list(self.worker(), Listed::Document(self.name().clone())).await
    }

    /// Returns the latest sync progress.
    pub fn status(&self) -> DocumentStatus {
        self.replica().status.clone()
    }

    /// Subscribes to local and remote changes, in the order in which they were applied.
    ///
    /// The content may be ahead of the change that you receive. The stream ends when the last handle is dropped.
    pub fn changes(&self) -> Subscription<Change> {
        let (subscriber, subscription) = Subscribers::channel();
        let mut replica = self.replica();
        if !replica.closed {
            replica.subscribers.extend(subscriber);
        }
        subscription
    }

    /// Shares temporary state, such as a cursor, with the document's peers. Browsers expect JSON.
    ///
    /// # Errors
    /// If the state exceeds 4 KiB, or 3,900 bytes in an encrypted document.
    pub fn set_presence(&self, state: impl AsRef<[u8]>) -> Result<()> {
        let state = Arc::<[u8]>::from(state.as_ref());
        let limit = if self.is_encrypted() {
            PRESENCE_BYTES_MAX
        } else {
            Limits::default().presence_bytes
        };
        if state.len() > limit {
            return Err(Error::Protocol(ProtocolError {
                code: ErrorCode::LimitPresence,
                value: limit as u64,
                reporter: Reporter::Here,
            }));
        }
        self.registration
            .send(|engine, name| engine.set_presence(name, Some(state)));
        Ok(())
    }

    /// Withdraws this repo's presence. Dropping the last handle does the same.
    pub fn clear_presence(&self) {
        self.registration
            .send(|engine, name| engine.set_presence(name, None));
    }

    /// Returns the presence of each peer. [`Event::Presence`](crate::Event::Presence) reports updates.
    ///
    /// # Errors
    /// If the repo is closed.
    pub async fn peers(&self) -> Result<BTreeMap<PeerId, Arc<[u8]>>> {
        let name = self.name().clone();
        self.registration
            .worker
            .call(move |engine| Ok(engine.tracked(&name).peers.clone()))
            .await
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Document").field(self.name()).finish()
    }
}
