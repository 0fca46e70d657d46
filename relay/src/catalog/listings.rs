//! The change numbers behind the cursors of workspace listings.

use driftwood_sync::{DocumentName, Node};
use ring::hmac;

use super::{Catalog, Result};
use crate::pipeline::catalog_queue::Search;

const LOOKUP_ROWS: usize = 2_048;

/// Gives a node the catalog's head, and a key that is derived from the catalog's.
pub(crate) fn set_head(node: &mut Node, (key, head): ([u8; 32], u64)) {
    let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), b"listing");
    let words = derived.as_ref().as_chunks().0;
    node.set_change_head([words[0], words[1]].map(u64::from_le_bytes), head);
}

impl Catalog {
    /// Returns the documents that have changed since a listing's cursor. One whose row is behind counts as changed.
    pub(crate) fn find_changed(&self, search: &Search) -> Result<Vec<DocumentName>> {
        let mut changed = Vec::new();
        for documents in search.documents.chunks(LOOKUP_ROWS) {
            let names: Vec<_> = documents.iter().map(|it| it.0.clone()).collect();
            for ((name, digest), lookup) in documents.iter().zip(self.table.look_up(&names)?) {
                if (lookup.row).is_none_or(|it| it.digest != *digest || it.number > search.after) {
                    changed.push(name.clone());
                }
            }
        }
        Ok(changed)
    }
}
