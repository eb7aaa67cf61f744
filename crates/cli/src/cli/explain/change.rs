//! `explain --from`: what differs between two policies, and how a running database gets from one to the other.

use serde_json::json;
use syncline_base::quoting;

use super::explanation::Explanation;
use crate::config::Database;

type Policy<'a> = (&'a Database, Explanation);

fn sentences(explanation: &Explanation) -> Vec<String> {
    let answers =
        explanation.answers.iter().map(|it| format!("{} {}: {}", it.question, it.answer, it.means));
    let failures = explanation
        .failures
        .iter()
        .map(|it| format!("{} loses {}; meanwhile {}", it.failure, it.lost, it.meanwhile));
    answers.chain(explanation.promises.iter().cloned()).chain(failures).collect()
}

fn steps(before: &Database, after: &Database) -> String {
    match ((before.managed, after.managed), (before.own_disk, after.own_disk)) {
        ((false, true), _) if before.mirrored && after.mirrored => "stop the application and its mirror, then start every node with `syncline run --publish`; only one of them may have the file",
        ((true, false), _) if before.mirrored && after.mirrored => "stop the followers and then the leader, and start on the leader's file with an empty data directory and a new backup location",
        ((_, true), _) if !before.mirrored && after.mirrored => "`syncline export` to the application's file on one node, then start a new cluster with `syncline run --publish`, on empty data directories",
        _ if before.mirrored && !after.mirrored && after.managed => "stop the application, wait until `syncline diff` finds no difference, and restart every node with [cluster]; clients write over HTTP from then on",
        _ if before.mirrored && !after.mirrored => "stop the application, wait until `syncline diff` finds no difference, and restart the node; clients write over HTTP from then on",
        _ if after.mirror.is_some() && !before.mirrored && !before.managed => "restart the node; once it leads, the file's rows replace the database's, so `syncline export` to that file first",
        ((true, true), _) if before.acknowledge != after.acknowledge => {
            let set = quoting::command(
                "syncline cluster set URL --database {} --acknowledge {}",
                &[&after.name, &after.acknowledge],
            );
            return format!("`{set}` changes the level while the cluster runs; or restart one node at a time");
        }
        ((true, true), _) => "restart one node at a time; each hands its databases over first",
        ((true, false), _) => "stop the clients and all nodes, then start the most up-to-date node once \
            with preset = \"leader\" and --take-over",
        _ if after.own_disk && before.backing.file().is_none() => "a PostgreSQL backing database does not move: `syncline sync --create` its tables into a SQLite file first",
        ((false, true), _) => "restart every node with [cluster]; the most up-to-date copy leads when all voters run",
        (_, (false, true)) => "stop the readers and restart the writer; its backing file becomes the leader's copy, in a new epoch",
        (_, (true, false)) => "restart the leader with preset = \"readers\" written out; its copy becomes the backing file, in a new epoch",
        _ => "restart the node; a writer or leader begins a new epoch",
    }
    .into()
}

pub(crate) fn render((before, old): Policy<'_>, (after, new): Policy<'_>, as_json: bool) -> String {
    let only_in = |one: &Explanation, other: &Explanation| {
        let other = sentences(other);
        sentences(one).into_iter().filter(|sentence| !other.contains(sentence)).collect::<Vec<_>>()
    };
    let (ends, begins, how, name) =
        (only_in(&old, &new), only_in(&new, &old), steps(before, after), &after.name);
    if as_json {
        return format!(
            "{}\n",
            json!({"type": "change", "database": name, "ends": ends, "begins": begins, "how": how})
        );
    }
    if ends.is_empty() && begins.is_empty() {
        return format!("{name}: its promises stay the same\n");
    }
    let list = |mark: char, all: &[String]| {
        all.iter().map(|sentence| format!("  {mark} {sentence}\n")).collect::<String>()
    };
    format!(
        "{name}: from preset {} to {}\n\nNo longer\n{}\nFrom then on\n{}\nHow: {how}\n",
        old.preset,
        new.preset,
        list('-', &ends),
        list('+', &begins)
    )
}
