//! Clusters that lose power, disks, links or their manager, with no operator.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::support::client::run;
use crate::support::group::idempotency_key;
use crate::support::links::forget_unsynced;
use crate::support::load::under_load;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{SHIM, back_off, retry, sized, wait_until};

const NODES: usize = 3;

/// Long enough for a failover, if the nodes wanted one.
const TWO_LEASES: Duration = Duration::from_secs(4);

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn after_a_power_cut_everywhere_the_cluster_comes_back_and_retried_writes_happen_once() {
    let mut voters = Voters::configured(&[QUORUM; NODES]).with_faults().started().with_table();
    let (addresses, acknowledged) = (voters.group.addresses(), Mutex::new(Vec::new()));
    let write = |client: usize, turn: usize| {
        let (n, mut nodes) =
            ((turn * NODES + client) as u64, addresses.iter().cycle().skip(client));
        let sql = format!("INSERT INTO t VALUES ({n})");
        retry(&sql, || run(*nodes.next().unwrap(), &sql, &[&idempotency_key(&sql)]));
        acknowledged.lock().unwrap().push(n);
    };
    under_load(NODES, write, || {
        let mut cuts_that_hurt = 0;
        for _ in 0..100 {
            let before = acknowledged.lock().unwrap().len();
            wait_until("writes go on", || acknowledged.lock().unwrap().len() > before + 20);
            if cuts_that_hurt == sized(1, 3, 20) {
                return;
            }
            voters.group.nodes.iter().for_each(|node| node.signal(libc::SIGKILL));
            voters.all().for_each(|i| voters.kill(i));
            cuts_that_hurt += voters
                .group
                .nodes
                .iter()
                .map(|node| forget_unsynced(node.folder()))
                .sum::<usize>()
                .min(1);
            voters.all().for_each(|i| voters.start(i));
        }
        panic!("the power cuts take no unsynced write");
    });
    let mut acknowledged = acknowledged.into_inner().unwrap();
    acknowledged.sort_unstable();
    voters.all().for_each(|i| voters.wait_rows(i, &acknowledged));
    // What the failovers have undone was never acknowledged, so no finding is left.
    voters.healthy();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_and_one_follower_of_five_go_on_without_the_manager() {
    let mut voters =
        Voters::configured(&["[databases.main]\npreset = \"leader\"\n"; 5]).started().with_table();
    let leader = voters.healthy();
    let follower = (leader + 1) % 5;
    (2..5).for_each(|i| voters.kill((leader + i) % 5));
    let epoch = voters.wait_problem(leader, "the manager is unavailable").databases[0].epoch;
    voters.wait(follower, "it misses the others", |status| {
        status.nodes.iter().filter(|node| node.answers).count() <= 2
    });
    voters.assert_refused(follower, "promote URL", "MANAGER_UNAVAILABLE");
    voters.kill(follower);
    voters.start(follower);
    let began = Instant::now();
    for n in (1..).take_while(|_| began.elapsed() < TWO_LEASES) {
        voters.insert(follower, n);
        let read = || {
            run(
                voters.group.nodes[follower].listen,
                "SELECT max(n) FROM t",
                &["Syncline-Read: linearizable"],
            )
        };
        assert_eq!(retry("a read", read).numbers(), [n]);
    }
    assert_eq!(voters.wait_problem(leader, "the manager is unavailable").databases[0].epoch, epoch);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_follower_that_alone_misses_the_leader_does_not_replace_it_and_knows_that_it_is_stale() {
    let voters = Voters::configured(&[QUORUM; NODES]).with_faults().started().with_table();
    let leader = voters.healthy();
    let (cut, epoch) =
        ((leader + 1) % NODES, voters.wait(leader, "it answers", |_| true).databases[0].epoch);
    voters.cut(|from, to| (from, to) == (cut, leader));
    voters.wait_problem(leader, "other members still confirm it");
    std::thread::sleep(TWO_LEASES);
    let read =
        |i: usize| run(voters.group.nodes[i].listen, "SELECT 1", &["Syncline-Read: max-stale=3s"]);
    assert!(read(cut).unwrap_err().contains("STALE"));
    assert!(
        (0..100).any(|_| read((leader + 2) % NODES).inspect_err(|_| back_off()).is_ok()),
        "beats keep an idle follower fresh"
    );
    assert_eq!(voters.wait(leader, "it answers", |_| true).databases[0].epoch, epoch);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_pair_degrades_behind_an_epoch_and_then_waits_for_its_only_copy() {
    let pair = "[databases.main]\npreset = \"leader\"\non_timeout = \"degrade\"\n";
    let mut voters = Voters::configured(&[pair, pair, ""]).started().with_table();
    let old = voters.healthy();
    voters.kill(old);
    voters.insert(1 - old, 1);
    voters.wait_problem(2, "degraded");

    voters.kill(1 - old);
    voters.start(old);
    voters.wait_problem(2, "acknowledged writes may be only on");
    voters.assert_refused(2, &format!("promote URL --to n{old}"), "LOSS_POSSIBLE");

    voters.start(1 - old);
    voters.healthy();
    voters.wait_rows(old, &[1]);
    voters.wait(2, "w is back", |status| status.databases[0].needed == 1);
}

/// The leader's disk has the fault while a file exists, whose name the shim gets in `variable`.
fn replace_leader_whose_disk_fails(variable: &'static str) {
    let mut voters = Voters::configured(&[&format!("lease = \"1s\"\n{QUORUM}")[..]; NODES]);
    let fault = voters.group.dir.path().join("fault");
    (1..NODES).for_each(|i| voters.start(i));
    voters.environment = vec![
        ("LD_PRELOAD", SHIM.clone()),
        ("SHIM_FAIL_SUFFIX", ".db-wal".into()),
        (variable, fault.display().to_string()),
    ];
    voters.start(0);
    voters.healthy();
    voters.operate(0, "promote URL");
    let voters = voters.with_table();
    std::fs::write(&fault, "").unwrap();
    (1..=2).for_each(|n| voters.insert(1, n));
    std::fs::remove_file(fault).unwrap();
    voters.healthy();
    voters.all().for_each(|i| voters.wait_rows(i, &[1, 2]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_with_a_full_disk_is_replaced_and_the_write_that_it_shipped_happens_once() {
    replace_leader_whose_disk_fails("SHIM_FULL_FILE");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_whose_disk_stalls_is_replaced() {
    replace_leader_whose_disk_fails("SHIM_STALL_FILE");
}

#[test]
fn a_write_that_changes_nothing_does_not_vouch_for_an_unconfirmed_one() {
    let voters = Voters::configured(&[QUORUM; NODES]).with_faults().started();
    let leader = voters.group.nodes[voters.healthy()].listen;
    voters.cut(|_, _| true);
    for _ in 0..2 {
        run(leader, "CREATE TABLE IF NOT EXISTS t (n)", &["Syncline-Timeout: 200ms"]).unwrap_err();
    }
}
