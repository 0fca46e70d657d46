//! Keeps the metric `documents_near_limit` true for documents that nobody writes to.
//!
//! The node learns a decoded size only when a write needs it, and that size includes deleted content until the next checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::Delta;
use driftwood_store::Store;
use driftwood_sync::{is_near_limit, DocumentName};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, Instant};

use crate::builds::{merge, BuildError, Builds, Needs};
use crate::pipeline::handle::Handle;

const INTERVAL: Duration = Duration::from_secs(10);

/// A document that keeps changing rests for this multiple of the time that its review took.
const REST_FACTOR: u32 = 200;

/// Whether a document is near the limit only because of content that a checkpoint would drop. Blocks.
fn would_shrink(
    store: &dyn Store,
    builds: &Builds,
    name: &DocumentName,
) -> Result<bool, BuildError> {
    let build = builds.load(store, name, Needs::default())?;
    let state = merge(name, &build.log)?.encode_whole();
    let decoded = Delta::decode_within(&state, usize::MAX).ok().flatten();
    Ok(decoded.is_some_and(|(_, size)| !is_near_limit(size as u64, builds.decoded_max())))
}

/// Returns a document's decoded size, after a checkpoint if that ends its warning. Blocks.
fn review(store: &dyn Store, builds: &Builds, name: &DocumentName) -> Result<u64, BuildError> {
    let size = builds.decoded_size(store, name)?;
    let is_mergeable =
        size <= builds.merged_max() && !builds.set_aside.contains(name, builds.budget());
    if !is_near_limit(size, builds.decoded_max())
        || !is_mergeable
        || !would_shrink(store, builds, name)?
    {
        return Ok(size);
    }
    builds.checkpoint(store, name, || store.compact(name))?;
    Ok(builds.decoded_size(store, name)?)
}

/// Runs until the relay stops.
pub(super) async fn run(handle: Handle, store: Arc<dyn Store>, builds: Arc<Builds>) {
    // For each document, the node's counter at its last review, and the end of its rest.
    let mut reviewed: BTreeMap<DocumentName, (u64, Instant)> = BTreeMap::new();
    loop {
        sleep(INTERVAL).await;
        let Some(due) = handle.with_node(|node| node.documents_to_measure()).await else {
            return;
        };
        reviewed.retain(|name, _| due.contains_key(name));
        for (name, counter) in due {
            let begun = Instant::now();
            if reviewed
                .get(&name)
                .is_some_and(|it| it.0 == counter || it.1 > begun)
            {
                continue;
            }
            let (store, builds, document) = (Arc::clone(&store), Arc::clone(&builds), name.clone());
            let size = spawn_blocking(move || review(&*store, &builds, &document)).await;
            let took = begun.elapsed();
            let rest = took * REST_FACTOR * u32::from(reviewed.contains_key(&name));
            reviewed.insert(name.clone(), (counter, begun + rest));
            // The document's next read or write reports a failure.
            if let Ok(Ok(size)) = size {
                handle.resized(name.clone()).await;
                let report = move |node: &mut driftwood_sync::Node| {
                    node.set_decoded_size(&name, size, counter)
                };
                handle.with_node(report).await;
            }
            // The reviews take at most a quarter of one core.
            sleep(took * 3).await;
        }
    }
}
