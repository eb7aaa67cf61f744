//! Replaying a commit that was undone, as a new one.
//!
//! The new commit is captured like a client's. It must give the same rows and schema steps as the old
//! one: then each row was as it was before it, and nothing is overwritten that came since.
//!
//! | entry | is replayed |
//! | --- | --- |
//! | a row | if it was as the before-image says (an insert: if it was not there) |
//! | a schema step | if what it drops or alters is as it was, and what it makes is not there |
//! | `sqlite_sequence` | never backwards |
//! | `user_version`, `application_id` | if it was as it was |
//! | a request | if the client did not make it again; it is answered as it was then |
//!
//! A dropped table or column has no before-images, so the caller must prove that its rows are unchanged.
//!
//! Foreign keys, and whether a key still names the same row, are also left to the caller.
//!
//! Left out: columns that were renamed or swapped since (a row has values, not names).

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{
    BodyReader, Change, DeclaredTable, Decoder, Image, Object, RequestId, RowChange, SchemaStep,
    Timestamp, Value, ValueRef, Version, quoted,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::group::UnhookedChanges;
use crate::history::diverged;
use crate::sqlite::SqliteStore;
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::client::authorizer::check_name;
use crate::sqlite::schema::sequences::{self, Sequences};
use crate::sqlite::schema::{SETTINGS, SchemaEntry, is_virtual_sql, settings};

fn conflict(what: impl Into<String>) -> Error {
    Error::new(Kind::Diverged, codes::REPLAY_CONFLICT, what)
}

impl SqliteStore {
    /// Replays a commit's body in the open unit, and fails if any before-image does not match. The store must be in
    /// [`follow`](Self::follow) mode. Responses are stored with the time `at`.
    pub fn replay_entries(&mut self, body: &[u8], at: Timestamp) -> Result<()> {
        let point = self.point();
        let version = self.position.version.next();
        let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
        let mut requests = Vec::new();
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) => self.replay_row(reader.table(row.table), &row, version)?,
                Change::Request { id, response } => {
                    self.refuse_repeated(&id)?;
                    requests.push((id, response));
                }
                other => self.replay_other(&other)?,
            }
            self.check_hook()?;
        }
        if !same_changes(body, &self.captured_since(&point)?, point.declared_tables())? {
            return Err(conflict("a row that it changes has been modified since"));
        }
        for (id, response) in requests {
            self.keep_response(&id, response, at)?;
        }
        Ok(())
    }

    fn replay_row(
        &mut self,
        table: &DeclaredTable,
        row: &RowChange<'_>,
        version: Version,
    ) -> Result<()> {
        if is_system_table(&table.name) {
            return Err(conflict(format!("it writes {}, which is Syncline's own", table.name)));
        }
        let (mut before, mut after) = (Vec::new(), Vec::new());
        row.values(&mut before, &mut after)?;
        let row = &self.renumbered(table, *row, &before)?;
        self.apply_row(table, row, &before, &after, version).map_err(|error| {
            let said = diverged(version, "");
            match error.message().strip_prefix(said.message()) {
                Some(what) => conflict(what),
                None => error,
            }
        })
    }

    /// A table with a key that allows NULL, such as a TEXT PRIMARY KEY, is captured by rowid. But its rows are known by
    /// that key, and each history numbers them anew. A virtual table may refer to rowids, so they stay beside one.
    fn renumbered<'a>(
        &mut self,
        table: &DeclaredTable,
        mut row: RowChange<'a>,
        before: &[ValueRef<'_>],
    ) -> Result<RowChange<'a>> {
        if !table.by_rowid || self.schema.has_virtual {
            return Ok(row);
        }
        let Some(layout) = self.layout(&table.name)?.filter(|it| it.has_rowid_beside_key()) else {
            return Ok(row);
        };
        if let Some(old) = &mut row.before {
            let key = layout
                .key
                .iter()
                .map(|place| before.get(place - 1).map(|it| ValueRef::to_owned(*it)));
            let key: Option<Vec<Value>> = key.collect();
            if let Some(key) = key.filter(|key| !key.contains(&Value::Null))
                && let Some([Value::Integer(rowid), ..]) =
                    self.get_row(&table.name, &key)?.as_deref()
            {
                if let Some(new) = row.after.as_mut().filter(|new| new.rowid == old.rowid) {
                    new.rowid = Some(*rowid);
                }
                old.rowid = Some(*rowid);
            }
        } else if let Some(Image { rowid: Some(rowid), .. }) = &mut row.after {
            let column = self.schema.shapes[table.name.as_str()]
                .rowid_name()
                .expect("it is captured by its rowid");
            let name = quoted(&table.name);
            let if_taken = format!(
                "SELECT (SELECT max({column}) FROM main.{name}) FROM main.{name} WHERE {column} = ?1"
            );
            if let Some(highest) = self.db.query_i64(&if_taken, &[ValueRef::Integer(*rowid)])? {
                *rowid = highest.saturating_add(1);
            }
        }
        Ok(row)
    }

    fn replay_other(&mut self, change: &Change<'_>) -> Result<()> {
        match change {
            Change::Schema(_) if self.writer_share.is_some() => {
                Err(conflict("many writers cannot replay a schema step"))
            }
            Change::Schema(step) => {
                self.check_step_fits(step)?;
                self.unit().schema_changed = true;
                let applied = self.apply_step(step);
                // A dry run goes on in the same unit after a refusal.
                self.capture.mode = CaptureMode::Record;
                applied?;
                self.capture.record_step(step);
                self.capture.spool.entry_ended()
            }
            Change::Sequence { table, after, .. } => {
                self.watch(UnhookedChanges { counts: true, ..UnhookedChanges::default() })?;
                let here = Sequences::read(self.db)?.get(table);
                sequences::set(self.db, table, here.max(*after))
            }
            Change::Setting { name, before, after } => {
                self.watch(UnhookedChanges { settings: true, ..UnhookedChanges::default() })?;
                let here = SETTINGS.iter().position(|setting| setting == name);
                match here.map(|i| Ok(settings(self.db)?[i])).transpose()? {
                    Some(here) if here != *before => {
                        Err(conflict(format!("{name} is {here}, it was {before}")))
                    }
                    _ => self.set_setting(name, *after),
                }
            }
            Change::Row(_) | Change::Request { .. } => unreachable!("replayed elsewhere"),
        }
    }

    fn refuse_repeated(&mut self, id: &RequestId) -> Result<()> {
        match self.answered(id)? {
            None => Ok(()),
            Some((version, _)) => {
                Err(conflict(format!("its client made the request again, with version {version}")))
            }
        }
    }

    fn check_step_fits(&self, step: &SchemaStep) -> Result<()> {
        let is_here = |object: &Object| self.schema.entries.iter().any(|e| e.object == *object);
        let name_is_taken = |object: &Object| {
            let name = |e: &SchemaEntry| e.object.name.eq_ignore_ascii_case(&object.name);
            is_virtual_sql(object) && self.schema.entries.iter().any(name)
        };
        let gone = |object: &Object| {
            let (kind, name) = (object.kind.as_str(), &object.name);
            Err(conflict(format!("the {kind} {name:?} has been modified since")))
        };
        match step {
            // For other objects SQLite itself refuses a duplicate name.
            SchemaStep::Create(object) if name_is_taken(object) => {
                Err(conflict(format!("there is a {:?} already", object.name)))
            }
            SchemaStep::Create(object) => check_name(&object.name),
            SchemaStep::Drop(object) if !is_here(object) => gone(object),
            SchemaStep::Drop(_) => Ok(()),
            SchemaStep::Alter { objects, .. } => {
                objects
                    .iter()
                    .find(|(was, _)| !is_here(was))
                    .map_or(Ok(()), |(was, _)| gone(was))?;
                objects.iter().try_for_each(|(_, is)| check_name(&is.name))
            }
        }
    }
}

/// Whether two bodies have the same rows and schema steps, apart from rowids. `captured` continues a body that has
/// `declared` these tables.
fn same_changes(held: &[u8], captured: &[u8], declared: Vec<DeclaredTable>) -> Result<bool> {
    let mut readers = [BodyReader::default(), BodyReader::resume(declared)];
    let mut decoders = [Decoder(held), Decoder(captured)];
    loop {
        let [mine, theirs] = &mut readers;
        let [ours, others] = &mut decoders;
        let (a, b) = (next_row_or_step(mine, ours)?, next_row_or_step(theirs, others)?);
        let same = match (&a, &b) {
            (None, None) => return Ok(true),
            (Some(Change::Row(a)), Some(Change::Row(b))) => {
                unnumbered(*a) == unnumbered(*b) && mine.table(a.table) == theirs.table(b.table)
            }
            (Some(Change::Schema(a)), Some(Change::Schema(b))) => a == b,
            _ => false,
        };
        if !same {
            return Ok(false);
        }
    }
}

fn unnumbered(mut row: RowChange<'_>) -> RowChange<'_> {
    row.table = 0;
    row.before.iter_mut().chain(&mut row.after).for_each(|image| image.rowid = None);
    row
}

fn next_row_or_step<'a>(
    reader: &mut BodyReader,
    decoder: &mut Decoder<'a>,
) -> Result<Option<Change<'a>>> {
    loop {
        let change = reader.next(decoder)?;
        if matches!(change, None | Some(Change::Row(_) | Change::Schema(_))) {
            return Ok(change);
        }
    }
}
