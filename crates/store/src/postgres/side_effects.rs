//! Refuses a restore to which PostgreSQL would add changes of its own.
//!
//! The preview of a restore is made from SQLite copies. They know nothing of the foreign keys, triggers and rules that
//! exist only on the server, nor of the excluded tables that those may change. Only a superuser could turn them off.
//!
//! Left out: whether a foreign key has any referencing row at present. Other programs can add one before the commit.

use std::collections::{BTreeMap, BTreeSet};

use syncline_base::change::{BodyReader, Change, Decoder, ObjectKind, Op, SchemaStep};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};

use super::PostgresPlace;
use super::connect::StoreSession;
use super::parameter::text;
use super::source::{Model, in_snapshot};
use super::tables::StoredTable;
use crate::sqlite::NextPart;

/// What reacts to changes of a table's rows: its description, whether it reacts to INSERT, DELETE and UPDATE, and the
/// columns that an UPDATE must set. No columns stand for any.
const REACTIONS: &str = "SELECT what, inserts, deletes, updates, ARRAY(SELECT attname::text \
    FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum = ANY (columns)) FROM ( \
    SELECT format('the action of the foreign key %I of %s', conname, conrelid::regclass), false, \
        confdeltype NOT IN ('a', 'r'), confupdtype NOT IN ('a', 'r'), confkey \
        FROM pg_constraint WHERE contype = 'f' AND confrelid = to_regclass($1) \
    UNION ALL SELECT format('the trigger %I', tgname), tgtype & 4 <> 0, tgtype & 8 <> 0, \
        tgtype & 16 <> 0, tgattr::int2[] FROM pg_trigger \
        WHERE tgrelid = to_regclass($1) AND NOT tgisinternal AND tgenabled <> 'D' \
    UNION ALL SELECT format('the rule %I', rulename), ev_type = '3', ev_type = '4', ev_type = '2', \
        NULL FROM pg_rewrite WHERE ev_class = to_regclass($1) AND ev_enabled <> 'D' \
    ) AS reactions (what, inserts, deletes, updates, columns) ORDER BY 1";

/// Syncline names the primary key of each table that it creates.
const IS_ADOPTED: &str = "SELECT 1 FROM pg_constraint \
    WHERE conrelid = to_regclass($1) AND contype = 'p' AND conname !~ '^_syncline_'";

/// What others have added to a table that Syncline created. Default privileges would be granted again.
const ADDITIONS: &str = "SELECT pg_describe_object(d.classid, d.objid, 0) FROM pg_depend d \
    WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = to_regclass($1) \
    AND d.deptype IN ('a', 'n') AND NOT (d.classid = 'pg_constraint'::regclass AND d.objid IN \
        (SELECT oid FROM pg_constraint WHERE conname ~ '^_syncline_' OR contype = 'n')) \
    UNION SELECT 'the privileges ' || granted::text FROM pg_class c, unnest(c.relacl) AS granted \
    WHERE c.oid = to_regclass($1) AND NOT granted = ANY (acldefault('r', c.relowner)) AND NOT EXISTS \
        (SELECT FROM pg_default_acl WHERE defaclobjtype = 'r' \
         AND defaclnamespace IN (0, c.relnamespace) AND granted = ANY (defaclacl)) \
    ORDER BY 1";

/// What a difference does to one table.
#[derive(Default)]
struct TableChanges {
    drops: bool,
    creates: bool,
    inserts: bool,
    deletes: bool,
    /// Indexes among the stored columns.
    updated: BTreeSet<usize>,
}

pub(super) fn ensure_none(place: &PostgresPlace, parts: NextPart<'_>) -> Result<()> {
    let changes = changes_by_table(parts)?;
    in_snapshot(place, |session| {
        for table in Model::read(session)?.tables {
            match changes.get(&table.shape.name) {
                Some(changes) if changes.drops => check_drop(session, &table, changes)?,
                Some(changes) => check_rows(session, &table, changes)?,
                None => {}
            }
        }
        Ok(())
    })
}

fn changes_by_table(parts: NextPart<'_>) -> Result<BTreeMap<String, TableChanges>> {
    let mut tables = BTreeMap::<String, TableChanges>::new();
    let mut reader = BodyReader::default();
    while let Some(part) = parts()? {
        let mut decoder = Decoder(&part);
        let mut before = Vec::new();
        let mut after = Vec::new();
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) => {
                    let table = tables.entry(reader.table(row.table).name.clone()).or_default();
                    match row.op {
                        Op::Insert => table.inserts = true,
                        Op::Delete => table.deletes = true,
                        Op::Update => {
                            row.values(&mut before, &mut after)?;
                            let differs =
                                |column: &usize| before.get(*column) != after.get(*column);
                            table.updated.extend((0..after.len()).filter(differs));
                        }
                    }
                }
                Change::Schema(SchemaStep::Drop(object)) if object.kind == ObjectKind::Table => {
                    tables.entry(object.name).or_default().drops = true;
                }
                Change::Schema(SchemaStep::Create(object)) if object.kind == ObjectKind::Table => {
                    tables.entry(object.name).or_default().creates = true;
                }
                _ => {}
            }
        }
    }
    Ok(tables)
}

fn check_rows(
    session: &mut StoreSession,
    table: &StoredTable,
    changes: &TableChanges,
) -> Result<()> {
    let updated = changes.updated.iter().filter_map(|column| table.types.columns.get(*column));
    for reaction in session.query(REACTIONS, &[text(&table.name)])? {
        let watched: Vec<String> = reaction.get(4);
        let updates = updated.clone().any(|it| watched.is_empty() || watched.contains(&it.name));
        let events = [
            (1, changes.inserts, "inserting"),
            (2, changes.deletes, "deleting"),
            (3, updates, "updating"),
        ];
        for (column, happens, verb) in events {
            if happens && reaction.get::<usize, bool>(column) {
                let what: String = reaction.get(0);
                let name = &table.shape.name;
                let why = format!(
                    "{verb} rows of {name} would make PostgreSQL run {what}, whose effects the preview cannot show"
                );
                return Err(refused(name, why));
            }
        }
    }
    Ok(())
}

fn check_drop(
    session: &mut StoreSession,
    table: &StoredTable,
    changes: &TableChanges,
) -> Result<()> {
    let name = &table.shape.name;
    if !session.query(IS_ADOPTED, &[text(&table.name)])?.is_empty() {
        let why = format!(
            "the restore would drop the adopted table {name}, whose definition in PostgreSQL is in no backup"
        );
        return Err(refused(name, why));
    }
    if changes.creates
        && let Some(what) = additions(session, table)?.first()
    {
        return Err(refused(name, format!("recreating {name} in PostgreSQL would lose {what}")));
    }
    Ok(())
}

/// Describes the indexes, privileges and other objects that would be lost with the table.
pub(super) fn additions(session: &mut StoreSession, table: &StoredTable) -> Result<Vec<String>> {
    Ok(session.query(ADDITIONS, &[text(&table.name)])?.iter().map(|row| row.get(0)).collect())
}

fn refused(table: &str, why: String) -> Error {
    let copy = format!("{table}_before");
    let options = quoting::command("--tables {} --as {}", &[&quoting::list([table]), &copy]);
    Error::new(Kind::Conflict, codes::RESTORE_REFUSED, why).hint(format!(
        "nothing was restored; restore a copy with `{options}`, and repair the rows with SQL"
    ))
}
