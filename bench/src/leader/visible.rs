//! From the leader's answer to a read at the follower that returns the row, at half load.
//!
//! A probe inserts a row at the leader, and at once reads it at the follower with the receipt. The
//! figure is the time of that read, so it includes one HTTP round trip. The baseline is the same
//! read again, which waits for nothing. The probe has one row under way, so a stall counts once.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::member::{CONFIRMED, DISK, Member};
use super::traffic::Traffic;
use crate::load::{self, Kind};
use crate::node::exchange_on;
use crate::table::{Latencies, Row, count, per_second};
use crate::{Result, Settings, http, workload};

const CLIENTS: usize = 64;

pub fn run(settings: &Settings) -> Result<()> {
    at_level(settings, "followers(1)", CONFIRMED)?;
    at_level(settings, "disk", DISK)
}

fn at_level(settings: &Settings, level: &str, acknowledge: &str) -> Result<()> {
    let (leader, follower) = Member::pair(settings, acknowledge)?;
    let full = http::load(settings, leader.node.address, CLIENTS, Kind::Insert, &[])?.rate;
    follower.catch_up_with(&leader)?;
    let traffic = Traffic::start(&leader, CLIENTS, Some(full / 2.0))?;
    let [mut first, mut again] =
        probe(&leader, &follower, settings.duration() * settings.runs as u32)?;
    let reached = traffic.stop()?;
    let quantiles = |all: &mut Latencies| {
        format!("p50 {:.2} p99 {:.2} ms", all.quantile(0.5), all.quantile(0.99))
    };
    let row = Row {
        what: format!(
            "leader: visible at a follower after `{level}`, half load, {}",
            settings.sync_label()
        ),
        ours: quantiles(&mut first),
        baseline: format!("{} the HTTP read alone", quantiles(&mut again)),
        ratio: None,
        notes: format!(
            "includes the read; {} probes, max {:.1} ms; load {} of {}",
            count(first.len() as f64),
            first.quantile(1.0),
            per_second(reached),
            per_second(full)
        ),
    };
    row.publish(settings)
}

/// The times of the first and of the second read of each row.
pub fn probe(leader: &Member, follower: &Member, duration: Duration) -> Result<[Latencies; 2]> {
    let mut writes = TcpStream::connect(leader.node.address)?;
    let mut reads = TcpStream::connect(follower.node.address)?;
    let (started, mut times) = (Instant::now(), <[Latencies; 2]>::default());
    while started.elapsed() < duration {
        let (head, body) = exchange_on(&mut writes, &load::write(leader.node.address))?;
        let mut begun = Instant::now();
        let request = read_after(follower, &head, &body)?;
        for latencies in &mut times {
            let (head, body) = exchange_on(&mut reads, request.as_bytes())?;
            latencies.record(begun.elapsed());
            if !body.contains(workload::BODY)
                || header(&head, "syncline-node")? != follower.files.name
            {
                return Err(
                    format!("the follower did not return the row itself: {head} {body}").into()
                );
            }
            begun = Instant::now();
        }
    }
    Ok(times)
}

/// The request that reads the row of an insert's answer, with its receipt.
fn read_after(follower: &Member, head: &str, body: &str) -> Result<String> {
    let answer: Value = serde_json::from_str(body)?;
    let id = answer["results"][0]["response"]["result"]["last_insert_rowid"].as_str();
    let id = id.ok_or_else(|| format!("the insert failed: {body}"))?.parse()?;
    let after = format!("\r\nsyncline-read: after={}\r\n", header(head, "syncline-receipt")?);
    Ok(String::from_utf8(load::read(follower.node.address, id))?.replacen("\r\n", &after, 1))
}

fn header<'a>(head: &'a str, name: &str) -> Result<&'a str> {
    let value = head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    Ok(value.ok_or_else(|| format!("no {name} in {head}"))?)
}
