//! The keys and ciphers of end-to-end encryption. The npm package implements the same formats, and both are tested against
//! `tests/vectors/encryption-v1.json`.
//!
//! HKDF-SHA-256 derives a document key from a vault key and the document's name. From that key it derives the key ID and separate
//! keys for deltas and presence. The cipher is XChaCha20-Poly1305, whose nonces are long enough to be chosen at random.

mod blob;
mod file;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError};

use crate::code;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use chacha20poly1305::aead::{Aead as _, AeadInOut as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305};
use driftwood_sync::DocumentName;
use driftwood_sync::encryption::{Cipher, KeyId, OpenError, Purpose, is_reserved};
use hkdf::Hkdf;
use sha2::Sha256;
use zeroize::Zeroizing;

pub use self::file::{FILE_FORMAT, FileKey, FileReader, sealed_size};

const VAULT_KEY_PREFIX: &str = "k1";
const SHARED_KEY_PREFIX: &str = "d1";
const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 24;
const TAG_BYTES: usize = 16;

/// The most documents whose derived keys are cached.
const CACHED_NAMES_MAX: usize = 4096;

type Secret = Zeroizing<[u8; KEY_BYTES]>;

/// Fills a buffer with cryptographically secure random bytes, and returns whether it could.
pub type Random = Arc<dyn Fn(&mut [u8]) -> bool + Send + Sync + RefUnwindSafe>;

/// A failed operation on keys. No message contains a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VaultError {
    /// The scope lacks the marker, or is too long.
    #[error(
        "the scope of a vault must contain `.e2ee/` and have at most 256 bytes, as in `teams/7.e2ee/`"
    )]
    InvalidScope,
    /// The list of keys is empty.
    #[error("a vault needs at least one key; create one with `generate_key`")]
    NoKeys,
    /// The key at this index is malformed.
    #[error("the key at index {0} is malformed; use a key from `generate_key` or `Vault::share`")]
    MalformedKey(usize),
    /// No key covers this name.
    #[error(
        "`{0}` is outside the vault; a name must start with the scope, or equal it if the keys are shared ones"
    )]
    OutsideVault(DocumentName),
    /// The passphrase for a new blob is empty.
    #[error("the passphrase must not be empty")]
    EmptyPassphrase,
    /// A blob does not open.
    #[error(
        "cannot unwrap the keys: the passphrase or the scope is wrong, or the blob was altered"
    )]
    WrongPassphrase,
    /// The source of randomness has failed.
    #[error(
        "the operating system supplied no random bytes; check that this process may use its generator"
    )]
    NoRandomness,
    /// A sealed file does not open.
    #[error(
        "the attachment cannot be decrypted: it is damaged, or its reference has the wrong key; attach the file again"
    )]
    DamagedFile,
}

impl VaultError {
    /// Returns the stable code, which the npm package also uses.
    pub fn code(&self) -> &'static str {
        match self {
            Self::InvalidScope
            | Self::NoKeys
            | Self::MalformedKey(_)
            | Self::OutsideVault(_)
            | Self::EmptyPassphrase => code::INVALID_ARGUMENT,
            Self::WrongPassphrase => code::WRONG_PASSPHRASE,
            Self::NoRandomness => code::UNAVAILABLE,
            Self::DamagedFile => code::DECRYPTION_FAILED,
        }
    }
}

/// Encodes 32 random bytes as a vault key.
pub fn encode_key(bytes: &[u8; KEY_BYTES]) -> String {
    encode(VAULT_KEY_PREFIX, bytes)
}

#[derive(Clone)]
enum Key {
    /// Covers every name that starts with the scope.
    Vault(Secret),
    /// The document key of the name that equals the scope.
    Shared(Secret),
}

impl Key {
    fn parse(text: &str) -> Option<Self> {
        match text.split_at_checked(VAULT_KEY_PREFIX.len())? {
            (VAULT_KEY_PREFIX, secret) => decode_secret(secret).map(Self::Vault),
            (SHARED_KEY_PREFIX, secret) => decode_secret(secret).map(Self::Shared),
            _ => None,
        }
    }

    fn encode(&self) -> String {
        match self {
            Self::Vault(secret) => encode_key(secret),
            Self::Shared(secret) => encode(SHARED_KEY_PREFIX, &**secret),
        }
    }
}

/// The key ID and the ciphers of one document key.
struct Derived {
    id: KeyId,
    delta: XChaCha20Poly1305,
    presence: XChaCha20Poly1305,
}

fn cipher_with(key: &[u8]) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new_from_slice(key).expect("a derived key has 32 bytes")
}

impl Derived {
    fn new(document_key: &Secret, name: &str) -> Self {
        let bytes = derive::<{ 2 * KEY_BYTES + size_of::<KeyId>() }>(document_key, "keys", name);
        let (keys, id) = bytes.split_last_chunk().expect("the ID follows the keys");
        let (delta, presence) = keys.split_at(KEY_BYTES);
        Self {
            id: *id,
            delta: cipher_with(delta),
            presence: cipher_with(presence),
        }
    }

    fn cipher(&self, purpose: Purpose) -> &XChaCha20Poly1305 {
        match purpose {
            Purpose::Delta => &self.delta,
            Purpose::Presence => &self.presence,
        }
    }
}

/// An immutable list of keys for a scope. The first key that covers a name writes, and all of them read.
pub struct Keys {
    scope: String,
    list: Vec<Key>,
    random: Random,
    takes_back: bool,
    cache: Mutex<BTreeMap<DocumentName, Arc<[Derived]>>>,
}

impl Keys {
    /// Parses keys from [`encode_key`] or [`Self::share`]. `random` supplies the nonces and salts.
    ///
    /// # Errors
    /// If the scope lacks `.e2ee/`, there are no keys, or one is malformed.
    pub fn new(scope: &str, keys: &[String], random: Random) -> Result<Self, VaultError> {
        Self::parse(scope, keys, random)
    }

    /// Like [`Self::new`], for any sequence of strings.
    ///
    /// # Errors
    /// As for [`Self::new`].
    pub fn parse(
        scope: &str,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
        random: Random,
    ) -> Result<Self, VaultError> {
        check_scope(scope)?;
        let mut list = Vec::new();
        for (index, key) in keys.into_iter().enumerate() {
            list.push(Key::parse(key.as_ref()).ok_or(VaultError::MalformedKey(index))?);
        }
        if list.is_empty() {
            return Err(VaultError::NoKeys);
        }
        Ok(Self {
            scope: scope.to_owned(),
            list,
            random,
            takes_back: false,
            cache: Mutex::default(),
        })
    }

    /// Returns a copy that [takes a rotation back](Cipher::takes_back).
    #[must_use]
    pub fn confirmed(&self) -> Self {
        Self {
            scope: self.scope.clone(),
            list: self.list.clone(),
            random: Arc::clone(&self.random),
            takes_back: true,
            cache: Mutex::default(),
        }
    }

    /// Returns the scope.
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// Returns the keys as they were passed to [`Self::new`].
    pub fn encode(&self) -> Vec<String> {
        self.list.iter().map(Key::encode).collect()
    }

    /// Returns whether a key covers this name.
    pub fn covers(&self, name: &str) -> bool {
        name == self.scope || self.covers_prefix(name)
    }

    /// Returns whether a key covers every name that starts with `prefix`.
    pub fn covers_prefix(&self, prefix: &str) -> bool {
        prefix.starts_with(&self.scope) && self.list.iter().any(|it| matches!(it, Key::Vault(_)))
    }

    /// Returns the keys of one document, for a vault whose scope is that document's name.
    ///
    /// # Errors
    /// If no key covers the name.
    pub fn share(&self, document: &DocumentName) -> Result<Vec<String>, VaultError> {
        if !self.covers(document.as_str()) {
            return Err(VaultError::OutsideVault(document.clone()));
        }
        let keys = self.document_keys(document.as_str());
        Ok(keys.map(|it| Key::Shared(it).encode()).collect())
    }

    fn document_keys<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Secret> + 'a {
        self.list.iter().filter_map(move |key| match key {
            Key::Vault(secret) => name
                .starts_with(&self.scope)
                .then(|| derive(secret, "document", name)),
            Key::Shared(secret) => (name == self.scope).then(|| secret.clone()),
        })
    }

    fn derived(&self, document: &DocumentName) -> Arc<[Derived]> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(derived) = cache.get(document) {
            return Arc::clone(derived);
        }
        if cache.len() >= CACHED_NAMES_MAX {
            cache.clear();
        }
        let name = document.as_str();
        let derived = self.document_keys(name).map(|it| Derived::new(&it, name));
        Arc::clone(cache.entry(document.clone()).or_insert(derived.collect()))
    }

    fn random<const N: usize>(&self) -> Result<[u8; N], VaultError> {
        let mut bytes = [0; N];
        let is_filled = (self.random)(&mut bytes);
        is_filled.then_some(bytes).ok_or(VaultError::NoRandomness)
    }
}

impl Cipher for Keys {
    fn key_id(&self, document: &DocumentName) -> Option<KeyId> {
        self.derived(document).first().map(|it| it.id)
    }

    fn has_key(&self, document: &DocumentName, key: KeyId) -> bool {
        self.derived(document).iter().any(|it| it.id == key)
    }

    fn takes_back(&self) -> bool {
        self.takes_back
    }

    fn fingerprints(&self) -> Vec<KeyId> {
        let fingerprint = |key: &Key| match key {
            Key::Vault(secret) => Some(*derive(secret, "history", "")),
            Key::Shared(_) => None,
        };
        self.list.iter().filter_map(fingerprint).collect()
    }

    fn seal(
        &self,
        document: &DocumentName,
        purpose: Purpose,
        associated: &[u8],
        plain: &[u8],
    ) -> Option<Vec<u8>> {
        let (derived, nonce) = (self.derived(document), self.random::<NONCE_BYTES>().ok()?);
        let cipher = derived.first()?.cipher(purpose);
        let mut body = Vec::with_capacity(NONCE_BYTES + plain.len() + TAG_BYTES);
        body.extend_from_slice(&nonce);
        body.extend_from_slice(plain);
        let tag = cipher.encrypt_inout_detached(
            &nonce.into(),
            associated,
            (&mut body[NONCE_BYTES..]).into(),
        );
        body.extend_from_slice(&tag.ok()?);
        Some(body)
    }

    fn open(
        &self,
        document: &DocumentName,
        purpose: Purpose,
        key: KeyId,
        associated: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, OpenError> {
        let derived = self.derived(document);
        let found = derived.iter().find(|it| it.id == key);
        let cipher = found.ok_or(OpenError::UnknownKey)?.cipher(purpose);
        let (nonce, msg) = body
            .split_first_chunk::<NONCE_BYTES>()
            .ok_or(OpenError::Invalid)?;
        let payload = Payload {
            msg,
            aad: associated,
        };
        cipher
            .decrypt(nonce.into(), payload)
            .map_err(|_| OpenError::Invalid)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys")
            .field("scope", &self.scope)
            .finish_non_exhaustive()
    }
}

fn check_scope(scope: &str) -> Result<(), VaultError> {
    let is_valid = is_reserved(scope) && DocumentName::new(scope).is_ok();
    is_valid.then_some(()).ok_or(VaultError::InvalidScope)
}

/// Derives bytes that are independent for each label and name.
fn derive<const N: usize>(secret: &Secret, label: &str, name: &str) -> Zeroizing<[u8; N]> {
    let info = ["driftwood e2ee 1 ", label, "\0", name].map(str::as_bytes);
    let mut bytes = Zeroizing::new([0; N]);
    Hkdf::<Sha256>::new(None, &**secret)
        .expand_multi_info(&info, &mut *bytes)
        .expect("the length is far below HKDF's limit");
    bytes
}

fn encode(prefix: &str, bytes: &[u8]) -> String {
    let mut text = prefix.to_owned();
    BASE64.encode_string(bytes, &mut text);
    text
}

/// Accepts only the canonical encoding.
fn decode_secret(text: &str) -> Option<Secret> {
    let mut secret = Secret::default();
    (BASE64.decode_slice(text, &mut *secret) == Ok(KEY_BYTES)).then_some(secret)
}
