//! Refuses the calls that could reach a table which is not served.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::sqlite_format::sql::{SqlToken, tokens};
use syncline_sync::endpoint::registry::Operation;
use syncline_sync::endpoint::site::retire::Step;
use syncline_sync::endpoint::site::written_by_sites;
use syncline_sync::endpoint::wire::Call;
use syncline_sync::endpoint::{Counter, Endpoint, Engine, Plan, Table};

use super::super::context::SessionContext;
use super::{ServedTables, condition};

/// Checks one call. The match has no wildcard and names every field, so that each new one needs a decision here.
pub(in crate::gateway) fn check_call(
    endpoint: &mut dyn Endpoint,
    context: &mut SessionContext,
    call: &Call,
) -> Result<()> {
    if !context.served.is_limited() {
        return Ok(());
    }
    let mut check = Check { endpoint, served: &context.served, listed: &mut context.listed_tables };
    match call {
        // `ServedTables` filters what these return.
        Call::CatalogueIfChanged { known: _ }
        | Call::VirtualTables
        | Call::Counters
        | Call::StateIfChanged { prefix: _, known: _ } => Ok(()),
        // These reach no table. Only a node has a log, and it serves all tables.
        Call::Begin
        | Call::BeginApart
        | Call::SnapshotWarning
        | Call::End
        | Call::Identities
        | Call::Upload { row: _, offset: _ }
        | Call::Log { request: _ } => Ok(()),
        // `survey::answer` checks each plan as a read.
        Call::Survey { request: _ } => Ok(()),
        Call::Read { plan }
        | Call::Rows { plan }
        | Call::Digest { plan, bits: _ }
        | Call::Since { plan, strict: _ }
        | Call::Newest { plan }
        | Call::Count { plan }
        | Call::NthKey { plan, n: _ } => check.plan(plan),
        Call::Apply { plan, state } => check.batch(plan, state),
        Call::ApplyTogether { plans, states } => {
            plans.iter().zip(states).try_for_each(|(plan, state)| check.batch(plan, state))
        }
        Call::Detailed { tables } => {
            tables.iter().try_for_each(|table| check.existing(&table.name))
        }
        Call::AddColumns { additions } => check.existing(&additions.name),
        Call::AddIndex { table, index: _ } => check.existing(table),
        Call::AddColumnStatement { table, column: _ } => check.name(table),
        Call::CreateStatements { tables } => {
            tables.iter().try_for_each(|table| check.name(&table.name)).map_err(as_refused_table)
        }
        Call::Make { tables } => check.new_tables(tables).map_err(as_refused_table),
        Call::Warnings { tables } => {
            let checked = tables.iter().try_for_each(|table| check.name(&table.name));
            if context.site.is_some() { checked.map_err(as_unfit_for_sites) } else { checked }
        }
        Call::DropOrderIndexes { tables } => tables.iter().try_for_each(|table| check.name(table)),
        Call::AdvanceCounters { counters } => check.counters(counters),
        Call::Registry { request } => match &request.0 {
            Operation::Retire(_, Step::Delete { table, limit: _ }) => {
                check.name(table).and_then(|()| check.all_tables_of_sites())
            }
            Operation::Retire(..) => check.all_tables_of_sites(),
            // The others reach only the records of sites, and `ServedTables` filters the obstacles.
            Operation::List(_)
            | Operation::Claim(..)
            | Operation::Report(..)
            | Operation::Release(_)
            | Operation::Forget(_)
            | Operation::Approve(_)
            | Operation::Acknowledge(..)
            | Operation::Obstacles(_) => Ok(()),
        },
    }
}

struct Check<'c> {
    endpoint: &'c mut dyn Endpoint,
    served: &'c ServedTables,
    /// See [`SessionContext::listed_tables`].
    listed: &'c mut Vec<String>,
}

impl Check<'_> {
    fn name(&self, table: &str) -> Result<()> {
        if self.served.serves(table) { Ok(()) } else { Err(not_served(table)) }
    }

    /// Only a check that passes relies on the remembered listing.
    fn existing(&mut self, table: &str) -> Result<()> {
        if self.listed.iter().any(|name| name == table) {
            return Ok(());
        }
        let mut tables = self.served.tables(self.endpoint)?;
        tables.extend(
            self.served.virtual_tables(self.endpoint)?.into_iter().flat_map(|it| it.shadows),
        );
        *self.listed = tables.into_iter().map(|table| table.name).collect();
        if self.listed.iter().any(|name| name == table) {
            return Ok(());
        }
        self.name(table)?;
        // A sync takes this code for a migration, and describes the tables again.
        let message = format!("the gateway does not serve a table named {table}");
        Err(Error::invalid(codes::ENDPOINT_STATEMENT, message).hint(
            "if the table was dropped or renamed in the meantime, run the same command again",
        ))
    }

    fn plan(&mut self, plan: &Plan) -> Result<()> {
        // A site's view checks the plan against the catalogue itself.
        match self.endpoint.site() {
            Some(_) => self.name(&plan.table)?,
            None => self.existing(&plan.table)?,
        }
        if plan.filter.as_deref().is_none_or(condition::reads_only_its_row) {
            return Ok(());
        }
        let message = format!(
            "the gateway does not serve all tables, so it refuses a condition on {} that could read others",
            plan.table
        );
        Err(forbidden(message).hint(
            "in --where, compare columns and constants, without subqueries, functions, casts, comments or backslashes",
        ))
    }

    fn batch(&mut self, plan: &Plan, state: &[(String, Option<String>)]) -> Result<()> {
        if let Some(table) =
            state.iter().find_map(|(name, _)| self.served.hidden_table_of_entry(name))
        {
            return Err(not_served(table));
        }
        if plan.has_table() { self.plan(plan) } else { Ok(()) }
    }

    /// A foreign key to a hidden table would tell which keys that table has, and block its deletes.
    fn new_tables(&mut self, tables: &[Table]) -> Result<()> {
        let mut parents = Vec::new();
        for table in tables {
            self.name(&table.name)?;
            parents.extend(table.foreign_keys.iter().map(|key| key.parent.clone()));
            // Only SQLite runs the caller's own statement, and never a site's.
            if self.endpoint.engine() == Engine::Sqlite && self.endpoint.site().is_none() {
                parents.extend(parents_in_statement(table)?);
            }
        }
        let existing = self.served.tables(self.endpoint)?;
        let ignores_case = self.endpoint.engine() == Engine::Sqlite;
        for parent in parents {
            let is_parent = |table: &Table| {
                table.name == parent || (ignores_case && table.name.eq_ignore_ascii_case(&parent))
            };
            if !tables.iter().chain(&existing).any(is_parent) {
                return Err(not_served(&parent));
            }
        }
        Ok(())
    }

    /// Retiring a site counts and deletes its rows in every table that sites have written.
    fn all_tables_of_sites(&mut self) -> Result<()> {
        if written_by_sites(self.endpoint)?.iter().all(|table| self.served.serves(table)) {
            return Ok(());
        }
        let message = "the gateway does not serve all tables that sites have written";
        Err(forbidden(message.into())
            .hint("to delete a site's rows, connect to the central database itself"))
    }

    fn counters(&mut self, counters: &[Counter]) -> Result<()> {
        let served = self.served.counters(self.endpoint)?;
        for counter in counters {
            let is_same =
                |it: &Counter| it.name == counter.name && it.is_sequence == counter.is_sequence;
            if !served.iter().any(is_same) {
                return Err(not_served(&counter.name));
            }
        }
        Ok(())
    }
}

/// The tables that a CREATE TABLE statement refers to. Fails if it would fill the table from a query.
fn parents_in_statement(table: &Table) -> Result<Vec<String>> {
    let tokens: Vec<SqlToken<'_>> =
        table.made_by.iter().take(1).flat_map(|sql| tokens(sql)).collect();
    if tokens.iter().take_while(|token| token.text != "(").any(|token| token.is("AS")) {
        let message = format!("the gateway does not create {} from a query", table.name);
        return Err(forbidden(message).hint("create the table in the database itself"));
    }
    let parents = tokens.windows(2).filter(|pair| pair[0].is("REFERENCES"));
    Ok(parents.map(|pair| pair[1].unquoted().unwrap_or_default().into_owned()).collect())
}

fn forbidden(message: String) -> Error {
    Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, message)
}

/// Does not tell whether the database has such a table.
fn not_served(table: &str) -> Error {
    forbidden(format!("the gateway does not serve the table {table}"))
        .hint("leave the table out with --exclude, or change --tables or --exclude at the gateway")
}

/// After an error of this kind, `--follow --create` tries the unrelated tables separately.
fn as_refused_table(error: Error) -> Error {
    if error.code() != codes::ENDPOINT_FORBIDDEN {
        return error;
    }
    Error::invalid(error.code(), error.message()).hint(error.hint_text())
}

/// A site asks for warnings before it creates anything. After this code, the site pauses only that table.
fn as_unfit_for_sites(error: Error) -> Error {
    Error::new(error.kind(), codes::SITE_COLUMN, error.message()).hint(error.hint_text())
}
