//! The branches of a backup in `backup list` and `restore`, and `backup keep`.

use serde_json::json;
use syncline_backup::{Branch, BranchState, Catalog, LeftOut, Survey};
use syncline_base::codes;
use syncline_base::error::Result;

use super::arguments::{KeepArgs, RestoreArgs};
use crate::cli::confirm;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line, printable, short};

/// Chooses the branch, and names the stored commits that it lacks.
pub(super) fn catalog_to_restore(arguments: &RestoreArgs) -> Result<Catalog, Failure> {
    let survey = arguments.place.survey()?;
    let catalog = survey.catalog(arguments.branch)?;
    print_left_out(&survey, survey.choose(arguments.branch)?, arguments.place.json)?;
    Ok(catalog)
}

fn print_left_out(survey: &Survey, chosen: &Branch, json: bool) -> Result<()> {
    for LeftOut { branch, first, last } in survey.left_out(chosen) {
        if json {
            print_line(json!({
                "type": "left_out", "branch": branch.to_string(),
                "first_version": first.0, "last_version": last.0,
            }))?;
        } else {
            print_line(format_args!("left out: versions {first} to {last} of branch {branch}"))?;
        }
    }
    Ok(())
}

/// Every restart begins a branch, so those that a standing branch continues are omitted, unless they were claimed
/// against a rival.
fn is_shown(survey: &Survey, branch: &Branch) -> bool {
    survey.is_claimed(branch.id)
        || !survey.standing().any(|it| it.id.epoch > branch.id.epoch && it.contains(branch))
}

/// Prints nothing for a backup with one history.
pub(super) fn print_branches(survey: &Survey, json: bool) -> Result<()> {
    let shown: Vec<&Branch> = survey.branches.iter().filter(|it| is_shown(survey, it)).collect();
    if matches!(shown[..], [only] if only.stands()) {
        return Ok(());
    }
    shown.into_iter().try_for_each(|branch| print_branch(survey, branch, json))
}

fn print_branch(survey: &Survey, branch: &Branch, json: bool) -> Result<()> {
    let Branch { id, last, .. } = branch;
    let state = match branch.state {
        BranchState::Standing => "standing",
        BranchState::Contained | BranchState::Superseded => "superseded",
        BranchState::Displaced => "displaced",
        BranchState::Closed => "closed",
    };
    let address = survey.begun(*id)?.and_then(|begun| begun.address);
    let segments = survey.listing.segments.iter().filter(|it| it.name.branch() == *id);
    let stored_at = segments.map(|it| it.modified).max().expect("a branch has a segment");
    if json {
        return print_line(json!({
            "type": "branch", "branch": id.to_string(), "state": state, "last_version": last.0,
            "stored_at": stored_at.to_string(), "address": address,
        }));
    }
    let writer = address.map(|it| format!(" by {}", printable(&it))).unwrap_or_default();
    let stored_at = short(stored_at);
    print_line(format_args!(
        "branch {id}: {state}, up to version {last}, stored at {stored_at}{writer}"
    ))
}

pub(super) fn keep(arguments: &KeepArgs) -> Outcome {
    let json = arguments.place.json;
    let survey = arguments.place.survey()?;
    // A branch that restores nothing must not replace the others.
    survey.catalog(Some(arguments.branch))?.ensure_readable()?;
    let kept = survey.choose(Some(arguments.branch))?;
    let others: Vec<String> = survey.open_except(kept.id).map(|it| it.id.to_string()).collect();

    print_branch(&survey, kept, json)?;
    if json {
        print_line(json!({"type": "preview", "closes": others}))?;
    } else {
        for other in survey.open_except(kept.id).filter(|it| is_shown(&survey, it)) {
            print_line(format_args!("keeping it closes branch {}", other.id))?;
        }
    }
    print_left_out(&survey, kept, json)?;
    let is_settled = others.is_empty() && kept.stands();
    if !is_settled && let Some(newest) = survey.own_continuation(kept)? {
        let message = format!(
            "after a restart or a failover, branch {} continues as {newest}, which a restore would leave out",
            kept.id
        );
        if arguments.yes {
            let hint = format!(
                "no branch was closed; keep {newest} instead, or run this at a terminal without --yes"
            );
            return Err(Failure::new(Exit::Decision, codes::BACKUP_BRANCHED, &message, &hint));
        }
        note(format_args!("warning: {message}"));
    }
    if !others.is_empty() {
        note(
            "warning: stop any node that still writes another branch; while that node is idle, it can \
             report a healthy backup for up to a quarter of keep_for",
        );
    }
    if arguments.dry_run {
        return Ok(Exit::Yes);
    }
    let unchanged = "no branch was closed";
    if !is_settled
        && !arguments.yes
        && !confirm::ask("Keep it?", codes::BACKUP_BRANCHED, unchanged)?
    {
        note(unchanged);
        return Ok(Exit::No);
    }

    survey.keep(kept)?;
    // A writer may have begun another epoch since the preview.
    let standing = arguments.place.survey()?.choose(None)?.id;
    if json {
        print_line(json!({"type": "summary", "branch": standing.to_string(), "closed": others}))?;
    } else {
        print_line(format_args!("a restore now uses branch {standing}"))?;
    }
    Ok(if standing == kept.id { Exit::Yes } else { Exit::No })
}
