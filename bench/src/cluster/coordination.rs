//! Locks beside etcd's, and a transaction over two databases beside one over one.

use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use serde_json::{Value, json};

use super::etcd::Etcd;
use super::trio::Trio;
use crate::node::exchange_on;
use crate::table::{Row, medians};
use crate::workload::{BODY, CREATE};
use crate::{Result, Settings};

fn send(stream: &mut TcpStream, line: &str, body: &str) -> Result<String> {
    let request = format!(
        "{line} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    Ok(exchange_on(stream, request.as_bytes())?.1)
}

/// Turns a second of all clients, each a thread with a connection.
fn rate(
    settings: &Settings,
    node: SocketAddr,
    clients: usize,
    turn: impl Fn(&mut TcpStream, usize) -> Result<String> + Sync,
) -> Result<f64> {
    let started = Instant::now();
    let client = &|client| {
        let mut stream = TcpStream::connect(node)?;
        (0..)
            .take_while(|_| started.elapsed() < settings.duration())
            .map(|_| turn(&mut stream, client).map(|_| 1.0))
            .sum::<Result<f64>>()
    };
    let done = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..clients).map(|n| scope.spawn(move || client(n))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("it does not panic"))
            .sum::<Result<f64>>()
    })?;
    Ok(done / started.elapsed().as_secs_f64())
}

pub fn locks(settings: &Settings) -> Result<()> {
    if settings.delay_us > 0 {
        return Err("the shim cannot delay etcd, which makes its system calls directly".into());
    }
    let (trio, etcd) =
        (Trio::start(settings, 1)?, Etcd::start(settings)?.ok_or("etcd is not installed")?);
    let leader = trio.nodes[trio.leader()?].address;
    for (clients, locks, who) in [
        (1, 1, "1 client"),
        (64, 64, "64 clients with a lock each"),
        (16, 1, "16 clients in line for one lock"),
    ] {
        let pair = |stream: &mut TcpStream, client: usize| {
            let path = format!("/v1/databases/db0/locks/lock{}", client % locks);
            let lock: Value = serde_json::from_str(&send(
                stream,
                &format!("POST {path}"),
                &format!(r#"{{"owner":"{client}","wait":"1m"}}"#),
            )?)?;
            send(
                stream,
                &format!("DELETE {path}?token={}", lock["token"].as_str().ok_or("no token")?),
                "",
            )
        };
        let rates = medians(settings, || {
            Ok([rate(settings, leader, clients, pair)?, etcd.lock_rate(settings, clients, locks)?])
        })?;
        Row::rates(
            settings,
            &format!("cluster: acquire and release a lock, {who}"),
            rates,
            &format!("etcd {}", etcd.version),
        )
        .publish(settings)?;
    }
    Ok(())
}

pub fn spanning(settings: &Settings) -> Result<()> {
    let trio = Trio::start(settings, 2)?;
    let leader = trio.leader()?;
    let (node, insert) = (
        trio.nodes[leader].address,
        json!({"sql": format!("INSERT INTO bench (client, body) VALUES (1, '{BODY}')")}),
    );
    for database in ["db0", "db1"] {
        send(
            &mut TcpStream::connect(node)?,
            &format!("POST /{database}/v1/execute"),
            &json!({"stmt": {"sql": CREATE}}).to_string(),
        )?;
    }
    let steps = [&json!({"sql": "BEGIN"}), &insert, &insert, &json!({"sql": "COMMIT"})]
        .map(|stmt| json!({"stmt": stmt}));
    let (plain, spanning) = (
        json!({"batch": {"steps": steps}}).to_string(),
        json!({"databases": {"db0": [insert], "db1": [insert]}}).to_string(),
    );
    for (clients, second, who) in [
        (1, leader, "one leader, 1 client"),
        (1, (leader + 1) % 3, "two leaders, 1 client"),
        (16, (leader + 1) % 3, "two leaders, 16 clients"),
    ] {
        std::process::Command::new(&settings.syncline)
            .args(["promote", &format!("http://{}/db1", trio.nodes[second].admin)])
            .output()?
            .status
            .success()
            .then_some(())
            .ok_or("db1 could not be moved")?;
        let of = |line, body| rate(settings, node, clients, |stream, _| send(stream, line, body));
        let rates = medians(settings, || {
            Ok([of("POST /v1/transactions", &spanning)?, of("POST /db0/v1/batch", &plain)?])
        })?;
        let row = Row::rates(
            settings,
            &format!("cluster: transaction over two databases, {who}"),
            rates,
            "both rows in one database",
        );
        Row { notes: format!("costs {:.2} plain ones", rates[1] / rates[0]), ..row }
            .publish(settings)?;
    }
    Ok(())
}
