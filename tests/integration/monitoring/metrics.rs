//! What nodes really answer at `/metrics`, held against everything that relies on it: the page of the
//! reference, the dashboard, the alert rules and what they tell people to read.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use promql_parser::label::Matchers;
use promql_parser::parser::{self, Expr, LabelModifier};
use promql_parser::util::{ExprVisitor, walk_expr};
use saphyr::{LoadableYamlNode, Yaml};
use serde_json::Value as Json;

use crate::support::files::Running;
use crate::support::markdown::anchors;
use crate::support::ports::Ports;
use crate::support::process::{Node, execute, request};
use crate::support::program::command;
use crate::support::tls::Authority;
use crate::support::{repository, wait_until};

fn file(name: &str) -> String {
    let path = repository(name);
    fs::read_to_string(path).unwrap_or_else(|e| panic!("{name}: {e}"))
}

/// Kind and labels of each metric, as the page of the reference has them.
fn table() -> BTreeMap<String, (String, BTreeSet<String>)> {
    let page = file("docs/reference/metrics.md");
    let rows =
        page.lines().filter(|line| line.starts_with("| `") && line.matches('|').count() == 5);
    let rows = rows.map(|line| {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let labels = cells[3].split(", ").filter(|label| !label.is_empty());
        let labels = labels.map(|label| label.trim_matches('`').to_owned()).collect();
        (cells[1].trim_matches('`').to_owned(), (cells[2].to_owned(), labels))
    });
    rows.collect()
}

/// One line of the text format.
#[derive(Debug)]
struct Series {
    name: String,
    labels: BTreeMap<String, String>,
    value: f64,
}

impl Series {
    /// Reads `name{a="b"} 1`; no value of ours has a comma or a quote in it.
    fn read(line: &str) -> Series {
        let (series, value) = line.rsplit_once(' ').unwrap();
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.trim_end_matches('}').split(',').filter(|label| !label.is_empty());
        let labels = labels.map(|label| {
            let (name, value) = label.split_once('=').unwrap();
            (name.to_owned(), value.trim_matches('"').to_owned())
        });
        Series { name: name.into(), labels: labels.collect(), value: value.parse().unwrap() }
    }
}

/// What a node answers.
struct Scrape {
    text: String,
    series: Vec<Series>,
}

impl Scrape {
    fn of(node: &Node) -> Scrape {
        let (status, text) = request(node.admin, "GET", "/metrics", "").unwrap();
        assert_eq!(status, 200, "{text}");
        Scrape::parse(text)
    }

    fn parse(text: String) -> Scrape {
        let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
        let series = lines.map(Series::read).collect();
        Scrape { text, series }
    }

    /// The value of the one series with these labels.
    fn value(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let is_it = |series: &&Series| {
            series.name == name
                && labels.iter().all(|(name, value)| {
                    series.labels.get(*name).is_some_and(|given| given == value)
                })
        };
        let mut found = self.series.iter().filter(is_it);
        let first = found.next().unwrap_or_else(|| panic!("no {name} {labels:?}:\n{}", self.text));
        assert!(found.next().is_none(), "{name} {labels:?} is not one series");
        first.value
    }
}

fn nodes(dir: &Path) -> (Node, Node) {
    let backing = format!("backing = \"sqlite:{}\"\n", dir.join("main.db").display());
    let mut writer = Node::new(dir, "writer", &backing);
    writer.start();
    writer.wait_ready();
    let mut reader = Node::new(
        dir,
        "reader-1",
        &format!("role = \"reader\"\nworking_copy = \"memory\"\n{backing}"),
    );
    reader.start();
    reader.wait_ready();
    (writer, reader)
}

/// Those that others rely on are there before anything has happened: an alert on a series that is not
/// there yet is silent for the wrong reason.
fn promised_ones_are_there(node: &Node) {
    let scrape = Scrape::of(node);
    let main = [("database", "main")];
    for name in [
        "syncline_lag_seconds",
        "syncline_lag_commits",
        "syncline_position_version",
        "syncline_verified_version",
        "syncline_digest_mismatch_total",
        "syncline_held",
        "syncline_commit_seconds_count",
        "syncline_group_size_count",
        "syncline_sync_seconds_count",
    ] {
        scrape.value(name, &main);
    }
    assert_eq!(scrape.value("syncline_http_refused_total", &[("code", "INTERNAL")]), 0.0);
    for rung in ["incremental", "rewind", "diff", "full"] {
        scrape.value("syncline_heal_total", &[main[0], ("rung", rung)]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn what_nodes_answer_is_what_the_reference_lists() {
    let dir = tempfile::tempdir().unwrap();
    let (writer, reader) = nodes(dir.path());
    [&writer, &reader].into_iter().for_each(promised_ones_are_there);

    execute(reader.listen, "CREATE TABLE t (x INTEGER PRIMARY KEY)", &[]).unwrap();
    for _ in 0..2 {
        let _ = execute(writer.listen, "INSERT INTO t VALUES (1)", &[]);
    }
    execute(reader.listen, "SELECT x FROM t", &[]).unwrap();
    assert_eq!(request(reader.listen, "GET", "/nothing/here", "").unwrap().0, 404);
    wait_until("the writer has heard of the reader", || {
        Scrape::of(&writer).value("syncline_readers", &[]) == 1.0
    });

    let (of_writer, of_reader) = (Scrape::of(&writer), Scrape::of(&reader));
    tells_what_happened(&of_writer, &of_reader);
    let table = table();
    let mut met = BTreeSet::new();
    for scrape in [&of_writer, &of_reader] {
        met.extend(described(scrape, &table));
    }
    let mut follower =
        Node::new(dir.path(), "f", &format!("follow = ['http://{}']", writer.listen));
    let authority = Authority::new(dir.path(), "authority");
    follower.start_with(&[("SYNCLINE__TLS__CA", authority.file.display().to_string())]);
    wait_until("the follower confirms", || {
        Scrape::of(&writer).text.contains("syncline_follower_lag_commits{")
    });
    follower.wait_ready();
    met.extend(described(&Scrape::of(&follower), &table));
    met.extend(described(&Scrape::of(&writer), &table));
    let mut voters = ["x", "y", "z"].map(|name| Node::new(dir.path(), name, ""));
    let [x, y, z] = voters.each_ref().map(|node| node.listen);
    let members =
        [("SYNCLINE__CLUSTER__MEMBERS", format!("x=http://{x},y=http://{y},z=http://{z}"))];
    voters.iter_mut().for_each(|node| node.start_with(&members));
    voters[0].wait_ready();
    met.extend(described(&Scrape::of(&voters[0]), &table));
    met.extend(
        with_queues(dir.path(), &writer).iter().flat_map(|scrape| described(scrape, &table)),
    );
    met.extend(described(&of_mirror(dir.path()), &table));
    met.extend(described(&of_application(dir.path()), &table));
    met.extend(described(&Scrape::parse(crate::sync::registry::gateway_metrics()), &table));
    met.extend(described(&of_sync(dir.path(), &writer), &table));
    let listed: BTreeSet<_> = table.keys().cloned().collect();
    assert_eq!(met, listed, "what is met, and what is listed");
}

fn of_sync(dir: &Path, source: &Node) -> Scrape {
    let ports = Ports::reserve(1);
    let address = ports.address(0);
    let mut sync = command(&["sync", &format!("http://{}", source.listen), "synced.db"]);
    sync.args(["--create", "--log", "--metrics-listen", &address.to_string()]);
    let _running = Running(sync.current_dir(dir).spawn().unwrap());
    let scrape = || request(address, "GET", "/metrics", "").unwrap_or_default().1;
    wait_until("the first load has begun", || scrape().contains("cause=\"first_load\""));
    Scrape::parse(scrape())
}

fn of_mirror(dir: &Path) -> Scrape {
    let file = dir.join("app.db");
    let application = rusqlite::Connection::open(&file).unwrap();
    application.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE t (x)").unwrap();
    let mut node = Node::new(dir, "mirror", &format!("mirror.source = {file:?}"));
    node.start();
    node.wait_ready();
    wait_until("a round has ended", || {
        Scrape::of(&node).text.contains("syncline_mirror_lag_seconds{")
    });
    Scrape::of(&node)
}

/// The command never listens, and ends with its input.
fn of_application(dir: &Path) -> Scrape {
    let ports = Ports::reserve(3);
    let admin = ports.address(0);
    let publish = format!("{}:{}", ports.address(1), ports.address(2).port());
    let mut run = command(&["run", "--mirror", "published.db", "--backup", "published"]);
    run.args(["--admin-listen", &admin.to_string(), "--publish", &publish, "--", "cat"]);
    let _running = Running(run.current_dir(dir).stdin(Stdio::piped()).spawn().unwrap());
    let scrape = || request(admin, "GET", "/metrics", "").unwrap_or_default().1;
    wait_until("the gate exists", || scrape().contains("syncline_application_running{"));
    Scrape::parse(scrape())
}

/// Of a leader with a destination and a backup, and of one of many writers.
fn with_queues(dir: &std::path::Path, host: &Node) -> [Scrape; 2] {
    let start = |name, database: &str| {
        let mut node =
            Node::new(dir, name, &format!("queue = 'http://{}'\n{database}", host.listen));
        node.start();
        node.wait_ready();
        node
    };
    let backup = format!("backup.to = {:?}", dir.join("backup"));
    let (east, one_of_many) =
        (start("east", &format!("preset = 'relay'\n{backup}")), start("one", "preset = 'writers'"));
    let _west = start("west", &format!("preset = 'relay'\nfollow = ['http://{}']", east.listen));
    wait_until("the destination reports", || {
        Scrape::of(&east).text.contains("syncline_destination_lag_commits{")
    });
    [&east, &one_of_many].map(Scrape::of)
}

fn tells_what_happened(writer: &Scrape, reader: &Scrape) {
    let main = ("database", "main");
    assert_eq!(writer.value("syncline_role", &[main, ("role", "writer")]), 1.0);
    assert_eq!(reader.value("syncline_role", &[main, ("role", "writer")]), 0.0);
    assert_eq!(reader.value("syncline_state", &[main, ("state", "ok")]), 1.0);
    assert_eq!(reader.value("syncline_backing_reachable", &[main]), 1.0);
    assert!(reader.value("syncline_verified_timestamp_seconds", &[main]) > 1e9);
    let failed = [main, ("code", "SQLITE_CONSTRAINT_PRIMARYKEY")];
    assert_eq!(writer.value("syncline_statement_errors_total", &failed), 1.0);
    // The CREATE came from the reader, which counted it as sent on and nothing else.
    assert_eq!(writer.value("syncline_statements_total", &[main]), 3.0);
    assert_eq!(reader.value("syncline_statements_total", &[main]), 1.0);
    assert_eq!(reader.value("syncline_forwarded_total", &[("outcome", "answered")]), 1.0);
    let pipeline = [("route", "pipeline"), ("status", "200")];
    assert_eq!(reader.value("syncline_http_requests_total", &pipeline), 2.0);
    let took = [("route", "pipeline"), ("le", "+Inf")];
    assert_eq!(reader.value("syncline_http_request_seconds_bucket", &took), 2.0);
    assert_eq!(
        reader.value("syncline_http_requests_total", &[("route", "none"), ("status", "404")]),
        1.0
    );
    assert_eq!(reader.value("syncline_http_refused_total", &[("code", "NOT_FOUND")]), 1.0);
    assert!(writer.value("syncline_log_bytes", &[main]) > 0.0);
    assert!(writer.value("syncline_disk_free_bytes", &[main, ("place", "backing")]) > 0.0);
    assert!(writer.value("syncline_reader_lag_commits", &[main, ("reader", "reader-1")]) <= 2.0);
}

/// The metrics of a scrape, each with its HELP and TYPE, and with the labels that the table says.
fn described(
    scrape: &Scrape,
    table: &BTreeMap<String, (String, BTreeSet<String>)>,
) -> BTreeSet<String> {
    let mut met = BTreeSet::new();
    for series in &scrape.series {
        let (name, part) = family(&series.name, table);
        let (kind, labels) = table.get(name).unwrap_or_else(|| panic!("{name} is not listed"));
        let mut given: BTreeSet<_> = series.labels.keys().cloned().collect();
        assert_eq!(given.remove("le"), part == "_bucket", "{series:?}");
        assert_eq!(&given, labels, "{series:?}");
        assert!(scrape.text.contains(&format!("# TYPE {name} {kind}\n")), "{name} is no {kind}");
        assert!(scrape.text.contains(&format!("# HELP {name} ")), "{name} is not described");
        met.insert(name.to_owned());
    }
    met
}

/// The metric that a series belongs to, and which part of a histogram it is.
fn family<'a>(
    series: &'a str,
    table: &BTreeMap<String, (String, BTreeSet<String>)>,
) -> (&'a str, &'a str) {
    let of_histogram = ["_bucket", "_sum", "_count"].into_iter().find_map(|part| {
        let name = series.strip_suffix(part)?;
        table.get(name).filter(|(kind, _)| kind == "histogram")?;
        Some((name, &series[name.len()..]))
    });
    of_histogram.unwrap_or((series, ""))
}

/// Labels that Prometheus adds to everything it scrapes.
const ADDED: [&str; 2] = ["job", "instance"];

/// Looks at every selection, grouping and matching in an expression.
struct Names<'a> {
    table: &'a BTreeMap<String, (String, BTreeSet<String>)>,
    /// The labels of what was selected.
    labels: BTreeSet<String>,
    /// Labels that were grouped by or matched on.
    used: BTreeSet<String>,
    wrong: Vec<String>,
}

impl Names<'_> {
    fn selection(&mut self, name: Option<&str>, matchers: &Matchers) {
        let Some(name) = name else { return self.wrong.push("a selection without a name".into()) };
        let mut labels: BTreeSet<_> = ADDED.map(str::to_owned).into();
        match family(name, self.table) {
            // Prometheus' own.
            ("up", _) => {}
            (of, part) => match self.table.get(of) {
                None => return self.wrong.push(format!("there is no {name}")),
                Some((kind, _)) if kind == "histogram" && part.is_empty() => {
                    return self.wrong.push(format!("{name} is a histogram"));
                }
                Some((_, own)) => {
                    labels.extend(own.iter().cloned());
                    labels.extend((part == "_bucket").then(|| "le".to_owned()));
                }
            },
        }
        for matcher in &matchers.matchers {
            if !labels.contains(&matcher.name) {
                self.wrong.push(format!("{name} has no label {}", matcher.name));
            }
        }
        self.labels.extend(labels);
    }

    fn uses(&mut self, modifier: Option<&LabelModifier>) {
        self.used.extend(modifier.into_iter().flat_map(|m| m.labels().labels.iter().cloned()));
    }
}

impl ExprVisitor for Names<'_> {
    type Error = Infallible;

    fn pre_visit(&mut self, expr: &Expr) -> Result<bool, Infallible> {
        match expr {
            Expr::VectorSelector(vector) => {
                self.selection(vector.name.as_deref(), &vector.matchers);
            }
            Expr::MatrixSelector(matrix) => {
                self.selection(matrix.vs.name.as_deref(), &matrix.vs.matchers);
            }
            Expr::Aggregate(aggregate) => self.uses(aggregate.modifier.as_ref()),
            Expr::Binary(binary) => {
                self.uses(binary.modifier.as_ref().and_then(|m| m.matching.as_ref()));
            }
            _ => {}
        }
        Ok(true)
    }
}

/// What is wrong with an expression; and the labels that its result can have.
fn wrong_with(expression: &str) -> (Vec<String>, BTreeSet<String>) {
    let table = table();
    let expr = match parser::parse(expression) {
        Ok(expr) => expr,
        Err(error) => return (vec![error], BTreeSet::new()),
    };
    let mut names =
        Names { table: &table, labels: BTreeSet::new(), used: BTreeSet::new(), wrong: Vec::new() };
    let Ok(_) = walk_expr(&mut names, &expr);
    if names.labels.is_empty() {
        names.wrong.push("nothing is selected".into());
    }
    let unknown = names.used.difference(&names.labels).map(|label| format!("no label {label}"));
    let wrong = names.wrong.iter().cloned().chain(unknown).collect();
    (wrong, names.labels)
}

#[test]
fn a_wrong_expression_is_found() {
    for wrong in [
        "syncline_lag_second > 1",
        "syncline_held{rung=\"full\"} > 0",
        "sum by (rung) (syncline_held)",
        "syncline_held and on (reader) syncline_lag_seconds",
        "rate(syncline_commit_seconds[5m])",
        "syncline_held >",
        "sum by (database (syncline_held)",
        "1 + 1",
    ] {
        assert!(!wrong_with(wrong).0.is_empty(), "{wrong}");
    }
    assert_eq!(wrong_with("sum by (le) (rate(syncline_commit_seconds_bucket[5m]))").0, [""; 0]);
}

#[test]
fn the_dashboard_shows_metrics_that_there_are() {
    let dashboard: Json = serde_json::from_str(&file("packaging/grafana/syncline.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let (mut seen, mut ids) = (0, BTreeSet::new());
    for panel in panels {
        let title = panel["title"].as_str().unwrap();
        assert!(ids.insert(panel["id"].as_u64()), "{title}: its id is taken");
        for target in panel["targets"].as_array().into_iter().flatten() {
            let written = target["expr"].as_str().unwrap();
            // As Grafana fills its variables in.
            let filled = written.replace("$__rate_interval", "1m").replace('$', "");
            let (wrong, labels) = wrong_with(&filled);
            assert!(wrong.is_empty(), "{title}: {written}: {wrong:?}");
            for label in between(target["legendFormat"].as_str().unwrap(), "{{", "}}") {
                assert!(labels.contains(label), "{title}: no label {label} for its legend");
            }
            seen += 1;
        }
    }
    assert!(seen > 30, "{seen} expressions");
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        let Some(query) = variable["definition"].as_str() else { continue };
        let (selected, label) = query
            .strip_prefix("label_values(")
            .and_then(|inside| inside.strip_suffix(')')?.rsplit_once(", "))
            .unwrap();
        let (wrong, labels) = wrong_with(&selected.replace('$', ""));
        assert!(wrong.is_empty() && labels.contains(label), "{query}: {wrong:?}");
    }
}

/// What stands between two marks.
fn between<'a>(text: &'a str, begin: &str, end: &str) -> Vec<&'a str> {
    text.split(begin).skip(1).filter_map(|rest| Some(rest.split_once(end)?.0.trim())).collect()
}

#[test]
fn each_alert_can_fire_and_says_what_to_do() {
    let text = file("packaging/prometheus/syncline.rules.yml");
    let yaml = Yaml::load_from_str(&text).unwrap();
    let rules: Vec<_> = yaml[0]["groups"]
        .as_vec()
        .unwrap()
        .iter()
        .flat_map(|group| group["rules"].as_vec().unwrap())
        .collect();
    assert!(rules.len() > 10);
    let mut names = BTreeSet::new();
    for rule in rules {
        let name = rule["alert"].as_str().unwrap();
        assert!(names.insert(name), "{name} is there twice");
        let expression = rule["expr"].as_str().unwrap();
        let (wrong, labels) = wrong_with(expression);
        assert!(wrong.is_empty(), "{name}: {wrong:?}");
        // In these the process ends within a second: no scrape would see them.
        assert!(!["fenced", "failed"].iter().any(|state| expression.contains(state)), "{name}");
        let severity = rule["labels"]["severity"].as_str().unwrap();
        assert!(["critical", "warning"].contains(&severity), "{name}: {severity}");
        for text in ["summary", "description"] {
            let text =
                rule["annotations"][text].as_str().unwrap_or_else(|| panic!("{name}: {text}"));
            assert!(text.len() > 15, "{name}: {text}");
            for used in between(text, "{{ $labels.", "}}") {
                assert!(labels.contains(used), "{name}: no label {used} for {text:?}");
            }
        }
        let runbook = rule["annotations"]["runbook"].as_str().unwrap();
        let (page, anchor) = runbook.split_once('#').unwrap();
        assert!(anchors(&file(page)).contains(anchor), "{name}: nothing at {runbook}");
    }
}
