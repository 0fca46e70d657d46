//! The keys of a node, and the sealed deltas that it receives.

use std::sync::Arc;

use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};

use crate::base::config::Role;
use crate::base::deletion;
use crate::base::encryption::{Cipher, KeyId};
use crate::base::error::{ErrorCode, ProtocolError};
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::client_decoded_limit;
use crate::base::rights::Scope;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::output::Output;
use crate::relay::admission::Arrival;
use crate::replication::{ack_requests, catch_up, sealing, transfer, uplink};
use crate::state::key_history::{KeyUse, Operation};
use crate::state::keyring::{NO_KEY, NOT_AUTHENTIC, NOT_MERGEABLE, Refusal};
use crate::state::sealed_log::{KeyCheck, State};

impl Node {
    /// Gives a client the keys for the names that start with `scope`, in place of earlier ones for the same scope. The longest scope
    /// with a key applies. Documents and downloads that were refused for their keys are tried again.
    ///
    /// The I/O layer must [keep all tombstones](Doc::keep_tombstones) of an encrypted document, because its state replaces the
    /// relay's log. It must answer an [`Output::Load`] from the empty version with one delta.
    pub fn set_cipher(
        &mut self,
        now: Time,
        scope: &str,
        cipher: Arc<dyn Cipher>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.cx.keyring.set_cipher(scope, cipher);
        for key in self.cx.documents.open().collect::<Vec<DocumentKey>>() {
            if self.cx.is_encrypted(key) {
                sealing::check_keys_again(&mut self.cx, key);
            }
        }
        self.workspaces.check_keys_again(&mut self.cx);
        self.finish_call()
    }

    /// Sets whether an open document's next upload replaces a log that its copy covers, even if the keys cannot read that log. A
    /// discarded copy always does. If that lets a refused document sync, it is tried again.
    pub fn set_overwrites(
        &mut self,
        now: Time,
        document: &DocumentName,
        overwrites: bool,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let is_covered = self.covers_unreadable_log(document);
        let is_held = overwrites && self.holds_reseal(document);
        if let Some(key) = self.cx.documents.key(document) {
            if let Some(document) = self.cx.documents.get_mut(key) {
                document.overwrites = overwrites;
                let peers = document.peers.values_mut().filter(|_| !overwrites);
                for log in peers.filter_map(|it| it.sealed.as_mut()) {
                    log.is_resealing = false;
                    log.overwrites &= log.needs_state;
                }
            }
            if is_covered {
                self.cx.keyring.unlock(document);
                sealing::reopen(&mut self.cx, key);
            } else if is_held {
                self.cx.keyring.unlock(document);
                sealing::check_keys_again(&mut self.cx, key);
            }
        }
        self.finish_call()
    }

    /// Returns whether other documents hold back the uploads of one whose own log is not known to be unreadable.
    #[doc(hidden)]
    pub fn holds_reseal(&self, document: &DocumentName) -> bool {
        let keyring = &self.cx.keyring;
        keyring.holds(document, Operation::Seal)
            && (keyring.locks.get(document)).is_none_or(|it| it.error().is_held())
    }

    fn covers_unreadable_log(&self, name: &DocumentName) -> bool {
        let both = self
            .cx
            .documents
            .by_name(name)
            .zip(self.unreadable_version(name));
        both.is_some_and(|(document, version)| document.version.includes(version))
    }

    /// Returns the version of a relay's log that the keys have failed to decrypt. The relay has stated it, and nothing proves it.
    pub fn unreadable_version(&self, document: &DocumentName) -> Option<&VersionVector> {
        self.cx.keyring.locks.get(document)?.version.as_ref()
    }

    /// Returns the documents that do not sync because of the keys, each with its error.
    pub fn locked_documents(&self) -> impl Iterator<Item = (&DocumentName, ProtocolError)> {
        (self.cx.keyring.locks.iter()).map(|(name, lock)| (name, lock.error()))
    }

    /// Returns the unreadable documents for which another download is due, because a writer may have replaced their logs.
    #[doc(hidden)]
    pub fn unreadable_to_retry(&self) -> Vec<DocumentName> {
        let locks = self.cx.keyring.locks.iter();
        locks
            .filter(|(_, it)| it.key.is_some() && !it.is_unchanged && it.retry_at <= self.cx.now)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns whether a new document's upload waits until a workspace has tried the keys on other documents.
    #[doc(hidden)]
    pub fn awaits_key_trial(&self, document: &DocumentName) -> bool {
        self.workspaces.awaits_trial(&self.cx, document)
    }

    /// Returns whether a vault holds back uploads, because its keys seem wrong or outdated.
    #[doc(hidden)]
    pub fn doubts_keys(&self) -> bool {
        self.cx.keyring.has_hold()
    }

    /// As [`Self::doubts_keys`], for the vault of one document.
    #[doc(hidden)]
    pub fn doubts_keys_of(&self, document: &DocumentName) -> bool {
        self.cx.keyring.holds(document, Operation::SealFirst)
    }

    /// Sets the encrypted prefixes whose workspaces are about to open. Their new documents wait until the keys have been tried.
    #[doc(hidden)]
    pub fn expect_workspaces(
        &mut self,
        now: Time,
        prefixes: Vec<Arc<str>>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        self.workspaces.loading = prefixes;
        self.finish_call()
    }

    /// Treats documents as plain although their names are [reserved](crate::encryption::is_reserved), unless a cipher's scope covers
    /// them. Call it before they are opened, on the clients and on the relays.
    pub fn allow_plain(&mut self, scope: Scope) {
        self.cx.keyring.allow_plain(scope);
    }

    /// Whether a document with this name is encrypted.
    pub fn is_encrypted(&self, name: &str) -> bool {
        self.cx.keyring.is_encrypted(name)
    }

    /// Returns the ID of a document's writing key, if a cipher covers it.
    pub fn key_id(&self, document: &DocumentName) -> Option<KeyId> {
        self.cx.keyring.key_id(document)
    }

    /// Returns the scopes and writing keys that this device has used. Entries are only appended.
    ///
    /// The I/O layer must store them no later than the changes that follow. A cipher is refused with `KEY_MISSING` if the history
    /// has retired its keys, or gives a document to a longer scope with other keys.
    pub fn key_history(&self) -> &[KeyUse] {
        &self.cx.keyring.history.entries
    }

    /// Adds the entries of other clients on this device. `is_stored` states that they are the whole stored history, which the
    /// I/O layer must pass whenever it has read an encrypted document.
    pub fn merge_key_history(&mut self, entries: &[KeyUse], is_stored: bool) {
        self.cx.keyring.merge_history(entries, is_stored);
    }

    /// Whether a workspace with this prefix includes a name. One whose prefix is not reserved omits the encrypted documents.
    pub fn workspace_covers(&self, prefix: &str, name: &str) -> bool {
        self.cx.keyring.covers(prefix, name)
    }

    /// Whether the latest [`Output::Load`] asks for a whole state although the relay has a part of the document.
    pub fn replaces_log(&self, link: LinkId, document: &DocumentName) -> bool {
        let document = self.cx.documents.by_name(document);
        let log = document.and_then(|it| it.peers.get(&link)?.sealed.as_ref());
        log.is_some_and(|it| it.loads_state)
    }

    /// Whether a relay has sent changes beyond `version` under another key than the writing one.
    pub fn has_other_keys_after(&self, document: &DocumentName, version: &VersionVector) -> bool {
        let mut logs = uplink::relay_peers(&self.cx, document).filter_map(|it| it.sealed.as_ref());
        logs.any(|it| !version.includes(&it.under_other_keys))
    }

    /// Handles a peer's delta. Every delta passes here, so none is accepted in the wrong form.
    pub(super) fn delta_arrived(
        &mut self,
        link: LinkId,
        channel: Channel,
        bytes: Arc<[u8]>,
        came: Arrival,
    ) {
        let Some(key) = self.cx.key_of(link, channel) else {
            return;
        };
        let (is_encrypted, is_sealed) = (self.cx.is_encrypted(key), sealed::is_sealed(&bytes));
        let is_relay = self.cx.config.role() == Role::Relay;
        if !is_encrypted && !is_sealed || !is_relay && !self.cx.is_uplink(link) {
            if let Some(decoded) = self.decode_delta(link, (channel, key), &bytes) {
                self.pass_download(link, key, &bytes);
                self.ingest(link, key, decoded, bytes, came);
            }
        } else if !is_relay {
            let opened = if is_encrypted {
                self.open_records(link, (channel, key), &bytes)
            } else {
                Err(NO_KEY)
            };
            if let Err(refusal) = opened {
                sealing::refuse(&mut self.cx, link, key, refusal);
            }
        } else if is_encrypted != is_sealed {
            let value = if is_sealed { 1 } else { 2 };
            self.cx
                .reject(link, key, ErrorCode::ENCRYPTION_UNSUPPORTED, value);
        } else {
            match Sealed::read(&bytes) {
                Ok(Sealed { from, to, .. }) => {
                    let header = (Delta::without_content(from, to), bytes.len() as u64);
                    self.ingest(link, key, header, bytes, came);
                }
                Err(error) => self.bad_delta(link, channel, &error),
            }
        }
    }

    /// Decrypts and accepts a relay's record or bundle.
    fn open_records(
        &mut self,
        link: LinkId,
        (channel, key): (Channel, DocumentKey),
        bytes: &[u8],
    ) -> Result<(), Refusal> {
        for record in sealed::records(bytes).map_err(|_| NOT_AUTHENTIC)? {
            let document = self.cx.key_of(link, channel);
            let Some(document) = document.and_then(|it| self.cx.documents.get(it)) else {
                break;
            };
            let name = document.name.clone();
            let (plain, is_current_key) = match self.cx.keyring.open_delta(&name, record) {
                Ok(opened) => opened,
                Err(cause) if sealing::on_unreadable(&mut self.cx, link, key, cause, record) => {
                    continue;
                }
                Err(_) => break,
            };
            self.cx.keyring.note_read(&name, link);
            self.pass_download(link, key, &plain);
            let log = self.cx.sealed_log(link, key).ok_or(NO_KEY)?;
            // The size that the relay has stated includes the download.
            if log.is_verified && log.key_check != KeyCheck::Running {
                log.count(record.len(), Delta::is_erasing(record));
            }
            let ends_check = log.check_record(record);
            let Some(plain) = self.replay(link, key, plain)? else {
                continue;
            };
            let max = client_decoded_limit(plain.len());
            let Ok(Some((delta, _))) = Delta::decode_within(&plain, max) else {
                return Err(NOT_MERGEABLE);
            };
            if let Some(log) = self.cx.sealed_log(link, key).filter(|_| !is_current_key) {
                log.under_other_keys.merge(delta.to());
            }
            let log = self
                .cx
                .sealed_log(link, key)
                .filter(|_| Delta::is_erasing(record));
            let crossed = log.and_then(|it| it.crossing(State::of(&delta)));
            if let Some(version) = crossed.or_else(|| self.crossed_discard(key, delta.to())) {
                let document = name;
                self.cx
                    .events
                    .push(Event::ErasureCrossed { document, version });
            }
            ack_requests::remember(&mut self.cx, link, key, record, delta.to());
            self.ingest(link, key, (delta, 0), plain, Arrival::Sealed);
            if ends_check {
                catch_up::schedule(&mut self.cx, link, key);
                uplink::check_synced_soon(&mut self.cx, key);
            }
        }
        Ok(())
    }

    /// Returns a state's version if it discards unread changes, and lacks some that may be anchored to them.
    fn crossed_discard(&self, key: DocumentKey, state: &VersionVector) -> Option<VersionVector> {
        let ours = &self.cx.documents.get(key)?.version;
        let is_crossed = deletion::has_unread(state)
            && !state.includes(ours)
            && deletion::has_unread(&state.difference(ours).collect());
        is_crossed.then(|| state.clone())
    }

    /// Handles a sealed delta that the I/O layer could not merge. Returns `false` if the ordinary handling applies.
    ///
    /// A copy can lack tombstones after an import. The relay cannot pick them from its log, so the whole log is replayed.
    pub(super) fn on_sealed_refusal(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        code: ErrorCode,
    ) -> bool {
        let Some(log) = self.cx.sealed_log(link, key) else {
            return false;
        };
        match code {
            _ if log.replay.is_some() => {}
            ErrorCode::NeedSkeleton => {
                (log.replay, log.is_verified) = (Some(Default::default()), false);
                transfer::end_transfer(&mut self.cx, link, key);
                sealing::request_log(&mut self.cx, link, key, VersionVector::new());
            }
            ErrorCode::Gap | ErrorCode::StorageFull | ErrorCode::StoreCorrupt => return false,
            _ => sealing::refuse(&mut self.cx, link, key, NOT_MERGEABLE),
        }
        true
    }

    /// Returns the delta to accept. During a replay, that is the state of the log at its first new change.
    fn replay(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        plain: Arc<[u8]>,
    ) -> Result<Option<Arc<[u8]>>, Refusal> {
        let document = self.cx.documents.get_mut(key).ok_or(NOT_MERGEABLE)?;
        let peer = document.peers.get_mut(&link).ok_or(NOT_MERGEABLE)?;
        let may_request = peer.may_report(self.cx.now, self.cx.config.limits.gap_time);
        let log = peer.sealed.get_or_insert_default();
        let Some((version, deltas)) = &mut log.replay else {
            return Ok(Some(plain));
        };
        let (from, to) = Delta::span(&plain).map_err(|_| NOT_MERGEABLE)?;
        if !version.includes(&from) {
            if may_request {
                let version = version.clone();
                sealing::request_log(&mut self.cx, link, key, version);
            }
        } else if !version.includes(&to) {
            version.merge(&to);
            deltas.push(plain);
            if !document.version.includes(&to) {
                let mut doc = Doc::new(ReplicaId::new(0));
                doc.keep_tombstones(true);
                for delta in deltas {
                    doc.merge_without_events(delta).map_err(|_| NOT_MERGEABLE)?;
                }
                log.replay = None;
                return Ok(Some(doc.encode_whole().into()));
            }
        }
        Ok(None)
    }
}
