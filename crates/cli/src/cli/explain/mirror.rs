//! The preset `mirror`. `docs/setups/sqlite-file.md` backs these sentences.

use syncline_engine::Role;

use super::super::configure::role_name;
use super::explanation::{Explanation, FailureCost, PolicyAnswer, cost};
use super::leader;
use crate::config::Database;

const PROMISES: [&str; 5] = [
    "Syncline writes no row, table or trigger in the application's file, and clients cannot write.",
    "Every commit equals a state that the application committed, in the application's order.",
    "Replication is asynchronous: the application's last commits may exist only on its own machine. `syncline run --publish` holds its answers until the backup has them.",
    "A commit may combine several transactions. A row that is inserted and deleted between two reads of the file never appears.",
    "`syncline status` at the mirror names what is not mirrored exactly.",
];

pub(crate) fn explain(db: &Database) -> Explanation {
    Explanation {
        database: db.name.clone(),
        preset: "mirror",
        role: role_name(db),
        answers: answers(db),
        promises: promises(db),
        failures: failures(db),
    }
}

fn answers(db: &Database) -> Vec<PolicyAnswer> {
    let mut answers = leader::answers(db);
    for it in &mut answers {
        let means = match it.question {
            "ORDER" => {
                it.answer = "source".into();
                "the application's own SQLite orders all writes"
            }
            "ACKNOWLEDGE" => {
                "a write is done when the application's COMMIT returns; the mirror syncs it afterwards"
            }
            "HEAL" => {
                "the mirror verifies every row of the application's file at most this often, and each follower verifies its own copy"
            }
            _ => continue,
        };
        it.means = means.into();
    }
    answers
}

fn promises(db: &Database) -> Vec<String> {
    let mut promises = PROMISES.map(String::from).to_vec();
    let Some(mirror) = &db.mirror else {
        promises.push("This node has no source: if it is promoted, clients write to it.".into());
        return promises;
    };
    let source = mirror.source.display();
    promises.push(match db.role {
        Role::Writer => format!("This node mirrors {source} while it leads."),
        Role::Reader => format!("This node does not open {source} until it is promoted."),
    });
    if !mirror.exclude.is_empty() {
        promises
            .push(format!("No copy and no backup has the rows of {}.", mirror.exclude.join(", ")));
    }
    promises
}

fn failures(db: &Database) -> Vec<FailureCost> {
    let limit = db.mirror.as_ref().map_or("max_delete".into(), |it| it.max_delete.to_string());
    vec![
        cost(
            "loss of the mirror's process",
            "nothing; the transactions during the outage become one commit",
            "the application keeps running; followers serve what they have",
            "restart it: it compares the whole file, and ships the difference",
        ),
        cost(
            "loss of the application's machine",
            "commits that no follower or backup has yet",
            "followers serve reads; nothing stops the old application from writing",
            "`syncline export` at a follower, start the application on that file, and `syncline promote --accept-loss` the follower with mirror.source set",
        ),
        cost(
            "loss of a follower",
            "nothing",
            "the application and the mirror keep running",
            "restart it: it catches up from the log, or copies the ranges that differ",
        ),
        cost(
            "loss of power",
            "what the application's own `synchronous` setting allows",
            "followers may show commits that the file has lost",
            "start both in any order: the copies follow the file, or the mirror stops with `restored` if it notices the loss",
        ),
        cost(
            "the file is replaced or emptied",
            &format!(
                "nothing, unless an emptied file lacks at most {limit}, or an overwrite leaves no trace"
            ),
            "the mirror stops with `restored`, and the copies keep the earlier state",
            "`syncline resolve --keep source` accepts the file; `syncline export` recovers the earlier state",
        ),
    ]
}
