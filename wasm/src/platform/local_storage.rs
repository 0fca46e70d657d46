//! `localStorage`, the only storage that a closing page can write in every browser. Workers and Node have none.

use js_sys::Object;
use wasm_bindgen::prelude::*;

use crate::platform::host;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(catch, js_namespace = localStorage, js_name = getItem)]
    fn get_item(key: &str) -> Result<Option<String>, JsValue>;
    #[wasm_bindgen(catch, js_namespace = localStorage, js_name = setItem)]
    fn set_item(key: &str, value: &str) -> Result<(), JsValue>;
    #[wasm_bindgen(catch, js_namespace = localStorage, js_name = removeItem)]
    fn remove_item(key: &str) -> Result<(), JsValue>;
}

pub(crate) fn exists() -> bool {
    host::global("localStorage").is_object()
}

pub(crate) fn get(key: &str) -> Option<String> {
    get_item(key).ok()?
}

/// Returns whether the browser accepted the value.
pub(crate) fn set(key: &str, value: &str) -> bool {
    set_item(key, value).is_ok()
}

pub(crate) fn remove(key: &str) {
    // This fails only where nothing can be stored either.
    let _ = remove_item(key);
}

/// The keys that begin with `prefix`, and their values.
pub(crate) fn entries(prefix: &str) -> Vec<(String, String)> {
    let mut entries = Vec::new();
    if exists() {
        for key in Object::keys(host::global("localStorage").unchecked_ref::<Object>()).iter() {
            let key = key.as_string().filter(|key| key.starts_with(prefix));
            entries.extend(key.and_then(|key| get(&key).map(|value| (key, value))));
        }
    }
    entries
}
