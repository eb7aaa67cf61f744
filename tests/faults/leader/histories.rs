//! Clients read and write on all nodes while the leader hands over, or is paused and replaced.

use crate::history::recorder::{NODES, Recorder, SURVIVING, TABLE};
use crate::support::group::Group;
use crate::support::load::under_load;
use crate::support::{Random, sized};

#[test]
fn reads_keep_their_guarantees_while_the_leader_changes() {
    let (group, mut chance) = (Group::start(NODES - 1), Random::fresh());
    group.write(0, TABLE);
    group.wait_equal();
    let recorder = Recorder::new(group.addresses());
    let change_leaders = || {
        let mut leader = 0;
        recorder.wait_for_progress();
        for change in 0..sized(2, 6, 60) {
            let next = (leader + 1 + chance.below(2)) % NODES;
            if change % 3 == 1 {
                group.nodes[leader].signal(libc::SIGSTOP);
                group.promote(next);
                recorder.surprise(leader, next, || group.nodes[leader].signal(libc::SIGCONT));
            } else {
                group.promote(next);
            }
            leader = next;
            group.wait_all_count(leader);
            recorder.wait_for_progress();
        }
    };
    under_load(3 * NODES, |client, turn| recorder.step(client, turn), change_leaders);
    group.wait_equal();
    recorder.check(&group.numbers(0, SURVIVING));
}
