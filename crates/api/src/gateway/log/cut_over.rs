//! What `sync --finish` asks of a node: whether any write is still on its way into the log.

use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, net};
use syncline_engine::{Database, Role};

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

/// A position that includes every acknowledged write.
pub(super) fn catch_up(database: &Database) -> Result<Position> {
    ensure_only_writer(database)?;
    match database.mirror_status() {
        Some(_) => net::run_blocking(database.catch_up_for_backup(CATCH_UP_TIMEOUT))?,
        // A leader that is cut off may have been replaced.
        None => net::run_blocking(database.ensure_fresh(Duration::ZERO, None))?,
    }
    database.with_reader(|reader| reader.position())
}

pub(super) fn open_writers(database: &Database) -> Result<Vec<String>> {
    ensure_only_writer(database)?;
    let mut writers = Vec::new();
    if database.resource_usage().writing.count == 0 {
        // A single statement is no open transaction, so wait for one that is running.
        database.write_queue()?.deferred_task(|leader| leader.flush()).wait()?;
    }
    let open = database.resource_usage().writing;
    if open.count > 0 {
        writers.push(format!("a write transaction that began {} s ago", open.oldest.as_secs()));
    }
    if database.prepared()?.is_some() {
        writers.push("a prepared transaction that spans several databases".to_owned());
    }
    if is_source_in_use(database)? {
        writers.push("an application that has the mirrored file open".to_owned());
    }
    Ok(writers)
}

/// A mirror cannot see the application's transactions, so an open file counts as a writer.
fn is_source_in_use(database: &Database) -> Result<bool> {
    if database.options().replication.mirror.is_none() {
        return Ok(false);
    }
    let Some(answer) = net::wait(CATCH_UP_TIMEOUT, database.is_source_in_use()) else {
        let message = "the mirror is still reading its file";
        return Err(Error::invalid(codes::CUT_OVER_INCOMPLETE, message)
            .hint("let the mirror catch up, and run the same command again"));
    };
    answer?.ok_or_else(|| {
        let message = "the mirror cannot take a file lease, so it cannot tell whether the application has stopped";
        Error::invalid(codes::CUT_OVER_INCOMPLETE, message).hint(
            "run the mirror on Linux as the file's owner; or stop the application, run `syncline sync` without \
             --finish, and check B's counters yourself",
        )
    })
}

fn ensure_only_writer(database: &Database) -> Result<()> {
    let name = &database.options().name;
    if database.options().replication.writers.is_some() {
        let message =
            format!("{name} has several writers, and this node cannot vouch for the others");
        return Err(Error::invalid(codes::CUT_OVER_INCOMPLETE, message).hint(
            "stop the clients of all writers, let `sync --log` catch up, and run `syncline diff` between each writer and B",
        ));
    }
    if database.role() != Role::Writer {
        let message = format!("this node follows {name}, so it may lack the newest writes");
        let leader = database.writer_url().unwrap_or_else(|| "see `syncline status`".to_owned());
        return Err(Error::invalid(codes::CUT_OVER_INCOMPLETE, message)
            .hint(format!("run --finish with the leader as A: {leader}")));
    }
    Ok(())
}
