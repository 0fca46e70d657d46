//! TODO

use std::sync::Arc;

use driftwood_crdt::VersionVector;

use crate::algo::peer_version::PeerVersion;
use crate::base::hash::fnv1a;

/// A large delta on its way to somebody.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) hash: u64,
    /// What they will hold when all is sent.
    pub(crate) to: VersionVector,
    pub(crate) sent: usize,
    /// How far the receiver lets us send.
    pub(crate) granted: usize,
}

impl Transfer {
    /// An offer: the first part only, since they may hold more already.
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

    /// How many bytes are left to send, if some may be sent now. An offer counts as none.
    pub(crate) fn rank(&self) -> Option<usize> {
        let left = self.bytes.len() - self.sent;
        (self.sent < self.granted).then_some(if self.sent == 0 { 0 } else { left })
    }

    /// How many bytes were sent, and how many there are.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.sent as u64, self.bytes.len() as u64)
    }
}

/// A large delta that a client has begun to send to a relay. One that is made anew has other bytes as soon as somebody has
/// typed, and would begin again with each link; so this is kept until a relay has it.
#[derive(Debug)]
pub(crate) struct ResumableUpload {
    pub(crate) bytes: Arc<[u8]>,
    pub(crate) from: VersionVector,
    pub(crate) to: VersionVector,
}

impl ResumableUpload {
    /// What to send to somebody who holds `theirs`: the delta that is `kept` if that does, or else this one, which is kept in its
    /// place unless it lacks something of `here`. That may be an erasure, and what is erased is not to be offered again.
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
