//! Rebuilds a document from its stored records.

use std::rc::Rc;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Delta, Doc, LoadError, MergeError, ReplicaId, VersionVector};
use driftwood_sync::deletion;

use super::backend::{Error, Result};
use super::record::{self, Format, Kind, Unreadable, too_new};
use crate::code;

/// The stored records of a document, as pairs of key and bytes.
pub type Records = Vec<(Rc<str>, Vec<u8>)>;

/// The result of loading a document's records.
#[derive(Debug)]
pub struct Loaded {
    /// The document.
    pub doc: Doc,
    /// The format of the records, unless none could be merged.
    pub format: Option<Format>,
    /// The keys and sizes of the records that were merged into `doc`.
    pub merged: BTreeMap<Rc<str>, usize>,
    /// The keys of the records that are damaged, or that depend on a damaged record.
    pub damaged: Vec<Rc<str>>,
    /// Whether the records may still contain content that one of them erases.
    pub has_erased: bool,
    /// The backups.
    pub backups: Backups,
}

/// The backups that loading found. A backup is the snapshot from before a garbage collection.
#[derive(Debug)]
pub struct Backups {
    /// Their keys.
    pub keys: Vec<Rc<str>>,
    /// Whether the backups were merged into the document, or a record references tombstones that the other records lack.
    pub are_needed: bool,
}

/// Builds a document from its records, which may be in any order. If they lack some of the `stored` changes, the copy is damaged.
///
/// # Errors
/// `FORMAT_TOO_NEW` if a later version wrote one of the records. The stored document must then not be changed.
pub fn load(replica: ReplicaId, records: &Records, stored: &VersionVector) -> Result<Loaded> {
    let mut loaded = load_records(replica, records, false)?;
    // The compaction that follows an erasure deletes the backups, so it must take over their tombstones.
    let wants_backups = loaded.backups.are_needed || loaded.has_erased;
    if wants_backups && !loaded.backups.keys.is_empty() {
        drop(loaded);
        loaded = load_records(replica, records, true)?;
    }
    let lacks = |&(replica, seq): &(_, u64)| loaded.doc.version().get(replica) < seq;
    if let Some(lost) = stored
        .iter()
        .find(lacks)
        .filter(|_| loaded.damaged.is_empty())
    {
        // This key stands for the lost records, until the document has their changes again.
        let to = [lost].into_iter().collect();
        let key = record::key(Kind::Delta, &VersionVector::new(), &to, &[]);
        loaded.damaged.push(key.into());
    }
    Ok(loaded)
}

fn load_records(replica: ReplicaId, records: &Records, with_backups: bool) -> Result<Loaded> {
    // An earlier release may have added plain records to an encrypted copy. They are skipped, because a relay can have forged them.
    let is_encrypted = records
        .iter()
        .any(|(_, bytes)| Format::Encrypted.matches(bytes) && record::decode(bytes).is_ok());
    let format = if is_encrypted {
        Format::Encrypted
    } else {
        Format::Plain
    };
    let mut backups = Vec::new();
    let mut doc = Doc::new(replica);
    // A later record may reference elements that an earlier one erased.
    doc.keep_tombstones(true);
    let mut merged = BTreeMap::new();
    let mut damaged = Vec::new();
    let mut deltas = Vec::new();
    for (key, bytes) in records {
        if record::backup_expiry_ms(key).is_some() {
            backups.push(key.clone());
            if !with_backups {
                continue;
            }
        }
        // The first record takes the fast path for an empty document.
        let begins = doc.version().is_empty();
        let delta = match format.decode(bytes) {
            Ok((Kind::Delta, payload)) => {
                if begins && doc.merge_without_events(payload).is_ok() {
                    merged.insert(key.clone(), bytes.len());
                    continue;
                }
                Delta::decode(payload).ok()
            }
            Ok((Kind::Snapshot, payload)) => {
                match Doc::load_with(replica, payload, true, is_encrypted) {
                    Ok(snapshot) if begins => {
                        doc = snapshot;
                        doc.keep_tombstones(true);
                        merged.insert(key.clone(), bytes.len());
                        continue;
                    }
                    Ok(snapshot) => Some(snapshot.delta_since(&VersionVector::new())),
                    Err(LoadError::FormatTooNew { .. }) => return Err(too_new()),
                    Err(_) => None,
                }
            }
            Err(Unreadable::TooNew) => return Err(too_new()),
            Ok(_) | Err(Unreadable::Damaged) => None,
        };
        match delta {
            Some(delta) => deltas.push((key, bytes.len(), delta)),
            None => damaged.push(key.clone()),
        }
    }

    let is_in_snapshot = |(_, _, delta): &(_, _, Delta)| doc.version().includes(delta.to());
    let has_late_delta = deltas.iter().any(is_in_snapshot);
    let lacks_tombstones = merge_all(&mut doc, &deltas);
    for (key, size, delta) in &deltas {
        if doc.version().includes(delta.to()) {
            merged.insert((*key).clone(), *size);
        } else {
            damaged.push((*key).clone());
        }
    }
    doc.keep_tombstones(is_encrypted);
    // If there are several snapshots, an older one may still contain content that was erased. So may a delta that was
    // stored after the snapshot which contains it.
    let snapshots = records
        .iter()
        .filter(|(key, _)| key.starts_with(record::SNAPSHOT));
    let has_erased = doc.has_erasures() && (has_late_delta || snapshots.count() > 1)
        || deltas.iter().any(|(_, _, delta)| delta.erases())
        || records.len() > 1 && deletion::is_discarded(doc.version());
    Ok(Loaded {
        doc,
        format: (is_encrypted || !merged.is_empty()).then_some(format),
        merged,
        damaged,
        has_erased,
        backups: Backups {
            keys: backups,
            are_needed: with_backups || lacks_tombstones,
        },
    })
}

/// Merges deltas in causal order, with all of their tombstones. Returns whether a delta references tombstones that none provides.
fn merge_all(doc: &mut Doc, deltas: &[(&Rc<str>, usize, Delta)]) -> bool {
    let mut ready: Vec<usize> = (0..deltas.len()).rev().collect();
    // `waiting` holds the deltas that depend on a change which is not merged yet, and `blocked` those that lack tombstones.
    let mut waiting: Vec<(ReplicaId, u64, usize)> = Vec::new();
    let mut blocked = Vec::new();
    loop {
        let mut has_progressed = false;
        while let Some(index) = ready.pop() {
            let (_, _, delta) = &deltas[index];
            let held = doc.version();
            if let Some((replica, seq)) = delta
                .from()
                .iter()
                .find(|&(replica, seq)| held.get(replica) < seq)
            {
                waiting.push((replica, seq, index));
                continue;
            }
            // A merge skips changes that the document already has, even if it has collected their tombstones. Those must be
            // restored separately.
            let overlaps = delta
                .to()
                .iter()
                .any(|(replica, _)| held.get(replica) > delta.from().get(replica));
            let mut result = doc.merge_as_writer(delta).map(drop);
            if overlaps {
                result = result.and_then(|()| doc.restore_tombstones(delta).map(drop));
            }
            has_progressed |= result.is_ok();
            if matches!(result, Err(MergeError::MissingAnchors { .. })) {
                blocked.push(index);
            }
            waiting.retain(|&(replica, seq, index)| {
                let held = doc.version().get(replica) >= seq;
                if held {
                    ready.push(index);
                }
                !held
            });
        }
        if !has_progressed {
            return !blocked.is_empty();
        }
        ready.extend(blocked.drain(..).rev());
    }
}

/// The failure that reports the records which could not be loaded, unless they only wait for a relay.
pub fn corrupt(keys: &[Rc<str>]) -> Option<Error> {
    let damaged = keys
        .iter()
        .filter(|it| !it.starts_with(record::AWAITS_RELAY));
    let count = damaged.count();
    let mut message = count.to_string();
    message.push_str(" stored records of this document are damaged and were skipped");
    (count > 0).then(|| Error::new(code::STORE_CORRUPT, message))
}
