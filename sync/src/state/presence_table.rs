//! TODO

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::ids::{LinkId, PeerId};
use crate::base::limits::Limits;
use crate::base::time::Time;

/// The presences of one document.
#[derive(Debug, Default)]
pub(crate) struct Presences {
    pub(crate) own: Option<Arc<[u8]>>,
    /// The count of our last announcement.
    pub(crate) count: u64,
    /// When that was.
    pub(crate) announced: Option<Time>,
    /// When it is due again.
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

    /// How early ours may change again: the more are here, the more each of them hears.
    pub(crate) fn next(&self, limits: &Limits) -> Option<Time> {
        let here = self.others.values().filter(|other| other.state.is_some());
        let first = self.announced?;
        Some(here.fold(first, |at, _| at + limits.presence_pause))
    }

    /// Takes in an announcement that says no more than on which paths somebody is here; whether it was one. Between relays only
    /// the first path counts: in a ring each would think that the other still has them.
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

    /// Takes an announcement over if it is news.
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
    /// None once they left; kept until it expires so that an old announcement does not bring
    /// them back.
    pub(crate) state: Option<Arc<[u8]>>,
    pub(crate) count: u64,
    pub(crate) expires: Time,
    pub(crate) via: LinkId,
    /// Another link on which the same came, and on which it will be said when they leave.
    pub(crate) also: Option<LinkId>,
    /// Whether this is another tab, at the other end of `via`: it is here for as long as that link is, whatever a relay says.
    pub(crate) is_tab: bool,
}

impl RemotePresence {
    /// They are not here by this link any more; whether they are by another.
    pub(crate) fn outlives(&mut self, link: LinkId) -> bool {
        self.also.take_if(|also| *also == link);
        if self.via == link {
            self.via = self.also.take().unwrap_or(link);
        }
        self.via != link
    }
}
