//! A client's view of a relay's log of an encrypted document.
//!
//! A relay cannot merge sealed deltas. A writer therefore sometimes uploads its next change as a whole state, which replaces the
//! records that it covers.

use std::sync::Arc;

use driftwood_crdt::codec::sealed::Sealed;
use driftwood_crdt::{Delta, ReplicaId, VersionVector};

use crate::base::deletion;
use crate::base::hash::mix;
use crate::base::ids::NodeId;

/// The bounds of [`SealedLog::slack`].
const SLACK_BYTES_MIN: u64 = 4 << 10;
const SLACK_BYTES_MAX: u64 = 64 << 10;

/// Whether the client's current keys are known to read the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyCheck {
    #[default]
    Due,
    /// There was nothing to download, so the client has asked for a record that it has already.
    Running,
    Passed,
}

/// The versions of an uploaded state, which show whether a concurrent state still has erased content.
#[derive(Debug)]
pub(crate) struct State {
    version: VersionVector,
    /// The changes that have erased or discarded content.
    removing: VersionVector,
}

impl State {
    pub(crate) fn of(state: &Delta) -> Self {
        let (version, mut removing) = (state.to().clone(), VersionVector::new());
        if deletion::is_discarded(&version) {
            removing = deletion::without_markers(&version);
        }
        for dot in state.erasures() {
            removing.advance(dot.replica, dot.seq);
        }
        Self { version, removing }
    }

    /// Whether a relay keeps `other` beside this state, although it may have content that this one has removed.
    fn misses(&self, other: &Self) -> bool {
        !self.version.includes(&other.version) && !other.version.includes(&self.removing)
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct SealedLog {
    /// The size that the relay has stated, plus the records since.
    pub(crate) bytes: u64,
    /// The size of the latest state that this client has sealed or received, or 0.
    pub(crate) state_bytes: u64,
    /// Whether the next upload must be a state, whatever the sizes.
    pub(crate) needs_state: bool,
    /// Whether the latest storage read asked for a state.
    pub(crate) loads_state: bool,
    /// The version of the latest state that was sent.
    pub(crate) sent_state: VersionVector,
    /// The latest state that this client has sent or found in its download, until another covers it.
    pub(crate) last_state: Option<State>,
    /// Whether the next upload takes the place of a log that this client cannot read.
    pub(crate) overwrites: bool,
    /// Whether that lasts until a running reseal ends. Unsent edits can cause a state before the one with its marker.
    pub(crate) is_resealing: bool,
    /// The changes of other replicas that this client has uploaded. They may come from an import.
    pub(crate) forwarded: VersionVector,
    /// Whether the download has been decrypted. Until then nothing is sent, because this client's key may be wrong or retired.
    pub(crate) is_verified: bool,
    /// The document's version when the download ended. Its edits were made without knowing which tombstones the log lacks.
    pub(crate) verified_at: VersionVector,
    pub(crate) key_check: KeyCheck,
    /// The changes whose records a running check of the whole log has yet to read.
    pub(crate) unchecked: VersionVector,
    /// The changes that have arrived under other keys than the writing one.
    pub(crate) under_other_keys: VersionVector,
    /// While the log is downloaded again for its tombstones: the version reached, and the plain deltas.
    pub(crate) replay: Option<(VersionVector, Vec<Arc<[u8]>>)>,
}

impl SealedLog {
    /// Whether the client waits for records that it has merged before.
    pub(crate) fn is_requested_again(&self) -> bool {
        self.replay.is_some() || self.key_check == KeyCheck::Running
    }

    /// Advances the key check past a readable record. Returns whether that ends a running check.
    pub(crate) fn check_record(&mut self, record: &[u8]) -> bool {
        let is_running = self.key_check == KeyCheck::Running;
        if is_running && !self.unchecked.is_empty() {
            let read = Sealed::read(record).map_or_default(|it| it.to);
            self.unchecked = self.unchecked.difference(&read).collect();
            if !self.unchecked.is_empty() {
                return false;
            }
        }
        self.key_check = KeyCheck::Passed;
        is_running
    }

    /// Whether the next upload should be a state, as far as the state's size is known.
    pub(crate) fn wants_state(&self, node: NodeId) -> bool {
        self.exceeds(self.slack() + mix(node.0 ^ self.state_bytes) % self.slack())
    }

    /// Records the real size of the state, and returns whether to upload it. The bound is lower than that of
    /// [`Self::wants_state`], so that a growing document is not encoded for each keystroke.
    pub(crate) fn confirms_state(&mut self, state_bytes: usize) -> bool {
        self.state_bytes = state_bytes as u64;
        self.exceeds(self.slack() / 2)
    }

    /// A log may exceed twice its state by one to two times this many bytes. The amount differs between writers, so that usually only
    /// one of them uploads a state. It is low for a small document, because a new device decrypts each record on its own.
    fn slack(&self) -> u64 {
        self.state_bytes.clamp(SLACK_BYTES_MIN, SLACK_BYTES_MAX)
    }

    fn exceeds(&self, slack: u64) -> bool {
        self.needs_state || self.bytes > 2 * self.state_bytes + slack
    }

    /// Notes an upload from storage, which raises the relay's version from `theirs` to `to`.
    pub(crate) fn note_upload(
        &mut self,
        theirs: &VersionVector,
        to: &VersionVector,
        own: Option<ReplicaId>,
    ) {
        for (replica, seq) in to.difference(theirs).filter(|it| Some(it.0) != own) {
            self.forwarded.advance(replica, seq);
        }
    }

    /// Notes a received state. If the log now needs a further one to lose its erased content, returns the version of both.
    pub(crate) fn crossing(&mut self, mut state: State) -> Option<VersionVector> {
        let last = self.last_state.take();
        if let Some(last) = (last.as_ref()).filter(|it| it.misses(&state) || state.misses(it)) {
            state.version.merge(&last.version);
            return Some(state.version);
        }
        let last = last.filter(|it| !state.version.includes(&it.version));
        self.last_state = last.or((!self.is_verified).then_some(state));
        None
    }

    /// Counts a record that was sent or received.
    pub(crate) fn count(&mut self, record_bytes: usize, is_state: bool) {
        if is_state {
            (self.bytes, self.state_bytes) = (0, record_bytes as u64);
        }
        self.bytes = self.bytes.saturating_add(record_bytes as u64);
    }
}
