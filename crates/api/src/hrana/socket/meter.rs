//! Memory and time limits for an incoming WebSocket message.
//!
//! The WebSocket library only delivers complete messages, so their bytes are counted below it, on the socket.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use syncline_base::buffers::{Buffers, Share};
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_base::net::guarded::{Guard, Guarded};
use tokio::time::{Instant, Sleep};

/// A socket whose unfinished message is counted and timed.
pub(super) type MessageMeter<S> = Guarded<S, MessageLimits>;

pub(super) struct MessageLimits {
    timeout: Duration,
    /// Bytes that a message may have.
    most: usize,
    /// Bytes that came since the last message was complete.
    unfinished: usize,
    share: Share,
    /// Runs while a message is unfinished.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl MessageLimits {
    /// Large messages count against `buffers`, and each may take `timeout`. A message may have `most` bytes, until more
    /// are [allowed](Self::allow).
    pub fn around<S>(
        stream: S,
        buffers: &Buffers,
        timeout: Duration,
        most: usize,
    ) -> MessageMeter<S> {
        let share = buffers.share();
        Guarded {
            stream,
            guard: MessageLimits { timeout, most, unfinished: 0, share, deadline: None },
        }
    }

    /// From now on a message may have so many bytes.
    pub fn allow(&mut self, most: usize) {
        // What was read ahead of it is counted, too.
        self.most = most.saturating_mul(2);
    }

    /// A message is complete: its share of the buffers, to be kept as long as it is.
    pub fn finished(&mut self) -> Share {
        self.unfinished = 0;
        self.deadline = None;
        self.share.take()
    }

    /// So many of the bytes were a ping's or a pong's, which may come in the middle of a message.
    pub fn discount_control(&mut self, bytes: usize) {
        self.unfinished = self.unfinished.saturating_sub(bytes);
        if self.unfinished == 0 {
            self.deadline = None;
        }
    }

    fn count(&mut self, bytes: usize) -> Result<(), Error> {
        self.unfinished += bytes;
        if self.unfinished > self.most {
            return Err(too_large());
        }
        self.share.cover(self.unfinished)
    }

    fn is_late(&mut self, context: &mut Context<'_>) -> bool {
        let Some(deadline) = &mut self.deadline else { return false };
        deadline.as_mut().poll(context).is_ready()
    }
}

fn too_large() -> Error {
    Error::invalid(
        codes::BODY_TOO_LARGE,
        "the message is too large to be sent before a valid `hello`",
    )
}

fn late() -> Error {
    Error::retry(codes::BODY_TIMEOUT, "the message did not arrive in time")
}

impl Guard for MessageLimits {
    fn after_read(&mut self, context: &mut Context<'_>, read: Poll<usize>) -> io::Result<()> {
        if let Poll::Ready(bytes @ 1..) = read {
            self.count(bytes).map_err(io::Error::other)?;
            let until = Instant::now() + self.timeout;
            self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
        }
        if self.is_late(context) {
            return Err(io::Error::other(late()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::buffers::SMALL;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn code(error: io::Error) -> &'static str {
        error.get_ref().and_then(|e| e.downcast_ref::<Error>()).expect("one of ours").code()
    }

    #[tokio::test]
    async fn an_unfinished_message_counts_until_there_is_no_room() {
        let (ours, mut theirs) = tokio::io::duplex(1 << 20);
        let buffers = Buffers::new(100 << 10);
        let mut meter = MessageLimits::around(ours, &buffers, Duration::from_secs(60), usize::MAX);
        let mut chunk = vec![0; SMALL];
        theirs.write_all(&vec![7; 4 * SMALL]).await.unwrap();
        meter.read_exact(&mut chunk).await.unwrap();
        assert_eq!(buffers.free(), Some(100 << 10), "small ones are not counted");
        meter.read_exact(&mut chunk[..1024]).await.unwrap();
        assert_eq!(buffers.free(), Some(35 << 10), "then all of it is");
        drop(meter.guard.finished());
        assert_eq!(buffers.free(), Some(100 << 10));
        meter.read_exact(&mut chunk).await.unwrap();
        let refused = meter.read_exact(&mut chunk).await.unwrap_err();
        assert_eq!(code(refused), "BUFFERS_FULL");
    }

    #[tokio::test]
    async fn a_stranger_says_little() {
        let (ours, mut theirs) = tokio::io::duplex(1 << 20);
        let buffers = Buffers::new(100 << 10);
        let mut meter = MessageLimits::around(ours, &buffers, Duration::from_secs(60), 100);
        theirs.write_all(&[7; 1000]).await.unwrap();
        meter.read_exact(&mut [0; 100]).await.unwrap();
        meter.guard.finished();
        meter.read_exact(&mut [0; 100]).await.unwrap();
        assert_eq!(code(meter.read_u8().await.unwrap_err()), "BODY_TOO_LARGE");
        meter.guard.allow(1000);
        meter.read_exact(&mut [0; 700]).await.unwrap();
    }

    #[tokio::test]
    async fn pings_are_no_part_of_a_message_and_a_late_one_is_not_waited_for() {
        let (ours, mut theirs) = tokio::io::duplex(64);
        let buffers = Buffers::new(0);
        let mut meter =
            MessageLimits::around(ours, &buffers, Duration::from_millis(30), usize::MAX);
        theirs.write_all(b"ping..").await.unwrap();
        let mut six = [0; 6];
        meter.read_exact(&mut six).await.unwrap();
        meter.guard.discount_control(6);
        let idle = tokio::time::timeout(Duration::from_millis(90), meter.read_u8()).await;
        assert!(idle.is_err(), "nothing is unfinished: nothing is late");
        theirs.write_all(b"x").await.unwrap();
        meter.read_u8().await.unwrap();
        assert_eq!(code(meter.read_u8().await.unwrap_err()), "BODY_TIMEOUT");
    }
}
