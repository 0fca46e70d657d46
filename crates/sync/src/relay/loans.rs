//! The replica IDs that clients without storage have returned, and that a relay lends to the next process of the same user.
//!
//! An ID has at most one holder: it enters the pool only when its holder gives it up, and leaves the pool when it is lent. A relay never
//! takes an ID back by itself, because the holder may be writing offline. A crash, a restart or a full pool only leaves IDs unused.

use std::collections::VecDeque;

use driftwood_crdt::Dot;
use driftwood_crdt::ordered::BTreeMap;

use crate::base::ids::{Channel, DocumentKey, DocumentName, LinkId};
use crate::base::memory::User;
use crate::protocol::packed::Packed;
use crate::state::context::Context;

/// The most IDs in the pool of one document and user.
const POOL_MAX: usize = 256;

/// An ID is forgotten after this many later returns.
const RETURNS_MAX: usize = 16_384;

type Pool = (DocumentName, User);

#[derive(Debug, Default)]
pub(crate) struct Loans {
    /// The last change under each available ID, and the number of its return.
    pools: BTreeMap<Pool, Vec<(Dot, u64)>>,
    /// The pools of the latest returns, oldest first.
    returns: VecDeque<Pool>,
    count: u64,
}

impl Loans {
    pub(crate) fn take_back(&mut self, cx: &Context, link: LinkId, name: DocumentName, last: Dot) {
        let Some(user) = cx.user(link) else { return };
        let ids = self.pools.entry((name.clone(), user.clone())).or_default();
        if ids.len() == POOL_MAX || ids.iter().any(|(it, _)| it.replica == last.replica) {
            return;
        }
        self.count += 1;
        ids.push((last, self.count));
        self.returns.push_back((name, user));
        if self.returns.len() > RETURNS_MAX {
            let (pool, number) = (self.returns.pop_front(), self.count - RETURNS_MAX as u64);
            self.remove(&pool.expect("the queue is not empty"), |_, it| it == number);
        }
    }

    /// Lends an ID to a client that has just opened a document, if it wants one and one is available.
    pub(crate) fn lend(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        key: DocumentKey,
        about: Channel,
    ) {
        let session = cx.links.get(&link).filter(|it| it.borrows);
        let (Some(user), Some(document)) =
            (session.and_then(|it| it.user()), cx.documents.get(key))
        else {
            return;
        };
        let own = document.peers.get(&link).and_then(|it| it.own);
        if own.is_some_and(|it| document.version.get(it) > 0) || !cx.may_write(link, key) {
            return;
        }
        let is_usable = |last: Dot, _| {
            document.durable.get(last.replica) == last.seq
                && document.version.get(last.replica) == last.seq
                && (user.is_none() || document.authors.get(&last.replica) == user.as_ref())
        };
        if let Some(last) = self.remove(&(document.name.clone(), user.clone()), is_usable) {
            let frame = Packed::Lend(about, last).encode();
            cx.outputs.send_frame(link, Some(key), frame);
        }
    }

    /// Removes the newest ID that matches.
    fn remove(&mut self, pool: &Pool, matches: impl Fn(Dot, u64) -> bool) -> Option<Dot> {
        let ids = self.pools.get_mut(pool)?;
        let position = ids
            .iter()
            .rposition(|&(last, number)| matches(last, number))?;
        let (last, _) = ids.remove(position);
        if ids.is_empty() {
            self.pools.remove(pool);
        }
        Some(last)
    }
}
