//! Executes purges, which remove a document from every part of the node.

use driftwood_crdt::ordered::BTreeSet;

use crate::algo::timer::Alarm;
use crate::base::config::{RELAY, Role};
use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::purge_record::{PurgeId, PurgeRecord};
use crate::node::Node;
use crate::protocol::message::{Message, PurgeRecords};
use crate::protocol::output::Output;
use crate::relay::purge;
use crate::relay::purge::MergedPurges;
use crate::replication::opens;
use crate::state::frame_cache::FrameCache;

impl Node {
    /// Handles an operator's command to purge a document or, with `lift`, to allow its name again.
    pub(super) fn request_purge(&mut self, name: &DocumentName, lift: bool) {
        if !RELAY || self.cx.config.role() == Role::Client {
            return;
        }
        let Some(mark) = self.purges.command(&self.cx, name, lift) else {
            return;
        };
        self.merge_purges(vec![mark], None);
    }

    /// Records that storage has completed these purges.
    pub(super) fn purged(&mut self, ids: &[PurgeId]) {
        if !RELAY {
            return;
        }
        let news = self.purges.finish(&self.cx, ids);
        self.merge_purges(news, None);
    }

    /// Merges purge records, executes them, and forwards those that changed.
    fn merge_purges(&mut self, marks: Vec<PurgeRecord>, from: Option<LinkId>) {
        let MergedPurges {
            news,
            answer,
            to_remove,
            lifted,
        } = self.purges.merge(&mut self.cx, marks);
        if !to_remove.is_empty() {
            self.remove_purged(&to_remove);
        }
        let mesh: Vec<LinkId> = self.cx.mesh.iter().copied().collect();
        for link in mesh {
            if Some(link) == from {
                self.purges.send_records(&mut self.cx, link, &answer);
            } else if self.cx.links.get(&link).is_some_and(|it| !it.standby) {
                self.purges.send_records(&mut self.cx, link, &news);
            }
        }
        for name in purge::stored_names(&self.cx, &lifted) {
            if let Some(key) = self.cx.documents.key(&name) {
                self.feed.renumber(&mut self.cx, key);
                opens::open_to_mesh(&mut self.cx, key);
            }
        }
    }

    /// Removes documents from the node and from storage. O(documents).
    fn remove_purged(&mut self, ids: &BTreeSet<PurgeId>) {
        self.cx.frames = FrameCache::default();
        for name in purge::stored_names(&self.cx, ids) {
            if let Some(key) = self.cx.documents.key(&name) {
                self.forget(&name, key);
            }
            self.reassembly.forget(&name);
        }
        let ids = ids.iter().copied().collect();
        self.cx.outputs.push(Output::Purge { ids });
    }

    /// Sends `PURGED` to a document's subscribers and removes it.
    pub(super) fn forget(&mut self, name: &DocumentName, key: DocumentKey) {
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        if let Some(entry) = document.listed.take() {
            self.feed.unlist(name, entry);
        }
        let peers = self.cx.documents.get(key).into_iter();
        let peers = peers.flat_map(|document| &document.peers);
        let peers: Vec<_> = peers
            .map(|(&link, peer)| (link, peer.their_channel, peer.open_sent))
            .collect();
        for &(link, about, open_sent) in &peers {
            if about.is_some() {
                let channel = open_sent.then_some(key);
                let error = (ErrorCode::Purged, about, 0);
                self.cx.outputs.send_error(link, channel, error);
            }
            if open_sent {
                self.cx.outputs.send(link, &Message::Shut { channel: key });
            }
        }
        for (link, ..) in peers {
            self.leave(link, key);
        }
        self.cx.timers.set(Alarm::Document(key), None);
        self.admission.resize(&mut self.cx, key, |_| 0);
        self.cx.documents.remove(key);
    }

    pub(super) fn on_marks(&mut self, link: LinkId, told: PurgeRecords) {
        let Some(session) = self.cx.mesh_link(link) else {
            return;
        };
        let is_call = session.relay.replace(told.relay).is_none() && !session.dialled;
        if is_call && !self.cx.callers.contains(&told.relay) {
            self.cx.callers.push(told.relay);
        }
        self.purges.meet(told.relay);
        if !told.marks.is_empty() {
            return self.merge_purges(told.marks, Some(link));
        }
        self.purges.compare(&mut self.cx, link, told.digest);
    }
}
