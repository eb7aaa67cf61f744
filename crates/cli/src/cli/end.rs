//! Locks and prepared transactions for operators: their lines in `status`, and `end`.

use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};
use syncline_api::client::DatabaseStatus;
use syncline_base::codes;
use syncline_engine::Lock;

use super::admin::{connect, connect_or_default};
use super::arguments::DatabaseArgs;
use super::exit::{Exit, Failure, Outcome};
use super::output::{print_line, printable};
use super::queues::seconds;
use super::runtime::block_on;
use super::shell::table::align;

const LISTED: usize = 20;

#[derive(Debug, Args)]
pub struct EndArgs {
    #[command(subcommand)]
    what: Ending,
}

#[derive(Debug, Subcommand)]
enum Ending {
    /// Takes a lock from its holder, whose writes are refused from then on.
    Lock {
        #[command(flatten)]
        target: DatabaseArgs,
        /// As `status` shows it.
        name: String,
    },
    /// Finishes a prepared transaction as its deciding database says.
    Transaction {
        #[command(flatten)]
        target: DatabaseArgs,
        /// As `status` shows it.
        id: i64,
        /// Commits this database's part if the deciding one gives no answer.
        #[arg(long, conflicts_with = "abort")]
        commit: bool,
        /// Drops this database's part if the deciding one gives no answer.
        #[arg(long)]
        abort: bool,
    },
}

pub(crate) fn run(EndArgs { what }: &EndArgs) -> Outcome {
    block_on(async {
        let (client, database, status) = match what {
            Ending::Lock { target, .. } => connect_or_default(target).await?,
            Ending::Transaction { target, .. } => connect(target).await?,
        };
        print_line(match what {
            Ending::Lock { name, .. } => {
                let mut locks = status
                    .databases
                    .iter()
                    .filter(|it| it.name == database)
                    .flat_map(|it| &it.locks);
                let lock = locks.find(|lock| lock.name == *name).ok_or_else(|| {
                    Failure::new(
                        Exit::No,
                        codes::LOCK_UNKNOWN,
                        &format!("the lock {name:?} is not held"),
                        "`syncline status` lists the locks that are held",
                    )
                })?;
                client.end_lock(&database, &lock.fence()).await?;
                format!("{} no longer holds {name:?}", printable(&lock.owner))
            }
            Ending::Transaction { id, commit, abort, .. } => {
                let answer: Json = client
                    .post(
                        &format!("/v1/databases/{database}/transactions/{id}/end"),
                        json!({"commit": (*commit || *abort).then_some(commit)}),
                    )
                    .await?;
                format!(
                    "transaction {id} is {} in {database}",
                    if answer["committed"] == true { "committed" } else { "aborted" }
                )
            }
        })?;
        Ok(Exit::Yes)
    })
}

pub(crate) fn describe(DatabaseStatus { name, locks, prepared, .. }: &DatabaseStatus) -> String {
    let mut out = String::new();
    if let Some(it) = prepared {
        out += &format!(
            "{name}: transaction {} is prepared since {}; writes wait until {} decides it\n",
            it.id,
            seconds(it.age_ms),
            printable(&it.decider)
        );
        out.extend(
            it.is_stuck()
                .then_some("  hint: bring that database back, or use `syncline end transaction`; if it is healthy, run `syncline verify` here\n"),
        );
    }
    if !locks.is_empty() {
        let row = |it: &Lock| {
            vec![
                printable(&format!("{name}/{}", it.name)),
                printable(&it.owner),
                seconds(it.age_ms),
                it.expires_in_ms.map_or("-".into(), seconds),
                it.token.to_string(),
            ]
        };
        out += &align(
            &["LOCK", "OWNER", "AGE", "EXPIRES IN", "TOKEN"],
            &locks.iter().take(LISTED).map(row).collect::<Vec<_>>(),
        );
        out.extend(
            (locks.len() > LISTED)
                .then(|| format!("and {} more; --json lists all\n", locks.len() - LISTED)),
        );
    }
    out
}
