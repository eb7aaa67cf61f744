//! A leader that is cut off commits some more writes. Those that no client was told of need no operator.

use serde_json::Value as Json;

use crate::support::client::run;
use crate::support::voters::{QUORUM, Voters};
use crate::support::wait_until;

const BRIEFLY: &str = "Syncline-Timeout: 20ms";
const AT_DISK: &str = "Syncline-Acknowledge: disk";

fn reasons(voters: &Voters, i: usize) -> Vec<String> {
    let reason = |line| serde_json::from_str::<Json>(line).unwrap()["reason"].to_string();
    voters.operate(i, "held list URL --json").lines().map(reason).collect()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn only_undone_writes_that_a_client_may_rely_on_wait_for_an_operator() {
    let mut voters = Voters::steady(&[QUORUM; 3]).with_faults().started().with_table();
    let old = voters.healthy();
    let (other, replica, address) = ((old + 1) % 3, 3, voters.group.nodes[old].listen);
    voters.group.add_follower(address);
    voters.insert(replica, 0);
    voters.wait_rows(replica, &[0]);

    voters.cut(|from, to| from == old || to == old);
    let insert = |n: u64| format!("INSERT INTO t (rowid, n) VALUES ({n}00, {n})");
    let assert_unknown = |sql: &str, headers: &[&str]| {
        let error = run(address, sql, headers).unwrap_err();
        assert!(error.contains("OUTCOME_UNKNOWN"), "{sql}: {error}");
    };
    // The second write is acknowledged, and may build on the first.
    assert_unknown(&insert(1), &[BRIEFLY]);
    run(address, &insert(2), &[AT_DISK]).unwrap();
    // The third has waited for the quorum, so its retry cannot settle for less.
    assert_unknown(&insert(3), &[BRIEFLY, "Idempotency-Key: c, 3"]);
    assert_unknown(&insert(3), &[BRIEFLY, "Idempotency-Key: c, 3", AT_DISK]);
    voters.wait_rows(replica, &[0, 1, 2, 3]);
    voters.insert(other, 4);
    voters.cut(|_, _| false);

    let unacknowledged = r#""undone; never acknowledged""#;
    for i in [old, replica] {
        let expected = [r#""undone""#, r#""undone""#, unacknowledged];
        wait_until("the third write needs nobody", || reasons(&voters, i) == expected);
    }
    voters.wait_problem(other, "writes were undone, and are held: 2");
    assert!(voters.operate(old, "held replay URL --all").contains("replayed 2 of 2"));
    voters.wait_rows(other, &[0, 1, 2, 4]);
    voters.operate(other, "cluster status URL");
    voters.operate(old, "status URL");
    let shown = voters.operate(old, "held show URL 3");
    assert!(shown.contains("insert into t: (3)") && !shown.contains("quorum"), "{shown}");

    // It outlasts a restart, but not the log.
    voters.kill(old);
    voters.start(old);
    assert_eq!(reasons(&voters, old), [unacknowledged]);
    voters.kill(old);
    voters.environment.push(("SYNCLINE__DATABASES__MAIN__LOG__KEEP_FOR", "100ms".into()));
    voters.start(old);
    wait_until("it has expired", || reasons(&voters, old).is_empty());
}

/// The commit of `compact` did not record that it waits for the quorum, so it and all before it needed an operator.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_undone_compact_needs_no_operator() {
    let settings = format!("{QUORUM}[limits]\nbusy_timeout = '1s'\n");
    let voters = Voters::steady(&[settings.as_str(); 3]).with_faults().started().with_table();
    let old = voters.healthy();
    voters.operate(old, "compact URL");
    // The next `compact` would wait for a follower that lacks this one's commit, and outlast the lease.
    voters.group.wait_status(old, "both followers have reported the last commit", |status| {
        let is_level = |i: usize| status["readers"][i]["position"] == status["position"];
        is_level(0) && is_level(1)
    });
    voters.cut(|from, to| from == old || to == old);
    voters.assert_refused(old, "compact URL", "OUTCOME_UNKNOWN");
    voters.insert((old + 1) % 3, 1);
    voters.cut(|_, _| false);
    wait_until("it needs nobody", || reasons(&voters, old) == [r#""undone; never acknowledged""#]);
}

/// The list advised `replay --all`, which leaves these writes out.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_replay_is_advised_for_writes_that_were_never_acknowledged() {
    let voters = Voters::steady(&[QUORUM; 3]).with_faults().started().with_table();
    let old = voters.healthy();
    voters.cut(|from, to| from == old || to == old);
    for _ in 0..2 {
        run(voters.group.nodes[old].listen, "INSERT INTO t VALUES (2)", &[BRIEFLY]).unwrap_err();
    }
    voters.insert((old + 1) % 3, 1);
    voters.cut(|_, _| false);
    wait_until("they need nobody", || {
        reasons(&voters, old) == [r#""undone; never acknowledged""#; 2]
    });
    let listed = voters.operate(old, "held list URL");
    assert!(!listed.contains("replay"), "{listed}");
}
