//! Notifies an HTTP endpoint of changed and purged documents.
//!
//! Names are batched for a second, signed, and retried until the endpoint accepts them. Pending names form a set,
//! so a long outage costs one entry per document. They are lost on a restart; the receiver can catch up from the
//! document listing.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use driftwood_net::{clock, random};
use driftwood_sync::{Backoff, DocumentName};
use reqwest::{header, Method, RequestBuilder};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::auth::{KeyError, Signer};
use crate::telemetry::metrics::Metrics;
use crate::telemetry::traces::{Operation, Parent, Timing};
use crate::util::http_client::{self, Endpoint, FetchError, Outbound};

/// The batching window.
const WINDOW: Duration = Duration::from_secs(1);

/// Names in one request, at most.
const BATCH_MAX: usize = 1_000;

/// A document's latest event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    /// It has changed.
    New,
    /// It was purged.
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
    fn take(&self, last: Option<&DocumentName>) -> Vec<(DocumentName, ChangeKind)> {
        let mut names = self.names();
        let after = names.range::<DocumentName, _>((last.map_or(Unbounded, Excluded), Unbounded));
        let round = after.chain(names.iter()).take(BATCH_MAX.min(names.len()));
        let batch: Vec<_> = round
            .map(|(name, &became)| (name.clone(), became))
            .collect();
        for (name, _) in &batch {
            names.remove(name);
        }
        batch
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<DocumentName, ChangeKind>> {
        // Nothing panics between two writes.
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The endpoint and its signing keys.
pub(crate) struct Webhook {
    url: Endpoint,
    key_file: PathBuf,
    key_stamp: Option<crate::util::file_watch::FileStamp>,
    /// Never empty.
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
            let mut last = None;
            loop {
                let mut batch = changed.take(last.as_ref());
                if batch.is_empty() {
                    break;
                }
                self.deliver(&batch, metrics).await;
                last = batch.pop().map(|(name, _)| name);
            }
        }
    }

    /// Sends one batch until it is taken.
    async fn deliver(&mut self, batch: &[(DocumentName, ChangeKind)], metrics: &Metrics) {
        let documents: Vec<_> = batch
            .iter()
            .map(|(document, became)| match became {
                ChangeKind::New => json!({ "name": document.as_str() }),
                ChangeKind::Purged => json!({ "name": document.as_str(), "purged": true }),
            })
            .collect();
        let id = format!("{:016x}", random());
        let body = json!({ "id": id, "documents": documents }).to_string();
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
                .map(http_client::retry_after)
                .unwrap_or_default();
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
                    return;
                }
                Ok(answer) => answer.status().to_string(),
                Err(error) => error.to_string(),
            };
            metrics.webhook(false);
            // It may be away for days.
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
    fn each_name_is_told_once_and_batches_are_bounded() {
        let changed = Changed::default();
        for number in (0..2_500).chain(0..2_500) {
            let name = DocumentName::new(&format!("{number:04}")).expect("a name");
            changed.note(&name, ChangeKind::New);
        }
        let batches: Vec<usize> = (0..4).map(|_| changed.take(None).len()).collect();
        assert_eq!(batches, [1_000, 1_000, 500, 0]);
    }

    #[test]
    fn no_name_waits_for_those_that_change_again_and_again() {
        let changed = Changed::default();
        let name = |number: usize| DocumentName::new(&format!("{number:04}")).expect("a name");
        let note =
            |count| (0..count).for_each(|number| changed.note(&name(number), ChangeKind::New));
        note(1_001);
        let first = changed.take(None);
        note(1_000);
        let second = changed.take(first.last().map(|(name, _)| name));
        assert_eq!([&second[0].0, &second[1].0], [&name(1_000), &name(0)]);
    }
}
