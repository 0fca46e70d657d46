//! Finds the decoded size that a document reaches while its log is merged.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};

use super::BUILD_FACTOR;

#[derive(Clone, Copy, Default)]
pub(crate) struct DecodedSize {
    /// The sum of the decoded sizes of all stored deltas.
    pub(crate) log: u64,
    /// An upper bound on the decoded size during a merge. It is lower than the sum if deltas repeat or delete earlier content.
    pub(crate) merged: u64,
}

/// Measures `log` and `delta`, one record at a time. Returns `None` as soon as merging them would exceed `max`.
///
/// The sum counts deleted content too. With `may_merge`, a sum that passes `max` is therefore replaced by the size of the merged
/// records, which takes the memory of a build of that size.
pub(super) fn measure(
    log: &[Arc<[u8]>],
    delta: Option<&[u8]>,
    max: u64,
    may_merge: bool,
) -> Option<DecodedSize> {
    let (mut size, mut version) = (DecodedSize::default(), VersionVector::new());
    let (mut state, mut merged_records, mut current) = (None, 0, 0);
    // The version and size after the last full state. The next one repeats that much, even if it has crossed later records.
    let (mut base_version, mut base) = (VersionVector::new(), 0);
    for (index, record) in log.iter().map(|it| &**it).chain(delta).enumerate() {
        let (bytes, span) = decoded_size(record, max)?;
        let full = span.as_ref().filter(|(from, _)| from.is_empty());
        let repeats = |earlier| full.is_some_and(|(_, to)| to.includes(earlier));
        let (repeats_all, repeats_base) = (repeats(&version), repeats(&base_version));
        // Content that a full state repeats stays in memory, but is not decoded or encoded again.
        let with_record = |size: u64, base: u64| {
            let repeated = match (repeats_all, repeats_base) {
                (true, _) => size,
                (false, true) => base,
                (false, false) => 0,
            };
            size - repeated + repeated / BUILD_FACTOR + bytes
        };
        if with_record(current, base) > max && may_merge && index > 1 {
            let merged = merge(state.take(), &log[merged_records..index])?;
            let (merged_size, _) = decoded_size(&merged, max)?;
            // Requiring progress bounds the number of merges.
            if merged_size + max / 16 > current {
                return None;
            }
            (state, merged_records, current, base) = (Some(merged), index, merged_size, 0);
        }
        current = Some(with_record(current, base)).filter(|&it| it <= max)?;
        if let Some((_, to)) = &span {
            version.merge(to);
        }
        if full.is_some() {
            (base_version, base) = (version.clone(), current);
        }
        size.log += if index < log.len() { bytes } else { 0 };
        size.merged = size.merged.max(current);
    }
    Some(size)
}

type Span = (VersionVector, VersionVector);

/// Returns a record's decoded size and its versions; `None` if the size exceeds `max`. A corrupt record counts with its length,
/// because the merge reports it. So does a sealed record.
fn decoded_size(record: &[u8], max: u64) -> Option<(u64, Option<Span>)> {
    let Ok(decoded) = Delta::decode_within(record, usize::try_from(max).unwrap_or(usize::MAX))
    else {
        return Some((record.len() as u64, None));
    };
    let (delta, size) = decoded?;
    let span = (delta.from().clone(), delta.to().clone());
    Some((size as u64, Some(span)))
}

fn merge(state: Option<Vec<u8>>, records: &[Arc<[u8]>]) -> Option<Vec<u8>> {
    let mut doc = driftwood_store::empty_document();
    if let Some(state) = state {
        doc.merge_without_events(&state).ok()?;
    }
    for record in records {
        doc.merge_without_events(record).ok()?;
    }
    Some(doc.encode_whole())
}
