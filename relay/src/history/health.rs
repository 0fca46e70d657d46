//! Finds the histories that have stopped or are near a limit, for `doctor`. It changes nothing, and needs no running relay.

use driftwood_store::{Store, Stored};
use driftwood_sync::{PurgeId, deletion, is_near_limit};
use serde::{Deserialize, Serialize};

use super::error::Result;
use super::limits::{self, Source};
use super::shelf::{Head, Shelf};
use super::{Loaded, now_ms};
use crate::builds::{Builds, sealed_log};

/// A document without a history is not decoded if it would stay far below the limits at this ratio of decoded to stored size.
const EXPANSION_MAX: u64 = 512;

#[derive(Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(crate) document: String,
    pub(crate) text: String,
    /// Whether it is more than a warning.
    pub(crate) is_wrong: bool,
}

/// Examines the documents under `prefixes`. `bytes_max` is the limit on a stored history. Blocks.
pub(crate) fn examine(
    (store, builds, shelf): (&dyn Store, &Builds, &Shelf),
    prefixes: &[String],
    bytes_max: u64,
) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    let stopped = builds.stopped_histories.stopped();
    let mut deleted = builds.stopped_histories.deleted();
    for stored in store.documents()? {
        let name = stored.name.as_str();
        if stored.damaged
            || deletion::is_discarded(&stored.version)
            || !prefixes.iter().any(|it| name.starts_with(it))
            || sealed_log::is_stored(store, &stored.name)?
        {
            continue;
        }
        let mut add = |is_wrong, text| {
            findings.push(Finding {
                document: name.into(),
                text,
                is_wrong,
            });
        };
        if let Some(cause) = deleted.remove(&stored.name) {
            add(
                false,
                format!(
                    "lost its history, because erased content could not be removed from it: {cause}"
                ),
            );
        }
        let tried = match stopped.get(&stored.name) {
            Some(cause) => Err(cause.clone()),
            None => {
                try_cut((store, builds, shelf), &stored, bytes_max).map_err(|it| it.to_string())
            }
        };
        match tried {
            Ok(None) => {}
            Ok(Some(warning)) => add(false, warning),
            Err(cause) => add(true, format!("gets no new versions: {cause}")),
        }
    }
    Ok(findings)
}

/// Makes a cut in memory. Returns a warning if the history is near a limit.
fn try_cut(
    (store, builds, shelf): (&dyn Store, &Builds, &Shelf),
    stored: &Stored,
    bytes_max: u64,
) -> Result<Option<String>> {
    let (id, max) = (PurgeId::of(&stored.name), limits::decoded_max(builds));
    let decoded = shelf.read(id)?.map(|it| Head::decode(&it)).transpose()?;
    let (head, timeline) = decoded.unzip();
    let history_bytes = head.as_ref().map_or(0, |it| it.decoded_bytes);
    // A document is about as large as its newest version at most.
    let is_current = head.is_some_and(|it| it.newest == stored.version.digest());
    let document_max = if is_current {
        history_bytes
    } else {
        stored.bytes.saturating_mul(EXPANSION_MAX)
    };
    if !is_near_limit(history_bytes + document_max, max.min(bytes_max)) {
        return Ok(None);
    }
    let source = Source::load_merged((store, builds), &stored.name, history_bytes)?;
    let timeline = timeline.unwrap_or_default();
    let doc = limits::merge(&stored.name, source.state.as_slice())?;
    let mut loaded = Loaded {
        timeline: timeline.record(doc, &[] as &[&[u8]], now_ms())?,
        ..Loaded::default()
    };
    limits::admit(&mut loaded, builds, bytes_max, now_ms())?;
    let used = loaded.timeline.decoded_bytes();
    let stored_bytes = loaded.timeline.to_bytes().len() as u64;
    Ok(if is_near_limit(used, max) {
        Some(format!(
            "has a history that uses {used} of {max} decoded bytes; raise --memory or forget old versions, or the history will stop"
        ))
    } else {
        is_near_limit(stored_bytes, bytes_max).then(|| format!(
            "has a history of {stored_bytes} of {bytes_max} bytes; raise --max-document-bytes, or old unnamed versions will be dropped"
        ))
    })
}
