//! Answers the steps of a retirement, beside the database connection.

use serde_json::{Value as Json, json};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::order::children_first;
use super::{MAX_BATCH_ROWS, Preview, Step, TableRows};
use crate::endpoint::ddl::quoted_name;
use crate::endpoint::registry::record::age;
use crate::endpoint::registry::{Operation, SiteList, record_of};
use crate::endpoint::site::schema::{Deletion, Referrer};
use crate::endpoint::site::{Site, SiteScope, catalogue, marks};
use crate::endpoint::{Batch, Endpoint, Plan, Table};

/// State entries that one transaction deletes.
const STATE_BATCH: usize = 1000;

pub(crate) fn answer(central: &mut dyn Endpoint, site: &Site, step: &Step) -> Result<Json> {
    match step {
        Step::Preview => preview(central, site).map(|preview| json!(preview)),
        Step::Start => reset(central, site).map(|()| Json::Null),
        Step::Delete { table, limit } => delete(central, site, table, *limit).map(Json::from),
        Step::Finish => finish(central, site).map(|()| Json::Null),
    }
}

/// The tables that sites write, and the site's part of each.
struct SiteTables {
    tables: Vec<Table>,
    scopes: Vec<SiteScope>,
}

impl SiteTables {
    fn read(central: &mut dyn Endpoint, site: &Site) -> Result<SiteTables> {
        let written = marks::written_by_column(central, site)?;
        let mut found = SiteTables { tables: Vec::new(), scopes: Vec::new() };
        for table in central.tables()?.into_iter().filter(|it| written.contains(&it.name)) {
            let Some(column) = table.column(&site.column) else { continue };
            match SiteScope::new(central.engine(), &table.name, column, site) {
                // A column that cannot store the site's value has none of its rows.
                Err(error) if error.code() == codes::SITE_VALUE => continue,
                scope => found.scopes.push(scope?),
            }
            found.tables.push(table);
        }
        Ok(found)
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.tables.iter().position(|table| table.name == name)
    }

    fn count(&self, central: &mut dyn Endpoint, at: usize) -> Result<u64> {
        let table = &self.tables[at].name;
        let site = Some(self.scopes[at].clone());
        let rows = central.count(&Plan { table: table.clone(), site, ..Plan::without_table() })?;
        rows.ok_or_else(|| {
            Error::invalid(codes::NOT_HERE, format!("the rows of {table} in B cannot be counted"))
                .hint("delete the site's rows with SQL, and leave out --delete-rows")
        })
    }

    /// Fails if a row that stays refers to one of the site's rows in this table. Deleting that parent would fail, leave
    /// an orphan, or cascade to a row that is not the site's.
    fn refuse_outside_children(&self, central: &mut dyn Endpoint, at: usize) -> Result<()> {
        let engine = central.engine();
        let list = |names: &[String]| {
            names.iter().map(|name| quoted_name(name, engine)).collect::<Vec<_>>().join(", ")
        };
        let central = catalogue::central(central)?;
        for key in central.referrers(&self.tables[at])? {
            let stays = match self.position(&key.child) {
                Some(child) if self.stays_in_site(&key, child, at) => continue,
                Some(child) => format!(" AND ({}) IS NOT TRUE", self.scopes[child].condition()),
                None => String::new(),
            };
            let sql = format!(
                "SELECT 1 FROM {} WHERE ({}) IN (SELECT {} FROM {} WHERE {}){stays} LIMIT 1",
                key.child_sql,
                list(&key.columns),
                list(&key.parent_columns),
                key.parent_sql,
                self.scopes[at].condition(),
            );
            if central.finds_row(&sql)? {
                let message = format!(
                    "rows of {} that are not this site's synced rows refer to its rows in {}",
                    key.child, self.tables[at].name
                );
                return Err(Error::invalid(codes::CASCADE_REFUSED, message)
                    .hint("delete or change those rows first, or drop that foreign key"));
            }
        }
        Ok(())
    }

    /// Whether the key pairs the two site columns, and compares them exactly.
    fn stays_in_site(&self, key: &Referrer, child: usize, parent: usize) -> bool {
        let is_exact_site = |at: usize, name: &str| {
            let column = self.tables[at].column(name);
            column.is_some_and(|it| it.name == self.scopes[at].column && !it.folds_case)
        };
        let mut pairs = key.columns.iter().zip(&key.parent_columns);
        pairs.any(|(own, parents)| is_exact_site(child, own) && is_exact_site(parent, parents))
    }
}

fn preview(central: &mut dyn Endpoint, site: &Site) -> Result<Preview> {
    let written = SiteTables::read(central, site)?;
    let mut tables = Vec::new();
    for at in children_first(&written.tables).concat() {
        let rows = written.count(central, at)?;
        if rows > 0 {
            written.refuse_outside_children(central, at)?;
        }
        tables.push(TableRows { table: written.tables[at].name.clone(), rows });
    }
    let Some(record) = record_of(central, site)? else {
        if tables.iter().all(|table| table.rows == 0) {
            let message = format!("B has no record and no rows of {site}");
            return Err(Error::invalid(codes::SITE_UNKNOWN, message)
                .hint("`syncline sites B` lists the sites"));
        }
        return Ok(Preview { tables, is_running: false, round_age: None });
    };
    let SiteList { now, .. } = Operation::List(Some(site.clone())).send(central)?;
    let newest_round = record.syncs.iter().map(|sync| sync.last_round).max();
    let round_age = newest_round.and_then(|at| age(at, now));
    Ok(Preview { tables, is_running: record.ownership.is_leased(now), round_age })
}

/// Makes the site's next sync start from scratch.
fn reset(central: &mut dyn Endpoint, site: &Site) -> Result<()> {
    change_record(central, Operation::Release(site.clone()))?;
    let entries = central.state(&site.state_prefix())?;
    let removals: Vec<_> = entries.into_iter().map(|(name, _)| (name, None)).collect();
    for state in removals.chunks(STATE_BATCH) {
        central.apply(&Batch { plan: &Plan::without_table(), puts: &[], deletes: &[], state })?;
    }
    Ok(())
}

/// A site that was synced through the library may have rows, but no record.
fn change_record(central: &mut dyn Endpoint, operation: Operation) -> Result<()> {
    match operation.send(central) {
        Err(error) if error.code() == codes::SITE_UNKNOWN => Ok(()),
        changed => changed,
    }
}

fn delete(central: &mut dyn Endpoint, site: &Site, table: &str, limit: u64) -> Result<u64> {
    let written = SiteTables::read(central, site)?;
    let Some(first) = written.position(table) else { return Ok(0) };
    let groups = children_first(&written.tables);
    let mut group = groups.into_iter().find(|it| it.contains(&first)).expect("each has a group");
    group.sort_by_key(|at| *at != first);
    for at in &group {
        written.refuse_outside_children(central, *at)?;
    }
    // A sync may have compared the rows since the last batch.
    change_record(central, Operation::Release(site.clone()))?;
    let parts = group.iter().map(|at| (&written.tables[*at], &written.scopes[*at])).collect();
    let deletion = Deletion { parts, limit: limit.clamp(1, MAX_BATCH_ROWS) };
    catalogue::central(central)?.delete_rows(&deletion).map_err(|error| match error.kind() {
        Kind::Behind => Error::invalid(codes::CASCADE_REFUSED, error.message())
            .hint("stop the site's sync if it still runs, and run the same command again"),
        _ => error,
    })
}

fn finish(central: &mut dyn Endpoint, site: &Site) -> Result<()> {
    let written = SiteTables::read(central, site)?;
    for (at, table) in written.tables.iter().enumerate() {
        if written.count(central, at)? > 0 {
            let message = format!("{} still has rows of {site}", table.name);
            return Err(Error::retry(codes::SITE_BUSY, message).hint(
                "stop the site's sync, and run the same command again; if no sync runs, check the table's triggers",
            ));
        }
    }
    reset(central, site)?;
    change_record(central, Operation::Forget(site.clone()))
}
