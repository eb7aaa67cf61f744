//! Computes the [`Layout`] of a table.

use syncline_base::change::affinity::Affinity;
use syncline_base::change::identity::{Collation, Identity, IdentityColumn};
use syncline_base::change::layout::{Layout, ROWID};
use syncline_base::change::{TableShape, ValueRef};
use syncline_base::error::Result;

use super::constraints::{ForeignKey, affinity, places};
use super::keys::{key_indexes, unique_keys};
use crate::sqlite::raw::Db;

/// The columns of a primary key that may be NULL. SQLite then addresses rows by their rowid, but many writers refuse the
/// NULL and use the key. Not so for a lone `SERIAL`: migration tools declare it, and never fill it.
pub(crate) fn nullable_key(shape: &TableShape) -> Vec<String> {
    let mut key: Vec<_> = shape.columns.iter().filter(|it| it.pk > 0).collect();
    if !shape.keyed_by_rowid() || is_serial(shape) {
        return Vec::new();
    }
    key.sort_by_key(|column| column.pk);
    key.into_iter().map(|column| column.name.clone()).collect()
}

fn is_serial(shape: &TableShape) -> bool {
    let key: Vec<_> = shape.columns.iter().filter(|it| it.pk > 0).collect();
    matches!(key[..], [only] if only.decltype.eq_ignore_ascii_case("serial"))
}

/// The columns that tell rows apart at every writer. None if the table has nothing but its rowid.
pub(crate) fn merge_key(db: Db, shape: &TableShape) -> Result<Option<Vec<usize>>> {
    if !shape.keyed_by_rowid() || is_serial(shape) {
        return Ok(Some(key_indexes(shape)));
    }
    let mut names = nullable_key(shape);
    if names.is_empty() {
        let is_filled = |key: &Vec<usize>| key.iter().all(|column| shape.columns[*column].notnull);
        let Some(key) = unique_keys(db, shape)?.into_iter().find(is_filled) else {
            return Ok(None);
        };
        names = column_names(shape, &key);
    }
    Ok(places(shape, &names))
}

fn column_names(shape: &TableShape, columns: &[usize]) -> Vec<String> {
    columns.iter().map(|column| shape.columns[*column].name.clone()).collect()
}

fn key_places(db: Db, shape: &TableShape) -> Result<Vec<usize>> {
    Ok(merge_key(db, shape)?.unwrap_or(vec![0]))
}

pub fn layout_columns(shape: &TableShape) -> Vec<String> {
    let rowid = shape.keyed_by_rowid().then(|| ROWID.to_owned());
    rowid.into_iter().chain(shape.stored_columns().map(|(_, it)| it.name.clone())).collect()
}

/// The collation of each of `columns` in the unique index that has just those.
fn collations(db: Db, shape: &TableShape, columns: &[String]) -> Result<Vec<Collation>> {
    const SQL: &str = "SELECT i.name, c.name, c.coll FROM pragma_index_list(?1, 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c \
        WHERE i.\"unique\" AND NOT i.partial AND c.key ORDER BY i.origin <> 'pk', i.origin DESC, i.name";
    let all = db.query_all(SQL, &[ValueRef::Text(&shape.name)], |row| {
        Ok((row.text(0)?.to_owned(), row.text(1)?.to_owned(), Collation::named(row.text(2)?)))
    })?;
    for index in all.chunk_by(|one, next| one.0 == next.0).filter(|it| it.len() == columns.len()) {
        let of = |column: &String| index.iter().find(|(_, name, _)| name == column).map(|it| it.2);
        if let Some(found) = columns.iter().map(of).collect() {
            return Ok(found);
        }
    }
    Ok(vec![Collation::Binary; columns.len()])
}

/// The identity of a table's rows by the unique `columns`, in whatever order they are given. `key` is its merge key.
fn identity(
    db: Db,
    shape: &TableShape,
    key: &[usize],
    mut columns: Vec<usize>,
) -> Result<Identity> {
    let is_key = columns.len() == key.len() && key.iter().all(|it| columns.contains(it));
    if is_key {
        columns = key.to_vec();
    } else {
        columns.sort_unstable();
    }
    let all = layout_columns(shape);
    let names: Vec<String> = columns.iter().map(|column| all[*column].clone()).collect();
    let column = |(place, collation)| IdentityColumn { place, affinity: Affinity::Blob, collation };
    Ok(Identity {
        name: if is_key {
            shape.name.clone()
        } else {
            format!("{}\0{}", shape.name, names.join("\0"))
        },
        table: shape.name.clone(),
        columns: columns.into_iter().zip(collations(db, shape, &names)?).map(column).collect(),
    })
}

/// The parent's identity, read from the child's columns. None if the parent or a column is missing.
fn reference(db: Db, key: &ForeignKey<'_>) -> Result<Option<Identity>> {
    let Some(parent) = key.parent else { return Ok(None) };
    let (Some(from), Some(to)) = (places(key.child, &key.from), places(parent, &key.to)) else {
        return Ok(None);
    };
    let mut identity = identity(db, parent, &key_places(db, parent)?, to.clone())?;
    for column in &mut identity.columns {
        let pair = to.iter().position(|it| *it == column.place).expect("it has these columns");
        column.place = from[pair];
        column.affinity = affinity(parent, &key.to[pair]);
    }
    Ok(Some(identity))
}

pub(crate) fn layout(db: Db, shape: &TableShape, keys: &[ForeignKey<'_>]) -> Result<Layout> {
    let has_rowid = shape.keyed_by_rowid();
    let key = key_places(db, shape)?;
    let unique = unique_keys(db, shape)?;
    let all_unique = db.query_i64(
        "SELECT count(*) FROM pragma_index_list(?1, 'main') WHERE \"unique\" AND (origin <> 'pk' OR ?2)",
        &[ValueRef::Text(&shape.name), ValueRef::Integer(has_rowid.into())],
    )?;
    let stored = shape.stored_columns().zip(usize::from(has_rowid)..);
    let mut layout = Layout {
        name: shape.name.clone(),
        columns: layout_columns(shape),
        has_rowid,
        not_null: stored.filter(|((_, column), _)| column.notnull).map(|(_, i)| i).collect(),
        has_computed_unique: all_unique != Some(unique.len() as i64),
        unique: unique.iter().filter_map(|it| places(shape, &column_names(shape, it))).collect(),
        identities: vec![identity(db, shape, &key, key.clone())?],
        key,
        ..Layout::default()
    };
    if has_rowid {
        layout.unique.push(vec![0]);
        layout.unique.retain(|columns| *columns != layout.key);
    }

    for foreign in keys {
        let Some(parent) = foreign.parent else { continue };
        if foreign.child.name == shape.name {
            let is_whole_key =
                foreign.to.len() == 1 && places(parent, &foreign.to) == merge_key(db, parent)?;
            let column = places(shape, &foreign.from).filter(|_| is_whole_key).map(|it| it[0]);
            layout.parents.push((parent.name.clone(), column));
            layout.references.extend(reference(db, foreign)?);
        }
        if parent.name == shape.name
            && let Some(columns) = places(shape, &foreign.to)
        {
            layout.is_parent = true;
            let identity = identity(db, shape, &layout.key, columns)?;
            if layout.identities.iter().all(|known| known.name != identity.name) {
                layout.identities.push(identity);
            }
        }
    }
    Ok(layout)
}
