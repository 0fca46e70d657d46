//! Opens a database, also after WebKit has lost its storage process.
//!
//! When that process ends, the page's own `indexedDB` fails until the next reload. That of a new frame works.

use std::cell::RefCell;

use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;
use web_sys::{IdbDatabase, IdbFactory, IdbObjectStoreParameters, IdbOpenDbRequest};

use crate::platform::error::{Failure, describe};
use crate::platform::host;
use crate::storage::indexeddb::timeout::within;
use crate::storage::indexeddb::{COMMITS, ROWS};
use driftwood_client_core::code;

/// The version of the database. `ts/preview/database.ts` has it too.
const VERSION: u32 = 2;
/// The timeout of an open request, which another tab can block indefinitely.
const OPEN_MS: f64 = 4_000.0;
const MISSING: &str = "this environment has no IndexedDB";
/// WebKit reports a lost storage process as an `UnknownError`, so only the message identifies it.
const SERVER_LOST: &str = "Database server lost";

#[wasm_bindgen]
extern "C" {
    #[derive(Clone, PartialEq)]
    type Element;
    #[wasm_bindgen(catch, js_namespace = document, js_name = createElement)]
    fn create_element(name: &str) -> Result<Element, JsValue>;
    #[wasm_bindgen(method, js_name = setAttribute)]
    fn set_attribute(this: &Element, name: &str, value: &str);
    #[wasm_bindgen(method, catch)]
    fn append(this: &Element, child: &Element) -> Result<(), JsValue>;
    #[wasm_bindgen(method)]
    fn remove(this: &Element);
}

thread_local! {
    /// The frame whose `indexedDB` replaces the page's.
    static FRAME: RefCell<Option<Element>> = const { RefCell::new(None) };
}

/// Whether this environment has IndexedDB.
pub(crate) fn exists() -> bool {
    host::member(&host::global("indexedDB"), "open").is_function()
}

/// Whether a failure to open means that this site may not store anything, so that no stored document is being missed.
pub(crate) fn is_denial(failure: &Failure) -> bool {
    [MISSING, "SecurityError", "InvalidStateError", "denied"]
        .iter()
        .any(|sign| failure.message.contains(sign))
}

/// A value that changes when the browser deletes the database. It is the name of an empty object store, which `wipe` keeps.
pub(super) fn identity(db: &IdbDatabase) -> String {
    Array::from(&host::member(db, "objectStoreNames"))
        .join("")
        .into()
}

/// Opens or creates a database, with a timeout that is `extra_ms` longer.
pub(super) async fn open(name: &str, extra_ms: f64) -> Result<IdbDatabase, Failure> {
    if !exists() {
        return Err(unavailable(MISSING));
    }
    let mut may_retry = true;
    loop {
        let frame = FRAME.with_borrow(Clone::clone);
        let window = frame.as_ref().map(|it| host::member(it, "contentWindow"));
        let window = window.filter(JsValue::is_object);
        let factory = host::member(&window.unwrap_or(js_sys::global().into()), "indexedDB");
        let request = factory
            .unchecked_ref::<IdbFactory>()
            .open_with_u32(name, VERSION)
            .map_err(|error| Failure::thrown(code::STORAGE_UNAVAILABLE, &error))?;
        match opened(&request, OPEN_MS + extra_ms).await {
            Err(failure) if may_retry && failure.message.contains(SERVER_LOST) => {
                may_retry = false;
                // Another database may have replaced the frame meanwhile.
                if FRAME.with_borrow(|now| *now == frame) {
                    frame.inspect(Element::remove);
                    FRAME.set(hidden_frame().ok());
                }
            }
            result => return result,
        }
    }
}

/// Fails in a worker, which has no document.
fn hidden_frame() -> Result<Element, JsValue> {
    let frame = create_element("iframe")?;
    frame.set_attribute("hidden", "");
    // Frameworks leave unknown children of the head alone, and no style sheet shows them.
    let head = host::member(&host::global("document"), "head");
    head.unchecked_ref::<Element>().append(&frame)?;
    Ok(frame)
}

/// Waits for an open request, at most `ms` milliseconds.
async fn opened(request: &IdbOpenDbRequest, ms: f64) -> Result<IdbDatabase, Failure> {
    let result = |request: &IdbOpenDbRequest| -> Option<IdbDatabase> {
        request.result().ok().map(JsCast::unchecked_into)
    };
    let upgrade = host::once({
        let request = request.clone();
        move |_| {
            if let Some(db) = result(&request) {
                let numbered = IdbObjectStoreParameters::new();
                numbered.set_auto_increment(true);
                // These fail if the object store exists already. The last one is the `identity`.
                let _ = db.create_object_store_with_optional_parameters(COMMITS, &numbered);
                let _ = db.create_object_store(ROWS);
                let _ = db.create_object_store(&format!("~{}", host::random_u64()));
            }
        }
    });
    request.set_onupgradeneeded(Some(&upgrade));
    let done = Promise::new(&mut |resolve, reject| {
        request.set_onsuccess(Some(&resolve));
        request.set_onerror(Some(&reject));
    });
    match within(ms, &done).await {
        Ok(_) => result(request).ok_or_else(|| unavailable("IndexedDB returned no database")),
        Err(error) if error.is_null() => {
            // Close the database if it opens after the timeout.
            let late = host::once({
                let request = request.clone();
                move |_| {
                    if let Some(db) = result(&request) {
                        db.close();
                    }
                }
            });
            request.set_onsuccess(Some(&late));
            Err(unavailable("opening IndexedDB timed out"))
        }
        Err(_) => Err(match request.error() {
            Ok(Some(error)) if error.name() == "VersionError" => outdated(),
            Ok(Some(error)) => unavailable(&describe(&error)),
            _ => unavailable("IndexedDB could not be opened"),
        }),
    }
}

pub(super) fn outdated() -> Failure {
    let message = "a later version of driftwood-sync has upgraded the database, so this tab cannot read or store documents; reload the page";
    Failure::new(code::FORMAT_TOO_NEW, message)
}

fn unavailable(message: &str) -> Failure {
    Failure::new(code::STORAGE_UNAVAILABLE, message)
}
