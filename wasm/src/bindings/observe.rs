//! The methods behind `observe`.

use wasm_bindgen::prelude::*;

use crate::bindings::document::RawDocument;
use crate::platform::error::Failure;
use crate::runtime::document::handles::Handle;

#[wasm_bindgen]
impl RawDocument {
    /// Starts or stops collecting the changes of a container, or of the document for `undefined`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn observe(&self, target: Option<Handle>, is_observed: bool) -> Result<(), Failure> {
        let document = self.document();
        if document.seeding.get() {
            return Err(Failure::argument(
                "observe() cannot be called inside a seed callback",
            ));
        }
        let mut observation = document.observation.borrow_mut();
        observation.set(&document.doc.borrow(), target, is_observed);
        Ok(())
    }

    /// Writes the collected changes to the shared buffer. Returns their length in bytes.
    #[wasm_bindgen(js_name = takeObserved)]
    pub fn take_observed(&self) -> usize {
        let document = self.document();
        let mut observation = document.observation.borrow_mut();
        observation.take(&document.doc.borrow(), &document.handles.borrow())
    }
}
