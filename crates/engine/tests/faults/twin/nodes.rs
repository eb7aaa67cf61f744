//! A writer, a reader with its copy in memory and one with its copy on disk: in this process, on a disk in
//! its memory.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use syncline_engine::{BackingPlace, Database, DatabaseOptions, Limits, Role, State, WorkingCopy};
use syncline_store::disk::Disk;
use syncline_store::vfs::MemoryDisk;

use super::compare::Finding;
use super::script::Who;

const FILE: &str = "/main.db";
/// How long a reader may take to follow.
const PATIENCE: Duration = Duration::from_secs(60);
/// After so long, one that says what is wrong is believed.
const SETTLED: Duration = Duration::from_millis(300);

pub struct Nodes {
    pub disk: MemoryDisk,
    backing: BackingPlace,
    writer_copy: WorkingCopy,
    pub writer: Database,
    pub readers: Vec<Database>,
}

impl Nodes {
    /// Over a SQLite file on which plain SQLite has run `before`, or over `server`.
    pub fn open(
        before: &[String],
        server: Option<BackingPlace>,
        writer_copy: WorkingCopy,
    ) -> Result<Nodes, Finding> {
        let disk = MemoryDisk::new();
        if !before.is_empty() {
            let flags = rusqlite::OpenFlags::default();
            let file = rusqlite::Connection::open_with_flags_and_vfs(FILE, flags, disk.vfs());
            let file = file.expect("the disk is empty");
            before.iter().for_each(|sql| file.execute_batch(sql).expect("it is valid"));
        }
        let backing = server.unwrap_or_else(|| BackingPlace::File(FILE.into()));
        let writer = open(writer_options(&disk, &backing, writer_copy))?;
        let readers = open_readers(&disk, &backing)?;
        Ok(Nodes { disk, backing, writer_copy, writer, readers })
    }

    pub fn restart(&mut self, who: Who) -> Result<(), Finding> {
        if who == Who::All {
            // What is frozen cannot be tidied up by those who still have it open.
            let survived = self.disk.kill();
            self.close();
            self.disk = survived;
        }
        if who != Who::Readers {
            self.writer.close();
            self.writer = open(writer_options(&self.disk, &self.backing, self.writer_copy))?;
        }
        if who != Who::Writer {
            self.readers.iter().for_each(Database::close);
            self.readers = open_readers(&self.disk, &self.backing)?;
        }
        Ok(())
    }

    /// The readers lose their copies and load everything again.
    pub fn refill(&mut self) -> Result<(), Finding> {
        self.readers.iter().for_each(Database::close);
        let directories = self.readers.iter().map(|reader| &reader.options().data_dir);
        for directory in directories {
            let files = self.disk.files().into_iter().filter(|file| file.starts_with(directory));
            files.for_each(|file| self.disk.remove(&file).expect("the disk is whole"));
        }
        self.readers = open_readers(&self.disk, &self.backing)?;
        Ok(())
    }

    pub fn all(&self) -> impl Iterator<Item = &Database> {
        std::iter::once(&self.writer).chain(&self.readers)
    }

    fn close(&self) {
        self.readers.iter().for_each(Database::close);
        self.writer.close();
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.close();
    }
}

fn open(options: DatabaseOptions) -> Result<Database, Finding> {
    let node = options.node.clone();
    Database::open(options).map_err(|error| {
        Finding::new(format!("{node} does not start: {}", error.code()), error.to_string())
    })
}

fn options(disk: &MemoryDisk, backing: &BackingPlace, node: &str) -> DatabaseOptions {
    let hour = Duration::from_secs(3600);
    DatabaseOptions {
        node: node.into(),
        data_dir: format!("/{node}").into(),
        backing: backing.clone(),
        disk: Arc::new(disk.clone()),
        // The one before was killed, or is closed.
        take_over: true,
        readers: 1,
        checkpoint_at: 256 << 10,
        mark_every: Duration::from_millis(50),
        check_every: hour,
        full_every: hour,
        limits: Limits {
            statement: Duration::from_secs(2),
            idle_transaction: hour,
            contended_idle_transaction: hour,
            total_transaction: hour,
            response_bytes: usize::MAX,
            response_rows: usize::MAX,
            ..Limits::default()
        },
        ..DatabaseOptions::writer(FILE)
    }
}

fn writer_options(
    disk: &MemoryDisk,
    backing: &BackingPlace,
    working_copy: WorkingCopy,
) -> DatabaseOptions {
    DatabaseOptions { working_copy, ..options(disk, backing, "writer") }
}

fn open_readers(disk: &MemoryDisk, backing: &BackingPlace) -> Result<Vec<Database>, Finding> {
    let copies = [("reader-in-memory", WorkingCopy::Memory), ("reader-on-disk", WorkingCopy::Disk)];
    let reader = |(node, working_copy)| {
        open(DatabaseOptions { role: Role::Reader, working_copy, ..options(disk, backing, node) })
    };
    copies.into_iter().map(reader).collect()
}

/// Waits until a reader has the writer's position, or says why it does not. The writer may still switch the format.
pub fn follow(reader: &Database, writer: &Database) -> Result<(), Finding> {
    let began = Instant::now();
    while reader.position() != writer.position() {
        reader.wake();
        let pause = Duration::from_micros(100);
        let again = Instant::now() + Duration::from_millis(5);
        while reader.position() != writer.position() && Instant::now() < again {
            thread::sleep(pause);
        }
        let waited = began.elapsed();
        if waited > PATIENCE || (waited > SETTLED && is_stuck(reader)) {
            let status = reader.status();
            let kind = format!("{} does not follow: {}", name(reader), status.state.as_str());
            return Err(Finding::because(kind, &status.note));
        }
    }
    Ok(())
}

fn is_stuck(reader: &Database) -> bool {
    matches!(reader.status().state, State::SourceDamaged | State::Failed | State::Stale)
}

fn name(database: &Database) -> &str {
    &database.options().node
}
