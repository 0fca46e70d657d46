//! Converts the relay's metrics and spans to the messages of `opentelemetry-proto`.

use std::collections::BTreeMap;
use std::ops::Range;

use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::{self as metrics, metric, number_data_point};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::{self as trace, status::StatusCode};
use prometheus_client::registry::Unit;
use prost::Message as _;

use crate::telemetry::snapshot::{BOUNDS, Data, Metric, Point, Snapshot};
use crate::telemetry::traces::{Operation, Span, Value};

pub(super) fn resource(attributes: BTreeMap<String, String>) -> Resource {
    let attributes = attributes.into_iter();
    Resource {
        attributes: attributes
            .map(|(key, it)| attribute(&key, Value::Text(it)))
            .collect(),
        ..Resource::default()
    }
}

/// Encodes an export request. `period` is the time range measured, in nanoseconds since the Unix epoch.
pub(super) fn metrics(resource: &Resource, snapshot: &Snapshot, period: &Range<u64>) -> Vec<u8> {
    let resource_metrics = vec![metrics::ResourceMetrics {
        resource: Some(resource.clone()),
        scope_metrics: vec![metrics::ScopeMetrics {
            scope: Some(scope()),
            metrics: snapshot.0.iter().map(|it| metric(it, period)).collect(),
            schema_url: String::new(),
        }],
        schema_url: String::new(),
    }];
    metrics::MetricsData { resource_metrics }.encode_to_vec()
}

/// Encodes an export request.
pub(super) fn spans(resource: &Resource, spans: &[Span]) -> Vec<u8> {
    let resource_spans = vec![trace::ResourceSpans {
        resource: Some(resource.clone()),
        scope_spans: vec![trace::ScopeSpans {
            scope: Some(scope()),
            spans: spans.iter().map(span).collect(),
            schema_url: String::new(),
        }],
        schema_url: String::new(),
    }];
    trace::TracesData { resource_spans }.encode_to_vec()
}

fn scope() -> InstrumentationScope {
    InstrumentationScope {
        name: env!("CARGO_PKG_NAME").into(),
        ..InstrumentationScope::default()
    }
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = Some(match value {
        Value::Text(text) => any_value::Value::StringValue(text),
        Value::Bool(is) => any_value::Value::BoolValue(is),
        Value::Number(number) => any_value::Value::IntValue(number.cast_signed()),
    });
    KeyValue {
        key: key.into(),
        value: Some(AnyValue { value }),
        ..KeyValue::default()
    }
}

fn span(span: &Span) -> trace::Span {
    let kind = match span.what {
        Operation::Connection | Operation::Request => SpanKind::Server,
        Operation::Gossip | Operation::Survey | Operation::Webhook => SpanKind::Client,
        _ => SpanKind::Internal,
    };
    let attributes = span.attributes.iter().cloned();
    trace::Span {
        trace_id: span.id.trace.to_be_bytes().into(),
        span_id: span.id.span.to_be_bytes().into(),
        parent_span_id: span.parent.into_iter().flat_map(u64::to_be_bytes).collect(),
        name: span.what.name().into(),
        kind: kind.into(),
        start_time_unix_nano: span.start,
        end_time_unix_nano: span.end,
        attributes: attributes.map(|(key, it)| attribute(key, it)).collect(),
        status: span.failed.then(|| trace::Status {
            code: StatusCode::Error.into(),
            message: String::new(),
        }),
        ..trace::Span::default()
    }
}

fn metric(metric: &Metric, period: &Range<u64>) -> metrics::Metric {
    let number = |value, label: Option<(&str, &str)>| metrics::NumberDataPoint {
        start_time_unix_nano: period.start,
        time_unix_nano: period.end,
        value: Some(value),
        attributes: Vec::from_iter(label.map(|(key, it)| attribute(key, it.into()))),
        ..Default::default()
    };
    let whole = |it: &Point| {
        number(
            number_data_point::Value::AsInt(it.value.cast_signed()),
            it.label,
        )
    };
    let gauge = |data_points| metric::Data::Gauge(metrics::Gauge { data_points });
    let aggregation_temporality = metrics::AggregationTemporality::Cumulative.into();
    let data = match &metric.data {
        Data::Counter(points) => metric::Data::Sum(metrics::Sum {
            data_points: points.iter().map(whole).collect(),
            aggregation_temporality,
            is_monotonic: true,
        }),
        Data::Gauge(points) => gauge(points.iter().map(whole).collect()),
        Data::FloatGauge(it) => gauge(vec![number(number_data_point::Value::AsDouble(*it), None)]),
        Data::Histogram(histogram) => metric::Data::Histogram(metrics::Histogram {
            data_points: vec![metrics::HistogramDataPoint {
                start_time_unix_nano: period.start,
                time_unix_nano: period.end,
                count: histogram.counts.iter().sum(),
                sum: Some(histogram.sum),
                bucket_counts: histogram.counts.into(),
                explicit_bounds: BOUNDS.into(),
                ..Default::default()
            }],
            aggregation_temporality,
        }),
    };
    let unit = match metric.split_unit().1 {
        Some(Unit::Seconds) => "s",
        Some(Unit::Bytes) => "By",
        _ => "",
    };
    metrics::Metric {
        name: format!("driftwood_{}", metric.name),
        description: metric.help.into(),
        unit: unit.into(),
        data: Some(data),
        ..Default::default()
    }
}
