//! A typed snapshot of the relay's metrics. The Prometheus and OTLP exports are both encoded from it.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::{Registry, Unit};

/// The upper bounds of latency buckets, in seconds. A last bucket takes all larger values.
pub(super) const BOUNDS: [f64; 14] = [
    0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0,
];

#[derive(Debug)]
pub(super) struct Snapshot(pub(super) Vec<Metric>);

#[derive(Debug)]
pub(super) struct Metric {
    /// The metric's name, without the `driftwood_` prefix and `_total` suffix. It ends with the unit, if there is one.
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) data: Data,
}

#[derive(Debug)]
pub(super) enum Data {
    Counter(Vec<Point>),
    Gauge(Vec<Point>),
    FloatGauge(f64),
    Histogram(Histogram),
}

#[derive(Debug)]
pub(super) struct Point {
    pub(super) label: Option<(&'static str, &'static str)>,
    pub(super) value: u64,
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Histogram {
    pub(super) sum: f64,
    /// Observations per bucket, not cumulative.
    pub(super) counts: [u64; BOUNDS.len() + 1],
}

impl Metric {
    /// The name without its unit, and the unit.
    pub(super) fn split_unit(&self) -> (&'static str, Option<Unit>) {
        match self.name.rsplit_once('_') {
            Some((name, "bytes")) => (name, Some(Unit::Bytes)),
            Some((name, "seconds")) => (name, Some(Unit::Seconds)),
            _ => (self.name, None),
        }
    }
}

impl Snapshot {
    /// Encodes the snapshot in the `OpenMetrics` text format.
    pub(super) fn into_text(self) -> String {
        let mut registry = Registry::with_prefix("driftwood");
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        encode(&mut text, &registry).expect("writing to a string does not fail");
        text
    }
}

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in &self.0 {
            let kind = match metric.data {
                Data::Counter(_) => MetricType::Counter,
                Data::Gauge(_) | Data::FloatGauge(_) => MetricType::Gauge,
                Data::Histogram(_) => MetricType::Histogram,
            };
            let ((name, unit), help) = (metric.split_unit(), format!("{}.", metric.help));
            let mut out = encoder.encode_descriptor(name, &help, unit.as_ref(), kind)?;
            match &metric.data {
                Data::Counter(points) => encode_points(out, points, |out, value| {
                    out.encode_counter::<NoLabelSet, _, u64>(&value, None)
                }),
                Data::Gauge(points) => encode_points(out, points, |out, value| {
                    out.encode_gauge(&value.cast_signed())
                }),
                Data::FloatGauge(value) => out.encode_gauge(value),
                Data::Histogram(Histogram { sum, counts }) => {
                    let buckets: Vec<_> = BOUNDS
                        .into_iter()
                        .chain([f64::INFINITY])
                        .zip(*counts)
                        .collect();
                    out.encode_histogram::<NoLabelSet>(*sum, counts.iter().sum(), &buckets, None)
                }
            }?;
        }
        Ok(())
    }
}

fn encode_points(
    mut out: MetricEncoder<'_>,
    points: &[Point],
    encode: fn(&mut MetricEncoder<'_>, u64) -> fmt::Result,
) -> fmt::Result {
    points.iter().try_for_each(|point| match point.label {
        Some(label) => encode(&mut out.encode_family(&[label])?, point.value),
        None => encode(&mut out, point.value),
    })
}
