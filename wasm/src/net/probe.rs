//! Asks the server at a relay's address why a WebSocket has failed.

use driftwood_client_core::address::{self, Endpoint, TlsFault};
use driftwood_client_core::code;
use driftwood_sync::ProtocolError;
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
        let answer = request(http_url).await;
        let cause = answer.as_ref().err().map(|it| host::member(it, "cause"));
        if let Some(fault) = cause.as_ref().and_then(tls_fault) {
            return Some(ProtocolError::from(fault).into());
        }
        let (status, body) = answer.unwrap_or((0, JsValue::NULL));
        let field = |name| host::member(&body, name).as_string();
        match field("code").as_deref() {
            Some(code::ORIGIN_REFUSED) => {
                let origin = host::member(&host::global("location"), "origin").as_string()?;
                let message = format!(
                    "the relay does not allow this page's origin; start it with --allow-origin {origin}"
                );
                return Some(Failure::new(code::ORIGIN_REFUSED, message));
            }
            Some(code::REMOTE_REFUSED) => {
                return Some(Failure::new(code::REMOTE_REFUSED, field("error")?));
            }
            _ => statuses.push(status),
        }
    }
    address::refusal(&statuses).map(Failure::from)
}

/// Classifies an error of Node. Browsers hide these errors.
pub(super) fn tls_fault(error: &JsValue) -> Option<TlsFault> {
    // The HTTP parser of Node's `fetch` reports an answer that is not HTTP without a code.
    let message = host::member(error, "message").as_string();
    if message.is_some_and(|it| it.contains("Expected HTTP/")) {
        return Some(TlsFault::ServerIsSecure);
    }
    Some(match &*host::member(error, "code").as_string()? {
        "CERT_HAS_EXPIRED" | "CERT_NOT_YET_VALID" => TlsFault::OutOfDate,
        "ERR_TLS_CERT_ALTNAME_INVALID" => TlsFault::OtherHost,
        "EPROTO" | "ERR_SSL_WRONG_VERSION_NUMBER" | "ERR_SSL_PACKET_LENGTH_TOO_LONG" => {
            TlsFault::ServerIsPlain
        }
        "HPE_INVALID_CONSTANT" => TlsFault::ServerIsSecure,
        code if code.contains("SELF_SIGNED") || code.starts_with("UNABLE_TO_") => {
            TlsFault::Untrusted
        }
        code if code.starts_with("CERT_") => TlsFault::Invalid,
        _ => return None,
    })
}

/// Returns the status and the JSON body of the server's answer, if the page may read them.
async fn request(url: &str) -> Result<(u16, JsValue), JsValue> {
    let options = Object::new();
    for (key, value) in [
        ("cache", "no-store".into()),
        ("redirect", "manual".into()),
        ("signal", timeout(PROBE_MS).unwrap_or_default()),
    ] {
        Reflect::set(&options, &key.into(), &value)?;
    }
    let response = JsFuture::from(fetch(url, &options)?).await?;
    // While the device is offline, a service worker may answer with a cached page.
    if host::member(&response, "url").as_string().as_deref() != Some(url) {
        return Ok((0, JsValue::NULL));
    }
    #[allow(clippy::cast_sign_loss, reason = "an HTTP status is positive")]
    let status = host::member(&response, "status").as_f64().unwrap_or(0.0) as u16;
    let body = JsFuture::from(response.unchecked_ref::<Response>().json()).await;
    Ok((status, body.unwrap_or_default()))
}
