//! A PostgreSQL database as the central database of sites.
//!
//! A constraint of a single partition counts as one of the partitioned table.

use syncline_base::error::Result;

use super::catalogue_sql::{column_names, qualified, table_name};
use super::session::{SyncSession, quote};
use super::{PostgresEndpoint, droppable, retire};
use crate::endpoint::Table;
use crate::endpoint::site::{
    Central, Constraints, Deletion, Droppable, ReferentialAction, Referrer, SchemaCache, UniqueRule,
};

impl Central for PostgresEndpoint {
    fn constraints(&mut self) -> Result<Constraints> {
        let session = self.session()?;
        Ok(Constraints { unique: unique_rules(session)?, actions: actions(session)? })
    }

    fn schema_cache(&mut self) -> &mut SchemaCache {
        &mut self.schema_cache
    }

    fn droppable(&mut self, table: &Table) -> Result<Vec<Droppable>> {
        let relation = self.relation(&table.name)?;
        droppable::of_table(self.session()?, table, &relation.sql)
    }

    fn referrers(&mut self, table: &Table) -> Result<Vec<Referrer>> {
        let sql = format!(
            "SELECT {}, {}, {}, {}, {} FROM pg_constraint f \
             WHERE f.contype = 'f' AND f.conparentid = 0 AND {} = {} ORDER BY f.oid",
            table_name("f.conrelid"),
            qualified("f.conrelid"),
            qualified("f.confrelid"),
            column_names("f.conrelid", "f.conkey", "true"),
            column_names("f.confrelid", "f.confkey", "true"),
            table_name("f.confrelid"),
            quote(&table.name),
        );
        let referrers = self.session()?.rows(&sql)?.into_iter().map(|row| Referrer {
            child: row.get(0),
            child_sql: row.get(1),
            parent_sql: row.get(2),
            columns: row.get(3),
            parent_columns: row.get(4),
        });
        Ok(referrers.collect())
    }

    fn finds_row(&mut self, sql: &str) -> Result<bool> {
        Ok(!self.session()?.rows(sql)?.is_empty())
    }

    fn delete_rows(&mut self, deletion: &Deletion<'_>) -> Result<u64> {
        retire::delete_rows(self, deletion)
    }
}

/// The partition keys that have a single value in the indexed partition: an index of one site's partition is safe.
const FIXED_BY_PARTITION: &str = "ARRAY(SELECT a.attname::text \
    FROM pg_partition_ancestors(i.indrelid) t JOIN pg_class l ON l.oid = t.relid \
    JOIN pg_inherits h ON h.inhrelid = l.oid JOIN pg_partitioned_table p ON p.partrelid = h.inhparent \
    JOIN pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = p.partattrs[0] \
    WHERE pg_get_expr(l.relpartbound, 0) ~ '^FOR VALUES IN [^,]*$')";

fn unique_rules(session: &mut SyncSession) -> Result<Vec<UniqueRule>> {
    let is_compared_for_equality = "k.place <= i.indnkeyatts AND (NOT i.indisexclusion OR EXISTS (\
        SELECT FROM pg_constraint e JOIN pg_operator o ON o.oid = e.conexclop[k.place] \
        WHERE e.conrelid = i.indrelid AND e.conindid = i.indexrelid AND o.oprname = '='))";
    // An index that is ready is enforced, even if it is not valid. The planner overestimates the subqueries, so the
    // system catalogues are excluded early.
    let sql = format!(
        "SELECT {}, CASE WHEN i.indisprimary THEN 'the primary key ' \
                WHEN i.indisexclusion THEN 'the exclusion constraint ' ELSE 'the unique key ' END || x.relname, \
            {} || CASE WHEN r.relispartition THEN {FIXED_BY_PARTITION} END \
         FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_class r ON r.oid = i.indrelid \
         WHERE (i.indisunique OR i.indisexclusion) AND i.indisready AND NOT x.relispartition \
            AND r.relkind IN ('r', 'p') AND r.relnamespace <> 'pg_catalog'::regnamespace \
         ORDER BY i.indexrelid",
        table_name("i.indrelid"),
        column_names("i.indrelid", "i.indkey::int2[]", is_compared_for_equality),
    );
    let rules = session.rows(&sql)?.into_iter().filter_map(|row| {
        let table = row.get::<_, Option<String>>(0)?;
        Some(UniqueRule { table, description: row.get(1), columns: row.get(2) })
    });
    Ok(rules.collect())
}

fn actions(session: &mut SyncSession) -> Result<Vec<ReferentialAction>> {
    // `confdelsetcols` exists from PostgreSQL 15 on, and is NULL if the action sets all columns.
    let is_overwritten = "f.confupdtype IN ('n', 'd') OR f.confdeltype IN ('n', 'd') \
        AND coalesce((to_jsonb(f) ->> 'confdelsetcols')::jsonb @> to_jsonb(k.n), true)";
    let sql = format!(
        "SELECT {}, {}, {}, {}, {} FROM pg_constraint f WHERE f.contype = 'f' AND f.conparentid = 0 \
            AND (f.confdeltype NOT IN ('a', 'r') OR f.confupdtype NOT IN ('a', 'r')) ORDER BY f.oid",
        table_name("f.conrelid"),
        column_names("f.conrelid", "f.conkey", "true"),
        table_name("f.confrelid"),
        column_names("f.confrelid", "f.confkey", "true"),
        column_names("f.conrelid", "f.conkey", is_overwritten),
    );
    let actions = session.rows(&sql)?.into_iter().filter_map(|row| {
        Some(ReferentialAction {
            table: row.get::<_, Option<String>>(0)?,
            columns: row.get(1),
            parent: row.get::<_, Option<String>>(2)?,
            parent_columns: row.get(3),
            overwritten: row.get(4),
        })
    });
    Ok(actions.collect())
}
