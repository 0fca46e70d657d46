//! The changes that clients have given up.
//!
//! A client that sets a refused commit aside writes its later commits again, under a new replica ID. If the relay then accepted the
//! originals, from a tab whose upload was already on its way, those commits would appear twice. So the client withdraws the
//! commit first, and the relay refuses it from then on. The list is in memory, because such uploads end with their connections.

use std::collections::VecDeque;

use driftwood_crdt::ordered::BTreeMap;
use driftwood_crdt::{Dot, VersionVector};

use crate::base::deletion;
use crate::base::error::Reason;
use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::User;
use crate::protocol::control::Control;
use crate::state::context::Context;

/// The relay remembers the withdrawals of this many documents, and this many in each.
const DOCUMENTS_MAX: usize = 4_096;
const PER_DOCUMENT_MAX: usize = 64;

/// A withdrawal applies only to the uploads of the user who made it, so nobody can block another user's changes.
#[derive(Debug, Default)]
pub(crate) struct Withdrawals {
    documents: BTreeMap<DocumentName, VecDeque<(User, Dot)>>,
    /// The keys of `documents`, oldest first.
    order: VecDeque<DocumentName>,
}

impl Withdrawals {
    /// Handles a `Withdraw` message.
    pub(crate) fn add(&mut self, cx: &mut Context, link: LinkId, channel: Channel, dots: &[Dot]) {
        let Some((key, user)) = cx.key_of(link, channel).zip(cx.user(link)) else {
            return;
        };
        let Some(document) = cx.documents.get(key) else {
            return;
        };
        let version = document.version.clone();
        let first = dots.iter().find(|it| version.get(it.replica) < it.seq);
        // Under a shared ID, the same dot can stand for a later change that is allowed.
        if let Some(&dot) = first.filter(|it| !deletion::is_shared_id(it.replica)) {
            self.insert(&document.name, (user, dot));
        }
        cx.clear_gap(link, key);
        let about = channel;
        let frame = Control::Withdrawn { about, version }.encode();
        cx.outputs.send_frame(link, Some(key), frame);
    }

    fn insert(&mut self, name: &DocumentName, withdrawal: (User, Dot)) {
        if !self.documents.contains_key(name) {
            self.order.push_back(name.clone());
        }
        let list = self.documents.entry(name.clone()).or_default();
        if !list.contains(&withdrawal) {
            list.push_back(withdrawal);
            list.drain(..list.len().saturating_sub(PER_DOCUMENT_MAX));
        }
        if self.order.len() > DOCUMENTS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.documents.remove(&oldest);
        }
    }

    /// Refuses a delta that reaches the version `to` if it has a withdrawn change. Returns whether it did.
    pub(crate) fn refuse(
        &self,
        cx: &mut Context,
        link: LinkId,
        key: DocumentKey,
        to: &VersionVector,
    ) -> bool {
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
