//! The state of outgoing large deltas.

use std::sync::Arc;

use driftwood_crdt::VersionVector;

use crate::algo::peer_version::PeerVersion;
use crate::base::hash::fnv1a;

/// A large delta that is being sent.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) hash: u64,
    /// The delta's end version.
    pub(crate) to: VersionVector,
    pub(crate) sent: usize,
    /// The offset up to which the receiver allows sending.
    pub(crate) granted: usize,
}

impl Transfer {
    /// Starts a transfer that may send only a small first part until the receiver answers, because the receiver
    /// may already hold a prefix of the delta.
    pub(crate) fn new(bytes: Arc<[u8]>, to: VersionVector) -> Self {
        let hash = fnv1a(&bytes);
        Self {
            bytes,
            hash,
            to,
            sent: 0,
            granted: 1,
        }
    }

    /// The scheduling priority, lowest first; `None` if the transfer must wait.
    pub(crate) fn rank(&self) -> Option<usize> {
        let left = self.bytes.len() - self.sent;
        (self.sent < self.granted).then_some(if self.sent == 0 { 0 } else { left })
    }

    /// The sent and total bytes.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.sent as u64, self.bytes.len() as u64)
    }
}

/// A client's large upload, kept until a relay acknowledges it. Encoding it again after an edit would
/// change its bytes and prevent resumption.
#[derive(Debug)]
pub(crate) struct ResumableUpload {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
}

impl ResumableUpload {
    /// Resumes the earlier upload in `kept` if the peer still needs it, and otherwise starts uploading `self`.
    ///
    /// `self` is kept for resumption only if it brings the peer up to the local version `here`. Otherwise it could contain
    /// content that a later local change has erased.
    pub(crate) fn or_earlier(
        self,
        kept: &mut Option<Box<Self>>,
        theirs: &PeerVersion,
        here: &VersionVector,
    ) -> Transfer {
        kept.take_if(|kept| {
            let is_needed = theirs.includes(&kept.from) && !theirs.includes(&kept.to);
            !is_needed || kept.bytes.len() / 2 > self.bytes.len()
        });
        let chosen = kept.as_deref().unwrap_or(&self);
        let transfer = Transfer::new(Arc::clone(&chosen.bytes), chosen.to.clone());
        let mut all = theirs.version();
        all.merge(&self.to);
        if kept.is_none() && all.includes(here) {
            *kept = Some(Box::new(self));
        }
        transfer
    }
}
