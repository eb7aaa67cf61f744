//! `demo sites`: three shops sync their SQLite files into one central database through a gateway.
//!
//! This process is the shops' application. For everything else, it runs the commands that it prints.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use rusqlite::Connection;
use syncline_base::quoting;

use super::super::arguments::DemoArgs;
use super::super::exit::{Exit, Failure, Outcome};
use super::super::output::{print, print_line};
use super::super::shell::table;
use super::flights::sqlite_failed;
use super::leader::{failed, invitation, step};
use super::nodes::{check_ports, new_folder};

const SITES: [&str; 3] = ["north", "south", "west"];
const CENTRE: &str = "centre";
const START_TIMEOUT: Duration = Duration::from_secs(60);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);
const STEPS: u32 = 4;

const SITE_SCHEMA: &str =
    "PRAGMA journal_mode = WAL; CREATE TABLE orders (id INTEGER PRIMARY KEY, quantity INTEGER)";
const CENTRE_SCHEMA: &str = "PRAGMA journal_mode = WAL; CREATE TABLE orders \
    (site TEXT NOT NULL, id INTEGER NOT NULL, quantity INTEGER CHECK (quantity > 0), PRIMARY KEY (site, id))";
const GATEWAY_CONFIG: &str = "auth.mode = \"tokens\"\nauth.tokens_file = \"tokens\"\n";

struct SitesDemo {
    gateway: Child,
    address: String,
    folder: tempfile::TempDir,
}

impl Drop for SitesDemo {
    fn drop(&mut self) {
        let _ = self.gateway.kill();
        let _ = self.gateway.wait();
    }
}

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let length = arguments.duration.unwrap_or(Duration::MAX);
    let pause = LONGEST_PAUSE.min(length / STEPS);
    let demo = SitesDemo::start(arguments.port).await?;
    let begin = Instant::now();
    demo.first_load().await?;
    tokio::time::sleep(pause).await;
    demo.restore().await?;
    tokio::time::sleep(pause).await;
    demo.refused_row().await?;
    tokio::time::sleep(pause).await;
    demo.corrected_row().await?;
    demo.invite(length.saturating_sub(begin.elapsed()))?;
    tokio::time::sleep(length.saturating_sub(begin.elapsed())).await;
    Ok(Exit::Yes)
}

impl SitesDemo {
    async fn start(port: u16) -> Result<SitesDemo, Failure> {
        check_ports(port)?;
        let folder = new_folder()?;
        let path = folder.path();
        execute(path, CENTRE, CENTRE_SCHEMA)?;
        for site in SITES {
            execute(path, site, SITE_SCHEMA)?;
            let create =
                format!("token create {site} --scope *:write --site site={site} --file tokens");
            fs::write(
                token_file(path, site),
                run(command(path, &create)?, Exit::Yes).await?.stdout,
            )?;
        }
        fs::write(path.join("gateway.toml"), GATEWAY_CONFIG)?;
        let address = format!("127.0.0.1:{port}");
        let log = path.join("gateway.log");
        // The pipe closes however this process ends, so the gateway is never left behind.
        let serve =
            format!("gateway {CENTRE}.db -c gateway.toml --listen {address} --until-stdin-ends");
        let gateway =
            command(path, &serve)?.stdin(Stdio::piped()).stderr(File::create(&log)?).spawn()?;
        let mut demo = SitesDemo { gateway, address, folder };

        let begin = Instant::now();
        while tokio::net::TcpStream::connect(&demo.address).await.is_err() {
            if demo.gateway.try_wait()?.is_some() || begin.elapsed() > START_TIMEOUT {
                return Err(failed(&format!(
                    "the gateway does not start:\n{}",
                    fs::read_to_string(log)?
                )));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(demo)
    }

    async fn first_load(&self) -> Result<(), Failure> {
        step(
            "1. Three shops sync their orders into one table",
            "Each shop numbers its orders from 1. The centre's column `site` keeps them apart,\n\
             and the gateway limits each shop's token to that shop's rows.",
        )?;
        for (site, orders) in SITES.into_iter().zip([300, 200, 100]) {
            self.add_orders(site, orders)?;
            self.sync(site, Exit::Yes).await?;
        }
        self.compare_rows()
    }

    async fn restore(&self) -> Result<(), Failure> {
        step(
            "2. south restores a backup",
            "After the backup, south adds 10 orders, changes 5 and deletes 2. The restore undoes\n\
             that, and the next sync undoes it at the centre. The other shops keep their rows.",
        )?;
        let folder = self.folder.path();
        // No connection is open, so the file is the whole database.
        fs::copy(folder.join("south.db"), folder.join("south.backup"))?;
        self.add_orders("south", 10)?;
        execute(
            folder,
            "south",
            "UPDATE orders SET quantity = 50 WHERE id <= 5; DELETE FROM orders WHERE id IN (6, 7)",
        )?;
        self.sync("south", Exit::Yes).await?;
        print_line("$ cp south.backup south.db")?;
        fs::copy(folder.join("south.backup"), folder.join("south.db"))?;
        self.sync("south", Exit::Yes).await?;
        self.compare_rows()
    }

    async fn refused_row(&self) -> Result<(), Failure> {
        step(
            "3. The centre refuses a row",
            "west adds two orders, and one violates the centre's CHECK (quantity > 0).\n\
             That row is held and reported, and the other one arrives.",
        )?;
        execute(self.folder.path(), "west", "INSERT INTO orders VALUES (101, -3), (102, 4)")?;
        self.sync("west", Exit::No).await?;
        self.list_sites(Exit::No).await
    }

    async fn corrected_row(&self) -> Result<(), Failure> {
        step("4. west corrects the row", "A held row is retried when it changes.")?;
        execute(self.folder.path(), "west", "UPDATE orders SET quantity = 3 WHERE id = 101")?;
        self.sync("west", Exit::Yes).await?;
        self.list_sites(Exit::Yes).await?;
        self.compare_rows()
    }

    fn invite(&self, left: Duration) -> Result<(), Failure> {
        let text = format!(
            "{}\nsqlite3 north.db 'DELETE FROM orders WHERE id = 1'\n\
             SYNCLINE_TOKEN_FILE=north.token syncline {}\n\
             sqlite3 {CENTRE}.db 'SELECT * FROM orders WHERE id = 1'",
            quoting::command("cd {}", &[&quoting::path(self.folder.path())]),
            self.sync_arguments("north")
        );
        step("5. Try it yourself", &invitation(left, &text))
    }

    fn add_orders(&self, site: &str, count: u32) -> Result<(), Failure> {
        let insert = format!(
            "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count}) \
             INSERT INTO orders (quantity) SELECT 1 + (i + {count}) % 9 FROM n"
        );
        execute(self.folder.path(), site, &insert)
    }

    fn sync_arguments(&self, site: &str) -> String {
        format!("sync {site}.db http://{} --site site={site}", self.address)
    }

    async fn sync(&self, site: &str, expected: Exit) -> Result<(), Failure> {
        let mut sync = command(self.folder.path(), &self.sync_arguments(site))?;
        sync.env("SYNCLINE_TOKEN_FILE", token_file(self.folder.path(), site));
        run_and_print(sync, expected).await
    }

    async fn list_sites(&self, expected: Exit) -> Result<(), Failure> {
        run_and_print(command(self.folder.path(), &format!("sites {CENTRE}.db"))?, expected).await
    }

    /// Compares each site's rows with the centre's, using plain SQLite.
    fn compare_rows(&self) -> Result<(), Failure> {
        let folder = self.folder.path();
        let mut lines = Vec::new();
        for site in SITES {
            let own = orders(folder, site, "true").map_err(sqlite_failed)?;
            let central =
                orders(folder, CENTRE, &format!("site = '{site}'")).map_err(sqlite_failed)?;
            if own != central {
                return Err(failed(&format!("the rows of {site} are NOT equal at the centre")));
            }
            lines.push(vec![site.to_owned(), own.len().to_string(), central.len().to_string()]);
        }
        print(&table::align(&["SITE", "ORDERS", "AT THE CENTRE"], &lines))?;
        Ok(print_line("the rows of all sites are equal")?)
    }
}

fn token_file(folder: &Path, site: &str) -> PathBuf {
    folder.join(format!("{site}.token"))
}

fn open(folder: &Path, name: &str) -> rusqlite::Result<Connection> {
    Connection::open(folder.join(format!("{name}.db")))
}

fn execute(folder: &Path, name: &str, sql: &str) -> Result<(), Failure> {
    open(folder, name).and_then(|database| database.execute_batch(sql)).map_err(sqlite_failed)
}

fn orders(folder: &Path, name: &str, condition: &str) -> rusqlite::Result<Vec<(i64, i64)>> {
    let select = format!("SELECT id, quantity FROM orders WHERE {condition} ORDER BY id");
    open(folder, name)?.prepare(&select)?.query_map([], |row| row.try_into())?.collect()
}

/// This program, without the user's own Syncline settings and tokens.
fn command(folder: &Path, arguments: &str) -> Result<Command, Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments.split(' ')).current_dir(folder);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("SYNCLINE_") {
            command.env_remove(name);
        }
    }
    Ok(command)
}

async fn run(mut command: Command, expected: Exit) -> Result<Output, Failure> {
    let finished = tokio::task::spawn_blocking(move || command.output()).await;
    let output = finished.map_err(std::io::Error::other)??;
    if output.status.code() != Some(expected as i32) {
        let text = [output.stdout, output.stderr].concat();
        return Err(failed(&format!(
            "a command ended with {}:\n{}",
            output.status,
            String::from_utf8_lossy(&text)
        )));
    }
    Ok(output)
}

async fn run_and_print(command: Command, expected: Exit) -> Result<(), Failure> {
    let arguments: Vec<_> = command.get_args().map(|argument| argument.to_string_lossy()).collect();
    print_line(format_args!("$ syncline {}", arguments.join(" ")))?;
    let output = run(command, expected).await?;
    Ok(print_line(String::from_utf8_lossy(&output.stdout))?)
}
