//! Checks the server's settings and the user's rights, and names the fix for each one that is missing.
//!
//! Rights can come from roles and wildcards, so they are tried instead of read from the grants.

use std::collections::HashMap;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::super::binlog::event::LogPlace;
use super::super::binlog::stream::{LogStream, StreamStart, is_unreadable};
use super::super::catalogue::{self, field, fields};
use super::super::declared::quoted;
use super::super::hidden;
use super::super::session::{MysqlSession, ServerInfo};
use super::scope::Scope;
use super::server;
use crate::endpoint::watch::{Followed, TableProblems};

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE variable_name IN ('log_bin', 'binlog_format', 'gtid_mode', \
    'binlog_storage_engine', 'wsrep_on', 'log_slave_updates', 'lower_case_table_names', \
    'show_gipk_in_create_table_and_information_schema')";
/// `gtid_mode` changes only one step at a time.
const GTID_MODES: [&str; 4] = ["off", "off_permissive", "on_permissive", "on"];

/// The global variables that concern a watch.
pub(super) struct Variables(HashMap<String, String>);

impl Variables {
    pub fn read(session: &mut MysqlSession) -> Result<Variables> {
        Ok(Variables(
            session.show(VARIABLES)?.iter().map(|row| (field(row, 0), field(row, 1))).collect(),
        ))
    }

    /// Empty if the server has no such variable.
    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn ignores_case(&self) -> bool {
        self.get("lower_case_table_names") != "0"
    }

    pub fn hides_generated_keys(&self) -> bool {
        self.get("show_gipk_in_create_table_and_information_schema") == "OFF"
    }
}

pub(super) fn check_server(
    session: &mut MysqlSession,
    variables: &Variables,
    scope: &Scope,
) -> Result<()> {
    let mut problems = wrong_settings(session.server(), variables);
    let account = server::account(session)?;
    let grant = |right: &str, on: &str| {
        format!("the user lacks {right}: GRANT {right} ON {on}.* TO {account};")
    };
    // Keys are found by their position, and cascades by other tables, so the catalog must hide nothing.
    if !hidden::skipped(session)?.is_empty() {
        problems.push(grant("SELECT", &quoted(&scope.database)));
    }
    let oldest = StreamStart::At { file: String::new(), offset: LogPlace::FIRST_OFFSET as u32 };
    match LogStream::open(session, &oldest) {
        Err(error) if error.kind() == Kind::Forbidden => {
            problems.push(grant("REPLICATION SLAVE", "*"))
        }
        Err(error) if !is_unreadable(&error) => return Err(error),
        _ => {}
    }
    match server::log_status(session) {
        Err(error) if error.kind() == Kind::Forbidden => {
            problems.push(grant("REPLICATION CLIENT", "*"))
        }
        status => {
            problems
                .extend(status?.and_then(|status| {
                    wrong_filter(&field(&status, 2), &field(&status, 3), scope)
                }));
            if is_replica(session)? {
                problems.push("the server is a replica: connect to its primary, or promote it with STOP REPLICA;".into());
            }
        }
    }
    refuse(session, &problems)
}

pub(super) fn check_tables(session: &mut MysqlSession, tables: &[Followed]) -> Result<()> {
    let problems = table_problems(session, tables)?.into_iter().map(|(_, problem)| problem);
    refuse(session, &Vec::from_iter(problems))
}

/// Finds the tables that have no snapshots.
pub(super) fn table_problems(
    session: &mut MysqlSession,
    tables: &[Followed],
) -> Result<TableProblems> {
    let mut problems = Vec::new();
    for (name, engine) in catalogue::without_transactions(session)? {
        if tables.iter().any(|followed| followed.table.name == name) {
            let problem = format!(
                "{name} uses {engine}, which has no snapshots: exclude the table, or ALTER TABLE {} ENGINE = InnoDB;",
                quoted(&name)
            );
            problems.push((name, problem));
        }
    }
    Ok(problems)
}

fn refuse(session: &MysqlSession, problems: &[String]) -> Result<()> {
    if problems.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the binary log of {} cannot be followed:\n  - {}",
        session.place(),
        problems.join("\n  - ")
    );
    Err(Error::invalid(codes::LOG_UNAVAILABLE, message)
        .hint("make these changes as an administrator, or poll with `sync --follow`"))
}

fn wrong_settings(server: ServerInfo, variables: &Variables) -> Vec<String> {
    let mut problems = Vec::new();
    if server.version < if server.is_maria { (10, 5, 0) } else { (8, 0, 2) } {
        problems.push("the server is too old: upgrade to MySQL 8.0 or MariaDB 10.5".into());
    }
    if variables.get("log_bin") != "ON" {
        problems.push(
            "log_bin is off: add log_bin to the server's configuration, and restart the server"
                .into(),
        );
    }
    let format = variables.get("binlog_format");
    if !matches!(format, "ROW" | "") {
        let fix = match server.is_maria {
            true => "SET GLOBAL binlog_format = 'ROW'; add it to the server's configuration too,",
            false => "SET PERSIST binlog_format = 'ROW';",
        };
        problems.push(format!("binlog_format is {format}: {fix} and reconnect the application"));
    }
    let mode = variables.get("gtid_mode").to_lowercase();
    if !server.is_maria && mode != "on" {
        let mut problem =
            format!("gtid_mode is {mode}: SET PERSIST enforce_gtid_consistency = ON;");
        for step in GTID_MODES.iter().skip_while(|step| **step != mode).skip(1) {
            problem += &format!(" SET PERSIST gtid_mode = {step};");
        }
        problems.push(
            problem + " if there are replicas, finish each step on all servers before the next",
        );
    }
    if !variables.get("binlog_storage_engine").is_empty() {
        problems.push("the log is stored in InnoDB: remove binlog_storage_engine from the server's configuration, and restart the server".into());
    }
    if variables.get("wsrep_on") == "ON" && variables.get("log_slave_updates") != "ON" {
        problems.push("the log omits other Galera nodes: add log_slave_updates to the server's configuration, and restart the server".into());
    }
    problems
}

/// The server filters DDL by the session's default database. So even a filter that passes the followed database drops
/// `USE other; TRUNCATE followed.t`, which only the walk finds.
fn wrong_filter(included: &str, ignored: &str, scope: &Scope) -> Option<String> {
    let database = &scope.database;
    let is_in = |list: &str| list.split(',').any(|name| scope.is_database(name));
    let fix = match included {
        "" if is_in(ignored) => format!("remove binlog_ignore_db = {database} from"),
        _ if included.is_empty() || is_in(included) => return None,
        _ => format!("add binlog_do_db = {database} to"),
    };
    Some(format!(
        "the log omits {database}: {fix} the server's configuration, and restart the server"
    ))
}

/// Whether the server is applying another server's log.
fn is_replica(session: &mut MysqlSession) -> Result<bool> {
    const APPLIER_RUNNING: usize = 11;
    let server = session.server();
    if server.is_maria {
        let running = session.show("SHOW GLOBAL STATUS LIKE 'Slaves_running'")?;
        return Ok(fields(&running, 1).iter().any(|count| count != "0"));
    }
    let sql =
        if server.version >= (8, 0, 22) { "SHOW REPLICA STATUS" } else { "SHOW SLAVE STATUS" };
    Ok(fields(&session.show(sql)?, APPLIER_RUNNING).iter().any(|running| running == "Yes"))
}
