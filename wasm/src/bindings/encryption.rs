//! The primitives on which `ts/encryption/` and `ts/encryption-hooks.ts` build.

use std::sync::Arc;

use driftwood_sync::encryption::is_reserved;
use driftwood_sync::{DocumentName, Scope};
use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::client::RawClient;
use crate::bindings::document::RawDocument;
use crate::bindings::workspace::RawWorkspace;
use crate::platform::cipher::Keyring;
use crate::platform::host;
use crate::runtime::client::encryption;

#[wasm_bindgen]
impl RawClient {
    /// Installs or replaces the keys of a scope.
    #[wasm_bindgen(js_name = setCipher)]
    pub fn set_cipher(&self, scope: String, keyring: Keyring) {
        if let Some(client) = self.running() {
            encryption::set_cipher(&client, scope, Arc::new(keyring));
        }
    }

    /// Returns the ID of a document's writing key.
    #[wasm_bindgen(js_name = keyId)]
    pub fn key_id(&self, name: &str) -> Option<Vec<u8>> {
        let name = DocumentName::new(name).ok()?;
        self.running()?.node().key_id(&name).map(Vec::from)
    }

    /// Returns the live list of key rotations, to which the caller and the notices of other tabs append.
    pub fn rotations(&self) -> Array {
        self.running()
            .map_or_else(Array::new, |it| it.rotations.clone())
    }

    /// Sends that list to the other tabs. Tabs that join later also get it.
    #[wasm_bindgen(js_name = announceRotations)]
    pub fn announce_rotations(&self) {
        if let Some(client) = self.running() {
            encryption::announce_rotations(&client);
        }
    }

    /// Treats a reserved name, or those with a prefix, as plain unless a vault covers them.
    #[wasm_bindgen(js_name = allowPlain)]
    pub fn allow_plain(&self, name: &str, is_prefix: bool) {
        if let Some(client) = self.running() {
            let name = name.into();
            let scope = if is_prefix {
                Scope::Prefix(name)
            } else {
                Scope::Name(name)
            };
            encryption::allow_plain(&client, scope);
        }
    }

    /// Whether a document is encrypted. Once the client has ended, that holds for every reserved name.
    #[wasm_bindgen(js_name = isEncrypted)]
    pub fn is_encrypted(&self, name: &str) -> bool {
        is_reserved(name) && self.running().is_none_or(|it| it.node().is_encrypted(name))
    }
}

#[wasm_bindgen]
impl RawDocument {
    /// Uploads the whole state under the writing key, and resolves when a relay has it.
    pub fn reseal(&self) -> Promise {
        let document = self.shared();
        host::promise(async move {
            document.reseal().await?;
            Ok(JsValue::UNDEFINED)
        })
    }
}

#[wasm_bindgen]
impl RawWorkspace {
    /// Whether a name has the prefix, and is not an encrypted name that the workspace omits.
    pub fn covers(&self, name: &str) -> bool {
        self.0.client.node().workspace_covers(&self.0.prefix, name)
    }
}
