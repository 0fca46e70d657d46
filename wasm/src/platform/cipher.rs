//! The protocol's cipher, which `ts/encryption/` implements so that this module contains no cryptography.

use std::fmt;

use driftwood_sync::DocumentName;
use driftwood_sync::encryption::{Cipher, KeyId, OpenError, Purpose};
use wasm_bindgen::prelude::*;

#[wasm_bindgen]
extern "C" {
    /// A snapshot of a vault's keys; see `Cipher` in `ts/core.d.ts`.
    pub type Keyring;
    #[wasm_bindgen(method, js_name = keyId)]
    fn writing_key(this: &Keyring, name: &str) -> Option<Vec<u8>>;
    #[wasm_bindgen(method, js_name = hasKey)]
    fn knows(this: &Keyring, name: &str, id: &[u8]) -> bool;
    #[wasm_bindgen(method, js_name = fingerprints)]
    fn joined_fingerprints(this: &Keyring) -> Vec<u8>;
    #[wasm_bindgen(method, getter, js_name = takesBack)]
    fn is_confirmed(this: &Keyring) -> Option<bool>;
    #[wasm_bindgen(method, js_name = seal)]
    fn encrypt(
        this: &Keyring,
        name: &str,
        is_presence: bool,
        associated: &[u8],
        plain: &[u8],
    ) -> Option<Vec<u8>>;
    #[wasm_bindgen(method, js_name = open)]
    fn decrypt(
        this: &Keyring,
        name: &str,
        is_presence: bool,
        id: &[u8],
        associated: &[u8],
        body: &[u8],
    ) -> Option<Vec<u8>>;
}

impl fmt::Debug for Keyring {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Keyring")
    }
}

impl Cipher for Keyring {
    fn key_id(&self, document: &DocumentName) -> Option<KeyId> {
        self.writing_key(document.as_str())?.first_chunk().copied()
    }

    fn has_key(&self, document: &DocumentName, key: KeyId) -> bool {
        self.knows(document.as_str(), &key)
    }

    fn fingerprints(&self) -> Vec<KeyId> {
        self.joined_fingerprints().as_chunks().0.to_vec()
    }

    fn takes_back(&self) -> bool {
        self.is_confirmed() == Some(true)
    }

    fn seal(
        &self,
        document: &DocumentName,
        purpose: Purpose,
        associated: &[u8],
        plain: &[u8],
    ) -> Option<Vec<u8>> {
        let is_presence = matches!(purpose, Purpose::Presence);
        self.encrypt(document.as_str(), is_presence, associated, plain)
    }

    fn open(
        &self,
        document: &DocumentName,
        purpose: Purpose,
        key: KeyId,
        associated: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, OpenError> {
        let (name, is_presence) = (document.as_str(), matches!(purpose, Purpose::Presence));
        match self.decrypt(name, is_presence, &key, associated, body) {
            Some(plain) => Ok(plain),
            None if self.knows(name, &key) => Err(OpenError::Invalid),
            None => Err(OpenError::UnknownKey),
        }
    }
}
