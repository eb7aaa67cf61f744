//! A MySQL session with blocking calls.
//!
//! A read-only session is declared so to the server, which then refuses every write. The next request reopens a lost
//! connection, except within a snapshot, which is lost with it.
//!
//! An abandoned result is killed from a second connection. Draining it might take hours, and dropping the connection
//! would end the snapshot.
//!
//! Left out: pools.

use std::sync::Arc;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row as SqlRow, Value as Sql};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::mysql::MysqlPlace;
use syncline_base::net::rate::RateLimit;
use syncline_base::net::wait;

use super::activity::ActivityProbe;
use super::declared::quoted;
use super::failure::{failed, not_reached, unreachable_at};
use super::settings;
use crate::endpoint::sqlite::Access;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ServerInfo {
    pub is_maria: bool,
    pub version: (u16, u16, u16),
    /// The largest statement that it takes, in bytes.
    pub packet: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Snapshot {
    None,
    Open,
    /// The snapshot was lost with the connection.
    Lost,
}

pub(super) struct MysqlSession {
    place: MysqlPlace,
    access: Access,
    connection: Option<Conn>,
    probe: Arc<ActivityProbe>,
    snapshot: Snapshot,
    server: ServerInfo,
    /// The SET statement with the session's variables.
    settings: String,
    /// The driver owns the socket, so the limit applies to the statements and rows that pass through here.
    pub rate: RateLimit,
    /// A watch forbids reconnecting, because a new connection might reach another server than its log comes from.
    pub may_reconnect: bool,
}

impl MysqlSession {
    pub fn open(place: MysqlPlace, access: Access) -> Result<MysqlSession> {
        let server = ServerInfo { is_maria: false, version: (0, 0, 0), packet: 0 };
        let mut session = MysqlSession {
            probe: Arc::new(ActivityProbe {
                place: place.clone(),
                connection_id: 0,
                is_direct: false,
            }),
            place,
            access,
            connection: None,
            snapshot: Snapshot::None,
            rate: RateLimit::default(),
            may_reconnect: true,
            server,
            settings: String::new(),
        };
        session.connect()?;
        Ok(session)
    }

    pub fn server(&self) -> ServerInfo {
        self.server
    }

    pub fn place(&self) -> &MysqlPlace {
        &self.place
    }

    pub fn settings(&self) -> &str {
        &self.settings
    }

    fn connect(&mut self) -> Result<()> {
        if !self.may_reconnect {
            return Err(unreachable_at(&self.place.to_string(), "the connection was lost"));
        }
        let mut connection = dial(&self.place)?;
        let prepared = wait(self.place.limit(), async {
            self.settings = settings::apply(&mut connection).await?;
            // `init_connect` may have chosen another database.
            let database = self.place.options().db_name().expect("the URL names one");
            connection.query_drop(format!("USE {}", quoted(database))).await?;
            let mode = if self.access == Access::Read { ", READ ONLY" } else { "" };
            let level = format!("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ{mode}");
            connection.query_drop(level).await?;
            let asked = "SELECT VERSION(), @@max_allowed_packet, CONNECTION_ID()";
            connection.query_first::<(String, u64, u64), _>(asked).await
        });
        let answer = prepared.ok_or_else(|| login_timed_out(&self.place))?;
        let (version, packet, id) = answer.map_err(failed)?.expect("it is one row");
        let (place, connection_id) = (self.place.clone(), connection.id());
        self.probe = Arc::new(ActivityProbe {
            place,
            connection_id,
            is_direct: id == u64::from(connection_id),
        });
        self.server = ServerInfo {
            is_maria: version.contains("MariaDB"),
            version: connection.server_version(),
            packet: usize::try_from(packet).unwrap_or(usize::MAX),
        };
        self.connection = Some(connection);
        Ok(())
    }

    /// The connection, recreated if it was lost.
    fn connected(&mut self) -> Result<(&mut Conn, Arc<ActivityProbe>)> {
        if self.snapshot == Snapshot::Lost {
            let what = "the connection was lost, and the snapshot with it";
            return Err(Error::unavailable(codes::ENDPOINT_LOST, what)
                .hint("begin again: what was read so far belongs to the old snapshot"));
        }
        if self.connection.is_none() {
            self.connect()?;
        }
        Ok((self.connection.as_mut().expect("it was just made"), self.probe.clone()))
    }

    fn lose(&mut self) {
        self.connection = None;
        if self.snapshot == Snapshot::Open {
            self.snapshot = Snapshot::Lost;
        }
    }

    /// Maps the result, and drops the connection if it is unusable.
    fn settled<T>(&mut self, answer: Option<mysql_async::Result<T>>) -> Result<T> {
        match answer {
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => {
                if error.is_fatal() {
                    self.lose();
                }
                Err(failed(error))
            }
            None => {
                self.lose();
                Err(silent(&self.place))
            }
        }
    }

    /// Makes a request with a single response.
    pub fn ask<T>(
        &mut self,
        question: impl AsyncFnOnce(&mut Conn) -> mysql_async::Result<T>,
    ) -> Result<T> {
        let (connection, probe) = self.connected()?;
        let answer = probe.wait(question(connection));
        self.settled(answer)
    }

    /// Runs a statement without parameters, unprepared.
    pub fn run(&mut self, sql: &str) -> Result<()> {
        self.rate.pace(sql.len());
        self.ask(async |connection| connection.query_drop(sql).await)
    }

    /// Runs a statement; gives how many rows it found.
    pub fn execute(&mut self, sql: &str, arguments: Vec<Sql>) -> Result<u64> {
        self.rate.pace(sql.len() + wire_size(&arguments));
        self.ask(async |connection| {
            connection.exec_drop(sql, arguments).await?;
            Ok(connection.affected_rows())
        })
    }

    /// What the server's catalogue says, as text.
    pub fn texts(&mut self, sql: &str, arguments: &[&str]) -> Result<Vec<Vec<Option<String>>>> {
        let arguments: Vec<Sql> = arguments.iter().map(|text| Sql::from(*text)).collect();
        let mut rows = Vec::new();
        self.stream(sql, arguments, &mut |row| {
            let text = |i| row.as_ref(i).and_then(as_text);
            rows.push((0..row.len()).map(text).collect());
            Ok(())
        })?;
        Ok(rows)
    }

    /// Like [`Self::texts`], for a statement that cannot be prepared.
    pub fn show(&mut self, sql: &str) -> Result<Vec<Vec<Option<String>>>> {
        let rows: Vec<SqlRow> = self.ask(async |connection| connection.query(sql).await)?;
        Ok(rows.into_iter().map(|row| row.unwrap().iter().map(as_text).collect()).collect())
    }

    /// Gives the rows of a result one after another.
    pub fn stream(
        &mut self,
        sql: &str,
        arguments: Vec<Sql>,
        each: &mut dyn FnMut(&SqlRow) -> Result<()>,
    ) -> Result<()> {
        self.rate.pace(sql.len() + wire_size(&arguments));
        let arguments = match arguments.is_empty() {
            true => mysql_async::Params::Empty,
            false => mysql_async::Params::Positional(arguments),
        };
        let rate = self.rate.clone();
        let (connection, probe) = self.connected()?;
        let mut result = match probe.wait(connection.exec_iter(sql, arguments)) {
            Some(Ok(result)) => result,
            Some(Err(error)) => return self.settled(Some(Err(error))),
            None => return self.settled(None),
        };
        loop {
            match probe.wait(result.next()) {
                Some(Ok(None)) => return Ok(()),
                Some(Ok(Some(row))) => {
                    rate.pace(wire_size((0..row.len()).filter_map(|i| row.as_ref(i))));
                    if let Err(error) = each(&row) {
                        drop(result);
                        self.abandon();
                        return Err(error);
                    }
                }
                other => {
                    drop(result);
                    return self.settled(other.map(|answer| answer.map(|_| ())));
                }
            }
        }
    }

    /// Streams a SELECT with an untrusted filter, which `probe` validates. It runs in a read-only transaction, whose
    /// mode cannot change once it has begun.
    pub fn stream_guarded(
        &mut self,
        probe: &str,
        sql: &str,
        arguments: Vec<Sql>,
        each: &mut dyn FnMut(&SqlRow) -> Result<()>,
    ) -> Result<()> {
        let alone = self.snapshot == Snapshot::None;
        if alone {
            self.begin()?;
        }
        let done = self.prepare(probe).and_then(|()| self.stream(sql, arguments, each));
        let ended = if alone { self.end() } else { Ok(()) };
        done.and(ended)
    }

    /// Has the server look at a statement, and not run it.
    fn prepare(&mut self, sql: &str) -> Result<()> {
        self.ask(async |connection| {
            let prepared = connection.prep(sql).await?;
            connection.close(prepared).await
        })
    }

    /// Ends a result that is read no further.
    fn abandon(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        let kill = format!("KILL QUERY {}", connection.id());
        let is_killed = dial(&self.place).is_ok_and(|mut other| {
            let killed = wait(self.place.limit(), async {
                other.query_drop(kill).await?;
                other.disconnect().await
            });
            matches!(killed, Some(Ok(())))
        });
        // What is already on its way is read, and then the error that ended it. The next answer is our own.
        let is_clean = is_killed
            && wait(self.place.limit(), async {
                let _ = connection.query_drop("DO 0").await;
                connection.query_drop("DO 0").await
            })
            .is_some_and(|answer| answer.is_ok());
        if !is_clean {
            self.lose();
        }
    }

    /// Begins a snapshot of all InnoDB tables.
    pub fn begin(&mut self) -> Result<()> {
        self.end()?;
        self.run("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")?;
        self.snapshot = Snapshot::Open;
        Ok(())
    }

    /// Begins a snapshot that waits for locks as briefly as the server allows. If this process stalls, the server ends
    /// the session, so that the snapshot's own locks cannot block DDL for long.
    pub fn begin_yielding(&mut self) -> Result<()> {
        self.end()?;
        let lock_wait = if self.server.is_maria { 0 } else { 1 };
        self.run(&format!(
            "SET lock_wait_timeout = {lock_wait}, wait_timeout = 30, net_write_timeout = 30; \
             START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY"
        ))?;
        self.snapshot = Snapshot::Open;
        Ok(())
    }

    /// Ends the snapshot of [`Self::begin_yielding`], and restores the timeouts.
    pub fn end_yielding(&mut self) -> Result<()> {
        self.snapshot = Snapshot::None;
        self.run(
            "ROLLBACK; SET lock_wait_timeout = 10, wait_timeout = 86400, net_write_timeout = 86400",
        )
    }

    /// Begins a snapshot at the moment when this SELECT reads its first row.
    pub fn begin_at_read(&mut self, select: &str) -> Result<()> {
        self.end()?;
        self.run("START TRANSACTION READ ONLY")?;
        self.snapshot = Snapshot::Open;
        self.run(select).inspect_err(|_| drop(self.end()))
    }

    pub fn end(&mut self) -> Result<()> {
        match std::mem::replace(&mut self.snapshot, Snapshot::None) {
            Snapshot::Open => self.run("ROLLBACK"),
            Snapshot::None | Snapshot::Lost => Ok(()),
        }
    }

    pub fn unchecked<T>(&mut self, work: impl FnOnce(&mut MysqlSession) -> Result<T>) -> Result<T> {
        self.run("SET foreign_key_checks = 0")?;
        let done = work(self);
        // A connection without the checks must never be used again.
        self.run("SET foreign_key_checks = 1").inspect_err(|_| self.lose())?;
        done
    }

    /// Waits only one second for a lock, which is MySQL's minimum.
    pub fn with_short_lock_waits<T>(
        &mut self,
        work: impl FnOnce(&mut MysqlSession) -> Result<T>,
    ) -> Result<T> {
        self.run("SET innodb_lock_wait_timeout = 1, lock_wait_timeout = 1")?;
        let done = work(self);
        if self.run("SET innodb_lock_wait_timeout = 10, lock_wait_timeout = 10").is_err() {
            self.lose();
        }
        done
    }

    /// Does all of this in one transaction, or nothing.
    pub fn transaction<T>(
        &mut self,
        work: impl FnOnce(&mut MysqlSession) -> Result<T>,
    ) -> Result<T> {
        self.run("START TRANSACTION")?;
        // Do not reconnect in the middle: the rest would run outside the transaction.
        self.snapshot = Snapshot::Open;
        let done = work(self).and_then(|done| self.run("COMMIT").map(|()| done));
        if done.is_err() && self.snapshot == Snapshot::Open {
            // If it fails, the connection is gone, and the transaction with it.
            let _ = self.run("ROLLBACK");
        }
        self.snapshot = Snapshot::None;
        done
    }
}

impl Drop for MysqlSession {
    fn drop(&mut self) {
        if let Some(mut connection) = self.connection.take() {
            wait(CLOSE_TIMEOUT, async {
                // A proxy may hand the server's session to its next client, who must not inherit our variables.
                connection.reset().await?;
                connection.disconnect().await
            });
        }
    }
}

fn dial(place: &MysqlPlace) -> Result<Conn> {
    let answer = wait(place.limit(), place.connect()).ok_or_else(|| login_timed_out(place))?;
    answer.map_err(|error| not_reached(&place.to_string(), error))
}

fn login_timed_out(place: &MysqlPlace) -> Error {
    unreachable_at(&place.to_string(), &format!("it does not answer within {:?}", place.limit()))
}

fn silent(place: &MysqlPlace) -> Error {
    unreachable_at(&place.to_string(), "it does not answer")
}

/// About how many bytes a packet with these values takes.
fn wire_size<'a>(values: impl IntoIterator<Item = &'a Sql>) -> usize {
    const PACKET_OVERHEAD: usize = 6;
    PACKET_OVERHEAD + values.into_iter().map(|value| value.bin_len() as usize).sum::<usize>()
}

fn as_text(value: &Sql) -> Option<String> {
    match value {
        Sql::NULL => None,
        Sql::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        Sql::Int(i) => Some(i.to_string()),
        Sql::UInt(u) => Some(u.to_string()),
        other => Some(format!("{other:?}")),
    }
}
