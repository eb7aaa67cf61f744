//! Histories that broke earlier versions of the rules, over real stores. A leads B and C with w = 1.

use syncline_base::change::Position;
use syncline_protocol::order::grant::ElectionBlocker;

use super::world::World;
use crate::support::Random;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

fn three() -> World {
    World::new(3, 1, Random::new(1), true)
}

/// A write that the leader has synced, and that these followers fetch.
fn write(world: &mut World, leader: usize, followers: &[usize]) -> Position {
    assert!(world.nodes[leader].serves());
    world.ship(leader);
    world.nodes[leader].sync();
    world.acknowledge(leader);
    followers.iter().for_each(|follower| world.follow(*follower));
    world.nodes[leader].replica.history.position
}

#[track_caller]
fn assert_has(world: &mut World, node: usize, write: Position) {
    assert_eq!(world.checker.violation, None);
    assert!(world.nodes[node].replica.history.has(write));
    world.nodes[node].replica.check_store();
}

#[test]
fn a_quiet_epoch_outranks_a_longer_log() {
    let world = &mut three();
    let inherited = write(world, A, &[]);
    let attempt = world.propose(B, &[A, B, C], &[C], 1).unwrap();
    world.seal(attempt, C);
    while world.advance(B) {}
    world.give_up(B);
    world.take_epoch(A, &[C], 1).unwrap();
    world.take_epoch(B, &[C], 1).unwrap();
    assert_has(world, B, inherited);
}

#[test]
fn a_complete_that_arrives_after_a_newer_epoch_is_refused() {
    let world = &mut three();
    let late = world.open_epoch(B, &[C], 1).unwrap();
    assert!(world.attempts[late].opened.is_some());
    let newer = world.open_epoch(A, &[C], 1).unwrap();
    assert!(!world.complete(late) && !world.nodes[B].serves());
    assert!(world.complete(newer));
}

#[test]
fn a_new_leader_that_crashes_has_synced_what_it_caught_up() {
    let world = &mut three();
    let acknowledged = write(world, A, &[B]);
    world.take_epoch(C, &[B], 1).unwrap();
    world.crash(C);
    world.take_epoch(C, &[], 0).unwrap();
    assert_has(world, C, acknowledged);
}

#[test]
fn a_follower_that_restarts_behind_a_lagging_source_keeps_its_commits() {
    let world = &mut three();
    let (acknowledged, lagging) = (write(world, A, &[C]), world.nodes[B].state());
    world.crash(C);
    world.nodes[C].receive(lagging);
    while world.nodes[C].apply() {}
    world.take_epoch(B, &[C], 1).unwrap();
    assert_has(world, B, acknowledged);
}

#[test]
fn a_copy_that_is_older_than_an_acknowledged_write_replaces_nothing() {
    let world = &mut three();
    let (old, acknowledged) = (world.nodes[A].state(), write(world, A, &[C]));
    world.nodes[C].receive(old);
    while world.nodes[C].apply() {}
    world.take_epoch(B, &[C], 1).unwrap();
    assert_has(world, B, acknowledged);
}

#[test]
fn a_candidate_gives_up_when_the_best_answer_is_wiped() {
    let world = &mut three();
    let acknowledged = write(world, A, &[B]);
    let attempt = world.propose(C, &[A, B, C], &[B], 1).unwrap();
    world.seal(attempt, B);
    world.replace_disk(B);
    while world.advance(C) {}
    assert!(!world.nodes[C].record.leads);
    assert_eq!(
        world.take_epoch(C, &[B], 1),
        Err(ElectionBlocker::Missing(vec!["n0".into(), "n1".into()]))
    );
    world.take_epoch(C, &[A, B], 1).unwrap();
    assert_has(world, C, acknowledged);
}

#[test]
fn degrading_during_a_failover_ends_that_failover() {
    let world = &mut three();
    let failover = world.open_epoch(B, &[C], 1).unwrap();
    world.take_epoch(A, &[], 0).unwrap();
    let alone = write(world, A, &[]);
    assert!(world.acknowledged.contains(&alone) && !world.complete(failover));
    assert_eq!(world.take_epoch(B, &[C], 1), Err(ElectionBlocker::Missing(vec!["n0".into()])));
}

#[test]
fn a_restored_leader_vouches_for_nothing() {
    let world = &mut three();
    world.nodes[A].back_up(1);
    world.take_epoch(A, &[B, C], 1).unwrap();
    let acknowledged = write(world, A, &[B]);
    world.replace_disk(A);
    assert_eq!(world.take_epoch(A, &[C], 1), Err(ElectionBlocker::NotMember));
    assert!(matches!(world.take_epoch(C, &[A], 1), Err(ElectionBlocker::Missing(_))));
    world.take_epoch(C, &[A, B], 1).unwrap();
    assert_has(world, A, acknowledged);
}

#[test]
fn an_undone_commit_that_returns_is_no_longer_held() {
    let world = &mut three();
    let attempt = world.propose(C, &[A, B, C], &[B], 1).unwrap();
    world.seal(attempt, B);
    while world.advance(C) {}
    // B was applying this answer when it was sealed.
    let (undone, answer) = (write(world, A, &[]), world.nodes[A].state());
    while world.nodes[B].approach(&answer.history) {}
    world.follow(B);
    assert!(!world.nodes[B].replica.history.has(undone));
    world.take_epoch(A, &[], 0).unwrap();
    world.learn(B);
    world.follow(B);
    assert_has(world, B, undone);
}

#[test]
fn under_all_one_dead_member_stops_writes_until_it_is_removed() {
    let world = &mut World::new(3, 2, Random::new(1), true);
    let acknowledged = write(world, A, &[B, C]);
    write(world, A, &[B]);
    assert_eq!(world.acknowledged, [acknowledged]);
    assert_eq!(
        world.take_epoch(B, &[C], 2),
        Err(ElectionBlocker::TooFewFollowers { answer: 1, needed: 2 })
    );
    let attempt = world.propose(C, &[C], &[], 0).unwrap();
    while world.advance(C) {}
    assert!(world.complete(attempt));
    assert_has(world, C, acknowledged);
}

#[test]
fn a_directory_becomes_a_member_only_if_it_has_stated_its_term() {
    let world = &mut three();
    world.replace_disk(C);
    assert!(world.take_epoch(A, &[B], 1).is_err());
    world.take_epoch(A, &[B, C], 1).unwrap();
}

#[test]
fn a_deposed_leader_acknowledges_only_the_writes_that_its_successor_kept() {
    let world = &mut three();
    let kept = write(world, A, &[]);
    world.fetch(B);
    while world.nodes[B].apply() {}
    write(world, A, &[]);
    world.take_epoch(B, &[C], 1).unwrap();
    world.learn(A);
    world.acknowledge(A);
    assert_eq!(world.acknowledged, []);
    world.follow(A);
    world.acknowledge(A);
    assert_eq!(world.acknowledged, [kept]);
    assert_has(world, B, kept);
}

/// A tries to go on alone, but B and C replace it before that epoch is complete.
#[test]
fn an_abandoned_epoch_acknowledges_no_earlier_write() {
    let world = &mut three();
    write(world, A, &[]);
    world.open_epoch(A, &[], 0).unwrap();
    world.acknowledge(A);
    world.take_epoch(B, &[C], 1).unwrap();
    assert_eq!(world.checker.violation, None);
    assert_eq!(world.acknowledged, []);
}
