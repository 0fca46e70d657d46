//! A client's view of one document on one relay: access, download progress and upload retries.

use std::time::Duration;

use crate::base::error::ErrorCode;
use crate::base::ids::{DocumentKey, DocumentName, LinkId};
use crate::base::rights::Right;
use crate::base::time::Time;
use crate::node::Node;
use crate::protocol::event::Event;
use crate::protocol::input::LinkKind;
use crate::state::document::Peer;

/// The least number of bytes between two [`Event::Progress`].
const PROGRESS_STEP_BYTES: u64 = 32 << 10;

/// A refused upload is retried this long after the refusal if the document has changed on this device.
const RETRY_AFTER_CHANGE: Duration = Duration::from_secs(1);

/// The same after a change from a relay. Busy collaborators must not cause an upload every second.
const RETRY_AFTER_REMOTE_CHANGE: Duration = Duration::from_secs(30);

/// Otherwise the delay doubles between these bounds: room may appear elsewhere under a quota.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(crate) struct UplinkState {
    right: Option<Right>,
    download: Download,
    /// Set from `UNDELIVERABLE` until the next Status.
    pub(crate) undeliverable: bool,
    refused_at: Time,
    retry_delay: Duration,
    pub(crate) retry_at: Option<Time>,
}

/// Byte counts of the initial download.
#[derive(Debug, Default)]
struct Download {
    /// Of the deltas that have arrived whole.
    complete: u64,
    /// The same plus the parts of the current delta.
    received: u64,
    total: u64,
    reported: u64,
}

impl UplinkState {
    /// Ends the initial download. Returns the last progress event, if there were earlier ones.
    pub(crate) fn finish_download(&mut self, name: &DocumentName) -> Option<Event> {
        let Download {
            received, reported, ..
        } = std::mem::take(&mut self.download);
        (reported > 0).then(|| Event::Progress {
            document: name.clone(),
            received,
            total: received,
        })
    }
}

impl Node {
    /// The highest access that a connected relay has stated for a document. `None` if there is no
    /// access, no connection, or no relay that speaks protocol version 3.
    pub fn access(&self, document: &DocumentName) -> Option<Right> {
        self.relay_parties(document)
            .filter_map(|it| it.subscription.as_ref()?.right)
            .max()
    }

    /// Whether this client holds everything that a connected relay had when it opened the document.
    pub fn is_synced(&self, document: &DocumentName) -> bool {
        self.relay_parties(document).any(|peer| peer.synced)
    }

    /// Bytes received, and estimated bytes in all, while the initial download from a relay runs.
    pub fn download_progress(&self, document: &DocumentName) -> Option<(u64, u64)> {
        let loading = self
            .relay_parties(document)
            .filter(|it| it.target.is_some());
        let downloads = loading.filter_map(|it| Some(&it.subscription.as_ref()?.download));
        downloads
            .filter(|it| it.total > 0)
            .map(|it| (it.received, it.total))
            .max()
    }

    fn relay_parties(&self, document: &DocumentName) -> impl Iterator<Item = &Peer> {
        let peers = self
            .documents
            .by_name(document)
            .into_iter()
            .flat_map(|it| &it.peers);
        peers
            .filter(|(&link, _)| self.is_uplink(link))
            .map(|(_, peer)| &**peer)
    }

    pub(crate) fn is_uplink(&self, link: LinkId) -> bool {
        self.links
            .get(&link)
            .is_some_and(|it| it.kind == LinkKind::Up)
    }

    pub(crate) fn on_status(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        right: Option<Right>,
        bytes: u64,
    ) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let Some(peer) = document.peers.get_mut(&link) else {
            return;
        };
        peer.synced &= right.is_some();
        let subscription = peer.subscription.get_or_insert_default();
        if document.version.is_empty() {
            subscription.download.total = bytes.max(subscription.download.received);
        }
        let recovered = right.is_some() && std::mem::take(&mut subscription.undeliverable);
        if recovered {
            peer.target
                .get_or_insert_default()
                .merge(&document.elsewhere);
        }
        if std::mem::replace(&mut subscription.right, right) != right || right.is_none() {
            self.events.push(Event::Access {
                document: document.name.clone(),
                link,
                right,
            });
        }
        if recovered {
            self.check_synced_soon(key);
        }
    }

    /// Records that `held` of a delta's `length` bytes have arrived.
    pub(crate) fn count_download(
        &mut self,
        link: LinkId,
        key: DocumentKey,
        held: u64,
        length: u64,
    ) {
        if !self.is_uplink(link) {
            return;
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let Some(peer) = document
            .peers
            .get_mut(&link)
            .filter(|it| it.target.is_some())
        else {
            return;
        };
        let download = &mut peer.subscription.get_or_insert_default().download;
        download.received = download.received.max(download.complete + held);
        download.total = download.total.max(download.complete + length);
        if held == length {
            download.complete += length;
        }
        if download.received >= download.reported + PROGRESS_STEP_BYTES {
            download.reported = download.received;
            self.events.push(Event::Progress {
                document: document.name.clone(),
                received: download.received,
                total: download.total,
            });
        }
    }

    /// Handles an error that may go away without a reconnect.
    pub(crate) fn retry_later(&mut self, link: LinkId, key: DocumentKey, code: ErrorCode) {
        let now = self.now;
        if code != ErrorCode::UNDELIVERABLE {
            self.refused_there(link, key, code);
        }
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        // The retry must encode the current state, which may include a deletion.
        document.begun = None;
        let Some(peer) = document.peers.get_mut(&link) else {
            return;
        };
        peer.synced &= code != ErrorCode::UNDELIVERABLE;
        let subscription = peer.subscription.get_or_insert_default();
        subscription.undeliverable |= code == ErrorCode::UNDELIVERABLE;
        if subscription.retry_at.is_none() {
            subscription.retry_delay =
                (subscription.retry_delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
            subscription.refused_at = now;
            subscription.retry_at = Some(now + subscription.retry_delay);
        }
        self.arm_document(key);
    }

    /// Brings refused uploads forward, because a change to the document may have made room.
    pub(crate) fn retry_soon(&mut self, key: DocumentKey, from_relay: bool) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let mut moved = false;
        for peer in document.peers.values_mut().filter(|it| it.theirs.is_none()) {
            if let Some(subscription) = peer
                .subscription
                .as_mut()
                .filter(|it| it.retry_at.is_some())
            {
                moved = true;
                if from_relay {
                    let at = subscription.refused_at + RETRY_AFTER_REMOTE_CHANGE;
                    subscription.retry_at = subscription.retry_at.min(Some(at));
                    continue;
                }
                subscription.retry_at = Some(subscription.refused_at + RETRY_AFTER_CHANGE);
                subscription.retry_delay = Duration::ZERO;
                // The relay has not judged the changed document yet.
                peer.refused = None;
            }
        }
        if moved {
            self.arm_document(key);
        }
    }

    /// Repeats the Open on each link whose retry is due.
    pub(crate) fn retry_due(&mut self, key: DocumentKey) {
        let Some(document) = self.documents.get_mut(key) else {
            return;
        };
        let mut due = Vec::new();
        for (&link, peer) in &mut document.peers {
            let retry = peer
                .subscription
                .as_mut()
                .and_then(|it| it.retry_at.take_if(|at| self.now >= *at));
            if retry.is_some() && (peer.theirs.is_none() || !peer.synced) {
                due.push(link);
            }
        }
        for link in due {
            self.send_open(link, key);
        }
    }
}
