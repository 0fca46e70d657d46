//! Where OTLP data goes: `--otlp-endpoint` and the standard `OTEL_*` environment variables.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use percent_encoding::percent_decode_str;
use prost::Message as _;
use reqwest::header::{self, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Method, Response};

use super::{ExportError, OtlpError};
use crate::settings::Options;
use crate::util::http_client::{self, Endpoint, FetchError, Outbound};

const METRICS_PERIOD: Duration = Duration::from_secs(15);
/// A collector that rejects a part of one export usually does so for all.
const REJECTION_LOG_PERIOD: Duration = Duration::from_mins(10);

/// The OTLP destinations for metrics and traces. At least one is set.
pub(crate) struct Collector {
    pub(super) metrics: Option<Destination>,
    pub(super) traces: Option<Destination>,
    /// Resource attributes that add to or replace the relay's own.
    pub(super) resource: BTreeMap<String, String>,
    pub(super) period: Duration,
}

impl Collector {
    /// Reads the export settings. Returns `None` if neither metrics nor traces are to be exported. `endpoint` overrides the
    /// endpoints in the `OTEL_*` environment variables.
    pub(crate) fn new(
        endpoint: Option<&str>,
        options: &Options,
    ) -> Result<Option<Self>, OtlpError> {
        let variable = |name| Variable::get(options, name);
        if variable("OTEL_SDK_DISABLED").is_some_and(|it| it.value.eq_ignore_ascii_case("true")) {
            return Ok(None);
        }
        let metrics = Destination::new("METRICS", endpoint, options)?;
        let traces = Destination::new("TRACES", endpoint, options)?;
        if metrics.is_none() && traces.is_none() {
            return Ok(None);
        }
        let resource = variable("OTEL_RESOURCE_ATTRIBUTES").map(Variable::pairs);
        let mut resource = resource.transpose()?.unwrap_or_default();
        if let Some(name) = variable("OTEL_SERVICE_NAME") {
            resource.insert("service.name".into(), name.value.into());
        }
        let period =
            variable("OTEL_METRIC_EXPORT_INTERVAL").map_or(Ok(METRICS_PERIOD), Variable::millis)?;
        Ok(Some(Self {
            metrics,
            traces,
            resource,
            period,
        }))
    }

    pub(crate) fn wants_traces(&self) -> bool {
        self.traces.is_some()
    }

    /// Checks that the collector accepts an empty export.
    pub(crate) async fn reach(&self) -> Result<(), String> {
        for destination in [&self.metrics, &self.traces].into_iter().flatten() {
            destination
                .post(Vec::new())
                .await
                .map_err(|refusal| refusal.reason)?;
        }
        Ok(())
    }
}

/// The OTLP endpoint for either metrics or traces.
pub(super) struct Destination {
    signal: &'static str,
    /// When a partial rejection was last logged.
    logged: Mutex<Option<Instant>>,
    endpoint: Endpoint,
    headers: HeaderMap,
    timeout: Option<Duration>,
}

impl Destination {
    fn new(
        signal: &'static str,
        flag: Option<&str>,
        options: &Options,
    ) -> Result<Option<Self>, OtlpError> {
        let specific =
            |name| Variable::get(options, &format!("OTEL_EXPORTER_OTLP_{signal}_{name}"));
        let general = |name| Variable::get(options, &format!("OTEL_EXPORTER_OTLP_{name}"));
        let either = |name| specific(name).or_else(|| general(name));
        let exporters = Variable::get(options, &format!("OTEL_{signal}_EXPORTER"));
        if exporters.is_some_and(|it| !it.value.split(',').any(|name| name.trim() == "otlp")) {
            return Ok(None);
        }
        let below = |base: &str| {
            let base = base.trim().trim_end_matches('/');
            (!base.contains(['?', '#'])).then(|| format!("{base}/v1/{}", signal.to_lowercase()))
        };
        let expected = "expected a URL such as http://localhost:4318";
        let (url, invalid) = match (flag, specific("ENDPOINT"), general("ENDPOINT")) {
            (Some(base), ..) => (below(base), OtlpError::Address(base.to_owned())),
            (_, Some(url), _) => (Some(url.value.to_owned()), url.invalid(expected)),
            (.., Some(base)) => (below(base.value), base.invalid(expected)),
            _ => return Ok(None),
        };
        if let Some(grpc) = either("PROTOCOL").filter(|it| flag.is_none() && it.value == "grpc") {
            return Err(grpc.invalid("gRPC is not supported; use http/protobuf"));
        }
        let certificate = either("CERTIFICATE").map(|it| Path::new(it.value));
        let outbound = Outbound::new(
            options
                .outbound_ca
                .as_deref()
                .into_iter()
                .chain(certificate),
        )
        .map_err(|error| OtlpError::Variable {
            name: "OTEL_EXPORTER_OTLP_CERTIFICATE".into(),
            problem: error.to_string(),
        })?;
        Ok(Some(Self {
            signal,
            logged: Mutex::default(),
            endpoint: url
                .and_then(|url| outbound.endpoint(Method::POST, &url))
                .ok_or(invalid)?,
            headers: either("HEADERS")
                .map(Variable::headers)
                .transpose()?
                .unwrap_or_default(),
            timeout: either("TIMEOUT").map(Variable::millis).transpose()?,
        }))
    }

    pub(super) async fn post(&self, body: Vec<u8>) -> Result<(), ExportError> {
        let mut request = self
            .endpoint
            .request()
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .header(header::CONTENT_LENGTH, body.len())
            .headers(self.headers.clone())
            .body(body);
        if let Some(timeout) = self.timeout {
            request = request.timeout(timeout);
        }
        match request.send().await {
            Ok(response) if response.status().is_success() => {
                self.log_partial_success(response).await;
                Ok(())
            }
            Ok(response) => Err(ExportError {
                reason: response.status().to_string(),
                // The OTLP specification allows a retry for these statuses only.
                retryable: matches!(response.status().as_u16(), 429 | 502..=504),
                wait: driftwood_net::http::retry_after(&response),
            }),
            Err(error) => Err(ExportError {
                reason: FetchError::from(error).0,
                retryable: true,
                wait: Duration::ZERO,
            }),
        }
    }

    /// Logs what a collector has rejected of an export that it has accepted. The OTLP specification forbids a retry.
    async fn log_partial_success(&self, response: Response) {
        let body = http_client::body(response).await.unwrap_or_default();
        // The response to traces has the same layout.
        let response = ExportMetricsServiceResponse::decode(&body[..]).unwrap_or_default();
        let partial = response.partial_success.unwrap_or_default();
        let (rejected, reason) = (partial.rejected_data_points, partial.error_message);
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = logged.is_none_or(|it| it.elapsed() >= REJECTION_LOG_PERIOD);
        if is_due && (rejected > 0 || !reason.is_empty()) {
            *logged = Some(Instant::now());
            let signal = self.signal.to_lowercase();
            tracing::warn!(signal, rejected, reason, "the OTLP collector rejected data");
        }
    }
}

/// An `OTEL_*` environment variable that is set. Errors give its name and never its value, which may be an API key.
#[derive(Clone, Copy)]
struct Variable<'a> {
    name: &'a str,
    value: &'a str,
}

impl<'a> Variable<'a> {
    fn get(options: &'a Options, name: &str) -> Option<Self> {
        let (name, value) = options.otel.0.get_key_value(name)?;
        Some(Self { name, value })
    }

    fn invalid(self, problem: &str) -> OtlpError {
        OtlpError::Variable {
            name: self.name.into(),
            problem: problem.into(),
        }
    }

    fn millis(self) -> Result<Duration, OtlpError> {
        let millis = self.value.parse::<u32>().ok().filter(|&millis| millis > 0);
        let millis =
            millis.ok_or_else(|| self.invalid("expected a positive number of milliseconds"))?;
        Ok(Duration::from_millis(millis.into()))
    }

    fn pairs(self) -> Result<BTreeMap<String, String>, OtlpError> {
        let pairs = self
            .value
            .split(',')
            .filter(|pair| !pair.trim().is_empty())
            .map(|pair| {
                let (key, value) = pair.split_once('=')?;
                let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
                Some((key.trim().to_owned(), value.into_owned()))
            });
        pairs
            .collect::<Option<_>>()
            .ok_or_else(|| self.invalid("expected key=value pairs separated by commas"))
    }

    fn headers(self) -> Result<HeaderMap, OtlpError> {
        let headers = self.pairs()?.into_iter().map(|(name, value)| {
            Some((
                HeaderName::try_from(name).ok()?,
                HeaderValue::try_from(value).ok()?,
            ))
        });
        headers
            .collect::<Option<_>>()
            .ok_or_else(|| self.invalid("invalid HTTP header name or value"))
    }
}
