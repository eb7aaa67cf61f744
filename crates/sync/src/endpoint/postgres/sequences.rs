//! Advances sequences past the values that were written, so that the application's next INSERT gets an unused one.
//!
//! A column uses a sequence if it owns the sequence, or if its default or its domain's default calls `nextval`.
//!
//! Left out: sequences that only a trigger, a function or the application calls.

use syncline_base::change::Value;
use syncline_base::error::Result;

use super::session::{SyncSession, quote};

/// Joins the column `pg_attribute a` with `sequences.settable`, the sequences to advance, and `sequences.manual`, a
/// description of those that we cannot advance. A value such as `nextval('s') * 10` says nothing about its sequence.
///
/// `pg_get_expr` is given no table, because it would lock that table.
pub(super) const JOIN: &str = r"
    LEFT JOIN pg_attrdef ad ON ad.adrelid = a.attrelid AND ad.adnum = a.attnum AND a.attgenerated = ''
    CROSS JOIN LATERAL (SELECT coalesce(pg_get_expr(ad.adbin, 0),
        (SELECT pg_get_expr(typdefaultbin, 0) FROM pg_type WHERE oid = a.atttypid), '') AS sql OFFSET 0) def
    CROSS JOIN LATERAL (SELECT def.sql ~ 'nextval\('
        AND def.sql !~ $re$^\(?nextval\('([^']|'')+'::regclass\)(\)::[a-z ]+)?\Z$re$ AS is_computed) kind
    CROSS JOIN LATERAL (
        SELECT coalesce(array_agg(name) FILTER (WHERE may_set), '{}') AS settable,
            CASE WHEN kind.is_computed THEN 'the sequence in its default ' || def.sql
                ELSE 'the sequence ' || min(name) FILTER (WHERE NOT may_set)
                    || ' without the privileges SELECT and UPDATE on it' END AS manual
        FROM (SELECT s.oid::regclass::text AS name, has_schema_privilege(s.relnamespace, 'USAGE')
                AND has_table_privilege(s.oid, 'SELECT') AND has_table_privilege(s.oid, 'UPDATE') AS may_set
            FROM pg_class s WHERE s.relkind = 'S' AND s.oid = ANY (ARRAY(
                SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype IN ('a', 'i')
                    AND refclassid = 'pg_class'::regclass AND refobjid = a.attrelid AND refobjsubid = a.attnum
                UNION ALL SELECT refobjid FROM pg_depend WHERE def.sql ~ 'nextval\(' AND NOT kind.is_computed
                    AND refclassid = 'pg_class'::regclass AND objid = coalesce(ad.oid, a.atttypid)
                    AND classid = CASE WHEN ad.oid IS NULL THEN 'pg_type'::regclass ELSE 'pg_attrdef'::regclass END
            ))) used) sequences";

/// Advances a sequence past these values in its own direction, and never moves it back.
pub(super) fn advance<'v>(
    session: &mut SyncSession,
    sequence: &str,
    values: impl Iterator<Item = &'v Value>,
) -> Result<()> {
    let numbers: Vec<i64> = values.filter_map(integer).collect();
    let (Some(min), Some(max)) = (numbers.iter().min(), numbers.iter().max()) else {
        return Ok(());
    };
    session.rows(&format!(
        "SELECT setval(q.seqrelid, n) FROM {sequence} s, pg_sequence q, \
            LATERAL (SELECT CASE WHEN q.seqincrement > 0 THEN {max} ELSE {min} END::int8 AS n) furthest \
         WHERE q.seqrelid = {}::regclass AND n BETWEEN q.seqmin AND q.seqmax \
            AND CASE WHEN n = s.last_value THEN NOT s.is_called ELSE (n > s.last_value) = (q.seqincrement > 0) END",
        quote(sequence)
    ))?;
    Ok(())
}

fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Integer(number) => Some(*number),
        // The canonical form of `numeric` is text.
        Value::Text(text) => text.parse().ok(),
        _ => None,
    }
}
