//! Logging to standard error, as text or JSON.
//!
//! A JSON line has `timestamp` (RFC 3339, UTC), `level`, `target`, `message`, `fields`, and the request's `trace_id`
//! and `span_id` if any. Panics and fatal errors use the same format. Only an unparsable command line is reported as
//! text, because the format is unknown then.
//!
//! `SYNCLINE_LOG` takes a tracing filter and defaults to `info`. Libraries that would log tokens or rows are capped at
//! `info`. Passwords and tokens in messages and fields are redacted.

use std::fmt;
use std::io::IsTerminal;
use std::panic::PanicHookInfo;

use serde::Serialize;
use serde_json::{Map, Value};
use syncline_api::{export_ended, export_layer};
use syncline_base::net::redact;
use tracing::field::{Field, Visit};
use tracing::subscriber::NoSubscriber;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::{FilterExt, Targets, filter_fn};
use tracing_subscriber::fmt::format::{DefaultFields, JsonFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, FormattedFields};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use super::arguments::LogFormat;
use super::exit::Outcome;
use super::output::{escape_controls, note, note_redacted};

/// Libraries that log payloads.
const PAYLOAD_LOGGERS: [&str; 6] =
    ["tungstenite", "tokio_tungstenite", "tokio_postgres", "mysql_async", "async_nats", "rskafka"];

/// Logs to standard error for as long as the process lives.
pub(super) fn begin(format: LogFormat) {
    // openraft logs several errors for each heartbeat to a node that is down, so it must be asked for by name.
    // object_store logs every retry, and the backup reports the failure itself.
    let filter_for = |asked: &str| {
        EnvFilter::try_new(format!(
            "openraft=off,async_nats=off,rskafka=off,object_store::client::retry=off,{asked}"
        ))
        .ok()
    };
    let asked = std::env::var("SYNCLINE_LOG").ok().and_then(|asked| filter_for(&asked));
    let filter = asked.or_else(|| filter_for("info")).unwrap_or_default();
    let filter = filter.and(filter_fn(is_safe_to_log));
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines: Box<dyn Layer<Registry> + Send + Sync> = match format {
        LogFormat::Text => {
            let is_terminal = std::io::stderr().is_terminal();
            let lines = lines.fmt_fields(EscapedFields);
            lines.with_ansi(is_terminal).with_target(false).with_filter(filter).boxed()
        }
        LogFormat::Json => {
            std::panic::set_hook(Box::new(panicked));
            let lines = lines.fmt_fields(JsonFields::new()).event_format(JsonFormatter);
            lines.with_filter(filter).boxed()
        }
    };
    let layers: Vec<_> = [Some(lines), export_layer()].into_iter().flatten().collect();
    tracing_subscriber::registry().with(layers).init();
}

/// For a command that has no log: prints the warnings that its endpoints log.
pub(super) fn print_warnings() {
    let sources = ["syncline_cli::cli", "syncline_sync::endpoint", "syncline_base::net"]
        .map(|target| (target, Level::WARN));
    let warnings = PrintedWarnings.with_filter(Targets::new().with_targets(sources));
    // A program that calls `cli::run` may have a log of its own.
    let _ = tracing_subscriber::registry().with(warnings).try_init();
}

struct PrintedWarnings;

impl Layer<Registry> for PrintedWarnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = DefaultFields::new().format_fields(Writer::new(&mut text), event);
        note(format_args!("warning: {text}"));
    }
}

/// Logs each warning, or prints it if the command has no log.
pub(super) fn warn(warnings: impl IntoIterator<Item = String>) {
    let has_log = tracing::dispatcher::get_default(|log| !log.is::<NoSubscriber>());
    for warning in warnings {
        if has_log {
            tracing::warn!("{warning}");
        } else {
            note(format_args!("warning: {warning}"));
        }
    }
}

/// The usual fields. The library escapes control characters only in the message, and errors quote names.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'writer>,
        fields: R,
    ) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape_controls(&redact(&text)))
    }
}

/// Whether an event may be logged, whatever the filter says.
fn is_safe_to_log(event: &Metadata<'_>) -> bool {
    let library = event.target().split("::").next().unwrap_or_default();
    *event.level() <= Level::INFO || !PAYLOAD_LOGGERS.contains(&library)
}

/// Finishes logging. In JSON format, logs the final error as a line.
pub(super) fn ended(format: LogFormat, outcome: Outcome) -> Outcome {
    export_ended();
    match (format, outcome) {
        (LogFormat::Json, Err(failure)) => {
            let message = failure.text.strip_prefix("error: ").unwrap_or(&failure.text);
            let fields = Map::from_iter([("exit".to_owned(), Value::from(failure.exit as u8))]);
            let line = LogLine::new(&Level::ERROR, "syncline_cli::cli", message, fields);
            note_redacted(&line.text());
            Ok(failure.exit)
        }
        (_, outcome) => outcome,
    }
}

fn panicked(panic: &PanicHookInfo<'_>) {
    let payload = panic.payload();
    let said = payload.downcast_ref::<&str>().copied();
    let said = said.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    let at = panic.location().map(ToString::to_string);
    let thread = std::thread::current().name().map(str::to_owned);
    let backtrace = std::backtrace::Backtrace::capture();
    let backtrace = (backtrace.status() == std::backtrace::BacktraceStatus::Captured)
        .then(|| backtrace.to_string());
    tracing::error!(target: "panic", at, thread, backtrace, "{}", said.unwrap_or("a panic"));
}

/// One line, with its parts in this order.
#[derive(Serialize)]
struct LogLine<'a> {
    timestamp: String,
    level: &'static str,
    target: &'a str,
    message: String,
    /// What is known of the request that it belongs to.
    #[serde(flatten)]
    request: Map<String, Value>,
    fields: Map<String, Value>,
}

impl<'a> LogLine<'a> {
    fn new(level: &Level, target: &'a str, message: &str, mut fields: Map<String, Value>) -> Self {
        let message = redact(message).into_owned();
        for value in fields.values_mut() {
            if let Value::String(text) = value {
                *text = redact(text).into_owned();
            }
        }
        let mut timestamp = String::new();
        // Writing to a string cannot fail.
        let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
        LogLine { timestamp, level: level.as_str(), target, message, request: Map::new(), fields }
    }

    fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Writes events as [`LogLine`]s.
struct JsonFormatter;

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, JsonFields> for JsonFormatter {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, JsonFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = EventFields::default();
        event.record(&mut fields);
        let about = event.metadata();
        // A line of another library's logger has its target among its fields.
        let target = fields.0.remove("log.target");
        fields.0.retain(|name, _| !name.starts_with("log."));
        let target = target.as_ref().and_then(Value::as_str).unwrap_or(about.target());
        let message = match fields.0.remove("message") {
            Some(Value::String(message)) => message,
            other => other.unwrap_or_default().to_string(),
        };
        let mut line = LogLine::new(about.level(), target, &message, fields.0);
        for span in context.event_scope().into_iter().flatten() {
            if let Some(said) = span.extensions().get::<FormattedFields<JsonFields>>()
                && let Ok(Value::Object(said)) = serde_json::from_str(said)
            {
                let known = |name: &str| ["trace_id", "span_id"].contains(&name);
                line.request.extend(said.into_iter().filter(|(name, _)| known(name)));
            }
        }
        writeln!(writer, "{}", line.text())
    }
}

#[derive(Default)]
struct EventFields(Map<String, Value>);

impl EventFields {
    fn put(&mut self, field: &Field, value: impl Into<Value>) {
        self.0.insert(field.name().to_owned(), value.into());
    }
}

impl Visit for EventFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn a_line_is_one_object_whatever_is_said() {
        let fields = Map::from_iter([("sql".to_owned(), Value::from("a\nb\u{0}\"c"))]);
        let text = LogLine::new(&Level::WARN, "x", "two\nlines", fields).text();
        assert!(!text.contains('\n'), "{text}");
        let read: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((&read["level"], &read["message"]), (&"WARN".into(), &"two\nlines".into()));
        assert_eq!(read["fields"]["sql"], "a\nb\u{0}\"c");
        let at = read["timestamp"].as_str().unwrap();
        assert!(at.len() >= 20 && at.ends_with('Z'), "{at}");
    }

    #[derive(Clone, Default)]
    struct Buffer(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Buffer {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// The lines that `work` logs.
    fn logged(work: impl FnOnce()) -> Vec<Value> {
        let buffer = Buffer::default();
        let to = buffer.clone();
        let lines = tracing_subscriber::fmt::layer().with_writer(move || to.clone());
        let lines = lines.fmt_fields(JsonFields::new()).event_format(JsonFormatter);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(lines), work);
        let text = String::from_utf8(buffer.0.lock().unwrap().clone()).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[test]
    fn a_field_cannot_control_the_terminal() {
        let buffer = Buffer::default();
        let to = buffer.clone();
        let lines = tracing_subscriber::fmt::layer().with_writer(move || to.clone());
        let lines = lines.fmt_fields(EscapedFields).with_ansi(false);
        let table = "a\u{1b}[2J";
        let log = || tracing::warn!(%table, "it differs");
        tracing::subscriber::with_default(tracing_subscriber::registry().with(lines), log);
        let text = String::from_utf8(buffer.0.lock().unwrap().clone()).unwrap();
        assert!(text.ends_with("it differs table=a\\u{1b}[2J\n"), "{text:?}");
    }

    #[test]
    fn a_panic_is_a_line() {
        let lines = logged(|| {
            let hook = std::panic::take_hook();
            std::panic::set_hook(Box::new(panicked));
            let _ = std::panic::catch_unwind(|| panic!("bug {}", 7));
            std::panic::set_hook(hook);
        });
        let line = lines.iter().find(|line| line["message"] == "bug 7").expect("the panic");
        assert_eq!((&line["target"], &line["level"]), (&"panic".into(), &"ERROR".into()));
        assert!(line["fields"]["at"].as_str().unwrap().contains("log.rs"), "{line}");
    }

    #[test]
    fn a_line_says_of_which_trace_it_is() {
        let lines = logged(|| {
            let span = tracing::error_span!("request", trace_id = "aa", span_id = "bb", other = 1);
            let _entered = span.enter();
            tracing::warn!(count = 3, yes = true, share = 0.5, "{} words", "two");
        });
        let [line] = &lines[..] else { panic!("{lines:?}") };
        assert_eq!((&line["trace_id"], &line["span_id"]), (&"aa".into(), &"bb".into()));
        assert_eq!(line["message"], "two words");
        assert_eq!(line["fields"], serde_json::json!({"count": 3, "yes": true, "share": 0.5}));
        assert!(line.get("other").is_none(), "{line}");
    }
}
