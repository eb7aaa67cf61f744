//! `diff`, `sync` and `export` read a member as a client does.

use crate::support::client::run;
use crate::support::peers::Site;
use crate::support::program::command;
use crate::support::relay::Forward;
use crate::support::voters::{QUORUM, Voters};
use crate::support::wait_until;

/// A member that was cut off passed its own copy for the database: `sync` deleted an acknowledged row in B, or copied
/// one that a failover then undid.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_member_that_is_cut_off_is_no_source_but_can_be_exported() {
    let settings = format!("{QUORUM}[limits]\nbusy_timeout = '1s'\n");
    let voters = Voters::configured(&[settings.as_str(); 3]).with_faults().started().with_table();
    let leader = voters.healthy();
    let follower = (leader + 1) % 3;
    let url = |i: usize| format!("http://{}/main", voters.group.nodes[i].listen);
    let file = |name: &str| voters.group.dir.path().join(name).display().to_string();
    let (b, export) = (file("b.db"), file("export.db"));

    voters.cut(|from, to| from == follower || to == follower);
    voters.insert(leader, 1);
    voters.operate(leader, &format!("sync {} {b} --create", url(leader)));
    voters.cut(|_, _| true);
    let briefly = ["Syncline-Timeout: 20ms"];
    run(voters.group.nodes[leader].listen, "INSERT INTO t (n) VALUES (2)", &briefly).unwrap_err();

    for i in [leader, follower] {
        let a = url(i);
        for line in [format!("diff {a} {b}"), format!("sync {a} {b}")] {
            voters.assert_refused(i, &line, "LEADER_UNCONFIRMED");
        }
    }
    // It cannot know whether the cluster has tenants by now.
    let unnamed = format!("export http://{} --to {export}", voters.group.nodes[follower].listen);
    voters.assert_refused(follower, &unnamed, "add --database with main");
    assert_eq!(voters.cli(follower, &format!("export {} --to {export}", url(follower))).0, 5);
    assert_eq!(voters.cli(follower, &format!("diff {export} {b}")).0, 1);
}

/// `sync --log` followed the leader's head, so B got a row whose write had an unknown outcome.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn following_the_log_copies_only_acknowledged_writes_under_any_preset() {
    let site = Site::new();
    let mut a = site.leader("");
    let mut follower = site.follower("b", &a, "");
    a.wait_counted(1);
    a.insert(1);
    a.kill();
    a.reconfigure("busy_timeout = '30s'", "busy_timeout = '1s'");
    a.restart();
    let (b, output) = (site.path("b.db"), site.path("output"));
    let mut sync = command(&["sync", &a.url(), b.to_str().unwrap(), "--create", "--log"]);
    let file = std::fs::File::create(&output).unwrap();
    sync.stdout(file.try_clone().unwrap()).stderr(file);
    let _sync = Forward::of(sync);
    let has_said = |text: &str| std::fs::read_to_string(&output).unwrap().contains(text);
    let rows = || {
        let b = rusqlite::Connection::open(&b).unwrap();
        b.query_row("SELECT count(*) FROM t", [], |row| row.get::<_, i64>(0)).unwrap()
    };
    wait_until("it has loaded B", || has_said("caught up"));

    follower.kill();
    assert_eq!(a.write(2, "syncline-timeout: 20ms").code, "OUTCOME_UNKNOWN");
    wait_until("it has seen the write", || has_said("LEADER_UNCONFIRMED") || rows() == 2);
    assert_eq!(rows(), 1);
    follower.start();
    wait_until("it copies the write once that is acknowledged", || rows() == 2);
}
