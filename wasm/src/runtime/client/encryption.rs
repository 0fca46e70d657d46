//! Keeps the local content of an encrypted document away from clients that would upload it as plain.
//!
//! A document is plain or encrypted for as long as it is open. Stored records tell which by their [`Format`]. Tab links and the
//! copies in a page's memory do not, so each page remembers the names that any tab has had open as encrypted.

use std::sync::Arc;

use driftwood_client_core::code;
use driftwood_client_core::driver::io::Content as _;
use driftwood_client_core::storage::record::Format;
use driftwood_sync::encryption::Cipher;
use driftwood_sync::{DocumentName, Scope};
use js_sys::Set;
use wasm_bindgen::JsValue;

use crate::net::tabs::Notice;
use crate::platform::error::Failure;
use crate::platform::host;
use crate::runtime::client::{Client, key_history};
use crate::runtime::document::Document;
use crate::runtime::document::sink::Event;

thread_local! {
    /// The [`key`] of each document that is known to be encrypted.
    static ENCRYPTED: Set = Set::new(&JsValue::UNDEFINED);
}

fn key(client: &Client, name: &str) -> JsValue {
    host::fingerprint(&[&client.setup().database, name]).into()
}

/// The failure for a local copy whose format is not the one that the client uses.
fn mismatch(found: Format) -> Failure {
    match found {
        Format::Encrypted => Failure::new(
            code::KEY_MISSING,
            "this document is encrypted on this device; open it with { vault }",
        ),
        Format::Plain => Failure::new(
            code::DECRYPTION_FAILED,
            "this document is not encrypted on this device; open it with { plain: true }",
        ),
    }
}

/// Checks that the client may use a local copy. `found` is the format of its records, if it has any.
pub(crate) fn check(
    client: &Client,
    name: &DocumentName,
    found: Option<Format>,
) -> Result<(), Failure> {
    let format = client.format_of(name);
    if format == Format::Plain
        && ENCRYPTED.with(|all| all.size() > 0 && all.has(&key(client, name.as_str())))
    {
        return Err(mismatch(Format::Encrypted));
    }
    found
        .filter(|it| *it != format)
        .map_or(Ok(()), |it| Err(mismatch(it)))
}

/// Tells this page and the linked tabs if a document is encrypted. Call it before the document syncs with a tab.
pub(crate) fn declare(document: &Document) {
    let (client, name) = (&document.client, document.name.as_str());
    // An empty document without a key may be a plain one whose setting the app has yet to pass.
    let is_certain =
        || !document.version().is_empty() || client.node().key_id(&document.name).is_some();
    if document.format == Format::Encrypted && is_certain() {
        on_declared(client, name);
        if let Some(tabs) = client.tabs().filter(|it| it.has_links()) {
            tabs.notify(&Notice::Encrypted(name.to_owned()));
        }
    }
}

/// Remembers that a document is encrypted, and closes it if it is open as plain.
pub(super) fn on_declared(client: &Client, name: &str) {
    ENCRYPTED.with(|all| all.add(&key(client, name)));
    let open = DocumentName::new(name)
        .ok()
        .and_then(|it| client.document(&it));
    if let Some(document) = open.filter(|it| it.format == Format::Plain) {
        evict(&document);
    }
}

fn evict(document: &Document) {
    document.commit();
    document.detach();
    document.stop_storing();
    document.tell(Event::Evicted(mismatch(Format::Encrypted)));
}

/// Installs or replaces the keys of a scope, after closing the plain documents in it.
pub(crate) fn set_cipher(client: &Client, scope: String, cipher: Arc<dyn Cipher>) {
    for document in &client.documents() {
        if document.format == Format::Plain && document.name.as_str().starts_with(&scope) {
            evict(document);
        }
    }
    let known = client.node().key_history().to_vec();
    client.set_cipher(&scope, cipher.clone());
    key_history::publish(client, &known);
    let mut ciphers = client.ciphers.borrow_mut();
    match ciphers.iter_mut().find(|(other, _)| *other == scope) {
        Some(entry) => entry.1 = cipher,
        None => ciphers.push((scope, cipher)),
    }
}

pub(super) fn add_rotation(client: &Client, rotation: &str) {
    let rotation = rotation.into();
    if !client.rotations.includes(&rotation, 0) {
        client.rotations.push(&rotation);
    }
}

/// Sends all known key rotations to the other tabs, ahead of any later change.
pub(crate) fn announce_rotations(client: &Client) {
    if let Some(tabs) = client.tabs() {
        for rotation in client.rotations.iter().filter_map(|it| it.as_string()) {
            tabs.notify(&Notice::Rotation(rotation));
        }
    }
}

/// Treats reserved names as plain, after closing the encrypted documents that would then be uploaded.
pub(crate) fn allow_plain(client: &Client, scope: Scope) {
    for document in &client.documents() {
        let name = &document.name;
        if document.format == Format::Encrypted
            && scope.includes(name)
            && client.node().key_id(name).is_none()
        {
            evict(document);
        }
    }
    client.allow_plain(scope);
}

/// Makes an isolated client treat a document as the document's own client does.
pub(super) fn inherit(client: &Client, document: &Document) {
    if document.format == Format::Plain {
        client.allow_plain(Scope::Name(document.name.as_str().into()));
    }
    // The document's client may have dropped shared keys of a longer scope.
    let key = document.client.node().key_id(&document.name);
    for (scope, cipher) in &*document.client.ciphers.borrow() {
        if cipher.key_id(&document.name) == key {
            client.set_cipher(scope, cipher.clone());
        }
    }
}
