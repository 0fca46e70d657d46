//! Notifies an HTTP endpoint of changed and purged documents.
//!
//! Names are batched for a second, signed, and retried until the endpoint accepts them. Pending names form a set, so a
//! long outage costs one entry per document. They are lost on a restart; the receiver can catch up from the document
//! listing. A batch that the endpoint rejects as too large is requeued and sent in smaller batches.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_net::{clock, random};
use driftwood_sync::{Backoff, DocumentName};
use reqwest::{Method, RequestBuilder, StatusCode, header};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::auth::{KeyError, Signer};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::traces::{Operation, Parent, Timing};
use crate::util::http_client::{Endpoint, FetchError, Outbound};

/// How long the names of changed documents are collected before they are sent in one request.
const WINDOW: Duration = Duration::from_secs(1);

/// The maximum number of document names in one request.
const BATCH_MAX: usize = 1_000;

/// The maximum size of a request body. It is below common server limits, such as the 100 KiB default of Express.js.
const BODY_BYTES_MAX: usize = 64 << 10;

type Batch = Vec<(DocumentName, ChangeKind)>;

/// A document's latest event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// The document has changed.
    New,
    /// The document was purged.
    Purged,
}

/// The documents with a pending notification.
#[derive(Default)]
pub(crate) struct Changed {
    names: Mutex<BTreeMap<DocumentName, ChangeKind>>,
    news: Notify,
}

impl Changed {
    pub(crate) fn note(&self, document: &DocumentName, became: ChangeKind) {
        if self.names().insert(document.clone(), became).is_none() {
            self.news.notify_one();
        }
    }

    /// Takes the next batch in round-robin order, so that busy documents cannot starve others.
    /// Its body has at most `bytes_max` bytes, unless it has only one name.
    fn take(&self, last: Option<&DocumentName>, bytes_max: usize) -> Batch {
        let mut names = self.names();
        let after = names.range::<DocumentName, _>((last.map_or(Unbounded, Excluded), Unbounded));
        let (mut batch, mut bytes) = (Batch::new(), body(&message_id(), &[]).len());
        for (name, &became) in after.chain(names.iter()).take(BATCH_MAX.min(names.len())) {
            bytes += entry(name, became).to_string().len() + ",".len();
            if bytes > bytes_max && !batch.is_empty() {
                break;
            }
            batch.push((name.clone(), became));
        }
        for (name, _) in &batch {
            names.remove(name);
        }
        batch
    }

    /// Requeues an undelivered batch. An event that was queued meanwhile is newer, and takes precedence.
    fn put_back(&self, batch: Batch) {
        let mut names = self.names();
        for (name, became) in batch {
            names.entry(name).or_insert(became);
        }
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<DocumentName, ChangeKind>> {
        // A panic cannot leave the data half updated, so poisoning is ignored.
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn message_id() -> String {
    format!("{:016x}", random())
}

fn entry(document: &DocumentName, became: ChangeKind) -> Value {
    match became {
        ChangeKind::New => json!({ "name": document.as_str() }),
        ChangeKind::Purged => json!({ "name": document.as_str(), "purged": true }),
    }
}

fn body(id: &str, batch: &[(DocumentName, ChangeKind)]) -> String {
    let documents: Vec<_> = batch
        .iter()
        .map(|(name, became)| entry(name, *became))
        .collect();
    json!({ "id": id, "documents": documents }).to_string()
}

/// The endpoint answered 413.
struct TooLarge {
    bytes: usize,
    retry_after: Duration,
}

/// The endpoint and its signing keys.
pub(crate) struct Webhook {
    url: Endpoint,
    key_file: PathBuf,
    key_stamp: Option<crate::util::file_watch::FileStamp>,
    /// The keys that sign each request. Never empty.
    signers: Vec<Signer>,
}

/// An invalid webhook setting.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WebhookError {
    /// The address is not an HTTP or HTTPS URL.
    #[error("--webhook `{0}` is not an address such as https://app.example/hook")]
    Address(String),
    /// No signing key was given.
    #[error(
        "--webhook needs --webhook-key FILE for signing; create one with \
         `driftwood-relay token --new-key hs256 FILE`"
    )]
    NoKey,
    /// The signing key is unreadable or invalid.
    #[error("--webhook-key {0}")]
    Key(KeyError),
}

impl Webhook {
    pub(crate) fn new(
        url: &str,
        key: Option<&Path>,
        outbound: &Outbound,
    ) -> Result<Self, WebhookError> {
        let address = || WebhookError::Address(url.to_owned());
        let url = outbound.endpoint(Method::POST, url).ok_or_else(address)?;
        let key_file = key.ok_or(WebhookError::NoKey)?.to_owned();
        let key_stamp = crate::util::file_watch::stamp(&key_file);
        let signers = Signer::read_for_webhooks(&key_file).map_err(WebhookError::Key)?;
        Ok(Self {
            url,
            key_file,
            key_stamp,
            signers,
        })
    }

    fn reload_keys(&mut self) {
        let stamp = crate::util::file_watch::stamp(&self.key_file);
        if std::mem::replace(&mut self.key_stamp, stamp) == stamp {
            return;
        }
        match Signer::read_for_webhooks(&self.key_file) {
            Ok(signers) => self.signers = signers,
            Err(error) => tracing::warn!(%error, "invalid --webhook-key; keeping the previous key"),
        }
    }

    /// Checks that the endpoint is reachable, without sending a notification.
    pub(crate) async fn reach(&self) -> Result<(), FetchError> {
        self.url.reach().await
    }

    /// Delivers notifications. Never returns.
    pub(crate) async fn run(mut self, changed: &Changed, metrics: &Metrics) {
        loop {
            changed.news.notified().await;
            sleep(WINDOW).await;
            self.drain(changed, metrics).await;
        }
    }

    /// Sends batches until no name is pending.
    async fn drain(&mut self, changed: &Changed, metrics: &Metrics) {
        let (mut last, mut bytes_max) = (None, BODY_BYTES_MAX);
        let mut backoff = Backoff::new(random());
        let mut has_warned = false;
        loop {
            let batch = changed.take(last.as_ref(), bytes_max);
            let Some((name, _)) = batch.last().cloned() else {
                return;
            };
            let Err(TooLarge { bytes, retry_after }) = self.deliver(&batch, metrics).await else {
                last = Some(name);
                continue;
            };
            let mut wait = retry_after;
            if batch.len() > 1 {
                bytes_max = bytes / 2;
                tracing::info!(
                    bytes,
                    "the webhook endpoint answered 413; sending smaller batches"
                );
            } else {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        bytes,
                        document = name.as_str(),
                        "webhook delivery failed with 413 for a single name; raise the endpoint's body limit"
                    );
                }
                // Retry this document after all others, so that it cannot block their notifications.
                last = Some(name);
                wait = wait.max(backoff.next_delay());
            }
            changed.put_back(batch);
            sleep(wait).await;
        }
    }

    /// Retries one batch until the endpoint accepts it or rejects it as too large.
    async fn deliver(
        &mut self,
        batch: &[(DocumentName, ChangeKind)],
        metrics: &Metrics,
    ) -> Result<(), TooLarge> {
        let id = message_id();
        let body = body(&id, batch);
        let mut backoff = Backoff::new(random());
        let mut said = None;
        loop {
            let begun = std::time::Instant::now();
            self.reload_keys();
            let answer = self
                .request(&id, &body)
                .send()
                .await
                .map_err(FetchError::from);
            let wait = answer
                .as_ref()
                .map_or_default(driftwood_net::http::retry_after);
            let status = answer.as_ref().map_or(0, |it| it.status().as_u16());
            let timing = Timing::since(begun).failed(!(200..300).contains(&status));
            let traces = metrics.traces();
            traces.record(Operation::Webhook, Parent::Root, timing, || {
                [
                    ("http.request.method", "POST".into()),
                    ("http.response.status_code", u64::from(status).into()),
                    ("driftwood.documents", batch.len().into()),
                ]
            });
            let reason = match answer {
                Ok(answer) if answer.status().is_success() => {
                    metrics.webhook(true);
                    if said.is_some() {
                        tracing::info!("webhook delivery recovered");
                    }
                    return Ok(());
                }
                Ok(answer) if answer.status() == StatusCode::PAYLOAD_TOO_LARGE => {
                    metrics.webhook(false);
                    return Err(TooLarge {
                        bytes: body.len(),
                        retry_after: wait,
                    });
                }
                Ok(answer) => answer.status().to_string(),
                Err(error) => error.to_string(),
            };
            metrics.webhook(false);
            // The endpoint may be down for days, so a failure is logged only when its reason changes.
            if said.as_ref() != Some(&reason) {
                tracing::warn!(reason, "webhook delivery failed; retrying");
                said = Some(reason);
            }
            sleep(backoff.next_delay().max(wait)).await;
        }
    }

    /// Signs each attempt with the current time, so that the receiver can reject replays.
    fn request(&self, id: &str, body: &str) -> RequestBuilder {
        let seconds = clock::system().as_millis() / 1_000;
        let signature = self.signers[0].sign(format!("{seconds}.{body}").as_bytes());
        let signed = format!("{id}.{seconds}.{body}");
        let standard = self
            .signers
            .iter()
            .map(|key| key.standard_signature(signed.as_bytes()));
        self.url
            .request()
            .header(header::CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds)
            .header("webhook-signature", standard.collect::<Vec<_>>().join(" "))
            .header("driftwood-time", seconds)
            .header("driftwood-signature", signature)
            .body(body.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_names_are_deduplicated_and_batch_size_is_limited() {
        let changed = Changed::default();
        for number in (0..2_500).chain(0..2_500) {
            let name = DocumentName::new(&format!("{number:04}")).expect("a name");
            changed.note(&name, ChangeKind::New);
        }
        let batches: Vec<usize> = (0..4)
            .map(|_| changed.take(None, BODY_BYTES_MAX).len())
            .collect();
        assert_eq!(batches, [1_000, 1_000, 500, 0]);
    }

    #[test]
    fn batch_size_limit_accounts_for_json_escaping() {
        let changed = Changed::default();
        for number in 0..1_000 {
            let name =
                DocumentName::new(&format!("{number:04}{}", "\"".repeat(100))).expect("a name");
            changed.note(&name, ChangeKind::Purged);
        }
        let bytes = body(&message_id(), &changed.take(None, BODY_BYTES_MAX)).len();
        assert!(
            (BODY_BYTES_MAX - 250..=BODY_BYTES_MAX).contains(&bytes),
            "{bytes}"
        );
        assert_eq!(changed.take(None, 0).len(), 1);
    }

    #[test]
    fn requeued_batch_does_not_overwrite_a_newer_purge_event() {
        let (changed, name) = (
            Changed::default(),
            DocumentName::new("trip").expect("a name"),
        );
        changed.note(&name, ChangeKind::New);
        let batch = changed.take(None, BODY_BYTES_MAX);
        changed.note(&name, ChangeKind::Purged);
        changed.put_back(batch);
        assert_eq!(
            changed.take(None, BODY_BYTES_MAX),
            [(name, ChangeKind::Purged)]
        );
    }

    #[test]
    fn busy_documents_do_not_starve_others() {
        let changed = Changed::default();
        let name = |number: usize| DocumentName::new(&format!("{number:04}")).expect("a name");
        let note =
            |count| (0..count).for_each(|number| changed.note(&name(number), ChangeKind::New));
        note(1_001);
        let first = changed.take(None, BODY_BYTES_MAX);
        note(1_000);
        let second = changed.take(first.last().map(|(name, _)| name), BODY_BYTES_MAX);
        assert_eq!([&second[0].0, &second[1].0], [&name(1_000), &name(0)]);
    }
}
