//! Under load, one node after the other falls sick without dying. One sick node must not stop the cluster, a good verdict
//! must mean that a write succeeds, and no acknowledged write may be lost.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::support::load::under_load;
use crate::support::sickness::{Sickness, attempt, health, wait_finding};
use crate::support::voters::{QUORUM, Voters};
use crate::support::{Random, retry, sized};

#[test]
fn writes_go_on_or_the_verdict_says_why_not() {
    let voters = Voters::configured(&[&*format!("lease = '1s'\n{QUORUM}"); 3])
        .with_faults()
        .started()
        .with_table();
    let nodes = &voters.group.nodes;
    let mut random = Random::fresh();
    let next = AtomicU64::new(0);
    let acknowledged = Mutex::new(Vec::new());
    let write = |i: usize| {
        let n = next.fetch_add(1, Ordering::Relaxed);
        let written = attempt(&nodes[i], &format!("INSERT INTO t VALUES ({n})"), "");
        written.map(|_| acknowledged.lock().unwrap().push(n))
    };
    let expect_truth = |sick: usize| {
        for i in voters.all() {
            retry(&format!("n{i} takes a write, or says why not"), || match write(i) {
                Err(_) if i == sick && health(&nodes[i])["grade"] != "ok" => Ok(()),
                written => written,
            });
        }
    };
    let step = |client: usize, _| {
        let _ = write(client);
        std::thread::sleep(Duration::from_millis(20));
    };
    under_load(3, step, || {
        for round in 0..sized(1, 4, 60) {
            let sick = if random.below(2) == 0 { voters.healthy() } else { random.below(3) };
            // The fault begins at some call of a commit, or between two.
            std::thread::sleep(Duration::from_micros(random.below(30_000)));
            match [
                Some(Sickness::SyncsAndWritesHang),
                Some(Sickness::ClockSetBack),
                None,
                Some(Sickness::SyncsHang),
            ][round % 4]
            {
                Some(sickness) => {
                    sickness.begin(&nodes[sick]);
                    if !matches!(sickness, Sickness::ClockSetBack) {
                        wait_finding(&nodes[sick], "disk-stalled");
                    }
                    expect_truth(sick);
                    sickness.end(&nodes[sick]);
                }
                None => {
                    voters.set_thin(true);
                    expect_truth(sick);
                    voters.set_thin(false);
                }
            }
            voters.healthy();
        }
    });
    voters.group.wait_equal();
    let stored = voters.group.numbers(0, "SELECT n FROM t ORDER BY n");
    for n in acknowledged.into_inner().unwrap() {
        assert!(stored.binary_search(&n).is_ok(), "{n} was acknowledged");
    }
}
