//! The answers to clients' writes (see [`answers`](crate::answers)), sent off with their commit.
//!
//! Their total size is kept in `_syncline_setting`.

use syncline_base::change::{RequestId, Timestamp, Version};
use syncline_base::error::Result;
use syncline_base::net::postgres::PostgresPlace;
use tokio_postgres::types::Type;

use super::connect::{Purpose, StoreSession};
use super::failure;
use super::parameter::{bytes, int, text};
use super::state::BoundStatement;
use crate::answers::{
    CLOCK_GAP_DIVISOR, COUNTER_GAP, EACH, FIRST_TURN, KEEP, MOST, RECORD_PREFIX, RECORD_TURNS,
    STEP, StoredResponse,
};

/// Computes the total size if it is missing, as in databases of older versions.
pub(crate) fn count(session: &mut StoreSession) -> Result<()> {
    let sql = "SELECT 1 FROM _syncline_setting WHERE name = '_syncline_request'";
    if !session.query(sql, &[])?.is_empty() {
        return Ok(());
    }
    session.batch(&format!(
        "INSERT INTO _syncline_setting (name, value) SELECT '_syncline_request', \
             coalesce(sum({EACH} + length(response)), 0) FROM _syncline_request \
         ON CONFLICT DO NOTHING"
    ))
}

pub(crate) const FORGET_ALL: [&str; 2] = [
    "DELETE FROM _syncline_request",
    "UPDATE _syncline_setting SET value = 0 WHERE name = '_syncline_request'",
];

/// Adds to the total size, less the size of any previous response with this id.
fn grow(id: &RequestId, by: u64) -> BoundStatement {
    let sql = "UPDATE _syncline_setting SET value = value + $3::bigint - coalesce( \
                   (SELECT $4::bigint + length(response) FROM _syncline_request \
                    WHERE client = $1 AND sequence = $2), 0) \
               WHERE name = '_syncline_request'";
    (sql, vec![text(&id.client), int(id.sequence), int(by), int(EACH)])
}

/// Stores a response, regardless of the size limit.
pub(crate) fn keep(answer: StoredResponse<'_>) -> [BoundStatement; 2] {
    let sql = "INSERT INTO _syncline_request (client, sequence, version, at, response) \
               VALUES ($1, $2, $3, $4, $5) ON CONFLICT (client, sequence) \
               DO UPDATE SET version = $3, at = $4, response = $5";
    let StoredResponse { id, version, at, response } = answer;
    let row = vec![text(&id.client), int(id.sequence), int(version.0), int(at.0), bytes(response)];
    [grow(id, answer.size()), (sql, row)]
}

/// Removes the response to a write that is undone.
pub(crate) fn forget(id: &RequestId) -> [BoundStatement; 2] {
    let sql = "DELETE FROM _syncline_request WHERE client = $1 AND sequence = $2";
    [grow(id, 0), (sql, vec![text(&id.client), int(id.sequence)])]
}

/// Evicts responses that are too old or over the size limit, as of this commit, and adds their numbers to their
/// clients' records. The parts from `reaching` to `recorded` do what [`ExpiredRange`](crate::answers::ExpiredRange) does.
pub(crate) fn forget_old(version: Version, at: Timestamp) -> BoundStatement {
    let sql = "WITH oldest AS ( \
                   SELECT client, sequence, at, $2::bigint + length(response) AS size FROM _syncline_request \
                   WHERE version <> $1 AND at < $6 ORDER BY at, client, sequence LIMIT $3), \
               added AS ( \
                   SELECT *, coalesce(sum(size) OVER (ORDER BY at, client, sequence \
                       ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING), 0) AS before FROM oldest), \
               gone AS ( \
                   DELETE FROM _syncline_request AS request USING added \
                   WHERE request.client = added.client AND request.sequence = added.sequence \
                       AND (added.at < $4 OR added.before + $5::bigint < \
                           (SELECT value FROM _syncline_setting WHERE name = '_syncline_request')) \
                   RETURNING added.client, added.sequence, added.size), \
               reaching AS ( \
                   SELECT client, sequence, \
                       sequence::numeric + greatest($8::bigint, abs(sequence / $9::bigint)) AS reach FROM gone), \
               stepping AS ( \
                   SELECT *, sequence <= lag(reach) OVER (PARTITION BY client ORDER BY sequence) AS is_near \
                   FROM reaching), \
               fresh AS ( \
                   SELECT $10::text || client AS client, max(sequence) AS high, max(reach) AS reach, \
                       max(sequence) FILTER (WHERE is_near IS NOT TRUE) AS low \
                   FROM stepping GROUP BY stepping.client), \
               earlier AS ( \
                   SELECT client, at, \
                       ('x' || encode(substr(response, 1, 8), 'hex'))::bit(64)::bigint AS low, \
                       ('x' || encode(substr(response, 9, 8), 'hex'))::bit(64)::bigint AS high \
                   FROM _syncline_request \
                   WHERE client = ANY (ARRAY(SELECT client FROM fresh)) AND sequence = 0 AND at + 0 >= $6), \
               next AS (SELECT greatest(max(at), $6) + 1 AS turn FROM _syncline_request), \
               recorded AS ( \
                   INSERT INTO _syncline_request (client, sequence, version, at, response) \
                   SELECT client, 0, 0, \
                       CASE WHEN earlier.at > turn - $7::bigint / 2 THEN earlier.at ELSE turn END, \
                       CASE WHEN fresh.low <= earlier.high::numeric + greatest($8, abs(earlier.high / $9)) \
                               AND earlier.low <= fresh.reach \
                           THEN int8send(least(fresh.low, earlier.low)) || int8send(greatest(fresh.high, earlier.high)) \
                           ELSE int8send(fresh.low) || int8send(fresh.high) END \
                   FROM fresh LEFT JOIN earlier USING (client), next \
                   ON CONFLICT (client, sequence) DO UPDATE SET version = 0, at = excluded.at, response = excluded.response), \
               dropped AS ( \
                   DELETE FROM _syncline_request \
                   WHERE EXISTS (SELECT 1 FROM gone) AND at >= $6 AND at < (SELECT turn FROM next) - $7 \
                       AND client NOT IN (SELECT client FROM fresh)) \
               UPDATE _syncline_setting SET value = value - (SELECT sum(size) FROM gone) \
               WHERE name = '_syncline_request' AND EXISTS (SELECT 1 FROM gone)";
    let before = at.0.saturating_sub(KEEP);
    let numbers = [
        version.0,
        EACH,
        STEP,
        before,
        MOST,
        FIRST_TURN,
        RECORD_TURNS,
        COUNTER_GAP,
        CLOCK_GAP_DIVISOR,
    ];
    (sql, numbers.map(int).into_iter().chain([text(RECORD_PREFIX)]).collect())
}

/// Yields the answers of commits up to `end`, on a connection of their own.
pub(crate) fn each(
    place: &PostgresPlace,
    end: Version,
    each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
) -> Result<()> {
    let sql = format!(
        "SELECT client, sequence, version, at, response FROM _syncline_request WHERE version <= {}",
        end.0 as i64
    );
    let types = [Type::TEXT, Type::INT8, Type::INT8, Type::INT8, Type::BYTEA];
    StoreSession::open(place, Purpose::Read)?.copy_out(&sql, &types, |row| {
        let client: &str = row.try_get(0).map_err(failure::error)?;
        let number = |place| row.try_get::<i64>(place).map(|n| n as u64).map_err(failure::error);
        let id = RequestId { client: client.to_owned(), sequence: number(1)? };
        let response: &[u8] = row.try_get(4).map_err(failure::error)?;
        each(StoredResponse {
            id: &id,
            version: Version(number(2)?),
            at: Timestamp(number(3)?),
            response,
        })
    })
}
