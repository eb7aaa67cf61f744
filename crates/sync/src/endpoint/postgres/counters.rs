//! Reads and sets sequences for a cut-over.

use syncline_base::error::Result;

use super::describe::{NAME, unless_dropped};
use super::session::{SyncSession, quote};
use crate::endpoint::Counter;

/// Each sequence that a statement reads takes a lock, and the server's lock table is small.
const SEQUENCES_PER_STATEMENT: usize = 50;

const SEQUENCES: &str = "pg_sequence q JOIN pg_class c ON c.oid = q.seqrelid \
    JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname !~ '^pg_'";

/// The columns that own the sequence `q`, or whose default or whose domain's default uses it.
const USERS: &str = "SELECT refobjid, refobjsubid FROM pg_depend WHERE classid = 'pg_class'::regclass \
        AND objid = q.seqrelid AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i') \
    UNION SELECT adrelid, adnum FROM pg_depend JOIN pg_attrdef d ON d.oid = objid \
        WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass AND refobjid = q.seqrelid \
    UNION SELECT attrelid, attnum FROM pg_depend JOIN pg_attribute ON atttypid = objid AND NOT atthasdef \
        WHERE classid = 'pg_type'::regclass AND refclassid = 'pg_class'::regclass AND refobjid = q.seqrelid";

/// The next value of the sequence `s`, whose row in `pg_sequence` is `q`. It is out of range if the sequence is used up.
const NEXT: &str = "s.last_value::numeric + CASE WHEN s.is_called THEN q.seqincrement ELSE 0 END";

pub(super) fn list(session: &mut SyncSession) -> Result<Vec<Counter>> {
    let sequences = session.rows(&format!(
        "SELECT {NAME}, format('%I.%I', n.nspname, c.relname), q.seqincrement, \
            has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'), \
            coalesce(used.tables, '{{}}'), coalesce(used.columns, '{{}}') \
         FROM {SEQUENCES} CROSS JOIN LATERAL ( \
            SELECT array_agg({NAME} ORDER BY c.oid, a.attnum) AS tables, \
                array_agg(a.attname::text ORDER BY c.oid, a.attnum) AS columns \
            FROM ({USERS}) u(rel, num) JOIN pg_attribute a ON a.attrelid = u.rel AND a.attnum = u.num \
            JOIN pg_class c ON c.oid = u.rel AND c.relkind IN ('r', 'p') AND NOT c.relispartition \
            JOIN pg_namespace n ON n.oid = c.relnamespace) used \
         WHERE NOT EXISTS (SELECT 1 FROM pg_depend \
            WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') ORDER BY 1"
    ))?;
    let mut counters = Vec::new();
    let mut selects = Vec::new();
    for (index, row) in sequences.iter().enumerate() {
        if unless_dropped(row, 3)? {
            selects.push(format!("SELECT {index}, ({NEXT})::text {}", from(row.get(1))));
        }
        let tables: Vec<String> = row.get(4);
        let columns = tables.into_iter().zip(row.get::<_, Vec<String>>(5)).collect();
        let name = row.get(0);
        counters.push(Counter { name, is_sequence: true, columns, next: None, step: row.get(2) });
    }
    for selects in selects.chunks(SEQUENCES_PER_STATEMENT) {
        for row in session.rows(&selects.join(" UNION ALL "))? {
            counters[row.get::<_, i32>(0) as usize].next = row.get::<_, &str>(1).parse().ok();
        }
    }
    Ok(counters)
}

pub(super) fn advance(session: &mut SyncSession, counter: &Counter) -> Result<()> {
    let found = session.rows(&format!(
        "SELECT format('%I.%I', n.nspname, c.relname) FROM {SEQUENCES} \
         WHERE {NAME} = {} AND has_table_privilege(c.oid, 'UPDATE')",
        quote(&counter.name)
    ))?;
    let (Some(sequence), Some(next)) = (found.first(), counter.next) else { return Ok(()) };
    // A value just beyond the range can only be set through its predecessor.
    let is_beyond = format!("({next} NOT BETWEEN q.seqmin AND q.seqmax)");
    let value = format!("(({next})::numeric - {is_beyond}::int * q.seqincrement)");
    session.rows(&format!(
        "SELECT setval(q.seqrelid, {value}::int8, {is_beyond}) {} \
         AND {value} BETWEEN q.seqmin AND q.seqmax AND ({next} - ({NEXT})) * q.seqincrement > 0",
        from(sequence.get(0))
    ))?;
    Ok(())
}

fn from(sequence: &str) -> String {
    format!("FROM {sequence} s, pg_sequence q WHERE q.seqrelid = {}::regclass", quote(sequence))
}
