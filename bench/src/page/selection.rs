//! Which rows the page shows. The choice does not depend on their results.

use super::results::{Fsync, Record, Results};
use crate::Result;

pub const POSTGRESQL: &str = "PostgreSQL";
pub const RQLITE: &str = "rqlite";

/// A table of the page.
pub struct Section {
    pub title: &'static str,
    pub introduction: &'static str,
    pub choices: &'static [Choice],
}

/// How to find and title a line of a table.
pub struct Choice {
    title: &'static str,
    /// The row's name. A `*` matches any text, such as a size, which replaces the `*` of the title.
    pub pattern: &'static str,
    /// The baseline's short name, which the row's baseline must contain.
    pub baseline: &'static str,
    has_delayed: bool,
    /// The line's title in the README, in words that a newcomer knows. Lines with the same title share a row there.
    readme_title: Option<&'static str>,
}

/// A line of a table, and of the chart.
pub struct Line<'a> {
    pub title: String,
    pub baseline: &'static str,
    pub native: &'a Record,
    pub delayed: Option<&'a Record>,
    pub readme_title: Option<&'static str>,
}

/// A section with its figures.
pub struct Table<'a> {
    pub section: &'static Section,
    pub lines: Vec<Line<'a>>,
}

const fn both(title: &'static str, pattern: &'static str) -> Choice {
    Choice { title, pattern, baseline: POSTGRESQL, has_delayed: true, readme_title: None }
}

const fn native(title: &'static str, pattern: &'static str) -> Choice {
    Choice { has_delayed: false, ..both(title, pattern) }
}

const fn beside_rqlite(title: &'static str, pattern: &'static str) -> Choice {
    native(title, pattern).beside(RQLITE)
}

impl Choice {
    const fn beside(self, baseline: &'static str) -> Choice {
        Choice { baseline, ..self }
    }

    const fn in_readme(self, title: &'static str) -> Choice {
        Choice { readme_title: Some(title), ..self }
    }

    fn line<'a>(&self, results: &'a Results) -> Result<Line<'a>> {
        let native = results.find(self.pattern, self.baseline, Fsync::Native)?;
        // By the full name, so that both figures are of the same size.
        let delayed = || results.find(&native.name, self.baseline, Fsync::Delayed);
        Ok(Line {
            title: self.title.replace('*', native.capture(self.pattern).expect("it matches")),
            baseline: self.baseline,
            native,
            delayed: self.has_delayed.then(delayed).transpose()?,
            readme_title: self.readme_title,
        })
    }
}

/// Fails with the names of all missing rows, so that no line leaves the page unnoticed.
pub fn tables(results: &Results) -> Result<Vec<Table<'_>>> {
    let mut tables = Vec::new();
    let mut errors = Vec::new();
    // Without `BENCH_RQLITED`, a run has no such rows.
    let has_rqlite = results.ranked().iter().any(|record| record.baseline.contains(RQLITE));
    for section in SECTIONS.iter().filter(|it| has_rqlite || it.choices[0].baseline != RQLITE) {
        let mut lines = Vec::new();
        for choice in section.choices {
            match choice.line(results) {
                Ok(line) => lines.push(line),
                Err(error) => errors.push(error.to_string()),
            }
        }
        tables.push(Table { section, lines });
    }
    if errors.is_empty() { Ok(tables) } else { Err(errors.join("\n").into()) }
}

pub const SECTIONS: &[Section] = &[
    Section {
        title: "One node",
        introduction: "An insert is a durable transaction of one row. TPC-B takes seven requests, and `pgbench -N` five. A *slow*\n\
            client waits 1 ms before each request. By default, [transactions](../docs/develop/transactions.md) are `serial` and hold the write\n\
            lock between requests, so use `concurrent` for slow clients. Syncline is serializable, while PostgreSQL runs at READ COMMITTED.",
        choices: &[
            both("inserts, 1 client", "transactions: one node, inserts, 1 client")
                .in_readme("durable inserts, 1 client"),
            both("inserts, 64 clients", "http: inserts, 64 at once")
                .in_readme("durable inserts, 64 clients"),
            native("point reads, 16 clients", "transactions: one node, point reads, 16 clients")
                .in_readme("reads by key, 16 clients"),
            both(
                "TPC-B, 1 client, `concurrent`",
                "transactions: one node, TPC-B, 1 client, concurrent",
            ),
            both(
                "TPC-B, 16 clients, `concurrent`",
                "transactions: one node, TPC-B, 16 clients, concurrent",
            ),
            both(
                "TPC-B, 16 clients, `serial` (the default)",
                "transactions: one node, TPC-B, 16 clients, serial",
            ),
            both(
                "`pgbench -N`, 16 slow clients, `concurrent`",
                "transactions: one node, `pgbench -N` with 1 ms before each request, 16 clients, concurrent",
            ),
            both(
                "`pgbench -N`, 64 slow clients, `serial` (the default)",
                "transactions: one node, `pgbench -N` with 1 ms before each request, 64 clients, serial",
            )
            .in_readme("transactions of five requests, 64 slow clients"),
            native(
                "a Django view that reads, 1 client",
                "python: a Django view that reads, 1 client",
            ),
            both(
                "a Django view that writes, 4 clients, `serial`",
                "python: a Django view that writes, 4 clients",
            ),
            both(
                "a SQLAlchemy session that writes, 1 client",
                "python: a SQLAlchemy session that writes, 1 client",
            ),
        ],
    },
    Section {
        title: "Three nodes",
        introduction: "Syncline runs as a [cluster](../docs/setups/cluster.md) with `concurrent` transactions. PostgreSQL has one synchronous\n\
            standby, and its clients always connect to the primary. etcd has three members.\n\
            PostgreSQL is measured again for each row, so the two TPC-B rows with 16 clients also show how much its rate varies.",
        choices: &[
            both("inserts, 1 client", "transactions: `quorum`, inserts, 1 client")
                .in_readme("replicated inserts, 1 client"),
            native("inserts, 64 clients", "cluster: inserts, 64 clients").beside("etcd"),
            native("point reads, 16 clients", "transactions: `quorum`, point reads, 16 clients"),
            both("TPC-B, 1 client", "transactions: `quorum`, TPC-B, 1 client, concurrent"),
            both("TPC-B, 16 clients", "transactions: `quorum`, TPC-B, 16 clients, concurrent"),
            both(
                "TPC-B, 16 clients, through a follower",
                "transactions: `quorum`, TPC-B, 16 clients through a follower, concurrent",
            ),
            both(
                "`pgbench -N`, 16 slow clients",
                "transactions: `quorum`, `pgbench -N` with 1 ms before each request, 16 clients, concurrent",
            ),
            both(
                "failover, from killing the leader to the next write",
                "cluster: from SIGKILL of the leader to an acknowledged write",
            )
            .beside("")
            .in_readme("pause in writes when the leader dies"),
        ],
    },
    Section {
        title: "Beside rqlite",
        introduction: "rqlite also replicates SQLite behind an HTTP API. Both sides have their defaults, and `wrk` loads them. `wrk` takes\n\
            less of the processors than the load generator above, so Syncline's rates differ too.",
        choices: &[
            beside_rqlite("inserts, 1 client", "rqlite: one node, inserts, 1 client")
                .in_readme("durable inserts, 1 client"),
            beside_rqlite("inserts, 64 clients", "rqlite: one node, inserts, 64 clients")
                .in_readme("durable inserts, 64 clients"),
            beside_rqlite("point reads, 16 clients", "rqlite: one node, point reads, 16 clients")
                .in_readme("reads by key, 16 clients"),
            beside_rqlite("three nodes, inserts, 1 client", "rqlite: three nodes, inserts, 1 client")
                .in_readme("replicated inserts, 1 client"),
            beside_rqlite("three nodes, inserts, 64 clients", "rqlite: three nodes, inserts, 64 clients"),
            beside_rqlite("three nodes, point reads, 16 clients", "rqlite: three nodes, point reads, 16 clients"),
        ],
    },
    Section {
        title: "Backups and mirrors",
        introduction: "Backups go to a local folder. The [mirror](../docs/setups/sqlite-file.md) replicates the SQLite file of a Python application\n\
            every 10 ms, and Litestream is set to the same interval.",
        choices: &[
            both("inserts with a continuous backup, 64 clients", "backup: inserts, 64 clients").beside("without a backup"),
            native(
                "restoring and checking a backup",
                "backup: restoring and checking the latest state",
            ).beside("Litestream"),
            native(
                "a mirror's lag at 100 transactions/s",
                "mirror: lag to a copy at 100 transactions/s",
            ).beside("Litestream"),
            both(
                "a mirrored application at full speed",
                "mirror: the application at full speed, `synchronous = FULL`",
            ).beside("alone"),
        ],
    },
    Section {
        title: "Import, diff and sync",
        introduction: "The time of `sync` includes verifying the copy. [`sync --log`](../docs/copy/follow-a-log.md) copies from PostgreSQL to\n\
            PostgreSQL here, beside the built-in logical replication. Syncline waits for the copy's disk, while a default\n\
            subscription does not. [results.csv](results.csv) also has a subscription that waits, and MariaDB.",
        choices: &[
            both("`import` of * rows of CSV", "import: * flights of 19 columns").beside("plain SQLite"),
            native(
                "`diff` of two SQLite files with * rows",
                "diff: SQLite–SQLite, * rows, 100 differ",
            )
            .beside("sqldiff"),
            native(
                "`sync` of * rows into PostgreSQL",
                "sync: SQLite to PostgreSQL, an empty table, * rows",
            ).beside("COPY"),
            native(
                "`sync --log`, catching up with * updates",
                "sync --log: PostgreSQL, catching up with * updates of scattered rows, beside a default subscription",
            ).beside("subscription"),
            both("`sync --log`, lag", "sync --log: PostgreSQL, lag, beside a default subscription").beside("subscription"),
        ],
    },
];
