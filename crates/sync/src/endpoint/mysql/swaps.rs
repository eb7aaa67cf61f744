//! Notices a table or partition that was swapped in under an open snapshot.
//!
//! The server refuses to read a table that was truncated, rebuilt or created since. But a table that existed before, was
//! filled afterwards and then took the name just looks empty. Without the privilege PROCESS, only its creation time tells.
//! MySQL reads its catalogue through the snapshot too. So once the server has run any RENAME TABLE or ALTER TABLE, a
//! second connection reads that time.
//!
//! EXCHANGE PARTITION does not even change that time. So we distrust a partitioned table if the server has run any ALTER
//! TABLE since the snapshot began. Later snapshots lock such a table before they begin, and need no check.
//!
//! Left out: two tables with the same creation time, which has a resolution of one second; an exchange, or in MySQL a
//! rename, that was already waiting when the snapshot began; and the unpartitioned table of an exchange.

use std::collections::{BTreeSet, HashMap, HashSet};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::declared::quoted;
use super::session::MysqlSession;
use crate::endpoint::sqlite::Access;

const CREATED: &str = "SELECT table_name, CAST(create_time AS CHAR), create_options LIKE '%partitioned%' \
    FROM information_schema.tables WHERE table_schema = DATABASE()";

/// The tables as they were just before the open snapshot began.
#[derive(Default)]
pub(super) struct TablesAtStart {
    /// The creation times of the tables that the snapshot has not locked yet.
    unpinned: HashMap<String, Option<String>>,
    partitioned: HashSet<String>,
    statements: StatementCounts,
    /// A session outside the snapshot, from its first use until the snapshot ends.
    outside: Option<MysqlSession>,
    /// Tables that made an earlier snapshot fail.
    lock_first: BTreeSet<String>,
}

impl TablesAtStart {
    /// Records the tables, and begins a snapshot.
    pub fn begin(&mut self, session: &mut MysqlSession) -> Result<()> {
        let mut created = HashMap::new();
        for line in session.texts(CREATED, &[])? {
            let name = line[0].clone().unwrap_or_default();
            if line[2].as_deref() == Some("1") {
                self.partitioned.insert(name.clone());
            }
            created.insert(name, line[1].clone());
        }
        if !self.partitioned.is_empty() || !session.server().is_maria {
            self.statements = StatementCounts::read(session)?;
        }
        self.lock_first.retain(|table| created.contains_key(table));
        created.retain(|table, _| !self.lock_first.contains(table));
        // A statement locks all of its tables before it reads any.
        let read = |table: &String| format!("(SELECT 1 FROM {} LIMIT 1)", quoted(table));
        let reads: Vec<String> = self.lock_first.iter().map(read).collect();
        match reads.is_empty() {
            true => session.begin()?,
            false => session.begin_at_read(&reads.join(" UNION ALL "))?,
        }
        self.unpinned = created;
        Ok(())
    }

    pub fn end(&mut self) {
        self.unpinned.clear();
        self.partitioned.clear();
        self.outside = None;
    }

    /// Fails if the table may have been swapped. From then on, the snapshot's lock keeps it as it is.
    pub fn pin(&mut self, session: &mut MysqlSession, table: &str) -> Result<()> {
        let Some(before) = self.unpinned.get(table).cloned() else { return Ok(()) };
        session.texts(&format!("SELECT 1 FROM {} LIMIT 0", quoted(table)), &[])?;
        let change = if !self.has_creation_time(session, table, &before)? {
            "was altered or replaced"
        } else if self.partitioned.contains(table)
            && StatementCounts::read(session)?.alter != self.statements.alter
        {
            "may have had a partition exchanged"
        } else {
            self.unpinned.remove(table);
            return Ok(());
        };
        self.lock_first.insert(table.into());
        let message = format!("{table} {change} while it was being compared");
        Err(Error::retry(codes::ENDPOINT_CONFLICT, message).hint("run the same command again"))
    }

    /// Whether the table that now has this name was created at that time. False if that cannot be found out.
    fn has_creation_time(
        &mut self,
        session: &mut MysqlSession,
        table: &str,
        time: &Option<String>,
    ) -> Result<bool> {
        let ask = |session: &mut MysqlSession| -> Result<bool> {
            let lines = session.texts(&format!("{CREATED} AND table_name = ?"), &[table])?;
            Ok(lines.iter().any(|line| line[1] == *time))
        };
        if session.server().is_maria || StatementCounts::read(session)? == self.statements {
            return ask(session);
        }
        if self.outside.is_none() {
            self.outside = MysqlSession::open(session.place().clone(), Access::Read).ok();
        }
        self.outside.as_mut().map_or(Ok(false), ask)
    }
}

/// How many of these statements the server has begun, in any database.
#[derive(Default, PartialEq)]
struct StatementCounts {
    alter: Option<String>,
    rename: Option<String>,
}

impl StatementCounts {
    fn read(session: &mut MysqlSession) -> Result<StatementCounts> {
        let lines = session.show(
            "SHOW GLOBAL STATUS WHERE variable_name IN ('Com_alter_table', 'Com_rename_table')",
        )?;
        let count = |name: &str| {
            lines
                .iter()
                .find(|line| line[0].as_deref() == Some(name))
                .and_then(|line| line[1].clone())
        };
        Ok(StatementCounts { alter: count("Com_alter_table"), rename: count("Com_rename_table") })
    }
}
