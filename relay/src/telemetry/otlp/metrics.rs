//! Encodes a metrics snapshot as OTLP `Metric` messages.

use std::ops::Range;

use prometheus_client::registry::Unit;

use super::attribute;
use super::protobuf::Message;
use crate::telemetry::snapshot::{Data, Metric, Point, Snapshot, BOUNDS};
use crate::telemetry::traces::Value;

/// The aggregation temporality of values that count from the start of the process.
const CUMULATIVE: u64 = 2;

/// Encodes each metric as an OTLP `Metric`. `period` is the time range measured, in nanoseconds since the Unix epoch.
pub(super) fn encode(snapshot: &Snapshot, period: Range<u64>) -> Vec<Message> {
    let times = Message::new().fixed(2, period.start).fixed(3, period.end);
    snapshot
        .0
        .iter()
        .map(|it| metric(it, times.clone()))
        .collect()
}

fn metric(metric: &Metric, times: Message) -> Message {
    let unit = match metric.split_unit().1 {
        Some(Unit::Seconds) => "s",
        Some(Unit::Bytes) => "By",
        _ => "",
    };
    let (field, data) = match &metric.data {
        Data::Counter(points) => (
            7,
            data_points(points, &times)
                .varint(2, CUMULATIVE)
                .varint(3, 1),
        ),
        Data::Gauge(points) => (5, data_points(points, &times)),
        Data::FloatGauge(value) => (5, Message::new().message(1, &times.double(4, *value))),
        Data::Histogram(histogram) => {
            let point = times
                .fixed(4, histogram.counts.iter().sum())
                .double(5, histogram.sum)
                .packed(6, histogram.counts.into_iter())
                .packed(7, BOUNDS.into_iter().map(f64::to_bits));
            (9, Message::new().message(1, &point).varint(2, CUMULATIVE))
        }
    };
    Message::new()
        .text(1, &format!("driftwood_{}", metric.name))
        .text(2, metric.help)
        .text(3, unit)
        .message(field, &data)
}

fn data_points(points: &[Point], times: &Message) -> Message {
    points.iter().fold(Message::new(), |all, point| {
        let mut message = times.clone().fixed(6, point.value);
        if let Some((key, value)) = point.label {
            message = message.message(7, &attribute(key, &Value::Text(value.into())));
        }
        all.message(1, &message)
    })
}
