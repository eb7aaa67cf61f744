//! The preset `mirror` in a cluster, under `syncline run --publish`.

use super::explanation::{Explanation, FailureCost, PolicyAnswer, cost};
use super::leader;
use crate::config::Database;

const PROMISES: [&str; 5] = [
    "Once a client has an answer through a published port, every commit that the application made before it is in every later epoch, unless an operator passes --accept-loss.",
    "Only the leader runs the command. Any node takes requests at its published ports, and passes each on at most once.",
    "An answer that cannot be confirmed becomes a 503 with OUTCOME_UNKNOWN, or a broken connection.",
    "What the application sends in other ways, such as mails, is not held, so a job may run twice after a failover.",
    "Only the application writes: SQL clients can read, and `syncline restore --into` restarts the command.",
];

pub(crate) fn explain(db: &Database) -> Explanation {
    Explanation {
        database: db.name.clone(),
        preset: "mirror",
        role: "member",
        answers: answers(db),
        promises: promises(db),
        failures: failures(),
    }
}

fn answers(db: &Database) -> Vec<PolicyAnswer> {
    let mut answers = leader::answers(db);
    for it in &mut answers {
        let means = match it.question {
            "ORDER" => {
                it.answer = "source".into();
                "the application's own SQLite orders all writes, at the leader that the cluster has elected"
            }
            "ACKNOWLEDGE" => {
                "the application's answer is held until its commits are synced at a majority of the members"
            }
            _ => continue,
        };
        it.means = means.into();
    }
    answers
}

fn promises(db: &Database) -> Vec<String> {
    let mut promises = PROMISES.map(String::from).to_vec();
    let Some(mirror) = &db.mirror else { return promises };
    promises.push(format!(
        "Before the command starts here, {} is set aside and written again if it differs from this node's copy.",
        mirror.source.display()
    ));
    if !mirror.exclude.is_empty() {
        promises.push(format!("A failover loses the rows of {}.", mirror.exclude.join(", ")));
    }
    promises
}

fn failures() -> Vec<FailureCost> {
    let nothing = "nothing that was answered";
    let fails_over =
        "running requests fail, and new ones wait until another member has started the command";
    vec![
        cost(
            "loss of the leader's machine",
            nothing,
            fails_over,
            "start it, with its directory or an empty one; it follows the new leader",
        ),
        cost(
            "the command ends, or does not listen",
            nothing,
            fails_over,
            "see that node's log; it stands for election again after a pause",
        ),
        cost(
            "loss of a follower",
            "nothing",
            "the application answers while a majority of the members is left",
            "start it, with its directory or an empty one, or `syncline cluster remove` it",
        ),
        cost(
            "loss of a majority of the members",
            &format!("{nothing}, if their disks are intact"),
            "the application's clients get no answers, not even to reads",
            "start the nodes",
        ),
        cost(
            "loss of power",
            &format!("{nothing}, if the disks keep what they have synced"),
            "a majority on other machines takes over",
            "start the nodes in any order",
        ),
        cost(
            "the file is replaced",
            nothing,
            "the command stops, and starts again on a file with the copy's rows",
            "to go back to earlier rows, use `syncline restore --into`",
        ),
    ]
}
