//! Turns a workspace's downloads into changes of closed copies.

use driftwood_crdt::{Delta, Doc, ReplicaId, VersionVector};
use driftwood_sync::deletion;

use super::changes::{Changes, CopyChanges, SMALL_RECORD_BYTES_MAX};
use super::compaction::is_plain;
use super::copy::{self, StoredCopy};
use super::layout::CopyId;
use super::loading;
use super::record::{self, Format, Kind};
use crate::driver::io::Shell;
use crate::driver::{Download, Workspace};

/// Adds a document that has no local copy, and returns its stored size. The copies of one batch should share the random `seed`.
pub fn add(changes: &mut CopyChanges, format: Format, download: &Download, seed: u64) -> usize {
    let (doc, version) = (&download.doc, download.doc.version());
    changes.set_metadata(&download.acks, copy::mask(seed, &download.name));
    let has_removals = doc.has_erasures() || deletion::is_deleted(version);
    match &download.deltas[..] {
        // A short delta needs no encoding, and compresses better among others than a snapshot does.
        [delta] if delta.len() < SMALL_RECORD_BYTES_MAX / 8 && !has_removals => {
            changes.put_delta(format, delta, version)
        }
        _ => {
            let snapshot = doc.save_for(&download.acks.relay);
            let key = record::key(Kind::Snapshot, &VersionVector::new(), version, &snapshot);
            let bytes = format.encode(Kind::Snapshot, &snapshot);
            changes.put_record(&key, &bytes, version);
            bytes.len()
        }
    }
}

/// Adds the downloaded changes of a copy from [`Workspace::start_updates`]. Returns its new content and size, or `None` if the
/// document must be opened instead.
pub fn update<S: Shell>(
    workspace: &Workspace<S>,
    changes: &mut Changes,
    id: &CopyId,
    copy: StoredCopy,
) -> Option<(Doc, usize)> {
    let (mut acks, salt) = copy.head.metadata?;
    let mut loaded = loading::load(ReplicaId::new(0), &copy.records, &copy.head.version).ok()?;
    let is_encrypted = workspace.client.node().is_encrypted(id.name.as_str());
    let is_usable = |it: &Format| (*it == Format::Encrypted) == is_encrypted && is_plain(&loaded);
    let format = loaded.format.filter(is_usable)?;
    let deltas = workspace.merge_update((&id.name, &id.owner), &mut loaded.doc, &mut acks)?;
    let (changes, mut bytes) = (changes.copy(id), loaded.merged.values().sum());
    for delta in deltas {
        let (_, to) = Delta::span(&delta).expect("the delta has been merged");
        bytes += changes.put_delta(format, &delta, &to);
    }
    changes.set_metadata(&acks, salt);
    Some((loaded.doc, bytes))
}
