//! Exports metrics and traces over OTLP/HTTP with protobuf.
//!
//! It does not use the exporter of the OpenTelemetry SDK, which accepts only the SDK's own instruments and so cannot share a snapshot with
//! `/metrics`. While the collector is down, spans beyond the buffer are dropped and the relay is otherwise unaffected.

mod collector;
mod messages;

use std::sync::Arc;
use std::time::Duration;

use driftwood_net::clock::unix_nanos;
use driftwood_net::random;
use driftwood_sync::{Backoff, RelayId};
use futures_util::future::BoxFuture;
use opentelemetry_proto::tonic::resource::v1::Resource;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

pub(crate) use self::collector::Collector;
use super::metrics::{Metrics, Report};
use super::traces::{Span, Traces};

/// Fetches the event loop's gauges.
pub(crate) type ReportSource = Box<dyn Fn() -> BoxFuture<'static, Option<Report>> + Send + Sync>;

/// The batching window for spans.
const WINDOW: Duration = Duration::from_secs(1);

/// The maximum number of spans in one export request.
const BATCH_MAX: usize = 512;

/// The timeout of the final export.
const LAST_TIME_MAX: Duration = Duration::from_secs(2);

/// An invalid OTLP setting.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OtlpError {
    /// The endpoint is not an HTTP or HTTPS base URL.
    #[error("--otlp-endpoint `{0}` is not an address such as http://localhost:4318")]
    Address(String),
    /// An `OTEL_*` environment variable is invalid.
    #[error("{name}: {problem}")]
    Variable {
        /// The variable.
        name: String,
        /// A description of the problem.
        problem: String,
    },
}

struct ExportError {
    reason: String,
    retryable: bool,
    /// The delay that the collector requested with `Retry-After`.
    wait: Duration,
}

/// A running exporter. Dropping it stops the export.
pub(crate) struct Running {
    end: oneshot::Sender<Report>,
    task: JoinHandle<()>,
}

impl Running {
    /// Sends the final metrics and remaining spans, within [`LAST_TIME_MAX`].
    pub(crate) async fn finish(self, last: Report) {
        let _ = self.end.send(last);
        if self.task.await.is_err() {
            tracing::error!("the export of metrics and traces panicked");
        }
    }
}

/// Exports metrics and spans for as long as the relay runs.
pub(crate) struct Exporter {
    collector: Collector,
    resource: Resource,
    metrics: Arc<Metrics>,
    traces: Traces,
    report: ReportSource,
    begun: u64,
    /// The time of the next metrics export.
    due: Instant,
    /// The spans that are being sent or await a retry.
    sending: Vec<Span>,
    /// The retry backoff; `None` unless exports are failing.
    backoff: Option<Backoff>,
}

impl Exporter {
    pub(crate) fn new(
        collector: Collector,
        relay: RelayId,
        metrics: Arc<Metrics>,
        report: ReportSource,
    ) -> Self {
        let mut said = std::collections::BTreeMap::from([
            ("service.name".to_owned(), env!("CARGO_PKG_NAME").to_owned()),
            ("service.version".into(), env!("CARGO_PKG_VERSION").into()),
            ("service.instance.id".into(), relay.to_string()),
        ]);
        said.extend(collector.resource.clone());
        Self {
            collector,
            resource: messages::resource(said),
            traces: metrics.traces().clone(),
            metrics,
            report,
            begun: unix_nanos(),
            due: Instant::now(),
            sending: Vec::new(),
            backoff: None,
        }
    }

    /// Spawns the export task.
    pub(crate) fn start(self) -> Running {
        let (end, ended) = oneshot::channel();
        let task = tokio::spawn(self.run(ended));
        Running { end, task }
    }

    /// Exports metrics and spans until shutdown, when `end` delivers the final gauge values.
    async fn run(mut self, mut end: oneshot::Receiver<Report>) {
        let last = loop {
            tokio::select! {
                last = &mut end => break last,
                () = self.round() => {}
            }
        };
        // The server was dropped without a shutdown, so there are no final gauge values to export.
        let Ok(last) = last else { return };
        let sent = timeout(LAST_TIME_MAX, self.send(&last)).await;
        if sent.is_err() || self.backoff.is_some() {
            tracing::warn!("final OTLP export failed");
        }
    }

    /// Waits until spans or metrics are due, and exports them. Cancel safe.
    async fn round(&mut self) {
        let gathered = async {
            self.traces.news().await;
            sleep(WINDOW).await;
        };
        tokio::select! {
            () = sleep_until(self.due) => {}
            () = gathered, if self.backoff.is_none() => {}
        }
        if self.due > Instant::now() {
            let taken = self.send_spans().await;
            return self.note(taken);
        }
        self.due = Instant::now() + self.collector.period;
        // The event loop returns no gauge values if it is unresponsive or shutting down.
        if let Some(report) = (self.report)().await {
            self.send(&report).await;
        }
    }

    async fn send(&mut self, report: &Report) {
        let numbers = self.send_metrics(report).await;
        // Some collectors accept only spans, so spans are still sent after a permanent error in the metrics export.
        let spans = match numbers {
            Err(ExportError {
                retryable: true, ..
            }) => Ok(()),
            _ => self.send_spans().await,
        };
        self.note(numbers.and(spans));
    }

    /// Exports the metrics. They are cumulative, so a failed export needs no retry.
    async fn send_metrics(&mut self, report: &Report) -> Result<(), ExportError> {
        let Some(destination) = &self.collector.metrics else {
            return Ok(());
        };
        let (snapshot, period) = (self.metrics.snapshot(report), self.begun..unix_nanos());
        let message = messages::metrics(&self.resource, &snapshot, &period);
        destination.post(message).await
    }

    /// Sends the buffered spans. After a retryable error, the batch is kept for the next attempt.
    async fn send_spans(&mut self) -> Result<(), ExportError> {
        let Some(destination) = &self.collector.traces else {
            return Ok(());
        };
        loop {
            if self.sending.is_empty() {
                self.sending = self.traces.take(BATCH_MAX);
            }
            if self.sending.is_empty() {
                return Ok(());
            }
            let message = messages::spans(&self.resource, &self.sending);
            let taken = destination.post(message).await;
            if !matches!(
                taken,
                Err(ExportError {
                    retryable: true,
                    ..
                })
            ) {
                let sent = std::mem::take(&mut self.sending);
                if taken.is_err() {
                    self.traces.lose(sent.len());
                }
            }
            taken?;
        }
    }

    /// Updates the backoff, and logs the start and end of an outage.
    fn note(&mut self, taken: Result<(), ExportError>) {
        match taken {
            Ok(()) => {
                if self.backoff.take().is_some() {
                    let lost_spans = self.traces.take_lost();
                    tracing::info!(lost_spans, "OTLP export recovered");
                }
            }
            Err(ExportError { reason, wait, .. }) => {
                if self.backoff.is_none() {
                    tracing::warn!(reason, "OTLP export failed; retrying");
                }
                let backoff = self.backoff.get_or_insert_with(|| Backoff::new(random()));
                self.due = Instant::now() + backoff.next_delay().max(wait);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collector_endpoint_must_be_an_http_base_url() {
        let options = crate::settings::Options::default();
        for good in ["http://localhost:4318", " https://otel.example/tenant/ "] {
            assert!(Collector::new(Some(good), &options).is_ok(), "{good}");
        }
        for bad in ["", "localhost:4318", "grpc://localhost:4317", "http://x/?y"] {
            let error = Collector::new(Some(bad), &options)
                .err()
                .expect(bad)
                .to_string();
            assert!(error.contains("--otlp-endpoint"), "{error}");
        }
    }
}
