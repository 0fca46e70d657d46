//! Keys, resealing, and the exports of encrypted documents.

use std::sync::Arc;

use driftwood_crdt::{Delta, Dot, VersionVector};
use driftwood_sync::encryption::Cipher;
use driftwood_sync::{KeyUse, Level, Scope, deletion};

use super::io::{Content, Event, Shell};
use super::{Document, Driver, Error, State};
use crate::progress::Access;
use crate::status::Goal;

impl<S: Shell> Driver<S> {
    /// Installs or replaces the keys of a scope, and retries everything that was refused for its keys.
    pub fn set_cipher(&self, scope: &str, cipher: Arc<dyn Cipher>) {
        self.update(|core| core.set_cipher(scope, cipher));
        self.emit_all(&Event::Status);
    }

    /// See [`Node::merge_key_history`](driftwood_sync::Node::merge_key_history).
    pub fn merge_key_history(&self, entries: &[KeyUse], is_stored: bool) {
        self.core_mut().merge_key_history(entries, is_stored);
    }

    /// Downloads the closed documents again whose unreadable logs hold back an upload, because a writer may have replaced those logs.
    pub(super) fn retry_unreadable(&self) {
        let mut names = self.node().unreadable_to_retry();
        names.retain(|it| self.document(it).is_none());
        for name in names {
            let client = self.retain();
            client.core_mut().acquire(&name, Goal::Upload);
            self.spawn(async move {
                if let Ok((document, _)) = client.find_or_open(&name).await {
                    let is_waiting = || {
                        let status = document.status();
                        document.is_open() && status.state == State::Online && !status.synced
                    };
                    while is_waiting() {
                        client.next_event().await;
                    }
                }
                client.update(|core| core.release(&name));
                client.release();
            });
        }
    }

    /// See [`Node::allow_plain`](driftwood_sync::Node::allow_plain).
    pub fn allow_plain(&self, scope: Scope) {
        self.core_mut().allow_plain(scope);
    }
}

impl<S: Shell> Document<S> {
    /// Returns whether the document is encrypted. Its content must then keep all tombstones.
    pub fn is_encrypted(&self) -> bool {
        self.client.node().is_encrypted(self.name.as_str())
    }

    /// Replaces a relay's log with one state under the writing key. It waits for a connection, and then for the acknowledgement.
    /// If the copy covers the log, the keys need not be able to read it.
    pub async fn reseal(&self) -> Result<(), S::Error> {
        if !self.is_encrypted() {
            return Err(Error::NotEncrypted.into());
        }
        self.set_overwrites(true);
        let result = self.upload_states().await;
        self.set_overwrites(false);
        result
    }

    /// See [`Node::set_overwrites`](driftwood_sync::Node::set_overwrites).
    pub(super) fn set_overwrites(&self, is_set: bool) {
        if self.is_open() {
            let version = self.content().version().clone();
            (self.client).update(|core| core.set_overwrites(&self.name, &version, is_set));
        }
    }

    /// Uploads one more state, because the relay keeps one that has crossed an erasure.
    pub(super) fn on_erasure_crossed(&self, crossed: VersionVector) {
        if self.status().access == Access::Read {
            return;
        }
        let (client, name) = (self.client.retain(), self.name.clone());
        client.core_mut().acquire(&name, Goal::Upload);
        self.client.spawn(async move {
            // Storage reports its own failures, and the next writer that downloads both states repeats this.
            if let Ok((document, _)) = client.find_or_open(&name).await {
                let random = client.random();
                document.commit();
                let changed = document.change(&mut |doc| {
                    let later = doc.version().difference(&crossed).collect();
                    Ok(deletion::reseal(doc.version(), random)
                        .filter(|_| !deletion::reseals(&later)))
                });
                if changed.is_ok() {
                    let _ = document.finish_storing().await;
                }
            }
            client.update(|core| core.release(&name));
            client.release();
        });
    }

    async fn upload_states(&self) -> Result<(), S::Error> {
        let client = &self.client;
        let (mut marker, mut covered) = (None, VersionVector::new());
        loop {
            if !self.is_open() {
                return Err(Error::Closed.into());
            }
            // Discarding the unsent changes removes the marker too.
            marker.take_if(|it| !self.content().version().includes(it));
            let is_saved = marker
                .take_if(|it| self.is_version_saved(Level::Relay, it))
                .is_some();
            // A change under another key that has crossed the state needs a second one.
            if is_saved && !client.node().has_other_keys_after(&self.name, &covered) {
                return Ok(());
            }
            let status = self.status();
            match status.refusal {
                Some(refusal) => return Err(refusal),
                None if status.state == State::Local => return Err(Error::NotEncrypted.into()),
                None if marker.is_some() || !status.synced => client.next_event().await,
                None if status.access == Access::Read => {
                    return Err(Error::Forbidden(self.name.clone()).into());
                }
                None if client
                    .node()
                    .has_other_keys_after(&self.name, &self.content().version()) =>
                {
                    client.next_event().await;
                }
                None => {
                    let (content, random) = (self.content(), client.random());
                    let marker = marker.insert(VersionVector::new());
                    content.commit();
                    content.change(&mut |doc| {
                        covered.clone_from(doc.version());
                        let delta = deletion::reseal(doc.version(), random);
                        Ok(delta.inspect(|it| marker.merge(it.to())))
                    })?;
                }
            }
        }
    }

    /// Encodes the changes that a relay lacks, together with the older elements that they are anchored to. The relay's state may
    /// come from an import without those tombstones, and the relay cannot notice that.
    pub(super) fn export_with_anchors(
        &self,
        since: &VersionVector,
    ) -> (VersionVector, Vec<Arc<[u8]>>) {
        let content = self.content();
        let export = content.export(since, &[]);
        let mut anchors: Vec<Dot> = Vec::new();
        for bytes in export.1.iter().filter(|_| !since.is_empty()) {
            if let Ok(delta) = Delta::decode(bytes) {
                anchors.append(&mut delta.anchors());
            }
        }
        anchors.retain(|&dot| since.contains(dot));
        if anchors.is_empty() {
            return export;
        }
        content.export(since, &anchors)
    }
}
