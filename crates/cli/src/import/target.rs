//! The target database of an import, which also stores its checkpoint.
//!
//! ```text
//! unfinished_imports (what, place)      a plain table of the database, there while an import is under way
//! ```
//!
//! Each transaction advances the checkpoint (`place`) by compare-and-set. A request with an unknown outcome can
//! therefore be retried and takes effect once, even if the first attempt arrives late. A later run resumes from the
//! stored checkpoint.
//!
//! The row is deleted after success was reported, and the table is dropped with its last row.

use std::time::{Duration, Instant};

use syncline_api::client::{self, Arguments, Client, Rows, SqlError, StepError, Transaction};
use syncline_base::backoff::Backoff;
use syncline_base::change::{Value, ValueRef, quoted};
use syncline_base::codes;
use syncline_base::quantity::counted;

use super::items::{ImportCheckpoint, Packed, StatementOrigin, stopped};
use super::refused;
use crate::exit::{Exit, Failure};

/// How long to retry while the node is unreachable or busy.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

const RESUME_HINT: &str = "fix what `syncline status` reports, and run the same command with the same file; \
                           it imports no row twice";

const MAKE: &str = "CREATE TABLE IF NOT EXISTS unfinished_imports \
                    (what TEXT PRIMARY KEY NOT NULL, place TEXT NOT NULL)";
const ENTER: &str = "INSERT INTO unfinished_imports (what, place) VALUES (?1, ?2)";
const FORGET: &str = "DELETE FROM unfinished_imports WHERE what = ?1";
/// Violates NOT NULL if another import is in progress.
const ONLY_THE_LAST: &str = "INSERT INTO unfinished_imports (what, place) \
    SELECT 'another', NULL WHERE EXISTS (SELECT 1 FROM unfinished_imports)";
/// Advances the checkpoint; violates NOT NULL unless it has the expected value.
const MOVE: &str = "INSERT INTO unfinished_imports (what, place) SELECT ?1, \
    (SELECT CASE WHEN place = ?2 THEN ?3 END FROM unfinished_imports WHERE what = ?1) WHERE true \
    ON CONFLICT (what) DO UPDATE SET place = excluded.place";
/// Violates NOT NULL unless the checkpoint has the given value.
const ONLY_AT: &str = "INSERT INTO unfinished_imports (what, place) SELECT 'another', NULL \
    WHERE NOT EXISTS (SELECT 1 FROM unfinished_imports WHERE what = ?1 AND place = ?2)";
/// Violates NOT NULL if the imported table has rows.
const ONLY_IF_EMPTY: &str = "INSERT INTO unfinished_imports (what, place) SELECT 'rows', NULL \
    WHERE EXISTS (SELECT 1 FROM $table)";
/// Reads at the writer, whichever node is asked.
const READ: &str = "UPDATE unfinished_imports SET place = place WHERE what = ?1 RETURNING place";

/// Name, type, and whether it is the rowid: the one column of a key that has no index. (A key that descends has
/// one, and so has that of a table without rowids.)
const COLUMNS: &str = "SELECT c.name, c.type, c.pk > 0 AND upper(c.type) = 'INTEGER' \
        AND (SELECT count(*) FROM pragma_table_xinfo($table) WHERE pk > 0) = 1 \
        AND NOT EXISTS (SELECT 1 FROM pragma_index_list($table) WHERE origin = 'pk'), \
        (SELECT type FROM sqlite_schema WHERE name = $table COLLATE NOCASE AND type IN ('table', 'view')) \
    FROM pragma_table_xinfo($table) AS c WHERE c.hidden = 0 ORDER BY c.cid";

#[derive(Clone)]
pub(crate) struct ImportTarget {
    client: Client,
    /// What is imported: `table T`, or `file F`.
    what: String,
}

#[derive(Debug, Clone)]
pub(crate) struct TargetColumn {
    pub name: String,
    /// The declared type.
    pub declared: String,
    /// It is an INTEGER PRIMARY KEY, and so the rowid.
    pub is_rowid: bool,
}

/// What became of a transaction that did not fail.
pub(crate) enum Sent {
    Committed,
    /// It was too large for the node or a proxy, and did not run. These are its halves.
    Split(Box<[Packed; 2]>),
}

impl ImportTarget {
    pub fn new(client: Client, what: String) -> ImportTarget {
        ImportTarget { client, what }
    }

    /// The insertable columns of a table, if it exists.
    pub async fn columns(&self, table: &str) -> Result<Vec<TargetColumn>, Failure> {
        let literal = format!("'{}'", table.replace('\'', "''"));
        let rows = self.look(&COLUMNS.replace("$table", &literal)).await?.rows;
        if rows.iter().any(|row| row.get(3) == Some(&Value::Text("view".into()))) {
            return Err(Failure::new(
                Exit::Usage,
                codes::IMPORT_COLUMNS,
                &format!("{table} is a view, and holds no rows"),
                "name a table, or one that is not there yet",
            ));
        }
        let column = |row: Vec<Value>| {
            let is_rowid = row.get(2) == Some(&Value::Integer(1));
            let mut texts = row.into_iter().filter_map(text);
            let mut next = || texts.next().unwrap_or_default();
            TargetColumn { name: next(), declared: next(), is_rowid }
        };
        Ok(rows.into_iter().map(column).collect())
    }

    /// The names of all tables and views.
    pub async fn names(&self) -> Result<Vec<String>, Failure> {
        let rows =
            self.look("SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')").await?;
        Ok(rows.rows.into_iter().flatten().filter_map(text).collect())
    }

    /// Whether the database has, or once had, many writers.
    pub async fn has_many_writers(&self) -> Result<bool, Failure> {
        match self.client.stream().execute("SELECT 1 FROM syncline_writer LIMIT 0", &[]).await? {
            Ok(_) => Ok(true),
            Err(error) if error.message.contains("no such table") => Ok(false),
            Err(error) => Err(refused(&error, "the node's tables cannot be read")),
        }
    }

    /// A number that a PRAGMA gives.
    pub async fn pragma(&self, name: &str) -> Result<i64, Failure> {
        let rows = self.look(&format!("PRAGMA {name}")).await?;
        Ok(match rows.rows.first().and_then(|row| row.first()) {
            Some(Value::Integer(n)) => *n,
            _ => 0,
        })
    }

    /// How far this import has come, if it is under way.
    pub async fn place(&self) -> Result<Option<ImportCheckpoint>, Failure> {
        let what = [Value::Text(self.what.clone())];
        let rows = match self.client.stream().execute(READ, &what).await? {
            Err(error) if error.message.contains("no such table") => return Ok(None),
            answer => answer.map_err(|error| refused(&error, "the import cannot proceed"))?,
        };
        let place = rows.rows.into_iter().flatten().find_map(text);
        Ok(place.and_then(|place| place.parse().ok()))
    }

    /// Registers the import and runs `statements` in the same transaction. `anew` discards an earlier checkpoint.
    pub async fn enter(&self, statements: &[String], anew: bool) -> Result<(), Failure> {
        let none = Arguments::default();
        let mut transaction = Transaction::new(&[]);
        if anew {
            transaction.push(FORGET, &self.arguments(&[]));
        }
        let start = ImportCheckpoint::default().to_string();
        transaction.push(ENTER, &self.arguments(&[&start]));
        statements.iter().for_each(|sql| transaction.push(sql, &none));
        let answer = self.client.transact(&transaction, MAKE, &none).await?;
        answer.map_err(|failed| {
            if failed.error.code != codes::OUTCOME_UNKNOWN {
                return refused(&failed.error, "the import cannot begin");
            }
            let message =
                "no row was sent, but the start of the import may or may not be committed";
            Failure::new(Exit::Unknown, codes::OUTCOME_UNKNOWN, message, RESUME_HINT)
        })
    }

    /// Commits a transaction exactly once, retrying while the node is unreachable.
    pub async fn commit(&self, packed: &Packed) -> Result<Sent, Failure> {
        let mut is_in_doubt = false;
        match self.send_with_retries(packed, &mut is_in_doubt).await {
            Err(failure) if is_in_doubt && matches!(failure.exit, Exit::No | Exit::Usage) => {
                // The rest of the text would advise as if nothing had been committed.
                let cause = failure.text.lines().next().unwrap_or_default();
                let Failure { exit, text } = outcome_unknown(packed);
                Err(Failure { exit, text: format!("{cause}\n{text}") })
            }
            sent => sent,
        }
    }

    /// Sets `is_in_doubt` while an attempt that failed may have committed.
    async fn send_with_retries(
        &self,
        packed: &Packed,
        is_in_doubt: &mut bool,
    ) -> Result<Sent, Failure> {
        let arguments = self.arguments(&[&packed.from.to_string(), &packed.to.to_string()]);
        let mut backoff = ImportBackoff::default();
        loop {
            match self.client.transact(&packed.transaction, MOVE, &arguments).await {
                Ok(Ok(())) => return Ok(Sent::Committed),
                Ok(Err(failed)) if failed.error.code == codes::OUTCOME_UNKNOWN => {
                    return Err(outcome_unknown(packed));
                }
                Ok(Err(failed)) if failed.first => {
                    match self.arrived(packed, &mut backoff).await? {
                        true => return Ok(Sent::Committed),
                        false => return Err(elsewhere()),
                    }
                }
                Ok(Err(failed)) if failed.error.is_busy() => {
                    backoff.wait_or(|| describe_refusal(packed, &failed, None)).await?;
                }
                Ok(Err(failed)) => {
                    // A statement runs only if no earlier attempt has moved the checkpoint.
                    *is_in_doubt &= failed.statement.is_none();
                    let row = self.refused_row(packed, &failed).await;
                    return Err(describe_refusal(packed, &failed, row));
                }
                Err(failure) if failure.is_too_large() => {
                    let halves = packed.halves().ok_or_else(|| too_large(packed))?;
                    return Ok(Sent::Split(Box::new(halves)));
                }
                Err(failure) => {
                    *is_in_doubt |= may_have_run(&failure);
                    backoff.pass(failure).await?;
                }
            }
        }
    }

    /// The source position of the refused row, if it can be found.
    async fn refused_row(&self, packed: &Packed, failed: &StepError) -> Option<u64> {
        let n = failed.statement?;
        let one_by_one = refused::by_row(packed, n)?;
        let none = Arguments::default();
        match self.client.transact(&one_by_one, "SELECT 1", &none).await {
            Ok(Err(alone)) => refused::place(packed, n, alone.statement?),
            _ => None,
        }
    }

    /// After a checkpoint mismatch, checks whether an earlier attempt already committed.
    async fn arrived(&self, packed: &Packed, backoff: &mut ImportBackoff) -> Result<bool, Failure> {
        loop {
            match self.place().await {
                Ok(place) => return Ok(place == Some(packed.to)),
                Err(failure) => backoff.wait_or(|| failure).await?,
            }
        }
    }

    /// Removes the checkpoint. A failure here does not fail the import, because the rows are committed and starting
    /// over would duplicate them. It gives a note instead.
    pub async fn leave(&self) -> Option<String> {
        let mut backoff = ImportBackoff::default();
        let why = loop {
            match self.tidy_up().await {
                Ok(Ok(())) => return None,

                Ok(Err(error)) if error.message.contains("no such table") => return None,
                Ok(Err(error)) if error.is_busy() => {
                    if let Err(failure) = backoff.wait_or(|| refused(&error, "busy")).await {
                        break failure.text;
                    }
                }
                Ok(Err(error)) => break error.message,
                Err(failure) => {
                    if let Err(failure) = backoff.pass(failure).await {
                        break failure.text;
                    }
                }
            }
        };
        Some(format!(
            "all rows are imported, but the row of {:?} is still in unfinished_imports; delete it: {why}",
            self.what
        ))
    }

    /// Removes the checkpoint and the created tables of an import without rows. Keeps them if another client has
    /// resumed the import or inserted rows.
    pub async fn forget_start(&self, reached: ImportCheckpoint, made: &[String]) {
        let Ok(there) = self.names().await else { return };
        let none = Arguments::default();
        let mut last = Transaction::new(&[]);
        // A virtual table may read the tables before it.
        for table in made.iter().rev().filter(|made| there.contains(made)) {
            let table = quoted(table);
            last.push(&ONLY_IF_EMPTY.replace("$table", &table), &none);
            last.push(&format!("DROP TABLE {table}"), &none);
        }
        let reached = self.arguments(&[&reached.to_string()]);
        let guarded = self.client.transact(&last, ONLY_AT, &reached).await;
        if let Ok(Ok(())) = guarded {
            drop(self.tidy_up().await);
        }
    }

    async fn tidy_up(&self) -> client::Result<Result<(), SqlError>> {
        let (none, what) = (Arguments::default(), self.arguments(&[]));
        let mut last = Transaction::new(&[]);
        last.push(ONLY_THE_LAST, &none);
        last.push("DROP TABLE unfinished_imports", &none);
        let answer = match self.client.transact(&last, FORGET, &what).await? {
            Err(failed) if failed.statement == Some(0) => {
                self.client.transact(&Transaction::new(&[]), FORGET, &what).await?
            }
            answer => answer,
        };
        Ok(answer.map_err(|failed| failed.error))
    }

    fn arguments(&self, more: &[&str]) -> Arguments {
        let mut arguments = Arguments::default();
        arguments.push(ValueRef::Text(&self.what));
        more.iter().for_each(|text| arguments.push(ValueRef::Text(text)));
        arguments
    }

    /// A query, answered by the writer.
    async fn look(&self, sql: &str) -> Result<Rows, Failure> {
        let mut stream = self.client.stream();
        for sql in ["SELECT syncline_read('writer')", sql] {
            let rows = stream.execute(sql, &[]).await?;
            let rows = rows.map_err(|error| refused(&error, "the node's tables cannot be read"))?;
            if sql.contains("syncline_read") {
                continue;
            }
            return Ok(rows);
        }
        Ok(Rows::default())
    }
}

fn text(value: Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text),
        _ => None,
    }
}

/// Growing delays between retries, with a deadline.
struct ImportBackoff {
    since: Instant,
    pauses: Backoff,
}

impl Default for ImportBackoff {
    fn default() -> ImportBackoff {
        let pauses = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        ImportBackoff { since: Instant::now(), pauses }
    }
}

impl ImportBackoff {
    /// Waits, or gives up with what `why` says.
    async fn wait_or(&mut self, why: impl FnOnce() -> Failure) -> Result<(), Failure> {
        if self.since.elapsed() > RETRY_TIMEOUT {
            return Err(why());
        }
        tokio::time::sleep(self.pauses.next_pause()).await;
        Ok(())
    }

    /// Waits after a transient failure.
    async fn pass(&mut self, failure: client::Failure) -> Result<(), Failure> {
        match failure.is_transient() {
            true => self.wait_or(|| failure.into()).await,
            false => Err(failure.into()),
        }
    }
}

fn refused(error: &SqlError, doing: &str) -> Failure {
    let code = error.extended_code.as_deref().unwrap_or(&error.code);
    let message = format!("{doing}: {}", error.message);
    Failure::new(Exit::No, code, &message, error.hint.as_deref().unwrap_or_default())
}

fn may_have_run(failure: &client::Failure) -> bool {
    match failure {
        client::Failure::Unreachable { perhaps_done, .. } => *perhaps_done,
        client::Failure::Refused(refusal) => refusal.retry == "unknown",
        client::Failure::Strange { status, .. } => *status >= 500,
        client::Failure::Address { .. } => false,
    }
}

fn outcome_unknown(packed: &Packed) -> Failure {
    let message = format!(
        "{} imported so far; the next transaction, with {}, may or may not be committed",
        counted(packed.from.rows as usize, "row"),
        counted((packed.to.rows - packed.from.rows) as usize, "row")
    );
    Failure::new(Exit::Unknown, codes::OUTCOME_UNKNOWN, &message, RESUME_HINT)
}

/// Describes a refused transaction with the source rows involved.
fn describe_refusal(packed: &Packed, failed: &StepError, row: Option<u64>) -> Failure {
    let what = match failed.statement.and_then(|n| packed.about.get(n)) {
        Some(StatementOrigin::Rows(goal, places)) => {
            let (table, unit) = (&goal.table, goal.unit);
            let place = match (row, &places[..]) {
                (Some(row), _) | (None, &[row]) => format!("{unit} {row}"),
                (None, [first, .., last]) => format!("one of {unit}s {first} to {last}"),
                (None, []) => "none".into(),
            };
            format!("a row for {table} was refused, {place}")
        }
        Some(StatementOrigin::Statement(sql)) => {
            let start: String = sql.chars().take(60).collect();
            format!("a statement was refused: {start}…")
        }
        None => "a transaction was refused".into(),
    };
    let Failure { exit, text } = refused(&failed.error, &what);
    let kept = format!(
        "{text}\n  {} imported so far; correct the remaining rows, and run the same command again to resume",
        counted(packed.from.rows as usize, "row")
    );
    Failure { exit, text: kept }
}

/// The failure of a transaction that is too large and cannot be split.
fn too_large(packed: &Packed) -> Failure {
    let message = format!(
        "after {} rows, a request of {} bytes is too large and cannot be split",
        packed.from.rows,
        packed.transaction.size()
    );
    let hint = "a row is sent in one request: raise limits.request on the node, and the limit of any \
        proxy (client_max_body_size in nginx); then run the same command again to resume";
    Failure::new(Exit::Usage, codes::BODY_TOO_LARGE, &message, hint)
}

fn elsewhere() -> Failure {
    Failure::new(
        Exit::Decision,
        codes::IMPORT_ELSEWHERE,
        "another process is running this import at the same time, or has removed its row from unfinished_imports",
        "let one of them run to its end",
    )
}

/// Whether a stop was asked for.
pub(crate) fn check(stop: &std::sync::atomic::AtomicBool) -> Result<(), Failure> {
    match stop.load(std::sync::atomic::Ordering::Relaxed) {
        true => Err(stopped()),
        false => Ok(()),
    }
}
