//! The changes that clients have given up.
//!
//! A client that sets a refused commit aside writes its later commits again, under a new replica ID. If the relay then accepted the
//! originals, from a tab whose upload was already on its way, those commits would appear twice. So the client withdraws the
//! commit first, and the relay refuses it from then on. The list is in memory, because such uploads end with their connections.

use std::collections::VecDeque;
use std::time::Duration;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Dot, VersionVector};

use crate::base::deletion;
use crate::base::error::Reason;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::User;
use crate::base::time::Time;
use crate::protocol::control::Control;
use crate::state::context::Context;

/// The relay remembers this many withdrawn dots, for this long. Initial content has the same dots each time that an app writes it, and
/// may be allowed later.
const DOTS_MAX: usize = 4_096;
const LIFETIME: Duration = Duration::from_mins(5);
/// The most dots that count in one message.
const DOTS_PER_MESSAGE_MAX: usize = 16;

/// A withdrawal applies only to the uploads of the user who made it, so nobody can block another user's changes.
#[derive(Debug, Default)]
pub(crate) struct Withdrawals {
    documents: BTreeMap<DocumentName, VecDeque<(User, Dot)>>,
    /// The end and the document of each withdrawal, oldest first.
    order: VecDeque<(Time, DocumentName)>,
}

impl Withdrawals {
    /// Handles a `Withdraw` message.
    pub(crate) fn add(&mut self, cx: &mut Context, link: LinkId, channel: Channel, dots: &[Dot]) {
        let Some((key, user)) = cx.key_of(link, channel).zip(cx.user(link)) else {
            return;
        };
        let Some(document) = cx.documents.get_mut(key) else {
            return;
        };
        // Under a shared ID, the same dot can stand for a later change that is allowed.
        let own = dots.iter().filter(|it| !deletion::is_shared_id(it.replica));
        for &dot in own.take(DOTS_PER_MESSAGE_MAX) {
            let list = self.documents.entry(document.name.clone()).or_default();
            list.push_back((user.clone(), dot));
            self.order
                .push_back((cx.now + LIFETIME, document.name.clone()));
        }
        if let Some(peer) = document.peers.get_mut(&link) {
            (peer.gap, peer.owes_gap) = (None, true);
        }
        let (about, version) = (channel, document.version.clone());
        let frame = Control::Withdrawn { about, version }.encode();
        cx.outputs.send_frame(link, Some(key), frame);
        self.forget_old(cx.now);
    }

    fn forget_old(&mut self, now: Time) {
        while let Some((end, name)) = self.order.front()
            && (now >= *end || self.order.len() > DOTS_MAX)
        {
            if let Some(list) = self.documents.get_mut(name).filter(|it| it.len() > 1) {
                list.pop_front();
            } else {
                self.documents.remove(name);
            }
            self.order.pop_front();
        }
    }

    /// Refuses a delta that reaches the version `to` if it has a withdrawn change. Returns whether it did.
    pub(crate) fn refuse(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        key: DocumentKey,
        to: &VersionVector,
    ) -> bool {
        self.forget_old(cx.now);
        let Some(document) = cx.documents.get(key) else {
            return false;
        };
        let mut list = self.documents.get(&document.name).into_iter().flatten();
        let is_withdrawn = list.any(|(user, dot)| {
            (document.version.get(dot.replica) + 1..=to.get(dot.replica)).contains(&dot.seq)
                && cx.user(link).as_ref() == Some(user)
        });
        if is_withdrawn {
            let reason = Reason {
                message: "This change was refused earlier.".to_owned(),
                paths: Vec::new(),
            };
            cx.refuse_delta(link, key, to, &reason);
        }
        is_withdrawn
    }
}
