//! Metrics, logs and traces.

mod metrics;
#[cfg(feature = "otlp")]
mod otlp;
mod requests;
mod verdict;
