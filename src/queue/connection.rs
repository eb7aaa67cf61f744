//! Reconnects to a topic with backoff, and publishes messages of any size.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};

use super::fragments::split;
use super::seam::{Broker, Call, Queue, Topic, TopicKind, unavailable};
use crate::error::Result;

const TIMEOUT: Duration = Duration::from_secs(15);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct Connection {
    pub broker: Arc<dyn Broker>,
    topic: Topic,
    /// Taken out during a call, so that a failed or cancelled call closes it.
    queue: Option<Box<dyn Queue>>,
    /// The time of the last failure, and the pause after it.
    backoff: Option<(Instant, Duration)>,
    pub warnings: Vec<String>,
}

impl Connection {
    pub fn new(broker: Arc<dyn Broker>, topic: Topic) -> Connection {
        Connection { broker, topic, queue: None, backoff: None, warnings: Vec::new() }
    }

    pub fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    async fn open(&mut self) -> Result<Box<dyn Queue>> {
        if let Some(queue) = self.queue.take() {
            return Ok(queue);
        }
        if let Some((failed, pause)) = self.backoff {
            sleep_until(failed + pause).await;
        }
        let queue = self.broker.open(&self.topic).await?;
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
        let attempt = async {
            let mut queue = self.open().await?;
            work(queue.as_mut()).await.inspect(|_| self.queue = Some(queue))
        };
        let result = timeout(TIMEOUT, attempt)
            .await
            .unwrap_or_else(|_| Err(unavailable("it does not answer")));
        if let Err(error) = &result {
            let recent = self.backoff.filter(|(failed, _)| failed.elapsed() < 2 * TIMEOUT);
            if recent.is_none() {
                tracing::warn!(database = %self.topic.database, queue = %self.broker, topic = self.topic.kind.as_str(), "{error}");
            }
            self.backoff = Some((
                Instant::now(),
                recent.map_or(FIRST_PAUSE, |(_, pause)| LONGEST_PAUSE.min(2 * pause)),
            ));
        } else if self.backoff.is_some_and(|(failed, _)| failed.elapsed() > 2 * LONGEST_PAUSE) {
            self.backoff = None;
        }
        result
    }
}

pub(crate) struct Publisher(Connection);

impl Publisher {
    pub fn new(broker: Arc<dyn Broker>, topic: Topic) -> Publisher {
        Publisher(Connection::new(broker, topic))
    }

    /// Returns the size of the largest record.
    pub async fn connect(&mut self) -> Result<usize> {
        self.0.call(|queue| Box::pin(std::future::ready(Ok(queue.largest_record())))).await
    }

    /// After an error the message may still arrive.
    pub async fn publish(&mut self, message: &[u8]) -> Result<()> {
        let largest = self.connect().await?;
        for record in split(getrandom::u64().map_err(unavailable)?, message, largest) {
            self.0.call(|queue| queue.publish(record)).await?;
        }
        Ok(())
    }

    pub fn warnings(&self) -> &[String] {
        &self.0.warnings
    }
}
