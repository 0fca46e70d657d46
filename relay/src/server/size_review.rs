//! Measures large documents in the background for the metric `documents_near_limit`, and merges those that have shrunk.
//!
//! The node learns a decoded size only when a write needs it, and that size includes deleted content until the next checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use driftwood_crdt::Delta;
use driftwood_store::Store;
use driftwood_sync::{DocumentName, is_near_limit};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::builds::{BuildError, Builds, Needs, merge, sealed_log};
use crate::pipeline::handle::Handle;

const INTERVAL: Duration = Duration::from_secs(10);

/// A document that keeps changing rests for this multiple of the time that its review took.
const REST_FACTOR: u32 = 200;

/// A document of this decoded size would be near its limit with the least `--memory`. It is merged once half of it is deleted, so that
/// a relay with less memory can still build it.
const LARGE_BYTES: u64 = 9 << 20;

/// Returns the decoded size that a checkpoint would leave. Blocks.
fn merged_size(store: &dyn Store, builds: &Builds, name: &DocumentName) -> Result<u64, BuildError> {
    let build = builds.load(store, name, Needs::default())?;
    if sealed_log::is_sealed(&build.log) {
        return Ok(sealed_log::compacted_bytes(&build.log, None).unwrap_or(u64::MAX));
    }
    let state = merge(name, &build.log)?.encode_whole();
    let decoded = Delta::decode_within(&state, usize::MAX).ok().flatten();
    Ok(decoded.map_or(u64::MAX, |(_, size)| size as u64))
}

/// Returns a document's decoded size, after a checkpoint if that ends its warning or halves it. Blocks.
fn review(store: &dyn Store, builds: &Builds, name: &DocumentName) -> Result<u64, BuildError> {
    let size = builds.decoded_size(store, name)?;
    let is_set_aside = builds.set_aside.contains(name, builds.budget());
    if is_set_aside || !(LARGE_BYTES..=builds.merged_max()).contains(&size) {
        return Ok(size);
    }
    let merged = merged_size(store, builds, name)?;
    let is_near = |bytes| is_near_limit(bytes, builds.decoded_max());
    if merged > size / 2 && (is_near(merged) || !is_near(size)) {
        return Ok(size);
    }
    builds.checkpoint(store, name, || store.compact(name))?;
    Ok(builds.decoded_size(store, name)?)
}

/// Runs until the relay stops. It also frees the built documents that are no longer used, and expired holds.
pub(super) async fn run(handle: Handle, store: Arc<dyn Store>, builds: Arc<Builds>) {
    // For each document, the node's counter at its last review, and the end of its rest.
    let mut reviewed: BTreeMap<DocumentName, (u64, Instant)> = BTreeMap::new();
    loop {
        sleep(INTERVAL).await;
        let idle = Arc::clone(&builds);
        let _ = spawn_blocking(move || {
            idle.kept.drop_idle();
            idle.bases.sweep();
        })
        .await;
        let Some(due) = handle
            .with_node(|node| node.documents_to_measure(LARGE_BYTES))
            .await
        else {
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
            if let Ok(Err(error)) = &size {
                tracing::warn!(document = name.as_str(), %error, "cannot review a document's size");
            }
            if let Ok(Ok(size)) = size {
                handle.resized(name.clone()).await;
                let report = move |node: &mut driftwood_sync::Node| {
                    node.set_decoded_size(&name, size, counter);
                };
                handle.with_node(report).await;
            }
            // The reviews take at most a quarter of one core.
            sleep(took * 3).await;
        }
    }
}
