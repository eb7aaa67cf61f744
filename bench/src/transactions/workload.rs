//! The transactions of the benchmark, for Syncline and for pgbench, over pgbench's tables.

use std::fmt::Write;

/// Accounts in one unit of pgbench's scale, which also has one branch and ten tellers.
pub const ACCOUNTS_PER_BRANCH: u64 = 100_000;

/// What a transaction does.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
pub enum Workload {
    /// pgbench's default: three updates, a select and an insert.
    Tpcb,
    /// `pgbench -N`: an update, a select and an insert.
    Simple,
    /// The same, and the client takes 1 ms before each request.
    Thinking,
    /// TPC-B in one request.
    Batch,
    /// Reads one row that all clients share, and writes it back.
    HotRow,
    /// An order, and two lines that refer to its generated key.
    Order,
    /// An update and a select, which keep the size of the data.
    Update,
    /// `pgbench -S`: one select, outside a transaction.
    Read,
    /// One insert, outside a transaction.
    Insert,
}

/// The values that one transaction draws, and keeps when it is retried.
#[derive(Clone, Copy, Default)]
pub struct Values {
    pub account: i64,
    pub teller: i64,
    pub branch: i64,
    pub delta: i64,
    /// What the first statement answered: the hot row's value, or the order's key.
    pub answered: i64,
}

/// In both dialects. Parameters are named as in pgbench's scripts.
const UPDATE_ACCOUNT: &str =
    "UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid";
const REWRITE_ACCOUNT: &str =
    "UPDATE pgbench_accounts SET filler = format('%84s', :delta) WHERE aid = :aid";
const SELECT_ACCOUNT: &str = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid";
const UPDATE_TELLER: &str =
    "UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid";
const UPDATE_BRANCH: &str =
    "UPDATE pgbench_branches SET bbalance = bbalance + :delta WHERE bid = :bid";
const INSERT_HISTORY: &str = "INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES (:tid, :bid, :aid, :delta, CURRENT_TIMESTAMP)";
const INSERT_EVENT: &str = "INSERT INTO events (aid, delta) VALUES (:aid, :delta)";
const SELECT_HOT: &str = "SELECT n AS answered FROM hot WHERE id = 1";
const UPDATE_HOT: &str = "UPDATE hot SET n = :answered + 1 WHERE id = 1";
const INSERT_ORDER: &str = "INSERT INTO orders (aid) VALUES (:aid) RETURNING id AS answered";
const INSERT_LINE: &str = "INSERT INTO lines (order_id, amount) VALUES (:answered, :delta)";

impl Workload {
    pub fn title(self) -> &'static str {
        match self {
            Workload::Tpcb => "TPC-B",
            Workload::Simple => "`pgbench -N`",
            Workload::Thinking => "`pgbench -N` with 1 ms before each request",
            Workload::Batch => "TPC-B as one batch",
            Workload::HotRow => "a hot row with retries",
            Workload::Order => "an order with two lines",
            Workload::Update => "updates",
            Workload::Read => "point reads",
            Workload::Insert => "inserts",
        }
    }

    pub fn is_interactive(self) -> bool {
        self.has_begin() && self != Workload::Batch
    }

    /// Whether its statements stand between BEGIN and COMMIT.
    pub fn has_begin(self) -> bool {
        !matches!(self, Workload::Read | Workload::Insert)
    }

    /// The statements between BEGIN and COMMIT.
    pub fn statements(self) -> &'static [&'static str] {
        match self {
            Workload::Tpcb | Workload::Batch => {
                &[UPDATE_ACCOUNT, SELECT_ACCOUNT, UPDATE_TELLER, UPDATE_BRANCH, INSERT_HISTORY]
            }
            Workload::Simple | Workload::Thinking => {
                &[UPDATE_ACCOUNT, SELECT_ACCOUNT, INSERT_HISTORY]
            }
            Workload::HotRow => &[SELECT_HOT, UPDATE_HOT],
            Workload::Order => &[INSERT_ORDER, INSERT_LINE, INSERT_LINE],
            Workload::Update => &[REWRITE_ACCOUNT, SELECT_ACCOUNT],
            Workload::Read => &[SELECT_ACCOUNT],
            Workload::Insert => &[INSERT_EVENT],
        }
    }

    /// The same for pgbench. PostgreSQL locks the hot row, which needs no retries.
    pub fn pgbench_script(self, scale: u64) -> String {
        let mut script = format!(
            "\\set aid random(1, {})\n\\set bid random(1, {scale})\n\\set tid random(1, {})\n\\set delta random(-5000, 5000)\n",
            scale * ACCOUNTS_PER_BRANCH,
            scale * 10
        );
        let mut statements = self.statements().to_vec();
        if self.has_begin() {
            statements.insert(0, "BEGIN");
            statements.push("COMMIT");
        }
        let mut body = String::new();
        for statement in statements {
            let pause = if self == Workload::Thinking { "\\sleep 1 ms\n" } else { "" };
            let end = match statement {
                SELECT_HOT => " FOR UPDATE \\gset",
                INSERT_ORDER => " \\gset",
                _ => ";",
            };
            writeln!(body, "{pause}{statement}{end}").expect("it is a string");
        }
        match self {
            Workload::Batch => script += &format!("\\startpipeline\n{body}\\endpipeline\n"),
            _ => script += &body,
        }
        script
    }
}

/// A statement with positional parameters, as ORMs send it.
pub struct Prepared {
    sql: String,
    parameters: Vec<fn(&Values) -> i64>,
}

impl Prepared {
    pub fn new(named: &str) -> Prepared {
        let mut pieces = named.split(':');
        let mut sql = pieces.next().unwrap_or_default().to_owned();
        let mut parameters: Vec<fn(&Values) -> i64> = Vec::new();
        for piece in pieces {
            let end = piece.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(piece.len());
            parameters.push(match &piece[..end] {
                "aid" => |values| values.account,
                "tid" => |values| values.teller,
                "bid" => |values| values.branch,
                "delta" => |values| values.delta,
                "answered" => |values| values.answered,
                other => panic!("no parameter {other}"),
            });
            sql += "?";
            sql += &piece[end..];
        }
        Prepared { sql, parameters }
    }

    pub fn write_json(&self, values: &Values, out: &mut String) {
        write!(out, r#"{{"sql":"{}","want_rows":true,"args":["#, self.sql).expect("it is a string");
        for (index, parameter) in self.parameters.iter().enumerate() {
            let comma = if index > 0 { "," } else { "" };
            write!(out, r#"{comma}{{"type":"integer","value":"{}"}}"#, parameter(values))
                .expect("it is a string");
        }
        out.push_str("]}");
    }
}

/// The tables beside pgbench's own. `KEY_TYPE` stands for the type of a generated key.
pub const MORE_TABLES: [&str; 6] = [
    "CREATE TABLE events (id KEY_TYPE PRIMARY KEY, aid INTEGER, delta INTEGER)",
    "CREATE TABLE hot (id INTEGER PRIMARY KEY, n INTEGER NOT NULL)",
    "INSERT INTO hot VALUES (1, 0)",
    "CREATE TABLE orders (id KEY_TYPE PRIMARY KEY, aid INTEGER)",
    "CREATE TABLE lines (id KEY_TYPE PRIMARY KEY, order_id BIGINT NOT NULL REFERENCES orders, amount INTEGER)",
    "CREATE INDEX lines_of_order ON lines (order_id)",
];

/// What `pgbench -i` makes, and the other tables, for SQLite.
pub fn sqlite_setup(scale: u64) -> Vec<String> {
    let mut setup: Vec<String> = [
        "CREATE TABLE pgbench_branches (bid INTEGER PRIMARY KEY, bbalance INTEGER, filler TEXT)",
        "CREATE TABLE pgbench_tellers (tid INTEGER PRIMARY KEY, bid INTEGER, tbalance INTEGER, filler TEXT)",
        "CREATE TABLE pgbench_accounts (aid INTEGER PRIMARY KEY, bid INTEGER, abalance INTEGER, filler TEXT)",
        "CREATE TABLE pgbench_history (tid INTEGER, bid INTEGER, aid INTEGER, delta INTEGER, mtime TEXT, filler TEXT)",
    ]
    .map(str::to_owned)
    .into();
    setup.extend(MORE_TABLES.map(|sql| sql.replace("KEY_TYPE", "INTEGER")));
    let series = |branch: u64, count: u64| {
        let first = (branch - 1) * count + 1;
        format!(
            "WITH RECURSIVE n(i) AS (SELECT {first} UNION ALL SELECT i + 1 FROM n WHERE i < {})",
            branch * count
        )
    };
    for branch in 1..=scale {
        setup.push(format!("INSERT INTO pgbench_branches VALUES ({branch}, 0, NULL)"));
        setup.push(format!(
            "{} INSERT INTO pgbench_tellers SELECT i, {branch}, 0, NULL FROM n",
            series(branch, 10)
        ));
        setup.push(format!(
            "{} INSERT INTO pgbench_accounts SELECT i, {branch}, 0, printf('%84s', '') FROM n",
            series(branch, ACCOUNTS_PER_BRANCH)
        ));
    }
    setup
}

/// Gives 1 if no update was lost, and each order has its two lines.
pub const SQLITE_CHECK: &str = "SELECT (SELECT total(abalance) FROM pgbench_accounts) = (SELECT total(delta) FROM pgbench_history) \
     AND NOT EXISTS (SELECT 1 FROM orders WHERE (SELECT count(*) FROM lines WHERE order_id = orders.id) <> 2)";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_become_positional() {
        let mut json = String::new();
        let values = Values { account: 7, delta: -3, ..Values::default() };
        Prepared::new("SET a = :delta WHERE b = :aid").write_json(&values, &mut json);
        let expected = r#"{"sql":"SET a = ? WHERE b = ?","want_rows":true,"args":[{"type":"integer","value":"-3"},{"type":"integer","value":"7"}]}"#;
        assert_eq!(json, expected);
    }
}
