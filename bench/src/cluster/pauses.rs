//! How long writes wait when the leader is killed, and when it hands over.

use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::trio::Trio;
use crate::node::{exchange, exchange_on, wait_until};
use crate::table::{Latencies, Row};
use crate::{Result, Settings, load, workload};

const LOAD_AROUND_HAND_OVER: Duration = Duration::from_millis(250);

pub fn run(settings: &Settings, changes: usize) -> Result<()> {
    let mut trio = Trio::start(settings, 1)?;
    trio.nodes[0].sql(&[workload::CREATE])?;
    let (mut failovers, mut hand_overs) = (Latencies::default(), Latencies::default());
    for _ in 0..changes {
        hand_overs.record(hand_over(&trio)?);
        failovers.record(fail_over(settings, &mut trio)?);
    }
    let publish = |what: &str, mut pauses: Latencies| {
        let row = Row {
            what: format!("cluster: {what}, {}", settings.sync_label()),
            ours: format!("p50 {:.0} max {:.0} ms", pauses.quantile(0.5), pauses.quantile(1.0)),
            notes: format!("{changes} times"),
            ..Row::default()
        };
        row.publish(settings)
    };
    publish("from SIGKILL of the leader to an acknowledged write", failovers)?;
    publish("longest write at any node during a hand-over", hand_overs)
}

fn insert(stream: &mut TcpStream) -> Result<()> {
    let request = load::write(stream.peer_addr()?);
    let (_, body) = exchange_on(stream, &request)?;
    if body.contains("\"error\"") { Err(body.into()) } else { Ok(()) }
}

/// Kills the leader, and returns the time until another node acknowledges a write.
pub fn fail_over(settings: &Settings, trio: &mut Trio) -> Result<Duration> {
    let (leader, killed) = (trio.leader()?, Instant::now());
    let other = trio.nodes[(leader + 1) % 3].address;
    drop(trio.nodes.remove(leader));
    wait_until("a write", Duration::from_secs(30), || {
        insert(&mut TcpStream::connect(other)?).map(|()| true)
    })?;
    let pause = killed.elapsed();
    trio.nodes.insert(leader, trio.spawn(settings, leader)?);
    Ok(pause)
}

/// A client writes at each node. Any error fails the benchmark.
fn hand_over(trio: &Trio) -> Result<Duration> {
    let (next, is_over) = (trio.nodes[(trio.leader()? + 1) % 3].admin, &AtomicBool::new(false));
    let longest_write = move |node: SocketAddr| -> Result<Duration> {
        let (mut stream, mut longest) = (TcpStream::connect(node)?, Duration::ZERO);
        while !is_over.load(Ordering::Relaxed) {
            let began = Instant::now();
            insert(&mut stream)?;
            longest = longest.max(began.elapsed());
        }
        Ok(longest)
    };
    let promote = format!(
        "POST /v1/databases/db0/promote HTTP/1.1\r\nhost: {next}\r\ncontent-type: application/json\r\ncontent-length: 2\r\n\r\n{{}}"
    );
    thread::scope(|scope| {
        let clients: Vec<_> = trio
            .nodes
            .iter()
            .map(|node| scope.spawn(move || longest_write(node.address)))
            .collect();
        thread::sleep(LOAD_AROUND_HAND_OVER);
        let promoted = exchange(next, promote.as_bytes());
        thread::sleep(LOAD_AROUND_HAND_OVER);
        is_over.store(true, Ordering::Relaxed);
        promoted?;
        clients.into_iter().try_fold(Duration::ZERO, |longest, client| {
            Ok(longest.max(client.join().expect("no panic")?))
        })
    })
}
