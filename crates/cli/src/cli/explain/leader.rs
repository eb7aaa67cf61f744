//! The preset `leader`. `docs/setups/standby.md` backs these sentences.

use syncline_engine::{OnTimeout, Role, Ship, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use super::super::configure::role_name;
use super::explanation::{Explanation, FailureCost, PolicyAnswer, cost, unsynced};
use crate::config::Database;
use crate::config::units::{show_duration, show_size};

pub(crate) fn explain(db: &Database) -> Explanation {
    Explanation {
        database: db.name.clone(),
        preset: "leader",
        role: role_name(db),
        answers: answers(db),
        promises: promises(db),
        failures: failures(db),
    }
}

fn waits_for_followers(db: &Database) -> bool {
    db.acknowledge > Level::Disk
}

fn degrades(db: &Database) -> bool {
    waits_for_followers(db) && db.replication().on_timeout == OnTimeout::Degrade
}

pub(crate) fn answers(db: &Database) -> Vec<PolicyAnswer> {
    let answer = |question, answer: &str, means: &str| PolicyAnswer {
        question,
        answer: answer.into(),
        means: means.into(),
    };
    let done = match db.acknowledge {
        Level::Memory => "applied at the leader, before its sync".into(),
        Level::Disk => "synced at the leader".into(),
        Level::Followers(count) => format!("synced at the leader and at {count} of its followers"),
        Level::All => "synced at the leader and at every listed follower".into(),
        Level::Quorum => "synced at a majority of the members, the leader among them".into(),
    };
    let (ship, travels) = match db.replication().ship {
        Ship::Stream => {
            ("stream", "a follower gets each commit as soon as its source has it".into())
        }
        Ship::Pull(every) => {
            ("pull", format!("a follower fetches new commits every {}", show_duration(every)))
        }
        Ship::Push => ("push", "the source connects to the follower and streams commits".into()),
        Ship::Queue => (
            "queue",
            "the leader publishes its commits, and each datacenter consumes them at its own pace"
                .into(),
        ),
    };
    vec![
        answer("ORDER", "leader", "the leader orders all writes; an operator chooses the leader"),
        answer(
            "ACKNOWLEDGE",
            &db.acknowledge.to_string(),
            &format!("a write is done when it is {done}"),
        ),
        answer("SHIP", ship, &travels),
        answer("MERGE", "refuse", "a commit that conflicts with a later epoch is undone and held"),
        answer(
            "HEAL",
            &format!("full {}", show_duration(db.full_every)),
            "a follower checks its digest at each commit, and all its rows this often",
        ),
    ]
}

fn promises(db: &Database) -> Vec<String> {
    let (follows, waits) = (db.role == Role::Reader, waits_for_followers(db));
    let promises = [
        (
            follows,
            "The leader's configuration sets the acknowledge level and on_timeout. This text assumes that they equal this node's.",
        ),
        (
            follows && db.replication().inherit_acknowledge,
            "If this node is promoted, it keeps its leader's level.",
        ),
        (
            db.working_copy == WorkingCopy::Memory,
            "This copy is in memory: it confirms no write and cannot be promoted.",
        ),
        (
            true,
            "A write that a listed follower confirmed survives every `syncline promote` without --accept-loss.",
        ),
        (
            !waits,
            "The leader does not wait for followers, so an acknowledged write may be on its machine alone.",
        ),
        (
            degrades(db),
            "After a timeout the leader acknowledges at disk until followers catch up; status and `Syncline-Acknowledged` show that.",
        ),
        (
            waits && !degrades(db),
            "A write that too few followers confirm in time fails with OUTCOME_UNKNOWN and its receipt.",
        ),
        (
            true,
            "A follower shows whole commits in the leader's order; by default perhaps old ones, or ones not yet acknowledged.",
        ),
        (
            true,
            "A read that brings its receipt (`Syncline-Read: after=RECEIPT`) sees that write on any node, or an error.",
        ),
        (true, "A node's recorded role survives restarts and overrides its configuration."),
        (
            true,
            "Writes that a failover undoes are kept: `syncline held` lists, shows and replays them.",
        ),
    ];
    promises.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.into()).collect()
}

/// What a promotion without the leader loses, and what a leader without followers does.
fn without_each_other(db: &Database) -> (&'static str, &'static str) {
    if degrades(db) {
        (
            "writes acknowledged while degraded that no follower has; `promote` may not know of them",
            "the leader waits for one timeout, then acknowledges at disk",
        )
    } else if waits_for_followers(db) {
        ("nothing that was acknowledged", "writes fail with OUTCOME_UNKNOWN")
    } else {
        ("acknowledged writes that no follower has yet", "the leader still acknowledges writes")
    }
}

fn failures(db: &Database) -> Vec<FailureCost> {
    let (unshipped, alone) = without_each_other(db);
    let unsynced = unsynced(db);
    let promote = match waits_for_followers(db) {
        true => {
            "`syncline promote` a follower; that needs --accept-loss if a listed follower is missing"
        }
        false => "`syncline promote --accept-loss` a follower",
    };
    let (kept_for, kept_size) = (show_duration(db.keep_for), show_size(db.keep_size));
    let reads_only = "followers serve reads; writes are refused";
    vec![
        cost(
            "loss of the leader's process",
            &unsynced,
            reads_only,
            "restart it, or proceed as after the loss of its disk",
        ),
        cost("loss of the leader's disk", unshipped, reads_only, promote),
        cost(
            "loss of a follower",
            "nothing",
            &format!("if too few followers are left, {alone}"),
            &format!(
                "restart it, or `syncline cluster remove` it. It reads the log (kept for {kept_for}, up to {kept_size}), or else the ranges that differ"
            ),
        ),
        cost(
            "the leader is cut off and replaced",
            unshipped,
            &format!("on the old side, {alone}"),
            "the old leader follows when it reaches another node, and keeps its unreplicated writes as held entries",
        ),
        cost(
            "loss of power",
            &format!("{unsynced}, if the disks keep what they have synced"),
            "nodes on other machines serve reads",
            "start the nodes in any order",
        ),
        cost(
            "a restore of the leader from an old backup",
            "nothing that a follower has",
            "the restored node stops leading; followers keep their commits and serve reads",
            "`syncline promote` it or a follower; the new leader first fetches the newest commits from the followers",
        ),
    ]
}
