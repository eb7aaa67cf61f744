//! crates.io libsql, in remote mode: `syncline-stock-client CLIENT WHERE URL`.
//!
//! In the environment are OTHER_URL (another node of the same databases) and RESTART (a command that restarts
//! the node at URL and returns when it serves). Where the node asks for tokens there are TOKEN, READ_TOKEN
//! (which may only read), and ONLY: the tests to run.

use std::env::var;
use std::future::Future;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use libsql::{Builder, Connection, Error, TransactionBehavior, Value, params};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const WITHIN: Duration = Duration::from_secs(10);
const WIDE: [i64; 3] = [(1 << 53) + 1, i64::MAX, i64::MIN];

/// What every test has.
struct Suite {
    client: String,
    place: String,
    url: String,
    /// Before the name of each table.
    t: String,
    db: Connection,
}

async fn connect(url: &str) -> Result<Connection, Error> {
    connect_with(url, &var("TOKEN").unwrap_or_default()).await
}

async fn connect_with(url: &str, token: &str) -> Result<Connection, Error> {
    Builder::new_remote(url.to_owned(), token.to_owned()).build().await?.connect()
}

/// The first column of every row.
async fn column(db: &Connection, sql: &str) -> Result<Vec<Value>, Error> {
    let mut rows = db.query(sql, ()).await?;
    let mut found = Vec::new();
    while let Some(row) = rows.next().await? {
        found.push(row.get_value(0)?);
    }
    Ok(found)
}

async fn count(db: &Connection, sql: &str) -> Result<i64, Error> {
    match column(db, sql).await?.as_slice() {
        [Value::Integer(n)] => Ok(*n),
        other => panic!("{sql} gave {other:?}"),
    }
}

/// The statement fails, and its error says all the words.
async fn refused(db: &Connection, sql: &str, words: &[&str]) {
    let error = db.execute(sql, ()).await.expect_err(sql).to_string();
    assert!(words.iter().all(|word| error.contains(word)), "{error} lacks one of {words:?}");
}

/// Tries again while the node may still be thought gone, or the result is not there yet.
async fn eventually<T, F: Future<Output = Result<T, Error>>>(
    call: impl Fn() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + WITHIN;
    loop {
        match call().await {
            Err(_) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            done => return done,
        }
    }
}

impl Suite {
    async fn named(&self, db: &Connection, name: &str) -> Result<i64, Error> {
        count(db, &format!("SELECT count(*) FROM {} WHERE name = '{name}'", self.t)).await
    }

    async fn insert(&self, db: &Connection, name: &str) -> Result<u64, Error> {
        db.execute(&format!("INSERT INTO {} (name) VALUES (?)", self.t), params![name]).await
    }

    async fn schema(&self) -> Outcome {
        let t = &self.t;
        let sql = format!(
            "DROP TABLE IF EXISTS {t}_child; DROP TABLE IF EXISTS {t};
             CREATE TABLE {t} (id INTEGER PRIMARY KEY, name TEXT UNIQUE, body);
             CREATE TABLE {t}_child (id INTEGER PRIMARY KEY, parent INTEGER NOT NULL REFERENCES {t}(id));"
        );
        self.db.execute_batch(&sql).await?;
        assert_eq!(self.insert(&self.db, "ada").await?, 1);
        let ada = self.db.last_insert_rowid();
        assert_eq!(column(&self.db, &format!("SELECT id FROM {t}")).await?, [Value::Integer(ada)]);
        self.db.execute(&format!("INSERT INTO {t}_child (parent) VALUES ({ada})"), ()).await?;
        let tables = column(&self.db, "SELECT name FROM sqlite_master").await?;
        let ours = |v: &Value| matches!(v, Value::Text(name) if name.starts_with("_syncline"));
        assert!(!tables.iter().any(ours), "internal tables do not show");
        Ok(())
    }

    async fn migration(&self) -> Outcome {
        let t = &self.t;
        let sql = format!(
            "CREATE TABLE {t}_new (id INTEGER PRIMARY KEY, name TEXT UNIQUE, body, age INTEGER DEFAULT 36);
             INSERT INTO {t}_new (id, name, body) SELECT id, name, body FROM {t};
             DROP TABLE {t}; ALTER TABLE {t}_new RENAME TO {t};"
        );
        self.db
            .execute_batch(&format!(
                "PRAGMA foreign_keys = OFF; BEGIN; {sql} COMMIT; PRAGMA foreign_keys = ON"
            ))
            .await?;
        assert_eq!(column(&self.db, &format!("SELECT age FROM {t}")).await?, [Value::Integer(36)]);
        assert_eq!(count(&self.db, &format!("SELECT count(*) FROM {t}_child")).await?, 1);
        Ok(())
    }

    async fn transaction(&self) -> Outcome {
        let tx = self.db.transaction().await?;
        self.insert(&tx, "grace").await?;
        tx.execute(&format!("UPDATE {} SET age = 2 WHERE name = 'grace'", self.t), ()).await?;
        let age = format!("SELECT age FROM {} WHERE name = 'grace'", self.t);
        assert_eq!(column(&tx, &age).await?, [Value::Integer(2)], "it sees its own writes");
        tx.commit().await?;
        assert_eq!(column(&self.db, &age).await?, [Value::Integer(2)]);
        Ok(())
    }

    async fn rollback(&self) -> Outcome {
        let tx = self.db.transaction().await?;
        self.insert(&tx, "undone").await?;
        assert_eq!(self.named(&tx, "undone").await?, 1);
        assert_eq!(self.named(&self.db, "undone").await?, 0, "no other client sees it");
        tx.rollback().await?;
        assert_eq!(self.named(&self.db, "undone").await?, 0);
        Ok(())
    }

    async fn read_only(&self) -> Outcome {
        let tx = self.db.transaction_with_behavior(TransactionBehavior::ReadOnly).await?;
        assert_eq!(self.named(&tx, "ada").await?, 1);
        refused(
            &tx,
            &format!("INSERT INTO {} (name) VALUES ('sneaked')", self.t),
            &["SQLITE_READONLY"],
        )
        .await;
        tx.rollback().await?;
        assert_eq!(self.named(&self.db, "sneaked").await?, 0);
        Ok(())
    }

    async fn batch(&self) -> Outcome {
        let t = &self.t;
        self.db
            .execute_transactional_batch(&format!(
                "INSERT INTO {t} (name) VALUES ('b1'); INSERT INTO {t} (name) VALUES ('b2')"
            ))
            .await?;
        assert_eq!((self.named(&self.db, "b1").await?, self.named(&self.db, "b2").await?), (1, 1));
        let bad = format!(
            "INSERT INTO {t} (name) VALUES ('half'); INSERT INTO {t} (name) VALUES ('ada')"
        );
        self.db.execute_transactional_batch(&bad).await.expect_err("ada is there");
        assert_eq!(self.named(&self.db, "half").await?, 0);
        Ok(())
    }

    async fn blobs(&self) -> Outcome {
        let body: Vec<u8> = (0..100_000u32).map(|i| (i * 31) as u8).collect();
        let values = [
            Value::Blob(body),
            Value::Blob(Vec::new()),
            Value::Text("κόσμε 🌍".into()),
            Value::Real(1.5),
            Value::Null,
        ];
        let insert = format!("INSERT INTO {} (name, body) VALUES (?1, ?2)", self.t);
        for (i, value) in values.iter().enumerate() {
            self.db.execute(&insert, params![format!("v{i}"), value.clone()]).await?;
        }
        let back = column(
            &self.db,
            &format!("SELECT body FROM {} WHERE name LIKE 'v%' ORDER BY id", self.t),
        )
        .await?;
        assert!(back == values, "other values came back");
        Ok(())
    }

    async fn integers_beyond_2_53(&self) -> Outcome {
        let update =
            self.db.prepare(&format!("UPDATE {} SET body = ? WHERE name = 'ada'", self.t)).await?;
        for value in WIDE {
            update.execute([value]).await?;
            update.reset();
            let read = format!("SELECT body FROM {} WHERE name = 'ada'", self.t);
            assert_eq!(column(&self.db, &read).await?, [Value::Integer(value)]);
        }
        Ok(())
    }

    async fn errors(&self) -> Outcome {
        let (t, db) = (&self.t, &self.db);
        refused(
            db,
            &format!("INSERT INTO {t} (name) VALUES ('ada')"),
            &["SQLITE_CONSTRAINT", "UNIQUE"],
        )
        .await;
        refused(
            db,
            &format!("INSERT INTO {t}_child (parent) VALUES (4711)"),
            &["SQLITE_CONSTRAINT", "FOREIGN KEY"],
        )
        .await;
        refused(db, "SELEC 1", &["syntax error"]).await;
        refused(db, "DELETE FROM no_such_table", &["SQL_PARSE_ERROR", "no such table"]).await;
        Ok(())
    }

    /// A stream of more rows than one answer may hold, and one that is left early.
    async fn large_result(&self) -> Outcome {
        let series = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200000) SELECT i FROM n";
        let own = connect(&self.url).await?;
        assert_eq!(column(&own, series).await?.len(), 200_000);
        let mut rows = own.query(series, ()).await?;
        assert!(rows.next().await?.is_some());
        drop(rows);
        assert_eq!(count(&own, "SELECT 7").await?, 7);
        Ok(())
    }

    async fn reads_its_writes(&self) -> Outcome {
        for i in 0..20 {
            let name = format!("ryw{i}");
            self.insert(&self.db, &name).await?;
            assert_eq!(self.named(&self.db, &name).await?, 1);
        }
        Ok(())
    }

    async fn a_write_shows_on_the_other_node(&self) -> Outcome {
        let other = connect(&var("OTHER_URL")?).await?;
        self.insert(&other, "from the other").await?;
        let deadline = Instant::now() + WITHIN;
        while self.named(&self.db, "from the other").await? == 0 {
            assert!(Instant::now() < deadline, "it never showed");
        }
        Ok(())
    }

    async fn base_path(&self) -> Outcome {
        let table = format!("{}_orders", self.t);
        let orders = connect(&format!("{}/orders", self.url)).await?;
        orders
            .execute_batch(&format!(
                "DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (id INTEGER PRIMARY KEY)"
            ))
            .await?;
        let tx = orders.transaction().await?;
        tx.execute(&format!("INSERT INTO {table} VALUES (1)"), ()).await?;
        tx.commit().await?;
        assert_eq!(count(&orders, &format!("SELECT count(*) FROM {table}")).await?, 1);
        refused(&self.db, &format!("DELETE FROM {table}"), &["no such table"]).await;
        Ok(())
    }

    async fn wrong_token(&self) -> Outcome {
        let stranger = connect_with(&self.url, "nonsense").await?;
        refused(&stranger, "DELETE FROM t", &["401", "AUTH_REQUIRED"]).await;
        Ok(())
    }

    async fn read_only_token(&self) -> Outcome {
        let t = &self.t;
        // The client's own scheme, which means TLS.
        let url = self.url.replace("https://", "libsql://");
        let db = connect_with(&url, &var("READ_TOKEN")?).await?;
        let rows = format!("SELECT count(*) FROM {t}");
        let before = count(&db, &rows).await?;
        for sql in [
            format!("INSERT INTO {t} (name) VALUES ('sneaked')"),
            format!("DELETE FROM {t}_child"),
            format!("CREATE TABLE {t}_sneaked (a)"),
        ] {
            refused(&db, &sql, &["AUTH_SCOPE"]).await;
            let batch = db.execute_transactional_batch(&sql).await;
            batch.expect_err("nor may a transaction");
        }
        assert_eq!(count(&db, &rows).await?, before);
        Ok(())
    }

    async fn reconnect(&self) -> Outcome {
        let tx = self.db.transaction().await?;
        self.insert(&tx, "lost with the node").await?;
        count(&self.db, "SELECT 1").await?;
        assert!(Command::new(var("RESTART")?).status()?.success());
        self.insert(&tx, "too late").await.expect_err("the transaction is gone");
        eventually(|| self.insert(&self.db, "after the restart")).await?;
        assert_eq!(self.named(&self.db, "after the restart").await?, 1);
        assert_eq!(self.named(&self.db, "lost with the node").await?, 0);
        Ok(())
    }

    /// One test, one line; whether it went well. A panic is a failure like any other.
    async fn report(&self, test: &str, run: impl Future<Output = Outcome>) -> bool {
        let outcome = match AssertUnwind(Box::pin(run)).await {
            Ok(ran) => ran.map_err(|error| error.to_string()),
            Err(_) => Err("it panicked (see above)".into()),
        };
        match &outcome {
            Ok(()) => println!("ok   {} {} {test}", self.client, self.place),
            Err(error) => println!("FAIL {} {} {test}: {error}", self.client, self.place),
        }
        outcome.is_ok()
    }
}

/// A future whose panic is a value.
struct AssertUnwind<F>(std::pin::Pin<Box<F>>);

impl<F: Future> Future for AssertUnwind<F> {
    type Output = std::thread::Result<F::Output>;

    fn poll(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        let inner = self.0.as_mut();
        match std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| inner.poll(cx))) {
            Ok(polled) => polled.map(Ok),
            Err(panic) => std::task::Poll::Ready(Err(panic)),
        }
    }
}

fn is_chosen(test: &str) -> bool {
    match var("ONLY") {
        Ok(only) => only.lines().any(|one| one == test),
        Err(_) => !test.ends_with("_token"),
    }
}

/// Runs those tests in their order that are chosen; whether all went well.
macro_rules! run {
    ($suite:ident: $($test:ident)*) => {{
        let mut well = true;
        $(if is_chosen(stringify!($test)) {
            well &= $suite.report(stringify!($test), $suite.$test()).await;
        })*
        well
    }};
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().expect("CLIENT WHERE URL");
    let (client, place, url) = (next(), next(), next());
    if place == "writers" {
        for url in std::env::args().skip(3) {
            let db = connect(&url).await.expect("a connection");
            for name in (0..5).map(|n| format!("{client} {url} {n}")) {
                db.execute("INSERT INTO prisma_person (name) VALUES (?)", [name]).await.unwrap();
            }
        }
        return ExitCode::SUCCESS;
    }
    let t = format!("{}_{place}", client.replace('-', "_"));
    let db = connect(&url).await.expect("a connection");
    let suite = Suite { client, place, url, t, db };
    let well = run! { suite:
        schema migration transaction rollback read_only batch blobs integers_beyond_2_53 errors
        large_result reads_its_writes a_write_shows_on_the_other_node base_path wrong_token
        read_only_token reconnect
    };
    if well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
