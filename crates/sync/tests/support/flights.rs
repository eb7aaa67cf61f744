//! Real data in a SQLite file.

use std::io::Read;
use std::path::Path;

use rusqlite::Connection;

use super::repository;

/// The tables of the flights data, so many lines of each.
pub fn load_flights(file: &Path, most: usize) {
    let mut db = Connection::open(file).unwrap();
    for (table, key) in [
        ("airlines", "carrier TEXT PRIMARY KEY"),
        ("airports", "faa TEXT PRIMARY KEY"),
        ("planes", "tailnum TEXT PRIMARY KEY"),
        ("flights", "id INTEGER PRIMARY KEY"),
    ] {
        let path = repository(&format!("data/{table}.csv.gz"));
        let mut text = String::new();
        flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap())
            .read_to_string(&mut text)
            .unwrap();
        let mut lines = csv::Reader::from_reader(text.as_bytes());
        let names: Vec<String> = lines.headers().unwrap().iter().map(str::to_owned).collect();
        let own_key = table == "flights";
        let columns = names.iter().enumerate().map(|(i, name)| match i {
            0 if !own_key => key.to_owned(),
            _ => format!("{name} {}", kind(name)),
        });
        let columns: Vec<String> =
            own_key.then(|| key.to_owned()).into_iter().chain(columns).collect();
        db.execute_batch(&format!("CREATE TABLE {table} ({})", columns.join(", "))).unwrap();
        let transaction = db.transaction().unwrap();
        {
            let places = vec!["?"; columns.len()].join(", ");
            let mut insert =
                transaction.prepare(&format!("INSERT INTO {table} VALUES ({places})")).unwrap();
            for (i, line) in lines.records().take(most).enumerate() {
                // Between two SQLite columns text is compared as it stands: in the form that comes back.
                let plain = |value: &str| match value.strip_suffix('Z') {
                    Some(moment) => moment.replace('T', " "),
                    None => value.to_owned(),
                };
                let values = line.unwrap();
                let values = values.iter().map(|v| (v != "NA" && !v.is_empty()).then(|| plain(v)));
                let id = own_key.then(|| Some((i + 1).to_string()));
                insert.execute(rusqlite::params_from_iter(id.into_iter().chain(values))).unwrap();
            }
        }
        transaction.commit().unwrap();
    }
}

fn kind(column: &str) -> &'static str {
    match column {
        "carrier" | "tailnum" | "origin" | "dest" | "name" | "tzone" | "dst" | "type"
        | "manufacturer" | "model" | "engine" => "TEXT",
        "time_hour" => "DATETIME",
        "lat" | "lon" => "REAL",
        _ => "INTEGER",
    }
}
