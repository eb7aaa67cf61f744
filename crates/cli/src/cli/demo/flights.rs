//! The data: flights from New York City in 2013 (see `data/README.md`), and a trickle of writes.
//!
//! The rows are loaded through the ordinary HTTP API. Each request carries a chunk as one JSON argument, which
//! `json_each` expands in a single statement. The trickle uses `random()` and the clock to show that copies stay equal,
//! because rows are shipped and not statements.

use std::io::Read;

use syncline_api::client::{Rows, SqlError, Stream};
use syncline_base::change::Value;

use super::super::exit::{Exit, Failure};

/// Rows in one request.
const CHUNK: usize = 2_000;

struct DemoTable {
    name: &'static str,
    columns: &'static str,
    csv: &'static [u8],
}

const TABLES: &[DemoTable] = &[
    DemoTable {
        name: "airlines",
        columns: "carrier TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL",
        csv: include_bytes!("../../../embedded/airlines.csv.gz"),
    },
    DemoTable {
        name: "airports",
        columns: "faa TEXT PRIMARY KEY NOT NULL, name TEXT, lat REAL, lon REAL, alt INTEGER, \
                  tz INTEGER, dst TEXT, tzone TEXT",
        csv: include_bytes!("../../../embedded/airports.csv.gz"),
    },
    DemoTable {
        name: "planes",
        columns: "tailnum TEXT PRIMARY KEY NOT NULL, year INTEGER, type TEXT, manufacturer TEXT, \
                  model TEXT, engines INTEGER, seats INTEGER, speed INTEGER, engine TEXT",
        csv: include_bytes!("../../../embedded/planes.csv.gz"),
    },
    DemoTable {
        name: "weather",
        columns: "origin TEXT, year INTEGER, month INTEGER, day INTEGER, hour INTEGER, temp REAL, \
                  dewp REAL, humid REAL, wind_dir INTEGER, wind_speed REAL, wind_gust REAL, \
                  precip REAL, pressure REAL, visib REAL, time_hour TEXT",
        csv: include_bytes!("../../../embedded/weather.csv.gz"),
    },
];

const SIGHTINGS: &str = "CREATE TABLE sightings (id INTEGER PRIMARY KEY, tailnum TEXT NOT NULL, \
                         airport TEXT NOT NULL, seen_at TEXT NOT NULL)";

/// What the trickle writes, in turn.
const TRICKLE: &[&str] = &[
    SEEN,
    SEEN,
    SEEN,
    "UPDATE weather SET temp = round(temp + random() % 10 / 10.0, 2) \
     WHERE rowid = abs(random()) % 26115 + 1",
    SEEN,
    "DELETE FROM sightings WHERE id % 7 = abs(random()) % 7 AND id < (SELECT max(id) FROM sightings) - 500",
];

const SEEN: &str = "INSERT INTO sightings (tailnum, airport, seen_at) SELECT \
    (SELECT tailnum FROM planes WHERE rowid = abs(random()) % 3322 + 1), \
    (SELECT faa FROM airports WHERE rowid = abs(random()) % 1458 + 1), \
    strftime('%Y-%m-%dT%H:%M:%fZ', 'now')";

/// Creates the tables and loads them; returns the number of rows.
pub(crate) async fn load(stream: &mut Stream) -> Result<usize, Failure> {
    let mut total = 0;
    for table in TABLES {
        execute(stream, &format!("CREATE TABLE {} ({})", table.name, table.columns), &[]).await?;
        let rows = table.rows()?;
        for chunk in rows.chunks(CHUNK) {
            let json = Value::Text(serde_json::Value::from(chunk.to_vec()).to_string());
            execute(stream, &table.insert(), &[json]).await?;
        }
        total += rows.len();
    }
    execute(stream, SIGHTINGS, &[]).await?;
    Ok(total)
}

/// The same in a plain SQLite database.
pub(crate) fn load_into(sqlite: &rusqlite::Connection) -> Result<usize, Failure> {
    let mut total = 0;
    for table in TABLES {
        let create = format!("CREATE TABLE {} ({})", table.name, table.columns);
        sqlite.execute_batch(&create).map_err(sqlite_failed)?;
        let json = serde_json::Value::from(table.rows()?).to_string();
        total += sqlite.execute(&table.insert(), [json]).map_err(sqlite_failed)?;
    }
    sqlite.execute_batch(SIGHTINGS).map_err(sqlite_failed)?;
    Ok(total)
}

pub(crate) fn sqlite_failed(error: rusqlite::Error) -> Failure {
    Failure::new(Exit::No, syncline_base::codes::DEMO_FAILED, &error.to_string(), "")
}

pub(crate) fn trickle_sql(n: usize) -> &'static str {
    TRICKLE[n % TRICKLE.len()]
}

/// Runs the `n`-th write of the trickle. Returns false if another client kept the writer busy.
pub(crate) async fn trickle(stream: &mut Stream, n: usize) -> Result<bool, Failure> {
    let sql = trickle_sql(n);
    written(sql, stream.execute(sql, &[]).await?)
}

fn written(sql: &str, answer: Result<Rows, SqlError>) -> Result<bool, Failure> {
    match answer {
        Ok(_) => Ok(true),
        Err(error) if error.is_busy() => Ok(false),
        Err(error) => Err(refused(sql, &error)),
    }
}

async fn execute(stream: &mut Stream, sql: &str, args: &[Value]) -> Result<Rows, Failure> {
    stream.execute(sql, args).await?.map_err(|error| refused(sql, &error))
}

fn refused(sql: &str, error: &SqlError) -> Failure {
    let start: String = sql.chars().take(60).collect();
    let message = format!("{}: {start}…", error.message);
    Failure::new(Exit::No, &error.code, &message, error.hint.as_deref().unwrap_or_default())
}

impl DemoTable {
    /// Each row as a JSON array of texts and nulls; the columns' affinity makes numbers of them.
    fn rows(&self) -> Result<Vec<serde_json::Value>, Failure> {
        let mut text = String::new();
        flate2::read::GzDecoder::new(self.csv).read_to_string(&mut text)?;
        let mut reader = csv::Reader::from_reader(text.as_bytes());
        let cell = |cell: &str| if cell == "NA" { None } else { Some(cell.to_string()) };
        let row = |record: csv::Result<csv::StringRecord>| -> Result<serde_json::Value, Failure> {
            let record = record.map_err(|e| Failure::from(std::io::Error::other(e)))?;
            Ok(record.iter().map(cell).collect::<Vec<_>>().into())
        };
        reader.records().map(row).collect()
    }

    /// One statement for any number of rows.
    fn insert(&self) -> String {
        let columns = self.columns.split(',').count();
        let cells: Vec<String> = (0..columns).map(|i| format!("value ->> {i}")).collect();
        format!("INSERT INTO {} SELECT {} FROM json_each(?)", self.name, cells.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A user's long transaction on the writer must not end the demo.
    #[test]
    fn a_write_that_others_keep_out_is_left_out() {
        let answer = |code: &str| {
            let (code, message) = (code.to_owned(), "no".to_owned());
            Err(SqlError { code, extended_code: None, message, hint: None })
        };
        assert!(written("", Ok(Rows::default())).unwrap());
        assert!(!written("", answer("SQLITE_BUSY")).unwrap());
        assert!(written("", answer("SQLITE_ERROR")).is_err());
    }

    /// The files, the tables and the statements belong together: plain SQLite takes them all.
    #[test]
    fn the_data_loads_and_the_trickle_runs_on_plain_sqlite() {
        let sqlite = rusqlite::Connection::open_in_memory().unwrap();
        let expected =
            [("airlines", 16), ("airports", 1_458), ("planes", 3_322), ("weather", 26_115)];
        for (table, (name, rows)) in TABLES.iter().zip(expected) {
            sqlite
                .execute_batch(&format!("CREATE TABLE {} ({})", table.name, table.columns))
                .unwrap();
            let json = serde_json::Value::from(table.rows().unwrap()).to_string();
            assert_eq!(sqlite.execute(&table.insert(), [json]).unwrap(), rows, "{name}");
            assert_eq!(table.name, name);
        }
        let query = |sql: &str| sqlite.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap();
        assert_eq!(query("SELECT count(*) FROM planes WHERE speed IS NULL"), 3_299);
        assert_eq!(query("SELECT count(*) FROM weather WHERE typeof(temp) = 'real'"), 26_114);
        sqlite.execute_batch(SIGHTINGS).unwrap();
        for sql in TRICKLE {
            sqlite.execute_batch(sql).unwrap();
        }
        assert_eq!(query("SELECT count(*) FROM sightings"), 4);
    }
}
