//! Every pair of types of SQLite, PostgreSQL and MariaDB against one rule: what is called equal can be given back.
//!
//! ```text
//!   A, a column of type s ──▶ B, a column of type t ──▶ C, a column of type s
//!                              │                         └ as A has it, by what the engine itself prints
//!                              └ or the row is refused, and would be held
//! ```
//!
//! Each table has a column for each type of B's engine, and each row a value in one of them. Which ones are tried, and
//! some that are made up, follows from a seed: `SYNCLINE_SEED=N` takes another one, and SYNCLINE_LONG=1 tries them all.

use std::collections::{BTreeMap, HashSet};

use rusqlite::Connection;
use syncline_base::change::Value;
use syncline_base::error::Kind;
use syncline_sync::endpoint::agree::{Agreement, Wishes, agree};
use syncline_sync::endpoint::{Batch, Endpoint, Engine, Key, Plan, Range, Row, Table};

use super::{Access, opened};
use crate::support::{Random, is_long, mariadb, postgres, scenario_size, seed_asked_for};

/// A type, and values of it as SQL writes them.
#[derive(Clone, Copy)]
struct Held {
    declared: &'static str,
    writes: Writes,
    samples: &'static [Sample],
}

/// How a type writes a value.
#[derive(Clone, Copy, PartialEq)]
enum Writes {
    /// As it came.
    Verbatim,
    /// With the digits that count, among numbers.
    Number,
    /// In its own way, whatever the other type is: moments, documents, truth.
    Itself,
}

/// A value, and how it comes back where one of the two types writes it in another way.
type Sample = (&'static str, &'static str);

const fn held(declared: &'static str, samples: &'static [Sample]) -> Held {
    Held { declared, writes: Writes::Verbatim, samples }
}

const fn number(declared: &'static str, samples: &'static [Sample]) -> Held {
    Held { declared, writes: Writes::Number, samples }
}

const fn spelled(declared: &'static str, samples: &'static [Sample]) -> Held {
    Held { declared, writes: Writes::Itself, samples }
}

const TEXTS: &[Sample] = &[
    ("'01234'", ""),
    ("'1234'", ""),
    ("'1.10'", "1.1"),
    ("'yes'", ""),
    ("'t'", "1"),
    ("''", ""),
    ("'ab  '", "ab"),
    ("'2024-05-06'", "2024-05-06 00:00:00"),
    ("'2024-05-06T09:08:09+02:00'", "2024-05-06 07:08:09"),
    ("'2024-05-06 07:08:09'", ""),
    ("'07:08:09.1234567'", ""),
    ("'6BA7B810-9DAD-11D1-80B4-00C04FD430C8'", "6ba7b810-9dad-11d1-80b4-00c04fd430c8"),
    (r#"'{"b": 1, "a": 2}'"#, r#"{"a":2,"b":1}"#),
    (r#"'{"z": 1, "a": 1, "z": 2}'"#, ""),
];

const DOCUMENTS: &[Sample] = &[
    (r#"'{"z": 1, "a": 1.0, "z": 2}'"#, ""),
    (r#"'{"b": 1.50, "a": [2]}'"#, r#"{"a":[2],"b":1.5}"#),
];

const SQLITE: &[Held] = &[
    held(
        "",
        &[
            ("1234", ""),
            ("'01234'", ""),
            ("'1.10'", "1.1"),
            ("1.5", ""),
            ("'x'", ""),
            ("x'00ff'", ""),
        ],
    ),
    number("INTEGER", &[("5", ""), ("9007199254740993", ""), ("'x'", ""), ("1.5", "")]),
    number("REAL", &[("0.1", ""), ("4.35 + 0.10", "4.45"), ("1e300", ""), ("3", "")]),
    number("NUMERIC", &[("1627303906.1224563", ""), ("12", ""), ("0.1", "")]),
    number("DECIMAL(10,2)", &[("4.35 + 0.10", "4.45"), ("1.5", ""), ("4.456", "")]),
    held("TEXT", TEXTS),
    held("BLOB", &[("x'6162'", ""), ("x'00ff'", "")]),
    spelled("BOOLEAN", &[("0", ""), ("1", ""), ("5", ""), ("'true'", "1")]),
    spelled(
        "DATE",
        &[
            ("'2024-05-06'", "2024-05-06 00:00:00"),
            ("'2024-05-06 07:08:09'", ""),
            ("'2024-05-07 00:00:00'", "2024-05-07"),
            ("20240506", ""),
        ],
    ),
    spelled(
        "DATETIME",
        &[
            ("'2024-10-27 02:30:00+02:00'", "2024-10-27 00:30:00"),
            ("'2024-05-06T07:08:09.123456Z'", "2024-05-06 07:08:09.123456"),
            ("'2024-05-06 07:08:09.123456789'", ""),
            ("'2024-01-01'", "2024-01-01 00:00:00"),
            ("1700000000000", ""),
        ],
    ),
    spelled(
        "TIME",
        &[
            ("'07:08:09'", ""),
            ("'2000-01-01 07:08:10'", "07:08:10"),
            ("'07:08'", "07:08:00"),
            ("'2024-05-06 07:08:09'", ""),
        ],
    ),
    held("JSON", DOCUMENTS),
];

const POSTGRES: &[Held] = &[
    number("int", &[("0", ""), ("1", ""), ("-1234", "")]),
    number("bigint", &[("9007199254740993", ""), ("5", "")]),
    number("real", &[("0.1", ""), ("4.45", ""), ("16777216", "")]),
    number("float8", &[("0.1", ""), ("4.449999999999999", "4.45"), ("1e300", ""), ("1e15", "")]),
    number("numeric", &[("1.10", "1.1"), ("98765432101234.5678", ""), ("5", "")]),
    number("numeric(10,2)", &[("4.45", ""), ("1.50", ""), ("7", "")]),
    held("text", TEXTS),
    spelled("char(8)", &[("'ab'", ""), ("'012'", "")]),
    held("bytea", &[(r"'\x6162'", ""), (r"'\x00ff'", "")]),
    spelled("boolean", &[("true", ""), ("false", "")]),
    spelled("date", &[("'2024-05-06'", ""), ("'infinity'", "")]),
    spelled("timestamp", &[("'2024-05-06 07:08:09.123456'", ""), ("'2024-05-06'", "")]),
    spelled("timestamp(0)", &[("'2024-05-06 07:08:09'", "")]),
    spelled("timestamptz", &[("'2024-05-06 07:08:09.5+00'", ""), ("'2024-05-06 23:00-05'", "")]),
    spelled("time", &[("'07:08:09.5'", ""), ("'23:59:59'", "")]),
    spelled("uuid", &[("'6ba7b810-9dad-11d1-80b4-00c04fd430c8'", "")]),
    held("json", DOCUMENTS),
    spelled("jsonb", &[(r#"'{"b": 1, "a": [2]}'"#, ""), ("'[1.50]'", "[1.5]")]),
];

const MARIADB: &[Held] = &[
    number("int", &[("0", ""), ("1", ""), ("-1234", "")]),
    number("bigint unsigned", &[("18446744073709551615", ""), ("5", "")]),
    number("float", &[("0.1", ""), ("4.45", "")]),
    number("double", &[("0.1", ""), ("4.449999999999999", "4.45"), ("1e15", "")]),
    number("decimal(10,2)", &[("4.45", ""), ("1.50", ""), ("7", "")]),
    held("varchar(60)", TEXTS),
    spelled("char(8)", &[("'ab'", ""), ("'012'", "")]),
    held("varbinary(60)", &[("x'6162'", ""), ("x'0062'", "")]),
    spelled("tinyint(1)", &[("0", ""), ("1", ""), ("5", "")]),
    spelled("date", &[("'2024-05-06'", "")]),
    spelled("datetime", &[("'2024-05-06 07:08:09'", ""), ("'2024-05-06'", "")]),
    spelled("datetime(6)", &[("'2024-05-06 07:08:09.123456'", "")]),
    spelled("timestamp(6)", &[("'2024-05-06 07:08:09.5'", "")]),
    spelled("time", &[("'07:08:09'", ""), ("'-101:02:03'", "")]),
    held("json", DOCUMENTS),
    spelled("uuid", &[("'6ba7b810-9dad-11d1-80b4-00c04fd430c8'", "")]),
];

/// The types of the server that is there: MySQL keeps documents in a form of its own, and has no type for UUIDs.
fn types_of_mysql() -> &'static [Held] {
    if !mariadb::is_mysql() {
        return MARIADB;
    }
    let is_shared = |held: &&Held| !matches!(held.declared, "json" | "uuid");
    let mut types: Vec<Held> = MARIADB.iter().filter(is_shared).copied().collect();
    types.push(spelled("json", &[(r#"'{"b": 1, "a": [2]}'"#, ""), ("'[1.50]'", "")]));
    types.leak()
}

/// A database for tables of the test.
struct Side {
    types: &'static [Held],
    address: String,
    endpoint: Box<dyn Endpoint>,
}

impl Side {
    fn new(types: &'static [Held], address: &str) -> Side {
        let (endpoint, address) = (opened(address, Access::Write), address.to_owned());
        let side = Side { types, endpoint, address };
        // Nothing here has to survive anything.
        match side.endpoint.engine() {
            Engine::Sqlite => {}
            Engine::Postgres => {
                let name = side.name();
                side.sql(&format!("ALTER DATABASE {name} SET synchronous_commit = off"));
            }
            Engine::Mysql => {
                // Tests of durability crash a server of their own.
                side.sql("SET GLOBAL innodb_flush_log_at_trx_commit = 0");
            }
        }
        side
    }

    fn name(&self) -> &str {
        self.address.rsplit('/').next().unwrap()
    }

    /// What the engine's own client prints.
    fn sql(&self, sql: &str) -> String {
        match self.endpoint.engine() {
            Engine::Sqlite => {
                Connection::open(&self.address).unwrap().execute_batch(sql).unwrap();
                String::new()
            }
            Engine::Postgres => postgres::Server::get().unwrap().sql(self.name(), sql),
            Engine::Mysql => mariadb::Server::get().unwrap().sql(self.name(), sql),
        }
    }

    /// The value of each row, by its id, without asking the program.
    fn printed(&self, table: &str, columns: usize) -> BTreeMap<i64, String> {
        let columns: Vec<String> = (0..columns).map(|i| format!("v{i}")).collect();
        let select = format!("SELECT id, coalesce({}, NULL) FROM {table}", columns.join(", "));
        if self.endpoint.engine() == Engine::Sqlite {
            let file = Connection::open(&self.address).unwrap();
            let mut select = file.prepare(&select).unwrap();
            let pair = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, written(row.get(1)?)));
            return select.query_map([], pair).unwrap().map(Result::unwrap).collect();
        }
        let printed = self.sql(&select);
        let pair = |line: &str| {
            let (id, value) = line.split_once(['|', '\t']).unwrap();
            (id.parse().unwrap(), value.to_owned())
        };
        printed.lines().map(pair).collect()
    }

    /// Makes the table anew, with a column of each of these types; gives how it is described.
    fn make(&mut self, types: impl Iterator<Item = &'static str>, fill: &str) -> Table {
        let columns = types.enumerate().map(|(i, declared)| format!(", v{i} {declared} NULL"));
        let columns: String = columns.collect();
        self.sql(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id bigint PRIMARY KEY{columns}); BEGIN; {fill} COMMIT"
        ));
        self.endpoint = opened(&self.address, Access::Write);
        self.endpoint.tables().unwrap().remove(0)
    }
}

fn written(value: rusqlite::types::Value) -> String {
    use rusqlite::types::Value::*;
    match value {
        Null => "NULL".into(),
        Integer(i) => i.to_string(),
        Real(r) => r.to_string(),
        Text(text) => text,
        Blob(blob) => String::from_utf8(blob).unwrap_or_else(|error| format!("{error:?}")),
    }
}

/// A decimal with up to 17 digits, and no zero that says nothing.
fn decimal(random: &mut Random) -> String {
    let (whole, fraction) = (random.below(8), random.below(9));
    let mut digits = |n: u64| (0..n).map(|_| random.below(10).to_string()).collect::<String>();
    let (whole, fraction) = (digits(whole), digits(fraction));
    format!("{}{whole}.{fraction}{}", 1 + random.below(9), 1 + random.below(9))
}

/// One value that is tried: in which column, how SQL writes it, and how it may come back.
struct Tried {
    column: usize,
    literal: String,
    spelling: &'static str,
}

/// A value for each column of B, and one of each type for the column of its own type; in the long version all of them,
/// and more that are made up.
fn tried(source: &Held, targets: &[Held], random: &mut Random) -> Vec<Tried> {
    let is_long = is_long();
    let (mut all, samples) = (Vec::new(), source.samples);
    for (column, target) in targets.iter().enumerate() {
        let one = random.below(samples.len());
        let is_whole = is_long || target.declared == source.declared;
        let chosen = if is_whole { samples } else { &samples[one..=one] };
        all.extend(chosen.iter().map(|(literal, spelling)| Tried {
            column,
            literal: (*literal).into(),
            spelling,
        }));
        let is_double =
            ["REAL", "NUMERIC", "float8", "numeric", "double"].contains(&source.declared);
        let made_up = if is_long { 20 } else { 1 };
        all.extend((0..made_up).filter(|_| is_double).map(|_| Tried {
            column,
            literal: decimal(random),
            spelling: "",
        }));
    }
    all
}

/// How the columns that can be compared are.
fn agreed(a: (Engine, &Table), b: (Engine, &Table), columns: &[usize]) -> Option<Agreement> {
    let columns = Some(columns.iter().map(|i| format!("v{i}")).collect());
    agree(a, b, &Wishes { columns, ..Wishes::default() }).ok()
}

fn all(endpoint: &mut dyn Endpoint, plan: &Plan) -> Vec<(Key, Row)> {
    let mut rows = Vec::new();
    let mut take = |key: &[u8], row: &[u8]| {
        rows.push((key.to_vec(), row.to_vec()));
        Ok(())
    };
    endpoint.read(plan, &[Range::ALL], &mut take).unwrap();
    rows
}

fn id(plan: &Plan, row: &[u8]) -> i64 {
    match plan.values(row).unwrap()[0] {
        Value::Integer(id) => id,
        ref other => panic!("{other:?}"),
    }
}

/// Whether a value came back as what it was.
fn is_back(tried: &Tried, was: &str, is: &str, types: [&Held; 2]) -> bool {
    let [source, target] = types;
    // A column of SQLite without a type takes a number as a number.
    let takes_number = target.writes == Writes::Number || target.declared.is_empty();
    let both_numbers = source.writes == Writes::Number && takes_number;
    let may_be_rewritten = both_numbers || types.iter().any(|held| held.writes == Writes::Itself);
    // Arithmetic left these digits; no program wrote them.
    let is_noise = || {
        let [was, is] = [was, is].map(|text| text.parse::<f64>().unwrap_or(f64::NAN));
        both_numbers
            && types.iter().any(|held| held.declared.contains("(10,2)"))
            && (was - is).abs() < 1e-9
    };
    was == is || may_be_rewritten && is == tried.spelling || is_noise()
}

/// The rows as SQL: a value in one of the columns of each.
fn filling(tried: &[Tried]) -> String {
    let row = |(id, tried): (usize, &Tried)| {
        format!("INSERT INTO t (id, v{}) VALUES ({id}, {});", tried.column, tried.literal)
    };
    tried.iter().enumerate().map(row).collect()
}

/// Puts rows one by one; gives those that were taken.
fn taken(endpoint: &mut dyn Endpoint, plan: &Plan, rows: Vec<(Key, Row)>) -> HashSet<(Key, Row)> {
    let is_taken = |row: &(Key, Row)| {
        let puts = std::slice::from_ref(row);
        let applied = endpoint.apply(&Batch { plan, puts, deletes: &[], state: &[] });
        let refused = applied.as_ref().err();
        assert!(refused.is_none_or(|error| error.kind() == Kind::Invalid), "{refused:?}");
        applied.is_ok()
    };
    rows.into_iter().filter(is_taken).collect()
}

/// Sends the values of one type to all types of B, and from there back.
fn there_and_back([a, b, c]: [&mut Side; 3], at: usize, random: &mut Random) {
    let (source, targets) = (&a.types[at], b.types);
    let tried = tried(source, targets, random);
    let sources = || targets.iter().map(|_| source.declared);
    let of_a = (a.endpoint.engine(), &a.make(sources(), &filling(&tried)));
    let of_b = (b.endpoint.engine(), &b.make(targets.iter().map(|target| target.declared), ""));
    let of_c = (c.endpoint.engine(), &c.make(sources(), ""));
    let comparable: Vec<usize> =
        (0..targets.len()).filter(|i| agreed(of_a, of_b, &[*i]).is_some()).collect();
    let there = agreed(of_a, of_b, &comparable).unwrap();
    let back = agreed(of_b, of_c, &comparable).unwrap();
    let says = |id: i64| {
        let tried = &tried[id as usize];
        let target = &targets[tried.column];
        format!("{} as {:?} to {:?}", tried.literal, source.declared, target.declared)
    };

    let mut rows = all(a.endpoint.as_mut(), &there.a);
    rows.retain(|row| comparable.contains(&tried[id(&there.a, &row.1) as usize].column));
    let arrived = taken(b.endpoint.as_mut(), &there.b, rows);
    let kept = all(b.endpoint.as_mut(), &there.b);
    for row in &kept {
        let value = || there.b.values(&row.1).unwrap();
        assert!(arrived.contains(row), "{} is {:?}", says(id(&there.b, &row.1)), value());
    }
    assert_eq!(kept.len(), arrived.len());

    let kept = all(b.endpoint.as_mut(), &back.a);
    let returned = taken(c.endpoint.as_mut(), &back.b, kept.clone());
    if let Some((_, row)) = kept.iter().find(|row| !returned.contains(row)) {
        panic!("{}: it does not go back", says(id(&back.a, row)));
    }
    let (was, is) = (a.printed("t", targets.len()), c.printed("t", targets.len()));
    for (id, is) in &is {
        let tried = &tried[*id as usize];
        let types = [source, &targets[tried.column]];
        assert!(
            is_back(tried, &was[id], is, types),
            "{}: {} came back as {is}",
            says(*id),
            was[id]
        );
    }
    // Some arrive in every case, and all of them in a column of their own type.
    assert!(!is.is_empty(), "nothing of {:?} arrives anywhere", source.declared);
    let is_own = |column: usize| of_a.0 == of_b.0 && targets[column].declared == source.declared;
    let lost = (0..).zip(&tried).find(|(id, tried)| is_own(tried.column) && !is.contains_key(id));
    assert!(lost.is_none(), "{}", says(lost.unwrap().0));
}

fn seed() -> u64 {
    seed_asked_for().unwrap_or(1)
}

/// All types of one engine, in two databases, to all types of another.
fn between(a: [&str; 2], b: &str, types: [&'static [Held]; 2]) {
    let [mut a, mut c] = a.map(|address| Side::new(types[0], address));
    let mut b = Side::new(types[1], b);
    let mut random = Random::new(seed());
    for at in (0..types[0].len()).step_by(scenario_size(5, 1, 1)) {
        there_and_back([&mut a, &mut b, &mut c], at, &mut random);
    }
}

fn files() -> (tempfile::TempDir, [String; 2]) {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name).to_str().unwrap().to_owned();
    let paths = [path("one.db"), path("other.db")];
    (dir, paths)
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn between_sqlite_and_postgresql() {
    let Some(server) = postgres::Server::get() else { return };
    let ((_dir, [one, other]), [x, y]) = (files(), [server.database(), server.database()]);
    between([&one, &other], &x, [SQLITE, POSTGRES]);
    between([&x, &y], &one, [POSTGRES, SQLITE]);
}

#[test]
fn between_two_postgresql() {
    let Some(server) = postgres::Server::get() else { return };
    let [x, y, z] = [(); 3].map(|()| server.database());
    between([&x, &y], &z, [POSTGRES, POSTGRES]);
}

#[cfg(feature = "mysql")]
#[test]
#[ignore = "it is a slow variant of its neighbour: ./test --ci"]
fn between_mariadb_and_the_others() {
    let Some(server) = mariadb::Server::get() else { return };
    let mysql = types_of_mysql();
    let ((_dir, [one, other]), [x, y, z]) = (files(), [(); 3].map(|()| server.database()));
    between([&one, &other], &x, [SQLITE, mysql]);
    between([&x, &y], &one, [mysql, SQLITE]);
    between([&x, &y], &z, [mysql, mysql]);
    let Some(server) = postgres::Server::get() else { return };
    let [p, q] = [(); 2].map(|()| server.database());
    between([&x, &y], &p, [mysql, POSTGRES]);
    between([&p, &q], &x, [POSTGRES, mysql]);
}
