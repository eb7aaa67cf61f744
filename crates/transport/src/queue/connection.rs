//! Reconnects to a topic with backoff, and publishes messages of any size.

use std::num::NonZeroU64;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use syncline_base::backoff::Backoff;
use syncline_base::error::{Error, Result};
use tokio::time::{Instant, sleep_until, timeout};
use xxhash_rust::xxh3::xxh3_128;

use super::batch_size::BatchSize;
use super::fragments::Splitter;
use super::seam::{Broker, Call, Queue, Topic, TopicKind, Traffic, unavailable};

/// A call is given up when no byte has moved for so long.
const SILENCE: Duration = Duration::from_secs(15);
const LOOK_EVERY: Duration = Duration::from_secs(1);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct Connection {
    pub broker: Arc<dyn Broker>,
    topic: Topic,
    /// Taken out during a call, so that a failed or cancelled call closes it.
    queue: Option<Box<dyn Queue>>,
    backoff: Backoff,
    last_failure: Option<CallFailure>,
    pub warnings: Vec<String>,
    pub identity: Option<NonZeroU64>,
}

#[derive(Clone, Copy)]
struct CallFailure {
    at: Instant,
    retry_at: Instant,
}

impl Connection {
    pub fn new(broker: Arc<dyn Broker>, topic: Topic) -> Connection {
        Connection {
            broker,
            topic,
            queue: None,
            backoff: Backoff::new(FIRST_PAUSE, LONGEST_PAUSE),
            last_failure: None,
            warnings: Vec::new(),
            identity: None,
        }
    }

    pub fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    async fn open(&mut self) -> Result<Box<dyn Queue>> {
        if let Some(queue) = self.queue.take() {
            return Ok(queue);
        }
        if let Some(failure) = self.last_failure {
            sleep_until(failure.retry_at).await;
        }
        let queue =
            timeout(SILENCE, self.broker.open(&self.topic)).await.map_err(|_| silent())??;
        self.identity = queue.identity();
        let known = std::mem::replace(&mut self.warnings, queue.warnings());
        for warning in self
            .warnings
            .iter()
            .filter(|it| self.topic.kind != TopicKind::Reports && !known.contains(it))
        {
            tracing::warn!(database = %self.topic.database, queue = %self.broker, "{warning}");
        }
        Ok(queue)
    }

    pub async fn call<T>(&mut self, work: impl FnOnce(&mut dyn Queue) -> Call<'_, T>) -> Result<T> {
        self.call_and_wait(Duration::ZERO, work).await
    }

    /// For a call whose answer the broker holds back for up to `wait`.
    pub async fn call_and_wait<T>(
        &mut self,
        wait: Duration,
        work: impl FnOnce(&mut dyn Queue) -> Call<'_, T>,
    ) -> Result<T> {
        let attempt = async {
            let mut queue = self.open().await?;
            let traffic = queue.traffic();
            let value = unless_silent(wait + SILENCE, traffic, work(queue.as_mut())).await?;
            self.queue = Some(queue);
            Ok(value)
        };
        let result: Result<T> = attempt.await;
        match &result {
            Ok(_) => self.record_success(),
            Err(error) => self.record_failure(error),
        }
        result
    }

    /// A success right after a reconnect does not end the outage: the next call may fail again.
    fn record_success(&mut self) {
        if self.last_failure.is_some_and(|failure| failure.at.elapsed() > 2 * LONGEST_PAUSE) {
            self.last_failure = None;
        }
    }

    /// Logs only the first failure of an outage.
    fn record_failure(&mut self, error: &Error) {
        let is_same_outage =
            self.last_failure.is_some_and(|failure| failure.at.elapsed() < 3 * SILENCE);
        if !is_same_outage {
            tracing::warn!(database = %self.topic.database, queue = %self.broker, topic = self.topic.kind.as_str(), "{error}");
            self.backoff.reset();
        }
        let now = Instant::now();
        self.last_failure =
            Some(CallFailure { at: now, retry_at: now + self.backoff.next_pause() });
    }
}

fn silent() -> Error {
    unavailable("it does not answer")
}

async fn unless_silent<T>(
    silence: Duration,
    traffic: Traffic,
    call: impl Future<Output = Result<T>>,
) -> Result<T> {
    let mut call = pin!(call);
    let mut bytes = traffic();
    let mut moved_at = Instant::now();
    while moved_at.elapsed() < silence {
        if let Ok(result) = timeout(LOOK_EVERY, &mut call).await {
            return result;
        }
        if traffic() != bytes {
            bytes = traffic();
            moved_at = Instant::now();
        }
    }
    Err(silent())
}

pub struct Publisher {
    connection: Connection,
    record_size: BatchSize,
    interrupted: Option<Interrupted>,
}

/// A message whose publication failed after its first record.
struct Interrupted {
    message_hash: u128,
    /// It stands before the record that failed.
    splitter: Splitter,
    /// That record may have arrived, so it must be repeated with the same size.
    record_size: usize,
}

impl Publisher {
    pub fn new(broker: Arc<dyn Broker>, topic: Topic) -> Publisher {
        Publisher {
            connection: Connection::new(broker, topic),
            record_size: BatchSize::default(),
            interrupted: None,
        }
    }

    /// Returns the size of the largest record.
    pub async fn connect(&mut self) -> Result<usize> {
        self.connection.call(|queue| Box::pin(std::future::ready(Ok(queue.largest_record())))).await
    }

    /// After an error the message may still arrive. If the next call has the same message, it goes on where this one
    /// failed, so that a large message crosses a link that keeps breaking.
    pub async fn publish(&mut self, message: &[u8]) -> Result<()> {
        let largest = self.connect().await?;
        let mut splitter = Splitter::new(getrandom::u64().map_err(unavailable)?);
        if let Some(interrupted) = self.interrupted.take()
            && interrupted.message_hash == xxh3_128(message)
        {
            splitter = interrupted.splitter;
            let record = splitter.next_record(message, interrupted.record_size);
            // If it fails again, it may be too large for the link. The message then begins anew, in small records.
            self.publish_record(record.expect("it was split off before")).await?;
        }
        loop {
            let before = splitter;
            let record_size = self.record_size.bytes().min(largest);
            let Some(record) = splitter.next_record(message, record_size) else { return Ok(()) };
            if let Err(error) = self.publish_record(record).await {
                if before.has_begun() {
                    let message_hash = xxh3_128(message);
                    self.interrupted =
                        Some(Interrupted { message_hash, splitter: before, record_size });
                }
                return Err(error);
            }
        }
    }

    async fn publish_record(&mut self, record: Bytes) -> Result<()> {
        let bytes = record.len();
        let began = Instant::now();
        let published = self.connection.call(|queue| queue.publish(record)).await;
        match published {
            Ok(()) => self.record_size.record(bytes, began.elapsed()),
            Err(_) => self.record_size = BatchSize::default(),
        }
        published
    }

    pub fn warnings(&self) -> &[String] {
        &self.connection.warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_lasts_as_long_as_its_bytes_move() {
        let began = Instant::now();
        let moves_for_a_minute = move || began.elapsed().as_secs().min(60);
        let takes = |seconds| async move {
            sleep_until(began + Duration::from_secs(seconds)).await;
            Ok(())
        };
        unless_silent(SILENCE, Box::new(moves_for_a_minute), takes(50)).await.unwrap();
        unless_silent(SILENCE, Box::new(moves_for_a_minute), takes(100)).await.unwrap_err();
        assert_eq!(began.elapsed().as_secs(), 75);
    }
}
