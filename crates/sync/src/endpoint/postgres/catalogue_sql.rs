//! Expressions for queries of the system catalogues.

use super::describe::NAME;

/// SQL for the name of the table that this relation is, or is a partition of.
pub(super) fn table_name(oid: &str) -> String {
    format!(
        "(SELECT {NAME} FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
            WHERE c.oid = coalesce(pg_partition_root({oid})::oid, {oid}))"
    )
}

/// SQL for the names of a relation's columns with these numbers, for which `condition` holds.
pub(super) fn column_names(oid: &str, numbers: &str, condition: &str) -> String {
    format!(
        "ARRAY(SELECT a.attname::text FROM unnest({numbers}) WITH ORDINALITY k(n, place) \
            JOIN pg_attribute a ON a.attrelid = {oid} AND a.attnum = k.n \
            WHERE {condition} ORDER BY k.place)"
    )
}

/// SQL for the quoted name of a relation, with its schema. The operator's session may have another `search_path`.
pub(super) fn qualified(oid: &str) -> String {
    format!(
        "(SELECT format('%I.%I', n.nspname, c.relname) FROM pg_class c \
            JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = {oid})"
    )
}
