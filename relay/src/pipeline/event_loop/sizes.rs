//! Keeps the node's document sizes in step with the store.
//!
//! The node adds up the deltas that it accepts, while checkpoints shrink documents on another thread.
//! A size query queues behind the pending appends, so its answer covers exactly the deltas accepted
//! before the query. Those accepted since are added to it.

use std::collections::btree_map::{BTreeMap, Entry};

use driftwood_sync::{DocumentName, Node};

/// The unanswered queries for documents' stored sizes. Each entry is the size that the `Node` assumed when the query was sent.
#[derive(Default)]
pub(super) struct SizeQueries(BTreeMap<DocumentName, Vec<u64>>);

impl SizeQueries {
    /// Records the document's size as tracked by `node` at the moment when a size query is sent to the store.
    pub(super) fn asked(&mut self, node: &Node, document: &DocumentName) {
        self.0
            .entry(document.clone())
            .or_default()
            .push(node.size(document));
    }

    /// Corrects the document's size in `node`, given `stored`, the store's answer to the oldest pending size query.
    pub(super) fn answered(&mut self, node: &mut Node, document: DocumentName, stored: u64) {
        let Entry::Occupied(mut queries) = self.0.entry(document) else {
            return;
        };
        let assumed = queries.get_mut().remove(0);
        let correct = |size: u64| (size + stored).saturating_sub(assumed);
        node.set_size(queries.key(), correct(node.size(queries.key())));
        for later in queries.get_mut() {
            *later = correct(*later);
        }
        if queries.get().is_empty() {
            queries.remove();
        }
    }
}
