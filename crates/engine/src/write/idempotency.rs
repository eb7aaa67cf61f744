//! `Idempotency-Key`: a write's answer is stored in its commit, so that a retry gets the same answer and has no second
//! effect.
//!
//! Two clients can choose the same key, so the answer is stored with a fingerprint of the caller and the program. The
//! same key with another fingerprint gets `IDEMPOTENCY_KEY_REUSED`. A stored answer without a fingerprint matches any
//! request with its key. A key whose answer has expired gets `IDEMPOTENCY_KEY_EXPIRED`.

use sha2::{Digest, Sha256};
use syncline_base::buffers::Share;
use syncline_base::change::{Decoder, Encoder, RequestId, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::{Arguments, ResultColumn, SqliteStore, StatementResult};

use super::job::{JobEnd, JobResult, TransactionAfter, WriteJob};
use super::leader::Leader;
use crate::sql::program::{Condition, Outcome, Step, StepOutcome};
use crate::sql::rights::Caller;

/// A larger answer is kept without its rows.
const ROWS_KEPT: usize = 64 << 10;

const SKIPPED: u8 = 0;
const DONE: u8 = 1;
/// A failed step is repeated as skipped: its transaction went on and committed.
const FAILED: u8 = 2;
/// Before all steps: the fingerprint.
const FINGERPRINT: u8 = 3;

/// A write with an idempotency key.
#[derive(Debug, Clone)]
pub(crate) struct IdempotentRequest {
    pub id: RequestId,
    /// A hash of the caller and the program.
    fingerprint: [u8; 32],
}

impl IdempotentRequest {
    pub fn of(id: &RequestId, caller: Option<&dyn Caller>, steps: &[Step]) -> IdempotentRequest {
        let mut encoder = Encoder::default();
        encoder.bytes(&caller.map(Caller::identity).unwrap_or_default());
        for step in steps {
            encode_condition(&mut encoder, step.condition.as_ref());
            encoder.bytes(step.statement.sql.as_bytes());
            encode_arguments(&mut encoder, &step.statement.arguments);
        }
        IdempotentRequest { id: id.clone(), fingerprint: Sha256::digest(&encoder.0).into() }
    }
}

fn encode_condition(encoder: &mut Encoder, condition: Option<&Condition>) {
    let mut list = |kind: u8, all: &[Condition]| {
        encoder.u8(kind);
        encoder.varint(all.len() as u64);
        all.iter().for_each(|one| encode_condition(encoder, Some(one)));
    };
    match condition {
        None => encoder.u8(0),
        Some(Condition::Not(not)) => list(1, std::slice::from_ref(not)),
        Some(Condition::And(all)) => list(2, all),
        Some(Condition::Or(any)) => list(3, any),
        Some(Condition::IsAutocommit) => encoder.u8(4),
        Some(Condition::Ok(step)) => {
            encoder.u8(5);
            encoder.varint(*step as u64);
        }
        Some(Condition::Error(step)) => {
            encoder.u8(6);
            encoder.varint(*step as u64);
        }
    }
}

fn encode_arguments(encoder: &mut Encoder, arguments: &Arguments) {
    match arguments {
        Arguments::None => encoder.u8(0),
        Arguments::Positional(values) => {
            encoder.u8(1);
            encoder.varint(values.len() as u64);
            values.iter().for_each(|value| encoder.value(value.as_ref()));
        }
        Arguments::Named(values) => {
            encoder.u8(2);
            encoder.varint(values.len() as u64);
            for (name, value) in values {
                encoder.bytes(name.as_bytes());
                encoder.value(value.as_ref());
            }
        }
    }
}

/// The answers of the steps so far, encoded.
#[derive(Debug, Clone, Default)]
pub(crate) struct StoredAnswers(Vec<u8>);

impl StoredAnswers {
    /// Begins with the request's fingerprint, if it has a key.
    pub fn to(request: Option<&IdempotentRequest>) -> StoredAnswers {
        let mut encoder = Encoder::default();
        if let Some(request) = request {
            encoder.u8(FINGERPRINT);
            encoder.bytes(&request.fingerprint);
        }
        StoredAnswers(encoder.0)
    }

    pub fn push(&mut self, outcome: &StepOutcome) {
        let mut encoder = Encoder(std::mem::take(&mut self.0));
        match outcome {
            StepOutcome::Skipped => encoder.u8(SKIPPED),
            StepOutcome::Failed(_) => encoder.u8(FAILED),
            StepOutcome::Done(result) => encode(&mut encoder, result),
        }
        self.0 = encoder.0;
    }

    /// All of them, with the one that commits.
    pub fn ending_with(&self, last: &StatementResult) -> Vec<u8> {
        let mut encoder = Encoder(self.0.clone());
        encode(&mut encoder, last);
        encoder.0
    }
}

fn encode(encoder: &mut Encoder, result: &StatementResult) {
    encoder.u8(DONE);
    encoder.varint(result.affected);
    encoder.u8(result.last_insert_rowid.is_some().into());
    encoder.zigzag(result.last_insert_rowid.unwrap_or(0));
    encoder.varint(result.columns.len() as u64);
    for column in &result.columns {
        encoder.bytes(column.name.as_bytes());
        encoder.bytes(column.decltype.as_deref().unwrap_or_default().as_bytes());
    }
    let mut rows = Encoder::default();
    for row in &result.rows {
        row.iter().for_each(|value| rows.value(value.as_ref()));
    }
    let keep = rows.0.len() <= ROWS_KEPT;
    encoder.varint(if keep { result.rows.len() as u64 } else { 0 });
    if keep {
        encoder.0.extend_from_slice(&rows.0);
    }
}

/// The stored answer or a refusal, if the job is a retry. A request within an open transaction is none.
pub(crate) fn answered_before(leader: &mut dyn Leader, job: &WriteJob) -> Option<JobEnd> {
    let request = job.options.request.as_ref().filter(|_| job.transaction.is_none())?;
    let (version, response) = match stored_answer(leader.store(), &request.id) {
        Ok(found) => found?,
        Err(error) => return Some(JobEnd::Refused(error)),
    };
    let steps = steps_for(request, &response);
    let ran = steps.and_then(|steps| decode(steps, job.program.steps.len())).and_then(|steps| {
        let receipt = leader.position_at(version)?;
        let mut stream = job.stream.clone();
        stream.receipt = receipt.or(stream.receipt);
        // The first attempt may have asked for more than this one.
        stream.owes_quorum = leader.shared().membership.awaits_quorum(None);
        let outcome = Outcome { steps, receipt, share: Share::default() };
        Ok(JobResult { outcome, stream, transaction: TransactionAfter::None })
    });
    Some(ran.map_or_else(JobEnd::Refused, JobEnd::Ran))
}

/// None if the key is new. Fails if its answer has expired.
fn stored_answer(store: &mut SqliteStore, id: &RequestId) -> Result<Option<(Version, Vec<u8>)>> {
    let found = store.answered(id)?;
    if found.is_none() && store.has_expired(id)? {
        let message =
            "this Idempotency-Key has expired, so an earlier attempt may have been committed";
        return Err(Error::invalid(codes::IDEMPOTENCY_KEY_EXPIRED, message)
            .hint("check whether the write has happened, and otherwise send it with a new key"));
    }
    Ok(found)
}

/// The answers in `kept`, if they are `request`'s own.
fn steps_for<'a>(request: &IdempotentRequest, kept: &'a [u8]) -> Result<&'a [u8]> {
    if kept.first() != Some(&FINGERPRINT) {
        return Ok(kept);
    }
    let mut decoder = Decoder(&kept[1..]);
    match decoder.bytes()? == request.fingerprint {
        true => Ok(decoder.0),
        false => Err(reused()),
    }
}

fn reused() -> Error {
    Error::invalid(
        codes::IDEMPOTENCY_KEY_REUSED,
        "this Idempotency-Key was already used for a different write, or by another caller",
    )
    .hint("use a new sequence number for each write, and a client name that no other client uses")
}

/// Reads kept answers back; steps after the one that committed count as skipped.
pub(crate) fn decode(bytes: &[u8], steps: usize) -> Result<Vec<StepOutcome>> {
    let mut decoder = Decoder(bytes);
    let mut outcomes = Vec::new();
    while !decoder.is_empty() {
        outcomes.push(match decoder.u8()? {
            DONE => StepOutcome::Done(result(&mut decoder)?),
            _ => StepOutcome::Skipped,
        });
    }
    outcomes.resize_with(steps.max(outcomes.len()), || StepOutcome::Skipped);
    Ok(outcomes)
}

fn result(decoder: &mut Decoder<'_>) -> Result<StatementResult> {
    let affected = decoder.varint()?;
    let inserted = decoder.u8()? != 0;
    let rowid = decoder.zigzag()?;
    let mut columns = Vec::new();
    for _ in 0..decoder.varint()? {
        let name = decoder.text()?.to_owned();
        let decltype = decoder.text()?;
        let decltype = (!decltype.is_empty()).then(|| decltype.to_owned());
        columns.push(ResultColumn { name, decltype });
    }
    let mut rows = Vec::new();
    for _ in 0..decoder.varint()? {
        let row = (0..columns.len()).map(|_| Ok(decoder.value()?.to_owned()));
        rows.push(row.collect::<Result<Vec<_>>>()?);
    }
    Ok(StatementResult {
        columns,
        rows,
        affected,
        last_insert_rowid: inserted.then_some(rowid),
        duration: std::time::Duration::ZERO,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Statement;
    use syncline_base::change::Value;

    fn keyed(sql: &str, arguments: Arguments) -> IdempotentRequest {
        let statement = Statement { sql: sql.into(), arguments, want_rows: true };
        let id = RequestId { client: "c".into(), sequence: 1 };
        IdempotentRequest::of(&id, None, &[Step { statement, condition: None }])
    }

    #[test]
    fn an_answer_is_for_the_write_that_it_was_given_to_and_an_old_one_for_any() {
        let insert =
            |value: i64| keyed("INSERT", Arguments::Positional(vec![Value::Integer(value)]));
        let kept = StoredAnswers::to(Some(&insert(1))).ending_with(&StatementResult::default());
        let steps = steps_for(&insert(1), &kept).unwrap();
        assert!(matches!(&decode(steps, 1).unwrap()[..], [StepOutcome::Done(_)]));
        for other in [insert(2), keyed("INSERT", Arguments::None), keyed("DELETE", Arguments::None)]
        {
            assert_eq!(steps_for(&other, &kept).unwrap_err().code(), "IDEMPOTENCY_KEY_REUSED");
        }
        let old = StoredAnswers::default().ending_with(&StatementResult::default());
        assert_eq!(steps_for(&insert(1), &old).unwrap(), old);
    }

    #[test]
    fn answers_come_back_as_they_were_given() {
        let result = StatementResult {
            columns: vec![ResultColumn { name: "a".into(), decltype: Some("INT".into()) }],
            rows: vec![vec![Value::Integer(-1)], vec![Value::Text("x".into())]],
            affected: 2,
            last_insert_rowid: Some(-9),
            ..StatementResult::default()
        };
        let mut answers = StoredAnswers::default();
        answers.push(&StepOutcome::Skipped);
        answers.push(&StepOutcome::Done(StatementResult::default()));
        let outcomes = decode(&answers.ending_with(&result), 4).unwrap();
        assert!(matches!(&outcomes[0], StepOutcome::Skipped));
        assert!(matches!(&outcomes[2], StepOutcome::Done(r) if *r == result));
        assert!(matches!(&outcomes[3], StepOutcome::Skipped));
    }
}
