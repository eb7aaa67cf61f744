//! What a queue adds to a policy. `docs/setups/datacenters.md` backs these sentences.

use syncline_engine::Ship;

use super::explanation::{Explanation, cost};
use crate::config::Database;
use crate::config::units::show_size;

pub(crate) fn extend(mut explanation: Explanation, db: &Database, queue: &str) -> Explanation {
    if db.ship == Ship::Queue && !db.mirrored {
        explanation.preset = "relay";
    }
    explanation.promises.extend([
        format!("Commits reach other datacenters through {queue}. No write waits for the queue or for a destination."),
        "A destination applies each commit once and in order, whatever the queue repeats, loses or expires.".into(),
    ]);
    let log = format!(
        "the leader keeps its log for it, up to {}, and then raises an alarm",
        show_size(db.keep_size)
    );
    explanation.failures.extend([
        cost("the queue is unreachable", "nothing", "writes continue; destinations serve what they have, and report `stale`", "all nodes reconnect and catch up"),
        cost("the queue loses or expires messages", "nothing", "a destination stops at the gap",
            "it reads the queue again, then asks a node for its log, for the rows that differ, or for a full copy"),
        cost("loss of a destination", "nothing", &log, "restart it: it reads the queue, or heals in the same way"),
        cost("loss of the leader's datacenter", "acknowledged writes that no destination gets from the queue",
            "destinations serve reads; writes are refused", "`syncline promote --accept-loss` a destination once it has read the queue to its end"),
    ]);
    explanation
}
