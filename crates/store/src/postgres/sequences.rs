//! The sequences of adopted tables. Nodes never call them: adopting takes over their count, and releasing gives it back.
//!
//! Left out: a sequence whose numbers a default or a trigger turns into other values, such as `'INV-' || nextval(…)`.

use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::connect::StoreSession;
use super::parameter::text;

/// The numeric columns that take a sequence's numbers as they are: as identity or owner, by their default, or by their
/// domain's. Other schemas count only to tell whether a sequence is shared.
const NUMBERED_COLUMNS: &str = r"WITH links (rel, col, seq, expression) AS (
        SELECT refobjid, refobjsubid, objid, NULL FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
            AND NOT EXISTS (SELECT FROM pg_attrdef WHERE adrelid = refobjid AND adnum = refobjsubid)
        UNION SELECT adrelid, adnum, refobjid, pg_get_expr(adbin, adrelid) FROM pg_attrdef d
        JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass
        UNION SELECT attrelid, attnum, refobjid, pg_get_expr(typdefaultbin, 0) FROM pg_type t
        JOIN pg_depend ON classid = 'pg_type'::regclass AND objid = t.oid AND refclassid = 'pg_class'::regclass
        JOIN pg_attribute ON atttypid = t.oid AND NOT atthasdef WHERE t.typtype = 'd'
    ), uses AS (
        SELECT *, count(*) OVER (PARTITION BY seq) = 1 AS is_alone FROM links
        JOIN pg_sequence ON seqrelid = seq JOIN pg_class c ON c.oid = rel AND c.relkind IN ('r', 'p')
    )
    SELECT relname::text, attname::text, seq::regclass::text, seqincrement > 0,
        EXISTS (SELECT FROM pg_index WHERE indrelid = rel AND indisprimary AND indnkeyatts = 1 AND indkey[0] = col),
        is_alone AND seqincrement = 1 AND seqstart > 0 AND has_table_privilege(seq, 'SELECT')
    FROM uses JOIN pg_attribute ON attrelid = rel AND attnum = col
    JOIN pg_type t ON t.oid = atttypid AND t.typcategory = 'N'
    JOIN pg_namespace n ON n.oid = relnamespace AND n.nspname = current_schema()
    WHERE expression IS NULL OR expression ~ $re$^\(?nextval\('([^']|'')+'::regclass\)(\)::[a-z ]+)?\Z$re$
    ORDER BY 1, 2";

/// A column that gets its values from a sequence.
pub(super) struct NumberedColumn {
    pub table: String,
    pub column: String,
    /// Quoted, with its schema if it needs one.
    pub sequence: String,
    ascends: bool,
    /// The column is the table's whole primary key.
    is_key: bool,
    /// The sequence can be read, counts up by one, and serves no other column.
    is_plain_counter: bool,
}

pub(super) fn numbered_columns(session: &mut StoreSession) -> Result<Vec<NumberedColumn>> {
    let rows = session.query(NUMBERED_COLUMNS, &[])?;
    let columns = rows.iter().map(|row| NumberedColumn {
        table: row.get(0),
        column: row.get(1),
        sequence: row.get(2),
        ascends: row.get(3),
        is_key: row.get(4),
        is_plain_counter: row.get(5),
    });
    Ok(columns.collect())
}

impl NumberedColumn {
    /// Whether SQLite's AUTOINCREMENT gives the same numbers, provided that the column has an integer type.
    pub fn is_like_autoincrement(&self) -> bool {
        self.is_key && self.is_plain_counter
    }

    /// The number after which AUTOINCREMENT must continue. `schema` is the table's.
    pub fn last_number(&self, session: &mut StoreSession, schema: &str) -> Result<i64> {
        assert!(self.is_like_autoincrement());
        let sql = format!(
            "SELECT greatest(last_value - (NOT is_called)::int, (SELECT max({}) FROM {}.{}), 0)::int8 FROM {}",
            quoted(&self.column),
            quoted(schema),
            quoted(&self.table),
            self.sequence
        );
        Ok(session.query(&sql, &[])?[0].get(0))
    }

    /// Moves the sequence past the column's values and the nodes' own counter, and never back.
    pub fn advance_sequence(&self, session: &mut StoreSession, schema: &str) -> Result<()> {
        let NumberedColumn { sequence, is_key, .. } = self;
        let (furthest, beyond) = if self.ascends { ("max", ">") } else { ("min", "<") };
        let (schema, table, column) = (quoted(schema), quoted(&self.table), quoted(&self.column));
        let sql = format!(
            "SELECT setval(q.seqrelid, n) FROM {sequence} s, pg_sequence q, LATERAL ( \
                SELECT {furthest}(number)::int8 AS n FROM (SELECT t.{column} FROM {schema}.{table} t \
                    UNION ALL SELECT seq FROM _syncline_sequence WHERE name = $2 AND {is_key}) used (number) \
                WHERE number BETWEEN q.seqmin AND q.seqmax) furthest \
             WHERE q.seqrelid = $1::regclass AND (n {beyond} s.last_value OR (n = s.last_value AND NOT s.is_called))"
        );
        session.query(&sql, &[text(sequence), text(&self.table)]).map(drop)
    }
}
