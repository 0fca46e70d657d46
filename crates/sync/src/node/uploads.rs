//! The relay's side of `Upload` messages.
//!
//! Each document takes the path of an `Open`, a `Delta` and a `Shut` message, so every check applies to it. The relay drops its
//! replies, and sends one answer when all documents are durable or declined. It declines whatever would need a reply, and the
//! client then opens that document.

use std::collections::VecDeque;
use std::time::Duration;

use driftwood_crdt::{Delta, VersionVector};

use crate::base::error::ErrorCode;
use crate::base::ids::{Channel, DocumentName, LinkId};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::message::Message;
use crate::protocol::workspace::{DocumentUpload, WorkspaceMessage};
use crate::relay::ownership;
use crate::state::link_access::ParkedOpen;

/// A link may have this many documents and bytes in unanswered uploads. The relay declines a message beyond that.
const DOCUMENTS_MAX: usize = 1_024;
const BYTES_MAX: usize = 2 << 20;
/// A document that is not durable after this time is declined.
const WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Entry {
    channel: Channel,
    upload: DocumentUpload,
    /// The client's version. `None` once the document is declined.
    version: Option<VersionVector>,
}

/// One unanswered message.
#[derive(Debug)]
struct Request {
    channel: Channel,
    count: usize,
    bytes: usize,
    due: Time,
    /// The documents whose `Open` waits for an access decision or the shared store.
    opening: VecDeque<Entry>,
    /// The documents whose delta has been passed on.
    storing: VecDeque<Entry>,
    digests: Vec<Option<u64>>,
}

/// The unanswered messages of one link.
#[derive(Debug, Default)]
pub(super) struct Requests(Vec<Request>);

impl Requests {
    fn has_channel(&self, channel: Channel) -> bool {
        (self.0.iter()).any(|it| channel.wrapping_sub(it.channel) < it.count as u64)
    }

    fn has_room(&self, count: usize, bytes: usize) -> bool {
        let sum = |of: fn(&Request) -> usize| self.0.iter().map(of).sum::<usize>();
        sum(|it| it.count) + count <= DOCUMENTS_MAX && sum(|it| it.bytes) + bytes <= BYTES_MAX
    }
}

impl Node {
    pub(super) fn on_upload(
        &mut self,
        link: LinkId,
        (first, documents): (Channel, Vec<DocumentUpload>),
        bytes: usize,
    ) {
        let count = documents.len();
        if self.cx.user(link).is_none() || first.checked_add(count as u64).is_none() {
            return self.fail(link, ErrorCode::BadFrame, 0);
        }
        let requests = self.incoming_uploads.get(&link);
        if !requests.is_none_or(|it| it.has_room(count, bytes)) {
            return self.answer_upload(link, first, vec![None; count]);
        }
        let mut opening = VecDeque::new();
        for (channel, upload) in (first..).zip(documents) {
            let delta = upload.delta.clone();
            if !self.within_rate(link, Some(&Message::Delta { channel, delta }), 0) {
                return;
            }
            let version = self.open_for_upload(link, channel, &upload);
            opening.push_back(Entry {
                channel,
                upload,
                version,
            });
        }
        let requests = self.incoming_uploads.entry(link).or_default();
        requests.0.push(Request {
            channel: first,
            count,
            bytes,
            due: self.cx.now + WAIT_MAX,
            opening,
            storing: VecDeque::new(),
            digests: Vec::new(),
        });
    }

    /// Returns the client's version, unless the document is declined.
    fn open_for_upload(
        &mut self,
        link: LinkId,
        channel: Channel,
        upload: &DocumentUpload,
    ) -> Option<VersionVector> {
        let (name, own) = (&upload.name, upload.own);
        let (_, mut version) = Delta::span(&upload.delta).ok()?;
        version.merge(&upload.since);
        // A forged ID would end the connection, and the client could not tell which document has caused that.
        let mut writer = self.cx.documents.key(name).zip(own).into_iter();
        if writer.any(|(key, own)| ownership::is_forged(&self.cx, link, key, own)) {
            return None;
        }
        self.open_within_budget(link, name, ParkedOpen::new(channel, version.clone(), own));
        Some(version)
    }

    /// Continues the uploads. It runs at the end of every call, and looks only at the first unfinished document of each message.
    pub(super) fn advance_uploads(&mut self) {
        if self.incoming_uploads.is_empty() {
            return;
        }
        let mut all = std::mem::take(&mut self.incoming_uploads);
        for (&link, requests) in &mut all {
            for request in &mut requests.0 {
                let is_late = self.cx.now >= request.due;
                let is_ready = |it: &Entry, node: &Self| is_late || !node.is_parked(link, it);
                while let Some(mut entry) = pop_if(&mut request.opening, |it| is_ready(it, self)) {
                    self.pass_delta(link, &mut entry);
                    request.storing.push_back(entry);
                }
            }
        }
        let documents = &self.cx.documents;
        self.cx.outputs.drop_frames(&|link, key| {
            let channel = || documents.get(key)?.peers.get(&link)?.their_channel;
            (all.get(&link)).is_some_and(|it| channel().is_some_and(|own| it.has_channel(own)))
        });
        for (&link, requests) in &mut all {
            requests.0.retain_mut(|it| !self.finish_upload(link, it));
        }
        all.retain(|link, it| !it.0.is_empty() && self.cx.links.contains_key(link));
        self.incoming_uploads = all;
    }

    fn is_parked(&self, link: LinkId, entry: &Entry) -> bool {
        let (name, session) = (&entry.upload.name, self.cx.links.get(&link));
        // A refused `Open` stays parked too.
        session.and_then(|it| it.access.as_ref()).is_some_and(|it| {
            it.parked_channel(name) == Some(entry.channel) && it.decided.get(name) != Some(&None)
        })
    }

    /// Passes on a delta if it is all news. Otherwise the relay may have other changes under the same dots, or have lost some.
    fn pass_delta(&mut self, link: LinkId, entry: &mut Entry) {
        let (channel, DocumentUpload { since, delta, .. }) = (entry.channel, &entry.upload);
        let key = self.cx.key_of(link, channel);
        let ours = key.and_then(|key| self.cx.documents.get(key));
        let is_news = ours
            .zip(entry.version.as_ref())
            .is_some_and(|(ours, theirs)| {
                let mut changed = theirs.difference(since);
                ours.version.includes(since)
                    && changed.all(|(replica, _)| ours.version.get(replica) == since.get(replica))
            });
        if is_news {
            let delta = delta.clone();
            self.dispatch_within_budget(link, Message::Delta { channel, delta });
        } else {
            entry.version = None;
        }
    }

    /// Closes the documents that are durable or declined. Returns whether that has ended the request.
    fn finish_upload(&mut self, link: LinkId, request: &mut Request) -> bool {
        while let Some(entry) = request.storing.front() {
            let (name, channel) = (&entry.upload.name, entry.channel);
            let key = self.cx.key_of(link, channel);
            let mut digest = None;
            let ours = key.and_then(|key| self.cx.documents.get(key));
            if let Some((ours, theirs)) = ours.zip(entry.version.as_ref()) {
                let is_coming = ours.version.includes(theirs) || self.is_held(link, name);
                if ours.durable.includes(theirs) {
                    digest = Some(ours.durable.digest());
                } else if is_coming && self.cx.now < request.due {
                    return false;
                }
            }
            request.digests.push(digest);
            request.storing.pop_front();
            self.dispatch_within_budget(link, Message::Shut { channel });
        }
        let has_ended = request.opening.is_empty();
        if has_ended {
            self.answer_upload(link, request.channel, std::mem::take(&mut request.digests));
        }
        has_ended
    }

    /// Returns whether a delta of this link waits until the I/O layer has measured, checked or judged it.
    fn is_held(&self, link: LinkId, name: &DocumentName) -> bool {
        (self.admission.held_peer(name)).is_some_and(|(sender, _)| sender == link)
            || (self.cx.documents.key(name)).is_some_and(|key| self.verdicts.holds(link, key))
    }

    fn answer_upload(&mut self, link: LinkId, channel: Channel, digests: Vec<Option<u64>>) {
        if self.cx.links.contains_key(&link) {
            // The uploader's new entries can share a frame with the answer.
            self.listings.push_now(&mut self.cx, &self.purges, link);
            let answer = WorkspaceMessage::Uploaded { channel, digests };
            self.cx.outputs.send_workspace(link, &answer);
        }
    }
}

fn pop_if(entries: &mut VecDeque<Entry>, is_due: impl Fn(&Entry) -> bool) -> Option<Entry> {
    entries.front().filter(|it| is_due(it))?;
    entries.pop_front()
}
