//! Asks the server at a relay's address why a WebSocket has failed.

use driftwood_client_core::address::{self, Endpoint};
use js_sys::{Object, Promise, Reflect};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::host;

#[wasm_bindgen]
extern "C" {
    type Response;
    #[wasm_bindgen(catch)]
    fn fetch(url: &str, options: &Object) -> Result<Promise, JsValue>;
    #[wasm_bindgen(method)]
    fn json(this: &Response) -> Promise;
    #[wasm_bindgen(catch, js_namespace = AbortSignal)]
    fn timeout(ms: f64) -> Result<JsValue, JsValue>;
}

const PROBE_MS: f64 = 10_000.0;

/// A WebSocket hides the status of a failed upgrade, so this repeats the request without the upgrade.
///
/// A relay answers every such request with 426. `UPGRADE_BLOCKED` may therefore also mean that the relay has just started.
pub(super) async fn refusal(endpoints: &[Endpoint]) -> Option<Failure> {
    let mut statuses = Vec::new();
    for Endpoint { http_url, .. } in endpoints {
        let (status, body) = request(http_url).await.unwrap_or((0, JsValue::NULL));
        let field = |name| host::member(&body, name).as_string();
        match field("code").as_deref() {
            Some("ORIGIN_REFUSED") => {
                let origin = host::member(&host::global("location"), "origin").as_string()?;
                let message = format!("the relay does not allow this page's origin; start it with --allow-origin {origin}");
                return Some(Failure::new("ORIGIN_REFUSED", message));
            }
            Some("REMOTE_REFUSED") => return Some(Failure::new("REMOTE_REFUSED", field("error")?)),
            _ => statuses.push(status),
        }
    }
    address::refusal(&statuses).map(Failure::from)
}

/// Returns the status and the JSON body of the server's answer, if the page may read them.
async fn request(url: &str) -> Option<(u16, JsValue)> {
    let options = Object::new();
    for (key, value) in [
        ("cache", "no-store".into()),
        ("redirect", "manual".into()),
        ("signal", timeout(PROBE_MS).unwrap_or_default()),
    ] {
        Reflect::set(&options, &key.into(), &value).ok()?;
    }
    let response = JsFuture::from(fetch(url, &options).ok()?).await.ok()?;
    // While the device is offline, a service worker may answer with a cached page.
    host::member(&response, "url")
        .as_string()
        .filter(|it| it == url)?;
    #[allow(clippy::cast_sign_loss, reason = "an HTTP status is positive")]
    let status = host::member(&response, "status").as_f64()? as u16;
    let body = JsFuture::from(response.unchecked_ref::<Response>().json()).await;
    Some((status, body.unwrap_or_default()))
}
