//! A node's ciphers, and the sealed forms of deltas and presence.
//!
//! Nothing is compressed before it is sealed. A relay can request any range of changes, and their compressed lengths would reveal content.

use std::sync::Arc;

use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, VersionVector};

use crate::base::deletion;
use crate::base::encryption::{Cipher, KeyId, OpenError, Purpose, is_reserved};
use crate::base::error::ErrorCode;
use crate::base::hash::{fnv1a, mix};
use crate::base::ids::{DocumentName, LinkId, PeerId};
use crate::base::rights::Scope;
use crate::state::key_history::{KeyHistory, KeyUse, Operation, Vault};
use crate::state::locks::{Doubt, Hold, Lock, UnknownKey};

const PADDED_BYTES_MIN: usize = 32;

/// The byte between the content and the zeros of its padding.
const PADDING_START: u8 = 0x80;

/// An error code with its value.
pub(crate) type Refusal = (ErrorCode, u64);

pub(crate) const NO_KEY: Refusal = (ErrorCode::KEY_MISSING, 0);
const OTHER_KEY: Refusal = (ErrorCode::KEY_MISSING, 1);
pub(crate) const HELD: Refusal = (ErrorCode::KEY_MISSING, 2);
pub(crate) const NOT_AUTHENTIC: Refusal = (ErrorCode::DECRYPTION_FAILED, 0);
pub(crate) const NOT_SEALED: Refusal = (ErrorCode::DECRYPTION_FAILED, 1);
pub(crate) const NOT_MERGEABLE: Refusal = (ErrorCode::DECRYPTION_FAILED, 2);

#[derive(Debug, Default)]
pub(crate) struct Keyring {
    /// The latest cipher of each scope, the longest scope first.
    pub(crate) vaults: Vec<Vault>,
    pub(crate) history: KeyHistory,
    /// The documents that are plain although their names are reserved.
    plain: Vec<Scope>,
    pub(crate) locks: BTreeMap<DocumentName, Lock>,
    /// Whether the vaults' holds may no longer follow from the locks.
    pub(crate) needs_review: bool,
    /// The prefixes of the workspaces whose new documents wait until the keys have been tried on the listed ones.
    pub(crate) untried: Vec<Arc<str>>,
}

impl Keyring {
    pub(crate) fn set_cipher(&mut self, scope: &str, cipher: Arc<dyn Cipher>) {
        // No valid name starts with an invalid one.
        let Ok(scope) = DocumentName::new(scope) else {
            return;
        };
        let previous = self.vaults.iter().position(|it| it.scope == scope);
        let previous = previous.map(|at| self.vaults.remove(at));
        let keys = cipher.fingerprints();
        // The hold ends when the new keys lift its locks.
        let hold = previous.as_ref().map_or(Hold::Nothing, |it| it.hold);
        // Moving the writing key down the list takes a rotation back on purpose.
        let writing = previous.and_then(|it| it.keys.first().copied());
        let may_return = writing.is_some_and(|it| keys.contains(&it) && keys[0] != it);
        let longer = |it: &&Vault| it.scope.as_str().len() > scope.as_str().len();
        let at = self.vaults.iter().filter(longer).count();
        self.vaults.insert(
            at,
            Vault {
                scope,
                cipher,
                keys,
                is_recorded: false,
                read_on: None,
                hold,
            },
        );
        for index in (0..=at).rev() {
            if self.is_derived(index) {
                self.vaults.remove(index);
            } else if index == at {
                self.history.record(&self.vaults[at], may_return);
            }
        }
    }

    /// Whether a vault has shared keys that come from a wider one. They would outlive that vault's rotation.
    fn is_derived(&self, index: usize) -> bool {
        let (vault, mut wider) = (&self.vaults[index], self.vaults[index + 1..].iter());
        let name = &vault.scope;
        vault.shared_key().is_some_and(|key| {
            wider.any(|it| it.covers(name.as_str()) && it.cipher.has_key(name, key))
        })
    }

    pub(crate) fn merge_history(&mut self, entries: &[KeyUse], is_stored: bool) {
        for &entry in entries {
            self.history.add(entry);
        }
        for vault in &mut self.vaults {
            if is_stored && !std::mem::replace(&mut vault.is_recorded, true) {
                self.history.record(vault, false);
            }
        }
    }

    pub(crate) fn allow_plain(&mut self, scope: Scope) {
        if !self.plain.contains(&scope) {
            self.plain.push(scope);
        }
    }

    pub(crate) fn is_encrypted(&self, name: &str) -> bool {
        let is_plain = |name: DocumentName| {
            // The scope decides, so that other keys cannot make an open document plain.
            self.plain.iter().any(|it| it.includes(&name))
                && !self.vaults.iter().any(|it| it.covers(name.as_str()))
        };
        is_reserved(name) && (self.plain.is_empty() || !DocumentName::new(name).is_ok_and(is_plain))
    }

    /// Whether a workspace includes a name. One above a vault's scope has no keys, and omits the encrypted documents.
    pub(crate) fn covers(&self, prefix: &str, name: &str) -> bool {
        name.starts_with(prefix) && (is_reserved(prefix) || !self.is_encrypted(name))
    }

    /// Returns the ID of the first key of the longest scope that has one for a document.
    pub(crate) fn key_id(&self, name: &DocumentName) -> Option<KeyId> {
        self.vault(name).map(|it| it.1)
    }

    fn vault(&self, name: &DocumentName) -> Option<(&Vault, KeyId)> {
        let mut covering = self.vaults.iter().filter(|it| it.covers(name.as_str()));
        covering.find_map(|it| Some((it, it.cipher.key_id(name)?)))
    }

    /// Whether a document's vault has a key.
    pub(crate) fn has_key(&self, name: &DocumentName, key: &UnknownKey) -> bool {
        self.vault(name)
            .is_some_and(|(it, _)| it.scope != key.scope || it.cipher.has_key(name, key.id))
    }

    /// See [`KeyHistory::vouches_for`].
    pub(crate) fn has_read_copy(&self, name: &DocumentName) -> bool {
        self.vault(name)
            .is_some_and(|(it, _)| self.history.vouches_for(it, name))
    }

    /// See [`KeyHistory::permits_overwrite`].
    pub(crate) fn may_overwrite(&self, name: &DocumentName) -> bool {
        self.vault(name)
            .is_some_and(|(it, _)| self.history.permits_overwrite(it, name))
    }

    /// Whether the locks of other documents hold back an upload.
    pub(crate) fn holds(&self, name: &DocumentName, operation: Operation) -> bool {
        let least = match operation {
            Operation::SealFirst => Hold::NewDocuments,
            _ => Hold::Everything,
        };
        !self.locks.is_empty() && self.vault(name).is_some_and(|(it, _)| it.hold >= least)
    }

    pub(crate) fn has_hold(&self) -> bool {
        !self.locks.is_empty() && self.vaults.iter().any(|it| it.hold > Hold::Nothing)
    }

    /// Whether a document's first upload waits until a workspace has tried the keys.
    pub(crate) fn is_untried(&self, name: &DocumentName) -> bool {
        (self.untried.iter()).any(|it| name.as_str().starts_with(&**it))
    }

    /// Notes that a record from a relay has been decrypted.
    pub(crate) fn note_read(&mut self, name: &DocumentName, link: LinkId) {
        let mut covering = self.vaults.iter().filter(|it| it.covers(name.as_str()));
        if covering.all(|it| it.read_on == Some(link)) {
            return;
        }
        let scope = self.vault(name).map(|it| it.0.scope.clone());
        for vault in (self.vaults.iter_mut()).filter(|it| Some(&it.scope) == scope.as_ref()) {
            self.needs_review |= vault.read_on.replace(link).is_none();
        }
    }

    /// Completes the lock of a document whose copy is at `ours`, and whose log at `theirs` has an unreadable record.
    pub(crate) fn describe(
        &self,
        lock: &mut Lock,
        (name, record): (&DocumentName, &Sealed<'_>),
        ours: &VersionVector,
        mut theirs: VersionVector,
    ) {
        theirs.merge(&record.to);
        let doubt = if ours.includes(&record.to) {
            Doubt::Copy
        } else if ours.iter().any(|(replica, _)| theirs.get(replica) > 0) {
            Doubt::Rotation
        } else {
            // A client without storage has dropped the copy that an earlier attempt compared with the log.
            let earlier = self.locks.get(name).and_then(|it| it.key.as_ref()?.doubt);
            earlier.unwrap_or(Doubt::Stray)
        };
        let [id @ .., _, _] = record.key_id.to_le_bytes();
        let vault = self.vault(name).filter(|_| lock.refusal == NO_KEY);
        lock.key = vault.map(|(vault, _)| UnknownKey {
            id,
            scope: vault.scope.clone(),
            doubt: (!deletion::is_deleted(&theirs)).then_some(doubt),
        });
        lock.version = Some(theirs);
    }

    pub(crate) fn lock(&mut self, name: &DocumentName, lock: Lock) {
        self.locks.insert(name.clone(), lock);
        self.needs_review = true;
    }

    pub(crate) fn unlock(&mut self, name: &DocumentName) {
        self.needs_review |= self.locks.remove(name).is_some();
    }

    /// Returns a document's cipher, and the ID of its writing key as it is sent.
    fn cipher(
        &self,
        name: &DocumentName,
        operation: Operation,
    ) -> Result<(&dyn Cipher, u64), Refusal> {
        let (vault, id) = self.vault(name).ok_or(NO_KEY)?;
        if !self.history.permits(vault, name, operation) {
            return Err(OTHER_KEY);
        }
        Ok((&*vault.cipher, with_check(name, id)))
    }

    pub(crate) fn seal_delta(
        &self,
        name: &DocumentName,
        delta: &Delta,
        is_state: bool,
        operation: Operation,
    ) -> Result<Arc<[u8]>, Refusal> {
        let (cipher, key_id) = self.cipher(name, operation)?;
        let mut record = Sealed::header_of(delta, is_state, key_id);
        let body = cipher.seal(name, Purpose::Delta, &record, &pad(delta.canonical()));
        record.extend_from_slice(&body.ok_or(NO_KEY)?);
        Ok(record.into())
    }

    /// Authenticates one record, and returns its plain delta and whether it is under the writing key.
    pub(crate) fn open_delta(
        &self,
        name: &DocumentName,
        record: &[u8],
    ) -> Result<(Arc<[u8]>, bool), Refusal> {
        // Even a plain delta without content would delete its whole range.
        if !sealed::is_sealed(record) {
            return Err(NOT_SEALED);
        }
        let sealed = Sealed::read(record).map_err(|_| NOT_AUTHENTIC)?;
        let (plain, is_current) = self.open(
            name,
            Purpose::Delta,
            sealed.key_id,
            sealed.header,
            sealed.body,
        )?;
        match Delta::span(&plain) {
            Ok((from, to)) if from == sealed.from && to == sealed.to => Ok((plain, is_current)),
            _ => Err(NOT_MERGEABLE),
        }
    }

    pub(crate) fn seal_presence(
        &self,
        name: &DocumentName,
        update: (PeerId, u64),
        state: &[u8],
    ) -> Option<Arc<[u8]>> {
        let cipher = self.cipher(name, Operation::Seal).ok();
        let (cipher, key_id) = cipher.filter(|_| !self.holds(name, Operation::Seal))?;
        let body = cipher.seal(
            name,
            Purpose::Presence,
            &binding(update),
            &pad(state.to_vec()),
        )?;
        let mut sealed = key_id.to_le_bytes().to_vec();
        sealed.extend_from_slice(&body);
        Some(sealed.into())
    }

    pub(crate) fn open_presence(
        &self,
        name: &DocumentName,
        update: (PeerId, u64),
        sealed: &[u8],
    ) -> Option<Arc<[u8]>> {
        let (key_id, body) = sealed.split_first_chunk()?;
        let key_id = u64::from_le_bytes(*key_id);
        let opened = self.open(name, Purpose::Presence, key_id, &binding(update), body);
        opened.ok().map(|it| it.0)
    }

    fn open(
        &self,
        name: &DocumentName,
        purpose: Purpose,
        key_id: u64,
        associated: &[u8],
        body: &[u8],
    ) -> Result<(Arc<[u8]>, bool), Refusal> {
        let [id @ .., _, _] = key_id.to_le_bytes();
        if with_check(name, id) != key_id {
            return Err(NOT_AUTHENTIC);
        }
        let (cipher, writing) = self.cipher(name, Operation::Open)?;
        match cipher.open(name, purpose, id, associated, body) {
            Ok(padded) => Ok((
                unpad(&padded).ok_or(NOT_MERGEABLE)?.into(),
                writing == key_id,
            )),
            Err(OpenError::UnknownKey) => Err(NO_KEY),
            Err(OpenError::Invalid) => Err(NOT_AUTHENTIC),
        }
    }
}

/// Appends two bytes that depend on the name. They only choose the error: another document's record would otherwise look like
/// one under an unknown key.
fn with_check(name: &DocumentName, id: KeyId) -> u64 {
    let mut bytes = [0; 8];
    bytes[..id.len()].copy_from_slice(&id);
    let id = u64::from_le_bytes(bytes);
    id | mix(id ^ fnv1a(name.as_str().as_bytes())) << 48
}

/// The associated data of a presence update, which ties it to its peer and count.
fn binding((peer, count): (PeerId, u64)) -> [u8; 16] {
    (u128::from(peer.0) | u128::from(count) << 64).to_le_bytes()
}

/// Pads with Padmé (Nikitin et al., 2019), which adds at most 12 % and reveals O(log log n) bits of the length.
fn pad(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.push(PADDING_START);
    let len = bytes.len().max(PADDED_BYTES_MIN);
    let exponent = len.ilog2();
    let step = 1 << (exponent - exponent.ilog2() - 1);
    bytes.resize(len.next_multiple_of(step), 0);
    bytes
}

fn unpad(padded: &[u8]) -> Option<&[u8]> {
    let end = padded.iter().rposition(|&byte| byte != 0)?;
    (padded[end] == PADDING_START).then(|| &padded[..end])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::encryption::PRESENCE_BYTES_MAX;

    #[test]
    fn padding_has_padme_lengths_and_is_reversible() {
        let lengths = [
            (0, 32),
            (31, 32),
            (32, 36),
            (1_000, 1_024),
            (PRESENCE_BYTES_MAX, 3_968),
            (10_000, 10_240),
        ];
        for (len, padded_len) in lengths {
            for byte in [0, PADDING_START, 7] {
                let padded = pad(vec![byte; len]);
                assert_eq!(padded.len(), padded_len);
                assert_eq!(unpad(&padded), Some(&vec![byte; len][..]));
            }
        }
        assert_eq!(unpad(&[0; 32]), None);
        assert_eq!(unpad(&[7; 32]), None);
    }
}
