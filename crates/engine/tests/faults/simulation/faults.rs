//! The first part of a run: clients write while things go wrong.
//!
//! Each run draws its own mix of faults. With all of them at once, most runs would soon have no leader.

use super::context::{Context, Event};
use super::network::Address;
use super::node::{MemberFile, SimulatedNode};
use super::replica::Replica;
use super::world::World;

const TICKS: usize = 300;

#[derive(Clone, Copy)]
enum Fault {
    Crash,
    /// Crashes a candidate, or a leader between shipping and syncing.
    CrashBusyNode,
    Pause,
    CutOneWay,
    Partition,
    Wipe,
    /// Takes a backup of a node, or restores the one that it has.
    Restore,
    Remove,
    Promote,
    AcceptLoss,
}

/// Each fault with the percentage of runs that have it, and its greatest weight.
const MIX: [(Fault, usize, usize); 10] = [
    (Fault::Crash, 60, 3),
    (Fault::CrashBusyNode, 60, 4),
    (Fault::Pause, 40, 2),
    (Fault::CutOneWay, 60, 4),
    (Fault::Partition, 70, 3),
    (Fault::Wipe, 25, 1),
    (Fault::Restore, 25, 3),
    (Fault::Remove, 50, 4),
    (Fault::Promote, 100, 8),
    (Fault::AcceptLoss, 20, 1),
];

type Backup = Option<(Replica, MemberFile)>;

pub fn run(world: &mut World) {
    let (random, mut mix) = (&mut world.cx.random, Vec::new());
    for (fault, share, weight) in MIX {
        if random.percent(share) {
            mix.extend(vec![fault; 1 + random.below(weight)]);
        }
    }
    let (fault_rate, write_rate) = (random.pick(&[6, 12, 24]), random.pick(&[5, 15, 40]));
    world.cx.network.unreliability = random.pick(&[0, 2, 5, 15]);
    let mut backups: Vec<Backup> = world.nodes.iter().map(|_| None).collect();
    while world.cx.now < TICKS && world.cx.checker.violation.is_none() {
        for node in &mut world.nodes {
            if node.wakes_at <= world.cx.now && world.cx.random.percent(write_rate) {
                node.write(&mut world.cx);
            }
        }
        if world.cx.random.percent(fault_rate) {
            inject(world.cx.random.pick(&mix), world, &mut backups);
        }
        world.tick();
    }
}

fn inject(fault: Fault, World { nodes, cx }: &mut World, backups: &mut [Backup]) {
    let (count, longest) = (nodes.len(), cx.random.pick(&[4, 20, 80]));
    let (address, until) = (cx.random.below(count), cx.now + cx.random.below(longest));
    let node = &mut nodes[address];
    match fault {
        Fault::Crash => crash(node, until, cx),
        Fault::CrashBusyNode => {
            let is_busy = |node: &&mut SimulatedNode| {
                node.tail().is_some() || node.process.candidacy.is_some()
            };
            nodes.iter_mut().filter(is_busy).take(1).for_each(|node| crash(node, until, cx));
        }
        Fault::Pause => {
            node.wakes_at = until;
            cx.note(address, Event::Paused, format_args!("until {until}"));
        }
        Fault::CutOneWay => cut(address, &[cx.random.below(count)], until + 20, cx),
        Fault::Partition => {
            let (left, right): (Vec<_>, Vec<_>) = (0..count).partition(|_| cx.random.percent(50));
            left.iter().for_each(|node| cut(*node, &right, until + 20, cx));
            right.iter().for_each(|node| cut(*node, &left, until + 20, cx));
        }
        Fault::Wipe => {
            *node = SimulatedNode::new(address, node.follow.clone(), cx);
            node.note(Event::Wiped, cx);
        }
        Fault::Restore => back_up_or_restore(node, &mut backups[address], cx),
        Fault::Remove => nodes.iter_mut().for_each(|node| remove_a_follower(node, cx)),
        Fault::Promote | Fault::AcceptLoss => {
            node.promote(matches!(fault, Fault::AcceptLoss), cx);
            if nodes.iter().filter(|node| node.process.candidacy.is_some()).count() > 1 {
                nodes[address].note(Event::PromotedConcurrently, cx);
            }
        }
    }
}

fn crash(node: &mut SimulatedNode, until: usize, cx: &mut Context) {
    node.crash(cx);
    node.wakes_at = until;
}

fn cut(from: Address, others: &[Address], until: usize, cx: &mut Context) {
    cx.network.cuts.extend(others.iter().map(|to| ((from, *to), until)));
    cx.note(from, Event::Cut, format_args!("towards {others:?} until {until}"));
}

fn remove_a_follower(node: &mut SimulatedNode, cx: &mut Context) {
    let followers = &node.file.record.roster.followers;
    if !followers.is_empty() {
        node.remove_follower(followers[cx.random.below(followers.len())].contact.id, cx);
    }
}

/// Restores the whole directory, or the copy alone where the member file can show that.
fn back_up_or_restore(node: &mut SimulatedNode, backup: &mut Backup, cx: &mut Context) {
    let Some((replica, file)) = backup.take() else {
        let replica = node.replica.after_power_loss(cx.random.number());
        node.crash(cx);
        *backup = Some((replica, node.file.clone()));
        return;
    };
    node.crash(cx);
    node.replica = replica;
    if node.durable() >= node.saved_vouched || cx.random.percent(50) {
        node.file = file;
        node.draw_id(cx);
        node.save();
    }
    node.note(Event::Restored, cx);
}
