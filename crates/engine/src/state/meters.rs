//! Metric handles, looked up once for each database.
//!
//! Looking a metric up costs more than a point read may (its labels are hashed, and a shard of a map is
//! locked); counting in one that was looked up is an addition. Only failures are looked up as they happen:
//! their codes are known when they come.

use metrics::{Counter, Histogram};
use syncline_base::error::{Error, Result};
use syncline_base::{codes, pacing};

use crate::sql::program::{Outcome, StepOutcome};

/// The handles of one database.
pub(crate) struct Meters {
    database: String,
    statements: Counter,
    pub commit_seconds: Histogram,
    pub group_size: Histogram,
    pub sync_seconds: Histogram,
    pub conflicts: Counter,
    pub repeated_statements: Counter,
    pub writer_held_seconds: Histogram,
}

impl Meters {
    pub fn new(database: &str) -> Meters {
        let name = database.to_owned();
        Meters {
            statements: metrics::counter!("syncline_statements_total", "database" => name.clone()),
            commit_seconds: metrics::histogram!("syncline_commit_seconds", "database" => name.clone()),
            group_size: metrics::histogram!("syncline_group_size", "database" => name.clone()),
            sync_seconds: metrics::histogram!("syncline_sync_seconds", "database" => name.clone()),
            conflicts: metrics::counter!("syncline_transaction_conflicts_total", "database" => name.clone()),
            repeated_statements: metrics::counter!("syncline_statements_repeated_total", "database" => name.clone()),
            writer_held_seconds: metrics::histogram!("syncline_writer_held_seconds", "database" => name.clone()),
            database: name,
        }
    }

    /// Counts a program. A forwarded one is counted by the writer.
    pub fn ran(&self, ran: &Result<Outcome>) {
        match ran {
            Ok(outcome) => self.steps(&outcome.steps),
            Err(error) if error.code() == codes::NOT_WRITER => {}
            Err(error) => self.failed(error),
        }
    }

    pub fn steps(&self, steps: &[StepOutcome]) {
        pacing::count_request();
        let run = steps.iter().filter(|step| !matches!(step, StepOutcome::Skipped)).count();
        if run > 0 {
            self.statements.increment(run as u64);
        }
        for step in steps {
            if let StepOutcome::Failed(error) = step {
                self.failed(error);
            }
        }
    }

    fn failed(&self, error: &Error) {
        let code = error.extended();
        let database = self.database.clone();
        metrics::counter!("syncline_statement_errors_total", "database" => database, "code" => code)
            .increment(1);
    }
}
