//! `cluster recover`: shows the databases that have lost too many copies, and continues them with the rest.

use clap::Args;
use futures_util::{StreamExt, stream};
use serde_json::json;
use syncline_api::client::Client;
use syncline_base::codes;
use syncline_engine::{RecoveryPlan, StrandedDatabase};
use syncline_protocol::order::placement::name_in;

use crate::cli::arguments::NodeArgs;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line, printable};
use crate::cli::{admin, confirm};

const RECOVERIES_AT_ONCE: usize = 8;
const BACKUP_AHEAD: &str = "  warning: --accept-loss continues without the commits that only a backup has; to keep them, \
    copy that backup first, and run `syncline restore COPY --into URL/NAME` afterwards";
pub(super) const PARTIAL_TRANSACTIONS: &str = "  warning: if writes are lost, a transaction over several databases may remain in only some of them";

#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    target: NodeArgs,
    /// Continues each listed database with its most advanced copy, although acknowledged writes may be lost.
    #[arg(long)]
    accept_loss: bool,
    /// Stops reporting the databases of which no copy was found after a reset. Their backups stay.
    #[arg(long)]
    forget_missing: bool,
    /// Does not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Prints one JSON object per line: the plan, and then the outcome for each database.
    #[arg(long)]
    json: bool,
}

impl RecoverArgs {
    fn report(&self, key: &str, state: &str, sentence: &str) -> Result<(), Failure> {
        let message = format!("{} {sentence}", name_in(key));
        if self.json {
            print_line(
                json!({"type": "recover", "database": key, "state": state, "message": message}),
            )?;
        } else {
            print_line(printable(&message))?;
        }
        Ok(())
    }
}

pub(crate) async fn run(arguments: &RecoverArgs) -> Outcome {
    let client = arguments.target.client(admin::TIMEOUT)?;
    if client.endpoint().database.is_some() {
        let message = "this command covers all databases of the cluster";
        let hint = "leave the database out of the URL; for one database, use `syncline promote`";
        return Err(Failure::new(Exit::Usage, codes::CLUSTER_MANAGED, message, hint));
    }
    let plan = client.plan_recovery().await?;
    let affected = plan.stranded.len() + plan.missing.len();
    if arguments.json {
        print_line(json!({"type": "plan", "stranded": plan.stranded, "missing": plan.missing}))?;
    } else if affected == 0 {
        print_line("no database waits for a decision about lost copies")?;
    } else {
        show(&plan, arguments)?;
    }
    if affected == 0 {
        return Ok(Exit::Yes);
    }

    if plan.stranded.iter().any(|it| it.backup_ahead) {
        note(BACKUP_AHEAD);
    }
    let to_recover: Vec<_> =
        plan.stranded.iter().filter(|it| arguments.accept_loss && it.node.is_some()).collect();
    let to_forget: &[String] = if arguments.forget_missing { &plan.missing } else { &[] };
    let chosen = to_recover.len() + to_forget.len();
    if !to_recover.is_empty() {
        note(PARTIAL_TRANSACTIONS);
    }
    let ask = || confirm::ask("Accept this loss?", codes::NOT_CONFIRMED, "nothing was changed");
    if chosen == 0 || !(arguments.yes || ask()?) {
        note("nothing was changed");
        return Ok(Exit::Decision);
    }
    for key in to_forget {
        client.change_cluster(json!({"action": "forget", "database": key})).await?;
        arguments.report(key, "forgotten", "is no longer reported as missing")?;
    }
    recover_all(&client, to_recover, arguments).await?;
    Ok(if chosen == affected { Exit::Yes } else { Exit::Decision })
}

/// What is left of a database, with a backup that has more than its copy first.
fn describe(entry: &StrandedDatabase) -> String {
    let without = entry.without.join(", ");
    let version = entry.version.map(|it| format!(" at version {it}")).unwrap_or_default();
    let copies = match &entry.node {
        Some(node) => format!("{node} has a copy{version}; later writes may be only on {without}"),
        None if entry.files_lost => format!("its files are gone at {without}"),
        None => format!("no copy is left without {without}"),
    };
    match (entry.backup_version, &entry.backup_error) {
        (_, Some(why)) => format!("{copies}; its backup was not compared: {why}"),
        (Some(last), None) if entry.backup_ahead => {
            format!("its backup has commits that the copy lacks, up to version {last}; {copies}")
        }
        (Some(last), None) if entry.node.is_none() => {
            format!("{copies}; its backup ends at version {last}")
        }
        _ => copies,
    }
}

fn show(plan: &RecoveryPlan, arguments: &RecoverArgs) -> Result<(), Failure> {
    for entry in &plan.stranded {
        print_line(printable(&format!("{}: {}", name_in(&entry.database), describe(entry))))?;
    }
    for key in &plan.missing {
        let folder = key.replace('@', ".");
        print_line(printable(&format!(
            "{}: no copy was found after the reset; look for {folder} in the backup location",
            name_in(key)
        )))?;
    }
    if !arguments.accept_loss && plan.stranded.iter().any(|it| it.node.is_some()) {
        note("  hint: start those nodes if you can; if their disks are gone, add --accept-loss");
    }
    if plan.stranded.iter().any(|it| it.files_lost) {
        note(
            "  hint: where the files are gone, run `syncline database drop`, then `database create --from-backup`",
        );
    }
    if plan.stranded.iter().any(|it| it.node.is_none() && !it.files_lost) {
        note(
            "  hint: if no copy of a placed database can come back, run `syncline database drop`, then \
             `cluster remove` for any node that is gone for good, then `database create --from-backup`",
        );
    }
    if !arguments.forget_missing && !plan.missing.is_empty() {
        note(
            "  hint: restore the missing databases from their backups; --forget-missing gives them up",
        );
    }
    Ok(())
}

/// A database that fails does not stop the others. The last failure is returned.
async fn recover_all(
    client: &Client,
    databases: Vec<&StrandedDatabase>,
    arguments: &RecoverArgs,
) -> Result<(), Failure> {
    let requests = stream::iter(databases).map(|it| async move {
        let request = json!({"action": "recover", "database": it.database, "node": it.node, "without": it.without});
        (&it.database, client.change_cluster(request).await)
    });
    let mut answers = requests.buffered(RECOVERIES_AT_ONCE);
    let mut result = Ok(());
    while let Some((key, answer)) = answers.next().await {
        match answer {
            Ok(_) => arguments.report(key, "recovered", "takes writes again")?,
            Err(failure) => {
                arguments.report(key, "failed", &format!("has failed: {failure}"))?;
                result = Err(failure.into());
            }
        }
    }
    result
}
