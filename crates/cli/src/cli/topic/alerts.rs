//! The alerts, read from the Prometheus rules that Syncline ships.
//!
//! This reads only that file's layout, and not YAML in general. A test compares the result with a YAML parser's.

const RULES: &str = include_str!("../../../embedded/syncline.rules.yml");

pub(super) struct Alert {
    pub name: &'static str,
    pub severity: &'static str,
    /// The condition in PromQL, on one line.
    pub expression: String,
    /// How long the condition must hold.
    duration: Option<&'static str>,
    pub summary: String,
    pub description: String,
    /// The section of the runbook.
    pub anchor: &'static str,
}

impl Alert {
    pub fn delay(&self) -> String {
        self.duration.map_or("at once".to_owned(), |duration| format!("after {duration}"))
    }
}

pub(super) fn all() -> impl Iterator<Item = Alert> {
    RULES.split("- alert: ").skip(1).map(|rule| parse(rule).expect("each rule has all its keys"))
}

fn parse(rule: &'static str) -> Option<Alert> {
    let value = |key: &str| rule.lines().find_map(|line| line.trim().strip_prefix(key));
    let text = |key: &str| value(key).map(|text| without_templates(text.trim_matches('"')));
    let name = rule.lines().next()?;
    // The expression may span lines. It ends at the next key.
    let (_, expression) = rule.split_once("expr: ")?;
    let words = expression.trim_start_matches('|').split_whitespace();
    let words: Vec<_> = words.take_while(|word| !["for:", "labels:"].contains(word)).collect();
    Some(Alert {
        name,
        severity: value("labels: {severity: ")?.strip_suffix('}')?,
        expression: words.join(" "),
        duration: value("for: "),
        summary: text("summary: ")?,
        description: text("description: ")?.split(" See `syncline help ").next()?.to_owned(),
        anchor: value("runbook: docs/runbook.md#")?,
    })
}

/// Writes `{{ $labels.database }}` as DATABASE, and the alert's value as VALUE.
fn without_templates(mut text: &str) -> String {
    let mut out = String::new();
    while let Some((before, rest)) = text.split_once("{{ $") {
        let (template, after) = rest.split_once("}}").unwrap_or((rest, ""));
        let name = template.trim_start_matches("labels.").split(' ').next().unwrap_or_default();
        out += before;
        out += &name.to_uppercase();
        text = after;
    }
    out + text
}

/// The page `docs/reference/alerts.md`.
pub fn reference() -> String {
    let mut page = String::from(INTRODUCTION);
    for alert in all() {
        let Alert { name, severity, summary, anchor, .. } = &alert;
        let link = format!("[`{name}`](../runbook.md#{anchor})");
        page += &format!("| {link} | {severity} | {} | {summary} |\n", alert.delay());
    }
    page
}

const INTRODUCTION: &str = "# Alerts

*Generated from `packaging/prometheus/syncline.rules.yml`; a test keeps it current.*

Each alert links to its section of the runbook. `syncline help ALERT` prints that section and the alert's condition.
[Monitor](../operate/monitor.md) says how to load the rules into Prometheus.

| alert | severity | fires | meaning |
| --- | --- | --- | --- |
";
