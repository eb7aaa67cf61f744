//! `demo writers`: two writers are cut off from each other, write the same rows, and end equal with a third.

use std::time::{Duration, Instant};

use syncline_api::client::{DatabaseStatus, Rows};

use super::super::arguments::{DemoArgs, Format};
use super::super::conflicts;
use super::super::exit::{Exit, Failure, Outcome};
use super::super::output::{print, print_line};
use super::super::shell::table::{align, render};
use super::leader::{failed, invitation, step};
use super::nodes::{DemoNode, Nodes};

const START: [&str; 3] = [
    "CREATE TABLE flights (code TEXT NOT NULL PRIMARY KEY, gate TEXT, free INT, fare INT, remark TEXT)",
    "CREATE TABLE bookings (id INTEGER PRIMARY KEY AUTOINCREMENT, flight TEXT REFERENCES flights, seat TEXT, UNIQUE (flight, seat))",
    "INSERT INTO flights VALUES ('UA1545', 'C1', 10, 200, ''), ('AA1141', 'B2', 10, 150, '')",
];

/// The rule that decides, and what `a` and then `b` write.
const CONFLICTS: [(&str, [&str; 2]); 6] = [
    (
        "default",
        [
            "UPDATE flights SET gate = 'C7' WHERE code = 'UA1545'",
            "UPDATE flights SET gate = 'C9' WHERE code = 'UA1545'",
        ],
    ),
    (
        "sum",
        [
            "UPDATE flights SET free = free - 3 WHERE code = 'UA1545'",
            "UPDATE flights SET free = free - 2 WHERE code = 'UA1545'",
        ],
    ),
    (
        "min",
        [
            "UPDATE flights SET fare = 170 WHERE code = 'UA1545'",
            "UPDATE flights SET fare = 190 WHERE code = 'UA1545'",
        ],
    ),
    (
        "versions",
        [
            "UPDATE flights SET remark = 'boarding' WHERE code = 'UA1545'",
            "UPDATE flights SET remark = 'delayed' WHERE code = 'UA1545'",
        ],
    ),
    ("UNIQUE", ["INSERT INTO bookings (flight, seat) VALUES ('UA1545', '12A')"; 2]),
    (
        "foreign key",
        [
            "DELETE FROM flights WHERE code = 'AA1141'",
            "INSERT INTO bookings (flight, seat) VALUES ('AA1141', '3C')",
        ],
    ),
];

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let length = arguments.duration.unwrap_or(Duration::MAX);
    let (pause, begin) = (Duration::from_secs(3).min(length / 4), Instant::now());
    let mut nodes = Nodes::start(arguments.port, arguments.preset).await?;
    step(
        "1. a, b and c all take writes",
        "They exchange transactions through a stream, which c hosts. a makes the tables.",
    )?;
    for sql in START {
        execute(&nodes.all[0], sql).await?;
    }
    show_when_equal(&nodes).await?;
    tokio::time::sleep(pause).await;

    step(
        "2. The stream is cut: c is killed",
        "a and b acknowledge each of these writes at once, and know nothing of the other's.",
    )?;
    nodes.all[2].kill();
    for (rule, writes) in CONFLICTS {
        for ((node, sql), rule) in nodes.all.iter().zip(writes).zip([rule, ""]) {
            execute(node, sql).await?;
            print_line(format_args!("{rule:<12} {}: {sql}", node.name))?;
        }
    }
    tokio::time::sleep(pause).await;

    step(
        "3. c comes back",
        "All apply the same transactions in the stream's order, and keep every constraint.",
    )?;
    nodes.all[2].start()?;
    show_when_equal(&nodes).await?;
    step(
        "4. Every writer keeps the writes that lost a conflict",
        "`syncline held` replays or discards a transaction; `syncline conflicts` decides a column.",
    )?;
    show_losers(&nodes.all[2]).await?;

    let DemoNode { url, admin_url, .. } = &nodes.all[1];
    let commands = format!(
        "syncline shell {url}\nsyncline conflicts list {admin_url}\n{admin_url}/ in a browser"
    );
    step("5. Try it yourself", &invitation(length.saturating_sub(begin.elapsed()), &commands))?;
    tokio::time::sleep(length.saturating_sub(begin.elapsed())).await;
    nodes.wait_until("the writers are NOT equal", are_equal).await?;
    print_line("all copies are equal")?;
    Ok(Exit::Yes)
}

async fn execute(node: &DemoNode, sql: &str) -> Result<Rows, Failure> {
    node.client.stream().execute(sql, &[]).await?.map_err(|error| failed(&error.message))
}

fn are_equal(seen: &[Option<DatabaseStatus>]) -> bool {
    let digest = |node: usize| {
        Some(
            &seen[node]
                .as_ref()?
                .writers
                .as_ref()
                .filter(|it| it.equal && it.others.len() == 2)?
                .digest,
        )
    };
    digest(0).is_some() && digest(0) == digest(1) && digest(1) == digest(2)
}

async fn show_when_equal(nodes: &Nodes) -> Result<(), Failure> {
    let seen = nodes.wait_until("the writers are NOT equal", are_equal).await?;
    let row = |db: DatabaseStatus| {
        db.writers.map(|it| {
            vec![
                it.writer,
                it.merged.to_string(),
                db.held.to_string(),
                format!("{:.16}", it.digest),
            ]
        })
    };
    print_line(align(
        &["WRITER", "MERGED", "HELD", "DIGEST OF THE TABLES"],
        &seen.into_iter().flatten().filter_map(row).collect::<Vec<_>>(),
    ))?;
    Ok(print(&render(&execute(&nodes.all[2], "SELECT * FROM flights").await?, Format::Table))?)
}

async fn show_losers(node: &DemoNode) -> Result<(), Failure> {
    for held in node.admin.held("flights").await? {
        print_line(format_args!(
            "{}\n  {}\n",
            held.reason,
            node.admin.held_show("flights", held.id).await?.detail.join("\n  ")
        ))?;
    }
    Ok(print(&conflicts::list(&node.admin.get("/v1/databases/flights/conflicts").await?))?)
}
