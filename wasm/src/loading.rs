//! From stored records to a document.

use std::rc::Rc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{Delta, Doc, LoadError, ReplicaId, VersionVector};

use crate::error::Failure;
use crate::host;
use crate::record::{self, Kind, Unreadable};
use crate::room;
use crate::table::Table;

/// What relays are known to have saved of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acks {
    /// By one relay at least.
    pub(crate) relay: VersionVector,
    /// By two at least.
    pub(crate) replicated: VersionVector,
}

/// What is stored of a document besides what is in it.
pub(crate) struct About {
    /// None if it is not stored yet. A damaged one is as none: relays are asked anew, and so there are new ids.
    pub(crate) acks: Option<Acks>,
    /// See [`salted`](crate::identity::salted).
    pub(crate) salt: u64,
}

impl About {
    /// The record of a document.
    pub(crate) fn encode(acks: &Acks, salt: u64) -> Vec<u8> {
        let mut out = Writer::new();
        acks.relay.write(&mut out);
        acks.replicated.write(&mut out);
        out.u64_le(salt);
        record::encode(Kind::About, &out.into_vec())
    }

    /// What a record says, if there is one.
    pub(crate) fn decode(stored: Option<&[u8]>) -> Self {
        let about = stored.and_then(Self::whole);
        about.unwrap_or_else(|| Self {
            acks: None,
            salt: host::random_u64(),
        })
    }

    fn whole(stored: &[u8]) -> Option<Self> {
        let (Kind::About, payload) = record::decode(stored).ok()? else {
            return None;
        };
        let mut input = Reader::new(payload);
        let relay = VersionVector::read(&mut input).ok()?;
        let replicated = VersionVector::read(&mut input).ok()?;
        let salt = input.u64_le().ok()?;
        let acks = Some(Acks { relay, replicated });
        input.finish().ok().map(|()| Self { acks, salt })
    }
}

/// Records as they are stored: their keys, and their bytes.
pub(crate) type Records = Vec<(Rc<str>, Vec<u8>)>;

/// What came out of the records of a document.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// The document.
    pub(crate) doc: Doc,
    /// The records that are in it, and their sizes.
    pub(crate) merged: Table<Rc<str>, usize>,
    /// Records that are damaged, or wait for one that is.
    pub(crate) damaged: Vec<Rc<str>>,
    /// Whether one of them erases what others may have.
    pub(crate) has_erased: bool,
}

/// Builds a document from its records, in whatever order they are.
///
/// # Errors
/// `FORMAT_TOO_NEW` when one of them was written by a later version: nothing may be changed then.
pub(crate) fn load(replica: ReplicaId, records: &Records) -> Result<Loaded, Failure> {
    let mut doc = Doc::new(replica);
    // One record may have erased what another one, which comes after it here, still hangs on.
    doc.keep_skeletons(true);
    let mut merged = Table::new();
    let mut damaged = Vec::new();
    let mut deltas = Vec::new();
    for (key, bytes) in records {
        room::make(bytes.len());
        // What begins a document is quicker taken than merged, and mostly is in the first record.
        let begins = doc.version().is_empty();
        let delta = match record::decode(bytes) {
            Ok((Kind::Delta, payload)) => {
                if begins && doc.merge_quietly(payload).is_ok() {
                    merged.insert(key.clone(), bytes.len());
                    continue;
                }
                Delta::decode(payload).ok()
            }
            Ok((Kind::Snapshot, payload)) => match Doc::load(replica, payload) {
                Ok(snapshot) if begins => {
                    doc = snapshot;
                    doc.keep_skeletons(true);
                    merged.insert(key.clone(), bytes.len());
                    continue;
                }
                Ok(snapshot) => Some(snapshot.delta_since(&VersionVector::new())),
                Err(LoadError::FormatTooNew { .. }) => return Err(too_new()),
                Err(_) => None,
            },
            Err(Unreadable::TooNew) => return Err(too_new()),
            Ok(_) | Err(Unreadable::Damaged) => None,
        };
        match delta {
            Some(delta) => deltas.push((key, bytes.len(), delta)),
            None => damaged.push(key.clone()),
        }
    }

    // Each delta is tried once, and again when the change that it missed has come.
    let mut ready: Vec<usize> = (0..deltas.len()).rev().collect();
    let mut waiting: Vec<(ReplicaId, u64, usize)> = Vec::new();
    while let Some(index) = ready.pop() {
        let (key, size, delta) = &deltas[index];
        let held = |replica, seq| doc.version().get(replica) >= seq;
        let missing = delta
            .from()
            .iter()
            .find(|&(replica, seq)| !held(replica, seq));
        if let Some((replica, seq)) = missing {
            waiting.push((replica, seq, index));
        } else if doc.merge(delta).is_ok() {
            merged.insert((*key).clone(), *size);
            waiting.retain(|&(replica, seq, index)| {
                let held = doc.version().get(replica) >= seq;
                if held {
                    ready.push(index);
                }
                !held
            });
        } else {
            damaged.push((*key).clone());
        }
    }
    damaged.extend(
        waiting
            .into_iter()
            .map(|(_, _, index)| deltas[index].0.clone()),
    );
    doc.keep_skeletons(false);
    // Of two snapshots one may be from before an erasure.
    let snapshots = records
        .iter()
        .filter(|(key, _)| key.starts_with(record::SNAPSHOT));
    let has_erased = doc.has_erasures() && snapshots.count() > 1
        || deltas.iter().any(|(_, _, delta)| delta.erases());
    Ok(Loaded {
        doc,
        merged,
        damaged,
        has_erased,
    })
}

fn too_new() -> Failure {
    let what = "a later version of driftwood-sync has stored this document";
    Failure::new("FORMAT_TOO_NEW", what)
}
