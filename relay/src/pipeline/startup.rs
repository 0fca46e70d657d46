//! Loads the store's metadata into a node at start-up.

use std::collections::BTreeSet;

use driftwood_store::{Store, StoreError};
use driftwood_sync::{Input, Node, Output, PurgeId, PurgeRecord};

use super::committer::Task;
use crate::builds::sealed_log::{self, Records};
use crate::settings::encryption::PLAIN_REMEDY;

/// A start reads this many documents with reserved names. That suffices after an upgrade, when all of them are plain.
const SAMPLED_DOCUMENTS: usize = 4;

/// Restores purge records, documents and owners. Returns the unfinished store tasks.
pub(crate) fn restore(node: &mut Node, store: &dyn Store) -> Result<Vec<Task>, StoreError> {
    let marks = store.marks()?;
    let purged = marks.iter().filter(|mark| mark.is_purged());
    let purged: BTreeSet<PurgeId> = purged.map(|mark| mark.id).collect();
    if !purged.is_empty() {
        // Finish purges that a crash interrupted.
        store.purge(&purged)?;
        store.flush()?;
    }
    let to_do = restore_marks(node, marks);
    let documents = store.documents()?;
    for stored in documents {
        if stored.damaged {
            node.set_lost(&stored.name);
            continue;
        }
        let input = Input::Open {
            document: stored.name.clone(),
            version: stored.version,
            own: None,
        };
        // There are no links yet, so there are no outputs.
        node.handle(driftwood_net::clock::now(), input)
            .for_each(drop);
        node.set_size(&stored.name, stored.bytes);
    }
    for owner in store.owners()? {
        let input = Input::Bound {
            document: owner.document,
            replica: owner.replica,
            principal: owner.principal,
        };
        node.handle(driftwood_net::clock::now(), input)
            .for_each(drop);
    }
    Ok(to_do)
}

/// Warns if a sample has a plain document that no longer syncs, because its name is reserved.
pub(crate) fn warn_of_plain_documents(node: &Node, store: &dyn Store) -> Result<(), StoreError> {
    let names = store.names("", node.document_count())?.into_iter();
    let mut names: Vec<_> = names
        .filter(|it| node.is_encrypted(it.as_str()) && node.size(it) > 0)
        .collect();
    names.sort_by_cached_key(|it| node.size(it));
    for name in names.iter().take(SAMPLED_DOCUMENTS) {
        if sealed_log::records(store, name)? == Some(Records::Plain) {
            tracing::warn!(
                document = name.as_str(),
                "a plain document does not sync, because its name is reserved for encrypted documents; \
                 {PLAIN_REMEDY}; `driftwood-relay doctor` lists all such documents"
            );
            break;
        }
    }
    Ok(())
}

fn restore_marks(node: &mut Node, marks: Vec<PurgeRecord>) -> Vec<Task> {
    let mut tasks = Vec::new();
    for mark in marks {
        let outputs = node.handle(driftwood_net::clock::now(), Input::Mark { mark });
        tasks.extend(outputs.filter_map(|output| match output {
            Output::Purge { ids } => Some(Task::Purge { ids }),
            _ => None,
        }));
    }
    tasks
}
