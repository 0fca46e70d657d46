//! What a device stores about the commits that a relay has refused. `docs/internals/refusals.md` describes the steps.

use std::rc::Rc;
use std::sync::Arc;

use driftwood_crdt::codec::{Reader, Writer};
use driftwood_crdt::{
    DecodeError, Delta, Doc, Dot, Replay, Replayed, ReplicaId, SetAside, VersionVector,
};
use driftwood_sync::deletion::{self, Content};
use driftwood_sync::{DocumentName, ErrorCode, Reason};

use crate::account::{Destination, Owner};
use crate::progress::Acks;

/// The ID of the entry for changes that are still in their document. A document has at most one.
pub const BLOCKED: u64 = 0;

/// The first byte of an entry and of a plan.
const FORMAT: u8 = 1;

fn reader(bytes: &[u8]) -> Result<Reader<'_>, DecodeError> {
    let mut input = Reader::new(bytes);
    if input.byte()? != FORMAT {
        return Err(input.error("unknown format of refused work"));
    }
    Ok(input)
}

/// What refused work does to its document as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// It only changes the content.
    Edit,
    /// It deletes the document.
    Delete,
    /// It restores the deleted document.
    Restore,
}

impl Action {
    /// Returns what the changes between two versions do.
    pub(crate) fn between(before: &VersionVector, after: &VersionVector) -> Self {
        match deletion::is_deleted(after) {
            _ if !deletion::may_change_state(&after.difference(before).collect()) => Self::Edit,
            true => Self::Delete,
            false if deletion::is_deleted(before) => Self::Restore,
            false => Self::Edit,
        }
    }

    /// Returns the delta that does the same to a document at this version, unless there is nothing to do.
    pub(crate) fn delta(self, version: &VersionVector) -> Option<Delta> {
        match self {
            Self::Edit => None,
            Self::Delete => deletion::delete_with(version, Content::Kept, true),
            Self::Restore => deletion::restore(version),
        }
    }
}

/// One entry of a document's refused work.
#[derive(Clone, Debug)]
pub struct Entry {
    /// A random number, or [`BLOCKED`].
    pub id: u64,
    /// When the refusal arrived, in milliseconds since 1970.
    pub time_ms: u64,
    /// The relay's error.
    pub code: ErrorCode,
    /// The rule's objection, or the explanation of the code.
    pub reason: Reason,
    /// What the work does besides its changes.
    pub action: Action,
    /// An encoded [`SetAside`](driftwood_crdt::SetAside). For [`BLOCKED`], it is the encoded version whose upload ends the entry.
    pub work: Vec<u8>,
}

impl Entry {
    /// Encodes the entry.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.byte(FORMAT);
        out.u64_le(self.id);
        out.varint(self.time_ms);
        out.varint(self.code.to_u16().into());
        out.byte(self.action as u8);
        out.bytes(&self.work);
        for text in std::iter::once(&self.reason.message).chain(&self.reason.paths) {
            out.str(text);
        }
        out.into_vec()
    }

    /// Decodes an entry.
    ///
    /// # Errors
    /// If it is damaged, or has a later format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = reader(bytes)?;
        let (id, time_ms, code) = (input.u64_le()?, input.varint()?, input.varint()?);
        let actions = [Action::Edit, Action::Delete, Action::Restore];
        let action = actions.get(usize::from(input.byte()?));
        let action = *action.ok_or_else(|| input.error("unknown action"))?;
        let (work, message) = (input.bytes()?.to_vec(), input.str()?.to_owned());
        let mut paths = Vec::new();
        while input.remaining() > 0 {
            paths.push(input.str()?.to_owned());
        }
        Ok(Self {
            id,
            time_ms,
            code: ErrorCode::from_u16(code as u16),
            reason: Reason { message, paths },
            action,
            work,
        })
    }
}

/// Returns whether an encoded entry has the hash of an attachment.
pub fn mentions(entry: &[u8], sha256: &str) -> bool {
    !sha256.is_empty() && (entry.windows(sha256.len())).any(|it| it == sha256.as_bytes())
}

/// How a copy was rebuilt. With it, a client that had the old copy open rewrites its unstored commits in the same way. It holds no content.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The first dot of the refused commit.
    pub refused: Dot,
    /// The version of the old copy. Each of its changes is in the new copy or in the entry.
    pub known: VersionVector,
    /// The ID of the entry.
    pub entry: u64,
    /// The relay's error.
    pub code: ErrorCode,
    /// An encoded [`Replay`](driftwood_crdt::Replay). It is empty if all unsent changes were set aside.
    pub replay: Vec<u8>,
    /// Whether the copy was removed, because the user may no longer read the document. `refused` is then one of the relay's dots.
    pub is_revocation: bool,
}

impl Plan {
    /// Encodes the plan.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.byte(FORMAT);
        out.u64_le(self.refused.replica.get());
        out.varint(self.refused.seq);
        self.known.write(&mut out);
        out.u64_le(self.entry);
        out.varint(self.code.to_u16().into());
        out.bytes(&self.replay);
        out.byte(self.is_revocation.into());
        out.into_vec()
    }

    /// Decodes a plan.
    ///
    /// # Errors
    /// If it is damaged, or has a later format.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut input = reader(bytes)?;
        let (replica, seq) = (ReplicaId::new(input.u64_le()?), input.varint()?);
        Ok(Self {
            refused: Dot { replica, seq },
            known: VersionVector::read(&mut input)?,
            entry: input.u64_le()?,
            code: ErrorCode::from_u16(input.varint()? as u16),
            replay: input.bytes()?.to_vec(),
            is_revocation: input.byte()? != 0,
        })
    }
}

/// The copy that takes the place of one with a refused commit.
pub struct NewCopy {
    /// The document.
    pub name: DocumentName,
    /// Whose copy it is.
    pub owner: Owner,
    /// The relay's state. It may be empty.
    pub base: Doc,
    /// The commits that follow it, in order. Each must stay a record of its own, because the relay may refuse it too.
    pub commits: Vec<Arc<[u8]>>,
    /// The acknowledgements, and the salt of the replica IDs.
    pub metadata: (Acks, u64),
    /// The outbox entry for the commits, with its key.
    pub outbox: (Rc<str>, Destination),
    /// How the copy was built.
    pub plan: Plan,
    /// The work that has left the document, unless that was only an automatic repair.
    pub entry: Option<Entry>,
}

impl NewCopy {
    /// Returns an earlier entry of the document, encoded, with its references renumbered for this copy.
    pub fn renumber(&self, entry: &[u8]) -> Option<Vec<u8>> {
        let mut entry = Entry::decode(entry).ok().filter(|it| it.id != BLOCKED)?;
        let mut work = SetAside::decode(&entry.work).ok()?;
        work.follow(&Replay::decode(&self.plan.replay).ok()?);
        entry.work = work.encode();
        Some(entry.encode())
    }
}

/// The records of a stored copy, in any order.
#[derive(Default)]
pub struct StoredCommits {
    /// The encoded deltas.
    pub deltas: Vec<Arc<[u8]>>,
    /// The saved documents.
    pub snapshots: Vec<Vec<u8>>,
}

/// An encoded delta, with the version that it depends on and the entries that it raises.
#[derive(Clone)]
pub(crate) struct Commit {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
}

impl Commit {
    fn new(bytes: Arc<[u8]>) -> Option<Self> {
        let (from, to) = Delta::span(&bytes).ok()?;
        Some(Self { bytes, from, to })
    }

    /// Returns the changes of a document that `since` lacks, as one commit.
    pub(crate) fn rest(doc: &Doc, since: &VersionVector) -> Option<Self> {
        let has_news = !since.includes(doc.version());
        Self::new(has_news.then(|| doc.delta_since(since).encode().into())?)
    }
}

/// The result of [`replay`].
pub(crate) struct Rebuilt {
    pub(crate) replay: Replay,
    /// The commits that follow the relay's state.
    pub(crate) commits: Vec<Arc<[u8]>>,
    pub(crate) work: SetAside,
    /// The number of commits in `work`, and what they do.
    pub(crate) skipped: (usize, Action),
}

/// Writes some commits again on a relay's state, without the one that begins with `refused` and those that depend on it.
pub(crate) fn replay(
    (old, base): (&Doc, &Doc),
    commits: &[Commit],
    refused: Dot,
    now_ms: u64,
) -> Rebuilt {
    let (mut replay, mut doc) = (Replay::new(base.version(), refused, now_ms), base.clone());
    let (mut reached, mut deltas, mut skipped) =
        (base.version().clone(), Vec::new(), (0, Action::Edit));
    for commit in commits {
        let before = reached.clone();
        reached.merge(&commit.to);
        let action = Action::between(&before, &reached);
        // The marker of a deletion names the version that it deletes, so it is made anew.
        let is_outdated = deletion::only_changes_state(&commit.to)
            && !(commit.to.contains(refused) || doc.version().includes(&commit.from));
        let mut delta = Delta::decode(&commit.bytes).ok();
        // The undoing of a refused deletion has no successor. The replay must know that, because the next edit depends on it.
        if let Some(outdated) = delta.take_if(|_| is_outdated)
            && replay.affects(&commit.from)
            && action.delta(doc.version()).is_none()
        {
            replay.translate(&outdated);
        }
        match delta.map(|it| replay.apply_with_copy(&mut doc, &it, old)) {
            Some(Replayed::Merged(delta)) => deltas.push(delta),
            Some(Replayed::Present) | None => {}
            Some(Replayed::Skipped) => {
                skipped = (
                    skipped.0 + 1,
                    if action == Action::Edit {
                        skipped.1
                    } else {
                        action
                    },
                );
                continue;
            }
        }
        deltas.extend(
            action
                .delta(doc.version())
                .filter(|it| doc.merge(it).is_ok()),
        );
    }
    let commits = deltas.iter().map(|it| it.encode().into()).collect();
    let work = replay
        .take_skipped_with_copy(&doc, old)
        .unwrap_or_else(|| SetAside::of_copy(&doc, doc.version()));
    Rebuilt {
        replay,
        commits,
        work,
        skipped,
    }
}

impl StoredCommits {
    /// Returns the changes of `doc` that `since` lacks, as commits in causal order. The changes that have no delta of their own are
    /// combined. So are all of them if one erases, because the earlier ones hold the erased content.
    pub(crate) fn order(self, doc: &Doc, since: &VersionVector) -> Vec<Commit> {
        let mut waiting: Vec<_> = self.deltas.into_iter().filter_map(Commit::new).collect();
        waiting.retain(|it| doc.version().includes(&it.to));
        let snapshots = self.snapshots.iter();
        let mut snapshots = snapshots.filter_map(|it| Doc::load(ReplicaId::new(0), it).ok());
        let (mut reached, mut ordered) = (since.clone(), Vec::new());
        while !reached.includes(doc.version()) {
            let count = ordered.len();
            waiting.retain(|it| {
                let is_ready = reached.includes(&it.from);
                if is_ready && !reached.includes(&it.to) {
                    reached.merge(&it.to);
                    ordered.push(it.clone());
                }
                !is_ready
            });
            if ordered.len() == count {
                let mut older = snapshots
                    .by_ref()
                    .filter(|it| doc.version().includes(it.version()));
                let combined = older.find_map(|it| Commit::rest(&it, &reached));
                let Some(combined) = combined.or_else(|| Commit::rest(doc, &reached)) else {
                    break;
                };
                reached.merge(&combined.to);
                ordered.push(combined);
            }
        }
        if ordered
            .iter()
            .skip(1)
            .any(|it| deletion::removes_stored_content(&it.bytes))
        {
            return Vec::from_iter(Commit::rest(doc, since));
        }
        ordered
    }
}
