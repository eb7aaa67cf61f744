//! `held`: manages the changes that a copy could not apply or had to undo.

use super::admin::connect;
use super::arguments::{HeldAction, HeldArgs};
use super::comparison::counted;
use super::exit::{Exit, Outcome};
use super::output::{print, printable};
use super::runtime::block_on;
use super::shell::table;
use crate::client::HeldItem;

pub fn run(arguments: &HeldArgs) -> Outcome {
    let target = match &arguments.action {
        HeldAction::List { target, .. } => target,
        HeldAction::Show(one) | HeldAction::Replay(one) | HeldAction::Discard(one) => &one.target,
    };
    block_on(async {
        let (client, database, _) = connect(target).await?;
        print(&match &arguments.action {
            HeldAction::List { json: true, .. } => lines(&database, &client.held(&database).await?),
            HeldAction::List { .. } => list(&client.held(&database).await?),
            HeldAction::Show(one) => show(&client.held_show(&database, one.id).await?),
            HeldAction::Replay(one) => {
                let position = client.held_replay(&database, one.id).await?;
                format!("{} was applied again, at {position}\n", one.id)
            }
            HeldAction::Discard(one) => {
                client.held_discard(&database, one.id).await?;
                format!("{} was discarded\n", one.id)
            }
        })?;
        Ok(Exit::Yes)
    })
}

fn show(HeldItem { id, reason, position, changes, detail, .. }: &HeldItem) -> String {
    let detail: String = detail.iter().map(|line| format!("  {}\n", printable(line))).collect();
    let reason = printable(reason);
    let changes = counted(*changes as usize, "change");
    format!("{id} {reason} at {position} ({changes})\n{detail}")
}

fn lines(database: &str, items: &[HeldItem]) -> String {
    let line = |item: &HeldItem| {
        let mut json = serde_json::to_value(item).expect("a held item is plain JSON");
        json["type"] = "held".into();
        json["database"] = database.into();
        format!("{json}\n")
    };
    items.iter().map(line).collect()
}

fn list(items: &[HeldItem]) -> String {
    if items.is_empty() {
        return "nothing is held\n".into();
    }
    let row = |item: &HeldItem| {
        let at = item.at.as_str().map_or_else(|| item.at.to_string(), String::from);
        let position = item.position.clone();
        vec![item.id.to_string(), at, printable(&item.reason), position, item.changes.to_string()]
    };
    let rows: Vec<Vec<String>> = items.iter().map(row).collect();
    table::align(&["ID", "AT", "REASON", "POSITION", "CHANGES"], &rows)
}
