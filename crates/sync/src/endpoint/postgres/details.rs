//! Describes a table's plain indexes, triggers and policies, and the features that `--create` does not copy.

use std::collections::HashMap;

use syncline_base::error::Result;

use super::catalogue_sql::qualified;
use super::describe::unless_dropped;
use super::session::SyncSession;
use crate::endpoint::table::{Index, IndexColumn, TableDetails, Trigger, TypeDefinition, UserType};

/// Each query returns a table's OID and the description of one feature.
const UNSUPPORTED: [&str; 16] = [
    "SELECT inhrelid, 'INHERITS (' || inhparent::regclass || ')' FROM pg_inherits",
    "SELECT partrelid, 'PARTITION BY ' || pg_get_partkeydef(partrelid) FROM pg_partitioned_table",
    "SELECT pg_partition_root(indrelid)::oid, 'the partition-level index ' || c.relname FROM pg_index \
        JOIN pg_class c ON c.oid = indexrelid WHERE NOT c.relispartition AND pg_partition_root(indrelid) <> indrelid",
    "SELECT conrelid, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'x'",
    "SELECT conrelid, pg_get_constraintdef(oid) FROM pg_constraint c WHERE NOT convalidated \
        AND (contype IN ('c', 'n') OR to_jsonb(c) ->> 'conenforced' = 'false')",
    "SELECT attrelid, pg_get_constraintdef(c.oid) || ' of the domain of ' || attname FROM pg_constraint c \
        JOIN pg_attribute ON atttypid = contypid AND NOT attisdropped WHERE contypid <> 0 AND NOT convalidated",
    "SELECT conrelid, 'DEFERRABLE of ' || conname FROM pg_constraint WHERE contype IN ('p', 'u') AND condeferrable",
    // This catalogue column exists from PostgreSQL 15 on.
    "SELECT indrelid, 'NULLS NOT DISTINCT of ' || indexrelid::regclass FROM pg_index i \
        WHERE to_jsonb(i) ->> 'indnullsnotdistinct' = 'true'",
    "SELECT indrelid, 'INCLUDE or DESC of ' || indexrelid::regclass FROM pg_index WHERE indisunique AND indpred IS NULL \
        AND indexprs IS NULL AND (indnatts > indnkeyatts OR NOT indoption::int2[] <@ '{0}')",
    "SELECT conrelid, 'NO INHERIT of ' || conname FROM pg_constraint WHERE contype = 'c' AND connoinherit",
    "SELECT oid, 'UNLOGGED' FROM pg_class WHERE relpersistence = 'u'",
    "SELECT ev_class, 'the rule ' || rulename FROM pg_rewrite",
    "SELECT attrelid, 'GENERATED ALWAYS of ' || attname FROM pg_attribute WHERE attidentity = 'a' AND NOT attisdropped",
    "SELECT a.attrelid, 'COLLATE ' || quote_ident(l.collname) || ' of ' || a.attname FROM pg_attribute a \
        JOIN pg_collation l ON l.oid = a.attcollation WHERE l.collname NOT IN ('default', 'C') AND NOT a.attisdropped",
    // A partition repeats its table's defaults. The second half of the union finds identity columns.
    "SELECT rel, 'the sharing of the sequence ' || seq::regclass || ' between columns' FROM ( \
        SELECT rel, seq, count(*) OVER (PARTITION BY seq) AS uses FROM ( \
            SELECT adrelid, adnum, refobjid FROM pg_attrdef a JOIN pg_depend ON objid = a.oid \
                WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass \
            UNION SELECT refobjid, refobjsubid, objid FROM pg_depend \
                WHERE classid = 'pg_class'::regclass AND deptype = 'i') used(rel, col, seq) \
        JOIN pg_class s ON s.oid = seq AND s.relkind = 'S' \
        JOIN pg_class t ON t.oid = rel AND NOT t.relispartition) counted WHERE uses > 1",
    "SELECT objoid, 'COMMENT' FROM pg_description WHERE classoid = 'pg_class'::regclass",
];

/// The details of the tables in this comma-separated list of OIDs.
pub(super) fn details(session: &mut SyncSession, oids: &str) -> Result<HashMap<u32, TableDetails>> {
    let mut tables: HashMap<u32, TableDetails> = HashMap::new();
    let features = UNSUPPORTED.join(" UNION ALL ");
    let sql = format!(
        "SELECT DISTINCT * FROM ({features}) f(oid, what) WHERE oid IN ({oids}) ORDER BY 1, 2"
    );
    for row in session.rows(&sql)? {
        tables.entry(row.get(0)).or_default().unsupported.push(unless_dropped(&row, 1)?);
    }
    for row in session.rows(&user_types(oids))? {
        let definition = match row.get(3) {
            "e" => TypeDefinition::Enum(row.get(4)),
            "d" => TypeDefinition::Domain(unless_dropped(&row, 5)?, row.get(6)),
            _ => TypeDefinition::Extension,
        };
        let user_type =
            UserType { name: row.get(1), declared: unless_dropped(&row, 2)?, definition };
        tables.entry(row.get(0)).or_default().types.push(user_type);
    }
    for row in session.rows(&indexes(oids))? {
        let details = tables.entry(row.get(0)).or_default();
        let is_plain: bool = unless_dropped(&row, 2)?;
        if !is_plain {
            details.unsupported.push(format!("an index ({})", unless_dropped::<&str>(&row, 3)?));
            continue;
        }
        let parts = row.get::<_, Vec<String>>(4).into_iter().zip(row.get::<_, Vec<i16>>(5));
        let columns =
            parts.map(|(name, options)| IndexColumn { name, is_descending: options != 0 });
        details.indexes.push(Index { name: row.get(1), columns: columns.collect() });
    }
    for row in session.rows(&triggers(oids))? {
        let trigger = Trigger {
            name: row.get(1),
            disable: row.get(2),
            on_update: row.get(3),
            events: row.get(4),
        };
        tables.entry(row.get(0)).or_default().triggers.push(trigger);
    }
    for row in session.rows(&policies(oids))? {
        let security = &mut tables.entry(row.get(0)).or_default().row_security;
        let security = security.get_or_insert_default();
        (security.is_enabled, security.exempt_owner) = (row.get(1), row.get(2));
        security.policies.extend(row.get::<_, Option<String>>(3).zip(row.get(4)));
    }
    Ok(tables)
}

/// A partition's triggers count for its table. In `tgtype`, the bits 1, 2, 4, 8 and 16 are ROW, BEFORE, INSERT, DELETE and UPDATE.
///
/// A trigger only maintains a full-text index if it is PostgreSQL's own for that, or if it runs no statement that writes,
/// and assigns only to columns of the type `tsvector`.
fn triggers(oids: &str) -> String {
    let table = qualified("t.tgrelid");
    format!(
        r#"SELECT root, tgname::text,
            CASE WHEN tgtype & 28 <> 0 AND NOT is_full_text AND tgname !~ '^_syncline_' AND tgenabled::text IN ('A',
                    CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END)
                THEN format('ALTER TABLE %s DISABLE TRIGGER %I', {table}, tgname) END,
            ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = tgrelid AND attnum > 0
                AND tgtype & 19 = 19 AND tgenabled IN ('O', 'A') AND (attnum = ANY (assigned_columns)
                    OR position(nul || convert_to(attname, getdatabaseencoding()) || nul IN nul || tgargs) > 0)),
            tgtype::text
        FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid,
        LATERAL (SELECT coalesce(pg_partition_root(tgrelid)::oid, tgrelid) AS root,
            decode('00', 'hex') AS nul,
            regexp_replace(prosrc, $$'[^']*'|--[^\n]*|/\*([^*]|\*[^/])*\*/$$, '', 'g') AS code) source,
        LATERAL (SELECT proname ~ '^tsvector_update_trigger' OR coalesce(bool_and(coalesce(atttypid = 'tsvector'::regtype, false)), false)
                AND code !~* '\m(insert|update|delete|merge|truncate|execute|perform|call|into)\M' AS is_full_text,
                array_agg(attnum) AS assigned_columns
            FROM regexp_matches(code,
                '(?:;|\m(?:begin|then|else|loop))\s*new\.("[^"]+"|\w+)\s*:?=|\minto\s+new\.("[^"]+"|\w+)', 'gi') assigned
            LEFT JOIN pg_attribute ON attrelid = tgrelid
                AND lower(attname) = lower(btrim(coalesce(assigned[1], assigned[2]), '"'))) kind
        WHERE root IN ({oids}) AND NOT tgisinternal AND (root = tgrelid OR NOT EXISTS
            (SELECT FROM pg_trigger own WHERE own.tgrelid = root AND own.tgname = t.tgname))
        ORDER BY 1, 2, 3"#
    )
}

/// A table without a policy has one row, without a policy's name.
fn policies(oids: &str) -> String {
    format!(
        "SELECT c.oid, c.relrowsecurity, \
            CASE WHEN NOT c.relforcerowsecurity THEN pg_get_userbyid(c.relowner)::text END, policyname::text, \
            concat('AS ', permissive, ' FOR ', cmd, ' TO ', \
                (SELECT string_agg(quote_ident(it), ', ' ORDER BY it) FROM unnest(roles) it), \
                ' USING (' || qual || ')', ' WITH CHECK (' || with_check || ')') \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         LEFT JOIN pg_policies ON schemaname = n.nspname AND tablename = c.relname \
         WHERE c.oid IN ({oids}) ORDER BY 1, 4"
    )
}

/// The user-defined types that the tables' columns or their arrays' elements have. The domain `lo` comes with its
/// extension. Built-in types whose values are names, such as `regclass`, count too, because B may refuse their defaults.
fn user_types(oids: &str) -> String {
    format!(
        "SELECT DISTINCT a.attrelid, concat(nullif(n.nspname, current_schema()) || '.', t.typname), \
            format_type(t.oid, -1), CASE WHEN t.typname = 'lo' AND t.typbasetype = 'oid'::regtype THEN '' ELSE t.typtype::text END, \
            ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder), \
            format_type(t.typbasetype, t.typtypmod), \
            concat_ws(' ', 'DEFAULT (' || t.typdefault || ')', CASE WHEN t.typnotnull THEN 'NOT NULL' END, \
                (SELECT string_agg(format('CONSTRAINT %I %s', conname, pg_get_constraintdef(oid)), ' ' \
                    ORDER BY conname) FROM pg_constraint WHERE contypid = t.oid AND contype = 'c' AND convalidated)) \
         FROM pg_attribute a JOIN pg_type t ON a.atttypid IN (t.oid, t.typarray) \
         JOIN pg_namespace n ON n.oid = t.typnamespace \
         WHERE a.attrelid IN ({oids}) AND a.attnum > 0 AND NOT a.attisdropped \
            AND (t.typtype <> 'b' OR t.typcategory <> 'A') \
            AND (n.nspname NOT IN ('pg_catalog', 'information_schema') OR t.typname ~ '^(reg|aclitem)') \
         ORDER BY 1, 2"
    )
}

/// In `indoption`, 0 is ASC and 3 is DESC, each with its default order of NULLs.
fn indexes(oids: &str) -> String {
    format!(
        "SELECT i.indrelid, c.relname::text, \
            m.amname = 'btree' AND i.indpred IS NULL AND i.indexprs IS NULL AND i.indnatts = i.indnkeyatts \
                AND i.indoption::int2[] <@ '{{0,3}}' AND pg_get_indexdef(c.oid) !~ ' COLLATE ' \
                AND NOT EXISTS (SELECT 1 FROM pg_opclass o WHERE o.oid = ANY (i.indclass) AND NOT o.opcdefault), \
            pg_get_indexdef(c.oid), \
            ARRAY(SELECT a.attname::text FROM unnest(i.indkey::int2[]) WITH ORDINALITY k(n, place) \
                JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.n ORDER BY k.place), \
            ARRAY(SELECT unnest(i.indoption::int2[])) \
         FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_am m ON m.oid = c.relam \
         WHERE i.indrelid IN ({oids}) AND i.indisvalid AND NOT i.indisunique AND NOT i.indisexclusion \
            AND c.relname !~ '^_syncline_' ORDER BY 1, 2"
    )
}
