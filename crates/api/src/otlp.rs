//! Spans of requests to a collector, over OTLP (HTTP, protobuf): the feature `otlp`.
//!
//! It is asked for in the environment, with the variables that OpenTelemetry gives a meaning to: an endpoint
//! (`OTEL_EXPORTER_OTLP_ENDPOINT`, or `…_TRACES_ENDPOINT`), or `OTEL_TRACES_EXPORTER=otlp` for the collector on
//! this machine. `OTEL_TRACES_SAMPLER` decides about requests that begin a trace; those that belong to one
//! do as its flag says. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` name the node.
//!
//! Left out: metrics and logs over OTLP (`/metrics` and standard error are there), gRPC, and a collector
//! behind TLS: one stands beside the node.

use std::sync::OnceLock;

use opentelemetry::Context;
use opentelemetry::trace::{
    SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState, TracerProvider,
};
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::{Layer, Registry};

use super::trace::Trace;

static PROVIDER: OnceLock<SdkTracerProvider> = OnceLock::new();

/// Exports spans, where the environment asks for it. To be called before there is a runtime: the exporter
/// has a thread of its own.
pub fn export_layer() -> Option<Box<dyn Layer<Registry> + Send + Sync>> {
    if !is_wanted(|name| std::env::var(name).ok()) {
        return None;
    }
    let exporter = SpanExporter::builder().with_http().build();
    let exporter = exporter.map_err(|e| eprintln!("warning: no spans are exported: {e}")).ok()?;
    let mut resource = Resource::builder();
    if std::env::var_os("OTEL_SERVICE_NAME").is_none() {
        resource = resource.with_service_name("syncline");
    }
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_resource(resource.build())
        .build();
    let tracer = provider.tracer("syncline");
    PROVIDER.set(provider).ok()?;
    // Requests, and nothing that the exporter itself does.
    let requests = filter_fn(|about| about.is_span() && about.target() == "syncline::request");
    Some(tracing_opentelemetry::layer().with_tracer(tracer).with_filter(requests).boxed())
}

fn is_wanted(variable: impl Fn(&str) -> Option<String>) -> bool {
    let said = |name: &str| variable(name).filter(|value| !value.is_empty());
    let is_off = said("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let endpoints = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];
    !is_off
        && match said("OTEL_TRACES_EXPORTER").as_deref() {
            Some("otlp") => true,
            Some(_) => false,
            None => endpoints.into_iter().any(|name| said(name).is_some()),
        }
}

/// Sends what was not sent yet.
pub fn export_ended() {
    if let Some(provider) = PROVIDER.get()
        && let Err(error) = provider.shutdown()
    {
        tracing::warn!(%error, "the last spans were not exported");
    }
}

pub(super) fn is_on() -> bool {
    PROVIDER.get().is_some()
}

/// The OpenTelemetry kind of a request's span.
pub(super) fn kind() -> Option<&'static str> {
    is_on().then_some("server")
}

/// Adds a span to the client's trace, or begins a new trace.
pub(super) fn place(span: &Span, asked: Option<Trace>) -> Option<Trace> {
    if let Some(asked) = asked {
        let parent = Context::new().with_remote_span_context(of(asked));
        // It fails where no spans are exported.
        let _ = span.set_parent(parent);
    }
    let context = span.context();
    let own = context.span().span_context().clone();
    own.is_valid().then(|| Trace {
        id: u128::from_be_bytes(own.trace_id().to_bytes()),
        span: u64::from_be_bytes(own.span_id().to_bytes()),
        sampled: own.is_sampled(),
    })
}

fn of(trace: Trace) -> SpanContext {
    let flags = if trace.sampled { TraceFlags::SAMPLED } else { TraceFlags::default() };
    let (id, span) = (TraceId::from(trace.id), SpanId::from(trace.span));
    SpanContext::new(id, span, flags, true, TraceState::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_asks_for_it() {
        let wanted = |said: &[(&str, &str)]| {
            is_wanted(|name| {
                said.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            })
        };
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4318");
        assert!(wanted(&[endpoint]) && wanted(&[("OTEL_TRACES_EXPORTER", "otlp")]));
        assert!(!wanted(&[]) && !wanted(&[("OTEL_EXPORTER_OTLP_ENDPOINT", "")]));
        assert!(!wanted(&[endpoint, ("OTEL_SDK_DISABLED", "true")]));
        assert!(!wanted(&[endpoint, ("OTEL_TRACES_EXPORTER", "none")]));
    }
}
