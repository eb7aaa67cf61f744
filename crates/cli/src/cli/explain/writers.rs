//! The preset `writers`. `docs/setups/multi-master.md` backs these sentences.

use syncline_engine::WritersOptions;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::Rule;

use super::explanation::{Explanation, FailureCost, cost, unsynced};
use crate::config::Database;
use crate::config::units::show_duration;

fn rule_name(rule: &Rule) -> &str {
    match rule {
        Rule::LastWriter => "last-writer",
        Rule::Versions => "versions",
        Rule::Sum => "sum",
        Rule::Expression(sql) => sql,
    }
}

/// `local` explains this writer with its own followers.
pub(crate) fn explain(
    mut local: Explanation,
    db: &Database,
    options: &WritersOptions,
    queue: &str,
) -> Explanation {
    let rules: String = options
        .rules
        .columns
        .iter()
        .map(|(column, rule)| format!("; {column}: {}", rule_name(rule)))
        .chain(options.rules.together.iter().map(|group| format!("; {group}: together")))
        .collect();
    for it in &mut local.answers {
        (it.answer, it.means) = match it.question {
            "ORDER" => (
                "clock".into(),
                "the order in the stream decides conflicts over keys and constraints; timestamps decide \
                 conflicts over columns".into(),
            ),
            "ACKNOWLEDGE" if db.acknowledge == Level::All => {
                ("all".into(), "a write is done when the stream has confirmed it".into())
            }
            "SHIP" => {
                ("queue".into(), format!("writers exchange whole transactions through {queue}"))
            }
            "MERGE" if options.rules.lists_conflicts => (
                "versions".into(),
                format!(
                    "in a column that was written twice, the newest write shows, and the other is listed for {}{rules}",
                    show_duration(db.keep_for)
                ),
            ),
            "MERGE" => (
                rule_name(&options.rules.default).into(),
                format!("in a column that was written twice, the newest write wins{rules}"),
            ),
            _ => continue,
        };
    }
    let promises = [
        "All writers end with equal tables in which every constraint holds; `syncline status` says whether they have.",
        "Until it is confirmed, a write may still lose against another writer's. It is then held as a whole, at every writer, and so is what builds on it.",
        "The receipt says whether a write is confirmed. `Syncline-Acknowledge: all` waits for that.",
        "Confirmed means that the stream has it, not that other writers do. It stays as long as the stream keeps what it has acknowledged.",
        &format!(
            "The schema is changed at {}.",
            options.schema_writer.as_deref().unwrap_or("any writer")
        ),
        "Not promised: invariants that no constraint states, and reads that see another writer's latest write.",
    ];
    Explanation {
        preset: "writers",
        promises: promises.map(String::from).into(),
        failures: failures(db),
        ..local
    }
}

fn failures(db: &Database) -> Vec<FailureCost> {
    let (expiry, others) = (show_duration(db.reader_expiry), "the other writers continue");
    vec![
        cost("loss of a writer's process", &unsynced(db), others, "restart it"),
        cost(
            "loss of a writer's disk",
            "its writes that are neither in the stream nor at a follower of its own",
            others,
            "promote its follower, or start it empty or from a backup",
        ),
        cost(
            "the queue is unreachable",
            "nothing; more writes will conflict",
            "all go on writing, unconfirmed",
            "they merge when it is back",
        ),
        cost(
            "the queue loses messages",
            "nothing; a confirmed write may be held after all, with that reason",
            "writers may differ, and say so",
            "they publish again, or one takes another's rows",
        ),
        cost(
            "a writer is offline for a long time",
            "nothing",
            &format!("after {expiry} it expires, and status names it"),
            "its old writes apply where their rows are unchanged, and are held otherwise",
        ),
        cost(
            "a wrong clock",
            "if it is behind, its writes lose to concurrent ones",
            "more than 5s ahead of the queue's, the writer refuses writes",
            "correct the clock",
        ),
    ]
}
