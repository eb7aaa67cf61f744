//! Reads snapshots, digests and the log, for other copies.
//!
//! A snapshot, and a recount, run on a connection of their own: they may take long, and closing the connection cancels
//! them. All is read in one REPEATABLE READ transaction, row by row.
//!
//! Other applications' tables in the schema are not read. A table of ours that was altered externally counts as
//! different, whatever it holds.

use syncline_base::change::{
    Chain, Commit, DatabaseDigest, Fingerprint, Object, ObjectKind, RowHasher, Standing,
    TableDigest, ValueRef, Version, decimal,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::postgres::PostgresPlace;
use tokio_postgres::binary_copy::BinaryCopyOutRow;
use tokio_postgres::types::Type;

use super::connect::{Purpose, StoreSession};
use super::tables::{self, StoredTable};
use super::types::ColumnType;
use super::{failure, log, requests, state};
use crate::answers::StoredResponse;
use crate::sqlite::Catalogue;
use crate::{SnapshotItem, Source};

/// Settings that every database has, set or not.
const SETTINGS: [&str; 2] = ["user_version", "application_id"];

/// A column of a row that was read in the type in which its values travel.
pub(crate) fn read_value(
    row: &BinaryCopyOutRow,
    place: usize,
    kind: ColumnType,
) -> Result<ValueRef<'_>> {
    let value = match kind {
        ColumnType::Integer | ColumnType::Int4 | ColumnType::Int2 => {
            row.try_get(place).map(|n: Option<i64>| n.map(ValueRef::Integer))
        }
        ColumnType::Boolean => {
            row.try_get(place).map(|b: Option<bool>| b.map(|b| ValueRef::Integer(b.into())))
        }
        ColumnType::Real | ColumnType::Float4 => {
            row.try_get(place).map(|r: Option<f64>| r.map(ValueRef::Real))
        }
        ColumnType::Blob => row.try_get(place).map(|b: Option<&[u8]>| b.map(ValueRef::Blob)),
        ColumnType::Numeric(_) => row.try_get(place).map(|t: Option<&str>| t.map(decimal::read)),
        ColumnType::Text(_) | ColumnType::Json | ColumnType::Form(_) => {
            row.try_get(place).map(|t: Option<&str>| t.map(ValueRef::Text))
        }
    };
    Ok(value.map_err(failure::error)?.unwrap_or(ValueRef::Null))
}

pub(crate) fn wire_types(table: &StoredTable) -> Vec<Type> {
    table.columns.iter().map(|(_, kind)| kind.wire_type()).collect()
}

/// Yields every row of a table: rowid, if it is the key, and the stored values.
fn each_row(
    session: &mut StoreSession,
    table: &StoredTable,
    mut each: impl FnMut(Option<i64>, &[ValueRef<'_>]) -> Result<()>,
) -> Result<()> {
    let types = wire_types(table);
    let first = usize::from(table.shape.keyed_by_rowid());
    session.copy_out(&table.select, &types, |row| {
        let mut values = Vec::with_capacity(types.len());
        for (place, (_, kind)) in table.columns.iter().enumerate() {
            values.push(read_value(row, place, *kind)?);
        }
        let rowid = match values.first() {
            Some(ValueRef::Integer(rowid)) if first == 1 => Some(*rowid),
            _ => None,
        };
        each(rowid, &values[first..])
    })
}

/// Adds up one table.
pub(crate) fn count(session: &mut StoreSession, table: &StoredTable) -> Result<TableDigest> {
    count_while(session, table, &|| true)
}

/// Fails as soon as the result is no longer wanted, which ends the session and frees its locks.
fn count_while(
    session: &mut StoreSession,
    table: &StoredTable,
    is_wanted: &dyn Fn() -> bool,
) -> Result<TableDigest> {
    let ensure_wanted = || {
        is_wanted().then_some(()).ok_or_else(|| failure::unavailable("the recount was interrupted"))
    };
    ensure_wanted()?;
    let mut sum = TableDigest::empty(table.shape.fingerprint());
    if table.altered {
        return Ok(TableDigest { fingerprint: Fingerprint::default(), ..sum });
    }
    let mut hasher = RowHasher::default();
    each_row(session, table, |rowid, values| {
        ensure_wanted()?;
        hasher.start(rowid);
        values.iter().for_each(|value| hasher.push(*value));
        sum.rows += 1;
        sum.digest += hasher.finish();
        Ok(())
    })?;
    Ok(sum)
}

/// The schema with its tables, as the server has them now.
pub(crate) struct Model {
    pub catalogue: Catalogue,
    /// In the order in which they were made.
    pub tables: Vec<StoredTable>,
}

impl Model {
    /// Reads it, in the session's transaction.
    pub fn read(session: &mut StoreSession) -> Result<Model> {
        let schema = session.current_schema()?;
        let catalogue = Catalogue::of(&state::objects(session)?)?;
        let reported = tables::reported(session)?;
        let mut tables = Vec::new();
        for object in catalogue.objects() {
            let shape = catalogue.shape(&object.name).filter(|_| object.kind == ObjectKind::Table);
            let Some(shape) = shape else { continue };
            let mut table = StoredTable::of(&schema, &catalogue, shape)?;
            table.altered = !table.is_as(reported.get(&object.name));
            tables.push(table);
        }
        Ok(Model { catalogue, tables })
    }

    fn object(&self, table: &StoredTable) -> Option<&Object> {
        let is_it =
            |object: &&Object| object.kind == ObjectKind::Table && object.name == table.shape.name;
        self.catalogue.objects().find(is_it)
    }
}

/// Runs `work` in one read transaction on a connection of its own.
pub(crate) fn in_snapshot<T>(
    place: &PostgresPlace,
    work: impl FnOnce(&mut StoreSession) -> Result<T>,
) -> Result<T> {
    let mut session = StoreSession::open(place, Purpose::Read)?;
    session.begin("ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
    let done = work(&mut session)?;
    session.batch("COMMIT")?;
    Ok(done)
}

/// The metadata, the stored digests and the recounted digests.
pub(crate) fn recount(
    place: &PostgresPlace,
    is_wanted: &dyn Fn() -> bool,
) -> Result<(Standing, DatabaseDigest, DatabaseDigest)> {
    in_snapshot(place, |session| {
        let model = Model::read(session)?;
        let sum = |table: &StoredTable| {
            Ok((table.shape.name.clone(), count_while(session, table, is_wanted)?))
        };
        let counted = model.tables.iter().map(sum).collect::<Result<DatabaseDigest>>()?;
        Ok((state::standing(session)?, state::digests(session)?, counted))
    })
}

/// Streams the schema, rows, sequences and settings.
pub(crate) fn snapshot(
    place: &PostgresPlace,
    each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
) -> Result<Standing> {
    in_snapshot(place, |session| {
        let standing = state::standing(session)?;
        let model = Model::read(session)?;
        for table in &model.tables {
            let object = model.object(table).expect("a table has an object");
            each(SnapshotItem::Object(object))?;
            if table.altered {
                return Err(altered(table));
            }
            each_row(session, table, |rowid, values| {
                each(SnapshotItem::Row { table: &table.shape.name, rowid, values })
            })?;
        }
        for object in model.catalogue.objects().filter(|o| o.kind != ObjectKind::Table) {
            each(SnapshotItem::Object(object))?;
        }
        for row in session.query("SELECT name, seq FROM _syncline_sequence ORDER BY name", &[])? {
            each(SnapshotItem::Sequence(row.get(0), row.get(1)))?;
        }
        for name in SETTINGS {
            let sql = "SELECT value FROM _syncline_setting WHERE name = $1";
            let rows = session.query(sql, &[super::parameter::text(name)])?;
            each(SnapshotItem::Setting(name, rows.first().map_or(0, |row| row.get(0))))?;
        }
        Ok(standing)
    })
}

pub(crate) fn altered(table: &StoredTable) -> Error {
    let message = format!("the table {:?} was altered in PostgreSQL", table.shape.name);
    Error::corrupt(codes::SOURCE_DAMAGED, message)
        .hint("give it back the columns and the key that it had, or heal this copy from another")
}

/// The reading half of a store, for those that do not write.
pub(crate) struct PostgresSource {
    place: PostgresPlace,
    session: Option<StoreSession>,
}

impl PostgresSource {
    /// Opens a database that some writer has made.
    pub fn open(place: PostgresPlace) -> Result<PostgresSource> {
        let mut source = PostgresSource { place, session: None };
        match state::exists(source.session()?)? {
            true => Ok(source),
            false => Err(Error::unavailable(
                codes::BACKING_EMPTY,
                format!("{} holds no Syncline database yet", source.place),
            )
            .hint("start a writer on it first")),
        }
    }

    fn session(&mut self) -> Result<&mut StoreSession> {
        if self.session.as_ref().is_none_or(StoreSession::is_lost) {
            self.session = Some(StoreSession::open(&self.place, Purpose::Read)?);
        }
        Ok(self.session.as_mut().expect("it was put there"))
    }
}

/// The chain at `version`. The position is read first: what comes meanwhile does not matter.
pub(crate) fn chain_at(session: &mut StoreSession, version: Version) -> Result<Option<Chain>> {
    let head = state::standing(session)?.position;
    log::chain_at(session, &head, version)
}

impl Source for PostgresSource {
    fn standing(&mut self) -> Result<Standing> {
        state::standing(self.session()?)
    }

    fn digests(&mut self) -> Result<DatabaseDigest> {
        state::digests(self.session()?)
    }

    fn after(&mut self, version: Version, bytes: usize) -> Result<Vec<Commit>> {
        log::after(self.session()?, version, bytes)
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        log::part(self.session()?, version, index)
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        chain_at(self.session()?, version)
    }

    fn oldest(&mut self) -> Result<Option<Version>> {
        log::oldest(self.session()?)
    }

    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing> {
        snapshot(&self.place, each)
    }

    fn answers(
        &mut self,
        end: Version,
        each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        requests::each(&self.place, end, each)
    }
}
