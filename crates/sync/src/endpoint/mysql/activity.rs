//! Waits for the server's answer, unless a second connection shows that the server is not working on our statement.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use syncline_base::net::mysql::MysqlPlace;
use syncline_base::net::silence::{MAX_SILENCE, wait_unless_silent};
use syncline_base::net::wait;

/// The server may have to sort a large table before the first row, or build an index.
const READ_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// A step of the wait polls the request at its start and at its end. Any further poll follows moving bytes.
const POLLS_WITHOUT_BYTES: u32 = 2;

#[derive(Clone)]
pub(super) struct ActivityProbe {
    pub place: MysqlPlace,
    /// The session's id, which a proxy may have made up.
    pub connection_id: u32,
    /// Whether the server itself knows the session by that id.
    pub is_direct: bool,
}

impl ActivityProbe {
    /// `None` if the server has fallen silent.
    pub fn wait<F: Future>(&self, request: F) -> Option<F::Output> {
        let polls = Cell::new(0);
        let mut request = pin!(request);
        let counted = std::future::poll_fn(|context| {
            polls.set(polls.get() + 1);
            request.as_mut().poll(context)
        });
        let shows_life = || polls.take() > POLLS_WITHOUT_BYTES || self.is_working();
        wait_unless_silent(READ_TIMEOUT, MAX_SILENCE, pin!(counted), shows_life).ok()
    }

    /// A server that answers but cannot tell, for example because it has no connection to spare, counts as working.
    fn is_working(&self) -> bool {
        let id = match self.is_direct {
            true => format!("id = {} AND id <> CONNECTION_ID()", self.connection_id),
            false => "id <> CONNECTION_ID()".to_owned(),
        };
        // A thread that waits for its client is not working: its bytes or ours do not arrive.
        let sql = format!(
            "SELECT 1 FROM information_schema.processlist WHERE {id} AND command NOT IN ('Sleep', 'Binlog Dump') \
             AND coalesce(state, '') NOT IN ('Writing to net', 'Reading from net', 'Sending to client', 'Receiving from client') \
             LIMIT 1"
        );
        let answer = wait(self.place.limit(), async {
            let mut other = self.place.connect().await?;
            let found: Option<u8> = other.query_first(sql).await?;
            other.disconnect().await.map(|()| found.is_some())
        });
        matches!(answer, Some(Ok(true) | Err(mysql_async::Error::Server(_))))
    }
}
