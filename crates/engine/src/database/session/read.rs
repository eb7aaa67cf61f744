//! A program's way to the read pool: what it waits for before it runs, and before its answer may leave.

use std::sync::Mutex;
use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::{Control, StatementKind, has_word};

use super::{RequestOptions, Routed, Session, SessionTransaction, in_place};
use crate::database::latest::{Currency, Fate, read_undone};
use crate::database::preset::Demand;
use crate::options::Role;
use crate::read::pool::ReadResult;
use crate::read::row_stream::{Outlet, Sink};
use crate::read::transaction::ReadTransaction;
use crate::sql::lost::Assumed;
use crate::sql::program::{ClassifiedProgram, transaction_aborted};
use crate::sql::read_options::ReadOptions;
use crate::sql::rights::Rights;
use crate::sql::stream::Stream;
use crate::state::task::Presence;

/// How long a statement that is only described waits for a newer schema.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Session {
    pub(super) async fn read(
        &mut self,
        mut program: ClassifiedProgram,
        options: &RequestOptions,
        sink: Option<Box<dyn Sink>>,
    ) -> Result<Routed> {
        let asked = self.read_options(options);
        let is_repeatable = self.open.is_none();
        let is_latest = asked.latest == Some(true) && self.takes_snapshot(&program);

        // Wait until the copy is new enough. An open transaction goes on where its snapshot is, which nothing makes newer.
        if self.open.is_none() {
            self.prepare_read(&program, &asked, options).await?;
        }
        if is_latest && !self.database.is_known_current() {
            let current = Box::pin(self.database.become_current(options.timeout, is_repeatable));
            if current.await? == Currency::Lagging {
                return Err(self.not_writer());
            }
        }

        // Rows of a linearizable read must not leave before followers have confirmed them.
        let is_strict = asked.linearizable || (self.confirms_reads && has_end(&program));
        let unconfirmed =
            (is_strict && self.database.policy() > Level::Disk).then(|| self.database.position());
        let mut sink = sink.filter(|_| unconfirmed.is_none());

        // Run it, and again if a failover has undone what it saw. Each such round takes another epoch.
        let outcome = loop {
            let mut stream = self.stream.clone();
            stream.snapshots = is_latest.then(Vec::new);
            let transaction = self.take_reading();
            let read;
            (program, read) =
                self.read_somewhere(program, stream, transaction, sink.take(), options).await?;
            let open = read.transaction.map(|it| SessionTransaction::Reading(Mutex::new(it)));
            let Some((outcome, mut stream)) = read.ran else {
                self.open = open;
                return Ok(Routed::Elsewhere(program));
            };
            let seen = stream.snapshots.take().unwrap_or_default();
            let error = match self.wait_for_snapshots(&seen, options.timeout).await {
                Ok(Fate::Acknowledged) => {
                    (self.open, self.stream) = (open, stream);
                    break outcome;
                }
                Ok(Fate::Undone) if is_repeatable => continue,
                Ok(Fate::Undone) => read_undone(),
                Err(error) => error,
            };
            if !is_repeatable {
                self.lose_transaction(&program, Assumed::Failure, transaction_aborted);
            }
            return Err(error);
        };

        if let Some(before) = unconfirmed {
            // Naming the level keeps a degraded leader from waiving it.
            let demand = Demand { level: Some(self.database.policy()), timeout: options.timeout };
            let confirmed = Box::pin(self.database.acknowledge_answer(before, demand)).await;
            confirmed.map_err(|error| self.unless_stepping_down(error, is_repeatable))?;
        }
        Ok(Routed::Done(outcome))
    }

    /// Whether the program may look at the database on a new snapshot. `SELECT syncline_read('any')` does not, so it
    /// works at a node that is cut off.
    fn takes_snapshot(&mut self, program: &ClassifiedProgram) -> bool {
        let has_snapshot = match &mut self.open {
            Some(SessionTransaction::Reading(reading)) => in_place(reading).open.snapshot.is_some(),
            _ => false,
        };
        // In a transaction, any first statement takes the snapshot for the later ones.
        let is_in_transaction = self.open.is_some() || program.has_control(|_| true);
        let names_data =
            |sql: &str| ["from", "in", "syncline_position"].iter().any(|word| has_word(sql, word));
        let mut steps = program
            .iter()
            .skip_while(|(_, kind)| has_snapshot && !matches!(kind, StatementKind::Control(_)));
        steps.any(|(step, kind)| match kind {
            StatementKind::Control(_) => false,
            StatementKind::Query => is_in_transaction || names_data(&step.statement.sql),
            _ => Stream::describe_pragma(kind).is_none(),
        })
    }

    async fn wait_for_snapshots(
        &self,
        snapshots: &[Position],
        timeout: Option<Duration>,
    ) -> Result<Fate> {
        for &seen in snapshots {
            if self.database.fate(seen) != Some(Fate::Acknowledged)
                && Box::pin(self.database.wait_for_fate(seen, timeout)).await? == Fate::Undone
            {
                return Ok(Fate::Undone);
            }
        }
        Ok(Fate::Acknowledged)
    }

    async fn read_somewhere(
        &self,
        program: ClassifiedProgram,
        stream: Stream,
        mut transaction: Option<Box<ReadTransaction>>,
        sink: Option<Box<dyn Sink>>,
        options: &RequestOptions,
    ) -> Result<(ClassifiedProgram, ReadResult)> {
        let readers = self.database.readers();
        if self.may_block && sink.is_none() {
            let read = readers.run_here(&program, stream, transaction)?;
            return Ok((program, read));
        }
        let few = sink.is_some();
        if let Some(read) = readers.run_briefly(&program, &stream, &mut transaction, few) {
            return Ok((program, read?));
        }
        let (_waiting, caller) = Presence::new();
        let outlet = sink.map(|sink| self.outlet(sink, options.timeout));
        readers.run(program, stream, transaction, outlet, caller)?.get().await
    }

    fn outlet(&self, sink: Box<dyn Sink>, timeout: Option<Duration>) -> Outlet {
        let database = self.database.clone();
        Outlet {
            sink,
            acknowledgement: Box::new(move |seen| {
                let database = database.clone();
                Box::pin(async move {
                    Ok(database.wait_for_fate(seen, timeout).await? == Fate::Acknowledged)
                })
            }),
        }
    }

    /// The options of the request, or else those of `syncline_read('…')`, or else the database's default.
    pub(super) fn read_options(&self, options: &RequestOptions) -> ReadOptions {
        let of_stream = self.stream.read.as_ref();
        let mut asked = match of_stream {
            Some(asked) if options.read == ReadOptions::default() => asked.clone(),
            _ => options.read.clone(),
        };
        let chosen = asked.latest.or(of_stream.and_then(|asked| asked.latest));
        let is_latest = chosen.unwrap_or(self.database.options().reads_latest);
        // Outside a cluster there are no promises, and only the writer can give that guarantee.
        let is_member = self.database.preset().election.has_quorum();
        asked.linearizable |= is_latest && !is_member;
        asked.latest = Some(is_latest && is_member);
        asked
    }

    async fn prepare_read(
        &mut self,
        program: &ClassifiedProgram,
        asked: &ReadOptions,
        options: &RequestOptions,
    ) -> Result<()> {
        self.database.wait_for_first_follower(options.timeout).await;
        let may_write = self.stream.rights > Rights::Read && program.may_write_later();
        if asked.writer || asked.linearizable || may_write {
            self.admission = Some(self.database.admit(options.timeout).await?);
            if self.database.role() != Role::Writer {
                return Err(self.not_writer());
            }
        }
        let within = options.timeout.unwrap_or(self.database.options().limits.busy_timeout);
        if let Some(receipt) = asked.after {
            self.database.reached(receipt, within).await?;
        }
        if let Some(limit) = asked.max_stale {
            self.database.ensure_fresh(limit, options.timeout).await?;
        }
        if asked.linearizable {
            let order = self.database.preset().order;
            if let Some(caught_up) = order.catch_up_with_source(self.database.shared(), within) {
                caught_up.await?;
            }
            Box::pin(self.database.wait_for_prepared_part(options.timeout)).await?;
            if self.database.policy() <= Level::Disk {
                Box::pin(self.database.confirm_for_read(self.database.write_queue()?)).await?;
            }
        }
        self.database.shared().ensure_source_is_loaded()?;
        if self.confirms_reads {
            Box::pin(self.database.wait_for_prepared_part(options.timeout)).await?;
        }
        Ok(())
    }

    /// A client may prepare a statement right after another node has created its table. A description shows no rows, so
    /// it is given even if this fails.
    pub(super) async fn learn_latest_schema(&self) {
        let is_latest = self.read_options(&RequestOptions::default()).latest == Some(true);
        if is_latest && !self.database.is_known_current() {
            let _ = Box::pin(self.database.become_current(Some(DESCRIBE_TIMEOUT), false)).await;
        }
    }
}

fn has_end(program: &ClassifiedProgram) -> bool {
    program.has_control(|control| matches!(control, Control::Commit | Control::Rollback))
}
