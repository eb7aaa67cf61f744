//! The writers `a`, `b` and `c` in this process, each with a clock of its own.

use std::ops::Index;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::SeqCst;

use syncline_base::change::{Clock, Position, SystemClock, Timestamp, Value};
use syncline_engine::{DatabaseOptions, RequestOptions, WritersOptions, WritersStatus};
use syncline_protocol::merge::Rules;
use syncline_transport::queue::TopicKind;

use super::brokers::TestBroker;
use super::hosted::Hosted;
use super::liar::Liar;
use super::{PATIENCE, retry, wait_until};

pub const A: usize = 0;
pub const B: usize = 1;
pub const C: usize = 2;
pub const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

const SCHEMA: &str = "
    CREATE TABLE customers (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, mail TEXT COLLATE NOCASE UNIQUE,
        stock INT DEFAULT 10 CHECK (stock >= 0), price REAL, note TEXT, cart TEXT DEFAULT '{}');
    CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, customer INT REFERENCES Customers ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE hits (page TEXT PRIMARY KEY, n INT) WITHOUT ROWID";
const START: &str = "BEGIN; DELETE FROM customers; DELETE FROM hits;
    INSERT INTO customers (id, name, mail) VALUES (1, 'one', 'x'), (2, 'two', 'y'); INSERT INTO orders VALUES (1, 1); COMMIT";
const RULES: [(&str, &str); 5] = [
    ("customers.stock", "sum"),
    ("Customers.Price", "min"),
    ("customers.note", "versions"),
    ("customers.cart", "json_patch(older, newer)"),
    ("hits.n", "sum"),
];

/// Ahead by so many seconds.
#[derive(Default)]
pub struct ShiftedClock(pub AtomicI64);

impl Clock for ShiftedClock {
    fn now(&self) -> Timestamp {
        Timestamp(SystemClock.now().0.saturating_add_signed(self.0.load(SeqCst) * 1_000_000))
    }
}

pub struct Writers {
    pub all: Vec<Hosted>,
    pub clocks: Vec<Arc<ShiftedClock>>,
    pub queue: Liar,
    _broker: Option<TestBroker>,
}

impl Index<usize> for Writers {
    type Output = Hosted;

    fn index(&self, writer: usize) -> &Hosted {
        &self.all[writer]
    }
}

impl Writers {
    pub fn none() -> Writers {
        let broker = TestBroker::start("node").unwrap();
        Writers {
            queue: Liar::new(&broker.url, "shop", TopicKind::Writes),
            _broker: Some(broker),
            all: Vec::new(),
            clocks: Vec::new(),
        }
    }

    pub fn start() -> Writers {
        Writers::start_with(|_| ())
    }

    pub fn start_with(more_rules: fn(&mut Rules)) -> Writers {
        Writers::none().with_shop(more_rules)
    }

    pub fn on(url: &str) -> Writers {
        Writers {
            queue: Liar::new(url, "shop", TopicKind::Writes),
            _broker: None,
            all: Vec::new(),
            clocks: Vec::new(),
        }
        .with_shop(|_| ())
    }

    fn with_shop(mut self, more_rules: fn(&mut Rules)) -> Writers {
        for _ in 0..3 {
            self.add(|options| {
                more_rules(&mut options.replication.writers.as_mut().unwrap().rules)
            });
        }
        self[A].sql(SCHEMA);
        self.reset();
        self.wait_equal();
        self
    }

    pub fn add(&mut self, adjust: impl FnOnce(&mut DatabaseOptions)) {
        let clock = Arc::new(ShiftedClock::default());
        let rules = Rules {
            columns: RULES.map(|(column, rule)| (column.into(), rule.into())).into(),
            ..Rules::default()
        };
        self.all.push(Hosted::start(NAMES[self.all.len()], "shop", &self.queue, |options| {
            options.replication.writers =
                Some(WritersOptions { schema_writer: Some("a".into()), rules, name: None });
            (options.clock, options.limits.busy_timeout) = (clock.clone(), PATIENCE);
            adjust(options);
        }));
        self.clocks.push(clock);
    }

    /// Customers 1 and 2 with the mails x and y, an order of customer 1, and nothing held.
    pub fn reset(&self) {
        self[A].held_list().unwrap().iter().for_each(|held| self[A].held_discard(held.id).unwrap());
        self[A].sql(START);
        self.wait_merged();
    }

    pub fn status(&self, writer: usize) -> WritersStatus {
        self[writer].status().writers.unwrap()
    }

    /// The rows of a query, as `1 one, 2 two`.
    pub fn text(&self, writer: usize, sql: &str) -> String {
        let cell = |value: &Value| match value {
            Value::Text(text) => text.clone(),
            Value::Integer(number) => number.to_string(),
            other => format!("{other:?}"),
        };
        let rows = self[writer].rows(sql).unwrap_or_else(|error| vec![vec![Value::Text(error)]]);
        rows.iter()
            .map(|row| row.iter().map(cell).collect::<Vec<_>>().join(" "))
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub fn refusal(&self, writer: usize, sql: &str) -> String {
        self[writer].try_sql(sql, &RequestOptions::default()).expect_err(sql).to_string()
    }

    #[track_caller]
    pub fn wait_confirmed(&self, writer: usize) {
        let (node, head) = (&self[writer], self[writer].position());
        wait_until("it is confirmed", || {
            node.confirmation(head).unwrap() != Some(syncline_engine::Confirmation::Unconfirmed)
        });
    }

    /// Until all have merged the same, and have the same schema, rows, conflicts and held transactions.
    #[track_caller]
    pub fn wait_merged(&self) {
        (0..self.all.len()).for_each(|writer| self.wait_confirmed(writer));
        let content = |writer: usize| {
            // After a stream has lost its tail, writers may differ in the conflicts that expire.
            let tables = self.text(writer, "SELECT name FROM syncline_tables ORDER BY 1")
                + ", (SELECT * FROM syncline_version WHERE key >= 0), syncline_discarded";
            let rows: Vec<_> = tables
                .split(", ")
                .map(|table| self.text(writer, &format!("SELECT * FROM {table} ORDER BY 1, 2")))
                .collect();
            (
                self.status(writer).merged,
                self.text(
                    writer,
                    "SELECT sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY 1",
                ),
                rows,
                // Of two broken constraints, each writer's reason may name another.
                self.text(writer, "SELECT key FROM syncline_rejected"),
            )
        };
        retry("all are equal", || {
            let (first, mut others) = (content(A), (1..self.all.len()).map(content));
            others.find(|other| *other != first).map_or(Ok(()), |other| {
                Err(format!("{:.2000}\n{:.2000}", format!("{first:?}"), format!("{other:?}")))
            })
        });
        assert_eq!(self.text(A, "PRAGMA foreign_key_check"), "");
    }

    /// Also until all say so.
    #[track_caller]
    pub fn wait_equal(&self) {
        self.wait_merged();
        let count = self.all.len();
        wait_until("all say that they are equal", || {
            (0..count).map(|it| self.status(it)).all(|it| it.equal && it.others.len() + 1 >= count)
        });
    }

    /// Writes in this order in time while `late` is cut off, so that its transactions come last in the stream.
    #[track_caller]
    pub fn race(&self, late: usize, writes: &[(usize, &str)]) -> Vec<Position> {
        self.queue.lies().cut_off = vec![NAMES[late]];
        let receipts =
            writes.iter().map(|(writer, sql)| self[*writer].sql(sql).expect(sql)).collect();
        (0..3).filter(|writer| *writer != late).for_each(|writer| self.wait_confirmed(writer));
        self.queue.lies().cut_off.clear();
        self.wait_merged();
        receipts
    }

    pub fn reloads(&self) -> u64 {
        self.all.iter().flat_map(|writer| writer.status().healed).sum()
    }
}
