//! The loop that replicates attachments with one peer. It runs on the relay that opened the connection.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use driftwood_net::dialer::Address;
use driftwood_net::random;
use driftwood_net::tls::Trust;
use driftwood_sync::Backoff;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use reqwest::StatusCode;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::peer::{Peer, PeerError};
use super::{Page, Replicator, Reply};
use crate::attachments::{Attachment, AttachmentError, Upload};

/// The maximum number of concurrent file transfers per peer. Each transfer buffers one upload part.
const TRANSFERS_MAX: usize = 4;

/// No further files are listed while this many await a transfer or a retry.
const PENDING_MAX: usize = 2_000;

/// Replication with a peer restarts at this interval, so that the relays compare their full file lists again.
const SESSION_LIFETIME: Duration = Duration::from_hours(1);

const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_mins(10);

/// Replicates attachments with a peer while `linked` is true, that is, while the sync connection to the peer is up.
pub(crate) async fn replicate(
    local: Arc<Replicator>,
    address: Address,
    trust: Option<Trust>,
    mut linked: watch::Receiver<bool>,
) {
    let peer = Peer::new(local, address, trust);
    let mut backoff = Backoff::new(random());
    let mut logged = String::new();
    while linked.wait_for(|linked| *linked).await.is_ok() {
        let session = async {
            // Send an empty request first, so that the peer is authenticated before it receives any document name.
            let epoch = peer.exchange(Vec::new(), None).await?.epoch;
            backoff.reset();
            let session = Session {
                peer: &peer,
                epoch,
                local_epoch: peer.local.epoch(),
                transfers: Semaphore::new(TRANSFERS_MAX),
            };
            if epoch == peer.local.epoch() {
                // The relay has connected to itself. Do nothing: the sync connection's dialer reports this and closes
                // the link.
                std::future::pending::<()>().await;
            }
            tokio::try_join!(session.run(Direction::Pull), session.run(Direction::Push))
        };
        let reason = tokio::select! {
            Err(error) = session => error.to_string(),
            changed = linked.changed() => if changed.is_ok() { continue } else { return },
            () = sleep(SESSION_LIFETIME) => { logged.clear(); continue }
        };
        tokio::select! {
            // The sync connection to the peer has failed too. It logs the cause, so nothing is logged here.
            _ = linked.changed() => continue,
            () = sleep(backoff.next_delay().max(RETRY_DELAY_MIN)) => {}
        }
        if reason != logged {
            tracing::warn!(peer = %peer.address, reason, "cannot replicate attachments; retrying");
            logged = reason;
        }
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Pull,
    Push,
}

/// Attachment replication with one peer, which lasts at most until that peer restarts.
struct Session<'a> {
    peer: &'a Peer,
    epoch: u64,
    local_epoch: u64,
    transfers: Semaphore,
}

impl Session<'_> {
    /// Copies all missing files in one direction. Files are copied concurrently, so a large or failing one does not
    /// block the rest.
    async fn run(&self, direction: Direction) -> Result<Infallible, PeerError> {
        let mut pending = FuturesUnordered::new();
        let mut next_page = Box::pin(self.missing(direction, 0));
        loop {
            tokio::select! {
                page = &mut next_page, if pending.len() < PENDING_MAX => {
                    let Page { files, next } = page?;
                    for file in files {
                        pending.push(self.copy(direction, file));
                    }
                    next_page.set(self.missing(direction, next));
                }
                Some(copied) = pending.next() => copied?,
            }
        }
    }

    /// Returns the sender's next batch of files after sequence number `after`, without those that the receiver already has.
    async fn missing(&self, direction: Direction, after: u64) -> Result<Page, PeerError> {
        let local = &self.peer.local;
        if local.epoch() != self.local_epoch {
            return Err(PeerError::Restarted);
        }
        match direction {
            Direction::Pull => {
                self.record_pull();
                let mut page = self.exchange(Vec::new(), Some(after)).await?.feed;
                page.files.retain(|file| !local.attachments.peer_has(file));
                Ok(page)
            }
            Direction::Push => {
                let mut page = local.page(after).await;
                if !page.files.is_empty() {
                    page.files = self.offer(page.files).await?.missing;
                }
                Ok(page)
            }
        }
    }

    /// Copies one file, retrying with backoff. Fails only if the whole session must restart.
    async fn copy(&self, direction: Direction, file: Attachment) -> Result<(), PeerError> {
        let mut delay = RETRY_DELAY_MIN;
        loop {
            let permit = self.transfers.acquire().await;
            // Boxed, to keep the futures of waiting files small.
            let copied = match direction {
                Direction::Pull => Box::pin(self.pull(&file)).await.map(|()| true),
                Direction::Push => Box::pin(self.push(&file)).await,
            };
            drop(permit);
            match copied {
                Ok(true)
                | Err(
                    // The file may have expired on either relay since it was listed.
                    PeerError::Local(AttachmentError::Purged | AttachmentError::Freed)
                    | PeerError::Refused(StatusCode::GONE),
                ) => return Ok(()),
                Ok(false) | Err(PeerError::Refused(StatusCode::TOO_MANY_REQUESTS)) => {}
                Err(
                    error @ (PeerError::Unreachable(_)
                    | PeerError::Restarted
                    | PeerError::Unauthenticated),
                ) => return Err(error),
                Err(error) => {
                    let (peer, document) = (&self.peer.address, file.document.as_str());
                    tracing::warn!(%peer, document, sha256 = %file.sha256, %error, "cannot replicate an attachment; retrying");
                }
            }
            sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(2 * delay);
        }
    }

    async fn pull(&self, file: &Attachment) -> Result<(), PeerError> {
        let (attachments, upload) = (&self.peer.local.attachments, Upload::by_peer(file.clone()));
        let mut status = attachments.resume(&upload).await?;
        while !status.stored {
            let part = match self.peer.read_part(file, status.offset).await {
                Err(PeerError::Refused(StatusCode::NOT_FOUND)) => return Ok(()),
                part => part?,
            };
            self.record_pull();
            status = attachments.write_part(&upload, status.offset, part).await?;
        }
        Ok(())
    }

    /// Uploads a file to the peer. Returns `false` if the peer still lacks the file but is downloading it itself.
    async fn push(&self, file: &Attachment) -> Result<bool, PeerError> {
        let attachments = &self.peer.local.attachments;
        attachments.check_document(&file.document).await?;
        if attachments.is_freed(&file.document, file.sha256) {
            return Ok(true);
        }
        let reply = self.offer(vec![file.clone()]).await?;
        if reply.pulling {
            return Ok(reply.missing.is_empty());
        }
        let mut status = self.peer.resume(file).await?;
        while !status.stored {
            let part = attachments.store.read_part(file, status.offset).await?;
            attachments
                .metrics
                .attachments
                .sent_bytes
                .inc_by(part.len() as u64);
            status = self.peer.write_part(file, status.offset, part).await?;
        }
        attachments.peer_has(file);
        Ok(true)
    }

    async fn offer(&self, files: Vec<Attachment>) -> Result<Reply, PeerError> {
        self.exchange(files, None).await
    }

    async fn exchange(
        &self,
        offer: Vec<Attachment>,
        after: Option<u64>,
    ) -> Result<Reply, PeerError> {
        let reply = self.peer.exchange(offer, after).await?;
        (reply.epoch == self.epoch && self.peer.local.epoch() == self.local_epoch)
            .then_some(reply)
            .ok_or(PeerError::Restarted)
    }

    fn record_pull(&self) {
        self.peer
            .local
            .recent_pulls()
            .insert(self.epoch, Instant::now());
    }
}
