//! The settings that an administrator has chosen for other applications do not reach a node's sessions.

use syncline_engine::{Database, VerifyMode};

use crate::support::engine::{assert_equal, ok};
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::postgres::Server;
use crate::support::wait_until;

const SETTINGS: [&str; 14] = [
    "statement_timeout = 1000",
    "transaction_timeout = 1000",
    "idle_in_transaction_session_timeout = 1",
    "idle_session_timeout = 1000",
    "default_transaction_isolation = serializable",
    "default_transaction_deferrable = on",
    "standard_conforming_strings = off",
    "quote_all_identifiers = on",
    "transform_null_equals = on",
    "array_nulls = off",
    "extra_float_digits = -10",
    "bytea_output = escape",
    "datestyle = 'German, DMY'",
    "timezone = 'Asia/Kathmandu'",
];

#[test]
fn the_settings_of_a_role_change_no_value_and_end_no_session() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let sql = |sql: &str| server.sql(name_in(&url), sql).trim().to_owned();
    sql("CREATE ROLE unusual LOGIN SUPERUSER");
    let known = sql("SELECT name FROM pg_settings").to_lowercase();
    for setting in SETTINGS {
        if known.lines().any(|name| setting.starts_with(&format!("{name} ="))) {
            sql(&format!("ALTER ROLE unusual SET {setting}"));
        }
    }
    let unusual = url.replacen("postgres@", "unusual@", 1);
    let writer = Database::open(writer_options(&unusual, dir.path(), "a")).unwrap();
    let statements = [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, at TEXT TIMESTAMPTZ, r REAL, n NUMERIC, b BLOB, \
         s TEXT DEFAULT 'a\\b')",
        "INSERT INTO t (at, r, n, b) VALUES ('2026-02-03 04:05:06+00', 0.1 + 0.2, 1.0 / 3, x'005c'), \
         (NULL, NULL, NULL, NULL)",
        "UPDATE t SET id = id + 10",
    ];
    ok(&mut writer.session(), &statements);
    let reader = Database::open(reader_options(&unusual, dir.path(), "b")).unwrap();
    let listens = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'unusual' \
        AND query LIKE 'LISTEN%' AND state_change < now() - interval '1.5 s'";
    wait_until("the reader's idle session outlives the limits", || sql(listens) == "1");
    assert_equal(&writer, &reader);
    assert!(writer.verify(VerifyMode::Report).unwrap().equal);
    assert_eq!(sql("SELECT r, b, s FROM t WHERE id = 11"), r"0.30000000000000004|\x005c|a\b");
    [writer, reader].iter().for_each(Database::close);
}
