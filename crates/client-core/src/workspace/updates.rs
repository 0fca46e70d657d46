//! The fetched or pushed changes of local copies, until the shell has read those copies.

use driftwood_crdt::ordered::BTreeMap;
use driftwood_sync::{DocumentName, DocumentUpdate, Node};

/// Each document, and whether the shell is reading its copy.
#[derive(Debug, Default)]
pub(crate) struct Updates(BTreeMap<DocumentName, Box<(DocumentUpdate, bool)>>);

impl Updates {
    pub(super) fn add(&mut self, document: DocumentUpdate) {
        (self.0).insert(document.name.clone(), Box::new((document, false)));
    }

    /// Returns up to `max` documents under a prefix that no earlier call has returned.
    pub(crate) fn start(&mut self, node: &Node, prefix: &str, max: usize) -> Vec<DocumentName> {
        let mut names = Vec::new();
        for (name, update) in &mut self.0 {
            if names.len() < max && !update.1 && node.workspace_covers(prefix, name.as_str()) {
                update.1 = true;
                names.push(name.clone());
            }
        }
        names
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self, name: &DocumentName) -> Option<DocumentUpdate> {
        Some(self.0.remove(name)?.0)
    }

    /// Drops the selected documents, and returns their names.
    pub(super) fn remove(&mut self, selects: &dyn Fn(&DocumentName) -> bool) -> Vec<DocumentName> {
        let mut names = Vec::new();
        for name in self.0.keys().filter(|it| selects(it)) {
            names.push(name.clone());
        }
        for name in &names {
            self.0.remove(name);
        }
        names
    }
}
