//! The exchange between a relay of a mesh and the *keeper*, the one relay that stores the history.
//!
//! The other relays see who uploads their clients' changes, and report those credits to `POST /api/history/peer`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use driftwood_crdt::{ReplicaId, VersionVector};
use driftwood_net::dialer::Address;
use driftwood_net::tls::Trust;
use driftwood_net::{http, random, secret};
use driftwood_sync::{Credit, DocumentName, PurgeId, RelayId};
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::History;
use super::error::{HistoryError, Result};
use crate::attachments::Sha256;
use crate::attachments::replication::PEER_HEADER;
use crate::pipeline::edits::Credits;
use crate::util::http_client::{FetchError, body};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// A report waits this long, so that its changes reach the keeper first.
const REPORT_DELAY: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// All credits are reported again at this interval, in case the keeper was restored from a backup.
const REPEAT_INTERVAL: Duration = Duration::from_hours(6);

/// These limits keep a request and its reply under 1 MiB.
const CREDIT_BYTES_MAX: usize = 128 << 10;
const FILES_MAX: usize = 4_096;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PeerRequest {
    /// The encoded credits of each document.
    pub(crate) credits: BTreeMap<String, Vec<String>>,
    /// A document, and the version that the keeper must have before it answers, in Base64.
    pub(crate) awaited: Option<(String, String)>,
    /// The files to look for in the history of the awaited document.
    pub(crate) files: BTreeSet<Sha256>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct PeerReply {
    /// The documents that the keeper does not have yet. It has not stored their credits.
    pub(crate) missing: Vec<String>,
    /// The files to which no version refers.
    pub(crate) unreferenced: BTreeSet<Sha256>,
}

/// The client of the keeper.
pub(crate) struct Keeper {
    address: Address,
    client: Client,
    token_file: Option<PathBuf>,
    /// Identifies this relay in its credits.
    source: u64,
}

async fn blocking<T: Send + 'static>(
    history: &Arc<History>,
    work: impl FnOnce(&History) -> Result<T> + Send + 'static,
) -> Result<T> {
    let history = Arc::clone(history);
    let done = spawn_blocking(move || work(&history)).await;
    done.unwrap_or_else(|_| Err(HistoryError::Keeper("the relay is shutting down".into())))
}

impl Keeper {
    pub(crate) fn new(
        address: Address,
        trust: Option<Trust>,
        token_file: Option<PathBuf>,
        relay: RelayId,
    ) -> Self {
        Self {
            client: http::client(&address, trust),
            address,
            token_file,
            source: relay.0.max(1),
        }
    }

    /// Starts a request to the keeper. `route` begins with `/api`.
    pub(crate) fn request(&self, method: Method, route: &str) -> RequestBuilder {
        let request = self
            .client
            .request(method, self.address.http_base() + route);
        request.header(PEER_HEADER, "1").timeout(REQUEST_TIMEOUT)
    }

    pub(crate) fn unreachable(cause: impl Into<FetchError>) -> HistoryError {
        let cause = cause.into();
        HistoryError::Keeper(format!(
            "the relay that keeps the history cannot be used ({cause}); see --history-at"
        ))
    }

    async fn exchange(&self, request: &PeerRequest) -> Result<PeerReply> {
        let text = serde_json::to_vec(request).expect("strings serialize to JSON");
        let mut request = self.request(Method::POST, "/api/history/peer").body(text);
        if let Some(token) = self
            .token_file
            .as_ref()
            .and_then(|it| secret::read(it).ok())
        {
            request = request.bearer_auth(token);
        }
        let response = request.send().await.map_err(Self::unreachable)?;
        let problem = match response.status() {
            StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED => {
                "it has no --history for the document"
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                "it refuses this relay's --peer-token"
            }
            StatusCode::SERVICE_UNAVAILABLE => {
                "it is busy, or has not received the latest changes yet"
            }
            _ => {
                let reply = body(response).await.map_err(Self::unreachable)?;
                return serde_json::from_slice(&reply)
                    .map_err(|it| Self::unreachable(FetchError(it.to_string())));
            }
        };
        Err(Self::unreachable(FetchError(problem.into())))
    }

    /// Sends credits, and returns the documents that the keeper lacks.
    async fn report(&self, credits: &Credits) -> Result<BTreeSet<String>> {
        let mut missing = BTreeSet::new();
        for request in self.requests(credits) {
            missing.extend(self.exchange(&request).await?.missing);
        }
        Ok(missing)
    }

    fn requests(&self, credits: &Credits) -> Vec<PeerRequest> {
        let (mut requests, mut bytes) = (Vec::<PeerRequest>::new(), CREDIT_BYTES_MAX);
        for (name, credits) in credits {
            for mut credit in credits.iter().cloned() {
                if bytes >= CREDIT_BYTES_MAX {
                    requests.push(PeerRequest::default());
                    bytes = 0;
                }
                credit.source = self.source;
                let text = credit.encode().to_string();
                bytes += name.as_str().len() + text.len();
                let request = requests.last_mut().expect("a request was added");
                request
                    .credits
                    .entry(name.to_string())
                    .or_default()
                    .push(text);
            }
        }
        requests
    }

    /// Waits until the keeper has this relay's changes and credits of a document. Returns those of `files` to which no version refers.
    pub(crate) async fn catch_up(
        &self,
        history: &Arc<History>,
        name: &DocumentName,
        files: BTreeSet<Sha256>,
    ) -> Result<BTreeSet<Sha256>> {
        let document = name.clone();
        let own = blocking(history, move |it| {
            Ok((it.version(&document)?, it.credits(&document)?))
        });
        let (version, mut credits) = own.await?;
        let (mut files, mut unreferenced) = (files.into_iter().peekable(), BTreeSet::new());
        loop {
            let request = PeerRequest {
                credits: BTreeMap::new(),
                awaited: Some((name.to_string(), BASE64_STANDARD.encode(version.encode()))),
                files: files.by_ref().take(FILES_MAX).collect(),
            };
            unreferenced.extend(self.exchange(&request).await?.unreferenced);
            if files.peek().is_none() {
                break;
            }
        }
        credits.retain(|it| it.source == 0);
        self.report(&[(name.clone(), credits)].into()).await?;
        Ok(unreferenced)
    }

    /// Reports the stored credits, and then each new one. Never returns.
    pub(super) async fn report_for_ever(&self, history: &Arc<History>) {
        let (mut repeat_at, mut pause, mut has_failed) = (Instant::now(), REPORT_DELAY, false);
        loop {
            sleep(pause).await;
            if Instant::now() >= repeat_at
                && blocking(history, History::queue_all_credits).await.is_ok()
            {
                repeat_at = Instant::now() + REPEAT_INTERVAL;
            }
            let mut credits = history.edits.take_credits();
            let reported = self.report(&credits).await;
            match &reported {
                Ok(missing) => credits.retain(|name, _| missing.contains(name.as_str())),
                Err(error) if !has_failed => {
                    tracing::warn!(%error, "cannot report the authors of changes; retrying");
                }
                Err(_) => {}
            }
            has_failed = reported.is_err();
            if credits.is_empty() {
                pause = REPORT_DELAY;
                let _ = timeout(REPEAT_INTERVAL, history.edits.has_credits.notified()).await;
            } else {
                pause = (2 * pause).min(RETRY_PAUSE_MAX);
                let _ = blocking(history, |it| {
                    it.queue_again(credits);
                    Ok(())
                })
                .await;
            }
        }
    }
}

impl PeerRequest {
    pub(crate) fn awaited_version(text: &str) -> Option<VersionVector> {
        VersionVector::decode(&BASE64_STANDARD.decode(text).ok()?).ok()
    }
}

impl History {
    fn queue_all_credits(&self) -> Result<()> {
        // These include the queued ones, which would otherwise pile up while the keeper is away.
        let mut all = self.edits.take_credits();
        let owners = self.store.owners();
        for owner in owners
            .iter()
            .flatten()
            .filter(|it| self.settings.covers(&it.document))
        {
            let credit = Credit::decode(&owner.principal).filter(|it| it.source == 0);
            all.entry(owner.document.clone())
                .or_default()
                .extend(credit);
        }
        for (name, mut credits) in all {
            credits.sort_unstable();
            credits.dedup();
            self.edits.report_later(name, credits);
        }
        Ok(owners.map(drop)?)
    }

    /// Queues credits for another attempt, unless their document was purged.
    fn queue_again(&self, all: Credits) {
        for (name, credits) in all {
            if !matches!(self.store.document(&name), Ok(None)) {
                self.edits.report_later(name, credits);
            }
        }
    }

    /// Stores another relay's credits durably. Returns the documents that this relay does not have yet.
    pub(crate) fn add_credits(&self, all: Vec<(DocumentName, Vec<Credit>)>) -> Result<Vec<String>> {
        let (mut missing, mut has_written) = (Vec::new(), false);
        for (name, credits) in all {
            let _lock = self.lock(PurgeId::of(&name));
            if self.version(&name).unwrap_or_default().is_empty() {
                missing.push(name.to_string());
                continue;
            }
            let mut known: BTreeSet<Credit> = self.credits(&name)?.into_iter().collect();
            for credit in credits.into_iter().filter(|it| it.source != 0) {
                let text = credit.encode();
                if known.insert(credit) {
                    self.store.bind(&name, ReplicaId::new(random()), &text)?;
                    has_written = true;
                }
            }
        }
        if has_written {
            self.store.flush()?;
        }
        Ok(missing)
    }
}
