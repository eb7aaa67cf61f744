//! `demo relay`: two datacenters follow each other through a queue, which goes away and comes back.

use std::time::{Duration, Instant};

use syncline_api::client::DatabaseStatus;

use super::super::arguments::DemoArgs;
use super::super::exit::{Exit, Failure, Outcome};
use super::super::output::{print, print_line};
use super::super::queues::seconds;
use super::super::shell::table::align;
use super::flights;
use super::leader::{invitation, step};
use super::nodes::Nodes;

const EAST: usize = 0;
const WEST: usize = 1;
const QUEUE: usize = 2;

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let length = arguments.duration.unwrap_or(Duration::MAX);
    let (pause, begin) = (Duration::from_secs(4).min(length / 4), Instant::now());
    let mut nodes = Nodes::start(arguments.port, arguments.preset).await?;
    let (mut stream, mut writes) = (nodes.all[EAST].client.stream(), 0);

    step(
        "1. east writes, west follows through a queue",
        "The queue is a database on a third node. NATS, Kafka and SQS work alike.",
    )?;
    print_line(format_args!("loaded {} rows at east", flights::load(&mut stream).await?))?;
    let mut write_for = async |length: Duration| {
        let begin = Instant::now();
        while begin.elapsed() < length {
            writes +=
                usize::from(!arguments.no_traffic && flights::trickle(&mut stream, writes).await?);
            tokio::time::sleep(Duration::from_millis(40)).await;
        }
        Ok::<(), Failure>(())
    };
    write_for(pause).await?;
    show_when(&nodes, are_equal).await?;

    step(
        "2. The link is cut: the queue's node is killed",
        "east still acknowledges writes. west serves its last state, and reports how stale that is.",
    )?;
    nodes.all[QUEUE].kill();
    write_for(pause).await?;
    show_when(&nodes, |_, west| west.state == "stale").await?;

    step(
        "3. The link comes back",
        "east publishes from where the queue ends, and west checks its digest at every commit.",
    )?;
    nodes.all[QUEUE].start()?;
    show_when(&nodes, are_equal).await?;

    let (sql, admin) = (&nodes.all[WEST].url, &nodes.all[EAST].admin_url);
    let commands = format!("syncline shell {sql}\nsyncline status {admin}\n{admin}/ in a browser");
    step("4. Try it yourself", &invitation(length.saturating_sub(begin.elapsed()), &commands))?;
    write_for(length.saturating_sub(begin.elapsed())).await?;
    show_when(&nodes, are_equal).await?;
    print_line("all copies are equal")?;
    Ok(Exit::Yes)
}

fn are_equal(east: &DatabaseStatus, west: &DatabaseStatus) -> bool {
    (&east.position, &east.digest) == (&west.position, &west.digest)
        && east.is_well()
        && west.is_well()
}

async fn show_when(
    nodes: &Nodes,
    holds: fn(&DatabaseStatus, &DatabaseStatus) -> bool,
) -> Result<(), Failure> {
    let is_due = |seen: &[Option<DatabaseStatus>]| matches!(seen, [Some(east), Some(west), _] if holds(east, west));
    let seen: Vec<_> = nodes
        .wait_until("west does not follow east", is_due)
        .await?
        .into_iter()
        .flatten()
        .collect();
    let version = |node: usize| seen[node].version().parse::<u64>().unwrap_or(0);
    let row = |node: usize| {
        let (db, behind) = (&seen[node], version(EAST).saturating_sub(version(node)).to_string());
        let queue = if db.queue.as_ref().is_some_and(|queue| queue.problem.is_none()) {
            "up"
        } else {
            "down"
        };
        let age = seconds(db.stale_ms.unwrap_or(0));
        [
            nodes.all[node].name,
            &db.state,
            queue,
            db.version(),
            &behind,
            &age,
            db.digest.get(..16).unwrap_or("-"),
        ]
        .map(str::to_owned)
        .to_vec()
    };
    Ok(print(&align(
        &["DATACENTER", "STATE", "QUEUE", "VERSION", "BEHIND", "AGE", "DIGEST"],
        &[EAST, WEST].map(row),
    ))?)
}
