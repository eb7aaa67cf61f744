//! `explain`: what a policy promises, and what each failure costs.
//!
//! Operators rely on these sentences, so each must be backed by `docs/reference/guarantees.md` and must not overstate it.

mod application;
mod change;
mod cluster;
mod explanation;
mod file;
mod leader;
mod mirror;
mod relay;
mod writers;

use serde_json::json;
use syncline_base::codes;
use syncline_engine::{BackingPlace, FullMode, OnRestore, Role, WorkingCopy};
use syncline_protocol::acknowledge::Level;

use super::arguments::ExplainArgs;
use super::configure;
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print};
use super::target::one_database;
use crate::config::units::{show_duration, show_size};
use crate::config::{Config, Database};
use explanation::{Explanation, FailureCost, PolicyAnswer, unsynced};

/// Explains every database of a configuration, or one.
pub(crate) fn run(arguments: &ExplainArgs) -> Outcome {
    if let Some(path) = &arguments.for_writers {
        return file::run(path, arguments.json);
    }
    let only = one_database(arguments.database.as_deref(), arguments.database_option.as_deref())?;
    configure::note_source(arguments.config.as_deref());
    let config = configure::load(arguments.config.as_deref(), Vec::new())?;
    if config.databases.is_empty() {
        note("this node has no database: it only votes in its cluster");
        return Ok(Exit::Yes);
    }
    configure::note_unmanaged_mirrors(&config);
    let earlier = arguments
        .from
        .as_deref()
        .map(|file| configure::load(Some(file), Vec::new()))
        .transpose()?;
    let had_default = earlier.iter().flat_map(|earlier| &earlier.databases).any(|it| it.default);
    if had_default && let Some(warning) = configure::no_default_database(&config) {
        note(format_args!("warning: {warning}"));
    }
    for database in chosen(&config, only)? {
        let explanation = explain(database);
        print(&match earlier
            .iter()
            .flat_map(|earlier| &earlier.databases)
            .find(|before| before.name == database.name)
        {
            Some(before) => {
                change::render((before, explain(before)), (database, explanation), arguments.json)
            }
            None if arguments.json => lines(&explanation),
            None => words(&explanation),
        })?;
    }
    Ok(Exit::Yes)
}

fn chosen<'a>(config: &'a Config, name: Option<&str>) -> Result<Vec<&'a Database>, Failure> {
    let found: Vec<&Database> =
        config.databases.iter().filter(|db| name.is_none_or(|name| db.name == name)).collect();
    if found.is_empty() {
        let names: Vec<&str> = config.databases.iter().map(|db| db.name.as_str()).collect();
        let message = format!("the configuration has no database {:?}", name.unwrap_or_default());
        let hint = format!("it has {}", names.join(", "));
        return Err(Failure::new(Exit::Usage, codes::DATABASE_UNKNOWN, &message, &hint));
    }
    Ok(found)
}

fn explain(db: &Database) -> Explanation {
    let mut local = explain_without_queue(db);
    if let Some(file) = &db.copy_file {
        local.promises.push(format!(
            "Programs that read {} with SQLite see whole commits, also across a rebuild. They must not write it.",
            file.display()
        ));
    }
    match (db.queue.as_ref().map(ToString::to_string), &db.writers) {
        (Some(queue), Some(options)) => writers::explain(local, db, options, &queue),
        (Some(queue), None) => relay::extend(local, db, &queue),
        (None, _) => local,
    }
}

fn explain_without_queue(db: &Database) -> Explanation {
    if db.mirrored && db.managed {
        return application::explain(db);
    }
    if db.mirrored {
        return mirror::explain(db);
    }
    if db.managed {
        return cluster::explain(db);
    }
    if db.replication().own_disk {
        return leader::explain(db);
    }
    Explanation {
        database: db.name.clone(),
        preset: "readers",
        role: db.role.as_str(),
        answers: answers(db),
        promises: promises(db),
        failures: vec![
            writer_process(db),
            writer_disk(db),
            reader(db),
            power(db),
            restore(db),
            backing_away(db),
        ],
    }
}

fn answers(db: &Database) -> Vec<PolicyAnswer> {
    let answer = |question, answer: &str, means: String| PolicyAnswer {
        question,
        answer: answer.into(),
        means,
    };
    let acknowledged = match db.acknowledge {
        Level::Memory => {
            format!("in the writer's memory, and synced within {}", show_duration(db.flush_every))
        }
        _ => "synced in the backing database".into(),
    };
    let full = match db.full {
        FullMode::Compare => "recounts its rows and compares",
        FullMode::Always => "rebuilds its copy",
    };
    vec![
        answer(
            "ORDER",
            "leader",
            "the single writer numbers the commits, in an epoch that it records in the backing database".into(),
        ),
        answer(
            "ACKNOWLEDGE",
            &db.acknowledge.to_string(),
            format!("a write is done when its commit is {acknowledged}"),
        ),
        answer(
            "SHIP",
            "shared",
            match db.backing {
                BackingPlace::File(_) => {
                    "readers follow the backing file; the writer notifies them, and they also poll"
                }
                BackingPlace::Server(_) => {
                    "readers follow the backing database; the writer and PostgreSQL notify them, and they also poll"
                }
            }
            .into(),
        ),
        answer(
            "MERGE",
            "refuse",
            "there is one writer, so nothing is merged; a copy that diverges is repaired (see HEAL)".into(),
        ),
        answer(
            "HEAL",
            &format!(
                "check {}, full {}",
                show_duration(db.check_every),
                show_duration(db.full_every)
            ),
            format!("a reader polls at the first interval; at the second it {full}"),
        ),
    ]
}

fn promises(db: &Database) -> Vec<String> {
    let mut out = vec![match db.acknowledge {
        Level::Memory => format!(
            "An acknowledged commit may be undone within {} of its answer; its receipt says `pending` until it is synced.",
            show_duration(db.flush_every)
        ),
        _ => "An acknowledged commit survives the loss of any process and of power: it was synced before \
            it was acknowledged.".into(),
    }];
    out.push("Commits have one order, without gaps, in all copies; two writers at once cannot both write.".into());
    out.push("A reader shows a state that the writer had, whole commits only, never a mixture; by default perhaps an older one.".into());
    out.push("A read that brings its receipt (`Syncline-Read: after=RECEIPT`) sees that write on any node, or an error.".into());
    out.push(
        "Every copy computes its digest from its own rows; a difference is shown in status and \
        repaired, never hidden."
            .into(),
    );
    if db.working_copy == WorkingCopy::Memory {
        out.push(
            "Reads never touch the backing database: the copy that serves them is in memory."
                .into(),
        );
    }
    out.push(
        "Writes that a failover undoes are kept: `syncline held` lists, shows and replays them."
            .into(),
    );
    out
}

fn writer_process(db: &Database) -> FailureCost {
    FailureCost {
        failure: "loss of the writer's process",
        lost: unsynced(db),
        meanwhile:
            "reads continue at the readers, which say how old they may be; writes are refused"
                .into(),
        then: format!(
            "start it again, or `syncline promote` a reader: its lease ends {} after the last renewal",
            show_duration(db.lease)
        ),
    }
}

fn writer_disk(db: &Database) -> FailureCost {
    let copies = match (db.role, db.working_copy) {
        (Role::Reader, WorkingCopy::Memory) => {
            "readers with their copy in memory serve it until their process ends"
        }
        _ => "readers with a copy of their own go on serving it",
    };
    FailureCost {
        failure: "loss of the disk with the backing database",
        lost: "every commit since the last backup: under `readers` this is the one durable log".into(),
        meanwhile: format!("{copies}; writes are refused"),
        then: "restore the newest backup and start the writer; readers keep the newer commits as held, \
            and `syncline held replay` applies them again".into(),
    }
}

fn reader(db: &Database) -> FailureCost {
    let back = match (db.role, db.working_copy) {
        (Role::Reader, WorkingCopy::Memory) => {
            "it loads the backing database, recounting as it reads".to_string()
        }
        _ => format!(
            "it reads the commits since its position, kept for {} and up to {}; past that it copies in full",
            show_duration(db.keep_for),
            show_size(db.keep_size)
        ),
    };
    FailureCost {
        failure: "loss of a reader",
        lost: "nothing".into(),
        meanwhile: "its clients go to another node; the writer does not wait for it".into(),
        then: format!(
            "start it: {back}. The log waits for a silent reader for {}",
            show_duration(db.reader_expiry)
        ),
    }
}

fn power(db: &Database) -> FailureCost {
    let meanwhile = match db.backing {
        BackingPlace::File(_) => {
            "all nodes are down, because they run on the machine that has the backing file"
        }
        BackingPlace::Server(_) => {
            "the nodes on this machine are down; PostgreSQL and readers on other machines keep running"
        }
    };
    FailureCost {
        failure: "loss of power",
        lost: format!("{}, if the disk keeps what it has synced", unsynced(db)),
        meanwhile: meanwhile.into(),
        then: "start the writer and the readers, in any order".into(),
    }
}

fn restore(db: &Database) -> FailureCost {
    let (meanwhile, then) = match db.on_restore {
        OnRestore::Stop => (
            "the writer detects the restore from its saved position, or from readers or receipts that \
             are ahead, and stops writing; reads continue",
            "`syncline resolve --keep backing`, or `--keep node` where the node still has a copy of its own; a new epoch begins, readers follow it",
        ),
        OnRestore::Adopt => (
            "the writer detects the restore and accepts the restored data at once (on_restore = \"adopt\")",
            "nothing to decide: a new epoch has begun, readers follow it",
        ),
    };
    FailureCost {
        failure: "a restore from an old backup",
        lost: "the commits after the backup, except where a copy still has them: those are held and can be replayed".into(),
        meanwhile: meanwhile.into(),
        then: then.into(),
    }
}

fn backing_away(db: &Database) -> FailureCost {
    let meanwhile = match db.role {
        Role::Reader => {
            "this reader serves what it has and says how stale that is; with `max-stale` a read is refused when it is too old"
        }
        Role::Writer if db.backing.file().is_none() => {
            "writes are refused with an error that may be retried; a write whose COMMIT was cut off \
             fails with an unknown outcome; reads continue"
        }
        Role::Writer => {
            "writes are refused while the disk is full, and after a failed sync the writer stops (exit \
             5); readers serve their last state"
        }
    };
    FailureCost {
        failure: "the backing database is unreachable",
        lost: unsynced(db),
        meanwhile: meanwhile.into(),
        then: match db.role {
            Role::Reader => "it catches up by itself".into(),
            Role::Writer if db.backing.file().is_none() => {
                "the writer resumes automatically; after an unknown outcome it first begins a new epoch \
                 and loads what was committed".into()
            }
            Role::Writer => {
                "start the writer again: it begins a new epoch after the last synced commit"
                    .into()
            }
        },
    }
}

fn words(explained: &Explanation) -> String {
    let mut out =
        format!("{}: {} of preset {}\n\n", explained.database, explained.role, explained.preset);
    let wide = explained.answers.iter().map(|a| a.answer.len()).max().unwrap_or(0);
    for PolicyAnswer { question, answer, means } in &explained.answers {
        out.push_str(&format!("{question:<12} {answer:<wide$}  {means}\n"));
    }
    out.push_str("\nPromised\n");
    for promise in &explained.promises {
        out.push_str(&format!("  - {promise}\n"));
    }
    out.push_str("\nWhat each failure costs\n");
    for FailureCost { failure, lost, meanwhile, then } in &explained.failures {
        out.push_str(&format!("  {failure}\n    lost:      {lost}\n    meanwhile: {meanwhile}\n    then:      {then}\n"));
    }
    out.push('\n');
    out
}

fn lines(explained: &Explanation) -> String {
    let database = &explained.database;
    let answers = explained.answers.iter().map(|a| {
        json!({"type": "answer", "database": database, "question": a.question, "answer": a.answer, "means": a.means})
    });
    let promises = explained
        .promises
        .iter()
        .map(|text| json!({"type": "promise", "database": database, "text": text}));
    let failures = explained.failures.iter().map(|c| {
        json!({"type": "failure", "database": database, "failure": c.failure, "lost": c.lost, "meanwhile": c.meanwhile, "then": c.then})
    });
    answers.chain(promises).chain(failures).map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;

    fn database(file: &str) -> Database {
        let sources = Sources {
            file: Some(("s.toml".into(), file.into())),
            environment: Vec::new(),
            flags: Vec::new(),
            host: "here".into(),
            read: &|_| Err(std::io::ErrorKind::NotFound.into()),
        };
        Config::load(&sources).unwrap_or_else(|e| panic!("{e}")).databases.remove(0)
    }

    fn cost<'a>(explained: &'a Explanation, failure: &str) -> &'a FailureCost {
        explained.failures.iter().find(|cost| cost.failure == failure).unwrap()
    }

    #[test]
    fn disk_loses_nothing_with_the_process_and_everything_with_the_disk() {
        let explained = explain(&database(""));
        assert_eq!(
            cost(&explained, "loss of the writer's process").lost,
            "nothing that was acknowledged"
        );
        assert!(
            cost(&explained, "loss of the disk with the backing database")
                .lost
                .contains("since the last backup")
        );
    }

    /// Under `memory` a promise of durability would be a lie.
    #[test]
    fn memory_says_what_it_may_lose_and_for_how_long() {
        let explained =
            explain(&database("[databases.main]\nacknowledge = 'memory'\nflush_every = '2s'"));
        for failure in
            ["loss of the writer's process", "loss of power", "the backing database is unreachable"]
        {
            let lost = &cost(&explained, failure).lost;
            assert!(lost.contains("last 2s") && lost.contains("undone"), "{failure}: {lost}");
        }
        assert!(explained.promises[0].contains("may be undone"), "{}", explained.promises[0]);
    }

    #[test]
    fn a_restore_is_decided_by_a_person_unless_the_policy_decided_before() {
        let stop = explain(&database(""));
        let adopt = explain(&database("[databases.main]\non_restore = 'adopt'"));
        let name = "a restore from an old backup";
        assert!(cost(&stop, name).then.contains("syncline resolve"));
        assert!(!cost(&adopt, name).then.contains("syncline resolve"));
    }

    #[test]
    fn a_reader_is_explained_from_its_own_side() {
        let file =
            "[databases.main]\nrole = 'reader'\nbacking = 'sqlite:/x.db'\nworking_copy = 'memory'";
        let explained = explain(&database(file));
        assert!(cost(&explained, "loss of a reader").then.contains("loads the backing database"));
        assert_eq!(
            cost(&explained, "the backing database is unreachable").then,
            "it catches up by itself"
        );
        assert!(words(&explained).contains("main: reader of preset readers"));
    }

    #[test]
    fn json_says_the_same_one_object_a_line() {
        let explained = explain(&database(""));
        let lines = lines(&explained);
        let parsed: Vec<serde_json::Value> =
            lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let count = |kind: &str| parsed.iter().filter(|line| line["type"] == kind).count();
        assert_eq!((count("answer"), count("failure")), (5, 6));
        assert_eq!(count("promise"), explained.promises.len());
    }
}
