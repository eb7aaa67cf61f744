//! Derives the schema from a log that reaches back to an empty database.

use syncline_base::change::{BodyReader, Change, Decoder, Object, ObjectKind, SchemaStep, Version};
use syncline_base::error::Result;

use super::apply_schema::is_dropped_with;
use crate::history::each_part;
use crate::sqlite::meta::{log, state};
use crate::sqlite::{Db, ReadConnection, in_snapshot};

const BATCH_BYTES: usize = 4 << 20;

/// The schema that the log gives and the one that the file has, in one snapshot.
pub struct LoggedSchema {
    pub committed: Vec<Object>,
    pub found: Vec<Object>,
}

impl LoggedSchema {
    pub fn findings(&self) -> Vec<String> {
        super::drift::findings(&self.committed, &self.found)
    }
}

impl ReadConnection {
    /// Reads the whole log. None if it is trimmed, or if the database had tables before its first commit.
    pub fn logged_schema(&self) -> Result<Option<LoggedSchema>> {
        let db = self.db;
        in_snapshot(db, || {
            if log::oldest(db)? != Some(Version(1)) {
                return Ok(None);
            }
            let Some(committed) = outcome(logged_steps(db)?) else { return Ok(None) };
            let is_logged = |name: &String| committed.iter().any(|object| object.name == *name);
            let is_complete = state::table_names(db)?.iter().all(is_logged);
            let found = super::entries(db)?.into_iter().map(|entry| entry.object).collect();
            Ok(is_complete.then_some(LoggedSchema { committed, found }))
        })
    }
}

fn logged_steps(db: Db) -> Result<Vec<SchemaStep>> {
    let mut steps = Vec::new();
    let mut version = Version(0);
    loop {
        let commits = log::after(db, version, BATCH_BYTES)?;
        let Some(last) = commits.last() else { return Ok(steps) };
        version = last.version();
        for commit in &commits {
            let mut reader = BodyReader::default();
            let mut read = |body: &[u8]| -> Result<()> {
                let mut decoder = Decoder(body);
                while let Some(change) = reader.next(&mut decoder)? {
                    if let Change::Schema(step) = change {
                        steps.push(step);
                    }
                }
                Ok(())
            };
            if commit.parts() == 0 {
                read(commit.body())?;
            } else {
                each_part(commit, &mut |it, index| log::part(db, it.version(), index), read)?;
            }
        }
    }
}

/// The schema after `steps`. None if one of them needs an object that no earlier step has created.
fn outcome(steps: Vec<SchemaStep>) -> Option<Vec<Object>> {
    let mut schema = Vec::new();
    for step in steps {
        match step {
            SchemaStep::Create(object) => schema.push(object),
            // Another program may have created it, and a trigger may have gone with its view.
            SchemaStep::Drop(gone)
                if matches!(gone.kind, ObjectKind::Index | ObjectKind::Trigger) =>
            {
                schema.retain(|other| other.kind != gone.kind || other.name != gone.name);
            }
            SchemaStep::Drop(gone) => {
                if !schema.contains(&gone) {
                    return None;
                }
                schema.retain(|other| *other != gone && !is_dropped_with(&gone, other));
            }
            SchemaStep::Alter { objects, .. } => {
                for (was, is) in objects {
                    *schema.iter_mut().find(|object| **object == was)? = is;
                }
            }
        }
    }
    Some(schema)
}
