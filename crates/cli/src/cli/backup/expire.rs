//! `backup expire`: shortens a backup's retention period, and deletes what then has expired.

use serde_json::json;
use syncline_backup::Shortening;
use syncline_base::change::{Clock, SystemClock};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_base::quantity::show_duration;

use super::arguments::ExpireArgs;
use super::report::with_progress;
use crate::cli::comparison::counted;
use crate::cli::confirm;
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{note, print_line, short, size};

pub(super) fn run(arguments: &ExpireArgs) -> Outcome {
    let json = arguments.place.json;
    let plan = Shortening::plan(arguments.place.survey()?, arguments.keep_for, SystemClock.now())?;
    print_preview(&plan, arguments)?;
    if arguments.dry_run {
        return Ok(Exit::Yes);
    }
    let unchanged = "nothing was deleted";
    let must_ask = !arguments.yes && !plan.changes_nothing();
    if must_ask && !confirm::ask("Continue?", codes::NOT_CONFIRMED, unchanged)? {
        note(unchanged);
        return Ok(Exit::No);
    }

    let objects = plan.expired.names.len();
    let bytes = plan.expired.bytes;
    let is_shorter = plan.in_force > Some(arguments.keep_for);
    let refusal = with_progress(json, |progress| plan.apply(progress))?;
    if json {
        print_line(json!({"type": "summary", "objects": objects, "bytes": bytes}))?;
    } else {
        print_line(format_args!("deleted {} in {}", size(bytes), counted(objects, "object")))?;
        if is_shorter {
            note("set the same keep_for on the nodes, or they extend the period again");
        }
    }
    if let Some(refusal) = refusal {
        note(format_args!("the location still refuses uploads: {}", refusal.message()));
    }
    Ok(Exit::Yes)
}

fn print_preview(plan: &Shortening, arguments: &ExpireArgs) -> Result<()> {
    let objects = plan.expired.names.len();
    if arguments.place.json {
        return print_line(json!({
            "type": "preview", "objects": objects, "bytes": plan.expired.bytes,
            "keeps_from": plan.cutoff.to_string(),
            "previous_keep_for": plan.in_force.map(show_duration),
            "released_versions": Vec::from_iter(plan.released.iter().map(|kept| kept.version.0)),
        }));
    }
    for kept in &plan.released {
        print_line(format_args!(
            "this lets version {} expire, after which the file lost most of its rows",
            kept.version
        ))?;
    }
    if let Some(longer) = plan.in_force.filter(|it| *it > arguments.keep_for) {
        let [from, to] = [longer, arguments.keep_for].map(show_duration);
        print_line(format_args!("this shortens the retention period from {from} to {to}"))?;
    }
    print_line(format_args!(
        "{} in {} can be deleted; no point in time since {} is lost",
        size(plan.expired.bytes),
        counted(objects, "object"),
        short(plan.cutoff)
    ))
}
