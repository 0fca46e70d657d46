//! The work that relays have refused; see `ts/refused.ts`.

use std::rc::Rc;

use driftwood_client_core::driver::{self, RefusedWork};
use driftwood_client_core::refused::BLOCKED;
use js_sys::{Array, Function, Promise};
use wasm_bindgen::prelude::*;

use crate::bindings::client::{RawClient, configured_client};
use crate::bindings::document::document_name;
use crate::platform::error::Failure;
use crate::platform::{convert, host};
use crate::runtime::client::Client;
use crate::runtime::refused;
use crate::setup::Selection;

/// An entry as a plain object; see `RawRefused` in `ts/core.d.ts`.
#[derive(serde::Serialize)]
struct Plain<'a> {
    name: &'a str,
    id: String,
    time: f64,
    code: &'static str,
    message: &'a str,
    paths: &'a [String],
    #[serde(with = "serde_wasm_bindgen::preserve")]
    changes: JsValue,
    action: &'static str,
    applied: bool,
}

fn to_js(work: &RefusedWork) -> JsValue {
    convert::serialize(&Plain {
        name: work.name.as_str(),
        id: work.id.to_string(),
        time: work.time_ms as f64,
        code: work.code.as_str(),
        message: &work.reason.message,
        paths: &work.reason.paths,
        changes: convert::to_js(&work.changes),
        action: ["edit", "delete", "restore"][work.action as usize],
        applied: work.id == BLOCKED,
    })
}

/// Calls `listener` with a [`RawClient`] and a name whenever that document's refused work changes. The third argument is the new
/// entry, if there is one. The listener must not call the module.
#[wasm_bindgen(js_name = onRefused)]
pub fn on_refused(listener: Function) {
    refused::listen(Rc::new(move |client, name, work| {
        let (client, work) = (RawClient::of(client), work.map_or_default(to_js));
        let _ = listener.call3(&JsValue::UNDEFINED, &client, &name.into(), &work);
    }));
}

/// Resolves to the [`RawClient`] for some options, which is started if necessary. The caller must release it.
#[wasm_bindgen(js_name = retainClient)]
pub fn retain_client(setup: JsValue) -> Promise {
    host::promise(async move {
        let client = configured_client(Selection::read(&setup)?).await?;
        Ok(RawClient::of(&client))
    })
}

impl RawClient {
    fn in_use(&self) -> Result<Rc<Client>, Failure> {
        self.running().ok_or_else(|| driver::Error::Closed.into())
    }
}

#[wasm_bindgen]
impl RawClient {
    /// Resolves to the refused work of one document, of the documents under a prefix, or with neither of all.
    ///
    /// # Errors
    /// `CLOSED` or `LIMIT_NAME`. The promise rejects if the storage cannot be read.
    pub fn refused(
        &self,
        name: Option<String>,
        prefix: Option<String>,
    ) -> Result<Promise, Failure> {
        let (client, name) = (
            self.in_use()?,
            name.map(|it| document_name(&it)).transpose()?,
        );
        Ok(host::promise(async move {
            let selection = match (&name, &prefix) {
                (Some(name), _) => driver::Selection::Name(name),
                (None, Some(prefix)) => driver::Selection::Prefix(prefix),
                (None, None) => driver::Selection::All,
            };
            Ok((client.refused(selection).await?.iter().map(to_js))
                .collect::<Array>()
                .into())
        }))
    }

    /// Retries an entry (action 0), drops it (1), or takes blocked work out of its document (2).
    ///
    /// # Errors
    /// `CLOSED` or `LIMIT_NAME`. The promise rejects with `OFFLINE`, `INVALID_ARGUMENT` or a storage error.
    #[wasm_bindgen(js_name = resolveRefused)]
    pub fn resolve_refused(&self, name: &str, id: &str, action: u8) -> Result<Promise, Failure> {
        let (client, name, id) = (
            self.in_use()?,
            document_name(name)?,
            id.parse().unwrap_or(BLOCKED),
        );
        Ok(host::promise(async move {
            match action {
                0 => client.retry_refused(&name, id).await?,
                1 => client.drop_refused(&name, id).await?,
                _ if id == BLOCKED => drop(client.set_aside_blocked(&name).await?),
                _ => {}
            }
            Ok(JsValue::UNDEFINED)
        }))
    }
}
