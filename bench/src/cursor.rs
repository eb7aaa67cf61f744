//! A million rows through a cursor over HTTP, beside rusqlite reading the same rows of the same file.
//!
//! Ours makes JSON of them and sends it over TCP, to a client that only counts lines; the baseline looks at each value.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Instant;

use crate::node::Node;
use crate::table::{Row, count, median, per_second};
use crate::{Result, Settings, workload};

/// How much.
#[derive(clap::Args)]
pub struct Args {
    /// Rows of the result.
    #[arg(long, default_value_t = 1_000_000)]
    rows: u64,
}

const SELECT: &str = "SELECT id, client, body FROM bench";
const CONFIG: &str = "[node]\nname = \"w\"\n[limits]\nstatement = \"10m\"\n[databases.main]\n\
    default = true\npreset = \"readers\"\nrole = \"writer\"\nbacking = \"sqlite:main.db\"\n";

/// The `cursor` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let dir = settings.fresh_dir()?;
    let node = Node::start(settings, dir.path(), Some(CONFIG))?;
    node.sql(&[workload::CREATE, &workload::series(args.rows)])?;
    node.process.terminate()?;
    // A fresh process: what filling the table took is not the cursor's.
    let node = Node::start(settings, dir.path(), Some(CONFIG))?;
    let before = node.process.memory("VmHWM")?;
    let (mut ours, mut base, mut bytes) = (Vec::new(), Vec::new(), 0);
    for _ in 0..settings.runs {
        let (rate, received) = streamed(node.address, args.rows)?;
        ours.push(rate);
        bytes = received;
        base.push(plain(&dir.path().join("main.db"), args.rows)?);
    }
    let peak = node.process.memory("VmHWM")?;
    node.process.terminate()?;
    let (ours, base) = (median(&ours), median(&base));
    let row = Row {
        what: format!("cursor: {} rows over HTTP", count(args.rows as f64)),
        ours: format!("{} rows", per_second(ours)),
        baseline: format!("{} rows rusqlite, reading", per_second(base)),
        ratio: Some(ours / base),
        notes: format!(
            "peak memory of the node {peak:.0} MiB, {before:.0} MiB before; {:.0} MiB of JSON",
            bytes as f64 / f64::from(1 << 20)
        ),
    };
    row.publish(settings)
}

/// Rows a second, and bytes in all.
fn streamed(address: SocketAddr, rows: u64) -> Result<(f64, usize)> {
    let body = format!(r#"{{"baton":null,"batch":{{"steps":[{{"stmt":{{"sql":"{SELECT}"}}}}]}}}}"#);
    let request = format!(
        "POST /v3/cursor HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(address)?;
    let started = Instant::now();
    stream.write_all(request.as_bytes())?;
    let (mut chunk, mut lines, mut bytes, mut last) = (vec![0; 256 << 10], 0, 0, 0);
    loop {
        let n = stream.read(&mut chunk)?;
        if n == 0 {
            break;
        }
        bytes += n;
        for &byte in &chunk[..n] {
            // The lines of HTTP itself end otherwise.
            lines += u64::from(byte == b'\n' && last == b'}');
            last = byte;
        }
    }
    // The baton, the step's two ends, and the last line.
    match lines == rows + 4 {
        true => Ok((rows as f64 / started.elapsed().as_secs_f64(), bytes)),
        false => Err(format!("{lines} lines came of {rows} rows").into()),
    }
}

fn plain(file: &Path, rows: u64) -> Result<f64> {
    let db = rusqlite::Connection::open(file)?;
    let mut select = db.prepare(SELECT)?;
    let started = Instant::now();
    let (mut seen, mut sum) = (0u64, 0);
    let mut found = select.query([])?;
    while let Some(row) = found.next()? {
        let (id, _client): (i64, i64) = (row.get(0)?, row.get(1)?);
        sum += id + row.get_ref(2)?.as_str()?.len() as i64;
        seen += 1;
    }
    assert!(seen == rows && sum > 0, "every row is read, and whole");
    Ok(rows as f64 / started.elapsed().as_secs_f64())
}
