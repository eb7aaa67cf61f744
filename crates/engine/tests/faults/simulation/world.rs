//! The event loop.

use super::context::{Context, Setup};
use super::node::SimulatedNode;

pub struct World {
    pub nodes: Vec<SimulatedNode>,
    pub cx: Context,
}

impl World {
    /// Two to five nodes. Each follows an earlier one, and some join late.
    pub fn new(setup: Setup) -> World {
        let mut cx = Context::new(setup);
        let mut nodes = vec![SimulatedNode::new(0, Vec::new(), &mut cx)];
        for address in 1..cx.random.pick(&[2, 3, 3, 3, 4, 4, 5]) {
            let mut node = SimulatedNode::new(address, vec![cx.random.below(address)], &mut cx);
            if address > 1 && cx.random.percent(40) {
                node.wakes_at = cx.random.below(150);
            }
            nodes.push(node);
        }
        World { nodes, cx }
    }

    /// Delivers the messages that are due, and lets most nodes take a step. Time stops at a violation.
    pub fn tick(&mut self) {
        let World { nodes, cx } = self;
        if cx.checker.violation.is_some() {
            return;
        }
        cx.now += 1;
        while let Some(messages) = cx.network.take_due(cx.now) {
            for message in messages {
                let node = &mut nodes[message.to];
                if node.is_running && node.wakes_at > cx.now {
                    cx.network.deliver_at(node.wakes_at, message);
                } else if node.is_running {
                    node.receive(&message, cx);
                }
            }
        }
        for node in nodes {
            if node.wakes_at <= cx.now && cx.random.percent(85) {
                node.step(cx);
            }
        }
    }

    /// Returns whether the nodes have reached `goal` within so many ticks.
    pub fn run_until(&mut self, ticks: usize, goal: impl Fn(&[SimulatedNode]) -> bool) -> bool {
        (0..ticks).any(|_| {
            self.tick();
            goal(&self.nodes)
        })
    }
}
