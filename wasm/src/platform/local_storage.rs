//! `localStorage`, the only storage that a closing page can write in every browser. Workers have none, and Node's is not used.

use js_sys::Object;
use wasm_bindgen::prelude::*;

use crate::platform::host;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(extends = Object)]
    type Storage;
    #[wasm_bindgen(method, catch, js_name = getItem)]
    fn get_item(this: &Storage, key: &str) -> Result<Option<String>, JsValue>;
    #[wasm_bindgen(method, catch, js_name = setItem)]
    fn set_item(this: &Storage, key: &str, value: &str) -> Result<(), JsValue>;
    #[wasm_bindgen(method, catch, js_name = removeItem)]
    fn remove_item(this: &Storage, key: &str) -> Result<(), JsValue>;
}

thread_local! {
    /// Taken once, because WebKit's `localStorage` is null in a window that a script is closing.
    static STORAGE: Storage = find().unchecked_into();
}

/// Node has a `localStorage` too, and warns about any use of it. A host without IndexedDB has nothing to keep there.
fn find() -> JsValue {
    if host::global("indexedDB").is_object() {
        host::global("localStorage")
    } else {
        JsValue::UNDEFINED
    }
}

pub(crate) fn exists() -> bool {
    STORAGE.with(|storage| storage.is_object())
}

pub(crate) fn get(key: &str) -> Option<String> {
    STORAGE.with(|storage| storage.get_item(key)).ok()?
}

/// Returns whether the browser accepted the value.
pub(crate) fn set(key: &str, value: &str) -> bool {
    STORAGE.with(|storage| storage.set_item(key, value)).is_ok()
}

pub(crate) fn remove(key: &str) {
    // This fails only where nothing can be stored either.
    let _ = STORAGE.with(|storage| storage.remove_item(key));
}

/// The keys that begin with `prefix`, and their values.
pub(crate) fn entries(prefix: &str) -> Vec<(String, String)> {
    let mut entries = Vec::new();
    if exists() {
        for key in STORAGE
            .with(|storage| Object::keys::<JsValue>(storage))
            .iter()
        {
            let key = key.as_string().filter(|key| key.starts_with(prefix));
            entries.extend(key.and_then(|key| get(&key).map(|value| (key, value))));
        }
    }
    entries
}
