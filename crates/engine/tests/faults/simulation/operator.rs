//! The second part of a run: the faults end, an operator promotes one node, and all copies must converge.

use syncline_base::change::member::NodeRecord;
use syncline_protocol::order::succession::{Succession, judge};

use super::checker::Violation;
use super::context::Event;
use super::follower::Following;
use super::network::{Address, Network};
use super::node::SimulatedNode;
use super::world::World;

/// Ticks that any step of the repair may take.
const PATIENCE: usize = 400;

pub fn repair(world: &mut World) {
    if world.cx.checker.violation.is_some() {
        return;
    }
    end_faults(world);
    if !promote(world).is_some_and(|leader| converge(world, leader)) {
        world.cx.checker.fail(Violation::NotConverged);
    }
    for node in &mut world.nodes {
        node.note(Event::Ended, &mut world.cx);
        node.replica.check_store();
    }
}

/// Also gives every node the addresses of all others, since a wiped node has forgotten them.
fn end_faults(world: &mut World) {
    (world.cx.is_repairing, world.cx.network.unreliability) = (true, 0);
    world.cx.network.cuts.clear();
    let count = world.nodes.len();
    for node in &mut world.nodes {
        (node.wakes_at, node.follow) = (0, (0..count).collect());
    }
    world.run_until(Network::LONGEST_DELAY, |_| false);
    world.run_until(PATIENCE, has_no_candidate);
}

fn has_no_candidate(nodes: &[SimulatedNode]) -> bool {
    nodes.iter().all(|node| node.process.candidacy.is_none())
}

/// Accepts a loss only if the promotion asks for that.
fn promote(world: &mut World) -> Option<Address> {
    let copies = world.nodes.iter().filter(|node| node.has_copy());
    let chosen =
        copies.max_by_key(|node| (node.durable().0 > 0, world.cx.random.number()))?.address;
    world.nodes[chosen].step_down();
    world.nodes[chosen].promote(true, &mut world.cx);
    world.run_until(PATIENCE, has_no_candidate);
    world.nodes[chosen].file.record.leads.then_some(chosen)
}

/// All copies become equal, one node leads, and it acknowledges a new write.
fn converge(world: &mut World, leader: Address) -> bool {
    world.nodes[leader].write(&mut world.cx);
    keep_leaders_database(world, leader);
    world.run_until(PATIENCE, |nodes| {
        let (head, leading) = (nodes[leader].history().position, &nodes[leader].process.leading);
        leading.as_ref().is_some_and(|leading| leading.waiting.is_empty())
            && nodes.iter().all(|node| node.replica.history.position == head)
            && nodes.iter().filter(|node| node.file.record.leads).count() == 1
    })
}

/// Runs `resolve --keep peer` at the nodes that have another database, or that the promotion missed in a split.
fn keep_leaders_database(World { nodes, cx }: &mut World, leader: Address) {
    let leader = nodes[leader].view();
    for node in nodes {
        let me = node.view();
        let is_split =
            me.promised() != leader.promotion() && judge(&me, &leader) == Succession::Split;
        if is_split || me.lineage.0.first() != leader.lineage.0.first() {
            node.step_down();
            node.file.record = NodeRecord::default();
            node.become_new_member(cx);
            node.process.following = Following::forced_to(&leader);
            node.note(Event::Resolved, cx);
        }
    }
}
