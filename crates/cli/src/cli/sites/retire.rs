//! `sites --forget --delete-rows`: shows a site's rows, asks, and retires the site.

use serde_json::json;
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_sync::endpoint::Endpoint;
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::site::retire::{self, Preview};
use syncline_sync::endpoint::sqlite::Access;

use super::SitesArgs;
use crate::cli::comparison::{Progress, counted, number, refused};
use crate::cli::confirm;
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{note, print, print_line, printable};
use crate::cli::shell::table;

pub(super) fn run(arguments: &SitesArgs, site: &Site) -> Outcome {
    let refuse = |error| refused(error, arguments.json);
    // Opening a mistyped path for writing would create a file.
    drop(arguments.open(Access::Read).map_err(refuse)?);
    let mut b = arguments.open(Access::Write).map_err(refuse)?;
    let preview = retire::preview(&mut *b, site).map_err(refuse)?;
    print_preview(arguments, site, &preview)?;
    let rows = counted(preview.rows() as usize, "row");
    let question = format!("Delete {rows} of {site}, and forget the site?");
    let unchanged = "nothing was deleted";
    if !arguments.yes && !confirm::ask(&question, codes::NOT_CONFIRMED, unchanged)? {
        note(unchanged);
        return Ok(Exit::No);
    }
    let deleted = delete(arguments, &mut *b, site, &preview).map_err(refuse)?;
    if arguments.json {
        print_line(json!({
            "type": "forgotten", "column": site.column, "site": site.value, "deleted": deleted,
        }))?;
    } else {
        let rows = counted(deleted as usize, "row");
        print_line(format_args!("{site} is forgotten: deleted {rows} from B"))?;
    }
    Ok(Exit::Yes)
}

fn print_preview(arguments: &SitesArgs, site: &Site, preview: &Preview) -> Result<()> {
    if arguments.json {
        print_line(json!({
            "type": "preview", "column": site.column, "site": site.value, "tables": preview.tables,
            "rows": preview.rows(), "running": preview.is_running, "age_seconds": preview.round_age,
        }))?;
    } else {
        let rows = preview.tables.iter().map(|it| vec![printable(&it.table), number(it.rows)]);
        print(&table::align(&["TABLE", "ROWS"], &rows.collect::<Vec<_>>()))?;
        if let Some(seconds) = preview.round_age {
            print_line(format_args!("{site} last finished a round {}", super::ago(0, seconds)))?;
        }
    }
    if preview.is_running {
        note(format_args!(
            "warning: the sync of {site} still seems to run; unless you stop it, it uploads all rows again"
        ));
    }
    Ok(())
}

fn delete(
    arguments: &SitesArgs,
    b: &mut dyn Endpoint,
    site: &Site,
    preview: &Preview,
) -> Result<u64> {
    let mut progress = Progress::new(arguments.json);
    let rows = preview.rows();
    let deleted = retire::retire(b, site, preview, &mut |table, deleted| {
        if arguments.json {
            // A closed output must not stop the deletion halfway.
            drop(print_line(
                json!({"type": "progress", "table": table, "deleted": deleted, "rows": rows}),
            ));
        }
        let table = printable(table);
        progress.status(&format!(
            "deleted {} of {} rows, now in {table}",
            number(deleted),
            number(rows)
        ));
    });
    progress.clear();
    deleted
}
