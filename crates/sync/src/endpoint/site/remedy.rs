//! Finds the central constraints that hold the rows of sites, and the statements that drop them.
//!
//! A site reports a table and the database's message for its first held row. Both are untrusted, so they only *select*
//! among the constraints that B's catalogue lists for that table. Every name in a statement comes from the catalogue.
//! The key by which rows are matched is never on that list, nor is NOT NULL of its columns or of the site column.
//!
//! Left out: a message that a long key has pushed out of the report, and constraints of domains.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;

use super::droppable::{Droppable, Remedy};
use super::{Site, catalogue};
use crate::endpoint::registry::record::SiteRecord;
use crate::endpoint::registry::{Operation, bounded};
use crate::endpoint::{Endpoint, Engine, Table};

/// A constraint, and the sites whose rows it holds.
#[derive(Debug, Serialize, Deserialize)]
pub struct Obstacle {
    pub remedy: Remedy,
    pub sites: Vec<Site>,
}

/// Asks B for the constraints that hold rows of one site, or of any site.
pub fn obstacles(b: &mut dyn Endpoint, site: Option<&Site>) -> Result<Vec<Obstacle>> {
    Operation::Obstacles(site.cloned()).send(b)
}

/// Answers [`obstacles`] beside the database connection.
pub(crate) fn find(central: &mut dyn Endpoint, records: &[SiteRecord]) -> Result<Vec<Obstacle>> {
    let engine = central.engine();
    let tables = central.tables()?;
    let mut listed: HashMap<&str, Vec<Droppable>> = HashMap::new();
    let mut obstacles = Vec::new();
    for record in records {
        for problem in record.tables().filter(|problem| problem.held > 0) {
            let Some(table) = shared_table(&tables, &problem.table, &record.site) else { continue };
            let candidates = match listed.entry(&table.name) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    entry.insert(catalogue::central(central)?.droppable(table)?)
                }
            };
            for found in named_in(&problem.reason, candidates) {
                let is_needed =
                    |column: &String| table.key.contains(column) || record.site.is_column(column);
                if !found.not_null.as_ref().is_some_and(is_needed) {
                    add(&mut obstacles, safe_to_paste(&found.remedy, engine), &record.site);
                }
            }
        }
    }
    Ok(obstacles)
}

/// B's table for a name of A, if that site can write it.
fn shared_table<'t>(tables: &'t [Table], name: &str, site: &Site) -> Option<&'t Table> {
    let exact = tables.iter().find(|table| table.name == name);
    let table = exact.or_else(|| tables.iter().find(|it| it.name.eq_ignore_ascii_case(name)))?;
    table.column(&site.column).map(|_| table)
}

/// The constraints that match the reason best. There are several if the message cannot tell them apart.
fn named_in<'c>(reason: &str, candidates: &'c [Droppable]) -> Vec<&'c Droppable> {
    // A fragment may end with the bracket of the error code, which the reason for skipped rows lacks.
    let reason = format!("{reason} (");
    let best = candidates.iter().filter_map(|it| it.matched_bytes(&reason)).max();
    candidates.iter().filter(|it| best.is_some() && it.matched_bytes(&reason) == best).collect()
}

/// Withholds a statement that a terminal or an SQL client could read differently than the database does. A site that
/// may create tables has chosen some of the names in the catalogue.
fn safe_to_paste(remedy: &Remedy, engine: Engine) -> Remedy {
    let is_unsafe = |c: char| {
        let text = c.to_string();
        bounded(&text) != text || c == '\\' && engine == Engine::Mysql
    };
    if !remedy.statement.as_ref().is_some_and(|statement| statement.contains(is_unsafe)) {
        return remedy.clone();
    }
    let advice = "Drop it by hand: the statement would contain a control character or a backslash.";
    Remedy { statement: None, advice: Some(advice.to_owned()), ..remedy.clone() }
}

fn add(obstacles: &mut Vec<Obstacle>, remedy: Remedy, site: &Site) {
    match obstacles.iter_mut().find(|obstacle| obstacle.remedy == remedy) {
        Some(obstacle) if obstacle.sites.contains(site) => {}
        Some(obstacle) => obstacle.sites.push(site.clone()),
        None => obstacles.push(Obstacle { remedy, sites: vec![site.clone()] }),
    }
}
