//! `sites --approve` and `sites --acknowledge`: what a person at the centre decides for a site.

use serde_json::json;
use syncline_base::error::Result;
use syncline_sync::endpoint::Endpoint;
use syncline_sync::endpoint::registry::approval::WaitingChanges;
use syncline_sync::endpoint::registry::record::SiteRecord;
use syncline_sync::endpoint::registry::{Operation, SiteList};
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::sqlite::Access;

use super::SitesArgs;
use crate::cli::comparison::{counted, number};
use crate::cli::exit::Exit;
use crate::cli::output::{print, print_line, printable};
use crate::cli::shell::table;

/// The lines that show what waits for a site's delete guard.
pub(super) fn question(record: &SiteRecord, now: u64) -> Vec<String> {
    let Some(step) = record.approval_step(now) else { return Vec::new() };
    let describe = |changes: &WaitingChanges| {
        let WaitingChanges { table, rows, deletes, updates } = changes;
        let (deletes, updates) =
            (counted(*deletes as usize, "delete"), counted(*updates as usize, "update"));
        format!("{table} waits with {deletes} and {updates}, of {}", counted(*rows as usize, "row"))
    };
    record.questions.waiting().map(describe).chain([step]).collect()
}

/// Opens B for a change.
fn open(arguments: &SitesArgs) -> Result<Box<dyn Endpoint>> {
    // Opening a mistyped path for writing would create a file.
    drop(arguments.open(Access::Read)?);
    arguments.open(Access::Write)
}

pub(super) fn approve(arguments: &SitesArgs, site: &Site) -> Result<Exit> {
    let mut b = open(arguments)?;
    let approved: Vec<WaitingChanges> = Operation::Approve(site.clone()).send(&mut *b)?;
    if arguments.json {
        print_line(
            json!({"type": "approved", "column": site.column, "site": site.value, "tables": approved}),
        )?;
    } else if approved.is_empty() {
        print_line(format_args!("nothing of {site} waits for an approval"))?;
    } else {
        let row = |it: &WaitingChanges| {
            vec![printable(&it.table), number(it.rows), number(it.deletes), number(it.updates)]
        };
        print(&table::align(
            &["TABLE", "ROWS", "DELETES", "UPDATES"],
            &Vec::from_iter(approved.iter().map(row)),
        ))?;
        print_line(format_args!(
            "{site} may make these changes with its next round, within a day"
        ))?;
    }
    Ok(if approved.is_empty() { Exit::No } else { Exit::Yes })
}

pub(super) fn acknowledge(arguments: &SitesArgs) -> Result<Exit> {
    let name = arguments.acknowledge.as_deref().expect("the option is given");
    let mut b = open(arguments)?;
    let SiteList { sites: records, .. } = Operation::List(arguments.site.clone()).send(&mut *b)?;
    let reports_it = |record: &&SiteRecord| {
        record.tables().any(|it| it.unfilled && it.table.eq_ignore_ascii_case(name))
    };
    let mut sites = Vec::new();
    for record in records.iter().filter(reports_it) {
        if Operation::Acknowledge(record.site.clone(), name.to_owned()).send(&mut *b)? {
            sites.push(record.site.to_string());
        }
    }
    if arguments.json {
        print_line(json!({"type": "acknowledged", "name": name, "sites": sites}))?;
    } else if sites.is_empty() {
        print_line(format_args!("no site reports {} as unfilled", printable(name)))?;
    } else {
        print_line(format_args!(
            "{} is acknowledged for {}",
            printable(name),
            counted(sites.len(), "site")
        ))?;
    }
    Ok(if sites.is_empty() { Exit::No } else { Exit::Yes })
}
