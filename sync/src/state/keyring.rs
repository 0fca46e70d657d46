//! A node's ciphers, and the sealed forms of deltas and presence.
//!
//! Nothing is compressed before it is sealed. A relay can request any range of changes, and their compressed lengths would reveal content.

use std::sync::Arc;

use driftwood_crdt::codec::sealed::{self, Sealed};
use driftwood_crdt::Delta;

use crate::base::encryption::{is_reserved, Cipher, KeyId, OpenError, Purpose};
use crate::base::error::ErrorCode;
use crate::base::hash::{fnv1a, mix};
use crate::base::ids::{DocumentName, PeerId};
use crate::base::rights::Scope;

const PADDED_BYTES_MIN: usize = 32;

/// The byte between the content and the zeros of its padding.
const PADDING_START: u8 = 0x80;

/// An error code with its value.
pub(crate) type Refusal = (ErrorCode, u64);

pub(crate) const NO_KEY: Refusal = (ErrorCode::KEY_MISSING, 0);
pub(crate) const NOT_AUTHENTIC: Refusal = (ErrorCode::DECRYPTION_FAILED, 0);
pub(crate) const NOT_SEALED: Refusal = (ErrorCode::DECRYPTION_FAILED, 1);
pub(crate) const NOT_MERGEABLE: Refusal = (ErrorCode::DECRYPTION_FAILED, 2);

#[derive(Debug, Default)]
pub(crate) struct Keyring {
    /// The latest cipher of each scope, the longest scope first.
    ciphers: Vec<(Box<str>, Arc<dyn Cipher>)>,
    /// The documents that are plain although their names are reserved.
    plain: Vec<Scope>,
}

impl Keyring {
    pub(crate) fn set_cipher(&mut self, scope: &str, cipher: Arc<dyn Cipher>) {
        let mut scopes = self.ciphers.iter();
        let at = scopes.position(|it| it.0.len() < scope.len() || *it.0 == *scope);
        let at = at.unwrap_or(self.ciphers.len());
        match self.ciphers.get_mut(at).filter(|it| *it.0 == *scope) {
            Some(entry) => entry.1 = cipher,
            None => self.ciphers.insert(at, (scope.into(), cipher)),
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
                && !(self.ciphers.iter()).any(|it| name.as_str().starts_with(&*it.0))
        };
        is_reserved(name) && (self.plain.is_empty() || !DocumentName::new(name).is_ok_and(is_plain))
    }

    /// Whether a workspace includes a name. One above a vault's scope has no keys, and omits the encrypted documents.
    pub(crate) fn covers(&self, prefix: &str, name: &str) -> bool {
        name.starts_with(prefix) && (is_reserved(prefix) || !self.is_encrypted(name))
    }

    /// Returns a document's cipher, and the ID of its writing key as it is sent.
    pub(crate) fn cipher(&self, name: &DocumentName) -> Option<(&dyn Cipher, u64)> {
        for (scope, cipher) in &self.ciphers {
            if name.as_str().starts_with(&**scope) {
                if let Some(id) = cipher.key_id(name) {
                    return Some((&**cipher, with_check(name, id)));
                }
            }
        }
        None
    }

    pub(crate) fn seal_delta(
        &self,
        name: &DocumentName,
        delta: &Delta,
        is_state: bool,
    ) -> Option<Arc<[u8]>> {
        let (cipher, key_id) = self.cipher(name)?;
        let mut record = Sealed::header_of(delta, is_state, key_id);
        let body = cipher.seal(name, Purpose::Delta, &record, &pad(delta.canonical()))?;
        record.extend_from_slice(&body);
        Some(record.into())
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
        let plain = self.open(
            name,
            Purpose::Delta,
            sealed.key_id,
            sealed.header,
            sealed.body,
        )?;
        let is_current = self.cipher(name).is_some_and(|it| it.1 == sealed.key_id);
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
        let (cipher, key_id) = self.cipher(name)?;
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
        self.open(name, Purpose::Presence, key_id, &binding(update), body)
            .ok()
    }

    fn open(
        &self,
        name: &DocumentName,
        purpose: Purpose,
        key_id: u64,
        associated: &[u8],
        body: &[u8],
    ) -> Result<Arc<[u8]>, Refusal> {
        let [id @ .., _, _] = key_id.to_le_bytes();
        if with_check(name, id) != key_id {
            return Err(NOT_AUTHENTIC);
        }
        let (cipher, _) = self.cipher(name).ok_or(NO_KEY)?;
        match cipher.open(name, purpose, id, associated, body) {
            Ok(padded) => unpad(&padded).map(Arc::from).ok_or(NOT_MERGEABLE),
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
