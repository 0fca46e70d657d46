//! The relay's counters, gauges and histograms. Labels never contain document names or user IDs.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use driftwood_crdt::VersionVector;
use driftwood_sync::{DocumentName, ErrorCode, Output, PurgeId, Reporter};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

use super::health::Health;
use super::snapshot::{BOUNDS, Data, Histogram, Metric, Point, Snapshot};
use super::traces::Traces;

/// The first byte of messages that carry a delta, or a part of one.
const DELTA_TAGS: [u8; 4] = [0x04, 0x0d, 0x15, 0x22];

/// A counter with one label.
#[derive(Default)]
pub(crate) struct LabelledCounter(Mutex<BTreeMap<&'static str, u64>>);

impl LabelledCounter {
    pub(crate) fn inc(&self, label: &'static str) {
        *self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(label)
            .or_default() += 1;
    }

    fn data(&self, key: &'static str) -> Data {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Data::Counter(
            counts
                .iter()
                .map(|(&label, &value)| Point {
                    label: Some((key, label)),
                    value,
                })
                .collect(),
        )
    }
}

/// A latency histogram. The one in `prometheus_client` does not expose its buckets.
#[derive(Default)]
pub(crate) struct Latency(Mutex<Histogram>);

impl Latency {
    pub(crate) fn observe(&self, time: Duration) {
        let seconds = time.as_secs_f64();
        let mut histogram = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        histogram.sum += seconds;
        histogram.counts[BOUNDS.partition_point(|&bound| bound < seconds)] += 1;
    }

    fn data(&self) -> Data {
        Data::Histogram(*self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Gauges that the event loop computes on request.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Report {
    /// Documents that the node tracks.
    pub(crate) documents: usize,
    /// Documents that have used 75 % of their replica IDs.
    pub(crate) near_replica_limit: usize,
    /// Documents at 75 % of the size limit.
    pub(crate) near_size_limit: usize,
    /// Links to clients, including those that have not sent `Hello` yet.
    pub(crate) clients: usize,
    /// Links to other relays.
    pub(crate) relays: usize,
    /// Connections over QUIC, to clients and to other relays.
    pub(crate) over_quic: usize,
    /// Bytes queued for sending.
    pub(crate) backlog_bytes: usize,
    /// Links that are paused by backpressure.
    pub(crate) congested: usize,
    /// Bytes queued for the store.
    pub(crate) unstored_bytes: usize,
    /// The age of the oldest change that no other relay has acknowledged.
    pub(crate) gossip_lag: Duration,
    /// Documents that get no checkpoints, because merging them needs too much memory or crashed the relay. See
    /// `builds::set_aside`.
    pub(crate) set_aside: usize,
    /// Histories that get no new versions, and those deleted because an erasure could not be applied to them.
    pub(crate) histories_stopped: usize,
    pub(crate) histories_deleted: u64,
    /// The failed attempts to record a version.
    pub(crate) history_failures: u64,
    /// The bytes reserved for in-memory document merges (`build_bytes`), and for buffers (`buffer_bytes`).
    pub(crate) build_bytes: u64,
    pub(crate) buffer_bytes: u64,
    /// The health of the shared database, if the relay uses one.
    pub(crate) database: Option<DatabaseReport>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DatabaseReport {
    pub(crate) is_available: bool,
    pub(crate) has_bus: bool,
}

#[derive(Default)]
pub(crate) struct DatabaseMetrics {
    pub(crate) records: Counter,
    pub(crate) errors: Counter,
    pub(crate) write_seconds: Latency,
    pub(crate) read_seconds: Latency,
}

impl DatabaseMetrics {
    fn metrics(&self, report: DatabaseReport) -> [Metric; 6] {
        #[rustfmt::skip]
        let table = [
            ("database_up", "Whether the database accepts writes", gauge(report.is_available.into())),
            ("database_bus_up", "Whether notifications between relays get through", gauge(report.has_bus.into())),
            ("database_records", "Records appended; each holds one or more deltas", counter(&self.records)),
            ("database_errors", "Failed database requests", counter(&self.errors)),
            ("database_write_seconds", "Duration of one batch of appends", self.write_seconds.data()),
            ("database_read_seconds", "Duration of one batch of reads", self.read_seconds.data()),
        ];
        table.map(|(name, help, data)| Metric { name, help, data })
    }
}

#[derive(Default)]
pub(crate) struct AttachmentMetrics {
    pub(crate) files: Gauge<u64, AtomicU64>,
    pub(crate) stored_bytes: Gauge<u64, AtomicU64>,
    pub(crate) unreplicated: Gauge<u64, AtomicU64>,
    pub(crate) uploads: Gauge<u64, AtomicU64>,
    pub(crate) received_bytes: Counter,
    pub(crate) sent_bytes: Counter,
    pub(crate) errors: LabelledCounter,
}

/// The counters of one relay.
#[derive(Default)]
pub(crate) struct Metrics {
    traces: Traces,
    pub(crate) attachments: AttachmentMetrics,
    pub(crate) database: DatabaseMetrics,
    pub(crate) health: Health,
    pub(crate) expiry_held: Gauge<u64, AtomicU64>,
    deltas_in: Counter,
    deltas_out: Counter,
    stored: Counter,
    bytes_in: Counter,
    bytes_out: Counter,
    refusals: LabelledCounter,
    logins: LabelledCounter,
    webhooks: LabelledCounter,
    acknowledged: Latency,
    fsync: Latency,
    replicated: Latency,
}

impl Metrics {
    pub(crate) fn traced(traces: Traces) -> Self {
        Self {
            traces,
            ..Self::default()
        }
    }

    pub(crate) fn traces(&self) -> &Traces {
        &self.traces
    }

    pub(super) fn snapshot(&self, report: &Report) -> Snapshot {
        let websockets = (report.clients + report.relays).saturating_sub(report.over_quic);
        let kinds = [("client", report.clients), ("relay", report.relays)];
        let transports = [("quic", report.over_quic), ("websocket", websockets)];
        let limits = [
            ("replicas", report.near_replica_limit),
            ("size", report.near_size_limit),
        ];
        let attachments = &self.attachments;
        let lag = Data::FloatGauge(report.gossip_lag.as_secs_f64());
        #[rustfmt::skip]
        let table = [
            ("connections", "Open connections", gauges("kind", kinds)),
            ("connections_over", "Open connections by transport", gauges("transport", transports)),
            ("documents_near_limit", "Documents at 75 % or more of a limit", gauges("kind", limits)),
            ("documents_tracked", "Documents whose version the relay has in memory", gauge(report.documents as u64)),
            ("documents_set_aside", "Documents whose checkpoint is too large or was interrupted", gauge(report.set_aside as u64)),
            ("histories_stopped", "Histories whose last version could not be recorded", gauge(report.histories_stopped as u64)),
            ("histories_deleted", "Histories deleted since the start, because an erasure could not be applied", gauge(report.histories_deleted)),
            ("history_failures", "Failed attempts to record a version", Data::Counter(vec![Point { label: None, value: report.history_failures }])),
            ("build_bytes", "Memory reserved for building documents", gauge(report.build_bytes)),
            ("buffer_bytes", "Memory in the buffers of connections and requests", gauge(report.buffer_bytes)),
            ("backlog_bytes", "Data queued for sending", gauge(report.backlog_bytes as u64)),
            ("congested_connections", "Connections paused by backpressure", gauge(report.congested as u64)),
            ("unstored_bytes", "Data queued for writing to disk", gauge(report.unstored_bytes as u64)),
            ("gossip_lag_seconds", "Age of the oldest change that no other relay has", lag),
            ("deltas_in", "Deltas received, or parts of one", counter(&self.deltas_in)),
            ("deltas_out", "Deltas sent, or parts of one", counter(&self.deltas_out)),
            ("deltas_stored", "Deltas with new changes sent to the store", counter(&self.stored)),
            ("received_bytes", "Messages received", counter(&self.bytes_in)),
            ("sent_bytes", "Messages sent", counter(&self.bytes_out)),
            ("refusals", "Refusals by error code", self.refusals.data("code")),
            ("logins", "Login attempts by outcome", self.logins.data("kind")),
            ("webhooks", "Webhook requests by outcome", self.webhooks.data("kind")),
            ("acknowledgement_seconds", "Latency from receiving a change to acknowledging it", self.acknowledged.data()),
            ("fsync_seconds", "Duration of one fsync", self.fsync.data()),
            ("replication_seconds", "Latency from the local fsync to a peer relay's acknowledgement", self.replicated.data()),
            ("expiry_held", "Whether something that is due is kept, because of a pause or an unheard peer", gauge(self.expiry_held.get())),
            ("attachments", "Stored attachments", gauge(attachments.files.get())),
            ("attachments_unreplicated", "Attachments not known to be on another relay", gauge(attachments.unreplicated.get())),
            ("attachment_stored_bytes", "Size of stored attachments", gauge(attachments.stored_bytes.get())),
            ("attachment_uploads", "Unfinished uploads", gauge(attachments.uploads.get())),
            ("attachment_received_bytes", "Attachment data received", counter(&attachments.received_bytes)),
            ("attachment_sent_bytes", "Attachment data sent", counter(&attachments.sent_bytes)),
            ("attachment_errors", "Failed attachment requests by code", attachments.errors.data("code")),
        ];
        let mut metrics = Vec::from(table.map(|(name, help, data)| Metric { name, help, data }));
        // On a shared database, the node knows only the documents that are in use.
        let own = report.database.is_none().then_some(report.documents as u64);
        metrics.extend(self.health.metrics(own));
        metrics.extend(
            report
                .database
                .into_iter()
                .flat_map(|it| self.database.metrics(it)),
        );
        metrics
            .retain(|metric| !matches!(&metric.data, Data::Counter(points) if points.is_empty()));
        Snapshot(metrics)
    }

    /// The body of `/metrics`.
    pub(crate) fn text(&self, report: &Report) -> String {
        self.snapshot(report).into_text()
    }

    pub(crate) fn received(&self, message: &[u8]) {
        self.bytes_in.inc_by(message.len() as u64);
        if message.first().is_some_and(|tag| DELTA_TAGS.contains(tag)) {
            self.deltas_in.inc();
        }
    }

    /// Updates the counters for one `Output` of the sync state machine (`Node`).
    pub(crate) fn output(&self, output: &Output) {
        match output {
            Output::Send { frame, .. } => {
                self.bytes_out.inc_by(frame.len() as u64);
                if frame.first().is_some_and(|tag| DELTA_TAGS.contains(tag)) {
                    self.deltas_out.inc();
                }
            }
            Output::Store { .. } => drop(self.stored.inc()),
            Output::Problem { error, .. } if error.reporter == Reporter::Here => {
                self.refused(error.code);
            }
            _ => {}
        }
    }

    fn refused(&self, code: ErrorCode) {
        self.refusals.inc(code.as_str());
    }

    pub(crate) fn login(&self, good: bool) {
        let kind = if good { "accepted" } else { "refused" };
        self.logins.inc(kind);
    }

    pub(crate) fn webhook(&self, taken: bool) {
        let kind = if taken { "taken" } else { "failed" };
        self.webhooks.inc(kind);
    }

    pub(crate) fn acknowledged(&self, taken: Instant) {
        self.acknowledged.observe(taken.elapsed());
    }

    /// Counts a delta that a shared database has committed.
    pub(crate) fn committed(&self, taken: Instant) {
        self.stored.inc();
        self.acknowledged(taken);
    }

    pub(crate) fn synced(&self, time: Duration) {
        self.fsync.observe(time);
    }

    fn replicated(&self, time: Duration) {
        self.replicated.observe(time);
    }
}

fn counter(counter: &Counter) -> Data {
    Data::Counter(vec![Point {
        label: None,
        value: counter.get(),
    }])
}

fn gauge(value: u64) -> Data {
    Data::Gauge(vec![Point { label: None, value }])
}

fn gauges(key: &'static str, values: [(&'static str, usize); 2]) -> Data {
    Data::Gauge(
        values
            .map(|(label, value)| Point {
                label: Some((key, label)),
                value: value as u64,
            })
            .into(),
    )
}

/// Tracks durable changes that no other relay has acknowledged.
#[derive(Default)]
pub(crate) struct ReplicationLag {
    /// Whether a peer is configured or has sent an acknowledgement. If not, no lag is tracked.
    meshed: bool,
    documents: BTreeMap<DocumentName, (Instant, VersionVector)>,
}

impl ReplicationLag {
    /// Enables the tracking of replication lag. Called if peer relays are configured.
    pub(crate) fn expect_relays(&mut self) {
        self.meshed = true;
    }

    /// Whether a peer is configured or has sent an acknowledgement.
    pub(crate) fn is_meshed(&self) -> bool {
        self.meshed
    }

    /// Records that this relay has flushed changes to disk. `missing` covers the flushed changes that no peer relay has
    /// acknowledged yet.
    pub(crate) fn flushed(
        &mut self,
        document: &DocumentName,
        missing: &VersionVector,
        metrics: &Metrics,
    ) {
        if missing.is_empty() {
            return metrics.replicated(Duration::ZERO);
        }
        let new = || (Instant::now(), VersionVector::new());
        let entry = self.documents.entry(document.clone());
        entry.or_insert_with(new).1.merge(missing);
    }

    /// Records that another relay has acknowledged `version`.
    pub(crate) fn replicated(
        &mut self,
        document: &DocumentName,
        version: &VersionVector,
        metrics: &Metrics,
    ) {
        self.meshed = true;
        let Some((since, missing)) = self.documents.get_mut(document) else {
            return;
        };
        let left = missing.iter();
        let left = left.filter(|&(replica, seq)| version.get(replica) < seq);
        let left: VersionVector = left.collect();
        if left.is_empty() {
            metrics.replicated(since.elapsed());
            self.documents.remove(document);
        } else {
            *missing = left;
        }
    }

    /// Stops tracking purged documents.
    pub(crate) fn forget(&mut self, ids: &[PurgeId]) {
        self.documents
            .retain(|document, _| !ids.contains(&PurgeId::of(document)));
    }

    /// The age of the oldest unacknowledged change. Linear in the number of tracked documents.
    pub(crate) fn lag(&self) -> Duration {
        let oldest = self.documents.values().map(|(since, _)| *since).min();
        oldest.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::health::{Disk, Readings};
    use driftwood_crdt::ReplicaId;

    #[test]
    fn replication_lag_is_zero_once_all_changes_are_acknowledged() {
        let metrics = Metrics::default();
        let name = DocumentName::new("trip").expect("a name");
        let version = |pairs: &[(u64, u64)]| -> VersionVector {
            let pairs = pairs.iter();
            pairs.map(|&(id, seq)| (ReplicaId::new(id), seq)).collect()
        };
        let mut waiting = ReplicationLag::default();
        assert!(!waiting.is_meshed(), "no peer is known yet");
        waiting.replicated(&name, &version(&[(1, 4)]), &metrics);
        assert!(waiting.is_meshed());
        waiting.flushed(&name, &version(&[(1, 5), (2, 1)]), &metrics);
        waiting.replicated(&name, &version(&[(1, 5)]), &metrics);
        assert!(waiting.lag() > Duration::ZERO);
        waiting.replicated(&name, &version(&[(2, 3)]), &metrics);
        assert_eq!(waiting.lag(), Duration::ZERO);
        let text = metrics.text(&Report::default());
        assert!(
            text.contains("driftwood_replication_seconds_count 1"),
            "{text}"
        );
        // The peer acknowledged the change before the local flush.
        waiting.flushed(&name, &version(&[]), &metrics);
        assert_eq!(waiting.lag(), Duration::ZERO);
    }

    #[test]
    fn the_dashboard_the_alerts_and_the_manual_match_the_exported_metrics() {
        let metrics = Metrics::default();
        metrics.refused(ErrorCode::Gap);
        metrics.login(true);
        metrics.attachments.errors.inc("UNAVAILABLE");
        *metrics.health.readings() = Readings {
            disk: Some(Disk {
                free_bytes: 1,
                size_bytes: 2,
                is_full: true,
            }),
            documents: Some(1),
            last_backup_s: Some(1),
            history_bytes: Some(1),
            clock_doubt: Some(Duration::ZERO),
            ..Readings::default()
        };
        let text = metrics.text(&Report {
            database: Some(DatabaseReport {
                is_available: true,
                has_bus: true,
            }),
            ..Report::default()
        });
        let served: Vec<_> = text
            .lines()
            .filter_map(|it| it.split([' ', '{']).next())
            .collect();
        let files = [
            include_str!("../../deploy/grafana.json"),
            include_str!("../../deploy/alerts.yml"),
        ];
        for file in files {
            let words = file.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
            let names: Vec<_> = words.filter(|it| it.starts_with("driftwood_")).collect();
            assert!(names.len() > 10);
            for name in names {
                assert!(served.contains(&name), "{name}: {text}");
            }
        }
        let manual = include_str!("../../../docs/relay/monitoring.md");
        let types = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE driftwood_"));
        for name in types.filter_map(|line| line.split(' ').next()) {
            assert!(manual.contains(name), "{name}");
        }
    }

    #[test]
    fn refused_requests_are_counted_by_error_code() {
        let metrics = Metrics::default();
        metrics.refused(ErrorCode::Forbidden);
        metrics.refused(ErrorCode::Forbidden);
        let report = Report {
            clients: 3,
            over_quic: 1,
            ..Report::default()
        };
        let text = metrics.text(&report);
        assert!(
            text.contains("driftwood_refusals_total{code=\"FORBIDDEN\"} 2"),
            "{text}"
        );
        assert!(
            text.contains("driftwood_connections{kind=\"client\"} 3"),
            "{text}"
        );
        let over = |transport| format!("driftwood_connections_over{{transport=\"{transport}\"}}");
        for (transport, wanted) in [("quic", 1), ("websocket", 2)] {
            let line = format!("{} {wanted}", over(transport));
            assert!(text.contains(&line), "{text}");
        }
        assert!(text.ends_with("# EOF\n"));
    }
}
