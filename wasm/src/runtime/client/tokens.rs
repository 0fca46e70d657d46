//! Calls the app's token functions.

use js_sys::{Function, Promise};
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

use crate::platform::error::Failure;
use crate::platform::{fields, host};
use crate::runtime::client::Client;
use crate::setup::{Login, Selection};

/// Gives a client the login of the options that selected it, at once or when the token function answers.
pub(super) fn adopt_login(client: &Client, selection: Selection) {
    if selection.setup.awaits_login {
        let client = client.shell();
        host::spawn(async move { client.on_first_login(answer(&selection.late_login).await) });
    } else if let Some(login) = selection.setup.login {
        client.offer_login(login);
    } else if selection.has_token_failed {
        client.note_token_failure();
    }
}

/// Sets the function that supplies a token before each connection attempt, and before the current token expires.
pub(crate) fn set_source(client: &Client, source: Function) {
    client.token_source.replace(Some(source));
    client.schedule_renewal();
}

/// Waits for a promise of a login. It resolves to `undefined` if its failure is reported elsewhere.
pub(crate) async fn answer(promise: &JsValue) -> Result<Option<Login>, Failure> {
    let login = JsFuture::from(Promise::resolve(promise)).await;
    fields::argument(
        login.map_err(|error| Failure::from_js(&error))?,
        "the login",
    )
}
