//! No configuration may panic, when it is loaded or when a node runs with it. The tests cover every declared key.

use std::collections::BTreeMap;
use std::time::Duration;

use syncline_cli::config::keys::{KEYS, Key, Kind};
use syncline_cli::config::{Config, Problems, Sources};

use crate::support::process::{Node, execute, request};
use crate::support::program::exit_and_text;
use crate::support::{Random, retry, sized, wait_until};

/// Values in TOML, by key.
type Settings = BTreeMap<String, String>;

/// Valid configurations, under which different keys are read. `FOLDER` and `URL` stand for the node's own.
const SETUPS: [&str; 5] = [
    "databases.main.preset = 'readers'",
    "databases.main.preset = 'leader'\ndatabases.main.acknowledge = 'disk'",
    "databases.main.preset = 'relay'\ndatabases.main.queue = 'URL'",
    "databases.main.preset = 'writers'\ndatabases.main.queue = 'URL'",
    "databases.main.mirror.source = 'FOLDER/application.db'",
];

/// Each is right for some kind of key, or nearly so.
#[rustfmt::skip]
const VALUES: &[&str] = &[
    "'1y'", "''", "' '", "'*'", "'é€'", r#""\u0000\n""#, "'%'", "'/'", "'a=,b'", "'NaN%'", "'followers(0)'",
    "0", "-1", "1", "9223372036854775807", "1.5", "true", "2026-01-01", "'18446744073709551615'",
    "'0s'", "'1ms'", "'0.1ms'", "'18446744073709551615ms'", "'1B'", "'18446744073709551615B'",
    "[]", "['']", "['.', 'http://']", "[1]", "{}", "{ followers = 4294967295 }", "{ '' = '' }", "{ 't.c' = '(' }",
    "':'", "'[::1'", "'127.0.0.1:0'", "'127.0.0.1:65536'", "'://'", "'http://127.0.0.1:1'", "'http://[/?ca='",
    "'sqlite:'", "'postgres://'", "'nats://@'", "'kafka://,'", "'sqs://?endpoint='", "'s3:'", "'s3://b?endpoint=%'",
];

fn cluster_of([a, b, c]: [impl std::fmt::Display; 3]) -> String {
    let members = format!("{{ a = 'http://{a}', b = 'http://{b}', c = 'http://{c}' }}");
    format!("databases.main.preset = 'quorum'\ncluster.members = {members}\ncluster.lease = '3s'")
}

fn path(key: &Key) -> String {
    key.path.replace('*', "main")
}

fn settings(setup: &str, folder: &str, url: &str) -> Settings {
    let text =
        format!("node.name = 'a'\nnode.data_dir = 'FOLDER'\nbackup.to = 'FOLDER/stored'\n{setup}");
    let text = text.replace("URL", url).replace("FOLDER", folder);
    let pairs = text.lines().map(|line| line.split_once(" = ").unwrap());
    pairs.map(|(key, value)| (key.into(), value.into())).collect()
}

fn toml(settings: &Settings) -> String {
    // In TOML, `merge` is either a word or a section.
    let is_section = settings.keys().any(|key| key.contains(".merge."));
    let lines = settings.iter().filter(|(key, _)| !(is_section && key.ends_with(".merge")));
    lines.map(|(key, value)| format!("{key} = {value}\n")).collect()
}

fn load(text: &str) -> Result<Config, Problems> {
    Config::load(&Sources {
        file: Some(("syncline.toml".into(), text.into())),
        environment: Vec::new(),
        flags: Vec::new(),
        host: "a".into(),
        read: &|_| Err(std::io::ErrorKind::NotFound.into()),
    })
}

fn assert_loads_or_is_refused(settings: &Settings) {
    let text = toml(settings);
    let outcome = std::panic::catch_unwind(|| match load(&text) {
        Ok(config) => {
            config.written.show();
            config.cluster_options("");
            for database in &config.databases {
                database.options(&config, "", false);
            }
        }
        Err(problems) => {
            assert!(!problems.to_string().contains("CONFIG_SYNTAX"), "no key was read: {problems}");
            assert!(problems.0.iter().all(|it| !it.hint_text().is_empty()), "{problems}");
        }
    });
    assert!(outcome.is_ok(), "{text}");
}

#[test]
fn any_value_of_any_key_loads_or_is_refused() {
    let mut random = Random::fresh();
    let secured = "auth.mode = 'jwt'\ntls.mode = 'files'";
    let cluster = cluster_of(["127.0.0.1:8080", "127.0.0.1:8090", "127.0.0.1:8100"]);
    for setup in SETUPS.into_iter().chain([secured, &cluster]) {
        let base = settings(setup, "/data", "http://127.0.0.1:8080");
        // Loading goes on after a problem, so one file tries a value at all keys.
        for value in VALUES {
            let mut all: Settings = KEYS.iter().map(|key| (path(key), value.to_string())).collect();
            all.extend(base.clone());
            assert_loads_or_is_refused(&all);
        }
        for round in 0..sized(1, 10, 100) * KEYS.len() {
            let mut some = base.clone();
            let keys = [KEYS[round % KEYS.len()], random.pick(KEYS), random.pick(KEYS)];
            for key in &keys[..=random.below(keys.len())] {
                let value = match key.kind {
                    Kind::Choice(words) if random.percent(80) => {
                        format!("'{}'", random.pick(words))
                    }
                    _ => random.pick(VALUES).to_owned(),
                };
                some.insert(path(key), value);
            }
            assert_loads_or_is_refused(&some);
        }
    }
}

/// Starts a node whose `chosen` durations, sizes and counts are all `number`, as far as the checks across keys allow.
fn start_with_extremes(node: &mut Node, setup: &str, number: u64, chosen: impl Fn(&str) -> bool) {
    let application = rusqlite::Connection::open(node.folder().join("application.db")).unwrap();
    application
        .execute_batch("PRAGMA journal_mode = wal; CREATE TABLE t (id PRIMARY KEY)")
        .unwrap();
    let setup =
        format!("{setup}\nnode.listen = '{}'\nnode.admin_listen = '{}'", node.listen, node.admin);
    let mut settings =
        settings(&setup, node.folder().to_str().unwrap(), &format!("http://{}", node.listen));
    load(&toml(&settings)).unwrap();
    // Twice, since one key may have to change before another.
    for key in KEYS.iter().chain(KEYS).filter(|key| chosen(key.path)) {
        let unit = match key.kind {
            _ if settings.contains_key(&path(key)) => continue,
            Kind::Duration => "ms",
            Kind::Size => "B",
            Kind::Count => "",
            _ => continue,
        };
        settings.insert(path(key), format!("'{number}{unit}'"));
        if load(&toml(&settings)).is_err() {
            settings.remove(&path(key));
        }
    }
    std::fs::write(node.folder().join("syncline.toml"), toml(&settings)).unwrap();
    node.start();
}

const WRITES: [&str; 2] =
    ["CREATE TABLE IF NOT EXISTS t (id PRIMARY KEY NOT NULL)", "REPLACE INTO t VALUES (1)"];

fn assert_no_panic(node: &Node) {
    let file = node.folder().join("syncline.toml");
    let (exit, said) = exit_and_text(&["explain", "-c", file.to_str().unwrap()]);
    assert_eq!(exit, 0, "{said}");
    assert!(!node.logged().contains("panic"), "{}", node.logged());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_works_with_the_largest_value_of_every_key() {
    for setup in SETUPS {
        eprintln!("{setup}");
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::new(dir.path(), "a", "");
        start_with_extremes(&mut node, setup, u64::MAX, |_| true);
        node.wait_ready();
        let writes = WRITES.into_iter().filter(|_| !setup.contains("mirror"));
        for sql in writes.chain(["SELECT * FROM t"]) {
            retry(sql, || execute(node.listen, sql, &[]).map_err(|why| why + &node.logged()));
        }
        for route in ["/v1/status", "/metrics"] {
            assert_eq!(request(node.admin, "GET", route, "").unwrap().0, 200);
        }
        node.stop();
        assert_no_panic(&node);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_quorum_works_with_the_largest_value_of_every_key() {
    let dir = tempfile::tempdir().unwrap();
    let names = ["a", "b", "c"];
    let mut nodes = names.map(|name| Node::new(dir.path(), name, ""));
    let cluster = cluster_of(nodes.each_ref().map(|node| node.listen));
    for (node, name) in nodes.iter_mut().zip(names) {
        start_with_extremes(node, &format!("{cluster}\nnode.name = '{name}'"), u64::MAX, |_| true);
    }
    nodes.iter_mut().for_each(Node::wait_ready);
    for node in &nodes {
        for sql in WRITES {
            retry(sql, || execute(node.listen, sql, &[]).map_err(|why| why + &node.logged()));
        }
    }
    nodes.iter().for_each(assert_no_panic);
}

#[test]
fn a_node_does_not_panic_with_the_smallest_value_of_every_key() {
    // The smallest limits let no request in, so they get a run of their own.
    let runs = SETUPS.map(|setup| (setup, false)).into_iter().chain([(SETUPS[0], true)]);
    for (setup, limits) in runs {
        eprintln!("{setup}");
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::new(dir.path(), "a", "");
        start_with_extremes(&mut node, setup, 1, |key| key.starts_with("limits.") == limits);
        wait_until("it has opened its database, or given up", || {
            matches!(request(node.admin, "GET", "/v1/status", ""), Ok((200, _)))
                || node.ended().is_some()
        });
        // Such a node may well refuse them.
        for sql in WRITES {
            let _ = execute(node.listen, sql, &[]);
        }
        let _ = request(node.admin, "GET", "/metrics", "");
        node.kill();
        assert_no_panic(&node);
    }
}

#[test]
fn a_huge_duration_counts_as_a_hundred_years() {
    let config = load("databases.main.log.keep_for = '99999999999d'").unwrap();
    assert_eq!(config.databases[0].keep_for, Duration::from_secs(36_500 * 86_400));
}

#[test]
fn restore_from_needs_no_location_to_write_to_and_is_never_that_location() {
    let config =
        load("[node]\nrelative_to = 'file'\n[backup]\nrestore_from = 'live'\nkey_file = '/key'")
            .unwrap();
    let options = config.databases[0].options(&config, "", false);
    let source = options.restore_from.unwrap();
    assert!(
        source.location.ends_with("/live/main") && source.key_file == Some("/key".into()),
        "{source:?}"
    );
    assert!(options.backup.is_none() && config.template.backup.is_none());

    load("backup = { restore_from = 'live', to = 'staging' }").unwrap();
    for (text, reason) in [
        ("backup = { restore_from = 'live', to = './live/' }", "must only be read"),
        (
            "backup.to = 'live'\ndatabases.main.backup.restore_from = 'live/main'",
            "must only be read",
        ),
        ("backup.restore_from = 'live'\ndatabases.main.preset = 'writers'", "needs one leader"),
        ("backup.restore_from = true", "CONFIG_INVALID"),
        ("backup.to = ['live']", "CONFIG_INVALID"),
    ] {
        let problems = load(text).unwrap_err().to_string();
        assert!(problems.contains(reason), "{text}: {problems}");
    }
}
