//! Notices DDL, which the log does not show.
//!
//! A table's *version* is a hash of the `xmin` of its catalog rows. The rows' values would miss a change that was taken
//! back, such as a table that was renamed, written, and renamed again. Each round only computes the *probe*, a sum over
//! all such rows, and reads the versions when the probe changes. No query here locks a table.

use std::collections::BTreeMap;

use syncline_base::error::Result;
use tokio_postgres::Row;

use super::event::LoggedName;
use super::visibility::Visibility;
use crate::endpoint::postgres::describe::NAME;
use crate::endpoint::postgres::session::{SyncSession, quote};

/// Lower oids belong to PostgreSQL itself.
const FIRST_USER_OID: u32 = 16384;

/// A table, or one of its partitions at any depth.
#[derive(Debug, Clone)]
pub(super) struct TablePart {
    pub oid: u32,
    pub version: i64,
    pub name: LoggedName,
    /// As SQL names it.
    pub sql: String,
    pub storage: PartStorage,
    /// The columns whose old values are logged; `None` for all columns.
    pub identity: Option<Vec<String>>,
    /// Whether the identity is the primary key. A new partition inherits no other identity.
    pub has_primary_identity: bool,
    /// Whether the publication includes it. True if no publication is used.
    pub is_published: bool,
    pub has_row_filter: bool,
    /// From version 18 on, UPDATE fails if a publication omits a generated column of the replica identity.
    pub has_risky_column: bool,
    pub is_readable: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum PartStorage {
    Logged,
    Unlogged,
    Foreign,
    /// Its partitions have the rows.
    Partitioned,
}

/// The parts of each table, by the table's name. The table itself comes first.
pub(super) type Catalog = BTreeMap<String, Vec<TablePart>>;

/// Prepares the statements of this module, because planning them takes longer than a small round.
pub(super) fn prepare(
    session: &mut SyncSession,
    version: i32,
    publication: Option<&str>,
) -> Result<()> {
    let schemas = match version {
        15.. => "pg_publication_namespace",
        _ => "(SELECT xmin, oid, oid AS pnpubid, oid AS pnnspid FROM pg_publication WHERE false)",
    };
    let publication = publication.map_or("NULL".to_owned(), quote);
    session.batch(&format!(
        "SET plan_cache_mode = force_generic_plan; PREPARE probe AS {}; PREPARE parts AS {}; \
         PREPARE versions(oid[]) AS SELECT coalesce(sum(version), 0)::text FROM ({}) parts",
        probe_sql(schemas),
        parts_sql(&format!("c.oid >= {FIRST_USER_OID}"), &publication, schemas),
        parts_sql("c.oid = ANY ($1)", &publication, schemas),
    ))
}

/// Covers every row that a version covers, and the other indexes and constraints. Temporary tables do not count.
fn probe_sql(published_schemas: &str) -> String {
    format!(
        "WITH tables AS (SELECT oid, xmin FROM pg_class \
            WHERE oid >= {FIRST_USER_OID} AND relkind IN ('r', 'p', 'f', 'c') AND relpersistence <> 't') \
         SELECT pg_current_snapshot()::text, sum(hashtextextended(xmin::text, 0))::text FROM ( \
            SELECT xmin FROM tables \
            UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid >= {FIRST_USER_OID} AND attnum > 0 \
                AND (attrelid IN (SELECT oid FROM tables)) IS TRUE \
            UNION ALL SELECT xmin FROM pg_index WHERE (indrelid IN (SELECT oid FROM tables)) IS TRUE \
            UNION ALL SELECT xmin FROM pg_constraint WHERE (conrelid IN (SELECT oid FROM tables)) IS TRUE \
            UNION ALL SELECT xmin FROM pg_inherits WHERE (inhrelid IN (SELECT oid FROM tables)) IS TRUE \
            UNION ALL SELECT xmin FROM pg_namespace WHERE nspname !~ '^pg_(toast_)?temp_' \
            UNION ALL SELECT xmin FROM pg_enum \
            UNION ALL SELECT xmin FROM pg_publication \
            UNION ALL SELECT xmin FROM pg_publication_rel \
            UNION ALL SELECT xmin FROM {published_schemas} s) catalog"
    )
}

/// The versions of the enums and composite types that the table `c` uses, also inside other types.
fn types_sql() -> String {
    format!(
        "WITH RECURSIVE used(oid) AS ( \
            SELECT atttypid FROM pg_attribute WHERE attrelid = c.oid AND atttypid >= {FIRST_USER_OID} \
            UNION SELECT unnest((SELECT ARRAY[typelem, typbasetype] \
                    || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid) \
                    || ARRAY(SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) \
                FROM pg_type t WHERE t.oid = used.oid)) FROM used WHERE used.oid >= {FIRST_USER_OID}) \
         SELECT (ARRAY(SELECT e.xmin FROM pg_enum e WHERE enumtypid = used.oid ORDER BY e.oid), \
            ARRAY(SELECT xmin FROM pg_attribute \
                WHERE attrelid = (SELECT typrelid FROM pg_type t WHERE t.oid = used.oid) ORDER BY attnum))::text \
         FROM used WHERE used.oid >= {FIRST_USER_OID} ORDER BY used.oid"
    )
}

fn version_sql() -> String {
    format!(
        "c.oid, c.xmin, n.xmin, k.indexrelid, k.xmin, p.xmin, listed.entries, \
         ARRAY(SELECT xmin FROM pg_inherits WHERE inhrelid = c.oid ORDER BY inhseqno), \
         ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 ORDER BY attnum), ARRAY({})",
        types_sql()
    )
}

/// A deferrable primary key is no replica identity. A partition is published if one of its ancestors is.
fn parts_sql(roots: &str, publication: &str, published_schemas: &str) -> String {
    format!(
        "WITH RECURSIVE tree(root, oid, path, schemas) AS ( \
            SELECT {NAME}, c.oid, ARRAY[c.oid], ARRAY[n.oid] \
                FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
                WHERE {roots} AND c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't' \
            UNION ALL SELECT root, c.oid, path || c.oid, schemas || c.relnamespace \
                FROM tree JOIN pg_inherits ON inhparent = tree.oid \
                JOIN pg_class c ON c.oid = inhrelid AND c.relispartition) \
         SELECT root, c.oid, hashtextextended(({})::text COLLATE \"C\", 0) AS version, \
            convert_to(n.nspname, getdatabaseencoding()) AS nspname, \
            convert_to(c.relname, getdatabaseencoding()) AS relname, \
            format('%I.%I', n.nspname, c.relname) AS sql, c.relkind::text, c.relpersistence::text, \
            CASE WHEN c.relreplident <> 'f' THEN ARRAY(SELECT attname::text FROM pg_attribute \
                WHERE attrelid = c.oid AND attnum = ANY ((k.indkey::int2[])[0:k.indnkeyatts - 1])) END AS identity, \
            k.indisprimary IS TRUE AS has_primary_identity, \
            p.puballtables IS NOT FALSE OR listed.entries <> '{{}}' AS is_published, \
            EXISTS (SELECT FROM pg_publication_rel r WHERE prrelid = c.oid AND prpubid = p.oid \
                AND to_jsonb(r) ->> 'prqual' IS NOT NULL) AS has_row_filter, \
            current_setting('server_version_num')::int >= 180000 AND EXISTS (SELECT FROM pg_attribute \
                WHERE attrelid = c.oid AND attgenerated <> '') AS has_risky_column, \
            (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') \
                AND NOT c.relrowsecurity) IS TRUE AS is_readable \
         FROM tree JOIN pg_class c ON c.oid = tree.oid JOIN pg_namespace n ON n.oid = c.relnamespace \
         LEFT JOIN pg_index k ON k.indrelid = c.oid AND k.indimmediate AND k.indisvalid \
            AND CASE c.relreplident WHEN 'd' THEN k.indisprimary WHEN 'i' THEN k.indisreplident END \
         LEFT JOIN pg_publication p ON p.pubname = {publication}, \
         LATERAL (SELECT ARRAY(SELECT r.oid FROM pg_publication_rel r WHERE prrelid = ANY (path) AND prpubid = p.oid \
            UNION ALL SELECT s.oid FROM {published_schemas} s WHERE pnnspid = ANY (schemas) AND pnpubid = p.oid \
            ORDER BY 1) AS entries) listed \
         ORDER BY path",
        version_sql()
    )
}

/// Returns what the session's snapshot sees, and the probe in that snapshot.
pub(super) fn probe(session: &mut SyncSession) -> Result<(Visibility, String)> {
    let row = session.row("EXECUTE probe")?;
    Ok((Visibility::parse(row.get(0))?, row.get(1)))
}

pub(super) fn read(session: &mut SyncSession) -> Result<Catalog> {
    let mut catalog = Catalog::new();
    for row in session.rows("EXECUTE parts")? {
        catalog.entry(row.get("root")).or_default().push(part(&row));
    }
    Ok(catalog)
}

fn part(row: &Row) -> TablePart {
    let storage = match (row.get::<_, &str>("relkind"), row.get::<_, &str>("relpersistence")) {
        ("p", _) => PartStorage::Partitioned,
        ("r", "p") => PartStorage::Logged,
        ("r", _) => PartStorage::Unlogged,
        _ => PartStorage::Foreign,
    };
    TablePart {
        oid: row.get("oid"),
        version: row.get("version"),
        name: LoggedName::new(row.get("nspname"), row.get("relname")),
        sql: row.get("sql"),
        storage,
        identity: row.get("identity"),
        has_primary_identity: row.get("has_primary_identity"),
        is_published: row.get("is_published"),
        has_row_filter: row.get("has_row_filter"),
        has_risky_column: row.get("has_risky_column"),
        is_readable: row.get("is_readable"),
    }
}

/// Whether these tables still have exactly these parts, in these versions.
pub(super) fn is_current<'a>(
    session: &mut SyncSession,
    parts: impl Iterator<Item = &'a TablePart> + Clone,
) -> Result<bool> {
    if parts.clone().next().is_none() {
        return Ok(true);
    }
    let row = session.row(&format!("EXECUTE versions({})", oid_array(parts.clone())))?;
    let expected: i128 = parts.map(|part| i128::from(part.version)).sum();
    Ok(row.get::<_, &str>(0) == expected.to_string())
}

pub(super) fn oid_array<'a>(parts: impl Iterator<Item = &'a TablePart>) -> String {
    let oids: Vec<String> = parts.map(|part| part.oid.to_string()).collect();
    format!("'{{{}}}'::oid[]", oids.join(","))
}
