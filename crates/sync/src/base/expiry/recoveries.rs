//! The record of recoveries, in a document's version vector.
//!
//! A recovery is one edit under a replica ID of its own. It comes with *notes*: entries without content, whose IDs derive from that ID
//! and from the replica that they describe. Apps never see them, and released peers store them like any other entry.

use std::cmp::Reverse;

use driftwood_crdt::{Dot, DotRun, DotSet, ReplicaId, VersionVector};

use crate::base::deletion::{self, DIGEST_BITS, EXPIRY_TAG, NOTE_TAG, RECOVERER_TAG};

/// The kind of a note. Each note describes one replica.
#[derive(Clone, Copy)]
enum Note {
    /// It is an expiry that the recovery reverses. The value is the recovery's round.
    Round = 1,
    /// The last of its dots that the recovery has brought back. About the recovery itself, it says that it has rewritten later edits.
    Last,
    /// The first of its dots that the recovered copy lacked.
    Lacked,
    /// The last of its dots that the recovered copy had.
    Base = 8,
}

/// The kinds of the notes that hold the four bytes of [`Recovery::offline_s`], each plus 1. Clients add up sequence numbers to count
/// unsent changes, so one note must not hold the whole time.
const OFFLINE_KINDS: [u64; 4] = [4, 5, 6, 7];

/// One recovery.
pub(super) struct Recovery {
    pub(super) id: ReplicaId,
    expiries: Vec<ReplicaId>,
    /// One more than the highest round that its author had seen. Recoveries of one round are therefore concurrent.
    round: u64,
    last: VersionVector,
    lacked: VersionVector,
    /// The version of the recovered copy. It is empty if late edits cannot be traced into this recovery.
    pub(super) base: VersionVector,
    /// The Unix time in seconds, if its author was not in sync with a relay.
    offline_s: Option<u32>,
}

fn tagged(tag: u64, entries: &[(ReplicaId, u64)]) -> ReplicaId {
    let digest = entries.iter().copied().collect::<VersionVector>().digest();
    ReplicaId::new(tag << DIGEST_BITS | digest >> (64 - DIGEST_BITS))
}

fn note_id(recovery: ReplicaId, kind: u64, about: ReplicaId) -> ReplicaId {
    tagged(NOTE_TAG, &[(recovery, 4), (about, kind)])
}

/// Returns the expiries that `after` has and `before` lacks.
pub(super) fn expiries(before: &VersionVector, after: &VersionVector) -> Vec<ReplicaId> {
    let new = after.difference(before).map(|it| it.0);
    new.filter(|&it| deletion::tag_of(it) == EXPIRY_TAG)
        .collect()
}

/// Returns the recoveries at a version. O(recoveries × replicas).
pub(super) fn all(version: &VersionVector) -> Vec<Recovery> {
    let mut all = Vec::new();
    for (id, _) in version.iter() {
        if deletion::tag_of(id) != RECOVERER_TAG {
            continue;
        }
        let read = |note: Note| {
            let mut values = VersionVector::new();
            for (about, _) in version.iter() {
                // The notes of all kinds about the recovery itself have the same ID.
                if about != id || matches!(note, Note::Last) {
                    values.advance(about, version.get(note_id(id, note as u64, about)));
                }
            }
            values
        };
        // A random replica ID can have the tag too, but it has no round.
        let rounds = read(Note::Round);
        let first = rounds.iter().next();
        if let Some((expiry, round)) = first {
            let notes = OFFLINE_KINDS.map(|kind| version.get(note_id(id, kind, expiry)));
            let bytes = notes.map(|it| it.saturating_sub(1).to_le_bytes()[0]);
            all.push(Recovery {
                id,
                expiries: rounds.iter().map(|it| it.0).collect(),
                round,
                last: read(Note::Last),
                lacked: read(Note::Lacked),
                base: read(Note::Base),
                offline_s: (notes[0] > 0).then(|| u32::from_le_bytes(bytes)),
            });
        }
    }
    all
}

/// Returns the recoveries of any of these expiries.
pub(super) fn of(expiries: &[ReplicaId], version: &VersionVector) -> Vec<Recovery> {
    let mut all = all(version);
    all.retain(|it| it.expiries.iter().any(|it| expiries.contains(it)));
    all
}

impl Recovery {
    /// Describes the recovery of `dots` from a copy at the version `copy`, which `author` makes at the version `now`.
    pub(super) fn new(
        author: ReplicaId,
        (copy, now): (&VersionVector, &VersionVector),
        dots: &DotSet,
        offline_ms: Option<u64>,
    ) -> Self {
        let expiries = expiries(copy, now);
        let (mut last, mut lacked) = (VersionVector::new(), VersionVector::new());
        for run in dots.runs() {
            last.advance(run.start.replica, run.start.seq + run.len - 1);
        }
        for (replica, _) in now.difference(copy) {
            if !deletion::has_no_content(replica) {
                lacked.advance(replica, copy.get(replica) + 1);
            }
        }
        let rounds = of(&expiries, now).into_iter().map(|it| it.round);
        Self {
            id: edit_id(RECOVERER_TAG, author, now),
            round: rounds.max().unwrap_or(0) + 1,
            expiries,
            last,
            lacked,
            base: VersionVector::new(),
            offline_s: offline_ms.map(|it| u32::try_from(it / 1_000).unwrap_or(u32::MAX)),
        }
    }

    /// Notes the live dots that the edit has replaced. Deleting the recovery would lose such an edit, so no other recovery covers it.
    pub(super) fn note_replaced(&mut self, dots: &DotSet) {
        let mut runs = dots.runs();
        if runs.any(|it| deletion::tag_of(it.start.replica) != RECOVERER_TAG) {
            self.last.advance(self.id, 1);
        }
    }

    /// Notes the version of the recovered copy, unless the edit has rewritten later content, which would pass for recovered content.
    pub(super) fn note_base(&mut self, copy: &VersionVector) {
        if self.last.get(self.id) == 0 {
            self.base = copy
                .iter()
                .filter(|it| !deletion::has_no_content(it.0))
                .collect();
        }
    }

    /// Whether a copy at this version has edits that the recovered copy lacked, and that can be traced into the recovery.
    pub(super) fn lacks_edits_of(&self, copy: &VersionVector) -> bool {
        let mut late = copy.difference(&self.base);
        self.follows(copy)
            && !self.base.is_empty()
            && late.any(|it| !deletion::has_no_content(it.0))
    }

    /// Adds the recovery's notes to a version.
    pub(super) fn write(&self, version: &mut VersionVector) {
        for &expiry in &self.expiries {
            version.advance(note_id(self.id, Note::Round as u64, expiry), self.round);
            let bytes = self.offline_s.iter().flat_map(|it| it.to_le_bytes());
            for (kind, byte) in OFFLINE_KINDS.into_iter().zip(bytes) {
                version.advance(note_id(self.id, kind, expiry), u64::from(byte) + 1);
            }
        }
        for (note, values) in [
            (Note::Last, &self.last),
            (Note::Lacked, &self.lacked),
            (Note::Base, &self.base),
        ] {
            for (about, value) in values.iter() {
                version.advance(note_id(self.id, note as u64, about), value);
            }
        }
    }

    /// Whether a copy predates all expiries that the recovery reverses. Any other copy lacks content that no user has deleted.
    fn follows(&self, copy: &VersionVector) -> bool {
        self.expiries.iter().all(|&it| copy.get(it) == 0)
    }

    /// Whether a copy at this version has all dots that the recovery has brought back, unless a user has deleted them.
    pub(super) fn is_within(&self, version: &VersionVector) -> bool {
        self.follows(version) && self.last.difference(version).all(|it| it.0 == self.id)
    }

    /// Returns those of `dots` that the recovered copy lacked.
    pub(super) fn lacked_of(&self, dots: &DotSet) -> DotSet {
        let mut lacked = DotSet::new();
        for DotRun { start, len } in dots.runs() {
            let (first, end) = (self.lacked.get(start.replica), start.seq + len);
            if (1..end).contains(&first) {
                let start = Dot::new(start.replica, first.max(start.seq));
                let len = end - start.seq;
                lacked.insert_run(DotRun { start, len });
            }
        }
        lacked
    }

    fn covers(&self, other: &Self) -> bool {
        let is_lacked = |(replica, seq)| (1..=seq).contains(&self.lacked.get(replica));
        other.last.get(other.id) == 0 && !other.last.iter().any(is_lacked)
    }

    /// Orders recoveries by the likelihood that users have edited their content. An offline recovery may arrive weeks after a rival, so
    /// it ranks below an online one, and below an earlier offline one. Online rivals are nearly simultaneous, so the newest copy leads.
    ///
    /// The rank must never change after the recovery is made. Otherwise two devices could each delete the other's recovery.
    fn rank(&self) -> impl Ord {
        let size = match self.offline_s {
            Some(_) => 0,
            None => self.last.ahead_of(&VersionVector::new()),
        };
        (Reverse((self.round, self.offline_s)), size, self.id)
    }

    /// Whether this recovery makes a concurrent one redundant.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        self.expiries == other.expiries && self.rank() > other.rank() && self.covers(other)
    }
}

/// Returns the ID of an edit that `author` makes at a version. No other edit has it.
pub(super) fn edit_id(tag: u64, author: ReplicaId, version: &VersionVector) -> ReplicaId {
    tagged(tag, &[(author, 1), (ReplicaId::new(version.digest()), 2)])
}

/// Returns all dots of a recovery.
pub(super) fn dots_of(recovery: &Recovery, version: &VersionVector) -> DotRun {
    DotRun {
        start: Dot::new(recovery.id, 1),
        len: version.get(recovery.id),
    }
}
