//! Under load, one node after the other falls sick without dying. One sick node must not stop the cluster, a good verdict
//! must mean that a write succeeds, and no acknowledged write may be lost.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::support::load::under_load;
use crate::support::sickness::{Sickness, SmallDisk, attempt, health, wait_finding};
use crate::support::voters::{QUORUM, Voters};
use crate::support::{Random, retry, scenario_size};

fn three() -> Voters {
    Voters::configured(&[&*format!("lease = '1s'\n{QUORUM}"); 3])
}

/// A cluster, and what its clients were told.
struct Trial {
    voters: Voters,
    next: AtomicU64,
    acknowledged: Mutex<Vec<u64>>,
}

impl Trial {
    /// Runs `faults` while a client writes at each node.
    fn run(voters: Voters, faults: impl FnOnce(&Trial)) {
        let voters = voters.started().with_table();
        let trial = Trial { voters, next: AtomicU64::new(0), acknowledged: Mutex::default() };
        let step = |client: usize, _| {
            let _ = trial.write(client);
            std::thread::sleep(Duration::from_millis(20));
        };
        under_load(3, step, || faults(&trial));

        trial.voters.group.wait_equal();
        let stored = trial.voters.group.numbers(0, "SELECT n FROM t ORDER BY n");
        for n in trial.acknowledged.into_inner().unwrap() {
            assert!(stored.binary_search(&n).is_ok(), "{n} was acknowledged");
        }
    }

    fn write(&self, node: usize) -> Result<(), String> {
        let n = self.next.fetch_add(1, Ordering::Relaxed);
        attempt(&self.voters.group.nodes[node], &format!("INSERT INTO t VALUES ({n})"), "")?;
        self.acknowledged.lock().unwrap().push(n);
        Ok(())
    }

    /// Every node takes a write. Only those in `excused` may say instead that they are not well.
    fn expect_truth(&self, excused: &[usize]) {
        for i in self.voters.all() {
            let is_well = || health(&self.voters.group.nodes[i])["grade"] == "ok";
            retry(&format!("n{i} takes a write, or says why not"), || match self.write(i) {
                Err(_) if excused.contains(&i) && !is_well() => Ok(()),
                written => written,
            });
        }
    }

    /// The leader is chosen twice as often as both followers together.
    fn choose_node(&self, random: &mut Random) -> usize {
        if random.below(2) == 0 { self.voters.healthy() } else { random.below(3) }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn writes_go_on_or_the_verdict_says_why_not() {
    const FAULTS: [Option<Sickness>; 4] = [
        Some(Sickness::SyncsAndWritesHang),
        Some(Sickness::ClockSetBack),
        None,
        Some(Sickness::SyncsHang),
    ];
    let mut random = Random::fresh();
    Trial::run(three().with_faults(), |trial| {
        let voters = &trial.voters;
        for round in 0..scenario_size(1, 4, 60) {
            let sick = trial.choose_node(&mut random);
            let node = &voters.group.nodes[sick];
            // The fault begins at some call of a commit, or between two.
            std::thread::sleep(Duration::from_micros(random.below(30_000)));
            match FAULTS[round % FAULTS.len()] {
                Some(sickness) => {
                    sickness.begin(node);
                    if !matches!(sickness, Sickness::ClockSetBack) {
                        wait_finding(node, "disk-stalled");
                    }
                    trial.expect_truth(&[sick]);
                    sickness.end(node);
                }
                None => {
                    voters.set_thin(true);
                    trial.expect_truth(&[]);
                    voters.set_thin(false);
                }
            }
            voters.healthy();
            trial.expect_truth(&[]);
        }
    });
}

#[test]
fn disks_fill_up_under_load_and_are_freed() {
    let voters = three();
    let disks: Option<Vec<_>> =
        voters.group.nodes.iter().map(|node| SmallDisk::mount(node.folder())).collect();
    let Some(disks) = disks else { return eprintln!("skipped: no file system can be mounted") };
    let mut random = Random::fresh();
    Trial::run(voters, |trial| {
        let voters = &trial.voters;
        for round in 0..scenario_size(1, 3, 30) {
            let first = trial.choose_node(&mut random);
            let full: Vec<usize> = (0..=round % 3).map(|step| (first + step) % 3).collect();
            for &i in &full {
                disks[i].fill_under(&voters.group.nodes[i]);
            }
            // A quorum with room goes on. Without one, any node may refuse, if it says so.
            let excused = if full.len() == 1 { full.clone() } else { voters.all().collect() };
            trial.expect_truth(&excused);
            for &i in &full {
                disks[i].free();
            }
            voters.healthy();
            trial.expect_truth(&[]);
        }
    });
}
