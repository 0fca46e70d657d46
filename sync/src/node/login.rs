//! Who is at the other end, and what they may do there.
//!
//! A guarded relay asks its shell about every token ([`Output::Login`]) and holds the link to the
//! answer.

use std::net::IpAddr;
use std::sync::Arc;

use crate::algo::rate_limit::{Balance, RateScope, LOGIN_CHANGES};
use crate::base::config::RELAY;
use crate::base::error::{Denial, ErrorCode};
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::rights::{Right, Rights, Token};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::input::LinkKind;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::state::link::Link;

impl Link {
    /// Whether they may go so far with a document.
    pub(crate) fn may(&self, document: &DocumentName, right: Right) -> bool {
        !RELAY || self.rights.is_none() || self.right(document) >= Some(right)
    }
}

impl Node {
    pub(crate) fn called_from(&mut self, link: LinkId, address: IpAddr) {
        if let Some(session) = self.links.get_mut(&link).filter(|_| RELAY) {
            session.address = Some(RateScope::address(address));
        }
    }

    /// Closes a link with `UNAUTHENTICATED` and tells the peer why. This may also answer
    /// [`Output::Login`], in place of [`Input::Denied`](crate::Input::Denied).
    pub fn deny(
        &mut self,
        now: Time,
        link: LinkId,
        reason: Denial,
    ) -> impl Iterator<Item = Output> + '_ {
        self.start_call(now);
        self.denied(link, reason);
        self.outbox.drain()
    }

    /// Counts a link's first login, and closes the link if there were too many. Each principal has its
    /// own budget per address, and so have refused logins: neither can lock out another user.
    fn within_login_rate(&mut self, link: LinkId, principal: Option<Arc<str>>) -> bool {
        let session = self.links.get(&link).filter(|it| !it.is_ready());
        let Some(&RateScope::Address(address)) = session.and_then(|it| it.address.as_ref()) else {
            return true;
        };
        let source = RateScope::Logins(address, principal);
        let balance = self.meters.take_unless_broke(
            &source,
            self.now,
            (LOGIN_CHANGES, 0),
            &self.config.limits,
        );
        let Balance::Exhausted { wait_ms } = balance else {
            return true;
        };
        self.fail(link, ErrorCode::RateLimited, wait_ms);
        false
    }

    /// A token came after the first one. Where nobody has to log in, it is of no use.
    pub(crate) fn on_login(&mut self, link: LinkId, token: Token) {
        if self.config.is_guarded() {
            self.outbox.push(Output::Login { link, token });
        }
    }

    pub(crate) fn denied(&mut self, link: LinkId, reason: Denial) {
        if RELAY && self.links.contains_key(&link) && self.within_login_rate(link, None) {
            self.fail(link, ErrorCode::Unauthenticated, reason as u64);
        }
    }

    /// Their token was good. A second one takes the place of the first, if it is the same person's.
    pub(crate) fn admitted(&mut self, link: LinkId, rights: Rights) {
        if RELAY && !self.within_login_rate(link, Some(rights.principal.clone())) {
            return;
        }
        let Some(session) = self.links.get_mut(&link).filter(|_| RELAY) else {
            return;
        };
        let known = session.rights.as_ref();
        let other = known.is_some_and(|known| known.principal != rights.principal);
        let expired = rights.expires.is_some_and(|at| self.now >= at);
        if expired {
            return self.fail(link, ErrorCode::Unauthenticated, Denial::Expired as u64);
        }
        if other || session.is_mesh() && !rights.relay {
            return self.fail(link, ErrorCode::Unauthenticated, 0);
        }
        if session.rights.is_some() {
            self.review(link, rights);
            return self.arm_link(link);
        }
        session.rights = Some(rights);
        if session.is_mesh() && !session.dialled {
            // They dialled us and have shown that they are a relay: now we do.
            if let Some(token) = self.config.token.clone().map(Token) {
                self.outbox.send(link, &Message::Login { token });
            }
        }
        self.welcome(link);
    }

    /// What changes with a new token: documents that are no longer theirs are shut, and what they could
    /// not hand in before is asked for.
    fn review(&mut self, link: LinkId, rights: Rights) {
        let names = self.open_documents(link);
        let Some(session) = self.links.get_mut(&link) else {
            return;
        };
        let before: Vec<_> = names.iter().map(|name| session.right(name)).collect();
        session.rights = Some(rights);
        for (name, before) in names.iter().zip(before) {
            if self
                .links
                .get(&link)
                .is_some_and(|it| it.right(name) != before)
            {
                self.access_changed(link, name, before);
            }
        }
    }

    /// Our own token is another one from now on. What was refused to the old one is asked for again.
    pub(crate) fn show(&mut self, token: &Token) {
        self.config.token = Some(token.0.clone());
        for session in self.links.values_mut() {
            session.token_is_stale = session.kind == LinkKind::Up && !session.is_ready();
        }
        let up = self.links.iter();
        let up =
            up.filter(|(_, session)| (session.dialled || session.is_mesh()) && session.is_ready());
        let up: Vec<(LinkId, LinkKind)> = up.map(|(&link, session)| (link, session.kind)).collect();
        for (link, kind) in up {
            let token = token.clone();
            self.outbox.send(link, &Message::Login { token });
            if kind == LinkKind::Up {
                self.ask_refused(link);
            }
        }
    }

    fn ask_refused(&mut self, link: LinkId) {
        let Some(session) = self.links.get(&link) else {
            return;
        };
        for key in session.documents.clone().keys() {
            let document = self.documents.get_mut(key);
            let peer = document.and_then(|document| document.peers.get_mut(&link));
            let Some(peer) = peer.filter(|peer| peer.theirs.is_none()) else {
                continue;
            };
            peer.introduced = false;
            self.introduce(link, key);
        }
    }

    pub(crate) fn may_write(&self, link: LinkId, key: DocumentKey) -> bool {
        match (self.links.get(&link), self.documents.get(key)) {
            (Some(session), Some(document)) if RELAY => session.may(&document.name, Right::Write),
            _ => true,
        }
    }
}
