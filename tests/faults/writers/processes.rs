//! Writers as processes, under load from all sides.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, RwLock};

use serde_json::Value as Json;

use crate::support::brokers::TestBroker;
use crate::support::load::under_load;
use crate::support::peers::{Peer, Site};
use crate::support::process::{execute, request};
use crate::support::program::exit_and_text;
use crate::support::relay::status_text;
use crate::support::{Random, SHIM, back_off, retry, sized, wait_until};

/// Every row of `t` adds one to the counter, so a transaction that is lost in part or applied twice shows.
const SCHEMA: [&str; 4] = [
    "CREATE TABLE t (id INT NOT NULL PRIMARY KEY, v)",
    "CREATE TABLE total (id INT NOT NULL PRIMARY KEY, n)",
    "CREATE TABLE seats (id INT NOT NULL PRIMARY KEY, place UNIQUE, note)",
    "CREATE TRIGGER counts AFTER INSERT ON t BEGIN INSERT INTO total VALUES (1, 1) ON CONFLICT DO UPDATE SET n = n + 1; END",
];
const QUARRELS: [&str; 2] = [
    "REPLACE INTO seats VALUES (random() % 3, random() % 3, NULL)",
    "UPDATE OR IGNORE seats SET place = random() % 3, note = random() WHERE id = 1",
];

fn settings(queue: &str, more: &str) -> String {
    format!(
        "preset = 'writers'\nqueue = '{queue}'\n{more}\n[databases.main.merge]\nschema_writer = 'a'\ncolumns = {{ 'total.n' = 'sum', 'seats.note' = 'versions' }}"
    )
}

fn three(site: &Site, queue: &str) -> [Peer; 3] {
    let writers = ["a", "b", "c"].map(|name| site.start(name, &settings(queue, "")));
    SCHEMA.iter().for_each(|sql| drop(writers[0].sql(sql)));
    wait_equal(&writers.each_ref());
    writers
}

#[track_caller]
fn wait_equal(nodes: &[&Peer]) {
    retry("all writers are equal", || {
        let all: Vec<Json> = nodes.iter().map(|node| node.status()).collect();
        let is_equal = |it: &Json| {
            it["tables"] == all[0]["tables"]
                && (it["writers"].is_null()
                    || (it["writers"]["equal"] == true && it["writers"]["others"][1].is_object()))
        };
        all.iter().all(is_equal).then_some(()).ok_or_else(|| Json::from(all.clone()).to_string())
    });
    for sql in ["t", "total", "seats"].map(|table| format!("SELECT * FROM {table} ORDER BY id")) {
        assert!(
            nodes.iter().all(|node| node.sql(&sql)["rows"] == nodes[0].sql(&sql)["rows"]),
            "{sql}"
        );
    }
}

#[derive(Default)]
struct Load(Mutex<BTreeSet<i64>>);

impl Load {
    fn write(&self, node: SocketAddr, client: usize, turn: usize) {
        let id = (turn * 3 + client) as i64;
        if execute(node, &format!("INSERT INTO t VALUES ({id}, 0)"), &[]).is_ok() {
            self.0.lock().unwrap().insert(id);
        }
        let _ = execute(node, QUARRELS[turn % 2], &[]);
        back_off();
    }

    fn go_on(&self) {
        let count = || self.0.lock().unwrap().len();
        let goal = count() + 20;
        wait_until("writes go on", || count() >= goal);
    }

    fn check(&self, nodes: &[&Peer]) {
        wait_equal(nodes);
        let ids: BTreeSet<_> = nodes[0].ids().into_iter().collect();
        assert_eq!(
            self.0.lock().unwrap().difference(&ids).next(),
            None,
            "an acknowledged write is missing, and {} transactions are held",
            nodes[0].status()["held"]
        );
        assert_eq!(
            nodes[0].sql("SELECT n FROM total")["rows"][0][0]["value"],
            ids.len().to_string()
        );
    }
}

fn copy_files(from: &Path, to: &Path) {
    for file in
        fs::read_dir(from).unwrap().map(Result::unwrap).filter(|file| file.file_name() != "log")
    {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

fn restart_with_clock(node: &mut Peer, seconds: i64) {
    node.kill();
    node.start_with(&[("LD_PRELOAD", SHIM.clone()), ("SHIM_CLOCK_S", seconds.to_string())]);
    node.wait_ready();
}

/// Waits until the node has read a beat that each writer has sent after this call.
fn wait_until_caught_up(node: &Peer) {
    let now = jiff::Timestamp::now();
    wait_until("it has read the stream", || {
        let status = node.status();
        let horizon = status["writers"]["horizon"].as_str();
        horizon.is_some_and(|it| it.parse::<jiff::Timestamp>().unwrap() > now)
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn three_writers_converge_through_cuts_kills_wrong_clocks_and_restores() {
    let (site, mut broker, mut chance) =
        (Site::new(), TestBroker::start("node").unwrap(), Random::fresh());
    let mut writers = three(&site, &broker.url);
    let (addresses, load, gates) =
        (writers.each_ref().map(|node| node.listen), Load::default(), [(); 3].map(RwLock::new));
    let write = |client: usize, turn| {
        gates[client].read().map(|_open| load.write(addresses[client], client, turn)).unwrap()
    };
    under_load(3, write, || {
        for round in 0..sized(5, 5, 100) {
            let (victim, backup) = (chance.below(3), tempfile::tempdir().unwrap());
            let node = &mut writers[victim];
            match round % 5 {
                0 => broker.kill(),
                1 => node.kill(),
                2 => {
                    // Until it has read the stream, its writes would be too old to merge, and be held.
                    let _closed = gates[victim].write();
                    restart_with_clock(node, -3600);
                    wait_until_caught_up(node);
                }
                3 => {
                    let _closed = gates[victim].write();
                    restart_with_clock(node, 3600);
                    wait_until("it refuses writes", || status_text(node).1.contains("CLOCK_AHEAD"));
                }
                _ => {
                    node.kill();
                    copy_files(node.folder(), backup.path());
                    node.restart();
                    load.go_on();
                    // What it has not published would be lost with its disk.
                    let _closed = gates[victim].write();
                    assert_eq!(
                        node.write(-(round as i64), "syncline-acknowledge: all").level,
                        "all"
                    );
                    node.wipe();
                    copy_files(backup.path(), node.folder());
                }
            }
            load.go_on();
            if round % 5 == 0 {
                broker.restart()
            } else {
                node.restart()
            }
            load.go_on();
        }
    });
    load.check(&writers.each_ref());
    assert!(
        writers.iter().all(|node| !node.logged().contains("another writer differs")),
        "the stream has lost nothing"
    );
}

#[test]
fn a_writers_follower_takes_over_in_the_middle_of_merging() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let ([mut a, b, c], load) = (three(&site, &broker.url), Load::default());
    let config = a.folder().join("syncline.toml");
    fs::write(
        &config,
        fs::read_to_string(&config)
            .unwrap()
            .replace("preset =", "acknowledge = { followers = 1 }\npreset ="),
    )
    .unwrap();
    a.restart();
    let mut standby = site.follower("standby", &a, &settings(&broker.url, "role = 'follower'"));
    let addresses = [standby.listen, b.listen, c.listen];
    under_load(
        3,
        |client, turn| load.write(addresses[client], client, turn),
        || {
            for _ in 0..sized(1, 3, 21) {
                a.wait_counted(1);
                load.go_on();
                a.kill();
                retry("it is promoted", || standby.promote(false).map_err(|code| code.to_string()));
                a.restart();
                std::mem::swap(&mut a, &mut standby);
            }
        },
    );
    assert_eq!(a.status()["writers"]["writer"], "a");
    a.sql("ALTER TABLE t ADD more");
    load.check(&[&a, &b, &c, &standby]);
    assert!(
        [&a, &b, &c, &standby].iter().all(|node| !node.logged().contains("another writer differs"))
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_is_a_cluster_fails_over_by_itself() {
    let (site, broker, load) = (Site::new(), TestBroker::start("node").unwrap(), Load::default());
    let mut members =
        ["x", "y", "z"].map(|name| site.node(name, &(settings(&broker.url, "") + "\nname = 'a'")));
    let [x, y, z] = members.each_ref().map(Peer::url);
    for member in &mut members {
        member.configure(&format!(
            "[cluster]\nlease = '2s'\nmembers = {{ x = '{x}', y = '{y}', z = '{z}' }}"
        ));
        member.start();
    }
    let [b, c] = ["b", "c"].map(|name| site.start(name, &settings(&broker.url, "")));
    SCHEMA.iter().for_each(|sql| drop(retry(sql, || execute(members[0].listen, sql, &[]))));
    wait_equal(&[&members[0], &b, &c]);
    let addresses = [members[0].listen, members[1].listen, b.listen];
    under_load(
        3,
        |client, turn| load.write(addresses[client], client, turn),
        || {
            for _ in 0..sized(1, 2, 20) {
                load.go_on();
                let leader = retry("one leads", || {
                    members.iter().position(|it| it.role() == "leader").ok_or_else(String::new)
                });
                members[leader].kill();
                wait_until("another leads", || {
                    (1..3).any(|n| members[(leader + n) % 3].role() == "leader")
                });
                members[leader].restart();
            }
        },
    );
    load.check(&[&members[0], &members[1], &members[2], &b, &c]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_operator_decides_conflicts_and_removes_a_writer() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let [a, b, mut c] = three(&site, &broker.url);
    let admin = format!("http://{}", a.admin);
    a.sql("INSERT INTO seats VALUES (1, 1, 'old')");
    wait_equal(&[&a, &b, &c]);
    broker.kill();
    let receipts = [&a, &b]
        .map(|node| node.send(&["UPDATE seats SET note = syncline_node() || '!'"], "").receipt);
    let state = || {
        request(a.listen, "GET", &format!("/v1/databases/main/receipts/{}", receipts[0]), "")
            .unwrap()
            .1
    };
    assert!(state().contains("\"confirmed\":false"));
    broker.restart();
    wait_equal(&[&a, &b, &c]);
    assert!(
        state().contains("\"confirmed\":true")
            && status_text(&c).1.contains("1 conflict to decide")
    );
    let id =
        serde_json::from_str::<Json>(&exit_and_text(&["conflicts", "list", &admin, "--json"]).1)
            .unwrap()["id"]
            .to_string();
    let shown = exit_and_text(&["conflicts", "show", &admin, &id]).1;
    assert!(
        ["seats[1].note", "\"a!\"", "\"b!\""].iter().all(|part| shown.contains(part)),
        "{shown}"
    );
    assert_ne!(exit_and_text(&["conflicts", "resolve", &admin, &id, "--take", "c"]).0, 0);
    assert_eq!(exit_and_text(&["conflicts", "resolve", &admin, &id, "--value", "007"]).0, 0);
    wait_equal(&[&a, &b, &c]);
    assert_eq!(c.sql("SELECT note FROM seats")["rows"][0][0]["value"], "007");
    assert_eq!(exit_and_text(&["conflicts", "list", &admin]).1, "there are no conflicts\n");
    assert_eq!(exit_and_text(&["diff", &a.url(), &b.url()]).0, 0);

    c.kill();
    assert_eq!(exit_and_text(&["cluster", "remove", &admin, "c"]).0, 0);
    wait_until("b knows", || status_text(&b).1.contains("removed"));
    let [config, shown] =
        ["syncline.toml", "shown.toml"].map(|file| a.folder().join(file).display().to_string());
    fs::write(&shown, exit_and_text(&["config", "show", "-c", &config]).1).unwrap();
    assert!(exit_and_text(&["explain", "-c", &shown]).1.contains("total.n: sum"));
}
