//! The presence states of a document, and the links that delivered them.

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::ids::{LinkId, PeerId};
use crate::base::limits::Limits;
use crate::base::time::Time;

/// The presences of one document.
#[derive(Debug, Default)]
pub(crate) struct Presences {
    pub(crate) own: Option<Arc<[u8]>>,
    /// The update counter of this node's last presence announcement.
    pub(crate) count: u64,
    /// When the last announcement was sent.
    pub(crate) announced: Option<Time>,
    /// When the next announcement is due.
    pub(crate) renew: Option<Time>,
    pub(crate) others: BTreeMap<PeerId, RemotePresence>,
}

impl Presences {
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.others
            .values()
            .map(|other| other.expires)
            .chain(self.renew)
            .min()
    }

    /// The earliest time of the next update. The delay grows with the number of participants.
    pub(crate) fn next(&self, limits: &Limits) -> Option<Time> {
        let here = self.others.values().filter(|other| other.state.is_some());
        let first = self.announced?;
        Some(here.fold(first, |at, _| at + limits.presence_pause))
    }

    /// Handles a presence update that only adds or removes a link through which the peer is reachable, and returns
    /// whether `news` was such an update. A link between relays is never recorded as a second route, because a
    /// ring of relays would then keep the presence alive.
    pub(crate) fn take_path(&mut self, peer: PeerId, news: &RemotePresence, is_mesh: bool) -> bool {
        let is_same =
            |known: &&mut RemotePresence| known.count == news.count && known.state.is_some();
        let Some(known) = self.others.get_mut(&peer).filter(is_same) else {
            return false;
        };
        if known.is_tab || news.is_tab {
            known.also = None;
            return false;
        }
        if news.state.is_none() {
            return known.outlives(news.via);
        }
        if news.via != known.via && !is_mesh {
            known.also = Some(news.via);
        }
        true
    }

    /// Applies a presence update if it is newer than the known one. Returns whether the update must be reported or
    /// forwarded.
    pub(crate) fn take(&mut self, peer: PeerId, mut news: RemotePresence, limits: &Limits) -> bool {
        let known = self.others.get(&peer);
        let fresh = known.is_none_or(|known| {
            let left = news.state.is_none() && known.state.is_some();
            news.count > known.count || news.count == known.count && left && news.via == known.via
        });
        let room = known.is_some() || self.others.len() < limits.presence_peers;
        let was_there = known.is_some_and(|known| known.state.is_some());
        match self.others.get_mut(&peer) {
            Some(known) if news.is_tab => (known.via, known.is_tab) = (news.via, true),
            Some(known) if known.is_tab => (news.via, news.is_tab) = (known.via, true),
            _ => {}
        }
        if !fresh || !room {
            return false;
        }
        let tell = news.state.is_some() || was_there;
        self.others.insert(peer, news);
        tell
    }
}

#[derive(Debug)]
pub(crate) struct RemotePresence {
    /// `None` after a departure. The entry stays until it expires, so that an old update cannot revive
    /// it.
    pub(crate) state: Option<Arc<[u8]>>,
    pub(crate) count: u64,
    pub(crate) expires: Time,
    pub(crate) via: LinkId,
    /// A second link that delivered the same update.
    pub(crate) also: Option<LinkId>,
    /// Whether `via` is a direct link to the tab that owns this presence. The tab then stays present whatever the
    /// relays report.
    pub(crate) is_tab: bool,
}

impl RemotePresence {
    /// Removes `link` as a route to this peer, and returns whether another route remains.
    pub(crate) fn outlives(&mut self, link: LinkId) -> bool {
        self.also.take_if(|also| *also == link);
        if self.via == link {
            self.via = self.also.take().unwrap_or(link);
        }
        self.via != link
    }
}
