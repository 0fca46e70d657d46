//! Logs, metrics and traces, and their export to Prometheus and OTLP collectors.

pub(crate) mod health;
pub mod logging;
pub(crate) mod metrics;
pub(crate) mod otlp;
mod snapshot;
pub(crate) mod traces;
