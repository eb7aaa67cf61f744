//! One member of a hiqlite cluster: `hiqlite-member ID CREATE INSERT BODY (RAFT_ADDRESS API_ADDRESS)…`
//!
//! It prints a line when all members vote. For each line `CLIENTS SECONDS` on its input, the leader then inserts and
//! prints the rate, and any other member prints "follower".

use std::time::{Duration, Instant};

use hiqlite::{Client, LogSync, Node, NodeConfig};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<&'static str> = std::env::args().map(|argument| &*argument.leak()).collect();
    let [_, id, create, insert, body, ref addresses @ ..] = arguments[..] else {
        return Err("too few arguments".into());
    };
    let node = |(pair, id): (&[&str], u64)| Node {
        id,
        addr_raft: pair[0].into(),
        addr_api: pair[1].into(),
    };
    let config = NodeConfig {
        node_id: id.parse()?,
        nodes: addresses.chunks(2).zip(1..).map(node).collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: id.into(),
        wal_sync: LogSync::Immediate,
        secret_raft: "only for a benchmark".into(),
        secret_api: "only for a benchmark".into(),
        ..NodeConfig::default()
    };
    let member = hiqlite::start_node(config).await?;
    member.wait_until_healthy_db().await;
    while member.metrics_db().await?.membership_config.voter_ids().count() < addresses.len() / 2 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    if id == "1" {
        member.execute(create, Vec::new()).await?;
    }
    println!("ready");
    for line in std::io::stdin().lines() {
        match line?.split_once(' ') {
            Some((clients, seconds)) if member.is_leader_db().await => println!(
                "{}",
                rate(&member, [insert, body], clients.parse()?, seconds.parse()?).await?
            ),
            _ => println!("follower"),
        }
    }
    Ok(())
}

async fn rate(
    member: &Client,
    [insert, body]: [&'static str; 2],
    clients: i64,
    seconds: f64,
) -> Result<f64> {
    let (started, mut tasks) = (Instant::now(), tokio::task::JoinSet::new());
    for (client, member) in (0..clients).map(|client| (client, member.clone())) {
        tasks.spawn(async move {
            let mut done = 0;
            while started.elapsed().as_secs_f64() < seconds {
                done += member.execute(insert, vec![client.into(), body.into()]).await?;
            }
            Ok(done)
        });
    }
    let done = tasks.join_all().await.into_iter().sum::<Result<usize>>()?;
    Ok(done as f64 / started.elapsed().as_secs_f64())
}
