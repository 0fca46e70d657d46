//! Connects the driver's bulk edit to `ts/workspace/update.ts`.

use std::future::Future;

use driftwood_client_core::driver::{Editor, LoadDraft};
use driftwood_sync::DocumentName;
use js_sys::Promise;
use wasm_bindgen::prelude::*;

use super::result_of;
use crate::platform::error::Failure;
use crate::runtime::client::Client;
use crate::runtime::document::Document;
use crate::runtime::document::sink::Sink;

#[wasm_bindgen]
extern "C" {
    /// The app's side of a bulk edit; see `RawEditor` in `ts/core.d.ts`.
    pub type RawEditor;
    #[wasm_bindgen(method)]
    fn wants(this: &RawEditor, name: &str) -> bool;
    #[wasm_bindgen(method, js_name = isFresh)]
    fn is_fresh(this: &RawEditor, name: &str) -> bool;
    #[wasm_bindgen(method)]
    fn pause(this: &RawEditor) -> Option<Promise>;
    #[wasm_bindgen(method)]
    fn begin(this: &RawEditor, name: &str) -> Option<Sink>;
    #[wasm_bindgen(method)]
    fn edit(this: &RawEditor, draft: JsValue);
    #[wasm_bindgen(method, js_name = editOpen)]
    fn edit_open(this: &RawEditor, name: &str) -> Promise;
    #[wasm_bindgen(method)]
    fn ended(this: &RawEditor, name: &str, failure: JsValue);
}

/// The editor, and the function that wraps a draft for it.
pub(crate) struct BulkEditor(
    pub(crate) RawEditor,
    pub(crate) fn(std::rc::Rc<Document>) -> JsValue,
);

impl Editor<Client> for BulkEditor {
    fn wants_draft(&self, name: &DocumentName) -> bool {
        self.0.wants(name.as_str())
    }

    fn is_fresh(&self, name: &DocumentName) -> bool {
        self.0.is_fresh(name.as_str())
    }

    fn pause(&self) -> Option<impl Future<Output = ()>> {
        let pause = self.0.pause()?;
        Some(async { drop(result_of(Some(pause)).await) })
    }

    fn edit(&self, name: &DocumentName, load: LoadDraft<'_, Client>) {
        if let Some(draft) = self.0.begin(name.as_str()).and_then(load) {
            self.0.edit(self.1(draft));
        }
    }

    async fn edit_open(&self, name: &DocumentName) {
        let _never_rejects = result_of(Some(self.0.edit_open(name.as_str()))).await;
    }

    fn on_ended(&self, name: &DocumentName, result: Result<(), Failure>) {
        let failure = result.err().map(JsValue::from);
        self.0.ended(name.as_str(), failure.unwrap_or_default());
    }
}
