//! The queues that a node hosts. A topic is an ordinary table, so a replicated database gives a replicated queue.
//!
//! A queue whose address names no database lies in `DATA_DIR/queue/main.db`, which is opened at its first use.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use syncline_base::change::{Timestamp, Value, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{
    Database, DatabaseOptions, Finding, OnRestore, Program, ReadOptions, RequestOptions, Statement,
    Step, StepOutcome,
};
use syncline_protocol::acknowledge::Level;
use syncline_transport::queue::node::{QueueOperation, QueueResponse, READ_BYTES};
use syncline_transport::queue::{Record, TopicKind};
use tokio::sync::OnceCell;

use super::http::handler::blocking;

const FILE: &str = "queue/main.db";
const MOST_TOPICS: i64 = 4096;
const MOST_RECORDS: u32 = 1024;
const LONGEST_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct QueueDatabase {
    database: OnceCell<Database>,
    /// Why the last attempt to open it failed.
    failure: Mutex<Option<Finding>>,
}

impl QueueDatabase {
    /// It lies beside the database with the options `beside`.
    pub async fn get(&self, beside: &DatabaseOptions) -> Result<&Database> {
        let open = || async move {
            let options = DatabaseOptions {
                name: "_queue".into(),
                node: beside.node.clone(),
                disk: beside.disk.clone(),
                clock: beside.clock.clone(),
                // Readers notice what it has lost, and no node follows its log.
                take_over: true,
                on_restore: OnRestore::Adopt,
                log_keep_size: 1 << 20,
                full_every: Duration::from_secs(24 * 3600),
                ..DatabaseOptions::writer(beside.data_dir.join(FILE))
            };
            let opened = blocking(move || Database::open(options)).await;
            self.note_failure(opened.as_ref().err());
            opened
        };
        self.database.get_or_try_init(open).await
    }

    fn note_failure(&self, error: Option<&Error>) {
        let finding = error.map(|error| {
            let (message, code) = (error.message(), error.code());
            let what = format!("the queues that this node hosts do not open: {message} ({code})");
            let hint = match error.hint_text() {
                "" => "fix that cause; the node tries again at the next request",
                hint => hint,
            };
            Finding::new("queue", what, hint).about("hosted")
        });
        let mut known = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        // Clients repeat their requests many times a second.
        if let Some(new) = finding.as_ref().filter(|_| *known != finding) {
            tracing::warn!("{}; {}", new.what, new.hint);
        }
        *known = finding;
    }

    pub fn finding(&self) -> Option<Finding> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// None if no topic was ever stored in it.
    pub async fn get_if_used(&self, beside: &DatabaseOptions) -> Result<Option<&Database>> {
        if self.database.initialized() {
            return Ok(self.database.get());
        }
        let disk = beside.disk.clone();
        let file = beside.data_dir.join(FILE);
        let exists =
            blocking(move || Ok(disk.identity(&file).is_ok_and(|it| it.is_some()))).await?;
        // Opening can fail before the file exists, so only another attempt shows whether a failure has ended.
        if !exists && self.finding().is_none() {
            return Ok(None);
        }
        self.get(beside).await.map(Some)
    }

    pub async fn close(&self) {
        if let Some(database) = self.database.get().cloned() {
            let _ = tokio::task::spawn_blocking(move || database.close()).await;
        }
    }
}

/// `total` counts the bytes of all records up to and including each.
pub(super) struct TopicTable<'a> {
    host: &'a Database,
    name: String,
    keep_for: Duration,
    keep_size: u64,
}

/// The database and the kind of the topic that a table of this name stores.
pub(super) fn topic_in(table: &str) -> Option<(&str, TopicKind)> {
    let (database, word) = table.strip_prefix("queue_")?.rsplit_once('_')?;
    let kinds = [TopicKind::Commits, TopicKind::Reports, TopicKind::Writes];
    Some((database, kinds.into_iter().find(|kind| kind.as_str() == word)?))
}

fn integer(number: u64) -> Value {
    Value::Integer(number.min(i64::MAX as u64) as i64)
}

fn record(row: Vec<Value>) -> Option<Record> {
    let [Value::Integer(offset), Value::Integer(at), Value::Blob(bytes)] =
        <[Value; 3]>::try_from(row).ok()?
    else {
        return None;
    };
    Some(Record { offset: offset as u64, at: Some(Timestamp(at as u64)), bytes: bytes.into() })
}

impl TopicTable<'_> {
    /// It is kept for as long as the log of `like`.
    pub fn new<'a>(
        host: &'a Database,
        database: &str,
        kind: TopicKind,
        like: &DatabaseOptions,
    ) -> TopicTable<'a> {
        let name = format!("queue_{database}_{}", kind.as_str());
        TopicTable {
            host,
            name,
            keep_for: kind.retention(like.log_keep_for),
            keep_size: like.log_keep_size,
        }
    }

    pub async fn answer(
        &self,
        operation: QueueOperation,
        read_bytes: usize,
    ) -> Result<QueueResponse> {
        let read_bytes = read_bytes.clamp(1, READ_BYTES);
        let mut response = QueueResponse::default();
        match operation {
            QueueOperation::Open => response.warnings = self.create().await?,
            QueueOperation::Publish(record) => self.append(record.into()).await?,
            QueueOperation::Read { from, wait } => {
                response.records = self.read(from, wait, read_bytes).await?
            }
            QueueOperation::Offsets => {
                let ends = self
                    .query("SELECT (SELECT min(id) FROM {t}), (SELECT max(id) FROM {t})", [])
                    .await?;
                if let [Value::Integer(first), Value::Integer(last)] = ends[0][..] {
                    response.offsets = first as u64..last as u64 + 1;
                }
            }
        }
        Ok(QueueResponse { incarnation: self.host.shared().epoch_tag().0, ..response })
    }

    fn step(&self, sql: &str, arguments: impl Into<Vec<Value>>) -> Step {
        Step {
            statement: Statement::new(sql.replace("{t}", &quoted(&self.name)).as_str(), arguments),
            condition: None,
        }
    }

    /// The rows of the first step.
    async fn run(&self, steps: Vec<Step>) -> Result<Vec<Vec<Value>>> {
        let options = RequestOptions { read: ReadOptions::any(), ..RequestOptions::default() };
        match self.host.session().run(Program { steps }, &options).await?.steps.swap_remove(0) {
            StepOutcome::Done(result) => Ok(result.rows),
            StepOutcome::Failed(error) => Err(error),
            StepOutcome::Skipped => unreachable!("it has no condition"),
        }
    }

    async fn query<const N: usize>(
        &self,
        sql: &str,
        arguments: [Value; N],
    ) -> Result<Vec<Vec<Value>>> {
        self.run(vec![self.step(sql, arguments)]).await
    }

    async fn create(&self) -> Result<Vec<String>> {
        let others = "SELECT count(*) FROM sqlite_schema WHERE name <> ?1 HAVING count(*) >= ?2";
        if !self
            .query(others, [Value::Text(self.name.clone()), Value::Integer(MOST_TOPICS)])
            .await?
            .is_empty()
        {
            return Err(Error::invalid(codes::QUEUE_FULL, "this database stores too many topics")
                .hint("name another node or database in `queue`"));
        }
        self.query("CREATE TABLE IF NOT EXISTS {t} (id INTEGER PRIMARY KEY, at INTEGER, total INTEGER, body BLOB)", []).await?;
        let warning =
            "the queue's database acknowledges from memory: write acknowledge = \"disk\" there";
        Ok((self.host.policy() == Level::Memory).then(|| warning.into()).into_iter().collect())
    }

    /// Also deletes a few old records, but never the last: offsets go on from it.
    async fn append(&self, record: Vec<u8>) -> Result<()> {
        const INSERT: &str = "INSERT INTO {t} (at, total, body) \
            VALUES (?1, length(?2) + coalesce((SELECT total FROM {t} ORDER BY id DESC LIMIT 1), 0), ?2)";
        const TRIM: &str = "DELETE FROM {t} WHERE id < min((SELECT min(id) FROM {t}) + 8, (SELECT max(id) FROM {t})) \
            AND (at < ?1 OR total < (SELECT total FROM {t} ORDER BY id DESC LIMIT 1) - ?2)";
        self.host.shared().hosts_queue.store(true, Ordering::Relaxed);
        let now = self.host.options().clock.now().0;
        let limits = [now.saturating_sub(self.keep_for.as_micros() as u64), self.keep_size];
        self.run(vec![
            self.step(INSERT, [integer(now), Value::Blob(record)]),
            self.step(TRIM, limits.map(integer)),
        ])
        .await
        .map(drop)
    }

    async fn read(&self, from: u64, wait: Duration, bytes: usize) -> Result<Vec<Record>> {
        const SELECT: &str = "SELECT t.id, t.at, t.body FROM (SELECT id, total FROM {t} WHERE id >= ?1 ORDER BY id LIMIT 1) AS f \
            CROSS JOIN {t} AS t WHERE t.id BETWEEN f.id AND f.id + ?2 AND t.total < f.total + ?3 ORDER BY t.id";
        let (mut positions, until) =
            (self.host.watch(), tokio::time::Instant::now() + wait.min(LONGEST_WAIT));
        loop {
            let rows =
                self.query(SELECT, [from, MOST_RECORDS.into(), bytes as u64].map(integer)).await?;
            if !rows.is_empty()
                || tokio::time::timeout_at(until, positions.changed()).await.is_err()
            {
                return Ok(rows.into_iter().filter_map(record).collect());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_store_that_does_not_open_is_a_finding_until_it_opens() {
        let directory = tempfile::tempdir().unwrap();
        let beside = DatabaseOptions::writer(directory.path().join("main.db"));
        let mark = directory.path().join("queue/_queue.mark");
        std::fs::create_dir(directory.path().join("queue")).unwrap();
        std::fs::write(&mark, "junk").unwrap();

        let queues = QueueDatabase::default();
        assert!(queues.get(&beside).await.is_err());
        assert!(queues.get_if_used(&beside).await.is_err());
        let finding = queues.finding().unwrap();
        assert!(finding.is("queue", "hosted") && finding.what.contains("_queue.mark"));

        std::fs::remove_dir_all(directory.path().join("queue")).unwrap();
        assert!(queues.get_if_used(&beside).await.is_ok());
        assert_eq!(queues.finding(), None);
        queues.close().await;
    }
}
