//! `demo mirror`: this process is an application on plain SQLite, and three other processes replicate its file.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use rusqlite::{Connection, ErrorCode, OpenFlags};
use syncline_api::client::DatabaseStatus;
use syncline_base::quoting;

use super::super::arguments::DemoArgs;
use super::super::exit::{Exit, Failure, Outcome};
use super::super::output::{print, print_line};
use super::flights::{self, sqlite_failed};
use super::leader::{invitation, render, step};
use super::nodes::{DATABASE_FILE, Nodes, REPLICA_FILE, new_folder};

const MIRROR: usize = 0;
const LONGEST_PAUSE: Duration = Duration::from_secs(4);
const STEPS: u32 = 4;
const BETWEEN_WRITES: Duration = Duration::from_millis(40);

const MIGRATION: &str = "ALTER TABLE sightings ADD COLUMN remark TEXT; \
                         CREATE INDEX sightings_by_airport ON sightings (airport)";

/// Its answer changes with the trickle's writes, and with the migration.
const SUMMARY: &str = "SELECT format('%d sightings in %d columns; temperatures sum to %.2f', \
    (SELECT count(*) FROM sightings), (SELECT count(*) FROM pragma_table_info('sightings')), \
    (SELECT total(temp) FROM weather))";

struct MirrorDemo {
    application: Connection,
    /// Reads the `copy_file` of the follower `b`.
    replica: Connection,
    nodes: Nodes,
    folder: PathBuf,
    traffic: bool,
    writes: usize,
}

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let length = arguments.duration.unwrap_or(Duration::MAX);
    let pause = LONGEST_PAUSE.min(length / STEPS);
    step(
        "1. An application writes its own SQLite file: syncline serve --mirror flights.db",
        "This process is the application, and uses plain SQLite. The mirror turns its changes\n\
         into commits for b and c. b keeps its copy in replica.db, which plain SQLite reads.",
    )?;
    let mut demo = MirrorDemo::start(arguments).await?;
    let begin = Instant::now();
    demo.write_for(pause).await?;
    demo.show_when_equal().await?;
    demo.outage(pause).await?;
    demo.invite(length.saturating_sub(begin.elapsed()))?;
    demo.write_for(length.saturating_sub(begin.elapsed())).await?;
    demo.show_when_equal().await?;
    print_line("all copies are equal")?;
    Ok(Exit::Yes)
}

impl MirrorDemo {
    async fn start(arguments: &DemoArgs) -> Result<MirrorDemo, Failure> {
        let temporary = new_folder()?;
        let folder = temporary.path().to_owned();
        let application = Connection::open(folder.join(DATABASE_FILE)).map_err(sqlite_failed)?;
        application.execute_batch("PRAGMA journal_mode = WAL").map_err(sqlite_failed)?;
        print_line(format_args!("the application has {} rows", flights::load_into(&application)?))?;
        let nodes = Nodes::start_in(temporary, arguments.port, arguments.preset).await?;
        let replica = Connection::open_with_flags(
            folder.join(REPLICA_FILE),
            OpenFlags::SQLITE_OPEN_READ_ONLY,
        )
        .map_err(sqlite_failed)?;
        let traffic = !arguments.no_traffic;
        Ok(MirrorDemo { application, replica, nodes, folder, traffic, writes: 0 })
    }

    async fn outage(&mut self, length: Duration) -> Result<(), Failure> {
        step(
            "2. The mirror is killed (SIGKILL)",
            "The application does not notice. It runs a migration, goes on writing, and\n\
             truncates its WAL. Replication is asynchronous: no copy has these writes.",
        )?;
        self.nodes.all[MIRROR].kill();
        self.application.execute_batch(MIGRATION).map_err(sqlite_failed)?;
        self.write_for(length).await?;
        self.application.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").map_err(sqlite_failed)?;
        self.show_files()?;
        step(
            "3. The mirror restarts",
            "It compares the file with its copy, and ships the difference as one commit.",
        )?;
        self.nodes.all[MIRROR].start()?;
        self.show_when_equal().await
    }

    fn invite(&self, left: Duration) -> Result<(), Failure> {
        let quoted_folder = quoting::command("{}", &[&quoting::path(&self.folder)]);
        let admin = &self.nodes.all[MIRROR].admin_url;
        let text = format!(
            "sqlite3 -cmd '.timeout 1000' {quoted_folder}/{DATABASE_FILE} \"INSERT INTO airlines VALUES ('ZZ', 'Mine')\"\n\
             sqlite3 -readonly {quoted_folder}/{REPLICA_FILE} 'SELECT * FROM airlines'\n\
             syncline status {admin}\n{admin}/ in a browser"
        );
        step("4. Try it yourself", &invitation(left, &text))
    }

    async fn write_for(&mut self, length: Duration) -> Result<(), Failure> {
        let begin = Instant::now();
        while begin.elapsed() < length {
            if self.traffic {
                match self.application.execute_batch(flights::trickle_sql(self.writes)) {
                    Ok(()) => self.writes += 1,
                    // The user has a transaction open.
                    Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => {}
                    Err(error) => return Err(sqlite_failed(error)),
                }
            }
            tokio::time::sleep(BETWEEN_WRITES).await;
        }
        Ok(())
    }

    async fn show_when_equal(&self) -> Result<(), Failure> {
        let has_arrived = |_: &[Option<DatabaseStatus>]| {
            summary(&self.replica).ok() == summary(&self.application).ok()
        };
        self.nodes.wait_until("the replica does NOT equal the file", has_arrived).await?;
        let are_equal = |seen: &[Option<DatabaseStatus>]| {
            let copy = |node: usize| seen[node].as_ref().map(|db| (&db.position, &db.digest));
            (0..seen.len()).all(|node| copy(node).is_some() && copy(node) == copy(MIRROR))
        };
        let seen = self.nodes.wait_until("the copies are NOT equal", are_equal).await?;
        print(&render(&self.nodes.all, &seen))?;
        self.show_files()
    }

    fn show_files(&self) -> Result<(), Failure> {
        print_line(format_args!("{DATABASE_FILE}: {}", summary(&self.application)?))?;
        Ok(print_line(format_args!("{REPLICA_FILE}: {}", summary(&self.replica)?))?)
    }
}

fn summary(file: &Connection) -> Result<String, Failure> {
    file.query_row(SUMMARY, [], |row| row.get(0)).map_err(sqlite_failed)
}
