//! The scopes and writing keys that a device has used.
//!
//! Local copies are plain, so any cipher that covers a name could seal them. A relay's log does not always rule out the wrong one:
//! it may be empty, or predate a rotation. The history does, also in a later session that is given fewer keys.

use std::fmt;
use std::sync::Arc;

use crate::base::encryption::{Cipher, KeyId};
use crate::base::hash::fnv1a;
use crate::base::ids::{DocumentName, LinkId};
use crate::state::locks::Hold;

// Of two concurrent entries for one key, the higher kind applies.
const RETIRED: u16 = 0;
const SHARED: u16 = 1;
const WRITES: u16 = 2;

/// Stands for a vault without keys, with which an app removes a share link.
const NO_KEY: KeyId = [0; 6];

/// Flips bits in the scope of an entry which says that a vault has listed a key behind its first. Such an entry covers no name.
const TRAILING: u64 = 0x7a11_7a11_7a11;

/// One entry of a [key history](crate::Node::key_history). It reveals neither a key nor a name.
///
/// Its text consists of 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyUse {
    /// The scope's length in the top 16 bits, and its hash below.
    scope: u64,
    /// See [`Cipher::fingerprints`].
    key: KeyId,
    /// The position among the scope's entries, followed by two bits for the kind. A key's highest stamp applies.
    stamp: u16,
}

impl KeyUse {
    /// Reads the text of an entry.
    pub fn parse(text: &str) -> Option<Self> {
        let (scope, rest) = text.split_at_checked(16).filter(|it| it.1.len() == 16)?;
        let [key @ .., high, low] = u64::from_str_radix(rest, 16).ok()?.to_be_bytes();
        Some(Self {
            scope: u64::from_str_radix(scope, 16).ok()?,
            key,
            stamp: u16::from_be_bytes([high, low]),
        })
    }

    fn trailing(scope: u64, key: KeyId) -> Self {
        Self {
            scope: scope ^ TRAILING,
            key,
            stamp: RETIRED,
        }
    }

    fn kind(self) -> u16 {
        self.stamp & 3
    }

    fn order(self) -> u16 {
        self.stamp >> 2
    }

    fn scope_len(self) -> usize {
        (self.scope >> 48) as usize
    }

    /// Whether a later key has taken this one's place in its scope. A share link displaces no vault.
    fn is_displaced(self, all: &[Self]) -> bool {
        all.iter().any(|it| {
            it.scope == self.scope && it.order() > self.order() && it.kind() >= self.kind()
        })
    }
}

impl fmt::Display for KeyUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = (self.key.iter()).fold(0, |sum, &byte| sum << 8 | u64::from(byte));
        let rest = key << 16 | u64::from(self.stamp);
        write!(f, "{:016x}{rest:016x}", self.scope)
    }
}

/// A cipher with its scope.
#[derive(Debug)]
pub(crate) struct Vault {
    pub(crate) scope: DocumentName,
    pub(crate) cipher: Arc<dyn Cipher>,
    /// The cipher's [fingerprints](Cipher::fingerprints).
    pub(crate) keys: Vec<KeyId>,
    /// Whether the stored history has been read since the cipher was set.
    pub(crate) is_recorded: bool,
    /// The latest link from which the cipher has decrypted a record.
    pub(crate) read_on: Option<LinkId>,
    pub(crate) hold: Hold,
}

impl Vault {
    pub(crate) fn covers(&self, name: &str) -> bool {
        name.starts_with(self.scope.as_str())
    }

    /// Returns the ID of the writing key, if the vault has only shared keys.
    pub(crate) fn shared_key(&self) -> Option<KeyId> {
        self.keys
            .is_empty()
            .then(|| self.cipher.key_id(&self.scope))?
    }
}

/// The operation for which a vault is needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Open,
    Seal,
    /// Sealing for a relay that has no record to check the key against.
    SealFirst,
}

#[derive(Debug, Default)]
pub(crate) struct KeyHistory {
    pub(crate) entries: Vec<KeyUse>,
}

impl KeyHistory {
    pub(crate) fn add(&mut self, entry: KeyUse) {
        if !self.entries.contains(&entry) {
            self.entries.push(entry);
        }
    }

    /// Records a vault's writing key, and retires its other recorded keys. A retired key returns only with `may_return`, or if the
    /// cipher [takes a rotation back](Cipher::takes_back) and has the latest key.
    ///
    /// A key that the vault lacks stays in use, because the vault may simply be wrong.
    pub(crate) fn record(&mut self, vault: &Vault, may_return: bool) {
        let (key, kind) = match vault.keys.first() {
            Some(&key) => (key, WRITES),
            None => (vault.shared_key().unwrap_or(NO_KEY), SHARED),
        };
        let scope = scope_id(vault.scope.as_str());
        for &key in vault.keys.iter().skip(1) {
            self.add(KeyUse::trailing(scope, key));
        }
        let mut known = self.covering(vault.scope.as_str());
        known.retain(|it| it.scope == scope);
        let own = known.iter().find(|it| it.key == key);
        let has_latest = |it: &KeyUse| {
            it.kind() == WRITES && !it.is_displaced(&known) && vault.keys.contains(&it.key)
        };
        if own.is_some_and(|it| it.kind() == RETIRED)
            && !(may_return || vault.cipher.takes_back() && known.iter().any(has_latest))
        {
            return;
        }
        let next = known.iter().fold(0, |next, it| next.max(it.order() + 1));
        let entry = |key, kind| KeyUse {
            scope,
            key,
            stamp: next.min(u16::MAX >> 2) << 2 | kind,
        };
        let is_newest = |own: &KeyUse| {
            own.kind() == kind
                && !known
                    .iter()
                    .any(|it| it.key != key && it.kind() >= kind && it.order() >= own.order())
        };
        if !own.is_some_and(is_newest) {
            self.add(entry(key, kind));
        }
        for other in &known {
            if other.key != key && other.kind() == WRITES && vault.keys.contains(&other.key) {
                self.add(entry(key, kind));
                self.add(entry(other.key, RETIRED));
            }
        }
    }

    /// Whether a vault may be used for a document.
    pub(crate) fn permits(&self, vault: &Vault, name: &DocumentName, operation: Operation) -> bool {
        let known = self.covering(name.as_str());
        let is_retired = |key| known.iter().any(|it| it.key == key && it.kind() == RETIRED);
        known.iter().all(|entry| match entry.kind() {
            // A shared key does not show which key it comes from.
            RETIRED => {
                operation == Operation::Open
                    || vault.keys.first().is_some_and(|it| *it != entry.key)
            }
            _ if entry.scope_len() <= vault.scope.as_str().len() || entry.is_displaced(&known) => {
                true
            }
            // A guest may have joined the team after a rotation, so the relay's log decides if there is one.
            SHARED => {
                operation != Operation::SealFirst
                    || entry.scope_len() < name.as_str().len()
                    || entry.key == NO_KEY
                    || vault.cipher.has_key(name, entry.key)
            }
            _ => vault.keys.contains(&entry.key) || is_retired(entry.key),
        })
    }

    /// Whether a vault has or has replaced every key that this device has used for a document. It has then read the local copy's records.
    pub(crate) fn vouches_for(&self, vault: &Vault, name: &DocumentName) -> bool {
        let is_known = |entry: &KeyUse| match entry.kind() {
            RETIRED => true,
            SHARED => entry.key == NO_KEY || vault.cipher.has_key(name, entry.key),
            _ => vault.keys.contains(&entry.key),
        };
        vault.is_recorded && self.covering(name.as_str()).iter().all(is_known)
    }

    /// Whether a vault may replace a log that it cannot read. It must not be an earlier list than one that this device has had.
    pub(crate) fn permits_overwrite(&self, vault: &Vault, name: &DocumentName) -> bool {
        let scope = scope_id(vault.scope.as_str());
        let has_trailed = |&key| self.entries.contains(&KeyUse::trailing(scope, key));
        !vault.keys.first().is_none_or(has_trailed) || self.vouches_for(vault, name)
    }

    /// Returns the latest entry for each key of each scope that a name starts with.
    fn covering(&self, name: &str) -> Vec<KeyUse> {
        let (mut found, mut prefix) = (Vec::<KeyUse>::new(), (0, None));
        for entry in &self.entries {
            let len = entry.scope_len();
            if prefix.0 != len {
                prefix = (len, name.get(..len).map(scope_id));
            }
            if prefix.1 != Some(entry.scope) {
                continue;
            }
            match found
                .iter_mut()
                .find(|it| it.scope == entry.scope && it.key == entry.key)
            {
                Some(known) => known.stamp = known.stamp.max(entry.stamp),
                None => found.push(*entry),
            }
        }
        found
    }
}

fn scope_id(scope: &str) -> u64 {
    (scope.len() as u64) << 48 | fnv1a(scope.as_bytes()) & u64::MAX >> 16
}
