//! Makes a scratch copy a plain SQLite file. A mirror's copy becomes the application's file again.

use std::path::{Path, PathBuf};

use rusqlite::Connection;
use syncline_base::change::layout::SYSTEM_TABLES;
use syncline_base::change::{Position, quoted};
use syncline_base::error::Result;

use super::left_out::{self, Inexact};
use super::mirror::invalid_text;
use super::mirror::original::OriginalFile;
use super::raw::Db;
use super::{SqliteStore, connection, vacuum};
use crate::disk::{NativeDisk, beside};

const PRIVATE_MODE: u32 = 0o600;

/// A closed file in the scratch folder that is not synced yet.
pub struct PlainFile {
    pub path: PathBuf,
    /// The permissions that the file should get.
    pub mode: u32,
    /// The position of its rows, if the file came from a mirror.
    pub mirrored: Option<Position>,
    pub inexact: Inexact,
}

impl SqliteStore {
    pub fn into_plain_file(self) -> Result<PlainFile> {
        let mut plain = PlainFile {
            path: self.path.clone(),
            mode: PRIVATE_MODE,
            mirrored: self.was_mirrored().then_some(self.position),
            inexact: Inexact::default(),
        };
        self.close_without_log()?;
        let file = open(&plain.path)?;
        if plain.mirrored.is_some() {
            plain.restore_original(file)?;
        } else {
            drop_own_tables(Db::of(&file))?;
        }
        Ok(plain)
    }
}

impl PlainFile {
    fn restore_original(&mut self, mut file: Connection) -> Result<()> {
        let copy = Db::of(&file);
        let original = OriginalFile::read(copy)?;
        left_out::create_excluded(copy)?;
        let settled = invalid_text::restore(&file)?;
        // A STRICT table cannot hold such texts as blobs, so the copy has a plain table instead.
        let tables: Vec<&str> = settled.iter().map(|(table, _)| table.as_str()).collect();
        left_out::rebuild_plain_tables(copy, &tables)?;
        self.inexact = Inexact::of_file(copy)?;
        self.inexact.objects.retain(|finding| !settled.contains(finding));
        self.mode = original.mode().unwrap_or(PRIVATE_MODE);
        drop_own_tables(copy)?;

        let layout = original.layout_changes(copy)?;
        if !layout.is_empty() {
            let packed = beside(&self.path, "-packed");
            vacuum::repack_into(&open(&packed)?, copy, &self.path, &layout)?;
            file = open(&packed)?;
            // This only frees the space early: the whole scratch folder is removed later.
            let _ = std::fs::remove_file(std::mem::replace(&mut self.path, packed));
        }
        original.write_catalogue(Db::of(&file))?;
        Db::of(&file).execute_batch("PRAGMA journal_mode = WAL")
    }
}

fn open(path: &Path) -> Result<Connection> {
    let file = connection::open_without_journal(&NativeDisk, path)?;
    // Without a journal, a statement that fails could not be undone.
    let settings =
        "PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; PRAGMA temp_store = FILE";
    Db::of(&file).execute_batch(settings)?;
    Ok(file)
}

fn drop_own_tables(file: Db) -> Result<()> {
    let sql =
        "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND name GLOB '_syncline_*'";
    let mut tables = file.query_all(sql, &[], |row| Ok(row.text(0)?.to_owned()))?;
    tables.extend(SYSTEM_TABLES.map(str::to_owned));
    // Stored responses and rejected writes must not stay behind in free pages.
    file.execute_batch("PRAGMA secure_delete = ON; BEGIN")?;
    for table in tables {
        file.execute_batch(&format!("DROP TABLE IF EXISTS {}", quoted(&table)))?;
    }
    file.execute_batch("COMMIT")
}
