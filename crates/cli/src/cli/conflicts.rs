//! `conflicts`: lists and decides the columns that have several versions.

use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};

use super::admin::connect;
use super::arguments::DatabaseArgs;
use super::comparison::counted;
use super::exit::{Exit, Outcome};
use super::output::{note, print, printable};
use super::runtime::block_on;
use super::shell::table::align;

const WIDEST: usize = 30;

#[derive(Debug, Args)]
pub struct ConflictsArgs {
    #[command(subcommand)]
    pub action: ConflictsAction,
}

#[derive(Debug, Subcommand)]
pub enum ConflictsAction {
    /// Lists the conflicts.
    List {
        #[command(flatten)]
        target: DatabaseArgs,
        /// Prints one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Shows all values of one conflict in full.
    Show {
        #[command(flatten)]
        target: DatabaseArgs,
        /// The conflict's id, as `conflicts list` shows it.
        id: i64,
    },
    /// When writers have changed the same value: keeps one of them, at all writers.
    #[command(after_help = super::help::DECISIONS)]
    Resolve {
        #[command(flatten)]
        target: DatabaseArgs,
        /// The conflict's id, as `conflicts list` shows it.
        id: i64,
        /// Keeps the value of this writer.
        #[arg(
            long,
            value_name = "WRITER",
            required_unless_present = "value",
            conflicts_with = "value"
        )]
        take: Option<String>,
        /// Another value. It is text, which the column's type converts as in SQL.
        #[arg(long, value_name = "V", allow_hyphen_values = true)]
        value: Option<String>,
    },
}

pub(crate) fn run(ConflictsArgs { action }: &ConflictsArgs) -> Outcome {
    use ConflictsAction::{List, Resolve, Show};
    let (List { target, .. } | Show { target, .. } | Resolve { target, .. }) = action;
    block_on(async {
        let (client, database, _) = connect(target).await?;
        let path = format!("/v1/databases/{database}/conflicts");
        print(&match action {
            List { json: true, .. } => lines(&database, &client.get(&path).await?),
            List { .. } => list(&client.get(&path).await?),
            Show { id, .. } => show(&client.get(&format!("{path}/{id}")).await?),
            Resolve { id, take, value, .. } => {
                let body =
                    take.as_ref().map_or(json!({"value": value}), |writer| json!({"take": writer}));
                client.post::<Json>(&format!("{path}/{id}/resolve"), body).await?;
                format!("{id} is resolved\n")
            }
        })?;
        if matches!(action, List { json: false, .. }) {
            let held = client.held(&database).await?.len();
            if held > 0 {
                note(format_args!(
                    "note: {database} also has {}; `syncline held list` shows them",
                    counted(held, "held transaction")
                ));
            }
        }
        Ok(Exit::Yes)
    })
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(name: &Json) -> String {
    printable(name.as_str().unwrap_or("-"))
}

fn place(conflict: &Json) -> String {
    format!("{}{}.{}", text(&conflict["table"]), conflict["key"], text(&conflict["column"]))
}

fn lines(database: &str, answer: &Json) -> String {
    let line = |mut conflict: Json| {
        (conflict["type"], conflict["database"]) = ("conflict".into(), database.into());
        format!("{conflict}\n")
    };
    items(&answer["conflicts"]).iter().cloned().map(line).collect()
}

pub(crate) fn list(answer: &Json) -> String {
    let short = |version: &Json| {
        let value = printable(&version["value"].to_string());
        format!(
            "{}: {value:.WIDEST$}{}",
            text(&version["writer"]),
            if value.chars().count() > WIDEST { "…" } else { "" }
        )
    };
    let row = |conflict: &Json| {
        let others: Vec<_> = items(&conflict["versions"]).iter().skip(1).map(short).collect();
        vec![
            conflict["id"].to_string(),
            place(conflict),
            short(&conflict["versions"][0]),
            others.join(", "),
        ]
    };
    let rows: Vec<_> = items(&answer["conflicts"]).iter().map(row).collect();
    if rows.is_empty() {
        "there are no conflicts\n".into()
    } else {
        align(&["ID", "COLUMN", "SHOWS", "OTHER VERSIONS"], &rows)
    }
}

fn show(conflict: &Json) -> String {
    let row = |version: &Json| {
        vec![
            text(&version["writer"]),
            text(&version["at"]),
            printable(&version["value"].to_string()),
        ]
    };
    let rows: Vec<_> = items(&conflict["versions"]).iter().map(row).collect();
    format!(
        "{} shows the first of these:\n{}",
        place(conflict),
        align(&["WRITER", "AT", "VALUE"], &rows)
    )
}
