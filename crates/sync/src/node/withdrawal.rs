//! A client's side of giving up a refused change: it stops the upload, withdraws the change, and downloads the document without it.

use std::sync::Arc;

use driftwood_crdt::{Delta, Dot, VersionVector};

use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::control::Control;
use crate::protocol::event::Event;
use crate::protocol::message::Message;
use crate::protocol::output::Output;
use crate::replication::{catch_up, transfer, uplink};
use crate::state::header_compression::HeaderTable;
use crate::state::peer::Withdrawal;

impl Node {
    /// Stops uploading a document, and asks each connected relay not to accept any of `dots` that it lacks. With no dots, this
    /// only asks for their versions. [`Event::Withdrawn`] follows, unless a link or the document closes first.
    ///
    /// The upload rests until [`Self::resume_upload`], or until the document is opened anew.
    pub fn withdraw(
        &mut self,
        now: Time,
        document: &DocumentName,
        dots: &[Dot],
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        for (link, channel) in self.subscriptions(document) {
            transfer::end_transfer(&mut self.cx, link, channel);
            if let Some(peer) = self.cx.peer_mut(link, channel) {
                (peer.theirs, peer.headers_sent) = (None, HeaderTable::default());
                peer.subscription.get_or_insert_default().withdrawal = Some(Withdrawal::Asked);
            }
            let dots = dots.to_vec();
            let frame = Control::Withdraw { channel, dots }.encode();
            self.cx.outputs.send_frame(link, Some(channel), frame);
        }
        self.finish_call()
    }

    /// After [`Event::Withdrawn`], has the relay with the most changes send the whole document, as [`Event::Downloaded`].
    pub fn download_again(
        &mut self,
        now: Time,
        document: &DocumentName,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        let answered = self.subscriptions(document).into_iter().filter_map(|it| {
            match self.cx.peer_mut(it.0, it.1)?.withdrawal()? {
                Withdrawal::Answered(version) => {
                    Some((version.ahead_of(&VersionVector::new()), it))
                }
                _ => None,
            }
        });
        if let Some((_, (link, channel))) = answered.max() {
            self.set_withdrawal(
                link,
                channel,
                Some(Withdrawal::Downloading(VersionVector::new())),
            );
            let version = VersionVector::new();
            let frame = Message::Gap { channel, version }.encode();
            self.cx.outputs.send_frame(link, Some(channel), frame);
        }
        self.finish_call()
    }

    /// Ends a withdrawal. With a `refusal`, or if a relay has not answered, the upload is retried later. Otherwise it continues at once.
    pub fn resume_upload(
        &mut self,
        now: Time,
        document: &DocumentName,
        refusal: Option<ErrorCode>,
    ) -> impl Iterator<Item = Output> + '_ {
        self.cx.start_call(now);
        for (link, key) in self.subscriptions(document) {
            match (self.set_withdrawal(link, key, None), refusal) {
                (None, _) => {}
                (Some(Withdrawal::Answered(version)), None) => {
                    if let Some(peer) = self.cx.peer_mut(link, key) {
                        (peer.refused, peer.theirs) = (None, Some(version.into()));
                    }
                    catch_up::schedule(&mut self.cx, link, key);
                }
                (Some(_), _) => {
                    let code = refusal.unwrap_or(ErrorCode::RULE_REFUSED);
                    uplink::retry_later(&mut self.cx, link, key, code);
                }
            }
        }
        self.finish_call()
    }

    /// Returns whether a connected relay takes part in a [withdrawal](Self::withdraw).
    pub fn is_withdrawing(&self, document: &DocumentName) -> bool {
        uplink::relay_peers(&self.cx, document).any(|it| it.withdrawal().is_some())
    }

    pub(super) fn on_withdrawn(&mut self, link: LinkId, key: DocumentKey, version: VersionVector) {
        let peer = self.cx.peer_mut(link, key);
        if peer.is_none_or(|it| it.withdrawal() != Some(&Withdrawal::Asked)) {
            return;
        }
        self.set_withdrawal(link, key, Some(Withdrawal::Answered(version)));
        let Some(document) = self.cx.documents.get(key) else {
            return;
        };
        let mut version = VersionVector::new();
        for withdrawal in document.peers.values().filter_map(|it| it.withdrawal()) {
            let Withdrawal::Answered(theirs) = withdrawal else {
                return;
            };
            version.merge(theirs);
        }
        let document = document.name.clone();
        self.cx.events.push(Event::Withdrawn { document, version });
    }

    /// Reports a relay's delta if it continues the download that [`Self::download_again`] has started. Deltas that were sent
    /// before the request are not part of it.
    pub(super) fn pass_download(&mut self, link: LinkId, key: DocumentKey, delta: &Arc<[u8]>) {
        let Some(document) = self.cx.documents.get_mut(key) else {
            return;
        };
        let uplink = (document.peers.get_mut(&link)).and_then(|it| it.subscription.as_mut());
        if let Some(Withdrawal::Downloading(version)) = uplink.and_then(|it| it.withdrawal.as_mut())
            && let Ok((from, to)) = Delta::span(delta)
            && version.includes(&from)
        {
            version.merge(&to);
            let (document, delta) = (document.name.clone(), Arc::clone(delta));
            self.cx.events.push(Event::Downloaded { document, delta });
        }
    }

    /// Returns the earlier value.
    fn set_withdrawal(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        withdrawal: Option<Withdrawal>,
    ) -> Option<Withdrawal> {
        let uplink = self.cx.peer_mut(link, key)?.subscription.as_mut()?;
        std::mem::replace(&mut uplink.withdrawal, withdrawal)
    }

    /// The links to the relays that have opened a document, each with the document's key.
    fn subscriptions(&self, name: &DocumentName) -> Vec<(LinkId, DocumentKey)> {
        let found = self
            .cx
            .documents
            .key(name)
            .zip(self.cx.documents.by_name(name));
        let Some((key, document)) = found else {
            return Vec::new();
        };
        let peers = document.peers.iter();
        let open =
            peers.filter(|&(&link, it)| it.their_channel.is_some() && self.cx.is_uplink(link));
        open.map(|(&link, _)| (link, key)).collect()
    }
}
