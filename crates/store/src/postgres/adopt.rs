//! Adopting: tables that are there already become a backing database, and stay as they are.
//!
//! ```text
//! survey ──▶ a person agrees ──▶ BEGIN │ lock the tables │ recount │ _syncline_* │ COMMIT
//! ```
//!
//! The rows are read twice, once to find what cannot be adopted and once under a lock that blocks writers: the digest
//! that is stored is that of the rows at the COMMIT. The copy stands at version 0, as that of a SQLite file does that
//! had tables before: its log begins with the first commit of a writer.
//!
//! Left out: adopting what is left out later. Release, and adopt again.

use syncline_base::change::{DatabaseDigest, KeyKind, Position};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::postgres::PostgresPlace;

use super::connect::{Purpose, StoreSession};
use super::parameter::{Parameter, bytes};
use super::sequences::numbered_columns;
use super::state;
use super::survey::{self, adopted_already, count_exactly};
use super::tables::{self, StoredTable};
use crate::adoption::Adoption;
use crate::sqlite::Catalogue;

/// Does what was planned, in one transaction.
pub(crate) fn adopt(place: &PostgresPlace, plan: &Adoption) -> Result<Position> {
    if plan.tables.is_empty() {
        return Err(Error::invalid(
            codes::NOTHING_TO_ADOPT,
            format!("{place} has no table to adopt"),
        )
        .hint("a writer makes what it needs in an empty database: just start it"));
    }
    let catalogue = Catalogue::of(plan.tables.iter().map(|table| &table.object))?;
    let mut session = StoreSession::open(place, Purpose::Write)?;
    session.begin("")?;
    let done = adopt_inside(&mut session, place, plan, &catalogue)
        .and_then(|position| session.commit().map(|()| position));
    done.inspect_err(|_| session.rollback())
}

fn adopt_inside(
    session: &mut StoreSession,
    place: &PostgresPlace,
    plan: &Adoption,
    catalogue: &Catalogue,
) -> Result<Position> {
    session.allow_pauses()?;
    let tables = survey::tables(session, catalogue, plan)?;
    let names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
    session.batch(&format!("LOCK TABLE {} IN SHARE MODE", names.join(", ")))?;
    if state::exists(session)? {
        return Err(adopted_already(place));
    }
    let digest = count_all(session, &tables)?;
    state::make(session)?;
    for (sql, parameters) in state::write_objects(catalogue.objects()) {
        session.execute(sql, parameters)?;
    }
    take_over_counters(session, catalogue)?;
    let digests = state::digest_columns(digest.tables());
    session.execute(state::WRITE_DIGESTS, digests.into())?;
    let position = Position { digest: digest.total(), ..Position::default() };
    let total: Vec<Parameter> = vec![bytes(&position.digest.to_bytes())];
    session.execute("UPDATE _syncline_position SET digest = $1", total)?;
    Ok(position)
}

/// Lets AUTOINCREMENT continue where each sequence stands, so that the number of a deleted row is not given out again.
fn take_over_counters(session: &mut StoreSession, catalogue: &Catalogue) -> Result<()> {
    let schema = session.current_schema()?;
    for numbered in numbered_columns(session)? {
        let shape = catalogue.shape(&numbered.table);
        if numbered.is_like_autoincrement()
            && shape.is_some_and(|it| matches!(it.key, KeyKind::Alias(_)))
        {
            let last = numbered.last_number(session, &schema)?;
            let (sql, parameters) = state::write_sequence(&numbered.table, Some(last));
            session.execute(sql, parameters)?;
        }
    }
    Ok(())
}

/// Finds a table whose primary key Syncline did not name.
const ADOPTED: &str = "SELECT c.relname::text FROM pg_index i \
    JOIN pg_class c ON c.oid = i.indrelid JOIN pg_class k ON k.oid = i.indexrelid \
    JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = current_schema() \
    AND i.indisprimary AND k.relname !~ '^_syncline_' AND c.relname IN \
    (SELECT name FROM _syncline_schema WHERE kind = 'table') ORDER BY 1 LIMIT 1";

/// Fails if an adopted table would be recreated, which would lose the objects that depend on it.
pub(crate) fn refuse_to_remake(session: &mut StoreSession) -> Result<()> {
    let adopted = session.query(ADOPTED, &[])?;
    let Some(table) = adopted.first().map(|row| row.get::<_, String>(0)) else { return Ok(()) };
    let message = format!(
        "the table {table:?} was adopted: overwriting it would recreate it, without its defaults, \
         CHECKs, foreign keys and triggers"
    );
    Err(Error::invalid(codes::TABLE_ADOPTED, message).hint(
        "change the rows back in PostgreSQL, or take them as they are (`verify --adopt`); after a restore, \
         `resolve --keep backing`, then `held replay`",
    ))
}

/// Adds up the tables, as long as they are what was planned.
fn count_all(session: &mut StoreSession, all: &[StoredTable]) -> Result<DatabaseDigest> {
    let reported = tables::reported(session)?;
    let mut sums = Vec::new();
    for table in all {
        let name = &table.shape.name;
        let counted = match table.is_as(reported.get(name)) {
            true => count_exactly(session, table)?,
            false => Err("it has other columns now, or another key".to_owned()),
        };
        let digest = counted.map_err(|why| {
            let message = format!("the table {name:?} was changed meanwhile: {why}");
            Error::retry(codes::ADOPT_CHANGED, message)
                .hint("run `syncline adopt` again, and review the new plan")
        })?;
        sums.push((name.clone(), digest));
    }
    Ok(sums.into_iter().collect())
}
