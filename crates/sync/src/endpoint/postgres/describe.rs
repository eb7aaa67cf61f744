//! Describes tables from `pg_catalog`.
//!
//! A partitioned table is one table, and its partitions are none. Left out: views, foreign tables, tables of
//! PostgreSQL's own schemas, temporary ones, and ours; so is the column by which a node addresses the rows of a
//! table without a key. Tables in schemas without USAGE are reported as skipped. Tables without SELECT are listed, and
//! fail when they are read.
//!
//! No query here locks a table, so sizes come from the planner's statistics.

use std::collections::HashMap;

use syncline_base::change::quoted;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tokio_postgres::Row;
use tokio_postgres::types::FromSql;

use super::base::Base;
use super::canonical::is_text;
use super::locks::MAY_LOCK;
use super::order_index::{IS_BYTEWISE, ORDER_INDEX};
use super::relation::{ColumnStorage, IncomingKey, Relation};
use super::sequences;
use super::session::{SyncSession, quote};
use crate::endpoint::table::{OldForm, TableDetails};
use crate::endpoint::{Column, ForeignKey, OnDelete, Skipped, SkippedKind, Table};

/// A table's display name, and its name in SQL.
pub(super) const NAME: &str = "CASE WHEN n.nspname = current_schema() THEN c.relname::text \
                    ELSE n.nspname || '.' || c.relname END";
const SQL: &str = "format('%I.%I', n.nspname, c.relname)";
const IS_OF_EXTENSION: &str = "EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')";

/// The column that a node adds to a table without a key. It is in no copy of the table.
const ROWID: &str = "_syncline_rowid";

/// All tables, by name, or the one of this name.
pub(super) fn relations(session: &mut SyncSession, name: Option<&str>) -> Result<Vec<Relation>> {
    let relations = tables(session, name)?;
    let oids: Vec<String> = relations.iter().map(|r| r.oid.to_string()).collect();
    if oids.is_empty() {
        return Ok(relations);
    }
    let oids = oids.join(",");
    let places = relations.iter().enumerate().map(|(i, r)| (r.oid, i)).collect();
    let mut of = RelationSet { relations, places, oids };
    columns(session, &mut of)?;
    keys(session, &mut of)?;
    foreign_keys(session, &mut of)?;
    triggers(session, &mut of)?;
    Ok(of.relations)
}

struct RelationSet {
    relations: Vec<Relation>,
    places: HashMap<u32, usize>,
    oids: String,
}

impl RelationSet {
    fn relation(&mut self, row: &Row) -> &mut Relation {
        &mut self.relations[self.places[&oid(row, 0)]]
    }
}

/// The result of a catalogue function, such as `has_table_privilege`. These functions ignore the query's snapshot, and
/// return NULL for an object that has just been dropped.
pub(super) fn unless_dropped<'r, T: FromSql<'r>>(row: &'r Row, place: usize) -> Result<T> {
    row.get::<_, Option<T>>(place).ok_or_else(|| {
        Error::retry(codes::ENDPOINT_CONFLICT, "the schema changed while it was being read")
            .hint("run the same command again")
    })
}

fn oid(row: &Row, place: usize) -> u32 {
    row.get::<_, u32>(place)
}

fn tables(session: &mut SyncSession, name: Option<&str>) -> Result<Vec<Relation>> {
    let named = name.map_or("true".into(), |name| format!("{NAME} = {}", quote(name)));
    let sql = format!(
        "SELECT c.oid, {NAME}, {SQL}, c.relkind = 'p', \
            size.tuples, size.bytes, \
            ARRAY(SELECT r.rulename::text FROM pg_rewrite r WHERE r.ev_class = c.oid \
                AND r.ev_type <> '1' AND r.ev_enabled IN ('O', 'A') ORDER BY 1), \
            {MAY_LOCK}, has_table_privilege(c.oid, 'INSERT, UPDATE, DELETE'), {IS_OF_EXTENSION} AS is_of_extension \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         LEFT JOIN (SELECT coalesce(pg_partition_root(oid)::oid, oid) AS root, sum(reltuples::int8)::int8 AS tuples, \
                nullif(sum(relpages), 0) * current_setting('block_size')::int8 AS bytes \
            FROM pg_class WHERE relkind = 'r' AND reltuples >= 0 GROUP BY 1) size ON size.root = c.oid \
         WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname !~ '^pg_' \
            AND n.nspname <> 'information_schema' AND c.relname !~ '^_syncline_' \
            AND has_schema_privilege(n.oid, 'USAGE') AND {named} ORDER BY 2"
    );
    session.rows(&sql)?.iter().map(relation).collect()
}

/// Views, materialized ones, and tables of other servers, unless an extension owns them; and tables in schemas without
/// USAGE.
pub(super) fn skipped(session: &mut SyncSession) -> Result<Vec<Skipped>> {
    let sql = format!(
        "SELECT {NAME}, c.relkind::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE NOT c.relispartition AND n.nspname !~ '^pg_' \
            AND n.nspname <> 'information_schema' AND c.relname !~ '^_syncline_' \
            AND (c.relkind IN ('r', 'p') AND NOT has_schema_privilege(n.oid, 'USAGE') \
            OR c.relkind IN ('v', 'm', 'f') AND NOT {IS_OF_EXTENSION}) ORDER BY 1"
    );
    let kind = |kind: &str| match kind {
        "v" => SkippedKind::View,
        "m" => SkippedKind::MaterializedView,
        "f" => SkippedKind::ForeignTable,
        _ => SkippedKind::UnreadableTable,
    };
    let skipped = |row: &Row| Skipped { name: row.get(0), kind: kind(row.get(1)) };
    Ok(session.rows(&sql)?.iter().map(skipped).collect())
}

fn relation(row: &Row) -> Result<Relation> {
    let number = |place| row.get::<_, Option<i64>>(place).and_then(|n| u64::try_from(n).ok());
    let (columns, key, unique, foreign_keys, triggers) = Default::default();
    let (rows, bytes) = (number(4), number(5));
    let name = row.get(1);
    let is_of_extension: bool = row.get("is_of_extension");
    Ok(Relation {
        table: Table {
            name,
            columns,
            key,
            unique,
            foreign_keys,
            triggers,
            rows,
            bytes,
            made_by: Vec::new(),
            details: is_of_extension
                .then(|| TableDetails { is_of_extension, ..Default::default() }),
        },
        oid: oid(row, 0),
        sql: row.get(2),
        partitioned: row.get(3),
        storage: Vec::new(),
        referenced: Vec::new(),
        rules: row.get(6),
        may_lock: unless_dropped(row, 7)?,
        may_write: unless_dropped(row, 8)?,
        lockable_parents: Vec::new(),
        lockable_children: Vec::new(),
        uncopied_keys: Vec::new(),
        snapshot_condition: None,
    })
}

/// Domains with what lies under them, whatever lies between.
const DOMAINS: &str = "WITH RECURSIVE d(oid, base, typmod, not_null) AS ( \
        SELECT oid, typbasetype, typtypmod, typnotnull FROM pg_type WHERE typtype = 'd' \
        UNION ALL SELECT d.oid, t.typbasetype, CASE WHEN d.typmod >= 0 THEN d.typmod ELSE t.typtypmod END, \
            d.not_null OR t.typnotnull FROM d JOIN pg_type t ON t.oid = d.base AND t.typtype = 'd')";

/// SQL for whether the cast of the type `b` to `text` may differ from its output function, which every other such cast
/// calls. The listed types have a cast of their own that gives the same text.
const CAST_MAY_DIFFER: &str = "b.typname NOT IN ('name', 'char', 'cidr', 'citext') AND EXISTS (SELECT FROM pg_cast \
    WHERE castsource = b.oid AND casttarget = 'text'::regtype AND castmethod <> 'i')";

/// SQL for whether no row has NULL in the column `a`. From PostgreSQL 18 on, NOT NULL can be NOT VALID.
const IS_NOT_NULL: &str = "a.attnotnull AND NOT EXISTS (SELECT FROM pg_constraint \
    WHERE conrelid = a.attrelid AND contype = 'n' AND NOT convalidated AND conkey[1] = a.attnum)";

fn columns(session: &mut SyncSession, of: &mut RelationSet) -> Result<()> {
    let sql = format!(
        "{DOMAINS} SELECT a.attrelid, a.attname::text, format_type(a.atttypid, a.atttypmod), \
            format_type(a.atttypid, -1), \
            CASE WHEN b.typnamespace = 'pg_catalog'::regnamespace OR b.typname = 'citext' \
                THEN b.typname::text ELSE '' END, \
            coalesce(d.typmod, a.atttypmod), {IS_NOT_NULL} OR coalesce(d.not_null, false), \
            a.attgenerated <> '', a.attidentity = 'a', coalesce(NOT l.collisdeterministic, false), \
            coalesce({IS_BYTEWISE}, false), \
            sequences.settable, \
            has_column_privilege(a.attrelid, a.attnum, 'SELECT'), b.typtype = 'e', sequences.manual, \
            EXISTS (SELECT FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid WHERE i.indrelid = a.attrelid \
                AND a.attnum = ANY (i.indkey) AND starts_with(x.relname, '{ORDER_INDEX}')) AS has_order_index, \
            {CAST_MAY_DIFFER} AS cast_may_differ \
         FROM pg_attribute a LEFT JOIN d ON d.oid = a.atttypid \
            AND EXISTS (SELECT 1 FROM pg_type x WHERE x.oid = d.base AND x.typtype <> 'd') \
         JOIN pg_type b ON b.oid = coalesce(d.base, a.atttypid) \
         LEFT JOIN pg_collation l ON l.oid = a.attcollation \
         JOIN pg_database e ON e.datname = current_database() {} \
         WHERE a.attrelid IN ({}) AND a.attnum > 0 AND NOT a.attisdropped AND a.attname <> '{ROWID}' \
         ORDER BY a.attrelid, a.attnum",
        sequences::JOIN,
        of.oids
    );
    for row in session.rows(&sql)? {
        let relation = of.relation(&row);
        let (column, storage) = column(&row)?;
        relation.table.columns.push(column);
        relation.storage.push(storage);
    }
    Ok(())
}

fn column(row: &Row) -> Result<(Column, ColumnStorage)> {
    let under: &str = row.get(4);
    let base = Base::named(under);
    let typmod: i32 = row.get(5);
    let (size, scale) = sizes(base, typmod);
    let digits = u8::try_from(typmod).ok().filter(|digits| *digits <= 6).unwrap_or(6);
    let cast_may_differ = is_text(base) && row.get("cast_may_differ");
    let declared: String = row.get(2);
    let old_form = match under {
        "xml" => Some(OldForm::Verbatim),
        // A domain over `json` was taken for a document, and had its keys sorted.
        "json" if declared != "json" => Some(OldForm::Obsolete),
        _ => cast_may_differ.then_some(OldForm::Obsolete),
    };
    let column = Column {
        name: row.get(1),
        declared,
        kind: base.kind(digits),
        not_null: row.get(6),
        generated: row.get(7),
        folds_case: under == "citext" || row.get(9),
        size,
        scale,
        old_form,
    };
    let storage = ColumnStorage {
        base,
        cast: row.get(3),
        cast_may_differ,
        digits,
        size,
        scale,
        bytewise: row.get(10),
        has_order_index: row.get("has_order_index"),
        identity: row.get(8),
        sequences: row.get(11),
        manual_sequence: row.get("manual"),
        readable: unless_dropped(row, 12)?,
        verbatim: base != Base::Other || under == "citext" || row.get(13),
    };
    Ok((column, storage))
}

/// The numbers in a type's brackets, as its modifier holds them.
fn sizes(base: Base, typmod: i32) -> (Option<u32>, Option<u32>) {
    let Ok(packed) = u32::try_from(typmod - 4) else { return (None, None) };
    match base {
        Base::Text | Base::Char => (Some(packed), None),
        // A scale has eleven bits with its sign; one below zero rounds before the point.
        Base::Numeric => match packed & 0x7ff {
            scale @ 0..=0x3ff => (Some(packed >> 16), Some(scale)),
            below => (Some((packed >> 16) + 0x800 - below), Some(0)),
        },
        _ => (None, None),
    }
}

fn keys(session: &mut SyncSession, of: &mut RelationSet) -> Result<()> {
    let sql = format!(
        "SELECT i.indrelid, i.indisprimary, i.indimmediate, \
            ARRAY(SELECT a.attname::text FROM unnest(i.indkey::int2[]) WITH ORDINALITY k(n, place) \
                JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.n \
                WHERE k.place <= i.indnkeyatts ORDER BY k.place) \
         FROM pg_index i WHERE i.indrelid IN ({}) AND i.indisunique AND i.indisvalid \
            AND i.indpred IS NULL AND i.indexprs IS NULL \
         ORDER BY i.indrelid, i.indisprimary DESC, i.indnkeyatts, i.indexrelid",
        of.oids
    );
    for row in session.rows(&sql)? {
        let table = &mut of.relation(&row).table;
        let (primary, immediate, key): (bool, bool, Vec<String>) =
            (row.get(1), row.get(2), row.get(3));
        if key.iter().any(|name| name == ROWID) {
            continue;
        }
        let not_null = |name: &String| table.column(name).is_some_and(|c| c.not_null);
        // The primary key comes first, then the narrowest.
        if table.key.is_empty() && (primary || immediate && key.iter().all(not_null)) {
            table.key = key;
        } else if key != table.key && !table.unique.contains(&key) {
            table.unique.push(key);
        }
    }
    Ok(())
}

/// A key on a partition, or to a partition, counts for the partitioned table. Keys between whole tables come first. A key
/// that is NOT ENFORCED does not count. The catalogue has that, and periods, from PostgreSQL 18 on.
fn foreign_keys_sql(oids: &str) -> String {
    let names = |table: &str, numbers: &str| {
        format!(
            "ARRAY(SELECT a.attname::text FROM unnest(f.{numbers}) WITH ORDINALITY k(n, place) \
                JOIN pg_attribute a ON a.attrelid = f.{table} AND a.attnum = k.n ORDER BY k.place)"
        )
    };
    let class = "FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid";
    format!(
        "SELECT child, parent, f.conname::text, {}, {}, f.confdeltype::text, f.confupdtype::text, \
            (SELECT {NAME} {class} = parent), (SELECT {SQL} {class} = f.conrelid), \
            (SELECT {SQL} {class} = f.confrelid AND c.relispartition) AS parent_partition, \
            (SELECT {SQL} {class} = f.confrelid AND {MAY_LOCK}) AS lockable_parent, \
            (SELECT {SQL} {class} = f.conrelid AND {MAY_LOCK}) AS lockable_child, \
            child <> f.conrelid OR parent <> f.confrelid AS of_partition, \
            to_jsonb(f) @> '{{\"conperiod\": true}}' AS has_period \
         FROM pg_constraint f, LATERAL (SELECT coalesce(pg_partition_root(f.conrelid)::oid, f.conrelid) AS child, \
            coalesce(pg_partition_root(f.confrelid)::oid, f.confrelid) AS parent) roots \
         WHERE f.contype = 'f' AND f.conparentid = 0 AND (child IN ({oids}) OR parent IN ({oids})) \
            AND NOT to_jsonb(f) @> '{{\"conenforced\": false}}' \
         ORDER BY of_partition, f.conrelid, f.conname",
        names("conrelid", "conkey"),
        names("confrelid", "confkey"),
    )
}

fn foreign_keys(session: &mut SyncSession, of: &mut RelationSet) -> Result<()> {
    for row in session.rows(&foreign_keys_sql(&of.oids))? {
        let reference = reference(&row);
        if let Some(place) = of.places.get(&oid(&row, 0)) {
            let child = &mut of.relations[*place];
            let key = ForeignKey {
                columns: reference.columns.clone(),
                parent: row.get(7),
                parent_columns: reference.parent_columns.clone(),
                on_delete: reference.on_delete,
            };
            if !child.table.foreign_keys.contains(&key) {
                if row.get("of_partition") {
                    child.uncopied_keys.push(("partition-level", key.clone()));
                } else if row.get("has_period") {
                    child.uncopied_keys.push(("temporal", key.clone()));
                }
                child.table.foreign_keys.push(key);
                child.lockable_parents.extend(row.get::<_, Option<String>>("lockable_parent"));
            }
        }
        if let Some(place) = of.places.get(&oid(&row, 1)) {
            let parent = &mut of.relations[*place];
            parent.referenced.push(reference);
            parent.lockable_children.extend(row.get::<_, Option<String>>("lockable_child"));
        }
    }
    Ok(())
}

fn reference(row: &Row) -> IncomingKey {
    let then = |action: &str| match action {
        "a" | "r" => OnDelete::Refuse,
        _ => OnDelete::Cascade,
    };
    let deleted: &str = row.get(5);
    IncomingKey {
        name: row.get(2),
        child: oid(row, 0),
        child_sql: row.get(8),
        parent_partition: row.get("parent_partition"),
        columns: row.get(3),
        parent_columns: row.get(4),
        on_delete: then(deleted),
        on_update: then(row.get(6)),
        restricts: deleted == "r",
    }
}

fn triggers(session: &mut SyncSession, of: &mut RelationSet) -> Result<()> {
    // Of INSERT, DELETE or UPDATE; those that run only in replicas do not run here.
    let sql = format!(
        "SELECT tgrelid, tgname::text FROM pg_trigger WHERE tgrelid IN ({}) AND NOT tgisinternal \
            AND tgenabled IN ('O', 'A') AND tgtype & 28 <> 0 ORDER BY 1, 2",
        of.oids
    );
    for row in session.rows(&sql)? {
        of.relation(&row).table.triggers.push(row.get(1));
    }
    Ok(())
}

/// Triggers and rules that will run when rows are written, and sequences that will not advance.
pub(super) fn warnings(relation: &Relation) -> Vec<String> {
    let (name, sql) = (&relation.table.name, &relation.sql);
    let triggers = relation.table.triggers.iter().map(|trigger| {
        format!(
            "trigger {trigger} of {name} will run for every row that is written; \
             to keep it from that: ALTER TABLE {sql} DISABLE TRIGGER {}",
            quoted(trigger)
        )
    });
    let rules = relation.rules.iter().map(|rule| {
        format!(
            "rule {rule} of {name} may rewrite what is written; \
             to keep it from that: ALTER TABLE {sql} DISABLE RULE {}",
            quoted(rule)
        )
    });
    let columns = relation.table.columns.iter().zip(&relation.storage);
    let sequences = columns.filter_map(|(column, storage)| {
        Some(format!(
            "{name}.{}: sync cannot advance {}; call setval before an application inserts rows into B",
            column.name,
            storage.manual_sequence.as_ref()?
        ))
    });
    triggers.chain(rules).chain(sequences).collect()
}
