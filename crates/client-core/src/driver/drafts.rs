//! Documents that are loaded, but not open.
//!
//! Every document starts as such a *draft*. The protocol, the other tabs and the status know nothing of it, so editing, storing and
//! uploading one costs a fraction of an open document; see [`super::batches`]. Only plain edits take that path. Whenever anything else
//! happens, the draft is opened, and the rules for open documents apply.

use std::sync::Arc;

use driftwood_crdt::{Delta, VersionVector};
use driftwood_sync::{DocumentUpload, Level, deletion};

use super::Document;
use super::io::{Content as _, Shell, Write};
use crate::account::Destination;
use crate::attachments::Written;
use crate::identity::Verdict;
use crate::progress::{Acks, LocalCopy};

/// A larger copy is opened at once.
pub(super) const DRAFT_BYTES_MAX: usize = 32 << 10;
/// With these limits, a message with 64 documents stays below half of a relay's limit.
const UPLOAD_BYTES_MAX: usize = 4 << 10;
const UPLOAD_REPLICAS_MAX: usize = 128;

#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Draft {
    /// The durable state.
    pub(super) copy: LocalCopy,
    /// The edits since.
    pub(super) deltas: Vec<Arc<[u8]>>,
    /// See [`StoredCopy::is_received`](super::io::StoredCopy::is_received).
    pub(super) is_received: bool,
    /// See [`Decoded::is_plain`](super::io::Decoded::is_plain).
    pub(super) is_plain: bool,
    /// See [`Driver::has_old_acks`](super::Driver::has_old_acks).
    pub(super) has_old_acks: bool,
}

/// Returns whether a delta neither erases nor deletes, and has no reference to an attachment.
fn is_plain(delta: &[u8]) -> bool {
    let mut written = Written::default();
    written.note(delta);
    written.is_empty()
        && !Delta::is_erasing(delta)
        && Delta::span(delta).is_ok_and(|(_, to)| !deletion::may_change_state(&to))
}

impl<S: Shell> Document<S> {
    /// Returns whether the document is loaded, and has not been opened.
    pub fn is_draft(&self) -> bool {
        self.state().draft.is_some()
    }

    /// Commits a draft's edits, and returns whether it can do without being opened.
    pub fn stays_draft(&self) -> bool {
        self.content().commit();
        (self.state().draft.as_ref())
            .is_some_and(|it| it.is_plain && it.deltas.iter().all(|it| is_plain(it)))
    }

    /// Opens a draft for the app, which must [close](Self::close) it.
    pub fn keep_open(&self) {
        if self.is_draft() {
            self.client.retain();
            self.activate(None);
        }
    }

    /// Ends a draft without opening it.
    pub(super) fn discard_draft(&self) {
        if self.state_mut().draft.take().is_some() {
            self.remember_ids();
        }
    }

    pub(super) fn has_draft_edits(&self) -> bool {
        (self.state().draft.as_ref()).is_some_and(|it| !it.deltas.is_empty())
    }

    /// Lets the leased replica ID write, because a listing shows that the relay has this very version.
    pub(super) fn confirm_leased_id(&self) {
        let (content, lease) = (self.content(), self.client.leased_id());
        let verdict = self.ids.borrow_mut().verify(lease, &content.version());
        debug_assert_eq!(verdict, None::<Verdict>, "nothing was written yet");
    }

    /// Returns what a relay lacks of a draft, if an `Upload` message can carry that.
    pub(super) fn draft_upload(&self) -> Option<DocumentUpload> {
        let (client, content, state) = (&self.client, self.content(), self.state());
        let (draft, core) = (state.draft.as_ref()?, client.core());
        let LocalCopy { version, acks, .. } = &draft.copy;
        let is_purged = core.is_listed_as_purged(&self.name)
            || (self.state().copy.origin.as_ref()).is_some_and(Destination::is_local);
        let is_lost = core.doubts(&self.name)
            && (core.current_entry(&self.name)).is_some_and(|it| !it.is_listed());
        drop(core);
        let since = match () {
            () if is_lost => VersionVector::new(),
            () if draft.is_received => version.clone(),
            () => acks.relay.clone(),
        };
        let is_special = is_purged || self.is_encrypted() || deletion::is_deleted(version);
        if is_special || !draft.is_plain || content.version().len() > UPLOAD_REPLICAS_MAX {
            return None;
        }
        let delta = match &draft.deltas[..] {
            [only] if since == *version => only.clone(),
            _ => content
                .export(&since, &[])
                .1
                .pop()
                .filter(|it| is_plain(it))?,
        };
        (delta.len() <= UPLOAD_BYTES_MAX).then(|| DocumentUpload {
            name: self.name.clone(),
            own: Some(self.ids.borrow().current()),
            since,
            delta,
        })
    }

    /// Queues a draft's edits. The caller queues an outbox entry for them.
    pub(super) fn store_draft(&self) {
        let deltas = self.state_mut().draft.as_mut().map(|draft| {
            draft.is_received = false;
            draft.deltas.clone()
        });
        for delta in deltas.iter().flatten() {
            let (from, to) = &Delta::span(delta).expect("the delta was encoded here");
            self.store_record(Write::Delta { delta, from, to });
        }
    }

    /// Records that a draft's edits are durable.
    pub(super) fn on_draft_stored(&self) {
        let version = self.content().version().clone();
        if let Some(draft) = &mut self.state_mut().draft {
            draft.deltas.clear();
            draft.copy.version = version;
            let has_relay = self.client.options.settings.has_relay;
            (self.last_progress.borrow_mut()).include(&draft.copy, has_relay);
        }
    }

    /// Records that a relay has all of a draft.
    pub(super) fn on_draft_uploaded(&self) {
        let (client, version) = (&self.client, self.content().version().clone());
        let is_doubted = client.core().doubts(&self.name);
        let mut progress = self.last_progress.borrow_mut();
        if is_doubted {
            progress.acks = Acks::default();
        }
        progress.acks.add(Level::Relay, &version);
        drop(progress);
        self.store_metadata();
        self.delete_outbox_entries();
        self.set_origin(client.setup().origin());
        client.core_mut().uploaded_closed(&self.name);
        self.end_blocked();
    }
}
