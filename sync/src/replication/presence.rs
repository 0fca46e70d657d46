//! Who is here: small states that are announced, renewed and forgotten, and never stored.
//!
//! Every announcement of a peer has a higher count than the one before, on whatever path it comes,
//! so the newest wins and nothing circles. A leave that a relay announces for a peer whose link it
//! lost repeats the last count, and counts only on the path the peer itself came by: somebody who
//! is still here by another path is not taken away.

use std::sync::Arc;

use driftwood_crdt::ordered::BTreeMap;

use crate::base::config::{Role, RELAY};
use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId, NodeId, PeerId};
use crate::base::limits::Limits;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;

/// The presences of one document.
#[derive(Debug, Default)]
pub(crate) struct Presences {
    own: Option<Arc<[u8]>>,
    /// The count of our last announcement.
    count: u64,
    /// When that was.
    announced: Option<Time>,
    /// When it is due again.
    renew: Option<Time>,
    others: BTreeMap<PeerId, RemotePresence>,
}

#[derive(Debug)]
struct RemotePresence {
    /// None once they left; kept until it expires so that an old announcement does not bring
    /// them back.
    state: Option<Arc<[u8]>>,
    count: u64,
    expires: Time,
    via: LinkId,
    /// Another link on which the same came, and on which it will be said when they leave.
    also: Option<LinkId>,
    /// Whether this is another tab, at the other end of `via`: it is here for as long as that link is, whatever a relay says.
    is_tab: bool,
}

impl RemotePresence {
    /// They are not here by this link any more; whether they are by another.
    fn outlives(&mut self, link: LinkId) -> bool {
        self.also.take_if(|also| *also == link);
        if self.via == link {
            self.via = self.also.take().unwrap_or(link);
        }
        self.via != link
    }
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
    fn next(&self, limits: &Limits) -> Option<Time> {
        let here = self.others.values().filter(|other| other.state.is_some());
        let first = self.announced?;
        Some(here.fold(first, |at, _| at + limits.presence_pause))
    }

    /// Takes in an announcement that says no more than on which paths somebody is here; whether it was one. Between relays only
    /// the first path counts: in a ring each would think that the other still has them.
    fn take_path(&mut self, peer: PeerId, news: &RemotePresence, is_mesh: bool) -> bool {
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
    fn take(&mut self, peer: PeerId, mut news: RemotePresence, limits: &Limits) -> bool {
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

impl Node {
    /// Our own presence.
    pub(crate) fn announce(&mut self, name: &DocumentName, state: Option<Arc<[u8]>>) {
        let limits = &self.config.limits;
        let max = limits.presence_bytes;
        if state.as_ref().is_some_and(|state| state.len() > max) {
            let code = ErrorCode::LimitPresence;
            return self.outbox.problem(Some(name), None, code, max as u64);
        }
        let Some(key) = self.documents.key(name) else {
            return;
        };
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let presences = &mut document.presences;
        if state.is_none() && presences.own.is_none() {
            return;
        }
        presences.own = state;
        let next = presences.next(limits);
        // Of what changes faster only the last is said. Who leaves says so at once.
        presences.renew = next.filter(|&next| presences.own.is_some() && self.now < next);
        if presences.renew.is_none() {
            self.announce_now(key);
        }
        self.arm_document(key);
    }

    fn announce_now(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let presences = &mut document.presences;
        let state = presences.own.clone();
        presences.announced = Some(self.now);
        presences.renew = state
            .as_ref()
            .map(|_| self.now + self.config.limits.presence_time);
        // From the time: who shuts a document and opens it again must not fall behind what was said before.
        presences.count = presences.count.max(self.now.as_millis()) + 1;
        let count = presences.count;
        self.spread(key, self.config.node, count, state, None);
    }

    pub(crate) fn on_presence(
        &mut self,
        link: LinkId,
        channel: Channel,
        peer: PeerId,
        count: u64,
        state: Option<Arc<[u8]>>,
    ) {
        let limits = &self.config.limits;
        let Some(session) = self.links.get(&link) else {
            return;
        };
        let Some(key) = self.key_of(link, channel) else {
            return;
        };
        // Relays pass on what others announce; everybody else speaks for themselves.
        let relayed = session.is_mesh() || session.kind == LinkKind::Up;
        if peer == self.config.node || !(relayed || session.remote == Some(peer)) {
            return;
        }
        if state
            .as_ref()
            .is_some_and(|state| state.len() > limits.presence_bytes)
        {
            let max = limits.presence_bytes as u64;
            return self.reject(link, key, ErrorCode::LimitPresence, max);
        }
        if !relayed && self.is_another(link, key, peer) {
            return;
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let expires = self.now + limits.presence_expiry;
        let news = RemotePresence {
            state: state.clone(),
            count,
            expires,
            via: link,
            also: None,
            is_tab: session.kind == LinkKind::Tab,
        };
        let presences = &mut document.presences;
        let is_news = document.open && !presences.take_path(peer, &news, session.is_mesh());
        if is_news && presences.take(peer, news, limits) {
            self.pass_on(key, peer, count, state, Some(link));
        }
        self.arm_document(key);
    }

    /// Whether somebody else is logged in here under this number: everybody says their own, and sees those of others.
    fn is_another(&self, link: LinkId, key: DocumentKey, peer: PeerId) -> bool {
        let principal = |link| {
            let session = self.links.get(&link).filter(|it| RELAY && !it.is_mesh())?;
            Some(&session.rights.as_ref()?.principal)
        };
        let known = self
            .documents
            .get(key)
            .and_then(|it| it.presences.others.get(&peer));
        let links = known
            .into_iter()
            .flat_map(|known| known.also.into_iter().chain([known.via]));
        links
            .filter_map(principal)
            .any(|other| Some(other) != principal(link))
    }

    /// What they do not see yet, when a document was opened on both sides. Who is busy sees the others when they renew.
    pub(crate) fn send_presences(&mut self, link: LinkId, key: DocumentKey) {
        let is_busy = RELAY && self.links.get(&link).is_some_and(|it| it.is_busy_with(key));
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let presences = &mut document.presences;
        // They may have been told that we left, with the count that was.
        presences.count += u64::from(presences.own.is_some());
        let own = presences
            .own
            .iter()
            .map(|own| (self.config.node, presences.count, own));
        let others = presences
            .others
            .iter()
            .filter(|(_, other)| other.via != link);
        let others =
            others.filter_map(|(&peer, other)| Some((peer, other.count, other.state.as_ref()?)));
        let relay = self.config.role() == Role::Relay && !is_busy;
        for (peer, count, state) in own.chain(others.filter(|_| relay)) {
            let state = Some(Arc::clone(state));
            self.outbox.send(
                link,
                &Message::Presence {
                    channel: key,
                    peer,
                    count,
                    state,
                },
            );
        }
        // Else the newest word of us would be known by this path alone, and we would go with it.
        if let Some(own) = presences.own.clone() {
            let count = presences.count;
            self.spread(key, self.config.node, count, Some(own), Some(link));
        }
    }

    /// Renews ours, and drops those that were not renewed.
    pub(crate) fn renew_presences(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        let now = self.now;
        if document.presences.renew.is_some_and(|at| now >= at) {
            self.announce_now(key);
        }
        self.drop_presences(key, |other| now >= other.expires);
    }

    /// A link went down or shut the document: so did all who came by it.
    pub(crate) fn presence_lost(&mut self, link: LinkId, key: DocumentKey) {
        self.drop_presences(key, |other| !other.outlives(link));
        self.arm_document(key);
    }

    fn drop_presences(&mut self, key: DocumentKey, gone: impl Fn(&mut RemotePresence) -> bool) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let mut left = Vec::new();
        document.presences.others.retain(|&peer, other| {
            let drop = gone(other);
            if drop && other.state.is_some() {
                left.push((peer, other.count, other.via));
            }
            !drop
        });
        for (peer, count, via) in left {
            self.pass_on(key, peer, count, None, Some(via));
        }
    }

    /// A client shows it, a relay tells the others.
    fn pass_on(
        &mut self,
        key: DocumentKey,
        peer: NodeId,
        count: u64,
        state: Option<Arc<[u8]>>,
        via: Option<LinkId>,
    ) {
        let Some(document) = self.documents.get(key) else {
            return;
        };
        match self.config.role() {
            Role::Client => {
                let document = document.name.clone();
                self.outbox.push(Output::Presence {
                    document,
                    peer,
                    state,
                });
            }
            Role::Relay => self.spread(key, peer, count, state, via),
        }
    }

    /// Sends a presence to all who take part, except where it came from. Whoever is busy misses it:
    /// it will be renewed.
    fn spread(
        &mut self,
        key: DocumentKey,
        peer: PeerId,
        count: u64,
        state: Option<Arc<[u8]>>,
        via: Option<LinkId>,
    ) {
        if self.config.role() == Role::Relay && state.is_some() {
            self.introduce_to_mesh(key);
        }
        let Some(document) = self.documents.get(key) else {
            return;
        };
        let frame = Message::Presence {
            channel: key,
            peer,
            count,
            state,
        }
        .encode();
        for (&link, subscriber) in &document.peers {
            let Some(session) = self.links.get(&link) else {
                continue;
            };
            let may = session.pushes() && !session.is_busy_with(key);
            // Who may not write is here all the same.
            let is_open = subscriber.introduced && subscriber.their_channel.is_some();
            if Some(link) != via && is_open && may {
                self.outbox.send_frame(link, Some(key), Arc::clone(&frame));
            }
        }
    }
}
