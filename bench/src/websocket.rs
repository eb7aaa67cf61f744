//! WebSockets, each with one stream, beside as many HTTP connections that send one-shot pipelines: the same statements,
//! the same node, the same generator.

use crate::http::{ROWS, load, typical};
use crate::load::Kind;
use crate::node::Node;
use crate::table::{Row, per_second};
use crate::{Result, Settings, workload};

/// How many.
#[derive(clap::Args)]
pub struct Args {
    /// Connections of each kind.
    #[arg(long, default_value_t = 256)]
    connections: usize,
}

/// The `websocket` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    compare(settings, args.connections, Kind::Insert, "inserts")?;
    // Reads sync nothing: once is enough.
    match settings.delay_us {
        0 => compare(settings, args.connections, Kind::Read, "point reads"),
        _ => Ok(()),
    }
}

fn compare(settings: &Settings, connections: usize, kind: Kind, what: &str) -> Result<()> {
    let dir = settings.fresh_dir()?;
    let node = Node::start(settings, dir.path(), None)?;
    node.sql(&[workload::CREATE, &workload::series(ROWS)])?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..settings.runs {
        ours.push(load(settings, node.address, connections, kind, &["--websocket"])?);
        theirs.push(load(settings, node.address, connections, kind, &[])?);
    }
    node.process.terminate()?;
    let (ours, theirs) = (typical(ours), typical(theirs));
    let row = Row {
        what: format!("websocket: {what}, {connections} streams, {}", settings.sync_label()),
        ours: per_second(ours.rate),
        baseline: format!("{} HTTP, one-shot pipelines", per_second(theirs.rate)),
        ratio: Some(ours.rate / theirs.rate),
        notes: format!(
            "p50 {:.2} p99 {:.2} ms; HTTP p50 {:.2} p99 {:.2} ms",
            ours.p50, ours.p99, theirs.p50, theirs.p99
        ),
    };
    row.publish(settings)
}
