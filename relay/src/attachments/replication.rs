//! Replicates attachments between linked relays, over HTTP.
//!
//! Each relay has a *feed*: the list of its files in order of arrival. Only the relay that opened the link has the
//! other's address, so it drives both directions. It reads the peer's feed and pulls the files that it lacks. It also
//! offers its own feed and pushes the files that the peer lacks. A copied file is added to the receiver's feed, so it
//! reaches every relay of a connected mesh. Feed positions are valid for one process, identified by an *epoch*; after a
//! restart, the relays compare their whole lists.

mod peer;
mod session;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use driftwood_net::{random, secret};
use serde::{Deserialize, Serialize};

pub(crate) use self::session::replicate;
use super::{Attachment, Attachments, POLL_TIMEOUT};
use crate::access::Access;

/// Marks a request from a peer. The `Sec-` prefix keeps browsers from sending it.
pub(crate) const PEER_HEADER: &str = "sec-driftwood-peer";
pub(crate) const OFFSET_HEADER: &str = "upload-offset";

/// The maximum number of files listed in one message. Even with the longest escaped names, the message stays under 1 MiB.
const PAGE_FILES: usize = 500;

/// The body of `POST /api/attachments/exchange`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    epoch: u64,
    /// Files that the caller has.
    offer: Vec<Attachment>,
    /// If set, the responder lists the files that it stored after this sequence number, and long-polls if there are none yet.
    after: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    epoch: u64,
    /// The responding relay's peer token, which authenticates it to the caller.
    token: Option<String>,
    /// The offered files that the responder lacks.
    missing: Vec<Attachment>,
    /// Whether the responder also connects to the caller and will download the missing files itself. The caller then
    /// need not upload them.
    pulling: bool,
    feed: Page,
}

#[derive(Default, Serialize, Deserialize)]
struct Page {
    files: Vec<Attachment>,
    next: u64,
}

/// This relay's attachment replication state, shared by all peers.
pub(crate) struct Replicator {
    pub(crate) attachments: Arc<Attachments>,
    first_epoch: u64,
    access: Option<Arc<Access>>,
    token_file: Option<PathBuf>,
    /// The time of the latest successful download from each peer, keyed by the ID of the peer's process (its epoch).
    pulls: Mutex<BTreeMap<u64, Instant>>,
}

impl Replicator {
    pub(crate) fn new(
        attachments: Arc<Attachments>,
        access: Option<Arc<Access>>,
        token_file: Option<PathBuf>,
    ) -> Self {
        Self {
            attachments,
            first_epoch: random(),
            access,
            token_file,
            pulls: Mutex::default(),
        }
    }

    /// Identifies this process. It also changes when a file is wanted again, which restarts every comparison.
    fn epoch(&self) -> u64 {
        let comparisons = self.attachments.catalog().comparisons;
        self.first_epoch.wrapping_add(comparisons)
    }

    /// Answers a peer's replication request. With authentication on, the HTTP handler must first verify that the sender
    /// is a relay.
    pub(crate) async fn answer(&self, mut request: Request) -> Reply {
        request
            .offer
            .retain(|file| request.epoch != self.epoch() && !self.attachments.peer_has(file));
        let feed = match request.after {
            Some(after) => self.page(after).await,
            None => Page::default(),
        };
        Reply {
            epoch: self.epoch(),
            token: self.access.as_ref().and_then(|_| self.token()),
            missing: request.offer,
            pulling: self.recent_pulls().contains_key(&request.epoch),
            feed,
        }
    }

    /// Returns the next batch of files stored after sequence number `after`. Long-polls if there are none yet.
    async fn page(&self, after: u64) -> Page {
        let comparisons = self.attachments.catalog().comparisons;
        self.attachments
            .poll(|it| it.after(after).next().is_some() || it.comparisons != comparisons)
            .await;
        let mut page = Page {
            files: Vec::new(),
            next: after,
        };
        for (&sequence, file) in self.attachments.catalog().after(after).take(PAGE_FILES) {
            page.files.push(file.clone());
            page.next = sequence;
        }
        page
    }

    /// Reads the peer token on each use, because the file can be replaced. Read errors are ignored here: the file
    /// watcher logs them.
    fn token(&self) -> Option<String> {
        secret::read(self.token_file.as_ref()?).ok()
    }

    fn recent_pulls(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        let mut pulls = self.pulls.lock().unwrap_or_else(PoisonError::into_inner);
        pulls.retain(|_, time| time.elapsed() < 2 * POLL_TIMEOUT);
        pulls
    }
}
