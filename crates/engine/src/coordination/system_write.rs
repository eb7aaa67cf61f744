//! Writes and reads the tables behind locks and spanning transactions.

use std::sync::{Arc, Mutex};

use syncline_base::change::{Position, Value};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;

use crate::database::Database;
use crate::database::session::{RequestOptions, Session};
use crate::sql::program::StepOutcome;
use crate::state::commit_kind::CommitKind;
use crate::state::lock;
use crate::write::job::{Schedule, SystemWrite};
use crate::write::prepared::PreparedRow;
use crate::write::run::Runner;

pub(crate) struct SystemCall {
    pub kind: CommitKind,
    pub session: Session,
    pub schedule: Schedule,
    pub options: RequestOptions,
    /// What an idempotency key in `options` stands for.
    pub description: String,
}

pub(crate) enum SystemOutcome<T> {
    Ran(T),
    /// The stored answer of an idempotency key.
    Repeated(Vec<StepOutcome>),
}

impl Database {
    /// Runs `work` as a transaction at the database's level or above, and at least at `disk`. Returns a position that
    /// includes it.
    pub(crate) async fn system_write<T: Send + 'static>(
        &self,
        SystemCall { kind, session, schedule, mut options, description }: SystemCall,
        work: impl Fn(&mut Runner<'_>) -> Result<T> + Send + Sync + 'static,
    ) -> Result<(SystemOutcome<T>, Position)> {
        let asked = options.acknowledge.map_or(Level::Disk, |level| level.max(Level::Disk));
        let policy = self.policy();
        options.acknowledge = Some(self.stricter(asked, policy)).filter(|level| *level != policy);

        let result = Arc::new(Mutex::new(None));
        let slot = result.clone();
        let work = Box::new(move |runner: &mut Runner<'_>| {
            work(runner).map(|value| *lock(&slot) = Some((value, runner.leader.store().position())))
        });
        let mut outcome = session
            .write_system(SystemWrite { kind, schedule, work }, &description, &options)
            .await?;
        match (outcome.steps.pop(), lock(&result).take()) {
            (Some(StepOutcome::Failed(error)), _) => Err(error),
            (_, Some((value, before))) => {
                Ok((SystemOutcome::Ran(value), outcome.receipt.unwrap_or(before)))
            }
            (_, None) => Ok((
                SystemOutcome::Repeated(outcome.steps),
                outcome.receipt.unwrap_or_else(|| self.position()),
            )),
        }
    }

    /// The first `columns` of each row; none if the table was never needed. Blocks on storage.
    pub(super) fn system_rows<T>(
        &self,
        select: &str,
        columns: usize,
        parse: fn(&[Value]) -> Option<T>,
    ) -> Result<Vec<T>> {
        let mut rows = Vec::new();
        let read = self.with_reader(|reader| {
            reader.query(select, &[], |row| {
                rows.extend(parse(
                    &(0..columns)
                        .map(|column| Ok(row.get(column)?.to_owned()))
                        .collect::<Result<Vec<_>>>()?,
                ));
                Ok(())
            })
        });
        read.or_else(
            |error| if error.code() == codes::SQL_PARSE_ERROR { Ok(()) } else { Err(error) },
        )
        .map(|()| rows)
    }

    /// Blocks on storage.
    pub fn prepared(&self) -> Result<Option<PreparedRow>> {
        Ok(self.system_rows(PreparedRow::SELECT, 5, PreparedRow::of)?.pop())
    }
}
