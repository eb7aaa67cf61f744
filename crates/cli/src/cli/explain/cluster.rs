//! A database in a cluster. `docs/setups/cluster.md` backs these sentences.

use syncline_engine::OnTimeout;
use syncline_protocol::acknowledge::Level;

use super::explanation::{Explanation, FailureCost, cost, unsynced};
use super::leader;
use crate::config::Database;

pub(crate) fn explain(db: &Database) -> Explanation {
    let mut answers = leader::answers(db);
    answers[0].answer = "manager".into();
    answers[0].means =
        "the leader orders all writes, in an epoch that a majority of the voters has granted"
            .into();
    Explanation {
        database: db.name.clone(),
        preset: if db.acknowledge == Level::Quorum { "quorum" } else { "leader" },
        role: "member",
        answers,
        promises: promises(db),
        failures: failures(db),
    }
}

fn promises(db: &Database) -> Vec<String> {
    let (waits, degrades) = (db.acknowledge > Level::Disk, db.on_timeout == OnTimeout::Degrade);
    let reads_latest = db.read == "latest";
    let promises = [
        (
            db.acknowledge > Level::Memory,
            "A write that was acknowledged at the database's level is in every later epoch, unless an \
             operator passes --accept-loss.",
        ),
        (!waits, "Only the leader is sure to have every write, so there is no automatic failover."),
        (
            waits && degrades,
            "Without enough followers the leader takes an epoch in which it acknowledges at disk. That epoch has no automatic failover.",
        ),
        (
            waits && !degrades,
            "A write that too few followers confirm in time fails with OUTCOME_UNKNOWN and its receipt.",
        ),
        (
            true,
            "Any node takes writes and reads. A request with an Idempotency-Key may be repeated at any node, also after a failover.",
        ),
        (
            reads_latest,
            "A read at any member sees every acknowledged write, and nothing that a failover can undo. Without a leader, only `Syncline-Read: any` is answered.",
        ),
        (
            !reads_latest,
            "`Syncline-Read: latest` sees every acknowledged write. Other reads may show old commits, or ones not yet acknowledged.",
        ),
        (
            true,
            "Roles come from the manager. A level that was set with `syncline cluster set` overrides this file.",
        ),
        (
            true,
            "Writes that a failover undoes are kept: `syncline held` lists, shows and replays them.",
        ),
    ];
    promises.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.into()).collect()
}

fn failures(db: &Database) -> Vec<FailureCost> {
    let (nothing, degrades) = (unsynced(db), db.on_timeout == OnTimeout::Degrade);
    let (pause, rejoins) = (
        "writes wait a little longer than cluster.lease, if enough members are left",
        "start it; it follows the new leader",
    );
    let (with_disk, without_leader, then) = match db.acknowledge {
        Level::Memory | Level::Disk => (
            "acknowledged writes that no follower has yet",
            "writes are refused",
            "start it, or `syncline promote --accept-loss` a member",
        ),
        _ if degrades => ("writes that were acknowledged while degraded", pause, rejoins),
        Level::All => {
            (nothing.as_str(), "writes are refused", "start it, or `syncline cluster remove` it")
        }
        _ => (nothing.as_str(), pause, rejoins),
    };
    let without_follower = match db.acknowledge {
        Level::Memory | Level::Disk => "writes continue",
        _ if degrades => "if too few followers are left, the leader acknowledges at disk",
        Level::All => "writes are refused",
        _ => "writes continue while enough followers are left",
    };
    vec![
        cost("loss of the leader's process", &nothing, without_leader, then),
        cost("loss of the leader's disk", with_disk, without_leader, then),
        cost(
            "loss of a follower",
            "nothing",
            without_follower,
            "start it, with its directory or an empty one, or `syncline cluster remove` it",
        ),
        cost(
            "loss of the manager's majority",
            "nothing",
            "a confirmed leader keeps running; no leader can start or be replaced",
            "start the voters",
        ),
        cost(
            "loss of power",
            &format!("{nothing}, if the disks keep what they have synced"),
            "nodes on other machines serve reads",
            "start the nodes in any order",
        ),
        cost(
            "a restore of the leader from an old backup",
            with_disk,
            without_leader,
            "the restored node is a new member, and catches up",
        ),
    ]
}
