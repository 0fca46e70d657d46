//! Passes the edits that concurrent deletions hide to the app.

use driftwood_crdt::HiddenEdit;
use js_sys::Array;

use super::sink::Event;
use super::{Document, events, handles};
use crate::platform::{convert, host};

impl Document {
    /// Converts an edit to `RawHiddenEdit` in `ts/core.d.ts`.
    pub(crate) fn hidden_edit_to_js(&self, edit: &HiddenEdit) -> Array {
        Array::of5(
            &self.name.as_str().into(),
            &events::path_to_js(&self.doc.borrow(), &edit.path),
            &handles::number(edit.path.kind()).into(),
            &convert::to_js(&edit.content),
            &self.has_written(edit).into(),
        )
    }

    /// Warns the document and its workspace. If the app has neither open, the warning goes to the other documents and workspaces, as
    /// the errors of background work do.
    pub(crate) fn warn_of_hidden_edit(&self, edit: &HiddenEdit) {
        let (client, edit) = (&self.client, self.hidden_edit_to_js(edit));
        let mut workspaces = Vec::from_iter(client.workspace_for(&self.name));
        let mut documents = Vec::from_iter(self.weak.upgrade());
        if workspaces.is_empty() && self.sink.is_none() {
            (workspaces, documents) = (client.workspaces(), client.documents());
        }
        documents.retain(|it| it.sink.is_some());
        if workspaces.is_empty() && documents.is_empty() {
            let name = &self.name;
            host::warn(&format!(
                "driftwood-sync: a concurrent deletion hides an edit in \"{name}\"; open it and call hiddenEdits()"
            ));
        }
        for workspace in workspaces {
            workspace.index.with(|sink| sink.edit_hidden(&edit));
        }
        for document in documents {
            document.tell(Event::EditHidden(edit.clone()));
        }
    }
}
