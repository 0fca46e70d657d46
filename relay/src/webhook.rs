//! Notifies an HTTP endpoint of changed and purged documents.
//!
//! The webhook reads the catalog from a stored cursor. Names are batched for a second, signed, and retried until the endpoint accepts
//! them, and only then does the cursor advance. Of the relays on one database, only the holder of a lease delivers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use driftwood_net::{clock, random};
use driftwood_store::StoreError;
use driftwood_store::catalog::{Row, State};
use driftwood_sync::Backoff;
use reqwest::{Method, RequestBuilder, StatusCode, header};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::auth::{KeyError, Signer};
use crate::catalog::Catalog;
use crate::catalog::task::RETRY_PAUSE;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::traces::{Operation, Parent, Timing};
use crate::util::http_client::{Endpoint, FetchError, Outbound};

/// How long the names of changed documents are collected before they are sent in one request.
const WINDOW: Duration = Duration::from_secs(1);

/// The maximum number of document names in one request.
const BATCH_MAX: usize = 1_000;

/// The maximum size of a request body. It is below common server limits, such as the 100 KiB default of Express.js.
const BODY_BYTES_MAX: usize = 64 << 10;

/// How long other relays leave the delivery to one that has begun an attempt. It exceeds the attempt's time limit.
const LEASE: Duration = Duration::from_secs(15);

fn message_id() -> String {
    format!("{:016x}", random())
}

fn entry(row: &Row) -> Value {
    match row.state {
        State::Purged => json!({ "name": row.name.as_str(), "purged": true }),
        State::Live | State::Deleted => json!({ "name": row.name.as_str() }),
    }
}

fn body(id: &str, batch: &[Row]) -> String {
    let mut rows: Vec<&Row> = batch.iter().collect();
    rows.sort_by_key(|it| &it.name);
    let documents: Vec<_> = rows.into_iter().map(entry).collect();
    json!({ "id": id, "documents": documents }).to_string()
}

/// Returns the first rows whose body has at most `bytes_max` bytes, and at least one.
fn first_batch(rows: &[Row], bytes_max: usize) -> &[Row] {
    let mut bytes = body(&message_id(), &[]).len();
    let fitting = rows.iter().take_while(|row| {
        bytes += entry(row).to_string().len() + ",".len();
        bytes <= bytes_max
    });
    &rows[..fitting.count().max(1).min(rows.len())]
}

/// Why a delivery has ended early.
enum Stop {
    /// The endpoint answered 413.
    TooLarge { bytes: usize, retry_after: Duration },
    /// Another relay delivers, or the catalog has failed. The catalog's own task logs that.
    Interrupted,
}

impl From<StoreError> for Stop {
    fn from(_: StoreError) -> Self {
        Self::Interrupted
    }
}

/// The webhook's position in the catalog.
struct Position {
    catalog: Arc<Catalog>,
    /// Identifies this relay in the lease.
    holder: u64,
}

impl Position {
    /// Takes or renews the lease, records the changes up to `delivered`, and returns the last delivered number.
    async fn hold(&self, lease: Duration, delivered: u64) -> Result<u64, Stop> {
        let holder = self.holder;
        let held =
            (self.catalog).blocking(move |it| it.table.hold_webhook(holder, lease, delivered));
        held.await?.ok_or(Stop::Interrupted)
    }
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
    pub(crate) async fn run(mut self, catalog: Arc<Catalog>, metrics: Arc<Metrics>) {
        let (mut news, holder) = (catalog.subscribe(), random());
        let position = Position { catalog, holder };
        news.mark_changed();
        while news.changed().await.is_ok() {
            sleep(WINDOW).await;
            news.mark_unchanged();
            while self.drain(&position, &metrics).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Sends batches until no name is pending, and then gives up the lease.
    async fn drain(&mut self, position: &Position, metrics: &Metrics) -> Result<(), Stop> {
        let (mut delivered, mut bytes_max) = (0, BODY_BYTES_MAX);
        let mut backoff = Backoff::new(random());
        let (mut has_warned, catalog) = (false, &position.catalog);
        loop {
            let after = position.hold(LEASE, delivered).await?;
            let page = catalog.blocking(move |it| it.table.after(after, "", BATCH_MAX));
            let page = page.await?;
            let batch = first_batch(&page.rows, bytes_max);
            let Some(last) = batch.last() else {
                return position.hold(Duration::ZERO, 0).await.map(drop);
            };
            delivered = last.number;
            match self.deliver(batch, (position, after), metrics).await {
                Ok(()) if page.is_last && batch.len() == page.rows.len() => {
                    return position.hold(Duration::ZERO, delivered).await.map(drop);
                }
                Err(Stop::TooLarge { bytes, retry_after }) if batch.len() > 1 => {
                    (delivered, bytes_max) = (0, bytes / 2);
                    tracing::info!(
                        bytes,
                        "the webhook endpoint answered 413; sending smaller batches"
                    );
                    sleep(retry_after).await;
                }
                Err(Stop::TooLarge { bytes, retry_after }) => {
                    let name = last.name.clone();
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            bytes,
                            document = name.as_str(),
                            "webhook delivery failed with 413 for a single name; raise the endpoint's body limit"
                        );
                    }
                    sleep(retry_after.max(backoff.next_delay())).await;
                    // Retry this document after all others, so that it cannot block their notifications.
                    catalog.blocking(move |it| it.table.renumber(&name)).await?;
                }
                result => result?,
            }
        }
    }

    /// Retries the batch that follows the number `after`, until the endpoint accepts it or rejects it as too large.
    async fn deliver(
        &mut self,
        batch: &[Row],
        (position, after): (&Position, u64),
        metrics: &Metrics,
    ) -> Result<(), Stop> {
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
                    return Err(Stop::TooLarge {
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
            // The lease may have ended during a long pause.
            if position.hold(LEASE, 0).await? != after {
                return Err(Stop::Interrupted);
            }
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
    use driftwood_sync::DocumentName;

    use super::*;

    #[test]
    fn batch_size_limit_accounts_for_json_escaping() {
        let row = |number| Row {
            name: DocumentName::new(&format!("{number:04}{}", "\"".repeat(100))).expect("a name"),
            number,
            digest: 0,
            state: State::Purged,
            selection: 0,
            fields: None,
        };
        let rows: Vec<Row> = (0..1_000).map(row).collect();
        let bytes = body(&message_id(), first_batch(&rows, BODY_BYTES_MAX)).len();
        assert!(
            (BODY_BYTES_MAX - 250..=BODY_BYTES_MAX).contains(&bytes),
            "{bytes}"
        );
        assert_eq!(first_batch(&rows, 0).len(), 1);
    }
}
