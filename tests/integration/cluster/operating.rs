//! Planned changes under load. No error may reach a client.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::support::client::run;
use crate::support::group::Group;
use crate::support::load::under_load;
use crate::support::process::request;
use crate::support::program::previous_version;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{retry, sized, wait_until};

/// A busy machine must not cause a failover or a timeout here, since those may fail a request.
const PATIENT: &str = "lease = \"3s\"\n[limits]\nbusy_timeout = \"18s\"\ncontended_idle_transaction = \"10s\"\n[databases.main]\n";

/// An interactive transaction, in three requests.
fn insert_in_transaction(node: SocketAddr, begin: &str) {
    let mut baton = Json::Null;
    for sql in [begin, "INSERT INTO t VALUES (1)", "COMMIT"] {
        let mut requests = vec![json!({"type": "execute", "stmt": {"sql": sql}})];
        requests.extend((sql == "COMMIT").then(|| json!({"type": "close"})));
        let (_, answer) = request(
            node,
            "POST",
            "/v2/pipeline",
            &json!({"baton": baton, "requests": requests}).to_string(),
        )
        .unwrap();
        let mut answer: Json = serde_json::from_str(&answer).unwrap();
        assert_eq!(answer["results"][0]["type"], "ok", "{sql}: {answer}");
        baton = answer["baton"].take();
    }
}

/// Runs each change while clients write and read at `nodes`, and checks that every write happened once.
fn without_errors(
    voters: &mut Voters,
    nodes: &[usize],
    changes: usize,
    mut change: impl FnMut(&mut Voters, usize),
) {
    let count = |node: SocketAddr| {
        run(node, "SELECT count(*) FROM t", &["Syncline-Read: linearizable"]).unwrap().numbers()[0]
    };
    let addresses = voters.group.addresses();
    let written = AtomicU64::new(count(addresses[nodes[0]]));
    let step = |client: usize, turn: usize| {
        let (node, before) =
            (addresses[nodes[client % nodes.len()]], written.load(Ordering::SeqCst));
        match turn % 4 {
            0 => return assert!(count(node) >= before),
            1 => insert_in_transaction(node, ["BEGIN", "BEGIN IMMEDIATE"][client % 2]),
            _ => drop(run(node, "INSERT INTO t VALUES (1)", &[]).unwrap()),
        }
        written.fetch_add(1, Ordering::SeqCst);
    };
    under_load(6, step, || {
        for round in 0..changes {
            let before = written.load(Ordering::SeqCst);
            wait_until("writes go on", || written.load(Ordering::SeqCst) > before + 10);
            change(voters, round);
        }
    });
    assert_eq!(count(addresses[nodes[0]]), written.into_inner());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn hand_overs_and_changes_of_level_only_make_clients_wait() {
    let mut voters = Voters::configured(&[PATIENT; 3]).started().with_table();
    without_errors(&mut voters, &[0, 1, 2], sized(4, 12, 200), |voters, round| {
        let said = voters.operate(0, &format!("promote URL --to n{}", round % 3));
        let has_led = round == 0 && said.contains("it was the leader already");
        assert!(has_led || said.contains("every acknowledged write"), "{said}");
        let (level, needed) =
            [("all", 2), ("followers(1)", 1), ("disk", 0), ("configured", 1)][round % 4];
        voters.operate(1, &format!("cluster set URL --acknowledge {level}"));
        voters.wait(2, level, |status| status.databases[0].needed == needed);
    });
    voters.assert_refused(0, "cluster set URL --acknowledge followers(3)", "TOO_FEW_MEMBERS");
}

/// `SYNCLINE_PREVIOUS` names the program that the cluster begins with. Without it, this is a rolling restart.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_rolling_upgrade_hands_each_leader_over() {
    let mut voters = Voters::configured(&[PATIENT; 3]);
    voters.group.nodes.iter_mut().for_each(|node| node.program = previous_version());
    let mut voters = voters.started().with_table();
    for i in voters.all() {
        voters.operate(i, "promote URL");
        without_errors(&mut voters, &[(i + 1) % 3, (i + 2) % 3], 1, |voters, _| {
            voters.group.nodes[i].signal(libc::SIGTERM);
            assert_eq!(voters.group.nodes[i].wait_ended(), 0);
            assert!(
                voters.group.nodes[i]
                    .logged()
                    .split_once("draining")
                    .unwrap()
                    .1
                    .contains("stepped down")
            );
            voters.group.nodes[i].program = None;
            voters.start(i);
            assert_ne!(voters.healthy(), i);
        });
    }
}

fn wait_until_asleep(voters: &Voters) {
    wait_until("no node has a thread for a database", || {
        let threads = voters.group.nodes.iter().flat_map(|node| {
            std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten()
        });
        let mut names =
            threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
        !names
            .any(|name| name.starts_with("syncline-writer") || name.starts_with("syncline-follow"))
    });
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn many_databases_are_spread_share_their_beats_sleep_and_all_fail_over() {
    let databases: String = (1..30)
        .map(|n| format!("[databases.db{n}]\n"))
        .chain([format!("{QUORUM}default = true")])
        .collect();
    let mut voters = Voters::configured(&[&format!("lease = \"3s\"\n{databases}")[..]; 3])
        .with_faults()
        .started()
        .with_table();
    voters
        .wait(0, "each node leads some", |status| status.nodes.iter().all(|node| node.leads >= 3));
    assert!(voters.operate(0, "cluster status URL").lines().count() < 24, "one screen");
    wait_until("an idle link carries fewer messages than one for each database and beat", || {
        let (messages, began) = (&voters.links[&(0, 1)].messages, Instant::now());
        messages.store(0, Ordering::SeqCst);
        std::thread::sleep(Duration::from_secs(2));
        (messages.load(Ordering::SeqCst) as f64) < 20.0 * began.elapsed().as_secs_f64()
    });
    wait_until_asleep(&voters);
    voters.all().for_each(|i| voters.insert(i, i as u64));
    voters.operate(0, "promote URL --database db7 --to n1");
    voters.operate(0, "promote URL --database main --to n2");
    wait_until_asleep(&voters);
    for level in ["max-stale=2s", "linearizable"] {
        let read = || {
            run(
                voters.group.nodes[0].listen,
                "SELECT n FROM t",
                &[&format!("Syncline-Read: {level}")],
            )
        };
        assert_eq!(retry(level, read).numbers(), [0, 1, 2]);
    }
    voters.kill(2);
    voters.insert(0, 3);
    voters.wait_rows(1, &[0, 1, 2, 3]);
    voters.wait(0, "the others lead all", |status| {
        status.nodes[0].leads + status.nodes[1].leads == 30
    });
    let (exit, printed) = voters.cli(0, "cluster status URL");
    assert!(
        exit == 1 && printed.contains("n2 is down") && printed.contains("cluster remove"),
        "{printed}"
    );
    let (_, metrics) = request(voters.group.nodes[0].admin, "GET", "/metrics", "").unwrap();
    for series in [
        "voter_up{voter=\"n2\"} 0",
        "voter_up{voter=\"n0\"} 1",
        "manager_up ",
        "leader_up{database=\"db7\"} ",
        "epoch{database=\"db7\"} ",
    ] {
        assert!(metrics.contains(&format!("\nsyncline_cluster_{series}")), "{series}");
    }
}

#[test]
fn a_promoted_follower_changes_to_readers_and_back() {
    let pair = Group::start(1);
    pair.write(0, "CREATE TABLE t (n INTEGER)");
    pair.promote(1);
    let (mut voters, mut epoch) = (Voters::around(pair, &[QUORUM; 2]), 0);
    for (n, preset) in [(1, "readers"), (2, "leader"), (3, "readers")] {
        voters.kill(1);
        voters.configure(
            1,
            &format!("[databases.main]\npreset = \"{preset}\"\nacknowledge = \"disk\"\n"),
        );
        voters.group.nodes[1].start();
        voters.insert(1, n);
        let now =
            voters.group.nodes[1].position().unwrap()["epoch"].as_str().unwrap().parse().unwrap();
        assert!(std::mem::replace(&mut epoch, now) < now);
    }
    voters.take_files(0);
    let backing = voters.group.nodes[1].folder().join("main.db");
    voters.configure(
        0,
        &format!(
            "[databases.main]\nrole = \"reader\"\nbacking = \"sqlite:{}\"\n",
            backing.display()
        ),
    );
    voters.group.nodes[0].start();
    voters.insert(0, 4);
    voters.wait_rows(0, &[1, 2, 3, 4]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_stream_keeps_its_stored_sql_while_the_leader_changes() {
    let voters = Voters::configured(&[PATIENT; 3]).started().with_table();
    let (node, mut baton) = (voters.group.addresses()[0], Json::Null);
    let store = |id: usize| json!({"type": "store_sql", "sql_id": id, "sql": format!("INSERT INTO t VALUES ({id})")});
    for (id, leader) in [1, 2, 0, 1].into_iter().enumerate() {
        voters.operate(0, &format!("promote URL --to n{leader}"));
        // Behind a write, the next round's text is stored at the leader.
        let mut requests = Vec::from_iter((id == 0).then(|| store(0)));
        requests.extend([json!({"type": "execute", "stmt": {"sql_id": id}}), store(id + 1)]);
        let pipeline = json!({"baton": baton, "requests": requests}).to_string();
        let (_, answer) = request(node, "POST", "/v2/pipeline", &pipeline).unwrap();
        assert!(!answer.contains("error"), "{answer}");
        baton = serde_json::from_str::<Json>(&answer).unwrap()["baton"].take();
    }
    voters.wait_rows(0, &[0, 1, 2, 3]);
}

/// The operator asks n0, which passes the promotion on to a voter without the database. A retry cannot help.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_promotion_that_another_node_refuses_keeps_its_code_and_kind() {
    let voters = Voters::steady(&[QUORUM, QUORUM, ""]).started();
    let (exit, said) = voters.cli(0, "promote URL --to n2");
    assert!(said.contains("n2 has no database") && said.contains("(DATABASE_UNKNOWN)"), "{said}");
    assert_eq!(exit, 2);
}

/// The steps that the hint of `REPAIR_IMPOSSIBLE` gives. No write ends the follower's fetch meanwhile.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_damaged_leader_is_repaired_as_a_follower_of_an_idle_cluster() {
    let voters = Voters::steady(&[QUORUM; 3]).started().with_table();
    let leader = voters.healthy();
    voters.insert(leader, 1);
    for entry in std::fs::read_dir(voters.group.dir.path().join(format!("n{leader}"))).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        if name == "main.db" || (name.starts_with("main.copy-") && name.ends_with(".db")) {
            let file = rusqlite::Connection::open(entry.path()).unwrap();
            file.execute_batch("DELETE FROM t").unwrap();
        }
    }
    assert_eq!(voters.cli(leader, "verify URL").0, 1);
    voters.operate(leader, &format!("promote URL --to n{}", (leader + 1) % 3));
    voters.operate(leader, "verify URL --repair");
    voters.wait_rows(leader, &[1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_member_with_a_tools_row_in_its_copy_file_lets_another_be_elected() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("replica.db");
    let with_file = format!("{QUORUM}copy_file = {file:?}\n");
    let mut voters = Voters::configured(&[QUORUM, &with_file, QUORUM]).started().with_table();
    voters.operate(0, "cluster set URL --prefer n0,n1,n2");
    wait_until("n0 leads", || voters.healthy() == 0);
    voters.insert(0, 1);
    voters.all().for_each(|i| voters.wait_rows(i, &[1]));
    // n1 is next in line. Alone, it can neither be elected nor repair its copy.
    voters.kill(2);
    voters.kill(0);
    rusqlite::Connection::open(&file).unwrap().execute_batch("INSERT INTO t VALUES (99)").unwrap();
    voters.start(2);
    voters.group.write(2, "INSERT INTO t SELECT max(n) + 1 FROM t");
    [2, 1].into_iter().for_each(|i| voters.wait_rows(i, &[1, 2]));
}
