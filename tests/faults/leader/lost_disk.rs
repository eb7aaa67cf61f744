//! The leader loses its disk under load, a follower is promoted, and the wiped node comes back as a follower.

use std::collections::HashSet;
use std::sync::Mutex;

use crate::support::client::run;
use crate::support::group::Group;
use crate::support::load::under_load;
use crate::support::{Random, back_off, sized, wait_until};

const CLIENTS: usize = 6;

#[derive(Default)]
struct Acknowledged(Mutex<Vec<u64>>);

impl Acknowledged {
    fn count(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    fn wait_for_more(&self, more: u64) {
        let goal = self.count() + more as usize;
        wait_until("writes are acknowledged", || self.count() >= goal);
    }

    fn assert_on(&self, group: &Group, i: usize) {
        let mut missing = self.0.lock().unwrap().clone();
        let stored: HashSet<_> = group.numbers(i, "SELECT n FROM t").into_iter().collect();
        missing.retain(|n| !stored.contains(n));
        assert!(missing.is_empty(), "n{i} lacks acknowledged writes: {missing:?}");
    }
}

#[test]
fn acknowledged_writes_survive_the_leaders_disk() {
    let (mut group, mut chance, cycles) = (Group::start(2), Random::fresh(), sized(3, 9, 100));
    group.write(0, "CREATE TABLE t (n INTEGER PRIMARY KEY)");
    let (addresses, acknowledged) = (group.addresses(), Acknowledged::default());
    let insert = |client: usize, turn: usize| {
        let n = (turn * CLIENTS + client) as u64;
        // Half of the clients rely on the level that a promoted follower inherits.
        let headers = &["Syncline-Acknowledge: followers(1)"][..client % 2];
        match run(addresses[client % 3], &format!("INSERT INTO t VALUES ({n})"), headers) {
            Ok(_) => acknowledged.0.lock().unwrap().push(n),
            Err(_) => back_off(),
        }
    };
    under_load(CLIENTS, insert, || {
        let mut leader = 0;
        for cycle in 0..cycles {
            let next = (leader + 1 + chance.below(2)) % 3;
            // In two cycles of three, only the other follower confirms the last writes.
            match cycle % 3 {
                0 => {}
                1 => group.nodes[next].signal(libc::SIGSTOP),
                _ => group.nodes[next].kill(),
            }
            acknowledged.wait_for_more(20 + chance.below(40));
            group.wipe(leader, next);
            match cycle % 3 {
                0 => {}
                1 => group.nodes[next].signal(libc::SIGCONT),
                _ => [3 - leader - next, next].into_iter().for_each(|i| group.restart(i)),
            }
            group.promote(next);
            acknowledged.assert_on(&group, next);
            group.restart(leader);
            leader = next;
            group.wait_all_count(leader);
        }
    });
    group.wait_equal();
    (0..3).for_each(|i| acknowledged.assert_on(&group, i));
    eprintln!("{cycles} lost disks, {} acknowledged writes", acknowledged.count());
}
